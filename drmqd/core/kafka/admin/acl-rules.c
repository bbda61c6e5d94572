/* SPDX-License-Identifier: Apache-2.0 */
/* CreateAcls below FEATURE_LEVEL_ACLS, when the log can hold only rules. The ACLs of one user and one pattern
 * are validated together, and become one rule. */
#include <stdio.h>
#include <stdlib.h>

#include "drmqd/core/kafka/admin/acl.h"

static const char *user_of(const struct acl *a) {
        return a->principal + strlen(ACL_USER_PREFIX);
}

static enum access_resource resource_of(const struct acl *a) {
        return a->resource == ACL_TOPIC   ? RESOURCE_TOPIC
               : a->resource == ACL_GROUP ? RESOURCE_GROUP
                                          : RESOURCE_TRANSACTION;
}

static bool fits_rule(const struct acl *a) {
        if (a->permission != ACL_ALLOW || !streq(a->host, "*") ||
            strncmp(a->principal, ACL_USER_PREFIX, strlen(ACL_USER_PREFIX)) != 0 ||
            !user_name_is_valid(user_of(a)) || user_is_outside(user_of(a)) ||
            streq(user_of(a), "ANONYMOUS"))
                return false;
        if (a->resource == ACL_CLUSTER)
                return a->operation == ACL_IDEMPOTENT_WRITE; /* every user has it */
        /* In a rule, a '*' within a name would match any characters. */
        return (a->resource == ACL_TOPIC || a->resource == ACL_GROUP ||
                a->resource == ACL_TRANSACTION) &&
               access_pattern_is_valid(resource_of(a), a->name) &&
               strlen(a->name) + (a->pattern == ACL_PREFIXED) <= ACCESS_PATTERN_MAX &&
               (!strchr(a->name, '*') || (a->pattern == ACL_LITERAL && streq(a->name, "*")));
}

static void reject(struct kafka_call *call, struct acl *a) {
        kafka_item_fail(
                call,
                &a->item,
                KAFKA_INVALID_REQUEST,
                "This ACL needs feature level %u. Until every node has it, only READ, WRITE or ALL can be allowed, to one user on all hosts",
                FEATURE_LEVEL_ACLS);
}

static int compare_patterns(const void *a, const void *b) {
        const struct acl *x = *(struct acl *const *) a, *y = *(struct acl *const *) b;

        return strcmp(x->principal, y->principal)
                       ?: CMP(x->resource, y->resource)
                                  ?: CMP(x->pattern, y->pattern) ?: strcmp(x->name, y->name);
}

/* The rights that grant nothing beyond @operations. */
static unsigned rights_within(enum access_resource resource, int32_t operations) {
        unsigned rights = 0;

        if (operations & 1 << ACL_ALL)
                return RIGHTS_ALL;
        for (unsigned right = RIGHT_READ; right <= RIGHT_MANAGE; right <<= 1) {
                const int32_t needed = acl_operations(resource, right);

                if (needed != 0 && (operations & needed) == needed)
                        rights |= right;
        }
        return rights;
}

/* Fails those of the @n ACLs that the user's rights, with the new rule, do not cover. */
static int make_rule(struct kafka_call *call,
                     const struct access *users,
                     struct acl **acls,
                     size_t n,
                     Drmq__Proto__AccessRule *rule) {
        const struct access_user *u = access_find_user(users, user_of(acls[0]));
        const enum access_resource resource = resource_of(acls[0]);
        char pattern[ACCESS_PATTERN_MAX + 1];
        int32_t wanted = 0, covered;
        unsigned rights;

        for (size_t i = 0; i < n; i++)
                wanted |= 1 << acls[i]->operation;
        (void) snprintf(pattern,
                        sizeof(pattern),
                        "%s%s",
                        acls[0]->name,
                        acls[0]->pattern == ACL_PREFIXED ? "*" : "");
        drmq__proto__access_rule__init(rule);
        rule->resource = resource;
        rule->pattern = (char *) arena_string(&call->arena, pattern, strlen(pattern));
        rule->rights = rights_within(resource, wanted);

        rights = rule->rights | (u ? access_rule_rights(u, resource, pattern) : 0);
        covered = 1 << ACL_ALL | acl_operations(resource, rights ? rights | RIGHT_DESCRIBE : 0);
        /* kafka-acls --producer asks for this, and a writer may create its topic by using it. */
        if (resource == RESOURCE_TOPIC && rights & RIGHT_WRITE)
                covered |= 1 << ACL_CREATE;
        for (size_t i = 0; i < n; i++)
                if (!(covered & 1 << acls[i]->operation))
                        reject(call, acls[i]);
        return rule->pattern ? 0 : -ENOMEM;
}

/* @acls: those of one user, sorted. */
static int allow(struct kafka_call *call, const struct access *users, struct acl **acls, size_t n) {
        Drmq__Proto__AccessChangeRequest change = DRMQ__PROTO__ACCESS_CHANGE_REQUEST__INIT;
        Drmq__Proto__AccessRule *rules = kafka_new(call, Drmq__Proto__AccessRule, n);
        const struct kafka_reply *reply;

        change.change = DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ALLOW;
        change.user = (char *) user_of(acls[0]);
        change.rule = kafka_new(call, Drmq__Proto__AccessRule *, n);
        if (!rules || !change.rule)
                return -ENOMEM;
        for (size_t i = 0, end = 1; i < n; i = end++) {
                while (end < n && compare_patterns(acls + i, acls + end) == 0)
                        end++;
                if (make_rule(call, users, acls + i, end - i, rules + i) < 0)
                        return -ENOMEM;
                if (rules[i].rights != 0)
                        change.rule[change.n_rule++] = rules + i;
        }
        reply = change.n_rule > 0 ? kafka_change_user(call, &change) : NULL;
        for (size_t i = 0; i < n; i++)
                acls[i]->item.reply = reply;
        return 0;
}

int kafka_add_acls_as_rules(struct kafka_call *call,
                            const struct access *users,
                            struct acl **acls,
                            size_t n_acls) {
        size_t n = 0;

        for (size_t i = 0; i < n_acls; i++)
                if (!fits_rule(acls[i]))
                        reject(call, acls[i]);
                else if (acls[i]->resource != ACL_CLUSTER)
                        acls[n++] = acls[i];
        qsort((void *) acls, n, sizeof(acls[0]), compare_patterns);
        for (size_t i = 0, end = 1; i < n; i = end++) {
                while (end < n && streq(acls[i]->principal, acls[end]->principal))
                        end++;
                if (allow(call, users, acls + i, end - i) < 0)
                        return -ENOMEM;
        }
        return 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* CreateAcls. The ACLs of one user and one pattern are validated together, and become one rule. */
#include <stdio.h>
#include <stdlib.h>

#include "drmqd/core/kafka/admin/acl.h"
#include "drmqd/core/kafka/apis.h"

struct creations {
        struct acl *all;
        size_t n_all;
};
KAFKA_SCHEMA_OF(create_request, creations, KAFKA_STRUCTS(all, acl_request))
KAFKA_SCHEMA_OF(created,
                acl,
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true))
KAFKA_SCHEMA(creations, KAFKA_THROTTLE(), KAFKA_STRUCTS(all, created))

static const char *user_of(const struct acl *a) {
        return a->principal + strlen(ACL_USER_PREFIX);
}

static enum access_resource resource_of(const struct acl *a) {
        return a->resource == ACL_TOPIC   ? RESOURCE_TOPIC
               : a->resource == ACL_GROUP ? RESOURCE_GROUP
                                          : RESOURCE_TRANSACTION;
}

/* Returns NULL if a rule can have this user and this pattern. */
static const char *problem_of(const struct acl *a) {
        if (a->permission != ACL_ALLOW)
                return "DRMQ has no deny rules. A user may do only what a rule allows";
        if (!a->host || !streq(a->host, "*"))
                return "DRMQ's rules apply to all hosts. Use the host *";
        if (!a->principal || strncmp(a->principal, ACL_USER_PREFIX, strlen(ACL_USER_PREFIX)) != 0 ||
            !user_name_is_valid(user_of(a)) || streq(user_of(a), "ANONYMOUS"))
                return "The principal must be User:NAME, for one user: " USER_NAME_RULE
                       ". auth.anonymous sets the rights of anonymous clients";
        if (a->resource == ACL_CLUSTER)
                return a->operation == ACL_IDEMPOTENT_WRITE
                               ? NULL /* every user may */
                               : "DRMQ has roles instead of ACLs on the cluster. See: drmqctl help users";
        if (a->resource != ACL_TOPIC && a->resource != ACL_GROUP && a->resource != ACL_TRANSACTION)
                return "DRMQ has rules only for topics, groups and transactional ids";
        if (a->pattern != ACL_LITERAL && a->pattern != ACL_PREFIXED)
                return "The pattern type must be LITERAL or PREFIXED";
        if (!a->name || !access_pattern_is_valid(resource_of(a), a->name) ||
            strlen(a->name) + (a->pattern == ACL_PREFIXED) > ACCESS_PATTERN_MAX)
                return "The resource name is not valid";
        if (strchr(a->name, '*') && (a->pattern == ACL_PREFIXED || !streq(a->name, "*")))
                return "In DRMQ, a '*' within a name would match any characters";
        if (a->operation < ACL_ALL || a->operation >= _ACL_OPERATION_MAX)
                return "The operation is not valid";
        return NULL;
}

static int acl_compare(const void *a, const void *b) {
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
                if (covered & 1 << acls[i]->operation)
                        continue;
                else if (resource == RESOURCE_TRANSACTION)
                        kafka_item_fail(
                                call,
                                &acls[i]->item,
                                KAFKA_INVALID_REQUEST,
                                "On a transactional id, allow WRITE, DESCRIBE, ALTER or ALL");
                else
                        kafka_item_fail(
                                call,
                                &acls[i]->item,
                                KAFKA_INVALID_REQUEST,
                                "DRMQ cannot allow this operation alone. Allow READ, %sALL, "
                                "or %s together. Each of these includes DESCRIBE and "
                                "DESCRIBE_CONFIGS",
                                resource == RESOURCE_TOPIC ? "WRITE, " : "",
                                resource == RESOURCE_TOPIC
                                        ? "CREATE, DELETE, ALTER and ALTER_CONFIGS"
                                        : "DELETE and ALTER_CONFIGS");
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
                while (end < n && acl_compare(acls + i, acls + end) == 0)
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

static int respond(struct kafka_call *call) {
        const struct creations *q = call->body;

        for (size_t i = 0; i < q->n_all; i++)
                kafka_user_item_finish(call, &q->all[i].item);
        return kafka_respond(call, q);
}

static int create(struct kafka_call *call) {
        const struct creations *q = call->body;
        struct acl **valid = kafka_new(call, struct acl *, q->n_all);
        struct kafka_item whole = {};
        const struct access *users = kafka_users(call, &whole);
        size_t n = 0;

        if (!valid)
                return -ENOMEM;
        for (struct acl *a = q->all; a < q->all + q->n_all; a++) {
                a->item = whole;
                if (users && (a->item.message = problem_of(a)))
                        a->item.error = KAFKA_INVALID_REQUEST;
                else if (users && a->resource != ACL_CLUSTER)
                        valid[n++] = a;
        }
        qsort((void *) valid, n, sizeof(valid[0]), acl_compare);
        for (size_t i = 0, end = 1; i < n; i = end++) {
                while (end < n && streq(valid[i]->principal, valid[end]->principal))
                        end++;
                if (allow(call, users, valid + i, end - i) < 0)
                        return -ENOMEM;
        }
        return kafka_then(call, respond, KAFKA_CHANGE_USEC);
}

static int handle_create(struct kafka_call *call) {
        return kafka_admin_begin(call, create);
}

const struct kafka_api kafka_acl_create_apis[] = {
        { .wire = { "CreateAcls", 30, 0, 3, 2, create_request_schema, creations_schema },
          .handle = handle_create },
        {},
};

/* SPDX-License-Identifier: Apache-2.0 */
/* DescribeAcls and DeleteAcls, which select ACLs and rules with a filter. */
#include <stdio.h>
#include <stdlib.h>

#include "drmqd/core/kafka/admin/acl.h"
#include "drmqd/core/kafka/apis.h"

/* Of filters with rules and ACLs in one request. */
#define COMPARISONS_MAX 1000000u

/* A rule, and its ACL without the operation. */
struct shown_rule {
        struct acl acl;
        const char *user;
        Drmq__Proto__AccessRule rule;
        unsigned revoked;
};

static int show_rule(struct kafka_call *call,
                     const char *principal,
                     enum access_resource resource,
                     const struct access_rule *rule,
                     struct shown_rule *ret) {
        static const int8_t types[_RESOURCE_MAX] = { ACL_TOPIC, ACL_GROUP, ACL_TRANSACTION };
        const size_t n = strlen(rule->pattern);
        /* A pattern with another '*' has no equivalent. It is shown as it is, because it must not be hidden. */
        const bool is_prefix = n > 1 && strcspn(rule->pattern, "*") == n - 1;

        ret->acl = (struct acl){
                .resource = types[resource],
                .name = arena_string(&call->arena, rule->pattern, n - is_prefix),
                .pattern = is_prefix ? ACL_PREFIXED : ACL_LITERAL,
                .principal = principal,
                .host = "*",
                .permission = ACL_ALLOW,
        };
        ret->user = principal + strlen(ACL_USER_PREFIX);
        drmq__proto__access_rule__init(&ret->rule);
        ret->rule.resource = resource;
        ret->rule.pattern = rule->pattern;
        ret->rule.rights = rule->rights;
        return ret->acl.name ? 0 : -ENOMEM;
}

/* Returns the rules that the filters may select, sorted by user, or NULL without memory. They are valid only
 * within this step. */
static struct shown_rule *show_rules(struct kafka_call *call,
                                     const struct access *users,
                                     const struct acl *filters,
                                     size_t n_filters,
                                     size_t *ret_n) {
        const char *only = n_filters > 0 ? filters->principal : NULL;
        const struct map_node *first = map_first(&users->users);
        size_t n_rules = users->n_rules;
        struct shown_rule *all, *next;

        for (size_t i = 1; only && i < n_filters; i++)
                if (!filters[i].principal || !streq(filters[i].principal, only))
                        only = NULL;
        if (only) {
                const struct access_user *u = access_find_user(
                        users, acl_user(&(struct acl_entry){ .principal = only }) ?: "");

                first = u ? &u->by_name : NULL;
                n_rules = 0;
                for (unsigned i = 0; u && i < _RESOURCE_MAX; i++)
                        n_rules += u->rules[i].n_nodes;
        }
        *ret_n = n_rules;
        all = next = kafka_new(call, struct shown_rule, n_rules);
        for (const struct map_node *n = first; n; n = only ? NULL : map_next(n)) {
                const struct access_user *u = CONTAINER_OF(n, struct access_user, by_name);
                const size_t size = sizeof(ACL_USER_PREFIX) + strlen(u->name);
                char *principal = kafka_new(call, char, size);

                if (!all || !principal)
                        return NULL;
                (void) snprintf(principal, size, ACL_USER_PREFIX "%s", u->name);
                for (unsigned i = 0; i < _RESOURCE_MAX; i++)
                        MAP_FOREACH(u->rules + i, r)
                                if (show_rule(call,
                                              principal,
                                              i,
                                              CONTAINER_OF(r, struct access_rule, by_pattern),
                                              next++) < 0)
                                        return NULL;
        }
        return all;
}

static void check_filter(struct kafka_call *call, struct acl *f) {
        if (f->resource < ACL_ANY || f->resource >= _ACL_RESOURCE_MAX || f->pattern < ACL_ANY ||
            f->pattern >= _ACL_PATTERN_MAX || f->operation < ACL_ANY ||
            f->operation >= _ACL_OPERATION_MAX || f->permission < ACL_ANY ||
            f->permission >= _ACL_PERMISSION_MAX)
                kafka_item_fail(
                        call, &f->item, KAFKA_INVALID_REQUEST, "The filter has an unknown value");
}

static bool covers(const struct shown_rule *s, const char *name) {
        return strlen(name) <= ACCESS_PATTERN_MAX && access_pattern_matches(s->rule.pattern, name);
}

static bool is_match(const struct acl *f, const struct shown_rule *s) {
        const struct acl *a = &s->acl;

        return (f->resource == ACL_ANY || f->resource == a->resource) &&
               (f->permission == ACL_ANY || f->permission == a->permission) &&
               (f->pattern <= ACL_MATCH || f->pattern == a->pattern) &&
               (!f->principal || streq(f->principal, a->principal)) &&
               (!f->host || streq(f->host, a->host)) &&
               (!f->name ||
                (f->pattern == ACL_MATCH ? covers(s, f->name) : streq(f->name, a->name)));
}

/* The rights of a rule that include the filter's operation. */
static unsigned selected_rights(const struct acl *f, const struct shown_rule *s) {
        unsigned rights = 0;

        if (!is_match(f, s))
                return 0;
        if (f->operation == ACL_ANY)
                return s->rule.rights;
        if (s->rule.rights == RIGHTS_ALL)
                return f->operation == ACL_ALL ? RIGHTS_ALL : 0;
        for (unsigned right = RIGHT_READ; right <= RIGHT_MANAGE; right <<= 1)
                if (acl_operations(s->rule.resource, right) & 1 << f->operation)
                        rights |= right;
        return rights & s->rule.rights;
}

/* Counts the stored ACLs that match, and adds them if f->matches is set. Each is its own origin, and a copy,
 * because the response outlives it. */
static int
add_stored(struct kafka_call *call, const struct acls *acls, struct acl *f, size_t *n_steps) {
        const bool covers_name = f->name && f->pattern == ACL_MATCH;
        struct acl_entry filter = acl_to_entry(f);

        filter.name = covers_name ? NULL : f->name;
        filter.resource = f->resource == ACL_ANY ? 0 : filter.resource;
        filter.pattern = f->pattern <= ACL_MATCH ? 0 : filter.pattern;
        filter.operation = f->operation == ACL_ANY ? 0 : filter.operation;
        filter.permission = f->permission == ACL_ANY ? 0 : filter.permission;
        for (const struct acl_entry *e = NULL; (e = acls_next(acls, &filter, e, n_steps));) {
                struct acl *a = f->matches ? f->matches + f->n_matches : NULL;

                if (covers_name && !acl_matches_name(e, f->name))
                        continue;
                f->n_matches++;
                if (!a)
                        continue;
                *a = (struct acl){
                        .resource = (int8_t) e->resource,
                        .name = arena_string(&call->arena, e->name, strlen(e->name)),
                        .pattern = (int8_t) e->pattern,
                        .principal = arena_string(&call->arena, e->principal, strlen(e->principal)),
                        .host = arena_string(&call->arena, e->host, strlen(e->host)),
                        .operation = (int8_t) e->operation,
                        .permission = (int8_t) e->permission,
                        .origin = a,
                };
                if (!a->name || !a->principal || !a->host)
                        return -ENOMEM;
        }
        return 0;
}

/* Sets f->matches, adds the matching rights to each rule's @revoked, and adds its work to @n_steps. */
static int apply_filter(struct kafka_call *call,
                        const struct acls *acls,
                        struct acl *f,
                        struct shown_rule *rules,
                        size_t n,
                        size_t *n_steps) {
        *n_steps += n;
        /* The first pass counts. */
        for (int pass = 0; pass < 2; pass++) {
                if (pass == 1 && !(f->matches = kafka_new(call, struct acl, f->n_matches)))
                        return -ENOMEM;
                f->n_matches = 0;
                for (struct shown_rule *s = rules; s < rules + n; s++) {
                        const unsigned rights = selected_rights(f, s);
                        int32_t operations = rights == RIGHTS_ALL
                                                     ? 1 << ACL_ALL
                                                     : acl_operations(s->rule.resource, rights);

                        s->revoked |= rights;
                        for (; operations != 0; operations &= operations - 1, f->n_matches++)
                                if (pass == 1) {
                                        f->matches[f->n_matches] = s->acl;
                                        f->matches[f->n_matches].origin = &s->acl;
                                        f->matches[f->n_matches].operation =
                                                (int8_t) __builtin_ctz((unsigned) operations);
                                }
                }
                if (add_stored(call, acls, f, n_steps) < 0)
                        return -ENOMEM;
        }
        return 0;
}

/* DescribeAcls */

KAFKA_SCHEMA_OF(entry,
                acl,
                KAFKA_FIELD(principal),
                KAFKA_FIELD(host),
                KAFKA_FIELD(operation),
                KAFKA_FIELD(permission))
KAFKA_SCHEMA_OF(resource,
                acl,
                KAFKA_FIELD(resource),
                KAFKA_FIELD(name),
                KAFKA_FIELD(pattern, .since = 1),
                KAFKA_STRUCTS(matches, entry))
KAFKA_SCHEMA_OF(describe_response,
                acl,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true),
                KAFKA_STRUCTS(matches, resource))

static int resource_compare(const struct acl *x, const struct acl *y) {
        return CMP(x->resource, y->resource) ?: CMP(x->pattern, y->pattern) ?: strcmp(x->name, y->name);
}

static int entry_compare(const void *a, const void *b) {
        const struct acl *x = a, *y = b;
        const int r = resource_compare(x, y) ?: strcmp(x->principal, y->principal);

        return r ?: CMP(x->operation, y->operation) ?: CMP(x->permission, y->permission) ?: strcmp(x->host, y->host);
}

/* A rule and an ACL may say the same. */
static void sort_matches(struct acl *f) {
        size_t n = 0;

        qsort(f->matches, f->n_matches, sizeof(f->matches[0]), entry_compare);
        for (size_t i = 0; i < f->n_matches; i++)
                if (n == 0 || entry_compare(f->matches + n - 1, f->matches + i) != 0)
                        f->matches[n++] = f->matches[i];
        f->n_matches = n;
}

static int describe(struct kafka_call *call) {
        struct acl *f = call->body, response = {};
        const struct access *users = kafka_users(call, &f->item);
        size_t n_rules, n_steps = 0;
        struct shown_rule *rules;

        check_filter(call, f);
        if (f->item.error)
                return kafka_respond(call, f);
        rules = show_rules(call, users, f, 1, &n_rules);
        if (!rules || apply_filter(call, &users->acls, f, rules, n_rules, &n_steps) < 0 ||
            !(response.matches = kafka_new(call, struct acl, f->n_matches)))
                return -ENOMEM;

        sort_matches(f);
        for (struct acl *a = f->matches; a < f->matches + f->n_matches; a++) {
                if (a == f->matches || resource_compare(a - 1, a) != 0) {
                        response.matches[response.n_matches] = *a;
                        response.matches[response.n_matches++].matches = a;
                }
                response.matches[response.n_matches - 1].n_matches++;
        }
        return kafka_respond(call, &response);
}

static int handle_describe(struct kafka_call *call) {
        return kafka_admin_begin(call, describe);
}

/* DeleteAcls */

struct deletions {
        struct acl *filters;
        size_t n_filters;
};
KAFKA_SCHEMA_OF(delete_request, deletions, KAFKA_STRUCTS(filters, acl_request))
KAFKA_SCHEMA_OF(deleted,
                acl,
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true),
                KAFKA_FIELD(resource),
                KAFKA_FIELD(name),
                KAFKA_FIELD(pattern, .since = 1),
                KAFKA_FIELD(principal),
                KAFKA_FIELD(host),
                KAFKA_FIELD(operation),
                KAFKA_FIELD(permission))
KAFKA_SCHEMA_OF(filter_result,
                acl,
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true),
                KAFKA_STRUCTS(matches, deleted))
KAFKA_SCHEMA(deletions, KAFKA_THROTTLE(), KAFKA_STRUCTS(filters, filter_result))

static int respond_deleted(struct kafka_call *call) {
        const struct deletions *q = call->body;

        for (const struct acl *f = q->filters; f < q->filters + q->n_filters; f++)
                for (struct acl *a = f->matches; a < f->matches + f->n_matches; a++) {
                        a->item = a->origin->item;
                        kafka_user_item_finish(call, &a->item);
                }
        return kafka_respond(call, q);
}

/* Makes one change for each user. */
static int revoke_rules(struct kafka_call *call, struct shown_rule *rules, size_t n) {
        Drmq__Proto__AccessChangeRequest change = DRMQ__PROTO__ACCESS_CHANGE_REQUEST__INIT;

        change.change = DRMQ__PROTO__ACCESS_CHANGE__ACCESS_REVOKE;
        change.rule = kafka_new(call, Drmq__Proto__AccessRule *, n);
        if (!change.rule)
                return -ENOMEM;
        for (struct shown_rule *s = rules; s < rules + n; s++) {
                const struct kafka_reply *reply;

                s->rule.rights = s->revoked;
                if (s->revoked != 0)
                        change.rule[change.n_rule++] = &s->rule;
                if (change.n_rule == 0 || (s + 1 < rules + n && s[1].user == s->user))
                        continue;

                change.user = (char *) s->user;
                reply = kafka_change_user(call, &change);
                for (; change.n_rule > 0; change.n_rule--)
                        CONTAINER_OF(change.rule[change.n_rule - 1], struct shown_rule, rule)
                                ->acl.item.reply = reply;
        }
        return 0;
}

static int revoke(struct kafka_call *call, struct shown_rule *rules, size_t n) {
        const struct deletions *q = call->body;
        size_t n_acls = 0, n_matches = 0;
        struct acl **acls;

        for (size_t i = 0; i < q->n_filters; i++)
                n_matches += q->filters[i].n_matches;
        acls = kafka_new(call, struct acl *, n_matches);
        if (!acls)
                return -ENOMEM;
        for (const struct acl *f = q->filters; f < q->filters + q->n_filters; f++)
                for (struct acl *a = f->matches; a < f->matches + f->n_matches; a++)
                        if (a->origin == a)
                                acls[n_acls++] = a;
        if (revoke_rules(call, rules, n) < 0 ||
            kafka_change_acls(call, /* adds= */ false, acls, n_acls) < 0)
                return -ENOMEM;
        return kafka_then(call, respond_deleted, KAFKA_CHANGE_USEC);
}

static int delete_matches(struct kafka_call *call) {
        const struct deletions *q = call->body;
        struct kafka_item whole = {};
        const struct access *users = kafka_users(call, &whole);
        size_t n_rules = 0, n_steps = 0;
        struct shown_rule *rules =
                users ? show_rules(call, users, q->filters, q->n_filters, &n_rules) : NULL;

        if (users && !rules)
                return -ENOMEM;
        for (size_t i = 0; i < q->n_filters; i++) {
                struct acl *f = q->filters + i;

                f->item = whole;
                check_filter(call, f);
                if (n_steps > COMPARISONS_MAX)
                        kafka_item_fail(call,
                                        &f->item,
                                        KAFKA_POLICY_VIOLATION,
                                        "The request has too many filters. Send this one again");
                if (!f->item.error &&
                    apply_filter(call, &users->acls, f, rules, n_rules, &n_steps) < 0)
                        return -ENOMEM;
        }
        return users ? revoke(call, rules, n_rules) : kafka_respond(call, q);
}

static int handle_delete(struct kafka_call *call) {
        return kafka_admin_begin(call, delete_matches);
}

const struct kafka_api kafka_acl_filter_apis[] = {
        { .wire = { "DescribeAcls", 29, 0, 3, 2, acl_request_schema, describe_response_schema },
          .handle = handle_describe,
          .is_read_only = true },
        { .wire = { "DeleteAcls", 31, 0, 3, 2, delete_request_schema, deletions_schema },
          .handle = handle_delete },
        {},
};

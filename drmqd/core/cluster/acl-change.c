/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cluster/acl-change.h"

#include "base/text/parse.h"

/* Each list is in the order of Kafka's numbers, which start at this one. */
#define FIRST 2u
static const char *const resources[] = {
        "topic", "group", "cluster", "transactional-id", "delegation-token", "user", NULL
};
static const char *const patterns[] = { "match", "literal", "prefixed", NULL };
static const char *const permissions[] = { "deny", "allow", NULL };
static const char *const operations[] = { "all",
                                          "read",
                                          "write",
                                          "create",
                                          "delete",
                                          "alter",
                                          "describe",
                                          "cluster-action",
                                          "describe-configs",
                                          "alter-configs",
                                          "idempotent-write",
                                          "create-tokens",
                                          "describe-tokens",
                                          "two-phase-commit",
                                          NULL };
static_assert(ELEMENTSOF(operations) - 1 + FIRST == _ACL_OPERATION_MAX, "each has a word");

/* Also accepts Kafka's spellings, AlterConfigs and ALTER_CONFIGS. Returns 0 for an unknown word. */
static uint8_t number_of(const char *const *words, const char *text) {
        for (unsigned i = 0; words[i]; i++)
                for (const char *w = words[i], *t = text;; w++, t++) {
                        if (*w == '-') {
                                w++;
                                t += *t == '-' || *t == '_';
                        }
                        if (*w != (*t >= 'A' && *t <= 'Z' ? *t - 'A' + 'a' : *t))
                                break;
                        if (!*w)
                                return (uint8_t) (i + FIRST);
                }
        return 0;
}

void acl_to_message(const struct acl_entry *e, Drmq__Proto__AccessAcl *ret) {
        drmq__proto__access_acl__init(ret);
        ret->principal = (char *) e->principal;
        ret->host = (char *) e->host;
        ret->name = (char *) e->name;
        ret->resource = (char *) resources[e->resource - FIRST];
        ret->pattern_type = (char *) patterns[e->pattern - FIRST];
        ret->operation = (char *) operations[e->operation - FIRST];
        ret->permission = (char *) permissions[e->permission - FIRST];
}

bool acl_is_change(const Drmq__Proto__AccessChangeRequest *q) {
        return q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ACL_ADD ||
               q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ACL_REMOVE;
}

/* Kafka's tools have no other way to add the user that a certificate names. */
static bool add_user(const struct access *a, const struct acl_entry *e, struct byte_writer *w) {
        const char *user = acl_user(e);

        if (e->permission != ACL_ALLOW || !user || !user_name_is_valid(user) ||
            user_is_outside(user) || streq(user, "ANONYMOUS") || access_find_user(a, user))
                return false;
        access_write_user(w, &(struct access_user){ .name = (char *) user });
        return true;
}

enum drmq_error acl_validate_change(const struct state *s,
                                    const Drmq__Proto__AccessChangeRequest *q,
                                    struct byte_writer *w,
                                    const char **ret_text) {
        const bool adds = q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ACL_ADD;
        size_t n_bytes = s->access.acls.n_bytes, n_users = s->access.users.n_nodes;

        if (s->cluster.feature_level < FEATURE_LEVEL_ACLS) {
                *ret_text =
                        "ACLs need feature level 9. Upgrade all nodes, or use drmqctl acl allow";
                return DRMQ_ERROR_INVALID_ARGUMENT;
        }
        for (size_t i = 0; i < q->n_acl; i++) {
                const Drmq__Proto__AccessAcl *m = q->acl[i];
                const struct acl_entry e = {
                        .principal = m->principal,
                        .host = m->host,
                        .name = m->name,
                        .resource = number_of(resources, m->resource),
                        .pattern = number_of(patterns, m->pattern_type),
                        .operation = number_of(operations, m->operation),
                        .permission = number_of(permissions, m->permission),
                };
                bool exists;

                *ret_text = acl_problem(&e);
                if (!*ret_text && adds && e.permission == ACL_DENY && !acl_host_is_valid(e.host))
                        *ret_text =
                                "The host of a deny must be an IP address, a CIDR block or *, or it would stop nobody";
                if (*ret_text)
                        return DRMQ_ERROR_INVALID_ARGUMENT;
                exists = acls_find(&s->access.acls, &e);
                if (!adds && !exists && !q->may_add_user) {
                        *ret_text = "There is no such ACL. Write it exactly as in drmqctl acl list";
                        return DRMQ_ERROR_UNKNOWN_USER;
                }
                if (adds == exists)
                        continue;
                if (adds)
                        n_bytes += acl_bytes(&e);
                if (adds && q->may_add_user)
                        n_users += add_user(&s->access, &e, w);
                if (n_bytes > ACLS_BYTES_MAX || n_users > ACCESS_USERS_MAX) {
                        *ret_text = "The change exceeds the limit of 4 MiB of ACLs or 10000 users";
                        return DRMQ_ERROR_TOO_MANY;
                }
                acl_write(w, &e, adds);
        }
        return DRMQ_ERROR_NONE;
}

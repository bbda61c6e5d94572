/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cluster/acl-change.h"

#include "base/text/parse.h"
#include "state/cluster/acl-words.h"

void acl_to_message(const struct acl_entry *e, Drmq__Proto__AccessAcl *ret) {
        drmq__proto__access_acl__init(ret);
        ret->principal = (char *) e->principal;
        ret->host = (char *) e->host;
        ret->name = (char *) e->name;
        ret->resource = (char *) acl_resource_words[e->resource - ACL_FIRST_WORD];
        ret->pattern_type = (char *) acl_pattern_words[e->pattern - ACL_FIRST_WORD];
        ret->operation = (char *) acl_operation_words[e->operation - ACL_FIRST_WORD];
        ret->permission = (char *) acl_permission_words[e->permission - ACL_FIRST_WORD];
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

        for (size_t i = 0; i < q->n_acl; i++) {
                const Drmq__Proto__AccessAcl *m = q->acl[i];
                const struct acl_entry e = {
                        .principal = m->principal,
                        .host = m->host,
                        .name = m->name,
                        .resource = acl_word_number(acl_resource_words, m->resource),
                        .pattern = acl_word_number(acl_pattern_words, m->pattern_type),
                        .operation = acl_word_number(acl_operation_words, m->operation),
                        .permission = acl_word_number(acl_permission_words, m->permission),
                };
                bool exists;

                *ret_text = acl_problem(&e);
                if (!*ret_text && adds && e.permission == ACL_DENY && !acl_host_is_valid(e.host))
                        *ret_text =
                                "The host of a deny must be an IP address, a CIDR block or *, or it would stop nobody";
                if (!*ret_text && adds && e.permission == ACL_DENY &&
                    acl_principal_is_misspelled(e.principal))
                        *ret_text = ACL_MISSPELLED;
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

/* SPDX-License-Identifier: Apache-2.0 */

/* Users, permission rules and tokens. Verifiers and hashes are made here, so no secret reaches a node. */

#include <stdio.h>

#include "api/api.h"
#include "api/changes.h"
#include "auth/access-key.h"
#include "auth/scram.h"
#include "auth/token.h"
#include "base/alloc.h"

#define CHANGE(name) DRMQ__PROTO__ACCESS_CHANGE__ACCESS_##name
#define LIST(name) DRMQ__PROTO__ACCESS_LIST__ACCESS_##name

static int change(drmq_client *c,
                  Drmq__Proto__AccessChange what,
                  const char *user,
                  Drmq__Proto__AccessChangeRequest *q) {
        q->change = what;
        q->user = (char *) user;
        q->call = client_new_call(c);
        return client_call_to(c, ROSTER_SHARD_METADATA, FRAME_ACCESS_CHANGE, q, NULL, NULL);
}

static int change_user(drmq_client *c,
                       Drmq__Proto__AccessChange what,
                       const char *user,
                       const struct user_change *u) {
        Drmq__Proto__AccessChangeRequest q = DRMQ__PROTO__ACCESS_CHANGE_REQUEST__INIT;
        Drmq__Proto__AccessQuota rows[DRMQ_QUOTA_CONNECTIONS + 1], *pointers[ELEMENTSOF(rows)];
        uint8_t salt[SCRAM_SALT_BYTES];
        struct scram_verifier verifier;

        assert_return(c && user, -EINVAL);

        if (u->password && (!u->password[0] || strlen(u->password) > PASSWORD_BYTES_MAX)) {
                client_say(c, "a password has 1 to %u bytes", PASSWORD_BYTES_MAX);
                return -EINVAL;
        }
        if (u->password) {
                io_random(c->io, salt, sizeof(salt));
                if (scram_verifier_make(u->password, salt, SCRAM_ITERATIONS_MIN, &verifier) < 0)
                        return client_no_memory(c);
                q.verifier = (ProtobufCBinaryData){ sizeof(verifier), (uint8_t *) &verifier };
        }
        q.role = u->role;
        q.sets_role = u->sets_role;
        q.sets_password = u->sets_password;
        q.quota = pointers;
        for (unsigned i = 0; i < ELEMENTSOF(rows); i++) {
                if (!(u->quotas & 1u << i))
                        continue;
                drmq__proto__access_quota__init(rows + i);
                rows[i].kind = i;
                rows[i].value = u->limits[i];
                pointers[q.n_quota++] = rows + i;
        }
        return change(c, what, user, &q);
}

_public_ int
drmq_user_add(drmq_client *c, const char *user, const char *password, enum drmq_role role) {
        return change_user(c,
                           CHANGE(USER_ADD),
                           user,
                           &(struct user_change){ .password = password, .role = role });
}

_public_ int drmq_user_remove(drmq_client *c, const char *user) {
        return change_user(c, CHANGE(USER_REMOVE), user, &(struct user_change){});
}

_public_ int drmq_user_set_password(drmq_client *c, const char *user, const char *password) {
        return change_user(
                c, CHANGE(PASSWORD), user, &(struct user_change){ .password = password });
}

_public_ int drmq_user_set_role(drmq_client *c, const char *user, enum drmq_role role) {
        return change_user(c, CHANGE(ROLE), user, &(struct user_change){ .role = role });
}

int client_user_alter(drmq_client *c, const char *user, const struct user_change *u) {
        if (!u->sets_role && !u->sets_password && u->quotas == 0)
                return 0;
        /* A single change is sent as a request of its own kind, because that may need fewer rights
         * than USER_ALTER. */
        if (u->sets_role + u->sets_password + (u->quotas != 0) == 1)
                return change_user(c,
                                   u->sets_role       ? CHANGE(ROLE)
                                   : u->sets_password ? CHANGE(PASSWORD)
                                                      : CHANGE(QUOTA),
                                   user,
                                   u);
        return change_user(c, CHANGE(USER_ALTER), user, u);
}

_public_ int
drmq_user_set_quota(drmq_client *c, const char *user, enum drmq_quota quota, uint64_t value) {
        Drmq__Proto__AccessChangeRequest q = DRMQ__PROTO__ACCESS_CHANGE_REQUEST__INIT;
        Drmq__Proto__AccessQuota row = DRMQ__PROTO__ACCESS_QUOTA__INIT, *rows = &row;

        assert_return(c && user, -EINVAL);

        row.kind = quota;
        row.value = value;
        q.quota = &rows;
        q.n_quota = 1;
        return change(c, CHANGE(QUOTA), user, &q);
}

static int change_rules(drmq_client *c,
                        Drmq__Proto__AccessChange what,
                        const char *user,
                        const struct drmq_rule *rules,
                        size_t n) {
        Drmq__Proto__AccessChangeRequest q = DRMQ__PROTO__ACCESS_CHANGE_REQUEST__INIT;
        _cleanup_(mem_freep) Drmq__Proto__AccessRule *rows = NULL, **pointers = NULL;

        assert_return(c && user && rules && n > 0, -EINVAL);

        rows = new (Drmq__Proto__AccessRule, n);
        pointers = new (Drmq__Proto__AccessRule *, n);
        if (!rows || !pointers)
                return client_no_memory(c);
        for (size_t i = 0; i < n; i++) {
                assert_return(rules[i].pattern, -EINVAL);
                drmq__proto__access_rule__init(rows + i);
                rows[i].resource = rules[i].resource;
                rows[i].pattern = (char *) rules[i].pattern;
                rows[i].rights = rules[i].rights;
                pointers[i] = rows + i;
        }
        q.rule = pointers;
        q.n_rule = n;
        return change(c, what, user, &q);
}

_public_ int
drmq_acl_allow(drmq_client *c, const char *user, const struct drmq_rule *rules, size_t n) {
        return change_rules(c, CHANGE(ALLOW), user, rules, n);
}

_public_ int
drmq_acl_revoke(drmq_client *c, const char *user, const struct drmq_rule *rules, size_t n) {
        return change_rules(c, CHANGE(REVOKE), user, rules, n);
}

static int
change_acls(drmq_client *c, Drmq__Proto__AccessChange what, const struct drmq_acl *acls, size_t n) {
        Drmq__Proto__AccessChangeRequest q = DRMQ__PROTO__ACCESS_CHANGE_REQUEST__INIT;
        _cleanup_(mem_freep) Drmq__Proto__AccessAcl *rows = NULL, **pointers = NULL;

        assert_return(c && acls && n > 0, -EINVAL);

        rows = new (Drmq__Proto__AccessAcl, n);
        pointers = new (Drmq__Proto__AccessAcl *, n);
        if (!rows || !pointers)
                return client_no_memory(c);
        for (size_t i = 0; i < n; i++) {
                drmq__proto__access_acl__init(rows + i);
                rows[i].principal = (char *) acls[i].principal;
                rows[i].host = (char *) acls[i].host;
                rows[i].resource = (char *) acls[i].resource;
                rows[i].name = (char *) acls[i].name;
                rows[i].pattern_type = (char *) acls[i].pattern_type;
                rows[i].operation = (char *) acls[i].operation;
                rows[i].permission = (char *) acls[i].permission;
                pointers[i] = rows + i;
        }
        q.acl = pointers;
        q.n_acl = n;
        return change(c, what, "", &q);
}

_public_ int drmq_acl_add(drmq_client *c, const struct drmq_acl *acls, size_t n) {
        return change_acls(c, CHANGE(ACL_ADD), acls, n);
}

_public_ int drmq_acl_remove(drmq_client *c, const struct drmq_acl *acls, size_t n) {
        return change_acls(c, CHANGE(ACL_REMOVE), acls, n);
}

/* Completes and sends the request for a token or a key. */
static int create(drmq_client *c,
                  Drmq__Proto__AccessChangeRequest *q,
                  const char *user,
                  const char *label,
                  uint64_t lifetime_usec,
                  const char *secret,
                  const char **ret_secret,
                  uint64_t *ret_id) {
        int r;

        q->lifetime_ms = lifetime_usec / USEC_PER_MSEC + (lifetime_usec % USEC_PER_MSEC != 0);
        q->label = (char *) (label ?: "");
        r = change(c, q->change, user, q);
        if (r < 0)
                return r;

        client_forget(c);
        *ret_secret = client_keep_string(c, secret);
        if (ret_id)
                *ret_id = q->token_id;
        return *ret_secret ? 0 : client_no_memory(c);
}

_public_ int drmq_token_create(drmq_client *c,
                               const char *user,
                               const char *label,
                               uint64_t lifetime_usec,
                               const char **ret_token,
                               uint64_t *ret_id) {
        return drmq_token_create_limited(c, user, label, lifetime_usec, NULL, ret_token, ret_id);
}

_public_ int drmq_token_create_limited(drmq_client *c,
                                       const char *user,
                                       const char *label,
                                       uint64_t lifetime_usec,
                                       const struct drmq_token_limit *limit,
                                       const char **ret_token,
                                       uint64_t *ret_id) {
        Drmq__Proto__AccessChangeRequest q = DRMQ__PROTO__ACCESS_CHANGE_REQUEST__INIT;
        uint8_t random[TOKEN_RANDOM_BYTES], hash[AUTH_PROOF_BYTES];
        char text[TOKEN_TEXT_BYTES];

        assert_return(c && user && ret_token && (!limit || limit->topic), -EINVAL);

        io_random(c->io, random, sizeof(random));
        q.token_id = io_random_u64(c->io) | 1;
        token_format(text, q.token_id, random);
        if (token_hash(text, strlen(text), hash) < 0)
                return client_no_memory(c);
        if (limit) {
                q.token_topic = (char *) limit->topic;
                q.token_right = limit->right;
        }
        q.change = limit ? CHANGE(TOKEN_LIMITED) : CHANGE(TOKEN_CREATE);
        q.token_hash = (ProtobufCBinaryData){ sizeof(hash), hash };
        return create(c, &q, user, label, lifetime_usec, text, ret_token, ret_id);
}

_public_ int drmq_key_create(drmq_client *c,
                             const char *user,
                             const char *label,
                             uint64_t lifetime_usec,
                             const char **ret_secret,
                             uint64_t *ret_id) {
        Drmq__Proto__AccessChangeRequest q = DRMQ__PROTO__ACCESS_CHANGE_REQUEST__INIT;
        uint8_t random[AUTH_PROOF_BYTES], hash[AUTH_PROOF_BYTES];
        char text[KEY_HEX_LENGTH + 1];

        assert_return(c && user && ret_secret && ret_id, -EINVAL);

        io_random(c->io, random, sizeof(random));
        key_hash_secret(key_format_hex(text, random), hash);
        q.change = CHANGE(KEY_CREATE);
        q.token_id = io_random_u64(c->io) | 1;
        q.token_hash = (ProtobufCBinaryData){ sizeof(hash), hash };
        return create(c, &q, user, label, lifetime_usec, text, ret_secret, ret_id);
}

_public_ int drmq_key_revoke(drmq_client *c, uint64_t id) {
        const int r = drmq_token_revoke(c, id);
        char text[KEY_ID_LENGTH + 1];

        if (r == -ENOENT)
                client_say(c, "there is no access key %s", key_format_id(text, id));
        return r;
}

_public_ int drmq_token_revoke(drmq_client *c, uint64_t id) {
        Drmq__Proto__AccessChangeRequest q = DRMQ__PROTO__ACCESS_CHANGE_REQUEST__INIT;

        assert_return(c, -EINVAL);

        q.token_id = id;
        return change(c, CHANGE(TOKEN_REVOKE), "", &q);
}

/* Listings */

struct listing {
        drmq_client *client;
        bool failed;
        struct drmq_caller_info *caller;
        struct drmq_user_info *users;
        struct drmq_rule *rules;
        struct drmq_acl *acls;
        size_t n_acls;
        struct drmq_token_info *tokens;
        struct drmq_token_limit *limits;
        size_t n_users, n_rules, n_tokens;
};

static const char *keep(struct listing *l, const char *s) {
        s = client_keep_string(l->client, s);
        l->failed = l->failed || !s;
        return s;
}

static void take_user(struct listing *l, const Drmq__Proto__AccessUser *m) {
        struct drmq_user_info *u = l->users + l->n_users++;

        *u = (struct drmq_user_info){
                .name = keep(l, m->name),
                .role = (enum drmq_role) m->role,
                .has_password = m->has_password,
                .n_rules = m->n_rules,
                .n_tokens = m->n_tokens,
        };
        for (size_t i = 0; i < MIN(m->n_quota, ELEMENTSOF(u->quotas)); i++)
                u->quotas[i] = m->quota[i];
}

static int on_list(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__AccessListResponse *m = (const void *) answer;
        struct listing *l = userdata;
        const char **groups;

        if (r < 0)
                return r;
        client_forget(l->client);
        l->caller = client_keep(l->client, sizeof(*l->caller));
        l->users = client_keep(l->client, m->n_user * sizeof(*l->users));
        l->rules = client_keep(l->client, m->n_rule * sizeof(*l->rules));
        l->tokens = client_keep(l->client, m->n_token * sizeof(*l->tokens));
        l->limits = client_keep(l->client, m->n_token * sizeof(*l->limits));
        l->acls = client_keep(l->client, m->n_acl * sizeof(*l->acls));
        groups = client_keep(l->client, m->n_caller_group * sizeof(*groups));
        if (!groups || !l->caller || !l->acls || !l->users || !l->rules || !l->tokens || !l->limits)
                return client_no_memory(l->client);

        *l->caller = (struct drmq_caller_info){
                .name = keep(l, m->caller),
                .role = (enum drmq_role) m->caller_role,
                .anonymous = keep(l, m->anonymous),
                .subject = keep(l, m->caller_subject),
                .note = keep(l, m->caller_note),
                .token_topic = keep(l, m->caller_topic),
                .token_right = m->caller_right,
                .groups = groups,
                .n_groups = m->n_caller_group,
                .expires_ms = m->caller_expires_ms,
        };
        for (size_t i = 0; i < m->n_caller_group; i++)
                groups[i] = keep(l, m->caller_group[i]);
        if (m->caller_signing_key.len == AUTH_PROOF_BYTES) {
                uint8_t *key = client_keep(l->client, AUTH_PROOF_BYTES);

                if (!key)
                        return client_no_memory(l->client);
                l->caller->signing_key = memcpy(key, m->caller_signing_key.data, AUTH_PROOF_BYTES);
        }
        for (size_t i = 0; i < m->n_user; i++)
                take_user(l, m->user[i]);
        for (size_t i = 0; i < m->n_acl; i++)
                l->acls[l->n_acls++] = (struct drmq_acl){
                        .principal = keep(l, m->acl[i]->principal),
                        .host = keep(l, m->acl[i]->host),
                        .resource = keep(l, m->acl[i]->resource),
                        .name = keep(l, m->acl[i]->name),
                        .pattern_type = keep(l, m->acl[i]->pattern_type),
                        .operation = keep(l, m->acl[i]->operation),
                        .permission = keep(l, m->acl[i]->permission),
                };
        for (size_t i = 0; i < m->n_rule; i++)
                l->rules[l->n_rules++] = (struct drmq_rule){
                        .user = keep(l, m->rule[i]->user),
                        .resource = (enum drmq_resource) m->rule[i]->resource,
                        .pattern = keep(l, m->rule[i]->pattern),
                        .rights = m->rule[i]->rights,
                };
        for (size_t i = 0; i < m->n_token; i++)
                l->tokens[l->n_tokens++] = (struct drmq_token_info){
                        .id = m->token[i]->id,
                        .user = keep(l, m->token[i]->user),
                        .label = keep(l, m->token[i]->label),
                        .created_ms = m->token[i]->created_ms,
                        .expires_ms = m->token[i]->expires_ms,
                };
        for (size_t i = 0; i < m->n_token; i++)
                l->limits[i] = (struct drmq_token_limit){ keep(l, m->token[i]->topic),
                                                          m->token[i]->right };
        return l->failed ? client_no_memory(l->client) : 0;
}

static int
list(drmq_client *c, Drmq__Proto__AccessList what, const char *user, struct listing *ret) {
        Drmq__Proto__AccessListRequest q = DRMQ__PROTO__ACCESS_LIST_REQUEST__INIT;

        *ret = (struct listing){ .client = c };
        q.list = what;
        q.knows_transactions = true;
        q.knows_acls = true;
        q.user = (char *) (user ?: "");
        return client_call(c, FRAME_ACCESS_LIST, &q, on_list, ret);
}

_public_ int drmq_caller(drmq_client *c, const struct drmq_caller_info **ret) {
        struct listing l;
        int r;

        assert_return(c && ret, -EINVAL);

        r = list(c, LIST(CALLER), NULL, &l);
        if (r >= 0)
                *ret = l.caller;
        return r;
}

_public_ int drmq_users_list(drmq_client *c,
                             const char *user,
                             const struct drmq_user_info **ret,
                             size_t *ret_n) {
        struct listing l;
        int r;

        assert_return(c && ret && ret_n, -EINVAL);

        r = list(c, LIST(USERS), user, &l);
        if (r < 0)
                return r;
        *ret = l.users;
        *ret_n = l.n_users;
        return 0;
}

_public_ int
drmq_acl_list(drmq_client *c, const char *user, const struct drmq_rule **ret, size_t *ret_n) {
        struct listing l;
        int r;

        assert_return(c && ret && ret_n, -EINVAL);

        r = list(c, LIST(RULES), user, &l);
        if (r < 0)
                return r;
        if (l.n_acls > 0) {
                client_say(
                        c,
                        "some permissions are ACLs, which only drmq_permissions_list() can show");
                return -EINVAL;
        }
        *ret = l.rules;
        *ret_n = l.n_rules;
        return 0;
}

_public_ int drmq_permissions_list(drmq_client *c, const char *user, struct drmq_permissions *ret) {
        struct listing l;
        int r;

        assert_return(c && ret, -EINVAL);

        r = list(c, LIST(RULES), user, &l);
        if (r >= 0)
                *ret = (struct drmq_permissions){ l.rules, l.acls, l.n_rules, l.n_acls };
        return r;
}

_public_ int drmq_tokens_list(drmq_client *c,
                              const char *user,
                              const struct drmq_token_info **ret,
                              size_t *ret_n) {
        const struct drmq_token_limit *limits;

        return drmq_tokens_list_limits(c, user, ret, &limits, ret_n);
}

_public_ int drmq_keys_list(drmq_client *c,
                            const char *user,
                            const struct drmq_token_info **ret,
                            size_t *ret_n) {
        struct listing l;
        int r;

        assert_return(c && ret && ret_n, -EINVAL);

        r = list(c, LIST(KEYS), user, &l);
        if (r < 0)
                return r;
        *ret = l.tokens;
        *ret_n = l.n_tokens;
        return 0;
}

_public_ int drmq_tokens_list_limits(drmq_client *c,
                                     const char *user,
                                     const struct drmq_token_info **ret,
                                     const struct drmq_token_limit **ret_limits,
                                     size_t *ret_n) {
        struct listing l;
        int r;

        assert_return(c && ret && ret_limits && ret_n, -EINVAL);

        r = list(c, LIST(TOKENS), user, &l);
        if (r < 0)
                return r;
        *ret = l.tokens;
        *ret_limits = l.limits;
        *ret_n = l.n_tokens;
        return 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cluster/users.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "auth/token.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/cluster/acl-change.h"
#include "drmqd/core/cluster/birth-record.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/node/route.h"

#define TOKEN_LIFETIME_MS_MAX (UINT64_C(36500) * 24 * 60 * 60 * 1000)

/* Changes */

struct change {
        struct broker *broker;
        const struct access *state;
        const Drmq__Proto__AccessChangeRequest *q;
        struct access_user *user; /* NULL: there is none of that name */
        struct byte_writer *w;
        char *text;
        size_t n_text;
};

_printf_(3, 4) static enum drmq_error
        reject(const struct change *c, enum drmq_error code, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(c->text, c->n_text, format, ap);
        va_end(ap);
        return code;
}

static bool set_verifier(struct access_user *u, ProtobufCBinaryData verifier) {
        u->verifier_bytes = verifier.len;
        if (verifier.len == 0)
                return true;
        if (verifier.len != ACCESS_VERIFIER_BYTES ||
            le32_load(verifier.data) < SCRAM_ITERATIONS_MIN ||
            le32_load(verifier.data) > SCRAM_ITERATIONS_MAX)
                return false;
        memcpy(u->verifier, verifier.data, verifier.len);
        return true;
}

bool users_set_password(struct access_user *u, const Drmq__Proto__AccessChangeRequest *q) {
        struct scram_credential c, both[_SCRAM_HASH_MAX];

        if (q->change != DRMQ__PROTO__ACCESS_CHANGE__ACCESS_CREDENTIAL)
                return set_verifier(u, q->verifier);
        if (q->verifier.len == sizeof(c))
                memcpy(&c, q->verifier.data, sizeof(c));
        if (q->hash >= _SCRAM_HASH_MAX || (q->verifier.len > 0 && (q->verifier.len != sizeof(c) ||
                                                                   !scram_credential_is_valid(&c))))
                return false;
        u->verifier_bytes = scram_credential_set(
                u->verifier, u->verifier_bytes, q->hash, q->verifier.len > 0 ? &c : NULL, both);
        memcpy(u->verifier, both, sizeof(both));
        return true;
}

bool users_is_password_change(const Drmq__Proto__AccessChangeRequest *q) {
        return q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_PASSWORD ||
               (q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_USER_ALTER && q->sets_password) ||
               q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_CREDENTIAL;
}

static bool is_session(const struct access_token *t) {
        return streq(t->label, SESSION_LABEL) &&
               t->expires_ms - t->created_ms == SESSION_LIFETIME_MS;
}

/* A session stands for the password that opened it. */
static void revoke_sessions(const struct change *c) {
        LIST_FOREACH(&c->user->tokens, t, struct access_token, in_user)
                if (is_session(t))
                        access_write_token_remove(c->w, t->id);
}

static enum drmq_error change_user(const struct change *c) {
        const Drmq__Proto__AccessChangeRequest *q = c->q;
        const bool is_new = q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_USER_ADD;
        const bool alters = q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_USER_ALTER;
        const bool sets_quotas = alters || q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_QUOTA;
        struct access_user next = c->user ? *c->user : (struct access_user){ .name = q->user };

        if (is_new && c->user)
                return reject(c, DRMQ_ERROR_USER_EXISTS, "User %s already exists", q->user);
        if (q->role >= _ROLE_MAX)
                return reject(c, DRMQ_ERROR_INVALID_ARGUMENT, "Unknown role");

        if (is_new || q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ROLE ||
            (alters && q->sets_role))
                next.role = (enum access_role) q->role;
        if ((is_new || users_is_password_change(q)) && !users_set_password(&next, q))
                return reject(c, DRMQ_ERROR_INVALID_ARGUMENT, "The password verifier is malformed");
        for (size_t i = 0; sets_quotas && i < q->n_quota; i++) {
                if (q->quota[i]->kind >= _QUOTA_MAX || q->quota[i]->value > ACCESS_QUOTA_MAX)
                        return reject(c, DRMQ_ERROR_INVALID_ARGUMENT, "A quota is out of range");
                next.quotas[q->quota[i]->kind] = q->quota[i]->value;
        }
        access_write_user(c->w, &next);
        if (c->user && users_is_password_change(q))
                revoke_sessions(c);
        return DRMQ_ERROR_NONE;
}

static enum drmq_error validate_rule(const struct change *c, const Drmq__Proto__AccessRule *rule) {
        if (rule->resource >= _RESOURCE_MAX || rule->rights == 0 || rule->rights > RIGHTS_ALL)
                return reject(
                        c, DRMQ_ERROR_INVALID_ARGUMENT, "A rule has an unknown resource or right");
        if (!access_pattern_is_valid((enum access_resource) rule->resource, rule->pattern))
                return reject(
                        c,
                        DRMQ_ERROR_INVALID_NAME,
                        "A pattern is not valid: use a %s name, in which '*' stands for any characters",
                        access_resource_name((enum access_resource) rule->resource));
        return DRMQ_ERROR_NONE;
}

static enum drmq_error change_rules(const struct change *c) {
        const bool allows = c->q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ALLOW;
        size_t n_rules = c->state->n_rules;

        if (!c->user)
                access_write_user(c->w, &(struct access_user){ .name = c->q->user });
        for (size_t i = 0; i < c->q->n_rule; i++) {
                const Drmq__Proto__AccessRule *rule = c->q->rule[i];
                const enum access_resource resource = (enum access_resource) rule->resource;
                const enum drmq_error code = validate_rule(c, rule);
                const struct access_rule *old;
                unsigned before, after;

                if (code != DRMQ_ERROR_NONE)
                        return code;
                old = c->user ? access_find_rule(c->user, resource, rule->pattern) : NULL;
                before = old ? old->rights : 0;
                after = allows ? before | rule->rights : before & ~rule->rights;
                /* A revocation that does nothing is probably a mistake that leaves a right in place.
                 * Kafka's front end selects the rules itself, so for it another revocation has come first. */
                if (!allows && after == before && c->q->may_add_user)
                        continue;
                if (!allows && after == before)
                        return reject(
                                c,
                                DRMQ_ERROR_UNKNOWN_USER,
                                "User %s has no such rule for \"%s\". The pattern must be "
                                "written exactly as in drmqctl acl list. For an ACL, use acl remove",
                                c->q->user,
                                rule->pattern);
                n_rules += !old;
                if (n_rules > ACCESS_RULES_MAX || i >= ACCESS_RULES_MAX)
                        return reject(c,
                                      DRMQ_ERROR_TOO_MANY,
                                      "The cluster has reached the limit of %u rules",
                                      ACCESS_RULES_MAX);
                if (after != before)
                        access_write_rule(c->w, c->q->user, resource, rule->pattern, after);
        }
        return DRMQ_ERROR_NONE;
}

static enum drmq_error validate_limit(const struct change *c) {
        const Drmq__Proto__AccessChangeRequest *q = c->q;
        struct grants grants = user_grants(c->user);

        grants_add_acls(&grants,
                        broker_metadata_state(c->broker),
                        (struct acl_client){ .user = c->user->name });

        if (!access_limit_is_valid(q->token_topic, q->token_right))
                return reject(
                        c,
                        DRMQ_ERROR_INVALID_ARGUMENT,
                        "A limited token needs the name of one topic, and the right read or write");
        if (!(grants_rights(&grants, RESOURCE_TOPIC, q->token_topic) & q->token_right))
                return reject(
                        c,
                        DRMQ_ERROR_NOT_PERMITTED,
                        "User %s may not %s topic \"%s\", so its token could not either. An administrator grants rights with drmqctl acl allow",
                        q->user,
                        q->token_right == RIGHT_READ ? "read" : "write to",
                        q->token_topic);
        return DRMQ_ERROR_NONE;
}

/* Removes all tokens that have expired. Sessions are counted apart from other tokens, and a login never fails for
 * lack of room: it ends the user's oldest session. */
static bool make_room(const struct change *c, const struct access_token *token) {
        const struct access_token *oldest = NULL;
        size_t n_all = 0, n_own = 0;

        MAP_FOREACH(&c->state->tokens, n) {
                const struct access_token *t = CONTAINER_OF(n, struct access_token, by_id);

                if (t->expires_ms != 0 && t->expires_ms <= token->created_ms)
                        access_write_token_remove(c->w, t->id);
                else if (is_session(t) == is_session(token)) {
                        n_all++;
                        n_own += t->user == c->user;
                        if (t->user == c->user && (!oldest || t->created_ms < oldest->created_ms))
                                oldest = t;
                }
        }
        if (n_own < ACCESS_TOKENS_PER_USER_MAX && n_all < ACCESS_TOKENS_MAX)
                return true;
        if (is_session(token) && oldest)
                access_write_token_remove(c->w, oldest->id);
        return is_session(token);
}

static enum drmq_error create_token(const struct change *c) {
        const Drmq__Proto__AccessChangeRequest *q = c->q;
        struct access_token token = {
                .user = c->user,
                .id = q->token_id,
                .created_ms = shard_now_ms(broker_metadata(c->broker)),
                .label = q->label,
                .is_key = q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_KEY_CREATE,
        };

        if (q->token_id == 0 || access_find_token(c->state, q->token_id) ||
            q->token_hash.len != sizeof(token.hash) || q->lifetime_ms > TOKEN_LIFETIME_MS_MAX)
                return reject(c,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "The token is malformed, or its lifetime is too long");
        if (q->label[0] && (strlen(q->label) > ACCESS_LABEL_MAX || !wide_name_is_valid(q->label)))
                return reject(c,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "A label has at most %u bytes of UTF-8, without control characters",
                              ACCESS_LABEL_MAX);

        token.expires_ms = q->lifetime_ms > 0 ? token.created_ms + (int64_t) q->lifetime_ms : 0;
        if (!make_room(c, &token))
                return reject(
                        c,
                        DRMQ_ERROR_TOO_MANY,
                        "A user can have %u tokens, and the cluster %u. Revoke one with drmqctl tokens revoke. Access keys count as tokens",
                        ACCESS_TOKENS_PER_USER_MAX,
                        ACCESS_TOKENS_MAX);

        memcpy(token.hash, q->token_hash.data, sizeof(token.hash));
        if (q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_TOKEN_LIMITED) {
                token.topic = q->token_topic;
                token.right = q->token_right;
        }
        access_write_token(c->w, &token);
        return DRMQ_ERROR_NONE;
}

static bool may_add_user(const Drmq__Proto__AccessChangeRequest *q) {
        return q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_USER_ADD ||
               (q->may_add_user && (q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ALLOW ||
                                    q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_QUOTA ||
                                    q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_CREDENTIAL));
}

static enum drmq_error validate_outside(const struct change *c) {
        /* A credential of the cluster would still work after the provider has disabled the user. */
        if (c->q->verifier.len > 0 || c->q->token_hash.len > 0)
                return reject(
                        c,
                        DRMQ_ERROR_INVALID_ARGUMENT,
                        "User %s logs in through the identity provider, and cannot have a password, a token or an access key",
                        c->q->user);
        return DRMQ_ERROR_NONE;
}

static bool is_administrator(const struct access_user *u) {
        return u && u->role == ROLE_ADMIN && !streq(u->name, JOIN_USER);
}

static bool ends_last_administrator(const struct change *c) {
        const Drmq__Proto__AccessChangeRequest *q = c->q;
        const bool sets_role =
                q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ROLE ||
                (q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_USER_ALTER && q->sets_role);

        if (!is_administrator(c->user) ||
            (sets_role ? q->role == ROLE_ADMIN
                       : q->change != DRMQ__PROTO__ACCESS_CHANGE__ACCESS_USER_REMOVE))
                return false;
        MAP_FOREACH(&c->state->users, n) {
                const struct access_user *u = CONTAINER_OF(n, struct access_user, by_name);

                if (u != c->user && is_administrator(u))
                        return false;
        }
        return true;
}

/* Whether the caller is on a node's Unix socket, or is an administrator without being a user. */
static bool needs_no_user(const struct conn *c) {
        return c && (c->principal.kind != PRINCIPAL_USER || streq(c->principal.method, "ticket") ||
                     (c->stream && c->stream->is_local && !c->forwarded[0]));
}

enum drmq_error users_validate_change(struct broker *b,
                                      const struct conn *caller,
                                      const Drmq__Proto__AccessChangeRequest *q,
                                      struct byte_writer *w,
                                      char *text,
                                      size_t n_text) {
        const struct change c = {
                b, auth_state(b), q, access_find_user(auth_state(b), q->user), w, text, n_text,
        };
        enum drmq_error code;

        text[0] = '\0';
        if (acl_is_change(q)) {
                const char *problem = NULL;

                code = acl_validate_change(broker_metadata_state(b), q, w, &problem);
                return code == DRMQ_ERROR_NONE ? code : reject(&c, code, "%s", problem);
        }
        if (q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_TOKEN_REVOKE) {
                if (!access_find_token(c.state, q->token_id))
                        return reject(&c,
                                      DRMQ_ERROR_UNKNOWN_USER,
                                      "There is no token %016" PRIx64,
                                      q->token_id);
                access_write_token_remove(w, q->token_id);
                return DRMQ_ERROR_NONE;
        }
        if (!user_name_is_valid(q->user))
                return reject(&c,
                              DRMQ_ERROR_INVALID_NAME,
                              "The user name is reserved or not valid: " USER_NAME_RULE);
        code = user_is_outside(q->user) ? validate_outside(&c) : DRMQ_ERROR_NONE;
        if (code != DRMQ_ERROR_NONE)
                return code;
        if (!c.user && !may_add_user(q))
                return reject(&c,
                              DRMQ_ERROR_UNKNOWN_USER,
                              "There is no user %s. Add one with: drmqctl users add %s",
                              q->user,
                              q->user);
        if (!c.user && c.state->users.n_nodes >= ACCESS_USERS_MAX)
                return reject(&c,
                              DRMQ_ERROR_TOO_MANY,
                              "The cluster has reached the limit of %u users",
                              ACCESS_USERS_MAX);
        if (ends_last_administrator(&c) && !needs_no_user(caller))
                return reject(
                        &c,
                        DRMQ_ERROR_INVALID_ARGUMENT,
                        "User %s is the last administrator. Add another one first, or do this as root on a node's Unix socket",
                        q->user);

        switch (q->change) {
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_USER_ADD:
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_USER_ALTER:
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_CREDENTIAL:
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_PASSWORD:
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ROLE:
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_QUOTA:
                return change_user(&c);
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_USER_REMOVE:
                access_write_user_remove(w, q->user);
                return DRMQ_ERROR_NONE;
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ALLOW:
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_REVOKE:
                return change_rules(&c);
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_TOKEN_CREATE:
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_KEY_CREATE:
                return create_token(&c);
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_TOKEN_LIMITED:
                return validate_limit(&c) ?: create_token(&c);
        default:
                return reject(&c,
                              DRMQ_ERROR_UNKNOWN_TYPE,
                              "This node does not support that change of users");
        }
}

bool users_plan_first_admin(const struct broker *b, struct byte_writer *w) {
        struct access_user u = { .name = b->auth->first_admin,
                                 .role = ROLE_ADMIN,
                                 .verifier_bytes = ACCESS_VERIFIER_BYTES };

        if (!auth_lacks_first_admin(b))
                return false;
        memcpy(u.verifier, &b->auth->first_admin_verifier, u.verifier_bytes);
        access_write_user(w, &u);
        return true;
}

/* Whether auth.anonymous may be unset. That makes local anonymous clients administrators, so it is
 * allowed only if the cluster was created with such access. A node without the bootstrap record
 * cannot tell, and allows it only if the setting is "admin" or is already unset. */
static bool may_unset_anonymous(const struct broker *b) {
        const struct state *state = broker_metadata_state(b);
        const struct cluster_setting *s = cluster_setting(&state->cluster, ANONYMOUS_KEY);

        if (review_of(state) != REVIEW_NONE)
                return false;
        return b->birth_record ? b->birth_record->anonymous == ANONYMOUS_UNSET ||
                                         b->birth_record->anonymous == ANONYMOUS_ADMIN
                               : !s || streq(s->value, "admin");
}

const char *users_validate_anonymous(const struct broker *b, const char *value) {
        unsigned n_nodes = 0;

        if (word_is(value, "auto"))
                return "That is the default. To return to it, run: drmqctl config unset auth.anonymous";
        if (!value[0] && !may_unset_anonymous(b))
                return "Without this setting, local anonymous clients would be administrators. If you want "
                       "that, run: drmqctl config set auth.anonymous admin";
        if (!value[0] || streq(value, "admin"))
                return NULL;
        MAP_FOREACH(&broker_metadata_state(b)->cluster.nodes, i)
                n_nodes += CONTAINER_OF(i, struct cluster_node, by_id)->state != NODE_REMOVED;
        if (n_nodes > 1 && !b->auth->has_secret)
                return "Without a cluster secret, anyone could pose as a node. First give all nodes "
                       "cluster.secret_file and restart them";
        return NULL;
}

/* Listings */

/* The rows of one repeated field. */
struct rows {
        size_t row_bytes, n;
        uint8_t *data;
        void **pointers;
};

static void rows_done(struct rows *rows) {
        mem_free(rows->data);
        mem_free((void *) rows->pointers);
}

static bool rows_init(struct rows *rows, size_t n_max, size_t row_bytes) {
        *rows = (struct rows){
                .row_bytes = row_bytes,
                .data = mem_alloc((n_max + 1) * row_bytes),
                .pointers = new (void *, n_max + 1),
        };
        return rows->data && rows->pointers;
}

static void *rows_add(struct rows *rows) {
        rows->pointers[rows->n] = rows->data + rows->n * rows->row_bytes;
        return rows->pointers[rows->n++];
}

static void list_user(struct rows *rows, struct access_user *u) {
        Drmq__Proto__AccessUser *row = rows_add(rows);

        drmq__proto__access_user__init(row);
        row->name = u->name;
        row->role = u->role;
        row->has_password = u->verifier_bytes > 0;
        row->quota = u->quotas;
        row->n_quota = _QUOTA_MAX;
        row->n_rules = u->rules[RESOURCE_TOPIC].n_nodes + u->rules[RESOURCE_GROUP].n_nodes +
                       u->rules[RESOURCE_TRANSACTION].n_nodes;
        row->n_tokens = u->n_tokens;
}

static void list_rules(struct rows *rows, struct access_user *u) {
        for (unsigned i = 0; i < _RESOURCE_MAX; i++)
                MAP_FOREACH(u->rules + i, n) {
                        const struct access_rule *rule =
                                CONTAINER_OF(n, struct access_rule, by_pattern);
                        Drmq__Proto__AccessRule *row = rows_add(rows);

                        drmq__proto__access_rule__init(row);
                        row->user = u->name;
                        row->resource = i;
                        row->pattern = rule->pattern;
                        row->rights = rule->rights;
                }
}

static void list_tokens(struct rows *rows, struct access_user *u, bool of_keys) {
        LIST_FOREACH(&u->tokens, t, struct access_token, in_user) {
                Drmq__Proto__AccessToken *row;

                if (t->is_key != of_keys)
                        continue;
                row = rows_add(rows);
                drmq__proto__access_token__init(row);
                row->user = u->name;
                row->id = t->id;
                row->is_key = t->is_key;
                row->created_ms = t->created_ms;
                row->expires_ms = t->expires_ms;
                row->label = t->label;
                if (t->topic)
                        row->topic = t->topic;
                row->right = t->right;
        }
}

/* @only is empty for all users. Returns false if there is no memory. */
static bool fill_list(const struct access *state,
                      Drmq__Proto__AccessList list,
                      const char *only,
                      struct rows *rows,
                      Drmq__Proto__AccessListResponse *response) {
        const bool of_users = list == DRMQ__PROTO__ACCESS_LIST__ACCESS_USERS;
        const bool of_rules = list == DRMQ__PROTO__ACCESS_LIST__ACCESS_RULES;

        if (!(of_users ? rows_init(rows, state->users.n_nodes, sizeof(Drmq__Proto__AccessUser))
              : of_rules
                      ? rows_init(rows, state->n_rules, sizeof(Drmq__Proto__AccessRule))
                      : rows_init(rows, state->tokens.n_nodes, sizeof(Drmq__Proto__AccessToken))))
                return false;

        MAP_FOREACH(&state->users, n) {
                struct access_user *u = CONTAINER_OF(n, struct access_user, by_name);

                if (only[0] && !streq(only, u->name))
                        continue;
                if (of_users || of_rules)
                        (of_users ? list_user : list_rules)(rows, u);
                else
                        list_tokens(rows, u, list == DRMQ__PROTO__ACCESS_LIST__ACCESS_KEYS);
        }
        response->user = (void *) rows->pointers;
        response->rule = (void *) rows->pointers;
        response->token = (void *) rows->pointers;
        *(of_users   ? &response->n_user
          : of_rules ? &response->n_rule
                     : &response->n_token) = rows->n;
        return true;
}

/* Returns false if the request has failed. */
static bool list_acls(struct request *r, const char *only, struct rows *rows) {
        const struct map *entries = &auth_state(r->broker)->acls.entries;
        struct acl_client client = { .user = only };

        if (!rows_init(rows, entries->n_nodes, sizeof(Drmq__Proto__AccessAcl))) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return false;
        }
        if (streq(only, r->conn->principal.name)) {
                const struct acl_client own = conn_grants(r->conn).client;

                client.groups = own.groups;
                client.has_unknown_groups = own.has_unknown_groups;
        }
        MAP_FOREACH(entries, n) {
                const struct acl_entry *e = CONTAINER_OF(n, struct acl_entry, node);

                if (!only[0] || acl_names_client(e, &client))
                        acl_to_message(e, rows_add(rows));
        }
        return true;
}

/* Returns false if there is no memory. */
static bool list_groups(const char *groups, struct rows *rows) {
        groups += groups[0] == '\n'; /* OIDC_NO_GROUPS */
        if (!rows_init(rows, strlen(groups), /* row_bytes= */ 1))
                return false;
        memcpy(rows->data, groups, strlen(groups) + 1);
        for (char *p = (char *) rows->data, *end; (end = strchr(p, '\n')); p = end + 1) {
                *end = '\0';
                rows->pointers[rows->n++] = p;
        }
        return true;
}

void handle_access_list(struct request *r) {
        Drmq__Proto__AccessListResponse response = DRMQ__PROTO__ACCESS_LIST_RESPONSE__INIT;
        _cleanup_(message_freep) Drmq__Proto__AccessListRequest *q = NULL;
        _cleanup_(rows_done) struct rows rows = { 0 }, acls = { 0 }, groups = { 0 };
        const struct access *state = auth_state(r->broker);
        char note[CERTIFICATE_NOTE_MAX], groups_note[GROUPS_NOTE_MAX];
        struct grants grants;
        const char *only;

        if (!request_unpack(r, &drmq__proto__access_list_request__descriptor, (void **) &q))
                return;
        if (q->list != DRMQ__PROTO__ACCESS_LIST__ACCESS_CALLER &&
            request_await_news(r, handle_access_list))
                return;

        grants = conn_grants(r->conn);
        only = grants.role == ROLE_ADMIN ? q->user : r->conn->principal.name;
        if (q->list == DRMQ__PROTO__ACCESS_LIST__ACCESS_RULES) {
                if (r->conn->principal.key_expires_ms == 0 &&
                    grants_cluster_right(&grants, ROLE_ADMIN, RIGHT_DESCRIBE))
                        only = q->user;
                if (!list_acls(r, only, &acls))
                        return;
                response.acl = (void *) acls.pointers;
                response.n_acl = acls.n;
        }
        /* ACLs can name an outside user who has no record. */
        if (q->user[0] && !access_find_user(state, q->user) &&
            !(q->list == DRMQ__PROTO__ACCESS_LIST__ACCESS_RULES && user_is_outside(q->user))) {
                request_fail(r, DRMQ_ERROR_UNKNOWN_USER, "There is no user %.128s", q->user);
                return;
        }
        if (q->list == DRMQ__PROTO__ACCESS_LIST__ACCESS_CALLER
                    ? !list_groups(r->conn->groups ?: "", &groups)
                    : !fill_list(state, q->list, only, &rows, &response)) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        response.caller = r->conn->principal.name;
        response.caller_note = (char *) (grants_groups_note(&grants, groups_note)[0]
                                                 ? groups_note
                                                 : conn_certificate_note(r->conn, note));
        response.caller_subject = (char *) conn_subject(r->conn);
        response.caller_role = grants.role;
        response.caller_group = (void *) groups.pointers;
        response.n_caller_group = groups.n;
        response.caller_expires_ms = r->conn->principal.expires_ms;
        if (r->conn->principal.key_expires_ms != 0)
                response.caller_signing_key =
                        (ProtobufCBinaryData){ ACCESS_HASH_BYTES, r->conn->principal.signing_key };
        if (grants.limit) {
                response.caller_topic = grants.limit->topic;
                response.caller_right = grants.limit->right;
        }
        response.anonymous = (char *) anonymous_access_name(conn_anonymous(r->conn));
        request_answer(r, &response, NULL, 0, NULL, 0);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "state/cluster/access.h"

#include "base/alloc.h"
#include "base/text/parse.h"
#include "state/cluster/outside.h"
#include "state/state.h"

#define DIGITS "0123456789"
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ" DIGITS "._-"

static int user_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct access_user, by_name)->name);
}

static int rule_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct access_rule, by_pattern)->pattern);
}

static int token_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct access_token, by_id)->id);
}

void access_init(struct access *a) {
        *a = (struct access){ 0 };
        map_init(&a->users, user_compare);
        map_init(&a->tokens, token_compare);
        acls_init(&a->acls);
}

static void rule_free(struct access *a, struct map *rules, struct access_rule *rule) {
        map_remove(rules, &rule->by_pattern);
        a->n_rules--;
        mem_free(rule->pattern);
        mem_free(rule);
}

static void token_free(struct access *a, struct access_token *t) {
        map_remove(&a->tokens, &t->by_id);
        list_remove(&t->in_user);
        t->user->n_tokens -= !t->is_key;
        mem_free(t->label);
        mem_free(t->topic);
        mem_free(t);
}

static void user_free(struct access *a, struct access_user *u) {
        for (unsigned i = 0; i < _RESOURCE_MAX; i++)
                MAP_FOREACH(u->rules + i, n)
                        rule_free(a, u->rules + i, CONTAINER_OF(n, struct access_rule, by_pattern));
        LIST_FOREACH(&u->tokens, t, struct access_token, in_user)
                token_free(a, t);
        acls_remove_user(&a->acls, u->name);
        map_remove(&a->users, &u->by_name);
        mem_free(u->name);
        mem_free(u);
}

void access_done(struct access *a) {
        acls_done(&a->acls);
        MAP_FOREACH(&a->users, n)
                user_free(a, CONTAINER_OF(n, struct access_user, by_name));
}

/* Lookups */

struct access_user *access_find_user(const struct access *a, const char *name) {
        struct map_node *n = map_find(&a->users, name);

        return n ? CONTAINER_OF(n, struct access_user, by_name) : NULL;
}

struct access_token *access_find_token(const struct access *a, uint64_t id) {
        struct map_node *n = map_find(&a->tokens, &id);

        return n ? CONTAINER_OF(n, struct access_token, by_id) : NULL;
}

struct access_rule *
access_find_rule(const struct access_user *u, enum access_resource resource, const char *pattern) {
        struct map_node *n = map_find(u->rules + resource, pattern);

        return n ? CONTAINER_OF(n, struct access_rule, by_pattern) : NULL;
}

bool access_pattern_matches(const char *pattern, const char *name) {
        const char *after_star = NULL, *retry = NULL;

        while (*name) {
                if (*pattern == '*') {
                        after_star = ++pattern;
                        retry = name;
                } else if (*pattern == *name) {
                        pattern++;
                        name++;
                } else if (after_star) {
                        pattern = after_star;
                        name = ++retry;
                } else
                        return false;
        }
        return pattern[strspn(pattern, "*")] == '\0';
}

unsigned access_rule_rights(const struct access_user *u,
                            enum access_resource resource,
                            const char *name,
                            const struct pattern_filter *filter) {
        const struct access_rule *rule = access_find_rule(u, resource, name);
        const size_t length = strnlen(name, ACCESS_PATTERN_MAX);
        unsigned rights = rule ? rule->rights : 0;
        char start[ACCESS_PATTERN_MAX + 2];

        for (size_t i = 0; i <= length; i++) {
                start[i] = '*';
                start[i + 1] = '\0';
                for (const struct map_node *n = map_find_ge(u->rules + resource, start); n;
                     n = map_next(n)) {
                        rule = CONTAINER_OF(n, struct access_rule, by_pattern);
                        if (strncmp(rule->pattern, start, i + 1) != 0)
                                break;
                        if (access_pattern_matches(rule->pattern + i, name + i) &&
                            (!filter || filter->accepts(filter, rule->pattern)))
                                rights |= rule->rights;
                }
                start[i] = name[i];
        }
        return rights;
}

bool user_is_outside(const char *name) {
        return user_issuer(name) >= 0;
}

bool user_name_is_valid(const char *name) {
        const size_t n = strlen(name);

        if (user_is_outside(name))
                return strchr(name, ':')[1] && n <= USER_NAME_MAX && wide_name_is_valid(name) &&
                       strcspn(name, " \"\\") == n;
        if (strncmp(name, "uid:", 4) == 0)
                return n > 4 && n <= 14 && strspn(name + 4, DIGITS) == n - 4 && name[4] != '0';
        return n > 0 && n <= USER_NAME_MAX && strspn(name, NAME_CHARACTERS "@") == n &&
               !streq(name, "anonymous");
}

const char *access_resource_name(enum access_resource resource) {
        return resource == RESOURCE_TOPIC   ? "topic"
               : resource == RESOURCE_GROUP ? "group"
                                            : "transactional id";
}

bool access_pattern_is_valid(enum access_resource resource, const char *pattern) {
        return wide_name_is_valid(pattern) &&
               (resource != RESOURCE_TOPIC ||
                pattern[strspn(pattern, NAME_CHARACTERS "*")] == '\0');
}

bool access_limit_is_valid(const char *topic, uint64_t right) {
        return topic_name_is_valid(topic) && (right == RIGHT_READ || right == RIGHT_WRITE);
}

const char *access_role_name(enum access_role role) {
        return role == ROLE_ADMIN ? "admin" : role == ROLE_MONITOR ? "monitor" : "user";
}

/* Writing */

static void write_op(struct byte_writer *w, enum access_op op) {
        byte_writer_u8(w, ADMIN_ACCESS);
        byte_writer_u8(w, (uint8_t) op);
}

static void write_user(struct byte_writer *w, const struct access_user *u) {
        byte_writer_string(w, u->name);
        byte_writer_uleb(w, u->role);
        byte_writer_blob(w, u->verifier, u->verifier_bytes);
        for (unsigned i = 0; i < _QUOTA_MAX; i++)
                byte_writer_uleb(w, u->quotas[i]);
}

static void write_token(struct byte_writer *w, const struct access_token *t) {
        byte_writer_string(w, t->user->name);
        byte_writer_le64(w, t->id);
        byte_writer_bytes(w, t->hash, sizeof(t->hash));
        byte_writer_uleb(w, (uint64_t) t->created_ms);
        byte_writer_uleb(w, (uint64_t) t->expires_ms);
        byte_writer_string(w, t->label);
        if (t->topic) {
                byte_writer_string(w, t->topic);
                byte_writer_uleb(w, t->right);
        }
}

void access_write_user(struct byte_writer *w, const struct access_user *u) {
        write_op(w, ACCESS_OP_USER);
        write_user(w, u);
}

void access_write_user_remove(struct byte_writer *w, const char *name) {
        write_op(w, ACCESS_OP_USER_REMOVE);
        byte_writer_string(w, name);
}

void access_write_rule(struct byte_writer *w,
                       const char *user,
                       enum access_resource resource,
                       const char *pattern,
                       unsigned rights) {
        write_op(w, ACCESS_OP_RULE);
        byte_writer_string(w, user);
        byte_writer_uleb(w, resource);
        byte_writer_string(w, pattern);
        byte_writer_uleb(w, rights);
}

static enum access_op token_kind(const struct access_token *t) {
        return t->is_key ? ACCESS_OP_KEY : t->topic ? ACCESS_OP_TOKEN_LIMITED : ACCESS_OP_TOKEN;
}

void access_write_token(struct byte_writer *w, const struct access_token *t) {
        write_op(w, token_kind(t));
        write_token(w, t);
}

void access_write_token_remove(struct byte_writer *w, uint64_t id) {
        write_op(w, ACCESS_OP_TOKEN_REMOVE);
        byte_writer_le64(w, id);
}

/* Reading */

/* Adds or changes a user. */
static int read_user(struct access *a, struct byte_reader *b, struct access_user **ret) {
        _cleanup_(mem_freep) char *name = byte_reader_string(b, USER_NAME_MAX);
        const uint64_t role = byte_reader_uleb(b);
        size_t verifier_bytes = 0;
        const uint8_t *verifier = byte_reader_blob(b, &verifier_bytes);
        uint64_t quotas[_QUOTA_MAX];
        struct access_user *u;

        for (unsigned i = 0; i < _QUOTA_MAX; i++)
                quotas[i] = byte_reader_uleb(b);
        if (b->failed)
                return byte_reader_result(b);
        if (!user_name_is_valid(name) || role >= _ROLE_MAX ||
            (verifier_bytes != 0 && verifier_bytes != ACCESS_VERIFIER_BYTES &&
             verifier_bytes != ACCESS_CREDENTIALS_BYTES))
                return -EBADMSG;

        u = access_find_user(a, name);
        if (!u) {
                u = new0(struct access_user, 1);
                if (!u)
                        return -ENOMEM;
                u->name = TAKE_PTR(name);
                u->id = a->version;
                list_init(&u->tokens);
                for (unsigned i = 0; i < _RESOURCE_MAX; i++)
                        map_init(u->rules + i, rule_compare);
                (void) map_insert(&a->users, u->name, &u->by_name, NULL);
        }
        u->n_revocations += role < u->role;
        u->role = (enum access_role) role;
        u->verifier_bytes = verifier_bytes;
        memset(u->verifier, 0, sizeof(u->verifier));
        memcpy(u->verifier, verifier, verifier_bytes);
        memcpy(u->quotas, quotas, sizeof(quotas));
        *ret = u;
        return 0;
}

/* @u is NULL if the rule's user does not exist. */
static int
read_rule(struct access *a, struct byte_reader *b, struct access_user *u, uint64_t resource) {
        _cleanup_(mem_freep) char *pattern = byte_reader_string(b, ACCESS_PATTERN_MAX);
        const uint64_t rights = byte_reader_uleb(b);
        struct access_rule *rule;

        if (b->failed)
                return byte_reader_result(b);
        if (resource >= _RESOURCE_MAX || rights > RIGHTS_ALL ||
            !access_pattern_is_valid((enum access_resource) resource, pattern))
                return -EBADMSG;
        if (!u)
                return 0;

        rule = access_find_rule(u, (enum access_resource) resource, pattern);
        if (!rule) {
                rule = new0(struct access_rule, 1);
                if (!rule)
                        return -ENOMEM;
                rule->pattern = TAKE_PTR(pattern);
                (void) map_insert(u->rules + resource, rule->pattern, &rule->by_pattern, NULL);
                a->n_rules++;
        }
        u->n_revocations += (rule->rights & ~rights) != 0;
        rule->rights = (unsigned) rights;
        if (rights == 0)
                rule_free(a, u->rules + resource, rule);
        return 0;
}

/* Returns NULL if the user does not exist or the reader fails. */
static struct access_user *read_name(const struct access *a, struct byte_reader *b) {
        _cleanup_(mem_freep) char *name = byte_reader_string(b, USER_NAME_MAX);

        return name ? access_find_user(a, name) : NULL;
}

static int read_token(struct access *a, struct byte_reader *b, enum access_op kind) {
        const bool is_limited = kind == ACCESS_OP_TOKEN_LIMITED;
        struct access_user *u = read_name(a, b);
        const uint64_t id = byte_reader_le64(b);
        const uint8_t *hash = byte_reader_take(b, ACCESS_HASH_BYTES);
        const uint64_t created_ms = byte_reader_uleb(b);
        const uint64_t expires_ms = byte_reader_uleb(b);
        _cleanup_(mem_freep) char *label = byte_reader_string(b, ACCESS_LABEL_MAX);
        _cleanup_(mem_freep) char *topic =
                is_limited ? byte_reader_string(b, TOPIC_NAME_MAX) : NULL;
        const uint64_t right = is_limited ? byte_reader_uleb(b) : 0;
        struct access_token *t;

        if (b->failed)
                return byte_reader_result(b);
        if (id == 0 || created_ms > INT64_MAX || expires_ms > INT64_MAX ||
            (is_limited && !access_limit_is_valid(topic, right)))
                return -EBADMSG;
        if (!u || access_find_token(a, id))
                return 0;

        t = new0(struct access_token, 1);
        if (!t)
                return -ENOMEM;
        t->user = u;
        t->id = id;
        t->is_key = kind == ACCESS_OP_KEY;
        memcpy(t->hash, hash, sizeof(t->hash));
        t->created_ms = (int64_t) created_ms;
        t->expires_ms = (int64_t) expires_ms;
        t->label = TAKE_PTR(label);
        t->topic = TAKE_PTR(topic);
        t->right = (unsigned) right;
        (void) map_insert(&a->tokens, &t->id, &t->by_id, NULL);
        list_append(&u->tokens, &t->in_user);
        u->n_tokens += !t->is_key;
        return 0;
}

int access_apply(struct access *a, struct byte_reader *b) {
        struct access_token *t;
        struct access_user *u;

        a->version++;
        switch (byte_reader_u8(b)) {
        case ACCESS_OP_USER:
                return read_user(a, b, &u);
        case ACCESS_OP_USER_REMOVE:
                u = read_name(a, b);
                if (u)
                        user_free(a, u);
                return byte_reader_result(b);
        case ACCESS_OP_ACL:
                return acls_apply(&a->acls, b, /* adds= */ true, a->version);
        case ACCESS_OP_ACL_REMOVE:
                return acls_apply(&a->acls, b, /* adds= */ false, a->version);
        case ACCESS_OP_RULE:
                u = read_name(a, b);
                return read_rule(a, b, u, byte_reader_uleb(b));
        case ACCESS_OP_TOKEN:
                return read_token(a, b, ACCESS_OP_TOKEN);
        case ACCESS_OP_TOKEN_LIMITED:
                return read_token(a, b, ACCESS_OP_TOKEN_LIMITED);
        case ACCESS_OP_KEY:
                return read_token(a, b, ACCESS_OP_KEY);
        case ACCESS_OP_TOKEN_REMOVE:
                t = access_find_token(a, byte_reader_le64(b));
                if (t)
                        token_free(a, t);
                return byte_reader_result(b);
        default:
                return -EBADMSG;
        }
}

/* The checkpoint */

bool access_is_used(const struct state *s) {
        return s->access.version > 0;
}

static void write_rules(struct byte_writer *w, const struct map *rules) {
        byte_writer_uleb(w, rules->n_nodes);
        MAP_FOREACH(rules, n) {
                const struct access_rule *rule = CONTAINER_OF(n, struct access_rule, by_pattern);

                byte_writer_string(w, rule->pattern);
                byte_writer_uleb(w, rule->rights);
        }
}

static size_t count_tokens(const struct access *a, enum access_op kind) {
        size_t count = 0;

        MAP_FOREACH(&a->tokens, n)
                count += token_kind(CONTAINER_OF(n, struct access_token, by_id)) == kind;
        return count;
}

static void write_tokens(struct byte_writer *w, const struct access *a, enum access_op kind) {
        byte_writer_uleb(w, count_tokens(a, kind));
        MAP_FOREACH(&a->tokens, n) {
                const struct access_token *t = CONTAINER_OF(n, struct access_token, by_id);

                if (token_kind(t) == kind)
                        write_token(w, t);
        }
}

void access_encode(const struct state *s, struct byte_writer *w) {
        const struct access *a = &s->access;

        byte_writer_uleb(w, a->version);
        byte_writer_uleb(w, a->users.n_nodes);
        MAP_FOREACH(&a->users, n) {
                const struct access_user *u = CONTAINER_OF(n, struct access_user, by_name);

                write_user(w, u);
                for (unsigned i = 0; i < RESOURCE_TRANSACTION; i++)
                        write_rules(w, u->rules + i);
                byte_writer_uleb(w, u->id);
                byte_writer_uleb(w, u->n_revocations);
        }
        write_tokens(w, a, ACCESS_OP_TOKEN);
}

static int decode_user(struct access *a, struct byte_reader *b) {
        struct access_user *u = NULL;
        int r = read_user(a, b, &u);

        for (unsigned i = 0; r >= 0 && i < RESOURCE_TRANSACTION; i++)
                for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                        r = read_rule(a, b, u, i);
        if (r < 0 || !u)
                return r;
        u->id = byte_reader_uleb(b);
        u->n_revocations = byte_reader_uleb(b);
        return u->id == 0 || u->id > a->version ? -EBADMSG : 0;
}

int access_decode(struct state *s, struct byte_reader *b) {
        struct access *a = &s->access;
        int r = 0;

        a->version = byte_reader_uleb(b);
        if (a->version > OFFSET_MAX)
                return -EBADMSG;
        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = decode_user(a, b);
        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = read_token(a, b, ACCESS_OP_TOKEN);
        return r;
}

static size_t count_transaction_users(const struct access *a) {
        size_t count = 0;

        MAP_FOREACH(&a->users, n)
                count += CONTAINER_OF(n, struct access_user, by_name)
                                 ->rules[RESOURCE_TRANSACTION]
                                 .n_nodes > 0;
        return count;
}

bool transaction_rules_are_used(const struct state *s) {
        return count_transaction_users(&s->access) > 0;
}

void transaction_rules_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, count_transaction_users(&s->access));
        MAP_FOREACH(&s->access.users, n) {
                const struct access_user *u = CONTAINER_OF(n, struct access_user, by_name);

                if (u->rules[RESOURCE_TRANSACTION].n_nodes > 0) {
                        byte_writer_string(w, u->name);
                        write_rules(w, u->rules + RESOURCE_TRANSACTION);
                }
        }
}

int transaction_rules_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (uint64_t n_users = byte_reader_uleb(b); r >= 0 && n_users > 0; n_users--) {
                struct access_user *u = read_name(&s->access, b);

                if (!u)
                        return byte_reader_result(b) ?: -EBADMSG;
                for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                        r = read_rule(&s->access, b, u, RESOURCE_TRANSACTION);
        }
        return r;
}

bool access_keys_are_used(const struct state *s) {
        return count_tokens(&s->access, ACCESS_OP_KEY) > 0;
}

void access_keys_encode(const struct state *s, struct byte_writer *w) {
        write_tokens(w, &s->access, ACCESS_OP_KEY);
}

int access_keys_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = read_token(&s->access, b, ACCESS_OP_KEY);
        return r;
}

bool limited_tokens_are_used(const struct state *s) {
        return count_tokens(&s->access, ACCESS_OP_TOKEN_LIMITED) > 0;
}

void limited_tokens_encode(const struct state *s, struct byte_writer *w) {
        write_tokens(w, &s->access, ACCESS_OP_TOKEN_LIMITED);
}

int limited_tokens_decode(struct state *s, struct byte_reader *b) {
        int r = 0;

        for (uint64_t n = byte_reader_uleb(b); r >= 0 && n > 0; n--)
                r = read_token(&s->access, b, ACCESS_OP_TOKEN_LIMITED);
        return r;
}

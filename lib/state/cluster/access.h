/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Users, their permission rules, their bearer tokens and their quotas: a part of the state of shard 0.
 * It holds no secret in the clear. A password is stored as a SCRAM verifier (auth/scram.h), and a token
 * as a hash. The broker turns this data into decisions in drmqd/core/conn/identity.h.
 *
 *  I1  A user id is never reused, so a user who is added again under an old name is a different user.
 *  I2  Every rule and every token belongs to a user who exists, and a rule has at least one right.
 *  I3  `version` grows with every operation, and is the same on all replicas.
 *
 * An ADMIN_ACCESS operation is one enum access_op, followed by:
 *     user          name, role, verifier (empty: no password), four quotas
 *     user remove   name
 *     rule          user, resource, pattern, rights (0 removes the rule)
 *     token         user, id (8 bytes), hash (32 bytes), created ms, expires ms, label
 *     access key    the fields of a token
 *     token remove  id (8 bytes)
 *     ACL, ACL remove   see acls.h
 *     limited token the fields of a token, topic, right
 */

#include "base/bytes.h"
#include "base/list.h"
#include "base/map.h"
#include "state/cluster/acls.h"

/* The limit for the names of the groups of an outside user (outside.h), each with a newline. */
#define OIDC_GROUPS_BYTES_MAX 9216u

#define USER_NAME_MAX 128u
#define USER_NAME_RULE                                                                             \
        "use 1 to 128 ASCII letters, digits, '.', '_', '-' or '@', uid:NUMBER or oidc:NAME"
#define ACCESS_PATTERN_MAX 249u
#define ACCESS_VERIFIER_BYTES 212u
#define ACCESS_CREDENTIALS_BYTES 528u
#define ACCESS_QUOTA_MAX (UINT64_C(1) << 40)
#define ACCESS_HASH_BYTES 32u
#define ACCESS_LABEL_MAX 100u
/* Each list fits into one response. */
#define ACCESS_USERS_MAX 10000u
#define ACCESS_RULES_MAX 25000u
#define ACCESS_TOKENS_MAX 20000u
#define ACCESS_TOKENS_PER_USER_MAX 200u

struct state;

enum access_op {
        ACCESS_OP_USER = 1,
        ACCESS_OP_USER_REMOVE = 2,
        ACCESS_OP_RULE = 3,
        ACCESS_OP_TOKEN = 4,
        ACCESS_OP_TOKEN_REMOVE = 5,
        ACCESS_OP_TOKEN_LIMITED = 6,
        ACCESS_OP_ACL = 7,
        ACCESS_OP_ACL_REMOVE = 8,
        ACCESS_OP_KEY = 12,
};

/* The values of the next four enums are also those of drmq.proto and drmq.h. */
enum access_role {
        ROLE_USER = 0,    /* has the rights that its rules grant */
        ROLE_MONITOR = 1, /* also sees all names, metrics and settings, but no messages */
        ROLE_ADMIN = 2,   /* may do everything */
        _ROLE_MAX,
};

enum access_resource {
        RESOURCE_TOPIC = 0,
        RESOURCE_GROUP = 1,
        RESOURCE_TRANSACTION = 2, /* a transactional id; needs feature level 8 */
        _RESOURCE_MAX,
};

enum access_right {
        RIGHT_READ = 1 << 0,
        RIGHT_WRITE = 1 << 1,
        RIGHT_MANAGE = 1 << 2,
        RIGHTS_ALL = RIGHT_READ | RIGHT_WRITE | RIGHT_MANAGE,
        /* Never in a rule: any other right implies it. It shows the name, offsets and settings. */
        RIGHT_DESCRIBE = 1 << 3,
        /* Never in a rule either: ACLs allow and deny these separately. */
        RIGHT_CREATE = 1 << 4,
        RIGHT_DELETE = 1 << 5,
        RIGHT_ALTER = 1 << 6,
        RIGHT_ALTER_CONFIGS = 1 << 7,
        RIGHTS_OF_MANAGE = RIGHT_CREATE | RIGHT_DELETE | RIGHT_ALTER | RIGHT_ALTER_CONFIGS,
        RIGHT_DESCRIBE_CONFIGS = 1 << 8,
        RIGHT_AUTO_CREATE = 1 << 9, /* to create a topic by using it */
        RIGHT_CLUSTER_ACTION = 1 << 10,
        RIGHT_IDEMPOTENT_WRITE = 1 << 11,
};

enum access_quota {
        QUOTA_PRODUCE = 0,  /* bytes per second */
        QUOTA_CONSUME = 1,  /* bytes per second */
        QUOTA_REQUESTS = 2, /* per second */
        QUOTA_CONNECTIONS = 3,
        _QUOTA_MAX,
};

struct access_user {
        struct map_node by_name;
        char *name;
        uint64_t id;
        enum access_role role;
        /* How often a right was taken away. Connections from before the last time are closed. */
        uint64_t n_revocations;
        size_t verifier_bytes;                      /* 0: no password */
        uint8_t verifier[ACCESS_CREDENTIALS_BYTES]; /* see scram_credential_get() */
        uint64_t quotas[_QUOTA_MAX];                /* 0: no limit */
        struct map rules[_RESOURCE_MAX];            /* by pattern */
        struct list tokens;
        size_t n_tokens;
};

struct access_rule {
        struct map_node by_pattern;
        char *pattern; /* '*' matches any run of characters */
        unsigned rights;
};

struct access_token {
        struct map_node by_id;
        struct list in_user;
        struct access_user *user;
        uint64_t id;
        uint8_t hash[ACCESS_HASH_BYTES];
        int64_t created_ms;
        int64_t expires_ms; /* 0: never */
        char *label;
        char *topic;    /* NULL: the token has all rights of its user */
        unsigned right; /* with a topic: RIGHT_READ or RIGHT_WRITE */
        bool is_key;    /* an access key (auth/access-key.h), whose hash must stay secret */
};

struct access {
        uint64_t version; /* I3; a new user takes it as its id */
        struct map users;
        struct map tokens;
        size_t n_rules;
        struct acls acls;
};

void access_init(struct access *a);
void access_done(struct access *a);

/* These return NULL if there is none. The pointers are valid until the next entry is applied. */
struct access_user *access_find_user(const struct access *a, const char *name);
struct access_token *access_find_token(const struct access *a, uint64_t id);
struct access_rule *
access_find_rule(const struct access_user *u, enum access_resource resource, const char *pattern);

/* The rights that the rules of @u grant on a name. It looks only at rules whose text up to the first '*'
 * is a prefix of the name, so other rules cost next to nothing. @filter may be NULL, and is asked only about
 * rules with a '*'. */
unsigned access_rule_rights(const struct access_user *u,
                            enum access_resource resource,
                            const char *name,
                            const struct pattern_filter *filter);

bool user_name_is_valid(const char *name);
bool user_is_outside(const char *name);
bool access_pattern_is_valid(enum access_resource resource, const char *pattern);
bool access_limit_is_valid(const char *topic, uint64_t right);
bool access_pattern_matches(const char *pattern, const char *name);
const char *access_role_name(enum access_role role);
const char *access_resource_name(enum access_resource resource);

/* Each writes one operation of an ENTRY_ADMIN. Of a user, they log the name, role, verifier and quotas. */
void access_write_user(struct byte_writer *w, const struct access_user *u);
void access_write_user_remove(struct byte_writer *w, const char *name);
void access_write_rule(struct byte_writer *w,
                       const char *user,
                       enum access_resource resource,
                       const char *pattern,
                       unsigned rights);
void access_write_token(struct byte_writer *w, const struct access_token *t);
void access_write_token_remove(struct byte_writer *w, uint64_t id);

/* Applies what follows ADMIN_ACCESS. An operation on a user who does not exist has no effect.
 * Return: 0; -EBADMSG; -ENOMEM. */
int access_apply(struct access *a, struct byte_reader *b);

/* The section of a checkpoint: see sections.h. */
bool access_is_used(const struct state *s);
void access_encode(const struct state *s, struct byte_writer *w);
int access_decode(struct state *s, struct byte_reader *b);
/* Rules for transactional ids have a section of their own: a count, and for each user who has any, the name
 * and the rules. */
bool transaction_rules_are_used(const struct state *s);
void transaction_rules_encode(const struct state *s, struct byte_writer *w);
int transaction_rules_decode(struct state *s, struct byte_reader *b);
bool access_keys_are_used(const struct state *s);
void access_keys_encode(const struct state *s, struct byte_writer *w);
int access_keys_decode(struct state *s, struct byte_reader *b);
/* Limited tokens are only in a section of their own, so a reader that misses it loses the tokens and not their
 * limits. */
bool limited_tokens_are_used(const struct state *s);
void limited_tokens_encode(const struct state *s, struct byte_writer *w);
int limited_tokens_decode(struct state *s, struct byte_reader *b);

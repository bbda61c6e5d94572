/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Who is at the other end of a connection, and what that client may do. A connection starts with the
 * identity of its transport: the uid on a Unix socket, the user that a client certificate names, or
 * anonymous. A login (front/login.h) permanently replaces that identity, even if the login fails.
 *
 * front/permit.h checks every struct request with these functions. A protocol calls them itself only for
 * what it reads directly from the state, or to reject a part of a request instead of all of it.
 *
 *  I1  A change of rights takes effect as soon as it is applied. A connection keeps its grants only until shard 0
 *      applies an entry, its login changes or expires, or broker.rights_version rises. Code that changes any
 *      other input of the grants, such as a setting or a key, must raise that version.
 *  I2  A connection whose user is removed, loses a right or has its token revoked is closed. That also
 *      ends its long polls and its group memberships. So is one that logged in with a password that has
 *      changed, unless it made the change itself. If an ACL takes reading away, or a renewed token
 *      has groups with fewer rights, only Kafka connections stay open, as they do in Kafka.
 *  I3  A deny ACL overrides every other source of rights. ACLs do not apply to administrators, who are
 *      Kafka's super users, or to the metrics token.
 *  I4  A pattern gives a right on a companion (base/companions.h) only if it begins with the companion's
 *      prefix, or gives that right on the origin too. Every deny on the origin or the group applies.
 *  I5  Rights on a topic do not reach a dead-letter topic that is left from an earlier topic of that name.
 */

#include "drmqd/core/node/config.h"
#include "state/cluster/access.h"

struct broker;
struct conn;

enum principal_kind {
        PRINCIPAL_ANONYMOUS,
        PRINCIPAL_NOBODY, /* a login has begun or has failed: no rights */
        PRINCIPAL_USER,
        PRINCIPAL_OWNER,   /* root or the daemon's user on the Unix socket: an administrator */
        PRINCIPAL_LOCAL,   /* another uid on the Unix socket, unless there is a user uid:NUMBER */
        PRINCIPAL_METRICS, /* auth.metrics_token_file: a monitor without rules */
};

struct principal {
        enum principal_kind kind;
        bool has_logged_in; /* the transport's identity no longer counts */
        bool has_grants;    /* conn.kept_grants were computed for this identity */
        const char *method; /* "none", "socket", "certificate", "ticket" or a login mechanism */
        char name[USER_NAME_MAX + 1];    /* "anonymous", a user, "uid:NUMBER" or "metrics-token" */
        uint64_t user_id, n_revocations; /* PRINCIPAL_USER: as they were at the login */
        uint64_t token_id;               /* 0: it did not log in with a token */
        uint64_t password_stamp;         /* of the password that it logged in with; 0: none */
        uint64_t next_password_stamp;    /* of the password that it has asked to set */
        uint64_t
                node_key_id; /* of the secret or metrics token behind its login (auth.h); 0: none */
        uint64_t first_version; /* 1 + the access version at its first check; 0: none yet */
        int64_t key_expires_ms; /* 0: it did not log in with an access key */
        uint8_t signing_key[ACCESS_HASH_BYTES];
        int64_t expires_ms;    /* of the token of an outside user (issuer.h); 0: it is not one */
        uint64_t groups_stamp; /* changes with conn.groups; 0: there are none */
};

/* A client's current rights. Valid until the next entry is applied. */
struct grants {
        bool is_admitted; /* false: it may only log in */
        enum access_role role;
        unsigned rights;                /* enum access_right, on every topic and group */
        const struct access_user *user; /* its rules and quotas; NULL: it is no user */
        /* The limited token that it logged in with, or NULL. With one, the role is ROLE_USER. */
        const struct access_token *limit;
        bool is_joining; /* it has a join token, and no rights on topics or groups: front/joining.h */
        unsigned role_rights;    /* @rights before deny ACLs, any of which makes @rights 0 */
        const struct acls *acls; /* NULL: none apply */
        struct acl_client client;
        /* NULL if the client is an administrator or is not admitted. */
        const struct state *metadata;
};

/* I1. The grants of a connection, and what they were computed from. */
struct kept_grants {
        struct grants grants;
        const struct state *metadata;
        uint64_t index;     /* of that state */
        uint64_t version;   /* broker.rights_version */
        int64_t expires_ms; /* of the login's token or key; 0: never */
};

void principal_set(struct principal *p,
                   enum principal_kind kind,
                   const char *name,
                   const char *method);
void principal_set_user(struct principal *p, const struct access_user *u, const char *method);
/* Replaces conn.groups with a copy of @groups, which may be empty. Return: 0; -ENOMEM. */
int conn_set_groups(struct conn *c, const char *groups);
/* Starts or renews the session of an outside user. Return: 0; -ENOMEM. */
int conn_set_outside_user(struct conn *c,
                          const char *name,
                          const char *groups,
                          int64_t expires_ms,
                          const char *method);
/* Forgets the groups and the expiry time of an outside user. */
void conn_end_session(struct conn *c);
/* Ends the session when the client's token or access key expires, so that no request that waits outlasts it. */
void conn_end_with_token(struct conn *c);
/* Keeps the login valid if the password changes to that of @next. */
void principal_expect_password(struct principal *p, const struct access_user *next);
/* Gives a new connection the identity of its transport. */
void conn_init_principal(struct conn *c);

struct grants conn_grants(struct conn *c);
/* Like conn_grants(), without the copy. The result is valid until the next call for this connection. */
const struct grants *conn_current_grants(struct conn *c);
/* The rights of a login of @u with a password. NULL stands for an outside user without a record. */
struct grants user_grants(const struct access_user *u);
/* Applies the ACLs to @g. conn_grants() has done that. */
void grants_add_acls(struct grants *g, const struct state *metadata, struct acl_client client);
/* Whether the client has @right on the cluster, through an ACL or by having at least @role. */
bool grants_cluster_right(const struct grants *g, enum access_role role, unsigned right);
/* The operations (bit N for enum acl_operation N) that a result of grants_rights() includes. */
unsigned rights_to_operations(unsigned rights);
/* Completes "may not" for one right. */
const char *right_verb(unsigned right);
/* Returns the error message for a client without the TLS or the certificate that the node requires, or else NULL.
 * A cluster node needs a plain port for the other nodes. A ticket stands in for a certificate. */
const char *conn_transport_error(const struct conn *c);
/* Whether the client uses a Unix socket or a loopback address. */
bool conn_is_loopback(const struct conn *c);
/* The value of auth.anonymous for this connection. It is never ANONYMOUS_UNSET. */
enum anonymous_access conn_anonymous(const struct conn *c);
/* Whether the client is anonymous, and is not admitted because it is remote while auth.anonymous is unset. */
bool conn_is_stranger(struct conn *c);
/* Like conn_anonymous(), for an anonymous client called @name that was admitted earlier or by
 * another node. It never returns ANONYMOUS_UNSET. */
enum anonymous_access admitted_anonymous(const struct broker *b, const char *name);
/* Returns tls.ca_file's content for a client of the Unix socket, and otherwise "". @c may be NULL. */
const char *conn_tls_ca(const struct conn *c);
#define CERTIFICATE_NOTE_MAX 200u
/* If the client is anonymous although it has a valid certificate, says why. Otherwise the text is empty. */
const char *conn_certificate_note(const struct conn *c, char dest[static CERTIFICATE_NOTE_MAX]);
#define GROUPS_NOTE_MAX 200u
/* If a deny applies because the client's groups are unknown, says so. Otherwise the text is empty. */
const char *grants_groups_note(const struct grants *g, char dest[static GROUPS_NOTE_MAX]);
/* I2. It is also true for an anonymous client that is no longer admitted. */
bool conn_has_lost_rights(struct conn *c);
/* The subject of the certificate as Kafka spells it, if ACLs match it. Otherwise "". */
const char *conn_subject(const struct conn *c);
/* For the journal: "10.0.0.1:4711", or "local" on a Unix socket. */
const char *conn_address(const struct conn *c);

/* The rights on a topic or a group, which need not exist. RIGHT_MANAGE needs all its parts. The
 * dead-letter topic of a group and a topic can be read by a client that may read both. */
unsigned grants_rights(const struct grants *g, enum access_resource resource, const char *name);
/* The rights on a group, as a reader of @topic. They differ from grants_rights() only for the group that
 * sends dead letters back, which anyone may use who may write to their original topic. */
unsigned grants_group_rights(const struct grants *g, const char *group, const char *topic);
/* I5. Whether @name is a dead-letter topic whose origin is missing, or that a deletion has marked. */
bool dead_letters_are_orphaned(const struct state *metadata, const char *name);
/* The rights that deny ACLs take away. */
unsigned grants_denied(const struct grants *g, enum acl_resource type, const char *name);
/* Whether earlier releases let the client write to the topic of steps @name, and this one does not. */
bool grants_could_forge_steps(const struct grants *g, const char *name);
/* Whether the client has all of @rights. */
bool conn_may(struct conn *c, unsigned rights, enum access_resource resource, const char *name);
/* The transactional ids that libdrmq generates have this prefix, and this many hexadecimal digits. */
#define GENERATED_ID_PREFIX "drmq-"
#define GENERATED_ID_DIGITS 32u
/* Whether a deny ACL forbids writing with the id. */
bool grants_deny_transaction(const struct grants *g, const char *id);
/* Whether a rule or an ACL allows writing to some topic. Denies are not considered. */
bool grants_write_any_topic(const struct grants *g);
/* Whether a list may show a transactional id. All users of the tools share one rule for generated ids, so
 * such an id is a secret of its producer: the right to write does not reveal it. */
bool conn_may_list_transaction(struct conn *c, const char *id);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A node's settings for access control, and the memory that goes with them.
 *
 * Access control has five parts. lib/state/cluster/access.h stores users and rules. front/login.h finds out who a
 * client is, and principal.h says what that client may do. front/permit.h checks each request, and
 * filter.h removes from each response what the client may not see. audit.h writes to the journal.
 */

#include "auth/auth.h"
#include "auth/scram.h"
#include "drmqd/core/node/core.h"

#define AUTH_CACHE_SLOTS 4096u
#define AUTH_THROTTLE_SLOTS 1024u
/* For checks of passwords and of outside users' tokens together. */
#define PASSWORD_JOBS_MAX 256u
#define PASSWORD_JOBS_BACKLOG 16u
/* A ticket (front/login.h) is accepted for this long. */
#define TICKET_LIFETIME_MS (INT64_C(12) * 60 * 60 * 1000)
#define TICKET_PASSWORD_BYTES BASE64_BYTES(AUTH_PROOF_BYTES)

struct rights_slot {
        uint64_t version; /* of the state; 0: the slot is empty */
        uint64_t user_id, partition_id, group_id;
        unsigned rights;
};

struct audit_window {
        usec_t end_usec;
        unsigned n_logged;
        uint64_t n_suppressed;
};

struct auth {
        enum anonymous_access anonymous; /* use auth_anonymous() */
        uint32_t own_uid;
        bool is_reachable; /* from other machines */
        bool lacks_unix_socket;
        bool has_secret;
        bool requires_tls;
        const char *local_ca;
        bool requires_certificate; /* see conn_transport_error() */
        /* The first is in use. The second is the other key of a rotation, or equals the first. */
        uint8_t ticket_keys[2][AUTH_PROOF_BYTES]; /* derived from the cluster secrets */
        uint8_t local_key[AUTH_PROOF_BYTES];      /* random; never leaves the node */
        bool has_metrics_token;
        uint8_t metrics_token_hashes[2][AUTH_PROOF_BYTES];
        char first_admin[USER_NAME_MAX + 1]; /* empty: none is configured */
        struct scram_verifier first_admin_verifier;
        struct issuer *issuers; /* issuer.h: ISSUERS_MAX of them */
        size_t n_mistaken_denies;
        uint64_t mistakes_version; /* of the state in which those were counted */

        bool is_current;      /* shard 0 has been up to date at some time since the start */
        bool log_has_changes; /* at the start, unapplied entries concerned access */
        bool has_warned;      /* that the node is open */
        bool has_warned_of_review;
        usec_t open_gateway_usec; /* until then, a gateway counts as reachable from other machines */
        usec_t serving_usec;      /* when it began to serve; 0: not yet */
        uint64_t seen_version;
        enum anonymous_access seen_anonymous;

        uint64_t bad_certificate_node_id; /* the last other node that reported one; 0: none */

        struct rights_slot *cache; /* AUTH_CACHE_SLOTS, allocated on first use */
        usec_t throttle[AUTH_THROTTLE_SLOTS];
        unsigned n_password_jobs;
        struct audit_window failed_logins, denials, commits_past_end;
        struct map accounts; /* quota.h */
        struct map holdings; /* reserve.h */
};

/* Return: 0; -ENOMEM. */
int auth_new(struct broker *b, const struct broker_config *config);
void auth_free(struct broker *b);
/* Call it once, after the shards have been opened. Blocks. */
void auth_scan_log(struct broker *b);
/* At the end of every event: closes the connections that have lost rights. */
void auth_settle(struct broker *b);

const struct access *auth_state(const struct broker *b);
/* The mark of a repair that is in force on this node. */
enum review auth_review(const struct broker *b);
#define LOGINS_SUSPENDED                                                                           \
        "Logins are suspended because a repair may have lost changes to users. An administrator "  \
        "must review them; see the node's log"
/* The value of auth.anonymous that is in force. For a connection, use conn_anonymous(). */
enum anonymous_access auth_anonymous(const struct broker *b);
const char *anonymous_access_name(enum anonymous_access value);
/* Whether other machines can use the node without a login, directly or through a gateway. */
bool auth_is_open(const struct broker *b);
/* Call it for each login with LoginRequest.is_remote. */
void auth_note_open_gateway(struct broker *b);
/* Whether auth.anonymous is unset on a node that other machines can reach. */
bool auth_rejects_remote(const struct broker *b);
/* The advice that is added to the error for a client for which conn_is_stranger() is true. */
#define OPEN_ADVICE                                                                                \
        "While auth.anonymous is unset, only local clients need no login. To let everybody in, "   \
        "run on the node: drmqctl config set auth.anonymous admin"
/* Whether there is any sign that the cluster uses access control. */
bool auth_is_in_use(const struct broker *b);
/* Whether this node's replica of shard 0 may be missing changes from before the node started. */
bool auth_may_be_stale(const struct broker *b);
/* Whether a node that may be stale must assume that the cluster was secured without its knowledge. */
bool auth_may_have_missed_start(const struct broker *b);
/* Whether the configured first administrator still has to be created. */
bool auth_lacks_first_admin(const struct broker *b);

/* Why this node's TLS certificate needs attention, or NULL. */
const char *auth_certificate_problem(const struct broker *b);
void auth_on_ping(struct broker *b, uint64_t node_id, bool has_certificate_problem);
/* Returns another node that has reported a problem with its certificate, or 0. */
uint64_t auth_bad_certificate_node(const struct broker *b);

/* Return: 0; -ENOMEM. */
int auth_set_keys(struct broker *b, const struct broker_keys *keys);
/* The id of a ticket key or of the hash of a metrics token. It is never 0. */
uint64_t auth_key_id(const uint8_t key[static AUTH_PROOF_BYTES]);
/* Whether a rotation has removed the key with this id. It is false for 0. */
bool auth_has_dropped_key(const struct broker *b, uint64_t id);

/* The password of the ticket with this SCRAM user name. Return: 0; -ENOMEM. */
int auth_ticket_password(const uint8_t key[static AUTH_PROOF_BYTES],
                         const char *name,
                         char ret[static TICKET_PASSWORD_BYTES]);

struct problem_list;
/* Reports the deny ACLs that can match nobody. */
void auth_find_problems(const struct broker *b, struct problem_list *l);

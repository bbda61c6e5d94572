/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/auth.h"

#include <inttypes.h>
#include <stdio.h>

#include "auth/token.h"
#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/conn/conn.h"
#include "drmqd/core/conn/issuer.h"
#include "drmqd/core/conn/quota.h"
#include "drmqd/core/node/route.h"
#include "state/cluster/acl-words.h"

/* How long a node that has started waits to hear of a leader before it trusts its own replica. */
#define LEADER_WAIT_USEC (5 * USEC_PER_SEC)
/* How long a gateway counts as reachable from other machines after a login for a remote caller. A
 * gateway that listens on the network repeats such a login several times in this interval. */
#define OPEN_GATEWAY_USEC USEC_PER_MINUTE

static_assert(sizeof(struct scram_verifier) == ACCESS_VERIFIER_BYTES, "the state stores it");
static_assert(_SCRAM_HASH_MAX * sizeof(struct scram_credential) == ACCESS_CREDENTIALS_BYTES,
              "the state stores them");
static_assert(AUTH_PROOF_BYTES == ACCESS_HASH_BYTES, "the state stores it");
static_assert(SCRAM_NAME_MAX == USER_NAME_MAX, "every user can log in");

static int derive_ticket_key(const uint8_t *secret, size_t n, uint8_t *ret) {
        static const char purpose[] = "DRMQ ticket key";
        size_t offset = 0;

        n = auth_secret_trim(secret, n, &offset);
        return auth_hmac_sha256(secret + offset, n, purpose, strlen(purpose), ret);
}

uint64_t auth_key_id(const uint8_t key[static AUTH_PROOF_BYTES]) {
        return le64_load(key) | 1;
}

bool auth_has_dropped_key(const struct broker *b, uint64_t id) {
        for (unsigned i = 0; id != 0 && i < 2; i++)
                if (id == auth_key_id(b->auth->ticket_keys[i]) ||
                    id == auth_key_id(b->auth->metrics_token_hashes[i]))
                        return false;
        return id != 0;
}

static int derive_keys(struct auth *a, const struct broker_keys *keys) {
        a->local_ca = keys->local_ca;
        for (unsigned i = 0; i < 2; i++) {
                const unsigned s = keys->secrets[i].bytes ? i : 0;
                const unsigned t = keys->metrics_tokens[i].bytes ? i : 0;

                if ((keys->secrets[s].bytes && derive_ticket_key(keys->secrets[s].bytes,
                                                                 keys->secrets[s].n,
                                                                 a->ticket_keys[i]) < 0) ||
                    (keys->metrics_tokens[t].bytes && token_hash(keys->metrics_tokens[t].bytes,
                                                                 keys->metrics_tokens[t].n,
                                                                 a->metrics_token_hashes[i]) < 0))
                        return -ENOMEM;
        }
        return 0;
}

int auth_set_keys(struct broker *b, const struct broker_keys *keys) {
        const int r = derive_keys(b->auth, keys);

        b->rights_version++;
        LIST_FOREACH(&b->conns, c, struct conn, link)
                if (auth_has_dropped_key(b, c->principal.node_key_id) ||
                    (keys->closes_certified_clients && c->stream && c->stream->certificate_name)) {
                        conn_close(c, CONN_END_ACCESS);
                        conn_touch(c);
                }
        return r;
}

int auth_new(struct broker *b, const struct broker_config *config) {
        const char *token = config->metrics_token;
        const struct broker_keys keys = {
                .secrets[0] = { config->secret, config->secret_bytes },
                .metrics_tokens[0] = { (const uint8_t *) token, token ? strlen(token) : 0 },
                .local_ca = config->local_ca,
        };
        struct auth *a = b->auth = new0(struct auth, 1);

        if (!a)
                return -ENOMEM;

        quota_init(b);
        a->issuers = issuers_new(b);
        if (!a->issuers)
                return -ENOMEM;
        a->anonymous = a->seen_anonymous = (enum anonymous_access) config->anonymous;
        a->own_uid = config->uid;
        a->is_reachable = config->must_have_secret;
        a->lacks_unix_socket = config->lacks_unix_socket;
        a->has_secret = config->secret != NULL;
        a->requires_tls = config->requires_tls;
        a->requires_certificate = config->verifies_clients;
        a->has_metrics_token = token != NULL;
        if (derive_keys(a, &keys) < 0)
                return -ENOMEM;

        if (config->admin_password) {
                uint8_t salt[SCRAM_SALT_BYTES];

                io_random(b->io, salt, sizeof(salt));
                (void) snprintf(a->first_admin, sizeof(a->first_admin), "%s", config->admin_user);
                return scram_verifier_make(config->admin_password,
                                           salt,
                                           SCRAM_ITERATIONS_MIN,
                                           &a->first_admin_verifier);
        }
        return 0;
}

void auth_free(struct broker *b) {
        if (!b->auth)
                return;
        quota_done(b);
        issuers_free(b->auth->issuers);
        mem_free(b->auth->cache);
        auth_forget(b->auth, sizeof(*b->auth));
        b->auth = mem_free(b->auth);
}

/* Each change of the cluster is an entry of its own, so the first operation says what it is about. */
static int scan_entry(void *userdata, const struct entry *e) {
        struct auth *a = userdata;

        if (e->kind == ENTRY_ADMIN && e->body_bytes > 0 &&
            (*(const uint8_t *) e->body == ADMIN_ACCESS ||
             (*(const uint8_t *) e->body == ADMIN_SETTING &&
              memmem(e->body, e->body_bytes, ANONYMOUS_KEY, strlen(ANONYMOUS_KEY)))))
                a->log_has_changes = true;
        return 0;
}

void auth_scan_log(struct broker *b) {
        struct shard *s = broker_find_shard(b, SHARD_METADATA);
        uint64_t first, last;

        if (!s)
                return;
        /* A corrupt log may have lost the entry that created the cluster closed. */
        if (!s->raft && s->state->cluster.feature_level == 0)
                b->auth->log_has_changes = true;
        first = MAX(s->state->index + 1, shard_log_first_index(s->log));
        last = shard_log_written_index(s->log);
        if (first <= last && shard_log_replay(s->log, first, last, scan_entry, b->auth) < 0)
                b->auth->log_has_changes = true;
}

const struct access *auth_state(const struct broker *b) {
        return &broker_metadata_state(b)->access;
}

const char *anonymous_access_name(enum anonymous_access value) {
        assert(value != ANONYMOUS_UNSET);
        return value == ANONYMOUS_ADMIN ? "admin" : value == ANONYMOUS_DATA ? "data" : "none";
}

enum review auth_review(const struct broker *b) {
        const enum review review = review_of(broker_metadata_state(b));

        return review == REVIEW_STALE && !b->auth->has_secret ? REVIEW_NONE : review;
}

static bool has_default_anonymous(const struct broker *b) {
        for (size_t i = 0; i < b->n_settings; i++)
                if (streq(b->settings[i].name, ANONYMOUS_KEY))
                        return streq(b->settings[i].source, "default");
        return false;
}

enum anonymous_access auth_anonymous(const struct broker *b) {
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        const struct cluster_setting *s;

        if (auth_review(b) != REVIEW_NONE)
                return ANONYMOUS_NONE;
        /* Until the owner has merged the cluster's settings into the configuration, the stricter one holds. */
        if (c->n_setting_changes == b->n_setting_changes && b->stage != BROKER_STARTING)
                return b->auth->anonymous;
        s = cluster_setting(c, ANONYMOUS_KEY);
        /* As an exception, a stored "admin" overrides the node's default at once. Otherwise, a
         * request that has waited for that setting to be applied would still be denied. */
        if (s && streq(s->value, "admin") && has_default_anonymous(b))
                return ANONYMOUS_ADMIN;
        if (!s || streq(s->value, "admin"))
                return b->auth->anonymous;
        return streq(s->value, "data") && b->auth->anonymous != ANONYMOUS_NONE ? ANONYMOUS_DATA
                                                                               : ANONYMOUS_NONE;
}

void auth_note_open_gateway(struct broker *b) {
        b->auth->open_gateway_usec = usec_add(io_now(b->io), OPEN_GATEWAY_USEC);
}

static bool admits_remote(const struct broker *b) {
        const enum anonymous_access anonymous = auth_anonymous(b);

        return anonymous == ANONYMOUS_ADMIN || anonymous == ANONYMOUS_DATA;
}

static bool has_open_port(const struct broker *b) {
        return b->auth->is_reachable && !b->auth->requires_certificate && admits_remote(b);
}

bool auth_is_open(const struct broker *b) {
        if (!admits_remote(b))
                return false;
        LIST_FOREACH(&b->conns, c, struct conn, link)
                if (c->has_remote_caller)
                        return true;
        return has_open_port(b) || io_now(b->io) < b->auth->open_gateway_usec;
}

bool auth_rejects_remote(const struct broker *b) {
        return b->auth->is_reachable && auth_anonymous(b) == ANONYMOUS_UNSET;
}

bool auth_is_in_use(const struct broker *b) {
        const enum anonymous_access anonymous = auth_anonymous(b);

        return auth_state(b)->version > 0 || b->auth->log_has_changes ||
               b->auth->first_admin[0] != '\0' || issuer_is_set(b) || anonymous == ANONYMOUS_DATA ||
               anonymous == ANONYMOUS_NONE;
}

bool auth_may_be_stale(const struct broker *b) {
        const struct shard *s = broker_find_shard(b, SHARD_METADATA);

        if (b->auth->is_current || !s)
                return false;
        /* Without Raft, the log is corrupt and has been applied only in part. */
        return !s->raft || !(shard_is_alone(s) && (shard_is_established(s) || s->has_failed));
}

static bool is_joining(const struct broker *b) {
        const struct node_identity *id = datadir_identity(b->datadir);
        const struct cluster_node *self =
                cluster_node(&broker_metadata_state(b)->cluster, id->node_id);

        return !self || self->incarnation != identity_incarnation(id);
}

/* Only a cluster with a secret can be closed. A member that finds no leader ends up serving what it has,
 * because a cluster without access control relies on that. */
bool auth_may_have_missed_start(const struct broker *b) {
        const struct shard *s = broker_find_shard(b, SHARD_METADATA);
        const struct auth *a = b->auth;

        if (!a->has_secret || !s || !s->raft)
                return false;
        return is_joining(b) || raft_leader(s->raft) != 0 || a->serving_usec == 0 ||
               io_now(b->io) < a->serving_usec + LEADER_WAIT_USEC;
}

bool auth_lacks_first_admin(const struct broker *b) {
        const struct access *state = auth_state(b);

        if (!b->auth->first_admin[0] || access_find_user(state, b->auth->first_admin))
                return false;
        MAP_FOREACH(&state->users, n)
                if (CONTAINER_OF(n, struct access_user, by_name)->role == ROLE_ADMIN)
                        return false;
        return true;
}

const char *auth_certificate_problem(const struct broker *b) {
        return b->events->certificate_problem ? b->events->certificate_problem(b->userdata) : NULL;
}

void auth_on_ping(struct broker *b, uint64_t node_id, bool has_certificate_problem) {
        if (has_certificate_problem)
                b->auth->bad_certificate_node_id = node_id;
        else if (b->auth->bad_certificate_node_id == node_id)
                b->auth->bad_certificate_node_id = 0;
}

uint64_t auth_bad_certificate_node(const struct broker *b) {
        const uint64_t other = b->auth->bad_certificate_node_id;

        return other != 0 && peers_is_up(b->peers, other) ? other : 0;
}

int auth_ticket_password(const uint8_t key[static AUTH_PROOF_BYTES],
                         const char *name,
                         char ret[static TICKET_PASSWORD_BYTES]) {
        uint8_t proof[AUTH_PROOF_BYTES];

        if (auth_hmac_sha256(key, AUTH_PROOF_BYTES, name, strlen(name), proof) < 0)
                return -ENOMEM;
        base64_write(ret, proof, sizeof(proof));
        return 0;
}

void auth_find_problems(const struct broker *b, struct problem_list *l) {
        const struct access *state = auth_state(b);
        struct auth *a = b->auth;

        if (a->mistakes_version != state->version) {
                a->mistakes_version = state->version;
                a->n_mistaken_denies = 0;
                MAP_FOREACH(&state->acls.entries, n) {
                        const struct acl_entry *e = CONTAINER_OF(n, struct acl_entry, node);

                        if (e->permission != ACL_DENY) /* the denies come first */
                                break;
                        a->n_mistaken_denies +=
                                deny_mistake(e->principal,
                                             e->host,
                                             e->resource == ACL_TOPIC ? e->name : NULL) != NULL;
                }
        }
        if (a->n_mistaken_denies > 0)
                problem_add(l,
                            PROBLEM_DENY_INEFFECTIVE,
                            /* node_id= */ 0,
                            PROBLEM_NO_SHARD,
                            "%zu deny ACL%s can match nobody",
                            a->n_mistaken_denies,
                            a->n_mistaken_denies == 1 ? "" : "s");
}

static void warn_if_open(struct broker *b) {
        const bool is_open = has_open_port(b);

        if (is_open && !b->auth->has_warned)
                trace(b->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_OPEN_ACCESS,
                      /* fields= */ NULL,
                      "Anyone who can reach this node over the network can %s without a login "
                      "(auth.anonymous=%s). Add users with drmqctl users add, then run: drmqctl "
                      "config set auth.anonymous none",
                      auth_anonymous(b) == ANONYMOUS_ADMIN ? "read, write and administer it"
                                                           : "read and write all topics",
                      anonymous_access_name(auth_anonymous(b)));
        b->auth->has_warned = is_open;
}

static void warn_of_review(struct broker *b) {
        const enum review review = auth_review(b);

        if (review == REVIEW_NONE || b->auth->has_warned_of_review)
                return;
        b->auth->has_warned_of_review = true;
        trace(b->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_ACCESS_REVIEW,
              /* fields= */ NULL,
              "%s. " REVIEW_ADVICE,
              review_describe(review));
}

void auth_settle(struct broker *b) {
        const enum anonymous_access anonymous = auth_anonymous(b);
        const uint64_t version = auth_state(b)->version;
        struct auth *a = b->auth;

        if (a->serving_usec == 0 && b->stage == BROKER_SERVING)
                a->serving_usec = io_now(b->io);
        if (!a->is_current && b->stage == BROKER_SERVING && shard_is_alone(broker_metadata(b)))
                a->is_current = shard_is_established(broker_metadata(b));
        if (a->is_reachable && b->stage == BROKER_SERVING)
                warn_if_open(b);
        warn_of_review(b);
        if (a->seen_version == version && a->seen_anonymous == anonymous)
                return;

        a->seen_version = version;
        a->seen_anonymous = anonymous;
        LIST_FOREACH(&b->conns, c, struct conn, link)
                if (!(c->protocol && c->protocol->is_guest) && conn_has_lost_rights(c)) {
                        conn_close(c, CONN_END_ACCESS);
                        conn_touch(c);
                }
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Loads the key files, and passes their keys to the broker. */
#include "drmqd/rotation.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "auth/auth.h"
#include "auth/authority.h"
#include "auth/password.h"
#include "base/alloc.h"
#include "base/file-stamp.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/messages.h"
#include "state/cluster/cluster.h"
#include "state/cluster/marks.h"

#define NO_MEMORY "out of memory"

/* Follows links, so that the files of a rotation are next to the key itself. They are resolved each time, because
 * Kubernetes changes them with each update. */
static const char *locate(const struct config *c, enum key_kind kind, char **ret) {
        static const char *const suffixes[] = { "", INCOMING_SUFFIX, OUTGOING_SUFFIX };
        const char *directory = getenv("CREDENTIALS_DIRECTORY");
        const char *path = kind == KEY_SECRET ? c->secret_file
                           : kind == KEY_CA   ? c->tls.ca_file
                                              : c->metrics_token_file;
        char credential[PATH_MAX], real[PATH_MAX];
        struct stat st;

        if (!path && directory && kind != KEY_CA) {
                (void) snprintf(credential,
                                sizeof(credential),
                                "%s/%s",
                                directory,
                                kind == KEY_SECRET ? "cluster-secret" : "metrics-token");
                path = credential;
        }
        /* A key that has come from a pipe cannot be read again. */
        if (!path || !realpath(path, real) || stat(real, &st) < 0 || !S_ISREG(st.st_mode))
                return NULL;
        for (unsigned i = 0; i < _SLOT_MAX; i++)
                if (!(ret[i] = mem_asprintf("%s%s", real, suffixes[i])))
                        return NO_MEMORY;
        return NULL;
}

static const char *load_ca(const char *path, enum key_slot slot, struct secret *ret, char *ret_id) {
        _cleanup_(mem_freep) char *fingerprint = NULL;
        const int r = fs_read_file(path, PEM_BYTES_MAX, (char **) &ret->bytes, &ret->n);

        if (r < 0)
                return strerrordesc_np(-r);
        fingerprint = certificate_fingerprint((char *) ret->bytes);
        if (!fingerprint)
                return "it contains no certificate in PEM format";
        (void) snprintf(ret_id, KEY_ID_DIGITS + 1, "%.*s", (int) KEY_ID_DIGITS, fingerprint);
        return slot == SLOT_CURRENT && strstr((char *) ret->bytes, "PRIVATE KEY")
                       ? "it contains a private key"
                       : NULL;
}

static const char *load_token(const char *path, struct secret *ret) {
        char line[PASSWORD_BYTES_MAX + 1];
        const int r = password_read(path, line);

        if (r < 0)
                return password_error(r);
        *ret = (struct secret){ (uint8_t *) mem_strdup(line), strlen(line) };
        auth_forget(line, sizeof(line));
        return !ret->bytes                      ? NO_MEMORY
               : ret->n < AUTH_SECRET_BYTES_MIN ? "it is shorter than 16 bytes"
                                                : NULL;
}

static const char *
load_key(const struct config *c, enum key_kind kind, struct key_ring *ring, enum key_slot slot) {
        static const char purpose[] = "DRMQ key id";
        struct secret *key = ring->keys + slot;
        uint8_t hash[AUTH_PROOF_BYTES];
        size_t offset, n;
        const char *problem;

        if (kind == KEY_CA)
                return load_ca(ring->paths[slot], slot, key, ring->ids[slot]);
        problem = kind == KEY_SECRET ? secret_load(ring->paths[slot], c->secret_file != NULL, key)
                                     : load_token(ring->paths[slot], key);
        if (problem)
                return problem;
        n = auth_secret_trim(key->bytes, key->n, &offset);
        if (auth_hmac_sha256(key->bytes + offset, n, purpose, strlen(purpose), hash) < 0)
                return NO_MEMORY;
        (void) snprintf(ring->ids[slot], sizeof(ring->ids[slot]), "%016" PRIX64, le64_load(hash));
        return NULL;
}

static void key_ring_done(struct key_ring *ring) {
        for (unsigned i = 0; i < _SLOT_MAX; i++) {
                ring->paths[i] = mem_free(ring->paths[i]);
                secret_done(ring->keys + i);
        }
}

static bool is_unfinished(const struct key_ring *ring) {
        return ring->keys[SLOT_INCOMING].bytes || ring->keys[SLOT_OUTGOING].bytes;
}

/* Returns whether the ring has changed. After a failure, it keeps its keys. */
static bool load_ring(struct rotation *r, enum key_kind kind, bool is_first) {
        _cleanup_(key_ring_done) struct key_ring next = {};
        struct key_ring *ring = r->rings + kind, old = *ring;
        const char *problem = locate(r->config, kind, next.paths), *path = key_kind_name(kind);

        next.stamp = file_stamp((const char *const *) next.paths, _SLOT_MAX);
        if (!is_first && (!ring->paths[0] || next.stamp == ring->stamp))
                return false;
        for (unsigned i = 0; !problem && i < _SLOT_MAX; i++)
                if (next.paths[i] && (access(path = next.paths[i], F_OK) >= 0 || errno != ENOENT))
                        problem = load_key(r->config, kind, &next, i);
        if (!problem && !is_first && !next.keys[SLOT_CURRENT].bytes)
                problem = "its file is gone, or its directory cannot be read";

        ring->stamp = next.stamp;
        ring->problem = problem;
        if (problem) {
                log_event(LOG_ERR,
                          DRMQ_MESSAGE_ROTATION_FAILED,
                          FIELDS(FIELD_FILE(path)),
                          "Cannot load %s: %s",
                          path,
                          problem);
                return false;
        }
        if (!is_first && kind != KEY_CA && !is_unfinished(ring) && !is_unfinished(&next)) { /* I3 */
                /* The file may have moved, so only the paths are taken. */
                memcpy(ring->paths, next.paths, sizeof(ring->paths));
                memcpy(next.paths, old.paths, sizeof(next.paths));
                return false;
        }
        *ring = next;
        next = old;
        return true;
}

static bool is_same_file(const char *path, const char *real) {
        char resolved[PATH_MAX];

        return path && realpath(path, resolved) && streq(resolved, real);
}

static enum key_slot other_slot(const struct key_ring *ring) {
        return ring->ids[SLOT_INCOMING][0] &&
                               !streq(ring->ids[SLOT_INCOMING], ring->ids[SLOT_CURRENT])
                       ? SLOT_INCOMING
                       : SLOT_OUTGOING;
}

static int pass_keys(struct rotation *r, bool has_dropped_ca, bool is_in_event) {
        const struct key_ring *ca = r->rings + KEY_CA;
        struct broker_keys keys = {
                .local_ca = r->certificates->local_ca,
                .closes_certified_clients =
                        has_dropped_ca && is_same_file(r->config->tls.client_ca_file, ca->paths[0]),
                .closes_links =
                        has_dropped_ca && is_same_file(r->config->tls.node_ca_file, ca->paths[0]),
        };

        for (unsigned i = 0; i < 2; i++) {
                const struct key_ring *s = r->rings + KEY_SECRET, *t = r->rings + KEY_METRICS_TOKEN;
                const struct secret *secret = s->keys + (i == 0 ? SLOT_CURRENT : other_slot(s));
                const struct secret *token = t->keys + (i == 0 ? SLOT_CURRENT : other_slot(t));

                keys.secrets[i] = (typeof(*keys.secrets)){ secret->bytes, secret->n };
                keys.metrics_tokens[i] = (typeof(*keys.secrets)){ token->bytes, token->n };
        }
        return broker_set_keys(r->broker, &keys, is_in_event);
}

void rotation_refresh(struct rotation *r, bool is_in_event) {
        for (enum key_kind kind = 0; r->broker && kind < _KEY_KIND_MAX; kind++) {
                struct key_ring *ring = r->rings + kind;
                bool has_dropped_ca = false;
                char *ca = NULL;

                if (!load_ring(r, kind, /* is_first= */ false))
                        continue;
                if (kind == KEY_CA && (ca = mem_strdup((char *) ring->keys[SLOT_CURRENT].bytes))) {
                        has_dropped_ca = !certificate_list_contains(ca, r->certificates->local_ca);
                        mem_free(
                                r->certificates
                                        ->local_ca); /* pass_keys() replaces the broker's pointer */
                        r->certificates->local_ca = ca;
                        (void) certificates_reload(r->certificates);
                }
                if (pass_keys(r, has_dropped_ca, is_in_event) < 0 || (kind == KEY_CA && !ca)) {
                        ring->problem = NO_MEMORY;
                        ring->stamp++; /* for another attempt */
                }
        }
}

int rotation_open(struct rotation *r, const struct config *c, struct certificates *t) {
        *r = (struct rotation){ .config = c, .certificates = t };
        for (enum key_kind kind = 0; kind < _KEY_KIND_MAX; kind++)
                if (!load_ring(r, kind, /* is_first= */ true))
                        return EX_CONFIG;
        return EX_OK;
}

int rotation_start(struct rotation *r, struct broker *b) {
        r->broker = b;
        if (pass_keys(r, /* has_dropped_ca= */ false, /* is_in_event= */ true) >= 0)
                return EX_OK;
        log_event(LOG_ERR, DRMQ_MESSAGE_START_FAILED, NULL, "Out of memory");
        return EX_OSERR;
}

void rotation_done(struct rotation *r) {
        for (enum key_kind kind = 0; kind < _KEY_KIND_MAX; kind++)
                key_ring_done(r->rings + kind);
        r->incoming_text = mem_free(r->incoming_text);
}

bool rotation_is_unfinished(const struct rotation *r, enum key_kind kind) {
        return is_unfinished(r->rings + kind);
}

static bool is_retired(const struct rotation *r, enum key_kind kind) {
        char key[sizeof(RETIRED_KEY_PREFIX) + KEY_ID_DIGITS];

        (void) snprintf(
                key, sizeof(key), RETIRED_KEY_PREFIX "%s", r->rings[kind].ids[SLOT_CURRENT]);
        return r->broker && !is_unfinished(r->rings + kind) &&
               cluster_setting(broker_cluster(r->broker), key);
}

static void find_retired(const struct rotation *r, uint64_t node_id, struct problem_list *l) {
        char kinds[64] = "";

        for (enum key_kind kind = 0; kind < _KEY_KIND_MAX; kind++)
                if (is_retired(r, kind))
                        (void) snprintf(kinds + strlen(kinds),
                                        sizeof(kinds) - strlen(kinds),
                                        "%s%s",
                                        kinds[0] ? ", " : "",
                                        key_kind_name(kind));
        if (kinds[0])
                problem_add(l,
                            PROBLEM_KEY_RETIRED,
                            node_id,
                            PROBLEM_NO_SHARD,
                            "a key from before a rotation is in use (%s)",
                            kinds);
}

void rotation_find_problems(const struct rotation *r, uint64_t node_id, struct problem_list *l) {
        char kinds[64] = "";
        bool is_rejected = false;

        find_retired(r, node_id, l);
        for (enum key_kind kind = 0; kind < _KEY_KIND_MAX; kind++)
                if (is_unfinished(r->rings + kind) || r->rings[kind].problem) {
                        (void) snprintf(kinds + strlen(kinds),
                                        sizeof(kinds) - strlen(kinds),
                                        "%s%s",
                                        kinds[0] ? ", " : "",
                                        key_kind_name(kind));
                        is_rejected |= r->rings[kind].problem != NULL;
                }
        if (kinds[0])
                problem_add(l,
                            PROBLEM_ROTATION_UNFINISHED,
                            node_id,
                            PROBLEM_NO_SHARD,
                            "%s (%s)",
                            is_rejected ? "a key file cannot be loaded"
                                        : "a key rotation is unfinished",
                            kinds);
}

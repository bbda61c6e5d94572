/* SPDX-License-Identifier: Apache-2.0 */
/* Publishes checkpoints as the shard's catalog in the bucket (catalog/catalog.h), each with a new claim (claim.h).
 * If the current catalog is another writer's, the shard follows it: it links the objects that have replaced its own. */
#include "drmqd/core/cold/chores.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/cold/sample.h"
#include "drmqd/core/node/route.h"
#include "log/checkpoint.h"

/* Between uploads after a change that a restore depends on. Other changes wait for cold.upload_interval. */
#define URGENT_TICKS 10u
#define WRITE_TICKS_MAX 60u
/* An idle shard with cold data looks for a second writer at this interval. */
#define CHECK_TICKS 60u

void run_with_claims(struct tiering *t, int (*run)(struct tiering *t), tiering_step_t then) {
        t->claims = (struct claims){ .bucket = t->broker->io->bucket,
                                     .cluster_id = tiering_cluster_id(t),
                                     .shard = t->shard->number,
                                     .error = &t->error,
                                     .own = t->shard->state->cold.claim };
        t->catalog = (struct catalog){ .bucket = t->broker->io->bucket,
                                       .marker = &t->marker,
                                       .shard = t->shard->number,
                                       .error = &t->error };
        tiering_run(t, IO_LANE_UPLOAD, run, then);
}

int check_sole_writer(struct tiering *t) {
        return tiering_check_marker(t) ?: claims_check(&t->claims);
}

/* ---- Publishing ---- */

static int put_checkpoint(struct tiering *t) {
        _cleanup_(mem_freep) char *path = checkpoint_path(t->shard->dir, t->index);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        _cleanup_(mem_freep) uint8_t *bytes = NULL;
        struct checkpoint checkpoint;
        struct io *io = t->job.io;
        uint64_t size;
        ssize_t n;
        int r;

        r = path ? io_open(io, path, IO_OPEN_READ, &file) : -ENOMEM;
        if (r >= 0)
                r = io_file_size(file, &size);
        if (r < 0)
                return r;
        bytes = mem_alloc(size + 1);
        n = bytes ? io_pread(file, bytes, size, /* pos= */ 0, /* flags= */ 0) : -ENOMEM;
        /* A corrupt checkpoint must not supersede an intact one. */
        r = n < 0 ? (int) n : checkpoint_parse(bytes, (size_t) n, t->shard->number, &checkpoint);
        if (r < 0)
                return r;

        if (!t->is_conditional)
                return io_bucket_put_bytes(
                        io->bucket, t->version.key, bytes, (size_t) n, &t->error);
        r = io_bucket_create(io->bucket, t->version.key, bytes, (size_t) n, &t->error);
        return r < 0 ? IO_BUCKET_FAILED : 0;
}

static int upload_run(struct tiering *t) {
        return tiering_check_marker(t) ?: claims_store(&t->claims) ?: claims_probe(&t->claims, &t->is_conditional) ?: put_checkpoint(t) ?: catalog_prune(&t->catalog, &t->version, t->keeps_previous);
}

static void note_probe(struct tiering *t) {
        if (!t->is_conditional && !t->is_unconditional)
                trace(t->shard->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_CONFIG_PROBLEM,
                      FIELDS(FIELD_SHARD(t->shard->number)),
                      "The store at cold.url has no conditional writes, so shard %" PRIu64
                      " detects a second writer only if the store's listings are up to date",
                      t->shard->number);
        t->is_unconditional = !t->is_conditional;
}

static void on_uploaded(struct tiering *t, int r) {
        /* Newer checkpoints have replaced the file in the meantime. */
        if (r < 0 && t->index < t->shard->previous_checkpoint_index) {
                tiering_end(t, -ECANCELED);
                return;
        }
        if (r >= 0) {
                note_probe(t);
                t->notes.known = t->version;
                t->notes.has_followed = false;
                t->notes.unpublished_ms = 0;
                t->notes.checkpoint_index = t->index;
                t->notes.checkpoint_usec = tiering_now(t);
                t->notes.checkpoint_ms = shard_now_ms(t->shard);
                tiering_flushed(t, CHORE_CHECKPOINT);
        }
        tiering_end(t, r);
}

static int store_claim_run(struct tiering *t) {
        return tiering_check_marker(t) ?: claims_store(&t->claims);
}

static void publish(struct tiering *t) {
        const struct shard *s = t->shard;

        t->index = s->checkpoint_index;
        catalog_key(t->version.key, tiering_cluster_id(t), s->number, t->version.generation);
        /* A restore can fall back on it. */
        t->keeps_previous = t->notes.erase_usec == 0 && !t->notes.has_followed;
        run_with_claims(t, upload_run, on_uploaded);
}

static void await_checkpoint(struct tiering *t, int r) {
        struct shard *s = t->shard;

        if (r < 0)
                tiering_end(t, r);
        else if (s->checkpoint_index >= t->index && !t->is_claim_new)
                /* I4 of claim.h. The upload is still due afterwards. */
                run_with_claims(t, store_claim_run, tiering_end);
        else if (s->checkpoint_index >= t->index)
                publish(t);
        else if (s->n_checkpoint_failures != t->n_checkpoint_failures ||
                 tiering_has_waited(t, t->step_usec, WRITE_TICKS_MAX))
                tiering_fail(t, "it could not be written to the local disk");
        else {
                (void) shard_checkpoint(s);
                tiering_pause(t, tiering_config(t).tick_usec / 50, await_checkpoint);
        }
}

static void on_claimed(struct tiering *t, int r) {
        t->index = t->shard->state->index;
        t->step_usec = tiering_now(t);
        t->n_checkpoint_failures = t->shard->n_checkpoint_failures;
        await_checkpoint(t, r);
}

static bool has_news(const struct tiering *t) {
        return t->shard->state->index > t->notes.checkpoint_index;
}

static bool is_due(const struct tiering *t) {
        const struct tiering_notes *notes = &t->notes;
        const bool is_wanted = notes->wanted_index > notes->checkpoint_index;

        if (tiering_is_flushing(t, CHORE_CHECKPOINT) ||
            (is_wanted &&
             (tiering_is_flushing(t, CHORE_EVICT) || tiering_is_flushing(t, CHORE_DELETE))))
                return true;
        if (is_wanted && notes->erase_usec > 0)
                return tiering_has_waited(t, notes->checkpoint_usec, 1);
        if ((is_wanted || t->shard->number == SHARD_METADATA) &&
            tiering_has_waited(t, notes->checkpoint_usec, URGENT_TICKS))
                return true;
        return notes->checkpoint_usec == 0 ||
               tiering_now(t) >= usec_add(notes->checkpoint_usec, tiering_config(t).upload_usec);
}

/* After a takeover, the generations continue from those of the abandoned history. */
static void log_claim(struct tiering *t) {
        const uint64_t own = t->shard->state->cold.claim.number;
        const uint64_t next = MAX(own, t->catalog.versions[0].generation) + 1;

        t->version.generation = next;
        t->is_claim_new = t->claims.state == CLAIM_STORED; /* I1 of claim.h */
        if (t->is_claim_new && next == own + 1)
                cold_write_claim(&t->ops, next, io_random_u64(t->broker->io));
        else if (t->is_claim_new)
                cold_write_advance(&t->ops, next, io_random_u64(t->broker->io));
        tiering_log(t, on_claimed);
}

/* ---- Following ---- */

static int follow_run(struct tiering *t) {
        _cleanup_(state_freep) struct state *own = NULL;
        int r = catalog_load(&t->catalog);

        if (r > 0)
                r = state_new(&own) ?: state_decode(own, t->own_state.data, t->own_state.size) ?: catalog_resolve(&t->catalog, own, &t->ops);
        catalog_done(&t->catalog);
        return r;
}

static void on_followed(struct tiering *t, int r) {
        if (r >= 0) {
                t->notes.known = t->catalog.versions[0];
                t->notes.has_followed = true;
        }
        tiering_end(t, r < 0 ? r : -ECANCELED); /* the check is repeated */
}

static void on_resolved(struct tiering *t, int r) {
        if (r < 0)
                tiering_end(t, r);
        else
                tiering_log(t, on_followed);
}

/* I7 */
static void follow(struct tiering *t) {
        t->notes.checkpoint_index = t->notes.checkpoint_usec = t->notes.checked_usec = 0;
        if (t->shard->state->cold.objects.n_nodes == 0)
                on_followed(t, 0);
        else if (state_encode(t->shard->state, &t->own_state) < 0)
                tiering_end(t, -ENOMEM);
        else
                run_with_claims(t, follow_run, on_resolved);
}

static bool must_follow(const struct tiering *t) {
        const struct catalog_version *current = t->catalog.versions;
        const bool is_own = t->denial.cause == IO_BUCKET_OK && t->claims.state == CLAIM_STORED &&
                            !t->catalog.is_inherited && current->generation <= t->claims.own.number;

        return !is_own && !streq(current->key, t->notes.known.key);
}

/* ---- Checking ---- */

/* The catalog is listed first, so that the claim of whoever has published it is seen too. */
static int check_run(struct tiering *t) {
        struct io_bucket_error error;
        int r;

        t->marker.n_ids = 0;
        t->denial = (struct io_bucket_error){ 0 };
        r = tiering_check_marker(t);
        error = t->error;
        if (t->marker.n_ids == 0 || catalog_list(&t->catalog) < 0)
                return IO_BUCKET_FAILED;
        if (r < 0)
                t->denial = error;
        else if (shared_check_child(t) < 0)
                return IO_BUCKET_FAILED;
        else if (claims_check(&t->claims) < 0) {
                t->denial = t->error;
                return t->claims.state >= CLAIM_FOREIGN ? 0 : IO_BUCKET_FAILED;
        }
        return 0;
}

static int dispute_run(struct tiering *t) {
        return claims_dispute(&t->claims);
}

static void on_confirmed(struct tiering *t, int r) {
        if (r < 0)
                tiering_end(t, r);
        else
                run_with_claims(t, dispute_run, tiering_end);
}

static void on_checked(struct tiering *t, int r) {
        const bool is_denied = t->denial.cause != IO_BUCKET_OK;

        t->notes.checked_usec = r < 0 || is_denied ? 0 : tiering_now(t);
        if (t->claims.state == CLAIM_FOREIGN) {
                /* I3 of claim.h. A claim with the number 0 has no effect. */
                cold_write_claim(&t->ops, /* number= */ 0, /* token= */ 0);
                tiering_log(t, on_confirmed);
        } else if (r >= 0 && must_follow(t))
                follow(t);
        else if (is_denied)
                tiering_fail(t, "%s", t->denial.text);
        else if (r < 0 || !has_news(t) || !is_due(t))
                tiering_end(t, r);
        else if (t->awaited_child != 0) /* I9 */
                tiering_pause(t, tiering_config(t).tick_usec, tiering_end);
        else
                log_claim(t);
}

/* A missing object may have been rewritten by a second writer. */
static uint64_t count_findings(const struct tiering *t) {
        return cold_sampler_status(t->broker->cold_sampler).n_found;
}

static bool check_is_due(const struct tiering *t) {
        return t->notes.checked_usec == 0 || t->notes.checked_findings != count_findings(t) ||
               (t->shard->state->cold.objects.n_nodes > 0 &&
                tiering_has_waited(t, t->notes.checked_usec, CHECK_TICKS));
}

bool checkpoint_upload_begin(struct tiering *t) {
        const bool is_off =
                t->notes.wanted_index <= t->notes.checkpoint_index &&
                (!t->broker->io->bucket || !broker_metadata_state(t->broker)->cold.is_used);

        if (is_off || !has_news(t))
                tiering_flushed(t, CHORE_CHECKPOINT);
        if (is_off || !(check_is_due(t) || (has_news(t) && is_due(t))))
                return false;

        /* The checks come first, so that no checkpoint is written in vain during an outage. */
        if (t->notes.has_followed && t->notes.checked_findings != count_findings(t))
                t->notes.known.key[0] = '\0'; /* the catalog of a child may have changed */
        t->notes.checked_findings = count_findings(t);
        t->awaited_child = shared_newest_child(t->shard->state);
        run_with_claims(t, check_run, on_checked);
        return true;
}

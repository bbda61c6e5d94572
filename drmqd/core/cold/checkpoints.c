/* SPDX-License-Identifier: Apache-2.0 */
/* Uploads the checkpoints from which a cluster can be restored, and deletes the superseded ones. Each
 * upload renews the claim of the shard to the bucket (claim.h). */
#include "drmqd/core/cold/chores.h"

#include "base/alloc.h"
#include "drmqd/core/node/route.h"
#include "log/checkpoint.h"

/* Between uploads after a change that a restore depends on. Other changes wait for cold.upload_interval. */
#define URGENT_TICKS 10u
#define WRITE_TICKS_MAX 60u
/* A restore can fall back on the older one. */
#define CHECKPOINTS_KEPT 2u
/* An idle shard with cold data looks for a second writer at this interval. */
#define CHECK_TICKS 60u

void run_with_claims(struct tiering *t, int (*run)(struct tiering *t), tiering_step_t then) {
        t->claims = (struct claims){ .bucket = t->broker->io->bucket,
                                     .cluster_id = tiering_cluster_id(t),
                                     .shard = t->shard->number,
                                     .error = &t->error,
                                     .own = t->shard->state->cold.claim };
        tiering_run(t, IO_LANE_UPLOAD, run, then);
}

int check_sole_writer(struct tiering *t) {
        return tiering_check_marker(t) ?: claims_check(&t->claims);
}

/* Deletes the checkpoints of a cluster below @end_index, except for the newest @n_kept, which is 0 or 1. */
static int
prune(struct tiering *t, const uint8_t id[static 16], uint64_t end_index, size_t n_kept) {
        struct io_bucket *bucket = t->job.io->bucket;
        char prefix[COLD_KEY_MAX], key[COLD_KEY_MAX];
        const size_t n = strlen(cold_prefix(prefix, id, t->shard->number));
        uint64_t kept = 0, index;
        int r = 0;

        memcpy(prefix + n, "checkpoint-", sizeof("checkpoint-"));
        for (bool is_first = true; r >= 0 && (is_first || t->page.has_more); is_first = false) {
                r = io_bucket_list(bucket,
                                   prefix,
                                   is_first ? "" : t->page.objects[t->page.n_objects - 1].key,
                                   &t->page,
                                   &t->error);
                for (size_t i = 0; r >= 0 && i < t->page.n_objects; i++) {
                        const char *found = t->page.objects[i].key;

                        if (strncmp(found, prefix, n) != 0 ||
                            !checkpoint_name_parse(found + n, &index) || index >= end_index)
                                continue;
                        if (n_kept == 0 || kept > 0)
                                r = io_bucket_delete(bucket,
                                                     cold_checkpoint_key(key,
                                                                         id,
                                                                         t->shard->number,
                                                                         n_kept > 0 ? kept : index),
                                                     &t->error);
                        kept = index;
                }
        }
        return r;
}

static int put_checkpoint(struct tiering *t) {
        _cleanup_(mem_freep) char *path = checkpoint_path(t->shard->dir, t->index);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        struct checkpoint checkpoint = { 0 };
        struct io *io = t->job.io;
        char key[COLD_KEY_MAX];
        uint64_t size;
        int r;

        /* A corrupt checkpoint must not supersede an intact one. */
        r = path ? checkpoint_read(io, path, t->shard->number, t->index, &checkpoint) : -ENOMEM;
        checkpoint_done(&checkpoint);
        if (r >= 0)
                r = io_open(io, path, IO_OPEN_READ, &file);
        if (r >= 0)
                r = io_file_size(file, &size);
        if (r < 0)
                return r;

        cold_checkpoint_key(key, tiering_cluster_id(t), t->shard->number, t->index);
        return io_bucket_put(io->bucket, key, file, size, &t->error);
}

static int upload_run(struct tiering *t) {
        int r;

        r = tiering_check_marker(t)
                    ?: claims_store(&t->claims)
                    ?: put_checkpoint(t)
                    ?: prune(t, tiering_cluster_id(t), t->index, t->n_checkpoints_kept - 1);
        for (size_t i = 1; r >= 0 && i < t->marker.n_ids; i++)
                r = prune(t, t->marker.ids[i], UINT64_MAX, 0);
        return r;
}

static void on_uploaded(struct tiering *t, int r) {
        /* Newer checkpoints have replaced the file in the meantime. */
        if (r < 0 && t->index < t->shard->previous_checkpoint_index) {
                tiering_end(t, -ECANCELED);
                return;
        }
        if (r >= 0) {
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

static void await_checkpoint(struct tiering *t, int r) {
        struct shard *s = t->shard;

        if (r < 0)
                tiering_end(t, r);
        else if (s->checkpoint_index >= t->index && !t->is_claim_new)
                /* I4 of claim.h. The upload is still due afterwards. */
                run_with_claims(t, store_claim_run, tiering_end);
        else if (s->checkpoint_index >= t->index) {
                t->index = s->checkpoint_index;
                t->n_checkpoints_kept = t->notes.erase_usec > 0 ? 1 : CHECKPOINTS_KEPT;
                run_with_claims(t, upload_run, on_uploaded);
        } else if (s->n_checkpoint_failures != t->n_checkpoint_failures ||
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
            (is_wanted && tiering_is_flushing(t, CHORE_DELETE)))
                return true;
        if (is_wanted && notes->erase_usec > 0)
                return tiering_has_waited(t, notes->checkpoint_usec, 1);
        if ((is_wanted || t->shard->number == SHARD_METADATA) &&
            tiering_has_waited(t, notes->checkpoint_usec, URGENT_TICKS))
                return true;
        return notes->checkpoint_usec == 0 ||
               tiering_now(t) >= usec_add(notes->checkpoint_usec, tiering_config(t).upload_usec);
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
        const struct cold_claim *claim = &t->shard->state->cold.claim;

        t->notes.checked_usec = r < 0 ? 0 : tiering_now(t);
        if (t->claims.state == CLAIM_FOREIGN) {
                /* I3 of claim.h. A claim with the number 0 has no effect. */
                cold_write_claim(&t->ops, /* number= */ 0, /* token= */ 0);
                tiering_log(t, on_confirmed);
        } else if (r < 0 || !has_news(t) || !is_due(t))
                tiering_end(t, r);
        else {
                t->is_claim_new = t->claims.state == CLAIM_STORED;
                if (t->is_claim_new) /* I1 of claim.h */
                        cold_write_claim(&t->ops, claim->number + 1, io_random_u64(t->broker->io));
                tiering_log(t, on_claimed);
        }
}

static bool check_is_due(const struct tiering *t) {
        return t->notes.checked_usec == 0 ||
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
        run_with_claims(t, check_sole_writer, on_checked);
        return true;
}

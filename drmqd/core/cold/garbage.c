/* SPDX-License-Identifier: Apache-2.0 */
/* Finds orphans in the bucket, and deletes garbage that is due. */
#include "drmqd/core/cold/chores.h"

#include "base/bug.h"
#include "drmqd/core/node/route.h"

/* An upload that has failed may still arrive. So after a failure or an election, sweeps follow each other at
 * intervals that begin with this and grow. */
#define SWEEP_TICKS_MIN 10u
#define SWEEP_GROWTH 4u
/* Garbage that another shard needs is examined again after up to 2^this ticks. */
#define SHARED_DOUBLINGS_MAX 6u

/* ---- Deleting ---- */

static int delete_run(struct tiering *t) {
        int r = check_sole_writer(t) ?: catalog_list(&t->catalog);

        if (r >= 0 && t->catalog.versions[0].generation != t->version.generation)
                return -ESTALE; /* I4 */
        if (r >= 0 && t->may_be_shared)
                r = shared_filter(t);

        while (r >= 0 && t->n_done < t->n_names) {
                char key[COLD_KEY_MAX];

                r = io_bucket_delete(t->job.io->bucket,
                                     cold_object_key(key, t->names + t->n_done, t->shard->number),
                                     &t->error);
                t->n_done += r >= 0;
        }
        return r;
}

static void on_forgotten(struct tiering *t, int r) {
        tiering_end(t, t->n_done < t->n_names ? IO_BUCKET_FAILED : r);
}

static void on_deleted(struct tiering *t, int r) {
        if (r == -ESTALE) {
                t->notes.checkpoint_index = 0;
                tiering_end(t, -ECANCELED);
                return;
        }
        if (r < 0 && r != IO_BUCKET_FAILED) {
                tiering_end(t, r);
                return;
        }
        for (size_t i = 0; i < t->n_done; i++)
                cold_write_forget(&t->ops, t->names[i].id);
        tiering_log(t, on_forgotten);
}

/* A due time that was set while the wall clock was ahead may be years away, so the leader also measures the
 * grace period itself. */
static void age_garbage(struct tiering *t) {
        struct tiering_notes *notes = &t->notes;

        if (notes->aging_usec > 0 &&
            tiering_now(t) < usec_add(notes->aging_usec, tiering_config(t).grace_usec))
                return;
        notes->aged_index = notes->aging_index;
        notes->aging_index = t->shard->state->index;
        notes->aging_usec = tiering_now(t);
}

/* Adds garbage to the batch, if it is of the same kind. An orphan may be shared if this shard has lost state. */
static void take_garbage(struct tiering *t, struct cold_garbage *g) {
        const bool may_be_shared = g->name.shard != 0 || g->last_partition == UINT64_MAX;

        if (t->n_names == TIERING_BATCH_MAX ||
            (t->n_names > 0 && may_be_shared != t->may_be_shared))
                return;
        t->may_be_shared = may_be_shared;
        t->names[t->n_names++] = g->name;
        if (may_be_shared)
                g->retry_usec =
                        usec_add(tiering_now(t), tiering_config(t).tick_usec << g->n_attempts);
        g->n_attempts = MIN(g->n_attempts + 1, SHARED_DOUBLINGS_MAX);
}

bool delete_begin(struct tiering *t) {
        const int64_t now_ms = shard_now_ms(t->shard);
        struct tiering_notes *notes = &t->notes;
        bool is_waiting = false;

        age_garbage(t);
        t->version = notes->known;
        t->n_names = t->n_done = 0;
        MAP_FOREACH(&t->shard->state->cold.garbage, n) {
                struct cold_garbage *g = CONTAINER_OF(n, struct cold_garbage, by_id);

                if (g->due_ms == 0 && notes->erase_usec == 0)
                        notes->erase_usec = tiering_now(t);
                if (g->name.shard != 0) /* other shards may wait for the catalog */
                        notes->wanted_index = MAX(notes->wanted_index, g->index);
                if (g->due_ms > now_ms && g->index > notes->aged_index)
                        continue;
                if (g->index > notes->checkpoint_index) { /* I4 */
                        notes->wanted_index = MAX(notes->wanted_index, g->index);
                        is_waiting = true;
                } else if (tiering_now(t) < g->retry_usec)
                        is_waiting = true;
                else
                        take_garbage(t, g);
        }
        if (notes->erase_usec > 0 && !tiering_is_erasing(t))
                notes->erase_usec = 0;

        if (t->n_names == 0) {
                if (!is_waiting)
                        tiering_flushed(t, CHORE_DELETE);
                return false;
        }
        if (t->may_be_shared)
                shared_prepare(t);
        run_with_claims(t, delete_run, on_deleted);
        return true;
}

/* ---- Sweeping ---- */

void sweep_soon(struct tiering *t) {
        t->notes.sweep_gap_usec = SWEEP_TICKS_MIN * tiering_config(t).tick_usec;
        t->notes.sweep_usec =
                MIN(t->notes.sweep_usec, usec_add(tiering_now(t), t->notes.sweep_gap_usec));
}

/* Finds the prefix of the key after which an interrupted sweep continues. If there is none, the sweep begins again. */
static void find_prefix(struct tiering *t) {
        char prefix[COLD_KEY_MAX];

        for (t->marker_at = 0; t->marker_at < t->marker.n_ids; t->marker_at++) {
                cold_prefix(prefix, t->marker.ids[t->marker_at], t->shard->number);
                if (strncmp(t->swept_key, prefix, strlen(prefix)) == 0)
                        return;
        }
        t->marker_at = 0;
        t->swept_key[0] = '\0';
}

/* Lists the next page under the prefix of this cluster, or of one that it has taken over from. */
static int list_run(struct tiering *t) {
        char prefix[COLD_KEY_MAX];

        return io_bucket_list(t->job.io->bucket,
                              cold_prefix(prefix, t->marker.ids[t->marker_at], t->shard->number),
                              t->swept_key,
                              &t->page,
                              &t->error);
}

static int first_list_run(struct tiering *t) {
        if (check_sole_writer(t) < 0)
                return IO_BUCKET_FAILED;
        find_prefix(t);
        return list_run(t);
}

/* No upload of this leader is under way, and none of an earlier term can be listed any more. A later term
 * belongs to an abandoned copy, or else to a successor, and then this entry cannot commit. Nobody knows
 * what an orphan holds, so a recent purge denies it the grace period. */
static void write_orphans(struct tiering *t) {
        const struct state *s = t->shard->state;
        const int64_t due_ms = tiering_due_ms(t), now_ms = shard_now_ms(t->shard);
        const bool is_purged =
                s->cold.erased_ms > 0 && now_ms - s->cold.erased_ms < due_ms - now_ms;
        char prefix[COLD_KEY_MAX];
        const size_t n = strlen(cold_prefix(prefix, t->marker.ids[t->marker_at], t->shard->number));
        struct cold_name name = { 0 };

        memcpy(name.cluster_id, t->marker.ids[t->marker_at], sizeof(name.cluster_id));
        for (size_t i = 0; i < t->page.n_objects; i++) {
                const struct io_bucket_object *o = t->page.objects + i;

                if (strncmp(o->key, prefix, n) != 0 ||
                    !cold_object_name_parse(o->key + n, &name.term, &name.id))
                        continue;
                if (BUG(SWEEP_CURRENT) && name.term == t->term && t->n_names < TIERING_BATCH_MAX)
                        t->names[t->n_names++] = name;
                if (!cold_object(s, name.id) && !cold_garbage(s, name.id))
                        cold_write_orphan(&t->ops, &name, o->size_bytes, is_purged ? 0 : due_ms);
        }
}

static void on_page(struct tiering *t, int r);

static void next_page(struct tiering *t, int r) {
        struct tiering_notes *notes = &t->notes;
        const struct tiering_config config = tiering_config(t);

        t->swept_key[0] = '\0';
        if (r >= 0 && t->page.has_more) {
                memcpy(t->swept_key,
                       t->page.objects[t->page.n_objects - 1].key,
                       sizeof(t->swept_key));
                /* If disk space is short, interrupt the sweep so that uploads and evictions can
                 * run. Only they make room for new messages, and listing a large bucket takes a
                 * long time. */
                notes->is_sweep_interrupted =
                        !notes->is_flushing && tiering_space(t) != SPACE_AMPLE;
        }
        if (r >= 0 && !notes->is_sweep_interrupted &&
            (t->page.has_more || ++t->marker_at < t->marker.n_ids)) {
                tiering_run(t, IO_LANE_UPLOAD, list_run, on_page);
                return;
        }
        if (r >= 0 && !notes->is_sweep_interrupted) {
                notes->sweep_gap_usec = MIN(SWEEP_GROWTH * MAX(notes->sweep_gap_usec,
                                                               SWEEP_TICKS_MIN * config.tick_usec),
                                            config.sweep_usec);
                notes->sweep_usec = usec_add(tiering_now(t), notes->sweep_gap_usec);
                notes->swept_erased_ms = t->shard->state->cold.erased_ms;
                tiering_flushed(t, CHORE_SWEEP);
        }
        if (BUG(SWEEP_CURRENT) && t->n_names > 0)
                tiering_run(t, IO_LANE_UPLOAD, delete_run, tiering_end);
        else
                tiering_end(t, r);
}

static void on_page(struct tiering *t, int r) {
        if (r < 0) {
                tiering_end(t, r);
                return;
        }
        write_orphans(t);
        tiering_log(t, next_page);
}

bool sweep_begin(struct tiering *t) {
        if (!t->broker->io->bucket || !broker_metadata_state(t->broker)->cold.is_used ||
            t->shard->number == SHARD_METADATA) {
                tiering_flushed(t, CHORE_SWEEP);
                return false;
        }
        if (t->notes.swept_erased_ms != t->shard->state->cold.erased_ms)
                sweep_soon(t);
        if (!tiering_is_flushing(t, CHORE_SWEEP) && tiering_now(t) < t->notes.sweep_usec)
                return false;

        if (!t->notes.is_sweep_interrupted || t->notes.is_flushing)
                t->swept_key[0] = '\0';
        t->notes.is_sweep_interrupted = false;
        t->n_names = t->n_done = 0;
        t->may_be_shared = false;
        t->version = t->notes.known;
        run_with_claims(t, first_list_run, on_page);
        return true;
}

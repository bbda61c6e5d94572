/* SPDX-License-Identifier: Apache-2.0 */
/* Decides which uploaded messages the replicas may drop, and checks their objects first (I2 of tiering.h). */
#include "drmqd/core/cold/chores.h"

#include "base/bug.h"

/* For how long an object counts as seen. */
#define SEEN_TICKS 30u
/* A missing object is checked again after this. */
#define RETRY_TICKS 60u
/* While space is low, the oldest quarter goes at this interval, which lets the cleaner catch up. */
#define SPACE_TICKS 2u
#define EVICTIONS_PER_ENTRY_MAX 16384u

static size_t first_local_extent(const struct partition *p) {
        return partition_is_tiered(p)
                       ? cold_extent_index(p, MAX(p->cold.local_offset, p->first_offset))
                       : p->cold.n_extents;
}

/* Returns the time before which messages go regardless of local_retention. */
static int64_t space_cutoff_ms(struct tiering *t) {
        int64_t oldest_ms = INT64_MAX, newest_ms = 0;
        enum space space;

        if (tiering_is_flushing(t, CHORE_EVICT))
                return INT64_MAX;
        space = tiering_space(t);
        if (space == SPACE_EXHAUSTED)
                return INT64_MAX;
        if (space == SPACE_AMPLE || !tiering_has_waited(t, t->notes.evicted_usec, SPACE_TICKS))
                return 0;

        MAP_FOREACH(&t->shard->state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                const size_t i = first_local_extent(p);

                if (i < p->cold.n_extents) {
                        oldest_ms = MIN(oldest_ms, p->cold.extents[i]->last_time_ms);
                        newest_ms = MAX(newest_ms,
                                        p->cold.extents[p->cold.n_extents - 1]->last_time_ms);
                }
        }
        if (oldest_ms == INT64_MAX)
                return 0;
        t->notes.evicted_usec = tiering_now(t);
        /* With little uploaded data left, there is no time for quarters. */
        if (newest_ms - oldest_ms <
            (int64_t) (RETRY_TICKS * tiering_config(t).tick_usec / USEC_PER_MSEC))
                return INT64_MAX;
        return oldest_ms + (newest_ms - oldest_ms) / 4 + 1;
}

/* Returns the time before which all extents are in the published catalog. */
static int64_t published_ms(const struct tiering *t) {
        return t->notes.checkpoint_index == 0 ? 0 : t->notes.unpublished_ms ?: INT64_MAX;
}

static void want_check(struct tiering *t, const struct cold_object *o) {
        for (size_t i = 0; i < t->n_names; i++)
                if (t->names[i].id == o->name.id)
                        return;
        if (t->n_names < TIERING_BATCH_MAX) {
                t->sizes[t->n_names] = pack_file_bytes(&o->info);
                t->names[t->n_names++] = o->name;
        }
}

/* Returns how far the partition can be evicted now, and notes the objects that would allow more. */
static uint64_t evictable_offset(struct tiering *t, const struct partition *p) {
        const uint64_t age_ms = p->policy.policy.values[POLICY_LOCAL_RETENTION_MS];
        size_t i = first_local_extent(p);
        int64_t cutoff_ms = t->space_cutoff_ms;
        bool is_seen = true;
        uint64_t offset = 0;

        if (i < p->cold.n_extents && age_ms < RETENTION_FOREVER / 2)
                cutoff_ms =
                        MAX(cutoff_ms,
                            MIN(shard_age_cutoff_ms(t->shard, (int64_t) age_ms), published_ms(t)));

        for (; i < p->cold.n_extents && p->cold.extents[i]->last_time_ms < cutoff_ms; i++) {
                const struct cold_object *o = p->cold.extents[i]->object;
                const bool is_needed = cold_extent_is_live(t->shard->state, p->cold.extents[i]);

                /* The local copies stay until a rewrite has uploaded them again. */
                if (is_needed && (object_is_bad(t, o) || tiering_now(t) < o->retry_usec))
                        break;
                if (is_needed && tiering_has_waited(t, o->seen_usec, SEEN_TICKS) &&
                    !BUG(EVICT_EARLY)) {
                        want_check(t, o);
                        is_seen = false;
                }
                if (is_seen)
                        offset = i + 1 < p->cold.n_extents ? p->cold.extents[i]->next_offset
                                                           : p->cold.cold_offset;
                else if (t->n_names == TIERING_BATCH_MAX)
                        break;
        }
        return offset;
}

static void write_evictions(struct tiering *t) {
        size_t n_evictions = 0;

        t->n_names = t->n_done = 0;
        MAP_FOREACH(&t->shard->state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                const uint64_t offset = evictable_offset(t, p);

                if (offset > 0 && n_evictions++ < EVICTIONS_PER_ENTRY_MAX)
                        cold_write_evict(&t->ops, p->id, offset);
        }
}

static int check_run(struct tiering *t) {
        int r = tiering_check_marker(t);

        while (r >= 0 && t->n_done < t->n_names) {
                char key[COLD_KEY_MAX];
                uint64_t size;

                cold_object_key(key, t->names + t->n_done, t->shard->number);
                r = io_bucket_size(t->job.io->bucket, key, &size, &t->error);
                if (r >= 0 && size != t->sizes[t->n_done])
                        r = io_bucket_fail(&t->error,
                                           IO_BUCKET_WRONG_SIZE,
                                           "object %s has the wrong size",
                                           key);
                t->is_missing = r < 0 && bucket_error_is_missing(&t->error);
                t->n_done += r >= 0;
        }
        return r;
}

static void on_checked(struct tiering *t, int r) {
        struct cold_object *o;

        for (size_t i = 0; i < t->n_done; i++) {
                o = cold_object(t->shard->state, t->names[i].id);
                if (o)
                        o->seen_usec = tiering_now(t);
        }
        if (r >= 0) {
                write_evictions(t);
                tiering_log(t, tiering_end);
                return;
        }

        /* The messages are still here, so the object can be made again. */
        o = t->is_missing ? cold_object(t->shard->state, t->names[t->n_done].id) : NULL;
        if (o) {
                o->retry_usec = usec_add(tiering_now(t), RETRY_TICKS * tiering_config(t).tick_usec);
                t->notes.rewrite_id = o->name.id;
        }
        tiering_end(t, r);
}

bool evict_begin(struct tiering *t) {
        if (tiering_is_flushing(t, CHORE_EVICT) && t->shard->state->cold.objects.n_nodes > 0 &&
            published_ms(t) < INT64_MAX && tiering_space(t) == SPACE_AMPLE) {
                t->notes.wanted_index = t->shard->state->index;
                return false;
        }
        t->space_cutoff_ms = t->shard->state->cold.objects.n_nodes > 0 ? space_cutoff_ms(t) : 0;
        t->is_missing = false;
        write_evictions(t);

        if (t->ops.size > 0 || t->ops.failed)
                tiering_log(t, tiering_end);
        else if (t->n_names > 0)
                tiering_run(t, IO_LANE_UPLOAD, check_run, on_checked);
        else {
                tiering_flushed(t, CHORE_EVICT);
                return false;
        }
        return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides when to upload, and lists the objects. A pass copies what the store holds of all tiered partitions,
 * with separate objects for each group of topics (log/store/grouping.h). It begins when there is enough for an object, or at the end of a round. A round
 * moves the Raft log to the store first, and begins when messages have waited long enough.
 */
#include "drmqd/core/cold/chores.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/radix.h"
#include "drmqd/core/node/route.h"

/* A short local_retention shortens the wait for upload, but not below this. */
#define WAIT_TICKS_MIN 60u
/* Between rounds for lack of space, and between attempts at messages that were unreadable. */
#define RETRY_TICKS 10u
/* Each pass adds an extent for each partition, so a shard with many of them makes larger passes. */
#define PARTITIONS_PER_OBJECT 1000u
#define OBJECTS_PER_PASS_MAX 4u

/* What waits for upload below the last stable offsets. */
struct backlog {
        uint64_t stored_bytes; /* in the store */
        uint64_t total_bytes;  /* there and in the Raft log */
        int64_t age_ms;        /* of the oldest message */
        size_t n_stored;       /* partitions that have something there */
        bool has_unstored;     /* something is still in the Raft log */
        bool is_overdue;
};

static uint64_t stored_end(const struct tiering *t, const struct partition *p) {
        return MIN(partition_stable_offset(p),
                   store_next_offset(shard_log_store(t->shard->log), p->id));
}

static bool has_stored(const struct tiering *t, const struct partition *p) {
        return partition_is_tiered(p) && partition_upload_offset(p) < stored_end(t, p);
}

static bool is_overdue(const struct tiering *t, const struct partition *p, int64_t now_ms) {
        const struct tiering_config config = tiering_config(t);
        const uint64_t wait_ms = MIN(config.upload_usec / USEC_PER_MSEC,
                                     MAX(p->policy.policy.values[POLICY_LOCAL_RETENTION_MS],
                                         WAIT_TICKS_MIN * config.tick_usec / USEC_PER_MSEC));
        const uint64_t round_ms = (tiering_now(t) - t->notes.round_usec) / USEC_PER_MSEC;
        const int64_t waited_ms = now_ms - partition_waiting_ms(p);

        /* A negative wait means that the clock was set back. */
        return (waited_ms >= (int64_t) wait_ms || waited_ms < -(int64_t) wait_ms) &&
               (t->notes.round_usec == 0 || round_ms >= wait_ms);
}

static struct backlog count_backlog(const struct tiering *t) {
        const int64_t now_ms = shard_now_ms(t->shard);
        struct backlog b = { 0 };

        MAP_FOREACH(&t->shard->state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                const uint64_t from = partition_upload_offset(p);
                uint64_t end;

                if (!partition_is_tiered(p) || from >= partition_stable_offset(p))
                        continue;
                end = stored_end(t, p);
                b.stored_bytes += partition_bytes_between(p, from, end);
                b.total_bytes += partition_bytes_between(p, from, partition_stable_offset(p));
                b.age_ms = MAX(b.age_ms, now_ms - partition_waiting_ms(p));
                b.n_stored += from < end;
                b.has_unstored |= end < partition_stable_offset(p);
                b.is_overdue = b.is_overdue || is_overdue(t, p, now_ms);
        }
        return b;
}

static uint64_t pass_bytes(const struct tiering *t, const struct backlog *b) {
        return MIN(1 + b->n_stored / PARTITIONS_PER_OBJECT, (size_t) OBJECTS_PER_PASS_MAX) *
               tiering_object_bytes(t);
}

/* ---- A pass ---- */

static void next_object(struct tiering *t);

static void end_pass(struct tiering *t) {
        struct tiering_notes *notes = &t->notes;

        notes->passed_index = t->copy.max_index;
        notes->passed_usec = tiering_now(t);
        notes->is_behind = notes->passed_index < t->index;
        if (!notes->is_behind && !notes->is_stuck)
                notes->stuck_text[0] = '\0';
        if (!notes->is_behind && t->ends_round) {
                if (notes->round_index >= notes->flush_index)
                        tiering_flushed(t, CHORE_UPLOAD);
                notes->round_index = 0;
        }
        tiering_end(t, 0);
}

static void report_stuck(struct tiering *t, const struct copy_range *g) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(t->broker), g->partition_id);

        if (tp && !t->notes.is_stuck)
                tiering_report(t,
                               t->notes.stuck_text,
                               "cannot upload messages: offset %" PRIu64
                               " of topic %s, partition %" PRIu32 " is unreadable on this node",
                               g->reached,
                               tp->topic->name,
                               tp->number);
        t->notes.is_stuck = true;
}

static void probe_stuck(struct tiering *t);

static int probe_run(struct tiering *t) {
        return log_read_run(t->probe, /* may_block= */ true);
}

/* I3. A missing file may still be put back, so its messages are never given up. */
static void on_probed(struct tiering *t, int r) {
        struct copy_range *g = t->copy.ranges + t->first_range;
        const struct pack *pack = r == -EBADMSG ? log_read_bad_pack(t->probe) : NULL;
        uint64_t index, end = 0;

        if (pack && broker_unreadable(t->broker, g->partition_id, t->probe) == DRMQ_ERROR_DAMAGED &&
            pack->health != PACK_UNREADABLE)
                log_read_damage(t->probe, &index, &end);
        t->probe = log_read_free(t->probe);

        if (end > MAX(g->reached, g->lost_end)) {
                g->lost_end = end;
                t->copy.at = MIN(t->copy.at, t->first_range);
        } else
                report_stuck(t, g);
        t->first_range++;
        probe_stuck(t);
}

/* Reads each range that the copy could not, as a consumer would, which starts its repair. */
static void probe_stuck(struct tiering *t) {
        for (; t->first_range < t->end_range; t->first_range++) {
                const struct copy_range *g = t->copy.ranges + t->first_range;

                if (!g->is_stuck)
                        continue;
                if (shard_log_read(
                            t->shard->log, g->partition_id, g->reached, g->to, 1, NULL, &t->probe) <
                    0)
                        tiering_end(t, -ENOMEM);
                else
                        tiering_run(t, IO_LANE_READ, probe_run, on_probed);
                return;
        }
        next_object(t);
}

static void on_listed(struct tiering *t, int r) {
        if (t->object && !transfer_is_listed(t, t->object->name.id) && r >= 0)
                r = -ESTALE;
        if (r < 0) {
                tiering_end(t, r);
                return;
        }
        if (t->object)
                t->notes.wanted_index = t->shard->state->index;
        for (uint32_t i = 0; t->object && i < t->object->info.n_extents; i++)
                t->notes.unpublished_ms = MIN(t->notes.unpublished_ms ?: INT64_MAX,
                                              MAX(t->object->extents[i].last_time_ms, INT64_C(1)));
        probe_stuck(t);
}

/* Moves the cold offsets over the ranges without messages before the object's extents, or after them. */
static void write_skips(struct tiering *t, bool is_before) {
        const struct cold_extent *e = t->object ? t->object->extents : NULL;
        const struct cold_extent *end = t->object ? e + t->object->info.n_extents : NULL;

        for (size_t i = t->first_range; i < t->end_range; i++) {
                const struct copy_range *g = t->copy.ranges + i;
                uint64_t from = g->from, to = g->reached;

                if (e != end && e->partition_id == g->partition_id) {
                        if (is_before)
                                to = e->first_offset;
                        else
                                from = e->next_offset;
                        e++;
                } else if (is_before)
                        continue;
                if (from < to)
                        cold_write_skip(&t->ops, g->partition_id, from, to);
        }
}

static void on_transferred(struct tiering *t, int r) {
        if (r < 0) {
                tiering_end(t, r);
                return;
        }
        t->end_range = MIN(t->copy.at + 1, t->copy.n_ranges);
        write_skips(t, /* is_before= */ true);
        if (t->object)
                cold_write_add(&t->ops, t->object);
        write_skips(t, /* is_before= */ false);
        tiering_log(t, on_listed);
}

static void next_object(struct tiering *t) {
        const uint64_t size = cold_catalog_size(t->shard->state),
                       max = tiering_config(t).catalog_max;
        struct copy *c = &t->copy;

        if (c->at == c->n_ranges) {
                end_pass(t);
                return;
        }
        if (size >= max) {
                tiering_fail(t,
                             "the shard's catalog is full (%" PRIu64
                             " extents), so messages stay on local disk; shorten the retention of "
                             "its tiered topics, or move some to other shards",
                             size);
                return;
        }

        for (struct copy_range *g = c->ranges + c->at; g < c->ranges + c->n_ranges; g++) {
                const struct partition *p = state_partition(t->shard->state, g->partition_id);

                g->from = p && partition_is_tiered(p) ? partition_upload_offset(p) : g->to;
        }
        t->first_range = c->at;
        c->max_extents = (size_t) MIN(max - size, (uint64_t) COPY_EXTENTS_MAX);
        transfer_object(t, on_transferred);
}

/* A local pack can go only after all of its partitions are uploaded, so a large backlog is taken in several
 * passes, the oldest packs first. Returns the last entry of this one. */
static uint64_t bound_pass(const struct tiering *t, const struct backlog *b) {
        const struct store *store = shard_log_store(t->shard->log);
        const uint64_t n_passes = b->stored_bytes / pass_bytes(t, b);
        size_t first = store->n_packs;

        if (n_passes < 2)
                return store->last_index;
        for (size_t i = 0; i < t->copy.n_ranges; i++)
                first = MIN(
                        first,
                        store_find(store, t->copy.ranges[i].partition_id, t->copy.ranges[i].from));
        /* A partition that is stuck must not hold the others back. */
        while (t->notes.is_behind && first < store->n_packs &&
               store->packs[first]->info.last_index <= t->notes.passed_index)
                first++;
        first += (store->n_packs - first) / n_passes;
        return first + 1 < store->n_packs ? store->packs[first]->info.last_index
                                          : store->last_index;
}

/* Estimates how many bytes of the range @g are in the packs that the current pass uploads. */
static uint64_t pass_bytes_of(const struct tiering *t, const struct copy_range *g) {
        const struct store *store = shard_log_store(t->shard->log);
        uint64_t n_bytes = 0;

        for (size_t i = store_find(store, g->partition_id, g->from);
             i < store->n_packs && store->packs[i]->info.first_index <= t->copy.max_index;
             i++) {
                const struct pack_extent *e = pack_extent(store->packs[i], g->partition_id);

                if (e && e->first_offset < g->to)
                        n_bytes += (uint64_t) ((unsigned __int128) e->n_bytes *
                                               (e->next_offset - MAX(e->first_offset, g->from)) /
                                               (e->next_offset - e->first_offset));
        }
        return n_bytes;
}

static uint64_t range_group(const void *range) {
        return ((const struct copy_range *) range)->group;
}

/* Sorts the ranges by group. Return: 0; -ENOMEM. */
static int separate_ranges(struct tiering *t) {
        const struct grouping_hints *hints = cleaner_grouping(t->shard->cleaner);
        _cleanup_(grouping_done) struct grouping grouping = {};
        struct copy *c = &t->copy;

        if (!hints)
                return 0;
        for (const struct copy_range *g = c->ranges; g < c->ranges + c->n_ranges; g++)
                if (grouping_add(&grouping, g->partition_id, pass_bytes_of(t, g)) < 0)
                        return -ENOMEM;
        if (grouping_plan(&grouping, hints, GROUPING_WIDE) < 0)
                return -ENOMEM;

        for (size_t i = 0; i < c->n_ranges; i++)
                c->ranges[i].group = grouping_find(&grouping, c->ranges[i].partition_id);
        if (radix_sort(c->ranges, c->n_ranges, sizeof(*c->ranges), range_group) < 0)
                return -ENOMEM;
        for (size_t i = 1; i < c->n_ranges; i++)
                c->ranges[i].begins_pack = c->ranges[i].group != c->ranges[i - 1].group;
        return 0;
}

static void begin_pass(struct tiering *t, const struct backlog *b) {
        struct copy *c = &t->copy;

        c->ranges = new (struct copy_range, b->n_stored + 1);
        if (!c->ranges) {
                tiering_end(t, -ENOMEM);
                return;
        }
        MAP_FOREACH(&t->shard->state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (has_stored(t, p))
                        c->ranges[c->n_ranges++] = (struct copy_range){
                                .partition_id = p->id,
                                .from = partition_upload_offset(p),
                                .to = stored_end(t, p),
                        };
        }
        t->index = shard_log_store(t->shard->log)->last_index;
        c->max_index = bound_pass(t, b);
        t->inflow = b->total_bytes / (uint64_t) MAX(b->age_ms, INT64_C(1)) * 1000;
        t->notes.is_stuck = false;
        if (separate_ranges(t) < 0)
                tiering_end(t, -ENOMEM);
        else
                next_object(t);
}

/* ---- When it is due ---- */

static void begin_round_if_due(struct tiering *t, const struct backlog *b, enum space space) {
        struct tiering_notes *notes = &t->notes;

        if (tiering_is_flushing(t, CHORE_UPLOAD)
                    ? notes->round_index >= notes->flush_index
                    : notes->round_index > 0 ||
                              !(b->is_overdue ||
                                (space == SPACE_EXHAUSTED &&
                                 tiering_has_waited(t, notes->round_usec, RETRY_TICKS))))
                return;
        notes->round_index = t->shard->state->index;
        notes->round_usec = tiering_now(t);
}

/* Returns true if the cleaner is failing, which ends the chore. */
static bool await_store(struct tiering *t, enum space space) {
        const bool is_late =
                tiering_now(t) >= usec_add(t->notes.round_usec, tiering_config(t).upload_usec);
        struct cleaner_status status;

        cleaner_flush_to(t->shard->cleaner,
                         t->notes.round_index,
                         is_late || t->notes.is_flushing || space == SPACE_EXHAUSTED);
        cleaner_status(t->shard->cleaner, &status);
        if (status.error == 0 || status.error == -EAGAIN ||
            !tiering_has_waited(t, t->notes.round_usec, RETRY_TICKS))
                return false;
        tiering_fail(t, "they cannot leave the log: %s", cleaner_error_text(status.error));
        return true;
}

static bool has_enough(const struct tiering *t, const struct backlog *b, enum space space) {
        const uint64_t n_bytes = space == SPACE_AMPLE ? pass_bytes(t, b) : tiering_object_bytes(t);

        return b->n_stored > 0 &&
               shard_log_store(t->shard->log)->last_index > t->notes.passed_index &&
               (space == SPACE_EXHAUSTED || b->stored_bytes >= n_bytes);
}

bool upload_begin(struct tiering *t) {
        struct tiering_notes *notes = &t->notes;
        const struct backlog b = count_backlog(t);
        enum space space;
        bool is_stored;

        if (b.n_stored == 0 && !b.has_unstored) {
                notes->round_index = 0;
                notes->is_behind = notes->is_stuck = false;
                notes->stuck_text[0] = '\0';
                tiering_flushed(t, CHORE_UPLOAD);
                return false;
        }

        space = tiering_space(t);
        begin_round_if_due(t, &b, space);
        is_stored =
                !b.has_unstored || shard_log_store(t->shard->log)->last_index >= notes->round_index;
        if (!is_stored && await_store(t, space))
                return true;
        if (!(notes->round_index > 0 && is_stored) && !notes->is_behind &&
            !has_enough(t, &b, space) &&
            !(notes->is_stuck && tiering_has_waited(t, notes->passed_usec, RETRY_TICKS)))
                return false;
        if (!tiering_take_stager(t))
                return false;

        t->ends_round = notes->round_index > 0 && is_stored;
        begin_pass(t, &b);
        return true;
}

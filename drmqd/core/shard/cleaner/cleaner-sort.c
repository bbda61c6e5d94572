/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides which packs are rewritten only to sort them by partition, and how fast (I9 and I10 of cleaner.h). In the log
 * and in an adopted segment, the batches of all partitions are interleaved. If they are small, reading one partition
 * brings those of all others from the disk too. A segment is also sorted if it is mixed, which means that its topics
 * should be in separate packs (log/store/grouping.h). The deleted messages of a pack without a slot are removed under
 * the same rules, even with log.sort=no.
 */
#include "drmqd/core/shard/cleaner/cleaner-internal.h"

/* Larger batches are read efficiently from an adopted segment. */
#define SMALL_BATCH_BYTES (UINT64_C(32) << 10)
/* The log is read by whole entries, so a partition that is one of very many needs rows even for batches of this size. */
#define BULK_BATCH_BYTES (UINT64_C(256) << 10)
#define MANY_PARTITIONS 32u
/* A partition with a larger share of the bytes costs little to read wherever it is. */
#define SHARE_PERCENT_MAX 30u
/* Sorting is worthwhile only if scattered batches make up at least this fraction of the bytes. */
#define SCATTERED_FRACTION 8u
/* Sorting leaves room for this many segments. If a backup holds the old file, it also leaves a fraction of the disk. */
#define SPARE_SEGMENTS 4u
#define SPARE_DISK_FRACTION 4u
/* A pause is this many times as long as the step before it; the second factor applies during a burst of writes. */
#define PAUSE_FACTOR 3u
#define BURST_PAUSE_FACTOR 19u
#define PAUSE_USEC_MAX USEC_PER_SEC
/* Limits the length of one event. */
#define PACKS_PER_TURN 8u

/* ---- What is scattered ---- */

/* Whether a partition is scattered if it has @n_batches of together @n_bytes, and all partitions have @all_bytes. */
static bool is_scattered(uint64_t n_bytes, uint64_t n_batches, uint64_t all_bytes) {
        return n_batches > 1 && n_bytes / n_batches < SMALL_BATCH_BYTES &&
               n_bytes < all_bytes / 100 * SHARE_PERCENT_MAX;
}

static bool is_worth_sorting(const struct cleaner *c, uint64_t n_bytes, uint64_t all_bytes) {
        return n_bytes >=
               MAX(all_bytes / SCATTERED_FRACTION, c->segment_bytes / SORT_SEGMENT_FRACTION);
}

/* Whether @limit_bytes will be reached within @soon_ms, if @n_bytes have been written in the last @age_ms. */
static bool fills_soon(uint64_t limit_bytes, uint64_t n_bytes, uint64_t age_ms, uint64_t soon_ms) {
        return limit_bytes > 0 && (unsigned __int128) n_bytes * (age_ms + soon_ms) >=
                                          (unsigned __int128) limit_bytes * age_ms;
}

/* Whether the extent is likely to leave the disk within log.clean_within. @shard_bytes: of its pack and all later files. */
static bool
is_short_lived(const struct cleaner *c, const struct pack_extent *e, uint64_t shard_bytes) {
        const struct partition *p = state_partition(c->shard->state, e->partition_id);
        const struct retention_limits *limits = retention_get_limits(c->shard->retention);
        const int64_t now_ms = shard_now_ms(c->shard);
        const uint64_t soon_ms = c->config.within_usec / USEC_PER_MSEC;
        const uint64_t age_ms = (uint64_t) MAX(now_ms - e->last_time_ms, INT64_C(1));
        const uint64_t *values;

        if (!p || MAX(p->first_offset, p->cold.local_offset) >= e->next_offset ||
            e->max_expires_ms <= now_ms + (int64_t) soon_ms)
                return true;
        if (!policy_is_set(&p->policy.policy))
                return (limits->max_age_usec ?: USEC_INFINITY) / USEC_PER_MSEC <=
                               age_ms + soon_ms ||
                       fills_soon(limits->max_bytes, shard_bytes, age_ms, soon_ms);

        values = p->policy.policy.values;
        return (values[POLICY_RETENTION_MS] ?: UINT64_MAX) <= age_ms + soon_ms ||
               (values[POLICY_LOCAL_RETENTION_MS] ?: UINT64_MAX) <= age_ms + soon_ms ||
               /* Jobs that have waited for this long are a backlog. */
               (values[POLICY_CLEANUP] == CLEANUP_ACKED && age_ms < soon_ms) ||
               fills_soon(values[POLICY_RETENTION_BYTES],
                          p->n_bytes -
                                  partition_bytes_below(p, MAX(e->first_offset, p->first_offset)),
                          age_ms,
                          soon_ms);
}

/* Whether enough of @p is scattered or mixed to be worth sorting. @shard_bytes is for
 * is_short_lived(). If it is 0, short-lived extents count too, and being mixed does not count. */
static bool has_scattered(const struct cleaner *c, const struct pack *p, uint64_t shard_bytes) {
        uint64_t all_bytes = 0, n_bytes = 0;

        for (const struct pack_extent *e = p->extents; e < p->extents + p->n_extents; e++) {
                /* The segment has what is left of the lost batches, which a rewrite would discard. */
                if (e->n_lost > 0)
                        return false;
                all_bytes += e->n_bytes;
        }
        for (const struct pack_extent *e = p->extents; e < p->extents + p->n_extents; e++)
                if (e->partition_id != PARTITION_OUTCOMES &&
                    ((shard_bytes > 0 && p->usage.is_mixed) ||
                     is_scattered(e->n_bytes, e->n_rows, all_bytes)) &&
                    (shard_bytes == 0 || !is_short_lived(c, e, shard_bytes)))
                        n_bytes += e->n_bytes;
        return is_worth_sorting(c, n_bytes, all_bytes);
}

bool sort_finds_scattered(const struct cleaner *c, const struct pack *p) {
        return p->info.has_segment && has_scattered(c, p, /* shard_bytes= */ 0);
}

/* An estimate from the totals of the partitions, because the log has no rows to count. */
static bool log_is_scattered(const struct cleaner *c) {
        const struct state *state = c->shard->state;
        uint64_t all_bytes = 0, n_bytes = 0;

        MAP_FOREACH(&state->partitions, n)
                all_bytes += CONTAINER_OF(n, struct partition, by_id)->n_bytes;
        MAP_FOREACH(&state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (p->id != PARTITION_OUTCOMES &&
                    (is_scattered(p->n_bytes, p->n_batches, all_bytes) ||
                     (p->n_bytes < all_bytes / MANY_PARTITIONS &&
                      p->n_bytes / BULK_BATCH_BYTES < p->n_batches)))
                        n_bytes += p->n_bytes;
        }
        /* Scattered segments may follow any amount of bulk data. */
        return is_worth_sorting(c, n_bytes, MIN(all_bytes, SCATTERED_FRACTION * c->segment_bytes));
}

/* A mixed log counts only if most of it was written since the node started. A long, older log may
 * be that of an earlier release, and an upgrade must not start to rewrite all of it. */
static bool log_needs_sorting(const struct cleaner *c) {
        const struct shard *s = c->shard;

        return log_is_scattered(c) ||
               (!s->state->policies.is_enabled &&
                cleaner_unadopted_bytes(c, UINT64_MAX) <=
                        shard_log_bytes_since_open(s->log) +
                                2 * (s->checkpoint_bytes + c->segment_bytes) &&
                cleaner_finds_mixed_log(c));
}

/* ---- Space ---- */

static bool has_room(const struct cleaner *c, uint64_t n_bytes, bool is_held) {
        const struct shard *s = c->shard;
        uint64_t free_bytes, total_bytes;

        if (shard_log_is_below_reserve(s->log))
                return false;
        return io_space(s->io, s->dir, &free_bytes, &total_bytes) < 0 ||
               free_bytes >=
                       n_bytes + MAX(cleaner_floor_bytes(c) + SPARE_SEGMENTS * c->segment_bytes,
                                     is_held ? total_bytes / SPARE_DISK_FRACTION : 0);
}

/* Whether starting the cleaner would take the shard above log.max_bytes, which would delete messages to make room for rows. */
static bool rows_displace_messages(const struct cleaner *c) {
        const uint64_t max_bytes = retention_get_limits(c->shard->retention)->max_bytes;
        struct shard_log_stats stats;

        if (max_bytes == 0 || c->shard->state->policies.is_enabled)
                return false;
        shard_log_stats(c->shard->log, &stats);
        /* The size of the rows is an estimate. */
        return stats.n_bytes + cleaner_row_bytes(c) / 4 * 5 > max_bytes;
}

/* ---- Moving a scattered log to the store ---- */

/* Returns the last entry of the segments that will be more than twice log.checkpoint_size from the end of the log before
 * the open segment is full; 0 if there are none. */
static uint64_t old_index(const struct cleaner *c) {
        const struct shard_log *log = c->shard->log;
        uint64_t n_bytes = c->segment_bytes;

        for (size_t i = shard_log_n_segments(log); i > 1; i--) {
                struct shard_log_segment g;

                shard_log_segment(log, i - 2, &g);
                n_bytes += MIN(g.used_bytes, c->segment_bytes);
                if (n_bytes > 2 * c->shard->checkpoint_bytes)
                        return g.last_index;
        }
        return 0;
}

bool cleaner_finds_scatter(const struct cleaner *c) {
        const struct shard *s = c->shard;

        return c->config.sorts &&
               old_index(c) > MAX(shard_log_store(s->log)->last_index, s->state->log_start_index) &&
               log_needs_sorting(c) && !rows_displace_messages(c) &&
               has_room(c, 2 * cleaner_row_bytes(c), /* is_held= */ false);
}

/* The regular checkpoints would leave up to a segment more in the log, and even more after restarts. */
void sort_shorten_log(struct cleaner *c) {
        const uint64_t index = old_index(c);

        if (index != c->shortened_index)
                c->is_log_scattered = log_is_scattered(c);
        c->shortened_index = index;
        if (c->is_log_scattered && index > c->shard->previous_checkpoint_index &&
            c->flush_index == 0 && shard_is_writable(c->shard) && cleaner_finds_scatter(c))
                c->flush_index = index;
}

/* ---- Choosing a pack ---- */

static bool is_candidate(const struct pack *p) {
        return p->usage.is_known && (p->usage.is_scattered || p->usage.is_mixed) &&
               !p->usage.is_corrupt;
}

/* Whether a pack without a slot has held deleted messages for long enough. It sets the timer if that is yet to come. */
static bool is_old_and_due(struct cleaner *c, const struct pack *p) {
        return !p->info.slot.is_set && p->usage.is_known && !p->usage.is_corrupt &&
               cleaner_grouping(c) &&
               cleaner_has_come(c,
                                usec_add(cleaner_now(c),
                                         pack_deleted_left_usec(p,
                                                                shard_now_ms(c->shard),
                                                                c->config.within_usec)));
}

/* Whether somebody waits for the cleaner, or purged messages do. */
static bool is_awaited(const struct cleaner *c) {
        return c->status.is_cleaning || c->erase_usec > 0 || !list_is_empty(&c->tasks) ||
               c->urgent_index > shard_log_store(c->shard->log)->last_index;
}

/* While a transfer or a backup reads the old packs, each sorted one would take its space twice. The log's own link to an
 * adopted segment would look like a backup's. */
static bool must_wait(const struct cleaner *c, const struct pack *p) {
        const struct shard *s = c->shard;

        return c->plan.n_packs > 0 || c->plan.awaits_turn || is_awaited(c) || c->n_retired > 0 ||
               s->state->moved.seed || shard_log_is_dropping(s->log) ||
               shard_log_first_index(s->log) <= p->info.last_index || !cleaner_has_spare_memory(c);
}

bool sort_choose(struct cleaner *c) {
        const struct store *store = shard_log_store(c->shard->log);
        const usec_t now = io_now(c->shard->io);
        uint64_t shard_bytes = cleaner_unadopted_bytes(c, UINT64_MAX);
        unsigned n_examined = 0;

        /* The newest pack goes first, because it will be kept longest. */
        for (size_t i = store->n_packs; i > 0; i--) {
                struct pack *p = store->packs[i - 1];
                const bool is_due = is_old_and_due(c, p);

                shard_bytes += pack_disk_bytes(&p->info);
                if (!is_due && !(c->config.sorts && is_candidate(p)))
                        continue;
                if (now >= p->sort_usec) {
                        if (n_examined++ == PACKS_PER_TURN || must_wait(c, p)) {
                                cleaner_wake(c, usec_add(now, CLEANER_POLL_USEC / 4));
                                return false;
                        }
                        if ((is_due || has_scattered(c, p, shard_bytes)) &&
                            has_room(c,
                                     p->usage.live_bytes,
                                     pack_count_links(c->shard->io, p) > 1)) {
                                c->plan.at = i - 1;
                                c->sorts_to_delete = is_due;
                                c->plan.n_packs = 1;
                                c->plan.live_bytes = p->usage.live_bytes;
                                return true;
                        }
                        sort_defer(c, p);
                }
                cleaner_wake(c, p->sort_usec);
        }
        return false;
}

void sort_defer(const struct cleaner *c, struct pack *p) {
        p->sort_usec = usec_add(io_now(c->shard->io), c->config.within_usec / 8);
}

bool sort_must_stop(const struct cleaner *c) {
        return c->is_sorting &&
               (!(c->config.sorts || c->sorts_to_delete) || c->shard->state->moved.seed ||
                !has_room(c, 0, /* is_held= */ false));
}

/* ---- Yielding ---- */

/* Whether the current task is an adoption that no deletion depends on, and whose rows will still fit later. */
static bool adopts_only_to_sort(const struct cleaner *c) {
        const struct state *state = c->shard->state;

        return c->adoption && c->is_log_scattered && state->policies.n_exempt == 0 &&
               state->policies.n_deletions == 0 && state->log_start_index == 0 &&
               has_room(c, 2 * cleaner_unadopted_bytes(c, UINT64_MAX), /* is_held= */ false);
}

/* Whether the node's logs have grown faster than log.clean_rate since the last call. */
static bool notice_burst(struct cleaner *c, usec_t now) {
        const uint64_t n_before = c->logged_bytes;
        const usec_t passed_usec = MAX(now - c->logged_usec, (usec_t) 1);

        c->logged_usec = now;
        c->logged_bytes = 0;
        if (c->config.cleaners)
                LIST_FOREACH(c->config.cleaners, other, struct cleaner, link)
                        if (other->shard->log)
                                c->logged_bytes += shard_log_bytes_since_open(other->shard->log);
        return c->logged_bytes > n_before && (c->logged_bytes - n_before) / passed_usec >
                                                     c->config.bytes_per_second / USEC_PER_SEC;
}

/* A step takes longer if it competes for the disk or a processor, so the pauses grow with the load. */
usec_t sort_pause_usec(struct cleaner *c) {
        const usec_t now = io_now(c->shard->io);

        if (c->config.bytes_per_second == 0 || is_awaited(c) ||
            !(c->is_sorting || adopts_only_to_sort(c)))
                return 0;
        return MIN((now - c->step_usec) *
                           (notice_burst(c, now) ? BURST_PAUSE_FACTOR : PAUSE_FACTOR),
                   PAUSE_USEC_MAX);
}

/* ---- Status ---- */

struct sort_backlog cleaner_sort_backlog(const struct cleaner *c) {
        const struct store *store = shard_log_store(c->shard->log);
        struct sort_backlog b = {};

        if (shard_is_leader(c->shard) && cleaner_finds_scatter(c))
                b.pending_bytes = cleaner_unadopted_bytes(c, old_index(c));
        if (c->adoption && c->config.sorts && c->is_log_scattered)
                b.pending_bytes =
                        MAX(b.pending_bytes,
                            cleaner_unadopted_bytes(c, c->shard->previous_checkpoint_index));

        for (size_t i = 0; i < store->n_packs; i++) {
                const struct pack *p = store->packs[i];

                if (!(p->usage.is_known ? p->usage.is_scattered || p->usage.is_mixed
                                        : sort_finds_scattered(c, p) || cleaner_finds_mixed(c, p)))
                        continue;
                if (c->config.sorts && p->sort_usec == 0)
                        b.pending_bytes += pack_disk_bytes(&p->info);
                else
                        b.deferred_bytes += pack_disk_bytes(&p->info);
        }
        return b;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Limits the disk space that the cleaner takes before it frees any (I7 and I8 of cleaner.h). */
#include "drmqd/core/shard/cleaner/cleaner-internal.h"

#include "base/bug.h"

/* cleaner_lasting_bytes() checks this many packs for links. */
#define SAMPLE_PACKS 16u

/* ---- Packs that a split has linked into several shards ---- */

static bool has_messages_of(const struct pack *p, const struct state *state) {
        for (size_t i = 0; i < p->n_extents; i++)
                if (p->extents[i].partition_id != PARTITION_OUTCOMES &&
                    state_partition(state, p->extents[i].partition_id))
                        return true;
        return false;
}

/* Whether the cleaner has yet to unlink a pack that it has replaced. */
static bool is_unlinking(const struct cleaner *c) {
        return c->n_retired > 0 || c->must_sweep || c->phase == CLEANER_SWEEPING;
}

/* Counts the links that @other has to the packs of @c. Returns whether @c must wait for it. */
static bool compare_stores(struct cleaner *c, const struct cleaner *other) {
        const struct store *own = shard_log_store(c->shard->log);
        const struct store *store = shard_log_store(other->shard->log);
        bool is_related = false;

        for (size_t i = 0, at = 0; i < store->n_packs; i++) {
                struct pack *p = store_match(own, &at, &store->packs[i]->info);

                if (p)
                        p->n_sharers++;
                is_related = is_related || p;
        }
        if (!is_related)
                return false;

        for (size_t i = 0, at = 0; i < store->n_packs; i++)
                if (!store_match(own, &at, &store->packs[i]->info) &&
                    has_messages_of(store->packs[i], c->shard->state))
                        return true;
        return other->rewrite || is_unlinking(other);
}

void cleaner_find_shared(struct cleaner *c, struct clean_situation *x) {
        const struct store *own = shard_log_store(c->shard->log);

        for (size_t i = 0; i < own->n_packs; i++)
                own->packs[i]->n_sharers = 0;
        if (!c->config.cleaners || BUG(SPLIT_CLEANS_AHEAD))
                return;

        /* A parent that still has the seed would copy the child's messages too. */
        x->is_ahead = c->shard->state->moved.seed || c->n_retired > 0;
        LIST_FOREACH(c->config.cleaners, other, struct cleaner, link)
                if (other != c && other->shard->log)
                        x->is_ahead |= compare_stores(c, other);
        for (size_t i = 0; i < own->n_packs; i++)
                x->has_shared |= own->packs[i]->n_sharers > 0;
}

void cleaner_wake_waiting(struct cleaner *c) {
        if (!c->config.cleaners)
                return;
        LIST_FOREACH(c->config.cleaners, other, struct cleaner, link)
                if (other != c && other->plan.awaits_turn)
                        cleaner_wake(other, 0);
}

/* ---- Packs that backups and readers hold ---- */

uint64_t cleaner_floor_bytes(const struct cleaner *c) {
        struct shard_log_stats stats;

        shard_log_stats(c->shard->log, &stats);
        return 2 * stats.reserve_bytes;
}

/* Whether a child may be linking the packs, or another shard has yet to unlink those that it has replaced. */
static bool may_have_passing_links(const struct cleaner *c) {
        if (c->config.cleaners)
                LIST_FOREACH(c->config.cleaners, other, struct cleaner, link)
                        if (other != c && is_unlinking(other))
                                return true;
        return c->shard->state->moved.seed;
}

static bool is_tight(const struct cleaner *c, uint64_t n_bytes) {
        uint64_t free_bytes, total_bytes;

        return io_space(c->shard->io, c->shard->dir, &free_bytes, &total_bytes) >= 0 &&
               total_bytes > 0 && free_bytes < n_bytes + cleaner_floor_bytes(c);
}

bool cleaner_has_ample_space(const struct cleaner *c, uint64_t n_bytes) {
        return !shard_log_is_below_reserve(c->shard->log) && !is_tight(c, n_bytes);
}

bool cleaner_awaits_drop(const struct cleaner *c) {
        return shard_log_is_dropping(c->shard->log) && is_tight(c, 2 * c->segment_bytes);
}

int cleaner_check_space(const struct cleaner *c) {
        const struct shard *s = c->shard;
        struct pack *const *packs = shard_log_store(s->log)->packs + c->plan.at;

        if (!is_tight(c, c->plan.live_bytes))
                return 0;
        if (c->n_retired > 0)
                return -EAGAIN;
        for (size_t i = 0; i < c->plan.n_packs; i++) {
                /* The log has a link of its own until it has dropped an adopted segment. */
                if (shard_log_first_index(s->log) <= packs[i]->info.last_index ||
                    shard_log_is_dropping(s->log))
                        continue;
                if (pack_count_links(s->io, packs[i]) > 1 + packs[i]->n_sharers)
                        return may_have_passing_links(c) ? -EAGAIN : -EMLINK;
        }
        return 0;
}

/* ---- Estimates ---- */

uint64_t cleaner_row_bytes(const struct cleaner *c) {
        const struct state *state = c->shard->state;
        struct shard_log_stats stats;
        uint64_t n_batches = 0;

        MAP_FOREACH(&state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (p->id != PARTITION_OUTCOMES && p->n_batches > 0)
                        n_batches += partition_live_bytes(state, p) /
                                     MAX(p->n_bytes / p->n_batches, UINT64_C(1));
        }
        shard_log_stats(c->shard->log, &stats);
        return (uint64_t) ((unsigned __int128) n_batches * PACK_ROW_BYTES *
                           (stats.n_bytes - stats.store_bytes) / (stats.n_bytes ?: 1));
}

uint64_t cleaner_lasting_bytes(const struct cleaner *c) {
        const struct store *store = shard_log_store(c->shard->log);
        const size_t n = MIN(store->n_packs, (size_t) SAMPLE_PACKS);
        uint64_t held_bytes = 0;

        for (size_t i = 0; i < n; i++) {
                const struct pack *p = store->packs[i * store->n_packs / n];

                if (pack_count_links(c->shard->io, p) > 1)
                        held_bytes += pack_disk_bytes(&p->info);
        }
        return cleaner_row_bytes(c) + held_bytes * store->n_packs / (n ?: 1);
}

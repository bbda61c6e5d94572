/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/shard/lag.h"

#include "log/store/store.h"

static uint64_t count_cold(const struct partition *p,
                           struct offsets *done,
                           uint64_t offset,
                           uint64_t end,
                           int64_t now_ms) {
        uint64_t n = 0;

        for (size_t i = cold_extent_index(p, offset);
             i < p->cold.n_extents && p->cold.extents[i]->first_offset < end;
             i++) {
                const struct cold_extent *e = p->cold.extents[i];

                if (e->max_expires_ms > now_ms)
                        n += partition_count_live(p,
                                                  done,
                                                  MAX(offset, e->first_offset),
                                                  MIN(end, e->next_offset),
                                                  now_ms);
        }
        return n;
}

static uint64_t
count(const struct shard *s, const struct partition *p, struct offsets *done, uint64_t offset) {
        const struct store *store = shard_log_store(s->log);
        const int64_t horizon_ms = s->state->policies.expiry_horizon_ms;
        const int64_t now_ms = MAX(io_wall_ms(s->io), horizon_ms);
        const uint64_t evicted_offset = store_evicted_offset(store, p->id);
        uint64_t stored_end = store_next_offset(store, p->id), n = 0;

        /* Only compaction and expiry remove messages without a trace in the state. */
        if (offset >= stored_end || (p->policy.horizons.offset == 0 && horizon_ms <= 0))
                return partition_count_live(p, done, offset, UINT64_MAX, now_ms);

        if (offset < evicted_offset) {
                n = count_cold(p, done, offset, evicted_offset, now_ms);
                offset = evicted_offset;
        }
        for (size_t i = store_find(store, p->id, offset); i < store->n_packs; i++) {
                const struct pack_extent *e = pack_extent(store->packs[i], p->id);
                uint64_t n_live;

                if (store->packs[i]->health == PACK_UNREADABLE) {
                        stored_end = offset;
                        break;
                }
                if (!e || e->next_offset <= offset)
                        continue;
                n_live = partition_count_live(
                        p, done, MAX(offset, e->first_offset), e->next_offset, now_ms);
                if (e->max_expires_ms > now_ms)
                        n += e->n_lost > 0 ? n_live : MIN(n_live, e->n_records);
                offset = MAX(offset, e->next_offset);
        }
        return n + partition_count_live(p, done, stored_end, UINT64_MAX, now_ms);
}

uint64_t shard_group_lag(const struct shard *s, struct group *g) {
        const uint64_t n = count(s, g->partition, &g->done, g->first_offset);

        /* A message that a member holds is unfinished even if it has expired meanwhile. */
        return MAX(n - MIN(n, group_n_cancelled_ahead(g)),
                   g->n_leased + g->n_waiting[WAITING_DYING]);
}

uint64_t shard_offset_lag(const struct shard *s, const struct partition *p, uint64_t offset) {
        return p ? count(s, p, /* done= */ NULL, offset) : 0;
}

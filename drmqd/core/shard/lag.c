/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/shard/lag.h"

#include "log/store/store.h"

int64_t shard_expiry_ms(const struct shard *s) {
        return MAX(!s->clock || clock_is_sure(s->clock) ? shard_now_ms(s) : 0,
                   s->state->policies.expiry_horizon_ms);
}

static int64_t report_ms(const struct shard *s) {
        return MAX(io_wall_ms(s->io), s->state->policies.expiry_horizon_ms);
}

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

static uint64_t count(const struct shard *s,
                      const struct partition *p,
                      struct offsets *done,
                      uint64_t offset,
                      int64_t now_ms) {
        const struct store *store = shard_log_store(s->log);
        const int64_t horizon_ms = s->state->policies.expiry_horizon_ms;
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

                if (store_may_have_lost(store, i, p->id)) {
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

struct job_counts shard_job_counts(const struct shard *s, struct group *g) {
        const int64_t now_ms = report_ms(s);

        return group_count_jobs(
                g, count(s, g->partition, &g->done, g->first_offset, now_ms), now_ms);
}

uint64_t shard_offset_lag(const struct shard *s, const struct partition *p, uint64_t offset) {
        return p ? count(s, p, /* done= */ NULL, offset, report_ms(s)) : 0;
}

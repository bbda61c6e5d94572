/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/checkers/check-store.h"

#include <inttypes.h>

#include "drmqd/core/node/core.h"
#include "log/read/store-read.h"

static bool pack_has_purged(const struct shard *s, const struct pack *p) {
        _cleanup_(pack_cursor_done) struct pack_cursor c = { .io = s->io, .pack = p };
        struct pack_row row;

        for (size_t i = 0; i < p->n_extents; i++)
                for (pack_cursor_begin(&c, p->extents + i); pack_cursor_next(&c, &row) > 0;)
                        if (state_batch_fate(s->state,
                                             row.partition_id,
                                             row.base_offset,
                                             row.next_offset - 1,
                                             row.expires_at_ms) == BATCH_ERASE)
                                return true;
        return false;
}

static bool log_has_purged(const struct shard *s) {
        _cleanup_(log_scan_freep) struct log_scan *scan = NULL;
        struct entry e;

        if (shard_log_scan(s->log,
                           shard_log_first_index(s->log),
                           MIN(s->state->index, shard_log_written_index(s->log)),
                           ENTRY_VERIFY_HEADER,
                           &scan) < 0)
                return true;

        while (log_scan_next(scan, &e) > 0)
                for (const struct entry_slice *x = e.slices; x < e.slices + e.n_slices; x++) {
                        const struct batch_header *h = (const struct batch_header *) x->batch;

                        if (state_batch_fate(s->state,
                                             x->partition_id,
                                             x->base_offset,
                                             x->base_offset + be32_get(h->last_offset_delta),
                                             x->expires_at_ms) == BATCH_ERASE)
                                return true;
                }
        return false;
}

bool sim_store_is_erased(const struct broker *b) {
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];
                const struct store *store = shard_log_store(s->log);

                if (s->number == SHARD_METADATA || !s->state->policies.is_enabled)
                        continue;
                for (size_t k = 0; k < store->n_packs; k++)
                        if (pack_has_purged(s, store->packs[k]))
                                return false;
                if (log_has_purged(s))
                        return false;
        }
        return true;
}

/* Returns the first offset in the store that should have a batch and has none, or UINT64_MAX. */
static uint64_t find_missing(const struct shard *s, const struct partition *p) {
        const struct store *store = shard_log_store(s->log);
        /* The gaps of a mirror and the batches that have expired cannot be told from the state. */
        const bool may_remove = p->mirror_gate != GATE_NONE ||
                                s->state->policies.expiry_horizon_ms > 0 ||
                                store_partition(store, p->id)->compacted_offset > 0 ||
                                p->policy.policy.values[POLICY_CLEANUP] == CLEANUP_COMPACT;

        for (uint64_t offset = partition_next_live(p, store_evicted_offset(store, p->id));
             offset < store_next_offset(store, p->id);) {
                _cleanup_(read_result_done) struct read_result result = { 0 };
                const struct store_query q = { .partition_id = p->id,
                                               .what = PACK_KEY_OFFSET,
                                               .key = offset,
                                               .limit_offset = UINT64_MAX,
                                               .max_bytes = 1U << 20U };

                if (store_read(s->io, store, &q, &result) <= 0)
                        return offset;
                for (size_t i = 0; i < result.n_slices; i++) {
                        struct batch_view v;

                        if (batch_view_init(result.slices[i].batch.data,
                                            result.slices[i].batch.size,
                                            &v) < 0)
                                return offset;
                        if (v.n_records == 0 && !may_remove &&
                            offset < (uint64_t) batch_next_offset(&v))
                                return offset;
                        offset = partition_next_live(p,
                                                     MAX(offset, (uint64_t) batch_next_offset(&v)));
                }
        }
        return UINT64_MAX;
}

/* I1 of log/store/store.h */
static bool siblings_are_disjoint(const struct store *s) {
        for (size_t i = 0; i < s->n_packs; i++)
                for (size_t k = 0; k < s->packs[i]->n_extents; k++)
                        if (store_sibling_has(s, i, s->packs[i]->extents[k].partition_id))
                                return false;
        return true;
}

bool sim_store_judge(const struct broker *b, struct sim_verdict *verdict) {
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];
                const struct store *store = shard_log_store(s->log);

                if (!siblings_are_disjoint(store)) {
                        if (verdict)
                                sim_violation(verdict,
                                              "store",
                                              "two siblings on node %" PRIu64
                                              " have the same partition",
                                              s->node_id);
                        return false;
                }
                for (size_t k = 0; k < store->n_partitions; k++) {
                        const struct partition *p =
                                state_partition(s->state, store->partitions[k].id);
                        const uint64_t offset =
                                p && p->id != PARTITION_OUTCOMES ? find_missing(s, p) : UINT64_MAX;

                        if (verdict && p && p->id != PARTITION_OUTCOMES)
                                sim_checked(verdict, "store");
                        if (offset == UINT64_MAX)
                                continue;
                        if (verdict)
                                sim_violation(verdict,
                                              "store",
                                              "offset %" PRIu64 " of partition %" PRIu64
                                              " is not deleted, but node %" PRIu64
                                              " cannot read it",
                                              offset,
                                              p->id,
                                              s->node_id);
                        return false;
                }
        }
        return true;
}

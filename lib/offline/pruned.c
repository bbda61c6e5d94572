/* SPDX-License-Identifier: Apache-2.0 */
#include "offline/pruned.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "catalog/catalog.h"
#include "log/store/store.h"
#include "offline/recover.h"

/* Returns the offset up to which the store's evictions can be recorded in the state. */
static uint64_t cold_end(const struct store *store, const struct partition *p) {
        return MAX(p->cold.cold_offset,
                   MIN(store_evicted_offset(store, p->id), partition_stable_offset(p)));
}

bool pruned_has_unlisted(const struct store *store, const struct state *s) {
        MAP_FOREACH(&s->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (store_evicted_offset(store, p->id) > partition_upload_offset(p))
                        return true;
        }
        return false;
}

static int warn_of_loss(const struct state *metadata,
                        const struct store *store,
                        const struct partition *p,
                        const struct catalog *catalog,
                        void (*warn)(const char *text)) {
        const struct topic_partition *tp = state_topic_partition(metadata, p->id);
        const struct partition *saved = catalog ? state_partition(catalog->state, p->id) : nullptr;
        const uint64_t end = store_evicted_offset(store, p->id);
        const uint64_t first =
                MAX(partition_upload_offset(p),
                    saved ? MIN(partition_upload_offset(saved), cold_end(store, p)) : 0);
        _cleanup_(mem_freep) char *text = nullptr;

        if (!warn || !tp || first >= end)
                return 0;
        text = mem_asprintf("%s/%" PRIu32 ": offsets %" PRIu64 " to %" PRIu64
                            " were only in cold storage, and are lost%s",
                            tp->topic->name,
                            tp->number,
                            first,
                            end - 1,
                            catalog ? "" : " unless --from-bucket finds them");
        if (!text)
                return -ENOMEM;
        warn(text);
        return 0;
}

/* I1 */
static int write_evictions(const struct store *store,
                           const struct state *s,
                           struct catalog *catalog,
                           struct byte_writer *w) {
        _cleanup_(mem_freep) struct cold_extent *ranges =
                new(struct cold_extent, s->partitions.n_nodes + 1);
        size_t n_ranges = 0;

        if (!ranges)
                return -ENOMEM;
        MAP_FOREACH(&s->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                const uint64_t end = cold_end(store, p);
                const uint64_t evicted = MIN(store_evicted_offset(store, p->id), end);

                if (end > p->cold.cold_offset)
                        cold_write_skip(w, p->id, p->cold.cold_offset, end);
                if (evicted > p->cold.local_offset)
                        cold_write_evict(w, p->id, evicted);
                if (end > partition_upload_offset(p))
                        ranges[n_ranges++] =
                                (struct cold_extent){ .partition_id = p->id,
                                                      .first_offset = partition_upload_offset(p),
                                                      .next_offset = end,
                                                      .last_time_ms = p->last_append_ms };
        }
        return catalog ? catalog_link_ranges(catalog, s, ranges, n_ranges, w) : 0;
}

/* I3 */
static int save_manifest(struct io *io, const char *dir, uint64_t shard, const struct state *s) {
        _cleanup_(store_unrefp) struct store *old = nullptr, *next = nullptr;
        int r = store_open(io, dir, shard, &old);

        if (r >= 0)
                r = store_copy(old, &next);
        if (r < 0)
                return r;
        for (struct store_partition *x = next->partitions;
             x < next->partitions + next->n_partitions;
             x++) {
                const struct partition *p = state_partition(s, x->id);

                if (p)
                        x->evicted_offset = MIN(x->evicted_offset, cold_end(old, p));
        }
        return store_save(io, dir, next);
}

int pruned_settle(struct io *io,
                  const char *path,
                  uint64_t shard,
                  struct catalog *catalog,
                  void (*warn)(const char *text)) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(path, shard);
        _cleanup_(state_freep) struct state *metadata = nullptr, *s = nullptr;
        _cleanup_(store_unrefp) struct store *store = nullptr;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        int r;

        r = dir ? store_open_manifest(io, dir, shard, &store) : -ENOMEM;
        if (r < 0 || store->pruned_index == 0)
                return MIN(r, 0);
        r = recover_load_state(io, path, 0, &metadata) ?: recover_load_state(io, path, shard, &s);
        if (r != 0)
                return r;

        MAP_FOREACH(&s->partitions, n) {
                r = warn_of_loss(
                        metadata, store, CONTAINER_OF(n, struct partition, by_id), catalog, warn);
                if (r < 0)
                        return r;
        }
        policy_write_enable(&w); /* a shard with a store must have policies enabled */
        r = write_evictions(store, s, catalog, &w) ?: byte_writer_result(&w);
        if (r >= 0)
                r = recover_append(io, path, shard, s->time_ms, &w);
        return r < 0 ? r : save_manifest(io, dir, shard, s);
}

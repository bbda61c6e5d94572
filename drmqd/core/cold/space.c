/* SPDX-License-Identifier: Apache-2.0 */
/* How short of disk space a shard is, and what follows from that for the size of its objects. */
#include "drmqd/core/cold/chores.h"

#define OBJECT_BYTES_MIN (UINT64_C(4) << 10)
/* Space is low if the disk has room for fewer objects than this. */
#define SPARE_OBJECTS 4u
/* An object takes at most this fraction of log.max_bytes, so that uploads begin well before the limit. */
#define OBJECTS_PER_LIMIT 8u

enum space tiering_space(const struct tiering *t) {
        const uint64_t max_bytes = t->broker->shard_config.retention.max_bytes;
        const struct shard *s = t->shard;
        struct shard_log_stats stats;

        shard_log_stats(s->log, &stats);
        if (stats.is_below_reserve || shard_lacks_room(s) || retention_is_full(s->retention))
                return SPACE_EXHAUSTED;
        if (s->short_of_space[ROOM_ORDINARY].n > 0 ||
            (max_bytes > 0 && stats.n_bytes > max_bytes / 2) ||
            (stats.free_bytes > 0 &&
             stats.free_bytes <
                     2 * stats.reserve_bytes + SPARE_OBJECTS * tiering_config(t).object_bytes))
                return SPACE_LOW;
        return SPACE_AMPLE;
}

uint64_t tiering_object_bytes(const struct tiering *t) {
        const uint64_t max_bytes = t->broker->shard_config.retention.max_bytes ?: UINT64_MAX;
        struct shard_log_stats stats;
        uint64_t n;

        shard_log_stats(t->shard->log, &stats);
        n = MIN(max_bytes / OBJECTS_PER_LIMIT, (stats.free_bytes ?: UINT64_MAX) / SPARE_OBJECTS);
        return MAX(MIN(n, tiering_config(t).object_bytes), OBJECT_BYTES_MIN);
}

uint64_t partition_bytes_between(const struct partition *p, uint64_t from, uint64_t to) {
        from = MAX(from, p->first_offset);
        return from < to ? partition_bytes_below(p, to) - partition_bytes_below(p, from) : 0;
}

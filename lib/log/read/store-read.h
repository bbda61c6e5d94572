/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Reads the batches of one partition from the store. */

#include "log/read/reader.h"
#include "log/store/store.h"

struct store_query {
        uint64_t partition_id;
        enum pack_key what;
        uint64_t key;
        uint64_t limit_offset;      /* batches from here on are not returned */
        size_t max_bytes;           /* as in shard_log_read(); a search by time returns one batch */
        bool skips_evicted;         /* a search by time that has found nothing in the bucket */
        bool loads_around;          /* log/read/around.h */
        struct pack_cursor *cursor; /* keeps a pack open for the next query; may be NULL */
};

static inline struct log_read_slice store_slice_of(const struct pack_row *row, struct slice bytes) {
        return (struct log_read_slice){
                .index = row->index,
                .term = row->term,
                .base_offset = row->base_offset,
                .append_time_ms = row->append_time_ms,
                .not_before_ms = row->not_before_ms,
                .expires_at_ms = row->expires_at_ms,
                .priority = row->priority,
                .batch = bytes,
        };
}

/* Reads batches of a partition. By offset, the slices are dense from the key on: a removed range is
 * returned as an empty batch. A search by time skips removed and corrupt batches. Blocks.
 * Return: 1; 0 the store has nothing there, so ask the Raft log; -EBADMSG the offset is corrupt or lost;
 * -EREMOTE the offset is evicted, or the first match may be (I5 of store.h); -ENOMEM, -EMFILE, …. */
int store_read(struct io *io,
               const struct store *s,
               const struct store_query *q,
               struct read_result *result);
/* Whether store_read() would return -EREMOTE. */
bool store_query_is_evicted(const struct store *s, const struct store_query *q);
/* Like store_read(), but reads one extent of an object in the bucket, through the files of @io. All of the
 * offsets below q->limit_offset that have no row in it were removed. If @e is NULL, they all were.
 * An error ends the read, and is returned only if nothing was read before it.
 * @may_lose: treat corruption as a lost range
 * Return: 1; 0 no batch matches; -EBADMSG a recorded lost range; -EILSEQ corruption; the errors of @io. */
int store_read_object(struct io *io,
                      struct pack *p,
                      const struct pack_extent *e,
                      bool may_lose,
                      const struct store_query *q,
                      struct read_result *result);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A copy of the logged decisions that say which messages of a shard are deleted. The cleaner makes it from
 * the applied state (state/topics/policy.h), because its jobs cannot look at the state itself. Rules apply only to
 * batches of entries that the state had applied by then.
 */

#include "log/store/store.h"

struct entry;

struct store_range {
        uint64_t first, end;
};

struct store_rule {
        uint64_t partition_id;
        uint64_t purge_offset;
        uint64_t
                evicted_offset; /* the ranges include the offsets below it, which are in the bucket */
        bool thins_batches;     /* see store_rules_thin() */
        uint64_t digest;        /* a sum of hashes, over this rule and those before it */
        size_t first_range, n_ranges; /* its deleted offsets: ascending, and they do not overlap */
        /* These are used only between replicas (log/store/gaps.h). compacted_offset and
         * tombstone_offset come from the leader's store. */
        uint64_t compacted_offset, tombstone_offset;
        struct store_range compared;
};

/* Zero-initialized is empty. A partition without a rule has been dropped. */
struct store_rules {
        int64_t expiry_horizon_ms;
        bool (*has_texts)(const struct entry *e); /* for pack_notes.has_texts; may be NULL */
        struct store_rule *rules;
        size_t n_rules, n_rules_allocated;
        struct store_range *ranges;
        size_t n_ranges, n_ranges_allocated;
};

void store_rules_done(struct store_rules *rules);
/* Both append in ascending order. A range belongs to the last partition. Return: 0; -ENOMEM. */
int store_rules_add_partition(struct store_rules *rules, uint64_t id, uint64_t purge_offset);
int store_rules_add_range(struct store_rules *rules, uint64_t first, uint64_t end);
/* Adds the offsets below @offset, which are in the bucket, as the first range of the last partition. */
int store_rules_add_evicted(struct store_rules *rules, uint64_t offset);

/* @to: is empty. Return: 0; -ENOMEM. */
int store_rules_copy(const struct store_rules *from, struct store_rules *to);
/* For another replica; drmq-protocol(7) specifies the format. Beyond @max_bytes, each partition keeps only its first
 * ranges, which merely frees less. Return: 0; -ENOMEM. */
int store_rules_encode(const struct store_rules *rules, size_t max_bytes, struct byte_writer *w);
/* @rules: is empty, and must be freed after an error too. Return: 0; -EBADMSG; -ENOMEM. */
int store_rules_decode(const uint8_t *p, size_t n, struct store_rules *rules);

/* Raises the evicted offsets of @s to those of the rules. Returns whether any has changed. */
bool store_rules_evict(const struct store_rules *rules, struct store *s);

/* Returns NULL if the partition has been dropped. */
const struct store_rule *store_rule(const struct store_rules *rules, uint64_t partition_id);
/* The number of deleted offsets from @first up to, but not including, @end. */
uint64_t store_rules_count_dead(const struct store_rules *rules,
                                uint64_t partition_id,
                                uint64_t first,
                                uint64_t end);
/* Whether a message of the row may still be served. */
bool store_rules_keep(const struct store_rules *rules, const struct pack_row *row);
/* Whether a rewrite should remove the deleted messages from the row's batch. It does so in a work queue if they are at
 * least half of it, so that one unfinished job does not keep a large batch. */
bool store_rules_thin(const struct store_rules *rules, const struct pack_row *row);

/* Returns a number that changes if more of the pack may be deleted. Its cost does not grow with the
 * number of extents. @usage is the result of the previous count. */
uint64_t store_rules_digest(const struct store_rules *rules,
                            const struct pack *p,
                            const struct pack_usage *usage);
/* Brings @usage up to date for the cursor's pack. Reads rows only of extents that are partly deleted, and
 * only if the rules for this pack have changed. Blocks. Return: 0; errors of pack_cursor_next(). */
int pack_count_usage(struct pack_cursor *c,
                     const struct store_rules *rules,
                     struct pack_usage *usage);

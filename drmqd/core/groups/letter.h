/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Builds a dead letter: a batch with a copy of one message, and headers that describe its failure
 * (state/groups/dead-letter.h). */

#include "batch/builder.h"
#include "drmqd/core/shard/shard.h"
#include "log/read/reader.h"
#include "state/groups/dead-letter.h"
#include "state/groups/leases/failures.h"

struct letter_facts {
        const char *why, *group, *topic;
        uint32_t partition;
        uint64_t partition_id; /* optional */
        bool is_raw;           /* the record's value is a batch that cannot be decoded */
        uint64_t last_offset;  /* of that batch */
        uint32_t n_deliveries, n_failures;
        int64_t time_ms;
        const struct log_read_slice *source; /* the batch that holds the message */
        const struct failure *failure;       /* optional */
};

/* It uses only its arguments, so a job can call it.
 * Return: 0; -ENOMEM; another error of builder_append() or builder_seal(). */
int letter_pack(const struct letter_facts *facts, const struct record *record, struct slice *ret);

/* The parsed headers of a dead letter. They point into the record. */
struct letter_contents {
        uint32_t partition;
        uint64_t partition_id; /* 0: unknown */
        uint64_t offset;
        uint32_t n_deliveries, n_failures;
        int64_t time_ms;
        uint64_t ttl_ms; /* 0: none */
        uint8_t priority;
        bool is_raw, has_status;
        uint32_t exit_status;
        const uint8_t *text; /* the standard error or the reason */
        size_t n_text;
        uint32_t n_own_headers; /* the first ones, which the message had */
};

/* Anyone who may write to the topic can send a letter, so any header may be missing or wrong. Without an origin,
 * a letter stands for itself: its offset in partition number @partition. */
void letter_parse(const struct record *record, uint32_t partition, struct letter_contents *ret);
/* Packs the message that a letter holds. Return: as letter_pack(). */
int letter_restore(const struct record *record, const struct letter_contents *c, struct slice *ret);

/* Returns an entry that appends @letter to partition @target and applies @operations, or NULL if memory ran
 * out. Takes both. The letter is in the shard's head, so the caller must propose the entry at once. */
struct proposal *letter_proposal(struct shard *s,
                                 uint64_t target,
                                 struct slice letter,
                                 struct byte_writer *operations,
                                 int64_t time_ms);

struct addressed_letter {
        uint64_t target;
        struct slice batch;
};
/* Like letter_proposal() for @n letters, which it copies. It takes only @operations. */
struct proposal *letters_proposal(struct shard *s,
                                  const struct addressed_letter *letters,
                                  unsigned n,
                                  struct byte_writer *operations,
                                  int64_t time_ms);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Builds one log entry from the messages of many schedules and their new statuses. */

#include "drmqd/core/node/core.h"

enum firing_kind {
        FIRING_OCCURRENCE, /* a message for status.last_ms */
        FIRING_RUN,        /* a message that a user asked for */
        FIRING_STATUS,     /* no message */
        FIRING_SKIP,       /* no message, because the previous job is unfinished */
        FIRING_FORGET,     /* the schedule is gone */
};

struct firing_item {
        enum firing_kind kind;
        uint64_t id;
        const struct schedule *schedule; /* valid until firing_build() returns */
        struct schedule_status status;
        uint64_t n_missed;
        int64_t ttl_ms; /* set by firing_add() */
};

/* Zero-initialize it. */
struct firing {
        struct firing_item *items;
        size_t n_items, n_items_allocated, message_bytes;
        uint64_t call; /* of a run; 0: none */

        struct firing_batch {
                uint64_t partition_id, base_offset;
                uint8_t priority;
                int64_t expires_at_ms;
                struct slice data;
                struct traffic traffic;
        } * batches;
        size_t n_batches, n_batches_allocated;
};

void firing_done(struct firing *f);
bool firing_is_full(const struct firing *f);
/* Return: 0; -ENOMEM. */
int firing_add(struct firing *f, const struct firing_item *item);
/* Proposes what must be in the log before the messages. Return: 0; -ENOMEM. */
int firing_prepare(const struct firing *f, struct broker *b, struct shard *s);
/* Assigns offsets and returns the proposal, which must be the shard's next one. NULL: no memory. */
struct proposal *firing_build(struct firing *f, struct broker *b, struct shard *s, int64_t time_ms);
/* Counts the messages of a committed entry as produced. */
void firing_count(const struct firing *f, struct metrics *m);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * SQS queues. Shard 0 stores a queue's attributes with its topic (base/queue-config.h). The leader of each
 * partition's shard derives the rules of the group QUEUE_GROUP from them, and logs those.
 *
 *  I1  The rules override what members ask for, and the stored settings of the group's name. A rate and a
 *      concurrency still apply.
 *  I2  A group with rules has no breaker, and a failed message returns after the lease time.
 *  I3  With QUEUE_TRIES_UNLIMITED no message becomes a dead letter, not even a rejected one.
 *
 * Rules that are logged from feature level 9 on are "exact". They follow SQS in three more ways:
 *
 *  I4  A message whose lease has run out is ready, even after its last attempt. Its token can still hold or
 *      delete it. It becomes a dead letter only when it would be leased again.
 *  I5  In a FIFO queue, a delayed message blocks the later ones of its key.
 *  I6  In a FIFO queue, a member whose name begins with QUEUE_MEMBER_PREFIX gets the next messages of a key
 *      together with the first. Other members may work in parallel, so they get one at a time.
 *
 * From feature level 10 on, the rules of a FIFO queue are also "prompt":
 *
 *  I7  A message waits only for the earlier ones of its key. If it is returned, it can be leased again while later
 *      ones are still leased.
 *
 * GROUP_OP_QUEUE holds a partition id and the rules: lease ms, tries, flags (u8: 1 FIFO, 2 exact, 4 prompt). It creates a
 * missing group at the first offset, unless the name has a committed offset there. The checkpoint section holds the
 * number of groups with rules, and for each its id and the rules.
 */

#include "base/bytes.h"
#include "base/queue-config.h"

#define QUEUE_TRIES_UNLIMITED UINT32_MAX

struct state;
struct topic;

struct queue_rules {
        uint32_t lease_ms; /* 0: the group has no rules */
        uint32_t tries;
        bool is_fifo;
        bool is_exact;
        bool is_prompt;
};

/* These take the state of shard 0. */

/* Returns the queue that takes the dead letters of @t, or NULL if it has no policy or that queue is gone. */
const struct topic *queue_dead_target(const struct state *metadata, const struct topic *t);
/* @t must be an active queue. */
struct queue_rules queue_rules_of(const struct state *metadata, const struct topic *t);

bool queue_rules_equal(const struct queue_rules *a, const struct queue_rules *b);
void queue_write_rules(struct byte_writer *w, uint64_t partition_id, const struct queue_rules *r);
/* Returns false if the rules are truncated or out of range. */
bool queue_rules_read(struct byte_reader *b, struct queue_rules *ret);

/* ---- For the rest of lib/state ---- */

bool queues_are_used(const struct state *s);
void queues_encode(const struct state *s, struct byte_writer *w);
int queues_decode(struct state *s, struct byte_reader *b);

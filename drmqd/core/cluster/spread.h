/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Chooses the shard to split if moves of whole shards (balance.h) would leave the nodes uneven, and the
 * partitions that leave it. These functions are pure.
 *
 *  I1  A shard is split only if a node is a fifth off the mean, and a part of the shard could move to even it out.
 *  I2  A shard that has a replica on every node is split only for a substantial load that lasts.
 *  I3  Shards are never merged, so a split must take a tenth of a node's share, and the class must have room.
 */

#include "drmqd/core/cluster/balance.h"

/* Partitions that stay together. */
struct spread_unit {
        uint64_t id; /* of the one that the others belong to */
        uint64_t n_partitions, live_bytes, load;
};

/* One for each shard of the input. */
struct spread_source {
        const struct spread_unit *units;
        size_t n_units;
        bool has_room; /* I3 */
        bool is_idle;  /* I2: its load is that of a burst that has ended */
};

struct spread_step {
        size_t shard;               /* index */
        enum balance_reason reason; /* BALANCE_SIZE or BALANCE_LOAD */
        uint64_t amount;            /* of the size or the weight, that is to leave */
};

enum spread_obstacle {
        SPREAD_NO_OBSTACLE,
        SPREAD_TOO_LARGE,
        SPREAD_TOO_BUSY,
        SPREAD_NO_ROOM,
};

/* Why a shard keeps the nodes uneven by a substantial number of bytes or load. */
struct spread_note {
        enum spread_obstacle obstacle;
        const struct spread_unit *unit; /* the largest or the busiest */
};

/**
 * spread_plan() - find the next split
 * @moves: the result of balance_plan() for @in
 * @ret_notes: one for each shard; meaningful only if there is no split
 *
 * Return: 1 and a split in @ret; 0 if there is none; -ENOMEM.
 */
int spread_plan(const struct balance_input *in,
                const struct spread_source *sources,
                const struct balance_move *moves,
                size_t n_moves,
                struct spread_step *ret,
                struct spread_note *ret_notes);

/* Sets @ret_leaves for each unit of the step's shard. Return: the amount that leaves; -ENOMEM. */
int64_t spread_divide(const struct balance_input *in,
                      const struct spread_source *source,
                      const struct spread_step *step,
                      bool *ret_leaves);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Kafka sends all requests of a group to one node, but committed offsets are kept on the shards of
 * their partitions. These functions forward reads, commits and deletions to the shards' leaders.
 *
 * They try again for a few seconds while a shard cannot be asked, because some clients do not. After
 * that the result is a retriable error, and never "no offset".
 */

#include "drmqd/core/kafka/members.h"

#define KAFKA_PATIENCE_USEC (5 * USEC_PER_SEC)
#define KAFKA_RETRY_USEC (100 * USEC_PER_MSEC)
#define KAFKA_UNAVAILABLE KAFKA_COORDINATOR_LOAD_IN_PROGRESS

enum kafka_position_op {
        KAFKA_POSITION_READ,
        KAFKA_POSITION_COMMIT,
        KAFKA_POSITION_DELETE, /* also deletes a share group */
        KAFKA_POSITION_START,  /* creates or resets a share group */
};

struct kafka_position {
        int32_t index;
        int64_t offset; /* negative: none; a client may also commit that */
        int32_t epoch;
        const char *metadata;
        enum kafka_error error;

        uint64_t id; /* of the partition */
        uint64_t shard;
        uint64_t call; /* identifies a commit, so that a late earlier attempt has no effect */
        bool is_pending;
        bool is_fenced;                  /* the last attempt of a transactional commit was */
        bool is_absent;                  /* a read has found that nothing is committed */
        const struct kafka_reply *reply; /* of the request in flight that names it */
        size_t row;                      /* in that request */
};

/* call.state must point to one of these, or to a struct that begins with one. */
struct kafka_positions {
        const char *group; /* in a listing, "" stands for all groups */
        kafka_step_t on_done;
        usec_t deadline_usec; /* of retries; see kafka_positions_begin() */

        /* For kafka_positions_run(). */
        enum kafka_position_op op;
        struct kafka_position **all;
        size_t n, n_allocated;
        /* Commits only. Runs before each attempt; it sets the next two, or fails positions. */
        int (*check)(struct kafka_call *call);
        const char *member;
        uint64_t generation;
        Drmq__Proto__ProducerTransaction *transaction; /* NULL: the commit takes effect at once */
        /* Reads only. An offset that an open transaction is committing gets an error. */
        bool require_stable;

        /* For kafka_positions_list(). The callbacks may be NULL, and return 0 or -ENOMEM. */
        int (*on_position)(struct kafka_call *call, const char *group, uint64_t partition_id);
        int (*on_share)(struct kafka_call *call, const Drmq__Proto__GroupStatus *status);
        bool with_members; /* for on_share, which may then see a partition more than once */
        enum kafka_error error;

        /* Private. */
        const struct kafka_reply *reply;
        uint64_t at_shard, at_partition, at_group_id, at_member;
        bool is_at_shares; /* the shard's committed offsets have been listed */
        const char *at_group;
};

/* Allocates call.state with @size bytes. Returns it, or NULL. */
void *kafka_positions_begin(struct kafka_call *call, size_t size);
/* Adds a position to the next run. Returns 0 or -ENOMEM. */
int kafka_positions_add(struct kafka_call *call, struct kafka_position *p, uint64_t partition_id);
/* An on_position that adds each listed position to the next run. */
int kafka_positions_collect(struct kafka_call *call, const char *group, uint64_t partition_id);
/* Carries out op on the positions that were added, and then runs on_done. It sets error if any of
 * them has failed. */
int kafka_positions_run(struct kafka_call *call);
/* Brings this node's metadata up to date, sets error, and runs on_done. */
int kafka_positions_refresh(struct kafka_call *call);
/* Calls on_position for each committed offset of the group, and on_share for each partition on which it
 * is a share group. Then sets error, and runs on_done. */
int kafka_positions_list(struct kafka_call *call);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Carries out the splits that shard 0 has planned (state/cluster/splits.h).
 *
 *     every replica      moves the parent's messages from the Raft log to packs
 *     parent's leader    fences the partitions that go, and logs SPLIT_OP_DIVIDE (state/topics/moved.h)
 *     every replica      creates the child from the seed (shard/shard-child.h)
 *     shard 0's leader   logs the child and the new places, once the child has a leader
 *     parent's leader    releases the seed, so that both cleaners drop the other's messages
 *     shard 0's leader   ends the split, after which the child may move
 *
 * Replicas send reports to both leaders. No progress is stored, so a new leader continues from what it finds.
 *
 *  I1  The parent's members do not change from the fence until the seed is released.
 *  I2  The seed is released only after the child has had a leader, so a majority of its replicas exist.
 *  I3  A node creates the child from the seed only if it is one of the seed's members, and has never had the child.
 *      Any other node joins the child without a log, and so cannot be elected before it has caught up.
 */

#include "drmqd/core/cluster/split-plan.h"
#include "drmqd/core/conn/request.h"

struct splitter;

/* These numbers are sent between nodes. */
enum split_stage {
        SPLIT_STAGE_PREPARING,
        SPLIT_STAGE_DIVIDING,
        SPLIT_STAGE_CLEANING,
};

/* These too. */
enum split_obstacle {
        SPLIT_OBSTACLE_NONE,
        SPLIT_OBSTACLE_NO_LEADER,
        SPLIT_OBSTACLE_MEMBERS,
        SPLIT_OBSTACLE_TRANSACTION,
        SPLIT_OBSTACLE_STALLED, /* this one and those below are of a single replica */
        SPLIT_OBSTACLE_DAMAGE,
        SPLIT_OBSTACLE_DISK_FULL,
        SPLIT_OBSTACLE_ROLLED_BACK, /* the child exists, but the parent's log has lost SPLIT_OP_DIVIDE */
        _SPLIT_OBSTACLE_MAX,
};

struct split_progress {
        enum split_stage stage;
        enum split_obstacle obstacle;
        uint64_t node_id; /* that has the obstacle; 0: no single node */
        /* Of this stage, on the replica that has most left: bytes to move to packs, or to rewrite. */
        uint64_t left_bytes, total_bytes;
};

/* On the leader of shard 0. */
void split_progress(const struct broker *b, const struct split *x, struct split_progress *ret);
/* "preparing", "dividing" or "cleaning". */
const char *split_stage_name(enum split_stage stage);
/* Completes "it waits because"; NULL for SPLIT_OBSTACLE_NONE. */
const char *split_obstacle_text(enum split_obstacle obstacle);

/* splitter.c */
int splitter_new(struct broker *b, struct splitter **ret);
struct splitter *splitter_free(struct splitter *sp);
/* Takes the steps that are due on this node. The reconciler calls it. */
void splitter_look(struct splitter *sp);
/* The reserve of this node's logs: log.reserve, but in a cluster at least enough to split a shard on a full disk. */
uint64_t splitter_reserve_bytes(const struct broker *b);
/* The outcome of an attempt to create the child of @parent on this node. */
void splitter_on_child(struct splitter *sp, uint64_t parent, int error);
/* The obstacle to a split on this node's replica of @parent. */
enum split_obstacle splitter_local_obstacle(const struct splitter *sp, uint64_t parent);
/* cleaner_status.is_overdue, unless the replica is only late in dropping messages that a running split has moved. */
bool splitter_purge_is_overdue(const struct broker *b, const struct shard *s);

/* split-decide.c, on the leader of shard 0. Both write operations, and describe them in @ret_text. */
/* Writes the next step of a split. Returns false if none is due. */
bool split_decide_next(struct broker *b,
                       struct byte_writer *w,
                       char ret_text[static SPLIT_PROBLEM_MAX]);
/* Validates a FRAME_SPLIT. After an error, @ret_text has the reason. */
enum drmq_error split_decide_request(const struct broker *b,
                                     const Drmq__Proto__SplitRequest *q,
                                     struct byte_writer *w,
                                     char ret_text[static SPLIT_PROBLEM_MAX]);

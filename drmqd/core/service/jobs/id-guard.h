/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Keeps an id from naming two unfinished jobs. Whatever appends a job with an id calls id_guard_check() first, and
 * proposes the job within the same event. If the topic has other shards, their leaders are asked with FRAME_JOB_IDS.
 * This *inquiry* lasts until the request ends.
 *
 *  I1  While a job with an id is in flight, the shard's head has the id, and other checks of it fail with BUSY.
 *  I2  If two shards inquire about an id at once, only the one with the lower number can go on. It responds to the
 *      other with BUSY, and its own question voids the other's inquiry.
 *  I3  An inquiry is also void after a change of leader, a split or added partitions.
 *  I4  An ordinary id usually makes no inquiry where its job is stored, and I2 does not apply to it. After another kind of
 *      inquiry has reached a node, the topic is *contested* there for a while. An ordinary id then inquires too, and
 *      *defers* to a job that another shard is about to store. A question that arrives later voids its inquiry.
 */

#include "drmqd/core/conn/request.h"
#include "state/groups/jobs/job-ids.h"

struct group;
struct proposal;
struct shard;

/* The last job that used an id within the de-duplication window. An abandoned job (abandoned.h) is
 * chosen only if there is no other. */
struct ended_job {
        uint32_t rank; /* the lowest is preferred; 0: there is no such job */
        uint32_t partition;
        uint64_t offset;
};

constexpr uint32_t RANK_ABANDONED = UINT32_C(1) << 31;

static inline void ended_job_merge(struct ended_job *best, struct ended_job other) {
        if (other.rank > 0 && (best->rank == 0 || other.rank < best->rank))
                *best = other;
}

struct id_claim {
        struct job_key key;                    /* if its hash is 0, the claim is ignored */
        uint64_t own_partition_id, own_offset; /* of a retry: the job's first position */
        bool asks_others;
        /* For id-moves.h: @key is that of a stored id, which any message holds. One in @partition is preferred. */
        bool is_stored_id;
        uint64_t moving_owner; /* unless it is 0, an id that is free gets marks with this owner */

        /* The result: the id names an unfinished job, with this partition number and first offset. */
        bool is_held;
        uint32_t partition;
        uint64_t offset;
        struct ended_job ended; /* with reports_ended, unless the id is held */
};

struct id_guard {
        struct shard *shard; /* led by this node */
        uint64_t topic_id;   /* of its partition 0 */
        const char
                *group; /* optional: its unfinished jobs count, as well as the deciding group's */
        /* The ids are ordinary ones. They are held only in queues, and a shard that does not respond holds none. */
        bool is_ordinary;
        bool replaces; /* the jobs that other senders have sent to replace count too */
        bool yields;   /* they also count while they are in flight (I1) */
        bool stores;   /* I4: the request has no duplicate so far */
        bool reports_ended;
};

/* Sets the results of the claims. Returns false if the request has failed, or was deferred to @handler. */
bool id_guard_check(struct request *r,
                    const struct id_guard *guard,
                    struct id_claim *claims,
                    size_t n,
                    void (*handler)(struct request *r));
/* I1. p->keys must have room. Return: 0; -ENOMEM. */
int id_guard_note(struct proposal *p,
                  struct shard *s,
                  uint64_t topic_id,
                  const struct job_key *key);
/* Whether the job at @offset, or its retry, is unfinished for @g, which is NULL if the partition has no group. */
bool job_is_unfinished(const struct shard *s,
                       uint64_t partition_id,
                       struct group *g,
                       uint64_t offset);

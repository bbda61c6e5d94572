/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A request about single jobs, while it is in progress (job-list.c, job-change.c). It first reads the
 * messages that it is about, because only a batch says whether an offset is a job.
 *
 *  I1  A node has at most JOB_CALLS_MAX calls. Each has at most one read in progress.
 *  I2  A call holds no pointer into a shard while it reads: the shard may go away.
 *  I3  If there is no room, a client's request for a result is queued instead of rejected, because one entry can end
 *      the jobs of many callers. The budget for requests limits that queue.
 */

#include "base/text/parse.h"
#include "batch/batch.h"
#include "drmqd/core/cold/read.h"
#include "drmqd/core/groups/admission.h"
#include "drmqd/core/service/jobs/job-terms.h"
#include "drmqd/core/service/service.h"
#include "log/read/reader.h"

#define JOB_CALLS_MAX 16u

/* The offsets of a deleted topic mean nothing in its successor, so its dead letters get ids that no message has:
 * partition 0, and an offset from this one on that is made of the letter's own partition and offset. */
#define ORPHAN_FIRST UINT64_C(1000000000000000)
#define ORPHANS_PER_PARTITION UINT64_C(10000000000)

enum job_presence {
        JOB_ABSENT, /* deleted, expired, not a message, or meant for another group */
        JOB_PRESENT,
        JOB_UNREADABLE, /* corrupt, or in a batch that cannot be decoded */
};

struct job_item {
        uint64_t offset;
        enum job_presence presence;
        uint8_t priority;
        int64_t not_before_ms, expires_at_ms;
        struct batch_view batch; /* only the numbers of its header */
        char *owner;             /* of a retried dead letter: the only group that receives it */
        struct slice bytes;      /* what the visitor keeps */

        struct job_terms terms;     /* job-terms.c, result-get.c */
        bool is_too_large;          /* result-get.c: the result was too large to store */
        Drmq__Proto__Job row;       /* job-list.c */
        struct job_cursor position; /* job-list.c */
        const char *outcome;        /* job-change.c */
        uint32_t partition;         /* job-change.c, of a retry: where it goes */
        uint64_t origin_id,
                origin; /* of a dead letter: its message's partition id or 0, and offset */
        bool is_repeat; /* job-change.c, of a retry: another letter has queued the job */
        uint64_t ttl_ms, new_offset; /* job-change.c, of a retry */
};

struct job_call {
        struct list link; /* broker.job_calls */
        struct request *request;
        void *message;
        void *extra; /* for the handler; mem_free() */
        uint64_t partition_id;
        uint32_t partition; /* its number */
        /* For a dead-letter topic, the group and the topic that the letters come from. The group is empty if
         * the request concerns all groups. */
        char group[TOPIC_NAME_MAX + 1], topic[TOPIC_NAME_MAX + 1];

        /* Optional. It runs in an I/O job for each message that is present. Return: 0; -ENOMEM. */
        int (*visit)(struct job_call *call, struct job_item *item, const struct record *record);
        /* Called when the first n_read items are known. It takes the call. */
        void (*on_read)(struct job_call *call);
        size_t n_read, n_wanted; /* the current read covers the items from n_read to n_wanted - 1 */
        size_t read_bytes, kept_bytes;
        struct log_read *read;
        struct io_job job;
        struct cold_waiter cold;

        struct shard *shard; /* I2 */
        struct group_ask ask;
        struct group_barrier barrier;
        struct waiter waiter;
        struct admission_waiter admission;
        bool is_proposed;
        struct job_cursor next;             /* of a listing */
        void (*handler)(struct request *r); /* job-terms.c: resumes the request */

        size_t n_items;
        size_t n_allocated;
        struct job_item items[] _counted_by_(n_allocated);
};

/* Makes a call with room for @n_items, and takes *@message. @group is NULL if the partition must belong to a
 * dead-letter topic, whose name then gives the group. Returns NULL if the request is answered, or deferred
 * to @handler. */
struct job_call *job_call_new(struct request *r,
                              void **message,
                              uint64_t partition_id,
                              const char *group,
                              size_t n_items,
                              void (*handler)(struct request *r));
struct job_call *job_call_free(struct job_call *call);
DEFINE_CLEANUP(struct job_call *, job_call_free)

/* Reads the items in order, and calls on_read(). It stops early after much data. If this node no longer leads
 * the shard, it fails the request and frees the call. */
void job_call_read(struct job_call *call);
/* Returns the call's lease group on a partition of its shard. If there is none, it fails the request. */
struct group *job_call_group(struct job_call *call, uint64_t partition_id, const char *advice);
/* Fails the request with an error of a proposal, or -ENOMEM. */
void job_call_fail(struct job_call *call, int error);

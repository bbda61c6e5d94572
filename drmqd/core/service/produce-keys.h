/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The idempotency key or the de-duplication ids of one produce request, hashed and looked up in its shard. */

#include "base/runs.h"
#include "drmqd/core/conn/request.h"
#include "drmqd/core/service/jobs/id-guard.h"
#include "drmqd/core/shard/shard.h"
#include "proto/id-list.h"

struct principal;
struct senders;

struct produce_key {
        struct key_hash hash;
        struct run_text text; /* borrowed from the request's message */
        uint64_t fingerprint;
        uint64_t owner_flag; /* KEY_OWNER_REQUESTS or 0 */
        bool has_message;    /* in a list of ids */
        bool is_foreign;     /* @hash is that of another sender, who has used the id */
        bool is_in_doubt;    /* only other shards know whether it has a message (jobs/id-moves.h) */
        struct job_key
                job; /* its hash is 0 if the id is not recorded (state/groups/jobs/job-ids.h) */
        /* The key that identifies this particular send of the id. If the id has become free, it
         * tells a repeated request from a new send. */
        bool has_token;
        struct key_hash token;
        struct ended_job ended; /* merged over all senders that are checked */
        uint64_t max_wait_ms;   /* of a job that replaces; 0: none */
        bool has_predecessor, replaces_other_task;
        uint32_t task_hash; /* 0: the job is not a task */
};

struct produce_keys {
        uint64_t owner;
        uint32_t n_partitions, max_age_ms;
        uint64_t owner_flags; /* of all keys */
        bool is_id, is_list;
        bool until_finished, takes_id, is_placed; /* as in the request */
        bool has_tokens;                          /* ordinary ids have tokens too (queues only) */
        bool records_jobs, replaces;
        bool has_several_tasks;
        bool lacks_room; /* for the records of its jobs */
        struct broker *broker;
        uint64_t topic_id;
        const Drmq__Proto__ProduceKey *of_step; /* of a FRAME_STEP_FORWARD; otherwise NULL */
        const struct request *request;
        const Drmq__Proto__ProduceRequest *redrive; /* its message, if that has an origin */
        struct id_claim *claims;                    /* one for each key; part of this allocation */
        const struct senders *others;               /* ProduceKey.other_senders; likewise */
        bool has_duplicate, has_holder, has_foreign;
        uint64_t ticket; /* of the last duplicate that is in flight; 0: none is */
        size_t n;
        struct produce_key keys[];
};

/* The topic of @q must exist. Free the result with mem_free().
 * Return: 0; -EBADMSG a list is malformed, or the ids do not match the batches; -ENOMEM. */
int produce_keys_new(const struct request *r,
                     struct shard *s,
                     const Drmq__Proto__ProduceKey *q,
                     struct produce_keys **ret);
/* Looks for unfinished jobs with the ids. Returns false if the request has failed, or was deferred to @handler. */
bool produce_keys_check_jobs(struct produce_keys *ks,
                             struct request *r,
                             struct shard *s,
                             const Drmq__Proto__ProduceKey *q,
                             void (*handler)(struct request *r));
/* Returns the applied key that makes key @i a duplicate at @now_ms, or NULL. */
const struct key *
produce_keys_find(const struct produce_keys *ks, size_t i, const struct shard *s, int64_t now_ms);
/* Like produce_keys_find(), also for tokens and unfinished jobs. It sets @ret except for its index. */
bool produce_keys_is_known(const struct produce_keys *ks,
                           size_t i,
                           const struct shard *s,
                           int64_t now_ms,
                           struct known_id *ret);
/* Whether this send may take id @i from the job that @known names, because that job is abandoned
 * (jobs/abandoned.h). */
bool produce_keys_is_free(const struct produce_keys *ks,
                          size_t i,
                          const struct shard *s,
                          const struct known_id *known);
/* Writes the records of the jobs in @slices, which are the request's batches. */
void produce_keys_write_jobs(struct produce_keys *ks,
                             const struct shard *shard,
                             struct entry_slice *slices,
                             unsigned n_slices,
                             struct byte_writer *w);
/* Each user or certificate has keys of its own. Other clients share the name "". */
const char *produce_keys_user(const struct principal *p);

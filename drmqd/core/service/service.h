/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The handlers of client operations: produce, fetch, groups, offsets, topics and positions. */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/groups/coordinator.h"

/* produce.c */
/* Like handle_produce(), for a request whose turn has come. */
void produce_judge(struct request *r);

/* fetch.c */
/* Makes a fetch respond as if its wait had ended, but never within this call. */
void fetch_hurry(struct request *r);
/* Makes the member's open fetches on this connection respond soon, and take no further messages. */
void fetches_supersede(struct conn *c, uint64_t member);
/* What was being sent to this client is out: its next fetch has its turn. */
void fetch_on_conn_drained(struct conn *c);
/* Charges the fetch budget, which may be exceeded by an eighth: by @n_bytes as small as the share
 * of one who comes when it is full. Return: whether it was. */
bool fetch_charge(struct broker *b, size_t n_bytes);
/* Whether fetches wait for what others hold of the budget. */
bool fetches_wait(const struct broker *b);
/* There may be room in the fetch budget again. */
void fetch_resume(struct broker *b);
/* The node stops: who waits for messages is told who leads, those that read @from_leader, or the
 * others; what is being read is answered when it is read. */
void fetch_stop(struct broker *b, bool from_leader);
/* Resumes the fetches that wait for the row cache or for a read-ahead, and ends the event. */
void fetch_resume_stalled(void *broker);
void fetch_free_all(struct broker *b);

/* group-requests.c */
/* A request that waits for what becomes of its operations. */
struct group_call {
        struct group_ask ask;
        struct request *request;
        struct coordinator *coordinator;
        struct shard *shard;
        void *message;   /* message_free() */
        size_t n;        /* of results */
        size_t n_known;  /* of a join: partitions that are there */
        bool has_reason; /* of a settle request: its reason is logged */
        char *warning;   /* of a settle request; may be NULL */
        size_t n_allocated;
        struct settle_result results[] _counted_by_(n_allocated);
};
struct group_call *group_call_free(struct group_call *call);
DEFINE_CLEANUP(struct group_call *, group_call_free)
/* Nothing is known to have come of it. */
void group_call_fail(struct group_call *call, int error);
/* The shard that has all of these partitions, and is led here. Return: whether there is one; the request
 * is answered otherwise, or put off: @handler takes it up. */
bool group_route(struct request *r,
                 const uint64_t *partition_ids,
                 size_t n,
                 void (*handler)(struct request *r),
                 struct shard **ret);
/* Of DRMQ_ERROR_OTHER_MODE, to who is to share. */
#define GROUP_READS_ALONE                                                                          \
        "A standalone consumer has committed offsets for this topic under this name, so a "        \
        "consumer group cannot use it"
/* Whether it asks to join over another connection than it is at. */
bool member_moves(const struct member *m);
/* Whether GROUP_START may create the group on these partitions. If not, the request is answered or deferred. */
bool group_may_start(struct request *r,
                     const struct shard *s,
                     const Drmq__Proto__GroupChangeRequest *q,
                     const uint64_t *ids);
/* Applies the checks of a join to a receive, and finds its shard. If they fail, the request is answered or deferred. */
bool join_admits_receive(struct request *r,
                         Drmq__Proto__GroupJoinRequest *q,
                         const uint64_t *ids,
                         struct shard **ret);
/* Of an untrusted table. */
bool settle_row_is_valid(const struct settle_row *row);
void settle_row_write(const struct shard *s, struct byte_writer *w, const struct settle_row *row);

/* job-list.c, job-change.c, job-call.c */
/* Logs what the history needs before the operations of @rows: to @w, or without that to the coordinator. */
void run_reports_log(struct broker *b,
                     struct shard *s,
                     struct byte_writer *w,
                     const struct settle_row *rows,
                     size_t n_rows,
                     const ProtobufCBinaryData *lists,
                     size_t n_lists);
/* Sets m->job_ids, which borrows from @w. @s may be NULL. */
void deliveries_add_ids(const struct shard *s,
                        Drmq__Proto__GroupFetchResponse *m,
                        struct byte_writer *w);
/* Sets the job_ids of each delivery, which borrow from @w. Return: 0; -ENOMEM. */
int deliveries_add_member_ids(struct broker *b,
                              Drmq__Proto__GroupFetchResponse *m,
                              struct byte_writer *w);
/* Returns the id of the batch that waits for a job, or NULL if this leader knows none. */
const char *batch_of_job(const struct shard *s, uint64_t partition_id, uint64_t offset);
/* Resumes the requests for results that have waited for a call. */
void job_calls_resume(struct broker *b);
void job_calls_free(struct broker *b);

/* offsets.c */
void offsets_free_all(struct broker *b);
void purges_free_all(struct broker *b);

/* topics-drop.c */
/* Drops, on the data shard, what shard 0 no longer knows: a delete that a crash interrupted. */
int topics_reconcile(struct broker *b);
/* After every event: what was deleted on shard 0 goes from the shards that are led here. */
void topics_settle(struct broker *b);

/* topics.c */
void topics_free_all(struct broker *b);

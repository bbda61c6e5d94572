/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/transactions/transactions.h"

/* A request waits this long for the participants of a decided transaction. */
#define COMPLETION_WAIT_USEC USEC_PER_SEC

struct transaction_service {
        struct broker *broker;
        struct list calls;
        struct map completions;
        unsigned n_queries;
        struct producer_epoch early_commits[TRANSACTION_SLOTS]; /* the last one of each slot */
        usec_t paused_usec; /* transactions_pause(): until when */
        struct list paused; /* struct home_wait */
        struct io_timer timer;
        usec_t timer_usec; /* USEC_INFINITY: not set */
        struct transaction_counters counters;
};

/* ---- call.c: a request to the leader of a shard, on this node or another one ---- */

struct transaction_call {
        /* Set by the owner. The message's arrays and id must outlive the call. If the shard is 0 because the
         * home is not known here, the call finds it. */
        uint64_t shard;
        Drmq__Proto__TransactionRequest message;
        /* Called once, from a timer or from transaction_service_stop(). It may free the call. */
        void (*on_done)(struct transaction_call *call);

        /* The result. NO_COORDINATOR means that no leader has responded within a few seconds. */
        enum drmq_error error;
        char text[400];
        Drmq__Proto__TransactionResponse response;

        struct transaction_service *service;
        struct list link;
        struct io_timer timer;
        usec_t deadline_usec;
        struct node_call attempt;
        unsigned n_attempts;
        bool is_pending, is_done;
};

/* Return: 0; -ENOMEM, and on_done() is not called. */
int transaction_call_start(struct transaction_service *x, struct transaction_call *call);
void transaction_calls_stop(struct transaction_service *x);

/* ---- propose.c ---- */

/* Proposes the operations in @w, and empties it. @waiter may be NULL; it is told in any case, perhaps within
 * this call. Returns false if the entry is already known to have failed. If it fails later, so does everything
 * that was proposed after it. */
[[nodiscard]] bool transaction_propose(struct shard *s,
                                       struct byte_writer *w,
                                       struct waiter *waiter,
                                       void (*on_done)(struct waiter *w, int error));
/* Whether the proposal with @ticket may still be applied. */
bool ticket_is_in_flight(const struct shard *s, uint64_t ticket);
/* Proposes the markers of an END, and appends that operation to @w for the caller to propose next. */
void transaction_propose_markers(struct broker *b,
                                 struct shard *s,
                                 const Drmq__Proto__TransactionRequest *end,
                                 struct byte_writer *w);
/* Returns the shard if this node leads it. Otherwise it ends the request and returns NULL. */
struct shard *transaction_route(struct request *r, uint64_t shard);
void transaction_fail_write(struct request *r, struct shard *s, int error);

/* ---- home.c ---- */

/* A request that waits for an entry, and perhaps for the participants after that. */
struct home_wait {
        struct waiter waiter;
        struct list link; /* of its completion */
        struct broker *broker;
        struct request *request; /* NULL: the coordinator acts by itself */
        uint64_t shard;
        bool has_response; /* if not, the request starts again */
        bool is_creation;
        Drmq__Proto__TransactionResponse response;
        char id[];
};

/* Responds or starts the request again, and frees @w. */
void home_resume(struct home_wait *w);
/* Aborts an ongoing transaction that has timed out. */
void home_revoke(struct broker *b, struct shard *s, struct transaction *t);
/* Applies the reserve to the partitions that an ADD or a JOIN would add, if this node has a replica of the home.
 * Returns false if the client's request @r has ended. */
bool home_reserve(struct request *r, const Drmq__Proto__TransactionRequest *q);
/* Grants a JOIN without waiting, if this node leads the home and either nothing has to be logged or the home
 * is the only shard in it. */
bool home_join_now(struct broker *b,
                   const Drmq__Proto__TransactionRequest *join,
                   struct transaction_grant *ret);

/* ---- slots.c ---- */

void slots_find(struct request *r, const char *id, enum drmq_error then);
void slots_assign(struct request *r, const char *id);

/* ---- completion.c: from the decision to the last participant ---- */

void completions_init(struct transaction_service *x);
/* Logs a decision, and if the home is the only participant, the rest too. @waiter is told of the last entry. */
void completion_decide(struct broker *b,
                       struct shard *s,
                       struct transaction *t,
                       const struct transaction_status *status,
                       struct waiter *waiter,
                       void (*on_done)(struct waiter *w, int error));
/* Tells the participants of a decided transaction, unless that is under way. @w may be NULL; it is resumed
 * when they are done, or after COMPLETION_WAIT_USEC. Return: 0; -ENOMEM. */
int completion_start(struct broker *b, struct shard *s, struct transaction *t, struct home_wait *w);
/* Resumes the requests that have waited long enough, and forgets failed attempts. */
void completions_tick(struct transaction_service *x);

/* ---- participant.c ---- */

void participant_end(struct request *r, const Drmq__Proto__TransactionRequest *q);
/* Asks the home about a transaction that has outlived its timeout here. */
void participant_query(struct broker *b, struct shard *s, struct transaction_writer *w);

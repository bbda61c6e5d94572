/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The leaders' part of transactions; state/transactions/transactions.h has the replicated part and the terms.
 *
 * A batch or an offset commit is *admitted* if its shard has the transaction open. Otherwise the request is
 * deferred while the home logs the shard as a participant, and the shard then logs OPEN just before the
 * request's own entry. If the home is that shard, both share one sync, and so do the decision, the markers
 * and the END of a commit.
 *
 *  I1  The coordinator has at most one change in flight for an id, so it validates against applied state.
 *  I2  A response that rests on no new entry is sent only after the leader has confirmed its leadership.
 *      The exception is a granted JOIN, which a participant rejects if it is out of date.
 *  I3  Whoever leads a home resends END until every participant has applied it.
 */

#include "drmqd/core/conn/request.h"

/* The partitions of all open transactions of one home. */
#define SHARD_MEMBERS_MAX 1000000u
/* Of the offsets that wait for their transactions in one shard. */
#define PENDING_BYTES_MAX ((size_t) 32 << 20)

#define TRANSACTION_LIMITS_DEFAULT                                                                 \
        ((struct transaction_limits){                                                              \
                .ids_max = 100000,                                                                 \
                .partitions_max = 10000,                                                           \
                .aborted_max = 1000000,                                                            \
                .timeout_usec_max = USEC_PER_SEC * 15 * 60,                                        \
                .id_expiry_usec = USEC_PER_SEC * 7 * 24 * 60 * 60,                                 \
                .epoch_max = INT16_MAX - 1,                                                        \
        })

struct transaction_service;

/* Counted by the coordinator since the node started. */
struct transaction_counters {
        uint64_t n_committed, n_aborted;
        uint64_t n_timed_out; /* of the aborted ones */
};

/* Return: 0; -ENOMEM. */
int transaction_service_new(struct broker *b, struct transaction_service **ret);
/* Ends its requests to other shards. Call it before the links and the shards are freed. */
void transaction_service_stop(struct transaction_service *x);
struct transaction_service *transaction_service_free(struct transaction_service *x);
/* Call it after every event. It only sets a timer. */
void transaction_service_settle(struct transaction_service *x);
struct transaction_counters *transaction_counters(struct transaction_service *x);

/* For a backup. Until transactions_resume(), but for at most two seconds, this node decides no transaction
 * that has a participant other than its home. */
void transactions_pause(struct transaction_service *x);
void transactions_resume(struct transaction_service *x);
/* Whether this pause, or that of a backup of the cluster (backup/backup.h), is in effect. Both also hold back steps
 * (service/steps/runner.h). */
bool transactions_are_paused(const struct transaction_service *x);
/* Whether a transaction that this node coordinates may be decided, but not complete. */
bool transactions_are_ending(const struct transaction_service *x);

/* The age of a transaction that began at append time @begun_ms. */
uint64_t transaction_age_ms(const struct shard *s, int64_t begun_ms);

/* Whether @v may be part of a produce request with @x, which is NULL outside a transaction. */
static inline bool transaction_owns_batch(const Drmq__Proto__ProducerTransaction *x,
                                          const struct batch_view *v) {
        return x ? batch_is_transactional(v) && v->producer_id == x->producer_id &&
                               v->producer_epoch == x->epoch
                 : !batch_is_transactional(v);
}

/* Whether a stored batch of an earlier transaction begins with @sequence. librdkafka uses the number again if
 * it aborts before a response arrives. Such a batch cannot be told from a late retry, so it must be neither
 * stored nor acknowledged as a duplicate. */
bool transaction_sequence_is_spent(const struct shard *s,
                                   const Drmq__Proto__ProducerTransaction *x,
                                   uint64_t partition_id,
                                   int32_t sequence);

/* The next three return false if the request has ended or is deferred. @handler then starts it again. After
 * an admission, the caller must propose its entries within the same event. */

/* Rejects the features that a transaction cannot include. */
bool transaction_may_produce(struct request *r, const Drmq__Proto__ProduceRequest *q);
bool transaction_admit_produce(struct request *r,
                               const Drmq__Proto__ProducerTransaction *x,
                               void (*handler)(struct request *r));
/* All partitions of @q are on one shard, which this node leads. */
bool transaction_admit_commit(struct request *r,
                              const Drmq__Proto__PositionCommitRequest *q,
                              void (*handler)(struct request *r));

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Code shared by the APIs of a transactional producer. The rules are in drmqd/core/transactions. */

#include "drmqd/core/kafka/lookup.h"

/* The error of a request to the transaction coordinator. A failure with an unknown outcome is retriable. */
enum kafka_error kafka_transaction_error(const struct kafka_call *call,
                                         const struct kafka_reply *reply);

/* The error of a Produce or TxnOffsetCommit request that the coordinator has rejected permanently, or
 * KAFKA_NONE if @error is of another kind. */
enum kafka_error kafka_admission_error(const struct kafka_call *call, enum drmq_error error);

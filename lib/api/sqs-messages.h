/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Variants of libdrmq's calls with the semantics of SQS, for drmq-gateway. libdrmq does not export them. */

#include "drmq.h"

/* Whether sending to a topic that does not exist fails even with topics.auto_create. Call it at any time. */
void producer_set_needs_topic(drmq_producer *p, bool on);

/* Makes a drmq_receive() finish soon: with -ECANCELED, or with the messages that it has already taken. */
void operation_stop_waiting(drmq_operation *op);
/* Whether a receive that was freed is still returning messages, which freeing the client would cut short. */
bool client_is_returning(const drmq_client *c);

/* Like drmq_receipts_settle(). The first acknowledges a message even after its lease has ended, unless it is
 * leased again. The second counts a failure, and redelivers without a delay. */
int operation_delete(drmq_client *c,
                     const struct drmq_receipt *receipts,
                     size_t n,
                     drmq_operation **ret);
int operation_abandon(drmq_client *c,
                      const struct drmq_receipt *receipts,
                      size_t n,
                      drmq_operation **ret);

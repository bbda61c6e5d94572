/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Recent retriable rejections of idempotent batches.
 *
 * A rejected batch leaves a gap in front of the batches that its producer has already sent. If those
 * got OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka would start a new epoch and send its unacknowledged
 * batches under it, where they are no longer recognized as duplicates. So they get a retriable error.
 *
 * Each sequence number is excused only once per rejection. A producer that does not fill the gap
 * therefore gets OUT_OF_ORDER_SEQUENCE_NUMBER for its retry.
 */

#include "drmqd/core/kafka/call.h"

struct kafka_sequence {
        uint32_t
                topic_hash; /* of the name or id in the request, because the topic may be unknown */
        int32_t partition;
        int64_t producer_id; /* negative: the batch is not idempotent */
        int16_t epoch;
        int32_t number;
};

/* Records a batch's result, and returns the error to send. Call it in the order of the requests. */
enum kafka_error
kafka_rejections_apply(struct broker *b, const struct kafka_sequence *s, enum kafka_error error);
struct kafka_rejections *kafka_rejections_free(struct kafka_rejections *all);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The attributes of a queue that the message actions need, and their cache. */

#include "drmq-gateway/sqs/sqs.h"

/* A topic that SQS did not create has the defaults of SQS. */
struct sqs_queue {
        uint64_t id;                /* of its first partition */
        uint32_t visibility_sec;    /* VisibilityTimeout */
        uint32_t delay_sec;         /* DelaySeconds */
        uint32_t wait_sec;          /* ReceiveMessageWaitTimeSeconds */
        uint32_t max_message_bytes; /* MaximumMessageSize */
        uint32_t retention_sec; /* MessageRetentionPeriod; 0: only the topic's own settings apply */
        uint32_t max_receive_count; /* of the RedrivePolicy; 0: there is none */
        bool is_created;            /* SQS created the topic */
        bool is_fifo;
        bool has_content_deduplication; /* ContentBasedDeduplication */
        bool deduplicates_per_group;    /* DeduplicationScope is messageGroup */
};

/* @queue is valid only during the call. */
typedef int (*sqs_queue_handler_t)(struct http_request *q, const struct sqs_queue *queue);

/* Calls @next on the event loop with the attributes of the queue q->topic: at once if they are cached. Replies
 * instead if the queue does not exist or the lookup fails. It leaves q->userdata and q->on_free alone. */
int sqs_queue_lookup(struct http_request *q, sqs_queue_handler_t next);
/* Lets the message groups of the standard queue q->topic take turns. It works in the background, once for a queue. */
void sqs_queue_make_fair(struct http_request *q, uint64_t id);

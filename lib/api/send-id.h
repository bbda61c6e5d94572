/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A variant of drmq_send_with_id() for the tools and the gateway. libdrmq does not export it. */

#include "drmq.h"

struct replace_terms {
        bool replaces;       /* the job takes the place of an unfinished one with its id */
        int64_t max_wait_ms; /* 0: none */
};

struct id_options {
        struct replace_terms replace;
        size_t request_index; /* of the message in its request, which can replace an id several times */
        enum drmq_partitioner partitioner;
        uint32_t window_ms;  /* an id counts only for this time; 0: no limit */
        bool needs_topic;    /* never create the topic */
        bool until_finished; /* an id counts only while its job is unfinished */
        bool is_new_send;    /* it may take the id of a job that was cancelled or has expired */
        const char
                *request_key; /* optional, with one of those two: the same in a repeated request */
        const char *other_senders; /* optional: their ids count too (base/text/senders.h) */
        /* Of a redrive: where the message died (a partition id of 0: unknown), and the partition of its letter. */
        uint64_t origin_partition_id, origin_offset, letter_partition_id;
};

/* If a message fails, so do the later ones for its topic that were started with the same pointer @options. */
int operation_send_with_id(drmq_client *c,
                           const struct id_options *options,
                           const char *id,
                           const struct drmq_outgoing *message,
                           uint8_t priority,
                           drmq_operation **ret);
/* After success: whether the job has replaced an unfinished job of another task. */
bool operation_replaced_other_task(const drmq_operation *op);
/* Like drmq_send_once_prioritized(). It uses the options request_key, partitioner and needs_topic. */
int operation_send_once(drmq_client *c,
                        const struct id_options *options,
                        const struct drmq_outgoing *messages,
                        const uint8_t *priorities,
                        size_t n,
                        drmq_operation **ret);
/* Whether drmq_operation_wait() would return -EINPROGRESS. It is cheaper, because it sets no error message. */
bool operation_would_block(const drmq_operation *op);

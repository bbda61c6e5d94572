/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Checks the records of a produce request's compressed batches in a job, because decompressing them
 * would hold up the event loop. Without topics.verify_compressed, that is done only if the topic has
 * rules for its messages, or if a batch lacks its maximum timestamp. */

#include "drmqd/core/service/record-rules.h"

struct opened_batch {
        bool is_opened;
        struct record_rules rules;
        enum drmq_error verdict; /* by those rules */
        int result; /* of the checks; -EAGAIN: the request's earlier batches have used up the job's limit */
};

/* Returns true if it has taken the request. It then sets request.opened and calls @handler.
 * Later produce requests of the connection wait for this one. */
bool produce_awaits_opening(struct request *r, void (*handler)(struct request *r));
void produce_openings_free(struct broker *b);

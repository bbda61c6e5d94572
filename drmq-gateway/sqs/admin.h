/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Helpers for the actions on queues. These functions block, so they run in a pool thread. */

#include "drmq-gateway/sqs/attributes.h"

#define SQS_NO_QUEUE "The queue %s does not exist."

/* Like client_queue_describe(), but a deleted queue gives -ENOENT, which has no message. */
int sqs_describe(drmq_client *c, const char *name, struct queue_info *ret);
/* Applies @change to an existing topic. */
int sqs_store(drmq_client *c, const char *name, const struct sqs_change *change);
/* Invalidates the cache of sqs_queue_lookup(). Any thread may call it. */
void sqs_queues_changed(void);

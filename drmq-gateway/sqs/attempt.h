/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* ReceiveRequestAttemptId. A receive with an attempt id uses a member name that is derived from it. The brokers
 * keep that name with the leases, so any gateway can find the messages of an earlier attempt. */

#include "drmq-gateway/sqs/sqs.h"

typedef void (*attempt_visitor_t)(const drmq_message *m,
                                  const struct drmq_receipt *receipt,
                                  void *userdata);

/* Restarts the leases that @member still has on @topic, and calls @each for their messages. It blocks.
 * Returns the number of messages, or a libdrmq error. */
int attempt_replay(drmq_client *c,
                   const char *topic,
                   const char *member,
                   usec_t lease_usec,
                   attempt_visitor_t each,
                   void *userdata);

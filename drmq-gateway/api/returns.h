/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Returns messages that no client will get to their group, without counting a failure. The work outlives its request,
 * and a stopping gateway waits for it. If it fails, the leases run out. */

#include "drmq.h"

#include "drmq-gateway/server/gateway.h"

void return_receipts(struct gateway *g,
                     drmq_client *c,
                     const struct drmq_receipt *receipts,
                     size_t n);
/* Returns the messages of a finished receive, beginning with the one at @first. */
void return_received(struct gateway *g,
                     drmq_client *c,
                     const drmq_operation *received,
                     size_t first);
/* Takes a receive of @c whose HTTP client has gone, and ends it. It may be about to hold messages. */
void return_abandoned(struct gateway *g, drmq_client *c, drmq_operation *receive);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Sends the messages of all produce requests through one non-blocking producer, so that concurrent
 * requests share batches and syncs.
 *
 * A request can then fail through no fault of its own: its batch held another request's oversized
 * message, or the producer's metadata is out of date. If such a request has stored nothing, it is
 * tried once more with a producer of its own, and that result is final.
 */

#include "drmq-gateway/backend/produce.h"

struct sender;

/* Borrows @client, which is attached to the gateway's event loop. */
int sender_new(struct gateway *g, drmq_client *client, struct sender **ret);
/* Fails the requests that are still in progress. Takes NULL, returns NULL. */
struct sender *sender_free(struct sender *s);

/* Calls produce_reply() later, from the event loop. */
void sender_submit(struct sender *s, struct produce *p);

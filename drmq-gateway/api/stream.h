/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq-gateway/api/cursor.h"
#include "drmq-gateway/server/http.h"

/* Replies with Server-Sent Events for the request's partition, starting at @offset, or for its whole topic, starting at
 * @cursor, which it takes. Takes @k, a
 * consumer that is subscribed there. Replaces q->userdata and q->on_free.
 * Also takes @probe, the consumer that found the first message, or NULL. Its batch stays charged until @k has
 * fetched the same one, so that streams without room are rejected before they decompress anything. */
void stream_start(struct http_request *q,
                  drmq_consumer *k,
                  drmq_consumer *probe,
                  uint64_t offset,
                  struct cursor cursor);

/* The message for an error of the request's consumer or cursor. */
const char *stream_error_text(struct http_request *q, int error);

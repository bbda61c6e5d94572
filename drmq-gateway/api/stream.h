/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq-gateway/server/http.h"

/* Replies with Server-Sent Events for the request's partition, starting at @offset. Takes @k, a
 * consumer that is subscribed there. Replaces q->userdata and q->on_free. */
void stream_start(struct http_request *q, drmq_consumer *k, uint64_t offset);

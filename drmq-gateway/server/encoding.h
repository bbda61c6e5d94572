/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq-gateway/server/http.h"

/* Undoes the Content-Encoding of q->body, within --max-body and --max-memory. On an error it has replied. */
int encoding_decode_body(struct http_request *q);

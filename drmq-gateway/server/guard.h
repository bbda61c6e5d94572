/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Keeps foreign web pages away from the gateway. The Origin check stops cross-site requests, and the
 * Host check stops DNS rebinding, in which the foreign page appears to have the gateway's origin. */

#include "drmq-gateway/server/http.h"

#define GUARD_PROXY_HINT                                                                           \
        "If a reverse proxy serves the gateway at this origin, make it pass on the Host header (nginx: proxy_set_header Host $http_host;), and start the gateway with --allow-host and that name."

/* Returns 0 if the request may proceed. Otherwise it has been rejected, or was a CORS preflight. */
int guard_check(struct http_request *q);
/* Adds the CORS and security headers to q->response. */
void guard_add_headers(struct http_request *q);

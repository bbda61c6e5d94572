/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The requests with which Slack, Okta, Meta and Microsoft Graph verify a webhook's URL. They store nothing. */

#include "drmq-gateway/server/http.h"

/* Returns whether a POST is such a request. Every GET is. */
bool ingest_is_verification(struct http_request *q);
/* An http_work_t. Echoes the challenge, if there is one. */
int ingest_verify(struct http_request *q, drmq_client *c);

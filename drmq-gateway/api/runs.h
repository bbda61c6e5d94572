/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/runs.h"
#include "drmq-gateway/server/http.h"

/* Reads the parameters "since" and "until". One that is absent leaves its value unchanged. */
int runs_query_range(struct http_request *q, int64_t *since_ms, int64_t *until_ms);
/* Reads the field "runs", which has a report for each of @n leases. *@ret borrows from q->json, is NULL without the
 * field, and must be freed with mem_free(), also after an error. */
int runs_parse(struct http_request *q, size_t n, struct run_report **ret);

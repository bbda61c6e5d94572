/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/text/job-step.h"
#include "drmq-gateway/server/http.h"
#include "drmq-gateway/steps/step.h"

/* Fails the request with the problem that @k has found in @what. */
int steps_fail(struct http_request *q, int error, const struct step_check *k, const char *what);
/* In the pool: creates the queues that are missing. */
int steps_create_queues(drmq_client *c, const struct step_topics *topics);
/* In the pool: fails the request if the queue that @batch names cannot take it. */
int batch_check_follow_up(struct http_request *q, drmq_client *c, const json_t *batch);

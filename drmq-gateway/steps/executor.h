/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Below FEATURE_LEVEL_LEADER_STEPS, an executor consumes the steps of one queue (step.h) with the credential of its
 * workers, for as long as they use this gateway.
 * It waits for steps on the event loop, and carries them out in the thread pool. An executor keeps no state, so
 * any number of them can serve a queue.
 */

#include "drmq-gateway/server/http.h"

/* Starts an executor for the worker's queue, or keeps it running. Returns why steps cannot be carried out, or NULL. The
 * text is valid until the loop runs. */
const char *executor_keep(struct http_request *q);
/* Tells the executors of @topic that it has steps now. */
void executors_wake(const char *topic);
void executors_stop(struct gateway *g);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The interface for the handlers of SQS actions, which actions.h lists.
 *
 * A handler runs on the event loop, as a route's handle() does, and uses http_work() for calls that block.
 * q->json holds its validated parameters, q->topic is the queue that QueueUrl names, and q->group is SQS_GROUP.
 * Errors from http_fail() and http_fail_errno() are sent in the SQS format; 404 becomes QueueDoesNotExist.
 * The functions here also work in a pool thread.
 */

#include "base/queue-config.h"

#include "drmq-gateway/server/http.h"
#include "drmq-gateway/sqs/actions.h"
#include "drmq-gateway/sqs/request.h"

#define SQS_GROUP QUEUE_GROUP
#define SQS_CONTENT_TYPE "application/x-amz-json-1.0"

#define SQS_DECLARE_HANDLER(name, handler, ...) int handler(struct http_request *q);
SQS_ACTIONS(SQS_DECLARE_HANDLER)

/* Takes @json; NULL means out of memory. An action without a result replies with json_object(). */
int sqs_reply(struct http_request *q, json_t *json);
/* Takes the contents of @w. */
int sqs_reply_writer(struct http_request *q, struct writer *w);
/* @code is the error's name in the API reference, such as "QueueDoesNotExist". These return -EINVAL. */
int sqs_fail(struct http_request *q, const char *code, const char *format, ...) _printf_(3, 4);
int sqs_fail_error(struct http_request *q, const struct sqs_error *error);
/* The error code for an HTTP status from http_status_of_errno(). */
const char *sqs_code_of_status(unsigned status);
unsigned sqs_status_of_code(const char *code);
/* The error's code in the older query protocol, which SDKs show to applications. */
const char *sqs_query_code(const char *code);

/* Returns the URL of a queue as a JSON string, with the host that the client used. NULL: no memory. */
json_t *sqs_queue_url(const struct http_request *q, const char *topic);

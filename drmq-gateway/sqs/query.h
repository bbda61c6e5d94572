/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The query protocol of SQS. It turns a form into the parameters of the JSON protocol, and a JSON result into XML,
 * so the handlers know only JSON. It does no I/O and needs no server. */

#include "cli/writer.h"

#include "drmq-gateway/sqs/request.h"

/* The fields of a request, as a tree: "Tag.1.Key=k" is {"Tag": {"1": {"Key": "k"}}}. Zero-initialize it. */
struct sqs_form {
        json_t *tree;
        size_t n_fields;
        struct sqs_error error; /* the first one; later fields are ignored */
};

void sqs_form_done(struct sqs_form *f);
/* Adds a field that is already decoded. */
void sqs_form_add(
        struct sqs_form *f, const char *name, size_t n_name, const char *value, size_t n_value);
/* Adds the fields of a body in application/x-www-form-urlencoded. */
void sqs_form_parse(struct sqs_form *f, const char *body, size_t n);
/* Like sqs_request_parse(). Without a QueueUrl, @path names the queue. */
int sqs_form_to_request(struct sqs_form *f,
                        const char *path,
                        struct sqs_request *ret,
                        struct sqs_error *error);

/* A @result of NULL means out of memory. */
void sqs_xml_put_result(struct writer *w,
                        const char *action,
                        json_t *result,
                        const char *request_id);
/* @type is "Sender" or "Receiver", and @text is UTF-8. */
void sqs_xml_put_error(struct writer *w,
                       const char *type,
                       const char *code,
                       const char *text,
                       const char *request_id);

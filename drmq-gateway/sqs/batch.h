/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* An action on one message is handled as a batch whose only entry is the request's parameters. */

#include "drmq-gateway/sqs/sqs.h"

struct sqs_entry {
        json_t *parameters;
        struct sqs_error error; /* the entry has failed if error.code is set */
};

static inline size_t sqs_batch_size(const struct http_request *q) {
        return json_array_size(json_object_get(q->json, "Entries")) ?: 1;
}

/* Fills in entry @i, and validates it if the request is a batch. Returns 0 or -EINVAL. */
int sqs_entry_init(struct sqs_entry *e,
                   const struct http_request *q,
                   size_t i,
                   const struct sqs_parameter *list);
/* Records a libdrmq error. */
void sqs_entry_fail(struct sqs_entry *e, int error, const char *text);

/* Writes the fields of the result of entry @i, without braces. */
typedef void (*sqs_result_writer_t)(struct writer *w, struct http_request *q, size_t i);
/* Replies with the results of all entries. @put_result is NULL if they have no fields. */
int sqs_batch_reply(struct http_request *q,
                    const struct sqs_entry *entries,
                    sqs_result_writer_t put_result);

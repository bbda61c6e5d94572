/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Parses and validates requests of the SQS JSON protocol. It does no I/O and needs no server. */

#include <jansson.h>

#include "base/macro.h"

#define SQS_ACCOUNT "000000000000"
#define SQS_ARN_PREFIX "arn:aws:sqs:us-east-1:" SQS_ACCOUNT ":"
#define SQS_BATCH_MAX 10u
#define SQS_MESSAGE_BYTES_MAX (1u << 20)
#define SQS_VISIBILITY_SEC_MAX 43200u
#define SQS_DELAY_SEC_MAX 900u
#define SQS_WAIT_SEC_MAX 20u

struct sqs_error {
        const char *code; /* as in the API reference, such as "QueueDoesNotExist" */
        char text[512];
};

enum sqs_type {
        SQS_STRING, /* without NUL */
        SQS_TEXT,   /* any string */
        SQS_INTEGER,
        SQS_STRING_LIST,
        SQS_STRING_MAP,
        SQS_OBJECT,  /* the handler validates its members */
        SQS_ENTRIES, /* of a batch; the handler validates all but their number and ids */
};

struct sqs_parameter {
        const char *name; /* NULL ends a list; "*" accepts all further parameters */
        enum sqs_type type;
        uint32_t min, max; /* of an integer */
        bool is_required;
};

struct sqs_request {
        size_t action; /* the row in SQS_ACTIONS */
        const char *action_name;
        json_t *parameters; /* the caller frees it, also after an error */
        const char *topic;  /* from QueueUrl, or NULL; points into parameters */
};

/* @target is the X-Amz-Target header. A parameter that is null is removed, and an unknown one is an error.
 * Like all functions here that take @error, it returns 0 or -EINVAL. */
int sqs_request_parse(const char *target,
                      const char *body,
                      size_t n,
                      struct sqs_request *ret,
                      struct sqs_error *error);
/* Its first and last step, for another protocol, which sets the parameters in between. @default_url may be NULL. */
int sqs_request_begin(const char *action, struct sqs_request *ret, struct sqs_error *error);
int sqs_request_finish(struct sqs_request *request,
                       const char *default_url,
                       struct sqs_error *error);
bool sqs_is_integer_parameter(const char *name);
int sqs_check_parameters(json_t *object, const struct sqs_parameter *list, struct sqs_error *error);

/* Returns the topic that a queue URL names, which is its last segment; NULL if that is not a topic name. */
const char *sqs_topic_of_url(const char *url);

/* Returns -EINVAL. */
int sqs_error_set(struct sqs_error *error, const char *code, const char *format, ...)
        _printf_(3, 4);

/* These read validated parameters. */
static inline const char *sqs_string(const json_t *object, const char *name) {
        return json_string_value(json_object_get(object, name));
}

static inline uint32_t sqs_integer(const json_t *object, const char *name, uint32_t fallback) {
        const json_t *value = json_object_get(object, name);

        return value ? (uint32_t) json_integer_value(value) : fallback;
}

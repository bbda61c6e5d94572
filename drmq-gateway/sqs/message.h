/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Converts between SQS messages and DRMQ messages, without I/O.
 *
 * The body is the value, the message group is the key, and an attribute is a header with the same name and the
 * plain value. All else is in headers whose names start with "sqs:", which no attribute name can.
 *
 *  I1  Every DRMQ message has an SQS form whose checksums are right. Any change made for it is reported
 *      in attributes, even if the request did not ask for them.
 */

#include "cli/writer.h"
#include "drmq.h"

#include "drmq-gateway/sqs/request.h"

#define SQS_ATTRIBUTES_MAX 10u
#define SQS_HEADERS_MAX 256u /* of a received message; further ones are omitted */
#define SQS_MD5_SIZE 33u
#define SQS_ID_SIZE 37u

/* A message to be sent. It points into the request's parameters, and must not be moved. */
struct sqs_outgoing {
        const char *body, *group_id, *deduplication_id;
        size_t body_size;
        size_t size; /* as SQS counts it */
        struct drmq_header headers[2 * SQS_ATTRIBUTES_MAX + 2];
        size_t n_headers;
        void *owned[2 * SQS_ATTRIBUTES_MAX];
        size_t n_owned;
        char content_hash[65];
        char id[SQS_ID_SIZE];
        char body_md5[SQS_MD5_SIZE];
        char attributes_md5[SQS_MD5_SIZE], system_md5[SQS_MD5_SIZE]; /* empty without attributes */
};

/* Fills in @m, which is zeroed, from the parameters of SendMessage or of a batch entry. */
int sqs_outgoing_parse(struct sqs_outgoing *m, json_t *parameters, struct sqs_error *error);
void sqs_outgoing_done(struct sqs_outgoing *m);
/* Makes @trace, which may be NULL, the AWSTraceHeader of a message that has none. */
void sqs_outgoing_set_trace(struct sqs_outgoing *m, const char *trace);
/* Call one of these. The first gives a message of a standard queue its id. The second adds the de-duplication
 * id of a FIFO message, which is a hash of the body if the request has none. */
void sqs_outgoing_set_id(struct sqs_outgoing *m, const uint8_t random[static 16]);
void sqs_outgoing_set_fifo(struct sqs_outgoing *m);
/* Writes the fields of the result, without braces. */
void sqs_outgoing_put(struct writer *w,
                      struct sqs_outgoing *m,
                      const char *topic,
                      uint32_t partition,
                      uint64_t offset);

/* Whether @text is valid as a message group, a de-duplication id or a receive attempt id. */
bool sqs_token_is_valid(const char *text);
/* Writes the SHA-256 of @n bytes as 64 hexadecimal digits. */
void sqs_hash(const void *p, size_t n, char dest[static 65]);

struct sqs_bytes {
        const char *data; /* NULL: none */
        size_t size;
};

struct sqs_incoming {
        const char *topic;
        uint32_t partition, delivery;
        uint64_t offset;
        int64_t timestamp_ms, now_ms;
        bool is_fifo;
        struct sqs_bytes key, value;
        size_t n_headers; /* it may be more than the array holds */
        struct {
                struct sqs_bytes name, value;
        } headers[SQS_HEADERS_MAX];
};

/* Validates the names of the system attributes that a ReceiveMessage request asks for. */
int sqs_check_selection(const json_t *parameters, struct sqs_error *error);
/* Writes the fields of a message for that request, without braces and without its receipt handle (I1). */
void sqs_incoming_put(struct writer *w, const struct sqs_incoming *m, const json_t *parameters);

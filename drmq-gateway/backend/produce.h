/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A produce request on its way from the body (produce-parse.c) through the brokers (sender.c) to the
 * response (produce.c). */

#include "api/send-id.h"
#include "drmq-gateway/server/http.h"

#define PRODUCE_MESSAGES_MAX 100000u
#define PRODUCE_HEADERS_MAX 1000u /* of one message */

struct produce_result {
        struct produce *produce;
        uint64_t offset;
        uint32_t partition;
        bool is_stored;
        enum drmq_duplicate duplicate; /* of a message with an id */
        bool replaced_other_task;
};

struct produce {
        struct http_request *request;
        void (*reply)(struct produce *p); /* optional; replaces the response of produce_reply() */
        bool needs_topic;                 /* never create the topic */
        usec_t begin_usec;
        bool is_ingest, is_bulk;
        enum drmq_partitioner partitioner; /* murmur2 or crc32 */
        char *warning;                     /* the first one, for the response */

        /* These point into the request's body. There is one result for each message. */
        struct drmq_outgoing *messages;
        struct drmq_header *headers;
        struct produce_result *results;
        uint8_t *priorities;
        const char **ids;            /* NULL if the messages have none */
        char *kept_names, *line_ids; /* of an ingest request; headers and ids point into them */
        size_t n_priorities_allocated, n_ids_allocated;
        size_t n_messages, n_messages_allocated, n_headers, n_headers_allocated;

        int error; /* the first one */
        char *error_text;

        /* With an Idempotency-Key. */
        drmq_operation *operation;
        bool is_replayed;

        /* With ids. */
        struct id_queue *queue;
        uint32_t id_window_ms; /* 0: as long as the cluster remembers an id */
        bool until_finished, replaces;
        struct replace_terms *replace; /* for each message */
        size_t n_replace_allocated;
        size_t n_started, n_finished;

        /* For the sender. */
        struct list link;
        struct outlet *outlet;
        size_t n_pending, n_stored;
        int first_error; /* of the first attempt, if this is the second */
        bool may_retry;
};

/* Fills in the messages. The whole request is validated before anything is sent. On an error it has
 * replied. */
int produce_parse(struct produce *p);
/* Sends the messages under an idempotency key, and replies. */
int produce_once(struct produce *p, const char *key);
/* Sends the messages under their ids, and replies. @key is optional, and identifies a repeated request. */
int produce_with_ids(struct produce *p, const char *key);
/* Records the error, unless there is one already. */
void produce_set_error(struct produce *p, int error, const char *text);
/* Replies with the results or the error. */
void produce_reply(struct produce *p);

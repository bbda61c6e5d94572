/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Shared by the files named relay*.c. The invariants are those of relay.h. A row is what a request has for one
 * partition: an element of a repeated field, or a row of its table. */

#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/front/relay.h"

enum {
        RELAY_SPANS = 1u << 0,    /* one handler serves all shards that its node leads */
        RELAY_POLLS = 1u << 1,    /* a fetch, which may wait */
        RELAY_ONE_BODY = 1u << 2, /* the request has one row, to which the whole body belongs */
};

struct relay_type {
        const ProtobufCMessageDescriptor *request;
        const char *rows;      /* the request's field with the rows, which need not be repeated */
        const char *more_rows; /* a field that is empty, or has an element for each row */
        const char *results;   /* the response's field with an element for each row */
        size_t row_bytes; /* instead of @rows: of a row of the table, which begins with the partition's id */
        size_t result_bytes; /* instead of @results */
        /* Returns the size of a row's part of the body, of which @rest has not been used. */
        size_t (*body_bytes)(const uint8_t *row, struct slice rest);
        unsigned flags;
};

struct relay_part {
        struct relay *relay;
        uint64_t shard; /* 0: whatever this node serves */
        uint64_t number;
        struct node_call call;

        /* The outcome: an error, or a response. */
        enum drmq_error error;
        Drmq__Proto__ErrorResponse *failure; /* has the error's details; may be NULL */
        void *response;
        struct slice table;
        struct slice *body;
        size_t n_body;
};

struct relay {
        struct request *request;
        const struct relay_type *type;
        void *message;
        size_t n_rows;
        uint64_t *ids;     /* of each row's partition */
        unsigned *part_of; /* for each row */
        struct relay_part *parts;
        size_t n_parts, n_allocated;
        unsigned n_pending;
        bool is_hurried;
        usec_t held_usec; /* since when it waits for a split; 0: it does not */
        struct io_timer timer;
        void (*on_done)(struct relay *x); /* called from the loop when no part is pending */
        struct listed_item *items;        /* relay-once.c */
        size_t n_items;
};

/* relay.c */

/* Sends the rows of @p with @message. Its earlier outcome is dropped. */
void relay_send(struct relay_part *p, const void *message);
/* Waits for the parts that were sent. */
void relay_await(struct relay *x, void (*on_done)(struct relay *x));
/* These three respond, and free @x. */
void relay_answer(struct relay *x,
                  const void *response,
                  struct slice table,
                  const struct slice *body,
                  size_t n_body);
void relay_fail(struct relay *x, const struct relay_part *p);
void relay_fail_no_memory(struct relay *x);

/* relay-rows.c */

/* Returns NULL unless requests of this type name partitions. */
const struct relay_type *relay_type_find(uint16_t type);
/* Sets x->n_rows and x->ids. Return: 0; -EBADMSG; -ENOMEM. */
int relay_read_rows(struct relay *x);
/* Writes the header, the table and the body of a part. */
void relay_pack_part(const struct relay_part *p,
                     const void *message,
                     struct byte_writer w[static 3]);
/* Responds with the outcomes of all parts. */
void relay_merge(struct relay *x);

/* relay-once.c: sends a request with a key or with ids, whose first part is for the key's home. */
void relay_once(struct relay *x);

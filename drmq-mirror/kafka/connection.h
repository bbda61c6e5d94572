/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A connection to one Kafka broker, with one call at a time. A call connects and logs in if necessary, and waits
 * while the broker throttles the client. It ends with a response or an error; the caller decides about a retry.
 * A call may consist of many requests, which are sent without waiting for their responses.
 * A login that is about to expire is renewed with a new connection.
 */

#include "auth/scram.h"
#include "base/bytes.h"
#include "base/text/parse.h"
#include "drmq-mirror/kafka/properties.h"
#include "drmq-mirror/kafka/wire.h"
#include "loop/io-loop.h"

/* The settings and state that all connections to one cluster share. */
struct kafka_dialer {
        struct io_loop *loop;
        struct kafka_properties properties;
        struct tls_context *tls;
        uint32_t tls_stamp;
        bool is_drmq;
};

/* Called from the loop with the response to request @i of a call. */
typedef void (*connection_each_t)(const struct wire_message *response, size_t i, void *userdata);

struct connection {
        struct kafka_dialer *dialer;
        const struct address *address;
        void (*on_done)(struct connection *c); /* optional; called from the loop */
        uint32_t supported; /* a bit for each enum wire_request; known after the first call */
        uint32_t older;     /* the same for the requests that are sent in their older version */

        bool is_busy;
        /* 0, -ENOTCONN, -EACCES (login or TLS), -EPROTONOSUPPORT (too old), -EBADMSG, -EMSGSIZE or -ENOMEM. */
        int result;
        char text[400];                /* explains the result, and names the broker */
        struct wire_message *response; /* valid until the next call or connection_release() */

        /* Private. */
        enum wire_request request, sent;
        struct byte_writer pending[2], out; /* pending: in the newer and the older version */
        connection_each_t on_each;
        void *userdata;
        size_t n_requests, n_responses;
        size_t n_written, n_read;
        struct io_stream *stream;
        struct io_timer timer;
        struct scram *scram;
        unsigned n_tokens;
        bool is_ready, is_waiting;
        usec_t throttled_until_usec, renew_usec;
        uint8_t prefix[4], *in;
        struct arena arena;
};

/* Borrows @dialer and @address. */
void connection_init(struct connection *c,
                     struct kafka_dialer *dialer,
                     const struct address *address);
/* Starts a call after at least @delay_usec. @body is borrowed until return; NULL means out of memory. */
void connection_call(struct connection *c,
                     enum wire_request request,
                     const struct wire_message *body,
                     usec_t delay_usec);
/* Starts a call with one request for each of @n groups. */
void connection_call_each(struct connection *c,
                          enum wire_request request,
                          const char *const *groups,
                          size_t n,
                          connection_each_t on_each,
                          void *userdata);
/* Frees the response. */
void connection_release(struct connection *c);
/* Frees everything, and abandons the call without on_done(). The connection can be used again. */
void connection_close(struct connection *c);

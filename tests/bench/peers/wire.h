/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A driver of drmq-bench's load generator for other brokers on loopback. It does the socket work, and a
 * protocol supplies the few commands that the workloads need. Any error ends the process.
 */

#include "base/bytes.h"
#include "drmq-bench/load.h"

struct wire {
        struct connection *connection;
        const struct plan *plan;
        const struct protocol *protocol;
        struct byte_writer out;
        uint8_t *in;
        size_t in_begin, in_end;
        /* The tags of the messages in flight. All these brokers confirm in the order of sending. */
        uint64_t *tags;
        uint64_t n_sent, n_confirmed;
        size_t batch_at; /* for the protocol: where the last frame in out begins */
};

struct protocol {
        const char *name;
        unsigned workloads; /* a bit for each that it supports */
        /* Returns the size of the frame at @p, or 0 if it is incomplete. */
        size_t (*frame_size)(const uint8_t *p, size_t n);
        /* Logs in, creates the topic, and subscribes if this is a consumer. */
        void (*begin)(struct wire *w);
        void (*publish)(struct wire *w, const void *value);
        void (*handle)(struct wire *w, const uint8_t *frame, size_t n);
};

extern const struct protocol beanstalkd_protocol, nats_protocol, rabbitmq_protocol, redis_protocol;
/* The userdata of the load is the protocol. */
extern const struct driver wire_driver;

_noreturn_ void wire_fail(const struct wire *w, const char *format, ...) _printf_(2, 3);
/* Replaces the socket with one to this port of 127.0.0.1. */
void wire_connect(struct wire *w, uint16_t port);
void wire_printf(struct wire *w, const char *format, ...) _printf_(2, 3);
void wire_text(struct wire *w, const char *text);
/* Sends the output, and waits for the next frame, which is valid until the next call. */
const uint8_t *wire_call(struct wire *w, size_t *ret_n);
/* The oldest @n messages in flight are confirmed. */
void wire_confirmed(struct wire *w, size_t n);

/* Returns the size of the line at @p with its end, or 0 if it is incomplete. */
size_t line_size(const uint8_t *p, size_t n);
bool has_prefix(const uint8_t *p, size_t n, const char *prefix);

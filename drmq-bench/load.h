/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The load generator: one thread that drives any number of connections, and measures them. It reaches the
 * broker only through a driver, so tests/bench can put the same load on other brokers.
 *
 * With a rate, message N is due at N / rate, and its latency counts from then, however late it is sent.
 * Its tag is N. Without a rate, each producer keeps its window full, and the tag is the time of sending.
 */

#include "drmq-bench/plan.h"
#include "drmq-bench/samples.h"

/* One producer or one consumer. */
struct connection {
        struct load *load;
        bool is_producer;
        bool is_at_end; /* set by the driver: a consumer has read everything */
        int fd;         /* set by the driver: readable if dispatch() has work */
        void *state;    /* of the driver */
        /* Set by the driver instead of fd: the producer whose dispatch() also serves this one. */
        struct connection *host;
        uint64_t n_in_flight;
        usec_t wake_usec;
};

/* The functions log their errors and return a negative errno. */
struct driver {
        int (*open)(struct connection *c);
        /* Queues one message of plan->size bytes. */
        int (*send)(struct connection *c, const void *value, uint64_t tag);
        /* Follows each burst of send(). @is_full: no message follows until one is acknowledged. */
        int (*push)(struct connection *c, bool is_full);
        /* Handles responses without waiting, and reports them with the functions below. */
        int (*dispatch)(struct connection *c);
        /* The longest time until dispatch() must be called. */
        usec_t (*wait_usec)(struct connection *c);
        /* Also called after a failed open(). */
        void (*close)(struct connection *c);
};

struct load {
        const struct plan *plan;
        const struct driver *driver;
        void *userdata; /* of the driver */
        uint64_t run_id;
        uint64_t limit; /* of n_started */

        /* Messages since the start. A message is started when it is sent, or else when it is received. */
        uint64_t n_started, n_done, n_failed, n_in_flight;
        uint64_t n_on_time, n_redelivered;
        bool is_failing; /* messages have failed since the last acknowledgement, so the stall continues */

        /* The measurement, which excludes the warm-up. */
        uint64_t n_messages, n_bytes;
        usec_t elapsed_usec, cpu_usec, longest_stall_usec;
        struct samples latency;
        uint64_t *interval_rates;
        size_t n_intervals, n_intervals_allocated;

        usec_t start_usec;
        usec_t wake_usec;     /* no connection has an earlier one */
        usec_t now_usec;      /* when the current dispatch() began */
        usec_t progress_usec; /* since when the load has been waiting for the broker */
};

/* The caller sets plan, driver, userdata, run_id and limit, and zeroes the rest. The first SIGINT or SIGTERM
 * ends the run early, and the second abandons it. Errors are logged. */
int load_run(struct load *l);
void load_done(struct load *l);

/* For drivers. */
void load_acknowledged(struct connection *c, const uint64_t *tags, size_t n);
void load_failed(struct connection *c, size_t n);
/* The number of messages that a consumer may still pass to load_received(). */
uint64_t load_wanted(const struct connection *c);
void load_received(struct connection *c, const void *value, size_t size);
/* The broker has confirmed @n acknowledgements of a member, and rejected @n_stale as too late. */
void load_settled(struct connection *c, uint64_t n, uint64_t n_stale);
/* Whether this run sent the message. */
bool load_read_stamp(const struct load *l, const void *value, size_t size, uint64_t *ret_tag);

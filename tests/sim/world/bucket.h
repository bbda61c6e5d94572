/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A bucket in memory (io/bucket.h), which any number of processes share:
 *
 *     io->bucket = sim_bucket_io(b);
 *
 * A call takes no time; the delay is that of its job's lane (world.h). Faults follow from the seed.
 */

#include "io/bucket.h"
#include "tests/sim/world/trace.h"

struct sim_bucket;

/* Each is a number of requests in a million. */
struct sim_bucket_faults {
        unsigned fail;     /* the request fails without effect */
        unsigned truncate; /* a get overwrites part of its buffer, and fails */
        unsigned lose;     /* a put or delete takes effect, but times out */
        unsigned defer;    /* a put times out, and takes effect at sim_bucket_land() */
};

struct sim_bucket_counts {
        uint64_t n_puts, n_gets, n_deletes, n_lists, n_failed;
};

/* @clock supplies the objects' modification times, and may be NULL. Borrows it and @trace. */
struct sim_bucket *sim_bucket_new(uint64_t seed, struct io *clock, struct sim_trace *trace);
struct sim_bucket *sim_bucket_free(struct sim_bucket *b);
DEFINE_CLEANUP(struct sim_bucket *, sim_bucket_free)
struct io_bucket *sim_bucket_io(struct sim_bucket *b);

/* Every request fails with @cause, until the outage is ended with IO_BUCKET_OK. */
void sim_bucket_set_outage(struct sim_bucket *b, enum io_bucket_cause cause);
void sim_bucket_set_faults(struct sim_bucket *b, const struct sim_bucket_faults *faults);
enum sim_conditions {
        SIM_CONDITIONS_HONORED,
        SIM_CONDITIONS_IGNORED,
        SIM_CONDITIONS_REJECTED,
        _SIM_CONDITIONS_MAX,
};
/* Sets what the store does with a conditional write. */
void sim_bucket_set_conditions(struct sim_bucket *b, enum sim_conditions conditions);
/* Lets the oldest deferred put take effect. Returns whether there was one. */
bool sim_bucket_land(struct sim_bucket *b);
/* @hook is called before an existing object is deleted. */
void sim_bucket_on_delete(struct sim_bucket *b,
                          void (*hook)(void *userdata, const char *key),
                          void *userdata);

/* For checkers: these ignore faults, and count nothing. */
const struct sim_bucket_counts *sim_bucket_counts(const struct sim_bucket *b);
/* Returns the key of the @i-th object in sorted order, or NULL. */
const char *sim_bucket_key(const struct sim_bucket *b, size_t i);
/* Returns the object's bytes, which a test may change, or NULL. */
uint8_t *sim_bucket_peek(struct sim_bucket *b, const char *key, size_t *ret_n);

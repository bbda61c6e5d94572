/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * --ordered with --to: keeps the output of commands, and commits it in one transaction with the offsets of
 * its input.
 *
 *  I1  A transaction is open only inside pipeline_commit(), so it never waits for a command or for input.
 *  I2  An output is kept until its transaction is known to be committed, or until pipeline_discard().
 *  I3  No transaction begins while the outcome of the previous one is unknown.
 */

#include "base/time.h"
#include "drmq-recv/groups/share.h"

#define PIPELINE_RETRY_USEC (500 * USEC_PER_MSEC)

struct output;

struct pipeline {
        drmq_client *client;
        const struct share_config *config;
        drmq_producer *producer;
        usec_t timeout_usec;        /* of the producer's transactions */
        usec_t timeout_usec_max;    /* --timeout, or less if the cluster has rejected that */
        usec_t call_usec;           /* the client's current timeout; the caller sets it */
        usec_t producer_call_usec;  /* the one that the producer was created with, and keeps */
        usec_t tried_usec;          /* when the last commit began */
        uint32_t n_partitions;      /* of the target */
        uint64_t message_bytes_max; /* likewise */
        bool needs_keys;            /* the target is compacted */
        struct output **outputs;    /* the oldest first */
        size_t n, n_allocated, n_bytes;
        usec_t first_usec;   /* when the oldest one was added */
        usec_t failing_usec; /* since when commits have failed; 0: the last one succeeded */
        usec_t failed_usec;  /* when the last one failed */
        bool is_in_doubt;    /* about the transaction with the first n_in_doubt outputs */
        size_t n_in_doubt;
};

/* Creates a missing target with @n_partitions, and checks that the cluster has transactions.
 * Return: 0; a negative errno, logged. Call pipeline_done() in both cases. */
int pipeline_init(struct pipeline *p,
                  drmq_client *c,
                  const struct share_config *config,
                  uint32_t n_partitions);
void pipeline_done(struct pipeline *p);

/* Copies @m, whose partition is that of its input. Return: 0; -EMSGSIZE; -ENOMEM. */
int pipeline_add(struct pipeline *p, const struct drmq_outgoing *m, unsigned priority);
/* Whether no further command should be started. */
bool pipeline_is_full(const struct pipeline *p);
/* Whether it is time to commit. @is_busy: more output is about to come. */
bool pipeline_is_due(const struct pipeline *p, bool is_busy);

/* Commits all outputs with @partitions, which must include the offsets after their inputs.
 * Return: 0; -ESTALE the caller must discard the outputs and start again from the group's offsets; another
 * negative errno, with the client's text, after which the call can be repeated. */
int pipeline_commit(struct pipeline *p,
                    const char *member,
                    uint64_t generation,
                    struct drmq_ordered_partition *partitions,
                    size_t n);
/* Return: 0 the failure @r of a commit is to be retried; @r it is permanent, or has lasted too long. */
int pipeline_tolerate(struct pipeline *p, int r);
void pipeline_discard(struct pipeline *p);

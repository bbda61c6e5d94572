/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* --atomic: the input is one request if that is possible, and a transaction otherwise. */

#include <stdio.h>

#include "base/time.h"
#include "drmq.h"

struct sender;

struct atomic {
        usec_t timeout_usec; /* of the transaction; 0: the library's default */
        bool is_transaction;
        FILE *deliveries; /* for --offsets, which prints nothing before the commit */
        char *obstacle;   /* why a message fits neither a request nor a transaction; or NULL */
};

void atomic_done(struct atomic *a);

/* The producer has rejected @m with @r. Sends it again in a transaction, if that can help. Returns as
 * drmq_producer_send(). */
int atomic_retry(struct sender *s, const struct drmq_outgoing *m, int r);
/* Remembers a delivery of the transaction. Returns 0, or a negative errno. */
int atomic_note(struct atomic *a, const struct drmq_delivery *d);
/* Commits the transaction, or aborts it if @r, which has been logged, is an error. Returns an exit status. */
int atomic_finish(struct sender *s, int r);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Starts the cleaner of a replica on request. The shard's leader first applies the policies that are due (I4 of
 * enforcer.h), so that the cleaner also removes the messages that would have been deleted a moment later.
 *
 *  I1  A replica has one call at a time. A request that arrives during it is served by another call afterwards.
 *  I2  The cleaner runs even if the leader fails, and its status then reports the failure.
 */

#include "drmqd/core/conn/node-call.h"

struct clean_call {
        struct broker *broker;
        struct shard *shard;
        struct node_call call;
        struct io_timer timer;
        bool is_active, must_repeat;
        unsigned n_failures; /* in a row */
        int error;           /* of the last call */
};

/* @b, @s: borrowed; they outlive it. */
void clean_call_init(struct clean_call *c, struct broker *b, struct shard *s);
void clean_call_done(struct clean_call *c);
void clean_call_start(struct clean_call *c);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Keeps a member of an ordered group alive. It has a thread and a client of its own, so that neither a
 * slow command nor a call that waits for another shard costs the membership.
 */

#include <pthread.h>

#include "base/macro.h"
#include "base/time.h"
#include "drmq.h"

struct heartbeat_config {
        const char *brokers, *group;
        char **topics;
        size_t n_topics;
        usec_t session_usec; /* 0: the default */
        usec_t timeout_usec; /* without any response, after which it gives up */
};

/* What the thread has learned. */
struct heartbeat_news {
        uint64_t generation;
        usec_t valid_usec; /* the partitions may be used until then */
        uint64_t n_pending;
        bool is_expelled; /* it joins again after heartbeat_rejoin() */
        int error;        /* it has given up, and has logged why */
        /* NULL if they are unchanged. The topics point into the configuration. mem_free() */
        struct drmq_ordered_partition *partitions;
        size_t n_partitions;
};

struct heartbeat {
        const struct heartbeat_config *config;
        char member[128];
        int fd; /* readable if there may be news */

        drmq_client *client;
        pthread_t thread;
        pthread_mutex_t lock; /* for what follows */
        pthread_cond_t wakeup;
        struct heartbeat_news news;
        uint64_t acknowledged; /* 0: not a member */
        bool is_running, is_due, is_stopping, wants_assignment;
};

/* Starts to join. @h must be zeroed. Return: 0; a negative errno, logged. */
int heartbeat_start(struct heartbeat *h, const struct heartbeat_config *config);
/* Leaves the group if @leave, and releases @h. Also for one that is only zeroed. */
void heartbeat_stop(struct heartbeat *h, bool leave);

void heartbeat_take(struct heartbeat *h, struct heartbeat_news *ret);
/* Declares that no partition is in use that the assignment of @generation omits. */
void heartbeat_acknowledge(struct heartbeat *h, uint64_t generation);
/* Has the assignment reported again, even if it is unchanged. */
void heartbeat_repeat_assignment(struct heartbeat *h);
/* After an expulsion: declares that no partition is in use. */
void heartbeat_rejoin(struct heartbeat *h);

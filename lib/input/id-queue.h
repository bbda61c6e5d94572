/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Keeps several messages with de-duplication ids in flight, and returns their results in order.
 *
 * Each message is a request of its own, and a retried request can be overtaken. Only one message per key is
 * therefore in flight. The first message is sent alone, because it may create the topic.
 */

#include "drmq.h"

#define ID_QUEUE_MAX 128u

struct id_result {
        char id[DRMQ_ID_MAX + 1];
        char topic[256];
        int error; /* drmq_client_error() describes it; the rest is set only if it is 0 */
        enum drmq_duplicate duplicate;
        uint32_t partition;
        uint64_t offset;
        size_t n_bytes; /* of the key, the value and the headers */
};

/* Start with {}, and set the first two fields. */
struct id_queue {
        drmq_client *client;
        enum drmq_partitioner partitioner;
        drmq_ready_callback on_ready; /* optional: a message has its result */
        void *userdata;

        struct id_flight *flights[ID_QUEUE_MAX]; /* a ring */
        size_t first, n, n_bytes;
        bool has_succeeded;
};

/* Cancels the messages in flight, which may still be stored. */
void id_queue_done(struct id_queue *q);
/* Whether @m can be sent now. An empty queue always has room. */
bool id_queue_has_room(const struct id_queue *q, const struct drmq_outgoing *m);
/* The queue must have room. Return: as drmq_send_with_id(). */
int id_queue_send(struct id_queue *q,
                  const char *id,
                  const struct drmq_outgoing *m,
                  unsigned priority);
/* Takes the result of the oldest message. It waits if the client blocks. Returns false if there is none. */
bool id_queue_take(struct id_queue *q, struct id_result *ret);

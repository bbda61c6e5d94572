/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Keeps enough messages with de-duplication ids in flight to fill libdrmq's batches, and returns their results in order. */

#include "api/send-id.h"

struct id_result {
        char id[DRMQ_ID_MAX + 1];
        char topic[256];
        int error; /* drmq_client_error() describes it; the rest is set only if it is 0 */
        enum drmq_duplicate duplicate;
        bool replaced_other_task;
        uint32_t partition;
        uint64_t offset;
        size_t n_bytes; /* of the key, the value and the headers */
        uint64_t tag;   /* of the message; always set */
};

/* Start with {}, and set the first two fields. */
struct id_queue {
        drmq_client *client;
        struct id_options options;
        drmq_ready_callback on_ready; /* optional: a message has its result */
        void *userdata;

        struct id_flight *oldest, *newest;
        size_t n, n_bytes;
        size_t n_switches; /* messages whose topic differs from that of the previous one */
};

/* Cancels the messages in flight, which may still be stored. */
void id_queue_done(struct id_queue *q);
/* Whether a message can be sent now. An empty queue always has room. */
bool id_queue_has_room(const struct id_queue *q);
/* The queue must have room. Return: as drmq_send_with_id(). */
int id_queue_send(struct id_queue *q,
                  const char *id,
                  const struct drmq_outgoing *m,
                  unsigned priority);
/* Takes the result of the oldest message. It waits if the client blocks. Returns false if there is none. */
bool id_queue_take(struct id_queue *q, struct id_result *ret);

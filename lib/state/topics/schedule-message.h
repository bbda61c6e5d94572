/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The stored form of a schedule's message. */

#include "base/runs.h"
#include "batch/batch.h"
#include "state/topics/schedules.h"

#define SCHEDULE_OWN_HEADERS_MAX 3u

struct schedule_message {
        const uint8_t *key, *value; /* NULL: none */
        size_t key_size, value_size;
        size_t n_headers;
        struct record_header headers[SCHEDULE_HEADERS_MAX + SCHEDULE_OWN_HEADERS_MAX];
};

void schedule_message_encode(const struct schedule_message *m, struct byte_writer *w);
/* @ret borrows from @p. It cannot fail for the message of a schedule in the state. */
bool schedule_message_decode(const uint8_t *p, size_t n, struct schedule_message *ret);
/* The bytes of the key, the value and the headers. */
size_t schedule_message_size(const struct schedule_message *m);

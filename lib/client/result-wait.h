/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Waits for the result of a job. It repeats its request at growing intervals, so the broker keeps nothing for it. */

#include "client/call.h"

/* The owner fills in the first fields of a zeroed one, and reads the next ones. */
struct result_wait {
        struct roster *roster;
        char *topic; /* owned */
        uint32_t partition;
        uint64_t offset;
        usec_t wait_usec;
        usec_t timeout_usec; /* of each request */

        int result; /* -EINPROGRESS; a ResultState; an error, which the text describes */
        char text[CALL_TEXT_MAX];
        struct slice value;
        bool is_too_large;
        uint32_t exit_status, attempt, n_snoozes;
        char *status, *last_error; /* as in ResultGetResponse; NULL without memory */

        struct call call;
        struct io_timer timer;
        usec_t begin_usec;
        uint64_t shard, partition_id;
};

/* Return: 0; -ENOMEM. */
int result_wait_start(struct result_wait *w);
/* Takes NULL, returns NULL. */
struct result_wait *result_wait_free(struct result_wait *w);

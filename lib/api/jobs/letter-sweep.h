/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* One pass over a group's dead letters, which retries or deletes those that a callback selects. libdrmq does not
 * export this. */

#include "base/time.h"
#include "drmq.h"

/* The offsets of one partition of the dead-letter topic, without @end. The pass has reached @next. */
struct letter_range {
        uint64_t partition_id, first, next, end;
};

struct letter_sweep {
        /* If NULL, it is set to the letters that exist now. The caller frees it. */
        struct letter_range *ranges;
        size_t n_ranges;
        /* @job has only its position, time, exit status and error. @task is empty if there is none. */
        bool (*selects)(const struct drmq_job *job, const char *task, void *userdata);
        void *userdata;
        /* Optional. If it returns true, the pass stops before its next change. */
        bool (*is_cancelled)(void);
        usec_t deadline_usec;
        bool deletes; /* instead of retrying */
};

/* Return: 0; 1 the handler, is_cancelled or the deadline has stopped it; an error. */
int client_sweep_letters(drmq_client *c,
                         const char *group,
                         const char *topic,
                         struct letter_sweep *sweep,
                         drmq_job_handler_t handler,
                         void *userdata);

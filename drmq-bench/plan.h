/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The workload that a command line describes. */

#include "base/time.h"
#include "cli/output.h"
#include "cli/progress.h"

/* The latency and failover workloads store the ID of the run and a tag at the start of each message. */
#define STAMP_BYTES 16u
#define COUNT_UNLIMITED UINT64_MAX

enum workload {
        WORKLOAD_SEND,
        WORKLOAD_RECV,
        WORKLOAD_LATENCY,
        WORKLOAD_QUEUE,
        WORKLOAD_FAILOVER,
};

struct plan {
        enum workload workload;
        const char *verb, *topic, *brokers;
        uint64_t size, n_producers, n_consumers;
        uint64_t in_flight; /* for each connection; 0 with queue: the library adapts it */
        uint64_t count;
        double rate; /* messages per second of all producers together; 0: closed loop */
        usec_t duration_usec, warmup_usec, interval_usec, deadline_usec, timeout_usec, linger_usec;
        uint64_t batch_bytes; /* 0: the default of the library */
        uint64_t node_id;     /* to read from; 0: any */
        bool is_shared;       /* the consumers are members of one group */
        bool acks_in_batches;
        bool has_default_window; /* the producers' in_flight was not given */
        enum progress_when progress;
        enum output_form form;
};

/* Return: 0; otherwise as options_next(). */
int plan_parse(int argc, char **argv, struct plan *ret);

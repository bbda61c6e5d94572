/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The loop of drmq-recv as a member of a consumer group: messages go to stdout, or to a command each, and
 * are acknowledged when that is done. It waits in one place, for the connection, signals, the reader of
 * stdout and commands alike.
 */

#include "cli/progress.h"
#include "cli/shown.h"
#include "drmq-recv/read/ending.h"
#include "drmq-recv/read/subscription.h"
#include "drmq-recv/commands/worker.h"

/* The limit of drmq_member_set_window(). */
#define WINDOW_MAX 65536u

struct share_config {
        const struct format *format;
        const char *group;
        struct subscription_config topics;
        uint32_t window;   /* --take; 0: automatic */
        usec_t lease_usec; /* these: 0: as the group has it */
        usec_t backoff_min_usec, backoff_max_usec;
        bool no_commit;
        bool acks_on_write;          /* --ack-after=write */
        struct worker_config worker; /* command NULL: print */
        uint64_t n_max;              /* UINT64_MAX: no limit */
        usec_t idle_usec;            /* USEC_INFINITY: waits for ever */
        bool exit_at_end;
        bool fail_if_empty;
        bool is_from_file; /* --config: settings that cannot work give EXIT_USAGE */
        enum progress_when progress;
        struct ending *ending;
};

/**
 * share_run() - take messages until a limit, or a signal
 *
 * Return: a status of cli/exit-code.h; what went wrong was logged.
 */
int share_run(drmq_client *c, const struct share_config *config);

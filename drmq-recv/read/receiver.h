/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The loop of drmq-recv: messages from the consumer to stdout. Output is gathered while there is
 * more to come and written before every wait, so it is both fast and prompt; a group's position is
 * committed only behind what was read.
 */

#include "base/time.h"
#include "cli/progress.h"
#include "cli/shown.h"
#include "drmq-recv/read/ending.h"
#include "drmq-recv/read/peek.h"
#include "drmq-recv/read/until.h"
#include "drmq.h"

struct receiver_config {
        const struct format *format;
        char **topics;
        size_t n_topics;
        const char *group;   /* NULL: no positions */
        struct peek *peek;   /* NULL: shows all */
        struct until *until; /* NULL: no end time */
        uint64_t n_max;      /* UINT64_MAX: no limit */
        usec_t idle_usec;    /* USEC_INFINITY: waits for ever */
        usec_t commit_usec;  /* between two commits */
        usec_t timeout_usec; /* of the client */
        bool fail_if_empty;
        bool acks_on_write; /* --ack-after=write */
        enum progress_when progress;
        struct ending *ending;
};

/**
 * receiver_run() - receive until the end, a limit, or a signal
 * @k: subscribed
 *
 * Return: a status of cli/exit-code.h; what went wrong was logged.
 */
int receiver_run(drmq_client *c, drmq_consumer *k, const struct receiver_config *config);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Checks that the gateway of node.gateway is ready, by asking it as a client would. */

#include "base/problems.h"
#include "drmqd/config-listeners.h"
#include "drmqd/config.h"
#include "io/bucket.h"
#include "io/io.h"

struct s3_http;

/* Start with {}. */
struct gateway_watch {
        struct io *io; /* NULL if there is no gateway */
        struct io_timer timer;
        struct io_job job;
        char *url, *ca_file;
        struct s3_http *http;
        struct io_bucket_error error; /* of the last request */
        const char *problem;          /* NULL while the gateway is ready */
        usec_t pause_usec;
        bool has_warned;
};

/* These two return an exit status, after logging the error. @l may be NULL, to only check the setting. */
int gateway_add_listener(const struct config *c, struct config_listeners *l);
int gateway_watch_start(struct gateway_watch *w, struct io *io, const struct config *c);
void gateway_watch_done(struct gateway_watch *w);
void gateway_watch_report(const struct gateway_watch *w, uint64_t node_id, struct problem_list *l);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The temporary directory of a drill, and the drmqd that runs in it. The functions return 0 or a negative
 * errno, logged. */

#include <sys/types.h>

#include "base/time.h"
#include "drmq.h"

#define DRILL_DIR_PREFIX "drmq-drill-"

/* Zero-initialize it. */
struct drill_node {
        char *dir;
        char *data_dir, *log_file, *address; /* in that directory */
        pid_t pid;
        drmq_client *client;
};

/* Creates the directory, if there is room for @n_bytes of data. */
int drill_node_init(struct drill_node *n, uint64_t n_bytes);
/* Starts the node, and waits until it serves. It changes the environment of this process. @bucket_url may be NULL. */
int drill_node_start(struct drill_node *n, const char *bucket_url, usec_t timeout_usec);
/* Fails if the node has exited or the drill was interrupted. */
int drill_node_check(struct drill_node *n);
/* Kills the node and deletes the directory. */
void drill_node_done(struct drill_node *n);

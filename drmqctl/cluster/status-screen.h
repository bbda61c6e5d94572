/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The layout of "drmqctl status" for people. It fits 80x24 for three nodes, so it has one row per shard and
 * leaves the details to --json and "drmqctl shards". If it is too tall for 24 lines, the state is repeated at
 * the end. Scripts get the complete record of status.c instead.
 */

#include "base/problems.h"
#include "drmqctl/members.h"

/* The buffer size for the list of problems, which then takes at most four lines. */
#define STATUS_SCREEN_PROBLEMS_MAX 220u

struct status_screen {
        const char *state;
        const struct problem *worst; /* NULL if there is none */
        size_t n_problems;           /* from the worst on */
        const char *durability;
        const struct drmq_node_info *node;
        const struct output *nodes;
        const struct shard_summary *shards;
        size_t n_shards;
};

/* Prints to stdout. Returns 0, or a negative errno that has been logged. */
int status_screen_show(const struct status_screen *s);

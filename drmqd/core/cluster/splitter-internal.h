/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Shared by splitter.c, which does a replica's part and exchanges reports, split-lead.c, which does the part of the
 * parent's leader, and split-decide.c, which does that of shard 0's. The invariants are those of splitter.h. */

#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/node/core.h"

/* Reports are repeated at this interval. */
#define SPLIT_POLL_USEC (250 * USEC_PER_MSEC)
#define SPLIT_REPORT_VALID_USEC (2 * USEC_PER_SEC)
/* The replicas of the parent, and as many that are replacing them. */
#define SPLIT_REPORTS_MAX (2u * SHARD_REPLICAS_MAX)

/* The fields are those of SplitReportRequest. */
struct split_report {
        uint64_t node_id;
        usec_t usec; /* when it arrived */
        uint64_t left_bytes;
        uint64_t child_nodes[SHARD_REPLICAS_MAX];
        unsigned n_child_nodes;
        enum split_obstacle obstacle;
        bool leads_parent, is_prepared, is_divided, is_declined, has_seed, has_child, is_clean;
};

/* A report that is being sent to one of the two leaders. */
struct split_call {
        struct peer_call call;
        struct split_work *work;
        uint64_t node_id;
        usec_t usec;
        unsigned n_changes; /* of the report that was sent last */
};

/* This node's state for one split. */
struct split_work {
        struct list link;
        struct splitter *splitter;
        uint64_t id, parent;
        usec_t begun_usec;                              /* when this node learned of it */
        struct split_report reports[SPLIT_REPORTS_MAX]; /* that it has received, or made itself */
        uint64_t peak_bytes[2];                         /* left to prepare, and to clean */

        /* As a replica. */
        struct split_report own;
        unsigned n_changes; /* of @own */
        struct split_call calls[2];
        uint64_t flush_index, flush_bytes; /* the log at the start of the current flush */
        bool is_steady;
        bool has_flushed_rest;
        int child_error;
        usec_t progress_usec; /* when it last made progress, or had nothing to do */
        usec_t campaign_usec; /* not before */
        usec_t obstacle_usec; /* since when @own has had an obstacle; 0: it has none */
        enum split_obstacle local_obstacle;

        /* As the parent's leader. */
        usec_t propose_usec; /* not before */
        usec_t waiting_usec; /* since when it waits for transactions; 0: it does not */
        usec_t placed_usec;  /* since when it waits for the members to create the child */
};

struct splitter {
        struct broker *broker;
        struct list works;
        struct io_timer timer;
};

/* Returns NULL if this node knows nothing about the split. */
struct split_work *split_work_find(const struct splitter *sp, const struct split *x);
/* Returns the next report after @r that is recent, or the first one if @r is NULL. Returns NULL at the end. */
const struct split_report *split_next_report(const struct split_work *w,
                                             const struct split_report *r);
/* NOLINTBEGIN(bugprone-macro-parentheses): @r is declared */
#define SPLIT_FOREACH_REPORT(w, r)                                                                 \
        for (const struct split_report *r = split_next_report(w, NULL); r;                         \
             r = split_next_report(w, r))
/* NOLINTEND(bugprone-macro-parentheses) */

/* With a relaxed log.sync, a power failure can take SPLIT_OP_RELEASE after the split has ended. This logs it
 * again. Returns whether @s has such a seed. */
bool split_release_orphan(const struct cluster *c, struct shard *s);
/* Takes the next step as the leader of the parent @s. Returns what it waits for. */
enum split_obstacle split_lead(struct split_work *w, const struct split *x, struct shard *s);

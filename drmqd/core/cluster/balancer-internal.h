/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The balancer's state: balancer-poll.c collects it, balancer.c acts on it, balancer-status.c reports it. */

#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/node/core.h"

#define BALANCER_POLL_USEC (500 * USEC_PER_MSEC)
#define BALANCER_IDLE_POLL_USEC (5 * USEC_PER_SEC)

struct node_record {
        struct map_node by_id;
        struct balancer *balancer;
        uint64_t id;
        struct peer_call call;
        bool is_up;
        bool is_dead;
        usec_t silent_usec;   /* since when nobody has heard it; valid if it is not up */
        usec_t reported_usec; /* 0: not since it came up or this node began to lead */
        uint64_t disk_bytes, free_bytes, reserve_bytes;
};

/* The latest report from a shard's leader. */
struct shard_record {
        struct map_node by_number;
        uint64_t number;
        usec_t reported_usec; /* 0: nothing */
        uint64_t leader, term;
        uint64_t n_bytes, written_bytes;
        uint64_t load;
        usec_t measured_usec; /* the time that the load is averaged over */
        bool is_changing;
        unsigned n_members;
        struct member_record {
                uint64_t node_id;
                bool is_voter;
                uint64_t done_bytes;
        } members[2 * SHARD_REPLICAS_MAX];
        usec_t progress_usec; /* when a move last began or advanced */
        /* The moves that this node started, most recent first, for the status. */
        struct started_move {
                uint64_t from, to;
                enum balance_reason reason;
        } started[SHARD_REPLICAS_MAX];
};

struct running_move {
        struct balance_move move; /* from is BALANCE_NONE if the shard gains a replica */
        uint64_t done_bytes;
};

/* The input and the result of the last balance_plan(). */
struct balancer_plan {
        struct balance_node *nodes; /* ascending by id, as are the shards by number */
        size_t n_nodes;
        struct balance_shard *shards;
        size_t n_shards;
        struct balance_move *moves;
        size_t n_moves;
        struct running_move *running;
        size_t n_running;
        bool is_suspended;
        bool is_complete; /* every node that is up has reported */
};

struct balancer {
        struct broker *broker;
        usec_t replace_after_usec; /* 0: never */
        uint64_t moves_per_node;

        struct map nodes, shards;
        struct io_timer timer;
        uint64_t term; /* in which this node runs the balancer; 0: it does not */
        usec_t since_usec, polled_usec, moved_usec;
        usec_t eager_usec;  /* until then, the nodes are polled at the short interval */
        uint64_t n_changes; /* cluster.n_changes when last looked at */
        bool is_stale;      /* the plan */
        bool was_suspended;
        struct balancer_plan plan;

        uint64_t proposed_shard;
        struct started_move proposed;
        uint64_t n_started[_BALANCE_REASON_MAX];
};

/* balancer-poll.c */
void records_init(struct balancer *x);
void records_done(struct balancer *x);
/* Forgets all reports, and cancels the polls. */
void records_reset(struct balancer *x);
/* Both create a missing record. NULL: no memory. */
struct node_record *node_record_get(struct balancer *x, uint64_t id);
struct shard_record *shard_record_get(struct balancer *x, uint64_t number);
const struct member_record *shard_record_member(const struct shard_record *s, uint64_t node_id);
void balancer_poll(struct balancer *x);

/* balancer.c */
/* Returns the current plan. NULL: this node does not run the balancer, or has no memory. Each node and
 * shard of the plan has a record. */
const struct balancer_plan *balancer_plan(struct balancer *x);
/* Called after a report has been recorded. */
void balancer_on_report(struct balancer *x);

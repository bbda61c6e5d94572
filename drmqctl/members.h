/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The replicas of all shards as rows, and what is wrong with them in words: for shards and status. */

#include "cli/output.h"
#include "drmqctl/gather.h"

/* Returns new: a row for each member, as the shard's leader tells it, or else the node that was
 * asked. NULL: no memory. */
struct output *members_rows(const struct gathering *g);

enum cluster_health {
        CLUSTER_HEALTHY,
        CLUSTER_DEGRADED,
        CLUSTER_NO_QUORUM,
};

/* The problems of a cluster as text: "node 3 is down, shard 1 has no leader". Problems that do not fit the
 * buffer still count for the health, and the text then ends with ", and 12 more". */
struct findings {
        enum cluster_health health;
        char *dest; /* borrowed; always terminated */
        size_t n_dest;
        size_t n; /* the length of the text without the ending */
        size_t n_omitted;
        uint64_t but; /* see members_find() */
};

void findings_init(struct findings *f, char *dest, size_t n_dest);
void findings_add(struct findings *f, enum cluster_health health, const char *format, ...)
        _printf_(3, 4);

/* Adds the problems of the cluster to @f. It has none if all nodes are up, and every shard has all its voters
 * and they have caught up. @but: a node whose disk and log problems the caller reports itself, or 0. */
void members_find(const struct gathering *g, uint64_t but, struct findings *f);
/* Like members_find(), for a caller that adds no findings of its own. */
enum cluster_health
members_judge(const struct gathering *g, uint64_t but, char *dest, size_t n_dest);

/* Returns whether a leader is in the middle of a step that normally takes one round trip: hearing from the
 * voters after its election, or committing a membership change. */
bool members_are_settling(const struct gathering *g);

struct shard_summary {
        uint64_t shard;
        uint64_t leader; /* 0 if there is none */
        uint64_t term;
        bool is_known;     /* the leader responded, so the following fields are set */
        unsigned n_voters; /* without old incarnations, whose disks are gone */
        unsigned n_due;    /* the number of voters that the shard should have */
        unsigned n_active; /* voters that respond to the leader */
        uint64_t lag_usec; /* of the slowest replica that responds */
};

struct shard_summary members_summarize(const struct gathering *g, const struct gathered_shard *s);

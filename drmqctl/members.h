/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The replicas of all shards as rows, for shards, status and top. */

#include "cli/output.h"
#include "drmqctl/gather.h"

/* Returns new: a row for each member, as the shard's leader tells it, or else the node that was
 * asked. NULL: no memory. */
struct output *members_rows(const struct gathering *g);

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

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The figures of consumer groups, for drmqctl and drmq-gateway, which only present them. libdrmq does not export this. */

#include "drmq.h"

enum group_kind {
        GROUP_KIND_OFFSETS, /* it only has committed offsets */
        GROUP_KIND_ORDERED, /* an ordered group or a Kafka consumer group, with members */
        GROUP_KIND_LEASES,
};

/* A group on all partitions of a topic. */
struct group_summary {
        const char *group, *topic;
        enum group_kind kind;
        bool is_known;   /* all shards of the topic have responded */
        bool is_awaited; /* the group does not exist yet (drmqd/core/groups/awaited.h) */
        uint64_t n_members, lag, n_due, oldest_due_usec;
        uint64_t n_committed; /* the sum of its committed offsets */
        /* The remaining fields are set only for GROUP_KIND_LEASES. */
        uint64_t n_leased, n_waiting, n_delayed, n_retrying, n_dying;
        uint64_t n_acked, n_redelivered, n_dead, n_expired, n_lost;
        /* Why the group is paused, and what keeps its dead letters from being written. Each is NULL
         * if it does not apply. */
        const char *why_paused, *why_dying;
        size_t n_unjoined; /* partitions that the figures leave out (api/jobs/unjoined.h) */
};

/* A partition that a group reads by offset. If the group has committed none, the position is the
 * offset at which the partition's owner has probably begun. */
struct group_offset {
        struct drmq_group_position position;
        uint64_t lag;
        bool is_committed;
};

/* All lists are sorted by group, topic and partition. */
struct group_overview {
        const struct group_summary *summaries;
        size_t n_summaries;
        struct group_summary total; /* over all topics, if the query names a group */
        /* As from drmq_groups(). An awaited group has the id 0. */
        const struct drmq_group_info *queues;
        size_t n_queues;
        const struct group_offset *offsets;
        size_t n_offsets;
        const struct drmq_ordered_member *members;
        size_t n_members;
        bool lacks_members; /* shard 0 did not respond */
        const uint64_t *unavailable_shards;
        size_t n_unavailable_shards;
};

struct overview_query {
        const char *group;    /* NULL: all */
        uint64_t wait_usec;   /* as for drmq_groups_survey() */
        bool with_members;    /* of lease groups */
        bool without_ordered; /* ordered groups then have neither members nor their kind */
        /* Also list assumed groups (drmqd/core/groups/awaited.h) that are not paused. */
        bool with_assumed;
};

/* The result lasts until the client's next call. Return: 0; an error of libdrmq. */
int client_group_overview(drmq_client *c,
                          const struct overview_query *q,
                          struct group_overview *ret);

/* As drmqctl names them. */
static inline const char *group_kind_name(enum group_kind kind) {
        return kind == GROUP_KIND_LEASES    ? "shared"
               : kind == GROUP_KIND_ORDERED ? "ordered"
                                            : "single";
}

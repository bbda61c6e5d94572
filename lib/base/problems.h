/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The problems that a cluster can have, and lists of them. Nodes find problems (drmqd/core/report/health.c).
 * Every other program only merges and displays their lists.
 *
 *  I1  A list is ordered by severity, worst first, and then by the table, the node and the shard.
 *  I2  A list has each combination of code, node and shard at most once. The codes of limits and of work have one for each remedy.
 *  I3  A text names no topic, group, user, path or address, because /health shows it without a login.
 */

#include "base/macro.h"
#include "base/time.h"

#define PROBLEM_NO_SHARD UINT64_MAX
#define PROBLEM_TEXT_MAX 192u
/* A mirror and its target both report work that has made no progress for this long. */
#define PROBLEM_MIRROR_STALLED_USEC USEC_PER_MINUTE

/* These values are sent in responses. */
enum problem_severity {
        SEVERITY_NONE,
        SEVERITY_NOTICE,      /* it is listed, but the cluster counts as healthy */
        SEVERITY_DEGRADED,    /* clients are served, but something needs attention */
        SEVERITY_CRITICAL,    /* a node rejects some or all writes, so its /health returns 503 */
        SEVERITY_UNAVAILABLE, /* a shard has no leader */
};

/* These too. */
enum problem_flag {
        PROBLEM_IS_SHARED =
                1 << 0,            /* every node reports it, so a merged list has one node's view */
        PROBLEM_IS_LOCAL = 1 << 1, /* its text does not name the node that has it */
        PROBLEM_AFFECTS_REPLICATION = 1 << 2, /* no further node should be stopped */
};

/* These are not: the code identifies a problem outside the process. */
enum problem_id {
        PROBLEM_NO_LEADER,
        PROBLEM_NOT_SERVING,
        PROBLEM_UPGRADE_PENDING,
        PROBLEM_LOG_UNWRITABLE,
        PROBLEM_DISK_FULL,
        PROBLEM_TLS_UNAVAILABLE,
        PROBLEM_DATA_CORRUPT,
        PROBLEM_REPLICAS_DIFFER,
        PROBLEM_NODE_CLONED,
        PROBLEM_REPLICA_ROLLED_BACK,
        PROBLEM_PURGE_OVERDUE,
        PROBLEM_CONFIGS_DISAGREE,
        PROBLEM_NODE_DOWN,
        PROBLEM_LINK_DOWN,
        PROBLEM_NODE_EXPECTED,
        PROBLEM_NODE_DRAINING,
        PROBLEM_REPLICA_BEHIND,
        PROBLEM_NODE_SLOW,
        PROBLEM_VOTERS_MISSING,
        PROBLEM_NODE_CRITICAL,
        PROBLEM_FEW_REPLICAS,
        PROBLEM_TWO_SITES,
        PROBLEM_PLACEMENT_UNMET,
        PROBLEM_SPLIT_POSTPONED,
        PROBLEM_MOVE_VERIFYING,
        PROBLEM_MOVE_BLOCKED,
        PROBLEM_COPY_THROTTLED,
        PROBLEM_DISK_UNRELIEVED,
        PROBLEM_SCHEDULES_STUCK,
        PROBLEM_SCHEDULES_SKIPPING,
        PROBLEM_REDRIVE_DENIED,
        PROBLEM_TASK_UNKNOWN,
        PROBLEM_OUTBOX_STUCK,
        PROBLEM_OUTBOX_SILENT,
        PROBLEM_FOLLOW_UPS_STUCK,
        PROBLEM_RESULTS_DROPPED,
        PROBLEM_TRANSACTION_OVERDUE,
        PROBLEM_TRANSACTION_IDS_LIMIT,
        PROBLEM_ABORTED_LIMIT,
        PROBLEM_LIMIT_REACHED,
        PROBLEM_LIMIT_NEAR,
        PROBLEM_DEDUP_LIMIT,
        PROBLEM_IDLE_GROUPS,
        PROBLEM_GROUP_UNSERVED,
        PROBLEM_MIRRORS_FAILING,
        PROBLEM_WORK_STALLED,
        PROBLEM_WORK_DELAYED,
        PROBLEM_COLD_FAILING,
        PROBLEM_COLD_UNREADABLE,
        PROBLEM_BACKUP_FAILING,
        PROBLEM_DRILL_FAILING,
        PROBLEM_LOGINS_SUSPENDED,
        PROBLEM_ISSUER_UNAVAILABLE,
        PROBLEM_DENY_INEFFECTIVE,
        PROBLEM_CERTIFICATE,
        PROBLEM_CERTIFICATE_EXPIRING,
        PROBLEM_ROTATION_UNFINISHED,
        PROBLEM_KEY_RETIRED,
        PROBLEM_GATEWAY_DOWN,
        PROBLEM_CONFIG_CHANGED,
        PROBLEM_LEADER_UNREACHABLE,
        PROBLEM_ADDRESS_UNREACHABLE,
        PROBLEM_NODE_UNREACHABLE,
        _PROBLEM_MAX,
};

struct problem_type {
        char code[40]; /* never changes once it is released */
        enum problem_severity severity;
        unsigned flags;
        char action[PROBLEM_TEXT_MAX];
};

extern const struct problem_type problem_types[_PROBLEM_MAX];

struct problem {
        struct problem_type
                type;     /* a copy, because a newer node may send a code that the table lacks */
        uint64_t node_id; /* 0 if it is not about a node */
        uint64_t shard;   /* or PROBLEM_NO_SHARD */
        char text[PROBLEM_TEXT_MAX];
};

/* Start with {}. An empty list has no allocation. */
struct problem_list {
        struct problem *all;
        size_t n, n_allocated;
        size_t n_omitted; /* because of a limit or a lack of memory; notices are not counted */
        /* These two include the omitted problems. */
        enum problem_severity severity;
        unsigned flags;
};

static inline bool problem_list_is_healthy(const struct problem_list *l) {
        return l->severity <= SEVERITY_NOTICE;
}

void problem_list_done(struct problem_list *l);
void problem_list_insert(struct problem_list *l, const struct problem *p);
/* Counts problems that cannot be listed. Such a list is never healthy. */
void problem_list_omit(struct problem_list *l, size_t n);
void problem_add(struct problem_list *l,
                 enum problem_id id,
                 uint64_t node_id,
                 uint64_t shard,
                 const char *format,
                 ...) _printf_(5, 6);
/* The problems that a program finds while it merges lists. */
void problem_add_no_leader(struct problem_list *l, uint64_t shard);
void problem_add_unreachable(struct problem_list *l, uint64_t node_id, bool is_leader);
/* Adds one node's list. Shared problems are taken only from the first node. A local text gets the name of its
 * node, unless that node is @here, which may be 0. */
void problem_list_merge(struct problem_list *l,
                        const struct problem_list *from,
                        bool is_first,
                        uint64_t here);
size_t problem_list_count(const struct problem_list *l, enum problem_id id);

/* Writes "node 3 is down, shard 1 has no leader, and 12 more". Returns whether all problems have fit. */
bool problem_list_format(const struct problem_list *l, char *dest, size_t n_dest);
const char *problem_severity_name(enum problem_severity severity);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The coordinator of Kafka's classic group protocol, in which a member computes the assignment. It
 * runs on the leader of shard 0. A rebalance happens in memory, and its result is logged as an
 * ordered group (state/groups/ordered/ordered.h), which the tools show and from which the next leader continues.
 *
 *  I1  No member learns its assignment, and no static member its new id, before that is logged.
 *  I2  A group has one entry in flight at a time.
 *  I3  A member does not expire while one of its requests waits here. A new leader gives every
 *      member a whole session timeout.
 *  I4  The members' details take at most CLASSIC_GROUP_BYTES_MAX in one group, and
 *      CLASSIC_BYTES_MAX in all. A member id that is handed out takes no memory until it is used.
 */

#include "base/text/parse.h"
#include "drmqd/core/kafka/members.h"

#define CLASSIC_GROUP_BYTES_MAX ((size_t) 4 << 20)
#define CLASSIC_PROTOCOLS_MAX 16u

enum classic_phase {
        CLASSIC_STABLE,
        CLASSIC_JOINING, /* waits for every member's JoinGroup */
        CLASSIC_SYNCING, /* waits for the leader's SyncGroup */
};

struct classic_member {
        struct map_node by_id;
        struct classic_group *group;
        struct ordered_details blob;
        struct kafka_member details; /* points into the blob */
        uint32_t session_ms;
        usec_t deadline_usec;
        bool is_new;                /* it has not been in any generation */
        bool has_joined;            /* the waiting call is a JoinGroup */
        struct kafka_call *waiting; /* its state points to the member */
        kafka_step_t respond;       /* builds the response to that call */
};

struct classic_group {
        struct map_node by_name;
        struct classic_coordinator *coordinator;
        char name[TOPIC_NAME_MAX + 1];
        char protocol_type[TOPIC_NAME_MAX + 1];
        char protocol[TOPIC_NAME_MAX + 1];
        struct map members;
        struct classic_member *leader; /* NULL if it has left */
        int32_t generation;
        enum classic_phase phase;
        usec_t deadline_usec; /* of the phase, unless it is stable */
        usec_t delay_usec;    /* unless 0, the first generation waits for more members until then */
        size_t n_bytes;
        /* The leader has computed the assignment, so it notices new partitions. That is unknown for
         * a static leader that has restarted. */
        bool is_watched;
        bool is_dirty;               /* it has changes that are to be logged */
        struct classic_write *write; /* I2 */
};

/* A JoinGroup or SyncGroup as the coordinator sees it. */
struct classic_request {
        const char *group;
        const char *member;
        const char *instance; /* NULL unless the member is static */
        int32_t generation;
        int32_t session_ms, rebalance_ms;
        const char *protocol_type, *protocol;
        struct classic_item {
                const char *name; /* of a protocol in JoinGroup, of a member in SyncGroup */
                struct kafka_bytes bytes;
        } * items;
        size_t n_items;

        /* Results. */
        enum kafka_error error;
        bool keeps_assignment; /* a static member has come back without a rebalance */
};

int classic_new(struct broker *b, struct classic_coordinator **ret);
/* Takes NULL, returns NULL. */
struct classic_coordinator *classic_free(struct classic_coordinator *c);
/* Follows changes of leadership and expires members. Called at the end of every event. */
void classic_settle(struct classic_coordinator *c);

/* Return NULL if there is no such group, or if this node is not the coordinator. */
struct classic_group *classic_find(struct classic_coordinator *c, const char *name);
struct classic_group *classic_next(struct classic_coordinator *c, const struct classic_group *g);
// NOLINTBEGIN(bugprone-macro-parentheses): m is a declarator
#define CLASSIC_FOREACH(g, m)                                                                      \
        for (struct classic_member *m = classic_next_member(g, NULL), *m##_next;                   \
             m && (m##_next = classic_next_member(g, m), true);                                    \
             m = m##_next)
// NOLINTEND(bugprone-macro-parentheses)
struct classic_member *classic_next_member(const struct classic_group *g,
                                           const struct classic_member *m);
/* A member's metadata for a protocol. Its data is NULL if the member does not support that. */
struct kafka_bytes classic_metadata(const struct kafka_member *m, const char *protocol);

/* These two are steps whose call.body is a struct classic_request. They call @respond once, now or
 * later. Unless the request's error is set, call.state is the member then. */
int classic_join(struct kafka_call *call, kafka_step_t respond);
int classic_sync(struct kafka_call *call, kafka_step_t respond);

enum kafka_error classic_heartbeat(struct kafka_call *call, const struct classic_request *q);
enum kafka_error
classic_leave(struct kafka_call *call, const char *group, const char *member, const char *instance);
/* Whether the member may commit offsets. That also counts as a heartbeat. */
enum kafka_error classic_commit_error(struct kafka_call *call,
                                      const char *group,
                                      const char *member,
                                      const char *instance,
                                      int32_t generation);

/* classic-record.c: the only code that looks into the data of the "consumer" protocol type. */

/* Writes the operation that stores the group. Returns 0, -ENOMEM, or -E2BIG if the group would
 * exceed a limit of ordered groups. */
int classic_write_record(const struct broker *b,
                         const struct classic_group *g,
                         struct byte_writer *w);
/* The part of a consumer's metadata that names its topics; empty if it is malformed. */
struct kafka_bytes classic_topics(struct kafka_bytes metadata);
/* Whether the logged assignment lacks the newest partition of a topic that a member reads. */
bool classic_misses_partitions(const struct broker *b, const struct classic_group *g);
/* Whether a lease group of this name reads one of these topics, as far as this node can see. */
bool classic_meets_leases(const struct broker *b, const char *group, struct kafka_bytes metadata);

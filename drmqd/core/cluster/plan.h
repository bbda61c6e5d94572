/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What follows from how the cluster is to look: who is to be a member of a group next, where a
 * shard's replicas go, on which shards a topic's partitions come to lie. Pure: tables in, an answer
 * out; decide.c proposes it, drive.c carries it out.
 *
 *  I1  A member that is to vote gets the log first, as a learner, and votes once it has caught up.
 *  I2  Who is to go stays as long as there is somebody wanted who is not ready to take its place;
 *      but for an old incarnation, which goes in the same step in which the new one comes.
 *  I3  Voters change only to such a set of which a majority is heard, has caught up, and votes: else
 *      who leads now would be needed by those who can elect nobody without it. Others come and go
 *      where a majority is heard.
 */

#include "raft/membership.h"
#include "state/state.h"

#define PLAN_METADATA_VOTERS_MAX CLUSTER_METADATA_VOTERS_MAX
/* So many replicas a shard comes to that a node alone was born with. */
#define PLAN_GROWN_REPLICAS 3u

static_assert(SHARD_REPLICAS_MAX <= RAFT_VOTERS_MAX, "all of a shard's replicas vote");

struct plan_node {
        uint64_t node_id;
        uint64_t incarnation; /* 0: it has not come yet */
};

/* Who is to be a member. */
struct plan_wanted {
        unsigned n_voters;
        struct plan_node voters[RAFT_VOTERS_MAX];
        unsigned n_learners;
        struct plan_node learners[RAFT_MEMBERS_MAX];
        /* Of the members that there are: another life of the node has come. This one is heard no more,
         * though it was a moment ago. */
        bool is_over[RAFT_MEMBERS_MAX];
};

/* How a member fares; one for each of the membership. */
struct plan_status {
        bool is_active;    /* it is heard; ourselves too */
        bool is_caught_up; /* it has all but what is on its way, and votes */
};

enum plan_outcome {
        PLAN_SETTLED, /* it is as wanted */
        PLAN_WAITS,   /* nothing can be done now: somebody is not there, or has not caught up */
        PLAN_CHANGE,  /* to *ret */
};

/* What the members of a group are to be next. @current: not joint. */
enum plan_outcome plan_members(const struct raft_membership *current,
                               const struct plan_status *status,
                               const struct plan_wanted *wanted,
                               struct raft_membership *ret);

/* Who is to be a member of shard 0: voters on up to five nodes, those that vote already first, then
 * those of lowest id; all others learn, until they are removed. */
void plan_metadata(const struct cluster *c,
                   const struct raft_membership *current,
                   struct plan_wanted *ret);
/* The two halves of plan_metadata(). The balancer may change the voters in between. */
unsigned plan_voters(const struct cluster *c,
                     const struct raft_membership *current,
                     uint64_t ret[static SHARD_REPLICAS_MAX]);
void plan_metadata_with(const struct cluster *c,
                        const struct raft_membership *current,
                        const uint64_t *voters,
                        unsigned n_voters,
                        struct plan_wanted *ret);
/* Who is to be a member of another shard. */
void plan_shard(const struct cluster *c,
                const struct cluster_shard *s,
                const struct raft_membership *current,
                struct plan_wanted *ret);

/* How many other active nodes of @s are in the rack of @node_id; 0 if that node has no rack. */
unsigned plan_rack_load(const struct cluster *c, const struct cluster_shard *s, uint64_t node_id);
/* The best active data node for another replica of @s, or 0 if there is none. It prefers a node of @up,
 * then the lowest rack load, then the fewest replicas. For a rack-aware shard, the rack comes first. */
uint64_t plan_find_place(const struct cluster *c,
                         const struct cluster_shard *s,
                         const uint64_t *up,
                         size_t n_up);

/* Where the replicas of @s are to be, from where they are: off nodes that leave or drain, as many as
 * there are to be; and who founds it anew, at @time_ms, where nobody can any more who was to. What a
 * cluster was born with grows with it, up to PLAN_GROWN_REPLICAS. They go to nodes of @up as long as there are
 * some: who leaves stays until others have what it had. Return: whether it differs. */
bool plan_placement(const struct cluster *c,
                    const struct cluster_shard *s,
                    const uint64_t *up,
                    size_t n_up,
                    int64_t time_ms,
                    struct cluster_shard *ret);
/* Whether so many of those who are to begin a shard are gone for ever, and others are not, that it will never be led
 * (state/cluster/cluster.h, I3). */
bool plan_is_stillborn(const struct cluster *c, const struct cluster_shard *s);
/* Drops from @s the nodes that are more than it is to have: first those that are not heard, then those
 * that drain, then those that have most replicas; of equals the last, so that who is to lead stays.
 * @is_up: for each node of @s. */
void plan_shrink(const struct cluster *c, struct cluster_shard *s, const bool *is_up);
/* A new shard, decided at @time_ms, on nodes of @up as far as there are enough: who begins it has to be there.
 * Return: 0; -ERANGE there are not so many nodes; -EMFILE there are as many shards as
 * can be. */
int plan_new_shard(const struct cluster *c,
                   unsigned n_replicas,
                   const uint64_t *up,
                   size_t n_up,
                   int64_t time_ms,
                   struct cluster_shard *ret);
/* Like plan_new_shard(), for an on-demand shard of class @k. */
int plan_class_shard(const struct cluster *c,
                     struct shard_class k,
                     const uint64_t *up,
                     size_t n_up,
                     int64_t time_ms,
                     struct cluster_shard *ret);

/* New partitions are spread over the shards that are there, those with the fewest first. */
struct plan_spread;
/* Return: 0; -ENOMEM. */
int plan_spread_new(const struct state *metadata, struct plan_spread **ret);
struct plan_spread *plan_spread_free(struct plan_spread *p);
DEFINE_CLEANUP(struct plan_spread *, plan_spread_free)
/* Whether all go to SHARD_FIRST. */
bool plan_spread_is_single(const struct plan_spread *p);
/* It gets none, where there is another one. */
void plan_spread_avoid(struct plan_spread *p, uint64_t number);
/* On on-demand shards, the next partitions get different leaders until each node has one. Kafka does the
 * same, and an end-to-end probe otherwise asks for a reassignment. */
void plan_spread_begin_topic(struct plan_spread *p);
/* The shard of the next one. */
uint64_t plan_spread_next(struct plan_spread *p);
/* Like plan_spread_next(), among the shards of class @k. Returns 0 if there is none. */
uint64_t plan_spread_next_of(struct plan_spread *p, struct shard_class k);
bool plan_spread_has(const struct plan_spread *p, struct shard_class k);
/* How many partitions the shards of class @k hold. */
uint64_t plan_spread_count(const struct plan_spread *p, struct shard_class k);
/* The shard of partition @number of a topic that is to lie with another. */
uint64_t plan_shard_with(const struct topic *with, uint32_t number);

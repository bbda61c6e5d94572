/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The placement policy, as pure functions: from the nodes, the shards and their measurements to a list
 * of moves. balancer.c collects the input and starts the moves. Nodes are named by their index.
 *
 * The rules, in order of priority:
 *   1. Move replicas off nodes that are dead, drain, leave or lack the data role.
 *   2. Spread each shard's replicas over the racks.
 *   3. Even out replica counts and sizes, then relieve disks that are much fuller than others.
 *   4. Even out the leaders by load and by the number of partitions.
 * If whole shards are too coarse for rules 3 and 4, spread.h chooses one to split.
 *
 *  I1  A replica moves only to an active data node that is up and has room for it.
 *  I2  A shard without a leader is left alone, because it cannot change its membership.
 *  I3  Rules 2 to 4 leave a shard alone while one of its replicas is down, never make its spread over the
 *      racks worse, and never move a pinned leader or a shard whose nodes were assigned.
 *  I4  If all moves are carried out and the function is run again, it soon returns none.
 *  I5  While more than a third of the nodes are unreachable, only drains and removals proceed.
 */

#include "state/cluster/cluster.h"

#define BALANCE_NONE UINT32_MAX
/* The limit for the moves of rules 2 to 4 in one plan. */
#define BALANCE_MOVES_MAX 256u

enum balance_health {
        BALANCE_UP,
        BALANCE_UNKNOWN, /* it is reachable or expected, but has not reported yet */
        BALANCE_DOWN,
        BALANCE_DEAD, /* it has been down for cluster.replace_after */
};

struct balance_node {
        uint64_t id;
        uint32_t rack; /* equal for the nodes of one rack */
        enum node_state state;
        enum balance_health health;
        bool has_data_role, has_metadata_role;
        uint64_t disk_bytes; /* 0: not known */
        uint64_t free_bytes, reserve_bytes;
};

struct balance_shard {
        uint64_t number;
        unsigned n_nodes;
        uint32_t nodes[SHARD_REPLICAS_MAX]; /* the wanted placement; the first is to lead */
        unsigned n_holders;
        uint32_t holders[SHARD_REPLICAS_MAX]; /* the voters, which differ during a move */
        bool has_leader;
        bool is_pinned;     /* to nodes[0] */
        bool is_rack_aware; /* a drain must not make its spread over the racks worse */
        uint64_t n_bytes;
        uint64_t load;    /* bytes written per second */
        bool is_assigned; /* a client has chosen its nodes */
        /* Both are 0 unless the partitions of all shards have been measured. */
        uint64_t n_partitions, live_bytes;
};

/* The two quantities that are evened out: the size of a node's replicas, and the weight of the shards that it
 * leads. Each partition adds a constant to both, so a small or idle cluster is evened out by partitions. */
struct balance_scale {
        uint64_t partition_bytes, partition_load;
};

struct balance_input {
        const struct balance_node *nodes;
        size_t n_nodes;
        const struct balance_shard *shards; /* without shard 0 */
        size_t n_shards;
        bool disks_are_current; /* no recent move distorts free_bytes */
};

enum balance_reason {
        BALANCE_DRAIN,
        BALANCE_REMOVE,
        BALANCE_CANCEL, /* the target of an unfinished move is down */
        BALANCE_REPLACE,
        BALANCE_ROLE,
        BALANCE_RACK,
        BALANCE_COUNT,
        BALANCE_SIZE,
        BALANCE_DISK,
        BALANCE_LOAD,
        BALANCE_REQUEST, /* this and the next two: only for moves that are not from a plan */
        BALANCE_RESTORE,
        BALANCE_OTHER,
        _BALANCE_REASON_MAX,
};

struct balance_move {
        size_t shard; /* index */
        uint32_t from, to;
        enum balance_reason reason;
        bool is_leadership; /* only the leader changes, and no data moves */
        bool is_cascaded;   /* it helps only together with the cascaded moves next to it */
};

const char *balance_reason_name(enum balance_reason reason);
/* Whether moves for this reason proceed while balancing is paused or suspended. */
static inline bool balance_is_requested(enum balance_reason reason) {
        return reason == BALANCE_DRAIN || reason == BALANCE_REMOVE;
}

/* I5 */
bool balance_is_suspended(const struct balance_node *nodes, size_t n_nodes);
/* The free space that a move must leave on the node's disk. */
uint64_t balance_headroom(const struct balance_node *n);
/* Whether @n_bytes more would take the headroom of a node that has @free_bytes. */
static inline bool
balance_lacks_room(const struct balance_node *n, uint64_t free_bytes, uint64_t n_bytes) {
        return n->disk_bytes > 0 && free_bytes < n_bytes + balance_headroom(n);
}
/* Whether the node is up, active and has the data role. */
bool balance_is_available(const struct balance_node *n);
bool balance_can_lead(const struct balance_node *n);
bool balance_is_wanted(const struct balance_shard *s, uint32_t node);
/* The number of pairs of replicas that share a rack. */
unsigned balance_rack_pairs(const struct balance_node *nodes, const struct balance_shard *s);
/* How a replica's move would change balance_rack_pairs(). */
int balance_rack_change(const struct balance_node *nodes,
                        const struct balance_shard *s,
                        uint32_t from,
                        uint32_t to);
/* I2, I3: whether rules 2 to 4 may change the shard. */
bool balance_is_free(const struct balance_node *nodes, const struct balance_shard *s);

struct balance_scale balance_scale(const struct balance_input *in);
static inline uint64_t balance_size(const struct balance_scale *k, const struct balance_shard *s) {
        return s->live_bytes + s->n_partitions * k->partition_bytes;
}
static inline uint64_t balance_weight(const struct balance_scale *k,
                                      const struct balance_shard *s) {
        return s->load + (s->n_partitions ?: 1) * k->partition_load;
}

/* Applies a move to a list of nodes in the order of preference. */
void balance_apply(struct balance_shard *s, const struct balance_move *m);

/* Each move assumes that those before it are done. Return: 0, and a new array; -ENOMEM. */
int balance_plan(const struct balance_input *in, struct balance_move **ret, size_t *ret_n);

/**
 * balance_voters() - choose the voters of shard 0
 * @current: nodes[] are the voters that membership alone calls for (plan_voters()), and holders[] are
 *         the present voters
 * @leader: the leader of shard 0, which the rack rule never displaces
 * @may_swap: whether other nodes may take the place of dead voters, or of those in a crowded rack
 *
 * There are fewer voters, but at least three, if otherwise one rack would hold half of them, or if no node
 * can take the place of a dead one.
 *
 * Return: the number of voters in @ret.
 */
unsigned balance_voters(const struct balance_node *nodes,
                        size_t n_nodes,
                        const struct balance_shard *current,
                        uint32_t leader,
                        bool may_swap,
                        uint32_t ret[static SHARD_REPLICAS_MAX]);

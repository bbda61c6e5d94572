/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What shard 0 says of the cluster: which nodes there are, which shards, where each shard's
 * replicas are to be, which feature level has been agreed on, and what its nodes are set to. It is
 * what is wanted; what is so stands in each shard's own membership, and every shard's leader drives
 * that towards this.
 *
 * A part of struct state; it changes by the operations of state/state.h alone.
 *
 *  I1  A node that was removed stays as a tombstone: its incarnation never comes back, its id only
 *      by a decision.
 *  I2  feature_level only grows.
 *  I3  A shard is founded by all nodes that are to have it when it is decided, by their
 *      incarnations: each begins its log with the same entry, which says so. So what it
 *      acknowledges is on a majority of them from the first message on, and a minority may be
 *      lost before it has begun. Until it is known to be led nothing is put on it, and nobody else
 *      makes a replica; it is founded anew only where none of its founders is there any more.
 */

#include "base/bytes.h"
#include "base/feature-level.h"
#include "base/map.h"
#include "base/time.h"
#include "state/cluster/placement.h"
#include "state/cluster/splits.h"

#define NODE_ID_MAX 2147483647u
#define NODE_ADDRESS_MAX 300u
#define CLUSTER_NODES_MAX 1024u /* tombstones are counted too */
#define SHARD_REPLICAS_MAX 7u
/* Every node has a replica of shard 0. In a larger cluster than this, the others are learners. */
#define CLUSTER_METADATA_VOTERS_MAX 5u
/* A replica that lags by more than this makes the cluster degraded. Less is normal under load. */
#define CLUSTER_LAG_USEC_MAX (5 * USEC_PER_SEC)
/* The highest number that a shard can have. */
#define SHARD_NUMBER_MAX 4095u
#define SETTING_KEY_MAX 100u
#define SETTING_VALUE_MAX 100u
#define CLUSTER_SETTINGS_MAX 1000u

enum node_state {
        NODE_ACTIVE = 1,
        NODE_DRAINING = 2, /* leads nothing; its replicas move where others can take them */
        NODE_LEAVING = 3,  /* its replicas move, or go; then it is removed */
        NODE_REMOVED = 4,
        _NODE_STATE_MAX,
};

struct cluster_node {
        struct map_node by_id;
        uint64_t id;
        uint64_t incarnation; /* 0: it is expected, and has not come yet */
        char *address;
        enum node_state state;
        struct node_labels labels;
};

/* A node in one of its lives. */
struct cluster_founder {
        uint64_t node_id;
        uint64_t incarnation;
};

struct cluster_shard {
        struct map_node by_number;
        uint64_t number;
        unsigned n_replicas; /* that it is to have, where there are so many nodes */
        unsigned n_nodes;
        uint64_t nodes[SHARD_REPLICAS_MAX]; /* in order of preference: the first is to lead */
        unsigned n_founders;                /* I3; 0: it is there */
        struct cluster_founder founders[SHARD_REPLICAS_MAX]; /* ascending by id */
        int64_t founded_ms; /* the append time of its first entry; 0: it is there */
        uint64_t
                token; /* who asked for it, so that asking again makes no second one; 0: birth did */
        struct shard_class class;
        bool is_pinned; /* the balancer leaves the leadership with nodes[0] */
};

/* A key of the configuration, for each node that is not told otherwise. Here it is text: nodes know
 * what it means, or keep it for those that do. */
struct cluster_setting {
        struct map_node by_key;
        char *key; /* "section.key" */
        char *value;
};

struct cluster {
        struct map nodes;
        struct map shards;
        struct map settings;
        struct map splits;                      /* state/cluster/splits.h */
        uint16_t origins[SHARD_NUMBER_MAX + 1]; /* split_origin(); 0: the shard itself */
        bool is_balancer_paused;
        uint64_t feature_level; /* 0: none was logged yet */
        uint64_t n_changes;     /* of all this, since it was in memory: to see that there was one */
        uint64_t n_setting_changes; /* of settings alone */
};

void cluster_init(struct cluster *c);
void cluster_done(struct cluster *c);
/* @c takes the place of @before: who looks for changes is to see one. */
void cluster_replace(struct cluster *c, const struct cluster *before);

struct cluster_node *cluster_node(const struct cluster *c, uint64_t id);
struct cluster_shard *cluster_shard(const struct cluster *c, uint64_t number);
struct cluster_setting *cluster_setting(const struct cluster *c, const char *key);
bool cluster_shard_has(const struct cluster_shard *s, uint64_t node_id);
static inline bool cluster_shard_is_made(const struct cluster_shard *s) {
        return s->n_founders == 0;
}
/* Whether @node_id is to begin it, in some life. */
bool cluster_shard_is_founder(const struct cluster_shard *s, uint64_t node_id);
/* Its nodes as they are now are to begin it. */
void cluster_shard_found(struct cluster_shard *s, const struct cluster *c, int64_t time_ms);
const char *node_state_name(enum node_state state);

/* Operations of an entry: what apply reads. Errors as byte_writer_result() has them. */
void cluster_write_node(struct byte_writer *w,
                        uint64_t id,
                        uint64_t incarnation,
                        const char *address,
                        enum node_state state);
void cluster_write_node_remove(struct byte_writer *w, uint64_t id);
void cluster_write_shard(struct byte_writer *w, const struct cluster_shard *s);
void cluster_write_feature_level(struct byte_writer *w, uint64_t level);
/* @value empty: it is not set any more. */
void cluster_write_setting(struct byte_writer *w, const char *key, const char *value);

/* Reads what follows ADMIN_SHARD_SET. Return: 0; -EBADMSG. */
int cluster_shard_read(struct byte_reader *b, struct cluster_shard *ret);

/* As a section of a checkpoint: state/state.h. */
void cluster_encode(const struct cluster *c, struct byte_writer *w);
/* Into an empty one. Return: 0; -EBADMSG; -ENOMEM. */
int cluster_decode(struct cluster *c, struct byte_reader *b);
/* Settings are a section of their own, which is not always there. */
void cluster_encode_settings(const struct cluster *c, struct byte_writer *w);
int cluster_decode_settings(struct cluster *c, struct byte_reader *b);

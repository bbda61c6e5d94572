/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The inputs of replica placement that shard 0 records: the labels (rack and roles) of each node and
 * the class of each shard. They are stored in struct cluster_node and struct cluster_shard. They have
 * their own operations and checkpoint section, so cluster_write_node() and cluster_write_shard() leave
 * them unchanged. Both operations need feature level 7.
 */

#include "base/bytes.h"

#define NODE_RACK_MAX 64u

struct cluster;
struct state;

enum node_role {
        NODE_ROLE_METADATA = 1u << 0, /* may vote in shard 0 */
        NODE_ROLE_DATA = 1u << 1,     /* may hold replicas of the other shards */
};
#define NODE_ROLES_ALL (NODE_ROLE_METADATA | NODE_ROLE_DATA)

/* All zero is the default: no rack, and both roles. */
struct node_labels {
        char rack[NODE_RACK_MAX + 1]; /* empty: none */
        enum node_role only_role;     /* 0: the node has both */
};

/* All zero is the default class, whose shards take the topics that ask for no replica count. */
struct shard_class {
        unsigned n_replicas;
        bool is_rack_aware; /* never two replicas in one rack, if that can be avoided */
};

static inline bool node_labels_have_role(const struct node_labels *l, enum node_role role) {
        return l->only_role == 0 || l->only_role == role;
}
bool node_labels_equal(const struct node_labels *a, const struct node_labels *b);
/* Validates untrusted values. @rack may be NULL. Return: 0; -EINVAL. */
int node_labels_from(const char *rack, uint64_t only_role, struct node_labels *ret);
/* "metadata", "data" or "metadata,data". */
const char *node_roles_name(unsigned only_role);

static inline bool shard_class_is_default(struct shard_class k) {
        return k.n_replicas == 0;
}
static inline bool shard_class_equal(struct shard_class a, struct shard_class b) {
        return a.n_replicas == b.n_replicas && a.is_rack_aware == b.is_rack_aware;
}

/* Whether this is an on-demand shard on which nothing depends, because all its partitions were moved or deleted, or it
 * never got one. A restore that lacks such a shard loses nothing. */
bool placement_is_vacant(const struct state *metadata, uint64_t shard);

/* The node or shard must exist when the operation is applied. */
void placement_write_labels(struct byte_writer *w, uint64_t node_id, const struct node_labels *l);
void placement_write_class(struct byte_writer *w, uint64_t shard, struct shard_class k);

/* The checkpoint section; see state/sections.h. */
bool placement_is_used(const struct state *s);
void placement_encode(const struct state *s, struct byte_writer *w);
int placement_decode(struct state *s, struct byte_reader *b);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Counts the keys of a shard by owner, and within an owner by topic, so that a full window can evict from the
 * largest. The choice depends only on the keys that exist, so a replica that loads a checkpoint makes the same. */

#include "base/list.h"
#include "base/map.h"

struct key;

/* A node of a tree with three levels: the shard, owners and topics. */
struct key_share {
        struct key_share *parent;
        struct map_node by_id, by_size;
        struct map children, children_by_size;
        uint64_t id, n_keys, n_results;
        struct list keys; /* of a topic, oldest first */
};

void key_shares_init(struct key_share *root);
/* Return: 0; -ENOMEM. */
int key_shares_add(struct key_share *root, struct key *k);
void key_shares_remove(struct key *k);
/* Returns the oldest key of the largest topic of the largest owner. @root must have a key. */
struct key *key_shares_victim(const struct key_share *root);
/* Returns an owner of the root, or a topic of an owner; NULL if it has no keys. */
const struct key_share *key_shares_find(const struct key_share *parent, uint64_t id);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Settings of the cluster (state/cluster/cluster.h): keys that shard 0 sets for every node that does not say
 * itself what they are. It can set what changes while a node runs and is not a node's own matter,
 * which is all that can be reloaded outside of [node].
 *
 * They are judged before they are logged, by the node that leads shard 0. Another one may be of
 * another version: what it does not know, or could not take from a file, it reports and ignores.
 */

#include "drmqd/config-load.h"
#include "state/cluster/cluster.h"

bool config_key_is_of_cluster(const struct config_key *k);

/**
 * config_judge_setting() - whether the cluster can set a key
 * @value:       empty: it is to set it no more
 * @reterr_text: returns new string: why not, in a sentence
 *
 * Return: 0; -EINVAL; -ENOMEM.
 */
int config_judge_setting(const char *key, const char *value, char **reterr_text);

/* Gives @c what the cluster sets and the node does not. -ENOMEM. */
int config_add_cluster(struct config *c, const struct cluster *cluster, struct config_notes *notes);

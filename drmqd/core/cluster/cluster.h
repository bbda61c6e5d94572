/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Bootstrap, membership changes and leadership transfers: the functions that higher folders call. */

#include "drmqd/core/cluster/classes.h"
#include "drmqd/core/conn/request.h"

/* cluster.c */
/* Behind the links, in front of the shards: a node that is alone is born here. Blocks. */
int cluster_open(struct broker *b, const struct broker_config *config, char **reterr_what);
/* Behind the shards: finds how the cluster began. Blocks. Return: 0; -ENOMEM. */
int cluster_note_record(struct broker *b);
void cluster_start(struct broker *b);
void cluster_free(struct broker *b);
bool cluster_is_unborn(const struct broker *b);
void cluster_on_link(struct broker *b, uint64_t node_id, bool is_up);
void cluster_on_refused(struct broker *b, uint64_t node_id, enum drmq_error code, const char *text);
void cluster_on_shard_changed(struct broker *b, struct shard *s, unsigned changes);
/* What the metadata shard says may be different: at the end of every event. */
void cluster_settle(struct broker *b);

/* decide.c and decide-*.c */
/* Decides what is to follow from what is so, where this node is to. */
void decide_what_follows(struct broker *b);
/* Whether a majority is up of the nodes that a shard is to have. */
bool decide_is_up(const struct broker *b, const struct cluster_shard *s);
/* Whether shard 0 has the rack and roles of every node that is up. */
bool decide_labels_are_current(const struct broker *b);
/* Adds one shard of class @k if it needs one to hold @n_partitions. Call it on the leader of shard 0,
 * again after each change, until it returns CLASS_READY. */
enum class_step decide_class_shards(struct broker *b, struct shard_class k, uint64_t n_partitions);
/* Adds a shard of class @k on exactly these nodes, unless one of that class is about to be added. */
void decide_assigned_shard(struct broker *b, struct shard_class k, const uint64_t *nodes);
void decisions_free_all(struct broker *b);
/* FRAME_TRANSFER_LEADER of a node: that it is to be so from now on. */
void handle_preference(struct request *r);

/* hand-over.c */
/* Leader or term of @s are other ones; @has_ended: what was asked for has ended, as s->transfer_result
 * says. */
void hand_overs_go_on(struct broker *b, struct shard *s, bool has_ended);
/* Our replica of it is dropped. */
void hand_overs_on_gone(struct broker *b, uint64_t shard);
void hand_overs_free_all(struct broker *b);

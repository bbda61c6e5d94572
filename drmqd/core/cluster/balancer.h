/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The balancer runs on the leader of shard 0. It polls the nodes for their disks and for the shards that
 * they lead, runs balance_plan(), and has decide.c log the first moves as the wanted placement. drive.c
 * carries them out. A move is running while a shard's voters differ from its placement, so a new leader of
 * shard 0 needs no state from the old one. It also starts the splits of
 * spread_plan(), and brings partitions to the replicas that clients have requested (state/cluster/targets.h).
 *
 *  I1  While paused, only drains, removals and targets proceed.
 *  I2  A node is the target of at most cluster.moves_per_node moves that make progress, and the source of
 *      as many.
 *  I3  A move that only improves the balance starts when its shard's leader has just reported that the
 *      shard is at rest.
 *  I4  A node is dead if neither this node nor any shard's leader has heard it for cluster.replace_after.
 *      Time during which more than a third of the nodes are unreachable restarts that clock.
 *  I5  Splits come before the moves that only improve the balance, so that no data is copied twice.
 *  I6  Splits, and copies for size or load, start only when the plans have had one for cluster.spread_after.
 *  I7  A nearly full disk waits for neither. If moves can relieve all such disks, nothing is split. Otherwise the
 *      splits come first: once a majority has room, a full replica falls behind, and can no longer be split.
 *      If a split is postponed for lack of space, the moves go ahead.
 */

#include "base/problems.h"
#include "drmqd/core/cluster/balance.h"
#include "drmqd/core/conn/request.h"

struct balancer;

/* The gauges are 0 unless this node runs the balancer. */
struct balancer_stats {
        uint64_t n_planned, n_running, n_dead_nodes, n_crowded_shards;
        uint64_t n_started[_BALANCE_REASON_MAX];
};

/* Return: 0; -ENOMEM. */
int balancer_new(struct broker *b, const struct broker_config *config, struct balancer **ret);
struct balancer *balancer_free(struct balancer *x);
void balancer_set_config(struct balancer *x, const struct broker_config *config);

/* Called on every node when links, leaders or the cluster state may have changed. */
void balancer_look(struct balancer *x);
/* Writes the next move, split or change of targets that may start to @w. Returns whether there is one. */
bool balancer_next(struct balancer *x, struct byte_writer *w);
/* The entry of the last balancer_next() has been committed. */
void balancer_on_committed(struct balancer *x);
/* Whether an entry that changes a shard's class is being committed. */
bool balancer_is_changing_class(const struct balancer *x);
/* Whether the balancer is going to move the shard off the nodes that it must leave. */
bool balancer_will_evacuate(struct balancer *x, uint64_t shard);
/* Replaces @ids, the voters that plan_voters() wants, by those of balance_voters(). */
void balancer_choose_voters(struct balancer *x,
                            uint64_t ids[static SHARD_REPLICAS_MAX],
                            unsigned *n);

void balancer_stats(const struct balancer *x, struct balancer_stats *ret);
/* Reports the full disks that the balancer cannot relieve. */
void balancer_find_problems(const struct broker *b, struct problem_list *l);

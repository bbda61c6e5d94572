/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What the brokers of a run are to each other, seen from outside of all: it looks at their shards
 * after every event, and in the end at what is on their disks. The checkers:
 *
 *     leaders   a term of a shard has one leader, who is so once
 *     complete  who becomes leader has all that was committed before
 *     committed what a leader commits is on the disks of a majority, and goes up to an entry of its term
 *     early     what is acknowledged was applied by somebody before
 *     logs      what two replicas applied at one index is the same entry; committed entries are the
 *               same on every disk
 *     applied   what a replica has applied is not taken back while it runs
 *     states    at one index replicas have the same state, to the byte; checkpoints of one index too;
 *                they go by the same settings
 *     calm      who can reach nobody leaves its term as it is (pre-vote): so it disturbs nobody when it
 *               comes back
 *     bounded   brokers hold no more memory than their limits allow, nor any of their queues
 *     damage    a start finds damage only where some was done
 */

#include "tests/sim/world/server.h"

struct sim_cluster_check;

int sim_cluster_check_new(struct sim_verdict *verdict,
                          const struct sim_server *servers,
                          unsigned n_servers,
                          struct sim_cluster_check **ret);
struct sim_cluster_check *sim_cluster_check_free(struct sim_cluster_check *c);
DEFINE_CLEANUP(struct sim_cluster_check *, sim_cluster_check_free)

/* To be called after each event. @stepped: whose it was, since a broker changes in what its own
 * process does only; NULL: looks at all of them. */
void sim_cluster_check_look(struct sim_cluster_check *c, const struct sim_process *stepped);
/* A client was told that a message is there, on a majority. */
void sim_cluster_check_on_acknowledged(struct sim_cluster_check *c,
                                       unsigned topic,
                                       unsigned partition,
                                       uint64_t offset);
/* Whether every shard has a leader, and all of its replicas have applied the same. */
bool sim_cluster_check_is_settled(const struct sim_cluster_check *c);
/* Whether the shard has removed this node's replica, and that replica has no leader from which it could learn that. */
bool sim_cluster_check_is_left_behind(const struct sim_cluster_check *c,
                                      uint64_t node_id,
                                      uint64_t shard);
/* Into the trace: how all replicas are. */
void sim_cluster_check_tell(const struct sim_cluster_check *c);
/* Whether one disk could be lost, and nothing with it: all is on three at least, and nobody waits for
 * anything. */
bool sim_cluster_check_may_wipe(const struct sim_cluster_check *c);
/* Where that is so: whether a majority is left of every shard without these two servers. */
bool sim_cluster_check_may_wipe_both(const struct sim_cluster_check *c, unsigned i, unsigned k);
/* When it is settled, and nothing is asked of it any more. */
void sim_cluster_check_judge(struct sim_cluster_check *c);

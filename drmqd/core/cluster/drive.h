/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What the metadata shard wants is carried out: every shard's leader brings its members to it, one
 * step after the other (plan.h); the preferred leader leads; replicas that are to be here are made,
 * and shards that are to be made by this node. It is declarative: whoever leads goes on from
 * whatever it finds.
 *
 *  I1  A node hands over at most one leadership by preference in DRIVE_SPACING_USEC, and tries the same
 *      shard once in DRIVE_TRANSFER_USEC. It first leads for DRIVE_SETTLED_USEC, so that two nodes do
 *      not pass a shard back and forth.
 *  I2  A replica of ours is made empty and waits to be given the log, once its shard is known to be
 *      there; before that only its founders make theirs, and all begin them with the same entry.
 *  I3  A replica of ours goes, with its files, when its leader says that members without us are
 *      committed (thesis 4.2.2), nothing later has come here, we have voted in no later term, and shard 0
 *      does not want it here: never because something is missing, or nobody is heard.
 *  I4  Nothing is founded by what a start remembers: it may have been founded since, and have gone
 *      (I3), and its votes with it. So first this process has all of shard 0 that was committed when
 *      it asked.
 *  I5  Whose disk has no more than its reserve, and refuses messages, hands over to who has room; and is
 *      handed nothing by preference.
 *  I6  A leader drops a voter only when departure.h allows it.
 *  I7  Except for I5 and I8, a handover first waits, for a bounded time, for the jobs of Kafka's share consumers
 *      (broker_drain_shard()).
 *  I8  A slow node (node/slowness.h) hands all its shards over at once, if they have a voter that is not slow. It
 *      is handed a shard only if the leader must go and nobody else can take it.
 */

#include "base/macro.h"
#include "base/time.h"
#include "drmqd/core/cluster/departure.h"

struct broker;
struct cluster_shard;
struct drive;
struct pending_work;
struct shard;

#define DRIVE_TRANSFER_USEC (5 * USEC_PER_SEC)
#define DRIVE_SPACING_USEC (500 * USEC_PER_MSEC)
#define DRIVE_SETTLED_USEC (10 * USEC_PER_SEC)

int drive_new(struct broker *b, struct drive **ret);
struct drive *drive_free(struct drive *d);

/* Something may be different: nodes, links, a shard of ours. It is looked at before the turn of the
 * loop ends. */
void drive_touch(struct drive *d);
/* The same, but not at once: what was tried did not come to pass, and would not now. */
void drive_look_later(struct drive *d);
/* Looks, where it was touched. */
void drive_settle(struct drive *d);

/* As far as it is known here and now; asks who may know. */

/* Whether somebody leads it. */
bool drive_shard_is_led(struct broker *b, uint64_t shard);
/* Whether that life of a node votes in it, and no majority is heard without it. Of one that nobody leads: whether the
 * node has it. Return: 1; 0; -EAGAIN it is being asked for. */
int drive_shard_needs(struct broker *b,
                      const struct cluster_shard *c,
                      uint64_t node_id,
                      uint64_t incarnation);
/* Who could take a shard from us that we lead, and keep it; 0: nobody now. */
uint64_t drive_heir(const struct broker *b, const struct shard *s);
/* The verification that precedes the drop of a replica. It is empty unless this node leads the shard. */
struct departure_status drive_departure(const struct broker *b, const struct shard *s);
/* Adds the move of a shard that this node leads, if its voters are not the wanted ones. */
void drive_pending_work(const struct broker *b, const struct shard *s, struct pending_work *w);
/* Before shard_hand_over(): keeps Raft from choosing a node that is slow or has moved (peer/endpoints.h). */
void drive_leave(const struct broker *b, struct shard *s);
/* Whether no shard has it as a member, nor is to; of shard 0 it learns until it is removed. */
bool drive_node_is_free(struct broker *b, uint64_t node_id);

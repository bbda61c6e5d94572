/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Which nodes are up, in a cluster whose nodes do not all ping each other. This is a pure state machine
 * in the manner of SWIM (Das, Gupta and Motivala, 2002). Its messages travel in pings.
 *
 * A node that loses a link, or cannot make one that it needs, asks `fanout` other nodes whether they still
 * have theirs. If some respond and none has, it declares the node down. A declaration names the node's
 * epoch, and a node that hears its own refutes it by raising that epoch.
 *
 * Links are reliable and ordered, so each change is sent once over each link: with the next ping, or
 * earlier to `fanout` random nodes per interval. If nothing changes, nothing is sent.
 *
 *  I1  A node's (epoch, is_down) only grows, and only the node itself raises its epoch.
 *  I2  A node declares nobody down without a second opinion, so an isolated node spreads no false news.
 */

#include "base/bytes.h"
#include "base/time.h"

#define GOSSIP_NODES_MAX 1024u
#define GOSSIP_INTERVAL_USEC_DEFAULT (200 * USEC_PER_MSEC)
#define GOSSIP_FANOUT_DEFAULT 3u

struct gossip;

/* The callbacks may call gossip_write() and the functions that take a const pointer. */
struct gossip_events {
        /* Send a ping to this node now. */
        void (*send)(void *userdata, uint64_t node_id);
        /* A node is down, is up again, or has restarted. Not called for the first news of a node. */
        void (*on_change)(void *userdata, uint64_t node_id, bool is_up);
};

/* @epoch should be higher at each start of the node, so that the others notice a quick restart. Returns
 * NULL without memory. */
struct gossip *gossip_new(uint64_t node_id,
                          uint64_t epoch,
                          uint64_t seed,
                          const struct gossip_events *events,
                          void *userdata);
struct gossip *gossip_free(struct gossip *g);
DEFINE_CLEANUP(struct gossip *, gossip_free)

/* A different ID is allowed only before the first link. */
void gossip_set_node_id(struct gossip *g, uint64_t node_id);
void gossip_configure(struct gossip *g, usec_t interval_usec, unsigned fanout);

enum gossip_need {
        GOSSIP_OPTIONAL, /* no link to the node is expected */
        GOSSIP_NEEDED,
        GOSSIP_HUB, /* needed, and it has links to all nodes, so it is asked first */
};

/* These two return 0, -ENOMEM, or -E2BIG beyond GOSSIP_NODES_MAX. */
int gossip_set_need(struct gossip *g, usec_t now, uint64_t node_id, enum gossip_need need);
int gossip_on_link(struct gossip *g, usec_t now, uint64_t node_id, bool is_linked);

/* Appends what the node has not been sent over its current link; often nothing. */
void gossip_write(struct gossip *g, uint64_t node_id, struct byte_writer *w);
/* Returns 0, -ENOMEM, or -EBADMSG, in which case the rows before the malformed one have taken effect. */
int gossip_read(struct gossip *g, usec_t now, uint64_t node_id, const void *p, size_t n);

/* Call gossip_tick() at this time; USEC_INFINITY if there is nothing to do. */
usec_t gossip_deadline(const struct gossip *g);
void gossip_tick(struct gossip *g, usec_t now);

enum gossip_need gossip_need(const struct gossip *g, uint64_t node_id);
/* False if nothing is known of the node. */
bool gossip_is_up(const struct gossip *g, uint64_t node_id);

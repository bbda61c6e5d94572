/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Serves native clients that do not know of a split. Such a client sends a partition's requests to the leader of the
 * shard that had it before, together with those of the partitions that stayed. It does so until it is notified, and a
 * receipt names the old shard until it is used. If the old shard has no leader, the client asks another node
 * (FRAME_LOCATE).
 *
 * That leader divides the request into one part for each shard, sends each part to its shard's leader, and merges the
 * responses. On another node, a guest connection stands for the client, so handlers see an ordinary client.
 *
 *  I1  The node that the client is connected to checks its rights and its quotas, and filters the response.
 *  I2  The parts of one connection's requests reach a shard in the order of those requests.
 *  I3  A guest connection ends with the client's connection, or with the link that carries its requests.
 *  I4  A part's failure never hides that another part has appended or leased messages.
 */

#include "drmqd/core/conn/request.h"

/* Takes a permitted request if it has to be relayed. */
bool relay_takes(struct request *r);
void relay_on_greeting(struct conn *c);
/* For conn_protocol.on_free. */
void relay_on_conn_free(struct conn *c);

/* relay-rows.c: gets the partition of row @i of a request whose relay rule has .rows. Returns false after the last row. */
bool relay_partition_at(uint16_t type, const void *message, size_t i, uint64_t *ret);

/* relay-guest.c */
void relay_init(struct broker *b);
/* @requests: link_requests() of the link. */
void relay_on_link_gone(struct broker *b, const struct list *requests);

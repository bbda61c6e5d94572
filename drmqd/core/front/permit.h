/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The one check of every client request against the client's rights (conn/principal.h). The table of
 * proto/requests.def says what each type of request needs.
 *
 *  I1  A request is permitted or denied as a whole, before its handler sees it. The error is
 *      DRMQ_ERROR_NOT_PERMITTED, and its text names the user, the operation and the resource.
 *  I2  Before a denial, the node brings its replica of shard 0 up to date, so a rule works on every node
 *      as soon as it is acknowledged. The connection takes no other request meanwhile.
 *  I3  If the cluster uses access control, a node that has started serves only its owner and the metrics
 *      token until its replica of shard 0 has been up to date once. A node that cannot know whether the
 *      cluster does (auth_may_have_missed_start()) also shows anyone the nodes and shards.
 *  I4  Other nodes are trusted. A node checks a request before it forwards it for a client, and filters the
 *      response (conn/filter.h).
 */

#include "drmqd/core/conn/request.h"

#define PERMIT_TEXT_MAX 512u

/* Returns true if the handler may run. Otherwise the request has ended, or it waits, and @resume is then
 * called to check it again. */
bool request_permit(struct request *r, void (*resume)(struct request *r));

/* I4: checks, and audits, a request that is about to be sent to another node.
 * Return: DRMQ_ERROR_NONE, or the error with its message in @text. */
enum drmq_error permit_forwarding(struct conn *c,
                                  uint16_t type,
                                  const void *message,
                                  struct slice table,
                                  char text[static PERMIT_TEXT_MAX]);

/* For a protocol that has found out with conn_may() that a client lacks @right (one enum access_right):
 * audits the denial, and writes the message for the client. */
void permit_deny(struct conn *c,
                 const char *operation,
                 unsigned right,
                 enum access_resource resource,
                 const char *name,
                 char text[static PERMIT_TEXT_MAX]);

/* I3, for a protocol that reads the state directly: whether it must fail with a retriable error, or first
 * issue any request, which brings the replica up to date. */
bool permit_must_wait(struct conn *c);
/* Returns true if @r waits until shard 0 is up to date, or has failed because that is not possible. */
bool permit_await_current(struct request *r, void (*resume)(struct request *r));

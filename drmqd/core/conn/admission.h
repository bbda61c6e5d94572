/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * limits.connections, and the room beyond it that clients cannot take.
 *
 * The owner's Unix socket is recognized when it is accepted, and has places of its own. Another node or a
 * health check is recognized only by its first bytes. So any other connection past the limit is a
 * candidate: it is rejected as soon as it turns out to be a client, or when newer candidates need its place.
 */

#include "drmqd/core/conn/conn.h"

#define OWNER_CONNS_MAX 64u
#define CANDIDATES_MAX 256u

/* Creates the connection, and may close another one to make room. Returns 0 or -ENOMEM. */
int admission_accept(struct broker *b, struct io_stream *stream, struct conn **ret);
/* For a connection that has turned out to be a client. Returns false if it has closed it. */
bool admission_take_client(struct conn *c);
/* For conn_free(). */
void admission_release(struct conn *c);

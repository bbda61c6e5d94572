/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* For DRMQ's own programs; libdrmq does not export it. */

#include "drmq.h"

/* Whether the last attempt to connect ended with a rejected login, or with a node that does not admit the
 * client. It does no I/O. */
bool client_is_denied(const drmq_client *c);

/* Whether it has lost its connection, or failed to make one, and keeps trying. */
bool client_is_reconnecting(const drmq_client *c);

struct gateway_hints;
/* Makes the client act for a gateway's caller. @address is empty if it is unknown. Call it before it connects. */
void client_act_for(drmq_client *c,
                    const char *address,
                    bool is_remote,
                    struct gateway_hints *hints);
/* A parked client keeps its connections, but gets no ready callbacks, so it costs the other clients of its loop
 * nothing. Unpark it before using it. */
void client_park(drmq_client *c, bool is_parked);

/* Causes of the last error that its errno does not show. */

/* The nodes that responded know no leader of shard 0. */
bool client_lacks_quorum(const drmq_client *c);
/* The node that denied drmq_shards() knows no leader for one of its shards. */
bool client_denial_lacks_leader(const drmq_client *c);
bool client_exceeds_transaction_timeout(const drmq_client *c);

/* Connects and waits for the login. It sends no request, so it also works for a user who is at a quota.
 * Return: 0; -EACCES the credentials are wrong; any other error of drmq.h. */
int client_await_login(drmq_client *c);

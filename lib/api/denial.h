/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* For DRMQ's own programs; libdrmq does not export it. */

#include "drmq.h"

/* Whether the last attempt to connect ended with a rejected login, or with a node that does not admit the
 * client. It does no I/O. */
bool client_is_denied(const drmq_client *c);

/* Causes of the last error that its errno does not show. */

/* The nodes that responded know no leader of shard 0. */
bool client_lacks_quorum(const drmq_client *c);
/* The node that denied drmq_shards() knows no leader for one of its shards. */
bool client_denial_lacks_leader(const drmq_client *c);
bool client_exceeds_transaction_timeout(const drmq_client *c);

/* Connects and waits for the login. It sends no request, so it also works for a user who is at a quota.
 * Return: 0; -EACCES the credentials are wrong; any other error of drmq.h. */
int client_await_login(drmq_client *c);

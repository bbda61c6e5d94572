/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq.h"

/* Returns the CAs that the client has received on a node's Unix socket, or "". */
const char *client_learned_ca(const drmq_client *c);
/* Makes all new TCP connections of a drmq_client use TLS with such CAs. An empty @ca changes nothing, so a client
 * never returns to plain text. Return: 0; -ENOMEM. */
int client_trust(void *client, const char *ca);

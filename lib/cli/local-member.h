/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Identifies the node behind a local socket that does not respond, from what another node knows. */

#include <stdbool.h>

#include "drmq.h"

/* Returns true if the socket @silent belongs to a member of @cluster, which the node at the socket
 * @responding has reported. All of these must hold for one member:
 *  - The sockets' names differ only in the node ID at their end, as node1.sock and node3.sock do.
 *  - The responding node no longer hears from the member either.
 *  - The member's TCP address is on this machine, and a process still listens on it. */
bool local_member_owns_socket(const struct drmq_cluster_info *cluster,
                              const char *responding,
                              const char *silent);

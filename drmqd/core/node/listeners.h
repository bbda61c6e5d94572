/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/node/core.h"

/* The address of a node for a client that connected through @listener (conn.listener), or NULL if
 * the node is not a member. It is valid until the next event. */
const char *broker_client_address(const struct broker *b, unsigned listener, uint64_t node_id);

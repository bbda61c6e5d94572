/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Asks for the cluster's nodes now and then. The gateway creates clients for as long as it runs, and a
 * new client must find the cluster even if the nodes that -b names have failed since. A gateway
 * that may not ask takes the nodes from --address-file. */

#include "drmq-gateway/server/pool.h"

struct discovery;

/* Called on the event loop when the list changes. @brokers is the configured list, followed by the
 * addresses of the nodes, and is borrowed until the next call. */
typedef void (*discovery_callback_t)(const char *brokers, void *userdata);

int discovery_new(struct gateway *g,
                  struct pool *pool,
                  discovery_callback_t callback,
                  void *userdata,
                  struct discovery **ret);
/* The pool must be freed first. Takes NULL, returns NULL. */
struct discovery *discovery_free(struct discovery *d);

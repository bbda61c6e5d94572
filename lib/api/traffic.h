/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The traffic of a node's users and connections. For DRMQ's own programs; libdrmq does not export it. */

#include "base/macro.h"
#include "drmq.h"

/* Per second, over the last few seconds. */
struct client_rates {
        uint64_t n_requests, received_bytes, sent_bytes;
};

struct user_traffic {
        char *user;
        uint64_t n_connections;
        struct client_rates rates;
        /* The busiest connection on the node where the user is busiest. Both may be empty. */
        char *address, *client_name;
        uint64_t node_weight;
};

/* The sums of several nodes. Zeroes are an empty list. */
struct user_traffic_list {
        struct user_traffic *all; /* the busiest first */
        size_t n, n_allocated;
};

void user_traffic_list_done(struct user_traffic_list *l);

/* The busiest first. It is borrowed until the next call on the client. */
struct node_connections {
        struct drmq_connection_info *all;
        struct client_rates *rates; /* of each */
        size_t n;
};

/* Asks the node that @c is connected to, and adds its users to @users. Either result may be NULL. */
int client_list_traffic(drmq_client *c,
                        struct user_traffic_list *users,
                        struct node_connections *ret);

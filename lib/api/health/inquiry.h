/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The responses of all nodes, as problems.c collects them. */

#include "api/api.h"
#include "proto/problems.h"

struct report {
        struct session_request request;
        bool is_awaited;
        Drmq__Proto__ShardsResponse *response;
};

struct inquiry {
        drmq_client *client; /* NULL if no further request can be made */
        Drmq__Proto__ShardsResponse *first;
        Drmq__Proto__NodesResponse *nodes;
        struct problem_list own; /* of the first node */
        struct census census;
        struct report *reports; /* of the other nodes, in the order of the census */
        bool lacks_quorum;      /* according to the first node */
        bool is_settling, is_electing, has_unreachable_node;
};

void inquiry_done(struct inquiry *x);
/* For client_call(): stores a copy of the response, for message_free(), in the pointer at @userdata. */
int inquiry_keep(int r, const ProtobufCMessage *m, void *userdata);
/* These fill @x, which starts with only its client: from the client's own node, or from all nodes. */
int inquiry_ask_first(struct inquiry *x);
int inquiry_ask_all(struct inquiry *x);
/* Returns the view of the shard's leader, or NULL if no leader has responded. */
const Drmq__Proto__ShardView *inquiry_leader_view(const struct inquiry *x, uint64_t shard);

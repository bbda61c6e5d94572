/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq.h"
#include "proto/reach.h"
#include "auth/rotation.h"

/* Valid until the client's next call. A text is empty if the node has no such file. */
struct cluster_secrets {
        const char *secret, *metrics_token, *issuer;
};

/* The client must have logged in with a join token, over TLS. */
int client_cluster_secrets(drmq_client *c, struct cluster_secrets *ret);
/* Makes the client's node try a connection to HOST:PORT. Returns an enum reach, or a negative errno. */
int client_reach(drmq_client *c, const char *address);
/* Takes a step of a key rotation on the client's node. */
int client_rotate(drmq_client *c, struct rotation_call call, struct rotation_state *ret);

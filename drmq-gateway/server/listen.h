/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq-gateway/server/gateway.h"

#define LISTEN_DEFAULT "127.0.0.1:8080"

struct sockaddr;
/* Whether it is a loopback address, or that of a Unix socket. */
bool socket_address_is_local(const struct sockaddr *address);

/* Hands the sockets from systemd and those of --listen to the server, and logs their URLs and any
 * error. Uses LISTEN_DEFAULT if there are none. */
int listen_start(struct gateway *g);
/* Removes the files of the Unix sockets that listen_start() created. */
void listen_done(void);

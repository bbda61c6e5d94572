/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The address that a node gives its clients if it listens on a wildcard address and has no node.advertise. Each client
 * gets the address that it has connected to. A client that comes through a container's published port cannot be
 * expected to reach that address, so it gets the loopback address.
 */

#include <netinet/in.h>

#include "io/io.h"

struct own_address {
        bool is_wildcard, is_in_container;
        char gateway[INET_ADDRSTRLEN];                       /* of the container's default route */
        char loopback[IO_REMOTE_MAX], chosen[IO_REMOTE_MAX]; /* HOST:PORT */
};

/* Logs what clients will be given, if @advertised is a wildcard address. */
void own_address_init(struct own_address *o, const char *advertised);
/* Returns NULL unless the advertised address is a wildcard. The result is valid until the next call.
 * @client: a stream of the event loop, or NULL for a client on this machine. */
const char *own_address_for(struct own_address *o, struct io_stream *client);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The addresses that clients are given. A client that comes from another network, for example from
 * outside a container, connects to a port of its own, which is called a listener. It is then told the
 * addresses that the nodes advertise for the listener of that name. Nodes learn these from each
 * other's pings, so nothing is stored. A node without such a listener appears under its usual address.
 *
 * Listeners are numbered from 1, and 0 stands for all other ports and sockets. Returned addresses are
 * valid until the next event.
 */

#include "drmqd/core/node/core.h"

/* Return: 0; -ENOMEM. */
int listeners_open(struct broker *b, const struct broker_listener *configured, size_t n);
void listeners_close(struct broker *b);
unsigned listeners_find(const struct broker *b, uint16_t port);
/* @listener must not be 0. */
const char *listeners_name(const struct broker *b, unsigned listener);

/* Adds this node's listeners to a ping, which borrows them. */
void listeners_fill_ping(const struct broker *b, Drmq__Proto__PeerPing *ping);
void listeners_on_ping(struct broker *b, uint64_t node_id, const Drmq__Proto__PeerPing *ping);

/* The address of a node for a client of @listener, or NULL if the node is not a member. */
const char *broker_client_address(const struct broker *b, unsigned listener, uint64_t node_id);
/* The same for the node whose usual address is @address. Returns @address if there is none. If this node advertises a
 * wildcard address, the result is one that @client can reach; NULL stands for a client on this machine. */
const char *listeners_translate(const struct broker *b,
                                unsigned listener,
                                struct io_stream *client,
                                const char *address);
/* See broker_list_addresses(). */
char *listeners_list_addresses(const struct broker *b, bool *ret_is_complete);

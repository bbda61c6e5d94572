/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* DRMQ's own protocol, drmq-protocol(7): for clients, and for requests between nodes. */

#include "drmqd/core/conn/conn.h"

extern const struct conn_protocol native_protocol;

/* A request of a node; takes the frame. Return: 0; -ENOMEM. */
int request_new_of_peer(struct broker *b, struct link *l, struct frame *f);

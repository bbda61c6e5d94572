/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq-gateway/gateway.h"

/* Writes a problem response directly to a socket whose request has not been read completely. The
 * caller then closes @fd. A duplicate stays open for a moment and discards input, because closing a
 * socket with unread data resets the connection, and the client might not see the response. */
void reject_connection(struct gateway *g, int fd, unsigned status, const char *detail);

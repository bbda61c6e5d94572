/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include <gnutls/gnutls.h>

#include "drmq-gateway/server/gateway.h"

/* Writes a problem response directly to a socket whose request has not been read completely. The
 * caller then closes @fd. A duplicate stays open for a moment and discards input, because closing a
 * socket with unread data resets the connection, and the client might not see the response.
 * @session is NULL for plain HTTP. */
void reject_connection(
        struct gateway *g, int fd, gnutls_session_t session, unsigned status, const char *detail);
/* Takes a plain connection above --max-connections. It gets status 503, or a problem event if its first bytes
 * ask for an event stream. */
void reject_surplus(struct gateway *g, int fd);

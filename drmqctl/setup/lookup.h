/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Name resolution with a deadline. The C library has only the timeouts of resolv.conf(5), which add up over
 * all name servers and search domains. */

#include <netdb.h>

#include "base/time.h"

/* Like getaddrinfo(3) for stream sockets. @port may be NULL. Returns EAI_AGAIN when the deadline has passed. */
int lookup_host(
        const char *host, const char *port, int flags, usec_t deadline_usec, struct addrinfo **ret);

/* Finds the name of an IP address. Returns the same codes. */
int lookup_name(const char *ip, usec_t deadline_usec, char ret[static NI_MAXHOST]);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Logins, for every protocol. Each step is a request of type FRAME_LOGIN, so a protocol drives a login as it
 * issues any other request: Kafka with kafka_ask(), HTTP as in http-conn.c. The first LoginRequest names the
 * mechanism, and later ones leave it empty. `data` holds the SASL messages unchanged.
 *
 *     SCRAM-SHA-256, SCRAM-SHA-512   two steps
 *     PLAIN       one step; only over TLS or the Unix socket, and for /metrics also on loopback
 *     TOKEN       one step; `data` is a bearer token, or one of the identity provider (login-outside.h)
 *     OAUTHBEARER one step; for a token of the identity provider
 *     ANONYMOUS   one step; gives up the identity of the transport
 *
 * A step ends with a LoginResponse, whose is_done says that conn.principal is set, or with an error:
 * LOGIN_FAILED, LOGIN_THROTTLED, NOT_PERMITTED (the mechanism), or a retriable one if the node cannot
 * know the users yet. Failures are audited here.
 *
 *  I1  From its first step until it succeeds, a login leaves the connection without any rights. So a
 *      program that logs in for somebody else never falls back on its own rights.
 *  I2  A response does not show whether a user exists.
 *  I3  After a few wrong passwords for a user from one host, every result for them is delayed or withheld,
 *      whether the password was right or not.
 *
 * A client on the Unix socket reaches other nodes over TCP, where it has no uid. Its metadata responses
 * therefore carry a ticket: a SCRAM user name that states its identity and an expiry time, and a password
 * that every node derives from that name and the cluster secret.
 */

#include "drmqd/core/conn/request.h"

/* Tells a gateway how it should connect. */
void login_add_hints(struct conn *c, Drmq__Proto__LoginResponse *response);

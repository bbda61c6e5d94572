/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The HTTP server: libmicrohttpd on the event loop, and the limits on connections, time and memory.
 * Handlers use http.h instead. */

#include "drmq-gateway/backend/credential.h"
#include "drmq-gateway/server/http.h"

/* A client may pause reading for this many times --client-timeout. Socket buffers hide short pauses
 * and slow progress alike. */
#define READ_PATIENCE 6u

int server_new(struct gateway *g, struct server **ret);
/* All requests must have their replies. Takes NULL, returns NULL. */
struct server *server_free(struct server *s);

/* Runs the gateway's event loop until it exits. Returns as sd_event_loop(). */
int server_serve(struct server *s);
/* Takes a listening socket, also on failure. */
int server_listen(struct server *s, int fd);
/* Stops accepting connections and ends the long polls. The event loop exits when the last request
 * and the last return of messages (api/returns.h) have finished. */
void server_stop(struct server *s);
/* Makes libmicrohttpd run soon. Call it after MHD_upgrade_action(). */
void server_kick(struct server *s);

/* Counts the connection for the user of @q. Returns false if the user has too many; the reply then closes it. */
bool server_admit_user(struct http_request *q);

/* Counts a client that is rejected for overload, and logs that now and then. @why completes "because". */
void server_turn_away(struct gateway *g, const char *why);

/* Sends the reply that @q holds. */
void server_on_reply(struct http_request *q);

/* Counts @n bytes against --max-memory until the request ends. Returns false if they do not fit. */
bool server_charge(struct http_request *q, size_t n);
void server_uncharge(struct http_request *q, size_t n);

/* For streamed responses. A client has --client-timeout to read after each server_resume(). */
void server_suspend(struct http_request *q);
void server_resume(struct http_request *q);
/* Moves that deadline to @usec from now. */
void server_extend(struct http_request *q, usec_t usec);

/* What backend/caller.c computes only once for a connection. It starts as zeroes. */
struct caller_memo {
        char host[CREDENTIAL_ADDRESS_BYTES];
        uint8_t digest[CREDENTIAL_DIGEST_BYTES]; /* of the last request's credential */
};
struct caller_memo *server_caller_memo(const struct http_request *q);

bool server_is_unix(const struct http_request *q);
bool server_is_https(const struct http_request *q);

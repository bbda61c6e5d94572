/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds out who makes a request. A credential that is not cached is first tried on the brokers, in a thread,
 * so a wrong password costs the event loop nothing. Failed logins are throttled and logged by the address of
 * the HTTP connection. Headers such as X-Forwarded-For are not trusted.
 */

#include "drmq-gateway/server/http.h"

/* Takes the credential from the headers, sets q->backend and calls routes_run(), now or later. Replies
 * instead if the login fails. */
int caller_identify(struct http_request *q);
/* The same with a given credential, and continues with @next. */
int caller_log_in(struct http_request *q,
                  const struct credential *credential,
                  int (*next)(struct http_request *q));

/* Names the likely user of an upload, whose login follows its body. The name is not verified and grants no right.
 * It is empty without credentials. Access keys and tokens that are not cached all share one name. */
void caller_guess(const struct http_request *q, char *name, size_t size);

/* After the login: rejects a token in the URL that has no limit. */
int caller_check_url_token(struct http_request *q);

/* Before the response is sent: adds the challenge to a 401, and logs a denial. */
void caller_finish(struct http_request *q);

/* Sets the session's cookies, and deletes those for which @token or @refresh_token is NULL. @token must fit into two
 * cookies, and @refresh_token into one. @response may be NULL. */
void caller_set_cookie(const struct http_request *q,
                       struct MHD_Response *response,
                       const char *token,
                       const char *refresh_token,
                       usec_t lifetime_usec);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Finds the handler of a request. */

#include "drmq-gateway/server/http.h"

/* Sets q->route if an area recognizes the request by its headers. */
void routes_claim(struct http_request *q);
/* Calls the handler, or replies with 400, 404 or 405. */
int routes_dispatch(struct http_request *q);
/* Calls the handler of q->route, once the caller is known. */
int routes_run(struct http_request *q);

/* Call the start() and stop() functions of the areas. */
int routes_start(struct gateway *g);
void routes_stop(struct gateway *g);

/* Prints "METHOD PATH" for each route of the API. */
void routes_print(void);

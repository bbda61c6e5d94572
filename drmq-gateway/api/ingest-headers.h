/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The request headers that an ingest request stores. No function here returns a credential. On an error they have
 * replied. */

#include "drmq-gateway/server/http.h"

#define INGEST_KEPT_MAX 64u

/* Returns the number of headers that the parameters "keep" name. Their names point into *@ret_names, which the
 * caller frees, also after an error. */
int ingest_kept_headers(struct http_request *q,
                        char **ret_names,
                        struct drmq_header ret[static INGEST_KEPT_MAX]);
/* The value of the header that the query parameter @name names; NULL without that parameter. It is an error if
 * the header is missing, or if the parameter @rival is given too. */
int ingest_named_header(struct http_request *q,
                        const char *name,
                        const char *rival,
                        const char **ret);

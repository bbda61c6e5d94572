/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The field "filter" of a request to retry or delete dead letters. */

#include "dlq/selection.h"

#include "drmq-gateway/server/http.h"

/* Fills in the filter and the ranges of @s, which borrows from the request. It fails the request if they are invalid. */
int letter_filter_parse(struct http_request *q, struct selection *s);
/* Returns the filter for the next request, with absolute times and the remaining ranges, or NULL if memory ran out. */
json_t *letter_filter_to_json(const struct selection *s);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The requests that manage cold storage, and the check of the bucket before a topic starts to use it. */

#include "drmqd/core/conn/request.h"

/* Defers @r until every node has shown that it can write to the same bucket, and that no other cluster owns
 * the prefix. Then calls @handler again, or fails the request. Returns false if that has been done already. */
bool request_await_bucket(struct request *r, void (*handler)(struct request *r));

void cold_calls_free(struct broker *b);

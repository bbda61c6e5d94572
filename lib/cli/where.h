/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A place in a topic, as a person names it. */

#include "base/macro.h"
#include "drmq.h"

/* What may be one, for messages. */
#define WHERE_FORMS "beginning, end, an offset, -N, a time"

/**
 * where_parse() - "beginning", "end", an offset, "-N" (the last N messages), or a time ("-1h",
 *                 "2026-11-20T10:00:00Z")
 * @ret_value: as drmq_consumer_subscribe() takes it with @ret
 *
 * "earliest" and "latest" are Kafka's names for "beginning" and "end".
 *
 * Return: 0; -EINVAL none of these.
 */
int where_parse(const char *s, enum drmq_from *ret, int64_t *ret_value);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A node's figures of the last hour. For DRMQ's own programs; libdrmq does not export it. */

#include "base/histogram.h"
#include "drmq.h"

struct history_slot {
        int64_t start_ms;
        uint32_t length_ms;
        bool has_traffic;
        uint64_t traffic[4]; /* messages and bytes produced, then consumed */
        uint64_t written_bytes, log_bytes;
        uint32_t buckets[3][HISTOGRAM_BOUNDS + 1]; /* produce, fetch and sync; not cumulative */
};

/* Gets the slots of the client's node, oldest first; they are borrowed until the next call on @c. @topic may be
 * NULL. Return: 0; a negative errno. */
int history_get(drmq_client *c, const char *topic, const struct history_slot **ret, size_t *ret_n);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds the messages of one partition that match a filter, in either direction, with a blocking client. Only their
 * offsets are kept, so the memory does not depend on their size.
 *
 * Offsets are not messages: compaction, transactions and expiry leave gaps of any length. A scan towards the beginning
 * therefore reads windows of offsets, which grow while they are sparse and shrink if they are too dense.
 */

#include "base/text/search.h"
#include "base/time.h"
#include "drmq.h"

/* A NULL field matches every message. */
struct scan_filter {
        const char *key;
        const struct search *text; /* a part of the key or the value */
        const char *header, *header_value;
};

struct scan_query {
        drmq_client *client;
        const char *topic;
        struct scan_filter filter;
        bool is_backward;
        size_t hits_max, value_max;
        uint64_t bytes_max; /* of the hits, with their values cut at value_max */
        usec_t timeout_usec;
};

struct scan_hit {
        uint64_t offset, n_bytes;
        int64_t time_ms;
};

struct scan {
        uint32_t partition;
        uint64_t begin, end;
        uint64_t position;     /* lies between two messages: the offset of the later one */
        struct scan_hit *hits; /* in the order of the scan; mem_free() */
        size_t n_hits;
        uint64_t hit_bytes, n_scanned;
};

/* Moves @s->position until there are enough hits or no messages, or until about @scanned_max messages or @until_usec.
 * It always makes progress. Return: 0; a libdrmq error. */
int scan_run(const struct scan_query *q, struct scan *s, uint64_t scanned_max, usec_t until_usec);

typedef int (*scan_visitor_t)(const drmq_message *m, size_t hit, void *userdata);
/* Reads the first @n hits again, oldest first. One that has been deleted meanwhile is skipped. */
int scan_fetch(const struct scan_query *q,
               const struct scan *s,
               size_t n,
               scan_visitor_t visit,
               void *userdata);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * When a mirror's source appended the messages that were copied late. Append times in a log never decrease, so the
 * copies cannot keep theirs. A mark says that the source had all offsets below its end at its time. If the table is
 * full, marks are dropped, which makes messages look younger, and never older.
 *
 *  I1  Ends and times ascend strictly, and no end is past the end of the partition.
 */

#include "base/bytes.h"

#define SOURCE_TIMES_MAX 512u
/* A copy that is made within this time needs no mark. */
#define SOURCE_TIME_SLACK_MS 1000

struct partition;
struct state;

struct source_times {
        struct source_time {
                uint64_t end;
                int64_t time_ms;
        } * marks; /* mem_free() */
        size_t n, n_allocated;
};

/* These two accept a NULL partition. The first returns the earlier of @local_ms and the source's time for @offset. */
int64_t source_time_of(const struct partition *p, uint64_t offset, int64_t local_ms);
/* Returns an offset below which the source appended everything before @time_ms, or 0. */
uint64_t source_offset_at(const struct partition *p, int64_t time_ms);

/* Return: 0; -ENOMEM. */
int source_times_add(struct partition *p, uint64_t end, int64_t time_ms);

/* The checkpoint section, which drmq-log(5) describes. */
bool source_times_are_used(const struct state *s);
void source_times_encode(const struct state *s, struct byte_writer *w);
int source_times_decode(struct state *s, struct byte_reader *b);

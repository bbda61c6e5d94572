/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/offline/schedule-text.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/text/format.h"
#include "base/text/parse.h"
#include "state/topics/schedule-codec.h"

static void
describe_add(struct byte_reader *b, const struct offline_node *node, char *line, size_t n_line) {
        _cleanup_(schedule_freep) struct schedule *x = NULL;
        char partition[TOPIC_NAME_MAX + 16], every[FORMAT_MAX];

        if (schedule_read(b, &x) < 0) {
                b->failed = true;
                return;
        }
        (void) snprintf(line,
                        n_line,
                        "add schedule %016" PRIx64 " %s for %s: %s %s",
                        x->id,
                        x->name,
                        partition_name(partition, sizeof(partition), node, x->partition_id),
                        x->every_ms > 0 ? "every" : x->cron,
                        x->every_ms > 0
                                ? format_duration(every, (usec_t) x->every_ms * USEC_PER_MSEC)
                        : x->zone[0] ? x->zone
                                     : "UTC");
}

void describe_schedule(struct byte_reader *b,
                       const struct offline_node *node,
                       char *line,
                       size_t n_line) {
        const uint8_t op = byte_reader_u8(b);

        (void) byte_reader_le64(b); /* the call */
        if (op == SCHEDULE_OP_ADD) {
                describe_add(b, node, line, n_line);
                return;
        }
        (void) snprintf(line,
                        n_line,
                        "%s schedule %016" PRIx64,
                        op == SCHEDULE_OP_PAUSE    ? "pause"
                        : op == SCHEDULE_OP_RESUME ? "resume"
                                                   : "remove",
                        byte_reader_le64(b));
        (void) byte_reader_uleb(b);
        (void) byte_reader_uleb(b);
        b->failed |= op < SCHEDULE_OP_PAUSE || op > SCHEDULE_OP_REMOVE;
}

void describe_schedule_status(struct byte_reader *b, bool has_status, char *line, size_t n_line) {
        const uint64_t id = byte_reader_le64(b);
        struct schedule_status t;
        char next[FORMAT_MAX];

        if (!has_status)
                (void) snprintf(line, n_line, "forget schedule %016" PRIx64, id);
        else if (schedule_read_status(b, &t) < 0)
                b->failed = true;
        else
                (void) snprintf(line,
                                n_line,
                                "schedule %016" PRIx64 ": %" PRIu64 " fired, %" PRIu64
                                " missed, next %s",
                                id,
                                t.n_fired,
                                t.n_missed,
                                format_time_ms(next, t.next_ms));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The operations of state/topics/mirrors.h, as text. */
#include <inttypes.h>
#include <stdio.h>

#include "base/text/parse.h"
#include "drmqctl/offline/entry-text.h"
#include "state/topics/mirror-codec.h"

void describe_mirror(struct byte_reader *b, char *line, size_t n_line) {
        _cleanup_(mirror_change_done) struct mirror_change c = {};

        if (mirror_change_read(b, &c) < 0) {
                b->failed = true;
                return;
        }
        (void) snprintf(line,
                        n_line,
                        "mirror %s of %s, epoch %" PRIu32 ": %s%s%s",
                        c.topic,
                        c.mirror->label,
                        c.mirror->epoch,
                        mirror_state_name(c.mirror->state),
                        c.mirror->error[0] ? ": " : "",
                        c.mirror->error);
}

void describe_mirror_operation(struct byte_reader *b,
                               const struct offline_node *node,
                               char *line,
                               size_t n_line) {
        _cleanup_(mirror_operation_done) struct mirror_operation o = {};
        char partition[TOPIC_NAME_MAX + 16];

        if (mirror_operation_read(b, &o) < 0) {
                b->failed = true;
                return;
        }
        (void) partition_name(partition, sizeof(partition), node, o.partition_id);
        if (o.op == MIRROR_OP_GATE)
                (void) snprintf(line,
                                n_line,
                                "%s accepts %s",
                                partition,
                                o.value == GATE_WRITERS ? "no mirror" : "only its mirror");
        else if (o.op == MIRROR_OP_START)
                (void) snprintf(line, n_line, "mirrored %s starts at %" PRIu64, partition, o.value);
        else
                (void) snprintf(line,
                                n_line,
                                "mirrored %s %s at %s %" PRIu64,
                                o.group.has_leases ? "group" : "offset of",
                                o.group.name,
                                partition,
                                o.group.offset);
}

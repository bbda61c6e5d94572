/* SPDX-License-Identifier: Apache-2.0 */
/* There and back, field by field. */
#include "drmqd/core/peer/raft-row.h"

void raft_row_encode(const struct raft_message *m, struct raft_row *ret) {
        assert(m);
        assert(m->kind > 0 && m->kind < _RAFT_MESSAGE_KIND_MAX);
        assert((m->flags & ~(unsigned) _RAFT_MESSAGE_FLAGS_ALL) == 0);
        assert(ret);

        *ret = (struct raft_row){
                .kind = le16_of((uint16_t) m->kind),
                .flags = le16_of((uint16_t) m->flags),
                .group = le64_of(m->group),
                .from = le64_of(m->from),
                .from_incarnation = le64_of(m->from_incarnation),
                .to = le64_of(m->to),
                .to_incarnation = le64_of(m->to_incarnation),
                .term = le64_of(m->term),
                .index = le64_of(m->index),
                .log_term = le64_of(m->log_term),
                .commit_index = le64_of(m->commit_index),
                .round = le64_of(m->round),
        };
}

int raft_row_decode(const struct raft_row *row, struct raft_message *ret) {
        const unsigned kind = le16_get(row->kind), flags = le16_get(row->flags);

        assert(ret);

        if (kind == 0 || kind >= _RAFT_MESSAGE_KIND_MAX ||
            (flags & ~(unsigned) _RAFT_MESSAGE_FLAGS_ALL) != 0 || le32_get(row->zero) != 0)
                return -EBADMSG;

        *ret = (struct raft_message){
                .kind = kind,
                .flags = flags,
                .group = le64_get(row->group),
                .from = le64_get(row->from),
                .from_incarnation = le64_get(row->from_incarnation),
                .to = le64_get(row->to),
                .to_incarnation = le64_get(row->to_incarnation),
                .term = le64_get(row->term),
                .index = le64_get(row->index),
                .log_term = le64_get(row->log_term),
                .commit_index = le64_get(row->commit_index),
                .round = le64_get(row->round),
        };
        return 0;
}

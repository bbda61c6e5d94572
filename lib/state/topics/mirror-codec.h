/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Decodes the operations of state/topics/mirrors.h, for the state machine and for drmqctl log. */

#include "base/macro.h"
#include "state/topics/keys.h"
#include "state/topics/mirrors.h"

struct mirror_change {
        char *topic;
        uint64_t partition_id, old_state, old_epoch;
        struct mirror *mirror;
};

struct mirror_operation {
        enum mirror_op op;
        uint64_t partition_id;
        uint64_t value; /* the gate or an offset */
        int64_t time_ms;
        struct key_copy key;
        struct mirror_group group;
};

/* These return 0, -EBADMSG or -ENOMEM. Release a zero-initialized @ret in any case. */
int mirror_change_read(struct byte_reader *b, struct mirror_change *ret);
void mirror_change_done(struct mirror_change *c);
int mirror_operation_read(struct byte_reader *b, struct mirror_operation *ret);
void mirror_operation_done(struct mirror_operation *o);

void mirror_record_write(struct byte_writer *w, const struct mirror *m);
int mirror_record_read(struct byte_reader *b, struct mirror **ret);

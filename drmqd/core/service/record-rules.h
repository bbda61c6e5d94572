/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The rules that the settings of a topic impose on each produced message. */

#include "drmqd/core/conn/request.h"

/* 0 in a member: no requirement. */
struct record_rules {
        bool needs_key;
        uint64_t max_bytes; /* of a message as an uncompressed batch of its own */
        uint64_t before_ms, after_ms;
};

/* The settings of the partition's topic; all zeroes if there is no such partition. */
const struct policy *topic_policy_of(const struct broker *b, uint64_t partition_id);

/* The rules that the messages of @v must be checked against. A batch within the size limit needs no check
 * of its messages' sizes. */
struct record_rules record_rules_of(const struct policy *p, const struct batch_view *v);
bool record_rules_equal(const struct record_rules *a, const struct record_rules *b);

static inline bool record_rules_are_empty(const struct record_rules *r) {
        return record_rules_equal(r, &(struct record_rules){});
}

/* Checks the messages of a verified batch, and decompresses it for that. It may run in a job. It appends a
 * struct bad_record for @row to @bad for each message that fails, up to a limit. */
enum drmq_error record_rules_check(const struct record_rules *rules,
                                   const struct batch_view *v,
                                   int64_t now_ms,
                                   uint32_t row,
                                   struct byte_writer *bad);

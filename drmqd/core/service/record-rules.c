/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/record-rules.h"

#include "drmqd/core/node/route.h"

/* For a whole request. */
#define BAD_RECORDS_MAX 4096u
#define TIMESTAMP_NONE (-1)

const struct policy *topic_policy_of(const struct broker *b, uint64_t partition_id) {
        static const struct policy none;
        const struct state *metadata = broker_metadata_state(b);
        const struct topic_partition *tp = metadata->policies.is_enabled
                                                   ? state_topic_partition(metadata, partition_id)
                                                   : NULL;

        return tp ? &tp->topic->policy.policy : &none;
}

struct record_rules record_rules_of(const struct policy *p, const struct batch_view *v) {
        const uint64_t *values = p->values;
        const bool keeps_time = values[POLICY_TIMESTAMPS] == TIMESTAMPS_CREATE;

        return (struct record_rules){
                .needs_key = values[POLICY_CLEANUP] == CLEANUP_COMPACT,
                .max_bytes =
                        v->size > values[POLICY_MESSAGE_BYTES] ? values[POLICY_MESSAGE_BYTES] : 0,
                .before_ms = keeps_time ? values[POLICY_BEFORE_MS] : 0,
                .after_ms = keeps_time ? values[POLICY_AFTER_MS] : 0,
        };
}

bool record_rules_equal(const struct record_rules *a, const struct record_rules *b) {
        return a->needs_key == b->needs_key && a->max_bytes == b->max_bytes &&
               a->before_ms == b->before_ms && a->after_ms == b->after_ms;
}

static enum drmq_error check_record(const struct record_rules *rules,
                                    const struct record *record,
                                    size_t n_bytes,
                                    int64_t now_ms) {
        const int64_t ms = record->timestamp_ms;
        const uint64_t limit_ms = ms < now_ms ? rules->before_ms : rules->after_ms;

        if (rules->max_bytes > 0 && BATCH_HEADER_BYTES + n_bytes > rules->max_bytes)
                return DRMQ_ERROR_TOO_LARGE;
        if (rules->needs_key && !record->key)
                return DRMQ_ERROR_KEY_REQUIRED;
        if (limit_ms > 0 && ms != TIMESTAMP_NONE &&
            (uint64_t) MAX(ms, now_ms) - (uint64_t) MIN(ms, now_ms) > limit_ms)
                return DRMQ_ERROR_BAD_TIMESTAMP;
        return DRMQ_ERROR_NONE;
}

enum drmq_error record_rules_check(const struct record_rules *rules,
                                   const struct batch_view *v,
                                   int64_t now_ms,
                                   uint32_t row,
                                   struct byte_writer *bad) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = {};
        enum drmq_error result = DRMQ_ERROR_NONE;
        int r;

        if (record_rules_are_empty(rules))
                return DRMQ_ERROR_NONE;

        r = batch_iterator_init(&it, v, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX);
        for (uint32_t i = 0; r >= 0; i++) {
                const uint8_t *begin = it.p;
                enum drmq_error error;
                struct record record;

                r = batch_iterator_next(&it, &record);
                if (r <= 0)
                        break;
                error = check_record(rules, &record, (size_t) (it.p - begin), now_ms);
                if (error == DRMQ_ERROR_NONE)
                        continue;
                /* As in Kafka, a bad timestamp decides the error of the batch. */
                if (result == DRMQ_ERROR_NONE || error == DRMQ_ERROR_BAD_TIMESTAMP)
                        result = error;
                if (bad->size < BAD_RECORDS_MAX * sizeof(struct bad_record))
                        byte_writer_bytes(
                                bad,
                                &(struct bad_record){ le32_of(row), le32_of(i), le32_of(error) },
                                sizeof(struct bad_record));
        }
        return r < 0 ? drmq_error_from_errno(r) : result;
}

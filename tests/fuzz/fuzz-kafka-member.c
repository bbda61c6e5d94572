/* SPDX-License-Identifier: Apache-2.0 */

/* The data of a Kafka group member: its stored details, and a consumer's subscription. Whatever is
 * found in them must lie within the input. */

#include "drmqd/core/kafka/groups/classic.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void check_within(struct kafka_bytes part, const uint8_t *data, size_t n) {
        assert(part.size == 0 || (part.data >= data && part.data + part.size <= data + n));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        const struct kafka_member m = kafka_member_read(data, n);

        assert(strlen(m.id) + strlen(m.instance) + strlen(m.client_id) <= n);
        assert(strlen(m.host) + strlen(m.assignor) + strlen(m.pattern) <= n);
        check_within(m.assignment, data, n);
        check_within(m.named, data, n);
        check_within(classic_topics(classic_metadata(&m, "range")), data, n);
        check_within(classic_topics((struct kafka_bytes){ data, n }), data, n);
        return 0;
}

/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as the start of a Kafka request that is too long. The discarded bytes must lie within the request. */

#include "base/alloc.h"
#include "kafka/codec.h"
#include "kafka/oversize.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) uint8_t *request = n >= 4 ? mem_dup(data, n) : NULL;
        struct kafka_cut cut;

        if (request && kafka_cut_batch(request, n, KAFKA_CUT_RESERVE_BYTES + 100, &cut) > 0) {
                assert(cut.position <= n && cut.n_bytes > 0);
                assert(kafka_message_length(request) + cut.n_bytes == kafka_message_length(data));
                assert(cut.position <= kafka_message_length(request));
        }
        return 0;
}

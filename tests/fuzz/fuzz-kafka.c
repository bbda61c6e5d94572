/* SPDX-License-Identifier: Apache-2.0 */

/* A Kafka request of any API that is served. If it decodes, its encoding must decode and encode to
 * the same bytes again. */

#include "base/bytes.h"
#include "drmqd/core/kafka/apis.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static int recode(const struct kafka_wire *wire,
                  struct kafka_bytes in,
                  size_t limit_bytes,
                  struct byte_writer *out) {
        _cleanup_(arena_done) struct arena arena = { .limit_bytes = limit_bytes };
        _cleanup_(kafka_message_done) struct kafka_message m = {};
        struct kafka_header header;
        void *body;
        int r;

        r = kafka_decode_request(wire, in, &arena, &header, &body);
        assert(arena.n_bytes <= limit_bytes);
        if (r >= 0)
                r = kafka_encode_request(wire, &header, body, &m);
        for (size_t i = 0; i < m.n_slices; i++)
                byte_writer_bytes(out, m.slices[i].data, m.slices[i].size);
        return r;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(byte_writer_done) struct byte_writer first = {}, second = {};
        const struct kafka_bytes in = { data, n };
        const struct kafka_api *api;
        struct kafka_header header;

        if (kafka_peek_header(in, &header) < 0)
                return 0;
        api = kafka_find_api(header.key);
        if (!api || header.version < api->wire.min_version ||
            header.version > api->wire.max_version ||
            recode(&api->wire, in, kafka_decode_limit(n), &first) < 0)
                return 0;

        assert(kafka_message_length(first.data) == first.size);
        assert(recode(&api->wire,
                      (struct kafka_bytes){ first.data, first.size },
                      kafka_decode_limit(n),
                      &second) == 0);
        assert(first.data && second.data && first.size == second.size &&
               memcmp(first.data, second.data, first.size) == 0);
        return 0;
}

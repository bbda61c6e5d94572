/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as a response of Kafka to drmq-mirror. The first byte chooses the request and its version. Fetched batches and topic configs
 * are then processed as the mirror does. */

#include "base/alloc.h"
#include "drmq-mirror/kafka/client.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void check_records(struct wire_partition *p) {
        struct source_fetch f = { .from = MAX(p->start_offset, INT64_C(0)) };
        struct batch_list list = {};
        int64_t end = 0;

        (void) records_select(p, &list, &f);
        assert(f.next >= f.from);
        assert(f.error == 0 || (f.text && f.n_batches == 0 && f.next == f.from));
        for (size_t i = 0; i < f.n_batches; i++) {
                const struct batch_view *v = &f.batches[i].view;

                assert(batch_verify(v) >= 0 && !batch_is_control(v) && v->base_offset >= end);
                end = batch_next_offset(v);
                assert(end > f.from && end <= f.next);
        }
        mem_free(list.all);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        const size_t before = mem_bytes();
        const struct kafka_wire *wire = wire_requests + (n > 0 ? data[0] % _WIRE_REQUEST_MAX : 0);
        struct kafka_header header = { .key = wire->key, .version = wire->max_version };
        struct arena arena = { .limit_bytes = 1u << 20 };
        struct wire_message *m = NULL;

        if (n > 0 && data[0] >= 128)
                header.version = wire->min_version;
        if (n > 0)
                (void) kafka_decode_response(wire,
                                             (struct kafka_bytes){ data + 1, n - 1 },
                                             &arena,
                                             &header,
                                             (void **) &m);
        for (size_t i = 0; m && i < m->n_topics; i++) {
                struct source_topic t = {};

                assert(m->topics[i].name);
                for (size_t j = 0; j < m->topics[i].n_partitions; j++)
                        check_records(m->topics[i].partitions + j);
                if (settings_map(&t, m->topics[i].configs, m->topics[i].n_configs) < 0)
                        assert(!"out of memory");
                mem_free(t.configs);
                mem_free(t.ignored);
        }
        arena_done(&arena);
        assert(mem_bytes() == before);
        return 0;
}

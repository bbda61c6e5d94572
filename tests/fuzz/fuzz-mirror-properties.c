/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as the properties of a Kafka client. The result is a complete login, no login, or an error message. */

#include "base/alloc.h"
#include "drmq-mirror/kafka/properties.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        const size_t before = mem_bytes();
        struct kafka_properties p = {};
        const int r = kafka_properties_parse(&p, n > 0 ? (const char *) data : "", n);

        assert(r == (p.error[0] ? -EINVAL : 0));
        assert(r < 0 || !p.mechanism == !p.values[PROPERTY_USER]);
        assert(r < 0 || !p.mechanism == !p.values[PROPERTY_PASSWORD]);
        for (enum property i = PROPERTY_CA_FILE; r >= 0 && i < _PROPERTY_MAX; i++)
                assert(p.uses_tls || !p.values[i]);
        kafka_properties_done(&p);
        assert(mem_bytes() == before);
        return 0;
}

/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as a node's metrics. Every figure that results can be written as JSON. */

#include <math.h>

#include "base/alloc.h"
#include "cli/meter.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) char *text = n > 0 ? mem_strndup((const char *) data, n) : NULL;
        _cleanup_(meter_done) struct meter totals = {}, rates = {};
        _cleanup_(mem_freep) struct meter_topic *topics = NULL;

        if (!text || meter_parse(&totals, text) < 0 || meter_add(&rates, &totals) < 0)
                return 0;
        for (ssize_t i = meter_topics(&rates, /* by_name= */ false, &topics); i-- > 0;)
                assert(isfinite(topics[i].rates[METER_MESSAGES_IN]));
        for (size_t i = 0; i < _METER_COUNTER_MAX; i++)
                assert(isfinite(rates.counters[i]) && rates.counters[i] >= 0);
        for (enum meter_latency which = 0; which < _METER_LATENCY_MAX; which++)
                assert(meter_quantile(&rates, which, 0.99) <= 10001);
        return 0;
}

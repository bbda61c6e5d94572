/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as a node's metrics. Every figure that results can be written as JSON. */

#include <math.h>

#include "base/alloc.h"
#include "drmq-gateway/live/live-meter.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) char *text = n > 0 ? mem_strndup((const char *) data, n) : NULL;
        _cleanup_(live_meter_done) struct live_meter totals = {}, rates = {};

        if (!text || live_meter_parse(&totals, text) < 0 || live_meter_add(&rates, &totals) < 0)
                return 0;
        for (size_t i = 0; i < _LIVE_COUNTER_MAX; i++)
                assert(isfinite(rates.counters[i]) && rates.counters[i] >= 0);
        for (enum live_latency which = 0; which < _LIVE_LATENCY_MAX; which++)
                assert(live_meter_quantile(&rates, which, 0.99) <= 10001);
        return 0;
}

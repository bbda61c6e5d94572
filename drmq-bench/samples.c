/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-bench/samples.h"

#define STEPS (UINT64_C(1) << SAMPLES_STEP_BITS)

/* Each power of two is divided into STEPS buckets. */
static size_t bucket_of(usec_t usec) {
        const unsigned shift = 63 - SAMPLES_STEP_BITS - (unsigned) __builtin_clzll(usec | STEPS);

        return shift * STEPS + (usec >> shift);
}

static usec_t highest_in(size_t bucket) {
        const size_t shift = bucket < STEPS ? 0 : bucket / STEPS - 1;

        return ((bucket - shift * STEPS + 1) << shift) - 1;
}

void samples_add(struct samples *s, usec_t usec, uint64_t n) {
        s->counts[bucket_of(usec)] += n;
        s->n += n;
        s->max_usec = MAX(s->max_usec, usec);
}

usec_t samples_percentile(const struct samples *s, unsigned per_mille) {
        const uint64_t rank = (s->n * per_mille + 999) / 1000;
        uint64_t n = 0;

        for (size_t i = 0; i < ELEMENTSOF(s->counts); i++) {
                n += s->counts[i];
                if (n >= rank)
                        return MIN(highest_in(i), s->max_usec);
        }
        return s->max_usec;
}

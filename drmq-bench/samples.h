/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Percentiles of durations, in constant memory. They are exact up to 1 ms, and at most 0.2% too high above it. */

#include "base/time.h"

#define SAMPLES_STEP_BITS 9u

/* Empty when zero-initialized. */
struct samples {
        uint64_t counts[(65 - SAMPLES_STEP_BITS) << SAMPLES_STEP_BITS];
        uint64_t n;
        usec_t max_usec;
};

void samples_add(struct samples *s, usec_t usec, uint64_t n);
/* Returns the lowest duration that @per_mille of the samples do not exceed, or 0 if there are none. */
usec_t samples_percentile(const struct samples *s, unsigned per_mille);

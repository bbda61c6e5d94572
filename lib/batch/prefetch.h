/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "batch/batch-format.h"

/* A loop over the headers of many small batches mostly waits for memory, unless it requests them this far ahead. */
#define BATCH_PREFETCH_AHEAD 8u

static inline void batch_prefetch(const uint8_t *batch) {
        __builtin_prefetch(batch);
        __builtin_prefetch(batch + BATCH_HEADER_BYTES - 1);
}

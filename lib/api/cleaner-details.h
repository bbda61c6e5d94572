/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What drmq_clean() reports besides struct drmq_cleaner_info, whose size is part of the ABI. */

#include "drmq.h"

struct cleaner_details {
        uint64_t deleted_age_ms; /* 0: no deleted messages are known to be in the files */
        uint64_t older_bytes;
};

/* Returns the details of the @n results of drmq_clean(), in the same order. */
static inline const struct cleaner_details *cleaner_details(const struct drmq_cleaner_info *infos,
                                                            size_t n) {
        return (const void *) (infos + n);
}

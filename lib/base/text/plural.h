/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include <stdint.h>

/* Selects the words that agree with the count @n. */
static inline const char *plural(uint64_t n, const char *one, const char *other) {
        return n == 1 ? one : other;
}

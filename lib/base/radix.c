/* SPDX-License-Identifier: Apache-2.0 */
#include "base/radix.h"

#include "base/alloc.h"

#define DIGIT_BITS 10u
#define N_DIGITS (1U << DIGIT_BITS)

/* Sorts the positions in @from into @to, by one digit of their keys. */
static void
sort_digit(const uint64_t *keys, size_t n, unsigned shift, const uint32_t *from, uint32_t *to) {
        uint32_t starts[N_DIGITS + 1] = { 0 };

        for (size_t i = 0; i < n; i++)
                starts[(keys[i] >> shift) % N_DIGITS + 1]++;
        for (size_t i = 1; i < N_DIGITS; i++)
                starts[i] += starts[i - 1];
        for (size_t i = 0; i < n; i++)
                to[starts[(keys[from[i]] >> shift) % N_DIGITS]++] = from[i];
}

/* Moves the element at order[i] to position i, one cycle after the other. */
static void permute(uint8_t *array, size_t n, size_t size, uint32_t *order, uint8_t *spare) {
        for (uint32_t first = 0; first < n; first++) {
                if (order[first] == first)
                        continue;
                memcpy(spare, array + first * size, size);
                for (uint32_t i = first, from; order[i] != i; i = from) {
                        from = order[i];
                        memcpy(array + i * size, from == first ? spare : array + from * size, size);
                        order[i] = i;
                }
        }
}

int radix_sort(void *array, size_t n, size_t size, uint64_t (*key_of)(const void *element)) {
        _cleanup_(mem_freep) uint64_t *keys = new (uint64_t, n + 1);
        _cleanup_(mem_freep) uint32_t *orders = new (uint32_t, 2 * n + 1);
        _cleanup_(mem_freep) uint8_t *spare = mem_alloc(size);
        uint64_t differing_bits = 0;
        size_t at = 0; /* of the current half of @orders */

        if (!keys || !orders || !spare || n > UINT32_MAX)
                return -ENOMEM;

        for (uint32_t i = 0; i < n; i++) {
                keys[i] = key_of((const uint8_t *) array + i * size);
                differing_bits |= keys[i] ^ keys[0];
                orders[i] = i;
        }
        for (unsigned shift = 0; shift < 64; shift += DIGIT_BITS)
                if ((differing_bits >> shift) % N_DIGITS != 0) {
                        sort_digit(keys, n, shift, orders + at, orders + (n - at));
                        at = n - at;
                }
        permute(array, n, size, orders + at, spare);
        return 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "base/worker-set.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/map.h"

static int key_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

void worker_keys_sort(uint64_t *keys, size_t n) {
        if (n > 1)
                qsort(keys, n, sizeof(*keys), key_compare);
}

void worker_set_done(struct worker_set *s) {
        mem_free(s->keys);
        *s = (struct worker_set){};
}

int worker_set_add(struct worker_set *s, const uint64_t *keys, size_t n) {
        const size_t n_all = s->n + n;

        /* Nothing is to be added if the keys are the same, as they are for most partitions of a
         * group. */
        if (n == 0 || (n == s->n && memcmp(s->keys, keys, n * sizeof(*keys)) == 0))
                return 0;
        if (!grow(s->keys, s->n_allocated, n_all))
                return -ENOMEM;
        memcpy(s->keys + s->n, keys, n * sizeof(*keys));
        worker_keys_sort(s->keys, n_all);
        s->n = 1;
        for (size_t i = 1; i < n_all; i++)
                if (s->keys[i] != s->keys[s->n - 1])
                        s->keys[s->n++] = s->keys[i];
        return 0;
}

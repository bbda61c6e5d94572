/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The distinct workers of a group, by the keys of drmqd/core/service/groups/workers.h. Zero-initialize it. */

#include <stddef.h>
#include <stdint.h>

struct worker_set {
        uint64_t *keys; /* ascending */
        size_t n, n_allocated;
};

void worker_set_done(struct worker_set *s);
/* Adds the keys that it lacks. Return: 0; -ENOMEM. */
int worker_set_add(struct worker_set *s, const uint64_t *keys, size_t n);
void worker_keys_sort(uint64_t *keys, size_t n);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Memory for the many small parts of one message. It has a limit and is freed all at once. */

#include "base/macro.h"

struct arena {
        size_t limit_bytes;
        size_t n_bytes;    /* taken from the allocator */
        bool is_exhausted; /* an allocation failed because of the limit */
        struct arena_chunk *chunk;
};

/* Returns @n zeroed elements, or NULL at the limit or without memory. Not NULL if @n is 0. */
void *arena_alloc(struct arena *a, size_t n, size_t size);
/* Returns a NUL-terminated copy of @n bytes, or NULL. */
char *arena_string(struct arena *a, const void *p, size_t n);
void arena_done(struct arena *a);

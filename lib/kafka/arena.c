/* SPDX-License-Identifier: Apache-2.0 */
#include "kafka/arena.h"

#include "base/alloc.h"

#define CHUNK_BYTES_MIN ((size_t) 768)
#define CHUNK_BYTES_MAX ((size_t) 64 << 10)

struct arena_chunk {
        struct arena_chunk *previous;
        size_t capacity;
        size_t used;
        uint8_t data[] __attribute__((aligned(8)));
};

void *arena_alloc(struct arena *a, size_t n, size_t size) {
        const size_t left = a->limit_bytes - MIN(a->n_bytes, a->limit_bytes);
        struct arena_chunk *c = a->chunk;
        size_t n_bytes;

        if (__builtin_mul_overflow(n, size, &n_bytes) || n_bytes > a->limit_bytes) {
                a->is_exhausted = true;
                return NULL;
        }
        n_bytes = ALIGN_TO(n_bytes, 8);
        if (!c || c->capacity - c->used < n_bytes) {
                const size_t capacity =
                        MAX(n_bytes, MIN(MAX(a->n_bytes, CHUNK_BYTES_MIN), CHUNK_BYTES_MAX));

                if (sizeof(*c) + capacity > left) {
                        a->is_exhausted = true;
                        return NULL;
                }
                c = mem_alloc(sizeof(*c) + capacity);
                if (!c)
                        return NULL;
                *c = (struct arena_chunk){ .previous = a->chunk, .capacity = capacity };
                a->chunk = c;
                a->n_bytes += sizeof(*c) + capacity;
        }
        c->used += n_bytes;
        return memset(c->data + c->used - n_bytes, 0, n_bytes);
}

char *arena_string(struct arena *a, const void *p, size_t n) {
        char *s = arena_alloc(a, n + 1, 1);

        return s ? memcpy(s, p, n) : NULL;
}

void arena_done(struct arena *a) {
        while (a->chunk) {
                struct arena_chunk *c = a->chunk;

                a->chunk = c->previous;
                mem_free(c);
        }
        a->n_bytes = 0;
}

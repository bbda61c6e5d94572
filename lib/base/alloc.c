/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Counts and, for tests, refuses what libc's allocator does.
 *
 * A group commit frees the memory of hundreds of requests, and the next one needs the same sizes again. glibc's
 * own cache keeps only seven blocks of a size, which a library cannot change. Each thread therefore keeps the small
 * blocks that it frees, and the last medium one, such as a receive buffer.
 *
 * I1: n_bytes_held is the sum of malloc_usable_size() of all that was handed out and not freed.
 * I2: a request that is to fail fails once: the countdown reaches 0 in one thread only.
 * I3: a thread keeps at most KEPT_BYTES_MAX in small blocks. It frees them at that limit, and when it ends.
 * I4: kept blocks have glibc's defenses: a link is stored mixed with its own address, and a mark reveals a
 *     second mem_free(). Under a sanitizer or valgrind's memcheck, nothing is kept.
 */

#include "base/alloc.h"

#include <malloc.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

/* An array that grows starts with at least so many bytes. */
#define GROW_BYTES_MIN 64u

/* calloc() gets nothing from the thread's cache, which has what is no larger. */
#define CALLOC_BYTES_MIN 1024u

static atomic_size_t n_bytes_held;
static atomic_uint_fast64_t fail_countdown; /* 1: the next request fails; 0: off */
static atomic_bool fail_fired;

static bool must_fail(void) {
        uint_fast64_t n = atomic_load_explicit(&fail_countdown, memory_order_relaxed);

        while (n > 0)
                if (atomic_compare_exchange_weak(&fail_countdown, &n, n - 1)) {
                        if (n > 1)
                                return false;
                        atomic_store(&fail_fired, true); /* I2 */
                        return true;
                }

        return false;
}

static void *count(void *p) {
        if (p)
                atomic_fetch_add_explicit(
                        &n_bytes_held, malloc_usable_size(p), memory_order_relaxed);
        return p;
}

static void discount(size_t n_bytes) {
        size_t before = atomic_fetch_sub_explicit(&n_bytes_held, n_bytes, memory_order_relaxed);

        assert(before >= n_bytes); /* I1 */
}

/* ---- Kept blocks ---- */

/* The usable sizes of glibc's blocks are 24, 40, 56 and so on. */
#define CLASS_OF(n_bytes) (((n_bytes) + 7) / 16)
#define CLASS_BYTES(class) ((class) * 16 + 8)
constexpr size_t SMALL_BYTES_MAX = CLASS_BYTES(64);
constexpr size_t MEDIUM_BYTES_MAX = 80 << 10;
constexpr size_t KEPT_BYTES_MAX = 1 << 20;
constexpr uintptr_t KEPT_MARK = 0xd6e8feb86659fd93;

struct block {
        uintptr_t link, mark;
};

static thread_local struct kept {
        struct block *small[CLASS_OF(SMALL_BYTES_MAX) + 1];
        size_t room_bytes; /* I3; 0 until the thread has begun to keep blocks, and after its end */
        void *medium;
        size_t medium_bytes;
        bool has_begun, is_keeping;
} kept;

static pthread_key_t kept_key;
static bool may_keep;

static uintptr_t mix(const struct block *b, uintptr_t link) {
        return link ^ (uintptr_t) b >> 12; /* I4 */
}

static struct block *kept_pop(struct kept *k, size_t class) {
        struct block *b = k->small[class];
        const uintptr_t next = mix(b, b->link);

        assert(b->mark == mix(b, KEPT_MARK) && next % 16 == 0); /* I4: a write after mem_free() */
        k->small[class] = (struct block *) next; /* NOLINT(performance-no-int-to-ptr) */
        k->room_bytes += CLASS_BYTES(class);
        b->mark = 0;
        return b;
}

/* Whether @b is in the list of kept blocks. Its mark alone does not prove a double free, because
 * libc can hand out a block again with its old content. */
[[gnu::noinline]] static bool kept_has(const struct kept *k, size_t class, const struct block *b) {
        uintptr_t at = (uintptr_t) k->small[class];

        while (at != 0 && at != (uintptr_t) b) {
                const struct block *x = (struct block *) at; /* NOLINT(performance-no-int-to-ptr) */

                at = mix(x, x->link);
        }
        return at != 0;
}

static void kept_clear(struct kept *k) {
        for (size_t class = 0; class < ELEMENTSOF(k->small); class++)
                while (k->small[class])
                        free(kept_pop(k, class));
        free(TAKE_PTR(k->medium));
        k->medium_bytes = 0;
}

static void kept_end(void *userdata) {
        struct kept *k = userdata;

        kept_clear(k);
        k->room_bytes = 0;
        k->is_keeping = false;
}

/* Blocks are kept only if malloc() rounds sizes up as glibc does. That detects tools that check
 * memory, because their allocators do not (I4). */
[[gnu::constructor]] static void kept_init(void) {
        void *probe = malloc(1);

        may_keep = probe && malloc_usable_size(probe) == CLASS_BYTES(1) &&
                   pthread_key_create(&kept_key, kept_end) == 0;
        free(probe);
}

/* Deletes the key, because a program may unload a module that contains the static library. A thread
 * that ends later would otherwise call the unloaded kept_end(). */
[[gnu::destructor]] static void kept_done(void) {
        if (may_keep)
                (void) pthread_key_delete(kept_key);
}

/* Handles a block that mem_free() could not add to the small ones. It is kept as the medium block,
 * or freed. */
[[gnu::noinline]] static void release(struct kept *k, void *p, size_t n_bytes) {
        if (!k->has_begun) {
                k->has_begun = true;
                k->is_keeping = may_keep && pthread_setspecific(kept_key, k) == 0;
                k->room_bytes = k->is_keeping ? KEPT_BYTES_MAX : 0;
        }
        if (k->is_keeping && n_bytes > SMALL_BYTES_MAX && n_bytes <= MEDIUM_BYTES_MAX) {
                void *const older = k->medium;

                assert(p != older); /* I4 */
                k->medium = p;
                k->medium_bytes = n_bytes;
                p = older;
        } else if (k->is_keeping && k->room_bytes < SMALL_BYTES_MAX)
                /* I3. This also evicts the sizes that are no longer needed. */
                kept_clear(k);
        if (p)
                free(p);
}

void mem_release_kept(void) {
        kept_clear(&kept);
}

/* ---- Allocation ---- */

[[gnu::noinline]] static void *allocate(struct kept *k, size_t n_bytes) {
        if (must_fail())
                return nullptr;
        if (k->medium && k->medium_bytes >= n_bytes && k->medium_bytes - n_bytes < 32)
                return count(TAKE_PTR(k->medium));
        return count(malloc(MAX(n_bytes, (size_t) 1)));
}

void *mem_alloc(size_t n_bytes) {
        const size_t class = CLASS_OF(MAX(n_bytes, CLASS_BYTES((size_t) 1)));
        struct kept *k = &kept;

        if (n_bytes > SMALL_BYTES_MAX || !k->small[class] ||
            atomic_load_explicit(&fail_countdown, memory_order_relaxed) > 0)
                return allocate(k, n_bytes);
        atomic_fetch_add_explicit(&n_bytes_held, CLASS_BYTES(class), memory_order_relaxed);
        return kept_pop(k, class);
}

void *mem_alloc0(size_t n_bytes) {
        void *p;

        if (n_bytes > CALLOC_BYTES_MIN)
                return must_fail() ? NULL : count(calloc(1, n_bytes));

        /* Counted in between: of malloc() and memset() side by side the compiler makes calloc(). */
        p = mem_alloc(n_bytes);
        return p ? memset(p, 0, n_bytes) : NULL;
}

void *mem_realloc(void *p, size_t n_bytes) {
        size_t before;
        void *moved;

        if (!p)
                return mem_alloc(n_bytes);
        if (must_fail())
                return NULL;

        before = malloc_usable_size(p);
        moved = realloc(p, MAX(n_bytes, (size_t) 1));
        if (!moved)
                return NULL;

        count(moved);
        discount(before);
        return moved;
}

void mem_free_block(void *p) {
        const size_t n_bytes = malloc_usable_size(p), class = n_bytes / 16;
        struct kept *k = &kept;
        struct block *b = p;

        discount(n_bytes);
        if (n_bytes > SMALL_BYTES_MAX || n_bytes > k->room_bytes || n_bytes != CLASS_BYTES(class)) {
                release(k, p, n_bytes);
                return;
        }
        assert(b->mark != mix(b, KEPT_MARK) || !kept_has(k, class, b)); /* I4 */
        b->mark = mix(b, KEPT_MARK);
        b->link = mix(b, (uintptr_t) k->small[class]);
        k->small[class] = b;
        k->room_bytes -= n_bytes;
}

char *mem_strdup(const char *s) {
        assert(s);

        return mem_dup(s, strlen(s) + 1);
}

char *mem_strndup(const char *s, size_t n) {
        size_t length;
        char *copy;

        assert(s || n == 0);

        length = n > 0 ? strnlen(s, n) : 0;
        copy = mem_alloc(length + 1);
        if (!copy)
                return NULL;

        if (length > 0)
                memcpy(copy, s, length);
        copy[length] = 0;
        return copy;
}

void *mem_dup(const void *p, size_t n_bytes) {
        void *copy;

        assert(p || n_bytes == 0);

        copy = mem_alloc(n_bytes);
        if (copy && n_bytes > 0)
                memcpy(copy, p, n_bytes);
        return copy;
}

char *mem_asprintf(const char *format, ...) {
        va_list ap;
        char *s;
        int n;

        assert(format);

        va_start(ap, format);
        n = vsnprintf(NULL, 0, format, ap);
        va_end(ap);
        if (n < 0)
                return NULL;

        s = mem_alloc((size_t) n + 1);
        if (!s)
                return NULL;

        va_start(ap, format);
        (void) vsnprintf(s, (size_t) n + 1, format, ap);
        va_end(ap);
        return s;
}

size_t mem_bytes(void) {
        return atomic_load_explicit(&n_bytes_held, memory_order_relaxed);
}

bool mem_fail_at(uint64_t n) {
        bool fired = atomic_exchange(&fail_fired, false);

        atomic_store(&fail_countdown, n);
        return fired;
}

void *mem_grow(void *p, size_t *n_allocated, size_t n_needed, size_t element_size) {
        size_t n, n_bytes;
        void *moved;

        assert(n_allocated);
        assert(element_size > 0);
        assert(p || *n_allocated == 0);

        if (__builtin_mul_overflow(*n_allocated, (size_t) 2, &n))
                n = n_needed;
        n = MAX(MAX(n, n_needed), GROW_BYTES_MIN / element_size);
        if (__builtin_mul_overflow(n, element_size, &n_bytes))
                return NULL;

        moved = mem_realloc(p, n_bytes);
        if (!moved)
                return NULL;

        *n_allocated = n;
        return moved;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "base/packed-map.h"

#include "base/alloc.h"

#define BLOCK_ITEMS 64u
#define CACHE_LINE_BYTES 64u
/* A map of up to this many items probably stays in the processor's cache. */
#define CACHED_ITEMS 10000u
/* The used part of a typical block of bare keys. */
#define PREFETCH_BYTES 896u

/* It is never empty. */
struct packed_block {
        struct packed_block *prev, *next;
        struct packed_key bound; /* its key in the index: lower keys belong to earlier blocks */
        size_t n;
        uint64_t words[];
};

struct index_item {
        struct packed_key bound;
        struct packed_block *block;
};

static void *item_at(const struct packed_map *m, struct packed_block *b, size_t i) {
        return (uint8_t *) b->words + i * m->item_size;
}

/* This and search() avoid branches, which cannot be predicted if the keys are hashes. */
static bool is_below(const struct packed_key *a, const struct packed_key *b) {
        return ((__uint128_t) a->major << 64 | a->minor) <
               ((__uint128_t) b->major << 64 | b->minor);
}

/* Returns the number of items in @b that are below @key. */
static size_t
search(const struct packed_map *m, struct packed_block *b, const struct packed_key *key) {
        const uint8_t *item = item_at(m, b, 0);
        size_t low = 0;

        for (size_t n = b->n; n > 1; n -= n / 2) {
                const size_t step = n / 2 * m->item_size;
                const size_t mask = -(size_t) is_below((const void *) (item + step), key);

                item += step & mask;
                low += n / 2 & mask;
        }
        return low + is_below((const void *) item, key);
}

void packed_map_init(struct packed_map *m, size_t item_size) {
        *m = (struct packed_map){ .item_size = item_size };
}

void packed_map_done(struct packed_map *m) {
        for (struct packed_block *b; (b = m->first); mem_free(b))
                m->first = b->next;
        if (m->index)
                packed_map_done(m->index);
        mem_free(m->index);
        packed_map_init(m, m->item_size);
}

/* Returns the block in which @key belongs, and its place there. The map must not be empty. */
static struct packed_block *
descend(const struct packed_map *m, const struct packed_key *key, size_t *ret_index) {
        struct packed_block *b = m->first;

        if (m->index && m->index->first) {
                size_t i;
                struct packed_block *parent = descend(m->index, key, &i);
                const struct index_item *items = item_at(m->index, parent, 0);

                i += i < parent->n && !is_below(key, &items[i].bound);
                b = i > 0 ? items[i - 1].block : items->block->prev;
                /* Otherwise each step of the search would wait for memory in turn. */
                for (size_t at = 0; m->n_items > CACHED_ITEMS && at < PREFETCH_BYTES;
                     at += CACHE_LINE_BYTES)
                        __builtin_prefetch((const uint8_t *) b + at);
        }
        *ret_index = search(m, b, key);
        return b;
}

/* Like descend(), but it first tries the last place and the next, because callers often append or iterate. */
static struct packed_block *
locate(const struct packed_map *m, const struct packed_key *key, size_t *ret_index) {
        struct packed_map *hints = (struct packed_map *) m;
        struct packed_block *b = m->recent;
        size_t i = m->recent_index;

        i += b && i < b->n && is_below(item_at(m, b, i), key);
        if (!b || i == 0 || i > b->n ||
            !((int) is_below(item_at(m, b, i - 1), key) &
              (i < b->n ? !is_below(item_at(m, b, i), key) : !b->next)))
                b = descend(m, key, &i);
        *ret_index = hints->recent_index = i;
        return hints->recent = b;
}

void *packed_map_from(const struct packed_map *m, struct packed_key key) {
        struct packed_block *b;
        size_t i;

        if (!m->first)
                return NULL;
        b = locate(m, &key, &i);
        return i < b->n ? item_at(m, b, i) : b->next ? b->next->words : NULL;
}

/* Adds a block after @prev, which is NULL if the map is empty. */
static struct packed_block *
block_new(struct packed_map *m, struct packed_block *prev, const void *items, size_t n) {
        struct packed_block *b = mem_alloc(sizeof(*b) + BLOCK_ITEMS * m->item_size);

        if (!b)
                return NULL;
        *b = (struct packed_block){ .prev = prev,
                                    .bound = *(const struct packed_key *) items,
                                    .n = n };
        memcpy(b->words, items, n * m->item_size);
        if (!prev)
                return m->first = b;

        if (!m->index && (m->index = new (struct packed_map, 1)))
                packed_map_init(m->index, sizeof(struct index_item));
        if (!m->index || !packed_map_insert(m->index, &(struct index_item){ b->bound, b }))
                return mem_free(b);
        b->next = prev->next;
        if (b->next)
                b->next->prev = b;
        return prev->next = b;
}

static void block_free(struct packed_map *m, struct packed_block *b) {
        /* If it is the first block, the next one takes that place and leaves the index. */
        const struct packed_block *indexed = b->prev ? b : b->next;

        if (indexed)
                packed_map_remove(m->index, indexed->bound);
        *(b->prev ? &b->prev->next : &m->first) = b->next;
        if (b->next)
                b->next->prev = b->prev;
        m->recent = mem_free(b);
}

void *packed_map_insert(struct packed_map *m, const void *item) {
        size_t i = 0;
        struct packed_block *b = m->first ? locate(m, item, &i) : NULL;

        /* Ascending keys fill their blocks completely. */
        if (!b || (i == BLOCK_ITEMS && !b->next)) {
                b = block_new(m, b, item, 1);
                m->n_items += b != NULL;
                return b ? b->words : NULL;
        }
        if (i < b->n && !is_below(item, item_at(m, b, i)))
                return memcpy(item_at(m, b, i), item, m->item_size);
        if (b->n == BLOCK_ITEMS) {
                struct packed_block *upper =
                        block_new(m, b, item_at(m, b, BLOCK_ITEMS / 2), BLOCK_ITEMS / 2);

                if (!upper)
                        return NULL;
                b->n = BLOCK_ITEMS / 2;
                if (i > b->n) {
                        i -= b->n;
                        b = upper;
                }
        }
        memmove(item_at(m, b, i + 1), item_at(m, b, i), (b->n++ - i) * m->item_size);
        m->n_items++;
        return memcpy(item_at(m, b, i), item, m->item_size);
}

static bool merge(struct packed_map *m, struct packed_block *b, struct packed_block *next) {
        if (!b || !next || b->n + next->n > BLOCK_ITEMS / 4 * 3)
                return false;
        memcpy(item_at(m, b, b->n), next->words, next->n * m->item_size);
        b->n += next->n;
        block_free(m, next);
        return true;
}

void packed_map_remove(struct packed_map *m, struct packed_key key) {
        size_t i;
        struct packed_block *b = locate(m, &key, &i);

        if (i == b->n) { /* the caller has lowered the key of a block's first item */
                b = b->next;
                i = 0;
        }
        assert(b && memcmp(&key, item_at(m, b, i), sizeof(key)) == 0);

        memmove(item_at(m, b, i), item_at(m, b, i + 1), (--b->n - i) * m->item_size);
        m->n_items--;
        if (b->n == 0)
                block_free(m, b);
        else if (b->n < BLOCK_ITEMS / 2 && !merge(m, b->prev, b))
                (void) merge(m, b, b->next);
}

/* SPDX-License-Identifier: Apache-2.0 */
/*
 *  I1  Chunks do not overlap; base and end are multiples of CHUNK_OFFSETS.
 *  I2  A chunk with bits is one CHUNK_OFFSETS long, and has some, not all; one without is full, and
 *      touches no other full one.
 */
#include "state/groups/offsets.h"

#include "base/alloc.h"

#define CHUNK_WORDS 8u
#define CHUNK_OFFSETS (CHUNK_WORDS * 64u)

struct offsets_chunk {
        struct map_node by_base;
        uint64_t base;
        uint64_t end;
        uint64_t words[CHUNK_WORDS]; /* all ones where it is full */
};

static int chunk_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct offsets_chunk, by_base)->base);
}

static struct offsets_chunk *chunk_of(struct map_node *n) {
        return n ? CONTAINER_OF(n, struct offsets_chunk, by_base) : NULL;
}

static bool chunk_is_full(const struct offsets_chunk *c) {
        for (unsigned i = 0; i < CHUNK_WORDS; i++)
                if (c->words[i] != UINT64_MAX)
                        return false;
        return true;
}

static void chunk_free(struct offsets *o, struct offsets_chunk *c) {
        if (o->last == c)
                o->last = NULL;
        map_remove(&o->chunks, &c->by_base);
        mem_free(c);
}

void offsets_init(struct offsets *o) {
        assert(o);

        *o = (struct offsets){};
        map_init(&o->chunks, chunk_compare);
}

void offsets_done(struct offsets *o) {
        assert(o);

        MAP_FOREACH(&o->chunks, n)
                chunk_free(o, chunk_of(n));
}

static uint64_t base_of(uint64_t offset) {
        return offset - offset % CHUNK_OFFSETS;
}

/* The one that holds @offset; NULL: there is none. */
static struct offsets_chunk *chunk_find(struct offsets *o, uint64_t offset) {
        struct offsets_chunk *c = o->last;

        if (c && offset >= c->base && offset < c->end)
                return c;
        c = chunk_of(map_find_le(&o->chunks, &offset));
        if (!c || offset >= c->end)
                return NULL;
        o->last = c;
        return c;
}

static struct offsets_chunk *chunk_new(struct offsets *o, uint64_t base, uint64_t end) {
        struct offsets_chunk *c = new0(struct offsets_chunk, 1);

        if (!c)
                return NULL;
        c->base = base;
        c->end = end;
        (void) map_insert(&o->chunks, &c->base, &c->by_base, NULL); /* I1: looked before */
        o->last = c;
        return c;
}

/* The bits of word @i of the chunk at @base that stand for what of @first..@last lies there. */
static uint64_t word_mask(uint64_t base, unsigned i, uint64_t first, uint64_t last) {
        uint64_t begin = base + i * 64u, mask = UINT64_MAX;

        if (last < begin || first > begin + 63)
                return 0;
        if (first > begin)
                mask &= UINT64_MAX << (first - begin);
        if (last < begin + 63)
                mask &= UINT64_MAX >> (begin + 63 - last);
        return mask;
}

/* All from @base up to @end is in it from now on (I2). */
static int offsets_fill(struct offsets *o, uint64_t base, uint64_t end) {
        struct offsets_chunk *c;
        uint64_t before = base - 1;

        c = base > 0 ? chunk_find(o, before) : NULL;
        if (c && chunk_is_full(c))
                base = c->base;
        c = chunk_find(o, end);
        if (c && chunk_is_full(c))
                end = c->end;

        /* What is there becomes it, so that nothing can fail half-way. */
        c = chunk_of(map_find_ge(&o->chunks, &base));
        if (!c || c->base >= end) {
                c = chunk_new(o, base, end);
                if (!c)
                        return -ENOMEM;
        } else {
                struct map_node *n;

                while ((n = map_next(&c->by_base)) && chunk_of(n)->base < end)
                        chunk_free(o, chunk_of(n));
                map_remove(&o->chunks, &c->by_base);
                c->base = base;
                c->end = end;
                (void) map_insert(&o->chunks, &c->base, &c->by_base, NULL); /* removed above */
        }
        memset(c->words, 0xff, sizeof(c->words));
        return 0;
}

/* Within one chunk, which is not full. */
static int offsets_add_bits(struct offsets *o, uint64_t first, uint64_t last) {
        uint64_t base = base_of(first);
        struct offsets_chunk *c = chunk_find(o, first);

        if (!c)
                c = chunk_new(o, base, base + CHUNK_OFFSETS);
        if (!c)
                return -ENOMEM;

        for (unsigned i = (unsigned) (first - base) / 64; i <= (unsigned) (last - base) / 64; i++)
                c->words[i] |= word_mask(base, i, first, last);
        return chunk_is_full(c) ? offsets_fill(o, base, base + CHUNK_OFFSETS) : 0;
}

int offsets_add(struct offsets *o, uint64_t first, uint64_t last) {
        int r = 0;

        assert(o);
        assert(first <= last);
        assert(last <= (uint64_t) INT64_MAX);

        while (r >= 0 && first <= last) {
                const struct offsets_chunk *c = chunk_find(o, first);
                uint64_t end = base_of(first) + CHUNK_OFFSETS;

                if (c && chunk_is_full(c))
                        end = c->end;
                else if (first == base_of(first) && last >= end - 1) {
                        end = base_of(last + 1);
                        r = offsets_fill(o, first, end);
                } else
                        r = offsets_add_bits(o, first, MIN(last, end - 1));
                first = end;
        }
        return r;
}

uint64_t offsets_word(struct offsets *o, uint64_t offset) {
        const struct offsets_chunk *c = chunk_find(o, offset);

        return c ? c->words[offset % CHUNK_OFFSETS / 64] : 0;
}

int offsets_add_word(struct offsets *o, uint64_t offset, uint64_t bits) {
        const uint64_t base = base_of(offset);
        struct offsets_chunk *c;

        if ((bits & ~offsets_word(o, offset)) == 0)
                return 0;
        c = chunk_find(o, offset) ?: chunk_new(o, base, base + CHUNK_OFFSETS);
        if (!c)
                return -ENOMEM;

        c->words[offset % CHUNK_OFFSETS / 64] |= bits;
        return chunk_is_full(c) ? offsets_fill(o, base, base + CHUNK_OFFSETS) : 0;
}

int offsets_add_all(struct offsets *o, const struct offsets *other) {
        int r = 0;

        MAP_FOREACH(&other->chunks, n) {
                const struct offsets_chunk *c = chunk_of(n);

                if (r >= 0 && chunk_is_full(c))
                        r = offsets_add(o, c->base, c->end - 1);
                for (unsigned i = 0; r >= 0 && i < CHUNK_WORDS; i++)
                        r = offsets_add_word(o, c->base + (uint64_t) i * 64, c->words[i]);
        }
        return r;
}

/* Returns the chunk that holds @offset, or else the next one. */
static struct offsets_chunk *chunk_from(struct offsets *o, uint64_t offset) {
        struct offsets_chunk *c = chunk_find(o, offset);

        return c ? c : chunk_of(map_find_ge(&o->chunks, &offset));
}

/* Makes @at a boundary between chunks. The caller restores I2. */
static int offsets_split(struct offsets *o, uint64_t at) {
        struct offsets_chunk *c = chunk_find(o, at), *upper;

        if (!c || c->base == at)
                return 0;
        upper = chunk_new(o, at, c->end);
        if (!upper)
                return -ENOMEM;
        memset(upper->words, 0xff, sizeof(upper->words));
        c->end = at;
        return 0;
}

int offsets_remove(struct offsets *o, uint64_t first, uint64_t last) {
        assert(first <= last);
        assert(last <= (uint64_t) INT64_MAX);

        if (o->chunks.n_nodes == 0)
                return 0;

        if (first / 64 == last / 64) {
                const uint64_t mask = word_mask(first - first % 64, 0, first, last);
                struct offsets_chunk *c = chunk_find(o, first);
                uint64_t *word = c ? c->words + first % CHUNK_OFFSETS / 64 : NULL;

                if (!word || (*word & mask) == 0)
                        return 0;
                /* The usual short range neither splits its chunk nor empties it. */
                if (c->end - c->base == CHUNK_OFFSETS && (*word & ~mask) != 0) {
                        *word &= ~mask;
                        return 0;
                }
        }

        /* Afterward, a chunk that loses only a part of its offsets is one CHUNK_OFFSETS long. */
        if (offsets_split(o, base_of(first)) < 0 ||
            offsets_split(o, base_of(first) + CHUNK_OFFSETS) < 0 ||
            offsets_split(o, base_of(last)) < 0 ||
            offsets_split(o, base_of(last) + CHUNK_OFFSETS) < 0)
                return -ENOMEM;

        for (struct offsets_chunk *c = chunk_from(o, first), *next; c && c->base <= last;
             c = next) {
                uint64_t rest = 0;

                next = chunk_of(map_next(&c->by_base));
                for (unsigned i = 0; i < CHUNK_WORDS; i++) {
                        c->words[i] &= ~word_mask(c->base, i, first, last);
                        rest |= c->words[i];
                }
                if (rest == 0)
                        chunk_free(o, c);
        }
        return 0;
}

uint64_t offsets_count_common(struct offsets *a, struct offsets *b, uint64_t first, uint64_t last) {
        uint64_t n = 0;

        for (struct offsets_chunk *c = chunk_from(a, first); c && c->base <= last;
             c = chunk_of(map_next(&c->by_base))) {
                const struct offsets_chunk *d = chunk_find(b, c->base);

                if (chunk_is_full(c))
                        n += offsets_count(b, MAX(first, c->base), MIN(last, c->end - 1));
                else
                        for (unsigned i = 0; d && i < CHUNK_WORDS; i++)
                                n += (uint64_t) __builtin_popcountll(
                                        c->words[i] & d->words[i] &
                                        word_mask(c->base, i, first, last));
        }
        return n;
}

bool offsets_has(struct offsets *o, uint64_t offset) {
        const struct offsets_chunk *c = chunk_find(o, offset);

        /* Of a full one every word is all ones, so it does not matter which is looked at. */
        return c && (c->words[offset % CHUNK_OFFSETS / 64] >> (offset % 64) & 1);
}

uint64_t offsets_count(struct offsets *o, uint64_t first, uint64_t last) {
        struct offsets_chunk *c;
        uint64_t n = 0;

        if (o->chunks.n_nodes == 0)
                return 0;
        c = chunk_find(o, first);
        if (!c)
                c = chunk_of(map_find_ge(&o->chunks, &first));
        for (; c && c->base <= last; c = chunk_of(map_next(&c->by_base))) {
                const unsigned from = first > c->base ? (unsigned) (first - c->base) / 64 : 0;

                if (chunk_is_full(c)) {
                        n += MIN(last, c->end - 1) - MAX(first, c->base) + 1;
                        continue;
                }
                for (unsigned i = from; i < CHUNK_WORDS && c->base + i * 64u <= last; i++)
                        n += (uint64_t) __builtin_popcountll(c->words[i] &
                                                             word_mask(c->base, i, first, last));
        }
        return n;
}

uint64_t offsets_next_gap(struct offsets *o, uint64_t offset) {
        for (;;) {
                const struct offsets_chunk *c = chunk_find(o, offset);

                if (!c)
                        return offset;
                if (!chunk_is_full(c))
                        for (unsigned i = (unsigned) (offset - c->base) / 64; i < CHUNK_WORDS;
                             i++) {
                                uint64_t gaps = ~c->words[i] &
                                                word_mask(c->base, i, offset, UINT64_MAX - 1);

                                if (gaps != 0)
                                        return c->base + i * 64u + (uint64_t) __builtin_ctzll(gaps);
                        }
                offset = c->end;
        }
}

uint64_t offsets_next(struct offsets *o, uint64_t offset) {
        struct offsets_chunk *c = chunk_find(o, offset);

        if (!c)
                c = chunk_of(map_find_ge(&o->chunks, &offset));
        for (; c; c = chunk_of(map_next(&c->by_base))) {
                if (chunk_is_full(c))
                        return MAX(offset, c->base);
                for (unsigned i = 0; i < CHUNK_WORDS; i++) {
                        uint64_t bits = c->words[i] & word_mask(c->base, i, offset, UINT64_MAX - 1);

                        if (bits != 0)
                                return c->base + i * 64u + (uint64_t) __builtin_ctzll(bits);
                }
        }
        return UINT64_MAX;
}

uint64_t offsets_nth_gap(struct offsets *o, uint64_t offset, uint64_t n) {
        assert(n > 0);

        for (;;) {
                uint64_t begin = offsets_next_gap(o, offset), end = offsets_next(o, begin);

                if (end - begin >= n)
                        return begin + n - 1;
                n -= end - begin;
                offset = end;
        }
}

void offsets_drop(struct offsets *o, uint64_t below) {
        struct offsets_chunk *c;

        while ((c = chunk_of(map_first(&o->chunks))) && c->end <= below)
                chunk_free(o, c);
}

/* Return: whether there is a run from @from on. */
static bool next_run(struct offsets *o, uint64_t from, uint64_t *ret_first, uint64_t *ret_end) {
        *ret_first = offsets_next(o, from);
        if (*ret_first == UINT64_MAX)
                return false;
        *ret_end = offsets_next_gap(o, *ret_first);
        return true;
}

void offsets_encode(struct offsets *o, uint64_t base, struct byte_writer *w) {
        uint64_t n_runs = 0, first, end;

        for (uint64_t at = base; next_run(o, at, &first, &end); at = end)
                n_runs++;
        byte_writer_uleb(w, n_runs);
        for (uint64_t at = base; next_run(o, at, &first, &end); at = end) {
                byte_writer_uleb(w, first - at);
                byte_writer_uleb(w, end - first - 1);
        }
}

int offsets_decode(struct offsets *o, uint64_t base, uint64_t end, struct byte_reader *b) {
        uint64_t n_runs = byte_reader_uleb(b);

        for (uint64_t i = 0; i < n_runs && !b->failed; i++) {
                uint64_t gap = byte_reader_uleb(b), more = byte_reader_uleb(b);

                if (b->failed || (i > 0 && gap == 0) || gap >= end - base ||
                    more >= end - base - gap)
                        return -EBADMSG;
                if (offsets_add(o, base + gap, base + gap + more) < 0)
                        return -ENOMEM;
                base += gap + more + 1;
        }
        return b->failed ? -EBADMSG : 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "log/store/key-map.h"

#include "base/alloc.h"
#include "base/bytes.h"

#define ENTRY_HEAD_BYTES 8u
#define SLOTS_MIN 16u
#define PREFETCH_KEYS 32u
#define SLOTS_PER_LINE 8u

void key_map_done(struct key_map *m) {
        mem_free(m->slots);
        mem_free(m->entries);
        *m = (struct key_map){ .max_bytes = m->max_bytes, .seed = m->seed };
}

size_t key_map_spare_bytes(const struct key_map *m) {
        const size_t n_bytes = m->allocated_bytes + m->n_slots * sizeof(*m->slots);

        return m->max_bytes - MIN(m->max_bytes, n_bytes);
}

struct key_scope key_map_scope(const struct key_map *m) {
        return (struct key_scope){ m->entries_bytes, m->entries_bytes };
}

static uint64_t fold(uint64_t x) {
        const __uint128_t product = (__uint128_t) x * UINT64_C(0x9e3779b97f4a7c15);

        return (uint64_t) product ^ (uint64_t) (product >> 64U);
}

static uint32_t
hash_of(const struct key_map *m, const struct key_scope *scope, const uint8_t *key, size_t n) {
        uint64_t h = fold(m->seed ^ ((uint64_t) scope->begin << 32U) ^ n), rest = 0;

        for (; n >= 8; key += 8, n -= 8)
                h = fold(h ^ le64_load(key)) + m->seed;
        for (size_t i = 0; i < n; i++)
                rest = rest << 8U | key[i];
        return (uint32_t) (fold(fold(h ^ rest)) >> 32U);
}

static uint8_t *entry_of(const struct key_map *m, uint64_t slot) {
        return m->entries + (uint32_t) slot - 1;
}

/* Returns the slot of the key, or the free slot where it belongs. */
static uint64_t *find(const struct key_map *m,
                      const struct key_scope *scope,
                      uint32_t hash,
                      const uint8_t *key,
                      size_t n) {
        for (size_t i = hash;; i++) {
                uint64_t *slot = m->slots + (i & (m->n_slots - 1));
                const size_t pos = (uint32_t) *slot;

                if (*slot == 0 || (*slot >> 32U == hash && pos > scope->begin &&
                                   pos <= scope->end && le32_load(entry_of(m, *slot) + 4) == n &&
                                   memcmp(entry_of(m, *slot) + ENTRY_HEAD_BYTES, key, n) == 0))
                        return slot;
        }
}

static int grow_slots(struct key_map *m, size_t n_slots) {
        uint64_t *slots = new0(uint64_t, n_slots);

        if (!slots)
                return -ENOMEM;

        for (size_t i = 0; i < m->n_slots; i++) {
                size_t to = m->slots[i] >> 32U;

                if (m->slots[i] == 0)
                        continue;
                while (slots[to & (n_slots - 1)] != 0)
                        to++;
                slots[to & (n_slots - 1)] = m->slots[i];
        }
        mem_free(m->slots);
        m->slots = slots;
        m->n_slots = n_slots;
        return 0;
}

/* Makes room for one more entry. The table is at most three quarters full. */
static int reserve(struct key_map *m, size_t entry_bytes) {
        const bool must_grow = (m->n_keys + 1) * 4 > m->n_slots * 3;
        const size_t n_slots = must_grow ? MAX(2 * m->n_slots, (size_t) SLOTS_MIN) : m->n_slots;
        const size_t slots_bytes = (n_slots + (must_grow ? m->n_slots : 0)) * sizeof(*m->slots);
        const size_t room_bytes = m->max_bytes - MIN(m->max_bytes, slots_bytes);
        const size_t needed_bytes = m->entries_bytes + entry_bytes;

        if (m->n_keys > 0 && needed_bytes > room_bytes)
                return -ENOBUFS;

        if (needed_bytes > m->allocated_bytes || (must_grow && m->allocated_bytes > room_bytes)) {
                const size_t n = MAX(MIN(2 * needed_bytes, room_bytes), needed_bytes);
                uint8_t *entries = mem_realloc(m->entries, n);

                if (!entries)
                        return -ENOMEM;
                m->entries = entries;
                m->allocated_bytes = n;
        }
        return must_grow ? grow_slots(m, n_slots) : 0;
}

int key_map_put(
        struct key_map *m, struct key_scope *scope, const uint8_t *key, size_t n, uint32_t value) {
        const uint32_t hash = hash_of(m, scope, key, n);
        uint64_t *slot = m->n_slots > 0 ? find(m, scope, hash, key, n) : NULL;

        assert(scope->end == m->entries_bytes);

        if (!slot || *slot == 0) {
                const int r = reserve(m, ENTRY_HEAD_BYTES + n);

                if (r < 0)
                        return r;
                slot = find(m, scope, hash, key, n);
                *slot = (uint64_t) hash << 32U | (m->entries_bytes + 1);
                le32_store(entry_of(m, *slot) + 4, (uint32_t) n);
                memcpy(entry_of(m, *slot) + ENTRY_HEAD_BYTES, key, n);
                scope->end = m->entries_bytes += ENTRY_HEAD_BYTES + n;
                m->n_keys++;
        }
        le32_store(entry_of(m, *slot), value);
        return 0;
}

static void prefetch_entry(const struct key_map *m, uint32_t hash) {
        for (size_t i = 0; i < SLOTS_PER_LINE; i++) {
                const uint64_t slot = m->slots[(hash + i) & (m->n_slots - 1)];

                if (slot == 0)
                        return;
                if (slot >> 32U == hash) {
                        __builtin_prefetch(entry_of(m, slot));
                        return;
                }
        }
}

void key_map_prefetch(const struct key_map *m,
                      const struct key_scope *scope,
                      const struct batch_iterator *records) {
        struct batch_iterator it = *records;
        uint32_t hashes[PREFETCH_KEYS];
        struct record record;

        for (size_t n = PREFETCH_KEYS; n == PREFETCH_KEYS && m->n_slots > 0;) {
                for (n = 0; n < PREFETCH_KEYS && batch_iterator_next(&it, &record) > 0; n++) {
                        hashes[n] = hash_of(m, scope, record.key, record.key_size);
                        __builtin_prefetch(m->slots + (hashes[n] & (m->n_slots - 1)));
                }
                for (size_t i = 0; i < n; i++)
                        prefetch_entry(m, hashes[i]);
        }
}

bool key_map_get(const struct key_map *m,
                 const struct key_scope *scope,
                 const uint8_t *key,
                 size_t n,
                 uint32_t *ret) {
        const uint64_t slot =
                scope->begin == scope->end ? 0 : *find(m, scope, hash_of(m, scope, key, n), key, n);

        if (slot != 0)
                *ret = le32_load(entry_of(m, slot));
        return slot != 0;
}

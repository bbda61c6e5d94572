/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Maps message keys to numbers within a memory limit, for key compaction. It stores and compares whole keys,
 * so a hash collision costs time but can never make one key pass for another.
 *
 * Keys belong to a scope, which is one partition. Scopes are filled one after the other.
 */

#include "batch/batch.h"

/* Zero-initialize it and set .max_bytes, which must be below 4 GiB, and .seed, which should be random. */
struct key_map {
        size_t max_bytes;
        uint64_t seed;

        uint64_t *slots; /* 32 bits of the hash, and the entry's position + 1; 0: free */
        size_t n_slots, n_keys;
        uint8_t *entries; /* each: value (4), key size (4), key */
        size_t entries_bytes, allocated_bytes;
};

/* The positions of a scope's entries. */
struct key_scope {
        size_t begin, end;
};

void key_map_done(struct key_map *m);
/* The part of max_bytes that is not allocated. */
size_t key_map_spare_bytes(const struct key_map *m);
/* Begins a scope. No key may be added to an earlier one afterwards. */
struct key_scope key_map_scope(const struct key_map *m);
/* Sets the value of a key. The map accepts its first key whatever its size.
 * Return: 0; -ENOBUFS the key is new and the map is full; -ENOMEM. */
int key_map_put(
        struct key_map *m, struct key_scope *scope, const uint8_t *key, size_t n, uint32_t value);
/* Loads what the keys of the remaining records will need into the processor's cache. The cache misses then
 * overlap, which makes the lookups several times faster. */
void key_map_prefetch(const struct key_map *m,
                      const struct key_scope *scope,
                      const struct batch_iterator *records);
bool key_map_get(const struct key_map *m,
                 const struct key_scope *scope,
                 const uint8_t *key,
                 size_t n,
                 uint32_t *ret);

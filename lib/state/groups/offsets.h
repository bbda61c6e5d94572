/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A set of offsets: what of a partition a group is done with, above the first that it is not. Where it
 * is scattered it costs a bit for each offset, 128 bytes for every 512 that hold one; where it is dense,
 * 128 bytes for a run of any length.
 */

#include "base/bytes.h"
#include "base/map.h"

struct offsets_chunk;

struct offsets {
        struct map chunks;
        struct offsets_chunk *last; /* that was looked at: the next one is mostly the same */
};

void offsets_init(struct offsets *o);
void offsets_done(struct offsets *o);

/* Puts @first..@last into it, which are below 2^63. Return: 0; -ENOMEM, a part of them may be in it. */
int offsets_add(struct offsets *o, uint64_t first, uint64_t last);
/* Adds every offset of @other. Returns 0 or -ENOMEM. */
int offsets_add_all(struct offsets *o, const struct offsets *other);
/* A word is the 64 offsets from a multiple of 64 on, the lowest in bit 0. @offset is any of them. */
uint64_t offsets_word(struct offsets *o, uint64_t offset);
/* Returns 0 or -ENOMEM. */
int offsets_add_word(struct offsets *o, uint64_t offset, uint64_t bits);
/* Takes @first..@last out of it. Return: 0; -ENOMEM, a part of them may remain. */
int offsets_remove(struct offsets *o, uint64_t first, uint64_t last);
bool offsets_has(struct offsets *o, uint64_t offset);
/* How many of @first..@last are in it. */
uint64_t offsets_count(struct offsets *o, uint64_t first, uint64_t last);
/* How many of @first..@last are in both. */
uint64_t offsets_count_common(struct offsets *a, struct offsets *b, uint64_t first, uint64_t last);
/* The first from @offset on that is not in it. */
uint64_t offsets_next_gap(struct offsets *o, uint64_t offset);
/* The first from @offset on that is in it; UINT64_MAX: none. */
uint64_t offsets_next(struct offsets *o, uint64_t offset);
/* The @n-th from @offset on, counted from 1, that is not in it. */
uint64_t offsets_nth_gap(struct offsets *o, uint64_t offset, uint64_t n);
/* Nobody asks for what is below any more: gives memory back. */
void offsets_drop(struct offsets *o, uint64_t below);

/* As runs from @base on: how many, and for each the gap before it and its length less one. */
void offsets_encode(struct offsets *o, uint64_t base, struct byte_writer *w);
/* Into an empty one. @end: none is there from it on. Return: 0; -EBADMSG; -ENOMEM. */
int offsets_decode(struct offsets *o, uint64_t base, uint64_t end, struct byte_reader *b);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The end of a shard's log in memory: entries from the moment that they are handed to the log, by
 * proposal or by arrival, until they are applied and no follower that keeps up needs them. What is
 * older is read from the log.
 *
 * On its way to another node an entry is what entry_encode() writes with salt 0 (ENTRY_SALT_WIRE):
 * the front in a small buffer of its own, made when it is first sent; the batches shared as they
 * are.
 *
 * Invariants
 *  I1  The indices are dense and ascending; the terms do not go back.
 *  I2  n_bytes is what its entries take, fronts and batches. It is the owner's to keep it within
 *      limits.
 */

#include "drmqd/core/shard/proposal.h"

#define ENTRY_SALT_WIRE 0u

struct tail {
        struct proposal **ring;
        size_t n_allocated; /* of @ring, a power of 2; or 0 */
        size_t first;       /* its place in the ring */
        size_t n;
        uint64_t first_index; /* where n > 0 */
        size_t n_bytes;
};

void tail_init(struct tail *t);
void tail_done(struct tail *t);

/* The indices of what there is; 0 where it is empty. */
uint64_t tail_first_index(const struct tail *t);
uint64_t tail_last_index(const struct tail *t);
/* NULL: it is not there. */
struct proposal *tail_get(const struct tail *t, uint64_t index);

/* Room for one more. Return: 0; -ENOMEM. */
int tail_reserve(struct tail *t);
/* Takes @p: the next index, or any where the tail is empty. Room was reserved. */
void tail_push(struct tail *t, struct proposal *p);
/* Frees all up to, and with, @index. */
void tail_drop(struct tail *t, uint64_t index);
/* Frees all behind @index. */
void tail_truncate(struct tail *t, uint64_t index);

/* Entries as they are sent. */
struct wire {
        struct slice *slices; /* each with a reference */
        size_t n;
        size_t n_allocated;
        size_t n_bytes;
        uint64_t last_index; /* of what is in it; as it was asked for: nothing is */
};

void wire_init(struct wire *w);
void wire_done(struct wire *w);
/* One more piece; takes the reference on success. Return: 0; -ENOMEM. */
int wire_add(struct wire *w, struct slice s);

/**
 * tail_gather() - entries to be sent
 * @from_index: the first, which is there
 * @to_index: the last
 * @max_bytes: past it no further one is taken; the first always is
 * @w: empty; shares
 *
 * Return: 0; -ENOMEM: what is in @w is whole entries all the same.
 */
int tail_gather(
        struct tail *t, uint64_t from_index, uint64_t to_index, size_t max_bytes, struct wire *w);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Repairs a pack of the store. A cleaner task copies its intact batches to a new pack, and fetches the
 * others from the other replicas by partition and offset. A replica serves them from its store or from its
 * Raft log, so the replicas need not have the same files.
 *
 *  I1  A range that no replica supplies stays a lost range. It never counts as removed.
 *  I2  Batches come only from a replica whose compaction allows it (store_partition_may_mix()), so a
 *      deleted key cannot come back.
 *  I3  The old pack stays unless the new one is better.
 */

#include "drmqd/core/conn/request.h"
#include "log/store/pack.h"

struct refill;
struct range_reads;

/**
 * refill_begin() - replace a pack by a repaired copy
 * @pack: shared; NULL: only write the manifest again
 * @on_done: called once, never within this call; the refill is freed after it. @r: 0 nothing is missing;
 *         -ENODATA every other replica has responded that it lacks the rest; -EHOSTDOWN all have that are up;
 *         another error: try again later
 *
 * Return: 0; -ENOMEM.
 */
int refill_begin(struct broker *b,
                 struct shard *s,
                 struct pack *pack,
                 void (*on_done)(void *userdata, int r),
                 void *userdata,
                 struct refill **ret);
/* on_done() will not be called. Returns NULL. */
struct refill *refill_cancel(struct refill *f);

/* ---- Serving other replicas (range-read.c) ---- */

int range_reads_new(struct range_reads **ret);
struct range_reads *range_reads_free(struct range_reads *all);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Empty batches that stand for messages that are lost: offsets go on over them, readers find
 * nothing in them. Such a batch is a header that says "no records" and how many offsets it takes.
 */

#include "batch/batch-format.h"

/* The most that one can stand for. */
#define FILLER_MESSAGES_MAX ((uint64_t) INT32_MAX)

/* @n: 1 to FILLER_MESSAGES_MAX. */
void filler_make(uint8_t p[static BATCH_HEADER_BYTES], uint64_t n);

/* A filler with one record, for clients that cannot pass an empty batch. */
#define FILLER_RECORD_BYTES (BATCH_HEADER_BYTES + 17u)

/* Makes the control batch that follows a transaction in each of its partitions. */
void marker_make(uint8_t p[static FILLER_RECORD_BYTES],
                 int64_t producer_id,
                 int16_t epoch,
                 bool is_commit,
                 int64_t time_ms);
/* @p: a control batch of @n bytes. */
bool marker_is_commit(const uint8_t *p, size_t n);
/* Makes a control batch with a commit marker at @offset. It ends no transaction. */
void filler_make_marker(uint8_t p[static FILLER_RECORD_BYTES], int64_t offset);
/* Makes a batch that ends at @last, and whose only record is just before @first, where a client that has
 * asked for @first skips it. */
void filler_make_skipped(uint8_t p[static FILLER_RECORD_BYTES], int64_t first, int64_t last);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Removes records from a batch, for key compaction. The result keeps the batch's offset range, producer and
 * sequence, and the remaining records keep their bytes, so the batch has gaps inside.
 */

#include "batch/batch.h"

struct batch_selector {
        /* Optional: sees the records once before keeps() is called for them. */
        void (*prepare)(void *userdata, const struct batch_iterator *records);
        bool (*keeps)(void *userdata, const struct record *record);
        void *userdata;
};

/* Like batch_iterator_init(), but also decodes all records once, so that the iterator cannot fail.
 * Return: 0; -EBADMSG the batch cannot be decoded, for whatever reason; -ENOMEM. */
int batch_iterator_init_checked(struct batch_iterator *it,
                                const struct batch_view *v,
                                struct codec_context *context);

/* Returns 1 and a new batch with the records that @selector keeps. It has the same codec, unless that would
 * make it larger. If no record is left, @ret is empty.
 * Return: 1; 0 all records stay; -EBADMSG the batch cannot be decoded; -ENOMEM. */
int batch_filter(const struct batch_view *v,
                 struct codec_context *context,
                 const struct batch_selector *selector,
                 struct slice *ret);

/* Makes a batch of the records after the first @n offsets of @v, which has more than @n. The new batch begins @n offsets
 * later. If no record is left, @ret is empty.
 * Return: 0; -EBADMSG the batch cannot be decoded; -ENOMEM. */
int batch_cut_front(const struct batch_view *v, int32_t n, struct slice *ret);

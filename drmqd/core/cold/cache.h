/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Caches byte ranges of objects in memory. A struct cold_file reads from the cache and never blocks: if bytes
 * are missing, it starts their download and fails, and the caller tries again when it is woken. Sequential
 * readers get larger requests, several of them in parallel. Everything runs on the event loop, except the
 * requests themselves.
 *
 *  I1  The ranges of an object do not overlap.
 *  I2  Batches and rows have separate limits, so a read that needs both cannot displace its own bytes. Ranges
 *      count from when they are queued. Batches exceed their limit by at most one read.
 *  I3  A downloaded range is not displaced before its reader has had time to return.
 *  I4  A range that nobody reads is freed within seconds. Purged messages therefore leave the cache too.
 */

#include "io/bucket.h"

#define COLD_CACHE_BYTES_DEFAULT (UINT64_C(32) << 20)

struct broker;
struct cold_cache;

struct cold_cache_status {
        uint64_t cached_bytes;
        uint64_t n_requests, n_bytes, n_failures; /* since the start */
        const char *error_text; /* why the latest download failed, or NULL; borrowed */
};

/* Embedded in its owner. Zero-initialized, it is not waiting. */
struct cold_waiter {
        struct list link;
        void (*on_wake)(struct cold_waiter *w);
        usec_t due_usec; /* when its owner stops waiting; 0: it has not begun */
};

enum cold_region {
        COLD_BATCHES,
        COLD_ROWS,
        _COLD_REGION_MAX,
};

/* An object, for the duration of one read. It may be on the stack. */
struct cold_file {
        struct cold_cache *cache;
        uint64_t id; /* of the pack */
        const char *key;
        /* Where each region of the object is, and the part of it that belongs to the partition. */
        struct cold_span {
                uint64_t first, end;
        } whole[_COLD_REGION_MAX], own[_COLD_REGION_MAX];
        /* After IO_BUCKET_FAILED: why this object's own download failed, if it has been tried. */
        enum io_bucket_cause cause;

        struct io io;
        struct io_file file;
};

/* Return: 0; -ENOMEM. */
int cold_cache_new(struct broker *b, struct cold_cache **ret);
struct cold_cache *cold_cache_free(struct cold_cache *c);
/* 0 selects COLD_CACHE_BYTES_DEFAULT. The sizes of requests and of read-ahead follow from the limit. */
void cold_cache_set_limit(struct cold_cache *c, uint64_t limit_bytes);
void cold_cache_status(const struct cold_cache *c, struct cold_cache_status *ret);
/* Frees the downloaded ranges of an object, so that the next read goes to the bucket. */
void cold_cache_drop(struct cold_cache *c, uint64_t id);

/* Returns a struct io on which any path opens the object. Its reads fail with -EREMOTE while a download is
 * pending, and with IO_BUCKET_FAILED if that download has failed before or the bucket seems to be down. */
struct io *cold_file_io(struct cold_file *f);

/* Calls @on_wake once, after the next download, and at the latest after a tenth of a second. */
void cold_cache_wait(struct cold_cache *c,
                     struct cold_waiter *w,
                     void (*on_wake)(struct cold_waiter *w));
void cold_waiter_cancel(struct cold_waiter *w);

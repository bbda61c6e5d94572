/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The bucket that --from-bucket names. The functions log their errors. */

#include "catalog/catalog.h"

/* Zero-initialize it. */
struct from_bucket {
        struct io_bucket *bucket; /* NULL: there is none */
        struct cold_marker marker;
        struct io_bucket_error error;
};

/* Checks that the cluster of @data_dir owns the bucket. Does nothing if @url is NULL or "none". */
int from_bucket_open(struct from_bucket *b, const char *url, struct io *io, const char *data_dir);
void from_bucket_done(struct from_bucket *b);
/* Returns what catalog_load() does. Call catalog_done() in any case. */
int from_bucket_load(struct from_bucket *b, uint64_t shard, struct catalog *ret);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The marker is the object that names the owner of a bucket's prefix. Only the owner writes or deletes
 * there. A restored or recovered cluster has a new id, so it only reads until it takes the prefix over.
 * drmq-log(5) specifies the format.
 */

#include "io/bucket.h"

#define COLD_MARKER_KEY "marker"
#define COLD_MARKER_IDS_MAX 32u

struct cold_marker {
        /* The owner, then the clusters that it descends from, the most recent first. */
        uint8_t ids[COLD_MARKER_IDS_MAX][16];
        size_t n_ids;
};

/* Return: 0; -EBADMSG. */
int cold_marker_parse(const char *text, size_t n, struct cold_marker *ret);
bool cold_marker_lists(const struct cold_marker *m, const uint8_t id[static 16]);

/* These block, and return 0 or IO_BUCKET_FAILED. A missing marker has the cause IO_BUCKET_NO_KEY. */
int cold_marker_load(struct io_bucket *b, struct cold_marker *ret, struct io_bucket_error *error);
[[nodiscard]] int
cold_marker_save(struct io_bucket *b, const struct cold_marker *m, struct io_bucket_error *error);
/* Like cold_marker_load(), but fails with IO_BUCKET_DENIED unless @cluster_id is the owner. Call it before
 * writing or deleting objects. @ret may be NULL. */
int cold_marker_check(struct io_bucket *b,
                      const uint8_t cluster_id[static 16],
                      struct cold_marker *ret,
                      struct io_bucket_error *error);

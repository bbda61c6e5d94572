/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Lets a pack_cursor read an object from start to end with few requests. It blocks, so it is for jobs of
 * IO_LANE_UPLOAD. A read that the bucket fails returns IO_BUCKET_FAILED, never corruption.
 */

#include "io/bucket.h"
#include "state/topics/cold.h"

/* A request is repeated if it fails in a way that may pass. */
#define REMOTE_ATTEMPTS 3u

struct remote_window {
        uint8_t *bytes;
        size_t capacity, size;
        uint64_t pos;
};

struct remote {
        struct io io; /* for pack_cursor.io, with @pack as pack_cursor.pack */
        struct pack pack;
        struct io_file file;
        struct io_bucket *bucket;
        char key[COLD_KEY_MAX];
        struct remote_window data, rows;
        struct io_bucket_error *error;
};

/* @window_bytes: the size of a request. @error: borrowed; it receives the cause of a failure. */
void remote_init(struct remote *r,
                 struct io_bucket *bucket,
                 uint64_t shard,
                 const struct cold_object *o,
                 size_t window_bytes,
                 struct io_bucket_error *error);
/* Frees the windows. The object can still be read afterwards. */
void remote_done(struct remote *r);

bool bucket_error_may_pass(const struct io_bucket_error *error);
/* Whether the bucket has responded that the object is absent or too short. */
bool bucket_error_is_missing(const struct io_bucket_error *error);

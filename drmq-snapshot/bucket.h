/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Buckets, and archives in them. The functions return 0 or a negative errno, logged. */

#include "s3/s3.h"

/* The options for all buckets. Its URL is not used. */
extern struct s3_config bucket_options;

/* Logs "Cannot @verb @what: REASON", and returns IO_BUCKET_FAILED. */
int bucket_log_error(const struct io_bucket_error *error, const char *verb, const char *what);

/* Free the result with s3_close(). If @ret_key is not NULL, the last part of @url names an object. */
int bucket_open(const char *url, struct io_bucket **ret, char *ret_key);

/* Calls @on_object, which stops the listing with a negative value, in the order of the keys. */
int bucket_walk(struct io_bucket *b,
                const char *prefix,
                int (*on_object)(void *userdata, const struct io_bucket_object *o),
                void *userdata);

/* Reads an object from beginning to end, with retries. */
struct object_reader {
        struct io_bucket *bucket;
        char key[IO_BUCKET_KEY_MAX];
        uint64_t size_bytes, pos;
        struct io_bucket_error error;
};
int object_reader_open(struct object_reader *o, const char *url);
void object_reader_done(struct object_reader *o);
/* Returns the number of bytes, or 0 at the end. It does not log: a failure is described in o->error. */
ssize_t object_reader_read(struct object_reader *o, void *p, size_t n);

/* The length of @url without a final slash. */
static inline size_t url_length(const char *url) {
        const size_t n = strlen(url);

        return n - (n > 0 && url[n - 1] == '/');
}

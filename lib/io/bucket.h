/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A bucket: objects under a prefix of an S3 service, in a directory (both in s3/s3.h), or in the
 * simulator (tests/sim/world/bucket.h). The broker's bucket is io->bucket. tests/unit/io/test-bucket.c
 * holds all three to this contract.
 *
 *  B1  Every call blocks, and may be made from any thread. In the broker it belongs in a job of
 *      IO_LANE_UPLOAD or IO_LANE_DOWNLOAD.
 *  B2  Every failure is IO_BUCKET_FAILED, with the cause in @error. No failure proves that data is
 *      lost: even a missing object may be a wrong URL. The caller retries later.
 *  B3  An object appears whole or not at all, and is durable when its put returns 0. A put or a
 *      delete that failed may still take effect, even much later. So may a failed attempt of one that
 *      was retried and succeeded.
 *  B4  A call has timeouts, and fails within milliseconds once its job is being cancelled. An outage
 *      therefore does not hold up io_cancel().
 *  B5  Keys are relative to the bucket's prefix. They consist of letters, digits and "-._~", in
 *      parts that are separated by "/". No part is empty or starts with ".".
 */

#include "io/io.h"

#define IO_BUCKET_FAILED (-ENOLINK)
#define IO_BUCKET_KEY_MAX 256u /* with the NUL */
#define IO_BUCKET_ERROR_MAX 320u
#define IO_BUCKET_PAGE_MAX 1000u

enum io_bucket_cause {
        IO_BUCKET_OK,
        IO_BUCKET_UNREACHABLE, /* no connection, a broken one, or a truncated response */
        IO_BUCKET_TIMEOUT,
        IO_BUCKET_TLS,
        IO_BUCKET_DENIED,    /* the credentials are unreadable, wrong or insufficient */
        IO_BUCKET_NO_BUCKET, /* or the directory is missing */
        IO_BUCKET_NO_KEY,
        IO_BUCKET_WRONG_SIZE, /* the object ends before the requested range does, or is too large */
        IO_BUCKET_SERVICE,    /* any other error of the service, or a malformed response */
        IO_BUCKET_LOCAL,      /* out of memory, an invalid key, or an unreadable source file */
        IO_BUCKET_CANCELLED,
};

struct io_bucket_error {
        enum io_bucket_cause cause;
        /* For people, without a final period. It has no secrets and no control characters. */
        char text[IO_BUCKET_ERROR_MAX];
};

struct io_bucket_object {
        char key[IO_BUCKET_KEY_MAX];
        uint64_t size_bytes;
        int64_t modified_ms; /* by the service's clock */
};

/* The contents of a new object: the first @size_bytes of a file, or else of memory. */
struct io_bucket_source {
        struct io_file *file;
        const void *data;
        uint64_t size_bytes;
        /* Never replace an object. The put may then also return -EEXIST or -EOPNOTSUPP. */
        bool is_exclusive;
};

struct io_bucket_page {
        struct io_bucket_object *objects; /* sorted by key */
        size_t n_objects;
        bool has_more; /* if set, n_objects is not 0: list again after the last key */
};

struct io_bucket_ops {
        int (*put)(struct io_bucket *b,
                   const char *key,
                   const struct io_bucket_source *source,
                   struct io_bucket_error *error);
        /* Reads the part of the range that lies within the object; @n is not 0. */
        int (*get)(struct io_bucket *b,
                   const char *key,
                   void *p,
                   size_t n,
                   uint64_t pos,
                   uint64_t *ret_size,
                   struct io_bucket_error *error);
        int (*remove)(struct io_bucket *b, const char *key, struct io_bucket_error *error);
        /* @page is empty, and has room for IO_BUCKET_PAGE_MAX objects. */
        int (*list)(struct io_bucket *b,
                    const char *prefix,
                    const char *after,
                    struct io_bucket_page *page,
                    struct io_bucket_error *error);
        int (*check_files)(struct io_bucket *b, struct io_bucket_error *error); /* may be NULL */
};

/* Implementations embed it. */
struct io_bucket {
        const struct io_bucket_ops *ops;
        const char *url;   /* for messages; it has no secrets */
        bool is_read_only; /* every put and delete fails */
};

/* All of these return 0 or IO_BUCKET_FAILED. A NULL bucket fails with IO_BUCKET_NO_BUCKET. */

/* Creates or replaces an object. An S3 service checks it against the SHA-256 of the source. */
[[nodiscard]] int io_bucket_put(struct io_bucket *b,
                                const char *key,
                                struct io_file *file,
                                uint64_t size_bytes,
                                struct io_bucket_error *error);
[[nodiscard]] int io_bucket_put_bytes(struct io_bucket *b,
                                      const char *key,
                                      const void *p,
                                      size_t n,
                                      struct io_bucket_error *error);
/* Creates an object only if it is absent. Returns 0 if the object holds these bytes, even if it did before,
 * so a call can be repeated after a lost response; rival writers must write different bytes. Two more
 * failures are possible: -EEXIST if it holds other bytes, and -EOPNOTSUPP if the store rejects the
 * condition. Some stores ignore the condition, and replace the object. */
[[nodiscard]] int io_bucket_create(struct io_bucket *b,
                                   const char *key,
                                   const void *p,
                                   size_t n,
                                   struct io_bucket_error *error);
/* Reads exactly @n bytes at @pos, with one request. */
[[nodiscard]] int io_bucket_get(struct io_bucket *b,
                                const char *key,
                                void *p,
                                size_t n,
                                uint64_t pos,
                                struct io_bucket_error *error);
/* Reads a whole object of at most @max bytes, and appends a NUL. Free @ret with mem_free(). */
[[nodiscard]] int io_bucket_get_all(struct io_bucket *b,
                                    const char *key,
                                    size_t max,
                                    void **ret,
                                    size_t *ret_n,
                                    struct io_bucket_error *error);
[[nodiscard]] int
io_bucket_size(struct io_bucket *b, const char *key, uint64_t *ret, struct io_bucket_error *error);
/* Succeeds also if there is no such object. */
[[nodiscard]] int
io_bucket_delete(struct io_bucket *b, const char *key, struct io_bucket_error *error);
/* Lists the next objects, at any depth, whose keys start with @prefix and sort after @after. Both may be
 * empty, and @after may point into @page. Keys that violate B5 are left out. @page must be zeroed or
 * come from an earlier call; release it with io_bucket_page_done(), also after a failure. */
[[nodiscard]] int io_bucket_list(struct io_bucket *b,
                                 const char *prefix,
                                 const char *after,
                                 struct io_bucket_page *page,
                                 struct io_bucket_error *error);
void io_bucket_page_done(struct io_bucket_page *page);

/* Fails if the credentials file or the CA file is unusable. It makes no request and reads at most one small
 * file, so it may run on the event loop. A NULL bucket passes. */
int io_bucket_check_files(struct io_bucket *b, struct io_bucket_error *error);

bool io_bucket_key_is_valid(const char *key);
/* Fills in @error and returns IO_BUCKET_FAILED. */
int io_bucket_fail(struct io_bucket_error *error,
                   enum io_bucket_cause cause,
                   const char *format,
                   ...) _printf_(3, 4);
/* For implementations: copies @n bytes at @pos of the source. */
[[nodiscard]] int io_bucket_source_read(const struct io_bucket_source *source,
                                        void *p,
                                        size_t n,
                                        uint64_t pos,
                                        struct io_bucket_error *error);

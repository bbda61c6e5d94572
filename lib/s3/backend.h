/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What s3.c needs from a service (service.c) and from a directory (directory.c). */

#include "s3/s3.h"
#include "s3/url.h"

/* How often a blocked call checks whether its job was cancelled. */
#define S3_CANCEL_CHECK_MS 10

struct s3_backend;

struct s3_backend_ops {
        struct io_bucket_ops bucket;
        /* An object that is written in parts. */
        int (*upload_begin)(struct s3_backend *b,
                            const char *key,
                            void **ret,
                            struct io_bucket_error *error);
        int (*upload_part)(void *upload,
                           const struct io_bucket_source *source,
                           struct io_bucket_error *error);
        int (*upload_finish)(void *upload, struct io_bucket_error *error);
        void (*upload_free)(void *upload); /* discards an unfinished object */
        void (*free)(struct s3_backend *b);
};

struct s3_backend {
        struct io_bucket bucket;
        struct s3_url url;
        char name[2 * S3_URL_MAX]; /* bucket.url points here */
};

/* Both leave the struct s3_backend to the caller, except for its operations. */
int s3_service_new(const struct s3_config *config,
                   struct s3_backend **ret,
                   struct io_bucket_error *error);
int s3_directory_new(const struct s3_config *config,
                     struct s3_backend **ret,
                     struct io_bucket_error *error);

static inline int s3_out_of_memory(struct io_bucket_error *error) {
        io_bucket_fail(error, IO_BUCKET_LOCAL, "Out of memory");
        return IO_BUCKET_FAILED;
}

static inline int s3_check_cancelled(struct io_bucket_error *error) {
        return io_job_is_cancelled()
                       ? io_bucket_fail(error, IO_BUCKET_CANCELLED, "The request was cancelled")
                       : 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The URL of a bucket, in the forms that s3.h lists. */

#include "io/bucket.h"

#define S3_URL_MAX 1024u

struct s3_url {
        char directory[S3_URL_MAX]; /* of a file:// URL, else empty */
        /* Of a service. The URL of an object is bucket, "/", prefix and key. */
        char bucket[S3_URL_MAX];
        char prefix[IO_BUCKET_KEY_MAX + 1]; /* empty, or ends in "/" */
};

/* @endpoint may be NULL. The error never quotes the URL, which could contain a password. */
int s3_url_parse(const char *text,
                 const char *endpoint,
                 struct s3_url *ret,
                 struct io_bucket_error *error);

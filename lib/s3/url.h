/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The URL of a bucket, in the forms that s3.h lists. */

#include "s3/s3.h"

#define S3_URL_MAX 1024u

struct s3_url {
        char directory[S3_URL_MAX]; /* of a file:// URL, else empty */
        /* Of a service. The URL of an object is bucket, "/", prefix and key. */
        char bucket[S3_URL_MAX];
        char prefix[IO_BUCKET_KEY_MAX + 1]; /* empty, or ends in "/" */
};

/* Uses the URL, the endpoint and the addressing. The error never quotes the URL, which could contain a
 * password. */
int s3_url_parse(const struct s3_config *config, struct s3_url *ret, struct io_bucket_error *error);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Parsers for the responses of an S3 service. They return false if the input is malformed. */

#include "io/bucket.h"

/* The size of the longest value that is kept, with its NUL. Longer ones are read as empty. */
#define S3_VALUE_MAX 2048u

/* Finds the element with a path such as "Error/Code". @ret is empty if there is none. */
bool s3_xml_find(const void *xml, size_t n, const char *path, char ret[static S3_VALUE_MAX]);

struct s3_listing {
        const char *root;           /* the bucket's prefix, which is removed from the keys */
        const char *prefix, *after; /* as in io_bucket_list() */
        struct io_bucket_page *page;
        char token[S3_VALUE_MAX]; /* continues the listing if page->has_more is set */
};

/* Fills the empty page from a response to ListObjectsV2. It may stay empty although there is more. */
bool s3_listing_parse(const void *xml, size_t n, struct s3_listing *listing);

/* Parses the value of a Content-Range header, such as "bytes 0-9/100". */
bool s3_range_parse(const char *text, uint64_t *ret_pos, uint64_t *ret_n, uint64_t *ret_size);

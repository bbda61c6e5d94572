/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* AWS's credentials file. No error quotes a value from it. */

#include "io/bucket.h"

struct s3_credentials {
        char access_key[256]; /* empty: requests are not signed */
        char secret_key[256];
        char session_token[8192];
        char region[64];
};

/* @path is only for messages. */
int s3_credentials_parse(const char *text,
                         size_t n,
                         const char *path,
                         const char *profile,
                         struct s3_credentials *ret,
                         struct io_bucket_error *error);
int s3_credentials_read(const char *path,
                        const char *profile,
                        struct s3_credentials *ret,
                        struct io_bucket_error *error);
/* Sets the value that has @name in the file; other names are ignored. Returns false if @value is too
 * long, or is not safe in a request header. */
bool s3_credentials_set(struct s3_credentials *c, const char *name, const char *value);
/* Erases the secrets. */
void s3_credentials_done(struct s3_credentials *c);

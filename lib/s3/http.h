/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Blocking, signed HTTP requests through libcurl, over a pool of connections. Any thread may make one.
 * libcurl is loaded on first use: it needs some thirty other libraries, which would slow the start of
 * every tool and enlarge every idle daemon.
 */

#include "base/bytes.h"
#include "s3/credentials.h"

struct s3_http;

struct s3_exchange {
        const char *method, *url;
        const struct io_bucket_source *source; /* the request's body, or NULL */
        const char *form;                      /* a body of form fields instead, or NULL */
        const char *user, *password;           /* for Basic authentication, or NULL */
        /* If set, this range is requested, and a successful response is stored here instead of in body. */
        void *buffer;
        size_t n_wanted;
        uint64_t pos;

        long status;
        bool is_broken;    /* the connection failed, and a new one may work */
        size_t n_received; /* in buffer */
        struct byte_writer body;
        char content_length[24], content_range[80], etag[128];
};

/* Forgets the response, so that the request can be sent again. */
void s3_exchange_done(struct s3_exchange *x);

/* Copies @ca_file, which may be NULL. */
int s3_http_new(const char *ca_file,
                usec_t timeout_usec,
                struct s3_http **ret,
                struct io_bucket_error *error);
struct s3_http *s3_http_free(struct s3_http *h);
int s3_http_check_ca(const struct s3_http *h, struct io_bucket_error *error);
/* Returns 0 if a complete response has arrived, whatever its status. */
int s3_http_exchange(struct s3_http *h,
                     const struct s3_credentials *credentials,
                     struct s3_exchange *x,
                     struct io_bucket_error *error);

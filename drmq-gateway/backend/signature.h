/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Reads the AWS Signature Version 4 of a request, and hashes what it covers. It does no I/O and needs no server. */

#include "auth/access-key.h"

#define SIGNED_FIELDS_MAX 128u

struct signed_fields {
        struct signed_field {
                const char *name, *value;
                size_t n_name, n_value;
        } items[SIGNED_FIELDS_MAX];
        size_t n; /* may exceed the maximum, which signature_read() rejects */
};

struct signed_request {
        const char *authorization, *method;
        const char *prefix, *path; /* a reverse proxy has removed the prefix; the path is decoded */
        const char *body;
        size_t body_size;
        struct signed_fields headers, query; /* the query is decoded */
};

/* Whether an Authorization header names an access key of DRMQ. Any other key is a placeholder. */
bool signature_has_key(const char *authorization);
/* Uses up the fields of @s. Return: 0; -EINVAL, with the reason in @ret_why; -ENOMEM. */
int signature_read(struct signed_request *s, struct key_proof *ret, const char **ret_why);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A join token is a bearer token of JOIN_USER, a dot, and the fingerprint of the cluster's CA. */

#include "auth/authority.h"
#include "auth/token.h"

struct join_token {
        char bearer[TOKEN_TEXT_BYTES];
        char fingerprint[FINGERPRINT_DIGITS + 1];
};

/* Ignores a byte order mark and surrounding white space. Return: 0; -EINVAL. */
int join_token_parse(const char *text, size_t n, struct join_token *ret);

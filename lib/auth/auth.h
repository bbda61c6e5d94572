/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What the nodes of a cluster prove to each other: that they know the same secret, without saying
 * it. HMAC-SHA256 (RFC 2104, FIPS 180-4) by libcrypto; what it is taken over is handshake.h of the
 * broker's core.
 */

#include "base/macro.h"

#define AUTH_PROOF_BYTES 32u
/* A secret is at least so long, so that it cannot be tried out, and at most that. */
#define AUTH_SECRET_BYTES_MIN 16u
#define AUTH_SECRET_BYTES_MAX 4096u

/* Any thread. Return: 0; -ENOMEM. */
int auth_hmac_sha256(const void *key,
                     size_t n_key,
                     const void *p,
                     size_t n,
                     uint8_t ret[static AUTH_PROOF_BYTES]);
/* Whether two proofs are the same, in a time that does not tell where they differ. */
bool auth_is_equal(const uint8_t a[static AUTH_PROOF_BYTES],
                   const uint8_t b[static AUTH_PROOF_BYTES]);
/* The length of a secret as it stands in a file of @n bytes: one line end behind it does not count.
 * Return: the length; -EINVAL shorter than AUTH_SECRET_BYTES_MIN; -EMSGSIZE longer than
 * AUTH_SECRET_BYTES_MAX. */
ssize_t auth_secret_length(const void *p, size_t n);
/* The text of a secret without what editors add around it: a UTF-8 byte order mark, and spaces, tabs
 * and line ends. Returns its length, and its position in @ret_offset. If less than
 * AUTH_SECRET_BYTES_MIN would be left, it returns the whole secret. */
size_t auth_secret_trim(const void *p, size_t n, size_t *ret_offset);
/* Overwrites what must not stay in memory; not optimised away. */
void auth_forget(void *p, size_t n);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* HMAC-SHA256 of many short texts under one key. Unlike auth_hmac_sha256(), it prepares the key only once and
 * allocates nothing. It does not erase its state, so the key must not be a secret. */

#include "auth/auth.h"

struct hmac {
        uint8_t inner[112], outer[112];
};

void hmac_init(struct hmac *h, const void *key, size_t n_key);
void hmac_compute(const struct hmac *h,
                  const void *p,
                  size_t n,
                  uint8_t ret[static AUTH_PROOF_BYTES]);

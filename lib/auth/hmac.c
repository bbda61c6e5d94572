/* SPDX-License-Identifier: Apache-2.0 */
#include "auth/hmac.h"

/* The EVP interface allocates memory for each copy of a hash's state. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include <openssl/sha.h>

static_assert(sizeof(struct hmac) == 2 * sizeof(SHA256_CTX), "it holds two states");

static void absorb_key(uint8_t *state, const uint8_t key[static SHA256_CBLOCK], uint8_t pad) {
        uint8_t block[SHA256_CBLOCK];
        SHA256_CTX c;

        for (size_t i = 0; i < sizeof(block); i++)
                block[i] = key[i] ^ pad;
        SHA256_Init(&c);
        SHA256_Update(&c, block, sizeof(block));
        memcpy(state, &c, sizeof(c));
}

static void finish(const void *state, const void *p, size_t n, uint8_t *ret) {
        SHA256_CTX c;

        memcpy(&c, state, sizeof(c));
        SHA256_Update(&c, p, n);
        SHA256_Final(ret, &c);
}

void hmac_init(struct hmac *h, const void *key, size_t n_key) {
        uint8_t block[SHA256_CBLOCK] = {};
        SHA256_CTX empty;

        SHA256_Init(&empty);
        if (n_key > sizeof(block))
                finish(&empty, key, n_key, block);
        else
                memcpy(block, key, n_key);
        absorb_key(h->inner, block, 0x36);
        absorb_key(h->outer, block, 0x5c);
}

void hmac_compute(const struct hmac *h,
                  const void *p,
                  size_t n,
                  uint8_t ret[static AUTH_PROOF_BYTES]) {
        finish(h->inner, p, n, ret);
        finish(h->outer, ret, AUTH_PROOF_BYTES, ret);
}

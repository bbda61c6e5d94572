/* SPDX-License-Identifier: Apache-2.0 */

/* HMAC-SHA256 by the vectors of RFC 4231, and what a secret may be. */

#include <stdio.h>

#include "auth/auth.h"
#include "auth/hmac.h"
#include "auth/password.h"
#include "tests/lib/test.h"

static void check(const void *key, size_t n_key, const void *data, size_t n, const char *hex) {
        char text[2 * AUTH_PROOF_BYTES + 1];
        uint8_t proof[AUTH_PROOF_BYTES];

        ASSERT_OK(auth_hmac_sha256(key, n_key, data, n, proof));
        for (size_t i = 0; i < sizeof(proof); i++)
                (void) snprintf(text + 2 * i, 3, "%02x", proof[i]);
        ASSERT_STREQ(text, hex);
}

TEST(hmac_is_that_of_rfc_4231) {
        uint8_t key[131], data[50];

        memset(key, 0x0b, sizeof(key));
        check(key,
              20,
              "Hi There",
              8,
              "b0344c61d8db38535ca8afceaf0bf12b881dc200c9833da726e9376c2e32cff7");

        check("Jefe",
              4,
              "what do ya want for nothing?",
              28,
              "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843");

        memset(key, 0xaa, sizeof(key));
        memset(data, 0xdd, sizeof(data));
        check(key,
              20,
              data,
              50,
              "773ea91e36800e46854db8ebd09181a72959098b3ef8c122d9635514ced565fe");

        for (size_t i = 0; i < 25; i++)
                key[i] = (uint8_t) (i + 1);
        memset(data, 0xcd, sizeof(data));
        check(key,
              25,
              data,
              50,
              "82558a389a443c0ea4cc819899f2083a85f0faa3e578f8077a2e3ff46729665b");

        /* keys and data that are longer than a block */
        memset(key, 0xaa, sizeof(key));
        check(key,
              131,
              "Test Using Larger Than Block-Size Key - Hash Key First",
              54,
              "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54");
        check(key,
              131,
              "This is a test using a larger than block-size key and a larger than block-size "
              "data. The key needs to be hashed before being used by the HMAC algorithm.",
              152,
              "9b09ffa71b942fcb27635fbcd5b0e944bfdc63644f0713938a7f51535c3a35e2");
}

TEST(hmac_of_nothing_is_known_too) {
        check(NULL, 0, NULL, 0, "b613679a0814d9ec772f95d778c35fc5ff1697c493715653c6c712144292c5ad");
}

TEST(proofs_that_differ_in_one_bit_are_not_equal) {
        uint8_t a[AUTH_PROOF_BYTES] = { 1, 2, 3 }, b[AUTH_PROOF_BYTES] = { 1, 2, 3 };

        ASSERT_TRUE(auth_is_equal(a, b));
        for (size_t i = 0; i < 8 * sizeof(a); i++) {
                b[i / 8] ^= (uint8_t) (1u << i % 8);
                ASSERT_FALSE(auth_is_equal(a, b));
                b[i / 8] ^= (uint8_t) (1u << i % 8);
        }
        ASSERT_TRUE(auth_is_equal(a, b));
}

TEST(a_secret_has_a_length) {
        char text[AUTH_SECRET_BYTES_MAX + 2];

        memset(text, 'x', sizeof(text));
        ASSERT_ERROR(auth_secret_length(NULL, 0), EINVAL);
        ASSERT_ERROR(auth_secret_length(text, AUTH_SECRET_BYTES_MIN - 1), EINVAL);
        ASSERT_EQ(auth_secret_length(text, AUTH_SECRET_BYTES_MIN), AUTH_SECRET_BYTES_MIN);
        ASSERT_EQ(auth_secret_length(text, AUTH_SECRET_BYTES_MAX), AUTH_SECRET_BYTES_MAX);
        ASSERT_ERROR(auth_secret_length(text, AUTH_SECRET_BYTES_MAX + 1), EMSGSIZE);

        /* a line end behind it is the file's */
        text[AUTH_SECRET_BYTES_MIN] = '\n';
        ASSERT_EQ(auth_secret_length(text, AUTH_SECRET_BYTES_MIN + 1), AUTH_SECRET_BYTES_MIN);
        text[AUTH_SECRET_BYTES_MIN - 1] = '\n';
        ASSERT_ERROR(auth_secret_length(text, AUTH_SECRET_BYTES_MIN), EINVAL);
}

TEST(a_secret_is_forgotten) {
        char text[8] = "secret";

        auth_forget(text, sizeof(text));
        for (size_t i = 0; i < sizeof(text); i++)
                ASSERT_EQ(text[i], 0);
}

TEST(a_prepared_key_gives_the_same_hmac) {
        uint8_t bytes[400], expected[AUTH_PROOF_BYTES], actual[AUTH_PROOF_BYTES];

        for (size_t i = 0; i < sizeof(bytes); i++)
                bytes[i] = (uint8_t) (i * 37);
        for (size_t n = 0; n < sizeof(bytes); n++) {
                struct hmac h;

                hmac_init(&h, bytes, n);
                hmac_compute(&h, bytes + n, sizeof(bytes) - n, actual);
                ASSERT_OK(auth_hmac_sha256(bytes, n, bytes + n, sizeof(bytes) - n, expected));
                ASSERT_TRUE(auth_is_equal(actual, expected));
        }
}

#define MARK "\xef\xbb\xbf"
#define SECRET "-0123456789abcdef"

/* Another result would lock out the users and nodes that have such a file. */
TEST(a_file_gives_the_same_secret_in_every_release) {
        static const struct {
                const char *file, *password, *cluster_secret;
        } rows[] = {
                { SECRET "\r\n", SECRET, SECRET },
                { MARK SECRET "\n", SECRET, SECRET },
                { MARK MARK SECRET, SECRET, MARK SECRET },
                { " " MARK SECRET, " " MARK SECRET, MARK SECRET },
                { "\xef\xbb" SECRET, "\xef\xbb" SECRET, "\xef\xbb" SECRET },
                { "\xff\xfe" SECRET "\xa0", "\xff\xfe" SECRET "\xa0", "\xff\xfe" SECRET "\xa0" },
                { MARK "short", "short", MARK "short" },
        };
        char path[4096], password[PASSWORD_BYTES_MAX + 1];

        (void) snprintf(path, sizeof(path), "%s/secret", test_tmpdir());
        for (size_t i = 0; i < ELEMENTSOF(rows); i++) {
                size_t offset;
                const size_t n = auth_secret_trim(rows[i].file, strlen(rows[i].file), &offset);
                FILE *f = fopen(path, "we");

                ASSERT_EQ(n, strlen(rows[i].cluster_secret));
                ASSERT_EQ(memcmp(rows[i].file + offset, rows[i].cluster_secret, n), 0);
                ASSERT_NOT_NULL(f);
                ASSERT_TRUE(fputs(rows[i].file, f) >= 0);
                ASSERT_EQ(fclose(f), 0);
                ASSERT_OK(password_read(path, password));
                ASSERT_STREQ(password, rows[i].password);
        }
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "auth/scram.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>

#include "auth/auth.h"

#define CLIENT_NONCE_MAX 400u

struct text {
        const char *p;
        size_t n;
};

struct keys {
        uint8_t client[SCRAM_KEY_MAX], stored[SCRAM_KEY_MAX], server[SCRAM_KEY_MAX];
};

/* Keys */

static const EVP_MD *digest_of(enum scram_hash hash) {
        return hash == SCRAM_SHA_512 ? EVP_sha512() : EVP_sha256();
}

static size_t key_bytes(enum scram_hash hash) {
        return hash == SCRAM_SHA_512 ? 64 : 32;
}

static bool sign(enum scram_hash hash, const uint8_t *key, const char *text, uint8_t *ret) {
        return HMAC(digest_of(hash),
                    key,
                    (int) key_bytes(hash),
                    (const uint8_t *) text,
                    strlen(text),
                    ret,
                    NULL);
}

static bool hash_key(enum scram_hash hash, const uint8_t *key, uint8_t *ret) {
        return EVP_Digest(key, key_bytes(hash), ret, NULL, digest_of(hash), NULL);
}

static void keys_forget(struct keys *k) {
        auth_forget(k, sizeof(*k));
}

static bool keys_from_salted(enum scram_hash hash, const uint8_t *salted, struct keys *ret) {
        return sign(hash, salted, "Client Key", ret->client) &&
               sign(hash, salted, "Server Key", ret->server) &&
               hash_key(hash, ret->client, ret->stored);
}

static bool keys_derive(enum scram_hash hash,
                        const char *password,
                        const uint8_t *salt,
                        size_t salt_bytes,
                        uint32_t iterations,
                        struct keys *ret) {
        uint8_t salted[SCRAM_KEY_MAX];
        const bool ok = PKCS5_PBKDF2_HMAC(password,
                                          (int) strlen(password),
                                          salt,
                                          (int) salt_bytes,
                                          (int) iterations,
                                          digest_of(hash),
                                          (int) key_bytes(hash),
                                          salted) &&
                        keys_from_salted(hash, salted, ret);

        auth_forget(salted, sizeof(salted));
        return ok;
}

int scram_verifier_make(const char *password,
                        const uint8_t salt[static SCRAM_SALT_BYTES],
                        uint32_t iterations,
                        struct scram_verifier *ret) {
        _cleanup_(keys_forget) struct keys small = { 0 }, large = { 0 };

        if (!keys_derive(SCRAM_SHA_256, password, salt, SCRAM_SALT_BYTES, iterations, &small) ||
            !keys_derive(SCRAM_SHA_512, password, salt, SCRAM_SALT_BYTES, iterations, &large))
                return -ENOMEM;

        ret->iterations = le32_of(iterations);
        memcpy(ret->salt, salt, SCRAM_SALT_BYTES);
        memcpy(ret->stored_key_256, small.stored, sizeof(ret->stored_key_256));
        memcpy(ret->server_key_256, small.server, sizeof(ret->server_key_256));
        memcpy(ret->stored_key_512, large.stored, sizeof(ret->stored_key_512));
        memcpy(ret->server_key_512, large.server, sizeof(ret->server_key_512));
        return 0;
}

/* Credentials */

bool scram_credential_get(const void *stored,
                          size_t n,
                          enum scram_hash hash,
                          struct scram_credential *ret) {
        const struct scram_verifier *v = stored;
        const bool is_large = hash == SCRAM_SHA_512;

        *ret = (struct scram_credential){};
        if (n == _SCRAM_HASH_MAX * sizeof(*ret))
                memcpy(ret, (const uint8_t *) stored + hash * sizeof(*ret), sizeof(*ret));
        else if (n == sizeof(*v)) {
                ret->iterations = v->iterations;
                ret->salt_bytes = le32_of(sizeof(v->salt));
                memcpy(ret->salt, v->salt, sizeof(v->salt));
                memcpy(ret->stored_key,
                       is_large ? v->stored_key_512 : v->stored_key_256,
                       key_bytes(hash));
                memcpy(ret->server_key,
                       is_large ? v->server_key_512 : v->server_key_256,
                       key_bytes(hash));
        }
        return le32_get(ret->iterations) > 0 && le32_get(ret->salt_bytes) <= SCRAM_SALT_MAX;
}

size_t scram_credential_set(const void *stored,
                            size_t n,
                            enum scram_hash hash,
                            const struct scram_credential *c,
                            struct scram_credential ret[static _SCRAM_HASH_MAX]) {
        const enum scram_hash other = hash == SCRAM_SHA_256 ? SCRAM_SHA_512 : SCRAM_SHA_256;
        const bool has_other = scram_credential_get(
                stored, c && n == sizeof(struct scram_verifier) ? 0 : n, other, ret + other);

        ret[hash] = c ? *c : (struct scram_credential){};
        return c || has_other ? _SCRAM_HASH_MAX * sizeof(*ret) : 0;
}

bool scram_credential_is_valid(const struct scram_credential *c) {
        return le32_get(c->iterations) >= SCRAM_ITERATIONS_MIN &&
               le32_get(c->iterations) <= SCRAM_ITERATIONS_MAX && le32_get(c->salt_bytes) > 0 &&
               le32_get(c->salt_bytes) <= SCRAM_SALT_MAX;
}

int scram_credential_make(enum scram_hash hash,
                          uint32_t iterations,
                          const uint8_t *salt,
                          size_t salt_bytes,
                          const uint8_t *salted,
                          size_t salted_bytes,
                          struct scram_credential *ret) {
        _cleanup_(keys_forget) struct keys k = { 0 };

        *ret = (struct scram_credential){
                .iterations = le32_of(iterations),
                .salt_bytes = le32_of((uint32_t) salt_bytes),
        };
        if (!scram_credential_is_valid(ret) || salted_bytes != key_bytes(hash))
                return -EINVAL;
        if (!keys_from_salted(hash, salted, &k))
                return -ENOMEM;
        memcpy(ret->salt, salt, salt_bytes);
        memcpy(ret->stored_key, k.stored, key_bytes(hash));
        memcpy(ret->server_key, k.server, key_bytes(hash));
        return 0;
}

int scram_credential_check(const struct scram_credential *c,
                           enum scram_hash hash,
                           const char *password) {
        _cleanup_(keys_forget) struct keys k = { 0 };

        if (!keys_derive(
                    hash, password, c->salt, le32_get(c->salt_bytes), le32_get(c->iterations), &k))
                return -ENOMEM;
        return auth_is_equal(k.stored, c->stored_key) ? 0 : -EACCES;
}

/* Messages */

static bool text_init(struct text *t, const void *message, size_t n) {
        *t = (struct text){ message, n };
        return n > 0 && n <= SCRAM_MESSAGE_MAX && !memchr(message, '\0', n);
}

static bool text_is(struct text t, const char *s) {
        return t.n == strlen(s) && memcmp(t.p, s, t.n) == 0;
}

/* Takes the text up to the next comma or the end, and the comma. */
static struct text take_field(struct text *t) {
        const char *comma = memchr(t->p, ',', t->n);
        const struct text field = { t->p, comma ? (size_t) (comma - t->p) : t->n };

        t->p += field.n + (comma != NULL);
        t->n -= field.n + (comma != NULL);
        return field;
}

/* Takes the field NAME=VALUE, whose value must not be empty. */
static bool take_value(struct text *t, char name, struct text *ret) {
        const struct text field = take_field(t);

        if (field.n < 3 || field.p[0] != name || field.p[1] != '=')
                return false;
        *ret = (struct text){ field.p + 2, field.n - 2 };
        return true;
}

static bool copy_text(char *dest, size_t n_dest, struct text t) {
        if (t.n >= n_dest)
                return false;
        memcpy(dest, t.p, t.n);
        dest[t.n] = '\0';
        return true;
}

/* The transcript has room for three messages. */
static void transcribe(struct scram *s, const char *p, size_t n) {
        const size_t at = strlen(s->transcript);

        (void) snprintf(s->transcript + at,
                        sizeof(s->transcript) - at,
                        "%s%.*s",
                        at > 0 ? "," : "",
                        (int) n,
                        p);
}

/* XORs @key with the client's signature. That turns the client key into the proof, and back. */
static bool apply_signature(const struct scram *s, uint8_t *key) {
        uint8_t signature[SCRAM_KEY_MAX];

        if (!sign(s->hash, s->stored_key, s->transcript, signature))
                return false;
        for (size_t i = 0; i < key_bytes(s->hash); i++)
                key[i] ^= signature[i];
        return true;
}

static int write_server_final(struct scram *s) {
        uint8_t signature[SCRAM_KEY_MAX];

        if (!sign(s->hash, s->server_key, s->transcript, signature))
                return -ENOMEM;
        s->out[0] = 'v';
        s->out[1] = '=';
        base64_write(s->out + 2, signature, key_bytes(s->hash));
        return 0;
}

int scram_server_start(struct scram *s, enum scram_hash hash, const void *message, size_t n) {
        struct text t, flag, acting, bare, user, nonce;

        *s = (struct scram){ .hash = hash };
        if (!text_init(&t, message, n))
                return -EBADMSG;

        flag = take_field(&t);
        acting = take_field(&t);
        bare = t;
        if ((!text_is(flag, "n") && !text_is(flag, "y")) || !take_value(&t, 'n', &user) ||
            !take_value(&t, 'r', &nonce) || !copy_text(s->user, sizeof(s->user), user) ||
            !copy_text(s->nonce, CLIENT_NONCE_MAX, nonce))
                return -EBADMSG;
        /* Nobody may act as another user. */
        if (acting.n > 0 && !(take_value(&acting, 'a', &user) && text_is(user, s->user)))
                return -EBADMSG;

        s->client_nonce_bytes = nonce.n;
        base64_write(s->binding, message, n - bare.n);
        transcribe(s, bare.p, bare.n);
        return 0;
}

int scram_server_challenge(struct scram *s,
                           const struct scram_credential *c,
                           const uint8_t random[static SCRAM_NONCE_BYTES]) {
        char salt[BASE64_BYTES(SCRAM_SALT_MAX)];

        memcpy(s->stored_key, c->stored_key, key_bytes(s->hash));
        memcpy(s->server_key, c->server_key, key_bytes(s->hash));
        base64_write(s->nonce + s->client_nonce_bytes, random, SCRAM_NONCE_BYTES);
        base64_write(salt, c->salt, le32_get(c->salt_bytes));
        (void) snprintf(s->out,
                        sizeof(s->out),
                        "r=%s,s=%s,i=%u",
                        s->nonce,
                        salt,
                        (unsigned) le32_get(c->iterations));
        transcribe(s, s->out, strlen(s->out));
        return 0;
}

/* librdkafka before 2.6.1 repeats its own nonce in front of the combined one, and Kafka accepts that. */
static bool nonce_matches(const struct scram *s, struct text nonce) {
        const size_t n = s->client_nonce_bytes;

        return text_is(nonce, s->nonce) ||
               (nonce.n > n && memcmp(nonce.p, s->nonce, n) == 0 &&
                text_is((struct text){ nonce.p + n, nonce.n - n }, s->nonce));
}

int scram_server_finish(struct scram *s, const void *message, size_t n) {
        _cleanup_(keys_forget) struct keys k = { 0 };
        struct text t, binding, nonce, proof;
        const char *comma;

        if (!text_init(&t, message, n))
                return -EBADMSG;
        comma = memrchr(t.p, ',', t.n);
        if (!comma || !take_value(&t, 'c', &binding) || !take_value(&t, 'r', &nonce) ||
            !text_is(binding, s->binding) || !nonce_matches(s, nonce))
                return -EBADMSG;

        t = (struct text){ comma + 1, n - (size_t) (comma + 1 - (const char *) message) };
        transcribe(s, message, n - t.n - 1);
        if (!take_value(&t, 'p', &proof) ||
            base64_read(proof.p, proof.n, k.client, sizeof(k.client)) !=
                    (ssize_t) key_bytes(s->hash))
                return -EBADMSG;

        if (!apply_signature(s, k.client) || !hash_key(s->hash, k.client, k.stored))
                return -ENOMEM;
        if (CRYPTO_memcmp(k.stored, s->stored_key, key_bytes(s->hash)) != 0)
                return -EACCES;
        return write_server_final(s);
}

int scram_client_start(struct scram *s,
                       enum scram_hash hash,
                       const char *user,
                       const uint8_t random[static SCRAM_NONCE_BYTES]) {
        *s = (struct scram){ .hash = hash };
        if (!user[0] || user[strcspn(user, ",=")] ||
            !copy_text(s->user, sizeof(s->user), (struct text){ user, strlen(user) }))
                return -EINVAL;

        base64_write(s->nonce, random, SCRAM_NONCE_BYTES);
        s->client_nonce_bytes = strlen(s->nonce);
        (void) snprintf(s->out, sizeof(s->out), "n,,n=%s,r=%s", s->user, s->nonce);
        transcribe(s, s->out + 3, strlen(s->out + 3));
        return 0;
}

static uint32_t read_iterations(struct text t) {
        uint32_t value = 0;

        for (size_t i = 0; i < t.n; i++) {
                if (t.p[i] < '0' || t.p[i] > '9' || value > SCRAM_ITERATIONS_MAX)
                        return 0;
                value = value * 10 + (uint32_t) (t.p[i] - '0');
        }
        return value > SCRAM_ITERATIONS_MAX ? 0 : value;
}

int scram_client_prove(struct scram *s,
                       const char *password,
                       uint32_t iterations_min,
                       const void *message,
                       size_t n) {
        _cleanup_(keys_forget) struct keys k = { 0 };
        struct text t, nonce, salt_text, count;
        uint8_t salt[SCRAM_SALT_MAX];
        ssize_t salt_bytes;
        size_t at;

        if (!text_init(&t, message, n) || !take_value(&t, 'r', &nonce) ||
            !take_value(&t, 's', &salt_text) || !take_value(&t, 'i', &count) ||
            nonce.n <= s->client_nonce_bytes ||
            memcmp(nonce.p, s->nonce, s->client_nonce_bytes) != 0 ||
            !copy_text(s->nonce, sizeof(s->nonce), nonce) ||
            read_iterations(count) < MAX(iterations_min, 1u))
                return -EBADMSG;
        salt_bytes = base64_read(salt_text.p, salt_text.n, salt, sizeof(salt));
        if (salt_bytes < 0)
                return -EBADMSG;
        if (!keys_derive(s->hash, password, salt, (size_t) salt_bytes, read_iterations(count), &k))
                return -ENOMEM;

        memcpy(s->stored_key, k.stored, sizeof(k.stored));
        memcpy(s->server_key, k.server, sizeof(k.server));
        at = (size_t) snprintf(s->out, sizeof(s->out), "c=biws,r=%s,p=", s->nonce);
        transcribe(s, message, n);
        transcribe(s, s->out, at - strlen(",p="));
        if (!apply_signature(s, k.client))
                return -ENOMEM;
        base64_write(s->out + at, k.client, key_bytes(s->hash));
        return 0;
}

int scram_client_finish(struct scram *s, const void *message, size_t n) {
        struct text t;

        if (!text_init(&t, message, n))
                return -EBADMSG;
        if (write_server_final(s) < 0)
                return -ENOMEM;
        return text_is(take_field(&t), s->out) ? 0 : -EACCES;
}

int plain_parse(const void *message,
                size_t n,
                char ret_user[static SCRAM_NAME_MAX + 1],
                char ret_password[static PASSWORD_BYTES_MAX + 1]) {
        struct text parts[2], rest = { message, n };

        for (size_t i = 0; i < 2; i++) {
                const char *end = rest.n > 0 ? memchr(rest.p, '\0', rest.n) : NULL;

                if (!end)
                        return -EBADMSG;
                parts[i] = (struct text){ rest.p, (size_t) (end - rest.p) };
                rest = (struct text){ end + 1, rest.n - parts[i].n - 1 };
        }
        return !memchr(rest.p, '\0', rest.n) && copy_text(ret_user, SCRAM_NAME_MAX + 1, parts[1]) &&
                               copy_text(ret_password, PASSWORD_BYTES_MAX + 1, rest) &&
                               (parts[0].n == 0 || text_is(parts[0], ret_user))
                       ? 0
                       : -EBADMSG;
}

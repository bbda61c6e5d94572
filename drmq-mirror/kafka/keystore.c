/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-mirror/kafka/keystore.h"

#include <ctype.h>
#include <openssl/err.h>
#include <openssl/pkcs12.h>
#include <openssl/provider.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <sys/stat.h>

#include "base/alloc.h"
#include "base/file-stamp.h"
#include "base/fs.h"
#include "io/portable.h"

#define STORE_BYTES_MAX ((size_t) 16 << 20)
#define DASHES "-----"

struct store {
        STACK_OF(X509) * certificates; /* that of the key comes first */
        EVP_PKEY *key;
};

static void store_done(struct store *s) {
        sk_X509_pop_free(s->certificates, X509_free);
        EVP_PKEY_free(s->key);
}

static int fail(char *text, const char *name, const char *reason) {
        (void) snprintf(text, TLS_TEXT_MAX, "cannot load %s: %s", name, reason);
        return -EINVAL;
}

/* This and the next function return why they failed, or NULL. */
static const char *read_pkcs12(struct store *s, BIO *bio, const char *password) {
        PKCS12 *p12 = d2i_PKCS12_bio(bio, NULL);
        X509 *own = NULL;
        bool is_read;

        if (!p12)
                return "it is neither a PEM nor a PKCS12 file";
        is_read = PKCS12_parse(p12, password, &s->key, &own, &s->certificates);
        /* Older Java versions encrypt certificates with RC2. */
        if (!is_read && OSSL_PROVIDER_try_load(NULL,
                                               portable_paths()->legacy_provider ?: "legacy",
                                               /* retain_fallbacks= */ 1))
                is_read = PKCS12_parse(p12, password, &s->key, &own, &s->certificates);
        PKCS12_free(p12);
        if (!is_read)
                return password ? "the password is wrong" : "it needs a password";
        return own && !X509_add_cert(s->certificates, own, X509_ADD_FLAG_PREPEND) ? "out of memory"
                                                                                  : NULL;
}

static const char *read_pem(struct store *s, BIO *bio, const char *text, const char *password) {
        for (X509 *x; (x = PEM_read_bio_X509_AUX(bio, NULL, NULL, ""));)
                if (!X509_add_cert(s->certificates, x, 0))
                        return "out of memory";
        if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE)
                return "it has an invalid certificate";
        if (!strstr(text, "PRIVATE KEY" DASHES) || BIO_reset(bio) < 0)
                return NULL;
        return PEM_read_bio_PrivateKey(bio, &s->key, NULL, (char *) (password ?: ""))
                       ? NULL
                       : "its private key is invalid, or ssl.key.password is wrong";
}

/* A properties file joins the lines of PEM text, but OpenSSL needs each marker on a line of its own. */
static char *split_pem(const char *text) {
        char *pem = mem_alloc(2 * strlen(text) + 1), *to = pem;
        bool is_in_marker = false;

        while (pem && *text) {
                if (strncmp(text, DASHES, strlen(DASHES)) != 0) {
                        if (is_in_marker || !isspace((unsigned char) *text))
                                *to++ = *text;
                        text++;
                        continue;
                }
                is_in_marker = !is_in_marker;
                to = stpcpy(to, is_in_marker ? "\n" DASHES : DASHES "\n");
                text += strlen(DASHES);
        }
        if (pem)
                *to = '\0';
        return pem;
}

/* Adds the contents of the property @file, or of the property after it, which is the same as text. */
static int store_read(struct store *s,
                      const struct kafka_properties *p,
                      enum property file,
                      const char *password,
                      char *text) {
        const char *path = p->values[file], *pem = p->values[file + 1], *problem;
        _cleanup_(mem_freep) char *data = NULL;
        size_t n = 0;
        BIO *bio;
        int r = 0;

        if (!path && !pem)
                return 0;
        if (path)
                r = fs_read_file(path, STORE_BYTES_MAX, &data, &n);
        else if ((data = split_pem(pem)))
                n = strlen(data);
        if (r < 0)
                return fail(text, path, strerrordesc_np(-r));
        if (path && n >= 4 &&
            (memcmp(data, "\xfe\xed\xfe\xed", 4) == 0 ||
             memcmp(data, "\xce\xce\xce\xce", 4) == 0)) {
                (void) snprintf(
                        text,
                        TLS_TEXT_MAX,
                        "JKS files are not supported. Convert this one with: keytool -importkeystore -deststoretype PKCS12 -srckeystore %s -destkeystore %s.p12",
                        path,
                        path);
                return -EINVAL;
        }

        s->certificates = s->certificates ?: sk_X509_new_null();
        bio = data && s->certificates ? BIO_new_mem_buf(data, (int) n) : NULL;
        problem = !bio ? "out of memory"
                  : strstr(data, DASHES "BEGIN")
                          ? read_pem(s, bio, data, p->values[PROPERTY_KEY_PASSWORD] ?: password)
                          : read_pkcs12(s, bio, password);
        BIO_free(bio);
        if (data)
                explicit_bzero(data, n);
        return problem ? fail(text, path ?: "the PEM text in the properties", problem) : 0;
}

/* The given CAs replace the system's. */
static int use_trust(SSL_CTX *ctx, const struct kafka_properties *p, char *text) {
        const char *path = p->values[PROPERTY_CA_FILE];
        _cleanup_(store_done) struct store s = {};
        X509_STORE *trusted;
        struct stat st;
        int r;

        if (path ? streq(path, "probe") : !p->values[PROPERTY_CA_TEXT])
                return 0;
        trusted = X509_STORE_new();
        if (!trusted)
                return fail(text, "the CAs", "out of memory");
        SSL_CTX_set_cert_store(ctx, trusted);
        (void) X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(ctx), X509_V_FLAG_PARTIAL_CHAIN);
        if (path && stat(path, &st) == 0 && S_ISDIR(st.st_mode))
                return X509_STORE_load_path(trusted, path) ? 0 : fail(text, path, "out of memory");

        r = store_read(&s, p, PROPERTY_CA_FILE, p->values[PROPERTY_CA_PASSWORD], text);
        if (r >= 0 && sk_X509_num(s.certificates) <= 0)
                return fail(text, path ?: "the CAs", "there is no certificate in it");
        for (int i = 0; r >= 0 && i < sk_X509_num(s.certificates); i++)
                if (!X509_STORE_add_cert(trusted, sk_X509_value(s.certificates, i)))
                        return fail(text, "the CAs", "out of memory");
        return r;
}

static int use_identity(SSL_CTX *ctx, const struct kafka_properties *p, char *text) {
        const char *password =
                p->values[PROPERTY_CERTIFICATE_PASSWORD] ?: p->values[PROPERTY_KEY_PASSWORD];
        _cleanup_(store_done) struct store s = {};
        X509 *own;
        int r;

        r = store_read(&s, p, PROPERTY_CERTIFICATE_FILE, password, text)
                    ?: store_read(&s, p, PROPERTY_KEY_FILE, password, text);
        if (r < 0 || !s.certificates)
                return r;
        own = sk_X509_shift(s.certificates);
        if (!own || !s.key)
                r = fail(text,
                         "the client certificate",
                         own ? "its private key is missing"
                             : "there is none in the properties or the file");
        else if (SSL_CTX_use_cert_and_key(ctx, own, s.key, s.certificates, /* override= */ 1) != 1)
                r = fail(text,
                         "the client certificate",
                         ERR_reason_error_string(ERR_peek_last_error()) ?: "it is invalid");
        X509_free(own);
        return r;
}

bool keystore_checks_host(const struct kafka_properties *p) {
        return strcasecmp(p->values[PROPERTY_HOST_CHECK] ?: "https", "https") == 0;
}

/* Like Kafka's clients, this accepts the common name if the certificate has no DNS names. */
static int verify_chain(X509_STORE_CTX *chain, void *userdata) {
        X509_VERIFY_PARAM *param = X509_STORE_CTX_get0_param(chain);

        X509_VERIFY_PARAM_set_hostflags(param, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
        if (!keystore_checks_host(userdata) && (!X509_VERIFY_PARAM_set1_host(param, NULL, 0) ||
                                                !X509_VERIFY_PARAM_set1_ip(param, NULL, 0)))
                return 0;
        return X509_verify_cert(chain) > 0;
}

int keystore_load(const struct kafka_properties *p,
                  struct tls_context **ret,
                  char reterr_text[static TLS_TEXT_MAX]) {
        _cleanup_(tls_context_freep) struct tls_context *context = NULL;
        const char *versions = p->values[PROPERTY_TLS_VERSIONS] ?: "TLSv1.2,TLSv1.3";
        SSL_CTX *ctx;
        int r;

        /* A context without files is never reloaded, so the following changes stay. */
        if (tls_context_new(&(struct tls_config){ .role = TLS_CLIENT }, &context) < 0)
                return fail(reterr_text, "the TLS settings", "out of memory");
        ctx = tls_context_get(context, reterr_text);
        if (!ctx)
                return -EINVAL;

        if (!strcasestr(versions, "TLSv1.2"))
                (void) SSL_CTX_set_min_proto_version(ctx, TLS1_3_VERSION);
        if (!strcasestr(versions, "TLSv1.3") ||
            strcasecmp(p->values[PROPERTY_TLS_VERSION] ?: "", "TLSv1.2") == 0)
                (void) SSL_CTX_set_max_proto_version(ctx, TLS1_2_VERSION);
        SSL_CTX_set_cert_verify_callback(ctx, verify_chain, (void *) p);
        r = use_trust(ctx, p, reterr_text) ?: use_identity(ctx, p, reterr_text);
        ERR_clear_error();
        if (r >= 0)
                *ret = TAKE_PTR(context);
        return r;
}

uint32_t keystore_stamp(const struct kafka_properties *p) {
        const char *paths[] = { p->values[PROPERTY_CA_FILE],
                                p->values[PROPERTY_CERTIFICATE_FILE],
                                p->values[PROPERTY_KEY_FILE] };

        return file_stamp(paths, ELEMENTSOF(paths));
}

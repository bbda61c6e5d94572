/* SPDX-License-Identifier: Apache-2.0 */
#include "loop/tls.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/file-stamp.h"
#include "base/time.h"
#include "io/portable.h"

#define REFRESH_USEC USEC_PER_SEC
#define CHAIN_BYTES_MAX (32L << 10)
/* Forward secrecy and authenticated encryption only. AES-128 comes first because it is fastest. */
#define CIPHERS_TLS12 "ECDHE+AES128+AESGCM:ECDHE+AESGCM:ECDHE+CHACHA20"
#define CIPHERS_TLS13 "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"

/* When all certificates of a chain are valid, in seconds since 1970. */
struct validity {
        int64_t start, expiry;
};

struct tls_context {
        struct tls_config config; /* owns its strings */
        SSL_CTX *ctx;
        struct validity validity;
        bool is_rejected;   /* the last attempt to load the files failed */
        int64_t retry_time; /* when the rejected certificate becomes valid; 0: never */
        uint32_t stamp;     /* of the files at the last attempt to load them */
        usec_t checked_usec;
};

static bool copy_path(const char **path) {
        if (!*path)
                return true;
        *path = mem_strdup(*path);
        return *path != NULL;
}

int tls_context_new(const struct tls_config *config, struct tls_context **ret) {
        struct tls_context *c = new0(struct tls_context, 1);
        bool is_copied;

        if (!c)
                return -ENOMEM;

        c->config = *config;
        is_copied = copy_path(&c->config.certificate_file);
        is_copied = copy_path(&c->config.key_file) && is_copied;
        is_copied = copy_path(&c->config.ca_file) && is_copied;
        is_copied = copy_path(&c->config.ca_text) && is_copied;
        if (!is_copied) {
                tls_context_free(c);
                return -ENOMEM;
        }
        *ret = c;
        return 0;
}

struct tls_context *tls_context_free(struct tls_context *c) {
        if (!c)
                return NULL;

        SSL_CTX_free(c->ctx);
        mem_free((char *) c->config.certificate_file);
        mem_free((char *) c->config.key_file);
        mem_free((char *) c->config.ca_file);
        mem_free((char *) c->config.ca_text);
        return mem_free(c);
}

static const char *load_error(const char *path, const char *expected) {
        const unsigned long e = ERR_peek_error();
        struct stat st;

        if (stat(path, &st) < 0 || access(path, R_OK) < 0)
                return strerrordesc_np(errno);
        if (S_ISDIR(st.st_mode))
                return "it is a directory";
        if (ERR_GET_LIB(e) == ERR_LIB_X509 && ERR_GET_REASON(e) == X509_R_KEY_VALUES_MISMATCH)
                return "it does not belong to the certificate";
        return ERR_GET_LIB(e) == ERR_LIB_SSL && ERR_GET_REASON(e) < ERR_R_FATAL
                       ? ERR_reason_error_string(e) ?: expected
                       : expected;
}

static int load_failed(char *text, const char *what, const char *path, const char *why) {
        (void) snprintf(text, TLS_TEXT_MAX, "cannot load the %s from %s: %s", what, path, why);
        ERR_clear_error();
        return -EINVAL;
}

static int setup_failed(char *text) {
        (void) snprintf(text,
                        TLS_TEXT_MAX,
                        "cannot set up TLS: %s",
                        ERR_reason_error_string(ERR_peek_error()) ?: "out of memory");
        ERR_clear_error();
        return -EINVAL;
}

/* Keeps OpenSSL from asking for a passphrase on the terminal. */
static int
no_passphrase(_unused_ char *p, _unused_ int n, _unused_ int is_writing, _unused_ void *userdata) {
        return -1;
}

static int use_files(SSL_CTX *ctx, const struct tls_config *config, char *text) {
        const char *path = config->certificate_file;

        SSL_CTX_set_default_passwd_cb(ctx, no_passphrase);
        if (SSL_CTX_use_certificate_chain_file(ctx, path) != 1)
                return load_failed(text,
                                   "certificate",
                                   path,
                                   load_error(path, "it contains no certificate in PEM format"));

        path = config->key_file ?: path;
        if (SSL_CTX_use_PrivateKey_file(ctx, path, SSL_FILETYPE_PEM) != 1)
                return load_failed(
                        text,
                        "private key",
                        path,
                        load_error(path, "it contains no unencrypted private key in PEM format"));
        if (SSL_CTX_check_private_key(ctx) != 1)
                return load_failed(
                        text, "private key", path, "it does not belong to the certificate");
        return 0;
}

/* TLS 1.3 makes a server sign the handshake even if nobody verifies who it is. */
static int use_temporary_certificate(SSL_CTX *ctx, char *text) {
        EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
        X509 *x = X509_new();
        const bool is_made = key && x && X509_gmtime_adj(X509_getm_notBefore(x), 0) &&
                             X509_gmtime_adj(X509_getm_notAfter(x), 0) &&
                             X509_NAME_add_entry_by_txt(X509_get_subject_name(x),
                                                        "CN",
                                                        MBSTRING_ASC,
                                                        (const unsigned char *) "drmqd",
                                                        -1,
                                                        -1,
                                                        0) &&
                             X509_set_issuer_name(x, X509_get_subject_name(x)) &&
                             X509_set_pubkey(x, key) && X509_sign(x, key, EVP_sha256()) > 0 &&
                             SSL_CTX_use_certificate(ctx, x) == 1 &&
                             SSL_CTX_use_PrivateKey(ctx, key) == 1;

        X509_free(x);
        EVP_PKEY_free(key);
        return is_made ? 0 : setup_failed(text);
}

static bool add_anchors(SSL_CTX *ctx, const char *pem) {
        BIO *bio = BIO_new_mem_buf(pem, -1);
        bool has_any = false;

        for (X509 *x; bio && (x = PEM_read_bio_X509(bio, NULL, no_passphrase, NULL)); X509_free(x))
                has_any |= X509_STORE_add_cert(SSL_CTX_get_cert_store(ctx), x) == 1;
        BIO_free(bio);
        if (has_any)
                ERR_clear_error(); /* the end of the text */
        return has_any;
}

static bool trust_system(SSL_CTX *ctx) {
        const char *file = portable_paths()->ca_file;

        /* As with OpenSSL's own default, a file that cannot be loaded adds no trust. */
        if (file && SSL_CTX_load_verify_file(ctx, file) != 1)
                ERR_clear_error();
        return SSL_CTX_set_default_verify_paths(ctx) == 1;
}

static int use_trust(SSL_CTX *ctx, const struct tls_config *config, char *text) {
        int mode = SSL_VERIFY_PEER;

        if (!config->ca_file && config->role != TLS_CLIENT)
                return 0;
        if (config->ca_text ? !add_anchors(ctx, config->ca_text)
                            : !config->ca_file && !trust_system(ctx))
                return setup_failed(text);
        if (config->ca_file && SSL_CTX_load_verify_file(ctx, config->ca_file) != 1)
                return load_failed(
                        text,
                        "CA certificates",
                        config->ca_file,
                        load_error(config->ca_file, "it contains no certificate in PEM format"));

        /* Every certificate in the file is a trust anchor, even if it is not a root. */
        if ((config->ca_file || config->ca_text) &&
            X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(ctx), X509_V_FLAG_PARTIAL_CHAIN) != 1)
                return setup_failed(text);

        /* Clients with several certificates choose by this list. */
        if (config->role == TLS_SERVER)
                SSL_CTX_set_client_CA_list(ctx, SSL_load_client_CA_file(config->ca_file));
        if (config->requires_certificate || config->role == TLS_NODE)
                mode |= SSL_VERIFY_FAIL_IF_NO_PEER_CERT;
        SSL_CTX_set_verify(ctx, mode, NULL);
        return 0;
}

static int configure(SSL_CTX *ctx, const struct tls_config *config, char *text) {
        const int version = config->role == TLS_NODE ? TLS1_3_VERSION : TLS1_2_VERSION;
        int r = 0;

        /* The system's configuration may already demand more. */
        if ((SSL_CTX_get_min_proto_version(ctx) < version &&
             SSL_CTX_set_min_proto_version(ctx, version) != 1) ||
            SSL_CTX_set_cipher_list(ctx, CIPHERS_TLS12) != 1 ||
            SSL_CTX_set_ciphersuites(ctx, CIPHERS_TLS13) != 1)
                return setup_failed(text);

        /* Sessions are not resumed, so every connection is verified against the current files. All
         * protocols have lengths of their own, so an end without close_notify hides nothing. */
        SSL_CTX_set_options(ctx,
                            SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION |
                                    SSL_OP_CIPHER_SERVER_PREFERENCE | SSL_OP_PRIORITIZE_CHACHA |
                                    SSL_OP_IGNORE_UNEXPECTED_EOF);
        SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
        SSL_CTX_set_num_tickets(ctx, 0);
        SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS);
        SSL_CTX_set_max_cert_list(ctx, CHAIN_BYTES_MAX);
        SSL_CTX_set_read_ahead(ctx, 1);

        if (config->certificate_file)
                r = use_files(ctx, config, text);
        else if (config->role == TLS_NODE)
                r = use_temporary_certificate(ctx, text);
        return r < 0 ? r : use_trust(ctx, config, text);
}

static int64_t seconds_of(const ASN1_TIME *t, int64_t fallback) {
        struct tm tm = {};

        return ASN1_TIME_to_tm(t, &tm) == 1 ? timegm(&tm) : fallback;
}

static void validity_narrow(struct validity *v, const X509 *x) {
        v->start = MAX(v->start, seconds_of(X509_get0_notBefore(x), 0));
        v->expiry = MIN(v->expiry, seconds_of(X509_get0_notAfter(x), INT64_MAX));
}

static struct validity chain_validity(SSL_CTX *ctx) {
        struct validity v = { 0, INT64_MAX };
        STACK_OF(X509) *chain = NULL;

        validity_narrow(&v, SSL_CTX_get0_certificate(ctx));
        (void) SSL_CTX_get0_chain_certs(ctx, (void *) &chain);
        for (int i = 0; i < sk_X509_num(chain); i++)
                validity_narrow(&v, sk_X509_value(chain, i));
        return v;
}

/* A certificate that is not valid now never replaces one that is. */
static int check_replacement(struct tls_context *c, struct validity next, char *text) {
        const int64_t now = now_wall_ms() / 1000;

        if (!c->ctx || now < c->validity.start || now > c->validity.expiry ||
            (now >= next.start && now <= next.expiry))
                return 0;
        c->retry_time = now < next.start ? next.start : 0;
        return load_failed(text,
                           "certificate",
                           c->config.certificate_file,
                           now < next.start ? "it is not valid yet" : "it has expired");
}

static uint32_t files_stamp(const struct tls_config *config) {
        const char *paths[] = { config->certificate_file, config->key_file, config->ca_file };

        return file_stamp(paths, ELEMENTSOF(paths));
}

int tls_context_load(struct tls_context *c, char reterr_text[static TLS_TEXT_MAX]) {
        struct validity validity = {};
        SSL_CTX *ctx;
        int r;

        c->retry_time = 0;
        c->stamp = files_stamp(&c->config);
        c->checked_usec = now_monotonic_usec();

        ERR_clear_error();
        ctx = SSL_CTX_new(TLS_method());
        r = ctx ? configure(ctx, &c->config, reterr_text) : setup_failed(reterr_text);
        if (r >= 0 && c->config.certificate_file) {
                validity = chain_validity(ctx);
                r = check_replacement(c, validity, reterr_text);
        }
        c->is_rejected = r < 0;
        if (r < 0) {
                SSL_CTX_free(ctx);
                return r;
        }

        SSL_CTX_free(c->ctx);
        c->ctx = ctx;
        c->validity = validity;
        return 0;
}

void tls_context_refresh(struct tls_context *c) {
        const usec_t now = now_monotonic_usec();
        char text[TLS_TEXT_MAX];
        int r;

        if (now < usec_add(c->checked_usec, REFRESH_USEC))
                return;
        c->checked_usec = now;
        if (files_stamp(&c->config) == c->stamp &&
            (c->retry_time == 0 || now_wall_ms() / 1000 < c->retry_time))
                return;

        r = tls_context_load(c, text);
        if (c->config.on_change)
                c->config.on_change(c->config.userdata, r < 0 ? text : NULL);
}

int64_t tls_context_expiry(const struct tls_context *c) {
        return c->validity.expiry;
}

const char *tls_context_problem(struct tls_context *c) {
        int64_t now;

        if (!c || !c->ctx || !c->config.certificate_file)
                return NULL;

        tls_context_refresh(c);
        now = now_wall_ms() / 1000;
        if (now > c->validity.expiry)
                return "the TLS certificate has expired";
        if (now < c->validity.start)
                return "the TLS certificate is not valid yet";
        return c->is_rejected ? "the new TLS certificate files were rejected" : NULL;
}

bool tls_context_is_outdated(struct tls_context *c) {
        const int64_t now = now_wall_ms() / 1000;

        return tls_context_problem(c) && (now > c->validity.expiry || now < c->validity.start);
}

const struct tls_config *tls_context_config(const struct tls_context *c) {
        return &c->config;
}

SSL_CTX *tls_context_get(struct tls_context *c, char reterr_text[static TLS_TEXT_MAX]) {
        if (c->ctx)
                tls_context_refresh(c);
        else
                (void) tls_context_load(c, reterr_text);
        return c->ctx;
}

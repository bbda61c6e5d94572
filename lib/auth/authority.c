/* SPDX-License-Identifier: Apache-2.0 */
#include "auth/authority.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>

#include "base/alloc.h"

#define CA_DAYS 7300
#define NODE_DAYS 90
#define RENEWAL_DAYS 30
#define SECONDS_PER_DAY 86400L

static void x509_freep(X509 **x) {
        X509_free(*x);
}

static void key_freep(EVP_PKEY **k) {
        EVP_PKEY_free(*k);
}

/* An error that stays in OpenSSL's queue would be blamed on the thread's next TLS connection. */
static void bio_freep(BIO **b) {
        BIO_free(*b);
        ERR_clear_error();
}

static X509 *read_certificate(const char *pem) {
        _cleanup_(bio_freep) BIO *b = BIO_new_mem_buf(pem, -1);

        return b ? PEM_read_bio_X509(b, NULL, NULL, (void *) "") : NULL;
}

static STACK_OF(X509) * read_certificates(const char *pem) {
        _cleanup_(bio_freep) BIO *b = BIO_new_mem_buf(pem, -1);
        STACK_OF(X509) *all = sk_X509_new_null();
        X509 *x;

        while (b && all && (x = PEM_read_bio_X509(b, NULL, NULL, (void *) "")))
                if (sk_X509_push(all, x) <= 0)
                        X509_free(x);
        return all;
}

/* The empty passphrase keeps OpenSSL from prompting. */
static EVP_PKEY *read_key(const char *pem) {
        _cleanup_(bio_freep) BIO *b = BIO_new_mem_buf(pem, -1);

        return b ? PEM_read_bio_PrivateKey(b, NULL, NULL, (void *) "") : NULL;
}

static char *to_pem(X509 *leaf, X509 *ca, EVP_PKEY *key) {
        _cleanup_(bio_freep) BIO *b = BIO_new(BIO_s_mem());
        char *text = NULL;
        long n;

        if (!b || (leaf && !PEM_write_bio_X509(b, leaf)) || (ca && !PEM_write_bio_X509(b, ca)) ||
            (key && !PEM_write_bio_PrivateKey(b, key, NULL, NULL, 0, NULL, NULL)))
                return NULL;
        n = BIO_get_mem_data(b, &text);
        return n > 0 ? mem_strndup(text, (size_t) n) : NULL;
}

static bool extend(X509 *x, X509 *ca, int nid, const char *value) {
        X509_EXTENSION *e;
        X509V3_CTX context = {};
        bool is_added;

        X509V3_set_ctx(&context, ca, x, NULL, NULL, 0);
        e = X509V3_EXT_conf_nid(NULL, &context, nid, value);
        is_added = e && X509_add_ext(x, e, -1);
        X509_EXTENSION_free(e);
        return is_added;
}

static bool describe(X509 *x, X509 *ca, const char *name, EVP_PKEY *key) {
        return X509_set_version(x, X509_VERSION_3) && X509_set_pubkey(x, key) &&
               X509_NAME_add_entry_by_NID(X509_get_subject_name(x),
                                          NID_commonName,
                                          MBSTRING_ASC,
                                          (const uint8_t *) name,
                                          -1,
                                          -1,
                                          0) &&
               X509_set_issuer_name(x, X509_get_subject_name(ca)) &&
               extend(x, ca, NID_subject_key_identifier, "hash");
}

/* The certificate is backdated by a day, for clients whose clocks are behind. */
static bool sign(X509 *x, EVP_PKEY *key, int days) {
        uint64_t serial;

        return RAND_bytes((uint8_t *) &serial, sizeof(serial)) == 1 &&
               ASN1_INTEGER_set_uint64(X509_get_serialNumber(x), serial | 1) &&
               X509_time_adj_ex(X509_getm_notBefore(x), -1, 0, NULL) &&
               X509_time_adj_ex(X509_getm_notAfter(x), days, 0, NULL) &&
               X509_sign(x, key, EVP_sha256()) > 0;
}

bool is_ip_address(const char *host) {
        struct in6_addr a;

        return inet_pton(AF_INET, host, &a) == 1 || inet_pton(AF_INET6, host, &a) == 1;
}

char *authority_new_key(void) {
        _cleanup_(key_freep) EVP_PKEY *key = EVP_EC_gen("P-256");

        return to_pem(NULL, NULL, key);
}

char *authority_new_issuer(void) {
        _cleanup_(key_freep) EVP_PKEY *key = EVP_EC_gen("P-256");
        _cleanup_(x509_freep) X509 *x = X509_new();
        uint32_t number = 0;
        char name[32];

        /* Clients trust two CAs during a rotation, and some tell them apart only by their names. */
        (void) RAND_bytes((uint8_t *) &number, sizeof(number));
        (void) snprintf(name, sizeof(name), AUTHORITY_NAME "%08x", (unsigned) number);
        if (!key || !x || !describe(x, x, name, key) ||
            !extend(x, x, NID_basic_constraints, "critical,CA:TRUE,pathlen:0") ||
            !extend(x, x, NID_key_usage, "critical,keyCertSign") || !sign(x, key, CA_DAYS))
                return NULL;
        return to_pem(NULL, x, key);
}

static char *alternative_names(const char *const *hosts, size_t n) {
        char *all = mem_strdup("");

        for (size_t i = 0; all && i < n; i++) {
                _cleanup_(mem_freep) char *before = all;

                all = mem_asprintf("%s%s%s:%s",
                                   before,
                                   i > 0 ? "," : "",
                                   is_ip_address(hosts[i]) ? "IP" : "DNS",
                                   hosts[i]);
        }
        return all;
}

char *authority_issue(const char *issuer, const char *key, const char *const *hosts, size_t n) {
        _cleanup_(key_freep) EVP_PKEY *ca_key = read_key(issuer), *own = read_key(key);
        _cleanup_(x509_freep) X509 *ca = read_certificate(issuer), *x = X509_new();
        _cleanup_(mem_freep) char *name = alternative_names(hosts, n);

        if (!ca_key || !own || !ca || !x || !name || !describe(x, ca, "DRMQ node", own) ||
            !extend(x, ca, NID_authority_key_identifier, "keyid") ||
            !extend(x, ca, NID_basic_constraints, "critical,CA:FALSE") ||
            !extend(x, ca, NID_key_usage, "critical,digitalSignature") ||
            !extend(x, ca, NID_ext_key_usage, "serverAuth,clientAuth") ||
            !extend(x, ca, NID_subject_alt_name, name) || !sign(x, ca_key, NODE_DAYS))
                return NULL;
        return to_pem(x, ca, NULL);
}

int authority_renew(const char *issuer, const char *certificate, char **ret) {
        _cleanup_(x509_freep) X509 *ca = read_certificate(issuer),
                                   *x = read_certificate(certificate);
        _cleanup_(key_freep) EVP_PKEY *key = read_key(issuer);
        time_t due = time(NULL) + RENEWAL_DAYS * SECONDS_PER_DAY;

        if (!ca || !x || !key)
                return -EBADMSG;
        if (X509_cmp_time(X509_get0_notAfter(x), &due) > 0 &&
            X509_cmp_current_time(X509_get0_notBefore(x)) < 0)
                return 0;
        if (X509_verify(x, key) != 1) {
                ERR_clear_error();
                return -EKEYREJECTED;
        }
        *ret = sign(x, key, NODE_DAYS) ? to_pem(x, ca, NULL) : NULL;
        return *ret ? 1 : -EBADMSG;
}

char *authority_reissue(const char *issuer, const char *certificate, const char *new_key) {
        _cleanup_(x509_freep) X509 *ca = read_certificate(issuer),
                                   *x = read_certificate(certificate);
        _cleanup_(key_freep) EVP_PKEY *key = read_key(issuer), *own = read_key(new_key);

        if (!ca || !x || !key || !own)
                return NULL;
        X509_EXTENSION_free(
                X509_delete_ext(x, X509_get_ext_by_NID(x, NID_authority_key_identifier, -1)));
        X509_EXTENSION_free(
                X509_delete_ext(x, X509_get_ext_by_NID(x, NID_subject_key_identifier, -1)));
        if (!X509_set_issuer_name(x, X509_get_subject_name(ca)) || !X509_set_pubkey(x, own) ||
            !extend(x, ca, NID_subject_key_identifier, "hash") ||
            !extend(x, ca, NID_authority_key_identifier, "keyid") || !sign(x, key, NODE_DAYS))
                return NULL;
        return to_pem(x, ca, NULL);
}

static const char *verify(STACK_OF(X509) * chain, STACK_OF(X509) * trusted) {
        X509_STORE_CTX *c = X509_STORE_CTX_new();
        const char *error = "out of memory";

        if (c && X509_STORE_CTX_init(c, NULL, sk_X509_value(chain, 0), chain) &&
            X509_STORE_CTX_set_purpose(c, X509_PURPOSE_SSL_SERVER)) {
                X509_STORE_CTX_set0_trusted_stack(c, trusted);
                X509_STORE_CTX_set_flags(c, X509_V_FLAG_PARTIAL_CHAIN);
                error = X509_verify_cert(c) == 1
                                ? NULL
                                : X509_verify_cert_error_string(X509_STORE_CTX_get_error(c));
        }
        X509_STORE_CTX_free(c);
        return error;
}

bool certificate_covers(const char *chain, const char *host) {
        _cleanup_(x509_freep) X509 *x = read_certificate(chain);

        return x &&
               (is_ip_address(host) ? X509_check_ip_asc(x, host, 0)
                                    : X509_check_host(x,
                                                      host,
                                                      0,
                                                      X509_CHECK_FLAG_NEVER_CHECK_SUBJECT |
                                                              X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS,
                                                      NULL)) == 1;
}

const char *certificate_check(const char *chain, const char *key, const char *ca) {
        STACK_OF(X509) *all = read_certificates(chain), *trusted = read_certificates(ca);
        _cleanup_(key_freep) EVP_PKEY *own = key ? read_key(key) : NULL;
        X509 *x = sk_X509_value(all, 0);
        const char *error;

        if (!x || (key && !own) || !trusted)
                error = "the certificate or the key is not in unencrypted PEM format";
        else if (key && X509_check_private_key(x, own) != 1)
                error = "the key does not belong to the certificate";
        else
                error = verify(all, trusted);
        sk_X509_pop_free(all, X509_free);
        sk_X509_pop_free(trusted, X509_free);
        ERR_clear_error();
        return error;
}

bool certificate_list_contains(const char *pem, const char *subset) {
        STACK_OF(X509) *all = read_certificates(pem), *wanted = read_certificates(subset);
        bool is_found = sk_X509_num(wanted) > 0;

        for (int i = 0; is_found && i < sk_X509_num(wanted); i++) {
                is_found = false;
                for (int k = 0; !is_found && k < sk_X509_num(all); k++)
                        is_found = X509_cmp(sk_X509_value(wanted, i), sk_X509_value(all, k)) == 0;
        }
        sk_X509_pop_free(all, X509_free);
        sk_X509_pop_free(wanted, X509_free);
        ERR_clear_error();
        return is_found;
}

char *certificate_to_pem(X509 *certificate) {
        return to_pem(certificate, NULL, NULL);
}

char *certificate_first(const char *pem) {
        _cleanup_(x509_freep) X509 *x = read_certificate(pem);

        return certificate_to_pem(x);
}

char *certificate_fingerprint(const char *pem) {
        _cleanup_(x509_freep) X509 *x = read_certificate(pem);
        uint8_t hash[FINGERPRINT_DIGITS / 2];
        char text[FINGERPRINT_DIGITS + 1];

        if (!x || !X509_digest(x, EVP_sha256(), hash, NULL) ||
            !OPENSSL_buf2hexstr_ex(text, sizeof(text), NULL, hash, sizeof(hash), '\0'))
                return NULL;
        return mem_strdup(text);
}

/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/server/https.h"

#include <gnutls/x509.h>
#include <stdlib.h>
#include <unistd.h>

#include "auth/authority.h"
#include "base/alloc.h"
#include "base/file-stamp.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/optional-file.h"

struct https_certificate {
        unsigned n_refs;
        gnutls_certificate_credentials_t credentials;
        time_t start, expiry; /* of the whole chain */
};

struct https {
        char *certificate_file, *key_file;
        struct https_certificate *current;
        uint32_t stamp;    /* of the files at the last attempt to load them */
        time_t retry_time; /* when the rejected certificate becomes valid; 0: never */
        usec_t checked_usec;
        bool has_fixed_key; /* only the key is a credential, which changes at a restart */
        bool needs_new_key;
};

static void certificate_unref(struct https_certificate *c) {
        if (!c || --c->n_refs > 0)
                return;
        if (c->credentials)
                gnutls_certificate_free_credentials(c->credentials);
        mem_free(c);
}

static void find_validity(struct https_certificate *c) {
        gnutls_x509_crt_t *chain;
        unsigned n;

        if (gnutls_certificate_get_x509_crt(c->credentials, 0, &chain, &n) < 0)
                return;
        for (unsigned i = 0; i < n; i++) {
                const time_t t = gnutls_x509_crt_get_expiration_time(chain[i]);

                c->expiry = i == 0 ? t : MIN(c->expiry, t);
                c->start = MAX(c->start, gnutls_x509_crt_get_activation_time(chain[i]));
                gnutls_x509_crt_deinit(chain[i]);
        }
        gnutls_free((void *) chain);
}

/* Returns NULL if the certificate is valid now. */
static const char *validity_problem(const struct https_certificate *c) {
        const time_t now = now_wall_ms() / 1000;

        return now < c->start ? "is not valid yet" : now > c->expiry ? "has expired" : NULL;
}

static uint32_t stamp_of(const struct https *h) {
        const char *const paths[] = { h->certificate_file, h->key_file };

        return file_stamp(paths, ELEMENTSOF(paths));
}

/* A node writes its new key before the certificate. With any other CA, the key may be still to come. */
static bool is_of_cluster_ca(const char *path) {
        _cleanup_(mem_freep) char *pem = NULL;
        gnutls_datum_t name = {};
        gnutls_x509_crt_t x;
        bool is_found;
        size_t n;

        if (fs_read_file(path, PEM_BYTES_MAX, &pem, &n) < 0 || gnutls_x509_crt_init(&x) < 0)
                return false;
        is_found = gnutls_x509_crt_import(x,
                                          &(gnutls_datum_t){ (uint8_t *) pem, (unsigned) n },
                                          GNUTLS_X509_FMT_PEM) >= 0 &&
                   gnutls_x509_crt_get_issuer_dn3(x, &name, 0) >= 0 &&
                   strstr((const char *) name.data, "CN=" AUTHORITY_NAME);
        gnutls_free(name.data);
        gnutls_x509_crt_deinit(x);
        return is_found;
}

static int load(struct https *h) {
        const char *const key_file = h->key_file ?: h->certificate_file;
        struct https_certificate *c;
        const char *problem;
        int r;

        h->retry_time = 0;
        h->stamp = stamp_of(h);
        if (access(h->certificate_file, R_OK) < 0)
                return log_error_errno(-errno, "Cannot read %s: %m", h->certificate_file);
        if (access(key_file, R_OK) < 0)
                return log_error_errno(-errno, "Cannot read %s: %m", key_file);

        c = new0(struct https_certificate, 1);
        if (!c)
                return log_oom();
        c->n_refs = 1;
        r = gnutls_certificate_allocate_credentials(&c->credentials);
        if (r >= 0)
                r = gnutls_certificate_set_x509_key_file(
                        c->credentials, h->certificate_file, key_file, GNUTLS_X509_FMT_PEM);
        if (r < 0) {
                certificate_unref(c);
                h->needs_new_key = r == GNUTLS_E_CERTIFICATE_KEY_MISMATCH && h->has_fixed_key &&
                                   is_of_cluster_ca(h->certificate_file);
                if (h->needs_new_key)
                        return -EAGAIN;
                return log_error_errno(-EINVAL,
                                       "Cannot load the certificate %s with the key %s: %s",
                                       h->certificate_file,
                                       key_file,
                                       gnutls_strerror(r));
        }

        find_validity(c);
        problem = validity_problem(c);
        if (problem)
                log_warning("The certificate in %s %s", h->certificate_file, problem);
        if (problem && h->current && !validity_problem(h->current)) {
                h->retry_time = c->start > now_wall_ms() / 1000 ? c->start : 0;
                certificate_unref(c);
                return -EKEYEXPIRED;
        }
        certificate_unref(h->current);
        h->current = c;
        return 0;
}

int https_open(struct gateway *g) {
        const char *directory = getenv("CREDENTIALS_DIRECTORY");
        struct https *h = new0(struct https, 1);
        int r = 0;

        if (!h)
                r = log_oom();
        else if (optional_file_find(g->config.https_certificate,
                                    directory,
                                    "tls-certificate",
                                    &h->certificate_file) < 0 ||
                 optional_file_find(g->config.https_key, directory, "tls-key", &h->key_file) < 0)
                r = -EINVAL;
        else if (h->certificate_file)
                r = load(h) < 0 ? -EINVAL : 0;
        else if (h->key_file)
                r = log_error_errno(-EINVAL, "--https-key needs --https-cert");

        if (r >= 0)
                h->has_fixed_key =
                        g->config.https_certificate && h->key_file && !g->config.https_key;
        g->https = h && h->current ? h : https_free(h);
        return r;
}

struct https *https_free(struct https *h) {
        if (!h)
                return NULL;
        certificate_unref(h->current);
        mem_free(h->certificate_file);
        mem_free(h->key_file);
        return mem_free(h);
}

void https_reload(struct https *h) {
        const int r = load(h);

        if (r < 0 && !h->needs_new_key)
                log_warning("Keeping the old certificate");
        else if (r >= 0)
                log_info("Reloaded the certificate");
}

static void refresh(struct https *h) {
        const usec_t now = now_monotonic_usec();

        if (now < usec_add(h->checked_usec, HTTPS_CHECK_USEC))
                return;
        h->checked_usec = now;
        if (stamp_of(h) != h->stamp ||
            (h->retry_time != 0 && now_wall_ms() / 1000 >= h->retry_time))
                https_reload(h);
}

bool https_has_fixed_key(const struct https *h) {
        return h && h->has_fixed_key;
}

bool https_needs_restart(struct https *h) {
        refresh(h);
        return h->needs_new_key;
}

uint64_t https_expiry(struct https *h) {
        if (!h)
                return 0;
        refresh(h);
        return (uint64_t) MAX(h->current->expiry, (time_t) 0);
}

struct https_certificate *https_attach(struct https *h, gnutls_session_t session) {
        refresh(h);
        /* After a failure the session has no certificate, and its handshake fails. */
        (void) gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, h->current->credentials);
        h->current->n_refs++;
        return h->current;
}

void https_detach(struct https_certificate *c) {
        certificate_unref(c);
}

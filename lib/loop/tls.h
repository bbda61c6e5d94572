/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A TLS context holds the certificate, the key and the trusted CAs for one kind of connection. It
 * reads them from files, and reads them again when they change. A connection keeps what it began
 * with, so a reload affects only new connections. tls-conn.h has the connections.
 */

#include "base/macro.h"

#define TLS_TEXT_MAX 400u

struct ssl_ctx_st;
struct tls_context;

enum tls_role {
        TLS_CLIENT, /* verifies the server; without ca_file, against the system's CAs */
        TLS_SERVER, /* with ca_file, requests and verifies client certificates */
        /* Either end of a link between nodes, with TLS 1.3 only. Without ca_file it does not verify
         * the other end, and without certificate_file it presents a temporary certificate. */
        TLS_NODE,
};

struct tls_config {
        enum tls_role role;
        const char *certificate_file; /* with its chain; may be NULL except for a server */
        const char *key_file;         /* NULL: the key is in certificate_file */
        const char *ca_file;
        const char *ca_text;       /* for a client: PEM certificates in place of ca_file */
        bool requires_certificate; /* of a server's clients */
        /* Optional. An accepted connection has failed its handshake. */
        void (*on_failure)(void *userdata, const char *remote, const char *text);
        /* Optional. The files have changed. @text is NULL if they were loaded, and otherwise the
         * reason why the old ones stay in use. */
        void (*on_change)(void *userdata, const char *text);
        void *userdata;
};

/* Copies @config, and reads nothing yet. Return: 0; -ENOMEM. */
int tls_context_new(const struct tls_config *config, struct tls_context **ret);
struct tls_context *tls_context_free(struct tls_context *c);
DEFINE_CLEANUP(struct tls_context *, tls_context_free)

/* Reads the files. After a failure, the previous ones stay in use. It is a failure if the new certificate is
 * not valid now and the previous one is.
 * Return: 0; -EINVAL, with the reason in @reterr_text. */
int tls_context_load(struct tls_context *c, char reterr_text[static TLS_TEXT_MAX]);
/* Loads the files if one has changed since the last attempt. Looks at most once a second. */
void tls_context_refresh(struct tls_context *c);
/* When the first certificate of the chain in certificate_file expires, in seconds since 1970.
 * Returns 0 if there is no such file. */
int64_t tls_context_expiry(const struct tls_context *c);
/* Refreshes the files. Returns NULL unless the certificate in use is not valid now, or the files were rejected.
 * @c may be NULL. */
const char *tls_context_problem(struct tls_context *c);
/* Like tls_context_problem(), but returns only whether the certificate in use is not valid now. */
bool tls_context_is_outdated(struct tls_context *c);

const struct tls_config *tls_context_config(const struct tls_context *c);
/* For a new connection: loads or refreshes the files. Returns NULL if they have never loaded. */
struct ssl_ctx_st *tls_context_get(struct tls_context *c, char reterr_text[static TLS_TEXT_MAX]);

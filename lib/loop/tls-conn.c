/* SPDX-License-Identifier: Apache-2.0 */
#include "loop/tls-conn.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/socket.h>

#include "base/alloc.h"
#include "loop/tls-subject.h"

#define RECORD_BYTES ((size_t) 16 << 10)
/* One system call moves several records. */
#define BATCH_BYTES (4 * RECORD_BYTES)
#define BATCH_OVERHEAD_BYTES 1024u
/* Beyond a batch, only alerts can pile up: the other end provokes them and does not read. */
#define OUTPUT_BYTES_MAX (2 * BATCH_BYTES)
#define BINDING_LABEL "EXPORTER-Channel-Binding" /* RFC 9266 */
#define CERTIFICATE_NAME_MAX 255

struct tls_conn {
        SSL *ssl;
        BIO_METHOD *method; /* its own, because libdrmq has no global state */
        int fd;
        enum tls_role role;
        char *host;
        bool is_established;
        bool is_drained; /* the last recv() did not fill its buffer */
        bool is_starved; /* OpenSSL holds no complete record */
        bool has_ended;  /* the other end sends no more */
        bool is_finished;
        int error, write_error; /* both are permanent */
        size_t handshake_bytes;
        uint8_t *out;
        size_t n_out, n_out_allocated, n_sent;
        char *text;
        char *certificate_name, *certificate_subject, *kafka_subject;
        uint8_t binding[IO_BINDING_BYTES];
};

static int _printf_(3, 4) fail(struct tls_conn *t, int error, const char *format, ...) {
        char text[TLS_TEXT_MAX];
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);

        if (t->error == 0) {
                t->error = error;
                t->text = mem_strdup(text);
        }
        return t->error;
}

/* OpenSSL's own socket BIO would raise SIGPIPE, and send each record separately. */

static int bio_read(BIO *bio, char *p, int n) {
        struct tls_conn *t = BIO_get_data(bio);
        ssize_t k;

        BIO_clear_retry_flags(bio);
        if (!t->is_established && t->handshake_bytes >= TLS_HANDSHAKE_BYTES_MAX) {
                (void) fail(t, IO_TLS_FAILED, "its TLS handshake is too large"); /* I3 */
                return -1;
        }
        do
                k = recv(t->fd, p, (size_t) n, MSG_DONTWAIT);
        while (k < 0 && errno == EINTR);

        t->is_drained = k < n;
        if (k > 0 && !t->is_established)
                t->handshake_bytes += (size_t) k;
        if (k == 0)
                BIO_set_flags(bio, BIO_FLAGS_IN_EOF);
        else if (k < 0 && errno == EAGAIN)
                BIO_set_retry_read(bio);
        else if (k < 0)
                t->error = -errno;
        return (int) k;
}

static bool reserve_output(struct tls_conn *t, size_t n) {
        const size_t n_needed = t->n_out + n;
        uint8_t *out;

        if (n_needed <= t->n_out_allocated)
                return true;
        out = n_needed <= OUTPUT_BYTES_MAX ? mem_realloc(t->out, n_needed) : NULL;
        if (!out)
                return false;
        t->out = out;
        t->n_out_allocated = n_needed;
        return true;
}

static int bio_write(BIO *bio, const char *p, int n) {
        struct tls_conn *t = BIO_get_data(bio);

        if (!reserve_output(t, (size_t) n)) {
                t->error = -ENOBUFS;
                return -1;
        }
        memcpy(t->out + t->n_out, p, (size_t) n);
        t->n_out += (size_t) n;
        return n;
}

static long bio_control(BIO *bio, int command, _unused_ long n, _unused_ void *p) {
        return command == BIO_CTRL_FLUSH ||
               (command == BIO_CTRL_EOF && BIO_test_flags(bio, BIO_FLAGS_IN_EOF));
}

static BIO *make_bio(struct tls_conn *t) {
        t->method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "drmq");
        if (!t->method)
                return NULL;
        BIO_meth_set_read(t->method, bio_read);
        BIO_meth_set_write(t->method, bio_write);
        BIO_meth_set_ctrl(t->method, bio_control);
        return BIO_new(t->method);
}

static bool expect_host(SSL *ssl, const char *host) {
        if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), host) == 1)
                return true;
        /* The common name is that of a user, so it must never pass for a host. */
        SSL_set_hostflags(
                ssl, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS | X509_CHECK_FLAG_NEVER_CHECK_SUBJECT);
        return SSL_set1_host(ssl, host) == 1 && SSL_set_tlsext_host_name(ssl, host) == 1;
}

static bool make_ssl(struct tls_conn *t, SSL_CTX *ctx) {
        BIO *bio;

        t->ssl = SSL_new(ctx);
        bio = t->ssl ? make_bio(t) : NULL;
        if (!bio)
                return false;

        BIO_set_data(bio, t);
        SSL_set_bio(t->ssl, bio, bio);
        if (!t->host) {
                SSL_set_accept_state(t->ssl);
                return true;
        }
        SSL_set_connect_state(t->ssl);
        return expect_host(t->ssl, t->host);
}

int tls_conn_new(struct tls_context *c, const char *host, struct tls_conn **ret) {
        struct tls_conn *t = new0(struct tls_conn, 1);
        char text[TLS_TEXT_MAX];
        SSL_CTX *ctx;

        if (!t)
                return -ENOMEM;

        t->fd = -EBADF;
        t->role = tls_context_config(c)->role;
        t->host = host ? mem_strdup(host) : NULL;
        ctx = tls_context_get(c, text);
        if ((host && !t->host) || (ctx && !make_ssl(t, ctx))) {
                tls_conn_free(t);
                return -ENOMEM;
        }
        if (!ctx)
                (void) fail(t, IO_TLS_FAILED, "%s", text);
        *ret = t;
        return 0;
}

struct tls_conn *tls_conn_free(struct tls_conn *t) {
        if (!t)
                return NULL;

        SSL_free(t->ssl);
        BIO_meth_free(t->method);
        mem_free(t->host);
        mem_free(t->out);
        mem_free(t->text);
        mem_free(t->certificate_name);
        mem_free(t->certificate_subject);
        mem_free(t->kafka_subject);
        return mem_free(t);
}

/* Errors */

static int fail_verification(struct tls_conn *t, long result) {
        switch (result) {
        case X509_V_ERR_CERT_HAS_EXPIRED:
                return fail(t, IO_TLS_FAILED, "its certificate has expired");
        case X509_V_ERR_CERT_NOT_YET_VALID:
                return fail(t, IO_TLS_FAILED, "its certificate is not valid yet");
        case X509_V_ERR_HOSTNAME_MISMATCH:
        case X509_V_ERR_IP_ADDRESS_MISMATCH:
                return fail(t, IO_TLS_FAILED, "its certificate is not valid for host %s", t->host);
        case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
        case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
        case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
        case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
        case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
                return fail(t, IO_TLS_FAILED, "its certificate is not signed by a trusted CA");
        default:
                return fail(t,
                            IO_TLS_FAILED,
                            "its certificate is invalid: %s",
                            X509_verify_cert_error_string(result));
        }
}

static const char *reason_text(unsigned long e) {
        switch (ERR_GET_LIB(e) == ERR_LIB_SSL ? ERR_GET_REASON(e) : 0) {
        case SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE:
                return "it sent no certificate, but one is required";
        case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED:
                return "it requires a client certificate";
        case SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED:
                return "it rejected our certificate, which has expired";
        case SSL_R_TLSV1_ALERT_UNKNOWN_CA:
                return "it rejected our certificate, whose CA it does not trust";
        case SSL_R_SSLV3_ALERT_BAD_CERTIFICATE:
        case SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN:
        case SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE:
                return "it rejected our certificate";
        case SSL_R_WRONG_VERSION_NUMBER:
        case SSL_R_HTTP_REQUEST:
        case SSL_R_UNKNOWN_PROTOCOL:
                return "it does not speak TLS";
        case SSL_R_UNSUPPORTED_PROTOCOL:
        case SSL_R_VERSION_TOO_LOW:
                return "its TLS version is too old";
        default:
                return NULL;
        }
}

/* Takes the error from OpenSSL's queue. */
static int fail_call(struct tls_conn *t) {
        const unsigned long e = ERR_peek_error();
        const bool is_verified = SSL_get_verify_mode(t->ssl) != SSL_VERIFY_NONE;
        const long result = SSL_get_verify_result(t->ssl);

        ERR_clear_error();
        if (is_verified && result != X509_V_OK)
                return fail_verification(t, result);
        if (reason_text(e))
                return fail(t, IO_TLS_FAILED, "%s", reason_text(e));
        if (e != 0)
                return fail(t,
                            IO_TLS_FAILED,
                            "TLS failed: %s",
                            ERR_reason_error_string(e) ?: "unknown error");
        return fail(t,
                    -ECONNRESET,
                    "it closed the connection during the TLS handshake%s",
                    t->role == TLS_CLIENT && t->handshake_bytes == 0 ? " (is that a TLS port?)"
                                                                     : "");
}

const char *tls_conn_text(const struct tls_conn *t) {
        return t->text;
}

bool tls_conn_has_begun(const struct tls_conn *t) {
        return t->handshake_bytes > 0;
}

/* Output */

bool tls_conn_has_output(const struct tls_conn *t) {
        return t->n_out > 0;
}

static int send_output(struct tls_conn *t) {
        while (t->n_sent < t->n_out && t->write_error == 0) {
                const ssize_t k = send(t->fd,
                                       t->out + t->n_sent,
                                       t->n_out - t->n_sent,
                                       MSG_DONTWAIT | MSG_NOSIGNAL);

                if (k >= 0)
                        t->n_sent += (size_t) k;
                else if (errno == EAGAIN)
                        return -EAGAIN;
                else if (errno != EINTR)
                        t->write_error = -errno;
        }
        t->n_out = t->n_sent = 0;
        return t->write_error;
}

int tls_conn_flush(struct tls_conn *t) {
        if (send_output(t) == -EAGAIN)
                return -EAGAIN;

        t->out = mem_free(t->out); /* I2 */
        t->n_out_allocated = 0;
        if (t->is_finished)
                (void) shutdown(t->fd, SHUT_WR);
        return t->write_error;
}

void tls_conn_finish(struct tls_conn *t) {
        if (t->is_finished || t->error < 0)
                return;

        t->is_finished = true;
        (void) SSL_shutdown(t->ssl);
        ERR_clear_error();
        (void) tls_conn_flush(t);
}

/* The position in the pieces that are being written. */
struct source {
        const struct iovec *iov;
        size_t offset, n_left;
};

/* Returns the next @n bytes: in place if they are adjacent, and otherwise copied to @scratch. */
static const void *source_take(struct source *s, size_t n, uint8_t *scratch) {
        s->n_left -= n;
        for (size_t at = 0; at < n;) {
                const size_t k = MIN(s->iov->iov_len - s->offset, n - at);
                const uint8_t *p;

                if (k == 0) {
                        s->iov++;
                        s->offset = 0;
                        continue;
                }
                p = (const uint8_t *) s->iov->iov_base + s->offset;
                s->offset += k;
                if (k == n)
                        return p;
                memcpy(scratch + at, p, k);
                at += k;
        }
        return scratch;
}

static int encrypt_batch(struct tls_conn *t, struct source *s) {
        size_t n_left = MIN(s->n_left, BATCH_BYTES);
        uint8_t scratch[RECORD_BYTES];

        if (!reserve_output(t, n_left + BATCH_OVERHEAD_BYTES))
                return t->error = -ENOMEM;
        while (n_left > 0) {
                const size_t n = MIN(n_left, RECORD_BYTES);

                if (SSL_write(t->ssl, source_take(s, n, scratch), (int) n) <= 0)
                        return fail_call(t);
                n_left -= n;
        }
        return 0;
}

/* In TLS 1.3, a client learns only after its handshake that its certificate was rejected. The alert
 * may still be unread when a write fails, and explains more than the errno does. */
static int explain_write_error(struct tls_conn *t, int error) {
        uint8_t byte;
        int r;

        ERR_clear_error();
        r = SSL_peek(t->ssl, &byte, 1);
        if (r <= 0 && SSL_get_error(t->ssl, r) == SSL_ERROR_SSL)
                return fail_call(t);
        t->is_starved = false;
        return error;
}

ssize_t tls_conn_writev(struct tls_conn *t, const struct iovec *iov, size_t n_iov) {
        struct source s = { .iov = iov };
        size_t n_all = 0;
        int r;

        if (t->error < 0)
                return t->error;
        if (t->is_finished)
                return -EPIPE;

        for (size_t i = 0; i < n_iov; i++)
                n_all += iov[i].iov_len;
        s.n_left = n_all;
        while ((r = send_output(t)) == 0 && s.n_left > 0) /* I1 */
                if (encrypt_batch(t, &s) < 0)
                        return t->error;

        if (r != -EAGAIN && tls_conn_flush(t) < 0)
                return explain_write_error(t, r);
        return s.n_left < n_all ? (ssize_t) (n_all - s.n_left) : r;
}

/* Input */

bool tls_conn_has_input(const struct tls_conn *t) {
        return t->error < 0 || t->has_ended || (!t->is_starved && SSL_has_pending(t->ssl));
}

ssize_t tls_conn_read(struct tls_conn *t, void *p, size_t n) {
        size_t at = 0;

        ERR_clear_error();
        t->is_starved = t->is_drained = false;
        while (at < n && t->error == 0 && !t->has_ended && !t->is_starved &&
               (!t->is_drained || SSL_has_pending(t->ssl))) {
                size_t k = 0;
                int r;

                if (SSL_read_ex(t->ssl, (uint8_t *) p + at, n - at, &k) == 1) {
                        at += k;
                        continue;
                }
                r = SSL_get_error(t->ssl, 0);
                if (r == SSL_ERROR_WANT_READ)
                        t->is_starved = true;
                else if (r == SSL_ERROR_ZERO_RETURN)
                        t->has_ended = true;
                else
                        (void) fail_call(t);
        }

        if (at > 0)
                return (ssize_t) at;
        if (t->error < 0)
                return t->error;
        return t->has_ended ? 0 : -EAGAIN;
}

/* Handshake */

/* Returns the only common name of @x, or NULL if it has none, several, or one with control characters. */
static char *common_name(const X509 *x) {
        const X509_NAME *subject = X509_get_subject_name(x);
        const int i = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
        unsigned char *text = NULL;
        char *name;
        int n;

        if (i < 0 || X509_NAME_get_index_by_NID(subject, NID_commonName, i) >= 0)
                return NULL;
        n = ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, i)));
        for (int k = 0; k < n; k++)
                if (text[k] < ' ' || text[k] == 0x7f)
                        n = 0;
        name = n > 0 && n <= CERTIFICATE_NAME_MAX ? mem_strndup((char *) text, (size_t) n) : NULL;
        OPENSSL_free(text);
        return name;
}

static int establish(struct tls_conn *t) {
        const X509 *x = SSL_get0_peer_certificate(t->ssl);

        if (t->role == TLS_SERVER && x && SSL_get_verify_result(t->ssl) == X509_V_OK) {
                t->certificate_name = common_name(x) ?: mem_strdup("");
                t->certificate_subject = tls_subject(x, /* as_kafka= */ false);
                t->kafka_subject = tls_subject(x, /* as_kafka= */ true);
                if (!t->certificate_subject || !t->kafka_subject)
                        return fail(t, -ENOMEM, "out of memory");
        }
        if (t->role == TLS_NODE && SSL_export_keying_material(t->ssl,
                                                              t->binding,
                                                              sizeof(t->binding),
                                                              BINDING_LABEL,
                                                              strlen(BINDING_LABEL),
                                                              NULL,
                                                              0,
                                                              /* use_context= */ 0) != 1)
                return fail_call(t);

        SSL_set_default_read_buffer_len(t->ssl, BATCH_BYTES + BATCH_OVERHEAD_BYTES);
        t->is_established = true;
        return 0;
}

int tls_conn_handshake(struct tls_conn *t, int fd) {
        /* Fatal, unexpected_message. It lets a client that speaks plain text name its mistake. */
        static const char alert[] = { 21, 3, 3, 0, 2, 2, 10 };
        int r;

        t->fd = fd;
        if (t->error < 0)
                return t->error;

        ERR_clear_error();
        r = SSL_do_handshake(t->ssl);
        if (r == 1)
                r = establish(t);
        else
                r = SSL_get_error(t->ssl, r) == SSL_ERROR_WANT_READ ? -EAGAIN : fail_call(t);
        if (r == IO_TLS_FAILED && !t->host && t->n_out == 0 &&
            SSL_get_state(t->ssl) == TLS_ST_BEFORE)
                (void) bio_write(SSL_get_wbio(t->ssl), alert, sizeof(alert));
        (void) tls_conn_flush(t); /* a read or a write reports its error */
        return r;
}

void tls_conn_describe(const struct tls_conn *t, struct io_stream *s) {
        s->is_encrypted = true;
        s->certificate_name = t->certificate_name;
        s->certificate_subject = t->certificate_subject;
        s->kafka_subject = t->kafka_subject;
        s->binding = t->role == TLS_NODE ? t->binding : NULL;
}

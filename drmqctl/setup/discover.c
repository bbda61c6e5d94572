/* SPDX-License-Identifier: Apache-2.0 */

/* The first contact with a cluster. Nothing secret is sent, and only a certificate with the token's fingerprint is
 * trusted afterwards. The login uses a second connection, which is verified against that certificate. */

#include <netdb.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/socket.h>

#include "auth/authority.h"
#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "drmqctl/setup/lookup.h"
#include "drmqctl/setup/setup.h"

#define ATTEMPT_USEC (5 * USEC_PER_SEC)

/* Returns 0 if the socket has become ready, or a negative errno. */
static int await_socket(int fd, short events, usec_t deadline_usec) {
        const usec_t left_usec = usec_sub(deadline_usec, now_monotonic_usec());
        const int left_ms = (int) MIN(left_usec / USEC_PER_MSEC, (usec_t) INT32_MAX);
        struct pollfd p = { .fd = fd, .events = events };
        const int r = left_ms > 0 ? poll(&p, 1, left_ms) : 0;

        return r < 0 ? -errno : r == 0 ? -ETIMEDOUT : 0;
}

static int connect_within(int fd, const struct addrinfo *a, usec_t deadline_usec) {
        socklen_t n = sizeof(int);
        int r, error;

        if (connect(fd, a->ai_addr, a->ai_addrlen) < 0 && errno != EINPROGRESS)
                return -errno;
        r = await_socket(fd, POLLOUT, deadline_usec);
        if (r < 0)
                return r;
        return getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &n) < 0 ? -errno : -error;
}

/* A name may have several addresses, of which some lead nowhere. */
static int connect_to(const struct address *node, usec_t deadline_usec) {
        struct addrinfo *all;
        int fd = -EBADF, r;

        r = lookup_host(node->host, setup_text("%u", node->port), 0, deadline_usec, &all);
        if (r != 0)
                return log_error_errno(
                        -ENOTCONN, "Cannot resolve %s: %s", node->host, gai_strerror(r));
        for (const struct addrinfo *a = all; a && fd < 0; a = a->ai_next) {
                const usec_t attempt_usec =
                        a->ai_next ? now_monotonic_usec() + ATTEMPT_USEC : USEC_INFINITY;

                fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
                r = fd < 0 ? -errno : connect_within(fd, a, MIN(attempt_usec, deadline_usec));
                if (r < 0)
                        fd = fd_close(fd);
        }
        freeaddrinfo(all);
        return fd >= 0 ? fd
                       : log_error_errno(-ENOTCONN,
                                         "Cannot connect to %s: %s",
                                         setup_address(node->host, node->port),
                                         strerrordesc_np(-r));
}

static int own_ip(int fd, const char **ret) {
        char number[NI_MAXHOST];
        struct sockaddr_storage storage;
        struct sockaddr *own = (struct sockaddr *) &storage;
        socklen_t n = sizeof(storage);

        if (getsockname(fd, own, &n) < 0 ||
            getnameinfo(own, n, number, sizeof(number), NULL, 0, NI_NUMERICHOST) != 0)
                return log_error_errno(-EIO, "Cannot find this machine's address; use --advertise");
        *ret = setup_text("%s", number);
        return 0;
}

static bool has_fingerprint(const char *pem, const char *fingerprint) {
        _cleanup_(mem_freep) char *actual = certificate_fingerprint(pem);

        return actual && streq(actual, fingerprint);
}

/* One deadline covers the whole handshake, however slowly its bytes arrive. */
static int shake_hands(SSL *ssl, int fd, usec_t deadline_usec) {
        int r = SSL_set_fd(ssl, fd) == 1 ? 0 : -ENOMEM;

        while (r >= 0 && (r = SSL_connect(ssl)) != 1) {
                const int error = SSL_get_error(ssl, r);

                if (error != SSL_ERROR_WANT_READ && error != SSL_ERROR_WANT_WRITE)
                        return -EPROTO;
                r = await_socket(
                        fd, error == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT, deadline_usec);
        }
        return r;
}

static int fetch_ca(int fd, const char *fingerprint, usec_t deadline_usec, const char **ca) {
        SSL_CTX *context = SSL_CTX_new(TLS_client_method());
        SSL *ssl = context ? SSL_new(context) : NULL;
        const int r = ssl ? shake_hands(ssl, fd, deadline_usec) : -ENOMEM;

        for (int i = 0; r >= 0 && !*ca && i < sk_X509_num(SSL_get_peer_cert_chain(ssl)); i++) {
                const char *pem = setup_keep(
                        certificate_to_pem(sk_X509_value(SSL_get_peer_cert_chain(ssl), i)));

                if (has_fingerprint(pem, fingerprint))
                        *ca = pem;
        }
        SSL_free(ssl);
        SSL_CTX_free(context);
        ERR_clear_error();
        return r >= 0 ? 0
                      : log_error_errno(
                                -ENOTCONN,
                                "The TLS handshake has %s. Use the node's TLS port, which is 9093 by default",
                                r == -ETIMEDOUT ? "timed out" : "failed");
}

int setup_discover(const struct address *node,
                   const char *fingerprint,
                   usec_t timeout_usec,
                   const char **ca,
                   const char **ret_ip) {
        const usec_t deadline_usec = usec_add(now_monotonic_usec(), timeout_usec);
        _cleanup_(fd_closep) int fd = connect_to(node, deadline_usec);
        const int r = fd < 0 ? fd : fetch_ca(fd, fingerprint, deadline_usec, ca);

        if (r < 0)
                return r;
        if (!*ca || !has_fingerprint(*ca, fingerprint))
                return log_error_errno(
                        -EKEYREJECTED,
                        "The token is for a cluster with another CA, so it was not sent. If the cluster uses your own certificates, pass --certificates with the same ca.pem");
        return own_ip(fd, ret_ip);
}

static bool answers(const struct machine *m, const char *host, const char *fingerprint) {
        const struct address address = { .host = (char *) host, .port = (uint16_t) m->tls_port };
        const usec_t deadline_usec = usec_add(now_monotonic_usec(), m->timeout_usec);
        _cleanup_(fd_closep) int fd = connect_to(&address, deadline_usec);
        const char *found = NULL;

        if (fd >= 0 && fetch_ca(fd, fingerprint, deadline_usec, &found) >= 0 && !found)
                log_error("Another server answers at %s", setup_address(host, m->tls_port));
        return found;
}

int setup_check_answers(const struct machine *m) {
        const char *host = m->advertise.host, *path, *certificate;

        if (machine_get(m, "tls.certificate_file", &path) < 0 ||
            setup_read(path, false, &certificate) < 0)
                return -EIO;
        if (answers(m, host, setup_keep(certificate_fingerprint(certificate) ?: mem_strdup(""))))
                return 0;
        return log_error_errno(
                -ENOTCONN,
                "This node does not answer at %s, which its gateway and tools use too. If the name is wrong, choose another with \"drmqctl cluster address\". If it stands for a router (NAT), %s",
                host,
                is_ip_address(host)
                        ? "also add it to the interface lo"
                        : setup_text("add \"127.0.1.1 %s\" to this machine's /etc/hosts", host));
}

/* SPDX-License-Identifier: Apache-2.0 */

/* The first contact with a cluster. Nothing secret is sent, and only a certificate with the token's fingerprint is
 * trusted afterwards. The login uses a second connection, which is verified against that certificate. */

#include <netdb.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/socket.h>

#include "auth/authority.h"
#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "drmqctl/setup/setup.h"

static const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };

static int connect_to(const struct address *node, usec_t timeout_usec) {
        const struct timeval timeout = { .tv_sec = (time_t) (timeout_usec / USEC_PER_SEC) + 1 };
        struct addrinfo *all;
        int fd = -EBADF, r;

        r = getaddrinfo(node->host, setup_text("%u", node->port), &hints, &all);
        if (r != 0)
                return log_error_errno(
                        -ENOTCONN, "Cannot resolve %s: %s", node->host, gai_strerror(r));
        for (const struct addrinfo *a = all; a && fd < 0; a = a->ai_next) {
                fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
                if (fd < 0 ||
                    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout)) < 0 ||
                    setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout)) < 0 ||
                    connect(fd, a->ai_addr, a->ai_addrlen) < 0) {
                        r = errno == EINPROGRESS ? ETIMEDOUT : errno;
                        fd = fd_close(fd);
                }
        }
        freeaddrinfo(all);
        return fd >= 0 ? fd
                       : log_error_errno(-ENOTCONN,
                                         "Cannot connect to %s: %s",
                                         setup_address(node->host, node->port),
                                         strerrordesc_np(r));
}

/* Prefers a qualified name that resolves back to the connection's local address. */
static int own_host(int fd, const char **ret) {
        char number[NI_MAXHOST], name[NI_MAXHOST], back[NI_MAXHOST];
        struct sockaddr_storage storage;
        struct sockaddr *own = (struct sockaddr *) &storage;
        socklen_t n = sizeof(storage);
        struct addrinfo *all;

        if (getsockname(fd, own, &n) < 0 ||
            getnameinfo(own, n, number, sizeof(number), NULL, 0, NI_NUMERICHOST) != 0)
                return log_error_errno(-EIO, "Cannot find this machine's address; use --advertise");
        *ret = setup_text("%s", number);
        if (getnameinfo(own, n, name, sizeof(name), NULL, 0, NI_NAMEREQD) != 0 ||
            !strchr(name, '.') || getaddrinfo(name, NULL, &hints, &all) != 0)
                return 0;
        for (const struct addrinfo *a = all; a; a = a->ai_next)
                if (getnameinfo(a->ai_addr,
                                a->ai_addrlen,
                                back,
                                sizeof(back),
                                NULL,
                                0,
                                NI_NUMERICHOST) == 0 &&
                    streq(back, number))
                        *ret = setup_text("%s", name);
        freeaddrinfo(all);
        return 0;
}

static bool has_fingerprint(const char *pem, const char *fingerprint) {
        _cleanup_(mem_freep) char *actual = certificate_fingerprint(pem);

        return actual && streq(actual, fingerprint);
}

static int fetch_ca(int fd, const char *fingerprint, const char **ca) {
        SSL_CTX *context = SSL_CTX_new(TLS_client_method());
        SSL *ssl = context ? SSL_new(context) : NULL;
        const bool is_connected = ssl && SSL_set_fd(ssl, fd) == 1 && SSL_connect(ssl) == 1;

        for (int i = 0; is_connected && !*ca && i < sk_X509_num(SSL_get_peer_cert_chain(ssl));
             i++) {
                const char *pem = setup_keep(
                        certificate_to_pem(sk_X509_value(SSL_get_peer_cert_chain(ssl), i)));

                if (has_fingerprint(pem, fingerprint))
                        *ca = pem;
        }
        SSL_free(ssl);
        SSL_CTX_free(context);
        ERR_clear_error();
        return is_connected
                       ? 0
                       : log_error_errno(
                                 -ENOTCONN,
                                 "The TLS handshake has failed. Use the node's TLS port, which is 9093 by default");
}

int setup_discover(const struct address *node,
                   const char *fingerprint,
                   usec_t timeout_usec,
                   const char **ca,
                   const char **ret_host) {
        _cleanup_(fd_closep) int fd = connect_to(node, timeout_usec);
        const int r = fd < 0 ? fd : fetch_ca(fd, fingerprint, ca);

        if (r < 0)
                return r;
        if (!*ca || !has_fingerprint(*ca, fingerprint))
                return log_error_errno(
                        -EKEYREJECTED,
                        "The token is for a cluster with another CA, so it was not sent. If the cluster uses your own certificates, pass --certificates with the same ca.pem");
        return ret_host ? own_host(fd, ret_host) : 0;
}

/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/server/listen.h"

#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <systemd/sd-daemon.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "base/text/parse.h"

#include "drmq-gateway/server/server.h"

#define DEFAULT_PORT 8080u

static struct address addresses[GATEWAY_LIST_MAX]; /* those that were bound */
static size_t n_addresses;

bool socket_address_is_local(const struct sockaddr *address) {
        struct sockaddr_in6 in6;
        struct sockaddr_in in;

        if (address->sa_family == AF_INET) {
                memcpy(&in, address, sizeof(in));
                return ntohl(in.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
        }
        if (address->sa_family != AF_INET6)
                return address->sa_family == AF_UNIX;
        memcpy(&in6, address, sizeof(in6));
        return IN6_IS_ADDR_LOOPBACK(&in6.sin6_addr) ||
               (IN6_IS_ADDR_V4MAPPED(&in6.sin6_addr) &&
                in6.sin6_addr.s6_addr[12] == IN_LOOPBACKNET);
}

static int add_socket(struct gateway *g, int fd) {
        union {
                struct sockaddr any;
                struct sockaddr_un un;
                struct sockaddr_storage storage;
        } a = { .storage = { 0 } };
        char host[NI_MAXHOST], port[NI_MAXSERV];
        socklen_t n = sizeof(a);
        int r;

        (void) getsockname(fd, &a.any, &n);
        if (!socket_address_is_local(&a.any))
                g->is_reachable = true;
        r = server_listen(g->server, fd);
        if (r < 0)
                return log_error_errno(r, "Cannot watch a listening socket: %m");

        if (a.any.sa_family == AF_UNIX)
                log_info("Listening on unix:%s", a.un.sun_path);
        else if (getnameinfo(&a.any,
                             n,
                             host,
                             sizeof(host),
                             port,
                             sizeof(port),
                             NI_NUMERICHOST | NI_NUMERICSERV) == 0)
                log_info(a.any.sa_family == AF_INET6 ? "Listening on %s://[%s]:%s/"
                                                     : "Listening on %s://%s:%s/",
                         g->https ? "https" : "http",
                         host,
                         port);
        return 0;
}

static int open_socket(const struct sockaddr *address, socklen_t n) {
        int fd = socket(address->sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0), r;

        if (fd < 0)
                return -errno;
        (void) setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){ 1 }, sizeof(int));
        if (bind(fd, address, n) >= 0 && listen(fd, SOMAXCONN) >= 0)
                return fd;
        r = -errno;
        fd_close(fd);
        return r;
}

static int open_unix(const char *path) {
        struct sockaddr_un a = { .sun_family = AF_UNIX };
        struct stat st;
        int probe;

        if (strlen(path) >= sizeof(a.sun_path))
                return -ENAMETOOLONG;
        memcpy(a.sun_path, path, strlen(path) + 1);

        /* A gateway that was killed leaves its socket behind. */
        probe = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        if (probe >= 0 && lstat(path, &st) >= 0 && S_ISSOCK(st.st_mode) &&
            connect(probe, (struct sockaddr *) &a, sizeof(a)) < 0 && errno == ECONNREFUSED)
                (void) unlink(path);
        fd_close(probe);
        return open_socket((struct sockaddr *) &a, sizeof(a));
}

static int open_tcp(const struct address *a) {
        const struct addrinfo hints = { .ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV };
        struct addrinfo *found, *chosen;
        char port[8];
        int fd;

        (void) snprintf(port, sizeof(port), "%u", a->port);
        if (getaddrinfo(a->host, port, &hints, &found) != 0 || !found)
                return -EADDRNOTAVAIL;
        for (chosen = found; chosen && chosen->ai_family != AF_INET;)
                chosen = chosen->ai_next;
        chosen = chosen ?: found;
        fd = open_socket(chosen->ai_addr, chosen->ai_addrlen);
        freeaddrinfo(found);
        return fd;
}

static int listen_on(struct gateway *g, const char *text) {
        struct address *a = &addresses[n_addresses];
        struct name_list *hosts = &g->config.hosts;
        int fd;

        fd = parse_address(text, DEFAULT_PORT, a);
        if (fd >= 0)
                fd = a->path ? open_unix(a->path) : open_tcp(a);
        if (fd < 0) {
                address_done(a);
                return log_error_errno(
                        fd, "Cannot listen on %s: %m. Choose another address with --listen", text);
        }
        n_addresses++;
        if (a->host && hosts->n < GATEWAY_LIST_MAX)
                hosts->items[hosts->n++] = a->host;
        return add_socket(g, fd);
}

int listen_start(struct gateway *g) {
        const struct name_list *list = &g->config.listen;
        int n = sd_listen_fds(/* unset_environment= */ true), r = 0;

        for (int fd = SD_LISTEN_FDS_START; r >= 0 && fd < SD_LISTEN_FDS_START + n; fd++) {
                if (sd_is_socket(fd, AF_UNSPEC, SOCK_STREAM, /* listening= */ 1) <= 0 ||
                    fcntl(fd, F_SETFL, O_NONBLOCK) < 0)
                        return log_error_errno(
                                -ENOTSOCK,
                                "Descriptor %d from systemd is not a listening stream socket",
                                fd);
                r = add_socket(g, fd);
        }
        for (size_t i = 0; r >= 0 && i < list->n; i++)
                r = listen_on(g, list->items[i]);
        return n <= 0 && list->n == 0 ? listen_on(g, LISTEN_DEFAULT) : r;
}

void listen_done(void) {
        while (n_addresses > 0) {
                struct address *a = &addresses[--n_addresses];

                if (a->path)
                        (void) unlink(a->path);
                address_done(a);
        }
}

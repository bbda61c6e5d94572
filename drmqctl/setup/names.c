/* SPDX-License-Identifier: Apache-2.0 */

/* The names of this machine, and the addresses that it must listen on to be reached by them. */

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <strings.h>

#include "auth/authority.h"
#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "drmqctl/setup/lookup.h"
#include "drmqctl/setup/machine.h"

#define HOST_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-:"

static const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };

bool is_host(const char *text) {
        return text && text[0] && !text[strspn(text, HOST_CHARACTERS)];
}

bool names_have(const struct names *names, const char *name) {
        for (size_t i = 0; i < names->n; i++)
                if (strcasecmp(names->all[i], name) == 0)
                        return true;
        return false;
}

int names_add(struct names *names, const char *name) {
        if (names_have(names, name))
                return 0;
        if (names->n == NAMES_MAX)
                return log_error_errno(
                        -E2BIG,
                        "A node can have at most %u further names. Remove one with: drmqctl cluster address --remove-name NAME",
                        NAMES_MAX);
        names->all[names->n++] = name;
        return 0;
}

const char *names_join(const struct names *names, const char *prefix, const char *suffix) {
        const char *text = "";

        for (size_t i = 0; i < names->n; i++)
                text = setup_text("%s%s%s%s", text, prefix, names->all[i], suffix);
        return text;
}

static int keep_name(struct machine *m, const char *name) {
        return !name[0] || names_have(&m->removed, name) || strcasecmp(name, m->advertise.host) == 0
                       ? 0
                       : names_add(&m->names, name);
}

int machine_load_names(struct machine *m) {
        struct names known = {};
        const char *stored;
        int r = setup_read(machine_file(m, "names"), true, &stored);

        for (char *rest = (char *) stored, *line; r >= 0 && (line = strsep(&rest, "\n"));) {
                if (line[0] && !is_host(line))
                        return log_error_errno(
                                -EINVAL, "%s/names must have one host name on each line", m->files);
                r = keep_name(m, line);
                if (r >= 0 && names_have(&m->removed, line))
                        r = names_add(&known, line);
        }
        for (size_t i = 0; r >= 0 && i < m->added.n; i++)
                r = keep_name(m, m->added.all[i]);

        for (size_t i = 0; r >= 0 && i < m->removed.n; i++)
                if (strcasecmp(m->removed.all[i], m->advertise.host) == 0)
                        r = log_error_errno(
                                -EINVAL,
                                "%s is the advertised name. Give the node another one first",
                                m->advertise.host);
                else if (!names_have(&known, m->removed.all[i]) &&
                         !names_have(&m->added, m->removed.all[i]))
                        log_warning("The node has no name %s", m->removed.all[i]);
        return r;
}

const char *machine_listeners(const struct machine *m, const char *prefix, uint32_t port) {
        return setup_text("%s%s%s%s",
                          prefix,
                          setup_address(m->listen, port),
                          m->also_listen ? prefix : "",
                          m->also_listen ? setup_address(m->also_listen, port) : "");
}

/* Debian's /etc/hosts maps the machine's own name to 127.0.1.1, which hides the addresses that others use. */
static bool has_ipv6_interface(void) {
        struct ifaddrs *all;
        bool has = false;

        if (getifaddrs(&all) < 0)
                return false;
        for (const struct ifaddrs *i = all; i; i = i->ifa_next)
                if (i->ifa_addr && i->ifa_addr->sa_family == AF_INET6) {
                        const struct in6_addr *a =
                                &((const struct sockaddr_in6 *) (void *) i->ifa_addr)->sin6_addr;

                        has = has || (!IN6_IS_ADDR_LOOPBACK(a) && !IN6_IS_ADDR_LINKLOCAL(a));
                }
        freeifaddrs(all);
        return has;
}

/* Returns 1 if an IPv6 socket also accepts IPv4 (net.ipv6.bindv6only), 0 if not, or -1 without IPv6. */
static int is_dual_stack(void) {
        _cleanup_(fd_closep) int fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
        socklen_t n = sizeof(int);
        int is_only;

        return fd < 0 || getsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &is_only, &n) < 0 ? -1
                                                                                     : !is_only;
}

const char *setup_default_listen(const char *host) {
        if (streq(host, "localhost"))
                return "127.0.0.1";
        if (streq(host, "::1") || strncmp(host, "127.", strlen("127.")) == 0)
                return host;
        if (is_ip_address(host))
                return strchr(host, ':') ? "::" : "0.0.0.0";
        return has_ipv6_interface() ? "::" : "0.0.0.0";
}

/* With an address that is not there, the node would wait for it instead of starting. */
static int check_bind(const char *ip) {
        _cleanup_(fd_closep) int fd = -EBADF;
        struct addrinfo *a;
        bool is_local = false;

        if (getaddrinfo(ip, "0", &hints, &a) == 0) {
                fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
                is_local = fd >= 0 && bind(fd, a->ai_addr, a->ai_addrlen) >= 0;
                freeaddrinfo(a);
        }
        return is_local
                       ? 0
                       : log_error_errno(
                                 -EADDRNOTAVAIL,
                                 "%s is not an address of this machine. Choose another with --bind; 0.0.0.0 or :: stands for all",
                                 ip);
}

int machine_choose_listeners(struct machine *m) {
        const char *host = m->advertise.host;
        char number[NI_MAXHOST];
        struct addrinfo *all;
        int r;

        m->listen = m->listen ?: setup_default_listen(host);
        if (streq(m->listen, "::") && is_dual_stack() == 0)
                m->also_listen = "0.0.0.0";

        r = lookup_host(host, NULL, 0, usec_add(now_monotonic_usec(), m->timeout_usec), &all);
        if (r != 0)
                return m->is_dry_run
                               ? 0
                               : log_error_errno(
                                         -EINVAL,
                                         "Cannot resolve %s: %s. Correct the name, or add it to DNS or /etc/hosts",
                                         host,
                                         gai_strerror(r));
        /* The gateway and the local tools connect to the name too. */
        if (!streq(m->listen, "::") && !streq(m->listen, "0.0.0.0") &&
            getnameinfo(all->ai_addr,
                        all->ai_addrlen,
                        number,
                        sizeof(number),
                        NULL,
                        0,
                        NI_NUMERICHOST) == 0 &&
            streq(number, "127.0.1.1") && !streq(number, m->listen))
                m->also_listen = "127.0.1.1";
        freeaddrinfo(all);
        return m->is_dry_run ? 0 : check_bind(m->listen);
}

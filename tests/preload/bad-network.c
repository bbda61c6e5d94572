/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Network faults for one real process (LD_PRELOAD).
 *
 *   $REFUSED_PORTS  a file; connections to the ports in it are refused
 *   $FAKE_HOSTS     a directory; a host name that is a file in it resolves to the IP address in that file
 */
#include <dlfcn.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>

static bool is_refused(unsigned port) {
        const char *path = getenv("REFUSED_PORTS");
        FILE *f = path ? fopen(path, "re") : NULL;
        bool found = false;
        char line[16];

        if (!f)
                return false;
        while (fgets(line, sizeof(line), f))
                found |= strtoul(line, NULL, 10) == port;
        (void) fclose(f);
        return found;
}

__attribute__((visibility("default"))) int
connect(int fd, __CONST_SOCKADDR_ARG addr, socklen_t len) {
        __typeof__(connect) *next = (__typeof__(connect) *) dlsym(RTLD_NEXT, "connect");

        if (addr.__sockaddr__->sa_family == AF_INET &&
            is_refused(ntohs(addr.__sockaddr_in__->sin_port))) {
                errno = ECONNREFUSED;
                return -1;
        }
        return next(fd, addr, len);
}

__attribute__((visibility("default"))) int getaddrinfo(const char *name,
                                                       const char *service,
                                                       const struct addrinfo *req,
                                                       struct addrinfo **pai) {
        __typeof__(getaddrinfo) *next = (__typeof__(getaddrinfo) *) dlsym(RTLD_NEXT, "getaddrinfo");
        const char *dir = getenv("FAKE_HOSTS");
        char path[4096], ip[64];
        FILE *f;

        (void) snprintf(path, sizeof(path), "%s/%s", dir ?: "", name ?: "");
        f = dir && name ? fopen(path, "re") : NULL;
        if (f && fscanf(f, "%63s", ip) == 1)
                name = ip;
        if (f)
                (void) fclose(f);
        return next(name, service, req, pai);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/own-address.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/logging.h"
#include "base/text/parse.h"
#include "loop/stream.h"

/* Docker Desktop forwards published ports from this address, instead of from the gateway. */
#define DOCKER_DESKTOP_HOST "192.168.65.1"

/* Kubernetes is excluded, because its pods are reached at their own addresses. */
static bool may_have_published_ports(void) {
        return !getenv("KUBERNETES_SERVICE_HOST") &&
               (getenv("container") || access("/.dockerenv", F_OK) >= 0 ||
                access("/run/.containerenv", F_OK) >= 0);
}

static void find_gateway(char dest[static INET_ADDRSTRLEN]) {
        FILE *f = fopen("/proc/net/route", "re");
        char line[256], hex[9];

        if (!f)
                return;
        while (!dest[0] && fgets(line, sizeof(line), f))
                if (sscanf(line, "%*s 00000000 %8s", hex) == 1)
                        (void) inet_ntop(AF_INET,
                                         &(struct in_addr){ (in_addr_t) strtoul(hex, NULL, 16) },
                                         dest,
                                         INET_ADDRSTRLEN);
        (void) fclose(f);
}

void own_address_init(struct own_address *o, const char *advertised) {
        _cleanup_(address_done) struct address a = {};

        o->is_wildcard = parse_address(advertised, 0, &a) >= 0 && address_is_any(&a);
        if (!o->is_wildcard)
                return;
        (void) snprintf(o->loopback,
                        sizeof(o->loopback),
                        "%s:%u",
                        strchr(a.host, ':') ? "[::1]" : "127.0.0.1",
                        a.port);
        o->is_in_container = may_have_published_ports();
        if (o->is_in_container)
                find_gateway(o->gateway);
        log_info("Clients are given the address that they connected to%s. If they come through NAT "
                 "or another port, set node.advertise",
                 o->is_in_container ? ", or 127.0.0.1 if they are on the container's host" : "");
}

/* Whether "HOST:PORT" has the host that is in the first @n bytes of @host. */
static bool has_host(const char *address, const char *host, size_t n) {
        return n > 0 && strncmp(address, host, n) == 0 && address[n] == ':';
}

const char *own_address_for(struct own_address *o, struct io_stream *client) {
        char local[IO_REMOTE_MAX] = "";
        const char *port;

        if (!o->is_wildcard)
                return NULL;
        if (!client)
                return o->loopback;
        stream_local_address(client, local);
        port = strrchr(local, ':');
        if (!port)
                return o->loopback;

        /* Rootless engines forward a published port from the container's own address. */
        if (o->is_in_container && local[0] != '[' &&
            (has_host(client->remote, o->gateway, strlen(o->gateway)) ||
             has_host(client->remote, DOCKER_DESKTOP_HOST, strlen(DOCKER_DESKTOP_HOST)) ||
             has_host(client->remote, local, (size_t) (port - local))))
                (void) snprintf(o->chosen, sizeof(o->chosen), "127.0.0.1%.6s", port);
        else
                memcpy(o->chosen, local, sizeof(local));
        return o->chosen;
}

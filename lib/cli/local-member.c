/* SPDX-License-Identifier: Apache-2.0 */

#include "cli/local-member.h"

#include <inttypes.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include "base/fs.h"
#include "base/text/parse.h"
#include "base/time.h"

#define SILENT_USEC (500 * USEC_PER_MSEC)

/* Returns the length of @path without the suffix "ID.sock", or 0 if it has another suffix. */
static size_t stem_length(const char *path, uint64_t id) {
        char suffix[32];
        const size_t n = strlen(path);
        const size_t n_suffix = (size_t) snprintf(suffix, sizeof(suffix), "%" PRIu64 ".sock", id);

        return n > n_suffix && streq(path + n - n_suffix, suffix) ? n - n_suffix : 0;
}

/* With SO_REUSEADDR, bind() reports EADDRINUSE only for a local address that has a listener, and it
 * does not keep a starting node from binding the same address. */
static bool has_listener(const struct addrinfo *ai) {
        _cleanup_(fd_closep) int fd = socket(ai->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
        const int on = 1;

        return fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) >= 0 &&
               bind(fd, ai->ai_addr, ai->ai_addrlen) < 0 && errno == EADDRINUSE;
}

static bool listens_here(const char *address) {
        const struct addrinfo hints = { .ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV };
        struct addrinfo *found;
        struct address *list;
        bool listens = false;
        char port[8];
        size_t n;

        if (parse_address_list(address, /* default_port= */ 0, &list, &n) < 0)
                return false;
        (void) snprintf(port, sizeof(port), "%u", (unsigned) list->port);
        if (list->host && getaddrinfo(list->host, port, &hints, &found) == 0) {
                for (const struct addrinfo *ai = found; ai && !listens; ai = ai->ai_next)
                        listens = has_listener(ai);
                freeaddrinfo(found);
        }
        address_array_free(list, n);
        return listens;
}

bool local_member_owns_socket(const struct drmq_cluster_info *cluster,
                              const char *responding,
                              const char *silent) {
        const size_t n_stem = stem_length(responding, cluster->node_id);

        if (n_stem == 0 || strncmp(responding, silent, n_stem) != 0)
                return false;
        for (size_t i = 0; i < cluster->n_nodes; i++) {
                const struct drmq_cluster_node *node = cluster->nodes + i;

                if (stem_length(silent, node->node_id) == n_stem)
                        return !streq(node->state, "removed") &&
                               (!node->is_up || node->heard_usec >= SILENT_USEC) &&
                               listens_here(node->address);
        }
        return false;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/own-cluster.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/format.h"
#include "base/text/parse.h"
#include "cli/connect.h"

#define SOCKET_SCHEME "unix:"
#define SOCKET_WAIT_USEC USEC_PER_SEC
#define UNKNOWN_ID "00000000000000000000000000000000"

/* Stored as "ID ADDRESSES" in a symbolic link, which a crash cannot leave half written. */
struct cluster {
        char id[FORMAT_MAX];
        char addresses[4000];
};

bool own_cluster_applies(void) {
        const char *text = getenv("SYSTEMD_EXEC_PID");
        uint64_t pid;

        return getenv("STATE_DIRECTORY") && text &&
               parse_uint64_range(text, 1, INT_MAX, &pid) >= 0 && pid == (uint64_t) getpid();
}

static bool is_socket(const char *address) {
        return strncmp(address, SOCKET_SCHEME, strlen(SOCKET_SCHEME)) == 0;
}

static bool has_id(const struct cluster *c) {
        return !streq(c->id, UNKNOWN_ID);
}

/* Return: 1; 0 nothing is recorded; a negative errno, logged. */
static int load(const char *path, struct cluster *ret) {
        char text[PATH_MAX] = "";

        if (readlink(path, text, sizeof(text) - 1) < 0 && errno == ENOENT)
                return 0;
        if (sscanf(text, "%32[0-9a-f] %3999[^\n]", ret->id, ret->addresses) == 2)
                return 1;
        return log_error_errno(
                -EINVAL,
                "Cannot read this service's cluster from %s. Remove it, or name the brokers",
                path);
}

/* A failure is only a warning, because workers are needed to empty a full disk. */
static void save(const char *path, const struct cluster *c) {
        char text[sizeof(*c) + 1], temporary[PATH_MAX + sizeof(".new")];

        if (!*path)
                return;
        (void) snprintf(text, sizeof(text), "%s %s", c->id, c->addresses);
        (void) snprintf(temporary, sizeof(temporary), "%s.new", path);
        (void) unlink(temporary);
        if (symlink(text, temporary) < 0 || rename(temporary, path) < 0)
                log_warning(
                        "Cannot record this service's cluster in %s: %s", path, strerror(errno));
}

static int find_default(struct cluster *ret) {
        char *list = NULL;

        (void) drmq_default_brokers(&list);
        if (!list)
                return log_oom();
        (void) snprintf(ret->addresses, sizeof(ret->addresses), "%s", list);
        free(list);
        return 0;
}

/* Requests the cluster's id, which stays unknown if the node is silent, has no cluster yet, or denies the request.
 * Return: 1 a node has responded; 0 none has; a negative errno, logged. */
static int request_id(const char *addresses, usec_t timeout_usec, char ret[static FORMAT_MAX]) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        const struct drmq_node_info *info;
        int r = connect_new(addresses, timeout_usec, &c);

        strcpy(ret, UNKNOWN_ID);
        if (r < 0)
                return r;
        r = drmq_status(c, &info);
        if (r >= 0)
                format_id128(ret, info->cluster_id);
        return r != -ENOTCONN && r != -ETIMEDOUT;
}

static int log_unreachable(const char *address) {
        return log_error_errno(
                -ENOTCONN,
                "This service cannot reach any broker (tried the local sockets and %s); is drmqd running?",
                address);
}

static int select_first(const char *path, usec_t timeout_usec, struct cluster *ret) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        int r = find_default(ret);

        if (r < 0)
                return r;
        if (!is_socket(ret->addresses)) {
                const int has_responded = request_id(ret->addresses, timeout_usec, ret->id);

                /* A node may have started meanwhile. Its socket needs no login, but its port may. */
                r = has_responded < 0 ? has_responded : find_default(ret);
                if (r < 0)
                        return r;
                if (!is_socket(ret->addresses) && !has_responded)
                        return log_unreachable(ret->addresses);
        }
        if (is_socket(ret->addresses)) {
                r = connect_new_among(ret->addresses, timeout_usec, &c)
                            ?: request_id(ret->addresses, SOCKET_WAIT_USEC, ret->id);
                if (r < 0)
                        return r;
        }
        /* A port that denies this service, or a socket that it cannot open, may be somebody else's. */
        if (has_id(ret) || strchr(ret->addresses, ',') ||
            (is_socket(ret->addresses) &&
             access(ret->addresses + strlen(SOCKET_SCHEME), W_OK) >= 0))
                save(path, ret);
        return 0;
}

/* Replaces the addresses with the sockets of the cluster's running nodes. Return: 1; 0 there are none; a negative errno. */
static int select_running(struct cluster *own) {
        struct cluster found;
        char *rest = found.addresses, *end = own->addresses;
        int r = find_default(&found);

        for (const char *address; r >= 0 && (address = strsep(&rest, ",")) && is_socket(address);) {
                r = request_id(address, SOCKET_WAIT_USEC, found.id);
                if (streq(found.id, own->id))
                        end = stpcpy(stpcpy(end, end > own->addresses ? "," : ""), address);
        }
        return r < 0 ? r : end > own->addresses;
}

static int select_recorded(const char *path, usec_t timeout_usec, struct cluster *own) {
        const bool is_port = !is_socket(own->addresses);
        struct cluster now = *own;
        int r = has_id(own) && !is_port ? select_running(own) : 0;

        if (r != 0)
                return r;
        r = request_id(own->addresses, is_port ? timeout_usec : SOCKET_WAIT_USEC, now.id);
        if (r == 0)
                log_info(
                        "Waiting for the cluster at %s. To use another, name its brokers or remove %s",
                        own->addresses,
                        path);
        if (r == 0 && is_port)
                return log_unreachable(own->addresses);
        if (!has_id(&now) || streq(now.id, own->id))
                return r;

        /* Any node can take the port. A socket has its node's name, so an administrator has replaced that node's data. */
        if (has_id(own) && (is_port || strchr(own->addresses, ',')))
                return log_error_errno(-ENOTCONN,
                                       "%s now belongs to another cluster. To use it, remove %s",
                                       own->addresses,
                                       path);
        if (has_id(own))
                log_warning("The node at %s now has the cluster %s instead of %s",
                            now.addresses,
                            now.id,
                            own->id);
        save(path, &now);
        return 0;
}

int own_cluster_select(usec_t timeout_usec) {
        const char *given = getenv("DRMQ_BROKERS"), *state = getenv("STATE_DIRECTORY");
        struct cluster own = {};
        char path[PATH_MAX] = "";
        int r;

        if (given && *given)
                return 0;
        if (state && *state)
                (void) snprintf(
                        path, sizeof(path), "%.*s/.drmq-cluster", (int) strcspn(state, ":"), state);
        r = load(path, &own);
        if (r >= 0)
                r = (r > 0 ? select_recorded
                           : select_first)(path, MIN(timeout_usec, CONNECT_TIMEOUT_USEC), &own);
        if (r < 0)
                return r;
        return setenv("DRMQ_BROKERS", own.addresses, /* overwrite= */ 1) < 0 ? log_oom() : 0;
}

/* SPDX-License-Identifier: Apache-2.0 */

/* Makes clients, and tells what their errors say. */

#include "cli/connect.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "base/text/plural.h"
#include "cli/local-member.h"
#include "cli/options.h"
#include "cli/own-cluster.h"
#include "cli/prompt.h"

#define CLUSTER_ID_BYTES 16u
/* How long a local node may be silent before the other nodes are asked about it. */
#define SHORT_WAIT_USEC USEC_PER_SEC

static drmq_client *identity;

void connect_set_identity(drmq_client *c) {
        identity = c;
}

int connect_other(const char *address, drmq_client **ret) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        int r = drmq_client_new(address, &c);

        if (r >= 0 && identity)
                r = drmq_client_copy_login(c, identity);
        if (r >= 0)
                *ret = TAKE_PTR(c);
        return r;
}

/* A password or token that can be obtained only once, although a tool may create several clients. */
static char secret[OIDC_TOKEN_BYTES_MAX + 1];

static bool has_user(void) {
        const char *user = getenv("DRMQ_USER");

        return user && *user;
}

/* Reads the secret if it comes from a pipe, or asks for a missing password. libdrmq reads ordinary files. */
static int obtain_secret(void) {
        const char *variable = has_user() ? "DRMQ_PASSWORD_FILE" : "DRMQ_TOKEN_FILE";
        const char *path = getenv(variable);
        int r;

        if (secret[0])
                return 0;
        if (!path || !*path) {
                if (!has_user() || !prompt_is_possible())
                        return 0;
                return prompt_password(secret, "Password for %s: ", getenv("DRMQ_USER")) < 0
                               ? -EACCES
                               : 0;
        }
        if (!streq(path, "/dev/stdin") && strncmp(path, "/dev/fd/", strlen("/dev/fd/")) != 0)
                return 0;

        r = (has_user() ? password_read : token_read)(path, secret);
        if (r < 0)
                return log_error_errno(-EACCES, "Cannot read %s: %s", path, password_error(r));
        (void) unsetenv(variable);
        return 0;
}

int connect_export_secret(void) {
        char path[64];
        int fd;

        if (!secret[0])
                return 0;
        /* It stays open, because it has no other name. */
        fd = memfd_create("secret", MFD_CLOEXEC);
        (void) snprintf(path, sizeof(path), "/proc/%d/fd/%d", (int) getpid(), fd);
        if (fd < 0 || fchmod(fd, 0600) < 0 || dprintf(fd, "%s\n", secret) < 0 ||
            setenv(has_user() ? "DRMQ_PASSWORD_FILE" : "DRMQ_TOKEN_FILE", path, 1) < 0)
                return log_error_errno(-errno, "Cannot pass the login on: %m");
        return 0;
}

static int use_secret(drmq_client *c) {
        int r;

        if (!secret[0])
                return 0;
        r = has_user() ? drmq_client_set_login(c, getenv("DRMQ_USER"), secret)
                       : drmq_client_set_token(c, secret);
        return r < 0 ? connect_error(c, r, "Cannot log in") : 0;
}

static void on_notice(const char *text, _unused_ void *userdata) {
        log_warning("%s", text);
}

/* Logs all failures except -ENOTUNIQ. */
static int client_new(const char *brokers, usec_t timeout_usec, drmq_client **ret) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        const char *given = brokers ?: getenv("DRMQ_BROKERS");
        int r;

        assert(ret);

        r = obtain_secret();
        if (r < 0)
                return r;

        r = drmq_client_new(brokers, &c);
        if (r == -ENOTUNIQ)
                return r;
        if (r == -EINVAL && given && strstr(given, TLS_SCHEME))
                return log_error_errno(
                        r, "'%s' is not a list of addresses that are all tls://host:port", given);
        if (r == -EINVAL)
                return log_error_errno(
                        r, "'%s' is not a list of addresses (host:port,unix:/path)", given ?: "");
        if (r < 0)
                return log_error_errno(r, "Cannot create a client: %m");

        r = drmq_client_set_tls(c, NULL, NULL, NULL);
        if (r == -EPROTOTYPE && options_have_tls())
                return log_error_errno(
                        -EINVAL, "--ca, --cert and --cert-key need a broker address with tls://");
        if (r < 0 && r != -EPROTOTYPE)
                return connect_error(c, r, "Cannot use TLS");

        r = use_secret(c);
        if (r < 0)
                return r;

        (void) drmq_client_set_notice(c, on_notice, /* userdata= */ NULL);
        r = drmq_client_set_timeout(c, timeout_usec);
        if (r < 0)
                return log_error_errno(r, "Cannot set the timeout: %m");

        *ret = TAKE_PTR(c);
        return 0;
}

/* Logs why no node of @list was picked. Returns -EINVAL. */
static int several_sockets(const char *list, const char *reason) {
        log_error("Found several local nodes%s; choose one with -b: %s", reason, list);
        return -EINVAL;
}

struct local_node {
        const char *address;
        bool is_identified;
        bool is_silent;
        uint8_t cluster_id[CLUSTER_ID_BYTES];
};

/* Requests the node's cluster ID. If @is_last_try is false, a node that does not provide it is no error. */
static int identify(struct local_node *node, usec_t timeout_usec, bool is_last_try) {
        static const uint8_t none[CLUSTER_ID_BYTES];
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        const struct drmq_node_info *info;
        int r;

        r = client_new(node->address, timeout_usec, &c);
        if (r < 0)
                return r;
        r = drmq_status(c, &info);
        node->is_silent = r == -ETIMEDOUT || r == -ENOTCONN;
        node->is_identified = r >= 0 && memcmp(info->cluster_id, none, sizeof(none)) != 0;
        if (node->is_identified)
                memcpy(node->cluster_id, info->cluster_id, CLUSTER_ID_BYTES);
        if (node->is_identified || !is_last_try)
                return 0;

        if (r < 0)
                return connect_error(c, r, "Cannot identify the cluster of %s", node->address);
        return log_error_errno(-EUNATCH, "%s does not belong to a cluster yet", node->address);
}

static bool is_silent_member(const struct local_node *node, const struct local_node *responding) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        const struct drmq_cluster_info *cluster;

        return node->is_silent && client_new(responding->address, SHORT_WAIT_USEC, &c) >= 0 &&
               drmq_nodes(c, &cluster) >= 0 &&
               local_member_owns_socket(cluster, responding->address, node->address);
}

/* Sets *@first to the first identified node, if it is unset. Fails if @node is in another cluster. */
static int
compare_cluster(const struct local_node *node, const char *list, const struct local_node **first) {
        if (!node->is_identified)
                return 0;
        if (!*first)
                *first = node;
        if (memcmp((*first)->cluster_id, node->cluster_id, CLUSTER_ID_BYTES) != 0)
                return several_sockets(list, " that belong to different clusters");
        return 0;
}

/* Connects to the first responding node if all are known to be in one cluster. An unknown node is not
 * skipped: it may be the one that the user means, and messages would go to the wrong cluster. */
static int connect_identified(struct local_node *nodes,
                              size_t n,
                              const char *list,
                              usec_t timeout_usec,
                              drmq_client **ret) {
        const struct local_node *first = NULL;
        int r;

        for (size_t i = 0; i < n; i++) {
                r = identify(
                        nodes + i, MIN(timeout_usec, SHORT_WAIT_USEC), /* is_last_try= */ false);
                if (r >= 0)
                        r = compare_cluster(nodes + i, list, &first);
                if (r < 0)
                        return r;
        }
        for (size_t i = 0; i < n; i++) {
                if (nodes[i].is_identified || (first && is_silent_member(nodes + i, first)))
                        continue;
                r = identify(nodes + i,
                             MIN(timeout_usec, CONNECT_TIMEOUT_USEC),
                             /* is_last_try= */ true);
                if (r == -EPERM || r == -EACCES || r == -ENOMEM)
                        return r;
                if (r < 0)
                        return log_error_errno(
                                -ENOTCONN,
                                "Found several local nodes that may belong to different clusters; try again, or choose one with -b: %s",
                                list);
                r = compare_cluster(nodes + i, list, &first);
                if (r < 0)
                        return r;
        }
        assert(first);
        return client_new(first->address, timeout_usec, ret);
}

static int connect_first(const char *list, usec_t timeout_usec, drmq_client **ret) {
        _cleanup_(mem_freep) char *addresses = mem_strdup(list);
        struct local_node *nodes;
        char *rest = addresses;
        size_t n = 1;
        int r;

        for (const char *p = list; *p; p++)
                n += *p == ',';
        nodes = addresses ? new0(struct local_node, n) : NULL;
        if (!nodes)
                return log_oom();
        for (size_t i = 0; i < n; i++)
                nodes[i].address = strsep(&rest, ",");

        r = connect_identified(nodes, n, list, timeout_usec, ret);
        mem_free(nodes);
        return r;
}

static int connect_any(const char *brokers, usec_t timeout_usec, bool may_pick, drmq_client **ret) {
        char *list = NULL;
        int r;

        r = client_new(brokers, timeout_usec, ret);
        if (r != -ENOTUNIQ)
                return r;

        (void) drmq_default_brokers(&list); /* -ENOTUNIQ, which is why we are here */
        if (!list)
                return log_oom();
        r = may_pick ? connect_first(list, timeout_usec, ret) : several_sockets(list, "");
        free(list);
        return r;
}

int connect_new_among(const char *list, usec_t timeout_usec, drmq_client **ret) {
        return (strchr(list, ',') ? connect_first : client_new)(list, timeout_usec, ret);
}

static bool is_service;

void connect_as_service(void) {
        is_service = true;
}

int connect_new(const char *brokers, usec_t timeout_usec, drmq_client **ret) {
        const bool has_own = !brokers && (is_service || own_cluster_applies());
        const int r = has_own ? own_cluster_select(timeout_usec) : 0;

        return r < 0 ? r : connect_any(brokers, timeout_usec, /* may_pick= */ true, ret);
}

int connect_new_node(const char *brokers, usec_t timeout_usec, drmq_client **ret) {
        return connect_any(brokers, timeout_usec, /* may_pick= */ false, ret);
}

int connect_error(const drmq_client *c, int r, const char *format, ...) {
        char what[512];
        const char *why = drmq_client_error(c);
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(what, sizeof(what), format, ap);
        va_end(ap);

        if (*why)
                log_error("%s: %s", what, why);
        else
                (void) log_error_errno(r, "%s: %m", what);
        return r;
}

bool pause_ends_by_itself(const char *why) {
        return strncmp(why, "until ", strlen("until ")) == 0;
}

bool connect_explain_pause(drmq_member *m, const char *group, char ret[static PAUSE_TEXT_MAX]) {
        const char *topic, *why, *other;
        char others[40] = "";
        size_t n_others = 0;

        if (drmq_member_next_pause(m, &topic, &why) <= 0)
                return false;
        while (drmq_member_next_pause(m, &other, /* ret_why= */ NULL) > 0)
                n_others++;

        if (n_others > 0)
                (void) snprintf(others,
                                sizeof(others),
                                " and %zu more %s",
                                n_others,
                                plural(n_others, "topic", "topics"));
        if (pause_ends_by_itself(why)) {
                (void) snprintf(ret,
                                PAUSE_TEXT_MAX,
                                "Group %s is paused on %s%s %s",
                                group,
                                topic,
                                others,
                                why);
                return true;
        }
        (void) snprintf(ret,
                        PAUSE_TEXT_MAX,
                        "Group %s is paused on %s%s (%s); resume it with: drmqctl groups resume "
                        "%s%s%s",
                        group,
                        topic,
                        others,
                        why,
                        group,
                        n_others > 0 ? "" : " ",
                        n_others > 0 ? "" : topic);
        return true;
}

void connect_explain_skip(const struct drmq_skip *skip,
                          bool is_missed,
                          const char *group,
                          char ret[static PAUSE_TEXT_MAX]) {
        char why[PAUSE_TEXT_MAX / 2 + 128] = "removed by retention";

        if (is_missed)
                (void) snprintf(why, sizeof(why), "deleted before the group joined");
        if (skip->reason == DRMQ_SKIP_UNDECODABLE)
                (void) snprintf(
                        why,
                        sizeof(why),
                        "the batch cannot be decoded and was rejected; see: drmqctl dlq show %s %s",
                        group,
                        skip->topic);
        (void) snprintf(ret,
                        PAUSE_TEXT_MAX,
                        "Group %s skipped %" PRIu64 " %s of %s/%" PRIu32 " (offsets %" PRIu64
                        " to %" PRIu64 "): %s",
                        group,
                        skip->n_messages,
                        skip->n_messages == 1 ? "message" : "messages",
                        skip->topic,
                        skip->partition,
                        skip->first_offset,
                        skip->last_offset,
                        why);
}

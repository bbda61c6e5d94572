/* SPDX-License-Identifier: Apache-2.0 */

/* Makes clients, and tells what their errors say. */

#include "cli/connect.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/plural.h"

#define CLUSTER_ID_BYTES 16u

/* Logs all failures except -ENOTUNIQ. */
static int client_new(const char *brokers, usec_t timeout_usec, drmq_client **ret) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        const char *given = brokers ?: getenv("DRMQ_BROKERS");
        int r;

        assert(ret);

        r = drmq_client_new(brokers, &c);
        if (r == -ENOTUNIQ)
                return r;
        if (r == -EINVAL)
                return log_error_errno(
                        r, "'%s' is not a list of addresses (host:port,unix:/path)", given ?: "");
        if (r < 0)
                return log_error_errno(r, "Cannot create a client: %m");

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

/* Requests the cluster ID of the node at @address. Logs failures. */
static int get_cluster_id(const char *address, usec_t timeout_usec, uint8_t *ret) {
        static const uint8_t none[CLUSTER_ID_BYTES];
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        const struct drmq_node_info *info;
        int r;

        r = client_new(address, MIN(timeout_usec, CONNECT_TIMEOUT_USEC), &c);
        if (r < 0)
                return r;
        r = drmq_status(c, &info);
        if (r < 0)
                return connect_error(c, r, "Cannot identify the cluster of %s", address);
        if (memcmp(info->cluster_id, none, sizeof(none)) == 0)
                return log_error_errno(-EUNATCH, "%s does not belong to a cluster yet", address);

        memcpy(ret, info->cluster_id, CLUSTER_ID_BYTES);
        return 0;
}

/* Connects to the first node of @list if all are known to be in one cluster. A node that does not respond
 * is not skipped: it may be the one that the user means, and messages would go to the wrong cluster. */
static int connect_first(const char *list, usec_t timeout_usec, drmq_client **ret) {
        _cleanup_(mem_freep) char *first = mem_strdup(list);
        uint8_t first_id[CLUSTER_ID_BYTES], id[CLUSTER_ID_BYTES];
        char *rest = first;

        if (!first)
                return log_oom();

        for (const char *address; (address = strsep(&rest, ","));) {
                if (get_cluster_id(address, timeout_usec, id) < 0)
                        return several_sockets(list, " that may belong to different clusters");
                if (address == first)
                        memcpy(first_id, id, sizeof(id));
                else if (memcmp(first_id, id, sizeof(id)) != 0)
                        return several_sockets(list, " that belong to different clusters");
        }
        return client_new(first, timeout_usec, ret);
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

int connect_new(const char *brokers, usec_t timeout_usec, drmq_client **ret) {
        return connect_any(brokers, timeout_usec, /* may_pick= */ true, ret);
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

bool connect_explain_skip(drmq_member *m, const char *group, char ret[static PAUSE_TEXT_MAX]) {
        char why[PAUSE_TEXT_MAX / 2 + 128] = "removed by retention";
        struct drmq_skip skip;

        if (drmq_member_next_skip(m, &skip) <= 0)
                return false;
        if (skip.reason == DRMQ_SKIP_UNDECODABLE)
                (void) snprintf(
                        why,
                        sizeof(why),
                        "the batch cannot be decoded and was rejected; see: drmqctl dlq show %s %s",
                        group,
                        skip.topic);
        (void) snprintf(ret,
                        PAUSE_TEXT_MAX,
                        "Group %s skipped %" PRIu64 " %s of %s/%" PRIu32 " (offsets %" PRIu64
                        " to %" PRIu64 "): %s",
                        group,
                        skip.n_messages,
                        skip.n_messages == 1 ? "message" : "messages",
                        skip.topic,
                        skip.partition,
                        skip.first_offset,
                        skip.last_offset,
                        why);
        return true;
}

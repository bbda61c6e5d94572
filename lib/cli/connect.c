/* SPDX-License-Identifier: Apache-2.0 */

/* Makes clients, and tells what their errors say. */

#include "cli/connect.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/plural.h"
#include "base/logging.h"

static int several_sockets(void) {
        char *list = NULL;

        (void) drmq_default_brokers(&list); /* -ENOTUNIQ, which is why we are here */
        log_error("Found several local nodes; choose one with -b: %s", list ?: "(unknown)");
        free(list);
        return -EINVAL;
}

int connect_new(const char *brokers, usec_t timeout_usec, drmq_client **ret) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        const char *given = brokers ?: getenv("DRMQ_BROKERS");
        int r;

        assert(ret);

        r = drmq_client_new(brokers, &c);
        if (r == -ENOTUNIQ)
                return several_sockets();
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

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-snapshot/leftovers.h"

#include <inttypes.h>
#include <unistd.h>

#include "base/logging.h"
#include "base/text/format.h"
#include "cli/interrupt.h"
#include "drmq-snapshot/bucket.h"

/* A leader publishes its catalog within ten seconds of an upload, unless it is busy with the next object. */
#define PUBLISH_MS INT64_C(30000)
#define POLL_USEC (500 * USEC_PER_MSEC)

/* Returns as leftovers_are_published(), or -ECANCELED. */
static int await_catalog(const struct catalog *c, const struct leftovers *l) {
        const int64_t age_ms = MAX(now_wall_ms() - l->newest_ms, INT64_C(0));
        const usec_t until = now_monotonic_usec() +
                             (usec_t) MAX(PUBLISH_MS - age_ms, INT64_C(0)) * USEC_PER_MSEC;

        if (age_ms < PUBLISH_MS)
                log_notice("Waiting for shard %" PRIu64 " to save its state after a recent upload",
                           c->shard);
        for (;;) {
                const int r = leftovers_are_published(c, l);

                if (r != 0 || now_monotonic_usec() >= until)
                        return r;
                if (interrupt_count() > 0)
                        return -ECANCELED;
                (void) usleep(POLL_USEC);
        }
}

int leftovers_report(struct catalog *c, const struct state *s) {
        _cleanup_(leftovers_done) struct leftovers l = { 0 };
        char text[FORMAT_MAX], time[FORMAT_MAX];
        int r = leftovers_find(c, s, &l);

        if (r >= 0 && !l.has_conflict)
                r = l.n > 0 ? await_catalog(c, &l) : 1;
        if (r == IO_BUCKET_FAILED)
                return bucket_log_error(c->error, "restore from", "the bucket");
        if (r < 0)
                return log_error_errno(
                        r, "Cannot check the objects of shard %" PRIu64 ": %m", c->shard);
        if (r > 0)
                return 0;

        if (l.n > 0)
                log_error(
                        "The saved state of shard %" PRIu64
                        " lacks the messages of %zu object(s) in the bucket (%s, uploaded until %s), so they are not restored",
                        c->shard,
                        l.n,
                        format_bytes(text, l.n_bytes),
                        format_time_ms(time, l.newest_ms));
        if (l.has_conflict)
                log_error(
                        "Two copies of the cluster have written to the bucket, so the saved state of shard %" PRIu64
                        " may be old, or the wrong copy's. If the right copy still exists, stop the other, run \"drmqctl cold takeover %s\" and \"drmqctl cold flush --wait\" on it, and restore again",
                        c->shard,
                        format_id128(text, c->marker->ids[0]));
        return 1;
}

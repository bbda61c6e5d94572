/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shard's times. Append times never decrease. If the wall clock is behind the log, they advance at half the
 * speed of the monotonic clock until it has caught up.
 *
 *  I1  From ahead_usec until the end of the term, no append time is below that half-speed line. The line
 *      therefore gives a lower bound for the age of an entry, whatever the wall clock does.
 */
#include "drmqd/core/shard/shard-internal.h"

#include <inttypes.h>

#include "base/text/format.h"
#include "base/messages.h"
#include "state/groups/timer-clock.h"

int64_t shard_now_ms(const struct shard *s) {
        /* A delivery time of 0 means "at once", so it must never be in the future. */
        return MAX(s->clock ? clock_now_ms(s->clock) : io_wall_ms(s->io), INT64_C(0));
}

static bool has_line(const struct shard *s) {
        return s->ahead_usec != 0 && s->ahead_term == s->led_term;
}

static int64_t line_age_ms(const struct shard *s, usec_t now) {
        return (int64_t) (usec_sub(now, s->ahead_usec) / USEC_PER_MSEC);
}

static void warn_ahead(const struct shard *s, int64_t lead_ms) {
        char by[FORMAT_MAX];

        trace(s->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_CLOCK_OFF,
              FIELDS(FIELD_SHARD(s->number)),
              "The log of shard %" PRIu64
              " is %s ahead of the clock; append times stay ahead until the clock has caught up",
              s->number,
              format_duration(by, (usec_t) lead_ms / 1000 * USEC_PER_SEC));
}

int64_t shard_append_time_ms(struct shard *s) {
        const struct proposal *last = list_last(&s->unappended, struct proposal, link);
        const int64_t wall_ms = shard_now_ms(s);
        /* A log that was opened without entries has no time, but its checkpoint has. */
        const int64_t log_ms = MAX(shard_log_last_time_ms(s->log), s->state->time_ms);
        const int64_t last_ms = last ? MAX(log_ms, last->entry.append_time_ms) : log_ms;
        const usec_t now = io_now(s->io);
        const int64_t time_ms = has_line(s) ? MAX(wall_ms, s->ahead_ms + line_age_ms(s, now) / 2)
                                            : wall_ms; /* I1 */

        if (s->clock)
                clock_watch(s->clock, now, wall_ms);
        if (time_ms >= last_ms)
                return time_ms;

        if (s->led_term != 0 && last_ms - wall_ms > CLOCK_SKEW_MS_MAX)
                warn_ahead(s, last_ms - wall_ms);
        s->ahead_usec = MAX(now, (usec_t) 1);
        s->ahead_ms = last_ms;
        s->ahead_term = s->led_term;
        return last_ms;
}

int64_t shard_timer_ms(struct shard *s) {
        return timer_clock_at(s->state, shard_append_time_ms(s));
}

/* Returns how long ago the line began, or -1 if there is none. */
static int64_t update_line(struct shard *s) {
        (void) shard_append_time_ms(s);
        return has_line(s) ? line_age_ms(s, io_now(s->io)) : -1;
}

int64_t shard_age_cutoff_ms(struct shard *s, int64_t age_ms) {
        const int64_t line_ms = update_line(s), cutoff_ms = shard_now_ms(s) - age_ms;

        return line_ms < age_ms ? cutoff_ms : MAX(cutoff_ms, s->ahead_ms + (line_ms - age_ms) / 2);
}

int64_t shard_age_due_ms(struct shard *s, int64_t append_ms, int64_t age_ms) {
        const int64_t line_ms = update_line(s);

        if (line_ms >= 0)
                append_ms = MIN(append_ms,
                                shard_now_ms(s) - line_ms +
                                        2 * MAX(append_ms - s->ahead_ms, INT64_C(0)) + 2);
        return append_ms + age_ms + 1;
}

static bool is_future(const struct shard *s, int64_t time_ms) {
        return time_ms > shard_now_ms(s) + CLOCK_SKEW_MS_MAX;
}

int64_t shard_search_time_ms(struct shard *s, int64_t wall_ms) {
        /* A time in the future stays as it is, because the clock may be what is wrong. */
        if (!shard_is_writable(s) || !is_future(s, s->state->time_ms) || wall_ms <= 0 ||
            is_future(s, wall_ms))
                return wall_ms;
        return shard_age_cutoff_ms(s, shard_now_ms(s) - wall_ms);
}

int64_t shard_wall_time_ms(struct shard *s, int64_t append_ms) {
        if (!is_future(s, append_ms))
                return append_ms;
        if (!shard_is_writable(s) || update_line(s) < 0 || append_ms <= s->ahead_ms)
                return -1;
        return shard_age_due_ms(s, append_ms, /* age_ms= */ 0);
}

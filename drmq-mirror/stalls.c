/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Measures for how long the messages of a partition, and the groups of a topic, have had work to copy without making
 * progress. This detects a stall even if no error is reported.
 *
 *  P1  Only a position that a partition has never reached is progress, so repeated failed attempts do not count.
 *  P2  Partitions with a backlog take turns, and the groups wait for all of them. Progress on any backlog therefore counts
 *      for everything. Progress without a backlog does not count, because it could hide a stall.
 */

#include <stdio.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/problems.h"
#include "base/text/format.h"
#include "drmq-mirror/mirror.h"

/* Work that has waited for this long is a backlog. */
#define BACKLOG_USEC (5 * USEC_PER_SEC)

/* Messages after an open transaction do not count as work, because they cannot be copied yet. */
static bool has_work(const struct pair *p) {
        return p->state != PAIR_COPYING || p->copied < p->source->end_offset;
}

/* Returns whether the partition has made progress on a backlog. */
static bool note_pair(struct pair *p, usec_t now, bool has_compared) {
        const bool is_verified = p->state >= PAIR_VERIFIED;
        const bool has_moved = p->copied > p->seen_copied || (is_verified && !p->was_verified) ||
                               (has_compared && p->state == PAIR_COMPARING && p->wants_all);
        const bool had_backlog =
                p->moved_usec > 0 &&
                (now - p->moved_usec >= BACKLOG_USEC || !is_verified ||
                 (p->seen_copied < p->mark && now - p->topic->mark_usec >= BACKLOG_USEC));

        /* P1 */
        p->was_verified = is_verified || (p->was_verified && p->copied == p->seen_copied);
        p->seen_copied = p->copied;
        if (has_moved || !has_work(p) || p->moved_usec == 0)
                p->moved_usec = now;
        return has_moved && had_backlog;
}

void stalls_update(struct engine *m) {
        const usec_t now = now_monotonic_usec();

        TOPICS_FOREACH(m, t) {
                bool is_copying = t->phase == TOPIC_ACTIVE;

                PAIRS_FOREACH(t, p) {
                        is_copying &= p->state == PAIR_COPYING;
                        if (t->phase == TOPIC_ACTIVE &&
                            note_pair(p, now, m->n_compared != m->seen_compared))
                                m->backlog_usec = now;
                }
                if (!is_copying)
                        t->copying_usec = now;
        }
        m->seen_compared = m->n_compared;
}

static usec_t usec_since(const struct engine *m, usec_t usec) {
        return usec_sub(now_monotonic_usec(), MAX(usec, m->backlog_usec)); /* P2 */
}

usec_t stalls_of_messages(const struct mirrored *t) {
        usec_t oldest_usec = USEC_INFINITY;

        if (t->phase != TOPIC_ACTIVE)
                return now_monotonic_usec() - t->phase_usec;
        for (uint32_t i = 0; i < t->source->n_partitions; i++) {
                const struct pair *p = topic_pair(t, i);

                if (!p || has_work(p))
                        oldest_usec =
                                MIN(oldest_usec,
                                    MAX(p ? p->moved_usec : t->caught_up_usec, t->phase_usec));
        }
        return usec_since(t->mirror, oldest_usec);
}

usec_t stalls_of_groups(const struct mirrored *t) {
        return usec_since(t->mirror, MAX(t->progress_usec, t->copying_usec));
}

const char *stalls_describe(struct mirrored *t) {
        const bool of_messages = stalls_of_messages(t) >= PROBLEM_MIRROR_STALLED_USEC;
        char text[MIRROR_TEXT_MAX], time[FORMAT_MAX];
        const struct mirrored *awaited;

        if (!of_messages && stalls_of_groups(t) < PROBLEM_MIRROR_STALLED_USEC) {
                t->stall = mem_free(t->stall);
                return NULL;
        }
        awaited = hold_awaited_topic(t->mirror);
        (void) snprintf(text,
                        sizeof(text),
                        "%s has made no progress for more than %s%s%s",
                        of_messages ? "copying its messages" : "copying the progress of its groups",
                        format_duration(time, PROBLEM_MIRROR_STALLED_USEC),
                        !of_messages && awaited ? ", because it waits for topic " : "",
                        !of_messages && awaited ? awaited->name : "");
        if (!t->stall || !streq(t->stall, text)) {
                log_warning("Topic %s: %s", t->name, text);
                mem_free(t->stall);
                t->stall = mem_strdup(text);
        }
        return t->stall ?: "it has made no progress";
}

/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The main loop. Messages flow through callbacks all the time. Once a second, a round takes a snapshot of the groups
 * (hold.c), reads the source's topics and end offsets, writes the snapshot if it can, and reports to the target. A
 * promotion relies on that order: a report confirms a check only if the snapshot was taken after the check was seen.
 */

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/companions.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "base/text/plural.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "drmq-mirror/mirror.h"
#include "drmq-mirror/promoter.h"
#include "loop/notify.h"

#define ROUND_USEC USEC_PER_SEC
/* The least time between rounds, and the time between them while a promotion waits. */
#define ROUND_MIN_USEC (20 * USEC_PER_MSEC)
#define CHECK_USEC (200 * USEC_PER_MSEC)
#define TOPICS_USEC (5 * USEC_PER_SEC)
#define TRIM_USEC USEC_PER_MINUTE
/* The target regards 30 s without a report as a failure, so no step may block for long. */
#define STEP_USEC (10 * USEC_PER_SEC)
#define LAST_REPORT_USEC (2 * USEC_PER_SEC)
/* How long a report waits for the appends in flight. */
#define SETTLE_USEC (200 * USEC_PER_MSEC)
/* After this time, a snapshot that cannot be written makes the topics unhealthy. */
#define STUCK_USEC USEC_PER_MINUTE

struct follower {
        struct engine *mirror;
        struct promoter *promoter;
        usec_t groups_usec, topics_usec, trim_usec; /* when each is due */
        int error, groups_error;                    /* of the last round */
        char problem[MIRROR_TEXT_MAX], groups_problem[MIRROR_TEXT_MAX];
        char uncovered[MIRROR_TEXT_MAX]; /* a sentence that names the topics that are not copied */
        char late_problem[MIRROR_TEXT_MAX]; /* for mirrored.refused_check */
        bool is_checked; /* the last round has written a snapshot with all that a promotion requires */
        bool has_caught_up, has_promoted;
};

/* ---- State ---- */

/* Whether the partitions that are being copied have reached their goal or their mark. */
static bool topic_has_reached(const struct mirrored *t, bool is_goal) {
        for (uint32_t i = 0; i < t->source->n_partitions; i++) {
                const struct pair *p = topic_pair(t, i);

                if (!p || p->state != PAIR_COPYING || p->copied < (is_goal ? p->goal : p->mark) ||
                    (is_goal && p->target->start_offset < p->trim))
                        return false;
        }
        return true;
}

static bool is_caught_up(struct engine *m, bool is_goal) {
        TOPICS_FOREACH(m, t)
        if (t->purged_usec > 0 || (t->source && !t->source->problem &&
                                   (t->phase == TOPIC_NEW ||
                                    (t->phase == TOPIC_ACTIVE && !topic_has_reached(t, is_goal)))))
                return false;
        return !m->needs_refresh;
}

static size_t count_topics(struct engine *m, enum topic_phase phase) {
        size_t n = 0;

        TOPICS_FOREACH(m, t)
        n += t->phase == phase && (t->source || phase != TOPIC_NEW);
        return n;
}

static const char *topic_problem(const struct mirrored *t) {
        return t->source->problem ?: t->group_problem ?: t->earlier_problem;
}

/* The topics of which the target has no complete copy. */
static size_t count_failed(struct engine *m) {
        size_t n = 0;

        TOPICS_FOREACH(m, t)
        n += t->phase == TOPIC_STOPPED ||
             (t->phase != TOPIC_PROMOTED && t->source && topic_problem(t));
        return n;
}

static bool is_behind(struct engine *m) {
        TOPICS_FOREACH(m, t)
        if (t->phase == TOPIC_ACTIVE && t->is_behind && !topic_problem(t))
                return true;
        return false;
}

static bool is_promotion_waiting(struct engine *m) {
        TOPICS_FOREACH(m, t)
        if (t->phase == TOPIC_ACTIVE && t->check != 0)
                return true;
        return false;
}

/* ---- Reports ---- */

/* Fills in the report of a topic that has no mirror on the target, or withdraws an earlier one. */
static void describe_uncopied(struct mirrored *t,
                              bool is_last,
                              Drmq__Proto__MirrorReport *report,
                              Drmq__Proto__MirrorSource *source) {
        t->is_reported_uncopied = topic_is_uncopied(t);
        drmq__proto__mirror_report__init(report);
        topic_describe_source(t, source);
        report->topic = t->name;
        report->source = source;
        report->is_last = is_last || !t->is_reported_uncopied;
        if (report->is_last)
                return;
        for (uint32_t i = 0; i < t->source->n_partitions; i++) {
                const struct source_partition *p = t->source->partitions[i];

                report->lag += (uint64_t) MAX(p->high_watermark - p->start_offset, INT64_C(0));
        }
        report->stalled_ms = stalls_of_messages(t) / USEC_PER_MSEC;
        if (t->phase == TOPIC_STOPPED)
                report->problem = t->error ?: (char *) "out of memory";
        else
                report->problem = (char *) (t->source->problem ?: stalls_describe(t) ?: "");
}

static void describe(struct follower *f, struct mirrored *t, Drmq__Proto__MirrorReport *report) {
        const char *problem = f->problem[0] ? f->problem : topic_problem(t);
        const usec_t now = now_monotonic_usec();
        bool is_settled = !t->is_behind;

        drmq__proto__mirror_report__init(report);
        for (uint32_t i = 0; i < t->source->n_partitions; i++) {
                const struct pair *p = topic_pair(t, i);
                const uint64_t end =
                        (uint64_t) MAX(t->source->partitions[i]->high_watermark, INT64_C(0));

                report->source_end += end;
                report->lag += p ? pair_lag(p) : end;
                problem = problem ?: p ? copy_problem(p) : NULL;
                is_settled = is_settled && p && p->state == PAIR_COPYING &&
                             p->copied == (int64_t) end && p->target->start_offset >= p->trim;
        }
        if (topic_has_reached(t, /* is_goal= */ false))
                t->caught_up_usec = MAX(t->caught_up_usec, t->mark_usec);
        report->topic = t->name;
        report->epoch = t->epoch;
        report->lag_ms = (now - t->caught_up_usec) / USEC_PER_MSEC;
        report->progress_lag_ms = (now - t->progress_usec) / USEC_PER_MSEC + 1;
        if (!problem && t->check != 0 && t->check == t->refused_check)
                problem = f->late_problem;
        report->stalled_ms = stalls_of_messages(t) / USEC_PER_MSEC;
        report->progress_stalled_ms = stalls_of_groups(t) / USEC_PER_MSEC;
        report->problem = (char *) (problem ?: t->companion_problem ?: stalls_describe(t) ?: "");
        report->check = report->lag > 0               ? t->check
                        : f->is_checked && is_settled ? t->held_check
                                                      : 0;
        f->mirror->n_left += report->lag;
}

/* Records on the queue that its companion topic @t is not being copied. That keeps the queue from
 * being promoted without its dead letters, results or steps. */
static void note_lost_companion(const struct mirrored *t) {
        const char *name = t->mirror->is_native ? companion_origin(t->name) : NULL;
        struct mirrored *queue = name ? topic_of_node(map_find(&t->mirror->topics, name)) : NULL;

        if (queue && !queue->companion_problem)
                queue->companion_problem =
                        mem_asprintf("topic %s, which belongs to it, is not being copied", t->name);
}

/* The contents of one request. */
struct reports {
        Drmq__Proto__MirrorReport copied[MIRROR_TOPICS_MAX], uncopied[MIRROR_TOPICS_MAX];
        Drmq__Proto__MirrorReport *copied_pointers[MIRROR_TOPICS_MAX],
                *uncopied_pointers[MIRROR_TOPICS_MAX];
        Drmq__Proto__MirrorSource sources[MIRROR_TOPICS_MAX];
};

/* Returns a topic that has just been found to be impossible to copy, or NULL. */
static const struct mirrored *add_uncopied(struct engine *m,
                                           bool is_last,
                                           struct reports *all,
                                           Drmq__Proto__MirrorReportRequest *q) {
        const struct mirrored *late = NULL;

        TOPICS_FOREACH(m, t)
        t->companion_problem = mem_free(t->companion_problem);
        TOPICS_FOREACH(m, t) {
                Drmq__Proto__MirrorReport *report = all->uncopied + q->n_uncopied;
                const bool was_reported = t->is_reported_uncopied;

                if (q->n_uncopied == MIRROR_TOPICS_MAX || (!was_reported && !topic_is_uncopied(t)))
                        continue;
                describe_uncopied(t, is_last, report, all->sources + q->n_uncopied);
                q->uncopied[q->n_uncopied++] = report;
                if (report->problem[0])
                        note_lost_companion(t);
                if (report->problem[0] && !was_reported)
                        late = t;
        }
        return late;
}

/* Refuses to confirm the promotions that are under way, because they chose their topics before
 * @late appeared, and would leave it behind. */
static void refuse_checks(struct follower *f, const struct mirrored *late) {
        (void) snprintf(f->late_problem,
                        sizeof(f->late_problem),
                        "topic %s has appeared in the source, and cannot be copied",
                        late->name);
        TOPICS_FOREACH(f->mirror, t)
        t->refused_check = t->check;
}

static int send_reports(struct follower *f, bool is_last) {
        _cleanup_(mem_freep) struct reports *all = new (struct reports, 1);
        Drmq__Proto__MirrorReportRequest q = DRMQ__PROTO__MIRROR_REPORT_REQUEST__INIT;
        struct engine *m = f->mirror;
        const struct mirrored *late;
        int r = 0;

        if (!all)
                return -ENOMEM;
        stalls_update(m);
        m->n_left = 0;
        q.report = all->copied_pointers;
        q.uncopied = all->uncopied_pointers;
        late = add_uncopied(m, is_last, all, &q);
        TOPICS_FOREACH(m, t) {
                _cleanup_(message_freep) Drmq__Proto__MirrorsResponse *response = NULL;

                if (r < 0)
                        break;
                if (t->phase == TOPIC_ACTIVE && !t->needs_adoption) {
                        q.report[q.n_report] = all->copied + q.n_report;
                        describe(f, t, q.report[q.n_report]);
                        q.report[q.n_report++]->is_last = is_last;
                }
                if (q.n_report + q.n_uncopied == 0 ||
                    (q.n_report < MIRROR_TOPICS_MAX && map_next(&t->by_name)))
                        continue;
                r = native_call(
                        m->target, ROSTER_SHARD_METADATA, FRAME_MIRROR_REPORT, &q, &response);
                if (r >= 0)
                        topics_take_states(m, response);
                q.n_report = q.n_uncopied = 0;
        }
        if (late)
                refuse_checks(f, late);
        return r;
}

/* ---- A round ---- */

/* Both sides' offsets are fresh, and the source's are the later ones. */
static void verify(struct pair *p) {
        struct mirrored *t = p->topic;
        const int64_t end = p->target->high_watermark;

        if (t->needs_adoption && end > 0 && !t->mirror->adopts) {
                topic_diverged(
                        t,
                        "the target already has a topic of that name with messages. If those are a copy of "
                        "the source's, run drmq-mirror with --adopt");
                return;
        }
        /* It still has an open transaction from before its adoption. */
        if (p->target->end_offset < end) {
                p->state = PAIR_UNVERIFIED;
                return;
        }
        p->wants_all = p->wants_all || (t->state != DRMQ__PROTO__MIRROR_STATE__MIRROR_MIRRORING &&
                                        p->copied != end);
        p->is_blank = end == 0 || (p->is_blank && end == p->target->start_offset);
        if (pair_is_queue(p) && end > MAX(p->copied, INT64_C(0)))
                hold_note_gap(p, p->copied); /* another mirror may have found one */
        p->copied = end;
        if (p->goal < 0) {
                p->goal = p->source->end_offset;
                if (t->mirror->exits_at_end)
                        t->mirror->progress.total += pair_lag(p);
        }
        compare_start(p);
}

static int read_offsets(struct engine *m) {
        const usec_t now = now_monotonic_usec();
        bool is_probing = false;
        int r = 0;

        /* An offset that stays at -1 belongs to a partition without a leader, which must not hold up the others. */
        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p)
        if (p->state == PAIR_UNVERIFIED && p->n_queued == 0) {
                p->state = PAIR_PROBING;
                p->target->high_watermark = -1;
                is_probing = true;
        }
        if (is_probing)
                r = m->target->ops->refresh_offsets(m->target);
        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p)
        if (p->state == PAIR_PROBING)
                p->source->high_watermark = -1;
        r = m->source->ops->refresh_offsets(m->source) ?: r;

        TOPICS_FOREACH(m, t) {
                const bool needs_mark =
                        r >= 0 && t->phase == TOPIC_ACTIVE &&
                        (t->mark_usec == 0 || topic_has_reached(t, /* is_goal= */ false));

                if (needs_mark) {
                        t->caught_up_usec = MAX(t->caught_up_usec, t->mark_usec);
                        t->mark_usec = now;
                }
                m->needs_refresh |= topic_is_purge_due(t);
                if (t->phase == TOPIC_ACTIVE && t->target->problem)
                        topic_stop(t, "it cannot be read on the target: %s", t->target->problem);
                PAIRS_FOREACH(t, p) {
                        if (needs_mark)
                                p->mark = p->source->end_offset;
                        if (p->state == PAIR_PROBING && p->source->high_watermark >= 0 &&
                            p->target->high_watermark >= 0)
                                verify(p);
                        else if (p->state == PAIR_PROBING)
                                p->state = PAIR_UNVERIFIED;
                }
        }
        return r;
}

/* Runs the loops until the deadline, or until there is something to do. */
static int pause_until(struct follower *f, usec_t deadline_usec, bool is_settling) {
        struct engine *m = f->mirror;

        for (;;) {
                const usec_t until = MIN(deadline_usec, now_monotonic_usec() + ROUND_MIN_USEC);
                int r = 0;

                if (is_settling && (m->is_due || (is_caught_up(m, /* is_goal= */ false) &&
                                                  (!m->hold.is_pending || hold_is_due(m)))))
                        return 0;
                while (r >= 0)
                        r = source_wait(until);
                if (r != -ETIMEDOUT)
                        return r;
                mirror_draw(m, /* is_final= */ false);
                if (until == deadline_usec)
                        return 0;
                if (f->error == 0 &&
                    (m->is_due || m->needs_refresh || (!is_settling && hold_is_due(m)) ||
                     (f->promoter ? promoter_is_done(f->promoter)
                                  : !f->has_caught_up && !m->hold.is_pending &&
                                            is_caught_up(m, /* is_goal= */ true))))
                        return 0;
        }
}

static void set_problem(struct follower *f, const char *text) {
        if (text[0] && !streq(text, f->problem))
                log_warning("%s", text);
        else if (!text[0] && f->problem[0])
                log_info("Both clusters respond again");
        (void) snprintf(f->problem, sizeof(f->problem), "%s", text);
}

static void set_groups_error(struct follower *f, int r) {
        f->groups_error = r;
        if (r < 0)
                (void) snprintf(f->groups_problem,
                                sizeof(f->groups_problem),
                                "Cannot copy the offsets of groups. %.900s",
                                mirror_error(f->mirror, r));
}

static void write_groups(struct follower *f) {
        struct engine *m = f->mirror;
        const int r = hold_write(m);
        const int error = MIN(r, 0) ?: m->is_native ? keys_sync(m) : 0;

        f->is_checked = r > 0 && m->hold.is_complete;
        if (r != 0 || error < 0)
                set_groups_error(f, error);
        TOPICS_FOREACH(m, t) {
                if (t->group_problem && !t->is_group_problem_logged)
                        log_error("Topic %s: %s", t->name, t->group_problem);
                t->is_group_problem_logged = t->group_problem || t->earlier_problem;
        }
}

static void trim_all(struct engine *m) {
        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p) {
                p->needs_trim = true;
                if (!hold_is_used(m))
                        (void) copy_trim(p, p->source->start_offset);
        }
}

static void name_uncovered(struct follower *f) {
        char text[MIRROR_TEXT_MAX] = "", more[64] = "";
        struct name_list names;

        hold_list_uncovered(f->mirror, &names);
        if (names.n_more > 0)
                (void) snprintf(more, sizeof(more), " and %zu more", names.n_more);
        if (names.text[0])
                (void) snprintf(
                        text,
                        sizeof(text),
                        "A failover loses the jobs that were sent on to topics that are not being copied: %s%s",
                        names.text,
                        more);
        if (text[0] && !streq(text, f->uncovered))
                log_notice("%s", text);
        memcpy(f->uncovered, text, sizeof(text));
}

static int run_round(struct follower *f, bool is_complete) {
        struct engine *m = f->mirror;
        const usec_t now = now_monotonic_usec();
        const bool has_groups = f->error == 0 && (is_complete || now >= f->groups_usec);
        int r = 0;

        m->is_due = f->is_checked = false;
        if (is_complete)
                m->schedules_usec = 0;
        if (is_promotion_waiting(m))
                f->trim_usec = 0;
        if (has_groups) {
                const int error = hold_take(m, is_complete);

                f->groups_usec = now + ROUND_USEC / 2;
                if (error < 0)
                        set_groups_error(f, error);
        }
        if (hold_begin_cut(m) || is_complete || m->needs_refresh || f->error < 0 ||
            now >= f->topics_usec) {
                f->topics_usec = now + TOPICS_USEC;
                r = topics_refresh(m) ?: topics_reconcile(m);
                /* After an outage, the source may be another one (M1). */
                if (r == -ENOTCONN && m->source->error[0])
                        TOPICS_FOREACH(m, t)
                PAIRS_FOREACH(t, p)
                if (p->state == PAIR_COPYING && p->n_queued == 0 && f->error == 0)
                        pair_halt(p, PAIR_UNVERIFIED);
        }
        if (r != -ENOTCONN && r != -ECANCELED && r != -ETIMEDOUT)
                r = read_offsets(m) ?: r;
        if (r >= 0)
                hold_end_cut(m);
        if (r >= 0 && now >= f->trim_usec) {
                f->trim_usec = now + TRIM_USEC;
                trim_all(m);
        }
        if (r == -ECANCELED)
                return r;

        f->error = r;
        if (r < 0)
                set_problem(f, mirror_error(m, r));
        r = r < 0 ? 0 : pause_until(f, now_monotonic_usec() + SETTLE_USEC, /* is_settling= */ true);
        if (r >= 0 && f->error == 0 && m->hold.is_pending)
                write_groups(f);
        r = r ?: topics_publish(m);
        if (r >= 0 && f->error == 0)
                set_problem(f, f->groups_error < 0 ? f->groups_problem : hold_problem(m, STUCK_USEC) ?: "");
        name_uncovered(f);
        r = r ?: send_reports(f, /* is_last= */ false);
        if (r < 0 && r != -ECANCELED && f->error == 0) {
                f->error = r;
                set_problem(f, mirror_error(m, r));
        }
        m->target->error[0] = '\0';
        return r == -ECANCELED ? r : 0;
}

/* ---- The loop ---- */

static bool may_get_more_topics(struct engine *m) {
        for (size_t i = 0; i < m->topics_wanted.n; i++)
                if (m->topics_wanted.all[i][0] != '!' &&
                    !map_find(&m->topics, m->topics_wanted.all[i]))
                        return true;
        return count_topics(m, TOPIC_NEW) + count_topics(m, TOPIC_ACTIVE) > 0;
}

static void announce(struct follower *f) {
        struct engine *m = f->mirror;
        const size_t n = count_topics(m, TOPIC_ACTIVE);
        char bytes[FORMAT_MAX];

        f->has_caught_up = true;
        if (n > 0)
                log_info("Caught up with %s: copied %" PRIu64 " %s (%s) of %zu %s",
                         m->label,
                         m->n_messages,
                         plural(m->n_messages, "message", "messages"),
                         format_bytes(bytes, m->n_bytes),
                         n,
                         plural(n, "topic", "topics"));
}

/* Return: 1 topics have appeared meanwhile, and need a promotion too; 0; a negative errno, logged. */
static int finish_promotion(struct follower *f) {
        int r = promoter_finish(TAKE_PTR(f->promoter));

        f->has_promoted = true;
        f->has_caught_up = false;
        if (r < 0)
                return r;
        r = send_reports(f, /* is_last= */ false);
        if (r < 0)
                return log_error_errno(r, "%s", mirror_error(f->mirror, r));
        return count_topics(f->mirror, TOPIC_ACTIVE) + count_topics(f->mirror, TOPIC_NEW) > 0;
}

static int give_up(const struct engine *m, int error) {
        const char *why = hold_problem(m, /* after_usec= */ 0);

        return log_error_errno(error ?: -ETIMEDOUT,
                               "Giving up before the target has caught up%s%s",
                               why ? ". " : "",
                               why ?: "");
}

/* Returns 0 when the work is done, or a negative errno. */
static int run_loop(struct follower *f) {
        struct engine *m = f->mirror;
        usec_t active_usec = now_monotonic_usec();
        uint64_t n_done = 0;

        for (;;) {
                const bool is_there = !f->has_caught_up && is_caught_up(m, /* is_goal= */ true);
                int r = run_round(f, /* is_complete= */ is_there || is_promotion_waiting(m));
                const usec_t now = now_monotonic_usec();

                if (r < 0)
                        return r;
                (void) notify_status("%zu mirrored, %zu failed, lag %" PRIu64 "%s%s%s%s",
                                     count_topics(m, TOPIC_ACTIVE),
                                     count_failed(m),
                                     m->n_left,
                                     f->problem[0] ? ". " : "",
                                     f->problem,
                                     f->uncovered[0] ? ". " : "",
                                     f->uncovered);
                if (is_there && f->error == 0 && is_caught_up(m, /* is_goal= */ true) &&
                    ((!m->exits_at_end && !m->hold.is_pending) ||
                     (f->is_checked && f->groups_error == 0 && !is_behind(m)))) {
                        announce(f);
                        if (m->exits_at_end && (!m->promotes || count_failed(m) + m->n_missing > 0))
                                return 0;
                        r = m->promotes ? promoter_start(m, &f->promoter) : 0;
                        if (r < 0)
                                return r;
                }
                if (f->promoter && promoter_is_done(f->promoter)) {
                        r = finish_promotion(f);
                        if (r <= 0)
                                return r;
                        active_usec = now;
                }
                if (!m->exits_at_end && f->error == 0 && !may_get_more_topics(m))
                        return 0;

                if (n_done != m->n_offsets + m->n_compared)
                        active_usec = now;
                n_done = m->n_offsets + m->n_compared;
                if (m->exits_at_end && !f->promoter) {
                        const int error = f->error ?: f->groups_error;

                        if (error == -EPERM || error == -EACCES ||
                            now - active_usec >= m->timeout_usec ||
                            (is_there && hold_problem(m, m->timeout_usec)))
                                return give_up(m, error);
                }
                r = pause_until(f,
                                now + (is_promotion_waiting(m) || f->promoter || is_there
                                               ? CHECK_USEC
                                               : ROUND_USEC),
                                /* is_settling= */ false);
                if (r < 0)
                        return r;
        }
}

int follow_run(struct engine *m) {
        struct follower f = { .mirror = m };
        size_t n_failed;
        int r, signal_number;

        m->n_missing = mirror_log_missing(m, m->exits_at_end ? LOG_ERR : LOG_WARNING);
        m->source->timeout_usec = m->target->timeout_usec = MIN(m->timeout_usec, STEP_USEC);
        m->needs_refresh = true;
        notify_ready();

        r = run_loop(&f);
        notify_stopping();
        if (f.promoter)
                r = promoter_finish(f.promoter);
        else if (r == -ECANCELED)
                r = m->exits_at_end
                            ? log_error_errno(r, "Interrupted before the target had caught up")
                            : 0;

        signal_number = interrupt_take();
        m->target->timeout_usec = LAST_REPORT_USEC;
        f.is_checked = false;
        if (topics_publish(m) >= 0)
                (void) send_reports(&f, /* is_last= */ true);
        mirror_draw(m, /* is_final= */ true);

        n_failed = count_failed(m);
        if (n_failed > 0)
                log_error("%zu %s not mirrored%s",
                          n_failed,
                          plural(n_failed, "topic is", "topics are"),
                          m->promotes && !f.promoter && !f.has_promoted ? ", so none was promoted"
                                                                        : "");
        else if (r >= 0 && m->exits_at_end && !m->promotes && count_topics(m, TOPIC_ACTIVE) > 0)
                log_info(
                        "The topics stay read-only. To switch over, stop the source's producers, and repeat this command with --promote");
        if (r < 0 && m->exits_at_end && signal_number != 0)
                interrupt_raise(signal_number);
        if (r < 0)
                return exit_code_of(r);
        if (m->exits_at_end && n_failed == 0 && m->source->topics.n_nodes == 0)
                return EXIT_NOTHING;
        return n_failed > 0 || (m->exits_at_end && m->n_missing > 0) ? EXIT_PARTLY : EXIT_DONE;
}

/* SPDX-License-Identifier: Apache-2.0 */

/* --check: whether the target has all that the source had when the check began. It changes neither cluster. */

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/plural.h"
#include "cli/exit-code.h"
#include "drmq-mirror/mirror.h"

/* How long a running mirror may make no progress towards the source's offsets. */
#define GRACE_USEC (5 * USEC_PER_SEC)
#define POLL_USEC (100 * USEC_PER_MSEC)

static int link_topics(struct engine *m) {
        TOPICS_FOREACH(m, t) {
                if (!t->source && t->is_same_cluster &&
                    t->state != DRMQ__PROTO__MIRROR_STATE__MIRROR_PROMOTED)
                        topic_stop(t, "the source does not have it");
                if (!t->source)
                        continue;
                if (!topic_is_readable(t))
                        m->n_differences++;
                else if (!t->target)
                        topic_stop(t, "the target does not have it");
                else if (t->target->problem)
                        topic_stop(t, "it cannot be read on the target: %s", t->target->problem);
                else if (t->target->n_partitions != t->source->n_partitions)
                        topic_stop(t,
                                   "it has %" PRIu32 " partitions in the source, and %" PRIu32
                                   " on the target",
                                   t->source->n_partitions,
                                   t->target->n_partitions);
                else if (t->is_same_cluster && !t->is_same_topic &&
                         t->state != DRMQ__PROTO__MIRROR_STATE__MIRROR_PROMOTED)
                        topic_stop(t, "the source's topic was deleted and created again");
                else if (topic_link(t) < 0)
                        return -ENOMEM;
                else
                        t->phase = TOPIC_ACTIVE;
        }
        return 0;
}

static void pause_until(usec_t deadline_usec) {
        while (source_wait(deadline_usec) >= 0)
                ;
}

/* Waits while a running mirror brings the target closer to the goals and to the source's groups. */
static int await_mirror(struct engine *m) {
        uint64_t least = UINT64_MAX;

        for (usec_t deadline_usec = 0;; pause_until(now_monotonic_usec() + POLL_USEC)) {
                bool is_running = false;
                uint64_t n_missing = 0;
                const int r = groups_compare(m, /* is_final= */ false, &n_missing)
                                      ?: m->target->ops->refresh_offsets(m->target);

                if (r < 0)
                        return r;
                TOPICS_FOREACH(m, t) {
                        is_running = is_running || t->may_have_mirror;
                        PAIRS_FOREACH(t, p)
                        n_missing += (uint64_t) MAX(p->goal - p->target->end_offset, INT64_C(0));
                }
                if (n_missing < least)
                        deadline_usec = now_monotonic_usec() + GRACE_USEC;
                least = MIN(least, n_missing);
                if (n_missing == 0 || !is_running || now_monotonic_usec() >= deadline_usec)
                        return 0;
        }
}

static bool may_delete(const struct source_topic *t) {
        const uint64_t ms = t->settings[DRMQ_SETTING_RETENTION_MS];

        return (ms > 0 && ms != DRMQ_RETENTION_FOREVER) ||
               t->settings[DRMQ_SETTING_RETENTION_BYTES] > 0 ||
               t->settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_ACKED;
}

static void check_bounds(struct pair *p) {
        const int64_t start = p->source->start_offset, end = p->target->end_offset;
        const int64_t lacks_from = MAX(start, end);

        if (lacks_from < p->goal)
                topic_stop(p->topic,
                           "the target lacks offsets %" PRId64 " to %" PRId64
                           " of partition %" PRIu32,
                           lacks_from,
                           p->goal - 1,
                           p->source->number);
        else if (end > p->source->high_watermark &&
                 !(p->topic->is_same_topic &&
                   p->topic->state == DRMQ__PROTO__MIRROR_STATE__MIRROR_PROMOTED))
                topic_stop(p->topic,
                           "partition %" PRIu32 " ends at offset %" PRId64
                           " on the target, but at %" PRId64 " in the source",
                           p->source->number,
                           end,
                           p->source->high_watermark);
        else if (p->target->start_offset > start && !may_delete(p->target->topic) &&
                 p->topic->state != DRMQ__PROTO__MIRROR_STATE__MIRROR_PROMOTED)
                topic_stop(p->topic,
                           "the target has deleted offsets %" PRId64 " to %" PRId64
                           " of partition %" PRIu32 ", although the topic has no retention",
                           start,
                           p->target->start_offset - 1,
                           p->source->number);
        else if (p->target->start_offset > start)
                log_notice("The target has deleted offsets %" PRId64 " to %" PRId64
                           " of %s/%" PRIu32 ", which the source still has",
                           start,
                           p->target->start_offset - 1,
                           p->topic->name,
                           p->source->number);
}

static int compare_messages(struct engine *m) {
        usec_t deadline_usec = 0;
        uint64_t n_compared = UINT64_MAX;
        int r = 0;

        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p) {
                if (p->state == PAIR_UNVERIFIED)
                        check_bounds(p);
                if (p->state != PAIR_UNVERIFIED)
                        continue;
                m->progress.total += (uint64_t) MAX(p->goal - p->source->start_offset, INT64_C(0));
                p->wants_all = true;
                compare_start(p);
        }
        while (r >= 0 && m->n_comparing > 0) {
                if (m->n_compared != n_compared)
                        deadline_usec = usec_add(now_monotonic_usec(), m->timeout_usec);
                n_compared = m->n_compared;
                r = source_wait(deadline_usec);
        }
        return r == -ETIMEDOUT ? source_set_error(m->source,
                                                  r,
                                                  "it, or the target, has stopped sending messages")
                               : r;
}

/* Asks the target what a mirror would change. One that is running gets time to do that. */
static int compare_state(struct engine *m) {
        const usec_t deadline_usec = now_monotonic_usec() + 2 * GRACE_USEC;

        for (bool is_waiting = true; is_waiting;) {
                const int r = groups_collect(m) ?: groups_send(m) ?: keys_sync(m);

                if (r < 0)
                        return r;
                is_waiting = false;
                TOPICS_FOREACH(m, t)
                PAIRS_FOREACH(t, p) {
                        _cleanup_(mem_freep) char *difference = TAKE_PTR(p->difference);

                        if (difference && !p->has_agreed && t->may_have_mirror &&
                            now_monotonic_usec() < deadline_usec) {
                                is_waiting = true;
                                continue;
                        }
                        if (difference && !p->has_agreed) {
                                log_error("Partition %" PRIu32
                                          " of topic %s differs in the state of %s",
                                          p->source->number,
                                          t->name,
                                          difference);
                                m->n_differences++;
                        }
                        p->has_agreed = true;
                }
                pause_until(is_waiting ? now_monotonic_usec() + 5 * POLL_USEC : 0);
        }
        return 0;
}

static int check(struct engine *m) {
        uint64_t n_groups = 0;
        int r;

        r = link_topics(m) ?: groups_read(m) ?: m->source->ops->refresh_offsets(m->source);
        if (r < 0)
                return r;
        TOPICS_FOREACH(m, t)
        PAIRS_FOREACH(t, p)
        p->goal = p->source->end_offset;

        r = await_mirror(m) ?: m->source->ops->refresh_offsets(m->source) ?: groups_compare(m, /* is_final= */ true, &n_groups);
        m->n_differences += n_groups + m->n_missing;
        if (r >= 0 && n_groups == 0 && m->is_native)
                r = compare_state(m);
        return r ?: group_settings_sync(m) ?: compare_messages(m);
}

int check_run(struct engine *m) {
        const size_t n_topics = m->source->topics.n_nodes;
        int r;

        m->n_differences += mirror_log_missing(m, LOG_ERR);
        if (n_topics == 0)
                return EXIT_NOTHING;
        r = check(m);
        progress_clear(&m->progress);
        if (r < 0) {
                log_error("The check is incomplete. %s",
                          r == -ECANCELED ? "It was interrupted" : mirror_error(m, r));
                return exit_code_of(r);
        }
        if (m->n_differences > 0) {
                log_error("Found %" PRIu64 " %s",
                          m->n_differences,
                          plural(m->n_differences, "difference", "differences"));
                return EXIT_FAILED;
        }
        printf("No differences in %" PRIu64 " %s of %zu %s\n",
               m->n_messages,
               plural(m->n_messages, "message", "messages"),
               n_topics,
               plural(n_topics, "topic", "topics"));
        return fflush(stdout) == 0 ? EXIT_DONE : EXIT_FAILED;
}

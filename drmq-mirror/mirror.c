/* SPDX-License-Identifier: Apache-2.0 */

/* Connects the two clusters to the parts of the engine. */

#include "drmq-mirror/mirror.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/companions.h"
#include "base/logging.h"
#include "base/text/job-step.h"
#include "state/topics/mirrors.h"

static bool selects_topic(const char *name, void *userdata) {
        const struct engine *m = userdata;
        bool is_wanted = false;

        /* A topic brings its companions along. */
        while (name && (is_wanted || !patterns_exclude(&m->topics_wanted, name))) {
                const char *origin = NULL;
                const struct companion *c =
                        m->is_native ? companion_of(name, &origin, /* group= */ NULL) : NULL;

                if (c && !c->is_copied)
                        return false;
                is_wanted = is_wanted || patterns_match(&m->topics_wanted, name);
                name = origin;
        }
        return is_wanted;
}

static bool selects_group(const char *name, void *userdata) {
        return patterns_match(&((const struct engine *) userdata)->groups_wanted,
                              step_origin(name) ?: name);
}

size_t mirror_log_missing(const struct engine *m, int level) {
        size_t n = 0;

        for (size_t i = 0; i < m->topics_wanted.n; i++) {
                const char *name = m->topics_wanted.all[i];

                if (strpbrk(name, "*!") || source_topic_find(m->source, name))
                        continue;
                (void) log_full_errno(level,
                                      0,
                                      "%s has no topic \"%s\", or the user may not see it",
                                      m->label,
                                      name);
                n++;
        }
        if (n == 0 && m->source->topics.n_nodes == 0)
                (void) log_full_errno(level, 0, "No topic of %s matches --topics", m->label);
        return n;
}

static void on_fetch(struct source_partition *p, const struct source_fetch *f, void *userdata) {
        struct pair *pair = p->userdata;

        (void) userdata;
        if (!pair || f->from != p->offset || (p != pair->source && p != pair->target))
                return;
        if (pair->state == PAIR_COMPARING && p->is_wanted)
                compare_on_fetch(pair, p == pair->source, f);
        else if (pair->state == PAIR_COPYING && p == pair->source)
                copy_on_fetch(pair, f);
}

void mirror_want(struct engine *m, struct source_partition *p, bool is_wanted) {
        is_wanted = is_wanted && !p->topic->is_gone;
        if (is_wanted && !p->is_wanted) {
                m->needs_wake = true;
                mirror_kick(m);
        }
        p->is_wanted = is_wanted;
}

/* The offsets of an unverified partition may refer to other messages. */
bool pair_is_synced(const struct pair *p) {
        return p &&
               (p->topic->mirror->is_check
                        ? p->state != PAIR_IDLE &&
                                  p->topic->state == DRMQ__PROTO__MIRROR_STATE__MIRROR_MIRRORING
                        : p->state == PAIR_COPYING);
}

void pair_set_difference(struct pair *p, const char *name) {
        if (p->difference || !name[0])
                return;
        p->difference = mem_strdup(name);
        p->topic->mirror->n_differences += !p->difference;
}

void pair_halt(struct pair *p, enum pair_state state) {
        compare_cancel(p);
        copy_cancel(p);
        hold_drop(p);
        p->source->is_wanted = p->target->is_wanted = false;
        p->state = state;
        if (state == PAIR_UNVERIFIED)
                p->topic->mirror->is_due = true;
}

uint64_t pair_lag(const struct pair *p) {
        const int64_t end = MAX(p->source->high_watermark, p->mark);
        const int64_t done = MAX(MAX(p->copied, p->source->start_offset), INT64_C(0));

        return end > done ? (uint64_t) (end - done) : 0;
}

void mirror_draw(struct engine *m, bool is_final) {
        char note[64];
        const struct progress_state state = {
                .n = m->n_messages,
                .n_bytes = m->n_bytes,
                .done = m->n_offsets,
                .note = m->is_check || m->progress.total > 0 ? NULL : note,
        };

        (void) snprintf(note, sizeof(note), "lag %" PRIu64, m->n_left);
        if (is_final)
                progress_finish(&m->progress, &state);
        else
                progress_update(&m->progress, &state);
}

void mirror_kick(struct engine *m) {
        /* If an allocation fails, the next event tries again. */
        (void) io_timer_set(io_loop_io(m->target->loop), &m->kick, /* deadline_usec= */ 0);
}

static void on_kick(struct io_timer *t, void *userdata) {
        struct engine *m = userdata;

        (void) t;
        compare_dispatch(m);
        copy_dispatch(m);
        m->source->wait_ms =
                m->n_paused > 0 || m->n_comparing > 0 ? SOURCE_HURRIED_WAIT_MS : SOURCE_WAIT_MS;
        if (m->needs_wake) {
                m->needs_wake = false;
                m->source->ops->wake(m->source);
                m->target->ops->wake(m->target);
        }
        mirror_draw(m, /* is_final= */ false);
}

const char *mirror_error(struct engine *m, int r) {
        static char text[MIRROR_TEXT_MAX];

        if (m->target->error[0])
                (void) snprintf(text, sizeof(text), "Cannot use the target: %s", m->target->error);
        else
                (void) snprintf(text,
                                sizeof(text),
                                "Cannot read from %.200s: %s",
                                m->label,
                                m->source->error[0] ? m->source->error : strerror(-r));
        m->target->error[0] = m->source->error[0] = '\0';
        return text;
}

static int topic_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct mirrored, by_name)->name);
}

void mirror_init(struct engine *m) {
        map_init(&m->topics, topic_compare);
        group_settings_init(m);
        list_init(&m->lanes);
        list_init(&m->compare_queue);
        m->kick = (struct io_timer){ .on_timer = on_kick, .userdata = m };
}

void mirror_attach(struct engine *m, struct source *s) {
        s->timeout_usec = m->timeout_usec;
        s->selects_topic = selects_topic;
        s->selects_group = selects_group;
        s->on_fetch = on_fetch;
        s->userdata = m;
}

static void free_pairs(struct source *s) {
        LIST_FOREACH(&s->all_topics, t, struct source_topic, link)
                for (uint32_t i = 0; i < t->n_partitions; i++) {
                        struct pair *p = t->partitions[i]->userdata;

                        if (!p)
                                continue;
                        pair_halt(p, PAIR_IDLE);
                        byte_writer_done(&p->groups);
                        byte_writer_done(&p->target_groups);
                        mem_free(p->difference);
                        mem_free(p);
                }
}

void mirror_done(struct engine *m) {
        if (m->source) {
                free_pairs(m->source);
                m->source->ops->free(m->source);
        }
        copy_done(m);
        group_settings_done(m);
        MAP_FOREACH(&m->topics, n) {
                struct mirrored *t = topic_of_node(n);

                map_remove(&m->topics, n);
                mem_free(t->error);
                mem_free(t->group_problem);
                mem_free(t->earlier_problem);
                mem_free(t->origin);
                mem_free(t->stall);
                mem_free(t->companion_problem);
                mem_free(t);
        }
        if (m->target) {
                io_timer_cancel(io_loop_io(m->target->loop), &m->kick);
                m->target->ops->free(m->target);
        }
}

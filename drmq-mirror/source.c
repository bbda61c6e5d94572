/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-mirror/source.h"

#include <poll.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "cli/interrupt.h"

/* The source, and the target, which is read through the same interface. */
static struct io_loop *loops[2];

void name_list_add(struct name_list *l, const char *name) {
        const size_t n = strlen(l->text);

        if (n + strlen(", ") + strlen(name) >= sizeof(l->text))
                l->n_more++;
        else
                (void) snprintf(l->text + n, sizeof(l->text) - n, "%s%s", n > 0 ? ", " : "", name);
}

static int topic_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct source_topic, by_name)->name);
}

void source_init(struct source *s,
                 const struct source_ops *ops,
                 struct io_loop *loop,
                 size_t topic_bytes,
                 size_t partition_bytes) {
        *s = (struct source){
                .ops = ops,
                .loop = loop,
                .topic_bytes = topic_bytes,
                .partition_bytes = partition_bytes,
                .wait_ms = SOURCE_WAIT_MS,
        };
        map_init(&s->topics, topic_compare);
        list_init(&s->all_topics);
        assert(!loops[0] || !loops[1]);
        loops[loops[0] ? 1 : 0] = loop;
}

void source_done(struct source *s) {
        for (struct source_topic *t; (t = list_pop(&s->all_topics, struct source_topic, link));) {
                for (uint32_t i = 0; i < t->n_partitions; i++)
                        mem_free(t->partitions[i]);
                mem_free(t->partitions);
                mem_free(t->name);
                mem_free(t->configs);
                mem_free(t->ignored);
                mem_free(t->problem);
                mem_free(t);
        }
        loops[loops[0] == s->loop ? 0 : 1] = NULL;
}

int source_set_error(struct source *s, int r, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(s->error, sizeof(s->error), format, ap);
        va_end(ap);
        return r;
}

struct source_topic *source_topic_find(const struct source *s, const char *name) {
        struct map_node *n = map_find(&s->topics, name);

        return n ? CONTAINER_OF(n, struct source_topic, by_name) : NULL;
}

static void topic_retire(struct source *s, struct source_topic *t) {
        map_remove(&s->topics, &t->by_name);
        t->is_gone = true;
        for (uint32_t i = 0; i < t->n_partitions; i++)
                t->partitions[i]->is_wanted = false;
}

static int topic_add_partitions(const struct source *s, struct source_topic *t, uint32_t n) {
        struct source_partition **all = mem_realloc(t->partitions, n * sizeof(void *));

        if (!all)
                return -ENOMEM;
        t->partitions = all;
        for (; t->n_partitions < n; t->n_partitions++) {
                struct source_partition *p = mem_alloc0(s->partition_bytes);

                if (!p)
                        return -ENOMEM;
                p->topic = t;
                p->number = t->n_partitions;
                p->start_offset = p->end_offset = p->high_watermark = -1;
                all[p->number] = p;
        }
        return 0;
}

int source_topic_update(struct source *s,
                        const char *name,
                        const char *id,
                        uint32_t n_partitions,
                        struct source_topic **ret) {
        struct source_topic *t = source_topic_find(s, name);

        if (t && t->id[0] && id[0] && !streq(t->id, id))
                topic_retire(s, TAKE_PTR(t));
        if (!t) {
                t = mem_alloc0(s->topic_bytes);
                if (t)
                        t->name = mem_strdup(name);
                if (!t || !t->name) {
                        mem_free(t);
                        return -ENOMEM;
                }
                (void) map_insert(&s->topics, name, &t->by_name, /* ret_existing= */ NULL);
                list_append(&s->all_topics, &t->link);
        }
        if (id[0])
                (void) snprintf(t->id, sizeof(t->id), "%s", id);
        t->is_listed = true;
        *ret = t;
        return n_partitions > t->n_partitions ? topic_add_partitions(s, t, n_partitions) : 0;
}

void source_topics_sweep(struct source *s) {
        MAP_FOREACH(&s->topics, n) {
                struct source_topic *t = CONTAINER_OF(n, struct source_topic, by_name);

                if (!t->is_listed)
                        topic_retire(s, t);
                t->is_listed = false;
        }
}

int source_wait(usec_t deadline_usec) {
        struct pollfd fds[ELEMENTSOF(loops) + 1];
        const usec_t now = now_monotonic_usec();
        usec_t until = MIN(deadline_usec, now + USEC_PER_SEC);
        struct timespec wait = {};

        if (interrupt_count() > 0)
                return -ECANCELED;
        if (now >= deadline_usec)
                return -ETIMEDOUT;

        fds[ELEMENTSOF(loops)] = (struct pollfd){ .fd = interrupt_fd(), .events = POLLIN };
        for (size_t i = 0; i < ELEMENTSOF(loops); i++) {
                fds[i] = (struct pollfd){ .fd = loops[i] ? io_loop_fd(loops[i]) : -1,
                                          .events = POLLIN };
                if (loops[i])
                        until = MIN(until, io_loop_deadline(loops[i]));
        }
        if (until > now) {
                wait.tv_sec = (time_t) ((until - now) / USEC_PER_SEC);
                wait.tv_nsec = (long) ((until - now) % USEC_PER_SEC * 1000);
                if (ppoll(fds, ELEMENTSOF(fds), &wait, /* sigmask= */ NULL) < 0 && errno != EINTR)
                        return -errno;
        }
        for (size_t i = 0; i < ELEMENTSOF(loops); i++) {
                const int r = loops[i] ? io_loop_run(loops[i], /* wait_usec= */ 0) : 0;

                if (r < 0)
                        return r;
        }
        return 0;
}

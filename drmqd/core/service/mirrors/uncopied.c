/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/mirrors/uncopied.h"

#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/service/mirrors/mirrors.h"

struct uncopied {
        struct map_node by_name;
        usec_t received_usec;
        Drmq__Proto__Mirror row; /* points to the fields below */
        Drmq__Proto__MirrorSource source;
        Drmq__Proto__MirrorReport report;
        char name[TOPIC_NAME_MAX + 1], problem[MIRROR_PROBLEM_MAX];
        char label[MIRROR_NAME_MAX + 1], cluster_id[MIRROR_NAME_MAX + 1];
};

static struct uncopied *entry_of(const struct map_node *n) {
        return n ? CONTAINER_OF(n, struct uncopied, by_name) : NULL;
}

static int name_compare(const void *name, const struct map_node *n) {
        return strcmp(name, CONTAINER_OF(n, struct uncopied, by_name)->name);
}

static struct uncopied *find(const struct broker *b, const char *name) {
        return b->uncopied.n_nodes > 0 ? entry_of(map_find(&b->uncopied, name)) : NULL;
}

static void forget(struct broker *b, struct uncopied *x) {
        map_remove(&b->uncopied, &x->by_name);
        mem_free(x);
}

static bool has_expired(const struct broker *b, const struct uncopied *x) {
        return usec_sub(io_now(b->io), x->received_usec) >= MIRROR_SILENCE_USEC;
}

/* Returns NULL if there is no room. The entry is not lost for good, because the mirror repeats its
 * report. */
static struct uncopied *add(struct broker *b, const char *name) {
        struct uncopied *x;

        if (b->uncopied.n_nodes == 0)
                map_init(&b->uncopied, name_compare);
        if (b->uncopied.n_nodes == MIRROR_TOPICS_MAX)
                MAP_FOREACH(&b->uncopied, n)
                        if (has_expired(b, entry_of(n)))
                                forget(b, entry_of(n));
        x = b->uncopied.n_nodes < MIRROR_TOPICS_MAX ? new0(struct uncopied, 1) : NULL; /* I2 */
        if (!x)
                return NULL;

        (void) snprintf(x->name, sizeof(x->name), "%s", name);
        drmq__proto__mirror__init(&x->row);
        drmq__proto__mirror_source__init(&x->source);
        drmq__proto__mirror_report__init(&x->report);
        x->row.topic = x->name;
        x->row.problem = x->problem;
        x->row.source = &x->source;
        x->row.report = &x->report;
        x->source.label = x->label;
        x->source.cluster_id = x->cluster_id;
        (void) map_insert(&b->uncopied, x->name, &x->by_name, /* ret_existing= */ NULL);
        return x;
}

void uncopied_note(struct broker *b, const Drmq__Proto__MirrorReport *m) {
        struct uncopied *x = find(b, m->topic);

        if (m->is_last) {
                if (x && streq(x->cluster_id, m->source->cluster_id))
                        forget(b, x);
                return;
        }
        x = x ?: add(b, m->topic);
        if (!x)
                return;
        x->received_usec = io_now(b->io);
        x->report.lag = m->lag;
        x->report.stalled_ms = MIN(m->stalled_ms, OFFSET_MAX / USEC_PER_MSEC);
        (void) snprintf(x->problem, sizeof(x->problem), "%s", m->problem);
        (void) snprintf(x->label, sizeof(x->label), "%s", m->source->label);
        (void) snprintf(x->cluster_id, sizeof(x->cluster_id), "%s", m->source->cluster_id);
}

void uncopied_on_copied(struct broker *b, const struct topic *t) {
        struct uncopied *x = find(b, t->name);

        if (x && streq(x->cluster_id, t->mirror->cluster_id))
                forget(b, x);
}

const Drmq__Proto__Mirror *uncopied_next(const struct broker *b, const Drmq__Proto__Mirror *after) {
        const struct uncopied *x =
                entry_of(after ? map_next(&CONTAINER_OF(after, struct uncopied, row)->by_name)
                               : map_first(&b->uncopied));

        while (x && has_expired(b, x))
                x = entry_of(map_next(&x->by_name));
        return x ? &x->row : NULL;
}

void uncopied_clear(struct broker *b) {
        MAP_FOREACH(&b->uncopied, n)
                forget(b, entry_of(n));
}

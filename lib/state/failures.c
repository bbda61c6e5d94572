/* SPDX-License-Identifier: Apache-2.0 */

#include "state/failures.h"

#include "base/alloc.h"
#include "state/group.h"

#define FAILURES_MAX 4096u

void failures_init(struct failures *fs) {
        *fs = (struct failures){};
        list_init(&fs->all);
}

static void failure_free(struct failures *fs, struct failure *f) {
        list_remove(&f->link);
        fs->n--;
        mem_free(f);
}

void failures_clear(struct failures *fs) {
        LIST_FOREACH(&fs->all, f, struct failure, link)
                failure_free(fs, f);
}

static bool
is_last_attempt(const struct groups *gs, const struct failure *report, bool is_rejected) {
        const struct group *g = groups_find_id(gs, report->group_id);
        const struct lease *l = g ? group_lease(g, report->offset) : NULL;

        return l && g->n_resets == report->n_resets && l->delivery == report->delivery &&
               (is_rejected || l->n_failures + 1 >= g->settings.tries);
}

void failures_add(struct failures *fs,
                  const struct groups *gs,
                  const struct failure *report,
                  bool is_rejected) {
        struct failure *f;

        if (!is_last_attempt(gs, report, is_rejected))
                return;
        f = mem_alloc(sizeof(*f) + report->n_text);
        if (!f)
                return; /* the dead letter is written without it */
        *f = *report;
        f->text = (const uint8_t *) (f + 1);
        if (report->n_text > 0)
                memcpy(f + 1, report->text, report->n_text);

        if (fs->n == FAILURES_MAX)
                failure_free(fs, list_entry(fs->all.next, struct failure, link));
        list_append(&fs->all, &f->link);
        fs->n++;
}

const struct failure *failures_find(const struct failures *fs,
                                    const struct group *g,
                                    uint64_t offset,
                                    uint32_t delivery) {
        LIST_FOREACH((struct list *) &fs->all, f, struct failure, link)
                if (f->offset == offset && f->group_id == g->id && f->n_resets == g->n_resets &&
                    f->delivery == delivery)
                        return f;
        return NULL;
}

void failures_remove(struct failures *fs, uint64_t group_id, uint64_t offset) {
        LIST_FOREACH(&fs->all, f, struct failure, link)
                if (f->offset == offset && f->group_id == group_id) {
                        failure_free(fs, f);
                        return;
                }
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/orphaned-letters.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/companions.h"
#include "state/topics/topic-configs.h"

static int name_compare(const void *a, const void *b) {
        return strcmp(*(const char *const *) a, *(const char *const *) b);
}

/* Whether the dead-letter topic @name survives a deletion of its origin. That includes an indirect
 * origin, through a companion, because a later topic of the same name gets companions of the same
 * names. */
static bool is_left_behind(const char *name, const char **deleted, size_t n) {
        for (const char *at = name; at; at = companion_origin(at))
                if (bsearch(&at, deleted, n, sizeof(*deleted), name_compare))
                        return at != name;
        return false;
}

void orphaned_letters_mark(const struct state *metadata,
                           struct byte_writer *w,
                           char *const *names,
                           const enum drmq_error *errors,
                           size_t n) {
        _cleanup_(mem_freep) const char **deleted = NULL;
        char group[TOPIC_NAME_MAX + 1];
        struct topic_draft d;
        size_t n_deleted = 0;

        if (metadata->cluster.feature_level < FEATURE_LEVEL_ORPHANED_LETTERS)
                return;
        deleted = new (const char *, n);
        if (!deleted) {
                w->failed = true;
                return;
        }
        for (size_t i = 0; i < n; i++)
                if (errors[i] == DRMQ_ERROR_NONE)
                        deleted[n_deleted++] = names[i];
        qsort(deleted, n_deleted, sizeof(*deleted), name_compare);

        for (struct map_node *i = map_find_ge(&metadata->topics, DEAD_LETTER_PREFIX); i;
             i = map_next(i)) {
                const struct topic *t = CONTAINER_OF(i, struct topic, by_name);

                if (strncmp(t->name, DEAD_LETTER_PREFIX, strlen(DEAD_LETTER_PREFIX)) != 0)
                        break;
                if (!dead_letter_split(t->name, group) ||
                    !is_left_behind(t->name, deleted, n_deleted))
                        continue;
                topic_draft_init(&d, t);
                if (config_text_change(d.configs, ORPHANED_LETTERS "=1") < 0)
                        w->failed = true;
                topic_draft_write(w, t->name, t, &d);
        }
}

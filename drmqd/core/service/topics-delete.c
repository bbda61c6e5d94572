/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the operations that delete topics and their companions. topics-drop.c then removes the partitions. */
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/companions.h"
#include "base/text/job-step.h"
#include "base/text/parse.h"
#include "drmqd/core/conn/orphaned-letters.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/topics-internal.h"

static bool note_dropped(struct change *c, const struct topic *t) {
        if (!grow(c->dropped, c->n_dropped_allocated, c->n_dropped + t->n_partitions))
                return false;
        for (uint32_t k = 0; k < t->n_partitions; k++)
                c->dropped[c->n_dropped++] = (struct dropped){
                        .id = t->partitions[k]->id,
                        .shard = t->partitions[k]->shard,
                };
        return true;
}

static int dropped_compare(const void *a, const void *b) {
        return CMP(((const struct dropped *) a)->id, ((const struct dropped *) b)->id);
}

/* The numbers start from the partition id, so that a name is not soon used again. */
static void write_orphan(const struct state *state,
                         struct byte_writer *w,
                         const struct topic *t,
                         const char *queue) {
        char name[TOPIC_NAME_MAX + 1];

        for (unsigned i = 0; i < ORPHAN_NUMBERS; i++) {
                (void) snprintf(name,
                                sizeof(name),
                                ORPHAN_PREFIX "%u.%.*s",
                                (unsigned) ((t->partitions[0]->id + i) % ORPHAN_NUMBERS),
                                (int) STEP_ORIGIN_MAX,
                                queue);
                if (state_topic(state, name))
                        continue;
                byte_writer_u8(w, ADMIN_TOPIC_RENAME);
                byte_writer_string(w, t->name);
                byte_writer_string(w, name);
                return;
        }
        w->failed = true;
}

/* Removes the companions of a deleted topic, and theirs, so that a later topic of the same name does not inherit them.
 * The first @n_named dropped partitions are sorted, and belong to the topics that the request deletes itself. */
static void delete_companions(struct change *c,
                              struct byte_writer *w,
                              const char *origin,
                              size_t n_named,
                              bool is_nested) {
        const struct state *state = broker_metadata_state(c->broker);
        char name[2 * TOPIC_NAME_MAX];

        for (const struct companion *k = companions; k < companions + _COMPANION_KIND_MAX; k++) {
                const struct topic *t;

                (void) snprintf(name, sizeof(name), "%s%s", k->prefix, origin);
                if (k->on_delete == COMPANION_KEPT ||
                    companion_of(name, /* ret_origin= */ NULL, /* group= */ NULL) != k)
                        continue;
                t = state_topic(state, name);
                if (t && bsearch(&(struct dropped){ .id = t->partitions[0]->id },
                                 c->dropped,
                                 n_named,
                                 sizeof(*c->dropped),
                                 dropped_compare))
                        continue;
                /* The steps of a mirror are its source's to run. */
                if (t && k->on_delete == COMPANION_ORPHANED && !topic_is_mirrored(t) &&
                    strlen(origin) <= STEP_ORIGIN_MAX)
                        write_orphan(state, w, t, origin);
                else if (t) {
                        (void) note_dropped(c, t); /* topics_reconcile() drops any that are left */
                        byte_writer_u8(w, ADMIN_TOPIC_DELETE);
                        byte_writer_string(w, name);
                }
                if (!is_nested)
                        delete_companions(c, w, name, n_named, /* is_nested= */ true);
        }
}

void change_delete(struct change *c, struct byte_writer *w) {
        const Drmq__Proto__TopicDeleteRequest *q = c->message;
        const struct state *state = broker_metadata(c->broker)->state;

        for (size_t i = 0; i < q->n_name; i++) {
                const struct topic *t = state_topic(state, q->name[i]);

                if (!t) {
                        c->errors[i] = DRMQ_ERROR_UNKNOWN_TOPIC;
                        continue;
                }
                if (!note_dropped(c, t)) {
                        c->errors[i] = DRMQ_ERROR_NO_MEMORY;
                        continue;
                }
                change_write_op(c, w, ADMIN_TOPIC_DELETE, q->name[i]);
        }
        if (c->n_dropped == 0)
                return;
        qsort(c->dropped, c->n_dropped, sizeof(*c->dropped), dropped_compare);
        for (size_t i = 0, n_named = c->n_dropped; i < q->n_name; i++)
                if (c->errors[i] == DRMQ_ERROR_NONE)
                        delete_companions(c, w, q->name[i], n_named, /* is_nested= */ false);
        orphaned_letters_mark(state, w, q->name, c->errors, q->n_name);
}

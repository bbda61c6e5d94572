/* SPDX-License-Identifier: Apache-2.0 */

/* --restore: the source's topics get their new names as they are listed, so the engine knows only those. */

#include "drmq-mirror/restore.h"

#include <stdio.h>

#include "base/companions.h"
#include "state/topics/topic-configs.h"

const char *
restore_rename(const struct source *s, const char *name, char dest[static DEAD_LETTER_NAME_SIZE]) {
        return s->old_name ? companion_rename(name, s->old_name, s->new_name, dest) : name;
}

int restore_placement(const struct mirrored *t, Drmq__Proto__NewTopic *topic) {
        _cleanup_(message_freep) Drmq__Proto__ReplicasResponse *response = NULL;
        Drmq__Proto__ReplicasRequest q = DRMQ__PROTO__REPLICAS_REQUEST__INIT;
        char *name = (char *) t->mirror->restored;
        int r;

        topic->replicas = (uint32_t) t->mirror->n_replicas;
        if (topic->replicas > 0)
                return 0;
        q.topic = &name;
        q.n_topic = 1;
        r = native_call(t->mirror->source, ROSTER_SHARD_METADATA, FRAME_REPLICAS, &q, &response);
        if (r >= 0 && response->n_topic == 1) {
                topic->replicas = response->topic[0]->asked_replicas;
                topic->is_rack_aware = response->topic[0]->is_rack_aware;
        }
        return r;
}

static void replace_setting(struct source_topic *t, enum policy_setting tag, uint64_t value) {
        char configs[CONFIG_ALL_MAX + 1];

        t->settings[tag] = value;
        (void) snprintf(configs, sizeof(configs), "%s", t->configs);
        config_text_forget(configs, tag);
        (void) snprintf(t->configs, strlen(t->configs) + 1, "%s", configs);
}

void restore_set_retention(const struct engine *m, struct source_topic *t) {
        const struct companion *c =
                companion_of(t->name, /* ret_origin= */ NULL, /* group= */ NULL);
        const uint64_t ms = m->has_retention ? m->retention_ms : DRMQ_RETENTION_FOREVER;
        const uint64_t old_ms = t->settings[DRMQ_SETTING_RETENTION_MS];
        const bool is_queue = m->restored && streq(t->name, m->source->new_name);

        if ((!m->has_retention && !m->is_copy) || !t->configs ||
            (!is_queue && c != companions + COMPANION_DEAD_LETTERS))
                return;
        /* The retention of a dead-letter topic is only ever extended. If it has no setting of its
         * own (0), it uses the node's, which only "forever" is sure to extend. */
        if (is_queue || ms == DRMQ_RETENTION_FOREVER || (old_ms > 0 && old_ms < ms))
                replace_setting(t, POLICY_RETENTION_MS, ms);
        if (m->is_copy) /* R3 */
                replace_setting(t, POLICY_RETENTION_BYTES, 0);
}

uint64_t restore_schedule_id(const struct pair *p, uint64_t id) {
        /* Partition ids are never reused, and an odd factor keeps them distinct. An id is never 0. */
        return (id ^ (native_of(p->target)->id * UINT64_C(0x9e3779b97f4a7c15))) ?: id;
}

/* SPDX-License-Identifier: Apache-2.0 */

/* Warns about the state of a DRMQ source that is not copied, and that users would miss after a failover. */

#include <stdio.h>

#include "base/logging.h"
#include "base/text/plural.h"
#include "drmq-mirror/mirror.h"
#include "state/topics/schedules.h"

struct omissions {
        struct engine *mirror;
        char paused[TOPIC_NAME_MAX + 1]; /* one such group */
        bool has_ids;
};

static int warn_of_schedules(struct source *s) {
        Drmq__Proto__SchedulesRequest q = DRMQ__PROTO__SCHEDULES_REQUEST__INIT;
        char after[TOPIC_NAME_MAX + 1] = "", example[TOPIC_NAME_MAX + 1] = "";
        size_t n = 0;

        if (roster_feature_level(native_roster(s)) < FEATURE_LEVEL_SCHEDULES)
                return 0;
        q.after = after;
        do {
                _cleanup_(message_freep) Drmq__Proto__SchedulesResponse *m = NULL;
                const int r = native_call(s,
                                          ROSTER_SHARD_METADATA,
                                          FRAME_SCHEDULES,
                                          &q,
                                          &drmq__proto__schedules_response__descriptor,
                                          &m);

                if (r < 0)
                        return r;
                for (size_t i = 0; i < m->n_schedule; i++)
                        if (source_topic_find(s, m->schedule[i]->topic) && n++ == 0)
                                (void) snprintf(
                                        example, sizeof(example), "%s", m->schedule[i]->name);
                (void) snprintf(after, sizeof(after), "%s", m->after);
        } while (after[0]);
        if (n > 0)
                log_warning(
                        "Schedules are not copied, and the source has %zu for these topics (%s%s). After the promotion, add %s on the target with: drmqctl schedules add",
                        n,
                        example,
                        n > 1 ? ", ..." : "",
                        plural(n, "it", "them"));
        return 0;
}

static int
find_paused(struct source *s, struct native_partition **all, size_t n, struct omissions *o) {
        Drmq__Proto__GroupsRequest q = DRMQ__PROTO__GROUPS_REQUEST__INIT;

        q.shard = all[0]->shard;
        do {
                _cleanup_(message_freep) Drmq__Proto__GroupsResponse *m = NULL;
                const int r = native_call(s,
                                          q.shard,
                                          FRAME_GROUPS,
                                          &q,
                                          &drmq__proto__groups_response__descriptor,
                                          &m);

                if (r < 0)
                        return r;
                for (size_t i = 0; i < m->n_group; i++) {
                        const Drmq__Proto__GroupStatus *g = m->group[i];

                        if (!g->is_paused || !patterns_match(&o->mirror->groups_wanted, g->group))
                                continue;
                        for (size_t k = 0; k < n; k++)
                                if (all[k]->id == g->partition_id)
                                        (void) snprintf(
                                                o->paused, sizeof(o->paused), "%s", g->group);
                }
                q.from_group_id = m->next_group_id;
        } while (q.from_group_id != 0 && !o->paused[0]);
        return 0;
}

static int visit_shard(struct source *s, struct native_partition **all, size_t n, void *userdata) {
        _cleanup_(message_freep) Drmq__Proto__StatusResponse *m = NULL;
        const Drmq__Proto__StatusRequest q = DRMQ__PROTO__STATUS_REQUEST__INIT;
        struct omissions *o = userdata;
        const int r = native_call(
                s, all[0]->shard, FRAME_STATUS, &q, &drmq__proto__status_response__descriptor, &m);

        if (r < 0)
                return r;
        /* The ids are counted by shard, so they may be those of other topics. */
        for (size_t i = 0; i < m->n_shard; i++)
                o->has_ids |= m->shard[i]->shard == all[0]->shard && m->shard[i]->dedup &&
                              m->shard[i]->dedup->n_ids > 0;
        return find_paused(s, all, n, o);
}

void omissions_warn(struct engine *m) {
        struct omissions o = { .mirror = m };
        int r;

        if (!m->is_native)
                return;
        r = warn_of_schedules(m->source)
                    ?: native_visit(m->source, /* selects= */ NULL, visit_shard, &o);
        if (o.paused[0])
                log_warning(
                        "Pauses are not copied, and group %s is paused in the source. Before its workers start on the target, run: drmqctl groups pause",
                        o.paused);
        if (o.has_ids)
                log_warning(
                        "De-duplication ids and idempotency keys are not copied, and the source has some. After the promotion, a message that is sent again is appended again");
        if (r < 0 && r != -ECANCELED)
                log_warning(
                        "Schedules, pauses and de-duplication ids are not copied, and the source may have some. %s",
                        mirror_error(m, r));
        m->source->error[0] = '\0';
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/conn/forgers.h"

#include "base/messages.h"
#include "base/text/job-result.h"
#include "base/text/job-step.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/node/route.h"
#include "state/old-levels.h"

const struct topic *steps_next_topic(const struct state *metadata, const struct topic *t) {
        const struct map_node *n =
                t ? map_next(&t->by_name) : map_find_ge(&metadata->topics, STEP_PREFIX);

        t = n ? CONTAINER_OF(n, struct topic, by_name) : NULL;
        return t && strncmp(t->name, STEP_PREFIX, strlen(STEP_PREFIX)) == 0 ? t : NULL;
}

static bool may_write(const struct grants *g, const char *topic) {
        return grants_rights(g, RESOURCE_TOPIC, topic) & RIGHT_WRITE;
}

static bool could_write(const struct grants *g, const char *steps) {
        return grants_could_forge_steps(g, steps) ||
               (may_write(g, steps) && !grants_vouch_for_steps(g));
}

/* With NULL for @steps, any topic of steps counts. */
static bool could_forge(const struct broker *b, const struct grants *g, const char *steps) {
        for (const struct topic *t = NULL;
             !steps && (t = steps_next_topic(broker_metadata_state(b), t));)
                if (could_write(g, t->name))
                        return true;
        return steps && could_write(g, steps);
}

const char *forger_find(const struct broker *b,
                        const char *steps,
                        bool (*lacks_right)(const struct grants *g, void *userdata),
                        void *userdata) {
        for (const struct map_node *n = map_first(&auth_state(b)->users);; n = map_next(n)) {
                const struct owner o = {
                        .kind = n ? SCHEDULE_OWNER_USER : SCHEDULE_OWNER_ANONYMOUS,
                        .name = n ? CONTAINER_OF(n, struct access_user, by_name)->name
                                  : "anonymous",
                };
                const struct grants g = owner_grants(b, o);

                if (could_forge(b, &g, steps) && lacks_right(&g, userdata))
                        return o.name;
                if (!n)
                        return NULL;
        }
}

static bool lacks_any_topic(const struct grants *g, void *userdata) {
        const struct state *metadata = userdata;

        MAP_FOREACH(&metadata->topics, n) {
                const char *name = CONTAINER_OF(n, struct topic, by_name)->name;

                if (!name_is_internal(name) && !may_write(g, name))
                        return true;
        }
        return false;
}

void forger_warn(struct broker *b) {
        const struct state *metadata = broker_metadata_state(b);
        const char *user = NULL;

        if (metadata->cluster.feature_level < FEATURE_LEVEL_LEADER_STEPS &&
            steps_next_topic(metadata, NULL))
                user = forger_find(b, /* steps= */ NULL, lacks_any_topic, (void *) metadata);
        if (user)
                trace(b->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_STEPS_FORGEABLE,
                      FIELDS(FIELD_USER(user)),
                      "Unfinished batches and follow-up jobs will be held if they send to a topic that user %s may not write to, because that user could have forged them. See drmqctl batches list, and drmqctl batches approve",
                      user);
}

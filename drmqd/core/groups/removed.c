/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/removed.h"

#include <inttypes.h>

#include "base/text/plural.h"
#include "base/messages.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"

/* One entry can affect every partition of every group. Beyond this many, one event reports the rest. */
#define EVENTS_MAX 20u

static void log_removed(struct broker *b, const struct shard *s, const struct group *g) {
        const struct topic_partition *p =
                state_topic_partition(broker_metadata(b)->state, g->partition->id);

        if (!p)
                return; /* the topic is being deleted */
        trace(b->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_GROUP_SKIPPED,
              FIELDS(FIELD_SHARD(s->number),
                     FIELD_TOPIC(p->topic->name),
                     FIELD_PARTITION(g->partition->id),
                     FIELD_GROUP(g->name)),
              "Group %s skipped %" PRIu64 " %s of %s/%" PRIu32 " (offsets %" PRIu64 " to %" PRIu64
              "): %s (%s)",
              g->name,
              g->removed.n,
              g->removed.n == 1 ? "message" : "messages",
              p->topic->name,
              p->number,
              g->removed.first,
              g->removed.last,
              g->removed.is_missed ? "deleted before the group joined" : "removed by retention",
              g->removed.is_missed                                   ? "cleanup=acked"
              : g->removed.first < g->partition->policy.purge_offset ? "topics purge"
              : policy_is_set(&g->partition->policy.policy)          ? "the topic's settings"
                                                            : "log.max_bytes, log.max_age");
}

/* No group counts these messages as lost, because the partition has none. */
static void log_removed_delayed(struct broker *b, struct shard *s) {
        const uint64_t id = s->state->groups.delays.trimmed_id;
        const struct topic_partition *p =
                id > 0 ? state_topic_partition(broker_metadata(b)->state, id) : nullptr;

        s->state->groups.delays.trimmed_id = 0;
        if (!p)
                return;
        trace(b->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_GROUP_SKIPPED,
              FIELDS(FIELD_SHARD(s->number), FIELD_TOPIC(p->topic->name), FIELD_PARTITION(id)),
              "Retention removed delayed messages of %s/%" PRIu32
              " before they were due. Raise the topic's retention-bytes or log.max_bytes",
              p->topic->name,
              p->number);
}

static void keep_for_members(struct group *g) {
        struct group_removed *u = &g->unreported;

        u->first = u->n > 0 ? MIN(u->first, g->removed.first) : g->removed.first;
        u->last = g->removed.last;
        u->is_missed = g->removed.is_missed;
        u->n += g->removed.n;
}

void removed_on_applied(struct broker *b, struct shard *s) {
        uint64_t n_groups = 0, n_unlogged = 0;
        struct group *g;

        log_removed_delayed(b, s);
        while ((g = list_pop(&s->state->groups.trimmed, struct group, trimmed))) {
                if (n_groups++ < EVENTS_MAX)
                        log_removed(b, s, g);
                else
                        n_unlogged += g->removed.n;
                keep_for_members(g);
        }
        if (n_groups > 0)
                watches_wake_all(&s->member_watches);
        if (n_groups > EVENTS_MAX)
                trace(b->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_GROUP_SKIPPED,
                      FIELDS(FIELD_SHARD(s->number)),
                      "Groups skipped %" PRIu64 " more %s on %" PRIu64
                      " %s: removed by retention (see drmqctl groups)",
                      n_unlogged,
                      plural(n_unlogged, "message", "messages"),
                      n_groups - EVENTS_MAX,
                      plural(n_groups - EVENTS_MAX, "partition", "partitions"));
}

void removed_on_leader(struct shard *s) {
        MAP_FOREACH(&s->state->groups.by_id, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_id);
                const bool is_at_gap =
                        g->first_offset > 0 && g->first_offset == g->partition->first_offset;

                g->unreported = (struct group_removed){
                        .n = is_at_gap ? g->n_lost : 0,
                        .last = is_at_gap ? g->first_offset - 1 : 0,
                };
        }
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of pauses.h. */
#include "drmqd/core/groups/pauses.h"

#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/node/route.h"
#include "state/groups/settings/group-stored.h"

static bool marks_cover(const struct state *metadata, const char *group, const struct topic *t) {
        const enum pause_mark mark = stored_pause(metadata, group, t->partitions[0]->id);

        return mark == MARK_NONE ? stored_is_wholly_paused(metadata, group) : mark == MARK_PAUSED;
}

static bool is_marked_paused(const struct state *metadata, const struct awaiting *a) {
        return stored_pause(metadata, a->name, a->place->topic->partitions[0]->id) == MARK_PAUSED;
}

bool pauses_cover_awaited(const struct state *metadata, const struct awaiting *a) {
        return a->is_assumed ? is_marked_paused(metadata, a)
                             : marks_cover(metadata, a->name, a->place->topic);
}

/* I3. Whether the partition's awaited group is paused and exists on no partition of the topic. Only
 * this node's replicas are searched for the group. */
static bool queue_is_paused(const struct broker *b, const struct shard *s, uint64_t partition_id) {
        struct awaiting a;

        if (!awaited_find(b, s, state_partition(s->state, partition_id), &a) ||
            !is_marked_paused(broker_metadata_state(b), &a))
                return false;
        for (uint32_t i = 0; i < a.place->topic->n_partitions; i++) {
                const struct topic_partition *tp = a.place->topic->partitions[i];
                const struct shard *other = broker_find_shard(b, broker_shard_of(b, tp));

                if (other && other->state && groups_find(&other->state->groups, tp->id, a.name))
                        return false;
        }
        return true;
}

/* Whether the group is on the partition, or is awaited there (I3). */
static bool
has_group(const struct broker *b, const struct shard *s, uint64_t id, const char *group) {
        struct awaiting a;

        return groups_find(&s->state->groups, id, group) ||
               (awaited_find(b, s, state_partition(s->state, id), &a) && streq(a.name, group));
}

size_t
pauses_log(struct broker *b, struct shard *s, const char *group, const uint64_t *ids, size_t n) {
        const struct state *metadata = broker_metadata_state(b);
        size_t n_logged = 0;

        for (size_t i = 0; i < n; i++) {
                const struct topic_partition *tp = state_topic_partition(metadata, ids[i]);

                if (!tp || groups_find(&s->state->groups, ids[i], group) ||
                    !(marks_cover(metadata, group, tp->topic) || queue_is_paused(b, s, ids[i])))
                        continue;
                group_write_change(coordinator_write(s->coordinator),
                                   GROUP_CHANGE_PAUSE,
                                   group,
                                   ids[i],
                                   /* offset= */ 0);
                n_logged++;
        }
        return n_logged;
}

/* Returns whether the mark is new. An unchanged mark is written too, because another change may be in flight. */
static bool write_mark(struct byte_writer *w,
                       const struct state *metadata,
                       const char *group,
                       uint64_t id,
                       enum pause_mark mark) {
        stored_write_pause(w, group, id, mark);
        return mark != MARK_NONE && stored_pause(metadata, group, id) == MARK_NONE;
}

size_t pauses_write(struct byte_writer *w,
                    const struct state *metadata,
                    const Drmq__Proto__GroupAlterRequest *q) {
        size_t n_new = 0;
        bool is_whole;

        if (pauses_n_changes(q) == 0)
                return 0;

        is_whole = q->is_whole_group ? q->n_paused_topic > 0
                                     : stored_is_wholly_paused(metadata, q->group);
        /* A mark that has lapsed (I2) must not come back with the next pause of a topic. */
        if (q->is_whole_group ||
            (!is_whole && stored_pause(metadata, q->group, WHOLE_GROUP) != MARK_NONE))
                n_new += write_mark(
                        w, metadata, q->group, WHOLE_GROUP, is_whole ? MARK_PAUSED : MARK_NONE);

        for (size_t i = 0; i < q->n_paused_topic; i++)
                if (state_topic_partition(metadata, q->paused_topic[i]))
                        n_new += write_mark(w, metadata, q->group, q->paused_topic[i], MARK_PAUSED);
        for (size_t i = 0; i < q->n_running_topic; i++)
                if (state_topic_partition(metadata, q->running_topic[i]))
                        n_new += write_mark(w,
                                            metadata,
                                            q->group,
                                            q->running_topic[i],
                                            is_whole ? MARK_RESUMED : MARK_NONE);
        for (size_t i = 0; i < q->n_left_topic; i++)
                if (q->left_topic[i] != WHOLE_GROUP)
                        (void) write_mark(w, metadata, q->group, q->left_topic[i], MARK_NONE);
        return n_new;
}

void pauses_compare(
        const struct broker *b,
        const struct shard *s,
        void (*on_news)(void *userdata, char *group, uint64_t topic_id, enum pause_news news),
        void *userdata) {
        const struct state *metadata = broker_metadata_state(b);
        const struct groups *gs = &s->state->groups;
        const char *previous = "";
        bool is_whole = false;

        MAP_FOREACH(&metadata->group_configs, n) {
                const struct group_config *c = CONTAINER_OF(n, struct group_config, by_key);
                const struct topic_partition *tp;
                uint64_t id;

                if (!stored_pause_id(c, &id))
                        continue;
                tp = state_topic_partition(metadata, id);
                if (id == WHOLE_GROUP ? !stored_is_wholly_paused(metadata, c->group)
                                      : !tp || (broker_shard_of(b, tp) == s->number &&
                                                !has_group(b, s, id, c->group)))
                        on_news(userdata, c->group, id, NEWS_LEFT);
        }

        MAP_FOREACH(&gs->pools.named, n) {
                const struct group *g = CONTAINER_OF(n, struct group, limits.in_named);
                const struct topic_partition *tp =
                        state_topic_partition(metadata, g->partition->id);
                enum pause_mark wanted;

                if (!streq(g->name, previous))
                        is_whole = stored_is_wholly_paused(metadata, g->name);
                previous = g->name;
                if (!tp || tp->number != 0)
                        continue;
                wanted = g->pause == GROUP_PAUSED ? MARK_PAUSED
                         : is_whole               ? MARK_RESUMED
                                                  : MARK_NONE;
                if (wanted != stored_pause(metadata, g->name, tp->id))
                        on_news(userdata,
                                g->name,
                                tp->id,
                                wanted == MARK_PAUSED ? NEWS_PAUSED : NEWS_RUNNING);
        }
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/settings/reserved.h"

#include "state/groups/group-internal.h"
#include "state/groups/jobs/roles.h"
#include "state/groups/jobs/steps.h"
#include "state/operation.h"

bool topic_declared_group(const struct topic *t, char ret[static TOPIC_NAME_MAX + 1]) {
        const char *text = t->policy.configs;

        /* The attributes of an SQS queue decide whether its group exists. */
        return queue_config_string(text, DECLARED_GROUP, ret, TOPIC_NAME_MAX + 1) &&
               group_name_is_valid(ret) &&
               (!streq(ret, QUEUE_GROUP) || queue_state_of(text) == QUEUE_UNMARKED);
}

const struct topic *
topic_declaring(const struct state *metadata, uint64_t partition_id, const char *group) {
        const struct topic_partition *tp = state_topic_partition(metadata, partition_id);
        char name[TOPIC_NAME_MAX + 1];

        return tp && topic_declared_group(tp->topic, name) && streq(name, group) ? tp->topic : NULL;
}

bool groups_have_joined(const struct groups *gs, uint64_t partition_id, const char *name) {
        const struct group *g = groups_find(gs, partition_id, name);

        return g && !g->is_reserved;
}

bool group_is_placeholder(const struct group *g) {
        return g->is_reserved && g->pause == GROUP_RUNS && !jobs_marks(g, MARK_EARLY);
}

struct group_removed partition_missed(const struct partition *p) {
        const struct partition_policy *pp = &p->policy;
        struct group_removed x = { .first = MIN(pp->purge_offset, p->first_offset),
                                   .is_missed = true };

        if (pp->policy.values[POLICY_CLEANUP] != CLEANUP_ACKED)
                return x;
        x.n = p->first_offset - x.first;
        for (size_t i = 0; i < pp->n_dead; i++)
                x.n += pp->dead[i].end - pp->dead[i].first;
        if (x.n > 0)
                x.last = (pp->n_dead > 0 ? pp->dead[pp->n_dead - 1].end : p->first_offset) - 1;
        return x;
}

void reservation_write(struct byte_writer *w,
                       const char *group,
                       uint64_t partition_id,
                       bool reserves) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_RESERVE);
        byte_writer_string(w, group);
        byte_writer_uleb(w, partition_id);
        byte_writer_u8(w, reserves);
}

void reservation_cancel(struct state *s, const char *group, uint64_t partition_id) {
        struct group *g = groups_find(&s->groups, partition_id, group);

        if (!g || !g->is_reserved)
                return;
        steps_on_jobs(s, g->partition, 0, OFFSET_MAX);
        group_delete(s, g);
        s->groups.pools.n_changes++; /* the leader then looks at the topic's other partitions */
}

void reservation_end(struct group *g) {
        /* The group may become the deciding one, so the leader must check whether a declaration has replaced it. */
        if (group_yields(g))
                g->groups->pools.n_changes++;
        g->is_reserved = false;
}

int reservation_apply(struct state *s, struct operation *op) {
        uint64_t position;
        struct group *g;
        int r;

        if (op->kind > 1 || op->partition_id == PARTITION_OUTCOMES)
                return -EBADMSG;
        if (op->kind == 0) {
                reservation_cancel(s, op->group, op->partition_id);
                return GROUP_DONE;
        }
        if (groups_find(&s->groups, op->partition_id, op->group) ||
            state_position(s, op->group, op->partition_id, &position))
                return GROUP_ALREADY;

        r = group_get(s, op->group, op->partition_id, /* offset= */ 0, /* flags= */ 0, &g);
        if (r < 0)
                return r;
        g->is_reserved = true;
        g->removed = partition_missed(g->partition);
        g->n_lost = g->removed.n;
        if (g->n_lost > 0)
                list_append(&s->groups.trimmed, &g->trimmed);
        group_limits_impose(g);
        group_touch(&s->groups, g);
        return GROUP_DONE;
}

static uint64_t count_reserved(const struct state *s) {
        uint64_t n = 0;

        MAP_FOREACH(&s->groups.by_id, i)
                n += CONTAINER_OF(i, struct group, by_id)->is_reserved;
        return n;
}

bool reservations_are_used(const struct state *s) {
        return count_reserved(s) > 0;
}

void reservations_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, count_reserved(s));
        MAP_FOREACH(&s->groups.by_id, i) {
                const struct group *g = CONTAINER_OF(i, struct group, by_id);

                if (g->is_reserved)
                        byte_writer_uleb(w, g->id);
        }
}

int reservations_decode(struct state *s, struct byte_reader *b) {
        uint64_t previous = 0;

        for (uint64_t n = byte_reader_uleb(b); n > 0; n--) {
                struct group *g = groups_find_id(&s->groups, byte_reader_uleb(b));

                if (!g || g->id <= previous)
                        return -EBADMSG;
                g->is_reserved = true;
                previous = g->id;
        }
        return 0;
}

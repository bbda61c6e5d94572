/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/groups/unserved.h"

#include "base/alloc.h"
#include "base/companions.h"
#include "base/messages.h"
#include "drmqd/core/groups/awaited.h"
#include "drmqd/core/groups/idle.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/job-count.h"
#include "drmqd/core/service/receivers.h"
#include "drmqd/core/shard/lag.h"
#include "state/topics/mirrors.h"

#define INTERVAL_USEC_MAX (30 * USEC_PER_SEC)
#define SUSPECTS_MAX 65536u
/* Later sweeps name the others. */
#define NAMED_PER_SWEEP_MAX 20u

/* A group that had due messages and no consumer on one partition. The name is empty if the partition has no group. */
struct suspect {
        struct map_node by_key;
        uint64_t partition_id, progress, sweep;
        usec_t since_usec;
        bool is_named;
        char group[];
};

struct unserved {
        struct broker *broker;
        struct shard *shard;
        struct io_timer timer;
        uint64_t term; /* in which it sweeps; 0: it does not */
        usec_t grace_usec;
        struct map suspects;
        uint64_t n;

        /* The current sweep. */
        struct group_cursor cursor;
        uint64_t partition_id; /* the next one to check for a lack of groups */
        uint64_t sweep, n_found, n_named;
};

static int suspect_compare(const void *key, const struct map_node *n) {
        const struct suspect *s = CONTAINER_OF(n, struct suspect, by_key);
        const struct group_item *item = key;

        return CMP(item->partition_id, s->partition_id) ?: strcmp(item->name, s->group);
}

static struct suspect *suspect_get(struct unserved *x, const struct group_item *item) {
        struct map_node *n = map_find(&x->suspects, item);
        struct suspect *s;

        if (n)
                return CONTAINER_OF(n, struct suspect, by_key);
        s = x->suspects.n_nodes < SUSPECTS_MAX ? mem_alloc0(sizeof(*s) + strlen(item->name) + 1)
                                               : NULL;
        if (!s)
                return NULL;
        s->partition_id = item->partition_id;
        s->progress = UINT64_MAX;
        memcpy(s->group, item->name, strlen(item->name) + 1);
        (void) map_insert(&x->suspects, item, &s->by_key, NULL);
        return s;
}

static void note(struct unserved *x,
                 const struct group_item *item,
                 const struct topic_partition *tp,
                 usec_t grace_usec) {
        const struct group *g = item->group;
        const uint64_t progress = g ? g->n_acked + g->n_redelivered + g->n_dead
                                    : item->offset + (uint64_t) item->read_ms;
        struct suspect *s = suspect_get(x, item);

        if (!s)
                return;
        s->sweep = x->sweep;
        if (s->progress != progress)
                s->since_usec = io_now(x->broker->io);
        s->progress = progress;
        if (io_now(x->broker->io) - s->since_usec < grace_usec)
                return;
        x->n_found++;
        if (s->is_named || x->n_named++ >= NAMED_PER_SWEEP_MAX)
                return;
        s->is_named = true;
        if (!s->group[0]) {
                trace(x->broker->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_GROUP_UNSERVED,
                      FIELDS(FIELD_TOPIC(tp->topic->name), FIELD_PARTITION(tp->id)),
                      "Queue %s/%u has due jobs, and no worker has joined it",
                      tp->topic->name,
                      tp->number);
                return;
        }
        trace(x->broker->tracer,
              LOG_NOTICE,
              DRMQ_MESSAGE_GROUP_UNSERVED,
              FIELDS(FIELD_TOPIC(tp->topic->name), FIELD_PARTITION(tp->id), FIELD_GROUP(s->group)),
              "Group %s holds messages of %s/%u, and nobody serves it. Start its workers, or run: drmqctl groups delete %s %s",
              s->group,
              tp->topic->name,
              tp->number,
              s->group,
              tp->topic->name);
}

static bool is_queue(const struct partition *p) {
        return p->policy.policy.values[POLICY_CLEANUP] == CLEANUP_ACKED;
}

/* Returns NULL for a partition that is not meant to have workers. */
static const struct topic_partition *place_of(const struct unserved *x, const struct partition *p) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(x->broker), p->id);

        return tp && !topic_is_mirrored(tp->topic) && !companion_origin(tp->topic->name) ? tp
                                                                                         : NULL;
}

static unsigned visit(const struct group_item *item, void *userdata) {
        struct unserved *x = userdata;
        const struct partition *p = state_partition(x->shard->state, item->partition_id);
        const struct topic_partition *tp;

        if (!p || !(is_queue(p) || item->group) || group_item_has_members(x->broker, item))
                return 2;
        tp = place_of(x, p);
        if (tp && !group_item_is_idle(x->broker, x->shard, item) &&
            (item->group ? receivers_count(x->shard, item->group) == 0 &&
                                   shard_job_counts(x->shard, item->group).n_ready > 0
                         : shard_offset_lag(x->shard, p, item->offset) > 0))
                note(x, item, tp, x->grace_usec * (is_queue(p) ? 1 : 2));
        return group_item_cost(item, p);
}

/* Like group_walk(), for the queues that no worker has ever joined. */
static bool walk_partitions(struct unserved *x, int64_t *budget) {
        const struct state *s = x->shard->state;

        for (struct map_node *n = map_find_ge(&s->partitions, &x->partition_id); n;
             n = map_next(n)) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                const struct group_item item = { .name = "", .partition_id = p->id };
                struct awaiting awaited;

                if (*budget <= 0)
                        return false;
                *budget -= group_item_cost(&item, p);
                x->partition_id = p->id + 1;
                if (awaited_find(x->broker, x->shard, p, &awaited) &&
                    job_count_unclaimed(x->shard, p, UINT64_MAX, /* only_due= */ true) > 0)
                        note(x, &item, awaited.place, 2 * x->grace_usec);
        }
        return true;
}

/* Removes the entries that this pass over the partitions has not found again, or all of them if it was abandoned. */
static void sweep_end(struct unserved *x, bool is_complete) {
        MAP_FOREACH(&x->suspects, n)
                if (!is_complete || CONTAINER_OF(n, struct suspect, by_key)->sweep != x->sweep) {
                        map_remove(&x->suspects, n);
                        mem_free(CONTAINER_OF(n, struct suspect, by_key));
                }
        x->n = is_complete ? x->n_found : 0;
        x->n_found = x->n_named = x->partition_id = 0;
        x->cursor = (struct group_cursor){};
        x->sweep++;
}

static void set_timer(struct unserved *x, bool is_sweeping) {
        const usec_t usec = is_sweeping ? USEC_PER_MSEC : MIN(x->grace_usec / 4, INTERVAL_USEC_MAX);

        /* If the timer cannot be set, the next event starts over. */
        if (io_timer_set(x->broker->io, &x->timer, usec_add(io_now(x->broker->io), usec)) < 0)
                x->grace_usec = 0;
}

static uint64_t sweeping_term(const struct unserved *x) {
        const struct shard *s = x->shard;

        return x->broker->stage == BROKER_SERVING && shard_is_writable(s) && !s->is_stopping &&
                               (s->state->policies.n_exempt > 0 ||
                                s->state->groups.by_id.n_nodes > 0)
                       ? s->led_term
                       : 0;
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct unserved *x = userdata;
        int64_t budget = WALK_BUDGET;
        const bool is_at_end = sweeping_term(x) == 0 ||
                               (walk_partitions(x, &budget) &&
                                group_walk(x->shard->state, &x->cursor, &budget, visit, x));

        if (is_at_end)
                sweep_end(x, /* is_complete= */ true);
        set_timer(x, !is_at_end);
        broker_settle(x->broker);
}

void unserved_settle(struct unserved *x) {
        const usec_t grace_usec = x->broker->join_grace_usec ?: JOIN_GRACE_USEC_DEFAULT;
        const uint64_t term = sweeping_term(x);

        if (term == x->term && grace_usec == x->grace_usec)
                return;
        x->term = term;
        x->grace_usec = grace_usec;
        sweep_end(x, /* is_complete= */ false);
        if (term == 0)
                io_timer_cancel(x->broker->io, &x->timer);
        else
                set_timer(x, /* is_sweeping= */ false);
}

uint64_t unserved_count(const struct unserved *x) {
        return x->n;
}

struct unserved *unserved_new(struct broker *b, struct shard *s) {
        struct unserved *x = new0(struct unserved, 1);

        if (!x)
                return NULL;
        x->broker = b;
        x->shard = s;
        x->timer = (struct io_timer){ .on_timer = on_timer, .userdata = x };
        map_init(&x->suspects, suspect_compare);
        return x;
}

struct unserved *unserved_free(struct unserved *x) {
        if (!x)
                return NULL;
        io_timer_cancel(x->broker->io, &x->timer);
        sweep_end(x, /* is_complete= */ false);
        return mem_free(x);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/idle.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/groups/sightings.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/shard/lag.h"
#include "state/groups/dead-letter.h"
#include "state/groups/positions/last-use.h"
#include "state/groups/settings/reserved.h"

#define INTERVAL_USEC_MAX USEC_PER_HOUR
/* A new leader counts sooner, and so does one whose notice an operator may be acting on. */
#define RECOUNT_USEC USEC_PER_MINUTE
#define NOTICE_IDLE_MIN 1000u
#define JUMP_MS_MAX INT64_C(60000)
/* Of writing an operation and applying it. */
#define OPERATION_COST 32u

struct idle_sweeper {
        struct broker *broker;
        struct shard *shard;
        struct io_timer timer;
        uint64_t term;        /* in which it sweeps; 0: it does not */
        usec_t interval_usec; /* that the timer was set for */
        int64_t clock_ms;     /* the wall clock minus the monotonic clock; 0: not read yet */
        usec_t steady_usec;   /* since when it has not jumped */
        uint64_t n_idle;
        struct sightings sightings; /* only shard 0 has any, for all shards of the node */

        /* The current sweep. */
        struct group_cursor cursor;
        struct group_ask ask;
        bool is_asking, is_at_end;
        uint64_t n_found, n_expired;
        char expired_name[TOPIC_NAME_MAX + 1];
};

static int64_t idle_after_ms(const struct broker *b) {
        return (int64_t) (MIN(b->group_idle_usec ?: USEC_INFINITY,
                              b->group_expiry_usec ?: USEC_INFINITY) /
                          USEC_PER_MSEC);
}

static usec_t interval_usec(const struct broker *b) {
        return MIN((usec_t) idle_after_ms(b) / 8 * USEC_PER_MSEC, INTERVAL_USEC_MAX);
}

/* A use that writes nothing is renewed by the first sweep after an interval, so its time can be two intervals old. */
static int64_t cutoff_ms(const struct broker *b, const struct shard *s, int64_t age_ms) {
        return shard_now_ms(s) - age_ms - 2 * (int64_t) (interval_usec(b) / USEC_PER_MSEC);
}

bool group_item_has_members(const struct broker *b, const struct group_item *item) {
        return item->group ? item->group->members.n_nodes > 0
                           : ordered_group(&broker_metadata_state(b)->ordered, item->name) != NULL;
}

/* I1. A lease group without a due job may have workers that wait for one. */
static bool is_kept(const struct broker *b, const struct shard *s, const struct group_item *item) {
        const struct partition *p = state_partition(s->state, item->partition_id);
        struct group *g = item->group;

        if (group_item_has_members(b, item) ||
            topic_declaring(broker_metadata_state(b), item->partition_id, item->name) ||
            (p && (p->policy.policy.values[POLICY_CLEANUP] == CLEANUP_ACKED ||
                   p->mirror_gate == GATE_MIRROR)))
                return true;
        return g && (g->pause != GROUP_RUNS || g->n_waiting[WAITING_DELAYED] > 0 ||
                     g->n_waiting[WAITING_DYING] > 0 || streq(g->name, QUEUE_GROUP) ||
                     streq(g->name, REDRIVE_GROUP) || shard_job_counts(s, g).n_ready == 0);
}

bool group_item_is_idle(const struct broker *b,
                        const struct shard *s,
                        const struct group_item *item) {
        return last_use_ms(s->state, MAX(item->used_ms, item->read_ms)) <=
                       cutoff_ms(b, s, idle_after_ms(b)) &&
               !is_kept(b, s, item);
}

/* ---- Sweeps ---- */

static void sweep_after(struct idle_sweeper *x, usec_t usec) {
        /* If the timer cannot be set, the next event starts over. */
        if (io_timer_set(x->broker->io, &x->timer, usec_add(io_now(x->broker->io), usec)) < 0)
                x->term = 0;
}

static void sweep_reset(struct idle_sweeper *x) {
        if (x->n_expired > 0)
                trace(x->broker->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_GROUPS_EXPIRED,
                      FIELDS(FIELD_SHARD(x->shard->number), FIELD_GROUP(x->expired_name)),
                      "Deleting idle groups such as %s from %" PRIu64
                      " partition(s) of shard %" PRIu64 " (groups.expire_after)",
                      x->expired_name,
                      x->n_expired,
                      x->shard->number);
        x->cursor = (struct group_cursor){};
        x->is_at_end = false;
        x->n_found = x->n_expired = 0;
}

static void sweep_continue(struct idle_sweeper *x) {
        if (!x->is_at_end) {
                sweep_after(x, USEC_PER_MSEC);
                return;
        }
        x->n_idle = x->n_found;
        sweep_reset(x);
        sweep_after(x,
                    MIN(x->interval_usec,
                        idle_sweeper_advises_expiry(x) ? RECOUNT_USEC : USEC_INFINITY));
}

static void on_logged(struct group_ask *ask, _unused_ int error, _unused_ const uint8_t *results) {
        struct idle_sweeper *x = CONTAINER_OF(ask, struct idle_sweeper, ask);

        /* After an error, such as a full disk, the next sweep finds the same work. */
        x->is_asking = false;
        if (x->term != 0)
                sweep_continue(x);
}

static void write_use(struct idle_sweeper *x, enum use_op kind, const struct group_item *item) {
        if (!x->is_asking)
                coordinator_ask(x->shard->coordinator, &x->ask, on_logged);
        x->is_asking = true;
        last_use_write(coordinator_write(x->shard->coordinator),
                       kind,
                       item->name,
                       item->partition_id,
                       kind == USE_EXPIRE ? last_use_ms(x->shard->state, item->used_ms) : 0);
}

static bool may_expire(const struct idle_sweeper *x, int64_t used_ms) {
        const struct broker *b = x->broker;

        return b->group_expiry_usec > 0 &&
               io_now(b->io) - x->steady_usec >= x->interval_usec && /* I2 */
               used_ms <= cutoff_ms(b, x->shard, (int64_t) (b->group_expiry_usec / USEC_PER_MSEC));
}

static bool has_had_members(const struct idle_sweeper *x, const char *group, int64_t since_ms) {
        const struct broker *b = x->broker;
        const usec_t age_usec = (usec_t) (shard_now_ms(x->shard) - since_ms) * USEC_PER_MSEC;

        return sightings_have(&coordinator_idle_sweeper(broker_metadata(b)->coordinator)->sightings,
                              group,
                              usec_sub(io_now(b->io), age_usec));
}

static unsigned visit(const struct group_item *item, void *userdata) {
        struct idle_sweeper *x = userdata;
        const struct shard *s = x->shard;
        const int64_t used_ms = last_use_ms(s->state, item->used_ms);
        const unsigned cost = group_item_cost(item, item->group ? item->group->partition : NULL);

        if (used_ms > shard_now_ms(s) - (int64_t) (x->interval_usec / USEC_PER_MSEC))
                return 1;
        if (item->read_ms > used_ms || is_kept(x->broker, s, item) ||
            has_had_members(x, item->name, used_ms))
                write_use(x, USE_RENEW, item);
        else if (may_expire(x, used_ms)) {
                write_use(x, USE_EXPIRE, item);
                if (x->n_expired++ == 0)
                        (void) snprintf(x->expired_name, sizeof(x->expired_name), "%s", item->name);
        } else {
                x->n_found += used_ms <= cutoff_ms(x->broker, s, idle_after_ms(x->broker));
                return cost;
        }
        return cost + OPERATION_COST;
}

static void watch_clock(struct idle_sweeper *x) {
        const usec_t now = io_now(x->broker->io);
        const int64_t clock_ms = shard_now_ms(x->shard) - (int64_t) (now / USEC_PER_MSEC);

        if (x->clock_ms == 0 || !clock_is_sure(&x->broker->clock) ||
            MAX(clock_ms, x->clock_ms) - MIN(clock_ms, x->clock_ms) > JUMP_MS_MAX)
                x->steady_usec = now;
        x->clock_ms = clock_ms;
}

static bool may_sweep(const struct idle_sweeper *x) {
        const struct shard *s = x->shard;

        return x->broker->stage == BROKER_SERVING && shard_is_writable(s) && !s->is_stopping &&
               s->state->positions.n_nodes + s->state->groups.by_id.n_nodes > 0;
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct idle_sweeper *x = userdata;
        int64_t budget = WALK_BUDGET;

        if (may_sweep(x) && !x->is_asking) {
                watch_clock(x);
                x->is_at_end = true;
                if (x->shard->state->groups.tracked_ms == 0)
                        write_use(x, USE_TRACK, &(struct group_item){ .name = "" });
                else
                        x->is_at_end = group_walk(x->shard->state, &x->cursor, &budget, visit, x);
                if (!x->is_asking)
                        sweep_continue(x);
        }
        broker_settle(x->broker);
}

void idle_sweeper_settle(struct idle_sweeper *x) {
        const uint64_t term = may_sweep(x) ? x->shard->led_term : 0;

        if (x->shard->number == SHARD_METADATA && x->shard->state)
                sightings_update(&x->sightings,
                                 &x->shard->state->ordered,
                                 io_now(x->broker->io),
                                 3 * INTERVAL_USEC_MAX);
        if (term == x->term && (term == 0 || x->interval_usec == interval_usec(x->broker)))
                return;
        sweep_reset(x);
        x->term = term;
        x->interval_usec = interval_usec(x->broker);
        x->n_idle = 0;
        x->clock_ms = 0;
        if (term == 0)
                io_timer_cancel(x->broker->io, &x->timer);
        else
                sweep_after(
                        x,
                        MIN(x->interval_usec,
                            x->shard->state->groups.tracked_ms > 0 ? RECOUNT_USEC : USEC_INFINITY));
}

uint64_t idle_sweeper_count(const struct idle_sweeper *x) {
        return x->n_idle;
}

bool idle_sweeper_advises_expiry(const struct idle_sweeper *x) {
        return x->n_idle >= NOTICE_IDLE_MIN && x->broker->group_expiry_usec == 0;
}

struct idle_sweeper *idle_sweeper_new(struct broker *b, struct shard *s) {
        struct idle_sweeper *x = new0(struct idle_sweeper, 1);

        if (!x)
                return NULL;
        x->broker = b;
        x->shard = s;
        sightings_init(&x->sightings);
        x->timer = (struct io_timer){ .on_timer = on_timer, .userdata = x };
        return x;
}

struct idle_sweeper *idle_sweeper_free(struct idle_sweeper *x) {
        if (!x)
                return NULL;
        io_timer_cancel(x->broker->io, &x->timer);
        sightings_done(&x->sightings);
        return mem_free(x);
}

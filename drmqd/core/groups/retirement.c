/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/retirement.h"

#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/shard/lag.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/jobs/job-states.h"

#define INTERVAL_USEC (250 * USEC_PER_MSEC)
/* For one check, so that they fit into an entry. */
#define OPERATIONS_MAX 16384u

struct sweep {
        struct coordinator *coordinator;
        unsigned n_operations;
};

static bool may_expire(const struct group *g) {
        return g->n_retrying > 0 && g->partition->policy.expiring.n > 0;
}

static void
retire(struct group *g, const struct waiting *w, uint64_t first, uint64_t last, void *userdata) {
        struct sweep *sweep = userdata;

        if (w && w->state != WAITING_READY && group_keys_are_held(g, first, last) &&
            sweep->n_operations++ < OPERATIONS_MAX)
                group_write_retire(coordinator_write(sweep->coordinator),
                                   g,
                                   first,
                                   last,
                                   w->state != WAITING_DYING);
}

/* Returns whether to check the group again even if it does not change. An entry can be rejected. */
static bool sweep_group(struct sweep *sweep, struct group *g, int64_t now_ms) {
        const unsigned n_before = sweep->n_operations;

        if (!g || group_keys_n_blocked(g) == 0)
                return false;
        MAP_FOREACH(&g->waiting_by_state[WAITING_DYING], n) {
                const struct waiting *w = CONTAINER_OF(n, struct waiting, in_state);

                retire(g, w, w->first, w->last, sweep);
        }
        group_each_expired_run(g, now_ms, retire, sweep);
        return sweep->n_operations > n_before || may_expire(g);
}

static void start_timer(struct retirement *r) {
        struct io *io = r->broker->io;

        if (io_timer_set(io, &r->timer, usec_add(io_now(io), INTERVAL_USEC)) < 0)
                offsets_done(&r->group_ids);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct retirement *r = userdata;
        struct shard *s = r->shard;
        struct sweep sweep = { .coordinator = s->coordinator };

        if (r->broker->stage != BROKER_SERVING || !shard_is_writable(s))
                offsets_done(&r->group_ids);
        for (uint64_t id = 0; (id = offsets_next(&r->group_ids, id)) != UINT64_MAX; id++)
                if (!sweep_group(&sweep, groups_find_id(&s->state->groups, id), shard_expiry_ms(s)))
                        (void) offsets_remove(&r->group_ids, id, id); /* or it is checked again */
        if (r->group_ids.chunks.n_nodes > 0)
                start_timer(r);
        broker_settle(r->broker);
}

void retirement_watch(struct retirement *r, const struct group *g) {
        const bool is_idle = r->group_ids.chunks.n_nodes == 0;

        if ((g->n_waiting[WAITING_DYING] > 0 || may_expire(g)) && group_keys_n_blocked(g) > 0 &&
            offsets_add(&r->group_ids, g->id, g->id) >= 0 && is_idle)
                start_timer(r);
}

void retirement_init(struct retirement *r, struct broker *b, struct shard *s) {
        *r = (struct retirement){ .broker = b,
                                  .shard = s,
                                  .timer = { .on_timer = on_timer, .userdata = r } };
        offsets_init(&r->group_ids);
}

void retirement_done(struct retirement *r) {
        io_timer_cancel(r->broker->io, &r->timer);
        offsets_done(&r->group_ids);
}

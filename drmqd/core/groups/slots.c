/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of slots.h. */
#include "drmqd/core/groups/slots.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/queue-scope.h"
#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/groups/settings.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "state/groups/settings/group-slots.h"

/* The pause between two rounds grows with the number of groups that they visit. */
#define ROUND_USEC (10 * USEC_PER_MSEC)
#define PAUSE_USEC_PER_GROUP 20u
/* While jobs wait for slots, a round also starts after this time. */
#define POLL_USEC (200 * USEC_PER_MSEC)
#define CALL_USEC USEC_PER_SEC
/* A shard uses its slots for this long before one without any gets its turn. */
#define TURN_USEC USEC_PER_SEC
/* A worker that polls is a member only during its request. It counts as waiting for this long after it. */
#define POLLER_USEC (3 * USEC_PER_SEC)
/* A shard that does not take its free slots within this time has probably no leader. */
#define UNCLAIMED_USEC (2 * USEC_PER_SEC)
/* When a running group gets a limit, the other shards have this long to report their leases. */
#define REPORT_USEC (500 * USEC_PER_MSEC)
/* A shard without jobs for this long returns the slots beyond an equal part. */
#define IDLE_USEC (3 * USEC_PER_SEC)
#define AWAIT_USEC (2 * USEC_PER_SEC)

struct slots {
        struct broker *broker;
        struct shard *shard;
        uint64_t seen_index, seen_metadata_index;
        struct io_timer timer;
        usec_t timer_usec; /* USEC_INFINITY: not set */
        usec_t round_usec; /* the earliest start of the next round */
        struct list deferred;
        /* Requests are in flight to another node, or to shard 0 on this one. */
        struct node_call call;
        struct waiter waiter;
        bool is_proposing;
};

struct deferred {
        struct list link;
        struct request *request;
        void (*handler)(struct request *r);
        usec_t deadline_usec;
        char scopes[_POOL_KIND_MAX][SCOPE_SIZE]; /* those that have limits */
        size_t n_scopes;
};

struct round {
        struct slots *slots;
        const struct state *metadata;
        usec_t now_usec;
        size_t n_visited, n_requests;
        bool must_poll;
        Drmq__Proto__GroupSlots requests[SLOT_REQUESTS_MAX];
};

/* ---- A shard's share ---- */

/* The grants of one limit of a group. */
struct ledger {
        enum slot_kind kind;
        struct slot_grant *all; /* includes this shard's, with the slots that it could use */
        size_t n;
        struct slot_grant own; /* as shard 0 has it */
        bool has_own;
        uint32_t limit, n_room; /* the limit, and what the other shards leave of it */
        bool is_contended;      /* another shard is short */
        bool has_starving;      /* and has no slot */
};

static void ledger_done(struct ledger *l) {
        mem_free(l->all);
}

static int ledger_read(const struct round *x, const char *group, struct ledger *l) {
        const int n = slots_list(x->metadata, group, l->kind, &l->all);

        l->n_room = l->limit;
        l->own.shard = x->slots->shard->number;
        for (int i = 0; i < n; i++) {
                const struct slot_grant g = l->all[i];

                if (g.shard == l->own.shard) {
                        l->own = g;
                        l->has_own = true;
                        continue;
                }
                l->all[l->n++] = g;
                l->n_room -= MIN(l->n_room, g.n_slots);
                l->is_contended |= g.is_short;
                l->has_starving |= g.is_short && g.n_slots == 0;
        }
        return n;
}

static int turn_compare(const void *a, const void *b) {
        const struct slot_grant *x = a, *y = b;

        return CMP(x->turn, y->turn) ?: CMP(x->shard, y->shard);
}

static uint32_t part_at(const struct slot_grant *g, uint32_t level) {
        return g->is_short ? level : MIN(g->n_slots, level);
}

static uint64_t sum_at(const struct ledger *l, uint32_t level) {
        uint64_t sum = 0;

        for (size_t i = 0; i < l->n; i++)
                sum += part_at(l->all + i, level);
        return sum;
}

/* I1 and I2. Returns what is left of the limit when each other shard has its fair part. */
static uint32_t ledger_share(struct ledger *l, uint32_t n_busy, bool is_short) {
        uint32_t level = 0, share = l->limit;
        uint64_t n_spare;

        l->all[l->n++] = (struct slot_grant){
                .shard = l->own.shard,
                .turn = l->own.n_slots == 0 && !l->own.is_short ? UINT64_MAX : l->own.turn,
                .n_slots = n_busy,
                .is_short = is_short,
        };
        qsort(l->all, l->n, sizeof(l->all[0]), turn_compare);
        for (uint32_t bit = UINT32_C(1) << 31; bit > 0; bit >>= 1)
                if ((level | bit) <= l->limit && sum_at(l, level | bit) <= l->limit)
                        level |= bit;

        n_spare = l->limit - sum_at(l, level);
        for (const struct slot_grant *g = l->all; g < l->all + l->n; g++) {
                const bool gets_spare = n_spare > 0 && (g->is_short || g->n_slots > level);

                n_spare -= gets_spare;
                if (g->shard != l->own.shard)
                        share -= part_at(g, level) + gets_spare;
        }
        return share;
}

/* Whether a worker would get a job if the limits allowed it. */
static bool pool_has_job(struct round *x, struct group_pool *p) {
        bool has_job = false;

        LIST_FOREACH(&p->places, place, struct pool_place, in_pool) {
                struct group *g = place->group;
                const struct group_pool *t = g->limits.places[POOL_OF_TOPIC].pool;

                if (g->limits.was_denied)
                        g->limits.denied_until_usec = usec_add(x->now_usec, POLLER_USEC);
                g->limits.was_denied = false;
                if (!has_job &&
                    (g->limits.queued_in || x->now_usec < g->limits.denied_until_usec) &&
                    group_has_job(g)) {
                        has_job = t == p ||
                                  group_pool_room(t, shard_timer_ms(x->slots->shard)) > 0; /* I3 */
                        x->must_poll = true;
                }
                x->n_visited++;
        }
        return has_job;
}

/* Returns the slots of the rate that would pay for twice the pool's recent leases. */
static uint32_t pool_sample_rate(const struct round *x, struct group_pool *p, uint32_t limit) {
        struct pool_notes *notes = &p->notes;
        const usec_t passed_usec = usec_sub(x->now_usec, notes->sampled_usec);

        if (passed_usec >= TURN_USEC) {
                const uint64_t n_spent =
                        MIN(notes->n_spent - notes->n_spent_sampled, (uint64_t) GROUP_RATE_MAX);
                const uint64_t n_per_period =
                        n_spent * p->rules.period_ms / (passed_usec / USEC_PER_MSEC);

                notes->n_needed = (uint32_t) MIN((2 * n_per_period * limit + p->rules.rate - 1) /
                                                         p->rules.rate,
                                                 (uint64_t) limit);
                notes->n_spent_sampled = notes->n_spent;
                notes->sampled_usec = x->now_usec;
        }
        return limit > 1 ? notes->n_needed : 0;
}

/* The slots that a pool can use. */
struct demand {
        uint32_t n_busy; /* slots that it would miss */
        bool is_short;
        bool keeps_turn;
};

static struct demand pool_demand(struct round *x, struct group_pool *p, const struct ledger *l) {
        const bool has_job = (l->is_contended || l->own.n_slots < l->limit) && pool_has_job(x, p);
        const uint32_t n_slots = p->slots[l->kind].n;
        /* Between two tokens it keeps an equal part of the concurrency, which would otherwise move for each job. */
        const uint64_t n_kept = has_job && p->slots[SLOT_RATE].n > 0
                                        ? MIN((uint64_t) n_slots, (uint64_t) l->limit / (l->n + 1))
                                        : 0;
        uint32_t n_needed;
        bool keeps_turn;

        /* I3 */
        if (n_slots == 0)
                p->notes.n_spent_before_turn[l->kind] = p->notes.n_spent;
        keeps_turn = has_job && p->notes.n_spent == p->notes.n_spent_before_turn[l->kind];
        if (l->kind == SLOT_CONCURRENCY)
                return (struct demand){
                        .n_busy = (uint32_t) MIN(MAX(p->n_leased, n_kept), (uint64_t) UINT32_MAX),
                        .is_short =
                                has_job && group_pool_has_token(p, shard_timer_ms(x->slots->shard)),
                        .keeps_turn = keeps_turn && scope_topic(p->name),
                };
        n_needed = pool_sample_rate(x, p, l->limit);
        return (struct demand){
                .n_busy = MIN(MAX(n_needed, (uint32_t) has_job), n_slots),
                .is_short = has_job && group_pool_is_dry(p),
                .keeps_turn = keeps_turn,
        };
}

/* I4 of group-slots.h */
static bool is_dividing(const struct round *x) {
        const struct seed *seed = x->slots->shard->state->moved.seed;
        const struct split *split = split_of_parent(&x->metadata->cluster, x->slots->shard->number);

        return seed && (!cluster_shard(&x->metadata->cluster, seed->child) ||
                        (split && split->phase != SPLIT_PLACED));
}

/* Returns the flags of the shard's next request. */
static unsigned
pool_flags(const struct round *x, struct group_pool *p, const struct ledger *l, struct demand d) {
        usec_t *yield_usec = p->notes.yield_usec + l->kind,
               *reset_usec = p->notes.reset_usec + l->kind;
        unsigned flags = d.is_short && l->own.n_slots < l->limit ? SLOTS_SHORT : 0;

        if (p->slots[l->kind].n == 0)
                *yield_usec = usec_add(x->now_usec, TURN_USEC);
        else if (l->has_starving && x->now_usec >= *yield_usec && !d.keeps_turn)
                flags |= SLOTS_YIELD;
        if (!d.is_short || !l->is_contended || l->n_room <= l->own.n_slots)
                *reset_usec = 0;
        else if (*reset_usec == 0)
                *reset_usec = usec_add(x->now_usec, UNCLAIMED_USEC);
        else if (x->now_usec >= *reset_usec)
                flags |= SLOTS_RESET;
        return flags;
}

static void pool_request(struct round *x,
                         struct group_pool *p,
                         const struct ledger *l,
                         uint32_t n_used,
                         uint32_t n_wanted,
                         unsigned flags) {
        Drmq__Proto__GroupSlots *q = x->requests + x->n_requests;
        const int64_t now_ms = shard_timer_ms(x->slots->shard);

        if (x->n_requests == SLOT_REQUESTS_MAX || x->slots->is_proposing ||
            node_call_is_pending(&x->slots->call) ||
            (l->kind == SLOT_CONCURRENCY && is_dividing(x)))
                return;
        x->n_requests++;
        drmq__proto__group_slots__init(q);
        q->group = p->name;
        q->shard = l->own.shard;
        q->version = l->own.version;
        q->new_version = p->slots[l->kind].version + 1;
        q->used = n_used;
        q->wanted = n_wanted;
        q->flags = flags;
        q->is_rate = l->kind == SLOT_RATE;
        if (q->is_rate && p->full_ms > now_ms)
                q->wait_ms = (uint32_t) MIN(p->full_ms - now_ms, (int64_t) UINT32_MAX);
        if (flags & SLOTS_YIELD)
                p->notes.yield_usec[l->kind] = usec_add(x->now_usec, TURN_USEC);
        if (flags & SLOTS_RESET)
                p->notes.reset_usec[l->kind] = 0;
}

/* Whether the pool has the limit that shard 0 has. A slot of another rate is not the same. */
static bool
pool_has_limit(const struct group_pool *p, const struct group_rules *limits, enum slot_kind kind) {
        if (kind == SLOT_CONCURRENCY)
                return p->rules.concurrency == limits->concurrency;
        return p->rules.rate == limits->rate &&
               (limits->rate == 0 || p->rules.period_ms == limits->period_ms);
}

static bool pool_has_work(const struct group_pool *p) {
        LIST_FOREACH(&p->places, x, struct pool_place, in_pool)
                if (x->group->n_leased > 0 || group_has_job(x->group))
                        return true;
        return false;
}

/* I2. Returns how many of @n_wanted slots the pool may keep. */
static uint32_t
pool_keep(struct round *x, struct group_pool *p, const struct ledger *l, uint32_t n_wanted) {
        const uint32_t part =
                l->limit / (uint32_t) MAX(x->metadata->cluster.shards.n_nodes - 1, (size_t) 1);

        if (part == l->limit || pool_has_work(p)) {
                p->notes.idle_usec = 0;
                return n_wanted;
        }
        if (p->notes.idle_usec == 0)
                p->notes.idle_usec = usec_add(x->now_usec, IDLE_USEC);
        if (x->now_usec >= p->notes.idle_usec)
                return MIN(n_wanted, part);
        x->must_poll = true;
        return MIN(n_wanted, MAX(part, l->own.n_slots));
}

/* Takes the pool one step towards its share of a limit. Returns whether it has reached it. */
static bool pool_step(struct round *x, struct group_pool *p, enum slot_kind kind) {
        const struct group_rules limits = slots_limits(x->metadata, p->name);
        const struct pool_slots *slots = p->slots + kind;
        const bool is_used = !list_is_empty(&p->places) || x->now_usec < p->notes.awaited_usec;
        _cleanup_(ledger_done) struct ledger l = { .kind = kind,
                                                   .limit = group_rules_n_slots(&limits, kind) };
        uint32_t n_used, n_wanted = 0, n_allowed;
        struct demand d;
        unsigned flags;
        bool is_early;

        if (l.limit == 0)
                return true;
        if (group_rules_n_slots(&p->rules, kind) == 0 ||
            (kind == SLOT_RATE && !pool_has_limit(p, &limits, kind)) ||
            ledger_read(x, p->name, &l) < 0)
                return false;
        d = pool_demand(x, p, &l);
        n_used = MAX(slots->n, d.n_busy);
        if (slots->is_on && !l.has_own && !is_used && n_used == 0)
                return true;
        if (kind == SLOT_CONCURRENCY && !l.has_own && !list_is_empty(&p->places) &&
            x->metadata->cluster.shards.n_nodes > 2)
                p->notes.start_usec = usec_add(x->now_usec, REPORT_USEC);
        is_early = kind == SLOT_CONCURRENCY && x->now_usec < p->notes.start_usec;
        x->must_poll |= l.is_contended;

        if (is_used && !is_early)
                n_wanted =
                        pool_keep(x, p, &l, MIN(ledger_share(&l, d.n_busy, d.is_short), l.n_room));
        n_allowed = MIN(n_wanted, l.own.n_slots);
        flags = pool_flags(x, p, &l, d);

        if (!slots->is_on || l.own.version > slots->version || n_allowed < slots->n)
                group_write_slots(coordinator_write(x->slots->shard->coordinator),
                                  p->name,
                                  kind,
                                  MAX(l.own.version, slots->version),
                                  n_allowed,
                                  l.own.wait_ms);
        else if (!l.has_own || n_wanted > slots->n || MAX(n_used, n_wanted) != l.own.n_slots ||
                 flags != (l.own.is_short ? SLOTS_SHORT : 0))
                pool_request(x, p, &l, n_used, n_wanted, flags);
        else
                return !is_early;
        return false;
}

/* ---- Requests to shard 0 ---- */

void slots_write_requests(struct byte_writer *w, const Drmq__Proto__GroupAlterRequest *q) {
        for (size_t i = 0; i < q->n_slots; i++) {
                const Drmq__Proto__GroupSlots *v = q->slots[i];

                if (scope_is_valid(v->group) && v->new_version <= OFFSET_MAX)
                        slots_write_request(
                                w,
                                &(struct slot_request){
                                        .group = v->group,
                                        .kind = v->is_rate ? SLOT_RATE : SLOT_CONCURRENCY,
                                        .shard = v->shard,
                                        .version = v->version,
                                        .new_version = v->new_version,
                                        .n_used = v->used,
                                        .n_wanted = v->wanted,
                                        .wait_ms = v->wait_ms,
                                        .flags = v->flags & _SLOTS_FLAGS_ALL,
                                });
        }
}

static void start_round_at(struct slots *x, usec_t usec) {
        if (usec < x->timer_usec && io_timer_set(x->broker->io, &x->timer, usec) >= 0)
                x->timer_usec = usec;
}

/* If shard 0 has changed here already, the round that saw it could not send the next request. */
static void on_called(struct node_call *c, _unused_ struct node_response *response) {
        struct slots *x = CONTAINER_OF(c, struct slots, call);

        start_round_at(x, usec_add(io_now(x->broker->io), 2 * ROUND_USEC));
}

static void on_proposed(struct waiter *w, _unused_ int error) {
        CONTAINER_OF(w, struct slots, waiter)->is_proposing = false;
}

static void round_send(struct round *x) {
        Drmq__Proto__GroupAlterRequest q = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        Drmq__Proto__GroupSlots *pointers[SLOT_REQUESTS_MAX];
        struct shard *s = broker_metadata(x->slots->broker);

        for (q.slots = pointers; q.n_slots < x->n_requests; q.n_slots++)
                pointers[q.n_slots] = x->requests + q.n_slots;
        q.group = x->requests[0].group;
        if (!shard_is_writable(s)) {
                if (s->raft && raft_leader(s->raft) != 0 && !shard_is_leader(s))
                        node_call_start(x->slots->broker,
                                        &x->slots->call,
                                        &(struct node_request){
                                                .shard = SHARD_METADATA,
                                                .type = FRAME_GROUP_ALTER,
                                                .message = &q,
                                                .timeout_usec = CALL_USEC,
                                        });
                return;
        }
        slots_write_requests(&w, &q);
        p = proposal_new(ENTRY_ADMIN, 0);
        if (!p || proposal_take_body(p, &w) < 0)
                return;
        x->slots->is_proposing = true;
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &x->slots->waiter, on_proposed);
}

/* ---- Rounds ---- */

static bool may_act(const struct slots *x) {
        return x->broker->stage == BROKER_SERVING && shard_is_writable(x->shard) &&
               !x->shard->is_stopping;
}

static void resume_deferred(struct slots *x, usec_t now_usec) {
        LIST_FOREACH(&x->deferred, d, struct deferred, link) {
                bool has_shares = true;

                for (size_t i = 0; i < d->n_scopes; i++) {
                        const struct group_pool *p =
                                group_pool_find(&x->shard->state->groups, d->scopes[i]);

                        has_shares &= p && p->notes.has_share;
                }
                if (may_act(x) && now_usec < d->deadline_usec && !has_shares)
                        continue;
                list_remove(&d->link);
                if (request_is_wanted(d->request))
                        d->handler(d->request);
                else
                        request_drop(d->request);
                mem_free(d);
        }
}

static void round_run(struct round *x) {
        const struct groups *gs = &x->slots->shard->state->groups;

        LIST_FOREACH(&x->slots->deferred, d, struct deferred, link)
                for (size_t i = 0; i < d->n_scopes; i++) {
                        struct group_pool *p = group_pool_find(gs, d->scopes[i]);

                        if (p)
                                p->notes.awaited_usec = usec_add(x->now_usec, AWAIT_USEC);
                }
        MAP_FOREACH(&gs->pools.by_name, n) {
                struct group_pool *p = CONTAINER_OF(n, struct group_pool, by_name);

                p->notes.has_share = p->rules.concurrency > 0 || p->rules.rate > 0;
                if (p->notes.has_share) {
                        for (enum slot_kind k = 0; k < _SLOT_KIND_MAX; k++)
                                p->notes.has_share &= pool_step(x, p, k);
                        x->must_poll |= !p->notes.has_share;
                }
                x->n_visited++;
        }
        if (x->n_requests > 0)
                round_send(x);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct slots *x = userdata;
        struct round round = { .slots = x,
                               .metadata = broker_metadata_state(x->broker),
                               .now_usec = io_now(x->broker->io) };

        x->timer_usec = USEC_INFINITY;
        if (may_act(x))
                round_run(&round);
        x->round_usec =
                usec_add(round.now_usec, ROUND_USEC + round.n_visited * PAUSE_USEC_PER_GROUP);
        resume_deferred(x, round.now_usec);
        if (round.must_poll || !list_is_empty(&x->deferred))
                start_round_at(x, usec_add(x->round_usec, POLL_USEC));
        broker_settle(x->broker);
}

void slots_wake(struct slots *x) {
        if (x && may_act(x))
                start_round_at(x, x->round_usec);
}

void slots_settle(struct slots *x) {
        uint64_t metadata_index;

        if (!x || !group_limits_are_used(x->shard->state) || !may_act(x))
                return;
        metadata_index = broker_metadata_state(x->broker)->index;
        if (x->seen_index == x->shard->state->index && x->seen_metadata_index == metadata_index)
                return;
        start_round_at(x, x->round_usec);
        if (x->timer_usec > x->round_usec)
                return;
        x->seen_index = x->shard->state->index;
        x->seen_metadata_index = metadata_index;
}

/* Lets @d wait for the slots of the scope, if that has a limit. */
static void deferred_add(struct deferred *d, struct slots *x, const char *scope) {
        const struct group_rules limits = slots_limits(broker_metadata_state(x->broker), scope);
        const struct group_pool *p = group_pool_find(&x->shard->state->groups, scope);

        if (limits.concurrency == 0 && limits.rate == 0)
                return;
        if (!p || !pool_has_limit(p, &limits, SLOT_CONCURRENCY) ||
            !pool_has_limit(p, &limits, SLOT_RATE))
                settings_log(x->broker, x->shard, scope);
        memcpy(d->scopes[d->n_scopes++], scope, strnlen(scope, TOPIC_NAME_MAX));
}

bool slots_await(struct request *r,
                 struct shard *s,
                 const char *group,
                 const char *queue,
                 void (*handler)(struct request *r)) {
        struct deferred wanted = { .request = r, .handler = handler }, *d;
        struct slots *x = s->slots;

        if (r->awaited & AWAITED_SLOTS || !x || !may_act(x))
                return false;
        deferred_add(&wanted, x, group);
        deferred_add(&wanted, x, queue);
        if (wanted.n_scopes == 0)
                return false;
        /* If an allocation fails, the request continues without waiting. */
        start_round_at(x, x->round_usec);
        d = x->timer_usec != USEC_INFINITY ? mem_dup(&wanted, sizeof(wanted)) : NULL;
        if (!d)
                return false;
        r->awaited |= AWAITED_SLOTS;
        d->deadline_usec = usec_add(io_now(s->io), AWAIT_USEC);
        list_append(&x->deferred, &d->link);
        return true;
}

int slots_new(struct broker *b, struct shard *s, struct slots **ret) {
        struct slots *x = new0(struct slots, 1);

        if (!x)
                return -ENOMEM;
        x->broker = b;
        x->shard = s;
        x->timer = (struct io_timer){ .on_timer = on_timer, .userdata = x };
        x->timer_usec = USEC_INFINITY;
        x->call.on_done = on_called;
        list_init(&x->deferred);
        *ret = x;
        return 0;
}

struct slots *slots_free(struct slots *x) {
        struct deferred *d;

        if (!x)
                return NULL;
        while ((d = list_pop(&x->deferred, struct deferred, link))) {
                request_fail_of(d->request,
                                x->shard->number,
                                DRMQ_ERROR_NOT_LEADER,
                                "This node no longer leads the shard");
                mem_free(d);
        }
        io_timer_cancel(x->broker->io, &x->timer);
        node_call_cancel(&x->call);
        if (x->is_proposing)
                list_remove(&x->waiter.link);
        return mem_free(x);
}

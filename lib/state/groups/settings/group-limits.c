/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of group-limits.h. */
#include "state/groups/settings/group-limits.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "base/queue-scope.h"
#include "state/groups/group-internal.h"
#include "state/operation.h"
#include "state/groups/timer-clock.h"

#define N_RULES (offsetof(struct group_rules, fair) / sizeof(uint32_t))
#define RATE_SLOTS_MAX UINT64_C(4096)

static const struct group_rules no_rules;

/* Returns NULL unless the group has such a pool, with a rate or a concurrency. */
static struct group_pool *limiting_pool(const struct group *g, enum pool_kind kind) {
        struct group_pool *p = g->limits.places[kind].pool;

        return p && (p->rules.rate > 0 || p->rules.concurrency > 0) ? p : NULL;
}

/* ---- The token bucket ---- */

/* A pool's credit is the fill level of its bucket. It is counted in fractions of a token, so that each millisecond adds
 * a whole number. Leasing a message takes one token. */

static uint64_t token_cost(const struct group_rules *r) {
        return (uint64_t) r->period_ms * r->total_weight;
}

static uint64_t gain_per_ms(const struct group_rules *r) {
        return (uint64_t) r->rate * r->weight;
}

/* I2 */
static uint64_t capacity(const struct group_rules *r) {
        return token_cost(r) + GROUP_BURST_MS * gain_per_ms(r);
}

/* Returns the capacity of one slot's part of the bucket (I4). That part fills by r->rate in each millisecond. */
static uint64_t slot_capacity(const struct group_rules *r) {
        return r->period_ms + GROUP_BURST_MS * r->rate;
}

static uint32_t rate_n_slots(const struct group_rules *r) {
        return (uint32_t) MIN(slot_capacity(r) / r->period_ms, RATE_SLOTS_MAX);
}

uint32_t group_rules_n_slots(const struct group_rules *r, enum slot_kind kind) {
        if (kind == SLOT_CONCURRENCY)
                return r->concurrency;
        return r->rate == 0 || r->period_ms == 0 ? 0 : rate_n_slots(r);
}

uint32_t group_rules_fill_ms(const struct group_rules *r) {
        return (uint32_t) ((slot_capacity(r) + r->rate - 1) / r->rate);
}

/* The part of the group's bucket that a pool has. */
struct bucket {
        uint64_t cost, gain, capacity;
};

static struct bucket bucket_of(const struct group_pool *p) {
        const struct group_rules *r = &p->rules;
        const uint64_t n = p->slots[SLOT_RATE].n;

        if (!p->slots[SLOT_RATE].is_on)
                return (struct bucket){ token_cost(r), gain_per_ms(r), capacity(r) };
        return (struct bucket){ (uint64_t) r->period_ms * rate_n_slots(r),
                                n * r->rate,
                                n * slot_capacity(r) };
}

/* Returns the fill level after adding @n times @size, up to the bucket's capacity. */
static uint64_t credit_plus(const struct group_pool *p, uint64_t n, uint64_t size) {
        const uint64_t room = bucket_of(p).capacity - p->credit;

        return p->credit + (size == 0 || n > room / size ? room : n * size);
}

static uint64_t credit_at(const struct group_pool *p, int64_t time_ms) {
        return credit_plus(p,
                           time_ms > p->refilled_ms ? (uint64_t) time_ms - (uint64_t) p->refilled_ms
                                                    : 0,
                           bucket_of(p).gain);
}

static void pool_refill(struct group_pool *p, int64_t time_ms) {
        p->credit = credit_at(p, time_ms);
        p->refilled_ms = time_ms;
}

/* Converts the fill level to another rate, so that changing the rate neither grants nor takes a token. */
static uint64_t credit_under(const struct group_pool *p, const struct group_rules *to) {
        const uint64_t cost = token_cost(&p->rules), new_cost = token_cost(to);

        if (cost == 0 || new_cost == 0)
                return new_cost;
        return MIN(MIN(p->credit / cost, capacity(to) / new_cost) * new_cost +
                           p->credit % cost * 1024 / cost * new_cost / 1024,
                   capacity(to));
}

void group_limits_refund(struct group *g, uint64_t n) {
        for (enum pool_kind k = 0; k < _POOL_KIND_MAX; k++) {
                struct group_pool *p = g->limits.places[k].pool;

                if (p)
                        p->credit = credit_plus(p, n, bucket_of(p).cost);
        }
}

/* I3 */
static uint64_t pool_n_slots(const struct group_pool *p) {
        const struct pool_slots *x = p->slots + SLOT_CONCURRENCY;
        const uint64_t n_max = MIN(p->rules.concurrency, x->is_on ? x->n : UINT32_MAX);

        return p->rules.concurrency == 0 ? UINT64_MAX : n_max - MIN(p->n_leased, n_max);
}

static uint64_t pool_n_tokens(const struct group_pool *p, uint64_t credit) {
        return p->rules.rate == 0 ? UINT64_MAX : credit / bucket_of(p).cost;
}

bool group_pool_is_dry(const struct group_pool *p) {
        return pool_n_tokens(p, p->credit) == 0;
}

bool group_pool_has_token(const struct group_pool *p, int64_t now_ms) {
        return pool_n_tokens(p, credit_at(p, now_ms)) > 0;
}

uint64_t group_pool_room(const struct group_pool *p, int64_t now_ms) {
        return p ? MIN(pool_n_slots(p), pool_n_tokens(p, credit_at(p, now_ms))) : UINT64_MAX;
}

enum group_throttle group_throttle_of(const struct group *g, int64_t now_ms) {
        const struct group_pool *p = limiting_pool(g, POOL_OF_GROUP),
                                *t = limiting_pool(g, POOL_OF_TOPIC);

        /* A shard without a token requests no slot of the concurrency. */
        if (t && group_pool_room(t, now_ms) == 0)
                return pool_n_slots(t) == 0 && group_pool_has_token(t, now_ms)
                               ? THROTTLE_TOPIC_CONCURRENCY
                               : THROTTLE_TOPIC_RATE;
        if (p && group_pool_room(p, now_ms) == 0)
                return pool_n_slots(p) == 0 ? THROTTLE_CONCURRENCY : THROTTLE_RATE;
        if (!g->limits.queued_in)
                return THROTTLE_NONE;
        return t && group_pool_is_dry(t) ? THROTTLE_TOPIC_RATE : THROTTLE_RATE;
}

/* ---- The queue ---- */

static int turn_compare(const void *key, const struct map_node *n) {
        const struct group *a = key, *b = CONTAINER_OF(n, struct group, limits.in_queue);

        return CMP(a->limits.turn, b->limits.turn) ?: CMP(a->id, b->id);
}

/* Moves the group to the queue of @p, which may be NULL. */
static void group_set_queued(struct group *g, struct group_pool *p) {
        if (g->limits.queued_in == p)
                return;
        if (g->limits.queued_in)
                map_remove(&g->limits.queued_in->queue, &g->limits.in_queue);
        g->limits.queued_in = p;
        if (!p)
                return;
        g->limits.turn = MIN(g->limits.turn, p->n_turns); /* it may be from the other pool */
        (void) map_insert(&p->queue, g, &g->limits.in_queue, NULL); /* ids are unique */
        list_remove(&g->hungry);                                    /* I1 */
        if (list_is_empty(&p->busy))
                list_append(&g->groups->pools.busy, &p->busy);
}

/* A group is touched whenever it loses a lease, so it is enough to count it then. */
static void place_count(struct pool_place *x) {
        x->pool->n_leased += x->group->n_leased - x->n_counted;
        x->n_counted = x->group->n_leased;
}

uint64_t group_limits_room(const struct group *g, int64_t now_ms) {
        return MIN(group_pool_room(limiting_pool(g, POOL_OF_GROUP), now_ms),
                   group_pool_room(limiting_pool(g, POOL_OF_TOPIC), now_ms));
}

bool group_limits_are_ahead(const struct group *g, int64_t now_ms) {
        for (enum pool_kind k = 0; k < _POOL_KIND_MAX; k++) {
                const struct group_pool *p = limiting_pool(g, k);

                if (p && p->rules.rate > 0 && p->refilled_ms > now_ms)
                        return true;
        }
        return false;
}

void group_limits_spend(struct group *g, uint64_t n, int64_t now_ms) {
        for (enum pool_kind k = 0; k < _POOL_KIND_MAX; k++) {
                struct group_pool *p = limiting_pool(g, k);

                if (!p)
                        continue;
                pool_refill(p, now_ms);
                p->credit -= n * bucket_of(p).cost;
                p->notes.n_spent += n;
                place_count(g->limits.places + k);
        }
}

bool group_limits_defer(struct group *g) {
        struct group_pool *p = limiting_pool(g, POOL_OF_GROUP) ?: limiting_pool(g, POOL_OF_TOPIC);

        group_set_queued(g, p && group_is_served(g) && !list_is_empty(&g->turns) ? p : NULL);
        if (!p)
                return false;
        for (enum pool_kind k = 0; k < _POOL_KIND_MAX; k++)
                if (limiting_pool(g, k))
                        place_count(g->limits.places + k);
        g->limits.was_denied |= g->limits.queued_in && group_limits_room(g, /* now_ms= */ 0) == 0;
        return true;
}

static int pool_serve(struct groups *gs,
                      struct group_pool *p,
                      int (*serve)(struct groups *gs, struct group *g, uint64_t n_max)) {
        const int64_t now_ms = p->refilled_ms;
        const struct map_node *passed = NULL; /* the last group whose topic has no room */

        for (;;) {
                uint64_t n = group_pool_room(p, now_ms);
                struct map_node *first = passed ? map_next(passed) : map_first(&p->queue);
                struct group *g;
                uint64_t n_before;
                int r = 0;

                if (n == 0 || !first)
                        return 0;
                g = CONTAINER_OF(first, struct group, limits.in_queue);
                group_limits_spend(g, /* n= */ 0, now_ms); /* refills the pool of its topic */
                n = group_limits_room(g, now_ms);
                if (n == 0) {
                        passed = first;
                        continue;
                }
                n_before = g->n_leased;
                /* One member gets only its part, so that the first large window does not take all. */
                if (!list_is_empty(&g->turns))
                        r = serve(
                                gs, g, MAX(n / p->queue.n_nodes / g->members.n_nodes, UINT64_C(1)));
                group_set_queued(g, NULL);
                if (r < 0)
                        return r;
                if (r == 0)
                        continue;
                group_limits_spend(g, g->n_leased - n_before, now_ms);
                g->limits.turn = ++p->n_turns;
                (void) group_limits_defer(g);
        }
}

/* A pool that is at its concurrency needs no tick, because the end of a lease is an entry. */
static int64_t pool_token_ms(const struct group_pool *p) {
        const uint64_t cost = bucket_of(p).cost, gain = bucket_of(p).gain;
        uint64_t wait_ms;

        if (gain == 0 || pool_n_slots(p) == 0)
                return INT64_MAX;
        wait_ms = (cost - MIN(p->credit, cost) + gain - 1) / gain;
        return MIN(p->refilled_ms, (int64_t) OFFSET_MAX) + MAX((int64_t) wait_ms, GROUP_TICK_MS);
}

/* If the pool has room, the groups in its queue wait for their topics. */
static int64_t pool_due_ms(const struct group_pool *p) {
        int64_t due_ms = INT64_MAX;

        if (p->queue.n_nodes > 0 && group_pool_room(p, p->refilled_ms) == 0)
                return pool_token_ms(p);
        MAP_FOREACH(&p->queue, n) {
                const struct group *g = CONTAINER_OF(n, struct group, limits.in_queue);

                due_ms = MIN(due_ms, pool_token_ms(limiting_pool(g, POOL_OF_TOPIC) ?: p));
        }
        return due_ms;
}

int group_pools_serve(struct groups *gs,
                      int64_t time_ms,
                      int (*serve)(struct groups *gs, struct group *g, uint64_t n_max)) {
        gs->pools.due_ms = INT64_MAX;
        LIST_FOREACH(&gs->pools.busy, p, struct group_pool, busy) {
                int r;

                if (p->queue.n_nodes > 0)
                        pool_refill(p, time_ms);
                r = pool_serve(gs, p, serve);
                if (r < 0)
                        return r;
                gs->pools.due_ms = MIN(gs->pools.due_ms, pool_due_ms(p));
                if (p->queue.n_nodes == 0)
                        list_remove(&p->busy);
        }
        return 0;
}

/* ---- Pools and their groups ---- */

static int name_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct group_pool, by_name)->name);
}

struct group_pool *group_pool_find(const struct groups *gs, const char *name) {
        struct map_node *n = map_find(&gs->pools.by_name, name);

        return n ? CONTAINER_OF(n, struct group_pool, by_name) : NULL;
}

struct named_key {
        const char *name;
        uint64_t id;
};

static int named_compare(const void *key, const struct map_node *n) {
        const struct group *g = CONTAINER_OF(n, struct group, limits.in_named);
        const struct named_key *k = key;

        return strcmp(k->name, g->name) ?: CMP(k->id, g->id);
}

struct group *group_next_named(const struct groups *gs, const char *name, uint64_t id) {
        struct map_node *n = map_find_ge(&gs->pools.named, &(struct named_key){ name, id });
        struct group *g = n ? CONTAINER_OF(n, struct group, limits.in_named) : NULL;

        return g && streq(g->name, name) ? g : NULL;
}

static const struct group_rules *rules_of(const struct group *g, enum pool_kind kind) {
        return g->limits.places[kind].pool ? &g->limits.places[kind].pool->rules : &no_rules;
}

const struct group_rules *group_rules_of(const struct group *g) {
        return rules_of(g, POOL_OF_GROUP);
}

bool group_has_concurrency(const struct group *g) {
        return group_rules_of(g)->concurrency > 0 || rules_of(g, POOL_OF_TOPIC)->concurrency > 0;
}

bool group_has_breaker(const struct group *g) {
        const uint32_t breaker = group_rules_of(g)->breaker;

        if (g->queue.lease_ms > 0)
                return false;
        return breaker == 0 ? !(g->flags & GROUP_NO_BREAKER) : breaker == BREAKER_ON;
}

void group_limits_impose(struct group *g) {
        const struct group_rules *r = group_rules_of(g);

        g->settings.lease_ms = r->lease_ms ?: g->settings.lease_ms;
        g->settings.tries = r->tries ?: g->settings.tries;
        g->settings.backoff_min_ms = r->backoff_min_ms ?: g->settings.backoff_min_ms;
        g->settings.backoff_max_ms = r->backoff_max_ms ?: g->settings.backoff_max_ms;
        g->limits.per_key = g->queue.is_fifo ? 1 : r->per_key;
        g->limits.is_fair = (rules_of(g, POOL_OF_TOPIC)->fair ?: r->fair) == FAIR_ON;
        if (g->queue.lease_ms > 0)
                g->settings = (struct group_settings){ .lease_ms = g->queue.lease_ms,
                                                       .tries = g->queue.tries,
                                                       .backoff_min_ms = g->queue.lease_ms,
                                                       .backoff_max_ms = g->queue.lease_ms };
}

/* Returns the settings that the rules have imposed to their defaults. */
static void group_release(struct group *g) {
        const struct group_rules *r = group_rules_of(g);

        if (r->lease_ms > 0)
                g->settings.lease_ms = GROUP_LEASE_MS_DEFAULT;
        if (r->tries > 0)
                g->settings.tries = GROUP_TRIES_DEFAULT;
        if (r->backoff_min_ms > 0)
                g->settings.backoff_min_ms = GROUP_BACKOFF_MIN_MS_DEFAULT;
        if (r->backoff_max_ms > 0)
                g->settings.backoff_max_ms = GROUP_BACKOFF_MAX_MS_DEFAULT;
        g->limits.per_key = 0;
}

static void pool_add(struct group_pool *p, struct group *g, enum pool_kind kind) {
        struct pool_place *x = g->limits.places + kind;
        struct list *next = &p->places;

        while (next->prev != &p->places &&
               CONTAINER_OF(next->prev, struct pool_place, in_pool)->group->id > g->id)
                next = next->prev;
        *x = (struct pool_place){ .group = g, .pool = p };
        list_append(next, &x->in_pool);
        group_limits_impose(g);
        place_count(x);
}

static void place_leave(struct pool_place *x) {
        if (!x->pool)
                return;
        group_set_queued(x->group, NULL);
        x->group->limits.turn = 0;
        list_remove(&x->in_pool);
        x->pool->n_leased -= x->n_counted;
        x->pool = NULL;
}

void group_limits_attach(struct group *g) {
        struct group_pool *p = group_pool_find(g->groups, g->name);

        g->groups->pools.n_changes++;
        (void) map_insert(&g->groups->pools.named,
                          &(struct named_key){ g->name, g->id },
                          &g->limits.in_named,
                          NULL);
        if (p)
                pool_add(p, g, POOL_OF_GROUP);
}

void group_note_pause(struct group *g) {
        g->groups->pools.n_changes++;
        g->groups->pools.has_had_pauses |= g->pause == GROUP_PAUSED;
}

void group_limits_detach(struct group *g) {
        g->groups->pools.n_changes++;
        map_remove(&g->groups->pools.named, &g->limits.in_named);
        for (enum pool_kind k = 0; k < _POOL_KIND_MAX; k++)
                place_leave(g->limits.places + k);
}

/* Takes *@name on success. */
static struct group_pool *pool_new(struct groups *gs, char **name) {
        struct group_pool *p = new0(struct group_pool, 1);

        if (!p)
                return NULL;
        p->name = TAKE_PTR(*name);
        list_init(&p->busy);
        list_init(&p->places);
        map_init(&p->queue, turn_compare);
        (void) map_insert(&gs->pools.by_name, p->name, &p->by_name, NULL); /* the caller looked */
        return p;
}

static void pool_free(struct group_pools *ps, struct group_pool *p) {
        map_remove(&ps->by_name, &p->by_name);
        LIST_FOREACH(&p->places, x, struct pool_place, in_pool)
                place_leave(x);
        list_remove(&p->busy);
        mem_free(p->name);
        mem_free(p);
}

/* The parent gets what is left after the child's part, so the two add up to @whole. Each gets at least 1. */
static uint32_t part_of(uint32_t whole, uint64_t n_going, uint64_t n, bool is_child) {
        const uint32_t of_child = whole < 2 ? 0 : (uint32_t) (1 + (whole - 2) * n_going / n);

        return whole == 0 ? 0 : MAX(is_child ? of_child : whole - of_child, 1u);
}

/* I4 of group-slots.h. Shard 0 can have granted at most the version after the pool's. */
static void slots_divide(struct pool_slots *x, uint64_t n_leased_going, bool is_child) {
        x->n = is_child ? 0 : x->n - (uint32_t) MIN((uint64_t) x->n, n_leased_going);
        x->version = is_child ? 0 : x->version + 2;
}

void group_pools_divide(struct groups *gs,
                        bool is_child,
                        bool (*goes)(const void *userdata, uint64_t partition_id),
                        const void *userdata) {
        MAP_FOREACH(&gs->pools.by_name, i) {
                struct group_pool *p = CONTAINER_OF(i, struct group_pool, by_name);
                struct group_rules rules = p->rules;
                uint64_t n = 0, n_going = 0, n_leased_going = 0;

                LIST_FOREACH(&p->places, x, struct pool_place, in_pool) {
                        const struct group *g = x->group;

                        n++;
                        n_going += goes(userdata, g->partition->id);
                        n_leased_going += goes(userdata, g->partition->id) ? g->n_leased : 0;
                }
                if (p->slots[SLOT_CONCURRENCY].is_on)
                        slots_divide(p->slots + SLOT_CONCURRENCY, n_leased_going, is_child);
                if (p->slots[SLOT_RATE].is_on && is_child) {
                        p->slots[SLOT_RATE] = (struct pool_slots){ .is_on = true };
                        p->credit = 0;
                }
                if (n_going == 0 || n_going == n)
                        continue;

                gs->pools.n_changes++;
                if (!p->slots[SLOT_CONCURRENCY].is_on)
                        rules.concurrency = p->rules.concurrency =
                                part_of(rules.concurrency, n_going, n, is_child);
                if (p->slots[SLOT_RATE].is_on)
                        continue;

                /* A weight of 1 cannot be divided. */
                while (rules.rate > 0 && rules.weight < n &&
                       rules.total_weight <= GROUP_WEIGHT_MAX / 2) {
                        rules.weight *= 2;
                        rules.total_weight *= 2;
                }
                rules.weight = part_of(rules.weight, n_going, n, is_child);
                p->credit = is_child ? 0 : credit_under(p, &rules);
                p->rules = rules;
        }
}

void group_pools_init(struct group_pools *ps) {
        map_init(&ps->by_name, name_compare);
        map_init(&ps->named, named_compare);
        list_init(&ps->busy);
        ps->due_ms = INT64_MAX;
}

void group_pools_done(struct group_pools *ps) {
        MAP_FOREACH(&ps->by_name, n)
                pool_free(ps, CONTAINER_OF(n, struct group_pool, by_name));
}

static void pool_attach_groups(struct groups *gs, struct group_pool *p) {
        for (struct group *g = group_next_named(gs, p->name, 0); g;
             g = group_next_named(gs, p->name, g->id + 1))
                pool_add(p, g, POOL_OF_GROUP);
}

/* ---- The operation ---- */

static void write_rules(struct byte_writer *w, const char *group, const struct group_rules *rules) {
        uint32_t values[N_RULES];

        memcpy(values, rules, sizeof(values));
        byte_writer_string(w, group);
        for (size_t i = 0; i < N_RULES; i++)
                byte_writer_uleb(w, values[i]);
}

bool group_rules_read(struct byte_reader *b, struct group_rules *ret) {
        uint32_t values[N_RULES];
        bool fits = true;

        for (size_t i = 0; i < N_RULES; i++) {
                const uint64_t v = byte_reader_uleb(b);

                fits = fits && v <= UINT32_MAX;
                values[i] = (uint32_t) v;
        }
        memcpy(ret, values, sizeof(values));
        ret->fair = 0;
        if (b->failed || !fits || ret->lease_ms > GROUP_LEASE_MS_MAX || ret->breaker > BREAKER_OFF)
                return false;
        if (ret->rate == 0)
                return ret->period_ms == 0 && ret->weight == 0 && ret->total_weight == 0;
        return ret->rate <= GROUP_RATE_MAX && ret->period_ms > 0 &&
               ret->period_ms <= GROUP_PERIOD_MS_MAX && ret->weight > 0 &&
               ret->weight <= ret->total_weight && ret->total_weight <= GROUP_WEIGHT_MAX;
}

void group_write_limits(struct byte_writer *w, const char *group, const struct group_rules *rules) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, rules->fair > 0 ? GROUP_OP_FAIR_LIMITS : GROUP_OP_LIMITS);
        if (rules->fair > 0)
                byte_writer_u8(w, (uint8_t) rules->fair);
        write_rules(w, group, rules);
}

void group_write_bind(struct byte_writer *w, const char *scope, uint64_t partition_id) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_BIND);
        byte_writer_string(w, scope);
        byte_writer_uleb(w, partition_id);
}

/* Returns the group, or NULL if nothing has changed. */
static struct group *pool_bind(struct groups *gs, struct group_pool *p, uint64_t partition_id) {
        char name[SCOPE_SIZE];
        struct group *g = p && scope_topic(p->name)
                                  ? groups_find(gs, partition_id, scope_group(p->name, name))
                                  : NULL;

        if (!g || g->limits.places[POOL_OF_TOPIC].pool)
                return NULL;
        pool_add(p, g, POOL_OF_TOPIC);
        return g;
}

int group_apply_bind(struct state *s, struct operation *op) {
        struct group *g = pool_bind(&s->groups, group_pool_find(&s->groups, op->group), op->id);

        if (g)
                group_touch(&s->groups, g);
        return g ? GROUP_DONE : GROUP_STALE;
}

/* The slots of another rate have another size, so the pool drops them. The GROUP_OP_SLOTS that follows gives up the
 * bucket that this leaves. */
static void rate_change(struct group_pool *p, const struct group_rules *to) {
        struct pool_slots *x = p->slots + SLOT_RATE;

        if (x->is_on && to->rate == p->rules.rate && to->period_ms == p->rules.period_ms)
                return;
        if (x->is_on) {
                const uint64_t credit = x->n > 0 ? p->credit / x->n : slot_capacity(&p->rules);

                p->rules.weight = p->rules.total_weight = 1;
                p->credit = credit;
        }
        p->credit = credit_under(p, to);
        *x = (struct pool_slots){ .version = to->rate > 0 ? x->version : 0 };
        p->full_ms =
                to->rate == 0
                        ? 0
                        : MIN(p->full_ms,
                              MIN(p->refilled_ms, (int64_t) OFFSET_MAX) + group_rules_fill_ms(to));
}

int group_limits_apply(struct state *s, struct operation *op) {
        struct groups *gs = &s->groups;
        struct group_rules rules;
        struct group_pool *p;

        if (!group_rules_read(op->rest, &rules) || op->flag > FAIR_OFF)
                return -EBADMSG;
        rules.fair = (uint32_t) op->flag;
        p = group_pool_find(gs, op->group);
        if (!p) {
                p = pool_new(gs, &op->group);
                if (!p)
                        return -ENOMEM;
                pool_attach_groups(gs, p);
        }

        gs->pools.n_changes++;
        LIST_FOREACH(&p->places, x, struct pool_place, in_pool) {
                group_release(x->group);
                group_touch(gs, x->group);
        }
        pool_refill(p, timer_clock_ms(s));
        rate_change(p, &rules);
        p->rules = rules;
        if (rules.concurrency == 0)
                p->slots[SLOT_CONCURRENCY] = (struct pool_slots){};
        LIST_FOREACH(&p->places, x, struct pool_place, in_pool)
                group_limits_impose(x->group);
        if (memcmp(&rules, &no_rules, sizeof(rules)) == 0)
                pool_free(&gs->pools, p);
        return 0;
}

void group_write_slots(struct byte_writer *w,
                       const char *group,
                       enum slot_kind kind,
                       uint64_t version,
                       uint32_t n,
                       uint32_t wait_ms) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_SLOTS);
        byte_writer_string(w, group);
        byte_writer_u8(w, (uint8_t) kind);
        byte_writer_uleb(w, version);
        byte_writer_uleb(w, n);
        byte_writer_uleb(w, wait_ms);
}

/* Records the time at which the slots that the pool releases will be full again. @credit is the fill level of each. */
static void rate_give_up(struct group_pool *p, uint64_t credit) {
        const uint64_t room = slot_capacity(&p->rules) - MIN(credit, slot_capacity(&p->rules));

        p->full_ms = MAX(p->full_ms,
                         MIN(p->refilled_ms, (int64_t) OFFSET_MAX) +
                                 (int64_t) ((room + p->rules.rate - 1) / p->rules.rate));
}

/* Adjusts the fill level to @n slots (I5 of group-slots.h). A pool that had no slots so far empties its bucket first. */
static void rate_resize(struct group_pool *p, uint32_t n, uint64_t wait_ms, int64_t time_ms) {
        const struct pool_slots *x = p->slots + SLOT_RATE;
        const uint64_t full = slot_capacity(&p->rules);

        pool_refill(p, time_ms);
        if (!x->is_on) {
                rate_give_up(p, p->credit / p->rules.total_weight);
                p->credit = 0;
        }
        if (n < x->n) {
                rate_give_up(p, p->credit / x->n);
                p->credit = p->credit / x->n * n;
                return;
        }
        if (p->full_ms > time_ms)
                wait_ms = MAX(wait_ms, (uint64_t) p->full_ms - (uint64_t) time_ms);
        if (BUG(SLOTS_REFILL))
                wait_ms = 0;
        if (wait_ms < group_rules_fill_ms(&p->rules))
                p->credit += (n - x->n) * (full - wait_ms * p->rules.rate);
}

static bool slots_are_valid(uint64_t kind, uint64_t version, uint64_t n) {
        return kind < _SLOT_KIND_MAX && version <= OFFSET_MAX &&
               n <= (kind == SLOT_RATE ? RATE_SLOTS_MAX : UINT32_MAX);
}

int group_slots_apply(struct state *s, struct operation *op) {
        struct group_pool *p = group_pool_find(&s->groups, op->group);
        struct pool_slots next;

        if (!slots_are_valid(op->kind, op->index, op->number))
                return -EBADMSG;
        if (!p || group_rules_n_slots(&p->rules, op->kind) == 0)
                return GROUP_UNKNOWN;
        next = p->slots[op->kind];
        next.is_on = true;
        if (op->index > next.version ||
            (op->index == next.version && op->number < next.n)) /* I2 of group-slots.h */
                next = (struct pool_slots){ true, (uint32_t) op->number, op->index };
        if (op->kind == SLOT_RATE) {
                next.n = MIN(next.n, group_rules_n_slots(&p->rules, SLOT_RATE));
                rate_resize(p, next.n, op->duration_ms, timer_clock_ms(s));
        }
        p->slots[op->kind] = next;
        return GROUP_DONE;
}

/* ---- The checkpoint sections ---- */

static size_t count_slotted(const struct state *s) {
        size_t n = 0;

        MAP_FOREACH(&s->groups.pools.by_name, i)
                for (enum slot_kind k = 0; k < _SLOT_KIND_MAX; k++)
                        n += CONTAINER_OF(i, struct group_pool, by_name)->slots[k].is_on;
        return n;
}

bool group_slots_are_used(const struct state *s) {
        return count_slotted(s) > 0;
}

static void encode_slots(const struct group_pool *p, enum slot_kind kind, struct byte_writer *w) {
        byte_writer_string(w, p->name);
        byte_writer_u8(w, (uint8_t) kind);
        byte_writer_uleb(w, p->slots[kind].version);
        byte_writer_uleb(w, p->slots[kind].n);
        if (kind != SLOT_RATE)
                return;
        byte_writer_uleb(w, p->credit);
        byte_writer_le64(w, (uint64_t) p->full_ms);
}

void group_slots_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, count_slotted(s));
        MAP_FOREACH(&s->groups.pools.by_name, i) {
                const struct group_pool *p = CONTAINER_OF(i, struct group_pool, by_name);

                for (enum slot_kind k = 0; k < _SLOT_KIND_MAX; k++)
                        if (p->slots[k].is_on)
                                encode_slots(p, k, w);
        }
}

static void pools_find_due(struct group_pools *ps) {
        ps->due_ms = INT64_MAX;
        LIST_FOREACH(&ps->busy, p, struct group_pool, busy)
                ps->due_ms = MIN(ps->due_ms, pool_due_ms(p));
}

static int decode_slots(struct groups *gs, struct byte_reader *b) {
        _cleanup_(mem_freep) char *name = byte_reader_string(b, TOPIC_NAME_MAX);
        const uint8_t kind = byte_reader_u8(b);
        const uint64_t version = byte_reader_uleb(b), n = byte_reader_uleb(b);
        struct group_pool *p;

        if (b->failed)
                return byte_reader_result(b);
        p = group_pool_find(gs, name);
        if (!p || !slots_are_valid(kind, version, n) || group_rules_n_slots(&p->rules, kind) == 0)
                return -EBADMSG;
        p->slots[kind] = (struct pool_slots){ true, (uint32_t) n, version };
        if (kind != SLOT_RATE)
                return 0;
        p->credit = byte_reader_uleb(b);
        p->full_ms = (int64_t) byte_reader_le64(b);
        return b->failed || p->credit > bucket_of(p).capacity ? -EBADMSG : 0;
}

int group_slots_decode(struct state *s, struct byte_reader *b) {
        const uint64_t n = byte_reader_uleb(b);
        int r = 0;

        for (uint64_t i = 0; r >= 0 && i < n; i++)
                r = decode_slots(&s->groups, b);
        pools_find_due(&s->groups.pools);
        return r < 0 ? r : count_slotted(s) == n ? 0 : -EBADMSG;
}

bool group_limits_are_used(const struct state *s) {
        return s->groups.pools.by_name.n_nodes > 0;
}

static void encode_place(const struct pool_place *x, struct byte_writer *w) {
        byte_writer_uleb(w, x->group->limits.turn);
        byte_writer_u8(w, x->group->limits.queued_in == x->pool);
}

/* Returns whether it is valid. */
static bool decode_place(struct group *g, enum pool_kind kind, struct byte_reader *b) {
        const uint64_t turn = byte_reader_uleb(b);
        const uint8_t is_queued = byte_reader_u8(b);

        if (g->limits.queued_in)
                return !is_queued;
        g->limits.turn = turn;
        group_set_queued(g, is_queued ? limiting_pool(g, kind) : NULL);
        return is_queued <= (g->pause == GROUP_RUNS && limiting_pool(g, kind));
}

void group_limits_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->groups.pools.by_name.n_nodes);
        MAP_FOREACH(&s->groups.pools.by_name, n) {
                const struct group_pool *p = CONTAINER_OF(n, struct group_pool, by_name);

                write_rules(w, p->name, &p->rules);
                byte_writer_uleb(w, p->slots[SLOT_RATE].is_on ? 0 : p->credit);
                byte_writer_le64(w, (uint64_t) p->refilled_ms);
                byte_writer_uleb(w, p->n_turns);
        }
        MAP_FOREACH(&s->groups.by_id, n) {
                const struct group *g = CONTAINER_OF(n, struct group, by_id);

                if (g->limits.places[POOL_OF_GROUP].pool)
                        encode_place(g->limits.places + POOL_OF_GROUP, w);
        }
}

static int decode_pool(struct groups *gs, struct byte_reader *b) {
        _cleanup_(mem_freep) char *name = byte_reader_string(b, TOPIC_NAME_MAX);
        struct group_rules rules;
        struct group_pool *p;

        if (!group_rules_read(b, &rules))
                return b->failed ? byte_reader_result(b) : -EBADMSG;
        if (group_pool_find(gs, name))
                return -EBADMSG;
        p = pool_new(gs, &name);
        if (!p)
                return -ENOMEM;
        p->rules = rules;
        pool_attach_groups(gs, p);
        p->credit = byte_reader_uleb(b);
        p->refilled_ms = (int64_t) byte_reader_le64(b);
        p->n_turns = byte_reader_uleb(b);
        return b->failed || p->credit > capacity(&rules) ? -EBADMSG : 0;
}

int group_limits_decode(struct state *s, struct byte_reader *b) {
        struct groups *gs = &s->groups;

        for (uint64_t n = byte_reader_uleb(b); n > 0; n--) {
                const int r = decode_pool(gs, b);

                if (r < 0)
                        return r;
        }
        MAP_FOREACH(&gs->by_id, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_id);

                if (g->limits.places[POOL_OF_GROUP].pool && !decode_place(g, POOL_OF_GROUP, b))
                        return -EBADMSG;
        }
        pools_find_due(&gs->pools);
        return 0;
}

bool queue_limits_are_used(const struct state *s) {
        MAP_FOREACH(&s->groups.pools.by_name, n) {
                const struct group_pool *p = CONTAINER_OF(n, struct group_pool, by_name);

                if (p->rules.fair > 0 || scope_topic(p->name))
                        return true;
        }
        return false;
}

void queue_limits_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->groups.pools.by_name, n) {
                const struct group_pool *p = CONTAINER_OF(n, struct group_pool, by_name);

                byte_writer_u8(w, (uint8_t) p->rules.fair);
                LIST_FOREACH(&p->places, x, struct pool_place, in_pool)
                        if (x == x->group->limits.places + POOL_OF_TOPIC) {
                                byte_writer_uleb(w, x->group->id);
                                encode_place(x, w);
                        }
                byte_writer_uleb(w, 0);
        }
}

int queue_limits_decode(struct state *s, struct byte_reader *b) {
        struct groups *gs = &s->groups;

        MAP_FOREACH(&gs->pools.by_name, n) {
                struct group_pool *p = CONTAINER_OF(n, struct group_pool, by_name);

                p->rules.fair = byte_reader_u8(b);
                if (p->rules.fair > FAIR_OFF)
                        return -EBADMSG;
                LIST_FOREACH(&p->places, x, struct pool_place, in_pool)
                        group_limits_impose(x->group);
                for (uint64_t id; (id = byte_reader_uleb(b)) != 0;) {
                        struct group *g = groups_find_id(gs, id);

                        if (!g || pool_bind(gs, p, g->partition->id) != g ||
                            !decode_place(g, POOL_OF_TOPIC, b))
                                return -EBADMSG;
                }
        }
        pools_find_due(&gs->pools);
        return 0;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/group-sums.h"

#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/groups/ages.h"
#include "drmqd/core/groups/awaited.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/groups/idle.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/group-starts.h"
#include "drmqd/core/service/groups/workers.h"
#include "drmqd/core/service/receivers.h"
#include "drmqd/core/shard/lag.h"
#include "state/groups/dead-letter.h"
#include "state/groups/dispatch/group-keys.h"

#define RESTARTS_MAX 3u
#define WAITING_MAX 64u
#define RANK_IN_USE ((uint64_t) INT64_MAX)
/* Lease groups that were used within this time rank alike, so that their counters keep their series. */
#define IN_USE_MS INT64_C(600000)
/* Of finding a series, and of finding an age. */
#define SERIES_COST 3u
#define AGE_COST 12u

enum pass { PASS_CHOOSE, PASS_ADD, PASS_DONE };

struct group_scrape {
        struct group_sums sums;
        struct broker *broker;
        bool has_failed;
        uint64_t leaderships; /* I2 */
        unsigned n_restarts;

        enum pass pass;
        uint64_t shard_number; /* 0 stands for the ordered groups */
        struct group_cursor cursor;
        uint64_t awaited_id; /* the next partition for walk_awaited(); UINT64_MAX: none */
        struct shard *shard;               /* during one event, as are the next two */
        const struct partition *partition; /* NULL if it has no message */
        const struct topic_partition *place;
        uint64_t partition_id; /* of those two */
        /* The groups without a series need only the age of the lowest offset of each partition. */
        uint64_t lowest_id, lowest_offset;

        struct io_timer timer;
        group_sums_fn *respond;
        struct request *waiting[WAITING_MAX];
        size_t n_waiting;
};

/* ---- Series ---- */

struct series_key {
        const char *group, *topic;
};

static int series_compare(const void *key, const struct map_node *n) {
        const struct group_series *s = CONTAINER_OF(n, struct group_series, by_names);
        const struct series_key *k = key;

        return strcmp(k->group, s->group) ?: strcmp(k->topic, s->topic);
}

static struct group_series *series_of(struct series_table *t, struct series_key key) {
        struct map_node *n = map_find(&t->by_names, &key);

        return n ? CONTAINER_OF(n, struct group_series, by_names) : &t->others;
}

static void series_free(struct series_table *t, struct group_series *s) {
        heap_remove(&t->by_rank, &s->by_rank);
        map_remove(&t->by_names, &s->by_names);
        worker_set_done(&s->workers);
        mem_free(s);
}

static void table_clear(struct series_table *t) {
        MAP_FOREACH(&t->by_names, n)
                series_free(t, CONTAINER_OF(n, struct group_series, by_names));
        heap_done(&t->by_rank);
        *t = (struct series_table){};
        map_init(&t->by_names, series_compare);
        heap_init(&t->by_rank);
}

/* Gives the pair a series if it ranks above the lowest one. Returns the cost. */
static unsigned
choose(struct group_scrape *x, struct series_table *t, struct series_key key, uint64_t rank) {
        const bool is_full = t->by_names.n_nodes == METRICS_GROUPS_MAX;
        struct group_series *s;

        if (x->has_failed || (is_full && rank <= t->by_rank.first_priority))
                return 1;
        s = series_of(t, key);
        if (s == &t->others) {
                const size_t group_size = strlen(key.group) + 1, topic_size = strlen(key.topic) + 1;

                if (is_full)
                        series_free(
                                t,
                                CONTAINER_OF(heap_peek(&t->by_rank), struct group_series, by_rank));
                s = mem_alloc0(sizeof(*s) + group_size + topic_size);
                x->has_failed = !s;
                if (!s)
                        return 1;
                s->group = memcpy(s + 1, key.group, group_size);
                s->topic = memcpy(s->group + group_size, key.topic, topic_size);
                (void) map_insert(&t->by_names, &key, &s->by_names, NULL);
        } else if (rank <= s->by_rank.priority)
                return SERIES_COST;
        heap_remove(&t->by_rank, &s->by_rank);
        x->has_failed = heap_push(&t->by_rank, &s->by_rank, rank) < 0;
        return 3 * SERIES_COST;
}

static void add_due(struct group_series *s, uint64_t n, uint64_t age_ms) {
        s->has_due = true;
        s->values[VALUE_DUE] += n;
        s->values[VALUE_OLDEST_DUE] = MAX(s->values[VALUE_OLDEST_DUE], age_ms / 1000);
}

/* ---- Lease groups and committed offsets ---- */

static void
add_group(struct group_series *s, const struct shard *shard, struct group *g, bool is_idle) {
        const struct job_counts counts = shard_job_counts(shard, g);
        /* The backlog of that group consists of dead letters, which have an alert of their own. */
        const uint64_t n_due = streq(g->name, REDRIVE_GROUP) ? 0 : counts.n_ready;

        s->has_rest = true;
        s->values[VALUE_LAG] += job_counts_sum(&counts);
        s->values[VALUE_LEASES] += g->n_leased;
        s->values[VALUE_WAITING] +=
                g->n_waiting[WAITING_READY] + (group_moves_ahead(g) ? 0 : group_n_due(g));
        s->values[VALUE_DELAYED] += counts.n_delayed + counts.n_retrying;
        s->values[VALUE_RETRYING] += counts.n_retrying;
        s->values[VALUE_PRIORITIZED] += group_n_above_level(g, 0);
        s->values[VALUE_KEY_BLOCKED] += group_keys_n_blocked(g);
        s->values[VALUE_KEYS_FULL] += group_keys_are_stalled(g);
        s->values[VALUE_REDELIVERED] += g->n_redelivered;
        s->values[VALUE_DEAD] += g->n_dead;
        s->values[VALUE_THROTTLED] +=
                counts.n_ready > 0 &&
                (g->limits.queued_in ||
                 (group_limits_room(g, /* now_ms= */ 0) == 0 && receivers_count(shard, g) > 0));
        if (is_idle) /* I1 */
                return;
        s->values[VALUE_LOST] += g->n_lost;
        add_due(s,
                n_due,
                n_due > 0 ? ages_of_group_ms(coordinator_ages(shard->coordinator), g) : 0);
}

/* Counts the group's workers into @s, and returns the cost. The groups without a series of their
 * own share one, which reports the highest count of any of their partitions. */
static unsigned add_workers(struct group_scrape *x, struct group_series *s, const struct group *g) {
        _cleanup_(worker_set_done) struct worker_set own = {};
        struct worker_set *set = s == &x->sums.leases.others ? &own : &s->workers;

        x->has_failed |= workers_find(x->shard, g, set) < 0;
        s->values[VALUE_MEMBERS] = MAX(s->values[VALUE_MEMBERS], (uint64_t) set->n);
        return (unsigned) (set->n + g->members.n_nodes);
}

static void add_lowest_age(struct group_scrape *x) {
        const struct partition *p =
                x->lowest_id != 0 ? state_partition(x->shard->state, x->lowest_id) : NULL;

        if (p)
                add_due(&x->sums.offsets.others,
                        0,
                        ages_of_offset_ms(
                                coordinator_ages(x->shard->coordinator), "", p, x->lowest_offset));
        x->lowest_id = 0;
}

/* Adds the @n messages that a reader has left after @offset to its series @s. Returns the cost. */
static unsigned add_due_offset(struct group_scrape *x,
                               struct group_series *s,
                               struct series_key key,
                               uint64_t offset,
                               uint64_t n) {
        struct group_series *leased = series_of(&x->sums.leases, key);
        struct ages *ages = coordinator_ages(x->shard->coordinator);

        if (leased != &x->sums.leases.others)
                s = leased;
        if (s != &x->sums.offsets.others || x->shard_number == 0) {
                add_due(s, n, n > 0 ? ages_of_offset_ms(ages, key.group, x->partition, offset) : 0);
                return AGE_COST;
        }
        add_due(s, n, /* age_ms= */ 0);
        if (n > 0 && x->lowest_id != x->partition_id)
                add_lowest_age(x);
        if (n > 0 && (x->lowest_id == 0 || offset < x->lowest_offset)) {
                x->lowest_id = x->partition_id;
                x->lowest_offset = offset;
        }
        return 0;
}

static uint64_t rank_of(const struct group_scrape *x, const struct group_item *item) {
        return group_item_has_members(x->broker, item) ||
                               (item->group &&
                                (item->used_ms > shard_now_ms(x->shard) - IN_USE_MS ||
                                 receivers_count(x->shard, item->group) > 0))
                       ? RANK_IN_USE
                       : (uint64_t) MAX(item->used_ms, INT64_C(0));
}

static unsigned visit(const struct group_item *item, void *userdata) {
        struct group_scrape *x = userdata;
        struct series_table *t = item->group ? &x->sums.leases : &x->sums.offsets;
        struct group_series *s;
        struct series_key key;
        unsigned cost;
        uint64_t lag;
        bool is_idle;

        if (x->partition_id != item->partition_id) {
                x->partition_id = item->partition_id;
                x->partition = state_partition(x->shard->state, item->partition_id);
                x->place =
                        state_topic_partition(broker_metadata_state(x->broker), item->partition_id);
        }
        if (!x->place) /* it is being deleted */
                return 1;
        if (x->partition && x->partition->steps) /* a batch that waits is no backlog */
                return 1;
        key = (struct series_key){ item->name, x->place->topic->name };
        if (x->pass == PASS_CHOOSE)
                return (item->group ? 2 : 0) + choose(x, t, key, rank_of(x, item));

        s = series_of(t, key);
        is_idle = group_item_is_idle(x->broker, x->shard, item);
        cost = SERIES_COST + group_item_cost(item, x->partition);
        if (item->group) {
                add_group(s, x->shard, item->group, is_idle);
                return cost + AGE_COST + add_workers(x, s, item->group);
        }
        lag = shard_offset_lag(x->shard, x->partition, item->offset);
        s->has_rest = true;
        s->values[VALUE_LAG] += lag;
        return is_idle ? cost : cost + add_due_offset(x, s, key, item->offset, lag);
}

/* Like group_walk(), for the guessed groups that partitions await. */
static bool walk_awaited(struct group_scrape *x, int64_t *budget) {
        for (struct map_node *n = map_find_ge(&x->shard->state->partitions, &x->awaited_id); n;
             n = map_next(n)) {
                struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                struct awaiting a;
                struct group g;

                x->awaited_id = p->id;
                if (--*budget < 0)
                        return false;
                if (awaited_group(x->broker, x->shard, p, &a, &g) && !a.is_assumed)
                        *budget -= visit(
                                &(struct group_item){ a.name, p->id, g.used_ms, .group = &g }, x);
        }
        x->awaited_id = UINT64_MAX;
        return true;
}

/* ---- Ordered groups ---- */

/* A member may own a partition for which its group has no offset yet. Returns the cost. */
static unsigned
visit_owned(struct group_scrape *x, const char *group, const struct ordered_partition *owned) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(x->broker), owned->id);
        struct group_series *s;
        struct series_key key;
        uint64_t offset, lag;

        x->shard = tp ? broker_find_shard(x->broker, broker_shard_of(x->broker, tp)) : NULL;
        if (!x->shard || !x->shard->state || !shard_is_writable(x->shard))
                return 2;
        x->partition = state_partition(x->shard->state, owned->id);
        if (!x->partition || state_position(x->shard->state, group, owned->id, &offset) ||
            groups_find(&x->shard->state->groups, owned->id, group))
                return 8;

        key = (struct series_key){ group, tp->topic->name };
        if (x->pass == PASS_CHOOSE)
                return 8 + choose(x, &x->sums.offsets, key, RANK_IN_USE);
        offset = starts_of_uncommitted(x->broker, x->partition, group, owned->owner->details.data);
        lag = shard_offset_lag(x->shard, x->partition, offset);
        s = series_of(&x->sums.offsets, key);
        s->has_rest = true;
        s->values[VALUE_LAG] += lag;
        return 16 + add_due_offset(x, s, key, offset, lag);
}

/* Only the coordinator counts members, so that the sum over all nodes is the whole. */
static void visit_members(struct group_scrape *x, const struct ordered_group *g, int64_t *budget) {
        const bool adds = x->pass == PASS_ADD;

        x->sums.n_ordered_groups += adds;
        x->sums.n_ordered_members += adds ? g->members.n_nodes : 0;
        x->sums.n_ordered_partitions += adds ? g->partitions.n_nodes : 0;
        MAP_FOREACH(&g->members, n) {
                const struct ordered_member *m = CONTAINER_OF(n, struct ordered_member, by_name);

                x->sums.n_revoked += adds ? m->n_revoked : 0;
                for (size_t i = 0; i < m->n_topics; i++) {
                        const struct series_key key = { g->name, m->topics[i] };
                        struct group_series *s = series_of(&x->sums.offsets, key);

                        *budget -=
                                adds ? SERIES_COST : choose(x, &x->sums.offsets, key, RANK_IN_USE);
                        s->has_rest |= adds;
                        s->values[VALUE_MEMBERS] += adds;
                }
        }
}

/* Like group_walk(). The cursor has the name of a group, and the id of one of its partitions or 0. */
static bool walk_ordered(struct group_scrape *x, int64_t *budget) {
        const struct shard *metadata = x->broker->n_shards > 0 ? broker_metadata(x->broker) : NULL;

        for (struct map_node *n = map_find_ge(&broker_metadata_state(x->broker)->ordered.by_name,
                                              x->cursor.name);
             n;
             n = map_next(n)) {
                const struct ordered_group *g = CONTAINER_OF(n, struct ordered_group, by_name);

                if (!streq(g->name, x->cursor.name))
                        x->cursor.id = 0;
                (void) snprintf(x->cursor.name, sizeof(x->cursor.name), "%s", g->name);
                if (*budget <= 0)
                        return false;
                if (x->cursor.id == 0 && metadata && shard_is_writable(metadata))
                        visit_members(x, g, budget);
                for (struct map_node *i = map_find_ge(&g->partitions, &x->cursor.id); i;
                     i = map_next(i)) {
                        const struct ordered_partition *owned =
                                CONTAINER_OF(i, struct ordered_partition, by_id);

                        x->cursor.id = owned->id;
                        if (*budget <= 0)
                                return false;
                        *budget -= visit_owned(x, g->name, owned);
                }
        }
        return true;
}

/* ---- Gathering ---- */

static uint64_t hash_leaderships(const struct broker *b) {
        uint64_t hash = 0;

        for (size_t i = 0; i < b->n_shards; i++)
                if (b->shards[i]->state && shard_is_writable(b->shards[i]))
                        hash = (hash * 1000003 + b->shards[i]->number) * 1000003 +
                               b->shards[i]->led_term;
        return hash;
}

static void start_over(struct group_scrape *x) {
        table_clear(&x->sums.leases);
        table_clear(&x->sums.offsets);
        x->sums = (struct group_sums){ .leases = x->sums.leases, .offsets = x->sums.offsets };
        x->leaderships = hash_leaderships(x->broker);
        x->pass = PASS_CHOOSE;
        x->shard_number = x->lowest_id = x->awaited_id = 0;
        x->cursor = (struct group_cursor){};
}

/* Returns false if the budget is used up. */
static bool walk_shard(struct group_scrape *x, int64_t *budget) {
        if (x->shard_number == SHARD_METADATA)
                return walk_ordered(x, budget);
        x->shard = broker_find_shard(x->broker, x->shard_number);
        x->partition_id = 0;
        if (!x->shard || !x->shard->state || !shard_is_writable(x->shard)) {
                x->lowest_id = 0;
                return true;
        }
        if (!walk_awaited(x, budget) || !group_walk(x->shard->state, &x->cursor, budget, visit, x))
                return false;
        add_lowest_age(x);
        return true;
}

/* Returns true at the end, which may be a failure. */
static bool gather(struct group_scrape *x, int64_t budget) {
        const struct broker *b = x->broker;

        if (x->leaderships != hash_leaderships(b) && x->n_restarts++ < RESTARTS_MAX)
                start_over(x);
        while (x->pass != PASS_DONE && !x->has_failed) {
                size_t next;

                if (!walk_shard(x, &budget))
                        return false;
                next = broker_shard_place(b, x->shard_number + 1);
                x->shard_number = next < b->n_shards ? b->shards[next]->number : SHARD_METADATA;
                x->pass += next == b->n_shards;
                x->awaited_id = 0;
                x->cursor = (struct group_cursor){};
        }
        return true;
}

static struct group_scrape *scrape_new(struct broker *b) {
        struct group_scrape *x = new0(struct group_scrape, 1);

        if (!x)
                return NULL;
        x->broker = b;
        start_over(x);
        return x;
}

struct group_sums *group_sums_free(struct group_sums *sums) {
        if (!sums)
                return NULL;
        table_clear(&sums->leases);
        table_clear(&sums->offsets);
        return mem_free(CONTAINER_OF(sums, struct group_scrape, sums));
}

struct group_sums *group_sums_new(struct broker *b) {
        struct group_scrape *x = scrape_new(b);

        if (!x)
                return NULL;
        (void) gather(x, INT64_MAX);
        return x->has_failed ? group_sums_free(&x->sums) : &x->sums;
}

/* ---- Requests ---- */

static void scrape_continue(struct group_scrape *x) {
        struct broker *b = x->broker;

        if (!gather(x, WALK_BUDGET)) {
                if (io_timer_set(b->io, &x->timer, usec_add(io_now(b->io), USEC_PER_MSEC)) >= 0)
                        return;
                x->has_failed = true;
        }
        b->group_scrape = NULL;
        for (size_t i = 0; i < x->n_waiting; i++)
                if (x->has_failed)
                        request_fail(
                                x->waiting[i], DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                else
                        x->respond(x->waiting[i], &x->sums);
        group_sums_free(&x->sums);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct group_scrape *x = userdata;
        struct broker *b = x->broker;

        scrape_continue(x);
        broker_settle(b);
}

void group_sums_await(struct request *r, group_sums_fn *respond) {
        struct group_scrape *x = r->broker->group_scrape;

        if (x && x->n_waiting == WAITING_MAX)
                request_fail(r, DRMQ_ERROR_BUSY, "Too many requests for metrics are waiting");
        else if (x)
                x->waiting[x->n_waiting++] = r;
        else if (!(x = r->broker->group_scrape = scrape_new(r->broker)))
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else {
                x->timer = (struct io_timer){ .on_timer = on_timer, .userdata = x };
                x->respond = respond;
                x->waiting[x->n_waiting++] = r;
                scrape_continue(x);
        }
}

void group_sums_cancel(struct broker *b) {
        struct group_scrape *x = TAKE_PTR(b->group_scrape);

        if (!x)
                return;
        io_timer_cancel(b->io, &x->timer);
        for (size_t i = 0; i < x->n_waiting; i++)
                request_drop(x->waiting[i]);
        group_sums_free(&x->sums);
}

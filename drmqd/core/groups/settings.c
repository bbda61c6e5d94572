/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of settings.h. */
#include "drmqd/core/groups/settings.h"

#include "base/alloc.h"
#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/groups/admission.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/groups/pauses.h"
#include "drmqd/core/groups/queue-sync.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "state/groups/settings/group-slots.h"
#include "state/groups/settings/group-stored.h"

#define ROUND_USEC (50 * USEC_PER_MSEC)
/* A round that has logged or requested something is checked after this time. */
#define RETRY_USEC USEC_PER_SEC
#define CALL_USEC (5 * USEC_PER_SEC)
#define LOGGED_PER_ROUND_MAX 12288u /* operations */
/* A round visits all groups and queues, so the pause after it grows with their number. Requests do not wait for it. */
#define PAUSE_USEC_PER_OBJECT 200u
#define PAUSE_USEC_MAX (5 * USEC_PER_SEC)
/* The limits of one round's reports: to another node, and to shard 0 on this one. */
#define REPORT_CALLS_MAX 128u
#define REPORT_BYTES_MAX (UINT32_C(512) << 10)

/* A change of any of these starts a round. */
struct inputs {
        uint64_t term, n_pool_changes, n_ordered_groups;
        uint64_t n_config_changes, n_cluster_changes, next_partition_id, n_topics;
};

struct settings_sync {
        struct broker *broker;
        struct shard *shard;
        struct inputs seen;
        struct io_timer timer;
        usec_t timer_usec; /* USEC_INFINITY: not set */
        usec_t round_usec; /* the earliest start of the next round */
        struct shard_read barrier;
        bool is_reading;
        /* A report of topics is in flight to another node, or to shard 0 on this one. */
        struct node_call calls[REPORT_CALLS_MAX];
        struct waiter waiter;
        bool is_proposing;
};

/* ---- Rules ---- */

static uint32_t limit_of(struct stored v) {
        return v.value == DRMQ_GROUP_OFF ? 0 : v.value;
}

/* Returns the rules of the whole group. */
static struct group_rules rules_stored(const struct state *metadata, const char *group) {
        const struct stored backoff = stored_get(metadata, group, DRMQ_GROUP_BACKOFF);
        const struct stored breaker = stored_get(metadata, group, DRMQ_GROUP_BREAKER);
        const struct stored rate = stored_get(metadata, group, DRMQ_GROUP_RATE);
        const struct stored fair = stored_get(metadata, group, DRMQ_GROUP_FAIR);

        return (struct group_rules){
                .lease_ms = stored_get(metadata, group, DRMQ_GROUP_LEASE).value,
                .tries = stored_get(metadata, group, DRMQ_GROUP_TRIES).value,
                .backoff_min_ms = backoff.value,
                .backoff_max_ms = backoff.second,
                .breaker = breaker.value == DRMQ_GROUP_OFF ? BREAKER_OFF : breaker.value,
                .per_key = limit_of(stored_get(metadata, group, DRMQ_GROUP_PER_KEY)),
                .concurrency = limit_of(stored_get(metadata, group, DRMQ_GROUP_CONCURRENCY)),
                .rate = limit_of(rate),
                .period_ms = rate.second,
                .fair = fair.value == DRMQ_GROUP_OFF ? FAIR_OFF : fair.value,
        };
}

static bool rules_are_empty(const struct group_rules *r) {
        return memcmp(r, &(struct group_rules){}, sizeof(*r)) == 0;
}

static bool rules_have_limit(const struct group_rules *r) {
        return r->rate > 0 || r->concurrency > 0;
}

static void announce_key_change(const struct broker *b, struct shard *s, const char *scope) {
        const struct topic *t = state_topic(broker_metadata_state(b), scope_topic(scope) ?: "");
        struct groups *gs = &s->state->groups;
        char name[SCOPE_SIZE];

        for (uint32_t i = 0; t && i < t->n_partitions; i++)
                admission_on_change(
                        groups_find(gs, t->partitions[i]->id, scope_group(scope, name)));
        for (struct group *g = group_next_named(gs, scope, 0); g;
             g = group_next_named(gs, scope, g->id + 1))
                admission_on_change(g);
}

static void log_bind(struct shard *s, const char *scope, uint64_t partition_id) {
        char name[SCOPE_SIZE];
        struct group *g = groups_find(&s->state->groups, partition_id, scope_group(scope, name));

        if (g && !g->limits.places[POOL_OF_TOPIC].pool)
                admission_on_change(g);
        group_write_bind(coordinator_write(s->coordinator), scope, partition_id);
}

/* Logs the rules of a scope, unless @only_if_changed is set and the shard has them. Returns the number of operations. */
static size_t
log_rules(struct broker *b, struct shard *s, const char *group, bool only_if_changed) {
        const struct group_pool *p = group_pool_find(&s->state->groups, group);
        struct group_rules rules = rules_stored(broker_metadata_state(b), group);
        size_t n_ops = 1;

        rules.weight = rules.total_weight = rules.rate > 0;
        if (p ? only_if_changed && memcmp(&rules, &p->rules, sizeof(rules)) == 0
              : rules_are_empty(&rules))
                return 0;

        if (!p || rules.per_key != p->rules.per_key || rules.fair != p->rules.fair)
                announce_key_change(b, s, group);
        group_write_limits(coordinator_write(s->coordinator), group, &rules);
        /* A new pool has no slots until shard 0 grants them. */
        for (enum slot_kind k = 0; k < _SLOT_KIND_MAX; k++)
                if (group_rules_n_slots(&rules, k) > 0) {
                        group_write_slots(coordinator_write(s->coordinator),
                                          group,
                                          k,
                                          /* version= */ 0,
                                          0,
                                          0);
                        n_ops++;
                }
        return n_ops;
}

size_t settings_log_queues(
        struct broker *b, struct shard *s, const char *group, const uint64_t *ids, size_t n) {
        const struct state *metadata = broker_metadata_state(b);
        const struct topic *previous = NULL;
        char scope[SCOPE_SIZE];
        size_t n_ops = 0;

        if (!stored_next_queue(metadata, group, /* previous= */ NULL))
                return 0;
        for (size_t i = 0; i < n; i++) {
                const struct topic_partition *tp = state_topic_partition(metadata, ids[i]);
                const struct group *g = groups_find(&s->state->groups, ids[i], group);

                if (!tp || (g && g->limits.places[POOL_OF_TOPIC].pool) ||
                    !scope_format(scope, group, tp->topic->name) ||
                    !stored_has_any(metadata, scope))
                        continue;

                const struct group_rules rules = rules_stored(metadata, scope);

                if (rules_are_empty(&rules))
                        continue;
                if (tp->topic != previous)
                        n_ops += log_rules(b, s, scope, /* only_if_changed= */ true);
                previous = tp->topic;
                log_bind(s, scope, ids[i]);
                n_ops++;
        }
        return n_ops;
}

void settings_log(struct broker *b, struct shard *s, const char *group) {
        const struct topic *t = state_topic(broker_metadata_state(b), scope_topic(group) ?: "");

        if (log_rules(b, s, group, /* only_if_changed= */ false) == 0)
                return;
        for (uint32_t i = 0; t && i < t->n_partitions; i++)
                if (broker_shard_of(b, t->partitions[i]) == s->number)
                        log_bind(s, group, t->partitions[i]->id);
}

/* Returns whether it has logged anything. */
static bool log_changes(struct settings_sync *y) {
        const struct state *metadata = broker_metadata_state(y->broker);
        const struct groups *gs = &y->shard->state->groups;
        const char *previous = "";
        size_t n = 0;

        for (struct map_node *i = map_first(&gs->pools.by_name); i && n < LOGGED_PER_ROUND_MAX;
             i = map_next(i)) {
                const struct group_pool *p = CONTAINER_OF(i, struct group_pool, by_name);

                n += log_rules(y->broker, y->shard, p->name, /* only_if_changed= */ true);
        }
        for (struct map_node *i = map_first(&gs->pools.named); i && n < LOGGED_PER_ROUND_MAX;
             i = map_next(i)) {
                const struct group *g = CONTAINER_OF(i, struct group, limits.in_named);
                const char *name = g->name;

                if (!streq(name, previous) && !group_pool_find(gs, name) &&
                    stored_has_any(metadata, name))
                        n += log_rules(y->broker, y->shard, name, /* only_if_changed= */ true);
                n += settings_log_queues(y->broker, y->shard, name, &g->partition->id, 1);
                previous = name;
        }
        /* Only a pool can return slots. A restored shard can lack it, if its copy is older than that of shard 0. */
        for (struct map_node *i = map_first(&metadata->group_configs);
             i && n < LOGGED_PER_ROUND_MAX;
             i = map_next(i)) {
                const struct group_config *c = CONTAINER_OF(i, struct group_config, by_key);

                if (slots_config_is_of(c, y->shard->number) && !group_pool_find(gs, c->group))
                        n += log_rules(y->broker, y->shard, c->group, /* only_if_changed= */ true);
        }
        return n > 0;
}

/* ---- The list of a group's topics ---- */

struct report {
        struct settings_sync *sync;
        Drmq__Proto__GroupAlterRequest request; /* for one group */
        struct byte_writer operations;          /* if this node leads shard 0 */
        size_t n_requests;
};

static size_t report_size(const struct report *x) {
        return x->request.n_add_topic + x->request.n_remove_topic + pauses_n_changes(&x->request);
}

static void report_flush(struct report *x) {
        Drmq__Proto__GroupAlterRequest *q = &x->request;
        struct broker *b = x->sync->broker;
        const struct shard *s = broker_metadata(b);

        if (report_size(x) == 0)
                return;
        if (shard_is_writable(s) && x->operations.size < REPORT_BYTES_MAX) {
                settings_write_topics(&x->operations, q);
                (void) pauses_write(&x->operations, s->state, q);
        } else if (s->raft && raft_leader(s->raft) != 0 && !shard_is_leader(s) &&
                   x->n_requests < REPORT_CALLS_MAX)
                /* The next round sees whether it has arrived. */
                node_call_start(b,
                                x->sync->calls + x->n_requests,
                                &(struct node_request){
                                        .shard = SHARD_METADATA,
                                        .type = FRAME_GROUP_ALTER,
                                        .message = q,
                                        .timeout_usec = CALL_USEC,
                                });
        x->n_requests++;
        q->n_add_topic = q->n_remove_topic = 0;
        q->n_paused_topic = q->n_running_topic = q->n_left_topic = 0;
}

/* Makes room in the request for one more topic of the group. */
static void report_prepare(struct report *x, char *group) {
        if (report_size(x) == SETTINGS_TOPICS_MAX || !streq(x->request.group, group))
                report_flush(x);
        x->request.group = group;
}

static void note_pause(void *userdata, char *group, uint64_t id, enum pause_news news) {
        struct report *x = userdata;
        Drmq__Proto__GroupAlterRequest *q = &x->request;

        report_prepare(x, group);
        if (news == NEWS_LEFT)
                q->left_topic[q->n_left_topic++] = id;
        else if (news == NEWS_RUNNING)
                q->running_topic[q->n_running_topic++] = id;
        else if (broker_metadata_state(x->sync->broker)->group_configs.n_nodes < GROUP_CONFIGS_MAX)
                q->paused_topic[q->n_paused_topic++] = id;
}

static void note_topic(struct report *x, char *group, uint64_t id, bool is_read) {
        Drmq__Proto__GroupAlterRequest *q = &x->request;

        report_prepare(x, group);
        if (is_read)
                q->add_topic[q->n_add_topic++] = id;
        else
                q->remove_topic[q->n_remove_topic++] = id;
}

static void find_topic_changes(const struct settings_sync *y, struct report *x) {
        const struct state *metadata = broker_metadata_state(y->broker);
        const struct groups *gs = &y->shard->state->groups;

        MAP_FOREACH(&metadata->group_configs, n) {
                const struct group_config *c = CONTAINER_OF(n, struct group_config, by_key);
                const uint64_t id = stored_topic_id(c);
                const struct topic_partition *tp = state_topic_partition(metadata, id);
                const struct group *g = groups_find(gs, id, c->group);

                if (id > 0 && (!tp || broker_shard_of(y->broker, tp) == y->shard->number) &&
                    !(tp && g && rules_have_limit(group_rules_of(g))))
                        note_topic(x, c->group, id, /* is_read= */ false);
        }
        MAP_FOREACH(&gs->pools.by_name, n) {
                const struct group_pool *p = CONTAINER_OF(n, struct group_pool, by_name);

                if (scope_topic(p->name))
                        continue;
                LIST_FOREACH(&p->places, place, struct pool_place, in_pool) {
                        const struct topic_partition *tp =
                                state_topic_partition(metadata, place->group->partition->id);

                        if (rules_have_limit(&p->rules) && tp && tp->number == 0 &&
                            !stored_has_topic(metadata, p->name, tp->id))
                                note_topic(x, p->name, tp->id, /* is_read= */ true);
                }
        }
}

static void on_proposed(struct waiter *w, _unused_ int error) {
        CONTAINER_OF(w, struct settings_sync, waiter)->is_proposing = false;
}

static void propose_topics(struct settings_sync *y, struct byte_writer *w) {
        _cleanup_(proposal_freep) struct proposal *p = proposal_new(ENTRY_ADMIN, 0);
        struct shard *s = broker_metadata(y->broker);

        if (!p || proposal_take_body(p, w) < 0)
                return;
        y->is_proposing = true;
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &y->waiter, on_proposed);
}

void settings_write_topics(struct byte_writer *w, const Drmq__Proto__GroupAlterRequest *q) {
        for (size_t i = 0; i < q->n_add_topic; i++)
                stored_write_topic(w, q->group, q->add_topic[i], /* is_read= */ true);
        for (size_t i = 0; i < q->n_remove_topic; i++)
                stored_write_topic(w, q->group, q->remove_topic[i], /* is_read= */ false);
}

/* Returns whether shard 0 has yet to learn something. */
static bool report_topics(struct settings_sync *y) {
        struct report x = { .sync = y, .request = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT };
        uint64_t added[SETTINGS_TOPICS_MAX], removed[SETTINGS_TOPICS_MAX];
        uint64_t paused[SETTINGS_TOPICS_MAX], running[SETTINGS_TOPICS_MAX],
                left[SETTINGS_TOPICS_MAX];

        for (size_t i = 0; i < REPORT_CALLS_MAX; i++)
                if (y->is_proposing || node_call_is_pending(y->calls + i))
                        return true;
        x.request.add_topic = added;
        x.request.remove_topic = removed;
        x.request.paused_topic = paused;
        x.request.running_topic = running;
        x.request.left_topic = left;
        find_topic_changes(y, &x);
        pauses_compare(y->broker, y->shard, note_pause, &x);
        report_flush(&x);
        if (x.operations.size > 0)
                propose_topics(y, &x.operations);
        byte_writer_done(&x.operations);
        return x.n_requests > 0;
}

/* ---- Rounds ---- */

static bool may_act(const struct settings_sync *y) {
        return y->broker->stage == BROKER_SERVING && shard_is_writable(y->shard) &&
               !y->shard->is_stopping;
}

static bool start_round_at(struct settings_sync *y, usec_t usec) {
        if (usec < y->timer_usec && io_timer_set(y->broker->io, &y->timer, usec) >= 0)
                y->timer_usec = usec;
        return y->timer_usec <= usec;
}

static void on_barrier(struct shard_read *read, int error) {
        struct settings_sync *y = CONTAINER_OF(read, struct settings_sync, barrier);

        y->is_reading = false;
        if (error == -ECANCELED || !may_act(y)) {
                y->seen.term = 0;
                return;
        }
        /* Topics are reported by the rules that have been applied. */
        if (error < 0 || queues_log_all(y->broker, y->shard) || log_changes(y) || report_topics(y))
                (void) start_round_at(y, usec_add(io_now(y->broker->io), RETRY_USEC));
}

static usec_t pause_usec(const struct settings_sync *y) {
        const struct state *metadata = broker_metadata_state(y->broker);
        const usec_t n = y->shard->state->groups.by_id.n_nodes + metadata->group_configs.n_nodes +
                         (metadata->policies.has_queues ? metadata->topics.n_nodes : 0);

        return MIN(ROUND_USEC + n * PAUSE_USEC_PER_OBJECT, PAUSE_USEC_MAX);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct settings_sync *y = userdata;

        y->timer_usec = USEC_INFINITY;
        y->round_usec = usec_add(io_now(y->broker->io), pause_usec(y));
        if (!may_act(y))
                y->seen.term = 0;
        else if (!y->is_reading) {
                y->is_reading = true;
                shard_read_barrier(broker_metadata(y->broker), &y->barrier, on_barrier); /* I2 */
        }
        broker_settle(y->broker);
}

void settings_sync_settle(struct settings_sync *y) {
        const struct state *metadata;
        struct inputs now;

        if (!y || !may_act(y))
                return;
        metadata = broker_metadata_state(y->broker);
        if (!metadata->policies.has_queues && !group_configs_are_used(metadata) &&
            !group_limits_are_used(y->shard->state) &&
            !y->shard->state->groups.pools.has_had_pauses)
                return;
        now = (struct inputs){
                .term = y->shard->led_term,
                .n_pool_changes = y->shard->state->groups.pools.n_changes,
                .n_ordered_groups =
                        metadata->policies.has_queues ? metadata->ordered.by_name.n_nodes : 0,
                .n_config_changes = metadata->n_group_config_changes,
                .n_cluster_changes = metadata->cluster.n_changes,
                .next_partition_id = metadata->next_partition_id,
                .n_topics = metadata->topics.n_nodes,
        };
        if (memcmp(&now, &y->seen, sizeof(now)) != 0 && start_round_at(y, y->round_usec))
                y->seen = now;
}

int settings_sync_new(struct broker *b, struct shard *s, struct settings_sync **ret) {
        struct settings_sync *y = new0(struct settings_sync, 1);

        if (!y)
                return -ENOMEM;
        y->broker = b;
        y->shard = s;
        y->timer = (struct io_timer){ .on_timer = on_timer, .userdata = y };
        y->timer_usec = USEC_INFINITY;
        *ret = y;
        return 0;
}

struct settings_sync *settings_sync_free(struct settings_sync *y) {
        if (!y)
                return NULL;
        io_timer_cancel(y->broker->io, &y->timer);
        shard_read_cancel(&y->barrier);
        for (size_t i = 0; i < REPORT_CALLS_MAX; i++)
                node_call_cancel(y->calls + i);
        if (y->is_proposing)
                list_remove(&y->waiter.link);
        return mem_free(y);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/groups/group-alter.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/conn/trial.h"
#include "drmqd/core/groups/pauses.h"
#include "drmqd/core/groups/queue-sync.h"
#include "drmqd/core/groups/settings.h"
#include "drmqd/core/groups/slots.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/declared.h"
#include "drmqd/core/service/service.h"
#include "state/groups/settings/group-stored.h"
#include "state/groups/settings/reserved.h"

struct alteration {
        struct waiter waiter;
        struct request *request;
        char group[TOPIC_NAME_MAX + 1];
};

/* ---- Joins ---- */

static bool creates_group(const struct shard *s, const char *group, const uint64_t *ids, size_t n) {
        for (size_t i = 0; i < n; i++)
                if (!groups_have_joined(&s->state->groups, ids[i], group))
                        return true;
        return false;
}

bool join_awaits_settings(struct request *r,
                          struct shard *s,
                          const char *group,
                          const uint64_t *ids,
                          size_t n,
                          void (*handler)(struct request *r)) {
        const struct topic_partition *tp;
        char queue[SCOPE_SIZE] = "";

        if (!creates_group(s, group, ids, n))
                return false;
        /* A receive has one topic, and a member can wait for the others. */
        tp = state_topic_partition(broker_metadata_state(r->broker), ids[0]);
        if (tp)
                (void) scope_format(queue, group, tp->topic->name);
        return request_await_news(r, handler) || slots_await(r, s, group, queue, handler);
}

bool join_is_for_deleted_queue(struct request *r,
                               const char *group,
                               const uint64_t *ids,
                               size_t n,
                               void (*handler)(struct request *r)) {
        for (size_t i = 0; i < n && streq(group, QUEUE_GROUP); i++) {
                const struct topic_partition *tp =
                        state_topic_partition(broker_metadata_state(r->broker), ids[i]);

                if (!tp || queue_state_of(tp->topic->policy.configs) != QUEUE_DELETED)
                        continue;
                if (!request_await_metadata(r, handler))
                        request_fail(
                                r,
                                DRMQ_ERROR_INVALID_ARGUMENT,
                                "The SQS queue on topic %s was deleted. Create it again, or use "
                                "another group than " QUEUE_GROUP,
                                tp->topic->name);
                return true;
        }
        return false;
}

void join_log_settings(
        struct broker *b, struct shard *s, const char *group, const uint64_t *ids, size_t n) {
        if (streq(group, QUEUE_GROUP))
                queues_log_missing(b, s, ids, n);
        if (stored_has_any(broker_metadata_state(b), group) &&
            (!group_pool_find(&s->state->groups, group) || creates_group(s, group, ids, n)))
                settings_log(b, s, group);
        (void) settings_log_queues(b, s, group, ids, n);
}

/* ---- Reading ---- */

static struct stored
setting_shown(const struct state *s, const char *group, enum drmq_group_key key) {
        const enum group_config_key config =
                group_config_find_key(group_setting_defs[key].kafka ?: "");
        const struct stored v = stored_get(s, group, key);

        if (v.value > 0 || scope_topic(group) || config == _GROUP_CONFIG_KEY_MAX ||
            !group_config_text(s, group, config))
                return v;
        return (struct stored){ .value = (uint32_t) group_config_number(s, group, config),
                                .source = DRMQ_GROUP_BY_KAFKA };
}

static void
fill_row(Drmq__Proto__GroupStoredSetting *row, enum drmq_group_key key, struct stored v) {
        drmq__proto__group_stored_setting__init(row);
        row->key = key;
        row->value = v.value;
        row->second = v.second;
        row->source = v.source;
}

static bool may_see(struct conn *c, const char *scope) {
        char group[SCOPE_SIZE];

        return c && conn_may(c, RIGHT_DESCRIBE, RESOURCE_GROUP, scope_group(scope, group)) &&
               conn_may(c, RIGHT_DESCRIBE, RESOURCE_TOPIC, scope_topic(scope));
}

static void answer_queues(struct request *r, const char *group) {
        Drmq__Proto__GroupAlterResponse a = DRMQ__PROTO__GROUP_ALTER_RESPONSE__INIT;
        const struct state *s = broker_metadata_state(r->broker);
        const size_t n_max = stored_next_queue(s, group, NULL) ? s->group_configs.n_nodes : 1;
        _cleanup_(mem_freep) Drmq__Proto__GroupStoredSetting *rows =
                new (Drmq__Proto__GroupStoredSetting, n_max);
        _cleanup_(mem_freep) Drmq__Proto__GroupStoredSetting **pointers =
                new (Drmq__Proto__GroupStoredSetting *, n_max);

        if (!rows || !pointers) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        for (const char *scope = NULL; (scope = stored_next_queue(s, group, scope));)
                SETTING_FOREACH(d, group_setting_defs) {
                        const struct stored v = d->flags & SETTING_QUEUE
                                                        ? stored_get(s, scope, d->key)
                                                        : (struct stored){};
                        Drmq__Proto__GroupStoredSetting *row = rows + a.n_queue_setting;

                        if (v.value == 0 || !may_see(r->conn, scope))
                                continue;
                        fill_row(row, d->key, v);
                        row->topic = (char *) scope_topic(scope);
                        pointers[a.n_queue_setting++] = row;
                }
        a.queue_setting = pointers;
        request_answer(r, &a, NULL, 0, NULL, 0);
}

static void answer_settings(struct request *r, const char *group) {
        Drmq__Proto__GroupAlterResponse answer = DRMQ__PROTO__GROUP_ALTER_RESPONSE__INIT;
        Drmq__Proto__GroupStoredSetting rows[DRMQ_GROUP_KEYS], *pointers[DRMQ_GROUP_KEYS];
        Drmq__Proto__GroupConfig configs[_GROUP_CONFIG_KEY_MAX],
                *config_pointers[_GROUP_CONFIG_KEY_MAX];

        answer.keeps_pauses = true;
        answer.config = config_pointers;
        for (enum group_config_key key = 0; key < _GROUP_CONFIG_KEY_MAX; key++) {
                drmq__proto__group_config__init(configs + key);
                configs[key].key = (char *) group_config_types[key].key;
                configs[key].value =
                        (char *) group_config_text(broker_metadata_state(r->broker), group, key);
                if (configs[key].value && !scope_topic(group))
                        config_pointers[answer.n_config++] = configs + key;
        }
        answer.setting = pointers;
        for (enum drmq_group_key key = 0; key < DRMQ_GROUP_KEYS; key++) {
                const struct stored v = setting_shown(broker_metadata_state(r->broker), group, key);

                fill_row(rows + key, key, v);
                if (v.value > 0)
                        pointers[answer.n_setting++] = rows + key;
        }
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

/* Lists the groups that have configs of any kind, and that the client may see. */
static void answer_names(struct request *r) {
        const struct map *all = &broker_metadata_state(r->broker)->group_configs;
        Drmq__Proto__GroupAlterResponse a = DRMQ__PROTO__GROUP_ALTER_RESPONSE__INIT;
        _cleanup_(mem_freep)
                Drmq__Proto__GroupConfig *rows = new (Drmq__Proto__GroupConfig, all->n_nodes + 1),
                                         **pointers =
                                                 new (Drmq__Proto__GroupConfig *, all->n_nodes + 1);

        if (!rows || !pointers) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        MAP_FOREACH(all, n) {
                const struct group_config *c = CONTAINER_OF(n, struct group_config, by_key);
                char *group = c->group;

                if ((a.n_config > 0 && streq(rows[a.n_config - 1].key, group)) ||
                    !(stored_is_of_queue(c)
                              ? may_see(r->conn, group)
                              : conn_may(r->conn, RIGHT_DESCRIBE, RESOURCE_GROUP, group)))
                        continue;
                pointers[a.n_config] = rows + a.n_config;
                drmq__proto__group_config__init(rows + a.n_config);
                rows[a.n_config++].key = group;
        }
        a.config = pointers;
        request_answer(r, &a, NULL, 0, NULL, 0);
}

/* ---- Changes ---- */

/* Returns the shard if this node leads it, or NULL if the request is answered or deferred. */
static struct shard *lead(struct request *r, uint64_t number) {
        struct shard *s = broker_find_shard(r->broker, number);
        const enum drmq_error error = s ? broker_refusal(r->broker, s) : DRMQ_ERROR_NOT_LEADER;

        if (trial_rejects_shard(r, number))
                return NULL;
        if (error != DRMQ_ERROR_NONE) {
                request_fail_of(
                        r, number, error, "Shard %" PRIu64 ": %s", number, drmq_error_text(error));
                return NULL;
        }
        return request_await_metadata(r, handle_group_alter) ? NULL : s;
}

bool group_changes_are_valid(struct request *r, const Drmq__Proto__GroupAlterRequest *q) {
        if (q->n_setting > DRMQ_GROUP_KEYS || q->n_slots > (r->peer ? SLOT_REQUESTS_MAX : 0) ||
            q->n_add_topic + q->n_remove_topic > (r->peer ? SETTINGS_TOPICS_MAX : 0) ||
            pauses_n_changes(q) > (scope_topic(q->group) ? 0 : GROUP_CONFIGS_MAX)) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request is malformed");
                return false;
        }
        for (size_t i = 0; i < q->n_setting; i++) {
                const Drmq__Proto__GroupStoredSetting *v = q->setting[i];
                const struct setting_def *d =
                        v->key < DRMQ_GROUP_KEYS ? group_setting_defs + v->key : NULL;
                char text[SETTING_TEXT_MAX];

                if (!d)
                        request_fail(r,
                                     DRMQ_ERROR_INVALID_ARGUMENT,
                                     "This version does not know one of the settings");
                else if (q->is_worker && !(d->flags & SETTING_LIMIT))
                        request_fail(r,
                                     DRMQ_ERROR_INVALID_ARGUMENT,
                                     "The setting %s is not for workers to set",
                                     d->name);
                else if (scope_topic(q->group) && !(d->flags & SETTING_QUEUE))
                        request_fail(r,
                                     DRMQ_ERROR_INVALID_ARGUMENT,
                                     "The setting %s holds for a whole group, not for one queue",
                                     d->name);
                else if (v->value > 0 && !group_setting_is_valid(d, v->value, v->second))
                        request_fail(r,
                                     DRMQ_ERROR_INVALID_ARGUMENT,
                                     "The setting %s must be %s",
                                     d->name,
                                     setting_expected(text, d));
                else
                        continue;
                return false;
        }
        return true;
}

/* A worker may repeat its limits whenever it starts. If one differs, all are written, because another worker's
 * may be in flight. */
bool worker_repeats_limits(const struct state *s, const Drmq__Proto__GroupAlterRequest *q) {
        for (size_t i = 0; q->is_worker && i < q->n_setting; i++) {
                const struct stored old =
                        stored_by(s, q->group, q->setting[i]->key, DRMQ_GROUP_BY_WORKER);

                if (old.value != q->setting[i]->value || old.second != q->setting[i]->second)
                        return false;
        }
        return q->is_worker;
}

/* Returns the number of configs that the changes add. */
static size_t write_changes(struct byte_writer *w,
                            const struct state *s,
                            const Drmq__Proto__GroupAlterRequest *q) {
        const enum drmq_group_source source =
                q->is_worker ? DRMQ_GROUP_BY_WORKER : DRMQ_GROUP_BY_ADMIN;
        const size_t n_settings = worker_repeats_limits(s, q) ? 0 : q->n_setting;
        size_t n_new = q->n_add_topic;

        for (size_t i = 0; i < n_settings; i++) {
                const Drmq__Proto__GroupStoredSetting *v = q->setting[i];
                const struct stored old = stored_by(s, q->group, v->key, source);

                n_new += old.value == 0 && v->value > 0;
                stored_write(w, q->group, v->key, (struct stored){ v->value, v->second, source });
                /* A queue returns to its workers' value, so that it is never without a limit in between. */
                if (!q->is_worker && v->value == 0 && !scope_topic(q->group) &&
                    (group_setting_defs[v->key].flags & SETTING_LIMIT))
                        stored_write(w,
                                     q->group,
                                     v->key,
                                     (struct stored){ .source = DRMQ_GROUP_BY_WORKER });
        }
        settings_write_topics(w, q);
        slots_write_requests(w, q);
        return n_new + pauses_write(w, s, q);
}

static void on_stored(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct alteration *a = CONTAINER_OF(w, struct alteration, waiter);
        const enum drmq_error code = broker_outcome(broker_metadata(a->request->broker), error);

        if (error < 0)
                request_fail_of(a->request,
                                SHARD_METADATA,
                                code,
                                "The group settings were not committed: %s",
                                drmq_error_text(code));
        else
                answer_settings(a->request, a->group);
}

/* Changes in flight are not counted, so they can exceed GROUP_CONFIGS_MAX by a little. */
static void store(struct request *r, const Drmq__Proto__GroupAlterRequest *q) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        _cleanup_(mem_freep) struct alteration *a = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct shard *s = group_changes_are_valid(r, q) ? lead(r, SHARD_METADATA) : NULL;
        size_t n_new;

        if (!s)
                return;
        if (q->is_worker && scope_topic(q->group) &&
            !state_topic(s->state, scope_topic(q->group))) {
                request_fail(r,
                             DRMQ_ERROR_UNKNOWN_TOPIC,
                             "Topic %s does not exist",
                             scope_topic(q->group));
                return;
        }
        n_new = write_changes(&w, s->state, q);
        if ((w.size == 0 && !w.failed) || state_has_done(s->state, q->call)) {
                answer_settings(r, q->group);
                return;
        }
        if (n_new > 0 && s->state->group_configs.n_nodes + n_new > GROUP_CONFIGS_MAX) {
                request_fail(r,
                             DRMQ_ERROR_TOO_MANY,
                             "The cluster has reached the limit of %u group settings",
                             GROUP_CONFIGS_MAX);
                return;
        }
        if (!reserve_admit(r,
                           RESERVE_GROUP_SETTINGS,
                           0,
                           s->state->group_configs.n_nodes,
                           n_new,
                           GROUP_CONFIGS_MAX))
                return;

        if (q->call != 0)
                state_write_call(&w, q->call);
        p = proposal_new(ENTRY_ADMIN, 0);
        a = new0(struct alteration, 1);
        if (!p || !a || proposal_take_body(p, &w) < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        a->request = r;
        memcpy(a->group, q->group, strlen(q->group));
        if (r->broker->trial)
                on_stored(&TAKE_PTR(a)->waiter,
                          trial_apply(r->broker, p->entry.body, p->entry.body_bytes));
        else
                shard_propose(
                        s, TAKE_PTR(p), shard_append_time_ms(s), &TAKE_PTR(a)->waiter, on_stored);
}

static void on_applied(struct group_ask *ask, int error, _unused_ const uint8_t *results) {
        _cleanup_(group_call_freep) struct group_call *call =
                CONTAINER_OF(ask, struct group_call, ask);
        Drmq__Proto__GroupAlterResponse answer = DRMQ__PROTO__GROUP_ALTER_RESPONSE__INIT;
        const Drmq__Proto__GroupAlterRequest *q = call->message;
        const struct request *r = call->request;
        const struct topic *t =
                error < 0 ? NULL : state_topic(broker_metadata_state(r->broker), q->queue);

        if (t && r->conn && conn_may(r->conn, RIGHT_ALTER_CONFIGS, RESOURCE_TOPIC, t->name))
                answer.deciding_group = (char *) (declared_rival(call->shard, t, q->group) ?: "");
        if (error < 0)
                group_call_fail(call, error);
        else
                request_answer(call->request, &answer, NULL, 0, NULL, 0);
}

/* The shard would get the settings anyway, but the caller waits until it has them. */
static void apply_on_shard(struct request *r, Drmq__Proto__GroupAlterRequest *owned) {
        _cleanup_(message_freep) Drmq__Proto__GroupAlterRequest *q = owned;
        const struct topic *queue = state_topic(broker_metadata_state(r->broker), q->queue);
        struct shard *s = lead(r, q->shard); /* which may free the request */
        struct group_call *call;

        if (!s ||
            (!q->queue[0] && slots_await(r, s, q->group, /* queue= */ "", handle_group_alter)))
                return;
        call = new0(struct group_call, 1);
        if (!call) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        call->request = r;
        call->shard = s;
        coordinator_ask(s->coordinator, &call->ask, on_applied);
        if (queue)
                (void) queues_log_topic(r->broker, s, queue);
        else if (!q->queue[0])
                settings_log(r->broker, s, q->group);
        call->message = TAKE_PTR(q);
}

void handle_group_alter(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__GroupAlterRequest *q = NULL;
        bool is_change;

        if (!request_unpack(r, &drmq__proto__group_alter_request__descriptor, (void **) &q))
                return;
        is_change = q->n_setting + q->n_add_topic + q->n_remove_topic + q->n_slots > 0 ||
                    pauses_n_changes(q) > 0;
        if (!q->group[0] && !is_change && !q->queue[0] && q->shard == SHARD_METADATA && r->conn) {
                if (!request_await_news(r, handle_group_alter))
                        answer_names(r);
        } else if (!scope_is_valid(q->group))
                request_fail(r,
                             DRMQ_ERROR_INVALID_NAME,
                             "\"%.64s\" is not a valid group name: " GROUP_NAME_RULE,
                             q->group);
        else if (q->shard == SHARD_METADATA ? q->queue[0] != '\0' : is_change)
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request is malformed");
        else if (is_change)
                store(r, q);
        else if (q->shard != SHARD_METADATA)
                apply_on_shard(r, TAKE_PTR(q));
        else if (!request_await_news(r, handle_group_alter))
                (q->with_queues ? answer_queues : answer_settings)(r, q->group);
}

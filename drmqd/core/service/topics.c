/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The requests about topics, whose creation, growth and deletion are decisions of shard 0.
 * topics-internal.h lists the files that do each part.
 *
 * Changes are judged against the applied state, one request at a time: the next waits until the one
 * before is applied. So an entry in the log always takes effect, and two clients that make one
 * topic at the same moment both find it made. A request may change thousands of topics in one
 * entry; what is slow is only the sync.
 *
 *  I1  At most one change is in flight; partition ids are given from the applied state, above all
 *      that any shard knows.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "base/text/parse.h"
#include "base/text/plural.h"
#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/plan.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/conn/trial.h"
#include "drmqd/core/groups/redrive-owner.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/declared.h"
#include "drmqd/core/service/mirrors/mirrors.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/topic-policy.h"
#include "drmqd/core/service/topics-internal.h"

#define TOPICS_PER_REQUEST_MAX 100000u

/* How long a change waits for on-demand shards. After that it uses those that exist. */
#define CLASS_WAIT_USEC (10 * USEC_PER_SEC)
/* A waiting change looks for changes of the cluster this often, and runs again at least that often. */
#define CLASS_POLL_USEC (10 * USEC_PER_MSEC)
#define CLASS_RETRY_USEC (500 * USEC_PER_MSEC)

static void changes_go_on(struct broker *b);

struct change *change_free(struct change *c) {
        if (!c)
                return NULL;

        list_remove(&c->link);
        if (c->broker)
                io_timer_cancel(c->broker->io, &c->timer);
        message_free(c->message);
        plan_spread_free(c->spread);
        mem_free(c->errors);
        mem_free(c->dropped);
        mem_free(c->author_groups);
        return mem_free(c);
}

void change_write_op(struct change *c, struct byte_writer *w, enum admin_op op, const char *name) {
        c->op = op;
        if (c->n_topics < TRACED_MAX)
                c->names[c->n_topics] = name;
        c->n_topics++;
        byte_writer_u8(w, (uint8_t) op);
        byte_writer_string(w, name);
}

static int name_pointer_compare(const void *a, const void *b) {
        return strcmp(*(const char *const *) a, *(const char *const *) b);
}

/* Whether a name occurs twice: one entry may make a topic only once. */
static int names_repeat(char *const *names, size_t n) {
        _cleanup_(mem_freep) const char **sorted = new (const char *, n + 1);

        if (!sorted)
                return -ENOMEM;

        for (size_t i = 0; i < n; i++)
                sorted[i] = names[i];
        qsort(sorted, n, sizeof(sorted[0]), name_pointer_compare);
        for (size_t i = 1; i < n; i++)
                if (streq(sorted[i - 1], sorted[i]))
                        return 1;
        return 0;
}

/* Names what was asked for, however often it is said; 0: it does not say. */
static uint64_t change_call(const struct change *c) {
        switch (c->request->type) {
        case FRAME_TOPIC_CREATE:
                return ((const Drmq__Proto__TopicCreateRequest *) c->message)->call;
        case FRAME_TOPIC_DELETE:
                return ((const Drmq__Proto__TopicDeleteRequest *) c->message)->call;
        case FRAME_TOPIC_ALTER:
                return ((const Drmq__Proto__TopicAlterRequest *) c->message)->call;
        default:
                return 0;
        }
}

/* What was refused is refused again; what was made or deleted since the rest was done stays as it is. */
static void change_repeat(struct change *c) {
        const struct state *state = broker_metadata(c->broker)->state;
        const Drmq__Proto__TopicCreateRequest *q = c->message;

        for (size_t i = 0; i < c->n_errors; i++) {
                const bool is_there = c->request->type == FRAME_TOPIC_CREATE
                                              ? state_topic(state, q->topic[i]->name) != NULL
                                              : c->request->type == FRAME_TOPIC_ALTER;

                if (c->errors[i] == DRMQ_ERROR_NONE && !is_there)
                        c->errors[i] = DRMQ_ERROR_UNKNOWN_TOPIC;
        }
}

static bool is_extension(enum admin_op op) {
        return op == ADMIN_TOPIC_EXTEND || op == ADMIN_TOPIC_EXTEND_ON;
}

static void change_trace(const struct change *c) {
        const struct state *state = broker_metadata(c->broker)->state;
        const char *id = c->op == ADMIN_TOPIC_DELETE ? DRMQ_MESSAGE_TOPIC_DELETED
                         : is_extension(c->op)       ? DRMQ_MESSAGE_TOPIC_EXTENDED
                                                     : DRMQ_MESSAGE_TOPIC_CREATED;

        for (size_t i = 0; i < MIN(c->n_topics, TRACED_MAX); i++) {
                const struct topic *t = state_topic(state, c->names[i]);

                if (!t)
                        trace(c->broker->tracer,
                              LOG_INFO,
                              id,
                              FIELDS(FIELD_TOPIC(c->names[i])),
                              "Topic %s was deleted",
                              c->names[i]);
                else
                        trace(c->broker->tracer,
                              LOG_INFO,
                              id,
                              FIELDS(FIELD_TOPIC(c->names[i])),
                              "Topic %s was %s %" PRIu32 " %s",
                              c->names[i],
                              is_extension(c->op) ? "extended to" : "created with",
                              t->n_partitions,
                              plural(t->n_partitions, "partition", "partitions"));
                if (t && is_extension(c->op) &&
                    t->policy.policy.values[POLICY_CLEANUP] == CLEANUP_COMPACT)
                        trace(c->broker->tracer,
                              LOG_WARNING,
                              DRMQ_MESSAGE_KEYS_MOVED,
                              FIELDS(FIELD_TOPIC(t->name)),
                              "Compacted topic %s has gained partitions, so new values and tombstones may not replace the old values of their keys",
                              t->name);
        }
        if (c->n_topics > TRACED_MAX)
                trace(c->broker->tracer,
                      LOG_INFO,
                      id,
                      NULL,
                      "The same request applied this change to %zu more %s",
                      c->n_topics - TRACED_MAX,
                      plural(c->n_topics - TRACED_MAX, "topic", "topics"));
}

void change_on_done(struct waiter *w, int error) {
        struct change *c = CONTAINER_OF(w, struct change, waiter);
        struct broker *b = c->broker;

        if (error >= 0) {
                change_trace(c);
                change_drop_partitions(c);
                b->n_partitions_gone = topics_count_gone(b);
        }
        change_answer(c, error);
        change_free(c);
        b->topics_are_changing = false;
        changes_go_on(b);
}

/* What nobody can lead now takes no new partitions: their messages would wait with it. */
static int change_spread(struct change *c) {
        const struct state *metadata = broker_metadata_state(c->broker);
        int r;

        r = plan_spread_new(metadata, &c->spread);
        if (r < 0)
                return r;

        MAP_FOREACH(&metadata->cluster.shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (!decide_is_up(c->broker, s))
                        plan_spread_avoid(c->spread, s->number);
        }
        return 0;
}

static uint64_t count_cluster_changes(const struct broker *b) {
        return broker_metadata_state(b)->cluster.n_changes;
}

static void change_fail(struct change *c, enum drmq_error code, const char *why) {
        request_fail_of(
                TAKE_PTR(c->request), SHARD_METADATA, code, "Cannot change topics: %s", why);
        change_free(c);
}

static void change_on_timer(struct io_timer *t, void *userdata) {
        struct change *c = userdata;
        struct broker *b = c->broker;
        const enum drmq_error refusal = broker_refusal(b, broker_metadata(b));
        const usec_t now = io_now(b->io);

        if (refusal != DRMQ_ERROR_NONE)
                change_fail(c, refusal, drmq_error_text(refusal));
        else if (count_cluster_changes(b) != c->n_cluster_changes || now >= c->retry_usec ||
                 io_timer_set(b->io, t, usec_add(now, CLASS_POLL_USEC)) < 0) {
                list_remove(&c->link);
                list_append(&b->topic_changes, &c->link);
                changes_go_on(b);
        }
        broker_settle(b);
}

/* Sets @c aside, so that other changes can go first, and starts it over later. */
static void change_wait(struct change *c) {
        struct broker *b = c->broker;
        const usec_t now = io_now(b->io);

        c->spread = plan_spread_free(c->spread);
        c->n_topics = 0;
        c->lacks_metadata = false;
        c->assigned = (struct assigned){};
        memset(c->errors, 0, c->n_errors * sizeof(c->errors[0]));
        memset(c->class_partitions, 0, sizeof(c->class_partitions));

        c->retry_usec = usec_add(now, CLASS_RETRY_USEC);
        c->timer = (struct io_timer){ .on_timer = change_on_timer, .userdata = c };
        list_append(&b->waiting_topic_changes, &c->link);
        if (io_timer_set(b->io, &c->timer, usec_add(now, CLASS_POLL_USEC)) < 0)
                change_fail(c, DRMQ_ERROR_NO_MEMORY, drmq_error_text(DRMQ_ERROR_NO_MEMORY));
}

/* Requests the on-demand shards that the new partitions need. Returns true if the entry that was written
 * must be discarded; @c is then waiting or has been freed. */
static bool change_needs_shards(struct change *c) {
        const bool is_late = io_now(c->broker->io) >= c->deadline_usec;
        bool waits =
                (c->lacks_metadata || balancer_is_changing_class(c->broker->balancer)) && !is_late;
        bool lacks_shard = c->assigned.lacks_shard;

        c->n_cluster_changes = count_cluster_changes(c->broker);
        if (c->assigned.next_nodes && !is_late) {
                decide_assigned_shard(c->broker, c->assigned.next_class, c->assigned.next_nodes);
                waits = true;
        }
        for (unsigned i = 0; i < CLASSES_MAX && (is_late || !c->lacks_metadata); i++) {
                const struct shard_class k = class_of_index(i);

                if (c->class_partitions[i] == 0)
                        continue;
                lacks_shard = lacks_shard || !plan_spread_has(c->spread, k);
                if (!is_late &&
                    decide_class_shards(c->broker, k, c->class_partitions[i]) != CLASS_READY)
                        waits = true;
        }

        if (!waits && !lacks_shard)
                return false;
        if (is_late)
                change_fail(
                        c,
                        DRMQ_ERROR_TIMED_OUT, /* clients retry, because the nodes may return */
                        "no shard with that number of replicas could be started; check with drmqctl nodes that enough data nodes are up");
        else
                change_wait(c);
        return true;
}

/* Whether a topic has changed since the request was computed from it. */
static bool change_is_stale(const struct change *c) {
        const struct state *state = broker_metadata_state(c->broker);
        const Drmq__Proto__TopicAlterRequest *alter = c->message;
        const Drmq__Proto__TopicDeleteRequest *q = c->message;

        if (c->request->type == FRAME_TOPIC_ALTER) {
                const struct topic *t = state_topic(state, alter->name);

                return t && alter->version != 0 && alter->version != topic_version(t);
        }
        for (size_t i = 0;
             c->request->type == FRAME_TOPIC_DELETE && i < MIN(q->n_name, q->n_version);
             i++) {
                const struct topic *t = state_topic(state, q->name[i]);

                if (t && q->version[i] != 0 && q->version[i] != topic_version(t))
                        return true;
        }
        return false;
}

static void change_go(struct change *c) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        struct broker *b = c->broker;
        struct shard *s = broker_metadata(b);
        const bool is_repeated = state_has_done(s->state, change_call(c));
        struct byte_writer w;

        /* The call is not logged, so a repeated request is not mistaken for one that was done. */
        if (!is_repeated && change_is_stale(c)) {
                change_fail(c, DRMQ_ERROR_CONFLICT, drmq_error_text(DRMQ_ERROR_CONFLICT));
                return;
        }

        p = proposal_new(ENTRY_ADMIN, 0);
        byte_writer_init(&w, ENTRY_BYTES_MAX / 2);
        if (change_spread(c) < 0) {
                change_answer(c, -ENOMEM);
                change_free(c);
                return;
        }
        switch (c->request->type) {
        case FRAME_METADATA:
                change_create_missing(c, &w);
                break;
        case FRAME_TOPIC_CREATE:
                change_create(c, &w);
                break;
        case FRAME_TOPIC_ALTER:
                change_alter(c, &w);
                break;
        default:
                change_delete(c, &w);
        }

        if (!is_repeated && !b->trial && change_needs_shards(c)) {
                byte_writer_done(&w);
                return;
        }
        if (is_repeated)
                change_repeat(c);
        else if (change_call(c) != 0)
                state_write_call(&w, change_call(c)); /* also where nothing is to be changed */
        if (!p || w.failed || w.size == 0 || is_repeated || b->trial) {
                change_answer(c,
                              !p || w.failed             ? -ENOMEM
                              : b->trial && !is_repeated ? trial_apply(b, w.data, w.size)
                                                         : 0);
                byte_writer_done(&w);
                change_free(c);
                return;
        }

        (void) proposal_take_body(p, &w); /* it has not failed */
        b->topics_are_changing = true;    /* I1 */
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &c->waiter, change_on_done);
}

/* One that ends at once, as all do where another node leads, is no reason to go on from within it: as many
 * may wait as the stack is not deep. */
static void changes_go_on(struct broker *b) {
        struct change *c;

        if (b->topic_changes_go_on)
                return; /* who is above goes on with it */

        b->topic_changes_go_on = true;
        while (!b->topics_are_changing &&
               (c = list_pop(&b->topic_changes, struct change, link)) != NULL)
                change_go(c);
        b->topic_changes_go_on = false;
}

static void change_begin(struct request *r, void *message, size_t n_topics, char *const *names) {
        _cleanup_(change_freep) struct change *c = NULL;
        enum drmq_error refusal = broker_refusal(r->broker, broker_metadata(r->broker));
        struct broker *b = r->broker;
        int k;

        if (refusal != DRMQ_ERROR_NONE) {
                message_free(message);
                request_fail_of(r,
                                SHARD_METADATA,
                                refusal,
                                "Cannot change topics: %s",
                                drmq_error_text(refusal));
                return;
        }
        if (n_topics == 0 || n_topics > TOPICS_PER_REQUEST_MAX) {
                message_free(message);
                request_fail(r,
                             DRMQ_ERROR_TOO_LARGE,
                             "A request may name 1 to %u topics",
                             TOPICS_PER_REQUEST_MAX);
                return;
        }

        k = names ? names_repeat(names, n_topics) : 0;
        if (k > 0) {
                message_free(message);
                request_fail(
                        r, DRMQ_ERROR_INVALID_ARGUMENT, "A topic is named twice in one request");
                return;
        }

        c = new0(struct change, 1);
        if (c) {
                list_init(&c->link);
                c->errors = new0(enum drmq_error, n_topics);
        }
        if (c && r->conn && r->conn->groups && !(c->author_groups = mem_strdup(r->conn->groups)))
                k = -ENOMEM;
        if (k < 0 || !c || !c->errors) {
                message_free(message);
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        c->request = r;
        c->broker = b;
        c->message = message;
        c->n_errors = n_topics;
        c->author = r->conn ? r->conn->principal : (struct principal){};
        c->deadline_usec = usec_add(io_now(b->io), CLASS_WAIT_USEC);
        if (b->trial) {
                change_go(TAKE_PTR(c));
                return;
        }
        list_append(&b->topic_changes, &c->link);
        TAKE_PTR(c);
        changes_go_on(b);
}

void handle_metadata(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__MetadataRequest *q = NULL;
        const struct state *state = broker_metadata(r->broker)->state;
        bool is_missing = false;

        if (!request_unpack(r, &drmq__proto__metadata_request__descriptor, (void **) &q))
                return;

        if (q->n_topic > TOPICS_PER_REQUEST_MAX) {
                request_fail(r, DRMQ_ERROR_TOO_LARGE, "The request names too many topics");
                return;
        }
        if (q->current && request_await_news(r, handle_metadata))
                return;
        for (size_t i = 0; i < q->n_topic; i++)
                is_missing = is_missing ||
                             (topic_name_is_valid(q->topic[i]) && !state_topic(state, q->topic[i]));
        if (is_missing && request_await_metadata(r, handle_metadata))
                return;
        if (q->create && is_missing && r->broker->auto_create) {
                char *const *names = q->topic;
                size_t n = q->n_topic;

                change_begin(r, TAKE_PTR(q), n, names);
        } else
                metadata_answer(r, q);
}

/* Fails the request and returns false if the settings of a new topic cannot be stored. */
static bool settings_are_valid(struct request *r, const Drmq__Proto__NewTopic *t) {
        struct topic_draft d;
        const char *problem;

        topic_draft_init(&d, /* t= */ NULL);
        problem = declared_check(t->name, t->setting, t->n_setting)
                          ?: policy_change(&d, t->setting, t->n_setting);
        if (!problem && r->conn)
                problem = redrive_set_owner(r->broker,
                                            &d,
                                            t->setting,
                                            t->n_setting,
                                            owner_of(&r->conn->principal, r->conn->groups));
        if (!problem)
                return true;
        request_fail(r, DRMQ_ERROR_INVALID_ARGUMENT, "The settings are not valid: %s", problem);
        return false;
}

/* Fails the request and returns false if the replica count or rack rule of a new topic is not allowed. */
static bool placement_is_valid(struct request *r, const Drmq__Proto__NewTopic *t) {
        if (t->n_node_id > 0 && (t->replicas > 0 || t->is_rack_aware || t->with[0])) {
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "A topic whose nodes are named cannot have another placement rule");
                return false;
        }
        if (t->replicas == 0 && !t->is_rack_aware)
                return true;

        if (t->replicas > SHARD_REPLICAS_MAX)
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "A topic can have at most %u replicas",
                             SHARD_REPLICAS_MAX);
        else if (t->with[0])
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "A topic that is created with another one has that topic's replicas");
        else
                return true;
        return false;
}

void handle_topic_create(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__TopicCreateRequest *q = NULL;
        _cleanup_(mem_freep) char **names = NULL;
        size_t n;

        if (request_await_lead(r, handle_topic_create))
                return;
        if (!request_unpack(r, &drmq__proto__topic_create_request__descriptor, (void **) &q))
                return;

        r->charged_user_id = r->conn ? reserve_user(r->conn) : q->charged_user_id;
        n = q->n_topic;
        for (size_t i = 0; i < n; i++)
                if (!settings_are_valid(r, q->topic[i]) || !placement_is_valid(r, q->topic[i]) ||
                    (q->topic[i]->mirror && !mirror_source_is_valid(r, q->topic[i]->mirror)))
                        return;
        for (size_t i = 0; i < n; i++)
                if (!state_topic(broker_metadata_state(r->broker), q->topic[i]->name) &&
                    policy_await_bucket(r,
                                        NULL,
                                        q->topic[i]->setting,
                                        q->topic[i]->n_setting,
                                        handle_topic_create))
                        return;
        names = new (char *, n + 1);
        if (!names) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        for (size_t i = 0; i < n; i++)
                names[i] = q->topic[i]->name;
        change_begin(r, TAKE_PTR(q), n, names);
}

void handle_topic_alter(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__TopicAlterRequest *q = NULL;
        const struct topic *t;

        if (request_await_lead(r, handle_topic_alter))
                return;
        if (!request_unpack(r, &drmq__proto__topic_alter_request__descriptor, (void **) &q))
                return;
        t = state_topic(broker_metadata_state(r->broker), q->name);
        if (t && policy_await_bucket(r, t, q->setting, q->n_setting, handle_topic_alter))
                return;

        r->charged_user_id = r->conn ? reserve_user(r->conn) : q->charged_user_id;
        change_begin(r, TAKE_PTR(q), 1, NULL);
}

void handle_topic_delete(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__TopicDeleteRequest *q = NULL;
        char *const *names;
        size_t n;

        if (request_await_lead(r, handle_topic_delete))
                return;
        if (!request_unpack(r, &drmq__proto__topic_delete_request__descriptor, (void **) &q))
                return;

        names = q->name;
        n = q->n_name;
        change_begin(r, TAKE_PTR(q), n, names);
}

void topics_free_all(struct broker *b) {
        LIST_FOREACH(&b->waiting_topic_changes, c, struct change, link) {
                request_drop(c->request);
                change_free(c);
        }
        LIST_FOREACH(&b->topic_changes, c, struct change, link) {
                request_drop(c->request);
                change_free(c);
        }
}

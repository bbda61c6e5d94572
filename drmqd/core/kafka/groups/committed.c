/* SPDX-License-Identifier: Apache-2.0 */
/* OffsetCommit, TxnOffsetCommit, OffsetFetch and OffsetDelete. */
#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/groups/ordered-coordinator.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/groups/classic.h"
#include "drmqd/core/kafka/groups/positions.h"
#include "drmqd/core/node/route.h"
#include "state/groups/positions/position-metadata.h"

#define KEY_TXN_COMMIT 28
/* From this version on, TxnOffsetCommit begins a transaction if none is open (KIP-890). */
#define TXN_VERSION_BEGINS 5
#define TXN_VERSION_TOPIC_IDS 6

struct offset_topic {
        const char *name;
        struct kafka_uuid id;
        struct kafka_position *partitions;
        size_t n_partitions;
        int32_t *indexes; /* in an OffsetFetch request */
        size_t n_indexes;
};

struct offset_group {
        const char *name;
        int32_t generation;
        const char *member;
        const char *instance;
        struct offset_topic *topics;
        size_t n_topics;
        enum kafka_error error;

        const char *transactional_id; /* NULL except in TxnOffsetCommit */
        int64_t producer_id;
        int16_t producer_epoch;
};

KAFKA_SCHEMA_OF(result, kafka_position, KAFKA_FIELD(index), KAFKA_FIELD(error))
KAFKA_SCHEMA_OF(result_topic,
                offset_topic,
                KAFKA_FIELD(name, .before = 10),
                KAFKA_FIELD(id, .since = 10),
                KAFKA_STRUCTS(partitions, result))

/* Finds a topic of a commit or of OffsetFetch. Returns the error of all its partitions. */
static enum kafka_error
find_topic(struct kafka_call *call, const struct offset_topic *t, const struct topic **ret) {
        const bool has_id = call->header.version >=
                            (call->header.key == KEY_TXN_COMMIT ? TXN_VERSION_TOPIC_IDS : 10);

        *ret = has_id ? kafka_topic_by_id(call->broker, &t->id)
                      : kafka_find_topic(call, t->name, /* id= */ NULL);
        if (has_id && !*ret)
                return KAFKA_UNKNOWN_TOPIC_ID;
        return kafka_topic_denial(call, has_id ? (*ret)->name : t->name, /* id= */ NULL);
}

/* ---- OffsetCommit and TxnOffsetCommit ---- */

KAFKA_SCHEMA_OF(commit_partition,
                kafka_position,
                KAFKA_FIELD(index),
                KAFKA_FIELD(offset),
                KAFKA_FIELD(epoch, .since = 6, .value = -1),
                KAFKA_FIXED(KAFKA_INT64, -1, .since = 1, .before = 2), /* time */
                KAFKA_FIELD(metadata))
KAFKA_SCHEMA_OF(commit_topic,
                offset_topic,
                KAFKA_FIELD(name, .before = 10),
                KAFKA_FIELD(id, .since = 10),
                KAFKA_STRUCTS(partitions, commit_partition))
KAFKA_SCHEMA_OF(commit_request,
                offset_group,
                KAFKA_FIELD(name),
                KAFKA_FIELD(generation, .since = 1, .value = -1),
                KAFKA_FIELD(member, .since = 1),
                KAFKA_FIELD(instance, .since = 7, .is_nullable = true),
                KAFKA_FIXED(KAFKA_INT64, -1, .since = 2, .before = 5), /* retention */
                KAFKA_STRUCTS(topics, commit_topic))
KAFKA_SCHEMA_OF(commit_response,
                offset_group,
                KAFKA_THROTTLE(.since = 3),
                KAFKA_STRUCTS(topics, result_topic))

KAFKA_SCHEMA_OF(txn_partition,
                kafka_position,
                KAFKA_FIELD(index),
                KAFKA_FIELD(offset),
                KAFKA_FIELD(epoch, .since = 2, .value = -1),
                KAFKA_FIELD(metadata))
KAFKA_SCHEMA_OF(txn_topic,
                offset_topic,
                KAFKA_FIELD(name, .before = TXN_VERSION_TOPIC_IDS),
                KAFKA_FIELD(id, .since = TXN_VERSION_TOPIC_IDS),
                KAFKA_STRUCTS(partitions, txn_partition))
KAFKA_SCHEMA_OF(txn_request,
                offset_group,
                KAFKA_FIELD(transactional_id),
                KAFKA_FIELD(name),
                KAFKA_FIELD(producer_id),
                KAFKA_FIELD(producer_epoch),
                KAFKA_FIELD(generation, .since = 3, .value = -1),
                KAFKA_FIELD(member, .since = 3),
                KAFKA_FIELD(instance, .since = 3, .is_nullable = true),
                KAFKA_STRUCTS(topics, txn_topic))
KAFKA_SCHEMA_OF(txn_result_topic,
                offset_topic,
                KAFKA_FIELD(name, .before = TXN_VERSION_TOPIC_IDS),
                KAFKA_FIELD(id, .since = TXN_VERSION_TOPIC_IDS),
                KAFKA_STRUCTS(partitions, result))
KAFKA_SCHEMA_OF(txn_response,
                offset_group,
                KAFKA_THROTTLE(),
                KAFKA_STRUCTS(topics, txn_result_topic))

static int respond_with_body(struct kafka_call *call) {
        return kafka_respond(call, call->body);
}

/* The partition's leader repeats this check against the log, so a commit that is overtaken by a
 * rebalance on its way there fails. */
static int commit_check(struct kafka_call *call) {
        const struct offset_group *q = call->body;
        struct kafka_positions *job = call->state;
        const struct ordered_group *g = kafka_find_group(call, q->name);
        /* A producer that does not know its consumer's membership is fenced only by its own id. */
        const bool is_unchecked =
                job->transaction && q->generation < 0 && !q->member[0] && !q->instance;
        const struct ordered_member *m = is_unchecked ? NULL : kafka_find_member(g, q->member);
        const enum kafka_error stale =
                job->transaction && call->header.version < TXN_VERSION_TOPIC_IDS
                        ? KAFKA_ILLEGAL_GENERATION
                        : KAFKA_STALE_MEMBER_EPOCH;
        const bool is_classic = classic_find(call->broker->classic, q->name);
        enum kafka_error error = kafka_coordinator_error(call, q->name);
        bool is_stale = false;

        /* A KIP-848 consumer sends a member id even if it has never joined. */
        if (!error && q->generation < 0 && (!q->member[0] || (!g && !is_classic)))
                error = (g || is_classic) && !is_unchecked ? KAFKA_UNKNOWN_MEMBER_ID : KAFKA_NONE;
        else if (!error && is_classic)
                error = classic_commit_error(call, q->name, q->member, q->instance, q->generation)
                                ?: m ? KAFKA_NONE
                                     : KAFKA_REBALANCE_IN_PROGRESS;
        else if (!error)
                error = !m ? KAFKA_UNKNOWN_MEMBER_ID : q->generation <= 0 ? stale : KAFKA_NONE;
        /* A transactional producer would take this error as fatal. */
        if (error == KAFKA_REBALANCE_IN_PROGRESS && job->transaction)
                error = m ? KAFKA_NONE : KAFKA_UNAVAILABLE;

        job->member = m ? arena_string(&call->arena, m->name, strlen(m->name)) : "";
        if (!job->member)
                return -ENOMEM;
        /* The generation of a classic group is logged only when its rebalance has succeeded. */
        job->generation = !g || !m ? 0 : is_classic ? g->generation : (uint64_t) q->generation;
        /* A change of subscription is logged as a join, which must not fail a commit on its way. */
        if (m && !is_classic)
                job->generation = MAX(job->generation, m->joined);
        for (size_t i = 0; i < job->n; i++) {
                struct kafka_position *p = job->all[i];
                const struct ordered_partition *op =
                        is_classic ? NULL : ordered_partition(g, p->id);
                const bool is_early = op && op->granted > (uint64_t) q->generation;

                if (!p->is_pending ||
                    (!error &&
                     (!m || (!is_early && ordered_owns(g, m->name, job->generation, p->id)))))
                        continue;
                p->error = error ?: stale;
                p->is_pending = false;
                is_stale |= p->error == KAFKA_STALE_MEMBER_EPOCH ||
                            p->error == KAFKA_ILLEGAL_GENERATION;
        }
        ordered_counters(call->broker->ordered)->n_stale_commits += is_stale;
        return 0;
}

struct commit {
        struct kafka_positions job;
        Drmq__Proto__ProducerTransaction transaction;
};

/* Returns the error of all partitions. */
static enum kafka_error begin_transactional(struct kafka_call *call, struct commit *c) {
        const struct offset_group *q = call->body;

        drmq__proto__producer_transaction__init(&c->transaction);
        c->transaction.id = (char *) q->transactional_id;
        c->transaction.producer_id = q->producer_id;
        c->transaction.epoch = q->producer_epoch;
        c->transaction.may_begin = call->header.version >= TXN_VERSION_BEGINS;
        c->job.transaction = &c->transaction;
        if (kafka_transaction_denial(call, q->transactional_id))
                return KAFKA_TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
        if (!transaction_id_is_valid(q->transactional_id))
                return KAFKA_INVALID_REQUEST;
        return q->producer_id < 0 || q->producer_epoch < 0 ? KAFKA_INVALID_PRODUCER_ID_MAPPING
                                                           : KAFKA_NONE;
}

static int handle_commit(struct kafka_call *call) {
        struct commit *c = kafka_positions_begin(call, sizeof(*c));
        struct kafka_positions *job = call->state;
        const struct offset_group *q = call->body;
        enum kafka_error error;

        if (!c)
                return -ENOMEM;
        error = (q->transactional_id ? begin_transactional(call, c) : KAFKA_NONE)
                        ?: kafka_coordinator_error(call, q->name);
        job->group = q->name;
        job->op = KAFKA_POSITION_COMMIT;
        job->check = commit_check;
        job->on_done = respond_with_body;
        for (const struct offset_topic *t = q->topics; t < q->topics + q->n_topics; t++) {
                const struct topic *topic = NULL;
                const enum kafka_error topic_error = error ?: find_topic(call, t, &topic);

                for (size_t i = 0; i < t->n_partitions; i++) {
                        struct kafka_position *p = t->partitions + i;

                        if (topic_error)
                                p->error = topic_error;
                        else if (strlen(p->metadata) > POSITION_METADATA_MAX)
                                p->error = KAFKA_OFFSET_METADATA_TOO_LARGE;
                        else if (p->offset >= 0 && (uint64_t) p->offset > OFFSET_MAX)
                                p->error = KAFKA_OFFSET_OUT_OF_RANGE;
                        else if (kafka_positions_add(call, p, kafka_partition_id(topic, p->index)) <
                                 0)
                                return -ENOMEM;
                }
        }
        return kafka_positions_run(call);
}

/* ---- OffsetFetch ---- */

struct offsets_request {
        struct offset_group only;
        struct offset_group *groups;
        size_t n_groups;
        bool require_stable;
};
KAFKA_SCHEMA_OF(asked_topic,
                offset_topic,
                KAFKA_FIELD(name, .before = 10),
                KAFKA_FIELD(id, .since = 10),
                KAFKA_ARRAY(indexes))
KAFKA_SCHEMA_OF(asked_group,
                offset_group,
                KAFKA_FIELD(name),
                KAFKA_FIELD(member, .since = 9, .is_nullable = true),
                KAFKA_FIELD(generation, .since = 9),
                KAFKA_STRUCTS(topics, asked_topic, .is_nullable = true))
KAFKA_SCHEMA(offsets_request,
             KAFKA_FIELD(only.name, .before = 8),
             KAFKA_STRUCT(only.topics,
                          asked_topic,
                          .before = 8,
                          .is_nullable = true,
                          .is_array = true,
                          .count_offset = offsetof(kafka_self, only.n_topics)),
             KAFKA_STRUCTS(groups, asked_group, .since = 8),
             KAFKA_FIELD(require_stable, .since = 7))

KAFKA_SCHEMA_OF(read_partition,
                kafka_position,
                KAFKA_FIELD(index),
                KAFKA_FIELD(offset),
                KAFKA_FIELD(epoch, .since = 5),
                KAFKA_FIELD(metadata),
                KAFKA_FIELD(error))
KAFKA_SCHEMA_OF(read_topic,
                offset_topic,
                KAFKA_FIELD(name, .before = 10),
                KAFKA_FIELD(id, .since = 10),
                KAFKA_STRUCTS(partitions, read_partition))
KAFKA_SCHEMA_OF(read_group,
                offset_group,
                KAFKA_FIELD(name),
                KAFKA_STRUCTS(topics, read_topic),
                KAFKA_FIELD(error))
KAFKA_SCHEMA_OF(offsets_response,
                offsets_request,
                KAFKA_THROTTLE(.since = 3),
                KAFKA_STRUCT(only.topics,
                             read_topic,
                             .before = 8,
                             .is_array = true,
                             .count_offset = offsetof(kafka_self, only.n_topics)),
                KAFKA_FIELD(only.error, .since = 2, .before = 8),
                KAFKA_STRUCTS(groups, read_group, .since = 8))

struct reading {
        struct kafka_positions job;
        struct offset_group *group, *end;
        bool is_all; /* the group's request names no topics */
        enum kafka_error refresh_error;
};

static int read_next_group(struct kafka_call *call);

static int on_read(struct kafka_call *call) {
        const struct offsets_request *q = call->body;
        struct reading *s = call->state;
        struct offset_group *g = s->group++;

        for (const struct offset_topic *t = g->topics; t < g->topics + g->n_topics; t++)
                for (size_t i = 0; i < t->n_partitions; i++) {
                        enum kafka_error *error = &t->partitions[i].error;

                        if (*error == KAFKA_UNKNOWN_TOPIC_OR_PARTITION)
                                *error = KAFKA_NONE;
                        /* librdkafka asks again only after this error. */
                        if (*error == KAFKA_UNAVAILABLE && q->require_stable && !s->is_all)
                                *error = KAFKA_UNSTABLE_OFFSET_COMMIT;
                        else if (*error && *error != KAFKA_TOPIC_AUTHORIZATION_FAILED &&
                                 *error != KAFKA_UNKNOWN_TOPIC_ID &&
                                 *error != KAFKA_UNSTABLE_OFFSET_COMMIT)
                                g->error = *error;
                }
        return kafka_then(call, read_next_group, USEC_INFINITY);
}

static int read_topics(struct kafka_call *call, enum kafka_error error) {
        struct reading *s = call->state;
        struct offset_group *g = s->group;

        if (g->n_topics == 0)
                g->error = error;
        for (struct offset_topic *t = g->topics; t < g->topics + g->n_topics; t++) {
                const struct topic *topic = NULL;
                const enum kafka_error topic_error = error ?: find_topic(call, t, &topic);

                t->partitions = kafka_new(call, struct kafka_position, t->n_indexes);
                if (!t->partitions)
                        return -ENOMEM;
                for (; t->n_partitions < t->n_indexes; t->n_partitions++) {
                        struct kafka_position *p = t->partitions + t->n_partitions;

                        p->index = t->indexes[t->n_partitions];
                        p->offset = p->epoch = -1;
                        p->error = topic_error;
                        if (!topic_error &&
                            kafka_positions_add(call, p, kafka_partition_id(topic, p->index)) < 0)
                                return -ENOMEM;
                }
        }
        s->job.on_done = on_read;
        return kafka_positions_run(call);
}

/* Turns the listing into a request that names its partitions. */
static int on_listed(struct kafka_call *call) {
        struct reading *s = call->state;
        const struct topic_partition **all =
                kafka_new(call, const struct topic_partition *, s->job.n);
        int32_t *indexes = kafka_new(call, int32_t, s->job.n);
        struct offset_group *g = s->group;
        size_t n = 0;

        g->topics = kafka_new(call, struct offset_topic, s->job.n);
        if (!all || !indexes || !g->topics)
                return -ENOMEM;
        for (size_t i = 0; !s->job.error && i < s->job.n; i++) {
                all[n] = state_topic_partition(broker_metadata_state(call->broker),
                                               s->job.all[i]->id);
                n += all[n] != NULL;
        }
        s->job.n = 0;
        kafka_sort_partitions(all, n);

        for (size_t i = 0; i < n; i++) {
                const char *name = all[i]->topic->name;

                if (i == 0 || all[i]->topic != all[i - 1]->topic)
                        g->topics[g->n_topics++] = (struct offset_topic){
                                .name = arena_string(&call->arena, name, strlen(name)),
                                .id = kafka_topic_id(all[i]->topic),
                                .indexes = indexes + i,
                        };
                if (!g->topics[g->n_topics - 1].name)
                        return -ENOMEM;
                indexes[i] = (int32_t) all[i]->number;
                g->topics[g->n_topics - 1].n_indexes++;
        }
        return read_topics(call, s->job.error);
}

static int read_next_group(struct kafka_call *call) {
        struct reading *s = call->state;
        enum kafka_error error;

        if (s->group == s->end)
                return respond_with_body(call);
        error = s->refresh_error ?: kafka_group_error(call, s->group->name);
        s->job.group = s->group->name;
        s->is_all = !s->group->topics;
        if (error || !s->is_all)
                return read_topics(call, error);
        s->job.on_position = kafka_positions_collect;
        s->job.on_done = on_listed;
        return kafka_positions_list(call);
}

static int on_refreshed(struct kafka_call *call) {
        struct reading *s = call->state;

        s->refresh_error = s->job.error;
        return read_next_group(call);
}

/* Any node serves it, since the offsets come from the partitions' leaders. */
static int handle_offsets_fetch(struct kafka_call *call) {
        struct reading *s = kafka_positions_begin(call, sizeof(*s));
        struct offsets_request *q = call->body;

        if (!s)
                return -ENOMEM;
        s->group = call->header.version >= 8 ? q->groups : &q->only;
        s->end = s->group + (call->header.version >= 8 ? q->n_groups : 1);
        s->job.op = KAFKA_POSITION_READ;
        s->job.require_stable = q->require_stable;
        s->job.on_done = on_refreshed;
        return kafka_positions_refresh(call);
}

/* ---- OffsetDelete ---- */

KAFKA_SCHEMA_OF(delete_partition, kafka_position, KAFKA_FIELD(index))
KAFKA_SCHEMA_OF(delete_topic,
                offset_topic,
                KAFKA_FIELD(name),
                KAFKA_STRUCTS(partitions, delete_partition))
KAFKA_SCHEMA_OF(delete_request,
                offset_group,
                KAFKA_FIELD(name),
                KAFKA_STRUCTS(topics, delete_topic))
KAFKA_SCHEMA_OF(delete_response,
                offset_group,
                KAFKA_FIELD(error),
                KAFKA_THROTTLE(),
                KAFKA_STRUCTS(topics, result_topic))

static int note_offset(struct kafka_call *call, const char *group, uint64_t partition_id) {
        (void) group;
        (void) partition_id;
        ((struct offset_group *) call->body)->error = KAFKA_NONE;
        return 0;
}

static int on_searched(struct kafka_call *call) {
        const struct offset_group *q = call->body;
        const struct kafka_positions *job = call->state;

        if (!q->error)
                return respond_with_body(call);
        return kafka_respond(call, &(struct offset_group){ .error = job->error ?: q->error });
}

/* There is nothing to delete. That is an error if the group has no other offsets either. */
static int search_group(struct kafka_call *call) {
        struct kafka_positions *job = call->state;

        ((struct offset_group *) call->body)->error = KAFKA_GROUP_ID_NOT_FOUND;
        job->on_position = note_offset;
        job->on_done = on_searched;
        return kafka_positions_list(call);
}

/* Runs twice. It first reads, so that it deletes only offsets and never a lease group. */
static int delete_step(struct kafka_call *call) {
        const struct offset_group *q = call->body;
        struct kafka_positions *job = call->state;
        const bool has_read = job->on_done == delete_step;
        bool has_denial = false;

        for (const struct offset_topic *t = q->topics; t < q->topics + q->n_topics; t++) {
                const struct topic *topic = kafka_find_topic(call, t->name, /* id= */ NULL);
                const enum kafka_error denial = kafka_topic_denial(call, t->name, /* id= */ NULL);
                const bool is_subscribed =
                        ordered_is_subscribed(kafka_find_group(call, q->name), t->name);

                has_denial |= denial != KAFKA_NONE;
                for (size_t i = 0; i < t->n_partitions; i++) {
                        struct kafka_position *p = t->partitions + i;

                        if (denial || is_subscribed)
                                p->error = denial ?: KAFKA_GROUP_SUBSCRIBED_TO_TOPIC;
                        if (!p->error && !p->is_absent &&
                            kafka_positions_add(call, p, kafka_partition_id(topic, p->index)) < 0)
                                return -ENOMEM;
                }
        }
        if (has_read && job->n == 0 && !job->error && !has_denial &&
            !kafka_find_group(call, q->name))
                return search_group(call);
        job->op = has_read ? KAFKA_POSITION_DELETE : KAFKA_POSITION_READ;
        job->on_done = has_read ? respond_with_body : delete_step;
        return kafka_positions_run(call);
}

static int handle_delete(struct kafka_call *call) {
        struct kafka_positions *job = kafka_positions_begin(call, sizeof(*job));
        const struct offset_group *q = call->body;
        const enum kafka_error error = kafka_coordinator_error(call, q->name);

        if (!job)
                return -ENOMEM;
        if (error)
                return kafka_respond(call, &(struct offset_group){ .error = error });
        job->group = q->name;
        return delete_step(call);
}

const struct kafka_api kafka_committed_apis[] = {
        { .wire = { "OffsetCommit", 8, 0, 10, 8, commit_request_schema, commit_response_schema },
          .handle = handle_commit },
        { .wire = { "TxnOffsetCommit",
                    KEY_TXN_COMMIT,
                    0,
                    6,
                    3,
                    txn_request_schema,
                    txn_response_schema },
          .handle = handle_commit },
        { .wire = { "OffsetFetch", 9, 0, 10, 6, offsets_request_schema, offsets_response_schema },
          .handle = handle_offsets_fetch,
          .is_read_only = true },
        { .wire = { "OffsetDelete",
                    47,
                    0,
                    0,
                    KAFKA_NEVER_FLEXIBLE,
                    delete_request_schema,
                    delete_response_schema },
          .handle = handle_delete },
        {},
};

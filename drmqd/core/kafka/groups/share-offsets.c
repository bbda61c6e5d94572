/* SPDX-License-Identifier: Apache-2.0 */
/* DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets. Any node serves them.
 * Each first lists the group on all shards. */
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/groups/positions.h"
#include "drmqd/core/kafka/groups/share-session.h"
#include "drmqd/core/node/route.h"

#define KEY_DELETE_OFFSETS 92

struct offset_partition {
        struct kafka_position position;
        int64_t lag;
        const char *message;
};

struct offset_topic {
        const char *name;
        struct kafka_uuid id;
        int32_t *indexes;
        size_t n_indexes;
        struct offset_partition *partitions;
        size_t n_partitions;
        enum kafka_error error;
        const char *message;
};

/* The request and the response of a change, and one group of a description. */
struct offset_group {
        const char *name;
        struct offset_topic *topics; /* NULL in a request to describe: all */
        size_t n_topics;
        enum kafka_error error;
        const char *message;
};

struct offset_groups {
        struct offset_group *groups;
        size_t n_groups;
};

/* The group on one partition. */
struct progress {
        struct map_node node;
        uint64_t partition_id;
        int64_t start, lag;
};

struct listing {
        struct kafka_positions job;
        struct map progress; /* by partition id */
        bool has_members;
        size_t n_described;
};

static int progress_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct progress, node)->partition_id);
}

static int note_progress(struct kafka_call *call, const Drmq__Proto__GroupStatus *s) {
        struct progress *p = kafka_new(call, struct progress, 1);
        struct listing *l = call->state;

        if (!p)
                return -ENOMEM;
        p->partition_id = s->partition_id;
        p->start = (int64_t) s->first_offset;
        p->lag = (int64_t) (s->end_offset - s->first_offset - s->n_done);
        (void) map_insert(&l->progress, &p->partition_id, &p->node, NULL);
        l->has_members |= s->n_members > 0;
        return 0;
}

static const struct progress *
find_progress(const struct listing *l, const struct topic *t, int32_t index) {
        const uint64_t id = kafka_partition_id(t, index);
        const struct map_node *n = map_find(&l->progress, &id);

        return n ? CONTAINER_OF(n, struct progress, node) : NULL;
}

static int list(struct kafka_call *call, const char *group, kafka_step_t step) {
        struct listing *l = call->state;

        map_init(&l->progress, progress_compare);
        l->job.group = group;
        l->job.on_share = note_progress;
        l->job.on_done = step;
        l->job.error = l->job.error ?: share_group_error(call, group);
        return l->job.error ? kafka_then(call, step, USEC_INFINITY) : kafka_positions_list(call);
}

/* Lets the node catch up with the metadata, and runs @step. */
static int begin(struct kafka_call *call, kafka_step_t step) {
        struct kafka_positions *job = kafka_positions_begin(call, sizeof(struct listing));

        if (!job)
                return -ENOMEM;
        job->on_done = step;
        return kafka_positions_refresh(call);
}

static const char *error_message(enum kafka_error error) {
        switch (error) {
        case KAFKA_NON_EMPTY_GROUP:
                return "The share group has members. Stop them first";
        case KAFKA_GROUP_ID_NOT_FOUND:
                return SHARE_GROUP_NOT_FOUND;
        case KAFKA_INCONSISTENT_GROUP_PROTOCOL:
                return "A consumer group of this name has members or committed offsets for the topic";
        case KAFKA_INVALID_GROUP_ID:
                return "The name of the share group is not valid, or too long for its dead-letter topic";
        case KAFKA_OFFSET_OUT_OF_RANGE:
                return "This offset, or another one on the same shard, is outside its partition";
        case KAFKA_INVALID_COMMIT_OFFSET_SIZE:
                return "The node has too many groups and committed offsets (limits.positions)";
        case KAFKA_UNSUPPORTED_VERSION:
                return "Every node of the cluster must run this version first";
        default:
                return NULL;
        }
}

/* Sets the topic's id, or its error if the client has no right on it. Returns NULL if it is not found. */
static const struct topic *find_topic(struct kafka_call *call, struct offset_topic *out) {
        const struct topic *t = kafka_find_topic(call, out->name, /* id= */ NULL);

        out->error = kafka_topic_denial(call, out->name, /* id= */ NULL);
        if (out->error || !t)
                return NULL;
        out->id = kafka_topic_id(t);
        return t;
}

/* ---- Describe ---- */

KAFKA_SCHEMA_OF(wanted_topic, offset_topic, KAFKA_FIELD(name), KAFKA_ARRAY(indexes))
KAFKA_SCHEMA_OF(wanted_group,
                offset_group,
                KAFKA_FIELD(name),
                KAFKA_STRUCTS(topics, wanted_topic, .is_nullable = true))
KAFKA_SCHEMA_OF(describe_request, offset_groups, KAFKA_STRUCTS(groups, wanted_group))
KAFKA_SCHEMA_OF(described_partition,
                offset_partition,
                KAFKA_FIELD(position.index),
                KAFKA_FIELD(position.offset),
                KAFKA_FIXED(KAFKA_INT32, -1), /* leader epoch */
                KAFKA_FIELD(lag, .since = 1),
                KAFKA_FIELD(position.error),
                KAFKA_FIELD(message, .is_nullable = true))
KAFKA_SCHEMA_OF(described_topic,
                offset_topic,
                KAFKA_FIELD(name),
                KAFKA_FIELD(id),
                KAFKA_STRUCTS(partitions, described_partition))
KAFKA_SCHEMA_OF(described_group,
                offset_group,
                KAFKA_FIELD(name),
                KAFKA_STRUCTS(topics, described_topic),
                KAFKA_FIELD(error),
                KAFKA_FIELD(message, .is_nullable = true))
KAFKA_SCHEMA_OF(describe_response,
                offset_groups,
                KAFKA_THROTTLE(),
                KAFKA_STRUCTS(groups, described_group))

/* Fills in the request as if it had named every partition that the group is on. */
static int want_all(struct kafka_call *call, struct offset_group *g) {
        const struct state *metadata = broker_metadata_state(call->broker);
        const struct listing *l = call->state;
        const struct topic_partition **all =
                kafka_new(call, const struct topic_partition *, l->progress.n_nodes);
        int32_t *indexes = kafka_new(call, int32_t, l->progress.n_nodes);
        size_t n = 0;

        g->topics = kafka_new(call, struct offset_topic, l->progress.n_nodes);
        if (!all || !indexes || !g->topics)
                return -ENOMEM;
        MAP_FOREACH(&l->progress, i) {
                all[n] = state_topic_partition(
                        metadata, CONTAINER_OF(i, struct progress, node)->partition_id);
                n += all[n] != NULL;
        }
        kafka_sort_partitions(all, n);
        for (size_t i = 0; i < n; i++) {
                const char *name = all[i]->topic->name;

                if (i == 0 || all[i]->topic != all[i - 1]->topic)
                        g->topics[g->n_topics++] = (struct offset_topic){
                                .name = arena_string(&call->arena, name, strlen(name)),
                                .indexes = indexes + i
                        };
                if (!g->topics[g->n_topics - 1].name)
                        return -ENOMEM;
                indexes[i] = (int32_t) all[i]->number;
                g->topics[g->n_topics - 1].n_indexes++;
        }
        return 0;
}

static int describe_topic(struct kafka_call *call, struct offset_topic *out) {
        const struct topic *t = find_topic(call, out);

        out->partitions = kafka_new(call, struct offset_partition, out->n_indexes);
        if (!out->partitions)
                return -ENOMEM;
        for (size_t i = 0; i < out->n_indexes; i++) {
                const struct progress *p = find_progress(call->state, t, out->indexes[i]);

                out->partitions[out->n_partitions++] = (struct offset_partition){
                        .position = { .index = out->indexes[i],
                                      .offset = p ? p->start : -1,
                                      .error = out->error },
                        .lag = p ? p->lag : -1,
                };
        }
        return 0;
}

static int describe_next(struct kafka_call *call);

static int describe(struct kafka_call *call) {
        const struct offset_groups *q = call->body;
        struct listing *l = call->state;
        struct offset_group *g = q->groups + l->n_described++;
        int r = 0;

        g->error = l->job.error;
        g->message = error_message(g->error);
        if (g->error)
                g->n_topics = 0;
        else if (!g->topics)
                r = want_all(call, g);
        for (size_t i = 0; r >= 0 && i < g->n_topics; i++)
                r = describe_topic(call, g->topics + i);
        if (g->error != KAFKA_UNAVAILABLE)
                l->job.error = KAFKA_NONE;
        return r < 0 ? r : describe_next(call);
}

static int describe_next(struct kafka_call *call) {
        const struct offset_groups *q = call->body;
        const struct listing *l = call->state;

        return l->n_described == q->n_groups ? kafka_respond(call, q)
                                             : list(call, q->groups[l->n_described].name, describe);
}

static int handle_describe(struct kafka_call *call) {
        const struct offset_groups *q = call->body;

        return q->n_groups > SHARE_DESCRIBED_MAX ? -E2BIG : begin(call, describe_next);
}

/* ---- Alter and delete ---- */

KAFKA_SCHEMA_OF(new_partition,
                offset_partition,
                KAFKA_FIELD(position.index),
                KAFKA_FIELD(position.offset))
KAFKA_SCHEMA_OF(new_topic,
                offset_topic,
                KAFKA_FIELD(name),
                KAFKA_STRUCTS(partitions, new_partition))
KAFKA_SCHEMA_OF(alter_request, offset_group, KAFKA_FIELD(name), KAFKA_STRUCTS(topics, new_topic))
KAFKA_SCHEMA_OF(altered_partition,
                offset_partition,
                KAFKA_FIELD(position.index),
                KAFKA_FIELD(position.error),
                KAFKA_FIELD(message, .is_nullable = true))
KAFKA_SCHEMA_OF(altered_topic,
                offset_topic,
                KAFKA_FIELD(name),
                KAFKA_FIELD(id),
                KAFKA_STRUCTS(partitions, altered_partition))
KAFKA_SCHEMA_OF(alter_response,
                offset_group,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(error),
                KAFKA_FIELD(message, .is_nullable = true),
                KAFKA_STRUCTS(topics, altered_topic))

KAFKA_SCHEMA_OF(named_topic, offset_topic, KAFKA_FIELD(name))
KAFKA_SCHEMA_OF(delete_request, offset_group, KAFKA_FIELD(name), KAFKA_STRUCTS(topics, named_topic))
KAFKA_SCHEMA_OF(deleted_topic,
                offset_topic,
                KAFKA_FIELD(name),
                KAFKA_FIELD(id),
                KAFKA_FIELD(error),
                KAFKA_FIELD(message, .is_nullable = true))
KAFKA_SCHEMA_OF(delete_response,
                offset_group,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(error),
                KAFKA_FIELD(message, .is_nullable = true),
                KAFKA_STRUCTS(topics, deleted_topic))

static int fail(struct kafka_call *call, enum kafka_error error) {
        return kafka_respond(
                call, &(struct offset_group){ .error = error, .message = error_message(error) });
}

static int on_changed(struct kafka_call *call) {
        const struct kafka_positions *job = call->state;
        const struct offset_group *g = call->body;

        /* Clients retry only after an error of the whole group. */
        if (job->error == KAFKA_UNAVAILABLE)
                return fail(call, job->error);
        for (struct offset_topic *t = g->topics; t < g->topics + g->n_topics; t++)
                for (struct offset_partition *p = t->partitions;
                     p < t->partitions + t->n_partitions;
                     p++) {
                        p->message = error_message(p->position.error);
                        t->error = t->error ?: p->position.error;
                }
        return kafka_respond(call, g);
}

static int alter_topic(struct kafka_call *call, struct offset_topic *out) {
        const struct topic *t = find_topic(call, out);

        for (size_t i = 0; i < out->n_partitions; i++) {
                struct kafka_position *p = &out->partitions[i].position;
                const uint64_t id = kafka_partition_id(t, p->index);

                if (id == 0)
                        p->error = out->error ?: KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
                else if (p->offset < 0)
                        p->error = KAFKA_OFFSET_OUT_OF_RANGE;
                else if (kafka_positions_add(call, p, id) < 0)
                        return -ENOMEM;
        }
        return 0;
}

static int delete_topic(struct kafka_call *call, struct offset_topic *out) {
        const struct topic *t = find_topic(call, out);
        const uint32_t n = t ? t->n_partitions : 0;

        out->partitions = kafka_new(call, struct offset_partition, n);
        if (!out->partitions)
                return -ENOMEM;
        for (uint32_t i = 0; i < n; i++)
                if (find_progress(call->state, t, (int32_t) i) &&
                    kafka_positions_add(call,
                                        &out->partitions[out->n_partitions++].position,
                                        t->partitions[i]->id) < 0)
                        return -ENOMEM;
        if (out->n_partitions == 0 && !out->error) {
                out->error = KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
                out->message = t ? "The share group has no offsets for this topic" : NULL;
        }
        return 0;
}

static int change(struct kafka_call *call) {
        const bool is_delete = call->header.key == KEY_DELETE_OFFSETS;
        const struct offset_group *g = call->body;
        struct listing *l = call->state;

        if (l->job.error || l->has_members)
                return fail(call, l->job.error ?: KAFKA_NON_EMPTY_GROUP);
        if (is_delete && l->progress.n_nodes == 0)
                return fail(call, KAFKA_GROUP_ID_NOT_FOUND);

        for (size_t i = 0; i < g->n_topics; i++)
                if ((is_delete ? delete_topic : alter_topic)(call, g->topics + i) < 0)
                        return -ENOMEM;
        l->job.op = is_delete ? KAFKA_POSITION_DELETE : KAFKA_POSITION_START;
        l->job.on_done = on_changed;
        return kafka_positions_run(call);
}

static int list_for_change(struct kafka_call *call) {
        return list(call, ((const struct offset_group *) call->body)->name, change);
}

static int handle_change(struct kafka_call *call) {
        return begin(call, list_for_change);
}

const struct kafka_api kafka_share_offset_apis[] = {
        { .wire = { "DescribeShareGroupOffsets",
                    90,
                    0,
                    1,
                    0,
                    describe_request_schema,
                    describe_response_schema },
          .handle = handle_describe,
          .is_read_only = true },
        { .wire = { "AlterShareGroupOffsets",
                    91,
                    0,
                    0,
                    0,
                    alter_request_schema,
                    alter_response_schema },
          .handle = handle_change },
        { .wire = { "DeleteShareGroupOffsets",
                    KEY_DELETE_OFFSETS,
                    0,
                    0,
                    0,
                    delete_request_schema,
                    delete_response_schema },
          .handle = handle_change },
        {},
};

/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ListGroups, DescribeGroups, ConsumerGroupDescribe and DeleteGroups. A group exists while it has
 * members or committed offsets. Without members it has no protocol, and is shown as classic.
 * A group that has neither can still be described and deleted for a while (groups/vacated.h).
 * ListGroups and DeleteGroups also cover share groups.
 */
#include <stdio.h>

#include "drmqd/core/groups/ordered-coordinator.h"
#include "drmqd/core/kafka/admin/acl.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/groups/classic.h"
#include "drmqd/core/kafka/groups/positions.h"
#include "drmqd/core/kafka/groups/subscription.h"
#include "drmqd/core/node/route.h"

#define NO_OPERATIONS INT32_MIN
#define FILTERS_MAX 32u
#define KEY_LIST_GROUPS 16
#define LEAVE_POLL_USEC (5 * USEC_PER_MSEC)

struct shown_member {
        const char *id;
        const char *instance;
        const char *client_id, *host, *pattern;
        struct kafka_bytes metadata, assignment;
        int32_t epoch;
        const char **topics;
        size_t n_topics;
        struct kafka_assignment owned, target;
};

struct shown_group {
        enum kafka_error error;
        const char *message;
        const char *name;
        const char *state, *type, *protocol_type, *protocol;
        int32_t epoch, assignment_epoch, operations;
        struct shown_member *members;
        size_t n_members;
};

/* The request and the response of all four. */
struct groups_message {
        const char **names, **states, **types;
        size_t n_names, n_states, n_types;
        bool with_operations;
        enum kafka_error error;
        struct shown_group *groups;
        size_t n_groups;
};

struct name {
        struct map_node node;
        const char *text;
        bool is_consumer;        /* it has committed offsets, or members that could commit */
        const char *share_state; /* NULL unless it is a share group */
};

struct survey {
        struct kafka_positions job;
        struct map names; /* of groups that have offsets */
};

static int name_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct name, node)->text);
}

static struct name *get_name(struct kafka_call *call, const char *group) {
        struct survey *s = call->state;
        struct map_node *n = map_find(&s->names, group);
        struct name *name;

        if (n)
                return CONTAINER_OF(n, struct name, node);
        name = kafka_new(call, struct name, 1);
        if (name)
                name->text = arena_string(&call->arena, group, strlen(group));
        if (!name || !name->text)
                return NULL;
        (void) map_insert(&s->names, group, &name->node, NULL);
        return name;
}

static int note_name(struct kafka_call *call, const char *group, _unused_ uint64_t partition_id) {
        struct name *name = get_name(call, group);

        if (!name)
                return -ENOMEM;
        name->is_consumer = true;
        return 0;
}

static int note_share(struct kafka_call *call, const Drmq__Proto__GroupStatus *status) {
        struct name *name = get_name(call, status->group);

        if (!name)
                return -ENOMEM;
        name->share_state = status->n_members > 0 ? "Stable" : name->share_state ?: "Empty";
        return 0;
}

/* Collects the names of the groups that have offsets, unless @group is NULL, and runs @step. */
static int survey(struct kafka_call *call, const char *group, kafka_step_t step) {
        struct survey *s = kafka_positions_begin(call, sizeof(*s));

        if (!s)
                return -ENOMEM;
        map_init(&s->names, name_compare);
        s->job.group = group;
        s->job.on_position = note_name;
        s->job.on_share = call->header.key == KEY_LIST_GROUPS ? note_share : NULL;
        s->job.on_done = step;
        return group ? kafka_positions_list(call) : step(call);
}

static bool has_members(struct kafka_call *call, const char *name) {
        return classic_find(call->broker->classic, name) || kafka_find_group(call, name);
}

static bool is_vacated(const struct kafka_call *call, const char *name) {
        return vacated_has(ordered_vacated(call->broker->ordered), name, io_now(call->broker->io));
}

static struct shown_group summarize(struct kafka_call *call, const char *name) {
        static const char *const phases[] = {
                [CLASSIC_STABLE] = "Stable",
                [CLASSIC_JOINING] = "PreparingRebalance",
                [CLASSIC_SYNCING] = "CompletingRebalance",
        };
        const struct classic_group *classic = classic_find(call->broker->classic, name);
        const struct ordered_group *g = kafka_find_group(call, name);
        struct shown_group out = {
                .name = name,
                .state = "Empty",
                .type = "classic",
                .protocol_type = "consumer",
        };

        if (classic && classic->members.n_nodes > 0) {
                out.state = phases[classic->phase];
                out.protocol_type = classic->protocol_type;
                out.protocol = classic->phase == CLASSIC_STABLE ? classic->protocol : "";
        } else if (g && !ordered_is_classic(g)) {
                out.state = "Stable";
                out.type = "consumer";
                out.protocol = kafka_prefers_range(g) ? "range" : "uniform";
                out.epoch = out.assignment_epoch = (int32_t) g->generation;
                MAP_FOREACH(&g->members, n)
                        if (CONTAINER_OF(n, struct ordered_member, by_name)->n_revoked > 0)
                                out.state = "Reconciling";
        }
        return out;
}

/* ---- ListGroups ---- */

KAFKA_SCHEMA_OF(list_request,
                groups_message,
                KAFKA_ARRAY(states, .since = 4),
                KAFKA_ARRAY(types, .since = 5))
KAFKA_SCHEMA_OF(listed,
                shown_group,
                KAFKA_FIELD(name),
                KAFKA_FIELD(protocol_type),
                KAFKA_FIELD(state, .since = 4),
                KAFKA_FIELD(type, .since = 5))
KAFKA_SCHEMA_OF(list_response,
                groups_message,
                KAFKA_THROTTLE(.since = 1),
                KAFKA_FIELD(error),
                KAFKA_STRUCTS(groups, listed))

/* @word has only ASCII letters. */
static bool is_word(const char *text, const char *word) {
        while (*word && (*text | 0x20) == (*word | 0x20)) {
                text++;
                word++;
        }
        return !*text && !*word;
}

static bool passes(const char *const *filter, size_t n, const char *value) {
        for (size_t i = 0; i < MIN(n, (size_t) FILTERS_MAX); i++)
                if (is_word(filter[i], value))
                        return true;
        return n == 0;
}

static bool is_wanted(const struct groups_message *q, const struct shown_group *g) {
        return passes(q->states, q->n_states, g->state) && passes(q->types, q->n_types, g->type);
}

static int on_listed(struct kafka_call *call) {
        struct classic_coordinator *c = call->broker->classic;
        struct groups_message *q = call->body;
        struct survey *s = call->state;
        int r = 0;

        q->error = s->job.error;
        if (!q->error && !kafka_is_coordinator(call))
                q->error = KAFKA_COORDINATOR_NOT_AVAILABLE;
        if (q->error)
                return kafka_respond(call, q);

        MAP_FOREACH(&broker_metadata_state(call->broker)->ordered.by_name, n)
                r = r ?: note_name(call, CONTAINER_OF(n, struct ordered_group, by_name)->name, 0);
        for (struct classic_group *g = classic_next(c, NULL); g; g = classic_next(c, g))
                r = r ?: note_name(call, g->name, 0);
        q->groups = kafka_new(call, struct shown_group, s->names.n_nodes);
        if (r < 0 || !q->groups)
                return -ENOMEM;
        MAP_FOREACH(&s->names, n) {
                const struct name *name = CONTAINER_OF(n, struct name, node);
                struct shown_group g = summarize(call, name->text);

                /* A name can be of both types, on different topics. It is listed once. */
                if (name->share_state && !(name->is_consumer && is_wanted(q, &g))) {
                        g.state = name->share_state;
                        g.type = g.protocol_type = "share";
                }
                if (conn_may(call->conn, RIGHT_DESCRIBE, RESOURCE_GROUP, g.name) &&
                    is_wanted(q, &g))
                        q->groups[q->n_groups++] = g;
        }
        return kafka_respond(call, q);
}

/* Clients ask every node and merge the lists, so only the coordinator lists any group. */
static int handle_list(struct kafka_call *call) {
        const uint64_t controller = kafka_controller(call);

        if (controller != 0 && controller != datadir_identity(call->broker->datadir)->node_id)
                return kafka_respond(call, call->body);
        return survey(call, "", on_listed);
}

/* ---- DescribeGroups and ConsumerGroupDescribe ---- */

KAFKA_SCHEMA_OF(describe_request,
                groups_message,
                KAFKA_ARRAY(names),
                KAFKA_FIELD(with_operations, .since = 3))
KAFKA_SCHEMA_OF(described_member,
                shown_member,
                KAFKA_FIELD(id),
                KAFKA_FIELD(instance, .since = 4, .is_nullable = true),
                KAFKA_FIELD(client_id),
                KAFKA_FIELD(host),
                KAFKA_FIELD(metadata),
                KAFKA_FIELD(assignment))
KAFKA_SCHEMA_OF(described,
                shown_group,
                KAFKA_FIELD(error),
                KAFKA_FIELD(message, .since = 6, .is_nullable = true),
                KAFKA_FIELD(name),
                KAFKA_FIELD(state),
                KAFKA_FIELD(protocol_type),
                KAFKA_FIELD(protocol),
                KAFKA_STRUCTS(members, described_member),
                KAFKA_FIELD(operations, .since = 3))
KAFKA_SCHEMA_OF(describe_response,
                groups_message,
                KAFKA_THROTTLE(.since = 1),
                KAFKA_STRUCTS(groups, described))

KAFKA_SCHEMA_OF(consumers_request, groups_message, KAFKA_ARRAY(names), KAFKA_FIELD(with_operations))
KAFKA_SCHEMA(kafka_assigned, KAFKA_FIELD(id), KAFKA_FIELD(name), KAFKA_ARRAY(partitions))
KAFKA_SCHEMA(kafka_assignment, KAFKA_STRUCTS(topics, kafka_assigned))
KAFKA_SCHEMA_OF(consumer,
                shown_member,
                KAFKA_FIELD(id),
                KAFKA_FIELD(instance, .is_nullable = true),
                KAFKA_FIXED(KAFKA_STRING, 0, .is_nullable = true), /* rack */
                KAFKA_FIELD(epoch),
                KAFKA_FIELD(client_id),
                KAFKA_FIELD(host),
                KAFKA_ARRAY(topics),
                KAFKA_FIELD(pattern, .is_nullable = true),
                KAFKA_STRUCT(owned, kafka_assignment),
                KAFKA_STRUCT(target, kafka_assignment),
                KAFKA_FIXED(KAFKA_INT8, 1, .since = 1)) /* it is not a classic member */
KAFKA_SCHEMA_OF(consumer_group,
                shown_group,
                KAFKA_FIELD(error),
                KAFKA_FIELD(message, .is_nullable = true),
                KAFKA_FIELD(name),
                KAFKA_FIELD(state),
                KAFKA_FIELD(epoch),
                KAFKA_FIELD(assignment_epoch),
                KAFKA_FIELD(protocol),
                KAFKA_STRUCTS(members, consumer),
                KAFKA_FIELD(operations))
KAFKA_SCHEMA_OF(consumers_response,
                groups_message,
                KAFKA_THROTTLE(),
                KAFKA_STRUCTS(groups, consumer_group))

/* Reserves what the member adds to the response, so that the arena's limit bounds a request that
 * names a large group many times. */
static struct shown_member *add_member(struct kafka_call *call,
                                       struct shown_group *g,
                                       const struct kafka_member *m,
                                       size_t size) {
        struct shown_member *out = g->members + g->n_members++;

        out->id = m->id;
        out->instance = m->instance[0] ? m->instance : NULL;
        out->client_id = m->client_id;
        out->host = m->host;
        out->pattern = m->pattern;
        return kafka_new(call, char, size) ? out : NULL;
}

static int
show_classic(struct kafka_call *call, const struct classic_group *g, struct shown_group *out) {
        out->members = kafka_new(call, struct shown_member, g->members.n_nodes);
        CLASSIC_FOREACH(g, m) {
                struct shown_member *row =
                        out->members ? add_member(call, out, &m->details, m->blob.size) : NULL;

                if (!row)
                        return -ENOMEM;
                if (g->phase != CLASSIC_STABLE)
                        continue;
                row->metadata = classic_metadata(&m->details, g->protocol);
                row->assignment = m->details.assignment;
        }
        return 0;
}

/* Encodes an assignment like a classic consumer, for clients that know only DescribeGroups. */
static int encode_assignment(struct kafka_call *call, struct shown_member *m) {
        size_t size = 2 + 4 + 4;
        uint8_t *p;

        for (size_t i = 0; i < m->owned.n_topics; i++)
                size += 2 + strlen(m->owned.topics[i].name) + 4 +
                        4 * m->owned.topics[i].n_partitions;
        p = kafka_new(call, uint8_t, size);
        if (!p)
                return -ENOMEM;
        m->assignment = (struct kafka_bytes){ p, size };
        be32_store(p + 2, (uint32_t) m->owned.n_topics);
        p += 6;
        for (size_t i = 0; i < m->owned.n_topics; i++) {
                const struct kafka_assigned *t = m->owned.topics + i;

                be16_store(p, (uint16_t) strlen(t->name));
                for (size_t k = 0; t->name[k]; k++)
                        p[2 + k] = (uint8_t) t->name[k];
                p += 2 + strlen(t->name);
                be32_store(p, (uint32_t) t->n_partitions);
                for (size_t k = 0; k < t->n_partitions; k++)
                        be32_store(p + 4 + 4 * k, (uint32_t) t->partitions[k]);
                p += 4 + 4 * t->n_partitions;
        }
        return 0;
}

static int
show_ordered(struct kafka_call *call, const struct ordered_group *g, struct shown_group *out) {
        out->members = kafka_new(call, struct shown_member, g->members.n_nodes);
        MAP_FOREACH(&g->members, n) {
                const struct ordered_member *m = CONTAINER_OF(n, struct ordered_member, by_name);
                const struct kafka_member details = kafka_member_of(m);
                const size_t size = m->details.size + (m->n_topics + 1) * TOPIC_NAME_MAX;
                struct shown_member *row =
                        out->members ? add_member(call, out, &details, size) : NULL;

                if (!row || kafka_list_assignment(call, g, m, KAFKA_OWNED, &row->owned) < 0 ||
                    kafka_list_assignment(call, g, m, KAFKA_TARGETED, &row->target) < 0 ||
                    encode_assignment(call, row) < 0)
                        return -ENOMEM;
                row->epoch =
                        details.instance[0] &&
                                        !kafka_member_read(m->details.data, m->details.size).id[0]
                                ? KAFKA_EPOCH_STATIC_LEAVE
                                : out->epoch;
                if (kafka_named_topics(call, m, &row->topics, &row->n_topics) < 0)
                        return -ENOMEM;
        }
        return 0;
}

/* A description names the topics of all members. */
static enum kafka_error members_denial(struct kafka_call *call, const char *name) {
        const struct ordered_group *g = kafka_find_group(call, name);

        if (!g || conn_grants(call->conn).rights & RIGHT_DESCRIBE)
                return KAFKA_NONE;
        MAP_FOREACH(&g->members, n) {
                const struct ordered_member *m = CONTAINER_OF(n, struct ordered_member, by_name);

                if (kafka_topics_denial(call, (const char *const *) m->topics, m->n_topics))
                        return KAFKA_TOPIC_AUTHORIZATION_FAILED;
        }
        return KAFKA_NONE;
}

static int not_found(struct kafka_call *call, struct shown_group *out, const char *what) {
        const size_t size = strlen(out->name) + 64;
        char *message = kafka_new(call, char, size);

        if (!message)
                return -ENOMEM;
        (void) snprintf(message, size, "Group %s %s.", out->name, what);
        out->error = KAFKA_GROUP_ID_NOT_FOUND;
        out->message = message;
        return 0;
}

/* ConsumerGroupDescribe has no survey. Its error makes a client fall back to DescribeGroups. */
static int describe_one(struct kafka_call *call, struct shown_group *out) {
        const struct classic_group *classic = classic_find(call->broker->classic, out->name);
        const struct shown_group summary = summarize(call, out->name);
        const bool is_consumer = streq(summary.type, "consumer");
        const struct survey *s = call->state;

        out->error = kafka_coordinator_error(call, out->name) ?: members_denial(call, out->name);
        if (out->error)
                return 0;
        if (!is_consumer && !s)
                return not_found(call, out, classic ? "is not a consumer group" : "not found");
        if (!is_consumer && !classic && !map_find(&s->names, out->name) &&
            !is_vacated(call, out->name)) {
                out->error = s->job.error;
                out->state = "Dead";
                return out->error || call->header.version < 6 ? 0
                                                              : not_found(call, out, "not found");
        }
        *out = summary;
        if (is_consumer)
                return show_ordered(call, kafka_find_group(call, out->name), out);
        return classic ? show_classic(call, classic, out) : 0;
}

static int describe(struct kafka_call *call) {
        struct groups_message *q = call->body;

        q->groups = kafka_new(call, struct shown_group, q->n_names);
        if (!q->groups || kafka_drop_repeated_names(call, q->names, &q->n_names) < 0)
                return -ENOMEM;
        for (; q->n_groups < q->n_names; q->n_groups++) {
                struct shown_group *out = q->groups + q->n_groups;

                out->name = q->names[q->n_groups];
                if (describe_one(call, out) < 0)
                        return -ENOMEM;
                out->operations = q->with_operations && !out->error
                                          ? kafka_operations(call, RESOURCE_GROUP, out->name)
                                          : NO_OPERATIONS;
        }
        return kafka_respond(call, q);
}

static int handle_describe(struct kafka_call *call) {
        const struct groups_message *q = call->body;
        const char *group = NULL;

        for (size_t i = 0; i < q->n_names; i++)
                if (!kafka_coordinator_error(call, q->names[i]) && !has_members(call, q->names[i]))
                        group = group ? "" : q->names[i];
        return survey(call, group, describe);
}

/* ---- DeleteGroups ---- */

KAFKA_SCHEMA_OF(delete_request, groups_message, KAFKA_ARRAY(names))
KAFKA_SCHEMA_OF(deleted,
                shown_group,
                KAFKA_FIELD(name),
                KAFKA_FIELD(error),
                KAFKA_FIELD(message, .since = 3, .is_nullable = true))
KAFKA_SCHEMA_OF(delete_response, groups_message, KAFKA_THROTTLE(), KAFKA_STRUCTS(groups, deleted))

static int delete_next(struct kafka_call *call);

static int delete_end(struct kafka_call *call, enum kafka_error error) {
        struct groups_message *q = call->body;

        if (!error)
                vacated_remove(ordered_vacated(call->broker->ordered), q->names[q->n_groups]);
        q->groups[q->n_groups] =
                (struct shown_group){ .name = q->names[q->n_groups], .error = error };
        q->n_groups++;
        return kafka_then(call, delete_next, USEC_INFINITY);
}

static int on_deleted(struct kafka_call *call) {
        return delete_end(call, ((struct kafka_positions *) call->state)->error);
}

static enum kafka_error delete_error(struct kafka_call *call, const char *name) {
        return kafka_coordinator_error(call, name)
                       ?: has_members(call, name) ? KAFKA_NON_EMPTY_GROUP
                                                  : KAFKA_NONE;
}

static int on_found(struct kafka_call *call) {
        struct kafka_positions *job = call->state;
        const enum kafka_error error = job->error ?: delete_error(call, job->group);

        if (error)
                return delete_end(call, error);
        if (job->n == 0)
                return delete_end(
                        call, is_vacated(call, job->group) ? KAFKA_NONE : KAFKA_GROUP_ID_NOT_FOUND);
        job->op = KAFKA_POSITION_DELETE;
        job->on_done = on_deleted;
        return kafka_positions_run(call);
}

static int collect_share(struct kafka_call *call, const Drmq__Proto__GroupStatus *status) {
        if (status->n_members > 0)
                ((struct kafka_positions *) call->state)->error = KAFKA_NON_EMPTY_GROUP;
        return kafka_positions_collect(call, status->group, status->partition_id);
}

static int delete_next(struct kafka_call *call) {
        struct kafka_positions *job = call->state;
        struct groups_message *q = call->body;
        const struct classic_group *classic;
        enum kafka_error error;

        if (q->n_groups == q->n_names)
                return kafka_respond(call, q);
        job->group = q->names[q->n_groups];
        error = delete_error(call, job->group);
        /* LeaveGroup responds before the departure of the last member is logged. */
        classic = classic_find(call->broker->classic, job->group);
        if (error == KAFKA_NON_EMPTY_GROUP && classic && classic->members.n_nodes == 0 &&
            classic->write)
                return kafka_sleep(call, delete_next, LEAVE_POLL_USEC);
        if (error)
                return delete_end(call, error);
        job->n = 0;
        job->on_position = kafka_positions_collect;
        job->on_share = collect_share;
        job->on_done = on_found;
        return kafka_positions_list(call);
}

static int handle_delete(struct kafka_call *call) {
        struct groups_message *q = call->body;

        q->groups = kafka_new(call, struct shown_group, q->n_names);
        return q->groups && kafka_positions_begin(call, sizeof(struct kafka_positions))
                       ? delete_next(call)
                       : -ENOMEM;
}

const struct kafka_api kafka_group_admin_apis[] = {
        { .wire = { "DescribeGroups",
                    15,
                    0,
                    6,
                    5,
                    describe_request_schema,
                    describe_response_schema },
          .handle = handle_describe,
          .is_read_only = true },
        { .wire = { "ListGroups",
                    KEY_LIST_GROUPS,
                    0,
                    5,
                    3,
                    list_request_schema,
                    list_response_schema },
          .handle = handle_list,
          .is_read_only = true },
        { .wire = { "DeleteGroups", 42, 0, 3, 2, delete_request_schema, delete_response_schema },
          .handle = handle_delete },
        { .wire = { "ConsumerGroupDescribe",
                    69,
                    0,
                    1,
                    0,
                    consumers_request_schema,
                    consumers_response_schema },
          .handle = describe,
          .is_read_only = true },
        {},
};

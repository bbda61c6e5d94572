/* SPDX-License-Identifier: Apache-2.0 */
/* ShareGroupHeartbeat and ShareGroupDescribe. Every member is assigned all partitions of its topics,
 * so there is nothing to coordinate: any node can respond, and only the connection remembers the
 * subscription. Membership is kept by the partitions' shards, from the first ShareFetch on. */
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/kafka/admin/acl.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/groups/positions.h"
#include "drmqd/core/kafka/groups/share-session.h"
#include "drmqd/core/node/route.h"
#include "state/groups/dead-letter.h"

#define MEMBER_EPOCH 1
#define MISSING_TOPIC_HEARTBEAT_MS 500

struct assigned_topic {
        struct kafka_uuid id;
        const char *name;
        int32_t *partitions;
        size_t n_partitions;
};

struct assignment {
        struct assigned_topic *topics;
        size_t n_topics;
};

static int assign_topic(struct kafka_call *call, const struct topic *t, struct assignment *a) {
        int32_t *partitions = kafka_new(call, int32_t, t->n_partitions);
        const char *name = arena_string(&call->arena, t->name, strlen(t->name));

        if (!partitions || !name)
                return -ENOMEM;
        for (uint32_t i = 0; i < t->n_partitions; i++)
                partitions[i] = (int32_t) i;
        a->topics[a->n_topics++] =
                (struct assigned_topic){ kafka_topic_id(t), name, partitions, t->n_partitions };
        return 0;
}

/* ---- Heartbeat ---- */

struct heartbeat_request {
        const char *group, *member_id;
        int32_t epoch;       /* 0: join; -1: leave */
        const char **topics; /* NULL: unchanged */
        size_t n_topics;

        const char *conflict; /* a topic that a consumer group of the same name reads */
};
KAFKA_SCHEMA(heartbeat_request,
             KAFKA_FIELD(group),
             KAFKA_FIELD(member_id),
             KAFKA_FIELD(epoch),
             KAFKA_FIXED(KAFKA_STRING, 0, .is_nullable = true), /* rack */
             KAFKA_ARRAY(topics, .is_nullable = true))

struct heartbeat_response {
        enum kafka_error error;
        const char *message, *member_id;
        int32_t epoch, interval_ms;
        struct assignment *assignment;
};
KAFKA_SCHEMA(assigned_topic, KAFKA_FIELD(id), KAFKA_ARRAY(partitions))
KAFKA_SCHEMA(assignment, KAFKA_STRUCTS(topics, assigned_topic))
KAFKA_SCHEMA(heartbeat_response,
             KAFKA_THROTTLE(),
             KAFKA_FIELD(error),
             KAFKA_FIELD(message, .is_nullable = true),
             KAFKA_FIELD(member_id, .is_nullable = true),
             KAFKA_FIELD(epoch),
             KAFKA_FIELD(interval_ms),
             KAFKA_STRUCT(assignment, assignment, .is_nullable = true))

static int fail(struct kafka_call *call, enum kafka_error error, const char *message) {
        return kafka_respond(call,
                             &(struct heartbeat_response){ .error = error, .message = message });
}

static int name_compare(const void *a, const void *b) {
        return strcmp(*(const char *const *) a, *(const char *const *) b);
}

static const char *next_string(const char *s) {
        return s + strlen(s) + 1;
}

/* Returns false without memory or budget. */
static bool subscribe(struct share_conn *c, const struct heartbeat_request *q) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        _cleanup_(mem_freep) char *copy = NULL;

        qsort(q->topics, q->n_topics, sizeof(q->topics[0]), name_compare);
        byte_writer_bytes(&w, q->group, strlen(q->group) + 1);
        byte_writer_bytes(&w, q->member_id, strlen(q->member_id) + 1);
        for (size_t i = 0; i < q->n_topics; i++)
                if (i == 0 || !streq(q->topics[i - 1], q->topics[i]))
                        byte_writer_bytes(&w, q->topics[i], strlen(q->topics[i]) + 1);

        copy = w.failed ? NULL : mem_alloc(w.size);
        if (!copy || !share_recharge(c, &c->subscription_bytes, w.size))
                return false;
        mem_free(c->subscription);
        c->subscription = memcpy(TAKE_PTR(copy), w.data, w.size);
        return true;
}

static int assign(struct kafka_call *call) {
        const struct share_conn *c = share_conn_get(call);
        const int32_t interval_ms = (int32_t) group_config_number(
                broker_metadata_state(call->broker), c->subscription, CONFIG_SHARE_HEARTBEAT);
        const char *first = next_string(next_string(c->subscription));
        const char *end = c->subscription + c->subscription_bytes;
        struct assignment a = {};
        size_t n = 0;

        for (const char *name = first; name < end; name = next_string(name))
                n++;
        a.topics = kafka_new(call, struct assigned_topic, n);
        if (!a.topics)
                return -ENOMEM;
        for (const char *name = first; name < end; name = next_string(name)) {
                const struct topic *t = kafka_find_topic(call, name, /* id= */ NULL);

                if (t && assign_topic(call, t, &a) < 0)
                        return -ENOMEM;
        }
        return kafka_respond(
                call,
                &(struct heartbeat_response){
                        .member_id = next_string(c->subscription),
                        .epoch = MEMBER_EPOCH,
                        .interval_ms = a.n_topics < n ? MIN(interval_ms, MISSING_TOPIC_HEARTBEAT_MS)
                                                      : interval_ms,
                        .assignment = &a,
                });
}

static int
note_conflict(struct kafka_call *call, _unused_ const char *group, uint64_t partition_id) {
        const struct topic_partition *p =
                state_topic_partition(broker_metadata_state(call->broker), partition_id);
        struct heartbeat_request *q = call->body;
        const char *const *found =
                p ? bsearch(&p->topic->name, q->topics, q->n_topics, sizeof(char *), name_compare)
                  : NULL;

        if (found)
                q->conflict = *found;
        return 0;
}

/* A ShareFetch has no way to tell a client why it cannot join, so the heartbeat does. */
static int check_subscription(struct kafka_call *call) {
        struct heartbeat_request *q = call->body;
        const struct ordered_group *g = kafka_find_group(call, q->group);
        char name[DEAD_LETTER_NAME_SIZE], text[2 * DEAD_LETTER_NAME_SIZE];

        for (size_t i = 0; i < q->n_topics; i++) {
                if (g && ordered_is_subscribed(g, q->topics[i]))
                        q->conflict = q->topics[i];
                if (topic_name_is_valid(q->topics[i]) &&
                    strlen(dead_letter_name(q->group, q->topics[i], name)) > TOPIC_NAME_MAX) {
                        (void) snprintf(
                                text, sizeof(text), DEAD_LETTER_NAME_ERROR, name, TOPIC_NAME_MAX);
                        return fail(call, KAFKA_INVALID_GROUP_ID, text);
                }
        }
        if (!q->conflict)
                return assign(call);
        (void) snprintf(
                text,
                sizeof(text),
                "Group %s is not a share group: it has members or committed offsets for topic %.249s",
                q->group,
                q->conflict);
        return fail(call, KAFKA_GROUP_ID_NOT_FOUND, text);
}

static int find_conflicts(struct kafka_call *call) {
        struct kafka_positions *job = kafka_positions_begin(call, sizeof(*job));

        if (!job)
                return -ENOMEM;
        job->deadline_usec =
                0; /* a shard without a leader must not keep the member from the others */
        job->group = ((const struct heartbeat_request *) call->body)->group;
        job->on_position = note_conflict;
        job->on_done = check_subscription;
        return kafka_positions_list(call);
}

static int handle_heartbeat(struct kafka_call *call) {
        const struct heartbeat_request *q = call->body;
        struct share_conn *c = share_conn_get(call);

        if (!c)
                return -ENOMEM;
        if (!group_name_is_valid(q->group))
                return fail(call, KAFKA_INVALID_GROUP_ID, SHARE_GROUP_NAME_ERROR);
        if (kafka_group_denial(call, q->group))
                return fail(call, KAFKA_GROUP_AUTHORIZATION_FAILED, /* message= */ NULL);
        if (kafka_topics_denial(call, q->topics, q->n_topics))
                return fail(call, KAFKA_TOPIC_AUTHORIZATION_FAILED, /* message= */ NULL);
        if (!q->member_id[0] || (q->epoch == 0 && !q->topics))
                return fail(
                        call, KAFKA_INVALID_REQUEST, "A member needs an id and a list of topics");
        if (q->epoch < -1)
                return fail(call, KAFKA_INVALID_REQUEST, "The member epoch must be at least -1");
        if (q->epoch < 0)
                return kafka_respond(call,
                                     &(struct heartbeat_response){ .member_id = q->member_id,
                                                                   .epoch = q->epoch });

        if (q->topics)
                return subscribe(c, q) ? kafka_refresh_then(call, find_conflicts)
                                       : fail(call,
                                              KAFKA_COORDINATOR_LOAD_IN_PROGRESS,
                                              "limits.poll_bytes is exhausted");
        /* Clients repeat their subscription after a connection has failed, and after this error. */
        if (!c->subscription || !streq(c->subscription, q->group) ||
            !streq(next_string(c->subscription), q->member_id))
                return fail(call, KAFKA_UNKNOWN_MEMBER_ID, /* message= */ NULL);
        return assign(call);
}

/* ---- Describe ---- */

struct described_member {
        const char *id, *client_id;
        const char **topics;
        size_t n_topics;
        struct assignment assignment;
};

/* A member's use of one topic. */
struct usage {
        struct map_node node;
        uint64_t member;
        const char *name;
        const char *topic;
};

struct described_group {
        enum kafka_error error;
        const char *message, *name, *state, *assignor;
        struct described_member *members;
        size_t n_members;
        int32_t operations;
};

struct description {
        const char **names;
        size_t n_names;
        bool with_operations;
        struct described_group *groups;
        size_t n_groups; /* that are complete */

        /* Of the next group. */
        bool exists;
        struct map usages;
};

KAFKA_SCHEMA_OF(describe_request, description, KAFKA_ARRAY(names), KAFKA_FIELD(with_operations))

KAFKA_SCHEMA_OF(
        named_topic, assigned_topic, KAFKA_FIELD(id), KAFKA_FIELD(name), KAFKA_ARRAY(partitions))
KAFKA_SCHEMA_OF(named_assignment, assignment, KAFKA_STRUCTS(topics, named_topic))
KAFKA_SCHEMA(described_member,
             KAFKA_FIELD(id),
             KAFKA_FIXED(KAFKA_STRING, 0, .is_nullable = true), /* rack */
             KAFKA_FIXED(KAFKA_INT32, MEMBER_EPOCH),
             KAFKA_FIELD(client_id),
             KAFKA_FIXED(KAFKA_STRING, 0), /* host */
             KAFKA_ARRAY(topics),
             KAFKA_STRUCT(assignment, named_assignment))
KAFKA_SCHEMA(described_group,
             KAFKA_FIELD(error),
             KAFKA_FIELD(message, .is_nullable = true),
             KAFKA_FIELD(name),
             KAFKA_FIELD(state),
             KAFKA_FIXED(KAFKA_INT32, MEMBER_EPOCH), /* group epoch */
             KAFKA_FIXED(KAFKA_INT32, MEMBER_EPOCH), /* assignment epoch */
             KAFKA_FIELD(assignor),
             KAFKA_STRUCTS(members, described_member),
             KAFKA_FIELD(operations))
KAFKA_SCHEMA(description, KAFKA_THROTTLE(), KAFKA_STRUCTS(groups, described_group))

static int usage_compare(const void *key, const struct map_node *n) {
        const struct usage *x = key, *y = CONTAINER_OF(n, struct usage, node);

        return CMP(x->member, y->member) ?: strcmp(x->topic, y->topic);
}

/* Describes the member that has these @n usages. */
static int describe_member(struct kafka_call *call,
                           const struct usage *u,
                           size_t n,
                           struct described_member *m) {
        const char *space = strchr(u->name, ' ');

        m->id = space ? arena_string(&call->arena, u->name, (size_t) (space - u->name)) : u->name;
        m->client_id = space ? space + 1 : "";
        m->topics = kafka_new(call, const char *, n);
        m->assignment.topics = kafka_new(call, struct assigned_topic, n);
        if (!m->id || !m->topics || !m->assignment.topics)
                return -ENOMEM;
        for (size_t i = 0; i < n; i++) {
                const struct topic *t = kafka_find_topic(call, u[i].topic, /* id= */ NULL);

                if (!t)
                        continue;
                m->topics[m->n_topics++] = u[i].topic;
                if (assign_topic(call, t, &m->assignment) < 0)
                        return -ENOMEM;
        }
        return 0;
}

static int
describe_members(struct kafka_call *call, const struct map *usages, struct described_group *g) {
        struct usage *sorted = kafka_new(call, struct usage, usages->n_nodes);
        size_t n = 0;

        g->members = kafka_new(call, struct described_member, usages->n_nodes);
        if (!sorted || !g->members)
                return -ENOMEM;
        MAP_FOREACH(usages, i)
                sorted[n++] = *CONTAINER_OF(i, struct usage, node);

        for (size_t i = 0, end = 0; i < n; i = end) {
                while (end < n && sorted[end].member == sorted[i].member)
                        end++;
                if (describe_member(call, sorted + i, end - i, g->members + g->n_members++) < 0)
                        return -ENOMEM;
        }
        g->state = n > 0 ? "Stable" : "Empty";
        g->assignor = "simple";
        return 0;
}

static int add_usages(struct kafka_call *call, const Drmq__Proto__GroupStatus *s) {
        const struct topic_partition *p =
                state_topic_partition(broker_metadata_state(call->broker), s->partition_id);
        struct description *q = call->body;

        q->exists = true;
        for (size_t i = 0; p && i < s->n_member_row; i++) {
                const Drmq__Proto__GroupMember *m = s->member_row[i];
                struct usage *u;

                if (map_find(&q->usages,
                             &(struct usage){ .member = m->member, .topic = p->topic->name }))
                        continue;
                u = kafka_new(call, struct usage, 1);
                if (!u)
                        return -ENOMEM;
                u->member = m->member;
                u->name = arena_string(&call->arena, m->name, strlen(m->name));
                u->topic = arena_string(&call->arena, p->topic->name, strlen(p->topic->name));
                if (!u->name || !u->topic)
                        return -ENOMEM;
                (void) map_insert(&q->usages, u, &u->node, NULL);
        }
        return 0;
}

static int describe_next(struct kafka_call *call);

static int on_listed(struct kafka_call *call) {
        const struct kafka_positions *job = call->state;
        struct description *q = call->body;
        struct described_group *g = q->groups + q->n_groups++;

        *g = (struct described_group){ .error = job->error,
                                       .name = job->group,
                                       .operations = KAFKA_NO_OPERATIONS };
        if (!g->error && !q->exists) {
                g->error = KAFKA_GROUP_ID_NOT_FOUND;
                g->message = SHARE_GROUP_NOT_FOUND;
        }
        if (!g->error && describe_members(call, &q->usages, g) < 0)
                return -ENOMEM;
        if (!g->error && q->with_operations)
                g->operations = kafka_operations(call, RESOURCE_GROUP, g->name);
        return kafka_then(call, describe_next, USEC_INFINITY);
}

static int describe_next(struct kafka_call *call) {
        struct kafka_positions *job = call->state;
        struct description *q = call->body;

        if (q->n_groups == q->n_names)
                return kafka_respond(call, q);
        q->exists = false;
        map_init(&q->usages, usage_compare);
        job->group = q->names[q->n_groups];
        job->error = share_group_error(call, job->group);
        return job->error ? on_listed(call) : kafka_positions_list(call);
}

static int handle_describe(struct kafka_call *call) {
        struct kafka_positions *job = kafka_positions_begin(call, sizeof(*job));
        struct description *q = call->body;

        if (q->n_names > SHARE_DESCRIBED_MAX)
                return -E2BIG;
        q->groups = kafka_new(call, struct described_group, q->n_names);
        if (!job || !q->groups)
                return -ENOMEM;
        job->with_members = true;
        job->on_share = add_usages;
        job->on_done = on_listed;
        return kafka_refresh_then(call, describe_next);
}

const struct kafka_api kafka_share_group_apis[] = {
        { .wire = { "ShareGroupHeartbeat",
                    76,
                    1,
                    1,
                    0,
                    heartbeat_request_schema,
                    heartbeat_response_schema },
          .handle = handle_heartbeat },
        { .wire = { "ShareGroupDescribe",
                    77,
                    1,
                    1,
                    0,
                    describe_request_schema,
                    description_schema },
          .handle = handle_describe,
          .is_read_only = true },
        {},
};

/* SPDX-License-Identifier: Apache-2.0 */
/* ShareGroupHeartbeat and ShareGroupDescribe. Every member is assigned all partitions of its topics,
 * so there is nothing to coordinate: any node can respond, and only the connection remembers the
 * subscription. Membership is kept by the partitions' shards, from the first ShareFetch on. */
#include <stdlib.h>

#include "base/alloc.h"
#include "base/parse.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/share-session.h"
#include "drmqd/core/node/route.h"

#define MEMBER_EPOCH 1
#define HEARTBEAT_MS 3000
#define MISSING_TOPIC_HEARTBEAT_MS 500
#define LIST_USEC (2 * USEC_PER_SEC)
#define DESCRIBED_GROUPS_MAX 1000u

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
        int32_t epoch;       /* 0: join; negative: leave */
        const char **topics; /* NULL: unchanged */
        size_t n_topics;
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
        const struct share_conn *c = call->state;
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
                        .interval_ms = a.n_topics < n ? MISSING_TOPIC_HEARTBEAT_MS : HEARTBEAT_MS,
                        .assignment = &a,
                });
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
        if (q->epoch < 0)
                return kafka_respond(call,
                                     &(struct heartbeat_response){ .member_id = q->member_id,
                                                                   .epoch = q->epoch });

        call->state = c;
        if (q->topics)
                return subscribe(c, q) ? kafka_refresh_then(call, assign)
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
        struct usage *next;
        uint64_t member;
        const char *name;
        const char *topic;
};

struct described_group {
        enum kafka_error error;
        const char *name, *state, *assignor;
        struct described_member *members;
        size_t n_members;
        struct usage *usages;
        size_t n_usages;
};

struct description {
        const char **names;
        size_t n_names;
        struct described_group *groups;
        size_t n_groups;                 /* that are complete */
        Drmq__Proto__GroupsRequest page; /* of the next group */
        unsigned n_failures;             /* of this page */
        const struct kafka_reply *reply;
};

KAFKA_SCHEMA_OF(describe_request,
                description,
                KAFKA_ARRAY(names),
                KAFKA_FIXED(KAFKA_BOOL, false)) /* include operations */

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
             KAFKA_FIXED(KAFKA_STRING, 0, .is_nullable = true), /* message */
             KAFKA_FIELD(name),
             KAFKA_FIELD(state),
             KAFKA_FIXED(KAFKA_INT32, MEMBER_EPOCH), /* group epoch */
             KAFKA_FIXED(KAFKA_INT32, MEMBER_EPOCH), /* assignment epoch */
             KAFKA_FIELD(assignor),
             KAFKA_STRUCTS(members, described_member),
             KAFKA_FIXED(KAFKA_INT32, INT32_MIN)) /* operations: unknown */
KAFKA_SCHEMA(description, KAFKA_THROTTLE(), KAFKA_STRUCTS(groups, described_group))

static int usage_compare(const void *a, const void *b) {
        const struct usage *x = a, *y = b;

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

                if (!t || (i > 0 && streq(u[i - 1].topic, u[i].topic)))
                        continue;
                m->topics[m->n_topics++] = u[i].topic;
                if (assign_topic(call, t, &m->assignment) < 0)
                        return -ENOMEM;
        }
        return 0;
}

static int describe_members(struct kafka_call *call, struct described_group *g) {
        struct usage *sorted = kafka_new(call, struct usage, g->n_usages);
        size_t n = 0;

        g->members = kafka_new(call, struct described_member, g->n_usages);
        if (!sorted || !g->members)
                return -ENOMEM;
        for (const struct usage *u = g->usages; u; u = u->next)
                sorted[n++] = *u;
        qsort(sorted, n, sizeof(sorted[0]), usage_compare);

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

static int
add_usages(struct kafka_call *call, struct described_group *g, const Drmq__Proto__GroupStatus *s) {
        const struct topic_partition *p =
                state_topic_partition(broker_metadata_state(call->broker), s->partition_id);
        const char *topic =
                p ? arena_string(&call->arena, p->topic->name, strlen(p->topic->name)) : "";
        struct usage *u = kafka_new(call, struct usage, s->n_member_row);

        if (!topic || !u)
                return -ENOMEM;
        g->error = KAFKA_NONE;
        for (size_t i = 0; i < s->n_member_row; i++) {
                u[i] = (struct usage){
                        g->usages, s->member_row[i]->member, s->member_row[i]->name, topic
                };
                g->usages = u + i;
                g->n_usages++;
        }
        return 0;
}

/* Advances to the group's next shard. Returns false after the last one. */
static bool next_shard(const struct broker *b, Drmq__Proto__GroupsRequest *page) {
        const struct map *shards = &broker_metadata_state(b)->cluster.shards;
        const uint64_t number = page->shard + 1;
        const struct map_node *n = map_find_ge(shards, &number);

        page->shard = n ? CONTAINER_OF(n, struct cluster_shard, by_number)->number : number;
        return n || broker_find_shard(b, number); /* the first data format lists no shards */
}

/* A node without a replica of the shard does not know its leader, and tries each replica. */
static uint64_t node_to_ask(const struct broker *b, const struct description *q) {
        const struct cluster_shard *s =
                cluster_shard(&broker_metadata_state(b)->cluster, q->page.shard);
        const char *address;

        return broker_leader(b, q->page.shard, &address)
                       ?: s && s->n_nodes > 0 ? s->nodes[q->n_failures % s->n_nodes]
                                              : 0;
}

/* Takes one page of one shard's listing for the current group, and asks for the next. */
static int describe(struct kafka_call *call) {
        struct description *q = call->body;
        struct described_group *g = q->groups + q->n_groups;
        const Drmq__Proto__GroupsResponse *native = q->reply ? q->reply->message : NULL;

        if (q->n_groups == q->n_names)
                return kafka_respond(call, q);
        if (!q->reply) {
                *g = (struct described_group){ .error = KAFKA_GROUP_ID_NOT_FOUND,
                                               .name = q->names[q->n_groups] };
                drmq__proto__groups_request__init(&q->page);
                q->page.group = (char *) g->name;
                q->page.members = true;
        }
        for (size_t i = 0; native && i < native->n_group; i++)
                if (add_usages(call, g, native->group[i]) < 0)
                        return -ENOMEM;
        if (native) {
                q->page.from_group_id = native->next_group_id;
                q->page.from_member = native->next_member;
        }
        q->n_failures = q->reply && !native ? q->n_failures + 1 : 0;

        if (!group_name_is_valid(g->name))
                g->error = KAFKA_INVALID_GROUP_ID;
        else if (kafka_group_denial(call, g->name))
                g->error = KAFKA_GROUP_AUTHORIZATION_FAILED;
        else if (q->n_failures >= SHARD_REPLICAS_MAX)
                g->error = KAFKA_COORDINATOR_LOAD_IN_PROGRESS;
        else if (q->n_failures > 0 || q->page.from_group_id != 0 ||
                 next_shard(call->broker, &q->page)) {
                q->reply = kafka_ask(call,
                                     &(struct kafka_ask){
                                             .type = FRAME_GROUPS,
                                             .message = &q->page,
                                             .response = &drmq__proto__groups_response__descriptor,
                                             .node_id = node_to_ask(call->broker, q),
                                     });
                return kafka_then(call, describe, LIST_USEC);
        }
        if (g->error == KAFKA_NONE && describe_members(call, g) < 0)
                return -ENOMEM;
        q->n_groups++;
        q->reply = NULL;
        return kafka_sleep(call, describe, 0);
}

static int handle_describe(struct kafka_call *call) {
        struct description *q = call->body;

        if (q->n_names > DESCRIBED_GROUPS_MAX)
                return -E2BIG;
        q->groups = kafka_new(call, struct described_group, q->n_names);
        return q->groups ? kafka_refresh_then(call, describe) : -ENOMEM;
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

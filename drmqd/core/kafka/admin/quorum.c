/* SPDX-License-Identifier: Apache-2.0 */
/* DescribeQuorum: the replicas of shard 0, as its leader sees them. Offsets are indexes of its log. */
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/leaders.h"
#include "drmqd/core/node/route.h"

#define METADATA_TOPIC "__cluster_metadata"

struct replica {
        int32_t id;
        struct kafka_uuid directory;
        int64_t end, heard_ms, caught_up_ms;
};

struct quorum {
        int32_t index;
        enum kafka_error error;
        int32_t leader, term;
        int64_t committed;
        struct replica *voters, *learners;
        size_t n_voters, n_learners;
};

struct quorum_topic {
        const char *name;
        struct quorum *partitions;
        size_t n_partitions;
};

struct listener_address {
        const char *name, *host;
        int16_t port;
};

struct quorum_node {
        int32_t id;
        struct listener_address *listeners;
        size_t n_listeners;
};

struct quorums {
        enum kafka_error error;
        struct quorum_topic *topics;
        struct quorum_node *nodes;
        size_t n_topics, n_nodes;
};

KAFKA_SCHEMA_OF(wanted_partition, quorum, KAFKA_FIELD(index))
KAFKA_SCHEMA_OF(wanted_topic,
                quorum_topic,
                KAFKA_FIELD(name),
                KAFKA_STRUCTS(partitions, wanted_partition))
KAFKA_SCHEMA_OF(quorum_request, quorums, KAFKA_STRUCTS(topics, wanted_topic))

KAFKA_SCHEMA(replica,
             KAFKA_FIELD(id),
             KAFKA_FIELD(directory, .since = 2),
             KAFKA_FIELD(end),
             KAFKA_FIELD(heard_ms, .since = 1),
             KAFKA_FIELD(caught_up_ms, .since = 1))
KAFKA_SCHEMA(quorum,
             KAFKA_FIELD(index),
             KAFKA_FIELD(error),
             KAFKA_FIXED(KAFKA_STRING, 0, .since = 2, .is_nullable = true), /* message */
             KAFKA_FIELD(leader),
             KAFKA_FIELD(term),
             KAFKA_FIELD(committed),
             KAFKA_STRUCTS(voters, replica),
             KAFKA_STRUCTS(learners, replica))
KAFKA_SCHEMA(quorum_topic, KAFKA_FIELD(name), KAFKA_STRUCTS(partitions, quorum))
KAFKA_SCHEMA(listener_address, KAFKA_FIELD(name), KAFKA_FIELD(host), KAFKA_FIELD(port))
KAFKA_SCHEMA(quorum_node, KAFKA_FIELD(id), KAFKA_STRUCTS(listeners, listener_address))
KAFKA_SCHEMA(quorums,
             KAFKA_FIELD(error),
             KAFKA_FIXED(KAFKA_STRING, 0, .since = 2, .is_nullable = true), /* message */
             KAFKA_STRUCTS(topics, quorum_topic),
             KAFKA_STRUCTS(nodes, quorum_node, .since = 2))

static int
describe_members(struct kafka_call *call, const Drmq__Proto__ShardView *v, struct quorum *q) {
        const int64_t now_ms = io_wall_ms(call->broker->io);

        q->leader = (int32_t) v->leader_node_id;
        q->term = (int32_t) MIN(v->term, (uint64_t) INT32_MAX);
        q->committed = (int64_t) v->commit_index;
        q->voters = kafka_new(call, struct replica, v->n_member);
        q->learners = kafka_new(call, struct replica, v->n_member);
        if (!q->voters || !q->learners)
                return -ENOMEM;
        for (size_t i = 0; i < v->n_member; i++) {
                const Drmq__Proto__ShardMember *m = v->member[i];
                struct replica *r =
                        m->is_learner ? q->learners + q->n_learners++ : q->voters + q->n_voters++;

                r->id = (int32_t) m->node_id;
                memcpy(r->directory.bytes, &m->incarnation, sizeof(m->incarnation));
                r->end = (int64_t) m->match_index;
                r->heard_ms = !m->is_active && m->heard_usec == 0 && m->node_id != v->leader_node_id
                                      ? -1
                                      : now_ms - (int64_t) (m->heard_usec / USEC_PER_MSEC);
                r->caught_up_ms =
                        MIN(r->heard_ms, now_ms - (int64_t) (m->lag_usec / USEC_PER_MSEC));
        }
        return 0;
}

static int describe_nodes(struct kafka_call *call, struct quorums *q) {
        struct kafka_node *nodes;

        if (kafka_list_nodes(call, /* with_down= */ false, &nodes, &q->n_nodes) < 0 ||
            !(q->nodes = kafka_new(call, struct quorum_node, q->n_nodes)))
                return -ENOMEM;
        for (size_t i = 0; i < q->n_nodes; i++) {
                struct listener_address *l = kafka_new(call, struct listener_address, 1);

                if (!l)
                        return -ENOMEM;
                *l = (struct listener_address){ "CONTROLLER",
                                                nodes[i].host,
                                                (int16_t) nodes[i].port };
                q->nodes[i] = (struct quorum_node){ nodes[i].id, l, 1 };
        }
        return 0;
}

static int respond(struct kafka_call *call) {
        const Drmq__Proto__ShardView *v = kafka_shard_view(call->state, SHARD_METADATA);
        struct quorums *q = call->body;

        if (!v || !streq(v->role, "leader"))
                q->topics->partitions->error = KAFKA_NOT_LEADER_OR_FOLLOWER;
        else if (describe_members(call, v, q->topics->partitions) < 0 ||
                 describe_nodes(call, q) < 0)
                return -ENOMEM;
        return kafka_respond(call, q);
}

static int handle_quorum(struct kafka_call *call) {
        struct quorums *q = call->body;

        q->error = kafka_cluster_denial(call, ROLE_MONITOR);
        if (q->error)
                q->n_topics = 0;
        else if (q->n_topics == 1 && streq(q->topics->name, METADATA_TOPIC) &&
                 q->topics->n_partitions == 1 && q->topics->partitions->index == 0) {
                call->state = (void *) kafka_ask_for_shards(call, kafka_controller(call));
                return kafka_then(call, respond, KAFKA_REFRESH_USEC);
        }
        for (size_t i = 0; i < q->n_topics; i++)
                for (size_t k = 0; k < q->topics[i].n_partitions; k++)
                        q->topics[i].partitions[k].error = KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
        return kafka_respond(call, q);
}

const struct kafka_api kafka_quorum_apis[] = {
        { .wire = { "DescribeQuorum", 55, 0, 2, 0, quorum_request_schema, quorums_schema },
          .handle = handle_quorum,
          .is_read_only = true },
        {},
};

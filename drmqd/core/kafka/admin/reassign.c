/* SPDX-License-Identifier: Apache-2.0 */
/* AlterPartitionReassignments. It validates each partition, and forwards the valid ones in one request. */
#include "drmqd/core/cluster/target-plan.h"
#include "drmqd/core/kafka/admin/admin.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/node/route.h"

/* These serve the request and the response. */
struct assigned {
        int32_t index;
        int32_t *nodes; /* NULL: cancel a reassignment */
        size_t n_nodes;
        struct kafka_item item;
};

struct targets {
        const char *name;
        struct assigned *all;
        size_t n_all;
};

struct reassignment {
        bool may_change_factor;
        enum kafka_error error;
        struct targets *topics;
        size_t n_topics;
        const struct kafka_reply *reply;
};

KAFKA_SCHEMA(assigned, KAFKA_FIELD(index), KAFKA_ARRAY(nodes, .is_nullable = true))
KAFKA_SCHEMA(targets, KAFKA_FIELD(name), KAFKA_STRUCTS(all, assigned))
KAFKA_SCHEMA(reassignment,
             KAFKA_FIXED(KAFKA_INT32, 0), /* timeout */
             KAFKA_FIELD(may_change_factor, .since = 1),
             KAFKA_STRUCTS(topics, targets))

KAFKA_SCHEMA_OF(result,
                assigned,
                KAFKA_FIELD(index),
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true))
KAFKA_SCHEMA_OF(results, targets, KAFKA_FIELD(name), KAFKA_STRUCTS(all, result))
KAFKA_SCHEMA_OF(response,
                reassignment,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(may_change_factor, .since = 1),
                KAFKA_FIELD(error),
                KAFKA_FIXED(KAFKA_STRING, 0, .is_nullable = true), /* message */
                KAFKA_STRUCTS(topics, results))

static bool is_unchanged(const struct cluster_shard *s, const Drmq__Proto__PartitionReplicas *m) {
        for (size_t i = 0; i < m->n_node_id && m->n_node_id == s->n_nodes; i++)
                if (m->node_id[i] != s->nodes[i])
                        return false;
        return m->n_node_id == s->n_nodes;
}

/* Fails the item, or fills in @m. Returns whether that changes anything. */
static bool translate(struct kafka_call *call,
                      const struct topic *t,
                      struct assigned *p,
                      Drmq__Proto__PartitionReplicas *m) {
        const struct state *metadata = broker_metadata_state(call->broker);
        const struct reassignment *q = call->body;
        const uint64_t id = kafka_partition_id(t, p->index);
        const struct cluster_shard *s =
                id != 0 ? cluster_shard(&metadata->cluster, t->partitions[p->index]->shard) : NULL;
        const struct target *pending = target_pending(metadata, id);
        char problem[TARGET_PROBLEM_MAX];

        m->partition = (uint32_t) p->index;
        m->cancel = !p->nodes;
        for (; p->nodes && m->n_node_id < MIN(p->n_nodes, (size_t) SHARD_REPLICAS_MAX);
             m->n_node_id++)
                m->node_id[m->n_node_id] = (uint64_t) MAX(p->nodes[m->n_node_id], 0);

        if (!s)
                p->item.error = KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
        else if (m->cancel && !pending)
                kafka_item_fail(
                        call,
                        &p->item,
                        KAFKA_NO_REASSIGNMENT_IN_PROGRESS,
                        "No change was requested. To stop the balancer, run drmqctl balance pause");
        else if (m->cancel)
                return true;
        else if (!target_nodes_are_valid(&metadata->cluster, s, m->node_id, p->n_nodes, problem))
                kafka_item_fail(call, &p->item, KAFKA_INVALID_REPLICA_ASSIGNMENT, "%s", problem);
        else if (call->header.version > 0 && !q->may_change_factor &&
                 p->n_nodes != ((pending ? replica_wish_count(&pending->wish) : 0) ?: s->n_nodes))
                kafka_item_fail(call,
                                &p->item,
                                KAFKA_INVALID_REPLICATION_FACTOR,
                                "The request does not allow the number of replicas to change");
        else
                return pending || !is_unchanged(s, m);
        return false;
}

static int respond(struct kafka_call *call) {
        const struct reassignment *q = call->body;

        for (const struct targets *t = q->topics; t < q->topics + q->n_topics; t++)
                for (struct assigned *p = t->all; p < t->all + t->n_all; p++) {
                        p->item.reply = q->reply;
                        kafka_item_finish(
                                call, &p->item, /* e= */ NULL, KAFKA_INVALID_REPLICA_ASSIGNMENT);
                }
        return kafka_respond(call, q);
}

static int reassign(struct kafka_call *call) {
        Drmq__Proto__ReplicasChangeRequest m = DRMQ__PROTO__REPLICAS_CHANGE_REQUEST__INIT;
        struct reassignment *q = call->body;
        bool changes = false;
        size_t n = 0;

        q->error = kafka_cluster_denial(call, ROLE_ADMIN);
        if (!q->error && !kafka_is_fresh(call->state))
                q->error = KAFKA_NOT_CONTROLLER;
        if (q->error)
                q->n_topics = 0;
        for (size_t i = 0; i < q->n_topics; i++)
                n += q->topics[i].n_all;
        if (n > TARGET_PARTITIONS_MAX)
                return -E2BIG;
        m.partition = kafka_new(call, Drmq__Proto__PartitionReplicas *, n);
        if (!m.partition)
                return -ENOMEM;

        for (const struct targets *t = q->topics; t < q->topics + q->n_topics; t++)
                for (struct assigned *p = t->all; p < t->all + t->n_all; p++) {
                        Drmq__Proto__PartitionReplicas *one =
                                kafka_new(call, Drmq__Proto__PartitionReplicas, 1);
                        uint64_t *nodes = kafka_new(call, uint64_t, SHARD_REPLICAS_MAX);

                        if (!one || !nodes)
                                return -ENOMEM;
                        drmq__proto__partition_replicas__init(one);
                        one->topic = (char *) t->name;
                        one->node_id = nodes;
                        changes |= translate(
                                call, kafka_find_topic(call, t->name, /* id= */ NULL), p, one);
                        if (p->item.error == KAFKA_NONE)
                                m.partition[m.n_partition++] = one;
                }
        if (!changes)
                return respond(call);

        /* Kafka's tools have no confirmation. */
        m.may_lower = true;
        q->reply = kafka_ask_controller(call, FRAME_REPLICAS_CHANGE, &m);
        return kafka_then(call, respond, KAFKA_CHANGE_USEC);
}

static int handle_reassign(struct kafka_call *call) {
        return kafka_admin_begin(call, reassign);
}

const struct kafka_api kafka_reassign_apis[] = {
        { .wire = { "AlterPartitionReassignments",
                    45,
                    0,
                    1,
                    0,
                    reassignment_schema,
                    response_schema },
          .handle = handle_reassign },
        {},
};

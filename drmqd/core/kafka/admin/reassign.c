/* SPDX-License-Identifier: Apache-2.0 */
/* AlterPartitionReassignments. A partition never leaves its shard, so this only confirms its nodes. */
#include "drmqd/core/kafka/admin/admin.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/node/route.h"

/* These serve the request and the response. */
struct target {
        int32_t index;
        int32_t *nodes; /* NULL: cancel a reassignment */
        size_t n_nodes;
        struct kafka_item item;
};

struct targets {
        const char *name;
        struct target *all;
        size_t n_all;
};

struct reassignment {
        bool may_change_factor;
        enum kafka_error error;
        struct targets *topics;
        size_t n_topics;
};

KAFKA_SCHEMA(target, KAFKA_FIELD(index), KAFKA_ARRAY(nodes, .is_nullable = true))
KAFKA_SCHEMA(targets, KAFKA_FIELD(name), KAFKA_STRUCTS(all, target))
KAFKA_SCHEMA(reassignment,
             KAFKA_FIXED(KAFKA_INT32, 0), /* timeout */
             KAFKA_FIELD(may_change_factor, .since = 1),
             KAFKA_STRUCTS(topics, targets))

KAFKA_SCHEMA_OF(result,
                target,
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

static bool names_shard(const struct target *p, const struct cluster_shard *s) {
        unsigned named = 0;

        if (!s || p->n_nodes != s->n_nodes)
                return false;
        for (size_t i = 0; i < s->n_nodes; i++)
                for (size_t k = 0; k < p->n_nodes; k++)
                        if ((uint64_t) p->nodes[k] == s->nodes[i])
                                named |= 1u << i;
        return named == (1u << s->n_nodes) - 1;
}

static void check_target(struct kafka_call *call, const struct topic *t, struct target *p) {
        const struct cluster *c = &broker_metadata_state(call->broker)->cluster;

        if (kafka_partition_id(t, p->index) == 0)
                p->item.error = KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
        else if (!p->nodes)
                kafka_item_fail(
                        call,
                        &p->item,
                        KAFKA_NO_REASSIGNMENT_IN_PROGRESS,
                        "Only the balancer moves replicas. Stop it with drmqctl balance pause");
        else if (!names_shard(p, cluster_shard(c, t->partitions[p->index]->shard)))
                kafka_item_fail(
                        call,
                        &p->item,
                        KAFKA_INVALID_REPLICA_ASSIGNMENT,
                        "The partition has the nodes of its shard, %u (see drmqctl shards). Move replicas off a node with drmqctl node drain, or create a topic with this assignment",
                        (unsigned) t->partitions[p->index]->shard);
}

static int reassign(struct kafka_call *call) {
        struct reassignment *q = call->body;

        q->error = kafka_cluster_denial(call, ROLE_ADMIN);
        if (!q->error && !kafka_is_fresh(call->state))
                q->error = KAFKA_NOT_CONTROLLER;
        if (q->error)
                q->n_topics = 0;
        for (size_t i = 0; i < q->n_topics; i++) {
                const struct topic *t = kafka_find_topic(call, q->topics[i].name, /* id= */ NULL);

                for (size_t k = 0; k < q->topics[i].n_all; k++)
                        check_target(call, t, q->topics[i].all + k);
        }
        return kafka_respond(call, q);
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
          .handle = handle_reassign,
          .is_read_only = true },
        {},
};

/* SPDX-License-Identifier: Apache-2.0 */
/* Metadata and DescribeCluster: nodes, topics and the leaders of their partitions. Metadata also creates
 * missing topics. */
#include <stdlib.h>

#include "base/text/parse.h"
#include "base/text/topic-names.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/kafka/admin/acl.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/conn.h"
#include "drmqd/core/kafka/leaders.h"
#include "drmqd/core/node/route.h"

#define CREATE_USEC (5 * USEC_PER_SEC)
/* See list_nodes(). */
#define LOST_NODE_USEC (60 * USEC_PER_SEC)
#define LOST_NODE_VERSION 13

struct wanted_topic {
        struct kafka_uuid id;
        const char *name;
        enum kafka_error create_error;
};
KAFKA_SCHEMA(wanted_topic, KAFKA_FIELD(id, .since = 10), KAFKA_FIELD(name))

struct metadata_request {
        struct wanted_topic *topics; /* NULL: all */
        size_t n_topics;
        bool may_create, with_cluster_operations, with_topic_operations;
};
KAFKA_SCHEMA(metadata_request,
             KAFKA_STRUCTS(topics, wanted_topic, .is_nullable = true),
             KAFKA_FIELD(may_create, .since = 4, .value = true),
             KAFKA_FIELD(with_cluster_operations, .since = 8, .before = 11),
             KAFKA_FIELD(with_topic_operations, .since = 8))

KAFKA_SCHEMA(kafka_node,
             KAFKA_FIELD(id),
             KAFKA_FIELD(host),
             KAFKA_FIELD(port),
             KAFKA_FIELD(rack, .since = 1, .is_nullable = true))

KAFKA_SCHEMA(partition_info,
             KAFKA_FIELD(error),
             KAFKA_FIELD(index),
             KAFKA_FIELD(leader),
             KAFKA_FIXED(KAFKA_INT32, -1, .since = 7), /* leader epoch */
             KAFKA_ARRAY(replicas),
             KAFKA_ARRAY(online),
             KAFKA_ARRAY(offline, .since = 5))

KAFKA_SCHEMA(topic_info,
             KAFKA_FIELD(error),
             KAFKA_FIELD(name, .before = 12),
             KAFKA_FIELD(name, .since = 12, .is_nullable = true),
             KAFKA_FIELD(id, .since = 10),
             KAFKA_FIXED(KAFKA_BOOL, false, .since = 1), /* is internal */
             KAFKA_STRUCTS(partitions, partition_info),
             KAFKA_FIELD(operations, .since = 8))

struct metadata_response {
        struct kafka_node *nodes;
        size_t n_nodes;
        const char *cluster_id;
        int32_t controller;
        struct topic_info *topics;
        size_t n_topics;
        int32_t operations;
};
KAFKA_SCHEMA(metadata_response,
             KAFKA_THROTTLE(.since = 3),
             KAFKA_STRUCTS(nodes, kafka_node),
             KAFKA_FIELD(cluster_id, .since = 2, .is_nullable = true),
             KAFKA_FIELD(controller, .since = 1),
             KAFKA_STRUCTS(topics, topic_info),
             KAFKA_FIELD(operations, .since = 8, .before = 11),
             KAFKA_FIXED(KAFKA_ERROR_CODE, KAFKA_NONE, .since = 13))

struct metadata {
        struct kafka_shards shards;
        const struct kafka_reply *refresh;
        const struct kafka_reply *create;
};

static bool is_by_id(const struct wanted_topic *w) {
        return !bytes_are_zero(&w->id, sizeof(w->id));
}

static struct topic_info describe_missing(const struct metadata *m, const struct wanted_topic *w) {
        struct topic_info info = { .name = is_by_id(w) ? NULL : w->name, .id = w->id };

        if (!is_by_id(w) && !topic_name_is_valid(w->name))
                info.error = KAFKA_INVALID_TOPIC;
        else if (!kafka_is_fresh(m->refresh))
                info.error = KAFKA_LEADER_NOT_AVAILABLE;
        else
                info.error = w->create_error ?: kafka_not_found(/* t= */ NULL, &w->id);
        return info;
}

static int describe_topics(struct kafka_call *call, struct metadata_response *response) {
        const struct state *state = broker_metadata_state(call->broker);
        const struct metadata_request *q = call->body;
        const struct metadata *m = call->state;
        int r = 0;

        response->topics =
                kafka_new(call, struct topic_info, q->topics ? q->n_topics : state->topics.n_nodes);
        if (!response->topics)
                return -ENOMEM;

        if (!q->topics)
                MAP_FOREACH(&state->topics, i)
                        if (r >= 0 &&
                            kafka_may_use_topic(call, CONTAINER_OF(i, struct topic, by_name)->name))
                                r = kafka_describe_topic(call,
                                                         CONTAINER_OF(i, struct topic, by_name),
                                                         response->topics + response->n_topics++);
        for (size_t i = 0; r >= 0 && q->topics && i < q->n_topics; i++) {
                const struct wanted_topic *w = q->topics + i;
                const struct topic *t = kafka_find_topic(call, w->name, &w->id);
                const enum kafka_error denial = kafka_topic_denial(call, w->name, &w->id);

                if (denial)
                        response->topics[i] = (struct topic_info){
                                .error = kafka_is_fresh(m->refresh) ? denial
                                                                    : KAFKA_LEADER_NOT_AVAILABLE,
                                .name = is_by_id(w) ? NULL : w->name,
                                .id = w->id,
                        };
                else if (t)
                        r = kafka_describe_topic(call, t, response->topics + i);
                else
                        response->topics[i] = describe_missing(m, w);
                response->n_topics++;
        }
        for (struct topic_info *t = response->topics; t < response->topics + response->n_topics;
             t++)
                t->operations = q->with_topic_operations && t->name && !t->error
                                        ? kafka_operations(call, RESOURCE_TOPIC, t->name)
                                        : KAFKA_NO_OPERATIONS;
        return r;
}

static bool is_recently_lost(const struct broker *b, uint64_t node_id) {
        for (size_t i = 0; i < peers_n(b->peers); i++) {
                struct peer_status peer;

                peers_status(b->peers, i, &peer);
                if (peer.node_id == node_id)
                        return peer.heard_usec > 0 &&
                               usec_sub(io_now(b->io), peer.heard_usec) < LOST_NODE_USEC;
        }
        return false;
}

/* Since 2.10, librdkafka discards a node that is no longer listed. If that node was the group coordinator,
 * send_offsets_to_transaction() then hangs instead of finding the new one. So a lost node stays listed for a
 * while, as a crashed Kafka broker does. Older clients do not need that, and administration tools, which name
 * no topic, would wait for the node. franz-go fails a request if it picks that node twice in a row. It is the
 * exception, because each binding of librdkafka reports a name of its own. */
static int list_nodes(struct kafka_call *call, struct metadata_response *response) {
        const struct metadata_request *q = call->body;
        const bool with_down = call->header.version >= LOST_NODE_VERSION && q->n_topics > 0 &&
                               !kafka_conn_is_franz_go(call->conn);
        size_t n;

        if (kafka_list_nodes(call, with_down, &response->nodes, &n) < 0)
                return -ENOMEM;
        for (const struct kafka_node *node = response->nodes; node < response->nodes + n; node++)
                if (!node->is_down || is_recently_lost(call->broker, (uint64_t) node->id))
                        response->nodes[response->n_nodes++] = *node;
        return 0;
}

static int respond(struct kafka_call *call) {
        const struct metadata_request *q = call->body;
        const uint64_t controller = kafka_shard_leader(call, SHARD_METADATA);
        struct metadata_response response = {
                .cluster_id = kafka_cluster_id(call),
                .controller = controller != 0 ? (int32_t) controller : -1,
                .operations = q->with_cluster_operations ? kafka_cluster_operations(call)
                                                         : KAFKA_NO_OPERATIONS,
        };

        if (call->broker->stage != BROKER_SERVING)
                return -ECANCELED; /* the client asks another node */
        if (!response.cluster_id || list_nodes(call, &response) < 0 ||
            describe_topics(call, &response) < 0)
                return -ENOMEM;
        return kafka_respond(call, &response);
}

static int find_leaders(struct kafka_call *call) {
        return kafka_find_leaders(call, respond);
}

static int on_created(struct kafka_call *call) {
        const struct metadata_request *q = call->body;
        struct metadata *m = call->state;
        const Drmq__Proto__TopicCreateResponse *created = m->create->message;

        for (size_t i = 0, k = 0; created && i < q->n_topics && k < created->n_topic; i++) {
                const Drmq__Proto__Error *e = created->topic[k]->error;

                if (q->topics[i].create_error == KAFKA_NONE)
                        continue;
                if (e && !e->retriable)
                        q->topics[i].create_error = KAFKA_POLICY_VIOLATION;
                k++;
        }
        m->refresh = kafka_refresh(call);
        return kafka_then(call, find_leaders, KAFKA_REFRESH_USEC);
}

static bool may_create(const struct kafka_call *call, const char *name) {
        const struct grants g = conn_grants(call->conn);

        return grants_rights(&g, RESOURCE_TOPIC, name) & RIGHT_AUTO_CREATE ||
               grants_cluster_right(&g, ROLE_ADMIN, RIGHT_CREATE);
}

static int create_missing(struct kafka_call *call) {
        Drmq__Proto__TopicCreateRequest create = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        const struct metadata_request *q = call->body;
        struct metadata *m = call->state;

        if (!q->may_create || !call->broker->auto_create || !kafka_is_fresh(m->refresh))
                return find_leaders(call);

        create.topic = kafka_new(call, Drmq__Proto__NewTopic *, q->n_topics);
        if (!create.topic)
                return -ENOMEM;
        for (size_t i = 0; i < q->n_topics; i++) {
                struct wanted_topic *w = q->topics + i;
                Drmq__Proto__NewTopic *topic;

                if (is_by_id(w) || !topic_name_is_creatable(w->name) ||
                    kafka_find_topic(call, w->name, /* id= */ NULL) || !may_create(call, w->name))
                        continue;
                topic = kafka_new(call, Drmq__Proto__NewTopic, 1);
                if (!topic)
                        return -ENOMEM;
                drmq__proto__new_topic__init(topic);
                topic->name = (char *) w->name;
                topic->if_missing = true;
                create.topic[create.n_topic++] = topic;
                w->create_error = KAFKA_LEADER_NOT_AVAILABLE;
        }
        if (create.n_topic == 0)
                return find_leaders(call);

        create.charged_user_id = reserve_user(call->conn);
        m->create = kafka_ask(call,
                              &(struct kafka_ask){
                                      .type = FRAME_TOPIC_CREATE,
                                      .message = &create,
                                      .node_id = kafka_controller(call),
                              });
        return kafka_then(call, on_created, CREATE_USEC);
}

static int wanted_compare(const void *a, const void *b) {
        const struct wanted_topic *x = a, *y = b;

        return memcmp(&x->id, &y->id, sizeof(x->id)) ?: is_by_id(x) ? 0 : strcmp(x->name, y->name);
}

static int handle_kafka_metadata(struct kafka_call *call) {
        struct metadata *m = kafka_new(call, struct metadata, 1);
        struct metadata_request *q = call->body;
        size_t n = 0;

        if (!m)
                return -ENOMEM;
        if (call->header.version == 0 && q->n_topics == 0)
                q->topics = NULL;

        /* Without this, a small request could name a large topic thousands of times. */
        if (q->topics) {
                qsort(q->topics, q->n_topics, sizeof(q->topics[0]), wanted_compare);
                for (size_t i = 0; i < q->n_topics; i++)
                        if (n == 0 || wanted_compare(q->topics + n - 1, q->topics + i) != 0)
                                q->topics[n++] = q->topics[i];
                q->n_topics = n;
        }
        call->state = m;
        m->refresh = kafka_refresh(call);
        return kafka_then(call, create_missing, KAFKA_REFRESH_USEC);
}

/* ---- DescribeCluster ---- */

enum { ENDPOINT_BROKERS = 1, ENDPOINT_CONTROLLERS };

struct cluster_request {
        bool with_operations, with_down;
        int8_t endpoint_type;
};
KAFKA_SCHEMA(cluster_request,
             KAFKA_FIELD(with_operations),
             KAFKA_FIELD(endpoint_type, .since = 1, .value = ENDPOINT_BROKERS),
             KAFKA_FIELD(with_down, .since = 2))

struct cluster_response {
        enum kafka_error error;
        const char *message, *id;
        int32_t controller, operations;
        struct kafka_node *nodes;
        size_t n_nodes;
};
KAFKA_SCHEMA_OF(described_node,
                kafka_node,
                KAFKA_FIELD(id),
                KAFKA_FIELD(host),
                KAFKA_FIELD(port),
                KAFKA_FIELD(rack, .is_nullable = true),
                KAFKA_FIELD(is_down, .since = 2))
KAFKA_SCHEMA(cluster_response,
             KAFKA_THROTTLE(),
             KAFKA_FIELD(error),
             KAFKA_FIELD(message, .is_nullable = true),
             KAFKA_FIXED(KAFKA_INT8, ENDPOINT_BROKERS, .since = 1),
             KAFKA_FIELD(id),
             KAFKA_FIELD(controller),
             KAFKA_STRUCTS(nodes, described_node),
             KAFKA_FIELD(operations))

static int describe_cluster(struct kafka_call *call) {
        const struct cluster_request *q = call->body;
        struct cluster_response response = { .controller = -1, .operations = KAFKA_NO_OPERATIONS };

        if (q->endpoint_type != ENDPOINT_BROKERS) {
                response.error = q->endpoint_type == ENDPOINT_CONTROLLERS
                                         ? KAFKA_MISMATCHED_ENDPOINT_TYPE
                                         : KAFKA_UNSUPPORTED_ENDPOINT_TYPE;
                response.message = "DRMQ has only broker endpoints";
                return kafka_respond(call, &response);
        }
        response.id = kafka_cluster_id(call);
        response.controller = (int32_t) kafka_controller(call) ?: -1;
        if (q->with_operations)
                response.operations = kafka_cluster_operations(call);
        if (!response.id ||
            kafka_list_nodes(call, q->with_down, &response.nodes, &response.n_nodes) < 0)
                return -ENOMEM;
        return kafka_respond(call, &response);
}

static int handle_cluster(struct kafka_call *call) {
        return kafka_refresh_then(call, describe_cluster);
}

const struct kafka_api kafka_metadata_apis[] = {
        { .wire = { "Metadata", 3, 0, 13, 9, metadata_request_schema, metadata_response_schema },
          .handle = handle_kafka_metadata,
          .is_read_only = true },
        { .wire = { "DescribeCluster",
                    60,
                    0,
                    2,
                    0,
                    cluster_request_schema,
                    cluster_response_schema },
          .handle = handle_cluster,
          .is_read_only = true },
        {},
};

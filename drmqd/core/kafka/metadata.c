/* SPDX-License-Identifier: Apache-2.0 */
/* Metadata: nodes, topics and the leaders of their partitions. It also creates missing topics. */
#include <stdlib.h>

#include "base/parse.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/lookup.h"
#include "drmqd/core/node/route.h"

#define CREATE_USEC (5 * USEC_PER_SEC)
/* A client that finds no leader backs off for up to a second, which is longer than an election
 * takes. So the response waits a little for the election. */
#define ELECTION_POLL_USEC (25 * USEC_PER_MSEC)
#define ELECTION_POLLS_MAX 16u
#define OPERATIONS_UNKNOWN INT32_MIN

struct wanted_topic {
        struct kafka_uuid id;
        const char *name;
        enum kafka_error create_error;
};
KAFKA_SCHEMA(wanted_topic, KAFKA_FIELD(id, .since = 10), KAFKA_FIELD(name))

struct metadata_request {
        struct wanted_topic *topics; /* NULL: all */
        size_t n_topics;
        bool may_create;
};
KAFKA_SCHEMA(metadata_request,
             KAFKA_STRUCTS(topics, wanted_topic, .is_nullable = true),
             KAFKA_FIELD(may_create, .since = 4, .value = true),
             KAFKA_FIXED(KAFKA_BOOL, false, .since = 8, .before = 11), /* cluster operations */
             KAFKA_FIXED(KAFKA_BOOL, false, .since = 8))               /* topic operations */

KAFKA_SCHEMA(kafka_node,
             KAFKA_FIELD(id),
             KAFKA_FIELD(host),
             KAFKA_FIELD(port),
             KAFKA_FIELD(rack, .since = 1, .is_nullable = true))

struct partition_info {
        enum kafka_error error;
        int32_t index;
        int32_t leader;
        int32_t *replicas, *online, *offline;
        size_t n_replicas, n_online, n_offline;
};
KAFKA_SCHEMA(partition_info,
             KAFKA_FIELD(error),
             KAFKA_FIELD(index),
             KAFKA_FIELD(leader),
             KAFKA_FIXED(KAFKA_INT32, -1, .since = 7), /* leader epoch */
             KAFKA_ARRAY(replicas),
             KAFKA_ARRAY(online),
             KAFKA_ARRAY(offline, .since = 5))

struct topic_info {
        enum kafka_error error;
        const char *name;
        struct kafka_uuid id;
        struct partition_info *partitions;
        size_t n_partitions;
};
KAFKA_SCHEMA(topic_info,
             KAFKA_FIELD(error),
             KAFKA_FIELD(name, .before = 12),
             KAFKA_FIELD(name, .since = 12, .is_nullable = true),
             KAFKA_FIELD(id, .since = 10),
             KAFKA_FIXED(KAFKA_BOOL, false, .since = 1), /* is internal */
             KAFKA_STRUCTS(partitions, partition_info),
             KAFKA_FIXED(KAFKA_INT32, OPERATIONS_UNKNOWN, .since = 8))

struct metadata_response {
        struct kafka_node *nodes;
        size_t n_nodes;
        const char *cluster_id;
        int32_t controller;
        struct topic_info *topics;
        size_t n_topics;
};
KAFKA_SCHEMA(metadata_response,
             KAFKA_THROTTLE(.since = 3),
             KAFKA_STRUCTS(nodes, kafka_node),
             KAFKA_FIELD(cluster_id, .since = 2, .is_nullable = true),
             KAFKA_FIELD(controller, .since = 1),
             KAFKA_STRUCTS(topics, topic_info),
             KAFKA_FIXED(KAFKA_INT32, OPERATIONS_UNKNOWN, .since = 8, .before = 11),
             KAFKA_FIXED(KAFKA_ERROR_CODE, KAFKA_NONE, .since = 13))

/* Another node's view of the shards that this node has no replica of. */
struct remote_view {
        struct remote_view *next;
        uint64_t node_id;
        const struct kafka_reply *reply;
};

struct metadata {
        const struct kafka_reply *refresh;
        const struct kafka_reply *create;
        struct remote_view *views;
        unsigned n_polls;
};

/* Returns the leader of a shard, or 0 if none is known or it is down. */
static uint64_t shard_leader(const struct kafka_call *call, uint64_t shard) {
        const struct metadata *m = call->state;
        const char *address;
        uint64_t leader = broker_leader(call->broker, shard, &address);

        for (const struct remote_view *v = m->views; v && leader == 0; v = v->next) {
                const Drmq__Proto__ShardsResponse *shards = v->reply->message;

                for (size_t i = 0; shards && i < shards->n_shard; i++)
                        if (shards->shard[i]->shard == shard)
                                leader = shards->shard[i]->leader_node_id;
        }
        return leader != 0 && peers_is_up(call->broker->peers, leader) ? leader : 0;
}

/* Whether a node that is up counts as in sync. A node that holds the shard knows which replicas are still
 * catching up as learners, and the leader also knows which of them lag. */
static bool is_in_sync(const struct kafka_call *call, uint64_t shard, uint64_t node_id) {
        const struct shard *s = broker_find_shard(call->broker, shard);

        return !s || !s->raft || raft_n_members(s->raft) == 0 ||
               kafka_replica_is_in_sync(call, s, node_id);
}

/* Fills in what all partitions of a shard have in common. */
static int describe_shard(struct kafka_call *call, uint64_t shard, struct partition_info *p) {
        const struct cluster_shard *placement =
                cluster_shard(&broker_metadata_state(call->broker)->cluster, shard);
        const uint64_t leader = shard_leader(call, shard);

        p->error = leader != 0 ? KAFKA_NONE : KAFKA_LEADER_NOT_AVAILABLE;
        p->leader = leader != 0 ? (int32_t) leader : -1;
        p->replicas = kafka_new(call, int32_t, SHARD_REPLICAS_MAX + 1);
        p->online = kafka_new(call, int32_t, SHARD_REPLICAS_MAX + 1);
        p->offline = kafka_new(call, int32_t, SHARD_REPLICAS_MAX);
        if (!p->replicas || !p->online || !p->offline)
                return -ENOMEM;

        for (unsigned i = 0; placement && i < placement->n_nodes; i++) {
                const int32_t node = (int32_t) placement->nodes[i];

                p->replicas[p->n_replicas++] = node;
                if (!peers_is_up(call->broker->peers, placement->nodes[i]))
                        p->offline[p->n_offline++] = node;
                else if (node == p->leader || is_in_sync(call, shard, placement->nodes[i]))
                        p->online[p->n_online++] = node;
        }
        /* A replica that is being moved away can still be the leader. */
        if (leader != 0 && !(placement && cluster_shard_has(placement, leader)))
                p->replicas[p->n_replicas++] = p->online[p->n_online++] = p->leader;
        return 0;
}

/* @shards: the results of describe_shard() so far, by shard number. */
static int describe_topic(struct kafka_call *call,
                          const struct topic *t,
                          struct partition_info *shards,
                          struct topic_info *ret) {
        *ret = (struct topic_info){
                .name = t->name,
                .id = kafka_topic_id(t),
                .partitions = kafka_new(call, struct partition_info, t->n_partitions),
                .n_partitions = t->n_partitions,
        };
        if (!ret->partitions)
                return -ENOMEM;

        for (uint32_t i = 0; i < t->n_partitions; i++) {
                struct partition_info *shard = shards + t->partitions[i]->shard;

                if (!shard->replicas && describe_shard(call, t->partitions[i]->shard, shard) < 0)
                        return -ENOMEM;
                ret->partitions[i] = *shard;
                ret->partitions[i].index = (int32_t) i;
        }
        return 0;
}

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
        const struct map_node *last = map_last(&state->cluster.shards);
        const struct metadata_request *q = call->body;
        const struct metadata *m = call->state;
        uint64_t last_shard =
                last ? CONTAINER_OF(last, struct cluster_shard, by_number)->number : 0;
        struct partition_info *shards;
        int r = 0;

        /* A data directory of the first format does not list its shards. */
        last_shard = MAX(last_shard, call->broker->shards[call->broker->n_shards - 1]->number);
        last_shard = MAX(last_shard, (uint64_t) SHARD_FIRST);
        shards = kafka_new(call, struct partition_info, last_shard + 1);
        response->topics =
                kafka_new(call, struct topic_info, q->topics ? q->n_topics : state->topics.n_nodes);
        if (!shards || !response->topics)
                return -ENOMEM;

        if (!q->topics)
                MAP_FOREACH(&state->topics, i)
                        if (r >= 0 &&
                            kafka_may_use_topic(call, CONTAINER_OF(i, struct topic, by_name)->name))
                                r = describe_topic(call,
                                                   CONTAINER_OF(i, struct topic, by_name),
                                                   shards,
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
                        r = describe_topic(call, t, shards, response->topics + i);
                else
                        response->topics[i] = describe_missing(m, w);
                response->n_topics++;
        }
        return r;
}

static int respond(struct kafka_call *call) {
        const uint64_t controller = shard_leader(call, SHARD_METADATA);
        struct metadata_response response = {
                .cluster_id = kafka_cluster_id(call),
                .controller = controller != 0 ? (int32_t) controller : -1,
        };

        if (call->broker->stage != BROKER_SERVING)
                return -ECANCELED; /* the client asks another node */
        if (!response.cluster_id ||
            kafka_list_nodes(call, &response.nodes, &response.n_nodes) < 0 ||
            describe_topics(call, &response) < 0)
                return -ENOMEM;
        return kafka_respond(call, &response);
}

/* Asks one replica of the shard who leads it, unless one of them has been asked already. */
static int ask_for_leader(struct kafka_call *call, const struct cluster_shard *s) {
        const Drmq__Proto__ShardsRequest q = DRMQ__PROTO__SHARDS_REQUEST__INIT;
        struct metadata *m = call->state;
        struct remote_view *v;
        unsigned i = 0;

        for (v = m->views; v; v = v->next)
                if (cluster_shard_has(s, v->node_id))
                        return 0;
        while (i < s->n_nodes && (!peers_is_up(call->broker->peers, s->nodes[i]) ||
                                  s->nodes[i] == datadir_identity(call->broker->datadir)->node_id))
                i++;
        if (i == s->n_nodes)
                return 0;

        v = kafka_new(call, struct remote_view, 1);
        if (!v)
                return -ENOMEM;
        v->next = m->views;
        v->node_id = s->nodes[i];
        v->reply = kafka_ask(call,
                             &(struct kafka_ask){
                                     .type = FRAME_SHARDS,
                                     .message = &q,
                                     .response = &drmq__proto__shards_response__descriptor,
                                     .node_id = v->node_id,
                             });
        m->views = v;
        return 0;
}

static int find_leaders(struct kafka_call *call) {
        const struct broker *b = call->broker;
        struct metadata *m = call->state;

        for (size_t i = 1; i < b->n_shards && m->n_polls < ELECTION_POLLS_MAX; i++)
                if (shard_leader(call, b->shards[i]->number) == 0) {
                        m->n_polls++;
                        return kafka_sleep(call, find_leaders, ELECTION_POLL_USEC);
                }
        MAP_FOREACH(&broker_metadata_state(b)->cluster.shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (!broker_find_shard(b, s->number) && ask_for_leader(call, s) < 0)
                        return -ENOMEM;
        }
        return kafka_then(call, respond, KAFKA_REFRESH_USEC);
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

        return grants_rights(&g, RESOURCE_TOPIC, name) & (RIGHT_WRITE | RIGHT_MANAGE);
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

                if (is_by_id(w) || !topic_name_is_valid(w->name) ||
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

        m->create = kafka_ask(call,
                              &(struct kafka_ask){
                                      .type = FRAME_TOPIC_CREATE,
                                      .message = &create,
                                      .response = &drmq__proto__topic_create_response__descriptor,
                                      .node_id = kafka_controller(call),
                              });
        return kafka_then(call, on_created, CREATE_USEC);
}

static int wanted_compare(const void *a, const void *b) {
        const struct wanted_topic *x = a, *y = b;

        return memcmp(&x->id, &y->id, sizeof(x->id)) ?: is_by_id(x) ? 0 : strcmp(x->name, y->name);
}

static int handle_metadata(struct kafka_call *call) {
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

const struct kafka_api kafka_metadata_apis[] = {
        { .wire = { "Metadata", 3, 0, 13, 9, metadata_request_schema, metadata_response_schema },
          .handle = handle_metadata,
          .is_read_only = true },
        {},
};

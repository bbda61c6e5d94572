/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the response to a metadata request: topics, partitions, nodes and the leaders of shards. */
#include "base/alloc.h"
#include "base/feature-level.h"
#include "base/text/parse.h"
#include "base/text/topic-names.h"
#include "drmqd/core/groups/redrive-owner.h"
#include "drmqd/core/node/listeners.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/topic-layout.h"
#include "drmqd/core/service/topics-internal.h"

/* A partition takes at least so many bytes of an answer: two for itself, and two each for its id
 * and its shard. */
#define PARTITION_ANSWER_BYTES_MIN 6u
/* The extra partitions that a metadata response may list if its request repeats names. */
#define REPEATED_PARTITIONS_MAX 65536u

static void fill_partition(const struct broker *b,
                           const struct topic_partition *tp,
                           Drmq__Proto__Partition *p) {
        const struct shard *s = broker_find_shard(b, tp->shard);

        drmq__proto__partition__init(p);
        p->number = tp->number;
        p->id = tp->id;
        p->shard = tp->shard;
        p->leader_node_id = s && s->raft ? raft_leader(s->raft) : 0;
}

/* What a metadata answer is made of; one allocation each, freed together. */
struct metadata {
        const struct request *request;
        Drmq__Proto__Topic *topics;
        Drmq__Proto__Topic **topic_pointers;
        Drmq__Proto__Partition *partitions;
        Drmq__Proto__Partition **partition_pointers;
        Drmq__Proto__Error *errors;
        Drmq__Proto__ShardLeader *shards;
        Drmq__Proto__ShardLeader **shard_pointers;
        Drmq__Proto__Node *nodes;
        Drmq__Proto__Node **node_pointers;
        Drmq__Proto__TopicSetting *settings, **setting_pointers;
        size_t n_settings;
        size_t n_topics;
        size_t n_partitions;
        size_t n_errors;
};

static void metadata_done(struct metadata *m) {
        mem_free(m->topics);
        mem_free(m->topic_pointers);
        mem_free(m->partitions);
        mem_free(m->partition_pointers);
        mem_free(m->errors);
        mem_free(m->shards);
        mem_free(m->shard_pointers);
        mem_free(m->nodes);
        mem_free(m->node_pointers);
        mem_free(m->settings);
        mem_free(m->setting_pointers);
}

static int metadata_init(
        struct metadata *m, size_t n_topics, size_t n_partitions, size_t n_shards, size_t n_nodes) {
        *m = (struct metadata){
                .request = m->request,
                .topics = new (Drmq__Proto__Topic, n_topics + 1),
                .topic_pointers = new (Drmq__Proto__Topic *, n_topics + 1),
                .partitions = new (Drmq__Proto__Partition, n_partitions + 1),
                .partition_pointers = new (Drmq__Proto__Partition *, n_partitions + 1),
                .errors = new (Drmq__Proto__Error, n_topics + 1),
                .shards = new (Drmq__Proto__ShardLeader, n_shards + 1),
                .shard_pointers = new (Drmq__Proto__ShardLeader *, n_shards + 1),
                .nodes = new (Drmq__Proto__Node, n_nodes + 1),
                .node_pointers = new (Drmq__Proto__Node *, n_nodes + 1),
        };
        return m->topics && m->topic_pointers && m->partitions && m->partition_pointers &&
                               m->errors && m->shards && m->shard_pointers && m->nodes &&
                               m->node_pointers
                       ? 0
                       : -ENOMEM;
}

/* Return: 0; -ENOMEM. */
static int metadata_init_settings(struct metadata *m, const struct state *state, size_t n_topics) {
        const size_t n = state->policies.is_enabled ? n_topics * _POLICY_SETTING_MAX : 0;

        m->settings = new (Drmq__Proto__TopicSetting, n + 1);
        m->setting_pointers = new (Drmq__Proto__TopicSetting *, n + 1);
        return m->settings && m->setting_pointers ? 0 : -ENOMEM;
}

static void fill_settings(struct metadata *m, const struct policy *p, Drmq__Proto__Topic *answer) {
        answer->setting = m->setting_pointers + m->n_settings;
        for (uint32_t tag = 0; tag < _POLICY_SETTING_MAX; tag++) {
                Drmq__Proto__TopicSetting *setting = m->settings + m->n_settings;

                if (p->values[tag] == 0)
                        continue;
                drmq__proto__topic_setting__init(setting);
                setting->tag = tag;
                setting->value = p->values[tag];
                m->setting_pointers[m->n_settings++] = setting;
                answer->n_setting++;
        }
}

static void fill_configs(const struct state *state, Drmq__Proto__Topic *answer, bool with_tags) {
        const struct topic *t = state_topic(state, answer->name);
        char *text = t ? t->policy.configs : NULL;

        if (t) {
                answer->version = topic_version(t);
                answer->disputed_settings = topic_disputed_settings(t);
        }
        if (text && redrive_is_owner_line(text))
                text = strchr(text, '\n') + 1;
        if (text)
                answer->configs = (ProtobufCBinaryData){
                        .len = with_tags ? strlen(text) : queue_tags_offset(text),
                        .data = (uint8_t *) text,
                };
}

static bool default_class_is_possible(const struct broker *b) {
        char problem[CLASS_PROBLEM_MAX];

        return class_is_possible(
                &broker_metadata_state(b)->cluster, topics_class_asked(b, 0, false), problem);
}

/* @creates: what is missing was to be made. */
static void metadata_add(struct metadata *m,
                         struct broker *b,
                         const char *name,
                         const struct topic *t,
                         bool creates) {
        Drmq__Proto__Topic *answer = m->topics + m->n_topics;
        enum drmq_error code;

        drmq__proto__topic__init(answer);
        answer->name = (char *) name;
        m->topic_pointers[m->n_topics++] = answer;
        if (!t) {
                code = !topic_name_is_valid(name) ? DRMQ_ERROR_INVALID_NAME
                       : !shard_knows_its_end(broker_metadata(b))
                               ? (shard_on_unreadable(
                                          broker_metadata(b), /* index= */ 0, io_now(b->io))
                                          ? DRMQ_ERROR_NOT_LEADER
                                          : DRMQ_ERROR_DAMAGED)
                       : creates && !topics_have_room(b,
                                                      topics_charged_user(m->request),
                                                      b->default_partitions)
                               ? DRMQ_ERROR_TOO_MANY
                               : DRMQ_ERROR_UNKNOWN_TOPIC;
                if (code == DRMQ_ERROR_UNKNOWN_TOPIC && creates && !default_class_is_possible(b))
                        code = DRMQ_ERROR_UNPLACEABLE;
                if (code == DRMQ_ERROR_UNKNOWN_TOPIC && creates && topic_name_is_reserved(name))
                        code = DRMQ_ERROR_INVALID_NAME;
                answer->error = m->errors + m->n_errors++;
                error_init(answer->error, b, code, (char *) topic_error_text(name, code));
                metrics_count_error(&b->metrics, code);
                return;
        }

        answer->created_ms = (uint64_t) t->created_ms;
        answer->layout = topic_layout(broker_metadata_state(b), t);
        fill_settings(m, &t->policy.policy, answer);
        answer->partition = m->partition_pointers + m->n_partitions;
        answer->n_partition = t->n_partitions;
        for (uint32_t i = 0; i < t->n_partitions; i++) {
                fill_partition(b, t->partitions[i], m->partitions + m->n_partitions);
                m->partition_pointers[m->n_partitions] = m->partitions + m->n_partitions;
                m->n_partitions++;
        }
}

/* @cs: as the cluster has it; NULL: it is ours alone. */
static void fill_shard(const struct broker *b,
                       uint64_t number,
                       struct cluster_shard *cs,
                       Drmq__Proto__ShardLeader *l) {
        const struct shard *s = broker_find_shard(b, number);

        drmq__proto__shard_leader__init(l);
        l->shard = number;
        l->leader_node_id = s && s->raft ? raft_leader(s->raft) : 0;
        l->term = s && s->raft ? raft_term(s->raft) : 0;
        l->origin =
                broker_metadata_state(b)->cluster.origins[MIN(number, (uint64_t) SHARD_NUMBER_MAX)];
        if (cs) {
                l->replica_node_id = cs->nodes;
                l->n_replica_node_id = cs->n_nodes;
        }
}

/* A directory from before there were clusters has no list of nodes. Nor has one that comes into a cluster, or
 * that has not heard yet how much of its log is committed: that one does not know who there is. */
static bool is_alone(const struct shard *metadata) {
        return !metadata->raft || raft_membership(metadata->raft)->n == 1;
}

/* Who there is and who leads: as shard 0 says, and of leaders what our replicas know. */
static void
metadata_fill_cluster(struct metadata *m, struct broker *b, Drmq__Proto__MetadataResponse *answer) {
        const struct cluster *cluster = &broker_metadata(b)->state->cluster;
        uint64_t self = datadir_identity(b->datadir)->node_id;

        MAP_FOREACH(&cluster->nodes, n) {
                const struct cluster_node *node = CONTAINER_OF(n, struct cluster_node, by_id);
                Drmq__Proto__Node *p = m->nodes + answer->n_node;

                if (node->state == NODE_REMOVED || node->incarnation == 0)
                        continue;
                drmq__proto__node__init(p);
                p->id = node->id;
                p->address = node->id == self ? b->advertise : node->address;
                p->rack = (char *) node->labels.rack;
                m->node_pointers[answer->n_node++] = p;
        }
        if (answer->n_node == 0 && is_alone(broker_metadata(b))) {
                drmq__proto__node__init(m->nodes);
                m->nodes->id = self;
                m->nodes->address = b->advertise;
                m->node_pointers[answer->n_node++] = m->nodes;
        }
        answer->node = m->node_pointers;

        MAP_FOREACH(&cluster->shards, n) {
                struct cluster_shard *cs = CONTAINER_OF(n, struct cluster_shard, by_number);

                fill_shard(b, cs->number, cs, m->shards + answer->n_shard);
                m->shard_pointers[answer->n_shard] = m->shards + answer->n_shard;
                answer->n_shard++;
        }
        for (size_t i = 0; i < b->n_shards; i++) {
                if (cluster_shard(cluster, b->shards[i]->number))
                        continue;
                fill_shard(b, b->shards[i]->number, NULL, m->shards + answer->n_shard);
                m->shard_pointers[answer->n_shard] = m->shards + answer->n_shard;
                answer->n_shard++;
        }
        answer->shard = m->shard_pointers;
}

void metadata_answer(struct request *r, const Drmq__Proto__MetadataRequest *q) {
        struct broker *b = r->broker;
        const struct state *state = broker_metadata(b)->state;
        const struct node_identity *id = datadir_identity(b->datadir);
        Drmq__Proto__MetadataResponse answer = DRMQ__PROTO__METADATA_RESPONSE__INIT;
        _cleanup_(metadata_done) struct metadata m = { .request = r };
        size_t n_topics = q->all ? state->topics.n_nodes : q->n_topic, n_partitions = 0;

        if (q->all)
                n_partitions = state->topic_partitions.n_nodes;
        else
                for (size_t i = 0; i < q->n_topic; i++) {
                        const struct topic *t = state_topic(state, q->topic[i]);

                        n_partitions += t ? t->n_partitions : 0;
                }
        if (n_partitions > FRAME_HEADER_BYTES_MAX / PARTITION_ANSWER_BYTES_MIN ||
            (q->configs && q->n_topic > FRAME_HEADER_BYTES_MAX / CONFIG_ALL_MAX) ||
            n_partitions > state->topic_partitions.n_nodes + REPEATED_PARTITIONS_MAX) {
                /* before it takes memory */
                request_fail(r, DRMQ_ERROR_TOO_LARGE, "The response would be too large");
                return;
        }
        if (metadata_init(&m,
                          n_topics,
                          n_partitions,
                          b->n_shards + state->cluster.shards.n_nodes,
                          state->cluster.nodes.n_nodes) < 0 ||
            metadata_init_settings(&m, state, n_topics) < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        if (q->all)
                MAP_FOREACH(&state->topics, n) {
                        const struct topic *t = CONTAINER_OF(n, struct topic, by_name);

                        metadata_add(&m, b, t->name, t, false);
                }
        else
                for (size_t i = 0; i < q->n_topic; i++)
                        metadata_add(&m,
                                     b,
                                     q->topic[i],
                                     state_topic(state, q->topic[i]),
                                     q->create && b->auto_create);

        for (size_t i = 0; q->configs && i < m.n_topics; i++)
                fill_configs(state, m.topics + i, /* with_tags= */ !q->all);

        answer.cluster_id.data = (uint8_t *) id->cluster_id;
        answer.cluster_id.len = sizeof(id->cluster_id);
        answer.node_id = id->node_id;
        answer.topic = m.topic_pointers;
        answer.n_topic = m.n_topics;
        /* Never report a level below the floor, because clients would reject it. A node that cannot
         * write stays below the floor, and must still serve its data. */
        answer.feature_level = MAX((uint32_t) state->cluster.feature_level, FEATURE_LEVEL_FLOOR);
        answer.batch_bytes_max = (uint32_t) r->broker->batch_bytes_max;
        answer.tls_ca = (char *) conn_tls_ca(r->conn);
        metadata_fill_cluster(&m, b, &answer);
        for (size_t i = 0; r->conn && i < answer.n_node; i++)
                m.nodes[i].address = (char *) listeners_translate(
                        b, r->conn->listener, r->conn->stream, m.nodes[i].address);
        answer.is_current =
                r->awaited & AWAITED_METADATA && shard_knows_its_end(broker_metadata(b));
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Topics: metadata for everybody, and their creation, growth and deletion as decisions of shard 0.
 *
 * Changes are judged against the applied state, one request at a time: the next waits until the one
 * before is applied. So an entry in the log always takes effect, and two clients that make one
 * topic at the same moment both find it made. A request may change thousands of topics in one
 * entry; what is slow is only the sync.
 *
 *  I1  At most one change is in flight; partition ids are given from the applied state, above all
 *      that any shard knows.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/companions.h"
#include "base/feature-level.h"
#include "base/messages.h"
#include "base/text/job-step.h"
#include "base/text/parse.h"
#include "base/text/topic-names.h"
#include "base/text/plural.h"
#include "drmqd/core/cluster/assignment.h"
#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/plan.h"
#include "drmqd/core/conn/orphaned-letters.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/conn/trial.h"
#include "drmqd/core/groups/redrive-owner.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/listeners.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/declared.h"
#include "drmqd/core/service/mirrors/mirrors.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/steps/runner.h"
#include "drmqd/core/service/topic-policy.h"

#define TOPICS_PER_REQUEST_MAX 100000u
#define PARTITIONS_PER_REQUEST_MAX 100000u
/* A partition takes at least so many bytes of an answer: two for itself, and two each for its id
 * and its shard. */
#define PARTITION_ANSWER_BYTES_MIN 6u
/* The extra partitions that a metadata response may list if its request repeats names. */
#define REPEATED_PARTITIONS_MAX 65536u

/* How many topics of one request are named in the journal; the rest are counted. */
#define TRACED_MAX 10u

/* How long a change waits for on-demand shards. After that it uses those that exist. */
#define CLASS_WAIT_USEC (10 * USEC_PER_SEC)
/* A waiting change looks for changes of the cluster this often, and runs again at least that often. */
#define CLASS_POLL_USEC (10 * USEC_PER_MSEC)
#define CLASS_RETRY_USEC (500 * USEC_PER_MSEC)

struct change {
        struct list link; /* broker.topic_changes or broker.waiting_topic_changes */
        struct waiter waiter;
        struct request *request; /* NULL: the client is gone */
        struct broker *broker;
        void *message;           /* as its type says; message_free() */
        enum drmq_error *errors; /* per topic that is named */
        size_t n_errors;
        const char *invalid_settings; /* why the settings of an alter request were rejected */
        struct principal author;      /* it outlives the connection */
        char *author_groups;
        enum admin_op op;
        const char *names[TRACED_MAX]; /* the first topics that it concerns; of the message */
        size_t n_topics;
        struct plan_spread *spread; /* where new partitions go */
        struct dropped {
                uint64_t id, shard;
        } * dropped; /* partitions of deleted topics; mem_free() */
        size_t n_dropped;
        size_t n_dropped_allocated;

        /* On-demand shards. The first two describe the current attempt. */
        uint64_t class_partitions
                [CLASSES_MAX]; /* in all, with the new ones; 0: the class gets none */
        bool lacks_metadata;   /* a label may be about to arrive */
        struct io_timer timer;
        usec_t deadline_usec, retry_usec;
        uint64_t n_cluster_changes;

        /* Replica assignments in the current attempt. */
        struct assigned {
                struct replica_assignment current; /* of the topic that is being written */
                struct shard_class next_class;
                const uint64_t *next_nodes; /* of a shard to add; NULL: none */
                bool lacks_shard;
                char problem[ASSIGNMENT_PROBLEM_MAX];
        } assigned;
};

static void changes_go_on(struct broker *b);
static void metadata_answer(struct request *r, const Drmq__Proto__MetadataRequest *q);

static struct change *change_free(struct change *c) {
        if (!c)
                return NULL;

        list_remove(&c->link);
        if (c->broker)
                io_timer_cancel(c->broker->io, &c->timer);
        message_free(c->message);
        plan_spread_free(c->spread);
        mem_free(c->errors);
        mem_free(c->dropped);
        mem_free(c->author_groups);
        return mem_free(c);
}
DEFINE_CLEANUP(struct change *, change_free)

/* Metadata */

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

static uint64_t charged_user(const struct request *r) {
        return !r ? 0 : r->conn ? reserve_user(r->conn) : r->charged_user_id;
}

/* Whether so many partitions may be made (limits.partitions). */
static bool has_room(struct broker *b, uint64_t user_id, uint64_t n_new) {
        const struct state *metadata = broker_metadata(b)->state;

        return n_new == 0 || (metadata->topic_partitions.n_nodes + n_new <= b->partitions_max &&
                              reserve_allows_user(b,
                                                  user_id,
                                                  RESERVE_PARTITIONS,
                                                  0,
                                                  metadata->topic_partitions.n_nodes,
                                                  n_new,
                                                  b->partitions_max));
}

/* What is refused for want of room for partitions says of what. */
static const char *error_words(enum drmq_error code) {
        if (code == DRMQ_ERROR_UNPLACEABLE)
                return "the cluster has fewer active data nodes than topics.replicas";
        return code == DRMQ_ERROR_TOO_MANY
                       ? "the node's partition limit is reached (limits.partitions)"
                       : drmq_error_text(code);
}

static const char *topic_error_text(const char *name, enum drmq_error code) {
        return code == DRMQ_ERROR_INVALID_NAME && topic_name_is_reserved(name)
                       ? TOPIC_NAME_RESERVED_ERROR
                       : error_words(code);
}

/* The class of a new topic that asked for these values, where 0 and false mean the default. */
static struct shard_class
class_asked(const struct broker *b, uint32_t n_replicas, bool is_rack_aware) {
        if (n_replicas == 0)
                n_replicas = b->default_replicas;
        if (n_replicas == 0 && is_rack_aware)
                n_replicas = CLASS_RACK_AWARE_REPLICAS;
        return (struct shard_class){ n_replicas, is_rack_aware };
}

static bool default_class_is_possible(const struct broker *b) {
        char problem[CLASS_PROBLEM_MAX];

        return class_is_possible(
                &broker_metadata_state(b)->cluster, class_asked(b, 0, false), problem);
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
                       : creates && !has_room(b, charged_user(m->request), b->default_partitions)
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

static void metadata_answer(struct request *r, const Drmq__Proto__MetadataRequest *q) {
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
        /* Clients reject a lower level, but a node that cannot write must serve its older data. */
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

/* Changes: what each request means, written as operations of one entry */

static uint32_t partitions_asked(const struct broker *b, uint32_t n) {
        return n == 0 ? b->default_partitions : n;
}

static enum drmq_error
judge_create(const struct state *state, const char *name, uint32_t n_partitions, bool if_missing) {
        if (!topic_name_is_valid(name))
                return DRMQ_ERROR_INVALID_NAME;
        if (n_partitions == 0 || n_partitions > PARTITIONS_PER_TOPIC_MAX)
                return DRMQ_ERROR_INVALID_ARGUMENT;
        if (state_topic(state, name))
                return if_missing ? DRMQ_ERROR_NONE : DRMQ_ERROR_TOPIC_EXISTS;
        return DRMQ_ERROR_NONE;
}

static void write_op(struct change *c, struct byte_writer *w, enum admin_op op, const char *name) {
        c->op = op;
        if (c->n_topics < TRACED_MAX)
                c->names[c->n_topics] = name;
        c->n_topics++;
        byte_writer_u8(w, (uint8_t) op);
        byte_writer_string(w, name);
}

static bool has_unlabeled_node_down(const struct broker *b) {
        MAP_FOREACH(&broker_metadata_state(b)->cluster.nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n->state == NODE_ACTIVE && n->incarnation != 0 && !n->labels.rack[0] &&
                    !peers_is_up(b->peers, n->id))
                        return true;
        }
        return false;
}

/* Whether a new topic can have class @k. Just after a start, shard 0 may not have all
 * the facts yet, so this also notes if the change should wait. */
static bool change_allows_class(struct change *c, struct shard_class k) {
        const struct broker *b = c->broker;
        char problem[CLASS_PROBLEM_MAX];
        bool is_possible;

        if (shard_class_is_default(k))
                return true;
        is_possible = class_is_possible(&broker_metadata_state(b)->cluster, k, problem);
        if (!decide_labels_are_current(b) ||
            (!is_possible && k.is_rack_aware && has_unlabeled_node_down(b)))
                c->lacks_metadata = true;
        return is_possible;
}

static struct shard_class topic_class(const struct state *state, const struct topic *t) {
        const struct cluster_shard *s = cluster_shard(&state->cluster, t->partitions[0]->shard);
        const struct target *target = target_pending(state, t->partitions[0]->id);

        if (target)
                return target->wish.class;
        return s ? s->class : (struct shard_class) {};
}

/* Returns 0 if class @k has no shard yet. The entry is then discarded by change_needs_shards(). */
static uint64_t change_next_shard(struct change *c, struct shard_class k) {
        uint64_t *n = c->class_partitions + class_index(k);

        if (shard_class_is_default(k) || (c->broker->trial && !plan_spread_has(c->spread, k)))
                return plan_spread_next(c->spread);
        if (*n == 0)
                *n = plan_spread_count(c->spread, k);
        (*n)++;
        return plan_spread_next_of(c->spread, k);
}

/* Selects the nodes, if any, for the next write_partitions(). Returns false if they are not possible. */
static bool change_assign(struct change *c,
                          const struct topic *t,
                          const uint64_t *nodes,
                          size_t n_nodes,
                          size_t n_partitions) {
        const struct cluster *cluster = &broker_metadata_state(c->broker)->cluster;
        const struct replica_assignment a =
                assignment_make(cluster, t, nodes, n_nodes, n_partitions);

        if (n_nodes == 0)
                return true;
        if (!assignment_is_possible(cluster, &a, c->assigned.problem))
                return false;
        c->assigned.current = a;
        if (!c->assigned.next_nodes) {
                c->assigned.next_nodes = assignment_next_nodes(cluster, &a);
                c->assigned.next_class = a.class;
        }
        return true;
}

static uint64_t change_assigned_shard(struct change *c, size_t i) {
        const struct cluster_shard *s = assignment_shard(
                &broker_metadata_state(c->broker)->cluster, &c->assigned.current, i);

        c->assigned.lacks_shard |= !s || !cluster_shard_is_made(s);
        return s ? s->number : 0;
}

/* The shards of new partitions: those of @with, number by number, else spread over those of class @k. */
static void write_partitions(struct change *c,
                             struct byte_writer *w,
                             const char *name,
                             const struct topic *with,
                             struct shard_class k,
                             uint32_t first,
                             uint32_t n_partitions,
                             uint64_t first_id) {
        const bool is_new = first == 0, is_assigned = c->assigned.current.nodes;

        if (!is_assigned && plan_spread_is_single(c->spread) && shard_class_is_default(k)) {
                write_op(c, w, is_new ? ADMIN_TOPIC_CREATE : ADMIN_TOPIC_EXTEND, name);
                byte_writer_uleb(w, n_partitions);
                byte_writer_uleb(w, first_id);
                return;
        }
        write_op(c, w, is_new ? ADMIN_TOPIC_CREATE_ON : ADMIN_TOPIC_EXTEND_ON, name);
        byte_writer_uleb(w, n_partitions);
        byte_writer_uleb(w, first_id);
        byte_writer_uleb(w, n_partitions - first);
        plan_spread_begin_topic(c->spread);
        for (uint32_t i = first; i < n_partitions; i++)
                byte_writer_uleb(w,
                                 is_assigned ? change_assigned_shard(c, i - first)
                                 : with      ? plan_shard_with(with, i)
                                             : change_next_shard(c, k));
        c->assigned.current.nodes = NULL;
}

static void write_create(struct change *c,
                         struct byte_writer *w,
                         const char *name,
                         const struct topic *with,
                         struct shard_class k,
                         uint32_t n_partitions,
                         uint64_t *next_id) {
        const struct companion *kind =
                companion_of(name, /* ret_origin= */ NULL, /* group= */ NULL);

        write_partitions(c, w, name, with, k, /* first= */ 0, n_partitions, *next_id);
        /* The name of a companion ties it to some partition on each shard of its source. Work needs the same one. */
        if (with && (!kind || kind->holds_work))
                split_write_tie(w, name, with->partitions[0]->id);
        *next_id += n_partitions;
}

static int name_pointer_compare(const void *a, const void *b) {
        return strcmp(*(const char *const *) a, *(const char *const *) b);
}

/* Whether a name occurs twice: one entry may make a topic only once. */
static int names_repeat(char *const *names, size_t n) {
        _cleanup_(mem_freep) const char **sorted = new (const char *, n + 1);

        if (!sorted)
                return -ENOMEM;

        for (size_t i = 0; i < n; i++)
                sorted[i] = names[i];
        qsort(sorted, n, sizeof(sorted[0]), name_pointer_compare);
        for (size_t i = 1; i < n; i++)
                if (streq(sorted[i - 1], sorted[i]))
                        return 1;
        return 0;
}

/* The id behind all that a shard knows. */
static uint64_t next_known_id(const struct shard *s) {
        const struct map_node *p = map_last(&s->state->partitions),
                              *q = map_last(&s->state->positions);
        uint64_t next_id = 0;

        if (p)
                next_id = CONTAINER_OF(p, struct partition, by_id)->id + 1;
        if (q)
                next_id = MAX(next_id, CONTAINER_OF(q, struct position, by_key)->partition_id + 1);
        return next_id;
}

/* I1. Where shard 0's log has lost its end, ids that it had given may be known to data shards only:
 * they are never given again. */
static uint64_t next_partition_id(const struct broker *b) {
        uint64_t next_id = broker_metadata(b)->state->next_partition_id;

        for (size_t i = 0; i < b->n_shards; i++)
                next_id = MAX(next_id, next_known_id(b->shards[i]));
        return next_id;
}

static bool topic_is_on(const struct topic *t, uint64_t shard) {
        for (uint32_t i = 0; i < t->n_partitions; i++)
                if (t->partitions[i]->shard == shard)
                        return true;
        return false;
}

/* How many partitions @t needs to have one on each shard of @with, which those that come are laid with;
 * as many as it has: it has them. */
static uint32_t partitions_to_reach(const struct topic *t, const struct topic *with) {
        _cleanup_(shard_set_done) struct shard_set seen = {};

        for (uint32_t n = t->n_partitions + with->n_partitions; n > t->n_partitions; n--) {
                const uint64_t shard = plan_shard_with(with, n - 1);
                const size_t n_seen = seen.n;

                if (shard_set_add(&seen, shard) >= 0 && seen.n == n_seen)
                        continue;
                if (!topic_is_on(t, shard))
                        return MIN(n, PARTITIONS_PER_TOPIC_MAX);
        }
        return t->n_partitions;
}

/* A topic that is there takes dead letters from all shards of the one that they come from; its messages
 * have no place by their key, so that it may grow. Return: how many partitions are new. */
static uint32_t change_reach(struct change *c,
                             struct byte_writer *w,
                             const struct topic *t,
                             const struct topic *with,
                             uint64_t next_id,
                             uint64_t n_new,
                             enum drmq_error *error) {
        uint32_t n;

        if (!with || topic_is_mirrored(t) ||
            (!companion_origin(t->name) &&
             queue_dead_target(broker_metadata_state(c->broker), with) != t))
                return 0;
        n = partitions_to_reach(t, with);
        if (!has_room(c->broker, charged_user(c->request), n_new + n - t->n_partitions)) {
                *error = DRMQ_ERROR_TOO_MANY;
                return 0;
        }
        if (n == t->n_partitions)
                return 0;
        write_partitions(c, w, t->name, with, (struct shard_class){}, t->n_partitions, n, next_id);
        return n - t->n_partitions;
}

/* The settings were validated when the request arrived. They are in the entry that creates the topic. */
static void
write_settings(const struct change *c, struct byte_writer *w, const Drmq__Proto__NewTopic *t) {
        const struct companion *kind =
                t->with[0] && t->n_setting == 0
                        ? companion_of(t->name, /* ret_origin= */ NULL, /* group= */ NULL)
                        : NULL;
        struct topic_draft d;

        topic_draft_init(&d, /* t= */ NULL);
        if (kind)
                d.policy.values[POLICY_RETENTION_MS] = kind->retention_ms;
        if (kind && kind->holds_work)
                d.policy.values[POLICY_CLEANUP] = CLEANUP_ACKED;
        if (policy_change(&d, t->setting, t->n_setting))
                return;
        (void) redrive_set_owner(
                c->broker, &d, t->setting, t->n_setting, owner_of(&c->author, c->author_groups));
        topic_draft_write(w, t->name, /* t= */ NULL, &d);
        policy_warn(c->broker, t->name, &d);
}

static void change_create(struct change *c, struct byte_writer *w) {
        const Drmq__Proto__TopicCreateRequest *q = c->message;
        const struct state *state = broker_metadata(c->broker)->state;
        uint64_t next_id = next_partition_id(c->broker), n_new = 0;

        for (size_t i = 0; i < q->n_topic; i++) {
                const char *with_name = q->topic[i]->with;
                const struct topic *with = with_name[0] ? state_topic(state, with_name) : NULL;
                const struct topic *t = state_topic(state, q->topic[i]->name);
                uint32_t n = partitions_asked(c->broker, q->topic[i]->partitions);
                const struct shard_class k = with ? (struct shard_class){}
                                                  : class_asked(c->broker,
                                                                q->topic[i]->replicas,
                                                                q->topic[i]->is_rack_aware);

                c->errors[i] = judge_create(state, q->topic[i]->name, n, q->topic[i]->if_missing);
                if (c->errors[i] != DRMQ_ERROR_NONE)
                        continue;
                if (t) {
                        n = change_reach(c, w, t, with, next_id, n_new, &c->errors[i]);
                        next_id += n;
                        n_new += n;
                        continue;
                }
                if (topic_name_is_reserved(q->topic[i]->name) && !q->topic[i]->mirror)
                        c->errors[i] = DRMQ_ERROR_INVALID_NAME;
                else if (with_name[0] && !with)
                        c->errors[i] = DRMQ_ERROR_UNKNOWN_TOPIC;
                else if (n_new + n > PARTITIONS_PER_REQUEST_MAX)
                        c->errors[i] = DRMQ_ERROR_TOO_LARGE;
                else if (!has_room(c->broker, charged_user(c->request), n_new + n))
                        c->errors[i] = DRMQ_ERROR_TOO_MANY;
                else if (q->topic[i]->n_node_id > 0 ? !change_assign(c,
                                                                     /* t= */ NULL,
                                                                     q->topic[i]->node_id,
                                                                     q->topic[i]->n_node_id,
                                                                     n)
                                                    : !with && !change_allows_class(c, k))
                        c->errors[i] = DRMQ_ERROR_UNPLACEABLE;
                else {
                        write_create(c, w, q->topic[i]->name, with, k, n, &next_id);
                        write_settings(c, w, q->topic[i]);
                        if (q->topic[i]->mirror)
                                mirror_write_new(
                                        w, q->topic[i]->name, next_id - n, q->topic[i]->mirror);
                        n_new += n;
                }
        }
}

static void change_create_missing(struct change *c, struct byte_writer *w) {
        const Drmq__Proto__MetadataRequest *q = c->message;
        const struct state *state = broker_metadata(c->broker)->state;
        uint64_t next_id = next_partition_id(c->broker), n_new = 0;
        const uint32_t n = c->broker->default_partitions;
        const struct shard_class k =
                class_asked(c->broker, /* n_replicas= */ 0, /* is_rack_aware= */ false);

        if (!change_allows_class(c, k))
                return;
        for (size_t i = 0; i < q->n_topic; i++)
                if (topic_name_is_creatable(q->topic[i]) && !state_topic(state, q->topic[i]) &&
                    has_room(c->broker, charged_user(c->request), n_new + n)) {
                        write_create(c, w, q->topic[i], /* with= */ NULL, k, n, &next_id);
                        n_new += n;
                }
}

static void change_alter(struct change *c, struct byte_writer *w) {
        const Drmq__Proto__TopicAlterRequest *q = c->message;
        const struct state *state = broker_metadata(c->broker)->state;
        const struct topic *t = state_topic(state, q->name);
        struct topic_draft d;
        uint32_t n;

        if (!t) {
                c->errors[0] = DRMQ_ERROR_UNKNOWN_TOPIC;
                return;
        }

        n = q->partitions == 0 && q->n_setting > 0 ? t->n_partitions : q->partitions;
        topic_draft_init(&d, t);
        c->invalid_settings = policy_check_repair(t, q) ?: declared_check(t->name, q->setting, q->n_setting) ?: policy_change( &d, q->setting, q->n_setting)
                                      ?: redrive_set_owner(c->broker,
                                                           &d,
                                                           q->setting,
                                                           q->n_setting,
                                                           owner_of(&c->author, c->author_groups));
        if (!c->invalid_settings)
                c->invalid_settings = declared_set_roles(
                        t,
                        q,
                        c->request->conn &&
                                conn_may(c->request->conn, RIGHT_WRITE, RESOURCE_TOPIC, t->name),
                        &d);
        if (c->invalid_settings || n < t->n_partitions || n > PARTITIONS_PER_TOPIC_MAX)
                c->errors[0] = DRMQ_ERROR_INVALID_ARGUMENT;
        else if (q->mirror_epoch != 0 && (!t->mirror || t->mirror->epoch != q->mirror_epoch ||
                                          t->mirror->state >= MIRROR_PROMOTING))
                c->errors[0] = DRMQ_ERROR_NOT_MIRRORING;
        else if (q->mirror_epoch == 0 && n > t->n_partitions && topic_is_mirrored(t))
                c->errors[0] = DRMQ_ERROR_MIRRORED;
        else if (!has_room(c->broker, charged_user(c->request), n - t->n_partitions))
                c->errors[0] = DRMQ_ERROR_TOO_MANY;
        else if (!change_assign(c, t, q->node_id, q->n_node_id, n - t->n_partitions))
                c->errors[0] = DRMQ_ERROR_UNPLACEABLE;
        else
                topic_draft_write(w, t->name, t, &d);
        if (c->errors[0] == DRMQ_ERROR_NONE && q->n_setting > 0)
                policy_warn(c->broker, t->name, &d);

        if (c->errors[0] == DRMQ_ERROR_NONE && n > t->n_partitions) {
                write_partitions(c,
                                 w,
                                 q->name,
                                 /* with= */ NULL,
                                 topic_class(state, t),
                                 t->n_partitions,
                                 q->partitions,
                                 next_partition_id(c->broker));
        }
}

static bool note_dropped(struct change *c, const struct topic *t) {
        if (!grow(c->dropped, c->n_dropped_allocated, c->n_dropped + t->n_partitions))
                return false;
        for (uint32_t k = 0; k < t->n_partitions; k++)
                c->dropped[c->n_dropped++] = (struct dropped){
                        .id = t->partitions[k]->id,
                        .shard = t->partitions[k]->shard,
                };
        return true;
}

static int dropped_compare(const void *a, const void *b) {
        return CMP(((const struct dropped *) a)->id, ((const struct dropped *) b)->id);
}

/* The numbers start from the partition id, so that a name is not soon used again. */
static void write_orphan(const struct state *state,
                         struct byte_writer *w,
                         const struct topic *t,
                         const char *queue) {
        char name[TOPIC_NAME_MAX + 1];

        for (unsigned i = 0; i < ORPHAN_NUMBERS; i++) {
                (void) snprintf(name,
                                sizeof(name),
                                ORPHAN_PREFIX "%u.%.*s",
                                (unsigned) ((t->partitions[0]->id + i) % ORPHAN_NUMBERS),
                                (int) STEP_ORIGIN_MAX,
                                queue);
                if (state_topic(state, name))
                        continue;
                byte_writer_u8(w, ADMIN_TOPIC_RENAME);
                byte_writer_string(w, t->name);
                byte_writer_string(w, name);
                return;
        }
        w->failed = true;
}

/* Removes the companions of a deleted topic, and theirs, so that a later topic of the same name does not inherit them.
 * The first @n_named dropped partitions are sorted, and belong to the topics that the request deletes itself. */
static void delete_companions(struct change *c,
                              struct byte_writer *w,
                              const char *origin,
                              size_t n_named,
                              bool is_nested) {
        const struct state *state = broker_metadata_state(c->broker);
        char name[2 * TOPIC_NAME_MAX];

        for (const struct companion *k = companions; k < companions + _COMPANION_KIND_MAX; k++) {
                const struct topic *t;

                (void) snprintf(name, sizeof(name), "%s%s", k->prefix, origin);
                if (k->on_delete == COMPANION_KEPT ||
                    companion_of(name, /* ret_origin= */ NULL, /* group= */ NULL) != k)
                        continue;
                t = state_topic(state, name);
                if (t && bsearch(&(struct dropped){ .id = t->partitions[0]->id },
                                 c->dropped,
                                 n_named,
                                 sizeof(*c->dropped),
                                 dropped_compare))
                        continue;
                /* The steps of a mirror are its source's to run. */
                if (t && k->on_delete == COMPANION_ORPHANED && !topic_is_mirrored(t) &&
                    strlen(origin) <= STEP_ORIGIN_MAX)
                        write_orphan(state, w, t, origin);
                else if (t) {
                        (void) note_dropped(c, t); /* topics_reconcile() drops any that are left */
                        byte_writer_u8(w, ADMIN_TOPIC_DELETE);
                        byte_writer_string(w, name);
                }
                if (!is_nested)
                        delete_companions(c, w, name, n_named, /* is_nested= */ true);
        }
}

static void change_delete(struct change *c, struct byte_writer *w) {
        const Drmq__Proto__TopicDeleteRequest *q = c->message;
        const struct state *state = broker_metadata(c->broker)->state;

        for (size_t i = 0; i < q->n_name; i++) {
                const struct topic *t = state_topic(state, q->name[i]);

                if (!t) {
                        c->errors[i] = DRMQ_ERROR_UNKNOWN_TOPIC;
                        continue;
                }
                if (!note_dropped(c, t)) {
                        c->errors[i] = DRMQ_ERROR_NO_MEMORY;
                        continue;
                }
                write_op(c, w, ADMIN_TOPIC_DELETE, q->name[i]);
        }
        if (c->n_dropped == 0)
                return;
        qsort(c->dropped, c->n_dropped, sizeof(*c->dropped), dropped_compare);
        for (size_t i = 0, n_named = c->n_dropped; i < q->n_name; i++)
                if (c->errors[i] == DRMQ_ERROR_NONE)
                        delete_companions(c, w, q->name[i], n_named, /* is_nested= */ false);
        orphaned_letters_mark(state, w, q->name, c->errors, q->n_name);
}

/* Answers */

static void fill_result(struct change *c,
                        size_t i,
                        const char *name,
                        Drmq__Proto__TopicResult *result,
                        Drmq__Proto__Error *e) {
        drmq__proto__topic_result__init(result);
        result->name = (char *) name;
        if (c->errors[i] != DRMQ_ERROR_NONE) {
                error_init(
                        e, c->broker, c->errors[i], (char *) topic_error_text(name, c->errors[i]));
                metrics_count_error(&c->broker->metrics, c->errors[i]);
                result->error = e;
        }
}

/* Replaces the general text of DRMQ_ERROR_UNPLACEABLE with the reason, which is kept in @problems. */
static void explain_unplaceable(const struct change *c,
                                size_t i,
                                char problems[static CLASSES_MAX][CLASS_PROBLEM_MAX],
                                Drmq__Proto__Error *e) {
        const Drmq__Proto__NewTopic *t =
                ((const Drmq__Proto__TopicCreateRequest *) c->message)->topic[i];
        const struct shard_class k = class_asked(c->broker, t->replicas, t->is_rack_aware);

        if (t->n_node_id > 0)
                e->text = (char *) c->assigned.problem;
        else if (!class_is_possible(
                         &broker_metadata_state(c->broker)->cluster, k, problems[class_index(k)]))
                e->text = problems[class_index(k)];
}

static void answer_results(struct change *c) {
        _cleanup_(mem_freep) Drmq__Proto__TopicResult *results =
                new (Drmq__Proto__TopicResult, c->n_errors + 1);
        _cleanup_(mem_freep) Drmq__Proto__TopicResult **pointers =
                new (Drmq__Proto__TopicResult *, c->n_errors + 1);
        _cleanup_(mem_freep) Drmq__Proto__Error *errors = new (Drmq__Proto__Error, c->n_errors + 1);
        struct request *r = TAKE_PTR(c->request);
        char problems[CLASSES_MAX][CLASS_PROBLEM_MAX];

        if (!results || !pointers || !errors) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        for (size_t i = 0; i < c->n_errors; i++) {
                const char *name =
                        r->type == FRAME_TOPIC_CREATE
                                ? ((Drmq__Proto__TopicCreateRequest *) c->message)->topic[i]->name
                                : ((Drmq__Proto__TopicDeleteRequest *) c->message)->name[i];

                fill_result(c, i, name, results + i, errors + i);
                if (c->errors[i] == DRMQ_ERROR_UNPLACEABLE)
                        explain_unplaceable(c, i, problems, errors + i);
                pointers[i] = results + i;
        }
        if (r->type == FRAME_TOPIC_CREATE) {
                Drmq__Proto__TopicCreateResponse answer = DRMQ__PROTO__TOPIC_CREATE_RESPONSE__INIT;

                answer.topic = pointers;
                answer.n_topic = c->n_errors;
                request_answer(r, &answer, NULL, 0, NULL, 0);
        } else {
                Drmq__Proto__TopicDeleteResponse answer = DRMQ__PROTO__TOPIC_DELETE_RESPONSE__INIT;

                answer.topic = pointers;
                answer.n_topic = c->n_errors;
                request_answer(r, &answer, NULL, 0, NULL, 0);
        }
}

static void answer_alter(struct change *c) {
        Drmq__Proto__TopicAlterResponse answer = DRMQ__PROTO__TOPIC_ALTER_RESPONSE__INIT;
        const Drmq__Proto__TopicAlterRequest *q = c->message;
        struct request *r = TAKE_PTR(c->request);

        if (c->errors[0] == DRMQ_ERROR_NONE)
                request_answer(r, &answer, NULL, 0, NULL, 0);
        else if (c->errors[0] == DRMQ_ERROR_UNPLACEABLE)
                request_fail(r, c->errors[0], "%s", c->assigned.problem);
        else if (c->invalid_settings || (q->partitions == 0 && q->n_setting > 0))
                request_fail(r,
                             c->errors[0],
                             "Cannot change the settings of topic \"%.249s\": %s",
                             q->name,
                             c->invalid_settings ?: error_words(c->errors[0]));
        else
                request_fail(r,
                             c->errors[0],
                             "Cannot give topic \"%.249s\" %" PRIu32 " %s: %s",
                             q->name,
                             q->partitions,
                             plural(q->partitions, "partition", "partitions"),
                             c->errors[0] == DRMQ_ERROR_INVALID_ARGUMENT
                                     ? "the partition count can only be increased, up to 10000"
                                     : error_words(c->errors[0]));
}

/* Names what was asked for, however often it is said; 0: it does not say. */
static uint64_t change_call(const struct change *c) {
        switch (c->request->type) {
        case FRAME_TOPIC_CREATE:
                return ((const Drmq__Proto__TopicCreateRequest *) c->message)->call;
        case FRAME_TOPIC_DELETE:
                return ((const Drmq__Proto__TopicDeleteRequest *) c->message)->call;
        case FRAME_TOPIC_ALTER:
                return ((const Drmq__Proto__TopicAlterRequest *) c->message)->call;
        default:
                return 0;
        }
}

/* What was refused is refused again; what was made or deleted since the rest was done stays as it is. */
static void change_repeat(struct change *c) {
        const struct state *state = broker_metadata(c->broker)->state;
        const Drmq__Proto__TopicCreateRequest *q = c->message;

        for (size_t i = 0; i < c->n_errors; i++) {
                const bool is_there = c->request->type == FRAME_TOPIC_CREATE
                                              ? state_topic(state, q->topic[i]->name) != NULL
                                              : c->request->type == FRAME_TOPIC_ALTER;

                if (c->errors[i] == DRMQ_ERROR_NONE && !is_there)
                        c->errors[i] = DRMQ_ERROR_UNKNOWN_TOPIC;
        }
}

/* @error: why nothing of it is in the log. */
static void change_answer(struct change *c, int error) {
        enum drmq_error code;

        if (!c->request)
                return;
        if (error == -ESTALE) {
                /* Who asks again is to know that it may be in the log. */
                request_fail_of(TAKE_PTR(c->request),
                                SHARD_METADATA,
                                DRMQ_ERROR_TIMED_OUT,
                                "This node is no longer the leader; the topics may or may not have "
                                "been changed");
                return;
        }
        if (error < 0) {
                code = broker_outcome(broker_metadata(c->broker), error);
                request_fail_of(TAKE_PTR(c->request),
                                SHARD_METADATA,
                                code,
                                "Topics were not changed: %s",
                                drmq_error_text(code));
                return;
        }

        switch (c->request->type) {
        case FRAME_METADATA:
                metadata_answer(TAKE_PTR(c->request), c->message);
                return;
        case FRAME_TOPIC_ALTER:
                answer_alter(c);
                return;
        default:
                answer_results(c);
        }
}

/* One after the other */

/* The groups and offsets that one entry frees, unless a single partition has more. */
#define DROPPED_GROUPS_MAX 4096u

struct partial_drop {
        struct waiter waiter;
        struct broker *broker;
        struct shard *shard;
};

/* Returns how many of the partitions one entry should drop. */
static size_t count_droppable(const struct state *s, const uint64_t *ids, size_t n) {
        size_t i, n_groups = 0;

        for (i = 0; i < n && n_groups < DROPPED_GROUPS_MAX; i++) {
                const struct partition *p = state_partition(s, ids[i]);

                for (const struct group *g = p ? groups_first_of(&s->groups, p) : NULL; g;
                     g = group_next_of(g))
                        n_groups++;
                for (const struct map_node *k = state_position_from(s, ids[i], "");
                     k && CONTAINER_OF(k, struct position, by_key)->partition_id == ids[i];
                     k = map_next(k))
                        n_groups++;
        }
        return i;
}

/* Makes topics_settle() look for the rest in the next turn of the loop. */
static void on_partly_dropped(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct partial_drop *d = CONTAINER_OF(w, struct partial_drop, waiter);

        d->shard->is_dropping = false;
        if (error < 0)
                return;
        d->broker->n_partitions_gone = UINT64_MAX;
        (void) io_timer_set(d->broker->io, &d->broker->survey_timer, 0); /* or the next event */
}

/* A topic that is gone takes its partitions with it, on their shard. Where that cannot be proposed
 * now the next start does it (topics_reconcile()). */
static int drop_partitions(struct broker *b, struct shard *s, uint64_t *ids, size_t n_gone) {
        const size_t n = step_runner_filter_drops(s->steps, ids, n_gone);
        const size_t n_now = count_droppable(s->state, ids, n);
        const bool keeps_objects =
                s->state->cold.is_used &&
                broker_metadata_state(b)->cluster.feature_level >= FEATURE_LEVEL_COLD_DELETE;
        struct partial_drop *d;
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        struct byte_writer w;
        int r;

        if (n == 0 || !shard_is_writable(s) || s->is_dropping)
                return 0;

        p = proposal_new(ENTRY_ADMIN, 0);
        if (!p)
                return -ENOMEM;

        byte_writer_init(&w, ENTRY_BYTES_MAX / 2);
        /* This starts the cleaner, which removes their bytes. */
        if (!s->state->policies.is_enabled)
                policy_write_enable(&w);
        for (size_t i = 0; i < n_now; i++) {
                byte_writer_u8(&w, keeps_objects ? ADMIN_PARTITION_DELETE : ADMIN_PARTITION_DROP);
                byte_writer_uleb(&w, ids[i]);
        }
        r = proposal_take_body(p, &w);
        if (r < 0)
                return r;
        if (n_now == n) {
                shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), NULL, NULL);
                return 0;
        }

        d = new0(struct partial_drop, 1);
        if (!d)
                return -ENOMEM;
        d->broker = b;
        d->shard = s;
        s->is_dropping = true;
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &d->waiter, on_partly_dropped);
        return 0;
}

static int reconcile_shard(struct broker *b, struct shard *s) {
        const struct state *metadata = broker_metadata(b)->state;
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        size_t n = 0, n_allocated = 0;

        if (next_known_id(s) > metadata->next_partition_id && shard_is_alone(broker_metadata(b))) {
                trace(b->tracer,
                      LOG_ERR,
                      DRMQ_MESSAGE_CORRUPTION_FOUND,
                      FIELDS(FIELD_SHARD(s->number)),
                      "Shard %" PRIu64
                      " holds partitions that shard %u has no record of, because the end of the "
                      "metadata log was lost; they are kept as topics named lost.ID",
                      s->number,
                      SHARD_METADATA);
                return 0;
        }

        MAP_FOREACH(&s->state->partitions, i) {
                uint64_t id = CONTAINER_OF(i, struct partition, by_id)->id;

                /* What was given later than what is known here is none of this. */
                if (state_topic_partition(metadata, id) || id >= metadata->next_partition_id ||
                    id == PARTITION_OUTCOMES)
                        continue;
                if (!grow(ids, n_allocated, n + 1))
                        return -ENOMEM;
                ids[n++] = id;
        }
        /* A group may have a position where nothing was ever sent. */
        for (struct map_node *i = map_first(&s->state->positions); i;) {
                uint64_t id = CONTAINER_OF(i, struct position, by_key)->partition_id;

                i = id < UINT64_MAX ? state_position_from(s->state, id + 1, "") : NULL;
                if (state_topic_partition(metadata, id) || id >= metadata->next_partition_id ||
                    state_partition(s->state, id) || (n > 0 && ids[n - 1] == id))
                        continue;
                if (!grow(ids, n_allocated, n + 1))
                        return -ENOMEM;
                ids[n++] = id;
        }

        for (size_t i = 0; i < s->state->moved.n_forwards; i++) {
                const uint64_t id = s->state->moved.forwards[i].partition_id;

                if (state_topic_partition(metadata, id) || id >= metadata->next_partition_id)
                        continue;
                if (!grow(ids, n_allocated, n + 1))
                        return -ENOMEM;
                ids[n++] = id;
        }

        return drop_partitions(b, s, ids, n);
}

/* Ids are given one after the other, and never again: so many are not there any more. Others that were
 * passed over do no harm. */
static uint64_t count_gone(const struct broker *b) {
        const struct state *metadata = broker_metadata_state(b);

        return metadata->next_partition_id - metadata->topic_partitions.n_nodes;
}

static void change_on_done(struct waiter *w, int error);

/* What shard 0 does not know to have given has a topic from now on: once it gives ids again, nothing would tell
 * it from what was deleted. */
static int name_lost(struct broker *b) {
        struct shard *metadata = broker_metadata(b);
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        _cleanup_(change_freep) struct change *c = NULL;
        struct byte_writer w;
        int r;

        if (b->topics_are_changing || !shard_is_alone(metadata) || !shard_is_writable(metadata))
                return 0;

        byte_writer_init(&w, ENTRY_BYTES_MAX / 2);
        for (size_t i = 1; i < b->n_shards; i++)
                MAP_FOREACH(&b->shards[i]->state->partitions, n) {
                        const uint64_t id = CONTAINER_OF(n, struct partition, by_id)->id;

                        if (id < metadata->state->next_partition_id)
                                continue;
                        state_write_lost(metadata->state, id, b->shards[i]->number, &w);
                }
        if (w.size == 0)
                return byte_writer_result(&w);

        p = proposal_new(ENTRY_ADMIN, 0);
        c = new0(struct change, 1);
        if (c)
                list_init(&c->link);
        r = p && c ? proposal_take_body(p, &w) : -ENOMEM;
        byte_writer_done(&w);
        if (r < 0)
                return r;

        c->broker = b;
        b->topics_are_changing = true; /* I1 */
        shard_propose(metadata,
                      TAKE_PTR(p),
                      shard_append_time_ms(metadata),
                      &TAKE_PTR(c)->waiter,
                      change_on_done);
        return 0;
}

int topics_reconcile(struct broker *b) {
        const struct shard *metadata = broker_metadata(b);
        int r = 0;

        if (!metadata->raft || !shard_knows_its_end(metadata))
                /* it does not know what it has lost: nothing is gone for not being named */
                return 0;

        b->n_partitions_gone = count_gone(b);

        for (size_t i = 1; r >= 0 && i < b->n_shards; i++)
                if (shard_is_writable(b->shards[i]))
                        r = reconcile_shard(b, b->shards[i]);
        return r < 0 ? r : name_lost(b);
}

void topics_settle(struct broker *b) {
        if (b->stage != BROKER_SERVING || b->n_shards == 0 || count_gone(b) == b->n_partitions_gone)
                return;

        /* Topics were deleted, perhaps through another node: who leads their partitions drops them. */
        b->n_partitions_gone = count_gone(b);
        (void) topics_reconcile(b); /* or when it leads the next time */
}

/* What was on deleted topics goes from its shards, as far as they are led from here. */
static void change_drop_partitions(struct change *c) {
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, c->n_dropped + 1);

        for (size_t i = 0; i < c->n_dropped; i++)
                metrics_forget(&c->broker->metrics, c->dropped[i].id);
        for (size_t i = 1; ids && i < c->broker->n_shards; i++) {
                struct shard *s = c->broker->shards[i];
                size_t n = 0;

                /* A split may have moved the partitions since the request, or left forwards for them. */
                if (moved_is_used(s->state) && shard_is_writable(s)) {
                        (void) reconcile_shard(c->broker, s); /* or the next start */
                        continue;
                }
                for (size_t k = 0; k < c->n_dropped; k++)
                        if (c->dropped[k].shard == s->number)
                                ids[n++] = c->dropped[k].id;
                (void) drop_partitions(c->broker, s, ids, n); /* or the next start */
        }
}

static bool is_extension(enum admin_op op) {
        return op == ADMIN_TOPIC_EXTEND || op == ADMIN_TOPIC_EXTEND_ON;
}

static void change_trace(const struct change *c) {
        const struct state *state = broker_metadata(c->broker)->state;
        const char *id = c->op == ADMIN_TOPIC_DELETE ? DRMQ_MESSAGE_TOPIC_DELETED
                         : is_extension(c->op)       ? DRMQ_MESSAGE_TOPIC_EXTENDED
                                                     : DRMQ_MESSAGE_TOPIC_CREATED;

        for (size_t i = 0; i < MIN(c->n_topics, TRACED_MAX); i++) {
                const struct topic *t = state_topic(state, c->names[i]);

                if (!t)
                        trace(c->broker->tracer,
                              LOG_INFO,
                              id,
                              FIELDS(FIELD_TOPIC(c->names[i])),
                              "Topic %s was deleted",
                              c->names[i]);
                else
                        trace(c->broker->tracer,
                              LOG_INFO,
                              id,
                              FIELDS(FIELD_TOPIC(c->names[i])),
                              "Topic %s was %s %" PRIu32 " %s",
                              c->names[i],
                              is_extension(c->op) ? "extended to" : "created with",
                              t->n_partitions,
                              plural(t->n_partitions, "partition", "partitions"));
                if (t && is_extension(c->op) &&
                    t->policy.policy.values[POLICY_CLEANUP] == CLEANUP_COMPACT)
                        trace(c->broker->tracer,
                              LOG_WARNING,
                              DRMQ_MESSAGE_KEYS_MOVED,
                              FIELDS(FIELD_TOPIC(t->name)),
                              "Compacted topic %s has gained partitions, so new values and tombstones may not replace the old values of their keys",
                              t->name);
        }
        if (c->n_topics > TRACED_MAX)
                trace(c->broker->tracer,
                      LOG_INFO,
                      id,
                      NULL,
                      "The same request applied this change to %zu more %s",
                      c->n_topics - TRACED_MAX,
                      plural(c->n_topics - TRACED_MAX, "topic", "topics"));
}

static void change_on_done(struct waiter *w, int error) {
        struct change *c = CONTAINER_OF(w, struct change, waiter);
        struct broker *b = c->broker;

        if (error >= 0) {
                change_trace(c);
                change_drop_partitions(c);
                b->n_partitions_gone = count_gone(b);
        }
        change_answer(c, error);
        change_free(c);
        b->topics_are_changing = false;
        changes_go_on(b);
}

/* What nobody can lead now takes no new partitions: their messages would wait with it. */
static int change_spread(struct change *c) {
        const struct state *metadata = broker_metadata_state(c->broker);
        int r;

        r = plan_spread_new(metadata, &c->spread);
        if (r < 0)
                return r;

        MAP_FOREACH(&metadata->cluster.shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (!decide_is_up(c->broker, s))
                        plan_spread_avoid(c->spread, s->number);
        }
        return 0;
}

static uint64_t count_cluster_changes(const struct broker *b) {
        return broker_metadata_state(b)->cluster.n_changes;
}

static void change_fail(struct change *c, enum drmq_error code, const char *why) {
        request_fail_of(
                TAKE_PTR(c->request), SHARD_METADATA, code, "Cannot change topics: %s", why);
        change_free(c);
}

static void change_on_timer(struct io_timer *t, void *userdata) {
        struct change *c = userdata;
        struct broker *b = c->broker;
        const enum drmq_error refusal = broker_refusal(b, broker_metadata(b));
        const usec_t now = io_now(b->io);

        if (refusal != DRMQ_ERROR_NONE)
                change_fail(c, refusal, drmq_error_text(refusal));
        else if (count_cluster_changes(b) != c->n_cluster_changes || now >= c->retry_usec ||
                 io_timer_set(b->io, t, usec_add(now, CLASS_POLL_USEC)) < 0) {
                list_remove(&c->link);
                list_append(&b->topic_changes, &c->link);
                changes_go_on(b);
        }
        broker_settle(b);
}

/* Sets @c aside, so that other changes can go first, and starts it over later. */
static void change_wait(struct change *c) {
        struct broker *b = c->broker;
        const usec_t now = io_now(b->io);

        c->spread = plan_spread_free(c->spread);
        c->n_topics = 0;
        c->lacks_metadata = false;
        c->assigned = (struct assigned){};
        memset(c->errors, 0, c->n_errors * sizeof(c->errors[0]));
        memset(c->class_partitions, 0, sizeof(c->class_partitions));

        c->retry_usec = usec_add(now, CLASS_RETRY_USEC);
        c->timer = (struct io_timer){ .on_timer = change_on_timer, .userdata = c };
        list_append(&b->waiting_topic_changes, &c->link);
        if (io_timer_set(b->io, &c->timer, usec_add(now, CLASS_POLL_USEC)) < 0)
                change_fail(c, DRMQ_ERROR_NO_MEMORY, drmq_error_text(DRMQ_ERROR_NO_MEMORY));
}

/* Requests the on-demand shards that the new partitions need. Returns true if the entry that was written
 * must be discarded; @c is then waiting or has been freed. */
static bool change_needs_shards(struct change *c) {
        const bool is_late = io_now(c->broker->io) >= c->deadline_usec;
        bool waits =
                (c->lacks_metadata || balancer_is_changing_class(c->broker->balancer)) && !is_late;
        bool lacks_shard = c->assigned.lacks_shard;

        c->n_cluster_changes = count_cluster_changes(c->broker);
        if (c->assigned.next_nodes && !is_late) {
                decide_assigned_shard(c->broker, c->assigned.next_class, c->assigned.next_nodes);
                waits = true;
        }
        for (unsigned i = 0; i < CLASSES_MAX && (is_late || !c->lacks_metadata); i++) {
                const struct shard_class k = class_of_index(i);

                if (c->class_partitions[i] == 0)
                        continue;
                lacks_shard = lacks_shard || !plan_spread_has(c->spread, k);
                if (!is_late &&
                    decide_class_shards(c->broker, k, c->class_partitions[i]) != CLASS_READY)
                        waits = true;
        }

        if (!waits && !lacks_shard)
                return false;
        if (is_late)
                change_fail(
                        c,
                        DRMQ_ERROR_TIMED_OUT, /* clients retry, because the nodes may return */
                        "no shard with that number of replicas could be started; check with drmqctl nodes that enough data nodes are up");
        else
                change_wait(c);
        return true;
}

/* Whether a topic has changed since the request was computed from it. */
static bool change_is_stale(const struct change *c) {
        const struct state *state = broker_metadata_state(c->broker);
        const Drmq__Proto__TopicAlterRequest *alter = c->message;
        const Drmq__Proto__TopicDeleteRequest *q = c->message;

        if (c->request->type == FRAME_TOPIC_ALTER) {
                const struct topic *t = state_topic(state, alter->name);

                return t && alter->version != 0 && alter->version != topic_version(t);
        }
        for (size_t i = 0;
             c->request->type == FRAME_TOPIC_DELETE && i < MIN(q->n_name, q->n_version);
             i++) {
                const struct topic *t = state_topic(state, q->name[i]);

                if (t && q->version[i] != 0 && q->version[i] != topic_version(t))
                        return true;
        }
        return false;
}

static void change_go(struct change *c) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        struct broker *b = c->broker;
        struct shard *s = broker_metadata(b);
        const bool is_repeated = state_has_done(s->state, change_call(c));
        struct byte_writer w;

        /* The call is not logged, so a repeated request is not mistaken for one that was done. */
        if (!is_repeated && change_is_stale(c)) {
                change_fail(c, DRMQ_ERROR_CONFLICT, drmq_error_text(DRMQ_ERROR_CONFLICT));
                return;
        }

        p = proposal_new(ENTRY_ADMIN, 0);
        byte_writer_init(&w, ENTRY_BYTES_MAX / 2);
        if (change_spread(c) < 0) {
                change_answer(c, -ENOMEM);
                change_free(c);
                return;
        }
        switch (c->request->type) {
        case FRAME_METADATA:
                change_create_missing(c, &w);
                break;
        case FRAME_TOPIC_CREATE:
                change_create(c, &w);
                break;
        case FRAME_TOPIC_ALTER:
                change_alter(c, &w);
                break;
        default:
                change_delete(c, &w);
        }

        if (!is_repeated && !b->trial && change_needs_shards(c)) {
                byte_writer_done(&w);
                return;
        }
        if (is_repeated)
                change_repeat(c);
        else if (change_call(c) != 0)
                state_write_call(&w, change_call(c)); /* also where nothing is to be changed */
        if (!p || w.failed || w.size == 0 || is_repeated || b->trial) {
                change_answer(c,
                              !p || w.failed             ? -ENOMEM
                              : b->trial && !is_repeated ? trial_apply(b, w.data, w.size)
                                                         : 0);
                byte_writer_done(&w);
                change_free(c);
                return;
        }

        (void) proposal_take_body(p, &w); /* it has not failed */
        b->topics_are_changing = true;    /* I1 */
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &c->waiter, change_on_done);
}

/* One that ends at once, as all do where another node leads, is no reason to go on from within it: as many
 * may wait as the stack is not deep. */
static void changes_go_on(struct broker *b) {
        struct change *c;

        if (b->topic_changes_go_on)
                return; /* who is above goes on with it */

        b->topic_changes_go_on = true;
        while (!b->topics_are_changing &&
               (c = list_pop(&b->topic_changes, struct change, link)) != NULL)
                change_go(c);
        b->topic_changes_go_on = false;
}

static void change_begin(struct request *r, void *message, size_t n_topics, char *const *names) {
        _cleanup_(change_freep) struct change *c = NULL;
        enum drmq_error refusal = broker_refusal(r->broker, broker_metadata(r->broker));
        struct broker *b = r->broker;
        int k;

        if (refusal != DRMQ_ERROR_NONE) {
                message_free(message);
                request_fail_of(r,
                                SHARD_METADATA,
                                refusal,
                                "Cannot change topics: %s",
                                drmq_error_text(refusal));
                return;
        }
        if (n_topics == 0 || n_topics > TOPICS_PER_REQUEST_MAX) {
                message_free(message);
                request_fail(r,
                             DRMQ_ERROR_TOO_LARGE,
                             "A request may name 1 to %u topics",
                             TOPICS_PER_REQUEST_MAX);
                return;
        }

        k = names ? names_repeat(names, n_topics) : 0;
        if (k > 0) {
                message_free(message);
                request_fail(
                        r, DRMQ_ERROR_INVALID_ARGUMENT, "A topic is named twice in one request");
                return;
        }

        c = new0(struct change, 1);
        if (c) {
                list_init(&c->link);
                c->errors = new0(enum drmq_error, n_topics);
        }
        if (c && r->conn && r->conn->groups && !(c->author_groups = mem_strdup(r->conn->groups)))
                k = -ENOMEM;
        if (k < 0 || !c || !c->errors) {
                message_free(message);
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        c->request = r;
        c->broker = b;
        c->message = message;
        c->n_errors = n_topics;
        c->author = r->conn ? r->conn->principal : (struct principal){};
        c->deadline_usec = usec_add(io_now(b->io), CLASS_WAIT_USEC);
        if (b->trial) {
                change_go(TAKE_PTR(c));
                return;
        }
        list_append(&b->topic_changes, &c->link);
        TAKE_PTR(c);
        changes_go_on(b);
}

void handle_metadata(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__MetadataRequest *q = NULL;
        const struct state *state = broker_metadata(r->broker)->state;
        bool is_missing = false;

        if (!request_unpack(r, &drmq__proto__metadata_request__descriptor, (void **) &q))
                return;

        if (q->n_topic > TOPICS_PER_REQUEST_MAX) {
                request_fail(r, DRMQ_ERROR_TOO_LARGE, "The request names too many topics");
                return;
        }
        if (q->current && request_await_news(r, handle_metadata))
                return;
        for (size_t i = 0; i < q->n_topic; i++)
                is_missing = is_missing ||
                             (topic_name_is_valid(q->topic[i]) && !state_topic(state, q->topic[i]));
        if (is_missing && request_await_metadata(r, handle_metadata))
                return;
        if (q->create && is_missing && r->broker->auto_create) {
                char *const *names = q->topic;
                size_t n = q->n_topic;

                change_begin(r, TAKE_PTR(q), n, names);
        } else
                metadata_answer(r, q);
}

/* Fails the request and returns false if the settings of a new topic cannot be stored. */
static bool settings_are_valid(struct request *r, const Drmq__Proto__NewTopic *t) {
        struct topic_draft d;
        const char *problem;

        topic_draft_init(&d, /* t= */ NULL);
        problem = declared_check(t->name, t->setting, t->n_setting)
                          ?: policy_change(&d, t->setting, t->n_setting);
        if (!problem && r->conn)
                problem = redrive_set_owner(r->broker,
                                            &d,
                                            t->setting,
                                            t->n_setting,
                                            owner_of(&r->conn->principal, r->conn->groups));
        if (!problem)
                return true;
        request_fail(r, DRMQ_ERROR_INVALID_ARGUMENT, "The settings are not valid: %s", problem);
        return false;
}

/* Fails the request and returns false if the replica count or rack rule of a new topic is not allowed. */
static bool placement_is_valid(struct request *r, const Drmq__Proto__NewTopic *t) {
        if (t->n_node_id > 0 && (t->replicas > 0 || t->is_rack_aware || t->with[0])) {
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "A topic whose nodes are named cannot have another placement rule");
                return false;
        }
        if (t->replicas == 0 && !t->is_rack_aware)
                return true;

        if (t->replicas > SHARD_REPLICAS_MAX)
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "A topic can have at most %u replicas",
                             SHARD_REPLICAS_MAX);
        else if (t->with[0])
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "A topic that is created with another one has that topic's replicas");
        else
                return true;
        return false;
}

void handle_topic_create(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__TopicCreateRequest *q = NULL;
        _cleanup_(mem_freep) char **names = NULL;
        size_t n;

        if (request_await_lead(r, handle_topic_create))
                return;
        if (!request_unpack(r, &drmq__proto__topic_create_request__descriptor, (void **) &q))
                return;

        r->charged_user_id = r->conn ? reserve_user(r->conn) : q->charged_user_id;
        n = q->n_topic;
        for (size_t i = 0; i < n; i++)
                if (!settings_are_valid(r, q->topic[i]) || !placement_is_valid(r, q->topic[i]) ||
                    (q->topic[i]->mirror && !mirror_source_is_valid(r, q->topic[i]->mirror)))
                        return;
        for (size_t i = 0; i < n; i++)
                if (!state_topic(broker_metadata_state(r->broker), q->topic[i]->name) &&
                    policy_await_bucket(r,
                                        NULL,
                                        q->topic[i]->setting,
                                        q->topic[i]->n_setting,
                                        handle_topic_create))
                        return;
        names = new (char *, n + 1);
        if (!names) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        for (size_t i = 0; i < n; i++)
                names[i] = q->topic[i]->name;
        change_begin(r, TAKE_PTR(q), n, names);
}

void handle_topic_alter(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__TopicAlterRequest *q = NULL;
        const struct topic *t;

        if (request_await_lead(r, handle_topic_alter))
                return;
        if (!request_unpack(r, &drmq__proto__topic_alter_request__descriptor, (void **) &q))
                return;
        t = state_topic(broker_metadata_state(r->broker), q->name);
        if (t && policy_await_bucket(r, t, q->setting, q->n_setting, handle_topic_alter))
                return;

        r->charged_user_id = r->conn ? reserve_user(r->conn) : q->charged_user_id;
        change_begin(r, TAKE_PTR(q), 1, NULL);
}

void handle_topic_delete(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__TopicDeleteRequest *q = NULL;
        char *const *names;
        size_t n;

        if (request_await_lead(r, handle_topic_delete))
                return;
        if (!request_unpack(r, &drmq__proto__topic_delete_request__descriptor, (void **) &q))
                return;

        names = q->name;
        n = q->n_name;
        change_begin(r, TAKE_PTR(q), n, names);
}

void topics_free_all(struct broker *b) {
        LIST_FOREACH(&b->waiting_topic_changes, c, struct change, link) {
                request_drop(c->request);
                change_free(c);
        }
        LIST_FOREACH(&b->topic_changes, c, struct change, link) {
                request_drop(c->request);
                change_free(c);
        }
}

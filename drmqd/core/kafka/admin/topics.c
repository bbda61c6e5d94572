/* SPDX-License-Identifier: Apache-2.0 */
/* CreateTopics, DeleteTopics and CreatePartitions. */
#include "base/text/parse.h"
#include "base/text/topic-names.h"
#include "drmqd/core/cluster/assignment.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/admin/topic-configs.h"
#include "drmqd/core/node/route.h"

struct assignment {
        int32_t index;
        int32_t *nodes;
        size_t n_nodes;
};

/* These two serve the requests and the responses of all three APIs. */
struct admin_topic {
        struct kafka_item item;
        struct kafka_uuid id;
        int32_t n_partitions;
        int16_t n_replicas;
        struct assignment *assignments;
        size_t n_assignments;
        uint64_t *node_ids; /* of all assignments, in the order of the partitions */
        size_t n_node_ids;
        struct kafka_config *configs;
        size_t n_configs;
        struct kafka_topic_change change;
        uint64_t version; /* of a topic that is deleted by its id; otherwise 0 */
};

struct admin_topics {
        struct admin_topic *all;
        size_t n_all;
        const char **names;
        size_t n_names;
        bool validate_only;
        const struct kafka_reply *reply; /* of one native request for all topics */
};

#define FOREACH_TOPIC(q, t)                                                                        \
        for (struct admin_topic * (t) = (q)->all; (t) < (q)->all + (q)->n_all; (t)++)

/* Distributes q->reply, which has a result for each topic that had not failed before. */
static void take_results(struct kafka_call *call, Drmq__Proto__TopicResult **results, size_t n) {
        struct admin_topics *q = call->body;
        size_t i = 0;

        FOREACH_TOPIC(q, t) {
                if (t->item.error != KAFKA_NONE)
                        continue;
                t->item.reply = q->reply;
                kafka_item_finish(call,
                                  &t->item,
                                  i < n ? results[i++]->error : NULL,
                                  KAFKA_INVALID_PARTITIONS);
        }
}

/* A topic that is named twice fails, and gets one result. */
static int check_request(struct kafka_call *call, struct admin_topics *q) {
        const int r = kafka_admin_check(call, q->all, q->n_all, sizeof(q->all[0]));

        return r < 0 ? r
                     : kafka_admin_merge_repeats(
                               call, q->all, &q->n_all, sizeof(q->all[0]), KAFKA_INVALID_REQUEST);
}

static void check_partitions(struct kafka_call *call, struct admin_topic *t, uint32_t n_min) {
        if (t->n_partitions < (int32_t) n_min ||
            t->n_partitions > (int32_t) PARTITIONS_PER_TOPIC_MAX)
                kafka_item_fail(call,
                                &t->item,
                                KAFKA_INVALID_PARTITIONS,
                                "The number of partitions must be from %u to %u",
                                n_min,
                                PARTITIONS_PER_TOPIC_MAX);
}

/* Validates the assignments for the new partitions of @old, or of a new topic if it is NULL, and sets
 * node_ids. Returns 0 or -ENOMEM. */
static int
take_assignments(struct kafka_call *call, struct admin_topic *t, const struct topic *old) {
        const struct cluster *c = &broker_metadata_state(call->broker)->cluster;
        const size_t n = t->n_assignments;
        char problem[ASSIGNMENT_PROBLEM_MAX];
        struct replica_assignment a;
        bool is_regular, *is_seen;
        size_t width;

        if (n == 0 || t->item.error != KAFKA_NONE)
                return 0;
        width = MIN(t->assignments[0].n_nodes, (size_t) SHARD_REPLICAS_MAX);
        t->n_node_ids = n * width;
        t->node_ids = kafka_new(call, uint64_t, t->n_node_ids);
        is_seen = kafka_new(call, bool, n);
        if (!t->node_ids || !is_seen)
                return -ENOMEM;

        is_regular = !old || old->n_partitions + n == (size_t) t->n_partitions;
        for (size_t i = 0; is_regular && i < n; i++) {
                const size_t at = old ? i : (size_t) t->assignments[i].index;

                is_regular = at < n && !is_seen[at] && t->assignments[i].n_nodes == width;
                for (size_t k = 0; is_regular && k < width; k++) {
                        t->node_ids[at * width + k] = (uint64_t) t->assignments[i].nodes[k];
                        is_seen[at] = true;
                }
        }
        a = assignment_make(c, old, t->node_ids, t->n_node_ids, n);
        if (!is_regular)
                kafka_item_fail(
                        call,
                        &t->item,
                        KAFKA_INVALID_REPLICA_ASSIGNMENT,
                        "Give each new partition one assignment, all with the same number of replicas, up to %u",
                        SHARD_REPLICAS_MAX);
        else if (!assignment_is_possible(c, &a, problem))
                kafka_item_fail(call, &t->item, KAFKA_INVALID_REPLICA_ASSIGNMENT, "%s", problem);
        t->n_replicas = (int16_t) width;
        return 0;
}

/* ---- CreateTopics ---- */

KAFKA_SCHEMA(assignment, KAFKA_FIELD(index), KAFKA_ARRAY(nodes))
KAFKA_SCHEMA_OF(new_config,
                kafka_config,
                KAFKA_FIELD(name),
                KAFKA_FIELD(value, .is_nullable = true))
KAFKA_SCHEMA_OF(new_topic,
                admin_topic,
                KAFKA_FIELD(item.name),
                KAFKA_FIELD(n_partitions),
                KAFKA_FIELD(n_replicas),
                KAFKA_STRUCTS(assignments, assignment),
                KAFKA_STRUCTS(configs, new_config))
KAFKA_SCHEMA_OF(create_request,
                admin_topics,
                KAFKA_STRUCTS(all, new_topic),
                KAFKA_FIXED(KAFKA_INT32, 0), /* timeout */
                KAFKA_FIELD(validate_only, .since = 1))

KAFKA_SCHEMA_OF(created_config,
                kafka_config,
                KAFKA_FIELD(name),
                KAFKA_FIELD(value, .is_nullable = true),
                KAFKA_FIELD(is_read_only),
                KAFKA_FIELD(source),
                KAFKA_FIXED(KAFKA_BOOL, false)) /* is sensitive */
KAFKA_SCHEMA_OF(created_topic,
                admin_topic,
                KAFKA_FIELD(item.name),
                KAFKA_FIELD(id, .since = 7),
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .since = 1, .is_nullable = true),
                KAFKA_FIELD(n_partitions, .since = 5),
                KAFKA_FIELD(n_replicas, .since = 5),
                KAFKA_STRUCTS(configs, created_config, .since = 5))
KAFKA_SCHEMA_OF(create_response,
                admin_topics,
                KAFKA_THROTTLE(.since = 2),
                KAFKA_STRUCTS(all, created_topic))

static int describe_created(struct kafka_call *call) {
        struct admin_topics *q = call->body;

        FOREACH_TOPIC(q, t) {
                const struct topic *made = kafka_find_topic(call, t->item.name, /* id= */ NULL);

                if (t->item.error != KAFKA_NONE) {
                        t->n_partitions = t->n_replicas = -1;
                        t->n_configs = 0;
                        continue;
                }
                if (made)
                        t->id = kafka_topic_id(made);
                if (made || t->n_replicas < 0)
                        t->n_replicas = kafka_replication_factor(call, made);
                if (kafka_describe_topic_configs(
                            call, made, &t->change.result, &t->configs, &t->n_configs) < 0)
                        return -ENOMEM;
        }
        return kafka_respond(call, q);
}

static int on_created(struct kafka_call *call) {
        const struct admin_topics *q = call->body;
        const Drmq__Proto__TopicCreateResponse *native = q->reply->message;

        take_results(call, native ? native->topic : NULL, native ? native->n_topic : 0);
        return kafka_refresh_then(call, describe_created);
}

static void check_replicas(struct kafka_call *call, struct admin_topic *t) {
        const struct shard_class k = { .n_replicas = (unsigned) t->n_replicas };
        char problem[CLASS_PROBLEM_MAX];

        if (t->n_replicas == -1)
                return;
        if (t->n_replicas < 1 || t->n_replicas > (int) SHARD_REPLICAS_MAX)
                kafka_item_fail(call,
                                &t->item,
                                KAFKA_INVALID_REPLICATION_FACTOR,
                                "The replication factor must be -1, or from 1 to %u",
                                SHARD_REPLICAS_MAX);
        else if (!class_is_possible(&broker_metadata_state(call->broker)->cluster, k, problem))
                kafka_item_fail(call,
                                &t->item,
                                KAFKA_INVALID_REPLICATION_FACTOR,
                                "The topic cannot be placed: %s",
                                problem);
}

static void check_new_topic(struct kafka_call *call, struct admin_topic *t) {
        kafka_item_permit(call, &t->item, /* id= */ NULL);
        if (!topic_name_is_valid(t->item.name))
                kafka_item_fail(call,
                                &t->item,
                                KAFKA_INVALID_TOPIC,
                                "The topic name is not valid: " TOPIC_NAME_RULE);
        if (kafka_find_topic(call, t->item.name, /* id= */ NULL))
                kafka_item_fail(call,
                                &t->item,
                                KAFKA_TOPIC_ALREADY_EXISTS,
                                "Topic \"%s\" already exists",
                                t->item.name);
        if (topic_name_is_reserved(t->item.name))
                kafka_item_fail(call, &t->item, KAFKA_INVALID_TOPIC, TOPIC_NAME_RESERVED_ERROR);
        if (t->n_assignments > 0 && (t->n_partitions != -1 || t->n_replicas != -1))
                kafka_item_fail(
                        call,
                        &t->item,
                        KAFKA_INVALID_REQUEST,
                        "With an assignment, the number of partitions and the replication factor must be -1");
        if (t->n_partitions == -1)
                t->n_partitions = (int32_t) (t->n_assignments ?: call->broker->default_partitions);
        check_partitions(call, t, /* n_min= */ 1);
        check_replicas(call, t);
}

static int create(struct kafka_call *call) {
        Drmq__Proto__TopicCreateRequest native = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        struct admin_topics *q = call->body;
        Drmq__Proto__NewTopic *topics = kafka_new(call, Drmq__Proto__NewTopic, q->n_all);

        native.topic = kafka_new(call, Drmq__Proto__NewTopic *, q->n_all);
        if (!topics || !native.topic || check_request(call, q) < 0)
                return -ENOMEM;

        FOREACH_TOPIC(q, t) {
                Drmq__Proto__NewTopic *n = topics + native.n_topic;

                check_new_topic(call, t);
                drmq__proto__new_topic__init(n);
                n->name = (char *) t->item.name;
                n->partitions = (uint32_t) t->n_partitions;
                n->replicas = (uint32_t) MAX(t->n_replicas, 0);
                if (take_assignments(call, t, /* old= */ NULL) < 0)
                        return -ENOMEM;
                n->node_id = t->node_ids;
                n->n_node_id = t->n_node_ids;
                if (kafka_change_topic_configs(call,
                                               &t->item,
                                               /* t= */ NULL,
                                               t->configs,
                                               t->n_configs,
                                               /* is_incremental= */ false,
                                               &t->change) < 0)
                        return -ENOMEM;
                n->setting = t->change.settings;
                n->n_setting = t->change.n_settings;
                if (t->item.error == KAFKA_NONE)
                        native.topic[native.n_topic++] = n;
        }
        if (native.n_topic == 0 || q->validate_only)
                return describe_created(call);

        native.charged_user_id = reserve_user(call->conn);
        q->reply = kafka_ask_controller(call, FRAME_TOPIC_CREATE, &native);
        return kafka_then(call, on_created, KAFKA_CHANGE_USEC);
}

static int handle_create(struct kafka_call *call) {
        return kafka_admin_begin(call, create);
}

/* ---- DeleteTopics ---- */

KAFKA_SCHEMA_OF(old_topic,
                admin_topic,
                KAFKA_FIELD(item.name, .is_nullable = true),
                KAFKA_FIELD(id))
KAFKA_SCHEMA_OF(delete_request,
                admin_topics,
                KAFKA_STRUCTS(all, old_topic, .since = 6),
                KAFKA_ARRAY(names, .before = 6),
                KAFKA_FIXED(KAFKA_INT32, 0)) /* timeout */

KAFKA_SCHEMA_OF(deleted_topic,
                admin_topic,
                KAFKA_FIELD(item.name, .before = 6),
                KAFKA_FIELD(item.name, .since = 6, .is_nullable = true),
                KAFKA_FIELD(id, .since = 6),
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .since = 5, .is_nullable = true))
KAFKA_SCHEMA_OF(delete_response,
                admin_topics,
                KAFKA_THROTTLE(.since = 1),
                KAFKA_STRUCTS(all, deleted_topic))

static int on_deleted(struct kafka_call *call) {
        struct admin_topics *q = call->body;
        const Drmq__Proto__TopicDeleteResponse *native = q->reply ? q->reply->message : NULL;

        if (kafka_admin_conflicts(call, q->reply)) {
                /* Undo resolve_old_topic(). */
                FOREACH_TOPIC(q, t) {
                        t->item.is_done = t->item.error != KAFKA_NONE;
                        if (!t->item.is_done && t->version != 0)
                                t->item.name = NULL;
                        else if (!t->item.is_done)
                                t->id = (struct kafka_uuid){};
                }
                q->reply = NULL;
                return kafka_admin_retry(call);
        }
        take_results(call, native ? native->topic : NULL, native ? native->n_topic : 0);
        return kafka_respond(call, q);
}

/* Gives the topic both its name and its id. Returns 0 or -ENOMEM. */
static int resolve_old_topic(struct kafka_call *call, struct admin_topic *t) {
        const struct topic *found = kafka_find_topic(call, t->item.name, &t->id);

        if (!t->item.name == bytes_are_zero(&t->id, sizeof(t->id)))
                kafka_item_fail(call,
                                &t->item,
                                KAFKA_INVALID_REQUEST,
                                "Give either the topic's name or its id");
        kafka_item_permit(call, &t->item, &t->id);
        if (t->item.error != KAFKA_NONE)
                return 0;
        if (!found) {
                kafka_item_fail(
                        call, &t->item, kafka_not_found(found, &t->id), "The topic does not exist");
                return 0;
        }
        /* The leader deletes by name, and another topic may have the name by then. */
        t->version = t->item.name ? 0 : topic_version(found);
        t->id = kafka_topic_id(found);
        t->item.name = arena_string(&call->arena, found->name, strlen(found->name));
        return t->item.name ? 0 : -ENOMEM;
}

static int delete_topics(struct kafka_call *call) {
        Drmq__Proto__TopicDeleteRequest native = DRMQ__PROTO__TOPIC_DELETE_REQUEST__INIT;
        struct admin_topics *q = call->body;

        if (q->n_names > 0 && call->n_retries == 0) {
                q->all = kafka_new(call, struct admin_topic, q->n_names);
                if (!q->all)
                        return -ENOMEM;
                for (; q->n_all < q->n_names; q->n_all++)
                        q->all[q->n_all].item.name = q->names[q->n_all];
        }
        FOREACH_TOPIC(q, t) {
                if (!t->item.is_done && resolve_old_topic(call, t) < 0)
                        return -ENOMEM;
        }
        native.name = kafka_new(call, char *, q->n_all);
        native.version = kafka_new(call, uint64_t, q->n_all);
        if (!native.name || !native.version || check_request(call, q) < 0)
                return -ENOMEM;

        FOREACH_TOPIC(q, t) {
                if (t->item.error != KAFKA_NONE)
                        continue;
                native.name[native.n_name++] = (char *) t->item.name;
                native.version[native.n_version++] = t->version;
        }
        if (native.n_name > 0)
                q->reply = kafka_ask_controller(call, FRAME_TOPIC_DELETE, &native);
        return kafka_then(call, on_deleted, KAFKA_CHANGE_USEC);
}

static int handle_delete(struct kafka_call *call) {
        return kafka_admin_begin(call, delete_topics);
}

/* ---- CreatePartitions ---- */

KAFKA_SCHEMA_OF(replicas, assignment, KAFKA_ARRAY(nodes))
KAFKA_SCHEMA_OF(growing_topic,
                admin_topic,
                KAFKA_FIELD(item.name),
                KAFKA_FIELD(n_partitions),
                KAFKA_STRUCTS(assignments, replicas, .is_nullable = true))
KAFKA_SCHEMA_OF(extend_request,
                admin_topics,
                KAFKA_STRUCTS(all, growing_topic),
                KAFKA_FIXED(KAFKA_INT32, 0), /* timeout */
                KAFKA_FIELD(validate_only))

KAFKA_SCHEMA_OF(extended_topic,
                admin_topic,
                KAFKA_FIELD(item.name),
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true))
KAFKA_SCHEMA_OF(extend_response, admin_topics, KAFKA_THROTTLE(), KAFKA_STRUCTS(all, extended_topic))

static int on_extended(struct kafka_call *call) {
        struct admin_topics *q = call->body;

        return kafka_admin_finish(
                call, q->all, q->n_all, sizeof(q->all[0]), KAFKA_INVALID_PARTITIONS);
}

static int extend(struct kafka_call *call) {
        Drmq__Proto__TopicAlterRequest native = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        struct admin_topics *q = call->body;

        if (check_request(call, q) < 0)
                return -ENOMEM;
        FOREACH_TOPIC(q, t) {
                const struct topic *found;

                if (t->item.is_done)
                        continue;
                found = kafka_item_topic(call, &t->item);
                if (found)
                        check_partitions(call, t, found->n_partitions + 1);
                if (take_assignments(call, t, found) < 0)
                        return -ENOMEM;
                if (!found || t->item.error != KAFKA_NONE || q->validate_only)
                        continue;
                native.name = (char *) t->item.name;
                native.partitions = (uint32_t) t->n_partitions;
                native.version = topic_version(found);
                native.charged_user_id = reserve_user(call->conn);
                native.node_id = t->node_ids;
                native.n_node_id = t->n_node_ids;
                t->item.reply = kafka_ask_controller(call, FRAME_TOPIC_ALTER, &native);
        }
        return kafka_then(call, on_extended, KAFKA_CHANGE_USEC);
}

static int handle_extend(struct kafka_call *call) {
        return kafka_admin_begin(call, extend);
}

const struct kafka_api kafka_topic_apis[] = {
        { .wire = { "CreateTopics", 19, 0, 7, 5, create_request_schema, create_response_schema },
          .handle = handle_create },
        { .wire = { "DeleteTopics", 20, 0, 6, 4, delete_request_schema, delete_response_schema },
          .handle = handle_delete },
        { .wire = { "CreatePartitions",
                    37,
                    0,
                    3,
                    2,
                    extend_request_schema,
                    extend_response_schema },
          .handle = handle_extend },
        {},
};

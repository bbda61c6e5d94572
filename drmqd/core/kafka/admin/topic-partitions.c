/* SPDX-License-Identifier: Apache-2.0 */
/* DescribeTopicPartitions: the topics of Metadata, in pages. */
#include <stdlib.h>

#include "base/text/parse.h"
#include "drmqd/core/kafka/admin/acl.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/leaders.h"
#include "drmqd/core/node/route.h"

/* The default of Kafka's max.request.partition.size.limit. */
#define PAGE_PARTITIONS_MAX 2000

struct cursor {
        const char *name;
        int32_t index;
};
KAFKA_SCHEMA(cursor, KAFKA_FIELD(name), KAFKA_FIELD(index))

struct page {
        struct topic_info *topics;
        size_t n_topics;
        int32_t limit;
        struct cursor *cursor;
};
KAFKA_SCHEMA_OF(wanted_topic, topic_info, KAFKA_FIELD(name))
KAFKA_SCHEMA_OF(page_request,
                page,
                KAFKA_STRUCTS(topics, wanted_topic),
                KAFKA_FIELD(limit),
                KAFKA_STRUCT(cursor, cursor, .is_nullable = true))

KAFKA_SCHEMA(partition_info,
             KAFKA_FIELD(error),
             KAFKA_FIELD(index),
             KAFKA_FIELD(leader),
             KAFKA_FIXED(KAFKA_INT32, -1), /* leader epoch */
             KAFKA_ARRAY(replicas),
             KAFKA_ARRAY(online),
             KAFKA_FIXED(KAFKA_INT32, 0, .is_array = true), /* eligible leaders */
             KAFKA_FIXED(KAFKA_INT32, 0, .is_array = true), /* the last known ones */
             KAFKA_ARRAY(offline))
KAFKA_SCHEMA(topic_info,
             KAFKA_FIELD(error),
             KAFKA_FIELD(name),
             KAFKA_FIELD(id),
             KAFKA_FIXED(KAFKA_BOOL, false), /* is internal */
             KAFKA_STRUCTS(partitions, partition_info),
             KAFKA_FIELD(operations))
KAFKA_SCHEMA(page,
             KAFKA_THROTTLE(),
             KAFKA_STRUCTS(topics, topic_info),
             KAFKA_STRUCT(cursor, cursor, .is_nullable = true))

struct paging {
        struct kafka_shards shards;
        const struct kafka_reply *refresh;
};

static int name_compare(const void *a, const void *b) {
        return strcmp(((const struct topic_info *) a)->name, ((const struct topic_info *) b)->name);
}

/* Sorts the names of the request. If it has none, it gets all that the client may see. */
static int list_names(struct kafka_call *call, struct page *q) {
        const struct map *topics = &broker_metadata_state(call->broker)->topics;

        if (q->n_topics > 0) {
                qsort(q->topics, q->n_topics, sizeof(q->topics[0]), name_compare);
                return 0;
        }
        q->topics = kafka_new(call, struct topic_info, topics->n_nodes);
        if (!q->topics)
                return -ENOMEM;
        MAP_FOREACH(topics, i)
                if (kafka_may_use_topic(call, CONTAINER_OF(i, struct topic, by_name)->name))
                        q->topics[q->n_topics++].name =
                                CONTAINER_OF(i, struct topic, by_name)->name;
        return 0;
}

static int describe_topic(struct kafka_call *call, const char *name, struct topic_info *ret) {
        const struct topic *t = kafka_find_topic(call, name, /* id= */ NULL);
        const struct paging *p = call->state;

        *ret = (struct topic_info){ .name = name,
                                    .error = kafka_topic_denial(call, name, /* id= */ NULL) };
        if (!ret->error && !t)
                ret->error = !topic_name_is_valid(name)   ? KAFKA_INVALID_TOPIC
                             : kafka_is_fresh(p->refresh) ? KAFKA_UNKNOWN_TOPIC_OR_PARTITION
                                                          : KAFKA_LEADER_NOT_AVAILABLE;
        if (!ret->error && kafka_describe_topic(call, t, ret) < 0)
                return -ENOMEM;
        ret->operations = kafka_operations(call, RESOURCE_TOPIC, name) ?: KAFKA_NO_OPERATIONS;
        return 0;
}

static int respond(struct kafka_call *call) {
        struct page *q = call->body, response = {};
        size_t left = (size_t) MAX(MIN(q->limit, PAGE_PARTITIONS_MAX), 1);
        struct cursor next;

        if (list_names(call, q) < 0 ||
            !(response.topics = kafka_new(call, struct topic_info, q->n_topics)))
                return -ENOMEM;
        for (size_t i = 0; i < q->n_topics && !response.cursor; i++) {
                const int order = q->cursor ? strcmp(q->topics[i].name, q->cursor->name) : 1;
                struct topic_info *t = response.topics + response.n_topics;
                size_t first = order == 0 ? (size_t) MAX(q->cursor->index, 0) : 0;

                if (order < 0 || (i > 0 && name_compare(q->topics + i - 1, q->topics + i) == 0))
                        continue;
                if (describe_topic(call, q->topics[i].name, t) < 0)
                        return -ENOMEM;
                response.n_topics += left > 0;
                if (t->error && left > 0)
                        continue;

                first = MIN(first, t->n_partitions);
                t->partitions = first > 0 ? t->partitions + first : t->partitions;
                t->n_partitions -= first;
                if (left == 0 || t->n_partitions > left) {
                        next = (struct cursor){ t->name, (int32_t) (first + left) };
                        response.cursor = &next;
                        t->n_partitions = left;
                }
                left -= t->n_partitions;
        }
        return kafka_respond(call, &response);
}

static int find_leaders(struct kafka_call *call) {
        return kafka_find_leaders(call, respond);
}

static int handle_describe(struct kafka_call *call) {
        struct paging *p = kafka_new(call, struct paging, 1);

        if (!p)
                return -ENOMEM;
        call->state = p;
        p->refresh = kafka_refresh(call);
        return kafka_then(call, find_leaders, KAFKA_REFRESH_USEC);
}

const struct kafka_api kafka_topic_partition_apis[] = {
        { .wire = { "DescribeTopicPartitions", 75, 0, 0, 0, page_request_schema, page_schema },
          .handle = handle_describe,
          .is_read_only = true },
        {},
};

/* SPDX-License-Identifier: Apache-2.0 */
/* DeleteRecords, which is a purge. As in Kafka, the client sends it to each partition's leader. */
#include "drmqd/core/kafka/admin/admin.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/node/route.h"

#define OFFSET_END (-1)

/* The structs serve both the request and the response. */
struct purge_partition {
        int32_t index;
        int64_t offset;
        enum kafka_error error;
        uint64_t id;
        const struct kafka_reply *const *reply;
};

struct purge_topic {
        const char *name;
        struct purge_partition *partitions;
        size_t n_partitions;
};

struct purge_topics {
        struct purge_topic *all;
        size_t n_all;
};

KAFKA_SCHEMA_OF(wanted_partition, purge_partition, KAFKA_FIELD(index), KAFKA_FIELD(offset))
KAFKA_SCHEMA_OF(wanted_topic,
                purge_topic,
                KAFKA_FIELD(name),
                KAFKA_STRUCTS(partitions, wanted_partition))
KAFKA_SCHEMA_OF(purge_request,
                purge_topics,
                KAFKA_STRUCTS(all, wanted_topic),
                KAFKA_FIXED(KAFKA_INT32, 0)) /* timeout */

KAFKA_SCHEMA(purge_partition, KAFKA_FIELD(index), KAFKA_FIELD(offset), KAFKA_FIELD(error))
KAFKA_SCHEMA(purge_topic, KAFKA_FIELD(name), KAFKA_STRUCTS(partitions, purge_partition))
KAFKA_SCHEMA(purge_topics, KAFKA_THROTTLE(), KAFKA_STRUCTS(all, purge_topic))

static int respond(struct kafka_call *call) {
        const struct purge_topics *q = call->body;

        for (size_t i = 0; i < q->n_all; i++)
                for (size_t k = 0; k < q->all[i].n_partitions; k++) {
                        struct purge_partition *p = q->all[i].partitions + k;
                        uint64_t first, next;

                        if (p->reply)
                                p->error = (*p->reply)->error == DRMQ_ERROR_NOT_PERMITTED
                                                   ? KAFKA_POLICY_VIOLATION
                                                   : kafka_partition_error((*p->reply)->error);
                        /* Report the partition's first offset. If the partition has left this node
                         * since the purge, the requested offset is reported as the best
                         * estimate. */
                        if (p->error != KAFKA_NONE)
                                p->offset = -1;
                        else if (partition_bounds(call->broker, p->id, &first, &next) ==
                                 DRMQ_ERROR_NONE)
                                p->offset = (int64_t) first;
                }
        return kafka_respond(call, q);
}

/* Validates each partition, because one bad offset would fail the whole native request. */
static void check_partition(const struct kafka_call *call, struct purge_partition *p) {
        uint64_t first, next;
        struct shard *s;

        p->error = kafka_partition_error(broker_route(call->broker, p->id, &s));
        if (p->error == KAFKA_NONE && !shard_is_writable(s))
                p->error = KAFKA_NOT_LEADER_OR_FOLLOWER;
        partition_bounds(call->broker, p->id, &first, &next);
        if (p->offset == OFFSET_END)
                p->offset = (int64_t) next;
        if (p->error == KAFKA_NONE && (p->offset < 0 || (uint64_t) p->offset > next))
                p->error = KAFKA_OFFSET_OUT_OF_RANGE;
}

/* Purges the topic's valid partitions on one shard. @native has room for all partitions. */
static int purge_shard(struct kafka_call *call,
                       const struct purge_topic *t,
                       size_t first,
                       Drmq__Proto__PurgeRequest native) {
        const uint64_t shard = broker_shard_number(call->broker, t->partitions[first].id);
        const struct kafka_reply **reply = kafka_new(call, const struct kafka_reply *, 1);

        if (!reply)
                return -ENOMEM;
        for (struct purge_partition *p = t->partitions + first; p < t->partitions + t->n_partitions;
             p++)
                if (p->error == KAFKA_NONE && broker_shard_number(call->broker, p->id) == shard) {
                        native.partition_id[native.n_partition_id++] = p->id;
                        native.offset[native.n_offset++] = (uint64_t) p->offset;
                        p->reply = reply;
                }
        *reply = kafka_ask(call,
                           &(struct kafka_ask){
                                   .type = FRAME_PURGE,
                                   .message = &native,
                           });
        return 0;
}

static int purge(struct kafka_call *call) {
        const struct purge_topics *q = call->body;

        for (const struct purge_topic *t = q->all; t < q->all + q->n_all; t++) {
                const struct topic *found = kafka_find_topic(call, t->name, /* id= */ NULL);
                const enum kafka_error denial = kafka_topic_denial(call, t->name, /* id= */ NULL);
                Drmq__Proto__PurgeRequest native = DRMQ__PROTO__PURGE_REQUEST__INIT;

                native.partition_id = kafka_new(call, uint64_t, t->n_partitions);
                native.offset = kafka_new(call, uint64_t, t->n_partitions);
                if (!native.partition_id || !native.offset)
                        return -ENOMEM;
                for (size_t i = 0; i < t->n_partitions; i++) {
                        t->partitions[i].id = kafka_partition_id(found, t->partitions[i].index);
                        t->partitions[i].error = denial;
                        if (!denial)
                                check_partition(call, t->partitions + i);
                }
                for (size_t i = 0; i < t->n_partitions; i++)
                        if (t->partitions[i].error == KAFKA_NONE && !t->partitions[i].reply &&
                            purge_shard(call, t, i, native) < 0)
                                return -ENOMEM;
        }
        return kafka_then(call, respond, KAFKA_CHANGE_USEC);
}

static int handle_kafka_purge(struct kafka_call *call) {
        return kafka_refresh_then(call, purge);
}

const struct kafka_api kafka_delete_records_apis[] = {
        { .wire = { "DeleteRecords", 21, 0, 2, 2, purge_request_schema, purge_topics_schema },
          .handle = handle_kafka_purge },
        {},
};

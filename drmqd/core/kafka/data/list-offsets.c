/* SPDX-License-Identifier: Apache-2.0 */
/* ListOffsets: the first offset of a partition, its end, or the first message at or after a time. */
#include <stdlib.h>

#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/lookup.h"

/* The limit of the native request. */
#define PARTITIONS_MAX 65536u

enum {
        TIME_LATEST = -1,
        TIME_EARLIEST = -2,
        TIME_HIGHEST = -3,
        TIME_EARLIEST_LOCAL = -4,
        TIME_LATEST_TIERED = -5,
};

/* The structs for a partition and a topic serve both the request and the response. */
struct offset_partition {
        int32_t index;
        int64_t time_ms;
        enum kafka_error error;
        int64_t offset;
        const Drmq__Proto__OffsetQuery *query;
        bool is_repeat;
};

struct offset_topic {
        const char *name;
        struct offset_partition *partitions;
        size_t n_partitions;
};

KAFKA_SCHEMA_OF(wanted_partition,
                offset_partition,
                KAFKA_FIELD(index),
                KAFKA_FIXED(KAFKA_INT32, -1, .since = 4), /* leader epoch */
                KAFKA_FIELD(time_ms))
KAFKA_SCHEMA_OF(wanted_topic,
                offset_topic,
                KAFKA_FIELD(name),
                KAFKA_STRUCTS(partitions, wanted_partition))

struct offset_list {
        int8_t isolation; /* 0: read_uncommitted */
        struct offset_topic *topics;
        size_t n_topics;
};
KAFKA_SCHEMA_OF(offsets_request,
                offset_list,
                KAFKA_FIXED(KAFKA_INT32, -1), /* replica id */
                KAFKA_FIELD(isolation, .since = 2),
                KAFKA_STRUCTS(topics, wanted_topic),
                KAFKA_FIXED(KAFKA_INT32, 0, .since = 10)) /* timeout for remote storage */

KAFKA_SCHEMA(offset_partition,
             KAFKA_FIELD(index),
             KAFKA_FIELD(error),
             KAFKA_FIELD(time_ms),
             KAFKA_FIELD(offset),
             KAFKA_FIXED(KAFKA_INT32, -1, .since = 4)) /* leader epoch */
KAFKA_SCHEMA(offset_topic, KAFKA_FIELD(name), KAFKA_STRUCTS(partitions, offset_partition))
KAFKA_SCHEMA(offset_list, KAFKA_THROTTLE(.since = 2), KAFKA_STRUCTS(topics, offset_topic))

static void fill_partition(struct offset_partition *p, const Drmq__Proto__OffsetAnswer *a) {
        if (a->error)
                p->error = kafka_partition_error(a->error->code);
        else if (p->query->kind <= DRMQ__PROTO__OFFSET_KIND__OFFSET_END)
                p->offset = (int64_t) a->offset;
        else if (a->timestamp_ms >= 0) {
                p->offset = (int64_t) a->offset;
                p->time_ms = a->timestamp_ms;
        }
}

static int respond(struct kafka_call *call) {
        const struct kafka_reply *reply = call->state;
        const Drmq__Proto__OffsetsResponse *native = reply->message;
        const struct offset_list *q = call->body;
        size_t n = 0;

        for (size_t i = 0; i < q->n_topics; i++)
                for (size_t k = 0; k < q->topics[i].n_partitions; k++) {
                        struct offset_partition *p = q->topics[i].partitions + k;

                        p->time_ms = p->offset = -1;
                        if (p->query && native)
                                fill_partition(p, native->answer[n++]);
                        else if (p->query)
                                p->error = kafka_partition_error(reply->error);
                }
        return kafka_respond(call, q);
}

static Drmq__Proto__OffsetKind kind_of(int64_t time_ms) {
        return time_ms >= 0              ? DRMQ__PROTO__OFFSET_KIND__OFFSET_TIMESTAMP
               : time_ms == TIME_HIGHEST ? DRMQ__PROTO__OFFSET_KIND__OFFSET_MAX_TIMESTAMP
               : time_ms == TIME_LATEST  ? DRMQ__PROTO__OFFSET_KIND__OFFSET_END
                                         : DRMQ__PROTO__OFFSET_KIND__OFFSET_BEGINNING;
}

static int index_compare(const void *a, const void *b) {
        const struct offset_partition *x = *(struct offset_partition *const *) a;
        const struct offset_partition *y = *(struct offset_partition *const *) b;

        return CMP(x->index, y->index) ?: CMP(x, y);
}

/* A partition that is listed twice fails, and gets one result. Returns 0 or -ENOMEM. */
static int merge_repeats(struct kafka_call *call, struct offset_topic *t) {
        struct offset_partition **sorted =
                kafka_new(call, struct offset_partition *, t->n_partitions);
        size_t n = 0;

        if (!sorted)
                return -ENOMEM;
        for (size_t i = 0; i < t->n_partitions; i++)
                sorted[i] = t->partitions + i;
        qsort(sorted, t->n_partitions, sizeof(sorted[0]), index_compare);
        for (size_t i = 1; i < t->n_partitions; i++)
                if (sorted[i - 1]->index == sorted[i]->index) {
                        sorted[i - 1]->error = KAFKA_INVALID_REQUEST;
                        sorted[i]->is_repeat = true;
                }
        for (size_t i = 0; i < t->n_partitions; i++)
                if (!t->partitions[i].is_repeat)
                        t->partitions[n++] = t->partitions[i];
        t->n_partitions = n;
        return 0;
}

static int submit(struct kafka_call *call) {
        Drmq__Proto__OffsetsRequest native = DRMQ__PROTO__OFFSETS_REQUEST__INIT;
        const struct offset_list *q = call->body;
        Drmq__Proto__OffsetQuery *queries;
        size_t n = 0;

        for (size_t i = 0; i < q->n_topics; i++)
                n += q->topics[i].n_partitions;
        if (n > PARTITIONS_MAX)
                return -E2BIG;
        queries = kafka_new(call, Drmq__Proto__OffsetQuery, n);
        native.query = kafka_new(call, Drmq__Proto__OffsetQuery *, n);
        if (!queries || !native.query)
                return -ENOMEM;

        for (size_t i = 0; i < q->n_topics; i++) {
                const struct topic *t = kafka_find_topic(call, q->topics[i].name, /* id= */ NULL);
                const enum kafka_error denial =
                        kafka_topic_denial(call, q->topics[i].name, /* id= */ NULL);

                if (merge_repeats(call, q->topics + i) < 0)
                        return -ENOMEM;
                for (size_t k = 0; k < q->topics[i].n_partitions; k++) {
                        struct offset_partition *p = q->topics[i].partitions + k;
                        Drmq__Proto__OffsetQuery *query = queries + native.n_query;

                        drmq__proto__offset_query__init(query);
                        query->partition_id = kafka_partition_id(t, p->index);
                        query->kind = kind_of(p->time_ms);
                        query->time_ms = p->time_ms;
                        query->uncommitted = q->isolation == 0;
                        if (denial || query->partition_id == 0)
                                p->error = denial ?: KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
                        else if (p->time_ms < TIME_LATEST_TIERED)
                                p->error = KAFKA_UNSUPPORTED_VERSION;
                        else if (!p->error && p->time_ms != TIME_LATEST_TIERED)
                                p->query = native.query[native.n_query++] = query;
                }
        }
        call->state = (void *) kafka_ask(call,
                                         &(struct kafka_ask){
                                                 .type = FRAME_OFFSETS,
                                                 .message = &native,
                                         });
        return kafka_then(call, respond, USEC_INFINITY);
}

static int handle_list_offsets(struct kafka_call *call) {
        const struct offset_list *q = call->body;

        for (size_t i = 0; i < q->n_topics; i++) {
                const struct topic *t = kafka_find_topic(call, q->topics[i].name, /* id= */ NULL);

                for (size_t k = 0; k < q->topics[i].n_partitions; k++)
                        if (kafka_partition_id(t, q->topics[i].partitions[k].index) == 0 ||
                            !kafka_may_use_topic(call, t->name))
                                return kafka_refresh_then(call, submit);
        }
        return submit(call);
}

const struct kafka_api kafka_list_offsets_apis[] = {
        { .wire = { "ListOffsets", 2, 1, 10, 6, offsets_request_schema, offset_list_schema },
          .handle = handle_list_offsets,
          .is_read_only = true },
        {},
};

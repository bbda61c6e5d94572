/* SPDX-License-Identifier: Apache-2.0 */
/* DescribeProducers and WriteTxnMarkers: the producers of a partition, and aborting the transaction of one. */
#include "state/topics/producers.h"

#include "drmqd/core/kafka/admin/admin.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/leaders.h"
#include "drmqd/core/node/route.h"

struct active_producer {
        int64_t id;
        int32_t epoch;
        int32_t last_sequence;
        int64_t last_ms;
        int64_t open_offset; /* -1: it has no open transaction */
};

/* These serve the requests and the responses of both APIs. */
struct producer_partition {
        int32_t index;
        enum kafka_error error;
        struct active_producer *producers;
        size_t n_producers;
        bool is_open; /* in the transaction that is being aborted */
};

struct producer_topic {
        const char *name;
        int32_t *indexes;
        struct producer_partition *partitions;
        size_t n_indexes, n_partitions;
};

struct producer_topics {
        int64_t producer_id;
        int16_t epoch;
        bool is_commit;
        struct producer_topic *topics;
        size_t n_topics;
        const struct kafka_reply *reply;
};

KAFKA_SCHEMA_OF(wanted_topic, producer_topic, KAFKA_FIELD(name), KAFKA_ARRAY(indexes))

#define FOREACH_PARTITION(q, t, p)                                                                 \
        for (struct producer_topic * (t) = (q)->topics; (t) < (q)->topics + (q)->n_topics; (t)++)  \
                for (struct producer_partition * (p) = (t)->partitions;                            \
                     (p) < (t)->partitions + (t)->n_partitions;                                    \
                     (p)++)

/* Returns 0 or -ENOMEM. */
static int add_results(struct kafka_call *call, const struct producer_topics *q) {
        for (struct producer_topic *t = q->topics; t < q->topics + q->n_topics; t++) {
                t->partitions = kafka_new(call, struct producer_partition, t->n_indexes);
                if (!t->partitions)
                        return -ENOMEM;
                for (; t->n_partitions < t->n_indexes; t->n_partitions++)
                        t->partitions[t->n_partitions].index = t->indexes[t->n_partitions];
        }
        return 0;
}

/* Returns the state of the partition's shard if this node leads it, or sets the error. */
static const struct state *find_led(struct kafka_call *call,
                                    const char *topic,
                                    struct producer_partition *p,
                                    uint64_t *ret_id) {
        struct shard *s;

        *ret_id = kafka_partition_id(kafka_find_topic(call, topic, /* id= */ NULL), p->index);
        p->error = kafka_topic_denial(call, topic, /* id= */ NULL);
        if (p->error)
                return NULL;
        p->error = kafka_partition_error(broker_route(call->broker, *ret_id, &s)
                                                 ?: broker_refusal(call->broker, s));
        return p->error ? NULL : s->state;
}

/* ---- DescribeProducers ---- */

KAFKA_SCHEMA_OF(describe_request, producer_topics, KAFKA_STRUCTS(topics, wanted_topic))
KAFKA_SCHEMA(active_producer,
             KAFKA_FIELD(id),
             KAFKA_FIELD(epoch),
             KAFKA_FIELD(last_sequence),
             KAFKA_FIELD(last_ms),
             KAFKA_FIXED(KAFKA_INT32, -1), /* coordinator epoch */
             KAFKA_FIELD(open_offset))
KAFKA_SCHEMA_OF(described_partition,
                producer_partition,
                KAFKA_FIELD(index),
                KAFKA_FIELD(error),
                KAFKA_FIXED(KAFKA_STRING, 0, .is_nullable = true), /* error message */
                KAFKA_STRUCTS(producers, active_producer))
KAFKA_SCHEMA_OF(described_topic,
                producer_topic,
                KAFKA_FIELD(name),
                KAFKA_STRUCTS(partitions, described_partition))
KAFKA_SCHEMA_OF(describe_response,
                producer_topics,
                KAFKA_THROTTLE(),
                KAFKA_STRUCTS(topics, described_topic))

/* Returns 0 or -ENOMEM. */
static int list_producers(struct kafka_call *call,
                          const struct state *s,
                          uint64_t id,
                          struct producer_partition *p) {
        const struct partition *partition = state_partition(s, id);
        size_t n = 0;

        if (!partition)
                return 0;
        for (const struct producer *x = state_first_producer(s, id); x; x = state_next_producer(x))
                n++;
        LIST_FOREACH(&partition->transactions.open, range, struct open_range, of_partition)
                n++;
        p->producers = kafka_new(call, struct active_producer, n);
        if (!p->producers)
                return -ENOMEM;

        for (const struct producer *x = state_first_producer(s, id); x;
             x = state_next_producer(x)) {
                const struct open_range *range = transaction_find_range(s, id, x->producer_id);
                const struct producer_window *w = &x->window;

                p->producers[p->n_producers++] = (struct active_producer){
                        .id = x->producer_id,
                        .epoch = w->epoch,
                        .last_sequence =
                                w->n_batches > 0 ? w->batches[w->n_batches - 1].last_sequence : -1,
                        .last_ms = x->last_append_ms,
                        .open_offset = range ? (int64_t) range->first : -1,
                };
        }
        /* A shard may forget a producer's sequence numbers, but not its transaction. */
        LIST_FOREACH(&partition->transactions.open, range, struct open_range, of_partition)
                if (!state_producer(s, id, range->writer->producer.id))
                        p->producers[p->n_producers++] = (struct active_producer){
                                .id = range->writer->producer.id,
                                .epoch = range->writer->producer.epoch,
                                .last_sequence = -1,
                                .last_ms = range->writer->time_ms,
                                .open_offset = (int64_t) range->first,
                        };
        return 0;
}

static int describe(struct kafka_call *call) {
        const struct producer_topics *q = call->body;

        if (add_results(call, q) < 0)
                return -ENOMEM;
        FOREACH_PARTITION(q, t, p) {
                uint64_t id;
                const struct state *s = find_led(call, t->name, p, &id);

                if (s && list_producers(call, s, id, p) < 0)
                        return -ENOMEM;
        }
        return kafka_respond(call, q);
}

static int handle_describe(struct kafka_call *call) {
        return kafka_admin_begin(call, describe);
}

/* ---- WriteTxnMarkers ----
 *
 * A marker in only some partitions would split a transaction. So an abort goes to the coordinator, which
 * aborts all of the transaction unless it has been committed. A commit is rejected. */

struct markers {
        struct producer_topics *all;
        size_t n_all;
};

KAFKA_SCHEMA_OF(wanted_marker,
                producer_topics,
                KAFKA_FIELD(producer_id),
                KAFKA_FIELD(epoch),
                KAFKA_FIELD(is_commit),
                KAFKA_STRUCTS(topics, wanted_topic),
                KAFKA_FIXED(KAFKA_INT32, -1),           /* coordinator epoch */
                KAFKA_FIXED(KAFKA_INT8, 0, .since = 2)) /* transaction version */
KAFKA_SCHEMA_OF(markers_request, markers, KAFKA_STRUCTS(all, wanted_marker))
KAFKA_SCHEMA_OF(marked_partition, producer_partition, KAFKA_FIELD(index), KAFKA_FIELD(error))
KAFKA_SCHEMA_OF(marked_topic,
                producer_topic,
                KAFKA_FIELD(name),
                KAFKA_STRUCTS(partitions, marked_partition))
KAFKA_SCHEMA_OF(written_marker,
                producer_topics,
                KAFKA_FIELD(producer_id),
                KAFKA_STRUCTS(topics, marked_topic))
KAFKA_SCHEMA_OF(markers_response, markers, KAFKA_STRUCTS(all, written_marker))

static enum kafka_error abort_error(const struct kafka_reply *reply) {
        const Drmq__Proto__TransactionResponse *native = reply->message;

        if (reply->error == DRMQ_ERROR_UNKNOWN_TRANSACTION)
                return KAFKA_INVALID_PRODUCER_ID_MAPPING;
        if (!native)
                return kafka_partition_error(reply->error);
        return native->phase == DRMQ__PROTO__TRANSACTION_PHASE__PHASE_COMMITTING ||
                               native->phase == DRMQ__PROTO__TRANSACTION_PHASE__PHASE_COMMITTED
                       ? KAFKA_INVALID_TXN_STATE
                       : KAFKA_NONE;
}

static int on_aborted(struct kafka_call *call) {
        const struct markers *q = call->body;

        for (const struct producer_topics *m = q->all; m < q->all + q->n_all; m++)
                FOREACH_PARTITION(m, t, p)
        if (p->is_open)
                p->error = abort_error(m->reply);
        return kafka_respond(call, q);
}

static const struct kafka_reply *ask_abort(struct kafka_call *call, const char *id) {
        Drmq__Proto__TransactionRequest native = DRMQ__PROTO__TRANSACTION_REQUEST__INIT;
        const uint64_t home = transaction_home(broker_metadata_state(call->broker), id);

        native.op = DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_TERMINATE;
        native.id = (char *) id;
        return kafka_ask(call,
                         &(struct kafka_ask){
                                 .type = FRAME_TRANSACTION,
                                 .message = &native,
                                 .node_id = kafka_shard_leader(call, home),
                         });
}

static void abort_partition(struct kafka_call *call,
                            struct producer_topics *m,
                            const char *topic,
                            struct producer_partition *p) {
        uint64_t id;
        const struct state *s = find_led(call, topic, p, &id);
        const struct open_range *range = s ? transaction_find_range(s, id, m->producer_id) : NULL;

        if (!range)
                return;
        if (range->writer->producer.epoch != m->epoch) {
                p->error = KAFKA_INVALID_PRODUCER_EPOCH;
                return;
        }
        p->is_open = true;
        if (!m->reply)
                m->reply = ask_abort(call, range->writer->id);
}

static int write_markers(struct kafka_call *call) {
        const enum kafka_error denial = kafka_cluster_denial(call, ROLE_ADMIN);
        const struct markers *q = call->body;

        for (struct producer_topics *m = q->all; m < q->all + q->n_all; m++) {
                if (add_results(call, m) < 0)
                        return -ENOMEM;
                FOREACH_PARTITION(m, t, p)
                if (denial || m->is_commit)
                        p->error = denial ?: KAFKA_INVALID_REQUEST;
                else
                        abort_partition(call, m, t->name, p);
        }
        return kafka_then(call, on_aborted, KAFKA_CHANGE_USEC);
}

static int handle_markers(struct kafka_call *call) {
        call->state = kafka_new(call, struct kafka_shards, 1);
        return call->state ? kafka_find_leaders(call, write_markers) : -ENOMEM;
}

const struct kafka_api kafka_producer_apis[] = {
        { .wire = { "WriteTxnMarkers",
                    27,
                    1,
                    2,
                    1,
                    markers_request_schema,
                    markers_response_schema },
          .handle = handle_markers },
        { .wire = { "DescribeProducers",
                    61,
                    0,
                    0,
                    0,
                    describe_request_schema,
                    describe_response_schema },
          .handle = handle_describe,
          .is_read_only = true },
        {},
};

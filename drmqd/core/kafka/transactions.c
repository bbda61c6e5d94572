/* SPDX-License-Identifier: Apache-2.0 */
/* InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn and EndTxn. Each becomes one native request to this
 * node, which rejects it unless it leads the id's home. */
#include "drmqd/core/kafka/transactions.h"

#include "drmqd/core/conn/audit.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/node/producer-ids.h"

#define OP(name) DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_##name

#define KEY_PRODUCE 0
#define KEY_INIT 22
#define KEY_END 26
#define END_VERSION_RAISES_EPOCH 5

enum kafka_error kafka_transaction_error(const struct kafka_call *call,
                                         const struct kafka_reply *reply) {
        const bool knows_fenced = call->header.version >= (call->header.key == KEY_INIT ? 4 : 2);

        switch (reply->error) {
        case DRMQ_ERROR_NONE:
                return KAFKA_NONE;
        case DRMQ_ERROR_FENCED:
                return knows_fenced ? KAFKA_PRODUCER_FENCED : KAFKA_INVALID_PRODUCER_EPOCH;
        case DRMQ_ERROR_UNKNOWN_TRANSACTION:
                return KAFKA_INVALID_PRODUCER_ID_MAPPING;
        case DRMQ_ERROR_TRANSACTION_STATE:
                return KAFKA_INVALID_TXN_STATE;
        case DRMQ_ERROR_TRANSACTION_BUSY:
                return KAFKA_CONCURRENT_TRANSACTIONS;
        case DRMQ_ERROR_TRANSACTION_TIMEOUT:
                return KAFKA_INVALID_TRANSACTION_TIMEOUT;
        case DRMQ_ERROR_UNKNOWN_PARTITION:
                return KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
        case DRMQ_ERROR_NOT_PERMITTED:
                return KAFKA_TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
        case DRMQ_ERROR_MALFORMED:
        case DRMQ_ERROR_INVALID_NAME:
        case DRMQ_ERROR_TOO_LARGE:
                return KAFKA_INVALID_REQUEST;
        case DRMQ_ERROR_TOO_MANY:
                return KAFKA_POLICY_VIOLATION;
        case DRMQ_ERROR_NOT_LEADER:
        case DRMQ_ERROR_STOPPING:
                return KAFKA_NOT_COORDINATOR;
        case DRMQ_ERROR_DISK_FULL:
                /* librdkafka would take a storage error for a commit that has failed. */
                return call->header.key == KEY_END ? KAFKA_COORDINATOR_NOT_AVAILABLE
                                                   : KAFKA_STORAGE_ERROR;
        default:
                return KAFKA_COORDINATOR_NOT_AVAILABLE;
        }
}

enum kafka_error kafka_admission_error(const struct kafka_call *call, enum drmq_error error) {
        const bool knows_abortable =
                call->header.version >= (call->header.key == KEY_PRODUCE ? 11 : 4);

        switch (error) {
        case DRMQ_ERROR_FENCED:
                return KAFKA_INVALID_PRODUCER_EPOCH;
        case DRMQ_ERROR_UNKNOWN_TRANSACTION:
                return KAFKA_INVALID_PRODUCER_ID_MAPPING;
        case DRMQ_ERROR_TRANSACTION_STATE:
                return knows_abortable ? KAFKA_TRANSACTION_ABORTABLE : KAFKA_INVALID_TXN_STATE;
        case DRMQ_ERROR_TOO_MANY:
                return KAFKA_POLICY_VIOLATION;
        default:
                return KAFKA_NONE;
        }
}

struct added_partition {
        int32_t index;
        enum kafka_error error;
};

struct added_topic {
        const char *name;
        int32_t *indexes;
        struct added_partition *partitions;
        size_t n_indexes, n_partitions;
};

/* It serves the requests and the responses of all four APIs. */
struct transaction_message {
        const char *id;
        int64_t producer_id;
        int16_t epoch;
        int32_t timeout_ms;
        const char *group;
        bool is_commit;
        struct added_topic *topics;
        size_t n_topics;
        enum kafka_error error;
        kafka_step_t next;
};

static int respond_error(struct kafka_call *call, enum kafka_error error) {
        struct transaction_message *q = call->body;

        q->error = error;
        q->producer_id = q->epoch = -1;
        for (const struct added_topic *t = q->topics; t < q->topics + q->n_topics; t++)
                for (size_t i = 0; i < t->n_partitions; i++)
                        t->partitions[i].error = t->partitions[i].error ?: error;
        return kafka_respond(call, q);
}

static int respond(struct kafka_call *call) {
        const struct kafka_reply *reply = call->state;
        const Drmq__Proto__TransactionResponse *native = reply->message;
        struct transaction_message *q = call->body;

        /* These responses have no room for the reason. */
        if (reply->error == DRMQ_ERROR_TOO_MANY || reply->error == DRMQ_ERROR_TRANSACTION_TIMEOUT)
                audit_transaction_limit(call->conn, call->api->wire.name, q->id, reply->error_text);
        if (!native)
                return respond_error(call, kafka_transaction_error(call, reply));
        q->producer_id = native->producer_id;
        q->epoch = (int16_t) native->epoch;
        return kafka_respond(call, q);
}

static int
submit(struct kafka_call *call, Drmq__Proto__TransactionOp op, uint64_t *ids, size_t n_ids) {
        Drmq__Proto__TransactionRequest native = DRMQ__PROTO__TRANSACTION_REQUEST__INIT;
        const struct transaction_message *q = call->body;

        native.op = op;
        native.id = (char *) q->id;
        native.producer_id = q->producer_id;
        native.epoch = q->epoch;
        native.timeout_ms = (uint32_t) q->timeout_ms;
        native.partition_id = ids;
        native.n_partition_id = n_ids;
        native.raises_epoch =
                call->header.key == KEY_END && call->header.version >= END_VERSION_RAISES_EPOCH;
        call->state = (void *) kafka_ask(call,
                                         &(struct kafka_ask){
                                                 .type = FRAME_TRANSACTION,
                                                 .message = &native,
                                         });
        return kafka_then(call, respond, USEC_INFINITY);
}

static int check_id(struct kafka_call *call) {
        const struct transaction_message *q = call->body;
        const enum kafka_error denial = kafka_transaction_denial(call, q->id);

        return denial ? respond_error(call, denial) : q->next(call);
}

/* Runs @next if the client may use the id. */
static int begin(struct kafka_call *call, kafka_step_t next) {
        struct transaction_message *q = call->body;

        q->next = next;
        /* The rule may be new. */
        return kafka_may_use_transaction(call, q->id) ? next(call)
                                                      : kafka_refresh_then(call, check_id);
}

/* ---- InitProducerId ---- */

KAFKA_SCHEMA_OF(init_request,
                transaction_message,
                KAFKA_FIELD(id, .is_nullable = true),
                KAFKA_FIELD(timeout_ms),
                KAFKA_FIELD(producer_id, .since = 3, .value = -1),
                KAFKA_FIELD(epoch, .since = 3, .value = -1))
KAFKA_SCHEMA_OF(init_response,
                transaction_message,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(error),
                KAFKA_FIELD(producer_id),
                KAFKA_FIELD(epoch))

static int init(struct kafka_call *call) {
        return submit(call, OP(INIT), /* ids= */ NULL, 0);
}

static int handle_init(struct kafka_call *call) {
        struct transaction_message *q = call->body;

        if ((q->producer_id == -1) != (q->epoch == -1))
                return respond_error(call, KAFKA_INVALID_REQUEST);
        /* Unlike Kafka, take an empty transactional id for none: some old clients cannot send null. */
        if (q->id && q->id[0])
                return begin(call, init);
        q->producer_id = producer_id_issue(call->broker);
        q->epoch = 0;
        return kafka_respond(call, q);
}

/* ---- AddPartitionsToTxn; later versions are for requests between Kafka's brokers ---- */

KAFKA_SCHEMA_OF(wanted_topic, added_topic, KAFKA_FIELD(name), KAFKA_ARRAY(indexes))
KAFKA_SCHEMA_OF(add_request,
                transaction_message,
                KAFKA_FIELD(id),
                KAFKA_FIELD(producer_id),
                KAFKA_FIELD(epoch),
                KAFKA_STRUCTS(topics, wanted_topic))
KAFKA_SCHEMA(added_partition, KAFKA_FIELD(index), KAFKA_FIELD(error))
KAFKA_SCHEMA(added_topic, KAFKA_FIELD(name), KAFKA_STRUCTS(partitions, added_partition))
KAFKA_SCHEMA_OF(add_response,
                transaction_message,
                KAFKA_THROTTLE(),
                KAFKA_STRUCTS(topics, added_topic))

/* It adds all of the partitions or none. */
static int add_partitions(struct kafka_call *call) {
        const struct transaction_message *q = call->body;
        bool has_error = false;
        uint64_t *ids;
        size_t n = 0;

        for (size_t i = 0; i < q->n_topics; i++)
                n += q->topics[i].n_indexes;
        ids = kafka_new(call, uint64_t, n);
        if (!ids)
                return -ENOMEM;

        n = 0;
        for (struct added_topic *t = q->topics; t < q->topics + q->n_topics; t++) {
                const struct topic *topic = kafka_find_topic(call, t->name, /* id= */ NULL);
                const enum kafka_error denial = kafka_topic_denial(call, t->name, /* id= */ NULL);

                for (struct added_partition *p = t->partitions; p < t->partitions + t->n_partitions;
                     p++, n++) {
                        ids[n] = kafka_partition_id(topic, p->index);
                        if (denial || ids[n] == 0)
                                p->error = denial ?: KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
                        has_error |= p->error != KAFKA_NONE;
                }
        }
        return has_error ? respond_error(call, KAFKA_OPERATION_NOT_ATTEMPTED)
                         : submit(call, OP(ADD), ids, n);
}

static int check_topics(struct kafka_call *call) {
        const struct transaction_message *q = call->body;

        for (const struct added_topic *t = q->topics; t < q->topics + q->n_topics; t++) {
                const struct topic *topic = kafka_find_topic(call, t->name, /* id= */ NULL);

                for (size_t i = 0; i < t->n_indexes; i++)
                        if (kafka_partition_id(topic, t->indexes[i]) == 0 ||
                            !kafka_may_use_topic(call, t->name))
                                return kafka_refresh_then(call, add_partitions);
        }
        return add_partitions(call);
}

static int handle_add_partitions(struct kafka_call *call) {
        const struct transaction_message *q = call->body;

        for (struct added_topic *t = q->topics; t < q->topics + q->n_topics; t++) {
                t->partitions = kafka_new(call, struct added_partition, t->n_indexes);
                if (!t->partitions)
                        return -ENOMEM;
                for (; t->n_partitions < t->n_indexes; t->n_partitions++)
                        t->partitions[t->n_partitions].index = t->indexes[t->n_partitions];
        }
        return begin(call, check_topics);
}

/* ---- AddOffsetsToTxn ---- */

KAFKA_SCHEMA_OF(offsets_request,
                transaction_message,
                KAFKA_FIELD(id),
                KAFKA_FIELD(producer_id),
                KAFKA_FIELD(epoch),
                KAFKA_FIELD(group))
KAFKA_SCHEMA_OF(offsets_response, transaction_message, KAFKA_THROTTLE(), KAFKA_FIELD(error))

/* It only begins the transaction. The shards of the offsets join when they receive them. */
static int add_offsets(struct kafka_call *call) {
        const struct transaction_message *q = call->body;
        const enum kafka_error error = kafka_group_denial(call, q->group);

        return error ? respond_error(call, error) : submit(call, OP(ADD), /* ids= */ NULL, 0);
}

static int handle_add_offsets(struct kafka_call *call) {
        return begin(call, add_offsets);
}

/* ---- EndTxn ---- */

KAFKA_SCHEMA_OF(end_request,
                transaction_message,
                KAFKA_FIELD(id),
                KAFKA_FIELD(producer_id),
                KAFKA_FIELD(epoch),
                KAFKA_FIELD(is_commit))
KAFKA_SCHEMA_OF(end_response,
                transaction_message,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(error),
                KAFKA_FIELD(producer_id, .since = END_VERSION_RAISES_EPOCH),
                KAFKA_FIELD(epoch, .since = END_VERSION_RAISES_EPOCH))

static int end(struct kafka_call *call) {
        const struct transaction_message *q = call->body;

        return submit(call, q->is_commit ? OP(COMMIT) : OP(ABORT), /* ids= */ NULL, 0);
}

static int handle_end(struct kafka_call *call) {
        return begin(call, end);
}

const struct kafka_api kafka_transaction_apis[] = {
        { .wire = { "InitProducerId",
                    KEY_INIT,
                    0,
                    5,
                    2,
                    init_request_schema,
                    init_response_schema },
          .handle = handle_init },
        { .wire = { "AddPartitionsToTxn", 24, 0, 3, 3, add_request_schema, add_response_schema },
          .handle = handle_add_partitions },
        { .wire = { "AddOffsetsToTxn",
                    25,
                    0,
                    4,
                    3,
                    offsets_request_schema,
                    offsets_response_schema },
          .handle = handle_add_offsets },
        { .wire = { "EndTxn", KEY_END, 0, 5, 3, end_request_schema, end_response_schema },
          .handle = handle_end },
        {},
};

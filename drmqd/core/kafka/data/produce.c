/* SPDX-License-Identifier: Apache-2.0 */
/* Produce. The batches stay where they were received. Every setting of acks waits
 * for the commit; with acks=0 that only serves to close the connection after an error, which makes
 * the client refresh its metadata. */
#include "base/crc32c.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/data/rejections.h"
#include "drmqd/core/kafka/transactions.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/record-rules.h"
#include "drmqd/core/transactions/transactions.h"
#include "kafka/oversize.h"

/* Earlier versions carry message formats 0 and 1. They are offered all the same, because librdkafka
 * would otherwise silently stop compressing. */
#define VERSION_FIRST_SERVED 3
/* From this version on, a batch adds its partition to the transaction (KIP-890). */
#define VERSION_ADDS_PARTITIONS 12

struct partition_data {
        int32_t index;
        struct kafka_bytes records;
};
KAFKA_SCHEMA(partition_data, KAFKA_FIELD(index), KAFKA_FIELD(records))

struct topic_data {
        const char *name;
        struct kafka_uuid id;
        struct partition_data *partitions;
        size_t n_partitions;
};
KAFKA_SCHEMA(topic_data,
             KAFKA_FIELD(name, .before = 13),
             KAFKA_FIELD(id, .since = 13),
             KAFKA_STRUCTS(partitions, partition_data))

struct produce_request {
        const char *transactional_id;
        int16_t acks;
        int32_t timeout_ms;
        struct topic_data *topics;
        size_t n_topics;
};
KAFKA_SCHEMA(produce_request,
             KAFKA_FIELD(transactional_id, .since = 3, .is_nullable = true),
             KAFKA_FIELD(acks),
             KAFKA_FIELD(timeout_ms),
             KAFKA_STRUCTS(topics, topic_data))

struct record_error {
        int32_t index;
        const char *message;
};
KAFKA_SCHEMA(record_error, KAFKA_FIELD(index), KAFKA_FIELD(message, .is_nullable = true))

struct partition_result {
        int32_t index;
        enum kafka_error error;
        int64_t base_offset;
        int64_t append_ms; /* -1: the messages keep their own time */
        int64_t first_offset;
        struct record_error *errors;
        size_t n_errors;
        const char *message;
        struct kafka_sequence sequence;
};
KAFKA_SCHEMA(partition_result,
             KAFKA_FIELD(index),
             KAFKA_FIELD(error),
             KAFKA_FIELD(base_offset),
             KAFKA_FIELD(append_ms, .since = 2),
             KAFKA_FIELD(first_offset, .since = 5),
             KAFKA_STRUCTS(errors, record_error, .since = 8),
             KAFKA_FIELD(message, .since = 8, .is_nullable = true))

struct topic_result {
        const char *name;
        struct kafka_uuid id;
        struct partition_result *partitions;
        size_t n_partitions;
};
KAFKA_SCHEMA(topic_result,
             KAFKA_FIELD(name, .before = 13),
             KAFKA_FIELD(id, .since = 13),
             KAFKA_STRUCTS(partitions, partition_result))

struct produce_response {
        struct topic_result *topics;
        size_t n_topics;
};
KAFKA_SCHEMA(produce_response, KAFKA_STRUCTS(topics, topic_result), KAFKA_THROTTLE(.since = 1))

struct produce {
        struct produce_response response; /* a partition without an error has a row in the reply */
        const struct kafka_reply *reply;
        Drmq__Proto__ProducerTransaction transaction; /* the id is NULL outside a transaction */
};

/* Whether the producer has built the batch with an impossible number of records. The checksum is computed
 * only then, to tell that from corruption on the way, after which a retry can succeed. */
static bool has_wrong_count(const struct batch_view *v) {
        if (v->n_records > 0 && v->last_offset_delta == v->n_records - 1 &&
            v->size > BATCH_HEADER_BYTES &&
            (batch_codec(v) != CODEC_NONE ||
             (size_t) v->n_records <= (v->size - BATCH_HEADER_BYTES) / RECORD_BYTES_MIN))
                return false;
        return crc32c(0, v->data + BATCH_CHECKED_FROM, v->size - BATCH_CHECKED_FROM) == v->crc;
}

/* Rejects what the native request would not tell apart from a corrupt batch. As in Kafka, the size limit of
 * the topic applies to the whole batch. */
static void check_partition(const struct kafka_call *call,
                            const struct topic *t,
                            const struct kafka_bytes *records,
                            struct partition_result *result) {
        const uint64_t max_bytes = t ? t->policy.policy.values[POLICY_MESSAGE_BYTES] : 0;
        const size_t magic = offsetof(struct batch_header, magic);
        const struct produce_request *q = call->body;
        struct batch_view v;

        if (q->acks < -1 || q->acks > 1)
                result->error = KAFKA_INVALID_REQUIRED_ACKS;
        else if (call->has_cuts && records->size == 1 && records->data[0] == KAFKA_CUT_NO_ROOM) {
                result->error = KAFKA_NOT_LEADER_OR_FOLLOWER; /* every client retries */
                result->message = "The request is larger than 16 MiB. Send this batch again";
        } else if (call->has_cuts && records->size == 1) {
                result->error = KAFKA_MESSAGE_TOO_LARGE;
                result->message = "The batch is larger than the limit of 16 MiB";
        } else if (call->header.version < VERSION_FIRST_SERVED ||
                   (records->size > magic && records->data[magic] < BATCH_MAGIC)) {
                result->error = KAFKA_UNSUPPORTED_FOR_MESSAGE_FORMAT;
                result->message = "DRMQ accepts only message format 2 (Kafka 0.11 and later)";
        } else if (records->size > magic && records->data[magic] > BATCH_MAGIC) {
                result->error = KAFKA_CORRUPT_MESSAGE;
                result->message = "The message format is unknown";
        } else if (batch_view_init(records->data, records->size, &v) != 0) {
                result->error = KAFKA_INVALID_RECORD;
                result->message = "Send exactly one complete record batch per partition";
        } else if (has_wrong_count(&v)) {
                result->error = KAFKA_INVALID_RECORD;
                result->message =
                        "The batch does not have the number of records that its header gives";
        } else if (max_bytes > 0 && records->size > max_bytes && result->error == KAFKA_NONE) {
                result->error = KAFKA_MESSAGE_TOO_LARGE;
                result->message = "The batch is larger than the topic's max.message.bytes";
        }
}

static struct kafka_sequence sequence_of(uint32_t topic_hash, const struct partition_data *data) {
        struct batch_view v;

        if (batch_view_init(data->records.data, data->records.size, &v) != 0 ||
            !batch_has_producer(&v))
                return (struct kafka_sequence){ .producer_id = -1 };
        return (struct kafka_sequence){
                topic_hash, data->index, v.producer_id, v.producer_epoch, v.base_sequence,
        };
}

static void note_result(const struct kafka_call *call, struct partition_result *result) {
        const enum kafka_error error =
                kafka_rejections_apply(call->broker, &result->sequence, result->error);

        if (error != result->error)
                result->message = "An earlier batch was rejected. Send both again";
        result->error = error;
}

static enum kafka_error produce_error(const struct kafka_call *call, enum drmq_error error) {
        const struct produce *p = call->state;

        if (error == DRMQ_ERROR_TIMED_OUT)
                return KAFKA_REQUEST_TIMED_OUT;
        /* As in Kafka. Producers do not retry a batch after the errors of a coordinator. */
        if (error == DRMQ_ERROR_TRANSACTION_BUSY || error == DRMQ_ERROR_NO_COORDINATOR)
                return KAFKA_NOT_ENOUGH_REPLICAS;
        return (p->transaction.id ? kafka_admission_error(call, error) : KAFKA_NONE)
                       ?: kafka_partition_error(error);
}

static void fill_result(const struct kafka_call *call,
                        const struct kafka_reply *reply,
                        const struct produce_result *row,
                        struct partition_result *result) {
        const enum drmq_error error = row ? le32_get(row->error) : reply->error;
        const struct produce *p = call->state;
        uint64_t first, next;
        struct shard *s;

        /* After this error a client aborts and raises its epoch. The usual one is fatal in librdkafka. */
        if (row && error == DRMQ_ERROR_OUT_OF_SEQUENCE && p->transaction.id &&
            broker_route(call->broker, le64_get(row->partition_id), &s) == DRMQ_ERROR_NONE &&
            transaction_sequence_is_spent(
                    s, &p->transaction, le64_get(row->partition_id), result->sequence.number)) {
                result->error = KAFKA_UNKNOWN_PRODUCER_ID;
                result->message =
                        "An earlier transaction has used this sequence number. Abort, and try again";
                return;
        }

        result->error = produce_error(call, error);
        if (!row || result->error != KAFKA_NONE) {
                result->message = row ? drmq_error_text(error) : reply->error_text;
                return;
        }
        result->base_offset = (int64_t) le64_get(row->base_offset);
        result->first_offset =
                partition_bounds(call->broker, le64_get(row->partition_id), &first, &next) ==
                                DRMQ_ERROR_NONE
                        ? (int64_t) first
                        : -1;
        if (topic_policy_of(call->broker, le64_get(row->partition_id))->values[POLICY_TIMESTAMPS] ==
            TIMESTAMPS_APPEND)
                result->append_ms = (int64_t) le64_get(row->append_time_ms);
}

/* Names the records that have made the batch of @row fail (KIP-467). Return: 0; -ENOMEM. */
static int name_bad_records(struct kafka_call *call,
                            const struct kafka_reply *reply,
                            const struct produce_result *row,
                            struct partition_result *result) {
        const Drmq__Proto__ProduceResponse *native = reply->message;
        const struct bad_record *all = (const void *) native->bad_records.data;
        const size_t n_all = native->bad_records.len / sizeof(*all);
        const size_t number = (size_t) (row - (const struct produce_result *) reply->table);
        size_t first = 0, n = 0;

        if (le32_get(row->error) != DRMQ_ERROR_KEY_REQUIRED &&
            le32_get(row->error) != DRMQ_ERROR_BAD_TIMESTAMP)
                return 0;
        while (first < n_all && le32_get(all[first].row) != number)
                first++;
        while (first + n < n_all && le32_get(all[first + n].row) == number)
                n++;
        result->errors = kafka_new(call, struct record_error, n);
        if (!result->errors)
                return -ENOMEM;
        for (size_t i = first; i < first + n; i++)
                result->errors[result->n_errors++] = (struct record_error){
                        .index = (int32_t) le32_get(all[i].index),
                        .message = drmq_error_text(le32_get(all[i].error)),
                };
        return 0;
}

static int respond(struct kafka_call *call) {
        const struct produce_request *q = call->body;
        const struct produce *p = call->state;
        const struct produce_result *row = p->reply ? p->reply->table : NULL;
        bool has_error = false;

        for (size_t i = 0; i < p->response.n_topics; i++)
                for (size_t k = 0; k < p->response.topics[i].n_partitions; k++) {
                        struct partition_result *result = p->response.topics[i].partitions + k;

                        if (p->reply && result->error == KAFKA_NONE) {
                                fill_result(call, p->reply, row, result);
                                if (row && name_bad_records(call, p->reply, row++, result) < 0)
                                        return -ENOMEM;
                        }
                        if (result->error != KAFKA_TOPIC_AUTHORIZATION_FAILED &&
                            result->error != KAFKA_TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
                                note_result(call, result);
                        has_error = has_error || result->error != KAFKA_NONE;
                }
        if (q->acks != 0)
                return kafka_respond(call, &p->response);
        return has_error ? -ECANCELED : kafka_respond(call, /* response= */ NULL);
}

/* The first transactional batch names the producer. The native request rejects batches that differ. */
static void find_transaction(const struct kafka_call *call, Drmq__Proto__ProducerTransaction *ret) {
        const struct produce_request *q = call->body;
        struct batch_view v;

        for (size_t i = 0; q->transactional_id && i < q->n_topics; i++)
                for (size_t k = 0; k < q->topics[i].n_partitions; k++) {
                        const struct kafka_bytes *records = &q->topics[i].partitions[k].records;

                        if (batch_view_init(records->data, records->size, &v) != 0 ||
                            !batch_is_transactional(&v))
                                continue;
                        drmq__proto__producer_transaction__init(ret);
                        ret->id = (char *) q->transactional_id;
                        ret->producer_id = v.producer_id;
                        ret->epoch = v.producer_epoch;
                        ret->may_begin = call->header.version >= VERSION_ADDS_PARTITIONS;
                        return;
                }
}

static int submit(struct kafka_call *call) {
        Drmq__Proto__ProduceRequest native = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        const struct produce_request *q = call->body;
        struct produce *p = kafka_new(call, struct produce, 1);
        struct topic_result *topics = kafka_new(call, struct topic_result, q->n_topics);
        enum kafka_error id_denial = KAFKA_NONE;
        struct produce_slice *rows;
        const uint8_t **batches;
        size_t n = 0;

        for (size_t i = 0; i < q->n_topics; i++)
                n += q->topics[i].n_partitions;
        if (n > ENTRY_SLICES_MAX)
                return -E2BIG;
        rows = kafka_new(call, struct produce_slice, n);
        batches = kafka_new(call, const uint8_t *, n);
        if (!p || !topics || !rows || !batches)
                return -ENOMEM;
        find_transaction(call, &p->transaction);
        if (p->transaction.id)
                id_denial = kafka_transaction_denial(call, p->transaction.id);

        n = 0;
        for (size_t i = 0; i < q->n_topics; i++) {
                const struct topic_data *from = q->topics + i;
                const struct topic *t = kafka_find_topic(call, from->name, &from->id);
                const enum kafka_error denial =
                        id_denial ?: kafka_topic_denial(call, from->name, &from->id);
                const uint32_t topic_hash = crc32c(
                        crc32c(0, &from->id, sizeof(from->id)), from->name, strlen(from->name));
                const char *why =
                        denial && !id_denial
                                ? kafka_topic_denial_text(
                                          call, call->header.version < 13 ? from->name : NULL)
                                : NULL;

                topics[i] = (struct topic_result){
                        .name = from->name,
                        .id = from->id,
                        .partitions = kafka_new(call, struct partition_result, from->n_partitions),
                        .n_partitions = from->n_partitions,
                };
                if (!topics[i].partitions)
                        return -ENOMEM;
                for (size_t k = 0; k < from->n_partitions; k++) {
                        const struct partition_data *data = from->partitions + k;
                        const uint64_t id = kafka_partition_id(t, data->index);
                        struct partition_result *result = topics[i].partitions + k;

                        *result = (struct partition_result){
                                .index = data->index,
                                .error = denial
                                                 ?: id == 0 ? kafka_not_found(t, &from->id)
                                                            : KAFKA_NONE,
                                .message = why,
                                .base_offset = -1,
                                .append_ms = -1,
                                .first_offset = -1,
                                .sequence = sequence_of(topic_hash, data),
                        };
                        if (!denial)
                                check_partition(call, t, &data->records, result);
                        if (result->error != KAFKA_NONE)
                                continue;
                        batches[n] = data->records.data;
                        rows[n++] = (struct produce_slice){
                                .partition_id = le64_of(id),
                                .batch_bytes = le32_of((uint32_t) data->records.size),
                        };
                }
        }

        p->response = (struct produce_response){ topics, q->n_topics };
        call->state = p;
        call->may_overlap = true;
        native.transaction = p->transaction.id ? &p->transaction : NULL;
        /* A producer with an epoch for each transaction always begins with sequence number 0. */
        native.has_dated_ids = !p->transaction.may_begin;
        if (n > 0)
                p->reply = kafka_ask(call,
                                     &(struct kafka_ask){
                                             .type = FRAME_PRODUCE,
                                             .message = &native,
                                             .table = rows,
                                             .table_bytes = n * sizeof(rows[0]),
                                             .batches = batches,
                                     });
        return kafka_then(call,
                          respond,
                          q->acks != 0 && q->timeout_ms > 0 ? (usec_t) q->timeout_ms * USEC_PER_MSEC
                                                            : USEC_INFINITY);
}

static int handle_kafka_produce(struct kafka_call *call) {
        const struct produce_request *q = call->body;

        if (q->transactional_id && q->transactional_id[0] &&
            !kafka_may_use_transaction(call, q->transactional_id))
                return kafka_refresh_then(call, submit);
        for (size_t i = 0; i < q->n_topics; i++) {
                const struct topic *t = kafka_find_topic(call, q->topics[i].name, &q->topics[i].id);

                if (t && !kafka_may_use_topic(call, t->name))
                        return kafka_refresh_then(call, submit); /* the rule may be new */
                for (size_t k = 0; k < q->topics[i].n_partitions; k++)
                        if (kafka_partition_id(t, q->topics[i].partitions[k].index) == 0)
                                return kafka_refresh_then(call, submit);
        }
        return submit(call);
}

const struct kafka_api kafka_produce_apis[] = {
        { .wire = { "Produce", 0, 0, 13, 9, produce_request_schema, produce_response_schema },
          .handle = handle_kafka_produce,
          .overlaps = true },
        {},
};

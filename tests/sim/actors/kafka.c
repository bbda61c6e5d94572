/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/kafka.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/crc32c.h"
#include "base/text/parse.h"
#include "batch/builder.h"
#include "kafka/codec.h"
#include "tests/sim/world/image.h"
#include "tests/sim/world/server.h"

#define TOPIC "topic-0"
#define BATCHES_MAX 4u
#define BATCH_MESSAGES 2u
#define ROUND_MAX (BATCHES_MAX + 3u)
#define ROUND_USEC (5 * USEC_PER_SEC)
/* If the brokers' time can have moved this far, they may have forgotten the producer. */
#define FORGETTING_MS (INT64_C(23) * 60 * 60 * 1000)

/* One struct serves as every message and as every element in it. Each schema picks its members. */
struct part {
        const char *name;
        enum kafka_error error;
        int32_t index, leader;
        int64_t offset, time_ms, id;
        struct kafka_records records;
        struct part *parts, *nodes;
        size_t n_parts, n_nodes;
};

#define I8(v) KAFKA_FIXED(KAFKA_INT8, v)
#define I16(v) KAFKA_FIXED(KAFKA_INT16, v)
#define I32(v) KAFKA_FIXED(KAFKA_INT32, v)
#define I64(v) KAFKA_FIXED(KAFKA_INT64, v)
#define LIST KAFKA_FIXED(KAFKA_INT32, 0, .is_array = true)
#define TEXT KAFKA_FIXED(KAFKA_STRING, 0, .is_nullable = true)
#define F KAFKA_FIELD
#define PART(n, ...) KAFKA_SCHEMA_OF(n, part, __VA_ARGS__)
/* Defines N_topic, which lists partitions with these fields. */
#define TOPIC_OF(n, ...)                                                                           \
        PART(n##_partition, __VA_ARGS__)                                                           \
        PART(n##_topic, F(name), KAFKA_STRUCTS(parts, n##_partition))

/* clang-format off */
PART(topic_name, F(name))
PART(metadata_request, KAFKA_STRUCTS(parts, topic_name), I8(1), I8(0), I8(0))
PART(node, F(index), F(name), I32(0), TEXT)
PART(leader, F(error), F(index), F(leader), I32(0), LIST, LIST, LIST)
PART(leaders, F(error), F(name), I8(0), KAFKA_STRUCTS(parts, leader), I32(0))
PART(metadata_response, I32(0), KAFKA_STRUCTS(nodes, node), TEXT, I32(0), KAFKA_STRUCTS(parts, leaders), I32(0))
PART(init_request, TEXT, I32(0))
PART(init_response, I32(0), F(error), F(id), I16(0))
TOPIC_OF(data, F(index), F(records))
PART(produce_request, TEXT, I16(-1), I32(2000), KAFKA_STRUCTS(parts, data_topic))
TOPIC_OF(stored, F(index), F(error), F(offset), I64(0), I64(0), LIST, TEXT)
PART(produce_response, KAFKA_STRUCTS(parts, stored_topic), I32(0))
TOPIC_OF(wanted, F(index), I32(-1), F(offset), I32(-1), I64(-1), I32(100000))
PART(fetch_request, I32(-1), I32(100), F(index), I32(1000000), I8(0), I32(0), I32(-1),
     KAFKA_STRUCTS(parts, wanted_topic), LIST, TEXT)
TOPIC_OF(fetched, F(index), F(error), F(offset), I64(0), I64(0), LIST, I32(0), F(records))
PART(fetch_response, I32(0), F(error), I32(0), KAFKA_STRUCTS(parts, fetched_topic))
TOPIC_OF(query, F(index), I32(-1), F(time_ms))
PART(offsets_request, I32(-1), I8(0), KAFKA_STRUCTS(parts, query_topic))
TOPIC_OF(found, F(index), F(error), F(time_ms), F(offset), I32(0))
PART(offsets_response, I32(0), KAFKA_STRUCTS(parts, found_topic))
/* clang-format on */

/* Each in its first flexible version. */
static const struct kafka_wire
        metadata = { "Metadata", 3, 9, 9, 9, metadata_request_schema, metadata_response_schema },
        init = { "InitProducerId", 22, 2, 2, 2, init_request_schema, init_response_schema },
        produce = { "Produce", 0, 9, 9, 9, produce_request_schema, produce_response_schema },
        fetch = { "Fetch", 1, 12, 12, 12, fetch_request_schema, fetch_response_schema },
        offsets = { "ListOffsets", 2, 6, 6, 6, offsets_request_schema, offsets_response_schema };

struct batch {
        struct slice bytes;
        uint64_t first_message;
        int64_t time_ms;
};

struct sim_kafka {
        struct sim_clients *all;
        struct random random;
        struct sim_process *process;
        struct io *io;
        struct io_timer timer;

        struct io_stream *stream;
        struct frame_reader in;
        struct frame_queue out;
        unsigned node; /* to connect to; 0: any */
        bool is_at_leader;
        int32_t partition; /* -1 until the topic is known */

        struct sent {
                const struct kafka_wire *wire;
                int32_t correlation;
                int64_t time_ms;      /* of an offset query */
                int64_t known_offset; /* acknowledged_offset when it was sent */
        } requests[ROUND_MAX];
        unsigned n_requests, n_responses;
        int32_t correlation;
        bool has_failed; /* a request of this round */

        unsigned producer;
        int64_t producer_id; /* -1: none yet */
        int32_t sequence;
        bool is_known; /* a batch with this id was acknowledged */
        struct batch batches[BATCHES_MAX];
        unsigned n_batches;
        int64_t acknowledged_offset, acknowledged_ms; /* of the last message; -1: none */

        int64_t next_offset; /* -1: ask for the first */
        bool is_stopping;
        bool has_sent_last;
};

#define VIOLATION(k, ...) sim_violation((k)->all->verdict, "kafka", __VA_ARGS__)

static void set_timer(struct sim_kafka *k, usec_t usec) {
        if (io_timer_set(k->io, &k->timer, io_now(k->io) + usec) < 0)
                abort();
}

static void disconnect(struct sim_kafka *k) {
        k->stream = io_stream_close(k->stream);
        frame_reader_done(&k->in);
        frame_queue_done(&k->out);
        k->n_requests = k->n_responses = 0;
        k->is_at_leader = false;
}

static void
send_request(struct sim_kafka *k, const struct kafka_wire *wire, struct part partition) {
        struct part topic = { .name = TOPIC, .parts = &partition, .n_parts = 1 };
        const struct part body = {
                .index = random_chance(&k->random, 1, 2) ? 1 : 2000, /* min_bytes of a fetch */
                .parts = &topic,
                .n_parts = 1,
        };
        const struct kafka_header header = {
                wire->key, wire->max_version, ++k->correlation, "sim", 0
        };
        _cleanup_(kafka_message_done) struct kafka_message m = {};

        partition.index = k->partition;
        if (kafka_encode_request(wire, &header, &body, &m) < 0 ||
            frame_queue_slices(&k->out, m.slices, m.n_slices) < 0)
                abort();
        k->requests[k->n_requests++] =
                (struct sent){ wire, k->correlation, partition.time_ms, k->acknowledged_offset };
}

static void add_batch(struct sim_kafka *k) {
        struct batch *batch = k->batches + k->n_batches++;
        const struct batch_seal seal = {
                .codec = (enum codec) random_below(&k->random, _CODEC_MAX),
                .level = CODEC_LEVEL_DEFAULT,
                .producer_id = k->producer_id,
                .base_sequence = k->sequence,
        };
        struct builder builder;
        uint8_t value[200];

        builder_init(&builder, 4096, 4096);
        batch->time_ms = io_wall_ms(k->io);
        for (unsigned i = 0; i < BATCH_MESSAGES; i++) {
                const size_t size = random_between(&k->random, SIM_VALUE_BYTES_MIN, sizeof(value));

                batch->first_message =
                        sim_messages_make(k->all->messages, k->producer, 0, false, size, value) - i;
                /* A long key makes the batch worth compressing. */
                if (builder_append(
                            &builder, (uint8_t[200]){}, 200, value, size, NULL, 0, batch->time_ms) <
                    0)
                        abort();
        }
        if (builder_seal(&builder, &seal, &batch->bytes) < 0)
                abort();
        builder_done(&builder);
        k->sequence += BATCH_MESSAGES;

        /* Without a maximum timestamp, a compressed batch takes the path through a job. */
        if (random_chance(&k->random, 1, 3)) {
                uint8_t *p = (uint8_t *) batch->bytes.data;
                struct batch_header *h = (struct batch_header *) p;

                h->max_timestamp_ms = be64_of(UINT64_MAX);
                h->crc = be32_of(
                        crc32c(0, p + BATCH_CHECKED_FROM, batch->bytes.size - BATCH_CHECKED_FROM));
        }
}

static bool may_be_forgotten(const struct sim_kafka *k) {
        return k->all->latest_append_ms - io_wall_ms(k->io) > FORGETTING_MS;
}

/* Gives up the unacknowledged batches, and becomes another producer. */
static void give_up(struct sim_kafka *k) {
        for (; k->n_batches > 0; k->n_batches--) {
                struct batch *batch = k->batches + k->n_batches - 1;

                for (unsigned i = 0; i < BATCH_MESSAGES; i++)
                        sim_messages_on_failed(k->all->messages, batch->first_message + i);
                slice_done(&batch->bytes);
        }
        k->producer_id = -1;
        k->is_known = k->has_sent_last = false;
}

static void send_round(struct sim_kafka *k) {
        if (k->n_batches > 0 && may_be_forgotten(k))
                give_up(k); /* a retry could be stored twice, as in Kafka */
        if (!k->is_at_leader || k->producer_id < 0) {
                send_request(k, k->is_at_leader ? &init : &metadata, (struct part){});
                return;
        }

        for (uint64_t n = random_between(&k->random, 1, 2);
             n > 0 && !k->has_sent_last && k->n_batches < (k->is_known ? BATCHES_MAX : 1);
             n--) {
                add_batch(k);
                k->has_sent_last = k->is_stopping;
        }
        for (unsigned i = 0; i < k->n_batches; i++)
                send_request(k, &produce, (struct part){ .records = { &k->batches[i].bytes, 1 } });
        if (k->next_offset >= 0)
                send_request(k, &fetch, (struct part){ .offset = k->next_offset });
        send_request(k, &offsets, (struct part){ .time_ms = k->next_offset < 0 ? -2 : -1 });
        if (k->acknowledged_offset >= 0 && random_chance(&k->random, 1, 20))
                send_request(k, &offsets, (struct part){ .time_ms = k->acknowledged_ms });
}

static void on_metadata(struct sim_kafka *k, const struct part *response) {
        const struct part *topic = response->parts;
        bool is_listed = false;
        int32_t leader;

        if (topic->error != KAFKA_NONE) {
                if (topic->error != KAFKA_LEADER_NOT_AVAILABLE)
                        VIOLATION(k, "Metadata has error %d", topic->error);
                k->has_failed = true;
                return;
        }
        if (k->partition < 0)
                k->partition = (int32_t) random_below(&k->random, topic->n_parts);

        leader = topic->parts[k->partition].leader;
        for (size_t i = 0; i < response->n_nodes; i++)
                is_listed = is_listed || response->nodes[i].index == leader;
        if (leader >= 0 && !is_listed)
                VIOLATION(k, "leader %d is not among the nodes", leader);
        k->is_at_leader = leader == (int32_t) k->node;
        if (!k->is_at_leader) {
                k->node = 0;
                for (size_t i = 0; i < response->n_nodes; i++)
                        if (response->nodes[i].index == leader)
                                k->node = (unsigned) strtoul(
                                        response->nodes[i].name + strlen("node"), NULL, 10);
                disconnect(k);
        }
}

static void on_produced(struct sim_kafka *k, const struct part *p) {
        struct batch *batch = k->batches;

        /* After a failure the later batches are sent again, whatever became of them. */
        if (k->has_failed)
                return;
        for (unsigned i = 0; i < BATCH_MESSAGES; i++)
                sim_messages_on_acknowledged(k->all->messages,
                                             batch->first_message + i,
                                             0,
                                             (unsigned) k->partition,
                                             (uint64_t) p->offset + i);
        k->acknowledged_offset = p->offset + BATCH_MESSAGES - 1;
        k->acknowledged_ms = batch->time_ms;
        k->is_known = true;
        sim_count(sim_world_trace(k->all->world), SIM_COUNT_KAFKA_BATCHES);
        sim_cluster_check_on_acknowledged(
                k->all->check, 0, (unsigned) k->partition, (uint64_t) k->acknowledged_offset);
        slice_done(&batch->bytes);
        memmove(batch, batch + 1, --k->n_batches * sizeof(*batch));
}

/* Only what can expire, or what retention has deleted, may be left out. */
static void advance_to(struct sim_kafka *k, int64_t offset) {
        uint64_t number;

        for (; k->next_offset < offset; k->next_offset++)
                if (!k->all->has_retention &&
                    sim_messages_at(k->all->messages,
                                    0,
                                    (unsigned) k->partition,
                                    (uint64_t) k->next_offset,
                                    &number) &&
                    sim_messages_times(k->all->messages, number).expires_at_ms == 0)
                        VIOLATION(k, "a fetch left out offset %" PRId64, k->next_offset);
}

static void on_fetched(struct sim_kafka *k, const struct part *p) {
        struct slice rest = p->records.n > 0 ? p->records.slices[0] : (struct slice){};
        struct batch_view v;

        for (; rest.size > 0; rest.data += v.size, rest.size -= v.size) {
                _cleanup_(batch_iterator_done) struct batch_iterator it = {};
                struct record r;

                if (batch_view_init(rest.data, rest.size, &v) < 0 || batch_verify(&v) < 0 ||
                    batch_next_offset(&v) > p->offset ||
                    batch_iterator_init(&it, &v, NULL, BATCH_UNPACKED_BYTES_MAX) < 0) {
                        VIOLATION(k, "a batch is corrupt or lies above the high watermark");
                        return;
                }
                while (!batch_is_control(&v) && batch_iterator_next(&it, &r) > 0)
                        if (r.offset >= k->next_offset) {
                                advance_to(k, r.offset);
                                sim_messages_on_read(k->all->messages,
                                                     0,
                                                     (unsigned) k->partition,
                                                     (uint64_t) k->next_offset++,
                                                     r.value,
                                                     r.value_size);
                        }
                advance_to(k, batch_next_offset(&v));
        }
}

static void on_offset(struct sim_kafka *k, const struct sent *q, const struct part *p) {
        if (q->time_ms == -2)
                k->next_offset = p->offset;
        else if (q->time_ms == -1 ? p->offset <= q->known_offset
                                  : !k->all->has_retention && (p->offset > q->known_offset ||
                                                               p->time_ms < q->time_ms))
                VIOLATION(k,
                          "time %" PRId64 " has offset %" PRId64 ", although %" PRId64
                          " was acknowledged",
                          q->time_ms,
                          p->offset,
                          q->known_offset);
}

static void on_error(struct sim_kafka *k, const struct sent *q, enum kafka_error error) {
        const bool is_retriable =
                error == KAFKA_NOT_LEADER_OR_FOLLOWER || error == KAFKA_REQUEST_TIMED_OUT ||
                error == KAFKA_STORAGE_ERROR || error == KAFKA_UNKNOWN_TOPIC_OR_PARTITION;

        if (error == KAFKA_OFFSET_OUT_OF_RANGE && k->all->has_retention)
                k->next_offset = -1;
        else if (!is_retriable && !(error == KAFKA_OUT_OF_ORDER_SEQUENCE_NUMBER &&
                                    (k->has_failed || may_be_forgotten(k))))
                VIOLATION(k, "%s has error %d", q->wire->name, error);
        k->has_failed = true;
}

static void on_response(struct sim_kafka *k, struct slice message) {
        _cleanup_(arena_done) struct arena arena = { .limit_bytes =
                                                             kafka_decode_limit(message.size) };
        const struct sent *q = k->requests + k->n_responses;
        struct kafka_header header = {};
        const struct part *response, *p;

        if (k->n_responses++ < k->n_requests)
                header.version = q->wire->max_version;
        sim_checked(k->all->verdict, "kafka");
        if (header.version == 0 ||
            kafka_decode_response(q->wire,
                                  (struct kafka_bytes){ message.data, message.size },
                                  &arena,
                                  &header,
                                  (void **) &response) < 0 ||
            header.correlation != q->correlation) {
                VIOLATION(k, "a response is malformed or out of order");
                disconnect(k);
                return;
        }
        if (q->wire == &metadata) {
                on_metadata(k, response);
                return;
        }
        if (q->wire == &init) {
                k->producer_id = response->id;
                k->producer = k->all->next_producer++;
                k->sequence = 0;
                return;
        }

        p = response->parts->parts;
        sim_trace(sim_world_trace(k->all->world),
                  "kafka: %s: error %d, offset %" PRId64,
                  q->wire->name,
                  p->error,
                  p->offset);
        if (p->error != KAFKA_NONE)
                on_error(k, q, p->error);
        else if (q->wire == &produce)
                on_produced(k, p);
        else if (q->wire == &fetch)
                on_fetched(k, p);
        else
                on_offset(k, q, p);
}

/* Returns false if the connection has ended. */
static bool transfer(struct sim_kafka *k, unsigned events) {
        struct iovec iov[32];
        struct slice message;
        size_t n_space;
        ssize_t n = 0;
        uint8_t *p;

        if (events & IO_STREAM_WRITABLE && k->out.n_bytes > 0)
                n = io_stream_writev(
                        k->stream, iov, frame_queue_iovec(&k->out, iov, ELEMENTSOF(iov)));
        if (n < 0 && n != -EAGAIN)
                return false;
        frame_queue_consume(&k->out, (size_t) MAX(n, (ssize_t) 0));
        if (!(events & IO_STREAM_READABLE))
                return true;

        if (frame_reader_space(&k->in, &p, &n_space) < 0)
                abort();
        n = io_stream_read(k->stream, p, n_space);
        if (n <= 0)
                return n == -EAGAIN;
        frame_reader_commit(&k->in, (size_t) n);
        while (k->stream && frame_reader_next_message(&k->in, &message) > 0) {
                on_response(k, message);
                slice_done(&message);
        }
        return true;
}

static void on_stream(struct io_stream *stream, unsigned events, void *userdata) {
        struct sim_kafka *k = userdata;

        (void) stream;
        if (!transfer(k, events) ||
            (k->has_failed && k->stream && k->n_responses == k->n_requests)) {
                disconnect(k);
                k->node = 0;
        }
        if (k->stream)
                io_stream_want(k->stream,
                               IO_STREAM_READABLE | (k->out.n_bytes > 0 ? IO_STREAM_WRITABLE : 0));
        if (k->n_responses == k->n_requests) {
                k->n_requests = k->n_responses = 0;
                set_timer(k, random_between(&k->random, 1, k->is_stopping ? 10000 : 300000));
        }
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct sim_kafka *k = userdata;
        char host[16];

        (void) t;
        set_timer(k, ROUND_USEC);
        if (k->n_requests > 0) {
                disconnect(k);
                k->node = 0;
        }
        if (!k->stream) {
                k->node = k->node ?: (unsigned) random_between(&k->random, 1, k->all->n_servers);
                (void) snprintf(host, sizeof(host), "node%u", k->node);
                if (io_connect(k->io,
                               &(struct address){ .host = host, .port = SIM_SERVER_PORT },
                               on_stream,
                               k,
                               &k->stream) < 0)
                        return;
        }
        k->has_failed = false;
        send_round(k);
        io_stream_want(k->stream, IO_STREAM_READABLE | IO_STREAM_WRITABLE);
}

struct sim_kafka *sim_kafka_start(struct sim_clients *all, uint64_t seed) {
        struct sim_kafka *k = must(malloc(sizeof(*k)));

        *k = (struct sim_kafka){
                .all = all,
                .timer = { .on_timer = on_timer, .userdata = k },
                .partition = -1,
                .producer_id = -1,
                .acknowledged_offset = -1,
        };
        random_init(&k->random, seed);
        frame_reader_init(&k->in, FRAME_BYTES_MAX, 16384);
        frame_reader_set_framing(&k->in, kafka_message_length);
        frame_queue_init(&k->out);
        (void) sim_process_new(all->world, "kafka", /* disk= */ NULL, NULL, NULL, &k->process);
        k->io = sim_process_io(k->process);
        set_timer(k, 1);
        return k;
}

void sim_kafka_stop(struct sim_kafka *k) {
        k->is_stopping = true;
}

bool sim_kafka_is_done(const struct sim_kafka *k) {
        return k->has_sent_last && k->n_batches == 0 && k->next_offset > k->acknowledged_offset;
}

struct sim_kafka *sim_kafka_free(struct sim_kafka *k) {
        if (!k)
                return NULL;

        sim_process_kill(k->process, /* is_silent= */ false);
        give_up(k);
        disconnect(k);
        sim_process_free(k->process);
        free(k);
        return NULL;
}

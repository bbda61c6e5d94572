/* SPDX-License-Identifier: Apache-2.0 */

/* Tests the request seam (conn/request.h) with a second protocol. Its request is a big-endian length
 * followed by a body that contains batches, and its response is "ok" or "no". */

#include "base/alloc.h"
#include "drmqd/core/front/dispatch.h"
#include "drmqd/core/front/native.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define N_BATCHES 2u
#define GAP_BYTES 13u
#define REQUEST_BYTES (UINT32_C(1) << 20)

static struct toy {
        struct broker_fixture fixture;
        struct broker_client native, client;
        uint64_t partition_id;

        /* The next request. The batches lie in reverse order, with other bytes around them. */
        Drmq__Proto__ProduceRequest message;
        struct produce_slice rows[N_BATCHES];
        uint32_t offsets[N_BATCHES];
        uint8_t bytes[REQUEST_BYTES];

        unsigned n_refs_added; /* to the receive buffer, by the dispatch */
        unsigned n_freed;
        enum drmq_error error;
        struct produce_result results[N_BATCHES];
} toy;

static struct slice copy_of(const void *p, size_t n) {
        _cleanup_(buf_unrefp) struct buf *b = buf_new(n);

        ASSERT_NOT_NULL(b);
        if (n > 0)
                memcpy(b->data, p, n);
        return slice_of(b, b->data, n);
}

static int toy_send(struct request *r,
                    uint16_t type,
                    const void *message,
                    const void *table,
                    size_t table_bytes,
                    const struct slice *body,
                    size_t n_body) {
        (void) body;
        ASSERT_EQ(n_body, 0);
        ASSERT_TRUE(r->front == &toy);

        if (type == FRAME_ERROR)
                toy.error = ((const Drmq__Proto__ErrorResponse *) message)->error->code;
        else {
                ASSERT_EQ(table_bytes, sizeof(toy.results));
                memcpy(toy.results, table, table_bytes);
        }
        ASSERT_OK(request_charge_answer(r, 2));
        return frame_queue_bytes(&r->conn->out, type == FRAME_ERROR ? "no" : "ok", 2);
}

static void toy_on_free(struct request *r) {
        ((struct toy *) r->front)->n_freed++;
}

static bool toy_matches(const uint8_t p[static CONN_MAGIC_BYTES]) {
        return p[0] == 0;
}

static size_t toy_length(const uint8_t p[static 4]) {
        return (size_t) p[0] << 24 | (size_t) p[1] << 16 | (size_t) p[2] << 8 | p[3];
}

static int toy_next(struct conn *c) {
        struct byte_writer w;
        struct slice received;
        struct request *r;
        struct frame f;
        unsigned n_refs;
        int k;

        if (!c->is_greeted) {
                frame_reader_set_framing(&c->in, toy_length);
                c->is_greeted = true;
        }
        k = frame_reader_next_message(&c->in, &received);
        if (k <= 0)
                return k;
        ASSERT_TRUE(received.buf == c->in.buf);

        byte_writer_init(&w, 0);
        ASSERT_OK(message_pack(&toy.message, &w));
        f = (struct frame){
                .header = copy_of(w.data, w.size),
                .table = copy_of(toy.rows, sizeof(toy.rows)),
                .body = received,
        };
        byte_writer_done(&w);

        ASSERT_OK(request_new(c, FRAME_PRODUCE, &f, toy_send, &r));
        r->front = &toy;
        r->on_free = toy_on_free;
        r->batch_offsets = new (uint32_t, N_BATCHES);
        ASSERT_NOT_NULL(r->batch_offsets);
        memcpy(r->batch_offsets, toy.offsets, sizeof(toy.offsets));
        n_refs = c->in.buf->n_refs;
        request_dispatch(r);
        toy.n_refs_added = c->in.buf->n_refs - n_refs;
        return 1;
}

static void toy_begin(void) {
        static const struct conn_protocol protocol = {
                .matches = toy_matches,
                .next = toy_next,
                .end = CONN_END_PROTOCOL,
        };
        static const struct conn_protocol *const protocols[] = { &protocol, &native_protocol };
        size_t pos;

        memset(&toy, 0, sizeof(toy));
        drmq__proto__produce_request__init(&toy.message);
        broker_fixture_init(&toy.fixture, 1);
        broker_fixture_start(&toy.fixture);
        toy.fixture.broker->protocols = protocols;
        broker_client_connect(&toy.native, &toy.fixture);
        toy.partition_id = broker_client_topic(&toy.native, "t", N_BATCHES);

        memset(toy.bytes, 0xee, sizeof(toy.bytes));
        memcpy(toy.bytes, (uint8_t[]){ 0, REQUEST_BYTES >> 16, 0, 0 }, 4);
        pos = sizeof(toy.bytes);
        for (unsigned i = 0; i < N_BATCHES; i++) {
                struct slice batch = broker_batch(-1, 0, 0, 3 + i, 20);

                pos -= batch.size + GAP_BYTES;
                memcpy(toy.bytes + pos, batch.data, batch.size);
                toy.offsets[i] = (uint32_t) pos;
                toy.rows[i].partition_id = le64_of(toy.partition_id + i);
                toy.rows[i].batch_bytes = le32_of((uint32_t) batch.size);
                slice_done(&batch);
        }
}

/* Sends the request and checks the bytes that come back. */
static void toy_call(const char *expected) {
        broker_client_dial(&toy.client, &toy.fixture);
        toy.client.is_raw = true;
        broker_client_bytes(&toy.client, toy.bytes, sizeof(toy.bytes));

        /* The request is charged while it is still arriving. */
        broker_client_hold(&toy.client, sizeof(toy.bytes) / 2);
        broker_fixture_run(&toy.fixture, USEC_PER_SEC);
        ASSERT_EQ(toy.fixture.broker->requests.used_bytes, sizeof(toy.bytes));
        broker_client_release(&toy.client);
        broker_fixture_run(&toy.fixture, USEC_PER_SEC);

        ASSERT_EQ(toy.client.n_raw, strlen(expected));
        if (toy.client.n_raw > 0)
                ASSERT_MEM(toy.client.raw, expected, toy.client.n_raw);
        ASSERT_EQ(toy.n_freed, 1);
        ASSERT_EQ(toy.fixture.broker->requests.used_bytes, 0);
}

static uint64_t n_stored(unsigned partition) {
        return broker_client_read(&toy.native, toy.partition_id + partition, 0);
}

static void toy_end(void) {
        broker_client_end(&toy.client);
        broker_client_end(&toy.native);
        broker_fixture_done(&toy.fixture);
}

TEST(scattered_batches_are_stored_without_a_copy) {
        uint64_t n_counted = 0;

        toy_begin();
        toy_call("ok");

        /* The proposal refers to the receive buffer. */
        ASSERT_GE(toy.n_refs_added, 1);
        for (unsigned i = 0; i < N_BATCHES; i++) {
                ASSERT_EQ(le32_get(toy.results[i].error), DRMQ_ERROR_NONE);
                ASSERT_EQ(n_stored(i), 3 + i);
        }
        MAP_FOREACH(&toy.fixture.broker->metrics.partitions, i)
                n_counted += CONTAINER_OF(i, struct partition_traffic, by_id)->traffic.n_produced;
        ASSERT_EQ(n_counted, 3 + 4);
        toy_end();
}

TEST(batch_outside_the_body_is_rejected) {
        static const uint32_t offsets[] = { REQUEST_BYTES - 6, REQUEST_BYTES + 1, UINT32_MAX };

        for (size_t i = 0; i < ELEMENTSOF(offsets); i++) {
                toy_begin();
                toy.offsets[1] = offsets[i];
                toy_call("no");
                ASSERT_EQ(toy.error, DRMQ_ERROR_MALFORMED);
                ASSERT_EQ(n_stored(0), 0);
                toy_end();
        }
}

TEST(protocol_state_is_released_without_a_response) {
        toy_begin();
        toy.message.acks = DRMQ__PROTO__ACKS__ACKS_NONE;
        toy_call("");
        ASSERT_EQ(n_stored(1), 4);
        toy_end();
}

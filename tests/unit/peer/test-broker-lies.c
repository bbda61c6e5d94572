/* SPDX-License-Identifier: Apache-2.0 */

/* Members of the cluster that lie: whatever their frames say, a broker neither crashes nor holds more
 * than it may, and goes on serving who asks. BROKER_LIES=N tries so many seeds, from
 * BROKER_LIES_SEED on. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/random.h"
#include "drmqd/core/cluster/birth-record.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/peer/peer-internal.h"
#include "drmqd/core/peer/raft-row.h"
#include "log/datadir.h"
#include "raft/raft.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define N_STEPS 300u
#define N_LIARS 2u
#define BYTES_MAX (UINT64_C(192) << 20)

struct liar {
        uint64_t node_id;
        struct broker_client lanes[2]; /* PEER_CONTROL, PEER_BULK */
        bool is_there[2];
};

struct lies {
        struct broker_fixture f;
        struct random random;
        struct liar liars[N_LIARS];
};

static uint64_t pick(struct lies *s, uint64_t n) {
        return random_between(&s->random, 0, n - 1);
}

static uint64_t incarnation_of(uint64_t node_id) {
        return node_id * 100;
}

static uint64_t a_number(struct lies *s) {
        static const uint64_t odd[] = {
                0,
                1,
                2,
                3,
                8,
                255,
                UINT32_MAX,
                INT64_MAX,
                (uint64_t) INT64_MAX + 1,
                UINT64_MAX - 1,
                UINT64_MAX,
        };

        return pick(s, 8) == 0 ? random_u64(&s->random) : odd[pick(s, ELEMENTSOF(odd))];
}

/* Mostly near to what is so. */
static uint64_t near(struct lies *s, uint64_t value) {
        return pick(s, 12) == 0 ? a_number(s) : value + pick(s, 4) - 1;
}

/* One that is very high ends what follows: seldom. */
static uint64_t a_term(struct lies *s, uint64_t term) {
        return pick(s, 400) == 0 ? a_number(s) : term + (pick(s, 8) == 0) - (pick(s, 12) == 0);
}

/* ---- Frames ---- */

static void send(struct broker_client *c,
                 uint16_t type,
                 uint16_t flags,
                 uint64_t correlation,
                 const struct byte_writer *header,
                 const struct byte_writer *table,
                 const struct slice *body) {
        struct frame_queue q;

        frame_queue_init(&q);
        ASSERT_OK(frame_queue_push(&q,
                                   type,
                                   flags,
                                   correlation,
                                   header->data,
                                   header->size,
                                   table->data,
                                   table->size,
                                   body,
                                   body->size > 0));
        while (q.n_bytes > 0) {
                struct iovec iov;

                ASSERT_EQ(frame_queue_iovec(&q, &iov, 1), 1);
                broker_client_bytes(c, iov.iov_base, iov.iov_len);
                frame_queue_consume(&q, iov.iov_len);
        }
        frame_queue_done(&q);
}

static void send_bytes(struct broker_client *c,
                       uint16_t type,
                       uint16_t flags,
                       uint64_t correlation,
                       const struct byte_writer *header,
                       const struct byte_writer *table,
                       const struct byte_writer *body) {
        struct buf *b = body->size > 0 ? buf_new(body->size) : NULL;
        struct slice slice = {};

        if (b) {
                memcpy(b->data, body->data, body->size);
                slice = slice_of(b, b->data, body->size);
                buf_unref(b);
        }
        send(c, type, flags, correlation, header, table, &slice);
        slice_done(&slice);
}

/* Something that protobuf may take for a message. */
static void put_message(struct lies *s, struct byte_writer *w, unsigned depth) {
        for (uint64_t n = pick(s, 6); n > 0; n--) {
                const uint64_t field = 1 + pick(s, 6), wire = pick(s, 3);

                byte_writer_uleb(w, field << 3 | wire);
                if (wire == 0)
                        byte_writer_uleb(w, a_number(s));
                else if (wire == 1)
                        byte_writer_le64(w, a_number(s));
                else if (pick(s, 3) > 0 && depth < 3) {
                        struct byte_writer inner;

                        byte_writer_init(&inner, 0);
                        put_message(s, &inner, depth + 1);
                        byte_writer_uleb(w, inner.size);
                        byte_writer_bytes(w, inner.data, inner.size);
                        byte_writer_done(&inner);
                } else if (pick(s, 2) == 0) {
                        byte_writer_uleb(w, 16);
                        byte_writer_bytes(
                                w, datadir_identity(s->f.broker->datadir)->cluster_id, 16);
                } else {
                        byte_writer_uleb(w, 9);
                        byte_writer_bytes(w, "nine:9092", 9);
                }
        }
}

static const struct shard *a_shard(struct lies *s) {
        return s->f.broker->shards[pick(s, s->f.broker->n_shards)];
}

static struct raft_message a_row(struct lies *s, const struct liar *l, unsigned kind) {
        const struct shard *shard = a_shard(s);
        const struct node_identity *id = datadir_identity(s->f.broker->datadir);
        const uint64_t last = raft_last_index(shard->raft);
        const uint64_t commit = raft_commit_index(shard->raft);
        const uint64_t index = near(s, pick(s, 2) ? last : commit);
        uint64_t term;

        if (raft_term_of(shard->raft, index, &term) < 0)
                term = raft_term(shard->raft);
        return (struct raft_message){
                .kind = kind,
                .flags = pick(s, 5) == 0 ? (unsigned) pick(s, _RAFT_MESSAGE_FLAGS_ALL + 1) : 0,
                .group = pick(s, 16) == 0 ? a_number(s) : shard->number,
                .from = l->node_id,
                .from_incarnation = incarnation_of(l->node_id),
                .to = id->node_id,
                .to_incarnation = identity_incarnation(id),
                .term = a_term(s, raft_term(shard->raft) + (kind == RAFT_PRE_VOTE_ANSWER)),
                .index = index,
                .log_term = pick(s, 3) == 0 ? near(s, last) : term + (pick(s, 10) == 0),
                .commit_index = near(s, pick(s, 2) ? last : commit),
                .round = near(s, pick(s, 2) ? last : 1),
        };
}

static void put_rows(struct lies *s, const struct liar *l, struct byte_writer *table) {
        for (uint64_t n = pick(s, 4) + 1; n > 0; n--) {
                struct raft_message m =
                        a_row(s, l, 1 + (unsigned) pick(s, _RAFT_MESSAGE_KIND_MAX - 1));
                struct raft_row row;

                if (m.kind == RAFT_APPEND && pick(s, 50) > 0)
                        m.kind = RAFT_HEARTBEAT;
                raft_row_encode(&m, &row);
                byte_writer_bytes(table, &row, sizeof(row));
        }
        if (pick(s, 50) == 0)
                byte_writer_u8(table, 0);
}

/* Entries that follow @m, of any kind, that their checksums vouch for. */
static void put_entries(struct lies *s, const struct raft_message *m, struct byte_writer *body) {
        uint64_t term = m->log_term;

        for (uint64_t n = pick(s, 4), i = 0; i < n; i++) {
                struct byte_writer inner;
                uint8_t bytes[4096];
                struct entry e;
                size_t size;

                byte_writer_init(&inner, 0);
                term += pick(s, 3) == 0;
                e = (struct entry){
                        .index = m->index + 1 + i + (pick(s, 30) == 0),
                        .term = term,
                        .append_time_ms = (int64_t) near(s, 1000),
                        .kind = pick(s, 150) == 0
                                        ? (enum entry_kind)(1 + pick(s, _ENTRY_KIND_MAX - 1))
                                        : ENTRY_NOOP,
                };
                if (e.kind == ENTRY_PRODUCE)
                        e.kind = ENTRY_NOOP;
                if (e.kind != ENTRY_NOOP) {
                        put_message(s, &inner, 0);
                        e.body = inner.data;
                        e.body_bytes = (uint32_t) inner.size;
                }
                if (entry_size(&e, &size) >= 0 && size <= sizeof(bytes)) {
                        entry_encode(&e, ENTRY_SALT_WIRE, bytes);
                        byte_writer_bytes(body, bytes, size);
                }
                byte_writer_done(&inner);
        }
}

static void put_varint(struct byte_writer *w, unsigned field, uint64_t value) {
        byte_writer_uleb(w, field << 3);
        byte_writer_uleb(w, value);
}

static void put_fixed64(struct byte_writer *w, unsigned field, uint64_t value) {
        byte_writer_uleb(w, field << 3 | 1);
        byte_writer_le64(w, value);
}

/* Files that are offered, asked for, and given. Return: the frame's type. */
static uint16_t catch_up(struct lies *s,
                         uint16_t *ret_flags,
                         struct byte_writer *header,
                         struct byte_writer *table,
                         struct byte_writer *body) {
        const struct shard *shard = a_shard(s);
        const uint64_t last = raft_last_index(shard->raft), term = raft_term(shard->raft);

        switch (pick(s, 5)) {
        case 0:
                put_varint(header, 1, shard->number);
                put_varint(header, 2, a_term(s, term));
                put_fixed64(header, 3, pick(s, 4));
                return FRAME_CATCH_UP_OFFER;
        case 1:
                *ret_flags = FRAME_ANSWER;
                put_fixed64(header, 2, pick(s, 3));
                put_varint(header, 3, near(s, last + 1));
                put_varint(header, 4, a_term(s, term));
                put_varint(header, 5, pick(s, 2));
                for (uint64_t n = pick(s, 4), i = 0; i < n; i++) {
                        const struct catch_up_file f = {
                                .index = le64_of(near(s, i + 1)),
                                .n_bytes = le64_of(pick(s, 2) ? near(s, 8192) : near(s, 70)),
                                .identity = le64_of(pick(s, 3)),
                                .kind = (uint8_t) (pick(s, 3) + (i + 1 < n)),
                        };

                        byte_writer_bytes(table, &f, sizeof(f));
                }
                return FRAME_CATCH_UP_OPEN;
        case 2: {
                uint8_t bytes[8192];
                const size_t n = pick(s, 2) ? 8192 : pick(s, 80) + 1;

                *ret_flags = FRAME_ANSWER;
                memset(bytes, (int) pick(s, 3), sizeof(bytes));
                byte_writer_uleb(header, 2 << 3 | 5);
                byte_writer_le32(header, crc32c(0, bytes, n));
                byte_writer_bytes(body, bytes, n);
                return FRAME_CATCH_UP_READ;
        }
        case 3:
                put_varint(header, 1, shard->number);
                put_varint(header, 2, a_term(s, term));
                put_varint(header, 3, near(s, last));
                return FRAME_CATCH_UP_OPEN;
        default:
                put_fixed64(header, 1, pick(s, 4));
                put_varint(header, 2, a_number(s));
                put_varint(header, 3, a_number(s));
                put_varint(header, 4, a_number(s));
                return pick(s, 4) ? FRAME_CATCH_UP_READ : FRAME_CATCH_UP_CLOSE;
        }
}

static void lie(struct lies *s, struct liar *l, unsigned lane) {
        struct byte_writer header, table, body;
        struct raft_message m;
        struct raft_row row;
        uint16_t type, flags = 0;

        byte_writer_init(&header, 0);
        byte_writer_init(&table, 0);
        byte_writer_init(&body, 0);
        type = (uint16_t) (32 + pick(s, 18));
        if (lane == PEER_CONTROL)
                switch (pick(s, 8)) {
                case 0 ... 2:
                        type = FRAME_RAFT;
                        put_rows(s, l, &table);
                        break;
                case 3 ... 5:
                        type = FRAME_APPEND;
                        m = a_row(s, l, RAFT_APPEND);
                        put_entries(s, &m, &body);
                        raft_row_encode(&m, &row);
                        byte_writer_bytes(&table, &row, sizeof(row));
                        break;
                case 6:
                        type = FRAME_PEER_PING;
                        for (uint64_t n = 3 + pick(s, 5); n > 0; n--)
                                byte_writer_le64(&table, a_number(s));
                        break;
                default:
                        if (pick(s, 5) > 0)
                                goto finish; /* nothing this time */
                        put_message(s, &header, 0);
                        break;
                }
        else if (pick(s, 2) == 0)
                type = catch_up(s, &flags, &header, &table, &body);
        else {
                flags = pick(s, 3) == 0 ? FRAME_ANSWER : 0;
                put_message(s, &header, 0);
                for (uint64_t n = pick(s, 3) * pick(s, 40); n > 0; n--)
                        byte_writer_u8(&table, (uint8_t) a_number(s));
        }
        send_bytes(&l->lanes[lane], type, flags, 1 + pick(s, 4), &header, &table, &body);
finish:
        byte_writer_done(&header);
        byte_writer_done(&table);
        byte_writer_done(&body);
}

/* ---- Connections ---- */

static void connect_liar(struct lies *s, struct liar *l, unsigned lane) {
        Drmq__Proto__PeerHello m = DRMQ__PROTO__PEER_HELLO__INIT;
        Drmq__Proto__PeerProof proof = DRMQ__PROTO__PEER_PROOF__INIT;
        uint8_t nonce[PEER_NONCE_BYTES] = { 1 };
        struct broker_client *c = &l->lanes[lane];

        broker_client_connect(c, &s->f);
        c->is_raw = true; /* it asks, too */
        m.cluster_id = (ProtobufCBinaryData){
                .len = PEER_CLUSTER_ID_BYTES,
                .data = (uint8_t *) datadir_identity(s->f.broker->datadir)->cluster_id,
        };
        m.node_id = l->node_id;
        m.incarnation = incarnation_of(l->node_id);
        m.address = (char *) "liar:9092";
        m.version = (char *) "1.0";
        m.lane = lane;
        m.feature_level_min = 1;
        m.feature_level_max = FEATURE_LEVEL_MAX;
        m.nonce = (ProtobufCBinaryData){ sizeof(nonce), nonce };
        (void) broker_client_send(c, FRAME_PEER_HELLO, &m, NULL, 0, NULL, 0);
        (void) broker_client_send(c, FRAME_PEER_PROOF, &proof, NULL, 0, NULL, 0);
        l->is_there[lane] = true;
}

/* It leads, it says, and has files for who needs them. */
static void offer_files(struct lies *s, struct liar *l) {
        const struct shard *shard = a_shard(s);
        struct byte_writer header, table, body;
        struct raft_message m = a_row(s, l, RAFT_HEARTBEAT);
        uint16_t flags, type;
        struct raft_row row;

        m.group = shard->number;
        m.flags = 0;
        m.term = raft_term(shard->raft) + 1;
        raft_row_encode(&m, &row);
        byte_writer_init(&header, 0);
        byte_writer_init(&table, 0);
        byte_writer_init(&body, 0);
        byte_writer_bytes(&table, &row, sizeof(row));
        send_bytes(&l->lanes[PEER_CONTROL], FRAME_RAFT, 0, 0, &header, &table, &body);
        broker_fixture_run(&s->f, 20 * USEC_PER_MSEC);
        table.size = 0;
        put_varint(&header, 1, shard->number);
        put_varint(&header, 2, m.term);
        put_fixed64(&header, 3, pick(s, 9));
        send_bytes(&l->lanes[PEER_BULK], FRAME_CATCH_UP_OFFER, 0, 7, &header, &table, &body);
        for (uint64_t i = 1; i < 7; i++) {
                broker_fixture_run(&s->f, 5 * USEC_PER_MSEC);
                do {
                        header.size = table.size = body.size = 0;
                        flags = 0;
                        type = catch_up(s, &flags, &header, &table, &body);
                } while (type != (i == 1 ? FRAME_CATCH_UP_OPEN : FRAME_CATCH_UP_READ) ||
                         flags == 0);
                send_bytes(&l->lanes[PEER_BULK], type, flags, i, &header, &table, &body);
        }
        byte_writer_done(&header);
        byte_writer_done(&table);
        byte_writer_done(&body);
}

/* A member of three, whose others are the liars. */
static void prepare(struct lies *s) {
        struct birth_record record = {
                .cluster_id = { 1, 2, 3 },
                .time_ms = 1000,
                .feature_level = FEATURE_LEVEL_FLOOR,
                .n_members = 1 + N_LIARS,
        };
        struct datadir *d;

        ASSERT_OK(datadir_open(sim_disk_io(s->f.disk), BROKER_FIXTURE_DIR, 1, NULL, &d, NULL));
        record.members[0].node_id = 1;
        record.members[0].incarnation = identity_incarnation(datadir_identity(d));
        for (unsigned i = 0; i < N_LIARS; i++) {
                s->liars[i].node_id = record.members[1 + i].node_id = 9 + i;
                record.members[1 + i].incarnation = incarnation_of(9 + i);
        }
        for (unsigned i = 0; i < record.n_members; i++)
                (void) snprintf(record.members[i].address,
                                sizeof(record.members[i].address),
                                "node%u:9092",
                                i);
        ASSERT_OK(birth_settle(d, &record));
        (void) datadir_free(d);
}

static bool live(uint64_t seed) {
        struct lies *s = new0(struct lies, 1);
        struct broker_client c;
        bool is_up;

        broker_fixture_init(&s->f, seed);
        random_init(&s->random, seed);
        prepare(s);
        broker_fixture_start(&s->f);
        for (unsigned i = 0; i < N_STEPS && s->f.n_fatal == 0; i++) {
                struct liar *l = s->liars + pick(s, N_LIARS);
                unsigned lane = (unsigned) pick(s, 2);

                if (l->is_there[lane] && l->lanes[lane].has_ended) {
                        broker_client_end(&l->lanes[lane]);
                        l->is_there[lane] = false;
                }
                if (!l->is_there[lane])
                        connect_liar(s, l, lane);
                if (pick(s, 10) == 0) {
                        unsigned other = !lane;

                        if (l->is_there[other])
                                broker_client_end(&l->lanes[other]);
                        broker_client_end(&l->lanes[lane]);
                        connect_liar(s, l, PEER_CONTROL);
                        connect_liar(s, l, PEER_BULK);
                        offer_files(s, l);
                }
                for (uint64_t n = pick(s, 3) + 1; n > 0; n--)
                        lie(s, l, lane);
                broker_fixture_run(&s->f, pick(s, 3) == 0 ? pick(s, 1000) * USEC_PER_MSEC : 1000);
                ASSERT_LT(mem_bytes(), BYTES_MAX);
        }
        is_up = s->f.n_fatal == 0;
        if (is_up) {
                _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
                Drmq__Proto__StatusRequest q = DRMQ__PROTO__STATUS_REQUEST__INIT;

                broker_client_connect(&c, &s->f);
                r = broker_client_wait(&c,
                                       broker_client_send(&c, FRAME_STATUS, &q, NULL, 0, NULL, 0));
                ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
                broker_client_end(&c);
        }
        for (unsigned i = 0; i < N_LIARS; i++)
                for (unsigned lane = 0; lane < 2; lane++)
                        if (s->liars[i].is_there[lane])
                                broker_client_end(&s->liars[i].lanes[lane]);
        broker_fixture_done(&s->f);
        mem_free(s);
        return is_up;
}

TEST(a_broker_outlives_members_that_lie, .timeout_sec = 3000) {
        const char *more = getenv("BROKER_LIES"), *first = getenv("BROKER_LIES_SEED");
        const uint64_t from = first ? strtoull(first, NULL, 10) : 1;
        const uint64_t n = more ? strtoull(more, NULL, 10) : 20;
        unsigned n_up = 0;

        for (uint64_t seed = from; seed < from + n; seed++) {
                if (more)
                        (void) fprintf(stderr, "# seed %" PRIu64 "\n", seed);
                n_up += live(seed);
        }
        /* What a leader commits that makes no sense stops it, no more. */
        ASSERT_GT(n_up, n / 2);
}

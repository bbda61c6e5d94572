/* SPDX-License-Identifier: Apache-2.0 */
/* A replica is sent a log as files: a leader on one disk, a log on another, and a wire between them
 * that a test can cut, delay and lie on. */
#include "base/alloc.h"
#include "base/random.h"
#include "drmqd/core/shard/shard.h"
#include "drmqd/core/repair/ship-sink.h"
#include "drmqd/core/repair/ship-source.h"
#include "log/checkpoint.h"
#include "log/install.h"
#include "log/segments/segment.h"
#include "proto/message.h"
#include "proto/table.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/log-fixture.h"
#include "tests/lib/test.h"

#define DIR LOG_FIXTURE_DIR
#define NUMBER LOG_FIXTURE_SHARD
#define INCOMING DIR "/" INCOMING_NAME
#define PARTITION 5u
#define REPLICA 2u

/* ---- The leader ---- */

struct leader {
        struct sim_disk *disk;
        struct io *io;
        struct shard *shard;
        struct ship_source *source;
        bool is_ready;
};

static void leader_on_ready(void *userdata, struct shard *s) {
        struct leader *l = userdata;

        (void) s;
        l->is_ready = true;
}

static void leader_on_checkpoint(void *userdata, struct shard *s, int error) {
        (void) userdata;
        (void) s;
        ASSERT_OK(error);
}

static void leader_on_fatal(void *userdata, int error, const char *what) {
        (void) userdata;
        test_fail(__FILE__, __LINE__, "%s: %d", what, error);
}

static void leader_on_event_done(void *userdata) {
        (void) userdata;
}

static const struct shard_events leader_events = {
        .on_ready = leader_on_ready,
        .on_checkpoint = leader_on_checkpoint,
        .on_fatal = leader_on_fatal,
        .on_event_done = leader_on_event_done,
};

static void leader_run(struct leader *l) {
        for (unsigned i = 0; i < 6; i++) {
                sim_disk_advance(l->disk, 10 * USEC_PER_MSEC);
                (void) sim_disk_run_jobs(l->disk);
        }
}

static void leader_checkpoint(struct leader *l) {
        ASSERT_GE(shard_checkpoint(l->shard), 0);
        leader_run(l);
}

static void leader_produce(struct leader *l, unsigned n, size_t value_bytes) {
        for (unsigned i = 0; i < n; i++) {
                struct proposal *p = proposal_new(ENTRY_PRODUCE, 1);
                const int64_t time_ms = shard_append_time_ms(l->shard);
                struct batch_view v;
                uint64_t offset;

                ASSERT_NOT_NULL(p);
                offset = head_next_offset(&l->shard->head, PARTITION);
                p->hold = broker_batch(-1, -1, -1, 1, value_bytes);
                ASSERT_OK(batch_view_init(p->hold.data, p->hold.size, &v));
                ASSERT_OK(head_add(&l->shard->head,
                                   shard_next_ticket(l->shard),
                                   PARTITION,
                                   &v,
                                   offset,
                                   time_ms));
                p->slices[0] = (struct entry_slice){
                        .partition_id = PARTITION,
                        .base_offset = offset,
                        .batch = p->hold.data,
                        .batch_bytes = (uint32_t) p->hold.size,
                };
                (void) shard_propose(l->shard, p, time_ms, NULL, NULL);
                leader_run(l);
        }
}

static void leader_answer(void *userdata, void *ask, const struct ship_answer *a);

static void leader_init(struct leader *l, uint64_t segment_bytes, uint64_t rate) {
        *l = (struct leader){};
        ASSERT_OK(sim_disk_new(3, &l->disk));
        l->io = sim_disk_io(l->disk);
        ASSERT_OK(io_mkdir(l->io, DIR));
        ASSERT_OK(shard_log_create(l->io, DIR, NUMBER, NULL, 0, /* is_blind= */ false));
        ASSERT_OK(shard_new(l->io,
                            &(struct shard_config){
                                    .number = NUMBER,
                                    .node_id = 1,
                                    .is_alone_by_default = true,
                                    .dir = DIR,
                                    .segment_bytes = segment_bytes,
                                    .group_bytes = GROUP_BYTES_DEFAULT,
                                    .append_budget_bytes = APPEND_BUDGET_BYTES_DEFAULT,
                                    .checkpoint_bytes = CHECKPOINT_BYTES_DEFAULT,
                            },
                            &leader_events,
                            l,
                            &l->shard));
        shard_start(l->shard);
        leader_run(l);
        ASSERT_TRUE(l->is_ready);
        ASSERT_OK(ship_source_new(l->io, rate, leader_answer, leader_on_event_done, l, &l->source));
}

static void leader_done(struct leader *l) {
        l->source = ship_source_free(l->source);
        l->shard = shard_free(l->shard);
        l->disk = sim_disk_free(l->disk);
}

/* ---- The wire ---- */

struct cable {
        struct leader *leader;
        struct log_fixture f; /* the replica's log */
        struct ship_sink *sink;
        /* One question at a time: what was asked … */
        struct peer_call *call;
        enum frame_type type;
        struct buf *asked;
        bool is_with_leader;
        /* … and the answer. */
        bool is_answered;
        struct frame answer;
        /* What came of it. */
        unsigned n_received, n_failed;
        int error;
        struct ship_received received;
        /* What a test does to it. */
        unsigned n_reads;
        uint64_t n_read_bytes;
        unsigned cut_at; /* the answer to this read is lost; 0: none */
        void (*mutate)(struct cable *w, struct frame *f);
        uint64_t seed;
        struct random random;
};

static struct slice slice_copy(const void *p, size_t n) {
        struct buf *b = buf_new(MAX(n, (size_t) 1));
        struct slice s;

        if (n > 0)
                memcpy(b->data, p, n);
        s = slice_of(b, b->data, n);
        buf_unref(b);
        return s;
}

static void leader_answer(void *userdata, void *ask, const struct ship_answer *a) {
        struct cable *w = ask;
        struct byte_writer writer;

        (void) userdata;
        ASSERT_TRUE(w->is_with_leader);
        w->is_with_leader = false;
        byte_writer_init(&writer, 0);
        if (a->error != DRMQ_ERROR_NONE) {
                Drmq__Proto__ErrorResponse m = DRMQ__PROTO__ERROR_RESPONSE__INIT;
                Drmq__Proto__Error e = DRMQ__PROTO__ERROR__INIT;

                e.code = a->error;
                m.error = &e;
                ASSERT_OK(message_pack(&m, &writer));
        } else
                ASSERT_OK(message_pack(a->message, &writer));

        w->is_answered = true;
        w->answer = (struct frame){
                .type = (uint16_t) (a->error ? FRAME_ERROR : w->type),
                .flags = FRAME_ANSWER,
                .header = slice_copy(writer.data, writer.size),
                .table = slice_copy(a->table, a->table_bytes),
                .body = slice_copy(a->body ? a->body->data : NULL, a->body ? a->body->size : 0),
        };
        byte_writer_done(&writer);
}

static int sink_call(void *userdata,
                     struct peer_call *c,
                     enum frame_type type,
                     const void *message,
                     usec_t timeout_usec) {
        struct cable *w = userdata;
        struct byte_writer writer;

        ASSERT_NULL(w->call);
        ASSERT_GT(timeout_usec, 0);
        byte_writer_init(&writer, 0);
        ASSERT_OK(message_pack(message, &writer));
        w->call = c;
        w->type = type;
        w->asked = buf_new(writer.size);
        memcpy(w->asked->data, writer.data, writer.size);
        byte_writer_done(&writer);
        return 0;
}

static void sink_cancel(void *userdata, struct peer_call *c) {
        struct cable *w = userdata;

        if (w->call == c)
                w->call = NULL; /* what was sent is sent */
}

static void on_received(void *userdata, struct ship_received *received) {
        struct cable *w = userdata;

        w->n_received++;
        w->received = *received;
        received->state = NULL;
        w->sink = ship_sink_free(w->sink);
}

static void on_failed(void *userdata, int error, const char *what) {
        struct cable *w = userdata;

        ASSERT_NOT_NULL(what);
        ASSERT_LT(error, 0);
        w->n_failed++;
        w->error = error;
        w->sink = ship_sink_free(w->sink);
}

static const struct ship_sink_events sink_events = {
        .on_received = on_received,
        .on_failed = on_failed,
        .call = sink_call,
        .cancel = sink_cancel,
        .on_event_done = leader_on_event_done,
};

static void cable_init(struct cable *w, struct leader *l, uint64_t seed) {
        *w = (struct cable){ .leader = l };
        log_fixture_init(&w->f, seed);
        ASSERT_OK(log_fixture_open(&w->f));
        random_init(&w->random, seed);
}

static void answer_done(struct cable *w) {
        frame_done(&w->answer);
        w->answer = (struct frame){};
        w->is_answered = false;
}

static void cable_done(struct cable *w) {
        w->sink = ship_sink_free(w->sink);
        answer_done(w);
        state_free(w->received.state);
        log_fixture_done(&w->f);
}

static int begin(struct cable *w, uint64_t has_index) {
        ASSERT_NULL(w->sink);
        w->n_received = w->n_failed = 0;
        w->error = 0;
        w->received.state = state_free(w->received.state);
        return ship_sink_new(
                &(struct ship_sink_config){
                        .io = w->f.io,
                        .dir = DIR,
                        .shard = NUMBER,
                        .term = raft_term(w->leader->shard->raft),
                        .has_index = has_index,
                },
                &sink_events,
                w,
                &w->sink);
}

/* Gives the leader what was asked. */
static void deliver_question(struct cable *w) {
        const struct slice header = { .data = w->asked->data, .size = w->asked->capacity };
        struct leader *l = w->leader;

        w->is_with_leader = true;
        if (w->type == FRAME_CATCH_UP_OPEN) {
                Drmq__Proto__CatchUpOpenRequest *q = NULL;

                ASSERT_OK(message_unpack(
                        &drmq__proto__catch_up_open_request__descriptor, header, (void **) &q));
                ship_source_open(l->source, q->shard == NUMBER ? l->shard : NULL, REPLICA, q, w);
                message_free(q);
        } else if (w->type == FRAME_CATCH_UP_CLOSE) {
                Drmq__Proto__CatchUpCloseRequest *q = NULL;

                ASSERT_OK(message_unpack(
                        &drmq__proto__catch_up_close_request__descriptor, header, (void **) &q));
                ship_source_close(l->source, REPLICA, q, w);
                message_free(q);
        } else {
                Drmq__Proto__CatchUpReadRequest *q = NULL;

                ASSERT_EQ(w->type, FRAME_CATCH_UP_READ);
                ASSERT_OK(message_unpack(
                        &drmq__proto__catch_up_read_request__descriptor, header, (void **) &q));
                ASSERT_LE(q->max_bytes, SHIP_CHUNK_BYTES);
                ship_source_read(l->source, REPLICA, q, w);
                message_free(q);
        }
        w->asked = buf_unref(w->asked);
}

static void deliver_answer(struct cable *w) {
        struct peer_call *c = TAKE_PTR(w->call);
        struct frame f = w->answer;
        int error = 0;

        w->answer = (struct frame){};
        w->is_answered = false;
        if (f.type == FRAME_CATCH_UP_READ) {
                w->n_reads++;
                w->n_read_bytes += f.body.size;
                if (w->n_reads == w->cut_at)
                        error = -ECONNRESET;
        }
        if (w->mutate)
                w->mutate(w, &f);
        if (c)
                c->on_done(c, error, error < 0 ? NULL : &f);
        frame_done(&f);
}

/* Until the sink has ended, or the replica's disk has crashed. */
static void run(struct cable *w) {
        for (unsigned i = 0; w->sink && !sim_disk_has_crashed(w->f.disk); i++) {
                ASSERT_LT(i, 100000);
                if (w->is_answered)
                        deliver_answer(w);
                else if (w->asked && !w->is_with_leader)
                        deliver_question(w);
                else {
                        leader_run(w->leader);
                        sim_disk_run_jobs(w->f.disk);
                }
        }
        /* What is asked when it ends is answered to nobody. */
        if (w->asked && !w->is_with_leader)
                deliver_question(w);
        while (w->is_with_leader)
                leader_run(w->leader);
        answer_done(w);
        w->call = NULL;
}

static int install(struct cable *w) {
        const unsigned n = w->f.n_installed;

        ASSERT_EQ(w->n_received, 1);
        ASSERT_OK(shard_log_install(w->f.log,
                                    w->received.last_index,
                                    w->received.last_term,
                                    w->received.joins,
                                    /* is_damaged= */ false,
                                    &(struct log_floor){}));
        sim_disk_run_jobs(w->f.disk);
        ASSERT_EQ(w->f.n_installed, n + 1);
        return w->f.install_result;
}

static void state_bytes(const struct state *s, struct byte_writer *ret) {
        byte_writer_init(ret, 0);
        ASSERT_OK(state_encode(s, ret));
}

/* What was received is the leader's log and state, to the byte, up to where it ends. Nothing was
 * logged by the leader since. */
static void check_is_leaders(struct cable *w) {
        _cleanup_(log_scan_freep) struct log_scan *ours = NULL, *theirs = NULL;
        struct shard_log *a = w->f.log, *b = w->leader->shard->log;
        const uint64_t first = shard_log_first_index(b);
        struct byte_writer x, y;

        ASSERT_EQ(shard_log_last_index(a), shard_log_last_index(b));
        ASSERT_EQ(shard_log_last_term(a), shard_log_last_term(b));
        ASSERT_EQ(shard_log_first_index(a), first);
        ASSERT_OK(shard_log_scan(a, first, shard_log_last_index(a), ENTRY_VERIFY_BATCHES, &ours));
        ASSERT_OK(shard_log_scan(b, first, shard_log_last_index(b), ENTRY_VERIFY_BATCHES, &theirs));
        for (uint64_t i = first; i <= shard_log_last_index(b); i++) {
                struct entry e, f;

                ASSERT_EQ(log_scan_next(ours, &e), 1);
                ASSERT_EQ(log_scan_next(theirs, &f), 1);
                ASSERT_EQ(e.index, f.index);
                ASSERT_EQ(e.term, f.term);
                ASSERT_EQ(e.kind, f.kind);
                ASSERT_EQ(e.n_slices, f.n_slices);
                if (e.n_slices > 0)
                        ASSERT_MEM(e.slices[0].batch, f.slices[0].batch, f.slices[0].batch_bytes);
        }

        if (!w->received.state)
                return;
        ASSERT_EQ(w->received.state->index, w->leader->shard->state->index);
        state_bytes(w->received.state, &x);
        state_bytes(w->leader->shard->state, &y);
        ASSERT_EQ(x.size, y.size);
        ASSERT_MEM(x.data, y.data, y.size);
        byte_writer_done(&x);
        byte_writer_done(&y);
}

/* ---- The good case ---- */

TEST(an_empty_replica_is_sent_all) {
        for (unsigned checkpoint = 0; checkpoint < 2; checkpoint++) {
                struct leader l;
                struct cable w;

                leader_init(&l, SEGMENT_BYTES_MIN, 0);
                leader_produce(&l, 12, 200 * 1000);
                if (checkpoint) {
                        leader_checkpoint(&l);
                        leader_produce(&l, 8, 200 * 1000);
                }
                cable_init(&w, &l, 1);
                ASSERT_OK(begin(&w, 0));
                run(&w);
                ASSERT_EQ(w.n_failed, 0);
                ASSERT_FALSE(w.received.joins);
                ASSERT_EQ(install(&w), 0);
                check_is_leaders(&w);
                ASSERT_EQ(ship_source_n_holds(l.source), 0); /* it was closed */
                cable_done(&w);
                leader_done(&l);
        }
}

static uint64_t written_back_bytes;

static int count_write_back(_unused_ struct io_file *f, uint64_t from_pos, uint64_t to_pos) {
        ASSERT_LE(to_pos - from_pos, 256 << 10);
        written_back_bytes += to_pos - from_pos;
        return 0;
}

TEST(received_files_reach_the_device_in_small_pieces) {
        struct io_ops ops;
        struct leader l;
        struct cable w;

        leader_init(&l, SEGMENT_BYTES_MIN, 0);
        leader_produce(&l, 12, 200 * 1000);
        cable_init(&w, &l, 1);
        ops = *w.f.io->ops;
        ops.write_back = count_write_back;
        w.f.io->ops = &ops;
        ASSERT_OK(begin(&w, 0));
        run(&w);
        ASSERT_GE(written_back_bytes, 12 * 200 * 1000);
        cable_done(&w);
        leader_done(&l);
}

TEST(one_that_is_behind_is_sent_the_rest) {
        struct leader l;
        struct cable w;
        uint64_t all_bytes, has;

        leader_init(&l, SEGMENT_BYTES_MIN, 0);
        leader_produce(&l, 22, 200 * 1000);
        cable_init(&w, &l, 1);
        ASSERT_OK(begin(&w, 0));
        run(&w);
        ASSERT_EQ(install(&w), 0);
        all_bytes = w.n_read_bytes;
        has = shard_log_last_index(w.f.log);

        leader_produce(&l, 6, 200 * 1000);
        leader_checkpoint(&l);
        w.n_read_bytes = 0;
        ASSERT_OK(begin(&w, has));
        run(&w);
        ASSERT_EQ(w.n_failed, 0);
        ASSERT_TRUE(w.received.joins);
        ASSERT_LT(w.n_read_bytes, all_bytes / 2);
        ASSERT_EQ(install(&w), 0);
        check_is_leaders(&w);

        /* And nothing where there is nothing. */
        ASSERT_OK(begin(&w, shard_log_last_index(w.f.log)));
        run(&w);
        ASSERT_TRUE(w.received.has_all);
        cable_done(&w);
        leader_done(&l);
}

/* At every moment of a drop, from its decision on, a log is asked for. What is received begins where its
 * checkpoint says, or before; or it is refused for now. */
TEST(what_is_dropped_while_it_is_asked_for_is_not_missing, .timeout_sec = 60) {
        unsigned n_received = 0;

        for (unsigned n_steps = 0; n_steps < 12; n_steps++) {
                struct leader l;
                struct cable w;

                leader_init(&l, SEGMENT_BYTES_MIN, 0);
                leader_produce(&l, 17, 200 * 1000);
                leader_checkpoint(&l);
                cable_init(&w, &l, 1);
                retention_set_limits(l.shard->retention,
                                     &(struct retention_limits){ .max_bytes = 1 << 20 });
                for (unsigned i = 0; i < n_steps; i++) {
                        sim_disk_advance(l.disk, USEC_PER_MSEC);
                        (void) sim_disk_run_job(l.disk);
                }
                ASSERT_OK(begin(&w, 0));
                run(&w);
                if (w.n_failed > 0)
                        ASSERT_EQ(w.error, -EAGAIN);
                else {
                        ASSERT_EQ(install(&w), 0);
                        ASSERT_LE(shard_log_first_index(w.f.log),
                                  w.received.checkpoint_log_start_index + 1);
                        n_received++;
                }
                cable_done(&w);
                leader_done(&l);
        }
        ASSERT_GT(n_received, 0);
}

TEST(a_leader_that_is_none_or_of_another_term_is_not_listened_to) {
        struct leader l;
        struct cable w;

        leader_init(&l, SEGMENT_BYTES_MIN, 0);
        cable_init(&w, &l, 1);
        ASSERT_OK(ship_sink_new(
                &(struct ship_sink_config){
                        .io = w.f.io,
                        .dir = DIR,
                        .shard = NUMBER,
                        .term = raft_term(l.shard->raft) + 1,
                },
                &sink_events,
                &w,
                &w.sink));
        run(&w);
        ASSERT_EQ(w.error, -EAGAIN);
        ASSERT_OK(ship_sink_new(
                &(struct ship_sink_config){
                        .io = w.f.io,
                        .dir = DIR,
                        .shard = NUMBER + 1,
                        .term = raft_term(l.shard->raft),
                },
                &sink_events,
                &w,
                &w.sink));
        run(&w);
        ASSERT_EQ(w.error, -EAGAIN);
        cable_done(&w);
        leader_done(&l);
}

TEST(what_nobody_reads_is_dropped_after_a_while) {
        struct leader l;
        struct cable w;

        leader_init(&l, SEGMENT_BYTES_MIN, 0);
        leader_produce(&l, 12, 200 * 1000);
        cable_init(&w, &l, 1);
        ASSERT_OK(begin(&w, 0));
        w.cut_at = 1;
        run(&w);
        ASSERT_EQ(w.error, -ECONNRESET);
        ASSERT_EQ(ship_source_n_holds(l.source), 1);
        sim_disk_advance(l.disk, SHIP_HOLD_USEC - USEC_PER_SEC);
        ASSERT_EQ(ship_source_n_holds(l.source), 1);
        sim_disk_advance(l.disk, 2 * USEC_PER_SEC);
        ASSERT_EQ(ship_source_n_holds(l.source), 0);
        ASSERT_OK(begin(&w, 0));
        run(&w);
        ASSERT_EQ(install(&w), 0);
        check_is_leaders(&w);
        cable_done(&w);
        leader_done(&l);
}

TEST(no_faster_than_it_may) {
        struct leader l;
        struct cable w;
        usec_t begun;

        leader_init(&l, SEGMENT_BYTES_MIN, 1000 * 1000);
        leader_produce(&l, 30, 200 * 1000);
        cable_init(&w, &l, 1);
        begun = io_now(l.io);
        ASSERT_OK(begin(&w, 0));
        run(&w);
        ASSERT_EQ(w.n_received, 1);
        /* What is read last is waited for by the next one only. */
        ASSERT_GE(io_now(l.io) - begun, (w.n_read_bytes - SHIP_CHUNK_BYTES));
        ASSERT_LE(io_now(l.io) - begun, w.n_read_bytes * 3);
        cable_done(&w);
        leader_done(&l);
}

/* All that a node lacks is asked for at once, a shard each: who waits for his chunk longer than a call may take gives
 * up, and begins anew, for ever. */
TEST(who_is_let_in_has_his_turn_in_time) {
        enum { N = 40 };
        Drmq__Proto__CatchUpOpenRequest o = DRMQ__PROTO__CATCH_UP_OPEN_REQUEST__INIT;
        Drmq__Proto__CatchUpReadRequest q = DRMQ__PROTO__CATCH_UP_READ_REQUEST__INIT;
        _cleanup_(mem_freep) struct cable *askers = new0(struct cable, N);
        unsigned n_waiting = 0, n_held = 0;
        struct leader l;
        usec_t begun;

        leader_init(&l, 4 * SEGMENT_BYTES_MIN, /* rate= */ 1 << 20);
        leader_produce(&l, 15, 200 * 1000);
        o.shard = NUMBER;
        o.term = raft_term(l.shard->raft);
        for (unsigned i = 0; i < N; i++) {
                struct cable *w = askers + i;

                w->type = FRAME_CATCH_UP_OPEN;
                w->is_with_leader = true;
                ship_source_open(l.source, l.shard, REPLICA + i, &o, w);
                while (w->is_with_leader)
                        leader_run(&l);
        }

        begun = io_now(l.io);
        q.max_bytes = SHIP_CHUNK_BYTES;
        for (unsigned i = 0; i < N; i++) {
                Drmq__Proto__CatchUpOpenResponse *m = NULL;
                struct cable *w = askers + i;

                if (w->answer.type == FRAME_CATCH_UP_OPEN) {
                        ASSERT_OK(message_unpack(&drmq__proto__catch_up_open_response__descriptor,
                                                 w->answer.header,
                                                 (void **) &m));
                        q.hold = m->hold;
                        message_free(m);
                        n_held++;
                }
                answer_done(w);
                if (!m)
                        continue; /* it is to come again */
                w->type = FRAME_CATCH_UP_READ;
                w->is_with_leader = true;
                ship_source_read(l.source, REPLICA + i, &q, w);
        }
        do {
                leader_run(&l);
                n_waiting = 0;
                for (unsigned i = 0; i < N; i++)
                        n_waiting += askers[i].is_with_leader;
        } while (n_waiting > 0);
        ASSERT_GT(n_held, 1);
        ASSERT_LT(io_now(l.io) - begun, SHIP_CALL_USEC);

        for (unsigned i = 0; i < N; i++)
                answer_done(askers + i);
        leader_done(&l);
}

/* ---- Cut, killed, without power ---- */

TEST(a_cut_at_any_chunk_costs_that_chunk, .timeout_sec = 120) {
        struct leader l;
        unsigned n_chunks = 0;

        leader_init(&l, 5 * SEGMENT_BYTES_MIN, 0);
        leader_produce(&l, 70, 200 * 1000); /* files of three chunks each */
        for (unsigned cut = 0; cut <= n_chunks; cut++) {
                struct cable w;

                cable_init(&w, &l, 1);
                w.cut_at = cut;
                ASSERT_OK(begin(&w, 0));
                run(&w);
                if (cut > 0) {
                        ASSERT_EQ(w.error, -ECONNRESET);
                        if (cut % 2 == 0) {
                                log_fixture_kill(&w.f);
                                ASSERT_OK(log_fixture_open(&w.f));
                        }
                        ASSERT_OK(begin(&w, 0));
                        run(&w);
                }
                ASSERT_EQ(w.n_failed, 0);
                if (cut == 0) {
                        n_chunks = w.n_reads;
                        ASSERT_GE(n_chunks, 8);
                } else
                        ASSERT_EQ(w.n_reads, n_chunks + 1);
                ASSERT_EQ(install(&w), 0);
                check_is_leaders(&w);
                cable_done(&w);
        }
        leader_done(&l);
}

static bool is_installed(const struct cable *w) {
        return shard_log_last_index(w->f.log) == shard_log_last_index(w->leader->shard->log);
}

/* At each operation of the replica's disk, then once more on the way, then to the end; and with power
 * cut at last, all of it is there. */
TEST(a_crash_at_any_step_is_gone_on_from, .timeout_sec = 240) {
        struct leader l;
        unsigned n_runs = 0;

        leader_init(&l, SEGMENT_BYTES_MIN, 0);
        leader_produce(&l, 5, 200 * 1000);
        leader_checkpoint(&l);
        leader_produce(&l, 8, 200 * 1000);
        for (uint64_t seed = 0; seed < 2; seed++) {
                bool has_crashed = true;

                for (uint64_t n = 1; has_crashed; n++) {
                        struct cable w;

                        cable_init(&w, &l, seed * 1000 + n);
                        has_crashed = false;
                        for (unsigned i = 0; !is_installed(&w); i++) {
                                ASSERT_LT(i, 4);
                                if (i < 2)
                                        sim_disk_crash_at(w.f.disk, i == 0 ? n : 1 + n * 7 % 41);
                                ASSERT_OK(begin(&w, 0));
                                run(&w);
                                if (w.n_received > 0)
                                        ASSERT_OK(shard_log_install(w.f.log,
                                                                    w.received.last_index,
                                                                    w.received.last_term,
                                                                    w.received.joins,
                                                                    /* is_damaged= */ false,
                                                                    &(struct log_floor){}));
                                sim_disk_run_jobs(w.f.disk);
                                if (!sim_disk_has_crashed(w.f.disk)) {
                                        ASSERT_TRUE(is_installed(&w));
                                        break;
                                }
                                has_crashed |= i == 0;
                                w.sink = ship_sink_free(w.sink);
                                log_fixture_power_cut(&w.f);
                                ASSERT_OK(log_fixture_open(&w.f));
                        }
                        log_fixture_power_cut(&w.f);
                        ASSERT_OK(log_fixture_open(&w.f));
                        ASSERT_EQ(w.f.report.n_damaged_regions, 0);
                        check_is_leaders(&w);
                        n_runs++;
                        cable_done(&w);
                }
        }
        ASSERT_GE(n_runs, 60);
        leader_done(&l);
}

/* ---- Flipped bits ---- */

/* In what lies under incoming/ while nobody receives: it is received again from there on. */
TEST(a_bit_that_flips_between_two_attempts_is_received_again, .timeout_sec = 60) {
        struct leader l;

        leader_init(&l, SEGMENT_BYTES_MIN, 0);
        leader_produce(&l, 20, 200 * 1000);
        for (unsigned i = 0; i < 24; i++) {
                static const char *const names[] = { "00000000000000000001.log", "received" };
                _cleanup_(mem_freep) char *path =
                        mem_asprintf(INCOMING "/%s", names[i % ELEMENTSOF(names)]);
                struct cable w;
                uint64_t size;

                cable_init(&w, &l, i);
                w.cut_at = 3;
                ASSERT_OK(begin(&w, 0));
                run(&w);
                ASSERT_EQ(w.error, -ECONNRESET);
                ASSERT_OK(sim_disk_peek_size(w.f.disk, path, &size));
                ASSERT_GT(size, 0);
                ASSERT_OK(sim_disk_flip_bit(w.f.disk, path, random_below(&w.random, size), i % 8));
                ASSERT_OK(begin(&w, 0));
                run(&w);
                ASSERT_EQ(w.n_failed, 0);
                ASSERT_EQ(install(&w), 0);
                check_is_leaders(&w);
                cable_done(&w);
        }
        leader_done(&l);
}

static void flip_in_body(struct cable *w, struct frame *f) {
        if (f->type == FRAME_CATCH_UP_READ && w->n_reads == 2)
                ((uint8_t *) f->body.data)[random_below(&w->random, f->body.size)] ^= 1;
}

TEST(a_bit_that_flips_on_the_way_is_seen) {
        struct leader l;

        leader_init(&l, SEGMENT_BYTES_MIN, 0);
        leader_produce(&l, 12, 200 * 1000);
        for (unsigned i = 0; i < 20; i++) {
                struct cable w;

                cable_init(&w, &l, i);
                w.mutate = flip_in_body;
                ASSERT_OK(begin(&w, 0));
                run(&w);
                ASSERT_EQ(w.error, -EPROTO);
                cable_done(&w);
        }
        leader_done(&l);
}

/* On the leader's disk, where it has not noticed: the checksum of the chunk is right, what is in it
 * is not. */
TEST(what_is_damaged_at_the_leader_is_not_installed, .timeout_sec = 60) {
        for (unsigned i = 0; i < 12; i++) {
                struct leader l;
                struct cable w;

                leader_init(&l, SEGMENT_BYTES_MIN, 0);
                leader_produce(&l, 12, 200 * 1000);
                cable_init(&w, &l, i);
                ASSERT_OK(sim_disk_flip_bit(l.disk,
                                            DIR "/00000000000000000001.log",
                                            8 + random_below(&w.random, 500 * 1000),
                                            i % 8));
                ASSERT_OK(begin(&w, 0));
                run(&w);
                if (w.n_received == 0)
                        ASSERT_TRUE(w.error == -EBADMSG || w.error == -EPROTO);
                else {
                        ASSERT_EQ(install(&w), 0); /* it hit padding */
                        check_is_leaders(&w);
                }
                cable_done(&w);
                leader_done(&l);
        }
}

/* Another leader has the same file, and it is good: what came of it before does not count. */
TEST(what_was_damaged_where_it_came_from_is_received_again, .timeout_sec = 60) {
        for (unsigned i = 0; i < 4; i++) {
                _cleanup_(mem_freep) char *path = NULL;
                struct shard_log_segment g;
                struct leader l;
                struct cable w;

                leader_init(&l, SEGMENT_BYTES_MIN, 0);
                leader_produce(&l, 12, 200 * 1000);
                shard_log_segment(l.shard->log, i % 2, &g);
                path = mem_strdup(g.path);
                cable_init(&w, &l, i);
                ASSERT_OK(sim_disk_flip_bit(l.disk, path, 100 * 1000, i));
                for (unsigned k = 0; k < 2; k++) {
                        ASSERT_OK(begin(&w, 0));
                        run(&w);
                        ASSERT_EQ(w.error, -EBADMSG);
                }
                ASSERT_OK(sim_disk_flip_bit(l.disk, path, 100 * 1000, i));
                ASSERT_OK(begin(&w, 0));
                run(&w);
                ASSERT_EQ(w.error, 0);
                ASSERT_EQ(install(&w), 0);
                check_is_leaders(&w);
                cable_done(&w);
                leader_done(&l);
        }
}

static void flip_in_checkpoint(struct cable *w, uint64_t index) {
        _cleanup_(mem_freep) char *path = checkpoint_path(DIR, index);

        ASSERT_OK(sim_disk_flip_bit(w->leader->disk, path, CHECKPOINT_HEADER_BYTES + 5, 1));
}

/* It was good when it was chosen. */
static void flip_once_held(struct cable *w, struct frame *f) {
        struct catch_up_file row;

        if (f->type != FRAME_CATCH_UP_OPEN)
                return;
        memcpy(&row, f->table.data + f->table.size - sizeof(row), sizeof(row));
        ASSERT_EQ(row.kind, CATCH_UP_CHECKPOINT);
        w->seed = le64_get(row.index);
        flip_in_checkpoint(w, w->seed);
}

/* Likewise the checkpoint, where the log does not begin with the first entry. */
TEST(a_checkpoint_that_was_damaged_is_received_again, .timeout_sec = 60) {
        struct leader l;
        struct cable w;

        leader_init(&l, SEGMENT_BYTES_MIN, 0);
        leader_produce(&l, 17, 200 * 1000);
        leader_checkpoint(&l);
        retention_set_limits(l.shard->retention,
                             &(struct retention_limits){ .max_bytes = 1 << 20 });
        for (unsigned i = 0; i < 10; i++)
                leader_run(&l);
        ASSERT_GT(shard_log_first_index(l.shard->log), 1);
        retention_set_limits(l.shard->retention, &(struct retention_limits){});

        cable_init(&w, &l, 1);
        w.mutate = flip_once_held;
        ASSERT_OK(begin(&w, 0));
        run(&w);
        ASSERT_EQ(w.error, -EBADMSG);
        flip_in_checkpoint(&w, w.seed); /* it is good again */
        w.mutate = NULL;
        ASSERT_OK(begin(&w, 0));
        run(&w);
        ASSERT_EQ(w.error, 0);
        ASSERT_EQ(install(&w), 0);
        check_is_leaders(&w);
        cable_done(&w);
        leader_done(&l);
}

/* ---- Senders that lie ---- */

static struct catch_up_file *rows_of(struct frame *f, size_t *ret_n) {
        *ret_n = f->table.size / sizeof(struct catch_up_file);
        return (struct catch_up_file *) f->table.data;
}

static void lie(struct cable *w, struct frame *f) {
        struct catch_up_file *rows, row;
        size_t n;

        if (f->type == FRAME_CATCH_UP_READ) {
                switch (w->seed) {
                case 0: /* less than was asked for */
                        f->body.size--;
                        break;
                case 1:
                        f->body.size = 0;
                        break;
                default:
                        break;
                }
                return;
        }
        if (f->type != FRAME_CATCH_UP_OPEN)
                return;
        rows = rows_of(f, &n);
        if (n < 3)
                return;
        switch (w->seed) {
        case 2: /* order */
                row = rows[0];
                rows[0] = rows[1];
                rows[1] = row;
                break;
        case 3: /* the same twice */
                rows[1] = rows[0];
                break;
        case 4: /* endless */
                rows[1].n_bytes = le64_of(UINT64_MAX);
                break;
        case 5:
                rows[0].n_bytes = le64_of(UINT64_C(1) << 40);
                break;
        case 6:
                rows[0].n_bytes = le64_of(17);
                break;
        case 7:
                rows[0].index = le64_of(0);
                break;
        case 8:
                rows[0].index = le64_of(UINT64_MAX);
                break;
        case 9:
                rows[0].kind = 77;
                break;
        case 10:
                rows[0].kind = CATCH_UP_CHECKPOINT;
                break;
        case 11: /* not whole rows */
                f->table.size -= 5;
                break;
        case 12: /* one left out */
                rows[1] = rows[2];
                f->table.size -= sizeof(rows[0]) * (n - 2);
                break;
        case 13: /* one under another's name */
                rows[1].index = le64_of(le64_get(rows[1].index) + 1);
                break;
        case 14: /* longer than it is */
                rows[1].n_bytes = le64_of(le64_get(rows[1].n_bytes) + 512);
                break;
        case 15: /* shorter */
                rows[1].n_bytes = le64_of(le64_get(rows[1].n_bytes) - 512);
                break;
        case 16: /* none at all */
                f->table.size = 0;
                break;
        case 17: /* an answer to something else */
                f->type = FRAME_STATUS;
                break;
        case 18: /* a header that is none */
                f->header.size = 1;
                break;
        default: /* anything */
                for (unsigned i = 0; i < 3; i++)
                        ((uint8_t *) f->table.data)[random_below(&w->random, f->table.size)] ^=
                                (uint8_t) (1u << random_below(&w->random, 8));
                break;
        }
}

#define N_LIES 19u

TEST(a_sender_that_lies_gets_nowhere, .timeout_sec = 120) {
        struct leader l;

        leader_init(&l, SEGMENT_BYTES_MIN, 0);
        leader_produce(&l, 5, 200 * 1000);
        leader_checkpoint(&l);
        leader_produce(&l, 10, 200 * 1000);
        for (unsigned i = 0; i < N_LIES + 100; i++) {
                struct cable w;

                cable_init(&w, &l, i);
                ASSERT_OK(log_fixture_write(&w.f, 4));
                w.seed = i;
                w.mutate = lie;
                ASSERT_OK(begin(&w, 0));
                run(&w);
                if (i < N_LIES)
                        ASSERT_EQ(w.n_received, 0);
                if (w.n_received == 0) {
                        ASSERT_TRUE(w.error == -EPROTO || w.error == -EBADMSG ||
                                    w.error == -ENOSPC || w.error == -EAGAIN ||
                                    w.error == -EREMOTEIO);
                        log_fixture_check(&w.f, 1, 4, NULL);
                } else {
                        /* What was flipped said nothing: an identity. */
                        ASSERT_EQ(install(&w), 0);
                        check_is_leaders(&w);
                }

                /* The truth is listened to afterwards, whatever the lies left there. */
                w.mutate = NULL;
                if (w.n_received == 0) {
                        ASSERT_OK(begin(&w, 0));
                        run(&w);
                        ASSERT_EQ(w.n_failed, 0);
                        ASSERT_EQ(install(&w), 0);
                        check_is_leaders(&w);
                }
                cable_done(&w);
        }
        leader_done(&l);
}

/* ---- What an asker may not do ---- */

/* As of a log with so many small segments. */
static void list_many(struct cable *w, struct frame *f) {
        const size_t n = 500000;
        Drmq__Proto__CatchUpOpenResponse m = DRMQ__PROTO__CATCH_UP_OPEN_RESPONSE__INIT;
        struct catch_up_file *rows;
        struct byte_writer writer;

        (void) w;
        if (f->type != FRAME_CATCH_UP_OPEN)
                return;
        m.hold = 1;
        m.last_index = n;
        m.last_term = 1;
        byte_writer_init(&writer, 0);
        ASSERT_OK(message_pack(&m, &writer));
        rows = new0(struct catch_up_file, n);
        for (size_t i = 0; i < n; i++)
                rows[i] = (struct catch_up_file){
                        .index = le64_of(i + 1),
                        .n_bytes = le64_of(UINT64_C(1) << 20),
                        .kind = CATCH_UP_SEGMENT,
                };
        frame_done(f);
        f->header = slice_copy(writer.data, writer.size);
        f->table = slice_copy(rows, n * sizeof(rows[0]));
        byte_writer_done(&writer);
        mem_free(rows);
}

TEST(however_many_files_there_are_they_are_asked_for) {
        struct leader l;
        struct cable w;

        leader_init(&l, SEGMENT_BYTES_MIN, 0);
        leader_produce(&l, 1, 1000);
        cable_init(&w, &l, 1);
        w.mutate = list_many;
        ASSERT_OK(begin(&w, 0));
        run(&w);
        ASSERT_EQ(w.error, -EAGAIN); /* that is not held */
        cable_done(&w);
        leader_done(&l);
}

static void keep_hold(struct cable *w, struct frame *f) {
        Drmq__Proto__CatchUpOpenResponse *m = NULL;

        if (f->type != FRAME_CATCH_UP_OPEN)
                return;
        ASSERT_OK(message_unpack(
                &drmq__proto__catch_up_open_response__descriptor, f->header, (void **) &m));
        w->seed = m->hold;
        message_free(m);
}

TEST(an_asker_gets_only_what_is_held_for_it) {
        Drmq__Proto__CatchUpReadRequest q = DRMQ__PROTO__CATCH_UP_READ_REQUEST__INIT;
        static const struct {
                uint32_t file;
                uint64_t pos;
                uint32_t max_bytes;
        } asked[] = {
                { 1000, 0, 100 },
                { UINT32_MAX, 0, 100 },
                { 0, UINT64_MAX, 100 },
                { 0, UINT64_C(1) << 40, 100 },
                { 0, 0, 0 },
        };
        struct leader l;
        struct cable w;

        leader_init(&l, SEGMENT_BYTES_MIN, 0);
        leader_produce(&l, 12, 200 * 1000);
        cable_init(&w, &l, 1);
        w.cut_at = 1;
        ASSERT_OK(begin(&w, 0));
        w.mutate = keep_hold;
        run(&w);
        ASSERT_NE(w.seed, 0);

        for (size_t i = 0; i < ELEMENTSOF(asked); i++) {
                q.hold = w.seed;
                q.file = asked[i].file;
                q.position = asked[i].pos;
                q.max_bytes = asked[i].max_bytes;
                w.is_with_leader = true;
                ship_source_read(l.source, REPLICA, &q, &w);
                ASSERT_TRUE(w.is_answered);
                ASSERT_EQ(w.answer.type, FRAME_ERROR);
                answer_done(&w);
        }
        q.file = 0;
        q.position = 0;
        q.max_bytes = UINT32_MAX;
        w.type = FRAME_CATCH_UP_READ;
        w.is_with_leader = true;
        ship_source_read(l.source, REPLICA + 1, &q, &w); /* another's */
        ASSERT_EQ(w.answer.type, FRAME_ERROR);
        answer_done(&w);
        w.is_with_leader = true;
        ship_source_read(l.source, REPLICA, &q, &w);
        leader_run(&l);
        ASSERT_EQ(w.answer.type, FRAME_CATCH_UP_READ);
        ASSERT_LE(w.answer.body.size, SHIP_CHUNK_BYTES);
        cable_done(&w);
        leader_done(&l);
}

/* A peer that asks now and then would keep the files of a log that was long dropped. */
/* Its owner has more to do than to wait for a disk. */
TEST(who_is_to_stop_is_not_waited_for) {
        struct leader l;
        struct cable w;

        leader_init(&l, SEGMENT_BYTES_MIN, /* rate= */ 0);
        leader_produce(&l, 20, 100000);
        cable_init(&w, &l, 11);
        ASSERT_OK(begin(&w, 0));
        ASSERT_TRUE(ship_sink_stop(w.sink)); /* it has only asked */
        while (!w.is_answered) {
                if (w.asked && !w.is_with_leader)
                        deliver_question(&w);
                leader_run(&l);
        }
        deliver_answer(&w); /* now it looks at what it has */
        ASSERT_FALSE(ship_sink_stop(w.sink));
        ASSERT_FALSE(ship_sink_stop(w.sink));
        ASSERT_EQ(w.n_failed, 0);
        run(&w);
        ASSERT_EQ(w.n_failed, 1);
        ASSERT_ERROR(w.error, ECANCELED);

        ASSERT_OK(begin(&w, 0));
        run(&w);
        ASSERT_EQ(w.n_received, 1);
        ASSERT_OK(install(&w));
        check_is_leaders(&w);
        cable_done(&w);
        leader_done(&l);
}

TEST(who_reads_too_slowly_loses_the_hold) {
        Drmq__Proto__CatchUpReadRequest q = DRMQ__PROTO__CATCH_UP_READ_REQUEST__INIT;
        struct leader l;
        struct cable w;

        for (unsigned is_fast = 0; is_fast < 2; is_fast++) {
                unsigned n = 0;

                leader_init(&l, SEGMENT_BYTES_MIN, 0);
                leader_produce(&l, 40, 200 * 1000);
                cable_init(&w, &l, 1);
                w.cut_at = 1;
                ASSERT_OK(begin(&w, 0));
                w.mutate = keep_hold;
                run(&w);
                q.hold = w.seed;
                q.max_bytes = is_fast ? SHIP_CHUNK_BYTES : 100;
                for (; n < 60 && ship_source_n_holds(l.source) > 0; n++) {
                        w.type = FRAME_CATCH_UP_READ;
                        w.is_with_leader = true;
                        ship_source_read(l.source, REPLICA, &q, &w);
                        leader_run(&l);
                        answer_done(&w);
                        sim_disk_advance(l.disk, SHIP_HOLD_USEC / 3);
                }
                ASSERT_EQ(ship_source_n_holds(l.source), is_fast);
                ASSERT_GE(n * (SHIP_HOLD_USEC / 3), SHIP_SLOW_USEC);
                cable_done(&w);
                leader_done(&l);
        }
}

static int call_silently(void *userdata,
                         struct peer_call *c,
                         enum frame_type type,
                         const void *message,
                         usec_t timeout_usec) {
        (void) userdata;
        (void) c;
        (void) type;
        (void) message;
        (void) timeout_usec;
        return 0;
}

static void cancel_silently(void *userdata, struct peer_call *c) {
        (void) userdata;
        (void) c;
}

TEST(without_memory_it_ends_and_may_begin_again, .timeout_sec = 60) {
        struct leader l;
        struct cable w;

        leader_init(&l, SEGMENT_BYTES_MIN, 0);
        leader_produce(&l, 4, 100 * 1000);
        cable_init(&w, &l, 1);
        FAULT_SWEEP {
                static const struct ship_sink_events silent = {
                        .on_received = on_received,
                        .on_failed = on_failed,
                        .call = call_silently,
                        .cancel = cancel_silently,
                };
                int r;

                r = ship_sink_new(
                        &(struct ship_sink_config){ .io = w.f.io, .dir = DIR, .shard = NUMBER },
                        &silent,
                        &w,
                        &w.sink);
                if (r == -ENOMEM) {
                        ASSERT_NULL(w.sink);
                        continue;
                }
                ASSERT_OK(r);
                w.sink = ship_sink_free(w.sink);
        }
        cable_done(&w);
        leader_done(&l);
}

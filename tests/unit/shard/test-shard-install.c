/* SPDX-License-Identifier: Apache-2.0 */
/* Three replicas of a shard, each on a disk of its own, and one of them far behind, without what it had,
 * or damaged: it is sent files by the leader, goes on with the others, and votes meanwhile. */
#include <stdlib.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/messages.h"
#include "base/random.h"
#include "drmqd/core/shard/shard-internal.h"
#include "drmqd/core/repair/ship-sink.h"
#include "drmqd/core/repair/ship-source.h"
#include "drmqd/core/repair/ship.h"
#include "log/checkpoint.h"
#include "log/hold.h"
#include "log/install.h"
#include "log/segments/segment.h"
#include "proto/message.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"
#include "tests/sim/world/disk.h"

#define DIR "shard-1"
#define NUMBER 1u
#define PARTITION 5u
#define N_MEMBERS 3u
#define STEP_USEC (5 * USEC_PER_MSEC)
#define VALUE_BYTES (200 * 1000)

struct trio;

struct replica {
        struct trio *group;
        uint64_t id;
        struct sim_disk *disk;
        struct io *io;
        struct shard_transport transport;
        struct tracer tracer;
        struct shard *shard;
        struct ship_source *source;
        unsigned n_ready;
        int fatal;
        /* What it is sent. */
        struct ship_sink *sink;
        struct shard_snapshot snapshot;
        bool has_snapshot;
        struct peer_call *call;
        enum frame_type type;
        struct buf *asked;
        struct replica *with; /* the leader that has the question */
        bool is_answered;
        struct frame answer;
        unsigned n_installed;
        unsigned n_sinks, n_sinks_failed;
        unsigned n_reads, n_reads_max; /* so many are answered, then nothing is; 0: all */
        uint64_t tail_bytes;           /* 0: as the others */
        unsigned n_mismatch_events;
};

struct packet {
        struct list link;
        struct raft_message m;
        struct slice body;
        bool is_append;
};

struct trio {
        struct replica members[N_MEMBERS + 1]; /* by id */
        bool is_cut[N_MEMBERS + 1];
        bool is_mute[N_MEMBERS + 1]; /* it hears, and is not heard */
        bool cuts_installed;         /* who has installed files gets no entries behind them */
        struct list packets;
        uint64_t n_produced;
};

/* ---- The network ---- */

static void push(struct trio *g, const struct raft_message *m, struct slice body, bool is_append) {
        struct packet *p = calloc(1, sizeof(*p));

        p->m = *m;
        p->body = body;
        p->is_append = is_append;
        list_append(&g->packets, &p->link);
}

static void transport_send(void *userdata, const struct raft_message *m) {
        push(((struct replica *) userdata)->group, m, (struct slice){}, false);
}

static bool transport_has_room(void *userdata, uint64_t node_id, uint64_t incarnation) {
        const struct trio *g = ((struct replica *) userdata)->group;

        (void) incarnation;
        return !g->is_cut[node_id] && g->members[node_id].shard;
}

static int transport_append(void *userdata,
                            const struct raft_message *m,
                            const struct slice *entries,
                            size_t n) {
        size_t n_bytes = 0;
        struct slice body;
        struct buf *b;

        for (size_t i = 0; i < n; i++)
                n_bytes += entries[i].size;
        b = buf_new(MAX(n_bytes, (size_t) 1));
        n_bytes = 0;
        for (size_t i = 0; i < n; i++) {
                memcpy(b->data + n_bytes, entries[i].data, entries[i].size);
                n_bytes += entries[i].size;
        }
        body = slice_of(b, b->data, n_bytes);
        buf_unref(b);
        push(((struct replica *) userdata)->group, m, body, true);
        return 0;
}

static void deliver(struct trio *g) {
        struct list packets;
        struct packet *p;

        list_init(&packets);
        while ((p = list_pop(&g->packets, struct packet, link)))
                list_append(&packets, &p->link);
        while ((p = list_pop(&packets, struct packet, link))) {
                struct shard *s = g->members[p->m.to].shard;

                if (s && !g->is_cut[p->m.to] && !g->is_cut[p->m.from] && !g->is_mute[p->m.from]) {
                        if (p->is_append)
                                ASSERT_OK(shard_on_append(s, &p->m, p->body));
                        else
                                shard_on_message(s, &p->m);
                }
                slice_done(&p->body);
                free(p);
        }
}

/* ---- A member ---- */

static void on_ready(void *userdata, struct shard *s) {
        (void) s;
        ((struct replica *) userdata)->n_ready++;
}

static void on_checkpoint(void *userdata, struct shard *s, int error) {
        (void) userdata;
        (void) s;
        (void) error;
}

static void on_fatal(void *userdata, int error, const char *what) {
        ASSERT_NOT_NULL(what);
        ((struct replica *) userdata)->fatal = error;
}

static void on_event_done(void *userdata) {
        (void) userdata;
}

static struct replica *raft_leader_of(struct trio *g);

static void on_changed(void *userdata, struct shard *s, unsigned changes) {
        struct replica *m = userdata;
        struct replica *leader = raft_leader_of(m->group);

        if (!(changes & SHARD_INSTALLED))
                return;
        /* What it was to go on from may have been cut meanwhile: it begins anew. */
        ASSERT_TRUE(s->install_result >= 0 || s->install_result == -ESTALE);
        m->n_installed += s->install_result >= 0;
        m->group->is_cut[m->id] |= m->group->cuts_installed;
        m->has_snapshot = false;
        if (leader)
                shard_on_shipped(leader->shard,
                                 m->id,
                                 m->id * 10,
                                 s->install_result >= 0,
                                 shard_log_last_index(s->log));
}

static bool wants_files(void *userdata, struct shard *s, uint64_t prev_index) {
        (void) userdata;
        return ship_is_due(s, prev_index);
}

static const struct shard_events shard_events = {
        .on_ready = on_ready,
        .on_checkpoint = on_checkpoint,
        .on_fatal = on_fatal,
        .on_changed = on_changed,
        .wants_files = wants_files,
        .on_event_done = on_event_done,
};

static struct slice copy_bytes(const void *p, size_t n) {
        struct buf *b = buf_new(MAX(n, (size_t) 1));
        struct slice s;

        if (n > 0)
                memcpy(b->data, p, n);
        s = slice_of(b, b->data, n);
        buf_unref(b);
        return s;
}

static void source_answer(void *userdata, void *ask, const struct ship_answer *a) {
        struct replica *m = ask;
        struct byte_writer w;

        (void) userdata;
        m->with = NULL;
        byte_writer_init(&w, 0);
        if (a->error != DRMQ_ERROR_NONE) {
                Drmq__Proto__ErrorResponse e = DRMQ__PROTO__ERROR_RESPONSE__INIT;
                Drmq__Proto__Error error = DRMQ__PROTO__ERROR__INIT;

                error.code = a->error;
                e.error = &error;
                ASSERT_OK(message_pack(&e, &w));
        } else
                ASSERT_OK(message_pack(a->message, &w));
        frame_done(&m->answer);
        m->is_answered = true;
        m->answer = (struct frame){
                .type = (uint16_t) (a->error ? FRAME_ERROR : m->type),
                .header = copy_bytes(w.data, w.size),
                .table = copy_bytes(a->table, a->table_bytes),
                .body = copy_bytes(a->body ? a->body->data : NULL, a->body ? a->body->size : 0),
        };
        byte_writer_done(&w);
}

static void on_trace(void *userdata, const struct log_record *record) {
        struct replica *m = userdata;

        m->n_mismatch_events +=
                record->message_id && streq(record->message_id, DRMQ_MESSAGE_CHECKPOINT_MISMATCH);
}

static void member_open(struct replica *m) {
        m->tracer = (struct tracer){ .emit = on_trace, .userdata = m };
        m->transport = (struct shard_transport){
                .userdata = m,
                .send = transport_send,
                .has_room = transport_has_room,
                .send_append = transport_append,
        };
        ASSERT_OK(shard_new(m->io,
                            &(struct shard_config){
                                    .number = NUMBER,
                                    .node_id = m->id,
                                    .incarnation = m->id * 10,
                                    .dir = DIR,
                                    .segment_bytes = SEGMENT_BYTES_MIN,
                                    .group_bytes = GROUP_BYTES_DEFAULT,
                                    .append_budget_bytes = APPEND_BUDGET_BYTES_DEFAULT,
                                    .checkpoint_bytes = CHECKPOINT_BYTES_DEFAULT,
                                    .tail_bytes = m->tail_bytes ?: 1 << 20,
                                    .transport = &m->transport,
                                    .tracer = &m->tracer,
                            },
                            &shard_events,
                            m,
                            &m->shard));
        ASSERT_OK(ship_source_new(m->io, 0, source_answer, on_event_done, m, &m->source));
        shard_start(m->shard);
}

static void member_end_sink(struct replica *m) {
        m->sink = ship_sink_free(m->sink);
        m->snapshot.state = state_free(m->snapshot.state);
        m->has_snapshot = false;
        frame_done(&m->answer);
        m->answer = (struct frame){};
        m->is_answered = false;
        m->asked = buf_unref(m->asked);
}

static void member_close(struct replica *m, bool power_cut) {
        if (!m->shard)
                return;
        if (power_cut)
                sim_disk_power_cut(m->disk);
        else
                sim_disk_kill(m->disk);
        member_end_sink(m);
        m->source = ship_source_free(m->source);
        m->shard = shard_free(m->shard);
        sim_disk_restart(m->disk);
}

/* The first @n_first of them are a group; the others have nothing, and wait to be told. */
static void group_init_some(struct trio *g, uint64_t seed, unsigned n_first) {
        struct raft_membership membership = { .n = n_first };
        struct byte_writer w;

        *g = (struct trio){};
        list_init(&g->packets);
        for (unsigned i = 0; i < n_first; i++)
                membership.members[i] = (struct raft_member){ .node_id = i + 1,
                                                              .incarnation = (i + 1) * 10,
                                                              .flags = RAFT_VOTER };
        byte_writer_init(&w, 0);
        ASSERT_OK(membership_encode(&membership, &w));
        for (uint64_t i = 1; i <= N_MEMBERS; i++) {
                struct replica *m = g->members + i;

                m->group = g;
                m->id = i;
                ASSERT_OK(sim_disk_new(seed * 10 + i, &m->disk));
                m->io = sim_disk_io(m->disk);
                ASSERT_OK(io_mkdir(m->io, DIR));
                ASSERT_OK(shard_log_create(m->io,
                                           DIR,
                                           NUMBER,
                                           &(struct entry){
                                                   .index = 1,
                                                   .term = 1,
                                                   .append_time_ms = 1,
                                                   .kind = ENTRY_MEMBERSHIP,
                                                   .body = w.data,
                                                   .body_bytes = (uint32_t) w.size,
                                           },
                                           i <= n_first,
                                           /* is_blind= */ false));
                ASSERT_OK(io_sync_dir(m->io, DIR));
                ASSERT_OK(io_sync_dir(m->io, "."));
                member_open(m);
        }
        byte_writer_done(&w);
}

static void group_init(struct trio *g, uint64_t seed) {
        group_init_some(g, seed, N_MEMBERS);
}

static void group_done(struct trio *g) {
        for (uint64_t i = 1; i <= N_MEMBERS; i++) {
                member_close(g->members + i, false);
                sim_disk_free(g->members[i].disk);
        }
        g->is_cut[1] = g->is_cut[2] = g->is_cut[3] = true;
        deliver(g);
}

static struct replica *raft_leader_of(struct trio *g) {
        struct replica *found = NULL;

        for (uint64_t i = 1; i <= N_MEMBERS; i++) {
                struct replica *m = g->members + i;

                if (m->shard && m->shard->raft && raft_role(m->shard->raft) == RAFT_LEADER &&
                    !g->is_cut[i] &&
                    (!found || raft_term(m->shard->raft) > raft_term(found->shard->raft)))
                        found = m;
        }
        return found;
}

/* One that takes requests. */
static struct replica *leader_of(struct trio *g) {
        struct replica *found = NULL;

        for (uint64_t i = 1; i <= N_MEMBERS; i++) {
                struct replica *m = g->members + i;

                if (m->shard && shard_is_writable(m->shard) && !g->is_cut[i] &&
                    (!found || raft_term(m->shard->raft) > raft_term(found->shard->raft)))
                        found = m;
        }
        return found;
}

/* ---- Files ---- */

static int sink_call(void *userdata,
                     struct peer_call *c,
                     enum frame_type type,
                     const void *message,
                     usec_t timeout_usec) {
        struct replica *m = userdata;
        struct byte_writer w;

        (void) timeout_usec;
        buf_unref(m->asked);
        byte_writer_init(&w, 0);
        ASSERT_OK(message_pack(message, &w));
        m->call = c;
        m->type = type;
        m->asked = buf_new(w.size);
        memcpy(m->asked->data, w.data, w.size);
        byte_writer_done(&w);
        return 0;
}

static void sink_cancel(void *userdata, struct peer_call *c) {
        struct replica *m = userdata;

        if (m->call == c)
                m->call = NULL;
}

static void on_received(void *userdata, struct ship_received *received) {
        struct replica *m = userdata;
        const bool has_all = received->has_all;

        m->snapshot = (struct shard_snapshot){
                .last_index = received->last_index,
                .last_term = received->last_term,
                .joins = received->joins,
                .checkpoint_index = received->checkpoint_index,
                .checkpoint_hash = received->checkpoint_hash,
                .checkpoint_log_start_index = received->checkpoint_log_start_index,
                .state = TAKE_PTR(received->state),
        };
        m->sink = ship_sink_free(m->sink);
        m->has_snapshot = !has_all;
        if (has_all && raft_leader_of(m->group))
                shard_on_shipped(raft_leader_of(m->group)->shard,
                                 m->id,
                                 m->id * 10,
                                 true,
                                 shard_log_last_index(m->shard->log));
}

static void on_failed(void *userdata, int error, const char *what) {
        struct replica *m = userdata;

        (void) error;
        ASSERT_NOT_NULL(what);
        m->n_sinks_failed++;
        member_end_sink(m);
}

static const struct ship_sink_events sink_events = {
        .on_received = on_received,
        .on_failed = on_failed,
        .call = sink_call,
        .cancel = sink_cancel,
        .on_event_done = on_event_done,
};

static void ask(struct replica *m, struct replica *leader) {
        const struct slice header = { .data = m->asked->data, .size = m->asked->capacity };
        void *q = NULL;

        m->with = leader;
        if (m->type == FRAME_CATCH_UP_OPEN) {
                ASSERT_OK(message_unpack(
                        &drmq__proto__catch_up_open_request__descriptor, header, &q));
                ship_source_open(leader->source, leader->shard, m->id, q, m);
        } else if (m->type == FRAME_CATCH_UP_READ) {
                ASSERT_OK(message_unpack(
                        &drmq__proto__catch_up_read_request__descriptor, header, &q));
                if (m->n_reads_max == 0 || m->n_reads++ < m->n_reads_max)
                        ship_source_read(leader->source, m->id, q, m);
                else
                        m->with = NULL;
        } else {
                ASSERT_OK(message_unpack(
                        &drmq__proto__catch_up_close_request__descriptor, header, &q));
                ship_source_close(leader->source, m->id, q, m);
        }
        message_free(q);
        m->asked = buf_unref(m->asked);
}

static bool needs_files(struct replica *leader, uint64_t id) {
        for (unsigned i = 0; i < raft_n_members(leader->shard->raft); i++) {
                struct raft_member_status st;

                raft_member_status(leader->shard->raft, i, &st);
                if (st.member.node_id == id)
                        return st.state == RAFT_SNAPSHOT;
        }
        return false;
}

/* The part of ship.c and of the links. */
static void files_step(struct trio *g, struct replica *m) {
        struct replica *leader = raft_leader_of(g);

        if (!m->shard || g->is_cut[m->id] || !leader || leader == m)
                return;
        if (!m->sink && !m->has_snapshot && !m->shard->install && needs_files(leader, m->id) &&
            raft_leader(m->shard->raft) == leader->id) {
                m->n_sinks++;
                ASSERT_OK(ship_sink_new(
                        &(struct ship_sink_config){
                                .io = m->io,
                                .dir = DIR,
                                .shard = NUMBER,
                                .term = raft_term(leader->shard->raft),
                                .has_index = shard_sound_index(m->shard),
                        },
                        &sink_events,
                        m,
                        &m->sink));
        }
        if (m->asked && !m->with)
                ask(m, leader);
        if (m->is_answered) {
                struct peer_call *c = TAKE_PTR(m->call);
                struct frame f = m->answer;

                m->answer = (struct frame){};
                m->is_answered = false;
                if (c)
                        c->on_done(c, 0, &f);
                frame_done(&f);
        }
        if (m->has_snapshot && !m->shard->install && m->snapshot.state) {
                int r = shard_install(m->shard, &m->snapshot);

                ASSERT_TRUE(r == 0 || r == -EAGAIN || r == -ESTALE);
                if (r == -ESTALE)
                        member_end_sink(m);
        }
}

/* The part of pings. */
static void tell_checkpoint(struct trio *g, const struct replica *from) {
        struct shard_heard heard = { .node_id = from->id, .incarnation = from->id * 10 };

        if (!from->shard || g->is_cut[from->id] ||
            !shard_checkpoint_hash(from->shard, &heard.index, &heard.hash))
                return;
        for (uint64_t i = 1; i <= N_MEMBERS; i++)
                if (i != from->id && g->members[i].shard && !g->is_cut[i])
                        shard_on_checkpoint_hash(g->members[i].shard, &heard);
}

static void step(struct trio *g) {
        for (uint64_t i = 1; i <= N_MEMBERS; i++) {
                struct replica *m = g->members + i;

                tell_checkpoint(g, m);
                sim_disk_advance(m->disk, STEP_USEC);
                (void) sim_disk_run_jobs(m->disk);
                ASSERT_EQ(m->fatal, 0);
                files_step(g, m);
        }
        deliver(g);
}

static struct replica *wait_leader(struct trio *g) {
        for (unsigned i = 0; i < 10000; i++) {
                struct replica *m = leader_of(g);

                if (m)
                        return m;
                step(g);
        }
        test_fail(__FILE__, __LINE__, "nobody leads");
}

static void produce(struct trio *g, unsigned n) {
        for (unsigned i = 0; i < n; i++) {
                struct replica *m = wait_leader(g);
                struct shard *s = m->shard;
                struct proposal *p = proposal_new(ENTRY_PRODUCE, 1);
                const int64_t time_ms = shard_append_time_ms(s);
                const uint64_t offset = head_next_offset(&s->head, PARTITION);
                struct batch_view v;

                ASSERT_NOT_NULL(p);
                p->hold = broker_batch(-1, -1, -1, 1, VALUE_BYTES);
                ASSERT_OK(batch_view_init(p->hold.data, p->hold.size, &v));
                ASSERT_OK(head_add(&s->head, shard_next_ticket(s), PARTITION, &v, offset, time_ms));
                p->slices[0] = (struct entry_slice){
                        .partition_id = PARTITION,
                        .base_offset = offset,
                        .batch = p->hold.data,
                        .batch_bytes = (uint32_t) p->hold.size,
                };
                (void) shard_propose(s, p, time_ms, NULL, NULL);
                for (unsigned k = 0; k < 4; k++)
                        step(g);
                g->n_produced++;
        }
}

static bool is_level(struct trio *g) {
        struct replica *leader = leader_of(g);

        if (!leader)
                return false;
        for (uint64_t i = 1; i <= N_MEMBERS; i++) {
                const struct replica *m = g->members + i;

                if (!m->shard || m->shard->install || shard_is_damaged(m->shard) ||
                    m->shard->state->index != leader->shard->state->index ||
                    shard_log_last_index(m->shard->log) != shard_log_last_index(leader->shard->log))
                        return false;
        }
        return leader->shard->state->index == shard_log_last_index(leader->shard->log);
}

static void wait_level(struct trio *g) {
        for (unsigned i = 0; !is_level(g); i++) {
                if (i > 20000)
                        test_fail(__FILE__, __LINE__, "they do not become level");
                step(g);
        }
}

/* States and logs of all are the same; all that was produced is there. */
static void check_same(struct trio *g) {
        struct shard *a = leader_of(g)->shard;
        const struct partition *p = state_partition(a->state, PARTITION);
        struct byte_writer x;

        ASSERT_GE(p ? p->next_offset : 0, g->n_produced);
        byte_writer_init(&x, 0);
        ASSERT_OK(state_encode(a->state, &x));
        for (uint64_t i = 1; i <= N_MEMBERS; i++) {
                _cleanup_(log_scan_freep) struct log_scan *ours = NULL, *theirs = NULL;
                struct shard *b = g->members[i].shard;
                const uint64_t first =
                        MAX(shard_log_first_index(a->log), shard_log_first_index(b->log));
                struct byte_writer y;

                byte_writer_init(&y, 0);
                ASSERT_OK(state_encode(b->state, &y));
                ASSERT_EQ(x.size, y.size);
                ASSERT_MEM(x.data, y.data, x.size);
                byte_writer_done(&y);
                ASSERT_FALSE(shard_is_damaged(b));

                ASSERT_OK(shard_log_scan(
                        a->log, first, shard_log_last_index(a->log), ENTRY_VERIFY_BATCHES, &ours));
                ASSERT_OK(shard_log_scan(b->log,
                                         first,
                                         shard_log_last_index(a->log),
                                         ENTRY_VERIFY_BATCHES,
                                         &theirs));
                for (uint64_t k = first; k <= shard_log_last_index(a->log); k++) {
                        struct entry e, f;

                        ASSERT_EQ(log_scan_next(ours, &e), 1);
                        ASSERT_EQ(log_scan_next(theirs, &f), 1);
                        ASSERT_EQ(e.index, f.index);
                        ASSERT_EQ(e.term, f.term);
                        ASSERT_EQ(e.n_slices, f.n_slices);
                        if (e.n_slices > 0)
                                ASSERT_MEM(e.slices[0].batch,
                                           f.slices[0].batch,
                                           f.slices[0].batch_bytes);
                }
        }
        byte_writer_done(&x);
}

static struct replica *a_follower(struct trio *g) {
        const struct replica *leader = wait_leader(g);

        return g->members + (leader->id % N_MEMBERS + 1);
}

/* ---- Far behind ---- */

/* However much it is: files are no faster, and disturb the others more. */
TEST(one_that_was_away_is_sent_entries, .timeout_sec = 60) {
        struct trio g;
        struct replica *m;

        group_init(&g, 1);
        m = a_follower(&g);
        produce(&g, 3);
        g.is_cut[m->id] = true;
        produce(&g, 40);
        ASSERT_GT(shard_log_n_segments(wait_leader(&g)->shard->log), SHIP_SEGMENTS_MIN + 1);
        g.is_cut[m->id] = false;
        wait_level(&g);
        ASSERT_EQ(m->n_sinks, 0);
        check_same(&g);
        group_done(&g);
}

/* A disk may hang for longer than a leadership lasts, and hold what is read for those before. */
TEST(what_a_disk_does_not_give_is_read_once_for_each_member, .timeout_sec = 60) {
        struct replica *m, *leader;
        struct trio g;
        struct shard *s;

        group_init(&g, 3);
        m = a_follower(&g);
        g.is_cut[m->id] = true;
        produce(&g, 10);
        leader = wait_leader(&g);
        s = leader->shard;
        g.is_cut[m->id] = false;
        for (unsigned i = 0; i < 1000 && list_is_empty(&s->senders); i++) {
                deliver(&g);
                sim_disk_advance(m->disk, STEP_USEC);
                (void) sim_disk_run_jobs(m->disk);
                sim_disk_advance(leader->disk, STEP_USEC);
        }
        ASSERT_FALSE(list_is_empty(&s->senders));
        for (unsigned i = 0; i < 5; i++) {
                unsigned n = 0;

                shard_senders_done(s);
                shard_send_more(s);
                for (const struct list *l = s->senders.next; l != &s->senders; l = l->next)
                        n++;
                ASSERT_EQ(n, 1);
        }
        wait_level(&g);
        check_same(&g);
        group_done(&g);
}

/* By all who are there, of all that was proposed. */
static void checkpoint(struct trio *g) {
        for (unsigned i = 0; i < 10; i++)
                step(g);
        ASSERT_EQ(shard_checkpoint(wait_leader(g)->shard), 0);
        for (unsigned i = 0; i < 60; i++)
                step(g);
}

/* The log of all who are there begins behind the leader's first segment. */
static void drop_first_segment(struct trio *g) {
        struct shard *s = wait_leader(g)->shard;
        struct proposal *p = proposal_new(ENTRY_ADMIN, 0);
        struct shard_log_segment segment;
        struct byte_writer w;

        checkpoint(g);
        shard_log_segment(s->log, 0, &segment);
        ASSERT_GT(segment.last_index, 4);
        byte_writer_init(&w, 0);
        byte_writer_u8(&w, ADMIN_LOG_START);
        byte_writer_uleb(&w, segment.last_index);
        byte_writer_uleb(&w, 0);
        ASSERT_OK(proposal_take_body(p, &w));
        (void) shard_propose(s, p, shard_append_time_ms(s), NULL, NULL);
        checkpoint(g);
        ASSERT_EQ(s->checkpoint_log_start_index, segment.last_index);
        ASSERT_EQ(shard_log_first_index(s->log), segment.last_index + 1);
}

/* @m lacks what the others have dropped. */
static void drop_what_it_lacks(struct trio *g, struct replica *m) {
        produce(g, 2);
        g->is_cut[m->id] = true;
        produce(g, 20);
        drop_first_segment(g);
}

TEST(one_that_lacks_what_is_no_longer_there_is_sent_files_and_goes_on, .timeout_sec = 60) {
        uint64_t n_changes;
        struct trio g;
        struct replica *m;

        group_init(&g, 2);
        m = a_follower(&g);
        drop_what_it_lacks(&g, m);
        n_changes = m->shard->state->cluster.n_changes;
        g.is_cut[m->id] = false;
        wait_level(&g);
        ASSERT_EQ(m->n_installed, 1);
        ASSERT_GT(m->shard->state->cluster.n_changes, n_changes); /* it is looked at anew */
        ASSERT_EQ(shard_log_first_index(m->shard->log),
                  shard_log_first_index(wait_leader(&g)->shard->log));
        check_same(&g);
        produce(&g, 5);
        wait_level(&g);
        ASSERT_EQ(m->n_installed, 1);
        check_same(&g);

        member_close(m, /* power_cut= */ true);
        member_open(m);
        wait_level(&g);
        check_same(&g);
        group_done(&g);
}

/* The one before says that more of the log is there than is; and nothing happens that would lead to another. */
TEST(a_leader_whose_newest_checkpoint_has_rotted_makes_another_to_be_sent, .timeout_sec = 60) {
        _cleanup_(mem_freep) char *newest = NULL;
        struct replica *m, *leader;
        struct trio g;

        group_init(&g, 4);
        m = a_follower(&g);
        drop_what_it_lacks(&g, m);
        leader = wait_leader(&g);
        newest = checkpoint_path(DIR, leader->shard->checkpoint_index);
        ASSERT_OK(sim_disk_flip_bit(leader->disk, newest, CHECKPOINT_HEADER_BYTES + 3, 1));
        g.is_cut[m->id] = false;
        wait_level(&g);
        ASSERT_EQ(m->n_installed, 1);
        ASSERT_TRUE(leader_of(&g) == leader);
        check_same(&g);
        group_done(&g);
}

/* They take no messages then, for as long as nobody makes room; all else goes on in the reserve. */
TEST(one_is_sent_files_also_where_others_have_no_more_than_the_reserve, .timeout_sec = 60) {
        struct shard_log_stats stats;
        struct replica *m, *leader;
        struct trio g;

        group_init(&g, 5);
        m = a_follower(&g);
        drop_what_it_lacks(&g, m);
        for (uint64_t i = 1; i <= N_MEMBERS; i++)
                if (g.members + i != m) {
                        shard_log_set_reserve(g.members[i].shard->log, 64 * SEGMENT_BYTES_MIN);
                        sim_disk_set_capacity(g.members[i].disk,
                                              sim_disk_used_bytes(g.members[i].disk) +
                                                      4 * SEGMENT_BYTES_MIN);
                }
        leader = wait_leader(&g);
        do {
                ASSERT_LT(g.n_produced, 100);
                produce(&g, 1);
                shard_log_stats(leader->shard->log, &stats);
        } while (!stats.is_below_reserve);
        ASSERT_ERROR(shard_log_roll(leader->shard->log), ENOSPC);

        g.n_produced = state_partition(leader->shard->state, PARTITION)->next_offset;
        g.is_cut[m->id] = false;
        wait_level(&g);
        ASSERT_EQ(m->n_installed, 1);
        check_same(&g);
        shard_log_stats(leader->shard->log, &stats);
        ASSERT_TRUE(stats.is_below_reserve);
        group_done(&g);
}

/* Of the checkpoints that the leader had when it decided what goes, a replica may lack the last one. */
TEST(what_the_checkpoint_before_the_newest_needs_stays, .timeout_sec = 60) {
        _cleanup_(mem_freep) char *newest = NULL;
        struct trio g;
        struct replica *m;

        group_init(&g, 3);
        m = a_follower(&g);
        produce(&g, 2);
        checkpoint(&g);
        produce(&g, 20);
        wait_level(&g);
        sim_disk_fail(m->disk, SIM_DISK_WRITE, "checkpoint-", 1, ENOSPC);
        drop_first_segment(&g);
        ASSERT_EQ(m->shard->n_checkpoint_failures, 1);
        ASSERT_EQ(m->shard->checkpoint_index, wait_leader(&g)->shard->checkpoint_index);

        newest = checkpoint_path(DIR, m->shard->checkpoint_index);
        member_close(m, /* power_cut= */ false);
        ASSERT_OK(sim_disk_flip_bit(m->disk, newest, CHECKPOINT_HEADER_BYTES + 3, 1));
        member_open(m);
        ASSERT_FALSE(shard_is_damaged(m->shard));
        wait_level(&g);
        ASSERT_EQ(m->n_installed, 0);
        check_same(&g);

        /* And goes with the next one. */
        for (unsigned i = 0; i < 2; i++) {
                produce(&g, 1);
                checkpoint(&g);
        }
        ASSERT_EQ(shard_log_first_index(m->shard->log),
                  shard_log_first_index(wait_leader(&g)->shard->log));
        group_done(&g);
}

/* The start that goes on with it makes its state from what it has put into place. */
TEST(a_crash_at_any_step_of_a_replacement_leaves_a_state_without_a_hole, .timeout_sec = 240) {
        bool has_crashed = true;
        unsigned n_carried_out = 0;

        for (uint64_t n = 1; has_crashed; n++) {
                struct trio g;
                struct replica *m;

                group_init(&g, 60 + n);
                m = a_follower(&g);
                drop_what_it_lacks(&g, m);
                g.is_cut[m->id] = false;
                for (unsigned i = 0; i < 4000 && !m->shard->install; i++)
                        step(&g);
                ASSERT_NOT_NULL(m->shard->install);
                sim_disk_crash_at(m->disk, n);
                for (unsigned i = 0; i < 100 && !sim_disk_has_crashed(m->disk); i++)
                        step(&g);
                has_crashed = sim_disk_has_crashed(m->disk);
                m->fatal = 0;
                member_close(m, /* power_cut= */ true);
                member_open(m);
                n_carried_out += m->shard->report.intent_carried_out;
                ASSERT_FALSE(shard_is_damaged(m->shard));
                wait_level(&g);
                check_same(&g);
                group_done(&g);
        }
        ASSERT_GE(n_carried_out, 5);
}

TEST(a_leader_that_dies_meanwhile_is_followed_by_the_next_one, .timeout_sec = 120) {
        for (unsigned n = 1; n <= 6; n++) {
                struct trio g;
                struct replica *m, *leader;

                group_init(&g, n);
                m = a_follower(&g);
                drop_what_it_lacks(&g, m);
                produce(&g, 30);
                leader = wait_leader(&g);
                m->n_reads_max = n;
                g.is_cut[m->id] = false;
                for (unsigned i = 0; i < 2000 && m->n_reads <= n && m->n_installed == 0; i++)
                        step(&g);
                ASSERT_GT(m->n_reads, n);
                member_close(leader, n % 2 == 0);
                /* The others go on, of whom one is far behind. */
                member_end_sink(m);
                m->n_reads_max = 0;
                (void) wait_leader(&g);
                member_open(leader);
                wait_level(&g);
                check_same(&g);
                produce(&g, 3);
                wait_level(&g);
                check_same(&g);
                group_done(&g);
        }
}

/* ---- Damaged ---- */

static char *newest_path(struct replica *m) {
        struct shard_log_segment s;

        shard_log_segment(m->shard->log, shard_log_n_segments(m->shard->log) - 1, &s);
        return mem_strdup(s.path);
}

/* Where: in the first group of the newest file, its header; the file's header. */
static const uint64_t damage[] = { SEGMENT_HEADER_BYTES + 500, SEGMENT_HEADER_BYTES + 12, 30 };

TEST(one_that_is_damaged_is_replaced, .timeout_sec = 120) {
        for (size_t i = 0; i < ELEMENTSOF(damage); i++) {
                _cleanup_(mem_freep) char *path = NULL;
                struct trio g;
                struct replica *m;

                group_init(&g, 3 + i);
                m = a_follower(&g);
                produce(&g, 9);
                path = newest_path(m);
                member_close(m, false);
                ASSERT_OK(sim_disk_flip_bit(m->disk, path, damage[i], 2));
                produce(&g, 2);
                member_open(m);
                ASSERT_TRUE(shard_is_damaged(m->shard));
                ASSERT_NOT_NULL(m->shard->raft);
                wait_level(&g);
                ASSERT_EQ(m->n_installed, 1);
                ASSERT_EQ(shard_log_first_index(m->shard->log), 1); /* what was good stays */
                check_same(&g);
                produce(&g, 3);
                wait_level(&g);
                check_same(&g);
                member_close(m, true);
                member_open(m);
                ASSERT_FALSE(shard_is_damaged(m->shard));
                wait_level(&g);
                group_done(&g);
        }
}

/* The only file, with the membership in it, is as if it was not there; of the state there is a checkpoint. */
TEST(one_whose_only_file_is_gone_and_whose_checkpoint_is_good_is_replaced, .timeout_sec = 60) {
        _cleanup_(mem_freep) char *path = NULL;
        struct trio g;
        struct replica *m;

        group_init(&g, 8);
        m = a_follower(&g);
        produce(&g, 2);
        wait_level(&g);
        checkpoint(&g);
        ASSERT_EQ(shard_log_n_segments(m->shard->log), 1);
        ASSERT_GT(m->shard->checkpoint_index, 0);
        path = newest_path(m);
        member_close(m, false);
        ASSERT_OK(sim_disk_flip_bit(m->disk, path, 30, 2));
        member_open(m);
        ASSERT_TRUE(shard_is_damaged(m->shard));
        ASSERT_NOT_NULL(m->shard->raft);
        wait_level(&g);
        check_same(&g);
        produce(&g, 3);
        wait_level(&g);
        check_same(&g);
        member_close(m, true);
        member_open(m);
        ASSERT_FALSE(shard_is_damaged(m->shard));
        wait_level(&g);
        group_done(&g);
}

/* Damages all entries of the log that name @membership. */
static void
forget_membership(struct replica *m, const char *path, const struct raft_membership *membership) {
        uint8_t *bytes = malloc(SEGMENT_BYTES_MIN), *p = bytes;
        struct byte_writer w;
        unsigned n_found = 0;
        ssize_t n;

        byte_writer_init(&w, 0);
        ASSERT_OK(membership_encode(membership, &w));
        n = sim_disk_peek(m->disk, path, bytes, SEGMENT_BYTES_MIN, 0);
        ASSERT_GT(n, 0);
        while ((p = memmem(p, (size_t) (bytes + n - p), w.data, w.size))) {
                ASSERT_OK(sim_disk_flip_bit(m->disk, path, (uint64_t) (p - bytes) + 5, 2));
                n_found++;
                p++;
        }
        ASSERT_GT(n_found, 0);
        byte_writer_done(&w);
        free(bytes);
}

/* It was alone first, and its log has lost what names the others. They need its vote as long as both
 * memberships count; later it needs their files. */
TEST(one_that_forgot_the_others_hears_of_them_again, .timeout_sec = 120) {
        for (unsigned is_later = 0; is_later < 2; is_later++) {
                struct raft_membership target = { .n = N_MEMBERS }, joint;
                _cleanup_(mem_freep) char *path = NULL;
                struct replica *m;
                struct trio g;

                group_init_some(&g, 70 + is_later, 1);
                for (unsigned i = 0; i < N_MEMBERS; i++)
                        target.members[i] = (struct raft_member){ .node_id = i + 1,
                                                                  .incarnation = (i + 1) * 10,
                                                                  .flags = RAFT_VOTER };
                produce(&g, 2);
                m = wait_leader(&g);
                ASSERT_EQ(m->id, 1);
                ASSERT_EQ(shard_change(m->shard, &target), 0);
                while (raft_membership(g.members[2].shard->raft)->n != N_MEMBERS ||
                       raft_membership(g.members[3].shard->raft)->n != N_MEMBERS)
                        step(&g);
                joint = *raft_membership(m->shard->raft);
                ASSERT_TRUE(membership_is_joint(&joint));
                if (is_later)
                        wait_level(&g);
                path = newest_path(m);
                member_close(m, false);
                forget_membership(m, path, &joint);
                if (is_later)
                        forget_membership(m, path, &target);

                member_open(m);
                ASSERT_TRUE(shard_is_damaged(m->shard));
                wait_level(&g);
                ASSERT_EQ(m->n_installed, 1);
                produce(&g, 2);
                wait_level(&g);
                check_same(&g);
                group_done(&g);
        }
}

/* Of the log only what is from before the others came is left; the checkpoint names them. */
TEST(one_whose_log_ends_before_the_others_came_goes_by_its_checkpoint, .timeout_sec = 60) {
        struct raft_membership target = { .n = N_MEMBERS };
        _cleanup_(mem_freep) char *path = NULL;
        struct shard_log_segment newest;
        struct replica *m;
        struct trio g;

        group_init_some(&g, 73, 1);
        for (unsigned i = 0; i < N_MEMBERS; i++)
                target.members[i] = (struct raft_member){ .node_id = i + 1,
                                                          .incarnation = (i + 1) * 10,
                                                          .flags = RAFT_VOTER };
        m = wait_leader(&g);
        while (shard_log_n_segments(m->shard->log) < 2)
                produce(&g, 1);
        ASSERT_EQ(shard_change(m->shard, &target), 0);
        wait_level(&g);
        checkpoint(&g);
        shard_log_segment(m->shard->log, shard_log_n_segments(m->shard->log) - 1, &newest);
        ASSERT_GE(m->shard->state->membership_index, newest.first_index);
        ASSERT_GE(m->shard->checkpoint_index, m->shard->state->membership_index);
        path = newest_path(m);
        member_close(m, false);
        ASSERT_OK(sim_disk_flip_bit(m->disk, path, 30, 2));

        member_open(m);
        ASSERT_TRUE(shard_is_damaged(m->shard));
        ASSERT_NOT_NULL(m->shard->raft);
        ASSERT_EQ(raft_membership(m->shard->raft)->n, N_MEMBERS);
        wait_level(&g);
        produce(&g, 3);
        wait_level(&g);
        check_same(&g);
        group_done(&g);
}

/* Its log is whole, but for what was dropped, and what would tell the state there is not. */
TEST(one_whose_state_has_a_hole_is_replaced, .timeout_sec = 60) {
        _cleanup_(mem_freep) char *path = NULL, *before = NULL;
        struct replica *m;
        struct trio g;

        group_init(&g, 50);
        m = a_follower(&g);
        produce(&g, 20);
        wait_level(&g);
        drop_first_segment(&g);
        wait_level(&g);
        ASSERT_GT(shard_log_first_index(m->shard->log), 4);
        path = checkpoint_path(DIR, m->shard->checkpoint_index);
        before = checkpoint_path(DIR, m->shard->previous_checkpoint_index);
        member_close(m, false);
        ASSERT_OK(sim_disk_flip_bit(m->disk, path, CHECKPOINT_HEADER_BYTES + 3, 2));
        ASSERT_OK(sim_disk_flip_bit(m->disk, before, CHECKPOINT_HEADER_BYTES + 3, 2));
        member_open(m);
        ASSERT_TRUE(shard_is_damaged(m->shard));
        wait_level(&g);
        ASSERT_EQ(m->n_installed, 1);
        check_same(&g);
        member_close(m, true);
        member_open(m);
        ASSERT_FALSE(shard_is_damaged(m->shard));
        wait_level(&g);
        group_done(&g);
}

/* The third is away: what the damaged one said it has must be there still, so nobody is elected who
 * lacks it; and with its vote somebody is. */
TEST(one_that_is_damaged_votes_and_does_not_stand, .timeout_sec = 120) {
        _cleanup_(mem_freep) char *path = NULL;
        struct replica *m, *leader, *third;
        struct trio g;

        group_init(&g, 9);
        m = a_follower(&g);
        leader = wait_leader(&g);
        third = g.members + (6 - m->id - leader->id);
        produce(&g, 9);
        g.is_cut[third->id] = true;
        produce(&g, 2); /* on two disks: the leader's, and the one that will be damaged */
        path = newest_path(m);
        member_close(m, false);
        ASSERT_OK(sim_disk_flip_bit(m->disk, path, SEGMENT_HEADER_BYTES + 500, 2));
        member_close(leader, false);
        member_open(m);
        ASSERT_TRUE(shard_is_damaged(m->shard));
        g.is_cut[third->id] = false;

        for (unsigned i = 0; i < 1000; i++) {
                step(&g);
                ASSERT_NULL(leader_of(&g)); /* the third lacks two, and gets no vote */
        }
        member_open(leader);
        wait_level(&g);
        ASSERT_FALSE(shard_is_damaged(m->shard));
        check_same(&g);
        group_done(&g);
}

/* What replaced its log ends before what it had on disk and may have been counted for. It is started
 * again before it has that again: it remembers. */
TEST(one_that_was_replaced_remembers_what_it_had, .timeout_sec = 120) {
        for (size_t i = 0; i < ELEMENTSOF(damage); i++) {
                _cleanup_(mem_freep) char *path = NULL;
                struct replica *m, *leader, *third;
                uint64_t had_index;
                struct trio g;

                group_init(&g, 30 + i);
                m = a_follower(&g);
                leader = wait_leader(&g);
                third = g.members + (6 - m->id - leader->id);
                produce(&g, 9);
                wait_level(&g);
                g.is_cut[third->id] = g.is_mute[m->id] = true;
                produce(&g, 2); /* on two disks, and the leader does not hear of it */
                had_index = shard_log_durable_index(m->shard->log);
                ASSERT_EQ(had_index, shard_log_last_index(leader->shard->log));
                ASSERT_LT(raft_commit_index(leader->shard->raft), had_index);
                path = newest_path(m);
                member_close(m, false);
                ASSERT_OK(sim_disk_flip_bit(m->disk, path, damage[i], 2));
                member_open(m);
                g.is_mute[m->id] = false;
                g.cuts_installed = true;
                for (unsigned k = 0; k < 2000 && m->n_installed == 0; k++)
                        step(&g);
                ASSERT_EQ(m->n_installed, 1);
                ASSERT_LT(shard_log_last_index(m->shard->log), had_index);

                member_close(m, true);
                member_close(leader, false);
                member_open(m);
                ASSERT_FALSE(shard_is_damaged(m->shard));
                ASSERT_LT(shard_log_last_index(m->shard->log), had_index);
                g.is_cut[third->id] = g.is_cut[m->id] = g.cuts_installed = false;
                for (unsigned k = 0; k < 1000; k++) {
                        step(&g);
                        ASSERT_NULL(leader_of(&g)); /* the third lacks two, and gets no vote */
                }

                /* It has them again, and stands for itself, also after another start. */
                member_open(leader);
                wait_level(&g);
                check_same(&g);
                for (unsigned k = 0; k < 50; k++)
                        step(&g);
                member_close(leader_of(&g), false);
                (void) wait_leader(&g);
                for (uint64_t id = 1; id <= N_MEMBERS; id++)
                        if (!g.members[id].shard)
                                member_open(g.members + id);
                wait_level(&g);
                check_same(&g);
                {
                        struct log_floor floor;

                        shard_log_floor(m->shard->log, &floor);
                        ASSERT_EQ(floor.index, 0);
                        ASSERT_FALSE(floor.is_blind);
                }
                group_done(&g);
        }
}

/* ---- Damaged while it runs ---- */

/* In a closed segment, in the middle of a batch. */
static void rot(struct replica *m) {
        struct shard_log_segment s;

        shard_log_segment(m->shard->log, 0, &s);
        ASSERT_TRUE(s.is_closed);
        ASSERT_OK(sim_disk_flip_bit(m->disk, s.path, s.n_bytes / 2, 3));
}

/* All that is committed, as a client fetches it. Return: 0; -EBADMSG. */
static int read_all(struct replica *m) {
        const uint64_t next = state_partition(m->shard->state, PARTITION)->next_offset;

        for (uint64_t offset = 0; offset < next;) {
                _cleanup_(log_read_freep) struct log_read *read = NULL;
                const struct log_read_slice *slices;
                size_t n;
                int r;

                ASSERT_OK(shard_log_read(
                        m->shard->log, PARTITION, offset, next, 1 << 20, NULL, &read));
                r = log_read_run(read, /* may_block= */ true);
                if (r < 0)
                        return r;
                ASSERT_EQ(r, 1);
                slices = log_read_slices(read, &n);
                offset = slices[n - 1].base_offset + 1;
        }
        return 0;
}

static void wait_installed(struct trio *g, const struct replica *m, unsigned n) {
        for (unsigned i = 0; m->n_installed < n; i++) {
                if (i > 2000)
                        test_fail(__FILE__, __LINE__, "it is not repaired");
                step(g);
        }
}

TEST(rot_that_a_reader_of_a_follower_meets_is_repaired, .timeout_sec = 60) {
        struct replica *m, *leader;
        struct trio g;

        group_init(&g, 40);
        m = a_follower(&g);
        produce(&g, 12);
        wait_level(&g);
        leader = leader_of(&g);
        rot(m);
        ASSERT_ERROR(read_all(m), EBADMSG);
        ASSERT_TRUE(shard_on_unreadable(m->shard, 0, UINT64_MAX)); /* others have it */
        ASSERT_TRUE(shard_on_unreadable(m->shard, 0, UINT64_MAX)); /* and it is being looked at */
        wait_installed(&g, m, 1);
        wait_level(&g);
        ASSERT_OK(read_all(m));
        ASSERT_TRUE(leader_of(&g) == leader);
        check_same(&g);
        produce(&g, 3);
        wait_level(&g);

        /* And once more, a moment later. */
        rot(m);
        ASSERT_ERROR(read_all(m), EBADMSG);
        ASSERT_TRUE(shard_on_unreadable(m->shard, 0, UINT64_MAX));
        wait_installed(&g, m, 2);
        wait_level(&g);
        check_same(&g);
        group_done(&g);
}

/* What stays of a file that is cut is read anew. */
TEST(rot_that_a_truncation_meets_is_repaired, .timeout_sec = 60) {
        struct shard_log_segment s;
        struct log_hold *hold;
        struct replica *m;
        struct trio g;

        group_init(&g, 41);
        produce(&g, 12);
        wait_level(&g);
        m = leader_of(&g);
        shard_log_segment(m->shard->log, shard_log_n_segments(m->shard->log) - 1, &s);
        ASSERT_GT(s.last_index, s.first_index);

        /* It leads on alone for a while, and has an entry that nobody else will have. */
        g.is_cut[m->id] = true;
        ASSERT_OK(shard_checkpoint(m->shard));
        for (unsigned i = 0; i < 10; i++)
                step(&g);
        ASSERT_GT(shard_log_durable_index(m->shard->log), s.last_index);
        ASSERT_OK(sim_disk_flip_bit(m->disk, s.path, SEGMENT_HEADER_BYTES + VALUE_BYTES / 2, 3));
        produce(&g, 3);
        g.is_cut[m->id] = false;
        for (unsigned i = 0; m->shard->n_truncations == 0; i++) {
                ASSERT_LT(i, 2000);
                step(&g);
        }
        wait_level(&g);
        /* Else it would have no files for anybody when it leads again. */
        ASSERT_OK(shard_log_hold(m->shard->log, 0, shard_log_last_index(m->shard->log), &hold));
        log_hold_free(hold);
        check_same(&g);
        group_done(&g);
}

/* What an installation leaves of the log is read anew, too. */
TEST(rot_that_an_installation_meets_is_repaired, .timeout_sec = 60) {
        struct shard_log_segment s;
        struct replica *m, *leader;
        struct trio g;

        group_init(&g, 43);
        produce(&g, 12);
        wait_level(&g);
        leader = leader_of(&g);
        m = a_follower(&g);
        ASSERT_OK(shard_checkpoint(leader->shard));
        while (leader->shard->checkpoint_index == 0)
                step(&g);
        wait_level(&g);
        g.is_cut[m->id] = true;
        produce(&g, 12);
        shard_log_segment(m->shard->log, 0, &s);
        ASSERT_TRUE(s.is_closed);
        ASSERT_OK(sim_disk_flip_bit(m->disk, s.path, s.n_bytes - SEGMENT_FOOTER_BYTES / 2, 3));
        for (unsigned i = 0; i < raft_n_members(leader->shard->raft); i++) {
                struct raft_member_status st;

                raft_member_status(leader->shard->raft, i, &st);
                if (st.member.node_id == m->id)
                        raft_needs_snapshot(leader->shard->raft, i);
        }
        g.is_cut[m->id] = false;
        wait_installed(&g, m, 1);
        ASSERT_TRUE(m->snapshot.joins);
        wait_level(&g);
        check_same(&g);
        group_done(&g);
}

TEST(a_leader_that_has_rotted_hands_over_first, .timeout_sec = 60) {
        struct replica *m;
        struct trio g;

        group_init(&g, 41);
        m = wait_leader(&g);
        produce(&g, 12);
        wait_level(&g);
        m = leader_of(&g);
        rot(m);
        ASSERT_ERROR(read_all(m), EBADMSG);
        ASSERT_TRUE(shard_on_unreadable(m->shard, 0, UINT64_MAX));
        wait_installed(&g, m, 1);
        wait_level(&g);
        ASSERT_OK(read_all(m));
        check_same(&g);
        for (uint64_t i = 1; i <= N_MEMBERS; i++)
                ASSERT_EQ(g.members[i].n_installed, g.members + i == m);
        group_done(&g);
}

/* Nobody is there to hand over to: it leads on as long as it is one, and serves what is good. */
TEST(a_leader_that_has_rotted_leads_until_somebody_can_take_over, .timeout_sec = 60) {
        struct replica *m, *far;
        struct trio g;

        group_init(&g, 42);
        m = wait_leader(&g);
        far = a_follower(&g);
        produce(&g, 2);
        g.is_cut[far->id] = true;
        produce(&g, 12);
        m = leader_of(&g);
        rot(m);
        ASSERT_ERROR(read_all(m), EBADMSG);
        /* Who has it may not say so. */
        g.is_mute[6 - m->id - far->id] = true;
        ASSERT_TRUE(shard_on_unreadable(m->shard, 0, UINT64_MAX));
        for (unsigned i = 0; i < 20; i++)
                step(&g);
        ASSERT_TRUE(shard_is_damaged(m->shard));
        ASSERT_EQ(m->n_installed, 0);
        g.is_cut[far->id] = g.is_mute[6 - m->id - far->id] = false;
        wait_installed(&g, m, 1);
        wait_level(&g);
        ASSERT_OK(read_all(m));
        check_same(&g);
        group_done(&g);
}

/* What is to be applied has rotted between a start and its commit. */
TEST(rot_that_is_met_when_it_is_applied_stops_nobody, .timeout_sec = 60) {
        _cleanup_(mem_freep) char *path = NULL;
        struct replica *m, *other;
        struct trio g;

        group_init(&g, 43);
        m = a_follower(&g);
        produce(&g, 3);
        wait_level(&g);
        other = g.members + (6 - m->id - leader_of(&g)->id);
        g.is_mute[m->id] = g.is_cut[other->id] = true;
        produce(&g, 4);
        path = newest_path(m);
        member_close(m, false);
        m->tail_bytes = 250 * 1000; /* so the next ones are read again */
        member_open(m);
        ASSERT_GT(tail_first_index(&m->shard->tail), m->shard->state->index + 1);
        ASSERT_OK(sim_disk_flip_bit(m->disk, path, SEGMENT_HEADER_BYTES + VALUE_BYTES / 2, 1));
        g.is_mute[m->id] = g.is_cut[other->id] = false;
        wait_installed(&g, m, 1);
        wait_level(&g);
        ASSERT_OK(read_all(m));
        check_same(&g);
        group_done(&g);
}

/* The follower that lacks them cannot be sent what has rotted: the leader learns of it. */
TEST(rot_that_is_met_when_it_is_sent_is_repaired, .timeout_sec = 60) {
        struct replica *m, *far;
        struct trio g;

        group_init(&g, 44);
        m = wait_leader(&g);
        far = a_follower(&g);
        g.is_cut[far->id] = true;
        produce(&g, 12);
        m = leader_of(&g);
        rot(m);
        g.is_cut[far->id] = false;
        wait_installed(&g, m, 1);
        wait_level(&g);
        check_same(&g);
        group_done(&g);
}

/* Without others nobody has it: nothing is begun. */
TEST(who_is_alone_keeps_what_is_good) {
        struct sim_disk *disk;
        struct shard *s;

        ASSERT_OK(sim_disk_new(45, &disk));
        ASSERT_OK(io_mkdir(sim_disk_io(disk), DIR));
        ASSERT_OK(shard_log_create(sim_disk_io(disk), DIR, NUMBER, NULL, 0, /* is_blind= */ false));
        ASSERT_OK(shard_new(sim_disk_io(disk),
                            &(struct shard_config){
                                    .number = NUMBER,
                                    .node_id = 1,
                                    .incarnation = 10,
                                    .dir = DIR,
                                    .segment_bytes = SEGMENT_BYTES_MIN,
                                    .group_bytes = GROUP_BYTES_DEFAULT,
                                    .append_budget_bytes = APPEND_BUDGET_BYTES_DEFAULT,
                                    .checkpoint_bytes = CHECKPOINT_BYTES_DEFAULT,
                                    .is_alone_by_default = true,
                            },
                            &shard_events,
                            NULL,
                            &s));
        ASSERT_FALSE(shard_has_others(s));
        ASSERT_FALSE(shard_on_unreadable(s, 0, UINT64_MAX));
        shard_free(s);
        sim_disk_free(disk);
}

/* At each operation of the damaged one's disk, from its start on: power cut, and again. */
TEST(a_crash_at_any_step_is_gone_on_from, .timeout_sec = 240) {
        struct trio g;
        struct replica *m;
        unsigned n_crashes = 0;

        group_init(&g, 20);
        m = a_follower(&g);
        produce(&g, 9);
        for (uint64_t n = 3; n < 140; n += 3) {
                _cleanup_(mem_freep) char *path = newest_path(m);

                member_close(m, false);
                ASSERT_OK(sim_disk_flip_bit(m->disk, path, SEGMENT_HEADER_BYTES + 500, 2));
                member_open(m);
                sim_disk_crash_at(m->disk, n);
                for (unsigned i = 0; i < 4000 && !sim_disk_has_crashed(m->disk); i++) {
                        if (is_level(&g))
                                break;
                        step(&g);
                }
                n_crashes += sim_disk_has_crashed(m->disk);
                m->fatal = 0;
                member_close(m, true);
                member_open(m);
                m->fatal = 0;
                wait_level(&g);
                check_same(&g);
                produce(&g, 1);
                wait_level(&g);
        }
        ASSERT_GE(n_crashes, 20);
        group_done(&g);
}

/* ---- Another state ---- */

/* All there are write a checkpoint of the same index. */
static void checkpoint_all(struct trio *g) {
        struct shard *s = wait_leader(g)->shard;

        wait_level(g);
        ASSERT_EQ(shard_checkpoint(s), 0);
        for (uint64_t i = 1; i <= N_MEMBERS; i++)
                for (unsigned k = 0;
                     g->members[i].shard->checkpoint_index != s->state->index || s->mark_in_flight;
                     k++) {
                        ASSERT_LT(k, 2000);
                        step(g);
                }
        wait_level(g);
}

static void check_same_checkpoints(struct trio *g) {
        uint64_t first_index, index;
        uint32_t first_hash, hash;

        step(g); /* they have told each other */
        ASSERT_TRUE(shard_checkpoint_hash(g->members[1].shard, &first_index, &first_hash));
        for (uint64_t i = 1; i <= N_MEMBERS; i++) {
                ASSERT_TRUE(shard_checkpoint_hash(g->members[i].shard, &index, &hash));
                ASSERT_EQ(index, first_index);
                ASSERT_EQ(hash, first_hash);
                ASSERT_FALSE(shard_differs(g->members[i].shard));
        }
}

/* The newest checkpoint of one that is down says something else, and is good. */
static void drift(struct replica *m) {
        _cleanup_(checkpoint_done) struct checkpoint c = {};
        _cleanup_(state_freep) struct state *state = NULL;
        struct byte_writer w;

        ASSERT_NULL(m->shard);
        ASSERT_EQ(checkpoint_load(m->io, DIR, NUMBER, &c, NULL), 1);
        ASSERT_OK(state_new(&state));
        ASSERT_OK(state_decode(state, c.body, c.body_bytes));
        state_partition(state, PARTITION)->n_bytes++;
        byte_writer_init(&w, 0);
        ASSERT_OK(state_encode(state, &w));
        ASSERT_EQ(w.size, c.body_bytes);
        memcpy(c.body, w.data, w.size);
        byte_writer_done(&w);
        ASSERT_OK(checkpoint_write(m->io, DIR, NUMBER, &c));
}

/* What is committed is applied until the log is replaced, marks too. A checkpoint of what goes would come to
 * lie beside what has come, and be the newest. */
TEST(of_what_is_being_replaced_no_checkpoint_is_made, .timeout_sec = 60) {
        struct replica *m;
        struct trio g;

        group_init(&g, 77);
        m = a_follower(&g);
        produce(&g, 6);
        checkpoint_all(&g);
        produce(&g, 3);
        wait_level(&g);
        member_close(m, false);
        drift(m);
        member_open(m);
        for (unsigned i = 0; i < 4000 && !m->shard->install; i++)
                step(&g);
        ASSERT_NOT_NULL(m->shard->install);
        ASSERT_GT(m->shard->state->index, m->shard->checkpoint_index);
        m->shard->mark_index = m->shard->state->index;
        shard_checkpoint_marked(m->shard);
        ASSERT_NULL(m->shard->checkpoint_job);
        ASSERT_EQ(m->shard->mark_index, 0);

        wait_installed(&g, m, 1);
        wait_level(&g);
        check_same(&g);
        check_same_checkpoints(&g);
        group_done(&g);
}

TEST(one_whose_state_drifted_is_replaced, .timeout_sec = 60) {
        struct replica *m, *leader;
        struct trio g;

        group_init(&g, 70);
        m = a_follower(&g);
        produce(&g, 6);
        checkpoint_all(&g);
        check_same_checkpoints(&g);
        leader = leader_of(&g);
        member_close(m, false);
        drift(m);
        member_open(m);
        while (!m->shard->waits_for_repair)
                step(&g);
        /* Whatever the others have, it does not go on with that. */
        shard_on_unrepaired(m->shard);
        ASSERT_TRUE(m->shard->waits_for_repair);
        wait_installed(&g, m, 1);
        wait_level(&g);
        ASSERT_TRUE(leader_of(&g) == leader);
        check_same(&g);
        ASSERT_EQ(m->shard->n_checkpoint_mismatches, 1);
        ASSERT_EQ(m->n_mismatch_events, 2); /* it differs; it is replaced */
        for (uint64_t i = 1; i <= N_MEMBERS; i++)
                if (g.members + i != m) {
                        ASSERT_EQ(g.members[i].shard->n_checkpoint_mismatches, 1);
                        ASSERT_EQ(g.members[i].n_mismatch_events, 1);
                        ASSERT_EQ(g.members[i].n_installed, 0);
                }
        /* The leader's checkpoint came with the files. */
        check_same_checkpoints(&g);

        produce(&g, 2);
        checkpoint_all(&g);
        check_same_checkpoints(&g);
        member_close(m, true);
        member_open(m);
        wait_level(&g);
        check_same(&g);
        check_same_checkpoints(&g);
        ASSERT_EQ(m->n_installed, 1);
        group_done(&g);
}

TEST(a_leader_whose_state_drifted_hands_over_first, .timeout_sec = 60) {
        struct replica *m;
        struct trio g;

        group_init(&g, 71);
        produce(&g, 6);
        checkpoint_all(&g);
        m = leader_of(&g);
        m->shard->checkpoint_hash ^= 1;
        wait_installed(&g, m, 1);
        wait_level(&g);
        ASSERT_TRUE(leader_of(&g) != m);
        check_same(&g);
        check_same_checkpoints(&g);
        for (uint64_t i = 1; i <= N_MEMBERS; i++)
                ASSERT_EQ(g.members[i].n_installed, g.members + i == m);
        group_done(&g);
}

TEST(one_against_one_is_told_and_nobody_is_replaced, .timeout_sec = 60) {
        struct replica *m, *leader, *third;
        struct shard_heard stranger;
        struct trio g;

        group_init(&g, 72);
        m = a_follower(&g);
        produce(&g, 6);
        checkpoint_all(&g);
        leader = leader_of(&g);
        third = g.members + (6 - m->id - leader->id);
        member_close(m, false);
        member_close(third, false);
        drift(m);
        member_open(m);
        leader->shard->n_heard = 0; /* as after a start */
        for (unsigned i = 0; i < 500; i++)
                step(&g);
        leader = wait_leader(&g);
        ASSERT_TRUE(shard_differs(m->shard));
        ASSERT_FALSE(shard_is_damaged(m->shard));
        ASSERT_EQ(m->n_mismatch_events, 1);
        ASSERT_EQ(m->n_installed + leader->n_installed, 0);

        /* Nor by the word of who is no member. */
        stranger = (struct shard_heard){ .node_id = third->id, .incarnation = 999 };
        ASSERT_TRUE(shard_checkpoint_hash(leader->shard, &stranger.index, &stranger.hash));
        shard_on_checkpoint_hash(m->shard, &stranger);
        ASSERT_EQ(m->shard->n_heard, 1);
        ASSERT_FALSE(shard_is_damaged(m->shard));

        member_open(third); /* two against one */
        wait_installed(&g, m, 1);
        wait_level(&g);
        check_same(&g);
        check_same_checkpoints(&g);
        ASSERT_EQ(m->n_mismatch_events, 2);
        group_done(&g);
}

TEST(a_bit_that_flips_in_a_checkpoint_is_no_drift, .timeout_sec = 60) {
        _cleanup_(mem_freep) char *path = NULL;
        struct replica *m;
        struct trio g;

        group_init(&g, 73);
        m = a_follower(&g);
        produce(&g, 3);
        checkpoint_all(&g);
        path = checkpoint_path(DIR, m->shard->checkpoint_index);
        member_close(m, false);
        ASSERT_OK(sim_disk_flip_bit(m->disk, path, CHECKPOINT_HEADER_BYTES + 3, 2));
        member_open(m);
        for (unsigned i = 0; i < 200; i++)
                step(&g);
        wait_level(&g);
        for (uint64_t i = 1; i <= N_MEMBERS; i++) {
                ASSERT_EQ(g.members[i].n_mismatch_events, 0);
                ASSERT_EQ(g.members[i].n_installed, 0);
        }
        check_same(&g);
        group_done(&g);
}

/* The one before it counts again, and what its hash is nobody has looked at. */
TEST(a_bit_that_flips_meanwhile_is_no_drift_either, .timeout_sec = 60) {
        _cleanup_(mem_freep) char *path = NULL;
        struct replica *m;
        struct trio g;
        uint64_t index;
        uint32_t hash;

        group_init(&g, 74);
        m = a_follower(&g);
        produce(&g, 3);
        checkpoint_all(&g);
        produce(&g, 3);
        checkpoint_all(&g);
        path = checkpoint_path(DIR, m->shard->checkpoint_index);
        ASSERT_OK(sim_disk_flip_bit(m->disk, path, CHECKPOINT_HEADER_BYTES + 3, 2));
        produce(&g, 3);
        ASSERT_EQ(shard_checkpoint(wait_leader(&g)->shard), 0);
        for (unsigned i = 0; m->shard->n_checkpoint_failures == 0; i++) {
                ASSERT_LT(i, 2000);
                ASSERT_TRUE(shard_checkpoint_hash(m->shard, &index, &hash));
                step(&g);
        }
        ASSERT_GT(m->shard->checkpoint_index, 0);
        ASSERT_FALSE(shard_checkpoint_hash(m->shard, &index, &hash));
        wait_level(&g);
        produce(&g, 3);
        checkpoint_all(&g);
        check_same_checkpoints(&g);
        for (uint64_t i = 1; i <= N_MEMBERS; i++) {
                ASSERT_EQ(g.members[i].n_mismatch_events, 0);
                ASSERT_EQ(g.members[i].n_installed, 0);
        }
        check_same(&g);
        group_done(&g);
}

/* Its state in memory is right, so it needs no files from the leader. */
TEST(one_whose_checkpoints_have_all_rotted_writes_one_from_memory, .timeout_sec = 60) {
        struct replica *m;
        struct trio g;

        group_init(&g, 75);
        m = a_follower(&g);
        produce(&g, 20);
        drop_first_segment(&g);
        for (unsigned i = 0; i < 2; i++) {
                produce(&g, 3);
                checkpoint_all(&g);
        }
        ASSERT_GT(shard_log_first_index(m->shard->log), 1);
        for (unsigned i = 0; i < 2; i++) {
                _cleanup_(mem_freep) char *path = checkpoint_path(
                        DIR,
                        i == 0 ? m->shard->checkpoint_index : m->shard->previous_checkpoint_index);

                ASSERT_OK(sim_disk_flip_bit(m->disk, path, CHECKPOINT_HEADER_BYTES + 3, 2));
        }
        produce(&g, 3);
        ASSERT_EQ(shard_checkpoint(wait_leader(&g)->shard), 0);
        for (unsigned i = 0; m->shard->n_checkpoint_failures == 0 || m->shard->checkpoint_job;
             i++) {
                ASSERT_LT(i, 2000);
                step(&g);
                ASSERT_FALSE(shard_is_damaged(m->shard));
        }
        ASSERT_EQ(m->shard->checkpoint_index, m->shard->state->index);
        member_close(m, /* power_cut= */ false);
        member_open(m);
        ASSERT_FALSE(shard_is_damaged(m->shard));
        wait_level(&g);
        produce(&g, 3);
        checkpoint_all(&g);
        check_same_checkpoints(&g);
        check_same(&g);
        ASSERT_EQ(m->n_installed, 0);
        group_done(&g);
}

/* ---- Anything ---- */

struct asker {
        struct waiter waiter;
        struct trio *group;
        uint64_t offset;
        uint32_t crc;
};

/* By offset: what was acknowledged. */
struct acknowledged {
        uint32_t crc;
        bool is_set;
};
static struct acknowledged acknowledged[4096];

static void on_outcome(struct waiter *w, int error) {
        struct asker *a = CONTAINER_OF(w, struct asker, waiter);

        if (error >= 0) {
                ASSERT_LT(a->offset, ELEMENTSOF(acknowledged));
                acknowledged[a->offset] = (struct acknowledged){ .crc = a->crc, .is_set = true };
        }
        free(a);
}

static void try_produce(struct trio *g, struct random *random) {
        struct replica *m = leader_of(g);
        struct asker *a;
        struct proposal *p;
        struct batch_view v;
        struct shard *s;
        int64_t time_ms;

        if (!m)
                return;
        s = m->shard;
        time_ms = shard_append_time_ms(s);
        a = calloc(1, sizeof(*a));
        a->offset = head_next_offset(&s->head, PARTITION);
        p = proposal_new(ENTRY_PRODUCE, 1);
        p->hold = broker_batch(-1, -1, -1, 1, (size_t) random_between(random, 100, VALUE_BYTES));
        ASSERT_OK(batch_view_init(p->hold.data, p->hold.size, &v));
        a->crc = v.crc;
        ASSERT_OK(head_add(&s->head, shard_next_ticket(s), PARTITION, &v, a->offset, time_ms));
        p->slices[0] = (struct entry_slice){
                .partition_id = PARTITION,
                .base_offset = a->offset,
                .batch = p->hold.data,
                .batch_bytes = (uint32_t) p->hold.size,
        };
        (void) shard_propose(s, p, time_ms, &a->waiter, on_outcome);
}

static void close_any(struct trio *g, struct replica *m, bool power_cut) {
        member_close(m, power_cut);
        m->fatal = 0;
        for (uint64_t i = 1; i <= N_MEMBERS; i++) {
                member_end_sink(g->members + i);
                g->members[i].with = NULL;
        }
}

/* All of what was acknowledged and is not dropped is in the log of who leads. */
static void check_acknowledged(struct trio *g) {
        _cleanup_(log_scan_freep) struct log_scan *scan = NULL;
        struct shard *s = leader_of(g)->shard;
        const struct partition *p = state_partition(s->state, PARTITION);
        struct entry e;
        uint64_t next_offset = 0;

        ASSERT_OK(shard_log_scan(s->log,
                                 shard_log_first_index(s->log),
                                 shard_log_last_index(s->log),
                                 ENTRY_VERIFY_BATCHES,
                                 &scan));
        while (log_scan_next(scan, &e) > 0) {
                struct batch_view v;

                if (e.kind != ENTRY_PRODUCE)
                        continue;
                ASSERT_TRUE(next_offset == 0 || e.slices[0].base_offset == next_offset);
                next_offset = e.slices[0].base_offset + 1;
                ASSERT_OK(batch_view_init(e.slices[0].batch, e.slices[0].batch_bytes, &v));
                if (acknowledged[e.slices[0].base_offset].is_set)
                        ASSERT_EQ(acknowledged[e.slices[0].base_offset].crc, v.crc);
        }
        for (uint64_t i = p ? p->next_offset : 0; i < ELEMENTSOF(acknowledged); i++)
                ASSERT_FALSE(acknowledged[i].is_set);
}

static void drop_some(struct trio *g) {
        struct replica *m = leader_of(g);
        struct shard_log_segment segment;
        struct proposal *p;
        struct byte_writer w;

        if (!m)
                return;
        shard_log_segment(m->shard->log, 0, &segment);
        if (segment.is_closed && segment.last_index <= m->shard->checkpoint_index) {
                p = proposal_new(ENTRY_ADMIN, 0);
                byte_writer_init(&w, 0);
                byte_writer_u8(&w, ADMIN_LOG_START);
                byte_writer_uleb(&w, segment.last_index);
                byte_writer_uleb(&w, 0);
                ASSERT_OK(proposal_take_body(p, &w));
                (void) shard_propose(m->shard, p, shard_append_time_ms(m->shard), NULL, NULL);
        }
        (void) shard_checkpoint(m->shard);
}

static void close_crashed(struct trio *g, bool power_cut) {
        for (uint64_t i = 1; i <= N_MEMBERS; i++)
                if (g->members[i].shard && sim_disk_has_crashed(g->members[i].disk))
                        close_any(g, g->members + i, power_cut);
}

static void heal(struct trio *g) {
        for (uint64_t i = 1; i <= N_MEMBERS; i++) {
                struct replica *m = g->members + i;

                g->is_cut[i] = g->is_mute[i] = false;
                m->n_reads_max = 0;
                /* Nobody answers what was asked of one that is gone, or was kept waiting. */
                close_any(g, m, sim_disk_will_crash(m->disk));
                member_open(m);
        }
        wait_level(g);
        for (uint64_t i = 1; i <= N_MEMBERS; i++) {
                struct shard *s = g->members[i].shard;

                s->sound_usec = 0;
                (void) shard_on_unreadable(
                        s, 0, UINT64_MAX); /* there may be rot that nobody has met */
                for (unsigned k = 0; k < 1000 && s->look; k++)
                        step(g);
                wait_level(g);
        }
        check_same(g);
        check_acknowledged(g);
}

static void do_any(struct trio *g, struct random *random) {
        struct replica *m = g->members + random_between(random, 1, N_MEMBERS);
        struct replica *leader = leader_of(g);

        if (leader && random_chance(random, 1, 3))
                m = leader;
        switch (random_below(random, 12)) {
        case 0:
                g->is_cut[m->id] = !g->is_cut[m->id];
                break;
        case 1:
                g->is_mute[m->id] = !g->is_mute[m->id];
                break;
        case 2:
        case 3:
                if (m->shard)
                        close_any(g, m, random_chance(random, 1, 2));
                else
                        member_open(m);
                break;
        case 4:
                if (m->shard)
                        sim_disk_crash_at(m->disk, random_between(random, 1, 60));
                break;
        case 5:
                drop_some(g);
                break;
        case 6:
                if (leader)
                        (void) shard_transfer(leader->shard, random_below(random, N_MEMBERS + 1));
                break;
        case 7:
                m->n_reads = 0;
                m->n_reads_max = (unsigned) random_below(random, 4);
                break;
        default:
                for (uint64_t i = 1; i <= N_MEMBERS; i++)
                        if (random_chance(random, 1, 2))
                                g->is_cut[i] = g->is_mute[i] = false;
        }
}

/* A bit of one of them, when all is on the others. */
static void rot_any(struct trio *g, struct random *random) {
        struct replica *m = g->members + random_between(random, 1, N_MEMBERS);
        _cleanup_(mem_freep) char *path = NULL;
        struct shard_log_segment segment;

        shard_log_segment(m->shard->log,
                          (size_t) random_below(random, shard_log_n_segments(m->shard->log)),
                          &segment);
        path = random_chance(random, 1, 4) && m->shard->checkpoint_index > 0
                       ? checkpoint_path(DIR, m->shard->checkpoint_index)
                       : mem_strdup(segment.path);
        if (random_chance(random, 1, 2)) {
                close_any(g, m, random_chance(random, 1, 2));
                if (random_chance(random, 1, 2))
                        for (unsigned k = 0; k < 3; k++)
                                try_produce(g, random);
        }
        ASSERT_OK(sim_disk_flip_bit(
                m->disk,
                path,
                random_below(random, strstr(path, "checkpoint") ? 100 : segment.n_bytes),
                (unsigned) random_below(random, 8)));
}

/* Each round ends with all of them there, whole and level. */
static void run_any(uint64_t seed) {
        struct random random;
        struct trio g;

        memset(acknowledged, 0, sizeof(acknowledged));
        random_init(&random, seed);
        group_init(&g, 1000 + seed);
        for (uint64_t i = 1; i <= N_MEMBERS; i++)
                if (random_chance(&random, 1, 2))
                        g.members[i].tail_bytes = random_between(&random, 1, 2 * VALUE_BYTES);
        for (unsigned round = 0; round < 6; round++) {
                if (round > 0 && random_chance(&random, 1, 2))
                        rot_any(&g, &random);
                for (unsigned i = 0; i < 60; i++) {
                        const unsigned n = (unsigned) random_below(&random, 60);

                        if (random_chance(&random, 1, 2))
                                do_any(&g, &random);
                        for (unsigned k = 0; k < 4; k++)
                                try_produce(&g, &random);
                        for (unsigned k = 0; k < n; k++) {
                                step(&g);
                                close_crashed(&g, random_chance(&random, 1, 2));
                        }
                }
                heal(&g);
        }
        group_done(&g);
}

/* Of many seeds: those that found something, and others. */
TEST(whatever_happens_all_end_with_the_same, .timeout_sec = 240) {
        static const uint64_t seeds[] = { 6, 15, 35, 300 };

        for (size_t i = 0; i < ELEMENTSOF(seeds); i++)
                run_any(seeds[i]);
}

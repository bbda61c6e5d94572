/* SPDX-License-Identifier: Apache-2.0 */
/* Three replicas of a shard, each on a disk of its own, and a wire that the test cuts: who counts
 * what, who is told what, and what is left after a change of leader. */
#include "drmqd/core/shard/shard.h"

#include "base/alloc.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define DIR "shard-1"
#define N 3u
#define PARTITION 5u
#define PRODUCER 77
#define STEP_USEC USEC_PER_MSEC

struct trio;

struct replica {
        struct trio *group;
        unsigned number; /* from 1 */
        struct sim_disk *disk;
        struct shard *shard; /* NULL: it is down */
        struct shard_transport transport;
        bool is_stuck;    /* its jobs do not run: a disk that takes for ever */
        bool has_no_room; /* for appends to others */
        unsigned n_fatal, n_readies;
};

struct letter {
        struct list link;
        struct raft_message m;
        struct slice body;
};

struct trio {
        struct replica replicas[N];
        struct list wire;
        bool is_cut[N + 1][N + 1]; /* from, to */
        size_t n_append_bytes;
};

struct asker {
        struct waiter waiter;
        unsigned n_told;
        int error;
};

static void on_done(struct waiter *w, int error) {
        struct asker *a = CONTAINER_OF(w, struct asker, waiter);

        a->n_told++;
        a->error = error;
}

/* ---- The wire ---- */

static void post(struct trio *g, const struct raft_message *m, struct slice body) {
        struct letter *l = new0(struct letter, 1);

        ASSERT_NOT_NULL(l);
        l->m = *m;
        l->body = body;
        list_append(&g->wire, &l->link);
}

static void wire_send(void *userdata, const struct raft_message *m) {
        struct replica *p = userdata;

        post(p->group, m, (struct slice){});
}

static bool wire_has_room(void *userdata, uint64_t node_id, uint64_t incarnation) {
        struct replica *p = userdata;

        (void) node_id;
        (void) incarnation;
        return !p->has_no_room;
}

static int wire_send_append(void *userdata,
                            const struct raft_message *m,
                            const struct slice *entries,
                            size_t n) {
        struct replica *p = userdata;
        struct slice body = {};
        size_t n_bytes = 0;
        struct buf *b;

        for (size_t i = 0; i < n; i++)
                n_bytes += entries[i].size;
        b = buf_new(n_bytes);
        ASSERT_NOT_NULL(b);
        n_bytes = 0;
        for (size_t i = 0; i < n; i++) {
                memcpy(b->data + n_bytes, entries[i].data, entries[i].size);
                n_bytes += entries[i].size;
        }
        body = slice_of(b, b->data, n_bytes);
        buf_unref(b);
        p->group->n_append_bytes += n_bytes;
        post(p->group, m, body);
        return 0;
}

static void letter_free(struct letter *l) {
        list_remove(&l->link);
        slice_done(&l->body);
        mem_free(l);
}

static void deliver(struct trio *g) {
        struct list now;
        struct letter *l;

        list_init(&now);
        while ((l = list_pop(&g->wire, struct letter, link)))
                list_append(&now, &l->link);
        while ((l = list_pop(&now, struct letter, link))) {
                struct replica *to = g->replicas + l->m.to - 1;

                if (to->shard && !g->is_cut[l->m.from][l->m.to]) {
                        if (l->m.kind == RAFT_APPEND)
                                ASSERT_OK(shard_on_append(to->shard, &l->m, l->body));
                        else
                                shard_on_message(to->shard, &l->m);
                }
                letter_free(l);
        }
}

/* ---- The group ---- */

static void on_ready(void *userdata, struct shard *s) {
        struct replica *p = userdata;

        (void) s;
        p->n_readies++;
}

static void on_checkpoint(void *userdata, struct shard *s, int error) {
        (void) userdata;
        (void) s;
        (void) error;
}

static void on_fatal(void *userdata, int error, const char *what) {
        struct replica *p = userdata;

        (void) error;
        (void) what;
        p->n_fatal++;
}

static void on_event_done(void *userdata) {
        (void) userdata;
}

static const struct shard_events events = {
        .on_ready = on_ready,
        .on_checkpoint = on_checkpoint,
        .on_fatal = on_fatal,
        .on_event_done = on_event_done,
};

struct sizes {
        uint64_t tail_bytes;
        uint64_t segment_bytes;
        uint64_t checkpoint_bytes;
        uint64_t log_max_bytes; /* 0: no retention */
        uint64_t reserve_bytes;
};

static const struct sizes sizes_default = {
        .tail_bytes = TAIL_BYTES_DEFAULT,
        .segment_bytes = SEGMENT_BYTES_DEFAULT,
        .checkpoint_bytes = CHECKPOINT_BYTES_DEFAULT,
};

static void start_with(struct replica *p, const struct sizes *sizes) {
        p->transport = (struct shard_transport){
                .userdata = p,
                .send = wire_send,
                .has_room = wire_has_room,
                .send_append = wire_send_append,
        };
        ASSERT_OK(shard_new(sim_disk_io(p->disk),
                            &(struct shard_config){
                                    .number = 1,
                                    .node_id = p->number,
                                    .incarnation = p->number * 10,
                                    .dir = DIR,
                                    .segment_bytes = sizes->segment_bytes,
                                    .retention = { .max_bytes = sizes->log_max_bytes },
                                    .group_bytes = GROUP_BYTES_DEFAULT,
                                    .append_budget_bytes = APPEND_BUDGET_BYTES_DEFAULT,
                                    .checkpoint_bytes = sizes->checkpoint_bytes,
                                    .tail_bytes = sizes->tail_bytes,
                                    .reserve_bytes = sizes->reserve_bytes,
                                    .transport = &p->transport,
                            },
                            &events,
                            p,
                            &p->shard));
        shard_start(p->shard);
}

static void start(struct replica *p) {
        start_with(p, &sizes_default);
}

/* The group is born: all logs begin with the same membership. */
static void init(struct trio *g, uint64_t seed) {
        struct raft_membership m = { .n = N };
        struct byte_writer w;
        struct entry e;

        *g = (struct trio){};
        list_init(&g->wire);
        for (unsigned i = 0; i < N; i++)
                m.members[i] = (struct raft_member){ .node_id = i + 1,
                                                     .incarnation = (i + 1) * 10,
                                                     .flags = RAFT_VOTER };
        byte_writer_init(&w, 0);
        ASSERT_OK(membership_encode(&m, &w));
        e = (struct entry){
                .index = 1,
                .term = 1,
                .append_time_ms = 1,
                .kind = ENTRY_MEMBERSHIP,
                .body = w.data,
                .body_bytes = (uint32_t) w.size,
        };
        for (unsigned i = 0; i < N; i++) {
                struct replica *p = g->replicas + i;
                struct io *io;

                p->group = g;
                p->number = i + 1;
                ASSERT_OK(sim_disk_new(seed + i, &p->disk));
                io = sim_disk_io(p->disk);
                ASSERT_OK(io_mkdir(io, DIR));
                ASSERT_OK(shard_log_create(io, DIR, 1, &e, 1, /* is_blind= */ false));
                ASSERT_OK(io_sync_dir(io, DIR));
                ASSERT_OK(io_sync_dir(io, "."));
                start(p);
        }
        byte_writer_done(&w);
}

static void kill_replica(struct replica *p) {
        sim_disk_kill(p->disk);
        p->shard = shard_free(p->shard);
        sim_disk_restart(p->disk);
}

static void done(struct trio *g) {
        struct letter *l;

        for (unsigned i = 0; i < N; i++) {
                ASSERT_EQ(g->replicas[i].n_fatal, 0);
                g->replicas[i].shard = shard_free(g->replicas[i].shard);
        }
        while ((l = list_pop(&g->wire, struct letter, link)))
                letter_free(l);
        for (unsigned i = 0; i < N; i++)
                g->replicas[i].disk = sim_disk_free(g->replicas[i].disk);
}

/* As pings do. */
static void tell_space(struct trio *g) {
        for (unsigned i = 0; i < N; i++)
                for (unsigned k = 0; k < N; k++)
                        if (i != k && g->replicas[i].shard && g->replicas[k].shard)
                                (void) shard_on_space(
                                        g->replicas[i].shard,
                                        g->replicas[k].number,
                                        g->replicas[k].number * 10,
                                        shard_log_is_below_reserve(g->replicas[k].shard->log)
                                                ? ROOM_LEASES
                                                : ROOM_ORDINARY);
}

/* One millisecond, everywhere. */
static void step(struct trio *g) {
        for (unsigned i = 0; i < N; i++) {
                struct replica *p = g->replicas + i;

                sim_disk_advance(p->disk, STEP_USEC);
                if (!p->is_stuck)
                        (void) sim_disk_run_jobs(p->disk);
        }
        deliver(g);
        tell_space(g);
}

static void run(struct trio *g, unsigned n_ms) {
        for (unsigned i = 0; i < n_ms; i++)
                step(g);
}

static struct replica *leader(struct trio *g) {
        for (unsigned i = 0; i < N; i++)
                if (g->replicas[i].shard && shard_is_writable(g->replicas[i].shard))
                        return g->replicas + i;
        return NULL;
}

static struct replica *await_leader(struct trio *g, const struct replica *but) {
        for (unsigned i = 0; i < 20000; i++) {
                struct replica *p = leader(g);

                if (p && p != but)
                        return p;
                step(g);
        }
        ASSERT_NOT_NULL(NULL);
        return NULL;
}

static void cut(struct trio *g, const struct replica *p, bool is_cut) {
        for (unsigned i = 1; i <= N; i++)
                if (i != p->number)
                        g->is_cut[i][p->number] = g->is_cut[p->number][i] = is_cut;
}

static uint64_t next_offset(const struct shard *s) {
        const struct partition *p = state_partition(s->state, PARTITION);

        return p ? p->next_offset : 0;
}

static void await_offset(struct trio *g, struct shard *s, uint64_t offset) {
        for (unsigned i = 0; i < 20000 && next_offset(s) < offset; i++)
                step(g);
        ASSERT_EQ(next_offset(s), offset);
}

/* As produce.c does. Return: what was judged of it. */
static enum producer_verdict
produce(struct replica *to, int32_t sequence, size_t value_bytes, bool is_weak, struct asker *a) {
        struct shard *s = to->shard;
        int64_t time_ms = shard_append_time_ms(s);
        struct slice batch = broker_batch(PRODUCER, 0, sequence, 1, value_bytes);
        struct producer_batch duplicate;
        enum producer_verdict verdict;
        struct batch_view v;
        struct proposal *p;
        uint64_t ticket, offset;

        ASSERT_OK(batch_view_init(batch.data, batch.size, &v));
        verdict = head_judge(&s->head, PARTITION, &v, &duplicate, &ticket);
        if (verdict != PRODUCER_NEXT) {
                slice_done(&batch);
                return verdict;
        }
        offset = head_next_offset(&s->head, PARTITION);
        ASSERT_OK(head_add(&s->head, shard_next_ticket(s), PARTITION, &v, offset, time_ms));
        p = proposal_new(ENTRY_PRODUCE, 1);
        ASSERT_NOT_NULL(p);
        p->slices[0] = (struct entry_slice){
                .partition_id = PARTITION,
                .base_offset = offset,
                .batch = batch.data,
                .batch_bytes = (uint32_t) batch.size,
        };
        p->hold = batch;
        *a = (struct asker){};
        if (is_weak)
                (void) shard_propose_persisted(s, p, time_ms, &a->waiter, on_done);
        else
                (void) shard_propose(s, p, time_ms, &a->waiter, on_done);
        return verdict;
}

/* The same bytes everywhere. */
static void check_same(struct trio *g) {
        struct byte_writer first, w;

        byte_writer_init(&first, 0);
        for (unsigned i = 0; i < N; i++) {
                byte_writer_init(&w, 0);
                ASSERT_OK(state_encode(g->replicas[i].shard->state, &w));
                if (i == 0) {
                        first = w;
                        continue;
                }
                ASSERT_EQ(w.size, first.size);
                ASSERT_MEM(w.data, first.data, w.size);
                byte_writer_done(&w);
        }
        byte_writer_done(&first);
}

TEST(one_leads_and_all_apply_the_same_in_order) {
        static struct asker a[100];
        struct replica *l;
        struct trio g;

        init(&g, 1);
        l = await_leader(&g, NULL);
        for (unsigned i = 0; i < ELEMENTSOF(a); i++)
                ASSERT_EQ(produce(l, (int32_t) i, 100, false, a + i), PRODUCER_NEXT);
        for (unsigned i = 0; i < N; i++)
                await_offset(&g, g.replicas[i].shard, ELEMENTSOF(a));
        for (unsigned i = 0; i < ELEMENTSOF(a); i++) {
                ASSERT_EQ(a[i].n_told, 1);
                ASSERT_EQ(a[i].error, 0);
        }
        run(&g, 50);
        check_same(&g);
        done(&g);
}

/* Sends the next one as soon as it is told of this one. */
struct chain {
        struct asker asker;
        struct replica *leader;
        int32_t sequence;
        int32_t n;
};

static void chain_send(struct chain *c);

static void chain_on_done(struct waiter *w, int error) {
        struct chain *c = CONTAINER_OF(w, struct chain, asker.waiter);

        ASSERT_EQ(error, 0);
        /* What is told of is applied. */
        ASSERT_GT(next_offset(c->leader->shard), (uint64_t) c->sequence);
        c->sequence++;
        if (c->sequence < c->n)
                chain_send(c);
}

static void chain_send(struct chain *c) {
        struct asker *a = &c->asker;

        ASSERT_EQ(produce(c->leader, c->sequence, 100, /* is_weak= */ false, a), PRODUCER_NEXT);
        a->waiter.on_done = chain_on_done;
}

TEST(what_raft_wants_in_the_log_acknowledges_nothing_behind_it) {
        struct raft_membership target = { .n = N };
        struct chain c = { .n = 200 };
        struct trio g;

        init(&g, 21);
        c.leader = await_leader(&g, NULL);
        chain_send(&c);
        for (unsigned round = 0; c.sequence < c.n; round++) {
                for (unsigned i = 0; i < N; i++) {
                        bool is_learner = round % 2 == 0 && g.replicas + i != c.leader &&
                                          i == (c.leader->number == N ? 0 : N - 1);

                        target.members[i] = (struct raft_member){
                                .node_id = i + 1,
                                .incarnation = (i + 1) * 10,
                                .flags = is_learner ? RAFT_LEARNER : RAFT_VOTER,
                        };
                }
                (void) shard_change(c.leader->shard, &target); /* or the one before is under way */
                run(&g, 7);
        }
        done(&g);
}

static int check_time(void *userdata, const struct entry *e) {
        int64_t *last_ms = userdata;

        ASSERT_GE(e->append_time_ms, *last_ms);
        *last_ms = e->append_time_ms;
        return 0;
}

/* Which is what waits for room in the log, and was given its time when it came. */
TEST(what_raft_wants_in_the_log_is_no_later_than_what_it_overtakes) {
        struct raft_membership target = { .n = N };
        struct asker a[80];
        struct replica *l;
        struct trio g;
        int64_t time_ms = 0;

        init(&g, 22);
        l = await_leader(&g, NULL);
        l->is_stuck = true;
        for (unsigned i = 0; i < ELEMENTSOF(a); i++)
                ASSERT_EQ(produce(l, (int32_t) i, 1 << 20, false, a + i), PRODUCER_NEXT);
        ASSERT_FALSE(list_is_empty(&l->shard->unappended));
        run(&g, 50);
        for (unsigned i = 0; i < N; i++)
                target.members[i] = (struct raft_member){
                        .node_id = i + 1,
                        .incarnation = (i + 1) * 10,
                        .flags = i == l->number % N ? RAFT_LEARNER : RAFT_VOTER,
                };
        ASSERT_OK(shard_change(l->shard, &target));
        l->is_stuck = false;
        await_offset(&g, l->shard, ELEMENTSOF(a));

        ASSERT_OK(shard_log_replay(
                l->shard->log, 1, shard_log_written_index(l->shard->log), check_time, &time_ms));
        done(&g);
}

TEST(nothing_is_acknowledged_before_a_majority_has_it_on_disk) {
        struct asker all, weak;
        struct replica *l;
        struct trio g;

        init(&g, 4);
        l = await_leader(&g, NULL);
        for (unsigned i = 0; i < N; i++)
                g.replicas[i].is_stuck = g.replicas + i != l; /* they receive, and do not write */
        (void) produce(l, 0, 100, false, &all);
        (void) produce(l, 1, 100, true, &weak);
        run(&g, 300);
        ASSERT_EQ(all.n_told, 0);  /* followers answer what is on their disks, no more */
        ASSERT_EQ(weak.n_told, 1); /* the leader's own is enough for that */
        ASSERT_EQ(weak.error, 0);
        ASSERT_EQ(next_offset(l->shard), 0);
        for (unsigned i = 0; i < N; i++)
                g.replicas[i].is_stuck = false;
        await_offset(&g, l->shard, 2);
        ASSERT_EQ(all.n_told, 1);
        ASSERT_EQ(all.error, 0);
        ASSERT_EQ(weak.n_told, 1);
        done(&g);
}

TEST(the_leaders_own_disk_counts_only_when_it_has_written) {
        struct replica *l;
        struct asker a;
        struct trio g;

        init(&g, 7);
        l = await_leader(&g, NULL);
        for (unsigned i = 0, n = 0; i < N; i++)
                if (g.replicas + i != l && n++ == 0)
                        cut(&g, g.replicas + i, true);
        l->is_stuck = true; /* of three: one is cut off, one has it, and this one has not */
        (void) produce(l, 0, 100, false, &a);
        run(&g, 300);
        ASSERT_EQ(a.n_told, 0);
        l->is_stuck = false;
        await_offset(&g, l->shard, 1);
        ASSERT_EQ(a.n_told, 1);
        ASSERT_EQ(a.error, 0);
        done(&g);
}

/* Returns whether the leader sent an append at once. */
static bool produce_is_sent(struct replica *l, int32_t sequence, size_t n_bytes, struct asker *a) {
        const size_t before = l->group->n_append_bytes;

        (void) produce(l, sequence, n_bytes, /* is_weak= */ false, a);
        sim_disk_advance(l->disk, 0);
        return l->group->n_append_bytes > before;
}

TEST(small_entries_are_sent_when_the_leader_begins_to_write_them) {
        struct asker a[6];
        struct replica *l;
        struct trio g;
        size_t before;

        init(&g, 7);
        l = await_leader(&g, NULL);
        run(&g, 100);
        ASSERT_TRUE(produce_is_sent(l, 0, 100, a));
        ASSERT_FALSE(produce_is_sent(l, 1, 100, a + 1));
        ASSERT_FALSE(produce_is_sent(l, 2, 100, a + 2));
        before = g.n_append_bytes;
        ASSERT_TRUE(sim_disk_run_job(l->disk));
        ASSERT_GT(g.n_append_bytes, before);

        /* Neither a slow disk nor a large group is waited for. */
        ASSERT_FALSE(produce_is_sent(l, 3, 100, a + 3));
        before = g.n_append_bytes;
        sim_disk_advance(l->disk, USEC_PER_MSEC);
        ASSERT_GT(g.n_append_bytes, before);
        await_offset(&g, l->shard, 4);
        run(&g, 100);
        ASSERT_TRUE(produce_is_sent(l, 4, 100, a + 4));
        ASSERT_TRUE(produce_is_sent(l, 5, 70000, a + 5));

        await_offset(&g, l->shard, 6);
        done(&g);
}

TEST(who_loses_leadership_tells_everybody_once_and_its_entries_go) {
        struct asker a[5], b;
        struct replica *old, *l;
        struct trio g;

        init(&g, 10);
        old = await_leader(&g, NULL);
        (void) produce(old, 0, 100, false, &a[0]);
        await_offset(&g, old->shard, 1);
        cut(&g, old, true);
        for (unsigned i = 1; i < ELEMENTSOF(a); i++)
                (void) produce(old, (int32_t) i, 100, i % 2 == 0, a + i);
        l = await_leader(&g, old);
        run(&g, 3000); /* check-quorum: it steps down by itself */
        ASSERT_FALSE(shard_is_writable(old->shard));
        for (unsigned i = 1; i < ELEMENTSOF(a); i++) {
                ASSERT_EQ(a[i].n_told, 1);
                ASSERT_EQ(a[i].error, i % 2 == 0 ? 0 : -ESTALE);
        }
        ASSERT_EQ(old->shard->head.partitions.n_nodes, 0);

        /* What was acknowledged is known to the next leader: a retry of it is seen. */
        ASSERT_EQ(produce(l, 0, 100, false, &b), PRODUCER_DUPLICATE);
        ASSERT_EQ(produce(l, 1, 200, false, &b), PRODUCER_NEXT);
        await_offset(&g, l->shard, 2);
        cut(&g, old, false);
        await_offset(&g, old->shard, 2);
        ASSERT_GT(old->shard->n_truncations, 0);
        run(&g, 100);
        check_same(&g);
        done(&g);
}

TEST(a_replica_that_was_away_is_sent_the_rest_from_the_log) {
        struct replica *l, *away = NULL;
        struct asker a;
        struct trio g;

        init(&g, 13);
        l = await_leader(&g, NULL);
        for (unsigned i = 0; i < N; i++)
                if (g.replicas + i != l)
                        away = g.replicas + i;
        kill_replica(away);
        for (unsigned i = 0; i < 60; i++) {
                (void) produce(l, (int32_t) i, 500000, false, &a);
                await_offset(&g, l->shard, i + 1);
        }
        ASSERT_LE(l->shard->tail.n_bytes, TAIL_BYTES_DEFAULT); /* memory is bounded meanwhile */
        ASSERT_NULL(tail_get(&l->shard->tail, 10));
        start(away);
        await_offset(&g, away->shard, 60);
        run(&g, 100);
        check_same(&g);
        done(&g);
}

static void link_pair(struct trio *g, const struct replica *a, const struct replica *b) {
        g->is_cut[a->number][b->number] = g->is_cut[b->number][a->number] = false;
}

static void await_role(struct trio *g, const struct replica *p, enum raft_role role) {
        for (unsigned i = 0; i < 20000 && raft_role(p->shard->raft) != role; i++)
                step(g);
        ASSERT_EQ(raft_role(p->shard->raft), role);
}

/* What a leader has read of its log for one that lags is not committed, all of it: it goes when another
 * leads, and is not sent when it leads again. */
TEST(what_was_read_to_be_sent_is_of_one_leadership) {
        struct replica *first, *second, *away;
        struct asker a[7];
        struct trio g;

        init(&g, 70);
        first = await_leader(&g, NULL);
        second = g.replicas + first->number % N;
        away = g.replicas + second->number % N;
        run(&g, 50);
        kill_replica(away);
        for (unsigned i = 0; i < 3; i++)
                (void) produce(first, (int32_t) i, 100, false, a + i);
        await_offset(&g, second->shard, 3);
        run(&g, 1500);
        ASSERT_EQ(first->shard->tail.n, 0); /* nobody who is there needs it */

        cut(&g, second, true);
        (void) produce(first, 3, 100, false, a + 3);
        (void) produce(first, 4, 100, false, a + 4);
        run(&g, 20);
        first->is_stuck = true;
        start(away);
        for (unsigned i = 0; i < 500 && list_is_empty(&first->shard->senders); i++)
                step(&g);
        ASSERT_FALSE(list_is_empty(&first->shard->senders)); /* it reads, up to its end */

        cut(&g, first, true);
        link_pair(&g, second, away);
        await_role(&g, second, RAFT_LEADER);
        cut(&g, away, true);
        link_pair(&g, first, second);
        await_role(&g, first, RAFT_FOLLOWER);
        ASSERT_TRUE(shard_is_busy(first->shard)); /* it did not wait for its disk */
        first->is_stuck = false;
        (void) await_leader(&g, first);
        (void) produce(second, 3, 200, false, a + 5);
        (void) produce(second, 4, 300, false, a + 6);
        await_offset(&g, first->shard, 5);
        ASSERT_GT(first->shard->n_truncations, 0);

        ASSERT_OK(shard_transfer(second->shard, first->number));
        await_role(&g, first, RAFT_LEADER);
        cut(&g, away, false);
        await_offset(&g, away->shard, 5);
        run(&g, 100);
        check_same(&g);
        done(&g);
}

/* Raft forgets the terms of what is committed: those of what is being read are kept until it is sent. */
TEST(what_is_sent_from_the_log_goes_on_from_a_term_that_raft_has_forgotten) {
        struct replica *first, *second, *away;
        struct asker a[3];
        struct trio g;

        init(&g, 73);
        first = await_leader(&g, NULL);
        second = g.replicas + first->number % N;
        away = g.replicas + second->number % N;
        run(&g, 50);
        kill_replica(away);
        for (unsigned i = 0; i < ELEMENTSOF(a); i++)
                (void) produce(first, (int32_t) i, 100, false, a + i);
        await_offset(&g, second->shard, ELEMENTSOF(a));
        run(&g, 1500);

        /* It leads, and its first entry waits for its disk; so does what it reads. */
        ASSERT_OK(shard_transfer(first->shard, second->number));
        await_role(&g, second, RAFT_LEADER);
        second->is_stuck = true;
        start(away);
        for (unsigned i = 0; i < 500 && list_is_empty(&second->shard->senders); i++)
                step(&g);
        ASSERT_FALSE(list_is_empty(&second->shard->senders));
        second->is_stuck = false;
        await_offset(&g, away->shard, ELEMENTSOF(a));
        ASSERT_EQ(away->shard->n_bad_appends, 0);
        run(&g, 100);
        check_same(&g);
        done(&g);
}

/* It may have more that is not committed than memory is to hold. */
TEST(what_a_start_finds_and_memory_does_not_hold_is_gone_on_from) {
        const struct sizes small = {
                .tail_bytes = 1 << 20,
                .segment_bytes = SEGMENT_BYTES_DEFAULT,
                .checkpoint_bytes = CHECKPOINT_BYTES_DEFAULT,
        };
        struct replica *l, *other, *away;
        struct asker a[6], b;
        struct trio g;

        init(&g, 76);
        l = await_leader(&g, NULL);
        other = g.replicas + l->number % N;
        away = g.replicas + other->number % N;
        run(&g, 50);
        cut(&g, l, true);
        cut(&g, away, true);
        for (unsigned i = 0; i < ELEMENTSOF(a); i++)
                (void) produce(l, (int32_t) i, 500000, false, a + i);
        run(&g, 200);
        kill_replica(l);
        start_with(l, &small);
        ASSERT_LE(l->shard->tail.n_bytes, small.tail_bytes);
        ASSERT_EQ(tail_last_index(&l->shard->tail), shard_log_last_index(l->shard->log));

        link_pair(&g, l, other);
        await_role(&g, l, RAFT_LEADER);
        await_offset(&g, l->shard, ELEMENTSOF(a));
        ASSERT_EQ(produce(l, ELEMENTSOF(a), 100, false, &b), PRODUCER_NEXT);
        cut(&g, away, false);
        await_offset(&g, away->shard, ELEMENTSOF(a) + 1);
        await_offset(&g, other->shard, ELEMENTSOF(a) + 1);
        check_same(&g);
        done(&g);
}

TEST(a_killed_leader_comes_back_and_all_that_was_acknowledged_is_there) {
        struct asker a[40];
        struct replica *l;
        struct trio g;
        uint64_t n = 0;

        init(&g, 16);
        for (unsigned round = 0; round < 4; round++) {
                l = await_leader(&g, NULL);
                for (unsigned i = 0; i < 10; i++)
                        ASSERT_EQ(produce(l, (int32_t) n + (int32_t) i, 300, false, a + n + i),
                                  PRODUCER_NEXT);
                await_offset(&g, l->shard, n + 10);
                n += 10;
                kill_replica(l);
                ASSERT_TRUE(await_leader(&g, l) != l);
                ASSERT_EQ(next_offset(leader(&g)->shard), n);
                start(l);
                await_offset(&g, l->shard, n);
        }
        for (unsigned i = 0; i < ELEMENTSOF(a); i++)
                ASSERT_EQ(a[i].error, 0);
        run(&g, 200);
        check_same(&g);
        done(&g);
}

TEST(what_retention_drops_goes_on_every_replica) {
        const struct sizes small = {
                .tail_bytes = TAIL_BYTES_DEFAULT,
                .segment_bytes = SEGMENT_BYTES_MIN,
                .checkpoint_bytes = SEGMENT_BYTES_MIN,
                .log_max_bytes = 3 * SEGMENT_BYTES_MIN,
        };
        struct replica *l;
        struct asker a;
        struct trio g;

        init(&g, 19);
        for (unsigned i = 0; i < N; i++)
                kill_replica(g.replicas + i);
        for (unsigned i = 0; i < N; i++)
                start_with(g.replicas + i, &small);
        l = await_leader(&g, NULL);
        for (unsigned i = 0; i < 40; i++) {
                (void) produce(l, (int32_t) i, 300000, false, &a);
                await_offset(&g, l->shard, i + 1);
        }
        for (unsigned i = 0; i < N; i++) {
                struct shard *s = g.replicas[i].shard;

                for (unsigned k = 0; k < 20000 && shard_log_first_index(s->log) == 1; k++)
                        step(&g);
                ASSERT_GT(shard_log_first_index(s->log), 1);
        }
        done(&g);
}

struct reader {
        struct shard_read read;
        unsigned n_told;
        int error;
        uint64_t saw;
        struct shard *shard;
};

static void on_read(struct shard_read *read, int error) {
        struct reader *r = CONTAINER_OF(read, struct reader, read);

        r->n_told++;
        r->error = error;
        r->saw = next_offset(r->shard);
}

TEST(a_barrier_sees_what_was_acknowledged_before_it_and_an_isolated_leader_answers_none) {
        struct replica *l;
        struct reader r[N], isolated = {};
        struct asker a;
        struct trio g;

        init(&g, 19);
        l = await_leader(&g, NULL);
        for (unsigned k = 0; k < 10; k++) {
                (void) produce(l, (int32_t) k, 100, false, &a);
                while (a.n_told == 0)
                        step(&g);
                for (unsigned i = 0; i < N; i++) {
                        r[i] = (struct reader){ .shard = g.replicas[i].shard };
                        shard_read_barrier(g.replicas[i].shard, &r[i].read, on_read);
                }
                for (unsigned i = 0; i < N; i++) {
                        for (unsigned n = 0; n < 5000 && r[i].n_told == 0; n++)
                                step(&g);
                        ASSERT_EQ(r[i].n_told, 1);
                        ASSERT_EQ(r[i].error, 0);
                        ASSERT_EQ(r[i].saw, k + 1);
                }
        }

        cut(&g, l, true);
        isolated.shard = l->shard;
        shard_read_barrier(l->shard, &isolated.read, on_read);
        run(&g, 5000);
        ASSERT_EQ(isolated.n_told, 1);
        ASSERT_ERROR(isolated.error, ESTALE);
        done(&g);
}

/* Who asks it can ask another one, if he is told. */
TEST(a_replica_that_cannot_apply_what_is_committed_says_so_after_a_while) {
        struct replica *l, *f;
        struct reader r = {};
        struct asker a;
        struct trio g;

        init(&g, 32);
        l = await_leader(&g, NULL);
        f = g.replicas + l->number % N;
        run(&g, 100);
        f->is_stuck = true;
        (void) produce(l, 0, 100, false, &a);
        run(&g, 1000);
        ASSERT_EQ(a.n_told, 1);
        ASSERT_EQ(a.error, 0);

        r.shard = f->shard;
        shard_read_barrier(f->shard, &r.read, on_read);
        run(&g, 1000);
        ASSERT_EQ(r.n_told, 0);
        run(&g, 5000);
        ASSERT_EQ(r.n_told, 1);
        ASSERT_ERROR(r.error, ESTALE);
        f->is_stuck = false;
        await_offset(&g, f->shard, 1);
        done(&g);
}

/* The token of the read that @p has asked its leader for last. */
static uint64_t asked_token(struct trio *g, const struct replica *p) {
        uint64_t token = 0;

        LIST_FOREACH(&g->wire, l, struct letter, link)
                if (l->m.kind == RAFT_READ_INDEX && l->m.from == p->number)
                        token = l->m.round;
        ASSERT_NE(token, 0);
        return token;
}

/* The leader may have kept what a process asked that is gone, and answer the next one: with what was
 * committed then. */
TEST(an_answer_for_a_process_before_ends_no_read) {
        struct reader before = {}, r = {};
        struct raft_message late;
        struct replica *l, *f;
        struct asker a;
        struct trio g;

        init(&g, 29);
        l = await_leader(&g, NULL);
        f = g.replicas + l->number % N;
        (void) produce(l, 0, 100, false, &a);
        run(&g, 1000);
        ASSERT_EQ(a.n_told, 1);
        before.shard = f->shard;
        shard_read_barrier(f->shard, &before.read, on_read);
        late = (struct raft_message){
                .kind = RAFT_READ_INDEX_ANSWER,
                .group = 1,
                .from = l->number,
                .from_incarnation = l->number * 10,
                .to = f->number,
                .to_incarnation = f->number * 10,
                .term = raft_term(f->shard->raft),
                .index = 1,
                .round = asked_token(&g, f),
        };

        kill_replica(f);
        start(f);
        for (unsigned i = 0; i < 5000 && raft_leader(f->shard->raft) == 0; i++)
                step(&g);
        ASSERT_EQ(raft_term(f->shard->raft), late.term);
        r.shard = f->shard;
        shard_read_barrier(f->shard, &r.read, on_read);
        shard_on_message(f->shard, &late);
        ASSERT_EQ(r.n_told, 0);
        run(&g, 1000);
        ASSERT_EQ(r.n_told, 1);
        ASSERT_EQ(r.error, 0);
        done(&g);
}

TEST(what_a_peer_sends_is_verified_before_it_is_believed) {
        struct replica *l, *f = NULL;
        struct trio g;
        struct asker a;

        init(&g, 22);
        l = await_leader(&g, NULL);
        for (unsigned i = 0; i < N; i++)
                if (g.replicas + i != l)
                        f = g.replicas + i;
        run(&g, 50);
        (void) produce(l, 0, 100, false, &a);
        for (unsigned n = 0; n < 100; n++) {
                bool was_bad = false;

                LIST_FOREACH(&g.wire, i, struct letter, link)
                        if (i->m.kind == RAFT_APPEND && i->m.to == f->number && i->body.size > 0) {
                                for (size_t at = 0; at < i->body.size; at++) {
                                        uint8_t *p = (uint8_t *) i->body.data + at;

                                        /* the first 21 bytes of a batch and padding are covered by
                                         * the entry, or by nothing that matters */
                                        *p ^= 0x40;
                                        if (shard_on_append(f->shard, &i->m, i->body) < 0)
                                                was_bad = true;
                                        else
                                                ASSERT_GE(at, i->body.size - 7); /* padding */
                                        *p ^= 0x40;
                                        if (at == i->body.size - 8)
                                                break;
                                }
                        }
                if (was_bad)
                        break;
                sim_disk_advance(l->disk, STEP_USEC);
                (void) sim_disk_run_jobs(l->disk);
        }
        ASSERT_GT(f->shard->n_bad_appends, 0);
        ASSERT_EQ(next_offset(f->shard), 0);
        await_offset(&g, f->shard, 1);
        done(&g);
}

TEST(a_full_disk_keeps_a_follower_waiting_and_it_goes_on_by_itself) {
        struct replica *l, *f = NULL;
        struct trio g;
        struct asker a;

        init(&g, 25);
        l = await_leader(&g, NULL);
        for (unsigned i = 0; i < N; i++)
                if (g.replicas + i != l)
                        f = g.replicas + i;
        run(&g, 200);
        sim_disk_set_capacity(f->disk, 4 << 20);
        for (unsigned i = 0; i < 30; i++) {
                (void) produce(l, (int32_t) i, 1000000, false, &a);
                await_offset(&g, l->shard, i + 1);
        }
        ASSERT_LT(next_offset(f->shard), 30);
        ASSERT_EQ(f->n_fatal, 0);
        sim_disk_set_capacity(f->disk, UINT64_C(1) << 30);
        await_offset(&g, f->shard, 30);
        run(&g, 100);
        check_same(&g);
        done(&g);
}

/* Else nothing would ever make room: what does is in the log, behind messages that two of three cannot
 * take. */
TEST(where_a_majority_has_no_more_than_its_reserve_messages_are_refused_and_all_else_goes_on) {
        struct sizes sizes = sizes_default;
        uint64_t index;
        struct replica *l;
        struct asker a;
        struct trio g;

        sizes.reserve_bytes = 16 << 20;
        init(&g, 26);
        for (unsigned i = 0; i < N; i++) {
                kill_replica(g.replicas + i);
                sim_disk_set_capacity(g.replicas[i].disk, UINT64_C(1) << 30);
                start_with(g.replicas + i, &sizes);
        }
        l = await_leader(&g, NULL);
        run(&g, 200);
        for (unsigned i = 0; i < N; i++)
                if (g.replicas + i != l)
                        sim_disk_set_capacity(g.replicas[i].disk, 128 << 20);

        for (unsigned i = 0;; i++) {
                ASSERT_LT(i, 400);
                (void) produce(l, (int32_t) i, 1000000, false, &a);
                for (unsigned k = 0; k < 1000 && a.n_told == 0; k++)
                        step(&g);
                ASSERT_EQ(a.n_told, 1);
                if (a.error < 0)
                        break;
        }
        ASSERT_ERROR(a.error, ENOSPC);
        ASSERT_TRUE(shard_is_writable(l->shard));

        index = l->shard->state->index;
        ASSERT_OK(shard_checkpoint(l->shard)); /* a mark is no message */
        run(&g, 1000);
        ASSERT_GT(l->shard->state->index, index);

        for (unsigned i = 0; i < N; i++)
                sim_disk_set_capacity(g.replicas[i].disk, UINT64_C(1) << 30);
        run(&g, 3000);
        (void) produce(l, 1000, 1000, false, &a);
        run(&g, 1000);
        ASSERT_EQ(a.n_told, 1);
        done(&g);
}

TEST(a_handover_leads_to_no_wait_for_an_election) {
        struct replica *l;
        struct trio g;
        unsigned n = 0;

        init(&g, 28);
        l = await_leader(&g, NULL);
        run(&g, 300);
        ASSERT_FALSE(shard_hand_over(l->shard));
        while (!leader(&g) || leader(&g) == l) {
                ASSERT_LT(n++, 100); /* ms; an election timeout is 600 */
                step(&g);
        }
        ASSERT_TRUE(shard_hand_over(l->shard)); /* it has ended */
        done(&g);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The delay index, against a model that keeps an array of messages, and the memory that it takes. */
#include "state/state.h"

#include "base/random.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define N_GROUPS 3u
#define N_MESSAGES 6000u

struct log {
        struct state *state;
        struct byte_writer body;
        int64_t time_ms;
};

static void apply(struct log *l, struct entry e) {
        e.index = l->state->index + 1;
        e.term = 1;
        e.append_time_ms = l->time_ms;
        ASSERT_OK(state_apply(l->state, &e));
}

static void apply_body(struct log *l, enum entry_kind kind) {
        apply(l,
              (struct entry){
                      .kind = kind, .body = l->body.data, .body_bytes = (uint32_t) l->body.size });
        byte_writer_done(&l->body);
}

static void produce(struct log *l, struct slice batch, int64_t due_ms) {
        const struct partition *p = state_partition(l->state, 1);
        struct entry_slice slice = {
                .partition_id = 1,
                .base_offset = p ? p->next_offset : 0,
                .not_before_ms = due_ms,
                .batch = batch.data,
                .batch_bytes = (uint32_t) batch.size,
        };

        apply(l, (struct entry){ .kind = ENTRY_PRODUCE, .n_slices = 1, .slices = &slice });
}

/* Groups get the ids 1 to @n_groups. */
static void log_init(struct log *l, unsigned n_groups, uint32_t window) {
        *l = (struct log){ .time_ms = 1000 };
        ASSERT_OK(state_new(&l->state));
        group_write_index_delays(&l->body);
        for (unsigned i = 0; i < n_groups; i++) {
                char name[16];

                (void) snprintf(name, sizeof(name), "g%u", i);
                group_write_join(&l->body,
                                 &(struct group_join){ .group = name,
                                                       .partition_id = 1,
                                                       .member = 7,
                                                       .name = "m",
                                                       .window = window });
        }
        apply_body(l, ENTRY_GROUP);
}

static void tick(struct log *l, int64_t time_ms) {
        l->time_ms = time_ms;
        do {
                group_write_tick(&l->body);
                apply_body(l, ENTRY_GROUP);
        } while (groups_due_ms(&l->state->groups) <= time_ms);
}

/* Replaces the state with what its checkpoint holds, which must give the same checkpoint again. */
static void reload(struct log *l) {
        _cleanup_(byte_writer_done) struct byte_writer w = {}, again = {};
        struct state *s;

        ASSERT_OK(state_encode(l->state, &w));
        ASSERT_OK(state_new(&s));
        ASSERT_OK(state_decode(s, w.data, w.size));
        ASSERT_OK(state_encode(s, &again));
        ASSERT_EQ(again.size, w.size);
        ASSERT_MEM(again.data, w.data, w.size);
        s->index = l->state->index;
        s->time_ms = l->state->time_ms;
        state_free(l->state);
        l->state = s;
}

struct model {
        struct log log;
        int64_t due_ms[N_MESSAGES];
        bool is_acked[N_GROUPS][N_MESSAGES];
        uint64_t first, next;
};

/* Acknowledges the first lease. No message may be early or come twice. */
static bool model_ack(struct model *m, unsigned i) {
        struct group *g = groups_find_id(&m->log.state->groups, i + 1);
        const struct map_node *n = map_first(&g->leases);
        const struct lease *l = n ? CONTAINER_OF(n, struct lease, by_offset) : NULL;

        if (!l)
                return false;
        ASSERT_EQ(l->delivery, 1);
        for (uint64_t offset = l->first; offset <= l->last; offset++) {
                ASSERT_LE(m->due_ms[offset], m->log.time_ms);
                ASSERT_FALSE(m->is_acked[i][offset]);
                m->is_acked[i][offset] = true;
        }
        group_write_settle(&m->log.body,
                           &(struct group_settle){ .outcome = OUTCOME_ACK,
                                                   .group_id = g->id,
                                                   .first = l->first,
                                                   .last = l->last,
                                                   .delivery = 1 });
        apply_body(&m->log, ENTRY_GROUP);
        return true;
}

/* A group that takes all it can has exactly the messages that are due. */
static void model_drain(struct model *m, unsigned i) {
        uint64_t n_pending = 0;

        while (model_ack(m, i))
                ;
        for (uint64_t offset = m->first; offset < m->next; offset++) {
                ASSERT_EQ(m->is_acked[i][offset], m->due_ms[offset] <= m->log.time_ms);
                n_pending += !m->is_acked[i][offset];
        }
        ASSERT_EQ(group_n_pending(groups_find_id(&m->log.state->groups, i + 1)), n_pending);
        ASSERT_EQ(groups_n_delayed(&m->log.state->groups), n_pending);
}

static void model_produce(struct model *m, struct random *random) {
        const unsigned n =
                (unsigned) MIN(random_between(random, 1, random_below(random, 40) == 0 ? 1500 : 4),
                               N_MESSAGES - m->next);
        const int64_t due_ms = random_below(random, 4) == 0
                                       ? 0
                                       : m->log.time_ms + (int64_t) random_below(random, 300);
        struct slice batch = broker_batch(-1, -1, -1, n, 1);

        produce(&m->log, batch, due_ms);
        slice_done(&batch);
        for (unsigned i = 0; i < n; i++)
                m->due_ms[m->next++] = due_ms;
}

static void model_trim(struct model *m, uint64_t below) {
        m->first = below;
        byte_writer_u8(&m->log.body, ADMIN_LOG_START);
        byte_writer_uleb(&m->log.body, 0);
        byte_writer_uleb(&m->log.body, 1);
        byte_writer_uleb(&m->log.body, 1);
        byte_writer_uleb(&m->log.body, below);
        apply_body(&m->log, ENTRY_ADMIN);
}

TEST(every_group_gets_every_message_once_and_when_it_is_due) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                _cleanup_(mem_freep) struct model *m = new0(struct model, 1);
                struct random random;

                random_init(&random, seed);
                log_init(&m->log, N_GROUPS, 50);
                while (m->next < N_MESSAGES) {
                        const uint64_t what = random_below(&random, 100);
                        const unsigned i = (unsigned) random_below(&random, N_GROUPS);

                        if (what < 50)
                                model_produce(m, &random);
                        else if (what < 75)
                                (void) model_ack(m, i);
                        else if (what < 90)
                                tick(&m->log, m->log.time_ms + (int64_t) random_below(&random, 20));
                        else if (what < 94)
                                model_drain(m, i);
                        else if (what < 98)
                                reload(&m->log);
                        else
                                model_trim(m,
                                           m->first + random_below(&random,
                                                                   (m->next - m->first) / 2 + 1));
                }
                tick(&m->log, m->log.time_ms + 300);
                for (unsigned i = 0; i < N_GROUPS; i++)
                        model_drain(m, i);
                ASSERT_EQ(m->log.state->groups.delays.indexes.n_nodes, 0);
                state_free(m->log.state);
        }
}

TEST(forty_groups_share_one_index) {
        const unsigned n = 30000;
        struct slice batch = broker_batch(-1, -1, -1, 1, 1);
        const size_t before = mem_bytes();
        struct log l;

        log_init(&l, 40, 10);
        for (unsigned i = 0; i < n; i++)
                produce(&l, batch, 2000 + i * 7919 % n);
        ASSERT_EQ(group_n_pending(groups_find_id(&l.state->groups, 40)), n);
        ASSERT_LT(mem_bytes() - before, n * 50);

        tick(&l, 2000 + n / 2 - 1);
        ASSERT_EQ(group_n_due(groups_find_id(&l.state->groups, 40)), n / 2 - 10);
        ASSERT_LT(mem_bytes() - before, n * 50);
        state_free(l.state);
        slice_done(&batch);
}

TEST(a_pass_does_not_take_pending_messages) {
        struct slice batch = broker_batch(-1, -1, -1, 2, 1);
        struct log l;

        log_init(&l, 1, 0);
        produce(&l, batch, 2000);
        group_write_pass(&l.body, groups_find_id(&l.state->groups, 1), 0, 1, 2000);
        apply_body(&l, ENTRY_GROUP);
        ASSERT_EQ(l.state->groups.results[0], GROUP_STALE);
        reload(&l);

        byte_writer_u8(&l.body, ADMIN_PARTITION_DROP);
        byte_writer_uleb(&l.body, 1);
        apply_body(&l, ENTRY_ADMIN);
        ASSERT_EQ(groups_n_delayed(&l.state->groups), 0);
        state_free(l.state);
        slice_done(&batch);
}

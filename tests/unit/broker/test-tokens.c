/* SPDX-License-Identifier: Apache-2.0 */

/* Members of a group at a broker whose disk is slow, over connections that break, and whose bytes come late:
 * each token is given once, and all ends. */

#include "client/sharer.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define MESSAGES 300u
#define MEMBERS 3u
#define DELIVERIES 64u
#define LIMIT_USEC (200 * USEC_PER_SEC)
#define HELD_MAX 64u
#define BAD_USEC (30 * USEC_PER_SEC)

struct one {
        struct sim_process *process;
        struct roster *roster;
        struct sharer *sharer;
        struct sharer_run held[HELD_MAX];
        unsigned n_held;
        bool is_stopped;
};

struct tokens {
        struct broker_fixture broker;
        struct random random;
        struct one members[MEMBERS];
        bool is_given[MESSAGES][DELIVERIES];
        bool is_bad;
};

/* Two messages; some are to come later, some have a time to live. */
static void produce(struct tokens *t, struct broker_client *c, uint64_t id) {
        const int64_t now_ms =
                shard_append_time_ms(broker_find_shard(t->broker.broker, SHARD_FIRST));
        Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        struct slice batch = broker_batch(-1, -1, -1, 2, 8);
        struct produce_slice slice = { .partition_id = le64_of(id),
                                       .batch_bytes = le32_of((uint32_t) batch.size) };
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        if (random_chance(&t->random, 1, 4))
                slice.not_before_ms = le64_of((uint64_t) now_ms + random_below(&t->random, 20000));
        if (random_chance(&t->random, 1, 10))
                slice.expires_at_ms =
                        le64_of((uint64_t) now_ms + 1 + random_below(&t->random, 20000));
        r = broker_client_wait(
                c, broker_client_send(c, FRAME_PRODUCE, &q, &slice, sizeof(slice), &batch, 1));
        ASSERT_EQ(le32_get(broker_reply_result(r, 0)->error), DRMQ_ERROR_NONE);
        slice_done(&batch);
}

static void member_begin(struct tokens *t, struct one *m) {
        const struct address address = { .host = (char *) "broker", .port = 9092 };
        struct sharer_config config = SHARER_CONFIG_DEFAULT;

        config.group = "g";
        config.tries = 1000;
        config.lease_ms = 1500;
        config.backoff_min_ms = 10;
        config.backoff_max_ms = 100;
        ASSERT_OK(sim_process_new(t->broker.world, "member", NULL, NULL, NULL, &m->process));
        ASSERT_OK(roster_new(sim_process_io(m->process), &address, 1, &m->roster));
        roster_connect(m->roster);
        ASSERT_OK(sharer_new(m->roster, &config, &m->sharer));
        ASSERT_OK(sharer_subscribe(m->sharer, "t", CONSUMER_FROM_BEGINNING, 0));
}

static void member_end(struct one *m) {
        m->sharer = sharer_free(m->sharer);
        m->roster = roster_free(m->roster);
        sim_process_kill(m->process, /* is_silent= */ false);
        m->process = sim_process_free(m->process);
}

static void member_step(struct tokens *t, struct one *m) {
        int n = m->n_held < HELD_MAX - 10
                        ? sharer_take(m->sharer, random_between(&t->random, 1, 10))
                        : 0;

        ASSERT_OK(n);
        for (int i = 0; i < n; i++) {
                struct sharer_run *run = m->held + m->n_held++;

                sharer_token(m->sharer, (size_t) i, run);
                ASSERT_LT(run->delivery, DELIVERIES);
                ASSERT_FALSE(t->is_given[run->first_offset][run->delivery]);
                t->is_given[run->first_offset][run->delivery] = true;
        }
        while (m->n_held > 0 && random_chance(&t->random, 1, 3)) {
                const uint64_t what = random_below(&t->random, 10);
                struct sharer_run *run = m->held + random_below(&t->random, m->n_held);

                ASSERT_OK(sharer_settle(m->sharer,
                                        run,
                                        what == 0   ? SETTLE_NACK
                                        : what == 1 ? SETTLE_RELEASE
                                                    : SETTLE_ACK,
                                        /* delay_ms= */ 0));
                *run = m->held[--m->n_held];
        }

        if (m->is_stopped && (!t->is_bad || random_chance(&t->random, 1, 50))) {
                sharer_set_window(m->sharer, (uint32_t) random_between(&t->random, 1, 30));
                m->is_stopped = false;
        } else if (t->is_bad && random_chance(&t->random, 1, 100)) {
                sharer_stop(m->sharer);
                m->is_stopped = true;
        }
}

static void run(uint64_t seed) {
        struct sim_disk_speed slow = sim_disk_speed_default;
        static struct tokens tokens;
        struct tokens *t = &tokens;
        struct sim_net_config *net;
        const struct group *g;
        struct broker_client c;
        usec_t begun;
        uint64_t id;

        *t = (struct tokens){ .is_bad = true };
        random_init(&t->random, seed);
        broker_fixture_init(&t->broker, seed);
        if (seed % 2 > 0)
                t->broker.config.poll_budget_bytes = 1; /* nobody waits at the broker */
        broker_fixture_start(&t->broker);
        broker_client_connect(&c, &t->broker);
        id = broker_client_topic(&c, "t", 1);
        for (unsigned i = 0; i < MESSAGES / 2; i++)
                produce(t, &c, id);
        broker_client_end(&c);
        for (unsigned i = 0; i < MEMBERS; i++)
                member_begin(t, t->members + i);

        slow.log_min = slow.read_min = USEC_PER_MSEC;
        slow.log_max = random_between(&t->random, 2, 400) * USEC_PER_MSEC;
        slow.read_max = random_between(&t->random, 2, 800) * USEC_PER_MSEC;
        sim_process_set_speed(t->broker.process, &slow);
        sim_disk_set_faults(t->broker.disk, &(struct sim_disk_faults){ .read_again = 500000 });
        net = &sim_world_net(t->broker.world)->config;
        net->break_per_million = 30000;
        net->late_per_million = 500000;
        begun = sim_world_now(t->broker.world);
        do {
                const usec_t usec = usec_sub(sim_world_now(t->broker.world), begun);

                ASSERT_LT(usec, LIMIT_USEC);
                t->is_bad = usec < BAD_USEC;
                if (!t->is_bad)
                        net->break_per_million = 0;
                for (unsigned i = 0; i < MEMBERS; i++)
                        member_step(t, t->members + i);
                broker_fixture_run(&t->broker, random_between(&t->random, 1, 20) * USEC_PER_MSEC);
                g = groups_find(
                        &broker_find_shard(t->broker.broker, SHARD_FIRST)->state->groups, id, "g");
        } while (!g || g->first_offset < MESSAGES);

        for (unsigned i = 0; i < MEMBERS; i++)
                member_end(t->members + i);
        broker_fixture_done(&t->broker);
}

TEST(each_token_is_given_once_and_all_ends, .timeout_sec = 120) {
        const char *first = getenv("DRMQ_TEST_SEED");

        for (uint64_t seed = 0; seed < 100; seed++)
                run(seed + (first ? strtoull(first, NULL, 10) : 300));
}

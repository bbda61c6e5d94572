/* SPDX-License-Identifier: Apache-2.0 */
/* A group's limits on several shards (drmqd/core/groups/slots.h), with real brokers and workers in simulated time. */
#include "base/alloc.h"
#include "base/random.h"
#include "client/sharer.h"
#include "drmq.h"
#include "drmqd/core/node/route.h"
#include "state/groups/settings/group-slots.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define PARTITIONS 4u
#define JOBS_MAX 1024u
#define STEP_USEC (2 * USEC_PER_MSEC)

struct job {
        struct sharer_run run;
        usec_t end_usec;
};

/* The worker starts every job that it gets, so only the cluster limits it. */
struct scene {
        struct cluster_fixture f;
        struct sim_process *process;
        struct roster *roster;
        struct sharer *sharer;
        uint64_t id;       /* of partition 0 */
        const char *scope; /* that alter() changes; NULL: the whole group */
        uint32_t limit;
        uint32_t rate, period_ms;
        usec_t full_usec; /* when a single bucket for the group would be full again */
        usec_t lag_usec;
        usec_t job_usec;
        struct job running[JOBS_MAX];
        unsigned n_running, n_peak;
        unsigned n_sent[PARTITIONS], n_started[PARTITIONS];
};

/* After a failover, the worker finds leases that the new leader gave before it had connected. They are at least as old as
 * that leader's last entry. */
static usec_t lease_age_usec(struct scene *x, uint64_t partition_id) {
        for (const struct sim_server *s = x->f.servers; s < x->f.servers + x->f.n_servers; s++) {
                struct shard *shard;

                if (s->broker && broker_route(s->broker, partition_id, &shard) == DRMQ_ERROR_NONE &&
                    shard_is_writable(shard))
                        return (usec_t) MIN(
                                       MAX(shard_now_ms(shard) - shard->state->time_ms, INT64_C(0)),
                                       INT64_C(200)) *
                               USEC_PER_MSEC;
        }
        return 0;
}

/* The worker sees a lease a little later than the shard gives it, and so can see two closer together. */
static void spend_token(struct scene *x, uint64_t partition_id) {
        const usec_t now_usec = sim_world_now(x->f.world);

        ASSERT_LE(x->full_usec, now_usec + GROUP_BURST_MS * USEC_PER_MSEC + x->lag_usec);
        x->full_usec = MAX(x->full_usec, now_usec - lease_age_usec(x, partition_id)) +
                       x->period_ms * USEC_PER_MSEC / x->rate;
}

static void start_jobs(struct scene *x) {
        while (x->sharer && sharer_take(x->sharer, 1) > 0) {
                struct job *j = x->running + x->n_running++;

                sharer_token(x->sharer, 0, &j->run);
                j->end_usec = sim_world_now(x->f.world) + x->job_usec;
                x->n_started[j->run.partition_id - x->id]++;
                x->n_peak = MAX(x->n_peak, x->n_running);
                ASSERT_LE(x->n_running, x->limit);
                if (x->rate > 0)
                        spend_token(x, j->run.partition_id);
        }
}

static void run(struct scene *x, usec_t usec) {
        for (usec_t passed = 0; passed < usec; passed += STEP_USEC) {
                cluster_fixture_run(&x->f, STEP_USEC);
                for (unsigned i = x->n_running; i-- > 0;) {
                        if (x->running[i].end_usec > sim_world_now(x->f.world))
                                continue;
                        ASSERT_OK(sharer_settle(x->sharer, &x->running[i].run, SETTLE_ACK, 0));
                        sharer_push(x->sharer);
                        x->running[i] = x->running[--x->n_running];
                }
                start_jobs(x);
        }
}

#define RUN_UNTIL(x, seconds, condition)                                                           \
        for (usec_t waited = 0; !(condition); waited += STEP_USEC) {                               \
                ASSERT_LT(waited, USEC_PER_SEC *(seconds));                                        \
                run(x, STEP_USEC);                                                                 \
        }

static struct sim_server *leader(struct scene *x, uint64_t shard) {
        RUN_UNTIL(x, 60, cluster_fixture_leader(&x->f, shard));
        return cluster_fixture_leader(&x->f, shard);
}

static const struct state *metadata(struct scene *x) {
        return broker_metadata_state(leader(x, SHARD_METADATA)->broker);
}

static uint64_t shard_of(struct scene *x, unsigned partition) {
        return state_topic_partition(metadata(x), x->id + partition)->shard;
}

static void connect_to(struct scene *x, uint64_t shard, struct broker_client *c) {
        x->f.address = (struct address){ .host = leader(x, shard)->name, .port = SIM_SERVER_PORT };
        broker_client_connect(c, &x->f.wire);
}

/* The worker keeps running meanwhile. */
static enum drmq_error ask(struct scene *x, uint64_t shard, uint16_t type, const void *message) {
        _cleanup_(broker_client_end) struct broker_client c;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        uint64_t correlation;

        connect_to(x, shard, &c);
        correlation = broker_client_send(&c, type, message, NULL, 0, NULL, 0);
        RUN_UNTIL(x, 60, (r = broker_client_take(&c, correlation)) || c.has_ended);
        return r ? broker_reply_error(r) : DRMQ_ERROR_NOT_LEADER;
}

/* Like drmqctl groups alter, it waits for each shard. */
static void alter(struct scene *x, enum drmq_group_key key, uint32_t value, uint32_t second) {
        Drmq__Proto__GroupStoredSetting v = DRMQ__PROTO__GROUP_STORED_SETTING__INIT, *pointer = &v;
        Drmq__Proto__GroupAlterRequest q = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;

        v.key = key;
        v.value = value;
        v.second = second;
        q.group = (char *) (x->scope ?: "g");
        q.setting = &pointer;
        q.n_setting = 1;
        RUN_UNTIL(x, 1, ask(x, SHARD_METADATA, FRAME_GROUP_ALTER, &q) == DRMQ_ERROR_NONE);
        q.n_setting = 0;
        for (unsigned i = 0; x->sharer && i < PARTITIONS; i++)
                RUN_UNTIL(x,
                          1,
                          (q.shard = shard_of(x, i)) &&
                                  ask(x, q.shard, FRAME_GROUP_ALTER, &q) == DRMQ_ERROR_NONE);
        run(x, 20 * USEC_PER_MSEC); /* for leases that are on their way to the worker */
}

static void set_limit(struct scene *x, uint32_t limit) {
        x->limit = MAX(x->limit, limit ?: JOBS_MAX - 1);
        alter(x, DRMQ_GROUP_CONCURRENCY, limit, 0);
        x->limit = limit ?: JOBS_MAX - 1;
}

static void set_rate(struct scene *x, uint32_t rate, uint32_t period_ms) {
        x->rate = 0;
        alter(x, DRMQ_GROUP_RATE, rate, period_ms);
        x->rate = rate;
        x->period_ms = period_ms;
        x->full_usec = 0;
}

static void send_jobs(struct scene *x, unsigned partition, unsigned n) {
        _cleanup_(broker_client_end) struct broker_client c;

        connect_to(x, shard_of(x, partition), &c);
        (void) broker_client_produce(&c, x->id + partition, n, 10);
        x->n_sent[partition] += n;
}

static void begin_split(struct scene *x, unsigned partition) {
        Drmq__Proto__SplitRequest q = DRMQ__PROTO__SPLIT_REQUEST__INIT;

        q.shard = shard_of(x, partition);
        q.partition_id = (uint64_t[]){ x->id + partition };
        q.n_partition_id = 1;
        ASSERT_EQ(ask(x, SHARD_METADATA, FRAME_SPLIT, &q), DRMQ_ERROR_NONE);
}

static void await_split(struct scene *x) {
        RUN_UNTIL(x, 120, metadata(x)->cluster.splits.n_nodes == 0);
}

/* Puts each partition on a shard of its own. */
static void spread(struct scene *x) {
        for (unsigned i = 1; i < PARTITIONS; i++) {
                begin_split(x, i);
                await_split(x);
        }
}

static void start_worker(struct scene *x) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;
        struct address nodes[CLUSTER_FIXTURE_NODES];

        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                nodes[i] =
                        (struct address){ .host = x->f.servers[i].name, .port = SIM_SERVER_PORT };
        config.group = "g";
        config.window = 16;
        ASSERT_OK(sim_process_new(x->f.world, "worker", NULL, NULL, NULL, &x->process));
        ASSERT_OK(roster_new(sim_process_io(x->process), nodes, ELEMENTSOF(nodes), &x->roster));
        ASSERT_OK(sharer_new(x->roster, &config, &x->sharer));
        ASSERT_OK(sharer_subscribe(x->sharer, "t", CONSUMER_FROM_BEGINNING, 0));
        RUN_UNTIL(x, 30, sharer_subscription_result(x->sharer, "t") == 1);
}

static void begin(struct scene *x, uint64_t seed, uint32_t limit) {
        _cleanup_(broker_client_end) struct broker_client c;

        *x = (struct scene){ .job_usec = 300 * USEC_PER_MSEC, .lag_usec = 20 * USEC_PER_MSEC };
        cluster_fixture_init(&x->f, seed);
        run(x, 3 * USEC_PER_SEC);
        connect_to(x, SHARD_METADATA, &c);
        x->id = broker_client_topic(&c, "t", PARTITIONS);
        set_limit(x, limit);
}

static void end(struct scene *x) {
        sharer_free(x->sharer);
        roster_free(x->roster);
        sim_process_kill(x->process, /* is_silent= */ false);
        sim_process_free(x->process);
        cluster_fixture_done(&x->f);
}

static bool is_drained(const struct scene *x) {
        for (unsigned i = 0; i < PARTITIONS; i++)
                if (x->n_started[i] < x->n_sent[i])
                        return false;
        return x->n_running == 0;
}

static uint64_t count_entries(struct scene *x) {
        uint64_t n = metadata(x)->index;

        for (unsigned i = 0; i < PARTITIONS; i++)
                n += broker_find_shard(leader(x, shard_of(x, i))->broker, shard_of(x, i))
                             ->state->index;
        return n;
}

TEST(one_slot_serves_four_shards_in_turn_and_an_idle_group_writes_nothing, .timeout_sec = 120) {
        static struct scene x;
        uint64_t n_entries;

        begin(&x, 1, 1);
        spread(&x);
        start_worker(&x);
        for (unsigned i = 0; i < PARTITIONS; i++)
                send_jobs(&x, i, 20);
        run(&x, 7 * USEC_PER_SEC);
        for (unsigned i = 0; i < PARTITIONS; i++)
                ASSERT_TRUE(x.n_started[i] > 0 && x.n_started[i] < 10);
        RUN_UNTIL(&x, 24, is_drained(&x));

        for (unsigned i = 0; i < PARTITIONS; i++) {
                send_jobs(&x, i, 1);
                RUN_UNTIL(&x, 1, is_drained(&x));
        }
        run(&x, 30 * USEC_PER_SEC);
        n_entries = count_entries(&x);
        run(&x, 30 * USEC_PER_SEC);
        ASSERT_EQ(count_entries(&x), n_entries);
        end(&x);
}

TEST(the_shard_with_the_jobs_gets_the_whole_limit, .timeout_sec = 120) {
        static struct scene x;
        struct slot_grant *grants;

        begin(&x, 2, 6);
        spread(&x);
        start_worker(&x);
        for (unsigned i = 0; i < PARTITIONS; i++) {
                x.n_peak = 0;
                send_jobs(&x, i, 18);
                RUN_UNTIL(&x, 2, is_drained(&x));
                ASSERT_EQ(x.n_peak, 6);
        }
        set_limit(&x, 0);
        ASSERT_EQ(slots_list(metadata(&x), "g", SLOT_CONCURRENCY, &grants), 0);
        mem_free(grants);
        end(&x);
}

TEST(an_idle_shard_holds_no_more_than_an_equal_part, .timeout_sec = 120) {
        static struct scene x;
        struct slot_grant *grants;
        int n;

        begin(&x, 2, 6);
        spread(&x);
        start_worker(&x);
        send_jobs(&x, 0, 18);
        RUN_UNTIL(&x, 2, is_drained(&x));
        ASSERT_EQ(x.n_peak, 6);
        run(&x, 5 * USEC_PER_SEC);
        n = slots_list(metadata(&x), "g", SLOT_CONCURRENCY, &grants);
        ASSERT_TRUE(n > 0);
        for (int i = 0; i < n; i++)
                ASSERT_LE(grants[i].n_slots, 6 / PARTITIONS);
        mem_free(grants);
        end(&x);
}

TEST(a_new_or_lower_limit_counts_the_jobs_that_already_run, .timeout_sec = 120) {
        static struct scene x;

        begin(&x, 3, 0);
        spread(&x);
        start_worker(&x);
        x.job_usec = 10 * USEC_PER_SEC;
        send_jobs(&x, 3, 5);
        RUN_UNTIL(&x, 1, x.n_running == 5);
        set_limit(&x, 4);
        send_jobs(&x, 0, 4);
        send_jobs(&x, 1, 4);
        RUN_UNTIL(&x, 11, x.n_started[0] + x.n_started[1] == 4);
        set_limit(&x, 1);
        x.job_usec = USEC_PER_SEC;
        RUN_UNTIL(&x, 16, is_drained(&x));
        end(&x);
}

/* As after a restore from copies of different ages. */
TEST(a_shard_returns_slots_that_it_does_not_know_of, .timeout_sec = 120) {
        static struct scene x;
        struct proposal *p = proposal_new(ENTRY_ADMIN, 0);
        Drmq__Proto__ShardAddRequest add = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        struct byte_writer w = {};
        struct broker *b;

        begin(&x, 4, 1);
        add.token = 1;
        ASSERT_EQ(ask(&x, SHARD_METADATA, FRAME_SHARD_ADD, &add), DRMQ_ERROR_NONE);
        (void) leader(&x, SHARD_FIRST + 1);
        slots_write_request(
                &w,
                &(struct slot_request){
                        .group = "g", .shard = SHARD_FIRST + 1, .new_version = 7, .n_used = 1 });
        ASSERT_OK(proposal_take_body(p, &w));
        b = leader(&x, SHARD_METADATA)->broker;
        shard_propose(broker_metadata(b), p, shard_append_time_ms(broker_metadata(b)), NULL, NULL);
        run(&x, 100 * USEC_PER_MSEC);
        start_worker(&x);
        send_jobs(&x, 0, 1);
        RUN_UNTIL(&x, 5, is_drained(&x));
        end(&x);
}

static void disturb(struct scene *x, struct random *random) {
        struct sim_server *s =
                leader(x, random_between(random, 0, 1) ? SHARD_METADATA : shard_of(x, 0));

        run(x, random_between(random, 0, 300) * USEC_PER_MSEC);
        if (random_between(random, 0, 1))
                sim_server_pause(s, 4 * USEC_PER_SEC);
        else
                sim_server_end(s, /* power_cut= */ true, 4 * USEC_PER_SEC);
        run(x, 8 * USEC_PER_SEC);
}

TEST(the_limit_holds_through_splits_failovers_and_changes, .timeout_sec = 300) {
        for (uint64_t seed = 1; seed <= 6; seed++) {
                static struct scene x;
                struct random random;

                random_init(&random, seed);
                begin(&x, seed, 1 + seed % 3);
                x.job_usec = seed % 2 ? 2 * USEC_PER_SEC : 700 * USEC_PER_MSEC;
                for (unsigned i = 0; i < PARTITIONS; i++)
                        send_jobs(&x, PARTITIONS - 1 - i, 40);
                start_worker(&x);
                for (unsigned i = 1; i < PARTITIONS; i++) {
                        begin_split(&x, i);
                        if (i > 1)
                                disturb(&x, &random);
                        await_split(&x);
                        set_limit(&x, (uint32_t) random_between(&random, 1, 5));
                        disturb(&x, &random);
                }
                x.job_usec = 10 * USEC_PER_MSEC;
                RUN_UNTIL(&x, 60, is_drained(&x));
                end(&x);
        }
}

static unsigned count_started(const struct scene *x) {
        unsigned n = 0;

        for (unsigned i = 0; i < PARTITIONS; i++)
                n += x->n_started[i];
        return n;
}

TEST(a_low_rate_serves_four_shards_in_turn_and_an_idle_group_writes_nothing, .timeout_sec = 120) {
        static struct scene x;
        uint64_t n_entries;

        begin(&x, 5, 0);
        set_rate(&x, 1, 5000);
        spread(&x);
        start_worker(&x);
        for (unsigned i = 0; i < PARTITIONS; i++)
                send_jobs(&x, i, 2);
        run(&x, 17 * USEC_PER_SEC);
        for (unsigned i = 0; i < PARTITIONS; i++)
                ASSERT_EQ(x.n_started[i], 1);
        RUN_UNTIL(&x, 21, is_drained(&x));

        /* A saved token goes to the shard that needs it. */
        for (unsigned i = 0; i < PARTITIONS; i++) {
                run(&x, 6 * USEC_PER_SEC);
                send_jobs(&x, i, 1);
                RUN_UNTIL(&x, 1, is_drained(&x));
        }
        run(&x, 30 * USEC_PER_SEC);
        n_entries = count_entries(&x);
        run(&x, 30 * USEC_PER_SEC);
        ASSERT_EQ(count_entries(&x), n_entries);
        end(&x);
}

TEST(the_rate_follows_the_jobs_and_its_changes, .timeout_sec = 120) {
        static struct scene x;
        struct slot_grant *grants;
        unsigned n;

        begin(&x, 6, 0);
        x.job_usec = STEP_USEC;
        spread(&x);
        start_worker(&x);
        set_rate(&x, 50, 1000);
        for (unsigned i = 0; i < PARTITIONS; i++) {
                send_jobs(&x, i, 250);
                RUN_UNTIL(&x, 7, is_drained(&x));
        }

        n = count_started(&x);
        for (unsigned i = 0; i < PARTITIONS; i++)
                send_jobs(&x, i, 200);
        run(&x, 6 * USEC_PER_SEC);
        ASSERT_GE(count_started(&x) - n, 250);
        for (unsigned i = 0; i < PARTITIONS; i++)
                ASSERT_GE(x.n_started[i], 250 + 50);

        set_rate(&x, 1, 3600 * 1000);
        run(&x, 10 * USEC_PER_SEC);
        set_rate(&x, 200, 1000);
        RUN_UNTIL(&x, 5, is_drained(&x));
        set_rate(&x, 0, 0);
        ASSERT_EQ(slots_list(metadata(&x), "g", SLOT_RATE, &grants), 0);
        mem_free(grants);
        end(&x);
}

TEST(one_slot_of_each_limit_serves_four_shards, .timeout_sec = 120) {
        static struct scene x;

        begin(&x, 7, 1);
        set_rate(&x, 1, 1000);
        x.job_usec = 2 * USEC_PER_SEC;
        spread(&x);
        start_worker(&x);
        for (unsigned i = 0; i < PARTITIONS; i++)
                send_jobs(&x, i, 4);
        run(&x, 18 * USEC_PER_SEC);
        for (unsigned i = 0; i < PARTITIONS; i++)
                ASSERT_GE(x.n_started[i], 1);
        RUN_UNTIL(&x, 20, is_drained(&x));
        end(&x);
}

TEST(the_rate_holds_through_splits_and_failovers, .timeout_sec = 300) {
        for (uint64_t seed = 1; seed <= 4; seed++) {
                static struct scene x;
                struct random random;

                random_init(&random, seed);
                begin(&x, seed, seed > 2 ? 3 : 0);
                set_rate(&x, seed % 2 ? 1 : 20, 1000);
                x.job_usec = 10 * USEC_PER_MSEC;
                for (unsigned i = 0; i < PARTITIONS; i++)
                        send_jobs(&x, i, 20 * x.rate);
                start_worker(&x);
                for (unsigned i = 1; i < PARTITIONS; i++) {
                        begin_split(&x, i);
                        if (i > 1)
                                disturb(&x, &random);
                        await_split(&x);
                        disturb(&x, &random);
                }
                RUN_UNTIL(&x, 90, is_drained(&x));
                end(&x);
        }
}

TEST(a_queue_and_its_group_never_wait_for_each_others_slots, .timeout_sec = 240) {
        for (uint64_t seed = 0; seed < 8; seed++) {
                static struct scene x;

                begin(&x, seed + 1, seed & 1);
                x.job_usec = 50 * USEC_PER_MSEC;
                if (seed & 2)
                        set_rate(&x, 5, 1000);
                x.scope = "g/t";
                set_limit(&x, 1);
                if (seed & 4)
                        set_rate(&x, 4, 1000);
                spread(&x);
                start_worker(&x);
                for (unsigned i = 0; i < PARTITIONS; i++)
                        send_jobs(&x, i, 20);
                RUN_UNTIL(&x, seed < 2 ? 6 : 24, is_drained(&x));
                end(&x);
        }
}

TEST(the_limits_of_a_queue_hold_through_splits_and_faults, .timeout_sec = 240) {
        for (uint64_t seed = 1; seed <= 2; seed++) {
                static struct scene x;
                struct random random;

                random_init(&random, seed);
                begin(&x, seed, seed > 1 ? 4 : 0);
                x.scope = "g/t";
                set_limit(&x, 3);
                set_rate(&x, 20, 1000);
                for (unsigned i = 0; i < PARTITIONS; i++)
                        send_jobs(&x, i, 100);
                start_worker(&x);
                for (unsigned i = 1; i < PARTITIONS; i++) {
                        begin_split(&x, i);
                        await_split(&x);
                        disturb(&x, &random);
                }
                RUN_UNTIL(&x, 90, is_drained(&x));
                end(&x);
        }
}

TEST(the_concurrency_does_not_move_with_each_token, .timeout_sec = 120) {
        static struct scene x;
        uint64_t index;

        begin(&x, 1, 4);
        x.job_usec = 50 * USEC_PER_MSEC;
        set_rate(&x, 10, 1000);
        begin_split(&x, 1);
        await_split(&x);
        start_worker(&x);
        send_jobs(&x, 0, 100);
        send_jobs(&x, 1, 100);
        run(&x, 4 * USEC_PER_SEC);
        index = metadata(&x)->index;
        run(&x, 10 * USEC_PER_SEC);
        ASSERT_LT(metadata(&x)->index - index, 20);
        end(&x);
}

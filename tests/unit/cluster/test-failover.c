/* SPDX-License-Identifier: Apache-2.0 */

/*
 * If a cluster is healthy, or ok-to-stop agrees, then clients survive the loss. Each loss is tried in a forked
 * copy of the simulated world, in which all other faults go on.
 */

#include "drmqd/core/report/failover.h"

#include <sys/wait.h>
#include <unistd.h>

#include "client/consumer.h"
#include "client/producer.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/peer/endpoints.h"
#include "drmqd/core/report/readiness.h"
#include "drmqd/core/report/report.h"
#include "proto/stop.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define STEP_USEC (50 * USEC_PER_MSEC)
/* A fault is noticed within this time: 5 s of lag, and a ping. */
#define NOTICE_USEC (8 * USEC_PER_SEC)
/* The lag that counts as healthy, an election, and the client's timeouts for a silent node. */
#define RECOVERY_USEC (20 * USEC_PER_SEC)
#define DNS_USEC (30 * USEC_PER_SEC)
#define N_SHARDS 2u

struct test {
        struct cluster_fixture f;
        struct random random;
        struct sim_process *process;
        struct roster *roster;
        struct producer *producer;
        usec_t progress_usec,
                pause_usec; /* the last acknowledgement, and the longest wait for one */
        uint64_t end_offset;
        char ips[CLUSTER_FIXTURE_NODES_MAX][16];
        usec_t name_usec[CLUSTER_FIXTURE_NODES_MAX]; /* when its name resolves again; 0: it does */
};

/* NOLINTBEGIN(bugprone-macro-parentheses): a declaration */
#define FOREACH_SERVER(t, s)                                                                       \
        for (struct sim_server *s = (t)->f.servers; (s) < (t)->f.servers + (t)->f.n_servers; (s)++)
/* NOLINTEND(bugprone-macro-parentheses) */

static usec_t now(const struct test *t) {
        return sim_world_now(t->f.world);
}

static void on_delivery(const struct producer_delivery *d, void *userdata) {
        struct test *t = userdata;

        ASSERT_OK(d->error);
        t->pause_usec = MAX(t->pause_usec, now(t) - t->progress_usec);
        t->progress_usec = now(t);
        t->end_offset = d->base_offset + d->n_messages;
}

/* A client writes all the time. */
static void run(struct test *t, usec_t usec) {
        static const char value[500];
        const struct producer_message m = { .topic = "t",
                                            .value = value,
                                            .value_size = sizeof(value) };

        for (const usec_t end = now(t) + usec; now(t) < end;) {
                const int r = producer_append(t->producer, &m);

                ASSERT_TRUE(r >= 0 || r == -EAGAIN);
                cluster_fixture_run(&t->f, STEP_USEC);
                FOREACH_SERVER(t, s) {
                        usec_t *due = t->name_usec + s->number - 1;

                        if (*due > 0 && *due <= now(t) && s->broker) {
                                sim_server_listen(s, /* ip= */ NULL);
                                *due = 0;
                        }
                }
        }
}

#define RUN_UNTIL(t, limit_usec, condition)                                                        \
        for (const usec_t deadline = now(t) + (limit_usec); !(condition); run(t, STEP_USEC))       \
        ASSERT_LT(now(t), deadline)

static bool serves(const struct sim_server *s) {
        return s->broker && s->is_ready && s->broker->stage == BROKER_SERVING;
}

static bool is_ready(const struct sim_server *s) {
        return serves(s) && !readiness_why_not(s->broker->readiness);
}

/* Merges the lists of all nodes, as client_cluster_problems() does. */
static bool is_healthy_on(struct test *t, const struct sim_server *first) {
        _cleanup_(problem_list_done) struct problem_list all = {};

        if (!serves(first) || broker_leaderless_shard(first->broker) ||
            first->broker->n_shards < 1 ||
            broker_metadata_state(first->broker)->cluster.nodes.n_nodes < t->f.n_servers)
                return false;
        for (uint64_t i = 0; i < N_SHARDS; i++)
                if (!cluster_fixture_leader(&t->f, i))
                        return false;
        FOREACH_SERVER(t, s) {
                _cleanup_(problem_list_done) struct problem_list l = {};

                if (serves(s))
                        broker_problems_to_merge(s->broker, &l);
                else if (peers_is_up(first->broker->peers, s->number))
                        return false; /* the link of a node that is gone ends within seconds */
                problem_list_merge(&all, &l, s == first, first->number);
        }
        return problem_list_is_healthy(&all);
}

static bool is_healthy(struct test *t) {
        FOREACH_SERVER(t, s)
        if (is_healthy_on(t, s))
                return true;
        return false;
}

static void begin(struct test *t, uint64_t seed, unsigned n_nodes) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;
        struct address nodes[CLUSTER_FIXTURE_NODES_MAX];

        *t = (struct test){};
        random_init(&t->random, seed);
        cluster_fixture_init_many(&t->f, seed, n_nodes);
        for (unsigned i = 0; i < n_nodes; i++)
                nodes[i] =
                        (struct address){ .host = t->f.servers[i].name, .port = SIM_SERVER_PORT };
        config.timeout_usec = USEC_INFINITY;
        config.on_delivery = on_delivery;
        config.userdata = t;
        ASSERT_OK(sim_process_new(t->f.world, "client", NULL, NULL, NULL, &t->process));
        ASSERT_OK(roster_new(sim_process_io(t->process), nodes, n_nodes, &t->roster));
        ASSERT_OK(producer_new(t->roster, &config, &t->producer));
        RUN_UNTIL(t, RECOVERY_USEC, t->end_offset > 0 && is_healthy(t));
}

static void end(struct test *t) {
        producer_free(t->producer);
        roster_free(t->roster);
        sim_process_kill(t->process, /* is_silent= */ false);
        sim_process_free(t->process);
        cluster_fixture_done(&t->f);
}

static bool has_read(struct consumer *c) {
        const int n = consumer_take(c, 100);

        ASSERT_OK(n);
        return n > 0;
}

/* @nodes: one bit for each server. */
static void assert_survives(struct test *t, unsigned nodes) {
        const struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct consumer *consumer;
        uint64_t n_sent;
        int status;
        pid_t pid;

        (void) fflush(NULL);
        pid = fork();
        ASSERT_GE(pid, 0);
        if (pid > 0) {
                ASSERT_EQ(waitpid(pid, &status, 0), pid);
                ASSERT_EQ(status, 0);
                return;
        }

        FOREACH_SERVER(t, s)
        if (nodes & 1U << s->number && s->process)
                sim_server_end(s, /* power_cut= */ true, USEC_PER_HOUR);
        n_sent = producer_sums(t->producer)->n_sent;
        RUN_UNTIL(t, RECOVERY_USEC, producer_sums(t->producer)->n_acknowledged > n_sent);
        ASSERT_OK(consumer_new(t->roster, &config, &consumer));
        ASSERT_OK(consumer_subscribe(
                consumer, "t", NULL, 0, CONSUMER_FROM_OFFSET, t->end_offset - 1));
        RUN_UNTIL(t,
                  RECOVERY_USEC,
                  has_read(consumer) && cluster_fixture_leader(&t->f, SHARD_METADATA));
        _exit(0);
}

struct vote {
        uint64_t nodes[2];
        unsigned agreed; /* one bit for each shard */
};

static void count_vote(const Drmq__Proto__ShardView *view, const struct census *c, void *userdata) {
        const struct stop_rules rules = { c, STOP_LAG_USEC_MAX, .excuses_faults = false };
        struct vote *v = userdata;
        char why[STOP_WHY_MAX];

        if (shard_can_lose(&rules, view, v->nodes, ELEMENTSOF(v->nodes), why))
                v->agreed |= 1U << view->shard;
}

/* Asks the leaders, as client_check_stop() does. */
static bool is_ok_to_stop(struct test *t, unsigned a, unsigned b) {
        struct vote v = { .nodes = { a, b } };

        FOREACH_SERVER(t, s) {
                struct census c;

                if (!serves(s))
                        continue;
                ASSERT_OK(broker_census(s->broker, &c));
                ASSERT_OK(shards_visit_led(s->broker, &c, count_vote, &v));
                mem_free(c.nodes);
        }
        return v.agreed == (1U << N_SHARDS) - 1;
}

static unsigned pick(struct test *t) {
        return 1 + (unsigned) random_below(&t->random, t->f.n_servers);
}

static void set_disk(struct sim_server *s, usec_t write_usec) {
        s->speed = sim_disk_speed_default;
        if (write_usec > 0)
                s->speed.log_min = s->speed.log_max = write_usec;
        if (s->process)
                sim_process_set_speed(s->process, &s->speed);
}

/* The first two kinds leave a cluster healthy. */
static void add_fault(struct test *t, unsigned n_kinds) {
        const unsigned a = pick(t),
                       b = 1 + (a + (unsigned) random_below(&t->random, t->f.n_servers - 1)) %
                                       t->f.n_servers;
        struct sim_net *net = sim_world_net(t->f.world);
        struct sim_server *s = t->f.servers + a - 1;
        const bool is_silent = random_chance(&t->random, 1, 2);

        switch (random_below(&t->random, n_kinds)) {
        case 0:
                set_disk(s, 30 * USEC_PER_MSEC);
                break;
        case 1:
                sim_net_set_link(net, a, b, /* bytes_per_sec= */ 0, 100 * USEC_PER_MSEC);
                break;
        case 2:
                sim_net_cut(net, b, a, is_silent);
                sim_net_cut(net, a, b, is_silent);
                break;
        case 3:
        case 4:
                sim_net_cut(net, a, b, is_silent);
                break;
        case 5: /* the replica falls ever further behind */
                set_disk(s, 40 * USEC_PER_SEC);
                break;
        default:
                if (s->process)
                        sim_server_end(s, /* power_cut= */ is_silent, USEC_PER_HOUR);
        }
}

static void heal(struct test *t) {
        struct sim_net *net = sim_world_net(t->f.world);

        FOREACH_SERVER(t, s) {
                FOREACH_SERVER(t, to) {
                        sim_net_heal(net, s->number, to->number);
                        sim_net_set_link(net, s->number, to->number, 0, 0);
                }
                set_disk(s, 0);
                if (!s->process)
                        sim_server_start(s);
        }
}

static void assert_survives_any(struct test *t) {
        FOREACH_SERVER(t, s)
        assert_survives(t, 1U << s->number);
}

/* DRMQ_FAILOVER_SEEDS in the environment sets the number of seeds. */
TEST(a_healthy_cluster_survives_the_loss_of_any_node, .timeout_sec = 600) {
        const uint64_t n_seeds = strtoull(getenv("DRMQ_FAILOVER_SEEDS") ?: "8", NULL, 10);
        unsigned n_healthy = 0, n_degraded = 0, n_degraded_stops = 0;

        for (uint64_t seed = 1; seed <= n_seeds; seed++) {
                struct test t;

                printf("# seed %u\n", (unsigned) seed);
                begin(&t, seed, seed % 3 == 0 ? 5 : 3);
                for (unsigned round = 0; round < 3; round++) {
                        const unsigned a = pick(&t), b = t.f.n_servers > 3 ? pick(&t) : a;

                        do
                                add_fault(&t, round == 0 && seed % 2 == 0 ? 2 : 7);
                        while (random_chance(&t.random, 1, 3));
                        run(&t, NOTICE_USEC);
                        n_healthy += is_healthy(&t);
                        n_degraded += !is_healthy(&t);
                        if (is_healthy(&t))
                                assert_survives_any(&t);
                        /* Unless the cluster is working now, a stop can be harmless and yet not help. */
                        if (is_ok_to_stop(&t, a, b) && now(&t) - t.progress_usec < USEC_PER_SEC) {
                                assert_survives(&t, 1U << a | 1U << b);
                                n_degraded_stops += !is_healthy(&t);
                        }

                        /* The first moment of health counts too. */
                        heal(&t);
                        RUN_UNTIL(&t, 2 * USEC_PER_MINUTE, is_healthy(&t));
                        assert_survives(&t, 1U << pick(&t));
                }
                end(&t);
        }
        printf("# healthy despite faults: %u, degraded: %u, stops while degraded: %u\n",
               n_healthy,
               n_degraded,
               n_degraded_stops);
        ASSERT_TRUE(n_healthy > 0 && n_degraded > 0 && n_degraded_stops > 0);
}

/* ---- Readiness ---- */

static void cut(struct test *t, unsigned a, unsigned b) {
        sim_net_cut(sim_world_net(t->f.world), a, b, /* is_silent= */ false);
        sim_net_cut(sim_world_net(t->f.world), b, a, /* is_silent= */ false);
}

static void stop(struct test *t, struct sim_server *s) {
        sim_server_stop(s);
        while (s->process) {
                cluster_fixture_run(&t->f, USEC_PER_MSEC);
                s->restart_usec = USEC_INFINITY;
        }
}

TEST(a_started_node_is_not_ready_until_the_next_can_stop) {
        struct sim_server *s;
        struct test t;

        begin(&t, 1, 3);
        s = t.f.servers + 2;
        FOREACH_SERVER(&t, other)
        RUN_UNTIL(&t, USEC_PER_SEC, is_ready(other));

        stop(&t, s);
        cut(&t, 2, 3);
        sim_server_start(s);
        run(&t, USEC_PER_MINUTE);
        ASSERT_FALSE(is_ready(s));
        ASSERT_TRUE(is_ready(t.f.servers) && is_ready(t.f.servers + 1));
        heal(&t);
        RUN_UNTIL(&t, 3 * USEC_PER_SEC, is_ready(s));

        /* It has its links, but needs long to catch up. */
        stop(&t, s);
        run(&t, USEC_PER_MINUTE);
        for (unsigned from = 1; from <= 2; from++)
                sim_net_set_link(sim_world_net(t.f.world), from, 3, /* bytes_per_sec= */ 50000, 0);
        sim_server_start(s);
        run(&t, 5 * USEC_PER_SEC);
        ASSERT_NOT_NULL(strstr(readiness_why_not(s->broker->readiness) ?: "", "shard 1"));
        RUN_UNTIL(&t, USEC_PER_MINUTE, is_ready(s));
        end(&t);
}

TEST(a_dead_node_keeps_no_other_node_out_of_service) {
        struct test t;

        begin(&t, 1, 3);
        sim_server_end(t.f.servers, /* power_cut= */ true, USEC_PER_HOUR);
        run(&t, 5 * USEC_PER_SEC);
        for (unsigned i = 1; i < 3; i++) {
                stop(&t, t.f.servers + i);
                sim_server_start(t.f.servers + i);
                RUN_UNTIL(&t, RECOVERY_USEC, is_ready(t.f.servers + i));
        }
        end(&t);
}

/* ---- New addresses behind cached names ---- */

static void start_at(struct test *t, struct sim_server *s, unsigned subnet, usec_t cache_usec) {
        (void) snprintf(t->ips[s->number - 1],
                        sizeof(t->ips[0]),
                        "10.0.%hhu.%hhu",
                        (uint8_t) subnet,
                        (uint8_t) s->number);
        s->config.listen_ip = t->ips[s->number - 1];
        t->name_usec[s->number - 1] = now(t) + cache_usec;
        sim_server_start(s);
        run(t, STEP_USEC); /* the others notice that the old process is gone */
}

static void begin_with_ips(struct test *t, uint64_t seed) {
        begin(t, seed, 3);
        FOREACH_SERVER(t, s) {
                stop(t, s);
                start_at(t, s, /* subnet= */ 0, /* cache_usec= */ 0);
                RUN_UNTIL(t, RECOVERY_USEC, is_ready(s));
        }
        run(t, 5 * USEC_PER_SEC);
        t->pause_usec = 0;
}

static bool has_campaigned(const struct sim_server *s) {
        for (size_t i = 0; i < s->broker->n_shards; i++)
                if (s->broker->shards[i]->vitals.n_causes > 0)
                        return true;
        return false;
}

TEST(a_rolling_update_and_evictions_pause_no_write_for_two_seconds, .timeout_sec = 120) {
        static const unsigned order[] = { 3, 2, 1, 2, 3, 1, 1 };
        struct test t;

        begin_with_ips(&t, 1);
        for (unsigned i = 0; i < ELEMENTSOF(order); i++) {
                struct sim_server *s = t.f.servers + order[i] - 1;

                stop(&t, s);
                run(&t, 2 * USEC_PER_SEC);
                start_at(&t, s, i + 1, DNS_USEC);
                RUN_UNTIL(&t,
                          DNS_USEC / 2,
                          serves(s) && is_healthy(&t)); /* long before the name resolves */
                RUN_UNTIL(&t,
                          ENDPOINT_CACHE_USEC + 2 * USEC_PER_SEC,
                          has_campaigned(s) || is_ready(s));
                ASSERT_EQ(t.name_usec[s->number - 1], 0);
        }
        run(&t, 20 * USEC_PER_SEC);
        ASSERT_LT(MAX(t.pause_usec, now(&t) - t.progress_usec), 2 * USEC_PER_SEC);
        end(&t);
}

TEST(a_moved_node_does_not_take_over_from_a_leader_that_stops_or_dies, .timeout_sec = 120) {
        for (uint64_t seed = 1; seed <= 6; seed++) {
                struct sim_server *moved, *leader;
                struct test t;

                begin_with_ips(&t, seed);
                moved = t.f.servers + seed % 3;
                stop(&t, moved);
                start_at(&t, moved, /* subnet= */ 1, DNS_USEC);
                RUN_UNTIL(&t, DNS_USEC / 2, serves(moved) && is_healthy(&t));
                run(&t, USEC_PER_SEC);
                cluster_fixture_run(&t.f, USEC_PER_SEC); /* all logs are equally long */

                leader = cluster_fixture_leader(&t.f, SHARD_FIRST);
                if (seed <= 3)
                        stop(&t, leader);
                else
                        sim_server_end(leader, /* power_cut= */ false, USEC_PER_HOUR);
                cluster_fixture_run(&t.f, 3 * USEC_PER_SEC);
                ASSERT_FALSE(has_campaigned(moved));
                t.progress_usec = 0;
                RUN_UNTIL(&t, 2 * USEC_PER_SEC, t.progress_usec > 0);
                end(&t);
        }
}

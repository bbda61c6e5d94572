/* SPDX-License-Identifier: Apache-2.0 */

/* Gossip alone, over links that deliver at the next step. */

#include "drmqd/core/peer/gossip.h"
#include "base/random.h"
#include "tests/lib/test.h"

#define N 24u
#define N_HUBS 3u
#define STEP_USEC (50 * USEC_PER_MSEC)

struct node {
        struct gossip *gossip; /* NULL: it is down */
        struct byte_writer out[N + 1];
        bool needs[N + 1];
};

struct net {
        struct node nodes[N + 1];
        usec_t now, interval_usec;
        unsigned fanout;
        bool has_pings;
        size_t n_bytes;
};

static void on_send(void *userdata, uint64_t node_id) {
        struct node *n = userdata;

        gossip_write(n->gossip, node_id, n->out + node_id);
}

static void on_change(_unused_ void *userdata, _unused_ uint64_t node_id, _unused_ bool is_up) {}

static const struct gossip_events events = { .send = on_send, .on_change = on_change };

static void set_links(struct net *net, unsigned id, bool is_up) {
        for (unsigned k = 1; k <= N; k++) {
                if (!net->nodes[id].needs[k] || !net->nodes[k].gossip)
                        continue;
                ASSERT_OK(gossip_on_link(net->nodes[k].gossip, net->now, id, is_up));
                ASSERT_OK(gossip_on_link(net->nodes[id].gossip, net->now, k, is_up));
                net->nodes[k].out[id].size = net->nodes[id].out[k].size = 0;
        }
}

/* Always in the same epoch, as with a clock that stands still. */
static void start(struct net *net, unsigned id) {
        struct node *n = net->nodes + id;

        n->gossip = gossip_new(id, 1, id + net->now, &events, n);
        gossip_configure(n->gossip, net->interval_usec, net->fanout);
        for (unsigned k = 1; k <= N; k++)
                if (n->needs[k])
                        ASSERT_OK(gossip_set_need(
                                n->gossip, net->now, k, k <= N_HUBS ? GOSSIP_HUB : GOSSIP_NEEDED));
        set_links(net, id, true);
}

static void stop(struct net *net, unsigned id) {
        set_links(net, id, false);
        net->nodes[id].gossip = gossip_free(net->nodes[id].gossip);
}

static void step(struct net *net) {
        net->now += STEP_USEC;
        for (unsigned i = 1; i <= N; i++) {
                struct node *n = net->nodes + i;

                if (n->gossip && net->now >= gossip_deadline(n->gossip))
                        gossip_tick(n->gossip, net->now);
                for (unsigned k = 1; n->gossip && k <= N; k++) {
                        if (net->has_pings && net->now % USEC_PER_SEC == 0)
                                on_send(n, k);
                        if (n->out[k].size > 0)
                                ASSERT_OK(gossip_read(net->nodes[k].gossip,
                                                      net->now,
                                                      i,
                                                      n->out[k].data,
                                                      n->out[k].size));
                        net->n_bytes += n->out[k].size;
                        n->out[k].size = 0;
                }
        }
}

static bool all_know(const struct net *net) {
        for (unsigned i = 1; i <= N; i++)
                for (unsigned k = 1; net->nodes[i].gossip && k <= N; k++)
                        if (gossip_is_up(net->nodes[i].gossip, k) != (net->nodes[k].gossip != NULL))
                                return false;
        return true;
}

static void run(struct net *net, usec_t usec) {
        for (const usec_t until = net->now + usec; net->now < until;)
                step(net);
}

static void begin(struct net *net, struct random *random) {
        for (unsigned i = 1; i <= N; i++)
                for (unsigned k = 1; k < i; k++)
                        net->nodes[i].needs[k] = net->nodes[k].needs[i] =
                                k <= N_HUBS || random_below(random, 12) == 0;
        for (unsigned i = 1; i <= N; i++)
                start(net, i);
}

static void end(struct net *net) {
        for (unsigned i = 1; i <= N; i++) {
                gossip_free(net->nodes[i].gossip);
                for (unsigned k = 1; k <= N; k++)
                        byte_writer_done(net->nodes[i].out + k);
        }
}

TEST(after_any_failures_all_agree_and_fall_silent) {
        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct net net = { .interval_usec = GOSSIP_INTERVAL_USEC_DEFAULT,
                                   .fanout = 1 + seed % 4,
                                   .has_pings = true };
                struct random random;

                random_init(&random, seed);
                begin(&net, &random);
                for (unsigned i = 0; i < 40; i++) {
                        const unsigned id =
                                (unsigned) random_between(&random, 3, N); /* two hubs stay */

                        if (net.nodes[id].gossip)
                                stop(&net, id);
                        else
                                start(&net, id);
                        run(&net, random_below(&random, 8) * STEP_USEC);
                }
                run(&net, 6 * USEC_PER_SEC);
                ASSERT_TRUE(all_know(&net));
                net.n_bytes = 0;
                run(&net, 3 * USEC_PER_SEC);
                ASSERT_EQ(net.n_bytes, 0u);
                end(&net);
        }
}

static usec_t time_to_spread(usec_t interval_usec, unsigned fanout) {
        struct net net = { .interval_usec = interval_usec, .fanout = fanout, .has_pings = true };
        struct random random;
        usec_t begun;

        random_init(&random, 1);
        begin(&net, &random);
        run(&net, 5 * USEC_PER_SEC);
        net.has_pings = false;
        stop(&net, N);
        for (begun = net.now; !all_know(&net); step(&net))
                ASSERT_LT(net.now, USEC_PER_MINUTE);
        end(&net);
        return net.now - begun;
}

TEST(interval_and_fanout_set_the_speed) {
        const usec_t usual = time_to_spread(200 * USEC_PER_MSEC, 3);

        ASSERT_GT(time_to_spread(USEC_PER_SEC, 3), usual);
        ASSERT_GT(time_to_spread(200 * USEC_PER_MSEC, 1), usual);
        ASSERT_LT(time_to_spread(200 * USEC_PER_MSEC, N), usual);
}

TEST(malformed_gossip_is_rejected) {
        static const struct {
                const char *bytes;
                size_t n;
        } cases[] = { { "\1\2", 2 },   { "\0\2", 2 },   { "\6\2", 2 },
                      { "\1\0\1", 3 }, { "\1\2\0", 3 }, { "\3\x80", 2 } };
        _cleanup_(gossip_freep) struct gossip *g = gossip_new(1, 1, 1, &events, NULL);

        for (size_t i = 0; i < ELEMENTSOF(cases); i++)
                ASSERT_EQ(gossip_read(g, 0, 2, cases[i].bytes, cases[i].n), -EBADMSG);
        ASSERT_FALSE(gossip_is_up(g, 2));
}

/* SPDX-License-Identifier: Apache-2.0 */

/* What a node tells of its cluster, and who waits for it. */

#include "base/alloc.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/watch.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

static void begin(struct broker_fixture *f, struct broker_client *c) {
        broker_fixture_init(f, 1);
        broker_fixture_start(f);
        broker_client_connect(c, f);
}

static void end(struct broker_fixture *f, struct broker_client *c) {
        broker_client_end(c);
        broker_fixture_end(f, /* power_cut= */ false);
        broker_fixture_done(f);
}

static uint64_t
send_watch(struct broker_client *c, uint64_t life, uint64_t after, uint32_t wait_ms) {
        Drmq__Proto__WatchRequest q = DRMQ__PROTO__WATCH_REQUEST__INIT;

        q.life = life;
        q.after = after;
        q.wait_ms = wait_ms;
        return broker_client_send(c, FRAME_WATCH, &q, NULL, 0, NULL, 0);
}

static Drmq__Proto__WatchResponse *take_watch(struct broker_client *c, uint64_t correlation) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(c, correlation);

        return broker_reply_message(r, FRAME_WATCH);
}

TEST(a_node_tells_who_leads_since_it_began) {
        _cleanup_(message_freep) Drmq__Proto__WatchResponse *w = NULL;
        struct broker_fixture f;
        struct broker_client c;
        unsigned n_leaders = 0;

        begin(&f, &c);
        w = take_watch(&c, send_watch(&c, 0, 0, 1000));
        ASSERT_GT(w->n_event, 0);
        for (size_t i = 0; i < w->n_event; i++) {
                ASSERT_EQ(w->event[i]->number, i + 1);
                if (strcmp(w->event[i]->kind, "leader") == 0) {
                        ASSERT_TRUE(w->event[i]->has_shard);
                        ASSERT_EQ(w->event[i]->node_id, 1);
                        n_leaders++;
                }
        }
        ASSERT_EQ(n_leaders, 2);
        ASSERT_EQ(w->last, w->n_event);
        end(&f, &c);
}

TEST(who_has_all_waits_for_the_next_event) {
        _cleanup_(message_freep) Drmq__Proto__WatchResponse *w = NULL, *next = NULL;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t waiting;

        begin(&f, &c);
        w = take_watch(&c, send_watch(&c, 0, 0, 0));
        waiting = send_watch(&c, w->life, w->last, 60000);
        broker_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_NULL(broker_client_take(&c, waiting));

        watch_on_link(f.broker, 7, /* is_up= */ false, "the test says so");
        broker_settle(f.broker);
        next = take_watch(&c, waiting);
        ASSERT_EQ(next->n_event, 1);
        ASSERT_STREQ(next->event[0]->kind, "node-down");
        ASSERT_STREQ(next->event[0]->text, "Node 7 is down: the test says so");
        ASSERT_EQ(next->event[0]->node_id, 7);
        ASSERT_EQ(next->event[0]->number, w->last + 1);
        end(&f, &c);
}

TEST(where_nothing_happens_the_answer_is_empty_and_in_time) {
        _cleanup_(message_freep) Drmq__Proto__WatchResponse *w = NULL, *next = NULL;
        struct broker_fixture f;
        struct broker_client c;

        begin(&f, &c);
        w = take_watch(&c, send_watch(&c, 0, 0, 0));
        next = take_watch(&c, send_watch(&c, w->life, w->last, 2000));
        ASSERT_EQ(next->n_event, 0);
        ASSERT_EQ(next->last, w->last);
        ASSERT_EQ(next->life, w->life);
        end(&f, &c);
}

/* Numbers of another life say nothing. */
TEST(after_a_restart_the_numbers_begin_anew) {
        _cleanup_(message_freep) Drmq__Proto__WatchResponse *w = NULL, *next = NULL;
        struct broker_fixture f;
        struct broker_client c;

        begin(&f, &c);
        w = take_watch(&c, send_watch(&c, 0, 0, 0));
        broker_client_end(&c);
        broker_fixture_end(&f, /* power_cut= */ false);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        next = take_watch(&c, send_watch(&c, w->life, w->last, 1000));
        ASSERT_TRUE(next->life != w->life);
        ASSERT_GT(next->n_event, 0);
        ASSERT_EQ(next->event[0]->number, 1);
        end(&f, &c);
}

TEST(so_many_watch_and_no_more) {
        _cleanup_(message_freep) Drmq__Proto__WatchResponse *w = NULL;
        _cleanup_(broker_reply_freep) struct broker_reply *refused = NULL;
        struct broker_fixture f;
        struct broker_client c, other;

        begin(&f, &c);
        w = take_watch(&c, send_watch(&c, 0, 0, 0));
        broker_client_connect(&other, &f);
        for (unsigned i = 0; i < WATCHERS_MAX; i++)
                (void) send_watch(&other, w->life, w->last, 60000);
        broker_fixture_run(&f, USEC_PER_SEC);
        refused = broker_client_wait(&c, send_watch(&c, w->life, w->last, 60000));
        ASSERT_EQ(broker_reply_error(refused), DRMQ_ERROR_BUSY);

        /* Who goes makes room. */
        broker_client_end(&other);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(f.broker->n_watchers, 0);
        (void) send_watch(&c, w->life, w->last, 60000);
        broker_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(f.broker->n_watchers, 1);
        end(&f, &c);
}

TEST(who_waits_does_not_hinder_a_stop) {
        _cleanup_(message_freep) Drmq__Proto__WatchResponse *w = NULL, *last = NULL;
        struct broker_fixture f;
        struct broker_client c;
        uint64_t waiting;

        begin(&f, &c);
        w = take_watch(&c, send_watch(&c, 0, 0, 0));
        waiting = send_watch(&c, w->life, w->last, 600000);
        broker_fixture_run(&f, USEC_PER_SEC);
        broker_stop(f.broker);
        last = take_watch(&c, waiting);
        ASSERT_EQ(last->n_event, 0);
        end(&f, &c);
}

/* Else there would be no room, some day, for those who do. */
TEST(who_is_no_member_any_more_lags_no_more) {
        _cleanup_(message_freep) Drmq__Proto__WatchResponse *w = NULL;
        struct broker_fixture f;
        struct broker_client c;
        struct watch_seen *seen;

        begin(&f, &c);
        seen = &broker_find_shard(f.broker, 1)->seen;
        for (uint64_t id = 2; id < 2 + RAFT_MEMBERS_MAX; id++)
                seen->lagging[seen->n_lagging++] = id;
        w = take_watch(&c, send_watch(&c, 0, 0, 0));
        (void) send_watch(&c, w->life, w->last, 600000);
        broker_fixture_run(&f, 2 * USEC_PER_SEC);
        ASSERT_EQ(seen->n_lagging, 0);
        end(&f, &c);
}

static void connect_to(struct cluster_fixture *f, struct broker_client *c, struct sim_server *s) {
        f->address = (struct address){ .host = s->name, .port = SIM_SERVER_PORT };
        broker_client_connect(c, &f->wire);
}

/* Asks on until something of that kind is told of the node, and the shard that holds messages. */
static void watch_until(struct broker_client *c,
                        const char *kind,
                        uint64_t node_id,
                        uint64_t *life,
                        uint64_t *last) {
        for (unsigned i = 0; i < 100; i++) {
                _cleanup_(message_freep) Drmq__Proto__WatchResponse *w =
                        take_watch(c, send_watch(c, *life, *last, 1000));

                *life = w->life;
                *last = w->last;
                for (size_t k = 0; k < w->n_event; k++)
                        if (streq(w->event[k]->kind, kind) && w->event[k]->node_id == node_id &&
                            w->event[k]->shard == SHARD_FIRST)
                                return;
        }
        ASSERT_STREQ(kind, "told of");
}

/* Not by who leads the shard alone, who knows it. */
TEST(who_lags_is_told_whoever_is_asked) {
        struct sim_server *leader = NULL, *other = NULL, *behind = NULL;
        uint64_t partition_id, life = 0, last = 0;
        struct broker_client c, watching;
        struct cluster_fixture f;

        cluster_fixture_init(&f, 1);
        cluster_fixture_run(&f, 15 * USEC_PER_SEC);
        connect_to(&f, &c, cluster_fixture_leader(&f, SHARD_METADATA));
        partition_id = broker_client_topic(&c, "t", 1);
        broker_client_end(&c);
        cluster_fixture_run(&f, USEC_PER_SEC);

        leader = cluster_fixture_leader(&f, SHARD_FIRST);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                if (f.servers + i != leader) {
                        other = behind;
                        behind = f.servers + i;
                }
        connect_to(&f, &watching, other);
        sim_server_pause(behind, 10 * USEC_PER_SEC);
        connect_to(&f, &c, leader);
        ASSERT_EQ(broker_client_try(&c, partition_id, broker_batch(-1, -1, -1, 1, 100), NULL),
                  DRMQ_ERROR_NONE);
        broker_client_end(&c);
        watch_until(&watching, "lag", behind->number, &life, &last);
        watch_until(&watching, "caught-up", behind->number, &life, &last);
        broker_client_end(&watching);
        cluster_fixture_done(&f);
}

static unsigned count_events(struct cluster_fixture *f, struct sim_server *s, const char *kind) {
        _cleanup_(message_freep) Drmq__Proto__WatchResponse *w = NULL;
        struct broker_client c;
        unsigned n = 0;

        connect_to(f, &c, s);
        w = take_watch(&c, send_watch(&c, 0, 0, 0));
        for (size_t i = 0; i < w->n_event; i++)
                n += streq(w->event[i]->kind, kind);
        broker_client_end(&c);
        return n;
}

/* Keeps a watcher connected, without which lag is not observed. */
static void watch_for(struct cluster_fixture *f, struct broker_client *c, unsigned seconds) {
        const usec_t until =
                io_now(cluster_fixture_leader(f, SHARD_FIRST)->broker->io) + seconds * USEC_PER_SEC;
        uint64_t life = 0, last = 0;

        while (io_now(cluster_fixture_leader(f, SHARD_FIRST)->broker->io) < until) {
                _cleanup_(message_freep) Drmq__Proto__WatchResponse *w =
                        take_watch(c, send_watch(c, life, last, 1000));

                life = w->life;
                last = w->last;
        }
}

/* Returns a partition on SHARD_FIRST. */
static uint64_t begin_cluster(struct cluster_fixture *f) {
        struct broker_client c;
        uint64_t partition_id;

        cluster_fixture_init(f, 1);
        cluster_fixture_run(f, 15 * USEC_PER_SEC);
        connect_to(f, &c, cluster_fixture_leader(f, SHARD_METADATA));
        partition_id = broker_client_topic(&c, "t", 1);
        broker_client_end(&c);
        cluster_fixture_run(f, 15 * USEC_PER_SEC);
        return partition_id;
}

static void append(struct cluster_fixture *f, uint64_t partition_id) {
        struct broker_client c;

        connect_to(f, &c, cluster_fixture_leader(f, SHARD_FIRST));
        ASSERT_EQ(broker_client_try(&c, partition_id, broker_batch(-1, -1, -1, 1, 100), NULL),
                  DRMQ_ERROR_NONE);
        broker_client_end(&c);
}

TEST(a_lost_leader_is_not_reported_as_the_whole_log_behind) {
        Drmq__Proto__ShardsRequest q = DRMQ__PROTO__SHARDS_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *reply = NULL;
        _cleanup_(message_freep) Drmq__Proto__ShardsResponse *m = NULL;
        struct sim_server *old, *next;
        struct cluster_fixture f;
        struct broker_client c;
        const uint64_t partition_id = begin_cluster(&f);
        uint64_t most = 0;

        for (unsigned i = 0; i < 20; i++)
                append(&f, partition_id);
        cluster_fixture_run(&f, USEC_PER_SEC);
        old = cluster_fixture_leader(&f, SHARD_FIRST);
        sim_server_end(old, /* power_cut= */ false, 600 * USEC_PER_SEC);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        next = cluster_fixture_leader(&f, SHARD_FIRST);
        ASSERT_TRUE(next && next != old);
        connect_to(&f, &c, next);
        watch_for(&f, &c, 5);

        reply = broker_client_wait(&c, broker_client_send(&c, FRAME_SHARDS, &q, NULL, 0, NULL, 0));
        m = broker_reply_message(reply, FRAME_SHARDS);
        for (size_t i = 0; i < m->shard[SHARD_FIRST]->n_member; i++)
                most = MAX(most, m->shard[SHARD_FIRST]->member[i]->lag_entries);
        ASSERT_GT(most, 0);
        ASSERT_LT(most, 10);
        broker_client_end(&c);
        ASSERT_EQ(count_events(&f, next, "lag"), 0);
        cluster_fixture_done(&f);
}

TEST(a_replica_that_falls_behind_repeatedly_causes_one_pair_of_events) {
        struct sim_server *leader, *slow;
        struct cluster_fixture f;
        struct broker_client c;
        const uint64_t partition_id = begin_cluster(&f);

        leader = cluster_fixture_leader(&f, SHARD_FIRST);
        slow = f.servers;
        while (slow == leader || slow == cluster_fixture_leader(&f, SHARD_METADATA))
                slow++;
        for (unsigned i = 0; i < 4; i++) {
                sim_server_pause(slow, 4 * USEC_PER_SEC);
                append(&f, partition_id);
                connect_to(&f, &c, leader);
                watch_for(&f, &c, i < 3 ? 7 : 20);
                broker_client_end(&c);
        }
        ASSERT_EQ(count_events(&f, leader, "lag"), 1);
        ASSERT_EQ(count_events(&f, leader, "caught-up"), 1);
        cluster_fixture_done(&f);
}

TEST(a_node_alone_tells_of_itself) {
        Drmq__Proto__NodesRequest nq = DRMQ__PROTO__NODES_REQUEST__INIT;
        Drmq__Proto__ShardsRequest sq = DRMQ__PROTO__SHARDS_REQUEST__INIT;
        _cleanup_(broker_reply_freep) struct broker_reply *nr = NULL, *sr = NULL;
        _cleanup_(message_freep) Drmq__Proto__NodesResponse *n = NULL;
        _cleanup_(message_freep) Drmq__Proto__ShardsResponse *s = NULL;
        struct broker_fixture f;
        struct broker_client c;

        begin(&f, &c);
        nr = broker_client_wait(&c, broker_client_send(&c, FRAME_NODES, &nq, NULL, 0, NULL, 0));
        n = broker_reply_message(nr, FRAME_NODES);
        ASSERT_EQ(n->n_node, 1);
        ASSERT_EQ(n->node[0]->id, 1);
        ASSERT_TRUE(n->node[0]->is_up);

        sr = broker_client_wait(&c, broker_client_send(&c, FRAME_SHARDS, &sq, NULL, 0, NULL, 0));
        s = broker_reply_message(sr, FRAME_SHARDS);
        ASSERT_EQ(s->n_shard, 2);
        for (size_t i = 0; i < s->n_shard; i++) {
                ASSERT_EQ(s->shard[i]->shard, i);
                ASSERT_STREQ(s->shard[i]->role, "leader");
                ASSERT_EQ(s->shard[i]->leader_node_id, 1);
                ASSERT_EQ(s->shard[i]->n_member, 1);
                ASSERT_TRUE(s->shard[i]->member[0]->is_voter);
                ASSERT_STREQ(s->shard[i]->member[0]->state, "leader");
                ASSERT_EQ(s->shard[i]->no_quorum_usec, 0);
        }
        end(&f, &c);
}

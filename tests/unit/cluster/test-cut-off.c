/* SPDX-License-Identifier: Apache-2.0 */

/* Readers of replicas to which nothing comes any more, while the others go on. */

#include "client/call.h"
#include "client/consumer.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/node/slowness.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define MIB (UINT64_C(1) << 20)
/* By chance one of them reads from each replica. */
#define READERS 6u

struct reader {
        struct sim_process *process;
        struct roster *roster;
        struct consumer *consumer;
        unsigned n_read;
};

static void wait_for_leaders(struct cluster_fixture *f) {
        for (unsigned i = 0;
             !cluster_fixture_leader(f, SHARD_METADATA) || !cluster_fixture_leader(f, SHARD_FIRST);
             i++) {
                ASSERT_LT(i, 20000);
                cluster_fixture_run(f, USEC_PER_MSEC);
        }
}

static void connect_to(struct cluster_fixture *f, uint64_t shard, struct broker_client *c) {
        wait_for_leaders(f);
        f->address = (struct address){
                .host = cluster_fixture_leader(f, shard)->name,
                .port = SIM_SERVER_PORT,
        };
        broker_client_connect(c, &f->wire);
}

static void send(struct cluster_fixture *f, uint64_t partition_id, size_t n_bytes) {
        enum drmq_error error;

        do {
                struct broker_client c;

                connect_to(f, SHARD_FIRST, &c);
                error = broker_client_try(&c,
                                          partition_id,
                                          broker_batch(-1, -1, -1, 1, n_bytes),
                                          /* ret_offset= */ NULL);
                broker_client_end(&c);
        } while (error != DRMQ_ERROR_NONE);
}

static void begin(struct cluster_fixture *f, struct reader *readers, uint64_t *ret_partition_id) {
        static const char *const names[READERS] = { "r1", "r2", "r3", "r4", "r5", "r6" };
        const struct consumer_config config = CONSUMER_CONFIG_DEFAULT;
        struct address nodes[CLUSTER_FIXTURE_NODES];
        struct broker_client c;

        cluster_fixture_init(f, 1);
        wait_for_leaders(f);
        connect_to(f, SHARD_METADATA, &c);
        *ret_partition_id = broker_client_topic(&c, "t", 1);
        broker_client_end(&c);
        send(f, *ret_partition_id, 100);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                nodes[i] = (struct address){ .host = f->servers[i].name, .port = SIM_SERVER_PORT };
        for (unsigned i = 0; i < READERS; i++) {
                struct reader *r = readers + i;

                *r = (struct reader){ 0 };
                ASSERT_OK(sim_process_new(f->world, names[i], NULL, NULL, NULL, &r->process));
                ASSERT_OK(roster_new(
                        sim_process_io(r->process), nodes, ELEMENTSOF(nodes), &r->roster));
                ASSERT_OK(consumer_new(r->roster, &config, &r->consumer));
                ASSERT_OK(consumer_subscribe(
                        r->consumer, "t", NULL, 0, CONSUMER_FROM_BEGINNING, /* offset= */ 0));
        }
}

/* Lets time pass until each of them has read so many messages. */
static void read_all(struct cluster_fixture *f,
                     struct reader *readers,
                     unsigned n_messages,
                     usec_t at_most_usec) {
        const usec_t end = sim_world_now(f->world) + at_most_usec;
        unsigned n_done;

        do {
                ASSERT_LT(sim_world_now(f->world), end);
                cluster_fixture_run(f, 20 * USEC_PER_MSEC);
                n_done = 0;
                for (unsigned i = 0; i < READERS; i++) {
                        int n;

                        while ((n = consumer_take(readers[i].consumer, 100)) > 0)
                                readers[i].n_read += (unsigned) n;
                        ASSERT_OK(n);
                        n_done += readers[i].n_read >= n_messages;
                }
        } while (n_done < READERS);
        for (unsigned i = 0; i < READERS; i++)
                ASSERT_EQ(readers[i].n_read, n_messages);
}

static void end(struct cluster_fixture *f, struct reader *readers) {
        for (unsigned i = 0; i < READERS; i++) {
                consumer_free(readers[i].consumer);
                roster_free(readers[i].roster);
                sim_process_kill(readers[i].process, /* cuts_power= */ false);
                sim_process_free(readers[i].process);
        }
        cluster_fixture_done(f);
}

/* One that leads neither shard. */
static struct sim_server *follower(struct cluster_fixture *f) {
        wait_for_leaders(f);
        for (unsigned i = 0;; i++)
                if (f->servers + i != cluster_fixture_leader(f, SHARD_METADATA) &&
                    f->servers + i != cluster_fixture_leader(f, SHARD_FIRST))
                        return f->servers + i;
}

/* Messages keep arriving on the slow replica, or none does, and its leader is heard all the time. */
TEST(readers_leave_a_follower_whose_disk_is_slow_or_hangs, .timeout_sec = 60) {
        static const usec_t writes_usec[] = { 200 * USEC_PER_MSEC, 10 * USEC_PER_MINUTE };

        for (size_t i = 0; i < ELEMENTSOF(writes_usec); i++) {
                struct reader readers[READERS];
                struct cluster_fixture f;
                struct sim_server *slow;
                uint64_t partition_id;
                unsigned n = 1;
                usec_t until;

                begin(&f, readers, &partition_id);
                read_all(&f, readers, n, 10 * USEC_PER_SEC);
                cluster_fixture_run(&f, 15 * USEC_PER_SEC);
                slow = follower(&f);
                slow->speed.log_min = slow->speed.log_max = writes_usec[i];
                sim_process_set_speed(slow->process, &slow->speed);

                for (until = sim_world_now(f.world) + 8 * USEC_PER_SEC;
                     sim_world_now(f.world) < until;) {
                        send(&f, partition_id, 100);
                        read_all(&f, readers, ++n, 10 * USEC_PER_SEC);
                }
                ASSERT_NOT_NULL(broker_slow_mark(slow->broker, slow->number));
                for (unsigned k = 0; k < 40; k++) {
                        send(&f, partition_id, 100);
                        read_all(&f, readers, ++n, 150 * USEC_PER_MSEC);
                        cluster_fixture_run(&f, USEC_PER_SEC);
                }
                end(&f, readers);
        }
}

TEST(a_reader_leaves_a_node_that_the_others_do_not_reach, .timeout_sec = 60) {
        struct reader readers[READERS];
        struct cluster_fixture f;
        struct sim_net *net;
        struct sim_server *alone;
        uint64_t partition_id;

        begin(&f, readers, &partition_id);
        read_all(&f, readers, 1, 10 * USEC_PER_SEC);

        alone = follower(&f);
        net = sim_world_net(f.world);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                if (f.servers + i == alone)
                        continue;
                sim_net_cut(net, alone->number, f.servers[i].number, true);
                sim_net_cut(net, f.servers[i].number, alone->number, true);
        }
        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
        for (unsigned i = 0; i < 5; i++)
                send(&f, partition_id, 100);
        read_all(&f, readers, 6, 20 * USEC_PER_SEC);
        end(&f, readers);
}

TEST(a_reader_leaves_a_node_whose_disk_is_full, .timeout_sec = 60) {
        struct reader readers[READERS];
        struct cluster_fixture f;
        struct sim_server *full;
        uint64_t partition_id;
        unsigned n_sent = 1;

        begin(&f, readers, &partition_id);
        read_all(&f, readers, 1, 10 * USEC_PER_SEC);

        full = follower(&f);
        sim_disk_set_capacity(full->disk, 1);
        while (list_is_empty(&broker_find_shard(full->broker, SHARD_FIRST)->arrived)) {
                send(&f, partition_id, MIB);
                ASSERT_LT(n_sent++, 200);
        }
        read_all(&f, readers, n_sent, 20 * USEC_PER_SEC);
        end(&f, readers);
}

/* Without a word: no connection breaks. Who was given something lately does not wait long for the next. */
TEST(a_reader_soon_leaves_a_node_that_has_vanished, .timeout_sec = 60) {
        static const usec_t idle_usecs[] = { 0, 20 * USEC_PER_SEC };

        for (unsigned i = 0; i < ELEMENTSOF(idle_usecs); i++) {
                struct reader readers[READERS];
                struct cluster_fixture f;
                uint64_t partition_id;

                begin(&f, readers, &partition_id);
                read_all(&f, readers, 1, 10 * USEC_PER_SEC);
                cluster_fixture_run(&f, idle_usecs[i]);
                send(&f, partition_id, 100);
                read_all(&f, readers, 2, USEC_PER_SEC);

                sim_server_pause(follower(&f), 60 * USEC_PER_SEC);
                send(&f, partition_id, 100);
                read_all(&f, readers, 3, 3500 * USEC_PER_MSEC);
                end(&f, readers);
        }
}

static void
on_metadata(struct call *c, int r, const char *text, const ProtobufCMessage *m, void *userdata) {
        (void) c;
        (void) text;
        (void) m;
        (void) userdata;
        ASSERT_OK(r);
}

static usec_t time_a_call(struct cluster_fixture *f, struct roster *roster) {
        const Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;
        const usec_t begun = sim_world_now(f->world);
        struct call c;

        call_init(&c, on_metadata, NULL);
        ASSERT_OK(
                call_start(&c, roster, ROSTER_ANY, FRAME_METADATA, &q, begun + 10 * USEC_PER_SEC));
        while (call_is_pending(&c))
                cluster_fixture_run(f, USEC_PER_MSEC);
        call_done(&c);
        return sim_world_now(f->world) - begun;
}

TEST(only_the_first_request_for_any_node_waits_for_one_that_has_vanished) {
        struct reader readers[READERS];
        struct cluster_fixture f;
        uint64_t partition_id, node_id;
        struct roster *roster;

        begin(&f, readers, &partition_id);
        read_all(&f, readers, 1, 10 * USEC_PER_SEC);
        roster = readers[0].roster;
        node_id = roster_session_node(roster, roster_session(roster, ROSTER_ANY));
        sim_server_pause(f.servers + node_id - 1, USEC_PER_MINUTE);
        ASSERT_GT(time_a_call(&f, roster), ROSTER_SILENCE_USEC);
        for (unsigned i = 0; i < 5; i++)
                ASSERT_LT(time_a_call(&f, roster), ROSTER_SILENCE_USEC);
        end(&f, readers);
}

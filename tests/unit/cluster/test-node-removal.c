/* SPDX-License-Identifier: Apache-2.0 */

/* A node that is removed has nothing any more that others count on. */

#include "base/alloc.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/report.h"
#include "offline/recover.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

static void connect_to(struct cluster_fixture *f, uint64_t shard, struct broker_client *c) {
        f->address = (struct address){
                .host = cluster_fixture_leader(f, shard)->name,
                .port = SIM_SERVER_PORT,
        };
        broker_client_connect(c, &f->wire);
}

static enum drmq_error
ask(struct cluster_fixture *f, uint64_t shard, uint16_t type, const void *message) {
        struct broker_client c;
        struct broker_reply *r;
        enum drmq_error error;

        connect_to(f, shard, &c);
        r = broker_client_wait(&c, broker_client_send(&c, type, message, NULL, 0, NULL, 0));
        error = broker_reply_error(r);
        broker_reply_free(r);
        broker_client_end(&c);
        return error;
}

static void
request_of(struct cluster_fixture *f, uint64_t shard, uint16_t type, const void *message) {
        ASSERT_EQ(ask(f, shard, type, message), DRMQ_ERROR_NONE);
}

static void request(struct cluster_fixture *f, uint16_t type, const void *message) {
        request_of(f, SHARD_METADATA, type, message);
}

static void change(struct cluster_fixture *f, struct sim_server *s, Drmq__Proto__NodeChange what) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;

        m.change = what;
        m.node_id = s->number;
        m.address = s->address;
        s->may_be_removed = what == DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE;
        request(f, FRAME_NODE_CHANGE, &m);
}

/* Of shard 1, as its leader has it: RAFT_VOTER, …; 0: it is no member. */
static unsigned flags_of(struct cluster_fixture *f, const struct sim_server *s) {
        const struct sim_server *leader = cluster_fixture_leader(f, SHARD_FIRST);
        const struct raft_membership *m =
                leader ? raft_membership(broker_find_shard(leader->broker, SHARD_FIRST)->raft)
                       : NULL;

        for (unsigned i = 0; m && i < m->n; i++)
                if (m->members[i].node_id == s->number)
                        return m->members[i].flags;
        return 0;
}

/* So much is written to it that what comes next waits for a while. */
static void fill_shard(struct cluster_fixture *f, uint64_t partition_id, struct broker_client *c) {
        struct sim_disk_speed speed = sim_disk_speed_default;
        struct broker_produce p = { .partition_id = partition_id };

        speed.bytes_per_usec = 10;
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                sim_process_set_speed(f->servers[i].process, &speed);
        p.batch = broker_batch(-1, -1, -1, 1, 500000);
        connect_to(f, SHARD_FIRST, c);
        (void) broker_client_send_produce(c, &p, 1, /* atomic= */ false);
        cluster_fixture_run(f, 5 * USEC_PER_MSEC);
}

static bool is_removed(struct cluster_fixture *f, const struct sim_server *s) {
        const struct sim_server *leader = cluster_fixture_leader(f, SHARD_METADATA);
        const struct cluster_node *n =
                leader ? cluster_node(&broker_metadata_state(leader->broker)->cluster, s->number)
                       : NULL;

        return n && n->state == NODE_REMOVED;
}

/* It was removed just before, and came back: what was heard of it then does not count. */
TEST(a_node_is_removed_when_no_shard_has_it_any_more, .timeout_sec = 60) {
        Drmq__Proto__TransferLeaderRequest m = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;
        struct sim_server *decider, *other, *leaving;
        struct cluster_fixture f;
        struct broker_client c;
        uint64_t partition_id;

        cluster_fixture_init(&f, 1);
        while (!cluster_fixture_leader(&f, SHARD_METADATA) ||
               !cluster_fixture_leader(&f, SHARD_FIRST))
                cluster_fixture_run(&f, USEC_PER_MSEC);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        decider = cluster_fixture_leader(&f, SHARD_METADATA);
        other = f.servers + decider->number % CLUSTER_FIXTURE_NODES;
        leaving = f.servers + other->number % CLUSTER_FIXTURE_NODES;

        connect_to(&f, SHARD_METADATA, &c);
        partition_id = broker_client_topic(&c, "t", 1);
        broker_client_end(&c);

        /* Who decides hears of the shard from another node. */
        m.shard = SHARD_FIRST;
        m.to_node_id = other->number;
        request(&f, FRAME_TRANSFER_LEADER, &m);
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_TRUE(cluster_fixture_leader(&f, SHARD_FIRST) == other);

        change(&f, leaving, DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE);
        while (!leaving->is_removed)
                cluster_fixture_run(&f, USEC_PER_MSEC);
        change(&f, leaving, DRMQ__PROTO__NODE_CHANGE__NODE_ADD);
        sim_server_wipe(leaving, USEC_PER_MSEC);
        while (!(flags_of(&f, leaving) & RAFT_VOTER))
                cluster_fixture_run(&f, USEC_PER_MSEC);

        fill_shard(&f, partition_id, &c);
        change(&f, leaving, DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE);
        while (!is_removed(&f, leaving))
                cluster_fixture_run(&f, 10);
        ASSERT_EQ(flags_of(&f, leaving), 0);
        broker_client_end(&c);
        cluster_fixture_done(&f);
}

/* Another machine with that node's number and name: the fixture does not know it. */
static void run_with(struct cluster_fixture *f, struct sim_server *other, usec_t usec) {
        for (usec_t at = 0; at < usec; at += USEC_PER_MSEC) {
                sim_server_settle(other);
                cluster_fixture_run(f, USEC_PER_MSEC);
        }
}

static bool votes_in(struct cluster_fixture *f, uint64_t shard, const struct sim_server *s) {
        const struct sim_server *leader = cluster_fixture_leader(f, shard);
        const uint64_t incarnation =
                s->broker ? identity_incarnation(datadir_identity(s->broker->datadir)) : 0;
        const struct raft_member *m =
                leader ? membership_find(
                                 raft_membership(broker_find_shard(leader->broker, shard)->raft),
                                 s->number,
                                 incarnation)
                       : NULL;

        return m && m->flags & RAFT_VOTER;
}

static bool votes_here(struct cluster_fixture *f, const struct sim_server *s) {
        return votes_in(f, SHARD_FIRST, s);
}

/* A disk was taken for lost, and replaced by an empty one; then somebody starts from it again. */
TEST(a_disk_that_was_replaced_and_comes_back_is_told_so_and_stops, .timeout_sec = 60) {
        Drmq__Proto__TransferLeaderRequest m = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;
        struct sim_server *old, *new;
        struct cluster_fixture f;

        cluster_fixture_init(&f, 1);
        while (!cluster_fixture_leader(&f, SHARD_METADATA) ||
               !cluster_fixture_leader(&f, SHARD_FIRST))
                cluster_fixture_run(&f, USEC_PER_MSEC);
        old = f.servers + 2;
        sim_server_end(old, /* power_cut= */ false, USEC_PER_SEC);
        old->restart_usec = USEC_INFINITY;

        new = new0(struct sim_server, 1);
        ASSERT_NOT_NULL(new);
        sim_server_init(new, old->number, f.world, &f.verdict, 4711);
        sim_server_set_peers(new, CLUSTER_FIXTURE_NODES);
        sim_server_start(new);
        while (!votes_here(&f, new)) {
                ASSERT_LT(sim_world_now(f.world), 5 * USEC_PER_MINUTE);
                run_with(&f, new, 100 * USEC_PER_MSEC);
        }
        sim_server_end(new, /* power_cut= */ false, USEC_PER_SEC);
        new->restart_usec = USEC_INFINITY;
        cluster_fixture_run(&f, 2 * USEC_PER_SEC);

        /* Who decides hears from another node what the shard needs. */
        m.shard = SHARD_FIRST;
        m.to_node_id = 3 - cluster_fixture_leader(&f, SHARD_METADATA)->number;
        request(&f, FRAME_TRANSFER_LEADER, &m);
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(cluster_fixture_leader(&f, SHARD_FIRST)->number, m.to_node_id);

        old->may_be_removed = true;
        sim_server_start(old);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_TRUE(old->is_removed);

        /* and the one that took its place is as welcome as before */
        sim_server_start(new);
        run_with(&f, new, 20 * USEC_PER_SEC);
        ASSERT_FALSE(new->is_removed);
        ASSERT_TRUE(votes_here(&f, new));
        sim_server_done(new);
        mem_free(new);
        cluster_fixture_done(&f);
}

/* So much is on the shard, the last one, that another replica gets it in more than half a minute. */
static void fill_slowly(struct cluster_fixture *f, uint64_t shard) {
        struct broker_produce p = {};
        struct broker_client c;

        while (!cluster_fixture_leader(f, SHARD_METADATA) || !cluster_fixture_leader(f, shard))
                cluster_fixture_run(f, USEC_PER_MSEC);
        cluster_fixture_run(f, 2 * USEC_PER_SEC);
        connect_to(f, SHARD_METADATA, &c);
        /* one on each shard */
        p.partition_id = broker_client_topic(&c, "t", (uint32_t) shard) + shard - 1;
        broker_client_end(&c);
        connect_to(f, shard, &c);
        for (unsigned i = 0; i < 60; i++) {
                struct broker_reply *r;

                p.batch = broker_batch(-1, -1, -1, 1, 500000);
                r = broker_client_wait(&c,
                                       broker_client_send_produce(&c, &p, 1, /* atomic= */ false));
                ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
                broker_reply_free(r);
        }
        broker_client_end(&c);
}

static bool votes_for_metadata(struct cluster_fixture *f, const struct sim_server *s) {
        const struct sim_server *leader = cluster_fixture_leader(f, SHARD_METADATA);
        const struct raft_member *m =
                leader && s->is_ready
                        ? membership_find(raft_membership(broker_metadata(leader->broker)->raft),
                                          s->number,
                                          broker_metadata(s->broker)->incarnation)
                        : NULL;

        return m && m->flags & RAFT_VOTER;
}

/* The same, and then another node dies before the new disk has all: the old one is the only one that has it. */
TEST(a_disk_that_was_replaced_stays_until_no_shard_needs_it, .timeout_sec = 60) {
        struct sim_server *old, *new;
        struct cluster_fixture f;

        cluster_fixture_init(&f, 1);
        fill_slowly(&f, SHARD_FIRST);
        old = f.servers + 2;
        sim_server_end(old, /* power_cut= */ false, USEC_PER_SEC);
        old->restart_usec = USEC_INFINITY;
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);

        new = new0(struct sim_server, 1);
        ASSERT_NOT_NULL(new);
        sim_server_init(new, old->number, f.world, &f.verdict, 4711);
        sim_server_set_peers(new, CLUSTER_FIXTURE_NODES);
        new->speed.bytes_per_usec = 1;
        sim_server_start(new);
        while (!votes_for_metadata(&f, new))
                run_with(&f, new, USEC_PER_MSEC);
        ASSERT_FALSE(votes_here(&f, new));
        sim_server_end(f.servers + 1, /* power_cut= */ false, 3600 * USEC_PER_SEC);

        old->may_be_removed = true;
        sim_server_start(old);
        while (!votes_here(&f, new)) {
                ASSERT_FALSE(old->is_removed);
                ASSERT_LT(sim_world_now(f.world), 5 * USEC_PER_MINUTE);
                run_with(&f, new, 100 * USEC_PER_MSEC);
        }
        /* The old node learns of its removal from the leader of shard 0, and does not ask a node with its own id. */
        run_with(&f, new, 5 * USEC_PER_SEC);
        if (shard_is_leader(broker_metadata(new->broker)))
                ASSERT_OK(shard_transfer(broker_metadata(new->broker), 1));
        run_with(&f, new, 20 * USEC_PER_SEC);
        ASSERT_TRUE(old->is_removed);
        ASSERT_TRUE(votes_here(&f, new));
        sim_server_done(new);
        mem_free(new);
        cluster_fixture_done(&f);
}

/* Two nodes come back one after the other without their disks, which are found again: @is_both, or only the second. */
static void find_disks_again(bool is_both) {
        struct sim_server spares[2], *first, *second;
        struct cluster_fixture f;
        uint64_t life;

        cluster_fixture_init(&f, 1);
        fill_slowly(&f, SHARD_FIRST);
        first = f.servers + 2;
        second = f.servers + 1;
        life = broker_metadata(second->broker)->incarnation;
        sim_server_init(spares, first->number, f.world, &f.verdict, 101);
        sim_server_init(spares + 1, second->number, f.world, &f.verdict, 102);
        first->speed.bytes_per_usec = 1;
        sim_server_swap_disks(first, spares, USEC_PER_SEC);
        while (!votes_for_metadata(&f, first))
                cluster_fixture_run(&f, USEC_PER_MSEC);
        ASSERT_FALSE(votes_here(&f, first));

        /* At once: who leads has heard it a moment ago. */
        sim_server_swap_disks(second, spares + 1, 10 * USEC_PER_MSEC);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_FALSE(second->is_ready);
        ASSERT_NULL(cluster_fixture_leader(&f, SHARD_FIRST));

        sim_server_swap_disks(second, spares + 1, USEC_PER_SEC);
        if (is_both) {
                first->may_be_removed = true; /* the cluster has taken its disk for lost */
                sim_server_swap_disks(first, spares, USEC_PER_SEC);
        }
        cluster_fixture_run(&f, 60 * USEC_PER_SEC);
        ASSERT_NOT_NULL(cluster_fixture_leader(&f, SHARD_METADATA));
        ASSERT_NOT_NULL(cluster_fixture_leader(&f, SHARD_FIRST));
        ASSERT_EQ(broker_metadata(second->broker)->incarnation, life);
        ASSERT_TRUE(votes_here(&f, second));
        ASSERT_EQ(votes_here(&f, first), !is_both);
        sim_server_done(spares);
        sim_server_done(spares + 1);
        cluster_fixture_done(&f);
}

TEST(an_empty_directory_takes_no_place_that_a_shard_needs, .timeout_sec = 60) {
        find_disks_again(/* is_both= */ false);
        find_disks_again(/* is_both= */ true);
}

/* All nodes are started again in turn, and the disks of two are not mounted: the second one comes while the first one
 * takes its place in the shard. */
TEST(the_next_empty_directory_is_not_let_in_for_the_one_before, .timeout_sec = 60) {
        for (usec_t gap_usec = 300 * USEC_PER_MSEC; gap_usec <= USEC_PER_SEC;
             gap_usec += 100 * USEC_PER_MSEC)
                for (unsigned first = 0; first < CLUSTER_FIXTURE_NODES; first++) {
                        struct sim_server spares[2], *lost[2];
                        struct cluster_fixture f;

                        cluster_fixture_init(&f, 1);
                        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
                        for (unsigned i = 0; i < 2; i++) {
                                lost[i] = f.servers + (first + i) % CLUSTER_FIXTURE_NODES;
                                sim_server_init(spares + i,
                                                lost[i]->number,
                                                f.world,
                                                &f.verdict,
                                                /* seed= */ 101 + i);
                                sim_server_swap_disks(lost[i], spares + i, 10 * USEC_PER_MSEC);
                                cluster_fixture_run(&f, gap_usec);
                        }
                        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
                        ASSERT_TRUE(!lost[1]->is_ready || cluster_fixture_leader(&f, SHARD_FIRST));
                        sim_server_done(spares);
                        sim_server_done(spares + 1);
                        cluster_fixture_done(&f);
                }
}

/* While their leaders are asked it is not known: nobody is told to give up a disk for that. */
TEST(no_shard_is_said_to_need_a_disk_before_it_was_asked, .timeout_sec = 60) {
        Drmq__Proto__TransferLeaderRequest to = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;
        Drmq__Proto__ShardAddRequest add = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        struct sim_server *decider, *other, *lost;
        struct cluster_fixture f;
        uint64_t life;

        cluster_fixture_init(&f, 1);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        request(&f, FRAME_SHARD_ADD, &add);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        decider = cluster_fixture_leader(&f, SHARD_METADATA);
        other = f.servers + decider->number % CLUSTER_FIXTURE_NODES;
        lost = f.servers + other->number % CLUSTER_FIXTURE_NODES;
        to.to_node_id = other->number;
        for (to.shard = 1; to.shard <= 2; to.shard++)
                if (cluster_fixture_leader(&f, to.shard) != other)
                        request_of(&f, to.shard, FRAME_TRANSFER_LEADER, &to);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        life = broker_metadata(lost->broker)->incarnation;
        sim_server_end(lost, /* power_cut= */ false, 3600 * USEC_PER_SEC);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_TRUE(cluster_fixture_leader(&f, SHARD_METADATA) == decider);
        for (unsigned round = 0; round < 2; round++) {
                for (uint64_t shard = 1; shard <= 2; shard++)
                        ASSERT_EQ(drive_shard_needs(
                                          decider->broker,
                                          cluster_shard(broker_cluster(decider->broker), shard),
                                          lost->number,
                                          life),
                                  round == 0 ? -EAGAIN : 0);
                cluster_fixture_run(&f, 500 * USEC_PER_MSEC);
        }
        cluster_fixture_done(&f);
}

/* A replica of shard 1 that neither of them has; moves around as its nodes are drained. */
static struct sim_server *
find_third(struct cluster_fixture *f, const struct sim_server *a, const struct sim_server *b) {
        const struct cluster_shard *c = cluster_shard(
                broker_cluster(cluster_fixture_leader(f, SHARD_METADATA)->broker), SHARD_FIRST);

        for (unsigned i = 0; i < c->n_nodes; i++)
                if (c->nodes[i] != a->number && c->nodes[i] != b->number)
                        return f->servers + c->nodes[i] - 1;
        return NULL;
}

/* Nor while its members change, which takes its time on slow disks: its leader is there. */
TEST(no_shard_that_changes_its_members_is_said_to_need_a_disk, .timeout_sec = 60) {
        Drmq__Proto__ShardChangeRequest three = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;
        struct sim_disk_speed speed = sim_disk_speed_default;
        struct sim_server *leader, *lost, *drained, *decider;
        struct cluster_fixture f;
        uint64_t life;

        cluster_fixture_init_many(&f, 1, 5);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        three.shard = SHARD_FIRST;
        three.replicas = 3;
        request(&f, FRAME_SHARD_CHANGE, &three);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        leader = cluster_fixture_leader(&f, SHARD_FIRST);
        ASSERT_TRUE(cluster_fixture_leader(&f, SHARD_METADATA) != leader);
        lost = find_third(&f, leader, cluster_fixture_leader(&f, SHARD_METADATA));
        life = broker_metadata(lost->broker)->incarnation;
        sim_server_end(lost, /* power_cut= */ false, 3600 * USEC_PER_SEC);
        speed.log_min = speed.log_max = 100 * USEC_PER_MSEC;
        for (unsigned i = 0; i < f.n_servers; i++)
                if (f.servers + i != lost)
                        sim_process_set_speed(f.servers[i].process, &speed);

        for (usec_t usec = 0; usec < 300 * USEC_PER_MSEC; usec += 20 * USEC_PER_MSEC) {
                cluster_fixture_run(&f, 10 * USEC_PER_SEC);
                drained = find_third(&f, leader, lost);
                change(&f, drained, DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN);
                cluster_fixture_run(&f, usec);
                decider = cluster_fixture_leader(&f, SHARD_METADATA);
                for (unsigned i = 0; i < 5; i++) {
                        ASSERT_LE(drive_shard_needs(decider->broker,
                                                    cluster_shard(broker_cluster(decider->broker),
                                                                  SHARD_FIRST),
                                                    lost->number,
                                                    life),
                                  0);
                        cluster_fixture_run(&f, 100 * USEC_PER_MSEC);
                }
                cluster_fixture_run(&f, 10 * USEC_PER_SEC);
                ASSERT_TRUE(cluster_fixture_leader(&f, SHARD_FIRST) == leader);
                change(&f, drained, DRMQ__PROTO__NODE_CHANGE__NODE_UNDRAIN);
        }
        cluster_fixture_done(&f);
}

/* Another node is to have its replica, and has not got it when one more is lost. Then it starts without its disk. */
TEST(a_disk_is_needed_until_another_node_has_what_is_on_it, .timeout_sec = 60) {
        Drmq__Proto__ShardChangeRequest three = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;
        struct sim_disk_speed slow = sim_disk_speed_default;
        struct sim_server *leader, *drained, *lost, spare;
        struct cluster_fixture f;
        uint64_t life;

        cluster_fixture_init_many(&f, 1, 5);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        three.shard = SHARD_FIRST;
        three.replicas = 3;
        request(&f, FRAME_SHARD_CHANGE, &three);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        fill_slowly(&f, SHARD_FIRST);
        leader = cluster_fixture_leader(&f, SHARD_FIRST);
        drained = find_third(&f, leader, cluster_fixture_leader(&f, SHARD_METADATA));
        lost = find_third(&f, leader, drained);
        ASSERT_TRUE(cluster_fixture_leader(&f, SHARD_METADATA) != lost);
        life = broker_metadata(drained->broker)->incarnation;
        slow.bytes_per_usec = 1;
        for (unsigned i = 0; i < f.n_servers; i++)
                if (flags_of(&f, f.servers + i) == 0)
                        sim_process_set_speed(f.servers[i].process, &slow);

        change(&f, drained, DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN);
        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
        ASSERT_TRUE(flags_of(&f, drained) & RAFT_VOTER);
        sim_server_end(lost, /* power_cut= */ false, 3600 * USEC_PER_SEC);
        sim_server_init(&spare, drained->number, f.world, &f.verdict, /* seed= */ 101);
        sim_server_swap_disks(drained, &spare, USEC_PER_SEC);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_FALSE(drained->is_ready);

        sim_server_swap_disks(drained, &spare, USEC_PER_SEC);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_EQ(broker_metadata(drained->broker)->incarnation, life);
        ASSERT_NOT_NULL(cluster_fixture_leader(&f, SHARD_FIRST));
        sim_server_done(&spare);
        cluster_fixture_done(&f);
}

/* How many nodes there are, as one of them says; 0: it does not. */
static size_t n_nodes_told(struct cluster_fixture *f, const struct sim_server *s) {
        Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;
        Drmq__Proto__MetadataResponse *m;
        struct broker_client c;
        struct broker_reply *r;
        size_t n = 0;

        f->address = (struct address){ .host = (char *) s->name, .port = SIM_SERVER_PORT };
        broker_client_connect(&c, &f->wire);
        r = broker_client_wait(&c, broker_client_send(&c, FRAME_METADATA, &q, NULL, 0, NULL, 0));
        if (broker_reply_error(r) == DRMQ_ERROR_NONE) {
                ASSERT_OK(message_unpack(&drmq__proto__metadata_response__descriptor,
                                         r->frame.header,
                                         (void **) &m));
                n = m->n_node;
                message_free(m);
        }
        broker_reply_free(r);
        broker_client_end(&c);
        return n;
}

/* A client that was told so would look for no other one. */
TEST(a_node_that_comes_in_does_not_say_that_it_is_alone, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct sim_server *leaving;
        unsigned n_asked = 0;

        cluster_fixture_init(&f, 2);
        while (!cluster_fixture_leader(&f, SHARD_METADATA) ||
               !cluster_fixture_leader(&f, SHARD_FIRST))
                cluster_fixture_run(&f, USEC_PER_MSEC);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        leaving = f.servers +
                  cluster_fixture_leader(&f, SHARD_METADATA)->number % CLUSTER_FIXTURE_NODES;
        change(&f, leaving, DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE);
        while (!leaving->is_removed)
                cluster_fixture_run(&f, USEC_PER_MSEC);
        change(&f, leaving, DRMQ__PROTO__NODE_CHANGE__NODE_ADD);
        sim_server_wipe(leaving, USEC_PER_MSEC);
        while (!(flags_of(&f, leaving) & RAFT_VOTER)) {
                cluster_fixture_run(&f, 100);
                if (!leaving->is_ready)
                        continue;
                ASSERT_NE(n_nodes_told(&f, leaving), 1);
                n_asked++;
        }
        ASSERT_GT(n_asked, 0);
        ASSERT_EQ(n_nodes_told(&f, leaving), CLUSTER_FIXTURE_NODES);
        cluster_fixture_done(&f);
}

static enum drmq_error try_request(struct cluster_fixture *f, uint16_t type, const void *message) {
        struct broker_client c;
        struct broker_reply *r;
        enum drmq_error error;

        while (!cluster_fixture_leader(f, SHARD_METADATA))
                cluster_fixture_run(f, USEC_PER_MSEC);
        connect_to(f, SHARD_METADATA, &c);
        r = broker_client_wait(&c, broker_client_send(&c, type, message, NULL, 0, NULL, 0));
        error = broker_reply_error(r);
        broker_reply_free(r);
        broker_client_end(&c);
        return error;
}

static enum drmq_error
try_to(struct cluster_fixture *f, uint64_t id, Drmq__Proto__NodeChange what) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;

        m.change = what;
        m.node_id = id;
        return try_request(f, FRAME_NODE_CHANGE, &m);
}

static enum node_state state_of(struct cluster_fixture *f, uint64_t id) {
        while (!cluster_fixture_leader(f, SHARD_METADATA))
                cluster_fixture_run(f, USEC_PER_MSEC);
        return cluster_node(broker_cluster(cluster_fixture_leader(f, SHARD_METADATA)->broker), id)
                ->state;
}

/* It would be leaving for ever, and in the way of all others. */
TEST(a_node_that_no_majority_could_let_go_stays, .timeout_sec = 60) {
        Drmq__Proto__ShardChangeRequest m = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;
        const struct cluster_shard *s;
        struct cluster_fixture f;
        uint64_t id;

        cluster_fixture_init(&f, 3);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        m.shard = SHARD_FIRST;
        m.replicas = 2;
        request(&f, FRAME_SHARD_CHANGE, &m);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        s = cluster_shard(broker_cluster(f.servers[0].broker), SHARD_FIRST);
        ASSERT_EQ(s->n_nodes, 2);
        id = s->nodes[1];
        sim_server_end(f.servers + id - 1, /* power_cut= */ true, 100 * USEC_PER_SEC);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_EQ(try_to(&f, id, DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE), DRMQ_ERROR_NOT_PERMITTED);
        ASSERT_EQ(state_of(&f, id), NODE_ACTIVE);
        cluster_fixture_done(&f);
}

TEST(who_was_alone_to_begin_a_shard_and_is_gone_can_be_removed, .timeout_sec = 60) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        const struct cluster_shard *s;
        struct cluster_fixture f;
        struct sim_server *founder;

        cluster_fixture_init(&f, 4);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        m.replicas = 1;
        request(&f, FRAME_SHARD_ADD, &m);
        s = cluster_shard(broker_cluster(cluster_fixture_leader(&f, SHARD_METADATA)->broker), 2);
        ASSERT_FALSE(cluster_shard_is_made(s));
        founder = f.servers + s->founders[0].node_id - 1;
        sim_server_end(founder, /* power_cut= */ true, 1000 * USEC_PER_SEC);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_EQ(try_to(&f, founder->number, DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE),
                  DRMQ_ERROR_NONE);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_EQ(state_of(&f, founder->number), NODE_REMOVED);
        s = cluster_shard(broker_cluster(cluster_fixture_leader(&f, SHARD_METADATA)->broker), 2);
        ASSERT_TRUE(cluster_shard_is_made(s));
        cluster_fixture_done(&f);
}

static const struct cluster_shard *added_shard(struct cluster_fixture *f) {
        while (!cluster_fixture_leader(f, SHARD_METADATA))
                cluster_fixture_run(f, USEC_PER_MSEC);
        return cluster_shard(broker_cluster(cluster_fixture_leader(f, SHARD_METADATA)->broker), 2);
}

/* As drmqctl does, on a node that is stopped. */
static void recover_added_shard(struct sim_server *s) {
        struct recover *rec;
        char *what;

        sim_disk_restart(s->disk);
        ASSERT_OK(recover_new(sim_disk_io(s->disk), SIM_SERVER_DATA_DIR, NULL, &rec, &what));
        ASSERT_OK(recover_run_shard(rec, 2, /* others_term= */ 0));
        recover_free(rec);
}

/* One of two loses its disk: the other one can never begin it. It can be told to go on alone; or it goes, and others
 * begin it. */
TEST(a_shard_that_can_never_begin_is_not_in_the_way_for_ever, .timeout_sec = 60) {
        for (unsigned k = 0; k < 2; k++) {
                Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
                struct cluster_fixture f;
                struct sim_server *lost, *left;

                cluster_fixture_init_many(&f, 1, 4);
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                m.replicas = 2;
                request(&f, FRAME_SHARD_ADD, &m);
                left = f.servers + added_shard(&f)->founders[0].node_id - 1;
                lost = f.servers + added_shard(&f)->founders[1].node_id - 1;
                sim_server_wipe(lost, 100 * USEC_PER_MSEC);
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                ASSERT_FALSE(cluster_shard_is_made(added_shard(&f)));
                ASSERT_EQ(try_request(&f, FRAME_SHARD_ADD, &m), DRMQ_ERROR_NOT_PERMITTED);

                if (k == 0) {
                        sim_server_end(left, /* power_cut= */ false, USEC_PER_SEC);
                        recover_added_shard(left);
                } else
                        change(&f, left, DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE);
                cluster_fixture_run(&f, 30 * USEC_PER_SEC);
                ASSERT_EQ(state_of(&f, left->number), k == 0 ? NODE_ACTIVE : NODE_REMOVED);
                ASSERT_TRUE(cluster_shard_is_made(added_shard(&f)));
                request(&f, FRAME_SHARD_ADD, &m);
                cluster_fixture_done(&f);
        }
}

/* Of a shard's three nodes one was started without its disk, another one is lost, and the disk of the first is found
 * again: with that the new disk of the lost one gets what there is. */
TEST(a_disk_that_was_replaced_counts_while_a_shard_needs_it, .timeout_sec = 60) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        struct sim_server spare, *back, *lost;
        struct cluster_fixture f;

        cluster_fixture_init_many(&f, 1, 5);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        m.replicas = 3;
        request(&f, FRAME_SHARD_ADD, &m);
        fill_slowly(&f, 2);
        back = f.servers + added_shard(&f)->nodes[1] - 1;
        lost = f.servers + added_shard(&f)->nodes[2] - 1;
        sim_server_init(&spare, back->number, f.world, &f.verdict, 101);
        back->speed.bytes_per_usec = 1;
        sim_server_swap_disks(back, &spare, USEC_PER_SEC);
        while (!votes_for_metadata(&f, back))
                cluster_fixture_run(&f, USEC_PER_MSEC);
        ASSERT_FALSE(votes_in(&f, 2, back));
        sim_server_end(lost, /* power_cut= */ false, 3600 * USEC_PER_SEC);
        back->may_be_removed = true;
        sim_server_swap_disks(back, &spare, USEC_PER_SEC);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_TRUE(votes_in(&f, 2, back));

        sim_server_wipe(lost, USEC_PER_SEC);
        cluster_fixture_run(&f, 60 * USEC_PER_SEC);
        ASSERT_TRUE(votes_in(&f, 2, lost));
        ASSERT_TRUE(back->is_removed); /* now it is not needed any more */
        sim_server_done(&spare);
        cluster_fixture_done(&f);
}

TEST(who_leaves_and_is_undrained_stays, .timeout_sec = 60) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        struct cluster_fixture f;
        struct broker_client c;
        uint64_t requests[2];

        cluster_fixture_init(&f, 5);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        connect_to(&f, SHARD_METADATA, &c);
        m.node_id = 2;
        m.change = DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE;
        requests[0] = broker_client_send(&c, FRAME_NODE_CHANGE, &m, NULL, 0, NULL, 0);
        m.change = DRMQ__PROTO__NODE_CHANGE__NODE_UNDRAIN;
        requests[1] = broker_client_send(&c, FRAME_NODE_CHANGE, &m, NULL, 0, NULL, 0);
        for (unsigned i = 0; i < 2; i++) {
                struct broker_reply *r = broker_client_wait(&c, requests[i]);

                ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
                broker_reply_free(r);
        }
        broker_client_end(&c);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_EQ(state_of(&f, 2), NODE_ACTIVE);
        ASSERT_TRUE(flags_of(&f, f.servers + 1) & RAFT_VOTER);
        ASSERT_NULL(f.verdict.checker);
        cluster_fixture_done(&f);
}

/* What follows by itself is looked at again once nothing else is being decided. */
TEST(to_say_it_again_and_again_does_not_keep_a_node_that_leaves, .timeout_sec = 60) {
        for (uint64_t seed = 10; seed < 16; seed++) {
                Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
                struct cluster_fixture f;
                struct broker_client c;

                cluster_fixture_init(&f, seed);
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                connect_to(&f, SHARD_METADATA, &c);
                m.change = DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE;
                m.node_id = cluster_fixture_leader(&f, SHARD_METADATA)->number % 3 + 1;
                f.servers[m.node_id - 1].may_be_removed = true;
                for (m.call = 1; m.call < 1000; m.call++) {
                        (void) broker_client_send(&c, FRAME_NODE_CHANGE, &m, NULL, 0, NULL, 0);
                        cluster_fixture_run(&f, 500);
                }
                cluster_fixture_run(&f, 10 * USEC_PER_SEC);
                ASSERT_TRUE(is_removed(&f, f.servers + m.node_id - 1));
                broker_client_end(&c);
                cluster_fixture_done(&f);
        }
}

TEST(who_is_there_is_not_replaced) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        struct cluster_fixture f;

        cluster_fixture_init(&f, 20);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        m.change = DRMQ__PROTO__NODE_CHANGE__NODE_REPLACE;
        m.node_id = 3;
        m.address = (char *) "elsewhere:9092";
        ASSERT_EQ(ask(&f, SHARD_METADATA, FRAME_NODE_CHANGE, &m), DRMQ_ERROR_INVALID_ARGUMENT);
        ASSERT_NULL(f.verdict.checker);
        cluster_fixture_done(&f);
}

/* Of five nodes shard 1 is on @n_replicas, which come first in @ret. */
static void begin_five(struct cluster_fixture *f, uint32_t n_replicas, struct sim_server *ret[5]) {
        Drmq__Proto__ShardChangeRequest m = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;
        unsigned n = 0;

        cluster_fixture_init_many(f, 1, 5);
        cluster_fixture_run(f, 20 * USEC_PER_SEC);
        m.shard = SHARD_FIRST;
        m.replicas = n_replicas;
        request(f, FRAME_SHARD_CHANGE, &m);
        cluster_fixture_run(f, 30 * USEC_PER_SEC);
        for (unsigned has = 2; has-- > 0;) {
                for (unsigned i = 0; i < 5; i++)
                        if ((flags_of(f, f->servers + i) != 0) == has)
                                ret[n++] = f->servers + i;
                ASSERT_EQ(n, has ? n_replicas : 5);
        }
}

/* Of shard 1, while shard 0 could do without it; and the other way round. */
TEST(who_is_needed_for_a_majority_is_not_removed, .timeout_sec = 60) {
        static const struct {
                uint32_t n_replicas;
                unsigned first_down, n_down;
        } cases[] = { { 3, 0, 1 }, { 1, 1, 2 } };

        for (unsigned i = 0; i < ELEMENTSOF(cases); i++) {
                Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
                unsigned next = cases[i].first_down;
                struct sim_server *servers[5];
                struct cluster_fixture f;

                begin_five(&f, cases[i].n_replicas, servers);
                for (unsigned k = 0; k < cases[i].n_down; k++)
                        sim_server_end(
                                servers[next++], /* power_cut= */ false, 1000 * USEC_PER_SEC);
                cluster_fixture_run(&f, 10 * USEC_PER_SEC);
                m.change = DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE;
                m.node_id = servers[next]->number;
                ASSERT_EQ(ask(&f, SHARD_METADATA, FRAME_NODE_CHANGE, &m), DRMQ_ERROR_NOT_PERMITTED);
                ASSERT_NULL(f.verdict.checker);
                cluster_fixture_done(&f);
        }
}

TEST(nodes_leave_one_after_the_other) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        struct cluster_fixture f;
        struct broker_client c;
        uint64_t requests[2];

        cluster_fixture_init_many(&f, 3, 5);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        connect_to(&f, SHARD_METADATA, &c);
        m.change = DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE;
        f.servers[3].may_be_removed = true;
        for (unsigned i = 0; i < 2; i++) {
                m.node_id = 4 + i;
                requests[i] = broker_client_send(&c, FRAME_NODE_CHANGE, &m, NULL, 0, NULL, 0);
        }
        for (unsigned i = 0; i < 2; i++) {
                struct broker_reply *r = broker_client_wait(&c, requests[i]);

                ASSERT_EQ(broker_reply_error(r), i == 0 ? DRMQ_ERROR_NONE : DRMQ_ERROR_TIMED_OUT);
                broker_reply_free(r);
        }
        broker_client_end(&c);
        ASSERT_NULL(f.verdict.checker);
        cluster_fixture_done(&f);
}

/* Before the other one is there: it votes, so it is found. */
TEST(who_was_to_be_replaced_and_comes_back_is_there_again, .timeout_sec = 60) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        const struct cluster_node *n;
        struct cluster_fixture f;

        cluster_fixture_init(&f, 20);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        sim_server_end(f.servers + 2, /* power_cut= */ true, 20 * USEC_PER_SEC);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        m.change = DRMQ__PROTO__NODE_CHANGE__NODE_REPLACE;
        m.node_id = 3;
        m.address = (char *) "elsewhere:9092";
        request(&f, FRAME_NODE_CHANGE, &m);
        cluster_fixture_run(&f, 40 * USEC_PER_SEC);
        n = cluster_node(broker_cluster(f.servers[0].broker), 3);
        ASSERT_STREQ(n->address, f.servers[2].address);
        ASSERT_NE(n->incarnation, 0);
        ASSERT_NULL(f.verdict.checker);
        cluster_fixture_done(&f);
}

/* It was removed before it had ever come, so that no life of it is known; then it is let in again, and meets
 * somebody who has not heard of that. */
TEST(who_was_let_in_again_is_not_sent_away_by_who_is_behind, .timeout_sec = 60) {
        struct sim_server *coming, *behind;
        struct cluster_fixture f;

        cluster_fixture_init_many(&f, 21, 4);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        coming = f.servers + 3;
        if (cluster_fixture_leader(&f, SHARD_METADATA) == coming) {
                Drmq__Proto__TransferLeaderRequest m = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;

                m.to_node_id = 1;
                request(&f, FRAME_TRANSFER_LEADER, &m);
        }
        change(&f, coming, DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE);
        while (!coming->is_removed)
                cluster_fixture_run(&f, USEC_PER_MSEC);
        change(&f, coming, DRMQ__PROTO__NODE_CHANGE__NODE_ADD);
        change(&f, coming, DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_TRUE(is_removed(&f, coming));

        behind = f.servers + cluster_fixture_leader(&f, SHARD_METADATA)->number % 3;
        for (unsigned i = 1; i <= 3; i++)
                if (i != behind->number) {
                        sim_net_cut(
                                sim_world_net(f.world), i, behind->number, /* is_silent= */ true);
                        sim_net_cut(
                                sim_world_net(f.world), behind->number, i, /* is_silent= */ true);
                }
        change(&f, coming, DRMQ__PROTO__NODE_CHANGE__NODE_ADD);
        sim_server_wipe(coming, USEC_PER_MSEC);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_NULL(f.verdict.checker);
        ASSERT_EQ(state_of(&f, coming->number), NODE_ACTIVE);
        ASSERT_NOT_NULL(coming->broker);
        cluster_fixture_done(&f);
}

/* Others may not have heard yet that its number was let in again, and it may have a shard that was founded anew
 * since: what it holds is of no use. */
TEST(a_disk_that_was_removed_does_not_come_in_when_its_number_is_let_in_again, .timeout_sec = 60) {
        struct sim_server *removed;
        struct cluster_fixture f;

        cluster_fixture_init_many(&f, 22, 4);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        removed = f.servers + 3;
        sim_server_end(removed, /* power_cut= */ false, 1000 * USEC_PER_SEC);
        change(&f, removed, DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_TRUE(is_removed(&f, removed));

        change(&f, removed, DRMQ__PROTO__NODE_CHANGE__NODE_ADD);
        cluster_fixture_run(&f, USEC_PER_SEC); /* all have heard of it */
        removed->may_be_removed = true;
        sim_server_start(removed);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_TRUE(removed->is_removed);
        ASSERT_EQ(state_of(&f, removed->number), NODE_ACTIVE);

        /* With an empty one it does. */
        removed->may_be_removed = false;
        sim_server_wipe(removed, USEC_PER_MSEC);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_FALSE(removed->is_removed);
        ASSERT_NOT_NULL(removed->broker);
        ASSERT_NULL(f.verdict.checker);
        cluster_fixture_done(&f);
}

static bool reports(const struct sim_server *s, const char *text) {
        struct byte_writer w;
        bool is_there;

        byte_writer_init(&w, 0);
        ASSERT_OK(broker_report(s->broker, &w));
        is_there = memmem(w.data, w.size, text, strlen(text)) != NULL;
        byte_writer_done(&w);
        return is_there;
}

/* Else whoever watches for links that are down is told of it for good. */
TEST(nothing_is_reported_of_the_link_to_a_node_that_was_removed, .timeout_sec = 60) {
        struct cluster_fixture f;

        cluster_fixture_init(&f, 1);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_TRUE(reports(f.servers, "drmq_link_up{node=\"3\"} 1"));
        change(&f, f.servers + 2, DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE);
        while (!f.servers[2].is_removed)
                cluster_fixture_run(&f, 100 * USEC_PER_MSEC);
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_TRUE(reports(f.servers, "drmq_link_up{node=\"2\"} 1"));
        ASSERT_FALSE(reports(f.servers, "drmq_link_up{node=\"3\"}"));
        cluster_fixture_done(&f);
}

static struct raft_message row(const struct sim_server *from, const struct sim_server *to) {
        const struct shard *a = broker_find_shard(from->broker, SHARD_FIRST);
        const struct shard *b = broker_find_shard(to->broker, SHARD_FIRST);

        return (struct raft_message){
                .group = SHARD_FIRST,
                .from = from->number,
                .from_incarnation = a->incarnation,
                .to = to->number,
                .to_incarnation = b->incarnation,
                .term = raft_term(b->raft),
                .index = shard_log_last_index(b->log),
                .log_term = shard_log_last_term(b->log),
        };
}

/* Somebody asks for its vote in a later term, and gets it. */
static void ask_for_vote(const struct sim_server *from, const struct sim_server *to) {
        struct raft_message m = row(from, to);

        m.kind = RAFT_VOTE;
        m.flags = RAFT_TRANSFER;
        m.term++;
        shard_on_message(broker_find_shard(to->broker, SHARD_FIRST), &m);
}

/* The leader has let it in again, and its shard 0 does not know it yet. */
static void let_in_again(const struct sim_server *leader, const struct sim_server *to) {
        struct shard *s = broker_find_shard(to->broker, SHARD_FIRST);
        const struct raft_membership *m = raft_membership(s->raft);
        _cleanup_(byte_writer_done) struct byte_writer body = {};
        struct raft_message append = row(leader, to);
        struct entry e = {
                .index = append.index + 1,
                .term = append.term,
                .append_time_ms = s->state->time_ms,
                .kind = ENTRY_MEMBERSHIP,
        };
        struct slice entries;
        struct buf *b;
        size_t n;

        ASSERT_OK(membership_encode(m, &body));
        e.body = body.data;
        e.body_bytes = (uint32_t) body.size;
        ASSERT_OK(entry_size(&e, &n));
        b = buf_new(n);
        ASSERT_NOT_NULL(b);
        entry_encode(&e, ENTRY_SALT_WIRE, b->data);
        entries = slice_of(b, b->data, n);
        buf_unref(b);
        append.kind = RAFT_APPEND;
        ASSERT_OK(shard_on_append(s, &append, entries));
        slice_done(&entries);
        ASSERT_EQ(raft_membership(s->raft)->index, e.index);
}

static uint64_t members_index(const struct sim_server *s) {
        return raft_membership(broker_find_shard(s->broker, SHARD_FIRST)->raft)->index;
}

/* Its leader says that it is no member any more, which may be an old story: it has voted since, or was let in
 * again; but not by a leader whose successor knows nothing of it. */
TEST(a_replica_stays_where_something_later_has_come_than_that_it_is_to_go, .timeout_sec = 60) {
        for (unsigned k = 0; k < 4; k++) {
                Drmq__Proto__ShardChangeRequest m = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;
                struct sim_server *leader, *metadata, *other;
                struct cluster_fixture f;

                for (uint64_t seed = 1;; seed++) {
                        ASSERT_LT(seed, 50);
                        cluster_fixture_init(&f, seed);
                        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
                        leader = cluster_fixture_leader(&f, SHARD_FIRST);
                        metadata = cluster_fixture_leader(&f, SHARD_METADATA);
                        if (leader != metadata)
                                break;
                        cluster_fixture_done(&f);
                }
                other = f.servers + (3 - (leader - f.servers) - (metadata - f.servers));
                sim_net_cut(sim_world_net(f.world), leader->number, other->number, true);
                sim_net_cut(sim_world_net(f.world), other->number, leader->number, true);
                change(&f, other, DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN);
                m.shard = SHARD_FIRST;
                m.replicas = 2;
                request(&f, FRAME_SHARD_CHANGE, &m);
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                ASSERT_EQ(flags_of(&f, other), 0);
                ASSERT_NOT_NULL(broker_find_shard(other->broker, SHARD_FIRST));

                if (k == 1)
                        ask_for_vote(metadata, other);
                while (k >= 2 && members_index(other) <= members_index(leader)) {
                        let_in_again(leader, other);
                        cluster_fixture_run(&f, 100 * USEC_PER_MSEC);
                }
                if (k == 3)
                        ASSERT_OK(shard_transfer(broker_find_shard(leader->broker, SHARD_FIRST),
                                                 metadata->number));
                sim_net_heal(sim_world_net(f.world), leader->number, other->number);
                sim_net_heal(sim_world_net(f.world), other->number, leader->number);
                cluster_fixture_run(&f, 5 * USEC_PER_SEC);
                ASSERT_EQ(broker_find_shard(other->broker, SHARD_FIRST) != NULL, k == 1 || k == 2);
                cluster_fixture_done(&f);
        }
}

/* Its only replica was on a node that is gone. Who has nothing of it is no less free for that. */
TEST(a_shard_that_nobody_leads_keeps_nobody_who_has_nothing_of_it, .timeout_sec = 60) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        struct sim_server *gone, *leaving;
        const struct cluster_shard *s;
        struct cluster_fixture f;

        cluster_fixture_init_many(&f, 6, 5);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        m.replicas = 1;
        m.token = 1; /* who asked for one has one */
        request(&f, FRAME_SHARD_ADD, &m);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        s = cluster_shard(broker_cluster(cluster_fixture_leader(&f, SHARD_METADATA)->broker), 2);
        ASSERT_TRUE(cluster_shard_is_made(s));
        gone = f.servers + s->nodes[0] - 1;
        leaving = f.servers + gone->number % f.n_servers;
        sim_server_end(gone, /* power_cut= */ true, 1000 * USEC_PER_SEC);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        change(&f, leaving, DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE);
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        ASSERT_TRUE(is_removed(&f, leaving));
        ASSERT_NULL(f.verdict.checker);
        cluster_fixture_done(&f);
}

/* One that is down, and has the fewest replicas, is there, too. */
TEST(what_a_node_that_leaves_has_goes_to_one_that_is_up, .timeout_sec = 60) {
        Drmq__Proto__ShardChangeRequest m = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;
        const struct cluster_shard *s;
        struct sim_server *leaving;
        struct cluster_fixture f;
        unsigned away = 0;

        cluster_fixture_init_many(&f, 7, 5);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        m.shard = SHARD_FIRST;
        m.replicas = 3;
        request(&f, FRAME_SHARD_CHANGE, &m);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        s = cluster_shard(broker_cluster(cluster_fixture_leader(&f, SHARD_METADATA)->broker),
                          SHARD_FIRST);
        ASSERT_EQ(s->n_nodes, 3);
        leaving = f.servers + s->nodes[2] - 1;
        while (cluster_shard_has(s, f.servers[away].number))
                away++;
        sim_server_end(f.servers + away, /* power_cut= */ true, 1000 * USEC_PER_SEC);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        change(&f, leaving, DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE);
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        ASSERT_TRUE(is_removed(&f, leaving));
        ASSERT_NULL(f.verdict.checker);
        cluster_fixture_done(&f);
}

/* It was let in by mistake, or for a machine that was never started. */
TEST(nothing_is_reported_of_the_link_to_a_node_that_never_came, .timeout_sec = 60) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        struct cluster_fixture f;

        cluster_fixture_init(&f, 1);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        m.change = DRMQ__PROTO__NODE_CHANGE__NODE_ADD;
        m.node_id = 9;
        m.address = (char *) "elsewhere:9092";
        request(&f, FRAME_NODE_CHANGE, &m);
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_TRUE(reports(f.servers, "drmq_link_up{node=\"9\"} 0"));
        m.change = DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE;
        request(&f, FRAME_NODE_CHANGE, &m);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        ASSERT_EQ(state_of(&f, 9), NODE_REMOVED);
        ASSERT_FALSE(reports(f.servers, "drmq_link_up{node=\"9\"}"));
        ASSERT_TRUE(reports(f.servers, "drmq_link_up{node=\"2\"} 1"));
        cluster_fixture_done(&f);
}

/* It would be refused when it came. */
TEST(who_leaves_is_not_replaced, .timeout_sec = 60) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        struct cluster_fixture f;
        struct broker_client c;
        uint64_t requests[2];

        cluster_fixture_init(&f, 22);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        sim_server_end(f.servers + 2, /* power_cut= */ true, 1000 * USEC_PER_SEC);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        connect_to(&f, SHARD_METADATA, &c);
        m.node_id = 3;
        m.address = (char *) "elsewhere:9092";
        m.change = DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE;
        requests[0] = broker_client_send(&c, FRAME_NODE_CHANGE, &m, NULL, 0, NULL, 0);
        m.change = DRMQ__PROTO__NODE_CHANGE__NODE_REPLACE;
        requests[1] = broker_client_send(&c, FRAME_NODE_CHANGE, &m, NULL, 0, NULL, 0);
        for (unsigned i = 0; i < 2; i++) {
                struct broker_reply *r = broker_client_wait(&c, requests[i]);

                ASSERT_EQ(broker_reply_error(r),
                          i == 0 ? DRMQ_ERROR_NONE : DRMQ_ERROR_INVALID_ARGUMENT);
                broker_reply_free(r);
        }
        broker_client_end(&c);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_EQ(state_of(&f, 3), NODE_REMOVED);
        cluster_fixture_done(&f);
}

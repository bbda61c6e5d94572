/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes are added to a cluster whose disks are nearly full, in simulated time. */
#include <stdio.h>

#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/health.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define MIB (UINT64_C(1) << 20)
#define DISK_BYTES (64 * MIB)
#define PARTITIONS_MAX 12u
#define LARGE_BATCH_BYTES 60000u
#define WRITE_BYTES 120000u

struct scene {
        struct cluster_fixture f;
        uint64_t id; /* of partition 0 */
        unsigned n_partitions, n_writes;
        uint64_t next[PARTITIONS_MAX];
};

static struct sim_server *leader(struct scene *x, uint64_t shard) {
        for (unsigned i = 0; !cluster_fixture_leader(&x->f, shard); i++) {
                ASSERT_LT(i, 3000);
                cluster_fixture_run(&x->f, 10 * USEC_PER_MSEC);
        }
        return cluster_fixture_leader(&x->f, shard);
}

static const struct state *metadata(struct scene *x) {
        return broker_metadata_state(leader(x, SHARD_METADATA)->broker);
}

static void connect_to(struct scene *x, uint64_t shard, struct broker_client *c) {
        x->f.address = (struct address){ .host = leader(x, shard)->name, .port = SIM_SERVER_PORT };
        broker_client_connect(c, &x->f.wire);
}

static struct broker_reply *
ask(struct scene *x, uint64_t shard, uint16_t type, const void *message) {
        _cleanup_(broker_client_end) struct broker_client c;
        struct broker_reply *r;

        connect_to(x, shard, &c);
        r = broker_client_wait(&c, broker_client_send(&c, type, message, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        return r;
}

static void steer(struct scene *x, Drmq__Proto__BalanceChange change) {
        Drmq__Proto__BalanceChangeRequest q = DRMQ__PROTO__BALANCE_CHANGE_REQUEST__INIT;

        q.change = change;
        broker_reply_free(ask(x, SHARD_METADATA, FRAME_BALANCE_CHANGE, &q));
}

/* The segment and the reserve are equal, as they are by default. */
static void start(struct sim_server *s) {
        s->config.segment_bytes = s->config.reserve_bytes = MIB;
        s->config.checkpoint_bytes = 2 * MIB;
        s->config.journal_bytes = 0;
        sim_server_wipe(s, USEC_PER_MSEC);
        sim_disk_set_capacity(s->disk, DISK_BYTES);
}

static unsigned percent_used(const struct sim_server *s) {
        return (unsigned) (sim_disk_used_bytes(s->disk) * 100 / DISK_BYTES);
}

/* Sends batches to the next partition. Returns false if one was rejected for lack of space. */
static bool produce(struct scene *x, unsigned n_batches, size_t batch_bytes) {
        const unsigned i = x->n_writes++ % x->n_partitions;
        _cleanup_(broker_client_end) struct broker_client c;
        uint64_t first = 0;
        bool has_room = true;

        connect_to(x, state_topic_partition(metadata(x), x->id + i)->shard, &c);
        for (unsigned k = 0; k < n_batches; k++) {
                const uint64_t id = broker_client_send_produce(
                        &c,
                        &(struct broker_produce){ x->id + i,
                                                  broker_batch(-1, -1, -1, 1, batch_bytes) },
                        1,
                        /* atomic= */ false);

                first = first ?: id;
        }
        for (unsigned k = 0; k < n_batches; k++) {
                _cleanup_(broker_reply_freep) struct broker_reply *r =
                        broker_client_wait(&c, first + k);
                const enum drmq_error code =
                        broker_reply_error(r) ?: le32_get(broker_reply_result(r, 0)->error);

                x->next[i] += code == DRMQ_ERROR_NONE;
                has_room = has_room && code != DRMQ_ERROR_DISK_FULL;
        }
        return has_room;
}

/* At 100 percent, it fills the disks until they keep rejecting messages. */
static void
fill(struct scene *x, const struct sim_server *s, unsigned percent, size_t batch_bytes) {
        for (unsigned n_rejected = 0; n_rejected < 3 && percent_used(s) < percent;)
                if (!produce(x, WRITE_BYTES / batch_bytes, batch_bytes)) {
                        n_rejected++;
                        cluster_fixture_run(&x->f, 3 * USEC_PER_SEC);
                }
        cluster_fixture_run(&x->f, 5 * USEC_PER_MINUTE);
}

static void begin(struct scene *x, unsigned n_partitions, unsigned percent, size_t batch_bytes) {
        struct broker_client c;

        *x = (struct scene){ .n_partitions = n_partitions };
        cluster_fixture_init(&x->f, percent);
        for (unsigned i = 0; i < x->f.n_servers; i++)
                start(x->f.servers + i);
        cluster_fixture_run(&x->f, 3 * USEC_PER_SEC);
        steer(x,
              DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_PAUSE); /* or the load would split the shard */
        connect_to(x, SHARD_METADATA, &c);
        x->id = broker_client_topic(&c, "topic", n_partitions);
        broker_client_end(&c);

        fill(x, x->f.servers, percent, batch_bytes);
        steer(x, DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_RESUME);
}

static void add_node(struct scene *x) {
        static const struct broker_peer first = { .address = (char *) "node1:9092" };
        Drmq__Proto__NodeChangeRequest q = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        struct sim_server *s = x->f.servers + x->f.n_servers;

        sim_server_init(
                s, x->f.n_servers + 1, x->f.world, &x->f.verdict, /* seed= */ x->f.n_servers);
        s->config.nodes = &first;
        s->config.n_nodes = 1;
        q.change = DRMQ__PROTO__NODE_CHANGE__NODE_ADD;
        q.node_id = s->number;
        q.address = s->address;
        broker_reply_free(ask(x, SHARD_METADATA, FRAME_NODE_CHANGE, &q));
        start(s);
        x->f.n_servers++;
}

/* Whether both the health and the balancer's notes have this cause for a full disk. */
static bool explains(struct scene *x, const char *cause) {
        _cleanup_(broker_reply_freep) struct broker_reply *r =
                ask(x, SHARD_METADATA, FRAME_BALANCE, NULL);
        _cleanup_(message_freep) Drmq__Proto__BalanceResponse *m =
                broker_reply_message(r, FRAME_BALANCE);
        _cleanup_(problem_list_done) struct problem_list l = {};
        bool has_note = false, has_problem = false;

        for (size_t i = 0; i < m->n_note; i++)
                has_note |= streq(m->note[i]->kind, "full") && strstr(m->note[i]->text, cause);
        broker_problems_to_merge(leader(x, SHARD_METADATA)->broker, &l);
        for (size_t i = 0; i < l.n; i++)
                has_problem |= streq(l.all[i].type.code, "disk-unrelieved") &&
                               strstr(l.all[i].text, cause);
        ASSERT_EQ(has_note, has_problem);
        return has_note;
}

static bool is_relieved(struct scene *x, unsigned percent) {
        char why[256];

        for (const struct sim_server *s = x->f.servers; s < x->f.servers + x->f.n_servers; s++)
                if (!s->broker || percent_used(s) > percent ||
                    !broker_health(s->broker, why, sizeof(why)))
                        return false;
        return metadata(x)->cluster.splits.n_nodes == 0;
}

/* Writes all the time, and checks that no disk ends up fuller than @percent. */
static void await_relief(struct scene *x, unsigned percent, bool may_reject) {
        for (unsigned i = 0; !is_relieved(x, percent); i++) {
                ASSERT_LT(i, 1000);
                ASSERT_TRUE(produce(x, 1, 100) || may_reject);
                cluster_fixture_run(&x->f, 200 * USEC_PER_MSEC);
        }
        for (unsigned i = 0; i < x->n_partitions; i++) {
                _cleanup_(broker_client_end) struct broker_client c;

                ASSERT_TRUE(produce(x, 1, 100));
                connect_to(x, state_topic_partition(metadata(x), x->id + i)->shard, &c);
                ASSERT_GE(broker_client_read(&c, x->id + i, 0), x->next[i]);
        }
        ASSERT_FALSE(explains(x, ""));
        ASSERT_NULL(x->f.verdict.checker);
        cluster_fixture_done(&x->f);
}

static void grow_by(unsigned n_nodes, unsigned percent, size_t batch_bytes) {
        struct scene x;

        begin(&x, PARTITIONS_MAX, percent, batch_bytes);
        for (unsigned i = 0; i < n_nodes; i++)
                add_node(&x);
        /* Four nodes hold three full disks at about 74 percent each, but the balancer accepts a gap of 20 points. */
        await_relief(
                &x, n_nodes == 1 ? MIN(percent - 5, 85u) : 60, /* may_reject= */ percent == 100);
}

/* These disks are so small that the reserve begins at 90 percent. */
TEST(three_nodes_relieve_disks_without_a_rejected_write, .timeout_sec = 120) {
        grow_by(3, 85, LARGE_BATCH_BYTES);
}

TEST(one_node_relieves_disks_without_a_rejected_write, .timeout_sec = 120) {
        grow_by(1, 80, LARGE_BATCH_BYTES);
}

TEST(one_node_relieves_full_disks, .timeout_sec = 120) {
        grow_by(1, 100, LARGE_BATCH_BYTES);
}

/* The rows of so many batches would not fit into the reserve. */
TEST(three_nodes_relieve_disks_that_are_full_of_small_batches, .timeout_sec = 120) {
        grow_by(3, 100, 1500);
}

/* The files that it is sent do not fit beside its own Raft log. */
TEST(a_follower_that_falls_behind_while_the_disks_fill_catches_up, .timeout_sec = 120) {
        struct sim_server *late;
        struct scene x;

        begin(&x, PARTITIONS_MAX, 84, 1500);
        steer(&x, DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_PAUSE);
        late = x.f.servers;
        while (late == leader(&x, SHARD_FIRST) || late == leader(&x, SHARD_METADATA))
                late++;
        sim_server_pause(late, 20 * USEC_PER_SEC);
        fill(&x, leader(&x, SHARD_FIRST), 100, 1500);
        ASSERT_EQ(broker_find_shard(late->broker, SHARD_FIRST)->state->index,
                  broker_find_shard(leader(&x, SHARD_FIRST)->broker, SHARD_FIRST)->state->index);

        steer(&x, DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_RESUME);
        for (unsigned i = 0; i < 3; i++)
                add_node(&x);
        await_relief(&x, 60, /* may_reject= */ true);
}

TEST(the_cause_is_reported_if_a_disk_cannot_be_relieved, .timeout_sec = 120) {
        struct scene x;

        begin(&x, 1, 100, LARGE_BATCH_BYTES);
        ASSERT_TRUE(explains(&x, "no other node"));
        add_node(&x);
        cluster_fixture_run(&x.f, 30 * USEC_PER_SEC);
        ASSERT_TRUE(explains(&x, "cannot be divided"));
        steer(&x, DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_PAUSE);
        ASSERT_TRUE(explains(&x, "paused"));
        cluster_fixture_done(&x.f);
}

/* Adds or removes hard links to the files of the shard's messages, as a local backup has them. */
static void set_backup(struct sim_server *s, bool exists) {
        const char *dir = broker_find_shard(s->broker, SHARD_FIRST)->dir;
        struct io *io = sim_disk_io(s->disk);
        char **names;
        size_t n;

        ASSERT_OK(exists ? io_mkdir(io, "/backup") : 0);
        ASSERT_OK(io_list(io, exists ? dir : "/backup", &names, &n));
        for (size_t i = 0; i < n; i++) {
                char from[256], to[256];

                (void) snprintf(from, sizeof(from), "%s/%s", dir, names[i]);
                (void) snprintf(to, sizeof(to), "/backup/%s", names[i]);
                if (!exists)
                        ASSERT_OK(io_unlink(io, to));
                else if (strstr(from, ".seg") || strstr(from, ".log") || strstr(from, ".pack"))
                        ASSERT_OK(io_link(io, from, to));
        }
        io_names_free(names, n);
        ASSERT_OK(io_sync_dir(io, "/backup"));
}

TEST(a_split_waits_while_a_backup_would_double_the_data, .timeout_sec = 120) {
        struct scene x;

        begin(&x, PARTITIONS_MAX, 70, LARGE_BATCH_BYTES);
        set_backup(x.f.servers, true);
        for (unsigned i = 0; i < 3; i++)
                add_node(&x);
        cluster_fixture_run(&x.f, 30 * USEC_PER_SEC);
        ASSERT_EQ(splitter_local_obstacle(x.f.servers[0].broker->splitter, SHARD_FIRST),
                  SPLIT_OBSTACLE_DISK_FULL);
        ASSERT_LT(percent_used(x.f.servers), 75);
        set_backup(x.f.servers, false);
        await_relief(&x, 60, /* may_reject= */ false);
}

TEST(cleaning_does_not_fill_a_disk_whose_files_a_backup_holds, .timeout_sec = 120) {
        Drmq__Proto__PurgeRequest q = DRMQ__PROTO__PURGE_REQUEST__INIT;
        struct cleaner_status status;
        struct scene x;

        begin(&x, 2, 70, LARGE_BATCH_BYTES);
        steer(&x, DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_PAUSE);
        set_backup(x.f.servers, true);
        q.n_partition_id = q.n_offset = 1;
        q.partition_id = &x.id;
        q.offset = x.next;
        broker_reply_free(ask(&x, SHARD_FIRST, FRAME_PURGE, &q));
        cluster_fixture_run(&x.f, USEC_PER_MINUTE);
        ASSERT_LT(percent_used(x.f.servers), 85);
        cleaner_status(broker_find_shard(x.f.servers[0].broker, SHARD_FIRST)->cleaner, &status);
        ASSERT_NOT_NULL(strstr(cleaner_error_text(status.error), "backup"));

        set_backup(x.f.servers, false);
        cluster_fixture_run(&x.f, USEC_PER_MINUTE);
        ASSERT_LT(percent_used(x.f.servers), 50);
        cluster_fixture_done(&x.f);
}

TEST(replicas_that_are_added_at_once_do_not_count_on_the_same_space) {
        Drmq__Proto__ReplicasChangeRequest change = DRMQ__PROTO__REPLICAS_CHANGE_REQUEST__INIT;
        Drmq__Proto__TopicCreateRequest create = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics[] = { &topic };
        struct sim_server *small;
        struct scene x;

        begin(&x, 2, 0, LARGE_BATCH_BYTES);
        steer(&x, DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_PAUSE);
        topic.name = (char *) "single";
        topic.partitions = 2;
        topic.replicas = 1;
        create.topic = topics;
        create.n_topic = change.n_topic = 1;
        broker_reply_free(ask(&x, SHARD_METADATA, FRAME_TOPIC_CREATE, &create));
        x.id = state_topic(metadata(&x), topic.name)->partitions[0]->id;
        for (uint64_t i = 0; i < 26 * MIB / LARGE_BATCH_BYTES; i++)
                ASSERT_TRUE(produce(&x, 1, LARGE_BATCH_BYTES));
        for (small = x.f.servers; percent_used(small) > 10; small++)
                ASSERT_LT(small->number, x.f.n_servers);
        sim_disk_set_capacity(small->disk, 38 * MIB); /* enough for either partition */
        cluster_fixture_run(&x.f, 10 * USEC_PER_SEC);

        change.topic = &topic.name;
        change.replicas = 3;
        broker_reply_free(ask(&x, SHARD_METADATA, FRAME_REPLICAS_CHANGE, &change));
        cluster_fixture_run(&x.f, 30 * USEC_PER_SEC);
        ASSERT_GT(sim_disk_used_bytes(small->disk), 13 * MIB);
        ASSERT_LT(sim_disk_used_bytes(small->disk), 22 * MIB);
        cluster_fixture_done(&x.f);
}

/* SPDX-License-Identifier: Apache-2.0 */

/* What an idle cluster costs: the heartbeats of all shards between two nodes travel together. And that no disk
 * holds them up. */

#include "drmqd/core/node/core.h"
#include "log/datadir.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define N_SHARDS 10u
#define N_PAIRS 3u
#define N_BEATS 40u

/* Writes to any stream, of all nodes. */
static struct io_ops counting_ops;
static ssize_t (*writev_of_world)(struct io_stream *s, const struct iovec *iov, size_t n_iov);
static unsigned n_writes;

static ssize_t count_writev(struct io_stream *s, const struct iovec *iov, size_t n_iov) {
        n_writes++;
        return writev_of_world(s, iov, n_iov);
}

static void count_writes(struct cluster_fixture *f) {
        counting_ops = *sim_process_io(f->servers[0].process)->ops;
        writev_of_world = counting_ops.writev;
        counting_ops.writev = count_writev;
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                sim_process_io(f->servers[i].process)->ops = &counting_ops;
}

static bool has_leaders(struct cluster_fixture *f, unsigned n_shards) {
        for (unsigned i = 0; i < n_shards; i++)
                if (!cluster_fixture_leader(f, i))
                        return false;
        return true;
}

static void connect_to_decider(struct cluster_fixture *f, struct broker_client *c) {
        f->address = (struct address){
                .host = cluster_fixture_leader(f, SHARD_METADATA)->name,
                .port = SIM_SERVER_PORT,
        };
        broker_client_connect(c, &f->wire);
}

static void add_shard(struct cluster_fixture *f, uint64_t number, uint32_t n_replicas) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        enum drmq_error error;
        struct broker_client c;

        m.replicas = n_replicas;
        m.token = number;
        do {
                struct broker_reply *r;

                ASSERT_LT(sim_world_now(f->world), 600 * USEC_PER_SEC);
                cluster_fixture_run(f, USEC_PER_SEC); /* the one before is being made */
                connect_to_decider(f, &c);
                r = broker_client_wait(
                        &c, broker_client_send(&c, FRAME_SHARD_ADD, &m, NULL, 0, NULL, 0));
                error = broker_reply_error(r);
                broker_reply_free(r);
                broker_client_end(&c);
        } while (error != DRMQ_ERROR_NONE);
}

TEST(heartbeats_of_all_shards_travel_together) {
        struct cluster_fixture f;

        cluster_fixture_init(&f, 1);
        while (!has_leaders(&f, 2)) {
                ASSERT_LT(sim_world_now(f.world), 60 * USEC_PER_SEC);
                cluster_fixture_run(&f, USEC_PER_SEC);
        }
        for (uint64_t i = 2; i < N_SHARDS; i++)
                add_shard(&f, i, CLUSTER_FIXTURE_NODES);
        cluster_fixture_run(&f, 60 * USEC_PER_SEC); /* who is to lead does */
        ASSERT_TRUE(has_leaders(&f, N_SHARDS));

        /* Between two nodes at most a frame each way, and an answer to each; pings beside. */
        count_writes(&f);
        cluster_fixture_run(&f, N_BEATS * RAFT_HEARTBEAT_USEC_DEFAULT);
        ASSERT_GE(n_writes, N_BEATS * N_PAIRS * 2);
        ASSERT_LE(n_writes, N_BEATS * N_PAIRS * 5);
        cluster_fixture_done(&f);
}

/* ---- Who waits for the disk ---- */

#define N_JOBS 256u

/* Syncs of all nodes that are no job's. */
static unsigned n_loop_syncs;
static bool is_in_job;
static struct io_ops watching_ops, world_ops;
static struct {
        struct io_job *job;
        int (*run)(struct io_job *job);
} jobs[N_JOBS];

static int run_watched(struct io_job *job) {
        unsigned i = 0;
        int r;

        while (jobs[i].job != job)
                i++;
        jobs[i].job = NULL;
        job->run = jobs[i].run;
        is_in_job = true;
        r = job->run(job);
        is_in_job = false;
        return r;
}

static void submit_watched(struct io *io, enum io_lane lane, struct io_job *job) {
        unsigned i = 0;

        while (jobs[i].job && jobs[i].job != job)
                ASSERT_LT(++i, N_JOBS);
        jobs[i].job = job;
        if (job->run != run_watched) /* else it was cancelled before */
                jobs[i].run = job->run;
        job->run = run_watched;
        world_ops.submit(io, lane, job);
}

static int fdatasync_watched(struct io_file *f) {
        n_loop_syncs += !is_in_job;
        return world_ops.fdatasync(f);
}

static int sync_dir_watched(struct io *io, const char *path) {
        n_loop_syncs += !is_in_job;
        return world_ops.sync_dir(io, path);
}

/* Whoever waited for the some ten syncs that it takes would be heard of by nobody, where a disk is slow. */
TEST(a_replica_is_made_and_removed_while_all_else_goes_on) {
        Drmq__Proto__NodeChangeRequest drain = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        struct sim_server *owner = NULL;
        struct cluster_fixture f;
        struct broker_client c;

        cluster_fixture_init(&f, 2);
        while (!has_leaders(&f, 2)) {
                ASSERT_LT(sim_world_now(f.world), 60 * USEC_PER_SEC);
                cluster_fixture_run(&f, USEC_PER_SEC);
        }
        world_ops = watching_ops = *sim_process_io(f.servers[0].process)->ops;
        watching_ops.submit = submit_watched;
        watching_ops.fdatasync = fdatasync_watched;
        watching_ops.sync_dir = sync_dir_watched;
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                sim_process_io(f.servers[i].process)->ops = &watching_ops;

        add_shard(&f, 2, /* n_replicas= */ 1);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_EQ(n_loop_syncs, 0);

        owner = cluster_fixture_leader(&f, 2);
        ASSERT_NOT_NULL(owner);
        drain.change = DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN;
        drain.node_id = owner->number;
        connect_to_decider(&f, &c);
        broker_reply_free(broker_client_wait(
                &c, broker_client_send(&c, FRAME_NODE_CHANGE, &drain, NULL, 0, NULL, 0)));
        broker_client_end(&c);
        while (datadir_has_shard(owner->broker->datadir, 2)) {
                ASSERT_LT(sim_world_now(f.world), 120 * USEC_PER_SEC);
                cluster_fixture_run(&f, 100 * USEC_PER_MSEC);
        }
        ASSERT_NOT_NULL(cluster_fixture_leader(&f, 2));
        ASSERT_EQ(n_loop_syncs, 0);
        cluster_fixture_done(&f);
}

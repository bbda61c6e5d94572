/* SPDX-License-Identifier: Apache-2.0 */

/* A backup of the cluster shows one moment (I5 of drmqd/core/backup/backup.h). A worker sends a job to one partition, and
 * only then acknowledges its own on another. The test downloads each backup, and replays its logs. */

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "drmqd/core/backup/backup.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "log/checkpoint.h"
#include "log/segments/segment.h"
#include "offline/walk.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define MSEC(n) ((n) *USEC_PER_MSEC)
#define PRODUCER 77
#define JOBS 3000u
#define ROUNDS 30u
/* Reads of this size also begin and end inside footers. */
#define CHUNK_BYTES 1300u

struct scene {
        struct cluster_fixture f;
        uint64_t first, second; /* the partitions */
        struct broker_client clients[CLUSTER_FIXTURE_NODES], admin;
        uint64_t n_sent, n_acked;
        usec_t longest_usec; /* of a write */

        struct sim_server *coordinator;
        uint64_t correlation, n_acked_before;
        unsigned n_torn; /* backups that have a write without the previous one */
};

/* ---- The cluster and the worker ---- */

static struct sim_server *leader(struct scene *x, uint64_t shard) {
        for (unsigned i = 0; !cluster_fixture_leader(&x->f, shard); i++) {
                ASSERT_LT(i, 30000);
                cluster_fixture_run(&x->f, MSEC(1));
        }
        return cluster_fixture_leader(&x->f, shard);
}

static struct broker_client *
reconnect(struct scene *x, struct broker_client *c, struct sim_server *s) {
        if (c->process)
                broker_client_end(c);
        x->f.address = (struct address){ .host = s->name, .port = SIM_SERVER_PORT };
        broker_client_connect(c, &x->f.wire);
        return c;
}

static struct broker_client *client_of(struct scene *x, uint64_t shard) {
        struct sim_server *s = leader(x, shard);
        struct broker_client *c = x->clients + s->number - 1;

        return c->process && !c->has_ended ? c : reconnect(x, c, s);
}

static const struct state *metadata(struct scene *x) {
        return broker_metadata_state(leader(x, SHARD_METADATA)->broker);
}

static uint64_t shard_of(struct scene *x, uint64_t id) {
        return state_topic_partition(metadata(x), id)->shard;
}

static struct broker_reply *call(struct broker_client *c, uint16_t type, const void *message) {
        struct broker_reply *r =
                broker_client_wait(c, broker_client_send(c, type, message, NULL, 0, NULL, 0));

        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        return r;
}

/* Tries the worker's next write once. */
static void work(struct scene *x) {
        const bool sends = x->n_sent == x->n_acked;
        struct broker_client *c = client_of(x, shard_of(x, sends ? x->second : x->first));
        const usec_t begun_usec = sim_world_now(x->f.world);
        const enum drmq_error error =
                sends ? broker_client_try(c,
                                          x->second,
                                          broker_batch(PRODUCER, 0, (int32_t) x->n_sent, 1, 10),
                                          NULL)
                      : broker_client_commit(c, "workers", x->first, x->n_sent);

        x->longest_usec = MAX(x->longest_usec, sim_world_now(x->f.world) - begun_usec);
        ASSERT_TRUE(error == DRMQ_ERROR_NONE || drmq_error_is_retriable(error));
        if (error != DRMQ_ERROR_NONE)
                cluster_fixture_run(&x->f, MSEC(10));
        else if (sends)
                x->n_sent++;
        else
                x->n_acked++;
}

static void finish_jobs(struct scene *x, unsigned n) {
        for (const uint64_t goal = x->n_acked + n; x->n_acked < goal;)
                work(x);
}

/* The new shard gets one replica, so most backups have parts on two nodes. */
static void begin_split(struct scene *x) {
        Drmq__Proto__SplitRequest q = DRMQ__PROTO__SPLIT_REQUEST__INIT;

        q.shard = SHARD_FIRST;
        q.partition_id = &x->second;
        q.n_partition_id = q.replicas = 1;
        broker_reply_free(call(client_of(x, SHARD_METADATA), FRAME_SPLIT, &q));
}

static void move_leader(struct scene *x, uint64_t shard) {
        struct sim_server *s = leader(x, shard);

        ASSERT_OK(shard_transfer(broker_find_shard(s->broker, shard),
                                 s->number % CLUSTER_FIXTURE_NODES + 1));
        broker_settle(s->broker);
}

/* Both partitions are on one shard. */
static void begin_unsplit(struct scene *x) {
        Drmq__Proto__BalanceChangeRequest pause = DRMQ__PROTO__BALANCE_CHANGE_REQUEST__INIT;

        *x = (struct scene){};
        cluster_fixture_init(&x->f, 1);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                sim_server_wipe(x->f.servers + i, MSEC(1));
        cluster_fixture_run(&x->f, MSEC(3000));
        pause.change = DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_PAUSE;
        broker_reply_free(call(client_of(x, SHARD_METADATA), FRAME_BALANCE_CHANGE, &pause));
        x->first = broker_client_topic(client_of(x, SHARD_METADATA), "jobs", 2);
        x->second = x->first + 1;
        broker_client_produce(client_of(x, SHARD_FIRST), x->first, JOBS, /* value_bytes= */ 0);
        finish_jobs(x, 3);
}

/* The partitions are on two shards, which have different leaders. */
static void begin(struct scene *x) {
        begin_unsplit(x);
        begin_split(x);
        for (unsigned i = 0; metadata(x)->cluster.splits.n_nodes > 0; i++) {
                ASSERT_LT(i, 900);
                cluster_fixture_run(&x->f, MSEC(100));
        }
        ASSERT_TRUE(shard_of(x, x->second) != SHARD_FIRST);
        if (leader(x, shard_of(x, x->second)) == leader(x, SHARD_FIRST))
                move_leader(x, SHARD_FIRST);
        cluster_fixture_run(&x->f, MSEC(500));
        finish_jobs(x, 3);
        x->longest_usec = 0;
}

static void end(struct scene *x) {
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                if (x->clients[i].process)
                        broker_client_end(x->clients + i);
        broker_client_end(&x->admin);
        cluster_fixture_done(&x->f);
}

/* ---- Backups ---- */

static void download(struct scene *x, Drmq__Proto__SnapshotReadRequest *q, struct byte_writer *w) {
        for (size_t n = q->max_bytes; n == q->max_bytes;) {
                _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

                q->position = w->size;
                r = call(&x->admin, FRAME_SNAPSHOT_READ, q);
                n = r->frame.body.size;
                if (n > 0)
                        byte_writer_bytes(w, r->frame.body.data, n);
        }
}

static void
replay(struct io *io, const char *dir, const struct manifest_shard *s, struct state *state) {
        _cleanup_(checkpoint_done) struct checkpoint c = {};
        _cleanup_(walk_freep) struct walk *walk = NULL;
        struct entry e;

        if (checkpoint_load(io, dir, s->shard, &c, /* ret_n_bad= */ NULL) > 0) {
                ASSERT_OK(state_decode(state, c.body, c.body_bytes));
                state->index = c.index;
                state->term = c.term;
                state->time_ms = c.append_time_ms;
        }
        if (state->index < s->last_index)
                ASSERT_OK(walk_new(io, dir, s->shard, state->index + 1, &walk));
        while (walk && walk_next(walk, &e) > 0)
                ASSERT_OK(state_apply(state, &e));
        ASSERT_EQ(state->index, s->last_index);
}

/* Raises the two counts to those in the part, and deletes it. */
static void
restore_part(struct scene *x, char *name, uint64_t node_id, uint64_t *n_sent, uint64_t *n_acked) {
        Drmq__Proto__SnapshotReadRequest q = DRMQ__PROTO__SNAPSHOT_READ_REQUEST__INIT;
        Drmq__Proto__SnapshotDeleteRequest deletion = DRMQ__PROTO__SNAPSHOT_DELETE_REQUEST__INIT;
        _cleanup_(byte_writer_done) struct byte_writer text = {};
        _cleanup_(manifest_freep) struct manifest *m = NULL;
        struct sim_disk *disk;
        char dir[32];

        q.name = deletion.name = name;
        q.node_id = deletion.node_id = node_id;
        q.max_bytes = CHUNK_BYTES;
        download(x, &q, &text);
        ASSERT_OK(manifest_parse(text.data, text.size, &m, /* reterr_line= */ NULL));
        ASSERT_OK(sim_disk_new(1, &disk));
        for (const struct manifest_shard *s = m->shards; s < m->shards + m->n_shards; s++) {
                _cleanup_(state_freep) struct state *state = NULL;
                struct io *io = sim_disk_io(disk);
                uint64_t n;

                (void) snprintf(dir, sizeof(dir), "shard-%" PRIu64, s->shard);
                ASSERT_OK(io_mkdir(io, dir));
                for (const struct manifest_file *f = m->files; f < m->files + m->n_files; f++) {
                        _cleanup_(byte_writer_done) struct byte_writer w = {};
                        _cleanup_(io_file_unrefp) struct io_file *file = NULL;

                        if (f->shard != s->shard)
                                continue;
                        q.file = (uint32_t) (f - m->files) + 1;
                        download(x, &q, &w);
                        ASSERT_EQ(w.size, f->n_bytes);
                        ASSERT_OK(io_open(io, f->path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file));
                        ASSERT_OK(io_pwrite(file, w.data, w.size, /* pos= */ 0));
                        if (f->kind == MANIFEST_SEGMENT)
                                ASSERT_OK(segment_closed_bytes(io, dir, s->shard, f->index, &n));
                }
                ASSERT_OK(state_new(&state));
                replay(io, dir, s, state);
                if (state_partition(state, x->second))
                        *n_sent = MAX(*n_sent, state_partition(state, x->second)->next_offset);
                if (state_position(state, "workers", x->first, &n))
                        *n_acked = MAX(*n_acked, n);
        }
        sim_disk_free(disk);
        broker_reply_free(call(&x->admin, FRAME_SNAPSHOT_DELETE, &deletion));
}

static void ask(struct scene *x, struct sim_server *coordinator) {
        const Drmq__Proto__BackupRequest q = DRMQ__PROTO__BACKUP_REQUEST__INIT;

        x->coordinator = coordinator;
        reconnect(x, &x->admin, coordinator);
        x->n_acked_before = x->n_acked;
        x->correlation = broker_client_send(&x->admin, FRAME_BACKUP, &q, NULL, 0, NULL, 0);
}

static struct broker_reply *work_until_response(struct scene *x) {
        struct broker_reply *r;

        while (!(r = broker_client_take(&x->admin, x->correlation)))
                work(x);
        return r;
}

static void check(struct scene *x, const struct broker_reply *r) {
        _cleanup_(message_freep) Drmq__Proto__BackupResponse *m =
                broker_reply_message(r, FRAME_BACKUP);
        uint64_t n_sent = 0, n_acked = 0;

        for (size_t i = 0; i < m->n_node_id; i++)
                restore_part(x, m->name, m->node_id[i], &n_sent, &n_acked);
        ASSERT_GE(n_acked, x->n_acked_before);
        x->n_torn += n_acked > n_sent || n_sent > n_acked + 1;
        ASSERT_TRUE(m->is_one_moment);
}

static enum drmq_error result(struct scene *x) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = work_until_response(x);

        if (broker_reply_error(r) == DRMQ_ERROR_NONE)
                check(x, r);
        return broker_reply_error(r);
}

/* Repeats the request as a client does. */
static void back_up(struct scene *x, struct sim_server *coordinator) {
        ask(x, coordinator);
        for (unsigned i = 0; result(x) != DRMQ_ERROR_NONE; i++) {
                ASSERT_LT(i, 50);
                finish_jobs(x, 3);
                ask(x, coordinator);
        }
}

static void back_up_from_each_node(struct scene *x) {
        for (unsigned i = 0; i < ROUNDS; i++)
                back_up(x, x->f.servers + i % CLUSTER_FIXTURE_NODES);
}

static bool is_held(struct scene *x, uint64_t shard) {
        return broker_find_shard(leader(x, shard)->broker, shard)->is_held;
}

/* The coordinator leads neither of the worker's shards. */
static void ask_until_held(struct scene *x) {
        const uint64_t other = shard_of(x, x->second);
        const usec_t until = sim_world_now(x->f.world) + MSEC(1000);
        struct sim_server *s = x->f.servers;

        while (s == leader(x, SHARD_FIRST) || s == leader(x, other))
                s++;
        ask(x, s);
        while (!is_held(x, SHARD_FIRST) || !is_held(x, other))
                ASSERT_TRUE(sim_world_step(x->f.world, until));
}

static void end_with_a_good_backup(struct scene *x) {
        back_up(x, leader(x, SHARD_FIRST));
        ASSERT_EQ(x->n_torn, 0);
        end(x);
}

TEST(a_backup_has_no_acknowledgement_without_its_send) {
        struct scene x;

        begin(&x);
        back_up_from_each_node(&x);
        end_with_a_good_backup(&x);
}

TEST(the_worker_notices_a_leader_that_does_not_hold) {
        struct scene x;

        begin(&x);
        ASSERT_OK(bug_plant("backup-no-hold"));
        back_up_from_each_node(&x);
        ASSERT_GT(x.n_torn, 0);
        end(&x);
}

TEST(writers_do_not_wait_for_the_files_of_a_backup) {
        struct scene x;

        begin(&x);
        /* The slow lane also zeroes space for the log. The segment that follows a split starts with
         * only enough for about 500 jobs, so let it grow first. */
        finish_jobs(&x, 500);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                x.f.servers[i].speed.background_min = x.f.servers[i].speed.background_max =
                        MSEC(1000);
                sim_process_set_speed(x.f.servers[i].process, &x.f.servers[i].speed);
        }
        back_up(&x, x.f.servers);
        ASSERT_LT(x.longest_usec, MSEC(100));
        end_with_a_good_backup(&x);
}

TEST(backups_during_a_split_show_one_moment) {
        struct scene x;

        begin_unsplit(&x);
        begin_split(&x);
        for (unsigned i = 0; metadata(&x)->cluster.splits.n_nodes > 0; i++) {
                ASSERT_LT(i, 200);
                back_up(&x, x.f.servers + i % CLUSTER_FIXTURE_NODES);
                /* Later stages mostly wait for timers. */
                if (shard_of(&x, x.second) != SHARD_FIRST)
                        cluster_fixture_run(&x.f, MSEC(1000));
        }
        ASSERT_TRUE(shard_of(&x, x.second) != SHARD_FIRST);
        end_with_a_good_backup(&x);
}

TEST(a_new_leader_does_not_hold_so_the_attempt_fails) {
        struct scene x;

        begin(&x);
        ask_until_held(&x);
        sim_server_pause(x.coordinator, MSEC(100));
        move_leader(&x, SHARD_FIRST);
        ASSERT_EQ(result(&x), DRMQ_ERROR_BUSY);
        end_with_a_good_backup(&x);
}

TEST(a_hold_that_lapses_fails_the_attempt_and_the_next_one_gets_longer) {
        struct scene x;

        begin(&x);
        for (enum drmq_error expected = DRMQ_ERROR_BUSY;; expected = DRMQ_ERROR_NONE) {
                ask_until_held(&x);
                sim_server_pause(x.coordinator, MSEC(300));
                ASSERT_EQ(result(&x), expected);
                if (expected == DRMQ_ERROR_NONE)
                        break;
        }
        end_with_a_good_backup(&x);
}

/* The coordinator's own clock says that all was in time. */
TEST(a_hold_that_lapses_on_one_leader_fails_the_attempt) {
        struct scene x;

        begin(&x);
        ask_until_held(&x);
        backup_pauses_end(leader(&x, SHARD_FIRST)->broker->snapshots);
        ASSERT_EQ(result(&x), DRMQ_ERROR_BUSY);
        end_with_a_good_backup(&x);
}

TEST(writers_resume_when_the_coordinator_has_died) {
        struct scene x;

        begin(&x);
        ask_until_held(&x);
        sim_server_end(x.coordinator, /* power_cut= */ true, MSEC(3600000));
        finish_jobs(&x, 3);
        ASSERT_LT(x.longest_usec, MSEC(250));
        end_with_a_good_backup(&x);
}

TEST(a_part_survives_later_writes_and_a_power_cut) {
        struct broker_reply *r;
        struct scene x;

        begin(&x);
        ask(&x, x.f.servers);
        r = work_until_response(&x);
        finish_jobs(&x, 20);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                sim_server_end(x.f.servers + i, /* power_cut= */ true, MSEC(10));
        cluster_fixture_run(&x.f, MSEC(5000));
        finish_jobs(&x, 20);
        reconnect(&x, &x.admin, x.coordinator);
        check(&x, r);
        broker_reply_free(r);
        end_with_a_good_backup(&x);
}

TEST(the_end_of_another_attempt_does_not_release_a_hold) {
        const Drmq__Proto__BackupRequest q = DRMQ__PROTO__BACKUP_REQUEST__INIT;
        struct broker_client *c;
        struct scene x;

        begin(&x);
        c = client_of(&x, SHARD_FIRST);
        ask_until_held(&x);
        sim_server_pause(x.coordinator, MSEC(150));
        /* It has to wait for the stopped node, so it is cancelled when its client leaves. */
        broker_client_send(c, FRAME_BACKUP, &q, NULL, 0, NULL, 0);
        cluster_fixture_run(&x.f, MSEC(20));
        ASSERT_TRUE(leader(&x, SHARD_FIRST)->broker->snapshots->backup);
        broker_client_end(c);
        cluster_fixture_run(&x.f, MSEC(20));
        ASSERT_NULL(leader(&x, SHARD_FIRST)->broker->snapshots->backup);
        ASSERT_TRUE(is_held(&x, SHARD_FIRST));
        ASSERT_EQ(result(&x), DRMQ_ERROR_NONE);
        end_with_a_good_backup(&x);
}

TEST(a_backup_needs_no_room_for_new_segments) {
        struct broker_reply *r;
        struct scene x;

        begin(&x);
        for (struct sim_server *s = x.f.servers; s < x.f.servers + x.f.n_servers; s++) {
                s->has_disk_faults = s->had_disk_faults = true;
                sim_disk_set_capacity(s->disk,
                                      sim_disk_used_bytes(s->disk) + (UINT64_C(256) << 10));
        }
        ask(&x, x.f.servers);
        r = broker_client_wait(&x.admin, x.correlation);
        check(&x, r);
        broker_reply_free(r);
        ASSERT_EQ(x.n_torn, 0);
        end(&x);
}

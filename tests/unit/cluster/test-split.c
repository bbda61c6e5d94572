/* SPDX-License-Identifier: Apache-2.0 */
/* Splits of shards (drmqd/core/cluster/splitter.h), with real brokers in simulated time. */
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/bug.h"
#include "base/problems.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/ship-source.h"
#include "drmqd/core/shard/shard-child.h"
#include "log/store/store.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define PARTITIONS 4u
#define PARENT SHARD_FIRST
#define CHILD (PARENT + 1)
#define PRODUCER 77
#define RECORDS 5u
#define STEP_USEC (USEC_PER_MSEC / 4)

struct scene {
        struct cluster_fixture f;
        uint64_t id; /* of partition 0 */
        uint64_t first[PARTITIONS], next[PARTITIONS];
};

enum stage { PLANNED, FENCED, DIVIDED, CREATED, LED, PLACED, RELEASED, ENDED };

/* NOLINTBEGIN(bugprone-macro-parentheses): @s is declared */
#define FOREACH_SERVER(x, s)                                                                       \
        for (struct sim_server *s = (x)->f.servers; s < (x)->f.servers + (x)->f.n_servers; s++)
/* NOLINTEND(bugprone-macro-parentheses) */

static void run(struct scene *x, unsigned seconds) {
        cluster_fixture_run(&x->f, seconds * USEC_PER_SEC);
}

static struct sim_server *leader(struct scene *x, uint64_t shard) {
        for (unsigned i = 0; !cluster_fixture_leader(&x->f, shard); i++) {
                ASSERT_LT(i, 3000);
                cluster_fixture_run(&x->f, 10 * USEC_PER_MSEC);
        }
        return cluster_fixture_leader(&x->f, shard);
}

static struct sim_server *follower(struct scene *x, uint64_t shard) {
        return x->f.servers + leader(x, shard)->number % CLUSTER_FIXTURE_NODES;
}

static struct shard *replica(const struct sim_server *s, uint64_t shard) {
        return s->broker ? broker_find_shard(s->broker, shard) : NULL;
}

static const struct state *metadata(struct scene *x) {
        return broker_metadata_state(leader(x, SHARD_METADATA)->broker);
}

static uint64_t shard_of(struct scene *x, uint64_t id) {
        return state_topic_partition(metadata(x), id)->shard;
}

static void connect_to(struct scene *x, uint64_t shard, struct broker_client *c) {
        x->f.address = (struct address){ .host = leader(x, shard)->name, .port = SIM_SERVER_PORT };
        broker_client_connect(c, &x->f.wire);
}

static enum drmq_error ask(struct scene *x, uint64_t shard, uint16_t type, const void *message) {
        _cleanup_(broker_client_end) struct broker_client c;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        connect_to(x, shard, &c);
        r = broker_client_wait(&c, broker_client_send(&c, type, message, NULL, 0, NULL, 0));
        return broker_reply_error(r);
}

static enum drmq_error split(struct scene *x, uint64_t shard, unsigned first, unsigned n) {
        Drmq__Proto__SplitRequest q = DRMQ__PROTO__SPLIT_REQUEST__INIT;
        uint64_t ids[PARTITIONS];

        q.shard = shard;
        q.cancel = n == 0;
        q.partition_id = ids;
        for (; q.n_partition_id < n; q.n_partition_id++)
                ids[q.n_partition_id] = x->id + first + q.n_partition_id;
        return ask(x, SHARD_METADATA, FRAME_SPLIT, &q);
}

static struct slice batch_at(uint64_t offset) {
        return broker_batch(PRODUCER, 0, (int32_t) offset, RECORDS, 1000);
}

static void produce(struct scene *x, unsigned i, unsigned n_batches) {
        _cleanup_(broker_client_end) struct broker_client c;

        connect_to(x, shard_of(x, x->id + i), &c);
        for (uint64_t offset; n_batches > 0; n_batches--, x->next[i] += RECORDS) {
                ASSERT_EQ(broker_client_try(&c, x->id + i, batch_at(x->next[i]), &offset), 0);
                ASSERT_EQ(offset, x->next[i]);
        }
        ASSERT_EQ(broker_client_commit(&c, "group", x->id + i, x->next[i]), 0);
}

/* Each partition has messages in packs, and in the Raft log. */
static void begin_with(struct scene *x, unsigned n_nodes) {
        Drmq__Proto__BalanceChangeRequest pause = DRMQ__PROTO__BALANCE_CHANGE_REQUEST__INIT;
        struct broker_client c;

        *x = (struct scene){};
        cluster_fixture_init_many(&x->f, 1, n_nodes);
        FOREACH_SERVER(x, s) {
                s->config.segment_bytes = UINT64_C(1) << 20;
                s->config.reserve_bytes = UINT64_C(1) << 20;
                sim_server_wipe(s, USEC_PER_MSEC);
        }
        run(x, 3);
        pause.change = DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_PAUSE;
        ASSERT_EQ(ask(x, SHARD_METADATA, FRAME_BALANCE_CHANGE, &pause), 0);
        connect_to(x, SHARD_METADATA, &c);
        x->id = broker_client_topic(&c, "topic", PARTITIONS);
        broker_client_end(&c);
        for (unsigned i = 0; i < 3 * PARTITIONS; i++)
                produce(x, i % PARTITIONS, 6);
}

static void begin(struct scene *x) {
        begin_with(x, CLUSTER_FIXTURE_NODES);
}

static enum stage stage_on(const struct sim_server *s) {
        const struct shard *parent = replica(s, PARENT), *child = replica(s, CHILD);
        const struct cluster *c = parent ? broker_cluster(s->broker) : NULL;

        if (!parent)
                return PLANNED;
        if (parent->state->moved.n_forwards == 0)
                return parent->fenced ? FENCED : PLANNED;
        if (!cluster_shard(c, CHILD))
                return !child ? DIVIDED : shard_is_writable(child) ? LED : CREATED;
        return parent->state->moved.seed ? PLACED : split_of_parent(c, PARENT) ? RELEASED : ENDED;
}

/* Runs until the first node has reached the stage. */
static void run_to(struct scene *x, enum stage stage) {
        for (usec_t usec = 0;; usec += STEP_USEC) {
                ASSERT_LT(usec, 60 * USEC_PER_SEC);
                FOREACH_SERVER(x, s)
                if (stage_on(s) >= stage)
                        return;
                cluster_fixture_run(&x->f, STEP_USEC);
        }
}

static void await_end(struct scene *x) {
        for (unsigned i = 0; metadata(x)->cluster.splits.n_nodes > 0; i++) {
                ASSERT_LT(i, 9000);
                cluster_fixture_run(&x->f, 10 * USEC_PER_MSEC);
        }
}

/* Begins to split off partitions 2 and 3, and adds a tail to their log while the replicas prepare. */
static void begin_split(struct scene *x) {
        ASSERT_EQ(split(x, PARENT, 2, 2), 0);
        produce(x, 3, 1);
}

static bool has_foreign_rows(const struct shard *s) {
        const struct store *store = shard_log_store(s->log);

        for (size_t i = 0; i < store->n_packs; i++)
                for (size_t k = 0; k < store->packs[i]->n_extents; k++)
                        if (!state_partition(s->state, store->packs[i]->extents[k].partition_id))
                                return true;
        return false;
}

/* Counts records, because a gap in the store is served as an empty batch. */
static uint64_t count_records(struct broker_client *c, uint64_t id, uint64_t offset) {
        for (uint64_t n = 0;;) {
                _cleanup_(broker_reply_freep) struct broker_reply *r =
                        broker_client_wait(c, broker_client_send_fetch(c, id, offset, 0, 1 << 20));
                const struct fetch_slice *row = (const void *) r->frame.table.data;
                const uint64_t n_offsets = broker_reply_count(r, id, offset);

                if (n_offsets == 0)
                        return n;
                offset += n_offsets;
                for (size_t pos = 0; pos < r->frame.body.size;
                     pos += le32_get(row->batch_bytes), row++) {
                        struct batch_view v;

                        ASSERT_OK(batch_view_init(
                                r->frame.body.data + pos, le32_get(row->batch_bytes), &v));
                        n += (uint64_t) v.n_records;
                }
        }
}

static void check_partition(struct scene *x, unsigned i) {
        const uint64_t id = x->id + i, shard = shard_of(x, id);
        _cleanup_(broker_client_end) struct broker_client c;
        uint64_t offset;

        connect_to(x, shard, &c);
        ASSERT_TRUE(broker_client_position(&c, "group", id, &offset));
        ASSERT_EQ(offset, x->next[i]);
        ASSERT_EQ(broker_client_try(&c, id, batch_at(x->next[i] - RECORDS), &offset),
                  DRMQ_ERROR_DUPLICATE);
        ASSERT_EQ(offset, x->next[i] - RECORDS); /* a retry is still a duplicate */
        produce(x, i, 1);
        run(x, 1);

        FOREACH_SERVER(x, s) {
                _cleanup_(broker_client_end) struct broker_client reader;

                x->f.address.host = replica(s, shard) ? s->name : leader(x, shard)->name;
                broker_client_connect(&reader, &x->f.wire);
                ASSERT_EQ(count_records(&reader, id, x->first[i]), x->next[i] - x->first[i]);
        }
}

/* Every replica has all messages of its own partitions, and none of the others. */
static void check(struct scene *x) {
        await_end(x);
        run(x, 15);
        for (unsigned i = 0; i < PARTITIONS; i++)
                check_partition(x, i);
        FOREACH_SERVER(x, s)
        for (size_t i = 1; s->broker && i < s->broker->n_shards; i++) {
                const struct shard *r = s->broker->shards[i];

                ASSERT_NULL(r->state->moved.seed);
                ASSERT_FALSE(has_foreign_rows(r) || shard_is_damaged(r));
                ASSERT_EQ(raft_leader(r->raft), leader(x, r->number)->number);
        }
        ASSERT_NULL(x->f.verdict.checker);
}

static void finish(struct scene *x) {
        check(x);
        ASSERT_EQ(shard_of(x, x->id + 1), PARENT);
        ASSERT_EQ(shard_of(x, x->id + 2), CHILD);
        cluster_fixture_done(&x->f);
}

static void split_plainly(void) {
        const struct sim_server *first;
        struct broker_client c;
        struct scene x;
        usec_t usec;

        begin(&x);
        first = leader(&x, PARENT);
        begin_split(&x);
        connect_to(&x, PARENT, &c);
        for (usec = sim_world_now(x.f.world); stage_on(first) < LED;) {
                const enum drmq_error code =
                        broker_client_try(&c, x.id + 2, batch_at(x.next[2]), NULL);

                if (code == DRMQ_ERROR_NOT_LEADER)
                        continue;
                ASSERT_EQ(code, 0);
                ASSERT_LT(sim_world_now(x.f.world) - usec, USEC_PER_SEC / 2);
                usec = sim_world_now(x.f.world);
                x.next[2] += RECORDS;
        }
        ASSERT_LT(sim_world_now(x.f.world) - usec, USEC_PER_SEC / 2);
        ASSERT_TRUE(leader(&x, CHILD) == first);
        ASSERT_GT(raft_term(replica(first, CHILD)->raft),
                  raft_term(replica(first, PARENT)->raft) + 100);

        /* The same connection now reaches the child. */
        ASSERT_EQ(broker_client_try(&c, x.id + 2, batch_at(x.next[2]), NULL), 0);
        x.next[2] += RECORDS;
        ASSERT_EQ(broker_client_commit(&c, "group", x.id + 2, x.next[2]), 0);
        broker_client_end(&c);

        await_end(&x);
        ASSERT_FALSE(has_foreign_rows(replica(first, CHILD)));
        finish(&x);
}

TEST(partitions_move_after_a_short_pause) {
        split_plainly();
}

TEST(a_relayed_request_does_not_wait_for_a_leader_that_has_failed_and_was_replaced) {
        struct broker_produce parts[2];
        struct sim_server *victim;
        struct broker_client c;
        uint64_t correlation;
        struct scene x;

        begin(&x);
        begin_split(&x);
        await_end(&x);
        if (leader(&x, CHILD) == leader(&x, PARENT))
                ASSERT_OK(shard_transfer(replica(leader(&x, CHILD), CHILD),
                                         follower(&x, PARENT)->number));
        run(&x, 1);
        victim = leader(&x, CHILD);
        connect_to(&x, PARENT, &c);
        sim_server_pause(victim, 60 * USEC_PER_SEC);
        for (unsigned i = 0; i < 2; i++)
                parts[i] = (struct broker_produce){ x.id + 3 * i, batch_at(x.next[3 * i]) };
        correlation = broker_client_send_produce(&c, parts, 2, /* atomic= */ false);
        broker_reply_free(broker_client_wait(&c, correlation));
        ASSERT_TRUE(peers_is_up(leader(&x, PARENT)->broker->peers, victim->number));
        broker_client_end(&c);
        cluster_fixture_done(&x.f);
}

TEST(a_backup_of_the_cluster_holds_back_the_division) {
        struct scene x;

        begin(&x);
        FOREACH_SERVER(&x, s)
        s->broker->is_paused_for_backup = true;
        begin_split(&x);
        run(&x, 10);
        ASSERT_EQ(replica(leader(&x, PARENT), PARENT)->state->moved.split_id, 0);
        FOREACH_SERVER(&x, s)
        s->broker->is_paused_for_backup = false;
        finish(&x);
}

TEST(a_split_survives_the_loss_of_a_leader_or_of_all_power_at_each_stage, .timeout_sec = 300) {
        for (enum stage stage = PLANNED; stage < ENDED; stage++)
                for (unsigned fault = 0; fault < 2; fault++) {
                        const struct sim_server *victim;
                        struct scene x;

                        begin(&x);
                        victim = leader(&x, stage == LED ? SHARD_METADATA : PARENT);
                        begin_split(&x);
                        run_to(&x, stage);
                        FOREACH_SERVER(&x, s)
                        if (fault == 1 || s == victim)
                                sim_server_end(s, /* power_cut= */ true, 5 * USEC_PER_SEC);
                        finish(&x);
                }
}

TEST(a_crash_or_a_full_disk_at_any_write_of_the_child_is_recovered, .timeout_sec = 300) {
        const unsigned ops = SIM_DISK_WRITE | SIM_DISK_SYNC | SIM_DISK_RENAME | SIM_DISK_LINK |
                             SIM_DISK_SYNC_DIR;
        bool has_hit = true;

        for (uint64_t n = 1; has_hit; n += 3) {
                struct sim_server *a, *b;
                struct scene x;

                begin(&x);
                a = leader(&x, PARENT);
                b = follower(&x, PARENT);
                begin_split(&x);
                sim_disk_crash_in(a->disk, ops, "incoming/shard-2", n);
                sim_disk_fail(b->disk, SIM_DISK_WRITE, "incoming/shard-2", n, ENOSPC);
                run_to(&x, RELEASED);
                has_hit = !sim_disk_will_crash(a->disk);
                ASSERT_TRUE(has_hit || n > 10);
                sim_disk_crash_at(a->disk, 0);
                (void) sim_disk_fail_clear(b->disk);
                finish(&x);
        }
}

static void split_without_a_replica(void) {
        struct sim_server *absent;
        struct scene x;

        begin(&x);
        absent = follower(&x, PARENT);
        sim_server_end(absent, /* power_cut= */ false, USEC_PER_DAY);
        run(&x, 5);
        begin_split(&x);
        await_end(&x);
        ASSERT_EQ(split(&x, CHILD, 3, 1), 0);
        await_end(&x);
        run(&x, 5);
        sim_server_start(absent);
        for (unsigned i = 0; !replica(absent, CHILD); i++) {
                ASSERT_LT(i, 100000);
                cluster_fixture_run(&x.f, STEP_USEC);
        }
        ASSERT_FALSE(shard_is_alone(replica(absent, CHILD)));
        finish(&x);
}

TEST(a_replica_that_misses_two_splits_catches_up) {
        split_without_a_replica();
}

struct opening {
        bool is_pending;
        enum drmq_error error;
};

static void on_opened(_unused_ void *userdata, void *ask, const struct ship_answer *a) {
        *(struct opening *) ask = (struct opening){ .error = a->error };
}

static void on_source_event(_unused_ void *userdata) {}

/* The receiver would have the seed, but possibly not the messages that belong to it. */
TEST(a_transfer_that_ends_before_the_release_gets_no_store_from_after_it) {
        Drmq__Proto__CatchUpOpenRequest q = DRMQ__PROTO__CATCH_UP_OPEN_REQUEST__INIT;
        struct ship_source *source;
        struct opening opening = {};
        struct shard *parent;
        struct scene x;

        begin(&x);
        parent = replica(leader(&x, PARENT), PARENT);
        q.term = raft_term(parent->raft);
        ASSERT_OK(ship_source_new(parent->io, 0, on_opened, on_source_event, nullptr, &source));
        begin_split(&x);
        run_to(&x, DIVIDED);
        for (unsigned i = 0; !moved_to(parent->state, x.id + 2) || parent->state->moved.seed; i++) {
                ASSERT_LT(i, 10000000);
                if (!opening.is_pending) {
                        opening.is_pending = true;
                        ship_source_open(source, parent, /* node_id= */ 99, &q, &opening);
                }
                sim_world_step(x.f.world, USEC_INFINITY);
        }
        ASSERT_TRUE(opening.is_pending);
        run(&x, 1);
        ASSERT_FALSE(opening.is_pending);
        ASSERT_TRUE(drmq_error_is_retriable(opening.error));
        ship_source_free(source);
        finish(&x);
}

/* That is the state of a replica which has got the store of a restarted leader, and none of its entries yet. */
TEST(a_replica_creates_no_child_before_it_has_applied_an_entry_of_its_term) {
        struct shard *parent;
        struct scene x;

        begin(&x);
        parent = replica(follower(&x, PARENT), PARENT);
        begin_split(&x);
        run_to(&x, CREATED);
        while (!parent->state->moved.seed)
                ASSERT_TRUE(sim_world_step(x.f.world, USEC_INFINITY));
        ASSERT_TRUE(shard_may_create_child(parent));
        parent->state->term--;
        ASSERT_FALSE(shard_may_create_child(parent));
        parent->state->term++;
        finish(&x);
}

TEST(parent_and_child_are_split_again_until_they_are_empty) {
        struct scene x;

        begin(&x);
        begin_split(&x);
        ASSERT_EQ(split(&x, PARENT, 0, 1), DRMQ_ERROR_BUSY);
        await_end(&x);
        ASSERT_EQ(split(&x, PARENT, 2, 1), DRMQ_ERROR_INVALID_ARGUMENT);
        ASSERT_EQ(split(&x, PARENT, 0, 2), 0);
        ASSERT_EQ(split(&x, CHILD, 3, 1), 0);
        check(&x);
        ASSERT_EQ(shard_of(&x, x.id), CHILD + 1);
        ASSERT_EQ(shard_of(&x, x.id + 3), CHILD + 2);
        FOREACH_SERVER(&x, s)
        sim_server_end(s, /* power_cut= */ true, USEC_PER_SEC);
        check(&x);
        cluster_fixture_done(&x.f);
}

/* No pack is rewritten here, so the child keeps those that name its parent. */
TEST(inherited_packs_are_copied_to_a_new_disk) {
        struct scene x;

        begin(&x);
        ASSERT_EQ(split(&x, PARENT, 0, PARTITIONS), 0);
        await_end(&x);
        sim_server_wipe(follower(&x, CHILD), USEC_PER_SEC);
        run(&x, 30);
        FOREACH_SERVER(&x, s)
        ASSERT_NOT_NULL(replica(s, CHILD));
        check(&x);
        cluster_fixture_done(&x.f);
}

static bool has_problem(const struct sim_server *s, enum problem_id id) {
        _cleanup_(problem_list_done) struct problem_list l = {};
        bool is_found = false;

        broker_list_problems(s->broker, &l);
        for (size_t i = 0; i < l.n; i++)
                is_found |= streq(l.all[i].type.code, problem_types[id].code);
        return is_found;
}

static void split_without_syncs(void) {
        struct scene x;

        begin(&x);
        FOREACH_SERVER(&x, s) {
                s->config.sync_usec = 10 * USEC_PER_SEC;
                broker_reconfigure(s->broker, &s->config);
        }
        ASSERT_EQ(split(&x, PARENT, 2, 2), 0);
        run_to(&x, CREATED);
        FOREACH_SERVER(&x, s) {
                const struct shard *parent = replica(s, PARENT);

                if (replica(s, CHILD))
                        ASSERT_GE(shard_log_durable_index(parent->log),
                                  parent->state->moved.seed->index);
                sim_server_end(s, /* power_cut= */ true, USEC_PER_SEC);
        }
        finish(&x);
}

TEST(a_child_is_not_created_before_the_parent_has_synced_the_division) {
        split_without_syncs();
}

static void fill_disk(struct sim_server *s) {
        sim_disk_set_capacity(s->disk,
                              sim_disk_used_bytes(s->disk) + s->config.reserve_bytes + 4096);
}

static void split_on_a_full_disk(void) {
        struct sim_server *full;
        struct scene x;

        begin(&x);
        full = follower(&x, PARENT);
        fill_disk(full);
        ASSERT_EQ(split(&x, PARENT, 2, 2), 0);
        run(&x, 10);
        ASSERT_EQ(stage_on(full), PLANNED);
        ASSERT_EQ(splitter_local_obstacle(full->broker->splitter, PARENT),
                  SPLIT_OBSTACLE_DISK_FULL);

        ASSERT_EQ(split(&x, PARENT, 0, 0), 0);
        await_end(&x);
        ASSERT_NULL(cluster_shard(&metadata(&x)->cluster, CHILD));
        ASSERT_EQ(split(&x, PARENT, 0, 0), DRMQ_ERROR_INVALID_ARGUMENT);

        ASSERT_EQ(split(&x, PARENT, 2, 2), 0);
        sim_disk_set_capacity(full->disk, UINT64_C(1) << 40);
        finish(&x);
}

TEST(a_full_disk_postpones_a_split_which_can_be_cancelled) {
        split_on_a_full_disk();
}

/* The parts differ in size, so one cleaner would run ahead of the other. */
static void split_within_bounds(void) {
        uint64_t before[CLUSTER_FIXTURE_NODES];
        struct scene x;

        begin(&x);
        for (unsigned i = 0; i < 80 * PARTITIONS; i++)
                produce(&x, i % PARTITIONS, 10);
        ASSERT_EQ(split(&x, PARENT, 2, 1), 0);
        run_to(&x, FENCED);
        FOREACH_SERVER(&x, s)
        before[s - x.f.servers] = sim_disk_used_bytes(s->disk);

        for (unsigned i = 0; metadata(&x)->cluster.splits.n_nodes > 0; i++) {
                ASSERT_LT(i, 100000);
                cluster_fixture_run(&x.f, STEP_USEC);
                FOREACH_SERVER(&x, s)
                ASSERT_LE(sim_disk_used_bytes(s->disk),
                          before[s - x.f.servers] + splitter_reserve_bytes(s->broker) / 2);
        }
        finish(&x);
}

TEST(a_split_takes_no_more_space_than_it_has_reserved) {
        split_within_bounds();
}

/* The new replica's node is down, so the change cannot finish. */
static void split_while_members_change(void) {
        Drmq__Proto__ShardChangeRequest q = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;
        struct split_progress progress;
        struct sim_server *absent;
        struct scene x;

        begin_with(&x, CLUSTER_FIXTURE_NODES + 1);
        q.shard = PARENT;
        q.replicas = CLUSTER_FIXTURE_NODES;
        ASSERT_EQ(ask(&x, SHARD_METADATA, FRAME_SHARD_CHANGE, &q), 0);
        run(&x, 15);
        for (absent = x.f.servers; replica(absent, PARENT); absent++)
                ASSERT_LT(absent->number, x.f.n_servers);
        sim_server_end(absent, /* power_cut= */ false, USEC_PER_DAY);
        run(&x, 5);
        q.replicas++;
        ASSERT_EQ(ask(&x, SHARD_METADATA, FRAME_SHARD_CHANGE, &q), 0);
        begin_split(&x);
        run(&x, 10);
        ASSERT_EQ(stage_on(leader(&x, PARENT)), PLANNED);
        split_progress(leader(&x, SHARD_METADATA)->broker,
                       split_of_parent(&metadata(&x)->cluster, PARENT),
                       &progress);
        ASSERT_EQ(progress.obstacle, SPLIT_OBSTACLE_MEMBERS);

        sim_server_start(absent);
        await_end(&x);
        ASSERT_EQ(cluster_shard(&metadata(&x)->cluster, CHILD)->n_nodes, q.replicas);
        finish(&x);
}

TEST(a_split_waits_for_a_membership_change) {
        split_while_members_change();
}

static void fail_children(struct scene *x) {
        FOREACH_SERVER(x, s) {
                (void) sim_disk_fail_clear(s->disk);
                sim_disk_fail(s->disk, SIM_DISK_WRITE, "incoming/shard-2", 1, ENOSPC);
        }
}

static void split_late(void) {
        struct shard *route;
        struct scene x;

        begin(&x);
        begin_split(&x);
        fail_children(&x);
        run_to(&x, DIVIDED);
        for (unsigned i = 0; i < 100; i++) {
                fail_children(&x);
                produce(&x, 0, 2);
                FOREACH_SERVER(&x, s)
                cleaner_request(replica(s, PARENT)->cleaner);
                cluster_fixture_run(&x.f, 100 * USEC_PER_MSEC);
        }
        ASSERT_EQ(stage_on(leader(&x, PARENT)), DIVIDED);
        ASSERT_EQ(broker_route(leader(&x, PARENT)->broker, x.id + 2, &route),
                  DRMQ_ERROR_NOT_LEADER);
        ASSERT_TRUE(has_problem(leader(&x, PARENT), PROBLEM_SPLIT_POSTPONED));
        ASSERT_TRUE(has_problem(leader(&x, PARENT), PROBLEM_NO_LEADER));
        FOREACH_SERVER(&x, s) {
                (void) sim_disk_fail_clear(s->disk);
                sim_server_end(s, /* power_cut= */ true, USEC_PER_SEC);
        }
        finish(&x);
}

TEST(the_parent_serves_and_keeps_the_messages_while_the_child_cannot_be_created) {
        split_late();
}

static struct cleaner_status
status_after(struct scene *x, const struct cleaner *c, unsigned seconds, bool fails_children) {
        struct cleaner_status status;

        for (unsigned i = 0; i < 10 * seconds; i++) {
                if (fails_children)
                        fail_children(x);
                cluster_fixture_run(&x->f, 100 * USEC_PER_MSEC);
        }
        cleaner_status(c, &status);
        return status;
}

TEST(a_request_to_clean_does_not_succeed_while_the_seed_holds_messages) {
        struct cleaner_status status;
        struct cleaner *c;
        struct scene x;

        begin(&x);
        begin_split(&x);
        fail_children(&x);
        run_to(&x, DIVIDED);
        c = replica(leader(&x, PARENT), PARENT)->cleaner;
        cleaner_request(c);
        status = status_after(&x, c, 50, /* fails_children= */ true);
        ASSERT_TRUE(status.awaits_split);
        ASSERT_FALSE(status.is_split_late);
        status = status_after(&x, c, 20, /* fails_children= */ true);
        ASSERT_FALSE(status.is_cleaning);
        ASSERT_TRUE(status.is_split_late);

        FOREACH_SERVER(&x, s)
        (void) sim_disk_fail_clear(s->disk);
        status = status_after(&x, c, 20, /* fails_children= */ false);
        ASSERT_FALSE(status.is_cleaning || status.awaits_split);
        ASSERT_EQ(status.error, 0);
        finish(&x);
}

static void split_without_a_cleaner(void) {
        struct sim_server *s;
        struct scene x;

        begin(&x);
        s = follower(&x, PARENT);
        begin_split(&x);
        run_to(&x, FENCED);
        shard_prepare_stop(replica(s, PARENT));
        run(&x, 290);
        ASSERT_NOT_NULL(split_of_parent(&metadata(&x)->cluster, PARENT));
        for (unsigned i = 0; !has_problem(s, PROBLEM_SPLIT_POSTPONED); i++) {
                ASSERT_LT(i, 100000);
                cluster_fixture_run(&x.f, STEP_USEC);
        }
        await_end(&x);
        sim_server_end(s, /* power_cut= */ false, USEC_PER_SEC);
        finish(&x);
}

TEST(a_follower_that_cannot_clean_is_reported_and_does_not_hold_up_the_others) {
        split_without_a_cleaner();
}

TEST(a_topic_is_deleted_at_each_stage) {
        for (enum stage stage = PLANNED; stage < ENDED; stage++) {
                struct broker_client c;
                struct scene x;

                begin(&x);
                connect_to(&x, SHARD_METADATA, &c);
                ASSERT_EQ(split(&x, PARENT, 2, 2), 0);
                run_to(&x, stage);
                ASSERT_EQ(broker_client_delete(&c, "topic"), 0);
                broker_client_end(&c);
                await_end(&x);
                run(&x, 5);
                FOREACH_SERVER(&x, s)
                for (size_t i = 1; i < s->broker->n_shards; i++) {
                        const struct shard *r = s->broker->shards[i];

                        ASSERT_EQ(r->state->partitions.n_nodes + r->state->positions.n_nodes, 0);
                        ASSERT_EQ(r->state->moved.n_forwards, 0);
                        ASSERT_EQ(shard_log_store(r->log)->n_packs, 0);
                }
                cluster_fixture_done(&x.f);
        }
}

TEST(a_node_is_removed_at_each_stage, .timeout_sec = 300) {
        Drmq__Proto__NodeChangeRequest q = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;

        q.change = DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE;
        for (enum stage stage = PLANNED; stage < ENDED; stage++) {
                struct sim_server *s;
                struct scene x;

                begin_with(&x, CLUSTER_FIXTURE_NODES + 1);
                s = leader(&x, PARENT);
                s->may_be_removed = true;
                q.node_id = s->number;
                begin_split(&x);
                run_to(&x, stage);
                ASSERT_EQ(ask(&x, SHARD_METADATA, FRAME_NODE_CHANGE, &q), 0);
                run(&x, 30);
                ASSERT_EQ(cluster_node(&metadata(&x)->cluster, s->number)->state, NODE_REMOVED);
                finish(&x);
        }
}

TEST(purged_messages_stay_purged_and_the_child_gets_its_own_replica_count) {
        Drmq__Proto__SplitRequest q = DRMQ__PROTO__SPLIT_REQUEST__INIT;
        Drmq__Proto__PurgeRequest purge = DRMQ__PROTO__PURGE_REQUEST__INIT;
        struct scene x;
        uint64_t id;

        begin(&x);
        id = x.id + 2;
        x.first[2] = 8 * RECORDS;
        purge.n_partition_id = purge.n_offset = q.n_partition_id = 1;
        purge.partition_id = q.partition_id = &id;
        purge.offset = x.first + 2;
        q.shard = PARENT;
        q.replicas = 1;
        ASSERT_EQ(ask(&x, PARENT, FRAME_PURGE, &purge), 0);
        ASSERT_EQ(ask(&x, SHARD_METADATA, FRAME_SPLIT, &q), 0);
        await_end(&x);
        run(&x, 5);
        ASSERT_EQ(raft_membership(replica(leader(&x, CHILD), CHILD)->raft)->n, 1);
        ASSERT_EQ(state_partition(replica(leader(&x, CHILD), CHILD)->state, id)->first_offset,
                  x.first[2]);
        finish(&x);
}

static void split_with_ties(void) {
        Drmq__Proto__TopicCreateRequest q = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics[] = { &topic };
        struct scene x;

        begin(&x);
        topic.name = (char *) "twin";
        topic.with = (char *) "topic";
        topic.partitions = PARTITIONS;
        q.topic = topics;
        q.n_topic = 1;
        /* The tie is newer than the plan. */
        ASSERT_EQ(split(&x, PARENT, 2, 2), 0);
        ASSERT_EQ(ask(&x, SHARD_METADATA, FRAME_TOPIC_CREATE, &q), 0);
        await_end(&x);
        for (unsigned i = 0; i < PARTITIONS; i++)
                ASSERT_EQ(state_topic(metadata(&x), "twin")->partitions[i]->shard,
                          shard_of(&x, x.id + i));
        finish(&x);
}

TEST(a_topic_stays_with_the_one_that_it_was_created_with) {
        split_with_ties();
}

#define MEMBER 5

/* Returns the id of the group. */
static uint64_t join(struct broker_client *c, uint64_t id, uint64_t offset) {
        Drmq__Proto__GroupJoinRequest q = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupJoinPartition p = DRMQ__PROTO__GROUP_JOIN_PARTITION__INIT, *list = &p;
        _cleanup_(message_freep) Drmq__Proto__GroupJoinResponse *m = NULL;
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;

        p.partition_id = id;
        p.offset = offset;
        q.group = (char *) "workers";
        q.member = MEMBER;
        q.window = RECORDS;
        q.partition = &list;
        q.n_partition = 1;
        r = broker_client_wait(c, broker_client_send(c, FRAME_GROUP_JOIN, &q, NULL, 0, NULL, 0));
        m = broker_reply_message(r, FRAME_GROUP_JOIN);
        ASSERT_NULL(m->partition[0]->error);
        return m->partition[0]->group_id;
}

static uint64_t poll_group(struct broker_client *c, uint64_t id, uint64_t group_id) {
        Drmq__Proto__GroupFetchRequest q = DRMQ__PROTO__GROUP_FETCH_REQUEST__INIT;
        const struct group_want want = { .partition_id = le64_of(id),
                                         .group_id = le64_of(group_id) };

        q.member = MEMBER;
        q.wait_ms = 5000;
        return broker_client_send(c, FRAME_GROUP_FETCH, &q, &want, sizeof(want), NULL, 0);
}

/* Clients do this if they learn that the parent has another leader before they learn of the split. */
TEST(a_member_that_abandons_a_fetch_and_joins_again_gets_its_messages) {
        for (unsigned variant = 0; variant < 3; variant++) {
                const bool is_early = variant == 1, has_detour = variant == 2;
                _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
                _cleanup_(message_freep) Drmq__Proto__GroupFetchResponse *m = NULL;
                struct broker_client c, relay;
                uint64_t group_id, poll;
                struct scene x;

                begin(&x);
                begin_split(&x);
                await_end(&x);
                connect_to(&x, CHILD, &c);
                group_id = join(&c, x.id + 2, x.next[2]);
                (void) poll_group(&c, x.id + 2, group_id);
                run(&x, 1);
                if (is_early) {
                        produce(&x, 2, 1);
                        run(&x, 1);
                }
                connect_to(&x, CHILD, &relay);
                if (has_detour)
                        (void) join(&relay, x.id + 2, 0);
                (void) join(&c, x.id + 2, 0);
                poll = poll_group(&c, x.id + 2, group_id);
                if (!is_early)
                        produce(&x, 2, 1);
                r = broker_client_wait(&c, poll);
                m = broker_reply_message(r, FRAME_GROUP_FETCH);
                ASSERT_EQ(m->n_delivery, 1);
                ASSERT_EQ(m->delivery[0]->first_offset, x.next[2] - RECORDS);
                ASSERT_EQ(m->delivery[0]->delivery, 1);
                broker_client_end(&c);
                broker_client_end(&relay);
                cluster_fixture_done(&x.f);
        }
}

static uint64_t count_letters(struct scene *x) {
        const struct topic *t = state_topic(metadata(x), "dlq.workers.topic");
        uint64_t n = 0;

        ASSERT_TRUE(t);
        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const struct topic_partition *tp = t->partitions[i];
                uint64_t first, next;

                partition_bounds(leader(x, tp->shard)->broker, tp->id, &first, &next);
                n += next - first;
        }
        return n;
}

/* A real fence lasts for two commits. This one is set by hand, so that the topic is always created behind it. */
TEST(a_fenced_partition_gets_no_letter_in_a_dead_letter_topic_that_is_newer_than_the_fence) {
        Drmq__Proto__GroupSettleRequest q = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;
        struct settle_row row = { .delivery = le32_of(1), .kind = SETTLE_REJECT };
        struct broker_client c;
        struct shard *parent;
        struct scene x;
        uint64_t id;

        begin(&x);
        id = x.id + 2;
        parent = replica(leader(&x, PARENT), PARENT);
        connect_to(&x, PARENT, &c);
        row.partition_id = le64_of(id);
        row.group_id = le64_of(join(&c, id, 0));
        broker_reply_free(broker_client_wait(&c, poll_group(&c, id, le64_get(row.group_id))));
        broker_reply_free(broker_client_wait(
                &c, broker_client_send(&c, FRAME_GROUP_SETTLE, &q, &row, sizeof(row), NULL, 0)));

        parent->fenced = &id;
        parent->n_fenced = 1;
        run(&x, 1);
        parent->fenced = NULL;
        parent->n_fenced = 0;
        ASSERT_EQ(count_letters(&x), 0);

        begin_split(&x);
        await_end(&x);
        run(&x, 1);
        ASSERT_EQ(count_letters(&x), 1);
        broker_client_end(&c);
        finish(&x);
}

TEST(a_parent_that_was_recovered_from_before_the_split_is_reported_and_can_be_released) {
        struct scene x;

        begin(&x);
        begin_split(&x);
        run_to(&x, PLACED);
        FOREACH_SERVER(&x, s)
        replica(s, PARENT)->state->moved.split_id = 0;
        ASSERT_EQ(split(&x, PARENT, 0, 0), DRMQ_ERROR_INVALID_ARGUMENT);
        run(&x, 30);
        ASSERT_TRUE(has_problem(leader(&x, PARENT), PROBLEM_SPLIT_POSTPONED));
        ASSERT_EQ(split(&x, PARENT, 0, 0), 0);
        await_end(&x);
        run(&x, 1);
        ASSERT_FALSE(has_problem(leader(&x, PARENT), PROBLEM_SPLIT_POSTPONED));
        ASSERT_EQ(shard_of(&x, x.id + 2), CHILD);
        cluster_fixture_done(&x.f);
}

TEST(slow_cleaning_after_a_split_is_overdue_only_if_something_was_purged) {
        Drmq__Proto__PurgeRequest purge = DRMQ__PROTO__PURGE_REQUEST__INIT;
        struct cleaner_status status;
        struct sim_server *s;
        struct scene x;
        uint64_t id;

        begin(&x);
        s = follower(&x, PARENT);
        s->config.clean_within_usec = 4 * USEC_PER_SEC;
        broker_reconfigure(s->broker, &s->config);
        begin_split(&x);
        run_to(&x, CREATED);
        for (unsigned i = 0; i < 10000; i++) {
                (void) sim_disk_fail_clear(s->disk);
                sim_disk_fail(s->disk, SIM_DISK_WRITE, PACK_SUFFIX, 1, ENOSPC);
                sim_disk_fail(leader(&x, PARENT)->disk, SIM_DISK_WRITE, PACK_SUFFIX, 1, ENOSPC);
                cluster_fixture_run(&x.f, USEC_PER_MSEC);
                (void) sim_disk_fail_clear(leader(&x, PARENT)->disk);
        }
        cleaner_status(replica(s, PARENT)->cleaner, &status);
        ASSERT_TRUE(status.is_overdue);
        ASSERT_FALSE(has_problem(s, PROBLEM_PURGE_OVERDUE));

        id = x.id + 2;
        purge.n_partition_id = purge.n_offset = 1;
        purge.partition_id = &id;
        purge.offset = x.next + 2;
        ASSERT_EQ(ask(&x, CHILD, FRAME_PURGE, &purge), 0);
        cluster_fixture_run(&x.f, 100 * USEC_PER_MSEC);
        ASSERT_TRUE(has_problem(s, PROBLEM_PURGE_OVERDUE));
        cluster_fixture_done(&x.f);
}

TEST(splits_leave_room_for_repairs) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        _cleanup_(state_freep) struct state *m = NULL;
        char problem[SPLIT_PROBLEM_MAX];
        struct cluster_shard shard;
        struct scene x;
        uint64_t child;

        begin(&x);
        ASSERT_OK(state_encode(metadata(&x), &w));
        ASSERT_OK(state_new(&m));
        ASSERT_OK(state_decode(m, w.data, w.size));
        w.size = 0;
        shard = *cluster_shard(&m->cluster, PARENT);
        while (++shard.number < DATADIR_SHARDS_MAX / 2)
                cluster_write_shard(&w, &shard);
        ASSERT_OK(state_apply(m,
                              &(struct entry){ .kind = ENTRY_ADMIN,
                                               .index = 1000,
                                               .term = 1,
                                               .body = w.data,
                                               .body_bytes = (uint32_t) w.size }));
        ASSERT_EQ(split_plan(m,
                             &(struct split_order){ .parent = PARENT, .ids = &x.id, .n_ids = 1 },
                             &w,
                             &child,
                             problem),
                  DRMQ_ERROR_TOO_MANY);
        ASSERT_NOT_NULL(strstr(problem, "for repairs"));
        cluster_fixture_done(&x.f);
}

TEST(planted_bugs_are_found, .timeout_sec = 300) {
        static const struct {
                const char *name;
                void (*scenario)(void);
        } bugs[] = {
                { "split-no-fence", split_late },
                { "split-no-tail", split_plainly },
                { "split-forgets", split_plainly },
                { "split-old-term", split_plainly },
                { "split-keeps-seed", split_plainly },
                { "split-moves-early", split_without_a_cleaner },
                { "split-no-hold", split_late },
                { "split-empty-leads", split_without_a_replica },
                { "split-full-disk", split_on_a_full_disk },
                { "split-cleans-ahead", split_within_bounds },
                { "split-unsettled", split_while_members_change },
                { "split-unsynced", split_without_syncs },
                { "split-untied", split_with_ties },
        };

        for (size_t i = 0; i < ELEMENTSOF(bugs); i++) {
                const pid_t pid = fork();
                int status;

                ASSERT_GE(pid, 0);
                if (pid == 0) {
                        if (bug_plant(bugs[i].name) >= 0 && freopen("/dev/null", "w", stdout) &&
                            freopen("/dev/null", "w", stderr))
                                bugs[i].scenario();
                        _exit(0);
                }
                ASSERT_EQ(waitpid(pid, &status, 0), pid);
                ASSERT_STREQ(status != 0 ? "found" : bugs[i].name, "found");
        }
}

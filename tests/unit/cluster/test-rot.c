/* SPDX-License-Identifier: Apache-2.0 */

/* Bits that flip on every node of a cluster, each time somewhere else: two of three have each entry. */

#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/ship.h"
#include "log/hold.h"
#include "tests/lib/cluster-fixture.h"
#include "tests/lib/test.h"

#define VALUE_BYTES 100000u
#define N_MESSAGES 60u
#define N_DAMAGED_SHARDS 10u

static struct shard *shard_of(const struct sim_server *s) {
        return broker_find_shard(s->broker, SHARD_FIRST);
}

static void wait_for_leaders(struct cluster_fixture *f) {
        const usec_t until = sim_world_now(f->world) + 2 * USEC_PER_MINUTE;

        while (!cluster_fixture_leader(f, SHARD_METADATA) ||
               !cluster_fixture_leader(f, SHARD_FIRST)) {
                ASSERT_LT(sim_world_now(f->world), until);
                cluster_fixture_run(f, 10 * USEC_PER_MSEC);
        }
}

static void connect_to_leader(struct cluster_fixture *f, uint64_t shard, struct broker_client *c) {
        f->address = (struct address){
                .host = cluster_fixture_leader(f, shard)->name,
                .port = SIM_SERVER_PORT,
        };
        broker_client_connect(c, &f->wire);
}

static void closed_segment(struct sim_server *s, unsigned i, struct shard_log_segment *ret) {
        shard_log_segment(shard_of(s)->log, i, ret);
        ASSERT_TRUE(ret->is_closed);
        s->may_find_damage = true;
}

/* In the middle of a batch of its @i-th segment. */
static void flip(struct sim_server *s, unsigned i) {
        struct shard_log_segment g;

        closed_segment(s, i, &g);
        ASSERT_OK(sim_disk_flip_bit(s->disk, g.path, g.n_bytes / 2, 3));
}

/* All of that segment; and somebody wants to read it. */
static void lose(struct sim_server *s, unsigned i) {
        struct shard_log_segment g;

        closed_segment(s, i, &g);
        ASSERT_OK(sim_disk_break_range(s->disk, g.path, 0, g.n_bytes));
        (void) shard_on_unreadable(shard_of(s), 0, UINT64_MAX);
}

static bool all_follow(struct cluster_fixture *f) {
        const struct sim_server *leader = cluster_fixture_leader(f, SHARD_FIRST);

        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                if (!leader ||
                    shard_of(f->servers + i)->state->index != shard_of(leader)->state->index ||
                    shard_log_last_term(shard_of(f->servers + i)->log) !=
                            shard_log_last_term(shard_of(leader)->log))
                        return false;
        return true;
}

/* Whoever leads by then. */
static void send(struct cluster_fixture *f, uint64_t id) {
        const usec_t until = sim_world_now(f->world) + USEC_PER_MINUTE;
        enum drmq_error error;

        do {
                struct broker_client c;

                ASSERT_LT(sim_world_now(f->world), until);
                wait_for_leaders(f);
                connect_to_leader(f, SHARD_FIRST, &c);
                error = broker_client_try(
                        &c, id, broker_batch(-1, -1, -1, 1, VALUE_BYTES), /* ret_offset= */ NULL);
                broker_client_end(&c);
                if (error != DRMQ_ERROR_NONE)
                        cluster_fixture_run(f, 100 * USEC_PER_MSEC);
        } while (error != DRMQ_ERROR_NONE);
}

/* Small segments, some of them closed on each node. Return: the partition that is written to. */
static uint64_t begin(struct cluster_fixture *f, uint64_t seed) {
        struct broker_client c;
        uint64_t id;

        cluster_fixture_init(f, seed);
        wait_for_leaders(f);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                f->servers[i].config.segment_bytes = SEGMENT_BYTES_MIN;
                sim_server_end(f->servers + i, /* power_cut= */ false, USEC_PER_MSEC);
        }
        cluster_fixture_run(f, 30 * USEC_PER_SEC); /* who is to lead does */
        wait_for_leaders(f);
        connect_to_leader(f, SHARD_METADATA, &c);
        id = broker_client_topic(&c, "a", 1);
        broker_client_end(&c);
        for (unsigned i = 0; i < N_MESSAGES; i++)
                send(f, id);
        cluster_fixture_run(f, 5 * USEC_PER_SEC);
        return id;
}

TEST(replicas_that_are_all_damaged_go_on, .timeout_sec = 60) {
        struct cluster_fixture f;
        uint64_t id, term;
        usec_t begun_usec;

        id = begin(&f, 1);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                lose(f.servers + i, i);
        cluster_fixture_run(&f, 100 * USEC_PER_MSEC);

        /* Nobody can repair anybody, and they know it of each other. */
        begun_usec = sim_world_now(f.world);
        send(&f, id);
        ASSERT_LT(sim_world_now(f.world) - begun_usec, 5 * USEC_PER_SEC);
        cluster_fixture_run(&f, 2 * USEC_PER_MINUTE);

        /* All take part, and nobody is pushed about. */
        send(&f, id);
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_TRUE(all_follow(&f));
        term = raft_term(shard_of(f.servers)->raft);
        cluster_fixture_run(&f, USEC_PER_MINUTE);
        ASSERT_EQ(raft_term(shard_of(f.servers)->raft), term);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                ASSERT_TRUE(shard_is_damaged(shard_of(f.servers + i)));
        cluster_fixture_done(&f);
}

/* Nobody has it any more, and nobody needs it. */
TEST(what_has_rotted_and_is_dropped_is_no_damage, .timeout_sec = 60) {
        struct shard_log_segment g;
        struct cluster_fixture f;

        (void) begin(&f, 1);
        closed_segment(f.servers, 0, &g);
        ASSERT_OK(sim_disk_flip_bit(f.servers->disk, g.path, g.n_bytes / 2, 3));
        ASSERT_TRUE(shard_on_unreadable(shard_of(f.servers), g.last_index, UINT64_MAX));
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                struct shard *s = shard_of(f.servers + i);

                closed_segment(f.servers + i, 0, &g);
                ASSERT_OK(shard_log_drop(s->log, g.last_index));
                ASSERT_EQ(shard_log_first_index(s->log), g.last_index + 1);
        }
        cluster_fixture_run(&f, USEC_PER_MINUTE);
        ASSERT_FALSE(shard_is_damaged(shard_of(f.servers)));
        ASSERT_EQ(shard_of(f.servers)->install_result, 0);
        ASSERT_GT(shard_of(f.servers)->sound_usec, 0);
        cluster_fixture_done(&f);
}

TEST(as_long_as_one_is_whole_it_repairs_the_others, .timeout_sec = 60) {
        struct cluster_fixture f;

        for (unsigned whole = 0; whole < CLUSTER_FIXTURE_NODES; whole++) {
                (void) begin(&f, 2);
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                        if (i != whole)
                                lose(f.servers + i, i);
                cluster_fixture_run(&f, 2 * USEC_PER_MINUTE);
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                        ASSERT_FALSE(shard_is_damaged(shard_of(f.servers + i)));
                ASSERT_TRUE(all_follow(&f));
                cluster_fixture_done(&f);
        }
}

static void check_whole(struct cluster_fixture *f) {
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                _cleanup_(log_scan_freep) struct log_scan *scan = NULL;
                struct shard *s = shard_of(f->servers + i);
                uint64_t index = 0;
                struct entry e;

                ASSERT_FALSE(shard_is_damaged(s));
                ASSERT_OK(shard_log_scan(
                        s->log, 1, shard_log_written_index(s->log), ENTRY_VERIFY_BATCHES, &scan));
                while (index < shard_log_written_index(s->log)) {
                        ASSERT_EQ(log_scan_next(scan, &e), 1);
                        ASSERT_EQ(e.index, ++index);
                }
        }
}

/* Each message is found where it stands, and others are given the files. */
static void check_served(struct shard *s, uint64_t id) {
        const uint64_t end = state_partition(s->state, id)->next_offset;
        struct log_hold *hold;

        for (uint64_t offset = 0; offset < end;) {
                _cleanup_(log_read_freep) struct log_read *read = NULL;
                const struct log_read_slice *slices;
                size_t n;

                ASSERT_OK(shard_log_read(s->log, id, offset, end, 1, NULL, &read));
                ASSERT_EQ(log_read_run(read, /* may_block= */ true), 1);
                slices = log_read_slices(read, &n);
                for (size_t i = 0; i < n; i++)
                        ASSERT_EQ(slices[i].base_offset, offset++);
        }
        ASSERT_OK(shard_log_hold(s->log, 0, shard_log_last_index(s->log), &hold));
        log_hold_free(hold);
}

/* Reads the partition from its beginning on, up to what is bad. Return: the index of that. */
static uint64_t meet(struct shard *s, uint64_t id, usec_t *ret_begun_usec) {
        const uint64_t end = state_partition(s->state, id)->next_offset;
        uint64_t offset = 0, index = 0, next_good_offset;

        while (index == 0) {
                _cleanup_(log_read_freep) struct log_read *read = NULL;
                struct log_position position;
                int r;

                ASSERT_LT(offset, end);
                ASSERT_OK(shard_log_read(s->log, id, offset, end, 1, NULL, &read));
                r = log_read_run(read, /* may_block= */ true);
                if (r == -EBADMSG) {
                        log_read_damage(read, &index, &next_good_offset);
                        *ret_begun_usec = log_read_begun_usec(read);
                } else {
                        ASSERT_EQ(r, 1);
                        log_read_position(read, &position);
                        offset = position.offset;
                }
        }
        return index;
}

TEST(what_rots_after_all_was_sound_is_put_back_too) {
        struct cluster_fixture f;
        struct sim_server *leader;
        uint64_t id, index;
        usec_t begun_usec = 0;
        struct shard *s;

        id = begin(&f, 5);
        leader = cluster_fixture_leader(&f, SHARD_FIRST);
        s = shard_of(leader);
        ASSERT_TRUE(shard_on_unreadable(s, 0, sim_world_now(f.world)));
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_GT(s->sound_usec, 0);
        ASSERT_FALSE(shard_on_unreadable(s, 0, sim_world_now(f.world)));

        flip(leader, 0);
        index = meet(s, id, &begun_usec);
        ASSERT_TRUE(shard_on_unreadable(s, index, begun_usec));
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(s->n_mended, 1);
        check_whole(&f);

        /* Who had read the bad bytes before is to read again. */
        ASSERT_TRUE(shard_on_unreadable(s, index, begun_usec));
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_TRUE(shard_on_unreadable(s, index, begun_usec));
        cluster_fixture_done(&f);
}

/* What one cannot read another one has: it is put back, and nobody stops for it. */
TEST(what_has_rotted_on_all_is_put_back_on_all, .timeout_sec = 60) {
        const struct sim_server *leader;
        struct cluster_fixture f;
        uint64_t id, term;

        id = begin(&f, 4);
        leader = cluster_fixture_leader(&f, SHARD_FIRST);
        term = raft_term(shard_of(leader)->raft);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                for (unsigned k = i; k + 1 < shard_log_n_segments(shard_of(f.servers + i)->log);
                     k += CLUSTER_FIXTURE_NODES)
                        flip(f.servers + i, k);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                (void) shard_on_unreadable(shard_of(f.servers + i), 0, UINT64_MAX);
        cluster_fixture_run(&f, 2 * USEC_PER_SEC);
        check_whole(&f);
        ASSERT_TRUE(cluster_fixture_leader(&f, SHARD_FIRST) == leader);
        ASSERT_EQ(raft_term(shard_of(leader)->raft), term);
        send(&f, id);
        cluster_fixture_done(&f);
}

/* Found by a start of all, after a power cut: what they are to apply is bad, on each something else. */
TEST(replicas_that_all_start_damaged_go_on, .timeout_sec = 60) {
        struct cluster_fixture f;
        uint64_t id;

        id = begin(&f, 3);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                flip(f.servers + i, i);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                sim_server_end(f.servers + i, /* power_cut= */ true, USEC_PER_SEC);
        cluster_fixture_run(&f, 2 * USEC_PER_SEC);
        send(&f, id);
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_TRUE(all_follow(&f));
        check_whole(&f);
        cluster_fixture_done(&f);
}

/* Returns the position of the @i-th message's entry. It depends on timing, because a group can have several entries
 * or none. */
static uint64_t find_message(struct sim_server *s, const struct shard_log_segment *g, unsigned i) {
        static uint8_t bytes[SEGMENT_BYTES_MIN];
        const ssize_t n = sim_disk_peek(s->disk, g->path, bytes, sizeof(bytes), 0);

        for (ssize_t pos = SEGMENT_HEADER_BYTES;; pos += 8) {
                struct entry_slice slice;
                struct entry e;
                size_t size;

                ASSERT_LT(pos, n);
                if (entry_decode(bytes + pos,
                                 (size_t) (n - pos),
                                 g->salt,
                                 ENTRY_VERIFY_HEADER,
                                 &slice,
                                 1,
                                 &e,
                                 &size) >= 0 &&
                    e.n_slices > 0 && i-- == 0)
                        return (uint64_t) pos;
        }
}

/* In the @i-th message of a segment of its own, or of the newest one: in the batch, or in what says that there
 * is an entry at all. */
static void flip_message(struct sim_server *s, unsigned i, bool is_newest, bool is_header) {
        const struct shard_log *log = shard_of(s)->log;
        struct shard_log_segment g;

        shard_log_segment(log, is_newest ? shard_log_n_segments(log) - 1 : i + 1, &g);
        s->may_find_damage = true;
        ASSERT_OK(sim_disk_flip_bit(
                s->disk, g.path, find_message(s, &g, i) + (is_header ? 20 : VALUE_BYTES / 2), 3));
}

/* The same where the end of the log is bad, and where not even that there is an entry can be seen. */
TEST(wherever_it_is_that_all_start_damaged_they_go_on, .timeout_sec = 60) {
        for (unsigned k = 0; k < 4; k++) {
                struct cluster_fixture f;
                uint64_t id;

                id = begin(&f, 5 + k);
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                        flip_message(f.servers + i, i, k & 1, k & 2);
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                        sim_server_end(f.servers + i, /* power_cut= */ true, USEC_PER_SEC);
                cluster_fixture_run(&f, 3 * USEC_PER_SEC);
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                        ASSERT_GT(shard_of(f.servers + i)->n_mended, 0);
                        ASSERT_FALSE(shard_is_damaged(shard_of(f.servers + i)));
                }
                send(&f, id);
                cluster_fixture_run(&f, USEC_PER_SEC);
                ASSERT_TRUE(all_follow(&f));
                check_whole(&f);
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                        check_served(shard_of(f.servers + i), id);
                cluster_fixture_done(&f);
        }
}

/* Two have what can be put back; the third needs their files, and waits until they are whole. */
TEST(who_needs_files_waits_for_who_is_about_to_be_whole, .timeout_sec = 60) {
        for (unsigned k = 0; k < CLUSTER_FIXTURE_NODES; k++) {
                struct shard_log_segment g;
                struct cluster_fixture f;

                (void) begin(&f, 66 + k);
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                        if (i != k)
                                flip_message(f.servers + i, i, /* is_newest= */ true, true);
                shard_log_segment(shard_of(f.servers + k)->log,
                                  shard_log_n_segments(shard_of(f.servers + k)->log) - 1,
                                  &g);
                f.servers[k].may_find_damage = true;
                ASSERT_OK(
                        sim_disk_flip_bit(f.servers[k].disk, g.path, SEGMENT_HEADER_BYTES + 13, 3));
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                        sim_server_end(f.servers + i, /* power_cut= */ true, USEC_PER_SEC);
                cluster_fixture_run(&f, 10 * USEC_PER_SEC);
                check_whole(&f);
                ASSERT_TRUE(all_follow(&f));
                cluster_fixture_done(&f);
        }
}

enum then { AS_BEFORE, RELOADED, RESTARTED };

/* A power cut takes from one what a majority had acknowledged, and the two that are left elect who never had
 * it. Who still has it follows them, also where it is told meanwhile to wait for syncs from then on. */
static void lose_the_end(unsigned n_after, enum then then) {
        struct sim_server *a, *b = NULL, *c = NULL;
        struct cluster_fixture f;
        uint64_t id;

        id = begin(&f, 12);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                f.servers[i].config.sync_usec = USEC_PER_SEC;
                sim_server_end(f.servers + i, /* power_cut= */ false, USEC_PER_MSEC);
        }
        cluster_fixture_run(&f, 30 * USEC_PER_SEC);
        wait_for_leaders(&f);
        a = cluster_fixture_leader(&f, SHARD_FIRST);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                if (f.servers + i != a)
                        *(b ? &c : &b) = f.servers + i;

        /* What it is to remember that it was committed has to be synced there, and not elsewhere. */
        if (then == RESTARTED) {
                b->config.sync_usec = USEC_INFINITY;
                broker_reconfigure(b->broker, &b->config);
        }
        sim_server_end(c, /* power_cut= */ false, 10 * USEC_PER_SEC);
        cluster_fixture_run(&f, 100 * USEC_PER_MSEC);
        for (unsigned i = 0; i < 3; i++)
                send(&f, id);
        cluster_fixture_run(&f, then == RESTARTED ? 3 * USEC_PER_SEC : 100 * USEC_PER_MSEC);
        sim_server_end(b, /* power_cut= */ true, 10 * USEC_PER_SEC);
        if (then != AS_BEFORE)
                a->config.sync_usec = 0;
        if (then == RELOADED)
                broker_reconfigure(a->broker, &a->config);
        if (then == RESTARTED)
                sim_server_end(a, /* power_cut= */ false, 30 * USEC_PER_SEC);
        else
                sim_server_pause(a, 30 * USEC_PER_SEC);
        cluster_fixture_run(&f, 18 * USEC_PER_SEC);
        for (unsigned i = 0; i < n_after; i++)
                send(&f, id);
        cluster_fixture_run(&f, 60 * USEC_PER_SEC);
        ASSERT_FALSE(shard_is_damaged(shard_of(a)));
        ASSERT_TRUE(all_follow(&f));
        cluster_fixture_done(&f);
}

/* Their log may end before that, at the same entry, or behind it. */
TEST(what_a_power_cut_took_from_a_weak_log_keeps_nobody_away, .timeout_sec = 60) {
        for (unsigned n = 0; n <= 5; n++)
                lose_the_end(n, AS_BEFORE);
}

TEST(what_a_power_cut_took_from_a_weak_log_keeps_nobody_away_who_is_to_sync_from_then_on,
     .timeout_sec = 60) {
        for (unsigned n = 0; n <= 5; n++) {
                lose_the_end(n, RELOADED);
                lose_the_end(n, RESTARTED);
        }
}

/* A bit of what stands around the entries, which all can be read: only who is sent the file cannot take it. */
TEST(a_leader_whose_files_are_bad_finds_out_and_hands_over, .timeout_sec = 60) {
        struct sim_server *leader, *other;
        struct shard_log_segment g;
        struct cluster_fixture f;

        (void) begin(&f, 50);
        leader = cluster_fixture_leader(&f, SHARD_FIRST);
        other = f.servers + (leader == f.servers);
        closed_segment(leader, 2, &g);
        ASSERT_OK(sim_disk_flip_bit(leader->disk, g.path, SEGMENT_HEADER_BYTES + 13, 3));
        lose(other, 3);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        check_whole(&f);
        ASSERT_TRUE(all_follow(&f));
        cluster_fixture_done(&f);
}

/* One is away, and who leads under load hands over before the next one has heard of all that is committed. */
TEST(who_leads_next_repairs_who_knows_more_to_be_committed, .timeout_sec = 60) {
        struct sim_server *leader, *away;
        struct shard_log_segment g;
        struct cluster_fixture f;
        struct broker_client c;
        uint64_t id;

        id = begin(&f, 51);
        away = cluster_fixture_leader(&f, SHARD_FIRST);
        sim_server_end(away, /* power_cut= */ false, USEC_PER_MINUTE);
        cluster_fixture_run(&f, 3 * USEC_PER_SEC);
        wait_for_leaders(&f);
        leader = cluster_fixture_leader(&f, SHARD_FIRST);

        closed_segment(leader, 0, &g);
        ASSERT_OK(sim_disk_flip_bit(leader->disk, g.path, SEGMENT_HEADER_BYTES + 13, 3));
        (void) shard_on_unreadable(shard_of(leader), 0, UINT64_MAX);
        connect_to_leader(&f, SHARD_FIRST, &c);
        while (shard_is_leader(shard_of(leader))) {
                const struct broker_produce p = { .partition_id = id,
                                                  .batch = broker_batch(-1, -1, -1, 1, 8) };

                (void) broker_client_send_produce(&c, &p, 1, /* atomic= */ false);
                cluster_fixture_run(&f, 500);
        }
        broker_client_end(&c);

        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_NOT_NULL(cluster_fixture_leader(&f, SHARD_FIRST));
        cluster_fixture_run(&f, USEC_PER_MINUTE);
        check_whole(&f);
        ASSERT_TRUE(all_follow(&f));
        cluster_fixture_done(&f);
}

/* One is away, and who leads the two others has entries that nobody else has. Return: that one. */
static struct sim_server *lead_alone(struct cluster_fixture *f, uint64_t id) {
        struct sim_server *s;
        struct broker_client c;
        uint64_t last_index;

        sim_server_end(
                cluster_fixture_leader(f, SHARD_FIRST), /* power_cut= */ false, USEC_PER_MINUTE);
        cluster_fixture_run(f, 3 * USEC_PER_SEC);
        wait_for_leaders(f);
        s = cluster_fixture_leader(f, SHARD_FIRST);
        ASSERT_OK(shard_checkpoint(shard_of(s)));
        send(f, id);
        cluster_fixture_run(f, USEC_PER_SEC);

        connect_to_leader(f, SHARD_FIRST, &c);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                sim_net_cut(sim_world_net(f->world),
                            s->number,
                            f->servers[i].number,
                            /* is_silent= */ true);
        last_index = shard_log_durable_index(shard_of(s)->log) + 3;
        for (unsigned i = 0; i < 3; i++) {
                const struct broker_produce p = {
                        .partition_id = id,
                        .batch = broker_batch(-1, -1, -1, 1, VALUE_BYTES),
                };

                (void) broker_client_send_produce(&c, &p, 1, /* atomic= */ false);
        }
        while (shard_log_durable_index(shard_of(s)->log) < last_index)
                cluster_fixture_run(f, 100);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                sim_net_heal(sim_world_net(f->world), s->number, f->servers[i].number);
        broker_client_end(&c);
        return s;
}

/* It does not stand, and the other one lacks its last entries. What is bad: a header of a file, a footer, the
 * header of a group. */
TEST(who_starts_damaged_and_has_the_last_entries_leads_until_another_can, .timeout_sec = 60) {
        for (unsigned k = 0; k < 3; k++) {
                struct shard_log_segment g;
                struct cluster_fixture f;
                struct sim_server *s;
                uint64_t pos = 20;

                s = lead_alone(&f, begin(&f, 84 + k));
                shard_log_segment(shard_of(s)->log,
                                  k == 2 ? shard_log_n_segments(shard_of(s)->log) - 1 : 0,
                                  &g);
                if (k == 1)
                        pos = g.n_bytes - SEGMENT_FOOTER_BYTES / 2;
                else if (k == 2)
                        pos = SEGMENT_HEADER_BYTES + 13;
                s->may_find_damage = true;
                ASSERT_OK(sim_disk_flip_bit(s->disk, g.path, pos, 3));
                sim_server_end(s, /* power_cut= */ false, USEC_PER_SEC);
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                ASSERT_NOT_NULL(cluster_fixture_leader(&f, SHARD_FIRST));
                cluster_fixture_run(&f, USEC_PER_MINUTE);
                check_whole(&f);
                ASSERT_TRUE(all_follow(&f));
                cluster_fixture_done(&f);
        }
}

/* Only who is away may have them, too: until then nobody is sent what is bad. */
TEST(who_starts_with_bad_entries_that_no_other_has_does_not_lead, .timeout_sec = 60) {
        struct log_position position;
        struct shard_log_segment g;
        struct cluster_fixture f;
        struct log_read *read;
        struct sim_server *s;
        uint64_t id, next;

        id = begin(&f, 90);
        s = lead_alone(&f, id);
        next = state_partition(shard_of(s)->state, id)->next_offset;
        ASSERT_OK(shard_log_read(shard_of(s)->log, id, next - 1, next, 1, NULL, &read));
        ASSERT_EQ(log_read_run(read, /* may_block= */ true), 1);
        log_read_position(read, &position);
        log_read_free(read);
        shard_log_segment(shard_of(s)->log, shard_log_n_segments(shard_of(s)->log) - 1, &g);
        s->may_find_damage = true;
        ASSERT_OK(sim_disk_flip_bit(s->disk, g.path, position.pos + VALUE_BYTES / 2, 3));
        sim_server_end(s, /* power_cut= */ false, USEC_PER_SEC);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                if (f.servers[i].broker)
                        ASSERT_EQ(shard_of(f.servers + i)->n_bad_appends, 0);
        cluster_fixture_run(&f, USEC_PER_MINUTE);
        check_whole(&f);
        ASSERT_TRUE(all_follow(&f));
        cluster_fixture_done(&f);
}

static struct sim_server *follower(struct cluster_fixture *f) {
        return f->servers + (cluster_fixture_leader(f, SHARD_FIRST) == f->servers);
}

static void add_shard(struct cluster_fixture *f, uint64_t token) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        enum drmq_error error;

        m.replicas = CLUSTER_FIXTURE_NODES;
        m.token = token;
        do {
                struct broker_reply *r;
                struct broker_client c;

                cluster_fixture_run(f, USEC_PER_SEC); /* the one before is being made */
                wait_for_leaders(f);
                connect_to_leader(f, SHARD_METADATA, &c);
                r = broker_client_wait(
                        &c, broker_client_send(&c, FRAME_SHARD_ADD, &m, NULL, 0, NULL, 0));
                error = broker_reply_error(r);
                broker_reply_free(r);
                broker_client_end(&c);
        } while (error != DRMQ_ERROR_NONE);
}

/* A segment is dropped in which the last message cannot be seen, by a node that has no index of it: the
 * partition begins behind that message all the same. */
TEST(what_has_rotted_does_not_hide_where_a_partition_begins, .timeout_sec = 60) {
        const uint64_t entry_bytes = ALIGN_TO(VALUE_BYTES + 256, LOG_SECTOR_BYTES);
        const struct retention_limits limits = { .max_bytes = 4 * SEGMENT_BYTES_MIN };
        struct log_read *read;
        _cleanup_(mem_freep) char *path = NULL;
        const struct log_read_slice *slices;
        const struct partition *partition;
        struct shard_log_segment g;
        struct cluster_fixture f;
        struct sim_server *s;
        uint64_t id;
        size_t n;

        id = begin(&f, 82);
        s = cluster_fixture_leader(&f, SHARD_FIRST);
        ASSERT_OK(shard_checkpoint(shard_of(s))); /* nobody else reads it again */
        cluster_fixture_run(&f, USEC_PER_SEC);
        closed_segment(s, 1, &g);
        ASSERT_OK(sim_disk_flip_bit(s->disk,
                                    g.path,
                                    SEGMENT_HEADER_BYTES +
                                            (g.last_index - g.first_index) * entry_bytes +
                                            GROUP_HEADER_BYTES + 20,
                                    3));
        path = mem_strdup(g.path);
        ASSERT_NOT_NULL(path);
        memcpy(strrchr(path, '.'), ".idx", 4);
        ASSERT_OK(io_unlink(sim_process_io(s->process), path));
        shard_set_retention(shard_of(s), &limits);
        cluster_fixture_run(&f, 2 * USEC_PER_MINUTE);
        ASSERT_TRUE(cluster_fixture_leader(&f, SHARD_FIRST) == s);
        ASSERT_GT(shard_log_first_index(shard_of(s)->log), g.last_index);

        partition = state_partition(shard_of(s)->state, id);
        ASSERT_OK(shard_log_read(shard_of(s)->log,
                                 id,
                                 partition->first_offset,
                                 partition->next_offset,
                                 1,
                                 NULL,
                                 &read));
        ASSERT_EQ(log_read_run(read, /* may_block= */ true), 1);
        slices = log_read_slices(read, &n);
        ASSERT_EQ(slices[0].base_offset, partition->first_offset);
        log_read_free(read);
        cluster_fixture_done(&f);
}

/* The same of a partition with one message, and where it is asked again before all has been looked at. */
TEST(a_partition_all_of_whose_messages_go_ends_behind_what_has_rotted, .timeout_sec = 60) {
        const uint64_t entry_bytes = ALIGN_TO(VALUE_BYTES + 256, LOG_SECTOR_BYTES);
        const struct retention_limits limits = { .max_bytes = 20 * SEGMENT_BYTES_MIN };
        _cleanup_(mem_freep) char *path = NULL;
        struct shard_log_segment g = {};
        struct broker_client c;
        struct cluster_fixture f;
        struct sim_server *s;
        uint64_t id, other, index;

        id = begin(&f, 83);
        connect_to_leader(&f, SHARD_METADATA, &c);
        other = broker_client_topic(&c, "b", 1);
        broker_client_end(&c);
        send(&f, other);
        s = cluster_fixture_leader(&f, SHARD_FIRST);
        index = shard_of(s)->state->index;
        for (unsigned i = 0; i < 4 * N_MESSAGES; i++)
                send(&f, id);
        ASSERT_OK(shard_checkpoint(shard_of(s))); /* nobody else reads it again */
        cluster_fixture_run(&f, USEC_PER_SEC);
        for (unsigned i = 0; g.last_index < index; i++)
                closed_segment(s, i, &g);
        ASSERT_LT(index, g.last_index);
        ASSERT_OK(sim_disk_flip_bit(s->disk,
                                    g.path,
                                    SEGMENT_HEADER_BYTES + (index - g.first_index) * entry_bytes +
                                            GROUP_HEADER_BYTES + 20,
                                    3));
        path = mem_strdup(g.path);
        ASSERT_NOT_NULL(path);
        memcpy(strrchr(path, '.'), ".idx", 4);
        ASSERT_OK(io_unlink(sim_process_io(s->process), path));
        s->speed.background_min = s->speed.background_max = 5 * USEC_PER_SEC;
        sim_process_set_speed(s->process, &s->speed);
        shard_set_retention(shard_of(s), &limits);
        while (shard_log_first_index(shard_of(s)->log) <= index)
                cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(state_partition(shard_of(s)->state, other)->first_offset, 1);
        cluster_fixture_done(&f);
}

/* More than others read for it at a time. */
TEST(who_starts_with_rot_in_many_shards_has_all_put_back, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct sim_server *s;

        (void) begin(&f, 80);
        s = f.servers + CLUSTER_FIXTURE_NODES - 1; /* it dials the others, and waits for nobody */
        for (uint64_t i = SHARD_FIRST + 1; i < SHARD_FIRST + N_DAMAGED_SHARDS; i++)
                add_shard(&f, i);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                f.servers[i].speed.read_min = f.servers[i].speed.read_max = 20 * USEC_PER_MSEC;
        for (unsigned k = 0; k < 2; k++) { /* entries of several leaders */
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                        sim_server_end(f.servers + i, /* power_cut= */ false, USEC_PER_MSEC);
                cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        }

        s->may_find_damage = true;
        for (uint64_t i = SHARD_FIRST; i < SHARD_FIRST + N_DAMAGED_SHARDS; i++) {
                struct shard_log_segment g;

                /* The second entry: the first says who has the shard. */
                shard_log_segment(broker_find_shard(s->broker, i)->log, 0, &g);
                ASSERT_OK(sim_disk_flip_bit(s->disk,
                                            g.path,
                                            SEGMENT_HEADER_BYTES + 2 * LOG_SECTOR_BYTES +
                                                    GROUP_HEADER_BYTES + 20,
                                            3));
        }
        sim_server_end(s, /* power_cut= */ true, USEC_PER_SEC);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        for (uint64_t i = SHARD_FIRST; i < SHARD_FIRST + N_DAMAGED_SHARDS; i++) {
                ASSERT_GT(broker_find_shard(s->broker, i)->n_mended, 0);
                ASSERT_FALSE(shard_is_damaged(broker_find_shard(s->broker, i)));
        }
        cluster_fixture_done(&f);
}

static bool has_incoming(struct sim_server *s) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/incoming", shard_of(s)->dir);
        char **names;
        size_t n;

        ASSERT_NOT_NULL(path);
        if (sim_disk_peek_list(s->disk, path, &names, &n) < 0)
                return false;
        io_names_free(names, n);
        return true;
}

/* So slow that it takes minutes to send all. */
static void send_files_slowly(struct cluster_fixture *f) {
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++) {
                f->servers[i].config.catch_up_bytes_per_second = 50000;
                broker_reconfigure(f->servers[i].broker, &f->servers[i].config);
        }
}

/* For some seconds, many at a time; @s gets entries, if anything. */
static void send_many_and_no_files(struct cluster_fixture *f, uint64_t id, struct sim_server *s) {
        struct broker_client c;
        uint64_t sent[20];
        usec_t until;

        wait_for_leaders(f);
        connect_to_leader(f, SHARD_FIRST, &c);
        until = sim_world_now(f->world) + 3 * USEC_PER_SEC;
        while (sim_world_now(f->world) < until) {
                for (unsigned i = 0; i < ELEMENTSOF(sent); i++) {
                        const struct broker_produce p = {
                                .partition_id = id,
                                .batch = broker_batch(-1, -1, -1, 1, 1000),
                        };

                        sent[i] = broker_client_send_produce(&c, &p, 1, /* atomic= */ false);
                }
                for (unsigned i = 0; i < ELEMENTSOF(sent); i++)
                        broker_reply_free(broker_client_wait(&c, sent[i]));
                cluster_fixture_run(f, 100);
                ASSERT_FALSE(s->broker && has_incoming(s));
        }
        broker_client_end(&c);
        cluster_fixture_run(f, USEC_PER_SEC);
}

TEST(who_puts_single_entries_back_is_sent_no_files, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct sim_server *s;
        uint64_t id;

        id = begin(&f, 70);
        send_files_slowly(&f);
        s = follower(&f);
        flip_message(s, 1, /* is_newest= */ true, /* is_header= */ false);
        sim_server_end(s, /* power_cut= */ true, USEC_PER_SEC);
        send_many_and_no_files(&f, id, s);
        ASSERT_GT(shard_of(s)->n_mended, 0);
        check_whole(&f);
        cluster_fixture_done(&f);
}

/* Whoever leads by then does not know yet what it has. */
TEST(who_led_and_comes_back_under_load_is_sent_no_files, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct sim_server *old;
        uint64_t id;

        id = begin(&f, 72);
        old = cluster_fixture_leader(&f, SHARD_FIRST);
        sim_server_end(old, /* power_cut= */ false, 3 * USEC_PER_SEC);
        cluster_fixture_run(&f, 2 * USEC_PER_SEC);
        send_many_and_no_files(&f, id, old);
        ASSERT_TRUE(all_follow(&f));
        cluster_fixture_done(&f);
}

/* The disk reads again what it did not: what had come until then is of no use to anybody. */
TEST(files_that_nobody_needs_any_more_are_removed, .timeout_sec = 60) {
        struct shard_log_segment g;
        struct cluster_fixture f;
        struct sim_server *s;

        (void) begin(&f, 71);
        send_files_slowly(&f);
        s = follower(&f);
        closed_segment(s, 1, &g);
        ASSERT_OK(sim_disk_flip_bit(s->disk, g.path, SEGMENT_HEADER_BYTES + 13, 3));
        (void) shard_on_unreadable(shard_of(s), 0, UINT64_MAX);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        ASSERT_TRUE(has_incoming(s));

        ASSERT_OK(sim_disk_flip_bit(s->disk, g.path, SEGMENT_HEADER_BYTES + 13, 3));
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                sim_server_end(f.servers + i, /* power_cut= */ false, USEC_PER_SEC);
        cluster_fixture_run(&f, USEC_PER_MINUTE);
        check_whole(&f);
        ASSERT_FALSE(has_incoming(s));
        cluster_fixture_done(&f);
}

/* It takes a while until it is here: all that is there would take longer. */
TEST(a_large_entry_is_put_back_over_a_thin_line, .timeout_sec = 60) {
        const size_t n_bytes = 3 * SEGMENT_BYTES_MIN;
        struct shard_log_segment g;
        struct cluster_fixture f;
        struct broker_client c;
        struct sim_server *s;
        unsigned i = 0;
        uint64_t id;

        id = begin(&f, 76);
        connect_to_leader(&f, SHARD_FIRST, &c);
        ASSERT_EQ(broker_client_try(&c, id, broker_batch(-1, -1, -1, 1, n_bytes), NULL),
                  DRMQ_ERROR_NONE);
        broker_client_end(&c);
        send(&f, id);
        cluster_fixture_run(&f, 5 * USEC_PER_SEC);
        s = follower(&f);
        do
                closed_segment(s, i++, &g);
        while (g.n_bytes < n_bytes);

        for (unsigned k = 0; k < CLUSTER_FIXTURE_NODES; k++)
                if (f.servers + k != s)
                        sim_net_set_link(sim_world_net(f.world),
                                         f.servers[k].number,
                                         s->number,
                                         n_bytes / 8,
                                         /* delay_usec= */ 0);
        flip(s, i - 1);
        (void) shard_on_unreadable(shard_of(s), 0, UINT64_MAX);
        for (unsigned k = 0; k < 300; k++) {
                cluster_fixture_run(&f, 100 * USEC_PER_MSEC);
                ASSERT_FALSE(shard_is_damaged(shard_of(s)));
        }
        ASSERT_EQ(shard_of(s)->n_mended, 1);
        check_whole(&f);
        cluster_fixture_done(&f);
}

/* For each attempt the leader closes a segment. */
TEST(who_has_no_room_for_files_asks_for_them_seldom, .timeout_sec = 60) {
        struct shard_log_segment g;
        struct cluster_fixture f;
        struct broker_client c;
        struct sim_server *s;
        uint64_t id, n_closed;
        usec_t until;

        id = begin(&f, 75);
        s = follower(&f);
        closed_segment(s, 1, &g);
        ASSERT_OK(sim_disk_flip_bit(s->disk, g.path, SEGMENT_HEADER_BYTES + 13, 3));
        sim_disk_set_capacity(s->disk, sim_disk_used_bytes(s->disk) + SEGMENT_BYTES_MIN);
        (void) shard_on_unreadable(shard_of(s), 0, UINT64_MAX);

        n_closed = shard_log_n_segments(shard_of(cluster_fixture_leader(&f, SHARD_FIRST))->log);
        connect_to_leader(&f, SHARD_FIRST, &c);
        until = sim_world_now(f.world) + USEC_PER_MINUTE;
        while (sim_world_now(f.world) < until) {
                ASSERT_EQ(broker_client_try(&c, id, broker_batch(-1, -1, -1, 1, 8), NULL),
                          DRMQ_ERROR_NONE);
                cluster_fixture_run(&f, 50 * USEC_PER_MSEC);
        }
        broker_client_end(&c);
        n_closed = shard_log_n_segments(shard_of(cluster_fixture_leader(&f, SHARD_FIRST))->log) -
                   n_closed;
        ASSERT_GE(n_closed, 2);
        ASSERT_LE(n_closed, 6);
        ASSERT_TRUE(shard_is_damaged(shard_of(s)));

        sim_disk_set_capacity(s->disk, 0);
        cluster_fixture_run(&f, USEC_PER_MINUTE);
        check_whole(&f);
        cluster_fixture_done(&f);
}

static void set_replicas(struct cluster_fixture *f, uint32_t n_replicas) {
        Drmq__Proto__ShardChangeRequest m = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;
        struct broker_reply *r;
        struct broker_client c;

        m.shard = SHARD_FIRST;
        m.replicas = n_replicas;
        connect_to_leader(f, SHARD_METADATA, &c);
        r = broker_client_wait(&c,
                               broker_client_send(&c, FRAME_SHARD_CHANGE, &m, NULL, 0, NULL, 0));
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        broker_reply_free(r);
        broker_client_end(&c);
}

/* It may have been here before, and have voted: until it has all that there was then, it does not. */
TEST(who_does_not_vote_yet_is_made_no_voter, .timeout_sec = 60) {
        struct sim_server *only;
        struct cluster_fixture f;
        unsigned n_voters = 1;

        (void) begin(&f, 74);
        set_replicas(&f, 1);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);
        wait_for_leaders(&f);
        only = cluster_fixture_leader(&f, SHARD_FIRST);
        ASSERT_TRUE(shard_is_alone(shard_of(only)));
        set_replicas(&f, 3);
        while (n_voters < 3) {
                const struct raft *r = shard_of(only)->raft;

                drive_touch(only->broker->drive); /* it may look at any time */
                broker_settle(only->broker);
                cluster_fixture_run(&f, USEC_PER_MSEC);
                n_voters = 0;
                for (unsigned i = 0; i < raft_n_members(r); i++) {
                        struct raft_member_status m;

                        raft_member_status(r, i, &m);
                        if (!(m.member.flags & RAFT_VOTER))
                                continue;
                        ASSERT_TRUE(m.votes);
                        n_voters++;
                }
        }
        cluster_fixture_done(&f);
}

/* The others are gone, or are to have a replica and have none yet: nobody else votes, or has anything to put
 * back. What is good is served, also behind what is bad. */
TEST(who_votes_alone_and_starts_damaged_has_all_that_is_good, .timeout_sec = 60) {
        for (unsigned k = 0; k < 4; k++) {
                struct sim_server *only;
                struct cluster_fixture f;
                uint64_t last_index;

                (void) begin(&f, 20 + k);
                set_replicas(&f, 1);
                cluster_fixture_run(&f, 10 * USEC_PER_SEC);
                wait_for_leaders(&f);
                only = cluster_fixture_leader(&f, SHARD_FIRST);
                if (k & 1) {
                        set_replicas(&f, 3);
                        while (raft_n_members(shard_of(only)->raft) == 1)
                                cluster_fixture_run(&f, USEC_PER_MSEC);
                        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                                if (f.servers + i != only)
                                        sim_server_pause(f.servers + i, USEC_PER_MINUTE);
                        cluster_fixture_run(&f, 100 * USEC_PER_MSEC);
                }
                ASSERT_TRUE(shard_is_alone(shard_of(only)));

                last_index = shard_of(only)->state->index;
                flip_message(only, 1, /* is_newest= */ false, /* is_header= */ k & 2);
                sim_server_end(only, /* power_cut= */ false, USEC_PER_SEC);
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                ASSERT_EQ(only->n_starts, 3);
                ASSERT_GE(shard_of(only)->state->index, last_index);
                cluster_fixture_done(&f);
        }
}

/* In its @i-th segment. Return: the first entry that is bad; 0: none is. */
static uint64_t bad_index(struct sim_server *s, unsigned i) {
        _cleanup_(log_scan_freep) struct log_scan *scan = NULL;
        struct shard_log_segment g;
        struct entry e;
        int r;

        closed_segment(s, i, &g);
        ASSERT_OK(shard_log_scan(
                shard_of(s)->log, g.first_index, g.last_index, ENTRY_VERIFY_BATCHES, &scan));
        for (uint64_t index = g.first_index;; index = e.index + 1) {
                r = log_scan_next(scan, &e);
                if (r <= 0)
                        return r < 0 ? index : 0;
        }
}

TEST(what_somebody_waits_for_is_put_back_first) {
        struct cluster_fixture f;
        struct sim_server *leader;
        struct shard *s;
        unsigned last;

        (void) begin(&f, 6);
        leader = cluster_fixture_leader(&f, SHARD_FIRST);
        s = shard_of(leader);
        last = (unsigned) shard_log_n_segments(s->log) - 2;
        ASSERT_GT(last, 0);
        flip(leader, 0);
        flip(leader, last);
        ASSERT_TRUE(shard_on_unreadable(s, bad_index(leader, last), sim_world_now(f.world)));
        while (s->n_mended == 0)
                cluster_fixture_run(&f, 100);
        ASSERT_EQ(bad_index(leader, last), 0);
        cluster_fixture_run(&f, 2 * USEC_PER_SEC);
        ASSERT_EQ(s->n_mended, 2);
        check_whole(&f);
        cluster_fixture_done(&f);
}

/* The log is long, and looking at it takes its time. */
TEST(who_waits_for_another_entry_meanwhile_is_next, .timeout_sec = 60) {
        struct cluster_fixture f;
        struct sim_server *leader;
        uint64_t id, first, other;
        usec_t begun_usec;
        struct shard *s;
        unsigned last;

        id = begin(&f, 9);
        for (unsigned i = 0; i < 5 * N_MESSAGES; i++)
                send(&f, id);
        leader = cluster_fixture_leader(&f, SHARD_FIRST);
        s = shard_of(leader);
        last = (unsigned) shard_log_n_segments(s->log) - 2;
        flip(leader, 0);
        flip(leader, last);
        first = bad_index(leader, 0);
        other = bad_index(leader, last);
        leader->speed.background_min = leader->speed.background_max = USEC_PER_SEC;
        sim_process_set_speed(leader->process, &leader->speed);

        ASSERT_TRUE(shard_on_unreadable(s, first, sim_world_now(f.world)));
        while (s->n_mended == 0)
                cluster_fixture_run(&f, USEC_PER_MSEC);
        begun_usec = sim_world_now(f.world);
        ASSERT_TRUE(shard_on_unreadable(s, other, begun_usec));
        while (s->n_mended == 1)
                cluster_fixture_run(&f, USEC_PER_MSEC);
        ASSERT_LT(sim_world_now(f.world) - begun_usec, 4 * USEC_PER_SEC);
        cluster_fixture_run(&f, USEC_PER_MINUTE);
        ASSERT_GT(s->sound_usec, 0);
        check_whole(&f);
        cluster_fixture_done(&f);
}

/* Return: what is said of the offset; @ret_next: where to go on. */
static enum drmq_error read_at(struct broker_client *c,
                               uint64_t id,
                               uint64_t offset,
                               bool from_leader,
                               uint64_t *ret_next) {
        const struct fetch_want want = { .partition_id = le64_of(id), .offset = le64_of(offset) };
        Drmq__Proto__FetchRequest q = DRMQ__PROTO__FETCH_REQUEST__INIT;
        Drmq__Proto__FetchResponse *m;
        const struct fetch_slice *rows;
        enum drmq_error error;
        struct broker_reply *r;
        size_t n;

        q.from_leader = from_leader;
        q.max_bytes = VALUE_BYTES;
        r = broker_client_wait(
                c, broker_client_send(c, FRAME_FETCH, &q, &want, sizeof(want), NULL, 0));
        error = broker_reply_error(r);
        if (error == DRMQ_ERROR_NONE) {
                m = broker_reply_message(r, FRAME_FETCH);
                n = r->frame.table.size / sizeof(rows[0]);
                rows = (const void *) r->frame.table.data;
                if (n > 0)
                        *ret_next = le64_get(rows[n - 1].base_offset) + 1; /* one in each batch */
                else {
                        ASSERT_EQ(m->n_partition, 1);
                        ASSERT_NOT_NULL(m->partition[0]->error);
                        error = m->partition[0]->error->code;
                        *ret_next = m->partition[0]->next_good_offset;
                }
                message_free(m);
        }
        broker_reply_free(r);
        return error;
}

/* The same at whoever leads. */
static enum drmq_error read_at_leader(struct cluster_fixture *f,
                                      uint64_t id,
                                      uint64_t offset,
                                      bool from_leader,
                                      uint64_t *ret_next) {
        enum drmq_error error;
        struct broker_client c;

        wait_for_leaders(f);
        connect_to_leader(f, SHARD_FIRST, &c);
        error = read_at(&c, id, offset, from_leader, ret_next);
        broker_client_end(&c);
        return error;
}

/* What some have is read from whoever leads; what nobody has is named. */
TEST(where_all_are_damaged_all_that_is_left_is_read, .timeout_sec = 60) {
        const unsigned lost_everywhere = CLUSTER_FIXTURE_NODES + 1;
        struct cluster_fixture f;
        uint64_t id, n_lost = 0;
        usec_t until;

        id = begin(&f, 7);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                flip(f.servers + i, lost_everywhere);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                lose(f.servers + i, i);
        cluster_fixture_run(&f, 10 * USEC_PER_SEC);

        until = sim_world_now(f.world) + 2 * USEC_PER_MINUTE;
        for (uint64_t offset = 0, next = 0; offset < N_MESSAGES;) {
                enum drmq_error error = read_at_leader(&f, id, offset, true, &next);

                ASSERT_LT(sim_world_now(f.world), until);
                if (error == DRMQ_ERROR_DAMAGED)
                        n_lost += next - offset;
                else if (error != DRMQ_ERROR_NONE) {
                        ASSERT_TRUE(drmq_error_is_retriable(error));
                        cluster_fixture_run(&f, 200 * USEC_PER_MSEC);
                        continue;
                }
                ASSERT_GT(next, offset);
                offset = next;
        }
        ASSERT_EQ(n_lost, 1);
        cluster_fixture_done(&f);
}

/* What two have lost the third may have, who is away: the others do not lead by turns until it comes. */
TEST(what_only_who_is_away_may_have_is_waited_for, .timeout_sec = 60) {
        const unsigned lost = CLUSTER_FIXTURE_NODES + 1;
        struct sim_server *leader, *away;
        struct cluster_fixture f;
        uint64_t index, term;

        /* The seed decides who wins the election. */
        for (uint64_t seed = 10;; seed++) {
                ASSERT_LT(seed, 50);
                (void) begin(&f, seed);
                leader = cluster_fixture_leader(&f, SHARD_FIRST);
                away = follower(&f);
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                        if (f.servers + i != away)
                                flip(f.servers + i, lost);
                index = bad_index(leader, lost);
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                        lose(f.servers + i, i);
                /* The leadership returns to the preferred node after ten seconds. */
                cluster_fixture_run(&f, 20 * USEC_PER_SEC);
                wait_for_leaders(&f);
                leader = cluster_fixture_leader(&f, SHARD_FIRST);
                if (leader != away)
                        break;
                cluster_fixture_done(&f);
        }
        term = raft_term(shard_of(leader)->raft);

        sim_server_pause(away, USEC_PER_MINUTE);
        for (unsigned i = 0; i < 500; i++) {
                ASSERT_TRUE(shard_on_unreadable(shard_of(leader), index, sim_world_now(f.world)));
                cluster_fixture_run(&f, 100 * USEC_PER_MSEC);
                ASSERT_EQ(raft_term(shard_of(leader)->raft), term);
        }
        ASSERT_EQ(shard_of(leader)->n_mended, 0);
        cluster_fixture_run(&f, 20 * USEC_PER_SEC);
        ASSERT_TRUE(shard_on_unreadable(shard_of(leader), index, sim_world_now(f.world)));
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_GT(shard_of(leader)->n_mended, 0);
        cluster_fixture_done(&f);
}

TEST(readers_at_several_lost_entries_are_all_told, .timeout_sec = 60) {
        uint64_t indexes[2];
        struct cluster_fixture f;
        struct shard *s;
        unsigned n_told = 0;

        (void) begin(&f, 11);
        for (unsigned k = 0; k < ELEMENTSOF(indexes); k++) {
                for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                        flip(f.servers + i, CLUSTER_FIXTURE_NODES + k);
                indexes[k] = bad_index(f.servers, CLUSTER_FIXTURE_NODES + k);
        }
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                lose(f.servers + i, i);
        cluster_fixture_run(&f, USEC_PER_MINUTE);
        wait_for_leaders(&f);
        s = shard_of(cluster_fixture_leader(&f, SHARD_FIRST));

        /* They come by turns, and each finds the other's answer. */
        for (unsigned i = 0; i < 20; i++) {
                n_told += !shard_on_unreadable(
                        s, indexes[i % ELEMENTSOF(indexes)], sim_world_now(f.world));
                cluster_fixture_run(&f, 500 * USEC_PER_MSEC);
        }
        ASSERT_EQ(n_told, 18);
        cluster_fixture_done(&f);
}

/* Others have what is being repaired: only who insists on the leader waits. */
TEST(who_may_read_elsewhere_is_sent_there_meanwhile) {
        struct cluster_fixture f;
        uint64_t id, next = 0;

        id = begin(&f, 8);
        flip_message(cluster_fixture_leader(&f, SHARD_FIRST), 0, false, false);
        for (;;) {
                enum drmq_error error = read_at_leader(&f, id, next, false, &next);

                if (error == DRMQ_ERROR_NOT_LEADER)
                        break;
                ASSERT_EQ(error, DRMQ_ERROR_NONE);
                ASSERT_LT(next, N_MESSAGES);
        }
        cluster_fixture_run(&f, USEC_PER_SEC);
        check_whole(&f);
        cluster_fixture_done(&f);
}

/* The others do not have it either: who comes back from them is to wait, also a client that by itself does not. */
TEST(who_was_sent_elsewhere_and_comes_back_waits) {
        struct sim_server *leader, *other;
        struct cluster_fixture f;
        struct broker_client c;
        uint64_t id, offset = 0, next = 0;
        enum drmq_error error;

        id = begin(&f, 8);
        leader = cluster_fixture_leader(&f, SHARD_FIRST);
        other = follower(&f);
        flip_message(leader, 0, false, false);
        flip_message(other, 0, false, false);
        for (unsigned i = 0; i < CLUSTER_FIXTURE_NODES; i++)
                if (f.servers + i != leader && f.servers + i != other)
                        sim_server_pause(f.servers + i, USEC_PER_MINUTE);
        connect_to_leader(&f, SHARD_FIRST, &c);
        while ((error = read_at(&c, id, offset, false, &next)) == DRMQ_ERROR_NONE) {
                ASSERT_LT(next, N_MESSAGES);
                offset = next;
        }
        ASSERT_EQ(error, DRMQ_ERROR_NOT_LEADER);
        for (unsigned i = 0; i < 10; i++)
                ASSERT_EQ(read_at(&c, id, offset, false, &next), DRMQ_ERROR_BUSY);
        /* They may have it by now. */
        cluster_fixture_run(&f, USEC_PER_SEC);
        ASSERT_EQ(read_at(&c, id, offset, false, &next), DRMQ_ERROR_NOT_LEADER);
        broker_client_end(&c);
        cluster_fixture_done(&f);
}

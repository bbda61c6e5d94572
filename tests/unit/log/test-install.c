/* SPDX-License-Identifier: Apache-2.0 */
/* Installation by intent: a received log takes the place of what is there, or of its end, whole or not
 * at all, whenever it crashes. */
#include "base/alloc.h"
#include "io/io-posix.h"
#include "log/checkpoint.h"
#include "log/install.h"
#include "log/recovery.h"
#include "log/segments/segment.h"
#include "tests/lib/log-fixture.h"
#include "tests/lib/test.h"

#define INCOMING LOG_FIXTURE_DIR "/incoming"
#define BODY "a state"

/* Entries of the sender: term 1 up to 20, then term 2. */
#define SENDER_TERM_2 21u
#define SENDER_SEED 77u

static uint64_t sender_terms(uint64_t index) {
        return index < SENDER_TERM_2 ? 1 : 2;
}

/* What the replica had: of term 1 throughout. Where it was behind, or went its own way behind 20. */
static uint64_t own_terms(uint64_t index) {
        (void) index;
        return 1;
}

/* A log whose closed segments are 1..10, 11..20, 21..30, 31..33. */
static void make_sender(struct log_fixture *f) {
        log_fixture_init(f, SENDER_SEED);
        f->entry_bytes = 100 * 1000;
        ASSERT_OK(log_fixture_open(f));
        for (unsigned i = 1; i <= 33; i++) {
                f->term = sender_terms(i);
                ASSERT_OK(log_fixture_write(f, 1));
        }
        shard_log_set_commit(f->log, 33);
        ASSERT_EQ(shard_log_roll(f->log), 0);
        sim_disk_run_jobs(f->disk);
        ASSERT_EQ(shard_log_n_segments(f->log), 5);
}

static void copy_file(struct io *from_io, const char *from, struct io *to_io, const char *to) {
        struct io_file *a, *b;
        uint64_t size;
        uint8_t *p;

        ASSERT_OK(io_open(from_io, from, IO_OPEN_READ, &a));
        ASSERT_OK(io_file_size(a, &size));
        p = malloc(size);
        ASSERT_EQ(io_pread(a, p, size, 0, 0), (ssize_t) size);
        ASSERT_OK(io_open(to_io, to, IO_OPEN_WRITE | IO_OPEN_CREATE, &b));
        ASSERT_OK(io_pwrite(b, p, size, 0));
        ASSERT_OK(io_fdatasync(b));
        free(p);
        io_file_unref(a);
        io_file_unref(b);
}

/* Puts the sender's segments from @first on into incoming/, verified, and a checkpoint (0: none). */
static void
receive(struct log_fixture *f, struct log_fixture *sender, uint64_t first, uint64_t checkpoint) {
        (void) incoming_remove(f->io, LOG_FIXTURE_DIR);
        ASSERT_OK(io_mkdir(f->io, INCOMING));
        for (uint64_t i = 1; i <= 31; i += 10) {
                _cleanup_(mem_freep) char *from = segment_path(LOG_FIXTURE_DIR, i, ".log");
                _cleanup_(mem_freep) char *to = segment_path(INCOMING, i, ".log");

                if (i < first)
                        continue;
                copy_file(sender->io, from, f->io, to);
                ASSERT_OK(incoming_verify_segment(f->io, LOG_FIXTURE_DIR, LOG_FIXTURE_SHARD, i));
        }
        if (checkpoint > 0)
                ASSERT_OK(checkpoint_write(f->io,
                                           INCOMING,
                                           LOG_FIXTURE_SHARD,
                                           &(struct checkpoint){
                                                   .index = checkpoint,
                                                   .term = sender_terms(checkpoint),
                                                   .body = (uint8_t *) BODY,
                                                   .body_bytes = strlen(BODY),
                                           }));
        ASSERT_OK(io_sync_dir(f->io, INCOMING));
        ASSERT_OK(io_sync_dir(f->io, LOG_FIXTURE_DIR));
}

/* A replica that has so many entries of its own, in segments of a length of its own. */
static void make_replica(struct log_fixture *f, uint64_t seed, uint64_t n) {
        log_fixture_init(f, seed);
        f->entry_bytes = 100 * 1000;
        ASSERT_OK(log_fixture_open(f));
        if (n >= 3) {
                ASSERT_OK(log_fixture_write(f, 3));
                ASSERT_EQ(shard_log_roll(f->log), 0);
                sim_disk_run_jobs(f->disk);
                n -= 3;
        }
        if (n > 0)
                ASSERT_OK(log_fixture_write(f, n));
}

static const struct log_floor no_floor = {};

static int install(struct log_fixture *f, uint64_t last, uint64_t term, bool joins) {
        const unsigned n = f->n_installed;

        ASSERT_OK(shard_log_install(f->log, last, term, joins, /* is_damaged= */ false, &no_floor));
        sim_disk_run_jobs(f->disk);
        ASSERT_EQ(f->n_installed, n + 1);
        return f->install_result;
}

static bool exists(struct log_fixture *f, const char *path) {
        return io_stat(f->io, path, &(struct io_stat){}) >= 0;
}

/* It is the sender's log, goes on, and is there after a power cut. */
static void check_installed(struct log_fixture *f, uint64_t first) {
        ASSERT_EQ(shard_log_first_index(f->log), first);
        log_fixture_check(f, first, 33, sender_terms);
        ASSERT_FALSE(exists(f, INCOMING));
        ASSERT_EQ(f->report.n_damaged_regions, 0);
        f->term = 2;
        ASSERT_OK(log_fixture_write(f, 2));
        log_fixture_power_cut(f);
        ASSERT_OK(log_fixture_open(f));
        ASSERT_EQ(f->report.n_damaged_regions, 0);
        ASSERT_EQ(shard_log_first_index(f->log), first);
        log_fixture_check(f, first, 35, sender_terms);
}

TEST(it_takes_the_place_of_an_empty_log) {
        for (uint64_t first = 1; first <= 31; first += 10) {
                struct log_fixture sender, f;

                make_sender(&sender);
                log_fixture_init(&f, first);
                f.entry_bytes = sender.entry_bytes;
                ASSERT_OK(log_fixture_open(&f));
                receive(&f, &sender, first, first > 1 ? first + 1 : 0);
                ASSERT_EQ(install(&f, 33, 2, false), 0);
                check_installed(&f, first);
                log_fixture_done(&f);
                log_fixture_done(&sender);
        }
}

TEST(it_takes_the_place_of_another_log) {
        static const uint64_t have[] = { 2, 15, 25, 33, 60 };

        for (size_t i = 0; i < ELEMENTSOF(have); i++) {
                struct log_fixture sender, f;

                make_sender(&sender);
                make_replica(&f, i, have[i]);
                ASSERT_OK(shard_log_save_hardstate(f.log, 7, 3, 99));
                sim_disk_run_jobs(f.disk);
                receive(&f, &sender, 11, 12);
                ASSERT_EQ(install(&f, 33, 2, false), 0);
                check_installed(&f, 11);
                ASSERT_EQ(shard_log_term(f.log), 7);
                ASSERT_EQ(shard_log_vote(f.log), 3);
                ASSERT_EQ(shard_log_vote_incarnation(f.log), 99);
                log_fixture_done(&f);
                log_fixture_done(&sender);
        }
}

TEST(what_was_received_and_is_not_committed_is_cut) {
        for (uint64_t last = 13; last <= 32; last++)
                for (unsigned joins = 0; joins < 2; joins++) {
                        struct log_fixture sender, f;

                        make_sender(&sender);
                        make_replica(&f, last, 12);
                        receive(&f, &sender, 11, 12);
                        ASSERT_EQ(install(&f, last, sender_terms(last), joins), 0);
                        ASSERT_EQ(shard_log_first_index(f.log), joins ? 1 : 11);
                        log_fixture_check(&f, joins ? 1 : 11, last, sender_terms);
                        f.term = 2;
                        while (shard_log_last_index(f.log) + 1 < SENDER_TERM_2) {
                                f.term = 1;
                                ASSERT_OK(log_fixture_write(&f, 1));
                        }
                        f.term = 2;
                        ASSERT_OK(log_fixture_write(&f, 2));
                        log_fixture_power_cut(&f);
                        ASSERT_OK(log_fixture_open(&f));
                        ASSERT_EQ(f.report.n_damaged_regions, 0);
                        log_fixture_check(
                                &f, joins ? 1 : 11, MAX(last, SENDER_TERM_2 - 1) + 2, sender_terms);
                        log_fixture_done(&f);
                        log_fixture_done(&sender);
                }
}

/* A copy of what stays of a file does not fit, or not even the file that is to follow the last one does. */
TEST(without_room_it_is_cut_where_it_is_or_nothing_changes) {
        for (uint64_t last = 13; last <= 33; last++)
                for (unsigned joins = 0; joins < 2; joins++) {
                        struct log_fixture sender, f;

                        make_sender(&sender);
                        make_replica(&f, last, 12);
                        receive(&f, &sender, 11, 12);
                        sim_disk_set_capacity(f.disk, sim_disk_used_bytes(f.disk));
                        ASSERT_ERROR(install(&f, last, sender_terms(last), joins), ENOSPC);
                        log_fixture_check(&f, 1, 12, own_terms);

                        sim_disk_set_capacity(f.disk, 0);
                        sim_disk_fail(f.disk, SIM_DISK_OPEN, "truncate.new", 1, ENOSPC);
                        ASSERT_EQ(install(&f, last, sender_terms(last), joins), 0);
                        (void) sim_disk_fail_clear(f.disk);
                        log_fixture_check(&f, joins ? 1 : 11, last, sender_terms);
                        f.term = 2;
                        ASSERT_OK(log_fixture_write(&f, 1));
                        log_fixture_power_cut(&f);
                        ASSERT_OK(log_fixture_open(&f));
                        ASSERT_EQ(f.report.n_damaged_regions, 0);
                        ASSERT_EQ(shard_log_last_index(f.log), last + 1);
                        log_fixture_done(&f);
                        log_fixture_done(&sender);
                }
}

TEST(it_goes_on_from_what_is_there) {
        /* Whatever the cut in the replica's own files: none, within one, all of the newest. */
        for (uint64_t first = 11; first <= 31; first += 10)
                for (uint64_t have = first - 1; have <= first + 14; have += 7) {
                        struct log_fixture sender, f;

                        make_sender(&sender);
                        make_replica(&f, first * 100 + have, have);
                        receive(&f, &sender, first, 0);
                        if (first > SENDER_TERM_2) { /* 30 is of term 2 there */
                                ASSERT_ERROR(install(&f, 33, 2, true), ESTALE);
                                log_fixture_check(&f, 1, have, own_terms);
                                ASSERT_OK(log_fixture_write(&f, 1));
                                log_fixture_check(&f, 1, have + 1, own_terms);
                        } else {
                                ASSERT_EQ(install(&f, 33, 2, true), 0);
                                check_installed(&f, 1);
                        }
                        log_fixture_done(&f);
                        log_fixture_done(&sender);
                }
}

TEST(it_goes_on_from_before_a_checkpoint_of_ones_own) {
        /* What is committed and has a checkpoint is in what was received too: the sender's files begin
         * where they begin. */
        for (uint64_t checkpoint = 9; checkpoint <= 14; checkpoint++) {
                struct log_fixture sender, f;

                make_sender(&sender);
                make_replica(&f, checkpoint, 15);
                shard_log_set_commit(f.log, checkpoint);
                ASSERT_OK(checkpoint_write(f.io,
                                           LOG_FIXTURE_DIR,
                                           LOG_FIXTURE_SHARD,
                                           &(struct checkpoint){ .index = checkpoint, .term = 1 }));
                receive(&f, &sender, 11, 0);
                ASSERT_EQ(install(&f, 33, 2, true), 0);
                check_installed(&f, 1);
                log_fixture_done(&f);
                log_fixture_done(&sender);
        }
}

TEST(where_nothing_of_the_log_is_before_it_it_takes_its_place) {
        /* What was dropped here ends with this one: within the first file received, or right before it. */
        for (uint64_t dropped = 10; dropped <= 19; dropped++) {
                struct log_fixture sender, f;

                make_sender(&sender);
                make_replica(&f, dropped, dropped);
                ASSERT_EQ(shard_log_roll(f.log), 0);
                sim_disk_run_jobs(f.disk);
                ASSERT_OK(log_fixture_write(&f, 5));
                shard_log_set_commit(f.log, dropped);
                ASSERT_OK(shard_log_drop(f.log, dropped));
                sim_disk_run_jobs(f.disk);
                ASSERT_EQ(shard_log_first_index(f.log), dropped + 1);
                receive(&f, &sender, 11, 12);
                ASSERT_EQ(install(&f, 33, 2, true), 0);
                check_installed(&f, 11);
                log_fixture_done(&f);
                log_fixture_done(&sender);
        }
}

TEST(a_checkpoint_alone_leaves_an_empty_log_behind_it) {
        struct log_fixture f;
        struct log_tail *t = NULL;

        make_replica(&f, 1, 5);
        ASSERT_OK(io_mkdir(f.io, INCOMING));
        ASSERT_OK(checkpoint_write(
                f.io, INCOMING, LOG_FIXTURE_SHARD, &(struct checkpoint){ .index = 40, .term = 6 }));
        ASSERT_EQ(install(&f, 40, 6, false), 0);
        ASSERT_EQ(shard_log_first_index(f.log), 41);
        ASSERT_EQ(shard_log_last_index(f.log), 40);
        ASSERT_EQ(shard_log_last_term(f.log), 6);
        ASSERT_OK(shard_log_tail(f.log, &t));
        ASSERT_EQ(t->n_runs, 1);
        ASSERT_EQ(t->runs[0].first_index, 40);
        ASSERT_EQ(t->runs[0].term, 6);
        t = log_tail_free(t);
        f.term = 6;
        ASSERT_OK(log_fixture_write(&f, 2));
        log_fixture_power_cut(&f);
        ASSERT_OK(log_fixture_open(&f));
        ASSERT_EQ(f.report.n_damaged_regions, 0);
        ASSERT_EQ(shard_log_first_index(f.log), 41);
        ASSERT_EQ(shard_log_last_index(f.log), 42);
        log_fixture_done(&f);
}

TEST(what_the_log_has_already_is_not_installed) {
        struct log_fixture sender, f;

        make_sender(&sender);
        make_replica(&f, 1, 20);
        f.term = 2;
        ASSERT_OK(log_fixture_write(&f, 20));
        receive(&f, &sender, 1, 0);
        ASSERT_EQ(install(&f, 33, 2, false), 1);
        log_fixture_check(&f, 1, 40, sender_terms); /* what it has behind that stays */
        ASSERT_FALSE(exists(&f, INCOMING));
        log_fixture_done(&f);
        log_fixture_done(&sender);
}

TEST(two_in_quick_succession_and_the_same_again) {
        struct log_fixture sender, f;

        make_sender(&sender);
        make_replica(&f, 1, 15);
        receive(&f, &sender, 11, 12);
        ASSERT_OK(shard_log_install(f.log, 33, 2, false, false, &no_floor));
        ASSERT_ERROR(shard_log_install(f.log, 33, 2, false, false, &no_floor), EBUSY);
        ASSERT_ERROR(shard_log_truncate(f.log, 15), EBUSY);
        sim_disk_run_jobs(f.disk);
        ASSERT_EQ(f.install_result, 0);
        receive(&f, &sender, 11, 12);
        ASSERT_EQ(install(&f, 33, 2, false), 1);
        receive(&f, &sender, 31, 32);
        sim_disk_run_jobs(f.disk);
        ASSERT_EQ(install(&f, 33, 2, false), 1);
        check_installed(&f, 11);
        log_fixture_done(&f);
        log_fixture_done(&sender);
}

TEST(what_does_not_fit_changes_nothing) {
        struct log_fixture sender, f;

        make_sender(&sender);
        make_replica(&f, 1, 15);
        ASSERT_ERROR(install(&f, 33, 2, false), EBADMSG); /* nothing is there */

        receive(&f, &sender, 11, 12);
        ASSERT_ERROR(install(&f, 33, 3, false), EBADMSG);
        ASSERT_ERROR(install(&f, 34, 2, false), EBADMSG);
        ASSERT_ERROR(install(&f, 11, 1, false), EBADMSG); /* behind that is the checkpoint */
        ASSERT_OK(io_unlink(f.io, INCOMING "/00000000000000000021.log"));
        ASSERT_ERROR(install(&f, 33, 2, false), EBADMSG); /* a hole */

        receive(&f, &sender, 21, 12); /* one in front of which state and log do not meet */
        ASSERT_ERROR(install(&f, 33, 2, false), EBADMSG);
        receive(&f, &sender, 1, 0);
        ASSERT_ERROR(install(&f, 33, 2, true), EBADMSG); /* nothing is before 1 */

        receive(&f, &sender, 11, 12);
        ASSERT_OK(sim_disk_flip_bit(f.disk, INCOMING "/checkpoint-00000000000000000012", 66, 1));
        ASSERT_ERROR(install(&f, 33, 2, false), EBADMSG);
        receive(&f, &sender, 11, 12);
        ASSERT_OK(sim_disk_flip_bit(f.disk, INCOMING "/00000000000000000021.log", 30, 1));
        ASSERT_ERROR(install(&f, 33, 2, false), EBADMSG);

        log_fixture_check(&f, 1, 15, own_terms);
        ASSERT_OK(log_fixture_write(&f, 3));
        log_fixture_power_cut(&f);
        ASSERT_OK(log_fixture_open(&f));
        log_fixture_check(&f, 1, 18, own_terms);
        log_fixture_done(&f);
        log_fixture_done(&sender);
}

TEST(what_was_appended_before_is_written_first_and_a_vote_is_saved_behind_it) {
        struct log_fixture sender, f;
        struct entry e;

        make_sender(&sender);
        make_replica(&f, 1, 15);
        ASSERT_OK(log_fixture_append(&f, 2)); /* under way */
        ASSERT_OK(log_fixture_append(&f, 2)); /* gathering */
        ASSERT_OK(shard_log_install(f.log, 33, 2, false, false, &no_floor));
        log_fixture_entry(20, 1, 0, &e);
        ASSERT_ERROR(shard_log_append(f.log, &e), EAGAIN);
        sim_disk_run_jobs(f.disk);
        ASSERT_ERROR(f.install_result, EBADMSG);
        log_fixture_check(&f, 1, 19, own_terms);

        receive(&f, &sender, 11, 12);
        ASSERT_OK(shard_log_install(f.log, 33, 2, false, false, &no_floor));
        ASSERT_OK(shard_log_save_hardstate(f.log, 9, 2, 5));
        sim_disk_run_jobs(f.disk);
        ASSERT_EQ(f.install_result, 0);
        ASSERT_EQ(f.n_saved, 1);
        check_installed(&f, 11);
        ASSERT_EQ(shard_log_term(f.log), 9);
        log_fixture_done(&f);
        log_fixture_done(&sender);
}

/* Term and vote leave the floor alone; it goes when it is said, and not that of an installation which
 * comes between. */
TEST(what_may_have_been_acknowledged_is_kept_until_it_is_forgotten) {
        const struct log_floor wanted = { .index = 40, .term = 2 };
        struct log_fixture sender, f;
        struct log_floor floor;

        make_sender(&sender);
        make_replica(&f, 1, 15);
        receive(&f, &sender, 11, 12);
        shard_log_forget_floor(f.log);
        ASSERT_OK(shard_log_install(f.log, 33, 2, false, false, &wanted));
        ASSERT_OK(shard_log_save_hardstate(f.log, 9, 2, 5));
        sim_disk_run_jobs(f.disk);
        ASSERT_EQ(f.install_result, 0);
        ASSERT_EQ(f.n_saved, 1);
        for (unsigned i = 0; i < 2; i++) {
                shard_log_floor(f.log, &floor);
                ASSERT_EQ(floor.index, 40);
                ASSERT_EQ(floor.term, 2);
                log_fixture_power_cut(&f);
                ASSERT_OK(log_fixture_open(&f));
        }
        ASSERT_EQ(shard_log_term(f.log), 9);

        shard_log_forget_floor(f.log);
        ASSERT_OK(shard_log_save_hardstate(f.log, 10, 2, 5));
        sim_disk_run_jobs(f.disk);
        log_fixture_power_cut(&f);
        ASSERT_OK(log_fixture_open(&f));
        shard_log_floor(f.log, &floor);
        ASSERT_EQ(floor.index, 0);
        ASSERT_EQ(shard_log_term(f.log), 10);
        log_fixture_done(&f);
        log_fixture_done(&sender);
}

/* Which entries a log needs no more rests on its checkpoints: of another one's that says nothing. */
TEST(what_was_to_go_of_the_old_log_does_not_go_of_the_new_one) {
        struct log_fixture sender, f;

        make_sender(&sender);
        make_replica(&f, 1, 15);
        shard_log_set_commit(f.log, 15);
        receive(&f, &sender, 1, 5);
        ASSERT_OK(shard_log_install(
                f.log, 33, 2, /* joins= */ false, /* is_damaged= */ false, &no_floor));
        ASSERT_OK(shard_log_drop(f.log, 14)); /* waits for it */
        sim_disk_run_jobs(f.disk);
        ASSERT_EQ(f.install_result, 0);
        check_installed(&f, 1);
        log_fixture_done(&f);
        log_fixture_done(&sender);
}

TEST(readers_that_began_before_go_on) {
        _cleanup_(log_scan_freep) struct log_scan *scan = NULL;
        struct log_fixture sender, f;
        struct entry e;

        make_sender(&sender);
        make_replica(&f, 1, 25);
        ASSERT_OK(shard_log_scan(f.log, 1, 25, ENTRY_VERIFY_BATCHES, &scan));
        ASSERT_EQ(log_scan_next(scan, &e), 1);
        receive(&f, &sender, 11, 12);
        ASSERT_EQ(install(&f, 33, 2, false), 0);
        for (uint64_t i = 2; i <= 25; i++) {
                ASSERT_EQ(log_scan_next(scan, &e), 1);
                ASSERT_EQ(e.index, i);
                ASSERT_EQ(e.term, 1);
        }
        ASSERT_EQ(log_scan_next(scan, &e), 0);
        scan = log_scan_free(scan);
        check_installed(&f, 11);
        log_fixture_done(&f);
        log_fixture_done(&sender);
}

/* Damage of any kind: in the open file's middle, in its tail, its header, a file's footer. */
TEST(a_damaged_log_is_replaced) {
        static const struct {
                const char *path;
                uint64_t pos;
        } damage[] = {
                { "/00000000000000000024.log", SEGMENT_HEADER_BYTES + 1000 },
                { "/00000000000000000024.log", SEGMENT_HEADER_BYTES + 12 },
                { "/00000000000000000024.log", 30 },
                { "/00000000000000000001.log", 30 },
        };

        for (size_t i = 0; i < ELEMENTSOF(damage); i++) {
                _cleanup_(mem_freep) char *path =
                        mem_asprintf(LOG_FIXTURE_DIR "%s", damage[i].path);
                struct log_fixture sender, f;

                make_sender(&sender);
                make_replica(&f, i, 20);
                f.term = 2;
                ASSERT_OK(log_fixture_write(&f, 13)); /* the very log, but for the damage */
                sim_disk_advance(f.disk, USEC_PER_SEC);
                sim_disk_run_jobs(f.disk);
                log_fixture_close(&f);
                ASSERT_OK(sim_disk_flip_bit(f.disk, path, damage[i].pos, 3));
                ASSERT_OK(log_fixture_open(&f));
                ASSERT_GE(f.report.n_damaged_regions, 1);
                receive(&f, &sender, 11, 12);
                ASSERT_ERROR(install(&f, 33, 2, true), EBADMSG); /* what is damaged does not stay */
                ASSERT_EQ(install(&f, 33, 2, false), 0);
                check_installed(&f, 11);
                log_fixture_done(&f);
                log_fixture_done(&sender);
        }
}

/* ---- Crashes and errors ---- */

enum shape {
        REPLACES,
        REPLACES_EMPTY,
        JOINS,
        JOINS_AT_END,
        JOINS_BEFORE_CHECKPOINT,
        DAMAGED,
        _SHAPE_MAX,
};

/* What each installation says may have been acknowledged beyond it. */
static const struct log_floor floor_of_shape[] = {
        [REPLACES] = { .index = 60, .term = 2 },
        [REPLACES_EMPTY] = {},
        [JOINS] = { .index = 70, .term = 3 },
        [JOINS_AT_END] = { .index = 34, .term = 2, .is_blind = true },
        [DAMAGED] = { .is_blind = true },
};

/* With the new log, and only with it. */
static void check_floor(const struct log_fixture *f, enum shape shape, bool is_new) {
        const struct log_floor *want = is_new ? floor_of_shape + shape : &no_floor;
        struct log_floor floor;

        shard_log_floor(f->log, &floor);
        ASSERT_EQ(floor.index, want->index);
        ASSERT_EQ(floor.term, want->term);
        ASSERT_EQ(floor.is_blind, want->is_blind);
}

static uint64_t make_shape(struct log_fixture *f, struct log_fixture *sender, enum shape shape) {
        const uint64_t have = shape == REPLACES_EMPTY ? 0 : shape == JOINS_AT_END ? 10 : 25;

        make_replica(f, shape, have);
        sim_disk_advance(f->disk, USEC_PER_SEC);
        sim_disk_run_jobs(f->disk);
        log_fixture_close(f);
        if (shape == JOINS_BEFORE_CHECKPOINT)
                ASSERT_OK(checkpoint_write(f->io,
                                           LOG_FIXTURE_DIR,
                                           LOG_FIXTURE_SHARD,
                                           &(struct checkpoint){ .index = 14, .term = 1 }));
        if (shape == DAMAGED)
                ASSERT_OK(sim_disk_flip_bit(f->disk,
                                            LOG_FIXTURE_DIR "/00000000000000000024.log",
                                            SEGMENT_HEADER_BYTES + 1000,
                                            3));
        receive(f, sender, 11, shape == JOINS_AT_END ? 0 : 12);
        return have;
}

static void copy_shape(struct log_fixture *f, const struct log_fixture *base, uint64_t seed) {
        *f = *base;
        ASSERT_OK(sim_disk_clone(base->disk, seed, &f->disk));
        f->io = sim_disk_io(f->disk);
        f->n_installed = 0;
        ASSERT_OK(log_fixture_open(f));
}

static bool shape_joins(enum shape shape) {
        return shape == JOINS || shape == JOINS_AT_END || shape == JOINS_BEFORE_CHECKPOINT;
}

/* The log is the old one, or the new one; new where it was said to be. And goes on. */
static bool check_either(struct log_fixture *f, enum shape shape, uint64_t have, bool was_told) {
        const bool is_new = shard_log_last_index(f->log) == 33;
        const uint64_t first = shape_joins(shape) || !is_new ? 1 : 11;

        ASSERT_TRUE(is_new || !was_told);
        check_floor(f, shape, is_new);
        ASSERT_EQ(shard_log_first_index(f->log), first);
        ASSERT_EQ(f->report.n_damaged_regions, !is_new && shape == DAMAGED);
        if (!is_new && shape == DAMAGED)
                return false;
        log_fixture_check(f, first, is_new ? 33 : have, is_new ? sender_terms : own_terms);
        f->term = is_new ? 2 : 1;
        ASSERT_OK(log_fixture_write(f, 1));
        ASSERT_OK(log_fixture_write(f, 1));
        log_fixture_power_cut(f);
        ASSERT_OK(log_fixture_open(f));
        ASSERT_EQ(f->report.n_damaged_regions, 0);
        log_fixture_check(f, first, is_new ? 35 : have + 2, is_new ? sender_terms : own_terms);
        check_floor(f, shape, is_new);
        return is_new;
}

/* A crash in the n-th operation, and another one in the start that carries it out. */
static bool crash_in_install(const struct log_fixture *base,
                             enum shape shape,
                             uint64_t have,
                             uint64_t seed,
                             uint64_t n,
                             unsigned *n_carried_out) {
        struct log_fixture f;
        bool has_crashed, was_told;

        copy_shape(&f, base, seed * 1000 + n);
        sim_disk_crash_at(f.disk, n);
        ASSERT_OK(
                shard_log_install(f.log, 33, 2, shape_joins(shape), false, &floor_of_shape[shape]));
        sim_disk_run_jobs(f.disk);
        has_crashed = sim_disk_has_crashed(f.disk);
        was_told = f.n_installed > 0 && f.install_result == 0;
        if (seed == 0)
                log_fixture_kill(&f);
        else
                log_fixture_power_cut(&f);

        sim_disk_crash_at(f.disk, 1 + (n * 7 + seed) % 17);
        (void) log_fixture_open(&f);
        log_fixture_power_cut(&f);

        ASSERT_OK(log_fixture_open(&f));
        *n_carried_out += f.report.intent_carried_out;
        (void) check_either(&f, shape, have, was_told);
        log_fixture_done(&f);
        return has_crashed;
}

TEST(a_crash_at_any_step_leaves_the_old_log_or_the_new_one, .timeout_sec = 240) {
        struct log_fixture sender;
        unsigned n_carried_out = 0;

        make_sender(&sender);
        for (enum shape shape = 0; shape < _SHAPE_MAX; shape++) {
                struct log_fixture base;
                const uint64_t have = make_shape(&base, &sender, shape);

                for (uint64_t seed = 0; seed < 3; seed++) {
                        uint64_t n = 1;

                        while (crash_in_install(&base, shape, have, seed, n, &n_carried_out))
                                n++;
                        ASSERT_GE(n, 20);
                }
                log_fixture_done(&base);
        }
        ASSERT_GE(n_carried_out, 60);
        log_fixture_done(&sender);
}

TEST(an_error_at_any_step_refuses_it_or_stops_the_log, .timeout_sec = 120) {
        struct log_fixture sender;

        make_sender(&sender);
        for (enum shape shape = 0; shape < _SHAPE_MAX; shape++) {
                struct log_fixture base;
                const uint64_t have = make_shape(&base, &sender, shape);

                for (uint64_t n = 1, n_left = 0; n_left == 0; n++) {
                        struct log_fixture f;
                        bool was_told;

                        copy_shape(&f, &base, n);
                        sim_disk_fail(f.disk,
                                      SIM_DISK_OPEN | SIM_DISK_READ | SIM_DISK_WRITE |
                                              SIM_DISK_SYNC | SIM_DISK_RENAME | SIM_DISK_UNLINK |
                                              SIM_DISK_SYNC_DIR | SIM_DISK_LIST,
                                      NULL,
                                      n,
                                      EIO);
                        ASSERT_OK(shard_log_install(
                                f.log, 33, 2, shape_joins(shape), false, &floor_of_shape[shape]));
                        sim_disk_run_jobs(f.disk);
                        n_left = sim_disk_fail_clear(f.disk);
                        ASSERT_TRUE(f.n_installed > 0 || f.error < 0);
                        was_told = f.n_installed > 0 && f.install_result == 0;
                        if (f.n_installed > 0 && f.install_result < 0) {
                                ASSERT_EQ(f.error, 0); /* it goes on as it was */
                                ASSERT_EQ(shard_log_last_index(f.log), have);
                        }

                        log_fixture_power_cut(&f);
                        ASSERT_OK(log_fixture_open(&f));
                        (void) check_either(&f, shape, have, was_told);
                        log_fixture_done(&f);
                }
                log_fixture_done(&base);
        }
        log_fixture_done(&sender);
}

/* ---- What is received ---- */

TEST(no_flipped_bit_of_a_segment_passes, .timeout_sec = 60) {
        static const char path[] = INCOMING "/00000000000000000021.log";
        struct log_fixture sender, f;
        struct segment *s = NULL;
        uint64_t end, zeroed = 0;

        make_sender(&sender);
        make_replica(&f, 1, 0);
        receive(&f, &sender, 21, 0);
        ASSERT_OK(segment_open(f.io, INCOMING, LOG_FIXTURE_SHARD, 21, IO_OPEN_READ, &s));
        ASSERT_EQ(segment_read_footer(s), 1);
        end = s->end_pos + SEGMENT_FOOTER_BYTES;
        segment_unref(s);

        for (uint64_t pos = 0; pos < end; pos += pos < 8192 || pos > end - 600 ? 3 : 997) {
                uint8_t byte;
                int r;

                ASSERT_EQ(sim_disk_peek(f.disk, path, &byte, 1, pos), 1);
                ASSERT_OK(sim_disk_flip_bit(f.disk, path, pos, pos % 8));
                r = incoming_verify_segment(f.io, LOG_FIXTURE_DIR, LOG_FIXTURE_SHARD, 21);
                if (r >= 0) {
                        /* Padding behind a group, and behind an entry, says nothing. */
                        ASSERT_EQ(byte, 0);
                        zeroed++;
                } else
                        ASSERT_ERROR(r, EBADMSG);
                ASSERT_OK(sim_disk_flip_bit(f.disk, path, pos, pos % 8));
        }
        ASSERT_LT(zeroed, 200);
        ASSERT_OK(incoming_verify_segment(f.io, LOG_FIXTURE_DIR, LOG_FIXTURE_SHARD, 21));
        ASSERT_ERROR(incoming_verify_segment(f.io, LOG_FIXTURE_DIR, LOG_FIXTURE_SHARD + 1, 21),
                     EBADMSG);
        ASSERT_ERROR(incoming_verify_segment(f.io, LOG_FIXTURE_DIR, LOG_FIXTURE_SHARD, 22), ENOENT);
        log_fixture_done(&f);
        log_fixture_done(&sender);
}

TEST(without_memory_it_says_so) {
        struct log_fixture sender, f;

        make_sender(&sender);
        make_replica(&f, 1, 0);
        receive(&f, &sender, 21, 22);
        FAULT_SWEEP {
                struct log_scan *scan = NULL;
                struct incoming in;
                int r;

                r = incoming_verify_segment(f.io, LOG_FIXTURE_DIR, LOG_FIXTURE_SHARD, 31);
                if (r >= 0)
                        r = incoming_look(f.io, LOG_FIXTURE_DIR, LOG_FIXTURE_SHARD, &in);
                if (r >= 0)
                        r = incoming_scan(f.io,
                                          LOG_FIXTURE_DIR,
                                          LOG_FIXTURE_SHARD,
                                          23,
                                          33,
                                          ENTRY_VERIFY_HEADER,
                                          &scan);
                if (r == -ENOMEM)
                        continue;
                ASSERT_OK(r);
                ASSERT_EQ(in.first_index, 21);
                ASSERT_EQ(in.previous_term, 1);
                ASSERT_EQ(in.last_index, 33);
                ASSERT_EQ(in.checkpoint_index, 22);
                log_scan_free(scan);
        }
        log_fixture_done(&f);
        log_fixture_done(&sender);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Verifying a directory: no byte of it can change without being found. */
#include "offline/verify.h"

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/crc32c.h"
#include "offline/offline-log.h"
#include "offline/offline.h"
#include "tests/lib/test.h"
#include "tests/sim/world/disk.h"
#include "tests/unit/offline/test-node-samples.h"

static struct sim_disk *disk_of_sample(struct sample_node *n) {
        struct sim_disk *disk;

        ASSERT_OK(sim_disk_new(1, &disk));
        sample_node_make(sim_disk_io(disk), 1, n);
        return disk;
}

TEST(a_good_directory_has_nothing_to_tell) {
        static const struct verify_events events = { .on_finding = sample_on_finding };
        struct sample_node n;
        struct sim_disk *disk = disk_of_sample(&n);
        struct sample_findings found = {};
        struct verify_sums sums;
        uint64_t n_bytes, n_messages = 0;

        ASSERT_OK(verify_directory(sim_disk_io(disk), SAMPLE_NODE, &events, &found, &sums));
        if (found.n_damaged + found.n_notes > 0)
                ASSERT_STREQ(found.last, "");
        ASSERT_EQ(sums.n_entries, SAMPLE_LAST + 3u);
        for (unsigned i = 1; i <= SAMPLE_PARTITIONS; i++)
                n_messages += n.next_offset[i];
        ASSERT_EQ(sums.n_messages, n_messages);
        ASSERT_OK(verify_measure(sim_disk_io(disk), SAMPLE_NODE, &n_bytes));
        ASSERT_TRUE(n_bytes > 4 * 4096u);

        sample_node_done(&n);
        sim_disk_free(disk);
}

/* Every byte of every file, one after the other. */
static void flip_all_of(struct sim_disk *disk, const char *path) {
        struct io *io = sim_disk_io(disk);
        uint64_t size;

        ASSERT_OK(sim_disk_peek_size(disk, path, &size));
        for (uint64_t pos = 0; pos < size; pos++) {
                const unsigned bit = (unsigned) (pos * 5 + size) % 8;
                struct sample_findings found;
                int r;

                ASSERT_OK(sim_disk_flip_bit(disk, path, pos, bit));
                r = sample_verify(io, SAMPLE_NODE, &found);
                if (r != -EPROTONOSUPPORT) {
                        ASSERT_OK(r);
                        if (found.n_damaged + found.n_notes == 0) {
                                (void) printf("# %s, position %llu, bit %u\n",
                                              path,
                                              (unsigned long long) pos,
                                              bit);
                                ASSERT_TRUE(found.n_damaged + found.n_notes > 0);
                        }
                }
                ASSERT_OK(sim_disk_flip_bit(disk, path, pos, bit));
        }
}

TEST(no_byte_changes_unseen, .timeout_sec = 120) {
        static const char *const folders[] = { SAMPLE_NODE, SAMPLE_META, SAMPLE_SHARD };
        struct sample_node n;
        struct sim_disk *disk = disk_of_sample(&n);
        unsigned n_files = 0;

        for (size_t i = 0; i < ELEMENTSOF(folders); i++) {
                char **names;
                size_t n_names;

                ASSERT_OK(io_list(sim_disk_io(disk), folders[i], &names, &n_names));
                for (size_t k = 0; k < n_names; k++) {
                        _cleanup_(mem_freep) char *path =
                                mem_asprintf("%s/%s", folders[i], names[k]);
                        struct io_stat st;

                        ASSERT_OK(io_stat(sim_disk_io(disk), path, &st));
                        if (st.is_dir)
                                continue;
                        flip_all_of(disk, path);
                        n_files++;
                }
                io_names_free(names, n_names);
        }
        ASSERT_EQ(n_files,
                  10u); /* node, lock; hard state, log, checkpoint; and two logs, an index */

        sample_node_done(&n);
        sim_disk_free(disk);
}

TEST(a_damaged_batch_is_named_with_partition_and_offset) {
        struct sample_node n;
        struct sim_disk *disk = disk_of_sample(&n);
        struct sample_findings found;

        /* The last byte of the first batch of the second entry: behind the headers of the first
         * group and of two entries. */
        ASSERT_OK(sim_disk_flip_bit(disk,
                                    SAMPLE_SHARD "/00000000000000000001.log",
                                    SEGMENT_HEADER_BYTES + GROUP_HEADER_BYTES +
                                            2 * ENTRY_HEADER_BYTES + SLICE_HEADER_BYTES +
                                            SAMPLE_BATCH_BYTES - 1,
                                    0));
        ASSERT_OK(sample_verify(sim_disk_io(disk), SAMPLE_NODE, &found));
        ASSERT_EQ(found.n_damaged, 2u); /* and that its offsets are missing before the next one */
        sample_node_done(&n);
        sim_disk_free(disk);
}

/* It is read by the megabyte: what is good before the bad sector is no damage for that. */
TEST(what_cannot_be_read_is_no_more_than_what_is_bad) {
        static const struct {
                const char *path;
                uint64_t pos;
                const char *said;
        } cases[] = {
                /* the last sector of a closed file, its footer */
                { SAMPLE_SHARD "/00000000000000000001.log",
                  7680,
                  SAMPLE_SHARD "/00000000000000000001.log@7680: entries 0..0, partition 0: the "
                               "footer is missing or invalid" },
                { SAMPLE_SHARD "/00000000000000000001.idx",
                  0,
                  SAMPLE_SHARD "/00000000000000000001.idx@0: entries 0..0, partition 0: the "
                               "index file is corrupt; it will be rebuilt when needed" },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct sample_node n;
                struct sim_disk *disk = disk_of_sample(&n);
                struct sample_findings found;

                sim_disk_kill(disk);
                sim_disk_restart(disk);
                ASSERT_OK(sim_disk_break_range(disk, cases[i].path, cases[i].pos, 1));
                ASSERT_OK(sample_verify(sim_disk_io(disk), SAMPLE_NODE, &found));
                ASSERT_EQ(found.n_damaged, 1u);
                ASSERT_STREQ(found.last, cases[i].said);
                sample_node_done(&n);
                sim_disk_free(disk);
        }
}

TEST(files_that_are_missing_are_missed) {
        static const char *const paths[] = {
                SAMPLE_SHARD "/00000000000000000001.log",
                SAMPLE_SHARD "/hardstate",
                SAMPLE_NODE "/node",
        };

        for (size_t i = 0; i < ELEMENTSOF(paths); i++) {
                struct sample_node n;
                struct sim_disk *disk = disk_of_sample(&n);
                struct sample_findings found;

                ASSERT_OK(io_unlink(sim_disk_io(disk), paths[i]));
                ASSERT_OK(sample_verify(sim_disk_io(disk), SAMPLE_NODE, &found));
                ASSERT_TRUE(found.n_damaged > 0);
                sample_node_done(&n);
                sim_disk_free(disk);
        }
}

/* Its generation is one less than that of the file. */
TEST(an_index_that_a_cut_file_left_behind_is_no_damage) {
        static const char path[] = SAMPLE_SHARD "/00000000000000000001.idx";
        struct sample_node n;
        struct sim_disk *disk = disk_of_sample(&n);
        struct sample_findings found;
        uint8_t header[64];
        struct io_file *file;

        ASSERT_OK(io_open(sim_disk_io(disk), path, IO_OPEN_READ | IO_OPEN_WRITE, &file));
        ASSERT_EQ(io_pread(file, header, sizeof(header), 0, 0), (ssize_t) sizeof(header));
        le64_store(header + 32, le64_load(header + 32) - 1);
        le32_store(header, crc32c(0, header + 4, sizeof(header) - 4));
        ASSERT_OK(io_pwrite(file, header, sizeof(header), 0));
        ASSERT_OK(sample_verify(sim_disk_io(disk), SAMPLE_NODE, &found));
        ASSERT_EQ(found.n_damaged, 0u);
        ASSERT_EQ(found.n_notes, 1u);

        io_file_unref(file);
        sample_node_done(&n);
        sim_disk_free(disk);
}

TEST(a_log_begins_where_its_newest_checkpoint_says) {
        struct sample_node n;
        struct sim_disk *disk = disk_of_sample(&n);
        struct sample_findings found;
        uint64_t start_index;

        ASSERT_OK(io_unlink(sim_disk_io(disk), SAMPLE_SHARD "/00000000000000000001.log"));
        ASSERT_OK(io_unlink(sim_disk_io(disk), SAMPLE_SHARD "/00000000000000000001.idx"));
        sample_checkpoint(sim_disk_io(disk), SAMPLE_SHARD, 1, n.state);
        ASSERT_OK(sample_verify(sim_disk_io(disk), SAMPLE_NODE, &found));
        ASSERT_EQ(found.n_damaged, 1u);
        ASSERT_STREQ(found.last,
                     SAMPLE_SHARD "@0: entries 1..8, partition 0: a segment file is missing");

        n.state->log_start_index = SAMPLE_CLOSED;
        sample_checkpoint(sim_disk_io(disk), SAMPLE_SHARD, 1, n.state);
        ASSERT_OK(offline_log_start(sim_disk_io(disk), SAMPLE_SHARD, 1, &start_index));
        ASSERT_EQ(start_index, SAMPLE_CLOSED + 1u);
        ASSERT_OK(sample_verify(sim_disk_io(disk), SAMPLE_NODE, &found));
        ASSERT_EQ(found.n_damaged, 0u);

        sample_node_done(&n);
        sim_disk_free(disk);
}

/* Shard 1 anew, of three files: entries 1 to 5, 6 to 10, and 11 on. */
static void make_three_files(struct io *io, struct sample_node *n) {
        static const uint64_t ends[] = { 5, 10, SAMPLE_LAST };
        struct sample_segment s;
        uint64_t first_index = 1;
        char **names;
        size_t n_names;

        ASSERT_OK(io_list(io, SAMPLE_SHARD, &names, &n_names));
        for (size_t i = 0; i < n_names; i++) {
                _cleanup_(mem_freep) char *path = mem_asprintf(SAMPLE_SHARD "/%s", names[i]);

                if (!streq(names[i], "hardstate"))
                        ASSERT_OK(io_unlink(io, path));
        }
        io_names_free(names, n_names);

        sample_node_done(n);
        *n = (struct sample_node){};
        ASSERT_OK(state_new(&n->state));
        for (size_t i = 0; i < ELEMENTSOF(ends); i++) {
                sample_segment_init_of(&s, io, SAMPLE_SHARD, 1, first_index, 100 + (uint32_t) i);
                if (i == 0)
                        sample_noop(&s, n->state);
                while (s.next_index <= ends[i])
                        sample_messages(n, &s, 1);
                sample_segment_flush(&s);
                if (i + 1 < ELEMENTSOF(ends)) {
                        s.segment->last_time_ms = n->state->time_ms;
                        sample_segment_close(&s);
                        ASSERT_OK(index_rebuild(io, s.segment));
                } else
                        sample_zero(&s);
                sample_segment_done(&s);
                first_index = ends[i] + 1;
        }
}

TEST(a_log_that_ends_before_its_newest_checkpoint_has_lost_a_file) {
        struct sample_node n;
        struct sim_disk *disk = disk_of_sample(&n);
        struct sample_findings found;

        make_three_files(sim_disk_io(disk), &n);
        sample_checkpoint(sim_disk_io(disk), SAMPLE_SHARD, 1, n.state);
        ASSERT_OK(sample_verify(sim_disk_io(disk), SAMPLE_NODE, &found));
        ASSERT_EQ(found.n_damaged, 0u);

        ASSERT_OK(io_unlink(sim_disk_io(disk), SAMPLE_SHARD "/00000000000000000011.log"));
        ASSERT_OK(sample_verify(sim_disk_io(disk), SAMPLE_NODE, &found));
        ASSERT_EQ(found.n_damaged, 1u);
        ASSERT_NOT_NULL(strstr(found.last, "entries 11.."));
        ASSERT_NOT_NULL(
                strstr(found.last,
                       "a checkpoint covers these entries, but no segment file contains them"));

        sample_node_done(&n);
        sim_disk_free(disk);
}

/* A node that runs, and drops its first two files at some time. */
struct dropping {
        struct sample_findings found; /* first: it is what sample_on_finding() takes */
        struct io *io;
        struct sample_node *node;
        unsigned n_left;
};

static bool drop_on_progress(void *userdata, uint64_t n_bytes) {
        struct dropping *d = userdata;

        (void) n_bytes;
        if (d->n_left == 0 || --d->n_left > 0)
                return true;
        d->node->state->log_start_index = 10;
        sample_checkpoint(d->io, SAMPLE_SHARD, 1, d->node->state);
        ASSERT_OK(io_unlink(d->io, SAMPLE_SHARD "/00000000000000000001.log"));
        ASSERT_OK(io_unlink(d->io, SAMPLE_SHARD "/00000000000000000001.idx"));
        ASSERT_OK(io_unlink(d->io, SAMPLE_SHARD "/00000000000000000006.log"));
        ASSERT_OK(io_unlink(d->io, SAMPLE_SHARD "/00000000000000000006.idx"));
        return true;
}

TEST(what_a_node_drops_meanwhile_is_no_damage) {
        static const struct verify_events events = {
                .on_finding = sample_on_finding,
                .on_progress = drop_on_progress,
        };

        for (unsigned at = 1;; at++) {
                struct sample_node n;
                struct sim_disk *disk = disk_of_sample(&n);
                struct dropping d = { .io = sim_disk_io(disk), .node = &n, .n_left = at };
                struct verify_sums sums;

                make_three_files(d.io, &n);
                ASSERT_OK(verify_directory(d.io, SAMPLE_NODE, &events, &d, &sums));
                if (d.found.n_damaged > 0)
                        ASSERT_STREQ(d.found.last, "");
                sample_node_done(&n);
                sim_disk_free(disk);
                if (d.n_left > 0) { /* it was over before */
                        ASSERT_TRUE(at > 5);
                        break;
                }
        }
}

/* Its replica was too far behind, and was sent the log as another one has it. */
TEST(a_log_that_is_replaced_while_it_is_read_is_not_damaged) {
        static const char *const files[] = {
                "/00000000000000000001.log",
                "/00000000000000000001.idx",
                "/00000000000000000009.log",
        };
        const uint64_t first_index = SAMPLE_LAST + 10;
        struct sample_node n;
        struct sim_disk *disk = disk_of_sample(&n);
        struct io *io = sim_disk_io(disk);
        struct offline_damage damage;
        struct offline_log *l;
        struct sample_segment s;
        struct entry e;

        ASSERT_OK(offline_log_open(io, SAMPLE_SHARD, 1, &l));
        for (uint64_t i = 1; i <= SAMPLE_LAST; i++)
                ASSERT_EQ(offline_log_next(l, SAMPLE_LAST, &e), 1);
        ASSERT_EQ(e.index, SAMPLE_LAST);

        for (size_t i = 0; i < ELEMENTSOF(files); i++) {
                _cleanup_(mem_freep) char *path = mem_asprintf(SAMPLE_SHARD "%s", files[i]);

                ASSERT_OK(io_unlink(io, path));
        }
        n.state->index = n.state->log_start_index = first_index - 1;
        sample_checkpoint(io, SAMPLE_SHARD, 1, n.state);
        sample_segment_init_of(&s, io, SAMPLE_SHARD, 1, first_index, 100);
        sample_noop(&s, n.state);
        sample_segment_flush(&s);
        sample_zero(&s);
        sample_segment_done(&s);

        ASSERT_OK(offline_log_refresh(l));
        ASSERT_ERROR(offline_log_next(l, first_index, &e), EBADMSG);
        offline_log_damage(l, &damage);
        ASSERT_TRUE(damage.is_dropped);
        ASSERT_EQ(damage.first_index, SAMPLE_LAST + 1u);
        ASSERT_EQ(damage.last_index, first_index - 1);
        ASSERT_EQ(offline_log_next(l, first_index, &e), 1);
        ASSERT_EQ(e.index, first_index);

        offline_log_free(l);
        sample_node_done(&n);
        sim_disk_free(disk);
}

static void add_noops(struct sample_segment *s, uint64_t last_index, uint64_t term) {
        while (s->next_index <= last_index)
                (void) sample_segment_add(s,
                                          &(struct entry){ .index = s->next_index,
                                                           .term = term,
                                                           .kind = ENTRY_NOOP });
        sample_segment_flush(s);
}

/* Its node led, and another one does now, which never had what followed entry 12. */
TEST(what_stands_in_place_of_entries_that_were_cut_is_read) {
        struct sample_node n;
        struct sim_disk *disk = disk_of_sample(&n);
        struct io *io = sim_disk_io(disk);
        struct offline_log *l;
        struct sample_segment s;
        struct entry e;
        uint64_t pos;

        ASSERT_OK(io_unlink(io, SAMPLE_SHARD "/00000000000000000009.log"));
        sample_segment_init_of(&s, io, SAMPLE_SHARD, 1, SAMPLE_CLOSED + 1, 99);
        add_noops(&s, 11, 1);
        pos = s.segment->end_pos;
        add_noops(&s, 14, 1);
        ASSERT_OK(offline_log_open(io, SAMPLE_SHARD, 1, &l));
        for (uint64_t i = 1; i <= 12; i++)
                ASSERT_EQ(offline_log_next(l, 12, &e), 1);
        ASSERT_EQ(offline_log_next(l, 12, &e), 0);

        s.segment->end_pos = pos;
        s.next_index = s.group_first_index = 12;
        add_noops(&s, 12, 1);
        add_noops(&s, 15, 2);
        ASSERT_OK(offline_log_refresh(l));
        ASSERT_EQ(offline_log_last_index(l), 15);
        do
                ASSERT_EQ(offline_log_next(l, 15, &e), 1);
        while (e.index < 13);
        for (uint64_t i = 13; i <= 15; i++) {
                ASSERT_EQ(e.index, i);
                ASSERT_EQ(e.term, 2);
                ASSERT_EQ(offline_log_next(l, 15, &e), i < 15);
        }

        offline_log_free(l);
        sample_segment_done(&s);
        sample_node_done(&n);
        sim_disk_free(disk);
}

/* Shard 0 up to entry 3, which is committed, and then these topics, or a leader's first entry and one topic. */
static void make_topics(struct io *io, const char *const *names, size_t n) {
        struct sample_segment s;
        struct state *state;

        ASSERT_OK(state_new(&state));
        ASSERT_OK(io_unlink(io, SAMPLE_META "/00000000000000000001.log"));
        sample_segment_init_of(&s, io, SAMPLE_META, 0, 1, 100 + (uint32_t) n);
        sample_noop(&s, state);
        sample_op(&s, state, ADMIN_TOPIC_CREATE, "one", 1, 1);
        sample_op(&s, state, ADMIN_TOPIC_CREATE, "two", 2, 2);
        sample_segment_flush(&s);
        if (n == 1) {
                sample_noop(&s, state);
                sample_segment_flush(&s);
        }
        for (size_t i = 0; i < n; i++)
                sample_op(&s, state, ADMIN_TOPIC_CREATE, names[i], 1, 4 + i);
        sample_segment_flush(&s);
        sample_zero(&s);
        sample_segment_done(&s);
        state_free(state);
}

TEST(a_topic_is_known_whose_entry_stands_in_place_of_one_that_was_cut) {
        static const char *const gone[] = { "x", "y", "z" }, *const late[] = { "late" };
        struct sample_node n;
        struct sim_disk *disk = disk_of_sample(&n);
        struct offline_node *node;

        make_topics(sim_disk_io(disk), gone, ELEMENTSOF(gone));
        ASSERT_OK(offline_node_open(sim_disk_io(disk), SAMPLE_NODE, &node, NULL));
        ASSERT_NOT_NULL(state_topic(offline_node_topics(node), "z"));
        make_topics(sim_disk_io(disk), late, ELEMENTSOF(late));
        ASSERT_EQ(offline_node_refresh(node), 1);
        ASSERT_NOT_NULL(state_topic(offline_node_topics(node), "late"));
        ASSERT_NULL(state_topic(offline_node_topics(node), "x"));

        offline_node_free(node);
        sample_node_done(&n);
        sim_disk_free(disk);
}

TEST(a_checkpoint_that_lies_is_found) {
        struct sample_node n;
        struct sim_disk *disk = disk_of_sample(&n);
        struct sample_findings found;
        struct state *state;
        struct checkpoint c;

        ASSERT_EQ(checkpoint_load(sim_disk_io(disk), SAMPLE_SHARD, 1, &c, NULL), 1);
        ASSERT_OK(state_new(&state));
        ASSERT_OK(state_decode(state, c.body, c.body_bytes));
        checkpoint_done(&c);
        state_partition(state, 1)->n_bytes++;
        state->index = SAMPLE_CHECKPOINT;
        state->term = 1;
        state->time_ms = SAMPLE_CHECKPOINT * 10;
        sample_checkpoint(sim_disk_io(disk), SAMPLE_SHARD, 1, state);
        state_free(state);

        ASSERT_OK(sample_verify(sim_disk_io(disk), SAMPLE_NODE, &found));
        ASSERT_EQ(found.n_damaged, 1u);
        sample_node_done(&n);
        sim_disk_free(disk);
}

TEST(an_interrupted_write_is_a_note_and_other_bytes_are_damage) {
        struct sample_node n;
        struct sim_disk *disk = disk_of_sample(&n);
        struct sample_findings found;
        struct sim_disk *copy;
        uint64_t size;

        /* In the second sector of what is zeroed ahead: the first of a write never came. */
        ASSERT_OK(sim_disk_peek_size(disk, SAMPLE_SHARD "/00000000000000000009.log", &size));
        ASSERT_OK(sim_disk_clone(disk, 2, &copy));
        ASSERT_OK(sim_disk_flip_bit(
                copy, SAMPLE_SHARD "/00000000000000000009.log", size - 4096 + 600, 1));
        ASSERT_OK(sample_verify(sim_disk_io(copy), SAMPLE_NODE, &found));
        ASSERT_EQ(found.n_damaged, 0u);
        ASSERT_EQ(found.n_notes, 1u);
        sim_disk_free(copy);

        ASSERT_OK(sim_disk_clone(disk, 2, &copy));
        ASSERT_OK(sim_disk_flip_bit(
                copy, SAMPLE_SHARD "/00000000000000000009.log", size - 4096 + 6, 1));
        ASSERT_OK(sample_verify(sim_disk_io(copy), SAMPLE_NODE, &found));
        ASSERT_EQ(found.n_damaged, 1u);
        sim_disk_free(copy);

        sample_node_done(&n);
        sim_disk_free(disk);
}

TEST(the_open_segment_may_end_in_part_of_a_sector_of_zeroes) {
        struct sample_node n;
        struct sim_disk *disk = disk_of_sample(&n);
        struct sample_findings found;
        struct io_file *file;
        uint64_t size;

        ASSERT_OK(io_open(
                sim_disk_io(disk), SAMPLE_SHARD "/00000000000000000009.log", IO_OPEN_WRITE, &file));
        ASSERT_OK(io_file_size(file, &size));
        for (uint8_t byte = 0; byte <= 1; byte++) {
                ASSERT_OK(io_pwrite(file, &byte, 1, size + 99));
                ASSERT_OK(sample_verify(sim_disk_io(disk), SAMPLE_NODE, &found));
                ASSERT_EQ(found.n_damaged, (unsigned) byte);
        }

        io_file_unref(file);
        sample_node_done(&n);
        sim_disk_free(disk);
}

TEST(want_of_memory_is_told) {
        struct sample_node n;
        struct sim_disk *disk = disk_of_sample(&n);

        FAULT_SWEEP {
                struct sample_findings found;
                int r = sample_verify(sim_disk_io(disk), SAMPLE_NODE, &found);

                if (r != -ENOMEM)
                        ASSERT_OK(r);
                ASSERT_EQ(found.n_damaged, 0u);
        }
        sample_node_done(&n);
        sim_disk_free(disk);
}

TEST(what_is_no_node_is_refused) {
        struct sample_findings found;
        struct sim_disk *disk;

        ASSERT_OK(sim_disk_new(1, &disk));
        ASSERT_ERROR(sample_verify(sim_disk_io(disk), "nowhere", &found), ENOENT);
        ASSERT_OK(io_mkdir(sim_disk_io(disk), "empty"));
        ASSERT_ERROR(sample_verify(sim_disk_io(disk), "empty", &found), ENOTDIR);
        sim_disk_free(disk);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Packs and the manifest: adoption, rewriting, reading, and corruption of any byte. */
#include "base/random.h"
#include "batch/builder.h"
#include "log/install.h"
#include "log/read/store-read.h"
#include "log/segments/segment.h"
#include "log/store/store-rewrite.h"
#include "offline/store-walk.h"
#include "tests/lib/log-fixture.h"
#include "tests/lib/test.h"

#define N_PARTITIONS 3u
#define RECORDS 2u /* per batch */
#define TIME_MS INT64_C(1000000)

struct fixture {
        struct log_fixture f;
        struct store_rules rules;
        const struct grouping_hints *hints;
        uint64_t next_offset; /* of every partition */
};

/* The value of a message is its partition and offset. Timestamps do not ascend. */
static struct slice make_batch(uint64_t partition_id, uint64_t offset) {
        struct builder b;
        struct slice batch;

        builder_init(&b, 4096, 4096);
        for (uint64_t i = offset; i < offset + RECORDS; i++) {
                const uint64_t value[] = { partition_id, i };

                ASSERT_OK(builder_append(&b,
                                         NULL,
                                         0,
                                         value,
                                         sizeof(value),
                                         NULL,
                                         0,
                                         offset == 4 ? 50 : (int64_t) i));
        }
        ASSERT_OK(builder_seal(&b, &SEAL_INIT, &batch));
        builder_done(&b);
        return batch;
}

/* Appends @n entries with a batch for each partition, and closes the segment. */
static void write_segment(struct fixture *x, unsigned n) {
        struct shard_log *l = x->f.log;

        for (; n > 0; n--, x->next_offset += RECORDS) {
                struct entry_slice slices[N_PARTITIONS];
                struct slice batches[N_PARTITIONS];

                for (unsigned i = 0; i < N_PARTITIONS; i++) {
                        batches[i] = make_batch(i + 1, x->next_offset);
                        slices[i] = (struct entry_slice){
                                .partition_id = i + 1,
                                .base_offset = x->next_offset,
                                .batch = batches[i].data,
                                .batch_bytes = (uint32_t) batches[i].size,
                        };
                }
                ASSERT_OK(shard_log_append(
                        l,
                        &(struct entry){
                                .index = shard_log_last_index(l) + 1,
                                .term = 1,
                                .append_time_ms = TIME_MS + (int64_t) x->next_offset,
                                .kind = ENTRY_PRODUCE,
                                .n_slices = N_PARTITIONS,
                                .slices = slices,
                        }));
                for (unsigned i = 0; i < N_PARTITIONS; i++)
                        slice_done(batches + i);
        }
        shard_log_flush(l);
        ASSERT_OK(shard_log_roll(l));
        sim_disk_run_jobs(x->f.disk);
        shard_log_set_commit(l, shard_log_last_index(l));
}

/* Deletes the offsets from @first up to @end in every partition. */
static void set_rules(struct fixture *x, uint64_t first, uint64_t end) {
        store_rules_done(&x->rules);
        for (uint64_t id = 1; id <= N_PARTITIONS; id++) {
                ASSERT_OK(store_rules_add_partition(&x->rules, id, 0));
                ASSERT_OK(store_rules_add_range(&x->rules, first, end));
        }
}

static void publish(struct fixture *x, struct store *next) {
        ASSERT_OK(store_save(x->f.io, LOG_FIXTURE_DIR, next));
        shard_log_set_store(x->f.log, next);
        ASSERT_OK(store_sweep(x->f.io, LOG_FIXTURE_DIR, next, NULL, 0));
        ASSERT_OK(shard_log_drop(x->f.log, next->last_index));
        sim_disk_run_jobs(x->f.disk);
}

static int adopt(struct fixture *x, bool may_lose) {
        _cleanup_(store_unrefp) struct store *next = NULL;
        struct store_adoption *a;
        uint64_t n_bytes = 0;
        int r;

        ASSERT_OK(store_copy(shard_log_store(x->f.log), &next));
        ASSERT_OK(store_adoption_new(x->f.log,
                                     shard_log_last_index(x->f.log),
                                     64,
                                     next,
                                     &x->rules,
                                     may_lose,
                                     x->hints,
                                     &a));
        do
                r = store_adoption_step(a, &n_bytes);
        while (r > 0);
        store_adoption_free(a);
        (void) store_rules_evict(&x->rules, next);
        publish(x, next);
        return r;
}

static int rewrite(struct fixture *x, size_t at, size_t n, bool may_lose) {
        _cleanup_(store_rewrite_freep) struct store_rewrite *w = NULL;
        _cleanup_(store_unrefp) struct store *next = NULL;
        uint64_t n_bytes = 0;
        int r;

        ASSERT_OK(store_copy(shard_log_store(x->f.log), &next));
        ASSERT_OK(store_rewrite_new(x->f.io,
                                    &(struct store_rewrite_order){
                                            .dir = LOG_FIXTURE_DIR,
                                            .store = next,
                                            .at = at,
                                            .hints = x->hints,
                                            .n_packs = n,
                                            .rules = &x->rules,
                                            .may_lose = may_lose,
                                            .gather_bytes = 1000, /* several loads per pack */
                                    },
                                    &w));
        do
                r = store_rewrite_step(w, &n_bytes);
        while (r > 0);
        if (r == 0) {
                ASSERT_OK(store_rewrite_commit(w, next));
                publish(x, next);
        }
        return r;
}

/* Fixtures that exchange packs need different seeds, or they draw the same pack ids. */
static void setup_seed(struct fixture *x, uint64_t seed, unsigned n_segments, unsigned n_entries) {
        *x = (struct fixture){ 0 };
        log_fixture_init(&x->f, seed);
        ASSERT_OK(log_fixture_open(&x->f));
        for (unsigned i = 0; i < n_segments; i++)
                write_segment(x, n_entries);
        set_rules(x, 0, 0);
}

static void setup(struct fixture *x, unsigned n_segments, unsigned n_entries) {
        setup_seed(x, /* seed= */ 1, n_segments, n_entries);
}

static void teardown(struct fixture *x) {
        store_rules_done(&x->rules);
        log_fixture_done(&x->f);
}

/* Reads a partition from @offset on, and describes each offset: m a message, - removed, ! corrupt,
 * c evicted. */
static const char *survey_from(struct fixture *x, uint64_t id, uint64_t offset, size_t max_bytes) {
        static char text[1024];

        memset(text, 0, sizeof(text));
        for (char *to = text; offset < x->next_offset;) {
                _cleanup_(log_read_freep) struct log_read *read = NULL;
                const struct log_read_slice *slices;
                struct log_position position;
                uint64_t index, end;
                size_t n;
                int r;

                ASSERT_OK(shard_log_read(
                        x->f.log, id, offset, x->next_offset, max_bytes, NULL, &read));
                r = log_read_run(read, /* may_block= */ true);
                if (r == -EREMOTE) {
                        *to++ = 'c';
                        offset++;
                        continue;
                }
                if (r == -EBADMSG) {
                        log_read_damage(read, &index, &end);
                        ASSERT_GT(end, offset);
                        for (; offset < end; offset++)
                                *to++ = '!';
                        continue;
                }
                ASSERT_EQ(r, 1);
                slices = log_read_slices(read, &n);
                for (const struct log_read_slice *s = slices; s < slices + n; s++) {
                        struct slice expected = make_batch(id, s->base_offset);
                        struct batch_view v;

                        ASSERT_EQ(batch_view_init(s->batch.data, s->batch.size, &v), 0);
                        ASSERT_OK(batch_verify(&v));
                        ASSERT_EQ(v.base_offset, s->base_offset);
                        ASSERT_LE(v.base_offset, offset);
                        if (v.n_records > 0) {
                                ASSERT_MEM(v.data + 16, expected.data + 16, expected.size - 16);
                                ASSERT_EQ(s->append_time_ms, TIME_MS + v.base_offset);
                        }
                        for (; offset < (uint64_t) batch_next_offset(&v); offset++)
                                *to++ = v.n_records > 0 ? 'm' : '-';
                        slice_done(&expected);
                }
                log_read_position(read, &position);
                ASSERT_EQ(position.offset, offset);
        }
        return text;
}

static const char *survey(struct fixture *x, uint64_t id) {
        return survey_from(x, id, 0, 1U << 20U);
}

static void reopen(struct fixture *x) {
        log_fixture_close(&x->f);
        ASSERT_OK(log_fixture_open(&x->f));
}

TEST(reads_continue_from_the_store_into_the_log) {
        struct fixture x;

        setup(&x, 3, 2);
        set_rules(&x, 2, 8);
        ASSERT_OK(adopt(&x, false));
        write_segment(&x, 1);
        ASSERT_EQ(shard_log_first_index(x.f.log), 7);
        ASSERT_EQ(shard_log_store(x.f.log)->n_packs, 2); /* the second segment was dead */
        ASSERT_STREQ(survey(&x, 2), "mmmm----mmmmmm");

        ASSERT_OK(rewrite(&x, 0, 2, false));
        reopen(&x);
        ASSERT_EQ(shard_log_store(x.f.log)->n_packs, 1);
        ASSERT_STREQ(survey(&x, 2), "mm------mmmmmm");
        teardown(&x);
}

TEST(adjacent_batches_share_their_read_and_scattered_ones_are_copied) {
        const struct store_query q = { .partition_id = 2,
                                       .what = PACK_KEY_OFFSET,
                                       .limit_offset = UINT64_MAX,
                                       .max_bytes = 1U << 20U };
        struct read_result result = {};
        size_t n_bytes;
        struct fixture x;

        /* In the adopted segments, two thirds of the bytes belong to other partitions. */
        setup(&x, 2, 192);
        ASSERT_OK(adopt(&x, false));
        ASSERT_EQ(store_read(x.f.io, shard_log_store(x.f.log), &q, &result), 1);
        ASSERT_EQ(result.n_slices, 384);
        n_bytes = result.n_slices * result.slices[0].batch.size;
        ASSERT_NOT_NULL(result.copies);
        ASSERT_LE(result.n_held_bytes, 2 * n_bytes);

        /* A rewritten pack is sorted by partition. */
        ASSERT_OK(rewrite(&x, 0, 2, false));
        ASSERT_EQ(store_read(x.f.io, shard_log_store(x.f.log), &q, &result), 1);
        ASSERT_EQ(result.n_slices, 384);
        ASSERT_EQ(result.n_held_bytes, n_bytes);
        ASSERT_TRUE(!result.copies);
        read_result_done(&result);
        ASSERT_EQ(strspn(survey(&x, 2), "m"), 768);
        teardown(&x);
}

TEST(random_deletions_and_merges_match_a_model) {
        for (uint64_t seed = 1; seed <= 10; seed++) {
                char model[321] = { 0 };
                struct fixture x;
                struct random g;

                random_init(&g, seed);
                setup(&x, 4, 40);
                ASSERT_OK(adopt(&x, false));
                memset(model, 'm', x.next_offset);
                for (unsigned round = 0; round < 6; round++) {
                        const struct store *s = shard_log_store(x.f.log);
                        const size_t at = random_below(&g, s->n_packs);
                        const size_t n = MIN(1 + random_below(&g, 2), s->n_packs - at);
                        const uint64_t low = pack_extent(s->packs[at], 1)->first_offset;
                        const uint64_t high = pack_extent(s->packs[at + n - 1], 1)->next_offset;
                        const uint64_t first = low + random_below(&g, high - low);
                        const uint64_t end = MIN(high, first + random_below(&g, 40));
                        const uint64_t from = random_below(&g, x.next_offset);

                        set_rules(&x, first, end);
                        ASSERT_OK(rewrite(&x, at, n, false));
                        for (uint64_t i = ALIGN_TO(first, RECORDS); i + RECORDS <= end;
                             i += RECORDS)
                                memset(model + i, '-', RECORDS);
                        ASSERT_STREQ(
                                survey_from(&x, 1 + round % 3, from, 1 + random_below(&g, 2000)),
                                model + from);
                }
                teardown(&x);
        }
}

TEST(search_by_append_time_and_by_timestamp) {
        static const struct {
                enum pack_key what;
                int64_t key, offset;
        } cases[] = {
                { PACK_KEY_APPEND_TIME, 0, 0 },
                { PACK_KEY_APPEND_TIME, TIME_MS + 7, 8 },
                { PACK_KEY_APPEND_TIME, TIME_MS + 61, 62 },
                { PACK_KEY_APPEND_TIME, TIME_MS + 79, -1 },
                { PACK_KEY_TIMESTAMP, 3, 2 },
                { PACK_KEY_TIMESTAMP, 30, 4 },
                { PACK_KEY_TIMESTAMP, 51, 50 },
                { PACK_KEY_TIMESTAMP, 80, -1 },
        };
        struct fixture x;

        setup(&x, 2, 20);
        ASSERT_OK(adopt(&x, false));
        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                _cleanup_(read_result_done) struct read_result result = { 0 };
                const struct store_query q = { .partition_id = 2,
                                               .what = cases[i].what,
                                               .key = (uint64_t) cases[i].key,
                                               .limit_offset = 1000,
                                               .max_bytes = 1 };

                ASSERT_EQ(store_read(x.f.io, shard_log_store(x.f.log), &q, &result),
                          cases[i].offset >= 0);
                ASSERT_TRUE(cases[i].offset < 0 ||
                            result.slices[0].base_offset == (uint64_t) cases[i].offset);
        }
        teardown(&x);
}

static int count_bad(void *userdata, _unused_ const struct pack_row *row) {
        ++*(unsigned *) userdata;
        return 0;
}

TEST(every_flipped_byte_of_a_pack_is_found_and_costs_at_most_one_batch) {
        const struct pack *good;
        struct fixture x;

        setup(&x, 1, 3);
        ASSERT_OK(adopt(&x, false));
        ASSERT_OK(rewrite(&x, 0, 1, false));
        good = shard_log_store(x.f.log)->packs[0];
        for (uint64_t pos = 0; pos < pack_file_bytes(&good->info); pos++) {
                _cleanup_(pack_unrefp) struct pack *p = NULL;
                _cleanup_(pack_cursor_done) struct pack_cursor c = { .io = x.f.io };
                struct pack_place place = { 0 };
                unsigned n_bad = 0, n_corrupt = 0;

                ASSERT_OK(sim_disk_flip_bit(x.f.disk, good->path, pos, pos % 8));
                ASSERT_OK(pack_open(x.f.io, LOG_FIXTURE_DIR, LOG_FIXTURE_SHARD, &good->info, &p));
                c.pack = p;
                while (ASSERT_OK(pack_verify(&c, &place, 300, count_bad, &n_bad)) > 0)
                        continue;
                ASSERT_EQ(n_bad + (p->health == PACK_REBUILT), 1);
                for (uint64_t id = 1; id <= N_PARTITIONS; id++)
                        for (const char *s = survey(&x, id); *s; s++) {
                                ASSERT_NE(*s, '-');
                                n_corrupt += *s == '!';
                        }
                ASSERT_EQ(n_corrupt, n_bad * RECORDS);
                ASSERT_OK(sim_disk_flip_bit(x.f.disk, good->path, pos, pos % 8));
        }
        teardown(&x);
}

TEST(rows_are_decoded_from_memory_only_if_every_byte_is_intact) {
        _cleanup_(mem_freep) struct pack_row *rows = NULL;
        _cleanup_(mem_freep) uint8_t *file = NULL;
        struct pack_info info, want;
        struct fixture x;
        uint8_t *end;
        size_t n;

        setup(&x, 1, 3);
        ASSERT_OK(adopt(&x, false));
        ASSERT_OK(rewrite(&x, 0, 1, false));
        want = shard_log_store(x.f.log)->packs[0]->info;
        n = pack_file_bytes(&want);
        file = mem_alloc(n);
        ASSERT_OK(sim_disk_peek(x.f.disk, shard_log_store(x.f.log)->packs[0]->path, file, n, 0));
        end = file + want.data_bytes;
        n -= want.data_bytes;

        for (size_t i = 0; i < n; i++) {
                end[i] ^= 1U << (i % 8);
                ASSERT_ERROR(pack_decode_rows(end, n, LOG_FIXTURE_SHARD, want.id, &info, &rows),
                             EBADMSG);
                end[i] ^= 1U << (i % 8);
                ASSERT_ERROR(
                        pack_decode_rows(
                                end + i + 1, n - i - 1, LOG_FIXTURE_SHARD, want.id, &info, &rows),
                        EBADMSG);
        }
        ASSERT_OK(pack_decode_rows(end, n, LOG_FIXTURE_SHARD, want.id, &info, &rows));
        ASSERT_EQ(info.n_rows, 3 * N_PARTITIONS);
        for (uint32_t i = 0; i < info.n_rows; i++)
                ASSERT_TRUE(pack_row_matches(rows + i, file + rows[i].pos));
        teardown(&x);
}

TEST(a_missing_pack_is_corruption_not_a_removed_range) {
        static const char *const expected[] = { "!!!!mmmmmmmm", "mmmm!!!!mmmm", "mmmmmmmm!!!!" };

        for (size_t i = 0; i < 2 * ELEMENTSOF(expected); i++) {
                const struct pack *p;
                struct fixture x;

                setup(&x, 3, 2);
                ASSERT_OK(adopt(&x, false));
                p = shard_log_store(x.f.log)->packs[i / 2];
                ASSERT_OK(io_unlink(x.f.io, i % 2 ? p->path : p->data_path));
                reopen(&x);
                ASSERT_EQ(shard_log_store(x.f.log)->packs[i / 2]->health, PACK_UNREADABLE);
                ASSERT_STREQ(survey(&x, 1), expected[i / 2]);
                teardown(&x);
        }
}

TEST(corrupt_batches_become_lost_ranges_only_if_allowed) {
        static const char path[] = LOG_FIXTURE_DIR "/00000000000000000003.log";
        uint64_t pos = SEGMENT_HEADER_BYTES + GROUP_HEADER_BYTES, word;
        struct fixture x;

        setup(&x, 2, 2);
        /* The first entry of the second segment follows the group writes without entries. */
        while (ASSERT_OK(sim_disk_peek(x.f.disk, path, &word, sizeof(word), pos)) > 0 && word == 0)
                pos += LOG_SECTOR_BYTES;
        ASSERT_OK(sim_disk_flip_bit(x.f.disk, path, pos, 0));
        ASSERT_ERROR(adopt(&x, false), EBADMSG);
        ASSERT_EQ(shard_log_first_index(x.f.log), 3);
        ASSERT_OK(adopt(&x, true));
        ASSERT_OK(rewrite(&x, 0, 2, false));
        ASSERT_STREQ(survey(&x, 1), "mmmm!!mm");

        ASSERT_OK(sim_disk_flip_bit(x.f.disk, shard_log_store(x.f.log)->packs[0]->path, 70, 0));
        ASSERT_ERROR(rewrite(&x, 0, 1, false), EBADMSG);
        ASSERT_OK(rewrite(&x, 0, 1, true));
        ASSERT_STREQ(survey(&x, 1), "!!mm!!mm");
        teardown(&x);
}

TEST(the_manifest_survives_one_bad_copy_and_packs_survive_its_loss) {
        struct io_stat st;
        struct fixture x;
        char *path;

        setup(&x, 1, 2);
        ASSERT_OK(adopt(&x, false));
        path = mem_strdup(shard_log_store(x.f.log)->packs[0]->path);
        ASSERT_OK(sim_disk_flip_bit(x.f.disk, LOG_FIXTURE_DIR "/manifest", 60, 0));
        reopen(&x);
        ASSERT_TRUE(shard_log_store(x.f.log)->has_bad_copy);
        ASSERT_STREQ(survey(&x, 1), "mmmm");

        ASSERT_OK(sim_disk_flip_bit(x.f.disk, LOG_FIXTURE_DIR "/manifest", 8000, 0));
        reopen(&x);
        ASSERT_TRUE(shard_log_store(x.f.log)->is_lost);
        ASSERT_OK(io_unlink(x.f.io, LOG_FIXTURE_DIR "/manifest"));
        reopen(&x);
        ASSERT_TRUE(shard_log_store(x.f.log)->is_lost);
        ASSERT_OK(io_stat(x.f.io, path, &st));
        mem_free(path);
        teardown(&x);
}

/* Copies a file of @from's shard into incoming/ of @to. Returns its size. */
static uint64_t
send_file(struct fixture *from, struct fixture *to, const char *path, const char *name) {
        _cleanup_(mem_freep) char *target = mem_asprintf(LOG_FIXTURE_DIR "/incoming/%s", name);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        static uint8_t bytes[1U << 16U];
        const size_t n =
                (size_t) ASSERT_OK(sim_disk_peek(from->f.disk, path, bytes, sizeof(bytes), 0));

        ASSERT_OK(io_open(to->f.io, target, IO_OPEN_WRITE | IO_OPEN_CREATE, &file));
        ASSERT_OK(io_pwrite(file, bytes, n, 0));
        return n;
}

TEST(a_receiver_keeps_its_packs_and_cuts_the_one_that_overlaps_them) {
        _cleanup_(store_unrefp) struct store *built = NULL;
        struct fixture sender, receiver;
        const struct store *own;
        const struct pack *sent;

        setup(&receiver, 1, 3);
        ASSERT_OK(adopt(&receiver, false));
        own = shard_log_store(receiver.f.log);
        setup_seed(&sender, /* seed= */ 2, 3, 2);
        ASSERT_OK(adopt(&sender, false));
        set_rules(&sender, 8, 10);
        ASSERT_OK(rewrite(&sender, 1, 2, false));
        sent = shard_log_store(sender.f.log)->packs[1];
        ASSERT_EQ(sent->info.first_index, install_keep_index(own));

        ASSERT_OK(io_mkdir(receiver.f.io, LOG_FIXTURE_DIR "/incoming"));
        send_file(&sender, &receiver, sent->path, strrchr(sent->path, '/') + 1);
        ASSERT_OK(incoming_build_store(
                receiver.f.io,
                LOG_FIXTURE_DIR,
                own,
                install_keep_index(own),
                send_file(&sender, &receiver, LOG_FIXTURE_DIR "/manifest", SENT_MANIFEST_NAME)));
        ASSERT_OK(
                store_open(receiver.f.io, LOG_FIXTURE_DIR "/incoming", LOG_FIXTURE_SHARD, &built));
        ASSERT_EQ(built->n_packs, 2);
        ASSERT_EQ(built->packs[0]->info.id, own->packs[0]->info.id);
        ASSERT_EQ(built->packs[1]->info.n_rows, 2 * N_PARTITIONS);

        shard_log_set_store(receiver.f.log, built);
        receiver.next_offset = sender.next_offset;
        ASSERT_STREQ(survey(&receiver, 3), "mmmmmmmm--mm");
        teardown(&sender);
        teardown(&receiver);
}

static void set_evicted(struct fixture *x, uint64_t offset) {
        store_rules_done(&x->rules);
        for (uint64_t id = 1; id <= N_PARTITIONS; id++) {
                ASSERT_OK(store_rules_add_partition(&x->rules, id, 0));
                ASSERT_OK(store_rules_add_evicted(&x->rules, id == 2 ? offset : 0));
        }
}

static uint32_t manifest_version(struct fixture *x) {
        uint8_t header[12];

        ASSERT_EQ(sim_disk_peek(x->f.disk, LOG_FIXTURE_DIR "/manifest", header, sizeof(header), 0),
                  sizeof(header));
        return le32_load(header + 8);
}

TEST(evicted_offsets_are_never_read_as_removed) {
        _cleanup_(log_read_freep) struct log_read *read = NULL;
        struct fixture x;

        setup(&x, 1, 2);
        ASSERT_OK(adopt(&x, /* may_lose= */ false));
        ASSERT_EQ(manifest_version(&x), 1);

        write_segment(&x, 2);
        set_evicted(&x, 6);
        ASSERT_OK(adopt(&x, /* may_lose= */ false));
        ASSERT_OK(rewrite(&x, 0, 2, /* may_lose= */ false));
        reopen(&x);
        ASSERT_EQ(manifest_version(&x), 2);
        ASSERT_STREQ(survey(&x, 1), "mmmmmmmm");
        ASSERT_STREQ(survey(&x, 2), "ccccccmm");

        ASSERT_OK(shard_log_find_time(x.f.log, 2, 0, x.next_offset, &read));
        ASSERT_EQ(log_read_run(read, /* may_block= */ true), -EREMOTE);
        read = log_read_free(read);
        teardown(&x);
}

TEST(a_receiver_keeps_its_own_evicted_offsets) {
        _cleanup_(store_unrefp) struct store *built = NULL;
        struct fixture sender, receiver;
        const struct store *own;
        const struct pack *sent;

        setup_seed(&sender, /* seed= */ 2, 1, 2);
        setup(&receiver, 1, 2);
        set_evicted(&receiver, 2);
        ASSERT_OK(adopt(&receiver, /* may_lose= */ false));
        ASSERT_OK(rewrite(&receiver, 0, 1, /* may_lose= */ false));
        write_segment(&sender, 1);
        ASSERT_OK(adopt(&sender, /* may_lose= */ false));
        ASSERT_OK(rewrite(&sender, 0, 2, /* may_lose= */ false));

        own = shard_log_store(receiver.f.log);
        sent = shard_log_store(sender.f.log)->packs[0];
        ASSERT_OK(io_mkdir(receiver.f.io, LOG_FIXTURE_DIR "/incoming"));
        send_file(&sender, &receiver, sent->path, strrchr(sent->path, '/') + 1);
        ASSERT_OK(incoming_build_store(
                receiver.f.io,
                LOG_FIXTURE_DIR,
                own,
                install_keep_index(own),
                send_file(&sender, &receiver, LOG_FIXTURE_DIR "/manifest", SENT_MANIFEST_NAME)));
        ASSERT_OK(
                store_open(receiver.f.io, LOG_FIXTURE_DIR "/incoming", LOG_FIXTURE_SHARD, &built));

        shard_log_set_store(receiver.f.log, built);
        receiver.next_offset = sender.next_offset;
        ASSERT_STREQ(survey(&receiver, 2), "ccmmmm");
        teardown(&sender);
        teardown(&receiver);
}

/* ---- Stretches with siblings ---- */

/* Each partition is a topic of another kind, unless they are all @userdata. */
static void describe(void *userdata, struct grouping_item *item) {
        item->topic = item->partition_id;
        item->kind = userdata ? *(enum grouping_kind *) userdata
                              : (enum grouping_kind)(item->partition_id - 1);
}

static const struct grouping_hints separating = { 1U << 20U, describe, NULL };

static struct store *store_of(struct fixture *x) {
        return shard_log_store(x->f.log);
}

/* Each segment becomes a stretch with a pack for each partition. */
static void
setup_siblings(struct fixture *x, uint64_t seed, unsigned n_segments, unsigned n_entries) {
        setup_seed(x, seed, n_segments, n_entries);
        x->hints = &separating;
        ASSERT_OK(adopt(x, false));
        for (unsigned i = 0; i < n_segments; i++)
                ASSERT_OK(rewrite(x, N_PARTITIONS * i, 1, false));
        ASSERT_EQ(store_of(x)->n_packs, N_PARTITIONS * n_segments);
}

/* The walk must return every batch once, in the order of the log. */
static void check_walk(struct fixture *x) {
        _cleanup_(store_walk_freep) struct store_walk *w = NULL;
        struct store_item item;
        uint64_t n = 0;

        ASSERT_OK(store_walk_new(x->f.io,
                                 &(struct store_walk_config){ .dir = LOG_FIXTURE_DIR,
                                                              .shard = LOG_FIXTURE_SHARD,
                                                              .to_index = UINT64_MAX,
                                                              .is_rescuing = true },
                                 &w));
        for (; ASSERT_OK(store_walk_next(w, &item)) > 0; n++) {
                ASSERT_NOT_NULL(item.batch);
                ASSERT_EQ(item.row.partition_id, 1 + n % N_PARTITIONS);
                ASSERT_EQ(item.row.base_offset, n / N_PARTITIONS * RECORDS);
        }
        ASSERT_EQ(n, x->next_offset / RECORDS * N_PARTITIONS);
}

TEST(a_sibling_is_rewritten_alone_and_whole_stretches_are_merged) {
        uint64_t other_id;
        struct fixture x;

        setup_siblings(&x, 1, 3, 2);
        ASSERT_EQ(manifest_version(&x), 3);
        check_walk(&x);

        other_id = store_of(&x)->packs[3]->info.id;
        set_rules(&x, 4, 6);
        ASSERT_OK(rewrite(&x, 4, 1, false));
        ASSERT_EQ(store_of(&x)->packs[3]->info.id, other_id);
        ASSERT_STREQ(survey(&x, 1), "mmmmmmmmmmmm");
        ASSERT_STREQ(survey(&x, 2), "mmmm--mmmmmm");

        ASSERT_OK(rewrite(&x, 0, 6, false));
        reopen(&x);
        ASSERT_EQ(store_of(&x)->n_packs, 6);
        for (uint64_t id = 1; id <= N_PARTITIONS; id++)
                ASSERT_STREQ(survey(&x, id), "mmmm--mmmmmm");
        teardown(&x);
}

TEST(without_hints_the_formats_stay_those_of_earlier_releases) {
        struct fixture x;

        setup(&x, 2, 2);
        ASSERT_OK(adopt(&x, false));
        ASSERT_OK(rewrite(&x, 0, 1, false));
        ASSERT_EQ(manifest_version(&x), 1);
        ASSERT_EQ(store_of(&x)->n_packs, 2);
        ASSERT_FALSE(store_of(&x)->packs[0]->info.slot.is_set);
        teardown(&x);
}

TEST(a_missing_sibling_makes_only_its_own_partitions_corrupt) {
        struct fixture x;

        /* Partition 1 has no pack in the second stretch, so only the manifest shows that the missing one was not its. */
        setup_siblings(&x, 1, 3, 2);
        set_rules(&x, 4, 8);
        ASSERT_OK(rewrite(&x, 3, 1, false));
        ASSERT_OK(io_unlink(x.f.io, store_of(&x)->packs[3]->path));
        reopen(&x);
        ASSERT_STREQ(survey(&x, 1), "mmmm----mmmm");
        ASSERT_STREQ(survey(&x, 2), "mmmm!!!!mmmm");
        ASSERT_STREQ(survey(&x, 3), "mmmmmmmmmmmm");
        teardown(&x);
}

TEST(a_receiver_cuts_every_sibling_even_a_missing_one) {
        for (unsigned is_missing = 0; is_missing < 2; is_missing++) {
                _cleanup_(store_unrefp) struct store *built = NULL;
                struct fixture sender, receiver;

                setup_siblings(&receiver, 1, 1, 3);
                setup_siblings(&sender, 2, 1, 6);
                ASSERT_OK(io_mkdir(receiver.f.io, LOG_FIXTURE_DIR "/incoming"));
                for (size_t i = is_missing; i < N_PARTITIONS; i++) {
                        const char *path = store_of(&sender)->packs[i]->path;

                        send_file(&sender, &receiver, path, strrchr(path, '/') + 1);
                }
                ASSERT_OK(incoming_build_store(receiver.f.io,
                                               LOG_FIXTURE_DIR,
                                               store_of(&receiver),
                                               install_keep_index(store_of(&receiver)),
                                               send_file(&sender,
                                                         &receiver,
                                                         LOG_FIXTURE_DIR "/manifest",
                                                         SENT_MANIFEST_NAME)));
                ASSERT_OK(store_open(
                        receiver.f.io, LOG_FIXTURE_DIR "/incoming", LOG_FIXTURE_SHARD, &built));
                ASSERT_EQ(built->n_packs, 2 * N_PARTITIONS);
                ASSERT_EQ(built->packs[5]->info.n_rows, 3);

                shard_log_set_store(receiver.f.log, built);
                receiver.next_offset = sender.next_offset;
                ASSERT_STREQ(survey(&receiver, 1), is_missing ? "mmmmmm!!!!!!" : "mmmmmmmmmmmm");
                ASSERT_STREQ(survey(&receiver, 2), "mmmmmmmmmmmm");
                ASSERT_STREQ(survey(&receiver, 3), "mmmmmmmmmmmm");
                teardown(&sender);
                teardown(&receiver);
        }
}

/* A rewrite first writes its results and then unlinks its inputs. It may have stopped after any of these steps. */
TEST(a_rescue_finds_every_batch_once_whatever_a_rewrite_has_left) {
        for (unsigned merges = 0; merges < 2; merges++)
                for (size_t n_steps = 0; n_steps <= N_PARTITIONS + (merges ? 2 * N_PARTITIONS : 1);
                     n_steps++) {
                        _cleanup_(store_rewrite_freep) struct store_rewrite *w = NULL;
                        struct pack *const *results;
                        uint64_t n_bytes = 0;
                        struct fixture x;

                        if (merges)
                                setup_siblings(&x, 1, 2, 2);
                        else {
                                setup(&x, 1, 2);
                                ASSERT_OK(adopt(&x, false));
                        }
                        ASSERT_OK(store_rewrite_new(
                                x.f.io,
                                &(struct store_rewrite_order){ .dir = LOG_FIXTURE_DIR,
                                                               .store = store_of(&x),
                                                               .n_packs = store_of(&x)->n_packs,
                                                               .hints = &separating },
                                &w));
                        ASSERT_EQ(store_rewrite_step(w, &n_bytes), 0);
                        ASSERT_EQ(store_rewrite_results(w, &results), N_PARTITIONS);

                        for (size_t i = n_steps; i < N_PARTITIONS; i++)
                                ASSERT_OK(io_unlink(x.f.io, results[i]->path));
                        for (size_t i = N_PARTITIONS; i < n_steps; i++)
                                ASSERT_OK(io_unlink(
                                        x.f.io, store_of(&x)->packs[i - N_PARTITIONS]->data_path));
                        ASSERT_OK(io_unlink(x.f.io, LOG_FIXTURE_DIR "/manifest"));
                        check_walk(&x);
                        w = store_rewrite_free(w);
                        teardown(&x);
                }
}

TEST(a_pack_is_divided_when_one_of_its_topics_changes_its_kind) {
        enum grouping_kind kind = GROUPING_STREAM;
        const struct grouping_hints alike = { 1U << 20U, describe, &kind };
        struct fixture x;

        setup(&x, 1, 2);
        x.hints = &alike;
        ASSERT_OK(adopt(&x, false));
        ASSERT_OK(rewrite(&x, 0, 1, false));
        ASSERT_EQ(store_of(&x)->n_packs, 1);
        x.hints = &separating;
        ASSERT_OK(rewrite(&x, 0, 1, false));
        ASSERT_EQ(store_of(&x)->n_packs, N_PARTITIONS);
        check_walk(&x);
        teardown(&x);
}

TEST(the_digest_of_a_pack_changes_with_its_own_rules_and_no_others) {
        const struct pack_usage usage = { .expires_ms = INT64_MAX };
        uint64_t before[N_PARTITIONS];
        struct fixture x;

        setup_siblings(&x, 1, 1, 1);
        for (size_t i = 0; i < N_PARTITIONS; i++)
                before[i] = store_rules_digest(&x.rules, store_of(&x)->packs[i], &usage);

        /* The partition is dropped, purged, or trimmed. */
        for (unsigned change = 0; change < 3; change++)
                for (uint64_t changed = 1; changed <= N_PARTITIONS; changed++) {
                        store_rules_done(&x.rules);
                        x.rules.expiry_horizon_ms = TIME_MS;
                        for (uint64_t id = 1; id <= N_PARTITIONS; id++) {
                                if (id == changed && change == 0)
                                        continue;
                                ASSERT_OK(store_rules_add_partition(
                                        &x.rules, id, id == changed && change == 1));
                                ASSERT_OK(store_rules_add_range(
                                        &x.rules, 0, id == changed && change == 2));
                        }
                        for (size_t i = 0; i < N_PARTITIONS; i++)
                                ASSERT_EQ(store_rules_digest(&x.rules,
                                                             store_of(&x)->packs[i],
                                                             &usage) != before[i],
                                          i + 1 == changed);
                }
        teardown(&x);
}

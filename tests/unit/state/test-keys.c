/* SPDX-License-Identifier: Apache-2.0 */

/* The limits and the checkpoint section of idempotency keys. */

#include "base/alloc.h"
#include "state/state.h"
#include "tests/lib/test.h"

#define START_MS INT64_C(1800000000000)

static struct key_hash hash_of(uint64_t number) {
        struct key_hash h = {};

        le64_store(h.bytes, number);
        return h;
}

/* Applies one entry with the keys from @first on. */
static void apply_of(struct state *s,
                     uint64_t owner,
                     int64_t time_ms,
                     uint64_t first,
                     uint64_t n,
                     uint32_t n_results) {
        _cleanup_(mem_freep) struct key *k =
                mem_alloc0(sizeof(*k) + n_results * sizeof(k->results[0]));
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };

        ASSERT_TRUE(k);
        k->owner = owner;
        k->n_partitions = MAX(n_results, 1u);
        k->n_results = n_results;
        for (uint64_t i = first; i < first + n; i++) {
                k->hash = hash_of(i);
                k->fingerprint = i;
                for (uint32_t j = 0; j < n_results; j++)
                        k->results[j] = (struct key_result){ .partition_id = j + 1, .offset = i };
                key_write(&w, k);
        }
        ASSERT_OK(state_apply(s,
                              &(struct entry){ .index = s->index + 1,
                                               .term = 1,
                                               .append_time_ms = time_ms,
                                               .kind = ENTRY_GROUP,
                                               .body = w.data,
                                               .body_bytes = (uint32_t) w.size }));
}

static void
apply(struct state *s, int64_t time_ms, uint64_t first, uint64_t n, uint32_t n_results) {
        apply_of(s, KEY_OWNER_UNKNOWN, time_ms, first, n, n_results);
}

static const struct key *find(const struct state *s, uint64_t number, int64_t time_ms) {
        const struct key_hash h = hash_of(number);

        return keys_find(&s->keys, &h, time_ms);
}

TEST(a_key_lasts_24_hours) {
        _cleanup_(state_freep) struct state *s = NULL;

        ASSERT_OK(state_new(&s));
        apply(s, START_MS, 1, 1, 1);
        apply(s, START_MS + KEY_AGE_MS_MAX, 2, 1, 1);
        ASSERT_TRUE(find(s, 1, s->time_ms));
        ASSERT_TRUE(!find(s, 1, s->time_ms + 1));

        /* An expired key can be used again before an entry has removed it. */
        apply(s, s->time_ms + 1, 1, 1, 2);
        ASSERT_EQ(find(s, 1, s->time_ms)->n_results, 2);
        ASSERT_EQ(s->keys.n_results, 3);
        apply(s, s->time_ms + KEY_AGE_MS_MAX + 1, 0, 0, 0);
        ASSERT_TRUE(!keys_are_used(s));
}

TEST(the_oldest_keys_make_room) {
        _cleanup_(state_freep) struct state *s = NULL;

        ASSERT_OK(state_new(&s));
        apply(s, START_MS, 0, KEYS_MAX, 1);
        ASSERT_TRUE(find(s, 0, START_MS));
        apply(s, START_MS, KEYS_MAX, 1, 1);
        ASSERT_TRUE(!find(s, 0, START_MS) && find(s, 1, START_MS));

        apply(s, START_MS, KEYS_MAX + 1, 101, PARTITIONS_PER_TOPIC_MAX);
        ASSERT_EQ(s->keys.n_keys, 100);
        ASSERT_EQ(s->keys.n_results, KEY_RESULTS_MAX);
}

static void set_window(struct state *s, uint64_t n_max, int64_t age_ms) {
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };

        key_window_write(&w, &(struct key_window){ n_max, age_ms, START_MS });
        ASSERT_OK(state_apply(s,
                              &(struct entry){ .index = s->index + 1,
                                               .term = 1,
                                               .append_time_ms = s->time_ms,
                                               .kind = ENTRY_GROUP,
                                               .body = w.data,
                                               .body_bytes = (uint32_t) w.size }));
}

TEST(a_logged_window_takes_effect_at_its_entry_and_survives_a_checkpoint) {
        _cleanup_(state_freep) struct state *s = NULL, *copy = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };

        ASSERT_OK(state_new(&s));
        apply(s, START_MS, 0, 20, 1);
        set_window(s, 10, 1000);
        ASSERT_TRUE(!find(s, 9, START_MS) && find(s, 10, START_MS));
        ASSERT_EQ(s->keys.n_evicted, 10);
        ASSERT_EQ(keys_oldest_ms(&s->keys, START_MS + 400), 400);
        apply(s, START_MS + 1001, 0, 0, 0);
        ASSERT_TRUE(!keys_are_used(s));
        ASSERT_EQ(s->keys.n_evicted, 10); /* those had their time */

        set_window(s, KEYS_MAX + 1, 2 * KEY_AGE_MS_MAX);
        apply(s, s->time_ms, 0, KEYS_MAX + 1, 1);
        ASSERT_OK(state_encode(s, &w));
        ASSERT_OK(state_new(&copy));
        ASSERT_OK(state_decode(copy, w.data, w.size));
        keys_expire(&copy->keys, s->time_ms + 2 * KEY_AGE_MS_MAX);
        ASSERT_EQ(copy->keys.n_keys, KEYS_MAX + 1);
}

TEST(the_id_of_a_queue_lasts_five_minutes_whatever_the_window) {
        _cleanup_(state_freep) struct state *s = NULL, *copy = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };

        ASSERT_OK(state_new(&s));
        apply(s, START_MS, 100, 1, 1);
        apply_of(s, KEY_OWNER_QUEUES, START_MS, 0, 20, 1);
        apply(s, START_MS, 101, 1, 1);
        apply_of(s, KEY_OWNER_QUEUES, START_MS + 1000, 0, 1, 1); /* replaces the oldest */
        ASSERT_OK(state_encode(s, &w));
        ASSERT_OK(state_new(&copy));
        ASSERT_OK(state_decode(copy, w.data, w.size));

        set_window(s, 10, 1000);
        apply(s, START_MS + QUEUE_ID_AGE_MS, 0, 0, 0);
        ASSERT_TRUE(find(s, 1, s->time_ms) && !find(s, 100, s->time_ms));
        ASSERT_EQ(s->keys.queue_ids.n_keys, 20);

        apply(copy, START_MS + QUEUE_ID_AGE_MS + 1, 0, 0, 0);
        ASSERT_TRUE(find(copy, 0, copy->time_ms) && find(copy, 100, copy->time_ms));
        ASSERT_EQ(copy->keys.n_keys, 3);
}

TEST(a_checkpoint_keeps_the_keys_and_rejects_unknown_sections) {
        _cleanup_(state_freep) struct state *s = NULL, *copy = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 }, section = { 0 };

        ASSERT_OK(state_new(&s));
        apply(s, START_MS, 9, 1, 0);
        apply(s, START_MS + 5, 7, 1, 2);
        ASSERT_OK(state_encode(s, &w));
        ASSERT_EQ(w.data[0], 7);
        ASSERT_OK(state_new(&copy));
        ASSERT_OK(state_decode(copy, w.data, w.size));
        ASSERT_EQ(find(copy, 7, START_MS)->fingerprint, 7);
        ASSERT_EQ(find(copy, 7, START_MS)->results[1].offset, 7);
        keys_expire(&copy->keys, START_MS + KEY_AGE_MS_MAX + 1);
        ASSERT_TRUE(!find(copy, 9, START_MS) && find(copy, 7, START_MS));

        for (size_t n = 0; n < w.size; n++) {
                copy = state_free(copy);
                ASSERT_OK(state_new(&copy));
                ASSERT_ERROR(state_decode(copy, w.data, n), EBADMSG);
        }

        /* The section is last, after its tag and a length of one byte. */
        keys_encode(s, &section);
        ASSERT_EQ(w.data[w.size - section.size - 2], 1);
        w.data[w.size - section.size - 2] = 127;
        copy = state_free(copy);
        ASSERT_OK(state_new(&copy));
        ASSERT_ERROR(state_decode(copy, w.data, w.size), EPROTONOSUPPORT);
}

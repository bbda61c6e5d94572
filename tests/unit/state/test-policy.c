/* SPDX-License-Identifier: Apache-2.0 */

/* The operations of state/topics/policy.h, compared with a model that has one flag for each message. */

#include "base/alloc.h"
#include "base/random.h"
#include "state/state.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define ID 1u
#define MESSAGES_MAX 4000u

static int try_apply(struct state *s, enum entry_kind kind, struct byte_writer *w) {
        const int r = state_apply(s,
                                  &(struct entry){ .index = s->index + 1,
                                                   .term = 1,
                                                   .append_time_ms = 1000,
                                                   .kind = kind,
                                                   .body = w->data,
                                                   .body_bytes = (uint32_t) w->size });

        byte_writer_done(w);
        return r;
}

static void append(struct state *s, unsigned n, size_t value_bytes, int64_t expires_at_ms) {
        const struct partition *p = state_partition(s, ID);
        struct slice batch = broker_batch(-1, -1, -1, n, value_bytes);
        struct entry_slice slice = {
                .partition_id = ID,
                .base_offset = p ? p->next_offset : 0,
                .expires_at_ms = expires_at_ms,
                .batch = batch.data,
                .batch_bytes = (uint32_t) batch.size,
        };

        ASSERT_OK(state_apply(s,
                              &(struct entry){ .index = s->index + 1,
                                               .term = 1,
                                               .append_time_ms = 1000,
                                               .kind = ENTRY_PRODUCE,
                                               .n_slices = 1,
                                               .slices = &slice }));
        slice_done(&batch);
}

static struct state *acked_state(void) {
        struct byte_writer w = { 0 };
        struct state *s;

        ASSERT_OK(state_new(&s));
        policy_write_partition(&w, ID, &(struct policy){ .values[POLICY_CLEANUP] = CLEANUP_ACKED });
        ASSERT_OK(try_apply(s, ENTRY_ADMIN, &w));
        return s;
}

static void join(struct state *s, const char *group) {
        struct byte_writer w = { 0 };

        group_write_join(&w,
                         &(struct group_join){ .group = group,
                                               .partition_id = ID,
                                               .member = 1,
                                               .name = "m",
                                               .window = GROUP_WINDOW_MAX });
        ASSERT_OK(try_apply(s, ENTRY_GROUP, &w));
}

static void ack(struct state *s, uint64_t group_id, uint64_t offset) {
        struct byte_writer w = { 0 };

        group_write_settle(&w,
                           &(struct group_settle){ .outcome = OUTCOME_ACK,
                                                   .group_id = group_id,
                                                   .first = offset,
                                                   .last = offset,
                                                   .delivery = 1 });
        ASSERT_OK(try_apply(s, ENTRY_GROUP, &w));
}

static void delete_acked(struct state *s, uint64_t first, uint64_t end) {
        struct byte_writer w = { 0 };

        policy_write_acked(&w, POLICY_OP_ACKED, ID, &(struct offset_range){ first, end }, 1);
        ASSERT_OK(try_apply(s, ENTRY_ADMIN, &w));
}

/* Replaces the state by what its checkpoint decodes to. */
static void reload(struct state **s) {
        _cleanup_(byte_writer_done) struct byte_writer a = { 0 }, b = { 0 };
        struct state *copy;

        ASSERT_OK(state_encode(*s, &a));
        ASSERT_OK(state_new(&copy));
        ASSERT_OK(state_decode(copy, a.data, a.size));
        ASSERT_OK(state_encode(copy, &b));
        ASSERT_EQ(a.size, b.size);
        ASSERT_MEM(a.data, b.data, a.size);
        ASSERT_EQ(copy->policies.exempt_bytes, (*s)->policies.exempt_bytes);
        copy->index = (*s)->index;
        copy->time_ms = (*s)->time_ms;
        state_free(*s);
        *s = copy;
}

TEST(exactly_what_all_groups_finished_or_a_purge_names_is_deleted) {
        _cleanup_(state_freep) struct state *s = acked_state();
        static bool is_done[2][MESSAGES_MAX], is_gone[MESSAGES_MAX];
        uint64_t n = 0, purged = 0;
        size_t n_dead_max = 0;
        struct random random;

        random_init(&random, 1);
        join(s, "a");
        join(s, "b");
        for (unsigned step = 0; step < 400; step++) {
                const unsigned count = (unsigned) random_between(&random, 1, 4);
                uint64_t first, end, n_live = 0;
                struct byte_writer w = { 0 };

                append(s, count, random_below(&random, 30000), 0);
                n += count;
                for (unsigned i = 0; i < 14; i++) {
                        const uint64_t offset = n - 1 - random_below(&random, MIN(n, UINT64_C(20)));

                        ack(s, 1 + i % 2, offset);
                        is_done[i % 2][offset] = true;
                }

                /* The range is chosen blindly, as if the groups had changed since the decision. */
                first = n - 1 - random_below(&random, MIN(n, UINT64_C(40)));
                end = first + random_between(&random, 1, 10);
                delete_acked(s, first, end);
                for (uint64_t i = first; i < end && is_done[0][i] && is_done[1][i]; i++)
                        is_gone[i] = true;

                if (step % 97 == 96) {
                        policy_write_purge(&w, ID, n / 2);
                        ASSERT_OK(try_apply(s, ENTRY_ADMIN, &w));
                        for (; purged < n / 2; purged++)
                                is_gone[purged] = is_done[0][purged] = is_done[1][purged] = true;
                }
                if (step % 13 == 0)
                        reload(&s);

                for (uint64_t i = 0; i < n; i++) {
                        ASSERT_EQ(state_batch_fate(s, ID, i, i, 0),
                                  i < purged   ? BATCH_ERASE
                                  : is_gone[i] ? BATCH_DEAD
                                               : BATCH_LIVE);
                        n_live += !is_gone[i];
                }
                ASSERT_EQ(partition_live_messages(state_partition(s, ID)), n_live);
                n_dead_max = MAX(n_dead_max, state_partition(s, ID)->policy.n_dead);
        }
        ASSERT_GT(n_dead_max, 10);
}

TEST(small_ranges_leave_room_for_a_large_one) {
        _cleanup_(state_freep) struct state *s = acked_state();

        join(s, "a");
        append(s, MESSAGES_MAX, 1, 0);
        for (uint64_t i = 1; i < 3000; i += 2) {
                ack(s, 1, i);
                delete_acked(s, i, i + 1);
        }
        ASSERT_LT(state_partition(s, ID)->policy.n_dead, DEAD_RANGES_MAX);
        for (uint64_t i = 3001; i < MESSAGES_MAX; i++)
                ack(s, 1, i);
        delete_acked(s, 3001, MESSAGES_MAX);
        ASSERT_EQ(state_batch_fate(s, ID, 3001, MESSAGES_MAX - 1, 0), BATCH_DEAD);
        ASSERT_EQ(state_batch_fate(s, ID, 3000, MESSAGES_MAX - 1, 0), BATCH_LIVE);
}

TEST(a_horizon_from_a_wrong_clock_spares_later_messages) {
        _cleanup_(state_freep) struct state *s = acked_state();
        struct byte_writer w = { 0 };

        append(s, 1, 1, 5000);
        policy_write_expire(&w, 900000);
        ASSERT_OK(try_apply(s, ENTRY_ADMIN, &w));
        append(s, 1, 1, 8000);
        reload(&s);
        ASSERT_EQ(state_batch_fate(s, ID, 0, 0, 5000), BATCH_DEAD);
        ASSERT_EQ(state_batch_fate(s, ID, 1, 1, 8000), BATCH_LIVE);
        ASSERT_EQ(s->policies.n_expiry_times, 1);
}

static void apply_plain(struct state *s, void (*write)(struct byte_writer *w)) {
        struct byte_writer w = {};

        write(&w);
        ASSERT_OK(try_apply(s, ENTRY_ADMIN, &w));
}

/* Bit i is set if the job at @first + i is reported as expired. */
static uint64_t expired_jobs(const struct state *s, uint64_t first) {
        uint64_t bits = 0;

        for (unsigned i = 0; i < 64 && first + i < state_partition(s, ID)->next_offset; i++)
                bits |= (uint64_t) partition_job_has_expired(
                                state_partition(s, ID), first + i, INT64_MAX)
                        << i;
        return bits;
}

TEST(replicas_that_restart_at_different_times_agree_on_the_expired_jobs) {
        struct state *replicas[] = { acked_state(), acked_state() };
        struct byte_writer saved[2] = {};

        for (size_t i = 0; i < 2; i++) {
                struct state *s = replicas[i];
                struct byte_writer w = {};

                apply_plain(s, policy_write_keep_expiry);
                join(s, "a");
                append(s, 2, 1, 5000);
                ack(s, 1, 0);
                if (i == 1)
                        reload(&s);
                apply_plain(s, policy_write_keep_ends);
                append(s, 6, 1, 5000);
                policy_write_purge(&w, ID, 3);
                ASSERT_OK(try_apply(s, ENTRY_ADMIN, &w));
                ack(s, 1, 4);
                ASSERT_OK(jobs_cancel(s, ID, 6));
                apply_plain(s, policy_write_keep_ends);
                if (i == 1)
                        reload(&s);
                ASSERT_EQ(expired_jobs(s, 0), 0b1010'1000);

                /* Only the latest offsets are remembered. */
                state_partition(s, ID)->next_offset = EXPIRING_OFFSETS_MAX + 3;
                append(s, 2, 1, 5000);
                ASSERT_OK(jobs_cancel(s, ID, EXPIRING_OFFSETS_MAX + 3));
                if (i == 1)
                        reload(&s);
                ASSERT_EQ(expired_jobs(s, 0), 0b1010'0000);
                ASSERT_EQ(expired_jobs(s, EXPIRING_OFFSETS_MAX + 3), 0b10);
                ASSERT_OK(state_encode(s, saved + i));
                state_free(s);
        }
        ASSERT_EQ(saved[0].size, saved[1].size);
        ASSERT_MEM(saved[0].data, saved[1].data, saved[0].size);
        byte_writer_done(saved);
        byte_writer_done(saved + 1);
}

TEST(a_job_that_has_ended_at_the_source_of_a_mirror_does_not_expire) {
        _cleanup_(state_freep) struct state *s = acked_state();
        struct byte_writer w = {};

        apply_plain(s, policy_write_keep_ends);
        append(s, 8, 1, 5000);
        mirror_write_op(&w, MIRROR_OP_START, ID, 1);
        ASSERT_OK(try_apply(s, ENTRY_GROUP, &w));
        ASSERT_EQ(expired_jobs(s, 0), 0b1111'1110);
        mirror_write_group(&w,
                           ID,
                           &(struct mirror_group){ .name = "a",
                                                   .offset = 2,
                                                   .has_leases = true,
                                                   .done = (uint64_t[]){ 4, 6 },
                                                   .n_done = 2 });
        ASSERT_OK(try_apply(s, ENTRY_GROUP, &w));
        reload(&s);
        ASSERT_EQ(expired_jobs(s, 0), 0b1100'1100);
}

TEST(random_operations_are_rejected_or_leave_a_valid_state) {
        struct random random;
        unsigned n_valid = 0;

        random_init(&random, 2);
        for (unsigned round = 0; round < 3000; round++) {
                _cleanup_(state_freep) struct state *s = acked_state();
                struct byte_writer w = { 0 };

                append(s, 5, 10, 0);
                byte_writer_u8(&w, ADMIN_POLICY);
                byte_writer_u8(&w, (uint8_t) random_below(&random, 9));
                for (uint64_t n = random_below(&random, 5); n > 0; n--)
                        byte_writer_uleb(&w,
                                         random_chance(&random, 1, 8) ? random_u64(&random)
                                                                      : random_below(&random, 4));
                if (try_apply(s, ENTRY_ADMIN, &w) >= 0) {
                        reload(&s);
                        n_valid++;
                }
        }
        ASSERT_GT(n_valid, 100);
}

TEST(thousands_of_unfinished_jobs_keep_no_finished_one) {
        _cleanup_(state_freep) struct state *s = acked_state();
        struct byte_writer w = {};
        uint64_t n_bytes;

        join(s, "a");
        for (unsigned i = 0; i < MESSAGES_MAX; i += 100)
                append(s, 100, 100, 0);
        n_bytes = s->policies.exempt_bytes;
        for (uint64_t i = 1; i < MESSAGES_MAX; i += 2) {
                ack(s, 1, i);
                /* The range includes the next job, which is unfinished. */
                policy_write_acked(
                        &w, POLICY_OP_FINISHED, ID, &(struct offset_range){ i, i + 2 }, 1);
                ASSERT_OK(try_apply(s, ENTRY_ADMIN, &w));
                if (i / 2 >= DEAD_RANGES_MAX - 2 && i / 2 <= DEAD_RANGES_MAX)
                        reload(&s);
        }
        reload(&s);
        for (uint64_t i = 0; i < MESSAGES_MAX; i++)
                ASSERT_EQ(state_batch_fate(s, ID, i, i, 0), i % 2 ? BATCH_DEAD : BATCH_LIVE);
        ASSERT_EQ(s->policies.exempt_bytes / 100, n_bytes / 2 / 100);
}

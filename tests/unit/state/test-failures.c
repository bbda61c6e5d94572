/* SPDX-License-Identifier: Apache-2.0 */

/* The error texts of failed attempts: which message gets one, when it is dropped, and its limits. */

#include "state/state.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

static int apply(struct state *s, struct byte_writer *w) {
        const int r = state_apply(s,
                                  &(struct entry){ .index = s->index + 1,
                                                   .term = 1,
                                                   .append_time_ms = s->time_ms + 1000000,
                                                   .kind = ENTRY_GROUP,
                                                   .body = w->data,
                                                   .body_bytes = (uint32_t) w->size });

        byte_writer_done(w);
        return r;
}

/* Returns a state in which member 1 of group "g" has leased all @n messages. */
static struct state *leased(unsigned n) {
        _cleanup_(slice_done) struct slice batch = broker_batch(-1, -1, -1, n, 1);
        struct entry_slice slice = { .partition_id = 1,
                                     .batch = batch.data,
                                     .batch_bytes = (uint32_t) batch.size };
        struct byte_writer w = {};
        struct state *s;

        ASSERT_OK(state_new(&s));
        ASSERT_OK(state_apply(s,
                              &(struct entry){ .index = 1,
                                               .term = 1,
                                               .append_time_ms = 1,
                                               .kind = ENTRY_PRODUCE,
                                               .n_slices = 1,
                                               .slices = &slice }));
        group_write_join(&w,
                         &(struct group_join){ .group = "g",
                                               .partition_id = 1,
                                               .member = 1,
                                               .name = "m",
                                               .window = GROUP_WINDOW_MAX });
        ASSERT_OK(apply(s, &w));
        return s;
}

static struct group *group(const struct state *s) {
        return groups_find(&s->groups, 1, "g");
}

static struct failure_report reason(uint64_t first, uint64_t last, const char *text) {
        return (struct failure_report){
                first,
                last,
                { .kind = FAILURE_REASON, .text = (const uint8_t *) text, .n_text = strlen(text) }
        };
}

/* Settles messages with @n reports, and lets the failed ones be leased again. */
static void settle(struct state *s,
                   enum group_outcome outcome,
                   uint64_t first,
                   uint64_t last,
                   uint32_t delivery,
                   const struct failure_report *reports,
                   size_t n) {
        struct byte_writer w = {};

        if (n > 0)
                failures_write(&w, reports, n);
        group_write_settle(&w,
                           &(struct group_settle){ .outcome = outcome,
                                                   .group_id = group(s)->id,
                                                   .first = first,
                                                   .last = last,
                                                   .delivery = delivery });
        ASSERT_OK(apply(s, &w));
        ASSERT_EQ(s->groups.n_results, 1);
        group_write_tick(&w);
        ASSERT_OK(apply(s, &w));
}

static bool has_text(const struct state *s, uint64_t offset, const char *text) {
        char buffer[FAILURE_SUMMARY_SIZE];

        return streq(failures_text(group(s), offset, buffer), text);
}

TEST(a_text_describes_the_last_failure_until_the_message_is_finished) {
        _cleanup_(state_freep) struct state *s = leased(6);
        const struct failure_report reports[] = { reason(0, 0, "a"), reason(2, 4, "b") };
        const struct failure_report late = reason(0, OFFSET_MAX, "late");
        struct byte_writer w = {};

        settle(s, OUTCOME_ACK, 3, 3, 1, NULL, 0);
        settle(s, OUTCOME_NACK, 0, 4, 1, reports, 2);
        ASSERT_TRUE(has_text(s, 0, "a") && has_text(s, 1, "") && has_text(s, 2, "b"));
        ASSERT_TRUE(has_text(s, 3, "") && has_text(s, 4, "b") && has_text(s, 5, ""));

        settle(s, OUTCOME_NACK, 0, 0, 1, &late, 1); /* a stale token */
        settle(s, OUTCOME_RELEASE, 0, 0, 2, &late, 1);
        ASSERT_TRUE(has_text(s, 0, "a"));
        settle(s, OUTCOME_NACK, 0, 0, 3, NULL, 0);
        settle(s, OUTCOME_ACK, 2, 2, 2, NULL, 0);
        ASSERT_TRUE(has_text(s, 0, "") && has_text(s, 2, "") && has_text(s, 4, "b"));

        /* Only one message of a lost member fails. */
        failures_write(&w, &late, 1);
        group_write_leave(&w, group(s)->id, 1, LEAVE_GONE);
        ASSERT_OK(apply(s, &w));
        ASSERT_TRUE(has_text(s, 0, "late") && has_text(s, 1, ""));

        group(s)->partition->first_offset = 1;
        ASSERT_OK(groups_on_first_offset(&s->groups, group(s)->partition));
        ASSERT_TRUE(has_text(s, 0, "") && has_text(s, 4, "b"));
        group_write_change(&w, GROUP_CHANGE_RESET, "g", 1, 1);
        ASSERT_OK(apply(s, &w));
        ASSERT_EQ(s->groups.failures.n_bytes, 0);
}

TEST(the_summary_is_one_line_of_text) {
        _cleanup_(state_freep) struct state *s = leased(2);
        struct failure_report reports[] = {
                reason(0, 0, "\n\033[2Jno\xff \xc2\x9b caf\xc3\xa9\r\n"), reason(1, 1, "")
        };

        reports[0].failure.kind = reports[1].failure.kind = FAILURE_EXIT;
        reports[0].failure.exit_status = reports[1].failure.exit_status = 3;
        settle(s, OUTCOME_NACK, 0, 1, 1, reports, 2);
        ASSERT_TRUE(has_text(s, 0, "exit status 3: [2Jno? caf\xc3\xa9"));
        ASSERT_TRUE(has_text(s, 1, "exit status 3"));
}

TEST(a_shard_drops_its_oldest_texts_and_a_checkpoint_keeps_their_order) {
        const unsigned n = FAILURES_BYTES_MAX / (FAILURE_BYTES_MAX + FAILURE_OVERHEAD_BYTES);
        _cleanup_(state_freep) struct state *s = leased(n + 1), *copy = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        char text[FAILURE_BYTES_MAX + 1] = "";
        struct failure_report report;

        memset(text, 'x', FAILURE_BYTES_MAX);
        report = reason(0, OFFSET_MAX, text);
        settle(s, OUTCOME_NACK, n, n, 1, &report, 1);
        settle(s, OUTCOME_NACK, 1, n - 1, 1, &report, 1);
        ASSERT_OK(state_encode(s, &w));
        ASSERT_OK(state_new(&copy));
        ASSERT_OK(state_decode(copy, w.data, w.size));
        ASSERT_TRUE(has_text(copy, n, text));

        settle(copy, OUTCOME_NACK, 0, 0, 1, &report, 1);
        ASSERT_TRUE(has_text(copy, n, "") && has_text(copy, 0, text) && has_text(copy, 1, text));
        ASSERT_EQ(copy->groups.failures.n_evicted, 1);
}

TEST(reports_must_be_followed_by_a_settle_or_a_leave) {
        _cleanup_(state_freep) struct state *s = leased(1);
        const struct failure_report report = reason(0, 0, "a");
        struct byte_writer w = {};

        failures_write(&w, &report, 1);
        group_write_tick(&w);
        ASSERT_ERROR(apply(s, &w), EBADMSG);
}

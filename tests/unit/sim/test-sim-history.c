/* SPDX-License-Identifier: Apache-2.0 */

/* The checker of histories: what must pass, what must not, and what is too much. */

#include "tests/sim/checkers/check-history.h"

#include "base/random.h"
#include "tests/lib/test.h"

#define NOTHING SIM_HISTORY_NOTHING

static struct sim_history *history(void) {
        struct sim_history *h;

        ASSERT_OK(sim_history_new(&h));
        return h;
}

static uint64_t begin(struct sim_history *h, enum sim_history_kind kind, uint64_t argument) {
        return sim_history_begin(h, 0, 0, kind, argument);
}

/* Asked and answered, with nothing beside it. */
static void
did(struct sim_history *h, enum sim_history_kind kind, uint64_t argument, uint64_t result) {
        sim_history_end(h, begin(h, kind, argument), result);
}

static enum sim_history_result search(const struct sim_history *h) {
        char text[256];

        return sim_history_search(h, 0, SIM_HISTORY_STEPS_MAX, text, sizeof(text));
}

#define ASSERT_FITS(h) ASSERT_EQ(search(h), SIM_HISTORY_LINEARIZABLE)
#define ASSERT_BREAKS(h) ASSERT_EQ(search(h), SIM_HISTORY_VIOLATED)

TEST(one_after_the_other_fits) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();

        did(h, SIM_HISTORY_END, 0, 0);
        did(h, SIM_HISTORY_APPEND, 100, 0);
        did(h, SIM_HISTORY_APPEND, 101, 1);
        did(h, SIM_HISTORY_END, 0, 2);
        did(h, SIM_HISTORY_READ, 0, 100);
        did(h, SIM_HISTORY_READ, 1, 101);
        did(h, SIM_HISTORY_READ, 2, NOTHING);
        ASSERT_FITS(h);
}

TEST(an_end_that_is_behind_what_was_acknowledged_breaks) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();

        did(h, SIM_HISTORY_APPEND, 100, 0);
        did(h, SIM_HISTORY_END, 0, 0);
        ASSERT_BREAKS(h);
}

TEST(an_end_beside_an_append_may_be_either) {
        for (uint64_t end = 0; end < 3; end++) {
                _cleanup_(sim_history_freep) struct sim_history *h = history();
                uint64_t a = begin(h, SIM_HISTORY_APPEND, 100);

                did(h, SIM_HISTORY_END, 0, end);
                sim_history_end(h, a, 0);
                ASSERT_EQ(search(h), end < 2 ? SIM_HISTORY_LINEARIZABLE : SIM_HISTORY_VIOLATED);
        }
}

TEST(ends_do_not_go_back) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();
        uint64_t a = begin(h, SIM_HISTORY_APPEND, 100);

        did(h, SIM_HISTORY_END, 0, 1);
        did(h, SIM_HISTORY_END, 0, 0);
        sim_history_end(h, a, 0);
        ASSERT_BREAKS(h);
}

TEST(a_read_that_misses_what_was_acknowledged_breaks) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();

        did(h, SIM_HISTORY_APPEND, 100, 0);
        did(h, SIM_HISTORY_READ, 0, NOTHING);
        ASSERT_BREAKS(h);
}

TEST(a_read_of_what_nobody_appended_breaks) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();

        did(h, SIM_HISTORY_APPEND, 100, 0);
        did(h, SIM_HISTORY_READ, 0, 101);
        ASSERT_BREAKS(h);
}

TEST(a_read_before_the_append_was_asked_for_breaks) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();

        did(h, SIM_HISTORY_READ, 0, 100);
        did(h, SIM_HISTORY_APPEND, 100, 0);
        ASSERT_BREAKS(h);
}

TEST(two_values_at_one_offset_break) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();
        uint64_t a = begin(h, SIM_HISTORY_APPEND, 100);
        uint64_t b = begin(h, SIM_HISTORY_APPEND, 101);

        sim_history_end(h, a, 0);
        sim_history_end(h, b, 0);
        ASSERT_BREAKS(h);
}

TEST(a_value_with_two_offsets_breaks_and_a_retry_with_one_fits) {
        for (uint64_t again = 0; again < 2; again++) {
                _cleanup_(sim_history_freep) struct sim_history *h = history();

                did(h, SIM_HISTORY_APPEND, 100, 0);
                did(h, SIM_HISTORY_APPEND, 100, again);
                did(h, SIM_HISTORY_END, 0, again + 1);
                ASSERT_EQ(search(h), again == 0 ? SIM_HISTORY_LINEARIZABLE : SIM_HISTORY_VIOLATED);
        }
}

TEST(offsets_against_the_order_of_time_break) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();

        did(h, SIM_HISTORY_APPEND, 100, 1);
        did(h, SIM_HISTORY_APPEND, 101, 0);
        ASSERT_BREAKS(h);
}

TEST(offsets_of_appends_beside_each_other_may_be_in_any_order) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();
        uint64_t a = begin(h, SIM_HISTORY_APPEND, 100);
        uint64_t b = begin(h, SIM_HISTORY_APPEND, 101);
        uint64_t c = begin(h, SIM_HISTORY_APPEND, 102);

        sim_history_end(h, c, 0);
        sim_history_end(h, a, 2);
        sim_history_end(h, b, 1);
        ASSERT_FITS(h);
}

TEST(an_append_without_an_answer_may_happen_late_or_never) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();

        (void) begin(h, SIM_HISTORY_APPEND, 100);
        (void) begin(h, SIM_HISTORY_APPEND, 101);
        did(h, SIM_HISTORY_END, 0, 0);
        did(h, SIM_HISTORY_APPEND, 102, 0);
        did(h, SIM_HISTORY_END, 0, 1);
        did(h, SIM_HISTORY_READ, 1, 101);
        did(h, SIM_HISTORY_END, 0, 2);
        ASSERT_FITS(h);
}

TEST(an_append_without_an_answer_happens_once) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();

        (void) begin(h, SIM_HISTORY_APPEND, 100);
        did(h, SIM_HISTORY_READ, 0, 100);
        did(h, SIM_HISTORY_END, 0, 2);
        ASSERT_BREAKS(h);
}

TEST(a_gap_needs_somebody_who_fills_it) {
        for (unsigned filled = 0; filled < 2; filled++) {
                _cleanup_(sim_history_freep) struct sim_history *h = history();
                uint64_t a = begin(h, SIM_HISTORY_APPEND, 100);

                if (!filled)
                        sim_history_cancel(h, a);
                did(h, SIM_HISTORY_APPEND, 101, 1);
                ASSERT_EQ(search(h), filled ? SIM_HISTORY_LINEARIZABLE : SIM_HISTORY_VIOLATED);
        }
}

/* What is acknowledged by one leader and lost by the next. */
TEST(an_acknowledged_value_that_is_replaced_breaks) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();

        did(h, SIM_HISTORY_APPEND, 100, 0);
        (void) begin(h, SIM_HISTORY_APPEND, 101);
        did(h, SIM_HISTORY_READ, 0, 101);
        ASSERT_BREAKS(h);
}

/* A leader that was cut off answers for itself. */
TEST(a_stale_end_beside_a_new_leader_breaks) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();
        uint64_t stale;

        did(h, SIM_HISTORY_APPEND, 100, 0);
        stale = begin(h, SIM_HISTORY_END, 0);
        did(h, SIM_HISTORY_APPEND, 101, 1);
        sim_history_end(h, stale, 1); /* it may be as old as its question */
        ASSERT_FITS(h);

        did(h, SIM_HISTORY_END, 0, 1);
        ASSERT_BREAKS(h);
}

/* The greedy choice is wrong: the order of two appends without answers is told only by what is read
 * much later. */
TEST(a_wrong_turn_is_taken_back) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();

        for (uint64_t i = 0; i < 8; i++)
                (void) begin(h, SIM_HISTORY_APPEND, 100 + i);
        for (uint64_t i = 0; i < 9; i++)
                did(h, SIM_HISTORY_END, 0, i);
        for (uint64_t i = 0; i < 8; i++)
                did(h, SIM_HISTORY_READ, i, 107 - i);
        ASSERT_FITS(h);

        did(h, SIM_HISTORY_READ, 3, 103);
        ASSERT_BREAKS(h);
}

TEST(an_append_that_is_found_nowhere_is_no_part_of_it) {
        for (unsigned found = 0; found < 2; found++) {
                _cleanup_(sim_history_freep) struct sim_history *h = history();
                uint64_t a = sim_history_begin(h, 0, SIM_HISTORY_ANYWHERE, SIM_HISTORY_APPEND, 7);

                if (found)
                        sim_history_place(h, a, 0);
                did(h, SIM_HISTORY_APPEND, 101, 1);
                ASSERT_EQ(search(h), found ? SIM_HISTORY_LINEARIZABLE : SIM_HISTORY_VIOLATED);
        }
}

TEST(what_is_violated_is_named) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();
        struct sim_verdict v = {};

        (void) sim_history_begin(h, 1, 2, SIM_HISTORY_APPEND, 7);
        sim_history_end(h, 0, 0);
        (void) sim_history_begin(h, 3, 4, SIM_HISTORY_END, 0);
        sim_history_end(h, 1, 5);
        ASSERT_EQ(sim_history_judge(h, &v), 0u);
        ASSERT_STREQ(v.checker, "linearizable");
        ASSERT_STREQ(
                v.text,
                "topic 3 partition 4: the question for the end, answered by 5, fits in nowhere "
                "between events 2 and 3");
}

/* A log that does what it says, with clients that overlap; then one answer of it is falsified. */
static struct sim_history *make(struct random *random, unsigned n, uint64_t *ret_n_log) {
        struct sim_history *h = history();
        uint64_t log[4096], n_log = 0, next = 1000;
        struct {
                bool is_busy, has_happened, is_lost;
                uint64_t number, argument, result;
                enum sim_history_kind kind;
        } clients[6] = {};

        for (unsigned done = 0; done < n;) {
                unsigned i = (unsigned) random_below(random, 6);

                if (!clients[i].is_busy) {
                        clients[i].is_busy = true;
                        clients[i].has_happened = false;
                        clients[i].kind = (enum sim_history_kind) random_below(random, 3);
                        clients[i].is_lost = clients[i].kind == SIM_HISTORY_APPEND &&
                                             random_chance(random, 1, 20);
                        clients[i].argument = clients[i].kind == SIM_HISTORY_APPEND ? next++
                                              : clients[i].kind == SIM_HISTORY_READ
                                                      ? random_below(random, n_log + 2)
                                                      : 0;
                        clients[i].number = begin(h, clients[i].kind, clients[i].argument);
                } else if (!clients[i].has_happened) {
                        clients[i].has_happened = true;
                        if (clients[i].kind == SIM_HISTORY_APPEND) {
                                if (clients[i].is_lost && random_chance(random, 1, 2))
                                        continue; /* never */
                                clients[i].result = n_log;
                                log[n_log++] = clients[i].argument;
                        } else if (clients[i].kind == SIM_HISTORY_END)
                                clients[i].result = n_log;
                        else
                                clients[i].result = clients[i].argument < n_log
                                                            ? log[clients[i].argument]
                                                            : NOTHING;
                } else {
                        if (!clients[i].is_lost)
                                sim_history_end(h, clients[i].number, clients[i].result);
                        clients[i].is_busy = false;
                        done++;
                }
        }

        /* As at the end of a run all is read. */
        for (uint64_t i = 0; i < n_log; i++)
                did(h, SIM_HISTORY_READ, i, log[i]);
        did(h, SIM_HISTORY_END, 0, n_log);
        *ret_n_log = n_log;
        return h;
}

TEST(what_a_log_does_fits_and_one_wrong_answer_breaks, .timeout_sec = 60) {
        struct random random;

        random_init(&random, 1);
        for (unsigned i = 0; i < 60; i++) {
                uint64_t n_log;
                _cleanup_(sim_history_freep) struct sim_history *h =
                        make(&random, i < 55 ? 200 : 4000, &n_log);

                ASSERT_FITS(h);
                switch (i % 3) {
                case 0:
                        did(h, SIM_HISTORY_END, 0, n_log - 1);
                        break;
                case 1:
                        did(h, SIM_HISTORY_READ, n_log - 1, NOTHING);
                        break;
                default:
                        did(h, SIM_HISTORY_APPEND, 999, n_log + 1000);
                }
                ASSERT_BREAKS(h);
        }
}

/* Nobody ever reads what became of two thousand lost answers. */
TEST(many_lost_answers_are_not_too_much) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();

        for (uint64_t i = 0; i < 2000; i++)
                (void) begin(h, SIM_HISTORY_APPEND, i);
        for (uint64_t i = 0; i <= 1990; i++)
                did(h, SIM_HISTORY_END, 0, i);
        ASSERT_FITS(h);
        did(h, SIM_HISTORY_END, 0, 1989);
        ASSERT_BREAKS(h);
}

/* Nor where of some a reader tells in the end where they are: they are nowhere else before, though they
 * were asked for first. */
TEST(what_is_told_late_is_searched_straight_ahead) {
        for (unsigned is_wrong = 0; is_wrong < 2; is_wrong++) {
                _cleanup_(sim_history_freep) struct sim_history *h = history();
                char text[256];

                for (uint64_t i = 0; i < 20; i++)
                        (void) begin(h, SIM_HISTORY_APPEND, 1000 + i);
                for (uint64_t i = 0; i < 200; i++)
                        (void) begin(h, SIM_HISTORY_APPEND, i);
                for (uint64_t i = 0; i <= 100; i++)
                        did(h, SIM_HISTORY_END, 0, i);
                for (uint64_t i = 0; i < 20; i++)
                        did(h, SIM_HISTORY_READ, 100 + 2 * i, 1000 + i);
                if (is_wrong)
                        did(h, SIM_HISTORY_END, 0, 138);
                ASSERT_EQ(sim_history_search(h, 0, 100000, text, sizeof(text)),
                          is_wrong ? SIM_HISTORY_VIOLATED : SIM_HISTORY_LINEARIZABLE);
        }
}

TEST(it_gives_up_when_it_is_told_to) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();
        char text[256];

        for (uint64_t i = 0; i < 100; i++)
                did(h, SIM_HISTORY_APPEND, i, i);
        ASSERT_EQ(sim_history_search(h, 0, 50, text, sizeof(text)), SIM_HISTORY_UNKNOWN);
        ASSERT_FITS(h);
}

TEST(it_notes_no_more_than_it_holds) {
        _cleanup_(sim_history_freep) struct sim_history *h = history();

        for (unsigned i = 0; i < SIM_HISTORY_OPERATIONS_MAX; i++)
                ASSERT_EQ(begin(h, SIM_HISTORY_APPEND, i), (uint64_t) i);
        ASSERT_EQ(begin(h, SIM_HISTORY_APPEND, 1), SIM_HISTORY_FULL);
        sim_history_end(h, SIM_HISTORY_FULL, 0);
        ASSERT_EQ(sim_history_n_operations(h), (size_t) SIM_HISTORY_OPERATIONS_MAX);
}

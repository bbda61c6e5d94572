/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Checkers: they stand outside of broker and clients and judge by what went in, what came out and
 * what is on the disk. The first violation ends a run. checker-table.c lists them by
 * name, which is how the tests of planted bugs know them.
 */

#include "base/macro.h"
#include "tests/sim/world/trace.h"

#define SIM_CHECKERS_MAX 128u

/* A row of the table in checker-table.c. */
struct sim_checker {
        const char *name;
        const char *focus; /* runs of this focus must keep it busy; NULL: it needs an option */
        bool is_ordinary;  /* so must runs without a focus */
};

/* Returns NULL after the last one. */
const struct sim_checker *sim_checker_at(size_t i);
/* Aborts if the table has no such name. */
size_t sim_checker_index(const char *name);

struct sim_tally {
        uint64_t n_checked, n_skipped;
};

struct sim_verdict {
        struct sim_trace *trace; /* may be NULL */
        const char *checker;     /* NULL: nothing was violated */
        char text[512];
        struct sim_tally tallies[SIM_CHECKERS_MAX]; /* in the order of the table */
        uint64_t flipped_packs[32]; /* the ids of the last packs in which a bit was flipped */
        size_t n_flipped_packs;
};

/* Notes it, if it is the first. */
void sim_violation(struct sim_verdict *v, const char *checker, const char *format, ...)
        _printf_(3, 4);

/* A checker calls sim_checked() whenever it makes a comparison that could fail, and sim_skipped() whenever it has such
 * a case before it but cannot decide. @name is a string literal from the table. */
#define sim_checked(v, name) ((void) sim_tally(v, name)->n_checked++)
#define sim_skipped(v, name) ((void) sim_tally(v, name)->n_skipped++)
/* One of the two. Returns @can_decide. */
#define sim_checked_if(v, name, can_decide) sim_tally_add(sim_tally(v, name), can_decide)
#define sim_tally(v, name)                                                                         \
        ({                                                                                         \
                static size_t _index = SIZE_MAX;                                                   \
                if (_index == SIZE_MAX)                                                            \
                        _index = sim_checker_index("" name);                                       \
                (v)->tallies + _index;                                                             \
        })

static inline bool sim_tally_add(struct sim_tally *t, bool is_checked) {
        t->n_checked += is_checked;
        t->n_skipped += !is_checked;
        return is_checked;
}

/* Whether a checker has checked almost nothing in @n_runs: less than one case per run, or fewer than it skipped. */
static inline bool sim_tally_is_idle(const struct sim_tally *t, uint64_t n_runs) {
        return t->n_checked < MAX(n_runs, t->n_skipped);
}

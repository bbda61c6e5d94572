/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Checkers: they stand outside of broker and clients and judge by what went in, what came out and
 * what is on the disk. The first violation ends a run. Each has a name, by which the tests of
 * planted bugs know it:
 *
 *     acknowledged  a message that was acknowledged is at its offset (check-messages.c)
 *     invented      what is read was sent, to that topic, byte for byte (")
 *     dense         the offsets of a partition are 0 to n - 1, and a reader meets them in turn (")
 *     order         of one producer, in one partition, messages are in the order in which they were
 *     given (")
 *     twice         no message has two offsets (")
 *     agree         an offset has the same message whoever reads it, whenever (")
 *     retention     what is gone was to go, and stays gone (check-retention.c)
 *     snapshot      what was made is there, and whole (check-snapshots.c)
 *     positions     a committed position does not go back (check-positions.c)
 *     topics        a topic is there from its making to its deletion; a partition's id is never
 *                   given twice (check-topics.c)
 *     linearizable  appends, ends and reads of a partition are explained by one order
 *     (check-history.c)
 *     leaders, complete, committed, early, logs, applied, states, calm, bounded
 *                   what brokers are to each other (check-cluster.h)
 *     avoided       a node that stays slow is marked, and leads nothing (actors/nemesis.h)
 *     leases, stale, kept, again, due, ends, half, forgotten
 *                   what groups make of messages (check-groups.h)
 *     deleted, revived
 *                   what topic settings and purges delete (keeper.h)
 *     latest        compaction keeps the latest value of each key (updater.h)
 *     priority, per-key, rate, concurrency, cancelled, id, retried, reason, premature, dropped, state
 *                   the rules of a job queue (check-jobs.h)
 *     repeated, skipped
 *                   each occurrence of a schedule is appended once, or reported as missed (timekeeper.h)
 *     mirrored, promoted
 *                   a mirrored topic equals its source, and a promotion ends all mirroring (mirrors.h)
 *     isolated, atomic, copied, hanging
 *                   what transactions make visible (check-transactions.h)
 *     moved, placed
 *                   a partition continues on its new shard, and only there (check-moves.h)
 *     owners, fenced
 *                   what the members of an ordered group are told (owners.h)
 *     kafka         what a Kafka client is told besides messages (kafka.h)
 *     kafka-group   what the members of a Kafka group are told (kafka-group.h)
 *     store         every replica can read all that is not deleted (check-store.h)
 *     listed, evicted, archived, restore
 *                   the bucket holds what the catalogs say (check-cold.h)
 *     once          a request with an idempotency key is appended once (keyed.h)
 *     durable       what was on disk, and named durable, is there after a start, as it was
 *     (check-disk.c)
 *     hardstate     nothing that was answered for is forgotten: each start has a higher term and
 *     state (")
 *     start         a broker starts on what a crash leaves, and replays nothing after a stop in
 *     good order (server.c, run.c)
 *     running       a broker stops only for a reason that it was given (")
 *     damage        damage is found, by a start, a reader or a look at all that is on a disk, only
 *     where some was done (server.c, clients.c, check-cluster.c, check-offline.c, run.c)
 *     live          when the faults have ended everything comes to its end (run.c)
 *     replay        a seed does the same each time (main.c)
 *     leak          when all are gone their memory is free (run.c)
 */

#include "base/macro.h"
#include "tests/sim/world/trace.h"

#define SIM_CHECKERS_MAX 128u

/* A row of the table in checker-table.c. */
struct sim_checker {
        const char *name;
        const char *focus; /* runs of this focus must keep it busy */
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
};

/* Notes it, if it is the first. */
void sim_violation(struct sim_verdict *v, const char *checker, const char *format, ...)
        _printf_(3, 4);

/* A checker calls sim_checked() whenever it makes a comparison that could fail, and sim_skipped() whenever it has such
 * a case before it but cannot decide. @name is a string literal from the table. */
#define sim_checked(v, name) ((void) sim_tally(v, name)->n_checked++)
#define sim_skipped(v, name) ((void) sim_tally(v, name)->n_skipped++)
#define sim_tally(v, name)                                                                         \
        ({                                                                                         \
                static size_t _index = SIZE_MAX;                                                   \
                if (_index == SIZE_MAX)                                                            \
                        _index = sim_checker_index("" name);                                       \
                (v)->tallies + _index;                                                             \
        })

/* Whether a checker has checked almost nothing in @n_runs: less than one case per run, or fewer than it skipped. */
static inline bool sim_tally_is_idle(const struct sim_tally *t, uint64_t n_runs) {
        return t->n_checked < MAX(n_runs, t->n_skipped);
}

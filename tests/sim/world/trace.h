/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What a run did, as lines of text: hashed and printed where asked for. Two runs of one seed
 * have the same hash exactly when they did the same in the same order, so nothing that depends on
 * addresses may be in a line. And how often what came to pass, for what is printed of many runs:
 * what the nemesis ordered may have met nothing.
 */

#include "base/macro.h"
#include "base/time.h"

enum sim_count {
        /* On the wire. */
        SIM_COUNT_STREAMS_LOST,    /* they broke, and bytes on the way never came */
        SIM_COUNT_STREAMS_DOUBTED, /* they broke, and bytes came of which the writer cannot know: it
                                      repeats them */
        SIM_COUNT_STREAMS_LATE,    /* what was on the way came late, beside the next connection */
        SIM_COUNT_STREAMS_HELD,    /* what was on the way waited for the end of a cut */
        SIM_COUNT_CONNECTIONS_REFUSED,
        /* On disks. */
        SIM_COUNT_SYNCS_FAILED,
        SIM_COUNT_WRITES_FAILED,
        SIM_COUNT_WRITES_NO_SPACE,
        SIM_COUNT_WRITES_SHORT,
        SIM_COUNT_WRITES_DROPPED, /* at a power cut */
        SIM_COUNT_WRITES_TORN,    /* likewise */
        SIM_COUNT_CRASHES_IN_OPERATION,
        SIM_COUNT_SEGMENTS_SHIPPED, /* received, verified and taken over */
        /* In brokers. */
        SIM_COUNT_ELECTIONS,
        SIM_COUNT_TRUNCATIONS,
        SIM_COUNT_MEMBERSHIPS,
        SIM_COUNT_JOINT_MEMBERSHIPS,
        SIM_COUNT_TORN_GROUPS,
        SIM_COUNT_INTENTS_CARRIED_OUT,
        SIM_COUNT_HARDSTATES_RENEWED,
        SIM_COUNT_DAMAGED_REPLICAS,
        SIM_COUNT_REPAIRS, /* and it is whole again */
        SIM_COUNT_CATCH_UPS,
        SIM_COUNT_CHECKPOINTS,
        SIM_COUNT_REPLICAS_DROPPED, /* they had moved to other nodes */
        SIM_COUNT_EVENING_MOVES,
        SIM_COUNT_LEADER_MOVES,
        SIM_COUNT_REPLACEMENTS,
        SIM_COUNT_SHARDS_SPLIT,
        SIM_COUNT_MOVE_AMBUSHES,
        /* In consumer groups. */
        SIM_COUNT_REDELIVERIES,
        SIM_COUNT_DELAYED,   /* messages, when they were delivered */
        SIM_COUNT_TOO_LATE,  /* acknowledgements */
        SIM_COUNT_SENT_WITH, /* acknowledgements with what a message led to */
        SIM_COUNT_PAUSES,    /* of a partition's */
        SIM_COUNT_DEAD_LETTERS,
        SIM_COUNT_EXPIRED,
        /* In storage. */
        SIM_COUNT_GONE_BY_AGE, /* this and the next two: messages that a reader found deleted */
        SIM_COUNT_GONE_BY_PURGE,
        SIM_COUNT_GONE_BY_ACK,
        SIM_COUNT_CLEANER_WRITTEN_BYTES,
        SIM_COUNT_CLEANER_FREED_BYTES,
        SIM_COUNT_SUPERSEDED,
        SIM_COUNT_TOMBSTONES_DROPPED,
        SIM_COUNT_SCRUB_REPAIRS,
        SIM_COUNT_JOURNAL_RESTORED,
        /* In Kafka clients. */
        SIM_COUNT_KAFKA_BATCHES,
        SIM_COUNT_KAFKA_COMMITS,
        /* In schedules. */
        SIM_COUNT_OCCURRENCES,
        SIM_COUNT_LATE_OCCURRENCES,
        /* In transactions. These and all later ones occur only in a focus. */
        SIM_COUNT_TRANSACTIONS_COMMITTED,
        SIM_COUNT_TRANSACTIONS_ABORTED,
        SIM_COUNT_TRANSACTIONS_COPIED,
        SIM_COUNT_ZOMBIES_FENCED,
        SIM_COUNT_EPOCH_OVERFLOWS,
        /* In mirrors. */
        SIM_COUNT_MIRRORED,
        SIM_COUNT_MIRROR_CONFLICTS,
        SIM_COUNT_MIRROR_FENCED,
        /* In bulk writes. */
        SIM_COUNT_GROWN_GROUPS,
        SIM_COUNT_UNMOVED_GROUPS,
        SIM_COUNT_ALLOCATED_FILES,
        SIM_COUNT_STREAMING_STEPS,
        SIM_COUNT_WRITE_BACKS,
        SIM_COUNT_BUFFER_READ_BYTES,
        SIM_COUNT_CACHED_ROWS,
        SIM_COUNT_ROUND_READS,
        SIM_COUNT_AHEAD_READS,
        /* In cold storage. */
        SIM_COUNT_UPLOADS,
        SIM_COUNT_DOWNLOADS,
        SIM_COUNT_BUCKET_DELETES,
        SIM_COUNT_BUCKET_FAILURES,
        SIM_COUNT_BUCKET_OUTAGES,
        SIM_COUNT_LATE_PUTS,
        /* In sorting. */
        SIM_COUNT_SORTED_BYTES,
        SIM_COUNT_SIBLINGS,
        SIM_COUNT_FLIPPED_SIBLINGS,
        _SIM_COUNT_MAX,
};

struct sim_trace {
        usec_t now_usec; /* stands before each line; who owns the clock sets it */
        uint64_t hash;
        uint64_t n_lines;
        bool is_hashed;
        bool is_printed; /* to stdout */
        uint64_t counts[_SIM_COUNT_MAX];
};

void sim_trace_init(struct sim_trace *t, bool is_hashed, bool is_printed);
/* Whether anybody listens. @t may be NULL. */
static inline bool sim_is_traced(const struct sim_trace *t) {
        return t && (t->is_hashed || t->is_printed);
}
/* A line, without newline. @format: with %s, and d, u and x of int, long and size_t. @t may be NULL:
 * nothing is said. Where nobody listens, arguments are not evaluated. */
#define sim_trace(t, ...)                                                                          \
        ({                                                                                         \
                struct sim_trace *_t = (t);                                                        \
                if (sim_is_traced(_t))                                                             \
                        sim_trace_line(_t, __VA_ARGS__);                                           \
        })
void sim_trace_line(struct sim_trace *t, const char *format, ...) _printf_(2, 3);
/* One more. @t may be NULL. */
void sim_count(struct sim_trace *t, enum sim_count c);
/* In words, for what is printed. */
const char *sim_count_name(enum sim_count c);

/* Folds bytes that do not fit a line into one number. Not for what an enemy chooses. */
#define SIM_HASH_INIT UINT64_C(0xcbf29ce484222325)
uint64_t sim_hash(uint64_t hash, const void *p, size_t n);

/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/world/trace.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/bytes.h"

static const char *const count_names[_SIM_COUNT_MAX] = {
        [SIM_COUNT_STREAMS_LOST] = "streams broken, with bytes that never came",
        [SIM_COUNT_STREAMS_DOUBTED] = "streams broken, with bytes that are sent again",
        [SIM_COUNT_STREAMS_LATE] = "streams broken, with bytes that came beside the next one",
        [SIM_COUNT_STREAMS_HELD] = "streams held by a cut",
        [SIM_COUNT_CONNECTIONS_REFUSED] = "connections refused",
        [SIM_COUNT_SYNCS_FAILED] = "syncs failed",
        [SIM_COUNT_WRITES_FAILED] = "writes failed",
        [SIM_COUNT_WRITES_NO_SPACE] = "writes without space",
        [SIM_COUNT_WRITES_SHORT] = "writes cut short",
        [SIM_COUNT_WRITES_DROPPED] = "writes dropped by a power cut",
        [SIM_COUNT_WRITES_TORN] = "writes torn by a power cut",
        [SIM_COUNT_CRASHES_IN_OPERATION] = "crashes in an operation of the disk",
        [SIM_COUNT_SEGMENTS_SHIPPED] = "segments shipped",
        [SIM_COUNT_ELECTIONS] = "elections",
        [SIM_COUNT_TRUNCATIONS] = "truncations",
        [SIM_COUNT_MEMBERSHIPS] = "changes of members",
        [SIM_COUNT_JOINT_MEMBERSHIPS] = "changes of voters, by way of both",
        [SIM_COUNT_TORN_GROUPS] = "torn group writes",
        [SIM_COUNT_INTENTS_CARRIED_OUT] = "truncations and installations gone on with by a start",
        [SIM_COUNT_HARDSTATES_RENEWED] = "copies of a hard state renewed",
        [SIM_COUNT_DAMAGED_REPLICAS] = "replicas found damaged",
        [SIM_COUNT_REPAIRS] = "repairs of damaged replicas",
        [SIM_COUNT_CATCH_UPS] = "catching up by files",
        [SIM_COUNT_CHECKPOINTS] = "checkpoints",
        [SIM_COUNT_REPLICAS_DROPPED] = "replicas removed where they are no more",
        [SIM_COUNT_EVENING_MOVES] = "replicas moved to even out the nodes",
        [SIM_COUNT_LEADER_MOVES] = "leaders moved by the balancer",
        [SIM_COUNT_REPLACEMENTS] = "replicas of dead nodes rebuilt",
        [SIM_COUNT_SHARDS_SPLIT] = "shards split",
        [SIM_COUNT_MOVE_AMBUSHES] = "faults right after a step of a split",
        [SIM_COUNT_REDELIVERIES] = "messages delivered again",
        [SIM_COUNT_DELAYED] = "messages delivered with a delay, as they were sent",
        [SIM_COUNT_TOO_LATE] = "acknowledgements refused for being too late",
        [SIM_COUNT_SENT_WITH] = "acknowledgements with what a message led to",
        [SIM_COUNT_PAUSES] = "pauses of a group in a partition",
        [SIM_COUNT_DEAD_LETTERS] = "dead letters",
        [SIM_COUNT_EXPIRED] = "messages expired",
        [SIM_COUNT_GONE_BY_AGE] = "messages deleted by time retention",
        [SIM_COUNT_GONE_BY_PURGE] = "messages purged",
        [SIM_COUNT_GONE_BY_ACK] = "messages deleted by cleanup=acked",
        [SIM_COUNT_CLEANER_WRITTEN_BYTES] = "bytes written by the cleaner",
        [SIM_COUNT_CLEANER_FREED_BYTES] = "bytes freed by the cleaner",
        [SIM_COUNT_SORTED_BYTES] = "bytes sorted by the cleaner",
        [SIM_COUNT_SIBLINGS] = "packs with a sibling when a process ended",
        [SIM_COUNT_FLIPPED_SIBLINGS] = "bits flipped in a pack with a sibling",
        [SIM_COUNT_SUPERSEDED] = "messages removed by compaction",
        [SIM_COUNT_TOMBSTONES_DROPPED] = "tombstones dropped",
        [SIM_COUNT_SCRUB_REPAIRS] = "files repaired by the scrubber",
        [SIM_COUNT_JOURNAL_RESTORED] = "segments completed from the commit journal",
        [SIM_COUNT_KAFKA_BATCHES] = "Kafka batches acknowledged",
        [SIM_COUNT_KAFKA_COMMITS] = "Kafka commits acknowledged",
        [SIM_COUNT_OCCURRENCES] = "occurrences of schedules",
        [SIM_COUNT_LATE_OCCURRENCES] = "occurrences that followed missed ones",
        [SIM_COUNT_MIRRORED] = "batches mirrored",
        [SIM_COUNT_MIRROR_CONFLICTS] = "mirrored batches at a wrong offset",
        [SIM_COUNT_MIRROR_FENCED] = "mirrored batches after a promotion began",
        [SIM_COUNT_TRANSACTIONS_COMMITTED] = "transactions committed",
        [SIM_COUNT_TRANSACTIONS_ABORTED] = "transactions aborted",
        [SIM_COUNT_TRANSACTIONS_COPIED] = "transactions committed with offsets",
        [SIM_COUNT_ZOMBIES_FENCED] = "zombie producers fenced",
        [SIM_COUNT_EPOCH_OVERFLOWS] = "producer ids replaced",
        [SIM_COUNT_GROWN_GROUPS] = "group commits that grew with the backlog",
        [SIM_COUNT_UNMOVED_GROUPS] = "direct writes from huge pages",
        [SIM_COUNT_ALLOCATED_FILES] = "segments that began with allocated space",
        [SIM_COUNT_STREAMING_STEPS] = "allocations ahead of journaled writes",
        [SIM_COUNT_WRITE_BACKS] = "write-backs of journaled writes",
        [SIM_COUNT_BUFFER_READ_BYTES] = "bytes read from the buffers of group commits",
        [SIM_COUNT_CACHED_ROWS] = "batches found through the row cache",
        [SIM_COUNT_ROUND_READS] = "reads shared between partitions",
        [SIM_COUNT_AHEAD_READS] = "reads ahead of their fetch",
        [SIM_COUNT_UPLOADS] = "objects uploaded",
        [SIM_COUNT_DOWNLOADS] = "ranges of objects downloaded",
        [SIM_COUNT_BUCKET_DELETES] = "deletes in the bucket",
        [SIM_COUNT_BUCKET_FAILURES] = "requests to the bucket failed",
        [SIM_COUNT_BUCKET_OUTAGES] = "outages of the bucket",
        [SIM_COUNT_LATE_PUTS] = "puts that took effect after their timeout",
};

const char *sim_count_name(enum sim_count c) {
        return count_names[c];
}

void sim_count(struct sim_trace *t, enum sim_count c) {
        if (t)
                t->counts[c]++;
}

void sim_trace_init(struct sim_trace *t, bool is_hashed, bool is_printed) {
        *t = (struct sim_trace){
                .hash = SIM_HASH_INIT,
                .is_hashed = is_hashed,
                .is_printed = is_printed,
        };
}

static uint64_t fold(uint64_t hash, uint64_t word) {
        hash = (hash ^ word) * UINT64_C(0x9e3779b97f4a7c15);
        return hash ^ hash >> 32;
}

uint64_t sim_hash(uint64_t hash, const void *p, size_t n) {
        const uint8_t *bytes = p;
        uint64_t last = 0;

        for (; n >= sizeof(last); n -= sizeof(last), bytes += sizeof(last))
                hash = fold(hash, le64_load(bytes));
        if (n > 0)
                memcpy(&last, bytes, n);
        return fold(hash, last ^ (uint64_t) n << 56);
}

/* The text of the format and what stands in it, as they are: making one line of them takes longer
 * than most of what is said in it. */
static uint64_t hash_line(uint64_t hash, const char *format, va_list ap) {
        for (;;) {
                const char *conversion = strchrnul(format, '%'), *text;
                bool is_long;

                hash = sim_hash(hash, format, (size_t) (conversion - format));
                if (*conversion == '\0')
                        return hash;

                conversion++;
                conversion += strspn(conversion, "0123456789"); /* how wide it is printed */
                is_long = *conversion == 'l' || *conversion == 'z';
                conversion += is_long;
                switch (*conversion) {
                case 's':
                        text = va_arg(ap, const char *);
                        hash = sim_hash(hash, text, strlen(text));
                        break;
                case 'd':
                case 'u':
                case 'x':
                        hash = fold(hash, is_long ? va_arg(ap, uint64_t) : va_arg(ap, unsigned));
                        break;
                default:
                        assert(false); /* not known here */
                }
                format = conversion + 1;
        }
}

void sim_trace_line(struct sim_trace *t, const char *format, ...) {
        va_list ap;

        t->n_lines++;
        t->hash = fold(t->hash, t->now_usec);
        va_start(ap, format);
        t->hash = hash_line(t->hash, format, ap);
        va_end(ap);

        if (t->is_printed) {
                printf("%10" PRIu64 ".%06" PRIu64 " ",
                       t->now_usec / USEC_PER_SEC,
                       t->now_usec % USEC_PER_SEC);
                va_start(ap, format);
                (void) vprintf(format, ap);
                va_end(ap);
                putchar('\n');
        }
}

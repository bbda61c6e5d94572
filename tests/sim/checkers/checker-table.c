/* SPDX-License-Identifier: Apache-2.0 */

/* Every checker, and the runs that fail if it has checked almost nothing (--every-check). */

#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/checkers/check.h"

static const struct sim_checker checkers[] = {
        /* check-jobs.h */
        { "priority", "job-restarts", false },
        { "per-key", "job-restarts", false },
        { "turns", "job-restarts", false },
        { "state", "job-restarts", false },
        { "rate", "job-restarts", false },
        { "concurrency", "job-restarts", false },
        { "cancelled", "job-restarts", false },
        { "id", "job-restarts", false },
        { "retried", "job-restarts", false },
        { "reason", "job-restarts", false },
        { "premature", "job-restarts", false },
        { "dropped", "job-restarts", false },
        /* check-slots.h */
        { "slots", "slots", false },
        { "tokens", "slots", false },
        /* check-messages.c */
        { "acknowledged", "crashes", true }, /* an acknowledged message is at its offset */
        { "invented", "crashes", true },     /* a message that is read was sent, byte for byte */
        { "dense", "crashes", true },        /* offsets have no gaps, and are read in turn */
        { "order", "crashes", true },        /* a producer's messages keep their order */
        { "twice", "crashes", true },        /* no message has two offsets */
        { "agree", "crashes", true },        /* an offset always has the same message */
        { "lost", "relaxed-sync", true },    /* a power cut takes only what log.sync allows */
        /* check-retention.c, check-snapshots.c, check-positions.c, check-topics.c, check-history.c */
        { "retention", "size-limit", true },     /* only what was due is gone, and it stays gone */
        { "snapshot", "admin", false },          /* a backup is there, and complete */
        { "positions", "ordered-groups", true }, /* a committed offset does not go back */
        { "topics", "admin", false }, /* a topic exists from its creation to its deletion */
        { "linearizable", "isolation", true }, /* one order explains appends, ends and reads */
        /* check-cluster.h */
        { "leaders", "elections", true },
        { "complete", "elections", true },
        { "committed", "elections", true },
        { "early", "elections", true },
        { "logs", "elections", true },
        { "applied", "elections", true },
        { "states", "elections", true },
        { "calm", "isolation", true },
        { "bounded", "elections", true },
        /* check-balance.h */
        { "replicas-even", "balance", false },
        { "leaders-even", "balance", false },
        /* check-groups.h */
        { "leases", "groups", true },
        { "stale", "groups", true },
        { "kept", "pauses", false },
        { "again", "groups", true },
        { "due", "groups", true },
        { "ends", "groups", true },
        { "half", "groups", true },
        { "forgotten", "groups", true },
        /* check-transactions.h */
        { "isolated", "transaction-races", false },
        { "atomic", "transaction-races", false },
        { "copied", "transaction-races", false },
        { "hanging", "transaction-races", false },
        /* check-flows.h */
        { "job-id", "flows", false },
        { "unique", "flows", false },
        { "result", "flows", false },
        { "chain", "flows", false },
        { "chain-order", "flows", false },
        { "batch", "flows", false },
        { "cancel", "flows", false },
        { "retry", "flows", false },
        { "backup", "flows", false },
        /* check-moves.h */
        { "moved", "moves", false },
        { "placed", "moves", true },
        /* check-cold.h */
        { "listed", "cold-restarts", false },
        { "evicted", "cold-restarts", false },
        { "archived", "cold-restarts", false },
        { "uploaded", "cold-restarts", false },
        { "restore", "cold-restarts", false },
        /* check-store.h, check-disk.c */
        { "store", "compaction", true },  /* every replica can read all that is not deleted */
        { "durable", "crashes", true },   /* synced data is unchanged after a start */
        { "hardstate", "crashes", true }, /* each start has a higher term and state */
        /* In actors/: nemesis.h, absentee.h, keeper.h, updater.h, timekeeper.h, mirrors.h, owners.h, kafka.h, kafka-group.h, keyed.h */
        { "avoided", "slow-node", false },    /* a slow node is marked, and leads nothing */
        { "fits", "small-disks", false },     /* a replica whose live data fits catches up */
        { "gaps", "small-disks", false },     /* one that lacks the values of keys is pruned */
        { "deleted", "policies", true },      /* settings and purges delete only what they may */
        { "revived", "policies", true },      /* a deleted message does not come back */
        { "latest", "compaction", true },     /* compaction keeps the latest value of each key */
        { "repeated", "schedules", true },    /* an occurrence of a schedule is appended once */
        { "skipped", "schedules", true },     /* or it is reported as missed */
        { "mirrored", "mirrors", false },     /* a mirrored topic equals its source */
        { "promoted", "mirrors", false },     /* a promotion ends all mirroring */
        { "owners", "ordered-groups", true }, /* a partition of an ordered group has one owner */
        { "fenced", "ordered-groups", true }, /* a former owner cannot commit */
        { "kafka", "kafka", true },           /* the responses to a Kafka client */
        { "kafka-group", "kafka", true },     /* the responses to the members of a Kafka group */
        { "once", "moves", true }, /* a request with an idempotency key is appended once */
        /* server.c, run.c, main.c, check-offline.c */
        { "start", "crashes", true },   /* a broker starts after any crash */
        { "running", "crashes", true }, /* a broker stops only for a reason */
        { "damage", "crashes", true },  /* corruption is found only if some was injected */
        { "live", "crashes", true },    /* without faults, everything comes to an end */
        { "replay", NULL, false },      /* with --twice, a seed does the same again */
        { "leak", "crashes", true },    /* all memory is freed */
};
static_assert(ELEMENTSOF(checkers) <= SIM_CHECKERS_MAX, "a verdict has a tally for each");

const struct sim_checker *sim_checker_at(size_t i) {
        return i < ELEMENTSOF(checkers) ? checkers + i : NULL;
}

size_t sim_checker_index(const char *name) {
        for (size_t i = 0; i < ELEMENTSOF(checkers); i++)
                if (streq(checkers[i].name, name))
                        return i;
        fprintf(stderr, "The checker %s is missing from %s\n", name, __FILE__);
        abort();
}

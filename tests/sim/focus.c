/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/focus.h"

#define ACT(name) (UINT64_C(1) << (unsigned) SIM_ACT_##name)
#define CRASHES (ACT(KILL) | ACT(POWER_CUT) | ACT(CRASH_IN_OPERATION))
#define CUTS (ACT(CUT_PAIR) | ACT(CUT_ONE_WAY) | ACT(ISOLATE) | ACT(ISOLATE_PEERS))

static const struct sim_focus focuses[] = {
        {
                .name = "crashes",
                .fault_usec = 40 * USEC_PER_SEC,
                .n_servers = 1,
                .acts = CRASHES | ACT(BREAK) | ACT(FLIP_COPY) | ACT(DAMAGE_JOURNAL),
                .pause_max_usec = 200 * USEC_PER_MSEC,
                .value_bytes_max = 2000,
        },
        {
                .name = "streaming",
                .fault_usec = 30 * USEC_PER_SEC,
                .n_servers = 1,
                .acts = CRASHES,
                .pause_max_usec = USEC_PER_SEC,
                .value_bytes_max = 8000,
                .journal_bytes = 2 << 20,
        },
        {
                .name = "torn-writes",
                .fault_usec = 15 * USEC_PER_SEC,
                .n_servers = 1,
                .acts = ACT(CRASH_IN_OPERATION) | ACT(SLOW_DISK),
                .pause_max_usec = 20 * USEC_PER_MSEC,
        },
        {
                .name = "restarts",
                .fault_usec = 30 * USEC_PER_SEC,
                .n_servers = 1,
                .parts = SIM_PART_KAFKA,
                .acts = ACT(KILL) | ACT(CRASH_IN_OPERATION) | ACT(STOP) | ACT(SLOW_DISK),
                .pause_max_usec = 800 * USEC_PER_MSEC,
                .value_bytes_max = 100,
        },
        {
                .name = "relaxed-sync",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 1,
                .acts = CRASHES,
                .pause_max_usec = 800 * USEC_PER_MSEC,
                .sync_usec = 100 * USEC_PER_MSEC,
                .value_bytes_max = 2000,
        },
        {
                .name = "size-limit",
                .fault_usec = 10 * USEC_PER_SEC,
                .n_servers = 1,
                .acts = CRASHES,
                .pause_max_usec = 800 * USEC_PER_MSEC,
                .log_max_bytes = 2U << 20U,
        },
        {
                .name = "admin",
                .fault_usec = 15 * USEC_PER_SEC,
                .n_servers = 1,
                .parts = SIM_PART_ADMIN,
                .acts = CRASHES,
                .pause_max_usec = 3 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "elections",
                .fault_usec = 30 * USEC_PER_SEC,
                .n_servers = 3,
                .acts = CRASHES | CUTS | ACT(POWER_CUT_ALL) | ACT(BREAK) | ACT(SLOW_DISK),
                .pause_max_usec = 200 * USEC_PER_MSEC,
                .ambushes_of_8 = 5,
                .value_bytes_max = 100,
        },
        {
                .name = "isolation",
                .fault_usec = 30 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_PROBER,
                .acts = ACT(ISOLATE_PEERS),
                .pause_max_usec = 3 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "network",
                .fault_usec = 15 * USEC_PER_SEC,
                .n_servers = 3,
                .acts = ACT(BREAK) | ACT(BAD_NETWORK) | ACT(LATE_BYTES) | ACT(SLOW_LINK) |
                        ACT(SLOW_DISK),
                .pause_max_usec = 200 * USEC_PER_MSEC,
                .value_bytes_max = 100,
        },
        {
                .name = "catch-up",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_OPERATOR,
                .acts = ACT(WIPE) | ACT(POWER_CUT) | ACT(CRASH_IN_OPERATION) | ACT(SLOW_LINK) |
                        ACT(ISOLATE),
                .pause_max_usec = 200 * USEC_PER_MSEC,
                .ambushes_of_8 = 2,
                .log_max_bytes = 2U << 20U,
        },
        {
                .name = "replacements",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_OPERATOR,
                .acts = ACT(WIPE) | ACT(ISOLATE) | ACT(SPLIT) | ACT(SLOW_LINK) | ACT(POWER_CUT_ALL),
                .pause_max_usec = 200 * USEC_PER_MSEC,
                .ambushes_of_8 = 2,
                .value_bytes_max = 100,
        },
        {
                .name = "balance",
                .fault_usec = 25 * USEC_PER_SEC,
                .n_servers = 5,
                .parts = SIM_PART_OPERATOR | SIM_PART_ADMIN | SIM_PART_BALANCER,
                .acts = CRASHES | CUTS | ACT(WIPE) | ACT(PAUSE) | ACT(SLOW_DISK) | ACT(DISK_FULL),
                .pause_max_usec = 5 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "gossip",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 7,
                .parts = SIM_PART_OPERATOR | SIM_PART_ADMIN | SIM_PART_BALANCER | SIM_PART_GOSSIP,
                .acts = CRASHES | CUTS | ACT(WIPE) | ACT(PAUSE) | ACT(BREAK),
                .pause_max_usec = 5 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "groups",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_WORKERS,
                .acts = ACT(KILL) | ACT(CRASH_IN_OPERATION) | ACT(BREAK) | ACT(ISOLATE_PEERS),
                .pause_max_usec = 800 * USEC_PER_MSEC,
                .value_bytes_max = 100,
        },
        {
                .name = "pauses",
                .fault_usec = 30 * USEC_PER_SEC,
                .n_servers = 1,
                .parts = SIM_PART_WORKERS,
                .acts = ACT(PAUSE),
                .pause_max_usec = 2000 * USEC_PER_MSEC,
                .value_bytes_max = 100,
        },
        {
                .name = "ordered-groups",
                .fault_usec = 60 * USEC_PER_SEC,
                .n_servers = 1,
                .parts = SIM_PART_OWNERS,
                .acts = ACT(KILL_CLIENT),
                .pause_max_usec = 2000 * USEC_PER_MSEC,
                .value_bytes_max = 100,
        },
        {
                .name = "policies",
                .fault_usec = 30 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_KEEPER | SIM_PART_CLEANER,
                .acts = CRASHES | CUTS,
                .pause_max_usec = 3 * USEC_PER_SEC,
                .value_bytes_max = 500,
        },
        {
                .name = "sorting",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_CLEANER | SIM_PART_SCRUBBER | SIM_PART_OPERATOR,
                .acts = CRASHES | ACT(ISOLATE) | ACT(WIPE) | ACT(DISK_FULL) | ACT(SLOW_DISK),
                .pause_max_usec = 2 * USEC_PER_SEC,
                .n_partitions = 8,
                .value_bytes_max = 12000,
        },
        {
                .name = "compaction",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_UPDATER | SIM_PART_CLEANER | SIM_PART_SCRUBBER,
                .acts = CRASHES | ACT(ISOLATE) | ACT(FLIP_LOG) | ACT(WALL_YEARS),
                .pause_max_usec = 2 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "jobs",
                .fault_usec = 30 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_DISPATCHER | SIM_PART_OPERATOR | SIM_PART_CLEANER |
                         SIM_PART_SCRUBBER,
                .acts = UINT64_MAX,
                .pause_max_usec = 3 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "job-restarts",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 1,
                .parts = SIM_PART_DISPATCHER,
                .acts = CRASHES | ACT(STOP) | ACT(BREAK) | ACT(PAUSE) | ACT(WALL_JUMPS),
                .pause_max_usec = 3 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "flows",
                .fault_usec = 15 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_FLOWS | SIM_PART_MOVER | SIM_PART_OPERATOR | SIM_PART_CLEANER,
                .acts = CRASHES | CUTS | ACT(POWER_CUT_ALL) | ACT(STOP) | ACT(PAUSE) | ACT(BREAK) |
                        ACT(BAD_NETWORK) | ACT(LATE_BYTES) | ACT(SLOW_DISK) | ACT(DISK_FULL) |
                        ACT(ISOLATE_CLIENTS) | ACT(SYNC_FAILS) | ACT(WIPE) | ACT(WALL_JUMPS),
                .pause_max_usec = 2 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "flow-restarts",
                .fault_usec = 15 * USEC_PER_SEC,
                .n_servers = 1,
                .parts = SIM_PART_FLOWS | SIM_PART_MOVER | SIM_PART_CLEANER,
                .acts = CRASHES | ACT(STOP) | ACT(BREAK) | ACT(SLOW_DISK) | ACT(DISK_FULL),
                .pause_max_usec = 2 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "flow-crashes",
                .fault_usec = 15 * USEC_PER_SEC,
                .n_servers = 1,
                .parts = SIM_PART_FLOWS,
                .acts = ACT(CRASH_IN_OPERATION),
                .pause_max_usec = 200 * USEC_PER_MSEC,
                .value_bytes_max = 100,
        },
        {
                .name = "flow-full-disks",
                .fault_usec = 15 * USEC_PER_SEC,
                .n_servers = 1,
                .parts = SIM_PART_FLOWS | SIM_PART_MOVER | SIM_PART_CLEANER,
                .acts = ACT(DISK_FULL),
                .pause_max_usec = 2 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "flow-pauses",
                .fault_usec = 15 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_FLOWS,
                .acts = ACT(PAUSE) | ACT(ISOLATE_PEERS),
                .pause_max_usec = 2 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "slots",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_LIMITER,
                .acts = CRASHES | CUTS | ACT(BREAK) | ACT(PAUSE) | ACT(SLOW_DISK),
                .pause_max_usec = 6 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "schedules",
                .fault_usec = 30 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_TIMEKEEPER,
                .acts = CRASHES | CUTS | ACT(PAUSE) | ACT(WALL_JUMPS) | ACT(WALL_YEARS) |
                        ACT(DISK_FULL),
                .pause_max_usec = USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "mirrors",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_MIRRORS | SIM_PART_OPERATOR,
                .acts = CRASHES | CUTS | ACT(BREAK) | ACT(PAUSE) | ACT(SLOW_DISK) | ACT(DISK_FULL),
                .pause_max_usec = 2 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "transactions",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_TRANSACTIONS | SIM_PART_OPERATOR | SIM_PART_CLEANER |
                         SIM_PART_SCRUBBER,
                .acts = UINT64_MAX,
                .pause_max_usec = 2 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "transaction-races",
                .fault_usec = 12 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_TRANSACTIONS | SIM_PART_CLEANER,
                .acts = CRASHES | CUTS | ACT(PAUSE) | ACT(BAD_NETWORK) | ACT(LATE_BYTES) |
                        ACT(SLOW_DISK),
                .pause_max_usec = 400 * USEC_PER_MSEC,
                .value_bytes_max = 100,
        },
        {
                .name = "cold",
                .fault_usec = 25 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_ARCHIVIST | SIM_PART_KEEPER | SIM_PART_OPERATOR |
                         SIM_PART_CLEANER | SIM_PART_SCRUBBER,
                .acts = UINT64_MAX,
                .pause_max_usec = 3 * USEC_PER_SEC,
                .value_bytes_max = 500,
        },
        {
                .name = "cold-restarts",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 1,
                .parts = SIM_PART_ARCHIVIST | SIM_PART_KEEPER | SIM_PART_CLEANER,
                .acts = CRASHES | ACT(STOP) | ACT(SLOW_DISK),
                .pause_max_usec = 6 * USEC_PER_SEC,
                .value_bytes_max = 500,
        },
        {
                .name = "moves",
                .fault_usec = 15 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_MOVER | SIM_PART_KEYED | SIM_PART_KAFKA | SIM_PART_CLEANER,
                .acts = CRASHES | CUTS | ACT(DISK_FULL) | ACT(WIPE),
                .pause_max_usec = 3 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "move-restarts",
                .fault_usec = 15 * USEC_PER_SEC,
                .n_servers = 1,
                .parts = SIM_PART_MOVER | SIM_PART_KEEPER | SIM_PART_WORKERS | SIM_PART_CLEANER,
                .acts = CRASHES | ACT(DISK_FULL) | ACT(SLOW_DISK),
                .pause_max_usec = 3 * USEC_PER_SEC,
                .value_bytes_max = 500,
        },
        {
                .name = "small-disks",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_ABSENTEE | SIM_PART_UPDATER | SIM_PART_CLEANER,
                .acts = ACT(BREAK),
                .pause_max_usec = 4 * USEC_PER_SEC,
                .log_max_bytes = 8U << 20U,
                .value_bytes_max = 20000,
        },
        {
                .name = "slow-node",
                .fault_usec = 25 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_WORKERS,
                .acts = ACT(SLOW_DISK),
                .stays_slow = true,
                .pause_max_usec = USEC_PER_SEC,
                .value_bytes_max = 100,
        },
        {
                .name = "kafka",
                .fault_usec = 20 * USEC_PER_SEC,
                .n_servers = 3,
                .parts = SIM_PART_KAFKA | SIM_PART_KAFKA_GROUP,
                .acts = CRASHES | CUTS | ACT(BREAK) | ACT(PAUSE),
                .pause_max_usec = 2 * USEC_PER_SEC,
                .value_bytes_max = 100,
        },
};

const struct sim_focus *sim_focus_at(size_t i) {
        return i < ELEMENTSOF(focuses) ? focuses + i : NULL;
}

const struct sim_focus *sim_focus_find(const char *name) {
        for (size_t i = 0; i < ELEMENTSOF(focuses); i++)
                if (streq(focuses[i].name, name))
                        return focuses + i;
        return NULL;
}

unsigned sim_focus_parts(const struct sim_focus *f, uint64_t seed) {
        unsigned parts = SIM_PART_ADMIN | SIM_PART_OPERATOR | SIM_PART_PROBER | SIM_PART_WORKERS |
                         SIM_PART_OWNERS;

        if (f)
                return f->parts;

        parts |= seed % 2 == 0 ? SIM_PART_KEYED | SIM_PART_KEEPER : SIM_PART_KAFKA;
        if (seed % 4 == 3)
                parts |= SIM_PART_KAFKA_GROUP;
        if (seed % 4 == 3 || seed % 8 == 6)
                parts |= SIM_PART_UPDATER | SIM_PART_CLEANER;
        if (seed % 4 == 1)
                parts |= SIM_PART_TIMEKEEPER;
        if (seed % 7 < 3)
                parts |= SIM_PART_BALANCER;
        if (seed % 3 != 1)
                parts |= SIM_PART_CLEANER;
        if (seed % 5 == 3)
                parts |= SIM_PART_MOVER;
        if (seed % 4 == 2 || seed % 8 == 1)
                parts |= SIM_PART_SCRUBBER;
        return parts;
}

void sim_focus_configure(const struct sim_focus *f, struct broker_config *c) {
        c->default_partitions = f->n_partitions
                                        ?: f->parts & (SIM_PART_OWNERS | SIM_PART_MOVER) ? 4
                                                                                         : 1;
        c->segment_bytes = 1U << 20U;
        c->checkpoint_bytes = f->log_max_bytes > 0 ? 4U << 20U : 64U << 10U;
        c->log_max_bytes = f->log_max_bytes;
        c->log_max_age_usec = 0;
}

void sim_focus_aim(const struct sim_focus *f, struct sim_nemesis *n) {
        for (unsigned i = 0; i < _SIM_ACT_MAX; i++)
                n->weights[i] = f->acts & (UINT64_C(1) << i) ? sim_act_weight(i, n->n_servers) : 0;
        n->pause_max_usec = f->pause_max_usec;
        n->ambushes_of_8 = f->ambushes_of_8;
        n->leaders_of_8 = 6;
        n->is_unhurried = true;
        n->stays_slow = f->stays_slow;
}

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * An ordinary run draws everything from its seed, so it seldom meets a bug that needs one particular
 * combination. A focus (--focus) fixes the number of nodes, the parts of the run and the kinds of faults.
 * The seed chooses the rest, and the checkers are the same. No focus knows which bug is planted.
 */

#include "tests/sim/actors/nemesis.h"

/* The optional parts of a run. Senders and readers are always there. */
enum sim_part {
        SIM_PART_ADMIN = 1U << 0U,
        SIM_PART_OPERATOR = 1U << 1U,
        SIM_PART_PROBER = 1U << 2U,
        SIM_PART_WORKERS = 1U << 3U,
        SIM_PART_OWNERS = 1U << 4U,
        SIM_PART_KEYED = 1U << 5U,
        SIM_PART_KEEPER = 1U << 6U,
        SIM_PART_UPDATER = 1U << 7U,
        SIM_PART_KAFKA = 1U << 8U,
        SIM_PART_KAFKA_GROUP = 1U << 9U,
        SIM_PART_CLEANER = 1U << 10U, /* log.clean_within is a few seconds */
        SIM_PART_SCRUBBER = 1U << 11U,
        SIM_PART_BALANCER =
                1U << 12U, /* more shards than fit on each node; cluster.replace_after is short */
        SIM_PART_GOSSIP = 1U << 13U, /* a cluster counts as large from five nodes on */
        SIM_PART_TIMEKEEPER = 1U << 14U,
        SIM_PART_DISPATCHER = 1U << 15U,   /* only in a focus */
        SIM_PART_TRANSACTIONS = 1U << 16U, /* only in a focus */
        SIM_PART_MIRRORS = 1U << 17U,      /* only in a focus */
        SIM_PART_MOVER = 1U << 18U,
        SIM_PART_FLOWS = 1U << 19U,     /* only in a focus */
        SIM_PART_ARCHIVIST = 1U << 20U, /* only in a focus, or with --cold */
        SIM_PART_LIMITER = 1U << 21U,   /* only in a focus */
        SIM_PART_ABSENTEE = 1U << 22U,  /* only in a focus */
};

struct sim_focus {
        const char *name;
        usec_t fault_usec; /* the default of --seconds-simulated */
        unsigned n_servers;
        unsigned parts;         /* enum sim_part */
        uint64_t acts;          /* one bit for each enum sim_act */
        usec_t pause_max_usec;  /* between two acts */
        unsigned ambushes_of_8; /* elections that an act follows at once */
        bool stays_slow;        /* see struct sim_nemesis */
        usec_t sync_usec;       /* log.sync */
        uint64_t log_max_bytes;
        unsigned n_partitions;  /* of each topic; 0: as few as the parts need */
        size_t value_bytes_max; /* 0: large values imitate the log's own headers */
        uint64_t journal_bytes; /* 0: so small that only the smallest groups use it */
};

/* Returns NULL after the last one. */
const struct sim_focus *sim_focus_at(size_t i);
/* Returns NULL if there is none of that name. */
const struct sim_focus *sim_focus_find(const char *name);

/* The parts of a run. @f: NULL for an ordinary run. */
unsigned sim_focus_parts(const struct sim_focus *f, uint64_t seed);
/* These two replace what the seed has chosen. */
void sim_focus_configure(const struct sim_focus *f, struct broker_config *c);
void sim_focus_aim(const struct sim_focus *f, struct sim_nemesis *n);

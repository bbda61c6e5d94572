/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Damages the commit journal of a stopped node, for the simulator and for unit tests. */

#include "base/random.h"
#include "io/io.h"

enum sim_journal_damage {
        /* The node must repair these. */
        SIM_JOURNAL_FLIP,   /* one bit of the newest record */
        SIM_JOURNAL_SECTOR, /* garbage in one sector of any record */
        SIM_JOURNAL_HEADER, /* garbage in one copy of the header */
        /* After these it may refuse to start, but it must not lose anything. */
        SIM_JOURNAL_BLOCK, /* garbage in the first block of the newest record */
        SIM_JOURNAL_CUT,   /* the file ends before the newest record */
        SIM_JOURNAL_ZEROES,
        SIM_JOURNAL_HEADERS,
        SIM_JOURNAL_OTHER, /* another journal takes its place */
        SIM_JOURNAL_MISSING,
        _SIM_JOURNAL_DAMAGE_MAX,
};

struct sim_journal {
        uint8_t *data; /* free() it */
        size_t n;
        size_t newest_pos; /* of the newest record that was begun; the ring's start if there is none */
};

/* Returns false if there is no journal at @path. */
bool sim_journal_load(struct io *io, const char *path, struct sim_journal *ret);
/* Replaces the file durably by @j, as it was loaded. */
void sim_journal_store(struct io *io, const char *path, const struct sim_journal *j);
/* Replaces the file by a damaged copy of @j. */
void sim_journal_damage(struct io *io,
                        const char *path,
                        const struct sim_journal *j,
                        enum sim_journal_damage how,
                        struct random *random);

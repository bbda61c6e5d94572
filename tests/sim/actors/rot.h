/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Bit rot that only the scrubber can find, because no client reads anything until it has healed. */

#include "tests/sim/world/server.h"

#define SIM_ROT_FILES_MAX 8u

struct sim_rot {
        struct sim_server *server;
        char *paths[SIM_ROT_FILES_MAX];
        unsigned n;
};

/* Flips a bit in one file of shard 1 whose name contains @part. Returns its path (free() it), or NULL if
 * there is no such file. */
char *sim_rot_flip(struct sim_server *s, struct random *random, const char *part);
/* Flips a bit in each kind of file. Without @has_peers, it spares the messages, and the replica must
 * repair the rest without counting as damaged, even if the bit is in its only checkpoint. */
void sim_rot_begin(struct sim_rot *rot,
                   struct sim_server *s,
                   struct random *random,
                   bool has_peers);
/* Whether all those bits have been overwritten, or their files replaced or deleted. */
bool sim_rot_is_healed(const struct sim_rot *rot);
void sim_rot_done(struct sim_rot *rot);

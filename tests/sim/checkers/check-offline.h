/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "tests/sim/checkers/check.h"
#include "tests/sim/world/disk.h"

/* Notes that a bit of this file was flipped. A catch-up copies a pack as it is, so other nodes may then have the bit too. */
void sim_offline_note_flip(struct sim_verdict *verdict, const char *path);

/* After a crash, and unless bits have flipped, the offline tools must find no damage in @dir. This works
 * on a copy of @disk, so it does not change the run. */
void sim_offline_check(struct sim_verdict *verdict,
                       struct sim_disk *disk,
                       const char *dir,
                       const char *name);

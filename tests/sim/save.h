/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "tests/sim/world/disk.h"

/* Copies folder @path of a simulated disk, with all that is in it, to the new folder @to of the real
 * one, so that drmqctl(1) can look at it. Return: 0; -errno of what the real one refuses. */
int sim_disk_save(struct sim_disk *d, const char *path, const char *to);

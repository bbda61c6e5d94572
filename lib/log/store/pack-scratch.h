/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Packs that are only a step on the way to somewhere else, and need not survive a crash. */

#include "log/store/pack.h"

/* The writer stops syncing the file, so a pack that is unlinked soon never reaches the disk. */
void pack_writer_make_scratch(struct pack_writer *w);

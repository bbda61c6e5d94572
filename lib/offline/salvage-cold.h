/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Keeps the cold data of a shard that is salvaged (salvage.h). The new log has empty batches in place of the
 * evicted messages, and no log operation can list another cluster's objects. So the catalog goes directly into
 * the new state, and the whole log moves to a store whose manifest has the evicted offsets.
 */

#include "log/shard-log.h"
#include "state/state.h"

/* Copies the catalog, the cold offsets and the aborted transactions below them. Return: 0; -EBADMSG; -ENOMEM. */
int salvage_cold_copy(struct state *to, const struct state *from);
/* Moves all of a committed log, whose last segment is empty, to the store, and starts to drop its segments.
 * Return: 0; errors of store_adoption_step() and store_save(). */
int salvage_cold_evict(struct io *io,
                       const char *dir,
                       struct shard_log *log,
                       const struct state *s);

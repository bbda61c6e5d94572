/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Keeps the cold data of a shard that is salvaged (salvage.h). The new log has empty batches in place of the
 * evicted messages, and no log operation can list another cluster's objects. So the catalog goes directly into
 * the new state, and the whole log moves to a store whose manifest has the evicted offsets.
 */

#include "offline/salvage-log.h"

/* Gives @l, which has all other entries, the cold data of the original state. Return: 0; a negative errno. */
int salvage_cold(struct writer_log *l, const struct state *from);
/* Moves the whole log to the store, without the messages that @s has evicted. Return: 0; a negative errno. */
int salvage_move_to_store(struct writer_log *l, const struct state *s);
/* Evicted batches are not replayed, so this takes their priorities and delays from @from. Call it before the groups are
 * copied, and only if salvage_cold() follows. Return: 0; -ENOMEM. */
int salvage_cold_indexes(struct state *to, const struct state *from);

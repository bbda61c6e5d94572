/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The leader's side of the history of runs (state/groups/jobs/history.h). The limits are first logged with the end of a
 * worker's lease, so a shard without workers has no history and writes nothing for it.
 */

#include "base/bytes.h"

struct broker;
struct shard;

/* Call it before an operation that may end a worker's lease. If the limits have changed, it writes them to @w, or without
 * that to the coordinator. Returns whether the run will be recorded. */
bool history_prepare(struct broker *b, struct shard *s, struct byte_writer *w);
/* Logs a lower limit without waiting for the next run. */
void history_follow_limits(struct broker *b, struct shard *s);

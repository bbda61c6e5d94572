/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Runs the assignor on an ordered group, and turns its result into log operations. */

#include "state/state.h"

/* Writes a target operation for every member that should get other partitions than it has as targets
 * now. Writes nothing if the targets are right. Return: 0; -ENOMEM. */
int ordered_write_targets(const struct state *s,
                          const struct ordered_group *g,
                          bool by_range,
                          struct byte_writer *w);
/* A number that changes when a subscribed topic is created, is deleted or gains partitions. */
uint64_t ordered_topics_hash(const struct state *s, const struct ordered_group *g);

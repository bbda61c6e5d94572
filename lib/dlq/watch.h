/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The starting point of on_dead callbacks, which is a group's offset in its own dead-letter topic. */

#include <stdbool.h>

#include "drmq.h"

#define DEAD_WATCH_LOST_TEXT "was deleted, but on_dead misses new letters until a worker runs"

/* Stores where a group starts to read its own dead letters. The topic must exist for that. If the first letter created it
 * after the last worker had died, the next worker could not tell that letter from an old one. */
int dead_topic_watch(drmq_client *c, const char *name, bool with_existing);

/* Returns 1 if @name is a dead-letter topic that its own group watches, 0 if it is not or if the
 * caller may not see that, or an error. After deleting such a topic, call dead_topic_watch(). If
 * that returns -ENOENT, the queue has been deleted too. */
int dead_topic_is_watched(drmq_client *c, const char *name);

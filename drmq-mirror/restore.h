/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * With --restore, the source is a backup, and the target may be the cluster that it was taken from.
 *
 *  R1  Nothing that the target already has is changed: no topic, schedule or setting of a group.
 *  R2  The topic is promoted only if all its groups have their offsets.
 *  R3  A copy under another name has no retention or schedules unless they are asked for, and its steps are held.
 */

#include "base/dead-letter-name.h"
#include "drmq-mirror/mirror.h"

/* Returns the target's name for a topic of @s, or NULL if the topic is not part of the restore. Without --restore, it
 * returns @name. */
const char *
restore_rename(const struct source *s, const char *name, char dest[static DEAD_LETTER_NAME_SIZE]);
/* Asks for the replica count and rack rule that were requested for the restored topic, whatever it has in the source. */
int restore_placement(const struct mirrored *t, Drmq__Proto__NewTopic *topic);
/* Applies --retention and R3 to a topic that was just listed in the source. */
void restore_set_retention(const struct engine *m, struct source_topic *t);
/* Returns the id for the copy of a schedule, because the target may still have the original. */
uint64_t restore_schedule_id(const struct pair *p, uint64_t id);

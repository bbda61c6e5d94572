/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A topic can declare the group of its workers in the line DECLARED_GROUP of its configs. The leader of each partition
 * then *reserves* that group: it creates a lease group that nobody has joined yet, which holds the jobs like any other.
 *
 *  I1  A group is reserved until its first join or reset.
 *  I2  A reserved group does not keep an ordered group or a standalone consumer from using its name. Their first commit
 *      replaces it.
 *  I3  The messages that cleanup=acked has deleted before a reservation count as lost. The leader therefore also
 *      reserves a group that arrives late, just before its join.
 *
 * The checkpoint section has the number of reserved groups, and their ids in ascending order.
 */

#include "base/queue-config.h"
#include "base/text/parse.h"
#include "state/state.h"

/* Copies the name of the declared group. Returns false if there is none. */
bool topic_declared_group(const struct topic *t, char ret[static TOPIC_NAME_MAX + 1]);
/* Returns the partition's topic if it declares @group, and otherwise NULL. */
const struct topic *
topic_declaring(const struct state *metadata, uint64_t partition_id, const char *group);

/* I2: whether a lease group has the name, and is not merely reserved. */
bool groups_have_joined(const struct groups *gs, uint64_t partition_id, const char *name);
/* Whether a copy of the partition can omit the group, because the declaration brings it back as it is. */
bool group_is_placeholder(const struct group *g);
/* I3: the messages that a new group would miss. Purged ones do not count. */
struct group_removed partition_missed(const struct partition *p);

/* Creates a missing group if @reserves is set, and otherwise deletes one that is still reserved. */
void reservation_write(struct byte_writer *w,
                       const char *group,
                       uint64_t partition_id,
                       bool reserves);

/* ---- For the rest of lib/state ---- */

/* Deletes the group if it is reserved. */
void reservation_cancel(struct state *s, const char *group, uint64_t partition_id);
/* Makes the group an ordinary one, because it is joined or reset. */
void reservation_end(struct group *g);
bool reservations_are_used(const struct state *s);
void reservations_encode(const struct state *s, struct byte_writer *w);
int reservations_decode(struct state *s, struct byte_reader *b);

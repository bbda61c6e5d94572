/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What a lease group is for. A partition can have several groups, and their ages do not show which one does the work.
 * Declarations (settings/reserved.h) and clients therefore give a group *roles*, which are stored as enum group_flag.
 *
 *  I1  The *default* group of a partition is RESULT_GROUP_DEFAULT, or else its successor, or else its oldest group.
 *  I2  A group that only a sender has declared does not count for I1 while it is reserved and another one has joined.
 *  I3  A partition has at most one successor: the group to which a changed declaration has moved the decision.
 *  I4  A group on its own dead-letter topic is a *watcher*, unless its latest reader was an ordinary worker and no reader
 *      has ever said that it is a watcher.
 */

#include "state/state.h"

#define GROUP_OP_ROLE 198

/* These numbers are stored. */
enum group_role {
        GROUP_ROLE_DECLARED = 0, /* it revokes GROUP_ROLE_SENDERS */
        GROUP_ROLE_SENDERS = 1,
        GROUP_ROLE_SUCCESSOR = 2,      /* it also takes GROUP_DECIDES_RESULTS */
        GROUP_ROLE_UNKNOWN_READER = 3, /* it revokes GROUP_ROLE_WORKER */
        GROUP_ROLE_WORKER = 4,
        GROUP_ROLE_WATCHER = 5,
        _GROUP_ROLE_MAX,
};

/* These two return NULL if the partition has no lease group. */
struct group *groups_default(const struct state *s, uint64_t partition_id);
/* Returns the group that has GROUP_DECIDES_RESULTS, or else the default one. */
struct group *groups_deciding(const struct state *s, uint64_t partition_id);
/* I2: whether the group would yield to one that has joined. */
bool group_yields(const struct group *g);
/* I4 */
bool group_is_ordinary(const struct group *g);

/* Whether the role would change @g, which is NULL for a group that is about to be created. */
bool role_is_new(const struct group *g, enum group_role role);
void role_write(struct byte_writer *w,
                const char *group,
                uint64_t partition_id,
                enum group_role role);

/* The checkpoint section (group-codec.c). */
bool roles_are_used(const struct state *s);
void roles_encode(const struct state *s, struct byte_writer *w);
int roles_decode(struct state *s, struct byte_reader *b);

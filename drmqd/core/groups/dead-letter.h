/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Messages that failed too often, or were rejected, move to the topic dlq.<group>.<topic>: the leader
 * reads the message, packs it with what is to be known of its end as headers, and logs both, the new
 * message and that the old one is done with, in one entry. So it is never in both, nor in none.
 *
 * Messages that die together share an entry. The topic is made when it is first needed, on the source's shards.
 */

#include "base/macro.h"
#include "state/groups/dead-letter.h"

struct broker;
struct coordinator;
struct conn;
struct dead_letters;
struct group;
struct shard;
struct topic;

int dead_letters_new(struct broker *b,
                     struct shard *s,
                     struct coordinator *c,
                     struct dead_letters **ret);
struct dead_letters *dead_letters_free(struct dead_letters *d);
/* There may be something to be buried. */
void dead_letters_go_on(struct dead_letters *d);
/* For an ordered group: returns the partition of this shard that takes the dead letters of @partition_id. If
 * there is none yet, it returns 0 and begins to create it. */
uint64_t dead_letters_target(struct dead_letters *d,
                             const char *group,
                             uint64_t partition_id,
                             struct conn *c);
/* Returns the name of the group's dead-letter topic if that is a mirror, which takes no letters. Otherwise NULL. */
const char *
dead_letters_mirror(const struct dead_letters *d, const char *group, uint64_t partition_id);
/* Begins to create or extend the topic @name, so that it is on all shards of @source. */
void dead_letters_make_topic(struct dead_letters *d,
                             const char *name,
                             const struct topic *source,
                             struct conn *c);
/* Charges the client, which has joined @g, for the dead-letter topic that the group may need. The two functions
 * above charge their client. @c may be NULL. */
void dead_letters_charge(struct group *g, struct conn *c);
/* Whether limits.partitions has kept it from creating a topic in the last few seconds. */
bool dead_letters_lack_room(const struct dead_letters *d);
/* We lead no more. */
void dead_letters_stop(struct dead_letters *d);

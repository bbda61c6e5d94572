/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Copies the stored settings of lease groups (state/groups/settings/group-stored.h) into the log of a data shard that this
 * node leads (state/groups/settings/group-limits.h). groups/slots.h divides the rate and the concurrency among
 * the shards. The shard of a topic's first partition reports to shard 0 that a group with such a limit reads the topic.
 *
 *  I1  A group that a join creates gets its settings in the same entry, so nothing is leased without them.
 *  I2  A round starts only when shard 0 is current here, so a new leader never logs older settings.
 */

#include "drmqd/core/node/core.h"

/* In one request to shard 0. */
#define SETTINGS_TOPICS_MAX 256u

struct settings_sync;

/* @b and @s outlive it. Return: 0; -ENOMEM. */
int settings_sync_new(struct broker *b, struct shard *s, struct settings_sync **ret);
struct settings_sync *settings_sync_free(struct settings_sync *y);
/* Call it after every event. It takes constant time, and only sets a timer. */
void settings_sync_settle(struct settings_sync *y);

/* Adds the group's settings to the coordinator's next entry, unless it has none here or on shard 0. @group
 * may be the scope of a queue. */
void settings_log(struct broker *b, struct shard *s, const char *group);
/* Adds the settings of the group's queues for those of @ids that lack them. It must follow the operations that create
 * the group there. Returns the number of operations. */
size_t settings_log_queues(
        struct broker *b, struct shard *s, const char *group, const uint64_t *ids, size_t n);
/* Writes the operations of shard 0 for the topics that @q adds and removes. */
void settings_write_topics(struct byte_writer *w, const Drmq__Proto__GroupAlterRequest *q);

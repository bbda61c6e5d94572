/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The settings of lease groups that shard 0 stores. They are group configs (state/groups/settings/group-config.h) with keys
 * that Kafka clients do not see:
 *
 *     drmq.NAME          set by an administrator; the value is two numbers, VALUE:SECOND
 *     drmq.worker.NAME   set by a worker; it holds only if there is no drmq.NAME
 *     drmq.topic.ID      the group reads the topic whose first partition has this id
 *     drmq.slots.SHARD   that shard's share of the concurrency (state/groups/settings/group-slots.h)
 *     drmq.tokens.SHARD  its share of the rate
 *     drmq.paused.ID     1: the group is paused on the topic whose first partition has this id; 0: it was resumed there
 *                        during a pause of the whole group, which has the id 0 (drmqd/core/groups/pauses.h)
 *
 * The topics are listed only while the group has a rate or a concurrency, which shards divide by them. The functions
 * for settings also take the scope of a queue as @group (base/queue-scope.h).
 */

#include "base/queue-scope.h"
#include "base/settings.h"
#include "state/groups/settings/group-config.h"

struct stored {
        uint32_t value, second;
        enum drmq_group_source source;
};

/* Returns what an administrator or a worker has set, as @source says. */
struct stored stored_by(const struct state *s,
                        const char *group,
                        enum drmq_group_key key,
                        enum drmq_group_source source);
/* Returns the administrator's setting, or else the worker's. */
struct stored stored_get(const struct state *s, const char *group, enum drmq_group_key key);
/* Returns whether the group has any config, of this kind or of Kafka's. */
bool stored_has_any(const struct state *s, const char *group);
/* A value of 0 removes the setting. */
void stored_write(struct byte_writer *w,
                  const char *group,
                  enum drmq_group_key key,
                  struct stored v);

/* Whether the config is a setting of a queue. The name of a Kafka group can contain a slash too. */
bool stored_is_of_queue(const struct group_config *c);
/* Returns the group's first scope of a queue after @previous, which may be NULL, that has configs; NULL at the end. */
const char *stored_next_queue(const struct state *s, const char *group, const char *previous);
/* Removes the settings that workers have supplied for a topic that is being deleted. */
void stored_forget_workers(struct state *s, const char *topic);

/* Returns the partition id of a topic entry, or 0 for any other config. */
uint64_t stored_topic_id(const struct group_config *c);
bool stored_has_topic(const struct state *s, const char *group, uint64_t id);
void stored_write_topic(struct byte_writer *w, const char *group, uint64_t id, bool is_read);

#define WHOLE_GROUP UINT64_C(0)

enum pause_mark {
        MARK_NONE,
        MARK_PAUSED,
        MARK_RESUMED,
};

/* Returns false if the config is not a mark of a pause. */
bool stored_pause_id(const struct group_config *c, uint64_t *ret);
enum pause_mark stored_pause(const struct state *s, const char *group, uint64_t id);
/* Whether the group was paused as a whole, and is still paused on a topic that exists. */
bool stored_is_wholly_paused(const struct state *s, const char *group);
void stored_write_pause(struct byte_writer *w,
                        const char *group,
                        uint64_t id,
                        enum pause_mark mark);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Keeps cleanup=acked from deleting jobs whose workers have not arrived yet.
 *
 *  I1  A partition deletes no finished job while it lacks its topic's declared group (state/groups/settings/reserved.h),
 *      or its guessed one (guessed.h).
 *  I2  A new topic deletes none for a few seconds, because workers that wait for a topic find it by polling.
 *  I3  That wait lasts for groups.join_grace if nothing shows which group has the workers: the topic declares none, is not
 *      an SQS queue, and has no group with the libraries' default name.
 *  I4  I2 and I3 give way before they would make the cluster reject work.
 *  I5  If the declaration changes, the new group decides the results of jobs in place of the old
 *      one, unless the old one is RESULT_GROUP_DEFAULT. This needs the right to write to the topic,
 *      because the deciding group stores the results.
 */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/node/core.h"

/* I2. The clients look for a missing topic at least once a second. */
#define DECLARED_POLLING_MS INT64_C(5000)

struct topic_draft;

/* Returns 0 if the partition may delete finished jobs, and otherwise the time in ms after which to ask again.
 * If that is less than DECLARED_POLLING_MS, the wait ends then. */
int64_t declared_wait_ms(const struct broker *b, const struct shard *s, const struct partition *p);
/* Returns why the settings cannot declare their group for @topic, or NULL. */
const char *declared_check(const char *topic, Drmq__Proto__TopicSetting *const *settings, size_t n);
/* Returns the group that the setting declares, or NULL. */
const char *declared_by(const Drmq__Proto__TopicSetting *setting);
/* Whether the setting is one of the lines that give the declared group a role. */
bool declared_sets_role(const Drmq__Proto__TopicSetting *setting);
/* I5. Updates those lines in @d, to which @q has been applied. Returns a problem, or NULL. */
const char *declared_set_roles(const struct topic *t,
                               const Drmq__Proto__TopicAlterRequest *q,
                               bool may_write,
                               struct topic_draft *d);
/* Returns a group other than @group that decides a partition of @t on this shard, or NULL. */
const char *declared_rival(const struct shard *s, const struct topic *t, const char *group);
/* Before the group is deleted from the first @n partitions, removes the declarations and guesses that name it.
 * Returns true if the request has failed or is deferred. */
bool declared_withdraw(struct request *r, const Drmq__Proto__GroupChangeRequest *q, size_t n);

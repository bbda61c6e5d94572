/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Keeps cleanup=acked from deleting jobs whose workers have not arrived yet.
 *
 *  I1  A partition deletes no finished job while it lacks its topic's declared group (state/groups/settings/reserved.h).
 *  I2  A new topic deletes none for a few seconds, because workers that wait for a topic find it by polling.
 *  I3  That wait lasts for groups.join_grace if nothing shows which group has the workers: the topic declares none, is not
 *      an SQS queue, and has no group with the libraries' default name.
 *  I4  I2 and I3 give way before they would make the cluster reject work.
 */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/node/core.h"

/* Returns 0 if the partition may delete finished jobs, and otherwise the time in ms after which to ask again. */
int64_t declared_wait_ms(const struct broker *b, const struct shard *s, const struct partition *p);
/* Returns why the settings cannot declare their group for @topic, or NULL. */
const char *declared_check(const char *topic, Drmq__Proto__TopicSetting *const *settings, size_t n);
/* Returns the group that the setting declares, or NULL. */
const char *declared_by(const Drmq__Proto__TopicSetting *setting);
/* Before the group is deleted from the first @n partitions, removes the declarations that would bring it back. Returns
 * true if the request has failed or is deferred. */
bool declared_withdraw(struct request *r, const Drmq__Proto__GroupChangeRequest *q, size_t n);

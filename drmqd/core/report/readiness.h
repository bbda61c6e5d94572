/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Decides when a node that has started becomes ready. An orchestrator stops the next node as soon as this one is
 * ready, so it waits until:
 *
 *   - its name no longer resolves to an old address (peer/endpoints.h);
 *   - it has caught up on its shards;
 *   - each of them can lose any other node (proto/stop.h).
 *
 * Only the leaders know the last two, so they are polled until then.
 *
 *  I1  The decision is final for this process. The failure of another node never takes this one out of service.
 *  I2  The node does not wait for a dead node or a full or corrupt disk, and not for long for a shard without a
 *      leader. An operator must repair those, and clients need the remaining nodes meanwhile.
 */

struct broker;
struct readiness;

/* Return: 0; -ENOMEM. */
int readiness_new(struct broker *b, struct readiness **ret);
struct readiness *readiness_free(struct readiness *r);
/* Called at the end of every event. */
void readiness_settle(struct readiness *r);
/* Returns a line for /ready, or NULL if the node has become ready. */
const char *readiness_why_not(const struct readiness *r);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A backup of the cluster is a set of temporary snapshots, the *parts*, that have each shard once. The node that the
 * client has asked coordinates an *attempt*, and proxies the client's reads. After a failure, the client asks again.
 *
 *     PAUSE   every node stops the work that spans shards, and reports which shards it leads
 *     HOLD    those leaders stop appending, and respond when their logs are committed
 *     TAKE    the chosen nodes catch up, and note where their logs end
 *     FINISH  every leader resumes, and confirms that it has been paused, held and in office all the time
 *
 * While broker.is_paused_for_backup is set, a node ends no transaction, forwards no step of a chain, and divides no
 * shard. Other writes wait only from HOLD to FINISH, during which the backup itself does no disk I/O.
 *
 *  I1  No log is taken until each shard has a paused leader whose decided transactions and divisions are complete.
 *  I2  An attempt succeeds only if those leaders have kept their terms and their pauses until all logs were taken.
 *      The coordinator's clock plays no part in that.
 *  I3  A pause lapses by itself, so the loss of the coordinator or its client cannot prolong it.
 *  I4  Every shard that shard 0's part knows as made is in a part. The exception is a shard without a reachable leader
 *      that is vacant (state/cluster/placement.h) at both ends of the attempt.
 *  I5  No log is taken until all leaders hold, and none resumes until all logs are taken. So if the backup has a write,
 *      it has every write that was acknowledged or readable before that one was sent. A hold that lapses ends its pause,
 *      so I2 and I3 apply to it.
 */

#include "drmqd/core/backup/snapshot.h"

#define BACKUP_PAUSE_USEC_MAX (16 * USEC_PER_SEC)
#define BACKUP_HOLD_USEC_MAX (BACKUP_PAUSE_USEC_MAX / 4)
#define BACKUP_STEP(name) DRMQ__PROTO__BACKUP_STEP__BACKUP_##name

/* backup.c: the coordinator */
/* Ends this node's attempt and its pauses. */
void backup_stop(struct snapshots *s);

/* backup-step.c: every node */
void backup_step_answer(struct request *r);
void backup_pauses_end(struct snapshots *s);
const char *backup_part_name(uint64_t attempt, char dest[static SNAPSHOT_NAME_MAX]);

/* backup-proxy.c. If @node_id is another node, passes the client's request on, ends it later, and returns true. */
bool backup_proxy(struct request *r, uint64_t node_id, const void *message);

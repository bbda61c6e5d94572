/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * FRAME_RESULT_WAIT: the leader holds a request until one of its jobs may have ended. The response only lists such jobs.
 * The client then reads each with FRAME_RESULT_GET, which checks its rights again.
 *
 * A pass compares all awaited jobs of a shard with its state. One follows each applied entry, and one runs at intervals,
 * because no entry of the shard announces an expiry, a split or a change of rights.
 *
 *  I1  A response lists every job that FRAME_RESULT_GET might not report as pending at the same offset.
 *  I2  A pass is followed by a rest that grows with the number of jobs, so that waits cannot take over the loop.
 *  I3  Held requests are charged to the memory for long polls. They take at most half of a connection's requests,
 *      because a client cannot withdraw one.
 */

struct shard;

/* Call it at the end of each event. */
void result_waits_settle(struct shard *s);
/* Fails the requests that are held. */
void result_waits_free(struct shard *s);

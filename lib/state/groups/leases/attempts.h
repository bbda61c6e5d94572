/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Keeps a job that never started from using up its attempts.
 *
 * The broker cannot see which of a worker's leased jobs are running. A member can therefore promise to confirm the start of
 * a job, and to wait for the commit, from a certain attempt on, and in the group's last attempt. Earlier attempts cost no
 * commit, and are counted as for any other member.
 *
 *  I1  A lease that awaits its start has not run. If it ends without the member, no attempt is counted.
 *  I2  A started lease has one message. If its member is lost in the last attempt, the message becomes a dead letter.
 *  I3  A declined run counts one failure too many while it waits, so that it keeps its key and takes its turn like any
 *      retry. Its next lease takes that failure back.
 *
 * The checkpoint section has records of a kind (1 byte), a group id and two numbers, and ends with kind 0.
 */

#include "state/groups/group.h"

/* A job is reported as unknown once this many of its deliveries have not been attempts, and the last was declined.
 * With the delays of the job libraries, that takes about three minutes. */
#define DECLINES_REPORTED 28u

bool lease_awaits_start(const struct lease *l);
/* Returns the number of attempts that have failed. */
uint32_t waiting_n_failures(const struct waiting *w);

/* Follows the join of a member. It has no effect on a member that holds leases already. */
void group_write_confirms(struct byte_writer *w,
                          const char *group,
                          uint64_t partition_id,
                          uint64_t member,
                          uint32_t attempt);
/* Confirms the start of message @q->first. */
void group_write_begin(struct byte_writer *w, const struct group_settle *q);
/* Sets GROUP_NO_BREAKER. */
void group_write_no_breaker(struct byte_writer *w, uint64_t group_id);
/* group_write_repeats() counts @n messages as redelivered, after a consumer has received them again
 * under the same token. It needs this feature level. */
#define FEATURE_LEVEL_REPEATS 15u
void group_write_repeats(struct byte_writer *w, uint64_t group_id, uint64_t n);

/* ---- For the rest of lib/state ---- */

/* Fails the messages that a lost member may have been running, if it confirms starts. Returns 0 or -ENOMEM. */
int member_fail_started(struct member *m, int64_t time_ms);

bool attempts_are_used(const struct state *s);
void attempts_encode(const struct state *s, struct byte_writer *w);
int attempts_decode(struct state *s, struct byte_reader *b);

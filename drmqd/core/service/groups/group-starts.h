/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds out where a new group begins on a topic with cleanup=acked, and logs that (state/groups/positions/starts.h).
 *
 * A join names its start, and so do the commits of drmq-recv and of libdrmq's consumers. A Kafka consumer only
 * commits an offset, and its fetches name no group. The node therefore notes, in memory, when a group without an
 * offset asks for it, and where each connection begins to fetch. The group's start is the highest of these
 * beginnings since it asked, so that another reader can make it keep more messages, but not fewer.
 */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/node/core.h"

void starts_note_lookup(struct broker *b, uint64_t partition_id, const char *group);
void starts_note_fetch(const struct request *r, uint64_t partition_id, uint64_t offset);
/* Estimates where a group has begun on a partition that it owns without a committed offset. The
 * result is only for reports, and works for any topic. An ordered group begins at the first
 * message. For a Kafka group, the estimate is the lowest offset that any client fetched soon after
 * the group asked for its offset, or soon after the first call of this function on a new leader. */
uint64_t starts_of_uncommitted(struct broker *b,
                               const struct partition *p,
                               const char *group,
                               bool is_kafka);
void starts_free_notes(struct broker *b);

/* Whether a group that joins or commits must first log @offset as its start. */
bool start_is_due(const struct broker *b,
                  const struct shard *s,
                  uint64_t partition_id,
                  const char *group,
                  uint64_t offset);
/* Writes the start that must precede the commit of @p, if any. */
void start_write_for_commit(const struct request *r,
                            const struct shard *s,
                            const Drmq__Proto__PositionCommitRequest *q,
                            const Drmq__Proto__Position *p,
                            struct byte_writer *w);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Operations on groups that are logged together with messages: a batch of their own, in the same entry
 * (state/groups/group.h).
 */

#include "base/bytes.h"
#include "drmqd/core/shard/proposal.h"

struct shard;

/**
 * outcomes_add() - put operations into an entry that has messages
 * @p: with room for one more slice, which is number @k
 * @operations: emptied; borrows until return
 * @ticket, @time_ms: of the proposal
 *
 * They have been judged, and nothing else is on its way that could make them stale.
 *
 * Return: 0; -ENOMEM.
 */
int outcomes_add(struct proposal *p,
                 unsigned k,
                 struct shard *s,
                 struct byte_writer *operations,
                 uint64_t ticket,
                 int64_t time_ms);

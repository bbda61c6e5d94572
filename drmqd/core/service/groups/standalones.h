/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Knows which standalone consumers are running, because their next commit would undo a reset.
 *
 * Such a consumer joins nothing, but it asks the leader for its committed offsets when it starts, and again every few
 * seconds (client/consumer-renew.c). The leader notes those requests and the commits in memory, so a new leader learns
 * of a consumer with its next request. A consumer counts as running until its connection ends. A program can also free a
 * consumer and keep its connection, so a note expires after a minute.
 */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/node/core.h"

void standalones_note(const struct request *r, uint64_t partition_id, const char *group);
/* Whether a consumer is running on another connection than that of @r. */
bool standalones_have(const struct request *r, uint64_t partition_id, const char *group);
void standalones_free(struct broker *b);

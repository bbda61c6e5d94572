/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The settings that a worker supplies for its queue with each receive. */

#include "drmqd/core/conn/request.h"

/* Stores them in shard 0 if they differ, at most once for a request. Returns whether the request has failed, or is deferred
 * to handle_group_receive(). The partitions of @q must exist. */
bool queue_settings_supply(struct request *r, const Drmq__Proto__GroupReceiveRequest *q);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Starts the cleaners of this node's replicas (shard/cleaner/cleaner.h), and reports their progress. */

#include "drmqd/core/conn/request.h"

void handle_clean(struct request *r);

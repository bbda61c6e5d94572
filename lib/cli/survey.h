/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What the tools and the gateway share for lists of groups that leave out shards without a leader. */

#include <errno.h>

#include "base/macro.h"
#include "base/time.h"
#include "drmq.h"

/* Longer than an election, so that a routine failover does not make a list partial. */
#define SURVEY_WAIT_USEC (5 * USEC_PER_SEC)

static inline bool error_is_unavailable(int r) {
        return r == -EAGAIN || r == -ETIMEDOUT || r == -ENOTCONN;
}

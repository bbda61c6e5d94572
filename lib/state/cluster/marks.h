/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Facts that are stored as cluster settings, like REVIEW_KEY, but are not configuration keys. */

#include "base/macro.h"
#include "state/cluster/review.h"

/* The time of the last restore, recovery or salvage, in milliseconds since 1970. */
#define RESTORED_KEY "cluster.restored"
/* It is followed by the id of a key that a rotation has replaced. The value is the kind of that key. */
#define RETIRED_KEY_PREFIX "auth.retired."
/* See drmqd/core/cluster/throttle-rates.h. */
#define THROTTLE_RATES_KEY "cluster.throttle_rates"

static inline bool setting_is_retired_key(const char *key) {
        return strncmp(key, RETIRED_KEY_PREFIX, strlen(RETIRED_KEY_PREFIX)) == 0;
}

static inline bool setting_is_mark(const char *key) {
        return streq(key, REVIEW_KEY) || streq(key, RESTORED_KEY) ||
               streq(key, THROTTLE_RATES_KEY) || setting_is_retired_key(key);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cluster/throttle-rates.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/text/parse.h"
#include "drmqd/core/node/config.h"

#define TEXT_MAX 48

static bool merge_rate(uint64_t *rate, const char *text) {
        return !text[0] || (parse_uint64_range(text, 0, THROTTLE_RATE_MAX, rate) >= 0 &&
                            (*rate == 0 || *rate >= THROTTLE_RATE_MIN));
}

bool throttle_rates_merge(struct throttle_rates *t, const char *text) {
        const size_t n = strcspn(text, ",");
        char leader[TEXT_MAX];

        if (!text[n] || n >= sizeof(leader))
                return false;
        (void) snprintf(leader, sizeof(leader), "%.*s", (int) n, text);
        return merge_rate(&t->leader, leader) && merge_rate(&t->follower, text + n + 1);
}

struct throttle_rates throttle_rates_get(const struct cluster *c) {
        const struct cluster_setting *lower = cluster_setting(c, THROTTLE_KEY);
        const struct cluster_setting *both = cluster_setting(c, THROTTLE_RATES_KEY);
        struct throttle_rates t = {};
        uint64_t rate;

        if (!lower || parse_size(lower->value, &rate) < 0) /* "off" */
                return t;
        return both && throttle_rates_merge(&t, both->value)
                       ? t
                       : (struct throttle_rates){ rate, rate };
}

void throttle_rates_write(struct byte_writer *w, struct throttle_rates t) {
        char lower[TEXT_MAX] = "", both[TEXT_MAX] = "";

        if (throttle_rates_lower(t) > 0)
                (void) snprintf(lower, sizeof(lower), "%" PRIu64, throttle_rates_lower(t));
        if (t.leader != t.follower)
                (void) snprintf(both, sizeof(both), "%" PRIu64 ",%" PRIu64, t.leader, t.follower);
        cluster_write_setting(w, THROTTLE_KEY, lower);
        cluster_write_setting(w, THROTTLE_RATES_KEY, both);
}

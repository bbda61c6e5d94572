/* SPDX-License-Identifier: Apache-2.0 */
/* Decisions that change cluster settings. The invariants are those of decide.c. */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/cluster/decide-internal.h"
#include "drmqd/core/cluster/throttle-rates.h"
#include "drmqd/core/cluster/users.h"
#include "state/cluster/marks.h"

static enum drmq_error
judge_throttle(struct decision *d, const char *change, struct byte_writer *w) {
        const struct throttle_rates old = throttle_rates_get(cluster_of(d));
        struct throttle_rates t = old;

        if (!throttle_rates_merge(&t, change))
                return refuse(
                        d, DRMQ_ERROR_INVALID_ARGUMENT, "The rates are invalid. Use " THROTTLE_KEY);
        if (t.leader == old.leader && t.follower == old.follower)
                return DRMQ_ERROR_NONE; /* I2 */
        if (throttle_rates_lower(t) > 0 &&
            cluster_of(d)->settings.n_nodes + 2 > CLUSTER_SETTINGS_MAX)
                return refuse(d,
                              DRMQ_ERROR_TOO_MANY,
                              "The cluster has reached the maximum number of settings");
        throttle_rates_write(w, t);
        if (throttle_rates_lower(t) == 0)
                return decide(d,
                              DRMQ_MESSAGE_SETTING_CHANGED,
                              "Cluster setting " THROTTLE_KEY " was unset");
        return decide(d,
                      DRMQ_MESSAGE_SETTING_CHANGED,
                      "Cluster setting " THROTTLE_KEY " was set to %" PRIu64,
                      throttle_rates_lower(t));
}

enum drmq_error judge_setting(struct decision *d, struct byte_writer *w) {
        const Drmq__Proto__ConfigChangeRequest *q = d->message;
        const struct cluster *c = cluster_of(d);
        const struct cluster_setting *s = cluster_setting(c, q->key);
        const bool is_set = q->value[0] != '\0';
        const bool ends_review =
                is_set && streq(q->key, ANONYMOUS_KEY) && cluster_setting(c, REVIEW_KEY);
        _cleanup_(mem_freep) char *why = NULL;
        const struct broker *b = d->broker;
        const char *problem;
        int r = 0;

        if (strlen(q->key) > SETTING_KEY_MAX || strlen(q->value) > SETTING_VALUE_MAX)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "A key can be at most %u bytes long, and a value at most %u",
                              SETTING_KEY_MAX,
                              SETTING_VALUE_MAX);
        if (streq(q->key, THROTTLE_RATES_KEY))
                return judge_throttle(d, q->value, w);
        /* What is there can go, also where this version does not know it. */
        if ((is_set || !s) && !setting_is_retired_key(q->key))
                r = b->events->on_judge_setting
                            ? b->events->on_judge_setting(b->userdata, q->key, q->value, &why)
                            : -EINVAL;
        if (r == -ENOMEM)
                return refuse(d, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        if (r < 0)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "%s",
                              why ?: "This node does not support cluster settings");
        if (is_set ? s && streq(s->value, q->value) && !ends_review : !s)
                return DRMQ_ERROR_NONE; /* I2 */
        problem = streq(q->key, ANONYMOUS_KEY) ? users_validate_anonymous(b, q->value) : NULL;
        if (problem)
                return refuse(d, DRMQ_ERROR_INVALID_ARGUMENT, "%s", problem);
        if (!s && c->settings.n_nodes >= CLUSTER_SETTINGS_MAX)
                return refuse(d,
                              DRMQ_ERROR_TOO_MANY,
                              "The cluster has reached the maximum number of settings");

        cluster_write_setting(w, q->key, q->value);
        if (streq(q->key, THROTTLE_KEY) && cluster_setting(c, THROTTLE_RATES_KEY))
                cluster_write_setting(w, THROTTLE_RATES_KEY, "");
        if (ends_review)
                cluster_write_setting(w, REVIEW_KEY, "");
        return is_set ? decide(d,
                               DRMQ_MESSAGE_SETTING_CHANGED,
                               "Cluster setting %s was set to %s",
                               q->key,
                               q->value)
                      : decide(d,
                               DRMQ_MESSAGE_SETTING_CHANGED,
                               "Cluster setting %s was unset",
                               q->key);
}

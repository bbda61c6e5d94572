/* SPDX-License-Identifier: Apache-2.0 */
#include "state/cluster/review.h"

#include "state/state.h"
#include "state/old-levels.h"

static const struct {
        const char *value, *text;
} reviews[_REVIEW_MAX] = {
        [REVIEW_NONE] = { "", "" },
        [REVIEW_STALE] = { "stale",
                           "This node may have missed changes to users, permissions and settings before "
                           "it became a new cluster. With a cluster secret, it starts closed to anonymous clients" },
        [REVIEW_ANONYMOUS] = { "anonymous",
                               "Users, permissions and settings may have been lost with entries of "
                               "shard 0, so the node starts closed to anonymous clients" },
        [REVIEW_USERS] = { "users",
                           "Changes to users, permissions and settings may have been lost with entries "
                           "of shard 0, so the node starts closed to anonymous clients and to all users" },
};

enum review review_of(const struct state *s) {
        const struct cluster_setting *mark = cluster_setting(&s->cluster, REVIEW_KEY);

        if (!mark)
                return REVIEW_NONE;
        for (enum review i = REVIEW_STALE; i < REVIEW_USERS; i++)
                if (streq(mark->value, reviews[i].value))
                        return i;
        return REVIEW_USERS;
}

enum review review_write_loss(struct byte_writer *w, const struct state *s) {
        const enum review review = s->access.users.n_nodes > 0 ? REVIEW_USERS : REVIEW_ANONYMOUS;

        /* Releases that do not know the mark obey this setting. */
        cluster_write_setting(w, ANONYMOUS_KEY, "none");
        cluster_write_setting(w, REVIEW_KEY, reviews[review].value);
        return review;
}

enum review review_write_stale(struct byte_writer *w, const struct state *s) {
        const struct cluster_setting *anonymous = cluster_setting(&s->cluster, ANONYMOUS_KEY);

        if (review_of(s) != REVIEW_NONE || s->cluster.feature_level < FEATURE_LEVEL_ACCESS)
                return review_of(s);
        if (anonymous && streq(anonymous->value, "none"))
                return REVIEW_NONE;
        cluster_write_setting(w, REVIEW_KEY, reviews[REVIEW_STALE].value);
        return REVIEW_STALE;
}

const char *review_describe(enum review review) {
        return reviews[review].text;
}

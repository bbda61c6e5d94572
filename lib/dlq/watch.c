/* SPDX-License-Identifier: Apache-2.0 */

#include <errno.h>
#include <string.h>

#include "api/queues.h"
#include "dlq/letters.h"
#include "dlq/watch.h"

/* Returns 1 if the dead-letter topic was missing. */
static int create_letter_topic(drmq_client *c, const char *name, const char *source) {
        const struct drmq_topic_info *info;
        int r, result;

        r = drmq_topic_describe(c, name, &info);
        if (r != -ENOENT)
                return MIN(r, 0);
        r = drmq_topic_describe(c, source, &info);
        if (r >= 0)
                r = drmq_topics_create_configured(c,
                                                  &name,
                                                  1,
                                                  (uint32_t) info->n_partitions,
                                                  /* if_missing= */ true,
                                                  source,
                                                  /* settings= */ NULL,
                                                  0,
                                                  &result);
        return r < 0 ? r : 1;
}

static int join_once(drmq_client *c, const char *group, const char *topic, enum drmq_from from) {
        drmq_member *m = NULL;
        int r;

        r = group_has_consumed(c, group, topic);
        if (r != 0)
                return r;
        r = drmq_member_new(c, group, &m);
        if (r >= 0)
                r = drmq_member_subscribe(m, topic, from, 0);
        drmq_member_free(m);
        return r;
}

int dead_topic_watch(drmq_client *c, const char *name, bool with_existing) {
        char group[TOPIC_NAME_MAX + 1];
        const char *source = dead_letter_split(name, group);
        const int r = source ? create_letter_topic(c, name, source) : -EINVAL;

        if (r < 0)
                return r;
        return join_once(
                c, group, name, r > 0 || with_existing ? DRMQ_FROM_BEGINNING : DRMQ_FROM_END);
}

int dead_topic_is_watched(drmq_client *c, const char *name) {
        char group[TOPIC_NAME_MAX + 1];
        int r;

        if (!topic_name_is_valid(name) || !dead_letter_split(name, group))
                return 0;
        r = client_group_watches(c, group, name);
        return r == -ENOENT || r == -EPERM || r == -EINVAL ? 0 : r;
}

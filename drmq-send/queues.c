/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-send/queues.h"

#include <stdio.h>

#include "base/alloc.h"

/* The maximum number of topics that are remembered as prepared. Each further topic replaces the
 * last entry, so some topics may be checked more than once. */
constexpr size_t PREPARED_MAX = 4096;

void queues_done(struct queues *q) {
        q->prepared = mem_free(q->prepared);
}

/* Creates the queue with one partition and no setting but cleanup=acked. That needs only the rights
 * of an automatic creation. */
static int create(struct queues *q, drmq_client *c, const char *topic) {
        const struct drmq_topic_setting acked = { DRMQ_SETTING_CLEANUP, DRMQ_CLEANUP_ACKED };
        const struct drmq_node_info *node;
        const int r = drmq_status(c, &node);

        if (r < 0)
                return r;
        if (!node->auto_create) {
                (void) snprintf(
                        q->obstacle,
                        sizeof(q->obstacle),
                        "topic %s does not exist and topics.auto_create is off. Create it with: drmqctl topics create %s --cleanup acked",
                        topic,
                        topic);
                return -EINVAL;
        }
        return drmq_topics_create_configured(c,
                                             &topic,
                                             1,
                                             /* n_partitions= */ 1,
                                             /* if_missing= */ true,
                                             /* with= */ nullptr,
                                             &acked,
                                             1,
                                             /* ret_results= */ nullptr);
}

int queues_prepare(struct queues *q, drmq_client *c, const char *topic) {
        uint64_t settings[DRMQ_SETTINGS_MAX];
        int r;

        for (size_t i = q->n; i-- > 0;)
                if (streq(q->prepared[i], topic))
                        return 0;

        r = drmq_topic_settings(c, topic, settings);
        if (r == -ENOENT) {
                r = create(q, c, topic);
                /* The settings are read again, because another sender may have created the topic
                 * first, with other settings. */
                if (r >= 0)
                        r = drmq_topic_settings(c, topic, settings);
        }
        if (r < 0)
                return r;
        if (settings[DRMQ_SETTING_CLEANUP] != DRMQ_CLEANUP_ACKED) {
                (void) snprintf(
                        q->obstacle,
                        sizeof(q->obstacle),
                        "topic %s would keep its replaced jobs. To let it delete finished and replaced jobs, run: drmqctl topics alter %s --cleanup acked",
                        topic,
                        topic);
                return -EINVAL;
        }

        q->n = MIN(q->n, PREPARED_MAX - 1);
        if (!grow(q->prepared, q->n_allocated, q->n + 1))
                return -ENOMEM;
        (void) snprintf(q->prepared[q->n++], sizeof(*q->prepared), "%s", topic);
        return 0;
}

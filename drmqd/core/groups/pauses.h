/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Extends a pause to the partitions and topics that a group joins later.
 *
 * A pause is part of a group's state on each partition. Shard 0 keeps a mark for each topic that says whether the group
 * is paused on its first partition, and one more if the group was paused as a whole (state/groups/settings/group-stored.h). The
 * client stores the marks with the pause. The leader of the first partition corrects them (groups/settings.h), so they
 * also follow mirrors, restores, and pauses that were stored without marks.
 *
 *  I1  If the marks cover a partition, the operation that creates the group there is followed by a pause in the same entry.
 *  I2  The mark of the whole group counts only while the group is paused on a topic that exists.
 *  I3  An awaited group (awaited.h) keeps its marks. While it is paused and exists on no partition, the pause is meant for the
 *      queue's workers under any name, so it covers each group that joins.
 */

#include "drmqd/core/groups/awaited.h"
#include "drmqd/core/node/core.h"

bool pauses_cover_awaited(const struct state *metadata, const struct awaiting *a);
/* Logs a pause for each of the partitions that needs one (I1). Call it after writing the operations that create the
 * group. Returns the number of operations. */
size_t
pauses_log(struct broker *b, struct shard *s, const char *group, const uint64_t *ids, size_t n);

static inline size_t pauses_n_changes(const Drmq__Proto__GroupAlterRequest *q) {
        return q->n_paused_topic + q->n_running_topic + q->n_left_topic;
}
/* Writes the operations of shard 0 for the marks in @q. Returns the number of configs that they add. */
size_t pauses_write(struct byte_writer *w,
                    const struct state *metadata,
                    const Drmq__Proto__GroupAlterRequest *q);

enum pause_news {
        NEWS_PAUSED,
        NEWS_RUNNING,
        NEWS_LEFT,
};

/* Calls @on_news for each mark that the leader of @s must correct. */
void pauses_compare(
        const struct broker *b,
        const struct shard *s,
        void (*on_news)(void *userdata, char *group, uint64_t topic_id, enum pause_news news),
        void *userdata);

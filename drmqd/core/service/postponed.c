/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/postponed.h"

#include "drmqd/core/service/topic-size.h"

struct postponement {
        struct packed_key key; /* the partition id, and 0 */
        usec_t since_usec, until_usec;
};

void postponed_init(struct postponed *x) {
        packed_map_init(&x->by_id, sizeof(struct postponement));
}

void postponed_done(struct postponed *x) {
        packed_map_done(&x->by_id);
}

static struct postponement *find_from(const struct postponed *x, uint64_t partition_id) {
        return packed_map_from(&x->by_id, (struct packed_key){ partition_id, 0 });
}

/* Forgets the partitions that have had nothing to delete, or are gone. */
static void sweep(struct postponed *x, usec_t now) {
        const struct postponement *item;

        x->sweep_usec = now + POSTPONED_TOTAL_USEC;
        for (uint64_t id = 0; (item = find_from(x, id)); id++) {
                id = item->key.major;
                if (item->until_usec + POSTPONED_TOTAL_USEC < now)
                        packed_map_remove(&x->by_id, item->key);
        }
}

void postponed_set(struct postponed *x, uint64_t partition_id, usec_t now, usec_t duration_usec) {
        struct postponement item = { .key = { partition_id, 0 }, .since_usec = now };
        const struct postponement *old;

        if (now >= x->sweep_usec)
                sweep(x, now);
        old = find_from(x, partition_id);
        if (old && old->key.major == partition_id)
                item.since_usec = old->since_usec;
        item.until_usec = MIN(now + duration_usec, item.since_usec + POSTPONED_TOTAL_USEC); /* I1 */
        (void) packed_map_insert(&x->by_id, &item);
}

/* I2 */
static bool is_short(const struct broker *b, const struct shard *s, const struct partition *p) {
        return topic_size_is_short(b, s, p) || s->state->groups.jobs.n_marks >= JOB_MARKS_MAX / 8;
}

bool postponed_keeps(struct postponed *x,
                     const struct broker *b,
                     const struct shard *s,
                     const struct partition *p) {
        const struct postponement *item = find_from(x, p->id);

        if (!item || item->key.major != p->id)
                return false;
        if (io_now(b->io) < item->until_usec && !is_short(b, s, p))
                return true;
        packed_map_remove(&x->by_id, item->key);
        return false;
}

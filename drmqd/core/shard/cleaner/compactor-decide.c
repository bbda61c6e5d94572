/* SPDX-License-Identifier: Apache-2.0 */
/* The leader's decisions about the horizons. The invariants are those of compactor.h. */
#include "drmqd/core/shard/cleaner/compactor-internal.h"

#include <stdlib.h>

#include "base/alloc.h"

/* The other partitions wait for the next entry. */
#define OPS_BYTES_MAX ((size_t) 64 << 10)

/* What the store holds of a compacted partition. */
struct tally {
        const struct partition *partition;
        uint64_t n_messages, n_bytes;
        uint64_t topic; /* as in struct grouping_item */
        bool is_grown, is_due;
};

/* ---- Reports ---- */

static bool is_member(const struct shard *s, const struct compactor_report *r) {
        return membership_find(raft_membership(s->raft), r->node_id, r->incarnation) ||
               membership_find(raft_committed_membership(s->raft), r->node_id, r->incarnation);
}

static const struct compactor_report *
find_report(const struct compactor *k, uint64_t node_id, uint64_t incarnation) {
        for (unsigned i = 0; i < k->n_reports; i++)
                if (k->reports[i].node_id == node_id && k->reports[i].incarnation == incarnation)
                        return k->reports + i;
        return NULL;
}

void compactor_on_report(struct compactor *k, const struct compactor_report *report) {
        const struct compactor_report *old = find_report(k, report->node_id, report->incarnation);
        unsigned n = 0;

        if (!k->shard->raft || !is_member(k->shard, report))
                return;
        if (report->wanted_index > 0 && shard_is_leader(k->shard))
                compactor_wake(k, 0);

        for (unsigned i = 0; i < k->n_reports; i++)
                if (k->reports + i != old && is_member(k->shard, k->reports + i))
                        k->reports[n++] = k->reports[i];
        if (n < ELEMENTSOF(k->reports))
                k->reports[n++] = *report;
        k->n_reports = n;
}

/* I1 */
static uint64_t compacted_by_all(const struct compactor *k, const struct raft_membership *m) {
        uint64_t index = k->compacted_index;

        for (const struct raft_member *x = m->members; x < m->members + m->n; x++) {
                const struct compactor_report *r = find_report(k, x->node_id, x->incarnation);

                if (x->node_id != k->shard->node_id || x->incarnation != k->shard->incarnation)
                        index = MIN(index, r ? r->compacted_index : 0);
        }
        return index;
}

static bool is_wanted(const struct compactor *k) {
        uint64_t index = compactor_wanted_index(k);

        for (unsigned i = 0; i < k->n_reports; i++)
                index = MAX(index, k->reports[i].wanted_index);
        return index > 0 && index >= k->shard->state->policies.compact_all_index;
}

/* ---- Counting ---- */

static int tally_compare(const void *key, const void *tally) {
        return CMP(*(const uint64_t *) key, ((const struct tally *) tally)->partition->id);
}

/* Adds the extents of @p to the tallies. It iterates over the shorter of the two lists, and
 * searches the other. */
static void count_pack(const struct pack *p, struct tally *tallies, size_t n) {
        for (size_t i = 0; i < MIN(n, p->n_extents); i++) {
                const struct pack_extent *e = n < p->n_extents
                                                      ? pack_extent(p, tallies[i].partition->id)
                                                      : p->extents + i;
                struct tally *t =
                        e ? bsearch(&e->partition_id, tallies, n, sizeof(*t), tally_compare) : NULL;

                if (t) {
                        t->n_messages += e->n_records;
                        t->n_bytes += e->n_bytes;
                }
        }
}

/* Returns the number of compacted partitions. @ret has room for all partitions that have a policy. */
static size_t count_store(const struct shard *s, struct tally *ret) {
        const struct store *store = shard_log_store(s->log);
        size_t n = 0;

        MAP_FOREACH(&s->state->partitions, node) {
                const struct partition *p = CONTAINER_OF(node, struct partition, by_id);

                if (partition_is_compacted(p))
                        ret[n++] = (struct tally){ .partition = p };
        }
        for (size_t i = 0; i < store->n_packs && n > 0; i++)
                count_pack(store->packs[i], ret, n);
        return n;
}

static bool may_count(const struct compactor *k) {
        const struct store *store = shard_log_store(k->shard->log);

        for (size_t i = 0; i < store->n_packs; i++)
                if (store->packs[i]->health == PACK_UNREADABLE)
                        return false;
        return !k->pass && k->shard->state->index >= store->last_index;
}

static void write_removed(const struct shard *s, const struct tally *t, struct byte_writer *w) {
        const struct partition *p = t->partition;
        const struct horizons *h = &p->policy.horizons;
        const uint64_t end = store_next_offset(shard_log_store(s->log), p->id);
        uint64_t n_bytes;

        if (h->offset == 0 || end < p->first_offset || end > p->next_offset ||
            t->n_messages + p->next_offset - end >= partition_live_messages(p))
                return;

        n_bytes = end == h->offset ? h->n_bytes : partition_bytes_below(p, end);
        horizons_write_removed(w, p->id, end - t->n_messages, n_bytes - MIN(n_bytes, t->n_bytes));
}

/* ---- Horizons ---- */

static uint64_t tombstone_ms(const struct partition *p) {
        return p->policy.policy.values[POLICY_TOMBSTONE_MS] ?: TOMBSTONE_RETENTION_MS_DEFAULT;
}

/* How long messages may wait once they can be compacted, which takes up to twice the minimum lag. */
static uint64_t max_wait_ms(const struct partition *p) {
        const uint64_t max_ms = p->policy.policy.values[POLICY_MAX_LAG_MS];

        return max_ms == 0 ? UINT64_MAX : max_ms - MIN(max_ms, 2 * partition_min_lag_ms(p));
}

static uint64_t deadline_ms(const struct compactor *k, const struct partition *p) {
        return MIN(max_wait_ms(p),
                   MAX(k->cleaner->config.within_usec / USEC_PER_MSEC, tombstone_ms(p)));
}

static bool is_dirty(const struct partition *p) {
        return partition_compactable(p).offset > p->policy.horizons.offset;
}

static uint64_t dirty_bytes(const struct partition *p) {
        return partition_compactable(p).n_bytes - p->policy.horizons.n_bytes;
}

/* The size of the partition below its horizon. */
static uint64_t clean_bytes(const struct compactor *k, const struct tally *t) {
        const struct partition *p = t->partition;
        const struct horizons *h = &p->policy.horizons;
        const uint64_t end =
                MIN(store_next_offset(shard_log_store(k->shard->log), p->id), p->next_offset);

        if (end <= MAX(h->offset, p->first_offset))
                return t->n_bytes;
        return t->n_bytes -
               MIN(t->n_bytes, MAX(partition_bytes_below(p, end), h->n_bytes) - h->n_bytes);
}

static usec_t waited_usec(const struct compactor *k, const struct partition *p) {
        return usec_sub(cleaner_now(k->cleaner), p->policy.horizons.dirty_usec);
}

static int topic_compare(const void *left, const void *right) {
        const struct tally *a = left, *b = right;

        return CMP(a->topic, b->topic) ?: CMP(a->partition->id, b->partition->id);
}

/* Sorts the tallies by topic, and sets is_grown for the dirty partitions. Returns whether the grown topics are due. */
static bool find_grown(const struct compactor *k, struct tally *tallies, size_t n) {
        const struct grouping_hints *hints = cleaner_grouping(k->cleaner);
        uint64_t grown_bytes = 0;
        bool is_due = shard_log_is_below_reserve(k->shard->log);

        for (size_t i = 0; hints && i < n; i++) {
                struct grouping_item item = { .partition_id = tallies[i].partition->id };

                hints->describe(hints->userdata, &item);
                tallies[i].topic = item.topic;
        }
        qsort(tallies, n, sizeof(*tallies), topic_compare);

        for (struct tally *t = tallies, *end = t; t < tallies + n; t = end) {
                uint64_t n_dirty = 0, n_clean = 0;

                for (; end < tallies + n && end->topic == t->topic; end++)
                        if (is_dirty(end->partition)) {
                                n_dirty += dirty_bytes(end->partition);
                                n_clean += clean_bytes(k, end);
                        }
                if (n_dirty < n_clean)
                        continue;
                grown_bytes += n_dirty;
                for (; t < end; t++) {
                        t->is_grown = is_dirty(t->partition);
                        is_due |= t->is_grown && waited_usec(k, t->partition) >=
                                                         k->cleaner->config.within_usec / 2;
                }
        }
        return is_due || grown_bytes >= k->cleaner->segment_bytes;
}

/* Moves the horizons that are due. */
static void
write_due(const struct compactor *k, struct tally *tallies, size_t n, struct byte_writer *w) {
        const struct shard *s = k->shard;
        const bool takes_grown = !k->has_work && find_grown(k, tallies, n);
        uint64_t end_ms = 0; /* the deadlines below this are due */
        size_t n_dirty = 0, n_due = 0;

        for (struct tally *t = tallies; t < tallies + n; t++)
                if (is_dirty(t->partition) &&
                    waited_usec(k, t->partition) / USEC_PER_MSEC >= deadline_ms(k, t->partition))
                        end_ms = MAX(end_ms, deadline_ms(k, t->partition) + 1);
        for (struct tally *t = tallies; t < tallies + n; t++) {
                t->is_due = is_dirty(t->partition) &&
                            ((takes_grown && t->is_grown) || deadline_ms(k, t->partition) < end_ms);
                n_dirty += is_dirty(t->partition);
                n_due += t->is_due;
        }

        if (n_due == 0)
                return;
        if (n_due == n_dirty || !s->events->metadata ||
            s->events->metadata(s->userdata)->cluster.feature_level < FEATURE_LEVEL_COMPACT_ONE) {
                horizons_write_compact(w);
                return;
        }
        for (const struct tally *t = tallies; t < tallies + n && w->size < OPS_BYTES_MAX; t++)
                if (t->is_due)
                        horizons_write_compact_one(w, t->partition->id);
}

/* Returns how long ago the log's time was @time_ms. If a clock has been ahead, that time can stay in the
 * future for years, and the wall clock cannot measure the age. */
static uint64_t age_ms(struct shard *s, int64_t time_ms) {
        const int64_t wall_ms = shard_now_ms(s);
        const int64_t now_ms = wall_ms >= time_ms ? wall_ms : shard_append_time_ms(s);

        return (uint64_t) MAX(now_ms - time_ms, INT64_C(0));
}

static void
write_aged(struct shard *s, const struct partition *p, uint64_t trusted_ms, struct byte_writer *w) {
        const struct horizons *h = &p->policy.horizons;
        const uint64_t lag_ms = partition_min_lag_ms(p);
        const bool is_trusted = trusted_ms >= lag_ms;

        if (lag_ms == 0 || h->aged.offset == p->next_offset)
                return;
        if (is_trusted && age_ms(s, p->last_append_ms) >= lag_ms)
                horizons_write_aged(w, p->id, (struct size_mark){ p->next_offset, p->n_bytes });
        else if (h->young.offset == h->aged.offset ||
                 (is_trusted && age_ms(s, h->young_ms) >= lag_ms))
                horizons_write_aged(w, p->id, h->young);
}

static void write_tombstones(const struct compactor *k,
                             const struct tally *tallies,
                             size_t n,
                             uint64_t trusted_ms,
                             struct byte_writer *w) {
        const struct shard *s = k->shard;
        const uint64_t index = MIN(compacted_by_all(k, raft_membership(s->raft)),
                                   compacted_by_all(k, raft_committed_membership(s->raft)));
        bool has_news = false;

        for (const struct tally *t = tallies; t < tallies + n && w->size < OPS_BYTES_MAX; t++) {
                const struct horizons *h = &t->partition->policy.horizons;

                if (h->mark_index == 0 || h->mark_index > index) /* I1 */
                        continue;
                if (h->mark_ms == 0)
                        has_news = true;
                else if (MIN(age_ms(k->shard, h->mark_ms), trusted_ms) >=
                         tombstone_ms(t->partition))
                        horizons_write_tombstones(w, t->partition->id, h->mark_offset);
        }
        if (has_news)
                horizons_write_compacted(w, index);
}

/* Returns true if it has written new counts. If an allocation fails, it writes nothing. */
static bool decide(const struct compactor *k, uint64_t trusted_ms, struct byte_writer *w) {
        _cleanup_(mem_freep) struct tally *tallies = NULL;
        const struct shard *s = k->shard;
        const size_t size_before = w->size;
        bool has_counts;
        size_t n;

        if (!shard_is_writable(s) || s->state->policies.n_exempt == 0)
                return false;
        tallies = new (struct tally, s->state->policies.n_exempt);
        if (!tallies)
                return false;

        n = count_store(s, tallies);
        if (may_count(k))
                for (size_t i = 0; i < n && w->size < OPS_BYTES_MAX; i++)
                        write_removed(s, tallies + i, w);
        has_counts = w->size > size_before;

        for (size_t i = 0; i < n && w->size < OPS_BYTES_MAX; i++)
                write_aged(k->shard, tallies[i].partition, trusted_ms, w);
        if (k->is_dirty && is_wanted(k))
                horizons_write_compact(w);
        else if (k->is_dirty)
                write_due(k, tallies, n, w);
        write_tombstones(k, tallies, n, trusted_ms, w);
        return has_counts;
}

bool compactor_foresee(struct compactor *k) {
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        const bool has_counts = decide(k, /* trusted_ms= */ UINT64_MAX, &w);

        k->is_due = w.size > 0;
        return has_counts;
}

bool compactor_is_due(const struct compactor *k) {
        return k->is_due;
}

void compactor_hurry(struct compactor *k) {
        k->is_due = true;
}

void compactor_decide(struct compactor *k, uint64_t trusted_ms, struct byte_writer *ops) {
        if (!k->is_due)
                return;

        k->is_due = false;
        compactor_survey(k);
        (void) decide(k, trusted_ms, ops);
}

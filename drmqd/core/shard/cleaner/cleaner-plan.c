/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/shard/cleaner/cleaner-plan.h"

#include "log/store/store-rewrite.h"

/* Half-dead packs stop waiting if they waste this many segments together. */
#define WASTE_SEGMENTS 4u
#define WAIT_USEC_MAX USEC_PER_DAY
/* A stretch is small if it is below 1/SMALL_FRACTION of a segment. SMALL_RUN small stretches in a
 * row are merged. */
#define SMALL_FRACTION 8u
#define SMALL_RUN 8u
/* These are multiples of log.clean_within. With its default, deleted messages leave the files
 * within a day, or within a week if the rewrite copies more than COPY_RATIO_MAX times what it
 * frees. The rewrite begins EARLY_PERIODS, or six hours, before that limit. */
#define DAY_PERIODS 144u
#define WEEK_PERIODS (7 * DAY_PERIODS)
#define EARLY_PERIODS 36u
#define COPY_RATIO_MAX 8u
/* The writer keeps the rows of a new pack in memory. */
#define ROWS_MAX (UINT64_C(1) << 18)
/* Less padding than this is not worth a rewrite. */
#define PADDING_BYTES_MIN (UINT64_C(128) << 10)

/* A batch of one message and its row add 166 bytes to it. If up to a third of the files may be padding,
 * messages of 100 bytes therefore take at most four times their size. */
bool is_worth_packing(uint64_t disk_bytes, uint64_t packed_bytes) {
        return disk_bytes >= packed_bytes + MAX(packed_bytes / 2, PADDING_BYTES_MIN);
}

/* Everything in a segment but its batches counts as padding, including headers and other entries. */
bool pack_is_padded(const struct pack *p) {
        uint64_t packed_bytes = pack_file_bytes(&p->info);

        if (!p->info.has_segment || !p->usage.is_known)
                return false;
        for (size_t i = 0; i < p->n_extents; i++)
                packed_bytes += p->extents[i].n_bytes;
        return is_worth_packing(pack_disk_bytes(&p->info), packed_bytes);
}

uint64_t pack_live_bytes(const struct pack *p) {
        const uint64_t n_bytes = pack_disk_bytes(&p->info);

        return p->usage.is_known && (p->usage.live_rows < p->info.n_rows ||
                                     p->usage.has_sparse_batches || p->usage.is_padded)
                       ? MIN(p->usage.live_bytes, n_bytes)
                       : n_bytes;
}

bool pack_is_sparse(const struct pack *p) {
        return p->usage.is_padded || 2 * pack_live_bytes(p) <= pack_disk_bytes(&p->info);
}

static bool may_rewrite(const struct pack *p) {
        return p->usage.is_known && (!p->usage.is_corrupt || p->usage.must_erase);
}

static bool is_requested(const struct pack *p, const struct clean_situation *x) {
        return p->info.first_index <= x->request_index;
}

static usec_t
sparse_due_usec(const struct pack *p, const struct clean_situation *x, bool is_wasteful) {
        const usec_t span_ms = (usec_t) (p->info.last_time_ms - p->info.first_time_ms);

        if (!pack_is_sparse(p))
                return USEC_INFINITY;
        if (is_wasteful || x->is_short || is_requested(p, x))
                return 0;

        return usec_add(p->usage.dying_usec,
                        x->within_usec / 2 +
                                MIN(span_ms, WAIT_USEC_MAX / USEC_PER_MSEC) * USEC_PER_MSEC);
}

usec_t deleted_wait_usec(usec_t within_usec, bool frees_little) {
        return MIN(within_usec, USEC_INFINITY / 2 / WEEK_PERIODS) *
               ((frees_little ? WEEK_PERIODS : DAY_PERIODS) - EARLY_PERIODS);
}

usec_t pack_deleted_left_usec(const struct pack *p, int64_t now_ms, usec_t within_usec) {
        const uint64_t live_bytes = pack_live_bytes(p),
                       dead_bytes = pack_disk_bytes(&p->info) - live_bytes;
        const usec_t wait_usec =
                deleted_wait_usec(within_usec, live_bytes > COPY_RATIO_MAX * dead_bytes);
        const uint64_t waited_ms = (uint64_t) MAX(now_ms - p->notes.dead_ms, INT64_C(0));

        if (p->notes.dead_ms == 0)
                return USEC_INFINITY;
        return waited_ms >= wait_usec / USEC_PER_MSEC ? 0 : wait_usec - waited_ms * USEC_PER_MSEC;
}

static usec_t deleted_due_usec(const struct pack *p, const struct clean_situation *x) {
        if (p->notes.dead_ms == 0 || x->is_short)
                return USEC_INFINITY;
        /* A request covers only the deletions up to deleted_index. Under load, a rewritten pack
         * soon holds deleted messages again, and the request must not wait for those. */
        if (is_requested(p, x) && p->rules_index < x->deleted_index)
                return 0;
        return p->info.slot.is_set
                       ? usec_add(x->now_usec, pack_deleted_left_usec(p, x->now_ms, x->within_usec))
                       : USEC_INFINITY;
}

static usec_t due_usec(const struct pack *p, const struct clean_situation *x, bool is_wasteful) {
        if (!may_rewrite(p))
                return USEC_INFINITY;
        if (p->usage.must_erase || p->health == PACK_REBUILT)
                return 0;
        if (x->is_pruning && p->usage.has_deleted &&
            8 * pack_live_bytes(p) <= 7 * pack_disk_bytes(&p->info))
                return 0;
        return MIN(sparse_due_usec(p, x, is_wasteful), deleted_due_usec(p, x));
}

/* The sums of a stretch. */
struct stretch {
        size_t n_packs;
        uint64_t disk_bytes, live_bytes, n_rows, live_rows;
        bool may_merge, is_due;
};

/* Adds up the packs of the stretch at @at. If topics are separated, a stretch with lost or corrupt
 * data is not merged, because that would move its lost ranges to a slot in which the scrubber does
 * not expect them. */
static struct stretch
stretch_at(const struct store *s, size_t at, const struct clean_situation *x, bool is_wasteful) {
        struct stretch sum = { .n_packs = store_stretch_end(s, at) - at,
                               .may_merge = true,
                               .is_due = true };

        for (size_t i = at; i < at + sum.n_packs; i++) {
                const struct pack *p = s->packs[i];

                sum.disk_bytes += pack_disk_bytes(&p->info);
                sum.live_bytes += p->usage.live_bytes;
                sum.n_rows += p->info.n_rows;
                sum.live_rows += p->usage.live_rows;
                sum.may_merge &= may_rewrite(p) && p->retry_usec <= x->now_usec &&
                                 !(x->separates && (p->usage.has_lost || p->usage.is_corrupt));
                sum.is_due &= due_usec(p, x, is_wasteful) <= x->now_usec;
        }
        return sum;
}

static bool is_small(const struct stretch *t, const struct clean_situation *x) {
        return t->may_merge && t->disk_bytes < x->segment_bytes / SMALL_FRACTION;
}

/* Returns the position of the first run of small stretches, or n_packs. */
static size_t find_small_run(const struct store *s, const struct clean_situation *x) {
        size_t first = 0, n = 0;

        for (size_t i = 0; i < s->n_packs && !x->is_short && !x->has_shared;) {
                const struct stretch t = stretch_at(s, i, x, /* is_wasteful= */ false);

                first = n == 0 ? i : first;
                n = is_small(&t, x) && t.n_rows <= ROWS_MAX / SMALL_RUN ? n + 1 : 0;
                if (n == SMALL_RUN)
                        return first;
                i += t.n_packs;
        }
        return s->n_packs;
}

/* Adds whole stretches to the plan, from plan->at on, as long as they fit into one stretch
 * together. Each must be due, or small if @takes_small. */
static void add_stretches(const struct store *s,
                          const struct clean_situation *x,
                          bool is_wasteful,
                          bool takes_small,
                          struct clean_plan *plan) {
        uint64_t n_rows = 0;

        for (unsigned n = 0; n < 2 * SMALL_RUN && plan->at + plan->n_packs < s->n_packs; n++) {
                const struct stretch t = stretch_at(s, plan->at + plan->n_packs, x, is_wasteful);

                if (!t.may_merge || !(t.is_due || (takes_small && is_small(&t, x))))
                        return;
                if (n > 0 && (x->is_short || x->has_shared ||
                              plan->n_packs + t.n_packs > STORE_REWRITE_PACKS_MAX ||
                              plan->live_bytes + t.live_bytes > x->segment_bytes ||
                              n_rows + t.live_rows > ROWS_MAX))
                        return;
                plan->n_packs += t.n_packs;
                plan->live_bytes += t.live_bytes;
                n_rows += t.live_rows;
        }
}

/* Purged messages go first. If space is short, the pack that needs the least of it does. */
static bool goes_before(const struct pack *a, const struct pack *b, bool is_short) {
        if (a->n_sharers != b->n_sharers)
                return a->n_sharers < b->n_sharers;
        return is_short ? a->usage.live_bytes < b->usage.live_bytes
                        : a->usage.must_erase && !b->usage.must_erase;
}

void clean_plan(const struct store *s, const struct clean_situation *x, struct clean_plan *ret) {
        struct clean_plan plan = { .at = s->n_packs,
                                   .has_shared = x->has_shared,
                                   .due_usec = USEC_INFINITY };
        uint64_t waste_bytes = 0;
        bool is_wasteful;

        for (size_t i = 0; i < s->n_packs; i++) {
                const struct pack *p = s->packs[i];
                const uint64_t dead_bytes = pack_disk_bytes(&p->info) - pack_live_bytes(p);

                plan.dead_bytes += dead_bytes;
                plan.older_bytes += p->info.slot.is_set ? 0 : pack_disk_bytes(&p->info);
                if (p->notes.dead_ms > 0)
                        plan.dead_ms = MIN(plan.dead_ms ?: INT64_MAX, p->notes.dead_ms);
                waste_bytes += may_rewrite(p) && pack_is_sparse(p) ? dead_bytes : 0;
                plan.has_purged |=
                        p->usage.must_erase || (!p->usage.is_known && p->health != PACK_UNREADABLE);
        }
        is_wasteful = waste_bytes >= WASTE_SEGMENTS * x->segment_bytes;

        for (size_t i = 0; i < s->n_packs; i++) {
                const struct pack *p = s->packs[i];
                const usec_t due = due_usec(p, x, is_wasteful);

                if (due > x->now_usec) {
                        plan.due_usec = MIN(plan.due_usec, due);
                        plan.has_sparse |= may_rewrite(p) && pack_is_sparse(p);
                        continue;
                }
                plan.pending_bytes += p->usage.live_bytes;
                plan.is_requested |= is_requested(p, x);
                if (p->retry_usec > x->now_usec)
                        plan.due_usec = MIN(plan.due_usec, p->retry_usec);
                else if (p->n_sharers > 0 && x->is_ahead)
                        plan.awaits_turn = true;
                else if (plan.at == s->n_packs || goes_before(p, s->packs[plan.at], x->is_short))
                        plan.at = i;
        }

        if (plan.at == s->n_packs) {
                plan.at = find_small_run(s, x);
                add_stretches(s, x, is_wasteful, /* takes_small= */ true, &plan);
        } else {
                /* If topics are separated, leave out small neighbours that are not due, because
                 * they would be copied for the deletions of another topic. */
                if (plan.at == store_stretch_begin(s, plan.at) && !x->is_short && !x->has_shared)
                        add_stretches(s, x, is_wasteful, /* takes_small= */ !x->separates, &plan);
                if (plan.n_packs == 0) {
                        plan.n_packs = 1;
                        plan.live_bytes = s->packs[plan.at]->usage.live_bytes;
                }
        }
        *ret = plan;
}

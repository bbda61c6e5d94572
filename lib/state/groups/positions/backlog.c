/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/positions/backlog.h"

#include "base/alloc.h"
#include "state/state.h"

static void join(struct expiring_range *r, const struct expiring_range *next) {
        r->end = next->end;
        r->at_ms = MAX(r->at_ms, next->at_ms);
}

/* Frees at least a quarter of the table. It joins the adjacent ranges whose times are closest, and then, if
 * that is not enough, forgets the oldest ranges. */
static void make_room(struct expiring *e) {
        const size_t n_max = EXPIRING_RANGES_MAX / 4 * 3;

        for (uint64_t span_ms = 1024; e->n > n_max && span_ms < UINT64_C(1) << 40; span_ms *= 4) {
                size_t n = 1;

                for (size_t i = 1; i < e->n; i++) {
                        struct expiring_range *last = e->ranges + n - 1;

                        if (last->end == e->ranges[i].first &&
                            (uint64_t) last->at_ms / span_ms ==
                                    (uint64_t) e->ranges[i].at_ms / span_ms)
                                join(last, e->ranges + i);
                        else
                                e->ranges[n++] = e->ranges[i];
                }
                e->n = n;
        }
        if (e->n > n_max) {
                memmove(e->ranges, e->ranges + e->n - n_max, n_max * sizeof(*e->ranges));
                e->n = n_max;
        }
}

void expiring_add(struct expiring *e, struct expiring_range batch) {
        if (e->n > 0) {
                struct expiring_range *last = e->ranges + e->n - 1;

                if (last->end == batch.first && last->at_ms / 256 == batch.at_ms / 256) {
                        join(last, &batch);
                        return;
                }
        }
        if (e->n == EXPIRING_RANGES_MAX)
                make_room(e);
        if (grow(e->ranges, e->n_allocated, e->n + 1))
                e->ranges[e->n++] = batch;
}

void expiring_done(struct expiring *e) {
        if (e->ended)
                offsets_done(e->ended);
        mem_free(e->ended);
        mem_free(e->ranges);
        *e = (struct expiring){};
}

void expiring_on_ended(struct expiring *e, uint64_t first, uint64_t last) {
        if (e->n == 0 || last < e->ranges[0].first || first >= e->ranges[e->n - 1].end)
                return;
        if (!e->ended && (e->ended = new (struct offsets, 1)))
                offsets_init(e->ended);
        if (!e->ended || offsets_add(e->ended, first, last) < 0)
                expiring_done(e); /* or else these jobs would be reported as expired */
        else if (last > EXPIRING_OFFSETS_MAX)
                offsets_drop(e->ended, last - EXPIRING_OFFSETS_MAX);
}

bool partition_job_has_expired(const struct partition *p, uint64_t offset, int64_t now_ms) {
        const struct expiring *e = &p->policy.expiring;

        if (e->ended &&
            (p->next_offset - offset > EXPIRING_OFFSETS_MAX || offsets_has(e->ended, offset)))
                return false;
        for (size_t i = 0; i < e->n; i++)
                if (offset < e->ranges[i].end)
                        return offset >= e->ranges[i].first && e->ranges[i].at_ms <= now_ms;
        return false;
}

uint64_t
partition_live_run(const struct partition *p, uint64_t offset, int64_t now_ms, uint64_t *ret_end) {
        const struct expiring *e = &p->policy.expiring;
        const struct offset_range *dead;
        uint64_t end = UINT64_MAX;

        offset = partition_next_live(p, offset);
        for (size_t i = 0; i < e->n && end == UINT64_MAX; i++) {
                const struct expiring_range *r = e->ranges + i;

                if (r->at_ms <= now_ms && r->first > offset)
                        end = r->first;
                else if (r->at_ms <= now_ms && r->end > offset)
                        offset = partition_next_live(p, r->end);
        }
        dead = partition_dead_from(p, offset);
        *ret_end = dead ? MIN(end, dead->first) : end;
        return offset;
}

static uint64_t count_open(struct offsets *done, uint64_t first, uint64_t end) {
        return first >= end ? 0 : end - first - (done ? offsets_count(done, first, end - 1) : 0);
}

static uint64_t
count_undeleted(const struct partition *p, struct offsets *done, uint64_t first, uint64_t end) {
        uint64_t n = 0;

        for (first = partition_next_live(p, first); first < end;) {
                const struct offset_range *dead = partition_dead_from(p, first);

                n += count_open(done, first, dead ? MIN(dead->first, end) : end);
                first = dead ? dead->end : end;
        }
        return n;
}

uint64_t partition_count_live(const struct partition *p,
                              struct offsets *done,
                              uint64_t first,
                              uint64_t end,
                              int64_t now_ms) {
        const struct expiring *e = &p->policy.expiring;
        uint64_t n = 0;

        first = MAX(first, p->first_offset);
        end = MIN(end, partition_data_end(p));
        for (size_t i = 0; i < e->n && first < end; i++) {
                const struct expiring_range *r = e->ranges + i;

                if (r->at_ms > now_ms || r->end <= first)
                        continue;
                n += count_undeleted(p, done, first, MIN(r->first, end));
                first = r->end;
        }
        n += count_undeleted(p, done, first, end);
        return p->transactions.is_used
                       ? MIN(n, partition_visible_share(p, partition_data_end(p) - p->first_offset))
                       : n;
}

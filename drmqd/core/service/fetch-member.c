/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetches of members of groups. What they read are their leases, run by run, as far as they were not
 * sent (state/groups/group.h); they park until they are given more. What turns out not to be due yet, or to
 * have expired, is left out, and logged as such.
 */
#include "batch/excerpt.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/excerpts.h"
#include "drmqd/core/service/fetch-internal.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/shard/lag.h"
#include "state/groups/leases/attempts.h"
#include "state/groups/leases/snoozes.h"
#include "state/groups/dispatch/group-keys.h"

/* An empty batch stands for messages that the cleaner has removed. */
static bool has_expired(const struct fetch_item *item, const struct log_read_slice *slice) {
        return slice->is_hidden ||
               (slice->expires_at_ms > 0 && slice->expires_at_ms <= item->wall_ms) ||
               (item->skips_empty && slice->batch.size == BATCH_HEADER_BYTES);
}

/* Such a gap is not counted as expired, because it may never have had messages. */
static bool is_mirrored_gap(const struct group *g, const struct log_read_slice *slice) {
        return g->partition->mirror_gate != GATE_NONE && slice->batch.size == BATCH_HEADER_BYTES;
}

static bool is_withheld(const struct fetch_item *item, const struct log_read_slice *slice) {
        return item->fetch->member != 0 &&
               (slice->not_before_ms > item->time_ms || has_expired(item, slice));
}

/* Where a slice ends; it was verified when it was read. */
static uint64_t slice_last(const struct log_read_slice *slice) {
        struct batch_view v;

        return batch_view_init(slice->batch.data, slice->batch.size, &v) < 0
                       ? slice->base_offset
                       : (uint64_t) batch_last_offset(&v);
}

/* What of a slice is in the item's run. Return: whether there is any. */
static bool slice_run(const struct fetch_item *item,
                      const struct log_read_slice *slice,
                      uint64_t *ret_first,
                      uint64_t *ret_last) {
        *ret_first = MAX(item->offset, slice->base_offset);
        *ret_last = MIN(item->last, slice_last(slice));
        return *ret_first <= *ret_last;
}

bool fetch_is_sent(const struct fetch_item *item, const struct log_read_slice *slice) {
        uint64_t first, last;

        return item->fetch->member == 0 ||
               (!is_withheld(item, slice) && slice_run(item, slice, &first, &last));
}

/* A batch that is withheld is passed over as a whole, so an excerpt of it is of no use. */
static bool starts_withheld(const struct fetch_item *item, const struct log_read *read) {
        size_t n;

        return is_withheld(item, log_read_slices(read, &n));
}

const char *fetch_member_group(const struct fetch *f, const struct fetch_item *item) {
        const struct group *g = NULL;
        struct shard *s;

        if (f->member != 0 && broker_route(f->broker, item->partition_id, &s) == DRMQ_ERROR_NONE)
                g = groups_find_id(&s->state->groups, item->group_id);
        return g ? g->name : NULL;
}

bool fetch_member_read_cached(struct fetch *f, struct fetch_item *item) {
        _cleanup_(log_read_freep) struct log_read *read = NULL;

        if (!f->accepts_excerpts)
                return false;
        read = excerpts_read(f->broker, item->partition_id, item->offset, item->last);
        if (!read || starts_withheld(item, read))
                return false;

        log_read_free(item->read);
        item->read = TAKE_PTR(read);
        return true;
}

void fetch_member_cache(struct fetch *f, struct fetch_item *item) {
        if (f->accepts_excerpts && !starts_withheld(item, item->read) &&
            excerpts_add(f->broker, item->partition_id, item->offset, item->last, item->read))
                (void) fetch_member_read_cached(f, item); /* else the whole batch is sent */
}

static bool fetch_serves(const struct fetch *f, const struct member *m) {
        return f->is_receive || member_is_at(m, fetch_conn(f));
}

/* What an item reads of, as long as that is to be sent to the member, over this connection. NULL: it has
 * ended while it was read, or is about to (it was recalled), or goes another way. What others have of the
 * run by now, perhaps under the same number, is the item's no more. */
static struct lease *
member_lease(const struct fetch *f, struct fetch_item *item, struct shard **ret_shard) {
        uint64_t first, last;
        struct lease *l;
        struct group *g;

        if (broker_route(f->broker, item->partition_id, ret_shard) != DRMQ_ERROR_NONE)
                return NULL;
        g = groups_find_id(&(*ret_shard)->state->groups, item->group_id);
        l = g && g->n_resets == item->n_resets ? group_lease(g, item->offset) : NULL;
        if (!l || f->is_superseded || l->delivery != item->delivery || l->member->id != f->member ||
            !fetch_serves(f, l->member) || !lease_next_run(l, &first, &last) ||
            first != item->offset)
                return NULL;
        item->last = MIN(item->last, f->is_receive ? fetch_receive_run_last(l, item->last) : last);
        return l;
}

void fetch_member_offer_runs(const struct fetch *f,
                             const struct fetch_item *item,
                             const struct shard *s,
                             size_t n_runs,
                             struct round_plan *plan) {
        const struct group *g = groups_find_id(&s->state->groups, item->group_id);
        const struct member *m = g ? group_find_member(g, f->member) : NULL;
        uint64_t first = UINT64_MAX, last = 0;

        for (struct map_node *n = m ? map_first(&m->unsent) : NULL; n && n_runs > 0;
             n = map_next(n)) {
                struct lease *l = CONTAINER_OF(n, struct lease, in_unsent);

                if ((l->first >= first && l->last <= last) || !lease_next_run(l, &first, &last))
                        continue;
                if (f->is_receive)
                        last = fetch_receive_run_last(l, UINT64_MAX);
                if (!round_plan_offer(plan, item, s, first, last + 1))
                        return;
                n_runs--;
        }
}

void fetch_member_await_cold(struct fetch *f, struct fetch_item *item) {
        struct shard *s;
        const struct lease *l = f->member != 0 ? member_lease(f, item, &s) : NULL;

        if (l)
                coordinator_extend_unsent(s->coordinator, l->member);
}

bool fetch_member_awaits_cold_keys(const struct fetch_item *item, const struct shard *s) {
        const struct group *g = groups_find_id(&s->state->groups, item->group_id);

        if (!g || !g->keys || g->n_leased > 0 || (item->why_paused && item->why_paused[0]))
                return false;
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                if (group_keys_n_wanted(g, level) > 0 &&
                    offsets_next(group_keys_unread(g, level), 0) < g->partition->cold.local_offset)
                        return true;
        return false;
}

static void note_sent(const struct fetch *f, struct lease *l, uint64_t last) {
        if (f->is_receive)
                fetch_receive_sent(l, last);
        else
                lease_sent(l, last);
}

void fetch_member_on_damage(struct fetch *f, struct fetch_item *item) {
        struct shard *s;
        struct lease *l = member_lease(f, item, &s);
        struct group_settle q = {
                .outcome = OUTCOME_NACK,
                .group_id = item->group_id,
                .n_resets = item->n_resets,
                .first = item->offset,
                .last = item->last,
                .delivery = item->delivery,
        };

        if (item->next_good_offset > item->offset)
                q.last = MIN(q.last, item->next_good_offset - 1);
        if (l) {
                note_sent(f, l, q.last);
                l->member->has_met_corruption = true;
                l->member->group->corrupt_end = q.last + 1;
                group_write_settle(coordinator_write(s->coordinator), &q);
        }
        item->next_good_offset = 0;
        item->error = DRMQ_ERROR_NONE;
}

/* What of a slice is not to be sent, though it is leased: later, or never. What another leader may have sent,
 * by another clock, does not get that number again: it is given back, and is put off under the next one. Nor
 * does what may be sent before that is logged: its member is about to come by another connection. */
static void member_withhold(struct shard *s,
                            const struct lease *l,
                            const struct fetch_item *item,
                            uint64_t first,
                            uint64_t last,
                            int64_t due_ms) {
        group_write_settle(coordinator_write(s->coordinator),
                           &(struct group_settle){
                                   .outcome = due_ms == GROUP_DUE_SKIP ? OUTCOME_SKIP
                                              : due_ms == 0            ? OUTCOME_EXPIRE
                                              : l->is_inherited || member_moves(l->member)
                                                      ? OUTCOME_RELEASE
                                                      : OUTCOME_DEFER,
                                   .group_id = item->group_id,
                                   .n_resets = item->n_resets,
                                   .first = first,
                                   .last = last,
                                   .delivery = item->delivery,
                                   .delay_ms = (uint64_t) MAX(due_ms, INT64_C(0)),
                           });
}

/* Looks for gaps that compaction has left in a batch. Returns the offset after its last message up to @last,
 * or its base offset if there is none. *@ret_next is its first message from @offset on, or its end. A batch
 * that cannot be decoded has no gaps. */
static uint64_t
find_gaps(const struct log_read_slice *slice, uint64_t last, uint64_t offset, uint64_t *ret_next) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = { 0 };
        uint64_t end = slice->base_offset, next = slice_last(slice) + 1;
        struct record record;
        struct batch_view v;
        int r;

        *ret_next = offset;
        if (batch_view_init(slice->batch.data, slice->batch.size, &v) < 0 ||
            batch_is_dense_from(&v, slice->base_offset) ||
            batch_iterator_init(&it, &v, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX) < 0)
                return last + 1;

        while ((r = batch_iterator_next(&it, &record)) > 0) {
                if ((uint64_t) record.offset <= last)
                        end = (uint64_t) record.offset + 1;
                if ((uint64_t) record.offset >= offset)
                        next = MIN(next, (uint64_t) record.offset);
        }
        if (r < 0)
                return last + 1;

        *ret_next = next;
        return end;
}

/* Finishes the offsets in a range that have not been leased yet, because they have no message to deliver. */
static void
expire_ready(struct shard *s, struct group *g, uint64_t first, uint64_t last, bool is_skipped) {
        if (group_moves_ahead(g) && group_count_ready(g, first, last) > 0)
                group_write_expire_ready(
                        coordinator_write(s->coordinator), g, first, last, is_skipped);
}

/* A member acknowledges the gaps between the messages that it is sent, but only together with a message. So
 * the gap at the end of the run is finished here. So is the gap at the group's next offset, which would
 * otherwise be leased one window at a time. */
static void finish_gaps(struct shard *s, const struct lease *l, const struct fetch_item *item) {
        struct group *g = l->member->group;
        size_t n;
        const struct log_read_slice *slices = log_read_slices(item->read, &n);

        while (n > 0) {
                const struct log_read_slice *slice = slices + --n;
                uint64_t first, last, end, next;

                if (is_withheld(item, slice) || !slice_run(item, slice, &first, &last))
                        continue;

                end = find_gaps(
                        slice, last, group_moves_ahead(g) ? last + 1 : g->next_offset, &next);
                if (end <= last)
                        member_withhold(s, l, item, MAX(first, end), last, /* due_ms= */ 0);
                if (group_moves_ahead(g) && next > last + 1)
                        expire_ready(s, g, last + 1, next - 1, /* is_skipped= */ false);
                else if (!group_moves_ahead(g) && g->next_offset >= slice->base_offset &&
                         next > g->next_offset)
                        group_write_pass(coordinator_write(s->coordinator),
                                         g,
                                         g->next_offset,
                                         next - 1,
                                         /* due_ms= */ 0);
                if (end > first)
                        return;
        }
}

size_t fetch_member_on_read(struct fetch *f, struct fetch_item *item, uint64_t next_offset) {
        const struct log_read_slice *slices;
        size_t n_slices, n_sent = 0;
        struct shard *s;
        struct lease *l = member_lease(f, item, &s);

        if (!l)
                return 0;

        item->last = MIN(item->last, next_offset - 1);
        note_sent(f, l, item->last);
        slices = log_read_slices(item->read, &n_slices);
        for (size_t i = 0; i < n_slices; i++) {
                struct group *g = l->member->group;
                const uint64_t end = slice_last(slices + i);
                uint64_t first, last;
                int64_t due_ms;

                item->looks_ahead = is_withheld(item, slices + i);
                if (!item->looks_ahead) {
                        if (!slice_run(item, slices + i, &first, &last))
                                break; /* it is still to be given to somebody */
                        n_sent++;
                        continue;
                }
                /* Whoever sent it may have said any time. */
                due_ms = slices[i].is_hidden || is_mirrored_gap(g, slices + i) ? GROUP_DUE_SKIP
                         : has_expired(item, slices + i)
                                 ? 0
                                 : MIN(slices[i].not_before_ms, (int64_t) OFFSET_MAX);
                if (slice_run(item, slices + i, &first, &last))
                        member_withhold(s, l, item, first, last, due_ms);
                if (due_ms == 0 || due_ms == GROUP_DUE_SKIP)
                        expire_ready(s, g, slices[i].base_offset, end, due_ms == GROUP_DUE_SKIP);
                if (end >= g->next_offset)
                        group_write_pass(coordinator_write(s->coordinator),
                                         g,
                                         slices[i].base_offset,
                                         end,
                                         due_ms);
        }
        finish_gaps(s, l, item);
        return n_sent;
}

/* Of its run, the first lease from @offset on that is as it was when that was read; NULL: none. Others may
 * have what lies before it. */
static struct lease *
item_lease(const struct fetch *f, const struct fetch_item *item, uint64_t offset) {
        const struct group *g;
        struct map_node *n;
        struct lease *l;
        struct shard *s;

        if (broker_route(f->broker, item->partition_id, &s) != DRMQ_ERROR_NONE)
                return NULL;
        g = groups_find_id(&s->state->groups, item->group_id);
        if (!g || g->n_resets != item->n_resets)
                return NULL;
        l = group_lease(g, offset);
        for (n = l ? &l->by_offset : map_find_ge(&g->leases, &offset); n; n = map_next(n)) {
                l = CONTAINER_OF(n, struct lease, by_offset);
                if (l->first > item->last)
                        return NULL;
                if (l->delivery == item->delivery && l->member->id == f->member &&
                    fetch_serves(f, l->member))
                        return l;
        }
        return NULL;
}

void fetch_member_send_again(struct fetch *f) {
        for (size_t i = 0; i < f->n_items; i++) {
                const struct fetch_item *item = f->items + i;
                struct lease *l = item->read ? item_lease(f, item, item->offset) : NULL;

                for (; l; l = item_lease(f, item, l->last + 1))
                        lease_send_again(l, item->offset);
        }
}

void fetch_member_drop_ended(struct fetch *f) {
        for (size_t i = 0; i < f->n_items; i++) {
                struct fetch_item *item = f->items + i;
                const struct log_read_slice *slices;
                size_t n;

                if (!item->read || item_lease(f, item, item->offset))
                        continue;
                slices = log_read_slices(item->read, &n);
                for (size_t k = 0; k < n; k++)
                        f->n_slices -= fetch_is_sent(item, slices + k);
                f->n_bytes -= log_read_bytes(item->read);
                item->read = log_read_free(item->read);
        }
}

/* Ends the run where jobs that were made due early begin or end. The time of their batch does not count. */
static void item_heed_early(struct fetch_item *item, const struct group *g) {
        struct offsets *early = jobs_marks(g, MARK_EARLY);

        if (early && offsets_has(early, item->offset)) {
                item->last = MIN(item->last, offsets_next_gap(early, item->offset) - 1);
                item->time_ms = INT64_MAX;
        } else if (early)
                item->last = MIN(item->last, offsets_next(early, item->offset) - 1);
}

/* Reading the clocks is a tenth of the cost of a short run, so the runs of one event share their times. */
static void item_set_times(const struct fetch *f, struct fetch_item *item, struct shard *s) {
        const bool follows = item > f->items && !f->has_waited && item[-1].read &&
                             item[-1].partition_id == item->partition_id &&
                             item[-1].time_ms != INT64_MAX;

        item->time_ms = follows ? item[-1].time_ms : coordinator_now_ms(s);
        item->wall_ms = follows ? item[-1].wall_ms : shard_expiry_ms(s);
}

size_t fetch_member_n_short_runs(struct broker *b, const struct group_want *want, uint64_t member) {
        const struct member *m;
        const struct group *g;
        struct shard *s;

        if (broker_route(b, le64_get(want->partition_id), &s) != DRMQ_ERROR_NONE)
                return 0;
        g = groups_find_id(&s->state->groups, le64_get(want->group_id));
        m = g && group_moves_ahead(g) ? group_find_member(g, member) : NULL;
        return m ? (size_t) m->n_leased : 0;
}

/* A fair group keeps leasing low offsets, so the leases of a level are sent in the order of their turns instead.
 * That also decides which ones a receive returns as surplus. */
static struct map_node *
next_unsent(const struct fetch *f, const struct fetch_item *item, const struct member *m) {
        struct map_node *first = map_first(&m->unsent);
        const unsigned level = first ? CONTAINER_OF(first, struct lease, in_unsent)->level : 0;
        const struct lease *previous;

        if (!first || !m->group->limits.is_fair)
                return first;
        previous = item > f->items && item[-1].read && item[-1].partition_id == item->partition_id
                           ? group_lease(m->group, item[-1].offset)
                           : NULL;
        if (previous && (previous->member != m || previous->level != level))
                previous = NULL;
        /* The list is circular, and @first is in it. */
        for (const struct list *i = previous ? &previous->of_member : &m->leases;; i = i->next) {
                struct lease *l = i == &m->leases ? NULL : CONTAINER_OF(i, struct lease, of_member);

                if (l && l->is_unsent && l->level == level)
                        return &l->in_unsent;
        }
}

bool fetch_member_item_check(struct fetch *f,
                             struct fetch_item *item,
                             struct shard **ret_shard,
                             uint64_t *ret_limit) {
        const struct group *g;
        struct map_node *n;
        struct member *m;

        item->error = broker_route(f->broker, item->partition_id, ret_shard);
        if (item->error == DRMQ_ERROR_NONE)
                item->error = broker_refusal(f->broker, *ret_shard);
        if (item->error != DRMQ_ERROR_NONE)
                return false;

        g = groups_find_id(&(*ret_shard)->state->groups, item->group_id);
        m = g ? group_find_member(g, f->member) : NULL;
        if (!g || (!f->is_receive && (!m || !member_is_at(m, fetch_conn(f)) || m->window == 0))) {
                item->error = g ? DRMQ_ERROR_UNKNOWN_MEMBER : DRMQ_ERROR_UNKNOWN_GROUP;
                return false;
        }
        item->why_paused = group_why_paused(g);
        item->has_removed = g->unreported.n > 0 &&
                            (f->is_receive ? g->unreported.is_missed : !f->is_superseded);
        if (f->is_superseded || !m)
                return false;
        while ((n = next_unsent(f, item, m))) {
                struct lease *l = CONTAINER_OF(n, struct lease, in_unsent);

                if (!lease_next_run(l, &item->offset, &item->last)) {
                        lease_sent(l, l->last);
                        continue;
                }
                if (f->is_receive) {
                        item->last = fetch_receive_run_last(l, UINT64_MAX);
                        item->has_crashed = fetch_receive_has_crashed(l);
                        item->n_snoozes = snoozes_of(g, l->first);
                        item->is_limited = group_has_concurrency(g);
                }
                item->is_fair = g->limits.is_fair;
                item->n_resets = g->n_resets;
                item->delivery = l->delivery;
                item->n_failures = l->n_failures;
                item->awaits_start = lease_awaits_start(l);
                item->is_last_attempt = (uint64_t) l->n_failures + 1 >= g->settings.tries;
                item_set_times(f, item, *ret_shard);
                item_heed_early(item, g);
                item->skips_empty = (*ret_shard)->state->policies.is_enabled ||
                                    g->partition->mirror_gate != GATE_NONE;
                *ret_limit =
                        item->looks_ahead ? partition_stable_offset(g->partition) : item->last + 1;
                return true;
        }
        return false;
}

size_t fetch_member_fill_deliveries(const struct fetch *f,
                                    Drmq__Proto__GroupDelivery *deliveries,
                                    Drmq__Proto__GroupDelivery **pointers) {
        size_t n = 0;

        for (size_t i = 0; i < f->n_items; i++) {
                const struct fetch_item *item = f->items + i;
                const struct log_read_slice *slices;
                size_t n_slices, n_before = n;

                if (!item->read)
                        continue;
                slices = log_read_slices(item->read, &n_slices);
                for (size_t k = 0; k < n_slices; k++) {
                        Drmq__Proto__GroupDelivery *d = deliveries + n;
                        uint64_t first, last;

                        if (is_withheld(item, slices + k) ||
                            !slice_run(item, slices + k, &first, &last))
                                continue;
                        if (n > n_before && d[-1].last_offset + 1 == first) {
                                d[-1].last_offset = last;
                                continue;
                        }
                        drmq__proto__group_delivery__init(d);
                        d->partition_id = item->partition_id;
                        d->group_id = item->group_id;
                        d->n_resets = item->n_resets;
                        d->first_offset = first;
                        d->last_offset = last;
                        d->delivery = item->delivery;
                        d->n_failures = item->n_failures;
                        d->is_fair = item->is_fair;
                        d->awaits_start = item->awaits_start;
                        d->is_last_attempt = item->is_last_attempt;
                        d->has_crashed = item->has_crashed;
                        d->n_snoozes = item->n_snoozes;
                        d->is_limited = item->is_limited;
                        pointers[n++] = d;
                }
        }
        return n;
}

/* Takes the group's report of removed messages, unless another fetch has taken it in the meantime. */
static struct group_removed item_take_removed(const struct fetch *f,
                                              const struct fetch_item *item) {
        struct group_removed removed = {};
        struct group *g;
        struct shard *s;

        if (!item->has_removed ||
            broker_route(f->broker, item->partition_id, &s) != DRMQ_ERROR_NONE)
                return removed;
        g = groups_find_id(&s->state->groups, item->group_id);
        if (g) {
                removed = g->unreported;
                g->unreported.n = 0;
        }
        return removed;
}

size_t fetch_member_fill_partitions(const struct fetch *f,
                                    Drmq__Proto__GroupFetchPartition *partitions,
                                    Drmq__Proto__GroupFetchPartition **pointers,
                                    Drmq__Proto__Error *errors) {
        size_t n = 0;

        for (size_t i = 0; i < f->n_items; i++) {
                const struct fetch_item *item = f->items + i;
                const bool is_paused = item->why_paused && item->why_paused[0];
                const struct group_removed removed = item_take_removed(f, item);

                if (item->error == DRMQ_ERROR_NONE && !is_paused && removed.n == 0)
                        continue;
                if (n == 0 || partitions[n - 1].partition_id != item->partition_id) {
                        drmq__proto__group_fetch_partition__init(partitions + n);
                        partitions[n].partition_id = item->partition_id;
                        pointers[n] = partitions + n;
                        n++;
                }
                if (removed.n > 0) {
                        partitions[n - 1].n_removed = removed.n;
                        partitions[n - 1].is_missed = removed.is_missed;
                        partitions[n - 1].first_removed_offset = removed.first;
                        partitions[n - 1].last_removed_offset = removed.last;
                }
                if (is_paused)
                        partitions[n - 1].why_paused = (char *) item->why_paused;
                if (item->error == DRMQ_ERROR_NONE || partitions[n - 1].error)
                        continue;
                fetch_error_init(errors + n - 1, f, item);
                error_set_leader(errors + n - 1, f->request, item->partition_id);
                partitions[n - 1].error = errors + n - 1;
                metrics_count_error(&f->broker->metrics, item->error);
        }
        return n;
}

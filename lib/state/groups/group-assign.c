/* SPDX-License-Identifier: Apache-2.0 */
/* Lease assignment: decides which member of a group gets which offsets, after each applied entry. The
 * invariants are those of group.h. */
#include "state/groups/group-internal.h"

#include "base/bug.h"
#include "state/groups/leases/attempts.h"
#include "state/groups/dispatch/retry-order.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/jobs/jobs-moved.h"
#include "state/state.h"
#include "state/groups/jobs/replacements.h"

/* Limits for one entry, which keep applying it quick: pairs of a delayed batch and a group, and the due runs of each
 * touched group. The lower numbers apply after GROUP_OP_FAIR, when ticks do the rest (I4 of retry-order.h). */
#define RELEASES_MAX (UINT64_C(1) << 17)
#define FAIR_RELEASES_MAX UINT64_C(2048)
#define FAIR_RUNS_MAX UINT64_C(64)
/* A key may take one turn in advance for each multiple of this by which a member's window exceeds it. */
#define WINDOW_PER_ADVANCE 16u

/* A group that was created or reset below a dead range is done with that range when it gets there. */
static int group_skip_dead(struct group *g) {
        const uint64_t first = g->next_offset;

        g->next_offset = partition_next_live(g->partition, first);
        return g->next_offset > first ? group_finish(g, first, g->next_offset - 1) : 0;
}

/* Returns the first offset from the group's next one on that is cancelled or has moved, or UINT64_MAX. */
static uint64_t group_next_cancelled(const struct group *g) {
        return g->groups->jobs.n_marks > 0 ? jobs_next_skipped(g, g->next_offset) : UINT64_MAX;
}

/* Returns the first offset from @offset on that lies within an open transaction, or UINT64_MAX. A group must not move
 * past a delayed message there, because it would lease the message when it is due, even without a commit. */
static uint64_t next_undecided(struct partition *p, uint64_t offset) {
        LIST_FOREACH(&p->transactions.open, x, struct open_range, of_partition)
                if (offset < x->end)
                        return MAX(offset, x->first);
        return UINT64_MAX;
}

/* Moves the group past the offsets that it must not lease now: dead, cancelled and pending ones. */
static int group_skip(struct group *g, struct offsets *pending) {
        for (;;) {
                const int r = group_skip_dead(g);
                const uint64_t first = g->next_offset, cancelled = group_next_cancelled(g);

                if (r >= 0 && cancelled == first) {
                        g->next_offset = jobs_skipped_end(g, first);
                        if (group_finish(g, first, g->next_offset - 1) < 0)
                                return -ENOMEM;
                        continue;
                }
                if (r < 0 || !pending || !offsets_has(pending, first))
                        return r;
                g->next_offset = MIN(offsets_next_gap(pending, first), cancelled);
                g->next_offset = MIN(g->next_offset, next_undecided(g->partition, first));
                if (g->next_offset == first)
                        return 0;
        }
}

/* Returns the end of the offsets from the next one on that are stable, live, and neither cancelled nor pending. */
static uint64_t group_new_end(const struct group *g, struct offsets *pending) {
        const struct offset_range *dead = partition_dead_from(g->partition, g->next_offset);
        uint64_t end = MIN(partition_stable_offset(g->partition), group_next_cancelled(g));

        if (dead)
                end = MIN(end, dead->first);
        return pending ? MIN(end, offsets_next(pending, g->next_offset)) : end;
}

/* Makes all new messages ready, for a group that does not lease them in the order of their offsets. */
int group_take_new(struct group *g, struct offsets *pending) {
        for (;;) {
                const int r = group_skip(g, pending);
                const uint64_t first = g->next_offset, end = group_new_end(g, pending);

                if (r < 0 || first >= end)
                        return r;
                g->next_offset = end;
                if (group_add_ready(g, first, end - 1) < 0)
                        return -ENOMEM;
        }
}

/* The offsets that are leased next. They are all in one waiting run, all ready, or all new. */
struct pick {
        uint64_t first, last;
        uint64_t n_held;         /* a waiting run may include offsets that are done */
        struct waiting *waiting; /* NULL if they are ready or new */
        bool is_retry;
        bool overtakes; /* a retry, while new messages of its level wait */
};

static bool pick_run(uint64_t first, uint64_t last, uint64_t room, struct pick *ret) {
        const uint64_t n = MIN(room, last - first + 1);

        *ret = (struct pick){ .first = first, .last = first + n - 1, .n_held = n };
        return true;
}

static bool pick_waiting(struct group *g, struct waiting *w, uint64_t room, struct pick *ret) {
        *ret = (struct pick){
                .first = w->first, .last = w->last, .n_held = MIN(room, w->n_held), .waiting = w
        };
        if (room < w->n_held)
                ret->last = offsets_nth_gap(&g->done, w->first, room);
        return true;
}

static bool pick_by_key(struct group *g, unsigned level, uint64_t room, struct pick *ret) {
        uint64_t first, last, end;
        struct waiting *w;

        if (!group_keys_next_run(g, level, &first, &last))
                return false;
        w = group_waiting(g, first);
        end = w ? w->last + 1 : offsets_next_gap(&g->ready[level], first);
        (void) pick_run(first, MIN(last, end - 1), room, ret);
        ret->waiting = w;
        return true;
}

static bool pick_by_offset(
        struct group *g, struct offsets *pending, unsigned level, uint64_t room, struct pick *ret) {
        struct waiting *w =
                group_waiting_from(g, WAITING_READY, /* due_ms= */ 0, level, /* offset= */ 0);
        const uint64_t first = offsets_next(&g->ready[level], g->first_offset);
        uint64_t end;

        if (BUG(LOWEST_FIRST) && level > 0 && g->ready[0].chunks.n_nodes > 0)
                return false;
        if (w && w->level == level && !waiting_is_retry(w) && w->first < first)
                return pick_waiting(g, w, room, ret);
        if (first != UINT64_MAX)
                return pick_run(first, offsets_next_gap(&g->ready[level], first) - 1, room, ret);

        end = level == 0 ? group_new_end(g, pending) : 0;
        return g->next_offset < end && pick_run(g->next_offset, end - 1, room, ret);
}

/* Decides between a retry and the other messages of its level, which are in @pick if there are any (retry-order.h). */
static void pick_fairly(
        struct group *g, struct waiting *retry, bool has_others, uint64_t room, struct pick *pick) {
        const uint32_t lead = g->retry_lead[retry->level];

        if (has_others && pick->waiting)
                return;
        if (has_others && lead >= RETRY_LEAD_MAX) {
                (void) pick_run(pick->first, pick->last, lead - RETRY_LEAD_MAX + 1, pick);
                return;
        }
        /* A large window is filled with two long runs, not with many short ones. */
        if (has_others)
                room = MIN(room, MAX(room / 2, (uint64_t) (RETRY_LEAD_MAX - lead)));
        (void) pick_waiting(g, retry, g->keys ? 1 : room, pick);
        if (g->keys)
                pick->first = pick->last = offsets_next_gap(&g->done, retry->first);
        pick->is_retry = true;
        pick->overtakes = has_others;
}

/* Picks at most @room messages, in the order of I4. Returns false if there are none. A retry may be blocked by its key. */
static bool group_pick(struct group *g, struct offsets *pending, uint64_t room, struct pick *ret) {
        if (group_keys_have_unread_leases(g))
                return false;

        for (unsigned level = g->partition->priorities ? PRIORITY_LEVELS : 1; level-- > 0;) {
                struct waiting *retry = group_keys_are_fair(g) ? NULL : group_first_retry(g, level);
                const bool has_others = g->keys ? pick_by_key(g, level, room, ret)
                                                : pick_by_offset(g, pending, level, room, ret);

                if (retry)
                        pick_fairly(g, retry, has_others, room, ret);
                if (retry || has_others)
                        return true;
        }
        return false;
}

/* Like group_pick(), but leaves blocked retries to their keys (I2 of retry-order.h). */
static bool
group_pick_leasable(struct group *g, struct offsets *pending, uint64_t room, struct pick *ret) {
        while (group_pick(g, pending, room, ret)) {
                if (!ret->is_retry || group_keys_have_place(g, ret->first))
                        return true;
                waiting_unlink(g, ret->waiting);
                waiting_make_ready(g, ret->waiting, /* due_ms= */ 0);
        }
        return false;
}

/* I3 of retry-order.h */
static void group_count_turn(struct group *g, const struct pick *pick) {
        uint32_t *lead = g->retry_lead + priority_of(g->partition, pick->last);

        if (pick->overtakes)
                *lead += (uint32_t) pick->n_held;
        else if (!pick->waiting)
                *lead -= (uint32_t) MIN((uint64_t) *lead, pick->n_held);
}

bool group_has_job(struct group *g) {
        struct offsets *pending = delays_pending(&g->groups->delays, g->partition->id);
        const uint64_t next = pending ? offsets_next_gap(pending, g->next_offset) : g->next_offset;
        struct pick pick;

        return group_is_served(g) &&
               (group_pick(g, pending, 1, &pick) || next < partition_stable_offset(g->partition));
}

/* Takes the picked offsets out of their place, for the caller to lease or finish them. */
static int group_take(struct group *g, struct offsets *pending, const struct pick *pick) {
        if (pick->waiting)
                return waiting_cut(g, pick->waiting, pick->first, pick->last);
        if (pick->first < g->next_offset)
                return group_remove_ready(g, pick->first, pick->last);
        g->next_offset = pick->last + 1;
        return group_skip(g, pending);
}

/* I4 of queues.h. @w may be NULL. */
static bool is_exhausted(const struct group *g, const struct waiting *w) {
        return w && g->queue.is_exact && waiting_n_failures(w) >= g->settings.tries;
}

static void group_dead_letter(struct group *g, struct waiting *w) {
        waiting_unlink(g, w);
        w->state = WAITING_DYING;
        w->n_failures = waiting_n_failures(w);
        w->is_declined = false;
        w->due_ms = 0;
        waiting_link(g, w);
        group_keys_on_returned(g, w);
}

/* The caller reports the lease to group-keys.c. */
static int member_lease(struct member *m, struct offsets *pending, const struct pick *pick) {
        const struct waiting *w = pick->waiting;
        struct group *g = m->group;

        if (lease_new(m,
                      pick->first,
                      pick->last,
                      pick->n_held,
                      w ? w->n_deliveries + 1 : 1,
                      w ? waiting_n_failures(w) : 0,
                      NULL) < 0)
                return -ENOMEM;
        g->n_redelivered += w ? pick->n_held : 0;
        m->n_leased += pick->n_held;
        g->n_leased += pick->n_held;
        return group_take(g, pending, pick);
}

/* I6 of queues.h */
static bool member_takes_sequences(const struct member *m) {
        const struct group *g = m->group;

        return g->keys && g->queue.is_fifo && g->queue.is_exact &&
               strncmp(m->name, QUEUE_MEMBER_PREFIX, strlen(QUEUE_MEMBER_PREFIX)) == 0;
}

/* Leases up to @room messages, key by key. A sequence takes one turn. */
static int member_lease_sequences(struct member *m, uint64_t room) {
        struct group *g = m->group;
        struct pick pick;

        while (room > 0 && group_pick_leasable(g, /* pending= */ NULL, 1, &pick)) {
                uint64_t offset = pick.first;

                if (!is_exhausted(g, pick.waiting))
                        group_count_turn(g, &pick);
                do {
                        (void) pick_run(offset, offset, 1, &pick);
                        pick.waiting = group_waiting(g, offset);
                        if (is_exhausted(g, pick.waiting))
                                return 0;
                        if (member_lease(m, /* pending= */ NULL, &pick) < 0)
                                return -ENOMEM;
                        group_keys_on_taken(g, offset);
                } while (--room > 0 && group_keys_next_of_key(g, offset, &offset));
        }
        return 0;
}

/* Leases the message whose turn it is, in one run with those after it that the turns allow. */
static int member_lease_turns(struct member *m, uint64_t room, struct pick *pick) {
        const unsigned n_advance = MAX(m->window / WINDOW_PER_ADVANCE, 1u) - 1;
        struct group *g = m->group;
        const unsigned level = priority_of(g->partition, pick->first);
        int r = 0;

        group_keys_on_taken(g, pick->first);
        while (!pick->waiting && pick->n_held < room &&
               group_keys_allow(g, level, pick->last + 1, n_advance) &&
               (r = replacements_withhold(g, pick->last + 1, pick->last + 1)) == 0) {
                group_keys_on_taken(g, ++pick->last);
                pick->n_held++;
        }
        return r < 0 ? r : member_lease(m, /* pending= */ NULL, pick);
}

/* Gives a member what comes first, as far as it has room. Return: 1; 0 there is nothing; -ENOMEM. */
static int group_serve(struct groups *gs, struct group *g, struct member *m, uint64_t n_max) {
        const uint64_t room = MIN(m->window - m->n_leased, n_max);
        struct offsets *pending = delays_pending(&gs->delays, g->partition->id);
        struct pick pick;
        int r;

        r = g->partition->priorities ? group_take_new(g, pending) : group_skip(g, pending);
        if (r < 0)
                return r;
        for (;;) {
                if (!group_pick_leasable(g, pending, room, &pick))
                        return 0;
                r = replacements_withhold(g, pick.first, pick.last);
                if (r < 0)
                        return r;
                if (r > 0)
                        continue;
                if (!is_exhausted(g, pick.waiting))
                        break;
                group_dead_letter(g, pick.waiting);
        }

        if (member_takes_sequences(m))
                r = member_lease_sequences(m, room);
        else if (group_keys_are_fair(g))
                r = member_lease_turns(m, room, &pick);
        else {
                group_count_turn(g, &pick);
                r = member_lease(m, pending, &pick);
                if (r >= 0 && pick.is_retry)
                        group_keys_on_taken(g, pick.first);
                else if (r >= 0)
                        r = group_keys_on_leased(g, pick.first, pick.last);
        }
        if (r < 0)
                return r;

        list_remove(&m->in_turns);
        if (m->n_leased < m->window)
                list_append(&g->turns, &m->in_turns); /* behind the others (I2) */
        if (list_is_empty(&m->assigned))
                list_append(&gs->assigned, &m->assigned);
        return 1;
}

int group_next_rank(struct group *g) {
        struct offsets *pending = delays_pending(&g->groups->delays, g->partition->id);
        struct pick pick;
        int r;

        if (!group_is_served(g))
                return 0;
        r = g->partition->priorities ? group_take_new(g, pending) : group_skip(g, pending);
        if (r < 0 || !group_pick(g, pending, 1, &pick))
                return MIN(r, 0);
        return 1 + (int) priority_of(g->partition, pick.last);
}

int member_serve(struct member *m, uint64_t n_max) {
        struct pick pick;
        int r;

        if (BUG(RECEIVE_LOWEST) && m->group->groups->n_results > 0 && !m->group->keys &&
            m->group->partition->priorities &&
            pick_by_offset(m->group, /* pending= */ NULL, /* level= */ 0, 1, &pick) &&
            pick.first < m->group->next_offset)
                return member_lease(m, /* pending= */ NULL, &pick) ?: 1;
        m->window = (uint32_t) (m->n_leased + n_max);
        r = group_serve(m->group->groups, m->group, m, n_max);
        m->window = 0;
        list_remove(&m->in_turns);
        return r;
}

/* Leases up to @n_max messages to the member whose turn it is. Returns as group_serve(). */
static int group_serve_turn(struct groups *gs, struct group *g, uint64_t n_max) {
        struct member *m = list_first(&g->turns, struct member, in_turns);
        int r;

        assert(m);

        r = group_serve(gs, g, m, n_max);
        if (r == 0)
                list_append(&g->partition->hungry_groups, &g->hungry);
        return r;
}

static int group_assign(struct groups *gs, struct group *g, int64_t time_ms) {
        int r = 0;

        if (list_is_empty(&g->changed))
                list_append(&gs->changed, &g->changed);
        group_make_ready(g, time_ms, FAIR_RUNS_MAX);
        list_remove(&g->hungry);
        /* The leader admits messages even while no member has room for them. */
        if (g->limits.per_key > 0 || g->limits.is_fair)
                r = group_take_new(g, delays_pending(&gs->delays, g->partition->id));
        if (r >= 0)
                r = group_keys_update(g);
        if (r < 0 || group_limits_defer(g))
                return r;

        for (r = 1; r > 0 && group_is_served(g) && !list_is_empty(&g->turns);)
                r = group_serve_turn(gs, g, UINT64_MAX);
        return r;
}

int groups_update(struct groups *gs, int64_t time_ms) {
        struct member *gone;
        struct group *g;
        int r;

        while ((gone = list_first(&gs->vacant, struct member, vacant)))
                member_free(gone);
        r = delays_release(gs, time_ms, gs->is_fair ? FAIR_RELEASES_MAX : RELEASES_MAX);
        while (r >= 0 && (g = list_pop(&gs->touched, struct group, touched)))
                r = group_assign(gs, g, time_ms);
        return r;
}

int groups_assign(struct groups *gs, int64_t time_ms) {
        const int r = groups_update(gs, time_ms);

        return r < 0 ? r : group_pools_serve(gs, time_ms, group_serve_turn);
}

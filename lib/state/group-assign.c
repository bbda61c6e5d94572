/* SPDX-License-Identifier: Apache-2.0 */
/* Lease assignment: decides which member of a group gets which offsets, after each applied entry. The
 * invariants are those of group.h. */
#include "state/group-internal.h"

#include "state/state.h"

/* A group that was created or reset below a dead range is done with that range when it gets there. */
static int group_skip_dead(struct group *g) {
        const uint64_t first = g->next_offset;

        g->next_offset = partition_next_live(g->partition, first);
        return g->next_offset > first ? group_finish(g, first, g->next_offset - 1) : 0;
}

/* Moves the group past the offsets that it must not lease now: dead ones, and pending ones. */
static int group_skip(struct group *g, struct offsets *pending) {
        for (;;) {
                const int r = group_skip_dead(g);

                if (r < 0 || !pending || !offsets_has(pending, g->next_offset))
                        return r;
                g->next_offset = offsets_next_gap(pending, g->next_offset);
        }
}

/* Gives a member what comes first, as far as it has room. Return: 1; 0 there is nothing; -ENOMEM. */
static int group_serve(struct groups *gs, struct group *g, struct member *m, uint64_t n_max) {
        const uint64_t room = MIN(m->window - m->n_leased, n_max);
        struct waiting *w = group_first_in_state(g, WAITING_READY);
        struct offsets *pending = delays_pending(&gs->delays, g->partition->id);
        const uint64_t due = offsets_next(&g->due, g->first_offset);
        uint64_t n, last;
        int r;

        r = group_skip(g, pending);
        if (r < 0)
                return r;

        if (due < (w ? w->first : UINT64_MAX)) {
                n = MIN(room, offsets_next_gap(&g->due, due) - due);
                r = lease_new(m, due, due + n - 1, n, /* delivery= */ 1, 0, NULL);
                if (r >= 0)
                        r = offsets_remove(&g->due, due, due + n - 1);
        } else if (w) {
                const uint64_t first = w->first;

                n = MIN(room, w->n_held);
                last = n == w->n_held ? w->last : offsets_nth_gap(&g->done, first, n);
                r = lease_new(m, first, last, n, w->n_deliveries + 1, w->n_failures, NULL);
                if (r >= 0)
                        r = waiting_cut(g, w, first, last);
                g->n_redelivered += n;
        } else if (g->next_offset < g->partition->next_offset) {
                const struct offset_range *dead = partition_dead_from(g->partition, g->next_offset);

                n = MIN(room, (dead ? dead->first : g->partition->next_offset) - g->next_offset);
                if (pending)
                        n = MIN(n, offsets_next(pending, g->next_offset) - g->next_offset);
                last = g->next_offset + n - 1;
                r = lease_new(m, g->next_offset, last, n, /* delivery= */ 1, 0, NULL);
                g->next_offset = last + 1;
                if (r >= 0)
                        r = group_skip(g, pending);
        } else
                return 0;
        if (r < 0)
                return r;

        m->n_leased += n;
        g->n_leased += n;
        list_remove(&m->in_turns);
        if (m->n_leased < m->window)
                list_append(&g->turns, &m->in_turns); /* behind the others (I2) */
        if (list_is_empty(&m->assigned))
                list_append(&gs->assigned, &m->assigned);
        return 1;
}

/* Leases up to @n_max messages to the member whose turn it is. Returns as group_serve(). */
static int group_serve_turn(struct groups *gs, struct group *g, uint64_t n_max) {
        const int r = group_serve(gs, g, list_first(&g->turns, struct member, in_turns), n_max);

        if (r == 0)
                list_append(&g->partition->hungry_groups, &g->hungry);
        return r;
}

int groups_assign(struct groups *gs, int64_t time_ms) {
        struct member *gone;
        struct group *g;
        int r;

        while ((gone = list_first(&gs->vacant, struct member, vacant)))
                member_free(gone);
        r = delays_release(gs, time_ms);
        if (r < 0)
                return r;
        while ((g = list_pop(&gs->touched, struct group, touched))) {
                group_make_ready(g, time_ms);
                list_remove(&g->hungry);
                if (group_limits_defer(g))
                        continue;
                for (r = 1; r > 0 && g->pause == GROUP_RUNS && !list_is_empty(&g->turns);)
                        r = group_serve_turn(gs, g, UINT64_MAX);
                if (r < 0)
                        return r;
        }
        return group_pools_serve(gs, time_ms, group_serve_turn);
}

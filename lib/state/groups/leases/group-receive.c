/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of group-receive.h. */
#include "state/groups/leases/group-receive.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "state/groups/dispatch/retry-order.h"
#include "state/groups/group-internal.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/timer-clock.h"
#include "state/operation.h"

/* An estimate looks at this many offsets of a set, so that its cost does not grow with the backlog. */
#define ESTIMATE_OFFSETS UINT64_C(65536)

static bool has_retry(struct group *g) {
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                if (group_first_retry(g, level))
                        return true;
        return false;
}

uint64_t group_n_leasable(struct group *g) {
        struct offsets *pending = delays_pending(&g->groups->delays, g->partition->id);
        uint64_t n = g->n_waiting[WAITING_READY], first, end;

        if (!group_is_served(g))
                return 0;
        if (g->keys)
                return group_keys_have_unread_leases(g)
                               ? 0
                               : group_keys_n_leasable(g) +
                                         (!group_keys_are_fair(g) && has_retry(g) ? n : 0);

        for (unsigned level = 0; level < PRIORITY_LEVELS; level++) {
                first = offsets_next(&g->ready[level], g->first_offset);
                if (first != UINT64_MAX)
                        n += offsets_count(&g->ready[level], first, first + ESTIMATE_OFFSETS);
        }
        first = pending ? offsets_next_gap(pending, g->next_offset) : g->next_offset;
        end = MIN(partition_stable_offset(g->partition), first + ESTIMATE_OFFSETS);
        if (first < end)
                n += end - first - (pending ? offsets_count(pending, first, end - 1) : 0);
        return n;
}

void group_write_receive(struct byte_writer *w, const struct group_receive *q) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_RECEIVE);
        byte_writer_string(w, q->group);
        byte_writer_le64(w, q->member);
        byte_writer_string(w, q->name);
        byte_writer_uleb(w, q->n_max);
        byte_writer_uleb(w, q->lease_ms);
        byte_writer_uleb(w, q->confirms_from);
        byte_writer_uleb(w, q->n_partitions);
        for (size_t i = 0; i < q->n_partitions; i++)
                byte_writer_uleb(w, q->partition_ids[i]);
}

/* One operation while it is applied. */
struct order {
        const struct operation *op;
        int64_t now_ms;
        uint64_t room;
        size_t n;
        struct group **groups;
};

static int64_t order_until_ms(const struct order *o, const struct group *g) {
        const uint32_t stored_ms = g->queue.lease_ms ?: group_rules_of(g)->lease_ms;

        return MIN(o->now_ms, (int64_t) OFFSET_MAX) +
               (int64_t) (o->op->duration_ms ?: stored_ms ?: GROUP_LEASE_MS_DEFAULT);
}

/* I1. Returns whether the holder has leases. */
static bool order_renew(const struct order *o) {
        bool has_leases = false;

        for (size_t i = 0; i < o->n; i++) {
                struct member *m = group_find_member(o->groups[i], receiver_holder(o->op->member));

                if (!m)
                        continue;
                has_leases = true;
                LIST_FOREACH(&m->leases, l, struct lease, of_member)
                        if (l->until_ms > 0)
                                l->until_ms = MAX(l->until_ms, order_until_ms(o, m->group));
        }
        return has_leases;
}

/* Leases up to @n_max messages of one group, as long as their rank is @rank. Returns 0 or -ENOMEM. */
static int order_take(struct order *o, struct group *g, int rank, uint64_t n_max) {
        struct member *m = group_find_member(g, o->op->member);
        int r = 1;

        if (!m) {
                if (member_new(g, o->op->member, &m) < 0)
                        return -ENOMEM;
                m->name = mem_strdup(o->op->name);
                if (!m->name)
                        return -ENOMEM;
        }
        m->confirms_from = (uint32_t) o->op->tries;
        n_max = MIN(n_max, group_limits_room(g, o->now_ms));
        if (BUG(RECEIVE_OVERRUN) && g->groups->n_results > 0 && group_rules_of(g)->rate == 0)
                n_max = MIN(n_max + 1, o->room);
        while (n_max > 0 && r > 0 && (r = group_next_rank(g)) >= rank) {
                const uint64_t n_before = m->n_leased;
                uint64_t n;

                r = member_serve(m, n_max);
                n = m->n_leased - n_before;
                group_limits_spend(g, n, o->now_ms);
                o->room -= n;
                n_max -= n;
        }
        return MIN(r, 0);
}

/* Finds the group of rank @top whose next key has the fewest running messages, or NULL. Returns 0 or -ENOMEM. */
static int order_least_loaded(const struct order *o, int top, struct group **ret) {
        uint64_t least = UINT64_MAX;

        *ret = NULL;
        for (size_t i = 0; i < o->n && least > 0; i++) {
                struct group *g = o->groups[(o->op->member % o->n + i) % o->n];
                const int rank = group_limits_room(g, o->now_ms) > 0 ? group_next_rank(g) : 0;
                const uint64_t load = group_keys_next_load(g, (unsigned) top - 1);

                if (rank < 0)
                        return rank;
                if (rank == top && load < least) {
                        least = load;
                        *ret = g;
                }
        }
        return 0;
}

/* A round for @n_top fair groups. Equal parts would give ever more workers to the partition of a slow key. */
static int order_round_by_load(struct order *o, int top, uint64_t n_top) {
        for (uint64_t before = UINT64_MAX; o->room > 0 && o->room < before;) {
                struct group *g;
                int r = order_least_loaded(o, top, &g);

                before = o->room;
                if (r >= 0 && g)
                        r = order_take(o, g, top, (o->room + n_top - 1) / n_top);
                if (r < 0)
                        return r;
        }
        return o->room > 0;
}

/* Divides the room among the groups that have the highest priority. Returns 1 if another round may lease more. */
static int order_round(struct order *o) {
        uint64_t n_top = 0, share;
        bool counts_running = true;
        int top = 1;

        for (size_t i = 0; i < o->n; i++) {
                const int rank = group_limits_room(o->groups[i], o->now_ms) > 0
                                         ? group_next_rank(o->groups[i])
                                         : 0;

                if (rank < 0)
                        return rank;
                n_top = rank > top ? 1 : n_top + (rank == top);
                top = MAX(top, rank);
                counts_running &= rank == 0 || group_keys_count_running(o->groups[i]);
        }
        if (n_top == 0)
                return 0;
        if (n_top > 1 && counts_running)
                return order_round_by_load(o, top, n_top);

        /* Receivers have random ids, so no partition is always the last. */
        share = (o->room + n_top - 1) / n_top;
        for (size_t i = 0; i < o->n && o->room > 0; i++) {
                struct group *g = o->groups[(o->op->member % o->n + i) % o->n];
                int r = group_next_rank(g);

                if (r >= top)
                        r = order_take(o, g, top, MIN(share, o->room));
                if (r < 0)
                        return r;
        }
        return o->room > 0;
}

/* Passes the member's leases to its holder, and removes it. Returns 0 or -ENOMEM. */
static int order_hold(const struct order *o, struct group *g) {
        struct member *m = group_find_member(g, o->op->member);
        struct lease *l;

        if (!m)
                return 0;
        while ((l = list_first(&m->leases, struct lease, of_member)))
                if (lease_hold(l, offsets_next_gap(&g->done, l->first), order_until_ms(o, g)) < 0)
                        return -ENOMEM;
        member_free(m);
        return 0;
}

int group_apply_receive(struct state *s, struct operation *op) {
        _cleanup_(mem_freep) struct group **groups = new (struct group *, op->n + 1);
        struct order o = {
                .op = op, .now_ms = timer_clock_ms(s), .room = op->window, .groups = groups
        };
        bool is_repeated;
        int r;

        if (op->window == 0 || op->window > RECEIVE_MESSAGES_MAX ||
            op->duration_ms > (uint64_t) GROUP_LEASE_MS_MAX ||
            op->member == receiver_holder(op->member))
                return -EBADMSG;
        if (!groups)
                return -ENOMEM;
        for (uint64_t i = 0; i < op->n; i++) {
                groups[o.n] = groups_find(&s->groups, byte_reader_uleb(&op->items), op->group);
                o.n += groups[o.n] != NULL;
        }

        for (size_t i = 0; i < o.n; i++) {
                if (group_limits_are_ahead(groups[i], o.now_ms))
                        group_limits_spend(groups[i], /* n= */ 0, o.now_ms);
                if (group_due_ms(groups[i]) <= o.now_ms)
                        group_touch(&s->groups, groups[i]); /* which makes its due retries ready */
        }
        /* An earlier operation of the entry, such as an acknowledgement, may have made room. */
        r = groups_update(&s->groups, o.now_ms);
        if (r < 0)
                return r;
        is_repeated = order_renew(&o);
        /* Each round fills the room, or exhausts a priority of a partition. */
        r = !is_repeated;
        for (size_t i = 0; r > 0 && i < o.n * PRIORITY_LEVELS; i++)
                r = order_round(&o);
        for (size_t i = 0; r >= 0 && i < o.n; i++)
                r = order_hold(&o, groups[i]);
        if (r < 0)
                return r;
        return is_repeated ? GROUP_ALREADY : o.room < op->window ? GROUP_DONE : GROUP_STALE;
}

void group_write_return(struct byte_writer *w,
                        uint64_t group_id,
                        uint64_t offset,
                        uint64_t member) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_RETURN);
        byte_writer_uleb(w, group_id);
        byte_writer_uleb(w, offset);
        byte_writer_le64(w, receiver_holder(member));
}

int group_apply_return(struct state *s, struct operation *op) {
        struct group *g = groups_find_id(&s->groups, op->group_id);
        struct lease *l = g ? group_lease(g, op->offset) : NULL;
        const struct group_settle q = { .outcome = OUTCOME_RECALL,
                                        .first = op->offset,
                                        .last = op->offset };

        if (!l || l->until_ms == 0 || l->member->id != op->member) /* I3 */
                return GROUP_STALE;
        group_touch(&s->groups, g);
        return lease_settle(l, &q, 1, timer_clock_ms(s)) < 0 ? -ENOMEM : GROUP_DONE;
}

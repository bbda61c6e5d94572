/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of group.h. */
#include "state/groups/group-internal.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "base/text/parse.h"
#include "state/groups/leases/attempts.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/leases/group-receive.h"
#include "state/groups/jobs/jobs-moved.h"
#include "state/groups/positions/position-metadata.h"
#include "state/groups/leases/snoozes.h"
#include "state/groups/leases/stalls.h"
#include "state/groups/positions/starts.h"
#include "state/operation.h"
#include "state/groups/timer-clock.h"
#include "state/groups/jobs/replacements.h"
#include "state/groups/settings/reserved.h"

struct name_key {
        uint64_t partition_id;
        const char *name;
};

struct due_key {
        int64_t due_ms;
        unsigned level;
        uint64_t offset;
};

static int name_compare(const void *key, const struct map_node *n) {
        const struct group *g = CONTAINER_OF(n, struct group, by_name);
        const struct name_key *k = key;
        int r = CMP(k->partition_id, g->partition->id);

        return r != 0 ? r : strcmp(k->name, g->name);
}

static int id_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct group, by_id)->id);
}

static int delaying_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct group, in_delaying)->id);
}

static int member_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct member, by_id)->id);
}

static int lease_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct lease, by_offset)->first);
}

static int unsent_compare(const void *key, const struct map_node *n) {
        const struct lease *a = key, *b = CONTAINER_OF(n, struct lease, in_unsent);

        return a->level != b->level ? CMP(b->level, a->level) : CMP(a->first, b->first);
}

static int waiting_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct waiting, by_offset)->first);
}

static int due_compare(const void *key, const struct map_node *n) {
        const struct waiting *w = CONTAINER_OF(n, struct waiting, in_state);
        const struct due_key *k = key;
        int r = CMP(k->due_ms, w->due_ms);

        if (r == 0 || w->state == WAITING_READY)
                r = CMP(w->level, k->level) ?: r;
        return r != 0 ? r : CMP(k->offset, w->first);
}

void groups_init(struct groups *gs) {
        assert(gs);

        *gs = (struct groups){ .next_id = 1, .due_ms = INT64_MAX };
        map_init(&gs->by_name, name_compare);
        map_init(&gs->by_id, id_compare);
        map_init(&gs->delaying, delaying_compare);
        list_init(&gs->touched);
        list_init(&gs->stalled);
        list_init(&gs->assigned);
        list_init(&gs->changed);
        list_init(&gs->dying);
        list_init(&gs->vacant);
        list_init(&gs->tripped);
        list_init(&gs->trimmed);
        list_init(&gs->timed);
        list_init(&gs->unread);
        delays_init(&gs->delays);
        jobs_init(&gs->jobs);
        job_ids_init(&gs->ids);
        run_history_init(&gs->history);
        group_pools_init(&gs->pools);
        failures_init(&gs->failures);
}

/* ---- Look-ups ---- */

struct group *groups_find(const struct groups *gs, uint64_t partition_id, const char *name) {
        struct name_key key = { .partition_id = partition_id, .name = name };
        struct map_node *n = map_find(&gs->by_name, &key);

        return n ? CONTAINER_OF(n, struct group, by_name) : NULL;
}

static struct group *group_if_of(struct map_node *n, const struct partition *p) {
        struct group *g = n ? CONTAINER_OF(n, struct group, by_name) : NULL;

        return g && g->partition == p ? g : NULL;
}

struct group *groups_first_of(const struct groups *gs, const struct partition *p) {
        struct name_key key = { .partition_id = p->id, .name = "" };

        return group_if_of(map_find_ge(&gs->by_name, &key), p);
}

struct group *group_next_of(const struct group *g) {
        return group_if_of(map_next(&g->by_name), g->partition);
}

struct group *groups_find_id(const struct groups *gs, uint64_t id) {
        struct map_node *n = map_find(&gs->by_id, &id);

        return n ? CONTAINER_OF(n, struct group, by_id) : NULL;
}

struct member *group_find_member(const struct group *g, uint64_t id) {
        struct map_node *n = map_find(&g->members, &id);

        return n ? CONTAINER_OF(n, struct member, by_id) : NULL;
}

struct lease *group_lease(const struct group *g, uint64_t offset) {
        struct map_node *n = map_find_le(&g->leases, &offset);
        struct lease *l = n ? CONTAINER_OF(n, struct lease, by_offset) : NULL;

        return l && offset <= l->last ? l : NULL;
}

struct waiting *group_waiting(const struct group *g, uint64_t offset) {
        struct map_node *n = map_find_le(&g->waiting, &offset);
        struct waiting *w = n ? CONTAINER_OF(n, struct waiting, by_offset) : NULL;

        return w && offset <= w->last ? w : NULL;
}

struct waiting *group_first_in_state(const struct group *g, enum waiting_state state) {
        struct map_node *n = map_first(&g->waiting_by_state[state]);

        return n ? CONTAINER_OF(n, struct waiting, in_state) : NULL;
}

struct waiting *group_waiting_from(const struct group *g,
                                   enum waiting_state state,
                                   int64_t due_ms,
                                   unsigned level,
                                   uint64_t offset) {
        const struct due_key key = { .due_ms = due_ms, .level = level, .offset = offset };
        struct map_node *n = map_find_ge(&g->waiting_by_state[state], &key);

        return n ? CONTAINER_OF(n, struct waiting, in_state) : NULL;
}

struct waiting *group_first_dying(const struct group *g) {
        return group_first_in_state(g, WAITING_DYING);
}

uint64_t group_next_dying(struct group *g, uint64_t offset) {
        const struct waiting *w = group_waiting(g, offset);
        const struct map_node *n;

        if (!w || w->state != WAITING_DYING)
                return UINT64_MAX;
        offset = offsets_next_gap(&g->done, offset + 1);
        if (offset <= w->last)
                return offset;
        n = map_next(&w->in_state);
        return n ? offsets_next_gap(&g->done, CONTAINER_OF(n, struct waiting, in_state)->first)
                 : UINT64_MAX;
}

bool group_is_served(const struct group *g) {
        return !group_is_paused(g) && !g->partition->steps;
}

const char *group_why_paused(const struct group *g) {
        switch (g->pause) {
        case GROUP_PAUSED:
                return "by a person";
        case GROUP_TRIPPED:
                return "by the breaker: more than half of its last messages were dead letters";
        case GROUP_RUNS:
        default:
                return group_why_stalled(g);
        }
}

int64_t group_due_ms(const struct group *g) {
        const struct waiting *w = group_first_in_state(g, WAITING_DELAYED);

        return w ? w->due_ms : INT64_MAX;
}

int64_t groups_due_ms(const struct groups *gs) {
        return MIN(MIN(gs->due_ms, gs->pools.due_ms), gs->delays.due_ms);
}

uint64_t groups_n_delayed(const struct groups *gs) {
        return gs->delays.n_pending + gs->n_deferred;
}

uint64_t group_n_held(struct group *g, uint64_t first, uint64_t last) {
        return last - first + 1 - offsets_count(&g->done, first, last);
}

bool group_holds(
        struct group *g, uint32_t n_resets, uint64_t first, uint64_t last, uint32_t delivery) {
        if (n_resets != g->n_resets || first < g->first_offset || last >= g->next_offset ||
            group_n_held(g, first, last) != last - first + 1)
                return false;

        while (first <= last) {
                const struct lease *l = group_lease(g, first);

                if (!l || l->delivery != delivery)
                        return false;
                first = l->last + 1;
        }
        return true;
}

/* ---- Members ---- */

void group_touch(struct groups *gs, struct group *g) {
        if (list_is_empty(&g->touched))
                list_append(&gs->touched, &g->touched);
}

/* I2: to be called when its window or what it has is another one. */
static void member_check_turn(struct member *m) {
        const uint64_t room = m->window > m->n_leased ? m->window - m->n_leased : 0;

        if (m->has_departed && m->n_leased == 0 && list_is_empty(&m->vacant))
                list_append(&m->group->groups->vacant, &m->vacant);
        if (room == 0)
                list_remove(&m->in_turns);
        else if (list_is_empty(&m->in_turns) && room >= MAX(m->window / 4, 1u))
                list_append(&m->group->turns, &m->in_turns);
}

void member_free(struct member *m) {
        assert(list_is_empty(&m->leases));

        list_remove(&m->in_turns);
        list_remove(&m->assigned);
        list_remove(&m->vacant);
        map_remove(&m->group->members, &m->by_id);
        m->group->groups->n_members--;
        mem_free(m->name);
        if (m->owner)
                *m->owner = NULL;
        mem_free(m);
}

int member_new(struct group *g, uint64_t id, struct member **ret) {
        struct member *m = new0(struct member, 1);

        if (!m)
                return -ENOMEM;

        m->group = g;
        m->id = id;
        list_init(&m->in_turns);
        list_init(&m->leases);
        map_init(&m->unsent, unsent_compare);
        list_init(&m->assigned);
        list_init(&m->vacant);
        (void) map_insert(&g->members, &id, &m->by_id, NULL); /* not there: looked before */
        g->groups->n_members++;
        *ret = m;
        return 0;
}

/* ---- Leases ---- */

static void lease_set_unsent(struct lease *l, bool is_unsent) {
        if (is_unsent == l->is_unsent)
                return;
        l->is_unsent = is_unsent;
        if (is_unsent)
                (void) map_insert(&l->member->unsent, l, &l->in_unsent, NULL); /* I1 */
        else
                map_remove(&l->member->unsent, &l->in_unsent);
}

static void lease_free(struct lease *l) {
        struct group *g = l->member->group;

        lease_set_unsent(l, false);
        list_remove(&l->of_member);
        list_remove(&l->by_deadline);
        map_remove(&g->leases, &l->by_offset);
        mem_free(l->progress);
        mem_free(l);
}

int lease_new(struct member *m,
              uint64_t first,
              uint64_t last,
              uint64_t n_held,
              uint32_t delivery,
              uint32_t n_failures,
              struct lease *like) {
        const struct waiting *w = delivery > 1 ? group_waiting(m->group, first) : NULL;
        struct lease *l = new0(struct lease, 1);

        if (!l)
                return -ENOMEM;

        m->group->used_ms = m->group->groups->entry_ms;
        l->member = m;
        l->first = l->next_offset = first;
        l->last = last;
        l->n_held = n_held;
        l->delivery = delivery;
        l->n_failures = n_failures;
        l->due_ms = like ? like->due_ms : w ? w->due_ms : 0;
        l->level = priority_of(m->group->partition, last);
        l->recalled_offset = UINT64_MAX;
        list_init(&l->by_deadline);
        list_append(like ? &like->of_member : &m->leases, &l->of_member);
        if (like) {
                l->deadline_usec = like->deadline_usec;
                l->begun_usec = like->begun_usec;
                l->is_inherited = like->is_inherited;
                l->is_recalling = like->is_recalling;
                l->recalled_offset = like->recalled_offset;
                l->next_offset = MAX(first, like->next_offset);
                if (!list_is_empty(&like->by_deadline))
                        list_append(&like->by_deadline, &l->by_deadline);
        }
        lease_set_unsent(l, l->next_offset <= last);
        (void) map_insert(&m->group->leases, &first, &l->by_offset, NULL); /* I1 */
        return like ? 0 : job_ids_on_leased(l);
}

bool lease_next_run(struct lease *l, uint64_t *ret_first, uint64_t *ret_last) {
        struct offsets *done = &l->member->group->done;
        uint64_t first = offsets_next_gap(done, MAX(l->next_offset, l->first));

        if (first > l->last || first >= l->recalled_offset)
                return false;
        *ret_first = first;
        *ret_last = MIN(MIN(l->last, l->recalled_offset - 1), offsets_next(done, first) - 1);
        return true;
}

void lease_sent(struct lease *l, uint64_t offset) {
        l->next_offset = MAX(l->next_offset, offset + 1);
        if (l->next_offset > l->last)
                lease_set_unsent(l, false);
}

void lease_recall(struct lease *l, uint64_t offset) {
        l->recalled_offset = MIN(l->recalled_offset, offset);
        l->is_recalling = true;
        lease_sent(l, l->last);
}

void lease_send_again(struct lease *l, uint64_t offset) {
        l->is_inherited = !BUG(FORGET_DELIVERY);
        l->next_offset = MIN(l->next_offset, MAX(l->first, offset));
        lease_set_unsent(l, true);
}

void lease_forget(struct lease *l) {
        l->recalled_offset = UINT64_MAX;
        l->is_recalling = false;
        l->deadline_usec = 0;
        list_remove(&l->by_deadline);
        lease_send_again(l, l->first);
}

/* Takes @first..@last out of it, which it has: what is left is one lease, two, or none. */
int lease_cut(struct lease *l, uint64_t first, uint64_t last) {
        struct group *g = l->member->group;
        uint64_t n_behind = last < l->last ? group_n_held(g, last + 1, l->last) : 0;
        uint64_t n_before = first > l->first ? group_n_held(g, l->first, first - 1) : 0;

        if (n_behind > 0 &&
            lease_new(l->member, last + 1, l->last, n_behind, l->delivery, l->n_failures, l) < 0)
                return -ENOMEM;
        if (n_before == 0) {
                lease_free(l);
                return 0;
        }
        l->last = first - 1;
        l->n_held = n_before;
        if (l->next_offset > l->last)
                lease_set_unsent(l, false);
        return 0;
}

/* ---- What waits ---- */

/* Updates the counts that limits.delayed and limits.failed apply to. @n wraps around to subtract. */
static void waiting_count(struct group *g, const struct waiting *w, uint64_t n) {
        struct groups *gs = g->groups;

        gs->n_declined += w->is_declined ? n : 0;
        if (waiting_is_snoozed(w)) {
                g->n_snoozed += n;
                gs->n_snoozed += n;
                g->n_snoozing += w->state == WAITING_DELAYED ? n : 0;
                gs->n_deferred += w->state == WAITING_DELAYED ? n : 0;
        } else if (w->is_declined && w->n_deliveries - waiting_n_failures(w) >= DECLINES_REPORTED)
                gs->n_unknown += n;
        if (w->n_failures > 0) {
                gs->n_failing -= g->n_failed > 0;
                g->n_failed += n;
                g->n_retrying += w->state == WAITING_DELAYED ? n : 0;
                gs->n_failed += waiting_is_snoozed(w) ? 0 : n;
                gs->n_failing += g->n_failed > 0;
        } else if (w->state == WAITING_DELAYED)
                gs->n_deferred += n;
}

void waiting_link(struct group *g, struct waiting *w) {
        const struct due_key key = { .due_ms = w->due_ms,
                                     .level = priority_of(g->partition, w->last),
                                     .offset = w->first };

        w->level = key.level;
        (void) map_insert(&g->waiting, &w->first, &w->by_offset, NULL); /* I1 */
        (void) map_insert(&g->waiting_by_state[w->state], &key, &w->in_state, NULL);
        g->n_waiting[w->state] += w->n_held;
        waiting_count(g, w, w->n_held);
        if (w->state == WAITING_DELAYED && g->waiting_by_state[WAITING_DELAYED].n_nodes == 1)
                (void) map_insert(&g->groups->delaying, &g->id, &g->in_delaying, NULL);
        if (w->state == WAITING_DELAYED)
                g->groups->due_ms = MIN(g->groups->due_ms, w->due_ms);
        if (w->state == WAITING_DYING && list_is_empty(&g->dying))
                list_append(&g->groups->dying, &g->dying);
}

void waiting_unlink(struct group *g, struct waiting *w) {
        map_remove(&g->waiting, &w->by_offset);
        map_remove(&g->waiting_by_state[w->state], &w->in_state);
        if (w->state == WAITING_DELAYED && g->waiting_by_state[WAITING_DELAYED].n_nodes == 0)
                map_remove(&g->groups->delaying, &g->in_delaying);
        g->n_waiting[w->state] -= w->n_held;
        waiting_count(g, w, -w->n_held);
        if (g->n_waiting[WAITING_DYING] == 0)
                list_remove(&g->dying);
}

static bool waiting_is_like(const struct waiting *a, const struct waiting *b) {
        return a->state == b->state && a->n_deliveries == b->n_deliveries &&
               a->n_failures == b->n_failures && a->due_ms == b->due_ms &&
               a->is_declined == b->is_declined && waiting_is_snoozed(a) == waiting_is_snoozed(b);
}

/* Neither was ever sent: each batch says when it is due. */
static bool waiting_is_deferred(const struct waiting *w) {
        return w->state == WAITING_DELAYED && w->n_deliveries == 0 && w->n_failures == 0;
}

static bool waiting_joins(const struct group *g, const struct waiting *a, const struct waiting *b) {
        return (waiting_is_like(a, b) || (g->waiting.n_nodes >= GROUP_WAITING_RUNS_MAX &&
                                          waiting_is_deferred(a) && waiting_is_deferred(b))) &&
               a->level == priority_of(g->partition, b->last); /* I4 */
}

/* Becomes one with its neighbours, where they are alike. Takes @w. */
static void waiting_insert(struct group *g, struct waiting *w) {
        struct waiting *before = w->first > 0 ? group_waiting(g, w->first - 1) : NULL;
        struct waiting *behind = group_waiting(g, w->last + 1);

        if (before && waiting_joins(g, before, w)) {
                waiting_unlink(g, before);
                w->due_ms = MIN(w->due_ms, before->due_ms);
                w->first = before->first;
                w->n_held += before->n_held;
                mem_free(before);
        }
        if (behind && waiting_joins(g, behind, w)) {
                waiting_unlink(g, behind);
                w->due_ms = MIN(w->due_ms, behind->due_ms);
                w->last = behind->last;
                w->n_held += behind->n_held;
                mem_free(behind);
        }
        waiting_link(g, w);
}

int waiting_add(struct group *g, const struct waiting *like) {
        struct waiting *w = mem_dup(like, sizeof(*like));

        if (!w)
                return -ENOMEM;
        waiting_insert(g, w);
        return 0;
}

/* Takes @first..@last out of it, which it has. */
int waiting_cut(struct group *g, struct waiting *w, uint64_t first, uint64_t last) {
        struct waiting behind = *w;

        behind.first = last + 1;
        behind.n_held = last < w->last ? group_n_held(g, last + 1, w->last) : 0;
        waiting_unlink(g, w);
        w->n_held = first > w->first ? group_n_held(g, w->first, first - 1) : 0;
        w->last = first - 1;
        if (w->n_held > 0)
                waiting_link(g, w);
        else
                mem_free(w);
        return behind.n_held > 0 ? waiting_add(g, &behind) : 0;
}

void group_restore_levels(struct group *g) {
        MAP_FOREACH(&g->leases, n) {
                struct lease *l = CONTAINER_OF(n, struct lease, by_offset);

                lease_set_unsent(l, false);
                l->level = priority_of(g->partition, l->last);
                lease_set_unsent(l, true);
        }
        MAP_FOREACH(&g->waiting, n) {
                struct waiting *w = CONTAINER_OF(n, struct waiting, by_offset);

                waiting_unlink(g, w);
                waiting_link(g, w);
        }
}

/* ---- A group's life ---- */

static void group_clear(struct group *g) {
        jobs_forget(g, MARK_EARLY);
        failures_drop(g, 0, UINT64_MAX);
        snoozes_drop(g, 0, UINT64_MAX);
        MAP_FOREACH(&g->leases, n) {
                struct lease *l = CONTAINER_OF(n, struct lease, by_offset);

                l->member->n_leased = 0;
                lease_free(l);
        }
        MAP_FOREACH(&g->waiting, n) {
                struct waiting *w = CONTAINER_OF(n, struct waiting, by_offset);

                waiting_unlink(g, w);
                mem_free(w);
        }
        offsets_done(&g->done);
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                offsets_done(&g->ready[level]);
        group_keys_free(g);
        g->n_leased = 0;
}

static void group_free(struct groups *gs, struct group *g) {
        jobs_forget(g, MARK_LATE);
        group_limits_detach(g);
        group_clear(g);
        MAP_FOREACH(&g->members, n)
                member_free(CONTAINER_OF(n, struct member, by_id));
        list_remove(&g->hungry);
        list_remove(&g->touched);
        list_remove(&g->changed);
        list_remove(&g->dying);
        list_remove(&g->tripped);
        list_remove(&g->trimmed);
        list_remove(&g->timed);
        list_remove(&g->stalled);
        map_remove(&gs->by_name, &g->by_name);
        map_remove(&gs->by_id, &g->by_id);
        mem_free(g->name);
        mem_free(g);
}

static void
group_init(struct group *g, struct groups *gs, struct partition *p, char *name, uint64_t id) {
        *g = (struct group){ .groups = gs, .partition = p, .name = name, .id = id };
        g->settings = (struct group_settings){
                .lease_ms = GROUP_LEASE_MS_DEFAULT,
                .tries = GROUP_TRIES_DEFAULT,
                .backoff_min_ms = GROUP_BACKOFF_MIN_MS_DEFAULT,
                .backoff_max_ms = GROUP_BACKOFF_MAX_MS_DEFAULT,
        };
        offsets_init(&g->done);
        for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                offsets_init(&g->ready[level]);
        list_init(&g->unread);
        snoozes_init(g);
        map_init(&g->leases, lease_compare);
        map_init(&g->waiting, waiting_compare);
        for (unsigned i = 0; i < _WAITING_STATE_MAX; i++)
                map_init(&g->waiting_by_state[i], due_compare);
        map_init(&g->members, member_compare);
        list_init(&g->turns);
        list_init(&g->hungry);
        list_init(&g->touched);
        list_init(&g->changed);
        list_init(&g->dying);
        list_init(&g->tripped);
        list_init(&g->trimmed);
        list_init(&g->deadlines);
        list_init(&g->timed);
        list_init(&g->stalled);
        g->used_ms = gs->entry_ms;
}

void group_init_unjoined(struct group *g,
                         struct groups *gs,
                         struct partition *p,
                         const char *name) {
        group_init(g, gs, p, (char *) name, /* id= */ 0);
        g->first_offset = g->next_offset = p->first_offset;
}

int group_new(
        struct groups *gs, struct partition *p, const char *name, uint64_t id, struct group **ret) {
        struct name_key key = { .partition_id = p->id, .name = name };
        struct group *g = new0(struct group, 1);

        if (!g)
                return -ENOMEM;
        g->name = mem_strdup(name);
        if (!g->name) {
                mem_free(g);
                return -ENOMEM;
        }

        group_init(g, gs, p, g->name, id);
        if (map_insert(&gs->by_name, &key, &g->by_name, NULL) < 0 ||
            map_insert(&gs->by_id, &id, &g->by_id, NULL) < 0) {
                if (map_find(&gs->by_name, &key) == &g->by_name)
                        map_remove(&gs->by_name, &g->by_name);
                mem_free(g->name);
                mem_free(g);
                return -EBADMSG;
        }
        group_limits_attach(g);
        *ret = g;
        return 0;
}

void groups_done(struct groups *gs) {
        assert(gs);

        MAP_FOREACH(&gs->by_id, n)
                group_free(gs, CONTAINER_OF(n, struct group, by_id));
        delays_done(&gs->delays);
        jobs_done(&gs->jobs);
        job_ids_done(&gs->ids);
        run_history_done(&gs->history);
        group_pools_done(&gs->pools);
        failures_clear(&gs->failures);
        gs->results = mem_free(gs->results);
        gs->n_allocated = gs->n_results = 0;
}

/* What is done at the front is forgotten (I1): also by the run that it was a part of. */
static void group_advance(struct group *g) {
        const uint64_t first_offset =
                MIN(offsets_next_gap(&g->done, g->first_offset), g->next_offset);
        struct map_node *n;

        if (first_offset <= g->first_offset)
                return;
        g->first_offset = first_offset;
        offsets_drop(&g->done, first_offset);

        n = map_first(&g->leases);
        if (n && CONTAINER_OF(n, struct lease, by_offset)->first < first_offset) {
                struct lease *l = CONTAINER_OF(n, struct lease, by_offset);
                const bool is_unsent = l->is_unsent;

                lease_set_unsent(l, false);
                map_remove(&g->leases, n);
                l->first = first_offset;
                (void) map_insert(&g->leases, &first_offset, n, NULL); /* it is the first still */
                lease_set_unsent(l, is_unsent);
        }
        n = map_first(&g->waiting);
        if (n && CONTAINER_OF(n, struct waiting, by_offset)->first < first_offset) {
                struct waiting *w = CONTAINER_OF(n, struct waiting, by_offset);

                waiting_unlink(g, w);
                w->first = first_offset;
                waiting_link(g, w);
        }
}

int group_finish(struct group *g, uint64_t first, uint64_t last) {
        failures_drop(g, first, last);
        snoozes_drop(g, first, last);
        if (offsets_add(&g->done, first, last) < 0)
                return -ENOMEM;
        group_keys_on_finished(g, first, last);
        steps_on_jobs(CONTAINER_OF(g->groups, struct state, groups), g->partition, first, last + 1);
        if (first <= g->first_offset)
                group_advance(g);
        return 0;
}

/* ---- What has become of messages ---- */

uint64_t group_backoff_ms(const struct group *g, uint64_t offset, uint32_t n_failures) {
        uint64_t ms = g->settings.backoff_min_ms;
        uint64_t h = (offset + 1) * UINT64_C(0x9e3779b97f4a7c15) ^ g->id ^ n_failures;

        if (g->queue.lease_ms > 0)
                return g->queue.lease_ms; /* I2 of queues.h */
        for (uint32_t i = 1; i < n_failures && ms < g->settings.backoff_max_ms; i++)
                ms *= 2;
        ms = MIN(ms, (uint64_t) g->settings.backoff_max_ms);
        h = (h ^ h >> 31) * UINT64_C(0xbf58476d1ce4e5b9);
        return ms - ms / 4 * (h >> 32 & 0xff) / 256; /* up to a quarter less */
}

/* How many messages came to an end, and how many of them badly. */
static void group_count_recent(struct group *g, uint64_t n, bool is_dead) {
        n = MIN(n, (uint64_t) GROUP_BREAKER_MESSAGES);
        g->n_recent += (unsigned) n;
        g->n_recent_dead += is_dead ? (unsigned) n : 0;
        if (g->n_recent_dead > GROUP_BREAKER_MESSAGES / 2 && g->pause == GROUP_RUNS &&
            group_has_breaker(g)) {
                g->pause = GROUP_TRIPPED;
                list_append(&g->groups->tripped, &g->tripped);
        }
        while (g->n_recent >= GROUP_BREAKER_MESSAGES) {
                g->n_recent /= 2;
                g->n_recent_dead /= 2;
        }
}

/* What becomes of a run that is given back. */
static void fate_of(const struct group *g,
                    const struct lease *l,
                    const struct group_settle *q,
                    int64_t time_ms,
                    struct waiting *ret) {
        *ret = (struct waiting){
                .state = WAITING_READY,
                .first = q->first,
                .last = q->last,
                .n_deliveries = l->delivery,
                .n_failures = l->n_failures,
        };
        switch (q->outcome == OUTCOME_REJECT && g->queue.tries == QUEUE_TRIES_UNLIMITED
                        ? OUTCOME_NACK /* I3 of queues.h */
                        : q->outcome) {
        case OUTCOME_RECALL:
                ret->n_deliveries--; /* nobody has seen the token */
                break;
        case OUTCOME_DEFER:
                ret->n_deliveries--;
                if ((int64_t) q->delay_ms > time_ms) {
                        ret->state = WAITING_DELAYED;
                        ret->due_ms = (int64_t) q->delay_ms;
                }
                break;
        case OUTCOME_NACK:
        case OUTCOME_DECLINE:
        case OUTCOME_SNOOZE:
                ret->n_failures++;
                ret->is_snoozed = q->outcome == OUTCOME_SNOOZE;
                ret->is_declined = q->outcome == OUTCOME_DECLINE || ret->is_snoozed;
                ret->state = ret->n_failures >= g->settings.tries && !ret->is_declined
                                     ? WAITING_DYING
                                     : WAITING_DELAYED;
                if (ret->state == WAITING_DELAYED)
                        ret->due_ms =
                                time_ms +
                                (int64_t) (q->delay_ms > 0 ? q->delay_ms
                                                           : group_backoff_ms(
                                                                     g, q->first, ret->n_failures));
                break;
        case OUTCOME_ABANDON:
        case OUTCOME_LAPSE:
                if (q->outcome == OUTCOME_LAPSE && lease_awaits_start(l))
                        break; /* I1 of attempts.h */
                ret->n_failures++;
                if (ret->n_failures >= g->settings.tries && !g->queue.is_exact) /* I4 of queues.h */
                        ret->state = WAITING_DYING;
                else if (g->groups->is_fair && (q->outcome == OUTCOME_LAPSE || l->n_failures > 0))
                        ret->due_ms = MAX(time_ms, INT64_C(1)); /* I1 and I2 of retry-order.h */
                break;
        case OUTCOME_REJECT:
                ret->n_failures++;
                ret->state = WAITING_DYING;
                break;
        default:
                break;
        }
}

/* The run of a cancelled job has only failed (I5 of jobs.h). Return: 0; -ENOMEM. */
static int note_deaths(const struct lease *l, uint64_t first, uint64_t last) {
        for (uint64_t at; (at = jobs_next_final(l->member->group, first)) <= last; first = at + 1)
                if ((at > first && run_history_add(l, first, at - 1, RUN_DEAD) < 0) ||
                    run_history_add(l, at, at, RUN_FAILED) < 0)
                        return -ENOMEM;
        return run_history_add(l, first, last, RUN_DEAD);
}

/* Stores why the messages of @w return from their lease. Return: 0; -ENOMEM. */
static int note_attempt(const struct lease *l, const struct waiting *w) {
        struct group *g = l->member->group;

        if (w->is_snoozed)
                return snoozes_add(g, w->first, w->last, 1)
                               ?: run_history_add(l, w->first, w->last, RUN_SNOOZED);
        if (w->n_failures <= l->n_failures)
                return 0;
        if (failures_on_failed(g, w->first, w->last, l->delivery) < 0)
                return -ENOMEM;
        if (w->state == WAITING_DYING)
                return note_deaths(l, w->first, w->last);
        return w->is_declined ? 0 : run_history_add(l, w->first, w->last, RUN_FAILED);
}

/* @q->first..@q->last are within @l, @n_held of them held. */
int lease_settle(struct lease *l, const struct group_settle *q, uint64_t n_held, int64_t time_ms) {
        struct member *m = l->member;
        struct group *g = m->group;
        struct waiting w;
        int r;

        job_ids_on_settled(l, q->first, q->last, q->outcome);
        if (q->outcome == OUTCOME_ACK && run_history_add(l, q->first, q->last, RUN_DONE) < 0)
                return -ENOMEM;
        if (q->outcome == OUTCOME_ACK &&
            expiring_on_ended(&g->partition->policy.expiring, q->first, q->last) < 0)
                return -ENOMEM;
        m->n_leased -= n_held;
        g->n_leased -= n_held;
        if ((q->outcome >= OUTCOME_RECALL && q->outcome <= OUTCOME_EXPIRE) ||
            q->outcome == OUTCOME_SKIP || (BUG(FREE_RETRY) && q->outcome == OUTCOME_NACK))
                group_limits_refund(g, n_held);
        if (q->outcome == OUTCOME_ACK || q->outcome == OUTCOME_EXPIRE ||
            q->outcome == OUTCOME_SKIP) {
                l->n_held -= n_held;
                if (l->n_held == 0)
                        lease_free(l);
                r = group_finish(g, q->first, q->last);
                if (q->outcome != OUTCOME_SKIP) {
                        *(q->outcome == OUTCOME_ACK ? &g->n_acked : &g->n_expired) += n_held;
                        group_count_recent(g, n_held, /* is_dead= */ false);
                }
        } else {
                const uint64_t n_dying = g->n_waiting[WAITING_DYING];

                fate_of(g, l, q, time_ms, &w);
                w.n_held = n_held;
                g->groups->is_fair |= w.is_snoozed; /* it must return as a retry (retry-order.h) */
                r = note_attempt(l, &w);
                if (r >= 0)
                        r = lease_cut(l, q->first, q->last);
                if (r >= 0)
                        r = waiting_add(g, &w);
                group_keys_on_returned(g, &w);
                if (r >= 0 && !BUG(CANCEL_RETRIES))
                        r = jobs_sweep(g, q->first, q->last + 1);
                if (w.state == WAITING_DYING)
                        group_count_recent(
                                g, g->n_waiting[WAITING_DYING] - n_dying, /* is_dead= */ true);
        }
        member_check_turn(m);
        return r < 0 ? r : replacements_on_settled(g, q->first, q->last);
}

int lease_finish(struct lease *l, uint64_t offset) {
        struct member *m = l->member;

        m->n_leased--;
        m->group->n_leased--;
        if (--l->n_held == 0)
                lease_free(l);
        member_check_turn(m);
        return group_finish(m->group, offset, offset)
                       ?: replacements_on_settled(m->group, offset, offset);
}

/* Of what is dying. */
static int group_bury(struct group *g, const struct group_settle *q, enum group_result *ret) {
        struct waiting *w = group_waiting(g, q->first);
        uint64_t n_held;
        int r;

        if (!w || w->state != WAITING_DYING || w->last < q->last) {
                *ret = GROUP_STALE;
                return 0;
        }
        n_held = group_n_held(g, q->first, q->last);
        r = waiting_cut(g, w, q->first, q->last);
        if (r >= 0)
                r = group_finish(g, q->first, q->last);
        if (q->outcome != OUTCOME_SKIP)
                *(q->outcome == OUTCOME_BURY ? &g->n_dead : &g->n_lost) += n_held;
        *ret = GROUP_DONE;
        return r < 0 ? r : expiring_on_ended(&g->partition->policy.expiring, q->first, q->last);
}

/* Acknowledges a message that waits after delivery @q->delivery or a later one. Returns 0 if there is none. */
static int group_delete_waiting(struct group *g, const struct group_settle *q) {
        struct waiting *w = group_waiting(g, q->first);

        if (!w || q->first != q->last || w->state == WAITING_DYING || q->delivery == 0 ||
            w->n_deliveries < q->delivery || group_n_held(g, q->first, q->last) == 0)
                return 0;
        if ((q->counts_for_batches && steps_on_acked(g, q->first, q->last) < 0) ||
            waiting_cut(g, w, q->first, q->last) < 0 || group_finish(g, q->first, q->last) < 0)
                return -ENOMEM;
        g->n_acked++;
        return expiring_on_ended(&g->partition->policy.expiring, q->first, q->last) ?: 1;
}

/* Returns the run of a message whose lease has run out, if its token is still valid (I4 of queues.h). */
static struct waiting *group_lapsed(struct group *g, uint64_t offset, uint32_t delivery) {
        struct waiting *w = g->queue.is_exact ? group_waiting(g, offset) : NULL;

        return w && w->state == WAITING_READY && w->n_failures > 0 && w->n_deliveries == delivery &&
                               group_n_held(g, offset, offset) > 0
                       ? w
                       : NULL;
}

static int
group_settle(struct group *g, struct group_settle q, int64_t time_ms, enum group_result *ret) {
        bool is_stale = false, is_new = false;
        uint64_t last = q.last;

        if (q.n_resets != g->n_resets || last >= g->next_offset) {
                *ret = GROUP_STALE;
                return 0;
        }
        if (q.outcome == OUTCOME_BURY || q.outcome == OUTCOME_LOSE ||
            (q.outcome == OUTCOME_SKIP && q.delivery == 0)) /* no lease has delivery 0 */
                return group_bury(g, &q, ret);
        if (q.outcome == OUTCOME_ABANDON && q.first == last && group_lapsed(g, last, q.delivery)) {
                *ret = GROUP_DONE;
                return 0;
        }
        if (q.outcome == OUTCOME_DELETE) {
                const int r = group_delete_waiting(g, &q);

                if (r < 0)
                        return r;
                is_new = r > 0;
                q.outcome = OUTCOME_ACK;
        }

        /* What is settled may take the front with it: of what lies before that, nothing is known. */
        for (uint64_t at = MAX(q.first, g->first_offset); at <= last;
             at = MAX(q.last + 1, g->first_offset)) {
                struct map_node *n = map_find_le(&g->leases, &at);
                struct lease *l = n ? CONTAINER_OF(n, struct lease, by_offset) : NULL;
                uint64_t n_held;
                int r;

                q.first = at;
                if (!l || l->last < at) { /* not leased, up to the next one that is */
                        n = map_find_ge(&g->leases, &at);
                        l = NULL;
                        q.last = n ? MIN(last, CONTAINER_OF(n, struct lease, by_offset)->first - 1)
                                   : last;
                } else
                        q.last = MIN(last, l->last);

                n_held = group_n_held(g, q.first, q.last);
                if (n_held == 0)
                        continue;
                if (!l || (l->delivery != q.delivery && !BUG(STALE_TOKEN)) ||
                    (q.outcome == OUTCOME_LAPSE && (l->until_ms == 0 || l->until_ms > time_ms))) {
                        is_stale = true;
                        continue;
                }
                r = q.counts_for_batches ? steps_on_acked(g, q.first, q.last) : 0;
                if (r >= 0)
                        r = lease_settle(l, &q, n_held, time_ms);
                if (r < 0)
                        return r;
                is_new = true;
        }
        *ret = is_stale ? GROUP_STALE : is_new ? GROUP_DONE : GROUP_ALREADY;
        return 0;
}

/* By I4: the order in which leases were assigned is in no checkpoint. */
static struct lease *member_first_lease(const struct member *m) {
        struct lease *first = NULL;

        LIST_FOREACH((struct list *) &m->leases, l, struct lease, of_member)
                /* A fair group does not deliver by offset, but a job that crashes its members soon has the most deliveries. */
                if (!first || (m->group->limits.is_fair && l->delivery != first->delivery
                                       ? l->delivery > first->delivery
                                       : unsent_compare(l, &first->in_unsent) < 0))
                        first = l;
        return first;
}

/* All that a member has is given back, unless it leaves it to others. Of who did not say so, one message
 * has failed: the first that was not settled, which he was at. What he had taken ahead has not. */
static int group_leave(struct group *g, struct member *m, enum group_leave how, int64_t time_ms) {
        struct lease *l = member_first_lease(m);
        int r = 0;

        m->window = 0;
        member_sort_leases(m);
        if (l && how == LEAVE_DEPARTED) {
                m->has_departed = true;
                member_check_turn(m);
                if (m->owner)
                        *m->owner = NULL;
                m->owner = NULL;
                return 0;
        }
        if (how == LEAVE_GONE && m->confirms_from > 0)
                r = member_fail_started(m, time_ms);
        else if (l && how == LEAVE_GONE) {
                struct group_settle q = { .outcome = OUTCOME_ABANDON };

                q.first = q.last = offsets_next_gap(&g->done, l->first);
                r = lease_settle(l, &q, 1, time_ms);
        }
        while (r >= 0 && (l = list_first(&m->leases, struct lease, of_member))) {
                struct group_settle q = {
                        .outcome = how == LEAVE_UNSEEN ? OUTCOME_RECALL : OUTCOME_RELEASE,
                        .first = l->first,
                        .last = l->last,
                };

                r = lease_settle(l, &q, l->n_held, time_ms);
        }
        if (r >= 0)
                member_free(m);
        return r;
}

/* ---- Operations ---- */

static uint32_t setting(uint64_t asked, uint32_t now, uint32_t max) {
        return asked == 0 ? now : (uint32_t) MIN(asked, (uint64_t) max);
}

static void write_op(struct byte_writer *w, enum group_op op) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, (uint8_t) op);
}

void group_write_join(struct byte_writer *w, const struct group_join *j) {
        write_op(w, j->is_share ? GROUP_OP_SHARE : GROUP_OP_JOIN);
        byte_writer_string(w, j->group);
        byte_writer_uleb(w, j->partition_id);
        byte_writer_uleb(w, j->offset);
        byte_writer_le64(w, j->member);
        byte_writer_string(w, j->name);
        byte_writer_uleb(w, j->window);
        byte_writer_uleb(w, j->settings.lease_ms);
        byte_writer_uleb(w, j->settings.tries);
        byte_writer_uleb(w, j->settings.backoff_min_ms);
        byte_writer_uleb(w, j->settings.backoff_max_ms);
}

int group_get(struct state *s,
              const char *name,
              uint64_t partition_id,
              uint64_t offset,
              unsigned flags,
              struct group **ret) {
        struct partition *p;
        int r;

        *ret = groups_find(&s->groups, partition_id, name);
        if (*ret)
                return 0;
        r = state_get_partition(s, partition_id, &p);
        if (r >= 0)
                r = group_new(&s->groups, p, name, s->groups.next_id, ret);
        if (r < 0)
                return r;
        s->groups.next_id++;
        (*ret)->flags = flags;
        (*ret)->first_offset = (*ret)->next_offset =
                MAX(p->first_offset, MIN(offset, p->next_offset));
        steps_on_jobs(s, p, p->first_offset, (*ret)->first_offset);
        return 0;
}

/* Keeps a GROUP_CONFIGURED_ flag up to date. Returns the value that the join sets, or 0 for no change. */
static uint64_t
configured(struct group *g, unsigned flag, bool is_share, uint64_t asked, uint64_t fallback) {
        if (is_share && asked > 0) {
                g->flags |= flag;
                return asked;
        }
        if (is_share && (g->flags & flag))
                asked = fallback;
        if (asked > 0)
                g->flags &= ~flag;
        return asked;
}

int group_apply_join(struct state *s, struct operation *op) {
        const bool is_share = op->code == GROUP_OP_SHARE;
        uint64_t position, lease_ms = op->duration_ms, tries = op->tries;
        struct groups *gs = &s->groups;
        enum group_result result = GROUP_ALREADY;
        struct member *m;
        struct group *g;
        int r;

        if (state_position(s, op->group, op->partition_id, &position))
                return GROUP_OTHER_MODE;

        r = group_get(
                s, op->group, op->partition_id, op->offset, is_share ? GROUP_NO_BREAKER : 0, &g);
        if (r < 0)
                return r;
        m = group_find_member(g, op->member);
        if (!m) {
                r = member_new(g, op->member, &m);
                if (r < 0)
                        return r;
                result = GROUP_DONE;
        }

        mem_free(m->name);
        m->name = TAKE_PTR(op->name);
        m->window = (uint32_t) MIN(op->window, (uint64_t) GROUP_WINDOW_MAX);
        m->has_departed = false;
        g->flags &= ~(unsigned) GROUP_MIRRORED;
        if (g->is_reserved && is_share)
                g->flags |= GROUP_NO_BREAKER;
        reservation_end(g);
        list_remove(&m->vacant);
        lease_ms =
                configured(g, GROUP_CONFIGURED_LEASE, is_share, lease_ms, GROUP_LEASE_MS_DEFAULT);
        tries = configured(g, GROUP_CONFIGURED_TRIES, is_share, tries, GROUP_TRIES_DEFAULT);
        g->settings.lease_ms = setting(lease_ms, g->settings.lease_ms, GROUP_LEASE_MS_MAX);
        g->settings.tries = setting(tries, g->settings.tries, UINT32_MAX);
        g->settings.backoff_min_ms = setting(op->min_ms, g->settings.backoff_min_ms, UINT32_MAX);
        g->settings.backoff_max_ms = setting(op->max_ms, g->settings.backoff_max_ms, UINT32_MAX);
        group_limits_impose(g);
        member_check_turn(m);
        group_touch(gs, g);
        return result;
}

void group_write_leave(struct byte_writer *w,
                       uint64_t group_id,
                       uint64_t member,
                       enum group_leave how) {
        write_op(w, GROUP_OP_LEAVE);
        byte_writer_uleb(w, group_id);
        byte_writer_le64(w, member);
        byte_writer_u8(w, (uint8_t) how);
}

int group_apply_leave(struct state *s, struct operation *op) {
        struct group *g = groups_find_id(&s->groups, op->group_id);
        struct member *m = g ? group_find_member(g, op->member) : NULL;
        int r;

        if (op->kind > LEAVE_UNSEEN)
                return -EBADMSG;
        if (!m)
                return GROUP_UNKNOWN;

        r = group_leave(g, m, op->kind, timer_clock_ms(s));
        if (r < 0)
                return r;
        group_touch(&s->groups, g);
        return GROUP_DONE;
}

void group_write_decide(struct byte_writer *w, uint64_t group_id) {
        write_op(w, GROUP_OP_DECIDE);
        byte_writer_uleb(w, group_id);
}

int group_apply_decide(struct state *s, struct operation *op) {
        struct group *chosen = groups_find_id(&s->groups, op->group_id);

        if (!chosen)
                return 0;
        for (struct group *g = groups_first_of(&s->groups, chosen->partition); g;
             g = group_next_of(g))
                g->flags &= ~(unsigned) GROUP_DECIDES_RESULTS;
        chosen->flags |= GROUP_DECIDES_RESULTS;
        return 0;
}

void group_write_settle(struct byte_writer *w, const struct group_settle *q) {
        write_op(w, GROUP_OP_SETTLE);
        byte_writer_u8(w,
                       (uint8_t) (q->outcome | (q->counts_for_batches ? OUTCOME_FOR_BATCHES : 0)));
        byte_writer_uleb(w, q->group_id);
        byte_writer_uleb(w, q->n_resets);
        byte_writer_uleb(w, q->first);
        byte_writer_uleb(w, q->last - q->first);
        byte_writer_uleb(w, q->delivery);
        byte_writer_uleb(w, q->delay_ms);
}

int group_apply_settle(struct state *s, struct operation *op) {
        const struct group_settle q = {
                .outcome = op->kind & ~OUTCOME_FOR_BATCHES,
                .counts_for_batches = op->kind & OUTCOME_FOR_BATCHES,
                .group_id = op->group_id,
                .n_resets = (uint32_t) op->n_resets,
                .first = op->offset,
                .last = op->offset + op->n_more,
                .delivery = (uint32_t) op->delivery,
                .delay_ms = MIN(op->duration_ms, OFFSET_MAX), /* which is never */
        };
        enum group_result result = GROUP_UNKNOWN;
        struct group *g;
        int r;

        if (q.first > OFFSET_MAX || op->n_more > OFFSET_MAX || q.outcome == 0 ||
            q.outcome >= _OUTCOME_MAX ||
            (q.counts_for_batches && q.outcome != OUTCOME_ACK && q.outcome != OUTCOME_DELETE))
                return -EBADMSG;

        g = groups_find_id(&s->groups, q.group_id);
        if (g) {
                r = group_settle(g, q, timer_clock_ms(s), &result);
                if (r < 0)
                        return r;
                group_touch(&s->groups, g);
        }
        return result;
}

void group_write_hold(struct byte_writer *w, const struct group_settle *q, uint64_t member) {
        write_op(w, GROUP_OP_HOLD);
        byte_writer_uleb(w, q->group_id);
        byte_writer_uleb(w, q->n_resets);
        byte_writer_uleb(w, q->first);
        byte_writer_uleb(w, q->delivery);
        byte_writer_uleb(w, q->delay_ms);
        byte_writer_le64(w, member);
}

/* Finds or creates the departed member that keeps the held leases of @m. Members choose ids of 63 bits, so
 * the highest bit is free to mark it. */
static int member_get_holder(const struct member *m, struct member **ret) {
        const uint64_t id = receiver_holder(m->id);

        *ret = group_find_member(m->group, id);
        if (*ret)
                return 0;
        if (member_new(m->group, id, ret) < 0)
                return -ENOMEM;
        (*ret)->has_departed = true;
        (*ret)->confirms_from = m->confirms_from;
        (*ret)->name = mem_strdup(m->name);
        return (*ret)->name ? 0 : -ENOMEM;
}

int lease_hold(struct lease *l, uint64_t offset, int64_t until_ms) {
        const uint32_t delivery = l->delivery, n_failures = l->n_failures;
        _cleanup_(mem_freep) char *progress = TAKE_PTR(l->progress);
        const bool is_progress_logged = l->is_progress_logged, is_started = l->is_started;
        const usec_t begun_usec = l->begun_usec;
        const int64_t due_ms = l->due_ms;
        struct member *m = l->member, *holder;
        struct group *g = m->group;

        if (member_get_holder(m, &holder) < 0 || lease_cut(l, offset, offset) < 0 ||
            lease_new(holder, offset, offset, 1, delivery, n_failures, NULL) < 0)
                return -ENOMEM;
        l = group_lease(g, offset);
        l->until_ms = until_ms;
        l->progress = TAKE_PTR(progress);
        l->is_progress_logged = is_progress_logged;
        l->is_started = is_started && holder->confirms_from > 0;
        l->begun_usec = begun_usec;
        l->due_ms = due_ms;
        m->n_leased--;
        holder->n_leased++;
        list_remove(&holder->vacant);
        if (list_is_empty(&holder->assigned))
                list_append(&g->groups->assigned, &holder->assigned);
        member_check_turn(m);
        member_check_turn(holder);
        group_touch(g->groups, g);
        return 0;
}

/* Undoes the end of a lease, for the caller to hold it. Its member is gone, so it goes to that of id 0. */
static int lease_restore(struct group *g, struct waiting *w, uint64_t offset) {
        struct member *holder;

        if (member_get_holder(&(struct member){ .group = g, .name = (char *) "late" }, &holder) <
                    0 ||
            lease_new(holder, offset, offset, 1, w->n_deliveries, w->n_failures - 1, NULL) < 0 ||
            waiting_cut(g, w, offset, offset) < 0)
                return -ENOMEM;
        holder->n_leased++;
        g->n_leased++;
        group_keys_on_taken(g, offset);
        return 0;
}

int group_apply_hold(struct state *s, struct operation *op) {
        struct group *g = groups_find_id(&s->groups, op->group_id);
        const uint32_t n_resets = (uint32_t) op->n_resets;
        const uint32_t delivery = (uint32_t) op->delivery;
        struct waiting *lapsed;
        struct lease *l;
        int r;

        if (op->duration_ms == 0 || op->duration_ms > (uint64_t) GROUP_LEASE_MS_MAX)
                return -EBADMSG;
        if (!g)
                return GROUP_UNKNOWN;
        lapsed = op->member == 0 && n_resets == g->n_resets ? group_lapsed(g, op->offset, delivery)
                                                            : NULL;
        if (lapsed && lease_restore(g, lapsed, op->offset) < 0)
                return -ENOMEM;
        l = group_holds(g, n_resets, op->offset, op->offset, delivery) ? group_lease(g, op->offset)
                                                                       : NULL;
        if (!l || (!lapsed && l->until_ms == 0 &&
                   (l->member->id != op->member || group_keys_is_out_of_turn(g, op->offset))))
                return GROUP_STALE;

        r = lease_hold(l,
                       op->offset,
                       MIN(timer_clock_ms(s), (int64_t) OFFSET_MAX) + (int64_t) op->duration_ms);
        return r < 0 ? r : GROUP_DONE;
}

void group_write_pass(struct byte_writer *w,
                      const struct group *g,
                      uint64_t first,
                      uint64_t last,
                      int64_t due_ms) {
        write_op(w, due_ms == GROUP_DUE_SKIP ? GROUP_OP_SKIP : GROUP_OP_PASS);
        byte_writer_uleb(w, g->id);
        byte_writer_uleb(w, g->n_resets);
        byte_writer_uleb(w, first);
        byte_writer_uleb(w, last - first);
        byte_writer_uleb(w, (uint64_t) MAX(due_ms, INT64_C(0)));
}

void group_write_call(struct byte_writer *w, uint64_t call) {
        write_op(w, GROUP_OP_CALL);
        byte_writer_le64(w, call);
}

/* All from the next offset up to @last, which is there. */
static int group_pass(struct group *g, uint64_t last, int64_t due_ms, int64_t time_ms) {
        const uint64_t first = g->next_offset, n = last - first + 1;
        struct waiting w = {
                .state = due_ms > time_ms ? WAITING_DELAYED : WAITING_READY,
                .first = first,
                .last = last,
                .n_held = n,
                .due_ms = due_ms > time_ms ? due_ms : 0,
        };

        g->next_offset = last + 1;
        if (due_ms > 0 && w.state == WAITING_READY)
                group_keys_on_due(g, first, last);
        if (due_ms > 0)
                return waiting_add(g, &w) ?: jobs_sweep(g, first, last + 1);

        if (due_ms != GROUP_DUE_SKIP) {
                g->n_expired += n;
                group_count_recent(g, n, /* is_dead= */ false);
        }
        return group_finish(g, first, last);
}

int group_apply_pass(struct state *s, struct operation *op) {
        struct group *g = groups_find_id(&s->groups, op->group_id);
        const uint64_t first = op->offset, n_more = op->n_more;
        struct offsets *pending = g ? delays_pending(&s->groups.delays, g->partition->id) : NULL;
        int r;

        if (first > OFFSET_MAX || n_more > OFFSET_MAX || op->time_ms > OFFSET_MAX)
                return -EBADMSG;
        if (!g)
                return GROUP_UNKNOWN;
        if (op->n_resets != g->n_resets || first > g->next_offset ||
            first + n_more >= partition_stable_offset(g->partition))
                return GROUP_STALE;
        if (first + n_more < g->next_offset)
                return GROUP_ALREADY;
        if (pending && offsets_next(pending, g->next_offset) <= first + n_more)
                return GROUP_STALE; /* I2 of delays.h */

        r = group_pass(g,
                       first + n_more,
                       op->code == GROUP_OP_SKIP ? GROUP_DUE_SKIP : (int64_t) op->time_ms,
                       timer_clock_ms(s));
        if (r < 0)
                return r;
        group_touch(&s->groups, g);
        return GROUP_DONE;
}

void waiting_make_ready(struct group *g, struct waiting *w, int64_t due_ms) {
        const uint64_t first = w->first, last = w->last;

        delays_on_ready(g, w);
        w->state = WAITING_READY;
        w->due_ms = due_ms;
        waiting_insert(g, w);
        group_keys_on_due(g, first, last);
}

void group_write_tick(struct byte_writer *w) {
        write_op(w, GROUP_OP_TICK);
}

void group_write_index_delays(struct byte_writer *w) {
        write_op(w, GROUP_OP_INDEX_DELAYS);
}

void group_write_change(struct byte_writer *w,
                        enum group_change change,
                        const char *group,
                        uint64_t partition_id,
                        uint64_t offset) {
        write_op(w, GROUP_OP_CHANGE);
        byte_writer_u8(w, (uint8_t) change);
        byte_writer_string(w, group);
        byte_writer_uleb(w, partition_id);
        byte_writer_uleb(w, offset);
}

void group_reset(struct group *g, uint64_t offset) {
        group_clear(g);
        g->flags &= ~(unsigned) GROUP_MIRRORED;
        reservation_end(g);
        g->n_resets++;
        g->used_ms = g->groups->entry_ms;
        g->n_recent = g->n_recent_dead = 0;
        g->first_offset = g->next_offset =
                MAX(g->partition->first_offset, MIN(offset, g->partition->next_offset));
        MAP_FOREACH(&g->members, n)
                member_check_turn(CONTAINER_OF(n, struct member, by_id));
}

void group_delete(struct state *s, struct group *g) {
        policies_touch(s, g->partition);
        group_free(&s->groups, g);
}

int group_apply_change(struct state *s, struct operation *op) {
        uint64_t position;
        struct group *g;

        if (op->kind >= GROUP_CHANGE_DELETE)
                start_forget(s, op->partition_id, op->group);
        if (op->kind == GROUP_CHANGE_START &&
            !state_position(s, op->group, op->partition_id, &position)) {
                const int r =
                        group_get(s, op->group, op->partition_id, op->offset, GROUP_NO_BREAKER, &g);

                if (r < 0)
                        return r;
        }
        g = groups_find(&s->groups, op->partition_id, op->group);
        if (!g) {
                bool is_done = op->kind == GROUP_CHANGE_DELETE &&
                               state_forget_position(s, op->group, op->partition_id);

                return is_done ? GROUP_DONE : GROUP_UNKNOWN;
        }

        group_touch(&s->groups, g);
        if (op->kind != GROUP_CHANGE_PAUSE && op->kind != GROUP_CHANGE_RESUME)
                steps_on_jobs(s, g->partition, 0, OFFSET_MAX);
        switch (op->kind) {
        case GROUP_CHANGE_PAUSE:
                g->pause = GROUP_PAUSED;
                group_note_pause(g);
                break;
        case GROUP_CHANGE_RESUME:
                g->pause = GROUP_RUNS;
                group_note_pause(g);
                list_remove(&g->tripped);
                g->n_recent = g->n_recent_dead = 0;
                break;
        case GROUP_CHANGE_DELETE:
                group_delete(s, g);
                break;
        case GROUP_CHANGE_RESET:
        case GROUP_CHANGE_START:
                group_reset(g, op->offset);
                break;
        default:
                return -EBADMSG;
        }
        return GROUP_DONE;
}

int group_apply_index(struct state *s, struct operation *op) {
        if (op->code == GROUP_OP_INDEX_DELAYS)
                s->groups.delays.is_enabled = true;
        else
                s->groups.has_priorities = true;
        return GROUP_DONE;
}

/* ---- What the rest of the state brings ---- */

void groups_begin(struct groups *gs) {
        while (list_pop(&gs->assigned, struct member, assigned))
                ;
        while (list_pop(&gs->changed, struct group, changed))
                ;
        while (list_pop(&gs->tripped, struct group, tripped))
                ;
        while (list_pop(&gs->trimmed, struct group, trimmed))
                ;
        gs->delays.trimmed_id = 0;
        gs->n_results = 0;
        run_history_begin_entry(gs);
}

void groups_on_messages(struct groups *gs, struct partition *p) {
        struct group *g;

        while ((g = list_pop(&p->hungry_groups, struct group, hungry)))
                group_touch(gs, g);
        LIST_FOREACH(&p->keyed_groups, other, struct group, keyed)
                group_touch(gs, other);
}

/* What lies below @below goes: of leases, and of what waits. */
static int group_trim(struct group *g, uint64_t below) {
        const uint64_t last = MIN(below, g->next_offset) - 1;
        struct map_node *n;
        int r = 0;

        if (below <= g->first_offset)
                return 0;
        g->removed = (struct group_removed){ .first = g->first_offset, .last = below - 1 };
        failures_drop(g, 0, below - 1);
        snoozes_drop(g, 0, below - 1);
        if (g->next_offset > g->first_offset)
                g->removed.n = group_n_held(g, g->first_offset, last);
        g->removed.n += below > g->next_offset ? below - g->next_offset : 0;
        g->n_lost += g->removed.n;
        if (g->removed.n > 0 && list_is_empty(&g->trimmed))
                list_append(&g->groups->trimmed, &g->trimmed);

        while (r >= 0 && (n = map_first(&g->leases))) {
                struct lease *l = CONTAINER_OF(n, struct lease, by_offset);
                struct member *m = l->member;
                uint64_t n_held;

                if (l->first >= below)
                        break;
                n_held = group_n_held(g, l->first, MIN(l->last, last));
                m->n_leased -= n_held;
                g->n_leased -= n_held;
                r = lease_cut(l, l->first, MIN(l->last, last));
                member_check_turn(m);
        }
        while (r >= 0 && (n = map_first(&g->waiting))) {
                struct waiting *w = CONTAINER_OF(n, struct waiting, by_offset);

                if (w->first >= below)
                        break;
                r = waiting_cut(g, w, w->first, MIN(w->last, last));
        }
        if (r >= 0)
                r = group_remove_ready(g, 0, below - 1);
        group_keys_on_finished(g, 0, below - 1);
        g->next_offset = MAX(g->next_offset, below);
        g->first_offset = below;
        offsets_drop(&g->done, below);
        group_advance(g);
        return r;
}

int groups_on_first_offset(struct groups *gs, struct partition *p) {
        struct name_key key = { .partition_id = p->id, .name = "" };
        struct map_node *n = map_find_ge(&gs->by_name, &key);

        for (; n; n = map_next(n)) {
                struct group *g = CONTAINER_OF(n, struct group, by_name);

                if (g->partition != p)
                        break;
                if (group_trim(g, p->first_offset) < 0)
                        return -ENOMEM;
                group_touch(gs, g);
        }
        if (priorities_trim(p, p->first_offset) < 0 ||
            jobs_drop(&gs->jobs, p->id, 0, p->first_offset) < 0)
                return -ENOMEM;
        return delays_trim(&gs->delays, p->id, p->first_offset);
}

void groups_on_partition_gone(struct groups *gs, struct partition *p) {
        struct name_key key = { .partition_id = p->id, .name = "" };
        struct map_node *n;

        while ((n = map_find_ge(&gs->by_name, &key)) &&
               CONTAINER_OF(n, struct group, by_name)->partition == p)
                group_free(gs, CONTAINER_OF(n, struct group, by_name));
        (void) delays_trim(&gs->delays, p->id, UINT64_MAX); /* removing all needs no memory */
        (void) jobs_drop(&gs->jobs, p->id, 0, UINT64_MAX);
        job_ids_forget(&gs->ids, p->id);
        run_history_forget(&gs->history, p->id);
        priorities_free(p);
}

void groups_on_leader(struct groups *gs) {
        MAP_FOREACH(&gs->by_id, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_id);

                MAP_FOREACH(&g->members, k) {
                        struct member *m = CONTAINER_OF(k, struct member, by_id);

                        m->window = 0;
                        member_check_turn(m);
                }
                list_remove(&g->hungry); /* nobody has room: as a checkpoint has it, too */
        }
}

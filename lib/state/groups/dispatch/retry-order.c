/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of retry-order.h. */
#include "state/groups/dispatch/retry-order.h"

#include "state/groups/group-internal.h"
#include "state/groups/timer-clock.h"
#include "state/operation.h"

/* I4: what one tick hands over. A run takes a few microseconds. */
#define TICK_RUNS_MAX UINT64_C(2048)
#define TICK_RELEASES_MAX UINT64_C(8192)

void retry_order_write(struct byte_writer *w) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_FAIR);
}

int retry_order_apply(struct state *s, _unused_ struct operation *op) {
        s->groups.is_fair = true;
        return GROUP_DONE;
}

bool waiting_is_retry(const struct waiting *w) {
        return w && w->state == WAITING_READY && w->due_ms > 0;
}

struct waiting *group_first_retry(const struct group *g, unsigned level) {
        struct waiting *w =
                group_waiting_from(g, WAITING_READY, /* due_ms= */ 1, level, /* offset= */ 0);

        return w && w->level == level ? w : NULL;
}

/* ---- Runs that fall due ---- */

void group_make_ready(struct group *g, int64_t time_ms, uint64_t n_max) {
        const bool is_fair = g->groups->is_fair;
        struct waiting *w;
        uint64_t n = 0;

        while ((n < n_max || !is_fair) && (w = group_first_in_state(g, WAITING_DELAYED)) &&
               w->due_ms <= time_ms) {
                n += g->keys ? w->n_held : 1; /* the keys look at each message */
                waiting_unlink(g, w);
                waiting_make_ready(g, w, is_fair && w->n_failures > 0 ? w->due_ms : 0);
        }
}

int group_apply_tick(struct state *s, _unused_ struct operation *op) {
        const int64_t time_ms = timer_clock_ms(s);
        struct groups *gs = &s->groups;
        int64_t due_ms = INT64_MAX;
        uint64_t n_due = 0;

        MAP_FOREACH(&gs->delaying, n)
                n_due += group_due_ms(CONTAINER_OF(n, struct group, in_delaying)) <= time_ms;
        MAP_FOREACH(&gs->delaying, n) {
                struct group *g = CONTAINER_OF(n, struct group, in_delaying);

                /* The groups get equal parts, so that the backlog of one does not delay the others. */
                if (n_due > 0 && group_due_ms(g) <= time_ms) {
                        group_make_ready(g, time_ms, MAX(TICK_RUNS_MAX / n_due, UINT64_C(1)));
                        group_touch(gs, g);
                }
                due_ms = MIN(due_ms, group_due_ms(g));
        }
        gs->due_ms = due_ms;
        return gs->is_fair && delays_release(gs, time_ms, TICK_RELEASES_MAX) < 0 ? -ENOMEM
                                                                                 : GROUP_DONE;
}

/* ---- Checkpoint ---- */

bool retry_order_is_used(const struct state *s) {
        return s->groups.is_fair;
}

void retry_order_encode(const struct state *s, struct byte_writer *w) {
        static const uint32_t none[PRIORITY_LEVELS];

        MAP_FOREACH(&s->groups.by_id, n) {
                const struct group *g = CONTAINER_OF(n, struct group, by_id);

                if (memcmp(g->retry_lead, none, sizeof(none)) == 0)
                        continue;
                byte_writer_uleb(w, g->id);
                for (unsigned level = 0; level < PRIORITY_LEVELS; level++)
                        byte_writer_uleb(w, g->retry_lead[level]);
        }
        byte_writer_uleb(w, 0);
}

int retry_order_decode(struct state *s, struct byte_reader *b) {
        s->groups.is_fair = true;
        for (uint64_t id; (id = byte_reader_uleb(b)) != 0;) {
                struct group *g = groups_find_id(&s->groups, id);

                for (unsigned level = 0; level < PRIORITY_LEVELS; level++) {
                        const uint64_t lead = byte_reader_uleb(b);

                        if (!g || lead > GROUP_WINDOW_MAX)
                                return -EBADMSG;
                        g->retry_lead[level] = (uint32_t) lead;
                }
        }
        return 0;
}

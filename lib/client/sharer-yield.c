/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Yielding: a busy member closes its window, and passes the messages that it has prefetched to an idle
 * member. It releases them only if such a member exists, because a release increments the delivery
 * number. Busy members have closed their windows, so a member that has room for a while is idle.
 *
 *  Y1  is_yielding implies is_stopped, except that parcels are kept.
 */

#include "client/sharer-internal.h"

/* A member is idle if it has room in two responses that are this far apart. One response could have
 * caught it between starting a job and yielding. */
#define CONFIRM_USEC (50 * USEC_PER_MSEC)
/* The pause between other requests. It grows with the group, because a response lists all members. */
#define ASK_USEC (200 * USEC_PER_MSEC)
#define ASK_USEC_PER_MEMBER (5 * USEC_PER_MSEC)
/* Closing and opening the window each log one operation per partition. This limits their rate. */
#define YIELD_USEC_PER_PARTITION 500u

static void ask_later(struct sharer *s, usec_t usec) {
        /* If the timer cannot be set, this member processes the messages itself. */
        (void) io_timer_set(s->io, &s->yield.timer, usec_add(io_now(s->io), usec));
}

/* Members may subscribe to different topics, so the partitions that have parcels take turns. */
static struct share *share_to_ask_about(struct sharer *s) {
        struct share *sh = share_find(s, s->yield.partition_id), *first;

        first = list_first(&s->ready, struct share, in_ready);
        if (!sh || list_is_empty(&sh->in_ready)) {
                s->yield.candidate = 0;
                return first;
        }
        if (s->yield.candidate != 0)
                return sh;
        if (sh->in_ready.next == &s->ready)
                return first;
        return list_entry(sh->in_ready.next, struct share, in_ready);
}

static void on_ask(struct io_timer *t, void *userdata) {
        Drmq__Proto__GroupsRequest m = DRMQ__PROTO__GROUPS_REQUEST__INIT;
        struct sharer *s = userdata;
        struct share *sh = share_to_ask_about(s);

        (void) t;
        if (!sh)
                return;
        m.shard = sh->seat->shard;
        m.group = s->group;
        m.partition_id = s->yield.partition_id = sh->id;
        m.members = true;
        if (call_start(&s->yield.call,
                       s->roster,
                       m.shard,
                       FRAME_GROUPS,
                       &m,
                       usec_add(io_now(s->io), s->config.timeout_usec)) < 0)
                ask_later(s, ASK_USEC);
}

/* Whether the broker would assign a message to it (I2 in state/groups/group.h). */
static bool has_room(const Drmq__Proto__GroupMember *m) {
        return m->is_connected && m->n_leased < m->window &&
               m->window - m->n_leased >= m->window / 4;
}

/* Returns another member that has room, preferably the candidate; 0 if there is none. */
static uint64_t find_member_with_room(const struct sharer *s, const Drmq__Proto__GroupStatus *g) {
        uint64_t found = 0;

        for (size_t i = 0; i < g->n_member_row && !g->is_paused; i++) {
                const Drmq__Proto__GroupMember *m = g->member_row[i];

                if (m->member != s->id && has_room(m) &&
                    (found == 0 || m->member == s->yield.candidate))
                        found = m->member;
        }
        return found;
}

static void release_all(struct sharer *s) {
        LIST_FOREACH(&s->ready, sh, struct share, in_ready)
                share_release_parcels(sh);
        sharer_push(s);
}

static void
on_answer(struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__GroupsResponse *m = (const void *) answer;
        const Drmq__Proto__GroupStatus *g = r >= 0 && m->n_group > 0 ? m->group[0] : NULL;
        struct sharer *s = userdata;
        const uint64_t before = s->yield.candidate;

        (void) c;
        (void) text;
        s->yield.candidate = g ? find_member_with_room(s, g) : 0;
        if (before != 0 && s->yield.candidate == before) {
                s->yield.candidate = 0;
                release_all(s);
        } else if (before == 0 && s->yield.candidate != 0)
                ask_later(s, CONFIRM_USEC);
        else
                ask_later(s, MAX(ASK_USEC, (g ? g->n_member_row : 0) * ASK_USEC_PER_MEMBER));
}

void yield_init(struct sharer *s) {
        call_init(&s->yield.call, on_answer, s);
        s->yield.timer = (struct io_timer){ .on_timer = on_ask, .userdata = s };
}

void yield_cancel(struct sharer *s) {
        s->is_yielding = false;
        s->yield.candidate = 0;
        call_cancel(&s->yield.call);
        io_timer_cancel(s->io, &s->yield.timer);
}

void yield_offer(struct sharer *s) {
        if (!list_is_empty(&s->ready) && !call_is_pending(&s->yield.call) &&
            !heap_node_is_linked(&s->yield.timer.node))
                ask_later(s, 0);
}

void yield_on_take(struct sharer *s) {
        if (!s->is_yielding || !list_is_empty(&s->ready))
                return;
        yield_cancel(s);
        sharer_set_window(s, s->config.window);
}

int sharer_yield(struct sharer *s) {
        const usec_t now = io_now(s->io);

        if (s->is_stopped || s->is_leaving)
                return 0;
        if (now < s->yield.allowed_usec)
                return -EAGAIN;

        /* Extend the leases before closing the window, on the same connection, because a new leader
         * may not know which of them have arrived. Wait if the extension cannot be sent at once. */
        LIST_FOREACH(&s->seats, t, struct seat, link)
                if (call_is_pending(&t->call) || t->n_sent >= SHARER_SETTLES_MAX ||
                    heap_node_is_linked(&t->retry_timer.node))
                        return -EAGAIN;
        sharer_extend(s);

        s->yield.allowed_usec = now + s->shares.n_nodes * YIELD_USEC_PER_PARTITION;
        s->is_stopped = s->is_yielding = true; /* Y1 */
        LIST_FOREACH(&s->seats, t, struct seat, link) {
                t->window = 0;
                seat_join(t);
        }
        yield_offer(s);
        return 0;
}

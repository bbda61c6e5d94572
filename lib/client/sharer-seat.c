/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The member at a shard: joining, leaving, who leads, and how much is taken at a time. The invariants are
 * in sharer-internal.h.
 */

#include "client/sharer-internal.h"

#include <inttypes.h>

#include "base/alloc.h"

#define RETRY_USEC (100 * USEC_PER_MSEC)
/* Who leads next waits for members for 2 s: within that they have to find him. So who has something is heard once in a
 * second at least, also where a fetch waits: a machine that has gone never answers that. It is looked for in steps of
 * ROSTER_SILENCE_USEC. */
#define CONTACT_USEC (USEC_PER_SEC - ROSTER_SILENCE_USEC)

/* ---- Who leads ---- */

void seat_retry_later(struct seat *t) {
        struct io *io = t->sharer->io;

        t->is_held = true; /* without memory for the timer: with the next take, or tick */
        if (!heap_node_is_linked(&t->retry_timer.node))
                (void) io_timer_set(io, &t->retry_timer, usec_add(io_now(io), RETRY_USEC));
}

/* It has nothing to join with, but something was settled: that needs no membership. */
static void seat_join_without(struct seat *t) {
        struct session *s;

        if (t->is_joined || call_is_pending(&t->call) || list_is_empty(&t->settlings))
                return;
        s = roster_session(t->sharer->roster, t->shard);
        if (!s || !session_is_up(s)) {
                seat_retry_later(t);
                return;
        }
        t->session = s; /* I1 */
        t->connection = session_n_connections(s);
        t->is_joined = true;
}

static void on_retry(struct io_timer *timer, void *userdata) {
        struct seat *t = userdata;

        (void) timer;
        if (list_is_empty(&t->shares))
                seat_join_without(t);
        else if (!t->is_joined || t->needs_join)
                seat_join_new(t);
        seat_push(t, /* is_all= */ false);
        seat_fetch(t);
        if (t->is_leaving)
                seat_leave(t);
}

void seat_lose(struct seat *t, bool is_broken) {
        if (!t->is_joined)
                return;

        t->is_joined = false; /* I1 */
        if (!is_broken) {
                seat_drop_fetches(t);
                seat_return_settlings(t);
        }
        if (t->is_leaving && list_is_empty(&t->settlings))
                seat_leave(t);
        else
                seat_join(t);
}

void seat_look(struct seat *t) {
        struct roster *c = t->sharer->roster;
        struct session *s;

        if (!t->is_joined)
                return; /* its call sees to that */

        s = roster_session(c, t->shard);
        if (!session_is_up(t->session) || session_n_connections(t->session) != t->connection ||
            (s && s != t->session &&
             roster_session_node(c, s) != roster_session_node(c, t->session)))
                seat_lose(t, /* is_broken= */ false);
}

/* When the oldest request should have been answered; USEC_INFINITY: there is none. */
static usec_t seat_due_usec(const struct seat *t) {
        usec_t due_usec = USEC_INFINITY;

        if (t->n_sent > 0)
                due_usec = list_entry(t->settlings.next, struct settling, link)->sent_usec;
        LIST_FOREACH((struct list *) &t->fetches, f, struct sharer_fetch, link)
                due_usec = MIN(due_usec, f->due_usec);
        return usec_add(due_usec, ROSTER_SILENCE_USEC);
}

/* Something is leased to it, and is to stay so. */
static bool seat_has_kept(const struct seat *t) {
        LIST_FOREACH((struct list *) &t->shares, sh, struct share, of_seat)
                if (!t->is_leaving && sh->is_joined && sh->holdings.n_kept > 0)
                        return true;
        return false;
}

void seat_watch_silence(struct seat *t) {
        struct sharer *s = t->sharer;
        const usec_t now = io_now(s->io);
        usec_t due_usec;

        if (roster_n_nodes(s->roster) <= 1 || heap_node_is_linked(&t->silence_timer.node))
                return;
        due_usec = seat_due_usec(t);
        if (due_usec == USEC_INFINITY && !seat_has_kept(t))
                return;
        /* What is overdue was told of; without memory the connection's own patience serves. */
        if (due_usec <= now || due_usec > now + ROSTER_SILENCE_USEC)
                due_usec = now + ROSTER_SILENCE_USEC;
        (void) io_timer_set(s->io, &t->silence_timer, due_usec);
}

/* It has asked for nothing in a while: is that still who leads? Each partition counts for itself. */
static void seat_ask_nothing(struct seat *t) {
        LIST_FOREACH(&t->shares, sh, struct share, of_seat) {
                uint64_t first, last;
                uint32_t delivery;

                if (sh->is_joined && holdings_next_kept(&sh->holdings, 0, &first, &last, &delivery))
                        (void) share_settle(
                                sh, first, last, delivery, SETTLE_EXTEND); /* else the next time */
        }
        seat_push(t, /* is_all= */ false);
}

static void on_silence(struct io_timer *timer, void *userdata) {
        struct seat *t = userdata;
        const usec_t now = io_now(t->sharer->io);

        (void) timer;
        if (!t->is_joined)
                return;
        if (seat_due_usec(t) <= now)
                roster_on_silence(t->sharer->roster, t->shard);
        else if (t->n_sent == 0 && seat_has_kept(t) && now >= usec_add(t->asked_usec, CONTACT_USEC))
                seat_ask_nothing(t);
        seat_watch_silence(t);
}

/* ---- Leaving ---- */

/* The partitions of @c that it has joined with; NULL: all. Return: how many, and a new list (mem_free());
 * -ENOMEM. */
static int seat_joined(const struct seat *t, const struct claim *c, uint64_t **ret) {
        uint64_t *ids;
        size_t n = 0;

        ids = new (uint64_t, t->sharer->shares.n_nodes + 1);
        if (!ids)
                return -ENOMEM;
        if (c) {
                LIST_FOREACH((struct list *) &c->shares, sh, struct share, of_claim)
                        if (sh->is_joined && sh->seat == t)
                                ids[n++] = sh->id;
        } else
                LIST_FOREACH((struct list *) &t->shares, sh, struct share, of_seat)
                        if (sh->is_joined)
                                ids[n++] = sh->id;
        *ret = ids;
        return (int) n;
}

static bool seat_keeps_leases(const struct seat *t) {
        return t->sharer->is_leaving && t->sharer->config.keeps_leases;
}

static void
seat_pack_leave(const struct seat *t, uint64_t *ids, size_t n, Drmq__Proto__GroupLeaveRequest *m) {
        drmq__proto__group_leave_request__init(m);
        m->group = t->sharer->group;
        m->member = t->sharer->id;
        m->partition_id = ids;
        m->n_partition_id = n;
        m->keeps_leases = seat_keeps_leases(t);
}

void seat_leave(struct seat *t) {
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        Drmq__Proto__GroupLeaveRequest m;
        struct sharer *s = t->sharer;
        int n;

        if (!t->is_leaving) {
                t->is_leaving = true;
                /* What comes until it is known that it takes no more is to be given back by name. */
                if (!seat_keeps_leases(t))
                        seat_drop_fetches(t);
                seat_push(t, /* is_all= */ false);
        }
        if (t->has_left || !list_is_empty(&t->settlings))
                return; /* what was settled goes first */
        if (session_request_is_pending(&t->call.request))
                return;      /* a JOIN, which may be done yet: then again */
        if (!t->is_joined) { /* where its connection has ended it is gone by that */
                call_cancel(&t->call);
                t->has_left = true;
                return;
        }

        call_cancel(&t->call);
        seat_drop_fetches(t);
        n = seat_joined(t, /* c= */ NULL, &ids);
        if (n > 0)
                seat_pack_leave(t, ids, (size_t) n, &m);
        t->has_left = n <= 0 || call_start(&t->call,
                                           s->roster,
                                           t->shard,
                                           FRAME_GROUP_LEAVE,
                                           &m,
                                           usec_add(io_now(s->io), s->config.timeout_usec)) < 0;
}

static void
on_goodbye(struct session_request *q, int r, const struct frame *answer, void *userdata) {
        (void) q;
        (void) r;
        (void) answer;
        (void) userdata;
        assert(false); /* it is cancelled at once */
}

/* Without memory: its leases end by themselves. */
static void seat_send_leave(struct seat *t, uint64_t *ids, size_t n) {
        struct session_request q = { .on_done = on_goodbye };
        Drmq__Proto__GroupLeaveRequest m;
        struct byte_writer w;

        seat_pack_leave(t, ids, n, &m);
        byte_writer_init(&w, 0);
        if (message_pack(&m, &w) >= 0 && session_send(t->session,
                                                      &q,
                                                      FRAME_GROUP_LEAVE,
                                                      /* flags= */ 0,
                                                      w.data,
                                                      w.size,
                                                      /* table= */ NULL,
                                                      0,
                                                      /* body= */ NULL,
                                                      0) >= 0)
                session_cancel(&q);
        byte_writer_done(&w);
}

void seat_say_goodbye(struct seat *t, const struct claim *c) {
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        int n;

        if (!t->is_joined || t->has_left)
                return;
        n = seat_joined(t, c, &ids);
        if (n <= 0)
                return;
        seat_push(t, /* is_all= */ true);
        if (t->is_joined)
                seat_send_leave(t, ids, (size_t) n);
}

/* ---- Joining ---- */

/* Counts the share if it may join, and names it in @partitions unless that is NULL. */
static void
share_name_in_join(const struct share *sh, Drmq__Proto__GroupJoinPartition *partitions, size_t *n) {
        if (!share_may_join(sh))
                return;
        if (partitions) {
                drmq__proto__group_join_partition__init(&partitions[*n]);
                partitions[*n].partition_id = sh->id;
                partitions[*n].offset = sh->first_offset;
        }
        (*n)++;
}

/* Returns the number of partitions in the next JOIN, and stores them in @partitions unless that is NULL. */
static size_t seat_name_in_join(struct seat *t, Drmq__Proto__GroupJoinPartition *partitions) {
        size_t n = 0;

        if (t->needs_full_join) {
                LIST_FOREACH(&t->shares, sh, struct share, of_seat)
                        share_name_in_join(sh, partitions, &n);
        } else
                LIST_FOREACH(&t->unjoined, sh, struct share, in_unjoined)
                        share_name_in_join(sh, partitions, &n);
        return n;
}

static void seat_pack_join(struct seat *t,
                           Drmq__Proto__GroupJoinRequest *m,
                           Drmq__Proto__GroupSettings *settings,
                           Drmq__Proto__GroupJoinPartition *partitions,
                           Drmq__Proto__GroupJoinPartition **pointers) {
        const struct sharer *s = t->sharer;

        drmq__proto__group_settings__init(settings);
        settings->lease_ms = s->config.lease_ms;
        settings->tries = s->config.tries;
        settings->backoff_min_ms = s->config.backoff_min_ms;
        settings->backoff_max_ms = s->config.backoff_max_ms;
        drmq__proto__group_join_request__init(m);
        m->group = s->group;
        m->member = s->id;
        m->name = s->name ?: (char *) "";
        m->window = t->window;
        m->settings = settings;
        m->confirms_from = s->config.confirms_from;
        m->reader = s->config.reader;
        m->partition = pointers;
        m->n_partition = seat_name_in_join(t, partitions);
        for (size_t i = 0; i < m->n_partition; i++)
                pointers[i] = &partitions[i];
}

void seat_join(struct seat *t) {
        t->needs_full_join = true;
        seat_join_new(t);
}

void seat_join_new(struct seat *t) {
        Drmq__Proto__GroupJoinRequest m;
        Drmq__Proto__GroupSettings settings;
        _cleanup_(mem_freep) Drmq__Proto__GroupJoinPartition *partitions = NULL;
        _cleanup_(mem_freep) Drmq__Proto__GroupJoinPartition **pointers = NULL;
        size_t n;

        t->needs_join = true;
        if (call_is_pending(&t->call) || t->has_left)
                return;

        if (!t->is_joined)
                t->needs_full_join = true;
        n = seat_name_in_join(t, /* partitions= */ NULL);
        if (n == 0) {
                if (t->needs_full_join && !list_is_empty(&t->settlings))
                        seat_retry_later(t);
                return;
        }
        partitions = new (Drmq__Proto__GroupJoinPartition, n);
        pointers = new (Drmq__Proto__GroupJoinPartition *, n);
        if (partitions && pointers) {
                seat_pack_join(t, &m, &settings, partitions, pointers);
                if (call_start(&t->call,
                               t->sharer->roster,
                               t->shard,
                               FRAME_GROUP_JOIN,
                               &m,
                               USEC_INFINITY) >= 0) {
                        t->is_full_join = t->needs_full_join;
                        t->needs_join = t->needs_full_join = false;
                        return;
                }
        }
        seat_retry_later(t);
}

/* What the answer says of one partition. */
static void share_on_joined(struct share *sh, const Drmq__Proto__GroupJoined *p) {
        uint32_t code = p->error ? p->error->code : DRMQ_ERROR_NONE;
        struct sharer *s = sh->claim->sharer;

        if (code == DRMQ_ERROR_UNKNOWN_PARTITION || drmq_error_is_retriable(code)) {
                roster_on_retry(s->roster, p->error);
                seat_retry_later(sh->seat);
                sh->seat->needs_join = true;
                sh->seat->needs_full_join = sh->seat->needs_full_join || sh->is_joined;
                if (code == DRMQ_ERROR_UNKNOWN_PARTITION) /* was the topic deleted? */
                        /* Last: without memory it fails, and its partitions are gone. */
                        claim_ask_metadata(sh->claim, ROSTER_SHARD_METADATA);
                return;
        }
        if (code != DRMQ_ERROR_NONE) {
                claim_on_joined(sh->claim,
                                drmq_error_to_errno(code),
                                p->error->text && p->error->text[0] ? p->error->text
                                                                    : drmq_error_text(code));
                return;
        }

        if (p->is_new || p->group_id != sh->group_id || p->n_resets != sh->n_resets)
                share_forget(sh);
        sh->group_id = p->group_id;
        sh->n_resets = p->n_resets;
        sh->is_joined = true;
        list_remove(&sh->in_unjoined);
        sh->first_offset = sh->anew_offset;
        share_on_pause(sh, p->why_paused);
        if (p->lease_ms > 0)
                s->lease_ms = s->lease_ms > 0 ? MIN(s->lease_ms, p->lease_ms) : p->lease_ms;
        claim_on_joined(sh->claim, 0, "");
}

static void seat_on_joined(struct seat *t, const Drmq__Proto__GroupJoinResponse *m) {
        struct sharer *s = t->sharer;
        uint64_t connection = session_n_connections(t->call.session);
        const bool has_moved = t->session != t->call.session || t->connection != connection;

        if (t->is_joined && has_moved) {
                seat_drop_fetches(t);
                seat_return_settlings(t);
        }
        /* The partitions that the JOIN did not name are still bound to the old connection. */
        if (!t->is_full_join && (has_moved || !t->is_joined))
                t->needs_join = t->needs_full_join = true;
        t->session = t->call.session; /* I1 */
        t->connection = connection;
        t->is_joined = true;
        for (size_t i = 0; i < m->n_partition; i++) {
                struct share *sh = share_find(s, m->partition[i]->partition_id);

                if (sh && sh->seat == t)
                        share_on_joined(sh, m->partition[i]);
                else if (!m->partition[i]->error) { /* it was unsubscribed meanwhile */
                        seat_push(t, /* is_all= */ true);
                        seat_send_leave(t, &m->partition[i]->partition_id, 1);
                }
        }
}

static void seat_on_refused(struct seat *t, int r, const char *text) {
        struct sharer *s = t->sharer;
        bool was_told = false;

        /* Each of its topics may be told to who subscribes: none of them twice, as they go. */
        for (struct list *l = t->shares.next; l != &t->shares;) {
                struct share *sh = list_entry(l, struct share, of_seat);

                l = l->next;
                if (!sh->claim->was_ready && sh->claim->state == CLAIM_JOINING) {
                        claim_on_joined(sh->claim, r, text);
                        was_told = true;
                        l = t->shares.next; /* its partitions have gone */
                }
        }
        if (!was_told)
                sharer_fail(s, r, "group \"%s\": %s", s->group, text);
        if (!list_is_empty(&t->shares)) {
                t->needs_join = true;
                t->needs_full_join = t->needs_full_join || t->is_full_join;
                seat_retry_later(t);
        }
}

static void on_seat_call(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct seat *t = userdata;
        char words[CALL_TEXT_MAX];

        if (c->type == FRAME_GROUP_LEAVE) {
                t->has_left = true; /* or it is gone, and the leader finds that out */
                return;
        }
        if (r < 0) {
                memcpy(words, text, strnlen(text, sizeof(words) - 1) + 1);
                words[sizeof(words) - 1] = 0;
                seat_on_refused(t, r, words);
                if (t->is_leaving)
                        seat_leave(t);
                return;
        }

        seat_on_joined(t, (const void *) answer);
        /* Others may have waited for that: share_may_join(). */
        LIST_FOREACH(&t->sharer->seats, other, struct seat, link)
                if (other->needs_join && !heap_node_is_linked(&other->retry_timer.node))
                        seat_join_new(other);
        seat_push(t, /* is_all= */ false);
        seat_fetch(t);
        if (t->is_leaving)
                seat_leave(t);
}

/* ---- Splits ---- */

static bool share_is_settling(const struct share *sh) {
        LIST_FOREACH(&sh->seat->settlings, g, struct settling, link)
                for (size_t i = 0; i < g->n; i++)
                        if (le64_get(g->rows[i].partition_id) == sh->id)
                                return true;
        return false;
}

/* The node relays the requests of the old seat, so there is no hurry. A fetch that is abandoned could take messages
 * with it, and a LEAVE of the new seat could overtake acknowledgements. If the old shard has no leader, nothing is
 * relayed, so the shares go at once and take their acknowledgements along. */
void seat_move_shares(struct seat *t) {
        const bool is_stranded = !t->is_joined && t->n_sent == 0 && t->n_fetches == 0 &&
                                 roster_leader(t->sharer->roster, t->shard) == 0;

        if (!t->has_moving || t->is_leaving || (call_is_pending(&t->call) && !is_stranded))
                return;
        if (is_stranded) {
                call_cancel(&t->call);
                seat_retry_later(t); /* for the shares that stay */
        }

        t->has_moving = false;
        LIST_FOREACH(&t->shares, sh, struct share, of_seat) {
                struct seat *next;

                if (sh->next_shard == 0)
                        continue;
                next = sh->fetch || (!is_stranded && share_is_settling(sh))
                               ? NULL
                               : seat_get(t->sharer, sh->next_shard);
                if (!next || (is_stranded && seat_pass_rows(t, sh->id, next) < 0)) {
                        t->has_moving = true;
                        continue;
                }
                sh->seat = next;
                sh->next_shard = 0;
                list_remove(&sh->of_seat);
                list_append(&next->shares, &sh->of_seat);
                list_remove(&sh->in_unjoined);
                if (!sh->is_joined)
                        list_append(&next->unjoined, &sh->in_unjoined);
                next->needs_join = next->needs_full_join = true;
        }
        LIST_FOREACH(&t->sharer->seats, other, struct seat, link)
                if (other != t && other->needs_join &&
                    !heap_node_is_linked(&other->retry_timer.node))
                        seat_join_new(other);
}

/* ---- How much ---- */

/* Leasing, fetching and settling a window takes up to this many round trips, however fast the caller is. */
#define WINDOW_ROUND_TRIPS 6u

void share_on_settled(struct share *sh, uint64_t n) {
        struct seat *t = sh->seat;
        struct sharer *s = t->sharer;
        const usec_t quick_usec = sh->is_fair         ? SHARER_FAIR_QUICK_USEC
                                  : t->has_priorities ? SHARER_URGENT_QUICK_USEC
                                                      : SHARER_QUICK_USEC;
        const usec_t slow_usec = sh->is_fair         ? SHARER_FAIR_SLOW_USEC
                                 : t->has_priorities ? SHARER_URGENT_SLOW_USEC
                                                     : SHARER_SLOW_USEC;
        const uint32_t window_min =
                sh->is_fair && !s->pace.is_parallel ? SHARER_FAIR_WINDOW_MIN : SHARER_WINDOW_MIN;
        uint32_t window = t->window;
        usec_t now, took;

        if (sh->is_fair && sh->holdings.n_kept == 0)
                sh->idle_usec = io_now(s->io);
        sh->n_round += n;
        if (s->config.window > 0 || s->is_stopped || sh->n_round < window)
                return;

        now = io_now(s->io);
        took = usec_sub(now, sh->round_usec);
        if (t->session)
                took = usec_sub(took, WINDOW_ROUND_TRIPS * session_round_trip_usec(t->session));
        if (took <= quick_usec && sh->has_run_dry)
                window *= 2;
        window = MIN(MAX(window, window_min),
                     t->has_priorities || sh->is_fair ? SHARER_URGENT_WINDOW_MAX
                                                      : SHARER_WINDOW_MAX);
        for (; took > slow_usec && window > window_min; took /= 2)
                window /= 2;
        sh->n_round = 0;
        sh->round_usec = now;
        sh->has_run_dry = false;
        if (window != t->window) {
                t->window = window;
                seat_join(t);
        }
}

/* ---- Life ---- */

struct seat *seat_get(struct sharer *s, uint64_t shard) {
        struct seat *t;

        LIST_FOREACH(&s->seats, other, struct seat, link)
                if (other->shard == shard)
                        return other;

        t = new0(struct seat, 1);
        if (!t)
                return NULL;
        t->sharer = s;
        t->shard = shard;
        t->window = s->is_stopped ? 0 : s->config.window ?: SHARER_WINDOW_MIN;
        t->is_leaving = t->has_left = s->is_leaving; /* too late */
        list_init(&t->shares);
        list_init(&t->unjoined);
        list_init(&t->fetches);
        list_init(&t->settlings);
        call_init(&t->call, on_seat_call, t);
        t->retry_timer = (struct io_timer){ .on_timer = on_retry, .userdata = t };
        t->silence_timer = (struct io_timer){ .on_timer = on_silence, .userdata = t };
        list_append(&s->seats, &t->link);
        return t;
}

void seat_free(struct seat *t) {
        struct io *io = t->sharer->io;

        assert(list_is_empty(&t->shares));

        call_done(&t->call);
        seat_drop_fetches(t);
        seat_drop_settlings(t);
        io_timer_cancel(io, &t->retry_timer);
        io_timer_cancel(io, &t->silence_timer);
        list_remove(&t->link);
        mem_free(t);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of coordinator.h. */
#include "base/text/job-result.h"
#include "drmqd/core/groups/coordinator.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/messages.h"
#include "drmqd/core/conn/conn.h"
#include "drmqd/core/groups/admission.h"
#include "drmqd/core/groups/ages.h"
#include "drmqd/core/groups/dead-letter.h"
#include "drmqd/core/groups/history-limits.h"
#include "drmqd/core/groups/idle.h"
#include "drmqd/core/groups/outputs.h"
#include "drmqd/core/groups/removed.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "state/groups/leases/attempts.h"
#include "state/groups/dispatch/retry-order.h"
#include "state/groups/timer-clock.h"

/* An entry is proposed before it grows past this. */
#define OPERATIONS_BYTES (UINT32_C(1) << 20)
/* Past this also where a barrier waits, which waits for that as well: an entry has a limit, and what one
 * request says may be nearly as large. */
#define GATHERED_BYTES (UINT32_C(4) << 20)
/* Deadlines are looked at so often, while there are any. */
#define DEADLINE_USEC (250 * USEC_PER_MSEC)
#define PUT_OFF_USEC (1 * USEC_PER_SEC)
/* What had no room in the log is said again after this. */
#define AGAIN_USEC USEC_PER_SEC
/* The timer clock is corrected if it differs from the wall clock by more than this. */
#define TIMER_ERROR_MS_MAX INT64_C(250)
#define HELD_MS_MIN INT64_C(1000)
#define SEATS_CHECKED_MIN 16u
#define MANY_DELAYED 8192u

/* An entry on its way, and who waits for it. */
struct flight {
        struct list link;
        struct waiter waiter;
        struct list asks;
        struct coordinator *coordinator;
        bool is_of_barriers; /* what they have proposed */
};

/* An entry that enables an index of the state. It must precede the first batch that needs the index. */
struct enabling {
        struct waiter waiter;
        bool is_in_flight;
};

struct coordinator {
        struct broker *broker;
        struct shard *shard;
        struct byte_writer body;
        size_t n_ops;
        bool is_passed;   /* barriers have run since something is in body: it is next */
        struct list asks; /* for what is in body */
        struct list barriers;
        struct list seats;
        struct list flights;
        bool is_leading;
        struct enabling delays, priorities;
        struct group_ask tick_ask, fair_ask;
        bool is_ticking, is_becoming_fair; /* that operation is on its way to the log */
        struct group_ask window_ask;       /* for the operation that changes the window for keys */
        usec_t window_usec;                /* the next one is not written before */
        struct io_timer due;               /* something delayed is */
        struct io_timer deadline;          /* a look at the leases */
        bool watches_deadlines;
        usec_t earliest_usec;   /* no lease ends before this time */
        uint64_t checked_index; /* of the state, when all groups were last checked */
        usec_t put_off_usec;    /* since then some have no room to say anything; 0: all have */
        bool has_recalled;      /* something, since an entry was refused */
        usec_t return_usec; /* when who is at no connection is gone; 0: that has been looked at */
        struct dead_letters *dead_letters;
        struct admission *admission;
        struct ages *ages;
        struct idle_sweeper *idle_sweeper;
        struct output_watch *output_watch;
        struct claim {
                uint64_t group_id;
                struct offsets offsets;
        } * claims; /* by the barriers that run; claims_clear(), mem_free() */
        size_t n_claims, n_claims_allocated;
};

static void coordinator_on_due(struct io_timer *t, void *userdata);
static void coordinator_on_deadline(struct io_timer *t, void *userdata);
static bool coordinator_check_groups(struct coordinator *c);

int coordinator_new(struct broker *b, struct shard *s, struct coordinator **ret) {
        struct coordinator *c = new0(struct coordinator, 1);

        if (!c)
                return -ENOMEM;

        c->broker = b;
        c->shard = s;
        byte_writer_init(&c->body, 0);
        list_init(&c->asks);
        list_init(&c->barriers);
        list_init(&c->seats);
        list_init(&c->flights);
        list_init(&c->window_ask.link);
        c->due = (struct io_timer){ .on_timer = coordinator_on_due, .userdata = c };
        c->deadline = (struct io_timer){ .on_timer = coordinator_on_deadline, .userdata = c };
        c->ages = ages_new(b, s);
        c->idle_sweeper = idle_sweeper_new(b, s);
        c->output_watch = output_watch_new(b, s);
        if (!c->ages || !c->idle_sweeper || !c->output_watch ||
            dead_letters_new(b, s, c, &c->dead_letters) < 0 ||
            admission_new(b, s, c, &c->admission) < 0) {
                ages_free(c->ages);
                idle_sweeper_free(c->idle_sweeper);
                output_watch_free(c->output_watch);
                dead_letters_free(c->dead_letters);
                mem_free(c);
                return -ENOMEM;
        }
        *ret = c;
        return 0;
}

/* ---- Operations ---- */

static void coordinator_propose(struct coordinator *c);
static void coordinator_watch_deadlines(struct coordinator *c);

struct byte_writer *coordinator_write(struct coordinator *c) {
        c->n_ops++;
        return &c->body;
}

/* Not while a request writes: what it says stays in one entry. */
static void coordinator_begin_more(struct coordinator *c) {
        const uint32_t n_bytes = list_is_empty(&c->barriers) ? OPERATIONS_BYTES : GATHERED_BYTES;

        if (c->body.size >= n_bytes && c->is_leading)
                coordinator_propose(c);
}

void coordinator_ask(struct coordinator *c,
                     struct group_ask *ask,
                     void (*on_done)(struct group_ask *ask, int error, const uint8_t *results)) {
        coordinator_begin_more(c);
        ask->first = c->n_ops;
        ask->on_done = on_done;
        list_append(&c->asks, &ask->link);
}

void coordinator_skip_results(const struct coordinator *c, struct group_ask *ask) {
        ask->first = c->n_ops;
}

void coordinator_wait(struct coordinator *c,
                      struct group_barrier *barrier,
                      void (*run)(struct group_barrier *barrier, int error)) {
        barrier->run = run;
        list_append(&c->barriers, &barrier->link);
}

static void asks_tell(struct list *asks, int error, const uint8_t *results) {
        struct group_ask *ask;

        while ((ask = list_pop(asks, struct group_ask, link))) /* I1 */
                ask->on_done(ask, error, error < 0 ? NULL : results + ask->first);
}

/* Which entry each was in is not known: what was not given back after all ends by its deadline. */
static void coordinator_forget_recalls(struct coordinator *c) {
        if (!c->has_recalled)
                return;
        c->has_recalled = false;
        MAP_FOREACH(&c->shard->state->groups.by_id, n) {
                const struct group *g = CONTAINER_OF(n, struct group, by_id);

                MAP_FOREACH(&g->leases, k)
                        CONTAINER_OF(k, struct lease, by_offset)->is_recalling = false;
        }
}

/* An entry is not in the log, and we lead still. Who asked says it again himself; that somebody is gone,
 * and that something is due, is for us to say. What else there was ends with its leases. */
static void coordinator_on_refused(struct coordinator *c) {
        const usec_t again_usec = usec_add(io_now(c->broker->io), AGAIN_USEC);

        if (!c->is_leading)
                return;
        coordinator_forget_recalls(c);
        (void) io_timer_set(c->broker->io, &c->due, again_usec);
        if (c->return_usec == 0)
                c->return_usec = again_usec;
        coordinator_watch_deadlines(c);
}

static void flight_on_done(struct waiter *w, int error) {
        struct flight *f = CONTAINER_OF(w, struct flight, waiter);
        struct coordinator *c = f->coordinator;
        const uint64_t flying = shard_last_flying(c->shard);

        /* One of several may be refused while the others are on their way. What Raft adds may have the
         * ticket of one that was refused: it is not told twice. */
        if (error < 0 && f->is_of_barriers && c->is_leading && flying > 0 && flying != w->ticket) {
                shard_wait(c->shard, w, flying, flight_on_done);
                return;
        }
        if (error < 0 && !f->is_of_barriers)
                coordinator_on_refused(c);
        list_remove(&f->link);
        asks_tell(&f->asks, error, c->shard->state->groups.results);
        mem_free(f);
}

static void list_move(struct list *to, struct list *from) {
        list_init(to);
        if (list_is_empty(from))
                return;
        *to = *from;
        to->next->prev = to->prev->next = to;
        list_init(from);
}

/* What has gathered becomes an entry. */
static void coordinator_propose(struct coordinator *c) {
        struct proposal *p = proposal_new(ENTRY_GROUP, 0);
        struct flight *f = new0(struct flight, 1);
        struct list asks;

        list_move(&asks, &c->asks);
        c->n_ops = 0;
        c->is_passed = false;
        if (!p || !f || proposal_take_body(p, &c->body) < 0) {
                byte_writer_done(&c->body);
                proposal_free(p);
                mem_free(f);
                coordinator_on_refused(c);
                asks_tell(&asks, -ENOMEM, NULL);
                return;
        }

        f->coordinator = c;
        list_move(&f->asks, &asks);
        list_append(&c->flights, &f->link);
        shard_propose(c->shard, p, shard_append_time_ms(c->shard), &f->waiter, flight_on_done);
}

static void on_enabled(struct waiter *w, _unused_ int error) {
        CONTAINER_OF(w, struct enabling, waiter)->is_in_flight = false;
}

static void coordinator_enable(struct coordinator *c,
                               struct enabling *e,
                               void (*write_operation)(struct byte_writer *w)) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct proposal *p;

        if (e->is_in_flight)
                return;

        write_operation(&w);
        p = proposal_new(ENTRY_GROUP, 0);
        if (!p || proposal_take_body(p, &w) < 0) {
                proposal_free(p);
                return;
        }
        e->is_in_flight = true;
        shard_propose(c->shard, p, shard_append_time_ms(c->shard), &e->waiter, on_enabled);
}

void coordinator_index_delays(struct coordinator *c) {
        if (!c->shard->state->groups.delays.is_enabled)
                coordinator_enable(c, &c->delays, group_write_index_delays);
}

void coordinator_index_priorities(struct coordinator *c) {
        if (!c->shard->state->groups.has_priorities)
                coordinator_enable(c, &c->priorities, group_write_index_priorities);
}

static void claims_clear(struct coordinator *c) {
        for (size_t i = 0; i < c->n_claims; i++)
                offsets_done(&c->claims[i].offsets);
        c->n_claims = 0;
}

/* What was claimed of a group; NULL: no memory. */
static struct offsets *claims_of(struct coordinator *c, uint64_t group_id) {
        for (size_t i = 0; i < c->n_claims; i++)
                if (c->claims[i].group_id == group_id)
                        return &c->claims[i].offsets;
        if (!grow(c->claims, c->n_claims_allocated, c->n_claims + 1))
                return NULL;
        c->claims[c->n_claims].group_id = group_id;
        offsets_init(&c->claims[c->n_claims].offsets);
        return &c->claims[c->n_claims++].offsets;
}

bool coordinator_is_claimed(struct coordinator *c, uint64_t group_id, uint64_t offset) {
        for (size_t i = 0; i < c->n_claims; i++)
                if (c->claims[i].group_id == group_id)
                        return offsets_has(&c->claims[i].offsets, offset);
        return false;
}

int coordinator_claim(struct coordinator *c, const struct group_settle *q) {
        struct group *g = groups_find_id(&c->shard->state->groups, q->group_id);
        struct offsets *claims;

        if (!g || !group_holds(g, q->n_resets, q->first, q->last, q->delivery))
                return 0;
        claims = claims_of(c, q->group_id);
        if (!claims)
                return -ENOMEM;
        if (offsets_count(claims, q->first, q->last) > 0)
                return 0;
        return offsets_add(claims, q->first, q->last) < 0 ? -ENOMEM : 1;
}

/* Barriers have their turn: what they propose is in flight until the last ticket of now is done (I2); or
 * not at all, where it was refused at once. */
static void coordinator_run_barriers(struct coordinator *c) {
        const uint64_t ticket = shard_next_ticket(c->shard);
        struct group_barrier *barrier;
        struct list barriers;
        struct flight *f;

        claims_clear(c);
        list_move(&barriers, &c->barriers);
        while ((barrier = list_pop(&barriers, struct group_barrier, link)))
                barrier->run(barrier, 0);
        if (shard_next_ticket(c->shard) == ticket || shard_last_flying(c->shard) == 0 ||
            !c->is_leading)
                return;

        f = new0(struct flight, 1);
        if (!f) {
                broker_fail(c->broker, -ENOMEM, "cannot track a consumer-group operation");
                return;
        }
        f->coordinator = c;
        f->is_of_barriers = true;
        list_init(&f->asks);
        list_append(&c->flights, &f->link);
        shard_wait(c->shard, &f->waiter, shard_last_flying(c->shard), flight_on_done);
}

static void coordinator_refuse(struct coordinator *c, int error) {
        struct group_barrier *barrier;
        struct list asks;

        byte_writer_done(&c->body);
        c->n_ops = 0;
        c->is_passed = false;
        list_move(&asks, &c->asks);
        asks_tell(&asks, error, NULL);
        while ((barrier = list_pop(&c->barriers, struct group_barrier, link)))
                barrier->run(barrier, error);
}

bool coordinator_is_at_rest(const struct coordinator *c) {
        return c->n_ops == 0 && list_is_empty(&c->flights);
}

static void on_window_logged(struct group_ask *ask, int error, _unused_ const uint8_t *results) {
        struct coordinator *c = CONTAINER_OF(ask, struct coordinator, window_ask);

        c->window_usec = error < 0 ? usec_add(io_now(c->broker->io), AGAIN_USEC) : 0;
}

/* An idle shard logs at most one entry in this interval to free expired SQS de-duplication ids. */
#define QUEUE_ID_LINGER_MS 1000

/* Logs limits.dedup_ids and limits.dedup_age, so that all replicas adopt them at the same entry. A leader
 * whose replica of shard 0 lags must not bring back older settings: a smaller window would evict keys.
 * Only an entry frees the expired ids of queues, so a shard that is idle or throttled logs the same window again. */
void coordinator_follow_window(struct coordinator *c) {
        const struct key_window *logged = &c->shard->state->keys.window;
        const struct broker *b = c->broker;
        const struct state *metadata;

        if (!c->is_leading)
                return;
        if (logged->n_max == b->dedup_ids && logged->age_ms == b->dedup_age_ms &&
            (!c->shard->state->keys.oldest_queue_id ||
             !keys_have_expired_queue_id(&c->shard->state->keys,
                                         shard_append_time_ms(c->shard) - QUEUE_ID_LINGER_MS)))
                return;
        metadata = broker_metadata_state(b);
        if (c->shard->number == SHARD_METADATA || b->stage != BROKER_SERVING ||
            metadata->cluster.n_setting_changes != b->n_setting_changes ||
            metadata->time_ms < logged->as_of_ms || io_now(b->io) < c->window_usec)
                return;

        c->window_usec = USEC_INFINITY;
        coordinator_ask(c, &c->window_ask, on_window_logged);
        key_window_write(coordinator_write(c),
                         &(struct key_window){ b->dedup_ids,
                                               b->dedup_age_ms,
                                               MAX(metadata->time_ms, INT64_C(1)) });
}

void coordinator_settle(struct coordinator *c) {
        if (!c->is_leading) {
                if (c->n_ops > 0 || !list_is_empty(&c->asks) || !list_is_empty(&c->barriers))
                        coordinator_refuse(c, -ESTALE);
                return;
        }
        if (BUG(EXPIRE_FIRST))
                (void) coordinator_check_groups(c);
        if (c->n_ops == 0)
                asks_tell(&c->asks,
                          0,
                          c->shard->state->groups.results); /* of nothing that is logged */
        if (!list_is_empty(&c->barriers)) {
                if (!list_is_empty(&c->flights))
                        return;
                if (c->is_passed) {
                        coordinator_propose(c);
                        if (!list_is_empty(&c->flights))
                                return;
                }
                coordinator_run_barriers(c);
                if (!list_is_empty(&c->flights)) {
                        c->is_passed = c->n_ops > 0;
                        return;
                }
        }
        if (c->n_ops > 0)
                coordinator_propose(c);
}

/* ---- Members ---- */

static void seat_free(struct seat *seat) {
        if (seat->member)
                seat->member->owner = NULL;
        list_remove(&seat->of_conn);
        list_remove(&seat->of_coordinator);
        mem_free(seat);
}

static struct seat *member_seat(const struct member *m) {
        return m->owner ? CONTAINER_OF(m->owner, struct seat, member) : NULL;
}

bool member_is_at(const struct member *m, const struct conn *conn) {
        const struct seat *seat = member_seat(m);

        return seat && seat->conn == conn;
}

void coordinator_send_again(struct coordinator *c, struct member *m) {
        LIST_FOREACH(&m->leases, l, struct lease, of_member)
                if (l->next_offset > l->first) {
                        lease_send_again(l, l->first);
                        coordinator_extend(c, l);
                }
}

int coordinator_seat(struct coordinator *c, struct member *m, struct conn *conn) {
        struct seat *seat = member_seat(m);

        if (!seat) {
                seat = new0(struct seat, 1);
                if (!seat)
                        return -ENOMEM;
                list_init(&seat->of_conn);
                list_append(&c->seats, &seat->of_coordinator);
                seat->coordinator = c;
                seat->member = m;
                m->owner = &seat->member;
        }
        seat->lease_ms = m->group->settings.lease_ms;
        if (seat->conn != conn)
                coordinator_send_again(c, m);
        seat->conn = conn;
        list_remove(&seat->of_conn);
        list_append(&conn->seats, &seat->of_conn); /* I3 */
        return 0;
}

void coordinator_recall(struct coordinator *c, struct member *m, bool is_all) {
        const struct group *g = m->group;

        MAP_FOREACH(&m->unsent, n) {
                struct lease *l = CONTAINER_OF(n, struct lease, in_unsent);
                uint64_t first, last;

                if ((l->is_inherited && !is_all) || l->is_started ||
                    !lease_next_run(l, &first, &last))
                        continue;
                group_write_settle(
                        coordinator_write(c),
                        &(struct group_settle){ .outcome = l->is_inherited ? OUTCOME_RELEASE
                                                                           : OUTCOME_RECALL,
                                                .group_id = g->id,
                                                .n_resets = g->n_resets,
                                                .first = first,
                                                .last = MIN(l->last, l->recalled_offset - 1),
                                                .delivery = l->delivery });
                /* Nor is it, until that is applied: another may get it under the same number. */
                lease_recall(l, first);
                c->has_recalled = true;
        }
}

#define REASON_GONE "disconnected or stopped responding"
#define REASON_LEASE "the lease of worker"

static bool has_text(const struct failure *f, const char *text, bool is_at_end) {
        const size_t n = strlen(text);

        return f->n_text >= n && memcmp(f->text + (is_at_end ? f->n_text - n : 0), text, n) == 0;
}

bool coordinator_saw_crash(const struct group *g, uint64_t offset) {
        const struct failure *f = failures_find(g, offset);

        return f && f->kind == FAILURE_REASON &&
               (has_text(f, CRASH_REASON, /* is_at_end= */ false) ||
                has_text(f, REASON_LEASE, /* is_at_end= */ false) ||
                has_text(f, REASON_GONE, /* is_at_end= */ true));
}

/* Gives the reason for a message of @m that fails by the next operation: "@what @m's name @how".
 * A member without a lease needs one too, because an entry that is not applied yet may give it a lease. */
static void
write_reason(struct coordinator *c, const struct member *m, const char *what, const char *how) {
        char text[MEMBER_NAME_MAX + 128];
        struct failure_report report = { .last = OFFSET_MAX,
                                         .failure = { .kind = FAILURE_REASON,
                                                      .text = (const uint8_t *) text } };

        (void) snprintf(text, sizeof(text), "%s%s%s %s", what, m->name[0] ? " " : "", m->name, how);
        report.failure.n_text = strlen(text);
        if (m->n_leased > 0 &&
            lease_has_history(list_entry(m->leases.next, struct lease, of_member)))
                (void) history_prepare(c->broker, c->shard, /* w= */ NULL);
        failures_write(&c->body, &report, 1);
}

void coordinator_dismiss(struct coordinator *c, struct member *m) {
        coordinator_begin_more(c);
        coordinator_recall(c, m, /* is_all= */ true);
        write_reason(c, m, "worker", REASON_GONE);
        group_write_leave(coordinator_write(c), m->group->id, m->id, LEAVE_GONE);
}

void seats_on_conn_gone(struct list *seats) {
        struct seat *seat;

        while ((seat = list_first(seats, struct seat, of_conn))) {
                struct coordinator *c = seat->coordinator;

                if (c->is_leading && seat->member && !seat->member->joining &&
                    c->broker->stage == BROKER_SERVING)
                        coordinator_dismiss(c, seat->member);
                seat_free(seat);
        }
}

void seats_depart(struct list *seats) {
        struct seat *seat;

        while ((seat = list_first(seats, struct seat, of_conn))) {
                struct coordinator *c = seat->coordinator;
                struct member *m = seat->member;

                if (c->is_leading && m && !m->joining && c->broker->stage == BROKER_SERVING) {
                        coordinator_begin_more(c);
                        coordinator_recall(c, m, /* is_all= */ false);
                        group_write_leave(
                                coordinator_write(c), m->group->id, m->id, LEAVE_DEPARTED);
                }
                seat_free(seat);
        }
}

void seats_forget_absent(struct list *seats, size_t n_partitions) {
        /* More seats are checked than the request can add, so absent ones do not accumulate. */
        for (size_t i = 0; i < 2 * n_partitions + SEATS_CHECKED_MIN; i++) {
                struct seat *seat = list_pop(seats, struct seat, of_conn);

                if (!seat)
                        return;
                if (seat->member)
                        list_append(seats, &seat->of_conn);
                else
                        seat_free(seat);
        }
}

/* ---- Leases ---- */

static usec_t lease_usec(struct coordinator *c, const struct lease *l) {
        const uint32_t lease_ms = l->member->group->settings.lease_ms;
        const struct seat *seat = member_seat(l->member);

        /* The lower bound lets acknowledgements reach a new leader before it ends a held lease. */
        if (l->until_ms > 0)
                return (usec_t) MIN(MAX(l->until_ms - shard_timer_ms(c->shard), HELD_MS_MIN),
                                    (int64_t) GROUP_LEASE_MS_MAX) *
                       USEC_PER_MSEC;
        return MAX(lease_ms, seat ? seat->lease_ms : 0) * USEC_PER_MSEC;
}

static void coordinator_watch_deadlines(struct coordinator *c) {
        if (c->watches_deadlines)
                return;
        c->watches_deadlines = io_timer_set(c->broker->io,
                                            &c->deadline,
                                            usec_add(io_now(c->broker->io), DEADLINE_USEC)) >= 0;
}

void coordinator_extend(struct coordinator *c, struct lease *l) {
        struct list *deadlines = &l->member->group->deadlines, *behind = deadlines;

        l->deadline_usec = usec_add(io_now(c->broker->io), lease_usec(c, l));
        c->earliest_usec = MIN(c->earliest_usec, l->deadline_usec);
        if (l->begun_usec == 0)
                l->begun_usec = io_now(c->broker->io);
        list_remove(&l->by_deadline);
        /* Those that end later were given when leases of the group were longer. */
        while (behind->prev != deadlines &&
               list_entry(behind->prev, struct lease, by_deadline)->deadline_usec >
                       l->deadline_usec)
                behind = behind->prev;
        list_append(behind, &l->by_deadline);
        if (list_is_empty(&l->member->group->timed))
                list_append(&c->shard->state->groups.timed, &l->member->group->timed);
        coordinator_watch_deadlines(c);
}

static void write_outcome(struct coordinator *c,
                          const struct lease *l,
                          enum group_outcome outcome,
                          uint64_t first,
                          uint64_t last) {
        const struct group *g = l->member->group;

        if (outcome == OUTCOME_NACK || outcome == OUTCOME_LAPSE)
                write_reason(c, l->member, REASON_LEASE, "expired");

        group_write_settle(coordinator_write(c),
                           &(struct group_settle){ .outcome = outcome,
                                                   .group_id = g->id,
                                                   .n_resets = g->n_resets,
                                                   .first = first,
                                                   .last = last,
                                                   .delivery = l->delivery });
}

/* It was sent, and nobody has said anything of it: the first message that is not settled has failed, what
 * was taken ahead has not. What is being recalled is not in it: when that is applied, others have it,
 * perhaps under the same number. */
static void coordinator_expire(struct coordinator *c, struct lease *l) {
        const uint64_t first = offsets_next_gap(&l->member->group->done, l->first);
        uint64_t end = MIN(l->last + 1, l->next_offset);

        if (l->is_recalling)
                end = MIN(end, l->recalled_offset);
        if (first >= end)
                return;
        write_outcome(c,
                      l,
                      lease_awaits_start(l) || lease_awaits_room(l) ? OUTCOME_RELEASE
                                                                    : OUTCOME_NACK,
                      first,
                      first);
        if (first + 1 < end)
                write_outcome(c, l, OUTCOME_RELEASE, first + 1, end - 1);
}

bool lease_is_at_work(const struct lease *l) {
        return offsets_next_gap(&l->member->group->done, l->first) < l->next_offset;
}

void coordinator_extend_unsent(struct coordinator *c, struct member *m) {
        MAP_FOREACH(&m->unsent, n) {
                struct lease *l = CONTAINER_OF(n, struct lease, in_unsent);

                if (!lease_is_at_work(l))
                        coordinator_extend(c, l);
        }
}

/* It does not even ask for it. Who is at other messages of the partition keeps them: he is slow, and
 * others may have what he has no room for. Else all that he has goes with him. */
static void coordinator_miss(struct coordinator *c, struct member *m, usec_t now) {
        LIST_FOREACH(&m->leases, l, struct lease, of_member)
                if (l->deadline_usec > now && lease_is_at_work(l)) {
                        MAP_FOREACH(&m->unsent, n)
                                coordinator_extend(c, CONTAINER_OF(n, struct lease, in_unsent));
                        coordinator_recall(c, m, /* is_all= */ true);
                        return;
                }

        coordinator_dismiss(c, m);
        LIST_FOREACH(&m->leases, l, struct lease, of_member)
                coordinator_extend(c, l);
}

/* Return: whether there are leases. */
static bool coordinator_check_group(struct coordinator *c, struct group *g, usec_t now) {
        struct lease *l;

        while ((l = list_first(&g->deadlines, struct lease, by_deadline)) &&
               l->deadline_usec <= now) {
                /* A million may end together, and an entry has a limit. */
                coordinator_begin_more(c);
                if (l->until_ms > 0)
                        write_outcome(c,
                                      l,
                                      lease_awaits_room(l) ? OUTCOME_RELEASE : OUTCOME_LAPSE,
                                      l->first,
                                      l->last);
                else if (lease_is_at_work(l))
                        coordinator_expire(c, l);
                else
                        coordinator_miss(c, l->member, now);
                coordinator_extend(c, l); /* until that is applied */
        }
        if (l)
                c->earliest_usec = MIN(c->earliest_usec, l->deadline_usec);
        return !list_is_empty(&g->deadlines);
}

/* A member that has not joined this leader has no window. It may still be running its jobs, so it stays until
 * its leases run out (coordinator_miss()) or are settled. */
static void coordinator_check_returned(struct coordinator *c) {
        c->return_usec = 0;
        MAP_FOREACH(&c->shard->state->groups.by_id, n) {
                const struct group *g = CONTAINER_OF(n, struct group, by_id);

                MAP_FOREACH(&g->members, k) {
                        struct member *m = CONTAINER_OF(k, struct member, by_id);

                        if (m->owner || m->joining || m->has_departed)
                                continue;
                        if (m->window == 0 && m->n_leased > 0)
                                coordinator_await_return(c);
                        else
                                coordinator_dismiss(c, m);
                }
        }
}

void coordinator_await_return(struct coordinator *c) {
        if (c->return_usec == 0)
                c->return_usec = usec_add(io_now(c->broker->io), GROUP_RETURN_USEC);
        coordinator_watch_deadlines(c);
}

/* Return: whether there are leases. */
static bool coordinator_check_groups(struct coordinator *c) {
        const usec_t now = io_now(c->broker->io);
        bool has_leases = false;

        if (now < c->earliest_usec && c->checked_index == c->shard->state->index)
                return c->earliest_usec != USEC_INFINITY;
        c->earliest_usec = USEC_INFINITY;
        c->checked_index = c->shard->state->index;
        LIST_FOREACH(&c->shard->state->groups.timed, g, struct group, timed)
                if (coordinator_check_group(c, g, now))
                        has_leases = true;
                else
                        list_remove(&g->timed);
        return has_leases;
}

/* A timer comes after all that has arrived: so nothing ends that was extended, or settled, in time while
 * this process stood still. Where some of it waits for room to be read, it has a while for that. */
static void coordinator_on_deadline(struct io_timer *t, void *userdata) {
        struct coordinator *c = userdata;
        const usec_t now = io_now(c->broker->io);
        bool has_leases;

        (void) t;
        c->watches_deadlines = false;
        if (!c->is_leading || c->shard->is_stopping) /* the next leader sees to it */
                return;
        if (list_is_empty(&c->broker->paused_small_conns))
                c->put_off_usec = 0;
        else if (c->put_off_usec == 0)
                c->put_off_usec = now;
        if (c->put_off_usec > 0 && now < usec_add(c->put_off_usec, PUT_OFF_USEC)) {
                coordinator_watch_deadlines(c);
                broker_settle(c->broker);
                return;
        }
        if (c->return_usec != 0 && now >= c->return_usec)
                coordinator_check_returned(c);
        has_leases = coordinator_check_groups(c);
        if (has_leases || c->return_usec != 0)
                coordinator_watch_deadlines(c);
        else
                c->put_off_usec = 0; /* the next one is another matter */
        broker_settle(c->broker);
}

/* ---- Time ---- */

static bool timer_clock_is_off(struct shard *s) {
        const int64_t error_ms = shard_timer_ms(s) - shard_now_ms(s);

        return (error_ms > TIMER_ERROR_MS_MAX || error_ms < -TIMER_ERROR_MS_MAX) &&
               s->number != SHARD_METADATA;
}

int64_t coordinator_now_ms(struct shard *s) {
        return timer_clock_is_off(s) ? shard_now_ms(s) : shard_timer_ms(s);
}

static void coordinator_watch_due(struct coordinator *c);

/* After an error, coordinator_on_refused() has set the timer. */
static void on_ticked(struct group_ask *ask, int error, _unused_ const uint8_t *results) {
        struct coordinator *c = CONTAINER_OF(ask, struct coordinator, tick_ask);

        c->is_ticking = false;
        if (error >= 0 && c->is_leading)
                coordinator_watch_due(c);
}

/* Ticks go one at a time, because several that commit together would be applied in one turn of the loop. */
static void coordinator_tick(struct coordinator *c) {
        if (c->is_ticking)
                return;
        c->is_ticking = true;
        coordinator_ask(c, &c->tick_ask, on_ticked);
        group_write_tick(coordinator_write(c));
}

static void coordinator_on_due(struct io_timer *t, void *userdata) {
        struct coordinator *c = userdata;

        (void) t;
        if (!c->is_leading || c->shard->is_stopping)
                return;
        if (timer_clock_is_off(c->shard))
                timer_clock_write(
                        coordinator_write(c),
                        (uint64_t) MAX(shard_append_time_ms(c->shard) - shard_now_ms(c->shard),
                                       INT64_C(0)));
        else if (groups_due_ms(&c->shard->state->groups) <= shard_timer_ms(c->shard))
                coordinator_tick(c);
        else
                coordinator_on_applied(c);
        broker_settle(c->broker);
}

static void coordinator_watch_due(struct coordinator *c) {
        const int64_t now_ms = shard_timer_ms(c->shard);
        const int64_t due_ms =
                timer_clock_is_off(c->shard) ? now_ms : groups_due_ms(&c->shard->state->groups);
        /* The wall clock may be set meanwhile. */
        const int64_t wait_ms =
                MIN(due_ms - MIN(now_ms, due_ms), (int64_t) (USEC_PER_MINUTE / USEC_PER_MSEC));

        if (due_ms == INT64_MAX)
                return;
        (void) io_timer_set(c->broker->io,
                            &c->due,
                            usec_add(io_now(c->broker->io), (usec_t) wait_ms * USEC_PER_MSEC));
}

/* ---- What the shard says ---- */

/* The breaker has: somebody should look. */
static void coordinator_say_paused(const struct coordinator *c, const struct group *g) {
        const struct topic_partition *p =
                state_topic_partition(broker_metadata(c->broker)->state, g->partition->id);

        if (!p)
                return; /* it is being deleted */
        trace(c->broker->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_GROUP_PAUSED,
              FIELDS(FIELD_SHARD(c->shard->number),
                     FIELD_TOPIC(p->topic->name),
                     FIELD_PARTITION(g->partition->id),
                     FIELD_GROUP(g->name)),
              "Group %s was paused on %s/%" PRIu32
              ": more than half of its recent messages became dead letters",
              g->name,
              p->topic->name,
              p->number);
}

/* A follower notes when leases begin, so that it can report their age if it becomes the leader. */
static void coordinator_note_begun(const struct coordinator *c) {
        LIST_FOREACH(&c->shard->state->groups.assigned, m, struct member, assigned)
                for (struct list *i = m->leases.prev; i != &m->leases; i = i->prev) {
                        struct lease *l = list_entry(i, struct lease, of_member);

                        if (l->begun_usec != 0)
                                break;
                        l->begun_usec = io_now(c->broker->io);
                }
}

/* A join that closes a window recalls the unsent leases, but entries ahead of it in the log can still assign more.
 * Those are recalled too, or the member would receive them before the earlier messages. */
static void recall_if_closing(struct coordinator *c, struct member *m) {
        if (!m->joining)
                return;
        LIST_FOREACH(&m->leases, l, struct lease, of_member)
                if (l->is_recalling) {
                        coordinator_recall(c, m, /* is_all= */ false);
                        return;
                }
}

static void on_fair(struct group_ask *ask, _unused_ int error, _unused_ const uint8_t *results) {
        CONTAINER_OF(ask, struct coordinator, fair_ask)->is_becoming_fair = false;
}

/* A shard needs the rules of state/groups/dispatch/retry-order.h once it has a failure, or many delayed messages. */
static void coordinator_become_fair(struct coordinator *c) {
        const struct groups *gs = &c->shard->state->groups;

        if (gs->is_fair || c->is_becoming_fair || c->shard->is_stopping ||
            (gs->n_failed == 0 && groups_n_delayed(gs) < MANY_DELAYED) ||
            c->broker->stage != BROKER_SERVING)
                return;
        c->is_becoming_fair = true;
        c->fair_ask = (struct group_ask){ .first = c->n_ops, .on_done = on_fair };
        list_append(&c->asks, &c->fair_ask.link);
        retry_order_write(coordinator_write(c));
}

void coordinator_on_applied(struct coordinator *c) {
        /* A member is listed once for each partition, but a wake-up makes its fetches check all of their
         * partitions. This cache of member ids avoids the repeats. */
        uint64_t woken[61] = {};
        struct member *m;
        struct group *g;

        if (!c->is_leading) {
                coordinator_note_begun(c);
                return;
        }
        while ((g = list_pop(&c->shard->state->groups.tripped, struct group, tripped)))
                coordinator_say_paused(c, g);
        removed_on_applied(c->broker, c->shard);
        while ((m = list_pop(&c->shard->state->groups.assigned, struct member, assigned))) {
                for (struct list *i = m->leases.prev; i != &m->leases; i = i->prev) {
                        struct lease *l = list_entry(i, struct lease, of_member);

                        if (!list_is_empty(&l->by_deadline))
                                break;
                        coordinator_extend(c, l); /* I3 */
                }
                recall_if_closing(c, m);
                watches_wake(&c->shard->member_watches, watch_key_of_member(m->id, m->group->id));
                if (woken[m->id % ELEMENTSOF(woken)] == m->id)
                        continue;
                woken[m->id % ELEMENTSOF(woken)] = m->id;
                watches_wake(&c->shard->member_watches, m->id);
        }
        while ((g = list_pop(&c->shard->state->groups.changed, struct group, changed)))
                watches_wake(&c->shard->member_watches, watch_key_of_receivers(g->partition->id));
        coordinator_become_fair(c);
        coordinator_watch_due(c);
        dead_letters_go_on(c->dead_letters);
        admission_continue(c->admission);
}

/* The notes of the leader before, or of ours when we led last, are none. */
static void coordinator_forget(struct coordinator *c) {
        struct seat *seat;

        while ((seat = list_first(&c->seats, struct seat, of_coordinator)))
                seat_free(seat);
        MAP_FOREACH(&c->shard->state->groups.by_id, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_id);

                MAP_FOREACH(&g->leases, k)
                        lease_forget(CONTAINER_OF(k, struct lease, by_offset));
        }
}

void coordinator_on_leader(struct coordinator *c, bool is_leader) {
        if (is_leader == c->is_leading)
                return;

        c->is_leading = is_leader;
        c->return_usec = c->put_off_usec = 0;
        coordinator_forget(c);
        watches_wake_all(&c->shard->member_watches);
        if (!is_leader) {
                dead_letters_stop(c->dead_letters);
                coordinator_settle(c);
                return;
        }

        if (c->shard->state->groups.by_id.n_nodes == 0) {
                coordinator_watch_due(c);
                return;
        }
        MAP_FOREACH(&c->shard->state->groups.by_id, n) {
                const struct group *g = CONTAINER_OF(n, struct group, by_id);

                MAP_FOREACH(&g->leases, k)
                        coordinator_extend(c, CONTAINER_OF(k, struct lease, by_offset));
        }
        coordinator_await_return(c);
        removed_on_leader(c->shard);
        admission_on_leader(c->admission);
        coordinator_on_applied(c);
}

struct dead_letters *coordinator_dead_letters(const struct coordinator *c) {
        return c->dead_letters;
}

struct admission *coordinator_admission(const struct coordinator *c) {
        return c->admission;
}

struct ages *coordinator_ages(const struct coordinator *c) {
        return c->ages;
}

struct output_watch *coordinator_output_watch(const struct coordinator *c) {
        return c->output_watch;
}

struct idle_sweeper *coordinator_idle_sweeper(const struct coordinator *c) {
        return c->idle_sweeper;
}

struct coordinator *coordinator_free(struct coordinator *c) {
        struct flight *f;

        if (!c)
                return NULL;

        c->is_leading = false;
        coordinator_forget(c);
        if (c->delays.is_in_flight)
                list_remove(&c->delays.waiter.link);
        if (c->priorities.is_in_flight)
                list_remove(&c->priorities.waiter.link);
        io_timer_cancel(c->broker->io, &c->due);
        io_timer_cancel(c->broker->io, &c->deadline);
        while ((f = list_first(&c->flights, struct flight, link))) {
                list_remove(&f->waiter.link);
                flight_on_done(&f->waiter, -ECANCELED);
        }
        coordinator_refuse(c, -ECANCELED);
        ages_free(c->ages);
        idle_sweeper_free(c->idle_sweeper);
        output_watch_free(c->output_watch);
        dead_letters_free(c->dead_letters);
        admission_free(c->admission);
        claims_clear(c);
        mem_free(c->claims);
        return mem_free(c);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The timer of transactions: it aborts those that time out, retries those that are decided, and forgets
 * unused ids. It does not run on a node that leads no shard with a transactional id or an open transaction. */
#include "base/alloc.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/transactions/internal.h"

#define ACTIVE_TICK_USEC (100 * USEC_PER_MSEC)
#define IDLE_TICK_USEC (60 * USEC_PER_SEC)
/* The home gets this long to abort a transaction before a participant asks about it. */
#define QUERY_GRACE_MS 1000
#define PAUSE_USEC_MAX (2 * USEC_PER_SEC)
#define FORGOTTEN_PER_TICK_MAX 1000u

uint64_t transaction_age_ms(const struct shard *s, int64_t begun_ms) {
        return (uint64_t) MAX(MAX(shard_now_ms(s), s->state->time_ms) - begun_ms, INT64_C(0));
}

static void forget_unused(struct broker *b, struct shard *s) {
        const int64_t cutoff_ms = shard_age_cutoff_ms(
                s, (int64_t) (b->transaction_limits.id_expiry_usec / USEC_PER_MSEC));
        struct byte_writer w = {};
        unsigned n = 0;

        if (s->clock && !clock_is_sure(s->clock))
                return;
        LIST_FOREACH(&s->state->transactions.ids_by_use, t, struct transaction, by_use) {
                if (t->used_ms >= cutoff_ms || n == FORGOTTEN_PER_TICK_MAX)
                        break;
                if (transaction_is_active(t->status.phase) || ticket_is_in_flight(s, t->ticket))
                        continue;
                transaction_write_forget(&w, t->id);
                t->ticket = shard_next_ticket(s);
                n++;
        }
        if (n > 0)
                (void) transaction_propose(s, &w, /* waiter= */ NULL, /* on_done= */ NULL);
}

/* Returns whether the time is over. In either case, notes when to check again. */
static bool has_timed_out(struct shard *s, int64_t begun_ms, int64_t timeout_ms) {
        struct transactions *ts = &s->state->transactions;

        ts->check_ms = MIN(ts->check_ms, shard_age_due_ms(s, begun_ms, timeout_ms));
        return begun_ms < shard_age_cutoff_ms(s, timeout_ms);
}

static void check_timeouts(struct broker *b, struct shard *s) {
        struct transactions *ts = &s->state->transactions;

        /* The noted time cannot be trusted while the log is ahead of the clock. */
        if (shard_now_ms(s) < ts->check_ms && shard_now_ms(s) >= s->state->time_ms)
                return;
        ts->check_ms = INT64_MAX;
        LIST_FOREACH(&ts->active, t, struct transaction, active)
                if (!transaction_is_decided(t->status.phase) &&
                    has_timed_out(s, t->begun_ms, t->status.timeout_ms) &&
                    !ticket_is_in_flight(s, t->ticket))
                        home_revoke(b, s, t);
        LIST_FOREACH(&ts->open_writers, w, struct transaction_writer, link)
                if (has_timed_out(s, w->time_ms, (int64_t) w->timeout_ms + QUERY_GRACE_MS))
                        participant_query(b, s, w);
}

static void tick_shard(struct broker *b, struct shard *s) {
        struct transactions *ts = &s->state->transactions;

        LIST_FOREACH(&ts->decided, t, struct transaction, decided)
                if (!ticket_is_in_flight(s, t->ticket))
                        (void) completion_start(b, s, t, /* w= */ NULL); /* or at the next tick */
        if (b->is_paused_for_backup)
                return;
        check_timeouts(b, s);
        if (ts->ids.n_nodes > 0)
                forget_unused(b, s);
}

void transactions_pause(struct transaction_service *x) {
        x->paused_usec = usec_add(io_now(x->broker->io), PAUSE_USEC_MAX);
}

void transactions_resume(struct transaction_service *x) {
        x->paused_usec = 0;
}

bool transactions_are_paused(const struct transaction_service *x) {
        return x->broker->is_paused_for_backup || io_now(x->broker->io) < x->paused_usec;
}

bool transactions_are_ending(const struct transaction_service *x) {
        const struct broker *b = x->broker;

        for (size_t i = 0; i < b->n_shards; i++) {
                if (!shard_is_leader(b->shards[i]))
                        continue;
                LIST_FOREACH(
                        &b->shards[i]->state->transactions.active, t, struct transaction, active)
                        if (transaction_is_decided(t->status.phase) ||
                            ticket_is_in_flight(b->shards[i], t->ticket))
                                return true;
        }
        return false;
}

static void resume_paused(struct transaction_service *x) {
        struct home_wait *w;

        while (!transactions_are_paused(x) && (w = list_first(&x->paused, struct home_wait, link)))
                home_resume(w);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct transaction_service *x = userdata;
        struct broker *b = x->broker;

        x->timer_usec = USEC_INFINITY;
        resume_paused(x);
        completions_tick(x);
        for (size_t i = 0; i < b->n_shards; i++)
                if (broker_refusal(b, b->shards[i]) == DRMQ_ERROR_NONE)
                        tick_shard(b, b->shards[i]);
        broker_settle(b);
}

static usec_t tick_interval(const struct transaction_service *x) {
        const struct broker *b = x->broker;
        usec_t interval = USEC_INFINITY;

        if (!list_is_empty(&x->paused))
                return transactions_are_paused(x) ? ACTIVE_TICK_USEC : 0;
        if (x->completions.n_nodes > 0)
                return ACTIVE_TICK_USEC;
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct transactions *ts = &b->shards[i]->state->transactions;

                if ((ts->ids.n_nodes == 0 && ts->n_open_writers == 0) ||
                    broker_refusal(b, b->shards[i]) != DRMQ_ERROR_NONE)
                        continue;
                if (ts->n_open_writers > 0 || !list_is_empty(&ts->active))
                        return ACTIVE_TICK_USEC;
                interval = MIN(IDLE_TICK_USEC, b->transaction_limits.id_expiry_usec);
        }
        return interval;
}

void transaction_service_settle(struct transaction_service *x) {
        const usec_t interval = tick_interval(x);
        usec_t due_usec;

        if (interval == USEC_INFINITY)
                return;
        due_usec = usec_add(io_now(x->broker->io), interval);
        if (due_usec < x->timer_usec && io_timer_set(x->broker->io, &x->timer, due_usec) >= 0)
                x->timer_usec = due_usec;
}

int transaction_service_new(struct broker *b, struct transaction_service **ret) {
        struct transaction_service *x = new0(struct transaction_service, 1);

        if (!x)
                return -ENOMEM;
        x->broker = b;
        x->timer = (struct io_timer){ .on_timer = on_timer, .userdata = x };
        x->timer_usec = USEC_INFINITY;
        list_init(&x->calls);
        list_init(&x->paused);
        completions_init(x);
        *ret = x;
        return 0;
}

void transaction_service_stop(struct transaction_service *x) {
        if (!x)
                return;
        x->broker->is_paused_for_backup = false;
        transactions_resume(x);
        resume_paused(x);
        transaction_calls_stop(x);
        completions_tick(x);
}

struct transaction_service *transaction_service_free(struct transaction_service *x) {
        if (!x)
                return NULL;
        completions_tick(x); /* those whose last entry was cancelled with its shard */
        assert(x->completions.n_nodes == 0);
        io_timer_cancel(x->broker->io, &x->timer);
        return mem_free(x);
}

struct transaction_counters *transaction_counters(struct transaction_service *x) {
        return &x->counters;
}

/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetch: batches as they are on disk, from an offset up to the high watermark, gathered by
 * reference; a long poll where there is nothing.
 *
 * A fetch goes: its connection's turn (one answer of a connection is on its way at a time) -> room
 * in the fetch budget -> reading, on the loop as long as the page cache has the bytes, else in a
 * job -> answer. Where nothing is there it parks, watches its partitions, and begins anew when one
 * of them moves or its time is up.
 *
 * One answer takes at most half of what is left of the budget, or FETCH_SHARE_BYTES_MIN: however
 * many readers take nothing of their answers, there is a share for the next one, and one so small
 * is in the socket, not here. A batch that is larger than the share is sent all the same, so jobs,
 * which may find such ones, are few at a time, and none begins while the budget is exceeded.
 *
 *  I1  A fetch is in exactly one stage; only FETCH_READING holds a charge of the budget.
 *  I2  What is handed out lies below the high watermark: it is applied, so committed. Unless the fetch
 *      asks for uncommitted data, it also lies below the last stable offset, and was not aborted.
 *  I3  What a fetch itself takes is charged to the requests, but to the polls while it is parked:
 *      who waits for messages, however many, keeps nobody's request out. Past that limit a fetch is
 *      answered with nothing instead of parked.
 *  I4  Evicted messages that are not in the cache (cold/read.h) hold up no other partition. A fetch that has
 *      nothing else waits for them, even past its time, and then reports a retriable error.
 *  I5  If the node ends a fetch before the client's limit, the next one begins with the partitions that were not
 *      reached. Without a session, the response is still in the order of the request.
 *
 * This file leads a fetch through its stages. The request is in fetch-request.c, reading in fetch-read.c, parking in
 * fetch-wait.c, and the response in fetch-answer.c. fetch-member.c decides what a member of groups reads.
 */
#include "base/alloc.h"
#include "drmqd/core/conn/quota.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/slowness.h"
#include "drmqd/core/service/excerpts.h"
#include "drmqd/core/service/fetch-chain.h"
#include "drmqd/core/service/fetch-internal.h"
#include "drmqd/core/service/fetch-size.h"
#include "drmqd/core/service/groups/group-starts.h"
#include "proto/table.h"

#define FETCH_BYTES_MAX REQUEST_BYTES_MAX
/* What may be asked of the fetch budget also when it is full, up to an eighth above it. */
#define FETCH_SHARE_BYTES_MIN (UINT32_C(64) << 10)
/* The pool has fewer threads: the others are there when one is done. */
#define FETCH_JOBS_MAX 8u
/* A quarter of the shortest lease. */
#define READ_USEC (250 * USEC_PER_MSEC)
/* So many runs of a partition are sent to a member at a time, where it asks for few partitions. */
#define MEMBER_RUNS_MAX 16u
#define MEMBER_ITEMS_MAX 64u
/* With priorities or a limit per key, leased offsets form short runs. A response holds at most this many. */
#define MEMBER_SHORT_RUNS_MAX 512u
/* Unsent bytes of other responses that a member's fetch need not wait for. */
#define MEMBER_AHEAD_BYTES 4096u
/* A reader learns from the response that the node is slow, so it must not wait long for one. */
#define SLOW_WAIT_MS 250u

/* Life of a fetch */

static void fetch_leave_queue(struct fetch *f) {
        if (f->waits_for_job)
                f->broker->waiting_job_bytes -= f->charged_bytes;
        f->waits_for_job = false;
        list_remove(&f->queue);
}

void fetch_free(struct fetch *f) {
        assert(!io_job_is_pending(&f->job));

        io_timer_cancel(f->broker->io, &f->timeout);
        io_timer_cancel(f->broker->io, &f->overdue);
        round_free(f->round);
        cold_waiter_cancel(&f->cold);
        for (size_t i = 0; i < f->n_items; i++) {
                watch_cancel(&f->items[i].watch);
                log_read_free(f->items[i].read);
        }
        fetch_leave_queue(f);
        list_remove(&f->all);
        budget_release(&f->broker->fetches, f->charged_bytes);
        if (f->is_poll)
                budget_release(&f->broker->polls, f->memory_bytes);
        fetch_session_free(f->session);
        if (f->items != f->own_items)
                mem_free(f->items);
        mem_free(f);
}

/* The connection's next fetch may have its turn. */
void fetch_end_turn(struct fetch *f) {
        struct conn *c = fetch_conn(f);

        if (f->stage == FETCH_READING && c) {
                c->is_fetching = false;
                conn_touch(c);
        }
}

static void fetch_on_gone(struct request *r) {
        struct fetch *f = r->userdata;

        f->request = NULL;
        fetch_receive_return(f, /* is_all= */ true);
        if (!io_job_is_pending(&f->job))
                fetch_free(f);
        request_drop(r);
}

/* ---- The budget ---- */

/* @n_bytes: so many of what is charged do not count. */
static bool is_exceeded(const struct budget *fetches, size_t n_bytes) {
        return fetches->used_bytes - n_bytes >= fetches->limit_bytes + fetches->limit_bytes / 8;
}

bool fetches_wait(const struct broker *b) {
        return !list_is_empty(&b->waiting_fetches) || !list_is_empty(&b->waiting_jobs);
}

bool fetch_charge(struct broker *b, size_t n_bytes) {
        if (budget_charge(&b->fetches, n_bytes) >= 0)
                return true;
        if (is_exceeded(&b->fetches, 0))
                return false;

        budget_charge_forced(&b->fetches, n_bytes);
        return true;
}

static size_t fetch_share(const struct fetch *f) {
        const struct budget *b = &f->broker->fetches;
        size_t left_bytes = b->limit_bytes - MIN(b->used_bytes, b->limit_bytes);

        return MIN(fetch_size(f), MAX(left_bytes / 2, (size_t) FETCH_SHARE_BYTES_MIN));
}

void fetch_submit_jobs(struct broker *b) {
        struct fetch *f;

        /* Those that wait do not wait for each other. */
        while (b->n_fetch_jobs < FETCH_JOBS_MAX &&
               !is_exceeded(&b->fetches, b->waiting_job_bytes)) {
                f = list_first(&b->waiting_jobs, struct fetch, queue);
                if (!f)
                        return;
                fetch_leave_queue(f);
                b->n_fetch_jobs++;
                io_submit(b->io, IO_LANE_READ, &f->job);
        }
}

/* An acknowledgement is answered when the next lease is assigned. The member's fetch does not wait for that
 * short response to be sent, so that both take one write. */
static bool fetch_has_turn(const struct fetch *f, const struct conn *c) {
        return !c->is_fetching &&
               (c->out.n_bytes == 0 || (f->member != 0 && c->out.n_bytes <= MEMBER_AHEAD_BYTES &&
                                        c->fetched_bytes == 0 && list_is_empty(&c->fetches)));
}

/* Returns how many runs of each of @n partitions a member's fetch needs, given that it has @n_runs so far. */
size_t fetch_member_n_runs(
        struct broker *b, uint64_t member, const struct group_want *want, size_t n, size_t n_runs) {
        n_runs = MAX(n_runs, MIN((size_t) MEMBER_RUNS_MAX, MEMBER_ITEMS_MAX / n));
        if (n_runs >= MEMBER_SHORT_RUNS_MAX / n)
                return n_runs;
        return MIN(MAX(n_runs, fetch_member_n_short_runs(b, want, member)),
                   MEMBER_SHORT_RUNS_MAX / n);
}

/* Replaces the items by the session's partitions that may have news. Returns false without memory. */
static bool fetch_load(struct fetch *f) {
        const size_t n = fetch_session_load(f->session);
        struct fetch_item *items;
        size_t n_runs = 1;

        if (f->member != 0 && n > 0)
                LIST_FOREACH(&f->session->loaded, e, struct fetch_entry, link) {
                        const struct group_want want = { .partition_id = le64_of(e->partition_id),
                                                         .group_id = le64_of(e->position) };

                        n_runs = fetch_member_n_runs(f->broker, f->member, &want, n, n_runs);
                }
        items = new (struct fetch_item, n * n_runs);
        if (!items)
                return false;
        if (f->items != f->own_items)
                mem_free(f->items);
        if (f->n_items != n)
                f->missing_bytes = 0; /* it was counted for other partitions */
        f->items = items;
        f->n_items = 0;
        LIST_FOREACH(&f->session->loaded, e, struct fetch_entry, link) {
                for (size_t i = 0; i < n_runs; i++)
                        items[f->n_items++] = (struct fetch_item){
                                .fetch = f,
                                .entry = e,
                                .partition_id = e->partition_id,
                                .offset = f->member != 0 ? 0 : e->position,
                                .group_id = f->member != 0 ? e->position : 0,
                                .max_bytes = e->max_bytes ?: f->max_bytes,
                        };
                if (f->member == 0)
                        starts_note_fetch(f->request, e->partition_id, e->position);
        }
        f->memory_bytes = sizeof(*f) + f->n_items * sizeof(*items);
        request_recharge(f->request, f->memory_bytes);
        return true;
}

/* From the beginning: the connection's turn, the budget, reading. */
void fetch_try(struct fetch *f) {
        struct conn *c = fetch_conn(f);

        assert(c);

        for (size_t i = 0; i < f->n_items; i++)
                watch_cancel(&f->items[i].watch);
        cold_waiter_cancel(&f->cold);
        list_remove(&f->queue);
        if (f->stage == FETCH_PARKED)
                f->begun_usec = io_now(f->broker->io); /* that it waited was its wish */
        if (f->is_poll) {
                f->is_poll = false;
                budget_release(&f->broker->polls, f->memory_bytes);
                request_recharge(f->request, f->memory_bytes);
        }
        f->n_bytes = f->n_slices = 0;
        fetch_rewind(f);
        if (f->session && !fetch_load(f)) {
                fetch_fail(f);
                return;
        }
        if (f->session && !f->is_due && fetch_lacks_bytes(f)) {
                fetch_park(f);
                return;
        }

        if (!fetch_has_turn(f, c)) {
                f->stage = FETCH_WAITING_TURN;
                list_append(&c->fetches, &f->queue);
                conn_touch(c);
                return;
        }
        f->share_bytes = fetch_share(f);
        if (!fetch_charge(f->broker, f->share_bytes)) {
                f->stage = FETCH_WAITING_BUDGET;
                list_append(&f->broker->waiting_fetches, &f->queue);
                return;
        }

        f->charged_bytes = f->share_bytes;
        f->stage = FETCH_READING;
        /* A member's leases have been running while the fetch waited for its turn. */
        f->overdue_usec =
                usec_add(f->member != 0 ? f->begun_usec : io_now(f->broker->io), READ_USEC);
        f->missing_bytes = 0;
        f->appended_bytes = f->min_bytes > 1 ? fetch_appended_bytes(f) : 0;
        c->is_fetching = true;
        fetch_chain_advance(f);
        fetch_read(f);
}

void fetch_on_conn_drained(struct conn *c) {
        while (!c->is_fetching && c->out.n_bytes == 0) {
                struct fetch *f = list_pop(&c->fetches, struct fetch, queue);

                if (!f)
                        return;
                fetch_try(f);
        }
}

void fetch_resume(struct broker *b) {
        struct fetch *last = list_last(&b->waiting_fetches, struct fetch, queue), *f = NULL;

        /* Each is tried once: it may have to wait again. */
        while (last && f != last && !is_exceeded(&b->fetches, 0)) {
                f = list_pop(&b->waiting_fetches, struct fetch, queue);
                if (!f)
                        break;
                fetch_try(f);
        }
        fetch_submit_jobs(b);
}

void fetch_stop(struct broker *b, bool from_leader) {
        LIST_FOREACH(&b->all_fetches, f, struct fetch, all)
                /* What is being read is answered, and parks no more. */
                if (f->stage != FETCH_READING && f->from_leader == from_leader)
                        fetch_refuse(f);
}

void fetch_free_all(struct broker *b) {
        starts_free_notes(b);
        LIST_FOREACH(&b->all_fetches, f, struct fetch, all) {
                io_cancel(b->io, &f->job);
                fetch_free(f);
        }
        fetch_sessions_done(b);
        read_ahead_free(b);
        b->hints = mem_free(b->hints);
        b->chain_ends = mem_free(b->chain_ends);
        excerpts_clear(b);
}

struct fetch *
fetch_new(struct request *r, size_t n, uint32_t max_bytes, struct fetch_session *session) {
        struct fetch *f = mem_alloc0(sizeof(struct fetch) + n * sizeof(struct fetch_item));

        if (!f) {
                fetch_session_free(session);
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return NULL;
        }

        f->request = r;
        f->broker = r->broker;
        f->begun_usec = r->begun_usec;
        f->max_bytes = max_bytes == 0 ? FETCH_BYTES_MAX : MIN(max_bytes, FETCH_BYTES_MAX);
        f->max_bytes = quota_fetch_bytes(r->conn, f->max_bytes);
        f->n_items = f->n_own_items = n;
        f->items = f->own_items;
        f->session = session;
        if (session) {
                session->fetch = f;
                session->on_pending = fetch_on_pending;
        }
        f->memory_bytes = sizeof(struct fetch) + n * sizeof(struct fetch_item);
        f->job.run = fetch_job_run;
        f->job.done = fetch_job_done;
        f->timeout = (struct io_timer){ .on_timer = fetch_on_timeout, .userdata = f };
        f->overdue = (struct io_timer){ .on_timer = fetch_on_overdue, .userdata = f };
        list_init(&f->queue);
        list_append(&r->broker->all_fetches, &f->all);
        return f;
}

void fetch_begin(struct fetch *f, uint32_t wait_ms) {
        struct request *r = f->request;

        for (size_t i = 0; i < f->n_items; i++) {
                f->items[i].fetch = f;
                if (f->items[i].max_bytes == 0)
                        f->items[i].max_bytes = f->max_bytes;
        }
        frame_done(&r->frame); /* a long poll keeps no memory of the connection's */
        request_recharge(r, f->memory_bytes);
        r->userdata = f;
        r->on_gone = fetch_on_gone;

        if (r->broker->stage != BROKER_SERVING) {
                fetch_refuse(f);
                return;
        }
        if (f->member == 0 && broker_slow_mark(f->broker, f->broker->shard_config.node_id))
                wait_ms = MIN(wait_ms, SLOW_WAIT_MS);
        /* A fetch whose session is lost has no items, and responds at once. */
        if (wait_ms == 0 || r->is_hurried || (!f->session && f->n_items == 0) ||
            io_timer_set(f->broker->io,
                         &f->timeout,
                         usec_add(io_now(f->broker->io),
                                  MIN(wait_ms * USEC_PER_MSEC, f->broker->poll_usec_max))) < 0)
                f->is_due = true;
        fetch_try(f);
}

void fetch_hurry(struct request *r) {
        struct fetch *f = r->on_gone == fetch_on_gone ? r->userdata : NULL;

        r->is_hurried = true;
        if (f && !f->is_due) /* the timer is set, so this needs no memory */
                (void) io_timer_set(r->broker->io, &f->timeout, io_now(r->broker->io));
}

void fetches_supersede(struct conn *c, uint64_t member) {
        LIST_FOREACH(&c->broker->all_fetches, f, struct fetch, all)
                if (f->member == member && fetch_conn(f) == c) {
                        f->is_superseded = true;
                        fetch_hurry(f->request);
                }
}

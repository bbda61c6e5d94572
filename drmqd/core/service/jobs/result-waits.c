/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of result-waits.h. */
#include "drmqd/core/service/jobs/result-waits.h"

#include "base/alloc.h"
#include "base/text/job-result.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/job-outlook.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/shard/lag.h"

static constexpr usec_t PASS_INTERVAL_USEC = 250 * USEC_PER_MSEC;
/* The pause after a pass, for each awaited job (I2). It is about ten times the time that a pass
 * spends on a job. */
static constexpr usec_t REST_USEC_PER_JOB = 1;
/* A result of count_signs(). */
static constexpr unsigned MUST_BE_READ = UINT_MAX;

struct result_waits {
        struct broker *broker;
        struct list held;
        uint64_t seen_index;
        usec_t rest_usec; /* the earliest time for the next pass */
        bool is_due;
        struct io_timer timer;
};

struct awaited_job {
        uint64_t offset; /* after any retries and replacements */
        struct job_terms terms;
        bool is_stable;   /* its transaction had ended, so the terms are known */
        unsigned n_signs; /* count_signs() at the last pass */
};

/* One held request. The request owns it, and frees it. */
struct wait {
        struct list link; /* result_waits.held; empty unless it is held */
        struct request *request;
        Drmq__Proto__ResultWaitRequest *message;
        struct io_timer timer;
        uint64_t access_version; /* when its rights were checked */
        size_t poll_bytes;
        size_t n_known; /* the terms of this many jobs have been read */
        size_t n;
        struct awaited_job jobs[] _counted_by_(n);
};

/* ---- Examining jobs ---- */

/* Caches the partition and the deciding group, which neighboring jobs usually share. */
struct place {
        struct shard *shard;
        int64_t now_ms;
        uint64_t partition_id, group;
        const struct partition *partition;
        struct group *decider;
};

static void place_move(struct place *at, uint64_t partition_id, uint64_t group) {
        if (at->partition && at->partition_id == partition_id && at->group == group)
                return;
        at->partition_id = partition_id;
        at->group = group;
        at->partition = state_partition(at->shard->state, partition_id);
        at->decider = job_deciding_group(at->shard, partition_id, group);
}

static uint64_t last_offset(const struct shard *s, const struct wait *w, size_t i) {
        const Drmq__Proto__ResultWaitRequest *q = w->message;

        return job_last_offset(&s->state->groups,
                               q->partition_id[i],
                               q->offset[i],
                               q->group[0] ? q->group : nullptr);
}

/* Returns 0 if job @i is certainly pending, and MUST_BE_READ if it has ended or changed. Any other
 * number counts the signs that it may have ended, which only a search for its result can confirm.
 * That number rises whenever the search is worth repeating. */
static unsigned count_signs(struct place *at, const struct wait *w, size_t i) {
        const struct awaited_job *job = w->jobs + i;
        const struct partition *p;
        struct job_outlook o;
        unsigned n;

        place_move(at, w->message->partition_id[i], job->terms.group);
        p = at->partition;
        if (!p || job->offset >= p->next_offset ||
            job->is_stable != (job->offset < partition_stable_offset(p)) ||
            last_offset(at->shard, w, i) != job->offset)
                return MUST_BE_READ;
        if (job->is_stable && job->terms.expires_at_ms != 0 &&
            partition_next_live(p, job->offset) != job->offset)
                return MUST_BE_READ; /* its message was deleted, so its terms are outdated */

        o = job_outlook(at->shard, p, at->decider, job->offset, &job->terms, at->now_ms);
        if (o.state != DRMQ__PROTO__RESULT_STATE__RESULT_PENDING)
                return MUST_BE_READ;
        n = job->offset != w->message->offset[i];
        if (o.may_have_message)
                n += !at->decider + job_count_finishers(at->shard, p, job->offset);
        return n;
}

/* Updates n_signs of all jobs. Returns whether one of them must be read, or has more signs than at
 * the last pass. */
static bool wait_examine(struct wait *w, struct shard *s, bool is_first) {
        struct place at = { .shard = s, .now_ms = shard_expiry_ms(s) };
        bool has_news = false;

        for (size_t i = 0; i < w->n; i++) {
                const unsigned n = count_signs(&at, w, i);

                has_news |= n == MUST_BE_READ || (!is_first && n > w->jobs[i].n_signs);
                w->jobs[i].n_signs = n;
        }
        return has_news;
}

/* ---- One request ---- */

static void wait_on_free(struct request *r) {
        struct wait *w = r->userdata;

        list_remove(&w->link);
        io_timer_cancel(r->broker->io, &w->timer);
        budget_release(&r->broker->polls, w->poll_bytes);
        message_free(w->message);
        mem_free(w);
}

/* I1. Frees the wait. */
static void wait_respond(struct wait *w) {
        Drmq__Proto__ResultWaitResponse response = DRMQ__PROTO__RESULT_WAIT_RESPONSE__INIT;
        uint32_t numbers[RESULT_WAIT_JOBS_MAX];

        response.job = numbers;
        for (size_t i = 0; i < w->n; i++)
                if (w->jobs[i].n_signs > 0)
                        numbers[response.n_job++] = (uint32_t) i;
        request_answer(w->request, &response, nullptr, 0, nullptr, 0);
}

/* Frees the wait. */
static void wait_decline(struct wait *w) {
        Drmq__Proto__ResultWaitResponse response = DRMQ__PROTO__RESULT_WAIT_RESPONSE__INIT;

        response.is_declined = true;
        request_answer(w->request, &response, nullptr, 0, nullptr, 0);
}

/* Whether the topic's partitions are not where the client expects them. */
static bool wait_is_outdated(const struct wait *w) {
        const Drmq__Proto__ResultWaitRequest *q = w->message;

        for (size_t i = 0; i < w->n; i++)
                if ((i == 0 || q->partition_id[i] != q->partition_id[i - 1]) &&
                    broker_shard_number(w->request->broker, q->partition_id[i]) != q->shard)
                        return true;
        return false;
}

/* Ends a held request if there is a reason. @s is its shard. */
static void wait_review(struct wait *w, struct shard *s, bool is_over) {
        struct broker *b = w->request->broker;
        const enum drmq_error error = broker_refusal(b, s);

        if (error != DRMQ_ERROR_NONE)
                request_fail_of(w->request, s->number, error, "%s", drmq_error_text(error));
        else if (w->access_version != auth_state(b)->version || wait_is_outdated(w))
                wait_decline(w);
        else if (wait_examine(w, s, /* is_first= */ false) || is_over)
                wait_respond(w);
}

static void wait_on_timer(struct io_timer *, void *userdata) {
        struct wait *w = userdata;
        struct broker *b = w->request->broker;

        wait_review(w, broker_find_shard(b, w->message->shard), /* is_over= */ true);
        broker_settle(b);
}

/* ---- All of a shard ---- */

static void waits_on_timer(struct io_timer *, void *userdata) {
        struct result_waits *all = userdata;

        all->is_due = true;
        broker_settle(all->broker);
}

/* Returns nullptr without memory. */
static struct result_waits *waits_get(struct broker *b, struct shard *s) {
        struct result_waits *all = s->result_waits;

        if (all)
                return all;
        all = new0(struct result_waits, 1);
        if (!all)
                return nullptr;
        all->broker = b;
        list_init(&all->held);
        all->timer = (struct io_timer){ .on_timer = waits_on_timer, .userdata = all };
        return s->result_waits = all;
}

void result_waits_settle(struct shard *s) {
        struct result_waits *all = s->result_waits;
        usec_t now;

        if (!all || list_is_empty(&all->held))
                return;
        if (broker_refusal(all->broker, s) == DRMQ_ERROR_NONE) {
                if (!all->is_due && all->seen_index == s->state->index)
                        return;
                if (io_now(s->io) < all->rest_usec &&
                    io_timer_set(s->io, &all->timer, all->rest_usec) >= 0)
                        return;
                all->seen_index = s->state->index;
        }

        all->rest_usec = now = io_now(s->io);
        all->is_due = false;
        LIST_FOREACH(&all->held, w, struct wait, link) {
                all->rest_usec += w->n * REST_USEC_PER_JOB;
                wait_review(w, s, /* is_over= */ false);
        }
        /* If the timer cannot be set, each request is still reviewed when its time is over. */
        if (list_is_empty(&all->held))
                io_timer_cancel(s->io, &all->timer);
        else
                (void) io_timer_set(s->io, &all->timer, now + PASS_INTERVAL_USEC);
}

void result_waits_free(struct shard *s) {
        struct result_waits *all = s->result_waits;

        if (!all)
                return;
        LIST_FOREACH(&all->held, w, struct wait, link)
                request_fail_of(w->request,
                                s->number,
                                DRMQ_ERROR_NOT_LEADER,
                                "This node no longer leads the shard");
        io_timer_cancel(s->io, &all->timer);
        s->result_waits = mem_free(all);
}

/* ---- Beginning ---- */

/* I3. If the connection uses more than half of its requests, this declines its oldest wait, which
 * the client is most likely to have abandoned. */
static void make_room(struct conn *c) {
        if (!c || c->n_requests <= c->broker->requests_per_connection / 2)
                return;
        LIST_FOREACH(&c->requests, r, struct request, link)
                if (r->on_free == wait_on_free &&
                    !list_is_empty(&((struct wait *) r->userdata)->link)) {
                        wait_decline(r->userdata);
                        return;
                }
}

/* Returns false if there is no memory for another long poll. */
static bool wait_hold(struct wait *w, struct shard *s) {
        struct request *r = w->request;
        struct result_waits *all = waits_get(r->broker, s);
        const size_t n_bytes =
                sizeof(*w) + sizeof(*r) + w->n * (sizeof(w->jobs[0]) + 2 * sizeof(uint64_t));
        const usec_t now = io_now(s->io),
                     usec = MIN(w->message->wait_ms * USEC_PER_MSEC, r->broker->poll_usec_max);

        make_room(r->conn);
        if (!all || reserve_charge_poll(r->broker, r->conn, n_bytes) < 0)
                return false;
        w->poll_bytes = n_bytes;
        if (io_timer_set(s->io, &w->timer, usec_add(now, usec)) < 0 ||
            (list_is_empty(&all->held) &&
             io_timer_set(s->io, &all->timer, now + PASS_INTERVAL_USEC) < 0))
                return false;

        frame_done(&r->frame);
        request_recharge(r, 0);
        r->on_gone = request_drop;
        list_append(&all->held, &w->link);
        return true;
}

/* Returns nullptr if the request has failed. */
static struct wait *wait_new(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__ResultWaitRequest *q = nullptr;
        struct wait *w;

        if (!request_unpack(r, &drmq__proto__result_wait_request__descriptor, (void **) &q))
                return nullptr;
        if (q->n_offset == 0 || q->n_offset > RESULT_WAIT_JOBS_MAX ||
            q->n_offset != q->n_partition_id || strlen(q->group) > TOPIC_NAME_MAX) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request to wait for jobs is malformed");
                return nullptr;
        }
        w = mem_alloc0(sizeof(*w) + q->n_offset * sizeof(w->jobs[0]));
        if (!w) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return nullptr;
        }

        w->n = q->n_offset;
        w->request = r;
        w->message = TAKE_PTR(q);
        w->timer = (struct io_timer){ .on_timer = wait_on_timer, .userdata = w };
        w->access_version = auth_state(r->broker)->version;
        list_init(&w->link);
        r->userdata = w;
        r->on_free = wait_on_free;
        request_recharge(r, r->charged_bytes + w->n * sizeof(w->jobs[0]));
        return w;
}

/* Returns false if the request is deferred, or has failed. */
static bool wait_read_terms(struct wait *w, struct shard *s) {
        const Drmq__Proto__ResultWaitRequest *q = w->message;
        const uint64_t group = q->group[0] ? job_group_hash(q->group) : 0;

        for (; w->n_known < w->n; w->n_known++) {
                const size_t i = w->n_known;
                const struct partition *p = state_partition(s->state, q->partition_id[i]);
                struct awaited_job job = { .offset = last_offset(s, w, i) };

                if (job_terms_get(w->request,
                                  s,
                                  q->partition_id[i],
                                  job.offset,
                                  handle_result_wait,
                                  &job.terms) > 0)
                        return false;
                job.terms.group = group ?: job.terms.group;
                job.is_stable = p && job.offset < partition_stable_offset(p);
                w->jobs[i] = job;
        }
        return true;
}

void handle_result_wait(struct request *r) {
        struct wait *w = r->on_free == wait_on_free ? r->userdata : wait_new(r);
        struct shard *s;

        if (!w)
                return;
        if (wait_is_outdated(w)) {
                wait_decline(w);
                return;
        }
        if (!group_route(r, w->message->partition_id, w->n, handle_result_wait, &s) ||
            !wait_read_terms(w, s))
                return;
        if (wait_examine(w, s, /* is_first= */ true) || w->message->wait_ms == 0)
                wait_respond(w);
        else if (!wait_hold(w, s))
                wait_decline(w);
}

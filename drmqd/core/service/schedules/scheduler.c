/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of scheduler.h. */
#include "drmqd/core/service/schedules/scheduler.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/messages.h"
#include "drmqd/core/conn/quota.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/schedules/last-job.h"
#include "drmqd/core/service/schedules/firing.h"

/* Schedules are reviewed in turn, for removals, new or solved problems, and jumps of the clock. */
#define REVIEW_USEC (500 * USEC_PER_MSEC)
#define REVIEWS_MAX 2000u
#define RETRY_USEC (200 * USEC_PER_MSEC)
/* An entry ends early once this many missed occurrences have been counted for it. */
#define STEPS_MAX 50000u
/* An occurrence that waits for a quota is a problem of the cluster only after this time. */
#define THROTTLED_MS 60000
#define WARNINGS_PER_MINUTE 10u
/* After this many skips in a row, a notice is logged, and the schedule counts as skipping in the
 * metrics. It counts as skipping at once if its last job was declined. */
#define SKIPS_NOTICED 3u

/* The leader's state for a schedule, or for the status of a removed one. */
struct plan {
        struct map_node by_id, by_due;
        uint64_t id;
        int64_t due_ms;
        bool is_queued;   /* in scheduler.due */
        bool is_skipping; /* it counts for the notice */
        enum schedule_state state;
        enum schedule_problem failure; /* of the last entry that it was in */
};

struct scheduler {
        struct broker *broker;
        struct shard *shard;
        uint64_t term; /* in which the plans were made; 0: this node does not lead */

        struct shard_read barrier; /* I2 */
        bool awaits_barrier, is_current;
        bool has_plans;      /* for all statuses */
        uint64_t seen_index; /* of shard 0: plans exist for all changes up to it */

        struct map plans, due;
        uint64_t review_id; /* where the next review starts */
        usec_t review_usec, retry_usec;
        struct io_timer timer;
        bool must_look, is_frozen;
        bool is_waiting; /* for the timer, before which it cannot do anything */

        struct firing firing; /* I1 */
        struct waiter waiter;
        bool is_flying, was_run;
        struct request *run; /* that waits for the entry */
        uint32_t run_partition;
        struct list deferred; /* struct held */

        usec_t warnings_usec;
        unsigned n_warnings;
};

/* ---- Plans ---- */

static int id_compare(const void *id, const struct map_node *n) {
        return CMP(*(const uint64_t *) id, CONTAINER_OF(n, struct plan, by_id)->id);
}

static int due_compare(const void *key, const struct map_node *n) {
        const struct plan *a = key, *b = CONTAINER_OF(n, struct plan, by_due);

        return CMP(a->due_ms, b->due_ms) ?: CMP(a->id, b->id);
}

static struct plan *plan_find(const struct scheduler *sc, uint64_t id) {
        struct map_node *n = map_find(&sc->plans, &id);

        return n ? CONTAINER_OF(n, struct plan, by_id) : NULL;
}

static struct plan *first_due(const struct scheduler *sc) {
        struct map_node *n = map_first(&sc->due);

        return n ? CONTAINER_OF(n, struct plan, by_due) : NULL;
}

static void plan_queue(struct scheduler *sc, struct plan *p, int64_t due_ms) {
        if (p->is_queued && p->due_ms == due_ms)
                return;
        if (p->is_queued)
                map_remove(&sc->due, &p->by_due);
        p->due_ms = due_ms;
        p->is_queued = due_ms < SCHEDULE_NEVER_MS;
        if (p->is_queued)
                (void) map_insert(&sc->due, p, &p->by_due, NULL);
}

static void plan_set_skipping(struct scheduler *sc, struct plan *p, bool is_skipping) {
        sc->broker->metrics.n_skipping_schedules -= p->is_skipping;
        sc->broker->metrics.n_skipping_schedules += is_skipping;
        p->is_skipping = is_skipping;
}

static void plan_free(struct scheduler *sc, struct plan *p) {
        plan_set_skipping(sc, p, false);
        plan_queue(sc, p, SCHEDULE_NEVER_MS);
        sc->broker->metrics.n_schedules[p->state]--;
        map_remove(&sc->plans, &p->by_id);
        mem_free(p);
}

/* Makes the plan of @id due at once, so that it is examined. Return: 0; -ENOMEM. */
static int plan_touch(struct scheduler *sc, uint64_t id) {
        struct plan *p = plan_find(sc, id);

        if (!p) {
                p = new0(struct plan, 1);
                if (!p)
                        return -ENOMEM;
                p->id = id;
                sc->broker->metrics.n_schedules[p->state]++;
                (void) map_insert(&sc->plans, &id, &p->by_id, NULL);
        }
        plan_queue(sc, p, INT64_MIN);
        return 0;
}

static const char *topic_of(const struct scheduler *sc, const struct schedule *x) {
        return state_topic_partition(broker_metadata_state(sc->broker), x->partition_id)
                ->topic->name;
}

static bool may_warn(struct scheduler *sc) {
        const usec_t now = io_now(sc->broker->io);

        if (usec_sub(now, sc->warnings_usec) >= USEC_PER_MINUTE) {
                sc->warnings_usec = now;
                sc->n_warnings = 0;
        }
        return sc->n_warnings++ < WARNINGS_PER_MINUTE;
}

static void plan_set_state(struct scheduler *sc,
                           struct plan *p,
                           const struct schedule *x,
                           enum schedule_problem problem) {
        /* The schedules of a standby wait for its promotion, which is no cause for an alert. */
        const enum schedule_state state = x->is_paused ? SCHEDULE_PAUSED
                                          : problem == SCHEDULE_OK || problem == SCHEDULE_MIRRORED
                                                  ? SCHEDULE_ACTIVE
                                          : problem == SCHEDULE_NOT_PERMITTED ? SCHEDULE_SUSPENDED
                                                                              : SCHEDULE_BLOCKED;

        if (state != p->state && state >= SCHEDULE_BLOCKED && may_warn(sc))
                trace(sc->broker->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_SCHEDULE_LATE,
                      FIELDS(FIELD_SHARD(sc->shard->number), FIELD_TOPIC(topic_of(sc, x))),
                      "Schedule %s cannot fire: %s",
                      x->name,
                      schedule_problem_text(problem));
        sc->broker->metrics.n_schedules[p->state]--;
        sc->broker->metrics.n_schedules[state]++;
        p->state = state;
}

/* Brings a plan up to date, and may free it. Returns whether @item has to be logged now; if it has a
 * schedule, its status is then to be advanced by @timing. */
static bool plan_examine(struct scheduler *sc,
                         struct plan *p,
                         int64_t now_ms,
                         struct firing_item *item,
                         struct schedule_timing *timing) {
        const struct schedule *x = schedule_find_id(broker_metadata_state(sc->broker), p->id);
        enum schedule_problem problem;
        bool is_throttled;

        /* After a split, both shards have the progress of all schedules. */
        if (x && broker_shard_number(sc->broker, x->partition_id) != sc->shard->number)
                x = NULL;
        *item = (struct firing_item){ .kind = FIRING_FORGET, .id = p->id, .schedule = x };
        if (!x && !schedule_status_find(sc->shard->state, p->id)) {
                plan_free(sc, p);
                return false;
        }
        if (!x) {
                plan_queue(sc, p, INT64_MIN);
                return true;
        }

        item->status = schedule_status_of(sc->shard->state, x);
        problem = schedule_check(sc->broker, sc->shard, x, &item->status, now_ms, timing);
        if (x->is_paused || item->status.next_ms > now_ms)
                p->failure = SCHEDULE_OK;
        is_throttled =
                problem == SCHEDULE_OVER_QUOTA && now_ms - item->status.next_ms < THROTTLED_MS;
        plan_set_state(sc, p, x, problem == SCHEDULE_OK || is_throttled ? p->failure : problem);
        plan_set_skipping(sc,
                          p,
                          !x->is_paused && problem == SCHEDULE_OK &&
                                  (item->status.skips.n_in_row >= SKIPS_NOTICED ||
                                   schedule_is_declined(sc->shard, x, &item->status)) &&
                                  schedule_unfinished_end(sc->broker, sc->shard, x, &item->status) >
                                          0);
        plan_queue(sc,
                   p,
                   x->is_paused || problem != SCHEDULE_OK        ? SCHEDULE_NEVER_MS
                   : schedule_is_outdated(&item->status, now_ms) ? INT64_MIN
                                                                 : item->status.next_ms);
        return p->due_ms <= now_ms;
}

static bool has_news(const struct scheduler *sc) {
        const struct schedule *last =
                list_last(&broker_metadata_state(sc->broker)->schedules.by_change,
                          struct schedule,
                          by_change);

        return last && last->changed_index > sc->seen_index;
}

/* Return: 0; -ENOMEM, and it must be called again. */
static int take_news(struct scheduler *sc) {
        const struct state *metadata = broker_metadata_state(sc->broker);
        const struct list *changes = &metadata->schedules.by_change;

        if (!sc->has_plans)
                MAP_FOREACH(&sc->shard->state->schedules.progress, n)
                        if (plan_touch(sc, CONTAINER_OF(n, struct schedule_progress, by_id)->id) <
                            0)
                                return -ENOMEM;
        sc->has_plans = true;

        for (const struct list *i = changes->prev; i != changes; i = i->prev) {
                const struct schedule *x = CONTAINER_OF(i, struct schedule, by_change);

                if (x->changed_index <= sc->seen_index)
                        break;
                if (broker_shard_number(sc->broker, x->partition_id) == sc->shard->number &&
                    plan_touch(sc, x->id) < 0)
                        return -ENOMEM;
        }
        sc->seen_index = metadata->index;
        return 0;
}

static void review(struct scheduler *sc, int64_t now_ms) {
        struct map_node *n = map_find_ge(&sc->plans, &sc->review_id);

        for (unsigned i = 0; n && i < REVIEWS_MAX; i++) {
                struct plan *p = CONTAINER_OF(n, struct plan, by_id);
                struct schedule_timing timing;
                struct firing_item item;

                n = map_next(n);
                (void) plan_examine(sc, p, now_ms, &item, &timing);
        }
        sc->review_id = n ? CONTAINER_OF(n, struct plan, by_id)->id : 0;
}

/* ---- Entries ---- */

static void count_occurrence(struct scheduler *sc, const struct firing_item *item) {
        const struct schedule *x =
                item->n_missed > 0 ? schedule_find_id(broker_metadata_state(sc->broker), item->id)
                                   : NULL;
        char since[FORMAT_MAX];

        sc->broker->metrics.n_occurrences++;
        sc->broker->metrics.n_missed_occurrences += item->n_missed;
        if (x && may_warn(sc))
                trace(sc->broker->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_SCHEDULE_LATE,
                      FIELDS(FIELD_SHARD(sc->shard->number), FIELD_TOPIC(topic_of(sc, x))),
                      "Schedule %s missed %" PRIu64
                      " occurrence%s, starting at %s, and has fired once",
                      x->name,
                      item->n_missed,
                      item->n_missed == 1 ? "" : "s",
                      format_time_ms(since, item->status.missed_ms));
        if (BUG(FIRE_APART))
                schedule_write_status(
                        coordinator_write(sc->shard->coordinator), item->id, &item->status);
}

static void count_skip(struct scheduler *sc, const struct firing_item *item) {
        const struct schedule *x = schedule_find_id(broker_metadata_state(sc->broker), item->id);

        sc->broker->metrics.n_skipped_occurrences++;
        sc->broker->metrics.n_missed_occurrences += item->n_missed;
        if (x && item->status.skips.n_in_row == SKIPS_NOTICED && may_warn(sc))
                trace(sc->broker->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_SCHEDULE_LATE,
                      FIELDS(FIELD_SHARD(sc->shard->number), FIELD_TOPIC(topic_of(sc, x))),
                      "Schedule %s has skipped %u occurrences in a row, because its previous job is unfinished",
                      x->name,
                      SKIPS_NOTICED);
}

static void answer_run(struct request *r, uint32_t partition, uint64_t offset) {
        Drmq__Proto__ScheduleChangeResponse a = DRMQ__PROTO__SCHEDULE_CHANGE_RESPONSE__INIT;

        a.partition = partition;
        a.offset = offset;
        request_answer(r, &a, NULL, 0, NULL, 0);
}

static void fail_run(struct scheduler *sc, struct request *r, enum drmq_error code) {
        request_fail_of(r,
                        sc->shard->number,
                        code,
                        "Cannot append to shard %" PRIu64 ": %s",
                        sc->shard->number,
                        drmq_error_text(code));
}

static void on_outcome(struct waiter *w, int error) {
        struct scheduler *sc = CONTAINER_OF(w, struct scheduler, waiter);
        struct firing *f = &sc->firing;

        for (const struct firing_item *i = f->items; !sc->run && i < f->items + f->n_items; i++) {
                struct plan *p = plan_find(sc, i->id);

                if (error >= 0 && i->kind == FIRING_OCCURRENCE)
                        count_occurrence(sc, i);
                if (error >= 0 && i->kind == FIRING_SKIP)
                        count_skip(sc, i);
                if (!p)
                        continue;
                p->failure = error == -ENOSPC   ? SCHEDULE_DISK_FULL
                             : error == -ENOMEM ? SCHEDULE_NO_MEMORY
                                                : SCHEDULE_OK;
                /* I3. After a success, only a plan whose state may change is examined at once. */
                plan_queue(sc,
                           p,
                           error >= 0 && i->kind == FIRING_OCCURRENCE && p->state == SCHEDULE_ACTIVE
                                   ? i->status.next_ms
                                   : INT64_MIN);
        }
        if (error >= 0)
                firing_count(f, &sc->broker->metrics);
        if (sc->run && error >= 0)
                answer_run(TAKE_PTR(sc->run), sc->run_partition, f->items->status.run_offset);
        else if (sc->run)
                fail_run(sc, TAKE_PTR(sc->run), broker_outcome(sc->shard, error));
        else if (error < 0 || BUG(FIRE_APART))
                sc->retry_usec = usec_add(io_now(sc->broker->io), RETRY_USEC);
        firing_done(f);
        sc->is_flying = false;
        sc->must_look = true;
}

/* @r: whether the items could be collected. */
static void propose(struct scheduler *sc, int r) {
        struct shard *s = sc->shard;
        struct proposal *p = NULL;
        int64_t time_ms;

        if (r >= 0)
                r = firing_prepare(&sc->firing, sc->broker, s);
        time_ms = shard_append_time_ms(s);
        if (r >= 0)
                p = firing_build(&sc->firing, sc->broker, s, time_ms);
        sc->is_flying = true;
        sc->was_run = sc->run;
        if (p)
                shard_propose(s, p, time_ms, &sc->waiter, on_outcome);
        else
                on_outcome(&sc->waiter, -ENOMEM);
}

/* Moves the item's status past the occurrences that are due, and returns what becomes of the latest. */
static enum firing_kind advance(const struct scheduler *sc,
                                struct firing_item *item,
                                const struct schedule_timing *timing,
                                int64_t now_ms,
                                uint64_t *n_steps) {
        const struct schedule_status old = item->status;
        struct schedule_status *status = &item->status;

        if (!schedule_advance(timing, status, now_ms, n_steps))
                return FIRING_STATUS;
        item->n_missed = status->n_missed - old.n_missed;
        if (schedule_unfinished_end(sc->broker, sc->shard, item->schedule, &old) == 0) { /* I4 */
                status->skips.n_in_row = 0;
                return FIRING_OCCURRENCE;
        }
        /* Like a missed occurrence, a skipped one gets no span, and leaves the last appended one as it is. */
        status->n_spans = old.n_spans;
        memcpy(status->spans, old.spans, sizeof(old.spans));
        status->is_unbroken = false;
        status->last_ms = old.last_ms;
        status->n_fired = old.n_fired;
        status->skips.n++;
        status->skips.n_in_row++;
        return FIRING_SKIP;
}

static void fire(struct scheduler *sc, int64_t now_ms) {
        uint64_t n_steps = 0;
        struct plan *p;
        int r = 0;

        while (r >= 0 && (p = first_due(sc)) && p->due_ms <= now_ms && n_steps < STEPS_MAX &&
               !firing_is_full(&sc->firing)) {
                struct schedule_timing timing;
                struct firing_item item;

                if (!plan_examine(sc, p, now_ms, &item, &timing))
                        continue;
                if (item.schedule)
                        item.kind = advance(sc, &item, &timing, now_ms, &n_steps);
                if (item.kind == FIRING_OCCURRENCE)
                        quota_charge_write(sc->broker,
                                           schedule_user(sc->broker, item.schedule),
                                           schedule_cost(item.schedule));
                r = firing_add(&sc->firing, &item);
                if (r >= 0)
                        plan_queue(sc, p, SCHEDULE_NEVER_MS);
        }
        if (r < 0 || sc->firing.n_items > 0)
                propose(sc, r);
}

void scheduler_run(struct scheduler *sc,
                   struct request *r,
                   const struct schedule *x,
                   uint64_t call) {
        struct firing_item item = {
                .kind = FIRING_RUN,
                .id = x->id,
                .schedule = x,
                .status = schedule_status_of(sc->shard->state, x),
        };
        const uint64_t unfinished_end =
                schedule_unfinished_end(sc->broker, sc->shard, x, &item.status);
        const struct access_user *caller = conn_grants(r->conn).user;
        const enum schedule_problem problem =
                quota_allows_write(sc->broker, caller)
                        ? schedule_check_append(sc->broker, sc->shard, x)
                        : SCHEDULE_OVER_QUOTA;

        assert(!sc->is_flying);

        sc->run_partition =
                state_topic_partition(broker_metadata_state(sc->broker), x->partition_id)->number;
        if (state_has_done(sc->shard->state, call))
                answer_run(r, sc->run_partition, item.status.run_offset);
        else if (problem != SCHEDULE_OK)
                request_fail(r,
                             schedule_problem_error(problem),
                             "Schedule %s cannot fire: %s",
                             x->name,
                             schedule_problem_text(problem));
        else if (unfinished_end > 0) /* I4 */
                request_fail(r,
                             DRMQ_ERROR_CONFLICT,
                             "Schedule %s %s, and its job %" PRIu32 ":%" PRIu64
                             " is unfinished. Wait for that job, or cancel it",
                             x->name,
                             x->no_overlap ? "allows no overlap" : "was declined by a worker",
                             sc->run_partition,
                             unfinished_end - 1);
        else {
                item.status.skips.has_run = true;
                item.status.skips.n_in_row = 0;
                quota_charge_write(sc->broker, caller, schedule_cost(x));
                sc->run = r;
                sc->firing.call = call;
                propose(sc, firing_add(&sc->firing, &item));
        }
}

/* ---- The timer ---- */

static void on_barrier(struct shard_read *read, int error) {
        struct scheduler *sc = CONTAINER_OF(read, struct scheduler, barrier);

        sc->awaits_barrier = false;
        sc->is_current = error >= 0;
        sc->must_look |= sc->is_current;
}

static bool is_ready(struct scheduler *sc) {
        struct shard *metadata = broker_metadata(sc->broker);

        /* Until shard 0 lists the child of a split, it is unknown which schedules are the child's. */
        if (!metadata->raft || !shard_knows_its_end(metadata) ||
            !cluster_shard(&metadata->state->cluster, sc->shard->number))
                return false;
        if (!sc->is_current && !sc->awaits_barrier) { /* I2 */
                sc->awaits_barrier = true;
                shard_read_barrier(metadata, &sc->barrier, on_barrier);
        }
        return sc->is_current && clock_is_sure(&sc->broker->clock) && take_news(sc) >= 0;
}

/* Fires what is due, and returns when to look again. */
static usec_t look(struct scheduler *sc) {
        const usec_t now = io_now(sc->broker->io);
        const int64_t now_ms = shard_now_ms(sc->shard);
        const struct plan *p;

        sc->is_waiting = now < sc->retry_usec || !is_ready(sc);
        if (sc->is_waiting)
                return now < sc->retry_usec ? sc->retry_usec : usec_add(now, RETRY_USEC);

        if (now >= sc->review_usec) {
                sc->review_usec = usec_add(now, REVIEW_USEC);
                review(sc, now_ms);
        }
        fire(sc, now_ms);

        p = first_due(sc);
        if (sc->is_flying || sc->plans.n_nodes == 0)
                return USEC_INFINITY;
        if (now < sc->retry_usec)
                return sc->retry_usec;
        return p && p->due_ms < now_ms + (int64_t) (REVIEW_USEC / USEC_PER_MSEC)
                       ? now + (usec_t) (MAX(p->due_ms, now_ms) - now_ms) * USEC_PER_MSEC
                       : sc->review_usec;
}

static void look_if_due(struct scheduler *sc) {
        usec_t deadline;

        if (sc->is_frozen || sc->is_flying || sc->term == 0 ||
            !(sc->must_look || (!sc->is_waiting && has_news(sc))))
                return;
        sc->must_look = false;
        deadline = look(sc);
        if (deadline != USEC_INFINITY && io_timer_set(sc->broker->io, &sc->timer, deadline) < 0)
                sc->must_look = true;
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct scheduler *sc = userdata;

        (void) t;
        sc->must_look = true;
        broker_settle(sc->broker);
}

static void begin_term(struct scheduler *sc, uint64_t term) {
        MAP_FOREACH(&sc->plans, n)
                plan_free(sc, CONTAINER_OF(n, struct plan, by_id));
        shard_read_cancel(&sc->barrier);
        io_timer_cancel(sc->broker->io, &sc->timer);
        sc->awaits_barrier = sc->is_current = sc->has_plans = sc->is_waiting = false;
        sc->seen_index = 0;
        sc->term = term;
        sc->must_look = sc->shard->state->schedules.progress.n_nodes > 0;
}

void scheduler_settle(struct scheduler *sc) {
        struct held *h;
        uint64_t term;

        if (!sc)
                return;
        term = sc->broker->stage == BROKER_SERVING && shard_is_writable(sc->shard)
                       ? sc->shard->led_term
                       : 0;
        if (term != sc->term)
                begin_term(sc, term);

        /* Requests and occurrences take turns. */
        if (sc->was_run)
                look_if_due(sc);
        while (!sc->is_flying && (h = list_pop(&sc->deferred, struct held, link))) {
                h->handler(h->request);
                mem_free(h);
        }
        look_if_due(sc);
}

/* ---- The rest of the interface ---- */

void scheduler_freeze(struct scheduler *sc) {
        sc->is_frozen = true;
}

bool scheduler_defer(struct scheduler *sc, struct request *r, void (*handler)(struct request *r)) {
        struct held *h;

        if (!sc->is_flying)
                return false;
        h = new (struct held, 1);
        if (!h) {
                fail_run(sc, r, DRMQ_ERROR_NO_MEMORY);
                return true;
        }
        *h = (struct held){ .request = r, .handler = handler };
        list_append(&sc->deferred, &h->link);
        return true;
}

enum schedule_problem scheduler_failure(const struct scheduler *sc, uint64_t id) {
        const struct plan *p = plan_find(sc, id);

        return p ? p->failure : SCHEDULE_OK;
}

int scheduler_new(struct broker *b, struct shard *s, struct scheduler **ret) {
        struct scheduler *sc = new0(struct scheduler, 1);

        if (!sc)
                return -ENOMEM;
        sc->broker = b;
        sc->shard = s;
        sc->timer = (struct io_timer){ .on_timer = on_timer, .userdata = sc };
        map_init(&sc->plans, id_compare);
        map_init(&sc->due, due_compare);
        list_init(&sc->barrier.link);
        list_init(&sc->waiter.link);
        list_init(&sc->deferred);
        *ret = sc;
        return 0;
}

struct scheduler *scheduler_free(struct scheduler *sc) {
        struct held *h;

        if (!sc)
                return NULL;
        begin_term(sc, 0);
        list_remove(&sc->waiter.link);
        firing_done(&sc->firing);
        if (sc->run)
                fail_run(sc, sc->run, DRMQ_ERROR_NOT_LEADER);
        while ((h = list_pop(&sc->deferred, struct held, link))) {
                fail_run(sc, h->request, DRMQ_ERROR_NOT_LEADER);
                mem_free(h);
        }
        return mem_free(sc);
}

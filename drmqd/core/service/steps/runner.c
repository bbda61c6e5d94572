/* SPDX-License-Identifier: Apache-2.0 */
/* Decides which steps run when, reads them, and logs their ends. The invariants are those of runner.h. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/messages.h"
#include "base/text/job-step.h"
#include "drmqd/core/cold/read.h"
#include "drmqd/core/conn/forgers.h"
#include "drmqd/core/groups/outcomes.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/service/jobs/results.h"
#include "drmqd/core/service/steps/internal.h"
#include "drmqd/core/shard/lag.h"
#include "drmqd/core/service/topic-policy.h"
#include "drmqd/core/transactions/transactions.h"

/* An attempt that takes longer than SLOW_USEC no longer counts against ATTEMPTS_MAX (I4). */
#define ATTEMPTS_MAX 512u
#define SLOW_ATTEMPTS_MAX 2048u
#define SLOW_USEC USEC_PER_SEC
#define ATTEMPT_BYTES_MAX ((size_t) 32 << 20)
#define JOBS_MAX 2u
#define WAKES_PER_TURN 256u
#define STARTS_PER_TURN 128u
/* A window has the steps up to the next multiple of this. A source takes a turn of as many. */
#define WINDOW_STEPS 128u
#define WINDOW_BYTES ((size_t) 128 << 10)
/* A larger step is parsed in a job. */
#define INLINE_BYTES ((size_t) 32 << 10)
#define RETRY_USEC_MIN (25 * USEC_PER_MSEC)
#define RETRY_USEC_MAX (2 * USEC_PER_SEC)
/* A step is stuck after this long without progress, depending on its trouble. */
#define LASTING_USEC (3 * USEC_PER_SEC)
#define PASSING_USEC USEC_PER_MINUTE
#define WARNING_USEC (10 * USEC_PER_SEC)
#define SURVEY_USEC (250 * USEC_PER_MSEC)
#define STALL_USEC (50 * USEC_PER_MSEC)
#define TALLIES_PER_TURN 1024u
/* How often a batch looks whether a job that has expired is still running. */
#define EXPIRY_USEC USEC_PER_SEC

static void set_timer(struct step_runner *y, usec_t usec) {
        if (usec < y->timer_usec && io_timer_set(y->broker->io, &y->timer, usec) >= 0)
                y->timer_usec = usec;
}

void step_runner_kick(struct step_runner *y) {
        set_timer(y, 0);
}

/* ---- Steps ---- */

static int key_compare(const void *key, const struct map_node *n) {
        const struct step_key *a = key, *b = &CONTAINER_OF(n, struct step, by_key)->key;

        return CMP(a->partition_id, b->partition_id)
                       ?: CMP(a->is_watch, b->is_watch) ?: CMP(a->offset, b->offset);
}

static int due_compare(const void *key, const struct map_node *n) {
        const struct step *a = key, *b = CONTAINER_OF(n, struct step, by_due);

        return CMP(a->due_usec, b->due_usec) ?: key_compare(&a->key, &b->by_key);
}

void step_defer(struct step_runner *y, struct step *step, usec_t due_usec) {
        step->state = STEP_DEFERRED;
        step->due_usec = due_usec;
        (void) map_insert(&y->due, step, &step->by_due, NULL);
}

void step_wake(struct step_runner *y, struct step *step) {
        if (step->attempt)
                attempt_wake(step->attempt);
        if (step->state == STEP_RUNNING)
                return;
        if (step->state == STEP_DEFERRED)
                map_remove(&y->due, &step->by_due);
        step_defer(y, step, 0);
}

/* I5. Lets a step wait until it is woken, or until a job of its batch expires. */
static void step_sleep(struct step_runner *y, struct step *step) {
        const struct batch_tally *t =
                step->key.is_watch
                        ? tally_find(y->shard->state, step->key.partition_id, step->key.offset)
                        : NULL;
        const int64_t expiry_ms = t ? tally_expiry_ms(t) : 0;

        if (step->state == STEP_DEFERRED)
                map_remove(&y->due, &step->by_due);
        step->state = STEP_IDLE;
        if (expiry_ms > 0)
                step_defer(y,
                           step,
                           io_now(y->broker->io) +
                                   MAX((usec_t) MAX(expiry_ms - steps_expiry_ms(y->shard),
                                                    INT64_C(0)) *
                                               USEC_PER_MSEC,
                                       EXPIRY_USEC));
}

void step_set_problem(struct step_runner *y, struct step *step, char *problem) {
        y->n_stuck += (size_t) (problem != NULL) - (step->problem != NULL);
        mem_free(step->problem);
        step->problem = problem;
}

static void step_free(struct step_runner *y, struct step *step) {
        if (step->state == STEP_DEFERRED)
                map_remove(&y->due, &step->by_due);
        order_leave(y, step);
        line_leave(y, step);
        backlog_leave(step);
        map_remove(&y->steps, &step->by_key);
        step_set_problem(y, step, NULL);
        json_decref(step->ranges);
        mem_free(step->group);
        mem_free(step->id);
        mem_free(step);
}

void step_mark_as_watch(struct step_runner *y, struct step *step) {
        map_remove(&y->steps, &step->by_key);
        step->key.is_watch = true;
        (void) map_insert(&y->steps, &step->key, &step->by_key, NULL);
}

/* Returns NULL if the partition has left the shard. */
static struct step_source *source_of(const struct step_runner *y, uint64_t partition_id) {
        const struct partition *p = state_partition(y->shard->state, partition_id);

        return p && broker_shard_number(y->broker, partition_id) != 0 ? p->steps : NULL;
}

/* The range ends at the first step that is running, and begins after the last earlier one that is deferred. */
void steps_finished_range(const struct attempt *x, uint64_t *ret_first, uint64_t *ret_end) {
        struct step_key key = x->step->key;
        const struct map_node *n;
        const struct step *before;

        /* Without deferred steps, the partition's first step is the first running one. */
        n = map_find_ge(&x->runner->steps, &(struct step_key){ .partition_id = key.partition_id });
        if (CONTAINER_OF(n, struct step, by_key)->attempt)
                key = CONTAINER_OF(n, struct step, by_key)->key;
        else
                LIST_FOREACH(&x->runner->attempts, other, struct attempt, link)
                        if (other->step->key.partition_id == key.partition_id &&
                            !other->step->key.is_watch)
                                key.offset = MIN(key.offset, other->step->key.offset);
        n = map_prev(map_find(&x->runner->steps, &key));
        before = n ? CONTAINER_OF(n, struct step, by_key) : NULL;
        *ret_first =
                before && before->key.partition_id == key.partition_id ? before->key.offset + 1 : 0;
        *ret_end = key.offset;
}

/* ---- Attempts ---- */

void attempt_fail(struct attempt *x, enum step_trouble trouble, const char *format, ...) {
        char text[512];
        va_list ap;

        if (x->unit)
                x->unit->has_failed = true;
        x->has_passing_trouble |= trouble == TROUBLE_WAITING || trouble == TROUBLE_PASSING;
        if (trouble <= x->trouble && trouble != TROUBLE_LASTING)
                return;
        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);
        if (trouble == TROUBLE_LASTING)
                x->cause += UINT64_C(1) + crc32c(0, text, strlen(text));
        if (trouble == x->trouble)
                return;
        x->trouble = trouble;
        mem_free(x->problem);
        x->problem = mem_strdup(text);
}

bool attempt_may_write(struct attempt *x) {
        struct broker *b = x->runner->broker;

        if (b->stage == BROKER_SERVING && shard_is_writable(x->runner->shard) &&
            !x->runner->is_frozen && !transactions_are_paused(b->transactions) &&
            !mirror_rejects_writers(b, x->step->key.partition_id))
                return true;
        attempt_fail(x, TROUBLE_WAITING, "the shard takes no writes now");
        return false;
}

void attempt_wake(struct attempt *x) {
        if (list_is_empty(&x->ready))
                list_append(&x->runner->ready, &x->ready);
        set_timer(x->runner, 0);
}

static void attempt_charge(struct attempt *x, size_t n_bytes) {
        x->runner->n_bytes += n_bytes - x->n_bytes;
        x->n_bytes = n_bytes;
}

static void attempt_free(struct attempt *x) {
        struct step_runner *y = x->runner;
        struct step_call *c;

        y->n_jobs -= io_job_is_pending(&x->job);
        io_cancel(y->broker->io, &x->job);
        while ((c = list_first(&x->answered, struct step_call, link)))
                step_call_free(c);
        list_remove(&x->link);
        list_remove(&x->ready);
        list_remove(&x->waiter.link);
        list_remove(&x->ask.link);
        attempt_charge(x, 0);
        y->n_attempts--;
        log_read_free(x->read);
        json_decref(x->json);
        json_decref(x->part);
        byte_writer_done(&x->part_text);
        byte_writer_done(&x->neighbors);
        mem_free(x->terms);
        mem_free(x->units);
        mem_free(x->full_queue);
        mem_free(x->text);
        mem_free(x->problem);
        mem_free(x);
}

static void warn(const struct attempt *x) {
        struct step_runner *y = x->runner;
        const struct topic_partition *tp = attempt_source(x);
        const usec_t now = io_now(y->broker->io);

        if (!tp || (y->warned_usec > 0 && usec_sub(now, y->warned_usec) < WARNING_USEC))
                return;
        y->warned_usec = now;
        trace(y->broker->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_STEP_STUCK,
              FIELDS(FIELD_SHARD(y->shard->number), FIELD_TOPIC(step_origin(tp->topic->name))),
              "Chained jobs or a batch of queue %s cannot be sent (step %" PRIu32 ":%" PRIu64
              "): %s",
              step_origin(tp->topic->name),
              tp->number,
              x->step->key.offset,
              x->problem);
}

/* I4. The delay grows with the time without progress. With many deferred steps, its limit keeps the attempts of a
 * backlog below about a thousand, or 4 MB, a second. */
static void attempt_end(struct attempt *x) {
        struct step_runner *y = x->runner;
        const usec_t now = io_now(y->broker->io);
        struct step *step = x->step;
        usec_t usec;

        step->attempt = NULL;
        step->stalled_usec = x->trouble == TROUBLE_IDLE ? 0 : step->stalled_usec ?: now;
        usec = usec_sub(now, step->stalled_usec);
        if (x->trouble < TROUBLE_PASSING)
                step_set_problem(y, step, NULL);
        else if (x->problem &&
                 usec >= (x->trouble == TROUBLE_LASTING ? LASTING_USEC : PASSING_USEC)) {
                if (!step->problem)
                        warn(x);
                step_set_problem(y, step, TAKE_PTR(x->problem));
        }

        orphans_on_attempt(x);
        if (x->is_finished || !source_of(y, step->key.partition_id))
                step_free(y, step);
        else {
                const size_t n_retrying = MIN(backlog_enter(x), y->due.n_nodes);
                const bool is_in_line = line_join(x);

                if (x->trouble == TROUBLE_IDLE)
                        step_sleep(y, step);
                else if (!is_in_line)
                        step_defer(y,
                                   step,
                                   now + RETRY_USEC_MIN + x->n_bytes / 10 +
                                           MIN(usec / 4,
                                               RETRY_USEC_MAX + n_retrying * (USEC_PER_MSEC +
                                                                              x->n_bytes / 4)));
        }
        attempt_free(x);
}

/* ---- Reading ---- */

/* Leaves x->text NULL if the offset has no message. Return: 0; -EBADMSG; -ENOMEM. */
static int decode(struct attempt *x, const struct log_read_slice *slice) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = {};
        const int64_t offset = (int64_t) x->step->key.offset;
        struct record record = { .offset = -1 };
        struct batch_view v;
        int r;

        if (batch_view_init(slice->batch.data, slice->batch.size, &v) < 0)
                return -EBADMSG;
        if (batch_is_control(&v) || batch_is_transactional(&v)) /* a leader stores no such step */
                return 0;
        r = batch_iterator_init(&it, &v, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX);
        for (r = r < 0 ? r : 1; r > 0 && record.offset < offset;)
                r = batch_iterator_next(&it, &record);
        if (r <= 0 || record.offset != offset)
                return MIN(r, 0);

        x->time_ms = MIN(MAX(record.timestamp_ms, INT64_C(0)), (int64_t) OFFSET_MAX);
        x->terms = step_terms_parse(&record);
        x->text = mem_alloc0(record.value_size + 1);
        if (!x->terms || !x->text)
                return -ENOMEM;
        if (record.value)
                memcpy(x->text, record.value, record.value_size);
        if (x->text[0] != STEP_PART_MARK)
                x->json = json_loadb(x->text, record.value_size, 0, NULL);
        return 0;
}

static int job_run(struct io_job *job) {
        struct attempt *x = CONTAINER_OF(job, struct attempt, job);
        size_t n;
        int r;

        if (!x->read) {
                x->part = json_loadb((const char *) x->part_text.data, x->part_text.size, 0, NULL)
                                  ?: json_array();
                return x->part ? 0 : -ENOMEM;
        }
        r = log_read_run(x->read, /* may_block= */ true);
        return r > 0 ? decode(x, log_read_slices(x->read, &n)) : r ?: -EBADMSG;
}

static struct step_window *window_of(const struct attempt *x) {
        return x->runner->windows + x->is_woken;
}

static void windows_clear(struct step_runner *y) {
        for (size_t i = 0; i < ELEMENTSOF(y->windows); i++)
                y->windows[i].read = log_read_free(y->windows[i].read);
}

/* Returns the batch that begins with the step, if a window has it and it is small. */
static const struct log_read_slice *window_find(const struct attempt *x) {
        for (size_t i = 0; i < ELEMENTSOF(x->runner->windows); i++) {
                const struct step_window *w = x->runner->windows + i;
                size_t n = 0;
                const struct log_read_slice *all =
                        w->read && w->partition_id == x->step->key.partition_id
                                ? log_read_slices(w->read, &n)
                                : NULL;
                const uint64_t at = all ? x->step->key.offset - all->base_offset : 0;

                if (all && at < n && all[at].base_offset == x->step->key.offset &&
                    all[at].batch.size <= INLINE_BYTES)
                        return all + at;
        }
        return NULL;
}

/* A step that is corrupt has no keys to keep in order. */
static void on_read(struct attempt *x, int r) {
        const bool is_corrupt =
                r == -EBADMSG && x->read &&
                broker_unreadable(x->runner->broker, x->step->key.partition_id, x->read) ==
                        DRMQ_ERROR_DAMAGED;
        size_t n = 0;

        if (r >= 0 || is_corrupt)
                r = order_enter(x->runner, x->step, json_object_get(x->json, "sends"));
        if (is_corrupt)
                attempt_fail(x, TROUBLE_LASTING, "the step is corrupt");
        else if (r < 0)
                attempt_fail(x, TROUBLE_PASSING, "the step cannot be read at the moment");
        else if (x->read)
                (void) log_read_slices(x->read, &n);
        if (x->text && x->n_bytes == 0)
                attempt_charge(x, strlen(x->text));
        if (n > 1) {
                log_read_free(window_of(x)->read);
                *window_of(x) =
                        (struct step_window){ x->step->key.partition_id, TAKE_PTR(x->read) };
        }
        x->read = log_read_free(x->read);
        attempt_wake(x);
}

static void job_done(struct io_job *job, int r) {
        struct attempt *x = CONTAINER_OF(job, struct attempt, job);

        x->runner->n_jobs--;
        x->n_pending--;
        on_read(x, r);
}

static void submit(struct attempt *x) {
        x->runner->n_jobs++;
        x->n_pending++;
        io_submit(x->runner->broker->io, IO_LANE_READ, &x->job);
}

void attempt_parse_part(struct attempt *x) {
        attempt_charge(x, MAX(x->n_bytes, x->part_text.size));
        submit(x);
}

static void read_step(struct attempt *x) {
        const struct step_key *key = &x->step->key;
        const struct log_read_slice *slice = window_find(x);
        const bool reads_ahead = x->is_woken || !x->step->has_turns;
        struct shard *s = x->runner->shard;
        size_t n;
        int r;

        if (slice) {
                on_read(x, decode(x, slice));
                return;
        }
        r = shard_log_read(s->log,
                           key->partition_id,
                           key->offset,
                           reads_ahead
                                   ? MIN((key->offset / WINDOW_STEPS + 1) * WINDOW_STEPS,
                                         state_partition(s->state, key->partition_id)->next_offset)
                                   : key->offset + 1,
                           reads_ahead ? WINDOW_BYTES : 1,
                           /* hint= */ NULL,
                           &x->read);
        if (r >= 0 && cold_is_unavailable(cold_fill(x->runner->broker, s, x->read)))
                r = -EREMOTE;
        if (r < 0) {
                on_read(x, r);
                return;
        }
        if (log_read_run(x->read, /* may_block= */ false) > 0 &&
            log_read_slices(x->read, &n)->batch.size <= INLINE_BYTES)
                on_read(x, decode(x, log_read_slices(x->read, &n)));
        else
                submit(x);
}

/* ---- Finishing ---- */

static void on_finished(struct attempt *x, int error) {
        x->n_pending--;
        x->is_finished = error >= 0;
        if (error < 0)
                attempt_fail(x,
                             TROUBLE_PASSING,
                             "%s",
                             drmq_error_text(broker_outcome(x->runner->shard, error)));
        attempt_wake(x);
}

static void on_entry_done(struct waiter *w, int error) {
        on_finished(CONTAINER_OF(w, struct attempt, waiter), error);
}

static void on_ask_done(struct group_ask *ask, int error, _unused_ const uint8_t *results) {
        on_finished(CONTAINER_OF(ask, struct attempt, ask), error);
}

static void
write_finish(const struct attempt *x, struct byte_writer *w, uint64_t last, uint64_t next) {
        steps_write_finish(w,
                           x->step->key.partition_id,
                           x->step->key.offset,
                           last,
                           next,
                           x->terms && attempt_group(x)[0] ? step_term(x->terms, STEP_GROUP) : "");
}

static void finish_up_to(struct attempt *x, uint64_t last) {
        struct coordinator *c = x->runner->shard->coordinator;

        if (!attempt_may_write(x))
                return;
        x->n_pending++;
        coordinator_ask(c, &x->ask, on_ask_done);
        write_finish(x, coordinator_write(c), last, /* next= */ 0);
}

void attempt_finish(struct attempt *x, const char *result, uint64_t keep_ms, const json_t *next) {
        _cleanup_(slice_done) struct slice result_batch = {}, next_batch = {};
        _cleanup_(mem_freep) char *text = next ? step_dump(next) : NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        const struct topic_partition *source = attempt_source(x), *target;
        struct broker *b = x->runner->broker;
        struct shard *s = x->runner->shard;
        struct proposal *p;
        unsigned n = 0;
        int64_t time_ms;
        int r;

        if (attempt_deleted_queue(x)) /* I9 */
                result = NULL;
        if (!result && !next) {
                finish_up_to(x, x->step->key.offset);
                return;
        }
        if (!attempt_may_write(x))
                return;
        if (shard_lacks(s, x->step->key.partition_id)) {
                attempt_fail(x, TROUBLE_WAITING, "a split is moving the partition");
                return;
        }
        target = result ? results_target(b, s, source, RESULT_PREFIX, /* c= */ NULL) : NULL;
        if (result && !target) {
                attempt_fail(x,
                             TROUBLE_PASSING,
                             "topic " RESULT_PREFIX "%s cannot be created; check limits.partitions",
                             source->topic->name);
                return;
        }
        policy_prepare_expiry(s);
        time_ms = shard_append_time_ms(s);
        p = proposal_new(ENTRY_PRODUCE, 1u + !!result + !!next);
        r = p && (text || !next) ? 0 : -ENOMEM;
        if (r >= 0 && result)
                r = result_add(s,
                               &(struct result_message){
                                       .target = target->id,
                                       .partition_id = source->id,
                                       .partition = source->number,
                                       .offset = x->step->key.offset,
                                       .result = { .value = result,
                                                   .size = strlen(result),
                                                   .keep_ms = keep_ms },
                               },
                               time_ms,
                               &result_batch,
                               p->slices + n++);
        if (r >= 0 && next)
                r = step_add(s,
                             &(struct step_message){ source->id,
                                                     attempt_group(x),
                                                     x->terms,
                                                     text,
                                                     .size = strlen(text) },
                             time_ms,
                             &next_batch,
                             p->slices + n++);
        if (r >= 0) {
                write_finish(x,
                             &w,
                             x->step->key.offset,
                             json_object_get(next, "plan") ? p->slices[n - 1].base_offset : 0);
                r = outcomes_add(p, n, s, &w, shard_next_ticket(s), time_ms);
        }
        x->n_pending++;
        if (r >= 0) {
                shard_propose(s, p, time_ms, &x->waiter, on_entry_done);
                return;
        }
        proposal_free(p);
        shard_forget_head(s);
        on_finished(x, -ENOMEM);
}

/* ---- Choosing steps ---- */

static void attempt_start(struct step_runner *y, struct step *step) {
        const struct step_source *source = source_of(y, step->key.partition_id);
        struct attempt *x = source ? new0(struct attempt, 1) : NULL;
        const uint64_t offset = step->key.offset;
        uint64_t live;

        step->state = STEP_RUNNING;
        line_step_out(y, step);
        if (!x) {
                if (source)
                        step_defer(y, step, io_now(y->broker->io) + RETRY_USEC_MAX);
                else
                        step_free(y, step);
                return;
        }
        x->runner = y;
        x->step = step;
        x->is_woken = step->due_usec == 0 && step->n_turns > 0;
        step->attempt = x;
        x->begun_usec = io_now(y->broker->io);
        x->job = (struct io_job){ .run = job_run, .done = job_done };
        list_init(&x->ready);
        list_init(&x->answered);
        list_init(&x->waiter.link);
        list_init(&x->ask.link);
        list_append(&y->attempts, &x->link);
        y->n_attempts++;

        live = partition_next_live(source->partition, offset);
        if (live == offset) {
                read_step(x);
                return;
        }
        finish_up_to(x, MIN(live, source->partition->next_offset) - 1);
        attempt_wake(x);
}

static bool has_room(const struct step_runner *y) {
        const usec_t now = io_now(y->broker->io);
        size_t n = y->n_attempts;

        LIST_FOREACH((struct list *) &y->attempts, x, struct attempt, link) {
                if (n < ATTEMPTS_MAX || usec_sub(now, x->begun_usec) < SLOW_USEC)
                        break;
                n--;
        }
        return n < ATTEMPTS_MAX && y->n_attempts < SLOW_ATTEMPTS_MAX && y->n_jobs < JOBS_MAX &&
               y->n_bytes < ATTEMPT_BYTES_MAX;
}

static bool may_read_more(const struct step_runner *y) {
        return step_runner_used(y) < 2 * y->steps_max;
}

/* The sources take turns. Returns false if none has a new step. */
static bool start_new(struct step_runner *y) {
        struct list *active = &y->shard->state->steps.active;
        struct step_source *source;

        while (may_read_more(y) && (source = list_pop(active, struct step_source, active))) {
                const struct partition *p = source->partition;
                const uint64_t offset = offsets_next_gap(
                        &source->finished, source->term == y->term ? source->next_offset : 0);
                struct step *step;

                if (offset >= partition_stable_offset(p) || !source_of(y, p->id))
                        continue;
                step = mirror_rejects_writers(y->broker, p->id) ? NULL : new0(struct step, 1);
                if (!step) {
                        y->surveyed_index = 0; /* the survey activates the source again */
                        continue;
                }
                if ((offset + 1) % WINDOW_STEPS == 0)
                        list_append(active, &source->active);
                else
                        list_prepend(active, &source->active);
                source->term = y->term;
                source->next_offset =
                        MAX(offset + 1, MIN(partition_next_live(p, offset), p->next_offset));
                step->key = (struct step_key){ .partition_id = p->id, .offset = offset };
                (void) map_insert(&y->steps, &step->key, &step->by_key, NULL);
                attempt_start(y, step);
                if (!step->has_turns)
                        order_reserve(y, step);
                return true;
        }
        return false;
}

static bool start_due(struct step_runner *y) {
        struct map_node *n = map_first(&y->due);

        if (!n || CONTAINER_OF(n, struct step, by_due)->due_usec > io_now(y->broker->io))
                return false;
        map_remove(&y->due, n);
        attempt_start(y, CONTAINER_OF(n, struct step, by_due));
        return true;
}

/* Claims the partitions of steps, and drops the postmarks of those that were deleted. */
static void survey(struct step_runner *y) {
        const struct state *metadata = broker_metadata_state(y->broker);
        struct shard *s = y->shard;

        y->surveyed_index = metadata->index;
        orphans_survey(y);
        for (const struct topic *t = NULL; (t = steps_next_topic(metadata, t));)
                for (uint32_t i = 0; i < t->n_partitions && step_origin(t->name); i++) {
                        const uint64_t id = t->partitions[i]->id;
                        struct partition *p = state_partition(s->state, id);

                        if (broker_shard_of(y->broker, t->partitions[i]) != s->number ||
                            topic_is_mirrored(t))
                                continue;
                        if (p && p->steps) {
                                steps_on_messages(s->state, p);
                                continue;
                        }
                        y->surveyed_index = 0; /* until the claim is applied */
                        if (!mirror_rejects_writers(y->broker, id))
                                steps_write_claim(coordinator_write(s->coordinator), id);
                }
        for (const struct step_postmark *x = NULL; (x = step_postmark_next_pair(s->state, x));) {
                const uint64_t *key = x->by_key.key;

                if (key[1] < metadata->next_partition_id &&
                    !state_topic_partition(metadata, key[1]))
                        steps_write_forget(coordinator_write(s->coordinator),
                                           key[0],
                                           key[1],
                                           0,
                                           OFFSET_MAX,
                                           0);
        }
}

int64_t steps_expiry_ms(const struct shard *s) {
        return shard_expiry_ms(s) - 1000;
}

/* I5. Resumes the batches whose tally has ended. */
static void review_tallies(struct step_runner *y) {
        struct state *state = y->shard->state;
        struct batch_tally *t;

        for (unsigned i = 0; i < TALLIES_PER_TURN &&
                             (t = list_pop(&state->steps.changed, struct batch_tally, changed));
             i++) {
                struct map_node *n =
                        map_find(&y->steps,
                                 &(struct step_key){ t->by_step.key[0], true, t->by_step.key[1] });
                struct step *step = n ? CONTAINER_OF(n, struct step, by_key) : NULL;

                /* Other steps look at their tally in their next attempt. */
                if (!step || step->state == STEP_RUNNING || step->stalled_usec != 0 ||
                    t->total != step->total)
                        continue;
                if (tally_has_ended(state, t, steps_expiry_ms(y->shard)))
                        step_wake(y, step);
                else
                        step_sleep(y, step);
        }
}

/* Resumes the batches whose tally has gone with a split, and the follow-ups that are cancelled or have left the shard. */
static void review_steps(struct step_runner *y) {
        struct state *state = y->shard->state;

        state->steps.needs_review = false;
        MAP_FOREACH(&y->steps, n) {
                struct step *step = CONTAINER_OF(n, struct step, by_key);
                const struct step_key *key = &step->key;

                if (step->state != STEP_RUNNING &&
                    (step->stalled_usec == 0 || step->line.number > 0) &&
                    (key->is_watch ? !tally_find(state, key->partition_id, key->offset)
                                   : !source_of(y, key->partition_id) ||
                                             job_was_cancelled(&state->groups.jobs,
                                                               key->partition_id,
                                                               key->offset)))
                        step_wake(y, step);
        }
}

static bool is_working(const struct step_runner *y) {
        return y->term != 0 && y->broker->stage == BROKER_SERVING && shard_is_writable(y->shard);
}

static bool needs_survey(const struct step_runner *y) {
        return y->surveyed_index != broker_metadata_state(y->broker)->index &&
               (steps_are_used(y->shard->state) || y->orphans.exist ||
                steps_next_topic(broker_metadata_state(y->broker), NULL));
}

static bool has_backlogs(const struct step_runner *y) {
        return !y->is_frozen &&
               (y->backlogs.n_nodes > 0 || !list_is_empty(&y->shard->state->groups.stalled));
}

/* Until then, a new leader does not know the backlogs behind the stalls that it has found. */
static bool has_read_all(struct step_runner *y) {
        y->has_caught_up |= list_is_empty(&y->shard->state->steps.active) &&
                            y->surveyed_index != 0 && y->n_jobs == 0 && list_is_empty(&y->ready);
        return y->has_caught_up || io_now(y->broker->io) >= y->term_usec + PASSING_USEC;
}

static void run_ready(struct step_runner *y) {
        struct step_call *c;
        struct attempt *x;

        for (unsigned n = 0; n < WAKES_PER_TURN && (x = list_pop(&y->ready, struct attempt, ready));
             n++) {
                while ((c = list_first(&x->answered, struct step_call, link)))
                        step_call_end(c);
                if (!x->is_finished && source_of(y, x->step->key.partition_id))
                        attempt_work(x);
                if (x->n_pending == 0)
                        attempt_end(x);
        }
        if (!list_is_empty(&y->ready))
                set_timer(y, 0);
}

/* An attempt from an earlier term may have an entry in flight, but that is decided before this node leads again. */
static void follow_term(struct step_runner *y, uint64_t term) {
        if (term == y->term)
                return;
        LIST_FOREACH(&y->calls, c, struct step_call, link)
                step_call_free(c);
        LIST_FOREACH(&y->attempts, x, struct attempt, link) {
                x->step->attempt = NULL;
                attempt_free(x);
        }
        MAP_FOREACH(&y->steps, n)
                step_free(y, CONTAINER_OF(n, struct step, by_key));
        backlogs_clear(y);
        orphans_clear(y);
        windows_clear(y);
        y->term = term;
        y->term_usec = io_now(y->broker->io);
        y->surveyed_index = 0;
        y->has_caught_up = false;
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct step_runner *y = userdata;
        const usec_t now = io_now(y->broker->io);
        unsigned n = 0;

        y->timer_usec = USEC_INFINITY;
        follow_term(y, y->shard->led_term);
        run_ready(y);
        if (is_working(y) && now >= y->survey_usec && needs_survey(y)) {
                y->survey_usec = now + SURVEY_USEC;
                survey(y);
        }
        if (is_working(y) && now >= y->review_usec && y->shard->state->steps.needs_review) {
                y->review_usec = now + SURVEY_USEC;
                review_steps(y);
        }
        if (is_working(y)) {
                review_tallies(y);
                orphans_work(y);
        }
        /* New steps and deferred ones take turns. */
        for (bool has_more = is_working(y); has_more && n < STARTS_PER_TURN && has_room(y); n++) {
                has_more = start_due(y);
                if (has_more)
                        run_ready(y); /* which may let the next step of a key follow */
                has_more = is_working(y) && (start_new(y) || has_more);
        }
        run_ready(y);
        if (is_working(y) && now >= y->stall_usec && has_backlogs(y)) {
                y->stall_usec = now + STALL_USEC + y->backlogs.n_nodes * USEC_PER_MSEC / 10;
                backlogs_review(y, has_read_all(y));
        }
        if (y->n_attempts == 0 && list_is_empty(&y->shard->state->steps.active))
                windows_clear(y);
        broker_settle(y->broker);
}

void step_runner_settle(struct step_runner *y) {
        const struct map_node *due;

        if (!y)
                return;
        follow_term(y, y->shard->led_term);
        if (!is_working(y))
                return;
        if (needs_survey(y))
                set_timer(y, y->survey_usec);
        if (y->shard->state->steps.needs_review)
                set_timer(y, y->review_usec);
        if (!list_is_empty(&y->shard->state->steps.changed))
                set_timer(y, 0);
        if (has_backlogs(y))
                set_timer(y, y->stall_usec);
        set_timer(y, orphans_due_usec(y));
        due = map_first(&y->due);
        if (!has_room(y))
                set_timer(y, io_now(y->broker->io) + SLOW_USEC);
        else if (!list_is_empty(&y->shard->state->steps.active) && may_read_more(y))
                set_timer(y, 0);
        else if (due)
                set_timer(y, CONTAINER_OF(due, struct step, by_due)->due_usec);
}

bool step_runner_is_stuck(const struct step_runner *y) {
        return y && (y->n_stuck > 0 || !may_read_more(y));
}

void step_runner_pending_work(const struct step_runner *y, struct pending_work *w) {
        struct step_key key = {};

        if (!y || !is_working(y) || transactions_are_paused(y->broker->transactions))
                return;
        for (const struct map_node *n; (n = map_find_ge(&y->steps, &key));) {
                const struct step *step = CONTAINER_OF(n, struct step, by_key);

                if (!step->key.is_watch)
                        pending_work_add(
                                w, 1, step->key.partition_id, step->key.offset, step->n_passed);
                key.partition_id = step->key.partition_id + 1;
        }
        /* The active sources have steps that have not been read yet. */
        LIST_FOREACH(&y->shard->state->steps.active, source, struct step_source, active)
                pending_work_add(w, 0, source->partition->id, UINT64_MAX, source->next_offset);
        /* A step that watches a batch counts as pending only while an attempt is working on it. */
        LIST_FOREACH((struct list *) &y->attempts, x, struct attempt, link)
                if (x->step->key.is_watch)
                        pending_work_add(w,
                                         0,
                                         x->step->key.partition_id,
                                         x->step->key.offset,
                                         x->begun_usec);
}

void step_runner_freeze(struct step_runner *y) {
        y->is_frozen = true;
}

int step_runner_new(struct broker *b, struct shard *s, struct step_runner **ret) {
        struct step_runner *y = new0(struct step_runner, 1);

        if (!y)
                return -ENOMEM;
        y->broker = b;
        y->shard = s;
        y->timer = (struct io_timer){ .on_timer = on_timer, .userdata = y };
        y->timer_usec = USEC_INFINITY;
        map_init(&y->steps, key_compare);
        map_init(&y->due, due_compare);
        order_init(y);
        backlogs_init(y);
        lines_init(y);
        y->steps_max = STEPS_MAX;
        list_init(&y->attempts);
        list_init(&y->ready);
        list_init(&y->calls);
        *ret = y;
        return 0;
}

struct step_runner *step_runner_free(struct step_runner *y) {
        if (!y)
                return NULL;
        follow_term(y, 0);
        io_timer_cancel(y->broker->io, &y->timer);
        return mem_free(y);
}

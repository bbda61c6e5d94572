/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the tasks that change a shard's store: steps, the manifest, and the removal of old files. */
#include "drmqd/core/shard/cleaner/cleaner-internal.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/shard/cleaner/compactor.h"

/* The cleaners of all shards share one thread. It is not the background thread, which the log writers
 * depend on for zeroed space. */
#define CLEANER_QUEUE (UINT64_MAX / 2)
#define BLOCKED_USEC (10 * USEC_PER_SEC)
/* A split is late if it keeps its seed from a request for longer than this. */
#define HELD_USEC_MAX USEC_PER_MINUTE

void cleaner_wake(struct cleaner *c, usec_t usec) {
        /* If the timer cannot be set, the next event tries again. */
        if (usec < c->wake_usec && io_timer_set(c->shard->io, &c->timer, usec) >= 0)
                c->wake_usec = usec;
}

const char *cleaner_error_text(int error) {
        if (error == -EAGAIN)
                return "the shard has no leader, or this replica lags, so recent deletions may be missing";

        if (error == -ETIME)
                return "messages that are due by their age stay for up to 10 minutes after the leader has started "
                       "or its clock has jumped; try again later";

        if (error == -EMLINK)
                return "the disk is nearly full, and a local backup holds the files; delete it";

        return error == -EBADMSG ? "a file is corrupt" : strerrordesc_np(-error);
}

void cleaner_note_failure(struct cleaner *c, int error) {
        struct shard *s = c->shard;

        c->status.n_failures++;
        if (error == -EIO)
                shard_fail(s, error, "cannot write the store");
        else if (error != c->status.error)
                trace(s->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_CLEANER_FAILED,
                      FIELDS(FIELD_SHARD(s->number), FIELD_ERROR(error)),
                      "Cannot free the space of deleted messages in shard %" PRIu64 " now: %s",
                      s->number,
                      cleaner_error_text(error));
        c->status.error = error;
}

static void submit(struct cleaner *c, enum cleaner_phase phase) {
        c->phase = phase;
        c->step_bytes = 0;
        c->step_usec = io_now(c->shard->io);
        io_submit(c->shard->io, IO_LANE_LOG, &c->job);
}

static void end_task(struct cleaner *c, int error) {
        struct cleaner_task *t = TAKE_PTR(c->task);

        c->phase = CLEANER_IDLE;
        c->must_sweep |= error < 0;
        if (t)
                t->done(t, error);
        c->next = store_unref(c->next);
        c->kept = mem_free(c->kept);
        store_rules_done(&c->rules);
        if (error == -EIO)
                shard_fail(c->shard, error, "cannot write the store");
        cleaner_wake(c, 0);
}

void cleaner_start(struct cleaner *c, struct cleaner_task *t) {
        struct shard *s = c->shard;
        int r;

        assert(c->phase == CLEANER_IDLE); /* I1 */

        c->task = t;
        c->rules_index = s->state->index;
        r = store_copy(shard_log_store(s->log), &c->next);
        if (r >= 0)
                r = cleaner_take_rules(c, t->may_evict);
        c->has_evicted = r >= 0 && store_rules_evict(&c->rules, c->next);
        if (r >= 0 && t->begin)
                r = t->begin(t, c->next, &c->rules);
        if (r < 0)
                end_task(c, r);
        else
                submit(c, CLEANER_STEPPING);
}

static void save_when_synced(struct cleaner *c) {
        struct shard *s = c->shard;

        c->phase = CLEANER_SYNCING;
        (void) store_rules_evict(&c->rules, c->next); /* an adoption has raised the end offsets */
        if (!grow(c->retired,
                  c->n_retired_allocated,
                  c->n_retired + shard_log_store(s->log)->n_packs))
                end_task(c, -ENOMEM);
        else if (shard_log_durable_index(s->log) >= c->rules_index) /* I3 */
                submit(c, CLEANER_SAVING);
        else if (shard_log_sync(s->log) >= 0)
                cleaner_wake(c, usec_add(io_now(s->io), CLEANER_POLL_FAST_USEC));
}

static void on_step_done(struct cleaner *c, int r) {
        const usec_t now = io_now(c->shard->io), pause_usec = sort_pause_usec(c);

        c->status.read_bytes += c->step_bytes;
        if (c->config.bytes_per_second > 0 && !cleaner_may_hurry(c, c->step_bytes))
                c->pace_usec = usec_add(MAX(c->pace_usec, usec_sub(now, 100 * USEC_PER_MSEC)),
                                        c->step_bytes * USEC_PER_SEC / c->config.bytes_per_second);
        if (pause_usec > 0)
                c->pace_usec = MAX(c->pace_usec, usec_add(now, pause_usec));
        if (r > 0) {
                cleaner_wake(c, c->pace_usec);
                return;
        }

        if (r == 0 && c->task->commit)
                r = c->task->commit(c->task, c->next);
        if (r == STORE_TASK_GOES_ON)
                cleaner_wake(c, c->pace_usec);
        else if (r > 0)
                save_when_synced(c);
        else
                end_task(c, r);
}

static void publish(struct cleaner *c) {
        struct shard_log *log = c->shard->log;
        const struct store *old = shard_log_store(log), *next = c->next;
        uint64_t n_before = store_bytes(old);

        for (size_t i = 0, at = 0; i < old->n_packs; i++)
                if (store_match(next, &at, &old->packs[i]->info) != old->packs[i])
                        c->retired[c->n_retired++] = pack_ref(old->packs[i]);
        for (size_t i = 0, at = 0; i < next->n_packs; i++)
                if (store_match(old, &at, &next->packs[i]->info) != next->packs[i])
                        c->status.written_bytes += pack_file_bytes(&next->packs[i]->info);
        for (size_t i = 0; i < shard_log_n_segments(log); i++) {
                struct shard_log_segment g;

                shard_log_segment(log, i, &g);
                if (g.is_closed && g.last_index > old->last_index &&
                    g.last_index <= next->last_index)
                        n_before += g.n_bytes;
        }
        c->status.freed_bytes += n_before - MIN(n_before, store_bytes(next));
        c->status.error = 0;
        c->must_survey = true;
        c->survey_usec = 0;
        shard_log_set_store(log, c->next);
        compactor_check(c->compactor);
}

static int run_phase(struct cleaner *c) {
        if (c->phase == CLEANER_STEPPING)
                return c->task->step(c->task, &c->step_bytes);
        if (c->phase == CLEANER_SAVING)
                return store_save(c->job.io, c->shard->dir, c->next);

        return store_sweep(c->job.io, c->shard->dir, c->next, c->kept, c->n_kept);
}

static int job_run(struct io_job *job) {
        struct cleaner *c = CONTAINER_OF(job, struct cleaner, job);
        const usec_t before_usec = io_cpu_usec(job->io);
        const int r = run_phase(c);

        c->job_cpu_usec = io_cpu_usec(job->io) - before_usec;
        return r;
}

static void job_done(struct io_job *job, int r) {
        struct cleaner *c = CONTAINER_OF(job, struct cleaner, job);
        struct shard *s = c->shard;

        if (s->has_failed)
                return;

        c->status.cpu_usec += c->job_cpu_usec;
        if (c->phase == CLEANER_STEPPING)
                on_step_done(c, r);
        else if (c->phase == CLEANER_SAVING) {
                if (r >= 0)
                        publish(c);
                end_task(c, r);
        } else {
                end_task(c, 0);
                cleaner_wake_waiting(c);
                if (r < 0) {
                        cleaner_note_failure(c, r);
                        c->must_sweep = true;
                        c->pace_usec = usec_add(io_now(s->io), BLOCKED_USEC);
                }
        }
        s->events->on_event_done(s->userdata);
}

/* After an installation, readers may still use the packs of the old store. Returns false without memory. */
static bool retire_replaced(struct cleaner *c) {
        const struct store *old = c->replaced;

        if (old && old != shard_log_store(c->shard->log)) {
                if (!grow(c->retired, c->n_retired_allocated, c->n_retired + old->n_packs))
                        return false;
                for (size_t i = 0; i < old->n_packs; i++)
                        c->retired[c->n_retired++] = pack_ref(old->packs[i]);
                c->must_sweep = true;
        }
        c->replaced = store_unref(c->replaced);
        return true;
}

/* Returns true if it has started a sweep. */
static bool sweep_if_due(struct cleaner *c) {
        struct store *store = shard_log_store(c->shard->log);
        size_t n = 0;

        for (size_t i = 0; i < c->n_retired; i++)
                if (c->retired[i]->n_refs > 1) /* I2 */
                        c->retired[n++] = c->retired[i];
                else
                        pack_unref(c->retired[i]);
        c->must_sweep |= n < c->n_retired;
        c->n_retired = n;
        if (n > 0)
                cleaner_wake(c, usec_add(io_now(c->shard->io), CLEANER_POLL_USEC));
        if (!c->must_sweep)
                return false;

        c->kept = new(uint64_t, n + 1);
        if (!c->kept)
                return false;
        for (c->n_kept = 0; c->n_kept < n; c->n_kept++)
                c->kept[c->n_kept] = c->retired[c->n_kept]->info.id;
        c->next = store_ref(store);
        c->must_sweep = false;
        submit(c, CLEANER_SWEEPING);
        return true;
}

/* A replica that others can repair waits for that. */
bool cleaner_is_blocked(const struct shard *s) {
        const struct store *store = shard_log_store(s->log);

        return !s->raft || !shard_knows_its_end(s) || store->is_lost ||
               s->state->index < store->last_index ||
               (shard_is_pruned(s) && !cleaner_is_pruning(s->cleaner)) ||
               (shard_has_others(s) && shard_is_damaged(s) && s->loss_index == 0);
}

bool cleaner_is_enabled(const struct cleaner *c) {
        return c->shard->state->policies.is_enabled || cleaner_is_pruning(c) ||
               (c->shard->log && shard_log_store(c->shard->log)->pruned_index > 0);
}

/* The seed of a split keeps the moved messages in the files, including those that are deleted. A
 * request that meets a seed is therefore repeated after its release. */
static void follow_split(struct cleaner *c) {
        const bool has_seed = c->shard->state->moved.seed;

        if (has_seed && c->status.is_cleaning && c->held_usec == 0)
                c->held_usec = MAX(io_now(c->shard->io), (usec_t) 1);
        else if (!has_seed && c->held_usec > 0) {
                c->held_usec = 0;
                cleaner_request(c);
        }
}

static void look(struct cleaner *c) {
        struct shard *s = c->shard;
        const usec_t now = io_now(s->io);

        if (s->has_failed || s->is_stopping || s->install || io_job_is_pending(&c->job))
                return;

        cleaner_erase_metadata(c);
        follow_split(c);
        if (c->phase == CLEANER_SYNCING)
                save_when_synced(c);
        else if (now < c->pace_usec)
                cleaner_wake(c, c->pace_usec);
        else if (c->phase == CLEANER_STEPPING) {
                if (sort_must_stop(c))
                        end_task(c, -ECANCELED);
                else if (!c->task->is_ready || c->task->is_ready(c->task))
                        submit(c, CLEANER_STEPPING);
        } else if (!cleaner_is_enabled(c))
                c->status.is_cleaning = false;
        else if (cleaner_is_blocked(s) || !retire_replaced(c)) {
                if (c->status.is_cleaning) {
                        cleaner_note_failure(c, shard_is_pruned(s) ? -EAGAIN : -EBADMSG);
                        c->status.is_cleaning = false;
                }
                cleaner_wake(c, usec_add(now, BLOCKED_USEC));
        } else if (!sweep_if_due(c))
                cleaner_choose(c);
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct cleaner *c = userdata;

        (void) t;
        c->wake_usec = USEC_INFINITY;
        look(c);
        c->shard->events->on_event_done(c->shard->userdata);
}

void cleaner_check(struct cleaner *c) {
        if (cleaner_is_enabled(c))
                cleaner_wake(c, 0);
}

/* Ordinary deletions may have waited for longer than log.clean_within, which must not make a new purge overdue. */
static void note_erasure(struct cleaner *c) {
        if (!c->has_erasures)
                c->deleted_usec = MAX(c->deleted_usec,
                                      usec_sub(io_now(c->shard->io), c->config.within_usec / 2));
        c->has_erasures = true;
}

void cleaner_on_applied(struct cleaner *c) {
        const struct state *state = c->shard->state;
        const struct policies *ps = &state->policies;
        const bool is_first = c->enabled_index == 0;

        /* The state has caught up with the leader's deletions, so start a survey, which removes
         * their record from the manifest. */
        if (shard_log_store(c->shard->log)->pruned_index > 0 && !shard_is_pruned(c->shard) &&
            !cleaner_is_pruning(c) && !c->must_survey && c->phase == CLEANER_IDLE) {
                c->must_survey = true;
                cleaner_wake(c, 0);
        }
        compactor_on_applied(c->compactor);
        cleaner_watch_log(c);
        if (ps->erased_index > c->erased_index) {
                c->erased_index = ps->erased_index;
                cleaner_wake(c, 0);
        }
        if (!ps->is_enabled || (!is_first && ps->n_deletions == c->seen_deletions))
                return;

        /* After a start or an installation, nothing is known about earlier deletions. */
        if (is_first)
                c->enabled_index = state->index;
        if (c->deleted_usec == 0)
                c->deleted_usec = MAX(io_now(c->shard->io), (usec_t) 1);
        c->barrier_error = 0;
        if (is_first || ps->n_erasures != c->seen_erasures)
                note_erasure(c);
        c->seen_deletions = ps->n_deletions;
        c->seen_erasures = ps->n_erasures;
        c->must_survey = true;
        cleaner_wake(c, c->survey_usec);
}

static void on_barrier(struct shard_read *read, int error) {
        struct cleaner *c = CONTAINER_OF(read, struct cleaner, barrier);
        struct shard *s = c->shard;

        c->awaits_barrier = false;
        c->barrier_error = error < 0 ? -EAGAIN : 0;
        if (error == -ECANCELED || !s->state->policies.is_enabled)
                return;

        c->status.is_cleaning = true;
        c->status.error = 0;
        c->request_index = s->state->index;
        c->request_usec = io_now(s->io);
        if (c->deleted_usec == 0)
                c->deleted_usec = MAX(io_now(s->io), (usec_t) 1);
        note_erasure(c);
        c->must_survey = true;
        c->survey_usec = c->adopt_usec = c->rewrite_usec = 0;
        for (size_t i = 0; i < shard_log_store(s->log)->n_packs; i++)
                shard_log_store(s->log)->packs[i]->retry_usec = 0;
        compactor_request(c->compactor);
        cleaner_wake(c, 0);
}

void cleaner_request(struct cleaner *c) {
        if (c->awaits_barrier)
                shard_read_cancel(&c->barrier);
        c->awaits_barrier = true;
        shard_read_barrier(c->shard, &c->barrier, on_barrier);
}

void cleaner_expect_request(struct cleaner *c) {
        c->awaits_policies = true;
}

void cleaner_resume_request(struct cleaner *c, int error) {
        c->awaits_policies = false;
        c->policies_error = error;
        c->policies_usec = io_now(c->shard->io);
        cleaner_request(c);
}

void cleaner_flush(struct cleaner *c) {
        if (c->flush_index == 0)
                c->flush_index = c->shard->state->index;
        cleaner_check(c);
}

void cleaner_flush_to(struct cleaner *c, uint64_t index, bool is_urgent) {
        c->flush_index = MAX(c->flush_index, index);
        if (is_urgent)
                c->urgent_index = MAX(c->urgent_index, index);
        cleaner_check(c);
}

void cleaner_submit(struct cleaner *c, struct cleaner_task *t) {
        list_append(&c->tasks, &t->link);
        cleaner_wake(c, 0);
}

bool cleaner_yield(struct cleaner *c) {
        if (c->phase == CLEANER_SAVING || !retire_replaced(c))
                return false;

        io_cancel(c->shard->io, &c->job);
        if (c->phase != CLEANER_IDLE)
                end_task(c, -ECANCELED);
        compactor_yield(c->compactor);
        c->replaced = store_ref(shard_log_store(c->shard->log));
        c->enabled_index = c->lone_index = c->erase_index = c->flush_index = c->urgent_index = 0;
        c->resume_index = 0;
        return true;
}

void cleaner_status(const struct cleaner *c, struct cleaner_status *ret) {
        const int64_t dead_ms = MIN(c->plan.dead_ms ?: INT64_MAX, c->log_dead_ms ?: INT64_MAX);

        *ret = c->status;
        if (dead_ms < INT64_MAX)
                ret->deleted_age_ms = (uint64_t) MAX(shard_now_ms(c->shard) - dead_ms, INT64_C(1));
        ret->is_cleaning |= c->awaits_barrier || c->awaits_policies;
        if (ret->error == 0)
                ret->error = c->barrier_error;
        ret->awaits_split = c->held_usec > 0;
        ret->is_split_late =
                ret->awaits_split && io_now(c->shard->io) >= usec_add(c->held_usec, HELD_USEC_MAX);
        /* The error is reported only for a limited time, because the leader applies the policies
         * later without a request. */
        if (ret->error == 0 &&
            io_now(c->shard->io) < usec_add(c->policies_usec, RETENTION_DOUBT_USEC))
                ret->error = c->policies_error;
        ret->is_overdue = c->erase_usec > 0 &&
                          io_now(c->shard->io) > usec_add(c->erase_usec, c->config.within_usec);
}

void cleaner_set_config(struct cleaner *c, const struct cleaner_config *config) {
        c->config = *config;
        if (c->config.within_usec == 0)
                c->config.within_usec = CLEAN_WITHIN_USEC_DEFAULT;
        if (c->config.key_map_bytes == 0)
                c->config.key_map_bytes = KEY_MAP_BYTES_DEFAULT;
        if (!c->config.has_key_map)
                c->config.has_key_map = &c->has_key_map;
        c->pace_usec = 0;
        cleaner_check(c);
}

int cleaner_new(struct shard *s,
                const struct cleaner_config *config,
                uint64_t segment_bytes,
                struct cleaner **ret) {
        struct cleaner *c = new0(struct cleaner, 1);

        if (!c)
                return -ENOMEM;

        c->shard = s;
        if (compactor_new(c, &c->compactor) < 0) {
                mem_free(c);
                return -ENOMEM;
        }
        c->segment_bytes = segment_bytes;
        c->hints = (struct grouping_hints){ segment_bytes, cleaner_describe, s };
        c->timer = (struct io_timer){ .on_timer = on_timer, .userdata = c };
        c->wake_usec = USEC_INFINITY;
        c->job = (struct io_job){
                .run = job_run,
                .done = job_done,
                .queue = CLEANER_QUEUE,
                .n_bytes = STORE_STEP_BYTES,
                .off_loop = true,
        };
        list_init(&c->tasks);
        list_init(&c->link);
        if (config->cleaners)
                list_append(config->cleaners, &c->link);
        cleaner_set_config(c, config);
        *ret = c;
        return 0;
}

struct cleaner *cleaner_free(struct cleaner *c) {
        struct cleaner_task *t;

        if (!c)
                return NULL;

        assert(!c->is_proposing); /* the waiter has been told */
        list_remove(&c->link);
        io_cancel(c->shard->io, &c->job);
        end_task(c, -ECANCELED);
        while ((t = list_pop(&c->tasks, struct cleaner_task, link)))
                t->done(t, -ECANCELED);
        compactor_free(c->compactor);
        io_timer_cancel(c->shard->io, &c->timer);
        for (size_t i = 0; i < c->n_retired; i++)
                pack_unref(c->retired[i]);
        mem_free(c->retired);
        store_unref(c->replaced);
        store_rules_done(&c->leader_rules);
        store_rules_done(&c->leader_gaps);
        return mem_free(c);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the passes of one replica. The invariants are those of compactor.h. */
#include "drmqd/core/shard/cleaner/compactor-internal.h"

#include "base/alloc.h"

#define POLL_USEC_MAX (10 * USEC_PER_SEC)
#define POLL_REQUEST_USEC (100 * USEC_PER_MSEC)
/* A failed pass is repeated after the polling interval, which is doubled up to this many times. */
#define BACKOFF_STEPS_MAX 6u

static usec_t poll_usec(const struct compactor *k) {
        const usec_t usec = MIN(POLL_USEC_MAX, k->cleaner->config.within_usec / 8);

        if (k->lag_ms == 0 || k->lag_ms / 4 >= usec / USEC_PER_MSEC)
                return usec;
        return MIN(usec, MAX(k->lag_ms * USEC_PER_MSEC / 4, USEC_PER_SEC));
}

void compactor_wake(struct compactor *k, usec_t delay_usec) {
        const usec_t usec = usec_add(io_now(k->shard->io), delay_usec);

        /* If the timer cannot be set, the next event tries again. */
        if (usec < k->wake_usec && io_timer_set(k->shard->io, &k->timer, usec) >= 0)
                k->wake_usec = usec;
}

/* ---- What is to be done ---- */

static struct store_partition progress_of(const struct compactor *k, const struct partition *p) {
        const struct store_partition *found =
                store_partition(shard_log_store(k->shard->log), p->id);

        return found ? *found : (struct store_partition){ .id = p->id };
}

/* The part of the compaction horizon that the store has. */
static uint64_t stored_horizon(const struct compactor *k, const struct partition *p) {
        const struct shard *s = k->shard;

        return shard_log_store(s->log)->last_index >= s->state->policies.compact_index
                       ? p->policy.horizons.offset
                       : MIN(p->policy.horizons.offset, progress_of(k, p).next_offset);
}

/* I4 */
static uint64_t tombstone_horizon(const struct partition *p) {
        const uint64_t end = partition_stable_offset(p);
        const bool ends_in_message = end > 0 && partition_data_end(p) >= end;

        return MIN(p->policy.horizons.tombstone_offset, end - ends_in_message);
}

static bool is_behind(const struct compactor *k, const struct partition *p, uint64_t horizon) {
        const struct store_partition done = progress_of(k, p);

        return done.compacted_offset < horizon ||
               done.tombstone_offset < MIN(tombstone_horizon(p), done.compacted_offset);
}

static void survey_partition(struct compactor *k, struct partition *p) {
        struct horizons *h = &p->policy.horizons;
        const uint64_t done = progress_of(k, p).compacted_offset;
        const struct size_mark end = partition_compactable(p);
        const uint64_t lag_ms =
                partition_min_lag_ms(p) ?: p->policy.policy.values[POLICY_MAX_LAG_MS];

        if (lag_ms > 0)
                k->lag_ms = MIN(k->lag_ms ?: lag_ms, lag_ms);
        k->has_young |= p->next_offset > end.offset;
        k->status.dirty_bytes += end.n_bytes - h->n_bytes;
        k->status.n_pending += h->offset - MIN(h->offset, done);
        k->is_dirty |= end.offset > h->offset;
        h->dirty_usec = end.offset > h->offset ? h->dirty_usec ?: cleaner_now(k->cleaner) : 0;
        k->has_marks |= h->mark_index > 0;
        k->has_work |= is_behind(k, p, h->offset);
        k->needs_flush |= MAX(done, stored_horizon(k, p)) < h->offset;
        if (h->mark_index > 0 && done < h->mark_offset) /* I2 */
                k->compacted_index = MIN(k->compacted_index, h->mark_index - 1);
}

void compactor_survey(struct compactor *k) {
        const struct state *state = k->shard->state;

        /* If a checkpoint has replaced the state, repeat the request, because the checkpoint does
         * not show whether the leader has served it. */
        if (k->was_replaced && k->request_index > 0)
                k->request_index = state->index;
        k->was_replaced = false;
        k->compacted_index = state->index;
        k->status.dirty_bytes = k->status.n_pending = k->lag_ms = 0;
        k->is_dirty = k->has_young = k->has_marks = k->has_work = k->needs_flush = false;

        MAP_FOREACH(&state->partitions, n)
                if (partition_is_compacted(CONTAINER_OF(n, struct partition, by_id)))
                        survey_partition(k, CONTAINER_OF(n, struct partition, by_id));
}

uint64_t compactor_wanted_index(const struct compactor *k) {
        return k->is_dirty && k->shard->state->policies.compact_all_index <= k->request_index
                       ? k->request_index
                       : 0;
}

/* ---- Passes ---- */

static void end_pass(struct compactor *k, int error) {
        if (k->pass)
                *k->cleaner->config.has_key_map = false;
        k->pass = compaction_free(k->pass);
        list_remove(&k->task.link);

        if (error >= 0) {
                k->status.n_passes++;
                k->n_failures = 0;
        } else if (error != -ECANCELED && error != -ESTALE) {
                cleaner_note_failure(k->cleaner, error);
                k->cleaner->status.is_cleaning = false;
                k->request_index = 0;
                k->retry_usec = usec_add(io_now(k->shard->io),
                                         poll_usec(k) << MIN(k->n_failures, BACKOFF_STEPS_MAX));
                k->n_failures++;
        }
}

static struct compactor *compactor_of(struct cleaner_task *t) {
        return CONTAINER_OF(t, struct compactor, task);
}

static int task_begin(struct cleaner_task *t, struct store *next, const struct store_rules *rules) {
        const struct compactor *k = compactor_of(t);

        /* A topic whose cleanup setting has changed may lose nothing more. */
        if (k->shard->state->policies.n_uncompacted != k->seen_uncompacted)
                return -ESTALE;
        return compaction_begin(k->pass, next, rules);
}

static int task_step(struct cleaner_task *t, uint64_t *io_bytes) {
        return compaction_step(compactor_of(t)->pass, io_bytes);
}

static int task_commit(struct cleaner_task *t, struct store *next) {
        return compaction_commit(compactor_of(t)->pass, next);
}

static void task_done(struct cleaner_task *t, int error) {
        struct compactor *k = compactor_of(t);
        const int r = error < 0 ? error : compaction_end(k->pass, &k->status.sums);

        if (r > 0) {
                cleaner_submit(k->cleaner, t);
                return;
        }
        end_pass(k, r);
        compactor_wake(k, 0);
}

/* Return: 0; -ENOMEM. */
static int begin_pass(struct compactor *k) {
        _cleanup_(compaction_freep) struct compaction *pass = NULL;
        const struct cleaner_config *config = &k->cleaner->config;
        const struct shard *s = k->shard;
        bool has_parts = false;
        int r;

        r = compaction_new(
                s->io,
                &(struct compaction_order){ .dir = s->dir,
                                            .map_bytes = config->key_map_bytes,
                                            .hints = cleaner_grouping(k->cleaner),
                                            .floor_bytes = cleaner_floor_bytes(k->cleaner),
                                            .skips_lost = !shard_has_others(s) },
                &pass);
        for (struct map_node *n = map_first(&s->state->partitions); n && r >= 0; n = map_next(n)) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (!partition_is_compacted(p) || !is_behind(k, p, stored_horizon(k, p)))
                        continue;
                has_parts = true;
                r = compaction_add(pass,
                                   shard_log_store(s->log),
                                   p->id,
                                   stored_horizon(k, p),
                                   tombstone_horizon(p));
                LIST_FOREACH(&p->transactions.aborted, x, struct aborted_range, of_partition)
                        if (r >= 0)
                                r = compaction_add_aborted(pass, x->producer_id, x->first, x->end);
        }
        if (r < 0 || !has_parts)
                return r;

        *config->has_key_map = true; /* I3 */
        k->seen_uncompacted = s->state->policies.n_uncompacted;
        k->pass = TAKE_PTR(pass);
        cleaner_submit(k->cleaner, &k->task);
        return 0;
}

/* Horizons that move again in the meantime do not prolong the wait. */
static bool awaits_flush(struct compactor *k) {
        struct cleaner *c = k->cleaner;

        if (k->needs_flush && k->flush_index == 0) {
                k->flush_index = k->shard->state->policies.compact_index;
                c->flush_index = MAX(c->flush_index, k->flush_index);
                cleaner_check(c);
        }
        if (k->needs_flush && shard_log_store(k->shard->log)->last_index < k->flush_index) {
                if (k->request_index > 0)
                        c->urgent_index = k->flush_index;
                return true;
        }

        k->flush_index = 0;
        return false;
}

static void work(struct compactor *k) {
        int r;

        /* A replica that waits for repair must not keep the key map from other shards. */
        if (cleaner_is_blocked(k->shard)) {
                if (k->pass && k->cleaner->task != &k->task)
                        end_pass(k, -ECANCELED);
                return;
        }
        if (k->pass || awaits_flush(k) || !k->has_work || io_now(k->shard->io) < k->retry_usec)
                return;
        k->cleaner->compactor_awaits_memory = *k->cleaner->config.has_key_map;
        if (k->cleaner->compactor_awaits_memory)
                return;

        r = begin_pass(k);
        if (r < 0)
                end_pass(k, r);
}

static void look(struct compactor *k) {
        const struct shard *s = k->shard;
        bool awaits_log;

        k->cleaner->compactor_awaits_memory = false;
        if (s->has_failed || s->is_stopping)
                return;
        if (s->install) {
                compactor_wake(k, poll_usec(k));
                return;
        }

        compactor_survey(k);
        work(k);
        awaits_log = compactor_foresee(k);
        if (!k->cleaner->status.is_cleaning ||
            (!k->has_work && !awaits_log && compactor_wanted_index(k) == 0))
                k->request_index = 0;

        if (k->request_index > 0)
                compactor_wake(k, POLL_REQUEST_USEC);
        else if (k->is_dirty || k->has_young || k->has_marks || k->has_work || k->is_due)
                compactor_wake(k, poll_usec(k));
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct compactor *k = userdata;

        (void) t;
        k->wake_usec = USEC_INFINITY;
        look(k);
        k->shard->events->on_event_done(k->shard->userdata);
}

/* ---- Events ---- */

void compactor_on_applied(struct compactor *k) {
        const struct policies *ps = &k->shard->state->policies;

        if (ps->n_horizon_changes != k->seen_changes)
                compactor_wake(k, 0);
        else if (ps->n_exempt > 0 && k->wake_usec == USEC_INFINITY)
                compactor_wake(k, poll_usec(k));
        k->seen_changes = ps->n_horizon_changes;
}

void compactor_check(struct compactor *k) {
        if (k->shard->state->policies.n_exempt > 0 && !k->pass)
                compactor_wake(k, 0);
}

void compactor_yield(struct compactor *k) {
        end_pass(k, -ECANCELED);
        k->compacted_index = k->flush_index = 0;
        k->was_replaced = true;
        compactor_wake(k, poll_usec(k));
}

void compactor_request(struct compactor *k) {
        k->request_index = k->shard->state->index;
        k->retry_usec = 0;
        compactor_wake(k, 0);
}

bool compactor_has_request(const struct compactor *k) {
        return k->request_index > 0;
}

bool compactor_report(const struct compactor *k, struct compactor_report *ret) {
        ret->compacted_index = k->compacted_index;
        ret->wanted_index = compactor_wanted_index(k);
        return horizons_are_used(k->shard->state) || ret->wanted_index > 0;
}

void compactor_status(const struct compactor *k, struct compactor_status *ret) {
        *ret = k->status;
}

struct compactor *cleaner_compactor(const struct cleaner *c) {
        return c->compactor;
}

int compactor_new(struct cleaner *c, struct compactor **ret) {
        struct compactor *k = new0(struct compactor, 1);

        if (!k)
                return -ENOMEM;

        k->cleaner = c;
        k->shard = c->shard;
        k->timer = (struct io_timer){ .on_timer = on_timer, .userdata = k };
        k->wake_usec = USEC_INFINITY;
        k->task = (struct cleaner_task){
                .begin = task_begin, .step = task_step, .commit = task_commit, .done = task_done
        };
        list_init(&k->task.link);
        *ret = k;
        return 0;
}

struct compactor *compactor_free(struct compactor *k) {
        if (!k)
                return NULL;

        end_pass(k, -ECANCELED);
        io_timer_cancel(k->shard->io, &k->timer);
        return mem_free(k);
}

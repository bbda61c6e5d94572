/* SPDX-License-Identifier: Apache-2.0 */
/* Schedules partitions and runs the rounds of enforcer.h. What to delete in one partition is decided in
 * trim.c. */
#include "drmqd/core/service/enforcer.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/heap.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/clean-call.h"
#include "drmqd/core/service/groups/unserved.h"
#include "drmqd/core/service/postponed.h"
#include "drmqd/core/service/topic-policy.h"
#include "drmqd/core/service/trim.h"
#include "drmqd/core/shard/cleaner/compactor.h"

/* Rounds that are not urgent begin at most this often. */
#define ROUND_USEC USEC_PER_SEC
/* These limit the length of one event, and of one entry. */
#define SCHEDULED_PER_ROUND_MAX 4096u
#define SYNCED_PER_ROUND_MAX 4096u
#define DUE_PER_ROUND_MAX 256u
/* So much padding enables the cleaner, which from then on reads every segment once. */
#define PADDING_BYTES_ENABLING (UINT64_C(4) << 20)
/* The reserve has room for fewer rows than this. */
#define ROW_BYTES_ENABLING (UINT64_C(256) << 10)

/* A partition that has live messages, and a rule that will delete them. */
struct candidate {
        struct map_node by_id;
        struct heap_node by_due; /* enforcer.due, by wall-clock time in ms */
        struct trim_notes notes;
        uint64_t sweep;     /* the number of the last sweep that examined it */
        uint64_t sweep_end; /* the partition's next offset at that time */
};

/* I4 */
struct sweep {
        /* The sweep runs while it has waiters. Requests that arrive meanwhile go to
         * next_waiters. */
        struct list waiters, next_waiters;
        uint64_t number;
        uint64_t next_id, end_id; /* the partitions that are left */
        uint64_t taken_id; /* next_id after this round; 0: the round is not part of the sweep */
        /* A new queue cannot delete its finished jobs yet, so the next round need not start at
         * once. */
        bool is_waiting;
        int error;
};

struct enforcer {
        struct broker *broker;
        struct shard *shard;
        struct io_timer timer;
        usec_t timer_usec; /* USEC_INFINITY: not set */
        usec_t round_usec; /* the earliest start of the next round */
        struct map candidates;
        struct heap due;
        struct postponed postponed;
        struct unserved *unserved;
        struct sweep sweep;
        struct clean_call clean;

        /* A change of any of these starts a pass over all partitions. */
        uint64_t term; /* 0: this replica does not lead */
        uint64_t n_cluster_changes;
        usec_t max_age_usec;
        bool must_rescan;

        uint64_t n_synced_changes; /* shard 0's policies.n_changes, as far as it is logged here */
        bool must_sync_all;
        uint64_t open_index; /* the first index of the open segment at the last check for padding */
        uint64_t open_mib;   /* the size of that segment at the last check on a full disk */
        bool sorts;          /* log.sort at that check */
        bool must_enable_cleaner;
        bool is_frozen;
        bool limits_wait, limits_may_act; /* enforcer_defers_limits() */

        /* I3 */
        int64_t clock_ms;   /* the wall clock minus the monotonic clock; 0: not read yet */
        usec_t steady_usec; /* since when it has not jumped */

        /* The round. */
        bool is_busy;
        struct shard_read barrier;
        struct waiter waiter;
        bool is_waiting;
        struct trim *trim;
        struct byte_writer ops;
        struct trim_task tasks[DUE_PER_ROUND_MAX];
        size_t n_tasks, at;
};

static int candidate_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key,
                   CONTAINER_OF(n, struct candidate, by_id)->notes.partition_id);
}

static void candidate_free(struct enforcer *e, struct candidate *c) {
        heap_remove(&e->due, &c->by_due);
        map_remove(&e->candidates, &c->by_id);
        mem_free(c);
}

static void forget_candidates(struct enforcer *e) {
        MAP_FOREACH(&e->candidates, n)
                candidate_free(e, CONTAINER_OF(n, struct candidate, by_id));
}

static const struct state *metadata_of(const struct enforcer *e) {
        return broker_metadata_state(e->broker);
}

static bool may_act(const struct enforcer *e) {
        return e->broker->stage == BROKER_SERVING && shard_is_writable(e->shard) &&
               !e->shard->is_stopping && !e->is_frozen;
}

/* ---- Time ---- */

static void watch_clock(struct enforcer *e) {
        const usec_t now = io_now(e->broker->io);
        const int64_t clock_ms = shard_now_ms(e->shard) - (int64_t) (now / USEC_PER_MSEC);

        if (!clock_is_sure(&e->broker->clock))
                return;
        if (e->clock_ms == 0 ||
            MAX(clock_ms, e->clock_ms) - MIN(clock_ms, e->clock_ms) > RETENTION_JUMP_MS_MAX) {
                e->steady_usec = now;
                e->must_rescan = true; /* the due times came from the old clock */
        }
        e->clock_ms = clock_ms;
}

/* A replica that is new on this node continues the observations of the others, because they all read one clock. */
static void inherit_clock(struct enforcer *e) {
        for (size_t i = 0; i < e->broker->n_shards; i++) {
                const struct enforcer *other = e->broker->shards[i]->enforcer;

                if (other && other->clock_ms != 0 &&
                    (e->clock_ms == 0 || other->steady_usec < e->steady_usec)) {
                        e->clock_ms = other->clock_ms;
                        e->steady_usec = other->steady_usec;
                }
        }
}

/* Returns how long it will take until an age of @age_ms can be trusted (I3). */
static int64_t doubt_left_ms(const struct enforcer *e, uint64_t age_ms) {
        const uint64_t needed_ms = MIN(age_ms, RETENTION_DOUBT_USEC / USEC_PER_MSEC);
        const uint64_t passed_ms = (io_now(e->broker->io) - e->steady_usec) / USEC_PER_MSEC;

        if (e->clock_ms == 0 || !clock_is_sure(&e->broker->clock))
                return (int64_t) (ROUND_USEC / USEC_PER_MSEC);
        return passed_ms < needed_ms ? (int64_t) (needed_ms - passed_ms) : 0;
}

/* Returns the longest age that can be trusted (I3). */
static uint64_t trusted_ms(const struct enforcer *e) {
        if (e->clock_ms == 0 || !clock_is_sure(&e->broker->clock))
                return 0;
        return doubt_left_ms(e, UINT64_MAX) == 0
                       ? UINT64_MAX
                       : (io_now(e->broker->io) - e->steady_usec) / USEC_PER_MSEC;
}

/* Returns the maximum age of the partition's messages; 0 if there is none. */
static uint64_t retention_ms(const struct enforcer *e, const struct partition *p) {
        return policy_retention_ms(&p->policy.policy, e->max_age_usec);
}

/* Returns when the expiry horizon should move; INT64_MAX if it need not. */
static int64_t expiry_due_ms(const struct enforcer *e, int64_t now_ms) {
        const struct policies *ps = &e->shard->state->policies;

        return ps->n_expiry_times == 0
                       ? INT64_MAX
                       : MAX(ps->expiry_times[0], now_ms + doubt_left_ms(e, UINT64_MAX));
}

/* ---- Scheduling (I2) ---- */

/* Return: 0; -ENOMEM. */
static int schedule(struct enforcer *e, const struct partition *p, int64_t now_ms) {
        struct map_node *n = map_find(&e->candidates, &p->id);
        struct candidate *c = n ? CONTAINER_OF(n, struct candidate, by_id) : NULL;
        const struct topic_partition *tp = state_topic_partition(metadata_of(e), p->id);
        const uint64_t age_ms = retention_ms(e, p);
        const bool is_due = trim_is_due(metadata_of(e), e->shard->state, p);
        int64_t due_ms, oldest_ms;

        if (p->first_offset == p->next_offset || p->id == PARTITION_OUTCOMES ||
            (age_ms == 0 && !is_due)) {
                if (c)
                        candidate_free(e, c);
                return 0;
        }

        if (!c) {
                c = new0(struct candidate, 1);
                if (!c)
                        return -ENOMEM;
                c->notes.partition_id = p->id;
                /* The time of creation is that of shard 0, which may be ahead of this shard's. */
                c->notes.oldest_ms = p->n_batches == 1 ? p->last_append_ms
                                     : tp && tp->topic->created_ms <= now_ms
                                             ? MIN(tp->topic->created_ms, p->last_append_ms)
                                             : 0;
                (void) map_insert(&e->candidates, &p->id, &c->by_id, NULL);
        }

        c->notes.has_changed = true;

        /* Until its promotion, a mirror follows the deletions of its source. */
        oldest_ms = source_time_of(
                p->mirror_gate == GATE_WRITERS ? p : NULL, p->first_offset, c->notes.oldest_ms);
        due_ms = is_due ? now_ms
                        : MAX(MAX(shard_age_due_ms(e->shard, oldest_ms, (int64_t) age_ms),
                                  c->notes.search_ms),
                              now_ms + doubt_left_ms(e, age_ms));
        heap_remove(&e->due, &c->by_due);
        return heap_push(&e->due, &c->by_due, (uint64_t) MAX(due_ms, INT64_C(0)));
}

static bool has_touched(const struct enforcer *e) {
        const struct policies *ps = &e->shard->state->policies;

        return (ps->n_exempt > 0 || e->max_age_usec > 0) && !list_is_empty(&ps->touched);
}

static void schedule_touched(struct enforcer *e, int64_t now_ms) {
        struct state *state = e->shard->state;

        if (e->must_rescan) {
                e->must_rescan = false;
                forget_candidates(e);
                MAP_FOREACH(&state->partitions, n)
                        policies_touch(state, CONTAINER_OF(n, struct partition, by_id));
        }
        for (unsigned i = 0; i < SCHEDULED_PER_ROUND_MAX && has_touched(e); i++) {
                const struct partition *p =
                        list_pop(&state->policies.touched, struct partition, policy.touched);

                if (schedule(e, p, now_ms) < 0)
                        e->must_rescan = true;
        }
        if (has_touched(e))
                e->round_usec = 0;
}

static int64_t next_due_ms(const struct enforcer *e, int64_t now_ms) {
        return MIN((int64_t) MIN(e->due.first_priority, (uint64_t) INT64_MAX),
                   expiry_due_ms(e, now_ms));
}

static bool must_sync(const struct enforcer *e) {
        return e->must_sync_all || e->n_synced_changes != metadata_of(e)->policies.n_changes;
}

static bool must_begin(const struct enforcer *e) {
        return must_sync(e) || e->limits_wait || e->must_enable_cleaner ||
               !list_is_empty(&e->sweep.waiters) || !list_is_empty(&e->sweep.next_waiters) ||
               compactor_is_due(cleaner_compactor(e->shard->cleaner));
}

/* Removes the candidate from the schedule, and adds its task to the round. */
static struct trim_task *
add_task(struct enforcer *e, struct candidate *c, const struct partition *p, int64_t now_ms) {
        const uint64_t age_ms = retention_ms(e, p);

        heap_remove(&e->due, &c->by_due);
        e->tasks[e->n_tasks] = (struct trim_task){
                .notes = &c->notes,
                .now_ms = now_ms,
                .age_ms = doubt_left_ms(e, age_ms) == 0 ? age_ms : 0,
                .cutoff_ms = shard_age_cutoff_ms(e->shard, (int64_t) age_ms),
                .end_offset = p->next_offset,
                .keeps_acked = postponed_keeps(&e->postponed, e->broker, e->shard, p),
        };
        return e->tasks + e->n_tasks++;
}

/* ---- Sweeps (I4) ---- */

static void notify_waiters(struct list *waiters, int error) {
        for (struct sweep_waiter *w; (w = list_pop(waiters, struct sweep_waiter, link));)
                w->on_done(w, error);
}

static void sweep_abandon(struct sweep *x) {
        notify_waiters(&x->waiters, -EAGAIN);
        notify_waiters(&x->next_waiters, -EAGAIN);
}

/* Call it before the barrier of a round. */
static void sweep_begin_if_wanted(struct sweep *x) {
        if (!list_is_empty(&x->waiters) || list_is_empty(&x->next_waiters))
                return;
        for (struct sweep_waiter *w; (w = list_pop(&x->next_waiters, struct sweep_waiter, link));)
                list_append(&x->waiters, &w->link);
        x->number++;
        x->next_id = x->end_id = 0;
        x->error = 0;
}

/* I3. Whether the clock may be trusted to expire messages. It checks the age of each topic that has
 * messages, because no message is older than its topic. */
static bool may_trust_expiry(const struct enforcer *e, int64_t now_ms) {
        const uint64_t max_ms = trusted_ms(e);

        MAP_FOREACH(&e->shard->state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                const struct topic_partition *tp = state_topic_partition(metadata_of(e), p->id);

                /* The cast makes a negative age a large one, so a topic from the future is not
                 * trusted. */
                if (tp && p->first_offset < p->next_offset &&
                    (uint64_t) (now_ms - tp->topic->created_ms) > max_ms)
                        return false;
        }
        return true;
}

/* Logs the expiry of messages even if no expiry time is due. The times are rounded up, so messages
 * may have expired before the first of them. */
static void sweep_expiry(struct enforcer *e, int64_t now_ms) {
        const struct policies *ps = &e->shard->state->policies;

        if (ps->n_expiry_times > 0 && may_trust_expiry(e, now_ms))
                policy_write_expire(&e->ops, now_ms);
        else if (ps->n_expiry_times > 0 && ps->expiry_times[0] <= now_ms)
                e->sweep.error = -ETIME;
}

static void sweep_partition(struct enforcer *e, const struct partition *p, int64_t now_ms) {
        struct candidate *c;
        struct trim_task *t;
        struct map_node *n;

        if (schedule(e, p, now_ms) < 0)
                e->must_rescan = true;
        n = map_find(&e->candidates, &p->id);
        if (!n)
                return;

        c = CONTAINER_OF(n, struct candidate, by_id);
        if (c->sweep != e->sweep.number) {
                c->sweep = e->sweep.number;
                c->sweep_end = p->next_offset;
                c->notes.search_ms = 0;
                c->notes.scan_offset = 0;
        }
        t = add_task(e, c, p, now_ms);
        t->doubts_age = t->age_ms != retention_ms(e, p);
        t->age_ms = retention_ms(e, p);
        t->keeps_acked = false;
}

static void sweep_take(struct enforcer *e, int64_t now_ms) {
        struct sweep *x = &e->sweep;
        struct map_node *n = map_find_ge(&e->shard->state->partitions, &x->next_id);

        if (x->next_id == 0) {
                x->end_id = metadata_of(e)->next_partition_id;
                sweep_expiry(e, now_ms);
        }
        compactor_hurry(cleaner_compactor(e->shard->cleaner));
        for (unsigned i = 0; n && i < SCHEDULED_PER_ROUND_MAX && e->n_tasks < DUE_PER_ROUND_MAX;
             i++, n = map_next(n))
                sweep_partition(e, CONTAINER_OF(n, struct partition, by_id), now_ms);
        x->taken_id = n ? CONTAINER_OF(n, struct partition, by_id)->id : UINT64_MAX;
}

/* Notes the result of a task. If its partition has more to delete, the sweep's next round continues
 * with that partition. */
static void sweep_note_task(struct enforcer *e, const struct trim_task *t) {
        const struct candidate *c = CONTAINER_OF(t->notes, struct candidate, notes);
        const struct partition *p = state_partition(e->shard->state, c->notes.partition_id);
        struct sweep *x = &e->sweep;
        bool has_more;

        if (!p || p->id < x->next_id || p->id >= x->taken_id)
                return;
        if (t->is_withheld || t->has_failed)
                x->error = t->has_failed ? -EAGAIN : -ETIME;
        has_more = c->notes.scan_offset > 0 && t->retry_ms == t->now_ms
                           ? c->notes.scan_offset < c->sweep_end
                           : (t->has_more || t->is_partial) && p->first_offset < c->sweep_end;
        if (has_more || (t->is_early && trim_is_due(metadata_of(e), e->shard->state, p))) {
                x->taken_id = p->id;
                x->is_waiting = !has_more;
        }
}

/* Ends a round of the sweep. If a change of the settings has cancelled the round (-ECANCELED), it
 * is repeated. */
static void sweep_end_round(struct enforcer *e, int error) {
        struct sweep *x = &e->sweep;

        if (error < 0 && error != -ECANCELED)
                notify_waiters(&x->waiters, -EAGAIN);
        else if (error >= 0 && x->taken_id > 0) {
                x->next_id = x->taken_id;
                if (x->next_id >= x->end_id)
                        notify_waiters(&x->waiters, x->error);
        }
        if (error >= 0 && !x->is_waiting &&
            !(list_is_empty(&x->waiters) && list_is_empty(&x->next_waiters)))
                e->round_usec = 0;
        x->taken_id = 0;
        x->is_waiting = false;
}

void enforcer_sweep(struct enforcer *e, struct sweep_waiter *w) {
        list_append(&e->sweep.next_waiters, &w->link);
        e->round_usec = 0;
        enforcer_settle(e);
}

void enforcer_clean(struct enforcer *e) {
        clean_call_start(&e->clean);
}

/* ---- The round ---- */

static void round_end(struct enforcer *e, int error) {
        if (error < 0) {
                e->must_rescan = e->must_sync_all = true;
                e->round_usec = usec_add(io_now(e->broker->io), ROUND_USEC);
        }
        sweep_end_round(e, error);
        /* A cancelled task may still hold a read, which keeps the cleaner from unlinking its files. */
        trim_forget(e->trim);
        byte_writer_done(&e->ops);
        e->n_tasks = 0;
        e->is_busy = false;
}

static void on_logged(struct waiter *w, int error) {
        struct enforcer *e = CONTAINER_OF(w, struct enforcer, waiter);

        e->is_waiting = false;
        round_end(e, error);
}

static void round_log(struct enforcer *e) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;

        if (e->ops.size == 0) {
                round_end(e, byte_writer_result(&e->ops));
                return;
        }
        p = proposal_new(ENTRY_ADMIN, 0);
        if (!p || proposal_take_body(p, &e->ops) < 0) {
                round_end(e, -ENOMEM);
                return;
        }
        e->is_waiting = true;
        shard_propose(e->shard, TAKE_PTR(p), shard_append_time_ms(e->shard), &e->waiter, on_logged);
}

/* Writes the settings of the topic's partitions on this shard, if they differ from the logged ones. */
static size_t sync_topic(struct enforcer *e, const struct topic *t) {
        static const struct policy none;
        const struct policy wanted = topic_enforced_policy(t);
        size_t n = 0;

        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const struct topic_partition *tp = t->partitions[i];
                const struct partition *p = state_partition(e->shard->state, tp->id);

                if (broker_shard_of(e->broker, tp) != e->shard->number)
                        continue;
                /* If an allocation fails, the next produce request or deletion tries again. */
                (void) policy_reset_offsets(e->broker, e->shard, tp->id);
                if (policy_equal(&wanted, p ? &p->policy.policy : &none))
                        continue;
                policy_write_partition(&e->ops, tp->id, &wanted);
                n++;
        }
        return n;
}

/* If there are too many, the next round continues, and finds that the first ones are equal by then. */
static void sync_settings(struct enforcer *e) {
        const struct state *metadata = metadata_of(e);
        const struct list *changed = &metadata->policies.topics;
        size_t n = 0;

        if (!e->must_sync_all)
                for (const struct list *l = changed->prev; l != changed && n < SYNCED_PER_ROUND_MAX;
                     l = l->prev) {
                        const struct topic *t = list_entry(l, struct topic, policy.by_change);

                        if (t->policy.change <= e->n_synced_changes)
                                break;
                        n += sync_topic(e, t);
                }
        else if (metadata->policies.is_enabled || e->shard->state->policies.is_enabled)
                for (struct map_node *i = map_first(&metadata->topics);
                     i && n < SYNCED_PER_ROUND_MAX;
                     i = map_next(i))
                        n += sync_topic(e, CONTAINER_OF(i, struct topic, by_name));

        if (n < SYNCED_PER_ROUND_MAX) {
                e->n_synced_changes = metadata->policies.n_changes;
                e->must_sync_all = false;
        }
}

static int task_compare(const void *a, const void *b) {
        return CMP(((const struct trim_task *) a)->notes->partition_id,
                   ((const struct trim_task *) b)->notes->partition_id);
}

static void take_due(struct enforcer *e, int64_t now_ms) {
        e->at = 0;
        while (e->n_tasks < DUE_PER_ROUND_MAX && e->due.first_priority <= (uint64_t) now_ms) {
                struct candidate *c = CONTAINER_OF(heap_pop(&e->due), struct candidate, by_due);
                const struct partition *p = state_partition(e->shard->state, c->notes.partition_id);

                if (p)
                        (void) add_task(e, c, p, now_ms);
                else
                        candidate_free(e, c);
        }
        for (size_t i = 0; i < e->n_tasks; i++)
                e->tasks[i].n_tasks = e->n_tasks;
        if (e->n_tasks == DUE_PER_ROUND_MAX)
                e->round_usec = 0;

        /* The partitions of a topic then follow each other, and share one search for its groups. */
        qsort(e->tasks, e->n_tasks, sizeof(e->tasks[0]), task_compare);
}

/* Puts a partition that was examined back into the schedule. Return: 0; -ENOMEM. */
static int reschedule(struct enforcer *e, const struct trim_task *t) {
        struct candidate *c = CONTAINER_OF(t->notes, struct candidate, notes);
        const struct partition *p = state_partition(e->shard->state, c->notes.partition_id);
        int64_t due_ms = t->retry_ms > 0 ? t->retry_ms : INT64_MAX;

        if (!p) {
                candidate_free(e, c);
                return 0;
        }
        if (t->has_more)
                e->round_usec = 0;
        if (retention_ms(e, p) > 0)
                due_ms = MIN(
                        due_ms,
                        MAX(MAX(shard_age_due_ms(
                                        e->shard, c->notes.oldest_ms, (int64_t) retention_ms(e, p)),
                                c->notes.search_ms),
                            t->now_ms + doubt_left_ms(e, retention_ms(e, p))));
        return due_ms == INT64_MAX ? 0 : heap_push(&e->due, &c->by_due, (uint64_t) due_ms);
}

static bool round_is_valid(const struct enforcer *e) {
        return may_act(e) && e->term == e->shard->led_term && !e->must_rescan && !must_sync(e);
}

static void round_continue(struct enforcer *e) {
        for (; e->at < e->n_tasks && round_is_valid(e); e->at++) {
                if (!trim_run(e->trim, e->tasks + e->at, &e->ops))
                        return;
                sweep_note_task(e, e->tasks + e->at);
                if (reschedule(e, e->tasks + e->at) < 0)
                        e->must_rescan = true;
        }

        if (round_is_valid(e))
                round_log(e);
        else
                round_end(e, -ECANCELED);
}

static void on_trim_ready(void *userdata) {
        struct enforcer *e = userdata;

        round_continue(e);
}

static void release_limits(struct enforcer *e) {
        if (!e->limits_wait)
                return;
        e->limits_wait = false;
        e->limits_may_act = true;
        retention_check(e->shard->retention);
        e->limits_may_act = false;
}

static void on_barrier(struct shard_read *read, int error) {
        struct enforcer *e = CONTAINER_OF(read, struct enforcer, barrier);
        int64_t now_ms;

        if (!may_act(e) || e->term != e->shard->led_term || error < 0) {
                round_end(e, -EAGAIN);
                return;
        }

        /* I1 */
        e->must_sync_all |= e->n_cluster_changes != metadata_of(e)->cluster.n_changes;
        sync_settings(e);
        if (e->must_enable_cleaner && !e->shard->state->policies.is_enabled)
                policy_write_enable(&e->ops);
        e->must_enable_cleaner = false;
        if (e->ops.size > 0 || e->ops.failed) {
                e->round_usec = 0;
                round_log(e);
                return;
        }
        release_limits(e);

        watch_clock(e);
        now_ms = shard_now_ms(e->shard);
        if (!list_is_empty(&e->sweep.waiters))
                sweep_take(e, now_ms);
        if (expiry_due_ms(e, now_ms) <= now_ms)
                policy_write_expire(&e->ops, now_ms);
        compactor_decide(cleaner_compactor(e->shard->cleaner), trusted_ms(e), &e->ops);
        take_due(e, now_ms);
        round_continue(e);
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct enforcer *e = userdata;
        const int64_t now_ms = shard_now_ms(e->shard);

        (void) t;
        e->timer_usec = USEC_INFINITY;
        if (may_act(e) && !e->is_busy) {
                e->round_usec = usec_add(io_now(e->broker->io), ROUND_USEC);
                watch_clock(e);
                schedule_touched(e, now_ms);
                if (must_begin(e) || next_due_ms(e, now_ms) <= now_ms) {
                        e->is_busy = true;
                        sweep_begin_if_wanted(&e->sweep);
                        shard_read_barrier(broker_metadata(e->broker), &e->barrier, on_barrier);
                }
        }
        broker_settle(e->broker);
}

/* ---- Events ---- */

static void notice_changes(struct enforcer *e) {
        const struct state *metadata = metadata_of(e);
        const usec_t max_age_usec = e->broker->shard_config.retention.max_age_usec;

        if (e->term == e->shard->led_term && e->n_cluster_changes == metadata->cluster.n_changes &&
            e->max_age_usec == max_age_usec)
                return;

        e->term = e->shard->led_term;
        e->n_cluster_changes = metadata->cluster.n_changes;
        e->n_synced_changes = metadata->policies.n_changes;
        e->max_age_usec = max_age_usec;
        e->must_sync_all = metadata->policies.is_enabled || e->shard->state->policies.is_enabled;
        e->must_rescan = e->must_sync_all || max_age_usec > 0 || e->candidates.n_nodes > 0;
        watch_clock(e);
}

/* A split must first write a row for each batch that is not in the store, for which a full disk has no room. So a
 * shard that is too large to be moved easily gets its store while the rows still fit. */
static bool needs_rows_early(const struct enforcer *e) {
        const struct shard *s = e->shard;
        uint64_t free_bytes, total_bytes, row_bytes;
        struct shard_log_stats stats;

        shard_log_stats(s->log, &stats);
        if (metadata_of(e)->cluster.nodes.n_nodes < 2 || s->state->partitions.n_nodes < 2 ||
            io_space(s->io, s->dir, &free_bytes, &total_bytes) < 0 ||
            stats.n_bytes < total_bytes / 8)
                return false;
        row_bytes = cleaner_row_bytes(s->cleaner);
        return row_bytes > ROW_BYTES_ENABLING &&
               row_bytes + cleaner_floor_bytes(s->cleaner) < free_bytes / 2;
}

/* Whether readers are using up the reserve, and the cleaner has the room to reclaim what they write (I11 of cleaner.h). */
static bool needs_reserve_back(const struct shard *s) {
        struct shard_log_stats stats;

        shard_log_stats(s->log, &stats);
        return !shard_log_has_room(s->log, ROOM_OUTPUT, 0) &&
               cleaner_row_bytes(s->cleaner) + stats.reserve_bytes / 2 < stats.free_bytes;
}

/* Checks once for each segment, and on a full disk once for each MiB. */
static void notice_padding(struct enforcer *e) {
        const struct shard *s = e->shard;
        struct shard_log_segment open;

        if (s->state->policies.is_enabled)
                return;
        shard_log_segment(s->log, shard_log_n_segments(s->log) - 1, &open);
        if (shard_log_is_below_reserve(s->log) && open.used_bytes >> 20 != e->open_mib) {
                e->open_mib = open.used_bytes >> 20;
                e->must_enable_cleaner |= needs_reserve_back(s);
        }
        if (open.first_index == e->open_index && e->sorts == e->broker->shard_config.cleaner.sorts)
                return;
        e->sorts = e->broker->shard_config.cleaner.sorts;
        e->open_index = open.first_index;
        cleaner_note_segment(s->cleaner);
        e->must_enable_cleaner = cleaner_finds_padding(s->cleaner, PADDING_BYTES_ENABLING) ||
                                 cleaner_finds_scatter(s->cleaner) || needs_rows_early(e);
}

void enforcer_settle(struct enforcer *e) {
        usec_t due_usec;

        if (e)
                unserved_settle(e->unserved);
        if (!e || e->is_busy)
                return;
        if (e->clock_ms == 0)
                watch_clock(e);
        if (!may_act(e)) {
                forget_candidates(e);
                sweep_abandon(&e->sweep);
                e->term = 0;
                return;
        }

        notice_changes(e);
        notice_padding(e);
        if (e->must_rescan || must_begin(e) || has_touched(e))
                due_usec = e->round_usec;
        else if (e->timer_usec == USEC_INFINITY &&
                 (e->due.n_nodes > 0 || e->shard->state->policies.n_expiry_times > 0)) {
                const int64_t now_ms = shard_now_ms(e->shard);
                const int64_t left_ms = MIN(MAX(next_due_ms(e, now_ms) - now_ms, INT64_C(0)),
                                            (int64_t) (RETENTION_LOOK_USEC / USEC_PER_MSEC));

                due_usec = MAX(e->round_usec,
                               usec_add(io_now(e->broker->io), (usec_t) left_ms * USEC_PER_MSEC));
        } else
                return;

        /* If the timer cannot be set, the next event tries again. */
        if (due_usec < e->timer_usec && io_timer_set(e->broker->io, &e->timer, due_usec) >= 0)
                e->timer_usec = due_usec;
}

uint64_t enforcer_n_unserved(const struct enforcer *e) {
        return e ? unserved_count(e->unserved) : 0;
}

void enforcer_freeze(struct enforcer *e) {
        e->is_frozen = true;
}

bool enforcer_defers_limits(struct enforcer *e) {
        if (!e || e->limits_may_act)
                return false;
        if (!e->limits_wait)
                e->round_usec = 0;
        e->limits_wait = true;
        enforcer_settle(e);
        return true;
}

void enforcer_postpone(struct enforcer *e, uint64_t partition_id, usec_t duration_usec) {
        postponed_set(&e->postponed, partition_id, io_now(e->broker->io), duration_usec);
}

int enforcer_new(struct broker *b, struct shard *s, struct enforcer **ret) {
        struct enforcer *e = new0(struct enforcer, 1);

        if (!e || trim_new(b, s, on_trim_ready, e, &e->trim) < 0) {
                mem_free(e);
                return -ENOMEM;
        }

        e->broker = b;
        e->shard = s;
        e->timer = (struct io_timer){ .on_timer = on_timer, .userdata = e };
        e->timer_usec = USEC_INFINITY;
        inherit_clock(e);
        map_init(&e->candidates, candidate_compare);
        heap_init(&e->due);
        postponed_init(&e->postponed);
        list_init(&e->sweep.waiters);
        list_init(&e->sweep.next_waiters);
        clean_call_init(&e->clean, b, s);
        e->unserved = unserved_new(b, s);
        if (!e->unserved) {
                enforcer_free(e);
                return -ENOMEM;
        }
        *ret = e;
        return 0;
}

struct enforcer *enforcer_free(struct enforcer *e) {
        if (!e)
                return NULL;

        io_timer_cancel(e->broker->io, &e->timer);
        clean_call_done(&e->clean);
        sweep_abandon(&e->sweep);
        shard_read_cancel(&e->barrier);
        if (e->is_waiting)
                list_remove(&e->waiter.link);
        trim_free(e->trim);
        unserved_free(e->unserved);
        forget_candidates(e);
        heap_done(&e->due);
        postponed_done(&e->postponed);
        byte_writer_done(&e->ops);
        return mem_free(e);
}

/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits the steps that wait (I8 of runner.h). They are counted for each queue and group, in the leader's memory. A
 * group is stalled while its waiting follow-ups are as large as the size limit of its queue, or of their full target.
 *
 * A stall must not keep that target from draining, as it would if a queue chained jobs to itself, or two queues to each
 * other. So each step tells its target which queues wait for it, and a group is not stalled for a queue that waits for
 * its own. Such a cycle still gets no new jobs from clients.
 */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/text/job-step.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/service/produce-step.h"
#include "drmqd/core/service/steps/internal.h"
#include "drmqd/core/service/topic-size.h"
#include "state/groups/leases/stalls.h"

/* This many struct step_turn count as one step toward the limit, because each needs about an eighth
 * of a step's memory. */
#define TURNS_PER_STEP 8u
/* Parts whose batch has not come, and queues that have not tried again, are forgotten after this time. */
#define FORGET_USEC USEC_PER_MINUTE

struct step_backlog {
        struct map_node node;
        const char *queue, *group; /* the parts of a queue are counted under the group "" */
        size_t n_steps, n_chains, n_full, n_cyclic;
        uint64_t n_bytes, chain_bytes, part_bytes;
        uint64_t target_limit; /* of the last full target */
        usec_t part_usec;
        bool is_over_share;
        char names[];
};

/* The queues whose steps a full queue of this shard has rejected, or that wait for those. Both are hashes of names. */
struct step_waiters {
        struct step_waiter {
                uint32_t queue, waiter;
                usec_t until_usec;
        } all[256];
};

static int backlog_compare(const void *key, const struct map_node *n) {
        const struct step_backlog *a = key, *b = CONTAINER_OF(n, struct step_backlog, node);

        return strcmp(a->queue, b->queue) ?: strcmp(a->group, b->group);
}

void backlogs_init(struct step_runner *y) {
        map_init(&y->backlogs, backlog_compare);
}

static void backlog_free(struct step_runner *y, struct step_backlog *k) {
        map_remove(&y->backlogs, &k->node);
        mem_free(k);
}

void backlogs_clear(struct step_runner *y) {
        MAP_FOREACH(&y->backlogs, n)
                backlog_free(y, (void *) n);
        y->waiters = mem_free(y->waiters);
}

static struct step_backlog *
backlog_find(const struct step_runner *y, const char *queue, const char *group) {
        return (void *) map_find(&y->backlogs,
                                 &(struct step_backlog){ .queue = queue, .group = group });
}

/* Returns NULL without memory. */
static struct step_backlog *
backlog_get(struct step_runner *y, const char *queue, const char *group) {
        const size_t n_queue = strlen(queue) + 1, n_group = strlen(group) + 1;
        struct step_backlog *k = backlog_find(y, queue, group);

        if (!k && (k = mem_alloc0(sizeof(*k) + n_queue + n_group))) {
                k->queue = memcpy(k->names, queue, n_queue);
                k->group = memcpy(k->names + n_queue, group, n_group);
                (void) map_insert(&y->backlogs, k, &k->node, NULL);
        }
        return k;
}

static uint64_t size_limit(const struct step_runner *y, const char *queue) {
        const struct topic *t = state_topic(broker_metadata_state(y->broker), queue);

        return (t ? t->policy.policy.values[POLICY_MAX_BYTES] : 0) ?: UINT64_MAX;
}

/* ---- Cycles ---- */

static uint32_t name_hash(const char *name) {
        return crc32c(0, name, strlen(name));
}

/* If allocation fails, the waiter is not recorded, and a later attempt detects the cycle. */
static void note_waiter(struct step_runner *y, uint32_t queue, uint32_t waiter) {
        struct step_waiter *slot;

        y->waiters = y->waiters ?: new0(struct step_waiters, 1);
        if (!y->waiters)
                return;
        slot = y->waiters->all;
        for (struct step_waiter *w = slot; w < y->waiters->all + ELEMENTSOF(y->waiters->all); w++) {
                if (w->queue == queue && w->waiter == waiter) {
                        slot = w;
                        break;
                }
                slot = w->until_usec < slot->until_usec ? w : slot;
        }
        *slot = (struct step_waiter){ queue, waiter, io_now(y->broker->io) + FORGET_USEC };
}

size_t backlog_list_waiters(const struct attempt *x, uint32_t ret[static STEP_WAITERS_MAX]) {
        const struct step_waiters *ws = x->runner->waiters;
        const usec_t now = ws ? io_now(x->runner->broker->io) : 0;
        size_t n = 1;

        ret[0] = name_hash(attempt_queue(x));
        for (size_t i = 0; ws && i < ELEMENTSOF(ws->all) && n < STEP_WAITERS_MAX; i++)
                if (ws->all[i].queue == ret[0] && ws->all[i].until_usec > now)
                        ret[n++] = ws->all[i].waiter;
        return n;
}

/* Whether the full queue that @x waits for is itself waiting for the queue of @x. If the list of
 * waiters is truncated, a cycle cannot be ruled out, so it returns true. */
static bool is_cyclic(const struct attempt *x) {
        uint32_t waiters[STEP_WAITERS_MAX];
        const size_t n = backlog_list_waiters(x, waiters);

        for (size_t i = 0; i < n; i++)
                if (waiters[i] == name_hash(x->full_queue))
                        return true;
        return n == STEP_WAITERS_MAX;
}

/* ---- Counting ---- */

/* @sign is 1 or SIZE_MAX. */
static void count(const struct step_weight *w, size_t sign) {
        struct step_backlog *k = w->backlog;

        k->n_steps += sign;
        k->n_chains += sign * w->is_chain;
        k->n_full += sign * w->is_full;
        k->n_cyclic += sign * w->is_cyclic;
        k->n_bytes += sign * w->n_bytes;
        k->chain_bytes += sign * w->is_chain * w->n_bytes;
}

void backlog_leave(struct step *step) {
        if (step->weight.backlog)
                count(&step->weight, SIZE_MAX);
        step->weight = (struct step_weight){};
}

size_t backlog_enter(struct attempt *x) {
        struct step_weight *w = &x->step->weight;

        if (x->text && !x->step->key.is_watch) {
                backlog_leave(x->step);
                *w = (struct step_weight){
                        .backlog = backlog_get(x->runner, attempt_queue(x), attempt_group(x)),
                        .n_bytes = strlen(x->text),
                        .is_chain = json_object_get(x->json, "sends") &&
                                    !json_object_get(x->json, "callback"),
                        .is_full = x->full_queue,
                        .is_cyclic = x->full_queue && is_cyclic(x),
                };
                if (w->backlog)
                        count(w, 1);
                if (w->backlog && w->is_full)
                        w->backlog->target_limit = size_limit(x->runner, x->full_queue);
        } else if (x->step->key.is_watch)
                backlog_leave(x->step);
        return w->backlog ? w->backlog->n_steps : SIZE_MAX;
}

void backlog_on_part_sent(struct attempt *x, size_t n_bytes) {
        struct step_backlog *k = backlog_find(x->runner, attempt_queue(x), "");

        if (k)
                k->part_bytes -= MIN(k->part_bytes, (uint64_t) n_bytes);
}

uint64_t step_runner_waiting_bytes(const struct step_runner *y, const char *queue) {
        const struct step_backlog *k =
                y ? (void *) map_find_ge(&y->backlogs,
                                         &(struct step_backlog){ .queue = queue, .group = "" })
                  : NULL;
        uint64_t n = 0;

        for (; k && streq(k->queue, queue); k = (void *) map_next(&k->node))
                n += k->n_bytes;
        return n;
}

uint64_t step_runner_used(const struct step_runner *y) {
        return y ? y->steps.n_nodes + y->n_turns / TURNS_PER_STEP : 0;
}

uint64_t step_runner_limit(const struct step_runner *y) {
        return y ? y->steps_max : STEPS_MAX;
}

/* ---- Admission ---- */

static bool allows_step(struct step_runner *y, uint64_t user_id) {
        return step_runner_used(y) < y->steps_max && reserve_allows_user(y->broker,
                                                                         user_id,
                                                                         RESERVE_STEPS,
                                                                         y->shard->number,
                                                                         step_runner_used(y),
                                                                         1,
                                                                         y->steps_max);
}

static bool admit_step(struct step_runner *y, struct request *r, uint64_t user_id) {
        if (allows_step(y, user_id))
                return true;
        if (step_runner_used(y) < y->steps_max)
                reserve_reject(r, RESERVE_STEPS);
        else
                request_fail(
                        r,
                        DRMQ_ERROR_TOO_MANY,
                        "Shard %" PRIu64
                        " has reached its limit of %zu unfinished batches and follow-ups. Let some of them end; see drmqctl batches list",
                        y->shard->number,
                        y->steps_max);
        return false;
}

bool step_runner_admit_batch(struct step_runner *y,
                             struct request *r,
                             uint64_t partition_id,
                             size_t part_bytes) {
        const char *queue =
                state_topic_partition(broker_metadata_state(r->broker), partition_id)->topic->name;
        struct step_backlog *k = part_bytes > 0 && size_limit(y, queue) < UINT64_MAX
                                         ? backlog_get(y, queue, "")
                                         : NULL;

        if (topic_size_rejects(r, y->shard, partition_id) ||
            (k && topic_size_is_reached(y->broker, y->shard, partition_id, k->part_bytes))) {
                topic_size_fail(r, partition_id);
                return false;
        }
        if (!admit_step(y, r, reserve_user(r->conn)))
                return false;
        if (k) {
                k->part_bytes += part_bytes;
                k->part_usec = io_now(y->broker->io);
        }
        return true;
}

bool step_runner_admit_forward(struct step_runner *y,
                               struct request *r,
                               const struct topic_partition *tp,
                               const Drmq__Proto__ProduceKey *q) {
        const struct produce_slice *rows = (const void *) r->frame.table.data;
        const char *origin = step_origin(tp->topic->name);
        const struct topic *queue =
                origin ? state_topic(broker_metadata_state(r->broker), origin) : tp->topic;
        uint64_t full_id = 0;

        /* A batch sends its jobs to partition 0. */
        for (size_t i = 0; queue && full_id == 0 && i < r->frame.table.size / sizeof(*rows); i++) {
                const uint64_t id =
                        origin ? queue->partitions[0]->id : le64_get(rows[i].partition_id);

                full_id = topic_size_rejects(r, y->shard, id) ? id : 0;
        }
        for (size_t i = 0; full_id != 0 && i < MIN(q->step->n_waiting, (size_t) STEP_WAITERS_MAX);
             i++)
                note_waiter(y, name_hash(queue->name), q->step->waiting[i]);
        if (!origin)
                return true; /* produce.c rejects the jobs, unless they are duplicates */
        if (full_id != 0)
                topic_size_fail(r, full_id);
        return full_id == 0 && admit_step(y, r, produce_reserve_user(r, q));
}

void step_runner_charge(struct step_runner *y,
                        struct conn *c,
                        const char *queue,
                        const char *group) {
        struct step_backlog *k =
                y && !allows_step(y, reserve_user(c)) ? backlog_find(y, queue, group) : NULL;

        if (k)
                k->is_over_share = true;
}

/* ---- Stalls ---- */

/* @k may be NULL. A stall lasts until half of the bytes are sent. */
static bool needs_stall(const struct step_runner *y,
                        const struct step_backlog *k,
                        enum group_stall reason,
                        bool is_stalled) {
        if (!k || k->n_chains == 0)
                return false;
        if (reason == STALL_STEP_COUNT)
                return k->is_over_share;
        return k->n_cyclic == 0 &&
               k->chain_bytes >=
                       MIN(size_limit(y, k->queue), k->n_full > 0 ? k->target_limit : UINT64_MAX) >>
                       is_stalled;
}

/* Logs the group's stalls that must begin if @begins is true, and otherwise those that must end. */
static void review_group(struct step_runner *y,
                         const struct step_backlog *k,
                         const struct group *g,
                         bool begins) {
        for (enum group_stall reason = STALL_STEP_BYTES; reason <= STALL_STEP_COUNT; reason++)
                if (group_has_stall(g, reason) != begins &&
                    needs_stall(y, k, reason, !begins) == begins)
                        stall_write(
                                coordinator_write(y->shard->coordinator), g->id, reason, begins);
}

static void review_backlog(struct step_runner *y, const struct step_backlog *k) {
        const struct state *metadata = broker_metadata_state(y->broker);
        const struct topic *t = state_topic(metadata, k->queue);

        if (!t || !(needs_stall(y, k, STALL_STEP_BYTES, false) ||
                    needs_stall(y, k, STALL_STEP_COUNT, false)))
                return;
        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const struct group *g =
                        groups_find(&y->shard->state->groups, t->partitions[i]->id, k->group);

                if (g)
                        review_group(y, k, g, /* begins= */ true);
        }
}

void backlogs_review(struct step_runner *y, bool has_read_all) {
        const usec_t now = io_now(y->broker->io);

        MAP_FOREACH(&y->backlogs, n) {
                struct step_backlog *k = (void *) n;

                k->is_over_share &= step_runner_used(y) >= reserve_start(y->steps_max);
                if (usec_sub(now, k->part_usec) >= FORGET_USEC)
                        k->part_bytes = 0;
                if (k->n_steps == 0 && k->part_bytes == 0)
                        backlog_free(y, k);
                else
                        review_backlog(y, k);
        }
        LIST_FOREACH(&y->shard->state->groups.stalled, g, struct group, stalled) {
                const struct topic_partition *tp =
                        state_topic_partition(broker_metadata_state(y->broker), g->partition->id);

                if (tp && has_read_all)
                        review_group(y,
                                     backlog_find(y, tp->topic->name, g->name),
                                     g,
                                     /* begins= */ false);
        }
}

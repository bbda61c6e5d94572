/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps follow-up jobs in order (I7 of runner.h). A step takes a turn for each queue and key of its jobs, and sends to a
 * queue when no earlier step has one of those turns. Nothing is stored: a new leader reads the steps in order.
 *
 * Steps with one key would then cost a commit each. So a step may also follow one whose jobs are in flight, and the
 * target rejects it unless it has those jobs.
 */
#include "base/alloc.h"
#include "base/text/job-step.h"
#include "drmqd/core/service/jobs/job-terms.h"
#include "drmqd/core/service/steps/internal.h"

#define LANE_UNREAD 0u

static int turn_compare(const void *key, const struct map_node *n) {
        const struct step_turn *a = key, *b = CONTAINER_OF(n, struct step_turn, node);

        return CMP(a->lane, b->lane)
                       ?: CMP(a->step->key.partition_id, b->step->key.partition_id)
                                  ?: CMP(a->step->key.offset, b->step->key.offset);
}

void order_init(struct step_runner *y) {
        map_init(&y->turns, turn_compare);
}

/* Returns the turn of @n, which may be NULL, if it is in the same lane and partition as @t. */
static struct step_turn *peer_of(const struct step_turn *t, struct map_node *n) {
        struct step_turn *other = n ? CONTAINER_OF(n, struct step_turn, node) : NULL;

        return other && other->lane == t->lane &&
                               other->step->key.partition_id == t->step->key.partition_id
                       ? other
                       : NULL;
}

static void wake_next(struct step_runner *y, const struct step_turn *t) {
        struct step_turn *next = peer_of(t, map_next(&t->node));

        if (!next || !next->is_waiting)
                return;
        next->is_waiting = false;
        step_wake(y, next->step);
}

static void turn_leave(struct step_runner *y, struct step_turn *t) {
        if (!t->step)
                return;
        wake_next(y, t);
        map_remove(&y->turns, &t->node);
        t->step = NULL;
}

void order_leave_unit(struct step_runner *y, struct step *step, size_t unit) {
        for (struct step_turn *t = step->turns; t && t < step->turns + step->n_turns; t++)
                if (t->unit == unit)
                        turn_leave(y, t);
}

void order_leave(struct step_runner *y, struct step *step) {
        turn_leave(y, &step->unread);
        for (size_t i = 0; i < step->n_turns; i++)
                turn_leave(y, step->turns + i);
        y->n_turns -= step->n_turns;
        step->turns = mem_free(step->turns);
        step->n_turns = 0;
}

void order_reserve(struct step_runner *y, struct step *step) {
        step->unread = (struct step_turn){ .step = step, .lane = LANE_UNREAD };
        (void) map_insert(&y->turns, &step->unread, &step->unread.node, NULL);
}

static size_t count_keys(json_t *sends) {
        const char *topic;
        json_t *jobs;
        size_t n = 0;

        json_object_foreach(sends, topic, jobs) {
                for (size_t i = 0; i < json_array_size(jobs); i++)
                        n += step_job_order_key(json_array_get(jobs, i)) != NULL;
        }
        return n;
}

int order_enter(struct step_runner *y, struct step *step, json_t *sends) {
        const size_t n =
                step->has_turns || json_object_size(sends) > STEP_UNITS_MAX ? 0 : count_keys(sends);
        struct step_turn *t = n > 0 ? new0(struct step_turn, n) : NULL;
        const char *topic;
        uint8_t unit = 0;
        json_t *jobs;

        if (n > 0 && !t)
                return -ENOMEM;
        step->has_turns = true;
        turn_leave(y, &step->unread);
        if (n == 0)
                return 0;
        step->turns = t;
        step->n_turns = n;
        y->n_turns += n;
        json_object_foreach(sends, topic, jobs) {
                for (size_t i = 0; i < json_array_size(jobs); i++) {
                        const char *key = step_job_order_key(json_array_get(jobs, i));

                        if (!key)
                                continue;
                        *t = (struct step_turn){
                                .step = step,
                                .lane = (job_group_hash(topic) * 31 + job_group_hash(key)) |
                                        UINT64_C(1) << 63,
                                .unit = unit,
                        };
                        if (map_insert(&y->turns, t, &t->node, NULL) < 0) {
                                step->repeats |= UINT64_C(1) << unit;
                                t->step = NULL;
                        }
                        t++;
                }
                unit++;
        }
        return 0;
}

/* Returns the idempotency key under which the jobs of @t are in flight, or NULL. */
static const char *key_in_flight(const struct step_turn *t) {
        const struct attempt *x = t->step->attempt;
        const struct attempt_unit *u = x && x->units ? x->units + t->unit : NULL;

        return u && u->key[0] && !u->has_failed ? u->key : NULL;
}

bool order_admit(struct attempt *x, const char **ret_after) {
        const struct step_turn unread = { .step = x->step, .lane = LANE_UNREAD }, *latest = NULL;
        struct step_turn *blocked = NULL;
        struct step *step = x->step;
        size_t n = 0;

        *ret_after = NULL;
        if (x->unit->blocked && x->unit->blocked->is_waiting)
                return false;
        for (struct step_turn *t = step->turns; t && t < step->turns + step->n_turns; t++) {
                const struct step_turn *before;

                if (!t->step || x->units + t->unit != x->unit)
                        continue;
                n++;
                t->is_waiting = false;
                before = peer_of(t, map_prev(&t->node));
                if (before && (!latest || before->step->key.offset > latest->step->key.offset)) {
                        latest = before;
                        blocked = t;
                }
        }
        if (n > 0 && peer_of(&unread, map_find_le(&x->runner->turns, &unread))) {
                attempt_fail(x, TROUBLE_WAITING, "an earlier step has not been read");
                return false;
        }
        if (latest && n == 1 && !x->unit->has_ids)
                *ret_after = key_in_flight(latest);
        if (!latest || *ret_after)
                return true;
        blocked->is_waiting = true;
        x->unit->blocked = blocked;
        return false;
}

/* A step that has failed before will probably fail again, and so would all that follow it. */
void order_on_sending(struct attempt *x) {
        const struct step *step = x->step;

        for (size_t i = 0; i < step->n_turns && step->stalled_usec == 0; i++)
                if (step->turns[i].step && x->units + step->turns[i].unit == x->unit)
                        wake_next(x->runner, step->turns + i);
}

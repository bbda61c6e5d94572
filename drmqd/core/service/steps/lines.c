/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An attempt reads, parses and sends its whole step. Large steps that have failed for the same lasting cause, such as a
 * full queue, are therefore retried one at a time, from a FIFO list that is called a line. Only the first step has a
 * timer. If it fails in the same way, it moves to the end. Any other outcome starts the next two, so the list empties
 * quickly once the cause is gone.
 */
#include "base/alloc.h"
#include "drmqd/core/service/steps/internal.h"

#define LINE_BYTES_MIN ((size_t) 4 << 10)
#define PAUSE_USEC_MIN (25 * USEC_PER_MSEC)
#define PAUSE_USEC_MAX (500 * USEC_PER_MSEC)

static int place_compare(const void *key, const struct map_node *n) {
        const struct line_place *a = key, *b = CONTAINER_OF(n, struct line_place, node);

        return CMP(a->cause, b->cause) ?: CMP(a->number, b->number);
}

void lines_init(struct step_runner *y) {
        map_init(&y->lines, place_compare);
}

static struct step *step_in(struct map_node *n, uint64_t cause) {
        struct step *step = n ? CONTAINER_OF(n, struct step, line.node) : NULL;

        return step && step->line.cause == cause ? step : NULL;
}

static struct step *first_in(struct step_runner *y, uint64_t cause) {
        return step_in(map_find_ge(&y->lines, &(struct line_place){ .cause = cause }), cause);
}

void line_step_out(struct step_runner *y, struct step *step) {
        if (step->line.number > 0)
                map_remove(&y->lines, &step->line.node);
        step->line.number = 0;
}

void line_leave(struct step_runner *y, struct step *step) {
        struct step *next;

        line_step_out(y, step);
        for (unsigned i = 0; i < 2 && (next = first_in(y, step->line.cause)); i++) {
                line_step_out(y, next);
                step_wake(y, next);
        }
        step->line.cause = 0;
}

/* Copies the problem of @last to the steps before it in its line, so that they are reported as stuck while they wait. */
static void share_problem(struct step_runner *y, struct step *last) {
        for (struct step *step = last;
             last->problem && (step = step_in(map_prev(&step->line.node), last->line.cause)) &&
             !step->problem;)
                step_set_problem(y, step, mem_strdup(last->problem));
}

bool line_join(struct attempt *x) {
        struct step_runner *y = x->runner;
        const usec_t now = io_now(y->broker->io);
        struct step *step = x->step, *first;
        const bool waits = x->n_bytes >= LINE_BYTES_MIN && x->trouble == TROUBLE_LASTING &&
                           !x->has_passing_trouble && !step->is_held && !step->key.is_watch;

        if (!waits || x->cause != step->line.cause)
                line_leave(y, step);
        if (!waits)
                return false;

        step->state = STEP_IDLE;
        step->line = (struct line_place){ .cause = x->cause, .number = ++y->n_line_places };
        (void) map_insert(&y->lines, &step->line, &step->line.node, NULL);
        share_problem(y, step);
        first = first_in(y, x->cause);
        if (first && first->state == STEP_IDLE)
                step_defer(y,
                           first,
                           now + PAUSE_USEC_MIN + x->n_bytes / 2 +
                                   MIN(usec_sub(now, step->stalled_usec) / 4, PAUSE_USEC_MAX));
        return true;
}

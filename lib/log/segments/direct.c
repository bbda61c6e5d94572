/* SPDX-License-Identifier: Apache-2.0 */

#include "log/segments/direct.h"

#define MIB (UINT64_C(1) << 20)
#define WINDOW_USEC (100 * USEC_PER_MSEC)
/* The number of groups between two trials doubles, from 2^3 to 2^9. */
#define TRIAL_GROUPS_MIN 8u
#define TRIAL_SHIFT_MAX 6u

bool direct_choose(struct direct_choice *c, usec_t now, size_t n_bytes) {
        if (c->mode != DIRECT_AUTO)
                return c->mode == DIRECT_ALWAYS;
        if (n_bytes < DIRECT_GROUP_BYTES_MIN || !c->is_busy ||
            now >= c->window_usec + 2 * WINDOW_USEC)
                return false;

        if (c->n_until_trial > 0) {
                c->n_until_trial--;
                return c->prefers_direct;
        }
        c->n_until_trial = TRIAL_GROUPS_MIN << c->trial_shift;
        c->trial_shift = MIN(c->trial_shift + 1, TRIAL_SHIFT_MAX);
        return !c->prefers_direct;
}

bool direct_is_usual(const struct direct_choice *c) {
        return c->mode == DIRECT_AUTO ? c->is_busy && c->prefers_direct : c->mode == DIRECT_ALWAYS;
}

/* A trial is rare, so it weighs as much as all earlier writes of its kind. */
static void note_cost(struct direct_choice *c, bool was_direct, usec_t usec_per_mib) {
        const unsigned weight = was_direct == c->prefers_direct ? 16 : 2;
        usec_t *mean = &c->usec_per_mib[was_direct];
        usec_t cached, direct;
        bool prefers_direct;

        /* One stall says little about the way in which it was written. */
        if (c->usec_per_mib[c->prefers_direct] > 0)
                usec_per_mib =
                        MIN(usec_per_mib, 2 * MAX(*mean, c->usec_per_mib[c->prefers_direct]));
        *mean = MAX(*mean == 0 ? usec_per_mib : (*mean * (weight - 1) + usec_per_mib) / weight,
                    (usec_t) 1);

        /* Direct writes start at 70% of the cost of cached ones. They save CPU time, so they end only at par. */
        cached = c->usec_per_mib[false];
        direct = c->usec_per_mib[true];
        prefers_direct = direct > 0 && direct * 10 < cached * (c->prefers_direct ? 10 : 7);
        if (prefers_direct != c->prefers_direct) {
                c->prefers_direct = prefers_direct;
                c->trial_shift = 0;
                c->n_until_trial = TRIAL_GROUPS_MIN;
        }
}

void direct_note_write(
        struct direct_choice *c, usec_t now, size_t n_bytes, bool was_direct, usec_t took_usec) {
        const usec_t length = usec_sub(now, c->window_usec);
        bool is_busy;

        if (n_bytes >= DIRECT_GROUP_BYTES_MIN) {
                note_cost(c, was_direct, took_usec * MIB / n_bytes);
                c->window_bytes += n_bytes;
        }
        /* A window ends early if its result is already certain. */
        is_busy = c->window_bytes * c->usec_per_mib[false] / MIB >= MAX(length, WINDOW_USEC) / 2;
        if (length < WINDOW_USEC && !is_busy)
                return;

        c->is_busy = is_busy;
        c->window_usec = now;
        c->window_bytes = 0;
}

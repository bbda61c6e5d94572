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
            now >= c->window_usec + 2 * WINDOW_USEC || now < c->cached_until_usec)
                return false;

        if (c->n_until_trial > 0) {
                c->n_until_trial--;
                return c->prefers_direct;
        }
        c->n_until_trial = TRIAL_GROUPS_MIN << c->trial_shift;
        c->trial_shift = MIN(c->trial_shift + 1, TRIAL_SHIFT_MAX);
        return !c->prefers_direct;
}

/* A trial is rare, so it weighs as much as all earlier writes of its kind. */
static void note_cost(struct direct_choice *c, bool was_direct, usec_t usec_per_mib) {
        const unsigned weight = was_direct == c->prefers_direct ? 16 : 2;
        usec_t *mean = &c->usec_per_mib[was_direct];
        usec_t cached, direct;
        bool prefers_direct;

        *mean = MAX(*mean == 0 ? usec_per_mib : (*mean * (weight - 1) + usec_per_mib) / weight,
                    (usec_t) 1);

        /* Direct writes start at 2/3 of the cost of cached ones, and end at 5/6. */
        cached = c->usec_per_mib[false];
        direct = c->usec_per_mib[true];
        prefers_direct = direct > 0 && direct * 6 < cached * (c->prefers_direct ? 5 : 4);
        if (prefers_direct != c->prefers_direct) {
                c->prefers_direct = prefers_direct;
                c->trial_shift = 0;
                c->n_until_trial = TRIAL_GROUPS_MIN;
        }
}

void direct_note_write(
        struct direct_choice *c, usec_t now, size_t n_bytes, bool was_direct, usec_t took_usec) {
        const usec_t length = usec_sub(now, c->window_usec);

        if (n_bytes >= DIRECT_GROUP_BYTES_MIN) {
                note_cost(c, was_direct, took_usec * MIB / n_bytes);
                c->window_bytes += n_bytes;
        }
        if (length < WINDOW_USEC)
                return;

        c->is_busy = c->window_bytes * c->usec_per_mib[false] / MIB >= length / 2;
        c->window_usec = now;
        c->window_bytes = 0;
}

void direct_note_read(struct direct_choice *c, usec_t now) {
        c->cached_until_usec = usec_add(now, DIRECT_READ_USEC);
}

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The cells that "groups list" and "top" share. */

#include "api/groups/overview.h"
#include "drmqctl/view.h"

static inline void
output_members(struct output *o, const struct group_summary *s, bool lacks_members) {
        if (s->kind != GROUP_KIND_OFFSETS)
                output_number(o, s->n_members);
        else if (lacks_members)
                output_unknown(o);
        else
                output_none(o);
}

/* Outputs @n for a lease group, and an empty cell for other groups, which lack the figure. */
static inline void output_of_leases(struct output *o, const struct group_summary *s, uint64_t n) {
        if (s->kind == GROUP_KIND_LEASES)
                output_number_if_known(o, s->is_known, n);
        else
                output_none(o);
}

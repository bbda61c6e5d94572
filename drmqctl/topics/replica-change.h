/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The part of "topics alter" that changes replicas. */

#include "drmqctl/view.h"

struct replica_change {
        uint32_t n_replicas; /* 0: as many as now */
        bool is_rack_aware, is_not_rack_aware, waits;
};

static inline bool replica_change_is_set(const struct replica_change *c) {
        return c->n_replicas > 0 || c->is_rack_aware || c->is_not_rack_aware;
}

/* Both return 0, an exit status or a negative errno; failures are logged. */
/* Returns in @ret_flags what to pass to replica_change_run(). It asks before it allows fewer replicas. */
int replica_change_confirm(const struct view *v,
                           const struct replica_change *c,
                           const char *const *names,
                           size_t n,
                           unsigned *ret_flags);
int replica_change_run(const struct view *v,
                       const struct replica_change *c,
                       const char *const *names,
                       size_t n,
                       unsigned flags);

/* Warns if a topic with this many replicas does not survive the failure of a node. */
void warn_of_few_replicas(uint32_t n_replicas);

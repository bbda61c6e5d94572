/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Reports that the configuration files no longer describe the running node. */

#include "base/problems.h"
#include "drmqd/config-load.h"

/* The result of the last comparison. Zero it to force a new one. */
struct config_drift {
        usec_t next_usec;
        const struct config_key *key; /* a changed key; one that needs a restart is preferred */
        bool is_invalid, has_new_peers, has_old_setup;
};

void config_drift_update(struct config_drift *d,
                         const struct config *c,
                         const struct config_sources *sources);
void config_drift_report(const struct config_drift *d,
                         uint64_t node_id,
                         bool is_alone,
                         struct problem_list *l);

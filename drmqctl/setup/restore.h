/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* "drmqctl cluster restore", and the backup timers. The functions return 0, or a negative errno after logging it. */

#include "drmqctl/setup/machine.h"

struct restore_options {
        char **sources;
        size_t n_sources;
        const char *keys, *bucket, *from_bucket;
        bool wants_new_keys, accepts_loss;
};

int setup_restore(struct machine *m,
                  struct view *v,
                  const struct restore_options *o,
                  usec_t lifetime_usec);
/* Schedules backups and drills on this machine if the node of @c has them scheduled by timers. */
int setup_follow_timers(const struct machine *m, drmq_client *c);

/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/commands/failed-jobs.h"

#include "base/alloc.h"

/* A job that fails beyond this limit counts as failed even if its retry succeeds. */
#define RETRIED_MAX 65536u

void failed_jobs_note(struct failed_jobs *f, const struct drmq_lease *lease, bool has_failed) {
        for (size_t i = 0; i < f->n_retried; i++) {
                struct drmq_lease *l = f->retried + i;

                if (l->offset == lease->offset && l->partition_id == lease->partition_id &&
                    l->group_id == lease->group_id) {
                        *l = f->retried[--f->n_retried];
                        f->n--;
                        break;
                }
        }
        f->n += has_failed;
        if (has_failed && f->n_retried < RETRIED_MAX &&
            grow(f->retried, f->n_allocated, f->n_retried + 1))
                f->retried[f->n_retried++] = *lease;
}

void failed_jobs_done(struct failed_jobs *f) {
        f->retried = mem_free(f->retried);
}

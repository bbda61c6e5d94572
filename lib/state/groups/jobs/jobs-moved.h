/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A job has *moved* for a group if its dead letter was retried: the copy at the new offset is the job from then
 * on, so the group treats the original like a cancelled one. The mark (state/groups/jobs/jobs.h) belongs to the group's name,
 * as the copy does, so it outlasts a reset and the deletion of the group.
 *
 * The operation holds the partition id, the offset and the group's name. In the checkpoint, such a set has the
 * group id 0, which is followed by the name.
 */

#include "state/groups/jobs/jobs.h"

#define GROUP_OP_MOVED 30
#define MARK_MOVED ((enum job_mark) 3)

void jobs_write_moved(struct byte_writer *w,
                      uint64_t partition_id,
                      uint64_t offset,
                      const char *group);
/* Calls @each for every such mark, until it returns an error. */
int jobs_each_moved(
        const struct jobs *js,
        int (*each)(uint64_t partition_id, uint64_t offset, const char *group, void *userdata),
        void *userdata);
/* Likewise for one partition. */
int jobs_each_moved_of(const struct jobs *js,
                       uint64_t partition_id,
                       int (*each)(uint64_t offset, const char *group, void *userdata),
                       void *userdata);
bool job_has_moved(const struct jobs *js,
                   uint64_t partition_id,
                   uint64_t offset,
                   const char *group);

/* Returns the first offset from @offset on that is cancelled or has moved, or UINT64_MAX. */
uint64_t jobs_next_skipped(const struct group *g, uint64_t offset);
/* Returns the end of a run of such offsets that begins at @offset. */
uint64_t jobs_skipped_end(const struct group *g, uint64_t offset);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Runs the steps (steps/format.h) of one shard while this node leads it.
 *
 *  I1  A step is finished only after all of its messages are committed. Any attempt can be repeated, by any leader,
 *      because the messages leave postmarks (produce-step.h).
 *  I2  A step has one attempt at a time. Its finish, its result and the step that continues it are one entry, so a
 *      batch ends once, and has one callback.
 *  I3  A step sends only to the topics in its terms, and only while its owner may do so (jobs/steps.h).
 *  I4  A step that cannot go on is kept, and is tried again without limit. It holds up no other step,
 *      except by I7, or those that have failed for the same cause (lines.c).
 *  I5  A batch that has a tally costs nothing while it waits. Other batches look up their jobs one by one.
 *  I6  While transactions are paused for a backup, no step sends anything or is finished.
 *  I7  The follow-up jobs of one partition of steps that have the same queue and key are appended in the order of their
 *      steps, and within a step in the order of its list (order.c).
 *  I8  Steps that wait count towards their queue's size limit, and stall the group that adds to them (backlog.c).
 *  I9  The steps of a deleted queue still run, but send nothing to that name and store no result. Their batches end at
 *      once, and the jobs that have not succeeded count as failed (orphans.c). The callback for such a failure creates
 *      no topic. The steps of a restored copy send nothing, unless they were approved.
 *  I10 A follow-up that replaces the id of its own parent is dropped if a later job has that id (send.c).
 */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/service/step-backlog.h"

int step_runner_new(struct broker *b, struct shard *s, struct step_runner **ret);
/* For a drill: steps are read and listed, but send nothing and stay unfinished. */
void step_runner_freeze(struct step_runner *y);
/* These accept NULL. */
struct step_runner *step_runner_free(struct step_runner *y);
/* Call it after every event. */
void step_runner_settle(struct step_runner *y);
/* I9. Removes the partitions of deleted queues whose batches have yet to be counted, and returns how many are left. */
size_t step_runner_filter_drops(const struct step_runner *y, uint64_t *ids, size_t n);
bool step_runner_is_stuck(const struct step_runner *y);
/* Adds the first step of each partition that has something to send. A batch that is only waiting
 * for its jobs is not pending work. */
void step_runner_pending_work(const struct step_runner *y, struct pending_work *w);

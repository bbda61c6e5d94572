/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Lists the dead letters of a few jobs (JobListRequest.only_offset) without reading all the others. Letters are in the
 * order in which their jobs died, and only a letter's headers name its job. The first listing therefore reads the
 * letters, and notes the offsets of their jobs in the index (result-index.h). Later ones read only what it points to.
 *
 *  I1  The index also has the letters that are no longer left, because a reset can bring them back.
 *  I2  A listing reads nothing before its cursor, so it ends even if the index cannot keep what it has read.
 */

#include "drmqd/core/service/jobs/job-call.h"

/* Whether the request of a listing names jobs in a form that the functions below can use. */
bool letter_seek_applies(const struct job_call *call);
/* Returns the next letters to read, at most @n_max from *@ret_first on, and advances @search past them. Returns 0 if the
 * page must end. */
size_t letter_seek_next(struct job_call *call,
                        struct job_search *search,
                        size_t n_max,
                        uint64_t *ret_first);
/* Adds the items that were read to the index. Those that do not belong in the response are marked
 * as absent. */
void letter_seek_on_read(struct job_call *call);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/runs.h"
#include "batch/batch.h"

/* Returns the task that a job's header names, or else the one in its value. Both results borrow from @record. */
struct run_text record_task(const struct record *record);
/* Returns the job's task, or else the name of its schedule. */
struct run_name record_run_name(const struct record *record);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The results of backups and drills, which run outside the node. drmq-snapshot records them in three files,
 * which the node reads, so they survive a restart of either and need no connection:
 *
 *     STEM.ok          its modification time is the end of the last run that succeeded
 *     STEM.unfinished  exists from the start of a run until one succeeds
 *     STEM.lock        is locked during a run
 *
 * A run that was killed has therefore failed too. A run that follows a failure extends STEM.unfinished to one byte, so
 * that the failure stays visible meanwhile.
 */

#include "base/macro.h"
#include "base/time.h"

enum backup_task { BACKUP_LOCAL, BACKUP_S3, BACKUP_DRILL, _BACKUP_TASK_MAX };

struct backup_task_type {
        const char *name;     /* the last part of STEM, and the label of the metrics */
        const char *noun;     /* for messages */
        const char *unit;     /* the template of its timer and service */
        usec_t interval_usec; /* of that timer, as shipped */
};
extern const struct backup_task_type backup_task_types[_BACKUP_TASK_MAX];

struct backup_status {
        int64_t success_ms; /* 0: none */
        bool has_failed;
        bool is_scheduled;
        int64_t overdue_ms; /* if scheduled: the time by which another run must succeed */
};

/* Records the start of a run. Returns a descriptor to keep open during the run; -EBUSY if another run has the lock;
 * or another negative errno. */
int backup_status_begin(const char *stem);
/* Records that the run has succeeded. Returns 0 or a negative errno. */
int backup_status_succeed(const char *stem);
/* Sets .success_ms and .has_failed. Files that cannot be read count as missing. */
void backup_status_read(const char *stem, struct backup_status *s);

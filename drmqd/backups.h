/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Finds which backups and drills of this node are scheduled, and how they have ended. */

#include "snapshot/backup-status.h"
#include "drmqd/config.h"

/* Zero-initialize it. */
struct backups {
        usec_t next_usec;
        struct backup_status all[_BACKUP_TASK_MAX];
};

/* Returns the status of each task, which may be a second old. */
const struct backup_status *backups_read(struct backups *b, const struct config *c);

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/backups.h"

#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>

/* Anybody can request /health, so the files are not read for each request. */
#define CACHE_USEC USEC_PER_SEC

/* "systemctl enable" creates this link. A timer that is enabled but stopped therefore becomes overdue. Returns the time
 * from which a success is expected, or 0 if the timer is not enabled. */
static int64_t timer_enabled_ms(const struct config *c, enum backup_task task) {
        struct stat link;
        char path[PATH_MAX];

        (void) snprintf(path,
                        sizeof(path),
                        "/etc/systemd/system/timers.target.wants/%s@%s.timer",
                        backup_task_types[task].unit,
                        c->node_name);
        if (lstat(path, &link) < 0)
                return 0;
        return MAX(link.st_mtime, (time_t) 1) * 1000;
}

static void read_task(const struct config *c, enum backup_task task, struct backup_status *s) {
        usec_t interval_usec =
                task == BACKUP_DRILL ? c->backup.drill_interval_usec : c->backup.interval_usec;
        char stem[PATH_MAX];
        int64_t since_ms = 0;

        *s = (struct backup_status){};
        if (c->backup.status_dir) {
                (void) snprintf(stem,
                                sizeof(stem),
                                "%s/%s",
                                c->backup.status_dir,
                                backup_task_types[task].name);
                backup_status_read(stem, s);
                since_ms = timer_enabled_ms(c, task);
        }
        /* An interval without a timer means that something else, such as cron, runs the task. */
        s->is_scheduled = since_ms > 0 || (interval_usec > 0 && task != BACKUP_S3);
        interval_usec = interval_usec ?: backup_task_types[task].interval_usec;
        s->overdue_ms =
                MAX(since_ms, s->success_ms) + (int64_t) (interval_usec / USEC_PER_MSEC * 3 / 2);
}

const struct backup_status *backups_read(struct backups *b, const struct config *c) {
        const usec_t now = now_monotonic_usec();

        if (now < b->next_usec)
                return b->all;
        b->next_usec = now + CACHE_USEC;
        for (enum backup_task task = 0; task < _BACKUP_TASK_MAX; task++)
                read_task(c, task, b->all + task);
        /* The interval then describes that timer, and asks for no local backups. */
        if (b->all[BACKUP_S3].is_scheduled && timer_enabled_ms(c, BACKUP_LOCAL) == 0)
                b->all[BACKUP_LOCAL].is_scheduled = false;
        return b->all;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/report-backups.h"

#include "snapshot/backup-status.h"
#include "drmqd/core/node/core.h"

static const struct backup_status *statuses(const struct broker *b) {
        static const struct backup_status none[_BACKUP_TASK_MAX];

        return b->events->read_backups ? b->events->read_backups(b->userdata) : none;
}

void backups_find_problems(const struct broker *b, struct problem_list *l) {
        const struct backup_status *all = statuses(b);

        for (enum backup_task task = 0; task < _BACKUP_TASK_MAX; task++) {
                const struct backup_status *s = all + task;

                if (s->is_scheduled && (s->has_failed || io_wall_ms(b->io) > s->overdue_ms))
                        problem_add(l,
                                    task == BACKUP_DRILL ? PROBLEM_DRILL_FAILING
                                                         : PROBLEM_BACKUP_FAILING,
                                    b->shard_config.node_id,
                                    PROBLEM_NO_SHARD,
                                    s->has_failed ? "the last %s has failed" : "the %s is overdue",
                                    backup_task_types[task].noun);
        }
}

void report_backups(struct exposition *e, const struct broker *b) {
        const struct backup_status *all = statuses(b);
        struct label labels[_BACKUP_TASK_MAX];

        exposition_family(
                e, "drmq_backup_scheduled", "gauge", "1 if the backup or drill is scheduled.");
        for (enum backup_task task = 0; task < _BACKUP_TASK_MAX; task++) {
                labels[task] = (struct label){ "task", backup_task_types[task].name };
                exposition_number(e, labels + task, 1, all[task].is_scheduled);
        }
        exposition_family(e,
                          "drmq_backup_last_success_timestamp_seconds",
                          "gauge",
                          "When the backup or drill last succeeded, or 0 if it never has.");
        for (enum backup_task task = 0; task < _BACKUP_TASK_MAX; task++)
                exposition_number(e, labels + task, 1, (uint64_t) all[task].success_ms / 1000);
}

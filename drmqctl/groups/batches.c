/* SPDX-License-Identifier: Apache-2.0 */

#include "api/jobs/batches.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "dlq/job-text.h"
#include "drmqctl/view.h"

static int add_row(const struct batch_info *b, void *userdata) {
        struct output *o = userdata;

        output_text(o, b->queue);
        output_text(o, b->id);
        output_text(o, b->group);
        output_text(o, b->state);
        output_number_if_known(o, b->id, b->total);
        output_number_if_known(o, b->id, b->n_pending);
        output_number_if_known(o, b->id, b->n_succeeded);
        output_number_if_known(o, b->id, b->n_failed);
        output_time(o, b->time_ms);
        output_text(o, b->step);
        output_text(o, b->problem);
        return 0;
}

static int batches_list(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "BATCH", "batch", OUTPUT_TEXT },
                { "GROUP", "group", OUTPUT_TEXT },
                { "STATE", "state", OUTPUT_TEXT },
                { "TOTAL", "total", OUTPUT_NUMBER },
                { "PENDING", "pending", OUTPUT_NUMBER },
                { "SUCCEEDED", "succeeded", OUTPUT_NUMBER },
                { "FAILED", "failed", OUTPUT_NUMBER },
                { "SINCE", "since", OUTPUT_TIME },
                { "STEP", "step", OUTPUT_TEXT },
                { "PROBLEM", "problem", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        int r, has_more;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        has_more = client_list_batches(v->client, n_args > 0 ? args[0] : NULL, add_row, o);
        if (has_more < 0)
                return connect_error(v->client, has_more, "Cannot list batches");
        r = view_show(v, o);
        if (r < 0 || !has_more)
                return r;
        log_warning("The list is incomplete: it has at most 1000 rows for each partition");
        return EXIT_PARTLY;
}

static int batches_approve(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        struct drmq_job_id step;
        int r;

        for (size_t i = 1; i < n_args; i++)
                if (job_id_parse(args[i], &step) < 0) {
                        log_error(
                                "\"%s\" is not a step; give PARTITION:OFFSET from drmqctl batches list",
                                args[i]);
                        return EXIT_USAGE;
                }
        for (size_t i = 1; i < n_args; i++) {
                (void) job_id_parse(args[i], &step);
                r = client_approve_step(v->client, args[0], step);
                if (r < 0)
                        return connect_error(v->client, r, "Cannot approve step %s", args[i]);
        }
        return 0;
}

const struct verb batches_verbs[] = {
        { "batches list",
          "[TOPIC]",
          "list the batches that have not ended, and chained jobs that are stuck",
          batches_list,
          .example = "batches list tasks",
          .completes = "TOPIC" },
        { "batches approve",
          "TOPIC STEP...",
          "let a batch or chained jobs go on that are held",
          batches_approve,
          .example = "batches approve tasks 0:17",
          .details =
                  "STEP is the column of that name in \"batches list\". The step then sends its jobs and callbacks whatever its author may do.",
          .completes = "TOPIC" },
        {},
};

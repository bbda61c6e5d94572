/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-send/results.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"

#define RANGES_MAX 1000000u
#define ERROR_BYTES_MAX 1024u

void results_note(struct results *rs, const struct drmq_delivery *d) {
        char *topic = rs->n < RANGES_MAX && grow(rs->ranges, rs->n_allocated, rs->n + 1)
                              ? mem_strdup(d->topic)
                              : NULL;

        if (topic)
                rs->ranges[rs->n++] =
                        (struct result_range){ topic, d->partition, d->n_messages, d->base_offset };
        else
                rs->error = -ENOMEM;
}

void results_done(struct results *rs) {
        for (size_t i = 0; i < rs->n; i++)
                mem_free(rs->ranges[i].topic);
        mem_free(rs->ranges);
}

/* Each result begins on a new line. Otherwise the JSON results 1 and 2 would read as 12. */
static int print_value(const char *p, size_t n) {
        static bool is_in_line;

        if (n == 0)
                return 0;
        if ((is_in_line && putchar('\n') == EOF) || fwrite(p, 1, n, stdout) != n ||
            fflush(stdout) != 0)
                return log_error_errno(-errno, "Cannot write to stdout: %m");
        is_in_line = p[n - 1] != '\n';
        return 0;
}

/* Return: 0 the result is printed; 1 the job has none; a negative errno. Both are logged. */
static int print_one(drmq_client *c, const char *job, drmq_operation *op) {
        const int r = drmq_operation_wait(op);
        struct job_report report;
        char status[32] = "";
        const char *p;
        size_t n;

        if (r < 0)
                return connect_error(c, r, "%s was sent, but its result is not known", job);
        if (r == RESULT_PENDING)
                return log_error_errno(
                        -ETIMEDOUT, "%s has not ended within --timeout, and stays queued", job);
        operation_job_report(op, &report);
        p = report.value;
        n = report.size;
        if (r == RESULT_DONE && !report.is_too_large)
                return print_value(p, n);

        if (report.exit_status > 0)
                (void) snprintf(
                        status, sizeof(status), " with exit status %" PRIu32, report.exit_status);
        n -= n > 0 && p[n - 1] == '\n';
        if (r == RESULT_DEAD)
                log_error("%s failed%s%s%.*s",
                          job,
                          status,
                          n > 0 ? ": " : "",
                          (int) MIN(n, (size_t) ERROR_BYTES_MAX),
                          p);
        else
                log_error("%s has no result: %s", job, job_report_explain(&report));
        return 1;
}

int results_print(const struct results *rs, drmq_client *c, uint64_t wait_usec) {
        int status = EXIT_DONE;

        if (rs->error < 0 || interrupt_count() > 0) {
                log_error("The jobs were sent, but %s",
                          rs->error < 0 ? "they are too many to wait for"
                                        : "a signal ended the wait for their results");
                return EXIT_PARTLY;
        }
        for (size_t k = 0; k < rs->n; k++)
                for (uint32_t i = 0; i < rs->ranges[k].n; i++) {
                        const struct result_range *range = rs->ranges + k;
                        char job[TOPIC_NAME_MAX + 64];
                        drmq_operation *op = NULL;
                        int r = operation_await_result(c,
                                                       range->topic,
                                                       range->partition,
                                                       range->offset + i,
                                                       wait_usec,
                                                       &op);

                        (void) snprintf(job,
                                        sizeof(job),
                                        "Job %" PRIu32 ":%" PRIu64 " of topic %s",
                                        range->partition,
                                        range->offset + i,
                                        range->topic);
                        r = r < 0 ? log_oom() : print_one(c, job, op);
                        drmq_operation_free(op);
                        if (r < 0)
                                return EXIT_PARTLY;
                        if (r > 0)
                                status = EXIT_NOTHING;
                }
        return status;
}

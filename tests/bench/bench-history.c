/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fills the history of a running node with twenty tasks, and measures requests for it.
 *
 *     drmqctl config set history.max_size 256M; seq 10000000 | drmq-send runs; bench-history 10000000
 */

#include <stdio.h>

#include "api/jobs/results.h"
#include "api/jobs/run-history.h"
#include "base/text/parse.h"

static int run_job(drmq_member *m, size_t i) {
        const uint64_t now_ms = (uint64_t) now_wall_ms();
        struct drmq_lease l;

        drmq_member_lease(m, i, &l);

        const char task[] = { 't', (char) ('a' + l.offset % 20), '\0' };

        member_note_run(m,
                        &l,
                        &(struct run_report){ .due_ms = now_ms - 50,
                                              .started_ms = now_ms - 10,
                                              .duration_usec = 1 + l.offset * 7919 % 10007,
                                              .task = run_text_of(task) });
        return l.offset % 100000 == 0 ? drmq_member_fail(m, &l, /* reject= */ true, 1, "no", 2)
                                      : drmq_member_ack(m, &l, 1);
}

static int fill(drmq_client *c, uint64_t n) {
        drmq_member *m;
        int r = drmq_member_new(c, "workers", &m);

        if (r < 0)
                return r;
        member_set_confirms_from(m, 3);
        r = drmq_member_subscribe(m, "runs", DRMQ_FROM_BEGINNING, 0);
        while (r >= 0 && n > 0) {
                const int k = r = drmq_member_poll(m, MIN(n, UINT64_C(1000)), USEC_PER_SEC);

                for (int i = 0; r >= 0 && i < k; i++, n--)
                        r = run_job(m, (size_t) i);
        }
        drmq_member_free(m);
        return r;
}

static int measure(drmq_client *c, const char *name, struct run_filter f, size_t limit) {
        const usec_t begun_usec = now_monotonic_usec();
        struct task_report report = {};
        struct run_page page = {};
        int r;

        f.topic = "runs";
        r = limit > 0 ? client_list_runs(c, &f, limit, /* tail= */ NULL, &page)
                      : client_report_tasks(c, &f, &report);
        printf("%-12s %5zu rows %8.1f ms\n",
               name,
               page.n + report.n,
               (double) (now_monotonic_usec() - begun_usec) / 1000);
        return r;
}

int main(int argc, char **argv) {
        drmq_client *c;
        uint64_t n;
        int r;

        if (argc != 2 || parse_uint64(argv[1], &n) < 0 || drmq_client_new(NULL, &c) < 0) {
                (void) fprintf(stderr, "Usage: bench-history JOBS\n");
                return 2;
        }
        r = fill(c, n) < 0 || measure(c, "statistics", (struct run_filter){}, 0) < 0 ||
            measure(c, "newest", (struct run_filter){}, RUNS_PAGE_MAX) < 0 ||
            measure(c, "failed", (struct run_filter){ .outcomes = RUN_FAILURES }, RUNS_PAGE_MAX) <
                    0 ||
            measure(c, "slow", (struct run_filter){ .min_duration_usec = 10000 }, 100) < 0 ||
            measure(c, "one job", (struct run_filter){ .has_job = true, .job.offset = 4711 }, 100) <
                    0;
        if (r != 0)
                (void) fprintf(stderr, "%s\n", drmq_client_error(c));
        drmq_client_free(c);
        return r;
}

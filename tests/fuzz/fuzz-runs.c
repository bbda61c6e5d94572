/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as a worker's reports of runs, and as a chunk of the history. */

#include "base/alloc.h"
#include "state/groups/jobs/history.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) struct run_chunk *c = mem_alloc0(sizeof(*c) + n);
        uint64_t counts[RUN_BUCKETS] = {};
        struct run_report report = {};
        struct run_record record = {};
        char text[RUN_TEXT_MAX + 1];
        struct byte_reader b;

        if (!c || n == 0)
                return 0;
        byte_reader_init(&b, data, n);
        while (run_report_read(&b, &report))
                assert(strlen(run_text_format(report.task, text, sizeof(text))) == report.task.n);
        c->size = n;
        byte_reader_init(&b, memcpy(c->data, data, n), n);
        while (run_chunk_next(c, &b, &record))
                run_text_format(record.worker, text, sizeof(text));
        for (unsigned is_reduced = 0; is_reduced < 2; is_reduced++) {
                struct run_step step;

                c->ends = is_reduced ? UINT64_MAX : 0;
                for (size_t at = 0; run_chunk_next_step(c, &at, &step);)
                        run_step_add_counts(&step, counts);
        }
        run_text_format(run_task_of(data, n), text, sizeof(text));
        return 0;
}

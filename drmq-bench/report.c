/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-bench/report.h"

#include <unistd.h>

#include "base/logging.h"

#define BUSY_PERCENT 90u
#define FIGURES_MAX 32u

struct figure {
        bool is_shown;
        struct output_column column;
        uint64_t value;
};

static uint64_t per_second(const struct load *l, uint64_t n) {
        return l->elapsed_usec > 0 ? (uint64_t) ((double) n * 1e6 / (double) l->elapsed_usec) : 0;
}

static int print(const struct load *l, const struct figure *figures, size_t n) {
        struct output_column columns[FIGURES_MAX + 2] = { { "Workload", "workload", OUTPUT_TEXT } };
        _cleanup_(output_freep) struct output *o = NULL;
        const bool has_intervals = l->plan->interval_usec != USEC_INFINITY;
        size_t n_columns = 1;
        int r;

        assert(n <= FIGURES_MAX);

        for (size_t i = 0; i < n; i++)
                if (figures[i].is_shown)
                        columns[n_columns++] = figures[i].column;
        if (has_intervals)
                columns[n_columns++] = (struct output_column){ "Interval rates",
                                                               "interval_rates",
                                                               OUTPUT_NUMBERS };
        if (output_new(columns, n_columns, OUTPUT_RECORD, &o) < 0)
                return log_oom();

        output_text(o, l->plan->verb);
        for (size_t i = 0; i < n; i++)
                if (figures[i].is_shown)
                        output_number(o, figures[i].value);
        if (has_intervals)
                output_numbers(o, l->interval_rates, l->n_intervals);
        r = output_print(o, l->plan->form, STDOUT_FILENO);
        return r < 0 ? log_error_errno(r, "Cannot print the result: %m") : 0;
}

int report_print(const struct load *l, const struct audit *audit) {
        const struct plan *p = l->plan;
        const struct samples *s = &l->latency;
        const uint64_t cpu_percent = per_second(l, l->cpu_usec) / 10000;
        const bool sends = p->n_producers > 0, has_latency = s->n > 0, is_audited = audit;
        /* clang-format off */
        const struct figure figures[] = {
                { sends, { "Message size", "size", OUTPUT_BYTES }, p->size },
                { sends, { "Producers", "producers", OUTPUT_NUMBER }, p->n_producers },
                { p->n_consumers > 0, { "Consumers", "consumers", OUTPUT_NUMBER }, p->n_consumers },
                { p->in_flight > 0, { "In flight", "in_flight", OUTPUT_NUMBER }, p->in_flight },
                { true, { "Messages", "messages", OUTPUT_NUMBER }, l->n_messages },
                { true, { "Bytes", "bytes", OUTPUT_BYTES }, l->n_bytes },
                { true, { "Elapsed", "elapsed_usec", OUTPUT_DURATION }, l->elapsed_usec },
                { true, { "Messages per second", "messages_per_second", OUTPUT_NUMBER }, per_second(l, l->n_messages) },
                { true, { "Bytes per second", "bytes_per_second", OUTPUT_BYTES }, per_second(l, l->n_bytes) },
                { has_latency, { "Latency p50", "p50_usec", OUTPUT_DURATION }, samples_percentile(s, 500) },
                { has_latency, { "Latency p90", "p90_usec", OUTPUT_DURATION }, samples_percentile(s, 900) },
                { has_latency, { "Latency p99", "p99_usec", OUTPUT_DURATION }, samples_percentile(s, 990) },
                { has_latency, { "Latency p99.9", "p999_usec", OUTPUT_DURATION }, samples_percentile(s, 999) },
                { has_latency, { "Latency max", "max_usec", OUTPUT_DURATION }, s->max_usec },
                { true, { "Longest stall", "longest_stall_usec", OUTPUT_DURATION }, l->longest_stall_usec },
                { p->is_shared, { "Redelivered", "redelivered", OUTPUT_NUMBER }, l->n_redelivered },
                { is_audited, { "Sent", "sent", OUTPUT_NUMBER }, l->n_started },
                { is_audited, { "Within deadline", "within_deadline", OUTPUT_NUMBER }, l->n_on_time },
                { is_audited, { "Failed", "failed", OUTPUT_NUMBER }, l->n_failed },
                { is_audited, { "Lost", "lost", OUTPUT_NUMBER }, audit ? audit->n_lost : 0 },
                { is_audited, { "Duplicated", "duplicated", OUTPUT_NUMBER }, audit ? audit->n_duplicated : 0 },
                { is_audited, { "Out of order", "out_of_order", OUTPUT_NUMBER }, audit ? audit->n_out_of_order : 0 },
                { true, { "Own CPU time", "cpu_usec", OUTPUT_DURATION }, l->cpu_usec },
                { true, { "Own CPU percent", "cpu_percent", OUTPUT_NUMBER }, cpu_percent },
        };
        /* clang-format on */

        if (cpu_percent >= BUSY_PERCENT && l->elapsed_usec >= USEC_PER_SEC)
                log_warning(
                        "The load generator used %u%% of a core, so it may have limited the result",
                        (unsigned) cpu_percent);
        return print(l, figures, ELEMENTSOF(figures));
}

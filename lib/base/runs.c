/* SPDX-License-Identifier: Apache-2.0 */

#include <string.h>

#include "base/macro.h"
#include "base/map.h"
#include "base/runs.h"
#include "base/text/text.h"

const char *const run_end_names[_RUN_END_MAX] = { "done", "failed", "dead", "snoozed" };

struct run_text run_text_of(const char *s) {
        return (struct run_text){ s, s ? strlen(s) : 0 };
}

int run_text_compare(struct run_text a, struct run_text b) {
        return CMP(a.n, b.n) ?: a.n > 0 ? memcmp(a.p, b.p, a.n) : 0;
}

char *run_text_format(struct run_text t, char *dest, size_t size) {
        const size_t n = MIN(t.n, size - 1);
        const uint8_t *p = t.p;

        for (size_t i = 0; i < n;) {
                const size_t length = p[i] < 0x80 ? p[i] != 0 : utf8_sequence_length(p + i, n - i);

                dest[i] = '?';
                memcpy(dest + i, p + i, length);
                i += MAX(length, (size_t) 1);
        }
        dest[n] = '\0';
        return dest;
}

struct run_text run_task_of(const void *value, size_t size) {
        static const char *const tokens[] = { "{", "\"task\"", ":", "\"" };
        const char *p = value;
        size_t start = 0;

        for (size_t i = 0; i < ELEMENTSOF(tokens); i++) {
                const size_t n = strlen(tokens[i]);

                while (start < size && p[start] != '\0' && strchr(" \t\r\n", p[start]))
                        start++;
                if (size - start < n || memcmp(p + start, tokens[i], n) != 0)
                        return (struct run_text){};
                start += n;
        }
        for (size_t i = start; i < MIN(size, start + RUN_TEXT_MAX + 1); i++) {
                if (p[i] == '"')
                        return (struct run_text){ p + start, memchr(p, '\0', i) ? 0 : i - start };
                i += p[i] == '\\';
        }
        return (struct run_text){};
}

/* ---- Reports ---- */

#define NUMBERS_OF(r)                                                                              \
        {                                                                                          \
                &(r)->partition_id, &(r)->group_id, &(r)->offset, &(r)->delivery, &(r)->due_ms,    \
                        &(r)->started_ms, &(r)->duration_usec                                      \
        }

static void write_text(struct byte_writer *w, struct run_text t, struct run_text last) {
        const bool is_same = run_text_compare(t, last) == 0;
        const size_t n = MIN(t.n, (size_t) RUN_TEXT_MAX);

        byte_writer_uleb(w, is_same ? 0 : n + 1);
        if (!is_same && n > 0)
                byte_writer_bytes(w, t.p, n);
}

void run_report_write(struct byte_writer *w, const struct run_report *r, struct run_report *last) {
        const uint64_t *const numbers[] = NUMBERS_OF(r), *const before[] = NUMBERS_OF(last);

        for (size_t i = 0; i < ELEMENTSOF(numbers); i++)
                byte_writer_uleb(w, run_fold(*numbers[i] - *before[i]));
        write_text(w, r->task, last->task);
        write_text(w, r->origin, last->origin);
        *last = *r;
}

static void read_text(struct byte_reader *b, struct run_text *last) {
        const uint64_t n = byte_reader_uleb(b);

        b->failed |= n > RUN_TEXT_MAX + 1;
        if (n > 0)
                *last = (struct run_text){ byte_reader_take(b, n - 1), n - 1 };
}

bool run_report_read(struct byte_reader *b, struct run_report *last) {
        uint64_t *const numbers[] = NUMBERS_OF(last);

        if (byte_reader_left(b) == 0)
                return false;
        for (size_t i = 0; i < ELEMENTSOF(numbers); i++)
                *numbers[i] += run_unfold(byte_reader_uleb(b));
        read_text(b, &last->task);
        read_text(b, &last->origin);
        b->failed |= (last->due_ms | last->started_ms | last->duration_usec) >= RUN_NUMBER_MAX;
        return !b->failed;
}

/* ---- Statistics ---- */

#define SUMS_OF(s)                                                                                 \
        {                                                                                          \
                &(s)->n_runs, &(s)->n_failures, &(s)->n_timed, &(s)->total_usec, &(s)->max_usec,   \
                        &(s)->n_waits, &(s)->wait_ms                                               \
        }

void run_sums_add(struct run_sums *to, const struct run_sums *s) {
        to->n_runs += s->n_runs;
        to->n_failures += s->n_failures;
        to->n_timed += s->n_timed;
        to->total_usec += s->total_usec;
        to->max_usec = MAX(to->max_usec, s->max_usec);
        to->n_waits += s->n_waits;
        to->wait_ms += s->wait_ms;
}

void run_sums_write(struct byte_writer *w, const struct run_sums *s) {
        const uint64_t *const numbers[] = SUMS_OF(s);

        for (size_t i = 0; i < ELEMENTSOF(numbers); i++)
                byte_writer_uleb(w, *numbers[i]);
}

struct run_sums run_sums_read(struct byte_reader *b) {
        struct run_sums s = {};
        uint64_t *const numbers[] = SUMS_OF(&s);

        for (size_t i = 0; i < ELEMENTSOF(numbers); i++)
                *numbers[i] = byte_reader_uleb(b);
        return s;
}

unsigned run_bucket_of(uint64_t usec) {
        const unsigned shift = usec < 8 ? 0 : 61 - (unsigned) __builtin_clzll(usec);

        return MIN(4 * shift + (unsigned) (usec >> shift), RUN_BUCKETS - 1);
}

uint64_t run_bucket_start_usec(unsigned bucket) {
        return bucket < 8 ? bucket : (uint64_t) (4 + bucket % 4) << (bucket / 4 - 1);
}

uint64_t run_percentile_usec(const struct run_sums *s,
                             const uint64_t counts[static RUN_BUCKETS],
                             unsigned percent) {
        const uint64_t rank = (s->n_timed * percent + 99) / 100;
        uint64_t n = 0;

        for (unsigned i = 0; rank < s->n_timed && i < RUN_BUCKETS; i++) {
                n += counts[i];
                if (n >= rank)
                        return MIN((run_bucket_start_usec(i) + run_bucket_start_usec(i + 1)) / 2,
                                   s->max_usec);
        }
        return s->max_usec;
}

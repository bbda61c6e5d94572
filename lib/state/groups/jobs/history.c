/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of history.h. */

#include <errno.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "state/groups/jobs/history.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/operation.h"
#include "state/state.h"

#define SERIES_OVERHEAD_BYTES 224u
#define SWEEP_MS UINT64_C(60000)

struct sorted_report {
        struct run_report report;
        size_t number; /* makes the order total, so that it does not depend on the C library */
};

static struct run_series *series_of(const struct map_node *n) {
        return n ? CONTAINER_OF(n, struct run_series, by_key) : NULL;
}

static int series_compare(const void *key, const struct map_node *n) {
        const struct run_key *a = key, *b = &CONTAINER_OF(n, struct run_series, by_key)->key;

        return CMP(a->partition_id, b->partition_id) ?: run_text_compare(a->task, b->task) ?: strcmp(a->group, b->group);
}

static uint64_t series_bytes(const struct run_key *key) {
        return SERIES_OVERHEAD_BYTES + strlen(key->group) + key->task.n;
}

uint64_t run_series_bytes(const struct run_series *x) {
        uint64_t n = series_bytes(&x->key);

        for (size_t i = 0; i < _RUNS_STREAM_MAX; i++)
                n += x->streams[i].n_bytes;
        return n;
}

struct run_series *run_series_get(struct run_history *h, const struct run_key *key) {
        struct run_series *x = series_of(map_find(&h->series, key));
        const size_t n = strlen(key->group) + 1;

        if (x)
                return x;
        x = mem_alloc0(sizeof(*x) + n + key->task.n);
        if (!x)
                return NULL;
        x->key = *key;
        x->key.group = memcpy(x->names, key->group, n);
        x->key.task.p = memcpy(x->names + n, key->task.p ?: "", key->task.n);
        for (size_t i = 0; i < _RUNS_STREAM_MAX; i++)
                list_init(&x->streams[i].chunks);
        (void) map_insert(&h->series, key, &x->by_key, /* ret_existing= */ NULL);
        h->n_bytes += series_bytes(key);
        return x;
}

void run_series_free(struct run_history *h, struct run_series *x) {
        for (struct run_stream *t = x->streams; t < x->streams + _RUNS_STREAM_MAX; t++) {
                LIST_FOREACH(&t->chunks, c, struct run_chunk, link)
                        mem_free(c);
                h->n_bytes -= t->n_bytes;
        }
        h->n_bytes -= series_bytes(&x->key);
        map_remove(&h->series, &x->by_key);
        mem_free(x);
}

void run_history_init(struct run_history *h) {
        *h = (struct run_history){};
        map_init(&h->series, series_compare);
}

static void forget_reports(struct run_history *h) {
        h->reports = mem_free(h->reports);
        h->n_reports = 0;
}

void run_history_done(struct run_history *h) {
        MAP_FOREACH(&h->series, n)
                run_series_free(h, series_of(n));
        forget_reports(h);
}

void run_history_forget(struct run_history *h, uint64_t partition_id) {
        const struct run_key key = { .partition_id = partition_id, .group = "" };
        struct run_series *x;

        while ((x = series_of(map_find_ge(&h->series, &key))) &&
               x->key.partition_id == partition_id)
                run_series_free(h, x);
}

/* ---- Limits ---- */

/* Removes the chunks that are too old or make a stream larger than @cap. Returns the size of its largest stream. */
static uint64_t series_trim(struct run_history *h, struct run_series *x, uint64_t cap) {
        uint64_t largest = 0, lost_stamp = 0;

        for (size_t i = 0; i < _RUNS_STREAM_MAX; i++) {
                const uint64_t age_ms =
                        MIN(h->limits.max_age_ms,
                            i == RUNS_SHORT_STEPS ? RUN_SHORT_KEEP_MS : RUN_NUMBER_MAX);
                struct run_stream *t = x->streams + i;

                LIST_FOREACH(&t->chunks, c, struct run_chunk, link) {
                        if ((c->last_stamp >> STAMP_BITS) + age_ms >= h->swept_ms) {
                                if (t->n_bytes <= cap)
                                        break;
                                t->lost_stamp = MAX(t->lost_stamp, c->last_stamp);
                                h->n_dropped += i <= RUNS_FAILED ? c->sums.n_runs : 0;
                        }
                        h->n_bytes -= run_chunk_bytes(c);
                        run_stream_remove(t, c);
                }
                largest = MAX(largest, t->n_bytes);
                lost_stamp = MAX(lost_stamp, t->lost_stamp);
        }
        if (run_series_is_note(x) && cap == UINT64_MAX &&
            (lost_stamp >> STAMP_BITS) + h->limits.max_age_ms >= h->swept_ms)
                return largest;
        if (largest == 0) {
                h->lost_stamp = MAX(h->lost_stamp, lost_stamp);
                run_series_free(h, x);
        }
        return largest;
}

/* I2. It frees a little more than it must, because each pass visits all series. */
static int history_trim(struct run_history *h) {
        const uint64_t max = h->limits.max_bytes, goal = h->n_bytes > max ? max - max / 16 : max;
        uint64_t cap = UINT64_MAX;

        do {
                uint64_t largest = 0;

                MAP_FOREACH(&h->series, n) {
                        const uint64_t size =
                                series_trim(h, series_of(n), h->n_bytes > goal ? cap : UINT64_MAX);

                        largest = MAX(largest, size);
                }
                if (h->has_shares && cap == UINT64_MAX && h->n_bytes > goal &&
                    run_history_reduce(h, goal) < 0)
                        return -ENOMEM;
                cap = MIN(largest / 8 * 7, goal);
        } while (h->n_bytes > goal);
        return 0;
}

int run_history_purge(struct run_history *h, uint64_t partition_id, uint64_t end) {
        const struct run_key key = { .partition_id = partition_id, .group = "" };
        int r = 0;

        for (struct run_series *x = series_of(map_find_ge(&h->series, &key));
             r >= 0 && x && x->key.partition_id == partition_id;
             x = series_of(map_next(&x->by_key))) {
                h->n_bytes -= run_series_bytes(x);
                r = run_stream_purge(x->streams + RUNS_PASSED, end)
                            ?: run_stream_purge(x->streams + RUNS_FAILED, end);
                h->n_bytes += run_series_bytes(x);
        }
        return r >= 0 && h->n_bytes > h->limits.max_bytes ? history_trim(h) : r;
}

static uint64_t append_ms_of(const struct groups *gs) {
        return MIN((uint64_t) MAX(CONTAINER_OF(gs, struct state, groups)->time_ms, INT64_C(0)),
                   RUN_NUMBER_MAX);
}

void run_history_begin_entry(struct groups *gs) {
        struct run_history *h = &gs->history;

        if (h->reports)
                forget_reports(h);
        if (h->n_bytes == 0 || append_ms_of(gs) < h->swept_ms + SWEEP_MS)
                return;
        h->swept_ms = append_ms_of(gs);
        (void) history_trim(h); /* it needs no memory while I2 holds */
}

void run_history_write_limits(struct byte_writer *w, const struct history_limits *limits) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_HISTORY);
        byte_writer_uleb(w, limits->max_bytes);
        byte_writer_uleb(w, limits->max_age_ms);
        byte_writer_uleb(w, limits->as_of_ms);
        byte_writer_u8(w, limits->is_short);
}

int run_history_apply_limits(struct state *s, struct operation *op) {
        struct run_history *h = &s->groups.history;

        if (op->time_ms == 0)
                return -EBADMSG;
        h->limits =
                (struct history_limits){ op->n_bytes, op->duration_ms, op->time_ms, op->flag != 0 };
        h->swept_ms = append_ms_of(&s->groups);
        return history_trim(h) ?: GROUP_DONE;
}

void run_history_write_shares(struct byte_writer *w) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_HISTORY_SHARES);
}

int run_history_apply_shares(struct state *s, _unused_ struct operation *op) {
        s->groups.history.has_shares = true;
        return GROUP_DONE;
}

/* ---- Reports ---- */

static int token_compare(const struct run_report *a, const struct run_report *b) {
        return CMP(a->group_id, b->group_id) ?: CMP(a->offset, b->offset) ?: CMP(a->delivery, b->delivery);
}

static int report_compare(const void *a, const void *b) {
        const struct sorted_report *x = a, *y = b;

        return token_compare(&x->report, &y->report) ?: CMP(x->number, y->number);
}

void run_history_write_reports(struct byte_writer *w, const void *reports, size_t size) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_RUN_REPORTS);
        byte_writer_blob(w, reports, size);
}

int run_history_apply_reports(struct state *s, struct operation *op) {
        /* A report has more than 8 bytes. */
        const size_t n_max = (size_t) MIN(op->n / 8 + 1, (uint64_t) HISTORY_REPORTS_MAX);
        struct run_history *h = &s->groups.history;
        struct run_report last = {};
        struct byte_reader b;

        forget_reports(h);
        h->reports = mem_alloc(n_max * sizeof(*h->reports) + op->n);
        if (!h->reports)
                return -ENOMEM;
        byte_reader_init(&b, memcpy(h->reports + n_max, op->items.p, op->n), op->n);
        for (; h->n_reports < n_max && run_report_read(&b, &last); h->n_reports++)
                h->reports[h->n_reports] = (struct sorted_report){ last, h->n_reports };
        qsort(h->reports, h->n_reports, sizeof(*h->reports), report_compare);
        return b.failed ? -EBADMSG : GROUP_DONE;
}

static struct run_report
find_report(const struct run_history *h, const struct lease *l, uint64_t offset) {
        const struct run_report token = { .group_id = l->member->group->id,
                                          .offset = offset,
                                          .delivery = l->delivery };
        size_t low = 0, high = h->n_reports;

        while (low < high) {
                const size_t middle = low + (high - low) / 2;

                if (token_compare(&h->reports[middle].report, &token) < 0)
                        low = middle + 1;
                else
                        high = middle;
        }
        return low < h->n_reports && token_compare(&h->reports[low].report, &token) == 0
                       ? h->reports[low].report
                       : token;
}

/* ---- Records ---- */

bool lease_has_history(const struct lease *l) {
        return l->until_ms > 0 || l->member->confirms_from > 0;
}

/* Combines the worker's report with what the shard knows. Returns the task. */
static struct run_text describe_run(const struct lease *l, struct run_record *r) {
        const struct group *g = l->member->group;
        const struct groups *gs = g->groups;
        const struct run_report report = find_report(&gs->history, l, r->offset);
        const struct job_run *run = job_run_find(&gs->ids, g->partition->id, r->offset, g->name);
        const struct job_record *job = job_record_named(&gs->ids, g->partition->id, r->offset);
        const struct failure *f = RUN_FAILURES >> r->end & 1 ? failures_find(g, r->offset) : NULL;

        r->first_offset = run ? run->first : r->offset;
        r->attempt = (uint64_t) l->n_failures + 1;
        r->worker = run_text_of(l->member->name);
        r->id = job_id_text(&gs->ids, g->partition->id, r->offset);
        r->origin = report.origin;
        r->duration_usec = report.duration_usec;
        r->ended_ms = report.started_ms > 0 && r->duration_usec > 0
                              ? report.started_ms + r->duration_usec / 1000
                              : gs->ids.now_ms;
        r->started_ms = MIN(report.started_ms ?: run ? run->started_ms : 0, r->ended_ms);
        r->due_ms = MIN(report.due_ms, r->started_ms);
        if (f) {
                r->error = (struct run_text){ f->text, f->n_text };
                r->status = f->kind == FAILURE_EXIT ? (uint64_t) f->exit_status + 1 : 0;
        }
        return report.task.n > 0 || !job ? report.task : run_text_of(job->task);
}

static int store_run(struct run_history *h,
                     const struct run_key *key,
                     const struct run_record *r,
                     uint64_t now_ms) {
        static const uint64_t steps_ms[] = {
                [RUNS_SHORT_STEPS] = RUN_SHORT_STEP_MS, [RUNS_LONG_STEPS] = RUN_LONG_STEP_MS
        };
        const size_t skipped = RUN_FAILURES >> r->end & 1 ? RUNS_PASSED : RUNS_FAILED;
        struct run_series *x = run_series_get(h, key);

        if (!x)
                return -ENOMEM;
        for (size_t i = 0; i < _RUNS_STREAM_MAX; i++) {
                const int n =
                        i == skipped ? 0 : run_stream_add(x->streams + i, r, steps_ms[i], now_ms);

                if (n < 0)
                        return n;
                h->n_bytes += (uint64_t) n;
        }
        return h->n_bytes > h->limits.max_bytes ? history_trim(h) : 0;
}

int run_history_add(const struct lease *l, uint64_t first, uint64_t last, enum run_end end) {
        struct group *g = l->member->group;
        struct run_history *h = &g->groups->history;

        if (h->limits.max_bytes == 0 || !lease_has_history(l))
                return 0;
        for (uint64_t at = first; (at = offsets_next_gap(&g->done, at)) <= last; at++) {
                struct run_record r = { .offset = at, .end = end };
                const struct run_key key = { g->partition->id, g->name, describe_run(l, &r) };

                r.stamp = h->stamp =
                        MAX(h->stamp + 1, append_ms_of(g->groups) << STAMP_BITS); /* I1 */
                if (h->observer.on_run)
                        h->observer.on_run(&h->observer, &key, &r);
                if (h->limits.is_short) {
                        h->n_dropped++;
                        h->lost_stamp = r.stamp;
                } else if (store_run(h, &key, &r, g->groups->ids.now_ms) < 0)
                        return -ENOMEM;
        }
        return 0;
}

/* ---- The checkpoint ---- */

#define NUMBERS_OF(h)                                                                              \
        {                                                                                          \
                &(h)->limits.max_bytes, &(h)->limits.max_age_ms, &(h)->limits.as_of_ms,            \
                        &(h)->stamp, &(h)->swept_ms, &(h)->n_dropped, &(h)->lost_stamp             \
        }

bool run_history_is_used(const struct state *s) {
        return s->groups.history.limits.as_of_ms > 0;
}

void run_history_encode(const struct state *s, struct byte_writer *w) {
        const struct run_history *h = &s->groups.history;
        const uint64_t *const numbers[] = NUMBERS_OF(h);

        for (size_t i = 0; i < ELEMENTSOF(numbers); i++)
                byte_writer_uleb(w, *numbers[i]);
        byte_writer_u8(w, h->limits.is_short);
        MAP_FOREACH(&h->series, n) {
                struct run_series *x = series_of(n);

                byte_writer_uleb(w, x->key.partition_id);
                byte_writer_string(w, x->key.group);
                byte_writer_blob(w, x->key.task.p, x->key.task.n);
                for (struct run_stream *t = x->streams; t < x->streams + _RUNS_STREAM_MAX; t++) {
                        byte_writer_uleb(w, t->lost_stamp);
                        LIST_FOREACH(&t->chunks, c, struct run_chunk, link) {
                                byte_writer_u8(w, 1);
                                run_chunk_encode(c, w);
                        }
                        byte_writer_u8(w, 0);
                }
        }
}

static int series_decode(struct state *s, struct byte_reader *b) {
        struct run_key key = { .partition_id = byte_reader_uleb(b) };
        _cleanup_(mem_freep) char *group = byte_reader_string(b, TOPIC_NAME_MAX);
        struct run_history *h = &s->groups.history;
        struct run_series *x;

        key.group = group;
        key.task.p = byte_reader_blob(b, &key.task.n);
        if (!group || b->failed || key.task.n > RUN_TEXT_MAX ||
            !state_partition(s, key.partition_id) || map_find_ge(&h->series, &key))
                return byte_reader_result(b) ?: -EBADMSG;
        x = run_series_get(h, &key);
        if (!x)
                return -ENOMEM;
        for (struct run_stream *t = x->streams; t < x->streams + _RUNS_STREAM_MAX; t++) {
                t->lost_stamp = byte_reader_uleb(b);
                for (uint8_t more; (more = byte_reader_u8(b)) != 0;) {
                        const int n = more == 1 ? run_stream_decode_chunk(t, b) : -EBADMSG;

                        if (n < 0)
                                return n;
                        h->n_bytes += (uint64_t) n;
                }
        }
        return 0;
}

int run_history_decode(struct state *s, struct byte_reader *b) {
        struct run_history *h = &s->groups.history;
        uint64_t *const numbers[] = NUMBERS_OF(h);
        uint8_t is_short;
        int r = 0;

        for (size_t i = 0; i < ELEMENTSOF(numbers); i++)
                *numbers[i] = byte_reader_uleb(b);
        is_short = byte_reader_u8(b);
        h->limits.is_short = is_short == 1;
        while (r >= 0 && byte_reader_left(b) > 0)
                r = series_decode(s, b);
        return is_short > 1 ? -EBADMSG : r;
}

bool run_history_has_shares(const struct state *s) {
        return s->groups.history.has_shares;
}

/* The section is empty. */
void run_history_encode_shares(_unused_ const struct state *s, _unused_ struct byte_writer *w) {}

int run_history_decode_shares(struct state *s, _unused_ struct byte_reader *b) {
        s->groups.history.has_shares = true;
        return 0;
}

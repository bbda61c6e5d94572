/* SPDX-License-Identifier: Apache-2.0 */
/* Sends a job's id to its worker, and receives the worker's report of the run (base/runs.h). */

#include <stdio.h>

#include "drmqd/core/groups/history-limits.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/service.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/groups/leases/snoozes.h"

/* A worker's clock is wrong if it puts a run further than this outside its lease. */
#define CLOCK_ERROR_MS 250u
/* The reports share an entry with the rows. */
#define REPORTS_BYTES_MAX ((size_t) 512 << 10)
/* Of the ids in one response, so that its header fits a frame. */
#define IDS_BYTES_MAX (FRAME_HEADER_BYTES_MAX / 2)

struct reporting {
        struct shard *shard;
        const struct settle_row *row, *end;
        uint64_t now_ms;
        usec_t now_usec;
        struct byte_writer reports;
        struct run_report last;
        char origins[2][64]; /* of this report and the last one */
        size_t n;
};

/* A member without reports does not start a shard's history. */
static bool has_worker(const struct shard *s, const struct settle_row *row, bool has_reports) {
        const struct group *g = groups_find_id(&s->state->groups, le64_get(row->group_id));
        const struct lease *l = g ? group_lease(g, le64_get(row->last_offset)) : NULL;

        return l && lease_has_history(l) && row->kind != SETTLE_EXTEND &&
               row->kind != SETTLE_RELEASE &&
               (has_reports || l->until_ms > 0 || run_history_is_used(s->state));
}

/* Rights are checked for the rows, so a report counts only if it has one. Both are in the same order. */
static bool find_row(struct reporting *x, const struct run_report *r) {
        for (; x->row < x->end; x->row++)
                if (le64_get(x->row->partition_id) == r->partition_id &&
                    le64_get(x->row->group_id) == r->group_id &&
                    le64_get(x->row->first_offset) <= r->offset &&
                    r->offset <= le64_get(x->row->last_offset))
                        return true;
        return false;
}

/* Completes a report with what only the leader knows. */
static void add_report(struct reporting *x, struct run_report r) {
        const struct group *g = groups_find_id(&x->shard->state->groups, r.group_id);
        const struct lease *l =
                g && g->partition->id == r.partition_id ? group_lease(g, r.offset) : NULL;
        const uint64_t latest_ms = x->now_ms - MIN(x->now_ms, r.duration_usec / USEC_PER_MSEC);
        char *origin = x->origins[x->n % 2];
        const char *batch;

        if (!l || l->delivery != r.delivery || !find_row(x, &r))
                return;
        if (r.started_ms > latest_ms + CLOCK_ERROR_MS ||
            (r.started_ms > 0 &&
             r.started_ms + CLOCK_ERROR_MS + usec_sub(x->now_usec, l->begun_usec) / USEC_PER_MSEC <
                     x->now_ms))
                r.started_ms = latest_ms;
        if (l->n_failures > 0 || snoozes_of(g, r.offset) > 0)
                r.due_ms = MIN((uint64_t) l->due_ms, x->now_ms);
        batch = batch_of_job(x->shard, r.partition_id, r.offset);
        if (batch) {
                (void) snprintf(origin, sizeof(x->origins[0]), "batch:%s", batch);
                r.origin = run_text_of(origin);
        }
        run_report_write(&x->reports, &r, &x->last);
        x->n++;
}

void run_reports_log(struct broker *b,
                     struct shard *s,
                     struct byte_writer *w,
                     const struct settle_row *rows,
                     size_t n_rows,
                     const ProtobufCBinaryData *lists,
                     size_t n_lists) {
        struct reporting x = { .shard = s, .row = rows, .end = rows + n_rows };

        while (x.row < x.end && !has_worker(s, x.row, n_lists > 0))
                x.row++;
        if (x.row == x.end || !history_prepare(b, s, w) || n_lists == 0)
                return;
        x.row = rows;
        x.now_ms = MIN((uint64_t) shard_now_ms(s), RUN_NUMBER_MAX - 1);
        x.now_usec = io_now(b->io);
        for (size_t i = 0; i < n_lists; i++) {
                struct run_report r = {};
                struct byte_reader reader;

                byte_reader_init(&reader, lists[i].data, lists[i].len);
                while (x.n < HISTORY_REPORTS_MAX && x.reports.size < REPORTS_BYTES_MAX &&
                       run_report_read(&reader, &r))
                        add_report(&x, r);
        }
        if (x.n > 0 && !x.reports.failed)
                run_history_write_reports(
                        w ?: coordinator_write(s->coordinator), x.reports.data, x.reports.size);
        byte_writer_done(&x.reports);
}

void deliveries_add_ids(const struct shard *s,
                        Drmq__Proto__GroupFetchResponse *m,
                        struct byte_writer *w) {
        size_t size = 0;

        for (size_t i = 0; s && s->state->groups.ids.id_bytes > 0 && i < m->n_delivery; i++)
                for (uint64_t at = m->delivery[i]->first_offset; at <= m->delivery[i]->last_offset;
                     at++) {
                        const struct run_text id = job_id_text(
                                &s->state->groups.ids, m->delivery[i]->partition_id, at);

                        byte_writer_blob(w, id.p, id.n);
                        size = id.n > 0 ? w->size : size;
                }
        m->job_ids = (ProtobufCBinaryData){ w->failed ? 0 : size, w->data };
}

int deliveries_add_member_ids(struct broker *b,
                              Drmq__Proto__GroupFetchResponse *m,
                              struct byte_writer *w) {
        for (size_t i = 0; i < m->n_delivery; i++) {
                Drmq__Proto__GroupDelivery *d = m->delivery[i];
                const struct shard *s =
                        broker_find_shard(b, broker_shard_number(b, d->partition_id));
                const size_t start = w->size;

                if (!s || s->state->groups.ids.id_bytes == 0)
                        continue;
                for (uint64_t at = d->first_offset; at <= d->last_offset && w->size < IDS_BYTES_MAX;
                     at++)
                        job_id_text_encode(
                                w, at, job_id_text(&s->state->groups.ids, d->partition_id, at));
                d->job_ids.len = w->size - start;
        }
        if (w->failed)
                return -ENOMEM;
        for (size_t i = 0, at = 0; at < w->size; at += m->delivery[i++]->job_ids.len)
                m->delivery[i]->job_ids.data = w->data + at;
        return 0;
}

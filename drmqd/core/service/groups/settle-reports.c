/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/groups/settle-reports.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/service.h"
#include "state/groups/leases/attempts.h"

/* A reason is logged once for each row, and an entry has a limit. */
#define REASON_BYTES_MAX ((size_t) 2 << 20)
#define REPORTS_MAX 65536u

static_assert(FAILURE_TEXT_MAX == FAILURE_BYTES_MAX, "the protocol states the limit");

static struct failure failure_of(const Drmq__Proto__GroupFailure *f) {
        const size_t n = MIN(f->text.len, (size_t) FAILURE_TEXT_MAX);

        return (struct failure){
                .kind = f->is_reason ? FAILURE_REASON : FAILURE_EXIT,
                .exit_status = f->is_reason ? 0 : f->exit_status,
                .text = n > 0 ? f->text.data + f->text.len - n : (const uint8_t *) "",
                .n_text = n,
        };
}

static int compare_tokens(const Drmq__Proto__GroupFailure *x, const Drmq__Proto__GroupFailure *y) {
        return CMP(x->group_id, y->group_id) ?: CMP(x->n_resets, y->n_resets) ?: CMP(x->delivery, y->delivery) ?: CMP(x->offset, y->offset);
}

/* The order is total, so that it does not depend on the C library. */
static int compare_reports(const void *a, const void *b) {
        const Drmq__Proto__GroupFailure *x = *(Drmq__Proto__GroupFailure *const *) a,
                                        *y = *(Drmq__Proto__GroupFailure *const *) b;
        const struct failure f = failure_of(x), g = failure_of(y);

        return compare_tokens(x, y) ?: CMP(f.kind, g.kind) ?: CMP(f.exit_status, g.exit_status) ?: CMP(f.n_text, g.n_text) ?: memcmp(f.text, g.text, f.n_text);
}

bool settle_reports_init(struct settle_reports *sr, struct request *r) {
        const size_t n_rows = r->frame.table.size / sizeof(struct settle_row);
        _cleanup_(message_freep) Drmq__Proto__GroupSettleRequest *q = NULL;

        if (r->frame.header.size == 0)
                return true;
        if (!request_unpack(r, &drmq__proto__group_settle_request__descriptor, (void **) &q))
                return false;
        if (q->reason.len > FAILURE_TEXT_MAX || n_rows * q->reason.len > REASON_BYTES_MAX ||
            q->n_failure > REPORTS_MAX) {
                request_fail(r, DRMQ_ERROR_TOO_LARGE, "The reasons of the nack are too large");
                return false;
        }

        sr->reports = new (struct failure_report, q->n_failure + 1);
        sr->is_used = new0(bool, q->n_failure + 1);
        if (!sr->reports || !sr->is_used) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return false;
        }
        if (q->n_failure > 1)
                qsort((void *) q->failure, q->n_failure, sizeof(void *), compare_reports);
        sr->has_reason = q->reason.len > 0 || (q->is_exhausted && q->n_failure == 0);
        sr->is_declined = q->is_declined;
        sr->disables_breaker = q->disables_breaker;
        sr->message = TAKE_PTR(q);
        return true;
}

void settle_reports_done(struct settle_reports *sr) {
        message_free(sr->message);
        mem_free(sr->reports);
        mem_free(sr->is_used);
}

/* Returns the index of the first report whose token is not below @token. */
static size_t find_report(const Drmq__Proto__GroupSettleRequest *q,
                          const Drmq__Proto__GroupFailure *token) {
        size_t low = 0, high = q->n_failure;

        while (low < high) {
                const size_t middle = low + (high - low) / 2;

                if (compare_tokens(q->failure[middle], token) < 0)
                        low = middle + 1;
                else
                        high = middle;
        }
        return low;
}

/* Fills sr->reports, and returns their number. Rows may overlap, but each report is logged only once. */
static size_t gather_reports(struct settle_reports *sr, const struct settle_row *row) {
        const Drmq__Proto__GroupSettleRequest *q = sr->message;
        Drmq__Proto__GroupFailure token = DRMQ__PROTO__GROUP_FAILURE__INIT;
        size_t i, n = 0;

        token.group_id = le64_get(row->group_id);
        token.n_resets = le32_get(row->n_resets);
        token.delivery = le32_get(row->delivery);
        token.offset = le64_get(row->first_offset);
        i = find_report(q, &token);
        token.offset = le64_get(row->last_offset);
        for (; i < q->n_failure && !sr->is_used[i] && compare_tokens(q->failure[i], &token) <= 0;
             i++) {
                const Drmq__Proto__GroupFailure *f = q->failure[i];

                sr->is_used[i] = true;
                sr->reports[n++] = (struct failure_report){ f->offset, f->offset, failure_of(f) };
        }
        return n;
}

static struct group_settle settle_of(const struct settle_row *row) {
        return (struct group_settle){ .group_id = le64_get(row->group_id),
                                      .n_resets = le32_get(row->n_resets),
                                      .first = le64_get(row->first_offset),
                                      .last = le64_get(row->last_offset),
                                      .delivery = le32_get(row->delivery),
                                      .delay_ms = le32_get(row->delay_ms) };
}

void settle_reports_disable_breakers(const struct settle_reports *sr,
                                     struct shard *s,
                                     const struct settle_row *rows,
                                     size_t n) {
        const struct group *previous = NULL;

        for (size_t i = 0; sr->disables_breaker && i < n; i++) {
                const struct group *g =
                        groups_find_id(&s->state->groups, le64_get(rows[i].group_id));

                if (g && g != previous && !(g->flags & GROUP_NO_BREAKER))
                        group_write_no_breaker(coordinator_write(s->coordinator), g->id);
                previous = g;
        }
}

bool settle_reports_write_start(const struct settle_reports *sr,
                                struct shard *s,
                                const struct settle_row *row) {
        const struct group_settle q = settle_of(row);
        const struct group *g = sr->message && sr->message->is_start
                                        ? groups_find_id(&s->state->groups, q.group_id)
                                        : NULL;
        const struct lease *l = g ? group_lease(g, q.first) : NULL;

        if (!l || l->member->confirms_from == 0)
                return false;
        group_write_begin(coordinator_write(s->coordinator), &q);
        return true;
}

void settle_reports_write_row(struct settle_reports *sr,
                              struct shard *s,
                              const struct settle_row *row) {
        struct byte_writer *w = coordinator_write(s->coordinator);
        const bool may_report =
                sr->message && (row->kind == SETTLE_NACK || row->kind == SETTLE_REJECT);
        const bool is_exhausted =
                may_report && row->kind == SETTLE_REJECT && sr->message->is_exhausted;
        size_t n = 0;

        if (may_report && sr->has_reason)
                sr->reports[n++] = (struct failure_report){
                        .last = OFFSET_MAX,
                        .failure = { .kind = FAILURE_REASON,
                                     .text = sr->message->reason.data ?: (const uint8_t *) "",
                                     .n_text = sr->message->reason.len },
                };
        else if (may_report)
                n = gather_reports(sr, row);
        for (size_t i = 0; is_exhausted && i < n; i++)
                if (sr->reports[i].failure.kind == FAILURE_REASON)
                        sr->reports[i].failure.exit_status = FAILURE_EXHAUSTED;
        if (n > 0)
                failures_write(w, sr->reports, n);
        if (sr->is_declined && row->kind == SETTLE_NACK) {
                struct group_settle q = settle_of(row);

                q.outcome = OUTCOME_DECLINE;
                group_write_settle(w, &q);
        } else
                settle_row_write(s, w, row);
}

void settle_row_write_with_reason(struct shard *s,
                                  const struct settle_row *row,
                                  const char *reason) {
        struct byte_writer *w = coordinator_write(s->coordinator);
        const struct failure_report report = {
                .last = OFFSET_MAX,
                .failure = { .kind = FAILURE_REASON,
                             .text = (const uint8_t *) reason,
                             .n_text = strlen(reason) },
        };

        failures_write(w, &report, 1);
        settle_row_write(s, w, row);
}

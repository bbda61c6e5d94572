/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/groups/settle-delays.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/job-terms.h"
#include "drmqd/core/service/service.h"

/* A job is due a tenth of the retention before its deletion, but at most this long, so that it has time to run. */
#define MARGIN_MS_MAX INT64_C(3600000)
/* A shorter back-off is not worth a read of the job. */
#define BACKOFF_MS_MIN INT64_C(60000)

struct wait {
        const struct topic_partition *place;
        int64_t delay_ms, retention_ms, margin_ms;
        int64_t first_left_ms, last_left_ms; /* until the row's first and last job are deleted */
        bool may_reject;
};

/* Returns false if the row needs no check. */
static bool wait_init(struct wait *w,
                      const struct broker *b,
                      const struct shard *s,
                      const struct settle_row *row,
                      bool is_declined) {
        const struct group *g = row->kind == SETTLE_SNOOZE || row->kind == SETTLE_NACK
                                        ? groups_find_id(&s->state->groups, le64_get(row->group_id))
                                        : NULL;
        const uint64_t offset = le64_get(row->first_offset);
        const struct lease *l = g ? group_lease(g, offset) : NULL;
        const struct policy *policy;
        uint64_t retention_ms;

        if (!l || l->delivery != le32_get(row->delivery) ||
            g->partition->id != le64_get(row->partition_id))
                return false;
        w->place = state_topic_partition(broker_metadata_state(b), g->partition->id);
        if (!w->place)
                return false;
        policy = &w->place->topic->policy.policy;
        retention_ms = policy_retention_ms(policy, b->shard_config.retention.max_age_usec);
        if (retention_ms == 0)
                return false;

        w->retention_ms = (int64_t) retention_ms;
        w->margin_ms = MIN(w->retention_ms / 10, MARGIN_MS_MAX);
        w->delay_ms =
                le32_get(row->delay_ms) ?: (int64_t) group_backoff_ms(g, offset, l->n_failures + 1);
        w->may_reject = g->queue.lease_ms == 0; /* in an SQS queue, only the redrive policy does */
        return row->kind == SETTLE_SNOOZE ||
               (w->may_reject && w->delay_ms >= MAX(w->margin_ms / 2, BACKOFF_MS_MIN) &&
                (is_declined || l->n_failures + 1 < g->settings.tries));
}

/* Returns false if the request has failed or is deferred. A job whose age is unknown counts as new. */
static bool read_time_left(
        struct request *r, struct shard *s, const struct wait *w, le64_t offset, int64_t *ret_ms) {
        const struct partition *p = state_partition(s->state, w->place->id);
        struct job_terms terms;
        int64_t append_ms;

        if (job_terms_get(r, s, p->id, le64_get(offset), handle_group_settle, &terms) > 0)
                return false;
        append_ms = source_time_of(p->mirror_gate == GATE_WRITERS ? p : NULL,
                                   le64_get(offset),
                                   terms.append_ms ?: p->last_append_ms);
        *ret_ms = shard_age_due_ms(s, append_ms, w->retention_ms) - shard_now_ms(s);
        if (terms.expires_at_ms > 0 && terms.expires_at_ms < shard_now_ms(s) + *ret_ms)
                *ret_ms = INT64_MAX; /* its sender wants it to expire before then */
        return true;
}

/* Returns the delay to log, or 0 for a dead letter. A job whose delay was shortened runs within the margin, and can
 * still use half of that. A row has one outcome, so it is rejected only if that is right for its newest job. */
static int64_t fitting_delay_ms(const struct wait *w) {
        if (w->delay_ms <= w->first_left_ms - w->margin_ms / 2)
                return w->delay_ms;
        if (w->first_left_ms > w->margin_ms)
                return w->first_left_ms - w->margin_ms;
        return w->may_reject && w->last_left_ms <= w->margin_ms
                       ? 0
                       : MIN(w->delay_ms, w->margin_ms / 4 + 1);
}

static char *describe(const struct wait *w, const struct settle_row *row, int64_t delay_ms) {
        char wanted[FORMAT_MAX], retention[FORMAT_MAX], delay[FORMAT_MAX];

        return mem_asprintf(
                "Job %" PRIu32 ":%" PRIu64
                " of topic %s cannot wait for %s, because the retention of %s would delete it. It %s%s instead. "
                "Raise the retention with drmqctl topics alter",
                w->place->number,
                le64_get(row->first_offset),
                w->place->topic->name,
                format_duration(wanted, (usec_t) w->delay_ms * USEC_PER_MSEC),
                format_duration(retention, (usec_t) w->retention_ms * USEC_PER_MSEC),
                delay_ms > 0 ? "runs in " : "becomes a dead letter",
                delay_ms > 0 ? format_duration(delay, (usec_t) delay_ms * USEC_PER_MSEC) : "");
}

bool settle_delays_fit(struct settle_delays *d,
                       struct request *r,
                       struct shard *s,
                       bool is_declined) {
        const struct settle_row *rows = (const void *) r->frame.table.data;

        for (size_t i = 0; i < r->frame.table.size / sizeof(*rows); i++) {
                int64_t delay_ms;
                struct wait w;

                if (!wait_init(&w, r->broker, s, rows + i, is_declined))
                        continue;
                if (!read_time_left(r, s, &w, rows[i].first_offset, &w.first_left_ms) ||
                    !read_time_left(r, s, &w, rows[i].last_offset, &w.last_left_ms))
                        return false;
                delay_ms = fitting_delay_ms(&w);
                if (delay_ms == w.delay_ms)
                        continue;

                d->rows = d->rows ?: mem_dup(rows, r->frame.table.size);
                d->warning = d->warning ?: describe(&w, rows + i, delay_ms);
                if (!d->rows || !d->warning) {
                        request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                        return false;
                }
                d->rows[i].delay_ms = le32_of((uint32_t) delay_ms);
                if (delay_ms == 0)
                        d->rows[i].kind = SETTLE_REJECT;
        }
        return true;
}

void settle_delays_done(struct settle_delays *d) {
        mem_free(d->rows);
        mem_free(d->warning);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* FRAME_BATCH_LIST: the batches that have not ended, and the steps that are stuck. */
#include "base/alloc.h"
#include "base/text/job-step.h"
#include "drmqd/core/conn/filter.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/steps/internal.h"

#define ROWS_MAX 1000u
/* Of steps that are neither a batch nor stuck. */
#define SKIPPED_MAX 100000u

static void
fill_row(const struct shard *s, struct step *step, bool shows_problem, Drmq__Proto__BatchRow *row) {
        struct batch_tally *t = tally_find(s->state, step->key.partition_id, step->key.offset);

        drmq__proto__batch_row__init(row);
        row->id = step->id ?: (char *) "";
        row->offset = step->key.offset;
        row->group = step->group ?: (char *) "";
        row->state = (char *) (step->problem        ? "stuck"
                               : step->key.is_watch ? "running"
                                                    : "sending");
        row->total = row->pending = step->total;
        row->time_ms = step->time_ms;
        if (step->problem && shows_problem)
                row->problem = step->problem;
        if (t && (t->total == step->total || (!step->key.is_watch && t->total < step->total))) {
                row->succeeded = tally_n_succeeded(t);
                row->pending =
                        tally_n_pending(s->state, t, steps_expiry_ms(s)) + step->total - t->total;
        } else if (step->key.is_watch) {
                row->succeeded = MIN(MAX(step->n_succeeded, step->counted.succeeded), step->total);
                row->pending -= MIN(MAX(step->counted.done, row->succeeded), step->total);
        }
}

/* A problem can name other topics and users, so only monitors and administrators see it. */
static void add_rows(const struct request *r,
                     const struct shard *s,
                     struct step_key from,
                     size_t limit,
                     Drmq__Proto__BatchRow *rows,
                     Drmq__Proto__BatchListResponse *answer) {
        const bool shows_problem = r->conn && conn_grants(r->conn).role >= ROLE_MONITOR;
        size_t n_skipped = 0;

        for (struct map_node *n = map_find_ge(&s->steps->steps, &from); n; n = map_next(n)) {
                struct step *step = CONTAINER_OF(n, struct step, by_key);

                if (step->key.partition_id != from.partition_id ||
                    step->key.is_watch != from.is_watch)
                        return;
                if (answer->n_row == limit || n_skipped == SKIPPED_MAX) {
                        answer->has_more = true;
                        return;
                }
                n_skipped += !step->id && !step->problem;
                if (!step->id && !step->problem)
                        continue;
                fill_row(s, step, shows_problem, rows + answer->n_row);
                if (step->group && r->conn &&
                    !filter_shows_group(r->conn, step->group, from.partition_id))
                        rows[answer->n_row].group = (char *) "";
                answer->row[answer->n_row] = rows + answer->n_row;
                answer->n_row++;
        }
}

void handle_batch_list(struct request *r) {
        Drmq__Proto__BatchListResponse answer = DRMQ__PROTO__BATCH_LIST_RESPONSE__INIT;
        _cleanup_(message_freep) Drmq__Proto__BatchListRequest *q = NULL;
        _cleanup_(mem_freep) Drmq__Proto__BatchRow *rows = NULL, **pointers = NULL;
        struct shard *s;
        size_t limit;

        if (!request_unpack(r, &drmq__proto__batch_list_request__descriptor, (void **) &q))
                return;
        if (!group_route(r, &q->partition_id, 1, handle_batch_list, &s))
                return;
        if (!r->conn) {
                orphans_answer(r, s, q->partition_id, /* confirms= */ q->offset > 0);
                return;
        }
        limit = MIN(q->limit, ROWS_MAX);
        rows = new (Drmq__Proto__BatchRow, limit + 1);
        answer.row = pointers = new (Drmq__Proto__BatchRow *, limit + 1);
        if (!rows || !pointers) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        if (s->steps && q->offset == 0)
                add_rows(
                        r, s, (struct step_key){ q->partition_id, false, 0 }, limit, rows, &answer);
        if (s->steps)
                add_rows(r,
                         s,
                         (struct step_key){ q->partition_id, true, q->offset },
                         limit,
                         rows,
                         &answer);
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

const char *batch_of_job(const struct shard *s, uint64_t partition_id, uint64_t offset) {
        const struct batch_tally *t = s->steps ? tally_of(s->state, partition_id, offset) : NULL;

        for (int i = 0; t && i < 2; i++) {
                const struct step_key key = { t->by_step.key[0], i == 0, t->by_step.key[1] };
                const struct map_node *n = map_find(&s->steps->steps, &key);

                if (n)
                        return CONTAINER_OF(n, struct step, by_key)->id;
        }
        return NULL;
}

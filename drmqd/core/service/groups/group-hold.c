/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FRAME_GROUP_HOLD: gives leased messages a deadline of their own, so that they need no member and no
 * connection (see "held" in state/groups/group.h). The same request extends a lease that is already held,
 * or returns the surplus of a receive.
 */
#include "base/alloc.h"
#include "base/text/job-result.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/service.h"
#include "state/groups/leases/attempts.h"
#include "state/groups/leases/group-receive.h"
#include "state/groups/jobs/job-progress.h"

#define HOLD_ROWS_MAX 4096u

/* Reads the next row's progress from the request's body. Returns its length, or 0 if it is unchanged. */
static size_t next_progress(struct byte_reader *b, const char **ret) {
        size_t n = 0;

        *ret = byte_reader_left(b) > 0 ? (const char *) byte_reader_blob(b, &n) : NULL;
        return !b->failed && *ret && n <= PROGRESS_BYTES_MAX ? strnlen(*ret, n) : 0;
}

/* Keeps the row's progress, which is next in @b, unless it has been logged. Returns the row's attempt as
 * GroupSettleResponse has it, or 0. */
static uint64_t
note_held(struct shard *s, const struct settle_row *row, bool is_held, struct byte_reader *b) {
        const struct group *g = groups_find_id(&s->state->groups, le64_get(row->group_id));
        const uint64_t offset = le64_get(row->first_offset);
        struct lease *l = g && is_held ? group_lease(g, offset) : NULL;
        const char *text;
        const size_t n = next_progress(b, &text);

        if (!l || l->delivery != le32_get(row->delivery) || l->until_ms == 0)
                return 0;
        if (n > 0 && !l->is_progress_logged) {
                mem_free(l->progress);
                l->progress = mem_asprintf("%.*s", (int) n, text);
        }
        return ((uint64_t) l->n_failures + 1) * 2 + coordinator_saw_crash(g, offset) +
               (lease_awaits_start(l) ? ATTEMPT_AWAITS_START : 0) +
               (job_has_mark(g, MARK_CANCELLED, offset) ? ATTEMPT_IS_CANCELLED : 0);
}

static void hold_on_done(struct group_ask *ask, int error, const uint8_t *results) {
        _cleanup_(group_call_freep) struct group_call *call =
                CONTAINER_OF(ask, struct group_call, ask);
        Drmq__Proto__GroupSettleResponse answer = DRMQ__PROTO__GROUP_SETTLE_RESPONSE__INIT;
        _cleanup_(mem_freep) uint64_t *attempts = new (uint64_t, call->n);
        const struct frame *f = &call->request->frame;
        const struct settle_row *rows = (const void *) f->table.data;
        struct byte_reader progress;

        if (error < 0 || !attempts) {
                group_call_fail(call, error < 0 ? error : -ENOMEM);
                return;
        }
        byte_reader_init(&progress, f->body.data, f->body.size);
        for (size_t i = 0; i < call->n; i++) {
                call->results[i].error = le32_of(results[i] == GROUP_DONE ? DRMQ_ERROR_NONE
                                                                          : DRMQ_ERROR_STALE_LEASE);
                attempts[i] = note_held(call->shard, rows + i, results[i] == GROUP_DONE, &progress);
        }
        answer.attempt = attempts;
        answer.n_attempt = call->n;
        request_answer(
                call->request, &answer, call->results, call->n * sizeof(call->results[0]), NULL, 0);
}

static bool hold_row_is_valid(const struct settle_row *row) {
        const uint32_t lease_ms = le32_get(row->delay_ms);

        return settle_row_is_valid(row) && row->kind == SETTLE_EXTEND && lease_ms > 0 &&
               lease_ms <= GROUP_LEASE_MS_MAX &&
               le64_get(row->first_offset) == le64_get(row->last_offset);
}

/* Returns the shard of the rows, or NULL if the request has been answered or deferred. */
static struct shard *hold_route(struct request *r, const struct settle_row *rows, size_t n) {
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        bool is_valid = r->frame.table.size % sizeof(*rows) == 0 && n > 0 && n <= HOLD_ROWS_MAX;
        struct shard *s = NULL;

        for (size_t i = 0; is_valid && i < n; i++)
                is_valid = hold_row_is_valid(rows + i);
        if (!is_valid) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request to hold leases is malformed");
                return NULL;
        }

        ids = new (uint64_t, n);
        if (!ids) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return NULL;
        }
        for (size_t i = 0; i < n; i++)
                ids[i] = le64_get(rows[i].partition_id);
        return group_route(r, ids, n, handle_group_hold, &s) ? s : NULL;
}

static uint32_t hold_ms(const struct shard *s, const struct settle_row *row, bool is_default) {
        const struct group *g =
                is_default ? groups_find_id(&s->state->groups, le64_get(row->group_id)) : NULL;

        return (g ? g->queue.lease_ms ?: group_rules_of(g)->lease_ms : 0)
                       ?: le32_get(row->delay_ms);
}

static struct group_settle token_of(const struct settle_row *row) {
        return (struct group_settle){ .group_id = le64_get(row->group_id),
                                      .n_resets = le32_get(row->n_resets),
                                      .first = le64_get(row->first_offset),
                                      .delivery = le32_get(row->delivery) };
}

/* These operations follow all holds, whose results hold_on_done() expects first. */
static void log_progress(const struct group_call *call, const struct settle_row *rows) {
        const struct request *r = call->request;
        struct byte_reader b;

        byte_reader_init(&b, r->frame.body.data, r->frame.body.size);
        for (size_t i = 0; i < call->n; i++) {
                const struct group_settle token = token_of(rows + i);
                const char *text;
                const size_t n = next_progress(&b, &text);

                if (n > 0)
                        job_progress_write(coordinator_write(call->coordinator), &token, text, n);
        }
}

void handle_group_hold(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__GroupHoldRequest *q = NULL;
        const struct settle_row *rows = (const void *) r->frame.table.data;
        const size_t n = r->frame.table.size / sizeof(*rows);
        struct group_call *call;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__group_hold_request__descriptor, (void **) &q))
                return;
        s = hold_route(r, rows, n);
        if (!s)
                return;
        call = mem_alloc0(sizeof(*call) + n * sizeof(call->results[0]));
        if (!call) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        call->request = r;
        call->shard = s;
        call->coordinator = s->coordinator;
        call->n = call->n_allocated = n;
        coordinator_ask(s->coordinator, &call->ask, hold_on_done);
        for (size_t i = 0; i < n; i++) {
                struct group_settle token = token_of(rows + i);

                token.delay_ms = hold_ms(s, rows + i, q->is_default);
                if (q->is_return)
                        group_write_return(coordinator_write(s->coordinator),
                                           token.group_id,
                                           token.first,
                                           q->member);
                else
                        group_write_hold(coordinator_write(s->coordinator), &token, q->member);
        }
        log_progress(call, rows);
}

/* SPDX-License-Identifier: Apache-2.0 */

/*
 * What becomes of messages, on its way to a shard's leader until that has answered. The invariants are
 * in sharer-internal.h.
 */

#include "client/sharer-internal.h"

#include <inttypes.h>

#include "base/alloc.h"

/* In one request, but for one row that has more: a node looks at no more than 2^20 leases for it. */
#define SETTLING_MESSAGES_MAX ((UINT64_C(1) << 20) - SHARER_ROWS_MAX)

/* A request takes no more rows when its failure reports exceed this size. */
#define SETTLING_HEADER_BYTES ((size_t) 32 << 10)

#define CANCELLED_MAX 16384u /* jobs */

static uint64_t row_n_messages(const struct settle_row *row) {
        return le64_get(row->last_offset) - le64_get(row->first_offset) + 1;
}

static void settling_free(struct settling *g) {
        g->seat->sharer->n_pending_rows -= g->n;
        list_remove(&g->link);
        mem_free(g->rows);
        byte_writer_done(&g->header);
        mem_free(g);
}

/* The row goes on where the one before ended, and says the same. */
static bool row_continues(const struct settle_row *before, const struct settle_row *row) {
        struct settle_row next = *row;

        next.first_offset = before->first_offset;
        next.last_offset = before->last_offset;
        return le64_get(before->last_offset) + 1 == le64_get(row->first_offset) &&
               memcmp(&next, before, sizeof(next)) == 0;
}

int seat_add_row(struct seat *t, const struct settle_row *row) {
        struct settling *g = list_last(&t->settlings, struct settling, link);
        const uint64_t n_messages = row_n_messages(row);

        if (g && (session_request_is_pending(&g->request) || g->in_doubt ||
                  g->header.size > SETTLING_HEADER_BYTES ||
                  g->n_messages + n_messages > SETTLING_MESSAGES_MAX))
                g = NULL;
        /* The leader fits each snooze to the age of its job. */
        if (g && row->kind != SETTLE_SNOOZE && row_continues(&g->rows[g->n - 1], row)) {
                g->rows[g->n - 1].last_offset = row->last_offset;
                g->n_messages += n_messages;
                return 0;
        }
        if (g && g->n < SHARER_ROWS_MAX) {
                if (!grow(g->rows, g->n_allocated, g->n + 1))
                        return -ENOMEM;
        } else {
                g = new0(struct settling, 1);
                if (!g)
                        return -ENOMEM;
                if (!grow(g->rows, g->n_allocated, (size_t) 1)) {
                        mem_free(g);
                        return -ENOMEM;
                }
                g->seat = t;
                byte_writer_init(&g->header, 0);
                list_append(&t->settlings, &g->link);
        }
        g->rows[g->n++] = *row;
        g->n_messages += n_messages;
        t->sharer->n_pending_rows++;
        return 0;
}

int share_settle(
        struct share *sh, uint64_t first, uint64_t last, uint32_t delivery, enum settle_kind kind) {
        struct settle_row row = {
                .partition_id = le64_of(sh->id),
                .group_id = le64_of(sh->group_id),
                .first_offset = le64_of(first),
                .last_offset = le64_of(last),
                .n_resets = le32_of(sh->n_resets),
                .delivery = le32_of(delivery),
                .kind = (uint8_t) kind,
        };
        int r;

        r = seat_add_row(sh->seat, &row);
        if (kind == SETTLE_EXTEND)
                return r;
        if (r < 0) /* it is not extended any more, so it comes again */
                holdings_lose(&sh->holdings, first, last, delivery);
        else
                (void) holdings_settle(
                        &sh->holdings, first, last, delivery); /* else extended too */
        return r;
}

static void add_to_header(struct sharer *s,
                          const struct sharer_run *run,
                          const Drmq__Proto__GroupSettleRequest *m) {
        struct share *sh = share_find(s, run->partition_id);
        struct settling *g = sh ? list_last(&sh->seat->settlings, struct settling, link) : NULL;

        if (!g || session_request_is_pending(&g->request) || sh->group_id != run->group_id ||
            sh->n_resets != run->n_resets)
                return; /* the lease was stale, so no row was added */

        /* Concatenating packed messages merges their repeated fields. */
        if (message_pack(m, &g->header) < 0)
                byte_writer_done(&g->header);
}

void sharer_report_failure(struct sharer *s,
                           const struct sharer_run *run,
                           const Drmq__Proto__GroupFailure *report) {
        Drmq__Proto__GroupSettleRequest m = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;

        m.failure = (Drmq__Proto__GroupFailure **) &report;
        m.n_failure = 1;
        add_to_header(s, run, &m);
}

void sharer_run_write_report(struct byte_writer *w,
                             const struct sharer_run *run,
                             struct run_report report,
                             struct run_report *last) {
        report.partition_id = run->partition_id;
        report.group_id = run->group_id;
        report.offset = run->first_offset;
        report.delivery = run->delivery;
        run_report_write(w, &report, last);
}

void sharer_report_run(struct sharer *s,
                       const struct sharer_run *run,
                       const struct run_report *report) {
        Drmq__Proto__GroupSettleRequest m = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;
        _cleanup_(byte_writer_done) struct byte_writer w = {};

        sharer_run_write_report(&w, run, *report, &(struct run_report){});
        m.runs = &(ProtobufCBinaryData){ w.size, w.data };
        m.n_runs = !w.failed;
        add_to_header(s, run, &m);
}

/* ---- Answers ---- */

static bool code_is_success(uint32_t code) {
        return code == DRMQ_ERROR_NONE || code == DRMQ_ERROR_DUPLICATE;
}

/* A row has its answer, for good. */
static void settling_end_row(struct settling *g, const struct settle_row *row, uint32_t code) {
        struct sharer *s = g->seat->sharer;
        uint64_t first = le64_get(row->first_offset), last = le64_get(row->last_offset);
        struct share *sh = share_find(s, le64_get(row->partition_id));
        uint32_t delivery = le32_get(row->delivery);
        bool is_done = code_is_success(code);

        /* What was given back before its answer was lost is with others since. */
        if (code == DRMQ_ERROR_STALE_LEASE && g->in_doubt && row->kind != SETTLE_ACK)
                is_done = true;
        if (sh &&
            (sh->group_id != le64_get(row->group_id) || sh->n_resets != le32_get(row->n_resets)))
                sh = NULL; /* all that it had then has been forgotten */

        if (row->kind == SETTLE_EXTEND) {
                if (!is_done && sh) {
                        holdings_lose(&sh->holdings, first, last, delivery);
                        sh->n_losses++;
                }
                return;
        }
        if (sh)
                holdings_answer(&sh->holdings, first, last, delivery);
        if (code == DRMQ_ERROR_UNKNOWN_PARTITION)
                return; /* its topic was deleted: nobody has it */
        if (!is_done)
                s->sums.n_stale += row_n_messages(row);
        else if (row->kind == SETTLE_ACK)
                s->sums.n_acked += row_n_messages(row);
        else
                s->sums.n_given_back += row_n_messages(row);
}

/* It is still to be said: behind those that are under way (I3). */
static void settling_return(struct settling *g) {
        struct seat *t = g->seat;

        list_remove(&g->link);
        LIST_FOREACH(&t->settlings, other, struct settling, link)
                if (!session_request_is_pending(&other->request)) {
                        list_append(&other->link, &g->link);
                        return;
                }
        list_append(&t->settlings, &g->link);
}

/* Return: the worst of the errors that pass; DRMQ_ERROR_NONE: it has ended, and is gone. */
static uint32_t settling_take_results(struct settling *g, const struct settle_result *results) {
        uint32_t worst = DRMQ_ERROR_NONE;
        size_t n = 0;

        for (size_t i = 0; i < g->n; i++) {
                uint32_t code = le32_get(results[i].error);

                if (!drmq_error_is_retriable(code) && !roster_error_is_leadership(code)) {
                        settling_end_row(g, &g->rows[i], code);
                        continue;
                }
                if (!roster_error_is_leadership(worst))
                        worst = code;
                g->rows[n++] = g->rows[i];
        }
        g->seat->sharer->n_pending_rows -= g->n - n;
        g->n = n;
        if (n == 0)
                settling_free(g);
        return worst;
}

/* Refused as a whole, and would be again. That a topic was deleted is told by its claim. */
static void settling_fail(struct settling *g, uint32_t code, int error, const char *text) {
        const bool is_gone = code == DRMQ_ERROR_UNKNOWN_PARTITION;
        struct sharer *s = g->seat->sharer;

        for (size_t i = 0; i < g->n; i++)
                settling_end_row(g, &g->rows[i], is_gone ? code : DRMQ_ERROR_INTERNAL);
        if (!is_gone)
                sharer_fail(s,
                            error,
                            "group \"%s\": the node rejected an acknowledgement: %s",
                            s->group,
                            text);
        settling_free(g);
}

static void note_cancelled(struct sharer *s, const Drmq__Proto__GroupSettleResponse *m) {
        const size_t n = 2 * MIN(m->n_cancelled / 2, CANCELLED_MAX - s->n_cancelled / 2);

        if (n == 0 || !grow(s->cancelled, s->n_cancelled_allocated, s->n_cancelled + n))
                return; /* the next extension reports them again */
        memcpy(s->cancelled + s->n_cancelled, m->cancelled, n * sizeof(*s->cancelled));
        s->n_cancelled += n;
}

bool sharer_is_cancelled(const struct sharer *s, uint64_t partition_id, uint64_t offset) {
        for (size_t i = 0; i < s->n_cancelled; i += 2)
                if (s->cancelled[i] == partition_id && s->cancelled[i + 1] == offset)
                        return true;
        return false;
}

static void
on_settled(struct session_request *q, int r, const struct frame *answer, void *userdata) {
        _cleanup_(message_freep) void *m = NULL;
        struct settling *g = userdata;
        struct seat *t = g->seat;
        char text[CALL_TEXT_MAX];
        uint32_t code = 0;

        (void) q;
        t->n_sent--;
        if (r < 0) {
                g->in_doubt = true;
                seat_lose(t, /* is_broken= */ true);
                return;
        }

        r = answer_unpack(answer, FRAME_GROUP_SETTLE, (ProtobufCMessage **) &m, &code, text);
        if (r >= 0 && code == DRMQ_ERROR_NONE &&
            answer->table.size != g->n * sizeof(struct settle_result))
                r = -EPROTO;
        if (r < 0 && r != -ENOMEM) {
                settling_fail(g, DRMQ_ERROR_INTERNAL, r, "invalid response from the node");
                if (t->is_leaving)
                        seat_leave(t);
                return;
        }
        if (r == -ENOMEM)
                code = DRMQ_ERROR_TIMED_OUT; /* it was answered, but we could not read it */
        if (code != DRMQ_ERROR_NONE && !drmq_error_is_retriable(code) &&
            !roster_error_is_leadership(code)) {
                settling_fail(g, code, drmq_error_to_errno(code), text);
                if (t->is_leaving)
                        seat_leave(t);
                return;
        }

        if (code == DRMQ_ERROR_NONE) {
                roster_warn(t->sharer->roster, ((Drmq__Proto__GroupSettleResponse *) m)->warning);
                note_cancelled(t->sharer, m);
                code = settling_take_results(g, (const void *) answer->table.data);
                if (code == DRMQ_ERROR_NONE) {
                        seat_move_shares(t);
                        seat_push(t, /* is_all= */ false);
                        if (t->is_leaving)
                                seat_leave(t);
                        return;
                }
        }
        /* What a shard's log may still come to hold is judged by its token when it is said again. */
        g->in_doubt = true;
        settling_return(g);
        if (code == DRMQ_ERROR_DISK_FULL)
                roster_on_retry(t->sharer->roster, &(Drmq__Proto__Error){ .code = code });
        if (roster_error_is_leadership(code)) {
                answer_on_refused(answer, t->sharer->roster, t->shard, t->session);
                seat_lose(t, /* is_broken= */ false);
        } else
                seat_retry_later(t);
}

/* ---- Requests ---- */

static struct settling *seat_next_settling(struct seat *t) {
        LIST_FOREACH(&t->settlings, g, struct settling, link)
                if (!session_request_is_pending(&g->request))
                        return g;
        return NULL;
}

void seat_push(struct seat *t, bool is_all) {
        struct settling *g;

        if (!t->is_joined || (!is_all && heap_node_is_linked(&t->retry_timer.node)))
                return;

        while ((is_all || t->n_sent < SHARER_SETTLES_MAX) && (g = seat_next_settling(t))) {
                int r;

                g->request.on_done = on_settled;
                g->request.userdata = g;
                g->sent_usec = io_now(t->sharer->io);
                r = session_send(t->session,
                                 &g->request,
                                 FRAME_GROUP_SETTLE,
                                 /* flags= */ 0,
                                 g->header.data,
                                 g->header.size,
                                 g->rows,
                                 g->n * sizeof(g->rows[0]),
                                 /* body= */ NULL,
                                 0);
                if (r < 0) { /* no memory, or no connection, which is about to be told */
                        seat_retry_later(t);
                        return;
                }
                t->n_sent++;
                t->asked_usec = g->sent_usec;
        }
        seat_watch_silence(t);
}

void seat_return_settlings(struct seat *t) {
        LIST_FOREACH(&t->settlings, g, struct settling, link)
                if (session_request_is_pending(&g->request)) {
                        session_cancel(&g->request);
                        g->in_doubt = true;
                        t->n_sent--;
                }
        assert(t->n_sent == 0); /* I3 */
}

/* Returns a request without rows that has the failure reports of @g, and room for @n rows. */
static struct settling *settling_fork(const struct settling *g, size_t n, struct seat *t) {
        struct settling *fork = new0(struct settling, 1);

        if (!fork)
                return NULL;
        fork->seat = t;
        fork->in_doubt = g->in_doubt;
        list_append(&t->settlings, &fork->link);
        if (g->header.size > 0)
                byte_writer_bytes(&fork->header, g->header.data, g->header.size);
        if (!fork->header.failed && grow(fork->rows, fork->n_allocated, n))
                return fork;
        settling_free(fork);
        return NULL;
}

int seat_pass_rows(struct seat *t, uint64_t partition_id, struct seat *next) {
        assert(t->n_sent == 0);

        LIST_FOREACH(&t->settlings, g, struct settling, link) {
                struct settling *fork;
                size_t n = 0, n_left = 0;

                for (size_t i = 0; i < g->n; i++)
                        n += le64_get(g->rows[i].partition_id) == partition_id;
                if (n == 0)
                        continue;
                fork = settling_fork(g, n, next);
                if (!fork)
                        return -ENOMEM;
                for (size_t i = 0; i < g->n; i++)
                        if (le64_get(g->rows[i].partition_id) == partition_id) {
                                fork->rows[fork->n++] = g->rows[i];
                                fork->n_messages += row_n_messages(g->rows + i);
                        } else
                                g->rows[n_left++] = g->rows[i];
                g->n = n_left;
                if (g->n == 0)
                        settling_free(g);
        }
        return 0;
}

void seat_drop_settlings(struct seat *t) {
        seat_return_settlings(t);
        LIST_FOREACH(&t->settlings, g, struct settling, link)
                settling_free(g);
}

void sharer_extend(struct sharer *s) {
        s->n_cancelled = 0;
        MAP_FOREACH(&s->shares, n) {
                struct share *sh = CONTAINER_OF(n, struct share, by_id);
                uint64_t first, last = 0;
                uint32_t delivery;

                /* Who joins over another connection has all his leases extended by that: so nothing is
                 * kept for later. Without memory: with the next tick. */
                for (uint64_t at = 0;
                     sh->is_joined && sh->seat->is_joined &&
                     holdings_next_kept(&sh->holdings, at, &first, &last, &delivery);
                     at = last + 1)
                        if (share_settle(sh, first, last, delivery, SETTLE_EXTEND) < 0)
                                return;
        }
        LIST_FOREACH(&s->seats, t, struct seat, link)
                seat_push(t, /* is_all= */ false);
}

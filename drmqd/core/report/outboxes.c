/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/outboxes.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/produce-keys.h"
#include "state/cluster/outbox-reports.h"

#define OUTBOXES_PER_USER 32u
/* The libraries call an older row late, too. */
#define LATE_MS 60000u
/* An outbox is silent after this many periods without a report. */
#define SILENT_PERIODS 3u
/* After this silence, an empty outbox is forgotten, and one with rows causes only notices. */
#define STALE_USEC (60 * USEC_PER_MINUTE)
#define FORGET_USEC (STALE_USEC * 24 * 7)
/* In each such period, a slot is logged at least once if it has reports, and at most LOGS_MAX times. */
#define LOG_PERIOD_USEC (5 * USEC_PER_MINUTE)
#define LOGS_MAX 64u

struct outbox {
        struct outbox_record record;
        uint64_t term; /* in which it was received; 0: never */
        usec_t received_usec, log_period_end_usec;
        unsigned n_logs;
};

/* The newest report in a slot. */
struct view {
        const struct outbox_record *record;
        usec_t silence_usec;
};

static bool has_rows(const struct outbox_record *x) {
        return x->n_rows[ROWS_WAITING] + x->n_rows[ROWS_HELD] > 0;
}

static bool is_stuck(const struct outbox_record *x) {
        return has_rows(x) && (x->n_rows[ROWS_HELD] > 0 || x->age_ms[ROWS_WAITING] >= LATE_MS);
}

static bool is_silent(struct view v) {
        return v.silence_usec >= SILENT_PERIODS * v.record->period_ms * USEC_PER_MSEC;
}

/* I1, I5. Returns false if the slot is free, or this node is not the leader. */
static bool view_slot(const struct broker *b, size_t slot, struct view *ret) {
        const struct shard *s = b->n_shards > 0 ? broker_metadata(b) : NULL;
        const struct outbox *x = b->outboxes ? b->outboxes + slot : NULL;
        const struct access_user *u;

        if (!s || (!x && !s->state->outboxes) || !shard_is_writable(s))
                return false;
        if (x && x->term != 0 && x->term == raft_term(s->raft))
                *ret = (struct view){ &x->record, usec_sub(io_now(b->io), x->received_usec) };
        else if (s->state->outboxes && s->state->outboxes[slot].database[0]) {
                const uint64_t now_ms = (uint64_t) io_wall_ms(b->io);

                ret->record = s->state->outboxes + slot;
                ret->silence_usec = (now_ms - MIN(now_ms, ret->record->time_ms)) * USEC_PER_MSEC;
        } else
                return false;
        u = access_find_user(&s->state->access, ret->record->user);
        if (ret->record->user_id != 0 && (!u || u->id != ret->record->user_id))
                return false;
        return ret->silence_usec < (has_rows(ret->record) ? FORGET_USEC : STALE_USEC);
}

/* Start with *@slot at 0. */
static bool view_next(const struct broker *b, size_t *slot, struct view *ret) {
        while (*slot < OUTBOXES_MAX)
                if (view_slot(b, (*slot)++, ret))
                        return true;
        return false;
}

/* Returns the place for a report, or NULL. */
static struct outbox *
find_place(struct broker *b, const Drmq__Proto__OutboxReportRequest *q, const char *user) {
        struct outbox *unused = NULL, *silent = NULL, *oldest_own = NULL, *unmigrated = NULL;
        usec_t longest_usec = 0;
        size_t n_own = 0;

        for (size_t slot = 0; slot < OUTBOXES_MAX; slot++) {
                struct outbox *x = b->outboxes + slot;
                struct view v;
                bool is_own;

                if (!view_slot(b, slot, &v)) {
                        unused = unused ?: x;
                        continue;
                }
                is_own = streq(v.record->user, user);
                if (streq(v.record->database, q->database) && streq(v.record->secret, q->secret) &&
                    (q->secret[0] || is_own)) /* I2 */
                        return x;
                if (is_own && !v.record->secret[0] && streq(v.record->database, q->database))
                        unmigrated = x;
                if (is_silent(v))
                        silent = x;
                n_own += is_own;
                if (is_own && v.silence_usec >= longest_usec) {
                        oldest_own = x;
                        longest_usec = v.silence_usec;
                }
        }
        if (unmigrated) /* the migration has given it a secret */
                return unmigrated;
        return n_own >= OUTBOXES_PER_USER ? oldest_own : unused ?: silent; /* I3 */
}

static bool means_the_same(const struct outbox_record *x, const struct outbox_record *y) {
        return streq(x->database, y->database) && streq(x->secret, y->secret) &&
               streq(x->user, y->user) && x->user_id == y->user_id &&
               x->may_degrade == y->may_degrade && has_rows(x) == has_rows(y) &&
               is_stuck(x) == is_stuck(y);
}

/* I1. After a failure, the next report still differs from the logged one. */
static void log_report(struct broker *b, struct outbox *x) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        const size_t slot = (size_t) (x - b->outboxes);
        struct shard *s = broker_metadata(b);

        if (x->received_usec >= x->log_period_end_usec) {
                x->log_period_end_usec = x->received_usec + LOG_PERIOD_USEC;
                x->n_logs = 0;
        } else if (x->n_logs >= LOGS_MAX ||
                   (s->state->outboxes && means_the_same(&x->record, s->state->outboxes + slot)))
                return;
        x->n_logs++;
        outbox_record_write(&w, slot, &x->record);
        p = proposal_new(ENTRY_ADMIN, 0);
        if (p && proposal_take_body(p, &w) >= 0)
                shard_propose(s,
                              TAKE_PTR(p),
                              shard_append_time_ms(s),
                              /* w= */ NULL,
                              /* on_done= */ NULL);
}

static struct outbox_record record_of(struct conn *c, const Drmq__Proto__OutboxReportRequest *q) {
        const struct grants g = conn_grants(c);
        struct outbox_record x = {
                .user_id = g.user ? g.user->id : 0,
                .may_degrade = g.role != ROLE_USER || (g.role_rights & RIGHT_WRITE), /* I4 */
                .time_ms = (uint64_t) io_wall_ms(c->broker->io),
                .period_ms = MIN(q->period_ms ?: OUTBOX_PERIOD_MS_MAX, OUTBOX_PERIOD_MS_MAX),
                .n_rows = { MIN(q->waiting, OUTBOX_FIGURE_MAX), MIN(q->held, OUTBOX_FIGURE_MAX) },
                .age_ms = { MIN(q->waiting_age_ms, OUTBOX_FIGURE_MAX),
                            MIN(q->held_age_ms, OUTBOX_FIGURE_MAX) },
        };

        (void) snprintf(x.database, sizeof(x.database), "%s", q->database);
        (void) snprintf(x.secret, sizeof(x.secret), "%s", q->secret);
        (void) snprintf(x.user, sizeof(x.user), "%s", c->principal.name);
        return x;
}

static bool is_plain(const char *text) {
        const size_t n =
                strspn(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-");

        return n <= OUTBOX_TEXT_MAX && !text[n];
}

/* Returns false if the request has ended, or is deferred. */
static bool store(struct request *r, const Drmq__Proto__OutboxReportRequest *q) {
        struct broker *b = r->broker;
        enum drmq_error error;
        struct outbox *x;

        if (!is_plain(q->database) || !is_plain(q->secret)) {
                request_fail(
                        r,
                        DRMQ_ERROR_INVALID_NAME,
                        "The database and the secret of an outbox can have up to %u letters, digits and ._-",
                        OUTBOX_TEXT_MAX);
                return false;
        }
        if (request_await_lead(r, handle_outbox_report))
                return false;
        error = broker_refusal(b, broker_metadata(b));
        if (error == DRMQ_ERROR_NONE && !b->outboxes)
                b->outboxes = new0(struct outbox, OUTBOXES_MAX);
        if (error != DRMQ_ERROR_NONE || !b->outboxes) {
                error = error ?: DRMQ_ERROR_NO_MEMORY;
                request_fail_of(r,
                                SHARD_METADATA,
                                error,
                                "Cannot take the report of an outbox: %s",
                                drmq_error_text(error));
                return false;
        }
        x = find_place(b, q, r->conn->principal.name);
        if (!x) {
                request_fail(r,
                             DRMQ_ERROR_TOO_MANY,
                             "The cluster already monitors %u outboxes",
                             OUTBOXES_MAX);
                return false;
        }
        x->record = record_of(r->conn, q);
        x->term = raft_term(broker_metadata(b)->raft);
        x->received_usec = io_now(b->io);
        log_report(b, x);
        return true;
}

void handle_outbox_report(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__OutboxReportRequest *q = NULL;
        Drmq__Proto__OutboxReportResponse response = DRMQ__PROTO__OUTBOX_REPORT_RESPONSE__INIT;

        if (!request_unpack(r, &drmq__proto__outbox_report_request__descriptor, (void **) &q))
                return;
        if (!r->conn) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "Only a client can report an outbox");
                return;
        }
        if (q->database[0] && !store(r, q))
                return;
        response.sender = (char *) produce_keys_user(&r->conn->principal);
        request_answer(r, &response, NULL, 0, NULL, 0);
}

void outboxes_find_problems(const struct broker *b, struct problem_list *l) {
        uint64_t n_waiting = 0, n_held = 0, age_ms = 0, n_silent = 0;
        struct problem p = { .type = problem_types[PROBLEM_OUTBOX_STUCK],
                             .shard = PROBLEM_NO_SHARD };
        bool degrades = false;
        struct view v;

        for (size_t slot = 0; view_next(b, &slot, &v);) {
                const struct outbox_record *x = v.record;

                n_silent += is_silent(v);
                if (!is_stuck(x))
                        continue;
                degrades |= x->may_degrade && v.silence_usec < STALE_USEC;
                n_waiting += x->n_rows[ROWS_WAITING];
                n_held += x->n_rows[ROWS_HELD];
                age_ms = MAX(age_ms, MAX(x->age_ms[ROWS_WAITING], x->age_ms[ROWS_HELD]));
        }
        if (n_waiting + n_held > 0) {
                if (!degrades)
                        p.type.severity = SEVERITY_NOTICE;
                (void) snprintf(p.text,
                                sizeof(p.text),
                                "outboxes have %" PRIu64 " waiting and %" PRIu64
                                " held rows, of which the oldest is %" PRIu64 " s old",
                                n_waiting,
                                n_held,
                                age_ms / 1000);
                problem_list_insert(l, &p);
        }
        if (n_silent > 0)
                problem_add(l,
                            PROBLEM_OUTBOX_SILENT,
                            0,
                            PROBLEM_NO_SHARD,
                            "no forwarder reports on %" PRIu64 " outbox%s",
                            n_silent,
                            n_silent == 1 ? "" : "es");
}

/* Databases on different servers may have the same name, so the label "id" tells them apart. The label "user" must
 * come first, because conn/filter.c then hides the sample from other users. */
static void sample(struct exposition *e,
                   const struct outbox_record *x,
                   const char *state,
                   uint64_t n,
                   bool is_usec) {
        const char *owner = x->secret[0] ? x->secret : x->user;
        char id[9];
        const struct label labels[] = {
                { "user", x->user }, { "database", x->database }, { "id", id }, { "state", state }
        };

        (void) snprintf(id, sizeof(id), "%08" PRIx32, crc32c(0, owner, strlen(owner)));
        (is_usec ? exposition_seconds : exposition_number)(e, labels, state ? 4 : 3, n);
}

void report_outboxes(struct exposition *e, const struct broker *b) {
        static const char *const states[_ROWS_MAX] = { "waiting", "held" };
        struct view v;

        exposition_family(e, "drmq_outbox_rows", "gauge", "Rows of an outbox at its last report.");
        for (size_t slot = 0; view_next(b, &slot, &v);)
                for (size_t i = 0; i < _ROWS_MAX; i++)
                        sample(e, v.record, states[i], v.record->n_rows[i], /* is_usec= */ false);

        exposition_family(e,
                          "drmq_outbox_oldest_row_seconds",
                          "gauge",
                          "Age of the oldest row of an outbox at its last report.");
        for (size_t slot = 0; view_next(b, &slot, &v);)
                for (size_t i = 0; i < _ROWS_MAX; i++)
                        sample(e,
                               v.record,
                               states[i],
                               v.record->age_ms[i] * USEC_PER_MSEC,
                               /* is_usec= */ true);

        exposition_family(e,
                          "drmq_outbox_report_age_seconds",
                          "gauge",
                          "Time since a forwarder last reported on an outbox.");
        for (size_t slot = 0; view_next(b, &slot, &v);)
                sample(e, v.record, /* state= */ NULL, v.silence_usec, /* is_usec= */ true);
}

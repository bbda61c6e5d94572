/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/outboxes.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/produce-keys.h"

#define OUTBOXES_MAX 256u
#define OUTBOXES_PER_USER 32u
#define OUTBOX_TEXT_MAX 64u
/* The libraries call an older row late, too. */
#define LATE_MS 60000u
#define PERIOD_MS_MAX UINT64_C(60000)
/* An outbox is silent after this many periods without a report. */
#define SILENT_PERIODS 3u
#define FORGET_USEC (60 * USEC_PER_MINUTE)
/* So that no sum overflows. */
#define FIGURE_MAX (UINT64_C(1) << 48)

enum { ROWS_WAITING, ROWS_HELD, _ROWS_MAX };

struct outbox {
        uint64_t term; /* in which it was received; 0: never */
        usec_t received_usec, period_usec;
        char database[OUTBOX_TEXT_MAX + 1], secret[OUTBOX_TEXT_MAX + 1], user[USER_NAME_MAX + 1];
        uint64_t n_rows[_ROWS_MAX], age_ms[_ROWS_MAX];
};

static usec_t silence_of(const struct broker *b, const struct outbox *x) {
        return usec_sub(io_now(b->io), x->received_usec);
}

static bool is_silent(const struct broker *b, const struct outbox *x) {
        return silence_of(b, x) >= SILENT_PERIODS * x->period_usec;
}

/* I1 */
static bool is_current(const struct broker *b, const struct outbox *x) {
        return x->term != 0 && shard_is_writable(broker_metadata(b)) &&
               x->term == raft_term(broker_metadata(b)->raft) && silence_of(b, x) < FORGET_USEC;
}

/* Start with NULL. */
static const struct outbox *outbox_next(const struct broker *b, const struct outbox *x) {
        if (!b->outboxes || b->n_shards == 0)
                return NULL;
        for (x = x ? x + 1 : b->outboxes; x < b->outboxes + OUTBOXES_MAX; x++)
                if (is_current(b, x))
                        return x;
        return NULL;
}

/* Returns the place for a report, or NULL. */
static struct outbox *
find_place(struct broker *b, const Drmq__Proto__OutboxReportRequest *q, const char *user) {
        struct outbox *unused = NULL, *silent = NULL, *oldest_own = NULL, *unmigrated = NULL;
        size_t n_own = 0;

        for (struct outbox *x = b->outboxes; x < b->outboxes + OUTBOXES_MAX; x++) {
                const bool is_own = streq(x->user, user);

                if (!is_current(b, x)) {
                        unused = unused ?: x;
                        continue;
                }
                if (streq(x->database, q->database) && streq(x->secret, q->secret) &&
                    (q->secret[0] || is_own)) /* I2 */
                        return x;
                if (is_own && !x->secret[0] && streq(x->database, q->database))
                        unmigrated = x;
                if (is_silent(b, x))
                        silent = x;
                n_own += is_own;
                if (is_own && (!oldest_own || x->received_usec < oldest_own->received_usec))
                        oldest_own = x;
        }
        if (unmigrated) /* the migration has given it a secret */
                return unmigrated;
        return n_own >= OUTBOXES_PER_USER ? oldest_own : unused ?: silent; /* I3 */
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
        *x = (struct outbox){
                .term = raft_term(broker_metadata(b)->raft),
                .received_usec = io_now(b->io),
                .period_usec = MIN(q->period_ms ?: PERIOD_MS_MAX, PERIOD_MS_MAX) * USEC_PER_MSEC,
                .n_rows = { MIN(q->waiting, FIGURE_MAX), MIN(q->held, FIGURE_MAX) },
                .age_ms = { MIN(q->waiting_age_ms, FIGURE_MAX), MIN(q->held_age_ms, FIGURE_MAX) },
        };
        (void) snprintf(x->database, sizeof(x->database), "%s", q->database);
        (void) snprintf(x->secret, sizeof(x->secret), "%s", q->secret);
        (void) snprintf(x->user, sizeof(x->user), "%s", r->conn->principal.name);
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

        for (const struct outbox *x = NULL; (x = outbox_next(b, x));) {
                n_silent += is_silent(b, x);
                if (x->n_rows[ROWS_HELD] == 0 && x->age_ms[ROWS_WAITING] < LATE_MS)
                        continue;
                n_waiting += x->n_rows[ROWS_WAITING];
                n_held += x->n_rows[ROWS_HELD];
                age_ms = MAX(age_ms, MAX(x->age_ms[ROWS_WAITING], x->age_ms[ROWS_HELD]));
        }
        if (n_waiting + n_held > 0)
                problem_add(l,
                            PROBLEM_OUTBOX_STUCK,
                            0,
                            PROBLEM_NO_SHARD,
                            "outboxes have %" PRIu64 " waiting and %" PRIu64
                            " held rows, of which the oldest is %" PRIu64 " s old",
                            n_waiting,
                            n_held,
                            age_ms / 1000);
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
static void
sample(struct exposition *e, const struct outbox *x, const char *state, uint64_t n, bool is_usec) {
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
        const struct outbox *x = NULL;

        exposition_family(e, "drmq_outbox_rows", "gauge", "Rows of an outbox at its last report.");
        while ((x = outbox_next(b, x)))
                for (size_t i = 0; i < _ROWS_MAX; i++)
                        sample(e, x, states[i], x->n_rows[i], /* is_usec= */ false);

        exposition_family(e,
                          "drmq_outbox_oldest_row_seconds",
                          "gauge",
                          "Age of the oldest row of an outbox at its last report.");
        while ((x = outbox_next(b, x)))
                for (size_t i = 0; i < _ROWS_MAX; i++)
                        sample(e, x, states[i], x->age_ms[i] * USEC_PER_MSEC, /* is_usec= */ true);

        exposition_family(e,
                          "drmq_outbox_report_age_seconds",
                          "gauge",
                          "Time since a forwarder last reported on an outbox.");
        while ((x = outbox_next(b, x)))
                sample(e, x, /* state= */ NULL, silence_of(b, x), /* is_usec= */ true);
}

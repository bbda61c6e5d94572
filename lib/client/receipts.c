/* SPDX-License-Identifier: Apache-2.0 */
#include "client/receipts.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/text/job-step.h"

/* The request to one shard. */
#define LEASE_MS_DEFAULT 30000u

struct part {
        struct list link;
        struct receipts *receipts;
        struct call call;
        size_t first, n; /* in receipts.rows and receipts.numbers */
        struct slice body;
};

struct receipts {
        struct list parts;
        enum settle_kind kind;
        struct settle_row *rows; /* grouped by shard */
        size_t *numbers;         /* for each row, the index of its receipt */
        int *results;            /* by receipt */
        uint64_t *attempts;      /* by receipt, as in GroupSettleResponse */
        size_t n_rows;
        size_t n_pending;
        void (*on_done)(void *userdata);
        void *userdata;
        int error;
        char text[CALL_TEXT_MAX];
        char *warning;
};

static int result_of_code(enum settle_kind kind, uint32_t code) {
        switch (code) {
        case DRMQ_ERROR_DUPLICATE: /* the message is finished, which only an acknowledgement asks for */
                return kind == SETTLE_ACK || kind == SETTLE_DELETE ? 0 : -ESTALE;
        case DRMQ_ERROR_UNKNOWN_GROUP:
        case DRMQ_ERROR_UNKNOWN_PARTITION:
                return -ESTALE;
        default:
                return drmq_error_to_errno(code);
        }
}

static void on_part_done(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        const struct settle_result *results = (const void *) c->table.data;
        const Drmq__Proto__GroupSettleResponse *m = (const void *) answer;
        struct part *p = userdata;
        struct receipts *t = p->receipts;

        if (r >= 0 && c->table.size != p->n * sizeof(*results)) {
                r = -EPROTO;
                text = "invalid response from the node";
        } else if (c->code == DRMQ_ERROR_UNKNOWN_PARTITION)
                r = -ESTALE;

        for (size_t i = 0; i < p->n; i++)
                t->results[t->numbers[p->first + i]] =
                        r < 0 ? r : result_of_code(t->kind, le32_get(results[i].error));
        for (size_t i = 0; r >= 0 && i < MIN(p->n, m->n_attempt); i++)
                t->attempts[t->numbers[p->first + i]] = m->attempt[i];
        if (r >= 0 && m->warning[0] && !t->warning)
                t->warning = mem_strdup(m->warning);
        if (r < 0 && r != -ESTALE && t->error == 0) {
                t->error = r;
                (void) snprintf(t->text, sizeof(t->text), "%s", text);
        }
        if (--t->n_pending == 0 && t->on_done)
                t->on_done(t->userdata);
}

static void write_text(struct byte_writer *w, const char *text) {
        byte_writer_blob(w, text ?: "", text ? strlen(text) : 0);
}

/* Gives @q a failure for each of the part's receipts that has a reason. Returns the memory of all of them, or nullptr. */
static void *add_failures(Drmq__Proto__GroupSettleRequest *q,
                          const struct part *p,
                          const struct receipts_config *config) {
        Drmq__Proto__GroupFailure *failures =
                mem_alloc(p->n * (sizeof(*failures) + sizeof(void *)));

        if (!failures)
                return nullptr;
        q->failure = (Drmq__Proto__GroupFailure **) (failures + p->n);
        for (size_t i = 0; i < p->n; i++) {
                const size_t number = p->receipts->numbers[p->first + i];
                const struct sharer_run *run = &config->receipts[number].run;
                const struct receipt_reason *reason = config->reasons + number;
                Drmq__Proto__GroupFailure *f = failures + i;

                if (reason->n == 0)
                        continue;
                drmq__proto__group_failure__init(f);
                f->group_id = run->group_id;
                f->n_resets = run->n_resets;
                f->offset = run->first_offset;
                f->delivery = run->delivery;
                f->is_rejected = config->kind == SETTLE_REJECT;
                f->is_reason = true;
                f->text = (ProtobufCBinaryData){ reason->n, (uint8_t *) reason->text };
                q->failure[q->n_failure++] = f;
        }
        return failures;
}

/* Sends all receipts of @shard. */
static int part_start(struct receipts *t,
                      struct roster *c,
                      const struct receipts_config *config,
                      uint64_t shard) {
        Drmq__Proto__GroupSettleRequest settle = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;
        Drmq__Proto__GroupHoldRequest hold = DRMQ__PROTO__GROUP_HOLD_REQUEST__INIT;
        Drmq__Proto__StepRequest step = DRMQ__PROTO__STEP_REQUEST__INIT;
        _cleanup_(byte_writer_done) struct byte_writer results = {}, runs = {};
        _cleanup_(mem_freep) void *failures = nullptr;
        struct run_report last = {};
        ProtobufCBinaryData reports;
        const bool is_hold = config->kind == SETTLE_EXTEND && !config->is_start;
        struct part *p = new0(struct part, 1);

        if (!p)
                return -ENOMEM;
        hold.is_default = is_hold && config->time_ms == 0;
        p->receipts = t;
        p->first = t->n_rows;
        call_init(&p->call, on_part_done, p);
        list_append(&t->parts, &p->link);

        for (size_t i = 0; i < config->n; i++) {
                const struct sharer_run *run = &config->receipts[i].run;

                if (config->receipts[i].shard != shard)
                        continue;
                if (config->results) {
                        byte_writer_uleb(&results, config->results[i].keep_ms);
                        byte_writer_blob(
                                &results, config->results[i].value, config->results[i].size);
                }
                if (config->steps || config->progress)
                        write_text(&results, (config->steps ?: config->progress)[i]);
                if (config->runs)
                        sharer_run_write_report(&runs, run, config->runs[i], &last);
                t->results[i] = -EINPROGRESS;
                t->numbers[t->n_rows] = i;
                t->rows[t->n_rows++] = (struct settle_row){
                        .partition_id = le64_of(run->partition_id),
                        .group_id = le64_of(run->group_id),
                        .first_offset = le64_of(run->first_offset),
                        .last_offset = le64_of(run->first_offset),
                        .n_resets = le32_of(run->n_resets),
                        .delivery = le32_of(run->delivery),
                        .delay_ms = le32_of(hold.is_default ? LEASE_MS_DEFAULT : config->time_ms),
                        .kind = (uint8_t) config->kind,
                };
        }
        if (results.failed)
                return -ENOMEM;
        if (results.size > 0) {
                struct buf *b = buf_new(results.size);

                if (!b)
                        return -ENOMEM;
                p->call.sent_body = p->body =
                        slice_of(b, memcpy(b->data, results.data, results.size), results.size);
                buf_unref(b);
        }
        p->n = t->n_rows - p->first;
        failures = config->reasons ? add_failures(&settle, p, config) : nullptr;
        if (config->reasons && !failures)
                return -ENOMEM;
        t->n_pending++;
        hold.member = config->member;
        hold.is_return = config->is_return;
        settle.reason.data = (uint8_t *) config->reason;
        settle.reason.len = config->n_reason;
        settle.is_too_large = config->results && config->results->is_too_large;
        settle.is_start = config->is_start;
        settle.is_declined = config->is_declined;
        settle.is_exhausted = config->is_exhausted;
        settle.disables_breaker = config->disables_breaker;
        step.topic = (char **) config->topics;
        step.n_topic = config->n_topics;
        reports = (ProtobufCBinaryData){ runs.size, runs.data };
        settle.runs = step.runs = &reports;
        settle.n_runs = step.n_runs = runs.size > 0 && !runs.failed;
        return call_start_with(&p->call,
                               c,
                               shard,
                               is_hold           ? FRAME_GROUP_HOLD
                               : config->steps   ? FRAME_STEP_STORE
                               : config->results ? FRAME_RESULT_STORE
                                                 : FRAME_GROUP_SETTLE,
                               is_hold         ? (const void *) &hold
                               : config->steps ? (const void *) &step
                                               : &settle,
                               (struct slice){ .data = (void *) (t->rows + p->first),
                                               .size = p->n * sizeof(t->rows[0]) },
                               config->deadline_usec);
}

int receipts_new(struct roster *c, const struct receipts_config *config, struct receipts **ret) {
        struct receipts *t = new0(struct receipts, 1);
        int r;

        assert(config->n > 0 && config->n <= RECEIPTS_MAX);

        if (!t)
                return -ENOMEM;
        list_init(&t->parts);
        t->kind = config->kind;
        t->on_done = config->on_done;
        t->userdata = config->userdata;
        t->rows = new (struct settle_row, config->n);
        t->numbers = new (size_t, config->n);
        t->results = new0(int, config->n);
        t->attempts = new0(uint64_t, config->n);
        r = t->rows && t->numbers && t->results && t->attempts ? 0 : -ENOMEM;
        for (size_t i = 0; r >= 0 && i < config->n; i++)
                if (t->results[i] != -EINPROGRESS)
                        r = part_start(t, c, config, config->receipts[i].shard);
        if (r < 0) {
                receipts_free(t);
                return r;
        }
        *ret = t;
        return 0;
}

struct receipts *receipts_free(struct receipts *t) {
        if (!t)
                return NULL;

        LIST_FOREACH(&t->parts, p, struct part, link) {
                call_done(&p->call);
                slice_done(&p->body);
                mem_free(p);
        }
        mem_free(t->rows);
        mem_free(t->numbers);
        mem_free(t->results);
        mem_free(t->attempts);
        mem_free(t->warning);
        return mem_free(t);
}

int receipts_result(const struct receipts *t) {
        return t->n_pending > 0 ? -EINPROGRESS : t->error;
}

const char *receipts_error(const struct receipts *t) {
        return t->text;
}

const char *receipts_warning(const struct receipts *t) {
        return t->warning;
}

int receipts_result_of(const struct receipts *t, size_t i) {
        assert(i < t->n_rows);

        return t->results[i];
}

uint32_t receipts_attempt_of(const struct receipts *t, size_t i, bool *ret_has_crashed) {
        assert(i < t->n_rows);

        *ret_has_crashed = t->attempts[i] & 1;
        return (uint32_t) (t->attempts[i] / 2);
}

bool receipts_is_cancelled(const struct receipts *t, size_t i) {
        assert(i < t->n_rows);

        return t->attempts[i] & ATTEMPT_IS_CANCELLED;
}

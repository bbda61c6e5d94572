/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/flow-surveyor.h"

#include <inttypes.h>
#include <stdlib.h>

#include "steps/format.h"
#include "tests/sim/actors/flow-client.h"
#include "tests/sim/checkers/check-flow-survey.h"
#include "tests/sim/world/image.h"

#define PAUSE_USEC (20 * USEC_PER_MSEC)
/* A survey ends when nothing has arrived for this long, and the findings are correct. */
#define QUIET_USEC (2 * USEC_PER_SEC)
/* Until then, a job or a step may only be late. */
#define PATIENCE_USEC (90 * USEC_PER_SEC)
#define N_WORKERS (2 * FLOW_QUEUES)
#define N_SLOTS (N_WORKERS + 16)

struct flow_surveyor {
        struct flow_client client;
        struct flow_slot slots[N_SLOTS];
        struct flow_survey survey;
        unsigned cursor; /* the job that was asked about last */
        usec_t judge_usec, end_usec;
        bool is_done;
};

static void on_message(const struct flow_message *m, void *userdata) {
        struct flow_finding *f = ((struct flow_surveyor *) userdata)->survey.jobs + m->job;
        struct header_iterator it;
        struct record_header h;

        if (m->topic >= FLOW_QUEUES) {
                f->n_letters++;
                f->letter_origin = MAX(f->letter_origin, m->origin.offset);
                return;
        }
        f->n_copies++;
        f->place = m->place;
        header_iterator_init(&it, m->record);
        while (header_iterator_next(&it, &h))
                if (h.key_size == strlen(BATCH_HEADER_SUMMARY) &&
                    memcmp(h.key, BATCH_HEADER_SUMMARY, h.key_size) == 0) {
                        json_auto_t *summary =
                                json_loadb((const char *) h.value, h.value_size, 0, NULL);

                        f->n_succeeded = (unsigned) number_of(summary, "succeeded");
                        f->n_failed = (unsigned) number_of(summary, "failed");
                }
}

static void on_response(struct call *c,
                        int r,
                        _unused_ const char *text,
                        const ProtobufCMessage *m,
                        void *userdata) {
        struct flow_surveyor *y = userdata;
        struct flow_finding *f = y->survey.jobs + CONTAINER_OF(c, struct flow_slot, call)->job;

        if (r < 0 || c->type != FRAME_RESULT_GET)
                return;
        f->state = ((const Drmq__Proto__ResultGetResponse *) m)->state;
        if (f->state == DRMQ__PROTO__RESULT_STATE__RESULT_DONE)
                f->result = flow_number(c->body.data, c->body.size);
}

static void work(struct flow_surveyor *y, struct flow_slot *s, unsigned queue) {
        struct flow_finding *f;
        struct flow_place place;

        if (!flow_receive(s, queue, &place))
                return;
        f = y->survey.jobs + s->job;
        f->n_open += f->n_open == 0 || f->open_offset != place.offset;
        f->open_offset = place.offset;
        flow_acknowledge(s, /* step= */ NULL);
}

static bool lacks_result(const struct flow_finding *f) {
        return f->n_copies > 0 && f->state == DRMQ__PROTO__RESULT_STATE__RESULT_PENDING;
}

/* Returns the next job after the cursor that there is a question about, or 0 at the end of a pass. */
static unsigned next_question(struct flow_surveyor *y) {
        const struct flow_ledger *l = y->client.ledger;

        while (y->cursor < l->n_jobs) {
                const struct flow_finding *f = y->survey.jobs + ++y->cursor;

                if (lacks_result(f) ||
                    (f->n_copies > 0 && l->jobs[y->cursor].kind == FLOW_ORDINARY && !f->is_resent))
                        return y->cursor;
        }
        return 0;
}

/* Returns whether the slot is busy. */
static bool ask(struct flow_surveyor *y, struct flow_slot *s) {
        struct flow_finding *f = y->survey.jobs + s->job;
        bool is_duplicate;

        if (flow_take_sent(s, &f->resent_place, &is_duplicate))
                f->is_resent = true;
        if (flow_slot_is_busy(s))
                return true;
        s->job = next_question(y);
        f = y->survey.jobs + s->job;
        if (lacks_result(f))
                flow_ask_result(s, f->place);
        else if (s->job > 0)
                flow_send(s, /* value= */ 0);
        return s->job > 0;
}

static void judge(struct flow_surveyor *y, bool is_final) {
        struct sim_verdict trial = {};

        flow_survey_judge(&y->survey, y->client.ledger, &trial);
        y->is_done = !trial.checker || is_final;
        if (y->is_done)
                flow_survey_judge(&y->survey, y->client.ledger, y->client.all->verdict);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct flow_surveyor *y = userdata;
        const usec_t now = sim_actor_now(&y->client.actor);
        bool is_active = flow_client_read(&y->client, on_message, y) > 0;

        for (unsigned i = 0; i < N_SLOTS; i++)
                if (i >= N_WORKERS)
                        is_active |= ask(y, y->slots + i);
                else if (!flow_slot_is_busy(y->slots + i))
                        work(y, y->slots + i, i % FLOW_QUEUES);
        if (!is_active)
                y->cursor = 0;
        if (is_active)
                y->judge_usec = now + QUIET_USEC;
        if (now >= MIN(y->judge_usec, y->end_usec)) {
                judge(y, /* is_final= */ now >= y->end_usec);
                y->judge_usec = now + QUIET_USEC;
        }
        if (!y->is_done)
                sim_actor_wake_in(&y->client.actor, PAUSE_USEC);
}

struct flow_surveyor *flow_surveyor_start(struct sim_clients *all,
                                          struct flow_ledger *ledger,
                                          unsigned server,
                                          usec_t backup_usec) {
        struct flow_surveyor *y = must(calloc(1, sizeof(*y)));

        y->client = (struct flow_client){ .all = all, .ledger = ledger };
        y->survey.backup_usec = backup_usec;
        y->judge_usec = sim_world_now(all->world) + QUIET_USEC;
        y->end_usec = sim_world_now(all->world) + PATIENCE_USEC;
        for (struct flow_slot *s = y->slots; s < y->slots + N_SLOTS; s++) {
                s->client = &y->client;
                call_init(&s->call, on_response, y);
        }
        flow_client_start(&y->client, "surveyor", server, on_timer, y);
        return y;
}

bool flow_surveyor_is_done(const struct flow_surveyor *y) {
        return y->is_done;
}

struct flow_surveyor *flow_surveyor_free(struct flow_surveyor *y) {
        if (y)
                flow_client_kill(&y->client, y->slots, N_SLOTS);
        free(y);
        return NULL;
}

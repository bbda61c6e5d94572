/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/clean-call.h"

#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"

static constexpr unsigned FEATURE_LEVEL_CLEAN_CALL = 15;
/* The attempts together take longer than an election, so that they can reach a new leader. */
static constexpr unsigned ATTEMPTS_MAX = 20;
static constexpr usec_t RETRY_USEC = 200 * USEC_PER_MSEC;

static void finish(struct clean_call *c, int error) {
        c->is_active = false;
        cleaner_resume_request(c->shard->cleaner, error);
}

static void call_leader(struct clean_call *c) {
        Drmq__Proto__CleanRequest q = DRMQ__PROTO__CLEAN_REQUEST__INIT;
        const bool may_ask_others =
                broker_metadata_state(c->broker)->cluster.feature_level >= FEATURE_LEVEL_CLEAN_CALL;

        c->must_repeat = false;
        if (!may_ask_others && !shard_is_leader(c->shard)) {
                finish(c, 0);
                return;
        }
        q.shard = c->shard->number;
        node_call_start(c->broker,
                        &c->call,
                        &(struct node_request){ .node_id = may_ask_others ? 0 : c->shard->node_id,
                                                .shard = q.shard,
                                                .type = FRAME_CLEAN,
                                                .message = &q });
}

/* The next step runs from the timer, because the response can arrive while the shard is applying an
 * entry. */
static void on_response(struct node_call *call, struct node_response *response) {
        struct clean_call *c = CONTAINER_OF(call, struct clean_call, call);
        const usec_t now = io_now(c->broker->io);

        c->error = response->error == DRMQ_ERROR_NONE   ? 0
                   : response->error == DRMQ_ERROR_BUSY ? -ETIME
                                                        : -EAGAIN;
        c->n_failures = c->error == -EAGAIN ? c->n_failures + 1 : 0;
        if (io_timer_set(c->broker->io, &c->timer, c->n_failures > 0 ? now + RETRY_USEC : now) < 0)
                finish(c, -ENOMEM);
}

static void on_timer(struct io_timer *, void *userdata) {
        struct clean_call *c = userdata;

        if (c->n_failures > 0 ? c->n_failures < ATTEMPTS_MAX : c->must_repeat)
                call_leader(c);
        else
                finish(c, c->error);
        broker_settle(c->broker);
}

void clean_call_start(struct clean_call *c) {
        c->must_repeat = true;
        if (c->is_active)
                return;
        c->is_active = true;
        c->n_failures = 0;
        cleaner_expect_request(c->shard->cleaner);
        call_leader(c);
}

void clean_call_init(struct clean_call *c, struct broker *b, struct shard *s) {
        *c = (struct clean_call){ .broker = b,
                                  .shard = s,
                                  .call = { .on_done = on_response },
                                  .timer = { .on_timer = on_timer, .userdata = c } };
}

void clean_call_done(struct clean_call *c) {
        node_call_cancel(&c->call);
        io_timer_cancel(c->broker->io, &c->timer);
}

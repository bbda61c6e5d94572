/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/job-worker.h"

#include <inttypes.h>
#include <stdlib.h>

#include "client/topic-cache.h"
#include "proto/drmq.pb-c.h"

#define PAUSE_USEC_MAX (80 * USEC_PER_MSEC)
#define CRASH_ONE_IN 300u
#define DECLINE_REASON "no such task"

static void
settle_held(struct sim_job_worker *w, const struct sharer_run *token, enum settle_kind kind) {
        struct receipts **slot = w->outcomes + w->n_outcomes++ % ELEMENTSOF(w->outcomes);
        char reason[SIM_JOB_TEXT_SIZE];

        (void) sim_job_reason(reason, token->first_offset, token->delivery);
        *slot = receipts_free(*slot);
        if (receipts_new(w->actor.roster,
                         &(struct receipts_config){
                                 .receipts = &(struct receipt){ w->shard, *token },
                                 .n = 1,
                                 .kind = kind,
                                 .reason = reason,
                                 .n_reason = kind == SETTLE_NACK || kind == SETTLE_REJECT
                                                     ? strlen(reason)
                                                     : 0,
                                 .deadline_usec = USEC_INFINITY },
                         slot) < 0)
                abort();
}

static void
settle(struct sim_job_worker *w, const struct sharer_run *token, enum settle_kind kind) {
        Drmq__Proto__GroupFailure report = DRMQ__PROTO__GROUP_FAILURE__INIT;
        char reason[SIM_JOB_TEXT_SIZE];

        if (kind == SETTLE_ACK && w->check)
                sim_jobs_on_acknowledging(w->check, w->group, token);
        if (!w->sharer) {
                settle_held(w, token, kind);
                return;
        }
        if (sharer_settle(w->sharer, token, kind, /* delay_ms= */ 0) < 0)
                abort();
        if (kind != SETTLE_NACK && kind != SETTLE_REJECT)
                return;

        report.group_id = token->group_id;
        report.n_resets = token->n_resets;
        report.offset = token->first_offset;
        report.delivery = token->delivery;
        report.is_rejected = kind == SETTLE_REJECT;
        report.is_reason = true;
        report.text.data = (uint8_t *) sim_job_reason(reason, token->first_offset, token->delivery);
        report.text.len = strlen(reason);
        sharer_report_failure(w->sharer, token, &report);
}

/* Confirms a start or declines a job, and abandons the previous such request. */
static void send_report(struct sim_job_worker *w, const struct sharer_run *token, bool is_start) {
        struct receipt receipt = { w->shard, *token };
        uint32_t number;

        w->report = receipts_free(w->report);
        if ((!w->sharer ||
             sharer_place(w->sharer, token->partition_id, &number, &receipt.shard) >= 0) &&
            receipts_new(
                    w->actor.roster,
                    &(struct receipts_config){ .receipts = &receipt,
                                               .n = 1,
                                               .kind = is_start ? SETTLE_EXTEND : SETTLE_NACK,
                                               .reason = DECLINE_REASON,
                                               .n_reason = is_start ? 0 : strlen(DECLINE_REASON),
                                               .is_start = is_start,
                                               .is_declined = !is_start,
                                               .deadline_usec = USEC_INFINITY },
                    &w->report) < 0)
                abort();
}

static void finish(struct sim_job_worker *w, const struct sharer_run *token) {
        const uint64_t what = w->is_calm ? UINT64_MAX : random_below(&w->random, 20);

        if (what == 3)
                send_report(w, token, /* is_start= */ false);
        if ((what == 0 || what == 3) && w->sharer)
                sharer_on_settled(w->sharer, token, -ESTALE); /* its lease is no longer extended */
        if (what != 0 && what != 3)
                settle(w,
                       token,
                       what == 1   ? SETTLE_REJECT
                       : what == 2 ? SETTLE_RELEASE
                       : what < 8  ? SETTLE_NACK
                                   : SETTLE_ACK);
}

static void set_timer(struct sim_job_worker *w) {
        sim_actor_pause(&w->actor, &w->random, PAUSE_USEC_MAX);
}

static void hold(struct sim_job_worker *w,
                 const struct sharer_run *token,
                 const struct record *record,
                 bool awaits_start) {
        w->held_shards[w->n_held] = w->shard;
        w->held[w->n_held++] = *token;
        sim_trace(w->all->verdict->trace,
                  "jobs: %s receives %" PRIu64 ", delivery %" PRIu32,
                  sim_job_groups[w->group],
                  token->first_offset,
                  token->delivery);
        if (w->check)
                sim_jobs_on_received(w->check, w->group, token, record);
        else
                sim_slots_on_received(w->slots, token);
        if (awaits_start)
                send_report(w, token, /* is_start= */ true);
        w->last_offset = token->first_offset;
}

static void take_as_member(struct sim_job_worker *w) {
        const int n = w->n_held < SIM_JOB_WORKER_HELD_MAX
                              ? sharer_take(w->sharer, SIM_JOB_WORKER_HELD_MAX - w->n_held)
                              : 0;

        for (size_t i = 0; (int) i < n; i++) {
                struct sharer_run token;

                sharer_token(w->sharer, i, &token);
                hold(w,
                     &token,
                     &sharer_message(w->sharer, i)->record,
                     sharer_awaits_start(w->sharer, i));
        }
        if (n < 0)
                sim_trace(w->all->verdict->trace, "jobs: worker: %s", sharer_error(w->sharer));
        w->wants_restart |= n < 0;
        sharer_push(w->sharer);
}

/* Takes the messages of a finished receive, and starts the next one. Some receives are cancelled. */
static void take_by_receiving(struct sim_job_worker *w) {
        if (w->leaser && !w->is_calm && random_chance(&w->random, 1, 20))
                leaser_cancel(w->leaser);
        if (w->leaser && !leaser_is_idle(w->leaser))
                return;

        for (size_t i = 0; w->leaser && (int) i < leaser_result(w->leaser); i++) {
                w->shard = leaser_receipt(w->leaser, i)->shard;
                hold(w,
                     &leaser_receipt(w->leaser, i)->run,
                     &leaser_message(w->leaser, i)->record,
                     leaser_awaits_start(w->leaser, i));
        }
        w->leaser = leaser_free(w->leaser);
        if (w->n_held <= SIM_JOB_WORKER_HELD_MAX / 2 &&
            leaser_new(w->actor.roster,
                       &w->topics,
                       &(struct receiver_config){
                               .group = sim_job_groups[w->group],
                               .topic = SIM_JOB_TOPIC,
                               .n_max = (uint32_t) random_between(
                                       &w->random, 1, SIM_JOB_WORKER_HELD_MAX / 2),
                               .lease_ms = (uint32_t) random_between(&w->random, 1000, 3000),
                               .confirms_from = (uint32_t) random_below(&w->random, 3),
                               .wait_usec = random_below(&w->random, 3) * USEC_PER_SEC,
                               .timeout_usec = 5 * USEC_PER_SEC },
                       /* on_change= */ NULL,
                       NULL,
                       &w->leaser) < 0)
                abort();
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct sim_job_worker *w = userdata;

        for (size_t i = w->n_held; i-- > 0;)
                if (w->is_calm || random_chance(&w->random, 1, 3)) {
                        w->shard = w->held_shards[i];
                        finish(w, w->held + i);
                        w->held[i] = w->held[--w->n_held];
                        w->held_shards[i] = w->held_shards[w->n_held];
                }
        if (w->sharer)
                take_as_member(w);
        else
                take_by_receiving(w);
        w->wants_restart |= !w->is_calm && random_chance(&w->random, 1, CRASH_ONE_IN);
        set_timer(w);
}

void sim_job_worker_start(struct sim_job_worker *w) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;

        config.group = sim_job_groups[w->group];
        config.window = (uint32_t) random_between(&w->random, 1, 8);
        config.confirms_from = config.window % 3;
        config.wait_for_topic = true;
        sim_actor_start(&w->actor, w->all, config.group, /* server= */ 0, on_timer, w);
        topic_cache_init(&w->topics);
        w->n_held = 0;
        w->wants_restart = false;
        set_timer(w);
        if (random_chance(&w->random, 1, 2))
                return;

        if (sharer_new(w->actor.roster, &config, &w->sharer) < 0)
                abort();
        roster_connect(w->actor.roster);
        if (sharer_subscribe(w->sharer, SIM_JOB_TOPIC, CONSUMER_FROM_BEGINNING, 0) < 0)
                abort();
        sharer_subscription_tell(w->sharer, SIM_JOB_TOPIC);
}

void sim_job_worker_kill(struct sim_job_worker *w) {
        if (!w->actor.process)
                return;

        sim_actor_kill(&w->actor);
        w->report = receipts_free(w->report);
        w->sharer = sharer_free(w->sharer);
        w->leaser = leaser_free(w->leaser);
        for (size_t i = 0; i < ELEMENTSOF(w->outcomes); i++)
                w->outcomes[i] = receipts_free(w->outcomes[i]);
        topic_cache_clear(&w->topics);
        sim_actor_done(&w->actor);
}

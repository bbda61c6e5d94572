/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/flow-client.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/topic-cache.h"
#include "drmqd/core/groups/letter.h"
#include "tests/sim/world/image.h"

#define CALL_USEC (4 * USEC_PER_SEC)
#define TAKE_MAX 1000u
#define TRIES 3u
#define ID_SIZE 32u

const char *const flow_topics[2 * FLOW_QUEUES] = {
        "flow-a",
        "flow-b",
        DEAD_LETTER_PREFIX FLOW_GROUP ".flow-a",
        DEAD_LETTER_PREFIX FLOW_GROUP ".flow-b",
};

void flow_client_start(struct flow_client *c,
                       const char *name,
                       unsigned server,
                       void (*on_timer)(struct io_timer *t, void *userdata),
                       void *userdata) {
        sim_actor_start(&c->actor, c->all, name, server, on_timer, userdata);
        sim_process_set_machine(c->actor.process, c->machine);
        topic_cache_init(&c->topics);
        if (consumer_new(c->actor.roster, &CONSUMER_CONFIG_DEFAULT, &c->consumer) < 0)
                abort();
        roster_connect(c->actor.roster);
        sim_actor_wake_in(&c->actor, 1);
}

void flow_client_kill(struct flow_client *c, struct flow_slot *slots, size_t n_slots) {
        if (!c->actor.process)
                return;

        sim_actor_kill(&c->actor);
        for (struct flow_slot *s = slots; s < slots + n_slots; s++) {
                call_done(&s->call);
                slice_done(&s->call.sent_body);
                once_free(s->once);
                leaser_free(s->leaser);
                json_decref(s->batch);
        }
        consumer_free(c->consumer);
        topic_cache_clear(&c->topics);
        sim_actor_done(&c->actor);
}

unsigned flow_number(const void *value, size_t size) {
        uint64_t n;

        return result_parse_number(value, size, &n) ? (unsigned) n : UINT32_MAX;
}

/* Returns 0 for the value with which a survey repeats an id, and after a violation. */
static unsigned job_of(const struct flow_client *c, unsigned queue, const struct record *record) {
        const unsigned n = flow_number(record->value, record->value_size);

        if (n == 0 || (n <= c->ledger->n_jobs && c->ledger->jobs[n].queue == queue))
                return n;
        sim_violation(c->all->verdict, "invented", "nobody sent %u to %s", n, flow_topics[queue]);
        return 0;
}

unsigned flow_client_read(struct flow_client *c,
                          void (*on_message)(const struct flow_message *m, void *userdata),
                          void *userdata) {
        int n;

        /* A subscription ends if it finds no leader. */
        for (size_t i = 0; i < ELEMENTSOF(flow_topics); i++) {
                const int r = consumer_subscription_result(c->consumer, flow_topics[i]);

                if (r < 0 && r != -EINPROGRESS)
                        (void) consumer_subscribe(
                                c->consumer, flow_topics[i], NULL, 0, CONSUMER_FROM_BEGINNING, 0);
        }
        n = consumer_take(c->consumer, TAKE_MAX);
        if (n < 0)
                sim_trace(c->all->verdict->trace, "flows: read: %s", consumer_error(c->consumer));
        for (int i = 0; i < n; i++) {
                const struct consumer_message *in = consumer_message(c->consumer, (size_t) i);
                struct flow_message m = { .place = { in->partition, (uint64_t) in->record.offset },
                                          .record = &in->record };
                struct letter_contents letter;

                while (!streq(in->topic, flow_topics[m.topic]))
                        m.topic++;
                letter_parse(m.record, in->partition, &letter);
                m.origin = (struct flow_place){ letter.partition, letter.offset };
                m.job = job_of(c, m.topic % FLOW_QUEUES, m.record);
                if (m.job > 0)
                        on_message(&m, userdata);
        }
        return (unsigned) MAX(n, 0);
}

bool flow_client_locate(const struct flow_client *c,
                        unsigned topic,
                        uint32_t partition,
                        uint64_t *ret_id,
                        uint64_t *ret_shard) {
        uint32_t number;

        return consumer_next_partition(
                       c->consumer, flow_topics[topic], partition, &number, ret_id, ret_shard) >=
                       0 &&
               number == partition;
}

bool flow_slot_is_busy(const struct flow_slot *s) {
        return call_is_pending(&s->call) || s->once;
}

static void start(struct flow_slot *s,
                  uint64_t shard,
                  enum frame_type type,
                  const void *message,
                  bool has_row,
                  const void *body,
                  size_t size) {
        slice_done(&s->call.sent_body);
        if (size > 0) {
                struct buf *b = must(buf_new(size));

                s->call.sent_body = slice_of(b, memcpy(b->data, body, size), size);
                buf_unref(b);
        }
        s->asked_usec = sim_actor_now(&s->client->actor);
        if (call_start_with(
                    &s->call,
                    s->client->actor.roster,
                    shard,
                    type,
                    message,
                    has_row ? (struct slice){ .data = (void *) &s->row, .size = sizeof(s->row) }
                            : (struct slice){},
                    s->asked_usec + CALL_USEC) < 0)
                abort();
}

void flow_call(struct flow_slot *s,
               uint64_t shard,
               enum frame_type type,
               const void *message,
               const char *body) {
        start(s, shard, type, message, false, body, body ? strlen(body) : 0);
}

static char *id_of(const struct flow_job *j, char id[static ID_SIZE]) {
        (void) snprintf(id, ID_SIZE, "%s-%u", j->kind == FLOW_UNIQUE ? "unique" : "id", j->id);
        return id;
}

void flow_send(struct flow_slot *s, unsigned value) {
        const struct flow_job *j = s->client->ledger->jobs + s->job;
        char id[ID_SIZE], text[16];
        const struct producer_message m = {
                .topic = flow_topics[j->queue],
                .partition = PRODUCER_PARTITION_ANY,
                .key = j->key ? &j->key : NULL,
                .key_size = j->key ? 1 : 0,
                .value = text,
                .value_size = (size_t) snprintf(text, sizeof(text), "%u", value),
                .timestamp_ms = sim_world_wall_ms(s->client->all->world),
        };

        if (once_new(s->client->actor.roster,
                     &(struct once_config){
                             .key = id_of(j, id),
                             .is_id = true,
                             .until_finished = j->kind == FLOW_UNIQUE,
                             .messages = &m,
                             .n_messages = 1,
                             .deadline_usec = sim_actor_now(&s->client->actor) + CALL_USEC,
                     },
                     &s->once) < 0)
                abort();
}

bool flow_take_sent(struct flow_slot *s, struct flow_place *ret, bool *ret_is_duplicate) {
        const int r = s->once ? once_result(s->once) : -EINPROGRESS;

        if (r == 0) {
                once_position(s->once, 0, &ret->partition, &ret->offset);
                *ret_is_duplicate = once_is_duplicate(s->once);
        }
        if (r != -EINPROGRESS)
                s->once = once_free(s->once);
        return r == 0;
}

bool flow_receive(struct flow_slot *s, unsigned queue, struct flow_place *ret) {
        struct flow_client *c = s->client;

        s->job = 0;
        if (!s->leaser) {
                s->asked_usec = sim_actor_now(&c->actor);
                if (leaser_new(c->actor.roster,
                               &c->topics,
                               &(struct receiver_config){ .group = FLOW_GROUP,
                                                          .topic = flow_topics[queue],
                                                          .n_max = 1,
                                                          .lease_ms = FLOW_LEASE_MS,
                                                          .tries = TRIES,
                                                          .wait_usec = USEC_PER_SEC / 2,
                                                          .timeout_usec = CALL_USEC },
                               /* on_change= */ NULL,
                               NULL,
                               &s->leaser) < 0)
                        abort();
        }
        if (!leaser_is_idle(s->leaser))
                return false;
        if (leaser_result(s->leaser) > 0) {
                const struct consumer_message *m = leaser_message(s->leaser, 0);

                s->receipt = *leaser_receipt(s->leaser, 0);
                s->job = job_of(c, queue, &m->record);
                *ret = (struct flow_place){ m->partition, s->receipt.run.first_offset };
        }
        s->leaser = leaser_free(s->leaser);
        return s->job > 0;
}

static void fill_row(struct flow_slot *s, enum settle_kind kind, uint32_t delay_ms) {
        const struct sharer_run *token = &s->receipt.run;

        s->row = (struct settle_row){
                .partition_id = le64_of(token->partition_id),
                .group_id = le64_of(token->group_id),
                .first_offset = le64_of(token->first_offset),
                .last_offset = le64_of(token->first_offset),
                .n_resets = le32_of(token->n_resets),
                .delivery = le32_of(token->delivery),
                .delay_ms = le32_of(delay_ms),
                .kind = (uint8_t) kind,
        };
}

void flow_fail(struct flow_slot *s, enum settle_kind kind, uint32_t delay_ms) {
        Drmq__Proto__GroupSettleRequest m = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;

        m.disables_breaker = true;
        fill_row(s, kind, delay_ms);
        start(s,
              s->receipt.shard,
              FRAME_GROUP_SETTLE,
              &m,
              /* has_row= */ true,
              NULL,
              0);
}

/* This does not use client/receipts.h, which also reports success if another request has finished the job. */
void flow_acknowledge(struct flow_slot *s, const char *step) {
        Drmq__Proto__StepRequest m = DRMQ__PROTO__STEP_REQUEST__INIT;
        _cleanup_(byte_writer_done) struct byte_writer body = {};
        char result[16];

        byte_writer_uleb(&body, RESULT_KEEP_MS_MAX);
        byte_writer_blob(&body, result, (size_t) snprintf(result, sizeof(result), "%u", s->write));
        if (step) {
                byte_writer_blob(&body, step, strlen(step));
                m.topic = (char **) flow_topics;
                m.n_topic = FLOW_QUEUES;
        }
        fill_row(s, SETTLE_ACK, /* delay_ms= */ 0);
        start(s,
              s->receipt.shard,
              step ? FRAME_STEP_STORE : FRAME_RESULT_STORE,
              &m,
              /* has_row= */ true,
              body.data,
              body.size);
}

void flow_find(struct flow_slot *s, uint32_t partition) {
        Drmq__Proto__JobFindRequest m = DRMQ__PROTO__JOB_FIND_REQUEST__INIT;
        const struct flow_job *j = s->client->ledger->jobs + s->job;
        uint64_t partition_id, shard;
        char id[ID_SIZE];

        m.id.data = (uint8_t *) id_of(j, id);
        m.id.len = strlen(id);
        m.partition_id = &partition_id;
        m.n_partition_id = 1;
        if (flow_client_locate(s->client, j->queue, partition, &partition_id, &shard))
                flow_call(s,
                          shard,
                          FRAME_JOB_FIND,
                          &m,
                          /* body= */ NULL);
}

void flow_ask_result(struct flow_slot *s, struct flow_place place) {
        Drmq__Proto__ResultGetRequest m = DRMQ__PROTO__RESULT_GET_REQUEST__INIT;
        const unsigned queue = s->client->ledger->jobs[s->job].queue;
        uint64_t shard;

        m.offset = place.offset;
        if (flow_client_locate(s->client, queue, place.partition, &m.partition_id, &shard))
                flow_call(s,
                          shard,
                          FRAME_RESULT_GET,
                          &m,
                          /* body= */ NULL);
}

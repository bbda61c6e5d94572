/* SPDX-License-Identifier: Apache-2.0 */

/* Asks for ends, and reads. */

#include "tests/sim/actors/prober.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "batch/batch.h"
#include "proto/table.h"

#define CALL_USEC (5 * USEC_PER_SEC)
/* The batch with the message, and no other: one always comes, however large. */
#define FETCH_BYTES 1u
#define RECORD_BYTES_MAX ((size_t) 64 << 20)

static void schedule(struct sim_prober *p) {
        sim_actor_pause(&p->actor, &p->random, p->pause_max_usec);
}

static void
start_call(struct sim_prober *p, call_done_t on_done, enum frame_type type, const void *message) {
        call_init(&p->call, on_done, p);
        if (call_start(&p->call,
                       p->actor.roster,
                       ROSTER_HERE,
                       type,
                       message,
                       sim_actor_now(&p->actor) + CALL_USEC) < 0)
                abort();
}

static void
on_topics(struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__MetadataResponse *m = (const void *) answer;
        struct sim_prober *p = userdata;

        (void) c;
        (void) text;
        if (r >= 0 && m->n_topic == 1 && !m->topic[0]->error) {
                const size_t n = MIN(m->topic[0]->n_partition, (size_t) SIM_PROBER_PARTITIONS_MAX);

                for (size_t i = 0; i < n; i++)
                        p->topics[p->topic].ids[i] = m->topic[0]->partition[i]->id;
                p->topics[p->topic].n = (unsigned) n;
        }
        schedule(p);
}

static void
on_end(struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__OffsetsResponse *m = (const void *) answer;
        struct sim_prober *p = userdata;

        (void) c;
        (void) text;
        if (r >= 0 && m->n_answer == 1 && !m->answer[0]->error) {
                sim_trace(sim_world_trace(p->all->world),
                          "%s: topic %u partition %u ends at %" PRIu64,
                          p->name,
                          p->topic,
                          p->partition,
                          m->answer[0]->offset);
                sim_history_end(p->history, p->operation, m->answer[0]->offset);
                p->topics[p->topic].ends[p->partition] = m->answer[0]->offset;
                p->all->n_requests++;
        } else
                sim_history_cancel(p->history, p->operation);
        schedule(p);
}

/* The number of the message that a fetch brought for the offset. Return: whether it did. */
static bool find_record(const struct sim_probe *q, const struct frame *answer, uint64_t *ret) {
        const struct fetch_slice *rows = (const void *) answer->table.data;
        struct batch_iterator it;
        struct batch_view v;
        struct record record;
        bool found = false;

        if (answer->table.size < sizeof(*rows) ||
            le32_get(rows[0].batch_bytes) > answer->body.size ||
            batch_view_init(answer->body.data, le32_get(rows[0].batch_bytes), &v) < 0 ||
            batch_verify(&v) < 0 ||
            batch_iterator_init(&it, &v, /* context= */ NULL, RECORD_BYTES_MAX) < 0)
                return false;

        while (!found && batch_iterator_next(&it, &record) > 0)
                if ((uint64_t) record.offset == q->offset)
                        found = sim_messages_number(
                                q->prober->all->messages, record.value, record.value_size, ret);
        batch_iterator_done(&it);
        return found;
}

static void
on_fetched(struct session_request *request, int r, const struct frame *answer, void *userdata) {
        _cleanup_(message_freep) Drmq__Proto__FetchResponse *m = NULL;
        struct sim_probe *q = userdata;
        struct sim_prober *p = q->prober;
        char text[CALL_TEXT_MAX];
        uint32_t code = DRMQ_ERROR_NONE;
        uint64_t end, number;

        (void) request;
        if (r >= 0)
                r = answer_unpack(answer, FRAME_FETCH, (ProtobufCMessage **) &m, &code, text);
        if (r < 0 || code != DRMQ_ERROR_NONE || m->n_partition != 1 || m->partition[0]->error) {
                sim_history_cancel(p->history, q->operation);
                sim_history_cancel(p->history, q->end_operation);
                return;
        }

        end = m->partition[0]->high_watermark;
        sim_trace(sim_world_trace(p->all->world),
                  "%s: topic %u partition %u is read up to %" PRIu64,
                  p->name,
                  q->topic,
                  q->partition,
                  end);
        p->topics[q->topic].ends[q->partition] = end;
        p->all->n_requests++;
        if (q->offset < end && find_record(q, answer, &number))
                sim_history_end(p->history, q->operation, number);
        else if (q->offset >= end)
                sim_history_end(p->history, q->operation, SIM_HISTORY_NOTHING);
        else
                sim_history_cancel(p->history, q->operation);
        sim_history_end(p->history, q->end_operation, end);
}

/* As if it had not been asked. */
static void give_up(struct sim_probe *q) {
        if (!session_request_is_pending(&q->request))
                return;

        session_cancel(&q->request);
        sim_history_cancel(q->prober->history, q->operation);
        sim_history_cancel(q->prober->history, q->end_operation);
}

/* Of one node: who does not lead refuses. Who is slow to answer is asked again: what it says then it
 * says of what has happened since. */
static void fetch(struct sim_prober *p, struct sim_probe *q, uint64_t offset) {
        Drmq__Proto__FetchRequest m = DRMQ__PROTO__FETCH_REQUEST__INIT;
        struct fetch_want want;
        struct byte_writer w;

        if (random_chance(&p->random, 1, 2))
                give_up(q);
        if (session_request_is_pending(&q->request))
                return;
        if (!session_is_up(q->session)) {
                session_connect(q->session);
                return;
        }

        q->topic = p->topic;
        q->partition = p->partition;
        q->offset = offset;
        q->operation =
                sim_history_begin(p->history, q->topic, q->partition, SIM_HISTORY_READ, offset);
        q->end_operation =
                sim_history_begin(p->history, q->topic, q->partition, SIM_HISTORY_END, 0);
        want = (struct fetch_want){
                .partition_id = le64_of(p->topics[p->topic].ids[p->partition]),
                .offset = le64_of(offset),
        };
        m.max_bytes = FETCH_BYTES;
        m.from_leader = true;
        q->request = (struct session_request){ .on_done = on_fetched, .userdata = q };
        byte_writer_init(&w, 0);
        if (message_pack(&m, &w) < 0 || session_send(q->session,
                                                     &q->request,
                                                     FRAME_FETCH,
                                                     /* flags= */ 0,
                                                     w.data,
                                                     w.size,
                                                     &want,
                                                     sizeof(want),
                                                     NULL,
                                                     0) < 0)
                abort();
        byte_writer_done(&w);
}

static void fetch_of_all(struct sim_prober *p) {
        const uint64_t offset =
                random_below(&p->random, p->topics[p->topic].ends[p->partition] + 2);

        for (unsigned i = 0; i < p->all->n_servers; i++)
                fetch(p, p->probes + i, offset);
        schedule(p);
}

static void ask_for_topic(struct sim_prober *p) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;
        char name[32], *names[] = { name };

        sim_topic_name(name, p->topic);
        m.topic = names;
        m.n_topic = 1;
        start_call(p, on_topics, FRAME_METADATA, &m);
}

static void ask_for_end(struct sim_prober *p) {
        Drmq__Proto__OffsetsRequest m = DRMQ__PROTO__OFFSETS_REQUEST__INIT;
        Drmq__Proto__OffsetQuery query = DRMQ__PROTO__OFFSET_QUERY__INIT;
        Drmq__Proto__OffsetQuery *queries[] = { &query };

        p->operation = sim_history_begin(p->history, p->topic, p->partition, SIM_HISTORY_END, 0);
        query.partition_id = p->topics[p->topic].ids[p->partition];
        query.kind = DRMQ__PROTO__OFFSET_KIND__OFFSET_END;
        m.query = queries;
        m.n_query = 1;
        start_call(p, on_end, FRAME_OFFSETS, &m);
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct sim_prober *p = userdata;
        const unsigned n_topics = MIN(p->all->n_topics, SIM_PROBER_TOPICS_MAX);
        const bool is_last = random_chance(&p->random, 2, 3) && p->all->last_topic < n_topics;

        (void) t;
        if (sim_clients_are_ahead(p->all)) {
                schedule(p);
                return;
        }

        p->topic = is_last ? p->all->last_topic : (unsigned) random_below(&p->random, n_topics);
        if (p->topics[p->topic].n == 0) {
                ask_for_topic(p);
                return;
        }

        p->partition = (unsigned) random_below(&p->random, p->topics[p->topic].n);
        if (is_last && p->all->last_partition < p->topics[p->topic].n)
                p->partition = p->all->last_partition;
        if (random_chance(&p->random, 1, 3))
                ask_for_end(p);
        else
                fetch_of_all(p);
}

void sim_prober_start(struct sim_prober *p) {
        assert(!p->actor.process);

        sim_actor_start(&p->actor, p->all, p->name, /* server= */ 0, on_timer, p);
        for (unsigned i = 0; i < p->all->n_servers; i++) {
                p->probes[i] = (struct sim_probe){ .prober = p };
                sim_actor_open_session(&p->actor, p->all, i + 1, &p->probes[i].session);
        }
        roster_connect(p->actor.roster);
        schedule(p);
}

void sim_prober_kill(struct sim_prober *p) {
        if (!p->actor.process)
                return;

        sim_actor_kill(&p->actor);
        if (call_is_pending(&p->call)) {
                call_cancel(&p->call);
                if (p->call.type == FRAME_OFFSETS)
                        sim_history_cancel(p->history, p->operation);
        }
        for (unsigned i = 0; i < p->all->n_servers; i++) {
                struct sim_probe *q = p->probes + i;

                give_up(q);
                q->session = session_free(q->session);
        }
        sim_actor_done(&p->actor);
}

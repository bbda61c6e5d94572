/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/transaction-requests.h"

#include <stdlib.h>

#include "proto/drmq.pb-c.h"

#define CALL_USEC (2 * USEC_PER_SEC)

void sim_request_start(struct sim_request *q,
                       uint64_t shard,
                       enum frame_type type,
                       const void *message) {
        const size_t table_bytes = type == FRAME_PRODUCE ? sizeof(q->table.produce)
                                   : type == FRAME_FETCH ? sizeof(q->table.fetch)
                                                         : 0;

        call_init(&q->call, q->call.on_done, q->call.userdata);
        if (type == FRAME_PRODUCE)
                q->call.sent_body = q->batch;
        if (call_start_with(&q->call,
                            q->actor->roster,
                            shard,
                            type,
                            message,
                            (struct slice){ .data = (const void *) &q->table, .size = table_bytes },
                            sim_actor_now(q->actor) + CALL_USEC) < 0)
                abort();
}

void sim_request_fetch(struct sim_request *q,
                       const struct sim_transaction_topics *topics,
                       unsigned partition,
                       uint64_t offset,
                       bool from_leader) {
        Drmq__Proto__FetchRequest m = DRMQ__PROTO__FETCH_REQUEST__INIT;

        m.from_leader = from_leader;
        q->table.fetch = (struct fetch_want){
                .partition_id = le64_of(topics->partitions[partition].id),
                .offset = le64_of(offset),
        };
        sim_request_start(
                q, from_leader ? topics->partitions[partition].shard : ROSTER_ANY, FRAME_FETCH, &m);
}

static void on_batch(struct sim_ledger *ledger,
                     unsigned partition,
                     const struct batch_view *v,
                     struct sim_fetched *f) {
        struct batch_iterator it;
        struct record record;
        int r = 0;

        if (batch_iterator_init(&it, v, /* context= */ NULL, BATCH_BYTES_MAX) < 0)
                abort();
        while (!batch_is_control(v) && (r = batch_iterator_next(&it, &record)) > 0) {
                const uint32_t message =
                        sim_ledger_on_read(ledger, partition, &record, /* is_leased= */ false);
                const uint64_t offset = (uint64_t) record.offset;

                if (offset < f->next_offset)
                        continue;
                sim_ledger_on_gap(ledger, partition, f->next_offset, offset);
                f->next_offset = offset + 1;
                if (f->n < SIM_FETCHED_MAX) {
                        f->messages[f->n] = message;
                        f->offsets[f->n++] = offset;
                }
        }
        batch_iterator_done(&it);
        if (r < 0)
                abort();

        sim_ledger_on_gap(ledger, partition, f->next_offset, (uint64_t) batch_next_offset(v));
        f->next_offset = (uint64_t) batch_next_offset(v);
}

bool sim_request_on_fetched(struct sim_request *q,
                            struct sim_ledger *ledger,
                            unsigned partition,
                            const ProtobufCMessage *answer,
                            struct sim_fetched *ret) {
        const Drmq__Proto__FetchResponse *m = (const void *) answer;
        const struct fetch_slice *rows = (const void *) q->call.table.data;
        size_t at = 0;

        if (m->n_partition == 1 && m->partition[0]->error)
                sim_on_partition_error(q->actor->roster, &q->call, m->partition[0]->error->code);
        if (m->n_partition != 1 || m->partition[0]->error)
                return false;

        *ret = (struct sim_fetched){ .next_offset = le64_get(q->table.fetch.offset) };
        for (size_t i = 0; i < q->call.table.size / sizeof(*rows); i++) {
                struct batch_view v;

                if (batch_view_init(q->call.body.data + at, le32_get(rows[i].batch_bytes), &v) <
                            0 ||
                    batch_verify(&v) < 0)
                        abort();
                on_batch(ledger, partition, &v, ret);
                at += v.size;
        }
        ret->is_at_end = ret->next_offset >= m->partition[0]->end_offset;
        return true;
}

void sim_request_copied_offset(struct sim_request *q, const struct sim_transaction_topics *topics) {
        Drmq__Proto__PositionFetchRequest m = DRMQ__PROTO__POSITION_FETCH_REQUEST__INIT;
        uint64_t id = topics->partitions[SIM_LEDGER_INPUT].id;

        m.group = (char *) SIM_COPIER_GROUP;
        m.partition_id = &id;
        m.n_partition_id = 1;
        sim_request_start(q, topics->partitions[SIM_LEDGER_INPUT].shard, FRAME_ORDERED_OFFSETS, &m);
}

bool sim_request_on_copied_offset(struct sim_request *q,
                                  const ProtobufCMessage *answer,
                                  uint64_t *ret) {
        const Drmq__Proto__PositionFetchResponse *m = (const void *) answer;

        if (m->position[0]->error) {
                sim_on_partition_error(q->actor->roster, &q->call, m->position[0]->error->code);
                return false;
        }
        *ret = m->position[0]->is_set ? m->position[0]->offset : 0;
        return true;
}

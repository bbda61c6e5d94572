/* SPDX-License-Identifier: Apache-2.0 */
/* A request with a key or with ids, from a client that may take two shards for one. It gets the steps of
 * lib/client/once.h: the key's home first, which is part 0, and then the other shards. */
#include "base/alloc.h"
#include "drmqd/core/front/relay-internal.h"
#include "drmqd/core/node/route.h"
#include "proto/id-list.h"
#include "proto/table.h"

#define NO_PART UINT32_MAX

struct listed_item {
        struct listed_id id; /* borrows from the request */
        uint32_t part;       /* that has its message */
        bool is_confirmed;   /* the home has the id already, with the same partition */
};

static Drmq__Proto__ProduceKey *key_of(const struct relay *x) {
        return ((const Drmq__Proto__ProduceRequest *) x->message)->once;
}

static bool is_for(const struct listed_item *item, size_t part) {
        return part == 0 ? !item->is_confirmed : item->part == part;
}

static uint32_t part_of_id(const struct relay *x, const struct listed_id *id) {
        const struct state *metadata = broker_metadata_state(x->request->broker);
        const struct topic *t = state_topic_partition(metadata, key_of(x)->topic_id)->topic;
        const uint64_t number = id->fingerprint & ID_PARTITION_BITS;
        const uint64_t shard = id->has_message && number < t->n_partitions
                                       ? broker_shard_of(x->request->broker, t->partitions[number])
                                       : 0;

        for (uint32_t i = 0; i < x->n_parts; i++)
                if (x->parts[i].shard == shard)
                        return i;
        return NO_PART;
}

/* A single id is a list of one. Returns false if the request is malformed, or there is no memory. */
static bool read_items(struct relay *x) {
        const Drmq__Proto__ProduceKey *key = key_of(x);
        struct listed_id id = { .fingerprint = key->fingerprint, .has_message = true };
        size_t n_allocated = 0;
        struct byte_reader b;

        if (!state_topic_partition(broker_metadata_state(x->request->broker), key->topic_id))
                return false;
        byte_reader_init(&b, key->ids.data, key->ids.len);
        while (key->is_id && (x->n_items == 0 || byte_reader_left(&b) > 0)) {
                if ((key->ids.len > 0 && !listed_id_read(&b, &id)) ||
                    x->n_items == PRODUCE_IDS_MAX || !grow(x->items, n_allocated, x->n_items + 1))
                        return false;
                x->items[x->n_items++] =
                        (struct listed_item){ .id = id, .part = part_of_id(x, &id) };
        }
        return true;
}

static void send_part(struct relay *x, size_t part) {
        _cleanup_(byte_writer_done) struct byte_writer ids = {};
        Drmq__Proto__ProduceRequest q = *(const Drmq__Proto__ProduceRequest *) x->message;
        Drmq__Proto__ProduceKey key = *q.once;

        for (const struct listed_item *item = x->items;
             key.ids.len > 0 && item < x->items + x->n_items;
             item++) {
                struct listed_id id = item->id;

                id.has_message = item->part == part;
                if (is_for(item, part))
                        listed_id_write(&ids, &id);
        }
        key.ids = (ProtobufCBinaryData){ .data = ids.data, .len = ids.size };
        q.once = &key;
        if (ids.failed)
                x->parts[part].error = DRMQ_ERROR_TIMED_OUT;
        else
                relay_send(x->parts + part, &q);
}

/* Writes the ids that a part knows, with their places in the client's list. An id that the home has only recorded, for
 * the partition that the client has chosen, is confirmed instead: its message still has to be sent. Returns whether
 * any id was confirmed. */
static bool take_known(struct relay *x, size_t part, struct byte_writer *w) {
        const Drmq__Proto__ProduceOnceResponse *m = x->parts[part].response;
        const struct known_id only = { .fingerprint = le64_of(m->fingerprint),
                                       .end_offset =
                                               le64_of(m->n_offset > 0 ? m->offset[0] + 1 : 0) };
        const bool is_list = key_of(x)->ids.len > 0;
        const struct known_id *row = is_list ? (const void *) m->known_ids.data : &only;
        size_t n = is_list ? m->known_ids.len / sizeof(only) : 1, index = 0;
        bool has_confirmed = false;

        for (size_t i = 0; n > 0 && i < x->n_items; i++) {
                struct listed_item *item = x->items + i;
                struct known_id known;

                if (!is_for(item, part) || index++ != le64_get(row->index))
                        continue;
                known = *row++;
                n--;
                known.index = le64_of(i);
                if (part == 0 && item->part != 0 && item->part != NO_PART &&
                    le64_get(known.end_offset) == 0 &&
                    ((le64_get(known.fingerprint) ^ item->id.fingerprint) & ID_PARTITION_BITS) == 0)
                        has_confirmed = item->is_confirmed = true;
                else
                        byte_writer_bytes(w, &known, sizeof(known));
        }
        return has_confirmed;
}

/* The client sends the rest of its list again. */
static void answer_known(struct relay *x, size_t part, const struct byte_writer *known) {
        Drmq__Proto__ProduceOnceResponse m =
                *(const Drmq__Proto__ProduceOnceResponse *) x->parts[part].response;

        if (key_of(x)->ids.len > 0)
                m.known_ids = (ProtobufCBinaryData){ .data = known->data, .len = known->size };
        if (known->failed)
                relay_fail_no_memory(x);
        else
                relay_answer(x, &m, (struct slice){}, NULL, 0);
}

static void answer_offsets(struct relay *x) {
        Drmq__Proto__ProduceOnceResponse merged =
                *(const Drmq__Proto__ProduceOnceResponse *) x->parts[1].response;
        _cleanup_(mem_freep) uint64_t *numbers = new (uint64_t, 2 * x->n_rows);

        if (!numbers) {
                relay_fail_no_memory(x);
                return;
        }
        merged.partition_id = numbers;
        merged.offset = numbers + x->n_rows;
        merged.n_partition_id = merged.n_offset = 0;
        for (size_t i = 0; i < x->n_rows; i++) {
                const Drmq__Proto__ProduceOnceResponse *m = x->parts[x->part_of[i]].response;

                merged.is_duplicate &= m->is_duplicate;
                for (size_t k = 0; (i == 0 || x->ids[i] != x->ids[i - 1]) &&
                                   k < MIN(m->n_offset, m->n_partition_id);
                     k++)
                        if (m->partition_id[k] == x->ids[i]) {
                                merged.partition_id[merged.n_partition_id++] = x->ids[i];
                                merged.offset[merged.n_offset++] = m->offset[k];
                                break;
                        }
        }
        relay_answer(x, &merged, (struct slice){}, NULL, 0);
}

static void on_others(struct relay *x) {
        _cleanup_(byte_writer_done) struct byte_writer known = {};

        for (size_t i = 1; i < x->n_parts; i++) {
                if (x->parts[i].error != DRMQ_ERROR_NONE) {
                        relay_fail(x, x->parts + i);
                        return;
                }
                if (key_of(x)->is_id &&
                    ((const Drmq__Proto__ProduceOnceResponse *) x->parts[i].response)
                            ->is_duplicate) {
                        (void) take_known(x, i, &known);
                        answer_known(x, i, &known);
                        return;
                }
        }
        answer_offsets(x);
}

static void on_home(struct relay *x) {
        _cleanup_(byte_writer_done) struct byte_writer known = {};
        const Drmq__Proto__ProduceOnceResponse *m = x->parts->response;
        bool is_repeated = false;

        if (x->parts->error != DRMQ_ERROR_NONE) {
                relay_fail(x, x->parts);
                return;
        }
        if (key_of(x)->is_id ? m->is_duplicate &&
                                       (!take_known(x, 0, &known) || known.size > 0 || known.failed)
                             : m->n_partitions != key_of(x)->n_partitions) {
                answer_known(x, 0, &known);
                return;
        }
        /* A list with a duplicate has had no effect. */
        for (size_t i = 0; m->is_duplicate && i < x->n_items; i++)
                is_repeated |= !x->items[i].is_confirmed;
        if (is_repeated)
                send_part(x, 0);
        for (size_t i = 1; !is_repeated && i < x->n_parts; i++)
                send_part(x, i);
        relay_await(x, is_repeated ? on_home : on_others);
}

void relay_once(struct relay *x) {
        if (!read_items(x)) {
                request_fail(x->request, DRMQ_ERROR_MALFORMED, "The list of ids is malformed");
                return;
        }
        send_part(x, 0);
        relay_await(x, on_home);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "client/haul.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "batch/excerpt.h"
#include "proto/table.h"

/* Keeps the memory that messages point to. */
struct haul_batch {
        struct haul_batch *next;
        struct slice bytes;
        struct batch_iterator iterator;
        uint8_t ids[];
};

void haul_done(struct haul *h) {
        while (h->batches) {
                struct haul_batch *b = h->batches;

                h->batches = b->next;
                batch_iterator_done(&b->iterator);
                slice_done(&b->bytes);
                mem_free(b);
        }
        mem_free(h->items);
        *h = (struct haul){};
}

static int place_compare(const void *key, const void *element) {
        return CMP(*(const uint64_t *) key, ((const struct topic_place *) element)->id);
}

/* Adds the items of a delivery, as offsets whose batch is missing. */
static int
add_run(struct haul *h, const struct haul_source *source, const Drmq__Proto__GroupDelivery *d) {
        const struct topic_place *p = bsearch(
                &d->partition_id, source->places, source->n_places, sizeof(*p), place_compare);

        if (!p || d->delivery == 0)
                return -EPROTO;
        if (!grow(h->items, h->n_allocated, h->n + (size_t) (d->last_offset - d->first_offset) + 1))
                return -ENOMEM;
        for (uint64_t offset = d->first_offset; offset <= d->last_offset; offset++)
                h->items[h->n++] = (struct haul_item){
                        .message = { .topic = source->topic,
                                     .partition = p->number,
                                     .delivery = d->delivery,
                                     .is_limited = d->is_limited,
                                     .n_snoozes = d->n_snoozes },
                        .receipt = { p->shard,
                                     { p->id,
                                       d->group_id,
                                       offset,
                                       offset,
                                       d->n_resets,
                                       d->delivery } },
                        .attempt = d->n_failures + 1,
                        .has_crashed = d->has_crashed,
                        .awaits_start = d->awaits_start,
                        .is_last_attempt = d->is_last_attempt,
                        .fate = SETTLE_NACK,
                };
        return 0;
}

/* Gives up to @n items of one run their records from a batch. Returns how many it covers, or a negative errno. */
static int fill_run(struct haul *h,
                    struct haul_item *items,
                    size_t n,
                    const struct fetch_slice *row,
                    struct slice bytes) {
        const uint64_t first = items->receipt.run.first_offset;
        struct haul_batch *b;
        struct record record;
        struct batch_view v;
        uint64_t last;
        int r;

        if (batch_view_init(bytes.data, bytes.size, &v) != 0 || batch_verify(&v) < 0)
                return -EBADMSG;
        last = (uint64_t) batch_last_offset(&v);
        if (le64_get(row->partition_id) != items->receipt.run.partition_id || last < first)
                return -EPROTO;
        n = (size_t) MIN((uint64_t) n - 1, last - first) + 1;
        b = new0(struct haul_batch, 1);
        if (!b)
                return -ENOMEM;
        b->bytes = slice_ref(bytes);
        b->next = h->batches;
        h->batches = b;

        /* Compaction leaves gaps, which only their holder can finish. */
        for (size_t i = 0; i < n; i++)
                items[i].fate = SETTLE_ACK;
        r = batch_iterator_init(&b->iterator, &v, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX);
        while (r >= 0 && (r = batch_iterator_next(&b->iterator, &record)) > 0) {
                const uint64_t i = (uint64_t) record.offset - first;

                if ((uint64_t) record.offset < first)
                        continue;
                if (i >= n)
                        break;
                items[i].message.record = record;
                items[i].message.expires_at_ms = (int64_t) le64_get(row->expires_at_ms);
                items[i].message.priority = row->priority;
                items[i].message.due_ms =
                        (int64_t) MAX(le64_get(row->append_time_ms), le64_get(row->not_before_ms));
                items[i].fate = 0;
        }
        for (size_t i = 0; r == -ENOMEM && i < n; i++)
                items[i].fate = SETTLE_RELEASE;
        /* The last offset of a batch that cannot be decoded stands for all of it, as in parcel_reject(). */
        if (r < 0 && r != -ENOMEM && first + n - 1 == last && items[n - 1].fate != 0)
                items[n - 1].fate = SETTLE_REJECT;
        return r == -ENOMEM ? r : (int) n;
}

/* The batches come in the order of the deliveries, and none serves two of them. */
static int add_deliveries(struct haul *h,
                          const struct haul_source *source,
                          const Drmq__Proto__GroupFetchResponse *m,
                          struct slice table,
                          struct slice body) {
        const struct fetch_slice *row = (const void *) table.data;
        size_t n_rows = table.size / sizeof(*row);
        const size_t end = h->n + source->n_max;

        for (size_t i = 0; i < m->n_delivery; i++) {
                const Drmq__Proto__GroupDelivery *d = m->delivery[i];
                size_t at = h->n;
                int r;

                if (d->last_offset < d->first_offset || d->last_offset >= INT64_MAX ||
                    d->last_offset - d->first_offset >= end - h->n)
                        return -EPROTO;
                for (r = add_run(h, source, d); r >= 0 && at < h->n; at += (size_t) r) {
                        struct slice bytes = body;

                        if (n_rows-- == 0 || le32_get(row->batch_bytes) > body.size)
                                return -EPROTO;
                        bytes.size = le32_get(row->batch_bytes);
                        body.data += bytes.size;
                        body.size -= bytes.size;
                        r = fill_run(h, h->items + at, h->n - at, row++, bytes);
                }
                if (r < 0)
                        return r;
        }
        return 0;
}

/* If an allocation fails, the ids stay unknown. */
static void add_ids(struct haul *h, size_t first, ProtobufCBinaryData ids) {
        struct haul_batch *b = ids.len > 0 ? mem_alloc0(sizeof(*b) + ids.len) : NULL;
        struct byte_reader r;

        if (!b)
                return;
        b->next = h->batches;
        h->batches = b;
        byte_reader_init(&r, memcpy(b->ids, ids.data, ids.len), ids.len);
        for (size_t i = first; i < h->n; i++) {
                struct run_text *id = &h->items[i].message.job_id;

                id->p = byte_reader_blob(&r, &id->n);
                id->n = MIN(id->n, (size_t) RUN_TEXT_MAX);
        }
}

int haul_add(struct haul *h,
             const struct haul_source *source,
             const Drmq__Proto__GroupFetchResponse *m,
             struct slice table,
             struct slice body) {
        const size_t first = h->n;
        const int r = add_deliveries(h, source, m, table, body);
        const struct haul_item *previous = NULL;

        add_ids(h, first, m->job_ids);
        for (size_t i = first; i < h->n; i++) {
                struct haul_item *item = h->items + i;

                if (item->fate != 0)
                        continue;
                if (previous && previous->message.partition == item->message.partition &&
                    previous->message.priority == item->message.priority)
                        item->rank = previous->rank + 1;
                previous = item;
                h->n_messages++;
        }
        return r;
}

static int item_compare(const void *a, const void *b) {
        const struct haul_item *x = a, *y = b;

        return CMP(x->fate, y->fate)                                    ?:
               CMP(y->message.priority, x->message.priority)            ?:
               CMP(x->rank, y->rank)                                    ?:
               CMP(x->turn, y->turn)                                    ?:
               CMP(x->receipt.run.first_offset, y->receipt.run.first_offset);
}

void haul_sort(struct haul *h, uint64_t seed) {
        for (size_t i = 0; i < h->n; i++)
                h->items[i].turn = h->items[i].message.partition ^ (uint32_t) seed;
        if (h->n > 1)
                qsort(h->items, h->n, sizeof(h->items[0]), item_compare);
}

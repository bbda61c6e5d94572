/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-mirror/kafka/records.h"

#include <stdlib.h>

#include "base/alloc.h"

static int aborted_compare(const void *a, const void *b) {
        const struct wire_aborted *x = a, *y = b;

        return CMP(x->producer_id, y->producer_id) ?: CMP(x->first_offset, y->first_offset);
}

/* A producer has one transaction at a time, so only the last aborted one that has begun can contain the batch. */
static bool is_committed_data(struct wire_partition *p, const struct batch_view *v) {
        const struct wire_aborted key = { .producer_id = v->producer_id,
                                          .first_offset = batch_last_offset(v) };
        size_t low = 0, high = batch_is_transactional(v) ? p->n_aborted : 0;

        while (low < high) {
                const size_t middle = (low + high) / 2;

                if (aborted_compare(p->aborted + middle, &key) <= 0)
                        low = middle + 1;
                else
                        high = middle;
        }
        if (low > 0 && p->aborted[low - 1].producer_id == v->producer_id &&
            !p->aborted[low - 1].has_ended) {
                p->aborted[low - 1].has_ended = batch_is_control(v);
                return false;
        }
        return !batch_is_control(v) && v->n_records > 0;
}

static void reject(struct source_fetch *f, int error, const char *text) {
        if (f->next == f->from) {
                f->error = error;
                f->text = text;
        }
}

int32_t records_select(struct wire_partition *p, struct batch_list *list, struct source_fetch *f) {
        const uint8_t *data = p->records.n > 0 ? p->records.slices->data : NULL;
        size_t left = data ? p->records.slices->size : 0;
        int32_t epoch = -1;
        struct batch_view v;

        if (p->n_aborted > 1)
                qsort(p->aborted, p->n_aborted, sizeof(*p->aborted), aborted_compare);
        /* The last batch may be incomplete. All formats have their length and their magic byte in the same place. */
        for (f->next = f->from; left >= BATCH_CHECKED_FROM; data += v.size, left -= v.size) {
                const struct batch_header *h = (const struct batch_header *) data;

                if (h->magic < BATCH_MAGIC) {
                        reject(f,
                               -EPROTONOSUPPORT,
                               "its messages have a format from before Kafka 0.11, which DRMQ cannot store");
                        break;
                }
                if (be32_get(h->length) > left - BATCH_LENGTH_FROM)
                        break;
                if (batch_view_init(data, left, &v) < 0 || batch_verify(&v) < 0 ||
                    (f->next > f->from && v.base_offset < f->next)) {
                        reject(f, -EBADMSG, "Kafka sent a corrupt batch");
                        break;
                }
                if (is_committed_data(p, &v) && batch_next_offset(&v) > f->from) {
                        if (!grow(list->all, list->n_allocated, f->n_batches + 1)) {
                                reject(f, -ENOMEM, "out of memory");
                                break;
                        }
                        list->all[f->n_batches++] = (struct source_batch){ .view = v };
                }
                f->next = MAX(f->next, batch_next_offset(&v));
                epoch = v.leader_epoch;
        }
        f->batches = list->all;
        return epoch;
}

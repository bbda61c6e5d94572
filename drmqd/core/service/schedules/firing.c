/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/schedules/firing.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/text/job-result.h"
#include "batch/builder.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/groups/outcomes.h"
#include "drmqd/core/service/topic-policy.h"
#include "state/topics/schedule-message.h"

#define ITEMS_MAX 16384u
#define MESSAGES_BYTES ((size_t) 2 << 20)
#define BATCH_BYTES (UINT64_C(64) << 10)

void firing_done(struct firing *f) {
        for (size_t i = 0; i < f->n_batches; i++)
                slice_done(&f->batches[i].data);
        mem_free(f->batches);
        mem_free(f->items);
        *f = (struct firing){};
}

bool firing_is_full(const struct firing *f) {
        return f->n_items >= ITEMS_MAX || f->message_bytes >= MESSAGES_BYTES;
}

static bool has_message(const struct firing_item *item) {
        return item->kind == FIRING_OCCURRENCE || item->kind == FIRING_RUN;
}

static int64_t ttl_of(const struct schedule *x) {
        struct schedule_message m;
        uint64_t ms;

        (void) schedule_message_decode(x->message, x->message_bytes, &m);
        for (const struct record_header *h = m.headers; h < m.headers + m.n_headers; h++)
                if (h->key_size == strlen(SCHEDULE_HEADER_TTL) &&
                    memcmp(h->key, SCHEDULE_HEADER_TTL, h->key_size) == 0 &&
                    result_parse_number(h->value, h->value_size, &ms))
                        return (int64_t) MIN(ms, (uint64_t) JOB_DELAY_MS_MAX);
        return 0;
}

int firing_add(struct firing *f, const struct firing_item *item) {
        if (!grow(f->items, f->n_items_allocated, f->n_items + 1))
                return -ENOMEM;
        f->items[f->n_items++] = *item;
        if (has_message(item)) {
                f->items[f->n_items - 1].ttl_ms = ttl_of(item->schedule);
                f->message_bytes += item->schedule->message_bytes + strlen(item->schedule->name);
        }
        return 0;
}

/* ---- Messages ---- */

static void add_header(struct schedule_message *m, const char *name, const char *value) {
        m->headers[m->n_headers++] = (struct record_header){
                (const uint8_t *) name, strlen(name), (const uint8_t *) value, strlen(value)
        };
}

static int append_message(struct builder *to, const struct firing_item *item, int64_t now_ms) {
        const struct schedule *x = item->schedule;
        char time[24], missed[24];
        struct schedule_message m;

        (void) schedule_message_decode(x->message, x->message_bytes, &m);
        add_header(&m, SCHEDULE_HEADER, x->name);
        if (item->kind == FIRING_OCCURRENCE) {
                (void) snprintf(time, sizeof(time), "%" PRIi64, item->status.last_ms);
                add_header(&m, SCHEDULE_HEADER "-time", time);
        }
        if (item->n_missed > 0) {
                (void) snprintf(missed, sizeof(missed), "%" PRIu64, item->n_missed);
                add_header(&m, SCHEDULE_HEADER "-missed", missed);
        }
        return builder_append(
                to, m.key, m.key_size, m.value, m.value_size, m.headers, m.n_headers, now_ms);
}

static int compare_destinations(const struct firing_item *a, const struct firing_item *b) {
        return CMP(a->schedule->partition_id, b->schedule->partition_id)
                       ?: CMP(a->schedule->priority, b->schedule->priority) ?: CMP(a->ttl_ms, b->ttl_ms);
}

/* Items for one destination keep their order, which is that of their times. */
static int compare_items(const void *a, const void *b) {
        const struct firing_item *x = *(struct firing_item *const *) a;
        const struct firing_item *y = *(struct firing_item *const *) b;

        return compare_destinations(x, y) ?: CMP(x, y);
}

/* Makes one batch of the first items, and notes it in the head. Returns their number, or -ENOMEM. */
static int add_batch(struct firing *f,
                     const struct broker *b,
                     struct shard *s,
                     struct firing_item **items,
                     size_t n,
                     int64_t time_ms) {
        const uint64_t partition_id = items[0]->schedule->partition_id;
        const int64_t now_ms = shard_now_ms(s);
        struct firing_batch batch = {
                .partition_id = partition_id,
                .base_offset = head_next_offset(&s->head, partition_id),
                .priority = items[0]->schedule->priority,
                .expires_at_ms = items[0]->ttl_ms > 0 ? now_ms + items[0]->ttl_ms : 0,
        };
        struct builder builder;
        struct batch_view v;
        size_t k = 0;
        int r = 0;

        builder_init(&builder, (size_t) MIN(BATCH_BYTES, b->batch_bytes_max), BATCH_BYTES_MAX);
        for (; k < n && compare_destinations(items[0], items[k]) == 0; k++) {
                struct schedule_status *status = &items[k]->status;

                r = append_message(&builder, items[k], now_ms);
                if (r < 0)
                        break;
                *(items[k]->kind == FIRING_RUN ? &status->run_offset : &status->last_offset) =
                        batch.base_offset + k;
        }
        if (r >= 0 || r == -ENOBUFS)
                r = grow(f->batches, f->n_batches_allocated, f->n_batches + 1)
                            ? builder_seal(&builder, &SEAL_INIT, &batch.data)
                            : -ENOMEM;
        builder_done(&builder);
        if (r < 0)
                return r;

        batch.traffic = (struct traffic){ .n_produced = k, .produced_bytes = batch.data.size };
        f->batches[f->n_batches++] = batch;
        r = batch_view_init(batch.data.data, batch.data.size, &v);
        assert(r == 0); /* it was built here */
        if (topic_policy_of(b, partition_id)->values[POLICY_TIMESTAMPS] == TIMESTAMPS_APPEND)
                batch_set_append_time(&v, time_ms);
        r = head_add(&s->head, shard_next_ticket(s), partition_id, &v, batch.base_offset, time_ms);
        return r < 0 ? r : (int) k;
}

static int add_batches(struct firing *f, struct broker *b, struct shard *s, int64_t time_ms) {
        _cleanup_(mem_freep) struct firing_item **sorted = new (struct firing_item *, f->n_items);
        size_t n = 0;

        if (!sorted)
                return -ENOMEM;
        for (size_t i = 0; i < f->n_items; i++)
                if (has_message(f->items + i))
                        sorted[n++] = f->items + i;
        qsort(sorted, n, sizeof(void *), compare_items);

        for (size_t i = 0; i < n;) {
                const int k = add_batch(f, b, s, sorted + i, n - i, time_ms);

                if (k < 0)
                        return k;
                i += (size_t) k;
        }
        return 0;
}

/* ---- The entry ---- */

int firing_prepare(const struct firing *f, struct broker *b, struct shard *s) {
        uint64_t partition_id = 0;
        bool has_ttl = false;

        for (const struct firing_item *i = f->items; i < f->items + f->n_items; i++) {
                if (!has_message(i))
                        continue;
                if (i->schedule->partition_id != partition_id &&
                    policy_reset_offsets(b, s, i->schedule->partition_id) < 0)
                        return -ENOMEM;
                partition_id = i->schedule->partition_id;
                if (i->schedule->priority > 0)
                        coordinator_index_priorities(s->coordinator);
                has_ttl |= i->ttl_ms > 0;
        }
        if (has_ttl)
                policy_prepare_expiry(s);
        return 0;
}

static void write_statuses(const struct firing *f, struct byte_writer *w) {
        for (const struct firing_item *i = f->items; i < f->items + f->n_items; i++)
                schedule_write_status(w, i->id, i->kind == FIRING_FORGET ? NULL : &i->status);
        if (f->call != 0)
                group_write_call(w, f->call);
}

struct proposal *
firing_build(struct firing *f, struct broker *b, struct shard *s, int64_t time_ms) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        int r = add_batches(f, b, s, time_ms);
        const unsigned n = (unsigned) f->n_batches;

        if (r >= 0)
                p = n > 0 ? proposal_new(ENTRY_PRODUCE, n + 1) : proposal_new(ENTRY_GROUP, 0);
        for (unsigned i = 0; p && i < n; i++)
                p->slices[i] = (struct entry_slice){
                        .partition_id = f->batches[i].partition_id,
                        .base_offset = f->batches[i].base_offset,
                        .priority = f->batches[i].priority,
                        .expires_at_ms = f->batches[i].expires_at_ms,
                        .batch = f->batches[i].data.data,
                        .batch_bytes = (uint32_t) f->batches[i].data.size,
                };
        if (!BUG(FIRE_APART) || n == 0)
                write_statuses(f, &w);
        if (p)
                r = n > 0 ? outcomes_add(p, n, s, &w, shard_next_ticket(s), time_ms)
                          : proposal_take_body(p, &w);
        if (p && r >= 0)
                return TAKE_PTR(p);
        shard_forget_head(s);
        return NULL;
}

void firing_count(const struct firing *f, struct metrics *m) {
        for (size_t i = 0; i < f->n_batches; i++)
                metrics_add(m, f->batches[i].partition_id, &f->batches[i].traffic);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/timestamps.h"

#include "base/alloc.h"
#include "drmqd/core/cold/read.h"

#define SPAN_BYTES ((size_t) 4 << 20)
/* Enough for half a terabyte. At the limit all spans are forgotten. */
#define SPANS_MAX 131072u

/* A partition's spans do not overlap. Committed messages never change, so a span stays valid. */
struct known_span {
        struct map_node node; /* by partition and end */
        uint64_t partition_id;
        struct timestamp_span span;
};

struct timestamps {
        struct map spans;
};

static int span_compare(const void *key, const struct map_node *n) {
        const struct known_span *a = key, *b = CONTAINER_OF(n, struct known_span, node);

        return CMP(a->partition_id, b->partition_id) ?: CMP(a->span.end, b->span.end);
}

void timestamps_forget(struct broker *b) {
        if (!b->timestamps)
                return;
        MAP_FOREACH(&b->timestamps->spans, n) {
                map_remove(&b->timestamps->spans, n);
                mem_free(CONTAINER_OF(n, struct known_span, node));
        }
        b->timestamps = mem_free(b->timestamps);
}

/* Returns the partition's first span that ends after @offset, or NULL. */
static const struct timestamp_span *
find_span(const struct broker *b, uint64_t partition_id, uint64_t offset) {
        const struct known_span key = { .partition_id = partition_id, .span.end = offset + 1 };
        struct map_node *n = b->timestamps ? map_find_ge(&b->timestamps->spans, &key) : NULL;
        const struct known_span *k = n ? CONTAINER_OF(n, struct known_span, node) : NULL;

        return k && k->partition_id == partition_id ? &k->span : NULL;
}

/* If an allocation fails, the span is read again the next time. */
static void remember_span(struct broker *b, const struct timestamp_search *t) {
        const struct timestamp_span *next = find_span(b, t->partition_id, t->span.first);
        struct known_span *k;

        if (t->has_met_open || (next && next->first < t->span.end))
                return;
        if (b->timestamps && b->timestamps->spans.n_nodes >= SPANS_MAX)
                timestamps_forget(b);
        if (!b->timestamps) {
                b->timestamps = new (struct timestamps, 1);
                if (!b->timestamps)
                        return;
                map_init(&b->timestamps->spans, span_compare);
        }
        k = new0(struct known_span, 1);
        if (!k)
                return;
        k->partition_id = t->partition_id;
        k->span = t->span;
        (void) map_insert(&b->timestamps->spans, k, &k->node, NULL); /* it overlaps none */
}

/* Moves past an evicted extent without a match. Returns whether it did. */
static bool
skip_cold(const struct partition *p, uint64_t evicted_offset, struct timestamp_search *t) {
        const struct cold_extent *e = t->offset < evicted_offset && !t->reads_cold
                                              ? cold_find(p, t->offset, PACK_KEY_OFFSET, t->offset)
                                              : NULL;

        if (!e || e->max_timestamp_ms >= t->time_ms ||
            (t->wants_highest && e->first_offset < t->offset))
                return false;

        t->has_guessed |= t->wants_highest;
        t->highest_ms = MAX(t->highest_ms, e->max_timestamp_ms);
        t->offset = e->next_offset;
        return true;
}

/* Moves past deleted messages and known spans without a match. Returns where the next read ends. */
static uint64_t skip(const struct broker *b,
                     const struct shard *s,
                     const struct partition *p,
                     struct timestamp_search *t) {
        const uint64_t evicted_offset = store_evicted_offset(shard_log_store(s->log), p->id);

        for (;;) {
                const struct timestamp_span *span;
                const struct offset_range *dead;

                t->offset = partition_next_live(p, MAX(t->offset, p->first_offset));
                if (skip_cold(p, evicted_offset, t))
                        continue;
                span = find_span(b, p->id, t->offset);
                /* The highest timestamp of a span that is partly deleted may no longer exist. */
                if (!span || span->first > t->offset || span->highest_ms >= t->time_ms ||
                    (t->wants_highest && span->first < t->offset)) {
                        dead = partition_dead_from(p, t->offset);
                        return MIN(t->end_offset,
                                   MIN(dead ? dead->first : UINT64_MAX,
                                       !span                     ? UINT64_MAX
                                       : span->first > t->offset ? span->first
                                                                 : span->end));
                }
                t->highest_ms = MAX(t->highest_ms, span->highest_ms);
                t->offset = span->end;
        }
}

static void restart(struct timestamp_search *t, int64_t time_ms) {
        t->time_ms = time_ms;
        t->offset = 0;
        t->must_search_store = !t->wants_highest;
}

static struct store_query query_of(const struct timestamp_search *t) {
        return (struct store_query){
                .partition_id = t->partition_id,
                .what = PACK_KEY_TIMESTAMP,
                .key = (uint64_t) t->time_ms,
                .limit_offset = t->end_offset,
                .max_bytes = 1,
        };
}

/* Skips the evicted batches that are too old. If all are, prepares the search of the store. */
static int search_cold(struct broker *b, const struct shard *s, struct timestamp_search *t) {
        _cleanup_(store_result_done) struct store_result result = {};
        struct store *store = shard_log_store(s->log);
        const struct store_query q = query_of(t);
        const int r = store_query_is_evicted(store, &q) ? cold_read(b, s, &q, &result) : 0;

        if (r < 0)
                return r;

        t->must_search_store = false;
        if (r > 0)
                t->offset = result.slices[0].base_offset;
        else if (store_next_offset(store, t->partition_id) > 0)
                t->store = store_ref(store);
        return 0;
}

/* Only the event loop may look at the aborted ranges. Return: 1; -ENOMEM. */
static int hide_aborted(const struct state *state, struct timestamp_search *t) {
        const struct partition *p = state_partition(state, t->partition_id);
        size_t n;
        const struct log_read_slice *slices = log_read_slices(t->read, &n);

        for (size_t i = 0; i < n; i++) {
                struct batch_view v;

                if (batch_view_init(slices[i].batch.data, slices[i].batch.size, &v) < 0)
                        continue;
                t->has_met_open |= p && slices[i].base_offset >= partition_stable_offset(p);
                if ((batch_is_control(&v) ||
                     transaction_batch_is_aborted(state, t->partition_id, &v)) &&
                    log_read_hide(t->read, i) < 0)
                        return -ENOMEM;
        }
        t->stage = TIMESTAMP_HIDDEN;
        return 1;
}

int timestamp_search_step(struct broker *b, struct shard *s, struct timestamp_search *t) {
        const struct partition *p = state_partition(s->state, t->partition_id);
        uint64_t limit;
        int r;

        if (t->stage == TIMESTAMP_HIDING)
                return hide_aborted(s->state, t);
        timestamp_search_done(t);
        if (!t->is_started) {
                t->is_started = true;
                t->io = b->io;
                t->now_ms = clock_is_sure(&b->clock) ? clock_now_ms(&b->clock) : 0;
                t->found_ms = t->highest_ms = -1;
                restart(t, t->wants_highest ? INT64_MAX : t->time_ms);
        }
        if (t->found_ms >= 0)
                return 0;
        r = t->must_search_store ? search_cold(b, s, t) : 0;
        if (r < 0)
                return r;
        if (t->store)
                return 1;
        if (t->span_bytes >= SPAN_BYTES / 2) {
                remember_span(b, t);
                t->span_bytes = 0;
        }

        limit = p ? skip(b, s, p, t) : 0;
        if (t->offset >= limit && t->wants_highest && t->highest_ms >= 0) {
                t->wants_highest = false;
                restart(t, t->highest_ms);
                return timestamp_search_step(b, s, t);
        }
        if (t->offset >= limit && t->has_guessed && !t->wants_highest && !t->reads_cold) {
                t->reads_cold = t->wants_highest = true;
                t->highest_ms = -1;
                restart(t, INT64_MAX);
                return timestamp_search_step(b, s, t);
        }
        if (t->offset >= limit) {
                t->offset = t->end_offset;
                return 0;
        }
        if (t->span.end != t->offset || t->span_bytes == 0) {
                t->span = (struct timestamp_span){ t->offset, t->offset, -1 };
                t->span_bytes = 0;
        }
        r = shard_log_read(s->log, t->partition_id, t->offset, limit, SPAN_BYTES, NULL, &t->read);
        if (r >= 0)
                r = cold_fill(b, s, t->read);
        return r < 0 ? r : 1;
}

/* Skips the stored batches that are too old. */
static int search_store(struct timestamp_search *t) {
        _cleanup_(store_result_done) struct store_result result = {};
        struct store_query q = query_of(t);
        int r;

        q.skips_evicted = true;
        r = store_read(t->io, t->store, &q, &result);
        t->offset =
                r > 0 ? result.slices[0].base_offset : store_next_offset(t->store, t->partition_id);
        return MIN(r, 0);
}

static int search_batch(struct timestamp_search *t, const struct batch_view *v) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = {};
        struct record record;
        int r;

        r = batch_iterator_init(&it, v, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX);
        while (r >= 0 && (r = batch_iterator_next(&it, &record)) > 0)
                if ((uint64_t) record.offset >= t->offset && record.timestamp_ms >= t->time_ms) {
                        t->offset = (uint64_t) record.offset;
                        t->found_ms = record.timestamp_ms;
                        return 0;
                }
        /* A batch that cannot be opened matches as a whole. The consumer will report it. */
        if (r < 0 && r != -ENOMEM)
                t->found_ms = v->max_timestamp_ms;
        return r == -ENOMEM ? r : 0;
}

static bool has_transactional(const struct log_read_slice *slices, size_t n) {
        for (size_t i = 0; i < n; i++)
                if (be16_get(((const struct batch_header *) slices[i].batch.data)->attributes) &
                    (BATCH_TRANSACTIONAL | BATCH_CONTROL))
                        return true;
        return false;
}

int timestamp_search_run(struct timestamp_search *t) {
        const struct log_read_slice *slices;
        size_t n;
        int r;

        if (t->store)
                return search_store(t);
        r = t->stage == TIMESTAMP_HIDDEN ? 1 : log_read_run(t->read, /* may_block= */ true);
        if (r <= 0)
                return r ?: -EBADMSG; /* the offset is below the high watermark */

        slices = log_read_slices(t->read, &n);
        if (t->stage == TIMESTAMP_READING && has_transactional(slices, n)) {
                t->stage = TIMESTAMP_HIDING;
                return 0;
        }
        for (size_t i = 0; i < n; i++) {
                const int64_t expires_ms = slices[i].expires_at_ms;
                struct batch_view v;
                bool is_live;

                r = batch_view_init(slices[i].batch.data, slices[i].batch.size, &v);
                is_live = r >= 0 && v.n_records > 0 && (expires_ms <= 0 || expires_ms > t->now_ms);
                if (is_live) {
                        t->span.highest_ms = MAX(t->span.highest_ms, v.max_timestamp_ms);
                        t->highest_ms = MAX(t->highest_ms, v.max_timestamp_ms);
                        if (v.max_timestamp_ms >= t->time_ms)
                                r = search_batch(t, &v);
                }
                if (r < 0 || t->found_ms >= 0)
                        return MIN(r, 0);
                t->offset = t->span.end = (uint64_t) batch_next_offset(&v);
                t->span_bytes += v.size;
                /* A header can promise a match that its records lack. Other jobs run before the next is decompressed. */
                if (v.max_timestamp_ms >= t->time_ms && is_live && batch_codec(&v) != CODEC_NONE)
                        break;
        }
        return 0;
}

void timestamp_search_done(struct timestamp_search *t) {
        t->read = log_read_free(t->read);
        t->store = store_unref(t->store);
        t->stage = TIMESTAMP_READING;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/timestamp-spans.h"

#include "base/alloc.h"
#include "log/store/store.h"

/* When there are SPANS_MAX spans, all are forgotten. That happens at most once in FORGET_USEC, so
 * that a request does not scan a log repeatedly. */
#define SPANS_MAX 131072u
#define FORGET_USEC USEC_PER_MINUTE
/* A scan is worthwhile if it reads at most this many times the bytes that the searches would
 * otherwise read through the index. */
#define SCAN_FACTOR 32u
/* A scan divides a log into about this many spans, unless they would be shorter than the minimum. */
#define SPANS_PER_LOG 16384u
#define SPAN_BYTES_MIN ((size_t) 8 << 10)
#define SCAN_BYTES ((size_t) 16 << 20)

struct known_span {
        struct map_node node; /* by partition and end */
        uint64_t partition_id;
        struct timestamp_span span;
};

struct timestamps {
        struct map spans;
        usec_t forget_usec;
        struct scanned {
                uint64_t shard, index;
        } scanned[256]; /* by shard number, modulo their count */
};

struct span_scan {
        struct log_scan *entries;
        struct map spans;
        size_t span_bytes;
        uint64_t shard, index, to_index;
};

static int span_compare(const void *key, const struct map_node *n) {
        const struct known_span *a = key, *b = CONTAINER_OF(n, struct known_span, node);

        return CMP(a->partition_id, b->partition_id) ?: CMP(a->span.end, b->span.end);
}

static struct known_span *span_of(const struct map_node *n, uint64_t partition_id) {
        struct known_span *k = n ? CONTAINER_OF(n, struct known_span, node) : NULL;

        return k && k->partition_id == partition_id ? k : NULL;
}

static void free_spans(struct map *spans) {
        MAP_FOREACH(spans, n) {
                map_remove(spans, n);
                mem_free(CONTAINER_OF(n, struct known_span, node));
        }
}

static struct known_span *
insert(struct map *spans, uint64_t partition_id, const struct timestamp_span *span) {
        struct known_span *k = new (struct known_span, 1);

        if (!k)
                return NULL;
        *k = (struct known_span){ .partition_id = partition_id, .span = *span };
        return map_insert(spans, k, &k->node, NULL) < 0 ? mem_free(k) : k;
}

void spans_forget(struct broker *b) {
        if (b->timestamps)
                free_spans(&b->timestamps->spans);
        b->timestamps = mem_free(b->timestamps);
}

const struct timestamp_span *
spans_find(const struct broker *b, uint64_t partition_id, uint64_t offset) {
        const struct known_span key = { .partition_id = partition_id, .span.end = offset + 1 };
        const struct known_span *k =
                b->timestamps ? span_of(map_find_ge(&b->timestamps->spans, &key), partition_id)
                              : NULL;

        return k ? &k->span : NULL;
}

const struct timestamp_span *spans_next(const struct timestamp_span *span) {
        const struct known_span *k = CONTAINER_OF(span, struct known_span, span);

        k = span_of(map_next(&k->node), k->partition_id);
        return k && k->span.first == span->end ? &k->span : NULL;
}

static bool make_room(struct broker *b) {
        if (b->timestamps && b->timestamps->spans.n_nodes < SPANS_MAX)
                return true;
        if (b->timestamps && io_now(b->io) < b->timestamps->forget_usec)
                return false;

        spans_forget(b);
        b->timestamps = new0(struct timestamps, 1);
        if (!b->timestamps)
                return false;
        map_init(&b->timestamps->spans, span_compare);
        b->timestamps->forget_usec = usec_add(io_now(b->io), FORGET_USEC);
        return true;
}

void spans_add(struct broker *b,
               uint64_t partition_id,
               const struct timestamp_span *span,
               size_t min_bytes) {
        const struct known_span key = { .partition_id = partition_id, .span.end = span->first };
        const struct timestamp_span *next = spans_find(b, partition_id, span->first);
        struct known_span *previous;

        if ((next && next->first < span->end) || !make_room(b))
                return; /* T1 */

        previous = span_of(map_find(&b->timestamps->spans, &key), partition_id);
        if (previous && previous->span.n_bytes < min_bytes) {
                previous->span.end = span->end;
                previous->span.highest_ms = MAX(previous->span.highest_ms, span->highest_ms);
                previous->span.n_bytes += span->n_bytes;
        } else
                (void) insert(&b->timestamps->spans, partition_id, span);
}

/* ---- Scans ---- */

static struct scanned *scanned_of(const struct broker *b, uint64_t shard) {
        return b->timestamps ? b->timestamps->scanned + shard % ELEMENTSOF(b->timestamps->scanned)
                             : NULL;
}

struct span_scan *span_scan_new(struct broker *b,
                                struct shard *s,
                                uint64_t after_index,
                                uint64_t to_index,
                                uint64_t wanted_bytes) {
        const struct scanned *scanned = make_room(b) ? scanned_of(b, s->number) : NULL;
        const uint64_t first_index = shard_log_first_index(s->log);
        uint64_t log_bytes;
        struct shard_log_stats stats;
        struct span_scan *x;

        if (!scanned)
                return NULL;
        if (scanned->shard == s->number)
                after_index = MAX(after_index, scanned->index);
        after_index = MAX(after_index, MAX(shard_log_store(s->log)->last_index, first_index - 1));
        to_index = MIN(to_index, shard_log_written_index(s->log));
        if (after_index >= to_index)
                return NULL;

        shard_log_stats(s->log, &stats);
        log_bytes = stats.n_bytes - stats.store_bytes;
        if (wanted_bytes <
            log_bytes / (to_index + 1 - first_index) * (to_index - after_index) / SCAN_FACTOR)
                return NULL;
        x = new (struct span_scan, 1);
        if (!x)
                return NULL;
        *x = (struct span_scan){
                .span_bytes = MAX(SPAN_BYTES_MIN, (size_t) (log_bytes / SPANS_PER_LOG)),
                .shard = s->number,
                .to_index = to_index,
        };
        map_init(&x->spans, span_compare);
        if (shard_log_scan(s->log, after_index + 1, to_index, ENTRY_VERIFY_HEADER, &x->entries) < 0)
                return span_scan_free(x);
        return x;
}

static void scan_batch(struct span_scan *x, const struct entry_slice *s) {
        const struct known_span key = { .partition_id = s->partition_id, .span.end = UINT64_MAX };
        struct known_span *k = span_of(map_find_le(&x->spans, &key), s->partition_id);
        struct batch_view v;

        if (batch_view_init(s->batch, s->batch_bytes, &v) != 0 || batch_verify(&v) < 0 ||
            (uint64_t) v.base_offset != s->base_offset || (k && k->span.end > s->base_offset))
                return; /* T1, T2 */

        if (!k || k->span.end < s->base_offset || k->span.n_bytes >= x->span_bytes)
                k = insert(&x->spans,
                           s->partition_id,
                           &(struct timestamp_span){
                                   .first = s->base_offset,
                                   .end = s->base_offset + 1,
                                   .highest_ms = -1,
                                   .position = log_scan_position(x->entries, s->base_offset),
                           });
        if (!k)
                return;
        k->span.end = (uint64_t) batch_next_offset(&v);
        k->span.n_bytes += v.size;
        if (v.n_records == 0 || batch_is_control(&v))
                return;
        k->span.highest_ms = MAX(k->span.highest_ms, v.max_timestamp_ms);
}

void span_scan_run(struct span_scan *x) {
        while (x->index == 0 || log_scan_bytes_read(x->entries) < SCAN_BYTES) {
                struct entry e;
                const int r = log_scan_next(x->entries, &e);

                if (r == -EBADMSG)
                        continue; /* T2 */
                x->index = r > 0 ? e.index : x->to_index;
                if (r <= 0)
                        return;
                for (unsigned i = 0; i < e.n_slices; i++)
                        scan_batch(x, e.slices + i);
        }
}

uint64_t span_scan_finish(struct broker *b, struct span_scan *x) {
        struct scanned *scanned;

        MAP_FOREACH(&x->spans, n) {
                const struct known_span *k = CONTAINER_OF(n, struct known_span, node);

                spans_add(b, k->partition_id, &k->span, x->span_bytes);
        }
        scanned = scanned_of(b, x->shard);
        if (scanned && (scanned->shard != x->shard || scanned->index < x->index))
                *scanned = (struct scanned){ x->shard, x->index };
        return x->index;
}

struct span_scan *span_scan_free(struct span_scan *x) {
        if (!x)
                return NULL;

        free_spans(&x->spans);
        log_scan_free(x->entries);
        return mem_free(x);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/timestamps.h"

#include "drmqd/core/cold/read.h"
#include "drmqd/core/node/route.h"

/* A search begins with a small read, because the first batch usually matches. Its later reads grow
 * up to the maximum. */
#define READ_BYTES_MIN ((size_t) 16 << 10)
#define READ_BYTES_MAX ((size_t) 4 << 20)
#define SPAN_BYTES_MIN ((size_t) 2 << 20)
/* A scan needs at least this many searches. For fewer, the indexes of their partitions are
 * cheaper. */
#define SCAN_SEARCHES_MIN 4u
#define WASTE_FACTOR 4u

/* Moves past an evicted extent without a match. Returns whether it did. */
static bool
skip_cold(const struct partition *p, uint64_t evicted_offset, struct timestamp_search *t) {
        const struct cold_extent *e = t->offset < evicted_offset && !t->reads_all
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

static bool may_skip(const struct timestamp_search *t, const struct timestamp_span *span) {
        if (span->first > t->offset || span->highest_ms >= t->time_ms)
                return false;
        return !t->wants_highest || (span->first == t->offset && span->end <= t->end_offset);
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
                span = t->wants_highest && t->reads_all ? NULL : spans_find(b, p->id, t->offset);
                if (!span || !may_skip(t, span)) {
                        dead = partition_dead_from(p, t->offset);
                        return MIN(t->end_offset,
                                   MIN(dead ? dead->first : UINT64_MAX,
                                       !span                     ? UINT64_MAX
                                       : span->first > t->offset ? span->first
                                                                 : span->end));
                }
                t->highest_ms = MAX(t->highest_ms, span->highest_ms);
                t->has_guessed |= t->wants_highest;
                t->offset = span->end;
                while (!t->wants_highest && (span = spans_next(span)) && may_skip(t, span))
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
        _cleanup_(read_result_done) struct read_result result = {};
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

static int prepare_read(struct broker *b,
                        struct shard *s,
                        const struct partition *p,
                        struct timestamp_search *t,
                        uint64_t limit) {
        const struct timestamp_span *span = spans_find(b, t->partition_id, t->offset);
        const bool is_known = span && span->first <= t->offset;
        size_t n;
        int r;

        if (t->span.end != t->offset || t->span.n_bytes == 0) {
                t->span = (struct timestamp_span){ .first = t->offset,
                                                   .end = t->offset,
                                                   .highest_ms = -1 };
        }
        if (t->stage == TIMESTAMP_READ && log_read_slices(t->read, &n)->base_offset == t->offset)
                return 1;

        timestamp_search_done(t);
        t->shard = s->number;
        if (!is_known && t->offset >= store_next_offset(shard_log_store(s->log), p->id))
                t->unscanned_bytes = (t->end_offset - t->offset) *
                                     (p->n_bytes / MAX(p->next_offset, UINT64_C(1)) + 1);
        r = shard_log_read(s->log,
                           t->partition_id,
                           t->offset,
                           limit,
                           t->read_bytes,
                           is_known ? &span->position : NULL,
                           &t->read);
        if (r >= 0)
                r = cold_fill(b, s, t->read);
        return r < 0 ? r : 1;
}

static int step(struct broker *b, struct shard *s, struct timestamp_search *t) {
        const struct partition *p = state_partition(s->state, t->partition_id);
        uint64_t limit;
        int r;

        if (t->stage == TIMESTAMP_HIDING)
                return hide_aborted(s->state, t);
        if (!t->store || t->stage != TIMESTAMP_READ)
                timestamp_search_done(t);
        t->store = store_unref(t->store);
        if (!t->is_started) {
                t->is_started = true;
                t->io = b->io;
                t->end_index = s->state->index;
                t->read_bytes = READ_BYTES_MIN;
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
        if (t->span.n_bytes >= SPAN_BYTES_MIN) {
                if (!t->has_met_open)
                        spans_add(b, t->partition_id, &t->span, /* min_bytes= */ 0);
                t->span.n_bytes = 0;
        }

        limit = p ? skip(b, s, p, t) : 0;
        if (t->offset >= limit && t->wants_highest && t->highest_ms >= 0) {
                t->wants_highest = false;
                restart(t, t->highest_ms);
                return step(b, s, t);
        }
        if (t->offset >= limit && t->has_guessed && !t->wants_highest && !t->reads_all) {
                t->reads_all = t->wants_highest = true;
                t->highest_ms = -1;
                restart(t, INT64_MAX);
                return step(b, s, t);
        }
        if (t->offset >= limit) {
                t->offset = t->end_offset;
                return 0;
        }
        return prepare_read(b, s, p, t, limit);
}

int timestamp_search_step(struct broker *b, struct shard *s, struct timestamp_search *t) {
        const int r = t->is_ready ? 1 : t->error ?: step(b, s, t);

        t->is_ready = r > 0;
        return r;
}

/* ---- In a job ---- */

/* Skips the stored batches that are too old, and keeps the first other one. */
static int
search_store(struct timestamp_search *t, struct pack_cursor *cursor, size_t *cost_bytes) {
        _cleanup_(read_result_done) struct read_result result = {};
        struct store_query q = query_of(t);
        int r;

        q.skips_evicted = true;
        q.cursor = cursor;
        r = store_read(t->io, t->store, &q, &result);
        *cost_bytes += result.n_bytes_read;
        t->offset =
                r > 0 ? result.slices[0].base_offset : store_next_offset(t->store, t->partition_id);
        t->read = r > 0 ? log_read_of_slice(result.slices, &(struct log_position){}) : NULL;
        if (t->read)
                t->stage = TIMESTAMP_READ;
        return MIN(r, 0);
}

static int
search_batch(struct timestamp_search *t, const struct batch_view *v, size_t *cost_bytes) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = {};
        struct record record;
        int r;

        r = batch_iterator_init(&it, v, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX);
        *cost_bytes += r < 0 ? TIMESTAMP_JOB_BYTES : it.decompressed.size;
        while (r >= 0 && (r = batch_iterator_next(&it, &record)) > 0) {
                if ((uint64_t) record.offset < t->offset)
                        continue;
                t->highest_ms = MAX(t->highest_ms, record.timestamp_ms);
                if (record.timestamp_ms >= t->time_ms) {
                        t->offset = (uint64_t) record.offset;
                        t->found_ms = record.timestamp_ms;
                        return 0;
                }
        }
        /* A batch that cannot be opened matches as a whole. The consumer will report it. */
        if (r < 0 && r != -ENOMEM) {
                t->highest_ms = MAX(t->highest_ms, v->max_timestamp_ms);
                if (v->max_timestamp_ms >= t->time_ms)
                        t->found_ms = v->max_timestamp_ms;
        }
        return r == -ENOMEM ? r : 0;
}

static bool has_transactional(const struct log_read_slice *slices, size_t n) {
        for (size_t i = 0; i < n; i++)
                if (be16_get(((const struct batch_header *) slices[i].batch.data)->attributes) &
                    (BATCH_TRANSACTIONAL | BATCH_CONTROL))
                        return true;
        return false;
}

static int search_read(struct timestamp_search *t, size_t *cost_bytes) {
        const struct log_read_slice *slices;
        size_t n;
        int r;

        r = t->stage == TIMESTAMP_READING ? log_read_run(t->read, /* may_block= */ true) : 1;
        *cost_bytes += MAX(log_read_bytes(t->read), (size_t) log_read_bytes_read(t->read));
        t->read_bytes = MIN(4 * t->read_bytes, READ_BYTES_MAX);
        if (r <= 0)
                return r ?: -EBADMSG; /* the offset is below the high watermark */

        slices = log_read_slices(t->read, &n);
        if (t->stage != TIMESTAMP_HIDDEN && has_transactional(slices, n)) {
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
                        /* To find the highest timestamp, decode a batch that is partly deleted,
                         * because its header may have the timestamp of a deleted message. */
                        if (v.max_timestamp_ms >= t->time_ms ||
                            (t->wants_highest && slices[i].base_offset < t->offset))
                                r = search_batch(t, &v, cost_bytes);
                        else
                                t->highest_ms = MAX(t->highest_ms, v.max_timestamp_ms);
                }
                if (r < 0 || t->found_ms >= 0)
                        return MIN(r, 0);
                t->offset = t->span.end = (uint64_t) batch_next_offset(&v);
                t->span.n_bytes += v.size;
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
        t->is_ready = false;
        t->unscanned_bytes = 0;
}

static bool wants_scan(const struct timestamp_search *t, uint64_t shard) {
        return t->unscanned_bytes > 0 && t->shard == shard;
}

void timestamp_job_prepare(struct broker *b, struct timestamp_job *j) {
        struct timestamp_search *const end = j->searches + j->n;

        for (struct timestamp_search *t = j->searches; !j->scan && t < end; t++) {
                uint64_t n = 0, n_bytes = 0;
                struct shard *s;

                if (t->unscanned_bytes == 0 ||
                    broker_route(b, t->partition_id, &s) != DRMQ_ERROR_NONE)
                        continue;
                j->scanned_shard = s->number;
                for (struct timestamp_search *u = t; u < end; u++)
                        if (wants_scan(u, s->number)) {
                                n++;
                                n_bytes += u->unscanned_bytes;
                        }
                if (n >= SCAN_SEARCHES_MIN)
                        j->scan = span_scan_new(b,
                                                s,
                                                t->scanned_index,
                                                MIN(t->end_index, s->state->index),
                                                n_bytes);
                for (struct timestamp_search *u = t; !j->scan && u < end; u++)
                        if (wants_scan(u, s->number))
                                u->unscanned_bytes = 0;
        }
}

void timestamp_job_run(struct timestamp_job *j) {
        _cleanup_(pack_cursor_done) struct pack_cursor cursor = {};
        size_t cost_bytes = 0;

        if (j->scan) {
                span_scan_run(j->scan);
                return;
        }
        for (struct timestamp_search *t = j->searches;
             t < j->searches + j->n && cost_bytes < TIMESTAMP_JOB_BYTES;
             t++) {
                if (!t->is_ready)
                        continue;
                cursor.io = t->io;
                t->error = t->store ? search_store(t, &cursor, &cost_bytes)
                                    : search_read(t, &cost_bytes);
                t->is_ready = false;
                t->unscanned_bytes = 0;
        }
}

void timestamp_job_finish(struct broker *b, struct timestamp_job *j) {
        const uint64_t index = j->scan ? span_scan_finish(b, j->scan) : 0;
        bool has_wasted = false;

        /* A read that has read far more than it returned has filled the row cache. Restart the
         * reads that have not run yet, because each uses only the rows that existed when it was
         * prepared. */
        for (struct timestamp_search *t = j->searches; t < j->searches + j->n; t++)
                if (!t->is_ready)
                        has_wasted |= t->read && log_read_bytes_read(t->read) >
                                                         WASTE_FACTOR * log_read_bytes(t->read);
                else if (has_wasted && t->stage == TIMESTAMP_READING && t->read)
                        timestamp_search_done(t);

        for (struct timestamp_search *t = j->searches; j->scan && t < j->searches + j->n; t++)
                if (wants_scan(t, j->scanned_shard)) {
                        t->scanned_index = index;
                        timestamp_search_done(t); /* its next step uses the new spans */
                }
        j->scan = span_scan_free(j->scan);
}

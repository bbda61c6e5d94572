/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Appends fetched batches to the target. Each shard of the target has a lane: a queue of requests, of which the
 * first is in flight while the last one fills. A full lane pauses only its own partitions.
 *
 * The requests between them are sent ahead. One of those can fail only because an earlier one did, so unless it
 * succeeds as a whole, it is sent again when it is the first (M2).
 */

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "drmq-mirror/mirror.h"

#define CHUNK_BYTES ((size_t) 4 << 20)
#define DISTANT_CHUNK_BYTES ((size_t) 1 << 20)
/* A lane is full at LANE_BYTES_MAX, or at LANE_BYTES_MIN while all lanes together hold LANES_BYTES_MAX.
 * Fetches in flight are not counted. */
#define LANE_BYTES_MIN ((size_t) 256 << 10)
#define LANE_BYTES_MAX (3 * CHUNK_BYTES)
#define LANES_BYTES_MAX ((size_t) 32 << 20)
/* An append that takes longer is reported, and sent again. */
#define APPEND_USEC (5 * USEC_PER_SEC)
#define RETRY_USEC (200 * USEC_PER_MSEC)
#define BATCH_BYTES_LIMIT (REQUEST_BYTES_MAX - 256u)

struct chunk {
        struct list link;
        struct lane *lane;
        struct call call;
        bool was_sent;        /* it must not change any more */
        bool is_ahead;        /* it was not the first when it was last sent */
        struct slice results; /* if it has succeeded ahead of its turn */
        bool is_start;
        struct slice body;
        struct mirror_slice *rows;
        struct pair **pairs;
        size_t n, n_rows_allocated, n_pairs_allocated;
};

struct lane {
        struct list link;
        struct engine *mirror;
        uint64_t shard;
        struct list pairs, chunks;
        size_t n_bytes;
        bool is_paused;
        bool is_isolating; /* after a rejected request: send one topic per request to find the cause */
        struct io_timer retry;
        bool is_retrying; /* the first chunk has failed */
        char problem[CALL_TEXT_MAX];
};

static void on_appended(struct call *call,
                        int r,
                        const char *text,
                        const ProtobufCMessage *response,
                        void *userdata);

static void chunk_free(struct chunk *c) {
        list_remove(&c->link);
        call_done(&c->call);
        slice_done(&c->results);
        slice_done(&c->body);
        mem_free(c->rows);
        mem_free((void *) c->pairs);
        mem_free(c);
}

static void lane_update(struct lane *l) {
        struct engine *m = l->mirror;
        const bool is_full = l->n_bytes >=
                             (m->queued_bytes >= LANES_BYTES_MAX ? LANE_BYTES_MIN : LANE_BYTES_MAX);

        mirror_kick(m);
        if (is_full == l->is_paused)
                return;
        l->is_paused = is_full;
        m->n_paused = is_full ? m->n_paused + 1 : m->n_paused - 1;
        LIST_FOREACH(&l->pairs, p, struct pair, in_lane)
                mirror_want(m, p->source, !is_full && !p->is_rewinding);
}

/* Each node passes a request on only when it has all of it, so small ones fill a long link better. */
static size_t lane_chunk_bytes(const struct lane *l) {
        const struct session *s = roster_session(native_roster(l->mirror->target), l->shard);

        return s && session_round_trip_usec(s) >= DISTANT_USEC ? DISTANT_CHUNK_BYTES : CHUNK_BYTES;
}

static struct chunk *lane_room(const struct pair *p, bool is_start, size_t n_bytes) {
        struct lane *l = p->lane;
        struct chunk *c = list_last(&l->chunks, struct chunk, link);

        if (!c || c->was_sent || c->is_start != is_start || c->n == MIRROR_ROWS_MAX ||
            (l->is_isolating && c->pairs[0]->topic != p->topic) ||
            c->body.size + n_bytes > c->body.buf->capacity) {
                c = new0(struct chunk, 1);
                if (!c)
                        return NULL;
                assert(l->chunks.prev);
                list_append(&l->chunks, &c->link);
                c->lane = l;
                call_init(&c->call, on_appended, c);
                c->is_start = is_start;
                c->body.buf = buf_new(
                        is_start || l->is_isolating ? n_bytes : MAX(n_bytes, lane_chunk_bytes(l)));
        }
        if (c->body.buf && grow(c->rows, c->n_rows_allocated, c->n + 1) &&
            grow(c->pairs, c->n_pairs_allocated, c->n + 1))
                return c;
        if (c->n == 0)
                chunk_free(c);
        return NULL;
}

/* Queues @batch, or without one a gap up to @offset, or with @is_start a new first offset. */
static bool
enqueue(struct pair *p, const struct source_batch *batch, int64_t offset, bool is_start) {
        static const struct source_batch none;
        const struct source_batch *b = batch ?: &none;
        struct chunk *c = lane_room(p, is_start, b->view.size);

        if (!c) {
                pair_halt(p, PAIR_UNVERIFIED);
                return false;
        }
        if (pair_is_queue(p) && (offset > p->source->offset ||
                                 (batch && b->view.n_records <= b->view.last_offset_delta)))
                hold_note_gap(p, p->source->offset);
        c->pairs[c->n] = p;
        c->rows[c->n++] = (struct mirror_slice){
                .partition_id = le64_of(native_of(p->target)->id),
                .expected_offset = le64_of((uint64_t) p->source->offset),
                .base_offset = le64_of((uint64_t) offset),
                .not_before_ms = le64_of((uint64_t) b->not_before_ms),
                .expires_at_ms = le64_of((uint64_t) b->expires_at_ms),
                .batch_bytes = le32_of((uint32_t) b->view.size),
                .epoch = le32_of(p->topic->epoch),
                .priority = b->priority,
                .append_ms_high = le16_of((uint16_t) (b->append_time_ms >> 32)),
                .append_ms_low = le32_of((uint32_t) b->append_time_ms),
        };
        if (batch)
                memcpy(c->body.buf->data + c->body.size, b->view.data, b->view.size);
        c->body.data = c->body.buf->data;
        c->body.size += b->view.size;

        p->n_queued++;
        p->source->offset = MAX(p->source->offset, batch ? batch_next_offset(&b->view) : offset);
        p->lane->n_bytes += b->view.size + sizeof(struct mirror_slice);
        p->lane->mirror->queued_bytes += b->view.size + sizeof(struct mirror_slice);
        return true;
}

static void stop_too_large(struct pair *p, int64_t offset, size_t n_bytes) {
        char size[FORMAT_MAX];

        topic_stop(p->topic,
                   "the batch at offset %" PRId64 " of partition %" PRIu32
                   " has %s, which is more than the target "
                   "accepts. Raise limits.batch_size there (up to 16M), and restart drmq-mirror",
                   offset,
                   p->source->number,
                   format_bytes(size, n_bytes));
}

static bool trim_to(struct pair *p, int64_t offset) {
        if (offset <= p->trim || !enqueue(p, /* batch= */ NULL, offset, /* is_start= */ true))
                return false;
        p->trim = offset;
        lane_update(p->lane);
        return true;
}

/* Skips what the source has deleted. If the target has earlier messages, it keeps them until a snapshot ends them. */
static void skip_to_start(struct pair *p) {
        const int64_t start = p->source->start_offset;

        p->needs_trim = true;
        if (start > p->source->offset)
                hold_note_gap(p, p->source->offset);
        if (!hold_is_used(p->topic->mirror) || p->trim == p->source->offset)
                (void) trim_to(p, start);
        else if (start > p->source->offset &&
                 enqueue(p, /* batch= */ NULL, start, /* is_start= */ false))
                lane_update(p->lane);
}

void copy_on_fetch(struct pair *p, const struct source_fetch *f) {
        struct lane *l = p->lane;

        if (p->is_rewinding)
                return;
        /* No message is left that M1 could compare. */
        if (f->error == -ERANGE && pair_is_queue(p) && p->source->start_offset > f->from) {
                skip_to_start(p);
                return;
        }
        if (f->error == -ERANGE || f->error == -ESTALE || f->error == -ENOMEM ||
            (f->is_doubtful && !p->is_blank)) {
                pair_halt(p, PAIR_UNVERIFIED); /* M1 */
                return;
        }
        if (f->error < 0) {
                topic_stop(p->topic,
                           "partition %" PRIu32 " of the source cannot be read at offset %" PRId64
                           ": %s. Correct that, and restart drmq-mirror",
                           p->source->number,
                           f->from,
                           f->text);
                return;
        }
        for (const struct source_batch *b = f->batches; b < f->batches + f->n_batches; b++) {
                if (batch_next_offset(&b->view) <= p->source->offset)
                        continue;
                if (b->view.size > BATCH_BYTES_LIMIT) {
                        stop_too_large(p, b->view.base_offset, b->view.size);
                        return;
                }
                if (!enqueue(p, b, b->view.base_offset, /* is_start= */ false))
                        return;
                p->is_blank = false;
        }
        if (f->next > p->source->offset)
                (void) enqueue(p, /* batch= */ NULL, f->next, /* is_start= */ false);
        if (f->next > f->from)
                lane_update(l);
}

static void take_result(struct pair *p,
                        const struct mirror_slice *row,
                        const uint8_t *batch,
                        const struct mirror_result *result) {
        const int64_t base_offset = (int64_t) le64_get(row->base_offset);
        const int64_t end = (int64_t) le64_get(result->end_offset);
        const uint32_t error = le32_get(result->error);
        struct engine *m = p->topic->mirror;

        if (error == DRMQ_ERROR_NONE && !batch)
                p->target->start_offset = MAX(p->target->start_offset, base_offset);
        else if (error == DRMQ_ERROR_NONE) {
                m->n_offsets += (uint64_t) end - le64_get(row->expected_offset);
                m->n_bytes += le32_get(row->batch_bytes);
                if (le32_get(row->batch_bytes) > 0)
                        m->n_messages += be32_get(((const struct batch_header *) batch)->n_records);
        }
        if (error == DRMQ_ERROR_NONE || error == DRMQ_ERROR_WRONG_OFFSET)
                p->copied = end;
        if (error == DRMQ_ERROR_NONE || p->state != PAIR_COPYING)
                return;

        if (error == DRMQ_ERROR_WRONG_OFFSET) {
                /* An earlier attempt or another mirror was first (M2). It may have found a gap. */
                if (pair_is_queue(p))
                        hold_note_gap(p, (int64_t) le64_get(row->expected_offset));
                p->is_rewinding = true;
                p->source->is_wanted = false;
        } else if (error == DRMQ_ERROR_TOO_LARGE)
                stop_too_large(p, base_offset, le32_get(row->batch_bytes));
        else if (error == DRMQ_ERROR_CORRUPT_BATCH || error == DRMQ_ERROR_UNKNOWN_CODEC)
                topic_stop(p->topic,
                           "the target rejects the batch at offset %" PRId64
                           " of partition %" PRIu32 ": %s",
                           base_offset,
                           p->source->number,
                           drmq_error_text(error));
        else {
                /* The topic was promoted, stopped or deleted. The main loop finds out which. */
                log_debug(
                        "An append to topic %s failed: %s", p->topic->name, drmq_error_text(error));
                m->needs_refresh = true;
                pair_halt(p, PAIR_UNVERIFIED);
        }
}

/* @results is NULL if the request has failed as a whole. */
static void lane_complete_first(struct lane *l, const struct mirror_result *results) {
        struct chunk *c = list_first(&l->chunks, struct chunk, link);
        const size_t n_bytes = c->body.size + c->n * sizeof(c->rows[0]);
        const uint8_t *batch = c->body.data;

        for (size_t i = 0; i < c->n; batch += le32_get(c->rows[i++].batch_bytes)) {
                struct pair *p = c->pairs[i];

                p->n_queued--;
                if (results && le64_get(c->rows[i].partition_id) == native_of(p->target)->id)
                        take_result(p, c->rows + i, c->is_start ? NULL : batch, results + i);
                else if (p->state == PAIR_COPYING)
                        pair_halt(p, PAIR_UNVERIFIED);
                if (p->n_queued == 0 && p->is_rewinding) {
                        p->is_rewinding = false;
                        p->source->offset = p->copied;
                        p->trim = p->target->start_offset;
                        mirror_want(l->mirror, p->source, !l->is_paused);
                }
        }
        chunk_free(c);
        l->is_retrying = false;
        l->n_bytes -= n_bytes;
        l->mirror->queued_bytes -= n_bytes;
        lane_update(l);
}

/* Completes the first chunk, and those after it that have already succeeded. */
static void lane_complete(struct lane *l, const struct mirror_result *results) {
        const struct chunk *c;

        do {
                lane_complete_first(l, results);
                c = list_first(&l->chunks, struct chunk, link);
                results = c ? (const struct mirror_result *) c->results.data : NULL;
        } while (results);
}

static bool has_succeeded(const struct chunk *c) {
        const struct mirror_result *results = (const void *) c->call.table.data;

        for (size_t i = 0; i < c->n; i++)
                if (le32_get(results[i].error) != DRMQ_ERROR_NONE)
                        return false;
        return true;
}

/* Stops the topic of a rejected request. If it had several, the next requests find the one that caused it. */
static void lane_reject(struct lane *l, const char *text) {
        const struct chunk *c = list_first(&l->chunks, struct chunk, link);
        struct mirrored *t = c->pairs[0]->topic;

        l->is_isolating = false;
        for (size_t i = 1; i < c->n; i++)
                l->is_isolating = l->is_isolating || c->pairs[i]->topic != t;
        if (!l->is_isolating && t->phase == TOPIC_ACTIVE)
                topic_stop(t, "the target rejects its messages: %s", text);
}

static void lane_retry(struct lane *l) {
        l->is_retrying = true;
        (void) io_timer_set(
                io_loop_io(l->mirror->target->loop), &l->retry, now_monotonic_usec() + RETRY_USEC);
}

static void on_appended(
        struct call *c, int r, const char *text, const ProtobufCMessage *response, void *userdata) {
        struct chunk *chunk = userdata;
        struct lane *l = chunk->lane;
        char advice[CALL_TEXT_MAX];

        (void) response;
        if (r >= 0 && c->table.size != chunk->n * sizeof(struct mirror_result)) {
                r = -EPROTO;
                text = "invalid response from the node";
        }
        if (chunk->is_ahead && (r < 0 || !has_succeeded(chunk))) {
                mirror_kick(l->mirror);
                return;
        }
        if (chunk != list_first(&l->chunks, struct chunk, link)) {
                chunk->results = slice_ref(c->table);
                return;
        }
        if (r < 0 && c->code != DRMQ_ERROR_NONE) {
                /* The main loop handles a deleted topic, and a split of the shard. */
                if (c->code != DRMQ_ERROR_UNKNOWN_PARTITION && c->code != DRMQ_ERROR_ACROSS_SHARDS)
                        lane_reject(l, text);
                l->mirror->needs_refresh = true;
                lane_complete(l, /* results= */ NULL);
                return;
        }
        if (r == -ENOSPC && hold_is_used(l->mirror)) {
                (void) snprintf(advice,
                                sizeof(advice),
                                "%s. If finished jobs fill the target, see drmq-mirror --no-hold",
                                text);
                text = advice;
        }
        if (r < 0 && !streq(l->problem, text))
                log_warning("Cannot append to shard %" PRIu64 " of the target; retrying: %s",
                            l->shard,
                            text);
        else if (r >= 0 && l->problem[0])
                log_info("Shard %" PRIu64 " of the target accepts messages again", l->shard);
        (void) snprintf(l->problem, sizeof(l->problem), "%s", r < 0 ? text : "");

        if (r >= 0)
                lane_complete(l, (const struct mirror_result *) c->table.data);
        else
                lane_retry(l);
}

static bool has_moved_partition(const struct lane *l, const struct chunk *c) {
        for (size_t i = 0; i < c->n; i++)
                if (c->pairs[i]->target && native_of(c->pairs[i]->target)->shard != l->shard)
                        return true;
        return false;
}

/* @n_before: the chunks in front of it, whose time on the link it is allowed too. */
static int chunk_send(struct chunk *c, unsigned n_before) {
        Drmq__Proto__MirrorAppendRequest q = DRMQ__PROTO__MIRROR_APPEND_REQUEST__INIT;
        const struct lane *l = c->lane;

        q.is_start = c->is_start;
        q.is_copy = l->mirror->is_copy;
        c->was_sent = true;
        c->is_ahead = n_before > 0;
        c->call.sent_body = c->body;
        return call_start_with(&c->call,
                               native_roster(l->mirror->target),
                               l->shard,
                               FRAME_MIRROR_APPEND,
                               &q,
                               (struct slice){ .data = (const uint8_t *) c->rows,
                                               .size = c->n * sizeof(c->rows[0]) },
                               now_monotonic_usec() + (n_before + 1) * APPEND_USEC);
}

static void lane_send(struct lane *l) {
        struct chunk *first = list_first(&l->chunks, struct chunk, link);
        unsigned n = 0;

        if (!first)
                return;
        /* Its partitions start again from the target's offsets, each in the lane of its present shard. */
        if (!call_is_pending(&first->call) && has_moved_partition(l, first)) {
                lane_complete(l, /* results= */ NULL);
                return;
        }
        if (!call_is_pending(&first->call) && chunk_send(first, 0) < 0)
                lane_retry(l);
        if (l->is_retrying || l->is_isolating)
                return;
        LIST_FOREACH(&l->chunks, c, struct chunk, link) {
                /* A new first offset keeps its place in the order, and nothing follows a chunk that has failed. */
                if (c->is_start || c->link.next == &l->chunks || has_moved_partition(l, c) ||
                    (c->was_sent && !call_is_pending(&c->call) && !c->results.data) ||
                    (!c->was_sent && chunk_send(c, n) < 0))
                        return;
                n++;
        }
}

static void on_retry(struct io_timer *t, void *userdata) {
        (void) t;
        lane_send(userdata);
}

void copy_dispatch(struct engine *m) {
        LIST_FOREACH(&m->lanes, l, struct lane, link)
                if (!l->is_retrying)
                        lane_send(l);
}

static struct lane *lane_get(struct engine *m, uint64_t shard) {
        struct lane *added;

        LIST_FOREACH(&m->lanes, l, struct lane, link)
                if (l->shard == shard)
                        return l;
        added = new0(struct lane, 1);
        if (!added)
                return NULL;
        added->mirror = m;
        added->shard = shard;
        added->retry = (struct io_timer){ .on_timer = on_retry, .userdata = added };
        list_init(&added->pairs);
        list_init(&added->chunks);
        list_append(&m->lanes, &added->link);
        return added;
}

bool copy_is_overtaken(struct pair *p) {
        const struct mirrored *t = p->topic;
        const int64_t start = p->source->start_offset;

        /* With cleanup=acked, every group has finished the messages that are gone. */
        if (start <= p->copied || pair_is_queue(p))
                return false;
        if (p->is_blank && !t->is_created)
                log_notice("Partition %" PRIu32 " of topic %s begins at offset %" PRId64
                           " in the source",
                           p->source->number,
                           t->name,
                           start);
        if (p->is_blank)
                return false;
        if (t->mirror->accepts_gaps) {
                log_warning("Topic %s skips offsets %" PRId64 " to %" PRId64
                            " of partition %" PRIu32 ", which the source has deleted",
                            t->name,
                            p->copied,
                            start - 1,
                            p->source->number);
                return false;
        }
        topic_stop(
                p->topic,
                "the source's retention or a purge deleted offsets %" PRId64 " to %" PRId64
                " of partition %" PRIu32
                " before they were copied. To go on without them, run drmq-mirror with --accept-gaps",
                p->copied,
                start - 1,
                p->source->number);
        return true;
}

bool copy_trim(struct pair *p, int64_t offset) {
        /* copy_is_overtaken() handles a start beyond the copied messages. */
        if (p->state != PAIR_COPYING || p->is_rewinding || offset > p->source->offset)
                return false;
        p->needs_trim = false;
        return trim_to(p, offset);
}

void copy_start(struct pair *p) {
        struct engine *m = p->topic->mirror;

        if (copy_is_overtaken(p))
                return;
        p->lane = lane_get(m, native_of(p->target)->shard);
        if (!p->lane) {
                pair_halt(p, PAIR_UNVERIFIED);
                return;
        }
        list_append(&p->lane->pairs, &p->in_lane);
        p->state = PAIR_COPYING;
        p->last_key = (struct mirror_key){};
        p->copied_keys_mark = 0;
        p->records = p->sent_records = (struct records_pass){};
        p->written_cut = 0;
        p->source->offset = p->copied;
        p->trim = p->target->start_offset;
        mirror_want(m, p->source, !p->lane->is_paused);
        skip_to_start(p);
}

void copy_cancel(struct pair *p) {
        list_remove(&p->in_lane);
        p->is_rewinding = false;
}

const char *copy_problem(const struct pair *p) {
        return p->lane && p->lane->problem[0] && pair_lag(p) > 0 ? p->lane->problem : NULL;
}

void copy_done(struct engine *m) {
        for (struct lane *l; (l = list_pop(&m->lanes, struct lane, link));) {
                io_timer_cancel(io_loop_io(m->target->loop), &l->retry);
                LIST_FOREACH(&l->chunks, c, struct chunk, link)
                        chunk_free(c);
                mem_free(l);
        }
}

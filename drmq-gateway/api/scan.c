/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/api/scan.h"

#include <errno.h>
#include <string.h>

#include "base/alloc.h"

#define FETCH_BYTES (256u << 10)
/* A poll returns this often, in case it has passed the end of a range without meeting a message. */
#define POLL_USEC (50 * USEC_PER_MSEC)
/* A window of this many offsets is always read to its end. A larger one is given up at these limits. */
#define WINDOW_MIN UINT64_C(16)
#define WINDOW_MESSAGES_MAX UINT64_C(50000)
#define WINDOW_BYTES_MAX (UINT64_C(32) << 20)
/* About the JSON of a message without its contents. */
#define FIELD_BYTES 128u

/* ---- Filters ---- */

static bool equals(const void *p, size_t n, const char *text) {
        return p && n == strlen(text) && memcmp(p, text, n) == 0;
}

/* Also returns about the number of bytes that @m adds to a response. */
static bool matches(const struct scan_query *q, const drmq_message *m, uint64_t *ret_bytes) {
        const struct scan_filter *f = &q->filter;
        size_t n_key, n_value, n_name, n;
        const char *key = drmq_message_key(m, &n_key), *value = drmq_message_value(m, &n_value),
                   *name;
        bool has_header = !f->header;
        const void *p;

        *ret_bytes = FIELD_BYTES + n_key + MIN(n_value, q->value_max);
        if ((f->key && !equals(key, n_key, f->key)) ||
            (f->text && !search_finds(f->text, value, n_value) &&
             !search_finds(f->text, key, n_key)))
                return false;
        for (size_t i = 0; i < drmq_message_n_headers(m) &&
                           drmq_message_header(m, i, &name, &n_name, &p, &n) >= 0;
             i++) {
                *ret_bytes += n_name + n + 8;
                has_header = has_header || (equals(name, n_name, f->header) &&
                                            (!f->header_value || equals(p, n, f->header_value)));
        }
        return has_header;
}

/* ---- Reading a range ---- */

struct reader {
        const struct scan_query *query;
        drmq_consumer *consumer;
        uint32_t partition;
        uint64_t position, end;
        const drmq_message *message;
};

static void reader_done(struct reader *d) {
        drmq_consumer_free(d->consumer);
}

static int reader_seek(struct reader *d, uint64_t from, uint64_t end) {
        int r;

        d->position = from;
        d->end = end;
        if (d->consumer)
                return drmq_consumer_seek(d->consumer, d->query->topic, d->partition, from);
        r = drmq_consumer_new(d->query->client, &d->consumer);
        if (r < 0)
                return r;
        (void) drmq_consumer_set_wait_for_topic(d->consumer, false);
        (void) drmq_consumer_set_stop_at_end(d->consumer, true);
        (void) drmq_consumer_set_out_of_range(d->consumer, DRMQ_OUT_OF_RANGE_BEGINNING);
        (void) drmq_consumer_set_fetch_bytes(d->consumer, FETCH_BYTES);
        (void) drmq_consumer_set_buffer_bytes(d->consumer, FETCH_BYTES);
        return drmq_consumer_subscribe(
                d->consumer, d->query->topic, &d->partition, 1, DRMQ_FROM_OFFSET, (int64_t) from);
}

/* Returns 1 if d->position has advanced, and 0 at the end of the range. d->message is NULL if only a gap was passed. */
static int reader_next(struct reader *d) {
        usec_t until_usec = 0;

        d->message = NULL;
        while (d->position < d->end) {
                const uint64_t before = d->position;
                const int r = drmq_consumer_poll(d->consumer, 1, POLL_USEC);

                if (r < 0)
                        return r;
                if (r > 0) {
                        d->message = drmq_consumer_message(d->consumer, 0);
                        d->position = drmq_message_offset(d->message) + 1;
                        if (d->position <= d->end)
                                return 1;
                        break;
                }
                if (drmq_consumer_is_at_end(d->consumer))
                        break;
                (void) drmq_consumer_position(
                        d->consumer, d->query->topic, d->partition, &d->position);
                if (d->position > before && d->position < d->end)
                        return 1;
                if (until_usec == 0)
                        until_usec = usec_add(now_monotonic_usec(), d->query->timeout_usec);
                else if (now_monotonic_usec() > until_usec)
                        return -ETIMEDOUT;
        }
        d->position = d->end;
        return 0;
}

/* ---- Scans ---- */

static bool is_full(const struct scan_query *q, const struct scan *s) {
        return s->n_hits == q->hits_max || s->hit_bytes >= q->bytes_max;
}

static bool find_hit(const struct scan_query *q, const drmq_message *m, struct scan_hit *ret) {
        ret->offset = drmq_message_offset(m);
        ret->time_ms = drmq_message_timestamp_ms(m);
        return matches(q, m, &ret->n_bytes);
}

static void add_hit(struct scan *s, const struct scan_hit *hit) {
        s->hits[s->n_hits++] = *hit;
        s->hit_bytes += hit->n_bytes;
}

static int scan_forward(struct reader *d, struct scan *s, uint64_t scanned_max, usec_t until_usec) {
        int r = reader_seek(d, s->position, s->end);

        while (r >= 0 && (r = reader_next(d)) > 0) {
                struct scan_hit hit;

                s->n_scanned += d->message != NULL;
                if (d->message && find_hit(d->query, d->message, &hit))
                        add_hit(s, &hit);
                if (is_full(d->query, s) || s->n_scanned >= scanned_max ||
                    now_monotonic_usec() >= until_usec)
                        break;
        }
        s->position = d->position;
        return MIN(r, 0);
}

/* The messages between an offset and the position of a scan. */
struct window {
        struct scan_hit *ring; /* the last hits_max hits */
        uint64_t n_hits, n_messages, n_bytes;
};

/* Returns 1, or 0 if the window holds too much. */
static int read_window(struct reader *d, struct window *w, uint64_t from, uint64_t end) {
        int r = reader_seek(d, from, end);

        *w = (struct window){ .ring = w->ring };
        while (r >= 0 && (r = reader_next(d)) > 0) {
                struct scan_hit hit;
                size_t n;

                if (!d->message)
                        continue;
                if (find_hit(d->query, d->message, &hit))
                        w->ring[w->n_hits++ % d->query->hits_max] = hit;
                (void) drmq_message_value(d->message, &n);
                w->n_messages++;
                w->n_bytes += n;
                if (end - from > WINDOW_MIN && end - d->position > WINDOW_MIN &&
                    (w->n_messages > WINDOW_MESSAGES_MAX || w->n_bytes > WINDOW_BYTES_MAX))
                        return 0;
        }
        return r < 0 ? r : 1;
}

static void
take_window(const struct scan_query *q, struct scan *s, const struct window *w, uint64_t from) {
        uint64_t n = w->n_hits;

        while (n > 0 && !is_full(q, s))
                add_hit(s, w->ring + --n % q->hits_max);
        s->position = n > 0 ? s->hits[s->n_hits - 1].offset : from;
        s->n_scanned += w->n_messages;
}

static int
scan_backward(struct reader *d, struct scan *s, uint64_t scanned_max, usec_t until_usec) {
        _cleanup_(mem_freep) struct scan_hit *ring = new (struct scan_hit, d->query->hits_max);
        uint64_t size = WINDOW_MIN, dense = 0; /* there are many messages just below this offset */
        struct window w = { .ring = ring };

        if (!ring)
                return -ENOMEM;
        do {
                uint64_t from;
                int r;

                /* Bisect the gap above dense messages, instead of jumping into them again. */
                if (dense > 0)
                        size = MAX((s->position - MIN(dense, s->position)) / 2, WINDOW_MIN);
                from = s->position - MIN(size, s->position - s->begin);
                r = read_window(d, &w, from, s->position);
                if (r < 0)
                        return r;
                if (r == 0) {
                        dense = d->position;
                        continue;
                }
                take_window(d->query, s, &w, from);
                if (s->position <= dense)
                        dense = 0;
                if (w.n_messages <
                            MIN(WINDOW_MESSAGES_MAX, scanned_max - MIN(scanned_max, s->n_scanned)) /
                                    4 &&
                    w.n_bytes < WINDOW_BYTES_MAX / 4)
                        size = 4 * MIN(size, UINT64_MAX / 4);
        } while (s->position > s->begin && !is_full(d->query, s) && s->n_scanned < scanned_max &&
                 now_monotonic_usec() < until_usec);
        return 0;
}

int scan_run(const struct scan_query *q, struct scan *s, uint64_t scanned_max, usec_t until_usec) {
        _cleanup_(reader_done) struct reader d = { .query = q, .partition = s->partition };

        if (s->position == (q->is_backward ? s->begin : s->end))
                return 0;
        s->hits = new (struct scan_hit, q->hits_max);
        if (!s->hits)
                return -ENOMEM;
        return (q->is_backward ? scan_backward : scan_forward)(&d, s, scanned_max, until_usec);
}

int scan_fetch(const struct scan_query *q,
               const struct scan *s,
               size_t n,
               scan_visitor_t visit,
               void *userdata) {
        _cleanup_(reader_done) struct reader d = { .query = q, .partition = s->partition };
        int r = 0;

        for (size_t k = 0; r >= 0 && k < n; k++) {
                const size_t i = q->is_backward ? n - 1 - k : k;
                const uint64_t offset = s->hits[i].offset;

                /* A near message has probably been fetched already. */
                d.end = offset + 1;
                if (!d.message || offset - d.position > WINDOW_MIN)
                        r = reader_seek(&d, offset, offset + 1);
                while (r >= 0 && (r = reader_next(&d)) > 0 && d.position <= offset)
                        continue;
                if (r > 0)
                        r = visit(d.message, i, userdata);
                else
                        d.message = NULL;
        }
        return MIN(r, 0);
}

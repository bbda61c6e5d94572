/* SPDX-License-Identifier: Apache-2.0 */

/*
 * GET /topics/{topic}/messages: a page of messages, newest or oldest first, which may be filtered. It scans each
 * partition, merges the hits by time, and then fetches those of the page. A search returns after about a second with a
 * cursor, so it holds no state in the gateway, and a client cancels it by not asking again.
 */

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"

#include "drmq-gateway/api/cursor.h"
#include "drmq-gateway/api/message.h"
#include "drmq-gateway/api/scan.h"
#include "drmq-gateway/server/areas.h"

#define LIMIT_DEFAULT 50u
#define LIMIT_MAX 1000u
/* No further message is added to a response of this size. */
#define RESPONSE_BYTES (4u << 20)
#define SEARCH_USEC USEC_PER_SEC

struct part {
        struct scan scan;
        uint64_t start;
        size_t n_taken; /* hits that are on the page */
};

/* A message of the page. */
struct row {
        const struct part *part;
        size_t hit;
        size_t at, n_bytes; /* in browse.texts */
};

struct browse {
        struct http_request *request;
        struct scan_query query;
        uint64_t limit, partition, scanned_max;
        struct search text;
        struct part *parts;
        struct row *rows;
        size_t n_parts, n_rows;
        const struct part *fetching;
        struct writer texts;
};

static void browse_done(struct browse *b) {
        for (size_t i = 0; b->parts && i < b->n_parts; i++)
                mem_free(b->parts[i].scan.hits);
        mem_free(b->parts);
        mem_free(b->rows);
        writer_done(&b->texts);
}

/* ---- The request ---- */

static int parse_filter(struct browse *b) {
        struct http_request *q = b->request;
        const char *text = http_query(q, "text");

        b->query.filter = (struct scan_filter){
                .key = http_query(q, "key"),
                .text = text ? &b->text : NULL,
                .header = http_query(q, "header"),
                .header_value = http_query(q, "header_value"),
        };
        if (b->query.filter.header_value && !b->query.filter.header)
                return http_fail(q, 400, "\"header_value\" needs \"header\".");
        if (text && !search_init(&b->text, text))
                return http_fail(q, 400, "\"text\" must have 1 to %u bytes.", SEARCH_TEXT_MAX);
        return 0;
}

static int parse_query(struct browse *b) {
        struct http_request *q = b->request;
        const char *order = http_query(q, "order") ?: "newest";
        uint64_t preview = SIZE_MAX;

        if (http_query_allow(
                    q,
                    "order limit partition cursor offset time key text header header_value max_scanned preview") <
                    0 ||
            http_query_uint(q, "limit", 1, LIMIT_MAX, &b->limit) < 0 ||
            http_query_uint(q, "partition", 0, INT32_MAX, &b->partition) < 0 ||
            http_query_uint(q, "max_scanned", 1, INT64_MAX, &b->scanned_max) < 0 ||
            http_query_uint(q, "preview", 0, INT32_MAX, &preview) < 0)
                return -EINVAL;
        if (!streq(order, "newest") && !streq(order, "oldest"))
                return http_fail(q, 400, "\"order\" must be \"newest\" or \"oldest\".");
        if (http_query(q, "offset") && http_query(q, "time"))
                return http_fail(q, 400, "\"offset\" and \"time\" cannot be used together.");
        b->query.is_backward = streq(order, "newest");
        b->query.value_max = preview;
        b->query.hits_max = b->limit + 1; /* one more shows whether there is a next page */
        return parse_filter(b);
}

static int find_partitions(struct browse *b) {
        const struct drmq_offset_info *offsets;
        struct http_request *q = b->request;
        const bool is_whole = b->partition == DRMQ_PARTITION_ANY;
        size_t n;
        int r;

        r = drmq_topic_offsets(b->query.client, q->topic, DRMQ_FROM_BEGINNING, 0, &offsets, &n);
        if (r < 0)
                return r;
        if (is_whole && n > CURSOR_PARTITIONS_MAX)
                return http_fail(q, 400, CURSOR_TOO_MANY);
        if (!is_whole && b->partition >= n)
                return http_fail(
                        q, 404, "Topic %s has no partition %" PRIu64 ".", q->topic, b->partition);
        b->n_parts = is_whole ? n : 1;
        b->parts = new0(struct part, b->n_parts);
        if (!b->parts)
                return -ENOMEM;
        for (size_t i = 0; i < b->n_parts; i++) {
                struct scan *s = &b->parts[i].scan;

                s->partition = (uint32_t) (is_whole ? i : b->partition);
                s->begin = offsets[s->partition].offset;
        }
        r = drmq_topic_offsets(b->query.client, q->topic, DRMQ_FROM_END, 0, &offsets, &n);
        for (struct part *p = b->parts; r >= 0 && p < b->parts + b->n_parts; p++) {
                p->scan.end = MAX(p->scan.begin,
                                  p->scan.partition < n ? offsets[p->scan.partition].offset : 0);
                p->start = b->query.is_backward ? p->scan.end : p->scan.begin;
        }
        return r;
}

/* Partitions that the cursor does not know are newer than it. */
static int start_at_cursor(struct browse *b, const char *text) {
        _cleanup_(cursor_done) struct cursor cursor = {};
        const int r = cursor_parse(&cursor, text);

        if (r == -EINVAL || (r >= 0 && cursor.n > b->n_parts))
                return http_fail(b->request,
                                 400,
                                 "\"cursor\" must come from a response for the same partitions.");
        for (size_t i = 0; i < b->n_parts; i++)
                b->parts[i].start = i < cursor.n ? cursor.offsets[i] : 0;
        return r;
}

static int find_starts(struct browse *b) {
        struct http_request *q = b->request;
        const char *cursor = http_query(q, "cursor");
        const struct drmq_offset_info *offsets;
        uint64_t offset = 0;
        int64_t time_ms;
        size_t n;
        int r;

        if (cursor)
                return start_at_cursor(b, cursor);
        r = http_query_uint(q, "offset", 0, INT64_MAX, &offset);
        if (r > 0 && b->n_parts > 1)
                return http_fail(q, 400, "An offset belongs to one partition. Add \"partition\".");
        if (r > 0)
                b->parts->start = offset + b->query.is_backward;
        if (r != 0)
                return r;

        r = http_query_time(q, "time", &time_ms);
        if (r <= 0)
                return r;
        r = drmq_topic_offsets(b->query.client, q->topic, DRMQ_FROM_TIME, time_ms, &offsets, &n);
        for (struct part *p = b->parts; r >= 0 && p < b->parts + b->n_parts; p++)
                if (p->scan.partition < n)
                        p->start = offsets[p->scan.partition].offset;
        return r;
}

/* ---- The page ---- */

/* In a search, each partition gets its share of the time. Otherwise the order across partitions matters more. */
static int scan_parts(struct browse *b) {
        const struct scan_filter *f = &b->query.filter;
        const bool is_search = f->key || f->text || f->header;
        const usec_t until_usec =
                usec_add(now_monotonic_usec(), is_search ? SEARCH_USEC : b->query.timeout_usec / 2);
        uint64_t n_left = b->scanned_max;
        int r = 0;

        for (size_t i = 0; r >= 0 && i < b->n_parts; i++) {
                const usec_t now = now_monotonic_usec();
                const size_t n_shares = b->n_parts - i;
                struct part *p = b->parts + i;

                p->scan.position = p->start = MIN(MAX(p->start, p->scan.begin), p->scan.end);
                r = scan_run(&b->query,
                             &p->scan,
                             n_left / n_shares,
                             is_search ? now + usec_sub(until_usec, now) / n_shares : until_usec);
                n_left -= MIN(n_left, p->scan.n_scanned);
        }
        return r;
}

/* Returns the partition whose next hit comes first, or NULL. */
static struct part *next_part(const struct browse *b) {
        struct part *best = NULL;
        int64_t best_ms = 0;

        for (struct part *p = b->parts; p < b->parts + b->n_parts; p++) {
                int64_t ms;

                if (p->n_taken == p->scan.n_hits)
                        continue;
                ms = p->scan.hits[p->n_taken].time_ms;
                if (!best || (b->query.is_backward ? ms >= best_ms : ms < best_ms)) {
                        best = p;
                        best_ms = ms;
                }
        }
        return best;
}

static int on_fetched(const drmq_message *m, size_t hit, void *userdata) {
        struct browse *b = userdata;

        for (struct row *row = b->rows; row < b->rows + b->n_rows; row++)
                if (row->part == b->fetching && row->hit == hit) {
                        row->at = b->texts.n;
                        message_put_preview(&b->texts, m, b->query.value_max);
                        row->n_bytes = b->texts.n - row->at;
                }
        return b->texts.error;
}

static int fill_page(struct browse *b) {
        uint64_t n_bytes = 0;
        struct part *p;
        int r = 0;

        b->rows = new (struct row, b->limit);
        if (!b->rows)
                return -ENOMEM;
        while (b->n_rows < b->limit && n_bytes < RESPONSE_BYTES && (p = next_part(b))) {
                n_bytes += p->scan.hits[p->n_taken].n_bytes;
                b->rows[b->n_rows++] = (struct row){ .part = p, .hit = p->n_taken++ };
        }
        for (p = b->parts; r >= 0 && p < b->parts + b->n_parts; p++) {
                b->fetching = p;
                r = scan_fetch(&b->query, &p->scan, p->n_taken, on_fetched, b);
                if (p->n_taken < p->scan.n_hits)
                        p->scan.position = p->scan.hits[p->n_taken].offset + b->query.is_backward;
        }
        return r;
}

/* Writes the start or the end of the page, or null if no offsets lie beyond it. Returns how many do. */
static uint64_t put_cursor(struct writer *w, const struct browse *b, bool is_next) {
        uint64_t offsets[CURSOR_PARTITIONS_MAX], n_beyond = 0;

        for (size_t i = 0; i < b->n_parts; i++) {
                const struct part *p = b->parts + i;

                offsets[i] = is_next ? p->scan.position : p->start;
                n_beyond += is_next == b->query.is_backward ? offsets[i] - p->scan.begin
                                                            : p->scan.end - offsets[i];
        }
        writer_put_string(w, is_next ? ",\"next_cursor\":" : ",\"previous_cursor\":");
        if (n_beyond == 0) {
                writer_put_string(w, "null");
                return 0;
        }
        writer_put_byte(w, '"');
        cursor_put(w, &(struct cursor){ .offsets = offsets, .n = b->n_parts });
        writer_put_byte(w, '"');
        return n_beyond;
}

static int reply(const struct browse *b) {
        uint64_t n_scanned = 0, n_left;
        bool is_first = true;
        struct writer w;

        writer_init_memory(&w);
        writer_put_string(&w, "{\"messages\":[");
        for (const struct row *row = b->rows; row < b->rows + b->n_rows; row++) {
                if (row->n_bytes == 0)
                        continue;
                writer_put_string(&w, is_first ? "" : ",");
                writer_put(&w, b->texts.data + row->at, row->n_bytes);
                is_first = false;
        }
        writer_put_byte(&w, ']');
        (void) put_cursor(&w, b, /* is_next= */ false);
        n_left = put_cursor(&w, b, /* is_next= */ true);
        for (size_t i = 0; i < b->n_parts; i++)
                n_scanned += b->parts[i].scan.n_scanned;
        writer_put_string(&w, ",\"scanned\":");
        writer_put_uint(&w, n_scanned);
        writer_put_string(&w, ",\"offsets_left\":");
        writer_put_uint(&w, n_left);
        writer_put_string(&w, "}\n");
        return http_reply_writer(b->request, 200, "application/json", &w);
}

static int browse(struct http_request *q, drmq_client *c) {
        _cleanup_(browse_done) struct browse b = {
                .request = q,
                .query = { .client = c,
                           .topic = q->topic,
                           .bytes_max = RESPONSE_BYTES,
                           .timeout_usec = q->gateway->config.timeout_usec },
                .limit = LIMIT_DEFAULT,
                .partition = DRMQ_PARTITION_ANY,
                .scanned_max = UINT64_MAX,
        };
        int r;

        writer_init_memory(&b.texts);
        r = parse_query(&b);
        if (r >= 0)
                r = find_partitions(&b);
        if (r >= 0)
                r = find_starts(&b);
        if (r >= 0)
                r = scan_parts(&b);
        if (r >= 0)
                r = fill_page(&b);
        return r < 0 ? r : reply(&b);
}

static int get_messages(struct http_request *q) {
        return http_check_quota(q, DRMQ_QUOTA_CONSUME) < 0 ? -EAGAIN : http_work(q, browse);
}

static const struct route routes[] = {
        { "GET", "/topics/{topic}/messages", .handle = get_messages },
        {},
};

const struct area browse_area = { .routes = routes };

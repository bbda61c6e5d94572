/* SPDX-License-Identifier: Apache-2.0 */

/* Prints messages. What a pipe takes at full speed is the plain form: two copies into the writer's
 * buffer. */

#include "cli/shown.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/map.h"
#include "base/text/parse.h"

/* Up to this many headers are grouped by name without an allocation. */
#define FEW_HEADERS 32u

void headers_done(struct headers *h) {
        h->items = mem_free(h->items);
        h->n_allocated = 0;
}

int message_show(const drmq_message *m, struct headers *h, struct shown *ret) {
        struct shown shown = {
                .topic = drmq_message_topic(m),
                .partition = drmq_message_partition(m),
                .offset = drmq_message_offset(m),
                .timestamp_ms = drmq_message_timestamp_ms(m),
                .deliver_at_ms = drmq_message_deliver_at_ms(m),
                .expires_at_ms = drmq_message_expires_at_ms(m),
                .priority = drmq_message_priority(m),
        };

        shown.key = drmq_message_key(m, &shown.n_key);
        shown.value = drmq_message_value(m, &shown.n_value);
        if (h) {
                size_t n = drmq_message_n_headers(m);

                if (!grow(h->items, h->n_allocated, n))
                        return -ENOMEM;
                for (size_t i = 0; i < n; i++) {
                        struct shown_header *s = &h->items[i];

                        (void) drmq_message_header(
                                m, i, &s->name, &s->n_name, &s->value, &s->n_value);
                }
                shown.headers = h->items;
                shown.n_headers = n;
        }
        *ret = shown;
        return 0;
}

static int add_part(struct format *f, struct format_part part) {
        if (!part.directive && part.n_literal == 0)
                return 0;
        if (!grow(f->parts, f->n_allocated, f->n_parts + 1))
                return -ENOMEM;
        f->parts[f->n_parts++] = part;
        return 0;
}

/* All of f->text into parts. */
static int split(struct format *f, size_t n) {
        const char *p = f->text, *end = p + n;
        int r;

        while (p < end) {
                const char *percent = memchr(p, '%', (size_t) (end - p));
                const char *stop = percent ?: end;

                r = add_part(
                        f, (struct format_part){ .literal = p, .n_literal = (size_t) (stop - p) });
                if (r < 0 || !percent)
                        return r;
                if (percent + 1 == end || percent[1] == '\0' ||
                    !strchr("%tpokvThudlsz", percent[1]))
                        return -EINVAL;

                if (percent[1] == '%')
                        r = add_part(f, (struct format_part){ .literal = percent, .n_literal = 1 });
                else
                        r = add_part(f, (struct format_part){ .directive = percent[1] });
                if (r < 0)
                        return r;
                p = percent + 2;
        }
        return 0;
}

int format_parse(struct format *f, const char *s) {
        struct format custom = { .form = FORMAT_CUSTOM };
        size_t n;
        int r;

        assert(f);
        assert(s);

        r = parse_escapes(s, &custom.text, &n);
        if (r < 0)
                return r == -ENOMEM ? r : -EINVAL;

        r = split(&custom, n);
        if (r < 0) {
                format_done(&custom);
                return r;
        }

        format_done(f);
        *f = custom;
        return 0;
}

void format_done(struct format *f) {
        f->text = mem_free(f->text);
        f->parts = mem_free(f->parts);
        f->n_parts = f->n_allocated = 0;
}

bool format_wants_headers(const struct format *f) {
        if (f->form == FORMAT_JSON)
                return true;
        for (size_t i = 0; i < f->n_parts; i++)
                if (f->parts[i].directive == 'h')
                        return true;
        return false;
}

static void print_headers(struct writer *w, const struct shown *m) {
        for (size_t i = 0; i < m->n_headers; i++) {
                const struct shown_header *h = &m->headers[i];

                if (i > 0)
                        writer_put_byte(w, ',');
                writer_put(w, h->name, h->n_name);
                writer_put_byte(w, '=');
                writer_put(w, h->value, h->n_value);
        }
}

static void print_custom(const struct format *f, struct writer *w, const struct shown *m) {
        for (size_t i = 0; i < f->n_parts; i++) {
                const struct format_part *part = &f->parts[i];

                switch (part->directive) {
                case 't':
                        writer_put_string(w, m->topic);
                        break;
                case 'p':
                        writer_put_uint(w, m->partition);
                        break;
                case 'o':
                        writer_put_uint(w, m->offset);
                        break;
                case 'k':
                        writer_put(w, m->key, m->n_key);
                        break;
                case 'v':
                        writer_put(w, m->value, m->n_value);
                        break;
                case 'T':
                        writer_put_int(w, m->timestamp_ms);
                        break;
                case 'h':
                        print_headers(w, m);
                        break;
                case 'u':
                        if (m->is_uncommitted)
                                writer_put_string(w, "uncommitted");
                        break;
                case 'd':
                        if (m->delivery > 0)
                                writer_put_uint(w, m->delivery);
                        break;
                case 'l':
                        if (m->lease)
                                writer_put_string(w, m->lease);
                        break;
                case 'z':
                        if (!m->value)
                                writer_put_string(w, "tombstone");
                        break;
                case 's':
                        if (m->state)
                                writer_put_string(w, m->state);
                        break;
                default:
                        writer_put(w, part->literal, part->n_literal);
                }
        }
}

/* ,"name":"text" or ,"name_base64":"…" or ,"name":null */
static void print_member(struct writer *w, const char *name, const void *p, size_t n) {
        bool is_text = !p || utf8_is_valid(p, n);

        writer_put_string(w, ",\"");
        writer_put_string(w, name);
        writer_put_string(w, is_text ? "\":" : "_base64\":\"");
        if (!p)
                writer_put_string(w, "null");
        else if (is_text)
                writer_put_json(w, p, n);
        else {
                writer_put_base64(w, p, n);
                writer_put_byte(w, '"');
        }
}

static void print_header_value(struct writer *w, const void *p, size_t n) {
        if (!p)
                writer_put_string(w, "null");
        else if (utf8_is_valid(p, n))
                writer_put_json(w, p, n);
        else {
                writer_put_string(w, "{\"base64\":\"");
                writer_put_base64(w, p, n);
                writer_put_string(w, "\"}");
        }
}

static int compare_names(const struct shown_header *x, const struct shown_header *y) {
        return CMP(x->n_name, y->n_name) ?: memcmp(x->name, y->name, x->n_name);
}

/* Orders indexes into @headers by name, then by position. */
static int compare_indexes(const void *a, const void *b, void *headers) {
        const struct shown_header *h = headers;
        const uint32_t x = *(const uint32_t *) a, y = *(const uint32_t *) b;

        return compare_names(&h[x], &h[y]) ?: CMP(x, y);
}

/* Prints the field of the @n headers at @indexes, which share a name. A name that is not UTF-8 is
 * printed as "". */
static void print_header_field(struct writer *w,
                               const struct shown_header *headers,
                               const uint32_t *indexes,
                               size_t n) {
        const struct shown_header *h = &headers[indexes[0]];

        writer_put_json(w, h->name, utf8_is_valid(h->name, h->n_name) ? h->n_name : 0);
        writer_put_string(w, n > 1 ? ":[" : ":");
        for (size_t i = 0; i < n; i++) {
                if (i > 0)
                        writer_put_byte(w, ',');
                print_header_value(w, headers[indexes[i]].value, headers[indexes[i]].n_value);
        }
        if (n > 1)
                writer_put_byte(w, ']');
}

void shown_print_headers_json(struct writer *w, const struct shown *m) {
        _cleanup_(mem_freep) uint32_t *allocated = NULL;
        const struct shown_header *h = m->headers;
        const size_t n = m->n_headers;
        uint32_t few[2 * FEW_HEADERS], *sorted = few, *rank;

        if (n > FEW_HEADERS) {
                allocated = mem_alloc_array(n, 2 * sizeof(uint32_t));
                sorted = allocated;
                if (!sorted) {
                        w->error = w->error ?: -ENOMEM;
                        return;
                }
        }

        /* Sorting makes equal names adjacent. rank[i] is the place of header i in that order. */
        rank = sorted + n;
        for (uint32_t i = 0; i < n; i++)
                sorted[i] = i;
        qsort_r(sorted, n, sizeof(*sorted), compare_indexes, (void *) h);
        for (uint32_t i = 0; i < n; i++)
                rank[sorted[i]] = i;

        writer_put_byte(w, '{');
        for (size_t i = 0; i < n; i++) {
                size_t first = rank[i], end = first + 1;

                if (first > 0 && compare_names(&h[sorted[first - 1]], &h[i]) == 0)
                        continue; /* printed with the first header of this name */
                while (end < n && compare_names(&h[sorted[end]], &h[i]) == 0)
                        end++;
                if (i > 0)
                        writer_put_byte(w, ',');
                print_header_field(w, h, sorted + first, end - first);
        }
        writer_put_byte(w, '}');
}

static bool has_binary_name(const struct shown *m) {
        for (size_t i = 0; i < m->n_headers; i++)
                if (!utf8_is_valid(m->headers[i].name, m->headers[i].n_name))
                        return true;
        return false;
}

/* [{"key":name,"value":value},…], which can also hold names that are not UTF-8. */
static void print_header_list(struct writer *w, const struct shown *m) {
        for (size_t i = 0; i < m->n_headers; i++) {
                writer_put_string(w, i == 0 ? "[{\"key\":" : "},{\"key\":");
                print_header_value(w, m->headers[i].name, m->headers[i].n_name);
                writer_put_string(w, ",\"value\":");
                print_header_value(w, m->headers[i].value, m->headers[i].n_value);
        }
        writer_put_string(w, "}]");
}

void shown_print_schedule_json(struct writer *w,
                               int64_t deliver_at_ms,
                               int64_t expires_at_ms,
                               unsigned priority) {
        if (deliver_at_ms > 0) {
                writer_put_string(w, ",\"deliver_at_ms\":");
                writer_put_int(w, deliver_at_ms);
        }
        if (expires_at_ms > 0) {
                writer_put_string(w, ",\"expires_at_ms\":");
                writer_put_int(w, expires_at_ms);
        }
        if (priority > 0) {
                writer_put_string(w, ",\"priority\":");
                writer_put_uint(w, priority);
        }
}

static void print_json(struct writer *w, const struct shown *m) {
        writer_put_string(w, "{\"topic\":\"");
        writer_put_string(w, m->topic); /* names need no escapes */
        writer_put_string(w, "\",\"partition\":");
        writer_put_uint(w, m->partition);
        writer_put_string(w, ",\"offset\":");
        writer_put_uint(w, m->offset);
        writer_put_string(w, ",\"timestamp\":");
        writer_put_int(w, m->timestamp_ms);

        if (m->key)
                print_member(w, "key", m->key, m->n_key);
        print_member(w, "value", m->value, m->n_value);
        if (m->n_headers > 0) {
                writer_put_string(w, ",\"headers\":");
                if (has_binary_name(m))
                        print_header_list(w, m);
                else
                        shown_print_headers_json(w, m);
        }
        shown_print_schedule_json(w, m->deliver_at_ms, m->expires_at_ms, m->priority);
        if (m->is_uncommitted)
                writer_put_string(w, ",\"uncommitted\":true");
        if (m->delivery > 0) {
                writer_put_string(w, ",\"delivery\":");
                writer_put_uint(w, m->delivery);
        }
        if (m->lease) {
                writer_put_string(w, ",\"lease\":\"");
                writer_put_string(w, m->lease); /* digits and dashes */
                writer_put_byte(w, '"');
        }
        if (m->state) {
                writer_put_string(w, ",\"state\":\"");
                writer_put_string(w, m->state);
                writer_put_byte(w, '"');
        }
        /* The topic is repeated here, so that drmq-send can tell whether a filter changed it. */
        if (m->cluster_id) {
                writer_put_string(w, ",\"origin\":{\"cluster_id\":\"");
                writer_put_string(w, m->cluster_id);
                writer_put_string(w, "\",\"topic\":\"");
                writer_put_string(w, m->topic);
                writer_put_string(w, "\"}");
        }
        writer_put_string(w, "}\n");
}

void format_print(const struct format *f, struct writer *w, const struct shown *m) {
        uint8_t length[4];

        switch (f->form) {
        case FORMAT_VALUE:
                writer_put(w, m->value, m->n_value);
                writer_put_byte(w, f->terminator);
                return;
        case FORMAT_CUSTOM:
                print_custom(f, w, m);
                return;
        case FORMAT_JSON:
                print_json(w, m);
                return;
        case FORMAT_FRAMED:
                be32_store(length, (uint32_t) m->n_value);
                writer_put(w, length, sizeof(length));
                writer_put(w, m->value, m->n_value);
                return;
        }
}

/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/api/message.h"

#include "base/alloc.h"
#include "base/text/base64.h"
#include "base/text/format.h"
#include "cli/shown.h"

#include "drmq-gateway/server/http.h"

struct header {
        const char *name;
        const void *value;
        size_t name_size, value_size;
};

static bool get_header(const drmq_message *m, size_t i, struct header *h) {
        return drmq_message_header(m, i, &h->name, &h->name_size, &h->value, &h->value_size) >= 0;
}

json_t *bytes_to_json(const void *p, size_t n) {
        _cleanup_(mem_freep) char *encoded = NULL;

        if (!p)
                return json_null();
        if (utf8_is_valid(p, n))
                return json_stringn_nocheck(p, n);
        encoded = base64_encode(p, n);
        return json_pack("{ss}", "base64", encoded);
}

int headers_json_add(json_t *headers, const char *name, size_t name_size, const void *p, size_t n) {
        json_t *earlier = json_object_getn(headers, name, name_size);
        json_t *value = bytes_to_json(p, n);

        if (json_is_array(earlier))
                return json_array_append_new(earlier, value);
        return json_object_setn_new_nocheck(
                headers, name, name_size, earlier ? json_pack("[Oo]", earlier, value) : value);
}

static int add_to_list(json_t *headers, const struct header *h) {
        return json_array_append_new(headers,
                                     json_pack("{so so}",
                                               "key",
                                               bytes_to_json(h->name, h->name_size),
                                               "value",
                                               bytes_to_json(h->value, h->value_size)));
}

static void put_headers(struct writer *w, const drmq_message *m) {
        const size_t n = drmq_message_n_headers(m);
        bool is_list = false;
        struct header h;
        json_t *headers;

        if (n == 0) {
                writer_put_string(w, "{}");
                return;
        }
        for (size_t i = 0; !is_list && get_header(m, i, &h); i++)
                is_list = !utf8_is_valid(h.name, h.name_size);
        headers = is_list ? json_array() : json_object();
        for (size_t i = 0; get_header(m, i, &h); i++)
                if ((is_list ? add_to_list(headers, &h)
                             : headers_json_add(
                                       headers, h.name, h.name_size, h.value, h.value_size)) < 0)
                        w->error = -ENOMEM;
        writer_put_tree(w, headers);
}

static void put_bytes(struct writer *w, const char *name, const void *p, size_t n) {
        writer_put_string(w, ",\"");
        writer_put_string(w, name);
        if (!p)
                writer_put_string(w, "\":null");
        else if (utf8_is_valid(p, n)) {
                writer_put_string(w, "\":");
                writer_put_json(w, p, n);
        } else {
                writer_put_string(w, "_base64\":\"");
                writer_put_base64(w, p, n);
                writer_put_byte(w, '"');
        }
}

/* Returns how many of the @n bytes to keep, without splitting a character of UTF-8. */
static size_t cut_at(const uint8_t *p, size_t n, size_t n_max) {
        size_t end = n_max;

        if (n <= n_max)
                return n;
        while (end > 0 && n_max - end < 3 && (p[end] & 0xc0) == 0x80)
                end--;
        return end;
}

static void put_fields(struct writer *w, const drmq_message *m, size_t value_max) {
        const char *topic = drmq_message_topic(m);
        const void *p;
        size_t n;

        writer_put_string(w, "\"topic\":");
        writer_put_json(w, topic, strlen(topic));
        writer_put_string(w, ",\"partition\":");
        writer_put_uint(w, drmq_message_partition(m));
        writer_put_string(w, ",\"offset\":");
        writer_put_uint(w, drmq_message_offset(m));
        writer_put_string(w, ",\"timestamp\":");
        writer_put_int(w, drmq_message_timestamp_ms(m));
        p = drmq_message_key(m, &n);
        put_bytes(w, "key", p, n);
        p = drmq_message_value(m, &n);
        put_bytes(w, "value", p, cut_at(p, n, value_max));
        if (n > value_max) {
                writer_put_string(w, ",\"full_size\":");
                writer_put_uint(w, n);
        }
        writer_put_string(w, ",\"headers\":");
        put_headers(w, m);
        shown_print_schedule_json(w,
                                  drmq_message_deliver_at_ms(m),
                                  drmq_message_expires_at_ms(m),
                                  drmq_message_priority(m));
}

void message_put_fields(struct writer *w, const drmq_message *m) {
        put_fields(w, m, SIZE_MAX);
}

void message_put_preview(struct writer *w, const drmq_message *m, size_t value_max) {
        writer_put_byte(w, '{');
        put_fields(w, m, value_max);
        writer_put_byte(w, '}');
}

void message_put(struct writer *w, const drmq_message *m) {
        message_put_preview(w, m, SIZE_MAX);
}

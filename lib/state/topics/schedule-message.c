/* SPDX-License-Identifier: Apache-2.0 */
#include "state/topics/schedule-message.h"

static void write_optional(struct byte_writer *w, const void *p, size_t n) {
        byte_writer_u8(w, p != NULL);
        if (p)
                byte_writer_blob(w, p, n);
}

static const uint8_t *read_optional(struct byte_reader *b, size_t *ret_n) {
        *ret_n = 0;
        return byte_reader_u8(b) ? byte_reader_blob(b, ret_n) : NULL;
}

void schedule_message_encode(const struct schedule_message *m, struct byte_writer *w) {
        write_optional(w, m->key, m->key_size);
        write_optional(w, m->value, m->value_size);
        byte_writer_uleb(w, m->n_headers);
        for (size_t i = 0; i < m->n_headers; i++) {
                byte_writer_blob(w, m->headers[i].key, m->headers[i].key_size);
                write_optional(w, m->headers[i].value, m->headers[i].value_size);
        }
}

bool schedule_message_decode(const uint8_t *p, size_t n, struct schedule_message *ret) {
        struct byte_reader b;
        uint64_t n_headers;

        byte_reader_init(&b, p, n);
        ret->key = read_optional(&b, &ret->key_size);
        ret->value = read_optional(&b, &ret->value_size);
        n_headers = byte_reader_uleb(&b);
        ret->n_headers = (size_t) MIN(n_headers, (uint64_t) SCHEDULE_HEADERS_MAX);
        for (size_t i = 0; i < ret->n_headers; i++) {
                struct record_header *h = ret->headers + i;

                h->key_size = 0;
                h->key = byte_reader_blob(&b, &h->key_size);
                h->value = read_optional(&b, &h->value_size);
        }
        return !b.failed && byte_reader_left(&b) == 0 && n_headers == ret->n_headers &&
               schedule_message_size(ret) <= SCHEDULE_MESSAGE_BYTES_MAX;
}

size_t schedule_message_size(const struct schedule_message *m) {
        size_t n = m->key_size + m->value_size;

        for (size_t i = 0; i < m->n_headers; i++)
                n += m->headers[i].key_size + m->headers[i].value_size;
        return n;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/lib/kafka-fixture.h"

#include <stdlib.h>

#include "auth/scram.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/lookup.h"
#include "drmqd/core/node/route.h"
#include "tests/lib/test.h"

static int32_t throttle_ms;

void kafka_client_connect(struct broker_client *c, struct broker_fixture *f) {
        broker_client_dial(c, f);
        c->is_raw = true;
}

static void put(struct byte_writer *w, int64_t value, size_t n_bytes) {
        while (n_bytes-- > 0)
                byte_writer_u8(w, (uint8_t) ((uint64_t) value >> 8 * n_bytes));
}

static void put_words(struct byte_writer *w, const struct broker *b, const char *p) {
        static struct kafka_uuid id;
        const struct topic *t = state_topic(broker_metadata_state(b), "t");

        if (t)
                id = kafka_topic_id(t);
        for (size_t n; *p; p += n + (p[n] == ' ')) {
                n = strcspn(p, " ");
                if (*p == 'u')
                        byte_writer_bytes(w, &id, sizeof(id));
                else if (*p == 's' || *p == 'c') {
                        put(w, (int64_t) n - (*p == 's' ? 2 : 1), *p == 's' ? 2 : 1);
                        byte_writer_bytes(w, p + 2, n - 2);
                } else
                        put(w,
                            strtoll(p + 1, NULL, 10),
                            *p == 'b'   ? 1
                            : *p == 'h' ? 2
                            : *p == 'i' ? 4
                                        : 8);
        }
}

/* Sends a message whose first four bytes are left for its length. Returns false if the broker closes the
 * connection instead of responding. The response is in c->raw. */
static bool exchange(struct broker_client *c, struct byte_writer *w) {
        if (c->has_ended)
                return false;
        be32_store(w->data, (uint32_t) w->size - 4);
        c->n_raw = 0;
        broker_client_bytes(c, w->data, w->size);
        for (usec_t usec = 0; c->n_raw < 4 || c->n_raw < kafka_message_length(c->raw);
             usec += USEC_PER_MSEC) {
                if (c->has_ended)
                        return false;
                ASSERT_TRUE(usec < BROKER_FIXTURE_WAIT_USEC);
                broker_fixture_run(c->fixture, USEC_PER_MSEC);
        }
        return true;
}

/* NOLINTNEXTLINE(misc-no-recursion): no deeper than the schema */
static int first_error(const struct kafka_schema *schema, const uint8_t *p) {
        int error = 0;

        for (const struct kafka_field *f = schema->fields; !error && f->type != KAFKA_END; f++) {
                const uint8_t *items = NULL;
                size_t n = 0;

                if (f->type == KAFKA_ERROR_CODE && !f->is_fixed)
                        error = *(const enum kafka_error *) (p + f->offset);
                if (f->type != KAFKA_NESTED || !f->is_array)
                        continue;
                memcpy(&items, p + f->offset, sizeof(items));
                memcpy(&n, p + f->count_offset, sizeof(n));
                for (size_t i = 0; !error && i < n; i++)
                        error = first_error(f->nested(), items + i * f->nested()->size);
        }
        return error;
}

int kafka_client_call(struct broker_client *c, int16_t key, int16_t version, const char *body) {
        _cleanup_(arena_done) struct arena arena = { .limit_bytes = SIZE_MAX };
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        const struct kafka_wire *wire = &kafka_find_api(key)->wire;
        const struct kafka_field *first = wire->response()->fields;
        struct kafka_header header = { .version = version };
        const bool is_flexible = version >= wire->flexible_since;
        void *response;

        put(&w, 0, 4);
        put(&w, key, 2);
        put(&w, version, 2);
        put_words(&w, c->fixture->broker, is_flexible ? "i1 s:test b0" : "i1 s:test");
        put_words(&w, c->fixture->broker, body);
        if (!exchange(c, &w))
                return KAFKA_CLOSED;

        ASSERT_OK(kafka_decode_response(
                wire, (struct kafka_bytes){ c->raw, c->n_raw }, &arena, &header, &response));
        throttle_ms = first->is_throttle && kafka_field_is_in(first, version)
                              ? (int32_t) be32_load(c->raw + 8 + is_flexible)
                              : 0;
        return first_error(wire->response(), response);
}

int32_t kafka_client_throttle_ms(void) {
        return throttle_ms;
}

static bool exchange_bare(struct broker_client *c, const char *message) {
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };

        put(&w, 0, 4);
        byte_writer_bytes(&w, message, strlen(message));
        return exchange(c, &w);
}

bool kafka_client_log_in(struct broker_client *c, const char *user, const char *password) {
        static const uint8_t random[SCRAM_NONCE_BYTES];
        struct scram s;

        ASSERT_EQ(kafka_client_call(c, 17, 0, "s:SCRAM-SHA-256"), 0);
        ASSERT_OK(scram_client_start(&s, SCRAM_SHA_256, user, random));
        ASSERT_TRUE(exchange_bare(c, s.out));
        ASSERT_OK(scram_client_prove(&s, password, 1, c->raw + 4, c->n_raw - 4));
        if (!exchange_bare(c, s.out))
                return false;
        ASSERT_OK(scram_client_finish(&s, c->raw + 4, c->n_raw - 4));
        return true;
}

/* SPDX-License-Identifier: Apache-2.0 */

#include <stdio.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/random.h"
#include "base/text/base64.h"
#include "drmq-gateway/sqs/message.h"
#include "tests/lib/test.h"

static json_t *finish(struct writer *w) {
        json_t *json;

        writer_put_byte(w, '}');
        json = json_loadb(w->data, w->n, JSON_ALLOW_NUL | JSON_REJECT_DUPLICATES, NULL);
        ASSERT_TRUE(json);
        writer_done(w);
        return json;
}

static json_t *receive(const struct sqs_incoming *m) {
        json_auto_t *all =
                json_pack("{s[s] s[s]}", "AttributeNames", "All", "MessageAttributeNames", "All");
        struct writer w;

        writer_init_memory(&w);
        writer_put_byte(&w, '{');
        sqs_incoming_put(&w, m, all);
        return finish(&w);
}

static json_t *random_text(struct random *random) {
        static const char *const pieces[] = { "a", "\"", "\\", "\n", "\xc3\xa9", "\xf0\x9f\x98\x80",
                                              " " };
        char text[64];
        int n = 0;

        for (uint64_t i = random_between(random, 1, 12); i > 0; i--)
                n += sprintf(text + n, "%s", pieces[random_below(random, ELEMENTSOF(pieces))]);
        return json_string(text);
}

static json_t *random_attribute(struct random *random) {
        static const char *const types[] = { "String",     "String.x", "Number",
                                             "Number.int", "Binary",   "Binary.gif" };
        const char *type = types[random_below(random, ELEMENTSOF(types))];
        _cleanup_(mem_freep) char *encoded = NULL;
        uint8_t bytes[8];

        if (*type != 'B')
                return json_pack(
                        "{ss so}",
                        "DataType",
                        type,
                        "StringValue",
                        *type == 'S' ? random_text(random)
                                     : json_sprintf("-%u.5", (unsigned) random_below(random, 999)));
        random_bytes(random, bytes, sizeof(bytes));
        encoded = base64_encode(bytes, random_between(random, 1, sizeof(bytes)));
        return json_pack("{ss ss}", "DataType", type, "BinaryValue", encoded);
}

static void assert_same(const json_t *a, const char *in_a, const json_t *b, const char *in_b) {
        ASSERT_TRUE(json_equal(json_object_get(a, in_a), json_object_get(b, in_b)));
}

TEST(a_message_is_received_as_it_was_sent) {
        struct random random;

        random_init(&random, 1);
        for (unsigned i = 0; i < 1000; i++) {
                json_t *attributes = json_object();
                json_auto_t *request = json_pack("{so so}",
                                                 "MessageBody",
                                                 random_text(&random),
                                                 "MessageAttributes",
                                                 attributes);
                json_auto_t *sent = NULL, *received = NULL;
                _cleanup_(sqs_outgoing_done) struct sqs_outgoing out = {};
                struct sqs_incoming in = { .topic = "t", .partition = i % 3, .offset = i };
                struct sqs_error error;
                uint8_t id[16];
                struct writer w;

                for (uint64_t n = random_between(&random, 1, SQS_ATTRIBUTES_MAX); n > 0; n--) {
                        char name[16];

                        (void) snprintf(
                                name, sizeof(name), "a.%u", (unsigned) random_below(&random, 200));
                        ASSERT_OK(json_object_set_new(attributes, name, random_attribute(&random)));
                }
                ASSERT_OK(sqs_outgoing_parse(&out, request, &error));
                random_bytes(&random, id, sizeof(id));
                if (i % 2 == 0)
                        sqs_outgoing_set_id(&out, id);
                else
                        sqs_outgoing_set_fifo(&out);
                writer_init_memory(&w);
                writer_put_byte(&w, '{');
                sqs_outgoing_put(&w, &out, in.topic, in.partition, in.offset);
                sent = finish(&w);

                in.value = (struct sqs_bytes){ out.body, out.body_size };
                for (const struct drmq_header *h = out.headers; h < out.headers + out.n_headers;
                     h++) {
                        in.headers[in.n_headers].name =
                                (struct sqs_bytes){ h->name, strlen(h->name) };
                        in.headers[in.n_headers++].value =
                                (struct sqs_bytes){ h->value, h->value_size };
                }
                received = receive(&in);
                assert_same(received, "Body", request, "MessageBody");
                assert_same(received, "MessageAttributes", request, "MessageAttributes");
                assert_same(received, "MessageId", sent, "MessageId");
                assert_same(received, "MD5OfBody", sent, "MD5OfMessageBody");
                assert_same(received, "MD5OfMessageAttributes", sent, "MD5OfMessageAttributes");
        }
}

TEST(any_message_can_be_received) {
        static const char *const names[] = { "a",
                                             "sqs:type:a",
                                             "sqs:message-id",
                                             "drmq-dead-topic",
                                             "drmq-dead-offset",
                                             "drmq-body-encoding",
                                             "",
                                             "\xff" };
        struct random random;

        random_init(&random, 2);
        for (unsigned i = 0; i < 500; i++) {
                struct sqs_incoming in = { .topic = "t",
                                           .n_headers =
                                                   random_below(&random, i % 10 == 0 ? 400 : 8) };
                char bytes[64];

                random_bytes(&random, bytes, sizeof(bytes));
                in.key = in.value = (struct sqs_bytes){ bytes, random_below(&random, 4) };
                for (size_t k = 0; k < MIN(in.n_headers, ELEMENTSOF(in.headers)); k++) {
                        const char *name = names[random_below(&random, ELEMENTSOF(names))];

                        in.headers[k].name = (struct sqs_bytes){ name, strlen(name) };
                        if (random_chance(&random, 3, 4))
                                in.headers[k].value =
                                        (struct sqs_bytes){ bytes + k % 20,
                                                            random_below(&random, 40) };
                }
                json_decref(receive(&in));
        }
}

TEST(attributes_are_validated) {
        static const struct {
                const char *name, *type, *value;
                bool is_valid;
        } cases[] = {
                { "a-b_c.D9", "String", "x", true },
                { ".a", "String", "x", false },
                { "a..b", "String", "x", false },
                { "a b", "String", "x", false },
                { "aws.x", "String", "x", false },
                { "drmq-dead-why", "String", "x", false },
                { "a", "String", "", false },
                { "a", "String", "\x01", false },
                { "a", "Strings", "x", false },
                { "a", "Binary", "eA==", false },
                { "a", "Number", "0", true },
                { "a", "Number", "-.5E+3", true },
                { "a", "Number", "1e126", true },
                { "a", "Number", "1e127", false },
                { "a", "Number", "0.1e-127", true },
                { "a", "Number", "1e-129", false },
                { "a", "Number", "1e", false },
                { "a", "Number", "1.2.3", false },
                { "a", "Number", "123456789012345678901234567890123456789", false },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                json_auto_t *request = json_pack("{ss s{s{ss ss}}}",
                                                 "MessageBody",
                                                 "x",
                                                 "MessageAttributes",
                                                 cases[i].name,
                                                 "DataType",
                                                 cases[i].type,
                                                 "StringValue",
                                                 cases[i].value);
                _cleanup_(sqs_outgoing_done) struct sqs_outgoing out = {};
                struct sqs_error error;

                ASSERT_EQ(sqs_outgoing_parse(&out, request, &error),
                          cases[i].is_valid ? 0 : -EINVAL);
        }
}

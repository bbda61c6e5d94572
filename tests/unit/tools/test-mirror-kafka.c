/* SPDX-License-Identifier: Apache-2.0 */

/* The parts of drmq-mirror's Kafka client that need no broker: properties, the choice of batches, and topic configs. */

#include <stdio.h>

#include "base/alloc.h"
#include "batch/builder.h"
#include "batch/filler.h"
#include "drmq-mirror/kafka/client.h"
#include "tests/lib/test.h"

#define SCRAM "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n"
#define JAAS "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required "

TEST(a_login_is_read_in_both_styles) {
        static const char *const cases[][2] = {
                { SCRAM JAAS "username=\"ann\" password=\"a b;#=\";", "a b;#=" },
                { SCRAM JAAS "\\\r\n   username='ann' \\\r\n   password = 'x';  # comment\r\n",
                  "x" },
                { SCRAM JAAS "username=ann password=\"q\\\\\"\\\\\\\\\\u00e4\";", "q\"\\\xc3\xa4" },
                { SCRAM "sasl.username=ann\nsasl.password=\"a\\n\" # b \\\nclient.id=x",
                  "\"a\\n\" # b \\" },
                { "\xef\xbb\xbf! comment\r\n  security.protocol : sasl_ssl # TLS\r\n"
                  "sasl.mechanisms \"scram-sha-512\"\r\nsasl.username='ann'\r\nsasl.password=x\r\n",
                  "x" },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                _cleanup_(kafka_properties_done) struct kafka_properties p = {};

                (void) kafka_properties_parse(&p, cases[i][0], strlen(cases[i][0]));
                ASSERT_STREQ(p.error, "");
                ASSERT_TRUE(p.uses_tls);
                ASSERT_STREQ(p.mechanism, "SCRAM-SHA-512");
                ASSERT_STREQ(p.values[PROPERTY_USER], "ann");
                ASSERT_STREQ(p.values[PROPERTY_PASSWORD], cases[i][1]);
                ASSERT_STREQ(p.ignored, i == 3 ? "client.id" : "");
        }
}

TEST(a_security_property_is_never_ignored) {
        static const char *const cases[][2] = {
                { "ssl.cipher.suites=x", "line 1: ssl.cipher.suites is not a supported" },
                { "\nconsumer.security.protocol=SSL", "line 2: consumer.security.protocol is not" },
                { "ssl.ca.location=ca.pem", "no effect, because security.protocol is PLAINTEXT" },
                { "security.protocol=SSL\nsasl.password=hunter2",
                  "sasl.password would have no effect" },
                { "security.protocol=", "use one of: PLAINTEXT, SSL" },
                { "security.protocol=SASL_SSL\nsasl.mechanism=GSSAPI", "use one of: PLAIN, SCRAM" },
                { "security.protocol=SASL_SSL", "set sasl.mechanism" },
                { "security.protocol=SSL\nenable.ssl.certificate.verification=false",
                  "use one of: true" },
                { "security.protocol=SSL\nssl.ca.location=a\nssl.ca.pem=b", "cannot both be set" },
                { "security.protocol=SSL\nssl.enabled.protocols=TLSv1.1", "must include TLSv1.2" },
                { SCRAM "sasl.username=ann", "a login needs" },
                { SCRAM JAAS "username=a password=hunter2 tokenauth=true;", "must have the form" },
                { SCRAM JAAS "username=a password=\"hunter2;", "must have the form" },
                { SCRAM JAAS "username=a\npassword=\"hunter2\";", "line 4: password is not" },
                { SCRAM "hunter2", "line 3: expected NAME=VALUE" },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                _cleanup_(kafka_properties_done) struct kafka_properties p = {};

                ASSERT_ERROR(kafka_properties_parse(&p, cases[i][0], strlen(cases[i][0])), EINVAL);
                if (!strstr(p.error, cases[i][1]) || strstr(p.error, "hunter2"))
                        ASSERT_STREQ(p.error, cases[i][1]);
        }
}

/* One batch of one offset for each letter: 'p' is plain, 'a' and 'b' are in a producer's transaction, and 'A' and 'B' end it. */
static void write_log(struct byte_writer *w, const char *letters) {
        for (int64_t offset = 0; letters[offset]; offset++) {
                const char c = letters[offset];
                const struct batch_seal in_transaction = { .producer_id = c | ' ',
                                                           .is_transactional = true };
                const size_t at = w->size;
                struct builder b;
                struct slice s;

                if (c < 'a')
                        marker_make(byte_writer_put(w, FILLER_RECORD_BYTES), c | ' ', 0, true, 0);
                else {
                        builder_init(&b, 1024, 1024);
                        ASSERT_OK(builder_append(&b, NULL, 0, &c, 1, NULL, 0, 0));
                        ASSERT_OK(builder_seal(&b, c == 'p' ? &SEAL_INIT : &in_transaction, &s));
                        byte_writer_bytes(w, s.data, s.size);
                        slice_done(&s);
                        builder_done(&b);
                }
                batch_assign(w->data + at, offset, (int32_t) offset + 100);
        }
}

TEST(aborted_batches_and_markers_become_gaps) {
        struct wire_aborted aborted[] = { { 'b', 8, false }, { 'a', 6, false }, { 'a', 0, false } };
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct slice s = {};
        struct wire_partition p = { .records = { &s, 1 }, .aborted = aborted, .n_aborted = 3 };
        struct source_fetch f = {};
        struct batch_list list = {};

        write_log(&w, "abApaAaBbaABpp");
        s = (struct slice){ .data = w.data, .size = w.size - 1 };
        ASSERT_EQ(records_select(&p, &list, &f), 112);
        ASSERT_EQ(f.error, 0);
        ASSERT_EQ(f.next, 13);
        ASSERT_EQ(f.n_batches, 4);
        for (size_t i = 0; i < 4; i++)
                ASSERT_EQ(f.batches[i].view.base_offset, ((int64_t[]){ 1, 3, 4, 12 })[i]);
        mem_free(list.all);
}

TEST(an_unreadable_batch_ends_the_fetch_and_fails_the_next) {
        static const int errors[] = { -EPROTONOSUPPORT, -EBADMSG };

        for (size_t i = 0; i < ELEMENTSOF(errors); i++) {
                _cleanup_(byte_writer_done) struct byte_writer w = {};
                struct slice s = {};
                struct wire_partition p = { .records = { &s, 1 } };
                struct source_fetch f = {};
                struct batch_list list = {};

                write_log(&w, "pp");
                w.data[w.size / 2 + (i == 0 ? offsetof(struct batch_header, magic) : 40)] = 1;
                s = (struct slice){ .data = w.data, .size = w.size };
                (void) records_select(&p, &list, &f);
                ASSERT_EQ(f.error, 0);
                ASSERT_EQ(f.next, 1);

                s = (struct slice){ .data = w.data + w.size / 2, .size = w.size / 2 };
                f = (struct source_fetch){ .from = 1 };
                (void) records_select(&p, &list, &f);
                ASSERT_EQ(f.error, errors[i]);
                ASSERT_EQ(f.next, 1);
                mem_free(list.all);
        }
}

TEST(defaults_become_settings_and_unsupported_configs_are_named) {
        static const struct wire_config configs[] = {
                { "cleanup.policy", "compact,delete", WIRE_CONFIG_OF_TOPIC },
                { "retention.ms", "5000", 4 },
                { "segment.ms", "7", 5 },
                { "min.insync.replicas", "3", WIRE_CONFIG_OF_TOPIC },
                { "remote.storage.enable", "true", WIRE_CONFIG_OF_TOPIC },
                { "vendor.option", "x", WIRE_CONFIG_OF_TOPIC },
                { "vendor.secret", NULL, WIRE_CONFIG_OF_TOPIC },
        };
        struct source_topic t = {};

        ASSERT_OK(settings_map(&t, configs, ELEMENTSOF(configs)));
        ASSERT_EQ(t.settings[DRMQ_SETTING_CLEANUP], DRMQ_CLEANUP_COMPACT);
        ASSERT_EQ(t.settings[DRMQ_SETTING_RETENTION_MS], 5000);
        ASSERT_STREQ(t.configs, "cleanup.policy=compact,delete\n");
        ASSERT_STREQ(t.ignored,
                     "min.insync.replicas=3, remote.storage.enable=true, vendor.option=x");
        mem_free(t.configs);
        mem_free(t.ignored);
}

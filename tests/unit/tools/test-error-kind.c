/* SPDX-License-Identifier: Apache-2.0 */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "dlq/error-tally.h"
#include "dlq/selection.h"
#include "tests/lib/test.h"

#define TRACEBACK(line, error)                                                                                        \
        "Traceback (most recent call last):\n  File \"/srv/a.py\", line 1, in main\n  File \"/srv/a.py\", line " line \
        ", in f\n    g()\n  File \"/usr/lib/python3/x.py\", line 5, in g\n" error "\n"

static struct error_kind kind_of(const char *text) {
        struct error_kind kind;

        error_kind_of(text, strlen(text), -1, &kind);
        return kind;
}

TEST(each_row_is_one_kind) {
        static const char *const rows[][2] = {
                { "", "\n" },
                { "no mailbox anna@example.org", "no mailbox <zoë.b@mail.test>." },
                { "no route to 10.0.0.1:25", "no route to [fe::ab]:587" },
                { "cannot resolve db.example.org", "cannot resolve cache.internal" },
                { "cannot open /tmp/a: denied", "cannot open https://a/b: denied" },
                { "no user 'Anna B'", "no user \"bob\"" },
                { "bad object 0x7f3a", "bad object deadbeef" },
                { "HTTP 503 after 1.5s", "HTTP 503 after 20ms" },
                { "HTTP 404 after 1.5s", "HTTP 404 after 200" },
                { "shop.CardError: 1", "shop.CardError: 2" },
                { "shop.S3Error: 1", "shop.S3Error: 2" },
                { "用户1不存在", "用户22不存在" },
                { "订单1已取消", "订单22已取消" },
                { "{\"msg\":\"full\",\"id\":1}", "{\"msg\":\"full\",\"id\":2}" },
                { "{\"msg\":\"down\",\"id\":1}", "{\"msg\":\"down\",\"id\":2}" },
                { "KeyError: anna\n  at f (/v1/a.py:3)",
                  "KeyError: bob\nmore\n  at g (lib/x.py:9)\n  at f (/v2/a.py:3)\n  at h (/v2/b.py:1)" },
                { "KeyError: anna\n  at f (/v1/a.py:4)", "KeyError\n  at f (/v1/a.py:4)\n  ..." },
                { "OSError: anna\n  at f (/v1/a.py:3)", "OSError: x\n  at f (/v1/a.py:3)" },
                { "Error: a\n  at c (node:net:1:2)",
                  "Error: b\n  at c (node:net:1:2)\nCaused by: X\n  at f (/a.js:1:1)" },
                { TRACEBACK("2", "KeyError: anna"), TRACEBACK("2", "KeyError: bob") },
                { TRACEBACK("3", "KeyError: anna"),
                  TRACEBACK("2", "OSError") TRACEBACK("3", "KeyError: bob") },
        };

        for (size_t i = 0; i < ELEMENTSOF(rows); i++)
                for (size_t k = 0; k < ELEMENTSOF(rows); k++)
                        if (streq(kind_of(rows[i][0]).id, kind_of(rows[k][1]).id))
                                ASSERT_EQ(i, k);
                        else
                                ASSERT_NE(i, k);
}

TEST(each_row_is_one_pattern) {
        static const char *const rows[][2] = {
                { "HTTP 503 for order 1", "HTTP 503 for order 22" },
                { "HTTP 402 for order 1", "HTTP 402 for order 22" },
                { "db1:5432 refused 1", "db1:5432 refused 2." },
                { "db2:5432 refused 1", "db2:5432 refused 2." },
                { "10.0.0.1 refused after 1.5s", "10.0.0.1 refused after 2.25s" },
                { "10.0.0.2 refused after 1.5s", "10.0.0.2 refused after 2.25s" },
                { "Pool(host='a.example') https://a.example/x/1.pdf",
                  "Pool(host='a.example') https://a.example/y/b.pdf" },
                { "Pool(host='b.example') https://a.example/x/1.pdf",
                  "Pool(host='b.example') https://a.example/y/b.pdf" },
                { "no mailbox anna.b@example.org", "no mailbox bob.c@mail.test" },
        };

        for (size_t i = 0; i < ELEMENTSOF(rows); i++)
                for (size_t k = 0; k < ELEMENTSOF(rows); k++) {
                        const struct error_kind a = kind_of(rows[i][0]), b = kind_of(rows[k][1]);

                        ASSERT_EQ(streq(a.pattern_id, b.pattern_id), i == k);
                        ASSERT_NE(strcmp(a.message_id, b.message_id), 0);
                }
}

TEST(a_row_selects_what_it_counts) {
        static const unsigned sizes[][3] = {
                /* hosts, orders, rows */
                { 2, 1, 2 },   { 2, 5, 10 },  { 2, 6, 2 },     { 8, 1000, 8 },
                { 21, 1, 21 }, { 51, 1, 21 }, { 5000, 9, 21 },
        };
        unsigned short seed[3] = { 4, 5, 6 };

        for (size_t i = 0; i < ELEMENTSOF(sizes); i++) {
                _cleanup_(error_tally_done) struct error_tally t = {};
                char texts[500][80];
                uint64_t n_counted = 0;

                for (size_t k = 0; k < ELEMENTSOF(texts); k++) {
                        const long host = nrand48(seed) % sizes[i][0],
                                   order = nrand48(seed) % sizes[i][1];
                        struct error_kind kind;

                        (void) snprintf(texts[k],
                                        sizeof(texts[k]),
                                        "OSError: h%ld.test lost %ld\n  at f (/a.py:1)",
                                        host,
                                        order);
                        kind = kind_of(texts[k]);
                        ASSERT_EQ(error_tally_add(&t, &kind, "", 0), 0);
                }
                error_tally_finish(&t);
                ASSERT_EQ(t.n_rows, sizes[i][2]);
                for (const struct error_row *row = t.rows; row < t.rows + t.n_rows; row++) {
                        const struct failure_filter filter = { .kind = row->id };
                        uint64_t n = 0;

                        for (size_t k = 0; k < ELEMENTSOF(texts); k++) {
                                const struct drmq_job job = { .error = texts[k],
                                                              .error_size = strlen(texts[k]),
                                                              .exit_status = -1 };

                                n += failure_filter_matches(&filter, &job, "", 0);
                        }
                        ASSERT_EQ(n, row->id[0] ? row->n : 0);
                        n_counted += row->n;
                }
                ASSERT_EQ(n_counted, ELEMENTSOF(texts));
        }
}

TEST(random_ids_do_not_matter) {
        const struct error_kind first = kind_of("order 1 of a@b is missing");
        unsigned short seed[3] = { 1, 2, 3 };

        for (unsigned i = 0; i < 10000; i++) {
                const unsigned a = (unsigned) nrand48(seed), b = (unsigned) nrand48(seed);
                char text[100];

                (void) snprintf(text,
                                sizeof(text),
                                "order %08x-%04x of %x@example.org is missing",
                                a,
                                b & 0xffff,
                                b);
                ASSERT_EQ(strcmp(kind_of(text).id, first.id), 0);
        }
}

/* SPDX-License-Identifier: Apache-2.0 */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "dlq/error-kind.h"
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

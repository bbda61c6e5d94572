/* SPDX-License-Identifier: Apache-2.0 */

/* The reader of a worker's file keeps any command as it is written. */

#include <stdio.h>

#include "base/random.h"
#include "drmq-recv/worker-file.h"
#include "tests/lib/test.h"

TEST(a_random_command_is_read_as_written) {
        static const char bytes[] = "a \t\"'`$%\\#;=[]{}()|&<>,\xc3\xa4";
        struct random rng;

        random_init(&rng, 1);
        for (unsigned run = 0; run < 10000; run++) {
                _cleanup_(worker_file_done) struct worker_file f = {};
                const size_t n = random_between(&rng, 2, 60);
                char command[64] = "", text[128];

                /* White space around a value is dropped, and a backslash at its end joins lines. */
                for (size_t i = 0; i < n; i++)
                        do
                                command[i] = bytes[random_below(&rng, strlen(bytes))];
                        while ((i == 0 || i == n - 1) && strchr(" \t\\", command[i]));
                (void) snprintf(text, sizeof(text), "topic=a, b\ncommand = %s\r\ngroup=g", command);

                ASSERT_OK(worker_file_parse(&f, text, strlen(text)));
                ASSERT_STREQ(f.settings[WORKER_COMMAND].value, command);
                ASSERT_STREQ(f.settings[WORKER_GROUP].value, "g");
                ASSERT_EQ(f.n_topics, 2);
        }
}

TEST(comments_and_quotes_are_ignored) {
        static const char text[] = "[Worker]\n"
                                   "topic=\"a\", 'b*' # two\n"
                                   "Group='g'\n"
                                   "command=\"a b\" # kept\n"
                                   "parallelism=4  # four\n"
                                   "per-key=\"1\" ; one\n"
                                   "brokers=unix:/a # b\n";
        _cleanup_(worker_file_done) struct worker_file f = {};

        ASSERT_OK(worker_file_parse(&f, text, strlen(text)));
        ASSERT_EQ(f.n_topics, 2);
        ASSERT_STREQ(f.topics[0], "a");
        ASSERT_STREQ(f.topics[1], "b*");
        ASSERT_STREQ(f.settings[WORKER_GROUP].value, "g");
        ASSERT_STREQ(f.settings[WORKER_COMMAND].value, "\"a b\" # kept");
        ASSERT_STREQ(f.settings[WORKER_PARALLELISM].value, "4");
        ASSERT_STREQ(f.settings[WORKER_SETTING + DRMQ_GROUP_PER_KEY].value, "1");
        ASSERT_STREQ(f.settings[WORKER_BROKERS].value, "unix:/a # b");
}

TEST(running_out_of_memory_is_reported) {
        static const char text[] = "topic=a b\ngroup=g\ncommand=true\n";

        FAULT_SWEEP {
                _cleanup_(worker_file_done) struct worker_file f = {};
                const int r = worker_file_parse(&f, text, strlen(text));

                if (r == -ENOMEM)
                        continue;
                ASSERT_OK(r);
                ASSERT_STREQ(f.topics[1], "b");
        }
}

/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as the configuration file of drmq-mirror, and each value as a list of names. */

#include "base/alloc.h"
#include "drmq-mirror/config.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static const struct option_spec options[] = {
        { OPTION_LONG(0), "from", "LIST", "", NULL },
        { OPTION_LONG(1), "topics", "LIST", "", NULL },
        { OPTION_LONG(2), "from-user", "NAME", "", NULL },
        { 'e', "exit", NULL, "", NULL },
};
static const struct program program = { .options = options, .n_options = ELEMENTSOF(options) };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        const size_t before = mem_bytes();
        struct config_file f = {};
        const int r = config_file_parse(&f, (const char *) data, n, &program);

        assert(r == (f.error[0] ? -EINVAL : 0));
        for (size_t i = 0; i < 2 * f.n; i++) {
                const char *value = strchr(f.lines[i / 2].argument, '=') + 1;
                struct patterns p = {};

                assert(value[0] && f.lines[i / 2].option->argument);
                if (patterns_parse(&p, value, /* is_topic= */ i % 2) >= 0) {
                        assert(p.n > 0);
                        assert(!patterns_match(&p, "orders") || !patterns_exclude(&p, "orders"));
                }
                patterns_done(&p);
        }
        config_file_done(&f);
        assert(mem_bytes() == before);
        return 0;
}

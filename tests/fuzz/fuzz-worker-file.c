/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as a worker's configuration file. The result is a complete worker or an error message. */

#include "base/alloc.h"
#include "drmq-recv/worker-file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        const size_t before = mem_bytes();
        struct worker_file f = {};
        int r;

        r = worker_file_parse(&f, (const char *) data, n);
        assert(r == (f.error[0] ? -EINVAL : 0));
        assert(r < 0 || (f.n_topics > 0 && f.settings[WORKER_GROUP].value &&
                         f.settings[WORKER_COMMAND].value));
        for (size_t i = 0; i < f.n_topics; i++)
                assert(f.topics[i][0] && !strpbrk(f.topics[i], " \t,\n"));
        worker_file_done(&f);
        assert(mem_bytes() == before);
        return 0;
}

/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as a worker's configuration file. The result is a complete worker or an error message. The same bytes are
 * also scanned as its command. */

#include "base/alloc.h"
#include "drmq-recv/commands/argument-use.h"
#include "drmq-recv/worker-file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void scan_command(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) char *command = mem_strndup(n > 0 ? (const char *) data : "", n);
        const struct argument_use use = argument_use_of(command ?: "");
        const struct command_files files = command_files_of(command ?: "");

        assert(use.may_use || !use.needs);
        for (size_t i = 0; i < files.n_programs; i++)
                assert(strchr(files.programs[i], '/'));
}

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
        scan_command(data, n);
        assert(mem_bytes() == before);
        return 0;
}

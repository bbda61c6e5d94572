/* SPDX-License-Identifier: Apache-2.0 */

/* Any list of problems from a node can be merged, and is formatted as printable text. */

#include "proto/problems.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(problem_list_done) struct problem_list received = {}, merged = {};
        _cleanup_(message_freep) void *m = NULL;
        char text[100];

        if (message_unpack(&drmq__proto__problem_list__descriptor,
                           (struct slice){ .data = (uint8_t *) data, .size = n },
                           &m) < 0)
                return 0;
        problems_decode(m, &received);
        problem_list_merge(&merged, &received, /* is_first= */ true, /* here= */ 0);
        (void) problem_list_format(&merged, text, sizeof(text));
        assert((merged.severity == SEVERITY_NONE) == (merged.n + merged.n_omitted == 0));
        assert(problem_severity_name(merged.severity));
        for (const char *p = text; *p; p++)
                assert(*p >= ' ' && *p <= '~');
        return 0;
}

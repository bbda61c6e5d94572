/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as a lease token of group "g" on topic "t". An accepted token is written as the same text.
 * The bytes are also tried as the token of a part, and as everything else that is parsed for a step. */

#include "base/alloc.h"
#include "base/text/job-step.h"
#include "drmq-gateway/api/lease-token.h"
#include "drmq-gateway/steps/step.h"

static void try_as_step(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) char *text = mem_asprintf(
                                          "%.*s", (int) n, n > 0 ? (const char *) data : ""),
                                  *step = NULL;
        json_auto_t *json = json_loads(text, 0, NULL), *plan = plan_load(text, strlen(text));
        struct step_topics topics = {};
        struct step_check k = { .topics = &topics };
        struct job_query jobs[8];
        struct part part;
        struct memo memo;

        if (part_parse(text, &part))
                assert(part.n_pieces >= 1 && part.n_pieces <= PART_PIECES_MAX);
        memo_parse(text, &memo);
        assert(memo.succeeded <= memo.done);
        assert(step_from_follow_ups(&k, json, &step) >= 0 ? step != NULL : k.problem != NULL);
        assert(plan_list(plan, 1, /* as_ranges= */ false, jobs, ELEMENTSOF(jobs)) <=
               ELEMENTSOF(jobs));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        struct drmq_receipt receipt;
        struct writer w;

        try_as_step(data, n);
        if (!lease_token_parse((const char *) data, n, "g", "t", &receipt))
                return 0;
        assert(!lease_token_parse((const char *) data, n, "h", "t", &receipt));
        writer_init_memory(&w);
        lease_token_put(&w, "g", "t", &receipt);
        assert(w.n == n && memcmp(w.data, data, n) == 0);
        writer_done(&w);
        return 0;
}

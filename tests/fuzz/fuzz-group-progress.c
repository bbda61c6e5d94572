/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as the progress that a mirror sends for a group. If it is accepted, every replica must be able to apply it,
 * and to load the resulting checkpoint. */

#include "batch/builder.h"
#include "state/groups/positions/group-progress.h"
#include "state/state.h"

#define N_MESSAGES 20u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static struct slice make_batch(void) {
        struct slice batch = {};
        struct builder b;
        int r = 0;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        for (unsigned i = 0; r >= 0 && i < N_MESSAGES; i++)
                r = builder_append(&b, NULL, 0, (const uint8_t *) "v", 1, NULL, 0, 1);
        if (r >= 0)
                r = builder_seal(&b, &SEAL_INIT, &batch);
        assert(r >= 0);
        return batch;
}

static void apply(struct state *s, struct entry e) {
        int r;

        e.index = s->index + 1;
        e.term = 1;
        e.append_time_ms = 1;
        r = state_apply(s, &e);
        assert(r >= 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(byte_writer_done) struct byte_writer w = {}, checkpoint = {};
        _cleanup_(state_freep) struct state *s = NULL, *loaded = NULL;
        struct entry_slice messages = { .partition_id = 1 };
        struct slice batch;
        int r;

        if (!group_progress_is_valid(data, n) || state_new(&s) < 0)
                return 0;
        batch = make_batch();
        messages.batch = batch.data;
        messages.batch_bytes = (uint32_t) batch.size;
        apply(s, (struct entry){ .kind = ENTRY_PRODUCE, .slices = &messages, .n_slices = 1 });
        slice_done(&batch);

        mirror_write_group(
                &w,
                1,
                &(struct mirror_group){
                        .name = "g", .has_leases = true, .progress = data, .progress_bytes = n });
        /* The second time, it is compared with the group. */
        for (unsigned i = 0; i < 2; i++)
                apply(s,
                      (struct entry){ .kind = ENTRY_GROUP,
                                      .body = w.data,
                                      .body_bytes = (uint32_t) w.size });
        assert(s->groups.by_id.n_nodes == 1);

        r = state_encode(s, &checkpoint) ?: state_new(&loaded) ?: state_decode(loaded, checkpoint.data, checkpoint.size);
        assert(r == 0);
        return 0;
}

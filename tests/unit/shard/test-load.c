/* SPDX-License-Identifier: Apache-2.0 */
/* Entries that are read for who lags: some of them, or none. */
#include "drmqd/core/shard/load.h"

#include "tests/lib/log-fixture.h"
#include "tests/lib/test.h"

static void on_loaded(void *userdata, const struct loaded *loaded) {
        struct loaded *ret = userdata;

        *ret = *loaded;
        ret->entries = loaded->error >= 0 ? slice_ref(loaded->entries) : (struct slice){};
}

/* Else who sends them would take what was read before memory ended for there. */
TEST(without_memory_none_is_given) {
        struct log_fixture f;

        log_fixture_init(&f, 1);
        ASSERT_OK(log_fixture_open(&f));
        f.entry_bytes = 20000;
        ASSERT_OK(log_fixture_write(&f, 40));
        FAULT_SWEEP {
                struct loaded loaded = { .error = 1 };
                struct load *load;
                int r;

                r = load_begin(f.io,
                               f.log,
                               &(struct load_order){
                                       .from_index = 2,
                                       .to_index = 40,
                                       .max_bytes = 1 << 20,
                                       .wants_prev = true,
                                       .verify = ENTRY_VERIFY_BATCHES,
                               },
                               on_loaded,
                               &loaded,
                               &load);
                if (r < 0) {
                        ASSERT_ERROR(r, ENOMEM);
                        continue;
                }
                sim_disk_run_jobs(f.disk);
                if (loaded.error < 0) {
                        ASSERT_ERROR(loaded.error, ENOMEM);
                        ASSERT_EQ(loaded.last_index, 0);
                } else {
                        ASSERT_EQ(loaded.error, 0);
                        ASSERT_EQ(loaded.last_index, 40);
                        ASSERT_GT(loaded.entries.size, 0);
                }
                slice_done(&loaded.entries);
        }
        log_fixture_done(&f);
}

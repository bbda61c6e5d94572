/* SPDX-License-Identifier: Apache-2.0 */
/* The balancer's pause and pins, in entries and in checkpoints. */
#include "base/random.h"
#include "state/cluster/balancing.h"
#include "state/state.h"
#include "tests/lib/test.h"

static int apply(struct state *s, struct byte_writer *w) {
        const int r = state_apply(s,
                                  &(struct entry){ .index = s->index + 1,
                                                   .term = 1,
                                                   .kind = ENTRY_ADMIN,
                                                   .body = w->data,
                                                   .body_bytes = (uint32_t) w->size });

        byte_writer_done(w);
        *w = (struct byte_writer){ 0 };
        return r;
}

static void place(struct byte_writer *w, uint64_t number, uint64_t leader, uint64_t follower) {
        cluster_write_shard(w,
                            &(struct cluster_shard){ .number = number,
                                                     .n_replicas = 2,
                                                     .n_nodes = 2,
                                                     .nodes = { leader, follower } });
}

TEST(a_pin_lasts_until_the_preferred_leader_changes) {
        _cleanup_(state_freep) struct state *s = NULL;
        struct byte_writer w = { 0 };

        ASSERT_OK(state_new(&s));
        place(&w, 1, 1, 2);
        balancing_write_pin(&w, 1, true);
        place(&w, 1, 1, 3);
        ASSERT_OK(apply(s, &w));
        ASSERT_TRUE(cluster_shard(&s->cluster, 1)->is_pinned);

        place(&w, 1, 3, 1);
        ASSERT_OK(apply(s, &w));
        ASSERT_FALSE(balancing_is_used(s));

        balancing_write_pin(&w, 2, true);
        ASSERT_ERROR(apply(s, &w), EBADMSG);
}

TEST(a_section_is_rejected_or_encodes_to_the_same_bytes) {
        unsigned n_accepted = 0;

        for (uint64_t seed = 1; seed <= 2000; seed++) {
                _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
                _cleanup_(state_freep) struct state *s = NULL;
                struct byte_reader b;
                struct random r;
                uint8_t bytes[5];

                random_init(&r, seed);
                for (size_t i = 0; i < sizeof(bytes); i++)
                        bytes[i] = (uint8_t) random_below(&r, 6);
                ASSERT_OK(state_new(&s));
                for (uint64_t number = 1; number < 5; number++)
                        place(&w, number, 1, 2);
                ASSERT_OK(apply(s, &w));

                byte_reader_init(&b, bytes, sizeof(bytes));
                if (balancing_decode(s, &b) < 0)
                        continue;
                balancing_encode(s, &w);
                ASSERT_EQ(w.size, sizeof(bytes) - byte_reader_left(&b));
                ASSERT_MEM(w.data, bytes, w.size);
                n_accepted += bytes[0] > 1;
        }
        ASSERT_GT(n_accepted, 0);
}

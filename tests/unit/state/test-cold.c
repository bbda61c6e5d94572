/* SPDX-License-Identifier: Apache-2.0 */
/* Random operations on the catalog of cold data, valid or not, keep the invariants of state/topics/cold.h. */
#include "base/alloc.h"
#include "state/state.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define PARTITIONS 3u
#define TERM 2u

static uint64_t seed;

static uint64_t below(uint64_t n) {
        seed = seed * UINT64_C(6364136223846793005) + 1;
        return (seed >> 33) % n;
}

static int apply_entry(struct state *s, struct entry e) {
        e.index = s->index + 1;
        e.term = TERM;
        e.append_time_ms = 1000;
        return state_apply(s, &e);
}

static void append(struct state *s, uint64_t id) {
        _cleanup_(slice_done) struct slice batch = broker_batch(-1, -1, -1, 4, 5);
        const struct partition *p = state_partition(s, id);
        struct entry_slice slice = { .partition_id = id,
                                     .base_offset = p ? p->next_offset : 0,
                                     .batch = batch.data,
                                     .batch_bytes = (uint32_t) batch.size };

        ASSERT_OK(apply_entry(
                s, (struct entry){ .kind = ENTRY_PRODUCE, .n_slices = 1, .slices = &slice }));
}

static struct cold_object *object_new(uint64_t partition_id, uint64_t first, uint64_t next) {
        const struct cold_name name = { .term = below(8) ? TERM : TERM - 1, .id = 1 + below(200) };
        struct pack_extent extent = { .partition_id = partition_id,
                                      .first_offset = first,
                                      .next_offset = next,
                                      .n_rows = 1,
                                      .max_expires_ms = INT64_MAX };

        return cold_object_new(
                &name,
                &(struct pack){ .info = { .id = name.id, .n_rows = 1, .n_extents = 1 },
                                .extents = &extent,
                                .n_extents = 1 });
}

static void write_random(const struct partition *p, struct byte_writer *w) {
        const struct cold_extent *e =
                p->cold.n_extents > 0 ? p->cold.extents[below(p->cold.n_extents)] : NULL;
        const uint64_t id = e ? e->object->name.id : 1, kind = below(11);
        const uint64_t from = partition_upload_offset(p) + (below(4) == 0);
        _cleanup_(mem_freep) struct cold_object *o = NULL;

        if (kind < 4) {
                o = object_new(p->id, from, from + 1 + below(4));
                cold_write_add(w, o);
        } else if (kind == 4 && e) {
                o = object_new(p->id, e->first_offset, e->next_offset + below(2));
                cold_write_replace(w, &id, 1, &o, 1, 5000);
        } else if (kind == 5)
                cold_write_evict(w, p->id, below(p->next_offset + 2));
        else if (kind == 6)
                cold_write_drop(w, id, 5000);
        else if (kind == 7)
                cold_write_orphan(
                        w, &(struct cold_name){ .id = below(2) ? id : below(200) }, 1, 5000);
        else if (kind == 8)
                cold_write_forget(w, below(200));
        else if (kind == 9)
                cold_write_claim(w, below(4), below(1000));
        else
                policy_write_purge(w, p->id, p->first_offset + below(3));
}

static void check(const struct state *s) {
        MAP_FOREACH(&s->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                uint64_t end = 0;

                ASSERT_LE(p->cold.local_offset, p->cold.cold_offset);
                ASSERT_LE(p->cold.cold_offset, p->next_offset);
                for (size_t i = 0; i < p->cold.n_extents; i++) {
                        const struct cold_extent *e = p->cold.extents[i];

                        ASSERT_GE(e->first_offset, end);
                        ASSERT_LE(e->first_offset, MAX(end, p->first_offset)); /* I1 */
                        ASSERT_EQ(e->object->name.term, TERM);
                        ASSERT_NULL(cold_garbage(s, e->object->name.id));
                        end = e->next_offset;
                }
                ASSERT_LE(end, p->cold.cold_offset);
                ASSERT_LE(p->cold.cold_offset, MAX(end, p->first_offset));
        }
}

/* Replaces the state by its checkpoint, and checks that a corrupt one is rejected or accepted cleanly. */
static void reload(struct state **s) {
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 }, again = { 0 };
        _cleanup_(state_freep) struct state *other = NULL;
        int r;

        ASSERT_OK(state_encode(*s, &w));
        state_free(*s);
        ASSERT_OK(state_new(s));
        ASSERT_OK(state_decode(*s, w.data, w.size));
        ASSERT_OK(state_encode(*s, &again));
        ASSERT_EQ(again.size, w.size);
        ASSERT_MEM(again.data, w.data, w.size);

        w.data[below(w.size)] = (uint8_t) below(256);
        ASSERT_OK(state_new(&other));
        r = state_decode(other, w.data, w.size);
        ASSERT_TRUE(r == 0 || r == -EBADMSG || r == -EPROTONOSUPPORT);
}

TEST(random_operations_keep_the_invariants_across_checkpoints) {
        for (unsigned run = 0; run < 20; run++) {
                _cleanup_(state_freep) struct state *s = NULL;

                seed = run;
                ASSERT_OK(state_new(&s));
                for (unsigned i = 0; i < 300; i++) {
                        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
                        const uint64_t id = 1 + below(PARTITIONS);

                        if (!state_partition(s, id) || below(3) == 0)
                                append(s, id);
                        write_random(state_partition(s, id), &w);
                        ASSERT_OK(apply_entry(s,
                                              (struct entry){ .kind = ENTRY_ADMIN,
                                                              .body = w.data,
                                                              .body_bytes = (uint32_t) w.size }));
                        check(s);
                        reload(&s);
                }
                ASSERT_GT(s->cold.objects.n_nodes, 10);
        }
}

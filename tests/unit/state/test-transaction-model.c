/* SPDX-License-Identifier: Apache-2.0 */

/* A participant's operations (state/transactions/transactions.h), compared with a model that has one outcome for each batch. */

#include "base/alloc.h"
#include "base/random.h"
#include "batch/builder.h"
#include "state/state.h"
#include "tests/lib/test.h"

#define PARTITIONS 2u
#define PRODUCERS 3u
#define STEPS 300u
#define GROUP "g"

enum outcome { OPEN, COMMITTED, ABORTED };

struct model_partition {
        struct {
                unsigned producer;
                enum outcome outcome;
        } batches[STEPS];
        uint64_t first, end;
        uint64_t position;           /* 0: none */
        uint64_t pending[PRODUCERS]; /* likewise; each is higher than those before it */
};

struct model {
        struct state *state;
        struct model_partition partitions[PARTITIONS];
        uint64_t numbers[PRODUCERS];
        bool is_open[PRODUCERS];
};

static void apply_entry(struct state *s, struct entry e) {
        e.index = s->index + 1;
        e.term = 1;
        e.append_time_ms = 1000;
        ASSERT_OK(state_apply(s, &e));
}

static void apply(struct model *m, enum entry_kind kind, struct byte_writer *w) {
        apply_entry(
                m->state,
                (struct entry){ .kind = kind, .body = w->data, .body_bytes = (uint32_t) w->size });
        byte_writer_done(w);
}

static void append(struct model *m, unsigned producer, unsigned partition) {
        const struct batch_seal seal = { .producer_id = producer, .is_transactional = true };
        struct model_partition *p = m->partitions + partition;
        struct slice batch;
        struct builder b;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        ASSERT_OK(builder_append(&b, NULL, 0, "v", 1, NULL, 0, 1));
        ASSERT_OK(builder_seal(&b, &seal, &batch));
        builder_done(&b);
        apply_entry(m->state,
                    (struct entry){ .kind = ENTRY_PRODUCE,
                                    .n_slices = 1,
                                    .slices = &(struct entry_slice){
                                            .partition_id = partition + 1,
                                            .base_offset = p->end,
                                            .batch = batch.data,
                                            .batch_bytes = (uint32_t) batch.size } });
        slice_done(&batch);

        p->batches[p->end].producer = producer;
        p->batches[p->end++].outcome = m->is_open[producer] ? OPEN : ABORTED;
}

static void finish(struct model *m, unsigned producer, enum outcome outcome) {
        for (struct model_partition *p = m->partitions; p < m->partitions + PARTITIONS; p++) {
                for (uint64_t i = 0; i < p->end; i++)
                        if (p->batches[i].producer == producer && p->batches[i].outcome == OPEN)
                                p->batches[i].outcome = outcome;
                if (outcome == COMMITTED)
                        p->position = MAX(p->position, p->pending[producer]);
                p->pending[producer] = 0;
                for (unsigned i = 0; i < PRODUCERS; i++)
                        if (p->pending[i] < p->position)
                                p->pending[i] = 0;
        }
        m->is_open[producer] = false;
}

static void begin(struct model *m, unsigned producer, uint64_t number) {
        struct byte_writer w = {};

        transaction_write_open(&w, (struct producer_epoch){ producer, 0 }, number, "id", 1000);
        apply(m, ENTRY_GROUP, &w);
        if (number <= m->numbers[producer])
                return;
        finish(m, producer, ABORTED);
        m->numbers[producer] = number;
        m->is_open[producer] = true;
}

static void end(struct model *m, unsigned producer, uint64_t number, bool is_commit) {
        struct byte_writer w = {};

        transaction_write_end(&w, (struct producer_epoch){ producer, 0 }, number, is_commit);
        apply(m, ENTRY_GROUP, &w);
        if (number < m->numbers[producer])
                return;
        finish(m, producer, is_commit && number == m->numbers[producer] ? COMMITTED : ABORTED);
        m->numbers[producer] = number;
}

/* @producer: PRODUCERS for an ordinary commit. */
static void commit_offset(struct model *m, unsigned producer, unsigned partition, uint64_t offset) {
        _cleanup_(byte_writer_done) struct byte_writer position = {}, w = {};
        struct model_partition *p = m->partitions + partition;

        byte_writer_string(&position, GROUP);
        byte_writer_uleb(&position, partition + 1);
        byte_writer_uleb(&position, offset);
        if (producer == PRODUCERS) {
                apply(m, ENTRY_GROUP, &position);
                p->position = offset;
                memset(p->pending, 0, sizeof(p->pending));
                return;
        }
        transaction_write_offset(&w, producer, GROUP, partition + 1, &position);
        apply(m, ENTRY_GROUP, &w);
        if (m->is_open[producer])
                p->pending[producer] = offset;
}

static void purge(struct model *m, unsigned partition, uint64_t offset) {
        struct byte_writer w = {};

        policy_write_purge(&w, partition + 1, offset);
        apply(m, ENTRY_ADMIN, &w);
        m->partitions[partition].first = offset;
}

/* Replaces the state by what its checkpoint decodes to. */
static void reload(struct model *m) {
        _cleanup_(byte_writer_done) struct byte_writer a = {}, b = {};
        struct state *copy;

        ASSERT_OK(state_encode(m->state, &a));
        ASSERT_OK(state_new(&copy));
        ASSERT_OK(state_decode(copy, a.data, a.size));
        ASSERT_OK(state_encode(copy, &b));
        ASSERT_EQ(a.size, b.size);
        ASSERT_MEM(a.data, b.data, a.size);
        copy->index = m->state->index;
        copy->time_ms = m->state->time_ms;
        state_free(m->state);
        m->state = copy;
}

static void compare(const struct model *m, unsigned partition) {
        const struct partition *actual = state_partition(m->state, partition + 1);
        const struct model_partition *p = m->partitions + partition;
        uint64_t stable = 0, position = 0;
        bool is_pending = false;

        while (stable < p->end && p->batches[stable].outcome != OPEN)
                stable++;
        ASSERT_EQ(partition_stable_offset(actual), MAX(stable, p->first));
        for (uint64_t i = p->first; i < stable; i++) {
                const struct batch_view v = { .base_offset = (int64_t) i,
                                              .attributes = BATCH_TRANSACTIONAL,
                                              .producer_id = p->batches[i].producer };

                ASSERT_EQ(transaction_batch_is_aborted(m->state, partition + 1, &v),
                          p->batches[i].outcome == ABORTED);
        }
        for (uint64_t i = partition_data_end(actual); i < p->end; i++)
                ASSERT_TRUE(p->batches[i].outcome != COMMITTED);

        for (unsigned i = 0; i < PRODUCERS; i++)
                is_pending |= p->pending[i] != 0;
        ASSERT_EQ(transaction_offset_is_pending(m->state, GROUP, partition + 1), is_pending);
        ASSERT_EQ(state_position(m->state, GROUP, partition + 1, &position), p->position != 0);
        ASSERT_EQ(position, p->position);
}

static void step(struct model *m, struct random *r, uint64_t serial) {
        const unsigned producer = (unsigned) random_below(r, PRODUCERS);
        const unsigned partition = (unsigned) random_below(r, PARTITIONS);
        const struct model_partition *p = m->partitions + partition;
        const uint64_t choice = random_below(r, 40);
        /* Mostly the right number, and sometimes a late or an early one. */
        uint64_t number = m->numbers[producer] + !m->is_open[producer];

        if (random_chance(r, 1, 4))
                number = random_between(r, MAX(number - 1, UINT64_C(1)), number + 1);

        if (choice < 16)
                append(m, producer, partition);
        else if (choice < 25)
                begin(m, producer, number);
        else if (choice < 31)
                end(m, producer, number, random_chance(r, 2, 3));
        else if (choice < 36)
                commit_offset(m, choice == 35 ? PRODUCERS : producer, partition, serial);
        else if (choice == 36)
                purge(m, partition, random_between(r, p->first, p->end));
        else
                reload(m);
}

TEST(outcomes_stable_offsets_and_committed_offsets_match_the_model) {
        for (uint64_t seed = 1; seed <= 50; seed++) {
                struct model m = {};
                struct random random;

                random_init(&random, seed);
                ASSERT_OK(state_new(&m.state));
                for (unsigned i = 0; i < PARTITIONS; i++)
                        append(&m, /* producer= */ 0, i);
                for (unsigned i = 1; i < STEPS; i++) {
                        step(&m, &random, i);
                        for (unsigned k = 0; k < PARTITIONS; k++)
                                compare(&m, k);
                }
                state_free(m.state);
        }
}

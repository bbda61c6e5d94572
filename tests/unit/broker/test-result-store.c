/* SPDX-License-Identifier: Apache-2.0 */

/* Acknowledgements that store a result. */

#include "drmqd/core/node/route.h"
#include "proto/message.h"
#include "tests/lib/access-fixture.h"
#include "tests/lib/test.h"

/* Receives the next job, and returns its acknowledgement. */
static struct settle_row receive(struct broker_client *c, uint64_t partition_id) {
        Drmq__Proto__GroupJoinPartition *p =
                PROTO(GroupJoinPartition, group_join_partition, .partition_id = partition_id);
        const Drmq__Proto__GroupReceiveRequest *q = PROTO(GroupReceiveRequest,
                                                          group_receive_request,
                                                          .shard = 1,
                                                          .topic_partitions = 1,
                                                          .wait_ms = 1000,
                                                          .join = PROTO(GroupJoinRequest,
                                                                        group_join_request,
                                                                        .group = "workers",
                                                                        .member = c->correlation,
                                                                        .window = 1,
                                                                        .n_partition = 1,
                                                                        .partition = &p));
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(
                c, broker_client_send(c, FRAME_GROUP_RECEIVE, q, NULL, 0, NULL, 0));
        _cleanup_(message_freep) Drmq__Proto__GroupFetchResponse *m =
                broker_reply_message(r, FRAME_GROUP_RECEIVE);

        ASSERT_EQ(m->n_delivery, 1);
        return (struct settle_row){ .partition_id = le64_of(partition_id),
                                    .group_id = le64_of(m->delivery[0]->group_id),
                                    .first_offset = le64_of(m->delivery[0]->first_offset),
                                    .last_offset = le64_of(m->delivery[0]->first_offset),
                                    .delivery = le32_of(m->delivery[0]->delivery),
                                    .kind = SETTLE_ACK };
}

static uint64_t store(struct broker_client *c, const struct settle_row *rows, size_t n) {
        static const uint8_t results[] = { 0xff, 0x7f, 1, 'r', 0xff, 0x7f, 1, 'r' };
        _cleanup_(buf_unrefp) struct buf *b = buf_new(sizeof(results));
        _cleanup_(slice_done) struct slice body =
                slice_of(b, memcpy(b->data, results, sizeof(results)), 4 * n);

        return broker_client_send(c,
                                  FRAME_RESULT_STORE,
                                  PROTO(GroupSettleRequest, group_settle_request),
                                  rows,
                                  n * sizeof(*rows),
                                  &body,
                                  1);
}

/* Returns the outcome of the first row. */
static uint32_t outcome(struct broker_client *c, uint64_t correlation) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = broker_client_wait(c, correlation);

        return broker_reply_error(r)
                       ?: le32_get(((const struct settle_result *) r->frame.table.data)->error);
}

/* A client repeats a request when its connection breaks, so both copies can wait for the same write. */
TEST(a_repetition_beside_its_original_is_not_told_that_the_lease_has_ended) {
        uint64_t id, ahead, original, repetition;
        struct settle_row first, second, twice[2];
        struct broker_fixture f;
        struct broker_client c;

        broker_fixture_init(&f, 1);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        id = broker_client_topic(&c, "q", 1);
        (void) broker_client_topic(&c, "drmq-results.q", 1);
        (void) broker_client_produce(&c, id, 4, 10);
        first = receive(&c, id);
        ASSERT_EQ(outcome(&c, store(&c, &first, 1)), DRMQ_ERROR_NONE);
        first = receive(&c, id);
        second = receive(&c, id);

        ahead = store(&c, &first, 1);
        original = store(&c, &second, 1);
        repetition = store(&c, &second, 1);
        ASSERT_EQ(outcome(&c, ahead), DRMQ_ERROR_NONE);
        ASSERT_EQ(outcome(&c, original), DRMQ_ERROR_NONE);
        ASSERT_EQ(outcome(&c, repetition), DRMQ_ERROR_DUPLICATE);

        /* A request that names a job twice does not wait for itself. */
        twice[0] = twice[1] = receive(&c, id);
        ASSERT_EQ(outcome(&c, store(&c, twice, 2)), DRMQ_ERROR_NONE);
        ASSERT_EQ(state_partition(broker_find_shard(f.broker, 1)->state, id + 1)->next_offset, 4);
        broker_client_end(&c);
        broker_fixture_done(&f);
}

/* The fence is set by hand. It lacks the results' topic, as it does if that topic is newer than the fence. */
TEST(a_result_that_waits_while_a_split_fences_its_job_is_not_stored) {
        struct settle_row rows[2];
        uint64_t id, ahead, late;
        struct broker_fixture f;
        struct broker_client c;
        struct shard *s;

        broker_fixture_init(&f, 1);
        broker_fixture_start(&f);
        broker_client_connect(&c, &f);
        id = broker_client_topic(&c, "q", 1);
        (void) broker_client_topic(&c, "drmq-results.q", 1);
        (void) broker_client_produce(&c, id, 3, 10);
        rows[0] = receive(&c, id);
        ASSERT_EQ(outcome(&c, store(&c, rows, 1)), DRMQ_ERROR_NONE);
        rows[0] = receive(&c, id);
        rows[1] = receive(&c, id);
        s = broker_find_shard(f.broker, 1);

        /* The second request waits for the first, because they share a job. */
        ahead = store(&c, rows, 1);
        late = store(&c, rows, 2);
        while (shard_is_quiet(s))
                broker_fixture_run(&f, 1);
        s->fenced = &id;
        s->n_fenced = 1;
        ASSERT_EQ(outcome(&c, ahead), DRMQ_ERROR_NONE);
        ASSERT_EQ(outcome(&c, late), DRMQ_ERROR_NOT_LEADER);
        s->fenced = NULL;
        s->n_fenced = 0;
        ASSERT_EQ(state_partition(s->state, id + 1)->next_offset, 2);

        ASSERT_EQ(outcome(&c, store(&c, rows + 1, 1)), DRMQ_ERROR_NONE);
        ASSERT_EQ(state_partition(s->state, id + 1)->next_offset, 3);
        broker_client_end(&c);
        broker_fixture_done(&f);
}

/* SPDX-License-Identifier: Apache-2.0 */

/* Sends whose id lasts until the job has finished. */

#include "tests/lib/access-fixture.h"
#include "tests/lib/test.h"

static uint64_t send_job(struct broker_client *c, uint64_t partition_id) {
        _cleanup_(slice_done) struct slice batch = broker_batch(-1, 0, 0, 1, 10);
        const struct produce_slice row = { .partition_id = le64_of(partition_id),
                                           .batch_bytes = le32_of((uint32_t) batch.size) };
        Drmq__Proto__ProduceKey *key = PROTO(ProduceKey,
                                             produce_key,
                                             .key = { 2, (uint8_t *) "id" },
                                             .topic_id = partition_id,
                                             .n_partitions = 1,
                                             .is_id = true,
                                             .until_finished = true);

        return broker_client_send(
                c,
                FRAME_PRODUCE_ONCE,
                PROTO(ProduceRequest, produce_request, .atomic = true, .once = key),
                &row,
                sizeof(row),
                &batch,
                1);
}

TEST(a_sender_may_leave_while_it_waits_for_an_earlier_send_of_its_id) {
        _cleanup_(broker_reply_freep) struct broker_reply *r = NULL;
        struct sim_disk_speed slow = sim_disk_speed_default;
        struct broker_client first, second;
        struct broker_fixture f;
        uint64_t id, correlation;

        broker_fixture_init(&f, 1);
        broker_fixture_start(&f);
        broker_client_connect(&first, &f);
        broker_client_connect(&second, &f);
        id = broker_client_topic(&first, "q", 1);
        slow.log_min = slow.log_max = 500 * USEC_PER_MSEC;
        sim_process_set_speed(f.process, &slow);

        correlation = send_job(&first, id);
        broker_fixture_run(&f, 50 * USEC_PER_MSEC);
        (void) send_job(&second, id);
        broker_fixture_run(&f, 50 * USEC_PER_MSEC);
        broker_client_end(&second);

        r = broker_client_wait(&first, correlation);
        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
        ASSERT_EQ(broker_client_read(&first, id, 0), 1);
        broker_client_end(&first);
        broker_fixture_done(&f);
}

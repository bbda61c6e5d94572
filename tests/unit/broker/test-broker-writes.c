/* SPDX-License-Identifier: Apache-2.0 */

/* The responses of one group commit are written together. */

#include "drmqd/core/node/core.h"
#include "tests/lib/broker-fixture.h"
#include "tests/lib/test.h"

#define N_CLIENTS 100u

static size_t n_most;

/* Writes nothing, a part, and the whole, in turn. */
static void write_many(_unused_ struct io *io, struct io_write *writes, size_t n) {
        n_most = MAX(n_most, n);
        for (size_t i = 0; i < n; i++) {
                const struct iovec iov = {
                        .iov_base = (void *) writes[i].data,
                        .iov_len = writes[i].size * (i % 3) / 2,
                };
                const ssize_t k = iov.iov_len > 0 ? io_stream_writev(writes[i].stream, &iov, 1) : 0;

                writes[i].n_written = k > 0 ? (size_t) k : 0;
        }
}

TEST(each_response_arrives_once_however_much_of_it_was_written_together) {
        static struct broker_client clients[N_CLIENTS];
        struct slice batch = broker_batch(-1, 0, 0, 1, 50);
        const Drmq__Proto__ProduceRequest m = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        struct produce_slice row = { .batch_bytes = le32_of((uint32_t) batch.size) };
        const struct io_ops *plain;
        struct broker_fixture f;
        struct io_ops ops;

        broker_fixture_init(&f, 1);
        broker_fixture_start(&f);
        for (unsigned i = 0; i < N_CLIENTS; i++)
                broker_client_connect(clients + i, &f);
        row.partition_id = le64_of(broker_client_topic(clients, "t", 1));
        plain = f.broker->io->ops;
        ops = *plain;
        ops.write_many = write_many;
        f.broker->io->ops = &ops;

        for (unsigned round = 0; round < 3; round++) {
                for (unsigned i = 0; i < N_CLIENTS; i++)
                        broker_client_send(
                                clients + i, FRAME_PRODUCE, &m, &row, sizeof(row), &batch, 1);
                for (unsigned i = 0; i < N_CLIENTS; i++) {
                        _cleanup_(broker_reply_freep) struct broker_reply *r =
                                broker_client_wait(clients + i, clients[i].correlation);

                        ASSERT_EQ(broker_reply_error(r), DRMQ_ERROR_NONE);
                        ASSERT_TRUE(list_is_empty(&clients[i].replies));
                }
        }
        ASSERT_GT(n_most, 2);

        f.broker->io->ops = plain;
        for (unsigned i = 0; i < N_CLIENTS; i++)
                broker_client_end(clients + i);
        slice_done(&batch);
        broker_fixture_done(&f);
}

/* SPDX-License-Identifier: Apache-2.0 */

/* Operations on a blocking client, against a whole broker. The gateway's suites cover non-blocking clients. */

#include "drmq.h"

#include <signal.h>

#include "base/time.h"
#include "tests/lib/server-fixture.h"
#include "tests/lib/test.h"

/* Return: 0 appended; 1 a duplicate; an error. */
static int send_once(drmq_client *c, const char *key, const char *value, uint64_t *ret_offset) {
        const struct drmq_outgoing m = { .topic = "t",
                                         .value = value,
                                         .value_size = strlen(value) };
        drmq_operation *op;
        uint32_t partition;
        int r;

        ASSERT_OK(drmq_send_once(c, key, &m, 1, &op));
        r = drmq_operation_wait(op);
        if (r >= 0)
                r = drmq_operation_position(op, 0, &partition, ret_offset);
        drmq_operation_free(op);
        return r;
}

TEST(a_key_survives_a_kill_and_a_clean_restart) {
        static const int signals[] = { SIGKILL, SIGTERM };
        const struct drmq_outgoing mixed[] = { { .topic = "t" }, { .topic = "u" } };
        struct server s = {};
        drmq_operation *op;
        uint64_t offset = 0;
        drmq_client *c;

        server_start(&s);
        ASSERT_OK(drmq_client_new(s.brokers, &c));
        ASSERT_EQ(send_once(c, "a", "first", &offset), 0);
        ASSERT_EQ(send_once(c, "b", "second", &offset), 0);
        for (size_t i = 0; i < ELEMENTSOF(signals); i++) {
                server_end(&s, signals[i]);
                server_start(&s);
                ASSERT_EQ(send_once(c, "b", "second", &offset), 1);
                ASSERT_EQ(offset, 1);
        }
        ASSERT_ERROR(send_once(c, "a", "second", &offset), EEXIST);
        ASSERT_ERROR(send_once(c, "", "second", &offset), EINVAL);
        ASSERT_ERROR(drmq_send_once(c, "c", mixed, 2, &op), EINVAL);

        /* A topic that is created again is another topic. */
        ASSERT_OK(drmq_topic_delete(c, "t"));
        ASSERT_EQ(send_once(c, "b", "second", &offset), 0);
        ASSERT_EQ(offset, 0);
        drmq_client_free(c);
        server_end(&s, SIGKILL);
}

TEST(another_client_settles_a_receipt) {
        const struct drmq_receive_request q = {
                .group = "g", .topic = "t", .n_max = 5, .wait_usec = 20 * USEC_PER_SEC
        };
        struct drmq_receipt receipts[2];
        struct server s = {};
        drmq_operation *op;
        uint64_t offset;
        drmq_client *c;
        size_t size;

        server_start(&s);
        ASSERT_OK(drmq_client_new(s.brokers, &c));
        ASSERT_EQ(send_once(c, "a", "job", &offset), 0);
        ASSERT_OK(drmq_receive(c, &q, &op));
        drmq_operation_free(op); /* a cancelled receive takes nothing */
        ASSERT_OK(drmq_receive(c, &q, &op));
        drmq_client_free(c); /* the operation keeps it */
        ASSERT_EQ(drmq_operation_wait(op), 1);
        ASSERT_EQ(memcmp(drmq_message_value(drmq_operation_message(op, 0, receipts), &size),
                         "job",
                         3),
                  0);
        ASSERT_TRUE(!drmq_operation_message(op, 1, NULL));
        drmq_operation_free(op);

        receipts[1] = receipts[0];
        receipts[0].lease.delivery++;
        ASSERT_OK(drmq_client_new(s.brokers, &c));
        ASSERT_OK(drmq_receipts_settle(c, DRMQ_OUTCOME_ACK, receipts, 2, 0, &op));
        ASSERT_OK(drmq_operation_wait(op));
        ASSERT_ERROR(drmq_operation_receipt_result(op, 0), ESTALE);
        ASSERT_OK(drmq_operation_receipt_result(op, 1));
        drmq_operation_free(op);
        drmq_client_free(c);
        server_end(&s, SIGKILL);
}

static bool has_header(const drmq_message *m, const char *name, const void *value, size_t n) {
        size_t n_name, n_value;
        const char *found;
        const void *p;

        for (size_t i = 0; drmq_message_header(m, i, &found, &n_name, &p, &n_value) >= 0; i++)
                if (n_name == strlen(name) && memcmp(found, name, n_name) == 0)
                        return n_value == n && memcmp(p, value, n) == 0;
        return false;
}

TEST(each_message_of_a_nack_keeps_its_own_reason) {
        char reasons[40][DRMQ_FAILURE_TEXT_MAX + 2] = {};
        struct drmq_lease leases[ELEMENTSOF(reasons)];
        struct server s = {};
        drmq_consumer *k;
        drmq_member *m;
        drmq_client *c;
        uint64_t offset;

        server_start(&s);
        ASSERT_OK(drmq_client_new(s.brokers, &c));
        for (size_t i = 0; i < ELEMENTSOF(reasons); i++) {
                reasons[i][0] = (char) ('A' + i);
                ASSERT_EQ(send_once(c, reasons[i], "v", &offset), 0);
        }
        /* The limit falls inside the last character. */
        memset(reasons[0], 'x', DRMQ_FAILURE_TEXT_MAX - 1);
        memcpy(reasons[0] + DRMQ_FAILURE_TEXT_MAX - 1, "\xc3\xa9", 3);

        ASSERT_OK(drmq_member_new(c, "g", &m));
        ASSERT_OK(drmq_member_set_window(m, ELEMENTSOF(reasons)));
        ASSERT_OK(drmq_member_subscribe(m, "t", DRMQ_FROM_BEGINNING, 0));
        for (size_t i = 0; i < ELEMENTSOF(reasons); i++) {
                ASSERT_EQ(drmq_member_poll(m, 1, 30 * USEC_PER_SEC), 1);
                drmq_member_lease(m, 0, leases + i);
        }
        /* Without a dispatch in between, they share a request and a row. */
        ASSERT_OK(drmq_client_set_nonblocking(c, true));
        for (size_t i = 0; i < ELEMENTSOF(reasons); i++)
                ASSERT_OK(drmq_member_nack_with_reason(
                        m, leases + i, true, 0, reasons[leases[i].offset]));
        ASSERT_OK(drmq_client_set_nonblocking(c, false));
        ASSERT_OK(drmq_member_flush(m));

        ASSERT_OK(drmq_consumer_new(c, &k));
        ASSERT_OK(drmq_consumer_subscribe(k, "dlq.g.t", NULL, 0, DRMQ_FROM_BEGINNING, 0));
        for (size_t i = 0; i < ELEMENTSOF(reasons); i++) {
                ASSERT_EQ(drmq_consumer_poll(k, 1, 30 * USEC_PER_SEC), 1);
                ASSERT_TRUE(has_header(drmq_consumer_message(k, 0),
                                       "drmq-dead-reason",
                                       reasons[i],
                                       i == 0 ? DRMQ_FAILURE_TEXT_MAX - 1 : 1));
        }
        drmq_consumer_free(k);
        drmq_member_free(m);
        drmq_client_free(c);
        server_end(&s, SIGKILL);
}

/* SPDX-License-Identifier: Apache-2.0 */

/* Produce requests with an Idempotency-Key header. The brokers keep the keys; see drmq_send_once(3). */

#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/backend/produce.h"
#include "drmq-gateway/server/server.h"

static void on_sent(void *userdata) {
        struct produce *p = userdata;
        struct http_request *q = p->request;
        const int r = drmq_operation_wait(p->operation);
        const char *text = drmq_client_error(backend_of(q)->client);

        /* With a key, repeating a request that was partly stored is safe. The problem therefore lists no
         * results, and stays retriable. */
        if (r == -EEXIST)
                (void) http_fail(q, 422, "%s", text);
        else if (r < 0)
                (void) http_fail_errno(q, r, text);
        if (r < 0)
                return;

        for (size_t i = 0; i < p->n_messages; i++) {
                struct produce_result *result = p->results + i;

                result->is_stored = true;
                p->is_replayed = drmq_operation_position(
                                         p->operation, i, &result->partition, &result->offset) > 0;
        }
        produce_reply(p);
}

int produce_once(struct produce *p, const char *key) {
        struct http_request *q = p->request;
        drmq_client *c = backend_of(q)->client;
        int r;

        if (!*key || strlen(key) > DRMQ_IDEMPOTENCY_KEY_MAX)
                return http_fail(q,
                                 400,
                                 "Idempotency-Key must have 1 to %u bytes.",
                                 DRMQ_IDEMPOTENCY_KEY_MAX);
        if (p->n_messages == 0) {
                produce_reply(p);
                return 0;
        }
        /* The operation keeps a copy of the messages. */
        if (!server_charge(q, q->body_size))
                return http_fail(q, 503, "The gateway is at its memory limit (--max-memory).");

        r = drmq_send_once_partitioned(
                c, key, p->partitioner, p->messages, p->n_messages, &p->operation);
        if (r < 0)
                return http_fail_errno(q, r, drmq_client_error(c));
        return drmq_operation_set_ready_callback(p->operation, on_sent, p);
}

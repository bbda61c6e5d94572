/* SPDX-License-Identifier: Apache-2.0 */

/* Produce requests with an Idempotency-Key header or with ids. The brokers keep both; see drmq_send_once(3). */

#include "base/alloc.h"
#include "base/text/senders.h"
#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/backend/produce.h"
#include "drmq-gateway/server/server.h"
#include "input/id-queue.h"

#define ROW_KEY_LENGTH 16u

static void on_sent(void *userdata) {
        struct produce *p = userdata;
        struct http_request *q = p->request;
        const int r = drmq_operation_wait(p->operation);
        const char *text = drmq_client_error(backend_of(q)->send_client);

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

static int check_key(struct http_request *q, const char *key) {
        if (*key && strlen(key) <= DRMQ_IDEMPOTENCY_KEY_MAX)
                return 0;
        return http_fail(
                q, 400, "Idempotency-Key must have 1 to %u bytes.", DRMQ_IDEMPOTENCY_KEY_MAX);
}

int produce_once(struct produce *p, const char *key) {
        struct http_request *q = p->request;
        drmq_client *c = backend_of(q)->send_client;
        int r;

        if (check_key(q, key) < 0)
                return -EINVAL;
        /* The operation keeps a copy of the messages. */
        if (!server_charge(q, q->body_size))
                return http_fail(q, 503, "The gateway is at its memory limit (--max-memory).");

        r = operation_send_once(c,
                                &(struct id_options){ .request_key = key,
                                                      .partitioner = p->partitioner,
                                                      .needs_topic = p->needs_topic },
                                p->messages,
                                p->priorities,
                                p->n_messages,
                                &p->operation);
        if (r < 0)
                return http_fail_errno(q, r, drmq_client_error(c));
        return drmq_operation_set_ready_callback(p->operation, on_sent, p);
}

static const char *row_keys_of(struct produce *p) {
        return (p->replaces || !p->until_finished) && !p->is_ingest
                       ? http_header(p->request, "Drmq-Row-Keys")
                       : NULL;
}

/* Unlike the key of a request, that of a row also counts in another request, and for another user. */
static int send_message(struct produce *p, size_t i) {
        struct id_options *options = &p->queue->options;
        const struct id_options before = *options;
        const char *keys = row_keys_of(p);
        char key[ROW_KEY_LENGTH + 1] = {};
        int r;

        if (p->replaces)
                options->replace = p->replace[i];
        options->request_index = i;
        if (keys) {
                options->request_key = memcpy(key, keys + i * ROW_KEY_LENGTH, ROW_KEY_LENGTH);
                options->request_index = 0;
                options->is_new_send = true;
        }
        if (keys && options->replace.replaces)
                options->other_senders = SENDERS_OF_ROWS;
        r = id_queue_send(p->queue, p->ids[i], p->messages + i, p->priorities[i]);
        *options = before;
        return r;
}

/* Takes the results that have arrived, and sends more messages. After the last result it replies. */
static void pump_ids(void *userdata) {
        struct produce *p = userdata;
        drmq_client *c = p->queue->client;
        struct id_result result;

        for (;;) {
                const size_t i = p->n_started;

                if (id_queue_take(p->queue, &result)) {
                        if (result.error < 0)
                                produce_set_error(p, result.error, drmq_client_error(c));
                        p->n_stored += result.error == 0;
                        p->results[p->n_finished++] = (struct produce_result){
                                .offset = result.offset,
                                .partition = result.partition,
                                .is_stored = result.error == 0,
                                .duplicate = result.duplicate,
                                .replaced_other_task = result.replaced_other_task,
                        };
                } else if (p->error == 0 && i < p->n_messages && id_queue_has_room(p->queue)) {
                        const int r = send_message(p, i);

                        if (r < 0)
                                produce_set_error(p, r, drmq_client_error(c));
                        p->n_started++;
                } else
                        break;
        }
        if (p->queue->n == 0)
                produce_reply(p);
}

int produce_with_ids(struct produce *p, const char *key) {
        struct http_request *q = p->request;
        const char *others = p->is_ingest ? NULL : http_header(q, "Drmq-Other-Senders");
        const char *send_key = p->is_ingest ? NULL : http_header(q, "Drmq-Send-Key");
        const char *row_keys = row_keys_of(p);

        if (key && check_key(q, key) < 0)
                return -EINVAL;
        if (send_key && (!*send_key || strlen(send_key) > DRMQ_IDEMPOTENCY_KEY_MAX))
                return http_fail(
                        q, 400, "Drmq-Send-Key must have 1 to %u bytes.", DRMQ_IDEMPOTENCY_KEY_MAX);
        if (row_keys && strlen(row_keys) != p->n_messages * ROW_KEY_LENGTH)
                return http_fail(q,
                                 400,
                                 "Drmq-Row-Keys must have %u characters for each message.",
                                 ROW_KEY_LENGTH);
        if (others && !senders_parse(others, &(struct senders){}))
                return http_fail(
                        q,
                        400,
                        "Drmq-Other-Senders must list up to %u senders, as POST /outbox/report returns them.",
                        SENDERS_MAX);
        /* The operations keep copies of the messages. */
        p->queue = server_charge(q, q->body_size + sizeof(*p->queue)) ? new (struct id_queue, 1)
                                                                      : NULL;
        if (!p->queue)
                return http_fail(q, 503, "The gateway is at its memory limit (--max-memory).");
        *p->queue = (struct id_queue){
                .client = backend_of(q)->send_client,
                .options = { .partitioner = p->partitioner,
                             .window_ms = p->id_window_ms,
                             .until_finished = p->until_finished,
                             .is_new_send = send_key,
                             .request_key = key ?: send_key,
                             .other_senders = others,
                             .needs_topic = p->needs_topic },
                .on_ready = pump_ids,
                .userdata = p,
        };
        pump_ids(p);
        return 0;
}

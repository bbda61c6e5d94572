/* SPDX-License-Identifier: Apache-2.0 */

/*
 * ReceiveMessage. It is one drmq_receive() on the event loop, so a long poll occupies no thread.
 *
 *  I1  An interrupted request waits for its operation, and returns the messages that it cannot deliver.
 */

#include <stdio.h>

#include "api/denial.h"
#include "api/sqs-messages.h"
#include "base/alloc.h"
#include "base/queue-config.h"

#include "drmq-gateway/api/lease-token.h"
#include "drmq-gateway/api/returns.h"
#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/server/server.h"
#include "drmq-gateway/sqs/attempt.h"
#include "drmq-gateway/sqs/message.h"
#include "drmq-gateway/sqs/queue.h"

struct receive {
        struct http_request *request;
        uint32_t visibility_sec, wait_sec;
        bool is_fifo, is_client_gone;
        char member[80]; /* of a FIFO queue */
        drmq_operation *operation;
        struct writer response;
        size_t n_written;

        /* With an attempt id. */
        struct job job;
        int result;
        char *error_text;
};

static void receive_free(struct http_request *q) {
        struct receive *v = q->userdata;

        drmq_operation_free(v->operation);
        writer_done(&v->response);
        mem_free(v->error_text);
        mem_free(v);
}

/* A lease lasts at least a second. A timeout of 0 ends it before the response. */
static usec_t lease_usec_of(const struct receive *v) {
        return MAX(v->visibility_sec, 1u) * USEC_PER_SEC;
}

static usec_t wait_left_usec(const struct receive *v) {
        return usec_sub(v->request->begin_usec + v->wait_sec * USEC_PER_SEC, now_monotonic_usec());
}

/* ---- The response ---- */

static void put_message(const drmq_message *m, const struct drmq_receipt *receipt, void *userdata) {
        struct receive *v = userdata;
        const struct http_request *q = v->request;
        struct writer *w = &v->response;
        struct sqs_incoming in = {
                .topic = q->topic,
                .partition = drmq_message_partition(m),
                .delivery = receipt->lease.delivery,
                .offset = drmq_message_offset(m),
                .timestamp_ms = drmq_message_timestamp_ms(m),
                .now_ms = now_wall_ms(),
                .is_fifo = v->is_fifo,
                .n_headers = drmq_message_n_headers(m),
        };

        in.key.data = drmq_message_key(m, &in.key.size);
        in.value.data = drmq_message_value(m, &in.value.size);
        for (size_t i = 0; i < MIN(in.n_headers, ELEMENTSOF(in.headers)); i++) {
                const void *value = NULL;

                (void) drmq_message_header(m,
                                           i,
                                           &in.headers[i].name.data,
                                           &in.headers[i].name.size,
                                           &value,
                                           &in.headers[i].value.size);
                in.headers[i].value.data = value;
        }
        writer_put_string(w, v->n_written++ > 0 ? ",{" : "{\"Messages\":[{");
        sqs_incoming_put(w, &in, q->json);
        writer_put_string(w, ",\"ReceiptHandle\":\"");
        lease_token_put(w, q->group, q->topic, receipt);
        writer_put_string(w, "\"}");
}

static void reply(void *userdata) {
        struct receive *v = userdata;

        v->operation = drmq_operation_free(v->operation);
        v->request->gateway->n_consumed += v->n_written;
        writer_put_string(&v->response, v->n_written > 0 ? "]}" : "{}");
        (void) sqs_reply_writer(v->request, &v->response);
}

static bool have_same_key(const drmq_message *a, const drmq_message *b) {
        size_t n_a, n_b;
        const void *key_a = drmq_message_key(a, &n_a), *key_b = drmq_message_key(b, &n_b);

        return key_a && key_b && n_a == n_b && memcmp(key_a, key_b, n_a) == 0;
}

/* Lists the received messages, those of a FIFO queue group by group. Returns their number. */
static size_t list_messages(const struct receive *v,
                            const drmq_message **messages,
                            struct drmq_receipt *receipts) {
        bool is_listed[SQS_BATCH_MAX] = {};
        const drmq_message *first, *m;
        size_t n = 0;

        for (size_t i = 0;
             i < SQS_BATCH_MAX && (first = drmq_operation_message(v->operation, i, NULL));
             i++)
                for (size_t k = i; k < (v->is_fifo ? SQS_BATCH_MAX : i + 1) &&
                                   (m = drmq_operation_message(v->operation, k, NULL));
                     k++)
                        if (!is_listed[k] && (k == i || have_same_key(first, m))) {
                                is_listed[k] = true;
                                messages[n] = drmq_operation_message(v->operation, k, receipts + n);
                                n++;
                        }
        return n;
}

/* Writes as many of the @n messages as --max-memory allows. */
static void put_messages(struct receive *v,
                         const drmq_message *const *messages,
                         const struct drmq_receipt *receipts,
                         size_t n) {
        size_t n_charged = 0;

        for (size_t i = 0; i < n; i++) {
                put_message(messages[i], receipts + i, v);
                if (v->response.error < 0 ||
                    !server_charge(v->request, v->response.n - n_charged)) {
                        v->response.n = n_charged;
                        v->n_written--;
                        break;
                }
                n_charged = v->response.n;
        }
        server_uncharge(v->request, n_charged); /* the reply charges them again */
}

/* ---- Receiving ---- */

static void on_received(void *userdata) {
        struct receive *v = userdata;
        struct http_request *q = v->request;
        drmq_client *c = backend_of(q)->client;
        const int r = drmq_operation_wait(v->operation);
        struct drmq_receipt receipts[SQS_BATCH_MAX];
        const drmq_message *messages[SQS_BATCH_MAX];
        size_t n;

        if (r < 0 && r != -ECANCELED) {
                (void) http_fail_errno(
                        q, r, r == -ENOMEM ? HTTP_BUFFERS_FULL : drmq_client_error(http_client(q)));
                return;
        }
        n = list_messages(v, messages, receipts);
        if (!v->is_client_gone)
                put_messages(v, messages, receipts, n);
        return_receipts(q->gateway, c, receipts + v->n_written, n - v->n_written);
        v->operation = drmq_operation_free(v->operation);

        if (n > 0 && v->n_written == 0 && !v->is_client_gone)
                (void) http_fail(q, 503, HTTP_BUFFERS_FULL);
        else if (n == 0 && q->lacks_room)
                (void) http_fail_wait(q);
        else if (v->visibility_sec == 0 && v->n_written > 0 &&
                 operation_abandon(c, receipts, v->n_written, &v->operation) >= 0)
                (void) drmq_operation_set_ready_callback(v->operation, reply, v);
        else
                reply(v);
}

/* I1 */
static void on_interrupted(struct http_request *q, enum http_wakeup why) {
        struct receive *v = q->userdata;

        v->is_client_gone = why == HTTP_CLIENT_GONE;
        operation_stop_waiting(v->operation);
}

static int start(struct receive *v) {
        struct http_request *q = v->request;
        const usec_t wait_usec = http_limit_wait(q, wait_left_usec(v));
        int r;

        /* The operation ends by itself, within four timeouts after its wait. */
        r = http_watch(q, wait_usec + 4 * q->gateway->config.timeout_usec, on_interrupted);
        if (r < 0)
                return r;
        r = drmq_receive(http_receive_client(q),
                         &(struct drmq_receive_request){
                                 .group = q->group,
                                 .topic = q->topic,
                                 .name = v->is_fifo ? v->member : NULL,
                                 .n_max = sqs_integer(q->json, "MaxNumberOfMessages", 1),
                                 .n_tries = UINT32_MAX, /* a RedrivePolicy overrides it */
                                 .lease_usec = lease_usec_of(v),
                                 .wait_usec = wait_usec,
                         },
                         &v->operation);
        if (r < 0)
                return http_fail_errno(q, r, drmq_client_error(http_client(q)));
        return drmq_operation_set_ready_callback(v->operation, on_received, v);
}

/* ---- With an attempt id ---- */

static void run_replay(struct job *j, drmq_client *c) {
        struct receive *v = CONTAINER_OF(j, struct receive, job);

        v->result =
                attempt_replay(c, v->request->topic, v->member, lease_usec_of(v), put_message, v);
        if (v->result < 0)
                v->error_text = mem_strdup(drmq_client_error(c));
        j->discards_client = client_is_denied(c);
}

static void on_replay_done(struct job *j, bool has_run) {
        struct receive *v = CONTAINER_OF(j, struct receive, job);

        if (v->result > 0)
                reply(v);
        else if (v->result < 0)
                (void) http_fail_errno(v->request, v->result, v->error_text);
        else if (!has_run || v->request->gateway->is_closed)
                (void) http_fail(
                        v->request, 503, "The gateway is busy or stopping. Nothing was done.");
        else
                (void) start(v);
}

static int replay_or_start(struct receive *v, const char *attempt_id) {
        struct http_request *q = v->request;
        char hash[65];

        if (!sqs_token_is_valid(attempt_id))
                return sqs_fail(
                        q,
                        "InvalidParameterValue",
                        "ReceiveRequestAttemptId must have 1 to 128 ASCII letters, digits or punctuation marks.");
        sqs_hash(attempt_id, strlen(attempt_id), hash);
        (void) snprintf(v->member, sizeof(v->member), QUEUE_MEMBER_PREFIX "attempt-%.32s", hash);
        v->job = (struct job){ .run = run_replay, .done = on_replay_done };
        if (backend_submit(backend_of(q), &v->job) < 0)
                return http_fail(q, 503, "Too many requests are waiting for the brokers.");
        return 0;
}

/* ---- The request ---- */

static int admit(struct receive *v);

static void on_pause_over(struct http_request *q, enum http_wakeup why) {
        if (why == HTTP_TIMED_OUT && !q->gateway->is_stopping)
                (void) admit(q->userdata);
        else
                reply(q->userdata);
}

/* A long poll waits for its quota, because some consumers stop at any error. */
static int admit(struct receive *v) {
        struct http_request *q = v->request;
        const char *attempt_id = sqs_string(q->json, "ReceiveRequestAttemptId");
        const usec_t throttle_usec = backend_throttle(backend_of(q), DRMQ_QUOTA_CONSUME);
        const usec_t left_usec = wait_left_usec(v);

        if (throttle_usec > 0 && http_limit_wait(q, left_usec) > 0)
                return http_watch(q, MIN(throttle_usec, left_usec), on_pause_over);
        if (http_check_quota(q, DRMQ_QUOTA_CONSUME) < 0)
                return -EAGAIN;
        return attempt_id && v->is_fifo ? replay_or_start(v, attempt_id) : start(v);
}

static int receive_from(struct http_request *q, const struct sqs_queue *queue) {
        struct receive *v = new (struct receive, 1);

        if (!v)
                return http_fail_errno(q, -ENOMEM, NULL);
        *v = (struct receive){
                .request = q,
                .visibility_sec = sqs_integer(q->json, "VisibilityTimeout", queue->visibility_sec),
                .wait_sec = sqs_integer(q->json, "WaitTimeSeconds", queue->wait_sec),
                .is_fifo = queue->is_fifo,
                .member = QUEUE_MEMBER_PREFIX "receive",
        };
        writer_init_memory(&v->response);
        q->userdata = v;
        q->on_free = receive_free;
        return admit(v);
}

int sqs_receive(struct http_request *q) {
        struct sqs_error error;

        if (sqs_check_selection(q->json, &error) < 0)
                return sqs_fail_error(q, &error);
        return sqs_queue_lookup(q, receive_from);
}

/* SPDX-License-Identifier: Apache-2.0 */

/* SendMessage and SendMessageBatch. A standard queue uses the sender, like the produce route. A FIFO queue
 * sends each message under its de-duplication id. */

#include <gnutls/crypto.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/queue-ids.h"

#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/backend/backlog.h"
#include "drmq-gateway/backend/sender.h"
#include "drmq-gateway/server/server.h"
#include "drmq-gateway/sqs/batch.h"
#include "drmq-gateway/sqs/message.h"
#include "drmq-gateway/sqs/queue.h"
#include "input/id-queue.h"

struct send {
        struct produce produce; /* has the valid entries */
        struct drmq_outgoing messages[SQS_BATCH_MAX];
        struct produce_result results[SQS_BATCH_MAX];
        uint8_t priorities[SQS_BATCH_MAX];
        size_t entry_of[SQS_BATCH_MAX], message_of[SQS_BATCH_MAX];
        char id_texts[SQS_BATCH_MAX][65];
        const char *ids[SQS_BATCH_MAX];

        uint64_t fair_id; /* of a standard queue that gets a MessageGroupId; otherwise 0 */
        size_t n_entries;
        struct sqs_entry *entries;
        struct sqs_outgoing outgoing[] _counted_by_(n_entries);
};

static void send_free(struct http_request *q) {
        struct send *s = q->userdata;

        for (size_t i = 0; i < s->n_entries; i++)
                sqs_outgoing_done(s->outgoing + i);
        if (s->produce.queue)
                id_queue_done(s->produce.queue);
        mem_free(s->produce.queue);
        mem_free(s->produce.error_text);
        mem_free(s->entries);
        mem_free(s);
}

/* ---- The response ---- */

static void put_result(struct writer *w, struct http_request *q, size_t i) {
        struct send *s = q->userdata;
        const struct produce_result *result = s->results + s->message_of[i];

        sqs_outgoing_put(w, s->outgoing + i, q->topic, result->partition, result->offset);
}

static void reply(struct produce *p) {
        struct send *s = CONTAINER_OF(p, struct send, produce);

        /* An SDK retries a failed request, but not a failed entry. */
        if (p->error < 0 && p->n_stored == 0) {
                (void) http_fail_errno(p->request, p->error, p->error_text);
                return;
        }
        for (size_t i = 0; i < p->n_messages; i++)
                if (!s->results[i].is_stored)
                        sqs_entry_fail(s->entries + s->entry_of[i], p->error, p->error_text);
        if (s->fair_id > 0)
                sqs_queue_make_fair(p->request, s->fair_id);
        (void) sqs_batch_reply(p->request, s->entries, put_result);
}

/* ---- FIFO queues ---- */

static int send_fifo(struct send *s, const struct sqs_queue *queue) {
        for (size_t i = 0; i < s->produce.n_messages; i++) {
                const struct sqs_outgoing *m = s->outgoing + s->entry_of[i];
                char text[2 * DRMQ_ID_MAX];
                const int n = snprintf(text,
                                       sizeof(text),
                                       "sqs %s %s",
                                       queue->deduplicates_per_group ? m->group_id : "",
                                       m->deduplication_id);

                sqs_hash(text, (size_t) n, s->id_texts[i]);
                s->ids[i] = s->id_texts[i];
        }
        s->produce.ids = s->ids;
        s->produce.id_window_ms = QUEUE_ID_AGE_MS;
        return produce_with_ids(&s->produce, /* key= */ NULL);
}

static int
prepare_fifo(struct sqs_outgoing *m, struct sqs_entry *e, const struct sqs_queue *queue) {
        if (!m->group_id)
                return sqs_error_set(
                        &e->error,
                        "MissingParameter",
                        "A message for a FIFO queue must have the parameter MessageGroupId.");
        if (!m->deduplication_id && !queue->has_content_deduplication)
                return sqs_error_set(
                        &e->error,
                        "InvalidParameterValue",
                        "The message needs a MessageDeduplicationId, because the queue has no ContentBasedDeduplication.");
        if (sqs_integer(e->parameters, "DelaySeconds", 0) > 0)
                return sqs_error_set(
                        &e->error,
                        "InvalidParameterValue",
                        "In a FIFO queue, DelaySeconds can be set only for the whole queue.");
        sqs_outgoing_set_fifo(m);
        return 0;
}

/* ---- The request ---- */

static int prepare(struct sqs_outgoing *m, struct sqs_entry *e, const struct sqs_queue *queue) {
        uint8_t random[16];

        if (sqs_outgoing_parse(m, e->parameters, &e->error) < 0)
                return -EINVAL;
        if (m->size > queue->max_message_bytes)
                return sqs_error_set(
                        &e->error,
                        "InvalidParameterValue",
                        "The message has %zu bytes, and the queue's MaximumMessageSize is %u.",
                        m->size,
                        queue->max_message_bytes);
        if (queue->is_fifo)
                return 0;
        if (m->deduplication_id)
                return sqs_error_set(&e->error,
                                     "InvalidParameterValue",
                                     "MessageDeduplicationId is valid only for a FIFO queue.");
        if (gnutls_rnd(GNUTLS_RND_NONCE, random, sizeof(random)) < 0)
                return sqs_error_set(
                        &e->error, "InternalFailure", "The gateway cannot generate a message id.");
        sqs_outgoing_set_id(m, random);
        return 0;
}

static void add_message(struct send *s, size_t i, const struct sqs_queue *queue, int64_t now_ms) {
        const struct sqs_outgoing *m = s->outgoing + i;
        const uint32_t delay_sec =
                queue->is_fifo
                        ? queue->delay_sec
                        : sqs_integer(s->entries[i].parameters, "DelaySeconds", queue->delay_sec);

        if (m->group_id && !queue->is_fifo)
                s->fair_id = queue->id;
        s->message_of[i] = s->produce.n_messages;
        s->entry_of[s->produce.n_messages] = i;
        s->messages[s->produce.n_messages++] = (struct drmq_outgoing){
                .topic = s->produce.request->topic,
                /* A queue gains partitions if it takes dead letters, which must not split a message group. */
                .partition = queue->is_fifo && queue->is_created ? 0 : DRMQ_PARTITION_ANY,
                .key = m->group_id,
                .key_size = m->group_id ? strlen(m->group_id) : 0,
                .value = m->body,
                .value_size = m->body_size,
                .headers = m->headers,
                .n_headers = m->n_headers,
                .deliver_at_ms = delay_sec > 0 ? now_ms + delay_sec * INT64_C(1000) : 0,
        };
}

static struct send *send_new(struct http_request *q) {
        const size_t n = sqs_batch_size(q);
        struct send *s = mem_alloc0(sizeof(*s) + n * sizeof(s->outgoing[0]));

        if (!s)
                return NULL;
        q->userdata = s;
        q->on_free = send_free;
        s->produce = (struct produce){
                .request = q,
                .reply = reply,
                .needs_topic = true,
                .begin_usec = now_monotonic_usec(),
                .messages = s->messages,
                .results = s->results,
                .priorities = s->priorities,
        };
        s->n_entries = n;
        s->entries = new (struct sqs_entry, n);
        return s->entries ? s : NULL;
}

static int send_to(struct http_request *q, const struct sqs_queue *queue) {
        static const struct sqs_parameter parameters[] = { SQS_ENTRY_ID, SQS_SEND_PARAMETERS, {} };
        const char *trace = http_header(q, "X-Amzn-Trace-Id");
        const int64_t now_ms = now_wall_ms();
        struct send *s = send_new(q);
        size_t size = 0;

        if (!s)
                return http_fail_errno(q, -ENOMEM, NULL);
        for (size_t i = 0; i < s->n_entries; i++) {
                if (sqs_entry_init(s->entries + i, q, i, parameters) >= 0 &&
                    prepare(s->outgoing + i, s->entries + i, queue) >= 0) {
                        /* As in SQS, these errors reject a whole batch. */
                        if (queue->is_fifo &&
                            prepare_fifo(s->outgoing + i, s->entries + i, queue) < 0)
                                return sqs_fail_error(q, &s->entries[i].error);
                        sqs_outgoing_set_trace(s->outgoing + i, trace);
                        add_message(s, i, queue, now_ms);
                }
                size += s->outgoing[i].size;
        }
        if (size > SQS_MESSAGE_BYTES_MAX && s->entries->parameters != q->json)
                return sqs_fail(q,
                                "BatchRequestTooLong",
                                "The messages have %zu bytes in total, and the limit is %u.",
                                size,
                                SQS_MESSAGE_BYTES_MAX);

        if (s->produce.n_messages == 0)
                reply(&s->produce);
        else if (backlog_admit(q) < 0)
                return -EAGAIN;
        else if (queue->is_fifo)
                return send_fifo(s, queue);
        else
                sender_submit(backend_of(q)->sender, &s->produce);
        return 0;
}

int sqs_send(struct http_request *q) {
        if (http_check_quota(q, DRMQ_QUOTA_PRODUCE) < 0)
                return -EAGAIN;
        /* The parsed request is a second copy of the body. */
        if (!server_charge(q, q->body_size))
                return http_fail(q, 503, HTTP_BUFFERS_FULL);
        return sqs_queue_lookup(q, send_to);
}

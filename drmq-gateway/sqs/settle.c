/* SPDX-License-Identifier: Apache-2.0 */

/* DeleteMessage, ChangeMessageVisibility and their batches. A receipt handle is a lease token, so it works on
 * any gateway and with any leader. */

#include "api/sqs-messages.h"
#include "base/alloc.h"

#include "drmq-gateway/api/lease-token.h"
#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/sqs/batch.h"
#include "drmq-gateway/sqs/queue.h"

#define TIMEOUT_DELETE UINT32_MAX

/* The entries that have the same timeout share one operation. */
struct part {
        uint32_t timeout_sec;
        drmq_operation *operation;
        struct drmq_receipt receipts[SQS_BATCH_MAX];
        size_t entry_of[SQS_BATCH_MAX], n;
};

struct settle {
        bool is_fifo;
        size_t n_parts, n_pending;
        struct sqs_entry *entries;
        size_t n_allocated;
        struct part parts[] _counted_by_(n_allocated);
};

static void settle_free(struct http_request *q) {
        struct settle *s = q->userdata;

        for (size_t i = 0; i < s->n_parts; i++)
                drmq_operation_free(s->parts[i].operation);
        mem_free(s->entries);
        mem_free(s);
}

/* As in SQS, deleting with an outdated handle is no error in a standard queue. */
static void on_stale(const struct settle *s, const struct part *p, struct sqs_entry *e) {
        if (p->timeout_sec != TIMEOUT_DELETE)
                (void) sqs_error_set(&e->error,
                                     "MessageNotInflight",
                                     "The message was deleted, or has been received again.");
        else if (s->is_fifo)
                (void) sqs_error_set(
                        &e->error, "InvalidParameterValue", "The receipt handle has expired.");
}

static void on_part_done(void *userdata) {
        struct http_request *q = userdata;
        const drmq_client *c = backend_of(q)->client;
        struct settle *s = q->userdata;
        bool has_effect = false;
        int error = 0;

        if (--s->n_pending > 0)
                return;
        for (const struct part *p = s->parts; p < s->parts + s->n_parts; p++) {
                const int part_error = drmq_operation_wait(p->operation);

                error = part_error < 0 ? part_error : error;
                for (size_t i = 0; i < p->n; i++) {
                        const int r = drmq_operation_receipt_result(p->operation, i);

                        has_effect = has_effect || r >= 0;
                        if (r == -ESTALE)
                                on_stale(s, p, s->entries + p->entry_of[i]);
                        else if (r < 0)
                                sqs_entry_fail(s->entries + p->entry_of[i],
                                               r,
                                               part_error < 0 ? drmq_client_error(c)
                                                              : strerrordesc_np(-r));
                }
        }
        /* An SDK retries a failed request, but not a failed entry. */
        (void) (error < 0 && !has_effect ? http_fail_errno(q, error, drmq_client_error(c))
                                         : sqs_batch_reply(q, s->entries, /* put_result= */ NULL));
}

static void add_entry(struct settle *s, const struct http_request *q, size_t i) {
        struct sqs_entry *e = s->entries + i;
        const uint32_t timeout_sec =
                sqs_integer(e->parameters, "VisibilityTimeout", TIMEOUT_DELETE);
        const char *handle = sqs_string(e->parameters, "ReceiptHandle");
        struct drmq_receipt receipt;
        struct part *p = s->parts;

        if (!lease_token_parse(handle, strlen(handle), q->group, q->topic, &receipt)) {
                (void) sqs_error_set(&e->error,
                                     "ReceiptHandleIsInvalid",
                                     "\"%.100s\" is not a receipt handle of the queue %s.",
                                     handle,
                                     q->topic);
                return;
        }
        while (p < s->parts + s->n_parts && p->timeout_sec != timeout_sec)
                p++;
        s->n_parts += p == s->parts + s->n_parts;
        p->timeout_sec = timeout_sec;
        p->entry_of[p->n] = i;
        p->receipts[p->n++] = receipt;
}

static int part_start(struct part *p, drmq_client *c) {
        if (p->timeout_sec == TIMEOUT_DELETE)
                return operation_delete(c, p->receipts, p->n, &p->operation);
        if (p->timeout_sec == 0)
                return operation_abandon(c, p->receipts, p->n, &p->operation);
        return drmq_receipts_extend(
                c, p->receipts, p->n, p->timeout_sec * USEC_PER_SEC, &p->operation);
}

static int settle(struct http_request *q,
                  const struct sqs_queue *queue,
                  const struct sqs_parameter *parameters) {
        const size_t n = sqs_batch_size(q);
        struct settle *s = mem_alloc0(sizeof(*s) + n * sizeof(s->parts[0]));
        drmq_client *c = backend_of(q)->client;

        if (s) {
                q->userdata = s;
                q->on_free = settle_free;
                s->n_allocated = n;
                s->is_fifo = queue->is_fifo;
                s->entries = new (struct sqs_entry, n);
        }
        if (!s || !s->entries)
                return http_fail_errno(q, -ENOMEM, NULL);
        for (size_t i = 0; i < n; i++)
                if (sqs_entry_init(s->entries + i, q, i, parameters) >= 0)
                        add_entry(s, q, i);

        for (size_t i = 0; i < s->n_parts; i++) {
                const int r = part_start(s->parts + i, c);

                if (r < 0)
                        return http_fail_errno(q, r, drmq_client_error(c));
        }
        s->n_pending = s->n_parts;
        for (size_t i = 0; i < s->n_parts; i++)
                (void) drmq_operation_set_ready_callback(s->parts[i].operation, on_part_done, q);
        return s->n_parts > 0 ? 0 : sqs_batch_reply(q, s->entries, /* put_result= */ NULL);
}

static int delete_in(struct http_request *q, const struct sqs_queue *queue) {
        static const struct sqs_parameter parameters[] = { SQS_ENTRY_ID, SQS_RECEIPT_HANDLE, {} };

        return settle(q, queue, parameters);
}

static int change_visibility_in(struct http_request *q, const struct sqs_queue *queue) {
        static const struct sqs_parameter parameters[] = {
                SQS_ENTRY_ID, SQS_RECEIPT_HANDLE, SQS_NEW_VISIBILITY, {}
        };

        return settle(q, queue, parameters);
}

int sqs_delete(struct http_request *q) {
        return sqs_queue_lookup(q, delete_in);
}

int sqs_change_visibility(struct http_request *q) {
        return sqs_queue_lookup(q, change_visibility_in);
}

/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Operations: requests that keep no state in the client once they have finished. Each wraps one of
 * client/once.h, client/id-batcher.h, client/leaser.h, client/receipts.h and client/result-wait.h.
 *
 * I1: A receive that is freed early stays in client.operations, without a reference to the client, until it has
 *     returned the messages that nobody will get.
 * I2: Otherwise, a send with an id or a receive is in client.operations only while its callback is due, because
 *     there can be thousands.
 */

#include <stdio.h>
#include <unistd.h>

#include "api/topics.h"
#include "api/api.h"
#include "api/jobs/results.h"
#include "api/send-id.h"
#include "api/sqs-messages.h"
#include "base/alloc.h"
#include "base/text/senders.h"
#include "base/queue-scope.h"
#include "base/text/job-step.h"
#include "batch/task-name.h"
#include "client/leaser.h"
#include "client/once.h"
#include "client/result-wait.h"
#include "client/topic-cache.h"
#include "proto/id-list.h"

#define LEASE_USEC_MAX (12 * USEC_PER_HOUR)
#define DELAY_USEC_MAX (30 * USEC_PER_DAY)

static_assert(DRMQ_RECEIPTS_MAX == RECEIPTS_MAX, "the header states the limit");
static_assert(DRMQ_ID_MAX == PRODUCE_KEY_BYTES_MAX, "the header states the limit");
static_assert(DRMQ_IDEMPOTENCY_KEY_MAX == PRODUCE_KEY_BYTES_MAX, "the header states the limit");

struct drmq_operation {
        struct list link;
        drmq_client *client;
        drmq_ready_callback on_ready; /* NULL once it has been called */
        void *userdata;
        bool is_orphan; /* I1 */
        size_t n;       /* messages that are sent, or receipts */
        /* Exactly one of these is set, but a receive can also have receipts to acknowledge. */
        struct once *once;
        struct id_send *send;
        struct leaser *leaser;
        struct receipts *receipts;
        struct result_wait *wait;
};

static void operation_destroy(drmq_operation *op) {
        list_remove(&op->link);
        once_free(op->once);
        id_send_free(op->send);
        leaser_free(op->leaser);
        receipts_free(op->receipts);
        result_wait_free(op->wait);
        mem_free(op);
}

static int operation_new(drmq_client *c, size_t n, drmq_operation **ret) {
        const int r = client_check_idle(c);

        if (r < 0)
                return r;
        *ret = new0(drmq_operation, 1);
        if (!*ret)
                return client_no_memory(c);
        (*ret)->client = c;
        (*ret)->n = n;
        list_append(&c->operations, &(*ret)->link);
        return 0;
}

/* @r: the result of starting the operation's request. */
static int operation_publish(drmq_operation *op, int r, drmq_operation **ret) {
        drmq_client *c = op->client;

        if (r < 0) {
                operation_destroy(op);
                return client_no_memory(c);
        }
        client_ref(c);
        *ret = op;
        return 0;
}

static int operation_result(const drmq_operation *op) {
        if (op->send)
                return id_send_result(op->send);
        if (op->once)
                return once_result(op->once);
        if (op->wait)
                return result_wait_result(op->wait);
        if (op->leaser && (!op->receipts || receipts_result(op->receipts) != -EINPROGRESS))
                return leaser_result(op->leaser);
        return receipts_result(op->receipts);
}

/* Whether it has a result, and freeing it leaves nothing undone. */
static bool operation_is_idle(const drmq_operation *op) {
        return operation_result(op) != -EINPROGRESS && (!op->leaser || leaser_is_idle(op->leaser));
}

static const char *operation_error(const drmq_operation *op) {
        if (op->send)
                return id_send_error(op->send);
        if (op->once)
                return once_error(op->once);
        if (op->wait)
                return result_wait_error(op->wait);
        return op->leaser ? leaser_error(op->leaser) : receipts_error(op->receipts);
}

/* I2 */
static void operation_relink(void *userdata) {
        drmq_operation *op = userdata;

        if (!op->send && !op->leaser)
                return;
        if (op->is_orphan || (op->on_ready && operation_result(op) != -EINPROGRESS)) {
                if (list_is_empty(&op->link))
                        list_append(&op->client->operations, &op->link);
        } else
                list_remove(&op->link);
}

bool operation_would_block(const drmq_operation *op) {
        return op->client->is_nonblocking && operation_result(op) == -EINPROGRESS;
}

static drmq_operation *operation_to_call(const drmq_client *c) {
        LIST_FOREACH(&c->operations, op, struct drmq_operation, link)
                if ((op->on_ready && operation_result(op) != -EINPROGRESS) ||
                    (op->is_orphan && operation_is_idle(op)))
                        return op;
        return NULL;
}

bool operations_have_call(const drmq_client *c) {
        return operation_to_call(c);
}

bool operations_call(drmq_client *c) {
        drmq_operation *op = operation_to_call(c);

        if (!op)
                return false;
        if (op->is_orphan && operation_is_idle(op))
                operation_destroy(op);
        else if (op->on_ready) {
                const drmq_ready_callback on_ready = op->on_ready;

                op->on_ready = NULL;
                operation_relink(op);
                on_ready(op->userdata);
        }
        return true;
}

void operations_free_orphans(drmq_client *c) {
        LIST_FOREACH(&c->operations, op, struct drmq_operation, link)
                operation_destroy(op);
        id_batcher_done(&c->id_batcher);
        topic_cache_clear(&c->topics);
}

_public_ int drmq_operation_set_ready_callback(drmq_operation *op,
                                               drmq_ready_callback callback,
                                               void *userdata) {
        assert_return(op, -EINVAL);

        op->on_ready = callback;
        op->userdata = userdata;
        operation_relink(op);
        return 0;
}

/* Runs the client until @op has finished. Every request has a deadline of its own. */
static int operation_run(drmq_operation *op) {
        int r = 0;

        while (r >= 0 && !operation_is_idle(op))
                r = client_run(op->client, USEC_INFINITY);
        return r;
}

_public_ int drmq_operation_wait(drmq_operation *op) {
        int r;

        assert_return(op, -EINVAL);

        r = client_check_idle(op->client);
        if (r >= 0 && !op->client->is_nonblocking)
                r = operation_run(op);
        if (r < 0)
                return r;
        r = operation_result(op);
        if (r < 0)
                client_say(op->client,
                           "%s",
                           r == -EINPROGRESS ? "the operation has not finished"
                                             : operation_error(op));
        return r;
}

_public_ drmq_operation *drmq_operation_free(drmq_operation *op) {
        drmq_client *c;

        if (!op)
                return NULL;

        c = op->client;
        op->on_ready = NULL;
        if (op->leaser) {
                leaser_cancel(op->leaser);
                if (!c->is_nonblocking && !c->shared->is_running)
                        (void) operation_run(op); /* after an interruption it stays as an orphan */
        }
        op->is_orphan = op->leaser && !operation_is_idle(op); /* I1 */
        if (op->is_orphan)
                operation_relink(op);
        else
                operation_destroy(op);
        client_unref(c);
        return NULL;
}

/* ---- Sending with an idempotency key ---- */

/* Checks the messages, and counts their headers. */
static int outgoing_check(drmq_client *c,
                          const struct drmq_outgoing *messages,
                          size_t n,
                          size_t *ret_n_headers) {
        *ret_n_headers = 0;
        for (const struct drmq_outgoing *m = messages; m < messages + n; m++) {
                assert_return(m->topic, -EINVAL);
                assert_return(m->key || m->key_size == 0, -EINVAL);
                assert_return(m->value || m->value_size == 0, -EINVAL);
                assert_return(m->headers || m->n_headers == 0, -EINVAL);
                assert_return(m->deliver_at_ms >= 0 && m->expires_at_ms >= 0, -EINVAL);

                if (!streq(m->topic, messages->topic)) {
                        client_say(
                                c,
                                "all messages under one idempotency key must have the same topic");
                        return -EINVAL;
                }
                for (size_t i = 0; i < m->n_headers; i++) {
                        assert_return(m->headers[i].name, -EINVAL);
                        assert_return(m->headers[i].value || m->headers[i].value_size == 0,
                                      -EINVAL);
                }
                *ret_n_headers += m->n_headers;
        }
        return 0;
}

static void outgoing_convert(const struct drmq_outgoing *m,
                             int64_t now_ms,
                             struct record_header *headers,
                             struct producer_message *ret) {
        for (size_t i = 0; i < m->n_headers; i++)
                headers[i] = (struct record_header){
                        .key = (const uint8_t *) m->headers[i].name,
                        .key_size = strlen(m->headers[i].name),
                        .value = m->headers[i].value,
                        .value_size = m->headers[i].value_size,
                };
        *ret = (struct producer_message){
                .topic = m->topic,
                .partition = m->partition,
                .key = m->key,
                .key_size = m->key_size,
                .value = m->value,
                .value_size = m->value_size,
                .headers = headers,
                .n_headers = m->n_headers,
                .timestamp_ms = m->timestamp_ms != 0 ? m->timestamp_ms : now_ms,
                .not_before_ms = m->deliver_at_ms,
                .expires_at_ms = m->expires_at_ms,
        };
}

/* @config has the key and its kind. @chain: see id_send_new(). */
static int once_start(drmq_client *c,
                      struct once_config config,
                      const void *chain,
                      enum drmq_partitioner partitioner,
                      const struct drmq_outgoing *messages,
                      const uint8_t *priorities,
                      size_t n,
                      drmq_operation **ret) {
        _cleanup_(mem_freep) struct producer_message *converted = NULL;
        _cleanup_(mem_freep) struct record_header *headers = NULL;
        drmq_operation *op;
        size_t n_headers;
        int64_t now_ms;
        int r;

        assert_return(c && config.key && messages && n > 0 && ret, -EINVAL);

        r = outgoing_check(c, messages, n, &n_headers);
        if (r < 0)
                return r;
        converted = new (struct producer_message, n);
        headers = new (struct record_header, n_headers + 1);
        if (!converted || !headers)
                return client_no_memory(c);
        now_ms = io_wall_ms(c->io);
        for (size_t i = 0, k = 0; i < n; k += messages[i++].n_headers) {
                outgoing_convert(messages + i, now_ms, headers + k, converted + i);
                converted[i].priority = priorities ? priorities[i] : 0;
                if (converted[i].priority > DRMQ_PRIORITY_MAX) {
                        client_say(c, "the priority must be between 0 and %u", DRMQ_PRIORITY_MAX);
                        return -EINVAL;
                }
        }

        r = operation_new(c, n, &op);
        if (r < 0)
                return r;
        config.messages = converted;
        config.n_messages = n;
        config.partitioner =
                partitioner == DRMQ_PARTITIONER_CRC32 ? PARTITIONER_CRC32 : PARTITIONER_MURMUR2;
        config.ignores_keys = partitioner == DRMQ_PARTITIONER_ROUND_ROBIN;
        config.topics = &c->topics;
        config.deadline_usec = client_deadline(c);
        if (!id_send_is_possible(&config))
                return operation_publish(op, once_new(c->roster, &config, &op->once), ret);
        config.on_done = operation_relink;
        config.userdata = op;
        list_remove(&op->link); /* I2 */
        return operation_publish(
                op, id_send_new(&c->id_batcher, c->roster, &config, chain, &op->send), ret);
}

_public_ int drmq_send_once(drmq_client *c,
                            const char *idempotency_key,
                            const struct drmq_outgoing *messages,
                            size_t n,
                            drmq_operation **ret) {
        return drmq_send_once_partitioned(
                c, idempotency_key, DRMQ_PARTITIONER_MURMUR2, messages, n, ret);
}

_public_ int drmq_send_once_partitioned(drmq_client *c,
                                        const char *idempotency_key,
                                        enum drmq_partitioner partitioner,
                                        const struct drmq_outgoing *messages,
                                        size_t n,
                                        drmq_operation **ret) {
        return drmq_send_once_prioritized(
                c, idempotency_key, partitioner, messages, /* priorities= */ NULL, n, ret);
}

_public_ int drmq_send_once_prioritized(drmq_client *c,
                                        const char *idempotency_key,
                                        enum drmq_partitioner partitioner,
                                        const struct drmq_outgoing *messages,
                                        const uint8_t *priorities,
                                        size_t n,
                                        drmq_operation **ret) {
        assert_return(partitioner == DRMQ_PARTITIONER_MURMUR2 ||
                              partitioner == DRMQ_PARTITIONER_CRC32,
                      -EINVAL);

        return once_start(c,
                          (struct once_config){ .key = idempotency_key },
                          /* chain= */ NULL,
                          partitioner,
                          messages,
                          priorities,
                          n,
                          ret);
}

_public_ int drmq_send_with_id(drmq_client *c,
                               const char *id,
                               enum drmq_partitioner partitioner,
                               const struct drmq_outgoing *message,
                               unsigned priority,
                               drmq_operation **ret) {
        const uint8_t byte = (uint8_t) MIN(priority, (unsigned) UINT8_MAX);

        assert_return((unsigned) partitioner <= DRMQ_PARTITIONER_ROUND_ROBIN, -EINVAL);

        return once_start(c,
                          (struct once_config){ .key = id, .is_id = true },
                          /* chain= */ NULL,
                          partitioner,
                          message,
                          &byte,
                          1,
                          ret);
}

int operation_send_once(drmq_client *c,
                        const struct id_options *options,
                        const struct drmq_outgoing *messages,
                        const uint8_t *priorities,
                        size_t n,
                        drmq_operation **ret) {
        const struct once_config config = { .key = options->request_key,
                                            .needs_topic = options->needs_topic };

        return once_start(
                c, config, /* chain= */ NULL, options->partitioner, messages, priorities, n, ret);
}

int operation_send_with_id(drmq_client *c,
                           const struct id_options *options,
                           const char *id,
                           const struct drmq_outgoing *message,
                           uint8_t priority,
                           drmq_operation **ret) {
        const char *key = options->request_key;
        const bool replaces = options->replace.replaces;
        const bool names_others = !replaces || streq(options->other_senders ?: "", SENDERS_OF_ROWS);
        const uint64_t start =
                replaces ? fingerprint_number(FINGERPRINT_START, options->request_index)
                         : FINGERPRINT_START;
        const uint64_t token = key ? fingerprint_bytes(start, key, strlen(key)) : 0;
        const uint64_t max_wait_ms = (uint64_t) options->replace.max_wait_ms;
        const struct once_config config = { .key = id,
                                            .is_id = true,
                                            .needs_topic = options->needs_topic,
                                            .until_finished = options->until_finished || replaces,
                                            .max_waits_ms = replaces ? &max_wait_ms : NULL,
                                            .other_senders =
                                                    names_others ? options->other_senders : NULL,
                                            .tokens = key ? &token : NULL,
                                            .takes_free_ids = options->is_new_send,
                                            .origin = { options->origin_partition_id,
                                                        options->origin_offset,
                                                        options->letter_partition_id },
                                            .max_age_ms = options->window_ms };

        return once_start(c, config, options, options->partitioner, message, &priority, 1, ret);
}

_public_ int drmq_operation_position(const drmq_operation *op,
                                     size_t i,
                                     uint32_t *ret_partition,
                                     uint64_t *ret_offset) {
        assert_return(op && (op->once || op->send) && operation_result(op) == 0 && i < op->n,
                      -EINVAL);
        assert_return(ret_partition && ret_offset, -EINVAL);

        if (op->once) {
                once_position(op->once, i, ret_partition, ret_offset);
                return once_is_duplicate(op->once) ? DRMQ_DUPLICATE_SAME : DRMQ_DUPLICATE_NONE;
        }

        const struct id_outcome *o = id_send_outcome(op->send);

        *ret_partition = o->partition;
        *ret_offset = o->offset;
        if (!o->is_duplicate)
                return DRMQ_DUPLICATE_NONE;
        return o->is_different ? DRMQ_DUPLICATE_DIFFERENT : DRMQ_DUPLICATE_SAME;
}

bool operation_replaced_other_task(const drmq_operation *op) {
        return op->send && id_send_outcome(op->send)->replaced_other_task;
}

/* ---- Receiving ---- */

static bool lease_is_valid(drmq_client *c, uint64_t usec) {
        if (usec == 0 || (usec >= USEC_PER_SEC && usec <= LEASE_USEC_MAX))
                return true;
        client_say(c, "the lease time must be between 1 second and 12 hours");
        return false;
}

static bool count_is_valid(drmq_client *c, size_t n) {
        if (n > 0 && n <= RECEIPTS_MAX)
                return true;
        client_say(c, "the number of messages must be between 1 and %u", RECEIPTS_MAX);
        return false;
}

static int receipts_start(drmq_client *c,
                          enum settle_kind kind,
                          const struct drmq_receipt *receipts,
                          size_t n,
                          uint64_t usec,
                          const struct receipts_config *extras,
                          drmq_operation **ret);

_public_ int
drmq_receive(drmq_client *c, const struct drmq_receive_request *q, drmq_operation **ret) {
        return operation_receive(c,
                                 /* receipts= */ NULL,
                                 /* runs= */ NULL,
                                 0,
                                 q,
                                 /* confirms_from= */ 0,
                                 READER_UNKNOWN,
                                 (struct queue_limits){},
                                 ret);
}

_public_ int drmq_acknowledge_and_receive(drmq_client *c,
                                          const struct drmq_receipt *receipts,
                                          size_t n,
                                          const struct drmq_receive_request *q,
                                          drmq_operation **ret) {
        return operation_receive(c,
                                 receipts,
                                 /* runs= */ NULL,
                                 n,
                                 q,
                                 /* confirms_from= */ 0,
                                 READER_UNKNOWN,
                                 (struct queue_limits){},
                                 ret);
}

/* The acknowledgements go first, in the same write, so the leader logs both in one entry. As a request of their own,
 * they reach other shards too, and do not wait for the quota of consumed bytes. */
int operation_receive(drmq_client *c,
                      const struct drmq_receipt *receipts,
                      const struct run_report *runs,
                      size_t n,
                      const struct drmq_receive_request *q,
                      uint32_t confirms_from,
                      enum reader_kind reader,
                      struct queue_limits limits,
                      drmq_operation **ret) {
        const struct receipts_config extras = { .on_done = operation_relink, .runs = runs };
        char name[SHARER_NAME_MAX + 1], host[65] = "";
        drmq_operation *op;
        int r;

        assert_return(c && q && q->group && q->topic && (receipts || n == 0) && ret, -EINVAL);

        if (!group_name_is_valid(q->group)) {
                client_say(c, "\"%.249s\" is not a valid group name: " GROUP_NAME_RULE, q->group);
                return -EINVAL;
        }
        if (q->name && strlen(q->name) > SHARER_NAME_MAX) {
                client_say(c, "the consumer's name is longer than %u bytes", SHARER_NAME_MAX);
                return -EINVAL;
        }
        if (!lease_is_valid(c, q->lease_usec) || !count_is_valid(c, q->n_max))
                return -EINVAL;
        if (!q->name) {
                (void) gethostname(host, sizeof(host) - 1); /* the name then lacks it */
                (void) snprintf(name, sizeof(name), "%s:%d", host, (int) getpid());
        }

        r = n > 0 ? receipts_start(c, SETTLE_ACK, receipts, n, 0, &extras, &op)
                  : operation_new(c, 0, &op);
        if (r < 0)
                return r;
        if (n > 0)
                client_unref(c); /* it is published again */
        list_remove(&op->link);  /* I2 */
        r = leaser_new(c->roster,
                       &c->topics,
                       &(struct receiver_config){
                               .group = q->group,
                               .topic = q->topic,
                               .name = q->name ?: name,
                               .n_max = q->n_max,
                               .lease_ms = (uint32_t) (q->lease_usec / USEC_PER_MSEC),
                               .tries = q->n_tries,
                               .confirms_from = confirms_from,
                               .reader = reader,
                               .limits = limits,
                               .wait_usec = q->wait_usec,
                               .timeout_usec = c->timeout_usec,
                               .cleans_up_in_background = c->is_nonblocking,
                       },
                       operation_relink,
                       op,
                       &op->leaser);
        return operation_publish(op, r, ret);
}

_public_ const drmq_message *
drmq_operation_message(const drmq_operation *op, size_t i, struct drmq_receipt *ret_receipt) {
        const int n = op && op->leaser ? leaser_result(op->leaser) : 0;
        const struct receipt *t;

        if (n <= 0 || i >= (size_t) n)
                return NULL;
        t = leaser_receipt(op->leaser, i);
        if (ret_receipt)
                *ret_receipt = (struct drmq_receipt){
                        .shard = t->shard,
                        .lease = {
                                .partition_id = t->run.partition_id,
                                .group_id = t->run.group_id,
                                .offset = t->run.first_offset,
                                .n_resets = t->run.n_resets,
                                .delivery = t->run.delivery,
                        },
                };
        return (const drmq_message *) leaser_message(op->leaser, i);
}

void operation_stop_waiting(drmq_operation *op) {
        if (op->leaser)
                leaser_cancel(op->leaser);
}

bool client_is_returning(const drmq_client *c) {
        LIST_FOREACH(&c->operations, op, struct drmq_operation, link)
                if (op->is_orphan && !operation_is_idle(op))
                        return true;
        return false;
}

/* ---- Receipts ---- */

/* @extras: the reason, results, steps or progress; may be NULL. */
static int receipts_start(drmq_client *c,
                          enum settle_kind kind,
                          const struct drmq_receipt *receipts,
                          size_t n,
                          uint64_t usec,
                          const struct receipts_config *extras,
                          drmq_operation **ret) {
        struct receipts_config config = extras ? *extras : (struct receipts_config){};
        _cleanup_(mem_freep) struct receipt *converted = NULL;
        drmq_operation *op;
        int r;

        if (usec > DELAY_USEC_MAX) {
                client_say(c, "the delay must be at most 30 days");
                return -EINVAL;
        }
        if (!count_is_valid(c, n))
                return -EINVAL;
        converted = new (struct receipt, n);
        if (!converted)
                return client_no_memory(c);
        for (size_t i = 0; i < n; i++) {
                const struct drmq_lease *l = &receipts[i].lease;

                if (receipts[i].shard == 0 || receipts[i].shard >= ROSTER_SHARDS_MAX) {
                        client_say(c, "receipt %zu is not valid", i);
                        return -EINVAL;
                }
                converted[i] = (struct receipt){
                        .shard = receipts[i].shard,
                        .run = {
                                .partition_id = l->partition_id,
                                .group_id = l->group_id,
                                .first_offset = l->offset,
                                .last_offset = l->offset,
                                .n_resets = l->n_resets,
                                .delivery = l->delivery,
                        },
                };
        }

        r = operation_new(c, n, &op);
        if (r < 0)
                return r;
        config.receipts = converted;
        config.n = n;
        config.kind = kind;
        config.userdata = op;
        config.n_reason = config.reason ? client_reason_length(config.reason) : 0;
        config.time_ms = (uint32_t) ((usec + USEC_PER_MSEC - 1) / USEC_PER_MSEC);
        config.deadline_usec = client_deadline(c);
        r = receipts_new(c->roster, &config, &op->receipts);
        return operation_publish(op, r, ret);
}

_public_ int drmq_receipts_settle(drmq_client *c,
                                  enum drmq_outcome outcome,
                                  const struct drmq_receipt *receipts,
                                  size_t n,
                                  uint64_t delay_usec,
                                  drmq_operation **ret) {
        static const enum settle_kind kinds[] = {
                [DRMQ_OUTCOME_ACK] = SETTLE_ACK,         [DRMQ_OUTCOME_NACK] = SETTLE_NACK,
                [DRMQ_OUTCOME_RELEASE] = SETTLE_RELEASE, [DRMQ_OUTCOME_REJECT] = SETTLE_REJECT,
                [DRMQ_OUTCOME_SNOOZE] = SETTLE_SNOOZE,
        };

        assert_return(c && receipts && ret, -EINVAL);
        assert_return((unsigned) outcome < ELEMENTSOF(kinds), -EINVAL);

        return receipts_start(c,
                              kinds[outcome],
                              receipts,
                              n,
                              delay_usec,
                              /* extras= */ NULL,
                              ret);
}

_public_ int drmq_receipts_nack_with_reason(drmq_client *c,
                                            const struct drmq_receipt *receipts,
                                            size_t n,
                                            bool reject,
                                            uint64_t delay_usec,
                                            const char *reason,
                                            drmq_operation **ret) {
        assert_return(c && receipts && reason && ret, -EINVAL);

        return operation_nack(
                c,
                receipts,
                n,
                &(struct nack){ .is_rejected = reject, .delay_usec = delay_usec, .reason = reason },
                ret);
}

int operation_nack(drmq_client *c,
                   const struct drmq_receipt *receipts,
                   size_t n,
                   const struct nack *nack,
                   drmq_operation **ret) {
        _cleanup_(mem_freep) struct receipt_reason *reasons =
                nack->reasons ? new(struct receipt_reason, n + 1) : nullptr;
        const struct receipts_config extras = { .reason = nack->reason,
                                                .reasons = reasons,
                                                .runs = nack->runs,
                                                .is_declined = nack->is_declined,
                                                .is_exhausted = nack->is_exhausted,
                                                .disables_breaker = nack->disables_breaker };

        if (nack->reasons && !reasons)
                return client_no_memory(c);
        for (size_t i = 0; reasons && i < n; i++)
                reasons[i] = (struct receipt_reason){ nack->reasons[i],
                                                      client_reason_length(nack->reasons[i]) };
        return receipts_start(c,
                              nack->is_rejected  ? SETTLE_REJECT
                              : nack->is_snoozed ? SETTLE_SNOOZE
                                                 : SETTLE_NACK,
                              receipts,
                              n,
                              nack->delay_usec,
                              &extras,
                              ret);
}

int operation_confirm_start(drmq_client *c,
                            const struct drmq_receipt *receipts,
                            size_t n,
                            drmq_operation **ret) {
        return receipts_start(c,
                              SETTLE_EXTEND,
                              receipts,
                              n,
                              0,
                              &(struct receipts_config){ .is_start = true },
                              ret);
}

_public_ int drmq_receipts_extend(drmq_client *c,
                                  const struct drmq_receipt *receipts,
                                  size_t n,
                                  uint64_t lease_usec,
                                  drmq_operation **ret) {
        assert_return(c && receipts && ret, -EINVAL);

        if (!lease_is_valid(c, lease_usec))
                return -EINVAL;
        return receipts_start(c,
                              SETTLE_EXTEND,
                              receipts,
                              n,
                              lease_usec,
                              /* extras= */ NULL,
                              ret);
}

int operation_delete(drmq_client *c,
                     const struct drmq_receipt *receipts,
                     size_t n,
                     drmq_operation **ret) {
        return receipts_start(c, SETTLE_DELETE, receipts, n, 0, /* extras= */ NULL, ret);
}

int operation_abandon(drmq_client *c,
                      const struct drmq_receipt *receipts,
                      size_t n,
                      drmq_operation **ret) {
        return receipts_start(c, SETTLE_ABANDON, receipts, n, 0, /* extras= */ NULL, ret);
}

_public_ int drmq_operation_receipt_result(const drmq_operation *op, size_t i) {
        assert_return(op && op->receipts && i < op->n, -EINVAL);

        return receipts_result_of(op->receipts, i);
}

/* ---- Results ---- */

int operation_complete(drmq_client *c,
                       const struct drmq_receipt *receipts,
                       const struct run_report *runs,
                       const struct job_result *results,
                       size_t n,
                       drmq_operation **ret) {
        return receipts_start(c,
                              SETTLE_ACK,
                              receipts,
                              n,
                              0,
                              &(struct receipts_config){ .results = results, .runs = runs },
                              ret);
}

int operation_complete_with_steps(drmq_client *c,
                                  const struct drmq_receipt *receipts,
                                  const struct run_report *runs,
                                  const struct job_result *results,
                                  const char *const *steps,
                                  size_t n,
                                  const struct step_topics *topics,
                                  drmq_operation **ret) {
        const struct receipts_config extras = { .results = results,
                                                .runs = runs,
                                                .steps = steps,
                                                .topics = topics->names,
                                                .n_topics = topics->n };

        return receipts_start(c, SETTLE_ACK, receipts, n, 0, &extras, ret);
}

int operation_report_progress(drmq_client *c,
                              const struct drmq_receipt *receipts,
                              const char *const *progress,
                              size_t n,
                              uint64_t lease_usec,
                              drmq_operation **ret) {
        return receipts_start(c,
                              SETTLE_EXTEND,
                              receipts,
                              n,
                              lease_usec,
                              &(struct receipts_config){ .progress = progress },
                              ret);
}

uint32_t operation_attempt(const drmq_operation *op, size_t i, bool *ret_has_crashed) {
        return op->leaser ? leaser_attempt(op->leaser, i, ret_has_crashed)
                          : receipts_attempt_of(op->receipts, i, ret_has_crashed);
}

bool operation_awaits_start(const drmq_operation *op, size_t i) {
        return leaser_awaits_start(op->leaser, i);
}

bool operation_is_last_attempt(const drmq_operation *op, size_t i) {
        return leaser_is_last_attempt(op->leaser, i);
}

uint32_t operation_snoozes(const drmq_operation *op, size_t i) {
        return leaser_message(op->leaser, i)->n_snoozes;
}

struct run_text operation_job_id(const drmq_operation *op, size_t i) {
        return leaser_message(op->leaser, i)->job_id;
}

struct run_text message_job_id(const drmq_message *m) {
        const struct consumer_message *message = (const void *) m;

        return message->delivery > 0 ? message->job_id : (struct run_text){};
}

struct run_name message_run_name(const drmq_message *m) {
        return record_run_name(&((const struct consumer_message *) m)->record);
}

int64_t message_due_ms(const drmq_message *m) {
        return ((const struct consumer_message *) m)->due_ms;
}

bool operation_is_limited(const drmq_operation *op, size_t i) {
        return leaser_message(op->leaser, i)->is_limited;
}

const char *operation_warning(const drmq_operation *op) {
        return op->receipts ? receipts_warning(op->receipts) : NULL;
}

bool operation_is_cancelled(const drmq_operation *op, size_t i) {
        return op->receipts && receipts_is_cancelled(op->receipts, i);
}

uint64_t operation_n_missed(const drmq_operation *op) {
        return leaser_n_missed(op->leaser);
}

const char *operation_why_paused(const drmq_operation *op) {
        return leaser_why_paused(op->leaser);
}

int operation_await_results(drmq_client *c,
                            const char *topic,
                            const char *group,
                            const struct job_query *jobs,
                            size_t n,
                            uint64_t wait_usec,
                            drmq_operation **ret) {
        const struct result_wait_config config = {
                .topic = topic,
                .group = group,
                .jobs = jobs,
                .n = n,
                .wait_usec = wait_usec,
                .timeout_usec = c->timeout_usec,
        };
        drmq_operation *op;
        const int r = operation_new(c, n, &op);

        return r < 0 ? r
                     : operation_publish(op, result_wait_new(c->roster, &config, &op->wait), ret);
}

int operation_await_result(drmq_client *c,
                           const char *topic,
                           uint32_t partition,
                           uint64_t offset,
                           uint64_t wait_usec,
                           drmq_operation **ret) {
        const struct job_query job = { .partition = partition, .offset = offset };

        return operation_await_results(c, topic, /* group= */ nullptr, &job, 1, wait_usec, ret);
}

int operation_job_report_at(const drmq_operation *op,
                            size_t i,
                            size_t *ret_number,
                            struct job_report *ret) {
        const struct awaited_result *x = result_wait_job(op->wait, i);

        *ret_number = x->number;
        *ret = (struct job_report){
                .state = (enum result_state) MAX(x->result, 0),
                .value = x->value.data ?: (const void *) "",
                .size = x->value.size,
                .is_too_large = x->is_too_large,
                .exit_status = x->exit_status,
                .attempt = x->attempt,
                .n_snoozes = x->n_snoozes,
                .status = x->status ?: "",
                .last_error = x->last_error ?: "",
        };
        return x->result;
}

void operation_job_report(const drmq_operation *op, struct job_report *ret) {
        size_t number;

        (void) operation_job_report_at(op, 0, &number, ret);
}

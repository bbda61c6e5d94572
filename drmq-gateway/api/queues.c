/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Work queues: receive, ack, nack, release and extend. They run on the event loop as libdrmq operations, so a long poll
 * occupies no thread.
 */

#include <inttypes.h>
#include <stdio.h>

#include "api/send-id.h"
#include "api/jobs/results.h"
#include "api/sqs-messages.h"
#include "base/alloc.h"
#include "base/companions.h"
#include "base/guessed-group.h"
#include "base/queue-scope.h"
#include "base/text/job-step.h"
#include "cli/group-settings.h"

#include "drmq-gateway/api/runs.h"
#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/api/batches.h"
#include "drmq-gateway/api/lease-token.h"
#include "drmq-gateway/api/message.h"
#include "drmq-gateway/api/returns.h"
#include "drmq-gateway/server/server.h"

#define LEASE_MS_MIN (group_setting_defs[DRMQ_GROUP_LEASE].min)
#define LEASE_MS_MAX (group_setting_defs[DRMQ_GROUP_LEASE].max)
#define DELAY_MS_MAX (UINT64_C(30) * 24 * 60 * 60 * 1000)
#define WAIT_MS_MAX 60000u
#define PAUSE_CHECK_USEC USEC_PER_SEC
#define TOPIC_RETRY_USEC (500 * USEC_PER_MSEC)

/* ---- Operations ---- */

static void drop_operation(struct http_request *q) {
        q->userdata = drmq_operation_free(q->userdata);
}

/* Only a receive needs a client that is meant for long polls. */
static drmq_client *client_of(struct http_request *q) {
        return q->client ? http_client(q) : backend_of(q)->client;
}

static int fail_client(struct http_request *q, int error) {
        return http_fail_errno(q, error, drmq_client_error(client_of(q)));
}

/* Takes @op. @r: the result of starting it. */
static int
await_operation(struct http_request *q, int r, drmq_operation *op, drmq_ready_callback on_done) {
        if (r < 0)
                return fail_client(q, r);
        q->userdata = op;
        q->on_free = drop_operation;
        return drmq_operation_set_ready_callback(op, on_done, q);
}

struct leases {
        struct drmq_receipt receipts[DRMQ_RECEIPTS_MAX];
        size_t n;
};

static bool token_get(const struct http_request *q, const json_t *text, struct drmq_receipt *ret) {
        return json_is_string(text) &&
               lease_token_parse(
                       json_string_value(text), json_string_length(text), q->group, q->topic, ret);
}

/* @list has at most DRMQ_RECEIPTS_MAX items, or is NULL. */
static int parse_tokens(struct http_request *q, const json_t *list, struct leases *ret) {
        for (ret->n = 0; ret->n < json_array_size(list); ret->n++)
                if (!token_get(q, json_array_get(list, ret->n), ret->receipts + ret->n))
                        return http_fail(
                                q,
                                400,
                                "Token %zu is not a lease of group %s on topic %s. No lease was changed.",
                                ret->n + 1,
                                q->group,
                                q->topic);
        return 0;
}

/* ---- Receive ---- */

static int parse_acks(struct http_request *q, struct leases *ret) {
        const json_t *list = json_object_get(q->json, "ack");

        ret->n = 0;
        if (list && (!json_is_array(list) || json_array_size(list) > DRMQ_RECEIPTS_MAX))
                return http_fail(q,
                                 400,
                                 "\"ack\" must be an array of at most %u lease tokens.",
                                 DRMQ_RECEIPTS_MAX);
        return parse_tokens(q, list, ret);
}

/* Lists the tokens of "ack" whose leases had ended, or those whose acknowledgement has failed otherwise. */
static void put_unacknowledged(struct writer *w, const struct http_request *q, bool is_stale) {
        const json_t *list = json_object_get(q->json, "ack");
        json_t *found = NULL;

        for (size_t i = 0; i < json_array_size(list); i++) {
                const int r = drmq_operation_receipt_result(q->userdata, i);

                if (r >= 0 || (r == -ESTALE) != is_stale)
                        continue;
                found = found ?: json_array();
                if (json_array_append(found, json_array_get(list, i)) < 0)
                        w->error = -ENOMEM;
        }
        if (found) {
                writer_put_string(w, is_stale ? ",\"stale\":" : ",\"unacknowledged\":");
                writer_put_tree(w, found);
        }
}

/* The leases in a response. libmicrohttpd discards a response if the client has just closed its sending side, which is
 * how a worker ends its polls. */
struct unsent {
        size_t n;
        struct drmq_receipt receipts[] _counted_by_(n);
};

static void release_unless_sent(struct http_request *q) {
        _cleanup_(mem_freep) struct unsent *u = TAKE_PTR(q->userdata);

        if (!q->is_sent && !q->gateway->is_closed)
                return_receipts(q->gateway, client_of(q), u->receipts, u->n);
}

/* Replaces the request's operation by the receipts of its first @n messages. */
static void keep_until_sent(struct http_request *q, size_t n) {
        struct unsent *u = n > 0 ? mem_alloc(sizeof(*u) + n * sizeof(u->receipts[0])) : NULL;

        if (u)
                u->n = n;
        for (size_t i = 0; u && i < n; i++)
                (void) drmq_operation_message(q->userdata, i, u->receipts + i);
        drop_operation(q);
        if (!u)
                return;
        q->userdata = u;
        q->on_free = release_unless_sent;
        http_unwatch(q);
}

static int receive(struct http_request *q);

/* "wait", a duration, or "wait_ms", in the body or in the query. Returns what is left of that time. */
static int parse_wait(struct http_request *q, usec_t *ret) {
        const usec_t max = WAIT_MS_MAX * USEC_PER_MSEC;
        const char *text = NULL;
        usec_t usec = 0;
        uint64_t ms = 0;
        int in_query, has_ms;

        in_query = http_query_wait(q, max, &usec);
        has_ms = in_query < 0 ? in_query : http_json_uint(q, "wait_ms", 0, WAIT_MS_MAX, &ms);
        if (has_ms < 0 || http_json_string(q, "wait", &text) < 0)
                return -EINVAL;
        if (in_query + has_ms + (text != NULL) > 1)
                return http_fail(q, 400, "Give only one \"wait\" or \"wait_ms\".");
        if (text && (parse_duration(text, &usec) < 0 || usec > max))
                return http_fail(
                        q,
                        400,
                        "\"wait\" must be a duration such as 500ms or 30s, and at most 1min.");
        *ret = usec_sub(q->begin_usec + usec + ms * USEC_PER_MSEC, now_monotonic_usec());
        return 0;
}

static int parse_limits(struct http_request *q, struct queue_limits *ret) {
        const struct setting_def *d = group_setting_defs + DRMQ_GROUP_RATE;
        const json_t *json = json_object_get(q->json, "queue_rate");
        const char *rate = json_is_integer(json) && json_integer_value(json) == 0 ? "0" : NULL;
        struct drmq_group_setting s = { .key = DRMQ_GROUP_RATE };
        uint64_t n = 0;
        const int has_concurrency =
                http_json_uint(q, "queue_concurrency", 0, DRMQ_GROUP_OFF - 1, &n);

        *ret = (struct queue_limits){};
        if (has_concurrency < 0 || (!rate && http_json_string(q, "queue_rate", &rate) < 0))
                return -EINVAL;
        if (rate && !streq(rate, "0") && !group_rate_parse(d, rate, &s))
                return http_fail(
                        q,
                        400,
                        "\"queue_rate\" must be 0, or a rate such as 10/s or 100/15min, with a period of up to a day.");
        if (rate)
                ret->settings[ret->n++] = s;
        if (has_concurrency)
                ret->settings[ret->n++] =
                        (struct drmq_group_setting){ .key = DRMQ_GROUP_CONCURRENCY,
                                                     .value = (uint32_t) n };
        return 0;
}

static int reply_empty(struct http_request *q) {
        return q->lacks_room ? http_fail_wait(q)
                             : http_reply_json(q, 200, json_pack("{s[]}", "messages"));
}

static void on_receive_interrupted(struct http_request *q, enum http_wakeup why) {
        /* The operation may be about to hold messages, so on_received() must still reply. */
        if (why != HTTP_CLIENT_GONE && q->gateway->is_stopping) {
                if (q->userdata)
                        operation_stop_waiting(q->userdata);
                else
                        (void) reply_empty(q);
                return;
        }
        if (why == HTTP_CLIENT_GONE && q->userdata)
                return_abandoned(q->gateway, client_of(q), TAKE_PTR(q->userdata));
        drop_operation(q);
        (void) http_fail(q, 503, "The request was interrupted before it received messages.");
}

static void on_topic_timer(struct http_request *q, enum http_wakeup why) {
        if (why == HTTP_TIMED_OUT && !q->gateway->is_stopping)
                (void) receive(q);
        else
                on_receive_interrupted(q, why);
}

/* Starts the request again after a pause. When its time is over, a missing topic is an empty one. */
static void await_topic(struct http_request *q) {
        usec_t wait_usec = 0;

        drop_operation(q);
        if (parse_wait(q, &wait_usec) < 0)
                return;
        if (wait_usec == 0 || q->lacks_room)
                (void) reply_empty(q);
        else
                (void) http_watch(q, MIN(wait_usec, TOPIC_RETRY_USEC), on_topic_timer);
}

static void put_notice(struct writer *w, const char *name, const char *text) {
        if (!text)
                return;
        writer_put_string(w, name);
        writer_put_tree(w, json_lossy_string(text));
}

static void put_details(struct writer *w, const drmq_message *m, struct run_text id) {
        char text[RUN_TEXT_MAX + 1];

        writer_put_string(w, ",\"due_at\":");
        writer_put_int(w, message_due_ms(m));
        if (id.n == 0)
                return;
        writer_put_string(w, ",\"id\":");
        writer_put_json(w, run_text_format(id, text, sizeof(text)), id.n);
}

static void put_warning(struct writer *w, struct http_request *q) {
        const uint64_t n = operation_n_missed(q->userdata);
        char text[TOPIC_NAME_MAX + 200];

        if (n == 0)
                return;
        (void) snprintf(
                text,
                sizeof(text),
                "Group %s has missed %" PRIu64
                " %s that the topic deleted before the group joined. To prevent this, create the topic with its workers' group.",
                q->group,
                n,
                n == 1 ? "message" : "messages");
        put_notice(w, ",\"warning\":", text);
}

static void on_received(void *userdata) {
        struct http_request *q = userdata;
        const int r = drmq_operation_wait(q->userdata);
        const bool awaits_topic =
                r == -ENOENT && json_is_true(json_object_get(q->json, "wait_for_topic"));
        const int n = r == -ECANCELED || awaits_topic ? 0 : r; /* a pause or a stop cancels it */
        size_t n_charged = 0;
        struct writer w;
        int i;

        if (awaits_topic && json_array_size(json_object_get(q->json, "ack")) == 0) {
                await_topic(q);
                return;
        }
        if (n < 0) {
                (void) (n == -ENOMEM ? http_fail_errno(q, n, HTTP_BUFFERS_FULL)
                                     : fail_client(q, n));
                return;
        }
        if (n == 0 && q->lacks_room) {
                drop_operation(q);
                (void) http_fail_wait(q);
                return;
        }
        writer_init_memory(&w);
        writer_put_string(&w, "{\"messages\":[");
        for (i = 0; i < n; i++) {
                struct drmq_receipt receipt;
                const drmq_message *m = drmq_operation_message(q->userdata, (size_t) i, &receipt);
                bool has_crashed;
                const uint32_t attempt = operation_attempt(q->userdata, (size_t) i, &has_crashed);

                writer_put_string(&w, i > 0 ? ",{" : "{");
                message_put_fields(&w, m);
                put_details(&w, m, operation_job_id(q->userdata, (size_t) i));
                writer_put_string(&w, ",\"delivery\":");
                writer_put_uint(&w, drmq_message_delivery(m));
                if (attempt > 0) {
                        writer_put_string(&w, ",\"attempt\":");
                        writer_put_uint(&w, attempt);
                }
                if (operation_snoozes(q->userdata, (size_t) i) > 0) {
                        writer_put_string(&w, ",\"snoozes\":");
                        writer_put_uint(&w, operation_snoozes(q->userdata, (size_t) i));
                }
                if (has_crashed)
                        writer_put_string(&w, ",\"crashed\":true");
                if (operation_awaits_start(q->userdata, (size_t) i))
                        writer_put_string(&w,
                                          operation_is_last_attempt(q->userdata, (size_t) i)
                                                  ? ",\"confirm\":true,\"last_attempt\":true"
                                                  : ",\"confirm\":true,\"last_attempt\":false");
                writer_put_string(&w, ",\"lease\":\"");
                lease_token_put(&w, q->group, q->topic, &receipt);
                writer_put_string(&w, "\"}");
                if (!server_charge(q, w.n - n_charged))
                        break;
                n_charged = w.n;
        }
        server_uncharge(q, n_charged); /* the reply charges them again */
        return_received(q->gateway, client_of(q), q->userdata, (size_t) i);
        if (i == 0 && n > 0) {
                drop_operation(q);
                writer_done(&w);
                (void) http_fail(q, 503, HTTP_BUFFERS_FULL);
                return;
        }
        if (i < n)
                w.n = n_charged;
        writer_put_byte(&w, ']');
        put_unacknowledged(&w, q, /* is_stale= */ true);
        put_unacknowledged(&w, q, /* is_stale= */ false);
        put_notice(&w, ",\"paused\":", operation_why_paused(q->userdata));
        if (i > 0 && operation_is_limited(q->userdata, 0))
                writer_put_string(&w, ",\"limited\":true");
        if (i > 0 && http_header(q, "Drmq-Job-Details"))
                writer_put_string(&w, ",\"history\":true");
        put_warning(&w, q);
        writer_put_string(&w, "}\n");
        keep_until_sent(q, (size_t) i);
        q->gateway->n_consumed += (uint64_t) i;
        (void) http_reply_writer(q, 200, "application/json", &w);
}

/* Ends the wait if the group is paused or has missed messages. The operation has its own deadlines. */
static void on_pause_check(struct http_request *q, enum http_wakeup why) {
        if (why != HTTP_TIMED_OUT || q->gateway->is_stopping) {
                on_receive_interrupted(q, why);
                return;
        }
        if (operation_why_paused(q->userdata) || operation_n_missed(q->userdata) > 0)
                operation_stop_waiting(q->userdata);
        if (http_watch(q, PAUSE_CHECK_USEC, on_pause_check) < 0)
                drop_operation(q);
}

static enum reader_kind reader_kind_of(struct http_request *q, const char *reader) {
        if (http_header(q, "Drmq-Tasks") && !companion_origin(q->topic))
                return READER_OF_TASKS;
        return !reader ? READER_UNKNOWN : streq(reader, "worker") ? READER_WORKER : READER_WATCHER;
}

static int receive(struct http_request *q) {
        const char *confirms = http_header(q, "Drmq-Confirm-From");
        const char *reader = http_header(q, "Drmq-Reader");
        uint64_t n_max = 1, lease_ms = 0, n_tries = 0, confirms_from = 0;
        bool waits_for_topic = false; /* on_received() acts on it */
        usec_t wait_usec = 0;
        drmq_operation *op = NULL;
        const char *name = NULL;
        struct queue_limits limits;
        _cleanup_(mem_freep) struct run_report *runs = NULL;
        struct leases acks;
        int r;

        if (http_check_quota(q, DRMQ_QUOTA_CONSUME) < 0 ||
            http_query_allow(q, "wait wait_ms") < 0 ||
            http_json_large(
                    q,
                    "max_messages lease_ms wait wait_ms wait_for_topic max_attempts consumer_id ack runs queue_rate queue_concurrency") <
                    0 ||
            parse_limits(q, &limits) < 0 || parse_acks(q, &acks) < 0 ||
            runs_parse(q, acks.n, &runs) < 0 ||
            http_json_uint(q, "max_messages", 1, DRMQ_RECEIPTS_MAX, &n_max) < 0 ||
            http_json_uint(q, "lease_ms", LEASE_MS_MIN, LEASE_MS_MAX, &lease_ms) < 0 ||
            parse_wait(q, &wait_usec) < 0 ||
            http_json_bool(q, "wait_for_topic", &waits_for_topic) < 0 ||
            http_json_uint(q, "max_attempts", 1, UINT32_MAX, &n_tries) < 0 ||
            http_json_string(q, "consumer_id", &name) < 0)
                return -EINVAL;
        if (confirms && parse_uint64_range(confirms, 1, UINT32_MAX, &confirms_from) < 0)
                return http_fail(q, 400, "Drmq-Confirm-From must be the number of an attempt.");
        if (reader && !streq(reader, "worker") && !streq(reader, "watcher"))
                return http_fail(q, 400, "Drmq-Reader must be \"worker\" or \"watcher\".");
        if (n_tries > 0) /* another worker may raise the group's limit during the lease */
                confirms_from = MIN(confirms_from, n_tries);

        wait_usec = http_limit_wait(q, wait_usec);
        r = operation_receive(http_receive_client(q),
                              acks.receipts,
                              runs,
                              acks.n,
                              &(struct drmq_receive_request){
                                      .group = q->group,
                                      .topic = q->topic,
                                      .name = name,
                                      .n_max = (uint32_t) n_max,
                                      .n_tries = (uint32_t) n_tries,
                                      .lease_usec = lease_ms * USEC_PER_MSEC,
                                      .wait_usec = wait_usec,
                              },
                              (uint32_t) confirms_from,
                              reader_kind_of(q, reader),
                              limits,
                              &op);
        r = await_operation(q, r, op, on_received);
        if (r < 0)
                return r;
        /* The operation ends by itself, within four timeouts after its wait. */
        r = http_header(q, "Drmq-Report-Pause")
                    ? http_watch(q, PAUSE_CHECK_USEC, on_pause_check)
                    : http_watch(q,
                                 wait_usec + 4 * q->gateway->config.timeout_usec,
                                 on_receive_interrupted);
        if (r < 0)
                drop_operation(q);
        return r;
}

/* ---- Ack, nack and extend ---- */

/* Parses the body, in which "lease" is short for "leases" with one token. */
static int parse_leases(struct http_request *q, const char *fields, struct leases *ret) {
        json_t *one, *list;

        ret->n = 0;
        if (http_query_allow(q, "") < 0 || http_json_large(q, fields) < 0)
                return -EINVAL;
        one = json_object_get(q->json, "lease");
        if (one && json_object_get(q->json, "leases"))
                return http_fail(q, 400, "Give either \"lease\" or \"leases\", not both.");
        if (one && json_object_set_new(q->json, "leases", json_pack("[O]", one)) < 0)
                return http_fail_errno(q, -ENOMEM, NULL);

        list = json_object_get(q->json, "leases");
        if (json_array_size(list) == 0 || json_array_size(list) > DRMQ_RECEIPTS_MAX)
                return http_fail(q,
                                 400,
                                 "\"leases\" must be an array of 1 to %u lease tokens.",
                                 DRMQ_RECEIPTS_MAX);
        return parse_tokens(q, list, ret);
}

static const char *warning_of_results(const struct http_request *q) {
        const json_t *list = json_object_get(q->json, "results");
        uint64_t keep_ms;

        for (size_t i = 0; i < json_array_size(list); i++)
                if (json_get_uint(json_object_get(json_array_get(list, i), "keep_ms"), &keep_ms) &&
                    keep_ms > RESULT_KEEP_MS_MAX)
                        return "A result is kept for at most 30 days, which is less than \"keep_ms\".";
        return NULL;
}

static void reply_settled(struct http_request *q, const drmq_operation *op) {
        const json_t *list = json_object_get(q->json, "leases");
        json_auto_t *cancelled = nullptr;
        json_t *stale = nullptr, *problem;
        bool has_stale = false;
        struct writer w;

        for (size_t i = 0; i < json_array_size(list); i++)
                if (drmq_operation_receipt_result(op, i) < 0) {
                        has_stale = true;
                        stale = stale ?: json_array();
                        (void) json_array_append(stale, json_array_get(list, i));
                } else if (operation_is_cancelled(op, i)) {
                        cancelled = cancelled ?: json_array();
                        (void) json_array_append(cancelled, json_array_get(list, i));
                }
        if (!has_stale) {
                writer_init_memory(&w);
                writer_put_string(&w, "{\"count\":");
                writer_put_uint(&w, json_array_size(list));
                if (cancelled) {
                        writer_put_string(&w, ",\"cancelled\":");
                        writer_put_tree(&w, TAKE_PTR(cancelled));
                }
                put_notice(&w, ",\"warning\":", warning_of_results(q) ?: operation_warning(op));
                writer_put_string(&w, "}\n");
                (void) http_reply_writer(q, 200, "application/json", &w);
                return;
        }
        problem = http_problem(409,
                               "The leases in \"stale\" had ended, so other workers may have their "
                               "messages. The request took effect for all other leases.");
        (void) json_object_set_new(problem, "stale", stale);
        if (cancelled)
                (void) json_object_set(problem, "cancelled", cancelled);
        (void) http_reply_problem(q, problem);
}

static void on_settled(void *userdata) {
        struct http_request *q = userdata;
        const int r = drmq_operation_wait(q->userdata);

        if (r < 0)
                (void) fail_client(q, r);
        else
                reply_settled(q, q->userdata);
}

static int release(struct http_request *q) {
        drmq_operation *op = NULL;
        struct leases l;
        int r;

        r = parse_leases(q, "lease leases", &l);
        if (r < 0)
                return r;
        r = drmq_receipts_settle(client_of(q), DRMQ_OUTCOME_RELEASE, l.receipts, l.n, 0, &op);
        return await_operation(q, r, op, on_settled);
}

static int start(struct http_request *q) {
        drmq_operation *op = NULL;
        struct leases l;
        int r;

        r = parse_leases(q, "lease leases", &l);
        if (r < 0)
                return r;
        r = operation_confirm_start(client_of(q), l.receipts, l.n, &op);
        return await_operation(q, r, op, on_settled);
}

static int
parse_results(struct http_request *q, const json_t *list, size_t n, struct job_result *ret) {
        if (json_array_size(list) != n)
                return http_fail(
                        q, 400, "\"results\" must be an array with one item for each lease.");
        for (size_t i = 0; i < n; i++) {
                const json_t *item = json_array_get(list, i),
                             *value = json_object_get(item, "value");

                ret[i] = (struct job_result){ .value = json_string_value(value),
                                              .size = json_string_length(value) };
                if (json_is_null(item) && json_object_get(q->json, "follow_ups"))
                        continue;
                if (ret[i].size > RESULT_BYTES_MAX)
                        return http_fail(q,
                                         413,
                                         "Result %zu has more than %u bytes. No lease was changed.",
                                         i + 1,
                                         RESULT_BYTES_MAX);
                if (!ret[i].value || json_object_size(item) != 2 ||
                    !json_get_uint(json_object_get(item, "keep_ms"), &ret[i].keep_ms) ||
                    ret[i].keep_ms == 0)
                        return http_fail(
                                q,
                                400,
                                "Result %zu must consist of the string \"value\" and a positive \"keep_ms\". No lease was changed.",
                                i + 1);
        }
        return http_check_quota(q, DRMQ_QUOTA_PRODUCE);
}

/* An acknowledgement with follow-ups. It is finished in the pool, because it may have to create their queues. */
struct chain {
        struct leases leases;
        struct job_result results[DRMQ_RECEIPTS_MAX];
        char *steps[DRMQ_RECEIPTS_MAX];
        struct step_topics topics;
};

static void chain_free(struct http_request *q) {
        struct chain *x = q->userdata;

        for (size_t i = 0; i < x->leases.n; i++)
                mem_free(x->steps[i]);
        mem_free(x);
}

static int store_chain(struct http_request *q, drmq_client *c) {
        const json_t *list = json_object_get(q->json, "follow_ups");
        _cleanup_(mem_freep) struct run_report *runs = NULL;
        struct chain *x = q->userdata;
        drmq_operation *op = NULL;
        int r = 0;

        if (runs_parse(q, x->leases.n, &runs) < 0)
                return -EINVAL;

        for (size_t i = 0; i < x->leases.n; i++) {
                const json_t *item = json_array_get(list, i);
                struct step_check k = { .topics = &x->topics };

                r = json_is_null(item) ? 0 : step_from_follow_ups(&k, item, x->steps + i);
                if (r < 0)
                        return steps_fail(q, r, &k, "the follow-ups");
        }
        r = steps_create_queues(c, &x->topics);
        for (size_t i = 0; r >= 0 && i < x->leases.n; i++) {
                const json_t *batches = json_object_get(json_array_get(list, i), "batches");

                for (size_t j = 0; r >= 0 && j < json_array_size(batches); j++)
                        r = batch_check_follow_up(q, c, json_array_get(batches, j));
        }
        if (r >= 0)
                r = operation_complete_with_steps(c,
                                                  x->leases.receipts,
                                                  runs,
                                                  x->results,
                                                  (const char *const *) x->steps,
                                                  x->leases.n,
                                                  &x->topics,
                                                  &op);
        if (r >= 0)
                r = drmq_operation_wait(op);
        if (r >= 0)
                reply_settled(q, op);
        drmq_operation_free(op);
        return r;
}

static int
start_chain(struct http_request *q, const struct leases *l, const struct job_result *results) {
        struct chain *x;

        if (json_array_size(json_object_get(q->json, "follow_ups")) != l->n)
                return http_fail(
                        q, 400, "\"follow_ups\" must be an array with one item for each lease.");
        if (http_check_quota(q, DRMQ_QUOTA_PRODUCE) < 0)
                return -EAGAIN;
        x = new0(struct chain, 1);
        if (!x)
                return http_fail_errno(q, -ENOMEM, NULL);
        x->leases = *l;
        if (results)
                memcpy(x->results, results, l->n * sizeof(*results));
        q->userdata = x;
        q->on_free = chain_free;
        return http_work(q, store_chain);
}

static int ack(struct http_request *q) {
        _cleanup_(mem_freep) struct run_report *runs = NULL;
        struct job_result results[DRMQ_RECEIPTS_MAX];
        drmq_operation *op = NULL;
        const json_t *list;
        struct leases l;
        int r;

        r = parse_leases(q, "lease leases results follow_ups runs", &l);
        if (r < 0)
                return r;
        list = json_object_get(q->json, "results");
        if (list && parse_results(q, list, l.n, results) < 0)
                return -EINVAL;
        if (json_object_get(q->json, "follow_ups"))
                return start_chain(q, &l, list ? results : NULL);
        if (runs_parse(q, l.n, &runs) < 0)
                return -EINVAL;
        r = operation_complete(client_of(q), l.receipts, runs, list ? results : NULL, l.n, &op);
        return await_operation(q, r, op, on_settled);
}

/* Points @ret at the @n texts in "reasons", which belong to the request. With @has_crashed, each
 * text first gets the prefix CRASH_REASON. */
static int parse_reasons(struct http_request *q, size_t n, bool has_crashed, const char **ret) {
        json_t *list = json_object_get(q->json, "reasons");

        if (json_array_size(list) != n)
                return http_fail(
                        q, 400, "\"reasons\" must be an array with one item for each lease.");
        for (size_t i = 0; i < n; i++) {
                const json_t *item = json_array_get(list, i);
                const char *text = json_string_value(item) ?: "";

                if (!json_is_string(item) && !json_is_null(item))
                        return http_fail(
                                q,
                                400,
                                "Reason %zu must be a string or null. No lease was changed.",
                                i + 1);
                if (has_crashed &&
                    json_array_set_new(
                            list, i, json_sprintf(CRASH_REASON "%s%s", *text ? ": " : "", text)) <
                            0)
                        return http_fail_errno(q, -ENOMEM, nullptr);
                ret[i] = json_string_value(json_array_get(list, i)) ?: "";
        }
        return 0;
}

static int nack(struct http_request *q) {
        const char *reasons[DRMQ_RECEIPTS_MAX];
        _cleanup_(mem_freep) struct run_report *runs = NULL;
        drmq_operation *op = NULL;
        const char *reason = "";
        _cleanup_(mem_freep) char *marked = NULL;
        bool is_rejected = false, is_snoozed = false, has_crashed = false, has_reasons;
        uint64_t delay_ms = 0;
        const json_t *list;
        struct leases l;
        int has_delay, r;

        if (parse_leases(q, "lease leases delay_ms reject reason reasons crashed snooze runs", &l) <
                    0 ||
            runs_parse(q, l.n, &runs) < 0 || http_json_bool(q, "snooze", &is_snoozed) < 0 ||
            http_json_bool(q, "crashed", &has_crashed) < 0 ||
            http_json_bool(q, "reject", &is_rejected) < 0 ||
            http_json_string(q, "reason", &reason) < 0)
                return -EINVAL;
        has_delay = http_json_uint(q, "delay_ms", 0, DELAY_MS_MAX, &delay_ms);
        if (has_delay < 0)
                return has_delay;
        list = json_object_get(q->json, "reasons");
        has_reasons = list && !json_is_null(list);
        if (has_reasons && *reason)
                return http_fail(q, 400, "Give either \"reason\" or \"reasons\", not both.");
        if (has_reasons && parse_reasons(q, l.n, has_crashed, reasons) < 0)
                return -EINVAL;
        if (is_snoozed && (!has_delay || is_rejected || has_crashed || *reason || has_reasons))
                return http_fail(
                        q,
                        400,
                        "A snooze needs \"delay_ms\". It is no failure, so it cannot have \"reject\", \"crashed\" or \"reason\".");
        if (has_delay && is_rejected)
                return http_fail(
                        q,
                        400,
                        "A rejected message is not redelivered, so it cannot have \"delay_ms\".");
        if (has_crashed && !has_reasons) {
                reason = marked = mem_asprintf(CRASH_REASON "%s%s", *reason ? ": " : "", reason);
                if (!marked)
                        return http_fail_errno(q, -ENOMEM, NULL);
        }
        /* To libdrmq, a delay of 0 means the group's back-off. */
        r = operation_nack(
                client_of(q),
                l.receipts,
                l.n,
                &(struct nack){
                        .is_rejected = is_rejected,
                        .is_exhausted = is_rejected && http_header(q, "Drmq-Last-Attempt"),
                        .is_snoozed = is_snoozed,
                        .is_declined = http_header(q, "Drmq-Decline"),
                        .disables_breaker = http_header(q, "Drmq-No-Breaker"),
                        .delay_usec = has_delay ? MAX(delay_ms, UINT64_C(1)) * USEC_PER_MSEC : 0,
                        .reason = reason,
                        .reasons = has_reasons ? reasons : nullptr,
                        .runs = runs,
                },
                &op);
        return await_operation(q, r, op, on_settled);
}

static int parse_progress(struct http_request *q, const json_t *list, size_t n, const char **ret) {
        if (json_array_size(list) != n)
                return http_fail(
                        q, 400, "\"progress\" must be an array with one item for each lease.");
        for (size_t i = 0; i < n; i++) {
                const json_t *item = json_array_get(list, i);

                ret[i] = json_string_value(item);
                if (!ret[i] && !json_is_null(item))
                        return http_fail(q, 400, "Progress %zu must be a string or null.", i + 1);
                if (json_string_length(item) > PROGRESS_BYTES_MAX)
                        return http_fail(
                                q,
                                413,
                                "Progress %zu has more than %u bytes. No lease was changed.",
                                i + 1,
                                PROGRESS_BYTES_MAX);
        }
        return 0;
}

static int extend(struct http_request *q) {
        const char *progress[DRMQ_RECEIPTS_MAX];
        const json_t *list;
        uint64_t lease_ms = 0;
        drmq_operation *op = NULL;
        struct leases l;
        int r;

        if (parse_leases(q, "lease leases lease_ms progress", &l) < 0 ||
            http_json_uint(q, "lease_ms", LEASE_MS_MIN, LEASE_MS_MAX, &lease_ms) < 0)
                return -EINVAL;
        list = json_object_get(q->json, "progress");
        if (list && parse_progress(q, list, l.n, progress) < 0)
                return -EINVAL;
        r = operation_report_progress(client_of(q),
                                      l.receipts,
                                      list ? progress : NULL,
                                      l.n,
                                      lease_ms * USEC_PER_MSEC,
                                      &op);
        return await_operation(q, r, op, on_settled);
}

static const struct route routes[] = {
        { "POST", "/consumer-groups/{group}/topics/{topic}/receive", .handle = receive },
        { "POST", "/consumer-groups/{group}/topics/{topic}/ack", .handle = ack },
        { "POST", "/consumer-groups/{group}/topics/{topic}/nack", .handle = nack },
        { "POST", "/consumer-groups/{group}/topics/{topic}/release", .handle = release },
        { "POST", "/consumer-groups/{group}/topics/{topic}/start", .handle = start },
        { "POST", "/consumer-groups/{group}/topics/{topic}/extend", .handle = extend },
        {},
};

const struct area queues_area = { .routes = routes };

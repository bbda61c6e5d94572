/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Reads a partition. A request first reads up to the end that the leader reports, so it sees every
 * message that was acknowledged before it. If there is none and it may wait, or if it is a stream, it
 * then follows the partition with a second consumer.
 */

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/parse.h"

#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/api/message.h"
#include "drmq-gateway/server/server.h"
#include "drmq-gateway/api/stream.h"

#define LIMIT_DEFAULT 100u
#define LIMIT_MAX 10000u
#define WAIT_MAX_USEC (5 * USEC_PER_MINUTE)
/* No further message is added to a response of this size. */
#define RESPONSE_BYTES (4u << 20)
#define FETCH_BYTES (128u << 10)

enum format {
        FORMAT_JSON,
        FORMAT_RAW,
        FORMAT_EVENTS,
};

struct reader {
        struct http_request *request;
        drmq_consumer *consumer, *probe;
        enum format format;
        uint64_t limit, n_messages, next_offset;
        usec_t wait_usec;
        bool is_following, has_backlog;
        struct writer body;
        size_t n_charged;
};

static void reader_free(struct http_request *q) {
        struct reader *d = q->userdata;

        drmq_consumer_free(d->consumer);
        drmq_consumer_free(d->probe);
        writer_done(&d->body);
        mem_free(d);
}

static void release(struct reader *d) {
        d->consumer = drmq_consumer_free(d->consumer);
        server_uncharge(d->request, d->n_charged);
        d->n_charged = 0;
}

static int fail(struct reader *d, int error, const char *text) {
        release(d);
        return http_fail_errno(d->request, error, text);
}

static void add_number(struct MHD_Response *response, const char *name, uint64_t value) {
        char text[24];

        (void) snprintf(text, sizeof(text), "%" PRIu64, value);
        if (response)
                (void) MHD_add_response_header(response, name, text);
}

static void reply_raw(struct reader *d) {
        struct MHD_Response *response =
                response_from_writer(d->request, "application/octet-stream", &d->body);

        if (d->n_messages > 0)
                add_number(response, "Drmq-Offset", d->next_offset - 1);
        add_number(response, "Drmq-Next-Offset", d->next_offset);
        (void) http_reply_response(d->request, d->n_messages > 0 ? 200 : 204, response);
}

static void reply(struct reader *d) {
        release(d);
        d->request->gateway->n_consumed += d->n_messages;
        if (d->format == FORMAT_RAW) {
                reply_raw(d);
                return;
        }
        writer_put_string(&d->body, "],\"next_offset\":");
        writer_put_uint(&d->body, d->next_offset);
        writer_put_string(&d->body, "}\n");
        (void) http_reply_writer(d->request, 200, "application/json", &d->body);
}

static void on_wakeup(struct http_request *q, enum http_wakeup why) {
        struct reader *d = q->userdata;

        if (d->is_following || d->n_messages > 0)
                reply(d);
        else if (why == HTTP_STOPPING)
                (void) fail(d, -ECANCELED, "The gateway is stopping.");
        else
                (void) fail(d, -EAGAIN, "The brokers did not respond in time.");
}

static void on_ready(void *userdata);

static int subscribe(struct reader *d, enum drmq_from from, int64_t value) {
        struct http_request *q = d->request;
        drmq_client *c = http_client(q);
        int r;

        d->consumer = drmq_consumer_free(d->consumer);
        r = drmq_consumer_new(c, &d->consumer);
        if (r >= 0) {
                (void) drmq_consumer_set_wait_for_topic(d->consumer, false);
                (void) drmq_consumer_set_stop_at_end(d->consumer, !d->is_following);
                (void) drmq_consumer_set_fetch_bytes(d->consumer, FETCH_BYTES);
                (void) drmq_consumer_set_buffer_bytes(d->consumer, 2 * (size_t) FETCH_BYTES);
                (void) drmq_consumer_set_ready_callback(d->consumer, on_ready, d);
                r = drmq_consumer_subscribe(d->consumer, q->topic, &q->partition, 1, from, value);
        }
        return r < 0 ? fail(d, r, drmq_client_error(c)) : 0;
}

static int watch(struct reader *d, usec_t timeout_usec) {
        int r = http_watch(d->request, timeout_usec, on_wakeup);

        if (r < 0)
                release(d);
        return r;
}

static void follow(struct reader *d) {
        struct http_request *q = d->request;
        const uint64_t offset = d->next_offset;
        drmq_consumer *k, *probe;

        if (d->has_backlog) {
                d->probe = TAKE_PTR(d->consumer);
                (void) drmq_consumer_set_ready_callback(d->probe, NULL, NULL);
        }
        d->is_following = true;
        if (subscribe(d, DRMQ_FROM_OFFSET, (int64_t) offset) < 0)
                return;
        if (d->format != FORMAT_EVENTS) {
                (void) watch(d, d->wait_usec);
                return;
        }
        k = TAKE_PTR(d->consumer);
        probe = TAKE_PTR(d->probe);
        reader_free(q);
        q->on_free = NULL;
        stream_start(q, k, probe, offset);
}

static bool add_message(struct reader *d, const drmq_message *m) {
        const size_t before = d->body.n;
        const void *value;
        size_t n;

        if (d->format == FORMAT_RAW) {
                value = drmq_message_value(m, &n);
                writer_put(&d->body, value, n);
        } else {
                if (d->n_messages > 0)
                        writer_put_byte(&d->body, ',');
                message_put(&d->body, m);
        }
        if (!server_charge(d->request, d->body.n - before)) {
                d->body.n = before;
                return false;
        }
        d->n_charged += d->body.n - before;
        d->n_messages++;
        d->next_offset = drmq_message_offset(m) + 1;
        return true;
}

/* Returns 1 if the response is full, 0 if the consumer has no more for now, or a negative errno. */
static int collect(struct reader *d) {
        int r;

        while ((r = drmq_consumer_poll(d->consumer, 1, 0)) > 0) {
                const drmq_message *m = drmq_consumer_message(d->consumer, 0);

                if (d->format == FORMAT_EVENTS) {
                        d->next_offset = drmq_message_offset(m);
                        d->has_backlog = true;
                        return 1;
                }
                if (!add_message(d, m))
                        return -ENOMEM;
                if (d->n_messages == d->limit || d->body.n >= RESPONSE_BYTES)
                        return 1;
        }
        return r;
}

static void on_ready(void *userdata) {
        struct reader *d = userdata;
        struct http_request *q = d->request;
        int r = collect(d);

        /* After some messages, an error is left for the next request to meet. */
        if (r < 0 && d->n_messages == 0) {
                (void) fail(
                        d, r, r == -ENOMEM ? HTTP_BUFFERS_FULL : drmq_client_error(http_client(q)));
                return;
        }
        if (r == 0 &&
            (d->is_following ? d->n_messages == 0 : !drmq_consumer_is_at_end(d->consumer)))
                return;

        if (r == 0 && d->n_messages == 0)
                (void) drmq_consumer_position(d->consumer, q->topic, q->partition, &d->next_offset);
        if (d->format == FORMAT_EVENTS || (d->n_messages == 0 && d->wait_usec > 0))
                follow(d);
        else
                reply(d);
}

static int parse_start(struct reader *d, enum drmq_from *ret_from, int64_t *ret_value) {
        struct http_request *q = d->request;
        const bool is_events = d->format == FORMAT_EVENTS;
        const char *last_id = is_events ? http_header(q, "Last-Event-ID") : NULL;
        const char *text = http_query(q, "offset") ?: is_events ? "end" : "beginning";
        int64_t n = 0;

        *ret_from = DRMQ_FROM_OFFSET;
        if (last_id && *last_id) {
                if (parse_int64(last_id, &n) < 0 || n < -1 || n == INT64_MAX)
                        return http_fail(
                                q, 400, "Last-Event-ID must be the id of an event of this stream.");
                n++;
        } else if (streq(text, "beginning"))
                *ret_from = DRMQ_FROM_BEGINNING;
        else if (streq(text, "end"))
                *ret_from = DRMQ_FROM_END;
        else if (parse_int64(text, &n) < 0 || n == INT64_MIN)
                return http_fail(
                        q,
                        400,
                        "\"offset\" must be an offset, \"beginning\", \"end\", or -N for the last N messages.");
        else if (n < 0) {
                *ret_from = DRMQ_FROM_LAST;
                n = -n;
        }
        *ret_value = n;
        return 0;
}

static int start_reading(struct http_request *q, enum format format) {
        struct reader *d = new0(struct reader, 1);
        enum drmq_from from = DRMQ_FROM_BEGINNING;
        int64_t value = 0;

        if (!d)
                return http_fail_errno(q, -ENOMEM, NULL);
        *d = (struct reader){ .request = q,
                              .format = format,
                              .limit = format == FORMAT_RAW ? 1 : LIMIT_DEFAULT };
        writer_init_memory(&d->body);
        q->userdata = d;
        q->on_free = reader_free;

        if (http_check_quota(q, DRMQ_QUOTA_CONSUME) < 0 ||
            http_query_allow(q, format == FORMAT_EVENTS ? "offset" : "offset limit wait") < 0 ||
            http_query_uint(q, "limit", 1, format == FORMAT_RAW ? 1 : LIMIT_MAX, &d->limit) < 0 ||
            http_query_duration(q, "wait", WAIT_MAX_USEC, &d->wait_usec) < 0 ||
            parse_start(d, &from, &value) < 0 || subscribe(d, from, value) < 0)
                return -EINVAL;
        if (format == FORMAT_JSON)
                writer_put_string(&d->body, "{\"messages\":[");
        /* libdrmq has the same timeout and a better message, so it gets a moment longer. */
        return watch(d, q->gateway->config.timeout_usec + 100 * USEC_PER_MSEC);
}

static int consume(struct http_request *q) {
        const char *accept = http_header(q, "Accept") ?: "";

        if (strstr(accept, "text/event-stream"))
                return start_reading(q, FORMAT_EVENTS);
        return start_reading(q,
                             strstr(accept, "application/octet-stream") ? FORMAT_RAW : FORMAT_JSON);
}

static int stream(struct http_request *q) {
        return start_reading(q, FORMAT_EVENTS);
}

static const struct route routes[] = {
        { "GET", "/topics/{topic}/partitions/{partition}/consume", .handle = consume },
        { "GET", "/topics/{topic}/partitions/{partition}/stream", .handle = stream },
        {},
};

const struct area consume_area = { .routes = routes };

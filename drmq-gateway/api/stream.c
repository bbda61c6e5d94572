/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Server-Sent Events. libmicrohttpd asks for bytes when the socket has room, and only then are
 * messages taken from the consumer, which in turn fetches only as they are taken. A slow client
 * therefore holds a fixed amount of memory. An event's id is the offset of its message, or
 * for a whole topic the cursor after it.
 */

#include "drmq-gateway/api/stream.h"

#include "base/alloc.h"

#include "drmq-gateway/api/message.h"
#include "drmq-gateway/server/server.h"

#define BLOCK_BYTES (16u << 10)
#define HEARTBEAT_USEC (15 * USEC_PER_SEC)

struct stream {
        struct http_request *request;
        drmq_consumer *consumer; /* NULL: the stream ends after the buffered bytes */
        drmq_consumer *probe;
        struct cursor cursor; /* empty for one partition */
        struct writer buffer;
        size_t n_sent, n_charged; /* of the buffer */
};

static void stream_free(struct http_request *q) {
        struct stream *s = q->userdata;

        drmq_consumer_free(s->consumer);
        drmq_consumer_free(s->probe);
        writer_done(&s->buffer);
        cursor_done(&s->cursor);
        mem_free(s);
}

static void on_ready(void *userdata) {
        struct stream *s = userdata;

        s->probe = drmq_consumer_free(s->probe);
        server_resume(s->request);
}

static void on_wakeup(struct http_request *q, enum http_wakeup why) {
        struct stream *s = q->userdata;

        if (why != HTTP_TIMED_OUT || q->gateway->is_stopping ||
            http_watch(q, HEARTBEAT_USEC, on_wakeup) < 0)
                s->consumer = drmq_consumer_free(s->consumer);
        else if (q->is_suspended)
                writer_put_string(&s->buffer, ": keep-alive\n\n");
        server_resume(q);
}

static void end_with_problem(struct stream *s, json_t *problem) {
        writer_put_string(&s->buffer, "event: problem\ndata: ");
        writer_put_tree(&s->buffer, problem);
        writer_put_string(&s->buffer, "\n\n");
        s->consumer = drmq_consumer_free(s->consumer);
}

const char *stream_error_text(struct http_request *q, int error) {
        return error == -ENOMEM  ? HTTP_BUFFERS_FULL
               : error == -EXDEV ? CURSOR_TOO_MANY
                                 : drmq_client_error(http_client(q));
}

static void put_id(struct stream *s, int64_t offset) {
        writer_put_string(&s->buffer, "id: ");
        if (s->cursor.n > 0)
                cursor_put(&s->buffer, &s->cursor);
        else
                writer_put_int(&s->buffer, offset);
}

static int advance_cursor(struct stream *s, const drmq_message *m) {
        const uint32_t partition = drmq_message_partition(m);
        int r = 0;

        if (s->cursor.n > 0 && partition >= s->cursor.n) /* the topic has grown */
                r = cursor_load(&s->cursor, s->consumer, s->request->topic, s->cursor.n);
        if (partition < s->cursor.n)
                s->cursor.offsets[partition] = drmq_message_offset(m) + 1;
        return r;
}

static void refill(struct stream *s) {
        struct http_request *q = s->request;
        struct writer *w = &s->buffer;
        int r = 0;

        server_uncharge(q, s->n_charged);
        w->n = s->n_sent = s->n_charged = 0;
        if (w->n_max > 4 * (size_t) BLOCK_BYTES)
                writer_done(w);

        while (s->consumer && !s->probe && w->n < BLOCK_BYTES &&
               (r = drmq_consumer_poll(s->consumer, 1, 0)) > 0) {
                const drmq_message *m = drmq_consumer_message(s->consumer, 0);

                r = advance_cursor(s, m);
                if (r < 0)
                        break;
                put_id(s, (int64_t) drmq_message_offset(m));
                writer_put_string(w, "\ndata: ");
                message_put(w, m);
                writer_put_string(w, "\n\n");
                q->gateway->n_consumed++;
        }
        if (!server_charge(q, w->n)) {
                writer_done(w);
                end_with_problem(s, http_problem(503, HTTP_BUFFERS_FULL));
                return;
        }
        s->n_charged = w->n;
        if (r < 0)
                end_with_problem(s, http_problem_of_errno(q, r, stream_error_text(q, r)));
}

static ssize_t on_read(void *userdata, _unused_ uint64_t position, char *dest, size_t n) {
        struct stream *s = userdata;
        struct http_request *q = s->request;

        if (s->n_sent == s->buffer.n)
                refill(s);
        if (s->buffer.error < 0)
                return MHD_CONTENT_READER_END_WITH_ERROR;
        if (s->buffer.n == 0) {
                if (!s->consumer)
                        return MHD_CONTENT_READER_END_OF_STREAM;
                server_suspend(q);
                return 0;
        }

        n = MIN(n, s->buffer.n - s->n_sent);
        memcpy(dest, s->buffer.data + s->n_sent, n);
        s->n_sent += n;
        server_extend(q, READ_PATIENCE * q->gateway->config.client_timeout_usec);
        return (ssize_t) n;
}

void stream_start(struct http_request *q,
                  drmq_consumer *k,
                  drmq_consumer *probe,
                  uint64_t offset,
                  struct cursor cursor) {
        struct stream *s = new0(struct stream, 1);
        struct MHD_Response *response;

        if (!s) {
                drmq_consumer_free(k);
                drmq_consumer_free(probe);
                cursor_done(&cursor);
                (void) http_fail_errno(q, -ENOMEM, NULL);
                return;
        }
        s->request = q;
        s->consumer = k;
        s->probe = probe;
        s->cursor = cursor;
        q->userdata = s;
        q->on_free = stream_free;
        (void) drmq_consumer_set_ready_callback(k, on_ready, s);

        /* With this id, a client that reconnects before its first message misses nothing. */
        writer_init_memory(&s->buffer);
        writer_put_string(&s->buffer, "retry: 1000\n");
        put_id(s, (int64_t) offset - 1);
        writer_put_string(&s->buffer, "\n\n");

        response =
                MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, BLOCK_BYTES, on_read, s, NULL);
        if (response)
                (void) MHD_add_response_header(response, "Content-Type", HTTP_EVENTS);
        response_mark_events(response);
        (void) http_reply_response(q, 200, response);
        if (http_watch(q, HEARTBEAT_USEC, on_wakeup) < 0)
                s->consumer = drmq_consumer_free(s->consumer);
}

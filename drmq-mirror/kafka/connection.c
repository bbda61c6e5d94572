/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-mirror/kafka/connection.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "drmq-mirror/kafka/keystore.h"

#define CLIENT_ID "drmq-mirror"
#define SILENCE_USEC (15 * USEC_PER_SEC)
#define THROTTLE_USEC_MAX (5 * USEC_PER_MINUTE)
/* Kafka accepts no larger request by default, and therefore no larger batch. */
#define RESPONSE_BYTES_MAX ((size_t) 112 << 20)
#define DECODED_BYTES_MAX ((size_t) 64 << 20)
#define TOO_OLD "it is too old; drmq-mirror needs Kafka 2.1 or later"

static struct io *io_of(const struct connection *c) {
        return io_loop_io(c->dialer->loop);
}

void connection_release(struct connection *c) {
        arena_done(&c->arena);
        c->in = mem_free(c->in);
        c->response = NULL;
        c->n_read = 0;
}

static void disconnect(struct connection *c) {
        c->stream = io_stream_close(c->stream);
        c->scram = mem_free(c->scram);
        c->is_ready = false;
        byte_writer_done(&c->out);
        connection_release(c);
}

void connection_close(struct connection *c) {
        disconnect(c);
        byte_writer_done(c->pending);
        byte_writer_done(c->pending + 1);
        io_timer_cancel(io_of(c), &c->timer);
        c->is_busy = false;
}

static void finish(struct connection *c, int result) {
        io_timer_cancel(io_of(c), &c->timer);
        if (c->stream)
                io_stream_want(c->stream,
                               IO_STREAM_READABLE); /* to notice if the broker closes it */
        c->is_busy = false;
        c->result = result;
        if (c->on_done)
                c->on_done(c);
}

static void _printf_(3, 4) fail(struct connection *c, int result, const char *format, ...) {
        const int n = snprintf(c->text,
                               sizeof(c->text),
                               "Kafka broker %.100s:%u: ",
                               c->address->host,
                               c->address->port);
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(c->text + n, sizeof(c->text) - (size_t) n, format, ap);
        va_end(ap);
        log_debug("%s", c->text);
        connection_close(c);
        finish(c, result);
}

static void fail_stream(struct connection *c, int r) {
        const struct kafka_properties *p = &c->dialer->properties;
        const bool is_first =
                c->sent == WIRE_API_VERSIONS || (c->sent == WIRE_METADATA && !p->mechanism);

        /* A broker that is shutting down also closes connections, so only a rejection is final. */
        if (c->stream->error_text)
                fail(c, r == IO_TLS_FAILED ? -EACCES : -ENOTCONN, "%s", c->stream->error_text);
        else if (r == 0 || r == -ECONNRESET)
                fail(c,
                     -ENOTCONN,
                     "it closed the connection%s",
                     is_first ? " (does it need security.protocol or a login in the file of -F?)"
                              : "");
        else
                fail(c,
                     -ENOTCONN,
                     "%s",
                     r == -ENXIO ? "the host name is unknown" : strerrordesc_np(-r));
}

/* If the timer were not set, the call would never end. */
static void set_timer(struct connection *c, usec_t deadline_usec) {
        if (io_timer_set(io_of(c), &c->timer, deadline_usec) < 0) {
                (void) log_oom();
                abort();
        }
}

static bool is_older(const struct connection *c, enum wire_request request) {
        return c->older >> request & 1;
}

static struct kafka_header header_of(enum wire_request request, bool is_old, size_t correlation) {
        const struct kafka_wire *wire = wire_requests + request;

        return (struct kafka_header){ .key = wire->key,
                                      .version = (int16_t) (is_old ? wire->min_version
                                                                   : wire->max_version),
                                      .correlation = (int32_t) correlation,
                                      .client_id = CLIENT_ID };
}

/* Appends a request to @w, or sets w->failed. */
static void encode(enum wire_request request,
                   bool is_old,
                   size_t correlation,
                   const struct wire_message *body,
                   struct byte_writer *w) {
        const struct kafka_header header = header_of(request, is_old, correlation);
        _cleanup_(kafka_message_done) struct kafka_message m = {};

        if (!body || kafka_encode_request(wire_requests + request, &header, body, &m) < 0)
                w->failed = true;
        else /* a request without batches has only one slice */
                byte_writer_bytes(w, m.slices->data, m.slices->size);
}

static void start_writing(struct connection *c, enum wire_request request) {
        connection_release(c);
        c->sent = request;
        c->n_written = 0;
        set_timer(c, io_now(io_of(c)) + SILENCE_USEC);
        io_stream_want(c->stream, IO_STREAM_READABLE | IO_STREAM_WRITABLE);
}

/* The requests before the call have the correlation id 0. */
static void
send_preamble(struct connection *c, enum wire_request request, const struct wire_message *body) {
        encode(request, is_older(c, request), 0, body, &c->out);
        if (c->out.failed)
                fail(c, -ENOMEM, "out of memory");
        else
                start_writing(c, request);
}

static void ask_versions(struct connection *c, bool is_old) {
        c->older = (uint32_t) is_old << WIRE_API_VERSIONS;
        send_preamble(c,
                      WIRE_API_VERSIONS,
                      &(struct wire_message){ .name = CLIENT_ID, .text = DRMQ_VERSION });
}

static void send_call(struct connection *c) {
        const bool is_old = is_older(c, c->request);

        c->is_ready = true;
        if (!(c->supported >> c->request & 1)) {
                fail(c,
                     -EPROTONOSUPPORT,
                     "it does not support version %d of %s",
                     wire_requests[c->request].max_version,
                     wire_requests[c->request].name);
                return;
        }
        c->out = c->pending[is_old];
        c->pending[is_old] = (struct byte_writer){};
        byte_writer_done(c->pending + !is_old);
        start_writing(c, c->request);
}

/* ---- Versions and login ---- */

static void on_versions(struct connection *c, const struct wire_message *m) {
        const uint32_t required = (1u << WIRE_FIRST_OPTIONAL) - 1;
        const char *mechanism = c->dialer->properties.mechanism;

        c->supported = 0;
        for (const struct wire_api *a = m->apis; a < m->apis + m->n_apis; a++)
                for (enum wire_request i = 0; i < _WIRE_REQUEST_MAX; i++) {
                        const bool is_old = a->max_version < wire_requests[i].max_version;
                        const struct kafka_header h = header_of(i, is_old, /* correlation= */ 0);

                        if (a->key == h.key && a->min_version <= h.version &&
                            a->max_version >= h.version) {
                                c->supported |= 1u << i;
                                c->older |= (uint32_t) is_old << i;
                        }
                }
        for (size_t i = 0; i < m->n_features; i++)
                c->dialer->is_drmq |= streq(m->features[i].name, "drmq.feature.level");

        if ((c->supported >> WIRE_FETCH_BY_NAME & 1) && !(c->supported >> WIRE_LIST_GROUPS & 1))
                fail(c, -EPROTONOSUPPORT, "it is a controller; use the address of a broker");
        else if ((c->supported & required) != required && !c->dialer->is_drmq)
                fail(c, -EPROTONOSUPPORT, TOO_OLD);
        else if (mechanism)
                send_preamble(c, WIRE_SASL_HANDSHAKE, &(struct wire_message){ .name = mechanism });
        else
                send_call(c);
}

static void send_token(struct connection *c, const char *token, size_t n) {
        c->n_tokens++;
        send_preamble(c,
                      WIRE_SASL_AUTHENTICATE,
                      &(struct wire_message){ .token = { (const uint8_t *) token, n } });
}

static void on_handshake(struct connection *c, const struct wire_message *m) {
        const struct kafka_properties *p = &c->dialer->properties;
        char text[SCRAM_NAME_MAX + PASSWORD_BYTES_MAX + 3] = "";
        uint8_t random[SCRAM_NONCE_BYTES];
        size_t n = 0;

        c->n_tokens = 0;
        if (m->error != KAFKA_NONE) {
                for (size_t i = 0; i < m->n_mechanisms && n < 200; i++)
                        n += (size_t) snprintf(
                                text + n, sizeof(text) - n, " %.40s", m->mechanisms[i]);
                fail(c,
                     -EACCES,
                     "it does not accept sasl.mechanism=%s; %s%s",
                     p->mechanism,
                     n > 0 ? "it offers:" : "this listener has no logins",
                     text);
        } else if (streq(p->mechanism, "PLAIN")) {
                n = (size_t) snprintf(text,
                                      sizeof(text),
                                      "%c%s%c%s",
                                      0,
                                      p->values[PROPERTY_USER],
                                      0,
                                      p->values[PROPERTY_PASSWORD]);
                send_token(c, text, n);
        } else {
                io_random(io_of(c), random, sizeof(random));
                c->scram = new0(struct scram, 1);
                if (!c->scram ||
                    scram_client_start(c->scram,
                                       streq(p->mechanism, "SCRAM-SHA-256") ? SCRAM_SHA_256
                                                                            : SCRAM_SHA_512,
                                       p->values[PROPERTY_USER],
                                       random) < 0)
                        fail(c, -ENOMEM, "out of memory");
                else
                        send_token(c, c->scram->out, strlen(c->scram->out));
        }
}

static void on_token(struct connection *c, const struct wire_message *m) {
        char *const *values = c->dialer->properties.values;

        if (m->error != KAFKA_NONE)
                fail(c,
                     -EACCES,
                     "it rejected the login of user %s: %s",
                     values[PROPERTY_USER],
                     m->text);
        else if (c->scram && c->n_tokens == 1) {
                if (scram_client_prove(c->scram,
                                       values[PROPERTY_PASSWORD],
                                       SCRAM_ITERATIONS_MIN,
                                       m->token.data,
                                       m->token.size) < 0)
                        fail(c, -EACCES, "its SCRAM challenge is invalid");
                else
                        send_token(c, c->scram->out, strlen(c->scram->out));
        } else if (c->scram && scram_client_finish(c->scram, m->token.data, m->token.size) < 0)
                fail(c, -EACCES, "it could not prove that it knows the user's password");
        else {
                c->scram = mem_free(c->scram);
                if (m->lifetime_ms > 0 && m->lifetime_ms < INT64_MAX / 1000)
                        c->renew_usec = usec_add(io_now(io_of(c)),
                                                 (usec_t) m->lifetime_ms * (USEC_PER_MSEC * 3 / 4));
                send_call(c);
        }
}

/* ---- The stream ---- */

/* Returns whether the call has more responses to read. */
static bool on_response(struct connection *c) {
        const struct kafka_wire *wire = wire_requests + c->sent;
        struct kafka_header header = header_of(c->sent, is_older(c, c->sent), /* correlation= */ 0);
        const bool has_more = c->is_ready && c->n_responses + 1 < c->n_requests;
        const struct wire_message *m;
        void *body;
        int r;

        if (!has_more)
                byte_writer_done(&c->out);
        /* A broker that lacks this version of ApiVersions responds in version 0. */
        if (c->sent == WIRE_API_VERSIONS && c->n_read >= 10 &&
            be16_load(c->in + 8) == KAFKA_UNSUPPORTED_VERSION) {
                if (is_older(c, WIRE_API_VERSIONS))
                        fail(c, -EPROTONOSUPPORT, TOO_OLD);
                else
                        ask_versions(c, /* is_old= */ true);
                return false;
        }
        c->arena = (struct arena){ .limit_bytes = DECODED_BYTES_MAX };
        r = kafka_decode_response(
                wire, (struct kafka_bytes){ c->in, c->n_read }, &c->arena, &header, &body);
        if (r >= 0 && header.correlation != (c->is_ready ? (int32_t) ++c->n_responses : 0))
                r = -EBADMSG;
        if (r < 0) {
                fail(c,
                     r,
                     "its %s response is %s",
                     wire->name,
                     r == -EBADMSG ? "invalid" : "too large");
                return false;
        }

        m = c->response = body;
        if (m->throttle_ms > 0)
                c->throttled_until_usec =
                        io_now(io_of(c)) +
                        MIN((usec_t) m->throttle_ms * USEC_PER_MSEC, THROTTLE_USEC_MAX);
        if (c->is_ready && c->on_each)
                c->on_each(m, c->n_responses - 1, c->userdata);
        if (has_more)
                connection_release(c);
        else if (c->is_ready)
                finish(c, 0);
        else if (c->sent == WIRE_API_VERSIONS)
                on_versions(c, m);
        else if (c->sent == WIRE_SASL_HANDSHAKE)
                on_handshake(c, m);
        else
                on_token(c, m);
        return has_more;
}

static bool begin_response(struct connection *c) {
        const size_t size = kafka_message_length(c->prefix);

        if (c->prefix[0] == 0x15 && c->prefix[1] == 3) /* a TLS alert */
                fail(c,
                     -EACCES,
                     "it expects TLS; set security.protocol to SSL or SASL_SSL in the file of -F");
        else if (size > RESPONSE_BYTES_MAX || size < 8)
                fail(c,
                     -EBADMSG,
                     "it does not speak the Kafka protocol, or its response has more than %zu MiB",
                     RESPONSE_BYTES_MAX >> 20);
        else if (!(c->in = mem_alloc(size)))
                fail(c, -ENOMEM, "out of memory");
        else {
                memcpy(c->in, c->prefix, sizeof(c->prefix));
                return true;
        }
        return false;
}

static void read_response(struct connection *c) {
        for (;;) {
                const size_t size = c->in ? kafka_message_length(c->prefix) : sizeof(c->prefix);
                const ssize_t k = io_stream_read(
                        c->stream, (c->in ?: c->prefix) + c->n_read, size - c->n_read);

                if (k <= 0) {
                        if (k != -EAGAIN)
                                fail_stream(c, (int) k);
                        return;
                }
                set_timer(c, io_now(io_of(c)) + SILENCE_USEC);
                c->n_read += (size_t) k;
                if (c->n_read < size)
                        continue;
                if (c->in ? !on_response(c) : !begin_response(c))
                        return;
        }
}

static void write_request(struct connection *c) {
        const struct byte_writer *s = &c->out;
        const struct iovec iov = { s->data + c->n_written, s->size - c->n_written };
        const ssize_t k = io_stream_writev(c->stream, &iov, 1);

        /* After a failure, the read explains it. */
        c->n_written += k > 0 ? (size_t) k : 0;
        if (c->n_written == s->size || (k < 0 && k != -EAGAIN))
                io_stream_want(c->stream, IO_STREAM_READABLE);
}

static void on_stream(_unused_ struct io_stream *stream, unsigned events, void *userdata) {
        struct connection *c = userdata;
        uint8_t byte;

        if (!c->is_busy || c->is_waiting) {
                if (io_stream_read(c->stream, &byte, 1) != -EAGAIN) {
                        c->stream = io_stream_close(c->stream);
                        c->is_ready = false;
                }
                return;
        }
        if (events & IO_STREAM_WRITABLE)
                write_request(c);
        if (events & IO_STREAM_READABLE)
                read_response(c);
}

/* New connections use renewed certificates. */
static void refresh_tls(struct kafka_dialer *d) {
        char text[TLS_TEXT_MAX];
        struct tls_context *next;

        if (!d->tls || d->tls_stamp == keystore_stamp(&d->properties))
                return;
        d->tls_stamp = keystore_stamp(&d->properties);
        if (keystore_load(&d->properties, &next, text) < 0) {
                log_warning("Keeping the previous certificates for Kafka: %s", text);
                return;
        }
        io_loop_set_client_tls(d->loop, next);
        tls_context_free(d->tls);
        d->tls = next;
}

static void on_timer(_unused_ struct io_timer *timer, void *userdata) {
        struct connection *c = userdata;
        int r;

        if (!c->is_waiting) {
                fail(c,
                     -ENOTCONN,
                     "it has not responded for %u seconds",
                     (unsigned) (SILENCE_USEC / USEC_PER_SEC));
                return;
        }
        c->is_waiting = false;
        if (c->pending[0].failed || c->pending[1].failed) {
                fail(c, -ENOMEM, "out of memory");
                return;
        }
        if (c->is_ready && io_now(io_of(c)) < c->renew_usec) {
                send_call(c);
                return;
        }

        disconnect(c);
        refresh_tls(c->dialer);
        c->renew_usec = USEC_INFINITY;
        r = io_connect(io_of(c), c->address, on_stream, c, &c->stream);
        if (r < 0)
                fail(c, -ENOTCONN, "%s", strerrordesc_np(-r));
        else
                ask_versions(c, /* is_old= */ false);
}

void connection_init(struct connection *c,
                     struct kafka_dialer *dialer,
                     const struct address *address) {
        *c = (struct connection){ .dialer = dialer,
                                  .address = address,
                                  .timer = { .on_timer = on_timer, .userdata = c } };
}

/* The broker's versions may not be known yet, so both are encoded. on_timer() reports a failure. */
static void add_request(struct connection *c, const struct wire_message *body) {
        c->n_requests++;
        for (size_t i = 0; i < ELEMENTSOF(c->pending); i++)
                encode(c->request, /* is_old= */ i > 0, c->n_requests, body, c->pending + i);
}

static void begin_call(struct connection *c, enum wire_request request, usec_t delay_usec) {
        assert(!c->is_busy);

        c->request = request;
        c->on_each = NULL;
        c->n_requests = c->n_responses = 0;
        c->is_busy = c->is_waiting = true;
        set_timer(c, MAX(io_now(io_of(c)) + delay_usec, c->throttled_until_usec));
}

void connection_call(struct connection *c,
                     enum wire_request request,
                     const struct wire_message *body,
                     usec_t delay_usec) {
        begin_call(c, request, delay_usec);
        add_request(c, body);
        connection_release(c);
}

void connection_call_each(struct connection *c,
                          enum wire_request request,
                          const char *const *groups,
                          size_t n,
                          connection_each_t on_each,
                          void *userdata) {
        begin_call(c, request, /* delay_usec= */ 0);
        c->on_each = on_each;
        c->userdata = userdata;
        for (size_t i = 0; i < n; i++)
                add_request(
                        c,
                        &(struct wire_message){ .name = groups[i],
                                                .groups = &(struct wire_group){ .name = groups[i] },
                                                .n_groups = 1 });
}

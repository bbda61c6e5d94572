/* SPDX-License-Identifier: Apache-2.0 */

#include "tests/bench/peers/wire.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/parse.h"

/* The largest frame. Only the pages that are used take memory. */
#define INPUT_BYTES ((size_t) 32 << 20)
#define READ_BYTES ((size_t) 1 << 20)

void wire_fail(const struct wire *w, const char *format, ...) {
        char text[512];
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);
        log_error("%s: %s", w->protocol->name, text);
        exit(EXIT_FAILURE);
}

size_t line_size(const uint8_t *p, size_t n) {
        const uint8_t *end = memchr(p, '\n', n);

        return end ? (size_t) (end - p) + 1 : 0;
}

bool has_prefix(const uint8_t *p, size_t n, const char *prefix) {
        return n >= strlen(prefix) && memcmp(p, prefix, strlen(prefix)) == 0;
}

void wire_text(struct wire *w, const char *text) {
        byte_writer_bytes(&w->out, text, strlen(text));
}

void wire_printf(struct wire *w, const char *format, ...) {
        char text[2048];
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);
        wire_text(w, text);
}

void wire_connect(struct wire *w, uint16_t port) {
        const struct sockaddr_in address = {
                .sin_family = AF_INET,
                .sin_port = htons(port),
                .sin_addr.s_addr = htonl(INADDR_LOOPBACK),
        };
        const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

        if (fd < 0 || connect(fd, (const struct sockaddr *) &address, sizeof(address)) < 0)
                wire_fail(w, "cannot connect to port %u: %m", port);
        (void) setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
        if (w->connection->fd >= 0)
                (void) close(w->connection->fd);
        w->connection->fd = fd;
        w->in_begin = w->in_end = 0;
}

static short wait_for(const struct wire *w, short events) {
        struct pollfd fd = { .fd = w->connection->fd, .events = events };

        if (poll(&fd, 1, (int) MIN(w->plan->timeout_usec / USEC_PER_MSEC, (usec_t) INT32_MAX)) == 0)
                wire_fail(w, "no response in time");
        return fd.revents;
}

static void read_some(struct wire *w) {
        ssize_t n;

        memmove(w->in, w->in + w->in_begin, w->in_end - w->in_begin);
        w->in_end -= w->in_begin;
        w->in_begin = 0;
        if (w->in_end == INPUT_BYTES)
                wire_fail(w, "the input buffer is full");

        n = recv(w->connection->fd,
                 w->in + w->in_end,
                 MIN(INPUT_BYTES - w->in_end, READ_BYTES),
                 MSG_DONTWAIT);
        if (n == 0)
                wire_fail(w, "the broker closed the connection");
        if (n < 0 && errno != EAGAIN)
                wire_fail(w, "cannot receive: %m");
        if (n > 0)
                w->in_end += (size_t) n;
}

/* Also reads while the socket is full, because the broker may be waiting to send. */
static void write_all(struct wire *w) {
        if (w->out.failed)
                wire_fail(w, "out of memory");
        for (size_t done = 0; done < w->out.size;) {
                const ssize_t n = send(w->connection->fd,
                                       w->out.data + done,
                                       w->out.size - done,
                                       MSG_DONTWAIT | MSG_NOSIGNAL);

                if (n >= 0)
                        done += (size_t) n;
                else if (errno != EAGAIN)
                        wire_fail(w, "cannot send: %m");
                else if (wait_for(w, POLLIN | POLLOUT) & POLLIN)
                        read_some(w);
        }
        w->out.size = 0;
}

static size_t next_size(const struct wire *w) {
        return w->protocol->frame_size(w->in + w->in_begin, w->in_end - w->in_begin);
}

const uint8_t *wire_call(struct wire *w, size_t *ret_n) {
        write_all(w);
        while ((*ret_n = next_size(w)) == 0) {
                (void) wait_for(w, POLLIN);
                read_some(w);
        }
        w->in_begin += *ret_n;
        return w->in + w->in_begin - *ret_n;
}

void wire_confirmed(struct wire *w, size_t n) {
        if (n > w->n_sent - w->n_confirmed)
                wire_fail(w, "more messages were confirmed than sent");
        w->n_confirmed += n;
}

static int wire_open(struct connection *c) {
        const struct plan *p = c->load->plan;
        struct wire *w = new0(struct wire, 1);
        struct address *addresses;
        size_t n;

        if (!w)
                return log_oom();
        c->state = w;
        *w = (struct wire){
                .connection = c,
                .plan = p,
                .protocol = c->load->userdata,
                .in = new (uint8_t, INPUT_BYTES),
                .tags = new (uint64_t, p->in_flight + 1),
        };
        if (!w->in || !w->tags)
                return log_oom();
        if (!p->brokers || parse_address_list(p->brokers, 0, &addresses, &n) < 0 ||
            !addresses[0].host || !streq(addresses[0].host, "127.0.0.1"))
                wire_fail(w, "-b must list ports of 127.0.0.1");
        wire_connect(w, addresses[0].port);
        address_array_free(addresses, n);
        w->protocol->begin(w);
        write_all(w);
        return 0;
}

static int wire_send(struct connection *c, const void *value, uint64_t tag) {
        struct wire *w = c->state;

        w->tags[w->n_sent++ % w->plan->in_flight] = tag;
        w->protocol->publish(w, value);
        return 0;
}

static int wire_push(struct connection *c, bool is_full) {
        (void) is_full;
        write_all(c->state);
        return 0;
}

static int wire_dispatch(struct connection *c) {
        struct wire *w = c->state;
        uint64_t n_reported = w->n_confirmed;

        read_some(w);
        for (size_t n; (n = next_size(w)) > 0; w->in_begin += n)
                w->protocol->handle(w, w->in + w->in_begin, n);
        while (n_reported < w->n_confirmed) {
                const uint64_t at = n_reported % w->plan->in_flight;
                const uint64_t n = MIN(w->n_confirmed - n_reported, w->plan->in_flight - at);

                load_acknowledged(c, w->tags + at, n);
                n_reported += n;
        }
        write_all(w);
        return 0;
}

static usec_t wire_wait_usec(struct connection *c) {
        return next_size(c->state) > 0 ? 0 : USEC_INFINITY;
}

static void wire_close(struct connection *c) {
        struct wire *w = c->state;

        if (!w)
                return;
        (void) close(c->fd);
        byte_writer_done(&w->out);
        mem_free(w->in);
        mem_free(w->tags);
        mem_free(w);
}

const struct driver wire_driver = {
        .open = wire_open,
        .send = wire_send,
        .push = wire_push,
        .dispatch = wire_dispatch,
        .wait_usec = wire_wait_usec,
        .close = wire_close,
};

/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The load of wrk over the native protocol: many connections in one thread, each with one synced
 * 50-byte message in flight. Prints the messages acknowledged per second.
 *
 *     bench-clients BROKERS CONNECTIONS SECONDS
 */

#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>

#include "base/fs.h"
#include "base/parse.h"
#include "drmq.h"

#define CONNECTIONS_MAX 4096u

static struct connection {
        drmq_client *client;
        drmq_producer *producer;
        bool is_waiting;
} connections[CONNECTIONS_MAX];
static uint64_t n_acknowledged;

static void check(int r, const char *text) {
        if (r >= 0)
                return;
        (void) fprintf(stderr, "bench-clients: %s: %s\n", text, strerror(-r));
        exit(EXIT_FAILURE);
}

static void on_delivery(void *userdata, const struct drmq_delivery *d) {
        struct connection *c = userdata;

        check(d->error, d->text);
        c->is_waiting = false;
        n_acknowledged++;
}

static void send_next(struct connection *c) {
        static const char value[50];
        const struct drmq_outgoing m = { .topic = "native",
                                         .value = value,
                                         .value_size = sizeof(value) };

        while (!c->is_waiting) {
                c->is_waiting = true;
                check(drmq_producer_send(c->producer, &m), drmq_client_error(c->client));
                /* The request is written by the client's own loop. */
                if (drmq_client_wait_usec(c->client) == 0)
                        check(drmq_client_dispatch(c->client), "dispatch");
        }
}

static void open_connection(struct connection *c, const char *brokers, int epoll) {
        struct epoll_event event = { .events = EPOLLIN, .data.ptr = c };

        check(drmq_client_new(brokers, &c->client), brokers);
        check(drmq_producer_new(c->client, &c->producer), "producer");
        check(drmq_producer_set_linger(c->producer, 0), "linger");
        check(drmq_producer_set_delivery_callback(c->producer, on_delivery, c), "callback");
        check(epoll_ctl(epoll, EPOLL_CTL_ADD, drmq_client_fd(c->client), &event) < 0 ? -errno : 0,
              "epoll");
        send_next(c);
}

int main(int argc, char **argv) {
        const int epoll = epoll_create1(0);
        struct epoll_event events[256];
        uint64_t n = 0, seconds = 1;
        usec_t end;

        check(argc == 4 ? parse_uint64_range(argv[2], 1, CONNECTIONS_MAX, &n) : -EINVAL,
              "usage: bench-clients BROKERS CONNECTIONS SECONDS");
        check(parse_uint64_range(argv[3], 1, 3600, &seconds), "SECONDS");
        fs_raise_nofile();
        for (size_t i = 0; i < n; i++)
                open_connection(&connections[i], argv[1], epoll);

        n_acknowledged = 0;
        for (end = now_monotonic_usec() + seconds * USEC_PER_SEC; now_monotonic_usec() < end;) {
                const int n_events = epoll_wait(epoll, events, ELEMENTSOF(events), 100);

                for (int i = 0; i < n_events; i++) {
                        struct connection *c = events[i].data.ptr;

                        check(drmq_client_dispatch(c->client), "dispatch");
                        send_next(c);
                }
        }
        printf("%.0f\n", (double) n_acknowledged / (double) seconds);
        return 0;
}

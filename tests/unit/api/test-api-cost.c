/* SPDX-License-Identifier: Apache-2.0 */

/* The system calls and wake-ups that one request costs in libdrmq. */

#include <dlfcn.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <sys/epoll.h>

#include "base/time.h"
#include "drmq.h"
#include "tests/lib/server-fixture.h"
#include "tests/lib/test.h"

#define N_REQUESTS 20u
#define WAIT_MS 30000

static unsigned n_waits, n_controls;

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
int epoll_wait(int epoll_fd, struct epoll_event *events, int n, int timeout_ms) {
        int (*next)(int, struct epoll_event *, int, int) = dlsym(RTLD_NEXT, "epoll_wait");

        n_waits++;
        return next(epoll_fd, events, n, timeout_ms);
}

int epoll_ctl(int epoll_fd, int operation, int fd, struct epoll_event *event) {
        int (*next)(int, int, int, struct epoll_event *) = dlsym(RTLD_NEXT, "epoll_ctl");

        n_controls++;
        return next(epoll_fd, operation, fd, event);
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */

struct sender {
        struct server server;
        drmq_client *client;
        drmq_producer *producer;
};

static const struct drmq_outgoing message = {
        .topic = "t",
        .partition = DRMQ_PARTITION_ANY,
        .value = "x",
        .value_size = 1,
};

static void begin(struct sender *s, usec_t linger_usec) {
        server_start(&s->server);
        ASSERT_OK(drmq_client_new(s->server.brokers, &s->client));
        ASSERT_OK(drmq_producer_new(s->client, &s->producer));
        ASSERT_OK(drmq_producer_set_linger(s->producer, linger_usec));
        ASSERT_OK(drmq_producer_send_sync(s->producer, &message, NULL));
}

static void end(struct sender *s) {
        drmq_producer_free(s->producer);
        drmq_client_free(s->client);
        server_end(&s->server, SIGKILL);
}

static uint64_t n_acknowledged(const struct sender *s) {
        struct drmq_producer_sums sums;

        drmq_producer_sums(s->producer, &sums);
        return sums.n_acknowledged;
}

/* Waits for the descriptor alone, without drmq_client_wait_usec(). */
static void await_acknowledged(struct sender *s, uint64_t n) {
        struct pollfd p = { .fd = drmq_client_fd(s->client), .events = POLLIN };

        while (n_acknowledged(s) < n) {
                ASSERT_EQ(poll(&p, 1, WAIT_MS), 1);
                ASSERT_OK(drmq_client_dispatch(s->client));
        }
}

TEST(a_response_costs_one_epoll_wait) {
        unsigned n_fewest = UINT_MAX;
        struct sender s = {};

        begin(&s, USEC_PER_HOUR);
        n_controls = 0;
        /* A timer that expires adds calls, so the cheapest request counts. */
        for (unsigned i = 0; i < N_REQUESTS; i++) {
                ASSERT_OK(drmq_producer_send(s.producer, &message));
                ASSERT_ERROR(drmq_producer_flush_timeout(s.producer, 0), EINPROGRESS);
                n_waits = 0;
                await_acknowledged(&s, i + 2);
                n_fewest = MIN(n_fewest, n_waits);
        }
        ASSERT_EQ(n_fewest, 1);
        ASSERT_EQ(n_controls, 0);
        end(&s);
}

TEST(the_descriptor_becomes_readable_when_a_batch_has_lingered) {
        struct sender s = {};

        begin(&s, 5 * USEC_PER_MSEC);
        ASSERT_OK(drmq_client_fd(s.client));
        ASSERT_OK(drmq_producer_send(s.producer, &message));
        ASSERT_OK(drmq_client_dispatch(s.client));
        await_acknowledged(&s, 2);
        end(&s);
}

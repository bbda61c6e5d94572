/* SPDX-License-Identifier: Apache-2.0 */

/* Clients that share a loop. */

#include <poll.h>
#include <signal.h>
#include <stdlib.h>

#include "api/api.h"
#include "tests/lib/server-fixture.h"
#include "tests/lib/test.h"

#define N_CLIENTS 8u
#define WAIT_MS 30000

static const struct drmq_outgoing message = {
        .topic = "t",
        .partition = DRMQ_PARTITION_ANY,
        .value = "x",
        .value_size = 1,
};

static void dispatch_once(drmq_client *c) {
        struct pollfd p = { .fd = drmq_client_fd(c), .events = POLLIN };

        if (drmq_client_wait_usec(c) > 0)
                ASSERT_EQ(poll(&p, 1, WAIT_MS), 1);
        ASSERT_OK(drmq_client_dispatch(c));
}

struct sender {
        drmq_client *client, *other;
        drmq_producer *producer;
        unsigned *n_delivered;
};

static void on_delivery(void *userdata, const struct drmq_delivery *d) {
        const struct sender *s = userdata;

        ASSERT_OK(d->error);
        ASSERT_ERROR(drmq_client_dispatch(s->other), EDEADLK);
        *s->n_delivered += d->n_messages;
}

TEST(one_dispatch_serves_all_clients_after_the_first_is_freed) {
        struct sender senders[N_CLIENTS];
        unsigned n_delivered = 0;
        drmq_client *first, *idle;
        struct server server = {};

        server_start(&server);
        ASSERT_OK(drmq_client_new(server.brokers, &first));
        ASSERT_OK(drmq_client_new_shared(first, &idle));
        drmq_client_free(first);

        for (struct sender *s = senders; s < senders + N_CLIENTS; s++) {
                *s = (struct sender){ .other = idle, .n_delivered = &n_delivered };
                ASSERT_OK(drmq_client_new_shared(idle, &s->client));
                ASSERT_EQ(drmq_client_fd(s->client), drmq_client_fd(idle));
                ASSERT_OK(drmq_producer_new(s->client, &s->producer));
                ASSERT_OK(drmq_producer_set_delivery_callback(s->producer, on_delivery, s));
                ASSERT_OK(drmq_producer_send(s->producer, &message));
        }
        while (n_delivered < N_CLIENTS)
                dispatch_once(idle);
        ASSERT_EQ(roster_n_connections(idle->roster), 0);

        drmq_client_free(idle);
        for (struct sender *s = senders; s < senders + N_CLIENTS; s++) {
                ASSERT_EQ(roster_n_connections(s->client->roster), 1);
                drmq_client_free(s->client);
                drmq_producer_free(s->producer);
        }
        server_end(&server, SIGKILL);
}

static void on_ready(void *userdata) {
        drmq_consumer **k = userdata;

        if (drmq_consumer_poll(*k, 1, 0) == 1)
                *k = drmq_consumer_free(*k); /* and with it, its client */
}

TEST(ready_callbacks_of_other_clients_run_and_interruptions_are_separate) {
        struct server server = {};
        drmq_client *a, *b;
        drmq_producer *p;
        drmq_consumer *k;

        server_start(&server);
        ASSERT_OK(drmq_client_new(server.brokers, &a));
        ASSERT_OK(drmq_client_new_shared(a, &b));
        ASSERT_OK(drmq_producer_new(a, &p));

        drmq_client_interrupt(b);
        ASSERT_OK(drmq_producer_send_sync(p, &message, NULL));
        ASSERT_ERROR(drmq_topic_create(b, "u", 1, true), ECANCELED);
        drmq_client_resume(b);

        ASSERT_OK(drmq_consumer_new(b, &k));
        ASSERT_OK(drmq_consumer_set_ready_callback(k, on_ready, &k));
        ASSERT_OK(drmq_client_set_nonblocking(b, true));
        ASSERT_OK(drmq_consumer_subscribe(k, "t", NULL, 0, DRMQ_FROM_BEGINNING, 0));
        drmq_client_free(b);
        while (k)
                dispatch_once(a);

        drmq_producer_free(p);
        drmq_client_free(a);
        server_end(&server, SIGKILL);
}

/* Otherwise a short outage would look as if it had lasted since the client last ran the loop itself. */
TEST(a_connection_counts_as_up_while_another_client_runs_the_loop) {
        struct server server = {};
        drmq_client *a, *b;

        server_start(&server);
        ASSERT_OK(drmq_client_new(server.brokers, &a));
        ASSERT_OK(drmq_client_new_shared(a, &b));
        ASSERT_OK(drmq_topic_create(b, "t", 1, true));
        b->up_usec = a->shared->checked_usec = 1;
        ASSERT_OK(drmq_client_dispatch(a));
        ASSERT_GT(b->up_usec, 1);

        drmq_client_free(a);
        drmq_client_free(b);
        server_end(&server, SIGKILL);
}

TEST(the_login_is_copied_and_shared_settings_cannot_change) {
        drmq_client *a, *b;
        sd_event *event;

        ASSERT_OK(drmq_client_new("tls://127.0.0.1:1", &a));
        ASSERT_OK(drmq_client_set_login(a, "alice", "secret"));
        ASSERT_OK(drmq_client_set_timeout(a, 1234));
        ASSERT_OK(drmq_client_new_shared(a, &b));
        ASSERT_EQ(b->timeout_usec, 1234);
        ASSERT_TRUE(streq(roster_credentials(b->roster)->user, "alice"));
        ASSERT_OK(drmq_client_set_login(b, "bob", "secret"));
        ASSERT_TRUE(streq(roster_credentials(a->roster)->user, "alice"));
        ASSERT_ERROR(drmq_client_set_tls(b, NULL, NULL, NULL), EBUSY);

        ASSERT_OK(sd_event_new(&event));
        ASSERT_OK(drmq_client_attach_event(a, event, 0));
        ASSERT_ERROR(drmq_client_attach_event(b, event, 0), EBUSY);
        drmq_client_free(a);
        ASSERT_OK(drmq_client_attach_event(b, event, 0));
        ASSERT_OK(drmq_client_set_tls(b, NULL, NULL, NULL));
        drmq_client_free(b);
        sd_event_unref(event);
}

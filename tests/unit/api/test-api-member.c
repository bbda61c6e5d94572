/* SPDX-License-Identifier: Apache-2.0 */

/* Members of groups by drmq.h, as a program uses them, against a whole broker in a process of its own. */

#include "drmq.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "api/api.h"
#include "api/jobs/results.h"
#include "base/text/parse.h"
#include "base/time.h"
#include "tests/lib/server-fixture.h"
#include "tests/lib/test.h"

#define WAIT_USEC (10 * USEC_PER_SEC)

static drmq_client *client_of(const struct server *s) {
        drmq_client *c;

        ASSERT_OK(drmq_client_new(s->brokers, &c));
        return c;
}

static void send_numbers(drmq_client *c, const char *topic, unsigned from, unsigned to) {
        drmq_producer *p;

        ASSERT_OK(drmq_producer_new(c, &p));
        for (unsigned i = from; i < to; i++) {
                char text[16];
                struct drmq_outgoing m = { .topic = topic, .value = text };

                m.value_size = (size_t) snprintf(text, sizeof(text), "%u", i);
                ASSERT_OK(drmq_producer_send(p, &m));
        }
        ASSERT_OK(drmq_producer_flush(p));
        drmq_producer_free(p);
}

static unsigned number_of(const drmq_message *m) {
        char text[16] = "";
        uint64_t number;
        size_t size;
        const void *value = drmq_message_value(m, &size);

        ASSERT_LT(size, sizeof(text));
        memcpy(text, value, size);
        ASSERT_OK(parse_uint64(text, &number));
        return (unsigned) number;
}

static drmq_member *member_of(drmq_client *c, const char *group, const char *topic) {
        drmq_member *m;

        ASSERT_OK(drmq_member_new(c, group, &m));
        ASSERT_OK(drmq_member_subscribe(m, topic, DRMQ_FROM_BEGINNING, 0));
        return m;
}

TEST(each_message_is_acknowledged_once) {
        struct drmq_member_sums sums;
        struct server s = { 0 };
        drmq_client *c;
        drmq_member *m;

        server_start(&s);
        c = client_of(&s);
        ASSERT_ERROR(drmq_member_new(c, "a:b", &m), EINVAL);
        send_numbers(c, "t", 0, 5000);
        m = member_of(c, "g", "t");
        ASSERT_ERROR(drmq_member_set_tries(m, 7), EBUSY);
        for (unsigned n = 0; n < 5000;) {
                struct drmq_lease leases[100];
                int r = drmq_member_poll(m, ELEMENTSOF(leases), WAIT_USEC);

                ASSERT_GT(r, 0);
                for (int i = 0; i < r; i++) {
                        const drmq_message *message = drmq_member_message(m, (size_t) i);

                        ASSERT_EQ(number_of(message), n++);
                        ASSERT_EQ(drmq_message_delivery(message), 1);
                        drmq_member_lease(m, (size_t) i, &leases[i]);
                }
                ASSERT_OK(drmq_member_ack(m, leases, (size_t) r));
        }
        ASSERT_OK(drmq_member_flush(m));
        drmq_member_sums(m, &sums);
        ASSERT_EQ(sums.n_received, 5000);
        ASSERT_EQ(sums.n_acked, 5000);
        ASSERT_EQ(sums.n_stale, 0);
        ASSERT_EQ(drmq_member_poll(m, 1, 0), 0);
        drmq_member_free(m);

        /* Another one of the group has nothing to do, one of another group all. */
        m = member_of(c, "g", "t");
        ASSERT_EQ(drmq_member_poll(m, 1, 100 * USEC_PER_MSEC), 0);
        drmq_member_free(m);
        m = member_of(c, "h", "t");
        ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
        drmq_member_free(m);
        drmq_client_free(c);
        server_end(&s, SIGTERM);
}

TEST(what_is_not_acknowledged_comes_again) {
        struct drmq_lease lease;
        struct server s = { 0 };
        drmq_client *c;
        drmq_member *m;

        server_start(&s);
        c = client_of(&s);
        send_numbers(c, "t", 0, 3);
        m = member_of(c, "g", "t");
        ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
        drmq_member_free(m); /* it says goodbye: no try is used up */

        ASSERT_OK(drmq_member_new(c, "g", &m));
        ASSERT_OK(drmq_member_set_backoff(m, 10 * USEC_PER_MSEC, 20 * USEC_PER_MSEC));
        ASSERT_OK(drmq_member_subscribe(m, "t", DRMQ_FROM_END, 0));
        ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
        ASSERT_EQ(number_of(drmq_member_message(m, 0)), 0);
        ASSERT_EQ(drmq_message_delivery(drmq_member_message(m, 0)), 2);
        drmq_member_lease(m, 0, &lease);
        ASSERT_OK(drmq_member_nack(m, &lease, 1, 0));
        for (unsigned i = 1; i < 3; i++) {
                ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
                ASSERT_EQ(number_of(drmq_member_message(m, 0)), i);
        }
        ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
        ASSERT_EQ(number_of(drmq_member_message(m, 0)), 0);
        ASSERT_EQ(drmq_message_delivery(drmq_member_message(m, 0)), 3);

        /* The first token is of no use any more. */
        ASSERT_OK(drmq_member_ack(m, &lease, 1));
        ASSERT_ERROR(drmq_member_flush(m), ESTALE);
        ASSERT_OK(drmq_member_flush(m));
        drmq_member_free(m);
        drmq_client_free(c);
        server_end(&s, SIGTERM);
}

TEST(many_members_share) {
        unsigned n_each[4] = { 0 }, n = 0;
        drmq_member *members[4];
        struct server s = { 0 };
        uint8_t seen[2000] = { 0 };
        drmq_client *c;

        server_start(&s);
        c = client_of(&s);
        for (unsigned i = 0; i < 4; i++) {
                send_numbers(c, "t", 0, i == 0); /* the topic is there */
                ASSERT_OK(drmq_member_new(c, "g", &members[i]));
                ASSERT_OK(drmq_member_set_auto_ack(members[i], true));
                ASSERT_OK(drmq_member_set_window(members[i], 16));
                ASSERT_OK(drmq_member_subscribe(members[i], "t", DRMQ_FROM_BEGINNING, 0));
        }
        send_numbers(c, "t", 1, 2000);
        while (n < 2000)
                for (unsigned i = 0; i < 4; i++) {
                        int r = drmq_member_poll(members[i], 10, USEC_PER_MSEC);

                        ASSERT_OK(r);
                        for (int k = 0; k < r; k++)
                                seen[number_of(drmq_member_message(members[i], (size_t) k))]++;
                        n_each[i] += (unsigned) r;
                        n += (unsigned) r;
                }
        for (unsigned i = 0; i < 2000; i++)
                ASSERT_EQ(seen[i], 1);
        for (unsigned i = 0; i < 4; i++) {
                ASSERT_GT(n_each[i], 100);
                drmq_member_free(members[i]);
        }
        drmq_client_free(c);
        server_end(&s, SIGTERM);
}

static int pass_on(int r, _unused_ const ProtobufCMessage *answer, _unused_ void *userdata) {
        return r;
}

TEST(a_result_that_was_too_large_is_an_error_for_old_and_new_clients) {
        const struct job_result result = { .value = "", .keep_ms = 60000, .is_too_large = true };
        Drmq__Proto__ResultGetRequest old = DRMQ__PROTO__RESULT_GET_REQUEST__INIT;
        const struct drmq_topic_info *t;
        struct drmq_lease lease;
        struct server s = { 0 };
        const void *value;
        drmq_client *c;
        drmq_member *m;
        size_t size;

        server_start(&s);
        c = client_of(&s);
        send_numbers(c, "a", 0, 1);
        m = member_of(c, "g", "a");
        ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
        drmq_member_lease(m, 0, &lease);
        ASSERT_OK(member_complete(m, &lease, &result));
        ASSERT_ERROR(drmq_result_wait(c, "a", 0, 0, WAIT_USEC, &value, &size), EMSGSIZE);

        ASSERT_OK(drmq_topic_describe(c, "a", &t));
        old.partition_id = t->partitions[0].id;
        for (old.n_jobs = 0; old.n_jobs < 2; old.n_jobs++) {
                ASSERT_ERROR(
                        client_call_to(
                                c, t->partitions[0].shard, FRAME_RESULT_GET, &old, pass_on, NULL),
                        EMSGSIZE);
                ASSERT_TRUE(strstr(drmq_client_error(c), "too large"));
        }
        drmq_member_free(m);
        drmq_client_free(c);
        server_end(&s, SIGTERM);
}

struct waits {
        unsigned n_declined, n_listed;
};

static void
on_waited(struct call *, int r, const char *, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__ResultWaitResponse *m = (const void *) answer;
        struct waits *x = userdata;

        ASSERT_OK(r);
        ASSERT_EQ(m->n_job, !m->is_declined);
        ASSERT_TRUE(m->is_declined || m->job[0] == 1);
        *(m->is_declined ? &x->n_declined : &x->n_listed) += 1;
}

TEST(a_node_holds_waits_until_a_job_ends_but_leaves_room_for_other_requests) {
        static struct call calls[600]; /* more than limits.requests */
        Drmq__Proto__ResultWaitRequest q = DRMQ__PROTO__RESULT_WAIT_REQUEST__INIT;
        const struct drmq_topic_info *t;
        struct drmq_lease lease;
        struct server s = { 0 };
        struct waits x = {};
        uint64_t ids[2];
        drmq_client *c;
        drmq_member *m;

        server_start(&s);
        c = client_of(&s);
        send_numbers(c, "a", 0, 2);
        m = member_of(c, "g", "a");
        ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
        drmq_member_lease(m, 0, &lease);
        ASSERT_OK(drmq_topic_describe(c, "a", &t));
        ids[0] = ids[1] = t->partitions[0].id;
        q.shard = t->partitions[0].shard;
        q.partition_id = ids;
        q.offset = (uint64_t[]){ 1, 0 };
        q.wait_ms = UINT32_MAX;
        for (q.n_offset = 0; q.n_offset < 2; q.n_offset++)
                ASSERT_LT(client_call_to(c, q.shard, FRAME_RESULT_WAIT, &q, pass_on, NULL), 0);
        q.n_partition_id = 2;

        for (size_t i = 0; i < ELEMENTSOF(calls); i++) {
                call_init(calls + i, on_waited, &x);
                ASSERT_OK(call_start(
                        calls + i, c->roster, q.shard, FRAME_RESULT_WAIT, &q, client_deadline(c)));
        }
        ASSERT_OK(drmq_member_ack(m, &lease, 1));
        ASSERT_OK(drmq_member_flush(m));
        while (x.n_declined + x.n_listed < ELEMENTSOF(calls))
                ASSERT_OK(client_run(c, USEC_INFINITY));
        ASSERT_GT(x.n_listed, 0);
        drmq_member_free(m);
        drmq_client_free(c);
        server_end(&s, SIGTERM);
}

TEST(a_result_is_stored_with_the_acknowledgement_and_awaited) {
        struct drmq_lease lease;
        struct server s = { 0 };
        const void *value;
        drmq_client *c;
        drmq_member *m;
        size_t size;

        server_start(&s);
        c = client_of(&s);
        send_numbers(c, "a", 0, 2);
        m = member_of(c, "g", "a");
        ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
        drmq_member_lease(m, 0, &lease);
        ASSERT_EQ(drmq_result_wait(c, "a", 0, 0, 0, &value, &size), DRMQ_RESULT_PENDING);
        ASSERT_ERROR(drmq_member_ack_with_result(m, &lease, "a\0b", 3, 0), EINVAL);
        ASSERT_OK(drmq_member_ack_with_result(m, &lease, "a\0b", 3, USEC_PER_HOUR));
        ASSERT_EQ(drmq_result_wait(c, "a", 0, 0, WAIT_USEC, &value, &size), DRMQ_RESULT_DONE);
        ASSERT_EQ(size, 3);
        ASSERT_EQ(memcmp(value, "a\0b", 3), 0);

        ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
        drmq_member_lease(m, 0, &lease);
        ASSERT_OK(drmq_member_ack(m, &lease, 1));
        ASSERT_OK(drmq_member_flush(m));
        ASSERT_EQ(drmq_result_wait(c, "a", 0, 1, WAIT_USEC, &value, &size), DRMQ_RESULT_GONE);
        ASSERT_ERROR(drmq_result_wait(c, "a", 0, 2, 0, &value, &size), ERANGE);
        drmq_member_free(m);
        drmq_client_free(c);
        server_end(&s, SIGTERM);
}

TEST(an_acknowledgement_and_what_it_led_to_are_one) {
        struct drmq_outgoing out = { .partition = DRMQ_PARTITION_ANY,
                                     .topic = "b",
                                     .value_size = 1 };
        struct drmq_lease lease;
        struct server s = { 0 };
        drmq_client *c;
        drmq_member *m;
        unsigned n = 0;

        server_start(&s);
        c = client_of(&s);
        send_numbers(c, "a", 0, 5);
        ASSERT_OK(drmq_topics_create_with(c, (const char *[]){ "b" }, 1, 1, false, "a", NULL));
        m = member_of(c, "g", "a");
        for (unsigned i = 0; i < 5; i++) {
                ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
                drmq_member_lease(m, 0, &lease);
                out.value = drmq_message_value(drmq_member_message(m, 0), &out.value_size);
                ASSERT_OK(drmq_member_ack_with(m, &lease, &out, 1));
        }
        /* again: nothing is sent */
        out.value = "x";
        out.value_size = 1;
        lease.delivery++;
        ASSERT_ERROR(drmq_member_ack_with(m, &lease, &out, 1), ESTALE);
        drmq_member_free(m);

        m = member_of(c, "g", "a");
        ASSERT_EQ(drmq_member_poll(m, 1, 100 * USEC_PER_MSEC), 0);
        drmq_member_free(m);
        m = member_of(c, "h", "b");
        while (n < 5) {
                int r = drmq_member_poll(m, 10, WAIT_USEC);

                ASSERT_GT(r, 0);
                for (int i = 0; i < r; i++)
                        ASSERT_EQ(number_of(drmq_member_message(m, (size_t) i)), n++);
        }
        ASSERT_EQ(drmq_member_poll(m, 1, 100 * USEC_PER_MSEC), 0);
        drmq_member_free(m);
        drmq_client_free(c);
        server_end(&s, SIGTERM);
}

TEST(who_is_killed_gives_back_at_once) {
        struct server s = { 0 };
        usec_t killed_usec;
        drmq_client *c;
        drmq_member *m;
        int pipe_fds[2];
        char byte;
        pid_t pid;

        server_start(&s);
        c = client_of(&s);
        send_numbers(c, "t", 0, 1);
        ASSERT_OK(pipe(pipe_fds));
        pid = fork();
        ASSERT_OK(pid);
        if (pid == 0) {
                c = client_of(&s);
                m = member_of(c, "g", "t");
                ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
                (void) !write(pipe_fds[1], "x", 1);
                for (;;)
                        pause();
        }
        ASSERT_EQ(read(pipe_fds[0], &byte, 1), 1);
        m = member_of(c, "g", "t");
        ASSERT_EQ(drmq_member_poll(m, 1, 50 * USEC_PER_MSEC), 0);
        killed_usec = now_monotonic_usec();
        ASSERT_OK(kill(pid, SIGKILL));
        ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
        ASSERT_LT(now_monotonic_usec(), killed_usec + USEC_PER_SEC);
        ASSERT_EQ(drmq_message_delivery(drmq_member_message(m, 0)), 2);
        ASSERT_EQ(waitpid(pid, NULL, 0), pid);
        drmq_member_free(m);
        drmq_client_free(c);
        server_end(&s, SIGTERM);
        close(pipe_fds[0]);
        close(pipe_fds[1]);
}

static drmq_client *to_interrupt;

static void on_alarm(int sig) {
        (void) sig;
        drmq_client_interrupt(to_interrupt);
}

TEST(a_subscription_that_is_interrupted_is_none) {
        struct sigaction action = { .sa_handler = on_alarm, .sa_flags = SA_RESTART };
        struct server s = { 0 };
        drmq_consumer *k;
        drmq_member *m;
        drmq_client *c;

        server_start(&s);
        c = client_of(&s);
        send_numbers(c, "t", 0, 1);
        ASSERT_OK(drmq_member_new(c, "g", &m));
        ASSERT_OK(drmq_consumer_new(c, &k));
        to_interrupt = c;
        ASSERT_OK(sigaction(SIGALRM, &action, NULL));

        ASSERT_OK(kill(s.pid, SIGSTOP)); /* nothing is answered */
        ualarm(50000, 0);
        ASSERT_ERROR(drmq_member_subscribe(m, "t", DRMQ_FROM_BEGINNING, 0), ECANCELED);
        ASSERT_ERROR(drmq_consumer_subscribe(k, "t", NULL, 0, DRMQ_FROM_BEGINNING, 0), ECANCELED);
        ASSERT_OK(kill(s.pid, SIGCONT));
        drmq_client_resume(c);

        ASSERT_EQ(drmq_member_poll(m, 1, 100 * USEC_PER_MSEC), 0);
        ASSERT_EQ(drmq_consumer_poll(k, 1, 100 * USEC_PER_MSEC), 0);
        ASSERT_OK(drmq_member_subscribe(m, "t", DRMQ_FROM_BEGINNING, 0));
        ASSERT_OK(drmq_consumer_subscribe(k, "t", NULL, 0, DRMQ_FROM_BEGINNING, 0));
        ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
        ASSERT_EQ(drmq_consumer_poll(k, 1, WAIT_USEC), 1);

        drmq_consumer_free(k);
        drmq_member_free(m);
        drmq_client_free(c);
        server_end(&s, SIGTERM);
}

TEST(who_stops_between_polls_holds_nothing_back) {
        const struct drmq_group_info *infos;
        struct drmq_lease leases[4];
        struct server s = { 0 };
        drmq_client *c;
        drmq_member *m;
        size_t n;

        server_start(&s);
        c = client_of(&s);
        send_numbers(c, "t", 0, 100);
        ASSERT_OK(drmq_member_new(c, "g", &m));
        ASSERT_OK(drmq_member_stop(m));
        ASSERT_OK(drmq_member_subscribe(m, "t", DRMQ_FROM_BEGINNING, 0));
        ASSERT_EQ(drmq_member_poll(m, 1, 100 * USEC_PER_MSEC), 0);

        /* One at a time, the first of which are kept. */
        for (unsigned i = 0; i < 20; i++) {
                struct drmq_lease lease;

                ASSERT_OK(drmq_member_set_window(m, i < ELEMENTSOF(leases) ? i + 1 : 8));
                ASSERT_EQ(drmq_member_poll(m, 1, WAIT_USEC), 1);
                ASSERT_EQ(number_of(drmq_member_message(m, 0)), i);
                drmq_member_lease(m, 0, i < ELEMENTSOF(leases) ? &leases[i] : &lease);
                ASSERT_OK(drmq_member_stop(m));
                if (i >= ELEMENTSOF(leases))
                        ASSERT_OK(drmq_member_ack(m, &lease, 1));
        }
        ASSERT_OK(drmq_member_flush(m));
        do
                ASSERT_OK(drmq_groups(c, "g", /* with_members= */ false, &infos, &n));
        while (infos[0].n_leased > ELEMENTSOF(leases));
        ASSERT_EQ(infos[0].n_leased, ELEMENTSOF(leases));
        ASSERT_EQ(infos[0].n_acked, 16);
        ASSERT_OK(drmq_member_ack(m, leases, ELEMENTSOF(leases)));
        ASSERT_OK(drmq_member_flush(m));
        drmq_member_free(m);
        drmq_client_free(c);
        server_end(&s, SIGTERM);
}

/* One response then has several excerpts of the same batch. */
TEST(scattered_leases_of_a_large_batch_all_arrive) {
        enum { N = 5000, WINDOW = 400 };
        uint8_t n_seen[N] = { 0 };
        struct server s = { 0 };
        drmq_client *c;
        drmq_member *m;

        server_start(&s);
        c = client_of(&s);
        send_numbers(c, "t", 0, N);
        ASSERT_OK(drmq_member_new(c, "g", &m));
        ASSERT_OK(drmq_member_set_window(m, WINDOW));
        ASSERT_OK(drmq_member_subscribe(m, "t", DRMQ_FROM_BEGINNING, 0));
        for (unsigned n_acked = 0; n_acked < N;) {
                struct drmq_lease acks[WINDOW], releases[WINDOW];
                const int n = drmq_member_poll(m, WINDOW, WAIT_USEC);
                size_t n_acks = 0, n_releases = 0;

                ASSERT_GT(n, 0);
                for (size_t i = 0; i < (size_t) n; i++) {
                        const unsigned number = number_of(drmq_member_message(m, i));
                        const bool is_kept = n_seen[number]++ > 0 || number % 130 != 0;
                        struct drmq_lease *l = is_kept ? &acks[n_acks++] : &releases[n_releases++];

                        drmq_member_lease(m, i, l);
                        ASSERT_EQ(l->offset, number);
                }
                ASSERT_OK(drmq_member_release(m, releases, n_releases));
                ASSERT_OK(drmq_member_ack(m, acks, n_acks));
                n_acked += (unsigned) n_acks;
        }
        ASSERT_OK(drmq_member_flush(m));
        for (unsigned i = 0; i < N; i++)
                ASSERT_EQ(n_seen[i], i % 130 == 0 ? 2 : 1);
        drmq_member_free(m);
        drmq_client_free(c);
        server_end(&s, SIGTERM);
}

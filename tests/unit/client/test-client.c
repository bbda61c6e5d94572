/* SPDX-License-Identifier: Apache-2.0 */

/* Bootstrap, session and call: connections that come, go and lie. */

#include "client/call.h"

#include "tests/unit/client/test-client-node.h"

struct asked {
        struct call call;
        struct session_request request;
        struct session_watch watch;
        unsigned n_done, n_up, n_down, n_unreachable;
        int result;
        char text[CALL_TEXT_MAX];
        bool again; /* the call starts itself anew */
        struct scene *scene;
};

static void
on_call(struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct asked *a = userdata;

        ASSERT_TRUE(&a->call == c);
        ASSERT_FALSE(call_is_pending(c));
        ASSERT_TRUE(r < 0 || answer);
        a->n_done++;
        a->result = r;
        (void) snprintf(a->text, sizeof(a->text), "%s", text);
        if (a->again) {
                Drmq__Proto__StatusRequest m = DRMQ__PROTO__STATUS_REQUEST__INIT;

                a->again = false;
                ASSERT_OK(call_start(
                        c, a->scene->roster, ROSTER_HERE, FRAME_STATUS, &m, USEC_INFINITY));
        }
}

static void on_event(struct session_watch *w, enum session_event event, void *userdata) {
        struct asked *a = userdata;

        (void) w;
        a->n_up += event == SESSION_UP;
        a->n_down += event == SESSION_DOWN;
        a->n_unreachable += event == SESSION_UNREACHABLE;
}

static void
on_request(struct session_request *q, int r, const struct frame *answer, void *userdata) {
        struct asked *a = userdata;

        ASSERT_FALSE(session_request_is_pending(q));
        ASSERT_TRUE(r < 0 || answer);
        a->n_done++;
        a->result = r;
}

static void asked_begin(struct asked *a, struct scene *s) {
        memset(a, 0, sizeof(*a));
        a->scene = s;
        call_init(&a->call, on_call, a);
        a->request = (struct session_request){ .on_done = on_request, .userdata = a };
        a->watch = (struct session_watch){ .on_event = on_event, .userdata = a };
        session_watch_add(s->session, &a->watch);
}

static void asked_end(struct asked *a) {
        call_done(&a->call);
        session_cancel(&a->request);
        session_watch_remove(&a->watch);
}

static int ask_status(struct asked *a, usec_t timeout_usec) {
        Drmq__Proto__StatusRequest m = DRMQ__PROTO__STATUS_REQUEST__INIT;

        return call_start(&a->call,
                          a->scene->roster,
                          ROSTER_HERE,
                          FRAME_STATUS,
                          &m,
                          timeout_usec == USEC_INFINITY ? USEC_INFINITY
                                                        : io_now(a->scene->io) + timeout_usec);
}

TEST(a_call_connects_and_is_answered) {
        struct scene s;
        struct asked a;

        scene_begin(&s, 1);
        asked_begin(&a, &s);
        ASSERT_NULL(session_address(s.session));
        ASSERT_ERROR(
                session_send(s.session, &a.request, FRAME_STATUS, 0, NULL, 0, NULL, 0, NULL, 0),
                ENOTCONN);
        ASSERT_OK(ask_status(&a, USEC_PER_SEC));
        ASSERT_EQ(a.n_done, 0); /* never from within the call */
        scene_run(&s, USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_OK(a.result);
        ASSERT_TRUE(session_is_up(s.session));
        ASSERT_EQ(a.n_up, 1);
        ASSERT_STREQ(session_address(s.session)->host, "node");
        asked_end(&a);
        scene_end(&s);
}

TEST(a_call_may_start_again_from_its_end) {
        struct scene s;
        struct asked a;

        scene_begin(&s, 1);
        asked_begin(&a, &s);
        a.again = true;
        ASSERT_OK(ask_status(&a, USEC_PER_SEC));
        scene_run(&s, USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 2);

        /* Also when nobody can be reached. */
        sim_port_unlisten(sim_process_port(s.node.process));
        asked_end(&a);
        s.roster = roster_free(s.roster);
        ASSERT_OK(roster_new(s.io,
                             &(const struct address){ .host = (char *) "node", .port = 9092 },
                             1,
                             &s.roster));
        s.session = roster_main(s.roster);
        asked_begin(&a, &s);
        a.again = true;
        ASSERT_OK(ask_status(&a, USEC_INFINITY));
        scene_run(&s, 4 * USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_ERROR(a.result, ENOTCONN);
        ASSERT_TRUE(call_is_pending(&a.call));
        node_listen(&s.node);
        scene_run(&s, 4 * USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 2);
        ASSERT_OK(a.result);
        asked_end(&a);
        scene_end(&s);
}

TEST(a_cancelled_call_is_silent) {
        struct scene s;
        struct asked a;

        scene_begin(&s, 1);
        asked_begin(&a, &s);
        ASSERT_OK(ask_status(&a, USEC_PER_SEC));
        call_cancel(&a.call);
        scene_run(&s, 2 * USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 0);

        /* On its way: the answer finds nobody, and that is no fault. */
        ASSERT_OK(ask_status(&a, USEC_PER_SEC));
        call_cancel(&a.call);
        scene_run(&s, 2 * USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 0);
        ASSERT_EQ(a.n_down, 0);
        asked_end(&a);
        scene_end(&s);
}

TEST(calls_outlive_broken_connections, .timeout_sec = 60) {
        for (uint64_t seed = 1; seed <= 30; seed++) {
                struct asked a[5];
                struct scene s;

                scene_begin(&s, seed);
                sim_world_net(s.world)->config.break_per_million = 200000;
                for (size_t i = 0; i < ELEMENTSOF(a); i++) {
                        asked_begin(&a[i], &s);
                        ASSERT_OK(ask_status(&a[i], USEC_INFINITY));
                }
                scene_run(&s, 60 * USEC_PER_SEC);
                for (size_t i = 0; i < ELEMENTSOF(a); i++) {
                        ASSERT_EQ(a[i].n_done, 1);
                        ASSERT_OK(a[i].result);
                        asked_end(&a[i]);
                }
                scene_end(&s);
        }
}

TEST(a_request_whose_connection_breaks_ends_once) {
        struct scene s;
        struct asked a;

        scene_begin(&s, 1);
        asked_begin(&a, &s);
        session_connect(s.session);
        scene_run(&s, USEC_PER_SEC);
        ASSERT_OK(session_send(s.session, &a.request, FRAME_STATUS, 0, NULL, 0, NULL, 0, NULL, 0));
        ASSERT_GT(sim_port_break(sim_process_port(s.process)), 0);
        scene_run(&s, USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_EQ(a.n_down, 1);
        ASSERT_EQ(a.n_up, 2); /* it came back by itself */
        ASSERT_EQ(session_n_connections(s.session), 2);
        asked_end(&a);
        scene_end(&s);
}

/* Whoever hears first that the connection broke gives up what another one of his has under way. */
struct pair {
        struct session_request requests[2];
        unsigned n_done;
};

static void
on_one_of_pair(struct session_request *q, int r, const struct frame *answer, void *userdata) {
        struct pair *p = userdata;

        (void) answer;
        ASSERT_ERROR(r, ECONNRESET);
        p->n_done++;
        session_cancel(&p->requests[q == p->requests]);
}

TEST(a_request_may_be_cancelled_while_the_others_end) {
        struct pair p = { 0 };
        struct scene s;

        scene_begin(&s, 1);
        session_connect(s.session);
        scene_run(&s, USEC_PER_SEC);
        for (size_t i = 0; i < ELEMENTSOF(p.requests); i++) {
                struct session_request *q = &p.requests[i];

                *q = (struct session_request){ .on_done = on_one_of_pair, .userdata = &p };
                ASSERT_OK(session_send(s.session, q, FRAME_STATUS, 0, NULL, 0, NULL, 0, NULL, 0));
        }
        ASSERT_GT(sim_port_break(sim_process_port(s.process)), 0);
        scene_run(&s, USEC_PER_SEC);
        ASSERT_EQ(p.n_done, 1);
        ASSERT_FALSE(session_is_busy(s.session));
        scene_end(&s);
}

TEST(reconnects_back_off_and_come_back) {
        struct scene s;
        struct asked a;
        uint64_t before;

        scene_begin(&s, 1);
        asked_begin(&a, &s);
        session_connect(s.session);
        scene_run(&s, USEC_PER_SEC);
        sim_port_unlisten(sim_process_port(s.node.process));
        (void) sim_port_break(sim_process_port(s.process));
        before = sim_world_net(s.world)->n_streams;
        scene_run(&s, 60 * USEC_PER_SEC);
        ASSERT_EQ(a.n_up, 1);
        ASSERT_EQ(a.n_unreachable, 0); /* it was reached once */
        ASSERT_LE(sim_world_net(s.world)->n_streams - before, 80);
        node_listen(&s.node);
        scene_run(&s, 3 * USEC_PER_SEC);
        ASSERT_EQ(a.n_up, 2);
        asked_end(&a);
        scene_end(&s);
}

/* How long it takes one of many clients that lose their node in the same moment to try so many times. */
static usec_t reconnect(uint64_t seed, unsigned n_attempts) {
        struct scene s;
        uint64_t before;
        usec_t begun, took;

        scene_begin(&s, seed);
        session_connect(s.session);
        scene_run(&s, USEC_PER_SEC);
        sim_port_unlisten(sim_process_port(s.node.process));
        (void) sim_port_break(sim_process_port(s.process));
        before = sim_world_net(s.world)->n_streams;
        begun = sim_world_now(s.world);
        while (sim_world_net(s.world)->n_streams < before + n_attempts)
                scene_run(&s, USEC_PER_MSEC);
        took = sim_world_now(s.world) - begun;
        scene_end(&s);
        return took;
}

TEST(who_lost_a_node_with_many_others_does_not_come_back_with_all_of_them) {
        usec_t first = USEC_INFINITY, last = 0;

        for (uint64_t seed = 1; seed <= 20; seed++) {
                const usec_t took = reconnect(seed, 5);

                first = MIN(first, took);
                last = MAX(last, took);
        }
        ASSERT_GT(last - first, 100 * USEC_PER_MSEC);
}

static unsigned n_busy; /* answers that are still to say so */

static void say_busy(struct node_said *said) {
        static Drmq__Proto__Error error = DRMQ__PROTO__ERROR__INIT;
        static Drmq__Proto__ErrorResponse m = DRMQ__PROTO__ERROR_RESPONSE__INIT;

        if (said->type != FRAME_STATUS || n_busy == 0)
                return;
        n_busy--;
        error.code = DRMQ_ERROR_BUSY;
        error.retriable = true;
        m.error = &error;
        said->type = FRAME_ERROR;
        said->message = &m;
}

TEST(who_was_refused_with_many_others_does_not_ask_again_with_all_of_them) {
        usec_t first = USEC_INFINITY, last = 0;

        for (uint64_t seed = 1; seed <= 20; seed++) {
                struct scene s;
                struct asked a;

                scene_begin(&s, seed);
                asked_begin(&a, &s);
                s.node.lie = say_busy;
                n_busy = 4;
                ASSERT_OK(ask_status(&a, USEC_INFINITY));
                while (a.n_done == 0)
                        scene_run(&s, USEC_PER_MSEC);
                ASSERT_OK(a.result);
                first = MIN(first, sim_world_now(s.world));
                last = MAX(last, sim_world_now(s.world));
                asked_end(&a);
                scene_end(&s);
        }
        ASSERT_GT(last - first, 100 * USEC_PER_MSEC);
}

/* The node creates the topic as soon as it gets this request. */
static void ask_to_create(struct asked *a) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;

        m.topic = (char *[]){ (char *) "t" };
        m.n_topic = 1;
        m.create = true;
        ASSERT_OK(call_start(&a->call,
                             a->scene->roster,
                             ROSTER_ANY,
                             FRAME_METADATA,
                             &m,
                             io_now(a->scene->io) + 10 * USEC_PER_SEC));
}

TEST(a_cluster_below_the_floor_is_rejected_before_anything_is_written) {
        for (uint32_t level = 0; level < FEATURE_LEVEL_FLOOR; level++) {
                struct scene s;
                struct asked a;

                scene_begin(&s, 1);
                asked_begin(&a, &s);
                s.node.feature_level = level;
                ask_to_create(&a);
                scene_run(&s, USEC_PER_SEC);
                ASSERT_ERROR(a.result, EOPNOTSUPP);
                ASSERT_STREQ(a.text, CALL_TOO_OLD_TEXT);
                ASSERT_OK(ask_status(&a, USEC_INFINITY));
                scene_run(&s, USEC_PER_SEC);
                ASSERT_EQ(a.n_done, 2);
                ASSERT_ERROR(a.result, EOPNOTSUPP);
                ASSERT_EQ(s.node.n_topics, 0);

                /* The same client works after the upgrade, and then stops asking for the level. */
                s.node.feature_level = FEATURE_LEVEL_FLOOR;
                ask_to_create(&a);
                scene_run(&s, USEC_PER_SEC);
                ASSERT_OK(a.result);
                ASSERT_EQ(s.node.n_topics, 1);
                s.node.n_metadata = 0;
                ASSERT_OK(ask_status(&a, USEC_INFINITY));
                scene_run(&s, USEC_PER_SEC);
                ASSERT_EQ(a.n_done, 4);
                ASSERT_EQ(s.node.n_metadata, 0);
                asked_end(&a);
                scene_end(&s);
        }
}

TEST(a_low_level_that_is_not_current_delays_all_calls_but_status) {
        for (uint32_t level = 0; level < FEATURE_LEVEL_FLOOR; level += 13) {
                struct scene s;
                struct asked a;

                scene_begin(&s, 1);
                asked_begin(&a, &s);
                s.node.feature_level = level;
                s.node.is_cut_off = true;
                ASSERT_OK(ask_status(&a, USEC_INFINITY));
                scene_run(&s, USEC_PER_SEC);
                ASSERT_EQ(a.n_done, 1);
                ASSERT_OK(a.result);
                ask_to_create(&a);
                scene_run(&s, 11 * USEC_PER_SEC);
                ASSERT_ERROR(a.result, EAGAIN);
                ASSERT_NOT_NULL(strstr(a.text, "cannot learn the cluster's feature level"));

                ask_to_create(&a);
                scene_run(&s, USEC_PER_SEC);
                s.node.feature_level = FEATURE_LEVEL_FLOOR;
                s.node.is_cut_off = false;
                scene_run(&s, 3 * USEC_PER_SEC);
                ASSERT_EQ(a.n_done, 3);
                ASSERT_OK(a.result);
                asked_end(&a);
                scene_end(&s);
        }
}

static void serve_only_status(struct node_said *said) {
        static Drmq__Proto__Error error = DRMQ__PROTO__ERROR__INIT;
        static Drmq__Proto__ErrorResponse m = DRMQ__PROTO__ERROR_RESPONSE__INIT;

        if (said->type == FRAME_STATUS)
                return;
        error.code = DRMQ_ERROR_BUSY;
        m.error = &error;
        said->type = FRAME_ERROR;
        said->message = &m;
}

TEST(a_node_that_waits_for_its_level_to_rise_reports_its_status) {
        struct scene s;
        struct asked a;

        scene_begin(&s, 1);
        asked_begin(&a, &s);
        s.node.lie = serve_only_status;
        ASSERT_OK(ask_status(&a, USEC_INFINITY));
        scene_run(&s, USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_OK(a.result);
        ask_to_create(&a);
        scene_run(&s, USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_EQ(s.node.n_topics, 0);
        s.node.lie = NULL;
        scene_run(&s, 3 * USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 2);
        ASSERT_OK(a.result);
        asked_end(&a);
        scene_end(&s);
}

TEST(a_deadline_that_passes_says_why) {
        struct scene s;
        struct asked a;

        /* Connected, but no answer comes. */
        scene_begin(&s, 1);
        asked_begin(&a, &s);
        session_connect(s.session);
        scene_run(&s, USEC_PER_SEC);
        s.node.is_deaf = true;
        ASSERT_OK(ask_status(&a, 3 * USEC_PER_SEC));
        scene_run(&s, 4 * USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_ERROR(a.result, ETIMEDOUT);
        ASSERT_STREQ(a.text, "timed out waiting for a response");

        /* Not connected any more. */
        sim_port_unlisten(sim_process_port(s.node.process));
        (void) sim_port_break(sim_process_port(s.process));
        ASSERT_OK(ask_status(&a, 3 * USEC_PER_SEC));
        scene_run(&s, 4 * USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 2);
        ASSERT_ERROR(a.result, ENOTCONN);
        ASSERT_NOT_NULL(strstr(a.text, "cannot reach any broker (tried node:9092: "));
        asked_end(&a);
        scene_end(&s);
}

TEST(a_node_that_never_greets_is_left) {
        struct scene s;
        struct asked a;

        scene_begin(&s, 1);
        asked_begin(&a, &s);
        s.node.is_deaf = true;
        ASSERT_OK(ask_status(&a, 60 * USEC_PER_SEC));
        scene_run(&s, 59 * USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 0);
        scene_run(&s, 2 * USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 1);
        ASSERT_ERROR(a.result, ENOTCONN);
        ASSERT_NOT_NULL(strstr(a.text, "timed out"));
        asked_end(&a);
        scene_end(&s);
}

TEST(a_first_call_waits_while_the_socket_is_open_but_not_served) {
        for (unsigned i = 0; i < 2; i++) {
                const bool comes_back = i == 0;
                struct scene s;
                struct asked a;

                scene_begin(&s, 1);
                asked_begin(&a, &s);
                s.node.is_deaf = true;
                ASSERT_OK(ask_status(&a, USEC_INFINITY));
                scene_run(&s, 14 * USEC_PER_SEC);

                /* The socket is closed. A restart opens a new one a moment later. */
                sim_port_unlisten(sim_process_port(s.node.process));
                ASSERT_GT(sim_port_break(sim_process_port(s.node.process)), 0);
                scene_run(&s, USEC_PER_SEC);
                ASSERT_EQ(a.n_done, 0);
                s.node.is_deaf = false;
                if (comes_back)
                        node_listen(&s.node);

                scene_run(&s, 5 * USEC_PER_SEC);
                ASSERT_EQ(a.n_done, 1);
                ASSERT_EQ(a.result, comes_back ? 0 : -ENOTCONN);
                asked_end(&a);
                scene_end(&s);
        }
}

/* A peer that answers any greeting with bytes of its own. */
struct liar {
        struct sim_process *process;
        struct io_stream *stream;
        const void *bytes;
        size_t n;
};

static void on_liar_stream(struct io_stream *stream, unsigned events, void *userdata) {
        struct liar *l = userdata;
        uint8_t buffer[256];
        ssize_t k;

        (void) events;
        k = io_stream_read(stream, buffer, sizeof(buffer));
        if (k == -EAGAIN)
                return;
        if (k <= 0) {
                l->stream = io_stream_close(stream);
                return;
        }
        (void) io_stream_writev(stream, &(struct iovec){ (void *) l->bytes, l->n }, 1);
}

static void on_liar_accept(void *userdata, struct io_stream *stream) {
        struct liar *l = userdata;

        io_stream_close(l->stream);
        l->stream = stream;
        stream->handler = on_liar_stream;
        stream->userdata = l;
        io_stream_want(stream, IO_STREAM_READABLE);
}

static int ask_liar(const void *bytes, size_t n, char text[static CALL_TEXT_MAX]) {
        static const struct address address = { .host = (char *) "liar", .port = 1 };
        struct liar l = { .bytes = bytes, .n = n };
        struct scene s;
        struct asked a;
        int r;

        scene_begin(&s, 1);
        ASSERT_OK(sim_process_new(s.world, "liar", NULL, NULL, NULL, &l.process));
        sim_port_listen(sim_process_port(l.process), "liar:1", on_liar_accept, &l);
        s.roster = roster_free(s.roster);
        ASSERT_OK(roster_new(s.io, &address, 1, &s.roster));
        s.session = roster_main(s.roster);
        asked_begin(&a, &s);
        ASSERT_OK(ask_status(&a, 60 * USEC_PER_SEC));
        scene_run(&s, 70 * USEC_PER_SEC);
        ASSERT_EQ(a.n_done, 1);
        r = a.result;
        memcpy(text, a.text, CALL_TEXT_MAX);
        asked_end(&a);
        sim_process_kill(l.process, false);
        l.stream = io_stream_close(l.stream);
        sim_process_free(l.process);
        scene_end(&s);
        return r;
}

TEST(a_peer_that_speaks_something_else_is_named) {
        char text[CALL_TEXT_MAX];

        ASSERT_ERROR(ask_liar("HTTP/1.1 400 Bad Request\r\n\r\n", 28, text), EPROTO);
        ASSERT_NOT_NULL(strstr(text, "liar:1: does not speak DRMQ"));
        ASSERT_ERROR(ask_liar("DRMQ\0\0\0\0", 8, text), EPROTO);
        ASSERT_NOT_NULL(strstr(text, "liar:1: speaks another version"));
}

TEST(a_peer_that_greets_and_then_lies_gives_an_error_at_the_deadline) {
        static const char huge[] = "DRMQ\1\1\0\0\xff\xff\xff\xff";
        char text[CALL_TEXT_MAX];

        ASSERT_LT(ask_liar(huge, sizeof(huge) - 1, text), 0);
        ASSERT_NE(text[0], 0);
}

TEST(addresses_are_tried_one_after_the_other) {
        static const struct address addresses[] = {
                { .host = (char *) "nobody", .port = 1 },
                { .host = (char *) "node", .port = 9092 },
                { .path = (char *) "/nowhere" },
        };

        for (uint64_t seed = 1; seed < 10; seed++) {
                struct scene s;
                struct asked a;

                scene_begin(&s, seed);
                s.roster = roster_free(s.roster);
                ASSERT_OK(roster_new(s.io, addresses, ELEMENTSOF(addresses), &s.roster));
                s.session = roster_main(s.roster);
                asked_begin(&a, &s);
                ASSERT_OK(ask_status(&a, USEC_INFINITY));
                scene_run(&s, SESSION_GREETING_USEC * 3);
                ASSERT_EQ(a.n_done, 1);
                ASSERT_OK(a.result);
                asked_end(&a);
                scene_end(&s);
        }
}

/* Those that take connections, and are of no use. */
TEST(nobody_answers_only_where_each_address_of_a_name_was_tried) {
        static const struct address cluster = { .host = (char *) "cluster", .port = 1 };
        struct io_stream stream = { .n_addresses = 3 };
        struct bootstrap b;
        struct scene s;

        scene_begin(&s, 1);
        ASSERT_OK(bootstrap_init(&b, s.io, &cluster, 1));
        for (unsigned i = 0; i < 6; i++) {
                ASSERT_EQ(bootstrap_next(&b)->avoided, i);
                stream.address = i + 1;
                ASSERT_EQ(bootstrap_n_places(&b, NULL), i == 0 ? 1 : 3);
                ASSERT_EQ(bootstrap_n_places(&b, &stream), 3);
                bootstrap_result(&b, -ETIMEDOUT, &stream);
                ASSERT_EQ(bootstrap_is_exhausted(&b), i >= 2);
        }
        bootstrap_done(&b);
        scene_end(&s);
}

/* A client pauses only after a round that is. */
TEST(each_round_in_which_nobody_is_of_use_comes_to_an_end) {
        static const struct address names[] = {
                { .host = (char *) "a", .port = 1 },
                { .host = (char *) "b", .port = 1 },
        };
        static const struct io_stream stream = { .n_addresses = 2, .address = 1 };
        struct bootstrap b;
        struct scene s;

        /* The second one was connected to, and has gone with the first. */
        scene_begin(&s, 1);
        ASSERT_OK(bootstrap_init(&b, s.io, names, 2));
        for (unsigned i = 0; i < 20; i++) {
                (void) bootstrap_next(&b);
                if (i == 1)
                        bootstrap_result(&b, 0, &stream);
                if (i > 0)
                        bootstrap_result(&b, -ECONNRESET, &stream);
                if (i > 4)
                        ASSERT_EQ(bootstrap_is_exhausted(&b), i % 2 == 1);
        }
        bootstrap_done(&b);

        /* It greets, and is of another cluster. */
        ASSERT_OK(bootstrap_init(&b, s.io, names, 1));
        for (unsigned i = 0; i < 20; i++) {
                (void) bootstrap_next(&b);
                bootstrap_result(&b, 0, &stream);
                bootstrap_result(&b, -EREMCHG, &stream);
                ASSERT_EQ(bootstrap_is_exhausted(&b), i > 0);
        }
        bootstrap_done(&b);
        scene_end(&s);
}

TEST(a_list_is_shuffled_and_goes_round) {
        static const struct address addresses[] = {
                { .host = (char *) "a", .port = 1 },
                { .host = (char *) "b", .port = 2 },
                { .path = (char *) "/c" },
        };
        unsigned first[3] = { 0 };

        for (uint64_t seed = 1; seed <= 60; seed++) {
                struct bootstrap b;
                struct scene s;
                unsigned seen = 0;
                char text[256];

                scene_begin(&s, seed);
                ASSERT_OK(bootstrap_init(&b, s.io, addresses, 3));
                for (unsigned round = 0; round < 2; round++)
                        for (unsigned i = 0; i < 3; i++) {
                                const struct address *a = bootstrap_next(&b);
                                unsigned which = a->path ? 2 : (unsigned) a->port - 1;

                                if (round == 0 && i == 0)
                                        first[which]++;
                                ASSERT_EQ(seen >> which & 1, round);
                                if (round == 0)
                                        seen |= 1u << which;
                                ASSERT_FALSE(bootstrap_is_exhausted(&b) && (round == 0 && i < 2));
                                bootstrap_result(&b, -ECONNREFUSED, /* s= */ NULL);
                                ASSERT_EQ(bootstrap_is_exhausted(&b), i == 2);
                                if (round == 0 && i == 2)
                                        seen = 7;
                        }
                ASSERT_ERROR(bootstrap_describe(&b, text, sizeof(text)), ENOTCONN);
                ASSERT_NOT_NULL(strstr(text, "a:1: Connection refused"));
                ASSERT_NOT_NULL(strstr(text, "unix:/c: Connection refused"));
                ASSERT_NOT_NULL(strstr(text, "is drmqd running?"));
                /* Two of three are up, say, and wait for the third. */
                (void) bootstrap_next(&b);
                bootstrap_result(&b, -EUNATCH, /* s= */ NULL);
                ASSERT_ERROR(bootstrap_describe(&b, text, sizeof(text)), ENOTCONN);
                ASSERT_NOT_NULL(strstr(text, "start the remaining nodes to bootstrap the cluster"));
                ASSERT_ERROR(bootstrap_describe(&b, text, 10), ENOTCONN);
                ASSERT_EQ(strlen(text), 9);
                bootstrap_done(&b);
                scene_end(&s);
        }
        for (unsigned i = 0; i < 3; i++)
                ASSERT_GT(first[i], 8);
}

TEST(session_and_call_survive_lack_of_memory) {
        static const struct address address = { .host = (char *) "node", .port = 9092 };
        struct scene s;

        scene_begin(&s, 1);
        FAULT_SWEEP {
                struct session *session = NULL;
                int r = session_new(s.io, &address, 1, &session);

                if (r < 0) {
                        ASSERT_ERROR(r, ENOMEM);
                        ASSERT_NULL(session);
                }
                session_free(session);
        }

        /* A call that cannot be begun leaves nothing behind; one that was begun ends. */
        for (unsigned n = 1; n < 8; n++) {
                struct asked a;
                int r;

                asked_begin(&a, &s);
                (void) mem_fail_at(n);
                r = ask_status(&a, 10 * USEC_PER_SEC);
                (void) mem_fail_at(0);
                if (r < 0)
                        ASSERT_ERROR(r, ENOMEM);
                else {
                        scene_run(&s, 11 * USEC_PER_SEC);
                        ASSERT_EQ(a.n_done, 1);
                }
                ASSERT_FALSE(call_is_pending(&a.call));
                asked_end(&a);
        }
        scene_end(&s);
}

/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Links between nodes, in the simulated world: each node is a process with nothing but its links.
 * That a broker's connection becomes one is tested in test-broker-peer.c.
 */

#include <inttypes.h>

#include "base/feature-level.h"
#include "base/logging.h"
#include "drmqd/core/peer/peer-internal.h"
#include "drmqd/core/peer/raft-row.h"
#include "proto/drmq.pb-c.h"
#include "proto/message.h"
#include "tests/lib/test.h"
#include "tests/sim/world/world.h"

#define WAIT_USEC (30 * USEC_PER_SEC)
#define N_NODES_MAX 3u

static const uint8_t cluster_1[PEER_CLUSTER_ID_BYTES] = { 1, 1 };
static const uint8_t cluster_2[PEER_CLUSTER_ID_BYTES] = { 2, 2 };
static const uint8_t no_cluster[PEER_CLUSTER_ID_BYTES];
static const char secret[] = "a secret of the cluster";

struct node;

/* A connection whose first frame is awaited. */
struct door {
        struct list link;
        struct node *node;
        struct io_stream *stream;
        struct frame_reader in;
        struct frame_queue out;
        bool is_greeted;
};

struct node {
        struct cluster *cluster;
        uint64_t id;
        char address[32];
        struct peers_config config;
        struct sim_process *process; /* NULL: it is down */
        struct peers *peers;
        struct list doors;

        unsigned n_up[_PEER_LANE_MAX], n_down[_PEER_LANE_MAX];
        bool is_up[_PEER_LANE_MAX][N_NODES_MAX + 1];
        int error; /* of the last link that ended */
        unsigned n_rows, n_appends, n_room, n_requests, n_gone;
        unsigned n_rows_before_append; /* the rows there were when the first append came */
        uint64_t last_index;           /* of the last append */
        bool is_out_of_order;
        size_t append_bytes;
        uint64_t pull_bytes; /* appends that are sent as long as there is room */
        uint64_t pulled_index;
        enum drmq_error refused;
        char refused_text[PEER_REFUSAL_MAX];
        uint64_t member_incarnation; /* that a log names */
        bool holds;                  /* requests are not answered */
        size_t answer_bytes;         /* behind each answer */
};

struct cluster {
        struct sim_trace trace;
        struct sim_world *world;
        struct node nodes[N_NODES_MAX];
};

/* ---- Events ---- */

static void on_rows(void *userdata, const struct raft_message *rows, size_t n) {
        struct node *node = userdata;

        for (size_t i = 0; i < n; i++) {
                ASSERT_EQ(rows[i].to, node->id);
                ASSERT_NE(rows[i].kind, RAFT_APPEND);
        }
        node->n_rows += (unsigned) n;
}

static void on_append(void *userdata, const struct raft_message *row, struct slice body) {
        struct node *node = userdata;

        if (node->n_appends++ == 0)
                node->n_rows_before_append = node->n_rows;
        node->is_out_of_order = node->is_out_of_order || row->index <= node->last_index;
        node->last_index = row->index;
        node->append_bytes += body.size;
        if (body.size > 0)
                ASSERT_LE(body.buf->capacity, 2 * body.size);
        for (size_t i = 0; i < body.size; i += 997)
                ASSERT_EQ(body.data[i], (uint8_t) row->index);
}

static void answer(struct node *node, struct link *l, uint64_t correlation) {
        Drmq__Proto__NodesResponse m = DRMQ__PROTO__NODES_RESPONSE__INIT;
        struct byte_writer w;

        m.node_id = node->id;
        byte_writer_init(&w, 0);
        ASSERT_OK(message_pack(&m, &w));
        if (node->answer_bytes > 0) {
                struct buf *b = buf_new(node->answer_bytes);
                struct slice body = slice_of(b, b->data, node->answer_bytes);

                memset(b->data, 0, node->answer_bytes);
                ASSERT_OK(link_answer(
                        l, FRAME_BIRTH, correlation, w.data, w.size, NULL, 0, &body, 1));
                slice_done(&body);
                buf_unref(b);
        } else
                ASSERT_OK(
                        link_answer(l, FRAME_BIRTH, correlation, w.data, w.size, NULL, 0, NULL, 0));
        byte_writer_done(&w);
}

struct held {
        struct list link;
};

static void on_request(void *userdata, struct link *l, struct frame *f) {
        struct node *node = userdata;
        struct held *h;

        ASSERT_EQ(f->type, FRAME_BIRTH);
        node->n_requests++;
        if (!node->holds) {
                answer(node, l, f->correlation);
                return;
        }
        h = new0(struct held, 1);
        ASSERT_NOT_NULL(h);
        list_append(link_requests(l), &h->link);
        link_count_request(l, 1);
}

static void on_requests_gone(void *userdata, struct list *requests) {
        struct node *node = userdata;

        for (struct held *h; (h = list_pop(requests, struct held, link)); mem_free(h))
                node->n_gone++;
}

static void pull(struct node *node, uint64_t to);

static void on_link(void *userdata, const struct peer_event *e) {
        struct node *node = userdata;

        /* An end is told before the next beginning. Strangers may say any number, and come once. */
        if (e->node_id <= N_NODES_MAX) {
                bool *is_up = &node->is_up[e->lane][e->node_id];

                ASSERT_EQ(*is_up, e->error != 0);
                *is_up = e->error == 0;
        }
        if (e->error == 0) {
                node->n_up[e->lane]++;
                if (e->lane == PEER_CONTROL && node->pull_bytes > 0)
                        pull(node, e->node_id);
                return;
        }
        ASSERT_NOT_NULL(e->why);
        node->n_down[e->lane]++;
        node->error = e->error;
}

static void on_room(void *userdata, uint64_t node_id, uint64_t incarnation, uint64_t group) {
        struct node *node = userdata;

        (void) group;
        ASSERT_TRUE(peers_has_room(node->peers, node_id, incarnation));
        node->n_room++;
        pull(node, node_id);
}

static void on_refused(void *userdata, uint64_t node_id, enum drmq_error code, const char *text) {
        struct node *node = userdata;

        (void) node_id;
        node->refused = code;
        (void) snprintf(node->refused_text, sizeof(node->refused_text), "%s", text);
}

static bool is_member(void *userdata, uint64_t node_id, uint64_t incarnation) {
        struct node *node = userdata;

        (void) node_id;
        return node->member_incarnation != 0 && incarnation == node->member_incarnation;
}

static void on_event_done(void *userdata) {
        struct node *node = userdata;

        peers_settle(node->peers);
}

static const struct peers_events events = {
        .on_rows = on_rows,
        .on_append = on_append,
        .on_request = on_request,
        .on_requests_gone = on_requests_gone,
        .on_link = on_link,
        .on_room = on_room,
        .on_refused = on_refused,
        .is_member = is_member,
        .on_event_done = on_event_done,
};

/* ---- Doors ---- */

static void door_free(struct door *d) {
        list_remove(&d->link);
        frame_reader_done(&d->in);
        frame_queue_done(&d->out);
        io_stream_close(d->stream);
        mem_free(d);
}

/* Return: 1 go on; 0 it waits; negative: it is over. */
static int door_next(struct door *d) {
        uint8_t greeting[GREETING_BYTES], reply[GREETING_BYTES];
        struct frame f;
        int r;

        if (!d->is_greeted) {
                r = frame_reader_take(&d->in, greeting, sizeof(greeting));
                if (r <= 0)
                        return r;
                ASSERT_OK(greeting_answer(greeting, reply));
                d->is_greeted = true;
                return frame_queue_bytes(&d->out, reply, sizeof(reply)) < 0 ? -ENOMEM : 1;
        }

        r = frame_reader_next(&d->in, &f);
        if (r <= 0)
                return r;
        ASSERT_EQ(f.type, FRAME_PEER_HELLO);
        r = peers_accept(d->node->peers, d->stream, &d->in, &d->out, &f);
        frame_done(&f);
        if (r >= 0)
                d->stream = NULL;
        return -ECANCELED;
}

static void door_on_stream(struct io_stream *s, unsigned happened, void *userdata) {
        struct door *d = userdata;
        struct node *node = d->node;
        size_t n_space;
        uint8_t *p;
        ssize_t n;
        int r;

        (void) happened;
        n = frame_reader_space(&d->in, &p, &n_space) < 0 ? -ENOMEM : io_stream_read(s, p, n_space);
        if (n == -EAGAIN)
                return;
        r = n > 0 ? 1 : -ECONNRESET;
        if (n > 0)
                frame_reader_commit(&d->in, (size_t) n);
        while (r > 0)
                r = door_next(d);
        if (r < 0)
                door_free(d);
        peers_settle(node->peers);
}

static void on_accept(void *userdata, struct io_stream *s) {
        struct node *node = userdata;
        struct door *d = new0(struct door, 1);

        if (!d) {
                io_stream_close(s);
                return;
        }
        d->node = node;
        d->stream = s;
        frame_reader_init(&d->in, FRAME_BYTES_MAX, 65536);
        frame_reader_expect(&d->in, GREETING_BYTES);
        frame_queue_init(&d->out);
        list_append(&node->doors, &d->link);
        s->handler = door_on_stream;
        s->userdata = d;
        io_stream_want(s, IO_STREAM_READABLE);
}

/* ---- Nodes ---- */

static void node_start(struct node *n) {
        ASSERT_OK(sim_process_new(n->cluster->world, n->address, NULL, NULL, NULL, &n->process));
        sim_process_port(n->process)->machine = (unsigned) n->id;
        n->config.io = sim_process_io(n->process);
        ASSERT_OK(peers_new(&n->config, &events, n, &n->peers));
        list_init(&n->doors);
        sim_port_listen(sim_process_port(n->process), n->address, on_accept, n);
}

static void node_end(struct node *n, bool is_silent) {
        if (!n->process)
                return;
        sim_process_kill(n->process, is_silent);
        n->peers = peers_free(n->peers);
        memset(n->is_up, 0, sizeof(n->is_up));
        while (!list_is_empty(&n->doors))
                door_free(list_first(&n->doors, struct door, link));
        n->process = sim_process_free(n->process);
}

/* All know each other, unless a test says otherwise. */
static void node_name_all(struct node *n) {
        struct peer_node list[N_NODES_MAX];

        for (size_t i = 0; i < N_NODES_MAX; i++)
                list[i] = (struct peer_node){
                        .node_id = i + 1,
                        .address = n->cluster->nodes[i].address,
                };
        ASSERT_OK(peers_set(n->peers, list, N_NODES_MAX));
        peers_settle(n->peers);
}

static void node_name(struct node *n, const struct peer_node *list, size_t n_list) {
        ASSERT_OK(peers_set(n->peers, list, n_list));
        peers_settle(n->peers);
}

static void cluster_init(struct cluster *c, uint64_t seed) {
        *c = (struct cluster){};
        sim_trace_init(&c->trace,
                       /* is_hashed= */ false,
                       /* is_printed= */ getenv("DRMQ_TEST_TRACE") != NULL);
        ASSERT_OK(sim_world_new(seed, &c->trace, &c->world));
        sim_world_net(c->world)->config.break_per_million = 0;
        sim_world_net(c->world)->config.late_per_million = 0;
        for (size_t i = 0; i < N_NODES_MAX; i++) {
                struct node *n = c->nodes + i;

                n->cluster = c;
                n->id = i + 1;
                (void) snprintf(n->address, sizeof(n->address), "n%zu:9092", i + 1);
                list_init(&n->doors);
                n->config = (struct peers_config){
                        .node_id = n->id,
                        .incarnation = 100 + n->id,
                        .address = n->address,
                        .version = "1.0",
                        .whole_bytes = PEER_WHOLE_BYTES_DEFAULT,
                        .feature_level_min = FEATURE_LEVEL_FLOOR,
                        .feature_level_max = FEATURE_LEVEL_FLOOR,
                };
                memcpy(n->config.cluster_id, cluster_1, sizeof(cluster_1));
        }
}

static void cluster_done(struct cluster *c) {
        for (size_t i = 0; i < N_NODES_MAX; i++)
                node_end(c->nodes + i, /* is_silent= */ false);
        c->world = sim_world_free(c->world);
}

static void run(struct cluster *c, usec_t usec) {
        sim_world_run_until(c->world, sim_world_now(c->world) + usec);
}

#define WAIT_FOR(c, condition)                                                                     \
        do {                                                                                       \
                usec_t _until = sim_world_now((c)->world) + WAIT_USEC;                             \
                while (!(condition) && sim_world_step((c)->world, _until))                         \
                        ;                                                                          \
                if (!(condition))                                                                  \
                        test_fail(__FILE__, __LINE__, "%s does not come", #condition);             \
        } while (0)

static struct peer_status status_of(struct node *n, uint64_t id) {
        struct peer_status s;

        for (size_t i = 0; i < peers_n(n->peers); i++) {
                peers_status(n->peers, i, &s);
                if (s.node_id == id)
                        return s;
        }
        test_fail(__FILE__, __LINE__, "node %" PRIu64 " is not known", id);
}

static bool stand(struct node *a, struct node *b) {
        return a->peers && b->peers && peers_is_up(a->peers, b->id) &&
               peers_is_up(b->peers, a->id) && status_of(a, b->id).has_bulk &&
               status_of(b, a->id).has_bulk;
}

/* Nodes 1 and 2, that know each other. */
static void begin_two(struct cluster *c) {
        node_start(c->nodes);
        node_start(c->nodes + 1);
        node_name_all(c->nodes);
        node_name_all(c->nodes + 1);
}

static struct raft_message row(const struct node *from, const struct node *to, unsigned kind) {
        return (struct raft_message){
                .kind = kind,
                .group = 1,
                .from = from->id,
                .from_incarnation = from->config.incarnation,
                .to = to->id,
                .to_incarnation = to->config.incarnation,
                .term = 7,
        };
}

static int send_append(struct node *from, const struct node *to, uint64_t index, size_t n_bytes) {
        struct raft_message m = row(from, to, RAFT_APPEND);
        struct buf *b = buf_new(n_bytes);
        struct slice s = { .buf = b, .data = b->data, .size = n_bytes };
        int r;

        memset(b->data, (uint8_t) index, n_bytes);
        m.index = index;
        r = peers_send_append(from->peers, &m, &s, 1);
        slice_done(&s);
        return r;
}

static void pull(struct node *node, uint64_t to) {
        const struct node *other = node->cluster->nodes + to - 1;

        while (node->pull_bytes > 0 && peers_has_room(node->peers, to, other->config.incarnation)) {
                const size_t n = MIN(node->pull_bytes, UINT64_C(100000));

                ASSERT_OK(send_append(node, other, ++node->pulled_index, n));
                node->pull_bytes -= n;
        }
}

/* ---- Links ---- */

TEST(two_nodes_hold_both_lanes) {
        struct cluster c;

        cluster_init(&c, 1);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        run(&c, 10 * USEC_PER_SEC);
        for (unsigned i = 0; i < 2; i++) {
                struct peer_status s = status_of(c.nodes + i, 2 - i);

                ASSERT_EQ(c.nodes[i].n_up[PEER_CONTROL], 1);
                ASSERT_EQ(c.nodes[i].n_up[PEER_BULK], 1);
                ASSERT_EQ(c.nodes[i].n_down[PEER_CONTROL], 0);
                ASSERT_STREQ(s.version, "1.0");
                ASSERT_GT(s.rtt_usec, 0);
                ASSERT_LT(s.rtt_usec, 100 * USEC_PER_MSEC);
                ASSERT_GT(s.received_bytes, 0);
                ASSERT_EQ(s.n_links, 1);
                ASSERT_STREQ(s.error, "");
                ASSERT_TRUE(s.has_hears);
                ASSERT_EQ(s.n_hears, 1);
                ASSERT_EQ(s.hears[0], c.nodes[i].id);
        }
        cluster_done(&c);
}

TEST(rows_and_appends_arrive) {
        struct cluster c;
        struct raft_message m;

        cluster_init(&c, 2);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        m = row(c.nodes, c.nodes + 1, RAFT_HEARTBEAT);
        for (unsigned i = 0; i < 100; i++)
                peers_send(c.nodes[0].peers, &m);
        ASSERT_OK(send_append(c.nodes, c.nodes + 1, 5, 3000000));
        peers_settle(c.nodes[0].peers);
        WAIT_FOR(&c, c.nodes[1].n_appends == 1);
        ASSERT_EQ(c.nodes[1].n_rows, 100);
        ASSERT_EQ(c.nodes[1].append_bytes, 3000000);

        /* small ones, of which many wait in a follower's memory: see on_append() */
        for (uint64_t i = 6; i < 100; i++)
                ASSERT_OK(send_append(c.nodes, c.nodes + 1, i, 200));
        peers_settle(c.nodes[0].peers);
        WAIT_FOR(&c, c.nodes[1].n_appends == 95);
        cluster_done(&c);
}

TEST(links_come_back_after_a_cut) {
        struct cluster c;

        cluster_init(&c, 3);
        begin_two(&c);
        for (unsigned i = 1; i <= 20; i++) {
                WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
                ASSERT_EQ(c.nodes[0].n_up[PEER_CONTROL], i);
                ASSERT_EQ(c.nodes[0].n_down[PEER_CONTROL], i - 1);
                (void) sim_port_break(sim_process_port(c.nodes[i % 2].process));
                WAIT_FOR(&c, c.nodes[0].n_down[PEER_CONTROL] == i);
        }
        cluster_done(&c);
}

TEST(a_node_that_was_killed_is_dialed_until_it_is_back) {
        struct cluster c;
        usec_t begun;

        cluster_init(&c, 4);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        begun = sim_world_now(c.world);
        node_end(c.nodes, /* is_silent= */ false);
        WAIT_FOR(&c, c.nodes[1].n_down[PEER_CONTROL] == 1);
        /* the kernel says so at once */
        ASSERT_LT(sim_world_now(c.world) - begun, 200 * USEC_PER_MSEC);
        ASSERT_EQ(c.nodes[1].error, -ECONNRESET);

        run(&c, 20 * USEC_PER_SEC);
        ASSERT_FALSE(peers_is_up(c.nodes[1].peers, 1));
        ASSERT_NE(status_of(c.nodes + 1, 1).error[0], '\0');
        node_start(c.nodes);
        node_name_all(c.nodes);
        begun = sim_world_now(c.world);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        ASSERT_LT(sim_world_now(c.world) - begun, 2 * PEER_BACKOFF_MAX_USEC);
        cluster_done(&c);
}

TEST(silence_ends_a_link_and_it_comes_back_when_it_is_over) {
        struct cluster c;
        usec_t begun;

        cluster_init(&c, 5);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        begun = sim_world_now(c.world);
        sim_net_cut(sim_world_net(c.world), 1, 2, /* is_silent= */ true);
        sim_net_cut(sim_world_net(c.world), 2, 1, /* is_silent= */ true);
        WAIT_FOR(&c, c.nodes[0].n_down[PEER_CONTROL] == 1 && c.nodes[1].n_down[PEER_CONTROL] == 1);
        ASSERT_GE(sim_world_now(c.world) - begun, PEER_SILENCE_USEC - 2 * PEER_PING_USEC);
        ASSERT_LE(sim_world_now(c.world) - begun, PEER_SILENCE_USEC + PEER_PING_USEC);
        ASSERT_EQ(c.nodes[0].error, -ETIMEDOUT);
        ASSERT_FALSE(status_of(c.nodes, 2).has_bulk);

        run(&c, 10 * USEC_PER_SEC);
        sim_net_heal(sim_world_net(c.world), 1, 2);
        sim_net_heal(sim_world_net(c.world), 2, 1);
        begun = sim_world_now(c.world);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        ASSERT_LT(sim_world_now(c.world) - begun, 5 * USEC_PER_SEC);
        cluster_done(&c);
}

/* ---- Who is refused ---- */

/* They never come together; @a is told why, as far as it is told anything. */
static void run_refused(struct cluster *c) {
        begin_two(c);
        run(c, 5 * USEC_PER_SEC);
        ASSERT_EQ(c->nodes[0].n_up[PEER_CONTROL], 0);
        ASSERT_EQ(c->nodes[1].n_up[PEER_CONTROL], 0);
        ASSERT_EQ(c->nodes[0].n_up[PEER_BULK], 0);
        ASSERT_EQ(c->nodes[1].n_up[PEER_BULK], 0);
}

static void has_said(struct node *n, const char *what) {
        const char *text = status_of(n, 3 - n->id).error;

        if (!strstr(text, what))
                test_fail(__FILE__, __LINE__, "\"%s\" does not say \"%s\"", text, what);
        ASSERT_NOT_NULL(strstr(text, "1 at n1:9092"));
        ASSERT_NOT_NULL(strstr(text, "2 at n2:9092"));
}

TEST(a_foreign_cluster_is_refused_and_named) {
        struct cluster c;

        cluster_init(&c, 11);
        memcpy(c.nodes[1].config.cluster_id, cluster_2, sizeof(cluster_2));
        run_refused(&c);
        has_said(c.nodes, "cluster 01010000000000000000000000000000");
        has_said(c.nodes + 1, "cluster 02020000000000000000000000000000");
        ASSERT_EQ(c.nodes[0].refused, DRMQ_ERROR_WRONG_CLUSTER);
        ASSERT_EQ(c.nodes[1].refused, DRMQ_ERROR_WRONG_CLUSTER);
        cluster_done(&c);
}

static void on_foreign(void *userdata, const struct log_record *record) {
        unsigned *n_refusals = userdata;

        *n_refusals += strstr(record->text, "belongs to cluster") != NULL;
}

/* Who has lost its cluster looks for the others where the log says, and where it was told itself, in turn. */
TEST(why_a_node_is_refused_is_said_once_wherever_it_is_looked_for) {
        for (unsigned who = 0; who < 2; who++) {
                const char *const addresses[2][2] = { { "n2:9092", "n2" }, { "n1:9092", "n1" } };
                unsigned n_told = 0;
                const struct tracer tracer = { .emit = on_foreign, .userdata = &n_told };
                struct cluster c;

                cluster_init(&c, 14 + who);
                memcpy(c.nodes[1].config.cluster_id, cluster_2, sizeof(cluster_2));
                c.nodes[who].config.tracer = &tracer;
                node_start(c.nodes);
                node_start(c.nodes + 1);
                for (unsigned i = 0; i < 20; i++) {
                        const struct peer_node nodes[] = {
                                { .node_id = 2 - who, .address = addresses[who][i % 2] },
                                { .address = addresses[who][i % 2] },
                        };

                        node_name(c.nodes + who, nodes, ELEMENTSOF(nodes));
                        run(&c, 2 * USEC_PER_SEC);
                }
                ASSERT_EQ(n_told, 1);
                cluster_done(&c);
        }
}

TEST(the_same_secret_lets_in) {
        struct cluster c;

        cluster_init(&c, 12);
        for (unsigned i = 0; i < 2; i++) {
                c.nodes[i].config.secret = secret;
                c.nodes[i].config.secret_bytes = sizeof(secret);
                c.nodes[i].config.must_have_secret = true;
        }
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        cluster_done(&c);
}

TEST(another_secret_is_refused) {
        struct cluster c;

        cluster_init(&c, 13);
        c.nodes[0].config.secret = secret;
        c.nodes[0].config.secret_bytes = sizeof(secret);
        c.nodes[1].config.secret = secret;
        c.nodes[1].config.secret_bytes = sizeof(secret) - 2;
        run_refused(&c);
        has_said(c.nodes + 1, "secret differs");
        cluster_done(&c);
}

static void on_log(void *userdata, const struct log_record *record) {
        unsigned *n_refusals = userdata;

        *n_refusals += strstr(record->text, "secret") != NULL;
}

TEST(of_those_who_prove_nothing_people_are_told_now_and_then) {
        unsigned n_dialing = 0, n_accepting = 0;
        const struct tracer dialing = { .emit = on_log, .userdata = &n_dialing };
        const struct tracer accepting = { .emit = on_log, .userdata = &n_accepting };
        struct cluster c;

        cluster_init(&c, 18);
        c.nodes[0].config.secret = secret;
        c.nodes[0].config.secret_bytes = sizeof(secret);
        c.nodes[0].config.tracer = &accepting;
        c.nodes[1].config.tracer = &dialing;
        begin_two(&c);
        run(&c, 60 * USEC_PER_SEC);
        ASSERT_EQ(n_dialing, 1);   /* the reason stays the same */
        ASSERT_EQ(n_accepting, 6); /* every ten seconds */
        cluster_done(&c);

        n_dialing = n_accepting = 0;
        cluster_init(&c, 19);
        c.nodes[1].config.secret = secret;
        c.nodes[1].config.secret_bytes = sizeof(secret);
        c.nodes[1].config.tracer = &dialing;
        begin_two(&c);
        run(&c, 60 * USEC_PER_SEC);
        ASSERT_EQ(n_dialing, 1);
        cluster_done(&c);
}

TEST(no_secret_is_refused_by_who_has_one) {
        for (unsigned who = 0; who < 2; who++) {
                struct cluster c;

                cluster_init(&c, 14 + who);
                c.nodes[who].config.secret = secret;
                c.nodes[who].config.secret_bytes = sizeof(secret);
                run_refused(&c);
                has_said(c.nodes + 1, "cluster secret");
                cluster_done(&c);
        }
}

TEST(without_the_secret_that_it_needs_a_node_neither_dials_nor_lets_in) {
        for (unsigned who = 0; who < 2; who++) {
                struct cluster c;

                cluster_init(&c, 16 + who);
                c.nodes[who].config.must_have_secret = true;
                run_refused(&c);
                cluster_done(&c);
        }
}

TEST(an_old_incarnation_is_refused_and_its_words_name_both) {
        for (unsigned who = 0; who < 2; who++) {
                const struct peer_node known = {
                        .node_id = 2 - who,
                        .incarnation = 999,
                        .address = who == 0 ? "n2:9092" : "n1:9092",
                };
                struct cluster c;

                cluster_init(&c, 20 + who);
                node_start(c.nodes);
                node_start(c.nodes + 1);
                node_name(c.nodes + who, &known, 1);
                node_name_all(c.nodes + (1 - who));
                WAIT_FOR(&c, c.nodes[1 - who].refused == DRMQ_ERROR_WRONG_INCARNATION);
                has_said(c.nodes + who, "e703000000000000"); /* as the directory has it */
                run(&c, 5 * USEC_PER_SEC);
                ASSERT_EQ(c.nodes[0].n_up[PEER_CONTROL] + c.nodes[1].n_up[PEER_CONTROL], 0);

                /* but for one that a log names */
                c.nodes[who].member_incarnation = 102 - who;
                WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
                cluster_done(&c);
        }
}

TEST(a_removed_node_is_told_whoever_dials) {
        for (unsigned who = 0; who < 2; who++) {
                const struct peer_node removed = {
                        .node_id = 2 - who,
                        .address = who == 0 ? "n2:9092" : "n1:9092",
                        .is_removed = true,
                };
                struct cluster c;

                cluster_init(&c, 22 + who);
                node_start(c.nodes);
                node_start(c.nodes + 1);
                node_name_all(c.nodes + (1 - who));
                node_name(c.nodes + who, &removed, 1);
                WAIT_FOR(&c, c.nodes[1 - who].refused == DRMQ_ERROR_REMOVED);
                ASSERT_NOT_NULL(strstr(c.nodes[1 - who].refused_text, "removed"));
                run(&c, 5 * USEC_PER_SEC);
                ASSERT_EQ(c.nodes[0].n_up[PEER_CONTROL] + c.nodes[1].n_up[PEER_CONTROL], 0);
                cluster_done(&c);
        }
}

/* A connection that is reset takes what was on its way with it, now and then. The one that is removed
 * does not dial. */
TEST(a_removed_node_is_told_again_where_the_first_word_may_be_lost) {
        static const struct peer_node removed = {
                .node_id = 1,
                .address = "n1:9092",
                .is_removed = true,
        };

        for (uint64_t seed = 0; seed < 60; seed++) {
                struct cluster c;

                cluster_init(&c, 1000 + seed);
                begin_two(&c);
                node_name(c.nodes + 1, &removed, 1);
                run(&c, 120 * USEC_PER_SEC);
                ASSERT_EQ(c.nodes[0].refused, DRMQ_ERROR_REMOVED);
                cluster_done(&c);
        }
}

TEST(a_node_that_is_removed_while_it_is_connected_is_told) {
        for (unsigned who = 0; who < 2; who++) {
                struct peer_node removed = {
                        .node_id = 2 - who,
                        .address = who == 0 ? "n2:9092" : "n1:9092",
                        .is_removed = true,
                };
                struct cluster c;

                cluster_init(&c, 24 + who);
                begin_two(&c);
                WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
                /* over the link that stands: there is no other way */
                for (unsigned i = 0; i < 2; i++)
                        sim_port_unlisten(sim_process_port(c.nodes[i].process));
                node_name(c.nodes + who, &removed, 1);
                WAIT_FOR(&c, c.nodes[1 - who].refused == DRMQ_ERROR_REMOVED);
                for (unsigned i = 0; i < 2; i++)
                        sim_port_listen(sim_process_port(c.nodes[i].process),
                                        c.nodes[i].address,
                                        on_accept,
                                        c.nodes + i);
                run(&c, 60 * USEC_PER_SEC);
                ASSERT_EQ(c.nodes[who].n_up[PEER_CONTROL], 1);

                /* taken back */
                removed.is_removed = false;
                node_name(c.nodes + who, &removed, 1);
                node_name_all(c.nodes + (1 - who));
                WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
                cluster_done(&c);
        }
}

TEST(who_was_removed_in_another_life_may_ask_to_be_let_in) {
        const struct peer_node removed = {
                .node_id = 2,
                .incarnation = 999,
                .address = "n2:9092",
                .is_removed = true,
        };
        struct cluster c;

        cluster_init(&c, 25);
        memcpy(c.nodes[1].config.cluster_id, no_cluster, sizeof(no_cluster));
        begin_two(&c);
        WAIT_FOR(&c, c.nodes[1].n_up[PEER_BULK] == 1);
        node_name(c.nodes, &removed, 1); /* it is heard late */
        run(&c, 5 * USEC_PER_SEC);
        ASSERT_EQ(c.nodes[1].refused, DRMQ_ERROR_NONE);
        ASSERT_EQ(c.nodes[1].n_down[PEER_BULK], 0);
        cluster_done(&c);
}

/* It may lead what the other one would hear of it from. */
TEST(who_was_let_in_again_is_known_to_who_has_only_heard_of_the_removal) {
        for (unsigned who = 0; who < 2; who++) {
                const struct peer_node removed = {
                        .node_id = 2 - who,
                        .incarnation = 999,
                        .address = who == 0 ? "n2:9092" : "n1:9092",
                        .is_removed = true,
                };
                struct cluster c;

                cluster_init(&c, 80 + who);
                node_start(c.nodes);
                node_start(c.nodes + 1);
                node_name(c.nodes + who, &removed, 1);
                node_name_all(c.nodes + (1 - who));
                WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
                node_name(c.nodes + who, &removed, 1); /* it has heard nothing yet */
                run(&c, 60 * USEC_PER_SEC);
                ASSERT_TRUE(stand(c.nodes, c.nodes + 1));
                ASSERT_EQ(c.nodes[who].n_down[PEER_CONTROL], 0);
                cluster_done(&c);
        }
}

/* Both nodes report the levels and the remedy, whichever of them dials, and whichever has a secret. */
TEST(no_common_feature_level_is_refused) {
        for (unsigned i = 0; i < 16; i++) {
                const unsigned low = i & 1;
                const bool is_below_floor = i & 8;
                struct cluster c;

                cluster_init(&c, 26 + i);
                for (unsigned k = 0; k < 2; k++)
                        if (i & (2u << k)) {
                                c.nodes[k].config.secret = secret;
                                c.nodes[k].config.secret_bytes = sizeof(secret);
                        }
                if (is_below_floor) {
                        c.nodes[low].config.feature_level_min = 1;
                        c.nodes[low].config.feature_level_max--;
                } else {
                        c.nodes[1 - low].config.feature_level_min++;
                        c.nodes[1 - low].config.feature_level_max++;
                }
                run_refused(&c);
                for (unsigned k = 0; k < 2; k++) {
                        const char *text = status_of(c.nodes + k, 2 - k).error;

                        ASSERT_NOT_NULL(strstr(text, "no level in common"));
                        ASSERT_NOT_NULL(strstr(text, low == 0 ? "limits node 1" : "limits node 2"));
                        ASSERT_NOT_NULL(
                                strstr(text, is_below_floor ? "stop all nodes" : "upgrade it"));
                }
                cluster_done(&c);
        }
}

TEST(one_common_feature_level_is_enough) {
        for (unsigned who = 0; who < 2; who++) {
                struct cluster c;

                cluster_init(&c, 26);
                c.nodes[who].config.feature_level_min = 1;
                c.nodes[1 - who].config.feature_level_max++;
                begin_two(&c);
                WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
                cluster_done(&c);
        }
}

TEST(another_node_than_was_expected_is_refused) {
        const struct peer_node wrong = { .node_id = 1, .address = "n3:9092" };
        struct cluster c;

        cluster_init(&c, 27);
        node_start(c.nodes + 1);
        node_start(c.nodes + 2);
        node_name(c.nodes + 1, &wrong, 1);
        run(&c, 2 * USEC_PER_SEC);
        ASSERT_EQ(c.nodes[1].n_up[PEER_CONTROL] + c.nodes[1].n_up[PEER_BULK], 0);
        ASSERT_STREQ(status_of(c.nodes + 1, 1).error,
                     "Node 1 was expected at n3:9092, but node 3 is running there");
        cluster_done(&c);
}

TEST(two_nodes_of_one_number_are_refused) {
        const struct peer_node other = { .address = "n2:9092" };
        struct cluster c;

        cluster_init(&c, 28);
        c.nodes[1].config.node_id = 1;
        /* A new node. In the same cluster it would be a replacement, which the old node may query. */
        memset(c.nodes[1].config.cluster_id, 0, sizeof(cluster_1));
        node_start(c.nodes);
        node_start(c.nodes + 1);
        node_name(c.nodes, &other, 1);
        WAIT_FOR(&c,
                 c.nodes[1].peers && peers_n_strangers(c.nodes[1].peers, NULL) == 0 &&
                         c.nodes[1].refused == DRMQ_ERROR_NOT_PERMITTED);
        ASSERT_NOT_NULL(strstr(c.nodes[1].refused_text, "--node-id"));
        cluster_done(&c);
}

/* Both would vote, and keep, as one. Where the first one has gone, the other is as good. */
TEST(a_copy_of_a_directory_is_refused_while_the_node_is_up) {
        struct cluster c;

        cluster_init(&c, 29);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        c.nodes[2].config.node_id = c.nodes[1].config.node_id;
        c.nodes[2].config.incarnation = c.nodes[1].config.incarnation;
        node_start(c.nodes + 2);
        node_name(c.nodes + 2, &(struct peer_node){ .node_id = 1, .address = "n1:9092" }, 1);
        WAIT_FOR(&c, c.nodes[2].refused == DRMQ_ERROR_FENCED);
        ASSERT_NOT_NULL(
                strstr(c.nodes[2].refused_text, "n3:9092 uses a copy of the data directory"));
        ASSERT_NOT_NULL(strstr(c.nodes[2].refused_text, "running at n2:9092"));
        run(&c, 20 * USEC_PER_SEC);
        ASSERT_EQ(c.nodes[0].n_up[PEER_CONTROL], 1);
        ASSERT_EQ(c.nodes[0].n_up[PEER_BULK], 1);
        ASSERT_TRUE(stand(c.nodes, c.nodes + 1));

        node_end(c.nodes + 1, /* is_silent= */ true);
        WAIT_FOR(&c, c.nodes[2].n_up[PEER_CONTROL] == 1 && c.nodes[2].n_up[PEER_BULK] == 1);
        cluster_done(&c);
}

/* ---- Before a node belongs to a cluster ---- */

struct asking {
        struct peer_call call;
        unsigned n_done;
        int error;
        uint64_t answered_by;
        uint16_t type;
};

static void on_answer(struct peer_call *call, int error, const struct frame *f) {
        struct asking *a = call->userdata;
        Drmq__Proto__NodesResponse *m = NULL;

        a->n_done++;
        a->error = error;
        ASSERT_EQ(error == 0, f != NULL);
        if (!f)
                return;
        a->type = f->type;
        ASSERT_OK(
                message_unpack(&drmq__proto__nodes_response__descriptor, f->header, (void **) &m));
        a->answered_by = m->node_id;
        message_free(m);
}

static int
ask(struct node *n, const char *address, uint64_t id, struct asking *a, usec_t timeout_usec) {
        Drmq__Proto__NodesRequest m = DRMQ__PROTO__NODES_REQUEST__INIT;
        int r;

        *a = (struct asking){ .call = { .on_done = on_answer, .userdata = a } };
        r = address ? peers_call_address(
                              n->peers, address, &a->call, FRAME_BIRTH, &m, NULL, 0, timeout_usec)
                    : peers_call(n->peers, id, &a->call, FRAME_BIRTH, &m, NULL, 0, timeout_usec);
        peers_settle(n->peers);
        return r;
}

TEST(unborn_nodes_have_a_bulk_lane_and_the_other_when_they_are_born) {
        struct asking a;
        struct cluster c;

        cluster_init(&c, 31);
        memcpy(c.nodes[0].config.cluster_id, no_cluster, sizeof(no_cluster));
        memcpy(c.nodes[1].config.cluster_id, no_cluster, sizeof(no_cluster));
        begin_two(&c);
        WAIT_FOR(&c, c.nodes[0].n_up[PEER_BULK] == 1 && c.nodes[1].n_up[PEER_BULK] == 1);
        ASSERT_OK(ask(c.nodes, NULL, 2, &a, USEC_PER_SEC));
        WAIT_FOR(&c, a.n_done == 1);
        ASSERT_EQ(a.error, 0);
        ASSERT_EQ(a.answered_by, 2);

        peers_set_cluster(c.nodes[0].peers, cluster_1);
        peers_settle(c.nodes[0].peers);
        run(&c, 3 * USEC_PER_SEC);
        ASSERT_EQ(c.nodes[0].n_up[PEER_CONTROL], 0);
        ASSERT_TRUE(status_of(c.nodes, 2).has_bulk);
        peers_set_cluster(c.nodes[1].peers, cluster_1);
        peers_settle(c.nodes[1].peers);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        cluster_done(&c);
}

TEST(who_is_known_by_its_address_alone_can_be_asked) {
        const struct peer_node seeds[] = { { .address = "n1:9092" }, { .address = "n2:9092" } };
        struct asking a;
        struct cluster c;

        cluster_init(&c, 32);
        memcpy(c.nodes[0].config.cluster_id, no_cluster, sizeof(no_cluster));
        node_start(c.nodes);
        node_start(c.nodes + 1);
        node_name(c.nodes, seeds, 2); /* the first is itself */
        ASSERT_ERROR(ask(c.nodes, "n2:9092", 0, &a, USEC_PER_SEC), ENOTCONN);
        ASSERT_ERROR(ask(c.nodes, "n3:9092", 0, &a, USEC_PER_SEC), ENOTCONN);
        WAIT_FOR(&c, c.nodes[0].n_up[PEER_ASK] == 1);
        ASSERT_OK(ask(c.nodes, "n2:9092", 0, &a, USEC_PER_SEC));
        WAIT_FOR(&c, a.n_done == 1);
        ASSERT_EQ(a.answered_by, 2);
        run(&c, 10 * USEC_PER_SEC);
        ASSERT_EQ(c.nodes[0].n_up[PEER_ASK], 1);
        ASSERT_EQ(c.nodes[1].n_up[PEER_BULK], 0);
        ASSERT_EQ(peers_n(c.nodes[1].peers), 0);
        cluster_done(&c);
}

/* It would say that we do not belong to the cluster: to its own. */
TEST(a_node_of_another_cluster_is_not_asked) {
        const struct peer_node seeds[] = { { .address = "n2:9092" } };
        struct asking a;
        struct cluster c;

        cluster_init(&c, 33);
        c.nodes[0].config.cluster_id[0] ^= 1;
        node_start(c.nodes);
        node_start(c.nodes + 1);
        node_name(c.nodes, seeds, 1);
        run(&c, 10 * USEC_PER_SEC);
        ASSERT_EQ(c.nodes[0].n_up[PEER_ASK], 0);
        ASSERT_ERROR(ask(c.nodes, "n2:9092", 0, &a, USEC_PER_SEC), ENOTCONN);
        cluster_done(&c);
}

/* ---- Calls ---- */

TEST(a_call_that_is_not_answered_times_out) {
        struct asking a;
        struct cluster c;

        cluster_init(&c, 41);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        c.nodes[1].holds = true;
        ASSERT_OK(ask(c.nodes, NULL, 2, &a, USEC_PER_SEC));
        WAIT_FOR(&c, a.n_done == 1);
        ASSERT_EQ(a.error, -ETIMEDOUT);
        ASSERT_FALSE(peer_call_is_pending(&a.call));

        /* the lane said nothing meanwhile: it is made anew, and who was to answer hears of it */
        WAIT_FOR(&c, c.nodes[1].n_gone == 1);
        ASSERT_EQ(c.nodes[1].n_down[PEER_CONTROL], 0);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        c.nodes[1].holds = false;
        ASSERT_OK(ask(c.nodes, NULL, 2, &a, USEC_PER_SEC));
        WAIT_FOR(&c, a.n_done == 1);
        ASSERT_EQ(a.error, 0);
        cluster_done(&c);
}

TEST(a_call_ends_with_its_link_and_a_cancelled_one_never) {
        struct asking a, b, late;
        struct cluster c;

        cluster_init(&c, 42);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        c.nodes[1].holds = true;
        ASSERT_OK(ask(c.nodes, NULL, 2, &a, 10 * USEC_PER_SEC));
        ASSERT_OK(ask(c.nodes, NULL, 2, &b, 10 * USEC_PER_SEC));
        peers_call_cancel(&b.call);
        WAIT_FOR(&c, c.nodes[1].n_requests == 2);
        (void) sim_port_break(sim_process_port(c.nodes[1].process));
        WAIT_FOR(&c, a.n_done == 1);
        ASSERT_EQ(a.error, -ECONNRESET);
        ASSERT_EQ(b.n_done, 0);

        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        ASSERT_OK(ask(c.nodes, NULL, 2, &late, 10 * USEC_PER_SEC));
        node_end(c.nodes, /* is_silent= */ false);
        ASSERT_EQ(late.n_done, 1);
        ASSERT_EQ(late.error, -ECANCELED);
        cluster_done(&c);
}

/* ---- Bounds and order ---- */

TEST(urgent_rows_pass_by_appends_that_wait) {
        struct raft_message m;
        struct cluster c;

        cluster_init(&c, 51);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        m = row(c.nodes, c.nodes + 1, RAFT_HEARTBEAT);
        for (uint64_t i = 1; i <= 40; i++)
                ASSERT_OK(send_append(c.nodes, c.nodes + 1, i, 200000));
        peers_send(c.nodes[0].peers, &m);
        peers_settle(c.nodes[0].peers);

        /* once more, with a part of the appends on their way */
        WAIT_FOR(&c, c.nodes[1].n_appends == 3);
        ASSERT_EQ(c.nodes[1].n_rows_before_append, 1);
        peers_send(c.nodes[0].peers, &m);
        peers_settle(c.nodes[0].peers);
        WAIT_FOR(&c, c.nodes[1].n_rows == 2);
        ASSERT_LE(c.nodes[1].n_appends, 3 + 3);
        WAIT_FOR(&c, c.nodes[1].n_appends == 40);
        ASSERT_FALSE(c.nodes[1].is_out_of_order);
        cluster_done(&c);
}

/* The link takes a second for a megabyte. A row is sent every 100 ms while an append of 4 MB is on its way. */
TEST(who_sends_a_long_append_is_heard_meanwhile) {
        usec_t heard_usec, longest_usec = 0;
        unsigned n_rows = 0;
        struct raft_message m;
        struct cluster c;

        cluster_init(&c, 52);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        sim_net_set_link(sim_world_net(c.world), 1, 2, /* bytes_per_sec= */ 1000000, 0);
        m = row(c.nodes, c.nodes + 1, RAFT_HEARTBEAT);
        heard_usec = sim_world_now(c.world);
        ASSERT_OK(send_append(c.nodes, c.nodes + 1, 1, 4000000));
        ASSERT_OK(send_append(c.nodes, c.nodes + 1, 2, 1000));
        while (c.nodes[1].n_appends < 2) {
                peers_send(c.nodes[0].peers, &m);
                peers_settle(c.nodes[0].peers);
                run(&c, 100 * USEC_PER_MSEC);
                longest_usec = MAX(longest_usec, sim_world_now(c.world) - heard_usec);
                if (c.nodes[1].n_rows > n_rows)
                        heard_usec = sim_world_now(c.world);
                n_rows = c.nodes[1].n_rows;
        }
        ASSERT_FALSE(c.nodes[1].is_out_of_order);
        ASSERT_EQ(c.nodes[1].append_bytes, 4001000);
        ASSERT_LE(longest_usec, 600 * USEC_PER_MSEC);
        cluster_done(&c);
}

TEST(rows_of_one_turn_travel_in_one_frame) {
        struct raft_message m;
        struct cluster c;
        uint64_t before;

        cluster_init(&c, 52);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        before = status_of(c.nodes, 2).sent_bytes;
        m = row(c.nodes, c.nodes + 1, RAFT_VOTE);
        for (m.group = 0; m.group < 1000; m.group++)
                peers_send(c.nodes[0].peers, &m);
        peers_settle(c.nodes[0].peers);
        WAIT_FOR(&c, c.nodes[1].n_rows == 1000);
        ASSERT_LE(status_of(c.nodes, 2).sent_bytes - before,
                  1000 * sizeof(struct raft_row) + 2 * FRAME_PRELUDE_BYTES + 100);
        cluster_done(&c);
}

TEST(who_does_not_read_costs_no_more_than_a_window) {
        struct raft_message m;
        struct cluster c;
        size_t before;

        cluster_init(&c, 53);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        sim_net_cut(sim_world_net(c.world), 1, 2, /* is_silent= */ true);
        before = mem_bytes();
        c.nodes[0].pull_bytes = UINT64_C(1) << 40;
        pull(c.nodes, 2);
        peers_settle(c.nodes[0].peers);
        m = row(c.nodes, c.nodes + 1, RAFT_HEARTBEAT);
        for (unsigned i = 0; i < 3 * LINK_ROWS_MAX; i++) {
                peers_send(c.nodes[0].peers, &m);
                if (i % 1000 == 0)
                        peers_settle(c.nodes[0].peers);
        }
        run(&c, USEC_PER_SEC);
        pull(c.nodes, 2);
        peers_settle(c.nodes[0].peers);
        ASSERT_FALSE(peers_has_room(c.nodes[0].peers, 2, 102));
        ASSERT_GT(status_of(c.nodes, 2).n_dropped, 0);
        ASSERT_LE(status_of(c.nodes, 2).queued_bytes,
                  2 * PEER_APPEND_BYTES + LINK_ROWS_MAX * sizeof(struct raft_row));
        ASSERT_LE(mem_bytes() - before, UINT32_C(8) << 20);
        c.nodes[0].pull_bytes = 0;
        cluster_done(&c);
}

TEST(there_is_room_again_when_it_was_taken) {
        struct cluster c;

        cluster_init(&c, 54);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        c.nodes[0].pull_bytes = 20000000;
        pull(c.nodes, 2);
        peers_settle(c.nodes[0].peers);
        WAIT_FOR(&c, c.nodes[1].append_bytes == 20000000);
        ASSERT_GT(c.nodes[0].n_room, 10);
        ASSERT_FALSE(c.nodes[1].is_out_of_order);
        cluster_done(&c);
}

TEST(nothing_is_sent_to_another_incarnation) {
        struct raft_message m;
        struct cluster c;

        cluster_init(&c, 55);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        m = row(c.nodes, c.nodes + 1, RAFT_HEARTBEAT);
        m.to_incarnation++;
        peers_send(c.nodes[0].peers, &m);
        ASSERT_FALSE(peers_has_room(c.nodes[0].peers, 2, m.to_incarnation));
        m.kind = RAFT_APPEND;
        ASSERT_ERROR(peers_send_append(c.nodes[0].peers, &m, NULL, 0), ENOTCONN);
        peers_settle(c.nodes[0].peers);
        run(&c, USEC_PER_SEC);
        ASSERT_EQ(c.nodes[1].n_rows + c.nodes[1].n_appends, 0);
        cluster_done(&c);
}

TEST(links_in_crumbs_that_break_anywhere_come_back) {
        for (uint64_t seed = 60; seed < 80; seed++) {
                struct raft_message m;
                struct cluster c;

                cluster_init(&c, seed);
                sim_world_net(c.world)->config.crumbs_per_million = 300000;
                sim_world_net(c.world)->config.break_per_million = 20000;
                sim_world_net(c.world)->config.late_per_million = 500000;
                for (unsigned i = 0; seed % 2 == 0 && i < 2; i++) {
                        c.nodes[i].config.secret = secret;
                        c.nodes[i].config.secret_bytes = sizeof(secret);
                }
                begin_two(&c);
                m = row(c.nodes, c.nodes + 1, RAFT_HEARTBEAT);
                for (unsigned i = 0; i < 300; i++) {
                        peers_send(c.nodes[0].peers, &m);
                        peers_settle(c.nodes[0].peers);
                        run(&c, 50 * USEC_PER_MSEC);
                }
                ASSERT_GT(c.nodes[1].n_rows, 100);
                ASSERT_GT(c.nodes[1].n_up[PEER_CONTROL], 1);
                /* what came late over an old connection is not taken for an end of the new one */
                ASSERT_LE(c.nodes[1].n_up[PEER_CONTROL] - c.nodes[1].n_down[PEER_CONTROL], 1);
                sim_world_net(c.world)->config.break_per_million = 0;
                WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
                cluster_done(&c);
        }
}

/* ---- Strangers: bytes by hand ---- */

struct stranger {
        struct cluster *cluster;
        struct sim_process *process;
        struct io_stream *stream;
        struct frame_reader in;
        bool is_greeted, has_ended;
        bool has_hello, is_welcome;
        struct peer_hello theirs;
        unsigned n_frames, n_proofs;
};

static void stranger_on_stream(struct io_stream *stream, unsigned happened, void *userdata) {
        struct stranger *s = userdata;
        uint8_t greeting[GREETING_BYTES];
        size_t n_space;
        struct frame f;
        uint8_t *p;
        ssize_t n;

        (void) happened;
        ASSERT_OK(frame_reader_space(&s->in, &p, &n_space));
        n = io_stream_read(stream, p, n_space);
        if (n == -EAGAIN)
                return;
        if (n <= 0) {
                s->has_ended = true;
                io_stream_want(stream, 0);
                return;
        }
        frame_reader_commit(&s->in, (size_t) n);
        if (!s->is_greeted && frame_reader_take(&s->in, greeting, sizeof(greeting)) > 0)
                s->is_greeted = true;
        while (s->is_greeted && frame_reader_next(&s->in, &f) > 0) {
                s->n_frames++;
                if (f.type == FRAME_PEER_HELLO) {
                        ASSERT_OK(peer_hello_unpack(f.header, &s->theirs));
                        s->has_hello = true;
                }
                if (f.type == FRAME_PEER_PROOF && f.header.size == 0)
                        s->is_welcome = true;
                s->n_proofs += f.type == FRAME_PEER_PROOF && f.header.size > 0;
                frame_done(&f);
        }
}

static void stranger_write(struct stranger *s, const void *p, size_t n) {
        for (const uint8_t *at = p; n > 0 && !s->has_ended;) {
                ssize_t k = io_stream_writev(
                        s->stream, &(struct iovec){ .iov_base = (void *) at, .iov_len = n }, 1);

                if (k > 0) {
                        at += k;
                        n -= (size_t) k;
                } else if (k != -EAGAIN)
                        return;
                else
                        (void) sim_world_step(s->cluster->world,
                                              sim_world_now(s->cluster->world) + USEC_PER_SEC);
        }
}

static void stranger_send(struct stranger *s,
                          uint16_t type,
                          uint16_t flags,
                          const void *header,
                          size_t header_bytes,
                          const void *table,
                          size_t table_bytes) {
        struct frame_queue q;
        struct iovec iov[4];
        size_t n;

        frame_queue_init(&q);
        ASSERT_OK(frame_queue_push(
                &q, type, flags, 0, header, header_bytes, table, table_bytes, NULL, 0));
        n = frame_queue_iovec(&q, iov, ELEMENTSOF(iov));
        for (size_t i = 0; i < n; i++)
                stranger_write(s, iov[i].iov_base, iov[i].iov_len);
        frame_queue_done(&q);
}

static void stranger_dial(struct stranger *s, struct cluster *c) {
        struct address a = { .host = (char *) "n1", .port = 9092 };
        uint8_t greeting[GREETING_BYTES];

        *s = (struct stranger){ .cluster = c };
        ASSERT_OK(sim_process_new(c->world, "stranger", NULL, NULL, NULL, &s->process));
        frame_reader_init(&s->in, FRAME_BYTES_MAX, 65536);
        frame_reader_expect(&s->in, GREETING_BYTES);
        ASSERT_OK(io_connect(sim_process_io(s->process), &a, stranger_on_stream, s, &s->stream));
        io_stream_want(s->stream, IO_STREAM_READABLE);
        greeting_encode_client(greeting);
        stranger_write(s, greeting, sizeof(greeting));
}

static void stranger_end(struct stranger *s) {
        frame_reader_done(&s->in);
        io_stream_close(s->stream);
        s->process = sim_process_free(s->process);
}

static void stranger_hello_as(struct stranger *s,
                              uint64_t node_id,
                              enum peer_lane lane,
                              struct peer_hello *mine) {
        struct byte_writer w;

        *mine = (struct peer_hello){
                .node_id = node_id,
                .incarnation = 100 + node_id,
                .lane = lane,
                .feature_level_min = FEATURE_LEVEL_FLOOR,
                .feature_level_max = FEATURE_LEVEL_FLOOR,
                .encrypts = s->cluster->nodes[0].config.secret != NULL,
                .nonce = { 7 },
                .address = "n2:9092",
                .version = "1.0",
        };
        memcpy(mine->cluster_id, cluster_1, sizeof(cluster_1));
        byte_writer_init(&w, 0);
        ASSERT_OK(peer_hello_pack(mine, &w));
        stranger_send(s, FRAME_PEER_HELLO, 0, w.data, w.size, NULL, 0);
        byte_writer_done(&w);
}

/* Node 2 it says it is. */
static void stranger_hello(struct stranger *s, struct peer_hello *mine) {
        stranger_hello_as(s, 2, PEER_CONTROL, mine);
}

static void stranger_prove(struct stranger *s, const uint8_t *proof) {
        Drmq__Proto__PeerProof m = DRMQ__PROTO__PEER_PROOF__INIT;
        struct byte_writer w;

        if (proof)
                m.proof = (ProtobufCBinaryData){ AUTH_PROOF_BYTES, (uint8_t *) proof };
        byte_writer_init(&w, 0);
        ASSERT_OK(message_pack(&m, &w));
        stranger_send(s, FRAME_PEER_PROOF, 0, w.data, w.size, NULL, 0);
        byte_writer_done(&w);
}

static void begin_one(struct cluster *c, uint64_t seed, bool has_secret) {
        cluster_init(c, seed);
        if (has_secret) {
                c->nodes[0].config.secret = secret;
                c->nodes[0].config.secret_bytes = sizeof(secret);
        }
        node_start(c->nodes);
        node_name_all(c->nodes);
}

TEST(links_are_encrypted_with_the_trimmed_secret) {
        static const char padded[] = "\xef\xbb\xbf a secret of the cluster\r";

        for (unsigned who = 0; who < 2; who++) {
                struct cluster c;

                cluster_init(&c, 200 + who);
                for (unsigned i = 0; i < 2; i++) {
                        c.nodes[i].config.secret = i == who ? padded : secret;
                        c.nodes[i].config.secret_bytes = strlen(c.nodes[i].config.secret);
                }
                begin_two(&c);
                WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
                ASSERT_TRUE(
                        peers_find(c.nodes[0].peers, 2)->links[PEER_CONTROL]->stream->is_encrypted);
                cluster_done(&c);
        }
}

static void digest_of(const struct peer_hello *h, uint8_t *ret) {
        struct byte_writer w;

        byte_writer_init(&w, 0);
        ASSERT_OK(peer_hello_pack(h, &w));
        ASSERT_OK(peer_hello_digest(w.data, w.size, ret));
        byte_writer_done(&w);
}

TEST(only_a_proof_for_this_session_and_these_hellos_gets_one_back) {
        enum { RIGHT, OTHER_SESSION, OTHER_HELLO, OTHER_ANSWER, OTHER_ROLE, REPLAYED, N_CASES };
        uint8_t proofs[N_CASES][AUTH_PROOF_BYTES];
        struct cluster c;

        begin_one(&c, 220, /* has_secret= */ true);
        for (unsigned i = 0; i < N_CASES; i++) {
                uint8_t binding[IO_BINDING_BYTES], digests[2][AUTH_PROOF_BYTES];
                struct peer_hello mine;
                struct stranger s;

                stranger_dial(&s, &c);
                stranger_hello(&s, &mine);
                WAIT_FOR(&c, s.has_hello);
                ASSERT_TRUE(s.theirs.encrypts);

                ASSERT_OK(io_stream_encrypt(s.stream));
                memcpy(binding, s.stream->binding, sizeof(binding));
                binding[0] ^= i == OTHER_SESSION;
                mine.labels.only_role ^= i == OTHER_HELLO;
                s.theirs.nonce[0] ^= i == OTHER_ANSWER;
                digest_of(&mine, digests[0]);
                digest_of(&s.theirs, digests[1]);
                ASSERT_OK(peer_bound_proof_make(secret,
                                                sizeof(secret),
                                                i == OTHER_ROLE ? PEER_ACCEPTS : PEER_DIALS,
                                                binding,
                                                digests[0],
                                                digests[1],
                                                proofs[i]));
                stranger_prove(&s, proofs[i == REPLAYED ? RIGHT : i]);
                WAIT_FOR(&c, s.n_frames == 2);
                ASSERT_EQ(s.n_proofs, i == RIGHT);
                WAIT_FOR(&c, s.has_ended);
                stranger_end(&s);
        }
        cluster_done(&c);
}

TEST(a_rejected_hello_cannot_be_continued) {
        struct peer_hello mine;
        struct stranger s;
        struct cluster c;

        begin_one(&c, 89, /* has_secret= */ true);
        c.nodes[0].config.secret = NULL; /* so the stranger offers none */
        stranger_dial(&s, &c);
        stranger_hello(&s, &mine);
        WAIT_FOR(&c, s.n_frames == 1);
        ASSERT_FALSE(s.has_hello);
        stranger_prove(&s, NULL);
        WAIT_FOR(&c, s.has_ended);
        ASSERT_FALSE(s.is_welcome);
        ASSERT_EQ(c.nodes[0].n_up[PEER_CONTROL], 0);
        stranger_end(&s);
        cluster_done(&c);
}

TEST(of_strangers_people_are_told_every_ten_seconds_at_most) {
        uint8_t proof[AUTH_PROOF_BYTES] = { 1 };
        unsigned n_told = 0;
        const struct tracer tracer = { .emit = on_log, .userdata = &n_told };
        struct peer_hello mine;
        struct stranger s;
        struct cluster c;

        cluster_init(&c, 87);
        c.nodes[0].config.secret = secret;
        c.nodes[0].config.secret_bytes = sizeof(secret);
        c.nodes[0].config.tracer = &tracer;
        node_start(c.nodes);
        for (unsigned i = 0; i < 25; i++) {
                stranger_dial(&s, &c);
                stranger_hello(&s, &mine);
                WAIT_FOR(&c, s.has_hello);
                ASSERT_OK(io_stream_encrypt(s.stream));
                stranger_prove(&s, proof);
                WAIT_FOR(&c, s.has_ended);
                stranger_end(&s);
                run(&c, USEC_PER_SEC);
        }
        ASSERT_EQ(n_told, 3);
        cluster_done(&c);
}

TEST(a_stranger_that_says_no_more_is_sent_away_and_there_are_only_so_many) {
        static struct stranger crowd[PEER_STRANGERS_MAX + 10];
        struct peer_hello mine;
        struct cluster c;
        uint64_t n_refused;
        usec_t begun;

        begin_one(&c, 83, /* has_secret= */ true);
        begun = sim_world_now(c.world);
        for (size_t i = 0; i < ELEMENTSOF(crowd); i++) {
                stranger_dial(crowd + i, &c);
                stranger_hello(crowd + i, &mine);
        }
        WAIT_FOR(&c, peers_n_strangers(c.nodes[0].peers, &n_refused) == PEER_STRANGERS_MAX);
        run(&c, USEC_PER_SEC);
        ASSERT_EQ(peers_n_strangers(c.nodes[0].peers, &n_refused), PEER_STRANGERS_MAX);
        ASSERT_EQ(n_refused, 10);
        WAIT_FOR(&c, peers_n_strangers(c.nodes[0].peers, NULL) == 0);
        ASSERT_LT(sim_world_now(c.world) - begun, 2 * LINK_HANDSHAKE_USEC);
        for (size_t i = 0; i < ELEMENTSOF(crowd); i++) {
                WAIT_FOR(&c, crowd[i].has_ended);
                stranger_end(crowd + i);
        }
        cluster_done(&c);
}

/* A node that proved itself, and lies. */
static void stranger_come_in(struct stranger *s, struct cluster *c) {
        unsigned before = c->nodes[0].n_up[PEER_CONTROL];
        struct peer_hello mine;

        stranger_dial(s, c);
        stranger_hello(s, &mine);
        WAIT_FOR(c, s->has_hello);
        stranger_prove(s, NULL);
        WAIT_FOR(c, c->nodes[0].n_up[PEER_CONTROL] == before + 1);
}

/* Whoever they say they are, and whether they ask or want to stay. */
TEST(of_nodes_that_nobody_named_there_are_only_so_many) {
        static struct stranger crowd[PEER_GUESTS_MAX + 10];
        static const enum peer_lane lanes[] = { PEER_ASK, PEER_BULK };
        struct peer_hello mine;
        struct stranger s;
        struct cluster c;

        for (size_t k = 0; k < ELEMENTSOF(lanes); k++) {
                unsigned n_ended = 0;

                begin_one(&c, 88, /* has_secret= */ false);
                for (size_t i = 0; i < ELEMENTSOF(crowd); i++) {
                        stranger_dial(crowd + i, &c);
                        stranger_hello_as(crowd + i, 1000 + i, lanes[k], &mine);
                        WAIT_FOR(&c, crowd[i].has_hello);
                        stranger_prove(crowd + i, NULL);
                        WAIT_FOR(&c, crowd[i].is_welcome || crowd[i].has_ended);
                }
                run(&c, USEC_PER_SEC);
                for (size_t i = 0; i < ELEMENTSOF(crowd); i++)
                        n_ended += crowd[i].has_ended;
                ASSERT_EQ(n_ended, 10);

                /* Who was named comes in. */
                stranger_come_in(&s, &c);
                run(&c, USEC_PER_SEC);
                ASSERT_FALSE(s.has_ended);
                stranger_end(&s);
                for (size_t i = 0; i < ELEMENTSOF(crowd); i++)
                        stranger_end(crowd + i);
                cluster_done(&c);
        }
}

TEST(a_stranger_may_send_no_long_frame_and_nothing_but_its_proof) {
        static const uint16_t types[] = { FRAME_RAFT,  FRAME_APPEND,     FRAME_BIRTH,
                                          FRAME_ERROR, FRAME_PEER_HELLO, FRAME_CATCH_UP_OPEN };
        uint8_t prelude[FRAME_PRELUDE_BYTES] = {};
        struct peer_hello mine;
        struct stranger s;
        struct cluster c;
        usec_t begun;

        begin_one(&c, 84, /* has_secret= */ true);
        le32_store(prelude, PEER_HELLO_FRAME_BYTES_MAX + 1);
        for (size_t i = 0; i <= ELEMENTSOF(types); i++) {
                stranger_dial(&s, &c);
                stranger_hello(&s, &mine);
                WAIT_FOR(&c, s.has_hello);
                ASSERT_OK(io_stream_encrypt(s.stream));
                begun = sim_world_now(c.world);
                if (i < ELEMENTSOF(types))
                        stranger_send(&s, types[i], 0, NULL, 0, NULL, 0);
                else
                        stranger_write(&s, prelude, sizeof(prelude)); /* and no more */
                WAIT_FOR(&c, s.has_ended);
                ASSERT_LT(sim_world_now(c.world) - begun, LINK_HANDSHAKE_USEC / 2);
                ASSERT_EQ(s.n_frames, 1);
                stranger_end(&s);
        }
        ASSERT_EQ(c.nodes[0].n_up[PEER_CONTROL] + c.nodes[0].n_requests, 0);
        cluster_done(&c);
}

TEST(rows_with_lies_are_dropped_and_broken_ones_end_the_link) {
        struct raft_message good, m;
        struct raft_row rows[3];
        struct stranger s;
        struct cluster c;

        begin_one(&c, 85, /* has_secret= */ false);
        stranger_come_in(&s, &c);
        good = row(c.nodes + 1, c.nodes, RAFT_HEARTBEAT);
        raft_row_encode(&good, rows);
        raft_row_encode(&good, rows + 2);
        for (unsigned i = 0; i < 4; i++) {
                m = good;
                m.from += i == 0;
                m.from_incarnation += i == 1;
                m.to += i == 2;
                m.to_incarnation += i == 3;
                raft_row_encode(&m, rows + 1);
                stranger_send(&s, FRAME_RAFT, 0, NULL, 0, rows, sizeof(rows));
                WAIT_FOR(&c, c.nodes[0].n_rows == 2 * (i + 1));
        }
        ASSERT_FALSE(s.has_ended);
        stranger_end(&s);

        for (unsigned i = 0; i < 8; i++) {
                size_t n = sizeof(rows);
                uint16_t type = FRAME_RAFT, flags = 0;

                WAIT_FOR(&c, c.nodes[0].n_down[PEER_CONTROL] == i + 1);
                stranger_come_in(&s, &c);
                raft_row_encode(&good, rows + 1);
                switch (i) {
                case 0:
                        rows[1].kind = le16_of(0);
                        break;
                case 1:
                        rows[1].kind = le16_of(_RAFT_MESSAGE_KIND_MAX);
                        break;
                case 2:
                        rows[1].flags = le16_of(1 << 15);
                        break;
                case 3:
                        rows[1].zero = le32_of(1);
                        break;
                case 4:
                        rows[1].kind = le16_of(RAFT_APPEND);
                        break;
                case 5:
                        n--;
                        break;
                case 6:
                        type = FRAME_APPEND;
                        break;
                default:
                        flags = FRAME_ANSWER;
                }
                stranger_send(&s, type, flags, NULL, 0, rows, n);
                WAIT_FOR(&c, s.has_ended);
                ASSERT_EQ(c.nodes[0].error, i < 4 ? -EBADMSG : -EPROTO);
                stranger_end(&s);
        }
        cluster_done(&c);
}

TEST(parts_that_do_not_make_a_whole_end_the_link) {
        static const struct {
                uint32_t
                        whole[2]; /* what two parts without a byte say; 0: there is no second one */
                size_t table_bytes;
        } cases[] = {
                { { (UINT32_C(32) << 20) + 1 }, sizeof(uint32_t) }, /* ENTRY_BYTES_MAX */
                { { 100, 101 }, sizeof(uint32_t) },
                { { 100 }, 3 },
                { { 100 }, 0 },
                { { 100 }, sizeof(uint32_t) }, /* and then the last one, also without */
        };
        struct raft_message m;
        struct raft_row last;
        struct stranger s;
        struct cluster c;

        begin_one(&c, 86, /* has_secret= */ false);
        m = row(c.nodes + 1, c.nodes, RAFT_APPEND);
        raft_row_encode(&m, &last);
        for (unsigned i = 0; i < ELEMENTSOF(cases); i++) {
                stranger_come_in(&s, &c);
                for (unsigned k = 0; k < 2 && cases[i].whole[k] > 0; k++) {
                        uint8_t table[sizeof(uint32_t)];

                        le32_store(table, cases[i].whole[k]);
                        stranger_send(
                                &s, FRAME_APPEND_PART, 0, NULL, 0, table, cases[i].table_bytes);
                }
                if (i + 1 == ELEMENTSOF(cases))
                        stranger_send(&s, FRAME_APPEND, 0, NULL, 0, &last, sizeof(last));
                WAIT_FOR(&c, s.has_ended);
                ASSERT_EQ(c.nodes[0].error, -EPROTO);
                ASSERT_EQ(c.nodes[0].n_appends, 0);
                stranger_end(&s);
                WAIT_FOR(&c, c.nodes[0].n_down[PEER_CONTROL] == i + 1);
        }
        cluster_done(&c);
}

TEST(pings_with_lies_change_nothing_but_what_they_may) {
        struct peer_ping ping = {
                .sent_usec = le64_of(UINT64_MAX),
                .echo_usec = le64_of(UINT64_MAX),
                .echoed_usec = le64_of(UINT64_MAX),
        };
        uint8_t twice[sizeof(ping) + 4 * 8];
        struct stranger s;
        struct cluster c;

        begin_one(&c, 86, /* has_secret= */ false);
        stranger_come_in(&s, &c);
        stranger_send(&s, FRAME_PEER_PING, 0, NULL, 0, &ping, sizeof(ping));
        WAIT_FOR(&c, status_of(c.nodes, 2).has_hears);
        ASSERT_EQ(status_of(c.nodes, 2).rtt_usec, 0);
        ping.echo_usec = le64_of(1);
        stranger_send(&s, FRAME_PEER_PING, 0, NULL, 0, &ping, sizeof(ping));
        run(&c, USEC_PER_SEC);
        ASSERT_EQ(status_of(c.nodes, 2).rtt_usec, 0);
        memcpy(twice, &ping, sizeof(ping));
        for (size_t i = 0; i < 4; i++)
                le64_store(twice + sizeof(ping) + 8 * i, i < 3 ? 7 : 5);
        stranger_send(&s, FRAME_PEER_PING, 0, NULL, 0, twice, sizeof(twice));
        WAIT_FOR(&c, status_of(c.nodes, 2).n_hears > 0);
        ASSERT_EQ(status_of(c.nodes, 2).n_hears, 1);
        ASSERT_EQ(status_of(c.nodes, 2).hears[0], 7);
        stranger_send(&s, FRAME_PEER_PING, 0, NULL, 0, &ping, sizeof(ping) - 1);
        WAIT_FOR(&c, s.has_ended);
        stranger_end(&s);
        cluster_done(&c);
}

TEST(who_speaks_and_never_reads_is_held_little_for) {
        struct peer_ping ping = {};
        struct stranger s;
        struct cluster c;

        begin_one(&c, 87, /* has_secret= */ false);
        stranger_come_in(&s, &c);
        io_stream_want(s.stream, 0);
        for (unsigned i = 0; i < 4 * 3600; i++) {
                stranger_send(&s, FRAME_PEER_PING, 0, NULL, 0, &ping, sizeof(ping));
                run(&c, USEC_PER_SEC);
        }
        ASSERT_EQ(c.nodes[0].n_down[PEER_CONTROL], 0);
        ASSERT_LE(status_of(c.nodes, 2).queued_bytes, PEER_SOCKET_BYTES + 1000);
        stranger_end(&s);
        cluster_done(&c);
}

/* ---- Memory ---- */

TEST(without_memory_links_end_and_come_back) {
        for (uint64_t n = 1;; n++) {
                bool fired;
                struct cluster c;

                cluster_init(&c, 91);
                begin_two(&c);
                WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
                (void) sim_port_break(sim_process_port(c.nodes[0].process));
                mem_fail_at(n);
                run(&c, USEC_PER_SEC);
                fired = mem_fail_at(0);
                WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
                cluster_done(&c);
                if (!fired)
                        break;
                ASSERT_LT(n, 3000);
        }
}

/* As two nodes do that were cut from each other, and send each other files of several shards. */
TEST(two_that_answer_each_other_at_length_do_not_wait_for_each_other) {
        enum { N = 8 };
        static struct asking asking[2][N];
        unsigned n_done = 0, n_failed = 0;
        struct cluster c;

        cluster_init(&c, 91);
        begin_two(&c);
        WAIT_FOR(&c, stand(c.nodes, c.nodes + 1));
        c.nodes[0].answer_bytes = c.nodes[1].answer_bytes = 2 << 20;
        for (unsigned i = 0; i < N; i++)
                for (unsigned k = 0; k < 2; k++)
                        ASSERT_OK(ask(c.nodes + k, NULL, 2 - k, &asking[k][i], 30 * USEC_PER_SEC));
        while (n_done < 2 * N) {
                run(&c, 100 * USEC_PER_MSEC);
                n_done = n_failed = 0;
                for (unsigned i = 0; i < 2 * N; i++) {
                        n_done += asking[i % 2][i / 2].n_done;
                        n_failed += asking[i % 2][i / 2].error < 0;
                }
        }
        ASSERT_EQ(n_failed, 0);
        cluster_done(&c);
}

/* SPDX-License-Identifier: Apache-2.0 */

/*
 * What another node says: a whole connection, or frames of one that stands. The first byte says
 * which. A connection of any bytes ends, or goes on, and holds no more memory than it may.
 */

#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/peer/peer-internal.h"
#include "tests/sim/world/world.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

/* What is said is said by then, and was said again to who dialled anew. */
#define RUN_USEC (100 * USEC_PER_MSEC)

struct node {
        struct peers *peers;
        unsigned n_up;
        unsigned n_rows;
};

static void on_rows(void *userdata, const struct raft_message *rows, size_t n) {
        struct node *node = userdata;

        for (size_t i = 0; i < n; i++)
                assert(rows[i].to == 3 && rows[i].from == 2 && rows[i].kind != RAFT_APPEND);
        node->n_rows += (unsigned) n;
}

static void on_append(void *userdata, const struct raft_message *row, struct slice body) {
        (void) userdata;
        assert(row->kind == RAFT_APPEND && row->to == 3 && row->from == 2);
        assert(body.size <= FRAME_BYTES_MAX);
}

static void on_request(void *userdata, struct link *l, struct frame *f) {
        (void) userdata;
        assert(!link_is_limited(l) || f->type == FRAME_BIRTH || f->type == FRAME_JOIN);
        assert(link_answer(l, f->type, f->correlation, NULL, 0, NULL, 0, NULL, 0) == 0);
}

static void on_requests_gone(void *userdata, struct list *requests) {
        (void) userdata;
        assert(list_is_empty(requests));
}

static void on_link(void *userdata, const struct peer_event *e) {
        struct node *node = userdata;

        assert((e->error == 0) == (e->why == NULL));
        node->n_up += e->error == 0;
}

static void on_room(void *userdata, uint64_t node_id, uint64_t incarnation, uint64_t group) {
        (void) userdata;
        (void) node_id;
        (void) incarnation;
        (void) group;
}

static void on_refused(void *userdata, uint64_t node_id, enum drmq_error code, const char *text) {
        (void) userdata;
        (void) node_id;
        (void) code;
        assert(text);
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
        .on_event_done = on_event_done,
};

/* The other side of each lane: bytes, and ears for nothing. */
struct speaker {
        struct io_stream *stream;
        const uint8_t *p;
        size_t n;
};

struct speakers {
        struct speaker lanes[2];
        size_t n;
};

static void on_speaker(struct io_stream *s, unsigned happened, void *userdata) {
        struct speaker *speaker = userdata;
        uint8_t heard[4096];

        (void) happened;
        while (io_stream_read(s, heard, sizeof(heard)) > 0)
                ;
        while (speaker->n > 0) {
                const struct iovec iov = { .iov_base = (void *) speaker->p, .iov_len = speaker->n };
                ssize_t k = io_stream_writev(s, &iov, 1);

                if (k <= 0)
                        break;
                speaker->p += k;
                speaker->n -= (size_t) k;
        }
        io_stream_want(s, speaker->n > 0 ? IO_STREAM_READABLE | IO_STREAM_WRITABLE : 0);
}

static void on_accept(void *userdata, struct io_stream *s) {
        struct speakers *speakers = userdata;
        struct speaker *speaker = speakers->lanes + speakers->n;

        if (speakers->n == ELEMENTSOF(speakers->lanes)) {
                io_stream_close(s);
                return;
        }
        speakers->n++;
        speaker->stream = s;
        s->handler = on_speaker;
        s->userdata = speaker;
        io_stream_want(s, IO_STREAM_READABLE | IO_STREAM_WRITABLE);
}

/* Node 3 dials node 2, on both lanes, which says these bytes. */
static void fuzz_connection(const uint8_t *data, size_t n, bool has_secret) {
        static const char secret[] = "a secret of the cluster";
        const struct peer_node named = { .node_id = 2, .address = "n2:1" };
        struct speakers speakers = { .lanes = { { .p = data, .n = n }, { .p = data, .n = n } } };
        struct peers_config config = {
                .node_id = 3, /* the higher one dials */
                .incarnation = 1,
                .cluster_id = { 1 },
                .address = "n3:1",
                .version = "1",
                .whole_bytes = PEER_WHOLE_BYTES_DEFAULT,
                .feature_level_min = 1,
                .feature_level_max = 1,
        };
        struct sim_process *mine, *theirs;
        struct node node = {};
        struct sim_world *w;

        if (sim_world_new(1, /* trace= */ NULL, &w) < 0 ||
            sim_process_new(w, "n3", NULL, NULL, NULL, &mine) < 0 ||
            sim_process_new(w, "n2", NULL, NULL, NULL, &theirs) < 0)
                abort();
        sim_world_net(w)->config.break_per_million = 0;
        sim_port_listen(sim_process_port(theirs), "n2:1", on_accept, &speakers);
        if (has_secret) {
                config.secret = secret;
                config.secret_bytes = strlen(secret);
        }
        config.io = sim_process_io(mine);
        if (peers_new(&config, &events, &node, &node.peers) < 0 ||
            peers_set(node.peers, &named, 1) < 0)
                abort();
        peers_settle(node.peers);
        sim_world_run_until(w, RUN_USEC);
        assert(mem_bytes() < (UINT64_C(64) << 20));
        assert(!has_secret || node.n_up == 0);

        sim_process_kill(mine, /* is_silent= */ false);
        sim_process_kill(theirs, /* is_silent= */ false);
        peers_free(node.peers);
        for (size_t i = 0; i < ELEMENTSOF(speakers.lanes); i++)
                io_stream_close(speakers.lanes[i].stream);
        sim_process_free(mine);
        sim_process_free(theirs);
        sim_world_free(w);
}

static int say_hello(struct frame_queue *q, enum peer_lane lane, bool is_unborn, bool encrypts) {
        struct peer_hello h = {
                .node_id = 2,
                .incarnation = 7,
                .lane = lane,
                .feature_level_min = 1,
                .feature_level_max = 1,
                .address = "n2:1",
                .version = "1",
                .encrypts = encrypts,
        };
        struct byte_writer w;
        int r;

        h.cluster_id[0] = !is_unborn;
        byte_writer_init(&w, 0);
        r = peer_hello_pack(&h, &w);
        if (r >= 0)
                r = frame_queue_push(
                        q, FRAME_PEER_HELLO, FRAME_ANSWER, 0, w.data, w.size, NULL, 0, NULL, 0);
        if (r >= 0)
                r = frame_queue_push(
                        q, FRAME_PEER_PROOF, FRAME_ANSWER, 0, NULL, 0, NULL, 0, NULL, 0);
        byte_writer_done(&w);
        return r;
}

/* The same, with a good beginning and frames whose checksums are right: each is type, flags,
 * correlation, lengths of header, table and body (a byte each), and those. */
static void fuzz_frames(const uint8_t *data, size_t n) {
        uint8_t greeting[GREETING_BYTES], reply[GREETING_BYTES];
        struct byte_reader in;
        struct byte_writer all;
        struct frame_queue q;
        struct iovec iov[64];
        uint8_t first;
        size_t k;

        byte_reader_init(&in, data, n);
        first = byte_reader_u8(&in);
        frame_queue_init(&q);
        greeting_encode_client(greeting);
        (void) greeting_answer(greeting, reply);
        if (frame_queue_bytes(&q, reply, sizeof(reply)) < 0 ||
            say_hello(&q, first & 1 ? PEER_BULK : PEER_CONTROL, first & 2, first & 8) < 0)
                abort();
        while (byte_reader_left(&in) >= 6) {
                const uint8_t *p = byte_reader_take(&in, 6), *bytes;
                struct slice body;
                struct buf *b;

                if (byte_reader_left(&in) < (size_t) p[3] + p[4] + p[5])
                        break;
                bytes = byte_reader_take(&in, (size_t) p[3] + p[4] + p[5]);
                b = buf_new(p[5]);
                if (!b)
                        abort();
                memcpy(b->data, bytes + p[3] + p[4], p[5]);
                body = (struct slice){ .buf = b, .data = b->data, .size = p[5] };
                if (frame_queue_push(
                            &q, p[0], p[1], p[2], bytes, p[3], bytes + p[3], p[4], &body, 1) < 0)
                        abort();
                slice_done(&body);
        }

        byte_writer_init(&all, 0);
        while ((k = frame_queue_iovec(&q, iov, ELEMENTSOF(iov))) > 0)
                for (size_t i = 0; i < k; i++) {
                        byte_writer_bytes(&all, iov[i].iov_base, iov[i].iov_len);
                        frame_queue_consume(&q, iov[i].iov_len);
                }
        fuzz_connection(all.data, all.size, /* has_secret= */ first & 4);
        byte_writer_done(&all);
        frame_queue_done(&q);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        if (n < 1)
                return 0;

        if (data[0] & 1)
                fuzz_frames(data + 1, n - 1);
        else
                fuzz_connection(data + 1, n - 1, /* has_secret= */ data[0] & 4);
        return 0;
}

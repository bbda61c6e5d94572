/* SPDX-License-Identifier: Apache-2.0 */

/* Streams on I/O threads, plain and encrypted. `make check-threads` runs this under ThreadSanitizer. */

#include "base/text/parse.h"
#include "base/random.h"
#include "loop/io-loop.h"
#include "loop/listen.h"
#include "loop/stream-threads.h"
#include "loop/tls.h"
#include "tests/lib/test.h"

#define N_PAIRS 6u
#define PATTERN_BYTES (3u << 20)
#define PIECE_BYTES_MAX (200u << 10)
#define WAIT_USEC (20 * USEC_PER_SEC)

struct stage {
        struct io_loop *loop;
        struct tls_context *context;
        struct listener *listener;
        struct address address;
        struct io_stream *accepted;
        struct random random;
};

/* Sends n_all bytes of the pattern, from an offset of its own, and checks what its peer sends. */
struct end {
        struct stage *stage;
        struct io_stream *s;
        struct end *peer;
        const uint8_t *bytes;
        size_t n_all, n_written, n_read;
        size_t offload_at, abort_at; /* in bytes that were read and written */
        bool is_offloaded, is_finished, has_ended, was_aborted;
        unsigned n_stalled_steps;
        /* Both are freed as soon as the contract allows, so that a sanitizer sees any later use. */
        uint8_t *out, *in;
        size_t n_out, n_in;
};

static uint8_t pattern[PATTERN_BYTES];

static void on_accept(_unused_ struct listener *l, struct io_stream *s, void *userdata) {
        ((struct stage *) userdata)->accepted = s;
}

static void stage_begin(struct stage *w, bool is_local) {
        *w = (struct stage){ .address.host = (char *) "127.0.0.1" };
        if (is_local)
                w->address = (struct address){ .path = mem_asprintf("%s/s", test_tmpdir()) };
        for (size_t i = 0; i < PATTERN_BYTES; i += sizeof(uint64_t))
                memcpy(pattern + i,
                       &(uint64_t){ i * UINT64_C(0x9e3779b97f4a7c15) },
                       sizeof(uint64_t));

        random_init(&w->random, 1);
        ASSERT_OK(io_loop_new(NULL, &w->loop));
        ASSERT_OK(stream_threads_start(w->loop, 2));
        ASSERT_OK(tls_context_new(&(struct tls_config){ .role = TLS_NODE }, &w->context));
        io_loop_set_node_tls(w->loop, w->context);
        ASSERT_OK(listener_new(w->loop, &w->address, on_accept, w, &w->listener));
        w->address.port = listener_port(w->listener);
}

static void stage_end(struct stage *w) {
        ASSERT_EQ(stream_threads_usage(w->loop).n_streams, 0);
        listener_free(w->listener);
        io_loop_free(w->loop);
        tls_context_free(w->context);
        mem_free(w->address.path);
}

/* A lost wake-up ends here. */
static void step(struct stage *w) {
        ASSERT_GT(io_loop_run(w->loop, WAIT_USEC), 0);
}

/* Small and large sizes are equally likely. */
static size_t any_size(struct random *r, size_t max) {
        return 1 + random_below(r, MAX(max >> random_below(r, 14), (size_t) 1));
}

static void end_close(struct end *e) {
        e->s = io_stream_close(e->s);
        e->out = mem_free(e->out);
        e->in = mem_free(e->in);
}

static void end_want(struct end *e) {
        io_stream_want(e->s,
                       (e->has_ended || e->n_stalled_steps > 0 ? 0 : IO_STREAM_READABLE) |
                               (e->is_finished ? 0 : IO_STREAM_WRITABLE));
}

static void end_write(struct end *e) {
        struct random *r = &e->stage->random;
        struct iovec iov[100];
        size_t n_iov = 0;
        ssize_t k;

        if (e->n_written == e->n_all) {
                io_stream_finish(e->s);
                e->is_finished = true;
                return;
        }
        if (!e->out) {
                e->n_out = MIN(any_size(r, PATTERN_BYTES / 2), e->n_all - e->n_written);
                e->out = mem_dup(e->bytes + e->n_written, e->n_out);
        }
        for (size_t at = 0; at < e->n_out; at += iov[n_iov++].iov_len)
                iov[n_iov] = (struct iovec){ e->out + at,
                                             n_iov + 1 == ELEMENTSOF(iov)
                                                     ? e->n_out - at
                                                     : MIN(any_size(r, e->n_out), e->n_out - at) };

        k = io_stream_writev(e->s, iov, n_iov);
        if (k == -EAGAIN)
                return;
        if (k < 0 && e->peer->was_aborted) {
                e->is_finished = true;
                return;
        }
        ASSERT_GT(k, 0);
        ASSERT_LE(k, e->n_out);
        e->n_written += (size_t) k;
        e->out = mem_free(e->out);
}

static void end_prepare_read(struct end *e) {
        e->n_in = any_size(&e->stage->random, PIECE_BYTES_MAX);
        e->in = mem_alloc(e->n_in);
        if (e->is_offloaded && random_below(&e->stage->random, 3) == 0)
                io_stream_expect(e->s, e->in, e->n_in);
}

static void end_read(struct end *e) {
        const ssize_t k = io_stream_read(e->s, e->in, e->n_in);

        if (k == -EAGAIN)
                return;
        if (k <= 0) {
                ASSERT_TRUE(e->peer->was_aborted || (k == 0 && e->n_read == e->peer->n_all));
                e->has_ended = true;
                return;
        }
        ASSERT_LE(e->n_read + (size_t) k, e->peer->n_all);
        ASSERT_MEM(e->in, e->peer->bytes + e->n_read, (size_t) k);
        e->n_read += (size_t) k;
        mem_free(e->in);
        end_prepare_read(e);
}

static void end_abort(struct end *e) {
        e->was_aborted = true;
        if (e->is_offloaded && !e->is_finished && e->n_written < e->n_all) {
                io_stream_recall(e->s);
                e->in = mem_free(e->in);
                end_write(e);
        }
        end_close(e);
}

static void on_end(struct io_stream *s, unsigned events, void *userdata) {
        struct end *e = userdata;
        struct random *r = &e->stage->random;

        if (!e->is_offloaded && e->n_read + e->n_written >= e->offload_at)
                e->is_offloaded = io_stream_offload(s);
        if (events & IO_STREAM_READABLE)
                end_read(e);
        if (events & IO_STREAM_WRITABLE)
                end_write(e);

        if (e->n_read + e->n_written >= e->abort_at) {
                /* Sometimes the peer goes instead, whose events may be pending. */
                e->abort_at = SIZE_MAX;
                end_abort(e->peer->s && random_below(r, 2) ? e->peer : e);
                if (!e->s)
                        return;
        }
        if (random_below(r, 30) == 0)
                e->n_stalled_steps = (unsigned) any_size(r, 300);
        end_want(e);
}

static void connect_ends(struct stage *w, bool is_encrypted, struct end e[static 2]) {
        ASSERT_OK(io_connect(io_loop_io(w->loop), &w->address, on_end, e, &e[0].s));
        while (!w->accepted || e[0].s->n_addresses == 0)
                step(w);
        e[1].s = TAKE_PTR(w->accepted);
        e[1].s->handler = on_end;
        e[1].s->userdata = e + 1;

        for (unsigned i = 0; i < 2; i++) {
                e[i].stage = w;
                e[i].peer = e + !i;
                e[i].bytes = pattern;
                e[i].offload_at = e[i].abort_at = SIZE_MAX;
                end_prepare_read(e + i);
                if (is_encrypted)
                        ASSERT_OK(io_stream_encrypt(e[i].s));
        }
        while (is_encrypted && (!e[0].s->binding || !e[1].s->binding))
                step(w);
}

/* Returns whether any end is still open. */
static bool drive(struct stage *w, struct end *ends, size_t n) {
        bool is_open = false, is_stalled = false;

        for (struct end *e = ends; e < ends + n; e++) {
                /* A close may discard output, so it waits until the peer has everything. */
                if (e->s && e->has_ended && (e->peer->has_ended || e->peer->was_aborted))
                        end_close(e);
                if (!e->s)
                        continue;
                is_open = true;
                if (e->n_stalled_steps > 0 && --e->n_stalled_steps == 0)
                        end_want(e);
                is_stalled |= e->n_stalled_steps > 0;
        }
        if (is_stalled)
                ASSERT_OK(io_loop_run(w->loop, 0));
        else if (is_open)
                step(w);
        return is_open;
}

static void stress(bool is_local, bool is_encrypted) {
        struct stage w;

        stage_begin(&w, is_local);
        for (uint64_t seed = 1; seed <= 4; seed++) {
                struct end ends[2 * N_PAIRS] = {};
                struct random *r = &w.random;

                random_init(r, seed);
                for (size_t i = 0; i < ELEMENTSOF(ends); i += 2)
                        connect_ends(&w, is_encrypted, ends + i);
                for (struct end *e = ends; e < ends + ELEMENTSOF(ends); e++) {
                        e->n_all = random_below(r, 3) ? random_below(r, PATTERN_BYTES / 2)
                                                      : any_size(r, PIECE_BYTES_MAX);
                        e->bytes = pattern + random_below(r, PATTERN_BYTES / 2);
                        if (random_below(r, 6) > 0)
                                e->offload_at = any_size(r, e->n_all) - 1;
                        if (random_below(r, 5) == 0)
                                e->abort_at = random_below(r, e->n_all + 1);
                        end_want(e);
                }
                while (drive(&w, ends, ELEMENTSOF(ends)))
                        ;
        }
        ASSERT_GT(stream_threads_usage(w.loop).n_ever_streams, 2 * N_PAIRS);
        stage_end(&w);
}

TEST(tcp_survives_stalls_and_closes, .timeout_sec = 120) {
        stress(/* is_local= */ false, /* is_encrypted= */ false);
}

TEST(unix_sockets_survive_stalls_and_closes, .timeout_sec = 120) {
        stress(/* is_local= */ true, /* is_encrypted= */ false);
}

TEST(tls_survives_stalls_and_closes, .timeout_sec = 120) {
        stress(/* is_local= */ false, /* is_encrypted= */ true);
}

/* A Unix socket is full much sooner. */
TEST(tls_survives_full_sockets, .timeout_sec = 120) {
        stress(/* is_local= */ true, /* is_encrypted= */ true);
}

/* An error response is followed by a close at once. */
TEST(the_last_writes_before_a_close_arrive) {
        static const size_t sizes[] = { 10, OFFLOAD_OUT_BYTES + 1, 20 };
        struct stage w;

        stage_begin(&w, /* is_local= */ true);
        for (unsigned round = 0; round < 20; round++) {
                struct end e[2] = {};

                connect_ends(&w, /* is_encrypted= */ round % 2, e);
                ASSERT_TRUE(io_stream_offload(e[0].s));
                for (size_t i = 0; i < ELEMENTSOF(sizes); i++) {
                        const struct iovec iov = { pattern + e[0].n_all,
                                                   sizes[(round + i) % ELEMENTSOF(sizes)] };
                        ssize_t k = io_stream_writev(e[0].s, &iov, 1);

                        if (k == -EAGAIN) {
                                io_stream_recall(e[0].s);
                                k = io_stream_writev(e[0].s, &iov, 1);
                        }
                        ASSERT_EQ(k, iov.iov_len);
                        e[0].n_all += iov.iov_len;
                }
                end_close(e);

                e[1].is_finished = true;
                end_want(e + 1);
                while (!e[1].has_ended)
                        (void) drive(&w, e, 2);
                end_close(e + 1);
        }
        stage_end(&w);
}

TEST(streams_that_nobody_reads_hold_up_no_others_and_keep_no_buffers) {
        struct end ends[6] = {};
        struct stage w;
        size_t n_bytes;

        stage_begin(&w, /* is_local= */ true);
        for (size_t i = 0; i < ELEMENTSOF(ends); i += 2) {
                connect_ends(&w, /* is_encrypted= */ false, ends + i);
                ends[i].is_offloaded = io_stream_offload(ends[i].s);
        }
        n_bytes = mem_bytes();

        /* One on each thread. */
        for (size_t i = 0; i < 4; i += 2)
                ASSERT_ERROR(
                        io_stream_writev(ends[i].s, &(struct iovec){ pattern, PATTERN_BYTES }, 1),
                        EAGAIN);
        ASSERT_EQ(mem_bytes(), n_bytes);

        for (size_t i = 4; i < 6; i++) {
                ends[i].n_all = PATTERN_BYTES;
                end_want(ends + i);
        }
        while (drive(&w, ends + 4, 2))
                ;
        for (size_t i = 0; i < 4; i++)
                end_close(ends + i);
        stage_end(&w);
}

TEST(a_failed_start_leaves_no_threads) {
        FAULT_SWEEP {
                _cleanup_(io_loop_freep) struct io_loop *l = NULL;
                int r = io_loop_new(NULL, &l);

                if (r >= 0)
                        r = stream_threads_start(l, 3);
                ASSERT_TRUE(r == 0 || r == -ENOMEM);
        }
}

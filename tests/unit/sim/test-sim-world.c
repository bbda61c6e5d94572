/* SPDX-License-Identifier: Apache-2.0 */

/* The simulated world: time, jobs, streams, and the deaths of processes. */

#include "tests/lib/test.h"
#include "tests/sim/world/world.h"

#include "base/text/parse.h"

#define ADDRESS "broker:9092"

static const struct address address = { .host = (char *) "broker", .port = 9092 };

struct peer {
        struct sim_process *process;
        struct io_stream *stream;
        uint8_t *to_send; /* borrows */
        size_t n_to_send, n_sent;
        uint8_t received[1 << 16];
        size_t n_received;
        unsigned n_reads;
        ssize_t result; /* of the last read */
        bool has_ended;
};

static void on_stream(struct io_stream *s, unsigned events, void *userdata) {
        struct peer *p = userdata;

        if (events & IO_STREAM_READABLE) {
                p->result = io_stream_read(
                        s, p->received + p->n_received, sizeof(p->received) - p->n_received);
                if (p->result > 0) {
                        p->n_received += (size_t) p->result;
                        p->n_reads++;
                } else if (p->result != -EAGAIN) {
                        p->has_ended = true;
                        p->stream = io_stream_close(s);
                        return;
                }
        }

        if (events & IO_STREAM_WRITABLE) {
                const struct iovec iov = { p->to_send + p->n_sent, p->n_to_send - p->n_sent };
                ssize_t n = io_stream_writev(s, &iov, 1);

                if (n > 0)
                        p->n_sent += (size_t) n;
        }
        io_stream_want(s, IO_STREAM_READABLE | (p->n_sent < p->n_to_send ? IO_STREAM_WRITABLE : 0));
}

static void on_accept(void *userdata, struct io_stream *s) {
        struct peer *p = userdata;

        p->stream = s;
        s->handler = on_stream;
        s->userdata = p;
        io_stream_want(s, IO_STREAM_READABLE);
}

static void peer_connect(struct peer *p) {
        ASSERT_OK(io_connect(sim_process_io(p->process), &address, on_stream, p, &p->stream));
        io_stream_want(p->stream, IO_STREAM_READABLE | IO_STREAM_WRITABLE);
}

static void peer_done(struct peer *p) {
        sim_process_kill(p->process, /* is_silent= */ false);
        p->stream = io_stream_close(p->stream);
        p->process = sim_process_free(p->process);
}

struct pair {
        struct sim_trace trace;
        struct sim_world *world;
        struct peer client, server;
        uint8_t bytes[40000];
};

static void pair_begin(struct pair *t, uint64_t seed) {
        memset(t, 0, sizeof(*t));
        for (size_t i = 0; i < sizeof(t->bytes); i++)
                t->bytes[i] = (uint8_t) (i * 7 + i / 251);
        sim_trace_init(&t->trace, /* is_hashed= */ true, /* is_printed= */ false);
        ASSERT_OK(sim_world_new(seed, &t->trace, &t->world));
        ASSERT_OK(sim_process_new(t->world, "server", NULL, NULL, NULL, &t->server.process));
        ASSERT_OK(sim_process_new(t->world, "client", NULL, NULL, NULL, &t->client.process));
        sim_port_listen(sim_process_port(t->server.process), ADDRESS, on_accept, &t->server);
        t->client.to_send = t->bytes;
        t->client.n_to_send = sizeof(t->bytes);
}

static void pair_end(struct pair *t) {
        peer_done(&t->client);
        peer_done(&t->server);
        t->world = sim_world_free(t->world);
}

TEST(bytes_arrive_whole_in_order_and_in_pieces) {
        unsigned n_reads = 0;

        for (uint64_t seed = 0; seed < 20; seed++) {
                struct pair t;

                pair_begin(&t, seed);
                sim_world_net(t.world)->config.crumbs_per_million = 300000;
                peer_connect(&t.client);
                sim_world_run_until(t.world, 60 * USEC_PER_SEC);
                ASSERT_EQ(t.server.n_received, sizeof(t.bytes));
                ASSERT_MEM(t.server.received, t.bytes, sizeof(t.bytes));
                n_reads += t.server.n_reads;
                ASSERT_FALSE(t.server.has_ended);
                ASSERT_EQ(sim_world_now(t.world), 60 * USEC_PER_SEC);
                pair_end(&t);
        }

        ASSERT_GT(n_reads, 500);
}

TEST(the_window_bounds_what_is_on_the_way) {
        struct pair t;
        ssize_t n, sum = 0;

        pair_begin(&t, 1);
        sim_world_net(t.world)->config.window_bytes = 1000;
        t.client.n_to_send = 0;
        peer_connect(&t.client);
        sim_world_run_until(t.world, USEC_PER_SEC);
        io_stream_want(t.server.stream, 0);
        do {
                const struct iovec iov = { t.bytes, sizeof(t.bytes) };

                n = io_stream_writev(t.client.stream, &iov, 1);
                sum += n > 0 ? n : 0;
        } while (n > 0);
        ASSERT_EQ(n, -EAGAIN);
        ASSERT_EQ(sum, 1000);

        io_stream_want(t.server.stream, IO_STREAM_READABLE);
        sim_world_run_until(t.world, 2 * USEC_PER_SEC);
        ASSERT_EQ(t.server.n_received, 1000);
        pair_end(&t);
}

TEST(a_connection_to_nobody_is_refused) {
        struct pair t;

        pair_begin(&t, 1);
        sim_port_unlisten(sim_process_port(t.server.process));
        peer_connect(&t.client);
        sim_world_run_until(t.world, USEC_PER_SEC);
        ASSERT_TRUE(t.client.has_ended);
        ASSERT_EQ(t.client.result, -ECONNREFUSED);
        pair_end(&t);
}

TEST(a_closed_stream_ends_behind_its_bytes_or_is_reset) {
        unsigned n_ends = 0, n_resets = 0;

        for (uint64_t seed = 0; seed < 50; seed++) {
                struct pair t;

                pair_begin(&t, seed);
                t.client.n_to_send = 500;
                peer_connect(&t.client);
                while (t.client.n_sent < 500)
                        ASSERT_TRUE(sim_world_step(t.world, USEC_PER_SEC));
                t.client.stream = io_stream_close(t.client.stream);
                sim_world_run_until(t.world, 10 * USEC_PER_SEC);
                ASSERT_TRUE(t.server.has_ended);
                if (t.server.result == 0) {
                        ASSERT_EQ(t.server.n_received, 500);
                        n_ends++;
                } else {
                        ASSERT_EQ(t.server.result, -ECONNRESET);
                        n_resets++;
                }
                ASSERT_MEM(t.server.received, t.bytes, t.server.n_received);
                pair_end(&t);
        }

        ASSERT_GT(n_ends, 0);
        ASSERT_GT(n_resets, 0);
}

TEST(streams_break_at_any_byte) {
        unsigned n_partly = 0;

        for (uint64_t seed = 0; seed < 50; seed++) {
                struct pair t;

                pair_begin(&t, seed);
                sim_world_net(t.world)->config.break_per_million = 300000;
                peer_connect(&t.client);
                sim_world_run_until(t.world, 10 * USEC_PER_SEC);
                ASSERT_MEM(t.server.received, t.bytes, t.server.n_received);
                if (t.client.has_ended) {
                        ASSERT_TRUE(t.server.has_ended);
                        ASSERT_EQ(t.client.result, -ECONNRESET);
                        ASSERT_EQ(t.server.result, -ECONNRESET);
                        n_partly +=
                                t.server.n_received > 0 && t.server.n_received < sizeof(t.bytes);
                }
                pair_end(&t);
        }

        ASSERT_GT(n_partly, 0);
}

TEST(a_killed_process_is_missed_soon_and_one_without_power_later) {
        usec_t missed_usec[2] = {};

        for (unsigned is_silent = 0; is_silent < 2; is_silent++) {
                struct pair t;

                pair_begin(&t, 3);
                t.client.n_to_send = 10;
                peer_connect(&t.client);
                sim_world_run_until(t.world, USEC_PER_SEC);
                sim_process_kill(t.server.process, is_silent);
                ASSERT_ERROR(io_stream_read(t.server.stream, t.bytes, 1), ECANCELED);
                while (!t.client.has_ended && sim_world_step(t.world, USEC_PER_MINUTE))
                        ;
                ASSERT_EQ(t.client.result, -ECONNRESET);
                missed_usec[is_silent] = sim_world_now(t.world) - USEC_PER_SEC;
                pair_end(&t);
        }

        ASSERT_LT(missed_usec[0], 60 * USEC_PER_MSEC);
        ASSERT_GT(missed_usec[1], 60 * USEC_PER_MSEC);
}

/* Client and server on machines 1 and 2, connected, with nothing to say. */
static void pair_begin_apart(struct pair *t, uint64_t seed) {
        pair_begin(t, seed);
        sim_process_set_machine(t->client.process, 1);
        sim_process_set_machine(t->server.process, 2);
        t->client.n_to_send = 0;
        peer_connect(&t->client);
        sim_world_run_until(t->world, USEC_PER_SEC);
        ASSERT_NOT_NULL(t->server.stream);
}

static void peer_say(struct pair *t, struct peer *p, size_t n) {
        p->to_send = t->bytes;
        p->n_to_send += n;
        io_stream_want(p->stream, IO_STREAM_READABLE | IO_STREAM_WRITABLE);
}

static void run_for(struct pair *t, usec_t usec) {
        sim_world_run_until(t->world, sim_world_now(t->world) + usec);
}

TEST(a_silent_cut_holds_bytes_until_it_is_healed) {
        struct pair t;

        pair_begin_apart(&t, 1);
        sim_net_cut(sim_world_net(t.world), 1, 2, /* is_silent= */ true);
        ASSERT_TRUE(sim_net_is_cut(sim_world_net(t.world), 1, 2));
        ASSERT_FALSE(sim_net_is_cut(sim_world_net(t.world), 2, 1));
        peer_say(&t, &t.client, 1000);
        run_for(&t, 10 * USEC_PER_SEC);
        ASSERT_EQ(t.client.n_sent, 1000u);
        ASSERT_EQ(t.server.n_received, 0u);
        ASSERT_FALSE(t.server.has_ended);

        sim_net_heal(sim_world_net(t.world), 1, 2);
        ASSERT_GT(sim_world_net(t.world)->links[1][2].late_usec, sim_world_now(t.world));
        sim_world_run_until(t.world, sim_world_net(t.world)->links[1][2].late_usec + USEC_PER_MSEC);
        ASSERT_EQ(t.server.n_received, 1000u);
        ASSERT_MEM(t.server.received, t.bytes, 1000);
        pair_end(&t);
}

TEST(over_a_one_way_cut_the_other_way_takes_a_window) {
        struct pair t;

        pair_begin_apart(&t, 1);
        sim_world_net(t.world)->config.window_bytes = 1000;
        sim_net_cut(sim_world_net(t.world), 1, 2, /* is_silent= */ true);
        peer_say(&t, &t.server, 5000);
        run_for(&t, 10 * USEC_PER_SEC);
        ASSERT_EQ(t.client.n_received, 1000u);

        sim_net_heal(sim_world_net(t.world), 1, 2);
        run_for(&t, 10 * USEC_PER_SEC);
        ASSERT_EQ(t.client.n_received, 5000u);
        ASSERT_MEM(t.client.received, t.bytes, 5000);
        pair_end(&t);
}

TEST(the_end_of_a_stream_does_not_come_over_a_cut) {
        struct pair t;

        pair_begin_apart(&t, 1);
        sim_net_cut(sim_world_net(t.world), 1, 2, /* is_silent= */ true);
        sim_process_kill(t.client.process, /* is_silent= */ false);
        run_for(&t, 60 * USEC_PER_SEC);
        ASSERT_FALSE(t.server.has_ended);

        sim_net_heal(sim_world_net(t.world), 1, 2);
        run_for(&t, 10 * USEC_PER_SEC);
        ASSERT_TRUE(t.server.has_ended);
        pair_end(&t);
}

TEST(a_refusing_cut_resets_and_refuses) {
        struct pair t;

        pair_begin_apart(&t, 1);
        sim_net_cut(sim_world_net(t.world), 2, 1, /* is_silent= */ false);
        run_for(&t, USEC_PER_SEC);
        ASSERT_TRUE(t.server.has_ended);
        ASSERT_TRUE(t.client.has_ended);
        ASSERT_EQ(t.client.result, -ECONNRESET);

        t.client.has_ended = false;
        peer_connect(&t.client);
        run_for(&t, USEC_PER_SEC);
        ASSERT_TRUE(t.client.has_ended);
        ASSERT_EQ(t.client.result, -ECONNREFUSED);
        pair_end(&t);
}

TEST(a_connection_into_a_silent_cut_stands_after_it_or_fails) {
        for (unsigned heals = 0; heals < 2; heals++) {
                struct pair t;

                pair_begin(&t, 1);
                sim_process_set_machine(t.client.process, 1);
                sim_process_set_machine(t.server.process, 2);
                sim_net_cut(sim_world_net(t.world), 1, 2, /* is_silent= */ true);
                peer_connect(&t.client);
                run_for(&t, 5 * USEC_PER_SEC);
                ASSERT_NULL(t.server.stream);
                ASSERT_FALSE(t.client.has_ended);

                if (heals)
                        sim_net_heal(sim_world_net(t.world), 1, 2);
                run_for(&t, 200 * USEC_PER_SEC);
                ASSERT_EQ(t.client.has_ended, !heals);
                ASSERT_EQ(t.server.n_received, heals ? sizeof(t.bytes) : 0);
                if (!heals)
                        ASSERT_EQ(t.client.result, -ETIMEDOUT);
                pair_end(&t);
        }
}

TEST(a_slow_link_takes_its_time_with_all_streams_together) {
        struct pair t;
        usec_t begin;

        pair_begin_apart(&t, 1);
        sim_net_set_link(
                sim_world_net(t.world), 1, 2, /* bytes_per_sec= */ 1000, 100 * USEC_PER_MSEC);
        begin = sim_world_now(t.world);
        peer_say(&t, &t.client, 10000);
        while (t.server.n_received < 10000)
                ASSERT_TRUE(sim_world_step(t.world, begin + 60 * USEC_PER_SEC));
        ASSERT_GT(sim_world_now(t.world) - begin, 9900 * USEC_PER_MSEC);
        ASSERT_GT(11 * USEC_PER_SEC, sim_world_now(t.world) - begin);
        pair_end(&t);
}

TEST(bytes_of_an_old_connection_come_late_beside_a_new_one) {
        struct sim_net *net;
        bool seen = false;

        for (uint64_t seed = 0; seed < 50 && !seen; seed++) {
                struct pair t;
                struct peer other = {};

                pair_begin_apart(&t, seed);
                net = sim_world_net(t.world);
                net->config.late_per_million = 1000000;
                net->config.latency_min_usec = net->config.latency_max_usec = 1000;
                peer_say(&t, &t.client, 1000);
                while (t.client.n_sent < 1000)
                        ASSERT_TRUE(sim_world_step(t.world, USEC_INFINITY));
                other.stream = t.server.stream; /* the old one, while a new one is made */
                t.server.stream->userdata = &other;
                t.server.stream = NULL;
                ASSERT_EQ(sim_port_break(sim_process_port(t.client.process)), 1u);
                ASSERT_EQ(net->n_late, 1u);
                while (!t.client.has_ended && sim_world_step(t.world, 2 * USEC_PER_SEC))
                        ;
                if (t.client.has_ended && other.n_received == 0) {
                        t.client.has_ended = false;
                        t.client.n_sent = 0;
                        peer_connect(&t.client);
                        while (t.server.n_received < 1000)
                                ASSERT_TRUE(sim_world_step(t.world, USEC_INFINITY));
                        seen = other.n_received == 0 && !other.has_ended;
                        run_for(&t, 10 * USEC_PER_SEC);
                        ASSERT_EQ(other.n_received, 1000u);
                        ASSERT_TRUE(other.has_ended);
                } else
                        run_for(&t, 10 * USEC_PER_SEC);
                other.stream = io_stream_close(other.stream);
                pair_end(&t);
        }
        ASSERT_TRUE(seen);
}

TEST(a_paused_process_does_nothing_and_then_all) {
        struct pair t;

        pair_begin_apart(&t, 1);
        sim_process_pause(t.server.process, 20 * USEC_PER_SEC);
        peer_say(&t, &t.client, 1000);
        sim_world_run_until(t.world, 20 * USEC_PER_SEC - 1);
        ASSERT_EQ(t.client.n_sent, 1000u);
        ASSERT_EQ(t.server.n_received, 0u);
        sim_world_run_until(t.world, 21 * USEC_PER_SEC);
        ASSERT_EQ(t.server.n_received, 1000u);
        pair_end(&t);
}

/* As a loop that is told of many streams at once. */
TEST(what_came_to_a_paused_process_is_met_in_any_order) {
        unsigned n_late_first = 0;

        for (uint64_t seed = 0; seed < 40; seed++) {
                struct io_stream *first_accepted;
                struct peer late = {};
                struct pair t;

                pair_begin_apart(&t, seed);
                late.process = t.client.process;
                first_accepted = t.server.stream;
                ASSERT_OK(io_connect(
                        sim_process_io(late.process), &address, on_stream, &late, &late.stream));
                run_for(&t, USEC_PER_SEC);
                ASSERT_TRUE(t.server.stream != first_accepted);

                sim_process_pause(t.server.process, sim_world_now(t.world) + 5 * USEC_PER_SEC);
                peer_say(&t, &t.client, 1);
                run_for(&t, USEC_PER_SEC);
                late.to_send = t.bytes + 1;
                late.n_to_send = 1;
                io_stream_want(late.stream, IO_STREAM_WRITABLE);
                run_for(&t, 10 * USEC_PER_SEC);
                ASSERT_EQ(t.server.n_received, 2u);
                n_late_first += t.server.received[0] == t.bytes[1];
                io_stream_close(first_accepted);
                io_stream_close(late.stream);
                pair_end(&t);
        }
        ASSERT_GT(n_late_first, 5u);
        ASSERT_LT(n_late_first, 35u);
}

struct alarm {
        struct io_timer timer;
        const struct peer *peer;
        size_t n_received; /* when it rang */
};

static void on_alarm(struct io_timer *t, void *userdata) {
        struct alarm *a = userdata;

        (void) t;
        a->n_received = a->peer->n_received;
}

/* However little a read gives. */
TEST(what_came_to_a_paused_process_comes_before_its_timers) {
        for (uint64_t seed = 0; seed < 50; seed++) {
                struct alarm alarm = { .timer = { .on_timer = on_alarm, .userdata = &alarm } };
                struct pair t;

                pair_begin_apart(&t, seed);
                alarm.peer = &t.server;
                ASSERT_OK(io_timer_set(
                        sim_process_io(t.server.process), &alarm.timer, 5 * USEC_PER_SEC));
                sim_process_pause(t.server.process, 20 * USEC_PER_SEC);
                peer_say(&t, &t.client, 1000);
                sim_world_run_until(t.world, 10 * USEC_PER_SEC);
                sim_world_net(t.world)->config.crumbs_per_million = 300000;
                sim_world_run_until(t.world, 21 * USEC_PER_SEC);
                ASSERT_EQ(alarm.n_received, 1000u);
                pair_end(&t);
        }
}

TEST(the_same_seed_makes_the_same_run) {
        uint64_t hashes[3];

        for (unsigned i = 0; i < 3; i++) {
                struct pair t;

                pair_begin(&t, i < 2 ? 11 : 12);
                sim_world_net(t.world)->config.crumbs_per_million = 100000;
                peer_connect(&t.client);
                sim_world_run_until(t.world, USEC_PER_SEC);
                hashes[i] = t.trace.hash;
                pair_end(&t);
        }

        ASSERT_EQ(hashes[0], hashes[1]);
        ASSERT_NE(hashes[0], hashes[2]);
}

/* ---- Jobs, timers, crashes ---- */

struct writer {
        struct io_job job;
        struct sim_process *process;
        struct io_file *file;
        struct io_timer timer;
        unsigned n_to_do, n_run, n_done, n_timers, n_crashes;
        usec_t submitted_usec, took_min, took_max;
        int result;
};

static int writer_run(struct io_job *job) {
        struct writer *w = CONTAINER_OF(job, struct writer, job);

        w->n_run++;
        return io_pwrite(w->file, "x", 1, 0) ?: io_fdatasync(w->file);
}

static void writer_submit(struct writer *w) {
        w->submitted_usec = io_now(sim_process_io(w->process));
        io_submit(sim_process_io(w->process), IO_LANE_LOG, &w->job);
}

static void writer_done(struct io_job *job, int r) {
        struct writer *w = CONTAINER_OF(job, struct writer, job);
        usec_t took = io_now(sim_process_io(w->process)) - w->submitted_usec;

        w->result = r;
        w->n_done++;
        w->took_min = MIN(w->took_min, took);
        w->took_max = MAX(w->took_max, took);
        if (w->n_done < w->n_to_do)
                writer_submit(w);
}

static void writer_timer(struct io_timer *t, void *userdata) {
        struct writer *w = userdata;

        w->n_timers++;
        ASSERT_OK(io_timer_set(
                sim_process_io(w->process), t, io_now(sim_process_io(w->process)) + 1000));
}

static void writer_crash(void *userdata) {
        struct writer *w = userdata;

        w->n_crashes++;
        sim_process_kill(w->process, /* is_silent= */ false);
}

static void writer_begin(struct writer *w, struct sim_world *world, struct sim_disk *d) {
        *w = (struct writer){
                .job = { .run = writer_run, .done = writer_done, .queue = 1 },
                .timer = { .on_timer = writer_timer, .userdata = w },
                .n_to_do = 1,
                .took_min = USEC_INFINITY,
        };
        ASSERT_OK(sim_process_new(world, "writer", d, writer_crash, w, &w->process));
        ASSERT_OK(
                io_open(sim_process_io(w->process), "a", IO_OPEN_WRITE | IO_OPEN_CREATE, &w->file));
}

static void writer_end(struct writer *w) {
        sim_process_kill(w->process, /* is_silent= */ false);
        io_cancel(sim_process_io(w->process), &w->job);
        io_timer_cancel(sim_process_io(w->process), &w->timer);
        w->file = io_file_unref(w->file);
        w->process = sim_process_free(w->process);
}

TEST(jobs_take_time_and_complete_from_the_loop) {
        _cleanup_(sim_disk_freep) struct sim_disk *d = NULL;
        _cleanup_(sim_world_freep) struct sim_world *world = NULL;
        struct writer w;

        ASSERT_OK(sim_disk_new(1, &d));
        ASSERT_OK(sim_world_new(1, NULL, &world));
        writer_begin(&w, world, d);
        w.n_to_do = 100;
        writer_submit(&w);
        ASSERT_EQ(w.n_run, 0);
        sim_world_run_until(world, USEC_PER_SEC);
        ASSERT_EQ(w.n_done, 100);
        ASSERT_EQ(w.result, 0);
        ASSERT_GE(w.took_min, sim_disk_speed_default.log_min);
        ASSERT_LE(w.took_max, sim_disk_speed_default.log_max + 1);
        ASSERT_GT(w.took_max, w.took_min + 100);
        writer_end(&w);
}

/* What a job did may be there long before it completes, or only just. */
TEST(a_kill_finds_jobs_not_begun_and_jobs_run_but_not_completed) {
        unsigned n_not_run = 0, n_run = 0;

        for (uint64_t seed = 0; seed < 50; seed++) {
                _cleanup_(sim_disk_freep) struct sim_disk *d = NULL;
                _cleanup_(sim_world_freep) struct sim_world *world = NULL;
                struct writer w;

                ASSERT_OK(sim_disk_new(seed, &d));
                ASSERT_OK(sim_world_new(seed, NULL, &world));
                writer_begin(&w, world, d);
                writer_submit(&w);
                sim_world_run_until(world, 100);
                sim_process_kill(w.process, /* is_silent= */ false);
                sim_world_run_until(world, USEC_PER_SEC);
                ASSERT_EQ(w.n_done * (w.took_max > 100), 0);
                n_run += w.n_run == 1 && w.n_done == 0;
                n_not_run += w.n_run == 0;
                ASSERT_TRUE(w.n_done == 1 || io_job_is_pending(&w.job));
                writer_end(&w);
        }

        ASSERT_GT(n_not_run, 0);
        ASSERT_GT(n_run, 0);
}

TEST(a_disk_that_crashes_in_a_job_ends_the_process_without_a_completion) {
        _cleanup_(sim_disk_freep) struct sim_disk *d = NULL;
        _cleanup_(sim_world_freep) struct sim_world *world = NULL;
        struct writer w;

        ASSERT_OK(sim_disk_new(1, &d));
        ASSERT_OK(sim_world_new(1, NULL, &world));
        writer_begin(&w, world, d);
        w.n_to_do = 100;
        writer_submit(&w);
        ASSERT_OK(io_timer_set(sim_process_io(w.process), &w.timer, 0));
        sim_disk_crash_at(d, 6); /* a write and a sync each */
        sim_world_run_until(world, USEC_PER_SEC);
        ASSERT_EQ(w.n_run, 3);
        ASSERT_EQ(w.n_done, 2);
        ASSERT_EQ(w.n_crashes, 1);
        ASSERT_LT(w.n_timers, 4);
        writer_end(&w);
}

TEST(timers_fire_at_their_time_until_the_process_ends) {
        _cleanup_(sim_disk_freep) struct sim_disk *d = NULL;
        _cleanup_(sim_world_freep) struct sim_world *world = NULL;
        struct writer w;

        ASSERT_OK(sim_disk_new(1, &d));
        ASSERT_OK(sim_world_new(1, NULL, &world));
        writer_begin(&w, world, d);
        ASSERT_OK(io_timer_set(sim_process_io(w.process), &w.timer, 500));
        sim_world_run_until(world, 499);
        ASSERT_EQ(w.n_timers, 0);
        sim_world_run_until(world, 2500);
        ASSERT_EQ(w.n_timers, 3);
        sim_process_kill(w.process, /* is_silent= */ true);
        sim_world_run_until(world, USEC_PER_SEC);
        ASSERT_EQ(w.n_timers, 3);
        writer_end(&w);
}

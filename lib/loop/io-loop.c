/* SPDX-License-Identifier: Apache-2.0 */
/*
 * struct io over epoll(7): the order of events, timers, and which thread a job goes to. Sockets are
 * in stream.c. All descriptors are in one epoll instance, so a batch of events costs one system call.
 *
 *  I1  The late work runs when no source is ready, or when a source has been handled twice since the
 *      work was armed. epoll reports ready sources in turn, so by then all others have had their turn.
 *  I2  While the loop or its owner waits, wake_usec is no later than the first deadline. Setting a
 *      timer therefore needs no system call.
 *  I3  Events that have been taken from epoll but not handled are in loop->ready. They are removed
 *      when their source is no longer watched.
 */
#include "loop/io-loop.h"

#include <limits.h>
#include <sys/mman.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "loop/loop.h"
#include "loop/stream-threads.h"
#include "loop/stream.h"

#define N_READERS 2u
#define N_BACKGROUND 2u
#define N_RESOLVERS 4u
#define THREAD_IDLE_USEC (10 * USEC_PER_SEC)

/* A child process shares its parent's epoll instance and sockets, so it must leave them alone. */
static bool is_inherited(const struct io_loop *l) {
        return l->is_ours ? !*l->is_ours : getpid() != l->pid;
}

/* With the marker, is_inherited() needs no system call. */
static void make_fork_marker(struct io_loop *l) {
        bool *p = mmap(
                NULL, sizeof(bool), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

        l->pid = getpid();
        if (p == MAP_FAILED)
                return;
        if (madvise(p, sizeof(bool), MADV_WIPEONFORK) < 0) {
                (void) munmap(p, sizeof(bool));
                return;
        }
        *p = true;
        l->is_ours = p;
}

/* Sources. */

static int
control(struct io_loop *l, int operation, struct loop_source *source, int fd, uint32_t events) {
        /* epoll reports EPOLLHUP and EPOLLERR even if nothing was requested. */
        struct epoll_event e = { .events = events ?: EPOLLONESHOT, .data.ptr = source };

        return epoll_ctl(l->epoll_fd, operation, fd, &e) < 0 ? -errno : 0;
}

int io_loop_watch(struct io_loop *l, struct loop_source *source, int fd, uint32_t events) {
        return control(l, EPOLL_CTL_ADD, source, fd, events);
}

void io_loop_rewatch(struct io_loop *l, struct loop_source *source, int fd, uint32_t events) {
        const int r = control(l, EPOLL_CTL_MOD, source, fd, events);

        assert(r >= 0); /* it is registered, so nothing is allocated */
}

void io_loop_unwatch(struct io_loop *l, struct loop_source *source, int fd) {
        for (size_t i = l->n_handled; i < l->n_ready; i++)
                if (l->ready[i].data.ptr == source)
                        l->ready[i].data.ptr = NULL; /* I3 */
        if (!is_inherited(l))
                (void) control(l, EPOLL_CTL_DEL, source, fd, 0);
}

static void on_signals(struct loop_source *source, _unused_ uint32_t events) {
        struct io_loop *l = CONTAINER_OF(source, struct io_loop, signals);
        struct signalfd_siginfo info;

        if (read(l->signal_fd, &info, sizeof(info)) == sizeof(info))
                l->on_signal(&info, l->signal_userdata);
}

int io_loop_watch_signals(struct io_loop *l,
                          const sigset_t *signals,
                          io_loop_signal_t handler,
                          void *userdata) {
        assert(l->signal_fd < 0);

        l->signal_fd = signalfd(-1, signals, SFD_NONBLOCK | SFD_CLOEXEC);
        if (l->signal_fd < 0)
                return -errno;

        l->on_signal = handler;
        l->signal_userdata = userdata;
        l->signals.on_ready = on_signals;
        return io_loop_watch(l, &l->signals, l->signal_fd, EPOLLIN);
}

/* Timers and other late work. */

void loop_arm_late(struct io_loop *l) {
        if (l->is_late_armed)
                return;

        l->is_late_armed = true;
        l->late_round++;
}

static void arm_late_if_due(struct io_loop *l) {
        if (!l->is_late_armed && io_base_next_deadline(&l->base) <= now_monotonic_usec())
                loop_arm_late(l);
}

/* I2. A timerfd that expires too early is left alone, because most timers are cancelled or moved. */
static void set_wake(struct io_loop *l) {
        const usec_t usec = io_base_next_deadline(&l->base);
        const struct itimerspec t = {
                .it_value.tv_sec = (time_t) MIN(usec / USEC_PER_SEC, (usec_t) INT32_MAX),
                .it_value.tv_nsec = (long) (usec % USEC_PER_SEC * 1000),
        };
        int r;

        if (l->is_late_armed || usec >= l->wake_usec)
                return;

        r = timerfd_settime(l->wake_fd, TFD_TIMER_ABSTIME, &t, NULL);
        assert(r >= 0); /* it fails only for a bad descriptor or time */
        l->wake_usec = usec;
}

/* The timerfd is edge-triggered, so it need not be read. */
static void on_wake(struct loop_source *source, _unused_ uint32_t events) {
        CONTAINER_OF(source, struct io_loop, wake)->wake_usec = USEC_INFINITY;
}

static void run_late(struct io_loop *l) {
        l->is_late_armed = false;
        io_advance_clocks();
        stream_threads_wake(l); /* a log write on the loop blocks */
        log_writer_run(l->log_writer);
        stream_tell_broken(l);
        io_base_fire_timers(&l->base);
}

/* Running. */

static void handle(struct io_loop *l, struct loop_source *source, uint32_t events) {
        const bool is_repeated = l->is_late_armed && source->round == l->late_round;

        if (l->is_late_armed)
                source->round = l->late_round;
        io_advance_clocks();
        source->on_ready(source, events);
        if (is_repeated && !l->is_exiting)
                run_late(l); /* I1 */
}

static int timeout_ms(usec_t wait_usec) {
        if (wait_usec == USEC_INFINITY)
                return -1;
        return (int) MIN(usec_add(wait_usec, USEC_PER_MSEC - 1) / USEC_PER_MSEC, (usec_t) INT_MAX);
}

int io_loop_run(struct io_loop *l, usec_t wait_usec) {
        bool was_late_armed;
        int n;

        if (is_inherited(l))
                return -ECHILD;

        arm_late_if_due(l);
        was_late_armed = l->is_late_armed;
        if (wait_usec > 0)
                set_wake(l);
        stream_threads_wake(l);
        n = epoll_wait(l->epoll_fd,
                       l->ready,
                       ELEMENTSOF(l->ready),
                       was_late_armed ? 0 : timeout_ms(wait_usec));
        if (n < 0)
                return errno == EINTR ? 0 : -errno;

        l->n_ready = (size_t) n;
        for (l->n_handled = 0; l->n_handled < l->n_ready && !l->is_exiting;) {
                const struct epoll_event e = l->ready[l->n_handled++];

                if (e.data.ptr) /* I3 */
                        handle(l, e.data.ptr, e.events);
        }
        /* Completed jobs do not wait for a whole round of many busy sockets. */
        if (l->n_ready == LOOP_READY_MAX && !l->is_exiting)
                l->inbox_source.on_ready(&l->inbox_source, EPOLLIN);
        if (n == 0 && was_late_armed)
                run_late(l); /* I1 */

        if (l->is_nested) {
                arm_late_if_due(l);
                set_wake(l);
        }
        return n > 0 || was_late_armed;
}

bool io_loop_has_more(const struct io_loop *l) {
        return l->n_ready == LOOP_READY_MAX || l->is_late_armed ||
               (!l->is_nested && io_base_next_deadline(&l->base) <= now_monotonic_usec());
}

int io_loop_serve(struct io_loop *l) {
        int r = 0;

        /* The clocks are held only in this loop. In a client's loop, callbacks run the program's
         * own code, which can take any amount of time. */
        io_hold_clocks(true);
        while (!l->is_exiting && r >= 0)
                r = io_loop_run(l, USEC_INFINITY);
        io_hold_clocks(false);
        return r < 0 ? r : l->exit_status;
}

void io_loop_exit(struct io_loop *l, int status) {
        l->is_exiting = true;
        l->exit_status = status;
}

int io_loop_fd(struct io_loop *l) {
        l->is_nested = true;
        return l->epoll_fd;
}

/* Jobs. */

static void on_log_at_loop(void *userdata) {
        loop_arm_late(userdata);
}

static struct worker_pool *pool_of(struct io_loop *l, enum io_lane lane) {
        switch (lane) {
        case IO_LANE_READ:
                return l->readers;
        case IO_LANE_UPLOAD:
                return l->uploads;
        case IO_LANE_DOWNLOAD:
                return l->downloads;
        default:
                return l->background;
        }
}

static void loop_submit(struct io *io, enum io_lane lane, struct io_job *job) {
        struct io_loop *l = loop_of(io);

        /* Where no thread can be had, the log writer runs it on the loop. */
        if (lane == IO_LANE_LOG || worker_pool_submit(pool_of(l, lane), job) < 0) {
                /* The loop must not wait for the bucket, so such requests fail at once. */
                job->is_cancelled = lane == IO_LANE_UPLOAD || lane == IO_LANE_DOWNLOAD;
                job->lane = IO_LANE_LOG;
                log_writer_submit(l->log_writer, job);
        }
}

static void loop_cancel(struct io *io, struct io_job *job) {
        struct io_loop *l = loop_of(io);

        if (job->lane == IO_LANE_LOG)
                log_writer_cancel(l->log_writer, job);
        else
                worker_pool_cancel(pool_of(l, job->lane), job);
}

static void on_inbox(struct loop_source *source, _unused_ uint32_t events) {
        struct io_loop *l = CONTAINER_OF(source, struct io_loop, inbox_source);

        inbox_take(l->inbox, &l->completed);
        for (struct io_job *job; (job = list_pop(&l->completed, struct io_job, link));) {
                if (job->lane == IO_LANE_LOG)
                        log_writer_on_completed(l->log_writer, job);
                io_job_complete(job);
        }
}

static int make_pool(struct io_loop *l,
                     const char *name,
                     unsigned n_threads_max,
                     usec_t idle_usec,
                     struct worker_pool **ret) {
        return worker_pool_new(
                &(struct worker_pool_config){
                        .name = name,
                        .n_threads_max = n_threads_max,
                        .idle_usec = idle_usec,
                },
                l->inbox,
                ret);
}

static int make_jobs(struct io_loop *l, const struct io_loop_config *config) {
        int r;

        r = inbox_new(&l->inbox);
        if (r < 0)
                return r;
        l->inbox_source.on_ready = on_inbox;
        r = io_loop_watch(l, &l->inbox_source, inbox_fd(l->inbox), EPOLLIN);
        if (r < 0)
                return r;

        r = make_pool(l, "drmq-read", N_READERS, USEC_INFINITY, &l->readers);
        if (r < 0)
                return r;
        r = make_pool(l, "drmq-background", N_BACKGROUND, THREAD_IDLE_USEC, &l->background);
        if (r < 0)
                return r;
        r = make_pool(l, "drmq-upload", IO_UPLOAD_THREADS, THREAD_IDLE_USEC, &l->uploads);
        if (r < 0)
                return r;
        r = make_pool(l, "drmq-download", IO_DOWNLOAD_THREADS, THREAD_IDLE_USEC, &l->downloads);
        if (r < 0)
                return r;
        r = make_pool(l, "drmq-resolve", N_RESOLVERS, THREAD_IDLE_USEC, &l->resolvers);
        if (r < 0)
                return r;

        r = make_pool(l, "drmq-tls", 1, THREAD_IDLE_USEC, &l->handshakes);
        if (r < 0)
                return r;
        r = make_pool(l, "drmq-tls-nodes", 1, THREAD_IDLE_USEC, &l->node_handshakes);
        if (r < 0)
                return r;

        return log_writer_new(
                l->inbox, !config->log_threads_only, on_log_at_loop, l, &l->log_writer);
}

static usec_t loop_cpu_usec(_unused_ struct io *io) {
        struct timespec t = {};

        (void) clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
        return (usec_t) t.tv_sec * USEC_PER_SEC + (usec_t) t.tv_nsec / 1000;
}

static int make_sources(struct io_loop *l) {
        make_fork_marker(l);
        l->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
        if (l->epoll_fd < 0)
                return -errno;
        l->wake_fd = timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC);
        if (l->wake_fd < 0)
                return -errno;

        l->wake_usec = USEC_INFINITY;
        l->wake.on_ready = on_wake;
        return io_loop_watch(l, &l->wake, l->wake_fd, EPOLLIN | EPOLLET);
}

int io_loop_new(const struct io_loop_config *config, struct io_loop **ret) {
        static const struct io_loop_config by_default = {};
        _cleanup_(io_loop_freep) struct io_loop *l = NULL;
        int r;

        assert(ret);

        if (!config)
                config = &by_default;

        l = new0(struct io_loop, 1);
        if (!l)
                return -ENOMEM;

        list_init(&l->completed);
        list_init(&l->streams);
        list_init(&l->broken);
        list_init(&l->lookups);
        list_init(&l->waiting_handshakes);
        l->base.root_fd = -EBADF;
        l->epoll_fd = l->wake_fd = l->signal_fd = -EBADF;

        r = io_base_init(&l->base, config->root);
        if (r < 0)
                return r;
        l->base.ops.submit = loop_submit;
        l->base.ops.cancel = loop_cancel;
        l->base.ops.connect = stream_connect;
        l->base.ops.read = stream_read;
        l->base.ops.writev = stream_writev;
        l->base.ops.want = stream_want;
        l->base.ops.finish = stream_finish;
        l->base.ops.hurry = stream_hurry;
        l->base.ops.encrypt = stream_encrypt;
        l->base.ops.segments = stream_segments;
        l->base.ops.cpu_usec = loop_cpu_usec;
        l->base.ops.offload = stream_offload;
        l->base.ops.expect = stream_expect;
        l->base.ops.recall = stream_recall;
        l->base.ops.close_stream = stream_close;

        r = make_sources(l);
        if (r < 0)
                return r;
        r = make_jobs(l, config);
        if (r < 0)
                return r;

        *ret = TAKE_PTR(l);
        return 0;
}

struct io_loop *io_loop_free(struct io_loop *l) {
        if (!l)
                return NULL;

        assert(list_is_empty(&l->streams));

        stream_threads_stop(l);
        stream_loop_done(l);
        log_writer_free(l->log_writer);
        worker_pool_free(l->readers);
        worker_pool_free(l->background);
        worker_pool_free(l->uploads);
        worker_pool_free(l->downloads);
        worker_pool_free(l->resolvers);
        worker_pool_free(l->handshakes);
        worker_pool_free(l->node_handshakes);
        for (struct io_job *job; (job = list_pop(&l->completed, struct io_job, link));)
                job->io = NULL;
        inbox_free(l->inbox);

        fd_close(l->signal_fd);
        fd_close(l->wake_fd);
        fd_close(l->epoll_fd);
        if (l->is_ours)
                (void) munmap(l->is_ours, sizeof(bool));
        io_base_done(&l->base);
        return mem_free(l);
}

struct io *io_loop_io(struct io_loop *l) {
        return &l->base.io;
}

void io_loop_set_client_tls(struct io_loop *l, struct tls_context *context) {
        l->client_tls = context;
}

void io_loop_set_node_tls(struct io_loop *l, struct tls_context *context) {
        l->node_tls = context;
}

usec_t io_loop_deadline(const struct io_loop *l) {
        return l->is_late_armed ? 0 : io_base_next_deadline(&l->base);
}

void io_loop_traffic(const struct io_loop *l, uint64_t *ret_received, uint64_t *ret_sent) {
        assert(l);
        assert(ret_received);
        assert(ret_sent);

        *ret_received = l->received_bytes;
        *ret_sent = l->sent_bytes;
}

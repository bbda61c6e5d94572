/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-bench/load.h"

#include <sys/epoll.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "base/random.h"
#include "cli/interrupt.h"

/* Between two bursts, the clock is read and responses are handled. */
#define BURST_MESSAGES 1024u
#define BURST_BYTES (UINT64_C(256) << 10)
#define INTERVALS_MAX 100000u

struct run {
        struct load *load;
        struct connection *connections; /* the producers come first */
        size_t n_connections, next_producer;
        uint8_t *value;
        uint64_t burst;
        int epoll, timer;
        usec_t timer_usec;
        struct connection *host; /* of other connections, or NULL */
        usec_t measure_usec, stop_usec, interval_usec, cpu_usec;
        uint64_t n_before_interval;
        bool is_measuring;
        struct progress progress;
};

static usec_t cpu_usec(void) {
        struct timespec t = { 0 };

        (void) clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
        return (usec_t) t.tv_sec * USEC_PER_SEC + (usec_t) t.tv_nsec / 1000;
}

/* When the message with this tag was due to be sent. */
static usec_t due_usec(const struct load *l, uint64_t tag) {
        return l->plan->rate > 0 ? l->start_usec + (usec_t) ((double) tag * 1e6 / l->plan->rate)
                                 : tag;
}

/* The number of messages that are due before @usec. */
static uint64_t due_before(const struct load *l, usec_t usec) {
        const double exact = (double) (usec - l->start_usec) * l->plan->rate / 1e6;
        const uint64_t n = (uint64_t) MIN(exact, 1e18);

        return n + ((double) n < exact);
}

static void note_progress(struct load *l, usec_t now) {
        l->longest_stall_usec = MAX(l->longest_stall_usec, usec_sub(now, l->progress_usec));
        l->progress_usec = MAX(l->progress_usec, now);
}

static void count_done(struct load *l, uint64_t n) {
        l->n_done += n;
        l->n_messages += n;
}

/* The response may have arrived during a call for another connection. */
static void note_room(struct connection *c, size_t n) {
        struct load *l = c->load;

        c->n_in_flight -= n;
        l->n_in_flight -= n;
        if (l->plan->rate == 0)
                c->wake_usec = l->wake_usec = 0;
}

void load_acknowledged(struct connection *c, const uint64_t *tags, size_t n) {
        struct load *l = c->load;
        usec_t now;

        note_room(c, n);
        l->is_failing = false;
        if (l->plan->workload == WORKLOAD_LATENCY)
                return;

        now = now_monotonic_usec();
        for (size_t i = 0, end = 0; i < n; i = end) {
                const usec_t took = usec_sub(now, due_usec(l, tags[i]));

                while (end < n && tags[end] == tags[i])
                        end++;
                samples_add(&l->latency, took, end - i);
                if (took <= l->plan->deadline_usec)
                        l->n_on_time += end - i;
        }
        count_done(l, n);
        l->n_bytes += n * l->plan->size;
        note_progress(l, now);
}

void load_failed(struct connection *c, size_t n) {
        note_room(c, n);
        c->load->n_failed += n;
        c->load->is_failing = true;
}

bool load_read_stamp(const struct load *l, const void *value, size_t size, uint64_t *ret_tag) {
        if (size < STAMP_BYTES || memcmp(value, &l->run_id, sizeof(l->run_id)) != 0)
                return false;
        memcpy(ret_tag, (const uint8_t *) value + sizeof(l->run_id), sizeof(*ret_tag));
        return true;
}

uint64_t load_wanted(const struct connection *c) {
        const struct load *l = c->load;

        return l->plan->workload == WORKLOAD_LATENCY ? COUNT_UNLIMITED : l->limit - l->n_started;
}

void load_received(struct connection *c, const void *value, size_t size) {
        struct load *l = c->load;
        uint64_t tag;

        if (l->plan->workload == WORKLOAD_LATENCY) {
                if (!load_read_stamp(l, value, size, &tag))
                        return;
                l->now_usec = now_monotonic_usec();
                samples_add(&l->latency, usec_sub(l->now_usec, due_usec(l, tag)), 1);
        } else
                l->n_started++;

        l->n_bytes += size;
        if (l->plan->workload == WORKLOAD_QUEUE)
                return;
        count_done(l, 1);
        if (l->now_usec > l->progress_usec)
                note_progress(l, l->now_usec);
}

void load_settled(struct connection *c, uint64_t n, uint64_t n_stale) {
        struct load *l = c->load;

        if (l->plan->workload != WORKLOAD_QUEUE || n + n_stale == 0)
                return;
        l->n_started -= n_stale; /* they will be delivered again */
        count_done(l, n);
        note_progress(l, l->now_usec);
}

static bool is_waiting(const struct load *l) {
        return l->n_in_flight > 0 || l->n_done + l->n_failed < l->n_started;
}

static uint64_t room_of(const struct connection *c) {
        const struct load *l = c->load;

        return c->is_producer ? MIN(l->plan->in_flight - c->n_in_flight, l->limit - l->n_started)
                              : 0;
}

static int send_burst(struct run *run, struct connection *c, uint64_t n) {
        struct load *l = run->load;
        const struct plan *p = l->plan;
        const usec_t now = now_monotonic_usec();

        if (!is_waiting(l) && !l->is_failing)
                l->progress_usec = now;
        for (uint64_t i = 0; i < n; i++) {
                const uint64_t tag = p->rate > 0 ? l->n_started : now;
                int r;

                if (p->workload != WORKLOAD_SEND)
                        memcpy(run->value + sizeof(l->run_id), &tag, sizeof(tag));
                l->n_started++;
                l->n_in_flight++;
                c->n_in_flight++;
                r = l->driver->send(c, run->value, tag);
                if (r < 0)
                        return r;
        }
        return l->driver->push(c, room_of(c) == 0);
}

static int dispatch(struct connection *c) {
        if (c->host)
                return 0;
        c->load->now_usec = now_monotonic_usec();
        return c->load->driver->dispatch(c);
}

/* Does the work that the driver has at hand, and notes when the connection needs attention again. */
static int schedule(struct run *run, struct connection *c) {
        const struct load *l = run->load;
        usec_t wait = c->host ? USEC_INFINITY : l->driver->wait_usec(c);

        if (wait == 0) {
                const int r = dispatch(c);

                if (r < 0)
                        return r;
                wait = l->driver->wait_usec(c);
        }
        if (l->plan->rate == 0 && room_of(c) > 0)
                wait = 0;
        c->wake_usec = usec_add(l->now_usec, wait);
        run->load->wake_usec = MIN(run->load->wake_usec, c->wake_usec);
        return 0;
}

static int serve(struct run *run, struct connection *c) {
        int r = dispatch(c);

        if (r >= 0 && run->load->plan->rate == 0 && room_of(c) > 0)
                r = send_burst(run, c, MIN(room_of(c), run->burst));
        return r < 0 ? r : schedule(run, c);
}

static int serve_expired(struct run *run, usec_t now) {
        if (now < run->load->wake_usec)
                return 0;

        run->load->wake_usec = USEC_INFINITY;
        for (size_t i = 0; i < run->n_connections; i++) {
                struct connection *c = &run->connections[i];
                const int r = c->wake_usec <= now ? serve(run, c) : 0;

                if (r < 0)
                        return r;
                run->load->wake_usec = MIN(run->load->wake_usec, c->wake_usec);
        }
        return 0;
}

/* Gives the messages that are due to the producers in turn. */
static int send_due(struct run *run, usec_t now) {
        struct load *l = run->load;
        const uint64_t n_due = due_before(l, now + 1), n_producers = l->plan->n_producers;

        for (size_t i = 0; i < n_producers && l->n_started < n_due; i++) {
                struct connection *c = &run->connections[run->next_producer++ % n_producers];
                const uint64_t share = (n_due - l->n_started - 1) / (n_producers - i) + 1;
                const uint64_t n = MIN(MIN(share, run->burst), room_of(c));
                int r;

                if (n == 0)
                        continue;
                r = send_burst(run, c, n);
                if (r >= 0)
                        r = schedule(run, c);
                if (r < 0)
                        return r;
        }
        return 0;
}

/* The last message of a schedule is due before its end. Stopping there would overstate the rate. */
static bool awaits_stop(const struct run *run) {
        const struct load *l = run->load;

        return l->plan->rate > 0 && run->stop_usec != USEC_INFINITY && interrupt_count() == 0 &&
               l->limit == due_before(l, run->stop_usec) && now_monotonic_usec() < run->stop_usec;
}

static bool is_finished(const struct run *run) {
        const struct load *l = run->load;

        if (l->n_started >= l->limit)
                return !is_waiting(l) && !awaits_stop(run);
        for (size_t i = 0; i < run->n_connections; i++)
                if (!run->connections[i].is_at_end)
                        return false;
        return true;
}

static void begin_measuring(struct run *run, usec_t now) {
        struct load *l = run->load;

        l->n_messages = l->n_bytes = l->longest_stall_usec = 0;
        memset(&l->latency, 0, sizeof(l->latency));
        run->measure_usec = run->interval_usec = now;
        run->cpu_usec = cpu_usec();
        run->is_measuring = true;
}

static int end_interval(struct run *run, usec_t now) {
        struct load *l = run->load;
        const usec_t length = l->plan->interval_usec;

        for (; now >= usec_add(run->interval_usec, length) && l->n_intervals < INTERVALS_MAX;
             run->interval_usec += length) {
                if (!grow(l->interval_rates, l->n_intervals_allocated, l->n_intervals + 1))
                        return log_oom();
                l->interval_rates[l->n_intervals++] =
                        (uint64_t) ((double) (l->n_messages - run->n_before_interval) * 1e6 /
                                    (double) length);
                run->n_before_interval = l->n_messages;
        }
        return 0;
}

static struct progress_state progress_of(const struct run *run, usec_t now) {
        const struct load *l = run->load;

        return (struct progress_state){
                .n = l->n_done,
                .done = run->stop_usec == USEC_INFINITY ? l->n_done : now - l->start_usec,
                .note = run->is_measuring ? NULL : "warming up",
        };
}

/* Handles everything that depends on the time alone. */
static int keep_time(struct run *run, usec_t now) {
        struct load *l = run->load;
        const struct plan *p = l->plan;
        const struct progress_state state = progress_of(run, now);
        char text[FORMAT_MAX];

        if (interrupt_count() > 1)
                return log_error_errno(-ECANCELED, "Interrupted with messages in flight");
        /* With a rate, the duration has set the limit, so that overdue messages are still sent and measured. */
        if (interrupt_count() > 0 || (now >= run->stop_usec && p->rate == 0))
                l->limit = l->n_started;
        if (l->is_failing && usec_sub(now, due_usec(l, l->limit)) > p->timeout_usec) {
                /* The cluster has not come back. The messages that are still unsent fail too. */
                l->n_failed += l->limit - l->n_started;
                l->n_started = l->limit;
        }
        if (!run->is_measuring && now >= run->measure_usec)
                begin_measuring(run, now);

        /* The extra second lets the driver report the cause. A failover ends only with its schedule. */
        if (p->workload != WORKLOAD_FAILOVER && (is_waiting(l) || p->n_producers == 0) &&
            usec_sub(now, l->progress_usec) > usec_add(p->timeout_usec, USEC_PER_SEC))
                return log_error_errno(-ETIMEDOUT,
                                       "No message was %s for %s",
                                       p->workload == WORKLOAD_SEND ? "acknowledged" : "delivered",
                                       format_duration(text, p->timeout_usec));

        progress_update(&run->progress, &state);
        return run->is_measuring ? end_interval(run, now) : 0;
}

static usec_t next_wake_usec(const struct run *run, usec_t now) {
        const struct load *l = run->load;
        const struct plan *p = l->plan;
        usec_t wake = MIN(run->load->wake_usec, now + PROGRESS_USEC);

        if (!run->is_measuring)
                wake = MIN(wake, run->measure_usec);
        if (p->rate == 0 ? l->n_started < l->limit : l->n_started >= l->limit && !is_waiting(l))
                wake = MIN(wake, run->stop_usec);
        if (l->n_started < l->limit && p->rate > 0 &&
            l->n_in_flight < p->n_producers * p->in_flight)
                wake = MIN(wake, due_usec(l, l->n_started));
        return wake;
}

static int wait_and_serve(struct run *run) {
        const usec_t now = now_monotonic_usec(), wake = next_wake_usec(run, now);
        struct epoll_event events[256];
        int n;

        /* Setting the timer also clears its expiry. */
        if (wake > now && (wake < run->timer_usec || run->timer_usec <= now)) {
                const struct itimerspec t = { .it_value = { (time_t) (wake / USEC_PER_SEC),
                                                            (long) (wake % USEC_PER_SEC * 1000) } };

                if (timerfd_settime(run->timer, TFD_TIMER_ABSTIME, &t, NULL) < 0)
                        return log_error_errno(-errno, "Cannot set a timer: %m");
                run->timer_usec = wake;
        }
        n = epoll_wait(run->epoll, events, ELEMENTSOF(events), wake > now ? -1 : 0);
        if (n < 0 && errno != EINTR)
                return log_error_errno(-errno, "Cannot wait for the broker: %m");
        for (int i = 0; i < n; i++) {
                const int r = events[i].data.ptr ? serve(run, events[i].data.ptr) : 0;

                if (r < 0)
                        return r;
        }
        return 0;
}

static void start(struct run *run) {
        struct load *l = run->load;
        const struct plan *p = l->plan;
        uint64_t total = l->limit == COUNT_UNLIMITED ? 0 : l->limit;

        l->start_usec = l->progress_usec = l->now_usec = now_monotonic_usec();
        run->measure_usec = usec_add(l->start_usec, p->warmup_usec);
        run->stop_usec = usec_add(run->measure_usec, p->duration_usec);
        if (run->stop_usec != USEC_INFINITY) {
                total = run->stop_usec - l->start_usec;
                if (p->rate > 0)
                        l->limit = MIN(l->limit, due_before(l, run->stop_usec));
        }
        if (p->warmup_usec == 0)
                begin_measuring(run, l->start_usec);
        progress_init(&run->progress, p->progress, "messages", total);
}

static int measure(struct run *run) {
        struct load *l = run->load;
        struct progress_state state;
        usec_t now;
        int r;

        start(run);
        do {
                now = now_monotonic_usec();
                r = keep_time(run, now);
                if (r >= 0)
                        r = serve_expired(run, now);
                if (r >= 0 && l->plan->rate > 0)
                        r = send_due(run, now);
                if (r >= 0 && run->host) /* the others may have set its timers */
                        r = schedule(run, run->host);
                if (r >= 0 && !is_finished(run))
                        r = wait_and_serve(run);
        } while (r >= 0 && !is_finished(run));

        now = now_monotonic_usec();
        state = progress_of(run, now);
        progress_finish(&run->progress, &state);
        if (r < 0)
                return r;
        if (!run->is_measuring)
                begin_measuring(run, now);
        if (l->is_failing)
                note_progress(l, now);
        l->elapsed_usec = now - run->measure_usec;
        l->cpu_usec = cpu_usec() - run->cpu_usec;
        return end_interval(run, now);
}

static int watch(struct run *run, int fd, struct connection *c) {
        struct epoll_event event = { .events = EPOLLIN, .data.ptr = c };

        if (fd < 0 || epoll_ctl(run->epoll, EPOLL_CTL_ADD, fd, &event) < 0)
                return log_error_errno(-errno, "Cannot set up the event loop: %m");
        return 0;
}

static int set_up(struct run *run) {
        struct load *l = run->load;
        const struct plan *p = l->plan;
        struct random random;
        int r;

        run->connections = new0(struct connection, p->n_producers + p->n_consumers);
        run->value = new (uint8_t, p->size + STAMP_BYTES);
        if (!run->connections || !run->value)
                return log_oom();
        random_init(&random, l->run_id);
        for (size_t i = 0; i < p->size; i++)
                run->value[i] = (uint8_t) random_between(&random, 'a', 'z');
        if (p->workload != WORKLOAD_SEND)
                memcpy(run->value, &l->run_id, sizeof(l->run_id));
        run->burst = MIN(BURST_BYTES / (p->size + 1) + 1, (uint64_t) BURST_MESSAGES);

        r = watch(run, run->timer, NULL);
        while (r >= 0 && run->n_connections < p->n_producers + p->n_consumers) {
                struct connection *c = &run->connections[run->n_connections];

                *c = (struct connection){ .load = l,
                                          .is_producer = run->n_connections++ < p->n_producers,
                                          .fd = -EBADF };
                r = l->driver->open(c);
                if (c->host)
                        run->host = c->host;
                else if (r >= 0)
                        r = watch(run, c->fd, c);
        }
        return r;
}

int load_run(struct load *l) {
        struct run run = {
                .load = l,
                .epoll = epoll_create1(EPOLL_CLOEXEC),
                .timer = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC),
        };
        int r = set_up(&run);

        if (r >= 0)
                r = measure(&run);

        for (size_t i = 0; i < run.n_connections; i++)
                l->driver->close(&run.connections[i]);
        mem_free(run.connections);
        mem_free(run.value);
        (void) close(run.timer);
        (void) close(run.epoll);
        return r;
}

void load_done(struct load *l) {
        l->interval_rates = mem_free(l->interval_rates);
}

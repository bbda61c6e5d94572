/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Takes messages, hands them on, acknowledges, says goodbye.
 *
 * I1: a message is acknowledged behind what it led to: its text was read from stdout, its command has
 *     ended well.
 * I2: nothing blocks but calls of the library, which keeps the leases of what was taken meanwhile.
 * I3: what was taken is printed or has a command before the next poll.
 */

#include "drmq-recv/groups/share.h"

#include <inttypes.h>
#include <signal.h>
#include <unistd.h>

#include "api/jobs/results.h"
#include "api/jobs/working.h"
#include "api/queues.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/lease.h"
#include "cli/shown.h"
#include "drmq-recv/groups/drain.h"
#include "drmq-recv/groups/prefetch.h"
#include "drmq-recv/commands/service.h"

#define POLL_MESSAGES_MAX 4096u
/* So much is printed, if there is more at hand, before it is written and acknowledged. */
#define GATHERED_BYTES ((size_t) 16 << 10)
#define GATHERED_MESSAGES 256u
/* No more is taken while the reader of stdout is so far behind. */
#define BACKLOG_BYTES ((size_t) 64 << 10)
/* A command's start is confirmed in every retry, so a job loses at most its first attempt without running. */
#define CONFIRMED_ATTEMPT 2u
/* After a failure, leases are still extended at this interval. */
#define FINISH_TICK_USEC (100 * USEC_PER_MSEC)

/* Of the descriptors that are waited for. */
enum {
        POLL_CLIENT,
        POLL_SIGNAL,
        POLL_OUTPUT,
        POLL_WORKER,
};

struct share {
        const struct share_config *config;
        drmq_client *client;
        drmq_member *member;
        struct subscription subscription;
        struct outlet output;
        struct worker *worker;    /* NULL: prints */
        struct prefetch prefetch; /* with a worker */
        struct drain drain;
        struct pollfd *polls;
        struct progress progress;
        struct headers headers;
        uint64_t n, n_bytes;
        unsigned n_signals; /* seen */
        bool is_leaving, has_given_up;
        bool lacks_corrupt;   /* -e has ended without some messages, which are corrupt */
        bool leaves_declined; /* -e or --idle ends the run, although a job's command cannot be run */
        usec_t last_usec;     /* something came, or was done, or a topic is new */
};

static struct progress_state state_of(const struct share *s) {
        return (struct progress_state){ .n = s->n, .n_bytes = s->n_bytes, .done = s->n };
}

/* Others get what was taken ahead, while what has begun here ends. */
static void leave(struct share *s) {
        if (!s->is_leaving)
                (void) drmq_member_stop(s->member); /* else when we have left */
        s->is_leaving = true;
}

/* The first signal ends the taking, the second is passed on to what runs, the third kills it. The one
 * that finds nothing running ends the waiting for who reads stdout. */
static void look_at_signals(struct share *s) {
        unsigned n = interrupt_look();

        if (n == s->n_signals)
                return;
        s->n_signals = n;
        if (n > 1 && (!s->worker || worker_n_jobs(s->worker) == 0)) {
                s->has_given_up = true;
                return;
        }
        drmq_client_resume(s->client); /* it was for the call that waited */
        leave(s);
        if (n > 1)
                worker_signal(s->worker, n == 2 ? interrupt_signal() : SIGKILL);
}

/* How many messages can be dealt with now. */
static size_t room(const struct share *s) {
        size_t n;

        if (s->is_leaving || s->subscription.by_name.n_nodes == 0)
                return 0;
        if (s->worker)
                n = worker_room(s->worker);
        else
                n = outlet_backlog(&s->output) < BACKLOG_BYTES ? POLL_MESSAGES_MAX : 0;
        return (size_t) MIN((uint64_t) n, s->config->n_max - s->n);
}

static int print(struct share *s, struct shown *m, const struct drmq_lease *lease) {
        char text[LEASE_TEXT_MAX + 1];

        if (s->config->no_commit)
                m->lease = lease_format(text, lease);
        m->cluster_id = drmq_client_cluster_id(s->client);
        format_print(s->config->format, &s->output.text, m);
        if (s->output.text.error < 0)
                return log_oom();
        if (!s->config->no_commit && outlet_expect(&s->output, lease) < 0)
                return log_oom();
        return 0;
}

/* Returns 1 if the message may run. Otherwise it is released, and does not count for -n. */
static int confirm_start(struct share *s, size_t i) {
        struct drmq_lease lease;
        int r = s->worker ? member_confirm_start(s->member, i) : 0;

        if (r >= 0)
                return 1;
        if (r != -ESTALE && r != -ECANCELED)
                log_warning("Cannot start a message, so it is released: %s",
                            drmq_client_error(s->client));
        drmq_member_lease(s->member, i, &lease);
        interrupt_hold(true);
        if (interrupt_count() < 2)
                drmq_client_resume(s->client);
        r = drmq_member_release(s->member, &lease, 1);
        interrupt_hold(false);
        return r < 0 ? connect_error(s->client, r, "Cannot release a message") : 0;
}

static int hand_on(struct share *s, size_t i) {
        const drmq_message *m = drmq_member_message(s->member, i);
        const bool wants_headers = s->worker || format_wants_headers(s->config->format);
        struct drmq_lease lease;
        struct shown shown;

        if (message_show(m, wants_headers ? &s->headers : NULL, &shown) < 0)
                return log_oom();
        shown.delivery = drmq_message_delivery(m);
        shown.due_ms = message_due_ms(m);
        drmq_member_lease(s->member, i, &lease);
        s->n_bytes += shown.n_value;
        if (s->worker) {
                const struct run_name name = message_run_name(m);
                struct attempt a = { .id = message_job_id(m),
                                     .task = name.task,
                                     .is_schedule = name.is_schedule };

                a.number = member_attempt(s->member, i, &a.is_last);
                return worker_start(s->worker, &shown, &lease, a);
        }
        return print(s, &shown, &lease);
}

/* Return: how many messages came; negative errno, logged unless it is -ECANCELED by a signal. */
static int take(struct share *s) {
        size_t n_room = room(s);
        int n, r;

        if (n_room == 0) {
                r = drmq_client_dispatch(s->client);
                n = MIN(r, 0);
        } else
                n = drmq_member_poll(s->member, n_room, /* timeout_usec= */ 0);
        if (n == -ECANCELED && interrupt_count() > 0)
                return n;
        if (n < 0) {
                progress_clear(&s->progress);
                if (n == -ENOENT && subscription_goes_on(&s->subscription)) {
                        log_warning("Continuing with the other topics: %s",
                                    drmq_client_error(s->client));
                        return 0;
                }
                return connect_error(s->client, n, "Cannot receive");
        }

        if (s->worker && n_room > 0)
                prefetch_on_poll(&s->prefetch, (size_t) n, worker_job_usec(s->worker));
        for (int i = 0; i < n; i++) { /* I3 */
                r = confirm_start(s, (size_t) i);
                if (r > 0) {
                        r = hand_on(s, (size_t) i);
                        s->n += r >= 0;
                }
                if (r < 0)
                        return r;
        }
        if (n > 0)
                s->last_usec = now_monotonic_usec();
        return n;
}

/* Writes what goes, and acknowledges what has gone. Return: 0; negative errno, logged. */
static int settle(struct share *s) {
        const uint64_t n_written = s->output.n_written;
        size_t n;
        int r;

        (void) outlet_write(&s->output); /* the error stays in output.error */
        /* Nothing was taken while its reader was behind. */
        n = outlet_n_ready(&s->output);
        if (s->output.n_written > n_written || n > 0)
                s->last_usec = now_monotonic_usec();
        if (n == 0)
                return 0;

        /* A signal ends the taking, not this. */
        interrupt_hold(true);
        if (interrupt_count() < 2)
                drmq_client_resume(s->client);
        r = drmq_member_ack(s->member, s->output.leases, n); /* I1 */
        interrupt_hold(false);
        if (r < 0)
                return connect_error(s->client, r, "Cannot acknowledge");
        outlet_forget(&s->output, n);
        return 0;
}

static bool is_idle(const struct share *s) {
        return (!s->worker || worker_n_jobs(s->worker) == 0) &&
               (outlet_is_empty(&s->output) || s->output.error < 0);
}

/* On a busy topic, the pipe of a slow reader never becomes empty, so -e does not wait for that. A
 * busy worker checks only when it takes a message, because a check fails during an outage that its
 * commands would outlast. */
static bool checks_periodically(const struct share *s) {
        return is_idle(s) || (s->config->exit_at_end && !s->worker);
}

/* When to check whether -e or --idle ends the run; USEC_INFINITY: never, as things are. */
static usec_t end_check_usec(const struct share *s) {
        if (s->is_leaving || !checks_periodically(s))
                return USEC_INFINITY;
        if (s->config->exit_at_end)
                return s->drain.due_usec;
        return MAX(usec_add(s->last_usec, s->config->idle_usec), s->drain.due_usec);
}

/* Records in s->leaves_declined whether any topic has a declined job. Returns 1, or an error as
 * drain_is_idle() does. */
static int check_declined(struct share *s) {
        MAP_FOREACH(&s->subscription.by_name, n) {
                const int r =
                        drain_finds_declined(&s->drain, s->config->group, subscription_topic(n));

                s->leaves_declined = r > 0;
                if (r != 0)
                        return r;
        }
        return 1;
}

/* @has_taken: messages have just arrived. Return: as drain_is_idle(). */
static int check_end(struct share *s, bool has_taken) {
        const usec_t idle_usec = usec_sub(now_monotonic_usec(), s->last_usec);

        if (s->is_leaving)
                return 0;
        if (is_idle(s) && !has_taken && idle_usec >= s->config->idle_usec)
                return drain_is_idle(&s->drain, s->config->no_commit);
        if (s->config->exit_at_end && (checks_periodically(s) || has_taken))
                return drain_is_at_end(&s->drain, is_idle(s) ? idle_usec : 0);
        return 0;
}

static usec_t wait_usec(const struct share *s) {
        usec_t now = now_monotonic_usec();
        usec_t wait = MIN(drmq_client_wait_usec(s->client), progress_wait_usec(&s->progress));

        wait = MIN(wait, outlet_wait_usec(&s->output));
        wait = MIN(wait, service_wait_usec());
        if (!s->is_leaving) {
                wait = MIN(wait, usec_sub(end_check_usec(s), now));
                wait = MIN(wait, usec_sub(s->subscription.due_usec, now));
        }
        return s->worker ? MIN(wait, worker_wait_usec(s->worker)) : wait;
}

/* Returns how long to wait until the next call. */
static usec_t yield_if_full(struct share *s) {
        if (!s->worker || s->is_leaving || !worker_is_full(s->worker))
                return USEC_INFINITY;
        return usec_sub(prefetch_on_full(&s->prefetch), now_monotonic_usec());
}

/* Waits until there is something to do, and lets the worker do it. */
static int wait_for_more(struct share *s) {
        const usec_t yield_usec = yield_if_full(s); /* first, because it sets timers */
        const usec_t usec = MIN(yield_usec, wait_usec(s));
        struct timespec ts = { .tv_sec = (time_t) (usec / USEC_PER_SEC),
                               .tv_nsec = (long) (usec % USEC_PER_SEC * 1000) };
        bool has_output = outlet_backlog(&s->output) > 0, has_jobs;
        size_t n = POLL_WORKER;
        int r;

        s->polls[POLL_CLIENT] =
                (struct pollfd){ .fd = drmq_client_fd(s->client), .events = POLLIN };
        s->polls[POLL_SIGNAL] = (struct pollfd){ .fd = interrupt_fd(), .events = POLLIN };
        /* Without events: whether its reader has gone (poll(2), "POLLERR"). */
        s->polls[POLL_OUTPUT] = (struct pollfd){
                .fd = s->output.error < 0 || s->config->worker.to ? -1 : s->output.fd,
                .events = has_output ? POLLOUT : 0,
        };
        if (s->worker)
                n += worker_polls(s->worker, s->polls + POLL_WORKER);

        r = ppoll(s->polls, n, usec == USEC_INFINITY ? NULL : &ts, NULL);
        if (r < 0 && errno == EINTR)
                return 0;
        if (r < 0)
                return log_error_errno(-errno, "Cannot wait for events: %m");

        if (s->polls[POLL_OUTPUT].revents & (POLLERR | POLLHUP | POLLNVAL))
                s->output.error = s->polls[POLL_OUTPUT].revents & POLLNVAL ? -EBADF : -EPIPE;
        if (!s->worker)
                return 0;
        has_jobs = worker_n_jobs(s->worker) > 0;
        r = worker_look(s->worker, s->polls + POLL_WORKER);
        if (has_jobs)
                s->last_usec = now_monotonic_usec();
        return r;
}

/* Who waits where nothing comes is told why: once, until it changes. */
static void tell_pauses(struct share *s) {
        char text[PAUSE_TEXT_MAX];

        if (!connect_explain_pause(s->member, s->config->group, text))
                return;
        progress_clear(&s->progress);
        log_warning("%s", text);
}

static void tell_skips(struct share *s) {
        char text[PAUSE_TEXT_MAX];
        struct drmq_skip skip;
        bool is_missed;

        while (member_next_skip(s->member, &skip, &is_missed) > 0) {
                connect_explain_skip(&skip, is_missed, s->config->group, text);
                progress_clear(&s->progress);
                log_warning("%s", text);
        }
}

/* Return: 1 go on; 0 done; negative errno, logged unless it is -EPIPE. */
static int step(struct share *s) {
        const size_t n_topics = s->subscription.by_name.n_nodes;
        struct progress_state state;
        usec_t checked_usec;
        int n, r;

        look_at_signals(s);
        if (s->has_given_up)
                return 0;
        if (!s->is_leaving) {
                r = subscription_look(&s->subscription);
                if (r >= 0 && s->config->exit_at_end)
                        r = drain_record_ends(&s->drain);
                if (r == -ECANCELED && interrupt_count() > 0)
                        return 1;
                if (r < 0)
                        return r;
                /* Nothing can come before it is asked for, and to join may take its time. */
                if (s->subscription.by_name.n_nodes > n_topics)
                        s->last_usec = now_monotonic_usec();
        }

        n = take(s);
        if (n == -ECANCELED && interrupt_count() > 0)
                return 1;
        if (n < 0)
                return n;
        tell_pauses(s);
        tell_skips(s);
        if (n > 0 && !s->worker && outlet_backlog(&s->output) < GATHERED_BYTES &&
            outlet_n_unwritten(&s->output) < GATHERED_MESSAGES && s->n < s->config->n_max)
                return 1;

        r = settle(s);
        if (r < 0)
                return r;
        state = state_of(s);
        progress_update(&s->progress, &state);

        if (s->output.error < 0 || s->n == s->config->n_max ||
            (s->worker && worker_is_broken(s->worker)))
                leave(s);
        checked_usec = s->drain.due_usec;
        r = check_end(s, n > 0);
        if (r > 0 && s->worker)
                r = check_declined(s);
        if (r == -ECANCELED && interrupt_count() > 0)
                return 1;
        if (r < 0)
                return r;
        if (r > 0)
                leave(s);
        if (s->drain.due_usec != checked_usec) /* messages may have arrived during the check */
                return 1;
        if (s->is_leaving && is_idle(s))
                return s->output.error;
        if (n > 0 && (!s->worker || room(s) > 0)) /* more may be ready, which wakes nobody */
                return 1;
        r = wait_for_more(s);
        return r < 0 ? r : 1;
}

/* After a failure: what runs ends, though its message may have gone, and what was taken is written. */
static void finish_begun(struct share *s) {
        int r = 0;

        leave(s);
        for (;;) {
                nfds_t n = POLL_WORKER;
                usec_t usec;

                look_at_signals(s);
                (void) drmq_client_dispatch(s->client);
                if (r >= 0) /* else it was said */
                        r = settle(s);
                else
                        (void) outlet_write(&s->output);
                if (is_idle(s) || s->has_given_up)
                        return;

                s->polls[POLL_CLIENT] = (struct pollfd){ .fd = -1 };
                s->polls[POLL_SIGNAL] = (struct pollfd){ .fd = interrupt_fd(), .events = POLLIN };
                s->polls[POLL_OUTPUT] = (struct pollfd){
                        .fd = outlet_backlog(&s->output) > 0 && s->output.error == 0 ? s->output.fd
                                                                                     : -1,
                        .events = POLLOUT,
                };
                usec = MIN(outlet_wait_usec(&s->output), FINISH_TICK_USEC);
                if (s->worker)
                        n += worker_polls(s->worker, s->polls + POLL_WORKER);
                if (poll(s->polls, n, (int) (usec / USEC_PER_MSEC) + 1) >= 0 && s->worker)
                        (void) worker_look(s->worker, s->polls + POLL_WORKER);
                if (s->output.error == 0 && fd_has_lost_reader(s->output.fd))
                        s->output.error = -EPIPE;
        }
}

static int configure(struct share *s) {
        const struct share_config *c = s->config;
        drmq_member *m = s->member;
        int r;

        if (c->worker.command)
                member_set_confirms_from(m, c->worker.n_tries == 1 ? 1 : CONFIRMED_ATTEMPT);
        if (c->worker.command)
                r = prefetch_init(&s->prefetch, m, c->worker.n_jobs, c->window, c->n_max);
        else if (c->n_max < WINDOW_MAX)
                r = drmq_member_set_window(m, MIN(c->window ?: WINDOW_MAX, (uint32_t) c->n_max));
        else
                r = drmq_member_set_window(m, c->window);
        if (r >= 0 && c->lease_usec > 0)
                r = drmq_member_set_lease(m, c->lease_usec);
        if (r >= 0 && c->no_commit)
                r = drmq_member_set_keep_leases(m, true);
        if (r >= 0 && c->worker.n_tries > 0)
                r = drmq_member_set_tries(m, c->worker.n_tries);
        if (r >= 0 && c->backoff_min_usec > 0)
                r = drmq_member_set_backoff(m, c->backoff_min_usec, c->backoff_max_usec);
        return r < 0 ? connect_error(s->client, r, "Cannot set up the group member") : 0;
}

static int begin(struct share *s) {
        const struct share_config *c = s->config;
        int r;

        r = drmq_member_new(s->client, c->group, &s->member);
        if (r < 0)
                return connect_error(s->client, r, "Cannot join group %s", c->group);
        r = configure(s);
        if (r < 0)
                return r;

        s->drain = (struct drain){ .client = s->client, .member = s->member };
        subscription_init(&s->subscription, &c->topics, s->client, s->member);
        s->polls = new (struct pollfd, POLL_WORKER + WORKER_POLLS + c->worker.n_jobs);
        if (!s->polls)
                return log_oom();
        if (!c->worker.command)
                return 0;
        r = worker_new(&c->worker, s->client, s->member, &s->output, &s->worker);
        return r < 0 ? log_error_errno(r, "Cannot prepare to run commands: %m") : 0;
}

/* Whether the reader, which has closed the output, took everything that the run was to print. */
static bool reader_has_all(struct share *s) {
        if (!outlet_is_empty(&s->output))
                return false;
        s->drain.due_usec = 0;
        return s->n == s->config->n_max ||
               (s->config->exit_at_end && drain_is_at_end(&s->drain, USEC_INFINITY) > 0);
}

/* Waits until what was settled is known to be, and gives back the rest. */
static int say_goodbye(struct share *s) {
        struct drmq_member_sums sums;
        int r;

        if (s->has_given_up) { /* what was settled has been sent */
                s->member = drmq_member_free(s->member);
                return 0;
        }
        interrupt_hold(true);
        drmq_client_resume(s->client);
        r = drmq_member_flush(s->member);
        tell_skips(s);
        drmq_member_sums(s->member, &sums);
        s->lacks_corrupt = s->config->exit_at_end && member_lacks_corrupt(s->member);
        if (s->lacks_corrupt)
                log_error(
                        "Some messages of group %s are corrupt, and were not delivered; see drmqctl scrub status",
                        s->config->group);
        if (r == -ESTALE) {
                log_warning("%" PRIu64
                            " messages were finished after their leases expired; other members "
                            "may also have received them",
                            sums.n_stale);
                r = 0;
        } else if (r < 0)
                (void) connect_error(s->client, r, "Cannot acknowledge");
        s->config->ending->is_left = r >= 0 && s->output.error == -EPIPE && !reader_has_all(s);
        s->member = drmq_member_free(s->member);
        interrupt_hold(false);
        return r;
}

/* Whether the settings conflict with a topic or with the group, so that a restart would fail again. */
static bool is_conflict(int r) {
        return r == -EINVAL || r == -EXDEV || r == -EBUSY || r == -ENAMETOOLONG;
}

static int status(const struct share *s, int r) {
        if (s->worker && worker_is_broken(s->worker))
                return s->config->is_from_file ? EXIT_USAGE : EXIT_FAILED;
        if (s->config->is_from_file && is_conflict(r))
                return EXIT_USAGE;
        if (s->worker && (r >= 0 || r == -EPIPE) &&
            (worker_fails_check(s->worker) || s->leaves_declined))
                return EXIT_FAILED;
        if (r == -EPIPE) /* who reads has enough */
                return EXIT_DONE;
        if (r < 0) {
                int code = exit_code_of(r);

                return s->n > 0 && code == EXIT_FAILED ? EXIT_PARTLY : code;
        }
        if (s->lacks_corrupt)
                return EXIT_PARTLY;
        return s->n == 0 && s->config->fail_if_empty ? EXIT_NOTHING : EXIT_DONE;
}

int share_run(drmq_client *c, const struct share_config *config) {
        struct share s = { .config = config, .client = c };
        struct progress_state state;
        int r, k;

        assert(c);
        assert(config);

        interrupt_on_hangup();
        outlet_init(&s.output, STDOUT_FILENO, config->acks_on_write);
        progress_init(&s.progress,
                      config->progress,
                      "messages",
                      config->n_max == UINT64_MAX ? 0 : config->n_max);
        s.last_usec = now_monotonic_usec();

        r = begin(&s);
        if (r >= 0) {
                do
                        r = step(&s);
                while (r > 0);
                if (r < 0 && r != -EPIPE && r == s.output.error)
                        (void) log_error_errno(r, "Cannot write to stdout: %m");
                if (r < 0)
                        finish_begun(&s);
                k = say_goodbye(&s);
                r = r < 0 && (r != -EPIPE || k >= 0) ? r : k;
        }

        state = state_of(&s);
        progress_finish(&s.progress, &state);
        config->ending->n = s.n;
        r = status(&s, r);
        worker_free(s.worker);
        drmq_member_free(s.member);
        subscription_done(&s.subscription);
        drain_done(&s.drain);
        outlet_done(&s.output);
        headers_done(&s.headers);
        mem_free(s.polls);
        return r;
}

/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The clients of jobs.sh. Each mode prints one number.
 *
 *     bench-jobs BROKERS TOPIC GROUP N MODE
 *
 * ack:    8 workers with a window of 100 acknowledge N jobs one by one. Prints jobs per second.
 * nack:   the same, but each job is left to be retried in an hour.
 * urgent: sends N jobs of the highest priority, one at a time. Prints the median time in microseconds from
 *         when a worker has room until it has the job.
 * turn:   4 workers with the default window take 10 ms for each job. Sends N jobs with a key of their own, one at a time.
 *         Prints the median time in microseconds from the send to the start.
 * ready, delayed, retrying: lists N consecutive pages of 100 jobs. Prints the median time of a page.
 */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/macro.h"
#include "base/text/parse.h"
#include "base/time.h"
#include "drmq.h"

#define WORKERS 8u
#define WINDOW 100u
#define PAGE_JOBS 100u
#define SAMPLES_MAX 1000u
#define POLL_USEC (10 * USEC_PER_MSEC)
#define TIMEOUT_USEC (120 * USEC_PER_SEC)

struct plan {
        const char *brokers, *topic, *group, *mode;
        uint64_t n;
};

/* Shared by the workers' processes. */
struct tally {
        _Atomic uint64_t n_settled;
        _Atomic usec_t end_usec; /* when the last confirmation arrived */
};

static _noreturn_ void die(const char *why) {
        (void) fprintf(stderr, "bench-jobs: %s\n", why);
        exit(EXIT_FAILURE);
}

static int check(drmq_client *c, int r) {
        if (r < 0)
                die(drmq_client_error(c));
        return r;
}

static drmq_client *open_client(const struct plan *p) {
        drmq_client *c;

        if (drmq_client_new(p->brokers, &c) < 0)
                die("cannot create a client");
        return c;
}

static int compare(const void *a, const void *b) {
        return (*(const usec_t *) a > *(const usec_t *) b) -
               (*(const usec_t *) a < *(const usec_t *) b);
}

static double median(usec_t *samples, size_t n) {
        const size_t middle = n / 2;

        qsort(samples, n, sizeof(*samples), compare);
        return (double) samples[middle];
}

static void work(const struct plan *p, struct tally *t) {
        const usec_t deadline = now_monotonic_usec() + TIMEOUT_USEC;
        const bool is_ack = streq(p->mode, "ack");
        drmq_client *c = open_client(p);
        bool has_unconfirmed = false;
        drmq_member *m;

        check(c, drmq_member_new(c, p->group, &m));
        check(c, drmq_member_set_window(m, WINDOW));
        check(c, drmq_member_subscribe(m, p->topic, DRMQ_FROM_BEGINNING, 0));
        while (atomic_load(&t->n_settled) < p->n) {
                const int n = check(c, drmq_member_poll(m, WINDOW, POLL_USEC));

                if (now_monotonic_usec() > deadline)
                        die("the jobs were not delivered in time");
                for (size_t i = 0; i < (size_t) n; i++) {
                        struct drmq_lease lease;

                        if (drmq_message_delivery(drmq_member_message(m, i)) != 1)
                                die("a job was delivered twice");
                        drmq_member_lease(m, i, &lease);
                        check(c,
                              is_ack ? drmq_member_ack(m, &lease, 1)
                                     : drmq_member_nack(m, &lease, 1, 3600 * USEC_PER_SEC));
                }
                has_unconfirmed = n > 0;
                atomic_fetch_add(&t->n_settled, (uint64_t) n);
        }
        check(c, drmq_member_flush(m));
        if (has_unconfirmed)
                atomic_store(&t->end_usec, now_monotonic_usec());
        drmq_member_free(m);
        drmq_client_free(c);
}

static double measure_rate(const struct plan *p) {
        struct tally *t =
                mmap(NULL, sizeof(*t), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        const usec_t begin = now_monotonic_usec();
        bool has_failed = false;
        int status;

        if (t == MAP_FAILED)
                die("out of memory");
        for (unsigned i = 0; i < WORKERS; i++) {
                const pid_t pid = fork();

                if (pid == 0) {
                        work(p, t);
                        exit(EXIT_SUCCESS);
                }
                has_failed |= pid < 0;
        }
        while (wait(&status) > 0)
                has_failed |= status != 0;
        if (has_failed)
                die("a worker failed");
        return (double) p->n * 1e6 / (double) (atomic_load(&t->end_usec) - begin);
}

static double measure_urgent(const struct plan *p) {
        const struct drmq_outgoing job = { .topic = p->topic, .value = "urgent", .value_size = 6 };
        drmq_client *c = open_client(p);
        usec_t samples[SAMPLES_MAX];
        drmq_producer *producer;
        drmq_member *m;

        check(c, drmq_producer_new(c, &producer));
        check(c, drmq_producer_set_priority(producer, DRMQ_PRIORITY_MAX));
        check(c, drmq_member_new(c, p->group, &m));
        check(c, drmq_member_stop(m));
        check(c, drmq_member_subscribe(m, p->topic, DRMQ_FROM_BEGINNING, 0));
        for (size_t i = 0; i < p->n; i++) {
                struct drmq_lease lease;
                usec_t begin;

                check(c, drmq_producer_send(producer, &job));
                check(c, drmq_producer_flush(producer));
                begin = now_monotonic_usec();
                check(c, drmq_member_set_window(m, 1));
                if (check(c, drmq_member_poll(m, 1, TIMEOUT_USEC)) != 1 ||
                    drmq_message_priority(drmq_member_message(m, 0)) != DRMQ_PRIORITY_MAX)
                        die("the urgent job was not the next one");
                samples[i] = now_monotonic_usec() - begin;

                drmq_member_lease(m, 0, &lease);
                check(c, drmq_member_stop(m));
                check(c, drmq_member_ack(m, &lease, 1));
                check(c, drmq_member_flush(m));
        }
        drmq_member_free(m);
        drmq_producer_free(producer);
        drmq_client_free(c);
        return median(samples, p->n);
}

static void work_slowly(const struct plan *p, struct tally *t, usec_t deadline) {
        drmq_client *c = open_client(p);
        drmq_member *m;

        check(c, drmq_member_new(c, p->group, &m));
        check(c, drmq_member_subscribe(m, p->topic, DRMQ_FROM_BEGINNING, 0));
        while (atomic_load(&t->n_settled) < p->n && now_monotonic_usec() < deadline) {
                struct drmq_lease lease;
                size_t size;

                if (check(c, drmq_member_poll(m, 1, POLL_USEC)) == 0)
                        continue;
                if (drmq_message_value(drmq_member_message(m, 0), &size) && size == 1) {
                        atomic_store(&t->end_usec, now_monotonic_usec());
                        atomic_fetch_add(&t->n_settled, 1);
                }
                (void) usleep(10000);
                drmq_member_lease(m, 0, &lease);
                check(c, drmq_member_ack(m, &lease, 1));
        }
        check(c, drmq_member_flush(m));
        drmq_member_free(m);
        drmq_client_free(c);
}

static double measure_turn(const struct plan *p) {
        const struct drmq_outgoing job = {
                .topic = p->topic, .key = "quiet", .key_size = 5, .value = "x", .value_size = 1
        };
        struct tally *t =
                mmap(NULL, sizeof(*t), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        const usec_t deadline = now_monotonic_usec() + TIMEOUT_USEC;
        usec_t samples[SAMPLES_MAX];
        drmq_producer *producer;
        drmq_client *c;

        if (t == MAP_FAILED)
                die("out of memory");
        for (unsigned i = 0; i < 4; i++)
                if (fork() == 0) {
                        work_slowly(p, t, deadline);
                        exit(EXIT_SUCCESS);
                }
        c = open_client(p);
        check(c, drmq_producer_new(c, &producer));
        for (size_t i = 0; i < p->n; i++) {
                const usec_t begin = now_monotonic_usec();

                check(c, drmq_producer_send(producer, &job));
                check(c, drmq_producer_flush(producer));
                while (atomic_load(&t->n_settled) <= i)
                        if (usleep(20000) < 0 || now_monotonic_usec() > deadline)
                                die("the job did not start in time");
                samples[i] = atomic_load(&t->end_usec) - begin;
        }
        while (wait(NULL) > 0)
                ;
        drmq_producer_free(producer);
        drmq_client_free(c);
        return median(samples, p->n);
}

static double measure_list(const struct plan *p, enum drmq_job_state state) {
        struct drmq_job_cursor cursor = {};
        drmq_client *c = open_client(p);
        usec_t samples[SAMPLES_MAX];

        for (size_t i = 0; i < p->n; i++) {
                const usec_t begin = now_monotonic_usec();
                const struct drmq_job *jobs;
                size_t n;

                check(c,
                      drmq_jobs_list(c, p->group, p->topic, state, &cursor, PAGE_JOBS, &jobs, &n));
                samples[i] = now_monotonic_usec() - begin;
                if (n != PAGE_JOBS)
                        die("a page is not full");
        }
        drmq_client_free(c);
        return median(samples, p->n);
}

static double measure(const struct plan *p) {
        if (streq(p->mode, "ack") || streq(p->mode, "nack"))
                return measure_rate(p);
        if (p->n > SAMPLES_MAX)
                die("N is too large for this mode");
        if (streq(p->mode, "urgent"))
                return measure_urgent(p);
        if (streq(p->mode, "turn"))
                return measure_turn(p);
        if (streq(p->mode, "ready"))
                return measure_list(p, DRMQ_JOB_READY);
        if (streq(p->mode, "delayed"))
                return measure_list(p, DRMQ_JOB_DELAYED);
        if (streq(p->mode, "retrying"))
                return measure_list(p, DRMQ_JOB_RETRYING);
        die("unknown mode");
}

int main(int argc, char **argv) {
        uint64_t n;

        if (argc != 6 || parse_uint64_range(argv[4], 1, UINT32_MAX, &n) < 0) {
                (void) fprintf(
                        stderr,
                        "Usage: bench-jobs BROKERS TOPIC GROUP N ack|nack|urgent|turn|ready|delayed|retrying\n");
                return 2;
        }
        printf("%.0f\n",
               measure(&(struct plan){ .brokers = argv[1],
                                       .topic = argv[2],
                                       .group = argv[3],
                                       .n = n,
                                       .mode = argv[5] }));
        return EXIT_SUCCESS;
}

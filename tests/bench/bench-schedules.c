/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adds N schedules for TOPIC, and measures how long after its time a consumer has each occurrence.
 *
 *     bench-schedules BROKERS TOPIC N ROUNDS CRON|INTERVAL
 *
 * With '* * * * *', all are due at the same moment. An interval such as 10s spreads them over the time that
 * adding them took. The consumer's clock must be that of the nodes. The last line is the node's memory.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmq.h"

#define TIME_HEADER "drmq-schedule-time"
/* Each addition waits for a commit, so one client may need minutes on a slow disk. */
#define CRON_ADDERS 32u

static double wall_ms(void) {
        struct timespec t;

        (void) clock_gettime(CLOCK_REALTIME, &t);
        return (double) t.tv_sec * 1e3 + (double) t.tv_nsec / 1e6;
}

/* Adds the schedules with the numbers @first, @first + @step, and so on, below @n. */
static int add_some(drmq_client *c,
                    const char *topic,
                    const char *when,
                    uint64_t first,
                    uint64_t step,
                    uint64_t n) {
        char name[300];
        struct drmq_schedule s = {
                .name = name,
                .topic = topic,
                .partition = DRMQ_PARTITION_ANY,
                .value = "a job of the size of a small JSON object, with 64 bytes in total",
                .value_size = 64
        };
        int r = 0;

        if (parse_duration(when, &s.every_usec) < 0) {
                s.cron = when;
                s.zone = "Europe/Berlin";
        }
        for (uint64_t i = first; r >= 0 && i < n; i += step) {
                (void) snprintf(name, sizeof(name), "%s-%" PRIu64, topic, i);
                r = drmq_schedule_add(c, &s, /* ret_next_ms= */ NULL);
        }
        return r;
}

/* An interval starts when its schedule is added, so those are added by one client, which spreads them. */
static bool add_all(const char *brokers, const char *topic, uint64_t n, const char *when) {
        usec_t every_usec;
        const unsigned n_adders = parse_duration(when, &every_usec) < 0 ? CRON_ADDERS : 1;
        bool has_failed = false;
        int status;

        for (unsigned i = 0; i < n_adders; i++) {
                const pid_t pid = fork();
                drmq_client *c;

                has_failed |= pid < 0;
                if (pid != 0)
                        continue;
                if (drmq_client_new(brokers, &c) < 0)
                        _exit(EXIT_FAILURE);
                if (add_some(c, topic, when, i, n_adders, n) >= 0)
                        _exit(EXIT_SUCCESS);
                (void) fprintf(stderr, "bench-schedules: %s\n", drmq_client_error(c));
                _exit(EXIT_FAILURE);
        }
        while (wait(&status) > 0)
                has_failed |= status != 0;
        return !has_failed;
}

/* Returns 0 if the message has no time. */
static double due_ms(const drmq_message *m) {
        size_t name_size, value_size;
        const char *name;
        const void *value;
        char text[24];

        for (size_t i = 0; drmq_message_header(m, i, &name, &name_size, &value, &value_size) >= 0;
             i++)
                if (name_size == strlen(TIME_HEADER) && memcmp(name, TIME_HEADER, name_size) == 0) {
                        (void) snprintf(
                                text, sizeof(text), "%.*s", (int) value_size, (const char *) value);
                        return strtod(text, NULL);
                }
        return 0;
}

static int measure(drmq_client *c, const char *topic, double *delays, size_t n) {
        const double begin_ms = wall_ms() + 500;
        drmq_consumer *consumer = NULL;
        int r = drmq_consumer_new(c, &consumer);

        if (r >= 0)
                r = drmq_consumer_subscribe(consumer, topic, NULL, 0, DRMQ_FROM_END, 0);
        for (size_t i = 0; r >= 0 && i < n;) {
                r = drmq_consumer_poll(consumer, 1000, 5 * USEC_PER_SEC);
                for (int k = 0; k < r && i < n; k++) {
                        const double ms = due_ms(drmq_consumer_message(consumer, (size_t) k));

                        if (ms >= begin_ms)
                                delays[i++] = wall_ms() - ms;
                }
        }
        drmq_consumer_free(consumer);
        return r;
}

static int compare(const void *a, const void *b) {
        return (*(const double *) a > *(const double *) b) -
               (*(const double *) a < *(const double *) b);
}

int main(int argc, char **argv) {
        _cleanup_(mem_freep) double *delays = NULL;
        const struct drmq_node_info *node;
        uint64_t n_schedules, n_rounds;
        drmq_client *c;
        size_t n;
        int r;

        if (argc != 6 || parse_uint64_range(argv[3], 1, 50000, &n_schedules) < 0 ||
            parse_uint64_range(argv[4], 1, 1000, &n_rounds) < 0) {
                (void) fprintf(stderr,
                               "Usage: bench-schedules BROKERS TOPIC N ROUNDS CRON|INTERVAL\n");
                return 2;
        }
        n = n_schedules * n_rounds;
        delays = new (double, n);
        if (!delays || !add_all(argv[1], argv[2], n_schedules, argv[5]) ||
            drmq_client_new(argv[1], &c) < 0)
                return EXIT_FAILURE;

        r = measure(c, argv[2], delays, n);
        if (r >= 0)
                r = drmq_status(c, &node);
        if (r >= 0) {
                qsort(delays, n, sizeof(*delays), compare);
                printf("%zu occurrences: p50 %.1f ms, p99 %.1f ms, max %.1f ms\n",
                       n,
                       delays[n / 2],
                       delays[n * 99 / 100],
                       delays[n - 1]);
                printf("resident %.1f MB, allocated %.1f MB\n",
                       (double) node->resident_bytes / 1e6,
                       (double) node->memory_bytes / 1e6);
        } else
                (void) fprintf(stderr, "bench-schedules: %s\n", drmq_client_error(c));
        drmq_client_free(c);
        return r < 0 ? EXIT_FAILURE : EXIT_SUCCESS;
}

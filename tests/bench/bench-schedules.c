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
#include <time.h>

#include "base/alloc.h"
#include "base/parse.h"
#include "drmq.h"

#define TIME_HEADER "drmq-schedule-time"

static double wall_ms(void) {
        struct timespec t;

        (void) clock_gettime(CLOCK_REALTIME, &t);
        return (double) t.tv_sec * 1e3 + (double) t.tv_nsec / 1e6;
}

static int add_all(drmq_client *c, const char *topic, uint64_t n, const char *when) {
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
        for (uint64_t i = 0; r >= 0 && i < n; i++) {
                (void) snprintf(name, sizeof(name), "%s-%" PRIu64, topic, i);
                r = drmq_schedule_add(c, &s, /* ret_next_ms= */ NULL);
        }
        return r;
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
        if (!delays || drmq_client_new(argv[1], &c) < 0)
                return EXIT_FAILURE;

        r = add_all(c, argv[2], n_schedules, argv[5]);
        if (r >= 0)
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

/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/live/live-meter.h"

#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/parse.h"

/* Larger values are not counts, and their sums could overflow. */
#define VALUE_MAX 1e20

const char *const live_counter_names[_LIVE_COUNTER_MAX] = {
        [LIVE_MESSAGES_IN] = "messages_in",         [LIVE_BYTES_IN] = "bytes_in",
        [LIVE_MESSAGES_OUT] = "messages_out",       [LIVE_BYTES_OUT] = "bytes_out",
        [LIVE_DISK_WRITTEN] = "disk_bytes_written", [LIVE_CPU_SECONDS] = "cpu",
};

static const char *const counter_families[_LIVE_COUNTER_MAX] = {
        [LIVE_MESSAGES_IN] = "drmq_messages_produced_total",
        [LIVE_BYTES_IN] = "drmq_bytes_produced_total",
        [LIVE_MESSAGES_OUT] = "drmq_messages_consumed_total",
        [LIVE_BYTES_OUT] = "drmq_bytes_consumed_total",
        [LIVE_DISK_WRITTEN] = "drmq_log_written_bytes_total",
        [LIVE_CPU_SECONDS] = "drmq_process_cpu_seconds_total",
};

static const char *const latency_families[_LIVE_LATENCY_MAX] = {
        [LIVE_PRODUCE] = "drmq_produce_seconds_bucket",
        [LIVE_FETCH] = "drmq_fetch_seconds_bucket",
        [LIVE_SYNC] = "drmq_fsync_seconds_bucket",
};

void live_meter_done(struct live_meter *m) {
        json_decref(m->topics);
        *m = (struct live_meter){};
}

static double topic_get(const json_t *counts, size_t i) {
        return json_real_value(json_array_get(counts, i));
}

static int topic_add(struct live_meter *m, const char *name, size_t i, double value) {
        json_t *counts;

        if (!m->topics)
                m->topics = json_object();
        counts = json_object_get(m->topics, name);
        if (!counts) {
                counts = json_pack("[ffff]", 0.0, 0.0, 0.0, 0.0);
                if (json_object_set_new(m->topics, name, counts) < 0)
                        return -ENOMEM;
        }
        (void) json_real_set(json_array_get(counts, i), topic_get(counts, i) + value);
        return 0;
}

/* Returns the value of the label that starts with @prefix, and terminates it in place. */
static char *take_label(char *labels, const char *prefix) {
        char *value = strstr(labels, prefix);

        if (!value)
                return NULL;
        value += strlen(prefix);
        value[strcspn(value, "\"")] = '\0';
        return value;
}

static void add_bucket(double *buckets, const char *bound, double value) {
        const double usec = strtod(bound, NULL) * (double) USEC_PER_SEC;

        if (isinf(usec))
                buckets[HISTOGRAM_BOUNDS] += value;
        for (unsigned i = 0; i < HISTOGRAM_BOUNDS; i++)
                if (fabs(usec - (double) histogram_bound_usec(i)) < 0.5)
                        buckets[i] += value;
}

static int parse_line(struct live_meter *m, char *line) {
        char *space = strrchr(line, ' '), *labels, *label;
        double value;

        if (!space)
                return 0;
        value = strtod(space + 1, NULL);
        if (!(value >= 0 && value <= VALUE_MAX))
                return 0;
        *space = '\0';
        labels = strchrnul(line, '{');
        if (*labels)
                *labels++ = '\0';

        if (streq(line, "drmq_group_lag_messages"))
                m->group_lag += value;
        for (size_t i = 0; i < _LIVE_LATENCY_MAX; i++) {
                label = streq(line, latency_families[i]) ? take_label(labels, "le=\"") : NULL;
                if (label)
                        add_bucket(m->buckets[i], label, value);
        }
        for (size_t i = 0; i < _LIVE_COUNTER_MAX; i++) {
                if (!streq(line, counter_families[i]))
                        continue;
                m->counters[i] += value;
                label = i < LIVE_TOPIC_COUNTERS ? take_label(labels, "topic=\"") : NULL;
                if (label && topic_name_is_valid(label))
                        return topic_add(m, label, i, value);
        }
        return 0;
}

int live_meter_parse(struct live_meter *m, const char *text) {
        int r = 0;

        for (const char *end; r >= 0 && (end = strchr(text, '\n')); text = end + 1) {
                const size_t n = (size_t) (end - text);
                char line[1024];

                if (n >= sizeof(line) || *text == '#')
                        continue;
                memcpy(line, text, n);
                line[n] = '\0';
                r = parse_line(m, line);
        }
        return r;
}

static double rate(double before, double after, double seconds) {
        return after > before ? (after - before) / seconds : 0;
}

int live_meter_rates(struct live_meter *rates,
                     const struct live_meter *before,
                     const struct live_meter *after,
                     double seconds) {
        const char *name;
        json_t *counts;

        rates->group_lag += after->group_lag;
        for (size_t i = 0; i < _LIVE_COUNTER_MAX; i++)
                rates->counters[i] += rate(before->counters[i], after->counters[i], seconds);
        for (size_t i = 0; i < _LIVE_LATENCY_MAX; i++)
                for (size_t k = 0; k <= HISTOGRAM_BOUNDS; k++)
                        rates->buckets[i][k] +=
                                rate(before->buckets[i][k], after->buckets[i][k], seconds);

        json_object_foreach(after->topics, name, counts) {
                const json_t *old = json_object_get(before->topics, name);

                for (size_t i = 0; i < LIVE_TOPIC_COUNTERS; i++) {
                        const double value = rate(topic_get(old, i), topic_get(counts, i), seconds);

                        if (value > 0 && topic_add(rates, name, i, value) < 0)
                                return -ENOMEM;
                }
        }
        return 0;
}

int live_meter_add(struct live_meter *sum, const struct live_meter *m) {
        return live_meter_rates(sum, &(struct live_meter){}, m, 1);
}

double live_meter_quantile(const struct live_meter *m, enum live_latency which, double quantile) {
        const double *buckets = m->buckets[which], rank = quantile * buckets[HISTOGRAM_BOUNDS];
        double lower = 0, below = 0;

        if (rank <= 0)
                return -1;
        for (unsigned i = 0; i < HISTOGRAM_BOUNDS; i++) {
                const double upper = (double) histogram_bound_usec(i) / (double) USEC_PER_MSEC;

                if (buckets[i] >= rank)
                        return lower + (upper - lower) * (rank - below) / (buckets[i] - below);
                lower = upper;
                below = buckets[i];
        }
        return lower;
}

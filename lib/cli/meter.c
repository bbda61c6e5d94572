/* SPDX-License-Identifier: Apache-2.0 */

#include "cli/meter.h"

#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/map.h"
#include "base/text/job-result.h"
#include "base/text/parse.h"

/* Larger values are not counts, and their sums could overflow. */
#define VALUE_MAX 1e20

const char *const meter_counter_names[_METER_COUNTER_MAX] = {
        [METER_MESSAGES_IN] = "messages_in",         [METER_BYTES_IN] = "bytes_in",
        [METER_MESSAGES_OUT] = "messages_out",       [METER_BYTES_OUT] = "bytes_out",
        [METER_DISK_WRITTEN] = "disk_bytes_written", [METER_CPU_SECONDS] = "cpu",
};

static const char *const counter_families[_METER_COUNTER_MAX] = {
        [METER_MESSAGES_IN] = "drmq_messages_produced_total",
        [METER_BYTES_IN] = "drmq_bytes_produced_total",
        [METER_MESSAGES_OUT] = "drmq_messages_consumed_total",
        [METER_BYTES_OUT] = "drmq_bytes_consumed_total",
        [METER_DISK_WRITTEN] = "drmq_log_written_bytes_total",
        [METER_CPU_SECONDS] = "drmq_process_cpu_seconds_total",
};

static const char *const latency_families[_METER_LATENCY_MAX] = {
        [METER_PRODUCE] = "drmq_produce_seconds_bucket",
        [METER_FETCH] = "drmq_fetch_seconds_bucket",
        [METER_SYNC] = "drmq_fsync_seconds_bucket",
};

void meter_done(struct meter *m) {
        json_decref(m->topics);
        *m = (struct meter){};
}

static double topic_get(const json_t *counts, size_t i) {
        return json_real_value(json_array_get(counts, i));
}

static int topic_add(struct meter *m, const char *name, size_t i, double value) {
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

static int parse_line(struct meter *m, char *line) {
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

        label = streq(line, "drmq_node_info") ? take_label(labels, "node_id=\"") : NULL;
        if (label)
                (void) parse_uint64(label, &m->node_id);
        if (streq(line, "drmq_group_lag_messages"))
                m->group_lag += value;
        for (size_t i = 0; i < _METER_LATENCY_MAX; i++) {
                label = streq(line, latency_families[i]) ? take_label(labels, "le=\"") : NULL;
                if (label)
                        add_bucket(m->buckets[i], label, value);
        }
        for (size_t i = 0; i < _METER_COUNTER_MAX; i++) {
                if (!streq(line, counter_families[i]))
                        continue;
                m->counters[i] += value;
                if (i < METER_TOPIC_COUNTERS && !*labels && value > 0)
                        return topic_add(m, "", i, value);
                label = i < METER_TOPIC_COUNTERS ? take_label(labels, "topic=\"") : NULL;
                if (label && topic_name_is_valid(label))
                        return topic_add(m, label, i, value);
        }
        return 0;
}

int meter_parse(struct meter *m, const char *text) {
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

double meter_rate(double before, double after, usec_t passed_usec) {
        return after > before && passed_usec > 0
                       ? (after - before) / ((double) passed_usec / USEC_PER_SEC)
                       : 0;
}

static int
add_rates(struct meter *rates, const struct meter *before, const struct meter *after, usec_t usec) {
        const char *name;
        json_t *counts;

        rates->group_lag += after->group_lag;
        for (size_t i = 0; i < _METER_COUNTER_MAX; i++)
                rates->counters[i] += meter_rate(before->counters[i], after->counters[i], usec);
        for (size_t i = 0; i < _METER_LATENCY_MAX; i++)
                for (size_t k = 0; k <= HISTOGRAM_BOUNDS; k++)
                        rates->buckets[i][k] +=
                                meter_rate(before->buckets[i][k], after->buckets[i][k], usec);

        json_object_foreach(after->topics, name, counts) {
                const json_t *old = json_object_get(before->topics, name);

                for (size_t i = 0; i < METER_TOPIC_COUNTERS; i++) {
                        const double value =
                                meter_rate(topic_get(old, i), topic_get(counts, i), usec);

                        if (topic_add(rates, name, i, value) < 0)
                                return -ENOMEM;
                }
        }
        return 0;
}

int meter_advance(struct meter *last, struct meter *reading, usec_t now, struct meter *rates) {
        /* The CPU time falls if the node has restarted. */
        const bool is_known =
                last->time_usec > 0 && reading->node_id == last->node_id &&
                reading->counters[METER_CPU_SECONDS] >= last->counters[METER_CPU_SECONDS];
        int r;

        meter_done(rates);
        r = add_rates(rates, last, reading, is_known ? usec_sub(now, last->time_usec) : 0);
        meter_done(last);
        *last = *reading;
        last->time_usec = now;
        *reading = (struct meter){};
        return r < 0 ? r : is_known;
}

int meter_add(struct meter *sum, const struct meter *m) {
        return add_rates(sum, &(struct meter){}, m, USEC_PER_SEC);
}

static int compare_names(const void *a, const void *b) {
        const struct meter_topic *x = a, *y = b;

        return strcmp(x->name, y->name);
}

static double activity(const struct meter_topic *t) {
        return t->rates[METER_MESSAGES_IN] + t->rates[METER_MESSAGES_OUT];
}

static int compare_activity(const void *a, const void *b) {
        return CMP(activity(b), activity(a)) ?: compare_names(a, b);
}

ssize_t meter_topics(const struct meter *m, bool by_name, struct meter_topic **ret) {
        struct meter_topic *all = new (struct meter_topic, json_object_size(m->topics) + 1);
        const char *name;
        json_t *rates;
        size_t n = 0;

        if (!all)
                return -ENOMEM;
        json_object_foreach(m->topics, name, rates) {
                if (name_is_internal(name))
                        continue;
                for (size_t i = 0; i < METER_TOPIC_COUNTERS; i++)
                        all[n].rates[i] = topic_get(rates, i);
                all[n++].name = name;
        }
        qsort(all, n, sizeof(*all), by_name ? compare_names : compare_activity);
        *ret = all;
        return (ssize_t) n;
}

double meter_quantile(const struct meter *m, enum meter_latency which, double quantile) {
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

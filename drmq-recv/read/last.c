/* SPDX-License-Identifier: Apache-2.0 */

/* Finds the last messages of each partition. A second consumer counts those in a range that ends at the
 * partition's end and doubles until it has enough. */

#include "drmq-recv/read/last.h"

#include <inttypes.h>
#include <string.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/time.h"

#define POLL_MESSAGES_MAX 4096u

struct range {
        uint64_t begin; /* of the partition */
        uint64_t first, end;
        uint64_t n_found;
        uint64_t n_extra; /* messages at its start that are not wanted */
        bool is_open;     /* it is still being searched */
};

struct search {
        drmq_consumer *consumer;
        const char *topic;
        usec_t timeout_usec;
        struct range *ranges; /* by partition */
        size_t n_ranges;
};

/* Reads the open ranges. One with extra messages then starts after them. */
static int count_messages(struct search *s) {
        int n;

        while ((n = drmq_consumer_poll(s->consumer, POLL_MESSAGES_MAX, s->timeout_usec)) > 0)
                for (int i = 0; i < n; i++) {
                        const drmq_message *m = drmq_consumer_message(s->consumer, (size_t) i);
                        const uint32_t partition = drmq_message_partition(m);
                        struct range *g = s->ranges + MIN((size_t) partition, s->n_ranges);

                        if (g->is_open && drmq_message_offset(m) < g->end &&
                            ++g->n_found == g->n_extra)
                                g->first = drmq_message_offset(m) + 1;
                }
        return n == 0 && !drmq_consumer_is_at_end(s->consumer) ? -ETIMEDOUT : n;
}

/* Returns whether the range has to be read again. */
static bool adjust(struct range *g, uint64_t n) {
        if (g->n_extra > 0 || g->n_found == n || (g->n_found < n && g->first <= g->begin))
                return false;
        if (g->n_found > n)
                g->n_extra = g->n_found - n;
        else
                g->first -= MIN(MAX(g->end - g->first, n), g->first - g->begin);
        g->n_found = 0;
        return true;
}

static int search_start(struct search *s, const uint32_t *partitions, size_t n_partitions) {
        int r;

        r = drmq_consumer_set_stop_at_end(s->consumer, true);
        if (r >= 0)
                r = drmq_consumer_set_wait_for_topic(s->consumer, false);
        if (r >= 0)
                r = drmq_consumer_subscribe(
                        s->consumer, s->topic, partitions, n_partitions, DRMQ_FROM_END, 0);
        for (uint32_t i = 0; r >= 0 && i < s->n_ranges; i++)
                if (s->ranges[i].is_open)
                        r = drmq_consumer_seek(s->consumer, s->topic, i, s->ranges[i].first);
        return r;
}

static int search_run(struct search *s, drmq_consumer *k, uint64_t n) {
        bool is_open = true;
        int r = 0;

        while (r >= 0 && is_open) {
                is_open = false;
                r = count_messages(s);
                for (uint32_t i = 0; r >= 0 && i < s->n_ranges; i++) {
                        struct range *g = s->ranges + i;

                        if (!g->is_open)
                                continue;
                        g->is_open = adjust(g, n);
                        is_open = is_open || g->is_open;
                        r = drmq_consumer_seek(g->is_open ? s->consumer : k, s->topic, i, g->first);
                }
        }
        return r;
}

static bool is_among(uint32_t partition, const uint32_t *partitions, size_t n) {
        for (size_t i = 0; i < n; i++)
                if (partitions[i] == partition)
                        return true;
        return n == 0;
}

static int seek(drmq_client *c,
                drmq_consumer *k,
                const char *topic,
                const uint32_t *partitions,
                size_t n_partitions,
                uint64_t n,
                usec_t timeout_usec) {
        const struct drmq_offset_info *begins;
        struct search s = { .topic = topic, .timeout_usec = timeout_usec };
        bool is_needed = false;
        int r;

        r = drmq_topic_offsets(c, topic, DRMQ_FROM_BEGINNING, 0, &begins, &s.n_ranges);
        if (r < 0)
                return r;
        s.ranges = new0(struct range, s.n_ranges + 1); /* the last one is for added partitions */
        if (!s.ranges)
                return -ENOMEM;
        for (uint32_t i = 0; i < s.n_ranges; i++) {
                struct range *g = s.ranges + i;

                g->begin = begins[i].offset;
                g->is_open = is_among(i, partitions, n_partitions) &&
                             drmq_consumer_position(k, topic, i, &g->first) >= 0 &&
                             g->first > g->begin;
                g->end = g->first + n;
                is_needed = is_needed || g->is_open;
        }

        r = is_needed ? drmq_consumer_new(c, &s.consumer) : 0;
        if (s.consumer)
                r = search_start(&s, partitions, n_partitions);
        if (s.consumer && r >= 0)
                r = search_run(&s, k, n);
        drmq_consumer_free(s.consumer);
        mem_free(s.ranges);
        return r;
}

/* If the search fails, the last offsets are read instead, which reports any lasting error. */
static void warn_of_failure(int r, const char *topic, uint64_t n) {
        if (r < 0 && r != -ENOENT && r != -ECANCELED)
                log_warning(
                        "Cannot count the last messages of %s, so there may be fewer than %" PRIu64
                        ": %s",
                        topic,
                        n,
                        strerror(-r));
}

void last_seek(drmq_client *c,
               drmq_consumer *k,
               const char *topic,
               const uint32_t *partitions,
               size_t n_partitions,
               uint64_t n,
               usec_t timeout_usec) {
        if (n > 0)
                warn_of_failure(
                        seek(c, k, topic, partitions, n_partitions, n, timeout_usec), topic, n);
}

/* Returns 1 if one start suits all partitions, and 0 if none does. @k starts *value offsets from the end. */
static int find_common_start(drmq_client *c,
                             drmq_consumer *k,
                             const char *topic,
                             usec_t timeout_usec,
                             enum drmq_from *from,
                             int64_t *value) {
        _cleanup_(mem_freep) struct range *ranges = NULL;
        const struct drmq_offset_info *begins;
        uint64_t extra = 0;
        size_t n;
        int r;

        r = drmq_topic_offsets(c, topic, DRMQ_FROM_BEGINNING, 0, &begins, &n);
        if (r < 0)
                return r;
        /* Each one covers the further offsets that its partition needs. */
        ranges = new0(struct range, n + 1);
        if (!ranges)
                return -ENOMEM;
        for (uint32_t i = 0; r >= 0 && i < n; i++) {
                ranges[i].begin = begins[i].offset;
                r = drmq_consumer_position(k, topic, i, &ranges[i].end);
        }
        if (r >= 0)
                r = seek(c, k, topic, NULL, 0, (uint64_t) *value, timeout_usec);
        for (uint32_t i = 0; r >= 0 && i < n; i++) {
                r = drmq_consumer_position(k, topic, i, &ranges[i].first);
                extra = MAX(extra, ranges[i].end - MIN(ranges[i].first, ranges[i].end));
        }
        if (r < 0)
                return r;

        for (const struct range *g = ranges; g < ranges + n; g++)
                if (g->first > g->begin && g->first + extra > g->end)
                        return 0;
        *from = n == 1 ? DRMQ_FROM_OFFSET : DRMQ_FROM_LAST;
        *value = n == 1 ? (int64_t) ranges->first : *value + (int64_t) extra;
        return 1;
}

int last_for_leases(drmq_client *c,
                    const char *topic,
                    bool is_new_group,
                    usec_t timeout_usec,
                    enum drmq_from *from,
                    int64_t *value) {
        drmq_consumer *k = NULL;
        int r;

        if (*from != DRMQ_FROM_LAST || *value == 0)
                return 0;
        r = drmq_consumer_new(c, &k);
        if (r >= 0)
                r = drmq_consumer_set_wait_for_topic(k, false);
        if (r >= 0)
                r = drmq_consumer_subscribe(k, topic, NULL, 0, *from, *value);
        if (r >= 0)
                r = find_common_start(c, k, topic, timeout_usec, from, value);
        drmq_consumer_free(k);
        warn_of_failure(r, topic, (uint64_t) *value);
        if (r != 0)
                return 0;
        (void) log_full_errno(
                is_new_group ? LOG_ERR : LOG_WARNING,
                0,
                "A new group would get fewer than %" PRIi64 " messages from some partitions of %s, "
                "where transaction markers or removed messages take up offsets. Give --from a time instead",
                *value,
                topic);
        return is_new_group ? -EINVAL : 0;
}

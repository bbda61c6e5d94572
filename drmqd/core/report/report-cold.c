/* SPDX-License-Identifier: Apache-2.0 */
/* The metrics and the health of cold storage. A node reports the shards that it leads. */
#include "drmqd/core/report/report-cold.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/text/format.h"
#include "drmqd/core/cold/cache.h"
#include "drmqd/core/cold/status.h"
#include "drmqd/core/cold/tiering.h"
#include "drmqd/core/node/route.h"

static void single(struct exposition *e, const char *name, const char *help, uint64_t value) {
        exposition_family(e, name, strstr(name, "_total") ? "counter" : "gauge", help);
        exposition_number(e, NULL, 0, value);
}

/* Returns the number of problems. */
static uint64_t sum_shards(const struct broker *b, struct tiering_status *sum) {
        char problem[COLD_PROBLEM_MAX];
        uint64_t n_failing = cold_node_problem(b, problem);

        for (size_t i = 0; broker_metadata_state(b)->cold.is_used && i < b->n_shards; i++) {
                struct tiering_status t;

                tiering_status(b->shards[i]->tiering, &t);
                sum->n_errors += t.n_errors;
                sum->is_unconditional |= t.is_unconditional;
                sum->uploaded_bytes += t.uploaded_bytes;
                if (!shard_is_leader(b->shards[i]))
                        continue;
                sum->cold_bytes += t.cold_bytes;
                sum->n_objects += t.n_objects;
                sum->pending_bytes += t.pending_bytes;
                sum->garbage_bytes += t.garbage_bytes;
                sum->lag_ms = MAX(sum->lag_ms, t.lag_ms);
                n_failing += t.error[0] || t.is_overdue;
        }
        return n_failing;
}

void report_cold(struct exposition *e, const struct broker *b) {
        struct tiering_status sum = { 0 };
        const uint64_t n_failing = sum_shards(b, &sum);
        struct cold_cache_status cache;

        cold_cache_status(b->cold_cache, &cache);
        single(e,
               "drmq_cold_bytes",
               "Size of the objects of the shards that this node leads.",
               sum.cold_bytes);
        single(e, "drmq_cold_objects", "Number of those objects.", sum.n_objects);
        single(e,
               "drmq_cold_pending_bytes",
               "Messages that this node has yet to upload.",
               sum.pending_bytes);
        exposition_family(
                e, "drmq_cold_upload_lag_seconds", "gauge", "Age of the oldest of those messages.");
        exposition_seconds(e, NULL, 0, sum.lag_ms * USEC_PER_MSEC);
        single(e,
               "drmq_cold_garbage_bytes",
               "Objects that this node has yet to delete.",
               sum.garbage_bytes);
        single(e,
               "drmq_cold_failing",
               "1 while this node cannot upload, read or delete cold data.",
               n_failing > 0);
        single(e,
               "drmq_cold_unconditional",
               "1 if this node has found that the store lacks conditional writes.",
               sum.is_unconditional);
        single(e,
               "drmq_cold_errors_total",
               "Failed uploads, reads and deletions of cold data.",
               sum.n_errors + cache.n_failures);
        single(e,
               "drmq_cold_uploaded_bytes_total",
               "Bytes written to the bucket.",
               sum.uploaded_bytes);
        single(e, "drmq_cold_read_bytes_total", "Bytes downloaded for readers.", cache.n_bytes);
        single(e,
               "drmq_cold_read_requests_total",
               "Requests to the bucket for readers.",
               cache.n_requests);
}

/* Health is public, so it names neither the bucket nor its errors. */
static void check_uploads(const struct shard *s, usec_t lag_usec_max, struct problem_list *l) {
        struct tiering_status t;
        char lag[FORMAT_MAX];
        const char *what;

        tiering_status(s->tiering, &t);
        (void) format_duration(lag, t.lag_ms / 1000 * USEC_PER_SEC);
        if (t.error[0])
                what = "cannot use the bucket; its upload lag is ";
        else if (t.lag_ms > lag_usec_max / USEC_PER_MSEC)
                what = "has an upload lag of ";
        else if (t.is_overdue) {
                what = "still has purged messages in the bucket";
                lag[0] = '\0';
        } else
                return;
        problem_add(l,
                    PROBLEM_COLD_FAILING,
                    0,
                    s->number,
                    "shard %" PRIu64 " %s%s",
                    s->number,
                    what,
                    lag);
}

void cold_find_problems(const struct broker *b, struct problem_list *l) {
        const usec_t lag_usec_max = MAX(3600 * USEC_PER_SEC, 3 * b->tiering.upload_usec);
        char problem[COLD_PROBLEM_MAX];

        if (!broker_metadata_state(b)->cold.is_used)
                return;
        for (size_t i = 0; i < b->n_shards; i++)
                if (shard_is_leader(b->shards[i]))
                        check_uploads(b->shards[i], lag_usec_max, l);
        if (cold_node_problem(b, problem))
                problem_add(l,
                            PROBLEM_COLD_UNREADABLE,
                            b->shard_config.node_id,
                            PROBLEM_NO_SHARD,
                            "this node cannot read cold data");
}

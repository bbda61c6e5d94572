/* SPDX-License-Identifier: Apache-2.0 */
/* Chooses what a full history gives up: I4 to I6 of history.h. Replicas must agree, so a change needs a new operation. */

#include <errno.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "state/groups/jobs/history.h"

/* A byte of these counts as much as this many bytes of failures or of slowest runs. */
#define ORDINARY_WEIGHT 64u
#define STATISTICS_WEIGHT 32u
/* With less than this for each series, it is better to keep fewer of them. */
#define SERIES_BYTES_MIN 2048u
#define CAP_BYTES_MIN 1024u
/* The slowest runs are chosen for each of this many parts of max_age_ms, so that one incident cannot hide all others. */
#define PERIODS 4u

struct candidate {
        struct run_series *series;
        uint64_t n_runs, last_stamp;
        size_t number; /* makes the order total */
        bool is_coarse[_RUNS_STREAM_MAX];
};

/* The series of one partition. */
struct share {
        struct run_history *history;
        uint64_t partition_id, n_bytes;
        struct candidate *candidates;
        size_t n;
        uint64_t goal; /* the size of the whole history at which this partition has given enough */
};

static bool is_over(const struct share *s) {
        return s->history->n_bytes > s->goal;
}

static uint64_t slowest_bytes(const struct run_stream *t) {
        uint64_t n = 0;

        LIST_FOREACH(&t->chunks, c, struct run_chunk, link) {
                if (!run_chunk_is_reduced(c))
                        break;
                n += run_chunk_bytes(c);
        }
        return n;
}

static struct run_chunk *least_slow_chunk(const struct run_stream *t) {
        struct run_chunk *least = list_entry(t->chunks.next, struct run_chunk, link);

        LIST_FOREACH(&t->chunks, c, struct run_chunk, link)
                if (run_chunk_is_reduced(c) && c->sums.max_usec < least->sums.max_usec)
                        least = c;
        return least;
}

static void drop_records(struct run_history *h, struct run_stream *t, struct run_chunk *c) {
        t->lost_stamp = MAX(t->lost_stamp, c->last_stamp);
        h->n_dropped += c->sums.n_runs;
        run_stream_remove(t, c);
}

/* Reduces each part of a series to a weighted size of @cap, and raises @largest to what could be reduced further. */
static int
reduce_series(struct run_history *h, struct candidate *x, uint64_t cap, uint64_t *largest) {
        struct run_stream *streams = x->series->streams, *passed = streams + RUNS_PASSED,
                          *failed = streams + RUNS_FAILED;
        int r = 0;

        h->n_bytes -= run_series_bytes(x->series);
        while (r >= 0 && (passed->n_bytes - slowest_bytes(passed)) * ORDINARY_WEIGHT > cap)
                r = run_stream_thin(passed, h->limits.max_age_ms / PERIODS + 1, &h->n_dropped);
        while (slowest_bytes(passed) > cap)
                drop_records(h, passed, least_slow_chunk(passed));
        LIST_FOREACH(&failed->chunks, c, struct run_chunk, link) {
                if (failed->n_bytes <= cap)
                        break;
                drop_records(h, failed, c);
        }
        *largest = MAX(*largest, (passed->n_bytes - slowest_bytes(passed)) * ORDINARY_WEIGHT);
        *largest = MAX(*largest, slowest_bytes(passed));
        *largest = MAX(*largest, failed->n_bytes);

        for (unsigned i = RUNS_SHORT_STEPS; r >= 0 && i <= RUNS_LONG_STEPS; i++) {
                if (x->is_coarse[i])
                        continue;
                x->is_coarse[i] = streams[i].n_bytes * STATISTICS_WEIGHT > cap;
                r = run_stream_pack(streams + i,
                                    i == RUNS_SHORT_STEPS ? RUN_SHORT_STEP_MS : RUN_LONG_STEP_MS,
                                    x->is_coarse[i] ? h->swept_ms : 0);
                *largest = MAX(*largest, streams[i].n_bytes * STATISTICS_WEIGHT);
        }
        h->n_bytes += run_series_bytes(x->series);
        return r;
}

static int candidate_compare(const void *a, const void *b) {
        const struct candidate *x = a, *y = b;

        return CMP(y->n_runs, x->n_runs) ?: CMP(y->last_stamp, x->last_stamp) ?: CMP(x->number, y->number);
}

/* Removes the series with the fewest runs, but leaves @n_kept. */
static int remove_series(struct share *s, uint64_t n_kept) {
        const struct run_key key = { .partition_id = s->partition_id, .group = "" };
        struct run_history *h = s->history;

        while (s->n > n_kept && is_over(s)) {
                const struct candidate *x = s->candidates + --s->n;
                struct run_series *note = run_series_get(h, &key);

                if (!note)
                        return -ENOMEM;
                note->streams->lost_stamp = MAX(note->streams->lost_stamp, x->last_stamp);
                for (unsigned i = RUNS_PASSED; i <= RUNS_FAILED; i++)
                        LIST_FOREACH(&x->series->streams[i].chunks, c, struct run_chunk, link)
                                h->n_dropped += c->sums.n_runs;
                run_series_free(h, x->series);
        }
        return 0;
}

static int reduce_share(struct share *s, uint64_t max_bytes) {
        int r;

        for (struct candidate *x = s->candidates; x < s->candidates + s->n; x++)
                for (unsigned i = 0; i < _RUNS_STREAM_MAX; i++)
                        LIST_FOREACH(&x->series->streams[i].chunks, c, struct run_chunk, link) {
                                x->last_stamp = MAX(x->last_stamp, c->last_stamp);
                                if (i == RUNS_LONG_STEPS) /* a failure counts twice */
                                        x->n_runs += c->sums.n_runs + c->sums.n_failures;
                        }
        qsort(s->candidates, s->n, sizeof(*s->candidates), candidate_compare);
        r = remove_series(s, max_bytes / SERIES_BYTES_MIN + 1);

        /* The first pass only packs the statistics, which loses nothing. */
        for (uint64_t cap = UINT64_MAX; r >= 0 && cap >= CAP_BYTES_MIN && is_over(s);) {
                uint64_t largest = 0;

                for (size_t i = 0; r >= 0 && i < s->n && is_over(s); i++)
                        r = reduce_series(s->history, s->candidates + i, cap, &largest);
                cap = MIN(cap, largest) / 8 * 7;
        }
        return r < 0 ? r : remove_series(s, 0);
}

/* Returns the highest limit for each partition with which all of them fit into @goal. */
static uint64_t share_limit(const struct share *shares, size_t n, uint64_t goal) {
        uint64_t low = 0, high = goal;

        while (low < high) {
                const uint64_t middle = high - (high - low) / 2;
                uint64_t sum = 0;

                for (size_t i = 0; i < n; i++)
                        sum += MIN(shares[i].n_bytes, middle);
                if (sum <= goal)
                        low = middle;
                else
                        high = middle - 1;
        }
        return low;
}

int run_history_reduce(struct run_history *h, uint64_t goal) {
        _cleanup_(mem_freep) struct candidate *all = new0(struct candidate, h->series.n_nodes);
        _cleanup_(mem_freep) struct share *shares = new0(struct share, h->series.n_nodes);
        size_t n = 0, n_shares = 0;
        uint64_t limit;
        int r = 0;

        if (!all || !shares)
                return -ENOMEM;
        MAP_FOREACH(&h->series, node) {
                struct run_series *x = CONTAINER_OF(node, struct run_series, by_key);

                if (n_shares == 0 || shares[n_shares - 1].partition_id != x->key.partition_id)
                        shares[n_shares++] =
                                (struct share){ h, x->key.partition_id, .candidates = all + n };
                shares[n_shares - 1].n_bytes += run_series_bytes(x);
                if (run_series_is_note(x))
                        continue;
                all[n] = (struct candidate){ x, .number = n };
                n++;
                shares[n_shares - 1].n++;
        }
        limit = share_limit(shares, n_shares, goal);
        for (struct share *s = shares; r >= 0 && s < shares + n_shares; s++)
                if (s->n_bytes > limit) {
                        s->goal = MAX(h->n_bytes - (s->n_bytes - limit), goal);
                        r = reduce_share(s, limit);
                }
        return r;
}

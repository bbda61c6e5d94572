/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of admission.h. */
#include "drmqd/core/groups/admission.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "batch/envelope.h"
#include "drmqd/core/cold/read.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/groups/envelopes.h"
#include "drmqd/core/groups/retirement.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "state/groups/dispatch/group-keys.h"

#define RETRY_USEC (100 * USEC_PER_MSEC)
/* A span is read at once. It bridges short gaps between unread messages, which is cheaper than a search. */
#define SPAN_MESSAGES_MAX UINT64_C(16384)
#define SPAN_GAP_MAX UINT64_C(256)
#define SPAN_BYTES ((size_t) 4 << 20)
#define SPANS_PER_LEVEL_MAX 8u
/* A job starts no further read once it holds this much. */
#define JOB_BYTES_MAX ((size_t) 8 << 20)
/* A job opens no further batch once it has decompressed this much, because other groups wait for it. */
#define JOB_UNPACKED_BYTES_MAX ((size_t) 32 << 20)
#define FLIGHTS_MAX 256u

struct span {
        unsigned level;
        uint64_t first, end;
        struct log_read *read;
        /* The job's results. */
        uint64_t *hashes;  /* for each offset from the first on */
        uint64_t read_end; /* the hashes are valid below this offset */
        int error;
};

/* An admission that is being logged, or that has failed (I2). */
struct flight {
        struct list link;
        struct admission *admission;
        struct group_ask ask;
        uint64_t group_id;
        bool has_failed;
        bool awaits_change; /* it logs only a tick, which follows the change (I4) */
};

struct admission {
        struct broker *broker;
        struct shard *shard;
        struct coordinator *coordinator;
        struct io_job job;
        struct flight *reading; /* NULL if no job runs */
        uint32_t n_resets;
        char group[TOPIC_NAME_MAX +
                   1]; /* a dead letter that is retried for it has its key in an envelope */
        struct span spans[PRIORITY_LEVELS * SPANS_PER_LEVEL_MAX];
        size_t n_spans;
        struct list flights;
        size_t n_flights;
        struct list waiters;
        struct io_timer retry;
        bool awaits_retry;
        struct retirement retirement;
};

/* ---- Flights ---- */

static struct group *flight_group(const struct flight *f) {
        struct shard *s = f->admission->shard;

        return shard_is_writable(s) ? groups_find_id(&s->state->groups, f->group_id) : NULL;
}

static void enqueue(struct group *g) {
        if (g && g->keys && list_is_empty(&g->unread))
                list_append(&g->groups->unread, &g->unread);
}

static void flight_finish(struct flight *f) {
        LIST_FOREACH(&f->admission->waiters, w, struct admission_waiter, link)
                if (w->group_id == f->group_id && w->n_reads_left > 0)
                        w->n_reads_left--;
        enqueue(flight_group(f));
        f->admission->n_flights--;
        list_remove(&f->link);
        mem_free(f);
}

static void retry_later(struct admission *a) {
        struct io *io = a->broker->io;

        if (!a->awaits_retry)
                a->awaits_retry =
                        io_timer_set(io, &a->retry, usec_add(io_now(io), RETRY_USEC)) >= 0;
}

static void flight_fail(struct flight *f) {
        if (f->awaits_change)
                admission_on_change(flight_group(f));
        f->has_failed = true;
        retry_later(f->admission);
}

/* The coordinator calls admission_continue() next, if the entry was applied. */
static void flight_on_done(struct group_ask *ask, int error, _unused_ const uint8_t *results) {
        struct flight *f = CONTAINER_OF(ask, struct flight, ask);

        if (error < 0)
                flight_fail(f);
        else
                flight_finish(f);
}

static void on_retry(_unused_ struct io_timer *t, void *userdata) {
        struct admission *a = userdata;

        a->awaits_retry = false;
        LIST_FOREACH(&a->flights, f, struct flight, link)
                if (f->has_failed)
                        flight_finish(f);
        admission_continue(a);
        broker_settle(a->broker);
}

static bool is_in_flight(struct admission *a, const struct group *g) {
        LIST_FOREACH(&a->flights, f, struct flight, link)
                if (f->group_id == g->id)
                        return true;
        return false;
}

/* ---- The job ---- */

/* Returns 0 or -ENOMEM. The messages that cannot be decoded keep KEY_HASH_NONE (I3). */
static int span_hash_batch(struct span *s, const struct batch_view *v, size_t *n_unpacked) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = { 0 };
        struct record record;
        int r;

        if (batch_is_control(v))
                return 0;
        r = batch_iterator_init(&it, v, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX);
        *n_unpacked += r < 0 ? BATCH_UNPACKED_BYTES_MAX : it.decompressed.size;
        while (r >= 0 && (r = batch_iterator_next(&it, &record)) > 0 &&
               (uint64_t) record.offset < s->end)
                if ((uint64_t) record.offset >= s->first)
                        s->hashes[(uint64_t) record.offset - s->first] =
                                group_key_hash(record.key, record.key_size);
        return r == -ENOMEM ? r : 0;
}

/* Returns 0, -ENOMEM, or -EBADMSG if the first message cannot be read. */
static int span_read(struct span *s, const char *group, size_t *n_unpacked) {
        const struct log_read_slice *slices;
        size_t n;
        int r;

        s->hashes = new0(uint64_t, s->end - s->first);
        r = s->hashes ? log_read_run(s->read, /* may_block= */ true) : -ENOMEM;
        if (r > 0)
                r = envelopes_open(s->read, group);
        if (r <= 0)
                return r == -ENOMEM ? r : -EBADMSG;

        slices = log_read_slices(s->read, &n);
        for (size_t i = 0; i < n && *n_unpacked < JOB_UNPACKED_BYTES_MAX; i++) {
                struct envelope envelope;
                struct batch_view v;

                if (batch_view_init(slices[i].batch.data, slices[i].batch.size, &v) < 0)
                        return i == 0 ? -EBADMSG : 0;
                if (envelope_parse(slices[i].batch, &envelope)) /* a retried job keeps its key */
                        v = envelope.inner;
                if (span_hash_batch(s, &v, n_unpacked) < 0)
                        return -ENOMEM;
                s->read_end = MIN(s->end, (uint64_t) batch_next_offset(&v));
        }
        return 0;
}

static int job_run(struct io_job *job) {
        struct admission *a = CONTAINER_OF(job, struct admission, job);
        unsigned stopped_level = PRIORITY_LEVELS;
        size_t n_bytes = 0, n_unpacked = 0;

        for (struct span *s = a->spans; s < a->spans + a->n_spans && n_bytes < JOB_BYTES_MAX; s++) {
                if (s->level == stopped_level)
                        continue; /* I1 */
                s->error = span_read(s, a->group, &n_unpacked);
                if (n_unpacked >= JOB_UNPACKED_BYTES_MAX)
                        break;
                n_bytes += log_read_bytes(s->read);
                if (s->read_end < s->end)
                        stopped_level = s->level;
        }
        return 0;
}

static void spans_clear(struct admission *a) {
        for (size_t i = 0; i < a->n_spans; i++) {
                log_read_free(a->spans[i].read);
                mem_free(a->spans[i].hashes);
        }
        a->n_spans = 0;
}

/* Starts the repair of a corrupt batch. One that no replica has is admitted, and then fails like any other. */
static void span_on_damage(struct admission *a, const struct group *g, struct span *s) {
        uint64_t index, next_good_offset;

        if (!offsets_has(group_keys_unread(g, s->level), s->first) ||
            broker_unreadable(a->broker, g->partition->id, s->read) != DRMQ_ERROR_DAMAGED)
                return;
        log_read_damage(s->read, &index, &next_good_offset);
        s->read_end = next_good_offset > s->first ? MIN(s->end, next_good_offset) : s->end;
}

/* Returns the number of operations that it wrote. */
static size_t span_admit(struct admission *a, const struct group *g, const struct span *s) {
        struct offsets *unread = group_keys_unread(g, s->level);
        size_t n_ops = 0;

        for (uint64_t at = s->first, end; (at = offsets_next(unread, at)) < s->read_end; at = end) {
                end = MIN(s->read_end, offsets_next_gap(unread, at));
                group_write_admit_runs(coordinator_write(a->coordinator),
                                       g,
                                       at,
                                       s->hashes + (at - s->first),
                                       (size_t) (end - at));
                n_ops++;
        }
        return n_ops;
}

static bool must_start_counting(const struct group *g) {
        return group_keys_are_fair(g) && !group_keys_count_running(g);
}

static void admit(struct admission *a, struct flight *f) {
        struct group *g = flight_group(f);
        bool has_error = false;
        size_t n_ops = 0;

        if (!g || !g->keys || g->n_resets != a->n_resets) {
                flight_finish(f);
                return;
        }

        coordinator_ask(a->coordinator, &f->ask, flight_on_done);
        if (g->may_lose_keys) {
                g->may_lose_keys = false;
                f->awaits_change = true;
                group_write_tick(coordinator_write(a->coordinator));
                return;
        }
        if (must_start_counting(g)) {
                group_write_count_running(coordinator_write(a->coordinator), g);
                n_ops++;
        }
        for (struct span *s = a->spans; s < a->spans + a->n_spans; s++) {
                if (s->error == -EBADMSG)
                        span_on_damage(a, g, s);
                has_error = has_error || s->error < 0;
                n_ops += span_admit(a, g, s);
        }
        if (n_ops > 0)
                return;

        list_remove(&f->ask.link);
        if (has_error)
                flight_fail(f);
        else
                flight_finish(f);
}

static void job_done(struct io_job *job, _unused_ int r) {
        struct admission *a = CONTAINER_OF(job, struct admission, job);

        admit(a, a->reading);
        spans_clear(a);
        a->reading = NULL;
        admission_continue(a);
        broker_settle(a->broker);
}

/* ---- What to read ---- */

/* Covers the first unread messages of a level with spans. */
static void plan_level(struct admission *a, const struct group *g, unsigned level) {
        uint64_t n_wanted = MIN(group_keys_n_wanted(g, level), SPAN_MESSAGES_MAX), at = 0;
        struct offsets *unread = group_keys_unread(g, level);
        const size_t n_spans_max = a->n_spans + SPANS_PER_LEVEL_MAX;
        struct span *s = NULL;

        while (n_wanted > 0 && (at = offsets_next(unread, at)) != UINT64_MAX) {
                const uint64_t n = MIN(n_wanted, offsets_next_gap(unread, at) - at);

                if (!s || at - s->end > SPAN_GAP_MAX || at + n - s->first > SPAN_MESSAGES_MAX) {
                        if (a->n_spans == n_spans_max)
                                return;
                        s = a->spans + a->n_spans++;
                        *s = (struct span){ .level = level, .first = at, .read_end = at };
                }
                at += n;
                s->end = at;
                n_wanted -= n;
        }
}

/* The hashes of a whole backlog could use up the disk's reserve, which the workers need to finish their jobs. */
static bool must_save_space(const struct admission *a, const struct group *g, unsigned level) {
        uint64_t first, last;

        if (!g->keys || group_keys_have_unread_leases(g) ||
            !(shard_log_is_below_reserve(a->shard->log) || shard_lacks_room(a->shard)))
                return false;
        /* With few keys, each of them can be running while a long queue waits. */
        return group_keys_next_run(g, level, &first, &last) ||
               (level == 0 && g->n_leased > 0 && group_keys_n_blocked(g) >= SPAN_MESSAGES_MAX);
}

/* Starts a job, unless the group has enough admitted messages. Returns 0 or -ENOMEM. */
static int start_job(struct admission *a, const struct group *g) {
        for (unsigned level = PRIORITY_LEVELS; level-- > 0;)
                if (!must_save_space(a, g, level))
                        plan_level(a, g, level);
        if (a->n_spans == 0 && !must_start_counting(g))
                return 0;

        for (struct span *s = a->spans; s < a->spans + a->n_spans; s++)
                if (shard_log_read(a->shard->log,
                                   g->partition->id,
                                   s->first,
                                   s->end,
                                   SPAN_BYTES,
                                   /* hint= */ NULL,
                                   &s->read) < 0)
                        return -ENOMEM;
        /* A span that is not filled fails, and is planned again. */
        for (size_t i = 0, n_bytes = 0; i < a->n_spans && n_bytes < JOB_BYTES_MAX; i++)
                if (cold_fill(a->broker, a->shard, a->spans[i].read) > 0)
                        n_bytes += log_read_bytes(a->spans[i].read);
        a->reading = new (struct flight, 1);
        if (!a->reading)
                return -ENOMEM;

        *a->reading = (struct flight){ .admission = a, .group_id = g->id };
        list_append(&a->flights, &a->reading->link);
        a->n_flights++;
        a->n_resets = g->n_resets;
        (void) snprintf(a->group, sizeof(a->group), "%s", g->name);
        io_submit(a->broker->io, IO_LANE_READ, &a->job);
        return 0;
}

static void start_next(struct admission *a) {
        struct group *g;

        while (!a->reading && a->n_flights < FLIGHTS_MAX &&
               (g = list_pop(&a->shard->state->groups.unread, struct group, unread))) {
                retirement_watch(&a->retirement, g);
                if (!is_in_flight(a, g) && start_job(a, g) < 0) {
                        spans_clear(a);
                        enqueue(g);
                        retry_later(a);
                        return;
                }
        }
}

static bool has_read_to_await(struct admission *a, const struct admission_waiter *w) {
        const struct group *g = groups_find_id(&a->shard->state->groups, w->group_id);

        return g && w->n_reads_left > 0 && (is_in_flight(a, g) || !list_is_empty(&g->unread));
}

void admission_continue(struct admission *a) {
        const bool is_active = a->broker->stage == BROKER_SERVING && shard_is_writable(a->shard);

        if (is_active)
                start_next(a);
        LIST_FOREACH(&a->waiters, w, struct admission_waiter, link)
                if (!is_active || !has_read_to_await(a, w)) {
                        list_remove(&w->link);
                        w->on_done(w, 0);
                } else
                        retry_later(a);
}

void admission_await(struct admission *a,
                     const struct group *g,
                     struct admission_waiter *w,
                     void (*on_done)(struct admission_waiter *w, int error)) {
        /* A read that is in progress was planned too early. */
        *w = (struct admission_waiter){ .group_id = g->id,
                                        .n_reads_left = is_in_flight(a, g) ? 2 : 1,
                                        .on_done = on_done };
        list_append(&a->waiters, &w->link);
        retry_later(a); /* a node that has stopped leading gets no admission_continue() */
}

void admission_on_change(struct group *g) {
        if (g && g->keys)
                g->may_lose_keys = true;
}

void admission_on_leader(struct admission *a) {
        MAP_FOREACH(&a->shard->state->groups.by_id, n)
                enqueue(CONTAINER_OF(n, struct group, by_id));
}

int admission_new(struct broker *b,
                  struct shard *s,
                  struct coordinator *c,
                  struct admission **ret) {
        struct admission *a = new0(struct admission, 1);

        if (!a)
                return -ENOMEM;

        a->broker = b;
        a->shard = s;
        a->coordinator = c;
        a->job.run = job_run;
        a->job.done = job_done;
        a->retry = (struct io_timer){ .on_timer = on_retry, .userdata = a };
        list_init(&a->flights);
        list_init(&a->waiters);
        retirement_init(&a->retirement, b, s);
        *ret = a;
        return 0;
}

struct admission *admission_free(struct admission *a) {
        if (!a)
                return NULL;

        LIST_FOREACH(&a->waiters, w, struct admission_waiter, link)
                w->on_done(w, -ECANCELED);
        retirement_done(&a->retirement);
        io_timer_cancel(a->broker->io, &a->retry);
        io_cancel(a->broker->io, &a->job);
        spans_clear(a);
        LIST_FOREACH(&a->flights, f, struct flight, link)
                mem_free(f);
        return mem_free(a);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of ages.h. */
#include "drmqd/core/groups/ages.h"

#include "base/alloc.h"
#include "batch/envelope.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/shard/lag.h"
#include "state/groups/dispatch/group-keys.h"
#include "state/groups/leases/snoozes.h"
#include "state/id-table.h"

#define READ_BYTES ((size_t) 16 << 10)
/* I1: for each second. */
/* The most messages of one batch that are examined because they have failed or were snoozed. */
#define LOOP_BYTES_MAX ((size_t) 1 << 20)
#define SAMPLES_MAX ((size_t) 1 << 18)
#define UNUSED_USEC_MAX (10 * USEC_PER_MINUTE)
constexpr unsigned RETURNED_MAX = 1024;

struct due_message {
        uint64_t offset;
        int64_t due_ms; /* 0: there is none */
        int64_t expires_at_ms;
        uint32_t n_waits; /* as from count_waits() */
};

struct sample {
        struct id_item by_reader;
        struct list by_use, in_queue;
        usec_t used_usec;
        uint64_t partition_id;
        uint64_t group_id;    /* 0 for a reader that commits offsets */
        /* group_id is also 0 if this is set: see group_init_unjoined(). */
        bool is_unjoined;
        uint64_t first, next; /* the reader's first due offset, and where the search continues */
        struct due_message oldest;
        uint64_t age_ms;
};

struct ages {
        struct broker *broker;
        struct shard *shard;
        struct id_table samples;
        struct list by_use, queue, waiters;
        uint64_t n_queued, n_read; /* totals */
        struct io_job job;
        struct log_read *read; /* for the first sample in the queue; NULL if no job runs */
        uint64_t second;
        size_t loop_bytes; /* read in that second */
        struct group unjoined; /* for first_reader() */
};

/* A sample with its objects in the state, which are valid until the next event. */
struct reader {
        struct shard *shard;
        struct sample *sample;
        const struct partition *partition;
        struct group *group; /* NULL if it commits offsets */
};

/* ---- One sample ---- */

/* Returns the first offset from @offset on that may hold a due message that is no retry, or UINT64_MAX. */
static uint64_t next_due(const struct reader *r, uint64_t offset) {
        struct job_search search = {
                r->shard->state, r->partition, r->group, .wanted = JOBS_READY, .skips_retries = true
        };
        struct job_cursor found;
        uint64_t end;

        offset = partition_live_run(r->partition, offset, shard_now_ms(r->shard), &end);
        if (!r->group)
                return offset < r->partition->next_offset ? offset : UINT64_MAX;
        search.next.offset = offset;
        return job_search_next(&search, &found) ? found.offset : search.next.offset;
}

/* Returns how often a waiting message has failed or been snoozed. It returns 0 for any other
 * message, such as a leased one. */
static uint32_t count_waits(const struct reader *r, uint64_t offset) {
        const struct waiting *w = r->group ? group_waiting(r->group, offset) : nullptr;

        return w ? w->n_failures + snoozes_of(r->group, offset) : 0;
}

static bool is_due(const struct reader *r, const struct due_message *m) {
        return m->due_ms > 0 && m->offset >= r->sample->first &&
               count_waits(r, m->offset) == m->n_waits && next_due(r, m->offset) == m->offset &&
               (m->expires_at_ms <= 0 || m->expires_at_ms > shard_now_ms(r->shard));
}

static void consider(const struct reader *r, struct due_message m) {
        struct due_message *oldest = &r->sample->oldest;

        m.n_waits = count_waits(r, m.offset);
        m.due_ms = MIN(m.n_waits > 0 ? INT64_MAX : m.due_ms, shard_now_ms(r->shard));
        if ((oldest->due_ms == 0 || m.due_ms < oldest->due_ms) && is_due(r, &m))
                *oldest = m;
}

static bool has_messages(const struct reader *r, struct slice batch, const struct batch_view *v) {
        struct envelope e;

        if (envelope_parse(batch, &e))
                return r->group && envelope_is_for(&e, r->group->name);
        return v->n_records > 0 && !batch_is_control(v) &&
               !transaction_batch_is_aborted(r->shard->state, r->partition->id, v);
}

static void consider_slice(const struct reader *r, const struct log_read_slice *slice) {
        uint64_t offset = next_due(r, MAX(r->sample->next, slice->base_offset));
        /* Old packs do not have the append time. */
        const int64_t append_ms = source_time_of(
                r->partition, offset, slice->append_time_ms ?: r->partition->last_append_ms);
        struct batch_view v;

        if (batch_view_init(slice->batch.data, slice->batch.size, &v) < 0)
                return;
        r->sample->next = (uint64_t) batch_next_offset(&v);
        if (offset >= r->sample->next || !has_messages(r, slice->batch, &v))
                return;
        /* A message that has failed or was snoozed has a due time of its own, which says nothing
         * about the rest of its batch. After such a message, the next due one is therefore examined
         * too. */
        for (unsigned i = 0; offset < r->sample->next && i < RETURNED_MAX; i++) {
                consider(r,
                         (struct due_message){ offset,
                                               MAX(append_ms, r->group ? slice->not_before_ms : 0),
                                               .expires_at_ms = slice->expires_at_ms });
                offset = count_waits(r, offset) > 0 ? next_due(r, offset + 1) : UINT64_MAX;
        }
}

/* For a message that cannot be read, this returns the latest time at which it can have been appended (I3). */
static int64_t estimate_ms(const struct partition *p, uint64_t offset) {
        const size_t i = cold_extent_index(p, offset);

        return source_time_of(p,
                              offset,
                              i < p->cold.n_extents ? p->cold.extents[i]->last_time_ms
                                                    : p->last_append_ms);
}

static void update_age(const struct reader *r) {
        const int64_t due_ms = r->sample->oldest.due_ms;

        r->sample->age_ms =
                due_ms > 0 ? (uint64_t) MAX(shard_now_ms(r->shard) - due_ms, INT64_C(0)) : 0;
}

/* Moves the search to the next due offset. Returns false if there is none. */
static bool advance(const struct reader *r) {
        const uint64_t next = next_due(r, r->sample->next);

        if (next != UINT64_MAX)
                r->sample->next = next;
        return next != UINT64_MAX;
}

/* @result: of log_read_run(). Returns true if the search has to continue. */
static bool take_read(const struct reader *r, const struct log_read *read, int result) {
        struct sample *s = r->sample;
        const uint64_t from = s->next;
        size_t n = 0;
        const struct log_read_slice *slices = result > 0 ? log_read_slices(read, &n) : NULL;

        for (size_t i = 0; i < n; i++)
                consider_slice(r, slices + i);
        if (s->next <= from)
                consider(r,
                         (struct due_message){ .offset = from,
                                               .due_ms = estimate_ms(r->partition, from) });
        else if (s->oldest.due_ms == 0 && advance(r))
                return true;
        update_age(r);
        return false;
}

static int prepare_read(const struct reader *r, struct log_read **ret) {
        return shard_log_read(r->shard->log,
                              r->partition->id,
                              r->sample->next,
                              r->partition->next_offset,
                              READ_BYTES,
                              /* hint= */ NULL,
                              ret);
}

/* ---- Reading in a job ---- */

/* Finds the reader of the first sample in the queue. Returns false if it no longer exists here. */
static bool first_reader(struct ages *a, struct reader *ret) {
        struct sample *s = list_first(&a->queue, struct sample, in_queue);

        if (!s || a->broker->stage != BROKER_SERVING || !shard_is_writable(a->shard))
                return false;
        *ret = (struct reader){ a->shard,
                                s,
                                state_partition(a->shard->state, s->partition_id),
                                groups_find_id(&a->shard->state->groups, s->group_id) };
        if (ret->partition && s->is_unjoined) {
                ret->group = &a->unjoined;
                group_init_unjoined(ret->group,
                                    &a->shard->state->groups,
                                    state_partition(a->shard->state, s->partition_id),
                                    /* name= */ "");
        }
        return ret->partition && (ret->group || s->group_id == 0);
}

static void enqueue(struct ages *a, struct sample *s) {
        list_append(&a->queue, &s->in_queue);
        a->n_queued++;
}

static void dequeue(struct ages *a) {
        list_remove(a->queue.next);
        a->n_read++;
}

static void start_job(struct ages *a) {
        struct reader r;

        while (!a->read && !list_is_empty(&a->queue))
                if (first_reader(a, &r) && prepare_read(&r, &a->read) >= 0)
                        io_submit(a->broker->io, IO_LANE_READ, &a->job);
                else
                        dequeue(a);
}

static int job_run(struct io_job *job) {
        return log_read_run(CONTAINER_OF(job, struct ages, job)->read, /* may_block= */ true);
}

static void job_done(struct io_job *job, int result) {
        struct ages *a = CONTAINER_OF(job, struct ages, job);
        struct ages_waiter *w;
        struct reader r = {};
        const bool continues = first_reader(a, &r) && take_read(&r, a->read, result);

        a->read = log_read_free(a->read);
        dequeue(a);
        if (continues)
                enqueue(a, r.sample);
        start_job(a);
        while ((w = list_first(&a->waiters, struct ages_waiter, link)) && w->n_reads <= a->n_read) {
                list_remove(&w->link);
                w->on_done(w, 0);
        }
        broker_settle(a->broker);
}

bool ages_are_pending(const struct ages *a) {
        return a->read;
}

void ages_wait(struct ages *a, struct ages_waiter *w) {
        w->n_reads = a->n_queued;
        list_append(&a->waiters, &w->link);
}

/* ---- Look-ups ---- */

/* I1. Returns false if a job has to continue. */
static bool read_on_loop(struct ages *a, const struct reader *r) {
        const uint64_t second = io_now(a->broker->io) / USEC_PER_SEC;
        _cleanup_(log_read_freep) struct log_read *read = NULL;
        int result;

        if (second != a->second)
                a->loop_bytes = 0;
        a->second = second;
        if (a->loop_bytes >= LOOP_BYTES_MAX || prepare_read(r, &read) < 0)
                return false;
        result = log_read_run(read, /* may_block= */ false);
        a->loop_bytes += MAX(READ_BYTES, (size_t) log_read_bytes_read(read));
        return result != -EAGAIN && !take_read(r, read, result);
}

/* Returns NULL if there is no room for another sample. */
static struct sample *
sample_get(struct ages *a, const char *group, uint64_t partition_id, uint64_t group_id) {
        const uint64_t key[] = { group_key_hash((const uint8_t *) group, strlen(group)),
                                 partition_id,
                                 group_id };
        const uint64_t id = group_key_hash((const uint8_t *) key, sizeof(key));
        const usec_t now = io_now(a->broker->io);
        struct sample *s;

        while ((s = list_first(&a->by_use, struct sample, by_use)) &&
               now - s->used_usec > UNUSED_USEC_MAX && list_is_empty(&s->in_queue)) {
                list_remove(&s->by_use);
                id_table_remove(&a->samples, &s->by_reader);
        }
        s = id_table_find(&a->samples, id);
        if (s)
                list_remove(&s->by_use);
        else if (a->samples.n_items < SAMPLES_MAX &&
                 (s = id_table_add(&a->samples, id, sizeof(*s)))) {
                s->partition_id = partition_id;
                s->group_id = group_id;
                list_init(&s->in_queue);
        } else
                return NULL;
        s->used_usec = now;
        list_append(&a->by_use, &s->by_use);
        return s;
}

static uint64_t age_ms(struct ages *a, const char *group, struct reader r, uint64_t offset) {
        const uint64_t first = next_due(&r, offset);
        struct sample *s;
        bool has_moved;

        if (first == UINT64_MAX)
                return 0;
        s = r.sample = sample_get(a, group, r.partition->id, r.group ? r.group->id : 0);
        if (!s)
                return (uint64_t) MAX(shard_now_ms(a->shard) - estimate_ms(r.partition, first),
                                      INT64_C(0));
        s->is_unjoined = r.group && r.group->id == 0;
        if (!list_is_empty(&s->in_queue))
                return s->age_ms; /* I2 */

        /* The oldest message is kept while it is due, because a delayed one can fall due at a lower offset. */
        has_moved = s->first != first;
        s->first = first;
        if (s->oldest.due_ms > 0 && !is_due(&r, &s->oldest)) {
                s->oldest.due_ms = 0;
                has_moved = true;
        }
        if (has_moved)
                s->next = first;
        if ((!has_moved && s->oldest.due_ms > 0) || !advance(&r))
                update_age(&r);
        else if (!read_on_loop(a, &r)) {
                enqueue(a, s);
                start_job(a);
        }
        return s->age_ms;
}

uint64_t ages_of_group_ms(struct ages *a, struct group *g) {
        const int64_t retry_ms = group_first_retry_ms(g, shard_expiry_ms(a->shard));
        const int64_t timer_ms = shard_timer_ms(a->shard);
        const uint64_t ms =
                age_ms(a,
                       g->name,
                       (struct reader){ a->shard, .partition = g->partition, .group = g },
                       g->first_offset);

        return MAX(ms, (uint64_t) (timer_ms - MIN(timer_ms, retry_ms)));
}

uint64_t
ages_of_offset_ms(struct ages *a, const char *group, const struct partition *p, uint64_t offset) {
        return age_ms(a, group, (struct reader){ a->shard, .partition = p }, offset);
}

void each_uncommitted(
        const struct broker *b,
        const struct shard *s,
        const char *only,
        void (*visit)(const char *group, uint64_t partition_id, bool is_kafka, void *userdata),
        void *userdata) {
        uint64_t offset;

        for (struct map_node *n = map_find_ge(&broker_metadata_state(b)->ordered.by_name, only); n;
             n = map_next(n)) {
                const struct ordered_group *g = CONTAINER_OF(n, struct ordered_group, by_name);

                if (only[0] && !streq(g->name, only))
                        return;
                MAP_FOREACH(&g->partitions, i) {
                        const struct ordered_partition *owned =
                                CONTAINER_OF(i, struct ordered_partition, by_id);
                        const struct topic_partition *tp =
                                state_topic_partition(broker_metadata_state(b), owned->id);

                        /* The partition is looked up in the metadata, because its shard has no
                         * state for it until its first message. */
                        if (tp && broker_shard_of(b, tp) == s->number &&
                            !state_position(s->state, g->name, owned->id, &offset) &&
                            !groups_find(&s->state->groups, owned->id, g->name))
                                visit(g->name, owned->id, owned->owner->details.data, userdata);
                }
        }
}

struct ages *ages_new(struct broker *b, struct shard *s) {
        struct ages *a = new0(struct ages, 1);

        if (!a)
                return NULL;

        a->broker = b;
        a->shard = s;
        a->job.run = job_run;
        a->job.done = job_done;
        list_init(&a->by_use);
        list_init(&a->queue);
        list_init(&a->waiters);
        return a;
}

struct ages *ages_free(struct ages *a) {
        struct ages_waiter *w;

        if (!a)
                return NULL;

        io_cancel(a->broker->io, &a->job);
        log_read_free(a->read);
        while ((w = list_pop(&a->waiters, struct ages_waiter, link)))
                w->on_done(w, -ECANCELED);
        id_table_done(&a->samples);
        return mem_free(a);
}

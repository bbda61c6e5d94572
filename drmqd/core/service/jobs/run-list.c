/* SPDX-License-Identifier: Apache-2.0 */
/* FRAME_RUNS: the records and statistics of a shard's history (state/groups/jobs/history.h), and the search for an id. */

#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/conn/principal.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/job-find.h"
#include "drmqd/core/service/service.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/groups/jobs/job-ids-internal.h"

/* The newest ones are reported. They cover the highest history.max_age. */
#define STEPS_MAX 1500u
/* Limits the search among tasks that have no runs, which tries each name in each partition. */
#define LOOKUPS_MAX 100000u
/* Limits the work of numbering the retries, in records and chunks. */
constexpr int64_t RETRY_STEPS_MAX = INT64_C(1) << 20;

struct hit {
        struct run_record record;
        struct run_key key;
        const struct topic_partition *partition;
        uint64_t rank; /* the lowest ones are returned */
};

struct query {
        const Drmq__Proto__RunsRequest *q;
        const struct state *metadata, *state;
        struct grants grants;
        struct run_text id, task_id; /* see prefix_id() */
        char task_id_bytes[2 * RUN_TEXT_MAX + 1];
        uint64_t now_ms, since_ms, until_ms;
        Drmq__Proto__RunsResponse response;

        struct hit hits[2 * RUNS_PAGE_MAX];
        size_t n_hits;
        uint64_t worst_rank; /* that can still be among those that are returned */
        Drmq__Proto__Run rows[RUNS_PAGE_MAX], *pointers[RUNS_PAGE_MAX];
        uint32_t partitions[PARTITIONS_PER_TOPIC_MAX];
        struct run_sums steps[STEPS_MAX]; /* the newest first */
};

static struct run_text text_of_bytes(ProtobufCBinaryData b) {
        return (struct run_text){ b.data, b.len };
}

static ProtobufCBinaryData bytes_of_text(struct run_text t) {
        return (ProtobufCBinaryData){ t.n, (uint8_t *) t.p };
}

/* Returns the partition if the request asks for these runs and the client may read them. @key->group may be empty. */
static const struct topic_partition *select_key(const struct query *x, const struct run_key *key) {
        const struct topic_partition *tp = state_topic_partition(x->metadata, key->partition_id);
        const Drmq__Proto__RunsRequest *q = x->q;

        if (!tp || (q->topic[0] && !streq(q->topic, tp->topic->name)) ||
            (q->group[0] && !streq(q->group, key->group)) ||
            (q->task.len > 0 && run_text_compare(text_of_bytes(q->task), key->task) != 0) ||
            !(grants_rights(&x->grants, RESOURCE_TOPIC, tp->topic->name) & RIGHT_READ))
                return NULL;
        return !key->group[0] || grants_group_rights(&x->grants, key->group, tp->topic->name) &
                                         RIGHT_READ
                       ? tp
                       : NULL;
}

/* Returns the stamp after which the client wants the runs of a partition. */
static uint64_t stamp_after(const struct query *x, const struct topic_partition *tp) {
        return tp->number < x->q->n_after ? x->q->after[tp->number] : 0;
}

static void note_loss(struct query *x, uint64_t stamp, uint64_t after) {
        if (stamp <= after || stamp >> STAMP_BITS < x->since_ms)
                return;
        x->response.is_incomplete = true;
        x->response.complete_since_ms =
                MAX(x->response.complete_since_ms, (stamp >> STAMP_BITS) + 1);
}

/* The removed series of a partition may have had any group and task. */
static void note_removed_series(struct query *x, const struct run_series *note) {
        const struct run_key key = { note->key.partition_id,
                                     x->q->group,
                                     text_of_bytes(x->q->task) };
        const struct topic_partition *tp = select_key(x, &key);

        if (tp)
                note_loss(x, note->streams->lost_stamp, stamp_after(x, tp));
}

/* ---- Records ---- */

/* The job libraries can put the name of the task before an id. This sets x->task_id to that form. */
static void prefix_id(struct query *x, struct run_text task) {
        x->task_id = x->id;
        if (x->id.n == 0 || task.n == 0 || task.n > RUN_TEXT_MAX)
                return;
        memcpy(x->task_id_bytes, task.p, task.n);
        x->task_id_bytes[task.n] = ':';
        memcpy(x->task_id_bytes + task.n + 1, x->id.p, x->id.n);
        x->task_id = (struct run_text){ x->task_id_bytes, task.n + 1 + x->id.n };
}

static bool is_wanted_id(const struct query *x, struct run_text id) {
        return id.n > 0 &&
               (run_text_compare(id, x->id) == 0 || run_text_compare(id, x->task_id) == 0);
}

static int hit_compare(const void *a, const void *b) {
        const struct hit *x = a, *y = b;

        return CMP(x->rank, y->rank) ?: CMP(x->key.partition_id, y->key.partition_id);
}

static void keep_best(struct query *x) {
        qsort(x->hits, x->n_hits, sizeof(*x->hits), hit_compare);
        if (x->n_hits <= x->q->limit)
                return;
        x->n_hits = x->q->limit;
        x->worst_rank = x->hits[x->n_hits - 1].rank;
        x->response.has_more = true;
}

static void add_hit(struct query *x, struct hit *hit) {
        hit->rank = x->q->n_after > 0 ? hit->record.stamp : ~hit->record.stamp;
        if (hit->rank > x->worst_rank)
                return;
        x->hits[x->n_hits++] = *hit;
        if (x->n_hits == 2 * (size_t) x->q->limit)
                keep_best(x);
}

/* @job: the first offset of the job that is wanted from this partition, or UINT64_MAX. @before: a stamp. */
static void search_chunk(struct query *x,
                         const struct run_chunk *c,
                         struct hit *hit,
                         uint64_t job,
                         uint64_t before) {
        const Drmq__Proto__RunsRequest *q = x->q;
        const uint64_t after = stamp_after(x, hit->partition), ends = q->outcomes ?: UINT32_MAX;
        const bool wants_all = !q->has_job && x->id.n == 0;
        struct run_record *r = &hit->record;
        struct byte_reader b;

        if (c->last_stamp <= after || c->first_stamp >= before || c->max_ms < x->since_ms ||
            c->min_ms > x->until_ms || !(c->ends & ends) ||
            c->sums.max_usec < q->min_duration_usec ||
            !(wants_all || run_chunk_has_offset(c, job) || run_chunk_has_id(c, x->id) ||
              run_chunk_has_id(c, x->task_id)))
                return;
        byte_reader_init(&b, c->data, c->size);
        while (run_chunk_next(c, &b, r))
                if (r->stamp > after && r->stamp < before && r->ended_ms >= x->since_ms &&
                    r->ended_ms <= x->until_ms && ends >> r->end & 1 &&
                    r->duration_usec >= q->min_duration_usec &&
                    (wants_all || r->first_offset == job || r->offset == job ||
                     is_wanted_id(x, r->id)))
                        add_hit(x, hit);
}

static void search_stream(struct query *x, const struct run_stream *t, struct hit hit) {
        const Drmq__Proto__RunsRequest *q = x->q;
        const uint64_t job =
                q->has_job && q->partition == hit.partition->number
                        ? job_first_offset(
                                  &x->state->groups, hit.key.partition_id, q->offset, hit.key.group)
                        : UINT64_MAX;
        /* Two shards can have the same stamp. */
        const uint64_t before = q->before > 0
                                        ? q->before + (hit.partition->number < q->before_partition)
                                        : UINT64_MAX;
        const bool is_forward = q->n_after > 0;

        /* If a job with exactly this id exists, do not also match the id with the task's name as a
         * prefix. */
        prefix_id(x, q->has_job ? (struct run_text){} : hit.key.task);
        note_loss(x, t->lost_stamp, stamp_after(x, hit.partition));
        for (const struct list *i = &t->chunks;
             (i = is_forward ? i->next : i->prev) != &t->chunks;) {
                const struct run_chunk *c = list_entry(i, struct run_chunk, link);

                if ((is_forward ? c->first_stamp : ~c->last_stamp) > x->worst_rank)
                        break;
                search_chunk(x, c, &hit, job, before);
        }
}

/* Adds the job that has the id, whether or not it has run. Such jobs come before all runs. */
static void search_job(struct query *x, uint64_t partition_id, const struct job_key *key) {
        const struct job_ids *ids = &x->state->groups.ids;
        const struct job_record *r =
                job_record_find(ids, partition_id, key, /* any_sender= */ true);
        struct hit hit = { .record.stamp = UINT64_MAX };

        if (!r)
                return;
        hit.record.offset = r->offset;
        r = job_record_first(ids, partition_id, r);
        hit.record.first_offset = r->offset;
        hit.record.id = job_id_text(ids, partition_id, r->offset);
        if (hit.record.id.n == 0)
                hit.record.id = x->task_id;
        hit.key = (struct run_key){ partition_id, "", run_text_of(r->task) };
        hit.partition = select_key(x, &hit.key);
        if (hit.partition)
                add_hit(x, &hit);
}

static struct job_key key_with_task(struct query *x, struct run_text task) {
        prefix_id(x, task);
        return job_key_of("", x->task_id.p, x->task_id.n);
}

static void search_partitions(struct query *x, const char *task) {
        const struct job_key key = key_with_task(x, run_text_of(task));

        MAP_FOREACH(&x->state->groups.ids.tables, n)
                search_job(x, CONTAINER_OF(n, struct job_table, by_id)->partition_id, &key);
}

static void search_jobs(struct query *x) {
        const struct job_ids *ids = &x->state->groups.ids;
        size_t n_lookups = 0;

        search_partitions(x, /* task= */ NULL);
        MAP_FOREACH(&x->state->groups.history.series, n) {
                const struct run_key *k = &CONTAINER_OF(n, struct run_series, by_key)->key;
                const struct job_key key = key_with_task(x, k->task);

                search_job(x, k->partition_id, &key);
        }
        MAP_FOREACH(&ids->names, n) {
                n_lookups += ids->tables.n_nodes + 1;
                if (n_lookups > LOOKUPS_MAX)
                        break;
                search_partitions(x, job_name_text(n));
        }
}

/* Returns how often one stream shows the job being dead-lettered before @run. */
static uint32_t
count_deaths(const struct run_stream *t, const struct run_record *run, int64_t *budget) {
        uint32_t n = 0;

        for (const struct list *i = t->chunks.next; i != &t->chunks && --*budget > 0; i = i->next) {
                const struct run_chunk *c = list_entry(i, struct run_chunk, link);
                struct run_record r = {};
                struct byte_reader b;

                if (!(c->ends >> RUN_DEAD & 1) || !run_chunk_has_offset(c, run->first_offset))
                        continue;
                byte_reader_init(&b, c->data, c->size);
                for (; run_chunk_next(c, &b, &r); --*budget)
                        n += r.end == RUN_DEAD && r.first_offset == run->first_offset &&
                             r.offset < run->offset;
        }
        return n;
}

/* Returns how often the job's dead letter had been retried before this run. The job's record has
 * that number only for the last retry. For an earlier one, this counts how often the job was
 * dead-lettered before it. */
static uint32_t count_retries(const struct query *x, const struct hit *hit, int64_t *budget) {
        const struct run_key first = { .partition_id = hit->key.partition_id, .group = "" };
        const struct groups *gs = &x->state->groups;
        const struct job_run *run;
        uint32_t n = 0;

        if (hit->record.offset == hit->record.first_offset || !hit->key.group[0])
                return 0;
        run = job_run_find(&gs->ids, first.partition_id, hit->record.offset, hit->key.group);
        if (run && run->last == hit->record.offset)
                return run->n_retries;
        for (const struct map_node *i = map_find_ge(&gs->history.series, &first);
             i && --*budget > 0;
             i = map_next(i)) {
                const struct run_series *s = CONTAINER_OF(i, struct run_series, by_key);

                if (s->key.partition_id != first.partition_id)
                        break;
                if (streq(s->key.group, hit->key.group))
                        n += count_deaths(s->streams + RUNS_FAILED, &hit->record, budget);
        }
        return MAX(n, 1u);
}

static void fill_rows(struct query *x) {
        int64_t budget = RETRY_STEPS_MAX;

        keep_best(x);
        for (size_t i = 0; i < x->n_hits; i++) {
                const struct hit *hit = x->hits + i;
                const struct run_record *r = &hit->record;
                Drmq__Proto__Run *row = x->pointers[i] = x->rows + i;

                drmq__proto__run__init(row);
                row->topic = hit->partition->topic->name;
                row->partition = hit->partition->number;
                row->group = (char *) hit->key.group;
                row->task = bytes_of_text(hit->key.task);
                row->stamp = r->stamp;
                row->offset = r->offset;
                row->first_offset = r->first_offset;
                row->attempt = r->attempt;
                row->n_retries = count_retries(x, hit, &budget);
                row->outcome = r->end;
                row->due_ms = r->due_ms;
                row->started_ms = r->started_ms;
                row->ended_ms = r->ended_ms;
                row->duration_usec = r->duration_usec;
                row->status = r->status;
                row->id = bytes_of_text(r->id);
                row->worker = bytes_of_text(r->worker);
                row->origin = bytes_of_text(r->origin);
                row->text = bytes_of_text(r->error);
        }
        x->response.run = x->pointers;
        x->response.n_run = x->n_hits;
        x->response.stamp = x->q->n_after > 0 && x->response.has_more
                                    ? x->worst_rank
                                    : x->state->groups.history.stamp;
}

/* ---- Statistics ---- */

/* A record can be a little ahead of this node's clock. */
static uint64_t newest_step(const struct query *x) {
        return x->now_ms / x->q->step_ms + 1;
}

static void write_task(struct query *x,
                       const struct run_series *series,
                       const char *topic,
                       struct byte_writer *w) {
        const uint64_t step_ms = x->q->step_ms;
        const struct run_stream *t =
                series->streams +
                (step_ms == RUN_SHORT_STEP_MS ? RUNS_SHORT_STEPS : RUNS_LONG_STEPS);
        uint64_t counts[RUN_BUCKETS] = {};
        struct run_sums sums = {};
        struct run_step step;

        note_loss(x, t->lost_stamp, 0);
        LIST_FOREACH(&t->chunks, c, struct run_chunk, link)
                for (size_t at = 0; run_chunk_next_step(c, &at, &step);) {
                        const uint64_t age = newest_step(x) - step.start_ms / step_ms,
                                       length_ms = step_ms << step.shift;

                        if (step.last_ms < x->since_ms ||
                            step.start_ms + length_ms <= x->since_ms ||
                            step.start_ms > x->until_ms || age >= STEPS_MAX)
                                continue;
                        run_sums_add(&sums, &step.sums);
                        run_sums_add(x->steps + age, &step.sums);
                        run_step_add_counts(&step, counts);
                        if (step.shift > 0)
                                x->response.step_ms = MAX(x->response.step_ms, length_ms);
                }
        if (sums.n_runs == 0)
                return;
        byte_writer_string(w, topic);
        byte_writer_string(w, series->key.group);
        byte_writer_blob(w, series->key.task.p, series->key.task.n);
        run_sums_write(w, &sums);
        for (unsigned i = 0; i < RUN_BUCKETS; i++)
                if (counts[i] > 0) {
                        byte_writer_uleb(w, counts[i]);
                        byte_writer_u8(w, (uint8_t) i);
                }
        byte_writer_uleb(w, 0);
}

static void write_steps(const struct query *x, struct byte_writer *w) {
        for (size_t i = 0; i < STEPS_MAX; i++)
                if (x->steps[i].n_runs > 0) {
                        byte_writer_uleb(w, (newest_step(x) - i) * x->q->step_ms);
                        run_sums_write(w, x->steps + i);
                }
}

/* ---- The request ---- */

static void respond(struct request *r, struct query *x) {
        _cleanup_(byte_writer_done) struct byte_writer tasks = {}, steps = {};
        const uint32_t ends = x->q->outcomes ?: UINT32_MAX;

        MAP_FOREACH(&x->state->groups.history.series, n) {
                const struct run_series *series = CONTAINER_OF(n, struct run_series, by_key);
                const struct hit hit = { .key = series->key,
                                         .partition = select_key(x, &series->key) };

                if (run_series_is_note(series))
                        note_removed_series(x, series);
                if (hit.partition && x->q->step_ms > 0)
                        write_task(x, series, hit.partition->topic->name, &tasks);
                if (!hit.partition || x->q->step_ms > 0)
                        continue;
                if (ends & ~RUN_FAILURES)
                        search_stream(x, series->streams + RUNS_PASSED, hit);
                if (ends & RUN_FAILURES)
                        search_stream(x, series->streams + RUNS_FAILED, hit);
        }
        if (x->q->with_jobs && x->id.n > 0)
                search_jobs(x);
        if (x->q->step_ms > 0)
                write_steps(x, &steps);
        fill_rows(x);
        x->response.tasks = (ProtobufCBinaryData){ tasks.size, tasks.data };
        x->response.steps = (ProtobufCBinaryData){ steps.size, steps.data };
        if (tasks.failed || steps.failed)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else
                request_answer(r, &x->response, NULL, 0, NULL, 0);
}

/* Returns NULL if the request has failed or is deferred. */
static struct shard *admit(struct request *r, const Drmq__Proto__RunsRequest *q) {
        const struct state *metadata = broker_metadata_state(r->broker);
        struct shard *s = broker_find_shard(r->broker, q->shard);
        const enum drmq_error error = s ? broker_refusal(r->broker, s) : DRMQ_ERROR_NOT_LEADER;

        if (q->topic[0] && !state_topic(metadata, q->topic) &&
            request_await_metadata(r, handle_runs))
                return NULL;
        if (!r->conn)
                request_drop(r);
        else if (q->limit == 0 || q->limit > RUNS_PAGE_MAX || q->id.len > RUN_TEXT_MAX ||
                 q->shard > SHARD_NUMBER_MAX ||
                 (q->step_ms != 0 && q->step_ms != RUN_SHORT_STEP_MS &&
                  q->step_ms != RUN_LONG_STEP_MS))
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request for the history is malformed");
        else if (error != DRMQ_ERROR_NONE)
                request_fail_of(r, q->shard, error, "%s", drmq_error_text(error));
        else if (!request_await(r, AWAITED_SHARDS, &q->shard, 1, handle_runs))
                return s;
        return NULL;
}

/* A response for all topics names a partition only if it has left the shard before the metadata says so. The client would
 * miss its runs, and therefore asks again. */
static void note_move(struct query *x, const struct broker *b, uint64_t shard) {
        MAP_FOREACH(&x->metadata->topic_partitions, n) {
                const struct topic_partition *tp = CONTAINER_OF(n, struct topic_partition, by_id);

                if (tp->shard == shard && broker_shard_of(b, tp) != shard) {
                        x->partitions[x->response.n_partition++] = tp->number;
                        return;
                }
        }
}

void handle_runs(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__RunsRequest *q = NULL;
        _cleanup_(mem_freep) struct query *x = NULL;
        const struct topic *t;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__runs_request__descriptor, (void **) &q))
                return;
        s = admit(r, q);
        if (!s)
                return;
        x = new0(struct query, 1);
        if (!x) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        x->q = q;
        x->metadata = broker_metadata_state(r->broker);
        x->state = s->state;
        x->grants = conn_grants(r->conn);
        x->id = text_of_bytes(q->id);
        x->now_ms = (uint64_t) shard_now_ms(s);
        x->since_ms = MAX(q->since_ms, x->now_ms - MIN(x->now_ms, r->broker->history_age_ms));
        x->until_ms = q->until_ms ?: UINT64_MAX;
        x->worst_rank = UINT64_MAX;
        drmq__proto__runs_response__init(&x->response);
        x->response.is_off = r->broker->history_bytes == 0;
        x->response.partition = x->partitions;

        if (!q->topic[0])
                note_move(x, r->broker, s->number);
        t = state_topic(x->metadata, q->topic);
        if (!t)
                note_loss(x, s->state->groups.history.lost_stamp, 0);
        for (uint32_t i = 0; t && i < t->n_partitions; i++)
                if (broker_shard_of(r->broker, t->partitions[i]) == s->number) {
                        x->partitions[x->response.n_partition++] = i;
                        note_loss(x,
                                  s->state->groups.history.lost_stamp,
                                  stamp_after(x, t->partitions[i]));
                }
        respond(r, x);
}

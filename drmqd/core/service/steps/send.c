/* SPDX-License-Identifier: Apache-2.0 */
/* The requests that a step makes of other shards. Jobs are placed as client/once.h places them, so that the key of a
 * gateway's earlier attempt is found. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/text/job-step.h"
#include "batch/builder.h"
#include "batch/partitioner.h"
#include "drmqd/core/conn/quota.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/service/groups/guessed.h"
#include "drmqd/core/service/jobs/job-find.h"
#include "drmqd/core/service/jobs/job-terms.h"
#include "drmqd/core/service/jobs/results.h"
#include "drmqd/core/service/steps/internal.h"
#include "proto/id-list.h"
#include "state/groups/jobs/replacements.h"

#define BATCH_BYTES ((size_t) 256 << 10)
/* While a shard has left a call unanswered for this long, further ones fail at once. */
#define SILENT_USEC (2 * USEC_PER_SEC)

/* ---- Calls ---- */

void step_call_free(struct step_call *c) {
        node_call_cancel(&c->call);
        list_remove(&c->link);
        c->attempt->n_pending--;
        if (c->unit)
                c->unit->n_pending--;
        c->attempt->runner->n_calls--;
        byte_writer_done(&c->table);
        byte_writer_done(&c->body);
        mem_free(c->text);
        mem_free(c);
}

static void on_answer(struct step_call *c, enum drmq_error error, const char *text) {
        c->error = error;
        c->text = text && text[0] ? mem_strdup(text) : NULL;
        list_remove(&c->link);
        list_append(&c->attempt->answered, &c->link);
        attempt_wake(c->attempt);
}

static void on_response(struct node_call *call, struct node_response *response) {
        struct step_call *c = CONTAINER_OF(call, struct step_call, call);
        const Drmq__Proto__ProduceOnceResponse *m = response->message;

        if (response->error != DRMQ_ERROR_NONE) {
                on_answer(c,
                          response->needs_other_node ? DRMQ_ERROR_NOT_LEADER : response->error,
                          response->text);
                return;
        }
        if (call->type == FRAME_RESULT_GET)
                c->state = ((const Drmq__Proto__ResultGetResponse *) response->message)->state;
        else if (call->type == FRAME_STEP_FORWARD) {
                c->is_duplicate = m->is_duplicate;
                c->fingerprint = m->fingerprint;
                c->has_offset = m->n_offset > 0;
                c->is_free = m->n_free_id > 0;
                c->offset = c->has_offset ? m->offset[0] : 0;
        }
        if (response->table.size > 0)
                byte_writer_bytes(&c->table, response->table.data, response->table.size);
        for (size_t i = 0; i < response->n_body; i++)
                byte_writer_bytes(&c->body, response->body[i].data, response->body[i].size);
        on_answer(c,
                  c->table.failed || c->body.failed ? DRMQ_ERROR_NO_MEMORY : DRMQ_ERROR_NONE,
                  NULL);
}

static bool is_silent(struct step_runner *y, uint64_t shard) {
        LIST_FOREACH(&y->calls, c, struct step_call, link) {
                if (usec_sub(io_now(y->broker->io), c->begun_usec) < SILENT_USEC)
                        break;
                if (c->shard == shard)
                        return true;
        }
        return false;
}

/* Starts a copy of @like. */
static void call(const struct step_call *like,
                 uint64_t shard,
                 uint16_t type,
                 const void *message,
                 const struct byte_writer *table) {
        struct step_call *c = table->failed ? NULL : mem_dup(like, sizeof(*like));
        struct step_runner *y = like->attempt->runner;
        struct broker *b = y->broker;
        const struct node_request q = {
                .shard = shard,
                .type = type,
                .message = message,
                .table = table->data,
                .table_bytes = table->size,
        };

        if (!c) {
                attempt_fail(like->attempt, TROUBLE_PASSING, "the leader is out of memory");
                return;
        }
        c->shard = shard;
        c->begun_usec = io_now(b->io);
        c->call.on_done = on_response;
        list_append(&y->calls, &c->link);
        y->n_calls++;
        c->attempt->n_pending++;
        c->unit = c->attempt->unit;
        if (c->unit)
                c->unit->n_pending++;
        if (is_silent(y, shard))
                on_answer(c, DRMQ_ERROR_NOT_LEADER, "The leader of the shard does not respond");
        else
                node_call_start(b, &c->call, &q);
}

void step_call_end(struct step_call *c) {
        struct attempt *x = c->attempt;
        const enum drmq_error e = c->error;
        struct owner o;
        bool is_vouched;

        x->unit = c->unit;
        if (e == DRMQ_ERROR_TOPIC_FULL) /* the error message names no partition */
                x->cause += (uint64_t) c->partition << 40;
        if (e == DRMQ_ERROR_TOPIC_FULL && !x->full_queue)
                x->full_queue = mem_strdup(step_origin(c->topic) ?: c->topic);
        if (e == DRMQ_ERROR_NONE && !c->is_duplicate && c->n_bytes > 0 &&
            step_terms_owner(x->terms, &o, &is_vouched))
                quota_charge_write(x->runner->broker, owner_user(x->runner->broker, o), c->n_bytes);
        if (e != DRMQ_ERROR_NONE && e != DRMQ_ERROR_OFFSET_OUT_OF_RANGE)
                attempt_fail(x,
                             (drmq_error_is_retriable(e) && e != DRMQ_ERROR_DISK_FULL) ||
                                             e == DRMQ_ERROR_ACROSS_SHARDS
                                     ? TROUBLE_PASSING
                                     : TROUBLE_LASTING,
                             "topic %s: %s",
                             c->topic,
                             c->text ?: drmq_error_text(e));
        else if (c->on_done)
                c->on_done(c);
        x->unit = NULL;
        step_call_free(c);
}

static struct step_call
call_for(struct attempt *x, const struct topic *t, void (*on_done)(struct step_call *c)) {
        struct step_call c = { .attempt = x, .on_done = on_done };

        memcpy(c.topic, t->name, strlen(t->name) + 1);
        return c;
}

void send_lookup(struct attempt *x,
                 const struct topic *t,
                 struct job_query job,
                 const char *group,
                 void (*on_done)(struct step_call *c)) {
        Drmq__Proto__ResultGetRequest q = DRMQ__PROTO__RESULT_GET_REQUEST__INIT;
        const bool exists = job.partition < t->n_partitions;
        const struct topic_partition *tp = t->partitions[exists ? job.partition : 0];
        struct step_call c = call_for(x, t, on_done);

        q.partition_id = tp->id;
        q.offset = exists ? job.offset : OFFSET_MAX;
        q.group = (char *) group;
        q.knows_too_large = true;
        c.partition = job.partition;
        call(&c,
             broker_shard_of(x->runner->broker, tp),
             FRAME_RESULT_GET,
             &q,
             &(struct byte_writer){});
}

/* Returns the name by which produce-keys.c knows the author. */
static const char *author_name(const struct attempt *x) {
        struct owner o;
        bool is_vouched;

        return step_terms_owner(x->terms, &o, &is_vouched) &&
                               (o.kind == SCHEDULE_OWNER_USER || o.kind == SCHEDULE_OWNER_OUTSIDE ||
                                strchr(o.name, '='))
                       ? o.name
                       : "";
}

void send_creation(struct attempt *x, const char *name, bool has_tasks) {
        Drmq__Proto__TopicCreateRequest q = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics = &topic;
        Drmq__Proto__TopicSetting acked = DRMQ__PROTO__TOPIC_SETTING__INIT, guess = acked;
        Drmq__Proto__TopicSetting *settings[] = { &acked, &guess };
        struct step_call c = { .attempt = x };

        (void) snprintf(c.topic, sizeof(c.topic), "%s", name);
        acked.tag = POLICY_CLEANUP;
        acked.value = CLEANUP_ACKED;
        guess.config = (char *) GUESSED_GROUP_FIRST;
        topic.name = c.topic;
        topic.partitions = 1;
        topic.if_missing = true;
        topic.setting = settings;
        topic.n_setting =
                has_tasks && attempt_metadata(x)->cluster.feature_level >= GUESSED_GROUP_LEVEL ? 2
                                                                                               : 1;
        q.topic = &topics;
        q.n_topic = 1;
        q.charged_user_id = reserve_user_named(x->runner->broker, author_name(x));
        if (attempt_may_write(x))
                call(&c, SHARD_METADATA, FRAME_TOPIC_CREATE, &q, &(struct byte_writer){});
}

/* ---- Messages ---- */

/* The messages for one shard. */
struct parcel {
        struct byte_writer rows, batches;
        struct builder builder;
        struct produce_slice row; /* of the open batch */
        const char *group;        /* of a batch */
        const char *after;
        const struct job_query *parent; /* I10; may be NULL */
        int error;
};

static void parcel_add_batch(struct parcel *p, struct slice *batch) {
        p->row.batch_bytes = le32_of((uint32_t) batch->size);
        byte_writer_bytes(&p->rows, &p->row, sizeof(p->row));
        byte_writer_bytes(&p->batches, batch->data, batch->size);
        slice_done(batch);
}

static void parcel_seal(struct parcel *p) {
        struct slice batch;

        if (p->error < 0 || builder_n_records(&p->builder) == 0)
                return;
        p->error = builder_seal(&p->builder, &SEAL_INIT, &batch);
        if (p->error >= 0)
                parcel_add_batch(p, &batch);
}

static size_t add_headers(struct record_header *to, json_t *object, const json_t *overrides) {
        const char *name;
        json_t *value;
        size_t n = 0;

        json_object_foreach(object, name, value) {
                if (!json_object_get(overrides, name))
                        to[n++] =
                                (struct record_header){ (const uint8_t *) name,
                                                        strlen(name),
                                                        (const uint8_t *) json_string_value(value),
                                                        json_string_length(value) };
        }
        return n;
}

/* As libdrmq computes it, so that a later send of the same job is not reported as a different one. */
static uint64_t
fingerprint(const char *key, const char *value, const struct record_header *headers, size_t n) {
        uint64_t h = fingerprint_number(FINGERPRINT_START, UINT32_MAX); /* any partition */

        h = fingerprint_field(h, key, key ? strlen(key) : 0);
        h = fingerprint_number(fingerprint_field(h, value, strlen(value)), n);
        for (size_t i = 0; i < n; i++) {
                h = fingerprint_field(h, headers[i].key, headers[i].key_size);
                h = fingerprint_field(h, headers[i].value, headers[i].value_size);
        }
        return h;
}

/* Delays count from the time of the step. Returns the job's fingerprint, if it has an id. */
static uint64_t parcel_add(struct parcel *p,
                           const struct attempt *x,
                           uint64_t partition_id,
                           const json_t *job,
                           json_t *extra) {
        json_t *own = json_object_get(job, "headers");
        _cleanup_(mem_freep) struct record_header *headers =
                new (struct record_header, json_object_size(own) + json_object_size(extra) + 1);
        struct produce_slice row = {
                .partition_id = le64_of(partition_id),
                .batch_bytes = p->row.batch_bytes,
                .priority = (uint8_t) number_of(job, "priority"),
        };
        const char *key = text_of(job, "key"), *value = text_of(job, "value");
        const size_t n_key = key ? strlen(key) : 0, n_value = strlen(value);
        int64_t due_ms, expires_ms;
        size_t n;

        step_job_times(job, x->time_ms, &due_ms, &expires_ms);
        row.not_before_ms = le64_of((uint64_t) due_ms);
        row.expires_at_ms = le64_of((uint64_t) expires_ms);
        if (!headers) {
                p->error = -ENOMEM;
                return 0;
        }
        n = add_headers(headers, own, extra);
        n += add_headers(headers + n, extra, NULL);
        if (memcmp(&row, &p->row, sizeof(row)) != 0)
                parcel_seal(p);
        p->row = row;
        while (p->error >= 0 &&
               (p->error = builder_append(&p->builder,
                                          key,
                                          n_key,
                                          value,
                                          n_value,
                                          headers,
                                          n,
                                          shard_now_ms(x->runner->shard))) == -ENOBUFS) {
                p->error = 0;
                parcel_seal(p);
        }
        return text_of(job, "dedup_id") ? fingerprint(key, value, headers, n) : 0;
}

static void parcel_init(struct parcel *p, const struct attempt *x) {
        *p = (struct parcel){};
        builder_init(&p->builder,
                     (size_t) MIN((uint64_t) BATCH_BYTES, x->runner->broker->batch_bytes_max),
                     BATCH_BYTES_MAX);
}

/* Takes @p. The parcel goes to the shard of @tp. */
static void parcel_send(struct parcel *p,
                        struct step_call *c,
                        const struct topic_partition *tp,
                        Drmq__Proto__ProduceKey *key) {
        Drmq__Proto__ProduceRequest q = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        Drmq__Proto__StepOrigin origin = DRMQ__PROTO__STEP_ORIGIN__INIT;
        uint32_t waiters[STEP_WAITERS_MAX];
        struct attempt *x = c->attempt;

        parcel_seal(p);
        origin.after = (char *) (p->after ?: "");
        origin.parent_partition = p->parent ? p->parent->partition : 0;
        origin.parent_end = p->parent ? p->parent->offset + 1 : 0;
        origin.waiting = waiters;
        origin.n_waiting = backlog_list_waiters(x, waiters);
        origin.partition_id = x->step->key.partition_id;
        origin.offset = x->step->key.offset;
        origin.n_rows = (uint32_t) (p->rows.size / sizeof(p->row));
        origin.group = (char *) (p->group ?: "");
        origin.n_jobs = p->group ? c->n_jobs : 0;
        origin.time_ms = x->runner->shard->state->time_ms;
        steps_finished_range(x, &origin.finished_first, &origin.finished_end);
        origin.user = (char *) author_name(x);
        key->topic_id = tp->topic->partitions[0]->id;
        key->n_partitions = tp->topic->n_partitions;
        key->step = &origin;
        q.atomic = true;
        q.once = key;

        c->n_bytes = p->batches.size;
        if (p->batches.size > 0)
                byte_writer_bytes(&p->rows, p->batches.data, p->batches.size);
        p->rows.failed |= p->batches.failed || p->error < 0;
        if (attempt_may_write(x))
                call(c, broker_shard_of(x->runner->broker, tp), FRAME_STEP_FORWARD, &q, &p->rows);
        key->step = NULL;
        builder_done(&p->builder);
        byte_writer_done(&p->rows);
        byte_writer_done(&p->batches);
}

static Drmq__Proto__ProduceKey key_of(const char *text) {
        Drmq__Proto__ProduceKey key = DRMQ__PROTO__PRODUCE_KEY__INIT;

        key.key = (ProtobufCBinaryData){ strlen(text), (uint8_t *) text };
        return key;
}

static uint32_t place(const json_t *job, const char *fallback, uint32_t n_partitions) {
        const char *key = text_of(job, "key") ?: fallback;

        return partitioner_pick(PARTITIONER_MURMUR2, key, strlen(key), n_partitions);
}

struct placed {
        uint64_t shard;
        uint32_t partition;
        size_t index;
};

static int placed_compare(const void *a, const void *b) {
        const struct placed *x = a, *y = b;

        return CMP(x->shard, y->shard) ?: CMP(x->partition, y->partition) ?: CMP(x->index, y->index);
}

void send_jobs(struct attempt *x, const struct step_jobs *j) {
        _cleanup_(mem_freep) struct placed *all = new (struct placed, j->end - j->first + 1);
        struct topic_partition *const *partitions = j->topic->partitions;
        Drmq__Proto__ProduceKey key = key_of(j->key);
        size_t n = 0;

        if (!all) {
                attempt_fail(x, TROUBLE_PASSING, "the leader is out of memory");
                return;
        }
        for (size_t i = j->first; i < j->end; i++) {
                const json_t *job = json_array_get(j->jobs, i);
                const uint32_t number =
                        j->group ? j->partition : place(job, j->key, j->n_partitions);

                if (!text_of(job, "dedup_id"))
                        all[n++] = (struct placed){
                                broker_shard_of(x->runner->broker, partitions[number]), number, i
                        };
        }
        qsort(all, n, sizeof(*all), placed_compare);
        for (size_t first = 0, i = 0; first < n; first = i) {
                struct step_call c = call_for(x, j->topic, j->on_done);
                struct parcel p;

                parcel_init(&p, x);
                p.group = j->group;
                for (; i < n && all[i].shard == all[first].shard; i++) {
                        const json_t *job = json_array_get(j->jobs, all[i].index);

                        (void) parcel_add(&p, x, partitions[all[i].partition]->id, job, j->headers);
                        if (j->after && text_of(job, "key"))
                                p.after = j->after;
                }
                c.partition = all[first].partition;
                c.n_jobs = i - first;
                parcel_send(&p, &c, partitions[c.partition], &key);
        }
}

static void on_id_done(struct step_call *c);

static struct job_key id_of(const struct attempt *x, const json_t *job) {
        const char *id = text_of(job, "dedup_id");

        return job_key_of(author_name(x), id, strlen(id));
}

/* I10. Whether the job is the next run of the one that has chained it. */
static bool is_next_run(const struct attempt *x,
                        const struct topic *t,
                        const json_t *job,
                        struct job_query *ret_parent) {
        return step_job_replaces(job) && streq(t->name, attempt_queue(x)) &&
               place_parse(step_parent_with_id(x->terms, id_of(x, job).hash), ret_parent) &&
               ret_parent->partition < t->n_partitions;
}

/* Returns when the job's last attempt began in the first group to begin it, or 0 if that is unknown. */
static uint64_t start_of_run(const struct job_ids *ids, uint64_t partition_id, uint64_t offset) {
        const struct job_record *job = job_record_at(ids, partition_id, offset);
        uint64_t ms = 0;

        if (!job)
                return 0;
        job = job_record_first(ids, partition_id, job);
        for (const struct job_run *run = job->runs; run; run = run->next)
                if (run->started_ms > 0 && (ms == 0 || run->started_ms < ms))
                        ms = run->started_ms;
        return ms;
}

/* A job that was sent during the parent's run is in its partition, and therefore on the step's shard. It counts even if it
 * has finished by now, because it has then chained a next run of its own. A higher offset does not prove that it was sent
 * so late, because another sender can use the id while the parent waits. */
static bool has_successor(const struct attempt *x,
                          const struct topic *t,
                          const json_t *job,
                          struct job_query parent) {
        const struct job_ids *ids = &x->runner->shard->state->groups.ids;
        const uint64_t partition_id = t->partitions[parent.partition]->id;
        const struct job_key key = id_of(x, job);
        const struct job_record *newest = job_predecessor(ids, partition_id, &key, UINT64_MAX);

        return newest && job_record_first(ids, partition_id, newest)->offset > parent.offset &&
               newest->sent_ms >= start_of_run(ids, partition_id, parent.offset);
}

/* The id first goes to its home, the shard of partition 0, which knows the partition of any earlier message with it.
 * A job that replaces needs no home, because any shard leads it to its predecessor. */
static void send_id(struct attempt *x,
                    const struct topic *t,
                    const json_t *job,
                    uint32_t partition,
                    bool is_placed,
                    bool takes_id) {
        const struct topic_partition *tp = t->partitions[partition],
                                     *to = is_placed ? tp : t->partitions[0];
        Drmq__Proto__ProduceKey key = key_of(text_of(job, "dedup_id"));
        struct step_call c = call_for(x, t, on_id_done);
        uint64_t max_wait_ms = number_of(job, "max_wait_ms"),
                 token = job_group_hash(text_of(x->json, "id") ?: "");
        struct job_query parent;
        const bool yields = is_next_run(x, t, job, &parent);
        struct parcel p;

        if (yields && has_successor(x, t, job, parent))
                return;
        parcel_init(&p, x);
        p.parent = yields ? &parent : NULL;
        key.is_id = true;
        key.takes_id = c.takes_id = takes_id;
        key.until_finished = step_job_replaces(job) || takes_id;
        key.n_max_wait_ms = step_job_replaces(job);
        key.n_token = 1;
        key.token = &token;
        key.max_wait_ms = &max_wait_ms;
        key.is_placed = c.is_placed = is_placed;
        key.fingerprint = (parcel_add(&p, x, tp->id, job, /* extra= */ NULL) & ~ID_PARTITION_BITS) |
                          partition;
        if (broker_shard_of(x->runner->broker, tp) != broker_shard_of(x->runner->broker, to)) {
                builder_done(&p.builder);
                parcel_init(&p, x);
        }
        c.job = job;
        c.partition = partition;
        parcel_send(&p, &c, to, &key);
}

static void on_id_done(struct step_call *c) {
        const struct topic *t = state_topic(attempt_metadata(c->attempt), c->topic);
        const uint32_t partition = (uint32_t) (c->fingerprint & ID_PARTITION_BITS);

        if (c->is_free && t) {
                send_id(c->attempt,
                        t,
                        c->job,
                        place(c->job, text_of(c->job, "dedup_id"), t->n_partitions),
                        /* is_placed= */ false,
                        /* takes_id= */ true);
                return;
        }
        if (c->has_offset)
                return;
        if ((c->is_placed && !step_job_replaces(c->job)) || !t || partition >= t->n_partitions)
                attempt_fail(c->attempt,
                             TROUBLE_PASSING,
                             "the partition for an id of topic %s is not known",
                             c->topic);
        else
                send_id(c->attempt, t, c->job, partition, /* is_placed= */ true, c->takes_id);
}

void send_job_with_id(struct attempt *x,
                      const struct topic *t,
                      uint32_t n_partitions,
                      const json_t *job) {
        send_id(x,
                t,
                job,
                place(job, text_of(job, "dedup_id"), n_partitions),
                /* is_placed= */ step_job_replaces(job),
                /* takes_id= */ false);
}

void send_step(struct attempt *x,
               const struct topic_partition *tp,
               const char *key_text,
               const char *group,
               const json_t *step) {
        _cleanup_(mem_freep) char *text = step ? step_dump(step) : NULL;
        struct step_call c = call_for(x, tp->topic, /* on_done= */ NULL);
        Drmq__Proto__ProduceKey key = key_of(key_text);
        struct slice batch;
        struct parcel p;

        parcel_init(&p, x);
        p.row.partition_id = le64_of(tp->id);
        p.error = text ? step_pack(
                                 &(struct step_message){
                                         tp->id, group, x->terms, text, .size = strlen(text) },
                                 shard_now_ms(x->runner->shard),
                                 &batch)
                       : -ENOMEM;
        if (p.error >= 0)
                parcel_add_batch(&p, &batch);
        parcel_send(&p, &c, tp, &key);
}

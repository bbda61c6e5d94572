/* SPDX-License-Identifier: Apache-2.0 */
/* Runs each kind of step (steps/format.h). The invariants are those of runner.h. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "auth/access-key.h"
#include "base/alloc.h"
#include "base/bug.h"
#include "base/messages.h"
#include "base/text/job-step.h"
#include "batch/partitioner.h"
#include "drmqd/core/conn/quota.h"
#include "drmqd/core/service/jobs/job-terms.h"
#include "drmqd/core/service/jobs/results.h"
#include "drmqd/core/service/steps/internal.h"

/* Beyond these, an attempt makes one call at a time. */
#define ATTEMPT_CALLS_MAX 32u
#define CALLS_IN_FLIGHT_MAX 768u

static void fail_malformed(struct attempt *x, const char *problem) {
        attempt_fail(x, TROUBLE_LASTING, "the step is malformed: %s", problem);
}

static void fail_no_memory(struct attempt *x) {
        attempt_fail(x, TROUBLE_PASSING, "the leader is out of memory");
}

/* Formats the idempotency key of a send. The format is that of the gateways that ran steps in
 * earlier releases, because a shard may still have their keys. */
static char *
key_of(const struct attempt *x, const char *kind, size_t number, char key[static STEP_KEY_SIZE]) {
        (void) snprintf(key,
                        STEP_KEY_SIZE,
                        STEP_KEY_PREFIX "%.32s:%s%zu",
                        text_of(x->json, "id"),
                        kind,
                        number);
        return key;
}

/* ---- Admission (I3) ---- */

static bool is_within_quota(struct attempt *x) {
        struct broker *b = x->runner->broker;
        struct owner o;
        bool is_vouched;

        if (!step_terms_owner(x->terms, &o, &is_vouched) || quota_allows_write(b, owner_user(b, o)))
                return true;
        attempt_fail(x, TROUBLE_PASSING, "its author %s has used up its produce quota", o.name);
        return false;
}

/* The queue has been deleted since the step was stored. */
static void create_queue(struct attempt *x, const char *name, const json_t *jobs) {
        if (!rights_allow_creation(x, name)) {
                attempt_fail(x, TROUBLE_LASTING, "topic %s does not exist", name);
                return;
        }
        send_creation(x, name, step_jobs_are_tasks(jobs));
        attempt_fail(
                x, TROUBLE_PASSING, "topic %s cannot be created; check limits.partitions", name);
}

/* Returns the topic, and the partition count to place jobs by, if the step may send there. */
static const struct topic *
admit(struct attempt *x, const char *name, const char *group, const json_t *jobs, uint32_t *ret_n) {
        const char *topics = step_term(x->terms, STEP_TOPICS),
                   *counts = step_term(x->terms, STEP_PARTITIONS);
        const struct topic *t = state_topic(attempt_metadata(x), name);
        char word[TOPIC_NAME_MAX + 1], count[TOPIC_NAME_MAX + 1] = "";
        uint64_t n;

        while (terms_next_word(&topics, word)) {
                (void) terms_next_word(&counts, count);
                if (streq(word, name))
                        break;
        }
        /* The queue of a batch may have been restored under another name. */
        if (!word[0] && !(group && t && t->mirror && streq(name, attempt_queue(x)))) {
                fail_malformed(x,
                               "it names a topic for which its author's rights were not checked");
                return NULL;
        }
        if (step_origin(name)) {
                fail_malformed(x, "it sends jobs to a topic of steps");
                return NULL;
        }
        if (!rights_allow_send(x, name, group))
                return NULL;
        if (!t) {
                create_queue(x, name, jobs);
                return NULL;
        }
        *ret_n = word[0] && parse_uint64_range(count, 1, t->n_partitions, &n) >= 0
                         ? (uint32_t) n
                         : t->n_partitions;
        return t;
}

/* ---- Follow-ups ---- */

static bool may_call(const struct attempt *x) {
        return x->n_pending == 0 ||
               (x->n_pending < ATTEMPT_CALLS_MAX && x->runner->n_calls < CALLS_IN_FLIGHT_MAX);
}

/* Sends the jobs that have no id, from the first unsent one up to @end. Every attempt divides a
 * step into the same requests, so that their idempotency keys match. */
static void send_plain(struct attempt *x, struct step_jobs j, size_t end) {
        const bool is_whole = x->unit->first_unsent == 0 && end == json_array_size(j.jobs);
        const size_t number = (size_t) (x->unit - x->units) +
                              (BUG(STEP_NEW_KEY) ? STEP_UNITS_MAX * x->runner->shard->led_term : 0);
        char key[STEP_KEY_SIZE];

        if (is_whole)
                j.key = key_of(x,
                               json_is_true(json_object_get(x->json, "callback")) ? "c" : "u",
                               number,
                               key);
        else
                j.key = key_of(x, "s", number * STEP_JOBS_MAX + x->unit->first_unsent, key);
        j.first = x->unit->first_unsent;
        j.end = x->unit->first_unsent = end;
        x->unit->has_unsent_key = false;
        send_jobs(x, &j);
        if (x->unit->has_ids || x->unit->has_failed)
                return;
        memcpy(x->unit->key, key, sizeof(key));
        order_on_sending(x);
}

static void check_unit(struct attempt *x, const json_t *jobs) {
        struct step_check k = {};

        x->unit->is_checked = true;
        if (step_check_jobs(&k, jobs, JOB_MAY_HAVE_ID) < 0)
                fail_malformed(x, k.problem);
        for (size_t i = 0; i < json_array_size(jobs); i++)
                x->unit->has_ids |= text_of(json_array_get(jobs, i), "dedup_id") != NULL;
}

/* Each job with an id needs a call of its own, and the others share one. If a key occurs twice, those calls wait for
 * each other (I7). */
static void send_unit(struct attempt *x, const char *topic, const json_t *jobs) {
        const bool is_serial = x->step->repeats >> (x->unit - x->units) & 1;
        struct step_jobs j = { .jobs = jobs };
        struct attempt_unit *u = x->unit;

        if (!u->is_checked)
                check_unit(x, jobs);
        if (!u->is_admitted && (u->has_failed || !order_admit(x, &j.after)))
                return;
        u->is_admitted = true;
        j.topic = admit(x, topic, /* group= */ NULL, jobs, &j.n_partitions);
        while (j.topic && !u->is_started && may_call(x) && !(is_serial && u->has_failed)) {
                const json_t *job = json_array_get(jobs, u->n_items);
                const bool has_key = text_of(job, "key");

                if (job && !text_of(job, "dedup_id")) {
                        u->has_unsent_key |= has_key;
                        u->n_items++;
                } else if (is_serial && (has_key || !job) && u->n_pending > 0)
                        return;
                else if (!job) {
                        send_plain(x, j, u->n_items);
                        u->is_started = true;
                } else if (is_serial && has_key && u->has_unsent_key &&
                           step_term(x->terms, STEP_ORDERED)[0])
                        send_plain(x, j, u->n_items);
                else {
                        send_job_with_id(x, j.topic, j.n_partitions, job);
                        u->n_items++;
                }
        }
        u->is_started |= !j.topic;
}

/* Passes a batch on to the steps of its own queue. */
static void forward_batch(struct attempt *x, json_t *batch) {
        json_auto_t *copy = json_copy(batch), *step = NULL;
        struct step_topics topics = {};
        struct step_check k = { .topics = &topics };
        char key[STEP_KEY_SIZE], id[KEY_HEX_LENGTH + 1], name[STEP_NAME_SIZE];
        const struct topic_partition *tp;
        uint8_t hash[AUTH_PROOF_BYTES];
        const struct topic *queue;
        uint32_t n;

        if (step_check_batch(&k, batch, /* has_queue= */ true) < 0 ||
            MAX(strlen(text_of(batch, "topic")), strlen(text_of(batch, "group"))) >
                    STEP_ORIGIN_MAX) {
                fail_malformed(x, k.problem ?: "a name is too long");
                return;
        }
        if (orphan_origin(step_name(text_of(batch, "topic"), name))) {
                fail_malformed(x, "the name of its queue is reserved");
                return;
        }
        queue = admit(x,
                      text_of(batch, "topic"),
                      text_of(batch, "group"),
                      json_object_get(batch, "jobs"),
                      &n);
        tp = queue ? results_target(x->runner->broker,
                                    x->runner->shard,
                                    queue->partitions[0],
                                    STEP_PREFIX,
                                    /* c= */ NULL)
                   : NULL;
        if (!tp) {
                attempt_fail(x,
                             TROUBLE_PASSING,
                             "topic " STEP_PREFIX "%s cannot be created; check limits.partitions",
                             text_of(batch, "topic"));
                return;
        }
        (void) key_of(x, "u", (size_t) (x->unit - x->units), key);
        key_sha256(key, strlen(key), hash);
        (void) key_format_hex(id, hash);
        if (json_object_del(copy, "topic") >= 0 && json_object_del(copy, "group") >= 0)
                step = json_pack("{ss# sO}", "id", id, (int) STEP_ID_SIZE - 1, "batch", copy);
        send_step(x, tp, key, text_of(batch, "group"), step);
}

/* I9. Whether the step has no more work for @topic, because of the deletion of its queue. */
static bool drop_after_deletion(const struct attempt *x, const char *topic) {
        const char *deleted = attempt_deleted_queue(x);

        if (!deleted || streq(topic, deleted) || step_term(x->terms, STEP_COPY)[0])
                return deleted != NULL;
        if (!json_is_true(json_object_get(x->json, "abandoned")) || !topic_name_is_valid(topic) ||
            state_topic(attempt_metadata(x), topic))
                return false;
        trace(x->runner->broker->tracer,
              LOG_NOTICE,
              DRMQ_MESSAGE_CALLBACK_DROPPED,
              FIELDS(FIELD_SHARD(x->runner->shard->number), FIELD_TOPIC(deleted)),
              "A batch has failed because queue %s was deleted. Its callback is dropped, because topic %s was deleted too",
              deleted,
              topic);
        return true;
}

/* The units are independent, so that a queue that fails holds up no other. A step is charged like one request. */
static void work_follow_ups(struct attempt *x, json_t *sends, bool is_first) {
        json_t *batches = json_object_get(x->json, "batches");
        const size_t n_sends = json_object_size(sends), n = n_sends + json_array_size(batches);
        void *at = json_object_iter(sends);
        size_t n_done = 0;

        if (is_first) {
                if (!json_is_object(sends) || n > STEP_UNITS_MAX)
                        fail_malformed(x, "it has too many queues");
                else if (is_within_quota(x) && !(x->units = new0(struct attempt_unit, n + 1)))
                        fail_no_memory(x);
        }
        for (size_t i = 0; x->units && i < n; i++, at = json_object_iter_next(sends, at)) {
                struct attempt_unit *u = x->unit = x->units + i;
                uint64_t *done = &x->step->counted.done; /* also by a gateway */
                const char *topic = at ? json_object_iter_key(at)
                                       : text_of(json_array_get(batches, i - n_sends), "topic");

                if (!(*done >> i & 1) && !u->is_started && drop_after_deletion(x, topic ?: ""))
                        u->is_started = true;
                if (!(*done >> i & 1) && !u->is_started && may_call(x)) {
                        if (at)
                                send_unit(x, topic, json_object_iter_value(at));
                        else
                                forward_batch(x, json_array_get(batches, i - n_sends));
                        u->is_started |= !at;
                }
                if (u->is_started && u->n_pending == 0 && !u->has_failed)
                        *done |= UINT64_C(1) << i;
                if (!(*done >> i & 1))
                        continue;
                if (!u->has_left)
                        order_leave_unit(x->runner, x->step, i);
                u->has_left = true;
                n_done++;
        }
        x->unit = NULL;
        if (x->n_pending > 0 || x->trouble != TROUBLE_NONE)
                return;
        if (n_done == n)
                attempt_finish(x, /* result= */ NULL, 0, /* next= */ NULL);
        else
                attempt_fail(x, TROUBLE_IDLE, "an earlier job with the same key has not been sent");
}

/* ---- Sending a batch ---- */

/* Notes what drmqctl shows about a batch. Takes @id. */
static bool describe_batch(struct attempt *x, char *id, uint64_t total) {
        struct step *step = x->step;

        mem_free(step->id);
        step->id = id;
        step->total = total;
        step->ranges = step->ranges ?: json_array();
        if (!id || !step->ranges)
                fail_no_memory(x);
        return id && step->ranges;
}

static void pass_part(struct attempt *x) {
        x->step->n_passed++;
        x->step->stalled_usec = 0;
        x->n_items = 0;
        json_decref(TAKE_PTR(x->part));
        byte_writer_done(&x->part_text);
}

static void on_piece(struct step_call *c) {
        struct attempt *x = c->attempt;

        if (c->error == DRMQ_ERROR_NONE && c->state == DRMQ__PROTO__RESULT_STATE__RESULT_PENDING)
                attempt_fail(x, TROUBLE_WAITING, "a part is not stored yet");
        else if (c->body.size > 0 && c->state == DRMQ__PROTO__RESULT_STATE__RESULT_DONE)
                byte_writer_bytes(&x->part_text, c->body.data, c->body.size);
        if (x->part_text.failed)
                fail_no_memory(x);
        x->n_items++;
}

static void on_part_sent(struct step_call *c) {
        if (c->has_offset &&
            plan_add_range(c->attempt->step->ranges, c->partition, c->offset, c->n_jobs) < 0)
                fail_no_memory(c->attempt);
        else {
                backlog_on_part_sent(c->attempt, c->attempt->part_text.size);
                pass_part(c->attempt);
        }
}

static void send_part(
        struct attempt *x, const char *queue, const json_t *jobs, size_t number, uint64_t keep_ms) {
        /* clang-format off */
        json_auto_t *headers = json_pack("{ss so ss}",
                BATCH_HEADER_ID, x->step->id,
                RESULT_HEADER_KEEP, json_sprintf("%" PRIu64, keep_ms),
                RESULT_HEADER_GROUP, attempt_group(x));
        /* clang-format on */
        char key[STEP_KEY_SIZE];
        struct step_jobs j = {
                .key = key_of(x, "p", number, key),
                .jobs = jobs,
                .end = json_array_size(jobs),
                .headers = headers,
                .group = attempt_group(x),
                .on_done = on_part_sent,
        };

        j.topic = admit(x, queue, j.group, jobs, &j.n_partitions);
        if (!headers)
                fail_no_memory(x);
        if (!headers || !j.topic || !is_within_quota(x))
                return;
        /* Partition 0 is on the step's shard, so the jobs get a tally. A gateway may have begun to spread them. */
        if (!step_term(x->terms, STEP_OWNER)[0])
                j.partition =
                        partitioner_pick(PARTITIONER_MURMUR2, key, strlen(key), j.n_partitions);
        send_jobs(x, &j);
}

static void
finish_sending(struct attempt *x, const char *queue, const json_t *batch, uint64_t keep_ms) {
        const struct topic_partition *source = attempt_source(x);
        _cleanup_(mem_freep) char *text = NULL;
        /* clang-format off */
        json_auto_t *plan = json_pack("{ss ss ss sI sI sO so}",
                "batch", x->step->id, "queue", queue, "group", attempt_group(x),
                "total", (json_int_t) x->step->total, "keep_ms", (json_int_t) keep_ms, "ranges", x->step->ranges,
                "watch", json_sprintf(PLACE_FORMAT, source->number, head_next_offset(&x->runner->shard->head, source->id)));
        json_auto_t *watch = json_pack("{sO sO sO* sO*}",
                "id", json_object_get(x->json, "id"),
                "plan", plan,
                "then", json_object_get(batch, "then"),
                "on_failure", json_object_get(batch, "on_failure"));
        /* clang-format on */

        text = watch ? step_dump(plan) : NULL;
        if (text)
                attempt_finish(x, text, RESULT_KEEP_MS_MAX, watch);
        else
                fail_no_memory(x);
}

static void end_batch(struct attempt *x, const json_t *plan, uint64_t n_succeeded);

/* I9 */
static void abandon_batch(struct attempt *x) {
        struct step *step = x->step;
        struct batch_tally *t =
                tally_find(x->runner->shard->state, step->key.partition_id, step->key.offset);
        /* clang-format off */
        json_auto_t *plan = json_pack("{ss ss ss sI}",
                "batch", step->id, "queue", attempt_deleted_queue(x), "group", attempt_group(x), "total", (json_int_t) step->total);
        /* clang-format on */

        if (plan)
                end_batch(x,
                          plan,
                          MIN(MAX(t ? tally_n_succeeded(t) : step->counted.succeeded,
                                  step->n_succeeded),
                              step->total));
        else
                fail_no_memory(x);
}

/* The first pass only reads the parts, so that no job runs unless all can. If one has expired, the jobs that were
 * not sent count as failed. */
static void work_batch(struct attempt *x, const json_t *batch, bool is_first) {
        const uint64_t keep_ms = number_of(batch, "keep_ms") ?: BATCH_KEEP_MS_DEFAULT;
        const json_t *parts = json_object_get(batch, "parts"),
                     *jobs = json_object_get(batch, "jobs");
        const struct topic_partition *source = attempt_source(x);
        const char *queue = step_origin(source->topic->name);
        const size_t n = json_array_size(parts);
        struct step *step = x->step;
        struct step_topics topics = {};
        struct step_check k = { .topics = &topics };
        struct part part;

        if (is_first) {
                const int total = step_check_batch(&k, batch, /* has_queue= */ false);

                if (total < 0)
                        fail_malformed(x, k.problem);
                if (total < 0 ||
                    !describe_batch(x,
                                    mem_asprintf(PLACE_FORMAT, source->number, step->key.offset),
                                    (uint64_t) total))
                        return;
        }
        if (attempt_deleted_queue(x)) {
                abandon_batch(x);
                return;
        }
        if (is_first && (!rights_allow_send(x, queue, attempt_group(x)) || !is_within_quota(x)))
                return;
        while (step->n_passed < 2 * n) {
                (void) part_parse(json_string_value(json_array_get(parts, step->n_passed % n)),
                                  &part);
                k = (struct step_check){};
                if (x->n_items < part.n_pieces)
                        send_lookup(x,
                                    source->topic,
                                    part.pieces[x->n_items],
                                    /* group= */ "",
                                    on_piece);
                else if (!x->part)
                        attempt_parse_part(x);
                else if (json_array_size(x->part) != part.n_jobs ||
                         step_check_jobs(&k, x->part, 0) < 0) {
                        step->n_passed = SIZE_MAX;
                        break;
                } else if (step->n_passed >= n)
                        send_part(x, queue, x->part, step->n_passed - n, keep_ms);
                else {
                        pass_part(x);
                        continue;
                }
                return;
        }
        if (step->n_passed == 2 * n && json_array_size(jobs) > 0)
                send_part(x, queue, jobs, n, keep_ms);
        else
                finish_sending(x, queue, batch, keep_ms);
}

/* ---- Waiting for a batch ---- */

static void count(struct attempt *x, bool has_succeeded) {
        x->step->counted.done++;
        x->step->counted.succeeded += has_succeeded;
        x->step->stalled_usec = 0;
}

static void on_job(struct step_call *c) {
        struct attempt *x = c->attempt;

        if (c->error == DRMQ_ERROR_NONE && c->state == DRMQ__PROTO__RESULT_STATE__RESULT_PENDING) {
                attempt_fail(x, TROUBLE_WAITING, "a job has not ended");
                return;
        }
        count(x, c->state == DRMQ__PROTO__RESULT_STATE__RESULT_DONE);
        if (c->table.size == 0)
                return;
        byte_writer_done(&x->neighbors);
        byte_writer_bytes(&x->neighbors, c->table.data, c->table.size);
        x->neighbors_partition = c->partition;
}

static bool is_known_to_have_result(const struct attempt *x, struct job_query job) {
        for (size_t at = 0;
             job.partition == x->neighbors_partition && at + sizeof(le64_t) <= x->neighbors.size;
             at += sizeof(le64_t))
                if (le64_load(x->neighbors.data + at) == job.offset)
                        return true;
        return false;
}

/* For a batch without a tally: a gateway has sent it, it has come through a mirror, or it spans shards. If jobs have
 * failed, it is counted a second time, because they may have been retried since. Returns true at the end. */
static bool count_by_lookups(struct attempt *x, const json_t *plan, const struct topic *queue) {
        struct step *step = x->step;
        struct job_query job;

        for (;;) {
                if (step->counted.done < step->total &&
                    plan_list(plan, step->counted.done, /* as_ranges= */ false, &job, 1) > 0) {
                        if (!is_known_to_have_result(x, job)) {
                                send_lookup(x, queue, job, attempt_group(x), on_job);
                                return false;
                        }
                        count(x, /* has_succeeded= */ true);
                        continue;
                }
                step->n_succeeded =
                        MIN(MAX(step->n_succeeded, step->counted.succeeded), step->total);
                if (step->is_recounting || step->n_succeeded == step->total)
                        return true;
                step->is_recounting = true;
                step->counted = (struct memo){};
        }
}

/* I2 */
static void end_batch(struct attempt *x, const json_t *plan, uint64_t n_succeeded) {
        json_auto_t *summary = plan_summary(
                plan, &(struct memo){ .succeeded = n_succeeded }, 0, /* has_ended= */ true);
        const bool has_failed = n_succeeded < x->step->total;
        const char *deleted = attempt_deleted_queue(x);
        json_t *callback = json_object_get(json_object_get(x->json, "batch") ?: x->json,
                                           has_failed ? "on_failure" : "then");
        /* A restore may have renamed the queue. */
        _cleanup_(mem_freep) char *text =
                json_object_set_new(summary, "queue", json_string(deleted ?: attempt_queue(x))) >= 0
                        ? step_dump(summary)
                        : NULL;
        /* If the batch is restored and succeeds, that callback must not look like a repetition of this one. A step
         * without an owner keeps its id, because a gateway may have sent its callback. */
        json_auto_t *id = has_failed && (deleted || step_term(x->terms, STEP_OWNER)[0])
                                  ? json_sprintf("x%s", text_of(x->json, "id"))
                                  : json_incref(json_object_get(x->json, "id"));
        json_auto_t *job = json_copy(callback), *next = NULL;
        json_t *own = json_object_get(callback, "headers");
        json_auto_t *headers = json_is_object(own) ? json_copy(own) : json_object();

        if (text && json_object_set_new(headers, BATCH_HEADER_SUMMARY, json_string(text)) >= 0 &&
            json_object_set(job, "headers", headers) >= 0 && json_object_del(job, "topic") >= 0)
                next = json_pack("{sO s{s[O]} sb so*}",
                                 "id",
                                 id,
                                 "sends",
                                 text_of(callback, "topic"),
                                 job,
                                 "callback",
                                 true,
                                 "abandoned",
                                 deleted && has_failed ? json_true() : NULL);
        if (!text || strlen(text) > RESULT_BYTES_MAX || (json_is_object(callback) && !next))
                fail_malformed(x, "its plan or its callback is incomplete");
        else
                attempt_finish(x,
                               text,
                               MIN(number_of(plan, "keep_ms") ?: BATCH_KEEP_MS_DEFAULT,
                                   RESULT_KEEP_MS_MAX),
                               next);
}

static void work_watch(struct attempt *x, const json_t *plan, bool is_first) {
        const struct topic *queue =
                state_topic(attempt_metadata(x), step_origin(attempt_source(x)->topic->name));
        const struct state *state = x->runner->shard->state;
        struct step *step = x->step;
        struct batch_tally *t = tally_find(state, step->key.partition_id, step->key.offset);

        if (is_first) {
                step_mark_as_watch(x->runner, step);
                if (!describe_batch(x,
                                    mem_asprintf("%.40s", text_of(plan, "batch") ?: ""),
                                    MIN(number_of(plan, "total"), (uint64_t) BATCH_JOBS_MAX)))
                        return;
        }
        if (attempt_deleted_queue(x))
                abandon_batch(x);
        else if (t && t->total == step->total) {
                if (tally_has_ended(state, t, steps_expiry_ms(x->runner->shard)))
                        end_batch(x, plan, tally_n_succeeded(t));
                else
                        attempt_fail(x, TROUBLE_IDLE, "a job has not ended");
        } else if (!queue)
                attempt_fail(x, TROUBLE_LASTING, "its queue does not exist");
        else if (count_by_lookups(x, plan, queue))
                end_batch(x, plan, step->n_succeeded);
}

/* ---- All kinds ---- */

/* Takes over the progress that a gateway has noted in its last nack. */
static void load_memo(struct step *step, const struct group *g) {
        const struct failure *f = failures_find(g, step->key.offset);
        char text[128];

        if (!f)
                return;
        (void) snprintf(text,
                        sizeof(text),
                        "%.*s",
                        (int) MIN(f->n_text, sizeof(text)),
                        (const char *) f->text);
        memo_parse(text, &step->counted);
}

/* Returns false if the step is not to be worked on. */
static bool begin(struct attempt *x) {
        struct step *step = x->step;
        const struct state *s = x->runner->shard->state;
        const struct partition *p = state_partition(s, step->key.partition_id);
        struct offsets *cancelled = jobs_cancelled(&s->groups.jobs, p->id);
        struct group *g =
                x->text ? groups_find(&s->groups, p->id, step_term(x->terms, STEP_GROUP)) : NULL;

        /* A gateway, or the leader of a mirror's source, may have finished it. */
        if (!x->text || (g && job_is_finished(g, step->key.offset)) ||
            (cancelled && offsets_has(cancelled, step->key.offset))) {
                attempt_finish(x, /* result= */ NULL, 0, /* next= */ NULL);
                return false;
        }
        if (g && group_lease(g, step->key.offset)) {
                attempt_fail(x, TROUBLE_PASSING, "a gateway still holds it");
                return false;
        }
        if (!step->group) {
                step->group = mem_strdup(attempt_group(x));
                step->time_ms = x->time_ms;
                if (g)
                        load_memo(step, g);
        }
        if (x->text[0] == STEP_PART_MARK && strlen(x->text + 1) <= RESULT_BYTES_MAX)
                attempt_finish(x, x->text + 1, BATCH_KEEP_MS_DEFAULT, /* next= */ NULL);
        else if (!text_of(x->json, "id") || !attempt_group(x)[0])
                fail_malformed(x, "it has no id or no group");
        else
                return rights_begin(x);
        return false;
}

void attempt_work(struct attempt *x) {
        json_t *sends = json_object_get(x->json, "sends"),
               *batch = json_object_get(x->json, "batch"), *plan = json_object_get(x->json, "plan");
        const bool is_first = !x->has_begun;

        /* Follow-ups go on with their other units, whatever becomes of one. */
        if ((x->n_pending > 0 || x->trouble != TROUBLE_NONE) && !(sends && x->has_begun))
                return;
        if (is_first && !begin(x))
                return;
        x->has_begun = true;
        if (sends)
                work_follow_ups(x, sends, is_first);
        else if (batch)
                work_batch(x, batch, is_first);
        else if (plan)
                work_watch(x, plan, is_first);
        else
                fail_malformed(x, "its kind is unknown");
}

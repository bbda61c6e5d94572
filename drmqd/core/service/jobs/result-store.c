/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FRAME_RESULT_STORE: acknowledges jobs, and appends their results. The leader builds the messages, so a worker
 * needs no right to write, and can store a result only for a job that it holds. FRAME_STEP_STORE also appends a step
 * for each job (steps.h), to which I1 and I2 apply too.
 *
 *  I1  A result and its acknowledgement are one entry. That cannot be withdrawn, so the lease is claimed at a barrier.
 *  I2  A request for a finished job stores nothing, so it can be repeated.
 *  I3  Once a group decides (job-terms.h), only it stores results. The workers of other groups see the same request for a
 *      result, so theirs is only an acknowledgement.
 *  I4  Without the right to write, a worker stores only a result that the sender asked for, and no longer than that.
 *  I5  Nor can it take the results of a topic from another group, by creating the group that decides by default.
 *  I6  A result that is not stored is reported in the journal, and in the node's health if the job names no group.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/messages.h"
#include "batch/builder.h"
#include "drmqd/core/conn/principal.h"
#include "drmqd/core/groups/dead-letter.h"
#include "drmqd/core/groups/outcomes.h"
#include "drmqd/core/groups/outputs.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/job-terms.h"
#include "drmqd/core/service/jobs/results.h"
#include "drmqd/core/service/jobs/steps.h"
#include "drmqd/core/service/service.h"
#include "state/groups/jobs/roles.h"
#include "drmqd/core/service/step-backlog.h"
#include "drmqd/core/service/topic-policy.h"
#include "proto/table.h"

#define ROWS_MAX 1000u
/* Longer than a restart of the workers takes. */
#define ABSENT_USEC USEC_PER_MINUTE

struct result_store {
        struct request *request;
        struct shard *shard;
        struct group_barrier barrier;
        struct waiter waiter;
        const struct settle_row *rows;
        size_t n;
        struct settle_result *outcomes;
        enum room room; /* of its entry */
        char *terms;    /* of the steps; NULL for FRAME_RESULT_STORE */
        struct stored {
                struct job_result result;
                uint64_t group; /* as in struct job_terms */
                bool is_acked;
                bool establishes;   /* its group gets GROUP_DECIDES_RESULTS */
                uint64_t target;    /* the partition that takes it; 0: it is not stored */
                uint32_t partition; /* the number of the job's partition */
                struct slice batch, step_batch;
                const void *step;
                size_t step_size;
                uint64_t step_target; /* like target */
        } items[] _counted_by_(n);
};

static void free_batches(struct result_store *x) {
        for (size_t i = 0; i < x->n; i++) {
                slice_done(&x->items[i].batch);
                slice_done(&x->items[i].step_batch);
        }
}

static struct result_store *result_store_free(struct result_store *x) {
        if (!x)
                return NULL;
        free_batches(x);
        mem_free(x->terms);
        mem_free(x->outcomes);
        return mem_free(x);
}
DEFINE_CLEANUP(struct result_store *, result_store_free)

static void finish(struct waiter *w, int error) {
        _cleanup_(result_store_freep) struct result_store *x =
                CONTAINER_OF(w, struct result_store, waiter);
        Drmq__Proto__GroupSettleResponse answer = DRMQ__PROTO__GROUP_SETTLE_RESPONSE__INIT;

        if (error == -ENOSPC && x->room != ROOM_ORDINARY)
                outputs_on_rejected(x->shard, x->room, x->rows, x->n);
        if (error >= 0)
                request_answer(
                        x->request, &answer, x->outcomes, x->n * sizeof(x->outcomes[0]), NULL, 0);
        else if (error == -ENOSPC && retention_is_full(x->shard->retention))
                request_fail_of(
                        x->request,
                        x->shard->number,
                        broker_outcome(x->shard, error),
                        "Cannot store the result: shard %" PRIu64
                        " has reached log.max_bytes; purge a topic, shorten its retention or raise the limit",
                        x->shard->number);
        else
                request_fail_of(x->request,
                                x->shard->number,
                                broker_outcome(x->shard, error),
                                "Cannot store the result: %s",
                                drmq_error_text(broker_outcome(x->shard, error)));
}

const struct topic_partition *results_target(struct broker *b,
                                             struct shard *s,
                                             const struct topic_partition *source,
                                             const char *prefix,
                                             struct conn *c) {
        char name[RESULT_NAME_SIZE];
        const struct topic *t;

        (void) snprintf(name, sizeof(name), "%s%s", prefix, source->topic->name);
        t = state_topic(broker_metadata_state(b), name);
        for (uint32_t i = 0; t && i < t->n_partitions; i++) {
                const struct topic_partition *tp =
                        t->partitions[(source->number + i) % t->n_partitions];

                if (broker_shard_of(b, tp) == broker_shard_of(b, source) &&
                    !mirror_rejects_writers(b, tp->id))
                        return tp;
        }
        if (strlen(name) <= TOPIC_NAME_MAX && !topic_is_mirrored(t))
                dead_letters_make_topic(
                        coordinator_dead_letters(s->coordinator), name, source->topic, c);
        return NULL;
}

const struct topic_partition *results_find_target(struct request *r,
                                                  struct shard *s,
                                                  const struct topic_partition *source,
                                                  const char *prefix) {
        const struct topic_partition *tp = results_target(r->broker, s, source, prefix, r->conn);
        char name[RESULT_NAME_SIZE];

        if (tp)
                return tp;
        (void) snprintf(name, sizeof(name), "%s%s", prefix, source->topic->name);
        if (strlen(name) > TOPIC_NAME_MAX)
                request_fail(
                        r,
                        DRMQ_ERROR_INVALID_NAME,
                        "Cannot store the result: the name %sTOPIC would be longer than %u characters",
                        prefix,
                        TOPIC_NAME_MAX);
        else if (topic_is_mirrored(state_topic(broker_metadata_state(r->broker), name)))
                request_fail(r, DRMQ_ERROR_MIRRORED, MIRRORED_ERROR, name, name);
        else
                request_fail(r,
                             DRMQ_ERROR_BUSY,
                             "Topic %s does not exist yet; if this lasts, check limits.partitions",
                             name);
        return NULL;
}

/* A user who may write to a topic could have asked for any result. */
static bool may_write(const struct request *r, const char *topic) {
        char name[RESULT_NAME_SIZE];

        return r->conn &&
               (conn_may(r->conn, RIGHT_WRITE, RESOURCE_TOPIC, topic) ||
                conn_may(r->conn, RIGHT_WRITE, RESOURCE_TOPIC, result_topic_name(topic, name)));
}

/* Whether the default group has shown that it stores no results: it has finished this job without one, or stays away. */
static bool
has_given_way(struct broker *b, const struct shard *s, struct group *g, uint64_t offset) {
        if (job_is_finished(g, offset))
                return true;
        if (job_group_is_present(s, g))
                g->absent_usec = 0;
        else if (g->absent_usec == 0)
                g->absent_usec = io_now(b->io);
        return g->absent_usec > 0 && usec_sub(io_now(b->io), g->absent_usec) >= ABSENT_USEC;
}

/* I6 */
static void report_dropped(struct result_store *x,
                           const struct topic_partition *source,
                           struct group *g,
                           const struct group *decider,
                           bool is_named) {
        struct broker *b = x->request->broker;

        if (!is_named)
                b->result_dropped_usec = io_now(b->io);
        if (g->has_dropped_result)
                return;
        g->has_dropped_result = true;
        trace(b->tracer,
              is_named ? LOG_NOTICE : LOG_WARNING,
              DRMQ_MESSAGE_RESULT_DROPPED,
              FIELDS(FIELD_TOPIC(source->topic->name),
                     FIELD_PARTITION(source->number),
                     FIELD_GROUP(g->name)),
              "Results of group %s on %s/%" PRIu32 " are not stored, because %s%s decides them%s",
              g->name,
              source->topic->name,
              source->number,
              is_named ? "the sender's choice" : "group ",
              is_named ? "" : decider->name,
              is_named
                      ? ""
                      : ". Let the senders name their group. If that group stores no results, let the worker write to the topic instead");
}

/* I3. The oldest group may be one that never stores results, so a writer's are stored too until that is known. */
static bool decides(struct result_store *x,
                    struct stored *item,
                    const struct topic_partition *source,
                    struct group *g) {
        struct broker *b = x->request->broker;
        struct group *decider = job_deciding_group(x->shard, source->id, item->group);
        const bool may_establish = item->group == 0 && !(g->flags & GROUP_DECIDES_RESULTS);

        item->establishes =
                may_establish && (g == decider || streq(g->name, RESULT_GROUP_DEFAULT)); /* I5 */
        if (g == decider || item->establishes)
                return true;
        if (may_establish && may_write(x->request, source->topic->name)) {
                if (job_group_is_provisional(decider)) {
                        item->establishes =
                                has_given_way(b,
                                              x->shard,
                                              decider,
                                              le64_get(x->rows[item - x->items].first_offset));
                        return true;
                }
                item->establishes = g == groups_default(x->shard->state, source->id);
        }
        if (!item->establishes)
                report_dropped(x, source, g, decider, /* is_named= */ item->group != 0);
        return item->establishes;
}

/* Finds the partitions for the result and the step of a leased job. Returns false if the request has failed. */
static bool place_item(struct result_store *x,
                       struct stored *item,
                       const struct topic_partition *source,
                       struct group *g) {
        const struct topic_partition *tp;

        if (item->step_size > 0) {
                tp = step_find_target(x->request, x->shard, source, g->name);
                if (!tp)
                        return false;
                item->step_target = tp->id;
                step_runner_charge(x->shard->steps, x->request->conn, source->topic->name, g->name);
        }
        if (item->result.keep_ms == 0 || !decides(x, item, source, g))
                return true;
        tp = results_find_target(x->request, x->shard, source, RESULT_PREFIX);
        item->partition = source->number;
        item->target = tp ? tp->id : 0;
        return tp;
}

/* Returns false if the request has failed. */
static bool place(struct result_store *x) {
        for (size_t i = 0; i < x->n; i++) {
                const uint64_t id = le64_get(x->rows[i].partition_id),
                               offset = le64_get(x->rows[i].first_offset);
                const struct topic_partition *source =
                        state_topic_partition(broker_metadata_state(x->request->broker), id);
                struct group *g =
                        groups_find_id(&x->shard->state->groups, le64_get(x->rows[i].group_id));

                x->outcomes[i].error = le32_of(DRMQ_ERROR_STALE_LEASE);
                if (!source || !g || g->partition->id != id ||
                    g->n_resets != le32_get(x->rows[i].n_resets))
                        continue;
                if (job_is_finished(g, offset))
                        x->outcomes[i].error = le32_of(DRMQ_ERROR_DUPLICATE); /* I2 */
                else if (group_lease(g, offset)) {
                        x->items[i].is_acked = true;
                        if (!place_item(x, x->items + i, source, g))
                                return false;
                }
        }
        return true;
}

/* I1. Return: the number of jobs to acknowledge; -ENOMEM. */
static int claim(struct result_store *x) {
        int n = 0;

        for (size_t i = 0; i < x->n; i++) {
                const struct settle_row *row = x->rows + i;
                const struct group_settle q = {
                        .group_id = le64_get(row->group_id),
                        .n_resets = le32_get(row->n_resets),
                        .first = le64_get(row->first_offset),
                        .last = le64_get(row->first_offset),
                        .delivery = le32_get(row->delivery),
                };
                const int r = x->items[i].is_acked ? coordinator_claim(x->shard->coordinator, &q)
                                                             ?: BUG(RESULT_UNCLAIMED)
                                                   : 0;

                if (r < 0)
                        return r;
                x->items[i].is_acked = r > 0;
                if (r == 0)
                        x->items[i].target = x->items[i].step_target = 0;
                else
                        x->outcomes[i].error = le32_of(DRMQ_ERROR_NONE);
                n += r;
        }
        return n;
}

/* Each result is a batch of its own, because a time to live belongs to a batch. */
int result_add(struct shard *s,
               const struct result_message *m,
               int64_t time_ms,
               struct slice *ret_batch,
               struct entry_slice *ret) {
        char key[32], id[21];
        const int n_key =
                snprintf(key, sizeof(key), "%" PRIu32 ":%" PRIu64, m->partition, m->offset);
        const int n_id = snprintf(id, sizeof(id), "%" PRIu64, m->partition_id);
        const struct record_header headers[] = {
                { .key = (const uint8_t *) RESULT_HEADER_TOO_LARGE,
                  .key_size = strlen(RESULT_HEADER_TOO_LARGE),
                  .value = (const uint8_t *) "" },
                { .key = (const uint8_t *) RESULT_HEADER_PARTITION_ID,
                  .key_size = strlen(RESULT_HEADER_PARTITION_ID),
                  .value = (const uint8_t *) id,
                  .value_size = (size_t) n_id },
        };
        struct batch_view v;
        struct builder b;
        int r;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        r = builder_append(&b,
                           key,
                           (size_t) n_key,
                           m->result.value ?: "",
                           m->result.size,
                           headers + !m->result.is_too_large,
                           1 + m->result.is_too_large,
                           time_ms);
        if (r >= 0)
                r = builder_seal(&b, &SEAL_INIT, ret_batch);
        builder_done(&b);
        if (r < 0 || batch_view_init(ret_batch->data, ret_batch->size, &v) != 0)
                return -ENOMEM;
        *ret = (struct entry_slice){
                .partition_id = m->target,
                .base_offset = head_next_offset(&s->head, m->target),
                .expires_at_ms = shard_now_ms(s) + (int64_t) m->result.keep_ms,
                .batch = ret_batch->data,
                .batch_bytes = (uint32_t) ret_batch->size,
        };
        return head_add(&s->head, shard_next_ticket(s), m->target, &v, ret->base_offset, time_ms);
}

/* The reports are optional, so a header that cannot be unpacked is no error. */
static void log_runs(struct result_store *x, struct byte_writer *w) {
        const struct slice header = x->request->frame.header;
        _cleanup_(message_freep) void *m = NULL;
        const Drmq__Proto__GroupSettleRequest *settle;
        const Drmq__Proto__StepRequest *step;

        (void) message_unpack_request(x->terms ? &drmq__proto__step_request__descriptor
                                               : &drmq__proto__group_settle_request__descriptor,
                                      header,
                                      &m);
        settle = m;
        step = m;
        if (m)
                run_reports_log(x->request->broker,
                                x->shard,
                                w,
                                x->rows,
                                x->n,
                                x->terms ? step->runs : settle->runs,
                                x->terms ? step->n_runs : settle->n_runs);
}

static int fill_proposal(struct result_store *x, struct proposal *p, int64_t time_ms) {
        _cleanup_(byte_writer_done) struct byte_writer operations = {};
        struct shard *s = x->shard;
        const uint64_t ticket = shard_next_ticket(s);
        unsigned n = 0;

        log_runs(x, &operations);
        for (size_t i = 0; i < x->n; i++) {
                struct stored *item = x->items + i;
                char parent[STEP_PARENT_SIZE];

                if (item->is_acked)
                        settle_row_write(s, &operations, x->rows + i);
                if (item->step_target > 0 &&
                    step_add(
                            s,
                            &(struct step_message){
                                    .partition_id = item->step_target,
                                    .group = groups_find_id(&s->state->groups,
                                                            le64_get(x->rows[i].group_id))
                                                     ->name,
                                    .terms = x->terms,
                                    .value = item->step,
                                    .size = item->step_size,
                                    .parent = step_parent_format(parent,
                                                                 x->request->broker,
                                                                 s,
                                                                 le64_get(x->rows[i].partition_id),
                                                                 le64_get(x->rows[i].first_offset)),
                            },
                            time_ms,
                            &item->step_batch,
                            p->slices + n++) < 0)
                        return -ENOMEM;
                if (item->target == 0)
                        continue;
                tally_write_success(
                        &operations,
                        groups_find_id(&s->state->groups, le64_get(x->rows[i].group_id)),
                        s->state,
                        le64_get(x->rows[i].first_offset));
                if (item->establishes)
                        group_write_decide(&operations, le64_get(x->rows[i].group_id));
                if (result_add(s,
                               &(struct result_message){
                                       .target = item->target,
                                       .partition_id = le64_get(x->rows[i].partition_id),
                                       .partition = item->partition,
                                       .offset = le64_get(x->rows[i].first_offset),
                                       .result = item->result,
                               },
                               time_ms,
                               &item->batch,
                               p->slices + n++) < 0)
                        return -ENOMEM;
                job_write_result(&operations,
                                 groups_find_id(&s->state->groups, le64_get(x->rows[i].group_id)),
                                 le64_get(x->rows[i].first_offset),
                                 p->slices[n - 1].expires_at_ms);
        }
        return outcomes_add(p, n, s, &operations, ticket, time_ms);
}

/* I2. A repetition that runs at the same barrier as its original waits for the outcome of that. */
static bool has_rival(const struct result_store *x) {
        for (const struct settle_row *row = x->rows; row < x->rows + x->n; row++)
                if (coordinator_is_claimed(x->shard->coordinator,
                                           le64_get(row->group_id),
                                           le64_get(row->first_offset)))
                        return true;
        return false;
}

/* Whether a split has fenced one of the jobs since the request was routed. */
static bool is_fenced(const struct result_store *x) {
        for (const struct settle_row *row = x->rows; row < x->rows + x->n; row++)
                if (shard_lacks(x->shard, le64_get(row->partition_id)))
                        return true;
        return false;
}

static void on_barrier(struct group_barrier *barrier, int error) {
        struct result_store *x = CONTAINER_OF(barrier, struct result_store, barrier);
        unsigned n_results = 0;
        struct proposal *p;
        int64_t time_ms;
        int n;

        if (error >= 0 && is_fenced(x))
                error = -ESTALE;
        if (error >= 0 && has_rival(x)) {
                coordinator_wait(x->shard->coordinator, barrier, on_barrier);
                return;
        }
        if (error >= 0 && !place(x)) {
                result_store_free(x);
                return;
        }
        n = error < 0 ? error : claim(x);
        if (n <= 0) {
                finish(&x->waiter, n);
                return;
        }
        for (size_t i = 0; i < x->n; i++)
                n_results += (unsigned) (x->items[i].target > 0) + (x->items[i].step_target > 0);
        policy_prepare_expiry(x->shard);
        time_ms = shard_append_time_ms(x->shard);
        p = proposal_new(ENTRY_PRODUCE, n_results + 1);
        if (!p || fill_proposal(x, p, time_ms) < 0) {
                proposal_free(p);
                shard_forget_head(x->shard);
                finish(&x->waiter, -ENOMEM);
                return;
        }
        free_batches(x); /* the proposal has a copy */
        x->room = outputs_choose_room(x->shard, p, x->rows, x->n);
        shard_propose(x->shard, p, time_ms, &x->waiter, finish);
}

static bool are_too_large(const struct result_store *x) {
        _cleanup_(message_freep) Drmq__Proto__GroupSettleRequest *q = NULL;

        return !x->terms &&
               message_unpack_request(&drmq__proto__group_settle_request__descriptor,
                                      x->request->frame.header,
                                      (void **) &q) >= 0 &&
               q->is_too_large;
}

static bool parse(struct result_store *x) {
        const struct frame *f = &x->request->frame;
        const bool is_too_large = are_too_large(x);
        struct byte_reader b;

        if (x->n == 0 || f->table.size != x->n * sizeof(x->rows[0]) || f->body.size == 0 ||
            f->body.size > MESSAGE_BYTES_MAX)
                return false;
        byte_reader_init(&b, f->body.data, f->body.size);
        for (size_t i = 0; i < x->n; i++) {
                struct job_result *result = &x->items[i].result;
                const struct settle_row *row = x->rows + i;
                const uint64_t keep_ms = byte_reader_uleb(&b);

                result->keep_ms = MIN(keep_ms, RESULT_KEEP_MS_MAX);
                result->value = byte_reader_blob(&b, &result->size);
                result->is_too_large = is_too_large;
                if (x->terms)
                        x->items[i].step = byte_reader_blob(&b, &x->items[i].step_size);
                if (b.failed || (keep_ms == 0 && !x->terms) ||
                    result->size > (is_too_large ? 0 : RESULT_BYTES_MAX) ||
                    !settle_row_is_valid(row) || row->kind != SETTLE_ACK ||
                    le64_get(row->first_offset) != le64_get(row->last_offset))
                        return false;
        }
        return byte_reader_left(&b) == 0;
}

/* Returns a group that decides the results of @t only because there is no RESULT_GROUP_DEFAULT, or NULL. If that group
 * has some of the partitions already, it may join the others. */
static const struct group *find_incumbent(struct broker *b, const struct topic *t) {
        const struct group *found = NULL;
        char name[RESULT_NAME_SIZE];

        if (!state_topic(broker_metadata_state(b), result_topic_name(t->name, name)))
                return NULL;
        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const struct shard *s = broker_find_shard(b, broker_shard_of(b, t->partitions[i]));
                const struct group *g = s ? groups_default(s->state, t->partitions[i]->id) : NULL;

                if (g && streq(g->name, RESULT_GROUP_DEFAULT))
                        return NULL;
                found = found ?: g;
        }
        return found;
}

/* I5 */
bool results_admit_group(struct request *r, const char *group, const uint64_t *ids, size_t n) {
        const struct topic *checked = NULL;

        if (!streq(group, RESULT_GROUP_DEFAULT))
                return true;
        for (size_t i = 0; i < n; i++) {
                const struct topic_partition *tp =
                        state_topic_partition(broker_metadata_state(r->broker), ids[i]);

                if (!tp || tp->topic == checked)
                        continue;
                checked = tp->topic;
                if (may_write(r, checked->name) || !find_incumbent(r->broker, checked))
                        continue;
                request_fail(
                        r,
                        DRMQ_ERROR_NOT_PERMITTED,
                        "A new group " RESULT_GROUP_DEFAULT
                        " would take the results of topic \"%s\" from another group, which needs the "
                        "right to write to the topic. Use another name, or delete the other groups",
                        checked->name);
                return false;
        }
        return true;
}

/* I4. Returns false if the request has failed or is deferred. */
static bool apply_terms(struct result_store *x, size_t i) {
        struct request *r = x->request;
        const uint64_t id = le64_get(x->rows[i].partition_id),
                       offset = le64_get(x->rows[i].first_offset);
        struct stored *item = x->items + i;
        const struct topic_partition *tp;
        struct job_terms terms;
        const int k = job_terms_get(r, x->shard, id, offset, handle_result_store, &terms);

        if (k < 0)
                request_fail(
                        r, DRMQ_ERROR_DAMAGED, "Cannot store the result: its job cannot be read");
        if (k != 0)
                return false;
        item->group = terms.group;
        tp = state_topic_partition(broker_metadata_state(r->broker), id);
        if (!tp || item->result.keep_ms <= terms.keep_ms || may_write(r, tp->topic->name))
                return true;
        item->result.keep_ms = terms.keep_ms;
        /* A repeated request may find its job deleted (I2). */
        if (terms.keep_ms > 0 || terms.expires_at_ms == 0)
                return true;
        request_fail(r,
                     DRMQ_ERROR_NOT_PERMITTED,
                     "Job %" PRIu32 ":%" PRIu64
                     " does not ask for a result, so storing one needs the right to "
                     "write to topic \"%s\". Acknowledge the job without a result",
                     tp->number,
                     offset,
                     tp->topic->name);
        return false;
}

void handle_result_store(struct request *r) {
        const size_t n = MIN(r->frame.table.size / sizeof(struct settle_row), (size_t) ROWS_MAX);
        _cleanup_(result_store_freep) struct result_store *x =
                mem_alloc0(sizeof(*x) + n * sizeof(x->items[0]));
        uint64_t ids[ROWS_MAX] = {};

        if (x)
                x->outcomes = new0(struct settle_result, n + 1);
        if (!x || !x->outcomes) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        x->request = r;
        x->rows = (const void *) r->frame.table.data;
        x->n = n;
        if (r->type == FRAME_STEP_STORE &&
            !step_request_unpack(r, handle_result_store, NULL, &x->terms))
                return;
        if (!parse(x)) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request to store results is malformed");
                return;
        }
        for (size_t i = 0; i < n; i++)
                ids[i] = le64_get(x->rows[i].partition_id);
        if (!group_route(r, ids, n, handle_result_store, &x->shard))
                return;
        for (size_t i = 0; i < n; i++)
                if (x->items[i].result.keep_ms > 0 && !apply_terms(x, i))
                        return;
        coordinator_wait(x->shard->coordinator, &x->barrier, on_barrier);
        x = NULL; /* on_barrier() takes it */
}

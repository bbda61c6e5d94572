/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/jobs/steps.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/companions.h"
#include "base/text/job-step.h"
#include "batch/builder.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/groups/outcomes.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/results.h"
#include "drmqd/core/service/produce-once.h"
#include "drmqd/core/service/produce-step.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/step-backlog.h"
#include "steps/format.h"

static void fail_no_memory(struct request *r) {
        request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

static const char *const term_headers[_STEP_TERM_MAX] = {
        [STEP_TOPICS] = STEP_HEADER_TOPICS, [STEP_PARTITIONS] = "drmq-step-partitions",
        [STEP_OWNER] = "drmq-step-owner",   [STEP_OWNER_GROUPS] = "drmq-step-owner-groups",
        [STEP_GROUP] = RESULT_HEADER_GROUP, [STEP_CLIENT] = "drmq-step-client",
        [STEP_STORER] = STEP_HEADER_STORER, [STEP_ORDERED] = "drmq-step-ordered",
        [STEP_PARENT] = "drmq-step-parent", [STEP_COPY] = STEP_HEADER_COPY,
};

const char *step_term(const char *terms, enum step_term which) {
        for (unsigned i = 0; i < which; i++)
                terms += strlen(terms) + 1;
        return terms;
}

static char *take_terms(struct byte_writer *w) {
        char *terms = w->failed ? NULL : mem_dup(w->data, w->size);

        byte_writer_done(w);
        return terms;
}

struct term {
        const void *text;
        size_t size;
};

static char *join_terms(const struct term all[static _STEP_TERM_MAX]) {
        size_t size = _STEP_TERM_MAX;
        char *terms;

        for (unsigned i = 0; i < _STEP_TERM_MAX; i++)
                size += all[i].size;
        terms = mem_alloc0(size);
        for (size_t i = 0, at = 0; terms && i < _STEP_TERM_MAX; at += all[i++].size + 1)
                if (all[i].size > 0)
                        memcpy(terms + at, all[i].text, all[i].size);
        return terms;
}

char *step_terms_parse(const struct record *record) {
        struct term all[_STEP_TERM_MAX] = {};
        struct header_iterator it;
        struct record_header h;

        header_iterator_init(&it, record);
        while (header_iterator_next(&it, &h))
                for (unsigned i = 0; h.value && i < _STEP_TERM_MAX; i++)
                        if (!all[i].text && h.key_size == strlen(term_headers[i]) &&
                            memcmp(h.key, term_headers[i], h.key_size) == 0)
                                all[i] = (struct term){
                                        h.value, strnlen((const char *) h.value, h.value_size)
                                };
        return join_terms(all);
}

char *step_terms_with(const char *terms, enum step_term which, const char *value) {
        struct term all[_STEP_TERM_MAX];

        for (unsigned i = 0; i < _STEP_TERM_MAX; i++) {
                const char *text = i == which ? value : step_term(terms, i);

                all[i] = (struct term){ text, strlen(text) };
        }
        return join_terms(all);
}

/* The owner is written as its kind, '+' if it is vouched for or else ':', and its name. */
bool step_terms_owner(const char *terms, struct owner *ret, bool *ret_is_vouched) {
        const char *text = step_term(terms, STEP_OWNER),
                   *groups = step_term(terms, STEP_OWNER_GROUPS);

        if (strlen(text) < 2 || strlen(text) > 2 + USER_NAME_MAX)
                return false;
        *ret = (struct owner){ .kind = (enum schedule_owner)(text[0] - '0'),
                               .name = text + 2,
                               .groups = groups[0] ? groups : NULL };
        *ret_is_vouched = text[1] == '+';
        return true;
}

const char *step_parent_format(char dest[static STEP_PARENT_SIZE],
                               const struct broker *b,
                               const struct shard *s,
                               uint64_t partition_id,
                               uint64_t offset) {
        const struct state *metadata = broker_metadata_state(b);
        const struct topic_partition *tp = state_topic_partition(metadata, partition_id);
        const struct job_record *job = job_record_at(&s->state->groups.ids, partition_id, offset);

        if (!tp || !job || job->key.hash == 0)
                return NULL;
        (void) snprintf(dest,
                        STEP_PARENT_SIZE,
                        "%016" PRIx64 "/%" PRIu32 ":%" PRIu64,
                        job->key.hash,
                        tp->number,
                        offset);
        return dest;
}

const char *step_parent_with_id(const char *terms, uint64_t hash) {
        const char *parent = step_term(terms, STEP_PARENT);
        char prefix[STEP_PARENT_SIZE];

        (void) snprintf(prefix, sizeof(prefix), "%016" PRIx64 "/", hash);
        return strncmp(parent, prefix, strlen(prefix)) == 0 ? parent + strlen(prefix) : NULL;
}

static void write_text(struct byte_writer *w, const char *text) {
        byte_writer_bytes(w, text, strlen(text));
}

static void write_client(struct byte_writer *w, const struct conn *c) {
        _cleanup_(mem_freep) char *text = owner_format(c);

        write_text(w, text ?: "");
        w->failed |= !text;
}

static char *make_terms(const struct request *r, const Drmq__Proto__StepRequest *q) {
        const struct owner o = owner_of(&r->conn->principal, r->conn->groups);
        struct byte_writer w = {};
        bool is_vouched = false;
        char text[USER_NAME_MAX + 3];

        for (size_t i = 0; i < q->n_topic; i++) {
                write_text(&w, q->topic[i]);
                write_text(&w, " ");
        }
        byte_writer_u8(&w, 0);
        for (size_t i = 0; i < q->n_topic; i++) {
                const struct topic *t = state_topic(broker_metadata_state(r->broker), q->topic[i]);

                (void) snprintf(text, sizeof(text), "%" PRIu32 " ", t ? t->n_partitions : 1);
                write_text(&w, text);
                is_vouched |= !owner_may(r->broker, o, RIGHT_WRITE, q->topic[i]);
        }
        byte_writer_u8(&w, 0);
        (void) snprintf(
                text, sizeof(text), "%c%c%s", '0' + (int) o.kind, is_vouched ? '+' : ':', o.name);
        write_text(&w, text);
        byte_writer_u8(&w, 0);
        write_text(&w, o.groups ?: "");
        byte_writer_u8(&w, 0);
        if (is_vouched)
                write_client(&w, r->conn);
        byte_writer_u8(&w, 0);
        byte_writer_u8(&w, 0); /* STEP_STORER */
        write_text(&w, "1");   /* STEP_ORDERED */
        byte_writer_u8(&w, 0);
        byte_writer_u8(&w, 0); /* STEP_COPY */
        return take_terms(&w);
}

bool partition_has_steps(const struct broker *b, uint64_t partition_id) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), partition_id);

        return tp && step_origin(tp->topic->name);
}

bool steps_need_mark(const struct request *r, uint64_t partition_id) {
        struct grants g;

        if (!r->conn || !partition_has_steps(r->broker, partition_id))
                return false;
        g = conn_grants(r->conn);
        return !grants_vouch_for_steps(&g);
}

/* A mark names a user, so it would lose the limit of a token. */
bool steps_can_mark(const struct request *r) {
        return !conn_grants(r->conn).limit;
}

void steps_mark(const struct request *r,
                struct byte_writer *w,
                uint64_t partition_id,
                uint64_t first,
                uint64_t end) {
        _cleanup_(mem_freep) char *text = owner_format(r->conn);

        if (!text || strlen(text) > STEP_STORER_BYTES_MAX)
                w->failed = true;
        else if (first < end)
                steps_write_mark(w, partition_id, first, end, text);
}

bool step_request_unpack(struct request *r,
                         void (*handler)(struct request *r),
                         Drmq__Proto__StepRequest **ret,
                         char **ret_terms) {
        _cleanup_(message_freep) Drmq__Proto__StepRequest *q = NULL;

        if (!request_unpack(r, &drmq__proto__step_request__descriptor, (void **) &q))
                return false;
        for (size_t i = 0; i < q->n_topic; i++) {
                if (i == STEP_TOPICS_MAX || !topic_name_is_valid(q->topic[i])) {
                        request_fail(
                                r, DRMQ_ERROR_MALFORMED, "The topics of the step are not valid");
                        return false;
                }
                if (!state_topic(broker_metadata_state(r->broker), q->topic[i]) &&
                    request_await_metadata(r, handler))
                        return false;
        }
        *ret_terms = r->conn ? make_terms(r, q) : NULL;
        if (!*ret_terms) {
                fail_no_memory(r);
                return false;
        }
        if (ret)
                *ret = TAKE_PTR(q);
        return true;
}

bool step_target_is_ready(struct request *r, struct shard *s, uint64_t partition_id) {
        const struct partition *p = state_partition(s->state, partition_id);

        if (p && p->steps)
                return true;
        steps_write_claim(coordinator_write(s->coordinator), partition_id);
        request_fail(r, DRMQ_ERROR_BUSY, "The leader is taking over the steps of the queue");
        return false;
}

const struct topic_partition *step_find_target(struct request *r,
                                               struct shard *s,
                                               const struct topic_partition *source,
                                               const char *group) {
        const size_t n_max = STEP_ORIGIN_MAX;
        const struct topic_partition *tp;
        char name[STEP_NAME_SIZE];

        if (strlen(source->topic->name) > n_max || strlen(group) > n_max) {
                request_fail(
                        r,
                        DRMQ_ERROR_INVALID_NAME,
                        "For follow-up jobs and batches, the names of the topic and the group may have at most %zu characters",
                        n_max);
                return NULL;
        }
        if (orphan_origin(step_name(source->topic->name, name))) {
                request_fail(
                        r,
                        DRMQ_ERROR_INVALID_NAME,
                        "Topic %s cannot have follow-up jobs or batches, because the name %s is reserved for the steps of a deleted queue",
                        source->topic->name,
                        name);
                return NULL;
        }
        tp = results_find_target(r, s, source, STEP_PREFIX);
        if (!tp || groups_find(&s->state->groups, tp->id, step_name(group, name)))
                return tp && step_target_is_ready(r, s, tp->id) ? tp : NULL;
        steps_write_claim(coordinator_write(s->coordinator), tp->id);
        group_write_change(coordinator_write(s->coordinator), GROUP_CHANGE_START, name, tp->id, 0);
        request_fail(r,
                     DRMQ_ERROR_BUSY,
                     "Group %s does not exist yet; if this lasts, check the limits on groups",
                     name);
        return NULL;
}

static struct record_header header_of(const char *name, const char *value) {
        return (struct record_header){ .key = (const uint8_t *) name,
                                       .key_size = strlen(name),
                                       .value = (const uint8_t *) value,
                                       .value_size = strlen(value) };
}

enum drmq_error steps_stamp(const struct request *storer,
                            bool is_copy,
                            const struct batch_view *v,
                            struct slice *ret) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = {};
        _cleanup_(mem_freep) char *name = storer ? owner_format(storer->conn) : NULL;
        _cleanup_(mem_freep) struct record_header *headers = NULL;
        const struct batch_seal seal = { .producer_id = v->producer_id,
                                         .producer_epoch = v->producer_epoch,
                                         .base_sequence = v->base_sequence };
        struct header_iterator own;
        struct record m;
        struct builder b;
        size_t n = 0;
        int k;

        if (v->n_records != 1 || v->last_offset_delta != 0 || batch_is_transactional(v))
                return DRMQ_ERROR_NOT_PERMITTED;
        k = batch_iterator_init(&it, v, /* context= */ NULL, BATCH_BYTES_MAX);
        k = k < 0 ? k : batch_iterator_next(&it, &m);
        if (k <= 0)
                return k == -ENOMEM ? DRMQ_ERROR_NO_MEMORY : DRMQ_ERROR_CORRUPT_BATCH;
        headers = name || !storer ? new (struct record_header, (size_t) m.n_headers + 2) : NULL;
        if (!headers)
                return DRMQ_ERROR_NO_MEMORY;
        /* These headers go before the message's own, because only the first header of each name is
         * used. */
        if (storer)
                headers[n++] = header_of(term_headers[STEP_STORER], name);
        if (is_copy)
                headers[n++] = header_of(term_headers[STEP_COPY], "1");
        header_iterator_init(&own, &m);
        for (size_t i = 0; i < m.n_headers && header_iterator_next(&own, headers + n); i++)
                n++;
        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        k = builder_append(
                &b, m.key, m.key_size, m.value, m.value_size, headers, n, m.timestamp_ms);
        if (k >= 0)
                k = builder_seal(&b, &seal, ret);
        builder_done(&b);
        return k >= 0         ? DRMQ_ERROR_NONE
               : k == -ENOMEM ? DRMQ_ERROR_NO_MEMORY
                              : DRMQ_ERROR_TOO_LARGE;
}

int step_pack(const struct step_message *m, int64_t time_ms, struct slice *ret) {
        char group[STEP_NAME_SIZE], keep_ms[21];
        struct record_header headers[1 + _STEP_TERM_MAX];
        struct builder b;
        size_t n = 0;
        int r;

        (void) snprintf(keep_ms, sizeof(keep_ms), "%" PRIu64, RESULT_KEEP_MS_MAX);
        headers[n++] = header_of(RESULT_HEADER_GROUP, step_name(m->group, group));
        headers[n++] = header_of(RESULT_HEADER_KEEP, keep_ms);
        for (unsigned i = 0; i < STEP_GROUP; i++)
                if (i == STEP_TOPICS || step_term(m->terms, i)[0])
                        headers[n++] = header_of(term_headers[i], step_term(m->terms, i));
        if (m->parent)
                headers[n++] = header_of(term_headers[STEP_PARENT], m->parent);
        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        r = builder_append(&b, NULL, 0, m->value, m->size, headers, n, time_ms);
        if (r >= 0)
                r = builder_seal(&b, &SEAL_INIT, ret);
        builder_done(&b);
        return r < 0 ? -ENOMEM : 0;
}

int step_add(struct shard *s,
             const struct step_message *m,
             int64_t time_ms,
             struct slice *ret_batch,
             struct entry_slice *ret) {
        struct batch_view v;

        if (step_pack(m, time_ms, ret_batch) < 0 ||
            batch_view_init(ret_batch->data, ret_batch->size, &v) != 0)
                return -ENOMEM;
        *ret = (struct entry_slice){
                .partition_id = m->partition_id,
                .base_offset = head_next_offset(&s->head, m->partition_id),
                .batch = ret_batch->data,
                .batch_bytes = (uint32_t) ret_batch->size,
        };
        return head_add(
                &s->head, shard_next_ticket(s), m->partition_id, &v, ret->base_offset, time_ms);
}

/* ---- FRAME_STEP_APPEND: a step without an acknowledgement ---- */

struct step_append {
        struct waiter waiter;
        struct request *request;
        struct shard *shard;
        struct produce_keys *keys;
};

/* The key has the place of the step, whether this request or an earlier one has stored it. */
static void on_appended(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct step_append *x = CONTAINER_OF(w, struct step_append, waiter);
        _cleanup_(mem_freep) struct produce_keys *keys = x->keys;
        Drmq__Proto__StepAppendResponse answer = DRMQ__PROTO__STEP_APPEND_RESPONSE__INIT;
        const struct key *k =
                error < 0 ? NULL : produce_keys_find(keys, 0, x->shard, x->shard->state->time_ms);
        const struct topic_partition *tp =
                k && k->n_results > 0
                        ? state_topic_partition(broker_metadata_state(x->request->broker),
                                                k->results->partition_id)
                        : NULL;
        const enum drmq_error code = error < 0 ? broker_outcome(x->shard, error) : DRMQ_ERROR_BUSY;

        if (!tp) {
                request_fail_of(x->request,
                                x->shard->number,
                                code,
                                "Cannot store the batch: %s",
                                drmq_error_text(code));
                return;
        }
        answer.partition = tp->number;
        answer.offset = k->results->offset;
        answer.content_differs = k->fingerprint != 0 && keys->keys->fingerprint != 0 &&
                                 k->fingerprint != keys->keys->fingerprint;
        request_answer(x->request, &answer, NULL, 0, NULL, 0);
}

/* Takes @x. */
static void append(struct step_append *x, const struct step_message *m) {
        _cleanup_(slice_done) struct slice batch = {};
        struct shard *s = x->shard;
        const int64_t time_ms = shard_append_time_ms(s);
        struct proposal *p = proposal_new(ENTRY_PRODUCE, 2);

        if (p && step_add(s, m, time_ms, &batch, p->slices) >= 0 &&
            once_add(p, 1, s, x->keys, time_ms) >= 0) {
                shard_propose(s, p, time_ms, &x->waiter, on_appended);
                return;
        }
        proposal_free(p);
        shard_forget_head(s);
        on_appended(&x->waiter, -ENOMEM);
}

void handle_step_append(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__StepRequest *q = NULL;
        Drmq__Proto__ProduceKey key = DRMQ__PROTO__PRODUCE_KEY__INIT;
        _cleanup_(mem_freep) char *terms = NULL;
        const struct slice body = r->frame.body;
        const struct topic_partition *tp;
        struct step_append *x;
        struct shard *s;

        if (!step_request_unpack(r, handle_step_append, &q, &terms) ||
            !group_route(r, &q->partition_id, 1, handle_step_append, &s))
                return;
        tp = state_topic_partition(broker_metadata_state(r->broker), q->partition_id);
        if (!tp || !r->conn || !group_name_is_valid(q->group) || !q->key[0] ||
            strlen(q->key) > PRODUCE_KEY_BYTES_MAX || body.size == 0 ||
            body.size > MESSAGE_BYTES_MAX) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request to store a step is malformed");
                return;
        }
        key.key = (ProtobufCBinaryData){ strlen(q->key), (uint8_t *) q->key };
        tp = step_forward_admit(r, s, &key) ? step_find_target(r, s, tp, q->group) : NULL;
        if (!tp)
                return;

        key.topic_id = tp->topic->partitions[0]->id;
        key.n_partitions = tp->topic->n_partitions;
        key.fingerprint = q->fingerprint;
        x = new0(struct step_append, 1);
        if (!x || produce_keys_new(r, s, &key, &x->keys) < 0) {
                mem_free(x);
                fail_no_memory(r);
                return;
        }
        x->request = r;
        x->shard = s;
        if (x->keys->has_duplicate)
                shard_wait(s, &x->waiter, x->keys->ticket, on_appended);
        else if (!step_runner_admit_batch(s->steps,
                                          r,
                                          q->partition_id,
                                          body.data[0] == STEP_PART_MARK ? body.size : 0)) {
                mem_free(x->keys);
                mem_free(x);
        } else
                append(x,
                       &(struct step_message){
                               tp->id, q->group, terms, body.data, .size = body.size });
}

/* SPDX-License-Identifier: Apache-2.0 */
/* FRAME_JOB_FIND: where the job with an id is, and what is known of the job at an offset. */
#include "drmqd/core/service/jobs/job-find.h"

#include <inttypes.h>

#include "auth/access-key.h"
#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/text/senders.h"
#include "base/queue-config.h"
#include "batch/task-name.h"
#include "drmqd/core/conn/filter.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/job-call.h"
#include "drmqd/core/service/jobs/job-count.h"
#include "drmqd/core/service/produce-keys.h"
#include "proto/table.h"
#include "state/groups/dead-letter.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/groups/settings/queues.h"

struct job_key job_key_of(const char *user, const void *id, size_t size) {
        uint8_t hash[AUTH_PROOF_BYTES];

        key_sha256(id, size, hash);
        return (struct job_key){ le64_load(hash) ?: 1,
                                 le32_load(hash + 8),
                                 crc32c(0, user, strlen(user)) };
}

/* ---- Retries ---- */

struct id_claim
job_retry_claim(const struct shard *s, uint64_t partition_id, uint64_t offset, const char *group) {
        const struct groups *gs = &s->state->groups;
        const struct job_record *r = job_record_at(
                &gs->ids, partition_id, job_first_offset(gs, partition_id, offset, group));

        if (!r)
                return (struct id_claim){};
        return (struct id_claim){ .key = r->key,
                                  .own_partition_id = partition_id,
                                  .own_offset = job_record_first(&gs->ids, partition_id, r)->offset,
                                  .asks_others = true };
}

bool job_retry_has_rival(const struct id_claim *claims, size_t i) {
        const struct id_claim *x = claims + i;

        for (const struct id_claim *other = claims; x->key.hash != 0 && other < x; other++)
                if (job_keys_match(&other->key, &x->key) && !other->is_held &&
                    (other->own_partition_id != x->own_partition_id ||
                     other->own_offset != x->own_offset))
                        return true;
        return false;
}

int job_link(struct broker *b,
             struct shard *s,
             struct proposal *p,
             struct byte_writer *w,
             struct job_retry retry) {
        const struct state *metadata = broker_metadata_state(b);
        const struct topic *t = state_topic_partition(metadata, retry.partition_id)->topic;
        const struct id_claim claim =
                job_retry_claim(s, retry.partition_id, retry.offset, retry.group);
        struct group *g = groups_find(&s->state->groups, retry.partition_id, retry.group);

        if (!g)
                return 0;
        tally_write_retry(w, g, s->state, retry.offset, retry.new_offset);
        if (claim.key.hash != 0)
                job_write_rules(w, &s->state->groups.ids);
        job_write_link(w,
                       retry.partition_id,
                       retry.offset,
                       retry.new_offset,
                       retry.group,
                       g == job_deciding_group(s, retry.partition_id, retry.result_group));
        if (claim.key.hash != 0 && !p->keys && !(p->keys = new (struct key_hash, JOB_CHANGE_MAX)))
                return -ENOMEM;
        return id_guard_note(p, s, t->partitions[0]->id, &claim.key);
}

/* Returns the partition of a redrive and sets its group, or returns NULL if the request's origins are not valid. */
static const struct topic_partition *redrive_target(const struct request *r,
                                                    const struct shard *s,
                                                    const Drmq__Proto__ProduceRequest *q,
                                                    uint64_t partition_id,
                                                    char group[static TOPIC_NAME_MAX + 1]) {
        const struct state *metadata = broker_metadata_state(r->broker);
        const struct settle_row *row = (const void *) q->settle.data;
        const struct topic_partition *letters = state_topic_partition(
                metadata, q->settle.len > 0 ? le64_get(row->partition_id) : q->letter_partition_id);
        const struct topic_partition *tp = state_topic_partition(metadata, partition_id);
        const char *topic = letters ? dead_letter_split(letters->topic->name, group) : NULL;
        const struct job_run *run;

        if (!tp || !letters || q->n_origin > (q->once ? 1 : JOB_CHANGE_MAX) ||
            !topic_had_partition(tp->topic, tp->number, q->origin_partition_id) ||
            (q->settle.len == 0 && r->conn && !filter_shows_content(r->conn, letters->id)))
                return NULL;
        if (topic && streq(topic, tp->topic->name))
                return tp;
        /* Any sender can put a letter into an SQS dead-letter queue, so the job must be known to be dead. */
        memcpy(group, QUEUE_GROUP, sizeof(QUEUE_GROUP));
        run = job_run_find(&s->state->groups.ids, partition_id, q->origin[0], group);
        return queue_dead_target(metadata, tp->topic) == letters->topic && q->n_origin == 1 &&
                               run && run->outcome == JOB_RUN_DEAD && run->last == q->origin[0]
                       ? tp
                       : NULL;
}

bool job_redrive_admit(struct request *r,
                       struct shard *s,
                       const Drmq__Proto__ProduceRequest *q,
                       uint64_t partition_id,
                       void (*handler)(struct request *r)) {
        char group[TOPIC_NAME_MAX + 1];
        const struct topic_partition *tp = redrive_target(r, s, q, partition_id, group);
        struct id_claim claims[JOB_CHANGE_MAX];

        if (!tp)
                return true;
        for (size_t i = 0; i < q->n_origin; i++)
                claims[i] = job_retry_claim(s, tp->id, q->origin[i], group);
        if (!id_guard_check(
                    r,
                    &(struct id_guard){
                            s, tp->topic->partitions[0]->id, .group = group, .replaces = true },
                    claims,
                    q->n_origin,
                    handler))
                return false;
        for (size_t i = 0; i < q->n_origin; i++)
                if (claims[i].is_held || job_retry_has_rival(claims, i)) {
                        request_fail(
                                r,
                                DRMQ_ERROR_INVALID_ARGUMENT,
                                "The id of job %" PRIu32 ":%" PRIu64
                                " names another unfinished job. Try again when that has finished",
                                tp->number,
                                q->origin[i]);
                        return false;
                }
        return true;
}

int job_link_redriven(const struct request *request,
                      struct shard *s,
                      struct proposal *p,
                      struct byte_writer *w,
                      const Drmq__Proto__ProduceRequest *q,
                      unsigned n_slices) {
        const struct entry_slice *slices = p->slices;
        char group[TOPIC_NAME_MAX + 1];
        const struct topic_partition *tp =
                q->n_origin > 0 ? redrive_target(request, s, q, slices->partition_id, group) : NULL;
        size_t i = 0;

        if (!tp || job_links_are_full(s->state))
                return 0;
        for (const struct entry_slice *x = slices;
             x < slices + n_slices && x->partition_id == tp->id;
             x++) {
                _cleanup_(batch_iterator_done) struct batch_iterator it = {};
                struct job_terms terms;
                struct record record;
                struct batch_view v;
                int r;

                r = batch_view_init(x->batch, x->batch_bytes, &v)
                            ?: batch_iterator_init(&it, &v, /* context= */ NULL, BATCH_BYTES_MAX);
                if (r < 0)
                        return r == -ENOMEM ? r : 0;
                for (uint64_t at = x->base_offset;
                     i < q->n_origin && batch_iterator_next(&it, &record) > 0;
                     at++) {
                        job_terms_parse(&record, &terms);
                        if (job_link(request->broker,
                                     s,
                                     p,
                                     w,
                                     (struct job_retry){
                                             tp->id, q->origin[i++], at, group, terms.group }) < 0)
                                return -ENOMEM;
                }
        }
        return 0;
}

/* ---- The request ---- */

static void respond(struct request *r, Drmq__Proto__FoundJob **rows, size_t n) {
        Drmq__Proto__JobFindResponse response = DRMQ__PROTO__JOB_FIND_RESPONSE__INIT;

        response.job = rows;
        response.n_job = n;
        request_answer(r, &response, NULL, 0, NULL, 0);
}

/* Returns the newest record of the senders. Without any, it prefers that of @key's sender to anyone's. */
static const struct job_record *find_record(const struct shard *s,
                                            uint64_t partition_id,
                                            struct job_key key,
                                            const struct senders *senders) {
        const struct job_record *newest = NULL;

        if (senders->n == 0)
                return job_record_find(
                        &s->state->groups.ids, partition_id, &key, /* any_sender= */ true);
        for (size_t i = 0; i < senders->n; i++) {
                const struct job_record *r;

                key.sender = job_key_of(senders->names[i], "", 0).sender;
                r = job_record_find(
                        &s->state->groups.ids, partition_id, &key, /* any_sender= */ false);
                if (r && (!newest || r->offset > newest->offset))
                        newest = r;
        }
        return newest;
}

static void
find_id(struct request *r, const struct shard *s, const Drmq__Proto__JobFindRequest *q) {
        _cleanup_(mem_freep) Drmq__Proto__FoundJob *all =
                new (Drmq__Proto__FoundJob, q->n_partition_id);
        _cleanup_(mem_freep) Drmq__Proto__FoundJob **rows =
                new (Drmq__Proto__FoundJob *, q->n_partition_id);
        const struct job_key key = job_key_of(
                r->conn ? produce_keys_user(&r->conn->principal) : "", q->id.data, q->id.len);
        const uint64_t now_ms = (uint64_t) shard_now_ms(s);
        struct senders senders;

        if (!senders_parse(q->senders, &senders)) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The list of senders is malformed");
                return;
        }
        if (!all || !rows) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        for (size_t i = 0; i < q->n_partition_id; i++) {
                const struct job_record *record = find_record(s, q->partition_id[i], key, &senders);

                drmq__proto__found_job__init(rows[i] = all + i);
                all[i].complete_ms =
                        now_ms - MIN(now_ms, job_ids_horizon_ms(s->state, q->partition_id[i]));
                if (!record)
                        continue;
                all[i].is_found = true;
                all[i].is_own = senders.n > 0 || job_keys_match(&record->key, &key);
                all[i].first_offset = all[i].offset =
                        job_record_first(&s->state->groups.ids, q->partition_id[i], record)->offset;
                all[i].sent_ms = record->sent_ms;
        }
        respond(r, rows, q->n_partition_id);
}

static int visit(struct job_call *call, struct job_item *item, const struct record *record) {
        const struct run_text task = record_run_name(record).task;

        job_terms_parse(record, &item->terms);
        item->row.time_ms = record->timestamp_ms;
        call->extra = mem_strndup(task.p ?: "", task.n);
        return call->extra ? 0 : -ENOMEM;
}

/* Returns the name of the group to report on: the one that was asked for, or else the one that decides. */
static const char *group_of(const struct job_call *call) {
        const Drmq__Proto__JobFindRequest *q = call->message;
        const struct job_run *run = job_run_find(
                &call->shard->state->groups.ids, call->partition_id, q->offset, /* group= */ NULL);
        const struct group *g =
                job_deciding_group(call->shard, call->partition_id, call->items->terms.group);

        return q->group[0] ? q->group : run ? run->group : g ? g->name : "";
}

static void describe(struct job_call *owned) {
        _cleanup_(job_call_freep) struct job_call *call = owned;
        const Drmq__Proto__JobFindRequest *q = call->message;
        const struct groups *gs = &call->shard->state->groups;
        const char *group = group_of(call);
        const uint64_t offset = job_last_offset(gs, call->partition_id, q->offset, group);
        const struct job_run *run = job_run_find(&gs->ids, call->partition_id, offset, group);
        const struct job_record *record =
                job_record_at(&gs->ids, call->partition_id, run ? run->first : offset);
        const struct run_text id = job_id_text(&gs->ids, call->partition_id, offset);
        struct group *g = groups_find(gs, call->partition_id, group);
        Drmq__Proto__FoundJob row = DRMQ__PROTO__FOUND_JOB__INIT, *rows = &row;
        const struct waiting *w;
        const struct lease *l;

        row.first_offset = run ? run->first : offset;
        row.offset = offset;
        row.sent_ms = (record ? record->sent_ms : 0)
                              ?: (uint64_t) MAX(call->items->row.time_ms, INT64_C(0));
        row.task = (char *) (record && record->task ? record->task : call->extra ?: "");
        row.id = (ProtobufCBinaryData){ id.n, (uint8_t *) id.p };
        if (call->request->conn &&
            filter_shows_group(call->request->conn, group, call->partition_id))
                row.group = (char *) group;
        if (run) {
                row.worker = (char *) (run->worker ?: "");
                row.started_ms = run->started_ms;
                row.ended_ms = run->ended_ms;
                row.attempts = run->attempt;
                row.n_retries = run->n_retries;
                row.is_done = run->outcome == JOB_RUN_DONE;
                row.is_dead = run->outcome == JOB_RUN_DEAD;
                /* A letter is reported as deleted only if it was on this shard, because the state
                 * of other shards is not known here. */
                row.is_letter_deleted =
                        row.is_dead &&
                        state_partition(call->shard->state, run->letter_partition_id) &&
                        !dead_letter_is_left(
                                call->shard->state, run->letter_partition_id, run->letter_offset);
        }

        l = g && job_state(g, row.offset) == JOBS_RUNNING ? group_lease(g, row.offset) : NULL;
        w = g ? group_waiting(g, row.offset) : NULL;
        if (l)
                row.worker = l->member->name;
        else if (w && w->state == WAITING_DELAYED)
                row.due_ms = (uint64_t) w->due_ms;
        else if (call->items->not_before_ms > shard_now_ms(call->shard) &&
                 (!g || job_state(g, row.offset) == JOBS_DELAYED))
                row.due_ms = (uint64_t) call->items->not_before_ms;
        if (filter_hides_group(call->request->conn, group, call->partition_id))
                row.worker = row.group = (char *) "";
        respond(call->request, &rows, 1);
}

void handle_job_find(struct request *r) {
        _cleanup_(message_freep) void *message = NULL;
        Drmq__Proto__FoundJob row = DRMQ__PROTO__FOUND_JOB__INIT, *rows = &row;
        const Drmq__Proto__JobFindRequest *q;
        struct job_call *call;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__job_find_request__descriptor, &message))
                return;
        q = message;
        if (q->n_partition_id == 0 || q->id.len > PRODUCE_KEY_BYTES_MAX ||
            q->n_partition_id > (q->id.len > 0 ? PARTITIONS_PER_TOPIC_MAX : 1)) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request to find a job is malformed");
                return;
        }
        if (!group_route(r, q->partition_id, q->n_partition_id, handle_job_find, &s) ||
            request_await(r, AWAITED_SHARDS, &s->number, 1, handle_job_find))
                return;
        if (q->id.len > 0) {
                find_id(r, s, q);
                return;
        }
        if (q->count_end > 0) {
                job_count_respond(r, s, q);
                return;
        }

        row.offset = job_last_offset(
                &s->state->groups, q->partition_id[0], q->offset, q->group[0] ? q->group : NULL);
        if (!q->with_details) {
                respond(r, &rows, 1);
                return;
        }
        call = job_call_new(r, &message, q->partition_id[0], /* group= */ "", 1, handle_job_find);
        if (!call)
                return;
        call->items[call->n_items++].offset = row.offset;
        call->visit = visit;
        call->on_read = describe;
        job_call_read(call);
}

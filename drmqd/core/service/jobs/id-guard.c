/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of id-guard.h. */
#include "drmqd/core/service/jobs/id-guard.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/abandoned.h"
#include "drmqd/core/service/jobs/id-moves.h"
#include "drmqd/core/service/jobs/job-call.h"
#include "proto/table.h"
#include "state/groups/jobs/replacements.h"

#define INQUIRY_TIMEOUT_USEC (3 * USEC_PER_SEC)
/* Longer than a send takes from the id's home to its own shard, including the client's retries by default. */
#define CONTESTED_USEC USEC_PER_MINUTE
/* An unfinished job is among the newest jobs of its id, but each retry by another group adds a record after it. */
#define JOBS_EXAMINED 16u
#define RECORDS_EXAMINED 4096u

/* ---- The shard's own jobs ---- */

struct scope {
        const struct id_guard *guard;
        const struct topic *topic;
        const struct topic_partition **partitions; /* those with records on this shard */
        size_t n_partitions;
        bool defers; /* I4 */
};

static void scope_done(struct scope *x) {
        mem_free(x->partitions);
}

/* Returns false if the request has failed. */
static bool scope_init(struct scope *x, struct request *r, const struct id_guard *guard) {
        const struct topic_partition *home =
                state_topic_partition(broker_metadata_state(r->broker), guard->topic_id);

        *x = (struct scope){ .guard = guard, .topic = home ? home->topic : NULL };
        x->partitions = home ? new (const struct topic_partition *, x->topic->n_partitions) : NULL;
        if (!x->partitions) {
                request_fail(r,
                             home ? DRMQ_ERROR_NO_MEMORY : DRMQ_ERROR_UNKNOWN_PARTITION,
                             home ? "The node is out of memory" : "The topic does not exist");
                return false;
        }
        for (uint32_t i = 0; i < x->topic->n_partitions; i++) {
                const struct topic_partition *tp = x->topic->partitions[i];

                if (job_records_mark(&guard->shard->state->groups.ids, tp->id) != 0 &&
                    (!guard->is_ordinary || partition_is_queue(guard->shard, tp)))
                        x->partitions[x->n_partitions++] = tp;
        }
        return true;
}

bool job_is_unfinished(const struct shard *s,
                       uint64_t partition_id,
                       struct group *g,
                       uint64_t offset) {
        const struct partition *p = state_partition(s->state, partition_id);
        const struct groups *gs = &s->state->groups;
        struct offsets *cancelled = jobs_cancelled(&gs->jobs, partition_id);
        uint64_t end;
        const struct job_run *run =
                g ? job_run_find(&gs->ids, partition_id, offset, g->name) : NULL;

        if (run)
                offset = run->last;
        if (g && job_state(g, offset) == JOBS_RUNNING)
                return true;
        if (offset >= p->next_offset ||
            partition_live_run(p, offset, shard_now_ms(s), &end) != offset)
                return false;
        if (!g)
                return !cancelled || !offsets_has(cancelled, offset);
        /* Behind an open transaction, a job has no state yet. */
        return offset < partition_stable_offset(p) ? job_state(g, offset) != JOBS_NONE
                                                   : !job_is_finished(g, offset);
}

/* Notes a finished job as a candidate for claim->ended. A replaced job is skipped, because its
 * successor has the id. So is a job of another sender, with the effect that a change of the topic's
 * de-duplication scope forgets the ids of finished jobs. */
static void note_ended(const struct shard *s,
                       const struct topic_partition *tp,
                       const struct job_record *job,
                       struct id_claim *claim) {
        const uint64_t age_ms =
                (uint64_t) MAX(shard_now_ms(s) - (int64_t) job->sent_ms, INT64_C(0));

        if (job->key.sender != claim->key.sender ||
            age_ms > (uint64_t) s->state->keys.window.age_ms ||
            job_was_replaced(s, tp->id, job->offset))
                return;
        ended_job_merge(&claim->ended,
                        (struct ended_job){
                                1 + (uint32_t) MIN(age_ms, (uint64_t) RANK_ABANDONED - 2) +
                                        (job_is_abandoned(s, tp, job->offset) ? RANK_ABANDONED : 0),
                                tp->number,
                                job->offset });
}

static void find_holder_in(const struct id_guard *guard,
                           const struct topic_partition *tp,
                           struct id_claim *claim) {
        const struct shard *s = guard->shard;
        const struct groups *gs = &s->state->groups;
        uint64_t end = UINT64_MAX;

        for (unsigned i = 0, n_jobs = 0;
             i < RECORDS_EXAMINED && n_jobs < JOBS_EXAMINED && !claim->is_held;
             i++) {
                const struct job_record *r =
                        guard->replaces ? job_predecessor(&gs->ids, tp->id, &claim->key, end)
                                        : job_record_before(&gs->ids, tp->id, &claim->key, end);
                struct group *other;

                if (!r)
                        return;
                end = r->offset;
                other = guard->group ? groups_find(gs, tp->id, guard->group) : NULL;
                claim->partition = tp->number;
                claim->offset = job_record_first(&gs->ids, tp->id, r)->offset;
                n_jobs += claim->offset == r->offset;
                claim->is_held =
                        (tp->id != claim->own_partition_id || claim->offset != claim->own_offset) &&
                        (job_is_unfinished(
                                 s, tp->id, job_deciding_group(s, tp->id, /* group= */ 0), end) ||
                         (other && job_is_unfinished(s, tp->id, other, end)));
                if (guard->reports_ended && !claim->is_held && claim->offset == r->offset)
                        note_ended(s, tp, r, claim);
        }
}

static struct key_hash head_hash(uint64_t topic_id, const struct job_key *key) {
        struct key_hash h;

        le64_store(h.bytes, key->hash ^ topic_id);
        le64_store(h.bytes + 8, (uint64_t) key->more_hash << 32 | key->sender);
        return h;
}

int id_guard_note(struct proposal *p,
                  struct shard *s,
                  uint64_t topic_id,
                  const struct job_key *key) {
        if (key->hash == 0)
                return 0;
        p->keys[p->n_keys] = head_hash(topic_id, key);
        return head_add_key(&s->head, shard_next_ticket(s), p->keys + p->n_keys++);
}

/* Returns false if a job with the id is in flight (I1). */
static bool find_holder(const struct scope *x, struct id_claim *claim) {
        const struct key_hash hash = head_hash(x->guard->topic_id, &claim->key);
        const struct job_key anyones = job_key_shared(claim->key);
        const struct key_hash shared = head_hash(x->guard->topic_id, &anyones);
        struct head *head = &x->guard->shard->head;

        if (claim->is_stored_id)
                return id_claim_find_stored(x->guard->shard, claim);
        claim->is_held = false;
        claim->ended = (struct ended_job){};
        for (size_t i = 0; i < x->n_partitions && !claim->is_held; i++)
                find_holder_in(x->guard, x->partitions[i], claim);
        return claim->is_held || (head_key_ticket(head, &hash) == 0 &&
                                  (!x->guard->yields || head_key_ticket(head, &shared) == 0));
}

static void fail_contended(struct request *r) {
        request_fail(r, DRMQ_ERROR_BUSY, "Another job with the same id is being stored");
}

/* ---- Inquiries ---- */

struct question {
        struct node_call call;
        struct inquiry *inquiry;
};

struct inquiry {
        struct request_part part;
        struct list link; /* broker.id_inquiries */
        struct request *request;
        void (*handler)(struct request *r);
        uint64_t shard, topic_id, term, split_id;
        uint32_t n_partitions;
        bool is_ordinary, is_void, leaves_marks, defers;
        enum drmq_error error; /* of a question, which went to failed_shard */
        uint64_t failed_shard;
        struct job_id_row *rows; /* sorted; their results follow in the same allocation */
        size_t n_rows, n_pending, n_questions, n_allocated;
        struct question questions[] _counted_by_(n_allocated);
};

static struct job_id_row row_of(const struct job_key *key) {
        return (struct job_id_row){ .hash = le64_of(key->hash),
                                    .more_hash = le32_of(key->more_hash),
                                    .sender = le32_of(key->sender) };
}

static struct job_id_row question_of(const struct id_claim *claim, bool leaves_marks) {
        struct job_id_row row = row_of(&claim->key);

        if (claim->is_stored_id) {
                row.kind = le32_of(leaves_marks && claim->moving_owner > 0 ? JOB_ID_MOVING
                                                                           : JOB_ID_STORED);
                row.end_offset = le64_of(claim->moving_owner);
                row.partition = le32_of(claim->partition);
        }
        return row;
}

/* Whether I2 and I3 apply to the row. */
static bool is_exclusive(const struct job_id_row *row, bool is_ordinary) {
        return !is_ordinary || le32_get(row->kind) != JOB_ID_UNFINISHED;
}

static int row_compare(const void *a, const void *b) {
        return memcmp(a, b, offsetof(struct job_id_row, end_offset));
}

static struct job_id_row *inquiry_find(const struct inquiry *q, const struct job_id_row *row) {
        return bsearch(row, q->rows, q->n_rows, sizeof(*row), row_compare);
}

static void inquiry_free(struct request_part *part) {
        struct inquiry *q = CONTAINER_OF(part, struct inquiry, part);

        for (size_t i = 0; i < q->n_questions; i++)
                node_call_cancel(&q->questions[i].call);
        list_remove(&q->link);
        mem_free(q->rows);
        mem_free(q);
}

static void inquiry_advance(struct inquiry *q) {
        struct request *r = q->request;

        if (--q->n_pending > 0)
                return;
        r->awaited &= ~(unsigned) AWAITED_GROUPS; /* that barrier has passed */
        if (!request_is_wanted(r))
                request_drop(r);
        else if (r->broker->stage != BROKER_SERVING)
                request_fail(r, DRMQ_ERROR_STOPPING, "The node is stopping");
        else
                q->handler(r);
}

/* Returns 0 unless the row of a response describes a job that has ended. */
static uint32_t rank_of(const struct job_id_row *question, const struct job_id_row *response) {
        return le32_get(question->kind) == JOB_ID_UNFINISHED ? le32_get(response->kind) : 0;
}

static bool is_preferred(const struct job_id_row *question,
                         const struct job_id_row *response,
                         const struct job_id_row *best) {
        if (le64_get(best->end_offset) == 0)
                return true;
        if (rank_of(question, response) != rank_of(question, best))
                return rank_of(question, response) < rank_of(question, best);
        return le32_get(question->partition) == le32_get(response->partition);
}

static void on_response(struct node_call *c, struct node_response *response) {
        struct inquiry *q = CONTAINER_OF(c, struct question, call)->inquiry;
        const struct job_id_row *held = (const void *) response->table.data;

        if (response->error != DRMQ_ERROR_NONE) {
                q->error = response->error;
                q->failed_shard = c->shard;
                q->is_void |= q->defers && response->error == DRMQ_ERROR_BUSY;
        }
        for (size_t i = 0; i < response->table.size / sizeof(*held); i++) {
                struct job_id_row *row = inquiry_find(q, held + i);

                if (row && is_preferred(row, held + i, row + q->n_rows))
                        row[q->n_rows] = held[i];
        }
        inquiry_advance(q);
}

/* @ids has room for the topic's partitions. */
static void ask_shard(struct inquiry *q, const struct scope *x, uint64_t shard, uint64_t *ids) {
        Drmq__Proto__JobIdsRequest m = DRMQ__PROTO__JOB_IDS_REQUEST__INIT;
        struct question *question = q->questions + q->n_questions++;
        struct broker *b = q->request->broker;

        m.partition_id = ids;
        for (uint32_t i = 0; i < x->topic->n_partitions; i++)
                if (broker_shard_of(b, x->topic->partitions[i]) == shard)
                        ids[m.n_partition_id++] = x->topic->partitions[i]->id;
        m.topic_id = q->topic_id;
        m.from_shard = q->shard;
        m.group = (char *) (x->guard->group ?: "");
        m.is_ordinary = q->is_ordinary;
        m.defers = q->defers;
        m.replaces = x->guard->replaces;
        m.reports_ended = x->guard->reports_ended;
        *question = (struct question){ .call.on_done = on_response, .inquiry = q };
        q->n_pending++;
        node_call_start(b,
                        &question->call,
                        &(struct node_request){ .shard = shard,
                                                .type = FRAME_JOB_IDS,
                                                .message = &m,
                                                .table = q->rows,
                                                .table_bytes = q->n_rows * sizeof(*q->rows),
                                                .timeout_usec = INQUIRY_TIMEOUT_USEC });
}

static bool is_open(const struct id_claim *claim) {
        return claim->key.hash != 0 && claim->asks_others && !claim->is_held;
}

/* A request's second inquiry leaves marks. Return: 0 the topic has no other shard; 1 the request is deferred; -ENOMEM. */
static int inquire(struct request *r,
                   const struct scope *x,
                   const struct id_claim *claims,
                   size_t n,
                   void (*handler)(struct request *r)) {
        _cleanup_(shard_set_done) struct shard_set shards = {};
        _cleanup_(mem_freep) struct job_id_row *rows = NULL;
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        const struct shard *s = x->guard->shard;
        struct inquiry *q;

        for (uint32_t i = 0; i < x->topic->n_partitions; i++) {
                const uint64_t shard = broker_shard_of(r->broker, x->topic->partitions[i]);

                if (shard != s->number && shard_set_add(&shards, shard) < 0)
                        return -ENOMEM;
        }
        if (shards.n == 0)
                return 0;
        rows = new0(struct job_id_row, 2 * n);
        ids = new (uint64_t, x->topic->n_partitions);
        q = rows && ids ? mem_alloc(sizeof(*q) + shards.n * sizeof(q->questions[0])) : NULL;
        if (!q)
                return -ENOMEM;
        *q = (struct inquiry){
                .part.free = inquiry_free,
                .request = r,
                .handler = handler,
                .shard = s->number,
                .topic_id = x->guard->topic_id,
                .term = raft_term(s->raft),
                .split_id = s->state->moved.split_id,
                .n_partitions = x->topic->n_partitions,
                .is_ordinary = x->guard->is_ordinary,
                .defers = x->defers,
                .leaves_marks = r->id_inquiry != NULL,
                .rows = TAKE_PTR(rows),
                .n_pending = 1,
                .n_allocated = shards.n,
        };
        for (size_t i = 0; i < n; i++)
                if (is_open(claims + i))
                        q->rows[q->n_rows++] = question_of(claims + i, q->leaves_marks);
        qsort(q->rows, q->n_rows, sizeof(*q->rows), row_compare);
        if (r->id_inquiry)
                inquiry_free(r->id_inquiry);
        r->id_inquiry = &q->part;
        list_append(&r->broker->id_inquiries, &q->link);
        for (size_t i = 0; i < shards.n; i++)
                ask_shard(q, x, shards.numbers[i], ids);
        inquiry_advance(q);
        return 1;
}

/* Returns false if the request has failed. */
static bool
take_results(struct request *r, const struct scope *x, struct id_claim *claims, size_t n) {
        const struct inquiry *q = CONTAINER_OF(r->id_inquiry, struct inquiry, part);
        const struct shard *s = x->guard->shard;
        const bool is_valid = !q->is_void && q->error == DRMQ_ERROR_NONE && q->shard == s->number &&
                              q->term == raft_term(s->raft) &&
                              q->split_id == s->state->moved.split_id &&
                              q->n_partitions == x->topic->n_partitions; /* I2, I3 */

        for (struct id_claim *claim = claims; claim < claims + n; claim++) {
                const struct job_id_row wanted = row_of(&claim->key), *row;
                struct ended_job found = {};

                if (!is_open(claim))
                        continue;
                row = inquiry_find(q, &wanted);
                if (row && le64_get(row[q->n_rows].end_offset) > 0) {
                        found = (struct ended_job){ rank_of(row, row + q->n_rows),
                                                    le32_get(row[q->n_rows].partition),
                                                    le64_get(row[q->n_rows].end_offset) - 1 };
                        claim->is_held = found.rank == 0;
                }
                ended_job_merge(&claim->ended, found);
                if (claim->is_held) {
                        claim->partition = found.partition;
                        claim->offset = found.offset;
                } else if ((!q->is_ordinary || claim->is_stored_id) && (!row || !is_valid)) {
                        if (q->error == DRMQ_ERROR_NONE || q->error == DRMQ_ERROR_BUSY)
                                fail_contended(r);
                        else
                                request_fail(r,
                                             DRMQ_ERROR_BUSY,
                                             "Cannot ask shard %" PRIu64
                                             " whether it has a job with the same id: %s",
                                             q->failed_shard,
                                             drmq_error_text(q->error));
                        return false;
                } else if (q->is_void && x->guard->stores) { /* I4 */
                        fail_contended(r);
                        return false;
                }
        }
        return true;
}

/* Most sends that would move an id are duplicates, so the first inquiry writes nothing. */
static bool needs_marks(const struct request *r, const struct id_claim *claims, size_t n) {
        bool moves = false;

        for (size_t i = 0; i < n; i++) {
                if (claims[i].is_held) /* the request stores nothing */
                        return false;
                moves |= claims[i].moving_owner > 0;
        }
        return moves && !CONTAINER_OF(r->id_inquiry, struct inquiry, part)->leaves_marks;
}

static usec_t *contested_until(struct broker *b, uint64_t topic_id) {
        return b->id_contested_usec + topic_id % ELEMENTSOF(b->id_contested_usec);
}

/* I4 */
static bool must_defer(struct request *r, const struct id_guard *guard) {
        if (r->id_inquiry)
                return CONTAINER_OF(r->id_inquiry, struct inquiry, part)->defers;
        return guard->is_ordinary && guard->stores &&
               io_now(r->broker->io) < *contested_until(r->broker, guard->topic_id);
}

bool id_guard_check(struct request *r,
                    const struct id_guard *guard,
                    struct id_claim *claims,
                    size_t n,
                    void (*handler)(struct request *r)) {
        _cleanup_(scope_done) struct scope x = {};
        bool needs_others = false, has_stored_id = false;
        int k;

        if (!scope_init(&x, r, guard))
                return false;
        x.defers = must_defer(r, guard);
        for (size_t i = 0; i < n; i++) {
                claims[i].asks_others |= x.defers;
                if (claims[i].key.hash != 0 && !find_holder(&x, claims + i)) {
                        fail_contended(r);
                        return false;
                }
                needs_others |= is_open(claims + i);
                has_stored_id |= claims[i].is_stored_id;
        }
        if (!needs_others || (guard->is_ordinary && !has_stored_id && !x.defers &&
                              !partition_is_queue(guard->shard, x.topic->partitions[0])))
                return true;
        if (r->id_inquiry && !take_results(r, &x, claims, n))
                return false;
        if (r->id_inquiry && !needs_marks(r, claims, n))
                return true;
        k = inquire(r, &x, claims, n, handler);
        if (k < 0)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        return k == 0;
}

/* ---- The questions of other shards ---- */

/* I2, I4. Returns whether the asking shard may go on with the id. */
static bool gives_way(struct broker *b,
                      const struct shard *s,
                      const Drmq__Proto__JobIdsRequest *m,
                      const struct job_id_row *row) {
        const bool defers = !is_exclusive(row, m->is_ordinary);

        LIST_FOREACH(&b->id_inquiries, q, struct inquiry, link) {
                if (q->shard != s->number || q->topic_id != m->topic_id || q->is_void ||
                    !inquiry_find(q, row))
                        continue;
                if (is_exclusive(row, q->is_ordinary) && (defers || q->shard < m->from_shard))
                        return false;
                q->is_void = !defers;
        }
        return true;
}

static void answer_ids(struct request *r, bool has_marks);

static void answer_marked_ids(struct request *r) {
        answer_ids(r, /* has_marks= */ true);
}

void handle_job_ids(struct request *r) {
        answer_ids(r, /* has_marks= */ false);
}

static void answer_ids(struct request *r, bool has_marks) {
        _cleanup_(message_freep) Drmq__Proto__JobIdsRequest *m = NULL;
        Drmq__Proto__JobIdsResponse response = DRMQ__PROTO__JOB_IDS_RESPONSE__INIT;
        _cleanup_(byte_writer_done) struct byte_writer held = {};
        const struct job_id_row *rows = (const void *) r->frame.table.data;
        _cleanup_(scope_done) struct scope x = {};
        bool must_lead = false;
        struct id_guard guard;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__job_ids_request__descriptor, (void **) &m))
                return;
        if (m->n_partition_id == 0 || r->frame.table.size % sizeof(*rows) != 0) {
                request_fail(
                        r, DRMQ_ERROR_MALFORMED, "The request for the ids of jobs is malformed");
                return;
        }
        for (size_t i = 0; i < r->frame.table.size / sizeof(*rows); i++)
                must_lead |= is_exclusive(rows + i, m->is_ordinary);
        if (!group_route(r, m->partition_id, m->n_partition_id, handle_job_ids, &s) ||
            (must_lead && request_await(r, AWAITED_SHARDS, &s->number, 1, handle_job_ids)) ||
            (!has_marks && !id_marks_log(r, s, answer_marked_ids)))
                return;
        guard = (struct id_guard){ s,
                                   m->topic_id,
                                   m->group[0] ? m->group : NULL,
                                   m->is_ordinary,
                                   .replaces = m->replaces,
                                   .reports_ended = m->reports_ended };
        if (!scope_init(&x, r, &guard))
                return;
        if (!m->is_ordinary)
                *contested_until(r->broker, m->topic_id) =
                        usec_add(io_now(r->broker->io), CONTESTED_USEC);

        for (size_t i = 0; i < r->frame.table.size / sizeof(*rows); i++) {
                struct job_id_row row = rows[i];
                struct id_claim claim = {
                        .key = { le64_get(row.hash),
                                 le32_get(row.more_hash),
                                 le32_get(row.sender) },
                        .is_stored_id = le32_get(row.kind) != JOB_ID_UNFINISHED,
                };
                const bool is_known = find_holder(&x, &claim);

                if (claim.is_held) {
                        row.end_offset = le64_of(claim.offset + 1);
                        row.partition = le32_of(claim.partition);
                        byte_writer_bytes(&held, &row, sizeof(row));
                } else if ((m->defers || is_exclusive(&row, m->is_ordinary)) &&
                           (!is_known || !gives_way(r->broker, s, m, &row))) {
                        fail_contended(r);
                        return;
                } else if (claim.ended.rank > 0) {
                        row.end_offset = le64_of(claim.ended.offset + 1);
                        row.partition = le32_of(claim.ended.partition);
                        row.kind = le32_of(claim.ended.rank);
                        byte_writer_bytes(&held, &row, sizeof(row));
                }
        }
        if (held.failed)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else
                request_answer(r, &response, held.data, held.size, NULL, 0);
}

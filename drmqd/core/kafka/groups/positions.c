/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/groups/positions.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/conn/audit.h"
#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/kafka/transactions.h"
#include "drmqd/core/node/route.h"

/* With the largest metadata, a request still fits a frame. */
#define POSITIONS_PER_REQUEST 1024u
#define POSITIONS_IN_FLIGHT 4096u
#define ATTEMPT_USEC (3 * USEC_PER_SEC)

void *kafka_positions_begin(struct kafka_call *call, size_t size) {
        struct kafka_positions *job = call->state = arena_alloc(&call->arena, 1, size);

        if (job)
                job->deadline_usec = io_now(call->broker->io) + KAFKA_PATIENCE_USEC;
        return job;
}

static bool may_retry(struct kafka_call *call) {
        const struct kafka_positions *job = call->state;

        return call->broker->stage == BROKER_SERVING &&
               io_now(call->broker->io) < job->deadline_usec && kafka_charge_as_poll(call);
}

static const struct kafka_reply *
ask_leader(struct kafka_call *call, uint64_t shard, enum frame_type type, const void *message) {
        return kafka_ask(call,
                         &(struct kafka_ask){
                                 .type = type,
                                 .message = message,
                                 .node_id = node_call_find_leader(call->broker, shard),
                                 .shard = shard,
                         });
}

/* ---- Reads, commits and deletions ---- */

int kafka_positions_add(struct kafka_call *call, struct kafka_position *p, uint64_t partition_id) {
        struct kafka_positions *job = call->state;

        if (job->n == job->n_allocated) {
                struct kafka_position **all =
                        kafka_new(call, struct kafka_position *, 2 * job->n + 8);

                if (!all)
                        return -ENOMEM;
                if (job->n > 0)
                        memcpy(all, job->all, job->n * sizeof(struct kafka_position *));
                job->all = all;
                job->n_allocated = 2 * job->n + 8;
        }
        p->id = partition_id;
        p->shard = broker_shard_number(call->broker, partition_id);
        p->row = job->n;
        p->is_pending = true;
        job->all[job->n++] = p;
        return 0;
}

int kafka_positions_collect(struct kafka_call *call, const char *group, uint64_t partition_id) {
        struct kafka_position *p = kafka_new(call, struct kafka_position, 1);

        (void) group;
        return p ? kafka_positions_add(call, p, partition_id) : -ENOMEM;
}

static const struct kafka_reply *
ask_read(struct kafka_call *call, struct kafka_position *const *ps, size_t n) {
        Drmq__Proto__PositionFetchRequest q = DRMQ__PROTO__POSITION_FETCH_REQUEST__INIT;
        uint64_t ids[POSITIONS_PER_REQUEST];

        for (size_t i = 0; i < n; i++)
                ids[i] = ps[i]->id;
        q.group = (char *) ((struct kafka_positions *) call->state)->group;
        q.partition_id = ids;
        q.n_partition_id = n;
        q.allow_pending = true;
        return ask_leader(call, ps[0]->shard, FRAME_ORDERED_OFFSETS, &q);
}

static const struct kafka_reply *
ask_commit(struct kafka_call *call, struct kafka_position *const *ps, size_t n) {
        _cleanup_(mem_freep) Drmq__Proto__Position *rows = new0(Drmq__Proto__Position, n);
        Drmq__Proto__PositionCommitRequest q = DRMQ__PROTO__POSITION_COMMIT_REQUEST__INIT;
        Drmq__Proto__Position *pointers[POSITIONS_PER_REQUEST];
        const struct kafka_positions *job = call->state;

        if (!rows)
                return NULL;
        q.call = ps[0]->call ?: io_random_u64(call->broker->io);
        for (size_t i = 0; i < n; i++) {
                ps[i]->call = q.call;
                drmq__proto__position__init(pointers[i] = rows + i);
                rows[i].partition_id = ps[i]->id;
                if (ps[i]->offset >= 0)
                        rows[i].offset = (uint64_t) ps[i]->offset;
                else
                        rows[i].negative = -(uint64_t) ps[i]->offset;
                rows[i].epoch = (uint32_t) ps[i]->epoch + 1;
                rows[i].metadata = (char *) ps[i]->metadata;
        }
        q.group = (char *) job->group;
        q.member = (char *) job->member;
        q.generation = job->generation;
        q.position = pointers;
        q.n_position = n;
        q.past_end = true;
        q.transaction = job->transaction;
        return ask_leader(call, ps[0]->shard, FRAME_ORDERED_COMMIT, &q);
}

static const struct kafka_reply *
ask_change(struct kafka_call *call, struct kafka_position *const *ps, size_t n) {
        _cleanup_(mem_freep) Drmq__Proto__GroupChangePartition *rows =
                new0(Drmq__Proto__GroupChangePartition, n);
        Drmq__Proto__GroupChangeRequest q = DRMQ__PROTO__GROUP_CHANGE_REQUEST__INIT;
        Drmq__Proto__GroupChangePartition *pointers[POSITIONS_PER_REQUEST];
        const struct kafka_positions *job = call->state;
        const bool is_start = job->op == KAFKA_POSITION_START;

        if (!rows)
                return NULL;
        if (is_start)
                q.call = ps[0]->call ?: io_random_u64(call->broker->io);
        for (size_t i = 0; i < n; i++) {
                ps[i]->call = q.call;
                drmq__proto__group_change_partition__init(pointers[i] = rows + i);
                rows[i].partition_id = ps[i]->id;
                rows[i].offset = is_start ? (uint64_t) ps[i]->offset : 0;
        }
        q.change = is_start ? DRMQ__PROTO__GROUP_CHANGE__GROUP_START
                            : DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE;
        q.group = (char *) job->group;
        q.partition = pointers;
        q.n_partition = n;
        return ask_leader(call, ps[0]->shard, FRAME_GROUP_CHANGE, &q);
}

static enum kafka_error position_error(enum drmq_error error) {
        switch (error) {
        case DRMQ_ERROR_NONE:
        case DRMQ_ERROR_UNKNOWN_GROUP: /* there was nothing to delete */
                return KAFKA_NONE;
        case DRMQ_ERROR_NOT_PERMITTED: /* the group has been checked */
                return KAFKA_TOPIC_AUTHORIZATION_FAILED;
        case DRMQ_ERROR_OTHER_MODE:
                return KAFKA_INCONSISTENT_GROUP_PROTOCOL;
        case DRMQ_ERROR_INVALID_NAME:
                return KAFKA_INVALID_GROUP_ID;
        case DRMQ_ERROR_OFFSET_OUT_OF_RANGE:
                return KAFKA_OFFSET_OUT_OF_RANGE;
        case DRMQ_ERROR_TOO_LARGE:
                return KAFKA_OFFSET_METADATA_TOO_LARGE;
        case DRMQ_ERROR_TOO_MANY:
                return KAFKA_INVALID_COMMIT_OFFSET_SIZE;
        default:
                /* Also FENCED: the check before the next attempt finds the reason. */
                return KAFKA_UNAVAILABLE;
        }
}

static int take_offset(struct kafka_call *call, struct kafka_position *p) {
        const Drmq__Proto__PositionFetchResponse *m = p->reply->message;
        const Drmq__Proto__Position *row;

        if (p->row >= m->n_position) {
                p->error = KAFKA_UNAVAILABLE;
                return 0;
        }
        row = m->position[p->row];
        if (row->is_pending && ((struct kafka_positions *) call->state)->require_stable) {
                p->error = KAFKA_UNSTABLE_OFFSET_COMMIT;
                return 0;
        }
        p->is_absent = !row->is_set;
        p->offset = p->is_absent ? -1 : (int64_t) (-row->negative ?: row->offset);
        p->epoch = (int32_t) (row->epoch - 1);
        p->metadata = arena_string(&call->arena, row->metadata, strlen(row->metadata));
        return p->metadata ? 0 : -ENOMEM;
}

static int attempt(struct kafka_call *call);

static int retry_pending(struct kafka_call *call) {
        struct kafka_positions *job = call->state;
        bool has_failed = false;

        kafka_free_replies(call);
        for (size_t i = 0; i < job->n; i++)
                has_failed |= job->all[i]->is_pending && job->all[i]->error == KAFKA_UNAVAILABLE;
        if (!has_failed)
                return kafka_then(call, attempt, USEC_INFINITY);
        if (may_retry(call))
                return kafka_sleep(call, attempt, KAFKA_RETRY_USEC);

        for (size_t i = 0; i < job->n; i++)
                if (job->all[i]->is_pending)
                        job->all[i]->error = KAFKA_UNAVAILABLE;
        job->n = 0;
        job->error = KAFKA_UNAVAILABLE;
        return kafka_then(call, job->on_done, USEC_INFINITY);
}

/* Either the member or the producer was fenced. It was the producer if current metadata allows the commit. */
static int on_fenced(struct kafka_call *call) {
        struct kafka_positions *job = call->state;
        const uint64_t generation = job->generation;

        if (job->check(call) < 0)
                return -ENOMEM;
        for (size_t i = 0;
             kafka_is_fresh(job->reply) && job->generation == generation && i < job->n;
             i++)
                if (job->all[i]->is_pending && job->all[i]->is_fenced) {
                        job->all[i]->error = KAFKA_INVALID_PRODUCER_EPOCH;
                        job->all[i]->is_pending = false;
                }
        return retry_pending(call);
}

static int collect(struct kafka_call *call) {
        struct kafka_positions *job = call->state;
        bool is_fenced = false;

        for (size_t i = 0; i < job->n; i++) {
                struct kafka_position *p = job->all[i];

                if (!p->reply)
                        continue;
                p->error = position_error(p->reply->error);
                p->is_fenced = job->transaction && p->reply->error == DRMQ_ERROR_FENCED;
                if (job->transaction && p->row == 0 && p->reply->error == DRMQ_ERROR_TOO_MANY)
                        audit_transaction_limit(call->conn,
                                                call->api->wire.name,
                                                job->transaction->id,
                                                p->reply->error_text);
                if (job->transaction && !p->is_fenced && p->error == KAFKA_UNAVAILABLE)
                        p->error = kafka_admission_error(call, p->reply->error) ?: p->error;
                if (job->op == KAFKA_POSITION_READ && p->reply->message && take_offset(call, p) < 0)
                        return -ENOMEM;
                p->reply = NULL;
                p->is_pending = p->error == KAFKA_UNAVAILABLE;
                is_fenced |= p->is_fenced;
                if (!p->is_pending && p->error)
                        job->error = p->error;
        }
        if (!is_fenced)
                return retry_pending(call);
        job->reply = kafka_refresh(call);
        return kafka_then(call, on_fenced, KAFKA_REFRESH_USEC);
}

static int attempt(struct kafka_call *call) {
        struct kafka_positions *job = call->state;
        size_t n = 0;

        for (size_t i = 0; i < job->n; i++)
                if (job->all[i]->is_pending &&
                    !broker_shard_number(call->broker, job->all[i]->id)) {
                        job->all[i]->error = KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
                        job->all[i]->is_pending = false;
                }
        if (job->check && job->check(call) < 0)
                return -ENOMEM;
        for (size_t i = 0; i < job->n; i++)
                if (job->all[i]->is_pending)
                        job->all[n++] = job->all[i];
        job->n = n;
        if (n == 0)
                return kafka_then(call, job->on_done, USEC_INFINITY);

        for (size_t i = 0; i < MIN(job->n, (size_t) POSITIONS_IN_FLIGHT); i += n) {
                struct kafka_position *const *ps = job->all + i;
                const struct kafka_reply *reply;

                n = 1;
                while (i + n < job->n && n < POSITIONS_PER_REQUEST &&
                       ps[n]->shard == ps[0]->shard && ps[n]->call == ps[0]->call)
                        n++;
                reply = job->op == KAFKA_POSITION_READ     ? ask_read(call, ps, n)
                        : job->op == KAFKA_POSITION_COMMIT ? ask_commit(call, ps, n)
                                                           : ask_change(call, ps, n);
                if (!reply)
                        return -ENOMEM;
                for (size_t k = 0; k < n; k++) {
                        ps[k]->reply = reply;
                        ps[k]->row = k;
                }
        }
        return kafka_then(call, collect, ATTEMPT_USEC);
}

static int shard_compare(const void *a, const void *b) {
        const struct kafka_position *x = *(const struct kafka_position *const *) a;
        const struct kafka_position *y = *(const struct kafka_position *const *) b;

        return CMP(x->shard, y->shard) ?: CMP(x->row, y->row);
}

int kafka_positions_run(struct kafka_call *call) {
        struct kafka_positions *job = call->state;

        if (job->n > 0)
                qsort(job->all, job->n, sizeof(struct kafka_position *), shard_compare);
        return attempt(call);
}

/* ---- Refresh and listing ---- */

static int retry_or_fail(struct kafka_call *call, kafka_step_t step) {
        struct kafka_positions *job = call->state;

        kafka_free_replies(call);
        if (may_retry(call))
                return kafka_sleep(call, step, KAFKA_RETRY_USEC);
        job->error = KAFKA_UNAVAILABLE;
        return kafka_then(call, job->on_done, USEC_INFINITY);
}

static int on_refreshed(struct kafka_call *call) {
        const struct kafka_positions *job = call->state;

        return kafka_is_fresh(job->reply) ? job->on_done(call)
                                          : retry_or_fail(call, kafka_positions_refresh);
}

int kafka_positions_refresh(struct kafka_call *call) {
        ((struct kafka_positions *) call->state)->reply = kafka_refresh(call);
        return kafka_then(call, on_refreshed, KAFKA_REFRESH_USEC);
}

/* The next shard that holds a partition, or 0. */
static uint64_t shard_after(const struct kafka_call *call, uint64_t shard) {
        const struct state *metadata = broker_metadata_state(call->broker);
        const struct map_node *last = map_last(&metadata->cluster.shards);
        uint64_t next = 0;

        if (last && shard > 0 &&
            CONTAINER_OF(last, struct cluster_shard, by_number)->number == shard)
                return 0;
        MAP_FOREACH(&metadata->topic_partitions, n) {
                const uint64_t s = CONTAINER_OF(n, struct topic_partition, by_id)->shard;

                if (s == shard + 1)
                        return s;
                if (s > shard && (next == 0 || s < next))
                        next = s;
        }
        return next;
}

static int list_page(struct kafka_call *call);

static int on_page(struct kafka_call *call) {
        struct kafka_positions *job = call->state;
        const Drmq__Proto__GroupsResponse *m = job->reply->message;

        if (!m)
                return retry_or_fail(call, list_page);
        for (size_t i = 0; i < m->n_position; i++)
                if (job->on_position(call, m->position[i]->group, m->position[i]->partition_id) < 0)
                        return -ENOMEM;
        for (size_t i = 0; i < m->n_group; i++)
                if (job->on_share(call, m->group[i]) < 0)
                        return -ENOMEM;
        job->at_group_id = m->next_group_id;
        job->at_member = m->next_member;
        job->at_partition = m->next_partition_id;
        job->at_group = arena_string(&call->arena, m->next_group, strlen(m->next_group));
        if (job->at_partition == 0 && job->at_group_id == 0) {
                const bool is_done = job->is_at_shares || !job->on_share;

                job->is_at_shares = !is_done || !job->on_position;
                if (is_done)
                        job->at_shard = shard_after(call, job->at_shard);
        }
        kafka_free_replies(call);
        return job->at_group ? list_page(call) : -ENOMEM;
}

static int list_page(struct kafka_call *call) {
        Drmq__Proto__GroupsRequest q = DRMQ__PROTO__GROUPS_REQUEST__INIT;
        struct kafka_positions *job = call->state;

        if (job->at_shard == 0)
                return kafka_then(call, job->on_done, USEC_INFINITY);
        q.shard = job->at_shard;
        q.group = (char *) job->group;
        q.positions = !job->is_at_shares;
        q.members = job->with_members;
        q.from_group_id = job->at_group_id;
        q.from_member = job->at_member;
        q.from_partition_id = job->at_partition;
        q.from_group = (char *) job->at_group;
        job->reply = ask_leader(call, q.shard, FRAME_GROUPS, &q);
        return kafka_then(call, on_page, ATTEMPT_USEC);
}

int kafka_positions_list(struct kafka_call *call) {
        struct kafka_positions *job = call->state;

        job->error = KAFKA_NONE;
        job->at_shard = shard_after(call, 0);
        job->at_partition = job->at_group_id = job->at_member = 0;
        job->is_at_shares = !job->on_position;
        job->at_group = "";
        return list_page(call);
}

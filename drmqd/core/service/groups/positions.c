/* SPDX-License-Identifier: Apache-2.0 */
/* The positions that groups commit in single mode: group state, so it lives in the log of the
 * partition's shard, and is synced before it is acknowledged. */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/group-starts.h"
#include "drmqd/core/service/groups/ordered.h"
#include "drmqd/core/service/groups/standalones.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/topic-policy.h"
#include "drmqd/core/transactions/transactions.h"
#include "state/groups/positions/position-metadata.h"
#include "state/groups/settings/reserved.h"

#define POSITIONS_MAX 65536u

/* What goes to one shard. */
struct commit_part {
        struct waiter waiter;
        struct commit *commit;
        struct shard *shard;
        struct proposal *proposal; /* until it is proposed; proposal_free() */
        struct byte_writer body;
        size_t n_new;          /* positions that the shard does not have yet */
        size_t metadata_bytes; /* by which the shard's metadata strings grow */
};

struct commit {
        struct request *request;
        Drmq__Proto__PositionCommitRequest *message; /* message_free() */
        bool is_shared;                              /* members came first */
        unsigned n_pending;
        int error; /* of the first part that was not committed */
        unsigned n_parts;
        struct commit_part *parts; /* by number of the shard; mem_free() */
};

static struct commit *commit_free(struct commit *c) {
        if (!c)
                return NULL;

        for (unsigned i = 0; i < c->n_parts; i++) {
                proposal_free(c->parts[i].proposal);
                byte_writer_done(&c->parts[i].body);
        }
        mem_free(c->parts);
        message_free(c->message);
        return mem_free(c);
}
DEFINE_CLEANUP(struct commit *, commit_free)

static void fail_shared(struct request *r, const char *group) {
        request_fail(
                r,
                DRMQ_ERROR_OTHER_MODE,
                "Group %s reads this topic as a consumer group, so a standalone consumer cannot "
                "use that name",
                group);
}

/* Whether a group that was on its way to the log before it has taken the place of a position. */
static bool commit_is_shared(const struct commit_part *part) {
        const Drmq__Proto__PositionCommitRequest *q = part->commit->message;
        const struct groups *gs = &part->shard->state->groups;

        for (size_t i = 0; gs->by_id.n_nodes > 0 && i < q->n_position; i++)
                if (groups_have_joined(gs, q->position[i]->partition_id, q->group))
                        return true;
        return false;
}

static void commit_on_done(struct waiter *w, int error) {
        struct commit_part *part = CONTAINER_OF(w, struct commit_part, waiter);
        struct commit *c = part->commit;
        Drmq__Proto__PositionCommitResponse answer = DRMQ__PROTO__POSITION_COMMIT_RESPONSE__INIT;

        if (error < 0 && c->error >= 0)
                c->error = error;
        if (error >= 0 && commit_is_shared(part))
                c->is_shared = true;
        if (--c->n_pending > 0)
                return;

        if (c->error < 0)
                request_fail_of(c->request,
                                part->shard->number,
                                broker_outcome(part->shard, c->error),
                                "The offsets were not committed: %s",
                                drmq_error_text(broker_outcome(part->shard, c->error)));
        else if (c->is_shared)
                fail_shared(c->request, c->message->group);
        else
                request_answer(c->request, &answer, NULL, 0, NULL, 0);
        commit_free(c);
}

static struct commit_part *commit_find_part(struct commit *c, struct shard *s, uint64_t call) {
        for (unsigned i = 0; i < c->n_parts; i++)
                if (c->parts[i].shard == s)
                        return c->parts + i;

        /* There is room for as many as there are shards. */
        c->parts[c->n_parts] = (struct commit_part){ .commit = c, .shard = s };
        byte_writer_init(&c->parts[c->n_parts].body, ENTRY_BYTES_MAX / 2);
        if (call != 0)
                group_write_call(&c->parts[c->n_parts].body, call);
        return c->parts + c->n_parts++;
}

/* Who was stopped for a while may think that it leads, and not know what others have given out since, or
 * committed: that a position is behind the end, or what is there instead, is said by who still leads. */
static bool commit_awaits(struct request *r, const Drmq__Proto__PositionCommitRequest *q) {
        _cleanup_(shard_set_done) struct shard_set shards = {};
        int k = 0;

        for (size_t i = 0; k >= 0 && i < q->n_position; i++) {
                uint64_t shard = broker_shard_number(r->broker, q->position[i]->partition_id);

                if (shard != 0)
                        k = shard_set_add(&shards, shard);
        }
        if (k < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        return request_await(r, AWAITED_SHARDS, shards.numbers, shards.n, handle_position_commit);
}

/* A group whose members share the partition has no position there. Return: whether that is so; the request
 * is answered then. */
static bool
refuse_shared(struct request *r, const struct shard *s, uint64_t id, const char *group) {
        if (!groups_have_joined(&s->state->groups, id, group))
                return false;
        fail_shared(r, group);
        return true;
}

/* What becomes of the @i-th position, where @offset is committed by now. Return: 1 it is committed; 0 it is
 * there already: what was said again, and comes late, is in front of what was committed since; -ESTALE it was
 * to be instead of another one. */
static int
commit_judge(const Drmq__Proto__PositionCommitRequest *q, size_t i, bool is_set, uint64_t offset) {
        if (q->n_instead_of == 0)
                return 1;
        if (is_set && q->position[i]->offset == offset)
                return 0;
        return q->instead_of[i]->is_set == is_set && (!is_set || q->instead_of[i]->offset == offset)
                       ? 1
                       : -ESTALE;
}

/* Nothing is committed, for something else is. */
static void answer_other(struct request *r, uint64_t partition_id, bool is_set, uint64_t offset) {
        Drmq__Proto__PositionCommitResponse answer = DRMQ__PROTO__POSITION_COMMIT_RESPONSE__INIT;
        Drmq__Proto__Position now = DRMQ__PROTO__POSITION__INIT, *positions = &now;

        now.partition_id = partition_id;
        now.is_set = is_set;
        now.offset = offset;
        answer.position = &positions;
        answer.n_position = 1;
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

/* Returns false if the request is answered. */
static bool commit_add_metadata(struct request *r,
                                struct commit_part *part,
                                struct byte_writer *w,
                                const char *group,
                                const Drmq__Proto__Position *p) {
        const struct state *s = part->shard->state;
        size_t size, old;

        if (r->type != FRAME_ORDERED_COMMIT)
                return true;
        position_extras_write(
                w, group, p->partition_id, (struct position_extras){ p->epoch, p->negative });
        if (!p->metadata[0])
                return true;
        size = strlen(p->metadata);
        old = strlen(position_metadata(s, group, p->partition_id));
        part->metadata_bytes += size > old ? size - old : 0;
        if (size > POSITION_METADATA_MAX ||
            (size > old &&
             s->position_metadata_bytes + part->metadata_bytes > POSITION_METADATA_TOTAL_MAX)) {
                request_fail(r,
                             DRMQ_ERROR_TOO_LARGE,
                             "Offset metadata is limited to 4096 bytes, and to 16 MiB in a shard");
                return false;
        }
        if (size > old && !reserve_admit(r,
                                         RESERVE_OFFSET_METADATA,
                                         part->shard->number,
                                         s->position_metadata_bytes,
                                         part->metadata_bytes,
                                         POSITION_METADATA_TOTAL_MAX))
                return false;
        position_metadata_write(w, group, p->partition_id, p->metadata);
        return true;
}

/* Returns false if the request is answered. */
static bool commit_add(struct request *r,
                       struct commit_part *part,
                       const Drmq__Proto__PositionCommitRequest *q,
                       const Drmq__Proto__Position *p) {
        _cleanup_(byte_writer_done) struct byte_writer pending = {};
        struct byte_writer *w = q->transaction ? &pending : &part->body;

        byte_writer_string(w, q->group);
        byte_writer_uleb(w, p->partition_id);
        byte_writer_uleb(w, p->offset);
        if (!commit_add_metadata(r, part, w, q->group, p))
                return false;
        if (q->transaction)
                transaction_write_offset(
                        &part->body, q->transaction->producer_id, q->group, p->partition_id, w);
        return true;
}

/* All or nothing is refused: a request names what it refuses, and commits nothing then. Where its
 * partitions are on several shards each has an entry of its own. What was deleted is left out, unless there
 * is nothing else. */
static bool
commit_check(struct request *r, const Drmq__Proto__PositionCommitRequest *q, struct commit *c) {
        const uint64_t call = q->call;
        const bool may_be_past_end = r->type == FRAME_ORDERED_COMMIT && q->past_end;
        const struct shard *asked = NULL;
        enum drmq_error error;
        bool is_done = false;
        bool is_known = false;

        if (r->type != FRAME_ORDERED_COMMIT && !group_name_is_valid(q->group)) {
                request_fail(r,
                             DRMQ_ERROR_INVALID_NAME,
                             "\"%.64s\" is not a valid group name: " GROUP_NAME_RULE,
                             q->group);
                return false;
        }

        for (size_t i = 0; i < q->n_position; i++) {
                uint64_t id = q->position[i]->partition_id, first, next, offset = 0;
                struct commit_part *part;
                struct shard *s;
                bool is_set;
                int k;

                error = broker_route(r->broker, id, &s);
                if (error == DRMQ_ERROR_UNKNOWN_PARTITION &&
                    request_await_metadata(r, handle_position_commit))
                        return false;
                if (error == DRMQ_ERROR_UNKNOWN_PARTITION)
                        continue;
                is_known = true;
                if (error == DRMQ_ERROR_NONE)
                        error = broker_refusal(r->broker, s);
                if (error != DRMQ_ERROR_NONE) {
                        request_fail_of(r,
                                        broker_shard_number(r->broker, id),
                                        error,
                                        "Cannot commit offsets: %s",
                                        drmq_error_text(error));
                        return false;
                }
                /* Also what is said again: it may have been refused for this. */
                if (refuse_shared(r, s, id, q->group))
                        return false;
                if (s != asked) {
                        asked = s;
                        is_done = state_has_done(s->state, q->call);
                }
                if (is_done)
                        continue; /* what was committed since counts */
                partition_bounds(r->broker, id, &first, &next);
                if (r->type == FRAME_ORDERED_COMMIT && q->position[i]->negative != 0)
                        q->position[i]->offset = first;
                if (policy_forbids_offset(r->broker, id, q->position[i]->offset)) {
                        if (commit_awaits(r, q))
                                return false;
                        policy_log_offset(r->broker, q->group, id, q->position[i]->offset);
                        /* Kafka clients treat an error here as fatal. Their next fetch resets them. */
                        if (may_be_past_end)
                                continue;
                }
                if (q->position[i]->offset > (may_be_past_end ? OFFSET_MAX : next)) {
                        if (commit_awaits(r, q))
                                return false;
                        request_fail(r,
                                     DRMQ_ERROR_OFFSET_OUT_OF_RANGE,
                                     "Offset %" PRIu64
                                     " is past the end of its partition, which is offset %" PRIu64,
                                     q->position[i]->offset,
                                     next);
                        return false;
                }

                is_set = state_position(s->state, q->group, id, &offset);
                if (r->type == FRAME_POSITION_COMMIT && q->n_instead_of > 0)
                        standalones_note(r, id, q->group);
                k = commit_judge(q, i, is_set, offset);
                if (k <= 0 && commit_awaits(r, q))
                        return false;
                if (k < 0) {
                        answer_other(r, id, is_set, offset);
                        return false;
                }
                /* Also where it is there already: said again, it would undo what was committed since. */
                if (k == 0 && call == 0)
                        continue;
                part = commit_find_part(c, s, call);
                start_write_for_commit(r, s, q, q->position[i], &part->body);
                if (k == 0)
                        continue;
                if (!commit_add(r, part, q, q->position[i]))
                        return false;
                part->n_new += !is_set;
                /* An aborted transaction leaves a start without an offset. */
                const size_t n_stored = MAX(s->state->positions.n_nodes, s->state->starts.n_nodes);

                if (part->n_new > 0 && n_stored + part->n_new > r->broker->positions_max) {
                        request_fail(r,
                                     DRMQ_ERROR_TOO_MANY,
                                     "The node has %zu committed offsets; the limit is %" PRIu64
                                     " (limits.positions)",
                                     n_stored,
                                     r->broker->positions_max);
                        return false;
                }
                if (!reserve_admit(r,
                                   RESERVE_POSITIONS,
                                   s->number,
                                   n_stored,
                                   part->n_new,
                                   r->broker->positions_max))
                        return false;
        }
        if (!is_known)
                request_fail(r,
                             DRMQ_ERROR_UNKNOWN_PARTITION,
                             "There is no partition with id %" PRIu64,
                             q->position[0]->partition_id);
        return is_known;
}

/* Return: 0; -ENOMEM. */
static int commit_make_proposals(struct commit *c) {
        for (unsigned i = 0; i < c->n_parts; i++) {
                struct commit_part *part = c->parts + i;
                struct proposal *p = part->proposal = proposal_new(ENTRY_GROUP, 0);

                if (!p || proposal_take_body(p, &part->body) < 0)
                        return -ENOMEM;
        }
        return 0;
}

void handle_position_commit(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__PositionCommitRequest *q = NULL;
        Drmq__Proto__PositionCommitResponse done = DRMQ__PROTO__POSITION_COMMIT_RESPONSE__INIT;
        _cleanup_(commit_freep) struct commit *c = NULL;
        struct commit *running;
        unsigned n_parts;

        if (!request_unpack(r, &drmq__proto__position_commit_request__descriptor, (void **) &q))
                return;
        if (q->n_position == 0 || q->n_position > POSITIONS_MAX ||
            (q->n_instead_of > 0 && q->n_instead_of != q->n_position) ||
            (q->transaction && (r->type != FRAME_ORDERED_COMMIT || q->n_instead_of > 0))) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The offset commit request is malformed");
                return;
        }
        if (r->type == FRAME_ORDERED_COMMIT && !ordered_may_commit(r, q))
                return;
        if (q->transaction) {
                q->call = 0; /* a transaction can repeat a commit without harm */
                if (!transaction_admit_commit(r, q, handle_position_commit))
                        return;
        }

        c = new0(struct commit, 1);
        if (c)
                c->parts = new0(struct commit_part, r->broker->n_shards);
        if (!c || !c->parts) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        if (!commit_check(r, q, c))
                return;
        if (c->n_parts == 0) {
                request_answer(r, &done, NULL, 0, NULL, 0);
                return;
        }
        if (commit_make_proposals(c) < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        running = TAKE_PTR(c);
        running->request = r;
        running->message = TAKE_PTR(q);
        running->n_pending = n_parts = running->n_parts;
        for (unsigned i = 0; i < n_parts; i++) {
                struct commit_part *part = running->parts + i;

                /* The last one's outcome frees all of it. */
                shard_propose(part->shard,
                              TAKE_PTR(part->proposal),
                              shard_append_time_ms(part->shard),
                              &part->waiter,
                              commit_on_done);
        }
}

/* Only standalone consumers ask in this way, so the offset is in use (groups/idle.h). It must exist. */
static void note_read(struct shard *s, uint64_t partition_id, const char *group) {
        struct map_node *n = state_position_from(s->state, partition_id, group);

        CONTAINER_OF(n, struct position, by_key)->read_ms = shard_now_ms(s);
}

void handle_position_fetch(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__PositionFetchRequest *q = NULL;
        _cleanup_(mem_freep) Drmq__Proto__Position *positions = NULL;
        _cleanup_(mem_freep) Drmq__Proto__Position **pointers = NULL;
        Drmq__Proto__PositionFetchResponse answer = DRMQ__PROTO__POSITION_FETCH_RESPONSE__INIT;
        Drmq__Proto__Error unknown, elsewhere;

        if (!request_unpack(r, &drmq__proto__position_fetch_request__descriptor, (void **) &q))
                return;
        if (q->n_partition_id > POSITIONS_MAX) {
                request_fail(
                        r, DRMQ_ERROR_MALFORMED, "The request for committed offsets is malformed");
                return;
        }
        if (!group_name_is_valid(q->group)) {
                request_fail(r,
                             DRMQ_ERROR_INVALID_NAME,
                             "\"%.64s\" is not a valid group name: " GROUP_NAME_RULE,
                             q->group);
                return;
        }

        /* What was committed before, through whichever node, is to be seen. */
        if (request_await_partitions(r, q->partition_id, q->n_partition_id, handle_position_fetch))
                return;
        for (size_t i = 0; i < q->n_partition_id; i++) {
                struct shard *s;

                if (broker_route(r->broker, q->partition_id[i], &s) == DRMQ_ERROR_NONE &&
                    refuse_shared(r, s, q->partition_id[i], q->group))
                        return;
        }

        positions = new (Drmq__Proto__Position, q->n_partition_id + 1);
        pointers = new (Drmq__Proto__Position *, q->n_partition_id + 1);
        if (!positions || !pointers) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        error_init(&unknown,
                   r->broker,
                   DRMQ_ERROR_UNKNOWN_PARTITION,
                   (char *) drmq_error_text(DRMQ_ERROR_UNKNOWN_PARTITION));
        error_init(&elsewhere,
                   r->broker,
                   DRMQ_ERROR_NOT_LEADER,
                   (char *) drmq_error_text(DRMQ_ERROR_NOT_LEADER));
        for (size_t i = 0; i < q->n_partition_id; i++) {
                enum drmq_error error;
                struct shard *s = NULL;

                drmq__proto__position__init(positions + i);
                positions[i].partition_id = q->partition_id[i];
                error = broker_route(r->broker, q->partition_id[i], &s);
                if (error == DRMQ_ERROR_NONE)
                        positions[i].is_set = state_position(
                                s->state, q->group, q->partition_id[i], &positions[i].offset);
                else {
                        positions[i].error = error == DRMQ_ERROR_NOT_LEADER ? &elsewhere : &unknown;
                        metrics_count_error(&r->broker->metrics, error);
                }
                if (q->is_inquiry)
                        positions[i].has_consumer =
                                standalones_have(r, q->partition_id[i], q->group);
                else if (error == DRMQ_ERROR_NONE)
                        standalones_note(r, q->partition_id[i], q->group);
                if (positions[i].is_set)
                        note_read(s, q->partition_id[i], q->group);
                else if (!q->is_inquiry)
                        starts_note_lookup(r->broker, q->partition_id[i], q->group);
                pointers[i] = positions + i;
        }
        answer.position = pointers;
        answer.n_position = q->n_partition_id;
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The offsets of ordered groups. Ownership is in shard 0 and offsets are in other shards, so the
 * leader of a partition's shard orders the two:
 *
 *  I1  It first brings its replica of shard 0 up to date, and leads in one term from before that
 *      until it acts. So it knows every owner that an earlier leader could have served.
 *  I2  It checks ownership and proposes a commit in one step.
 *  I3  It returns offsets only after the commits that it has proposed are applied.
 *
 * Once a new owner has read an offset, no commit of an earlier owner can therefore change it.
 */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "drmqd/core/groups/ordered-coordinator.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/group-starts.h"
#include "drmqd/core/service/groups/ordered.h"
#include "drmqd/core/service/service.h"
#include "state/groups/positions/position-metadata.h"
#include "state/groups/settings/reserved.h"

#define OFFSETS_MAX 65536u

struct offsets_call {
        struct waiter waiter;
        struct request *request;
        struct shard *shard;
        Drmq__Proto__PositionFetchRequest *message;
};

static const struct topic_partition *partition_of(const struct request *r, uint64_t id) {
        return state_topic_partition(broker_metadata_state(r->broker), id);
}

static const struct ordered_group *group_of(const struct request *r, const char *name) {
        return ordered_group(&broker_metadata_state(r->broker)->ordered, name);
}

void ordered_fail_leased(struct request *r, const char *group, const char *topic) {
        request_fail(
                r,
                DRMQ_ERROR_OTHER_MODE,
                "Group %s reads topic %s with leases, so an ordered group cannot use that name",
                group,
                topic);
}

static void fail_ordered(struct request *r, const char *group, const char *topic) {
        request_fail(r,
                     DRMQ_ERROR_OTHER_MODE,
                     "Group %s reads topic %s as an ordered group, so a group with "
                     "leases cannot use that name",
                     group,
                     topic);
}

void ordered_fail_committed(struct request *r, const char *group, uint64_t id) {
        const struct topic_partition *tp = partition_of(r, id);

        if (tp && ordered_is_subscribed(group_of(r, group), tp->topic->name))
                fail_ordered(r, group, tp->topic->name);
        else
                request_fail(r, DRMQ_ERROR_OTHER_MODE, GROUP_READS_ALONE);
}

bool ordered_name_is_free(struct request *r,
                          const char *group,
                          const uint64_t *ids,
                          size_t n,
                          void (*handler)(struct request *r)) {
        const struct ordered_group *g = group_of(r, group);
        const struct topic *checked = NULL;

        for (size_t i = 0; g && i < n; i++) {
                const struct topic_partition *tp = partition_of(r, ids[i]);

                if (!tp || tp->topic == checked)
                        continue;
                checked = tp->topic;
                if (!ordered_is_subscribed(g, checked->name))
                        continue;
                if (!request_await_metadata(r, handler))
                        fail_ordered(r, group, checked->name);
                return false;
        }
        return true;
}

/* I1. Returns the shard of the partitions, or NULL if the request is answered or deferred. */
static struct shard *route(struct request *r,
                           const char *group,
                           const uint64_t *ids,
                           size_t n,
                           void (*handler)(struct request *r)) {
        uint64_t shards[2] = { SHARD_METADATA };
        struct shard *s;

        if (n == 0 || n > OFFSETS_MAX) {
                request_fail(
                        r, DRMQ_ERROR_MALFORMED, "The request must name 1 to 65536 partitions");
                return NULL;
        }
        if (!group_route(r, ids, n, handler, &s))
                return NULL;
        if (r->term == 0)
                r->term = raft_term(s->raft);
        shards[1] = s->number;
        if (!BUG(STALE_OWNER) && request_await(r, AWAITED_SHARDS, shards, 2, handler))
                return NULL;
        if (r->term != raft_term(s->raft)) {
                request_fail_of(r, s->number, DRMQ_ERROR_NOT_LEADER, "The shard's leader changed");
                return NULL;
        }
        if (!ordered_request_is_valid(r, group))
                return NULL;
        for (size_t i = 0; i < n; i++)
                if (groups_have_joined(&s->state->groups, ids[i], group)) {
                        ordered_fail_leased(r, group, partition_of(r, ids[i])->topic->name);
                        return NULL;
                }
        return s;
}

/* Fails the request unless the member owns the partition. */
static bool check_owner(struct request *r,
                        const char *group,
                        const char *member,
                        uint64_t generation,
                        uint64_t id) {
        const struct topic_partition *tp = partition_of(r, id);

        if (BUG(STALE_OWNER) || ordered_owns(group_of(r, group), member, generation, id))
                return true;
        ordered_counters(r->broker->ordered)->n_stale_commits++;
        request_fail(r,
                     DRMQ_ERROR_FENCED,
                     "The member does not own %s/%" PRIu32 " in group %s under generation %" PRIu64
                     ", so nothing was committed",
                     tp->topic->name,
                     tp->number,
                     group,
                     generation);
        return false;
}

bool ordered_may_commit(struct request *r, const Drmq__Proto__PositionCommitRequest *q) {
        _cleanup_(mem_freep) uint64_t *ids = new0(uint64_t, q->n_position);

        if (!ids) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return false;
        }
        for (size_t i = 0; i < q->n_position; i++)
                ids[i] = q->position[i]->partition_id;
        if (!route(r, q->group, ids, q->n_position, handle_position_commit))
                return false;

        for (size_t i = 0; q->member[0] && i < q->n_position; i++)
                if (!check_owner(r, q->group, q->member, q->generation, ids[i]))
                        return false;
        return true;
}

struct shard *ordered_may_reject(struct request *r, const Drmq__Proto__OrderedRejectRequest *q) {
        struct shard *s = route(r, q->group, &q->partition_id, 1, handle_ordered_reject);

        return s && check_owner(r, q->group, q->member, q->generation, q->partition_id) ? s : NULL;
}

static void offsets_answer(const struct offsets_call *call) {
        const Drmq__Proto__PositionFetchRequest *q = call->message;
        const size_t n = q->n_partition_id;
        _cleanup_(mem_freep) Drmq__Proto__Position *rows = new0(Drmq__Proto__Position, n);
        _cleanup_(mem_freep) Drmq__Proto__Position **pointers = new0(Drmq__Proto__Position *, n);
        Drmq__Proto__PositionFetchResponse answer = DRMQ__PROTO__POSITION_FETCH_RESPONSE__INIT;

        if (!rows || !pointers) {
                request_fail(call->request, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        for (size_t i = 0; i < n; i++) {
                const uint64_t id = q->partition_id[i];
                const struct partition *p = state_partition(call->shard->state, id);
                const struct position_extras extras =
                        position_extras(call->shard->state, q->group, id);

                drmq__proto__position__init(rows + i);
                rows[i].partition_id = id;
                rows[i].is_set = state_position(call->shard->state, q->group, id, &rows[i].offset);
                rows[i].metadata = (char *) position_metadata(call->shard->state, q->group, id);
                rows[i].epoch = extras.epoch;
                rows[i].negative = extras.negative;
                rows[i].is_pending =
                        transaction_offset_is_pending(call->shard->state, q->group, id);
                if (rows[i].is_pending && !q->allow_pending) {
                        request_fail(call->request,
                                     DRMQ_ERROR_OFFSET_PENDING,
                                     "An open transaction is committing offsets of group %s; see "
                                     "drmqctl transactions list",
                                     q->group);
                        return;
                }
                if (!rows[i].is_set)
                        starts_note_lookup(call->request->broker, id, q->group);
                if (!rows[i].is_set && p)
                        rows[i].offset = p->first_offset;
                pointers[i] = rows + i;
        }
        answer.position = pointers;
        answer.n_position = n;
        request_answer(call->request, &answer, NULL, 0, NULL, 0);
}

static void offsets_on_done(struct waiter *w, int error) {
        struct offsets_call *call = CONTAINER_OF(w, struct offsets_call, waiter);

        if (error < 0)
                request_fail_of(call->request,
                                call->shard->number,
                                error == -ESTALE ? DRMQ_ERROR_NOT_LEADER : DRMQ_ERROR_BUSY,
                                "Cannot read the offsets now, because an earlier write failed");
        else
                offsets_answer(call);
        message_free(call->message);
        mem_free(call);
}

void handle_ordered_offsets(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__PositionFetchRequest *q = NULL;
        struct offsets_call *call;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__position_fetch_request__descriptor, (void **) &q))
                return;
        s = route(r, q->group, q->partition_id, q->n_partition_id, handle_ordered_offsets);
        if (!s)
                return;
        call = new0(struct offsets_call, 1);
        if (!call) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        *call = (struct offsets_call){ .request = r, .shard = s, .message = TAKE_PTR(q) };
        shard_wait(s, &call->waiter, shard_last_flying(s), offsets_on_done); /* I3 */
}

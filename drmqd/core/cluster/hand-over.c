/* SPDX-License-Identifier: Apache-2.0 */
/* Transfers the leadership of a shard on request, and responds when the transfer is complete.
 * Keeping the new leader is a separate preference, which the leader of shard 0 stores
 * (decide-shards.c). */
#include <inttypes.h>

#include "base/alloc.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/node/slowness.h"

#define DRAIN_POLL_USEC (20 * USEC_PER_MSEC)

struct hand_over {
        struct list link; /* broker.hand_overs */
        struct request *request;
        uint64_t shard;
        uint64_t to;      /* 0: whoever */
        bool is_given;    /* another term has begun: it is told who leads in it */
        bool is_draining; /* the transfer has not begun, and the timer starts the request again */
        struct io_timer timer;
};

/* If this does not arrive, the new leader keeps the shard only for a while. */
static void prefer(struct broker *b, uint64_t shard, uint64_t to) {
        Drmq__Proto__TransferLeaderRequest q = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;

        q.shard = shard;
        q.to_node_id = to;
        if (shard != SHARD_METADATA)
                node_notify(b,
                            &(struct node_request){ .shard = SHARD_METADATA,
                                                    .type = FRAME_TRANSFER_LEADER,
                                                    .message = &q });
}

static void answer(struct request *r, uint64_t leader) {
        Drmq__Proto__TransferLeaderResponse m = DRMQ__PROTO__TRANSFER_LEADER_RESPONSE__INIT;

        m.leader_node_id = leader;
        request_answer(r, &m, NULL, 0, NULL, 0);
}

/* Return: whether it is answered. */
static bool hand_over_answer(struct hand_over *h, const struct shard *s) {
        const uint64_t leader = s->raft ? raft_leader(s->raft) : 0;

        if (h->is_given && leader == 0)
                return false;

        if (h->is_given && (h->to == 0 || h->to == leader))
                answer(h->request, leader);
        else if (leader == 0)
                request_fail(h->request,
                             DRMQ_ERROR_TIMED_OUT,
                             "Shard %" PRIu64 " no longer has a leader",
                             s->number);
        else if (h->to == 0)
                request_fail(h->request,
                             DRMQ_ERROR_TIMED_OUT,
                             "No node took over shard %" PRIu64 " in time: node %" PRIu64
                             " is the leader",
                             s->number,
                             leader);
        else
                request_fail(h->request,
                             DRMQ_ERROR_TIMED_OUT,
                             "Node %" PRIu64 " did not take over shard %" PRIu64
                             " in time: node %" PRIu64 " is the leader",
                             h->to,
                             s->number,
                             leader);
        return true;
}

void hand_overs_go_on(struct broker *b, struct shard *s, bool has_ended) {
        LIST_FOREACH(&b->hand_overs, h, struct hand_over, link) {
                if (h->shard != s->number || h->is_draining || !(has_ended || h->is_given))
                        continue;
                h->is_given = h->is_given || s->transfer_result >= 0;
                if (!hand_over_answer(h, s))
                        continue;
                list_remove(&h->link);
                mem_free(h);
        }
}

void hand_overs_on_gone(struct broker *b, uint64_t shard) {
        LIST_FOREACH(&b->hand_overs, h, struct hand_over, link) {
                if (h->shard != shard || h->is_draining)
                        continue;
                request_fail(h->request,
                             DRMQ_ERROR_TIMED_OUT,
                             "Shard %" PRIu64
                             " was removed from this node before its new leader was known",
                             shard);
                list_remove(&h->link);
                mem_free(h);
        }
}

/* Else it would not take it, or give it back at once; and the request is answered, or waits. */
static bool can_lead(struct request *r, uint64_t shard, uint64_t node_id) {
        const struct broker *b = r->broker;
        const struct cluster_node *n = cluster_node(&broker_metadata_state(b)->cluster, node_id);
        const struct slow_mark *mark = broker_slow_mark(b, node_id);
        char text[SLOW_TEXT_MAX];

        if (mark) {
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "Node %" PRIu64 " cannot lead while it is slow: %s",
                             node_id,
                             slow_mark_format(mark, text));
                return false;
        }
        if (n && n->state == NODE_ACTIVE && peers_is_up(b->peers, node_id))
                return true;
        if (request_await_metadata(r, handle_transfer_leader)) /* it may have changed */
                return false;

        if (!n || n->state == NODE_REMOVED)
                request_fail(r, DRMQ_ERROR_INVALID_ARGUMENT, "There is no node %" PRIu64, node_id);
        else if (n->state == NODE_DRAINING)
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "Node %" PRIu64
                             " is drained and cannot be a leader. First run: drmqctl "
                             "node undrain %" PRIu64,
                             node_id,
                             node_id);
        else if (n->state == NODE_LEAVING)
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "Node %" PRIu64 " is leaving the cluster",
                             node_id);
        else
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "Node %" PRIu64 " is down: it cannot lead shard %" PRIu64,
                             node_id,
                             shard);
        return false;
}

static void on_drain_timer(_unused_ struct io_timer *t, void *userdata) {
        struct hand_over *h = userdata;
        struct request *r = h->request;
        struct broker *b = r->broker;

        list_remove(&h->link);
        mem_free(h);
        handle_transfer_leader(r);
        broker_settle(b);
}

static void begin(struct request *r, const Drmq__Proto__TransferLeaderRequest *q) {
        struct broker *b = r->broker;
        struct shard *s = broker_find_shard(b, q->shard);
        enum drmq_error refusal;
        struct hand_over *h;
        int k;

        if (!s && !cluster_shard(&broker_metadata_state(b)->cluster, q->shard)) {
                if (!request_await_metadata(r, handle_transfer_leader)) /* it may be there by now */
                        request_fail(r,
                                     DRMQ_ERROR_INVALID_ARGUMENT,
                                     "There is no shard %" PRIu64,
                                     q->shard);
                return;
        }
        refusal = s ? broker_refusal(b, s) : DRMQ_ERROR_NOT_LEADER;
        if (refusal != DRMQ_ERROR_NONE) {
                request_fail_of(r,
                                q->shard,
                                refusal,
                                "Cannot transfer the leadership of shard %" PRIu64 ": %s",
                                q->shard,
                                drmq_error_text(refusal));
                return;
        }
        if (q->to_node_id > 0 && !can_lead(r, q->shard, q->to_node_id))
                return;
        if (q->to_node_id == s->node_id) {
                prefer(b, q->shard, q->to_node_id);
                answer(r, s->node_id);
                return;
        }

        h = new0(struct hand_over, 1);
        if (!h) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        list_init(&h->link);
        h->request = r;
        h->shard = q->shard;
        h->to = q->to_node_id;
        list_append(&b->hand_overs, &h->link); /* its end may come at once */
        h->timer = (struct io_timer){ .on_timer = on_drain_timer, .userdata = h };
        h->is_draining = !broker_drain_shard(b, s, r->begun_usec + MOVE_PROMPT_USEC) &&
                         io_timer_set(b->io, &h->timer, io_now(b->io) + DRAIN_POLL_USEC) >= 0;
        if (h->is_draining)
                return;
        k = shard_transfer(s, q->to_node_id > 0 ? q->to_node_id : drive_heir(b, s));
        if (k >= 0) {
                if (q->to_node_id > 0)
                        prefer(b, q->shard, q->to_node_id); /* not what is refused */
                return;
        }

        list_remove(&h->link);
        mem_free(h);
        if (k == -EINVAL)
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "Node %" PRIu64 " is not a voter of shard %" PRIu64
                             "; drmqctl shards lists the voters",
                             q->to_node_id,
                             q->shard);
        else if (k == -ENOENT)
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "No other node can take over the leadership of shard %" PRIu64,
                             q->shard);
        else
                request_fail(r,
                             DRMQ_ERROR_BUSY,
                             "A leadership transfer of shard %" PRIu64 " is already in progress",
                             q->shard);
}

void handle_transfer_leader(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__TransferLeaderRequest *q = NULL;

        if (!request_unpack(r, &drmq__proto__transfer_leader_request__descriptor, (void **) &q))
                return;
        begin(r, q);
}

void hand_overs_free_all(struct broker *b) {
        struct hand_over *h;

        while ((h = list_pop(&b->hand_overs, struct hand_over, link))) {
                io_timer_cancel(b->io, &h->timer);
                request_drop(h->request);
                mem_free(h);
        }
}

/* SPDX-License-Identifier: Apache-2.0 */
/* FRAME_GROUP_RECEIVE and FRAME_RECEIVE_STOP: validates them, and passes them to receivers.h. */
#include "state/groups/leases/group-receive.h"

#include "base/alloc.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/group-alter.h"
#include "drmqd/core/service/groups/queue-settings.h"
#include "drmqd/core/service/receivers.h"
#include "drmqd/core/service/service.h"

static bool is_well_formed(const struct request *r, const Drmq__Proto__GroupReceiveRequest *q) {
        const Drmq__Proto__GroupJoinRequest *j = q->join;

        if (!j || j->n_partition == 0 || j->window == 0 || j->window > RECEIVE_MESSAGES_MAX ||
            j->member == receiver_holder(j->member) || q->lease_ms > GROUP_LEASE_MS_MAX ||
            r->frame.table.size > 0 || r->frame.body.size > 0)
                return false;
        for (size_t i = 1; i < j->n_partition; i++)
                if (j->partition[i]->partition_id <= j->partition[i - 1]->partition_id)
                        return false;
        return true;
}

/* Whether the client's metadata of the topic differs from this node's. */
static bool is_outdated(const struct broker *b, const Drmq__Proto__GroupReceiveRequest *q) {
        const struct topic *topic = NULL;

        for (size_t i = 0; i < q->join->n_partition; i++) {
                const uint64_t id = q->join->partition[i]->partition_id;
                const struct topic_partition *tp =
                        state_topic_partition(broker_metadata_state(b), id);

                if (!tp || (topic && topic != tp->topic) ||
                    broker_shard_number(b, id) != q->shard ||
                    tp->topic->n_partitions > q->topic_partitions)
                        return true;
                topic = tp->topic;
        }
        return false;
}

void handle_group_receive(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__GroupReceiveRequest *q = NULL;
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        struct shard *s;
        size_t n;

        if (!r->conn) {
                request_drop(r); /* the client has gone while it waited */
                return;
        }
        if (!request_unpack(r, &drmq__proto__group_receive_request__descriptor, (void **) &q))
                return;
        if (!is_well_formed(r, q)) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The receive request is malformed");
                return;
        }
        if (is_outdated(r->broker, q)) {
                Drmq__Proto__GroupFetchResponse response = DRMQ__PROTO__GROUP_FETCH_RESPONSE__INIT;

                response.is_outdated = true;
                if (!request_await_news(r, handle_group_receive))
                        request_answer(r, &response, NULL, 0, NULL, 0);
                return;
        }

        if (queue_settings_supply(r, q))
                return;

        n = q->join->n_partition;
        ids = new (uint64_t, n);
        if (!ids) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        for (size_t i = 0; i < n; i++)
                ids[i] = q->join->partition[i]->partition_id;
        if (!join_admits_receive(r, q->join, ids, &s))
                return;
        /* A leader that has been replaced must not report that the queue is empty. */
        if (q->wait_ms == 0 && receivers_find_nothing(s, q->join->group, ids, n) &&
            request_await(r, AWAITED_SHARDS, &s->number, 1, handle_group_receive))
                return;

        join_log_settings(r->broker, s, q->join->group, ids, n);
        receivers_add(r, s, TAKE_PTR(q), TAKE_PTR(ids));
}

void handle_receive_stop(struct request *r) {
        Drmq__Proto__ReceiveStopResponse response = DRMQ__PROTO__RECEIVE_STOP_RESPONSE__INIT;
        _cleanup_(message_freep) Drmq__Proto__ReceiveStopRequest *q = NULL;

        if (!request_unpack(r, &drmq__proto__receive_stop_request__descriptor, (void **) &q))
                return;
        if (r->conn)
                LIST_FOREACH(&r->conn->requests, other, struct request, link)
                        if (other->type == FRAME_GROUP_RECEIVE &&
                            other->correlation == q->correlation) {
                                receivers_hurry(other);
                                break;
                        }
        request_answer(r, &response, NULL, 0, NULL, 0);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/front/dispatch.h"

#include <inttypes.h>

#include "drmqd/core/cluster/birth.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/front/permit.h"
#include "drmqd/core/front/relay.h"
#include "drmqd/core/front/request-table.h"
#include "drmqd/core/node/level.h"
#include "drmqd/core/report/report.h"

static void reject_peer(struct request *r) {
        request_fail(r,
                     DRMQ_ERROR_NOT_PERMITTED,
                     "Node %" PRIu64
                     " at %s rejects connections from other nodes because it %s and has no "
                     "cluster secret (cluster.secret_file)",
                     datadir_identity(r->broker->datadir)->node_id,
                     r->broker->advertise,
                     r->broker->auth->is_reachable ? "is reachable from other machines"
                                                   : "restricts anonymous clients");
}

static void reject_starting(struct request *r) {
        const char *why = r->broker->birth ? birth_waits_for(r->broker->birth) : "";

        request_fail(r,
                     DRMQ_ERROR_UNBORN,
                     "Node %" PRIu64
                     " at %s is not serving requests yet: cluster bootstrap is not complete%s%s",
                     datadir_identity(r->broker->datadir)->node_id,
                     r->broker->advertise,
                     why[0] ? ". " : "",
                     why);
}

static void reject_below_floor(struct request *r) {
        request_fail(r,
                     DRMQ_ERROR_UNBORN,
                     "Node %" PRIu64 " at %s is not serving requests yet: it waits for the leader"
                     " of shard 0 to bring it to feature level %u. See drmqctl status",
                     datadir_identity(r->broker->datadir)->node_id,
                     r->broker->advertise,
                     FEATURE_LEVEL_FLOOR);
}

static void serve_stopping(struct request *r, const struct request_type *t) {
        /* A node that was never bootstrapped knows no leader to send the client to. */
        const bool is_handing_over = r->broker->stage != BROKER_FAILED && r->broker->n_shards > 0;

        if (t->stages & SERVED_STOPPING || (is_handing_over && t->stages & SERVED_HANDING_OVER))
                t->client(r);
        else if (!is_handing_over || !(t->stages & HELD_HANDING_OVER))
                request_fail(r, DRMQ_ERROR_STOPPING, "The node is stopping");
        else if (!broker_hold(r->broker, r, t->client))
                t->client(r);
}

/* Whether a request of this type only moves messages. The background work that it causes can wait
 * for the next survey: see survey_is_due(). */
static bool moves_messages(uint16_t type) {
        return type == FRAME_PRODUCE || type == FRAME_PRODUCE_ONCE || type == FRAME_FETCH ||
               type == FRAME_GROUP_FETCH || type == FRAME_GROUP_RECEIVE ||
               type == FRAME_GROUP_SETTLE;
}

static void conn_dispatch(struct request *r) {
        const struct request_type *t = request_type_find(r->type);
        const bool is_known = t && t->client;

        if (!moves_messages(r->type))
                r->broker->is_routine = false;
        /* While the node starts, tell a remote anonymous client to retry instead of denying it,
         * because the cluster that the node is about to create or join may admit such clients. */
        if (is_known && r->conn && r->broker->stage == BROKER_STARTING && r->type != FRAME_LOGIN &&
            conn_is_stranger(r->conn)) {
                reject_starting(r);
                return;
        }
        if (is_known && r->conn && !request_permit(r, conn_dispatch))
                return;

        r->broker->metrics.n_requests[is_known ? r->type : 0]++;
        if (r->type == FRAME_PEER_HELLO)
                reject_peer(r);
        else if (!is_known)
                request_fail(r,
                             DRMQ_ERROR_UNKNOWN_TYPE,
                             "This node does not support requests of type %u",
                             r->type);
        else if (r->broker->stage == BROKER_STARTING && !(t->stages & SERVED_STARTING))
                reject_starting(r);
        else if (broker_awaits_floor(r->broker) &&
                 !(t->stages & (SERVED_STARTING | SERVED_STOPPING)))
                reject_below_floor(r);
        else if (r->broker->stage != BROKER_STARTING && r->broker->stage != BROKER_SERVING)
                serve_stopping(r, t);
        else if (!relay_takes(r))
                t->client(r);
}

static void peer_dispatch(struct request *r) {
        const struct request_type *t = request_type_find(r->type);
        const bool is_known = t && t->peer;

        if (t && t->is_forwarded) {
                conn_dispatch(r);
                return;
        }

        r->broker->metrics.n_requests[is_known ? r->type : 0]++;
        if (is_known)
                t->peer(r);
        else
                request_fail(r,
                             DRMQ_ERROR_UNKNOWN_TYPE,
                             "This node does not support requests of type %u from other nodes",
                             r->type);
}

static void probe_dispatch(struct request *r) {
        assert(r->type == FRAME_METRICS || r->type == FRAME_LOGIN || r->type == REQUEST_HEALTH);

        if (r->type == REQUEST_HEALTH)
                handle_health(r);
        else if (request_permit(r, probe_dispatch))
                request_type_find(r->type)->client(r);
}

void request_dispatch(struct request *r) {
        if (r->peer)
                peer_dispatch(r);
        else if (r->is_probe)
                probe_dispatch(r);
        else
                conn_dispatch(r);
}

void request_serve_local(struct request *r) {
        const struct request_type *t = request_type_find(r->type);

        (t->peer ?: t->client)(r);
}

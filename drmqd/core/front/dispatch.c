/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/front/dispatch.h"

#include <inttypes.h>

#include "drmqd/core/backup/snapshot.h"
#include "drmqd/core/cluster/birth.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/cluster/load-report.h"
#include "drmqd/core/cluster/users.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/front/login.h"
#include "drmqd/core/front/permit.h"
#include "drmqd/core/repair/mend.h"
#include "drmqd/core/repair/refill.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/repair/ship.h"
#include "drmqd/core/report/report.h"
#include "drmqd/core/report/users.h"
#include "drmqd/core/report/watch.h"
#include "drmqd/core/service/clean.h"
#include "drmqd/core/service/ordered.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/topic-policy.h"

static void conn_dispatch(struct request *r) {
        static void (*const handlers[_FRAME_TYPE_MAX])(struct request *) = {
                [FRAME_METADATA] = handle_metadata,
                [FRAME_PRODUCE] = handle_produce,
                [FRAME_PRODUCE_ONCE] = handle_produce,
                [FRAME_FETCH] = handle_fetch,
                [FRAME_OFFSETS] = handle_offsets,
                [FRAME_TOPIC_CREATE] = handle_topic_create,
                [FRAME_TOPIC_ALTER] = handle_topic_alter,
                [FRAME_TOPIC_DELETE] = handle_topic_delete,
                [FRAME_PURGE] = handle_purge,
                [FRAME_CLEAN] = handle_clean,
                [FRAME_SCRUB] = handle_scrub,
                [FRAME_POSITION_COMMIT] = handle_position_commit,
                [FRAME_POSITION_FETCH] = handle_position_fetch,
                [FRAME_PARTITION] = handle_partition,
                [FRAME_STATUS] = handle_status,
                [FRAME_CONFIG] = handle_config,
                [FRAME_METRICS] = handle_metrics,
                [FRAME_SNAPSHOT_CREATE] = handle_snapshot_create,
                [FRAME_SNAPSHOT_LIST] = handle_snapshot_list,
                [FRAME_SNAPSHOT_READ] = handle_snapshot_read,
                [FRAME_SNAPSHOT_DELETE] = handle_snapshot_delete,
                [FRAME_NODES] = handle_nodes,
                [FRAME_NODE_CHANGE] = handle_node_change,
                [FRAME_SHARD_ADD] = handle_shard_add,
                [FRAME_TRANSFER_LEADER] = handle_transfer_leader,
                [FRAME_SHARDS] = handle_shards,
                [FRAME_WATCH] = handle_watch,
                [FRAME_CONFIG_CHANGE] = handle_config_change,
                [FRAME_SHARD_CHANGE] = handle_shard_change,
                [FRAME_BALANCE] = handle_balance,
                [FRAME_BALANCE_CHANGE] = handle_balance_change,
                [FRAME_GROUP_JOIN] = handle_group_join,
                [FRAME_GROUP_FETCH] = handle_group_fetch,
                [FRAME_GROUP_SETTLE] = handle_group_settle,
                [FRAME_GROUP_LEAVE] = handle_group_leave,
                [FRAME_GROUPS] = handle_groups,
                [FRAME_GROUP_CHANGE] = handle_group_change,
                [FRAME_GROUP_WHY] = handle_group_why,
                [FRAME_ORDERED_MEMBER] = handle_ordered_member,
                [FRAME_ORDERED_GROUPS] = handle_ordered_groups,
                [FRAME_ORDERED_OFFSETS] = handle_ordered_offsets,
                [FRAME_ORDERED_COMMIT] = handle_position_commit,
                [FRAME_GROUP_HOLD] = handle_group_hold,
                [FRAME_LOGIN] = handle_login,
                [FRAME_ACCESS_LIST] = handle_access_list,
                [FRAME_ACCESS_CHANGE] = handle_access_change,
                [FRAME_CONNECTIONS] = handle_connections,
        };

        bool is_known = r->type < _FRAME_TYPE_MAX && handlers[r->type];

        if (is_known && r->conn && !request_permit(r, conn_dispatch))
                return;

        r->broker->metrics.n_requests[is_known ? r->type : 0]++;
        if (r->type == FRAME_LOGIN) {
                handle_login(r); /* at every stage, because status is served at every stage */
                return;
        }
        if (r->type == FRAME_PEER_HELLO) {
                request_fail(r,
                             DRMQ_ERROR_NOT_PERMITTED,
                             "Node %" PRIu64
                             " at %s rejects connections from other nodes because it %s and has no "
                             "cluster secret (cluster.secret_file)",
                             datadir_identity(r->broker->datadir)->node_id,
                             r->broker->advertise,
                             r->broker->auth->is_reachable ? "is reachable from other machines"
                                                           : "restricts anonymous clients");
                return;
        }
        if (!is_known) {
                request_fail(r,
                             DRMQ_ERROR_UNKNOWN_TYPE,
                             "This node does not support requests of type %u",
                             r->type);
                return;
        }
        if (r->broker->stage == BROKER_STARTING && r->type != FRAME_STATUS &&
            r->type != FRAME_NODES && r->type != FRAME_SCRUB) {
                const char *why = r->broker->birth ? birth_waits_for(r->broker->birth) : "";

                request_fail(
                        r,
                        DRMQ_ERROR_UNBORN,
                        "Node %" PRIu64
                        " at %s is not serving requests yet: cluster bootstrap is not complete%s%s",
                        datadir_identity(r->broker->datadir)->node_id,
                        r->broker->advertise,
                        why[0] ? ". " : "",
                        why);
                return;
        }
        if (r->broker->stage != BROKER_SERVING && r->type != FRAME_STATUS &&
            r->type != FRAME_METRICS && r->type != FRAME_NODES && r->type != FRAME_SHARDS &&
            r->type != FRAME_SCRUB) {
                /* Whoever leads from now on is told to who needs a leader. A node that was never born knows
                 * of nobody. */
                if (r->broker->stage == BROKER_FAILED || r->broker->n_shards == 0 ||
                    (r->type != FRAME_PRODUCE && r->type != FRAME_PRODUCE_ONCE &&
                     r->type != FRAME_POSITION_COMMIT && r->type != FRAME_FETCH))
                        request_fail(r, DRMQ_ERROR_STOPPING, "The node is stopping");
                else if (r->type == FRAME_FETCH || !broker_hold(r->broker, r, handlers[r->type]))
                        handlers[r->type](r); /* who may read elsewhere does not wait */
                return;
        }

        handlers[r->type](r);
}

/* A request that the coordinator of a Kafka group forwards for its client. */
static void peer_dispatch_group(struct request *r) {
        r->broker->metrics.n_requests[r->type]--; /* conn_dispatch() counts it again */
        conn_dispatch(r);
}

static void peer_dispatch(struct request *r) {
        static void (*const handlers[_FRAME_TYPE_MAX])(struct request *) = {
                [FRAME_BIRTH] = handle_birth,
                [FRAME_JOIN] = handle_join,
                [FRAME_TOPIC_CREATE] = handle_topic_create,
                [FRAME_TOPIC_ALTER] = handle_topic_alter,
                [FRAME_TOPIC_DELETE] = handle_topic_delete,
                [FRAME_SHARDS] = handle_shards,
                [FRAME_TRANSFER_LEADER] = handle_preference,
                [FRAME_CATCH_UP_OFFER] = handle_catch_up_offer,
                [FRAME_CATCH_UP_OPEN] = handle_catch_up_open,
                [FRAME_CATCH_UP_READ] = handle_catch_up_read,
                [FRAME_CATCH_UP_CLOSE] = handle_catch_up_close,
                [FRAME_ENTRY_READ] = handle_entry_read,
                [FRAME_RANGE_READ] = handle_range_read,
                [FRAME_LOAD] = handle_load,
                [FRAME_PARTITION] = handle_partition,
                [FRAME_ORDERED_OFFSETS] = peer_dispatch_group,
                [FRAME_ORDERED_COMMIT] = peer_dispatch_group,
                [FRAME_GROUPS] = peer_dispatch_group,
                [FRAME_GROUP_CHANGE] = peer_dispatch_group,
        };
        const bool is_known = r->type < _FRAME_TYPE_MAX && handlers[r->type];

        r->broker->metrics.n_requests[is_known ? r->type : 0]++;
        if (is_known)
                handlers[r->type](r);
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
        else if (r->type == FRAME_LOGIN)
                handle_login(r);
        else if (request_permit(r, probe_dispatch))
                handle_metrics(r);
}

void request_dispatch(struct request *r) {
        if (r->peer)
                peer_dispatch(r);
        else if (r->is_probe)
                probe_dispatch(r);
        else
                conn_dispatch(r);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* drmq_balance() and the functions that steer the balancer. */
#include "api/api.h"
#include "proto/drmq.pb-c.h"

struct asking {
        drmq_client *client;
        struct drmq_balance_info *info;
};

static const uint64_t *keep_numbers(drmq_client *c, const uint64_t *numbers, size_t n) {
        uint64_t *copy = client_keep(c, (n + 1) * sizeof(*copy));

        for (size_t i = 0; copy && i < n; i++)
                copy[i] = numbers[i];
        return copy;
}

static const struct drmq_balance_node *keep_nodes(drmq_client *c,
                                                  const Drmq__Proto__BalanceResponse *a) {
        struct drmq_balance_node *all = client_keep(c, (a->n_node + 1) * sizeof(*all));

        for (size_t i = 0; all && i < a->n_node; i++) {
                const Drmq__Proto__BalanceNode *n = a->node[i];

                all[i] = (struct drmq_balance_node){
                        .node_id = n->node_id,
                        .rack = n->rack[0] ? client_keep_string(c, n->rack) : NULL,
                        .roles = client_keep_string(c, n->roles),
                        .state = client_keep_string(c, n->state),
                        .n_bytes = n->n_bytes,
                        .load = n->load,
                        .disk_bytes = n->disk_bytes,
                        .free_bytes = n->free_bytes,
                        .down_usec = n->down_usec,
                        .n_replicas = n->n_replicas,
                        .n_leaders = n->n_leaders,
                        .is_metadata_voter = n->is_metadata_voter,
                        .is_nearly_full = n->is_nearly_full,
                };
                if ((n->rack[0] && !all[i].rack) || !all[i].roles || !all[i].state)
                        return NULL;
        }
        return all;
}

static const struct drmq_balance_move *keep_moves(drmq_client *c,
                                                  const Drmq__Proto__BalanceResponse *a) {
        struct drmq_balance_move *all = client_keep(c, (a->n_move + 1) * sizeof(*all));

        for (size_t i = 0; all && i < a->n_move; i++) {
                const Drmq__Proto__BalanceMove *m = a->move[i];

                all[i] = (struct drmq_balance_move){
                        .shard = m->shard,
                        .from_node_id = m->from_node_id,
                        .to_node_id = m->to_node_id,
                        .reason = client_keep_string(c, m->reason),
                        .done_bytes = m->done_bytes,
                        .total_bytes = m->total_bytes,
                        .is_leadership = m->is_leadership,
                        .is_running = m->is_running,
                };
                if (!all[i].reason)
                        return NULL;
        }
        return all;
}

static int on_answer(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__BalanceResponse *a = (const Drmq__Proto__BalanceResponse *) answer;
        struct asking *x = userdata;
        drmq_client *c = x->client;
        struct drmq_balance_info *info;

        if (r < 0)
                return r;
        info = x->info = client_keep(c, sizeof(*info));
        if (!info)
                return client_no_memory(c);

        *info = (struct drmq_balance_info){
                .node_id = a->node_id,
                .state = client_keep_string(c, a->state),
                .replace_after_usec = a->replace_after_usec,
                .nodes = keep_nodes(c, a),
                .n_nodes = a->n_node,
                .moves = keep_moves(c, a),
                .n_moves = a->n_move,
                .pinned_shards = keep_numbers(c, a->pinned_shard, a->n_pinned_shard),
                .n_pinned_shards = a->n_pinned_shard,
                .crowded_shards = keep_numbers(c, a->crowded_shard, a->n_crowded_shard),
                .n_crowded_shards = a->n_crowded_shard,
                .degraded_shards = keep_numbers(c, a->degraded_shard, a->n_degraded_shard),
                .n_degraded_shards = a->n_degraded_shard,
                .replica_spread = a->replica_spread,
                .is_paused = a->is_paused,
        };
        return info->state && info->nodes && info->moves && info->pinned_shards &&
                               info->crowded_shards && info->degraded_shards
                       ? 0
                       : client_no_memory(c);
}

/* Replaces the message of a node that does not know the request. */
static int explain(drmq_client *c, int r) {
        if (r == -EOPNOTSUPP)
                client_say(c, "the leader of shard 0 runs a version that has no balancer");
        return r;
}

_public_ int drmq_balance(drmq_client *c, const struct drmq_balance_info **ret) {
        Drmq__Proto__BalanceRequest m = DRMQ__PROTO__BALANCE_REQUEST__INIT;
        struct asking x = { .client = c };
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret, -EINVAL);

        client_forget(c);
        r = client_call_to(c,
                           ROSTER_SHARD_METADATA,
                           FRAME_BALANCE,
                           &m,
                           &drmq__proto__balance_response__descriptor,
                           on_answer,
                           &x);
        if (r < 0)
                return explain(c, r);

        *ret = x.info;
        return 0;
}

static int change(drmq_client *c, Drmq__Proto__BalanceChange what, uint64_t shard) {
        Drmq__Proto__BalanceChangeRequest m = DRMQ__PROTO__BALANCE_CHANGE_REQUEST__INIT;

        assert_return(c, -EINVAL);

        client_forget(c);
        m.change = what;
        m.shard = shard;
        m.call = client_new_call(c);
        return explain(c,
                       client_call_to(c,
                                      ROSTER_SHARD_METADATA,
                                      FRAME_BALANCE_CHANGE,
                                      &m,
                                      &drmq__proto__balance_change_response__descriptor,
                                      /* on_answer= */ NULL,
                                      /* userdata= */ NULL));
}

_public_ int drmq_balance_pause(drmq_client *c) {
        return change(c, DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_PAUSE, /* shard= */ 0);
}

_public_ int drmq_balance_resume(drmq_client *c) {
        return change(c, DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_RESUME, /* shard= */ 0);
}

_public_ int drmq_leader_unpin(drmq_client *c, uint64_t shard) {
        return change(c, DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_UNPIN, shard);
}

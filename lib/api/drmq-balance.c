/* SPDX-License-Identifier: Apache-2.0 */
/* drmq_balance() and the functions that steer the balancer, which also changes the replicas of topics. */
#include "api/api.h"
#include "proto/drmq.pb-c.h"

struct asking {
        drmq_client *client;
        struct drmq_balance_info *info;
        struct drmq_topic_replicas *topics;
        size_t n_topics;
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

/* Returns false if there is no memory. */
static bool
keep_spread(drmq_client *c, const Drmq__Proto__BalanceResponse *a, struct drmq_balance_info *info) {
        struct drmq_balance_split *splits = client_keep(c, (a->n_split + 1) * sizeof(*splits));
        struct drmq_balance_note *notes = client_keep(c, (a->n_note + 1) * sizeof(*notes));
        uint64_t *led = client_keep(c, (a->n_node + 1) * sizeof(*led));
        bool is_kept = splits && notes && led;

        for (size_t i = 0; is_kept && i < a->n_node; i++)
                led[i] = a->node[i]->n_led_partitions;
        for (size_t i = 0; is_kept && i < a->n_split; i++) {
                const Drmq__Proto__BalanceSplit *m = a->split[i];

                splits[i] = (struct drmq_balance_split){
                        .shard = m->shard,
                        .new_shard = m->new_shard,
                        .n_partitions = m->n_partitions,
                        .reason = client_keep_string(c, m->reason),
                        .stage = client_keep_string(c, m->stage),
                        .done_bytes = m->done_bytes,
                        .total_bytes = m->total_bytes,
                };
                is_kept = splits[i].reason && splits[i].stage;
        }
        for (size_t i = 0; is_kept && i < a->n_note; i++) {
                const Drmq__Proto__BalanceNote *m = a->note[i];

                notes[i] = (struct drmq_balance_note){
                        .shard = m->shard,
                        .kind = client_keep_string(c, m->kind),
                        .text = client_keep_string(c, m->text),
                        .topic = m->topic[0] ? client_keep_string(c, m->topic) : NULL,
                        .partition = m->partition,
                };
                is_kept = notes[i].kind && notes[i].text && (!m->topic[0] || notes[i].topic);
        }
        info->n_led_partitions = led;
        info->splits = splits;
        info->n_splits = a->n_split;
        info->notes = notes;
        info->n_notes = a->n_note;
        info->n_pending_partitions = a->n_pending_partitions;
        return is_kept;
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
                               info->crowded_shards && info->degraded_shards &&
                               keep_spread(c, a, info)
                       ? 0
                       : client_no_memory(c);
}

_public_ int drmq_balance(drmq_client *c, const struct drmq_balance_info **ret) {
        Drmq__Proto__BalanceRequest m = DRMQ__PROTO__BALANCE_REQUEST__INIT;
        struct asking x = { .client = c };
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret, -EINVAL);

        client_forget(c);
        r = client_call_to(c, ROSTER_SHARD_METADATA, FRAME_BALANCE, &m, on_answer, &x);
        if (r < 0)
                return r;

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
        return client_call_to(c,
                              ROSTER_SHARD_METADATA,
                              FRAME_BALANCE_CHANGE,
                              &m,
                              /* on_answer= */ NULL,
                              /* userdata= */ NULL);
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

static int on_replicas(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__ReplicasResponse *a = (const Drmq__Proto__ReplicasResponse *) answer;
        struct asking *x = userdata;
        drmq_client *c = x->client;

        if (r < 0)
                return r;
        if (a->n_topic != x->n_topics) {
                client_say(c, "the response has the wrong number of topics");
                return -EPROTO;
        }
        x->topics = client_keep(c, (a->n_topic + 1) * sizeof(x->topics[0]));
        if (!x->topics)
                return client_no_memory(c);
        for (size_t i = 0; i < a->n_topic; i++) {
                const Drmq__Proto__TopicReplicas *m = a->topic[i];

                x->topics[i] = (struct drmq_topic_replicas){
                        .n_replicas = m->replicas,
                        .min_replicas = m->min_replicas,
                        .max_replicas = m->max_replicas,
                        .n_partitions = m->n_partitions,
                        .n_pending = m->n_pending,
                        .done_bytes = m->done_bytes,
                        .total_bytes = m->total_bytes,
                        .step = client_keep_string(c, m->step),
                        .problem = m->problem[0] ? client_keep_string(c, m->problem) : NULL,
                        .is_rack_aware = m->is_rack_aware,
                };
                if (!x->topics[i].step || (m->problem[0] && !x->topics[i].problem))
                        return client_no_memory(c);
        }
        return 0;
}

static bool are_names(const char *const *names, size_t n) {
        for (size_t i = 0; names && i < n; i++)
                if (!names[i])
                        return false;
        return names && n > 0;
}

_public_ int drmq_topics_replicas(drmq_client *c,
                                  const char *const *names,
                                  size_t n,
                                  const struct drmq_topic_replicas **ret) {
        Drmq__Proto__ReplicasRequest m = DRMQ__PROTO__REPLICAS_REQUEST__INIT;
        struct asking x = { .client = c, .n_topics = n };
        int r;

        assert_return(c, -EINVAL);
        assert_return(are_names(names, n), -EINVAL);
        assert_return(ret, -EINVAL);

        client_forget(c);
        m.topic = (char **) names;
        m.n_topic = n;
        r = client_call_to(c, ROSTER_SHARD_METADATA, FRAME_REPLICAS, &m, on_replicas, &x);
        if (r < 0)
                return r;

        *ret = x.topics;
        return 0;
}

_public_ int drmq_topics_set_replicas(
        drmq_client *c, const char *const *names, size_t n, uint32_t n_replicas, unsigned flags) {
        const unsigned racks = DRMQ_REPLICAS_RACK_AWARE | DRMQ_REPLICAS_NOT_RACK_AWARE;
        Drmq__Proto__ReplicasChangeRequest m = DRMQ__PROTO__REPLICAS_CHANGE_REQUEST__INIT;

        assert_return(c, -EINVAL);
        assert_return(are_names(names, n), -EINVAL);
        assert_return((flags & ~(racks | DRMQ_REPLICAS_MAY_LOWER)) == 0 && (flags & racks) != racks,
                      -EINVAL);

        client_forget(c);
        m.topic = (char **) names;
        m.n_topic = n;
        m.replicas = n_replicas;
        m.sets_rack_rule = (flags & racks) != 0;
        m.is_rack_aware = (flags & DRMQ_REPLICAS_RACK_AWARE) != 0;
        m.may_lower = (flags & DRMQ_REPLICAS_MAY_LOWER) != 0;
        m.call = client_new_call(c);
        return client_call_to(c,
                              ROSTER_SHARD_METADATA,
                              FRAME_REPLICAS_CHANGE,
                              &m,
                              /* on_answer= */ NULL,
                              /* userdata= */ NULL);
}

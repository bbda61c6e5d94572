/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/leaders.h"

#include "drmqd/core/node/route.h"

/* A client that finds no leader backs off for up to a second, which is longer than an election
 * takes. So the response waits a little for the election. */
#define ELECTION_POLL_USEC (25 * USEC_PER_MSEC)
#define ELECTION_POLLS_MAX 16u

/* Another node's view of the shards that this node has no replica of. */
struct remote_view {
        struct remote_view *next;
        uint64_t node_id;
        const struct kafka_reply *reply;
};

uint64_t kafka_shard_leader(const struct kafka_call *call, uint64_t shard) {
        const struct kafka_shards *m = call->state;
        const char *address;
        uint64_t leader = broker_leader(call->broker, shard, &address);

        for (const struct remote_view *v = m->views; v && leader == 0; v = v->next) {
                const Drmq__Proto__ShardsResponse *shards = v->reply->message;

                for (size_t i = 0; shards && i < shards->n_shard; i++)
                        if (shards->shard[i]->shard == shard)
                                leader = shards->shard[i]->leader_node_id;
        }
        return leader != 0 && peers_is_up(call->broker->peers, leader) ? leader : 0;
}

const Drmq__Proto__ShardView *kafka_shard_view(const struct kafka_reply *reply, uint64_t shard) {
        const Drmq__Proto__ShardsResponse *shards = reply->message;

        for (size_t i = 0; shards && i < shards->n_shard; i++)
                if (shards->shard[i]->shard == shard && shards->shard[i]->n_member > 0)
                        return shards->shard[i];
        return NULL;
}

const Drmq__Proto__ShardView *kafka_remote_shard_view(const struct kafka_call *call,
                                                      uint64_t shard) {
        const struct kafka_shards *m = call->state;
        const Drmq__Proto__ShardView *found = NULL;

        for (const struct remote_view *v = m->views; v && !found; v = v->next)
                found = kafka_shard_view(v->reply, shard);
        return found;
}

const struct kafka_reply *kafka_ask_for_shards(struct kafka_call *call, uint64_t node_id) {
        const Drmq__Proto__ShardsRequest q = DRMQ__PROTO__SHARDS_REQUEST__INIT;

        return kafka_ask(call,
                         &(struct kafka_ask){
                                 .type = FRAME_SHARDS,
                                 .message = &q,
                                 .node_id = node_id,
                         });
}

/* Whether a node that is up counts as in sync. A node that holds the shard knows which replicas are still
 * catching up as learners, and the leader also knows which of them lag. */
static bool is_in_sync(const struct kafka_call *call, uint64_t shard, uint64_t node_id) {
        const struct shard *s = broker_find_shard(call->broker, shard);

        return !s || !s->raft || raft_n_members(s->raft) == 0 ||
               kafka_replica_is_in_sync(call, s, node_id);
}

/* Fills in what all partitions of a shard have in common. */
static int describe_shard(struct kafka_call *call, uint64_t shard, struct partition_info *p) {
        const struct cluster_shard *placement =
                cluster_shard(&broker_metadata_state(call->broker)->cluster, shard);
        const uint64_t leader = kafka_shard_leader(call, shard);

        p->error = leader != 0 ? KAFKA_NONE : KAFKA_LEADER_NOT_AVAILABLE;
        p->leader = leader != 0 ? (int32_t) leader : -1;
        p->replicas = kafka_new(call, int32_t, SHARD_REPLICAS_MAX + 1);
        p->online = kafka_new(call, int32_t, SHARD_REPLICAS_MAX + 1);
        p->offline = kafka_new(call, int32_t, SHARD_REPLICAS_MAX);
        if (!p->replicas || !p->online || !p->offline)
                return -ENOMEM;

        for (unsigned i = 0; placement && i < placement->n_nodes; i++) {
                const int32_t node = (int32_t) placement->nodes[i];

                p->replicas[p->n_replicas++] = node;
                if (!peers_is_up(call->broker->peers, placement->nodes[i]))
                        p->offline[p->n_offline++] = node;
                else if (node == p->leader || is_in_sync(call, shard, placement->nodes[i]))
                        p->online[p->n_online++] = node;
        }
        /* A replica that is being moved away can still be the leader. */
        if (leader != 0 && !(placement && cluster_shard_has(placement, leader)))
                p->replicas[p->n_replicas++] = p->online[p->n_online++] = p->leader;
        return 0;
}

const struct partition_info *kafka_describe_shard(struct kafka_call *call, uint64_t shard) {
        struct kafka_shards *m = call->state;

        if (!m->described &&
            !(m->described = kafka_new(call, struct partition_info *, SHARD_NUMBER_MAX + 1)))
                return NULL;
        if (!m->described[shard] &&
            (!(m->described[shard] = kafka_new(call, struct partition_info, 1)) ||
             describe_shard(call, shard, m->described[shard]) < 0))
                return NULL;
        return m->described[shard];
}

int kafka_describe_topic(struct kafka_call *call, const struct topic *t, struct topic_info *ret) {
        *ret = (struct topic_info){
                .name = t->name,
                .id = kafka_topic_id(t),
                .partitions = kafka_new(call, struct partition_info, t->n_partitions),
                .n_partitions = t->n_partitions,
        };
        if (!ret->partitions)
                return -ENOMEM;

        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const struct partition_info *shard =
                        kafka_describe_shard(call, t->partitions[i]->shard);

                if (!shard)
                        return -ENOMEM;
                ret->partitions[i] = *shard;
                ret->partitions[i].index = (int32_t) i;
        }
        return 0;
}

static bool may_ask(const struct kafka_call *call, uint64_t node_id) {
        const struct kafka_shards *m = call->state;

        for (const struct remote_view *v = m->views; v; v = v->next)
                if (v->node_id == node_id)
                        return false;
        return node_id != datadir_identity(call->broker->datadir)->node_id &&
               peers_is_up(call->broker->peers, node_id);
}

static int ask_for_view(struct kafka_call *call, uint64_t node_id) {
        struct remote_view *v = kafka_new(call, struct remote_view, 1);
        struct kafka_shards *m = call->state;

        if (!v)
                return -ENOMEM;
        v->next = m->views;
        v->node_id = node_id;
        v->reply = kafka_ask_for_shards(call, node_id);
        m->views = v;
        return 0;
}

/* Asks one replica of the shard who leads it, unless one of them has been asked already. */
static int ask_for_leader(struct kafka_call *call, const struct cluster_shard *s) {
        const struct kafka_shards *m = call->state;

        for (const struct remote_view *v = m->views; v; v = v->next)
                if (cluster_shard_has(s, v->node_id))
                        return 0;
        for (unsigned i = 0; i < s->n_nodes; i++)
                if (may_ask(call, s->nodes[i]))
                        return ask_for_view(call, s->nodes[i]);
        return 0;
}

static bool knows_all_members(const struct kafka_call *call) {
        MAP_FOREACH(&broker_metadata_state(call->broker)->cluster.shards, i) {
                const uint64_t number = CONTAINER_OF(i, struct cluster_shard, by_number)->number;
                const struct shard *s = broker_find_shard(call->broker, number);

                if (!(s && s->raft && raft_n_members(s->raft) > 0) &&
                    !kafka_remote_shard_view(call, number))
                        return false;
        }
        return true;
}

/* Asks the nodes outside a shard's placement for their view. While a shard moves, its placement
 * names only the destinations. If those are down or have received nothing yet, only other nodes
 * have its replicas. */
static int ask_other_nodes(struct kafka_call *call) {
        const struct kafka_shards *m = call->state;

        if (knows_all_members(call))
                return m->next(call);
        MAP_FOREACH(&broker_metadata_state(call->broker)->cluster.nodes, i) {
                const uint64_t id = CONTAINER_OF(i, struct cluster_node, by_id)->id;

                if (may_ask(call, id) && ask_for_view(call, id) < 0)
                        return -ENOMEM;
        }
        return kafka_then(call, m->next, KAFKA_REFRESH_USEC);
}

static int find_leaders(struct kafka_call *call) {
        const struct broker *b = call->broker;
        struct kafka_shards *m = call->state;

        for (size_t i = 1; i < b->n_shards && m->n_polls < ELECTION_POLLS_MAX; i++)
                if (kafka_shard_leader(call, b->shards[i]->number) == 0) {
                        m->n_polls++;
                        return kafka_sleep(call, find_leaders, ELECTION_POLL_USEC);
                }
        MAP_FOREACH(&broker_metadata_state(b)->cluster.shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (!broker_find_shard(b, s->number) && ask_for_leader(call, s) < 0)
                        return -ENOMEM;
        }
        return kafka_then(call, ask_other_nodes, KAFKA_REFRESH_USEC);
}

int kafka_find_leaders(struct kafka_call *call, kafka_step_t next) {
        struct kafka_shards *m = call->state;

        m->next = next;
        m->views = NULL;
        m->described = NULL;
        return find_leaders(call);
}

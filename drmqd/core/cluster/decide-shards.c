/* SPDX-License-Identifier: Apache-2.0 */
/* Decisions about shards: their creation, replicas, leaders and balancing. The invariants are those of decide.c. */
#include <inttypes.h>

#include "base/messages.h"
#include "drmqd/core/cluster/assignment.h"
#include "drmqd/core/cluster/classes.h"
#include "drmqd/core/cluster/decide-internal.h"
#include "drmqd/core/cluster/plan.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/cluster/target-plan.h"
#include "drmqd/core/node/route.h"
#include "state/cluster/balancing.h"

size_t decide_find_up(const struct broker *b, uint64_t ret[static CLUSTER_NODES_MAX]) {
        size_t n = 0;

        MAP_FOREACH(&broker_metadata(b)->state->cluster.nodes, i) {
                const uint64_t id = CONTAINER_OF(i, struct cluster_node, by_id)->id;

                if (peers_is_up(b->peers, id))
                        ret[n++] = id;
        }
        return n;
}

enum drmq_error judge_shard_add(struct decision *d, struct byte_writer *w) {
        const Drmq__Proto__ShardAddRequest *q = d->message;
        const struct cluster *c = cluster_of(d);
        const struct cluster_shard *first = cluster_shard(c, SHARD_FIRST);
        unsigned n = q->replicas > 0 ? q->replicas : first ? first->n_replicas : 1;
        uint64_t up[CLUSTER_NODES_MAX];
        struct cluster_shard s;
        int r;

        if (q->token != 0)
                MAP_FOREACH(&c->shards, i) {
                        const struct cluster_shard *made =
                                CONTAINER_OF(i, struct cluster_shard, by_number);

                        if (made->token == q->token) {
                                d->shard = made->number;
                                return DRMQ_ERROR_NONE; /* I2 */
                        }
                }
        if (n > SHARD_REPLICAS_MAX)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "A shard can have at most %u replicas",
                              SHARD_REPLICAS_MAX);
        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *other =
                        CONTAINER_OF(i, struct cluster_shard, by_number);

                if (plan_is_stillborn(c, other))
                        return refuse(
                                d,
                                DRMQ_ERROR_NOT_PERMITTED,
                                "Shard %" PRIu64
                                " can never reach its first quorum because most of its initial "
                                "disks are lost. To start it on a remaining node, run: drmqctl "
                                "node recover --shard %" PRIu64,
                                other->number,
                                other->number);
                if (!cluster_shard_is_made(other))
                        return refuse(d,
                                      DRMQ_ERROR_TIMED_OUT, /* as above */
                                      "Another shard is being created; try again when it is ready");
        }

        r = plan_new_shard(c,
                           n,
                           up,
                           decide_find_up(d->broker, up),
                           shard_append_time_ms(broker_metadata(d->broker)),
                           &s);
        if (r == -ERANGE)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "Fewer than %u nodes can hold a replica",
                              n);
        if (r < 0)
                return refuse(d,
                              DRMQ_ERROR_TOO_MANY,
                              "The cluster has reached the maximum number of shards");
        if (!decide_can_do_without(d->broker, &s, /* gone= */ 0))
                return refuse(
                        d, /* I3: it would never begin, and be in the way of others */
                        DRMQ_ERROR_NOT_PERMITTED,
                        "Too few of the %u nodes that would hold a replica are up for a quorum: "
                        "start them first",
                        n);

        s.token = q->token;
        d->shard = s.number;
        cluster_write_shard(w, &s);
        return decide(d, NULL, "Shard %" PRIu64 " is being created", s.number);
}

enum class_step decide_next_class_step(const struct broker *b,
                                       struct shard_class k,
                                       uint64_t n_partitions,
                                       struct cluster_shard *ret) {
        uint64_t up[CLUSTER_NODES_MAX];
        const size_t n_up = decide_find_up(b, up);

        return class_next_step(&broker_metadata(b)->state->cluster,
                               k,
                               n_partitions,
                               up,
                               n_up,
                               shard_append_time_ms(broker_metadata(b)),
                               ret);
}

void decide_add_class_shard(struct decision *d, struct byte_writer *w) {
        struct cluster_shard s;

        if (d->class_nodes[0] != 0
                    ? !assignment_plan_shard(cluster_of(d),
                                             d->class,
                                             d->class_nodes,
                                             shard_append_time_ms(broker_metadata(d->broker)),
                                             &s)
                    : decide_next_class_step(d->broker, d->class, d->n_class_partitions, &s) !=
                              CLASS_ADD)
                return;
        s.token = io_random_u64(d->broker->io) | 1;
        cluster_write_shard(w, &s);
        placement_write_class(w, s.number, s.class);
}

enum drmq_error judge_shard_change(struct decision *d, struct byte_writer *w) {
        const Drmq__Proto__ShardChangeRequest *q = d->message;
        const struct cluster *c = cluster_of(d);
        const struct cluster_shard *s = cluster_shard(c, q->shard);
        struct cluster_shard next, placed;
        bool is_up[SHARD_REPLICAS_MAX];
        uint64_t up[CLUSTER_NODES_MAX];

        if (!s)
                return refuse(
                        d, DRMQ_ERROR_INVALID_ARGUMENT, "There is no shard %" PRIu64, q->shard);
        if (s->number == 0)
                return refuse(
                        d, DRMQ_ERROR_INVALID_ARGUMENT, "Shard 0 has a replica on every node");
        if (!shard_class_is_default(s->class))
                return refuse(
                        d,
                        DRMQ_ERROR_INVALID_ARGUMENT,
                        "Shard %" PRIu64
                        " holds the topics that were created with %u replica(s), and keeps that number",
                        s->number,
                        s->class.n_replicas);
        if (q->replicas == 0 || q->replicas > SHARD_REPLICAS_MAX)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "A shard must have 1 to %u replicas",
                              SHARD_REPLICAS_MAX);

        next = *s;
        next.n_replicas = q->replicas;
        /* From now on somebody did ask for so many: it grows no more by itself. */
        if (next.token == 0)
                next.token = io_random_u64(d->broker->io) | 1;
        if (s->n_replicas == q->replicas) {
                if (s->token == 0)
                        cluster_write_shard(w, &next);
                return DRMQ_ERROR_NONE; /* I2 */
        }
        if (!cluster_shard_is_made(s))
                return refuse(d,
                              DRMQ_ERROR_NOT_PERMITTED,
                              "Shard %" PRIu64 " is being created; try again when it is ready",
                              s->number);
        for (unsigned i = 0; i < s->n_nodes; i++)
                is_up[i] = s->nodes[i] == my_id(d->broker) ||
                           peers_is_up(d->broker->peers, s->nodes[i]);
        plan_shrink(c, &next, is_up);
        if (next.n_nodes < s->n_nodes && !decide_can_do_without(d->broker, &next, /* gone= */ 0))
                return refuse(d, /* I3 */
                              DRMQ_ERROR_NOT_PERMITTED,
                              "With %u replicas, shard %" PRIu64
                              " would have no quorum: start its other nodes first",
                              q->replicas,
                              s->number);
        if (plan_placement(c,
                           &next,
                           up,
                           decide_find_up(d->broker, up),
                           shard_append_time_ms(broker_metadata(d->broker)),
                           &placed))
                next = placed;
        if (next.n_nodes < next.n_replicas)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "Cannot place %u replicas: only %u node(s) can hold one",
                              next.n_replicas,
                              next.n_nodes);

        cluster_write_shard(w, &next);
        return decide(d,
                      DRMQ_MESSAGE_SHARD_CHANGED,
                      "Shard %" PRIu64 " will have %u replica(s) instead of %u",
                      s->number,
                      next.n_replicas,
                      s->n_replicas);
}

enum drmq_error judge_split(struct decision *d, struct byte_writer *w) {
        d->id = DRMQ_MESSAGE_SHARD_SPLIT;
        return split_decide_request(d->broker, d->message, w, d->text);
}

enum drmq_error judge_preference(struct decision *d, struct byte_writer *w) {
        const Drmq__Proto__TransferLeaderRequest *q = d->message;
        const struct cluster_shard *s = cluster_shard(cluster_of(d), q->shard);
        struct cluster_shard next;
        unsigned at = 0;

        if (!s || s->number == 0 || !cluster_shard_has(s, q->to_node_id))
                return DRMQ_ERROR_NONE; /* there is nothing to prefer */

        next = *s;
        while (next.nodes[at] != q->to_node_id)
                at++;
        for (; at > 0; at--)
                next.nodes[at] = next.nodes[at - 1];
        next.nodes[0] = q->to_node_id;
        if (s->nodes[0] != q->to_node_id)
                cluster_write_shard(w, &next);
        if (w->size > 0 || !s->is_pinned)
                balancing_write_pin(w, s->number, /* is_pinned= */ true);
        return DRMQ_ERROR_NONE;
}

static enum drmq_error judge_unpin(struct decision *d, uint64_t number, struct byte_writer *w) {
        const struct cluster_shard *s = cluster_shard(cluster_of(d), number);

        if (!s)
                return refuse(d, DRMQ_ERROR_INVALID_ARGUMENT, "There is no shard %" PRIu64, number);
        if (!s->is_pinned)
                return DRMQ_ERROR_NONE; /* I2 */
        balancing_write_pin(w, number, /* is_pinned= */ false);
        return decide(d,
                      DRMQ_MESSAGE_BALANCER_CHANGED,
                      "The leader of shard %" PRIu64 " is no longer pinned",
                      number);
}

enum drmq_error judge_balance_change(struct decision *d, struct byte_writer *w) {
        const Drmq__Proto__BalanceChangeRequest *q = d->message;
        const bool pauses = q->change == DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_PAUSE;

        if (q->change == DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_UNPIN)
                return judge_unpin(d, q->shard, w);
        if (!pauses && q->change != DRMQ__PROTO__BALANCE_CHANGE__BALANCE_CHANGE_RESUME)
                return refuse(d,
                              DRMQ_ERROR_INVALID_ARGUMENT,
                              "This node does not support the requested balancer operation");
        if (pauses == cluster_of(d)->is_balancer_paused)
                return DRMQ_ERROR_NONE; /* I2 */

        balancing_write_pause(w, pauses);
        return decide(d,
                      DRMQ_MESSAGE_BALANCER_CHANGED,
                      "Balancing was %s",
                      pauses ? "paused" : "resumed");
}

enum drmq_error judge_replicas_change(struct decision *d, struct byte_writer *w) {
        char problem[TARGET_PROBLEM_MAX];
        enum drmq_error code;

        code = target_plan_request(broker_metadata_state(d->broker), d->message, w, problem);
        return code != DRMQ_ERROR_NONE ? refuse(d, code, "%s", problem) : code;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/mover.h"

#include <inttypes.h>
#include <stdlib.h>

#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "proto/drmq.pb-c.h"
#include "state/cluster/splits.h"

#define CALL_USEC (8 * USEC_PER_SEC)
#define PAUSE_USEC (4 * USEC_PER_SEC)
/* Each shard makes a run slower. */
#define SPLITS_MAX 4u
#define IDS_MAX 32u
/* The faults of a run may take one copy. */
#define REPLICAS_MIN 3u

static void
on_done(struct call *c, int r, const char *text, const ProtobufCMessage *response, void *userdata) {
        struct sim_mover *m = userdata;

        (void) response;
        sim_trace(sim_world_trace(m->all->world), "mover: %d, %s", r, text ?: "");
        if (!m->is_cancelling && (r >= 0 || c->in_doubt))
                m->n_requested++;
        if (m->n_requested < SPLITS_MAX)
                sim_actor_pause(&m->actor,
                                &m->random,
                                random_chance(&m->random, 1, 4) ? PAUSE_USEC / 100 : PAUSE_USEC);
}

static void start(struct sim_mover *m, enum frame_type type, const void *request) {
        call_init(&m->call, on_done, m);
        if (call_start(&m->call,
                       m->actor.roster,
                       ROSTER_SHARD_METADATA,
                       type,
                       request,
                       sim_actor_now(&m->actor) + CALL_USEC) < 0)
                abort();
}

/* Returns NULL if the state has no partition. */
static const struct topic_partition *pick_partition(struct sim_mover *m, const struct state *s) {
        const struct topic_partition *picked = NULL;
        uint64_t n_seen = 0;

        MAP_FOREACH(&s->topic_partitions, n)
                if (random_below(&m->random, ++n_seen) == 0)
                        picked = CONTAINER_OF(n, struct topic_partition, by_id);
        return picked;
}

static void
request_split(struct sim_mover *m, const struct state *s, const struct topic_partition *first) {
        Drmq__Proto__SplitRequest request = DRMQ__PROTO__SPLIT_REQUEST__INIT;
        const unsigned others_of_4 = (unsigned) random_below(&m->random, 5);
        uint64_t ids[IDS_MAX] = { first->id };

        request.shard = first->shard;
        request.call = random_u64(&m->random) | 1U;
        request.cancel =
                split_of_parent(&s->cluster, first->shard) && random_chance(&m->random, 1, 3);
        if (!request.cancel) {
                request.partition_id = ids;
                request.n_partition_id = 1;
                MAP_FOREACH(&s->topic_partitions, n) {
                        const struct topic_partition *p =
                                CONTAINER_OF(n, struct topic_partition, by_id);

                        if (p != first && p->shard == first->shard &&
                            request.n_partition_id < IDS_MAX &&
                            random_chance(&m->random, others_of_4, 4))
                                ids[request.n_partition_id++] = p->id;
                }
                if (m->all->n_servers > REPLICAS_MIN && random_chance(&m->random, 1, 2))
                        request.replicas = (uint32_t) random_between(
                                &m->random, REPLICAS_MIN, m->all->n_servers);
        }

        sim_trace(sim_world_trace(m->all->world),
                  "mover: %s shard %" PRIu64 ", %zu partitions, %" PRIu32 " replicas",
                  request.cancel ? "cancels the split of" : "splits",
                  request.shard,
                  request.n_partition_id,
                  request.replicas);
        m->is_cancelling = request.cancel;
        start(m, FRAME_SPLIT, &request);
}

static void request_replicas(struct sim_mover *m, const struct topic *t) {
        Drmq__Proto__ReplicasChangeRequest request = DRMQ__PROTO__REPLICAS_CHANGE_REQUEST__INIT;
        char *name = (char *) t->name;

        request.topic = &name;
        request.n_topic = 1;
        request.replicas = (uint32_t) random_between(&m->random, REPLICAS_MIN, m->all->n_servers);
        request.may_lower = true;
        request.call = random_u64(&m->random) | 1U;

        sim_trace(sim_world_trace(m->all->world),
                  "mover: asks for %" PRIu32 " replicas of %s",
                  request.replicas,
                  name);
        m->is_cancelling = false;
        start(m, FRAME_REPLICAS_CHANGE, &request);
}

/* The mover takes the partitions from any node, so it also makes requests that are out of date. */
static void on_timer(struct io_timer *t, void *userdata) {
        struct sim_mover *m = userdata;
        const struct sim_server *s = m->servers + random_below(&m->random, m->all->n_servers);
        const struct state *metadata = s->is_ready ? broker_metadata_state(s->broker) : NULL;
        const struct topic_partition *p = metadata ? pick_partition(m, metadata) : NULL;

        (void) t;
        if (p && m->all->n_servers > REPLICAS_MIN && random_chance(&m->random, 1, 3))
                request_replicas(m, p->topic);
        else if (p)
                request_split(m, metadata, p);
        else
                sim_actor_pause(&m->actor, &m->random, PAUSE_USEC / 4);
}

void sim_mover_start(struct sim_mover *m) {
        sim_actor_start(&m->actor, m->all, "mover", /* server= */ 0, on_timer, m);
        roster_connect(m->actor.roster);
        sim_actor_pause(&m->actor, &m->random, PAUSE_USEC);
}

void sim_mover_kill(struct sim_mover *m) {
        if (!m->actor.process)
                return;

        sim_actor_kill(&m->actor);
        if (call_is_pending(&m->call))
                call_cancel(&m->call);
        sim_actor_done(&m->actor);
}

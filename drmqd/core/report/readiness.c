/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/readiness.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/peer/endpoints.h"
#include "drmqd/core/report/failover.h"
#include "drmqd/core/report/report.h"
#include "proto/stop.h"

#define CALL_USEC (3 * USEC_PER_SEC)
/* The pause between two rounds grows with the time that the node has waited. */
#define PAUSE_USEC_MIN (20 * USEC_PER_MSEC)
#define PAUSE_USEC_MAX USEC_PER_SEC
#define PAUSE_DIVISOR 16u
/* I2 */
#define LEADERLESS_USEC (30 * USEC_PER_SEC)
/* A busy replica is always somewhat behind in applying its log. */
#define UNAPPLIED_ENTRIES_MAX 1000u

struct poll {
        struct list link;
        struct peer_call call;
        uint64_t node_id;
};

struct readiness {
        struct broker *broker;
        struct io_timer timer;   /* set between rounds */
        usec_t first_usec;       /* of the first round */
        uint64_t metadata_index; /* the first commit index of shard 0 that a leader has reported */
        bool is_ready;
        char why[STOP_WHY_MAX + 64];

        /* The current round. */
        struct list polls;
        bool has_failed;
        bool is_checked[SHARD_NUMBER_MAX + 1];
};

static void _printf_(2, 3) fail(struct readiness *r, const char *format, ...) {
        const size_t n = (size_t) snprintf(r->why, sizeof(r->why), "not ready: ");
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(r->why + n, sizeof(r->why) - n, format, ap);
        va_end(ap);
        r->has_failed = true;
}

static bool is_ours(const struct broker *b, uint64_t shard) {
        const struct cluster_shard *c = cluster_shard(&broker_metadata_state(b)->cluster, shard);

        return shard == SHARD_METADATA || broker_find_shard(b, shard) ||
               (c && cluster_shard_has(c, b->shard_config.node_id));
}

/* A replica that is only being moved here does not count, because nothing depends on it yet. */
static bool is_behind(const struct readiness *r,
                      const struct stop_rules *rules,
                      const Drmq__Proto__ShardView *view) {
        const struct broker *b = r->broker;
        const struct shard *s = broker_find_shard(b, view->shard);
        bool is_member = false;

        for (size_t i = 0; i < view->n_member; i++) {
                const Drmq__Proto__ShardMember *m = view->member[i];

                if (m->node_id != b->shard_config.node_id ||
                    !(m->is_voter || view->shard == SHARD_METADATA))
                        continue;
                is_member = true;
                if (m->is_short_of_space || m->is_damaged) /* I2 */
                        continue;
                if (shard_member_fault(rules, m) || !s ||
                    s->state->index + UNAPPLIED_ENTRIES_MAX < view->commit_index)
                        return true;
        }
        /* Without all of the metadata, the node may not know all of its shards. */
        return view->shard == SHARD_METADATA &&
               (!is_member || broker_metadata_state(b)->index < r->metadata_index);
}

static void check_view(const Drmq__Proto__ShardView *view, const struct census *c, void *userdata) {
        const struct stop_rules rules = { c, STOP_LAG_USEC_MAX, .excuses_faults = true };
        struct readiness *r = userdata;
        const struct broker *b = r->broker;
        char why[STOP_WHY_MAX];
        size_t n_voters = 0;
        uint64_t id;

        if (view->shard > SHARD_NUMBER_MAX || !is_ours(b, view->shard))
                return;
        r->is_checked[view->shard] = true;
        if (view->shard == SHARD_METADATA && r->metadata_index == 0)
                r->metadata_index = view->commit_index;
        for (size_t i = 0; i < view->n_member; i++)
                n_voters += view->member[i]->is_voter;

        if (is_behind(r, &rules, view))
                fail(r, "the node is catching up on shard %" PRIu64, view->shard);
        else if (n_voters >= STOP_REPLICAS_MIN &&
                 (id = shard_critical_node(&rules, view, b->shard_config.node_id, why)) != 0)
                fail(r,
                     "shard %" PRIu64 " cannot lose node %" PRIu64 " (%s)",
                     view->shard,
                     id,
                     why);
}

/* Whether the node can do without a response from the shard's leader (I2). */
static bool
is_excused(const struct readiness *r, const struct cluster_shard *c, const struct census *census) {
        const struct broker *b = r->broker;
        const struct shard *s = broker_find_shard(b, c->number);

        if (s && (!s->raft || s->has_failed))
                return true;
        if (c->number == SHARD_METADATA || (s && raft_leader(s->raft) != 0))
                return false;
        if (c->n_nodes < STOP_REPLICAS_MIN || !cluster_shard_is_made(c))
                return true;
        for (unsigned i = 0; i < c->n_nodes; i++) {
                const struct census_node *n = census_find(census, c->nodes[i]);

                if (n && !n->is_up && census_is_alive(census, n))
                        return false; /* it may be the leader */
        }
        return io_now(b->io) >= usec_add(r->first_usec, LEADERLESS_USEC);
}

static void check_locally(struct readiness *r) {
        const struct broker *b = r->broker;
        const struct cluster_shard metadata = { .number = SHARD_METADATA };
        struct census census = {};

        if (broker_census(b, &census) < 0 || shards_visit_led(b, &census, check_view, r) < 0)
                fail(r, "the node is out of memory");
        MAP_FOREACH(&broker_metadata_state(b)->cluster.shards, i) {
                const struct cluster_shard *c = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (!r->is_checked[c->number] && is_ours(b, c->number) &&
                    !is_excused(r, c, &census))
                        fail(r, "the node waits for the leader of shard %" PRIu64, c->number);
        }
        if (!r->is_checked[SHARD_METADATA] && !is_excused(r, &metadata, &census))
                fail(r, "the node waits for the leader of shard 0");
        mem_free(census.nodes);
}

static void end_round(struct readiness *r) {
        struct io *io = r->broker->io;
        const usec_t pause = usec_sub(io_now(io), r->first_usec) / PAUSE_DIVISOR;

        if (!r->has_failed)
                check_locally(r);
        if (peers_has_moved(r->broker->peers, r->broker->shard_config.node_id))
                fail(r, "the node's name may still resolve to its old IP address");
        r->is_ready = !r->has_failed;
        if (!r->is_ready) /* without memory, the next event starts a round */
                (void) io_timer_set(
                        io,
                        &r->timer,
                        usec_add(io_now(io), MIN(MAX(pause, PAUSE_USEC_MIN), PAUSE_USEC_MAX)));
}

static void poll_free(struct poll *p) {
        peers_call_cancel(&p->call);
        list_remove(&p->link);
        mem_free(p);
}

/* After an error, the shards of that node stay unchecked. */
static void on_response(struct peer_call *call, int error, const struct frame *f) {
        _cleanup_(message_freep) Drmq__Proto__ShardsResponse *m = NULL;
        struct readiness *r = call->userdata;
        struct census census = {};

        poll_free(CONTAINER_OF(call, struct poll, call));
        if (error >= 0 && f->type == FRAME_SHARDS &&
            message_unpack(response_descriptor(FRAME_SHARDS), f->header, (void **) &m) >= 0 &&
            broker_census(r->broker, &census) >= 0)
                for (size_t i = 0; i < m->n_shard; i++)
                        if (streq(m->shard[i]->role, "leader"))
                                check_view(m->shard[i], &census, r);
        mem_free(census.nodes);
        if (list_is_empty(&r->polls))
                end_round(r);
}

static void ask(struct readiness *r, uint64_t node_id) {
        const Drmq__Proto__ShardsRequest q = DRMQ__PROTO__SHARDS_REQUEST__INIT;
        struct poll *p;

        LIST_FOREACH(&r->polls, other, struct poll, link)
                if (other->node_id == node_id)
                        return;
        p = node_id != r->broker->shard_config.node_id ? new0(struct poll, 1) : NULL;
        if (!p)
                return;
        p->node_id = node_id;
        p->call = (struct peer_call){ .on_done = on_response, .userdata = r };
        list_append(&r->polls, &p->link);
        if (peers_call(r->broker->peers, node_id, &p->call, FRAME_SHARDS, &q, NULL, 0, CALL_USEC) <
            0)
                poll_free(p);
}

void readiness_settle(struct readiness *r) {
        const struct broker *b = r->broker;

        if (r->is_ready || b->stage != BROKER_SERVING || !list_is_empty(&r->polls) ||
            heap_node_is_linked(&r->timer.node) ||
            (broker_metadata(b)->raft && raft_leader(broker_metadata(b)->raft) == 0))
                return;
        r->is_ready = !b->has_peers && broker_metadata_state(b)->cluster.nodes.n_nodes <= 1;
        if (r->is_ready)
                return;

        r->first_usec = r->first_usec ?: io_now(b->io);
        r->has_failed = false;
        memset(r->is_checked, 0, sizeof(r->is_checked));
        for (size_t i = 0; i < b->n_shards; i++)
                if (b->shards[i]->raft && raft_leader(b->shards[i]->raft) != 0)
                        ask(r, raft_leader(b->shards[i]->raft));
        if (list_is_empty(&r->polls))
                end_round(r);
}

const char *readiness_why_not(const struct readiness *r) {
        return r->is_ready ? NULL : r->why;
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        broker_settle(userdata);
}

int readiness_new(struct broker *b, struct readiness **ret) {
        struct readiness *r = new0(struct readiness, 1);

        if (!r)
                return -ENOMEM;
        r->broker = b;
        r->timer = (struct io_timer){ .on_timer = on_timer, .userdata = b };
        list_init(&r->polls);
        fail(r, "the node is catching up");
        *ret = r;
        return 0;
}

struct readiness *readiness_free(struct readiness *r) {
        if (!r)
                return NULL;
        io_timer_cancel(r->broker->io, &r->timer);
        LIST_FOREACH(&r->polls, p, struct poll, link)
                poll_free(p);
        return mem_free(r);
}

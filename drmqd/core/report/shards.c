/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What this node knows of the cluster's shards: from shard 0, and from its own replicas. How far the
 * members of a shard lag is told where it is led.
 */
#include "base/alloc.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/peer/peer.h"
#include "drmqd/core/report/failover.h"
#include "drmqd/core/report/report.h"
#include "drmqd/core/report/shortfalls.h"
#include "proto/stop.h"
#include "state/cluster/shortfall.h"

/* A shard as it is answered, and what that points to. */
struct shard_view {
        Drmq__Proto__ShardView m;
        Drmq__Proto__ShardMember *members, **member_pointers; /* mem_free() */
        Drmq__Proto__CauseCount causes[VITALS_CAUSES], *cause_pointers[VITALS_CAUSES];
        uint64_t nodes[SHARD_REPLICAS_MAX];
};

static void view_done(struct shard_view *v) {
        mem_free(v->members);
        mem_free(v->member_pointers);
}

/* What shard 0 wants of it. */
static void fill_placement(const struct cluster_shard *c, struct shard_view *v) {
        v->m.n_replicas = c->n_replicas;
        v->m.is_being_made = !cluster_shard_is_made(c);
        v->m.is_on_demand = !shard_class_is_default(c->class);
        v->m.is_rack_aware = c->class.is_rack_aware;
        for (unsigned i = 0; i < c->n_nodes; i++)
                v->nodes[i] = c->nodes[i];
        v->m.node = v->nodes;
        v->m.n_node = c->n_nodes;
}

static void fill_member(const struct broker *b,
                        const struct shard *s,
                        unsigned i,
                        uint64_t written_bytes,
                        Drmq__Proto__ShardMember *m) {
        struct raft_member_status status;
        const usec_t now = io_now(b->io);
        struct vitals_lag lag;

        raft_member_status(s->raft, i, &status);
        drmq__proto__shard_member__init(m);
        m->node_id = status.member.node_id;
        m->incarnation = status.member.incarnation;
        m->is_voter = status.member.flags & RAFT_VOTER;
        m->is_old_voter = status.member.flags & RAFT_VOTER_OLD;
        m->is_learner = status.member.flags & RAFT_LEARNER;
        if (raft_role(s->raft) != RAFT_LEADER)
                return;

        if (m->node_id == datadir_identity(b->datadir)->node_id) {
                m->state = (char *) "leader";
                m->match_index = shard_log_durable_index(s->log);
                m->commit_index = shard_log_commit_index(s->log);
                m->is_active = true;
                m->is_short_of_space = shard_log_is_below_reserve(s->log);
                m->is_damaged = shard_is_damaged(s) && !s->heals;
                return;
        }
        m->state = (char *) raft_progress_state_name(status.state);
        m->match_index = status.match_index;
        m->commit_index = status.commit_index;
        m->heard_usec = status.heard_usec > 0 ? usec_sub(now, status.heard_usec) : 0;
        m->is_active = status.is_active;
        m->is_voteless = !status.votes;
        m->inflight_bytes = status.inflight_bytes;
        m->is_short_of_space = shard_member_is_short(s, &status.member);
        m->is_damaged = member_set_has(&s->damaged, &status.member);
        vitals_lag(&s->vitals,
                   now,
                   vitals_match_index(&s->vitals, &status),
                   shard_log_last_index(s->log),
                   written_bytes,
                   &lag);
        m->lag_entries = lag.n_entries;
        m->lag_bytes = lag.n_bytes;
        m->lag_usec = lag.usec;
}

/* Return: 0; -ENOMEM. */
static int fill_members(const struct broker *b, const struct shard *s, struct shard_view *v) {
        unsigned n = s->raft ? raft_n_members(s->raft) : 0;
        struct shard_log_stats stats;

        v->members = new (Drmq__Proto__ShardMember, n + 1);
        v->member_pointers = new (Drmq__Proto__ShardMember *, n + 1);
        if (!v->members || !v->member_pointers)
                return -ENOMEM;

        shard_log_stats(s->log, &stats);
        for (unsigned i = 0; i < n; i++) {
                fill_member(b, s, i, stats.bytes_since_open, v->members + i);
                v->member_pointers[i] = v->members + i;
        }
        v->m.member = v->member_pointers;
        v->m.n_member = n;
        v->m.members_index = s->raft ? raft_membership(s->raft)->index : 0;
        v->m.is_changing = s->raft && raft_membership(s->raft)->index !=
                                              raft_committed_membership(s->raft)->index;
        return 0;
}

static int fill_replica(const struct broker *b, const struct shard *s, struct shard_view *v) {
        usec_t now = io_now(b->io);

        v->m.role = (char *) raft_role_name(s->raft ? raft_role(s->raft) : RAFT_FOLLOWER);
        v->m.leader_node_id = s->raft ? raft_leader(s->raft) : 0;
        v->m.term = s->raft ? raft_term(s->raft) : shard_log_term(s->log);
        v->m.last_index = shard_log_last_index(s->log);
        v->m.last_term = shard_log_last_term(s->log);
        v->m.commit_index = shard_log_commit_index(s->log);
        v->m.applied_index = s->state->index;
        v->m.no_quorum_usec = vitals_no_quorum_usec(&s->vitals, now);
        v->m.no_quorum_total_usec = vitals_no_quorum_total(&s->vitals, now);
        v->m.n_below_majority = s->vitals.n_below_majority;
        for (unsigned i = 0; i < s->vitals.n_causes; i++) {
                drmq__proto__cause_count__init(v->causes + i);
                v->causes[i].cause = (char *) s->vitals.causes[i].cause;
                v->causes[i].n = s->vitals.causes[i].n;
                v->cause_pointers[i] = v->causes + i;
        }
        v->m.election = v->cause_pointers;
        v->m.n_election = s->vitals.n_causes;
        return fill_members(b, s, v);
}

/* The smallest number from @from on. Return: whether there is one. */
static bool next_shard(const struct broker *b, uint64_t from, uint64_t *ret) {
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        uint64_t next = UINT64_MAX;

        for (size_t i = 0; i < b->n_shards; i++)
                if (b->shards[i]->number >= from)
                        next = MIN(next, b->shards[i]->number);
        MAP_FOREACH(&c->shards, n) {
                uint64_t number = CONTAINER_OF(n, struct cluster_shard, by_number)->number;

                if (number >= from) {
                        next = MIN(next, number);
                        break;
                }
        }
        *ret = next;
        return next < UINT64_MAX;
}

static int fill_view(const struct broker *b, uint64_t number, struct shard_view *v) {
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        const struct cluster_shard *wanted = cluster_shard(c, number);
        const struct shard *s = broker_find_shard(b, number);

        drmq__proto__shard_view__init(&v->m);
        v->m.shard = number;
        if (wanted)
                fill_placement(wanted, v);
        return s ? fill_replica(b, s, v) : 0;
}

void shard_find_member_problems(const struct broker *b,
                                const struct shard *s,
                                const struct census *census,
                                struct problem_list *l) {
        struct shard_view v = {};

        if (fill_view(b, s->number, &v) < 0)
                problem_list_omit(l, 1);
        else
                problems_of_members(l, census, &v.m);
        view_done(&v);
}

int shards_visit_led(const struct broker *b,
                     const struct census *census,
                     void (*visit)(const Drmq__Proto__ShardView *view,
                                   const struct census *census,
                                   void *userdata),
                     void *userdata) {
        for (size_t i = 0; i < b->n_shards; i++) {
                _cleanup_(view_done) struct shard_view v = {};

                if (!shard_is_leader(b->shards[i]))
                        continue;
                if (fill_view(b, b->shards[i]->number, &v) < 0)
                        return -ENOMEM;
                visit(&v.m, census, userdata);
        }
        return 0;
}

void handle_shards(struct request *r) {
        struct broker *b = r->broker;
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        const size_t n_max = b->n_shards + c->shards.n_nodes + 1;
        Drmq__Proto__ShardsResponse answer = DRMQ__PROTO__SHARDS_RESPONSE__INIT;
        _cleanup_(mem_freep) struct shard_view *views = new0(struct shard_view, n_max);
        _cleanup_(mem_freep) Drmq__Proto__ShardView **pointers =
                new (Drmq__Proto__ShardView *, n_max);
        _cleanup_(message_freep) Drmq__Proto__ShardsRequest *q = NULL;
        _cleanup_(problem_list_done) struct problem_list problems = {};
        _cleanup_(mem_freep) uint64_t *hears = new (uint64_t, peers_n(b->peers) + 1);
        int k;

        if (!request_unpack(r, &drmq__proto__shards_request__descriptor, (void **) &q))
                return;
        k = views && pointers && hears ? shortfalls_fill(b, q->without_node_id, &answer) : -ENOMEM;
        for (uint64_t n = 0; k >= 0 && answer.n_shard < n_max && next_shard(b, n, &n); n++) {
                Drmq__Proto__ShardView *m = &views[answer.n_shard].m;

                k = fill_view(b, n, views + answer.n_shard);
                m->is_spare = m->n_replicas < STOP_REPLICAS_MIN &&
                              placement_is_vacant(broker_metadata_state(b), n);
                pointers[answer.n_shard++] = m;
        }
        if (q->problems) {
                broker_problems_to_merge(b, &problems);
                answer.problems = problems_encode(&problems);
                k = answer.problems ? k : -ENOMEM;
        }
        answer.has_hears = true;
        answer.hears = hears;
        answer.n_hears = hears ? broker_hears(b, hears) : 0;
        answer.node_id = datadir_identity(b->datadir)->node_id;
        answer.shard = pointers;
        if (k < 0)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else
                request_answer(r, &answer, NULL, 0, NULL, 0);
        for (size_t i = 0; i < answer.n_shard; i++)
                view_done(views + i);
        shortfalls_free(&answer);
        mem_free(answer.problems);
}

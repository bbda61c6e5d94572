/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/health.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/text/job-decline.h"
#include "base/text/job-result.h"
#include "base/text/job-step.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/issuer.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/groups/dead-letter.h"
#include "drmqd/core/groups/idle.h"
#include "drmqd/core/groups/redrive-owner.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/level.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/node/slowness.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/repair/ship.h"
#include "drmqd/core/report/activities.h"
#include "drmqd/core/report/failover.h"
#include "drmqd/core/report/limits.h"
#include "drmqd/core/report/outboxes.h"
#include "drmqd/core/report/readiness.h"
#include "drmqd/core/report/report-backups.h"
#include "drmqd/core/report/report-cold.h"
#include "drmqd/core/report/report-transactions.h"
#include "drmqd/core/report/report.h"
#include "drmqd/core/service/enforcer.h"
#include "drmqd/core/service/mirrors/mirrors.h"
#include "drmqd/core/service/mirrors/uncopied.h"
#include "drmqd/core/service/steps/runner.h"
#include "raft/membership.h"
#include "raft/rollback.h"
#include "state/cluster/shortfall.h"
#include "state/groups/leases/snoozes.h"
#include "state/topics/topic-configs.h"

/* The failures of a shard that one check examines. A job beyond them is reported after DECLINES_REPORTED deliveries. */
#define FAILURES_EXAMINED_MAX 4096u

/* NOLINTNEXTLINE(misc-redundant-expression) */
static_assert(PROBLEM_LAG_USEC_MAX == CLUSTER_LAG_USEC_MAX, "the client's copy");
static_assert(CENSUS_METADATA_VOTERS_MAX == CLUSTER_METADATA_VOTERS_MAX, "the client's copy");

bool broker_ignores_peers(const struct broker *b) {
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        const struct cluster_node *self = cluster_node(c, b->shard_config.node_id);

        /* A node that joined replays the history of its cluster, which may begin with a single node. */
        if (!b->has_peers || !self || self->incarnation != b->shard_config.incarnation ||
            !shard_is_alone(broker_metadata(b)))
                return false;
        /* While the node starts, wait until shard 0 has applied its whole log, because a remaining
         * entry may add a node. */
        if (b->stage == BROKER_STARTING &&
            broker_metadata_state(b)->index < shard_log_last_index(broker_metadata(b)->log))
                return false;

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n != self && n->state != NODE_REMOVED)
                        return false;
        }
        /* --join gives no node IDs, so any removed node may be the one that it names. */
        for (size_t i = 0; i < b->n_named; i++)
                if (b->named[i].node_id > 0 ? !cluster_node(c, b->named[i].node_id)
                                            : c->nodes.n_nodes == 1)
                        return true;
        return false;
}

/* ---- Replicas ---- */

static bool is_member(const struct shard *s) {
        return s &&
               (!s->raft || membership_find(raft_membership(s->raft), s->node_id, s->incarnation));
}

/* A replica that is moving to or from this node hears no leader for a moment. */
static bool is_in_transit(const struct broker *b, const struct shard *s) {
        const struct cluster_shard *c =
                cluster_shard(&broker_metadata_state(b)->cluster, s->number);

        return s->number != SHARD_METADATA && c &&
               !(is_member(s) && cluster_shard_has(c, s->node_id)) &&
               vitals_no_quorum_usec(&s->vitals, io_now(b->io)) < CLUSTER_LAG_USEC_MAX;
}

static bool has_no_leader(const struct broker *b, const struct shard *s) {
        return s->raft && !s->has_failed &&
               (raft_leader(s->raft) == 0 ||
                (raft_role(s->raft) == RAFT_LEADER && !shard_is_established(s))) &&
               !is_in_transit(b, s);
}

const struct shard *broker_leaderless_shard(const struct broker *b) {
        for (size_t i = 0; i < b->n_shards; i++)
                if (has_no_leader(b, b->shards[i]))
                        return b->shards[i];
        return NULL;
}

static void
add_own(struct problem_list *l, enum problem_id id, const struct shard *s, const char *what) {
        problem_add(l, id, s->node_id, s->number, "shard %" PRIu64 " %s", s->number, what);
}

static void check_storage(const struct broker *b, const struct shard *s, struct problem_list *l) {
        struct shard_log_stats stats;

        if (s->has_failed || !s->raft) {
                add_own(l,
                        PROBLEM_LOG_UNWRITABLE,
                        s,
                        s->has_failed ? "has failed"
                                      : "rejects writes: the end of its log is corrupt");
                return;
        }
        shard_log_stats(s->log, &stats);
        /* A full disk on a follower does not reject writes, so it has its own message. If too few
         * replicas have space, the leader reports that. */
        if (stats.is_below_reserve && !shard_is_leader(s) && shard_has_others(s))
                add_own(l, PROBLEM_DISK_FULL, s, "has no room for new messages on this node");
        else if (stats.is_short_of_space)
                add_own(l, PROBLEM_DISK_FULL, s, "rejects writes: the disk is full");
        else if (stats.is_below_reserve)
                add_own(l,
                        PROBLEM_DISK_FULL,
                        s,
                        "rejects writes: free disk space is down to the reserve");
        else if (shard_lacks_room(s))
                add_own(l,
                        PROBLEM_DISK_FULL,
                        s,
                        "rejects writes: the disks of too many other nodes are nearly full");

        if (s->report.n_damaged_regions > 0 || (shard_is_damaged(s) && !s->heals) ||
            scrubber_n_corrupt(b->scrubber, s->number) > 0)
                add_own(l, PROBLEM_DATA_CORRUPT, s, "has corrupt regions");
        if (shard_differs(s))
                add_own(l, PROBLEM_REPLICAS_DIFFER, s, "differs from another replica");
        if (raft_is_rolled_back(s->raft))
                add_own(l, PROBLEM_REPLICA_ROLLED_BACK, s, "was rolled back, so it does not vote");
        if (splitter_purge_is_overdue(b, s))
                add_own(l,
                        PROBLEM_PURGE_OVERDUE,
                        s,
                        "has kept purged messages for longer than log.clean_within");
}

static void check_catch_up(const struct broker *b, struct problem_list *l) {
        const uint64_t n_bytes = b->ships ? ships_missing_bytes(b->ships) : 0;
        char size[FORMAT_MAX];

        if (n_bytes > 0)
                problem_add(l,
                            PROBLEM_DISK_FULL,
                            b->shard_config.node_id,
                            PROBLEM_NO_SHARD,
                            "the disk lacks %s for its replicas to catch up",
                            format_bytes(size, n_bytes));
}

static void check_own_replica(const struct broker *b, uint64_t shard, struct problem_list *l) {
        const uint64_t self = b->shard_config.node_id;

        if (!is_member(broker_find_shard(b, shard)))
                problem_add(l,
                            PROBLEM_REPLICA_BEHIND,
                            self,
                            shard,
                            "node %" PRIu64 " is catching up on shard %" PRIu64,
                            self,
                            shard);
}

/* Finds the shards that this node should hold but has not been added to yet. */
static void check_missing_replicas(const struct broker *b, struct problem_list *l) {
        check_own_replica(b, SHARD_METADATA, l);
        MAP_FOREACH(&broker_metadata_state(b)->cluster.shards, i) {
                const struct cluster_shard *c = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (cluster_shard_has(c, b->shard_config.node_id))
                        check_own_replica(b, c->number, l);
        }
}

static void check_replication(const struct broker *b, bool is_merged, struct problem_list *l) {
        _cleanup_(mem_freep) struct census_node *nodes = NULL;
        struct census census;

        for (size_t i = 0; !is_merged && i < b->n_shards; i++)
                if (has_no_leader(b, b->shards[i]))
                        problem_add_no_leader(l, b->shards[i]->number);
        if (broker_census(b, &census) < 0) {
                problem_list_omit(l, 1);
                return;
        }
        nodes = census.nodes;
        problems_of_nodes(l, &census);
        /* A node that this leader cannot reach may be up for the others, so problem_list_merge() decides. */
        for (size_t i = 0; is_merged && i < census.n; i++)
                nodes[i].is_up = true;

        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];

                if (s->raft && (!is_merged || raft_role(s->raft) == RAFT_LEADER))
                        shard_find_member_problems(b, s, &census, l);
        }
}

/* ---- Features ---- */

/* Reports data below FEATURE_LEVEL_FLOOR. A node that has just joined and has applied nothing is
 * exempt: it has no level yet, and is reported as catching up. */
static void check_floor(const struct broker *b, struct problem_list *l) {
        const struct state *metadata = broker_metadata_state(b);

        if (!broker_has_floor(b) && metadata->index > 0)
                problem_add(l,
                            PROBLEM_UPGRADE_PENDING,
                            b->shard_config.node_id,
                            PROBLEM_NO_SHARD,
                            "the node %s until its data is raised from feature level %" PRIu64
                            " to %u",
                            broker_awaits_floor(b) ? "serves no clients" : "rejects writes",
                            metadata->cluster.feature_level,
                            FEATURE_LEVEL_FLOOR);
}

static void check_placement(const struct broker *b, struct problem_list *l) {
        struct shortfall_search search = { .metadata = broker_metadata_state(b) };
        char text[SHORTFALL_TEXT_MAX];

        for (struct shortfall s; shortfall_next(&search, &s);)
                problem_add(
                        l, PROBLEM_PLACEMENT_UNMET, 0, s.shard, "%s", shortfall_format(&s, text));
}

static void check_splits(const struct broker *b, struct problem_list *l) {
        MAP_FOREACH(&broker_metadata_state(b)->cluster.splits, i) {
                const struct split *x = CONTAINER_OF(i, struct split, by_parent);
                const enum split_obstacle obstacle =
                        splitter_local_obstacle(b->splitter, x->parent);
                const struct shard *parent = broker_find_shard(b, x->parent);

                if (obstacle == SPLIT_OBSTACLE_NONE)
                        continue;
                problem_add(l,
                            PROBLEM_SPLIT_POSTPONED,
                            b->shard_config.node_id,
                            x->parent,
                            "the split of shard %" PRIu64 " is postponed because %s",
                            x->parent,
                            split_obstacle_text(obstacle));
                /* The partitions have left the parent, and no other check knows the child yet. */
                if (parent && parent->state->moved.seed && x->phase != SPLIT_PLACED &&
                    !broker_find_shard(b, x->child))
                        problem_add_no_leader(l, x->child);
        }
}

static void check_moves(const struct broker *b, struct problem_list *l) {
        if (b->throttle_bytes_per_second > 0)
                problem_add(l,
                            PROBLEM_COPY_THROTTLED,
                            /* node_id= */ 0,
                            PROBLEM_NO_SHARD,
                            "moves and repairs are throttled to %" PRIu64 " bytes per second",
                            b->throttle_bytes_per_second);
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct departure_status d = drive_departure(b, b->shards[i]);

                if (d.awaited_node != 0)
                        problem_add(l,
                                    d.is_stalled ? PROBLEM_MOVE_BLOCKED : PROBLEM_MOVE_VERIFYING,
                                    d.awaited_node,
                                    b->shards[i]->number,
                                    "shard %" PRIu64
                                    " keeps a departing replica while node %" PRIu64 " %s its own",
                                    b->shards[i]->number,
                                    d.awaited_node,
                                    d.is_stalled ? "cannot verify or repair" : "verifies");
        }
}

static void check_clones(const struct broker *b, struct problem_list *l) {
        MAP_FOREACH(&broker_metadata_state(b)->cluster.nodes, i) {
                const uint64_t id = CONTAINER_OF(i, struct cluster_node, by_id)->id;

                if (peers_is_cloned(b->peers, id))
                        problem_add(l,
                                    PROBLEM_NODE_CLONED,
                                    id,
                                    PROBLEM_NO_SHARD,
                                    "a second copy of node %" PRIu64 " was rejected",
                                    id);
        }
}

static void check_speed(const struct broker *b, struct problem_list *l) {
        MAP_FOREACH(&broker_metadata_state(b)->cluster.nodes, i) {
                const uint64_t id = CONTAINER_OF(i, struct cluster_node, by_id)->id;
                const struct slow_mark *mark = broker_slow_mark(b, id);
                char text[SLOW_TEXT_MAX];

                if (mark)
                        problem_add(l,
                                    PROBLEM_NODE_SLOW,
                                    id,
                                    PROBLEM_NO_SHARD,
                                    "node %" PRIu64 " is slow (%s)",
                                    id,
                                    slow_mark_format(mark, text));
        }
}

static void check_schedules(const struct broker *b, struct problem_list *l) {
        const uint64_t n = b->metrics.n_schedules[SCHEDULE_BLOCKED] +
                           b->metrics.n_schedules[SCHEDULE_SUSPENDED];
        const uint64_t n_skipping = b->metrics.n_skipping_schedules;

        if (n > 0)
                problem_add(l,
                            PROBLEM_SCHEDULES_STUCK,
                            b->shard_config.node_id,
                            PROBLEM_NO_SHARD,
                            "%" PRIu64 " schedule%s cannot fire",
                            n,
                            n == 1 ? "" : "s");
        if (n_skipping > 0)
                problem_add(l,
                            PROBLEM_SCHEDULES_SKIPPING,
                            b->shard_config.node_id,
                            PROBLEM_NO_SHARD,
                            "%" PRIu64
                            " %s skipping occurrences, because the previous job is unfinished",
                            n_skipping,
                            n_skipping == 1 ? "schedule keeps" : "schedules keep");
}

static void check_redrives(const struct broker *b, struct problem_list *l) {
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];

                if (!shard_is_writable(s))
                        continue;
                LIST_FOREACH(&s->state->groups.dying, g, struct group, dying)
                        if (redrive_is_denied(b, g)) {
                                problem_add(l,
                                            PROBLEM_REDRIVE_DENIED,
                                            b->shard_config.node_id,
                                            PROBLEM_NO_SHARD,
                                            "dead letters wait for the owner of a redrive policy");
                                return;
                        }
        }
}

static void check_results(const struct broker *b, struct problem_list *l) {
        if (b->result_dropped_usec > 0 &&
            usec_sub(io_now(b->io), b->result_dropped_usec) < 10 * USEC_PER_MINUTE)
                problem_add(l,
                            PROBLEM_RESULTS_DROPPED,
                            b->shard_config.node_id,
                            PROBLEM_NO_SHARD,
                            "results were not stored, because another group decides them");
}

/* As gateways report it. */
static void check_steps(const struct broker *b, struct problem_list *l) {
        for (size_t i = 0; i < b->n_shards; i++) {
                if (step_runner_is_stuck(b->shards[i]->steps)) {
                        problem_add(l,
                                    PROBLEM_FOLLOW_UPS_STUCK,
                                    b->shard_config.node_id,
                                    PROBLEM_NO_SHARD,
                                    "follow-up jobs or batches cannot be sent");
                        return;
                }
        }
}

/* One decline is enough: it follows several deliveries, and may have stopped the last worker. */
static bool has_broken_command(struct groups *gs) {
        unsigned n = 0;

        if (gs->n_declined == gs->n_snoozed)
                return false;
        MAP_FOREACH(&gs->by_id, k) {
                const struct group *g = CONTAINER_OF(k, struct group, by_id);

                for (uint64_t at = 0; (at = failures_next(g, at)) != UINT64_MAX; at++) {
                        const struct failure *f = failures_find(g, at);
                        const struct waiting *w = group_waiting(g, at);

                        if (f && w && w->is_declined && !waiting_is_snoozed(w) &&
                            decline_is_of_command(f->text, f->n_text))
                                return true;
                        if (++n == FAILURES_EXAMINED_MAX)
                                return false;
                }
        }
        return false;
}

static void check_tasks(const struct broker *b, struct problem_list *l) {
        bool is_broken = false, is_unknown = false;

        for (size_t i = 0; i < b->n_shards && !is_broken; i++)
                if (shard_is_writable(b->shards[i])) {
                        is_broken = has_broken_command(&b->shards[i]->state->groups);
                        is_unknown |= b->shards[i]->state->groups.n_unknown > 0;
                }
        if (is_broken || is_unknown)
                problem_add(l,
                            PROBLEM_TASK_UNKNOWN,
                            b->shard_config.node_id,
                            PROBLEM_NO_SHARD,
                            is_broken ? "jobs wait because their command cannot be run"
                                      : "jobs wait for a worker that knows their task");
}

static void check_configs(const struct broker *b, struct problem_list *l) {
        uint64_t n = 0;

        MAP_FOREACH(&broker_metadata_state(b)->topics, i)
                n += topic_disputed_settings(CONTAINER_OF(i, struct topic, by_name)) != 0;
        if (n > 0)
                problem_add(l,
                            PROBLEM_CONFIGS_DISAGREE,
                            0,
                            PROBLEM_NO_SHARD,
                            "the Kafka configs of %" PRIu64 " topic%s disagree with the settings",
                            n,
                            n == 1 ? "" : "s");
}

static void check_mirrors(const struct broker *b, struct problem_list *l) {
        struct mirror_status status;
        uint64_t n = 0;

        for (const struct topic *t = NULL; (t = mirror_next_status(b, t, &status));)
                n += status.problem[0] != '\0';
        for (const Drmq__Proto__Mirror *m = NULL; (m = uncopied_next(b, m));)
                n += m->problem[0] != '\0';
        if (n > 0)
                problem_add(l,
                            PROBLEM_MIRRORS_FAILING,
                            0,
                            PROBLEM_NO_SHARD,
                            "%" PRIu64 " mirror%s not being copied",
                            n,
                            n == 1 ? " is" : "s are");
}

/* A full window rejects nothing. It forgets its oldest ids, so a late retry is stored twice. */
static void check_dedup(const struct broker *b, struct problem_list *l) {
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];
                const struct keys *ks = &s->state->keys;
                const struct key *oldest = list_first(&ks->by_age, struct key, by_age);

                if (!shard_is_leader(s) || !oldest || ks->n_evicted == 0 ||
                    keys_oldest_ms(ks, io_wall_ms(b->io)) >= ks->window.age_ms)
                        continue;
                if (keys_fullest(ks) >= ks->window.n_max ||
                    ks->n_results - ks->queue_ids.n_results + oldest->n_results >
                            MAX(ks->window.n_max, (uint64_t) KEY_RESULTS_MAX))
                        problem_add(l,
                                    PROBLEM_DEDUP_LIMIT,
                                    0,
                                    s->number,
                                    "shard %" PRIu64
                                    " forgets de-duplication ids early because of limits.dedup_ids",
                                    s->number);
        }
}

static void check_unserved_groups(const struct broker *b, struct problem_list *l) {
        for (size_t i = 0; i < b->n_shards; i++)
                if (enforcer_n_unserved(b->shards[i]->enforcer) > 0)
                        problem_add(l,
                                    PROBLEM_GROUP_UNSERVED,
                                    0,
                                    b->shards[i]->number,
                                    "shard %" PRIu64 " keeps jobs for a group that nobody serves",
                                    b->shards[i]->number);
}

static void check_idle_groups(const struct broker *b, struct problem_list *l) {
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];

                if (s->coordinator &&
                    idle_sweeper_advises_expiry(coordinator_idle_sweeper(s->coordinator)))
                        problem_add(l,
                                    PROBLEM_IDLE_GROUPS,
                                    0,
                                    s->number,
                                    "shard %" PRIu64 " keeps %" PRIu64 " offsets of idle groups",
                                    s->number,
                                    idle_sweeper_count(coordinator_idle_sweeper(s->coordinator)));
        }
}

static void check_letter_topics(const struct broker *b, struct problem_list *l) {
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];

                if (!shard_is_leader(s) || !s->coordinator)
                        continue;
                if (dead_letters_lack_room(coordinator_dead_letters(s->coordinator)))
                        problem_add(l,
                                    PROBLEM_LIMIT_REACHED,
                                    b->shard_config.node_id,
                                    s->number,
                                    "dead letters or results on shard %" PRIu64
                                    " wait for a topic because of limits.partitions",
                                    s->number);
        }
}

void broker_security_problems(const struct broker *b, struct problem_list *l) {
        const char *own = auth_certificate_problem(b);
        struct problem other = { problem_types[PROBLEM_CERTIFICATE],
                                 auth_bad_certificate_node(b),
                                 PROBLEM_NO_SHARD,
                                 "" };

        if (auth_review(b) == REVIEW_USERS)
                problem_add(l,
                            PROBLEM_LOGINS_SUSPENDED,
                            0,
                            PROBLEM_NO_SHARD,
                            "logins are suspended after a repair");
        if (own)
                problem_add(l,
                            PROBLEM_CERTIFICATE,
                            b->shard_config.node_id,
                            PROBLEM_NO_SHARD,
                            "%s",
                            own);
        if (other.node_id == 0)
                return;

        /* A client may be unable to ask that node itself. */
        other.type.flags = PROBLEM_IS_SHARED;
        (void) snprintf(other.text,
                        sizeof(other.text),
                        "node %" PRIu64 " has an expired, rejected or unsuitable TLS certificate",
                        other.node_id);
        problem_list_insert(l, &other);
}

static void check_process(const struct broker *b, struct problem_list *l) {
        if (b->events->find_problems)
                b->events->find_problems(b->userdata, b->shard_config.node_id, l);
}

/* clang-format off */
static void (*const checks[])(const struct broker *b, struct problem_list *l) = {
        check_floor,
        check_catch_up,
        check_placement,
        check_schedules,
        check_splits,
        check_moves,
        check_redrives,
        check_results,
        check_steps,
        check_tasks,
        outboxes_find_problems,
        check_mirrors,
        check_dedup,
        transactions_find_problems,
        cold_find_problems,
        broker_security_problems,
        issuer_find_problems,
        auth_find_problems,
        check_process,
        backups_find_problems,
        check_clones,
        check_speed,
        check_letter_topics,
        check_idle_groups,
        check_unserved_groups,
        limits_find_problems,
        check_configs,
        balancer_find_problems,
        activities_find_problems,
};
/* clang-format on */

static void find_problems(const struct broker *b, bool is_merged, struct problem_list *l) {
        if (b->stage != BROKER_SERVING) {
                problem_add(l,
                            PROBLEM_NOT_SERVING,
                            b->shard_config.node_id,
                            PROBLEM_NO_SHARD,
                            "the node %s",
                            b->stage == BROKER_STARTING ? "is starting"
                            : b->stage == BROKER_FAILED ? "has failed"
                                                        : "is stopping");
                return;
        }
        for (size_t i = 0; i < b->n_shards; i++)
                check_storage(b, b->shards[i], l);
        check_replication(b, is_merged, l);
        if (!is_merged)
                check_missing_replicas(b, l);
        for (size_t i = 0; i < ELEMENTSOF(checks); i++)
                checks[i](b, l);
        failover_find_problems(b, l);
}

void broker_problems(const struct broker *b, struct problem_list *l) {
        find_problems(b, /* is_merged= */ false, l);
}

void broker_problems_to_merge(const struct broker *b, struct problem_list *l) {
        find_problems(b, /* is_merged= */ true, l);
}

/* ---- Reports ---- */

bool broker_health(const struct broker *b, char *dest, size_t n_dest) {
        _cleanup_(problem_list_done) struct problem_list l = {};
        size_t n;

        broker_problems(b, &l);
        n = (size_t) snprintf(dest,
                              n_dest,
                              "%s",
                              l.severity == SEVERITY_NONE       ? "ok"
                              : l.severity <= SEVERITY_DEGRADED ? "ok, but "
                                                                : "");
        (void) problem_list_format(&l, dest + n, n_dest - n);
        return l.severity <= SEVERITY_DEGRADED;
}

static bool lacks_tls(const struct broker *b) {
        _cleanup_(problem_list_done) struct problem_list l = {};

        check_process(b, &l);
        return problem_list_count(&l, PROBLEM_TLS_UNAVAILABLE) > 0;
}

static const char *why_unready(const struct broker *b, char *dest, size_t n_dest) {
        const struct slow_mark *mark = broker_slow_mark(b, b->shard_config.node_id);
        char text[SLOW_TEXT_MAX];

        if (!mark)
                return readiness_why_not(b->readiness);
        (void) snprintf(
                dest, n_dest, "not ready: the node is slow (%s)", slow_mark_format(mark, text));
        return dest;
}

/* A node with a full disk, or without the leader of a data shard, still serves reads and the other shards. */
void handle_health(struct request *r) {
        const struct broker *b = r->broker;
        const bool serves = b->stage == BROKER_SERVING && !has_no_leader(b, broker_metadata(b)) &&
                            !broker_awaits_floor(b) && !lacks_tls(b);
        char reason[SLOW_TEXT_MAX + 32];
        const char *why = serves ? why_unready(b, reason, sizeof(reason)) : NULL;
        char text[500];
        const struct health_response answer = {
                .is_well = broker_health(b, text, sizeof(text)),
                .is_ready = serves && !why,
                .text = text,
                .why_unready = why,
        };

        request_answer(r, &answer, NULL, 0, NULL, 0);
}

/* A listed problem can be less severe than its type. */
static enum problem_severity severity_in(const struct problem_list *l, enum problem_id id) {
        for (size_t i = 0; i < l->n; i++)
                if (streq(l->all[i].type.code, problem_types[id].code))
                        return l->all[i].type.severity;
        return problem_types[id].severity;
}

void report_problems(struct exposition *e, const struct broker *b) {
        _cleanup_(problem_list_done) struct problem_list l = {};

        broker_problems(b, &l);
        exposition_family(e, "drmq_healthy", "gauge", "1 if /health returns 200, otherwise 0.");
        exposition_number(e, NULL, 0, l.severity <= SEVERITY_DEGRADED);
        exposition_family(e, "drmq_problems", "gauge", "Problems that this node reports, by code.");
        for (enum problem_id id = 0; id < _PROBLEM_MAX; id++) {
                const struct label labels[] = {
                        { "code", problem_types[id].code },
                        { "severity", problem_severity_name(severity_in(&l, id)) },
                };

                exposition_number(e, labels, ELEMENTSOF(labels), problem_list_count(&l, id));
        }
}

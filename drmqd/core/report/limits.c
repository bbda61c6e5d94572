/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/limits.h"

#include <inttypes.h>
#include <stdio.h>

#include "drmqd/core/backup/snapshot.h"
#include "drmqd/core/cluster/split-plan.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/report/watch.h"
#include "drmqd/core/service/step-backlog.h"
#include "drmqd/core/service/topic-size.h"
#include "drmqd/core/transactions/transactions.h"
#include "state/groups/jobs/replacements.h"

#define NOTICE_PERCENT 80u

enum limit_scope {
        SCOPE_CLUSTER,
        SCOPE_NODE,
        SCOPE_SHARD, /* the leader of each data shard reports it */
};

struct limit_use {
        uint64_t used, max;
};

struct limit {
        const char *name; /* the key of its setting, if it has one; it is a metric's label */
        enum limit_scope scope;
        /* @s is the state of the shard, or of shard 0 for the other scopes. It runs for every health check, so it
         * must not walk a large table. */
        struct limit_use (*measure)(const struct broker *b, const struct state *s);
        const char *remedy; /* shorter than PROBLEM_TEXT_MAX, and unlike that of any other row */
        uint64_t reserves;  /* the kinds of conn/reserve.h that keep a user from filling it */
        bool is_size;       /* it is seldom filled exactly, so 99% counts as reached */
        unsigned notice_percent; /* 0: NOTICE_PERCENT */
        /* For a limit that had a problem code before this table: that problem, and what it rejects. */
        enum problem_id problem;
        const char *rejects;
};

#define MEASURE(name, used, max)                                                                   \
        static struct limit_use name(_unused_ const struct broker *b,                              \
                                     _unused_ const struct state *s) {                             \
                return (struct limit_use){ (used), (max) };                                        \
        }
#define SHARE(kind) (UINT64_C(1) << RESERVE_##kind)

static struct limit_use topic_size(const struct broker *b, _unused_ const struct state *s) {
        struct limit_use u;

        topic_size_fullest(b, &u.used, &u.max);
        return u;
}

static struct limit_use steps(const struct broker *b, const struct state *s) {
        const struct step_runner *y = NULL;

        for (size_t i = 0; i < b->n_shards; i++)
                y = b->shards[i]->state == s ? b->shards[i]->steps : y;
        return (struct limit_use){ step_runner_used(y), step_runner_limit(y) };
}

/* clang-format off */
MEASURE(partitions, s->topic_partitions.n_nodes, b->partitions_max)
MEASURE(shard_numbers, split_next_shard_number(&s->cluster) - 1, SHARD_NUMBER_MAX)
MEASURE(users, s->access.users.n_nodes, ACCESS_USERS_MAX)
MEASURE(rules, s->access.n_rules, ACCESS_RULES_MAX)
MEASURE(tokens, s->access.tokens.n_nodes, ACCESS_TOKENS_MAX)
MEASURE(acl_size, s->access.acls.n_bytes, ACLS_BYTES_MAX)
MEASURE(group_settings, s->group_configs.n_nodes, GROUP_CONFIGS_MAX)
MEASURE(ordered_groups, s->ordered.by_name.n_nodes, ORDERED_GROUPS_MAX)
MEASURE(subscriptions, s->ordered.n_subscriptions, ORDERED_SUBSCRIPTIONS_MAX)
MEASURE(assignments, s->ordered.n_partitions, b->positions_max)
MEASURE(schedules, s->schedules.by_id.n_nodes, SCHEDULES_MAX)
MEASURE(schedule_size, s->schedules.message_bytes, SCHEDULES_BYTES_MAX)

MEASURE(connections, b->n_conns - b->n_owner_conns - b->n_candidates, b->connections_max)
MEASURE(polls, b->polls.used_bytes, b->polls.limit_bytes)
MEASURE(snapshots, b->snapshots ? b->snapshots->n_held : 0, b->snapshots_max)
MEASURE(replicas, split_count_replicas(&s->cluster, b->shard_config.node_id), SPLIT_REPLICAS_MAX)
MEASURE(watchers, b->n_watchers, WATCHERS_MAX)
MEASURE(classic_size, b->metrics.classic_bytes, CLASSIC_BYTES_MAX)

MEASURE(positions, MAX(MAX(s->groups.by_id.n_nodes + s->positions.n_nodes, s->starts.n_nodes), s->groups.n_members),
        b->positions_max)
MEASURE(offset_metadata, s->position_metadata_bytes, POSITION_METADATA_TOTAL_MAX)
MEASURE(delayed, groups_n_delayed(&s->groups), b->delayed_max)
MEASURE(failed, s->groups.n_failed, b->failed_max)
MEASURE(job_marks, s->groups.jobs.n_marks, JOB_MARKS_MAX)
MEASURE(replaced, s->groups.jobs.n_marks > 0 && replacements_are_kept(s) ? s->groups.jobs.n_marks : 0, REPLACED_KEPT_MAX)
MEASURE(job_ids, s->groups.ids.n_records + s->groups.ids.n_runs, job_ids_limit(s))
MEASURE(transaction_ids, s->transactions.ids.n_nodes, b->transaction_limits.ids_max)
MEASURE(aborted, s->transactions.aborted_ranges.n_nodes, b->transaction_limits.aborted_max)
MEASURE(open_partitions, s->transactions.n_members, SHARD_MEMBERS_MAX)
MEASURE(pending_offsets, s->transactions.pending_offsets.n_nodes, b->positions_max)
MEASURE(pending_size, s->transactions.pending_bytes, PENDING_BYTES_MAX)

static const struct limit limits[] = {
        { "limits.partitions", SCOPE_CLUSTER, partitions, .reserves = SHARE(PARTITIONS),
                .remedy = "Raise limits.partitions with \"drmqctl config set\", or delete the topics that are not needed." },
        { "shard-numbers", SCOPE_CLUSTER, shard_numbers,
                .remedy = "Shards never merge. Change the replicas of many topics in one command, or mirror the topics to a new cluster." },
        { "users", SCOPE_CLUSTER, users,
                .remedy = "Remove the users that are not needed. See \"drmqctl users list\"." },
        { "access-rules", SCOPE_CLUSTER, rules,
                .remedy = "Replace the rules for single topics or groups by patterns. See \"drmqctl acl list\"." },
        { "tokens", SCOPE_CLUSTER, tokens,
                .remedy = "Revoke the tokens and access keys that are not needed with \"drmqctl tokens revoke\"." },
        { "acl-bytes", SCOPE_CLUSTER, acl_size, .is_size = true,
                .remedy = "Delete the Kafka ACLs that are not needed, or replace them by prefixed ones." },
        { "group-settings", SCOPE_CLUSTER, group_settings, .reserves = SHARE(GROUP_SETTINGS),
                .remedy = "Delete the groups whose stored settings are not needed with \"drmqctl groups delete\"." },
        { "ordered-groups", SCOPE_CLUSTER, ordered_groups, .reserves = SHARE(ORDERED_GROUPS) | SHARE(CLASSIC_GROUPS),
                .remedy = "Stop the consumers of some Kafka groups or ordered groups. Only groups with members count." },
        { "subscriptions", SCOPE_CLUSTER, subscriptions, .reserves = SHARE(SUBSCRIPTIONS),
                .remedy = "Let the members of Kafka groups and ordered groups subscribe to fewer topics, or run fewer members." },
        { "assigned-partitions", SCOPE_CLUSTER, assignments, .reserves = SHARE(ASSIGNMENTS),
                .remedy = "Raise limits.positions, or stop the consumers of some Kafka groups or ordered groups." },
        { "schedules", SCOPE_CLUSTER, schedules,
                .remedy = "Remove the schedules that are not needed. See \"drmqctl schedules list\"." },
        { "schedule-bytes", SCOPE_CLUSTER, schedule_size, .is_size = true,
                .remedy = "Remove some schedules, or make their messages smaller. See \"drmqctl schedules list\"." },

        { "limits.connections", SCOPE_NODE, connections,
                .remedy = "Look for a client that leaks connections, or raise limits.connections." },
        { "limits.poll_bytes", SCOPE_NODE, polls, .reserves = SHARE(POLLS), .is_size = true,
                .remedy = "Raise limits.poll_bytes, or let fewer consumers wait on this node." },
        { "max-partition-bytes", SCOPE_NODE, topic_size,
                .remedy = "Find the topic with \"drmqctl topics list\". Let its consumers catch up, purge it, or raise its --max-partition-bytes." },
        { "limits.snapshots", SCOPE_NODE, snapshots,
                .remedy = "Delete old snapshots with \"drmq-snapshot delete\", or raise limits.snapshots." },
        { "shards-per-node", SCOPE_NODE, replicas,
                .remedy = "Add a node. Change the replicas of many topics in one command, so that they share their new shards." },
        { "watchers", SCOPE_NODE, watchers, .reserves = SHARE(WATCHERS),
                .remedy = "Stop some of the programs that watch the cluster, such as \"drmqctl watch\"." },
        { "classic-group-bytes", SCOPE_NODE, classic_size, .reserves = SHARE(CLASSIC_BYTES), .is_size = true,
                .remedy = "Run fewer members of classic Kafka groups, or give them group.protocol=consumer." },

        { "limits.positions", SCOPE_SHARD, positions, .reserves = SHARE(POSITIONS) | SHARE(GROUPS) | SHARE(MEMBERS),
                .remedy = "Delete the groups that are not needed, set groups.expire_after, or raise limits.positions." },
        { "offset-metadata-bytes", SCOPE_SHARD, offset_metadata, .reserves = SHARE(OFFSET_METADATA), .is_size = true,
                .remedy = "Let the Kafka consumers commit less metadata, or delete the groups that are not needed." },
        { "limits.delayed", SCOPE_SHARD, delayed, .reserves = SHARE(DELAYED),
                .remedy = "Raise limits.delayed, or wait until some of the delayed messages are due." },
        { "limits.failed", SCOPE_SHARD, failed,
                .remedy = "Find the failing group with \"drmqctl groups list\" and fix its workers, or raise limits.failed." },
        { "job-marks", SCOPE_SHARD, job_marks, .reserves = SHARE(JOB_MARKS),
                .remedy = "A cancellation is stored until its message is deleted. Give the queues --cleanup acked or a retention, or purge them." },
        { "replaced-jobs", SCOPE_SHARD, replaced, .notice_percent = 50,
                .remedy = "Let the topics whose jobs are replaced delete them: \"drmqctl topics alter TOPIC --cleanup acked\", or set a retention." },
        { "job-ids", SCOPE_SHARD, job_ids, .reserves = SHARE(JOB_IDS),
                .remedy = "Further jobs cannot be found by their ids. Delete groups that have no workers, or raise limits.dedup_ids." },
        { "steps", SCOPE_SHARD, steps, .reserves = SHARE(STEPS),
                .remedy = "Let batches end, and remove what holds up follow-up jobs. See \"drmqctl batches list\"." },
        { "transactions.max_ids", SCOPE_SHARD, transaction_ids, .reserves = SHARE(TRANSACTION_IDS),
                .remedy = "Raise transactions.max_ids, or make the producers reuse their transactional ids.",
                .problem = PROBLEM_TRANSACTION_IDS_LIMIT, .rejects = "transactional ids" },
        { "transactions.max_aborted", SCOPE_SHARD, aborted, .reserves = SHARE(ABORTED),
                .remedy = "Raise transactions.max_aborted, or purge the topics that hold aborted messages.",
                .problem = PROBLEM_ABORTED_LIMIT, .rejects = "transactions" },
        { "transaction-partitions", SCOPE_SHARD, open_partitions, .reserves = SHARE(OPEN_PARTITIONS),
                .remedy = "Let transactions write to fewer partitions, or end sooner. See \"drmqctl transactions list\"." },
        { "transaction-offsets", SCOPE_SHARD, pending_offsets, .reserves = SHARE(PENDING_OFFSETS),
                .remedy = "Raise limits.positions, or end the open transactions. See \"drmqctl transactions list\"." },
        { "transaction-offset-bytes", SCOPE_SHARD, pending_size, .reserves = SHARE(PENDING_BYTES), .is_size = true,
                .remedy = "Commit less offset metadata in transactions, or end them sooner. See \"drmqctl transactions list\"." },
};
/* clang-format on */

static_assert(_RESERVE_MAX <= 64, "limit.reserves has a bit for each");

static bool leads_data(const struct shard *s) {
        return s->number != SHARD_METADATA && s->state && shard_is_leader(s);
}

/* @shard is 0 unless the limit is that of a shard. */
static bool rejects_a_user(const struct broker *b, const struct limit *x, uint64_t shard) {
        for (unsigned kind = 0; kind < _RESERVE_MAX; kind++)
                if (x->reserves >> kind & 1 && reserve_has_rejected(b, (enum reserve) kind, shard))
                        return true;
        return false;
}

static void check(const struct broker *b,
                  const struct limit *x,
                  const struct shard *s,
                  struct problem_list *l) {
        const struct limit_use u = x->measure(b, s->state);
        const bool is_full = u.used >= u.max - (x->is_size ? u.max / 100 : 0);
        const bool is_near = u.used * 100 >= u.max * (x->notice_percent ?: NOTICE_PERCENT);
        struct problem p = { .shard = PROBLEM_NO_SHARD };
        char owner[40] = "the cluster";
        bool is_reached;

        if (u.max == 0 || (u.used < reserve_start(u.max) && !(x->notice_percent > 0 && is_near)))
                return;
        is_reached = is_full || rejects_a_user(b, x, s->number);
        if (!is_reached && !is_near)
                return;

        if (x->scope == SCOPE_SHARD) {
                p.shard = s->number;
                (void) snprintf(owner, sizeof(owner), "shard %" PRIu64, p.shard);
        } else if (x->scope == SCOPE_NODE) {
                p.node_id = b->shard_config.node_id;
                (void) snprintf(owner, sizeof(owner), "node %" PRIu64, p.node_id);
        }
        p.type = problem_types[!is_reached  ? PROBLEM_LIMIT_NEAR
                               : x->rejects ? x->problem
                                            : PROBLEM_LIMIT_REACHED];
        (void) snprintf(p.type.action, sizeof(p.type.action), "%s", x->remedy);

        if (is_full && x->rejects)
                (void) snprintf(p.text,
                                sizeof(p.text),
                                "%s rejects new %s because of %s",
                                owner,
                                x->rejects,
                                x->name);
        else if (is_full)
                (void) snprintf(p.text,
                                sizeof(p.text),
                                "%s has reached %s%s",
                                owner,
                                strchr(x->name, '.') ? "" : "the limit of ",
                                x->name);
        else
                (void) snprintf(p.text,
                                sizeof(p.text),
                                "%s uses %" PRIu64 "%% of %s%s%s",
                                owner,
                                u.used * 100 / u.max,
                                strchr(x->name, '.') ? "" : "the limit of ",
                                x->name,
                                is_reached ? " and rejects a user who has used its share" : "");
        problem_list_insert(l, &p);
}

void limits_find_problems(const struct broker *b, struct problem_list *l) {
        for (const struct limit *x = limits; x < limits + ELEMENTSOF(limits); x++)
                for (size_t i = 0; i < b->n_shards; i++)
                        if (x->scope == SCOPE_SHARD ? leads_data(b->shards[i])
                                                    : b->shards[i]->number == SHARD_METADATA)
                                check(b, x, b->shards[i], l);
}

/* For the limit of a shard, this is the fullest one that the node leads. */
static struct limit_use highest_use(const struct broker *b, const struct limit *x) {
        struct limit_use most = x->measure(b, broker_metadata_state(b));

        for (size_t i = 0; x->scope == SCOPE_SHARD && i < b->n_shards; i++)
                if (leads_data(b->shards[i])) {
                        const struct limit_use u = x->measure(b, b->shards[i]->state);

                        if (u.used > most.used)
                                most = u;
                }
        return most;
}

void report_limits(struct exposition *e, const struct broker *b) {
        exposition_family(
                e,
                "drmq_limit_used",
                "gauge",
                "Use of a limit at which work is rejected; for shards, the highest that this node leads.");
        for (const struct limit *x = limits; x < limits + ELEMENTSOF(limits); x++)
                exposition_number(
                        e, &(struct label){ "limit", x->name }, 1, highest_use(b, x).used);
        exposition_family(
                e, "drmq_limit_max", "gauge", "The limit that drmq_limit_used counts towards.");
        for (const struct limit *x = limits; x < limits + ELEMENTSOF(limits); x++)
                exposition_number(e, &(struct label){ "limit", x->name }, 1, highest_use(b, x).max);
}

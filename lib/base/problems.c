/* SPDX-License-Identifier: Apache-2.0 */
#include "base/problems.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/map.h"

/* The first limit keeps a problem of every shard from crowding out the other codes. */
#define PER_CODE_MAX 100u
#define LIST_MAX 5000u
/* Room for ", and 12345 more". */
#define ENDING_MAX 24u

#define SHARED PROBLEM_IS_SHARED
#define LOCAL PROBLEM_IS_LOCAL
#define REPLICATION PROBLEM_AFFECTS_REPLICATION

/* clang-format off */
const struct problem_type problem_types[_PROBLEM_MAX] = {
        [PROBLEM_NO_LEADER] = { "no-leader", SEVERITY_UNAVAILABLE, SHARED | REPLICATION,
                "Run \"drmqctl nodes\", and bring back a majority of the shard's nodes." },
        [PROBLEM_NOT_SERVING] = { "not-serving", SEVERITY_CRITICAL, LOCAL | REPLICATION,
                "If this lasts, read the node's journal." },
        [PROBLEM_UPGRADE_PENDING] = { "upgrade-pending", SEVERITY_CRITICAL, LOCAL | REPLICATION,
                "Start the other nodes with this version too, or put the previous version back on this one. A single node needs a log that it can write." },
        [PROBLEM_LOG_UNWRITABLE] = { "log-unwritable", SEVERITY_CRITICAL, LOCAL | REPLICATION,
                "Check the disk. Replace the node, restore a backup or run \"drmqctl log salvage\"." },
        [PROBLEM_DISK_FULL] = { "disk-full", SEVERITY_CRITICAL, LOCAL | REPLICATION,
                "Enlarge the file system, add a node, or free space with \"drmqctl topics purge\"." },
        [PROBLEM_TLS_UNAVAILABLE] = { "tls-unavailable", SEVERITY_CRITICAL, LOCAL | REPLICATION,
                "Check the node's clock, and replace its TLS certificate. If it should renew itself, the journal has the cause." },
        [PROBLEM_DATA_CORRUPT] = { "data-corrupt", SEVERITY_DEGRADED, LOCAL | REPLICATION,
                "Check the disk, and run \"drmqctl scrub status\"." },
        [PROBLEM_REPLICAS_DIFFER] = { "replicas-differ", SEVERITY_DEGRADED, LOCAL | REPLICATION,
                "The journal names the other node. Copy both data directories, and report a bug." },
        [PROBLEM_NODE_CLONED] = { "node-cloned", SEVERITY_DEGRADED, REPLICATION,
                "Find the copy, and keep it stopped. To use its machine as a new node, empty its data directory." },
        [PROBLEM_REPLICA_ROLLED_BACK] = { "replica-rolled-back", SEVERITY_DEGRADED, LOCAL | REPLICATION,
                "Bring back the shard's other nodes, so that this replica can catch up." },
        [PROBLEM_PURGE_OVERDUE] = { "purge-overdue", SEVERITY_DEGRADED, LOCAL,
                "Run \"drmqctl clean status\" for the cause." },
        [PROBLEM_CONFIGS_DISAGREE] = { "configs-disagree", SEVERITY_DEGRADED, SHARED,
                "\"drmqctl status\" names the topics and options. Give all of them again with \"drmqctl topics alter\". Until then, a disputed retention or cleanup deletes nothing." },
        [PROBLEM_NODE_DOWN] = { "node-down", SEVERITY_DEGRADED, SHARED | REPLICATION,
                "Start the node, or repair its network. If it is lost, run \"drmqctl cluster join --replace\" or \"drmqctl node remove\"." },
        [PROBLEM_LINK_DOWN] = { "link-down", SEVERITY_DEGRADED, REPLICATION,
                "Let every node connect to every other node's port. Run \"drmqctl nodes\" on both for the error." },
        [PROBLEM_NODE_EXPECTED] = { "node-expected", SEVERITY_DEGRADED, SHARED | REPLICATION,
                "Start the node, or run \"drmqctl node remove\"." },
        [PROBLEM_NODE_DRAINING] = { "node-draining", SEVERITY_DEGRADED, SHARED,
                "Wait until the node has left, or finish its maintenance. See \"drmqctl nodes\"." },
        [PROBLEM_REPLICA_BEHIND] = { "replica-behind", SEVERITY_DEGRADED, REPLICATION,
                "If the lag in \"drmqctl shards\" does not shrink, check the node's disk and network." },
        [PROBLEM_NODE_SLOW] = { "node-slow", SEVERITY_DEGRADED, 0,
                "Repair that node's disk, CPU or network. Leaders and readers avoid it, and return by themselves when it has been well for a while." },
        [PROBLEM_VOTERS_MISSING] = { "voters-missing", SEVERITY_DEGRADED, REPLICATION,
                "Stop no node until \"drmqctl shards\" shows that the new replicas vote." },
        [PROBLEM_NODE_CRITICAL] = { "node-critical", SEVERITY_DEGRADED, REPLICATION,
                "Do not stop that node. Repair the other nodes and their network, or add a node." },
        [PROBLEM_FEW_REPLICAS] = { "few-replicas", SEVERITY_NOTICE, SHARED,
                "These topics stop with one node. If that is not intended, run \"drmqctl topics alter TOPIC --replicas 3\"." },
        [PROBLEM_TWO_SITES] = { "two-sites", SEVERITY_NOTICE, SHARED,
                "Add a node in a third place, so that any two places are a majority." },
        [PROBLEM_PLACEMENT_UNMET] = { "placement-unmet", SEVERITY_DEGRADED, SHARED,
                "Add a data node in a suitable rack, and check that \"drmqctl balance\" is not paused. Or ask for less with \"drmqctl topics alter\"." },
        [PROBLEM_SPLIT_POSTPONED] = { "split-postponed", SEVERITY_DEGRADED, LOCAL,
                "Remove the cause, after which the split continues by itself." },
        [PROBLEM_MOVE_VERIFYING] = { "move-verifying", SEVERITY_NOTICE, 0,
                "Keep the departing node running. The move continues by itself." },
        [PROBLEM_MOVE_BLOCKED] = { "move-blocked", SEVERITY_DEGRADED, REPLICATION,
                "Keep the departing node running. Run \"drmqctl scrub status\", and check the named node's disk and journal." },
        [PROBLEM_COPY_THROTTLED] = { "copy-throttled", SEVERITY_NOTICE, SHARED,
                "After the reassignment, run kafka-reassign-partitions --verify, or \"drmqctl config unset cluster.throttle_bytes_per_second\"." },
        [PROBLEM_DISK_UNRELIEVED] = { "disk-unrelieved", SEVERITY_DEGRADED, 0,
                "Remove the cause, enlarge the file system, or free space with \"drmqctl topics purge\"." },
        [PROBLEM_SCHEDULES_STUCK] = { "schedules-stuck", SEVERITY_DEGRADED, LOCAL,
                "Run \"drmqctl schedules list\" for the cause." },
        [PROBLEM_SCHEDULES_SKIPPING] = { "schedules-skipping", SEVERITY_NOTICE, LOCAL,
                "Run \"drmqctl schedules list\" for the unfinished job. Start its workers, cancel it, or prune the schedule." },
        [PROBLEM_REDRIVE_DENIED] = { "redrive-denied", SEVERITY_DEGRADED, LOCAL,
                "Run \"drmqctl groups describe sqs\" for the queue, and set its RedrivePolicy again." },
        [PROBLEM_TASK_UNKNOWN] = { "task-unknown", SEVERITY_DEGRADED, LOCAL,
                "\"drmqctl status\" and the logs of the workers name the jobs. Deploy the task or the missing program, or run \"drmqctl jobs cancel\"." },
        [PROBLEM_OUTBOX_STUCK] = { "outbox-stuck", SEVERITY_DEGRADED, 0,
                "The metric drmq_outbox_rows names the database and who reported it. Run \"drmq-tasks APP --outbox list\" for the rows and their errors." },
        [PROBLEM_OUTBOX_SILENT] = { "outbox-silent", SEVERITY_NOTICE, 0,
                "The metric drmq_outbox_report_age_seconds names the database. Start a worker of its application." },
        [PROBLEM_FOLLOW_UPS_STUCK] = { "follow-ups-stuck", SEVERITY_DEGRADED, LOCAL,
                "Run \"drmqctl batches list\" for the queue and the cause. No job is lost meanwhile." },
        [PROBLEM_RESULTS_DROPPED] = { "results-dropped", SEVERITY_NOTICE, LOCAL,
                "The node's journal names the topic and the groups. Let the senders name the group that decides their results." },
        [PROBLEM_TRANSACTION_OVERDUE] = { "transaction-overdue", SEVERITY_DEGRADED, 0,
                "Bring back the nodes of the shard that has no leader. The transaction then ends by itself." },
        [PROBLEM_TRANSACTION_IDS_LIMIT] = { "transaction-ids-limit", SEVERITY_DEGRADED, 0,
                "Raise transactions.max_ids, or make the producers reuse their transactional ids." },
        [PROBLEM_ABORTED_LIMIT] = { "transaction-aborted-limit", SEVERITY_DEGRADED, 0,
                "Raise transactions.max_aborted, or purge the topics that hold aborted messages." },
        [PROBLEM_LIMIT_REACHED] = { "limit-reached", SEVERITY_DEGRADED, 0,
                "Raise that limit with \"drmqctl config set\", or delete the topics or groups that are not needed." },
        [PROBLEM_LIMIT_NEAR] = { "limit-near", SEVERITY_NOTICE, 0,
                "Raise that limit or lower its use, before work is rejected." },
        [PROBLEM_DEDUP_LIMIT] = { "dedup-limit", SEVERITY_NOTICE, 0,
                "Raise limits.dedup_ids, or lower limits.dedup_age to the time that retries need." },
        [PROBLEM_IDLE_GROUPS] = { "idle-groups", SEVERITY_NOTICE, 0,
                "Let the cluster delete unused groups, for example with \"drmqctl config set groups.expire_after 30d\"." },
        [PROBLEM_GROUP_UNSERVED] = { "group-unserved", SEVERITY_NOTICE, 0,
                "The journal and \"drmqctl status\" name the group. Start its workers, or remove it with \"drmqctl groups delete GROUP TOPIC\"." },
        [PROBLEM_MIRRORS_FAILING] = { "mirrors-failing", SEVERITY_DEGRADED, 0,
                "Run \"drmqctl mirrors list\" for the cause." },
        [PROBLEM_WORK_STALLED] = { "work-stalled", SEVERITY_DEGRADED, LOCAL,
                "Read the node's journal." },
        [PROBLEM_WORK_DELAYED] = { "work-delayed", SEVERITY_NOTICE, LOCAL,
                "Read the node's journal." },
        [PROBLEM_COLD_FAILING] = { "cold-failing", SEVERITY_DEGRADED, 0,
                "Run \"drmqctl cold status\" for the cause. Meanwhile, messages stay on the local disks." },
        [PROBLEM_COLD_UNREADABLE] = { "cold-unreadable", SEVERITY_DEGRADED, LOCAL,
                "Run \"drmqctl cold status\" for the cause. Meanwhile, readers of cold messages wait." },
        [PROBLEM_BACKUP_FAILING] = { "backup-failing", SEVERITY_DEGRADED, LOCAL,
                "Read the journal of the node's drmq-snapshot@ or drmq-snapshot-s3@ service, fix the cause, and start that service." },
        [PROBLEM_DRILL_FAILING] = { "drill-failing", SEVERITY_DEGRADED, LOCAL,
                "Read the journal of the node's drmq-snapshot-drill@ service, fix the cause, and start that service." },
        [PROBLEM_LOGINS_SUSPENDED] = { "logins-suspended", SEVERITY_DEGRADED, SHARED,
                "Review the users on a node's Unix socket, and confirm them by setting auth.anonymous." },
        [PROBLEM_ISSUER_UNAVAILABLE] = { "issuer-unavailable", SEVERITY_DEGRADED, LOCAL,
                "Check the identity provider and the oidc settings. The node's journal has the cause." },
        [PROBLEM_DENY_INEFFECTIVE] = { "deny-ineffective", SEVERITY_NOTICE, SHARED,
                "Run \"drmqctl acl list\", which says what is wrong with each. Replace or remove them." },
        [PROBLEM_CERTIFICATE] = { "certificate-invalid", SEVERITY_DEGRADED, LOCAL,
                "Replace the node's TLS certificate and key. Its journal has the details." },
        [PROBLEM_CERTIFICATE_EXPIRING] = { "certificate-expiring", SEVERITY_NOTICE, LOCAL,
                "Replace the node's TLS certificate. If it should have renewed itself, the journal has the cause." },
        [PROBLEM_ROTATION_UNFINISHED] = { "rotation-unfinished", SEVERITY_NOTICE, LOCAL,
                "The old key is still valid. See \"drmqctl cluster rotate\", and complete the rotation with --finish." },
        [PROBLEM_KEY_RETIRED] = { "key-retired", SEVERITY_NOTICE, LOCAL,
                "Whoever has an old copy of the key can use it again. Replace it with \"drmqctl cluster rotate all\", then add --finish." },
        [PROBLEM_GATEWAY_DOWN] = { "gateway-down", SEVERITY_DEGRADED, LOCAL,
                "Start drmq-gateway on the node's machine. The node's journal has the details." },
        [PROBLEM_CONFIG_CHANGED] = { "config-changed", SEVERITY_NOTICE, LOCAL,
                "Check the files with \"drmqd --check-config\", then reload or restart the node." },
        [PROBLEM_LEADER_UNREACHABLE] = { "leader-unreachable", SEVERITY_DEGRADED, REPLICATION,
                "Check that this client can connect and log in to the address in \"drmqctl nodes\"." },
        [PROBLEM_ADDRESS_UNREACHABLE] = { "address-unreachable", SEVERITY_DEGRADED, REPLICATION,
                "Check that the address in \"drmqctl nodes\" resolves, and that its port is open. \"drmqctl cluster address\" changes it." },
        [PROBLEM_NODE_UNREACHABLE] = { "node-unreachable", SEVERITY_NOTICE, REPLICATION,
                "Check that this client can connect and log in to the address in \"drmqctl nodes\"." },
};
/* clang-format on */

const char *problem_severity_name(enum problem_severity severity) {
        static const char *const names[] = {
                "healthy", "notice", "degraded", "critical", "unavailable"
        };

        return names[severity];
}

void problem_list_done(struct problem_list *l) {
        mem_free(l->all);
        *l = (struct problem_list){};
}

/* An unknown code ranks last. */
static size_t rank_of(const struct problem *p) {
        size_t i = 0;

        while (i < _PROBLEM_MAX && !streq(problem_types[i].code, p->type.code))
                i++;
        return i;
}

/* Tells apart problems that have the same code. All limits share their codes, as do all background
 * activities, so only the remedy shows which one is meant. */
static int compare_remedies(const struct problem *a, const struct problem *b) {
        return strncmp(a->type.code, "limit-", strlen("limit-")) == 0 ||
                               strncmp(a->type.code, "work-", strlen("work-")) == 0
                       ? strcmp(a->type.action, b->type.action)
                       : 0;
}

static int compare(const struct problem *a, const struct problem *b) {
        const int by_code = strcmp(a->type.code, b->type.code);

        if (by_code == 0)
                return CMP(a->node_id, b->node_id) ?: CMP(a->shard, b->shard) ?: compare_remedies(a, b);
        return CMP(b->type.severity, a->type.severity) ?: CMP(rank_of(a), rank_of(b)) ?: by_code;
}

static size_t count_code(const struct problem_list *l, const char *code) {
        size_t n = 0;

        for (size_t i = 0; i < l->n; i++)
                n += streq(l->all[i].type.code, code);
        return n;
}

size_t problem_list_count(const struct problem_list *l, enum problem_id id) {
        return count_code(l, problem_types[id].code);
}

void problem_list_insert(struct problem_list *l, const struct problem *p) {
        size_t at = 0;

        l->severity = MAX(l->severity, p->type.severity);
        l->flags |= p->type.flags;
        for (size_t end = l->n; at < end;) {
                const size_t middle = (at + end) / 2;
                const int order = compare(l->all + middle, p);

                if (order == 0)
                        return; /* I2 */
                if (order < 0)
                        at = middle + 1;
                else
                        end = middle;
        }
        if (l->n == LIST_MAX || count_code(l, p->type.code) >= PER_CODE_MAX ||
            !grow(l->all, l->n_allocated, l->n + 1)) {
                l->n_omitted += p->type.severity > SEVERITY_NOTICE;
                return;
        }
        memmove(l->all + at + 1, l->all + at, (l->n++ - at) * sizeof(*p));
        l->all[at] = *p;
}

void problem_list_omit(struct problem_list *l, size_t n) {
        l->n_omitted += n;
        if (n > 0 && problem_list_is_healthy(l))
                l->severity = SEVERITY_DEGRADED;
}

void problem_add(struct problem_list *l,
                 enum problem_id id,
                 uint64_t node_id,
                 uint64_t shard,
                 const char *format,
                 ...) {
        struct problem p = { .type = problem_types[id], .node_id = node_id, .shard = shard };
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(p.text, sizeof(p.text), format, ap);
        va_end(ap);
        problem_list_insert(l, &p);
}

void problem_add_no_leader(struct problem_list *l, uint64_t shard) {
        problem_add(l, PROBLEM_NO_LEADER, 0, shard, "shard %" PRIu64 " has no leader", shard);
}

void problem_add_unreachable(struct problem_list *l, uint64_t node_id, bool is_leader) {
        problem_add(l,
                    is_leader ? PROBLEM_LEADER_UNREACHABLE : PROBLEM_NODE_UNREACHABLE,
                    node_id,
                    PROBLEM_NO_SHARD,
                    "node %" PRIu64 " is unreachable from here",
                    node_id);
}

/* A node that is down is reported once, not for each of its replicas. */
static bool is_implied(const struct problem_list *l, const struct problem *p) {
        if (rank_of(p) != PROBLEM_REPLICA_BEHIND)
                return false;
        for (size_t i = 0; i < l->n; i++)
                if (l->all[i].node_id == p->node_id &&
                    (rank_of(l->all + i) == PROBLEM_NODE_DOWN ||
                     rank_of(l->all + i) == PROBLEM_NODE_EXPECTED))
                        return true;
        return false;
}

void problem_list_merge(struct problem_list *l,
                        const struct problem_list *from,
                        bool is_first,
                        uint64_t here) {
        problem_list_omit(l, from->n_omitted);
        for (size_t i = 0; i < from->n; i++) {
                struct problem p = from->all[i];

                if ((p.type.flags & SHARED && !is_first) || is_implied(l, &p))
                        continue;
                if (p.type.flags & LOCAL && p.node_id != 0 && p.node_id != here)
                        (void) snprintf(p.text,
                                        sizeof(p.text),
                                        "node %" PRIu64 " reports that %.150s",
                                        p.node_id,
                                        from->all[i].text);
                p.type.flags &= ~(unsigned) LOCAL;
                problem_list_insert(l, &p);
        }
}

bool problem_list_format(const struct problem_list *l, char *dest, size_t n_dest) {
        size_t i, at = 0, n_left;

        assert(n_dest > ENDING_MAX);

        dest[0] = '\0';
        for (i = 0; i < l->n && at + strlen(l->all[i].text) + 2 + ENDING_MAX <= n_dest; i++)
                at += (size_t) snprintf(
                        dest + at, n_dest - at, "%s%s", i > 0 ? ", " : "", l->all[i].text);
        n_left = l->n - i + l->n_omitted;
        if (n_left > 0)
                (void) snprintf(
                        dest + at, n_dest - at, i > 0 ? ", and %zu more" : "problems: %zu", n_left);
        return n_left == 0;
}

/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl status: how the node is that answers, and its cluster. */

#include <inttypes.h>
#include <stdio.h>

#include "base/format.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmqctl/gather.h"
#include "drmqctl/members.h"
#include "drmqctl/view.h"

/* Of the words that say what is wrong. */
#define STATE_MAX 512u

static const struct output_column shard_columns[] = {
        { "SHARD", "shard", OUTPUT_NUMBER },
        { "ROLE", "role", OUTPUT_TEXT },
        { "LEADER", "leader", OUTPUT_NUMBER },
        { "TERM", "term", OUTPUT_NUMBER },
        { "WRITABLE", "writable", OUTPUT_YES_NO },
        { NULL, "first_index", OUTPUT_NUMBER },
        { "LAST", "last_index", OUTPUT_NUMBER },
        { "DURABLE", "durable_index", OUTPUT_NUMBER },
        { "COMMIT", "commit_index", OUTPUT_NUMBER },
        { NULL, "applied_index", OUTPUT_NUMBER },
        { NULL, "checkpoint_index", OUTPUT_NUMBER },
        { "SEGMENTS", "segments", OUTPUT_NUMBER },
        { "LOG", "log_bytes", OUTPUT_BYTES },
        { NULL, "group_writes", OUTPUT_NUMBER },
        { NULL, "syncs", OUTPUT_NUMBER },
        { "SYNC", "last_sync_usec", OUTPUT_DURATION },
        { "DAMAGED", "damaged_regions", OUTPUT_NUMBER },
        { NULL, "replayed_entries", OUTPUT_NUMBER },
        { NULL, "pending_bytes", OUTPUT_BYTES },
        { NULL, "producers", OUTPUT_NUMBER },
        { NULL, "positions", OUTPUT_NUMBER },
        { NULL, "log_start_index", OUTPUT_NUMBER },
        { NULL, "short_of_space", OUTPUT_YES_NO },
        { NULL, "differs", OUTPUT_YES_NO },
};

static const struct output_column node_columns[] = {
        { "State", "state", OUTPUT_TEXT },
        { "Node", "node", OUTPUT_TEXT },
        { "Node id", "node_id", OUTPUT_NUMBER },
        { "Address", "address", OUTPUT_TEXT },
        { "Version", "version", OUTPUT_TEXT },
        { "Cluster id", "cluster_id", OUTPUT_TEXT },
        { NULL, "incarnation", OUTPUT_TEXT },
        { "Process", "pid", OUTPUT_NUMBER },
        { "Up for", "uptime_usec", OUTPUT_DURATION },
        { "Ready after", "ready_usec", OUTPUT_DURATION },
        { "Data", "data_dir", OUTPUT_TEXT },
        { "Disk free", "disk_free_bytes", OUTPUT_BYTES },
        { "Disk size", "disk_total_bytes", OUTPUT_BYTES },
        { "Memory", "memory_bytes", OUTPUT_BYTES },
        { "Connections", "connections", OUTPUT_NUMBER },
        { NULL, "request_bytes_used", OUTPUT_BYTES },
        { NULL, "request_bytes_limit", OUTPUT_BYTES },
        { "Topics", "topics", OUTPUT_NUMBER },
        { "Partitions", "partitions", OUTPUT_NUMBER },
        { NULL, "sync", OUTPUT_TEXT },
        { "Durable", "durable", OUTPUT_TEXT },
        { "Auto-create", "auto_create", OUTPUT_YES_NO },
        { "Snapshots", "snapshots", OUTPUT_NUMBER },
        { "Held for them", "snapshot_bytes", OUTPUT_BYTES },
        { NULL, "no_quorum_usec", OUTPUT_DURATION },
        { NULL, "below_majority", OUTPUT_NUMBER },
        { "Shards", "shards", OUTPUT_LIST },
        { "Nodes", "nodes", OUTPUT_LIST },
        { "Replicas", "replicas", OUTPUT_LIST },
};

/* What is wrong with a replica, in words; NULL: nothing, or what the judgement of the cluster
 * tells. */
static const char *trouble(const struct drmq_shard_info *s) {
        if (s->n_damaged_regions > 0)
                return "has corrupt data";
        if (s->differs)
                return "differs from another replica";
        if (s->is_short_of_space)
                return "rejects messages because disk space is low";
        if (!s->is_writable && streq(s->role, "leader"))
                return "rejects messages";
        return NULL;
}

/* What a power cut takes of what was acknowledged. */
static const char *describe_sync(const char *sync, char *dest, size_t n_dest) {
        if (streq(sync, "group"))
                (void) snprintf(
                        dest, n_dest, "group: messages are synced before they are acknowledged");
        else if (streq(sync, "never"))
                (void) snprintf(dest,
                                n_dest,
                                "never: a power failure may lose messages that are not yet synced");
        else
                (void) snprintf(dest,
                                n_dest,
                                "%s: a power failure may lose the last %s of messages",
                                sync,
                                sync);
        return dest;
}

/* What is told of the cluster: made before the node is asked for itself, over the one connection. */
struct summary {
        enum cluster_health health;
        char why[STATE_MAX];
        uint64_t no_quorum_usec, n_below_majority;
        struct output *nodes, *members;
};

static void summary_done(struct summary *s) {
        s->nodes = output_free(s->nodes);
        s->members = output_free(s->members);
}

/* "healthy", "degraded: node 3 is down, …" or "no quorum: shard 1 has no leader, …". */
static enum cluster_health
describe_state(const struct drmq_node_info *n, const struct summary *s, char *dest, size_t n_dest) {
        static const char *const names[] = {
                [CLUSTER_HEALTHY] = "healthy",
                [CLUSTER_DEGRADED] = "degraded",
                [CLUSTER_NO_QUORUM] = "no quorum",
        };
        enum cluster_health health = s->health;
        char why[STATE_MAX];
        size_t k;

        k = (size_t) snprintf(why, sizeof(why), "%s", s->why);
        for (size_t i = 0; i < n->n_shards; i++) {
                const char *what = trouble(&n->shards[i]);

                if (!what)
                        continue;
                if (health < CLUSTER_DEGRADED)
                        health = CLUSTER_DEGRADED;
                if (k < sizeof(why))
                        k += (size_t) snprintf(why + k,
                                               sizeof(why) - k,
                                               "%sshard %" PRIu64 " %s",
                                               k > 0 ? ", " : "",
                                               n->shards[i].shard,
                                               what);
        }
        (void) snprintf(dest, n_dest, "%s%s%s", names[health], why[0] ? ": " : "", why);
        return health;
}

static struct output *shard_rows(const struct drmq_node_info *n) {
        struct output *o;

        if (output_new(shard_columns, ELEMENTSOF(shard_columns), OUTPUT_ROWS, &o) < 0)
                return NULL;

        for (size_t i = 0; i < n->n_shards; i++) {
                const struct drmq_shard_info *s = &n->shards[i];

                output_number(o, s->shard);
                output_text(o, s->role);
                if (s->leader > 0)
                        output_number(o, s->leader);
                else
                        output_none(o);
                output_number(o, s->term);
                output_number(o, s->is_writable);
                output_number(o, s->first_index);
                output_number(o, s->last_index);
                output_number(o, s->durable_index);
                output_number(o, s->commit_index);
                output_number(o, s->applied_index);
                output_number(o, s->checkpoint_index);
                output_number(o, s->n_segments);
                output_number(o, s->log_bytes);
                output_number(o, s->n_groups);
                output_number(o, s->n_syncs);
                output_number(o, s->last_sync_usec);
                output_number(o, s->n_damaged_regions);
                output_number(o, s->n_replayed);
                output_number(o, s->pending_bytes);
                output_number(o, s->n_producers);
                output_number(o, s->n_positions);
                output_number(o, s->log_start_index);
                output_number(o, s->is_short_of_space);
                output_number(o, s->differs);
        }
        return o;
}

static struct output *node_rows(const struct gathering *g) {
        static const struct output_column columns[] = {
                { "NODE", "node", OUTPUT_NUMBER },
                { "ADDRESS", "address", OUTPUT_TEXT },
                { "STATE", "state", OUTPUT_TEXT },
                { "UP", "up", OUTPUT_YES_NO },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;

        for (size_t i = 0; i < g->n_nodes; i++) {
                output_number(o, g->nodes[i].node_id);
                output_text(o, g->nodes[i].address);
                output_text(o, g->nodes[i].state[0] ? g->nodes[i].state : NULL);
                output_number(o, g->nodes[i].is_up);
        }
        return o;
}

/* The longest of its shards. */
static uint64_t no_quorum_usec(const struct gathering *g) {
        uint64_t longest = 0;

        for (size_t i = 0; i < g->n_shards; i++)
                longest = MAX(longest, g->shards[i].view->no_quorum_usec);
        return longest;
}

/* As far as the shards' leaders tell. */
static uint64_t below_majority(const struct gathering *g) {
        uint64_t n = 0;

        for (size_t i = 0; i < g->n_shards; i++) {
                const struct gathered_shard *s = g->shards + i;

                n += s->view->n_below_majority;
                if (s->leader && s->leader != s->view)
                        n += s->leader->n_below_majority;
        }
        return n;
}

static void
add_node(struct output *o, const struct drmq_node_info *n, struct summary *s, const char *state) {
        char id[FORMAT_MAX], durable[128];

        output_text(o, state);
        output_text(o, n->name);
        output_number(o, n->node_id);
        output_text(o, n->address);
        output_text(o, n->version);
        output_text(o, format_id128(id, n->cluster_id));
        output_text(o, format_id128(id, n->incarnation));
        output_number(o, n->pid);
        output_number(o, n->uptime_usec);
        output_number(o, n->ready_usec);
        output_text(o, n->data_dir);
        output_number(o, n->disk_free_bytes);
        output_number(o, n->disk_total_bytes);
        output_number(o, n->memory_bytes);
        output_number(o, n->n_connections);
        output_number(o, n->request_bytes_used);
        output_number(o, n->request_bytes_limit);
        output_number(o, n->n_topics);
        output_number(o, n->n_partitions);
        output_text(o, n->sync);
        output_text(o, describe_sync(n->sync, durable, sizeof(durable)));
        output_number(o, n->auto_create);
        output_number(o, n->n_snapshots);
        output_number(o, n->snapshot_bytes);
        output_number(o, s->no_quorum_usec);
        output_number(o, s->n_below_majority);
        output_list(o, shard_rows(n));
        output_list(o, TAKE_PTR(s->nodes));
        output_list(o, TAKE_PTR(s->members));
}

static int summarise(const struct view *v, struct summary *ret) {
        _cleanup_(gathering_freep) struct gathering *g = NULL;
        int r;

        r = gathering_new(v->client, /* only_shard= */ NULL, &g);
        if (r < 0)
                return r;

        ret->health = members_judge(g, g->node_id, ret->why, sizeof(ret->why));
        ret->no_quorum_usec = no_quorum_usec(g);
        ret->n_below_majority = below_majority(g);
        ret->nodes = node_rows(g);
        ret->members = members_rows(g);
        return 0;
}

int status_show(char **args, size_t n_args, void *userdata) {
        _cleanup_(output_freep) struct output *o = NULL;
        _cleanup_(summary_done) struct summary s = {};
        const struct view *v = userdata;
        const struct drmq_node_info *n;
        enum cluster_health health;
        char state[STATE_MAX + 16];
        int r;

        (void) args;
        (void) n_args;

        r = summarise(v, &s);
        if (r < 0)
                return r;
        r = drmq_status(v->client, &n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot get the status");
        r = output_new(node_columns, ELEMENTSOF(node_columns), OUTPUT_RECORD, &o);
        if (r < 0)
                return log_oom();

        health = describe_state(n, &s, state, sizeof(state));
        add_node(o, n, &s, state);
        r = view_show(v, o);
        if (r < 0)
                return r;
        switch (health) {
        case CLUSTER_NO_QUORUM:
                return EXIT_UNREACHABLE;
        case CLUSTER_DEGRADED:
                return EXIT_FAILED;
        default:
                return EXIT_DONE;
        }
}

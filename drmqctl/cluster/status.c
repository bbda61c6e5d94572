/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl status: how the node is that answers, and its cluster. */

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmqctl/gather.h"
#include "drmqctl/members.h"
#include "drmqctl/cluster/status-screen.h"
#include "drmqctl/view.h"

/* The limit of the list of problems in a pipe and in JSON. */
#define PROBLEMS_MAX ((size_t) 64 << 10)
/* A cluster that is settling gets one second, so that a routine leader change does not show as degraded. */
#define SETTLE_TRIES 20u
#define SETTLE_PAUSE_USEC (50 * USEC_PER_MSEC)
/* A leader that has just lost its majority still seems healthy, but answers no request that needs one. */
#define LEADERS_WAIT_USEC (5 * USEC_PER_SEC)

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
        { "Resident memory", "resident_bytes", OUTPUT_BYTES },
        { "Anonymous", "anonymous", OUTPUT_TEXT },
        { "Open to the network", "open", OUTPUT_YES_NO },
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
        struct findings findings; /* owns its buffer */
        uint64_t no_quorum_usec, n_below_majority;
        struct output *nodes, *members;
        struct shard_summary *shards;
        size_t n_shards;
};

static void summary_done(struct summary *s) {
        s->findings.dest = mem_free(s->findings.dest);
        s->nodes = output_free(s->nodes);
        s->members = output_free(s->members);
        s->shards = mem_free(s->shards);
}

static void find_node_trouble(const struct drmq_node_info *n, struct findings *f) {
        for (size_t i = 0; i < n->n_shards; i++) {
                const char *what = trouble(&n->shards[i]);

                if (what)
                        findings_add(f,
                                     CLUSTER_DEGRADED,
                                     "shard %" PRIu64 " %s",
                                     n->shards[i].shard,
                                     what);
        }
        if (n->security_problem[0])
                findings_add(f, CLUSTER_DEGRADED, "%s", n->security_problem);
}

/* An older node cannot report this, and the next request shows any other failure. */
static void find_corrupt_nodes(drmq_client *client, struct findings *f) {
        const struct drmq_scrub_info *info;

        if (drmq_scrub(client, /* start= */ false, &info) < 0)
                return;
        for (size_t i = 0; i < info->n_corrupt_nodes; i++)
                findings_add(f,
                             CLUSTER_DEGRADED,
                             "node %" PRIu64 " has corrupt data",
                             info->corrupt_nodes[i]);
}

static int find_stuck_schedules(drmq_client *client, struct findings *f) {
        const struct drmq_schedule_info *infos;
        size_t n, n_stuck = 0;
        const int r = drmq_schedules_list(client, /* name= */ NULL, &infos, &n);

        for (size_t i = 0; r >= 0 && i < n; i++)
                n_stuck += infos[i].state == DRMQ_SCHEDULE_BLOCKED ||
                           infos[i].state == DRMQ_SCHEDULE_SUSPENDED;
        if (n_stuck > 0)
                findings_add(f,
                             CLUSTER_DEGRADED,
                             "%zu schedule%s cannot fire (see drmqctl schedules list)",
                             n_stuck,
                             n_stuck == 1 ? "" : "s");
        return r;
}

static int find_failing_mirrors(drmq_client *client, struct findings *f) {
        const struct drmq_mirror *all;
        size_t n, n_failing = 0;
        const int r = drmq_mirrors_list(client, &all, &n);

        for (size_t i = 0; r >= 0 && i < n; i++)
                n_failing += all[i].problem[0] != '\0';
        if (n_failing > 0)
                findings_add(f,
                             CLUSTER_DEGRADED,
                             "%zu mirror%s not being copied (see drmqctl mirrors list)",
                             n_failing,
                             n_failing == 1 ? " is" : "s are");
        return r;
}

/* Takes the result of a listing, and returns whether the leaders have answered. An older cluster, or a user
 * without the right, is not a problem. A leader that only this client cannot reach does not degrade the cluster. */
static bool check_listing(drmq_client *client, int r, const char *what, struct findings *f) {
        const int code = exit_code_of(r);

        if (code == EXIT_TIMED_OUT || code == EXIT_UNREACHABLE) {
                log_warning("Cannot check the schedules and mirrors: %s",
                            drmq_client_error(client));
                return false;
        }
        if (code == EXIT_FAILED && r != -EOPNOTSUPP)
                findings_add(f,
                             CLUSTER_DEGRADED,
                             "the %s cannot be listed (%s)",
                             what,
                             drmq_client_error(client));
        return true;
}

/* Only the leaders know these problems, so they are asked only in a cluster that is otherwise healthy. */
static void ask_leaders(const struct view *v, struct findings *f) {
        drmq_client *c = v->client;

        if (f->health != CLUSTER_HEALTHY)
                return;
        (void) drmq_client_set_timeout(c, MIN(v->timeout_usec, LEADERS_WAIT_USEC));
        if (check_listing(c, find_stuck_schedules(c, f), "schedules", f))
                (void) check_listing(c, find_failing_mirrors(c, f), "mirrors", f);
        (void) drmq_client_set_timeout(c, v->timeout_usec);
}

/* Returns "healthy", "degraded: node 3 is down, …" or "no quorum: …" as a new string, or NULL. */
static char *describe_state(const struct findings *f, bool is_screen) {
        static const char *const names[] = {
                [CLUSTER_HEALTHY] = "healthy",
                [CLUSTER_DEGRADED] = "degraded: ",
                [CLUSTER_NO_QUORUM] = "no quorum: ",
        };

        return mem_asprintf("%s%s%s",
                            names[f->health],
                            f->dest,
                            is_screen && f->n_omitted > 0 ? " (see --json)" : "");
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
        if (n->resident_bytes > 0)
                output_number(o, n->resident_bytes);
        else
                output_none(o);
        output_text(o, n->anonymous);
        output_number(o, n->is_open);
        output_number(o, s->no_quorum_usec);
        output_number(o, s->n_below_majority);
        output_list(o, shard_rows(n));
        output_list(o, TAKE_PTR(s->nodes));
        output_list(o, TAKE_PTR(s->members));
}

static int gather_settled(drmq_client *c, struct gathering **ret) {
        for (unsigned i = 0;; i++) {
                int r = gathering_new(c, /* only_shard= */ NULL, ret);

                if (r < 0 || i == SETTLE_TRIES || (*ret)->has_silent || !members_are_settling(*ret))
                        return r;
                *ret = gathering_free(*ret);
                (void) usleep(SETTLE_PAUSE_USEC);
        }
}

static int summarise(const struct view *v, size_t n_problems_max, struct summary *ret) {
        _cleanup_(gathering_freep) struct gathering *g = NULL;
        char *problems;
        int r;

        r = gather_settled(v->client, &g);
        if (r < 0)
                return r;

        problems = new (char, n_problems_max);
        if (!problems)
                return log_oom();
        findings_init(&ret->findings, problems, n_problems_max);
        members_find(g, g->node_id, &ret->findings);

        ret->shards = new (struct shard_summary, g->n_shards + 1);
        if (!ret->shards)
                return log_oom();
        for (; ret->n_shards < g->n_shards; ret->n_shards++)
                ret->shards[ret->n_shards] = members_summarize(g, g->shards + ret->n_shards);
        ret->no_quorum_usec = no_quorum_usec(g);
        ret->n_below_majority = below_majority(g);
        ret->nodes = node_rows(g);
        ret->members = members_rows(g);
        return ret->nodes ? 0 : log_oom();
}

static int show_record(const struct view *v,
                       const struct drmq_node_info *n,
                       struct summary *s,
                       const char *state) {
        _cleanup_(output_freep) struct output *o = NULL;

        if (output_new(node_columns, ELEMENTSOF(node_columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();
        add_node(o, n, s, state);
        return view_show(v, o);
}

static int show_screen(const struct drmq_node_info *n, const struct summary *s, const char *state) {
        char durable[128];

        return status_screen_show(&(const struct status_screen){
                .state = state,
                .durability = describe_sync(n->sync, durable, sizeof(durable)),
                .node = n,
                .nodes = s->nodes,
                .shards = s->shards,
                .n_shards = s->n_shards,
        });
}

int status_show(char **args, size_t n_args, void *userdata) {
        _cleanup_(summary_done) struct summary s = {};
        _cleanup_(mem_freep) char *state = NULL;
        const struct view *v = userdata;
        const bool is_screen =
                v->form == OUTPUT_TABLE || (v->form == OUTPUT_AUTO && isatty(STDOUT_FILENO));
        const struct drmq_node_info *n;
        int r;

        (void) args;
        (void) n_args;

        r = summarise(v, is_screen ? STATUS_SCREEN_PROBLEMS_MAX : PROBLEMS_MAX, &s);
        if (r < 0)
                return r;
        find_corrupt_nodes(v->client, &s.findings);
        ask_leaders(v, &s.findings);
        r = drmq_status(v->client, &n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot get the status");

        find_node_trouble(n, &s.findings);
        state = describe_state(&s.findings, is_screen);
        if (!state)
                return log_oom();
        r = is_screen ? show_screen(n, &s, state) : show_record(v, n, &s, state);
        if (r < 0)
                return r;
        switch (s.findings.health) {
        case CLUSTER_NO_QUORUM:
                return EXIT_UNREACHABLE;
        case CLUSTER_DEGRADED:
                return EXIT_FAILED;
        default:
                return EXIT_DONE;
        }
}

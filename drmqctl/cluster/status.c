/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl status: how the node is that answers, and its cluster. */

#include <stdio.h>
#include <unistd.h>

#include "api/health/failover.h"
#include "api/queues.h"
#include "base/alloc.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "base/settings.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmqctl/gather.h"
#include "drmqctl/members.h"
#include "drmqctl/cluster/problems.h"
#include "drmqctl/cluster/status-screen.h"
#include "drmqctl/view.h"

/* The limit of the list of problems in a pipe and in JSON. */
#define PROBLEMS_MAX ((size_t) 64 << 10)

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
        { NULL, "replication_ok", OUTPUT_YES_NO },
        { NULL, "problems", OUTPUT_LIST },
        { "Shards", "shards", OUTPUT_LIST },
        { "Nodes", "nodes", OUTPUT_LIST },
        { "Replicas", "replicas", OUTPUT_LIST },
};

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
        struct problem_list problems;
        uint64_t no_quorum_usec, n_below_majority;
        struct output *nodes, *members;
        struct shard_summary *shards;
        size_t n_shards;
};

static void summary_done(struct summary *s) {
        problem_list_done(&s->problems);
        s->nodes = output_free(s->nodes);
        s->members = output_free(s->members);
        s->shards = mem_free(s->shards);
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
        output_number(o,
                      !(s->problems.flags & PROBLEM_AFFECTS_REPLICATION) &&
                              s->problems.n_omitted == 0);
        output_list(o, problems_rows(&s->problems));
        output_list(o, shard_rows(n));
        output_list(o, TAKE_PTR(s->nodes));
        output_list(o, TAKE_PTR(s->members));
}

static int summarise(const struct view *v, struct summary *ret) {
        _cleanup_(gathering_freep) struct gathering *g = NULL;
        int r;

        r = client_cluster_problems(v->client, &ret->problems);
        if (r < 0)
                return connect_error(v->client, r, "Cannot get the status");
        client_name_few_replicas(v->client, &ret->problems);
        r = gathering_new(v->client, /* only_shard= */ NULL, &g);
        if (r < 0)
                return r;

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
                .worst = s->problems.all,
                .n_problems = s->problems.n,
                .durability = describe_sync(n->sync, durable, sizeof(durable)),
                .node = n,
                .nodes = s->nodes,
                .shards = s->shards,
                .n_shards = s->n_shards,
        });
}

static void warn_of_unchecked(const struct problem_list *notices) {
        _cleanup_(problem_list_done) struct problem_list l = {};
        char text[STATUS_SCREEN_PROBLEMS_MAX];

        for (size_t i = 0; i < notices->n; i++)
                if (notices->all[i].type.flags & PROBLEM_AFFECTS_REPLICATION)
                        problem_list_insert(&l, notices->all + i);
        (void) problem_list_format(&l, text, sizeof(text));
        log_warning("Not everything was checked: %s", text);
}

/* The problem itself may name no topic. */
static void warn_of_disputed_settings(drmq_client *c) {
        const struct queue_info *topics;
        size_t n = 0;

        if (client_queues_list(c, &topics, &n) < 0)
                log_warning("Cannot list the topics whose configs disagree: %s",
                            drmq_client_error(c));
        for (size_t i = 0; i < n; i++) {
                char options[TOPIC_SETTINGS * SETTING_TEXT_MAX];
                size_t at = 0;

                SETTING_FOREACH(d, topic_setting_defs)
                        if (topics[i].disputed_settings & 1u << d->key)
                                at += (size_t) snprintf(
                                        options + at, SETTING_TEXT_MAX, " --%s VALUE", d->name);
                if (at > 0)
                        log_warning(
                                "The Kafka configs of topic %s disagree with its settings. To repair it: drmqctl topics alter %s%s",
                                topics[i].topic->name,
                                topics[i].topic->name,
                                options);
        }
}

static int status_show(char **args, size_t n_args, void *userdata) {
        _cleanup_(summary_done) struct summary s = {};
        _cleanup_(mem_freep) char *state = NULL;
        const struct view *v = userdata;
        const bool is_screen =
                v->form == OUTPUT_TABLE || (v->form == OUTPUT_AUTO && isatty(STDOUT_FILENO));
        const struct drmq_node_info *n;
        int r;

        (void) args;
        (void) n_args;

        r = summarise(v, &s);
        if (r < 0)
                return r;
        r = drmq_status(v->client, &n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot get the status");

        state = new (char, PROBLEMS_MAX);
        if (!state)
                return log_oom();
        if (!problems_state(
                    &s.problems, state, is_screen ? STATUS_SCREEN_PROBLEMS_MAX : PROBLEMS_MAX) &&
            is_screen)
                (void) snprintf(
                        state + strlen(state), PROBLEMS_MAX - strlen(state), " (see --json)");
        r = is_screen ? show_screen(n, &s, state) : show_record(v, n, &s, state);
        if (r < 0)
                return r;
        if (!is_screen && v->form != OUTPUT_JSON && s.problems.severity == SEVERITY_NOTICE &&
            s.problems.flags & PROBLEM_AFFECTS_REPLICATION)
                warn_of_unchecked(&s.problems);
        if (problem_list_count(&s.problems, PROBLEM_CONFIGS_DISAGREE) > 0)
                warn_of_disputed_settings(v->client);
        if (problem_list_count(&s.problems, PROBLEM_GROUP_UNSERVED) > 0 &&
            s.problems.severity != SEVERITY_UNAVAILABLE)
                problems_name_unserved(v->client);
        if (problem_list_count(&s.problems, PROBLEM_TASK_UNKNOWN) > 0 &&
            s.problems.severity != SEVERITY_UNAVAILABLE)
                problems_name_declined(v->client);
        if (problem_list_count(&s.problems, PROBLEM_SCHEDULES_SKIPPING) > 0 &&
            s.problems.severity != SEVERITY_UNAVAILABLE)
                problems_name_skipping(v->client);
        if (s.problems.severity == SEVERITY_UNAVAILABLE)
                return EXIT_UNREACHABLE;
        return problem_list_is_healthy(&s.problems) ? EXIT_DONE : EXIT_FAILED;
}

const struct verb status_verbs[] = {
        { "status",
          "",
          "show cluster health; exit status 0 healthy, 1 degraded, 5 no quorum",
          status_show,
          .example = "status" },
        {},
};

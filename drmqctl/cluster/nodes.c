/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl nodes, drmqctl node …: the nodes of the cluster, and changing them. */

#include <inttypes.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "api/health/failover.h"
#include "api/join.h"
#include "base/alloc.h"
#include "base/bytes.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmqctl/gather.h"
#include "drmqctl/view.h"

#define NUMBER_MAX 24u
#define PORT_DEFAULT 9092u

/* "1,2,5"; mem_free(). NULL: no memory. */
static char *numbers_text(const uint64_t *numbers, size_t n) {
        struct byte_writer w;
        char number[NUMBER_MAX];

        byte_writer_init(&w, 0);
        for (size_t i = 0; i < n; i++) {
                int k = snprintf(
                        number, sizeof(number), "%s%" PRIu64, i > 0 ? "," : "", numbers[i]);

                byte_writer_bytes(&w, number, (size_t) k);
        }
        byte_writer_u8(&w, 0);
        if (byte_writer_result(&w) < 0) {
                byte_writer_done(&w);
                return NULL;
        }
        return (char *) TAKE_PTR(w.data);
}

static int add_row(struct output *o, const struct drmq_cluster_info *info, size_t i) {
        const struct drmq_cluster_node *n = info->nodes + i;
        const bool is_self = n->node_id == info->node_id;
        _cleanup_(mem_freep) char *hears = NULL;
        char incarnation[FORMAT_MAX];

        hears = numbers_text(n->hears, n->n_hears);
        if (!hears)
                return log_oom();

        output_number(o, n->node_id);
        output_text(o, n->address);
        output_text(o, n->state[0] ? n->state : NULL);
        output_number(o, n->is_up);
        output_text(o, n->has_hears ? hears : NULL);
        if (is_self || !n->is_up || n->rtt_usec == 0) /* not measured yet */
                output_none(o);
        else
                output_number(o, n->rtt_usec);
        if (is_self || !n->is_up)
                output_none(o);
        else
                output_number(o, n->heard_usec);
        if (is_self || !n->is_up || n->link_usec == 0) /* it may be up according to gossip */
                output_none(o);
        else
                output_number(o, n->link_usec);
        output_number(o, n->received_bytes);
        output_number(o, n->sent_bytes);
        output_text(o, n->version[0] ? n->version : NULL);
        output_number(o, n->feature_level);
        output_text(o, n->incarnation > 0 ? format_incarnation(incarnation, n->incarnation) : NULL);
        output_text(o, n->refused[0] ? n->refused : NULL);
        output_text(o, info->labels[i].rack[0] ? info->labels[i].rack : NULL);
        output_text(o, info->labels[i].roles);
        return 0;
}

static int nodes_show(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "NODE", "node", OUTPUT_NUMBER },
                { "ADDRESS", "address", OUTPUT_TEXT },
                { "STATE", "state", OUTPUT_TEXT },
                { "UP", "up", OUTPUT_YES_NO },
                { "REACHABLE", "hears", OUTPUT_TEXT },
                { "RTT", "rtt_usec", OUTPUT_DURATION },
                { NULL, "heard_usec", OUTPUT_DURATION },
                { "LINK AGE", "link_usec", OUTPUT_DURATION },
                { "RECEIVED", "received_bytes", OUTPUT_BYTES },
                { "SENT", "sent_bytes", OUTPUT_BYTES },
                { "VERSION", "version", OUTPUT_TEXT },
                { NULL, "feature_level", OUTPUT_NUMBER },
                { "INCARNATION", "incarnation", OUTPUT_TEXT },
                { "LINK ERROR", "refused", OUTPUT_TEXT },
                { "RACK", "rack", OUTPUT_TEXT },
                { "ROLES", "roles", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const struct drmq_cluster_info *info;
        int r;

        (void) args;
        (void) n_args;

        r = drmq_nodes(v->client, &info);
        if (r < 0)
                return connect_error(v->client, r, "Cannot list nodes");
        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o);
        if (r < 0)
                return log_oom();

        for (size_t i = 0; i < info->n_nodes; i++) {
                r = add_row(o, info, i);
                if (r < 0)
                        return r;
        }
        return view_show(v, o);
}

/* Return: 0; EXIT_USAGE, logged. */
static int parse_node(const char *s, uint64_t *ret) {
        if (parse_uint64(s, ret) >= 0 && *ret > 0)
                return 0;
        log_error("'%s' is not a node number; see drmqctl --help", s);
        return EXIT_USAGE;
}

/* Return: 0; EXIT_USAGE, logged. */
static int check_address(const char *s) {
        struct address a = {};
        int r = parse_address(address_skip_scheme(s), PORT_DEFAULT, &a);

        address_done(&a);
        if (r >= 0)
                return 0;
        log_error("'%s' is not an address (host:port); see drmqctl --help", s);
        return EXIT_USAGE;
}

/* What each change says when it is logged: none of them is done by then. */
static int changed(const struct view *v, int r, const char *what, uint64_t node, const char *then) {
        if (r < 0)
                return connect_error(v->client, r, "Cannot %s node %" PRIu64, what, node);
        if (isatty(STDERR_FILENO))
                log_info("%s", then);
        return EXIT_DONE;
}

static int node_add(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        uint64_t node;
        int r;

        (void) n_args;

        r = parse_node(args[0], &node);
        if (r == 0)
                r = check_address(args[1]);
        if (r != 0)
                return r;
        return changed(v,
                       drmq_node_add(v->client, node, address_skip_scheme(args[1])),
                       "add",
                       node,
                       "The node may now join: start it with --join and the address of "
                       "any existing node");
}

/* Return: 0; negative errno, logged. */
static int warn_of_shortfalls(const struct view *v, uint64_t node) {
        const struct drmq_shortfall *all;
        size_t n;
        int r;

        r = drmq_shortfalls(v->client, node, &all, &n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot remove node %" PRIu64, node);
        for (size_t i = 0; i < n; i++)
                log_warning("Without node %" PRIu64 ", %s", node, all[i].text);
        if (n > 0)
                log_warning(
                        "The cluster will be degraded until a suitable node is added or those topics are deleted; 'drmqctl topics describe' shows the shards of a topic");
        return 0;
}

/* Appends ", NAME" to @held for each key that a node has. */
static void list_keys(const struct view *v, char held[static 128]) {
        static const char *const names[] = { "the cluster secret",
                                             "the key of the CA",
                                             "the metrics token" };
        const struct drmq_cluster_info *info;
        const uint64_t id = drmq_nodes(v->client, &info) < 0 ? 0 : info->node_id;

        for (enum key_kind kind = 0; kind < _KEY_KIND_MAX; kind++) {
                struct rotation_state s;

                /* If the request fails, the key is listed too, because the node may hold it. */
                if (client_rotate(v->client, (struct rotation_call){ id, kind }, &s) < 0 ||
                    (s.path[0] && (kind != KEY_CA || s.has_issuer)))
                        (void) snprintf(
                                held + strlen(held), 128 - strlen(held), ", %s", names[kind]);
        }
}

static int node_remove(char **args, size_t n_args, void *userdata) {
        char held[128] = "";
        const struct view *v = userdata;
        uint64_t node;
        int r;

        (void) n_args;

        r = parse_node(args[0], &node);
        if (r == 0)
                r = warn_of_shortfalls(v, node);
        if (r != 0)
                return r;
        r = view_confirm("Permanently remove node %s from the cluster?", args[0]);
        if (r != 0)
                return r;
        list_keys(v, held); /* now, because the connected node may be the one that leaves */
        r = changed(v,
                    drmq_node_remove(v->client, node),
                    "remove",
                    node,
                    "The node's replicas are moving to other nodes; it will stop "
                    "when it has none left");
        if (r == EXIT_DONE && held[0])
                log_warning(
                        "The machine keeps its copy of the data%s, and any saved password, such as admin.password. "
                        "Unless you erase it, change those passwords, and run \"drmqctl cluster rotate all\" once the node has left",
                        held);
        return r;
}

static void warn_if_alone(drmq_client *c, uint64_t node) {
        const struct drmq_cluster_info *info;

        if (drmq_nodes(c, &info) < 0)
                return;
        for (const struct drmq_cluster_node *n = info->nodes; n < info->nodes + info->n_nodes; n++)
                if (n->node_id != node && streq(n->state, "active"))
                        return;
        log_warning("No other node is active, so nothing can move away from node %" PRIu64, node);
}

static int node_set_drained(const struct view *v, char **args, bool on) {
        uint64_t node;
        int r;

        r = parse_node(args[0], &node);
        if (r != 0)
                return r;
        r = drmq_node_drain(v->client, node, on);
        if (r >= 0 && on)
                warn_if_alone(v->client, node);
        return changed(v,
                       r,
                       on ? "drain" : "undrain",
                       node,
                       on ? "The node's leaderships are moving to other nodes; 'drmqctl "
                            "shards' shows the progress"
                          : "The node can become a leader again");
}

static int node_drain(char **args, size_t n_args, void *userdata) {
        (void) n_args;
        return node_set_drained(userdata, args, /* on= */ true);
}

static int node_undrain(char **args, size_t n_args, void *userdata) {
        (void) n_args;
        return node_set_drained(userdata, args, /* on= */ false);
}

static int node_replace(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        uint64_t node;
        int r;

        (void) n_args;

        r = parse_node(args[0], &node);
        if (r == 0)
                r = check_address(args[1]);
        if (r != 0)
                return r;
        r = view_confirm("Replace node %s with an empty node? Data that exists only on "
                         "its disk will be lost.",
                         args[0]);
        if (r != 0)
                return r;
        return changed(v,
                       drmq_node_replace(v->client, node, address_skip_scheme(args[1])),
                       "replace",
                       node,
                       "The replacement may now join: start it with --join and the "
                       "address of any existing node");
}

static const char *arg_stop_rack;
static bool arg_stop_wait, arg_ignore_few_replicas;

static const struct verb_option stop_options[] = {
        { "rack", "RACK", "all nodes of this rack", .text = &arg_stop_rack, .selects = true },
        { "wait",
          NULL,
          "check again until they can stop, or until --timeout",
          .flag = &arg_stop_wait },
        { "ignore-few-replicas",
          NULL,
          "accept an outage of topics with fewer than three replicas",
          .flag = &arg_ignore_few_replicas },
        {},
};

static int node_ok_to_stop(char **args, size_t n_args, void *userdata) {
        static const struct timespec pause = { .tv_nsec = 250L * 1000 * 1000 };
        _cleanup_(mem_freep) uint64_t *nodes = new (uint64_t, n_args + 1);
        _cleanup_(problem_list_done) struct problem_list reasons = {};
        const struct stop_request q = { nodes, n_args, arg_stop_rack, arg_ignore_few_replicas };
        const struct view *v = userdata;
        const usec_t until = usec_add(now_monotonic_usec(), arg_stop_wait ? v->timeout_usec : 0);
        int r;

        if (!nodes)
                return log_oom();
        for (size_t i = 0; i < n_args; i++)
                if (parse_node(args[i], nodes + i) != 0)
                        return EXIT_USAGE;

        while ((r = client_check_stop(v->client, &q, &reasons)) >= 0 &&
               !problem_list_is_healthy(&reasons) && now_monotonic_usec() < until) {
                problem_list_done(&reasons);
                (void) nanosleep(&pause, NULL); /* the next request notices an interruption */
        }
        if (r < 0 && reasons.n == 0)
                return connect_error(v->client, r, "Cannot check whether the nodes can stop");
        for (size_t i = 0; i < reasons.n; i++)
                log_error("%s", reasons.all[i].text);
        if (reasons.n_omitted > 0)
                log_error("%zu more shards would have no quorum", reasons.n_omitted);
        if (!problem_list_is_healthy(&reasons))
                return r < 0 ? EXIT_USAGE : EXIT_FAILED;
        if (isatty(STDERR_FILENO))
                log_info("It is safe to stop now");
        return EXIT_DONE;
}

const struct verb nodes_verbs[] = {
        { "nodes",
          "",
          "list the nodes and the links between them",
          nodes_show,
          .example = "nodes --table" },
        { "node add",
          "NODE ADDRESS",
          "allow a new node to join the cluster",
          node_add,
          .example = "node add 4 node4.example.com:9092",
          .details = "Afterwards, start the new node with drmqd --join and the address of any "
                     "existing node." },
        { "node remove",
          "NODE",
          "move all replicas off a node and remove it permanently",
          node_remove,
          .example = "node remove 3",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes.",
          .options = yes_options },
        { "node ok-to-stop",
          "[NODE...]",
          "check that the cluster keeps working if these nodes stop now",
          node_ok_to_stop,
          .example = "node ok-to-stop 3 --wait --timeout 10m",
          .details = "Exits with 0 if they can stop, and otherwise with 1 and the reasons. Without "
                     "NODE and --rack, it checks the node that responds.",
          .options = stop_options },
        { "node drain",
          "NODE",
          "move leaderships and replicas to other nodes",
          node_drain,
          .example = "node drain 3" },
        { "node undrain",
          "NODE",
          "cancel a drain or a removal in progress",
          node_undrain,
          .example = "node undrain 3" },
        { "node replace",
          "NODE ADDRESS",
          "replace a node whose disk is lost with an empty one",
          node_replace,
          .example = "node replace 3 node3.example.com:9092",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes.",
          .options = yes_options },
        {},
};

/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl config: what the node was told, and by whom; what all nodes are told. */

#include <inttypes.h>
#include <limits.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "base/text/nearest.h"
#include "base/time.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmqctl/suspended.h"
#include "drmqctl/view.h"

/* A node that does not answer so soon is not waited for. */
#define OTHER_USEC (5 * USEC_PER_SEC)

static const struct output_column columns[] = {
        { "KEY", "key", OUTPUT_TEXT },         { "VALUE", "value", OUTPUT_TEXT },
        { "SOURCE", "source", OUTPUT_TEXT },   { "DEFINED IN", "where", OUTPUT_TEXT },
        { "RELOAD", "reload", OUTPUT_YES_NO }, { "AFTER RESTART", "pending", OUTPUT_TEXT },
        { NULL, "default", OUTPUT_TEXT },
};

static void add_text(struct output *o, const char *s) {
        if (s[0] != '\0')
                output_text(o, s);
        else
                output_none(o);
}

static void add_key(struct output *o, const struct drmq_config_key *k) {
        output_text(o, k->name);
        output_text(o, k->value);
        output_text(o, k->source);
        add_text(o, k->where);
        output_number(o, k->can_reload);
        add_text(o, k->pending);
        output_text(o, k->default_value);
}

static const struct drmq_config_key *
find_key(const struct drmq_config_key *keys, size_t n, const char *name) {
        for (size_t i = 0; i < n; i++)
                if (streq(keys[i].name, name))
                        return keys + i;
        return NULL;
}

static void say_unknown(const struct drmq_config_key *keys, size_t n, const char *name) {
        unsigned best_distance = UINT_MAX;
        const char *best = NULL;

        for (size_t i = 0; i < n; i++) {
                unsigned d = nearest_distance(name, keys[i].name, nearest_distance_max(name));

                if (d < best_distance) {
                        best_distance = d;
                        best = keys[i].name;
                }
        }
        log_error("The node has no key %s%s%s%s",
                  name,
                  best ? "; did you mean " : "",
                  best ? best : "",
                  best ? "?" : "");
}

static int config_show(char **args, size_t n_args, void *userdata) {
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const struct drmq_config_key *keys;
        size_t n;
        int r;

        r = drmq_config_list(v->client, &keys, &n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot get the configuration");
        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o);
        if (r < 0)
                return log_oom();

        for (size_t i = 0; i < (n_args > 0 ? n_args : n); i++) {
                const struct drmq_config_key *k =
                        n_args > 0 ? find_key(keys, n, args[i]) : keys + i;

                if (!k) {
                        say_unknown(keys, n, args[i]);
                        return EXIT_FAILED;
                }
                add_key(o, k);
        }

        r = view_show(v, o);
        return r < 0 ? r : EXIT_DONE;
}

/* ---- For all nodes ---- */

/* Compares two values by meaning, because a node shows a value in its own spelling, such as 1m for
 * 60s. */
static bool is_same_value(const char *a, const char *b) {
        uint64_t m, n;
        bool x, y;

        return word_is(a, b) || (parse_size(a, &m) >= 0 && parse_size(b, &n) >= 0 && m == n) ||
               (parse_duration(a, &m) >= 0 && parse_duration(b, &n) >= 0 && m == n) ||
               (parse_bool(a, &x) >= 0 && parse_bool(b, &y) >= 0 && x == y);
}

/* Reports whether the node's own configuration gives the key another value. */
static bool tell_own(drmq_client *c, uint64_t node_id, const char *name, const char *value) {
        const struct drmq_config_key *keys, *k;
        size_t n;

        if (drmq_config_list(c, &keys, &n) < 0) {
                log_warning("Cannot check whether node %" PRIu64 " overrides this key: %s",
                            node_id,
                            drmq_client_error(c));
                return false;
        }

        k = find_key(keys, n, name);
        if (!k || streq(k->source, "default") || streq(k->source, "cluster") ||
            is_same_value(k->value, value))
                return false;
        log_error("Node %" PRIu64
                  " overrides this key: it uses %s from its own %s (%s). Remove the key there",
                  node_id,
                  k->value,
                  k->source,
                  k->where);
        return true;
}

/* The one that we are connected to comes last: its answer ends what @info points to. */
static int tell_who_does_not_follow(drmq_client *c, const char *name, const char *value) {
        const struct drmq_cluster_info *info;
        bool is_overridden = false;
        uint64_t node_id;

        if (drmq_nodes(c, &info) < 0) {
                log_warning("Cannot check which nodes override this key: %s", drmq_client_error(c));
                return EXIT_DONE;
        }

        node_id = info->node_id;
        for (size_t i = 0; i < info->n_nodes; i++) {
                _cleanup_(drmq_client_freep) drmq_client *other = NULL;
                const struct drmq_cluster_node *n = info->nodes + i;

                if (n->node_id == node_id || streq(n->state, "removed"))
                        continue;
                if (!n->is_up)
                        log_warning("Node %" PRIu64
                                    " is down: cannot check whether it overrides this key",
                                    n->node_id);
                else if (connect_other(n->address, &other) >= 0 &&
                         drmq_client_set_timeout(other, OTHER_USEC) >= 0)
                        is_overridden |= tell_own(other, n->node_id, name, value);
        }
        return tell_own(c, node_id, name, value) || is_overridden ? EXIT_PARTLY : EXIT_DONE;
}

/* Whether the setting takes away the rights of the client that makes it. */
static bool restricts_caller(drmq_client *c, const char *key, const char *value) {
        const struct drmq_caller_info *caller;

        return streq(key, "auth.anonymous") && !streq(value, "admin") &&
               drmq_caller(c, &caller) >= 0 && streq(caller->name, "anonymous");
}

static int config_set(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        const struct drmq_user_info *users;
        bool is_restricted;
        size_t n_users;
        int r, status = EXIT_DONE;

        (void) n_args;

        if (args[1][0] == '\0') {
                log_error("%s needs a value; to remove the setting, use 'drmqctl config unset'",
                          args[0]);
                return EXIT_USAGE;
        }

        is_restricted = restricts_caller(v->client, args[0], args[1]);
        if (streq(args[0], "auth.anonymous") && word_is(args[1], "none"))
                warn_of_suspended_schedules(v->client, "anonymous");
        /* If the change restricts this client, the nodes are checked first, because the client may
         * lack the right to query them afterwards. */
        if (is_restricted)
                status = tell_who_does_not_follow(v->client, args[0], args[1]);
        r = drmq_config_set(v->client, args[0], args[1]);
        if (r < 0)
                return connect_error(v->client, r, "Cannot set %s", args[0]);
        if (is_restricted) {
                log_warning(
                        "auth.anonymous is now %s, so further administration needs a login or a "
                        "node's Unix socket",
                        args[1]);
                return status;
        }
        /* This waits until the node has applied the setting, so that it issues a ticket for the others. */
        if (streq(args[0], "auth.anonymous"))
                (void) drmq_users_list(v->client, /* user= */ NULL, &users, &n_users);
        return tell_who_does_not_follow(v->client, args[0], args[1]);
}

static int config_unset(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        int r;

        (void) n_args;

        r = drmq_config_set(v->client, args[0], /* value= */ NULL);
        return r < 0 ? connect_error(v->client, r, "Cannot unset %s", args[0]) : EXIT_DONE;
}

const struct verb config_verbs[] = {
        { "config show",
          "[KEY]...",
          "show configuration values and their sources",
          config_show,
          .example = "config show log.max_age",
          .completes = "CONFIG..." },
        { "config set",
          "KEY VALUE",
          "set a key on all nodes that do not override it",
          config_set,
          .example = "config set log.max_age 30d",
          .completes = "CONFIG" },
        { "config unset",
          "KEY",
          "remove a cluster-wide setting",
          config_unset,
          .example = "config unset log.max_age",
          .completes = "CONFIG" },
        {},
};

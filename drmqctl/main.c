/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl: the options that all verbs share, and the overview. Each verb is declared in the file that implements it. */

#include <stdlib.h>

#include "base/fs.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "drmqctl/groups/groups-check.h"
#include "drmqctl/view.h"

/* The verbs (cli/verbs.h): @userdata is the struct view. Return: a status of cli/exit-code.h, or a
 * negative errno, logged. */
extern const struct verb apply_verbs[], balance_verbs[], batches_verbs[], clean_verbs[],
        cold_verbs[], config_verbs[], dedup_verbs[], dev_verbs[], dlq_verbs[], groups_alter_verbs[],
        groups_verbs[], jobs_verbs[], log_verbs[], metrics_verbs[], mirrors_verbs[], nodes_verbs[],
        offsets_verbs[], quotas_verbs[], recover_verbs[], runs_verbs[], schedules_verbs[],
        scrub_verbs[], setup_verbs[], shards_verbs[], shell_verbs[], status_verbs[], top_verbs[],
        topics_verbs[], transactions_verbs[], users_verbs[], watch_verbs[];

enum {
        ARG_JSON = OPTION_LONG(0),
        ARG_TABLE,
        ARG_PASSWORD_FILE,
        ARG_TIMEOUT,
};

static struct view arg_view = { .timeout_usec = CONNECT_TIMEOUT_USEC };

static const struct option_spec options[] = {
        { ARG_JSON, "json", NULL, "print JSON, one object per line", NULL },
        { ARG_TABLE, "table", NULL, "print headers and units, even in a pipe", NULL },
        { 'b', "brokers", "LIST", "broker addresses: host:port,unix:/path,...", NULL },
        OPTIONS_TLS,
        OPTIONS_IDENTITY,
        { ARG_PASSWORD_FILE,
          "password-file",
          "FILE",
          "read the password of --user from FILE",
          NULL },
        { ARG_TIMEOUT, "timeout", "TIME", "give up after TIME (default 30s)", NULL },
        OPTIONS_COMMON,
};

static const struct verb_group groups[] = {
        { "Work with messages",
          "create, change, inspect and delete topics",
          { topics_verbs, offsets_verbs } },
        { NULL,
          "inspect, limit, reset and pause consumer groups",
          { groups_verbs, groups_alter_verbs, groups_check_verbs } },
        { NULL,
          "find, retry and cancel jobs; see what has run",
          { dlq_verbs, jobs_verbs, runs_verbs } },
        { NULL, "send at recurring times; follow batches", { schedules_verbs, batches_verbs } },
        { NULL, "inspect transactions and de-duplication", { transactions_verbs, dedup_verbs } },
        { NULL, "send and receive interactively; run a node to try", { shell_verbs, dev_verbs } },
        { "Monitor", "show health, rates and lag", { status_verbs, top_verbs } },
        { NULL, "follow cluster events; print Prometheus metrics", { watch_verbs, metrics_verbs } },
        { "Manage the cluster",
          "set up a cluster; add, drain and replace nodes",
          { setup_verbs, nodes_verbs, recover_verbs } },
        { NULL, "inspect and change replicas and leaders", { shards_verbs } },
        { NULL, "inspect and pause the balancer", { balance_verbs } },
        { NULL, "show and change the configuration", { config_verbs } },
        { NULL, "keep topics, users and permissions in files", { apply_verbs } },
        { "Look after the data (drmq-snapshot makes and restores backups)",
          "free disk space; verify and repair files",
          { clean_verbs, scrub_verbs } },
        { NULL, "manage cold storage in a bucket", { cold_verbs } },
        { NULL, "list and promote mirrored topics", { mirrors_verbs } },
        { NULL, "dump, verify and salvage a data directory", { log_verbs } },
        { "Control access", "manage users, permissions, tokens and keys", { users_verbs } },
        { NULL, "limit users; list who is connected", { quotas_verbs } },
};

static const struct program program = {
        .name = "drmqctl",
        .usage = "[OPTION]... VERB [ARGUMENT]...",
        .summary = "Inspect a cluster and administer its nodes, shards, topics and groups.",
        .options = options,
        .n_options = ELEMENTSOF(options),
        .groups = groups,
        .n_groups = ELEMENTSOF(groups),
};

static const struct verb *arg_verb;
static char **arg_args;
static size_t arg_n_args;

static void on_signal(unsigned n) {
        (void) n;
        if (arg_view.client)
                drmq_client_interrupt(arg_view.client);
}

static int parse_option(struct options *o, int id, const char *value) {
        switch (id) {
        case ARG_TABLE:
                arg_view.form = OUTPUT_TABLE;
                return 0;
        case ARG_JSON:
                arg_view.form = OUTPUT_JSON;
                return 0;
        case ARG_PASSWORD_FILE:
                return setenv("DRMQ_PASSWORD_FILE", value, /* overwrite= */ 1) < 0 ? log_oom() : 0;
        case 'b':
                arg_view.brokers = value;
                return 0;
        case ARG_TIMEOUT:
                return options_duration(o, value, &arg_view.timeout_usec);
        default:
                assert(false);
                return -EINVAL;
        }
}

static int parse_argv(int argc, char **argv) {
        struct options o;
        const char *value;
        int id, r;

        options_init(&o, &program, argc, argv);
        arg_verb = verbs_match(&program, o.words, o.n_words, /* ret_n_words= */ NULL);
        while ((id = options_next(&o, &value)) > 0) {
                r = parse_option(&o, id, value);
                if (r < 0)
                        return r;
        }
        if (id < 0)
                return id;
        r = options_exclude(&o, ARG_JSON, ARG_TABLE);
        return r < 0 ? r : verbs_find(&o, &arg_verb, &arg_args, &arg_n_args);
}

static int run(void) {
        const int r = arg_verb->is_offline ? 0 : view_connect(&arg_view);

        return r != 0 ? r : arg_verb->run(arg_args, arg_n_args, &arg_view);
}

int main(int argc, char **argv) {
        drmq_client *c;
        int r;

        log_setup("drmqctl", LOG_INFO);
        (void) fd_hold_standard();
        fs_raise_nofile();
        r = interrupt_setup(on_signal);
        if (r < 0)
                return exit_code_of(log_error_errno(r, "Cannot watch for signals: %m"));

        r = parse_argv(argc, argv);
        if (r >= 0)
                r = exit_code_of(run());
        else if (r != -ECANCELED && arg_verb == groups_check_verbs)
                r = groups_check_reject_usage();
        else
                r = options_exit_code(r);

        c = TAKE_PTR(arg_view.client);
        drmq_client_free(c);
        return interrupt_exit(r);
}

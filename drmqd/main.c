/* SPDX-License-Identifier: Apache-2.0 */
/* drmqd: options, then shell_run(). Exit statuses as in sysexits(3). */
#include <inttypes.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/logging.h"
#include "cli/options.h"
#include "drmqd/config-names.h"
#include "drmqd/reload.h"
#include "drmqd/shell.h"
#include "loop/journal.h"
#include "loop/notify.h"

enum {
        OPTION_NODE = OPTION_LONG(0),
        OPTION_NODE_ID = OPTION_LONG(1),
        OPTION_DATA_DIR = OPTION_LONG(2),
        OPTION_PORT = OPTION_LONG(3),
        OPTION_LISTEN = OPTION_LONG(4),
        OPTION_ADVERTISE = OPTION_LONG(5),
        OPTION_SET = OPTION_LONG(6),
        OPTION_DEBUG = OPTION_LONG(7),
        OPTION_PLANT = OPTION_LONG(8),
        OPTION_CONFIG = OPTION_LONG(9),
        OPTION_CHECK_CONFIG = OPTION_LONG(10),
        OPTION_PEERS = OPTION_LONG(11),
        OPTION_JOIN = OPTION_LONG(12),
        OPTION_RELOAD = OPTION_LONG(13),
        OPTION_DRILL = OPTION_LONG(14),
        OPTION_GET = OPTION_LONG(15),
};

static const struct option_spec option_specs[] = {
        { OPTION_CONFIG,
          "config",
          "FILE",
          "read FILE instead of drmq.conf and NAME.conf in /etc/drmq",
          NULL },
        { OPTION_NODE, "node", "NAME", "name of the node (default: node1)", NULL },
        { OPTION_NODE_ID,
          "node-id",
          "N",
          "node ID (default: the ID stored in the data directory, or 1)",
          NULL },
        { OPTION_DATA_DIR,
          "data-dir",
          "DIR",
          "data directory (default: /var/lib/drmq/NAME)",
          NULL },
        { OPTION_PORT,
          "port",
          "N",
          "listen on 127.0.0.1:N (default: 9092; 0 picks a free port)",
          NULL },
        { OPTION_LISTEN,
          "listen",
          "ADDRESS",
          "listen on HOST:PORT, tls://HOST:PORT or unix:PATH; may be repeated",
          NULL },
        { OPTION_ADVERTISE,
          "advertise",
          "ADDRESS",
          "address that clients and other nodes connect to",
          NULL },
        { OPTION_PEERS,
          "peers",
          "N:ADDRESS,...",
          "bootstrap a cluster with these nodes; N is the node ID",
          NULL },
        { OPTION_JOIN,
          "join",
          "ADDRESS,...",
          "join an existing cluster through one of these nodes",
          NULL },
        { OPTION_SET, "set", "KEY=VALUE", "set a configuration key; may be repeated", "CONFIG=" },
        { OPTION_GET, "get", "KEY", "print the configured value of a key and exit", "CONFIG" },
        { OPTION_CHECK_CONFIG,
          "check-config",
          NULL,
          "list the configuration files, report problems and exit",
          NULL },
        { OPTION_RELOAD,
          "reload",
          "PID",
          "make a running node reload, and wait for the result",
          NULL },
        { OPTION_DRILL, "drill", NULL, "run in isolation, for drmq-snapshot drill", NULL },
        { OPTION_DEBUG, "debug", NULL, "log debug messages too", NULL },
#ifdef DRMQ_PLANTED_BUGS
        { OPTION_PLANT, "plant", "BUG", "enable a planted bug (test builds only)", NULL },
#endif
        OPTIONS_COMMON,
};

static const struct program program = {
        .name = "drmqd",
        .usage = "[OPTION]...",
        .summary = "Run one node of DRMQ, a reliable message queue.",
        .options = option_specs,
        .n_options = ELEMENTSOF(option_specs),
        .footer = "See drmq.conf(5) for the keys that --set and configuration "
                  "files accept.",
};

static struct config_argument *arg_arguments;
static size_t arg_n_arguments, arg_n_allocated;
static const char *arg_file;
static const struct config_key *arg_get;
static bool arg_check, arg_drill;
static uint64_t arg_reload_pid;

/* The options that are keys. */
static const struct key_option {
        int id;
        const char *option;
        const char *key;
} key_options[] = {
        { OPTION_NODE, "--node", "node.name" },
        { OPTION_NODE_ID, "--node-id", "node.id" },
        { OPTION_DATA_DIR, "--data-dir", "node.data_dir" },
        { OPTION_PORT, "--port", "node.listen" },
        { OPTION_LISTEN, "--listen", "node.listen" },
        { OPTION_ADVERTISE, "--advertise", "node.advertise" },
        { OPTION_PEERS, "--peers", "cluster.peers" },
        { OPTION_JOIN, "--join", "cluster.join" },
        { OPTION_DEBUG, "--debug", "node.log_level" },
};

static int add_argument(const struct config_key *k, const char *value, const char *option) {
        _cleanup_(mem_freep) char *copy = mem_strdup(value);

        if (!copy || !grow(arg_arguments, arg_n_allocated, arg_n_arguments + 1))
                return log_oom();

        arg_arguments[arg_n_arguments++] =
                (struct config_argument){ .key = k, .value = TAKE_PTR(copy), .option = option };
        return 0;
}

/* Whether the value can be had, by itself: what is wrong with the command line is wrong usage. */
static int check_argument(const struct options *o,
                          const struct config_key *k,
                          const char *value,
                          const char *option) {
        _cleanup_(mem_freep) char *why = NULL;
        struct config scratch;
        int r;

        config_init(&scratch);
        r = config_assign(&scratch, k, value, CONFIG_COMMAND_LINE, option);
        config_done(&scratch);
        if (r >= 0)
                return 0;

        why = r == -ENOMEM ? NULL : config_key_complain(k, value, r);
        return why ? options_error(o, "%s: %s", option, why) : log_oom();
}

static int set_key(const struct options *o, const char *assignment) {
        _cleanup_(mem_freep) char *name = NULL, *suggestion = NULL;
        const char *equals = strchr(assignment, '=');
        const struct config_key *k;
        int r;

        if (!equals)
                return options_error(o, "--set takes section.key=value: \"%s\"", assignment);

        k = config_key_find(assignment, (size_t) (equals - assignment));
        if (!k) {
                name = mem_strndup(assignment, (size_t) (equals - assignment));
                suggestion = name ? config_suggest(NULL, name) : NULL;
                if (!suggestion)
                        return log_oom();
                return options_error(o, "--set: there is no key \"%s\"%s", name, suggestion);
        }

        r = check_argument(o, k, equals + 1, "--set");
        return r < 0 ? r : add_argument(k, equals + 1, "--set");
}

static int set_option(const struct options *o, int id, const char *value) {
        _cleanup_(mem_freep) char *local = NULL;
        const struct key_option *k = key_options;
        const struct config_key *key;
        uint64_t port;
        int r;

        while (k->id != id)
                k++;
        assert(k < key_options + ELEMENTSOF(key_options));
        key = config_key_find(k->key, strlen(k->key));

        if (id == OPTION_PORT) {
                r = options_uint(o, value, 0, UINT16_MAX, &port);
                if (r < 0)
                        return r;
                local = mem_asprintf("127.0.0.1:%" PRIu64, port);
                if (!local)
                        return log_oom();
                value = local;
        } else if (id == OPTION_DEBUG)
                value = "debug";
        else if (value[0] == '\0')
                return options_error(o, "%s needs a value", k->option);

        r = check_argument(o, key, value, k->option);
        return r < 0 ? r : add_argument(key, value, k->option);
}

static int parse_option(const struct options *o, int id, const char *value) {
        switch (id) {
        case OPTION_SET:
                return set_key(o, value);
        case OPTION_GET:
                arg_get = config_key_find(value, strlen(value));
                return arg_get ? 0 : options_error(o, "--get: there is no key \"%s\"", value);
        case OPTION_CONFIG:
                arg_file = value;
                return 0;
        case OPTION_CHECK_CONFIG:
                arg_check = true;
                return 0;
        case OPTION_DRILL:
                arg_drill = true;
                return 0;
        case OPTION_RELOAD:
                return options_uint(o, value, 1, INT32_MAX, &arg_reload_pid);
        case OPTION_PLANT:
                return bug_plant(value) < 0 ? options_error(o, "No such bug: \"%s\"", value) : 0;
        default:
                return set_option(o, id, value);
        }
}

static bool has_argument(const char *option) {
        for (size_t i = 0; i < arg_n_arguments; i++)
                if (streq(arg_arguments[i].option, option))
                        return true;
        return false;
}

static int parse_argv(int argc, char **argv) {
        const char *value;
        struct options o;
        int id, r;

        options_init(&o, &program, argc, argv);
        while ((id = options_next(&o, &value)) > 0) {
                r = parse_option(&o, id, value);
                if (r < 0)
                        return r;
        }
        if (id < 0)
                return id;
        if (has_argument("--peers") && has_argument("--join"))
                return options_error(&o,
                                     "--peers and --join cannot be combined: use --peers to "
                                     "bootstrap a new cluster, or --join to join an existing one");
        if (arg_reload_pid > 0 &&
            (arg_n_arguments > 0 || arg_file || arg_check || arg_drill || arg_get))
                return options_error(&o, "--reload cannot be combined with other options");
        if (o.n_args > 0)
                return options_error(&o, "No arguments are expected: \"%s\"", o.args[0]);

        return 0;
}

static bool has_read_a_file(const struct config_notes *notes) {
        for (size_t i = 0; i < notes->n; i++)
                if (notes->notes[i].file)
                        return true;
        return false;
}

static int print_key(const struct config *c, const struct config_key *k) {
        _cleanup_(mem_freep) char *value = config_format(c, k);

        if (!value)
                return EX_OSERR;
        return puts(value) < 0 || fflush(stdout) != 0 ? EX_IOERR : EX_OK;
}

static int run(int argc, char **argv) {
        _cleanup_(config_notes_done) struct config_notes notes = {};
        struct config_sources sources;
        struct config c;
        int r;

        r = parse_argv(argc, argv);
        if (r < 0)
                return r == -ECANCELED ? EX_OK
                       : r == -EINVAL  ? EX_USAGE
                       : r == -EIO     ? EX_IOERR
                                       : EX_OSERR;

        if (arg_reload_pid > 0)
                return reload_request((pid_t) arg_reload_pid);

        sources = (struct config_sources){
                .file = arg_file,
                .path = getenv("DRMQ_CONFIG_PATH"),
                .environment = environ,
                .arguments = arg_arguments,
                .n_arguments = arg_n_arguments,
        };
        r = config_load(&sources, &c, &notes);
        if (r >= 0 && !arg_check)
                log_set_max_level((int) c.log_level);
        shell_log_notes(&notes, LOG_DEBUG);
        if (r >= 0 && arg_check && !has_read_a_file(&notes))
                log_info("Read no configuration file: found neither drmq.conf nor %s.conf in %s",
                         c.node_name,
                         sources.path ? sources.path : CONFIG_PATH_DEFAULT);
        if (r == -ENOMEM)
                log_oom();
        if (r < 0)
                return r == -EINVAL ? EX_CONFIG : EX_OSERR;

        c.is_drill = arg_drill;
        r = arg_get     ? print_key(&c, arg_get)
            : arg_check ? shell_check(&c)
                        : shell_run(&c, &sources);
        config_done(&c);
        return r;
}

static void arguments_done(void) {
        for (size_t i = 0; i < arg_n_arguments; i++)
                mem_free(arg_arguments[i].value);
        arg_arguments = mem_free(arg_arguments);
}

int main(int argc, char **argv) {
        int r;

        /* Whoever reads our stderr may go: that is no reason to stop. */
        (void) signal(SIGPIPE, SIG_IGN);
        log_setup("drmqd", LOG_INFO);
        (void) journal_set_sink();
        /* The threads allocate little: one arena for all keeps an idle daemon small. */
        (void) mallopt(M_ARENA_MAX, 1);
        /* What was a peak goes back: large requests at once, others where so much is free. */
        (void) mallopt(M_MMAP_THRESHOLD, 4 << 20);
        (void) mallopt(M_TRIM_THRESHOLD, 16 << 20);

        r = run(argc, argv);
        /* "systemctl status" keeps this line after the messages have scrolled out of view. */
        if (r != EX_OK && !arg_check && arg_reload_pid == 0 && journal_last_error())
                (void) notify_status("Failed: %s", journal_last_error());
        arguments_done();
        return r;
}

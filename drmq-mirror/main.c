/* SPDX-License-Identifier: Apache-2.0 */

/* drmq-mirror: copies topics from a Kafka or DRMQ cluster, with their offsets. See drmq-mirror(1). */

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/options.h"
#include "cli/setting-option.h"
#include "drmq-mirror/config.h"
#include "drmq-mirror/mirror.h"
#include "state/topics/mirrors.h"
#include "state/cluster/cluster.h"

#define DRMQ_SCHEME "drmq://"
#define KAFKA_SCHEME "kafka://"

enum {
        OPTION_FROM = OPTION_LONG(0),
        OPTION_TOPICS,
        OPTION_GROUPS,
        OPTION_CHECK,
        OPTION_PROMOTE,
        OPTION_ADOPT,
        OPTION_ACCEPT_GAPS,
        OPTION_NO_HOLD,
        OPTION_RESTORE,
        OPTION_REPLICAS,
        OPTION_RETENTION,
        OPTION_WITH_SCHEDULES,
        OPTION_WITHOUT_SCHEDULES,
        OPTION_PROGRESS,
        OPTION_TIMEOUT,
        /* In the order of source_variables. */
        OPTION_FROM_CA,
        OPTION_FROM_CERT,
        OPTION_FROM_CERT_KEY,
        OPTION_FROM_USER,
        OPTION_FROM_PASSWORD_FILE,
        OPTION_FROM_TOKEN_FILE,
};

static const char *const source_variables[] = {
        "DRMQ_CA",   "DRMQ_CERT",          "DRMQ_CERT_KEY",
        "DRMQ_USER", "DRMQ_PASSWORD_FILE", "DRMQ_TOKEN_FILE",
};

static const struct option_spec options[] = {
        { OPTION_FROM,
          "from",
          "LIST",
          "the source: host:port,... for Kafka, or drmq://LIST",
          NULL },
        { OPTION_TOPICS,
          "topics",
          "LIST",
          "the topics to copy; * matches any text, and !NAME excludes",
          NULL },
        { OPTION_GROUPS,
          "groups",
          "LIST",
          "the groups whose offsets are copied; * is all, and !* is none",
          NULL },
        { 'e', "exit", NULL, "exit when the target has caught up", NULL },
        { OPTION_PROMOTE, "promote", NULL, "like -e, and then open the topics for writes", NULL },
        { OPTION_CHECK, "check", NULL, "compare both sides, and change nothing", NULL },
        { OPTION_ADOPT,
          "adopt",
          NULL,
          "continue target topics that hold the source's messages, but are not mirrors",
          NULL },
        { OPTION_ACCEPT_GAPS,
          "accept-gaps",
          NULL,
          "go on if the source has deleted messages before they were copied",
          NULL },
        { OPTION_NO_HOLD,
          "no-hold",
          NULL,
          "copy the progress of groups ahead of the messages, to free a full target",
          NULL },
        { OPTION_RESTORE,
          "restore",
          "NAME",
          "create the one topic of --topics from topic NAME of a restored backup",
          NULL },
        { OPTION_REPLICAS,
          "replicas",
          "N",
          "with --restore: N replicas, or 0 for the source's",
          NULL },
        { OPTION_RETENTION,
          "retention",
          "TIME",
          "with --restore: keep messages for TIME, or forever",
          NULL },
        { OPTION_WITH_SCHEDULES,
          "with-schedules",
          NULL,
          "with --restore: give a copy under another name the schedules",
          NULL },
        { OPTION_WITHOUT_SCHEDULES,
          "without-schedules",
          NULL,
          "with --restore: leave out the topic's schedules",
          NULL },
        { 'F', "properties", "FILE", "the TLS and SASL properties for a Kafka source", NULL },
        { OPTION_FROM_CA, "from-ca", "FILE", "like --ca, for a DRMQ source", NULL },
        { OPTION_FROM_CERT, "from-cert", "FILE", "like --cert, for a DRMQ source", NULL },
        { OPTION_FROM_CERT_KEY,
          "from-cert-key",
          "FILE",
          "like --cert-key, for a DRMQ source",
          NULL },
        { OPTION_FROM_USER, "from-user", "NAME", "like --user, for a DRMQ source", NULL },
        { OPTION_FROM_PASSWORD_FILE,
          "from-password-file",
          "FILE",
          "like --password-file, for a DRMQ source",
          NULL },
        { OPTION_FROM_TOKEN_FILE,
          "from-token-file",
          "FILE",
          "like --token-file, for a DRMQ source",
          NULL },
        { 'c', "config", "FILE", "read options from FILE", NULL },
        { OPTION_PROGRESS,
          "progress",
          NULL,
          "show progress, even if stderr is not a terminal",
          NULL },
        { 'b', "brokers", "LIST", "the target: host:port,unix:/path,...", NULL },
        OPTIONS_TLS,
        OPTIONS_LOGIN,
        { OPTION_TIMEOUT,
          "timeout",
          "TIME",
          "give up after TIME without progress, unless it follows (default 30s)",
          NULL },
        OPTIONS_COMMON,
};

static const struct program program = {
        .name = "drmq-mirror",
        .usage = "--from LIST --topics LIST --groups LIST [OPTION...]",
        .summary = "Copies topics from a Kafka or DRMQ cluster into DRMQ, with the same offsets,\n"
                   "and follows them.",
        .options = options,
        .n_options = ELEMENTSOF(options),
        .footer = "Examples:\n"
                  "  drmq-mirror --from kafka1:9092 --topics 'orders*,users' --groups '*'\n"
                  "  drmq-mirror --from kafka1:9092 --topics 'orders*' --groups '*' --check\n"
                  "  drmq-mirror --from drmq://site-a:9092 --topics '*' --groups '*'",
};

static struct engine mirror = { .timeout_usec = CONNECT_TIMEOUT_USEC };
static struct config_file arg_file;
static const char *arg_from, *arg_properties, *arg_config;
static const char *arg_source_values[ELEMENTSOF(source_variables)];
static bool arg_has_native_options, arg_progress;

/* ---- Options ---- */

static int add_patterns(const struct options *o, const char *value, bool is_topic) {
        struct patterns *p = is_topic ? &mirror.topics_wanted : &mirror.groups_wanted;
        const int r = patterns_parse(p, value, is_topic);

        if (r == -EINVAL)
                return options_error(
                        o,
                        "Option --%s: '%s' is not a list of names, in which * matches any text",
                        o->current->name,
                        value);
        return r < 0 ? log_oom() : 0;
}

static int take_option(const struct options *o, int id, const char *value) {
        switch (id) {
        case OPTION_FROM:
                arg_from = value;
                return 0;
        case OPTION_TOPICS:
        case OPTION_GROUPS:
                return add_patterns(o, value, id == OPTION_TOPICS);
        case OPTION_RESTORE:
                mirror.restored = value;
                return options_refuse_change(o, value);
        case OPTION_REPLICAS:
                return options_uint(o, value, 0, SHARD_REPLICAS_MAX, &mirror.n_replicas);
        case OPTION_RETENTION:
                mirror.has_retention = true;
                return setting_parse_age(o,
                                         topic_setting_def(DRMQ_SETTING_RETENTION_MS),
                                         value,
                                         &mirror.retention_ms);
        case 'F':
                arg_properties = value;
                return 0;
        case 'c':
                arg_config = value;
                return 0;
        case 'b':
                mirror.brokers = value;
                return 0;
        case OPTION_TIMEOUT:
                if (options_duration(o, value, &mirror.timeout_usec) < 0)
                        return -EINVAL;
                return mirror.timeout_usec > 0
                               ? 0
                               : options_error(o, "Option --timeout: it must be more than 0");
        case OPTION_FROM_CA ... OPTION_FROM_TOKEN_FILE:
                arg_source_values[id - OPTION_FROM_CA] = value;
                arg_has_native_options = true;
                return 0;
        default: /* it has no value, so options_has() says all */
                return 0;
        }
}

static int take_options(struct options *o) {
        const char *value;
        int r;

        while ((r = options_next(o, &value)) > 0) {
                r = take_option(o, r, value);
                if (r < 0)
                        return r;
        }
        return r;
}

/* Each key is an option that has a value. The others must not take effect again at every restart. */
static int take_file(const struct options *given) {
        int r = config_file_load(&arg_file, arg_config, &program);

        for (size_t i = 0; r >= 0 && i < arg_file.n; i++) {
                const struct config_line *line = arg_file.lines + i;
                char *argv[] = { (char *) program.name, line->argument, NULL };
                char origin[PATH_MAX + 64];
                struct options o;

                if (options_has(given, line->option->id))
                        continue;
                (void) snprintf(origin, sizeof(origin), "%s:%u", arg_config, line->number);
                options_init(&o, &program, 2, argv);
                o.origin = origin;
                r = take_options(&o);
        }
        return r;
}

static const char *after_scheme(const char *text, const char *scheme) {
        return strncasecmp(text, scheme, strlen(scheme)) == 0 ? text + strlen(scheme) : NULL;
}

static int parse_argv(int argc, char **argv) {
        struct options o;
        int r;

        options_init(&o, &program, argc, argv);
        r = take_options(&o);
        if (r >= 0 && o.n_args > 0)
                return options_error(
                        &o,
                        "Unexpected argument '%s'; separate names with commas, and quote each *",
                        o.args[0]);
        if (r >= 0 && arg_config)
                r = take_file(&o);
        for (const int *id =
                     (const int[]){ 'e', OPTION_PROMOTE, OPTION_ADOPT, OPTION_ACCEPT_GAPS, 0 };
             r >= 0 && *id;
             id++)
                r = options_exclude(&o, OPTION_CHECK, *id);
        if (r >= 0)
                r = options_exclude(&o, OPTION_WITH_SCHEDULES, OPTION_WITHOUT_SCHEDULES);
        if (r < 0)
                return r;
        if (!arg_from || !arg_from[0] || mirror.topics_wanted.n == 0)
                return options_error(&o, "Both --from and --topics are required");
        if (mirror.groups_wanted.n == 0)
                return options_error(
                        &o,
                        "--groups is required: '*' copies the offsets of all consumer groups, and '!*' those of none");

        mirror.is_check = options_has(&o, OPTION_CHECK);
        mirror.promotes = options_has(&o, OPTION_PROMOTE);
        mirror.exits_at_end = mirror.promotes || options_has(&o, 'e');
        mirror.adopts = options_has(&o, OPTION_ADOPT);
        mirror.accepts_gaps = options_has(&o, OPTION_ACCEPT_GAPS);
        mirror.skips_hold = options_has(&o, OPTION_NO_HOLD);
        mirror.is_copy = mirror.restored && !streq(mirror.restored, mirror.topics_wanted.all[0]);
        mirror.skips_schedules = options_has(&o, OPTION_WITHOUT_SCHEDULES) ||
                                 (mirror.is_copy && !options_has(&o, OPTION_WITH_SCHEDULES));
        arg_progress = options_has(&o, OPTION_PROGRESS);
        mirror.is_native = after_scheme(arg_from, DRMQ_SCHEME) || after_scheme(arg_from, "unix:") ||
                           (!arg_properties && after_scheme(arg_from, TLS_SCHEME)) ||
                           arg_has_native_options;
        if (mirror.is_native && (arg_properties || after_scheme(arg_from, KAFKA_SCHEME)))
                return options_error(
                        &o,
                        "-F and " KAFKA_SCHEME
                        " are for a Kafka source, but --from-user, --from-ca and " DRMQ_SCHEME
                        " are for a DRMQ source");
        if (mirror.n_replicas > 0 && !mirror.restored)
                return options_error(&o, "--replicas needs --restore");
        if ((mirror.has_retention || mirror.skips_schedules ||
             options_has(&o, OPTION_WITH_SCHEDULES)) &&
            !mirror.restored)
                return options_error(
                        &o, "--retention, --with-schedules and --without-schedules need --restore");
        if (mirror.restored &&
            (!mirror.is_native || !mirror.promotes || mirror.adopts ||
             mirror.topics_wanted.n != 1 || !topic_name_is_valid(mirror.topics_wanted.all[0])))
                return options_error(
                        &o,
                        "--restore needs a DRMQ source, --promote and one name in --topics, and excludes --adopt");
        return 0;
}

/* ---- The two clusters ---- */

static const char *source_addresses(void) {
        return after_scheme(arg_from, DRMQ_SCHEME) ?: after_scheme(arg_from, KAFKA_SCHEME) ?: arg_from;
}

/* libdrmq takes credentials from the environment, which holds those of the target. */
static int new_source_client(drmq_client **ret) {
        char *saved[ELEMENTSOF(source_variables)] = {};
        int r = 0;

        for (size_t i = 0; i < ELEMENTSOF(saved); i++) {
                saved[i] = mem_strdup(getenv(source_variables[i]) ?: "");
                if (!saved[i] ||
                    setenv(source_variables[i], arg_source_values[i] ?: "", /* overwrite= */ 1) < 0)
                        r = -ENOMEM;
        }
        r = r ?: drmq_client_new(source_addresses(), ret);
        if (r == -EINVAL)
                log_error(
                        "--from: '%s' is not a list of addresses (host:port, tls://host:port or unix:/path)",
                        arg_from);
        else if (r < 0)
                (void) log_error_errno(r, "Cannot create a client: %m");
        else {
                r = drmq_client_set_tls(*ret, NULL, NULL, NULL);
                if (r == -EPROTOTYPE &&
                    (arg_source_values[0] || arg_source_values[1] || arg_source_values[2]))
                        r = log_error_errno(
                                -EINVAL,
                                "--from-ca, --from-cert and --from-cert-key need a source address with tls://");
                else if (r < 0)
                        r = r == -EPROTOTYPE
                                    ? 0
                                    : connect_error(*ret, r, "Cannot use TLS for the source");
        }
        for (size_t i = 0; i < ELEMENTSOF(saved); i++) {
                if (saved[i] && setenv(source_variables[i], saved[i], /* overwrite= */ 1) < 0)
                        r = log_oom();
                mem_free(saved[i]);
        }
        return r;
}

static int open_source(void) {
        _cleanup_(drmq_client_freep) drmq_client *client = NULL;
        int r;

        if (mirror.is_native)
                r = new_source_client(&client)
                            ?: native_source_new(TAKE_PTR(client), &mirror.source);
        else
                r = kafka_source_new(source_addresses(), arg_properties, &mirror.source);
        if (r < 0)
                return options_exit_code(r);

        assert(mirror.source);
        mirror_attach(&mirror, mirror.source);
        mirror.source->old_name = mirror.restored;
        mirror.source->new_name = mirror.topics_wanted.all[0];
        r = mirror.source->ops->refresh_topics(mirror.source);
        if (r < 0)
                return exit_code_of(log_error_errno(r, "%s", mirror_error(&mirror, r)));
        /* The Kafka protocol would lose delays, priorities and lease groups. */
        if (mirror.is_native || !mirror.source->is_drmq || after_scheme(arg_from, KAFKA_SCHEME))
                return EXIT_DONE;
        if (arg_properties) {
                log_error("%s is a DRMQ cluster. Use --from " DRMQ_SCHEME
                          "ADDRESS, with --from-user and --from-ca instead of -F",
                          arg_from);
                return EXIT_USAGE;
        }
        mirror.source->ops->free(mirror.source);
        mirror.source = NULL;
        mirror.is_native = true;
        return open_source();
}

/* Only a user with the monitor role may read the limit. */
static void read_batch_limit(void) {
        _cleanup_(message_freep) Drmq__Proto__ConfigResponse *response = NULL;
        const Drmq__Proto__ConfigRequest q = DRMQ__PROTO__CONFIG_REQUEST__INIT;

        mirror.batch_bytes_max = REQUEST_BYTES_MAX;
        if (native_call(mirror.target, ROSTER_ANY, FRAME_CONFIG, &q, &response) >= 0)
                for (size_t i = 0; i < response->n_key; i++)
                        if (streq(response->key[i]->name, "limits.batch_size"))
                                (void) parse_size(response->key[i]->value, &mirror.batch_bytes_max);
        mirror.target->error[0] = '\0';
}

/* Takes the progress line off the terminal before a message is printed. */
static void log_above_progress(const struct log_record *record, void *userdata) {
        (void) userdata;
        (void) fprintf(stderr, "\r\033[K%s: %s\n", program.name, record->text);
}

static int run(void) {
        static char label[MIRROR_NAME_MAX + 1];
        drmq_client *client;
        int r;

        (void) snprintf(label, sizeof(label), "%s", arg_from);
        for (char *c = label; *c; c++)
                *c = (char) (*c >= ' ' && *c <= '~' ? *c : '?');
        mirror.label = label;

        r = connect_new(mirror.brokers, mirror.timeout_usec, &client);
        r = r < 0 ? r : native_source_new(client, &mirror.target);
        if (r < 0)
                return options_exit_code(r);
        mirror_attach(&mirror, mirror.target);
        r = open_source();
        if (r != EXIT_DONE)
                return r;
        r = topics_refresh(&mirror);
        if (r < 0)
                return exit_code_of(log_error_errno(r, "%s", mirror_error(&mirror, r)));
        assert(mirror.source && mirror.target);
        if (streq(mirror.source->cluster_id, mirror.target->cluster_id)) {
                log_error("%s is the target cluster itself; name the target with -b", arg_from);
                return EXIT_USAGE;
        }
        read_batch_limit();

        progress_init(&mirror.progress,
                      arg_progress ? PROGRESS_ALWAYS : PROGRESS_ON_TERMINAL,
                      "messages",
                      /* total= */ 0);
        if (mirror.progress.is_on && mirror.progress.is_terminal)
                log_set_sink(log_above_progress, /* userdata= */ NULL);
        return mirror.is_check ? check_run(&mirror) : follow_run(&mirror);
}

int main(int argc, char **argv) {
        bool has_end;
        int r;

        log_setup(program.name, LOG_INFO);
        r = interrupt_setup(/* on_signal= */ NULL);
        if (r < 0)
                return exit_code_of(log_error_errno(r, "Cannot set up signal handling: %m"));

        mirror_init(&mirror);
        r = parse_argv(argc, argv);
        r = r < 0 ? options_exit_code(r) : run();
        has_end = mirror.exits_at_end || mirror.is_check;

        mirror_done(&mirror);
        patterns_done(&mirror.topics_wanted);
        patterns_done(&mirror.groups_wanted);
        config_file_done(&arg_file);
        return has_end ? interrupt_exit(r) : r;
}

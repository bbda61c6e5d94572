/* SPDX-License-Identifier: Apache-2.0 */

/* drmq-recv: messages out of topics. Options, and the subscriptions of who reads alone; the work is in
 * receiver.c, in share.c for consumer groups, and in format.c. */

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/jobs/working.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/group-settings.h"
#include "cli/interrupt.h"
#include "cli/options.h"
#include "cli/setting-option.h"
#include "cli/where.h"
#include "drmq-recv/commands/argument-use.h"
#include "drmq-recv/read/directory.h"
#include "drmq-recv/groups/group-options.h"
#include "drmq-recv/read/last.h"
#include "drmq-recv/groups/ordered.h"
#include "drmq-recv/read/receiver.h"
#include "drmq-recv/commands/service.h"
#include "drmq-recv/groups/share.h"
#include "drmq-recv/worker-file.h"

#define RACK_MAX 64u

enum {
        ARG_SINGLE = OPTION_LONG(0),
        ARG_FROM,
        ARG_UNTIL,
        ARG_PARTITION,
        ARG_READ_FROM,
        ARG_RACK,
        ARG_IDLE,
        ARG_FAIL_IF_EMPTY,
        ARG_JSON,
        ARG_FRAMED,
        ARG_COMMIT_INTERVAL,
        ARG_NO_COMMIT,
        ARG_ACK_AFTER,
        ARG_PEEK,
        ARG_EXEC,
        ARG_TO,
        ARG_KEEP_HEADERS,
        ARG_TIME_LIMIT,
        ARG_SNOOZE_STATUS,
        ARG_STOP_TIMEOUT,
        ARG_FEED,
        ARG_CHECK,
        ARG_NO_CHECK,
        ARG_END_CANCELLED,
        ARG_PAUSE_IF_BROKEN,
        ARG_CONFIG,
        ARG_TAKE,
        ARG_PROGRESS,
        ARG_TIMEOUT,
        ARG_DIR,
        ARG_UNCOMMITTED,
        ARG_ORDERED,
        ARG_SETTING, /* plus an enum drmq_group_key */
};

#define PARTITIONS_MAX 1024u
/* drmq-worker@.service has a TimeoutStopSec= that is longer than this maximum. */
#define STOP_TIMEOUT_MAX_USEC USEC_PER_HOUR
#define STOP_TIMEOUT_OF_FILE_USEC USEC_PER_MINUTE
/* The time between SIGTERM and SIGKILL for a command that exceeds --stop-timeout. */
#define STOP_KILL_USEC (5 * USEC_PER_SEC)

static const struct option_spec options[] = {
        { 'g',
          "group",
          "GROUP",
          "join consumer group GROUP and share the messages with its other members",
          NULL },
        { ARG_ORDERED,
          "ordered",
          NULL,
          "with -g: give each partition to one member, so that messages with the same key stay in order",
          NULL },
        { ARG_EXEC,
          "exec",
          "COMMAND",
          "with -g: run COMMAND with /bin/sh for each message, passing the value on stdin",
          NULL },
        { 'P', "parallel", "N", "with --exec: run up to N commands at once (default 1)", NULL },
        { ARG_TO,
          "to",
          "TOPIC",
          "with --exec: send each command's output to TOPIC as one message",
          NULL },
        { ARG_KEEP_HEADERS,
          "keep-headers",
          NULL,
          "with --to: give the output the headers of the input message",
          NULL },
        { ARG_TIME_LIMIT,
          "time-limit",
          "TIME",
          "with --exec: end a command after TIME, and count a failed attempt",
          NULL },
        { ARG_SNOOZE_STATUS,
          "snooze-status",
          "N[:TIME]",
          "with --exec: exit status N postpones the message by TIME, and uses no attempt",
          NULL },
        { ARG_STOP_TIMEOUT,
          "stop-timeout",
          "TIME",
          "with --exec: after SIGINT or SIGTERM, end commands that still run after TIME",
          NULL },
        { ARG_FEED,
          "feed",
          "HOW",
          "with --exec: pass the value as it is (raw, the default), with a newline (line), or as $1 (arg)",
          "raw|line|arg" },
        { ARG_CHECK,
          "check",
          NULL,
          "with --exec: exit with status 1 if a job has failed (default with -e, -n or --idle)",
          NULL },
        { ARG_NO_CHECK,
          "no-check",
          NULL,
          "with --exec: do not let failed jobs change the exit status",
          NULL },
        { ARG_END_CANCELLED,
          "end-cancelled",
          NULL,
          "with --exec: end a command if its job is cancelled",
          NULL },
        { ARG_PAUSE_IF_BROKEN,
          "pause-if-broken",
          "TIME",
          "with --exec: after status 126 or 127, pause for TIME instead of exiting",
          NULL },
        { ARG_CONFIG,
          "config",
          "FILE",
          "read the topics, group and command from FILE; see drmq-worker(5)",
          NULL },
        { ARG_NO_COMMIT,
          "no-commit",
          NULL,
          "with -g: do not acknowledge; another program does that with the lease that --json prints",
          NULL },
        { ARG_ACK_AFTER,
          "ack-after",
          "EVENT",
          "with -g and a pipe: acknowledge after the read (default) or the write (default with --exec)",
          "read|write" },
        { ARG_PEEK,
          "peek",
          NULL,
          "with -g: show GROUP's unacknowledged messages without consuming them",
          NULL },
        { ARG_TAKE, "take", "N", "with -g: prefetch up to N messages per partition", NULL },
        { ARG_SINGLE,
          "single",
          NULL,
          "read as a standalone consumer; with -g: resume at GROUP's committed offset and commit progress",
          NULL },
        { ARG_FROM,
          "from",
          "WHERE",
          "where to start: beginning (default), end, a time, an offset, or -N for the last N messages",
          "beginning|end|today|yesterday" },
        { ARG_UNTIL,
          "until",
          "WHEN",
          "exit after the messages that were appended before a time, such as -1h or +10min",
          "now|today|yesterday|tomorrow" },
        { ARG_PARTITION, "partition", "N[,M...]", "read only these partitions", NULL },
        { ARG_READ_FROM,
          "read-from",
          "NODE",
          "replica to read from: any (default), leader, or a node id",
          "any|leader" },
        { ARG_RACK, "rack", "RACK", "prefer a replica in RACK", NULL },
        { 'e',
          "exit-at-end",
          NULL,
          "exit at the current end of the topics instead of waiting for new messages",
          NULL },
        { 'n', "count", "N", "exit after N messages", NULL },
        { ARG_IDLE, "idle", "TIME", "exit when no message has arrived for TIME", NULL },
        { ARG_FAIL_IF_EMPTY,
          "fail-if-empty",
          NULL,
          "exit with status 3 if no message was received",
          NULL },
        { '0', "null", NULL, "end each message with NUL instead of newline", NULL },
        { 'f',
          "format",
          "FORMAT",
          "print FORMAT: %t topic, %p partition, %o offset, %k key, %v value, %T timestamp, %h "
          "headers, %d delivery, %l lease, %s state, %u uncommitted, %z tombstone, %% percent, and C escapes",
          NULL },
        { ARG_JSON, "json", NULL, "print one JSON object per line", NULL },
        { ARG_FRAMED, "framed", NULL, "prefix each value with its 4-byte big-endian length", NULL },
        { ARG_COMMIT_INTERVAL,
          "commit-interval",
          "TIME",
          "with --single -g or --ordered: commit offsets every TIME (default 1s) and on exit",
          NULL },
        { ARG_DIR,
          "dir",
          "DIR",
          "read a node's data directory directly, whether or not drmqd is running",
          NULL },
        { ARG_UNCOMMITTED,
          "uncommitted",
          NULL,
          "with --dir: also print uncommitted messages",
          NULL },
        { ARG_PROGRESS, "progress", NULL, "show rates and totals on stderr", NULL },
        { 'b', "brokers", "LIST", "broker addresses: host:port,unix:/path,...", NULL },
        OPTIONS_TLS,
        OPTIONS_LOGIN,
        { ARG_TIMEOUT,
          "timeout",
          "TIME",
          "fail if a request gets no response within TIME (default 30s)",
          NULL },
        OPTIONS_COMMON,
};

static struct option_spec all_options[ELEMENTSOF(options) + DRMQ_GROUP_KEYS];

static struct program program = {
        .name = "drmq-recv",
        .usage = "[OPTION]... TOPIC...\n--config FILE [OPTION]...",
        .summary = "Print the messages of each TOPIC from the beginning, then wait for more. With\n"
                   "-g, the members of a consumer group share the messages, each message is\n"
                   "acknowledged once it has been processed, and TOPIC may be a pattern.",
        .options = all_options,
};

/* The options for group settings follow --take. */
static void list_options(void) {
        static char help[DRMQ_GROUP_KEYS][SETTING_TEXT_MAX];

        for (size_t i = 0; i < ELEMENTSOF(options); i++) {
                all_options[program.n_options++] = options[i];
                SETTING_FOREACH(d, group_setting_defs) {
                        if (options[i].id != ARG_TAKE ||
                            !(d->flags & (SETTING_JOIN | SETTING_LIMIT)))
                                continue;
                        (void) snprintf(help[d->key], sizeof(help[0]), "with -g: %s", d->help);
                        all_options[program.n_options++] =
                                (struct option_spec){ ARG_SETTING + (int) d->key,
                                                      d->name,
                                                      setting_argument(d),
                                                      help[d->key],
                                                      d->choices                 ? "on|off"
                                                      : d->flags & SETTING_LIMIT ? "none"
                                                                                 : NULL };
                }
        }
}

static const char *arg_brokers;
static char **arg_topics;
static size_t arg_n_topics;
static const char *arg_group;
static bool arg_ordered, arg_single, arg_peek, arg_exit_at_end, arg_has_from;
static enum drmq_from arg_from = DRMQ_FROM_BEGINNING;
static int64_t arg_from_value;
static struct until arg_until; /* arg_config.until points to it if the option is given */
static enum drmq_read_from arg_read_from = DRMQ_READ_ANY;
static const char *arg_rack;
static uint64_t arg_read_node;
static uint32_t arg_partitions[PARTITIONS_MAX];
static size_t arg_n_partitions;
static struct format arg_format = { .form = FORMAT_VALUE, .terminator = '\n' };
static usec_t arg_timeout_usec = CONNECT_TIMEOUT_USEC;
static struct ending ending;
static struct receiver_config arg_config = {
        .ending = &ending,
        .format = &arg_format,
        .n_max = UINT64_MAX,
        .idle_usec = USEC_INFINITY,
        .commit_usec = USEC_PER_SEC,
};

/* With -g, and without --single. */
static struct share_config arg_share = { .worker.n_jobs = 1, .ending = &ending };
static struct drmq_group_setting arg_settings[DRMQ_GROUP_KEYS]; /* value 0: not given */

static const char *arg_file_path;
static struct worker_file arg_file;
static usec_t arg_stop_usec; /* 0: no limit */

static const char *arg_dir;
static bool arg_uncommitted;

/* What a signal interrupts. */
static drmq_client *client;

static void on_signal(unsigned n) {
        (void) n;
        if (client)
                drmq_client_interrupt(client);
}

static int parse_from(const struct options *o, const char *value) {
        arg_has_from = true;
        if (where_parse(value, &arg_from, &arg_from_value) >= 0)
                return 0;
        return options_error(o, "Option --from: '%s' is not one of: " WHERE_FORMS, value);
}

static int parse_until(const struct options *o, const char *value) {
        enum drmq_from kind;

        arg_config.until = &arg_until;
        if (where_parse(value, &kind, &arg_until.time_ms) >= 0 && kind == DRMQ_FROM_TIME)
                return 0;
        return options_error(
                o,
                "Option --until: '%s' is not a time, such as -1h, +10min or 2026-11-20T10:00:00Z",
                value);
}

static int parse_partitions(const struct options *o, const char *value) {
        const char *p = value;

        arg_n_partitions = 0;
        for (;;) {
                size_t n = strcspn(p += strspn(p, " "), ", ");
                char number[16];
                uint64_t v;

                (void) snprintf(number, sizeof(number), "%.*s", (int) MIN(n, sizeof(number)), p);
                if (n >= sizeof(number) ||
                    parse_uint64_range(number, 0, DRMQ_PARTITION_ANY - 1, &v) < 0)
                        return options_error(
                                o, "Option --partition: '%s' is not a list of numbers", value);
                if (arg_n_partitions == PARTITIONS_MAX)
                        return options_error(
                                o, "Option --partition: more than %u partitions", PARTITIONS_MAX);
                arg_partitions[arg_n_partitions++] = (uint32_t) v;
                p += n + strspn(p + n, " ");
                if (!*p)
                        return 0;
                p += *p == ',';
        }
}

static int parse_read_from(const struct options *o, const char *value) {
        arg_read_node = 0;
        if (word_is(value, "any"))
                arg_read_from = DRMQ_READ_ANY;
        else if (word_is(value, "leader"))
                arg_read_from = DRMQ_READ_LEADER;
        else if (parse_uint64_range(value, 1, UINT64_MAX, &arg_read_node) >= 0)
                arg_read_from = DRMQ_READ_NODE;
        else
                return options_error(
                        o, "Option --read-from: '%s' is not one of: any, leader, a node id", value);
        return 0;
}

static int parse_format(const struct options *o, const char *value) {
        int r;

        r = format_parse(&arg_format, value);
        if (r == -ENOMEM)
                return log_oom();
        if (r < 0)
                return options_error(
                        o, "Option -f/--format: '%s' has an unknown %% specifier or escape", value);
        return 0;
}

static int parse_number(const struct options *o, const char *value, uint64_t max, uint32_t *ret) {
        uint64_t v;
        int r;

        r = options_uint(o, value, 1, max, &v);
        if (r >= 0)
                *ret = (uint32_t) v;
        return r;
}

static int parse_time_limit(const struct options *o, const char *value) {
        const int r = options_duration(o, value, &arg_share.worker.time_limit_usec);

        if (r >= 0 && arg_share.worker.time_limit_usec < USEC_PER_MSEC)
                return options_error(o, "Option --time-limit: '%s' is less than 1ms", value);
        return r;
}

static int parse_snooze_status(const struct options *o, const char *value) {
        const char *colon = strchr(value, ':');
        size_t n = strcspn(value, ":");
        usec_t usec = 0;
        char number[32];
        uint64_t status;

        while (n > 0 && value[n - 1] == ' ')
                n--;
        (void) snprintf(number, sizeof(number), "%.*s", (int) n, value);
        /* 100 rejects a message, and the shell uses those from 126 on. */
        if (parse_uint64_range(number, 1, 125, &status) < 0 || status == 100)
                return options_error(
                        o,
                        "Option --snooze-status: '%s' is not N[:TIME], such as 75:5min, with an N from 1 to 125 other than 100",
                        value);
        if (colon && options_duration(o, colon + 1 + strspn(colon + 1, " "), &usec) < 0)
                return -EINVAL;
        if (colon && (usec < USEC_PER_MSEC || usec > 30 * USEC_PER_DAY))
                return options_error(
                        o,
                        "Option --snooze-status: the time in '%s' is not between 1ms and 30d",
                        value);
        arg_share.worker.snooze_status = (int) status;
        arg_share.worker.snooze_usec = usec;
        return 0;
}

static int parse_stop_timeout(const struct options *o, const char *value) {
        int r;

        r = options_duration(o, value, &arg_stop_usec);
        if (r >= 0 && (arg_stop_usec < USEC_PER_MSEC || arg_stop_usec > STOP_TIMEOUT_MAX_USEC))
                return options_error(
                        o, "Option --stop-timeout: '%s' is not between 1ms and 1h", value);
        return r;
}

static int parse_pause(const struct options *o, const char *value) {
        const int r = options_duration(o, value, &arg_share.worker.pause_usec);

        if (r >= 0 && (arg_share.worker.pause_usec < USEC_PER_MSEC ||
                       arg_share.worker.pause_usec > USEC_PER_HOUR))
                return options_error(
                        o, "Option --pause-if-broken: '%s' is not between 1ms and 1h", value);
        return r;
}

static int parse_feed(const struct options *o, const char *value) {
        static const char *const names[] = {
                [FEED_RAW] = "raw", [FEED_LINE] = "line", [FEED_ARG] = "arg", NULL
        };
        unsigned feed = FEED_RAW;
        const int r = options_choice(o, value, names, &feed);

        arg_share.worker.feed = feed;
        return r;
}

static int parse_setting(const struct options *o, enum drmq_group_key key, const char *value) {
        const int r = group_setting_parse(o, key, value, arg_settings + key);

        arg_share.lease_usec = arg_settings[DRMQ_GROUP_LEASE].value * USEC_PER_MSEC;
        arg_share.worker.n_tries = arg_settings[DRMQ_GROUP_TRIES].value;
        arg_share.backoff_min_usec = arg_settings[DRMQ_GROUP_BACKOFF].value * USEC_PER_MSEC;
        arg_share.backoff_max_usec = arg_settings[DRMQ_GROUP_BACKOFF].second * USEC_PER_MSEC;
        return r;
}

static int parse_topic(const struct options *o, const char *value, const char **ret) {
        if (!topic_name_is_valid(value))
                return options_error(
                        o,
                        "Option --to: '%.249s' is not a valid topic name: " TOPIC_NAME_RULE,
                        value);
        *ret = value;
        return 0;
}

/* An ordered group may have a wider name. --ordered can follow -g, so the rest is searched for it. */
static bool wants_wide_name(const struct options *o, const char *name) {
        bool is_ordered = arg_ordered;

        for (int i = 1; i < o->argc; i++)
                is_ordered = is_ordered || streq(o->argv[i], "--ordered");
        return is_ordered && wide_name_is_valid(name);
}

static int parse_option(struct options *o, int id, const char *value) {
        if ((id == 'g' || id == ARG_PARTITION || id == ARG_TO) &&
            options_refuse_change(o, value) < 0)
                return -EINVAL;
        switch (id) {
        case 'g':
                if (!group_name_is_valid(value) && !wants_wide_name(o, value))
                        return options_error(
                                o,
                                "Option -g/--group: '%.249s' is not a valid group name: " GROUP_NAME_RULE,
                                value);
                arg_group = value;
                return 0;
        case ARG_ORDERED:
                arg_ordered = true;
                return 0;
        case ARG_SINGLE:
                arg_single = true;
                return 0;
        case ARG_FROM:
                return parse_from(o, value);
        case ARG_UNTIL:
                return parse_until(o, value);
        case ARG_PARTITION:
                return parse_partitions(o, value);
        case ARG_READ_FROM:
                return parse_read_from(o, value);
        case ARG_RACK:
                arg_rack = value;
                return strlen(value) <= RACK_MAX && topic_name_is_valid(value)
                               ? 0
                               : options_error(
                                         o,
                                         "--rack needs a name of up to %u letters, digits, dots, hyphens and underscores",
                                         RACK_MAX);
        case 'e':
                arg_exit_at_end = true;
                return 0;
        case 'n':
                return options_uint(o, value, 1, UINT64_MAX, &arg_config.n_max);
        case ARG_IDLE:
                return options_duration(o, value, &arg_config.idle_usec);
        case ARG_FAIL_IF_EMPTY:
                arg_config.fail_if_empty = true;
                return 0;
        case '0':
                arg_format.terminator = '\0';
                return 0;
        case 'f':
                return parse_format(o, value);
        case ARG_JSON:
                arg_format.form = FORMAT_JSON;
                return 0;
        case ARG_FRAMED:
                arg_format.form = FORMAT_FRAMED;
                return 0;
        case ARG_DIR:
                arg_dir = value;
                return 0;
        case ARG_UNCOMMITTED:
                arg_uncommitted = true;
                return 0;
        case ARG_COMMIT_INTERVAL:
                return options_duration(o, value, &arg_config.commit_usec);
        case ARG_NO_COMMIT:
                arg_share.no_commit = true;
                return 0;
        case ARG_ACK_AFTER:
                arg_share.acks_on_write = word_is(value, "write");
                if (arg_share.acks_on_write || word_is(value, "read"))
                        return 0;
                return options_error(
                        o, "Option --ack-after: '%s' is not one of: read, write", value);
        case ARG_PEEK:
                arg_peek = arg_exit_at_end = true;
                return 0;
        case ARG_EXEC:
                arg_share.worker.command = value;
                return 0;
        case 'P':
                return parse_number(o, value, JOBS_MAX, &arg_share.worker.n_jobs);
        case ARG_TO:
                return parse_topic(o, value, &arg_share.worker.to);
        case ARG_KEEP_HEADERS:
                arg_share.worker.keeps_headers = true;
                return 0;
        case ARG_TIME_LIMIT:
                return parse_time_limit(o, value);
        case ARG_SNOOZE_STATUS:
                return parse_snooze_status(o, value);
        case ARG_STOP_TIMEOUT:
                return parse_stop_timeout(o, value);
        case ARG_FEED:
                return parse_feed(o, value);
        case ARG_CHECK:
        case ARG_NO_CHECK:
                return 0;
        case ARG_END_CANCELLED:
                arg_share.worker.ends_cancelled = true;
                return 0;
        case ARG_PAUSE_IF_BROKEN:
                return parse_pause(o, value);
        case ARG_CONFIG:
                arg_file_path = value;
                return 0;
        case ARG_TAKE:
                return parse_number(o, value, WINDOW_MAX, &arg_share.window);
        case ARG_PROGRESS:
                arg_config.progress = PROGRESS_ALWAYS;
                return 0;
        case 'b':
                arg_brokers = value;
                return 0;
        case ARG_TIMEOUT:
                arg_share.worker.has_timeout = true;
                return options_duration(o, value, &arg_timeout_usec);
        default:
                assert(id >= ARG_SETTING);
                return parse_setting(o, id - ARG_SETTING, value);
        }
}

static bool is_shared(void) {
        return arg_group && !arg_single && !arg_peek;
}

static int exclude_all(const struct options *o, int a, const int *others, size_t n) {
        int r = 0;

        for (size_t i = 0; i < n && r >= 0; i++)
                r = options_exclude(o, a, others[i]);
        return r;
}

/* Who only looks takes nothing, and changes nothing. */
static int check_peek_options(const struct options *o) {
        static const int others[] = { ARG_EXEC, 'P',      ARG_TO,     ARG_NO_COMMIT,
                                      ARG_TAKE, ARG_FROM, ARG_SINGLE, ARG_COMMIT_INTERVAL };

        if (!arg_group)
                return options_error(o, "--peek needs -g to name the group");
        return exclude_all(o, ARG_PEEK, others, ELEMENTSOF(others));
}

static int check_ordered_options(const struct options *o) {
        static const int others[] = { ARG_SINGLE,    ARG_PEEK,      ARG_NO_COMMIT, ARG_TAKE,
                                      ARG_PARTITION, ARG_READ_FROM, ARG_RACK };

        if (!arg_group)
                return options_error(o, "--ordered needs -g to name the group");
        if (!arg_share.worker.command && (arg_settings[DRMQ_GROUP_TRIES].value > 0 ||
                                          arg_settings[DRMQ_GROUP_BACKOFF].value > 0))
                return options_error(o, "With --ordered, --tries and --backoff need --exec");
        if (arg_from == DRMQ_FROM_OFFSET)
                return options_error(o, "With --ordered, --from cannot be an offset");
        for (size_t i = 0; i < arg_n_topics; i++)
                if (topic_is_pattern(arg_topics[i]))
                        return options_error(o, "Topic patterns cannot be used with --ordered");
        return exclude_all(o, ARG_ORDERED, others, ELEMENTSOF(others));
}

/* What makes sense for a member of a group only, and what for others only. */
static int check_group_options(const struct options *o) {
        static const struct {
                int id;
                const char *name;
        } of_groups[] = {
                { ARG_EXEC, "exec" },
                { ARG_NO_COMMIT, "no-commit" },
                { ARG_TAKE, "take" },
        }, of_commands[] = {
                { ARG_STOP_TIMEOUT, "stop-timeout" },
                { ARG_TIME_LIMIT, "time-limit" },
                { ARG_FEED, "feed" },
                { ARG_CHECK, "check" },
                { ARG_NO_CHECK, "no-check" },
                { ARG_PAUSE_IF_BROKEN, "pause-if-broken" },
        };
        static const struct {
                int id;
                const char *name;
        } of_alone[] = {
                { ARG_PARTITION, "partition" },
                { ARG_READ_FROM, "read-from" },
                { ARG_RACK, "rack" },
                { ARG_COMMIT_INTERVAL, "commit-interval" },
        };
        static const int of_printing[] = { '0', 'f', ARG_JSON, ARG_FRAMED, ARG_NO_COMMIT };

        if (arg_share.worker.keeps_headers && !arg_share.worker.to)
                return options_error(o, "--keep-headers needs --to");
        for (size_t i = 0; i < ELEMENTSOF(of_commands); i++)
                if (options_has(o, of_commands[i].id) && !arg_share.worker.command)
                        return options_error(o, "--%s needs --exec", of_commands[i].name);
        if (arg_share.worker.ends_cancelled && (!arg_share.worker.command || arg_ordered))
                return options_error(o, "--end-cancelled needs --exec, without --ordered");
        if (arg_share.worker.snooze_status > 0 && (!arg_share.worker.command || arg_ordered))
                return options_error(o, "--snooze-status needs --exec, without --ordered");
        if (arg_peek)
                return check_peek_options(o);
        if (!arg_share.worker.command && (options_has(o, 'P') || arg_share.worker.to))
                return options_error(o, "%s needs --exec", arg_share.worker.to ? "--to" : "-P");
        if (!is_shared()) {
                for (size_t i = 0; i < ELEMENTSOF(of_groups); i++)
                        if (options_has(o, of_groups[i].id))
                                return options_error(
                                        o, "--%s needs -g, without --single", of_groups[i].name);
                return 0;
        }

        if (arg_exit_at_end && arg_share.no_commit)
                return options_error(o, "-e cannot be used with --no-commit: use --idle or -n");
        for (size_t i = 0; i < ELEMENTSOF(of_alone); i++)
                if (options_has(o, of_alone[i].id) && !arg_ordered)
                        return options_error(o,
                                             "--%s cannot be used with -g unless --single is given",
                                             of_alone[i].name);
        return exclude_all(o, ARG_EXEC, of_printing, ELEMENTSOF(of_printing));
}

static int check_setting_options(const struct options *o) {
        SETTING_FOREACH(d, group_setting_defs) {
                const bool is_limit = d->flags & SETTING_LIMIT;

                if (arg_settings[d->key].value > 0 && (!is_shared() || (is_limit && arg_ordered)))
                        return options_error(o,
                                             "--%s needs -g, without --single%s or --peek",
                                             d->name,
                                             is_limit ? ", --ordered" : "");
        }
        return 0;
}

static int check_until_options(const struct options *o) {
        if (!arg_config.until)
                return 0;
        /* A member cannot choose its messages, and returning the later ones would count as failed attempts. */
        if (is_shared() || arg_peek)
                return options_error(
                        o,
                        "--until cannot be used with -g unless --single is given, because a group chooses the messages of its members");
        if (arg_from == DRMQ_FROM_TIME && arg_until.time_ms <= arg_from_value)
                return options_error(
                        o,
                        "--until must be later than --from. A time of day means its last occurrence; for a later one, add today or tomorrow");
        return 0;
}

static int check_options(const struct options *o) {
        static const int forms[] = { '0', 'f', ARG_JSON, ARG_FRAMED };
        static const int of_network[] = { 'g',        ARG_SINGLE,          ARG_READ_FROM,
                                          ARG_RACK,   ARG_COMMIT_INTERVAL, 'b',
                                          ARG_TIMEOUT };
        int r;

        for (size_t i = 0; i < ELEMENTSOF(forms); i++) {
                r = exclude_all(o, forms[i], forms + i + 1, ELEMENTSOF(forms) - i - 1);
                if (r < 0)
                        return r;
        }
        if (arg_dir) {
                r = exclude_all(o, ARG_DIR, of_network, ELEMENTSOF(of_network));
                if (r < 0)
                        return r;
        } else if (arg_uncommitted)
                return options_error(o, "--uncommitted needs --dir");
        if (arg_rack && arg_read_from != DRMQ_READ_ANY)
                return options_error(o, "--rack needs --read-from any");
        if (!arg_group && options_has(o, ARG_COMMIT_INTERVAL))
                return options_error(o, "--commit-interval needs --single and -g");
        if (options_has(o, ARG_ACK_AFTER) &&
            (!arg_group || arg_peek || arg_share.no_commit || arg_share.worker.to))
                return options_error(o,
                                     "--ack-after needs -g, without --peek, --no-commit or --to");
        r = options_exclude(o, ARG_CHECK, ARG_NO_CHECK) ?: check_setting_options(o) ?: check_until_options(o);
        if (r >= 0 && arg_ordered)
                r = check_ordered_options(o);
        return r < 0 ? r : check_group_options(o);
}

/* What stands on the command line as a topic. */
static int check_topic(const struct options *o, const char *topic) {
        if (arg_group && !arg_single && topic_is_pattern(topic)) {
                if (!topic_pattern_is_valid(topic))
                        return options_error(o, "'%s' is not a valid topic pattern", topic);
                return 0;
        }
        if (topic_is_pattern(topic) && topic_pattern_is_valid(topic))
                return options_error(o, "Topic pattern '%s' needs -g, without --single", topic);
        if (!topic_name_is_valid(topic))
                return options_error(
                        o, "'%.249s' is not a valid topic name: " TOPIC_NAME_RULE, topic);
        if (arg_share.worker.to && streq(topic, arg_share.worker.to))
                return options_error(
                        o,
                        "Topic %s is both an input and the --to topic, which would create a loop",
                        topic);
        return 0;
}

static int set_topics(const struct options *o, char **topics, size_t n) {
        if (n == 0)
                return options_error(o, "No topic given");
        for (size_t i = 0; i < n; i++) {
                int r = check_topic(o, topics[i]);

                if (r < 0)
                        return r;
                for (size_t j = 0; j < i; j++)
                        if (streq(topics[i], topics[j]))
                                return options_error(o, "Topic %s is named twice", topics[i]);
        }
        arg_topics = topics;
        arg_n_topics = n;
        return 0;
}

static bool is_address_list(const char *text) {
        struct address *addresses;
        size_t n;

        if (parse_address_list(text, /* default_port= */ 1, &addresses, &n) < 0)
                return false;
        address_array_free(addresses, n);
        return true;
}

/* Applies a key for the login or TLS. In a service with credentials, a relative path names one of those. */
static int apply_credential(struct options *o, int id, const char *value) {
        const char *directory = getenv("CREDENTIALS_DIRECTORY");
        _cleanup_(mem_freep) char *path = NULL;

        if (id == OPTION_TOKEN_FILE && arg_file.settings[WORKER_USER].value)
                return options_error(o, "A token cannot be used together with the key 'user'");
        if ((id == OPTION_USER && options_has(o, OPTION_TOKEN_FILE)) ||
            (id == OPTION_TOKEN_FILE && options_has(o, OPTION_USER)))
                return 0; /* the command line has chosen the other kind of login */
        if (id == OPTION_PASSWORD_FILE && !getenv("DRMQ_USER") &&
            !options_has(o, OPTION_TOKEN_FILE))
                return options_error(o, "A password needs the key 'user'");
        if (id != OPTION_USER && directory && value[0] != '/') {
                value = path = mem_asprintf("%s/%s", directory, value);
                if (!path)
                        return log_oom();
        }
        options_select(o, id);
        return options_export(o, id, value);
}

/* Applies one key of the file, unless the command line has set the same thing. */
static int apply_setting(struct options *o, enum worker_key key) {
        static const int ids[WORKER_N_KEYS] = {
                [WORKER_GROUP] = 'g',
                [WORKER_COMMAND] = ARG_EXEC,
                [WORKER_PARALLELISM] = 'P',
                [WORKER_BROKERS] = 'b',
                [WORKER_FROM] = ARG_FROM,
                [WORKER_TO] = ARG_TO,
                [WORKER_KEEP_HEADERS] = ARG_KEEP_HEADERS,
                [WORKER_STOP_TIMEOUT] = ARG_STOP_TIMEOUT,
                [WORKER_TIME_LIMIT] = ARG_TIME_LIMIT,
                [WORKER_SNOOZE_STATUS] = ARG_SNOOZE_STATUS,
                [WORKER_FEED] = ARG_FEED,
                [WORKER_END_CANCELLED] = ARG_END_CANCELLED,
                [WORKER_USER] = OPTION_USER,
                [WORKER_PASSWORD_FILE] = OPTION_PASSWORD_FILE,
                [WORKER_TOKEN_FILE] = OPTION_TOKEN_FILE,
                [WORKER_CA] = OPTION_CA,
                [WORKER_CERT] = OPTION_CERT,
                [WORKER_CERT_KEY] = OPTION_CERT_KEY,
        };
        const int id =
                key >= WORKER_SETTING ? ARG_SETTING + (int) (key - WORKER_SETTING) : ids[key];
        const char *value = arg_file.settings[key].value;
        bool is_on = true;

        if (key == WORKER_TOPIC)
                return o->n_args > 0 ? 0 : set_topics(o, arg_file.topics, arg_file.n_topics);
        if (key == WORKER_BROKERS && !is_address_list(value))
                return options_error(
                        o, "'%s' is not a list of addresses (host:port,unix:/path)", value);
        if ((key == WORKER_KEEP_HEADERS || key == WORKER_END_CANCELLED || key == WORKER_JOURNAL) &&
            parse_bool(value, &is_on) < 0)
                return options_error(o, "'%s' is not yes or no", value);
        if (key == WORKER_KEEP_HEADERS && is_on && !arg_share.worker.to)
                return options_error(o, "Headers can be kept only if the key 'to' is set");
        if (key == WORKER_JOURNAL) /* it has no option */
                arg_share.worker.uses_journal = is_on;
        if (key == WORKER_JOURNAL || !is_on || options_has(o, id))
                return 0;
        if (options_variable(id))
                return apply_credential(o, id, value);
        options_select(o, id);
        return parse_option(o, id, value);
}

static int apply_file(struct options *o) {
        char origin[PATH_MAX + 64];
        int r;

        r = worker_file_load(&arg_file, arg_file_path);
        /* The topics come last, because their check needs the other keys. */
        for (size_t i = 1; r >= 0 && i <= WORKER_N_KEYS; i++) {
                const enum worker_key key = (WORKER_TOPIC + i) % WORKER_N_KEYS;
                const struct worker_setting *s = &arg_file.settings[key];

                if (!s->value)
                        continue;
                (void) snprintf(
                        origin, sizeof(origin), "%s:%u: %s", arg_file_path, s->line, s->key);
                o->origin = origin;
                r = apply_setting(o, key);
        }
        o->origin = NULL;
        if (arg_stop_usec == 0)
                arg_stop_usec = STOP_TIMEOUT_OF_FILE_USEC;
        return r;
}

/* Checks that the command's use of $1 agrees with --feed. A command that does not get the value
 * would acknowledge jobs without doing them. Worse, an empty $1 turns `rm -rf "uploads/$1"` into
 * the removal of all uploads. */
static int check_argument(void) {
        const struct argument_use use = argument_use_of(arg_share.worker.command);
        const char *feed = arg_file_path ? "\"feed = arg\"" : "--feed=arg";
        const bool has_argument = arg_share.worker.feed == FEED_ARG;

        if (has_argument && !use.may_use)
                return log_error_errno(
                        -EINVAL,
                        "With %s, the value is passed only as $1, but the command never uses it. %s",
                        feed,
                        use.has_braces ? "Write \"$1\" instead of {}"
                                       : "Add \"$1\" to the command");
        if (!has_argument && use.needs)
                return log_error_errno(
                        -EINVAL,
                        "The command uses $1, $@ or $*, but has no argument. Add %s to pass the value as $1",
                        feed);
        if (use.has_braces)
                return log_error_errno(
                        -EINVAL,
                        "The {} in the command is not replaced. Add %s and write \"$1\" to pass the value, or put the braces in quotes",
                        feed);
        return 0;
}

static bool has_end(void) {
        return arg_exit_at_end || arg_config.until || arg_config.n_max != UINT64_MAX ||
               arg_config.idle_usec != USEC_INFINITY;
}

static int parse_argv(int argc, char **argv) {
        struct options o;
        const char *value;
        int id, r;

        list_options();
        options_init(&o, &program, argc, argv);
        while ((id = options_next(&o, &value)) > 0) {
                r = parse_option(&o, id, value);
                if (r < 0)
                        return r;
        }
        if (id < 0)
                return id;

        r = arg_file_path ? apply_file(&o) : 0;
        if (r >= 0 && !arg_topics)
                r = set_topics(&o, o.args, o.n_args);
        if (!options_has(&o, ARG_ACK_AFTER))
                arg_share.acks_on_write = arg_share.worker.command;
        arg_share.worker.checks =
                options_has(&o, ARG_CHECK) || (has_end() && !options_has(&o, ARG_NO_CHECK));
        if (r >= 0)
                r = check_options(&o);
        return r < 0 || !arg_share.worker.command ? r : check_argument();
}

/* With -e: where the partitions ended before they were subscribed to. */
static struct log_end {
        const char *topic;
        uint32_t partition;
        uint64_t offset;
} *log_ends;
static size_t n_log_ends, n_log_ends_allocated;

/* Who follows waits for a topic that is still to come; who reads to an end has misspelt it. */
static bool waits_for_topics(void) {
        return !arg_exit_at_end && !arg_config.until && arg_config.n_max == UINT64_MAX;
}

static int note_log_ends(const char *topic, const struct drmq_topic_info *info) {
        if (!grow(log_ends, n_log_ends_allocated, n_log_ends + info->n_partitions))
                return log_oom();
        for (size_t i = 0; i < info->n_partitions; i++)
                log_ends[n_log_ends++] = (struct log_end){ topic,
                                                           info->partitions[i].number,
                                                           info->partitions[i].next_offset };
        return 0;
}

/* Only an open transaction makes the end that -e stops at lower than the end of the log before it. */
static void warn_of_open_transaction(drmq_consumer *k) {
        for (const struct log_end *e = log_ends; e && e < log_ends + n_log_ends; e++) {
                uint64_t position;

                if (drmq_consumer_position(k, e->topic, e->partition, &position) < 0 ||
                    position >= e->offset)
                        continue;
                log_warning("Stopped at offset %" PRIu64 " of %s/%" PRIu32
                            ", because an open transaction holds back the later messages",
                            position,
                            e->topic,
                            e->partition);
                return;
        }
}

/* What has to be known of a topic before it is subscribed. Return: 0; EXIT_USAGE or a negative
 * errno, logged. */
static int look_at(const char *topic) {
        const struct drmq_topic_info *info;
        int r;

        r = drmq_topic_describe(client, topic, &info);
        if (r == -ENOENT && waits_for_topics()) {
                log_info("Topic %s does not exist; waiting for it", topic);
                return 0;
        }
        if (r == -ENOENT)
                return log_error_errno(r, "Topic %s does not exist", topic);
        if (r == -ECANCELED && interrupt_count() > 0)
                return r;
        if (r < 0)
                return connect_error(client, r, "Cannot receive from %s", topic);

        if (arg_from == DRMQ_FROM_OFFSET && arg_n_partitions == 0 && info->n_partitions > 1) {
                log_error(
                        "Topic %s has %zu partitions: an offset needs --partition; see drmq-recv --help",
                        topic,
                        info->n_partitions);
                return EXIT_USAGE;
        }
        if (arg_config.until)
                return until_add_topic(&arg_until, topic, /* is_final= */ arg_exit_at_end);
        return arg_exit_at_end ? note_log_ends(topic, info) : 0;
}

static int subscribe(drmq_consumer *k) {
        enum drmq_from from = arg_group && !arg_has_from ? DRMQ_FROM_POSITION : arg_from;
        int r;

        arg_until.client = client;
        arg_until.consumer = k;
        arg_until.partitions = arg_partitions;
        arg_until.n_partitions = arg_n_partitions;
        arg_until.awaits_transactions = !arg_group;
        for (size_t i = 0; i < arg_n_topics; i++) {
                r = look_at(arg_topics[i]);
                if (r != 0)
                        return r;
        }
        /* If a bound lies beyond the start of an open transaction, the consumer must not stop at
         * its end, because that end is the start of the transaction. */
        r = arg_until.is_held ? drmq_consumer_set_stop_at_end(k, false) : 0;
        if (r < 0)
                return connect_error(client, r, "Cannot set up the consumer");
        for (size_t i = 0; i < arg_n_topics; i++) {
                r = drmq_consumer_subscribe(
                        k, arg_topics[i], arg_partitions, arg_n_partitions, from, arg_from_value);
                if (r < 0)
                        return connect_error(client, r, "Cannot receive from %s", arg_topics[i]);
                r = arg_config.until && arg_until.awaits_transactions && from == DRMQ_FROM_TIME
                            ? until_seek_start(&arg_until, arg_topics[i], arg_from_value)
                            : 0;
                if (r < 0)
                        return r;
                if (from == DRMQ_FROM_LAST)
                        last_seek(client,
                                  k,
                                  arg_topics[i],
                                  arg_partitions,
                                  arg_n_partitions,
                                  (uint64_t) arg_from_value,
                                  arg_timeout_usec);
        }
        return 0;
}

static int configure(drmq_consumer *k) {
        int r = 0;

        if (arg_peek) /* what is gone is nobody's to do */
                r = drmq_consumer_set_out_of_range(k, DRMQ_OUT_OF_RANGE_BEGINNING);
        else if (arg_group)
                r = drmq_consumer_set_group(k, arg_group);
        if (r >= 0)
                r = drmq_consumer_set_stop_at_end(k, arg_exit_at_end);
        if (r >= 0)
                r = drmq_consumer_set_read_from(k, arg_read_from, arg_read_node);
        if (r >= 0)
                r = drmq_consumer_set_rack(k, arg_rack);
        if (r >= 0)
                r = drmq_consumer_set_wait_for_topic(k, waits_for_topics());
        return r;
}

static int run_directory(void) {
        if (arg_from == DRMQ_FROM_LAST && arg_from_value > 0)
                log_notice(
                        "With --dir, --from -%" PRIi64
                        " counts offsets, which transaction markers and removed messages also take up",
                        arg_from_value);
        return directory_run(&(struct directory_config){
                .output = &arg_config,
                .dir = arg_dir,
                .topics = arg_topics,
                .n_topics = arg_n_topics,
                .partitions = arg_partitions,
                .n_partitions = arg_n_partitions,
                .from = arg_from,
                .from_value = arg_from_value,
                .exit_at_end = arg_exit_at_end ||
                               (arg_config.until && until_has_passed(arg_until.time_ms)),
                .waits_for_topics = waits_for_topics(),
                .uncommitted = arg_uncommitted,
        });
}

static int run_shared(void) {
        int r = arg_stop_usec > 0 ? interrupt_repeat(arg_stop_usec, STOP_KILL_USEC) : 0;

        if (r < 0)
                return log_error_errno(r, "Cannot create the timer for --stop-timeout: %m");

        arg_share.format = &arg_format;
        arg_share.group = arg_share.worker.group = arg_group;
        arg_share.is_from_file = arg_file_path;
        arg_share.exit_at_end = arg_exit_at_end;
        arg_share.topics = (struct subscription_config){
                .topics = arg_topics,
                .n_topics = arg_n_topics,
                .from = arg_from,
                .from_value = arg_from_value,
                .to = arg_share.worker.to,
                .timeout_usec = arg_timeout_usec,
                .waits = waits_for_topics(),
        };
        arg_share.worker.timeout_usec = arg_timeout_usec;
        arg_share.worker.has_end = arg_exit_at_end || arg_config.idle_usec != USEC_INFINITY;
        arg_share.n_max = arg_config.n_max;
        arg_share.idle_usec = arg_config.idle_usec;
        arg_share.fail_if_empty = arg_config.fail_if_empty;
        arg_share.progress = arg_config.progress;
        r = arg_has_from ? group_options_check_from(client, &arg_share, has_end() && !arg_file_path)
                         : 0;
        if (r == 0 && !arg_ordered)
                r = group_options_apply(client, &arg_share, arg_settings);
        if (r != 0)
                return r == -ECANCELED && interrupt_count() > 0 ? EXIT_DONE : r;
        return arg_ordered ? ordered_run(client, arg_brokers, arg_config.commit_usec, &arg_share)
                           : share_run(client, &arg_share);
}

/* What is read is what the group has not done yet; it commits nothing. */
static int subscribe_to_peek(drmq_consumer *k, struct peek **ret) {
        const struct peek_config config = {
                .group = arg_group,
                .topics = arg_topics,
                .n_topics = arg_n_topics,
                .partitions = arg_partitions,
                .n_partitions = arg_n_partitions,
        };

        return peek_new(&config, client, k, ret);
}

static int run(void) {
        struct peek *peek = NULL;
        drmq_consumer *k;
        int r;

        if (arg_dir)
                return run_directory();

        if (arg_file_path)
                connect_as_service();
        r = connect_new(arg_brokers, arg_timeout_usec, &client);
        /* The settings are valid. The service is ready even if no node is reachable yet. */
        if (arg_file_path && (r >= 0 || r == -ENOTCONN))
                service_start();
        if (r < 0)
                return r == -EINVAL ? EXIT_USAGE : r;
        if (arg_file_path)
                client_set_pulse(client, service_pulse);
        if (is_shared())
                return run_shared();
        r = drmq_consumer_new(client, &k);
        if (r < 0)
                return connect_error(client, r, "Cannot create a consumer");

        r = configure(k);
        if (r < 0)
                (void) connect_error(client, r, "Cannot set up the consumer");
        else if (arg_peek)
                r = subscribe_to_peek(k, &peek);
        else
                r = subscribe(k);
        arg_config.topics = arg_topics;
        arg_config.n_topics = arg_peek ? 0 : arg_n_topics;
        arg_config.timeout_usec = arg_timeout_usec;
        arg_config.peek = peek;
        arg_config.acks_on_write = arg_share.acks_on_write;
        arg_config.group = arg_peek ? NULL : arg_group;
        if (r == -ECANCELED && interrupt_count() > 0)
                r = EXIT_DONE;
        else if (r == 0)
                r = receiver_run(client, k, &arg_config);
        if ((r == EXIT_DONE || r == EXIT_NOTHING) && drmq_consumer_is_at_end(k))
                warn_of_open_transaction(k);
        log_ends = mem_free(log_ends);
        until_done(&arg_until);
        peek_free(peek);
        drmq_consumer_free(k);
        return r;
}

int main(int argc, char **argv) {
        drmq_client *c;
        int r;

        log_setup("drmq-recv", LOG_INFO);
        r = interrupt_setup(on_signal);
        if (r < 0)
                return exit_code_of(log_error_errno(r, "Cannot set up signal handling: %m"));

        r = parse_argv(argc, argv);
        if (r >= 0)
                r = exit_code_of(run());
        else
                r = options_exit_code(r);

        c = TAKE_PTR(client);
        drmq_client_free(c);
        format_done(&arg_format);
        worker_file_done(&arg_file);
        return ending_exit(&ending, has_end(), r);
}

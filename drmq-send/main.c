/* SPDX-License-Identifier: Apache-2.0 */

/* drmq-send: lines in, messages out. Options and what they exclude; the work is in sources.c and
 * sender.c. */

#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/runs.h"
#include "base/text/parse.h"
#include "base/text/plural.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/options.h"
#include "cli/rate.h"
#include "cli/writer.h"
#include "drmq-send/sources.h"

enum {
        ARG_FILE = OPTION_LONG(0),
        ARG_JSON,
        ARG_IGNORE_TOPIC,
        ARG_FRAMED,
        ARG_SKIP,
        ARG_PARTITION,
        ARG_PARTITIONER,
        ARG_ACKS,
        ARG_LINGER,
        ARG_BATCH,
        ARG_RATE,
        ARG_DELAY,
        ARG_AT,
        ARG_TTL,
        ARG_PRIORITY,
        ARG_TASK,
        ARG_ID,
        ARG_UNTIL_FINISHED,
        ARG_REPLACE,
        ARG_MAX_WAIT,
        ARG_TOMBSTONE,
        ARG_ATOMIC,
        ARG_TRANSACTION_TIMEOUT,
        ARG_OFFSETS,
        ARG_KEEP_RESULT,
        ARG_WAIT_RESULT,
        ARG_RESULT_GROUP,
        ARG_PROGRESS,
        ARG_TIMEOUT,
};

/* A hundred years: longer is a mistake, and sums of times stay in range. */
#define DELAY_MAX_USEC (36500 * USEC_PER_DAY)
#define KEEP_RESULT_MS_DEFAULT INT64_C(3600000)

static const struct option_spec options[] = {
        { '0', "null", NULL, "split the input at NUL instead of newline", NULL },
        { 'D', "delimiter", "STR", "split the input at STR, which may contain C escapes", NULL },
        { ARG_FILE, "file", NULL, "send each FILE argument as one message", NULL },
        { ARG_JSON,
          "json",
          NULL,
          "read JSON objects: one per line, pretty-printed, or in an array",
          NULL },
        { ARG_IGNORE_TOPIC,
          "ignore-topic",
          NULL,
          "with --json: send everything to TOPIC, even if an object names another topic",
          NULL },
        { ARG_FRAMED,
          "framed",
          NULL,
          "read messages with a 4-byte big-endian length prefix",
          NULL },
        { ARG_SKIP, "skip", "N", "skip the first N messages of the input, to resume a run", NULL },
        { 'k', "key", "KEY", "set the key of every message", NULL },
        { 'K',
          "key-separator",
          "SEP",
          "split each message into key and value at the first SEP",
          NULL },
        { 'H', "header", "NAME=VALUE", "add a header; may be repeated", NULL },
        { ARG_TOMBSTONE, "tombstone", NULL, "send a tombstone for each key in the input", NULL },
        { ARG_PARTITION, "partition", "N", "send to this partition", NULL },
        { ARG_PARTITIONER,
          "partitioner",
          "RULE",
          "how keys map to partitions: murmur2 (default), crc32 or round-robin",
          "murmur2|crc32|round-robin" },
        { 'z',
          "compress",
          "CODEC",
          "compress batches: none (default), gzip, snappy, lz4 or zstd",
          "none|gzip|snappy|lz4|zstd" },
        { ARG_ACKS,
          "acks",
          "LEVEL",
          "acknowledgement to wait for: all or -1 (a quorum; default), leader or 1, none or 0",
          "all|leader|none" },
        { ARG_LINGER, "linger", "TIME", "wait up to TIME to fill a batch (default 5ms)", NULL },
        { ARG_BATCH, "batch", "SIZE", "send a batch when it reaches SIZE (default 256K)", NULL },
        { ARG_RATE,
          "rate",
          "N[/s|/min|/h]",
          "send at most N messages per second, minute or hour",
          NULL },
        { ARG_DELAY, "delay", "TIME", "delay delivery to consumer groups by TIME", NULL },
        { ARG_AT, "at", "WHEN", "delay delivery to consumer groups until WHEN", NULL },
        { ARG_TTL, "ttl", "TIME", "do not deliver messages that are older than TIME", NULL },
        { ARG_PRIORITY,
          "priority",
          "N",
          "0 (default) to 3; lease groups get a higher priority first",
          NULL },
        { ARG_TASK, "task", "NAME", "name the jobs in the journal, the history and metrics", NULL },
        { ARG_ID,
          "id",
          "ID",
          "store the message once, however often it is sent with this ID",
          NULL },
        { ARG_UNTIL_FINISHED,
          "until-finished",
          NULL,
          "an id is a duplicate only while its job is unfinished",
          NULL },
        { ARG_REPLACE,
          "replace",
          NULL,
          "replace the waiting job with the same id, or follow the running one",
          NULL },
        { ARG_MAX_WAIT,
          "max-wait",
          "TIME",
          "with --replace: put a job off for at most TIME in all",
          NULL },
        { ARG_ATOMIC, "atomic", NULL, "store all of the input or none of it", NULL },
        { ARG_TRANSACTION_TIMEOUT,
          "transaction-timeout",
          "TIME",
          "with --atomic: abort a transaction that takes longer than TIME (default 1m)",
          NULL },
        { ARG_OFFSETS,
          "offsets",
          NULL,
          "print the topic, partition and offset of each message once it is stored",
          NULL },
        { ARG_KEEP_RESULT,
          "keep-result",
          "TIME",
          "have workers store the result of each job for TIME",
          NULL },
        { ARG_WAIT_RESULT, "wait-result", NULL, "wait for each job, and print its result", NULL },
        { ARG_RESULT_GROUP,
          "result-group",
          "GROUP",
          "the group that decides the result (default: workers; see drmq(7))",
          NULL },
        { ARG_PROGRESS, "progress", NULL, "show rates and totals on stderr", NULL },
        { 'b', "brokers", "LIST", "broker addresses: host:port,unix:/path,...", NULL },
        OPTIONS_TLS,
        OPTIONS_LOGIN,
        { ARG_TIMEOUT,
          "timeout",
          "TIME",
          "fail if a message is not acknowledged within TIME (default 30s)",
          NULL },
        OPTIONS_COMMON,
};

static const struct program program = {
        .name = "drmq-send",
        .usage = "[OPTION]... TOPIC [MESSAGE...]\n"
                 "--file [OPTION]... TOPIC FILE...",
        .summary =
                "Send each MESSAGE, each FILE, or each line of stdin to TOPIC. With the default\n"
                "settings, exit status 0 means that every message is stored exactly once and\n"
                "synced to disk.",
        .options = options,
        .n_options = ELEMENTSOF(options),
};

static const char *arg_brokers;
static const char *arg_topic;
static const char *arg_key;
static bool arg_tombstone;
static bool arg_file, arg_json, arg_ignore_topic, arg_null, arg_framed, arg_has_delimiter;
static char *arg_delimiter, *arg_key_separator;
static size_t arg_n_delimiter, arg_n_key_separator;
static struct drmq_header *arg_headers;
static size_t arg_n_headers, arg_n_headers_allocated;
static size_t arg_n_given_headers; /* with -H; they come first */
static uint32_t arg_partition = DRMQ_PARTITION_ANY;
static usec_t arg_timeout_usec = CONNECT_TIMEOUT_USEC;
static struct resume resume = { .line = 1 };
static struct sender_config arg_config = { .linger_usec = USEC_INFINITY, .resume = &resume };
static char **arg_messages;
static size_t arg_n_messages;
static int64_t arg_keep_result_ms;
static char arg_result_group[sizeof(RESULT_HEADER_GROUP) + TOPIC_NAME_MAX + 1]; /* as a header */
static char arg_task[sizeof(TASK_HEADER) + RUN_TEXT_MAX + 1];                   /* as a header */
static usec_t arg_wait_result_usec = USEC_INFINITY;
static struct results results;
static volatile sig_atomic_t awaits_results;

/* The second signal interrupts it; with --atomic, the first does. */
static drmq_client *client;

static void on_signal(unsigned n) {
        if ((n > 1 || arg_config.is_atomic || awaits_results) && client)
                drmq_client_interrupt(client);
}

static int parse_bytes(
        const struct options *o, const char *option, const char *value, char **ret, size_t *ret_n) {
        char *bytes;
        int r;

        r = parse_escapes(value, &bytes, ret_n);
        if (r == -ENOMEM)
                return log_oom();
        if (r < 0)
                return options_error(o, "Option %s: '%s' has an unknown escape", option, value);
        if (*ret_n == 0) {
                mem_free(bytes);
                return options_error(o, "Option %s must not be empty", option);
        }
        mem_free(*ret);
        *ret = bytes;
        return 0;
}

/* Names are texts; values may be any bytes that an argument can hold. */
static int parse_header(const struct options *o, const char *value) {
        const char *equals = strchr(value, '=');
        struct drmq_header h = { 0 };
        char *name;

        if (!equals || equals == value)
                return options_error(o, "Option -H/--header: '%s' is not NAME=VALUE", value);
        if (!utf8_is_valid(value, (size_t) (equals - value)))
                return options_error(o, "Option -H/--header: the name is not UTF-8");

        if (!grow(arg_headers, arg_n_headers_allocated, arg_n_headers + 1))
                return log_oom();
        name = mem_strndup(value, (size_t) (equals - value));
        if (!name)
                return log_oom();
        h.name = name;
        h.value = equals + 1;
        h.value_size = strlen(equals + 1);
        arg_headers[arg_n_headers++] = h;
        return 0;
}

/* A duration, as milliseconds; what is shorter than one is one. */
static int parse_milliseconds(const struct options *o, const char *value, int64_t *ret_ms) {
        usec_t usec;
        int r;

        r = options_delay(o, value, &usec);
        if (r < 0)
                return r;
        if (usec == 0 || usec > DELAY_MAX_USEC)
                return options_error(o,
                                     "Option --%s: '%s' is not between 1ms and 100 years",
                                     o->current->name,
                                     value);
        *ret_ms = (int64_t) MAX(usec / USEC_PER_MSEC, (usec_t) 1);
        return 0;
}

static int parse_at(const struct options *o, const char *value) {
        int r;

        r = parse_nearest_time_ms(value, now_wall_ms(), 1, &arg_config.times.deliver_at_ms);
        if (r < 0 || arg_config.times.deliver_at_ms <= 0)
                return options_error(
                        o, "Option --at: '%s' is not a time such as 2026-12-24T08:00:00Z", value);
        return 0;
}

static int parse_option(struct options *o, int id, const char *value) {
        static const char *const codecs[] = { "none", "gzip", "snappy", "lz4", "zstd", NULL };
        /* The three levels of enum drmq_acks by name, then by Kafka's numbers. */
        static const char *const acks[] = { "all", "leader", "none", "-1", "1", "0", NULL };
        static const char *const partitioners[] = { "murmur2", "crc32", "round-robin", NULL };
        uint64_t v;
        unsigned which;
        int r;

        if ((id == 'k' || id == ARG_PARTITION || id == ARG_ID) &&
            options_refuse_change(o, value) < 0)
                return -EINVAL;
        switch (id) {
        case '0':
                arg_null = true;
                return 0;
        case 'D':
                arg_has_delimiter = true;
                return parse_bytes(o, "-D/--delimiter", value, &arg_delimiter, &arg_n_delimiter);
        case ARG_FILE:
                arg_file = true;
                return 0;
        case ARG_JSON:
                arg_json = true;
                return 0;
        case ARG_IGNORE_TOPIC:
                arg_ignore_topic = true;
                return 0;
        case ARG_FRAMED:
                arg_framed = true;
                return 0;
        case ARG_SKIP:
                return options_uint(o, value, 0, INT64_MAX, &resume.n_skip);
        case 'k':
                arg_key = value;
                return 0;
        case ARG_TOMBSTONE:
                arg_tombstone = true;
                return 0;
        case 'K':
                return parse_bytes(
                        o, "-K/--key-separator", value, &arg_key_separator, &arg_n_key_separator);
        case 'H':
                return parse_header(o, value);
        case ARG_PARTITION:
                r = options_uint(o, value, 0, DRMQ_PARTITION_ANY - 1, &v);
                if (r >= 0)
                        arg_partition = (uint32_t) v;
                return r;
        case ARG_PARTITIONER:
                r = options_choice(o, value, partitioners, &which);
                if (r >= 0)
                        arg_config.partitioner = (enum drmq_partitioner) which;
                return r;
        case 'z':
                r = options_choice(o, value, codecs, &which);
                if (r >= 0)
                        arg_config.codec = (enum drmq_codec) which;
                return r;
        case ARG_ACKS:
                r = options_choice(o, value, acks, &which);
                if (r >= 0)
                        arg_config.acks = (enum drmq_acks)(which % 3);
                return r;
        case ARG_LINGER:
                r = options_delay(o, value, &arg_config.linger_usec);
                if (r >= 0 && arg_config.linger_usec >= USEC_PER_DAY)
                        return options_error(
                                o, "Option --linger: '%s' must be less than one day", value);
                return r;
        case ARG_BATCH:
                return options_size(o, value, 1 << 10, 8 << 20, &arg_config.batch_bytes);
        case ARG_RATE:
                return options_rate(o, value, &arg_config.rate);
        case ARG_DELAY:
                return parse_milliseconds(o, value, &arg_config.times.delay_ms);
        case ARG_AT:
                return parse_at(o, value);
        case ARG_TTL:
                return parse_milliseconds(o, value, &arg_config.times.ttl_ms);
        case ARG_PRIORITY:
                r = options_uint(o, value, 0, DRMQ_PRIORITY_MAX, &v);
                if (r >= 0)
                        arg_config.priority = (unsigned) v;
                return r;
        case ARG_TASK:
                if (!*value || strlen(value) > RUN_TEXT_MAX || !utf8_is_valid(value, strlen(value)))
                        return options_error(
                                o, "Option --task must have 1 to %u bytes of UTF-8", RUN_TEXT_MAX);
                (void) snprintf(arg_task, sizeof(arg_task), TASK_HEADER "=%s", value);
                return 0;
        case ARG_ID:
                if (!*value || strlen(value) > DRMQ_ID_MAX)
                        return options_error(o, "Option --id must have 1 to %u bytes", DRMQ_ID_MAX);
                arg_config.id = value;
                return 0;
        case ARG_UNTIL_FINISHED:
                arg_config.until_finished = true;
                return 0;
        case ARG_REPLACE:
                arg_config.replace.replaces = true;
                return 0;
        case ARG_MAX_WAIT:
                return parse_milliseconds(o, value, &arg_config.replace.max_wait_ms);
        case ARG_ATOMIC:
                arg_config.is_atomic = true;
                return 0;
        case ARG_TRANSACTION_TIMEOUT:
                return options_duration(o, value, &arg_config.transaction_timeout_usec);
        case ARG_OFFSETS:
                arg_config.has_offsets = true;
                return 0;
        case ARG_KEEP_RESULT:
                return parse_milliseconds(o, value, &arg_keep_result_ms);
        case ARG_RESULT_GROUP:
                if (!group_name_is_valid(value))
                        return options_error(
                                o,
                                "Option --result-group needs the name of a group: " GROUP_NAME_RULE);
                (void) snprintf(arg_result_group,
                                sizeof(arg_result_group),
                                RESULT_HEADER_GROUP "=%s",
                                value);
                return 0;
        case ARG_WAIT_RESULT:
                arg_config.results = &results;
                return 0;
        case ARG_PROGRESS:
                arg_config.progress = PROGRESS_ALWAYS;
                return 0;
        case 'b':
                arg_brokers = value;
                return 0;
        case ARG_TIMEOUT:
                return options_duration(o, value, &arg_timeout_usec);
        default:
                assert(false);
                return -EINVAL;
        }
}

/* What makes no sense together. */
static int check_options(const struct options *o) {
        static const int pairs[][2] = {
                { '0', 'D' },
                { '0', ARG_FILE },
                { '0', ARG_JSON },
                { '0', ARG_FRAMED },
                { 'D', ARG_FILE },
                { 'D', ARG_JSON },
                { 'D', ARG_FRAMED },
                { ARG_FILE, ARG_JSON },
                { ARG_FILE, ARG_FRAMED },
                { ARG_FILE, 'K' },
                { ARG_JSON, ARG_FRAMED },
                { ARG_JSON, 'K' },
                { 'k', 'K' },
                { ARG_DELAY, ARG_AT },
                { ARG_TOMBSTONE, 'K' },
                { ARG_TOMBSTONE, ARG_JSON },
                { ARG_TOMBSTONE, ARG_FILE },
                { ARG_ID, ARG_JSON },
                { ARG_ID, ARG_ATOMIC },
                { ARG_ID, 'z' },
        };
        int r;

        for (size_t i = 0; i < ELEMENTSOF(pairs); i++) {
                r = options_exclude(o, pairs[i][0], pairs[i][1]);
                if (r < 0)
                        return r;
        }

        if (arg_config.acks == DRMQ_ACKS_NONE && arg_config.has_offsets)
                return options_error(o, "--offsets cannot be used with --acks=none");
        if (arg_config.acks == DRMQ_ACKS_NONE && arg_config.is_atomic)
                return options_error(o, "--atomic cannot be used with --acks=none");
        if (arg_n_messages > 0 && (arg_null || arg_has_delimiter || arg_json || arg_framed))
                return options_error(
                        o,
                        "Unexpected argument '%s': -0, -D, --json and --framed read messages from stdin",
                        arg_messages[0]);
        if (arg_tombstone && arg_key &&
            (arg_n_messages > 0 || arg_null || arg_has_delimiter || arg_framed))
                return options_error(
                        o, "--tombstone takes the key from -k or from the input, not from both");
        if (arg_config.id && arg_n_messages > 1)
                return options_error(o, ONE_ID_ERROR);
        if (arg_config.until_finished && !arg_config.id && !arg_json)
                return options_error(o, "--until-finished needs --id, or --json with \"dedup_id\"");
        if (arg_config.replace.replaces && !arg_config.id && !arg_json)
                return options_error(o, "--replace needs --id, or --json with \"dedup_id\"");
        if (arg_config.replace.replaces && arg_config.until_finished)
                return options_error(o, "--replace and --until-finished cannot be used together");
        if (options_has(o, ARG_MAX_WAIT) && !arg_config.replace.replaces)
                return options_error(o, "--max-wait needs --replace");
        if (options_has(o, ARG_TRANSACTION_TIMEOUT) && !arg_config.is_atomic)
                return options_error(o, "--transaction-timeout needs --atomic");
        if (arg_ignore_topic && !arg_json)
                return options_error(o, "--ignore-topic needs --json");
        if (arg_file && arg_n_messages == 0)
                return options_error(o, "--file needs at least one file name");
        return 0;
}

static int ask_for_results(const struct options *o) {
        static char header[sizeof(RESULT_HEADER_KEEP) + 32];

        if (!arg_config.results && arg_keep_result_ms == 0)
                return arg_result_group[0]
                               ? options_error(
                                         o, "--result-group needs --keep-result or --wait-result")
                               : 0;
        if (arg_config.results && arg_config.acks == DRMQ_ACKS_NONE)
                return options_error(o, "--wait-result cannot be used with --acks=none");
        if ((uint64_t) arg_keep_result_ms > RESULT_KEEP_MS_MAX)
                return options_error(o, "Option --keep-result must be at most 30 days");
        if (options_has(o, ARG_TIMEOUT))
                arg_wait_result_usec = arg_timeout_usec;
        (void) snprintf(header,
                        sizeof(header),
                        RESULT_HEADER_KEEP "=%" PRIi64,
                        arg_keep_result_ms ?: KEEP_RESULT_MS_DEFAULT);
        return parse_header(o, header)
                       ?: arg_result_group[0] ? parse_header(o, arg_result_group)
                                              : 0;
}

static int parse_argv(int argc, char **argv) {
        struct options o;
        const char *value;
        int id, r;

        options_init(&o, &program, argc, argv);
        while ((id = options_next(&o, &value)) > 0) {
                r = parse_option(&o, id, value);
                if (r < 0)
                        return r;
        }
        if (id < 0)
                return id;

        if (o.n_args == 0)
                return options_error(&o, "No topic given");
        arg_topic = o.args[0];
        if (!topic_name_is_valid(arg_topic))
                return options_error(
                        &o, "'%.249s' is not a valid topic name: " TOPIC_NAME_RULE, arg_topic);
        arg_messages = o.args + 1;
        arg_n_messages = o.n_args - 1;
        arg_n_given_headers = arg_n_headers;
        r = check_options(&o);
        if (r >= 0 && arg_task[0])
                r = parse_header(&o, arg_task);
        return r < 0 ? r : ask_for_results(&o);
}

/* What the bar goes up to: messages, files, or bytes of a file that is stdin; 0: nobody knows. */
static uint64_t total(void) {
        struct stat st;
        off_t pos;

        if (arg_n_messages > 0)
                return arg_n_messages;
        if (fstat(STDIN_FILENO, &st) < 0 || !S_ISREG(st.st_mode))
                return 0;
        pos = lseek(STDIN_FILENO, 0, SEEK_CUR);
        return pos >= 0 && pos < st.st_size ? (uint64_t) (st.st_size - pos) : 0;
}

static int send_all(struct sender *s) {
        struct source src = {
                .message = {
                        .topic = arg_topic,
                        .partition = arg_partition,
                        .key = arg_key,
                        .key_size = arg_key ? strlen(arg_key) : 0,
                        .headers = arg_headers,
                        .n_headers = arg_n_headers,
                },
                .delimiter = "\n",
                .n_delimiter = 1,
                .is_json = arg_json,
                .program = &program,
                .n_job_headers = arg_n_headers - arg_n_given_headers,
                .is_tombstone = arg_tombstone,
                .ignore_topic = arg_ignore_topic,
                .key_separator = arg_key_separator,
                .n_key_separator = arg_n_key_separator,
                .unit = "Line",
        };

        if (arg_tombstone && arg_key)
                return source_send_arguments(&src, s, (char *[]){ (char *) arg_key }, 1);
        if (arg_file)
                return source_send_files(&src, s, arg_messages, arg_n_messages);
        if (arg_n_messages > 0)
                return source_send_arguments(&src, s, arg_messages, arg_n_messages);

        if (arg_null)
                src.delimiter = "";
        if (arg_has_delimiter) {
                src.delimiter = arg_delimiter;
                src.n_delimiter = arg_n_delimiter;
        }
        if (arg_framed)
                src.n_delimiter = 0;
        if (arg_null || arg_has_delimiter || arg_framed)
                src.unit = "Message";
        return source_send_stream(&src, s, STDIN_FILENO);
}

static const char *input_unit(void) {
        if (arg_file)
                return "file";
        if (arg_json)
                return "object";
        return arg_n_messages > 0 || arg_null || arg_has_delimiter || arg_framed ? "message"
                                                                                 : "line";
}

/* Otherwise a wrong --skip would report success for an input of which nothing was sent. */
static int check_skip(void) {
        if (resume.n_taken >= resume.n_skip)
                return EXIT_DONE;
        log_error("Nothing was sent: --skip is %" PRIu64 ", but the input has only %" PRIu64 " %s",
                  resume.n_skip,
                  resume.n_taken,
                  plural(resume.n_taken, "message", "messages"));
        return EXIT_USAGE;
}

static int run(void) {
        struct sender s;
        int r;

        r = connect_new(arg_brokers, arg_timeout_usec, &client);
        if (r < 0)
                return r == -EINVAL ? EXIT_USAGE : r;

        interrupt_on_hangup();
        arg_config.total = total();
        r = sender_init(&s, client, &arg_config);
        if (r >= 0) {
                r = send_all(&s);
                source_check_separator(&s);
                r = sender_finish(&s, r);
        }
        sender_done(&s);
        if (r == EXIT_DONE)
                r = check_skip();
        if (r == EXIT_DONE && arg_config.results) {
                awaits_results = true;
                interrupt_hold(false);
                r = results_print(&results, client, arg_wait_result_usec);
        }
        results_done(&results);
        return r;
}

static void forget_arguments(void) {
        for (size_t i = 0; i < arg_n_headers; i++)
                mem_free((char *) arg_headers[i].name);
        arg_headers = mem_free(arg_headers);
        arg_delimiter = mem_free(arg_delimiter);
        arg_key_separator = mem_free(arg_key_separator);
}

int main(int argc, char **argv) {
        drmq_client *c;
        int r;

        log_setup("drmq-send", LOG_INFO);
        r = interrupt_setup(on_signal);
        if (r < 0)
                return exit_code_of(log_error_errno(r, "Cannot set up signal handling: %m"));

        r = parse_argv(argc, argv);
        if (r >= 0) {
                resume.unit = input_unit();
                r = exit_code_of(run());
                if (r != EXIT_DONE && r != EXIT_USAGE)
                        resume_report(&resume);
        } else
                r = options_exit_code(r);

        c = TAKE_PTR(client);
        drmq_client_free(c);
        forget_arguments();
        return interrupt_exit(r);
}

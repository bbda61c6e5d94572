/* SPDX-License-Identifier: Apache-2.0 */

/* drmq-snapshot: back up a cluster or a node, and bring it back. The verbs and their options. */

#include "snapshot/backup-status.h"
#include "base/fs.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/setting-option.h"
#include "cli/verbs.h"
#include "drmq-snapshot/bucket.h"
#include "drmq-snapshot/tool.h"
#include "state/cluster/cluster.h"

enum {
        ARG_JSON = OPTION_LONG(0),
        ARG_TABLE,
        ARG_LEVEL,
        ARG_ENDPOINT,
        ARG_REGION,
        ARG_CREDENTIALS_FILE,
        ARG_TIMEOUT,
};

#define LEVEL_MAX 19u
#define KEEP_DEFAULT 7u

static const struct option_spec options[] = {
        { ARG_ENDPOINT, "endpoint", "URL", "the service for s3:// URLs", NULL },
        { ARG_REGION, "region", "NAME", "the region of the bucket", NULL },
        { ARG_CREDENTIALS_FILE,
          "credentials-file",
          "FILE",
          "read the keys for the bucket from FILE",
          NULL },
        { ARG_JSON, "json", NULL, "print JSON, one object per line", NULL },
        { ARG_TABLE, "table", NULL, "print headers and units, even in a pipe", NULL },
        { 'b', "brokers", "LIST", "broker addresses: host:port,unix:/path,...", NULL },
        OPTIONS_TLS,
        OPTIONS_LOGIN,
        { ARG_TIMEOUT, "timeout", "TIME", "give up after TIME (default 30s)", NULL },
        OPTIONS_COMMON,
};

static struct tool arg_tool = { .timeout_usec = CONNECT_TIMEOUT_USEC, .n_keep = KEEP_DEFAULT };

/* clang-format off */
#define OPTION_LEVEL { "level", "N", "zstd compression level, 1 (default) to 19", .id = ARG_LEVEL }
#define OPTION_BUCKET { "bucket", "URL", "check the cold data at URL", .text = &arg_tool.bucket }
#define OPTION_CLUSTER { "cluster", NULL, "back up all shards (the default for an archive)", .flag = &arg_tool.is_cluster }
#define OPTION_OWN_SHARDS \
        { "own-shards", NULL, "back up only this node's shards, not at one moment", .flag = &arg_tool.own_shards, .excludes = "cluster" }
#define OPTION_PROGRESS { "progress", NULL, "show progress", .flag = &arg_tool.progress }
#define OPTION_STATUS { "status", "FILE", "record the result for the node in FILE.*", .text = &arg_tool.status_stem }
#define OPTION_ACCEPT_SPLIT \
        { "accept-split", NULL, "accept transactions that may be incomplete", .flag = &arg_tool.accepts_split }
/* clang-format on */

static const struct verb_option create_options[] = {
        { "to",
          "FILE",
          "write an archive to FILE or URL; - is stdout",
          .text = &arg_tool.to,
          .selects = true },
        OPTION_CLUSTER,
        OPTION_OWN_SHARDS,
        { "dir",
          "DIR",
          "back up a stopped node's data directory",
          .text = &arg_tool.dir,
          .excludes = "brokers",
          .selects = true },
        { "name", "NAME", "the name of the snapshot", .text = &arg_tool.name },
        OPTION_LEVEL,
        OPTION_BUCKET,
        OPTION_PROGRESS,
        {},
};

static const struct verb_option rotate_options[] = {
        OPTION_CLUSTER,
        OPTION_OWN_SHARDS,
        { "keep",
          "N",
          "the number of backups to keep (default 7)",
          .u64 = &arg_tool.n_keep,
          .min = 1 },
        OPTION_STATUS,
        OPTION_LEVEL,
        OPTION_BUCKET,
        OPTION_PROGRESS,
        {},
};

static const struct verb_option verify_options[] = {
        OPTION_BUCKET,
        OPTION_PROGRESS,
        {},
};

static const struct verb_option restore_options[] = {
        { "data-dir",
          "DIR",
          "the data directory to create",
          .text = &arg_tool.data_dir,
          .selects = true },
        { "from-bucket",
          "URL",
          "restore the cold data and the state at URL",
          .text = &arg_tool.from_bucket,
          .excludes = "bucket",
          .selects = true },
        OPTION_BUCKET,
        OPTION_ACCEPT_SPLIT,
        OPTION_PROGRESS,
        {},
};

static int parse_retention(const struct options *o, _unused_ int key, const char *value) {
        arg_tool.retention = value;
        return setting_parse_age(
                o, topic_setting_def(DRMQ_SETTING_RETENTION_MS), value, &arg_tool.retention_ms);
}

static const struct verb_option restore_topic_options[] = {
        { "as",
          "NAME",
          "make a copy under another name",
          .text = &arg_tool.new_name,
          .selects = true },
        { "replicas",
          "N",
          "give the topic another number of replicas",
          .u32 = &arg_tool.n_replicas,
          .min = 1,
          .max = SHARD_REPLICAS_MAX },
        { "retention",
          "TIME",
          "give the topic another retention, or forever",
          "forever|default",
          .parse = parse_retention },
        { "with-schedules",
          NULL,
          "with --as: give the copy the topic's schedules",
          .flag = &arg_tool.copies_schedules,
          .excludes = "without-schedules" },
        { "without-schedules",
          NULL,
          "leave out the topic's schedules",
          .flag = &arg_tool.skips_schedules },
        OPTION_BUCKET,
        OPTION_ACCEPT_SPLIT,
        OPTION_PROGRESS,
        {},
};

static const struct verb_option drill_options[] = {
        { "cluster",
          NULL,
          "require all shards, unless the cluster was too old",
          .flag = &arg_tool.is_cluster,
          .excludes = "own-shards" },
        { "own-shards",
          NULL,
          "accept that one node's backup lacks some shards",
          .flag = &arg_tool.own_shards },
        OPTION_STATUS,
        OPTION_BUCKET,
        OPTION_ACCEPT_SPLIT,
        OPTION_PROGRESS,
        {},
};

static const struct verb verbs[] = {
        { "create",
          "",
          "create a snapshot on the node, or an archive (--to)",
          create_run,
          .example = "create --to backup.tar.zst",
          .details = "Without --to, the node keeps the snapshot until you delete it.",
          .options = create_options },
        { "rotate",
          "DIR",
          "add a verified backup to DIR and delete the oldest",
          rotate_run,
          .example = "rotate ./backups --keep 14",
          .details = "No backup is deleted unless the new one has been verified.",
          .options = rotate_options },
        { "list",
          "[URL]",
          "list the snapshots on the node, or the archives at URL",
          list_run,
          .example = "list" },
        { "delete",
          "NAME...",
          "delete snapshots from the node",
          delete_run,
          .example = "delete before-upgrade",
          .completes = "SNAPSHOT..." },
        { "inspect",
          "FILE",
          "show the contents of an archive",
          inspect_run,
          .example = "inspect backup.tar.zst" },
        { "verify",
          "FILE",
          "check an archive and the log inside it",
          verify_run,
          .example = "verify backup.tar.zst --progress",
          .options = verify_options },
        { "restore",
          "[FILE]...",
          "create a data directory from an archive",
          restore_run,
          .example = "restore backup.tar.zst --data-dir ./restored",
          .details =
                  "--data-dir is required. The restored node forms a new single-node cluster. If no node has all shards, name the archives of several nodes.",
          .options = restore_options },
        { "restore-topic",
          "TOPIC SOURCE...",
          "copy one topic from a backup into the running cluster",
          restore_topic_run,
          .example = "restore-topic orders ./backups --retention forever",
          .details =
                  "SOURCE is as for drill; a directory stands for its newest backup that has TOPIC. An existing topic is never changed.",
          .completes = "NAME FILE...",
          .options = restore_topic_options },
        { "drill",
          "SOURCE...",
          "restore temporarily, and read every message",
          drill_run,
          .example = "drill backup.tar.zst",
          .details =
                  "SOURCE is an archive, a directory or URL of rotate, or a cluster's cold.url. The exit status is 0 only if everything is there.",
          .completes = "FILE...",
          .options = drill_options },
        {},
};

static const struct program program = {
        .name = "drmq-snapshot",
        .usage = "[OPTION]... VERB [ARGUMENT]...",
        .summary = "Back up a running cluster or node, or restore from a backup.",
        .options = options,
        .n_options = ELEMENTSOF(options),
        .groups = &(const struct verb_group){ "Verbs", .tables = { verbs } },
        .n_groups = 1,
};

static const struct verb *arg_verb;
static char **arg_args;
static size_t arg_n_args;

static void on_signal(unsigned n) {
        (void) n;
        create_interrupt();
}

static int parse_option(struct options *o, int id, const char *value) {
        uint64_t v;
        int r;

        switch (id) {
        case ARG_ENDPOINT:
                bucket_options.endpoint = value;
                return 0;
        case ARG_REGION:
                bucket_options.region = value;
                return 0;
        case ARG_CREDENTIALS_FILE:
                bucket_options.credentials_file = value;
                return 0;
        case ARG_LEVEL:
                r = options_uint(o, value, 1, LEVEL_MAX, &v);
                if (r >= 0)
                        arg_tool.level = (int) v;
                return r;
        case ARG_TABLE:
                arg_tool.form = OUTPUT_TABLE;
                return 0;
        case ARG_JSON:
                arg_tool.form = OUTPUT_JSON;
                return 0;
        case 'b':
                arg_tool.brokers = value;
                return 0;
        case ARG_TIMEOUT:
                return options_duration(o, value, &arg_tool.timeout_usec);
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
        while ((id = options_next(&o, &value)) > 0) {
                r = parse_option(&o, id, value);
                if (r < 0)
                        return r;
        }
        if (id < 0)
                return id;
        r = options_exclude(&o, ARG_JSON, ARG_TABLE);
        if (r < 0)
                return r;
        r = verbs_find(&o, &arg_verb, &arg_args, &arg_n_args);
        if (r < 0)
                return r;

        if (arg_tool.dir && !arg_tool.to)
                return options_error(
                        &o, "--dir needs --to: a stopped node can only be backed up to an archive");
        if (arg_tool.is_cluster && arg_verb->run == create_run && (arg_tool.dir || !arg_tool.to))
                return options_error(&o, "--cluster needs --to, and excludes --dir");
        if (arg_tool.level > 0 && !arg_tool.to && arg_verb->run != rotate_run)
                return options_error(&o, "--level needs --to: only archives are compressed");
        if (arg_verb->run == list_run && arg_n_args > 0 && !s3_is_url(arg_args[0]))
                return options_error(&o, "list takes no argument but the URL of a bucket");
        if (arg_verb->run == restore_run && arg_n_args == 0 && !arg_tool.from_bucket)
                return options_error(&o, "restore needs FILE..., --from-bucket or both");
        if (arg_verb->run == restore_run && !arg_tool.data_dir)
                return options_error(&o, "restore needs --data-dir");
        if (arg_verb->run == rotate_run || (arg_tool.to && !arg_tool.dir))
                arg_tool.is_cluster = !arg_tool.own_shards;
        return 0;
}

/* A backup is taken even if its result cannot be recorded. One of a node that lacks shards is a success. */
static int run_and_record(const char *stem) {
        _cleanup_(fd_closep) int lock = backup_status_begin(stem);
        const int status = arg_verb->run(arg_args, arg_n_args, &arg_tool);
        const bool is_good =
                status == EXIT_DONE || (status == EXIT_PARTLY && arg_verb->run == rotate_run);
        const int r = lock < 0 ? lock : is_good ? backup_status_succeed(stem) : 0;

        if (r < 0)
                (void) log_error_errno(r, "Cannot record the result in %s.ok: %m", stem);
        return r < 0 && is_good ? EXIT_FAILED : status;
}

int main(int argc, char **argv) {
        int r;

        log_setup("drmq-snapshot", LOG_INFO);
        (void) fd_hold_standard();
        fs_raise_nofile();
        r = interrupt_setup(on_signal);
        if (r < 0)
                return exit_code_of(log_error_errno(r, "Cannot set up signal handling: %m"));

        r = parse_argv(argc, argv);
        if (r < 0)
                return options_exit_code(r);
        bucket_options.timeout_usec = arg_tool.timeout_usec;
        bucket_options.needs_first_response = true;
        r = arg_tool.status_stem ? run_and_record(arg_tool.status_stem)
                                 : arg_verb->run(arg_args, arg_n_args, &arg_tool);
        return interrupt_exit(exit_code_of(r));
}

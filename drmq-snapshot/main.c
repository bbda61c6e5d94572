/* SPDX-License-Identifier: Apache-2.0 */

/* drmq-snapshot: back up a node and bring it back. The verbs and their options. */

#include "base/fs.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/verbs.h"
#include "drmq-snapshot/bucket.h"
#include "drmq-snapshot/tool.h"

enum {
        ARG_JSON = OPTION_LONG(0),
        ARG_TABLE,
        ARG_TO,
        ARG_DIR,
        ARG_NAME,
        ARG_DATA_DIR,
        ARG_LEVEL,
        ARG_KEEP,
        ARG_ACCEPT_SPLIT,
        ARG_FROM_BUCKET,
        ARG_BUCKET,
        ARG_ENDPOINT,
        ARG_REGION,
        ARG_CREDENTIALS_FILE,
        ARG_PROGRESS,
        ARG_TIMEOUT,
};

#define LEVEL_MAX 19u
#define KEEP_DEFAULT 7u

static const struct option_spec options[] = {
        { ARG_TO, "to", "FILE", "create: write an archive to FILE or URL; - is stdout", true },
        { ARG_DIR, "dir", "DIR", "create: back up a stopped node's data directory", true },
        { ARG_NAME, "name", "NAME", "create: the name of the snapshot", true },
        { ARG_LEVEL,
          "level",
          "N",
          "create, rotate: zstd compression level, 1 (default) to 19",
          true },
        { ARG_KEEP, "keep", "N", "rotate: the number of backups to keep (default 7)", true },
        { ARG_DATA_DIR, "data-dir", "DIR", "restore: the data directory to create", true },
        { ARG_ACCEPT_SPLIT,
          "accept-split",
          NULL,
          "restore: accept transactions that may be incomplete",
          true },
        { ARG_FROM_BUCKET,
          "from-bucket",
          "URL",
          "restore: use the cold data at URL, not an archive",
          true },
        { ARG_BUCKET, "bucket", "URL", "create, rotate, verify: check the cold data at URL", true },
        { ARG_ENDPOINT, "endpoint", "URL", "the service for s3:// URLs", false },
        { ARG_REGION, "region", "NAME", "the region of the bucket", false },
        { ARG_CREDENTIALS_FILE,
          "credentials-file",
          "FILE",
          "read the keys for the bucket from FILE",
          false },
        { ARG_PROGRESS, "progress", NULL, "create, rotate, restore, verify: show progress", true },
        { ARG_JSON, "json", NULL, "print JSON, one object per line", false },
        { ARG_TABLE, "table", NULL, "print headers and units, even in a pipe", false },
        { 'b', "brokers", "LIST", "broker addresses: host:port,unix:/path,...", false },
        OPTIONS_TLS,
        OPTIONS_LOGIN,
        { ARG_TIMEOUT, "timeout", "TIME", "give up after TIME (default 30s)", false },
        OPTIONS_COMMON,
};

static const int create_options[] = { ARG_TO,     ARG_DIR,      ARG_NAME, ARG_LEVEL,
                                      ARG_BUCKET, ARG_PROGRESS, 0 };
static const int rotate_options[] = { ARG_KEEP, ARG_LEVEL, ARG_BUCKET, ARG_PROGRESS, 0 };
static const int verify_options[] = { ARG_BUCKET, ARG_PROGRESS, 0 };
static const int restore_options[] = {
        ARG_DATA_DIR, ARG_FROM_BUCKET, ARG_ACCEPT_SPLIT, ARG_PROGRESS, 0
};

static const struct verb verbs[] = {
        { "create",
          "",
          0,
          0,
          create_options,
          "create a snapshot on the node, or an archive (--to)",
          create_run,
          .example = "create --to backup.tar.zst",
          .details = "Without --to, the node keeps the snapshot until you delete it." },
        { "rotate",
          "DIR",
          1,
          1,
          rotate_options,
          "add a verified backup to DIR and delete the oldest",
          rotate_run,
          .example = "rotate ./backups --keep 14",
          .details = "No backup is deleted unless the new one has been verified." },
        { "list",
          "[URL]",
          0,
          1,
          NULL,
          "list the snapshots on the node, or the archives at URL",
          list_run,
          .example = "list" },
        { "delete",
          "NAME...",
          1,
          VERB_ANY,
          NULL,
          "delete snapshots from the node",
          delete_run,
          .example = "delete before-upgrade" },
        { "inspect",
          "FILE",
          1,
          1,
          NULL,
          "show the contents of an archive",
          inspect_run,
          .example = "inspect backup.tar.zst" },
        { "verify",
          "FILE",
          1,
          1,
          verify_options,
          "check an archive and the log inside it",
          verify_run,
          .example = "verify backup.tar.zst --progress" },
        { "restore",
          "[FILE]...",
          0,
          VERB_ANY,
          restore_options,
          "create a data directory from an archive",
          restore_run,
          .example = "restore backup.tar.zst --data-dir ./restored",
          .details =
                  "--data-dir is required. The restored node forms a new single-node cluster. If no node has all shards, name the archives of several nodes." },
};

static const struct program program = {
        .name = "drmq-snapshot",
        .usage = "[OPTION]... VERB [ARGUMENT]...",
        .summary = "Back up a running node, or restore a node from a backup.",
        .options = options,
        .n_options = ELEMENTSOF(options),
        .verbs = verbs,
        .n_verbs = ELEMENTSOF(verbs),
};

static struct tool arg_tool = { .timeout_usec = CONNECT_TIMEOUT_USEC, .n_keep = KEEP_DEFAULT };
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
        case ARG_TO:
                arg_tool.to = value;
                return 0;
        case ARG_ACCEPT_SPLIT:
                arg_tool.accepts_split = true;
                return 0;
        case ARG_FROM_BUCKET:
                arg_tool.from_bucket = value;
                return 0;
        case ARG_BUCKET:
                arg_tool.bucket = value;
                return 0;
        case ARG_ENDPOINT:
                bucket_options.endpoint = value;
                return 0;
        case ARG_REGION:
                bucket_options.region = value;
                return 0;
        case ARG_CREDENTIALS_FILE:
                bucket_options.credentials_file = value;
                return 0;
        case ARG_DIR:
                arg_tool.dir = value;
                return 0;
        case ARG_NAME:
                arg_tool.name = value;
                return 0;
        case ARG_DATA_DIR:
                arg_tool.data_dir = value;
                return 0;
        case ARG_LEVEL:
                r = options_uint(o, value, 1, LEVEL_MAX, &v);
                if (r >= 0)
                        arg_tool.level = (int) v;
                return r;
        case ARG_KEEP:
                return options_uint(o, value, 1, UINT64_MAX, &arg_tool.n_keep);
        case ARG_PROGRESS:
                arg_tool.progress = true;
                return 0;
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
        if (arg_tool.level > 0 && !arg_tool.to && arg_verb->run != rotate_run)
                return options_error(&o, "--level needs --to: only archives are compressed");
        r = options_exclude(&o, ARG_DIR, 'b');
        if (r < 0)
                return r;
        if (arg_verb->run == list_run && arg_n_args > 0 && !s3_is_url(arg_args[0]))
                return options_error(&o, "list takes no argument but the URL of a bucket");
        if (arg_verb->run == restore_run && (arg_n_args > 0) == (arg_tool.from_bucket != NULL))
                return options_error(&o, "restore needs either FILE... or --from-bucket");
        if (arg_verb->run == restore_run && !arg_tool.data_dir)
                return options_error(&o, "restore needs --data-dir");
        return 0;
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
        return exit_code_of(arg_verb->run(arg_args, arg_n_args, &arg_tool));
}

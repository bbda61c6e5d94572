/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl: ask and administer. The verbs and their options; each noun has a file. */

#include "base/fs.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/rate.h"
#include "cli/verbs.h"
#include "drmqctl/cluster/balance.h"
#include "drmqctl/groups/groups-alter.h"
#include "drmqctl/groups/jobs.h"
#include "drmqctl/topics/mirrors.h"
#include "drmqctl/access/quotas.h"
#include "drmqctl/topics/cold.h"
#include "drmqctl/topics/dedup.h"
#include "drmqctl/topics/schedules.h"
#include "drmqctl/topics/transactions.h"
#include "drmqctl/cluster/scrub.h"
#include "drmqctl/access/users.h"
#include "drmqctl/view.h"

enum {
        ARG_JSON = OPTION_LONG(0),
        ARG_TABLE,
        ARG_PARTITIONS,
        ARG_IF_NOT_EXISTS,
        ARG_YES,
        ARG_FORCE,
        ARG_AT,
        ARG_TIMEOUT,
        ARG_SHARD,
        ARG_FROM,
        ARG_GROUPS,
        ARG_TO,
        ARG_PROGRESS,
        ARG_REPLICAS,
        ARG_RACK_AWARE,
        ARG_DATA_DIR,
        ARG_ACCEPT_LOSS,
        ARG_WITH,
        ARG_PARTITION,
        ARG_DELAY,
        ARG_REASON,
        ARG_RATE,
        ARG_INTERVAL,
        ARG_RETENTION,
        ARG_RETENTION_BYTES,
        ARG_LOCAL_RETENTION,
        ARG_CLEANUP,
        ARG_TOMBSTONE_RETENTION,
        ARG_MIN_COMPACTION_LAG,
        ARG_MAX_COMPACTION_LAG,
        ARG_MAX_MESSAGE_BYTES,
        ARG_TIMESTAMPS,
        ARG_TIMESTAMP_BEFORE,
        ARG_TIMESTAMP_AFTER,
        ARG_BEFORE,
        ARG_STATE,
        ARG_LIMIT,
        ARG_CURSOR,
        ARG_WAIT,
        ARG_AUTO,
};

/* As many as a node gives a topic. */
#define PARTITIONS_MAX 10000u
/* Of drmqctl top: what it asks for costs something. */
#define INTERVAL_MIN_USEC (100 * USEC_PER_MSEC)
/* As many as a shard may have. */
#define REPLICAS_MAX 7u

static const struct option_spec options[] = {
        { ARG_JSON, "json", NULL, "print JSON, one object per line", false },
        { ARG_TABLE, "table", NULL, "print headers and units, even in a pipe", false },
        { ARG_PARTITIONS, "partitions", "N", "topics create, alter: number of partitions", true },
        { ARG_IF_NOT_EXISTS,
          "if-not-exists",
          NULL,
          "topics create, users add, schedules add: allow a repeat",
          true },
        { ARG_WITH, "with", "TOPIC", "topics create: use the same shards as TOPIC", true },
        { ARG_RETENTION,
          "retention",
          "TIME",
          "topics create, alter: keep messages for TIME, or forever",
          true },
        { ARG_RETENTION_BYTES,
          "retention-bytes",
          "SIZE",
          "topics create, alter: trim each partition to SIZE",
          true },
        { ARG_LOCAL_RETENTION,
          "local-retention",
          "TIME",
          "topics create, alter: move older messages to the bucket",
          true },
        { ARG_CLEANUP,
          "cleanup",
          "POLICY",
          "topics create, alter: delete (default), compact or acked",
          true },
        { ARG_TOMBSTONE_RETENTION,
          "tombstone-retention",
          "TIME",
          "topics create, alter: keep tombstones for TIME (default 1d)",
          true },
        { ARG_MIN_COMPACTION_LAG,
          "min-compaction-lag",
          "TIME",
          "topics create, alter: compact no message younger than TIME",
          true },
        { ARG_MAX_COMPACTION_LAG,
          "max-compaction-lag",
          "TIME",
          "topics create, alter: start to compact after at most TIME",
          true },
        { ARG_MAX_MESSAGE_BYTES,
          "max-message-bytes",
          "SIZE",
          "topics create, alter: reject messages larger than SIZE",
          true },
        { ARG_TIMESTAMPS,
          "timestamps",
          "TYPE",
          "topics create, alter: create (default) or append time",
          true },
        { ARG_TIMESTAMP_BEFORE,
          "timestamp-before",
          "TIME",
          "topics create, alter: reject timestamps older than TIME",
          true },
        { ARG_TIMESTAMP_AFTER,
          "timestamp-after",
          "TIME",
          "topics create, alter: reject timestamps over TIME ahead",
          true },
        { ARG_BEFORE,
          "before",
          "WHERE",
          "topics purge: only messages before this offset or time",
          true },
        { ARG_YES, "yes", NULL, "do not ask for confirmation", true },
        { ARG_AT, "at", "WHEN", "offsets: beginning, end (default), or a time", true },
        { ARG_SHARD, "shard", "N", "log dump, node recover: only this shard", true },
        { ARG_FROM, "from", "INDEX", "log dump: start at this entry", true },
        { ARG_GROUPS,
          "groups",
          NULL,
          "log dump: show segment headers, group commits and footers "
          "instead of entries",
          true },
        { ARG_TO,
          "to",
          "DIR|NODE|WHERE",
          "log salvage: the directory to create; transfer-leader: the new "
          "leader; groups reset: beginning, end, an offset, -N or a time",
          true },
        { ARG_AUTO,
          "auto",
          NULL,
          "transfer-leader: let the balancer choose the leader again",
          true },
        { ARG_PARTITION,
          "partition",
          "N",
          "topics purge, groups why, commit, reset: the partition",
          true },
        { ARG_DELAY, "delay", "TIME", "groups nack: redeliver after TIME", true },
        { ARG_REASON, "reason", "TEXT", "groups nack: why the attempt failed", true },
        { ARG_RATE,
          "rate",
          "N[/s|/min|/h]",
          "dlq redrive, groups alter: maximum message rate",
          true },
        { ARG_GROUP_CONCURRENCY,
          "concurrency",
          "N",
          "groups alter: lease up to N messages at a time, or none",
          true },
        { ARG_GROUP_PER_KEY,
          "per-key",
          "N",
          "groups alter: lease up to N messages of one key, or none",
          true },
        { ARG_GROUP_LEASE,
          "lease",
          "TIME",
          "groups alter: the time of a lease (default 30s)",
          true },
        { ARG_GROUP_TRIES,
          "tries",
          "N",
          "groups alter: dead-letter after N failures (default 5)",
          true },
        { ARG_GROUP_BACKOFF,
          "backoff",
          "MIN[:MAX]",
          "groups alter: retry delay (default 1s:5min)",
          true },
        { ARG_GROUP_BREAKER,
          "breaker",
          "on|off",
          "groups alter: pause if most messages become dead letters",
          true },
        { ARG_STATE,
          "state",
          "STATE",
          "jobs list: ready, delayed, retrying, running or dead",
          true },
        { ARG_LIMIT, "limit", "N", "jobs list: show at most N jobs (default 100)", true },
        { ARG_CURSOR, "cursor", "CURSOR", "jobs list: continue an earlier listing", true },
        { ARG_INTERVAL, "interval", "TIME", "top: refresh every TIME (default 1s)", true },
        { 'n', "count", "N", "top: print N reports (default 1) and exit", true },
        { ARG_REPLICAS,
          "replicas",
          "N",
          "topics create, shards add, alter: number of replicas",
          true },
        { ARG_RACK_AWARE,
          "rack-aware",
          NULL,
          "topics create: put each replica in another rack",
          true },
        { ARG_DATA_DIR,
          "data-dir",
          "DIR",
          "node recover: data directory of a surviving node",
          true },
        { ARG_ACCEPT_LOSS,
          "accept-loss",
          NULL,
          "node recover: perform the recovery; data that only other nodes "
          "had is lost",
          true },
        { ARG_WAIT,
          "wait",
          NULL,
          "clean, scrub start, cold flush: wait until it is finished",
          true },
        { ARG_PROGRESS,
          "progress",
          NULL,
          "clean, scrub start, log verify, salvage: show progress",
          true },
        { ARG_ADMIN, "admin", NULL, "users add: make the user an administrator", true },
        { ARG_MONITOR, "monitor", NULL, "users add: let the user see all names and metrics", true },
        { ARG_NO_PASSWORD,
          "no-password",
          NULL,
          "users add, passwd: the user has no password",
          true },
        { ARG_TOPIC_PATTERN, "topic", "PATTERN", "acl allow, revoke: topics; repeatable", true },
        { ARG_GROUP_PATTERN, "group", "PATTERN", "acl allow, revoke: groups; repeatable", true },
        { ARG_TRANSACTION_PATTERN,
          "transactional-id",
          "PATTERN",
          "acl allow, revoke: transactional ids; repeatable",
          true },
        { ARG_EXPIRES,
          "expires",
          "TIME",
          "tokens create: expire after TIME (default never)",
          true },
        { ARG_LABEL, "label", "TEXT", "tokens create: a note for tokens list", true },
        { ARG_TOKEN_READ, "read", "TOPIC", "tokens create: it can only read TOPIC", true },
        { ARG_TOKEN_WRITE, "write", "TOPIC", "tokens create: it can only write to TOPIC", true },
        { ARG_QUOTA_PRODUCE,
          "produce",
          "RATE",
          "quota set: bytes in, such as 10M/s, or none",
          true },
        { ARG_QUOTA_CONSUME,
          "consume",
          "RATE",
          "quota set: bytes out, such as 10M/s, or none",
          true },
        { ARG_QUOTA_REQUESTS,
          "requests",
          "RATE",
          "quota set: requests, such as 500/s, or none",
          true },
        { ARG_QUOTA_CONNECTIONS, "connections", "N", "quota set: connections, or none", true },
        { ARG_FORCE,
          "force",
          NULL,
          "mirrors promote, cold takeover: even if data may be lost",
          true },
        { ARG_SCHEDULE_CRON,
          "cron",
          "EXPRESSION",
          "schedules add: fire at these times, such as '0 3 * * *'",
          true },
        { ARG_SCHEDULE_ZONE,
          "zone",
          "NAME",
          "schedules add: time zone of --cron (default UTC)",
          true },
        { ARG_SCHEDULE_EVERY, "every", "TIME", "schedules add: fire at this interval", true },
        { ARG_SCHEDULE_KEY, "key", "TEXT", "schedules add: key of the message", true },
        { ARG_SCHEDULE_VALUE,
          "value",
          "TEXT",
          "schedules add: value of the message (default empty)",
          true },
        { ARG_SCHEDULE_HEADER,
          "header",
          "NAME=VALUE",
          "schedules add: a header; repeatable",
          true },
        { ARG_SCHEDULE_PRIORITY,
          "priority",
          "N",
          "schedules add: priority from 0 (default) to 3",
          true },
        { 'b', "brokers", "LIST", "broker addresses: host:port,unix:/path,...", false },
        OPTIONS_TLS,
        OPTIONS_IDENTITY,
        { ARG_PASSWORD_FILE,
          "password-file",
          "FILE",
          "read the password of --user from FILE; users add, passwd: the new password",
          false },
        { ARG_TIMEOUT, "timeout", "TIME", "give up after TIME (default 30s)", false },
        OPTIONS_COMMON,
};

#define SETTING_OPTIONS                                                                            \
        ARG_RETENTION, ARG_RETENTION_BYTES, ARG_CLEANUP, ARG_TOMBSTONE_RETENTION,                  \
                ARG_MIN_COMPACTION_LAG, ARG_MAX_COMPACTION_LAG, ARG_MAX_MESSAGE_BYTES,             \
                ARG_TIMESTAMPS, ARG_TIMESTAMP_BEFORE, ARG_TIMESTAMP_AFTER, ARG_LOCAL_RETENTION
static const int create_options[] = { ARG_PARTITIONS, ARG_IF_NOT_EXISTS, ARG_WITH, SETTING_OPTIONS,
                                      ARG_REPLICAS,   ARG_RACK_AWARE,    0 };
static const int alter_options[] = { ARG_PARTITIONS, SETTING_OPTIONS, 0 };
static const int purge_options[] = { ARG_BEFORE, ARG_PARTITION, ARG_YES, 0 };
static const int user_options[] = { ARG_ADMIN, ARG_MONITOR, ARG_NO_PASSWORD, ARG_IF_NOT_EXISTS, 0 };
static const int passwd_options[] = { ARG_NO_PASSWORD, 0 };
static const int acl_options[] = {
        ARG_TOPIC_PATTERN, ARG_GROUP_PATTERN, ARG_TRANSACTION_PATTERN, 0
};
static const int token_options[] = { ARG_EXPIRES, ARG_LABEL, ARG_TOKEN_READ, ARG_TOKEN_WRITE, 0 };
static const int quota_options[] = {
        ARG_QUOTA_PRODUCE, ARG_QUOTA_CONSUME, ARG_QUOTA_REQUESTS, ARG_QUOTA_CONNECTIONS, 0
};
static const int group_alter_options[] = { ARG_RATE,          ARG_GROUP_CONCURRENCY,
                                           ARG_GROUP_PER_KEY, ARG_GROUP_LEASE,
                                           ARG_GROUP_TRIES,   ARG_GROUP_BACKOFF,
                                           ARG_GROUP_BREAKER, 0 };
static const int promote_options[] = { ARG_FORCE, 0 };
static const int schedule_options[] = { ARG_SCHEDULE_CRON,     ARG_SCHEDULE_ZONE,
                                        ARG_SCHEDULE_EVERY,    ARG_SCHEDULE_KEY,
                                        ARG_SCHEDULE_VALUE,    ARG_SCHEDULE_HEADER,
                                        ARG_SCHEDULE_PRIORITY, ARG_PARTITION,
                                        ARG_IF_NOT_EXISTS,     0 };
static const int wait_options[] = { ARG_WAIT, 0 };
static const int yes_options[] = { ARG_YES, 0 };
static const int takeover_options[] = { ARG_FORCE, ARG_YES, 0 };
static const int replicas_options[] = { ARG_REPLICAS, 0 };
static const int transfer_options[] = { ARG_TO, ARG_AUTO, 0 };
static const int recover_options[] = { ARG_DATA_DIR, ARG_SHARD, ARG_ACCEPT_LOSS, 0 };
static const int why_options[] = { ARG_PARTITION, 0 };
static const int reset_options[] = { ARG_TO, ARG_PARTITION, ARG_YES, 0 };
static const int nack_options[] = { ARG_DELAY, ARG_REASON, 0 };
static const int top_options[] = { ARG_INTERVAL, 'n', 0 };
static const int redrive_options[] = { ARG_RATE, 0 };
static const int jobs_options[] = { ARG_STATE, ARG_LIMIT, ARG_CURSOR, 0 };
static const int offsets_options[] = { ARG_AT, 0 };
static const int dump_options[] = { ARG_SHARD, ARG_FROM, ARG_GROUPS, 0 };
static const int clean_options[] = { ARG_WAIT, ARG_PROGRESS, 0 };
static const int verify_options[] = { ARG_PROGRESS, 0 };
static const int salvage_options[] = { ARG_TO, ARG_PROGRESS, 0 };

static const struct option_spec transfer_to = {
        ARG_TO, "to", "NODE", "the new leader (default: the most up-to-date replica)", true
};
static const struct option_spec reset_to = {
        ARG_TO, "to", "WHERE", "beginning, end, an offset, -N or a time (required)", true
};
static const struct option_spec schedule_partition = {
        ARG_PARTITION, "partition", "N", "the partition (default: by key, or else by name)", true
};
static const struct option_spec salvage_to = {
        ARG_TO, "to", "DIR", "the directory to create (required)", true
};

static const struct verb verbs[] = {
        { "status",
          "",
          0,
          0,
          NULL,
          "show cluster health; exit status 0 healthy, 1 degraded, 5 no quorum",
          status_show,
          .example = "status" },
        { "leader",
          "[SHARD]",
          0,
          1,
          NULL,
          "show the leader of each shard, or of one shard",
          leader_show,
          .example = "leader 1" },
        { "nodes",
          "",
          0,
          0,
          NULL,
          "list the nodes and the links between them",
          nodes_show,
          .example = "nodes --table" },
        { "shards",
          "",
          0,
          0,
          NULL,
          "list the replicas of each shard and their lag",
          shards_show,
          .example = "shards --json" },
        { "shards add",
          "",
          0,
          0,
          replicas_options,
          "add a data shard",
          shards_add,
          .example = "shards add --replicas 3" },
        { "shards alter",
          "SHARD|all",
          1,
          1,
          replicas_options,
          "change the number of replicas of a shard",
          shards_alter,
          .example = "shards alter all --replicas 3",
          .details = "--replicas is required, and cannot exceed the number of nodes." },
        { "transfer-leader",
          "SHARD",
          1,
          1,
          transfer_options,
          "move the leadership of a shard to another node",
          transfer_leader,
          .example = "transfer-leader 1 --to 2",
          .details = "--to pins the leadership to that node until you use --auto.",
          .own_option = &transfer_to },
        { "balance",
          "",
          0,
          0,
          NULL,
          "show how even the cluster is, and the planned and running moves",
          balance_show,
          .example = "balance --json" },
        { "balance pause",
          "",
          0,
          0,
          NULL,
          "stop starting moves and replacing dead nodes",
          balance_pause,
          .example = "balance pause",
          .details = "Running moves finish. Drains and removals of nodes still proceed." },
        { "balance resume",
          "",
          0,
          0,
          NULL,
          "end a pause",
          balance_resume,
          .example = "balance resume" },
        { "node add",
          "NODE ADDRESS",
          2,
          2,
          NULL,
          "allow a new node to join the cluster",
          node_add,
          .example = "node add 4 node4.example.com:9092",
          .details = "Afterwards, start the new node with drmqd --join and the address of any "
                     "existing node." },
        { "node remove",
          "NODE",
          1,
          1,
          yes_options,
          "move all replicas off a node and remove it permanently",
          node_remove,
          .example = "node remove 3",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes." },
        { "node drain",
          "NODE",
          1,
          1,
          NULL,
          "move leaderships and replicas to other nodes",
          node_drain,
          .example = "node drain 3" },
        { "node undrain",
          "NODE",
          1,
          1,
          NULL,
          "cancel a drain or a removal in progress",
          node_undrain,
          .example = "node undrain 3" },
        { "node replace",
          "NODE ADDRESS",
          2,
          2,
          yes_options,
          "replace a node whose disk is lost with an empty one",
          node_replace,
          .example = "node replace 3 node3.example.com:9092",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes." },
        { "node recover",
          "",
          0,
          0,
          recover_options,
          "recover from a permanent loss of quorum",
          node_recover,
          .example = "node recover --data-dir ./data-1",
          .details = "Stop the node's daemon first. Without --accept-loss, the command only "
                     "prints a report. Read drmqctl(1) before you use it." },
        { "watch",
          "",
          0,
          0,
          NULL,
          "follow elections, membership changes and lag",
          watch_show,
          .example = "watch" },
        { "metrics",
          "",
          0,
          0,
          NULL,
          "print node metrics in Prometheus format",
          metrics_show,
          .example = "metrics" },
        { "dedup",
          "",
          0,
          0,
          NULL,
          "show how many de-duplication ids each shard remembers, and for how long",
          dedup_show,
          .example = "dedup" },
        { "clean",
          "",
          0,
          0,
          clean_options,
          "free the disk space of deleted messages now, on all nodes",
          clean_start,
          .example = "clean --wait" },
        { "clean status",
          "",
          0,
          0,
          NULL,
          "show the cleaner of each replica",
          clean_status,
          .example = "clean status --table" },
        { "scrub start",
          "",
          0,
          0,
          clean_options,
          "verify all files now, on all nodes, and repair what is corrupt",
          scrub_start,
          .example = "scrub start --wait" },
        { "scrub status",
          "",
          0,
          0,
          NULL,
          "show the scrubber of each node, and what is corrupt",
          scrub_status,
          .example = "scrub status --table" },
        { "cold status",
          "",
          0,
          0,
          NULL,
          "show local and cold bytes, the upload lag and errors",
          cold_show_status,
          .example = "cold status --table" },
        { "cold flush",
          "",
          0,
          0,
          wait_options,
          "upload messages to the bucket now, and remove their local copies",
          cold_run_flush,
          .example = "cold flush --wait" },
        { "cold takeover",
          "CLUSTER",
          1,
          1,
          takeover_options,
          "let a restored cluster write to the bucket of the original",
          cold_run_takeover,
          .example = "cold takeover 5a0c77e1d2b94f60a1c3e5f708192a3b",
          .details = "CLUSTER is the id of the original, which cold status reports." },
        { "cold accept-loss",
          "KEY...",
          1,
          VERB_ANY,
          yes_options,
          "give up the messages in missing or corrupt objects",
          cold_run_accept_loss,
          .example = "cold accept-loss CLUSTER/1/NAME.pack" },
        { "top",
          "",
          0,
          0,
          top_options,
          "show rates, leaders, lag and leases live",
          top_show,
          .example = "top --interval 5s",
          .details = "The busiest topics and groups come first. On a terminal, the last line "
                     "says how many rows do not fit; -n 1 prints all rows." },
        { "shell",
          "",
          0,
          0,
          NULL,
          "send, receive and acknowledge messages interactively or from a "
          "script on stdin",
          shell_run,
          .example = "shell",
          .details = "In the shell, help lists the commands." },
        { "topics list", "", 0, 0, NULL, "list all topics", topics_list, .example = "topics list" },
        { "topics create",
          "NAME...|-",
          1,
          VERB_ANY,
          create_options,
          "create topics; - reads names from stdin",
          topics_create,
          .example = "topics create orders billing --partitions 8",
          .details = "With -, stdin has one name per line. For a name, " TOPIC_NAME_RULE "." },
        { "topics describe",
          "NAME",
          1,
          1,
          NULL,
          "show a topic and its partitions",
          topics_describe,
          .example = "topics describe orders" },
        { "topics alter",
          "NAME",
          1,
          1,
          alter_options,
          "change the settings of a topic, or add partitions",
          topics_alter,
          .example = "topics alter orders --partitions 16",
          .details = "The value 'default' removes a setting. --partitions cannot be less than the "
                     "current number; afterwards, a key may map to a different partition." },
        { "topics purge",
          "NAME",
          1,
          1,
          purge_options,
          "delete the oldest messages of a topic, or all of them",
          topics_purge,
          .example = "topics purge events --before -1h --yes",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes." },
        { "topics delete",
          "NAME...",
          1,
          VERB_ANY,
          yes_options,
          "delete topics and all of their messages",
          topics_delete,
          .example = "topics delete orders",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes." },
        { "offsets",
          "TOPIC",
          1,
          1,
          offsets_options,
          "show the offset of each partition of a topic",
          offsets_show,
          .example = "offsets orders --at -1h" },
        { "groups list",
          "",
          0,
          0,
          NULL,
          "list consumer groups with their topics and lag",
          groups_list,
          .example = "groups list" },
        { "groups describe",
          "GROUP",
          1,
          1,
          NULL,
          "show a group with its partitions, members and leases",
          groups_describe,
          .example = "groups describe billing" },
        { "groups alter",
          "GROUP",
          1,
          1,
          group_alter_options,
          "change the settings and limits of a group",
          groups_alter,
          .example = "groups alter billing --rate 10/s --tries 8",
          .details =
                  "The settings hold for all topics and workers of the group, and override the "
                  "workers' options. The group need not exist. The value \"default\" removes a setting." },
        { "groups why",
          "GROUP TOPIC OFFSET",
          3,
          3,
          why_options,
          "show the delivery state of a message in a group",
          groups_why,
          .example = "groups why billing orders 4711 --partition 0" },
        { "groups reset",
          "GROUP TOPIC",
          2,
          2,
          reset_options,
          "move a group to another offset",
          groups_reset,
          .example = "groups reset billing orders --to -1h",
          .details = "All current leases are revoked. Stop a standalone consumer first, or its "
                     "next commit will overwrite the new offset.",
          .own_option = &reset_to },
        { "groups ack",
          "LEASE...",
          1,
          VERB_ANY,
          NULL,
          "acknowledge messages; drmq-recv --no-commit --json prints their leases",
          groups_ack,
          .example = "groups ack 1-1-0-4711-1" },
        { "groups nack",
          "LEASE...",
          1,
          VERB_ANY,
          nack_options,
          "mark messages as failed so that they are redelivered",
          groups_nack,
          .example = "groups nack 1-1-0-4711-1 --delay 5min" },
        { "groups commit",
          "GROUP TOPIC OFFSET",
          3,
          3,
          why_options,
          "set the committed offset of a standalone consumer",
          groups_commit,
          .example = "groups commit audit orders 4711" },
        { "groups pause",
          "GROUP [TOPIC]",
          1,
          2,
          NULL,
          "stop delivering messages to a group",
          groups_pause,
          .example = "groups pause billing orders",
          .details = "Members keep the messages that they already hold. A standalone consumer "
                     "cannot be paused." },
        { "groups resume",
          "GROUP [TOPIC]",
          1,
          2,
          NULL,
          "resume delivery to a paused group",
          groups_resume,
          .example = "groups resume billing" },
        { "groups delete",
          "GROUP [TOPIC]",
          1,
          2,
          yes_options,
          "delete a group and its progress",
          groups_delete,
          .example = "groups delete billing",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes." },
        { "jobs list",
          "GROUP TOPIC",
          2,
          2,
          jobs_options,
          "list the jobs of a lease group that are in one state",
          jobs_list,
          .example = "jobs list send mail --state retrying",
          .details =
                  "Needs --state. If there may be more jobs, stderr names the --cursor of the next page." },
        { "jobs cancel",
          "TOPIC JOB...",
          2,
          VERB_ANY,
          NULL,
          "keep jobs from being delivered to any lease group",
          jobs_cancel,
          .example = "jobs cancel mail 17",
          .details =
                  "A JOB is [PARTITION:]OFFSET. A job that is already running is not stopped, but is not retried." },
        { "jobs run",
          "GROUP TOPIC JOB...",
          3,
          VERB_ANY,
          NULL,
          "make delayed or retrying jobs due now",
          jobs_run,
          .example = "jobs run send mail 17",
          .details = "A JOB is [PARTITION:]OFFSET. Other groups keep their own times." },
        { "dlq list",
          "[GROUP [TOPIC]]",
          0,
          2,
          NULL,
          "count dead letters by group and topic",
          dlq_list,
          .example = "dlq list billing" },
        { "dlq show",
          "GROUP TOPIC",
          2,
          2,
          NULL,
          "show dead letters and why they failed",
          dlq_show,
          .example = "dlq show billing orders" },
        { "dlq retry",
          "GROUP TOPIC [JOB...]",
          2,
          VERB_ANY,
          NULL,
          "queue dead letters again, for this group only",
          dlq_retry,
          .example = "dlq retry billing orders 17",
          .details =
                  "A JOB is the [PARTITION:]OFFSET that the message had in TOPIC. Without one, all dead letters are retried. Each gets a new offset, which no other reader receives." },
        { "dlq delete",
          "GROUP TOPIC JOB...",
          3,
          VERB_ANY,
          NULL,
          "delete single dead letters",
          dlq_delete,
          .example = "dlq delete billing orders 17",
          .details = "A JOB is the [PARTITION:]OFFSET that the message had in TOPIC." },
        { "dlq redrive",
          "GROUP TOPIC",
          2,
          2,
          redrive_options,
          "resend each dead letter to its topic once; every group that "
          "reads the topic receives it again",
          dlq_redrive,
          .example = "dlq redrive billing orders --rate 100/s",
          .details =
                  "The dead letters are appended to TOPIC as new messages. Other groups that "
                  "had already finished these messages therefore process them a second time. "
                  "The command names those groups on stderr. dlq retry sends to one group only." },
        { "dlq purge",
          "GROUP TOPIC",
          2,
          2,
          yes_options,
          "delete dead letters",
          dlq_purge,
          .example = "dlq purge billing orders",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes." },
        { "schedules list",
          "[NAME]",
          0,
          1,
          NULL,
          "list schedules with their state and next time",
          schedules_list,
          .example = "schedules list" },
        { "schedules add",
          "NAME TOPIC",
          2,
          2,
          schedule_options,
          "append a message to a topic at recurring times",
          schedules_add,
          .example = "schedules add ping checks --every 5s --value ping",
          .details =
                  "Either --cron or --every is required. The fields of --cron are minute, hour, day of month, month and day of week: '0 3 * * *' is 03:00 every day.",
          .own_option = &schedule_partition },
        { "schedules pause",
          "NAME",
          1,
          1,
          NULL,
          "stop a schedule until it is resumed",
          schedules_pause,
          .example = "schedules pause nightly" },
        { "schedules resume",
          "NAME",
          1,
          1,
          NULL,
          "continue a schedule with its next occurrence",
          schedules_resume,
          .example = "schedules resume nightly" },
        { "schedules run",
          "NAME",
          1,
          1,
          NULL,
          "append the message of a schedule now",
          schedules_run,
          .example = "schedules run nightly" },
        { "schedules remove",
          "NAME",
          1,
          1,
          NULL,
          "remove a schedule",
          schedules_remove,
          .example = "schedules remove nightly" },
        { "mirrors list",
          "",
          0,
          0,
          NULL,
          "list mirrored topics with their source, state and lag",
          mirrors_list,
          .example = "mirrors list" },
        { "mirrors promote",
          "TOPIC...",
          1,
          VERB_ANY,
          promote_options,
          "stop mirroring topics, and accept writes",
          mirrors_promote,
          .example = "mirrors promote orders",
          .details = "A running drmq-mirror must confirm that the source has nothing more. "
                     "TOPIC may be a pattern, such as 'orders*'." },
        { "transactions list",
          "",
          0,
          0,
          NULL,
          "list transactional ids and their state",
          transactions_list,
          .example = "transactions list" },
        { "transactions describe",
          "ID",
          1,
          1,
          NULL,
          "show a transaction and its partitions",
          transactions_describe,
          .example = "transactions describe billing-1" },
        { "transactions abort",
          "ID",
          1,
          1,
          NULL,
          "abort an open transaction",
          transactions_abort,
          .example = "transactions abort billing-1" },
        { "whoami",
          "",
          0,
          0,
          NULL,
          "show the user and the role that the node sees",
          whoami_show,
          .example = "whoami" },
        { "users list", "[USER]", 0, 1, NULL, "list users", users_list, .example = "users list" },
        { "users add",
          "USER",
          1,
          1,
          user_options,
          "add a user",
          users_add,
          .example = "users add billing --password-file pw.txt",
          .details =
                  "Without --password-file, it asks for the password on the terminal. A user without a password logs in with a client certificate or a token." },
        { "users passwd",
          "USER",
          1,
          1,
          passwd_options,
          "change the password of a user",
          users_passwd,
          .example = "users passwd billing --password-file pw.txt",
          .details = "Open connections and tokens stay valid." },
        { "users role",
          "USER ROLE",
          2,
          2,
          NULL,
          "make a user an admin, a monitor or a plain user",
          users_role,
          .example = "users role billing monitor" },
        { "users remove",
          "USER",
          1,
          1,
          yes_options,
          "remove a user and close its connections",
          users_remove,
          .example = "users remove billing" },
        { "acl list",
          "[USER]",
          0,
          1,
          NULL,
          "list permission rules",
          acl_list,
          .example = "acl list billing" },
        { "acl allow",
          "USER RIGHTS",
          2,
          2,
          acl_options,
          "grant rights on topics or groups",
          acl_allow,
          .example = "acl allow billing read,write --topic 'orders*'",
          .details =
                  "RIGHTS is a list of read, write and manage with commas, or all. In a pattern, * stands for any characters." },
        { "acl revoke",
          "USER RIGHTS",
          2,
          2,
          acl_options,
          "take rights away",
          acl_revoke,
          .example = "acl revoke billing write --topic 'orders*'",
          .details =
                  "The pattern must be the one that acl list shows. The user's connections are closed, and its clients reconnect." },
        { "tokens list",
          "[USER]",
          0,
          1,
          NULL,
          "list bearer tokens",
          tokens_list,
          .example = "tokens list" },
        { "tokens create",
          "USER",
          1,
          1,
          token_options,
          "print a new bearer token with the rights of a user",
          tokens_create,
          .example = "tokens create billing --expires 90d",
          .details =
                  "The token is shown only once. With --read or --write, it also works in a URL of the gateway." },
        { "tokens revoke",
          "ID",
          1,
          1,
          NULL,
          "revoke a token and close its connections",
          tokens_revoke,
          .example = "tokens revoke 5f0c2a9e71d4b803" },
        { "quota list", "[USER]", 0, 1, NULL, "list quotas", quota_list, .example = "quota list" },
        { "quota set",
          "USER",
          1,
          1,
          quota_options,
          "limit a user on each node",
          quota_set,
          .example = "quota set billing --produce 10M/s --connections 100",
          .details =
                  "Each node applies the quota by itself. A client that exceeds a rate is slowed down. Quotas that are not named stay as they are." },
        { "quota remove",
          "USER",
          1,
          1,
          NULL,
          "remove all quotas of a user",
          quota_remove,
          .example = "quota remove billing" },
        { "connections",
          "[USER]",
          0,
          1,
          NULL,
          "list who is connected, on all nodes",
          connections_list,
          .example = "connections" },
        { "log dump",
          "DIR",
          1,
          1,
          dump_options,
          "print the log entries in a data directory",
          log_dump,
          .example = "log dump ./data-1 --shard 1" },
        { "log verify",
          "DIR",
          1,
          1,
          verify_options,
          "check every byte of a data directory; exit status 0 intact, 1 corrupt",
          log_verify,
          .example = "log verify ./data-1" },
        { "log salvage",
          "DIR",
          1,
          1,
          salvage_options,
          "copy all intact data to a new data directory",
          log_salvage,
          .example = "log salvage ./data-1 --to ./rescued",
          .own_option = &salvage_to },
        { "log accept-loss",
          "DIR",
          1,
          1,
          yes_options,
          "accept data loss on a stopped node so that it can store messages again",
          log_accept_loss,
          .example = "log accept-loss ./data-1",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes." },
        { "config show",
          "[KEY]...",
          0,
          VERB_ANY,
          NULL,
          "show configuration values and their sources",
          config_show,
          .example = "config show log.max_age" },
        { "config set",
          "KEY VALUE",
          2,
          2,
          NULL,
          "set a key on all nodes that do not override it",
          config_set,
          .example = "config set log.max_age 30d" },
        { "config unset",
          "KEY",
          1,
          1,
          NULL,
          "remove a cluster-wide setting",
          config_unset,
          .example = "config unset log.max_age" },
};

static const struct program program = {
        .name = "drmqctl",
        .usage = "[OPTION]... VERB [ARGUMENT]...",
        .summary = "Inspect a cluster and administer its nodes, shards, topics and groups.",
        .options = options,
        .n_options = ELEMENTSOF(options),
        .verbs = verbs,
        .n_verbs = ELEMENTSOF(verbs),
};

static const char *arg_brokers;
static const char *arg_rate; /* its form depends on the verb */
static usec_t arg_timeout_usec = CONNECT_TIMEOUT_USEC;
static struct view arg_view;
static const struct verb *arg_verb;
static char **arg_args;
static size_t arg_n_args;

/* What a signal interrupts. */
static drmq_client *client;

static void on_signal(unsigned n) {
        (void) n;
        if (client)
                drmq_client_interrupt(client);
}

static int parse_option(struct options *o, int id, const char *value) {
        uint64_t v;
        int r;

        if (id >= ARG_ADMIN && id < _ARG_USERS_END)
                return users_parse_option(o, id, value);
        if (id >= ARG_GROUP_LEASE && id <= ARG_GROUP_CONCURRENCY)
                return groups_alter_parse_option(o, id - ARG_GROUP_SETTING, value);
        if (id >= ARG_QUOTA_PRODUCE && id <= ARG_QUOTA_CONNECTIONS)
                return quota_parse_option(o, id, value);
        if (id >= ARG_SCHEDULE_CRON && id <= ARG_SCHEDULE_PRIORITY)
                return schedules_parse_option(o, id, value);

        switch (id) {
        case ARG_TABLE:
                arg_view.form = OUTPUT_TABLE;
                return 0;
        case ARG_JSON:
                arg_view.form = OUTPUT_JSON;
                return 0;
        case ARG_PARTITIONS:
                r = options_uint(o, value, 1, PARTITIONS_MAX, &v);
                if (r >= 0)
                        arg_view.n_partitions = (uint32_t) v;
                return r;
        case ARG_RETENTION:
                return topic_settings_parse(
                        &arg_view.settings, o, DRMQ_SETTING_RETENTION_MS, value);
        case ARG_RETENTION_BYTES:
                return topic_settings_parse(
                        &arg_view.settings, o, DRMQ_SETTING_RETENTION_BYTES, value);
        case ARG_LOCAL_RETENTION:
                return topic_settings_parse(
                        &arg_view.settings, o, DRMQ_SETTING_LOCAL_RETENTION_MS, value);
        case ARG_CLEANUP:
                return topic_settings_parse(&arg_view.settings, o, DRMQ_SETTING_CLEANUP, value);
        case ARG_TOMBSTONE_RETENTION:
                return topic_settings_parse(
                        &arg_view.settings, o, DRMQ_SETTING_TOMBSTONE_MS, value);
        case ARG_MIN_COMPACTION_LAG:
                return topic_settings_parse(
                        &arg_view.settings, o, DRMQ_SETTING_MIN_COMPACTION_LAG_MS, value);
        case ARG_MAX_COMPACTION_LAG:
                return topic_settings_parse(
                        &arg_view.settings, o, DRMQ_SETTING_MAX_COMPACTION_LAG_MS, value);
        case ARG_MAX_MESSAGE_BYTES:
                return topic_settings_parse(
                        &arg_view.settings, o, DRMQ_SETTING_MAX_MESSAGE_BYTES, value);
        case ARG_TIMESTAMPS:
                return topic_settings_parse(&arg_view.settings, o, DRMQ_SETTING_TIMESTAMPS, value);
        case ARG_TIMESTAMP_BEFORE:
                return topic_settings_parse(
                        &arg_view.settings, o, DRMQ_SETTING_TIMESTAMP_BEFORE_MS, value);
        case ARG_TIMESTAMP_AFTER:
                return topic_settings_parse(
                        &arg_view.settings, o, DRMQ_SETTING_TIMESTAMP_AFTER_MS, value);
        case ARG_BEFORE:
                arg_view.before = value;
                return 0;
        case ARG_STATE:
                arg_view.job_state = value;
                return 0;
        case ARG_LIMIT:
                return options_uint(o, value, 1, UINT64_MAX, &arg_view.limit);
        case ARG_CURSOR:
                arg_view.cursor = value;
                return 0;
        case ARG_IF_NOT_EXISTS:
                arg_view.if_not_exists = true;
                return 0;
        case ARG_FORCE:
                arg_view.force = true;
                return 0;
        case ARG_YES:
                arg_view.yes = true;
                return 0;
        case ARG_SHARD:
                arg_view.has_shard = true;
                return options_uint(o, value, 0, UINT64_MAX, &arg_view.shard);
        case ARG_FROM:
                return options_uint(o, value, 1, UINT64_MAX, &arg_view.from_index);
        case ARG_GROUPS:
                arg_view.groups = true;
                return 0;
        case ARG_TO:
                arg_view.to = value;
                return 0;
        case ARG_AUTO:
                arg_view.is_auto = true;
                return 0;
        case ARG_WAIT:
                arg_view.wait = true;
                return 0;
        case ARG_PROGRESS:
                arg_view.progress = true;
                return 0;
        case ARG_DATA_DIR:
                arg_view.data_dir = value;
                return 0;
        case ARG_WITH:
                arg_view.with = value;
                return 0;
        case ARG_PARTITION:
                arg_view.has_partition = true;
                r = options_uint(o, value, 0, PARTITIONS_MAX - 1, &v);
                if (r >= 0)
                        arg_view.partition = (uint32_t) v;
                return r;
        case ARG_REASON:
                arg_view.reason = value;
                return 0;
        case ARG_DELAY:
                return options_delay(o, value, &arg_view.delay_usec);
        case ARG_RATE:
                arg_rate = value;
                return 0;
        case ARG_INTERVAL:
                r = options_duration(o, value, &arg_view.interval_usec);
                if (r >= 0 && arg_view.interval_usec < INTERVAL_MIN_USEC)
                        return options_error(
                                o, "Option --interval: '%s' is less than 100ms", value);
                return r;
        case 'n':
                return options_uint(o, value, 1, UINT32_MAX, &arg_view.n_rounds);
        case ARG_ACCEPT_LOSS:
                arg_view.accept_loss = true;
                return 0;
        case ARG_RACK_AWARE:
                arg_view.is_rack_aware = true;
                return 0;
        case ARG_REPLICAS:
                r = options_uint(o, value, 1, REPLICAS_MAX, &v);
                if (r >= 0)
                        arg_view.n_replicas = (uint32_t) v;
                return r;
        case ARG_AT:
                arg_view.at = value;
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
        if (r >= 0)
                r = options_exclude(&o, ARG_TO, ARG_AUTO);
        if (r < 0)
                return r;
        r = verbs_find(&o, &arg_verb, &arg_args, &arg_n_args);
        if (r >= 0 && arg_rate)
                r = arg_verb->run == groups_alter
                            ? groups_alter_parse_option(&o, DRMQ_GROUP_RATE, arg_rate)
                            : options_rate(&o, arg_rate, &arg_view.rate);
        return r < 0 ? r : users_finish_options(&o, arg_verb->name);
}

static int run(void) {
        int r;

        /* Files, no daemon; for one shard of a cluster that goes on it is asked. */
        if (strncmp(arg_verb->name, "log ", 4) == 0 ||
            (streq(arg_verb->name, "node recover") && !arg_view.has_shard))
                return arg_verb->run(arg_args, arg_n_args, &arg_view);

        arg_view.timeout_usec = arg_timeout_usec;
        r = connect_new(arg_brokers, arg_timeout_usec, &client);
        if (r < 0)
                return r == -EINVAL ? EXIT_USAGE : r;

        arg_view.client = client;
        connect_set_identity(client);
        return arg_verb->run(arg_args, arg_n_args, &arg_view);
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
        else
                r = options_exit_code(r);

        c = TAKE_PTR(client);
        drmq_client_free(c);
        return r;
}

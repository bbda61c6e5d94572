/* SPDX-License-Identifier: Apache-2.0 */
#include "base/settings.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/text/format.h"

#define DAY_MS 86400000u

/* clang-format off */
const struct setting_def topic_setting_defs[] = {
        { DRMQ_SETTING_CLEANUP, SETTING_CHOICE, 0, DRMQ_CLEANUP_ACKED, SETTING_DELETION,
          "cleanup", "cleanup", "cleanup.policy", .choices = (const char *const[]){ "delete", "compact", "acked", NULL },
          .title = "Cleanup", .help = "delete (default), compact or acked" },
        { DRMQ_SETTING_RETENTION_MS, SETTING_DURATION, 1000, INT64_MAX, SETTING_DELETION | SETTING_FOREVER | SETTING_KAFKA_FOREVER,
          "retention", "retention_ms", "retention.ms", "MessageRetentionPeriod", .second_json = "retention_forever",
          .title = "Maximum age", .help = "keep messages for this time, or forever" },
        { DRMQ_SETTING_RETENTION_BYTES, SETTING_SIZE, 1024, INT64_MAX, SETTING_DELETION,
          "retention-bytes", "retention_bytes", "retention.bytes",
          .title = "Size per partition", .help = "trim each partition to this size" },
        { DRMQ_SETTING_TOMBSTONE_MS, SETTING_DURATION, 1000, INT64_MAX, SETTING_DELETION | SETTING_COMPACTION | SETTING_KAFKA_FOREVER,
          "tombstone-retention", "tombstone_retention_ms", "delete.retention.ms",
          .title = "Age of tombstones", .help = "keep tombstones for this time (default 1d)" },
        { DRMQ_SETTING_TIMESTAMPS, SETTING_CHOICE, 0, DRMQ_TIMESTAMPS_APPEND, 0,
          "timestamps", "timestamps", "message.timestamp.type", .choices = (const char *const[]){ "create", "append", NULL },
          .title = "Timestamps", .help = "create (default) or append time" },
        { DRMQ_SETTING_MIN_COMPACTION_LAG_MS, SETTING_DURATION, 1000, INT64_MAX, SETTING_DELETION | SETTING_COMPACTION,
          "min-compaction-lag", "min_compaction_lag_ms", "min.compaction.lag.ms",
          .title = "Minimum compaction lag", .help = "compact no message that is younger" },
        { DRMQ_SETTING_MAX_COMPACTION_LAG_MS, SETTING_DURATION, 1000, INT64_MAX, SETTING_DELETION | SETTING_COMPACTION,
          "max-compaction-lag", "max_compaction_lag_ms", "max.compaction.lag.ms",
          .title = "Maximum compaction lag", .help = "start to compact after at most this time" },
        { DRMQ_SETTING_MAX_MESSAGE_BYTES, SETTING_SIZE, 100, INT32_MAX, 0,
          "max-message-bytes", "max_message_bytes", "max.message.bytes",
          .title = "Maximum message size", .help = "reject larger messages" },
        { DRMQ_SETTING_TIMESTAMP_BEFORE_MS, SETTING_DURATION, 1000, INT64_MAX, 0,
          "timestamp-before", "timestamp_before_ms", "message.timestamp.before.max.ms",
          .title = "Oldest timestamp", .help = "reject timestamps further in the past" },
        { DRMQ_SETTING_TIMESTAMP_AFTER_MS, SETTING_DURATION, 1000, INT64_MAX, 0,
          "timestamp-after", "timestamp_after_ms", "message.timestamp.after.max.ms",
          .title = "Newest timestamp", .help = "reject timestamps further in the future" },
        { DRMQ_SETTING_LOCAL_RETENTION_MS, SETTING_DURATION, 1000, INT64_MAX, SETTING_FOREVER | SETTING_NOT_MIRRORED | SETTING_BUCKET,
          "local-retention", "local_retention_ms", "local.retention.ms",
          .title = "Local retention", .help = "keep older messages only in the bucket" },
        { DRMQ_SETTING_MAX_PARTITION_BYTES, SETTING_SIZE, 1024, INT64_MAX, 0,
          "max-partition-bytes", "max_partition_bytes", "max.partition.bytes",
          .title = "Maximum partition size", .help = "reject senders at this size" },
        { DRMQ_SETTING_DEDUP_SCOPE, SETTING_CHOICE, 0, DRMQ_DEDUP_SCOPE_TOPIC, 0,
          "dedup-scope", "dedup_scope", "dedup.scope", .choices = (const char *const[]){ "user", "topic", NULL },
          .title = "Scope of ids", .help = "user (default), or topic to share ids" },
};

/* The bounds must stay within those that replay accepts (state/groups/settings/group-limits.c). */
const struct setting_def group_setting_defs[] = {
        { DRMQ_GROUP_LEASE, SETTING_DURATION, 1000, DAY_MS / 2, SETTING_JOIN,
          "lease", "lease_ms", "share.record.lock.duration.ms",
          .help = "redeliver an unresponsive member's messages after this time (default 30s)" },
        { DRMQ_GROUP_TRIES, SETTING_COUNT, 1, UINT32_MAX, SETTING_JOIN,
          "tries", "max_attempts", "share.delivery.count.limit",
          .help = "dead-letter a message after this many failed attempts (default 5)" },
        { DRMQ_GROUP_BACKOFF, SETTING_RANGE, 1, DAY_MS, SETTING_JOIN,
          "backoff", "backoff_min_ms", .second_json = "backoff_max_ms", .second_max = DAY_MS, .second_default = 300000,
          .help = "retry delay, which doubles up to the maximum (default 1s:5min)" },
        { DRMQ_GROUP_BREAKER, SETTING_SWITCH, 1, 1, 0,
          "breaker", "breaker", .choices = (const char *const[]){ "on", "off", NULL },
          .help = "pause the group if most messages become dead letters" },
        { DRMQ_GROUP_PER_KEY, SETTING_COUNT, 1, 65536, SETTING_LIMIT,
          "per-key", "per_key",
          .help = "limit for the messages of one key in progress, or none; 1 keeps each key in order" },
        { DRMQ_GROUP_RATE, SETTING_RATE, 1, 10000000, SETTING_LIMIT | SETTING_DIVIDED | SETTING_QUEUE,
          "rate", "rate", .second_max = DAY_MS,
          .help = "limit for the deliveries to all workers together, such as 10/s or 100/15min, or none" },
        { DRMQ_GROUP_CONCURRENCY, SETTING_COUNT, 1, UINT32_MAX - 1, SETTING_LIMIT | SETTING_DIVIDED | SETTING_QUEUE,
          "concurrency", "concurrency",
          .help = "limit for the messages in progress at all workers together, or none" },
        { DRMQ_GROUP_FAIR, SETTING_SWITCH, 1, 1, SETTING_LIMIT | SETTING_QUEUE | SETTING_BARE,
          "fair", "fair", .choices = (const char *const[]){ "on", "off", NULL },
          .help = "let keys take turns, so that the backlog of one does not delay the others" },
};
/* clang-format on */

const struct setting_def *topic_setting_def(uint32_t key) {
        SETTING_FOREACH(d, topic_setting_defs)
                if (d->key == key)
                        return d;
        return NULL;
}

const char *setting_choice(const struct setting_def *d, uint64_t value) {
        return value <= d->max ? d->choices[value] : "unknown";
}

const char *topic_settings_warning(const uint64_t values[static TOPIC_SETTINGS],
                                   uint64_t batch_bytes_max) {
        const uint64_t message_bytes = values[DRMQ_SETTING_MAX_MESSAGE_BYTES];
        const uint64_t retention_bytes = values[DRMQ_SETTING_RETENTION_BYTES];

        /* Kafka's tools send back the default that they have read. */
        if (message_bytes > SETTING_MESSAGE_BYTES_MAX && message_bytes != batch_bytes_max)
                return "max-message-bytes is above 8M, but DRMQ rejects larger messages as too large";
        if (message_bytes > batch_bytes_max)
                return "max-message-bytes is above limits.batch_size, so larger messages are still rejected";
        if (retention_bytes > 0 && retention_bytes < values[DRMQ_SETTING_MAX_PARTITION_BYTES])
                return "retention-bytes deletes the oldest messages before max-partition-bytes is reached";
        return NULL;
}

const char *topic_request_warning(const struct drmq_topic_setting *settings, size_t n) {
        uint64_t values[TOPIC_SETTINGS] = {};

        for (size_t i = 0; i < n; i++)
                values[settings[i].key] = settings[i].value;
        return topic_settings_warning(values, SETTING_BATCH_BYTES_MAX);
}

bool group_setting_is_valid(const struct setting_def *d, uint32_t value, uint32_t second) {
        const uint32_t second_min = d->type == SETTING_RANGE ? value : d->type == SETTING_RATE;

        if (value == DRMQ_GROUP_OFF && (d->type == SETTING_SWITCH || (d->flags & SETTING_LIMIT)))
                return second == 0;
        return value >= d->min && value <= d->max && second >= second_min &&
               second <= d->second_max;
}

const char *setting_expected(char dest[static SETTING_TEXT_MAX], const struct setting_def *d) {
        const char *none = d->flags & SETTING_LIMIT ? "none or " : "";
        char min[FORMAT_MAX], max[FORMAT_MAX];

        /* clang-format off */
        if (d->choices)
                for (size_t i = 0, n = 0; d->choices[i]; i++, n = strlen(dest))
                        (void) snprintf(dest + n, SETTING_TEXT_MAX - n, "%s%s",
                                        i == 0 ? "" : d->choices[i + 1] ? ", " : " or ", d->choices[i]);
        else if (d->type == SETTING_RATE)
                (void) snprintf(dest, SETTING_TEXT_MAX,
                                "%sa rate, such as 10/s, 30/min, 5/h or 100/15min, with 1 to %" PRIu64 " messages in up to %s",
                                none, d->max, format_duration(max, d->second_max * USEC_PER_MSEC));
        else if (d->type == SETTING_DURATION || d->type == SETTING_RANGE)
                (void) snprintf(dest, SETTING_TEXT_MAX, "%sbetween %s and %s%s", none,
                                format_duration(min, d->min * USEC_PER_MSEC), format_duration(max, d->max * USEC_PER_MSEC),
                                d->type == SETTING_RANGE ? ", with a maximum that is not below the minimum" : "");
        else
                (void) snprintf(dest, SETTING_TEXT_MAX, "%sa number from %" PRIu64 " to %" PRIu64, none, d->min, d->max);
        /* clang-format on */
        return dest;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* What people who come from another broker look for, and slips of the hand. */
#include "drmqd/config-names.h"

#include <limits.h>
#include <strings.h>

#include "base/alloc.h"
#include "base/text/nearest.h"

/* So much of a key is a guess. */
#define PREFIX_MIN 4u

const struct config_foreign_name config_foreign_names[] = {
        { "Kafka", "broker.id", "node.id", ALIAS_NODE_ID },
        { "Kafka", "log.dir", "node.data_dir", ALIAS_TEXT },
        { "Kafka", "log.dirs", "node.data_dir", ALIAS_TEXT },
        { "Kafka", "listeners", "node.listen", ALIAS_LISTENERS },
        { "Kafka", "advertised.listeners", "node.advertise", ALIAS_ADVERTISED },
        { "Kafka", "auto.create.topics.enable", "topics.auto_create", ALIAS_BOOLEAN },
        { "Kafka", "num.partitions", "topics.partitions", ALIAS_INT },
        { "Kafka", "segment.bytes", "log.segment_size", ALIAS_NONE },
        { "Kafka", "log.segment.bytes", "log.segment_size", ALIAS_INT },
        { "Kafka", "queued.max.request.bytes", "limits.request_bytes", ALIAS_LONG },
        { "Kafka", "fetch.max.bytes", "limits.fetch_bytes", ALIAS_NONE },
        { "Kafka", "max.connections", "limits.connections", ALIAS_INT },
        { "Kafka", "message.max.bytes", "limits.batch_size", ALIAS_INT },
        { "Kafka", "max.message.bytes", "limits.batch_size", ALIAS_NONE },
        { "Kafka", "queued.max.requests", "limits.requests", ALIAS_NONE },
        { "Kafka", "fetch.max.wait.ms", "limits.poll_time", ALIAS_NONE },
        { "Kafka", "connections.max.idle.ms", "limits.idle", ALIAS_NONE },
        { "Kafka", "flush.ms", "log.sync", ALIAS_NONE },
        { "Kafka", "log.flush.interval.ms", "log.sync", ALIAS_NONE },
        { "Kafka", "flush.messages", "log.sync", ALIAS_NONE },
        { "Kafka", "log.flush.interval.messages", "log.sync", ALIAS_NONE },
        { "Kafka", "retention.bytes", "log.max_bytes", ALIAS_NONE },
        { "Kafka", "log.retention.bytes", "log.max_bytes", ALIAS_NONE },
        { "Kafka", "retention.ms", "log.max_age", ALIAS_NONE },
        { "Kafka", "log.retention.ms", "log.max_age", ALIAS_LONG },
        { "Kafka", "log.retention.minutes", "log.max_age", ALIAS_NONE },
        { "Kafka", "log.retention.hours", "log.max_age", ALIAS_NONE },
        { "Kafka", "broker.rack", "node.rack", ALIAS_RACK },
        { "Kafka", "default.replication.factor", "topics.replicas", ALIAS_REPLICAS },
        { "Kafka",
          "group.initial.rebalance.delay.ms",
          "groups.initial_rebalance_delay",
          ALIAS_INT },
        { "Kafka", "transaction.max.timeout.ms", "transactions.max_timeout", ALIAS_INT },
        { "Kafka", "transactional.id.expiration.ms", "transactions.id_expiry", ALIAS_INT },
        { "Kafka",
          "leader.replication.throttled.rate",
          "cluster.throttle_bytes_per_second",
          ALIAS_LEADER_RATE },
        { "Kafka",
          "follower.replication.throttled.rate",
          "cluster.throttle_bytes_per_second",
          ALIAS_FOLLOWER_RATE },
        { "Redpanda", "node_id", "node.id", ALIAS_NONE },
        { "Redpanda", "data_directory", "node.data_dir", ALIAS_NONE },
        { "Redpanda", "kafka_api", "node.listen", ALIAS_NONE },
        { "Redpanda", "advertised_kafka_api", "node.advertise", ALIAS_NONE },
        { "Redpanda", "auto_create_topics_enabled", "topics.auto_create", ALIAS_NONE },
        { "Redpanda", "default_topic_partitions", "topics.partitions", ALIAS_NONE },
        { "Redpanda", "log_segment_size", "log.segment_size", ALIAS_NONE },
        { "Redpanda", "kafka_connections_max", "limits.connections", ALIAS_NONE },
        { "Redpanda", "kafka_batch_max_bytes", "limits.batch_size", ALIAS_NONE },
        { "Redpanda", "kafka_memory_share_for_fetch", "limits.fetch_bytes", ALIAS_NONE },
        { "Redpanda", "write_caching_default", "log.sync", ALIAS_NONE },
        { "Redpanda", "storage_min_free_bytes", "log.reserve", ALIAS_NONE },
        { "Redpanda", "retention_bytes", "log.max_bytes", ALIAS_NONE },
        { "Redpanda", "log_retention_ms", "log.max_age", ALIAS_NONE },
        { "RabbitMQ", "nodename", "node.name", ALIAS_NONE },
        { "RabbitMQ", "listeners.tcp.default", "node.listen", ALIAS_NONE },
        { "RabbitMQ", "log.console.level", "node.log_level", ALIAS_NONE },
        { "RabbitMQ", "log.file.level", "node.log_level", ALIAS_NONE },
        { "RabbitMQ", "vm_memory_high_watermark", "limits.request_bytes", ALIAS_NONE },
        { "RabbitMQ", "connection_max", "limits.connections", ALIAS_NONE },
        { "RabbitMQ", "max_message_size", "limits.batch_size", ALIAS_NONE },
        { "RabbitMQ", "handshake_timeout", "limits.idle", ALIAS_NONE },
        { "RabbitMQ", "heartbeat", "limits.idle", ALIAS_NONE },
        { "RabbitMQ", "disk_free_limit.absolute", "log.reserve", ALIAS_NONE },
        { "RabbitMQ", "max-length-bytes", "log.max_bytes", ALIAS_NONE },
        { "RabbitMQ", "max-age", "log.max_age", ALIAS_NONE },
        { "RabbitMQ", "message-ttl", "log.max_age", ALIAS_NONE },
        { "NATS", "server_name", "node.name", ALIAS_NONE },
        { "NATS", "store_dir", "node.data_dir", ALIAS_NONE },
        { "NATS", "client_advertise", "node.advertise", ALIAS_NONE },
        { "NATS", "port", "node.listen", ALIAS_NONE },
        { "NATS", "host", "node.listen", ALIAS_NONE },
        { "NATS", "max_connections", "limits.connections", ALIAS_NONE },
        { "NATS", "max_payload", "limits.batch_size", ALIAS_NONE },
        { "NATS", "max_pending", "limits.fetch_bytes", ALIAS_NONE },
        { "NATS", "auth_timeout", "limits.idle", ALIAS_NONE },
        { "NATS", "write_deadline", "limits.idle", ALIAS_NONE },
        { "NATS", "sync_interval", "log.sync", ALIAS_NONE },
        { "NATS", "sync_always", "log.sync", ALIAS_NONE },
        { "NATS", "max_file_store", "log.max_bytes", ALIAS_NONE },
};
const size_t config_n_foreign_names = ELEMENTSOF(config_foreign_names);

/* What is set in a whole file elsewhere. */
static const char *const preset_names[] = { "preset", "profile", "mode", "tuning" };

static const char *foreign_find(const char *name) {
        for (size_t i = 0; i < config_n_foreign_names; i++)
                if (nearest_is_same(name, config_foreign_names[i].theirs))
                        return config_foreign_names[i].ours;
        return NULL;
}

/* The part behind "section.". */
static const char *short_name(const struct config_key *k) {
        return strchr(k->name, '.') + 1;
}

/* A name of which @typed has all words, two at least, and others before or behind them: "sync_interval"
 * in "wal_sync_interval_ms". The longest. */
static const char *part_find(const char *typed) {
        static const char signs[] = "._-";
        char part[NEAREST_NAME_MAX + 1];
        const size_t n = strlen(typed);

        if (n > NEAREST_NAME_MAX)
                return NULL;

        for (size_t n_part = n; n_part > 0; n_part--)
                for (size_t at = 0; at + n_part <= n; at++) {
                        const char *ours;

                        if ((at > 0 && !strchr(signs, typed[at - 1])) ||
                            (at + n_part < n && !strchr(signs, typed[at + n_part])))
                                continue;
                        memcpy(part, typed + at, n_part);
                        part[n_part] = 0;
                        if (strcspn(part, signs) == n_part)
                                continue; /* one word says too little */

                        ours = foreign_find(part);
                        for (size_t i = 0; !ours && i < config_n_keys; i++)
                                if (nearest_is_same(part, short_name(config_keys + i)))
                                        ours = config_keys[i].name;
                        if (ours)
                                return ours;
                }
        return NULL;
}

/* The key that is nearest to @name, or in any section to @key; NULL: none is near. */
static const struct config_key *nearest_key(const char *name, const char *key) {
        unsigned best_distance = UINT_MAX, max = nearest_distance_max(key);
        const struct config_key *best = NULL;

        for (size_t i = 0; i < config_n_keys; i++) {
                const struct config_key *k = config_keys + i;
                unsigned d = nearest_distance(name, k->name, max);
                unsigned d_short = nearest_distance(key, short_name(k), max / 2); /* elsewhere */

                if (strlen(key) >= PREFIX_MIN && strncasecmp(short_name(k), key, strlen(key)) == 0)
                        d_short = 0; /* it has only begun */
                if (MIN(d, d_short) < best_distance) {
                        best_distance = MIN(d, d_short);
                        best = k;
                }
                if (best_distance == 0)
                        break;
        }
        return best;
}

static char *say_key(const char *ours, const char *before, const char *after) {
        const char *dot = strchr(ours, '.');

        return mem_asprintf(
                "; %s \"%s\" in [%.*s]%s", before, dot + 1, (int) (dot - ours), ours, after);
}

char *config_suggest(const char *section, const char *key) {
        _cleanup_(mem_freep) char *name = NULL;
        const struct config_key *k;
        const char *ours;

        assert(key);

        name = section ? mem_asprintf("%s.%s", section, key) : mem_strdup(key);
        if (!name)
                return NULL;

        ours = foreign_find(name);
        if (!ours)
                ours = foreign_find(key);
        if (ours)
                return say_key(ours, "the DRMQ equivalent is", "");

        for (size_t i = 0; i < ELEMENTSOF(preset_names); i++)
                if (nearest_is_same(key, preset_names[i]))
                        return mem_strdup(
                                "; there are no presets, but see the sample latency.conf");

        k = nearest_key(name, key);
        ours = k ? k->name : part_find(key);
        return ours ? say_key(ours, "did you mean", "?") : mem_strdup("");
}

bool config_section_is_known(const char *section, size_t n) {
        assert(section);

        for (size_t i = 0; i < config_n_keys; i++)
                if (strncmp(config_keys[i].name, section, n) == 0 && config_keys[i].name[n] == '.')
                        return true;
        return false;
}

char *config_suggest_section(const char *section) {
        unsigned best_distance = UINT_MAX;
        const char *best = NULL;
        size_t best_n = 0;

        assert(section);

        for (size_t i = 0; i < config_n_keys; i++) {
                char name[NEAREST_NAME_MAX + 1];
                size_t n = strcspn(config_keys[i].name, ".");
                unsigned d;

                assert(n < sizeof(name));
                memcpy(name, config_keys[i].name, n);
                name[n] = 0;
                d = nearest_distance(section, name, nearest_distance_max(section));
                if (d < best_distance) {
                        best_distance = d;
                        best = config_keys[i].name;
                        best_n = n;
                }
        }

        return best ? mem_asprintf("; did you mean [%.*s]?", (int) best_n, best) : mem_strdup("");
}

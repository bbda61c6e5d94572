/* SPDX-License-Identifier: Apache-2.0 */
/* The table of keys, and their values. */
#include "drmqd/config.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>
#include <syslog.h>

#include "auth/oidc.h"
#include "base/alloc.h"
#include "base/text/format.h"
#include "drmqd/config-listeners.h"
#include "drmqd/config-names.h"
#include "log/shard-log.h"
#include "loop/stream-threads.h"
#include "s3/s3.h"
#include "s3/url.h"
#include "state/cluster/cluster.h"
#include "state/topics/keys.h"

#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)
#define TIB (UINT64_C(1) << 40)
#define MEMBER(m) offsetof(struct config, m)

/* One entry is one thought. */
/* clang-format off */
#define ISSUER_KEYS(section, i) \
        { section ".issuer", CONFIG_ISSUER, MEMBER(broker.oidc.issuers[i].issuer), 0, OIDC_TEXT_MAX, "none", true, \
          "an OpenID Connect provider whose tokens are accepted", {} }, \
        { section ".audience", CONFIG_TEXT, MEMBER(broker.oidc.issuers[i].audience), 0, OIDC_TEXT_MAX, "none", true, \
          "the audiences of which a token must have one", {} }, \
        { section ".audience_claim", CONFIG_TEXT, MEMBER(broker.oidc.issuers[i].audience_claim), 0, OIDC_TEXT_MAX, "aud", true, \
          "the claim that names the audience if a token has no aud", {} }, \
        { section ".user_claim", CONFIG_TEXT, MEMBER(broker.oidc.issuers[i].user_claim), 0, OIDC_TEXT_MAX, "sub", true, \
          "the claim that names the user", {} }, \
        { section ".groups_claim", CONFIG_TEXT, MEMBER(broker.oidc.issuers[i].groups_claim), 0, OIDC_TEXT_MAX, "groups", true, \
          "the claim that lists the user's groups", {} }, \
        { section ".omits_empty_groups", CONFIG_BOOL, MEMBER(broker.oidc.issuers[i].omits_empty_groups), 0, 0, "no", true, \
          "whether a token without that claim means a user without groups", {} }, \
        { section ".keys_file", CONFIG_FILENAME, MEMBER(broker.oidc.issuers[i].keys_file), 0, OIDC_TEXT_MAX, "none", true, \
          "the provider's key set, if it is not to be fetched", {} }, \
        { section ".ca_file", CONFIG_FILENAME, MEMBER(broker.oidc.issuers[i].ca_file), 0, OIDC_TEXT_MAX, "the system's CAs", true, \
          "the CAs that sign the provider's certificate", {} }

const struct config_key config_keys[] = {
        { "node.name", CONFIG_NAME, MEMBER(node_name), 1, TOPIC_NAME_MAX, "node1", false,
          "name of the node", {} },
        { "node.id", CONFIG_COUNT, MEMBER(broker.node_id), 1, NODE_ID_MAX, "auto", false,
          "node ID", { { "auto", 0 } } },
        { "node.data_dir", CONFIG_PATH, MEMBER(data_dir), 0, 0, "/var/lib/drmq/NAME", false,
          "data directory", {} },
        { "node.listen", CONFIG_ADDRESSES, MEMBER(listen), 0, LISTEN_MAX, "127.0.0.1:9092", false,
          "addresses to listen on", {} },
        { "node.advertise", CONFIG_ADDRESS, MEMBER(advertise), 0, 0, "the first address", false,
          "address that clients and other nodes connect to", {} },
        { "node.advertise_on", CONFIG_LISTENERS, MEMBER(advertise_on), 0, BROKER_LISTENERS_MAX, "none", false,
          "addresses for clients that connect to particular ports", {} },
        { "node.gateway", CONFIG_URL, MEMBER(gateway), 0, 0, "none", false,
          "URL of the gateway on this machine, which the node checks", {} },
        { "node.address_file", CONFIG_FILENAME, MEMBER(address_file), 0, 0, "none", false,
          "file in which the node lists all nodes and gateways", {} },
        { "node.rack", CONFIG_NAME, MEMBER(rack), 1, NODE_RACK_MAX, "none", false,
          "rack or availability zone of the node", {} },
        { "node.roles", CONFIG_CHOICE, MEMBER(broker.only_role), 0, 0, "both", false,
          "what the node stores",
          { { "both", 0 }, { "metadata", NODE_ROLE_METADATA }, { "data", NODE_ROLE_DATA },
            { "metadata,data", 0 } } },
        { "node.log_level", CONFIG_CHOICE, MEMBER(log_level), 0, 0, "info", true,
          "lowest severity that is logged",
          { { "err", LOG_ERR }, { "warning", LOG_WARNING }, { "notice", LOG_NOTICE },
            { "info", LOG_INFO }, { "debug", LOG_DEBUG } } },
        { "node.require_data", CONFIG_BOOL, MEMBER(requires_data), 0, 1, "no", true,
          "do not create a new cluster if the data directory is empty", {} },
        { "node.io_threads", CONFIG_COUNT, MEMBER(n_io_threads), 0, STREAM_THREADS_MAX, "0", false,
          "number of threads for the sockets and TLS of clients", {} },

        { "topics.auto_create", CONFIG_BOOL, MEMBER(broker.auto_create), 0, 1, "yes", true,
          "create a missing topic when a producer sends to it", {} },
        { "topics.partitions", CONFIG_COUNT, MEMBER(broker.default_partitions), 1, 10000, "1", true,
          "default number of partitions of a new topic", {} },
        { "topics.replicas", CONFIG_COUNT, MEMBER(broker.default_replicas), 1, SHARD_REPLICAS_MAX, "auto", true,
          "default number of replicas of a new topic", { { "auto", 0 } } },
        { "topics.verify_compressed", CONFIG_BOOL, MEMBER(broker.verify_compressed), 0, 1, "yes", true,
          "decompress produced batches to check their messages", {} },

        { "groups.initial_rebalance_delay", CONFIG_DURATION, MEMBER(broker.initial_rebalance_usec),
          0, USEC_PER_HOUR, "0s", true,
          "time that a new classic Kafka group waits for more members", {} },
        { "groups.join_grace", CONFIG_DURATION, MEMBER(broker.join_grace_usec),
          USEC_PER_SEC, 30 * USEC_PER_DAY, "5min", true,
          "time that a new queue without a workers' group deletes nothing", { { "off", 0 } } },
        { "groups.idle_after", CONFIG_DURATION, MEMBER(broker.group_idle_usec),
          USEC_PER_SEC, 3650 * USEC_PER_DAY, "7d", true,
          "a group that has not been used for this long raises no alerts", { { "off", 0 } } },
        { "groups.expire_after", CONFIG_DURATION, MEMBER(broker.group_expiry_usec),
          USEC_PER_SEC, 3650 * USEC_PER_DAY, "off", true,
          "delete a group that has not been used for this long", { { "off", 0 } } },

        { "history.max_age", CONFIG_DURATION, MEMBER(broker.history_age_usec),
          USEC_PER_SEC, 30 * USEC_PER_DAY, "1d", true, "how long the runs of jobs are remembered", {} },
        { "history.max_size", CONFIG_SIZE, MEMBER(broker.history_bytes), 1024, GIB, "16M", true,
          "maximum size of the history of runs per shard", { { "off", 0 } } },

        { "log.segment_size", CONFIG_SIZE, MEMBER(broker.segment_bytes),
          SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX, "64M", false,
          "size of a log segment", {} },
        { "log.group_size", CONFIG_SIZE, MEMBER(broker.group_bytes), 4096, 32 * MIB, "auto", false,
          "maximum size of a group commit", { { "auto", GROUP_BYTES_AUTO } } },
        { "log.buffer_memory", CONFIG_SIZE, MEMBER(broker.log_buffers_bytes), MIB, GIB, "64M", false,
          "memory in which busy shards collect group commits and keep them for readers", {} },
        { "log.sector_size", CONFIG_CHOICE, MEMBER(sector_bytes), 0, 0, "auto", false,
          "physical sector size of the disk, to which group commits are padded",
          { { "auto", 0 }, { "512", 512 }, { "4096", 4096 }, { "4K", 4096 } } },
        { "log.direct_io", CONFIG_CHOICE, MEMBER(broker.direct_mode), 0, 0, "auto", false,
          "whether group commits bypass the page cache",
          { { "auto", DIRECT_AUTO }, { "always", DIRECT_ALWAYS }, { "never", DIRECT_NEVER } } },
        { "log.journal_size", CONFIG_SIZE, MEMBER(broker.journal_bytes), MIB, 64 * MIB, "8M", true,
          "size of the commit journal, which lets all shards share one sync", { { "off", 0 } } },
        { "log.sync", CONFIG_DURATION, MEMBER(broker.sync_usec), USEC_PER_MSEC, USEC_PER_HOUR, "group", true,
          "when to sync messages: before acknowledging them (group), within an interval, or never",
          { { "group", 0 }, { "never", USEC_INFINITY } } },
        { "log.reserve", CONFIG_SIZE, MEMBER(broker.reserve_bytes), 0, TIB, "64M", true,
          "disk space that messages may not use", {} },
        { "log.checkpoint_size", CONFIG_SIZE, MEMBER(broker.checkpoint_bytes), MIB, TIB, "128M", true,
          "amount of log written between checkpoints", {} },
        { "log.max_bytes", CONFIG_SIZE, MEMBER(broker.log_max_bytes), MIB, 1024 * TIB, "off", true,
          "retention limit by size, per shard", { { "off", 0 } } },
        { "log.max_age", CONFIG_DURATION, MEMBER(broker.log_max_age_usec),
          USEC_PER_SEC, 36500 * USEC_PER_DAY, "off", true,
          "retention limit by age", { { "off", 0 } } },
        { "log.clean_within", CONFIG_DURATION, MEMBER(broker.clean_within_usec),
          USEC_PER_SEC, 365 * USEC_PER_DAY, "10min", true,
          "time until purged messages have left the disk", {} },
        { "log.clean_rate", CONFIG_SIZE, MEMBER(broker.clean_bytes_per_second), MIB, TIB, "64M", true,
          "bytes per second that the cleaner reads, per shard", { { "off", 0 } } },
        { "log.compact_memory", CONFIG_SIZE, MEMBER(broker.compact_memory_bytes), MIB, 2048 * MIB, "64M", true,
          "memory for one compaction pass, or for sorting one segment", {} },
        { "log.sort", CONFIG_BOOL, MEMBER(broker.sorts_log), 0, 1, "yes", true,
          "sort old segments by partition if their batches are small", {} },
        { "log.scrub_interval", CONFIG_DURATION, MEMBER(broker.scrub_interval_usec),
          USEC_PER_SEC, 365 * USEC_PER_DAY, "14d", true,
          "time in which the scrubber verifies all files once", { { "off", 0 } } },
        { "log.scrub_rate", CONFIG_SIZE, MEMBER(broker.scrub_bytes_per_second), MIB, TIB, "64M", true,
          "bytes per second that drmqctl scrub start reads", { { "off", 0 } } },
        { "log.lag_bytes", CONFIG_SIZE, MEMBER(broker.log_lag_bytes), MIB, 1024 * TIB, "1G", true,
          "log that the cleaner keeps for a lagging replica", { { "off", 0 } } },

        { "limits.request_bytes", CONFIG_SIZE, MEMBER(broker.request_budget_bytes),
          17 * MIB, TIB, "48M", true,
          "memory for requests being received or processed", {} },
        { "limits.fetch_bytes", CONFIG_SIZE, MEMBER(broker.fetch_budget_bytes), MIB, TIB, "32M", true,
          "memory for fetch responses", {} },
        { "limits.answer_bytes", CONFIG_SIZE, MEMBER(broker.answer_budget_bytes), MIB, TIB, "48M", true,
          "memory for other unsent responses", {} },
        { "limits.poll_bytes", CONFIG_SIZE, MEMBER(broker.poll_budget_bytes), MIB, TIB, "48M", true,
          "memory for fetches waiting for messages", {} },
        { "limits.append_bytes", CONFIG_SIZE, MEMBER(broker.append_budget_bytes), MIB, GIB, "8M", false,
          "memory for messages waiting to be written", {} },
        { "limits.batch_size", CONFIG_SIZE, MEMBER(broker.batch_bytes_max), 1024, 16 * MIB, "16M", true,
          "maximum batch size", {} },
        { "limits.requests", CONFIG_COUNT, MEMBER(broker.requests_per_connection), 1, 65536, "512", true,
          "maximum in-flight requests per connection", {} },
        { "limits.output_bytes", CONFIG_SIZE, MEMBER(broker.connection_out_bytes), 65536, GIB, "4M", true,
          "maximum size of unsent responses per connection", {} },
        { "limits.poll_time", CONFIG_DURATION, MEMBER(broker.poll_usec_max),
          USEC_PER_MSEC, USEC_PER_DAY, "10min", true,
          "maximum time that a fetch waits for messages", {} },
        { "limits.partitions", CONFIG_COUNT, MEMBER(broker.partitions_max), 1, 100000000, "1000000", true,
          "maximum number of partitions across all topics", {} },
        { "limits.positions", CONFIG_COUNT, MEMBER(broker.positions_max), 0, 100000000, "1000000", true,
          "maximum number of committed offsets per shard", {} },
        { "limits.delayed", CONFIG_COUNT, MEMBER(broker.delayed_max), 1, 1000000000, "10000000", true,
          "maximum number of delayed messages per shard", {} },
        { "limits.failed", CONFIG_COUNT, MEMBER(broker.failed_max), 1, 1000000000, "2000000", true,
          "maximum number of failed messages per shard that wait for a retry", {} },
        { "limits.dedup_ids", CONFIG_COUNT, MEMBER(broker.dedup_ids), 10, KEY_WINDOW_KEYS_MAX, "100000", true,
          "maximum number of de-duplication ids and idempotency keys per shard", {} },
        { "limits.dedup_age", CONFIG_DURATION, MEMBER(broker.dedup_age_usec),
          USEC_PER_SEC, KEY_WINDOW_AGE_MS_MAX * USEC_PER_MSEC, "1d", true,
          "how long a de-duplication id or idempotency key is remembered", {} },
        { "limits.connections", CONFIG_COUNT, MEMBER(broker.connections_max), 1, 1000000, "10000", true,
          "maximum number of connections", {} },
        { "limits.snapshots", CONFIG_COUNT, MEMBER(broker.snapshots_max), 0, 1000, "16", true,
          "maximum number of snapshots", {} },
        { "limits.idle", CONFIG_DURATION, MEMBER(broker.idle_usec),
          100 * USEC_PER_MSEC, USEC_PER_DAY, "30s", true,
          "timeout for a stalled handshake, request or response", {} },
        { "limits.peer_window_bytes", CONFIG_SIZE, MEMBER(broker.peer_window_bytes), 65536, GIB, "auto", false,
          "maximum in-flight replication data per shard and follower", { { "auto", 0 } } },
        { "limits.tail_bytes", CONFIG_SIZE, MEMBER(broker.tail_bytes), 1024 * 1024, GIB, "16M", false,
          "per-shard cache of recent entries for replication", {} },

        { "transactions.max_timeout", CONFIG_DURATION, MEMBER(broker.transactions.timeout_usec_max),
          USEC_PER_SEC, USEC_PER_SEC * 7 * 24 * 3600, "15min", true,
          "maximum timeout that a producer may choose for its transactions", {} },
        { "transactions.id_expiry", CONFIG_DURATION, MEMBER(broker.transactions.id_expiry_usec),
          USEC_PER_SEC, USEC_PER_SEC * 365 * 24 * 3600, "7d", true,
          "forget a transactional id that has not been used for this long", {} },
        { "transactions.max_ids", CONFIG_COUNT, MEMBER(broker.transactions.ids_max), 1, 1000000, "100000", true,
          "maximum number of transactional ids per shard", {} },
        { "transactions.max_partitions", CONFIG_COUNT, MEMBER(broker.transactions.partitions_max), 1, 60000, "10000", true,
          "maximum number of partitions that one transaction writes to", {} },
        { "transactions.max_aborted", CONFIG_COUNT, MEMBER(broker.transactions.aborted_max), 1, 100000000, "1000000", true,
          "maximum number of ranges of aborted messages per shard", {} },

        { "cluster.peers", CONFIG_PEERS, MEMBER(peers), 0, PEERS_MAX, "none", false,
          "the nodes of the cluster", {} },
        { "cluster.join", CONFIG_ASKED, MEMBER(join), 0, PEERS_MAX, "none", false,
          "nodes that a new node contacts to join a cluster", {} },
        { "cluster.auto_join", CONFIG_BOOL, MEMBER(broker.auto_join), 0, 1, "no", true,
          "admit a new node without \"drmqctl node add\"", {} },
        { "cluster.join_tokens", CONFIG_BOOL, MEMBER(accepts_join_tokens), 0, 1, "no", false,
          "send the cluster's secrets to holders of a join token", {} },
        { "cluster.secret_file", CONFIG_FILENAME, MEMBER(secret_file), 0, 0, "none", false,
          "the secret that the nodes of the cluster share", {} },
        { "cluster.election_timeout", CONFIG_DURATION, MEMBER(broker.election_timeout_usec),
          50 * USEC_PER_MSEC, 60 * USEC_PER_SEC, "600ms", false,
          "how long a leader may be silent before an election starts", {} },
        { "cluster.heartbeat", CONFIG_DURATION, MEMBER(broker.heartbeat_usec),
          10 * USEC_PER_MSEC, 20 * USEC_PER_SEC, "150ms", false,
          "interval between the heartbeats of an idle leader", {} },
        { "cluster.gossip_interval", CONFIG_DURATION, MEMBER(broker.gossip_interval_usec),
          10 * USEC_PER_MSEC, 10 * USEC_PER_SEC, "200ms", true,
          "interval between rounds of gossip in a cluster of more than 32 nodes", {} },
        { "cluster.gossip_fanout", CONFIG_COUNT, MEMBER(broker.gossip_fanout), 1, 32, "3", true,
          "number of nodes that are contacted in a round of gossip", {} },
        { "cluster.catch_up_bytes_per_second", CONFIG_SIZE,
          MEMBER(broker.catch_up_bytes_per_second), MIB, TIB, "200M", true,
          "rate limit for copying data to new replicas and those far behind", { { "off", 0 } } },
        { "cluster.throttle_bytes_per_second", CONFIG_SIZE,
          MEMBER(broker.throttle_bytes_per_second), THROTTLE_RATE_MIN, THROTTLE_RATE_MAX, "off", true,
          "temporary lower limit for that copying, which Kafka's tools set", { { "off", 0 } } },
        { "cluster.moves_per_node", CONFIG_COUNT, MEMBER(broker.moves_per_node), 1, 64, "2", true,
          "maximum number of replicas that move to or from a node at a time", {} },
        { "cluster.replace_after", CONFIG_DURATION, MEMBER(broker.replace_after_usec),
          USEC_PER_SEC, 365 * USEC_PER_DAY, "10min", true,
          "rebuild the replicas of a node that is unreachable for this long", { { "off", 0 } } },
        { "cluster.spread_after", CONFIG_DURATION, MEMBER(broker.spread_after_usec),
          USEC_PER_SEC, 365 * USEC_PER_DAY, "10s", true,
          "split a shard when the nodes have been uneven for this long", { { "off", 0 } } },
        { "cluster.feature_level", CONFIG_COUNT, MEMBER(broker.feature_level),
          1, UINT16_MAX, "auto", false,
          "the highest feature level that the node offers", { { "auto", 0 } } },

        { "tls.certificate_file", CONFIG_FILENAME, MEMBER(tls.certificate_file), 0, 0, "none", false,
          "the node's certificate and its chain", {} },
        { "tls.key_file", CONFIG_FILENAME, MEMBER(tls.key_file), 0, 0, "the certificate's file", false,
          "the private key of the certificate", {} },
        { "tls.advertise", CONFIG_ADDRESS, MEMBER(tls.advertise), 0, 0, "the node's host and its TLS port", false,
          "address that TLS clients connect to", {} },
        { "tls.ca_file", CONFIG_FILENAME, MEMBER(tls.ca_file), 0, 0, "none", false,
          "the CAs with which clients of the Unix socket verify the other nodes", {} },
        { "tls.client_ca_file", CONFIG_FILENAME, MEMBER(tls.client_ca_file), 0, 0, "none", false,
          "the CAs that sign client certificates", {} },
        { "tls.issuer_file", CONFIG_FILENAME, MEMBER(tls.issuer_file), 0, 0, "none", false,
          "the CA certificate and key with which the node renews its certificate", {} },
        { "tls.required", CONFIG_BOOL, MEMBER(broker.requires_tls), 0, 1, "no", false,
          "reject TCP clients that do not use TLS", {} },
        { "tls.require_client_certificate", CONFIG_BOOL, MEMBER(tls.requires_certificate), 0, 1, "no", false,
          "reject TLS clients that have no certificate", {} },
        { "tls.node_ca_file", CONFIG_FILENAME, MEMBER(tls.node_ca_file), 0, 0, "none", false,
          "the CAs that sign the certificates of the other nodes", {} },

        { ANONYMOUS_KEY, CONFIG_CHOICE, MEMBER(broker.anonymous), 0, 0, "auto", true,
          "what a client may do without a login",
          { { "admin", ANONYMOUS_ADMIN }, { "data", ANONYMOUS_DATA }, { "none", ANONYMOUS_NONE }, { "auto", ANONYMOUS_UNSET } } },
        { "auth.initial_anonymous", CONFIG_CHOICE, MEMBER(broker.initial_anonymous), 0, 0, "auto", false,
          "auth.anonymous of a cluster that this node creates",
          { { "admin", ANONYMOUS_ADMIN }, { "data", ANONYMOUS_DATA }, { "none", ANONYMOUS_NONE }, { "auto", ANONYMOUS_UNSET } } },
        { "auth.admin_user", CONFIG_NAME, MEMBER(admin_user), 1, 128, "admin", false,
          "name of the first administrator", {} },
        { "auth.admin_password_file", CONFIG_FILENAME, MEMBER(admin_password_file), 0, 0, "none", false,
          "password of the first administrator", {} },
        { "auth.metrics_token_file", CONFIG_FILENAME, MEMBER(metrics_token_file), 0, 0, "none", false,
          "bearer token that may read the metrics", {} },

        ISSUER_KEYS("oidc", 0),
        { "oidc.refresh_interval", CONFIG_DURATION, MEMBER(broker.oidc.refresh_usec), 3 * USEC_PER_SEC, USEC_PER_DAY, "5min", true,
          "time between fetches of the provider's keys", {} },
        { "oidc.client_id", CONFIG_TEXT, MEMBER(broker.oidc.client_id), 0, OIDC_TEXT_MAX, "none", true,
          "the dashboard's client id at the provider", {} },
        { "oidc.scope", CONFIG_TEXT, MEMBER(broker.oidc.scope), 0, OIDC_TEXT_MAX, "openid", true,
          "the scopes that the dashboard requests", {} },
        { "oidc.login_parameters", CONFIG_TEXT, MEMBER(broker.oidc.login_parameters), 0, OIDC_TEXT_MAX, "none", true,
          "further parameters of the dashboard's login request", {} },
        ISSUER_KEYS("oidc2", 1),
        ISSUER_KEYS("oidc3", 2),
        ISSUER_KEYS("oidc4", 3),

        { "cold.url", CONFIG_URL, MEMBER(cold.url), 0, 0, "none", false,
          "the bucket or directory for cold data", {} },
        { "cold.addressing", CONFIG_CHOICE, MEMBER(cold.addressing), 0, 0, "auto", false,
          "whether the path or the host of cold.url names the bucket",
          { { "auto", 0 }, { "path", 1 }, { "virtual", 2 } } },
        { "cold.region", CONFIG_NAME, MEMBER(cold.region), 1, 63, "us-east-1", false,
          "region of the bucket", {} },
        { "cold.credentials_file", CONFIG_FILENAME, MEMBER(cold.credentials_file), 0, 0, "none", false,
          "keys for the bucket, in the format of AWS's credentials file", {} },
        { "cold.profile", CONFIG_NAME, MEMBER(cold.profile), 1, 128, "default", false,
          "section of the credentials file", {} },
        { "cold.ca_file", CONFIG_FILENAME, MEMBER(cold.ca_file), 0, 0, "the system's CAs", false,
          "the CAs that sign the certificate of the bucket's service", {} },
        { "cold.timeout", CONFIG_DURATION, MEMBER(cold.timeout_usec), 100 * USEC_PER_MSEC, USEC_PER_HOUR, "30s", false,
          "timeout for a stalled request to the bucket", {} },
        { "cold.cache_size", CONFIG_SIZE, MEMBER(broker.cold_cache_bytes), MIB, TIB, "32M", true,
          "memory for data that is read from the bucket", {} },
        { "cold.upload_interval", CONFIG_DURATION, MEMBER(broker.tiering.upload_usec),
          USEC_PER_SEC, 7 * USEC_PER_DAY, "10min", true,
          "longest wait of a message for upload", {} },
        { "cold.object_size", CONFIG_SIZE, MEMBER(broker.tiering.object_bytes), MIB, 1024 * MIB, "256M", true,
          "largest object that is uploaded", {} },
        { "cold.delete_after", CONFIG_DURATION, MEMBER(broker.tiering.grace_usec),
          USEC_PER_SEC, 365 * USEC_PER_DAY, "1d", true,
          "time until an unused object is deleted", {} },

        { "backup.status_dir", CONFIG_FILENAME, MEMBER(backup.status_dir), 0, 0, "none", false,
          "where backups and drills record their results", {} },
        { "backup.interval", CONFIG_DURATION, MEMBER(backup.interval_usec), USEC_PER_SEC, 365 * USEC_PER_DAY, "auto", true,
          "expected time between backups", { { "auto", 0 } } },
        { "backup.drill_interval", CONFIG_DURATION, MEMBER(backup.drill_interval_usec), USEC_PER_SEC, 365 * USEC_PER_DAY, "auto", true,
          "expected time between drills", { { "auto", 0 } } },

        { "metrics.partitions", CONFIG_COUNT, MEMBER(broker.metrics_partitions),
          0, METRICS_PARTITIONS_MAX, "1000", false,
          "maximum number of partitions with their own metric series", {} },
};
/* clang-format on */
const size_t config_n_keys = ELEMENTSOF(config_keys);
static_assert(ELEMENTSOF(config_keys) <= CONFIG_KEYS_MAX, "each key has an origin");

/* Life */

void config_init(struct config *c) {
        assert(c);

        *c = (struct config){ .log_level = LOG_INFO, .cold.timeout_usec = S3_TIMEOUT_USEC };
        broker_config_init(&c->broker);
}

static void listen_clear(struct config *c) {
        for (size_t i = 0; i < c->n_listen; i++)
                address_done(c->listen + i);
        c->n_listen = 0;
}

void config_done(struct config *c) {
        assert(c);

        listen_clear(c);
        c->node_name = mem_free(c->node_name);
        c->data_dir = mem_free(c->data_dir);
        c->advertise = mem_free(c->advertise);
        c->advertise_on = mem_free(c->advertise_on);
        c->gateway = mem_free(c->gateway);
        c->address_file = mem_free(c->address_file);
        c->rack = mem_free(c->rack);
        c->peers = mem_free(c->peers);
        c->join = mem_free(c->join);
        c->secret_file = mem_free(c->secret_file);
        c->admin_user = mem_free(c->admin_user);
        c->admin_password_file = mem_free(c->admin_password_file);
        c->metrics_token_file = mem_free(c->metrics_token_file);
        c->tls.certificate_file = mem_free(c->tls.certificate_file);
        c->tls.key_file = mem_free(c->tls.key_file);
        c->tls.client_ca_file = mem_free(c->tls.client_ca_file);
        c->tls.ca_file = mem_free(c->tls.ca_file);
        c->tls.node_ca_file = mem_free(c->tls.node_ca_file);
        c->tls.issuer_file = mem_free(c->tls.issuer_file);
        c->tls.advertise = mem_free(c->tls.advertise);
        c->cold.url = mem_free(c->cold.url);
        c->cold.region = mem_free(c->cold.region);
        c->cold.credentials_file = mem_free(c->cold.credentials_file);
        c->backup.status_dir = mem_free(c->backup.status_dir);
        c->cold.profile = mem_free(c->cold.profile);
        c->cold.ca_file = mem_free(c->cold.ca_file);
        for (const struct config_key *k = config_keys; k < config_keys + config_n_keys; k++)
                if (strncmp(k->name, "oidc", strlen("oidc")) == 0 && k->type >= CONFIG_NAME) {
                        char **text = (char **) ((char *) c + k->member);

                        *text = mem_free(*text);
                }
        for (size_t i = 0; i < config_n_keys; i++) {
                c->origins[i].where = mem_free(c->origins[i].where);
                c->pending[i] = mem_free(c->pending[i]);
        }
}

/* Keys */

const struct config_key *config_key_find(const char *name, size_t n) {
        assert(name);

        for (size_t i = 0; i < config_n_keys; i++)
                if (strlen(config_keys[i].name) == n && memcmp(config_keys[i].name, name, n) == 0)
                        return config_keys + i;
        return NULL;
}

bool config_key_is_path(const struct config_key *k) {
        return k->type == CONFIG_PATH || k->type == CONFIG_FILENAME;
}

/* In the largest unit that leaves no rest. */
static char *format_size(char dest[static FORMAT_MAX], uint64_t n_bytes) {
        static const char units[] = "\0KMGTPE";
        unsigned i = 0;

        while (n_bytes > 0 && n_bytes % 1024 == 0 && i + 2 < sizeof(units)) {
                n_bytes /= 1024;
                i++;
        }
        (void) snprintf(dest, FORMAT_MAX, "%" PRIu64 "%.1s", n_bytes, units + i);
        return dest;
}

static char *
format_number(char dest[static FORMAT_MAX], const struct config_key *k, uint64_t value) {
        for (size_t i = 0; i < CONFIG_WORDS_MAX && k->words[i].text; i++)
                if (k->words[i].value == value) {
                        (void) snprintf(dest, FORMAT_MAX, "%s", k->words[i].text);
                        return dest;
                }

        if (k->type == CONFIG_SIZE)
                return format_size(dest, value);
        if (k->type == CONFIG_DURATION)
                return format_duration(dest, value);
        (void) snprintf(dest, FORMAT_MAX, "%" PRIu64, value);
        return dest;
}

char *config_key_describe(const struct config_key *k) {
        char min[FORMAT_MAX], max[FORMAT_MAX], words[256] = "";
        const char *what = NULL;
        size_t n = 0;

        assert(k);

        for (size_t i = 0; i < CONFIG_WORDS_MAX && k->words[i].text && n < sizeof(words); i++) {
                bool is_last = i + 1 == CONFIG_WORDS_MAX || !k->words[i + 1].text;

                n += (size_t) snprintf(words + n,
                                       sizeof(words) - n,
                                       "%s%s",
                                       k->type != CONFIG_CHOICE ? is_last ? ", or " : ", "
                                       : i == 0                 ? ""
                                       : is_last                ? " or "
                                                                : ", ",
                                       k->words[i].text);
        }

        switch (k->type) {
        case CONFIG_BOOL:
                return mem_strdup("yes or no");
        case CONFIG_CHOICE:
                return mem_strdup(words);
        case CONFIG_NAME:
                return mem_asprintf(
                        "a name of up to %" PRIu64
                        " ASCII letters, digits, dots, dashes and underscores, other than "
                        "one or two dots",
                        k->max);
        case CONFIG_PATH:
                return mem_strdup("a directory");
        case CONFIG_FILENAME:
                return mem_strdup("a file");
        case CONFIG_URL:
                return mem_strdup("a URL");
        case CONFIG_TEXT:
                return mem_asprintf("text of up to %" PRIu64 " bytes", k->max);
        case CONFIG_ISSUER:
                return mem_strdup(
                        "an https:// URL, or an http:// URL on localhost, without a query");
        case CONFIG_ADDRESS:
                return mem_strdup("HOST:PORT or unix:PATH");
        case CONFIG_LISTENERS:
                return mem_asprintf("NAME:PORT=HOST:PORT, up to %" PRIu64 " of them", k->max);
        case CONFIG_PEERS:
                return mem_asprintf("NUMBER:HOST:PORT, up to %" PRIu64 " of them", k->max);
        case CONFIG_ASKED:
        case CONFIG_ADDRESSES:
                return mem_asprintf("HOST:PORT or unix:PATH, up to %" PRIu64 " of them", k->max);
        case CONFIG_COUNT:
                what = "a number";
                break;
        case CONFIG_SIZE:
                what = "a size";
                break;
        case CONFIG_DURATION:
        default:
                what = "a time";
        }

        return mem_asprintf("%s from %s to %s%s",
                            what,
                            format_number(min, k, k->min),
                            format_number(max, k, k->max),
                            words);
}

/* cold.addressing may be set later, so a missing bucket is reported only when it is opened. */
static int check_url(const char *text, struct io_bucket_error *error) {
        const struct s3_config config = { .url = text, .addressing = "virtual" };
        struct s3_url url;

        return s3_url_parse(&config, &url, error);
}

/* Whether @value is a nonzero duration without a unit. Such a value is rejected, because other
 * brokers count in milliseconds or hours, and assuming the wrong unit can delete messages. */
static bool lacks_unit(const struct config_key *k, const char *value) {
        usec_t usec;

        return k->type == CONFIG_DURATION && duration_lacks_unit(value) &&
               parse_duration(value, &usec) >= 0 && usec > 0;
}

char *config_key_complain(const struct config_key *k, const char *value, int error) {
        _cleanup_(mem_freep) char *wanted = config_key_describe(k);
        struct io_bucket_error problem;

        assert(value);

        /* A URL is not quoted, because it could contain a password. */
        if (k->type == CONFIG_URL && check_url(value, &problem) < 0)
                return mem_asprintf("%s: %s", k->name, problem.text);
        if (error == -EINVAL && lacks_unit(k, value))
                return mem_asprintf("%s=%s needs a unit, as in %sms, %ss or %sd",
                                    k->name,
                                    value,
                                    value,
                                    value,
                                    value);

        return wanted ? mem_asprintf("\"%s\" is %s for %s: it takes %s (default %s)",
                                     value,
                                     error == -ERANGE ? "out of range" : "malformed",
                                     k->name,
                                     wanted,
                                     k->default_text)
                      : NULL;
}

const char *config_source_name(enum config_source source) {
        static const char *const names[] = {
                [CONFIG_DEFAULT] = "default",         [CONFIG_CLUSTER] = "cluster",
                [CONFIG_MACHINE_FILE] = "file",       [CONFIG_FILE] = "file",
                [CONFIG_ENVIRONMENT] = "environment", [CONFIG_COMMAND_LINE] = "command line",
        };

        return names[source];
}

/* Values */

static int set_string(char **s, const char *value) {
        char *copy = mem_strdup(value);

        if (!copy)
                return -ENOMEM;

        mem_free(*s);
        *s = copy;
        return 0;
}

static int set_url(char **s, const char *value) {
        struct io_bucket_error error;

        return check_url(value, &error) < 0 ? -EINVAL : set_string(s, value);
}

static int set_address(char **s, const char *value) {
        struct address address;
        int r;

        value = address_skip_scheme(value);
        r = parse_address(value, DEFAULT_PORT, &address);
        if (r < 0)
                return r;

        address_done(&address);
        return set_string(s, value);
}

static int set_listeners(char **s, const char *value) {
        _cleanup_(config_listeners_done) struct config_listeners listeners = {};

        return config_listeners_parse(value, &listeners) ?: set_string(s, value);
}

/* Blanks part as commas do. A trailing comma is dropped. */
static char *part_by_commas(const char *value) {
        char *with_commas;
        size_t n = 0;

        with_commas = mem_alloc(strlen(value) + 1);
        if (!with_commas)
                return NULL;
        for (const char *p = value; *p; p++)
                if (*p != ' ' && *p != '\t')
                        with_commas[n++] = *p;
                else if (n > 0 && with_commas[n - 1] != ',' && p[1] != ',' && p[1] != ' ' &&
                         p[1] != '\t' && p[1] != 0)
                        with_commas[n++] = ',';
        if (n > 0 && with_commas[n - 1] == ',')
                n--;
        with_commas[n] = 0;
        return with_commas;
}

static int add_addresses(struct config *c, const char *value, bool replaces) {
        _cleanup_(mem_freep) char *with_commas = NULL;
        struct address *list;
        size_t n = 0;
        int r;

        with_commas = part_by_commas(value);
        if (!with_commas)
                return -ENOMEM;

        r = parse_address_list(with_commas, DEFAULT_PORT, &list, &n);
        if (r < 0)
                return r;
        if (n > LISTEN_MAX - (replaces ? 0 : c->n_listen)) {
                address_array_free(list, n);
                return -ERANGE;
        }

        if (replaces)
                listen_clear(c);
        memcpy(c->listen + c->n_listen, list, n * sizeof(list[0]));
        c->n_listen += n;
        mem_free(list); /* without its strings, which have moved */
        return 0;
}

/* "2:host:port", or without the number. Takes nothing: returns a new string. */
static int parse_node(const char *text, bool has_number, struct broker_peer *ret) {
        _cleanup_(mem_freep) char *number = NULL, *copy = NULL;
        struct address address;
        uint64_t node_id = 0;
        int r;

        if (has_number) {
                const char *colon = strchr(text, ':');

                if (!colon)
                        return -EINVAL;
                number = mem_strndup(text, (size_t) (colon - text));
                if (!number)
                        return -ENOMEM;
                r = parse_uint64_range(number, 1, NODE_ID_MAX, &node_id);
                if (r < 0)
                        return r;
                text = colon + 1;
        }

        text = address_skip_scheme(text);
        r = parse_address(text, DEFAULT_PORT, &address);
        if (r < 0)
                return r;
        r = !address.path && address.port == 0 ? -EINVAL : 0; /* nobody is there */
        address_done(&address);
        if (r < 0)
                return r;
        copy = mem_strdup(text);
        if (!copy)
                return -ENOMEM;

        *ret = (struct broker_peer){ .node_id = node_id, .address = TAKE_PTR(copy) };
        return 0;
}

static int add_nodes(const char *text, bool has_number, struct broker_peer *nodes, size_t *n) {
        for (const char *p = text; p;) {
                const size_t length = strcspn(p, ",");
                _cleanup_(mem_freep) char *one = NULL;
                int r;

                if (*n == PEERS_MAX)
                        return -ERANGE;
                one = mem_strndup(p, length);
                if (!one)
                        return -ENOMEM;
                r = parse_node(one, has_number, nodes + *n);
                if (r < 0)
                        return r;
                (*n)++;
                p = p[length] == ',' ? p + length + 1 : NULL;
        }
        return 0;
}

struct broker_peer *config_nodes_free(struct broker_peer *nodes, size_t n) {
        for (size_t i = 0; nodes && i < n; i++)
                mem_free((char *) nodes[i].address);
        return mem_free(nodes);
}

int config_nodes_new(const char *peers, const char *join, struct broker_peer **ret, size_t *ret_n) {
        struct broker_peer *nodes;
        size_t n = 0;
        int r;

        assert(ret);
        assert(ret_n);

        nodes = new0(struct broker_peer, PEERS_MAX);
        if (!nodes)
                return -ENOMEM;

        r = add_nodes(peers, /* has_number= */ true, nodes, &n);
        if (r >= 0)
                r = add_nodes(join, /* has_number= */ false, nodes, &n);
        if (r < 0) {
                config_nodes_free(nodes, n);
                return r;
        }

        *ret = nodes;
        *ret_n = n;
        return 0;
}

static int set_nodes(char **s, bool has_number, const char *value, bool replaces) {
        _cleanup_(mem_freep) char *parted = NULL, *all = NULL;
        struct broker_peer *nodes;
        size_t n;
        int r;

        parted = part_by_commas(value);
        if (!parted)
                return -ENOMEM;
        all = replaces || !*s ? mem_strdup(parted) : mem_asprintf("%s,%s", *s, parted);
        if (!all)
                return -ENOMEM;
        r = config_nodes_new(has_number ? all : NULL, has_number ? NULL : all, &nodes, &n);
        if (r < 0)
                return r;

        config_nodes_free(nodes, n);
        mem_free(*s);
        *s = TAKE_PTR(all);
        return 0;
}

static int set_number(const struct config_key *k, uint64_t *member, const char *value) {
        uint64_t v;
        int r;

        for (size_t i = 0; i < CONFIG_WORDS_MAX && k->words[i].text; i++)
                if (strcasecmp(value, k->words[i].text) == 0) {
                        *member = k->words[i].value;
                        return 0;
                }

        r = k->type == CONFIG_COUNT      ? parse_uint64(value, &v)
            : k->type == CONFIG_SIZE     ? parse_size(value, &v)
            : k->type == CONFIG_DURATION ? parse_duration(value, &v)
                                         : -EINVAL;
        if (r < 0)
                return r;
        if (v < k->min || v > k->max)
                return -ERANGE;

        *member = v;
        return 0;
}

static void set_default(struct config *c, const struct config_key *k) {
        void *member = (char *) c + k->member;
        struct config defaults;

        config_init(&defaults); /* holds nothing that is to be freed */
        switch (k->type) {
        case CONFIG_BOOL:
                *(bool *) member = *(bool *) ((char *) &defaults + k->member);
                break;
        case CONFIG_COUNT:
        case CONFIG_SIZE:
        case CONFIG_DURATION:
        case CONFIG_CHOICE:
                *(uint64_t *) member = *(uint64_t *) ((char *) &defaults + k->member);
                break;
        case CONFIG_NAME:
        case CONFIG_PATH:
        case CONFIG_FILENAME:
        case CONFIG_URL:
        case CONFIG_TEXT:
        case CONFIG_ISSUER:
        case CONFIG_ADDRESS:
        case CONFIG_LISTENERS:
        case CONFIG_PEERS:
        case CONFIG_ASKED:
                *(char **) member = mem_free(*(char **) member);
                break;
        case CONFIG_ADDRESSES:
        default:
                listen_clear(c);
        }
}

int config_assign(struct config *c,
                  const struct config_key *k,
                  const char *value,
                  enum config_source source,
                  const char *where) {
        _cleanup_(mem_freep) char *copy = NULL;
        struct config_origin *origin;
        void *member;
        int r;

        assert(c);
        assert(k);
        assert(value);
        assert(where);

        member = (char *) c + k->member;
        origin = c->origins + (k - config_keys);
        if (value[0] == '\0') {
                set_default(c, k);
                mem_free(origin->where);
                *origin = (struct config_origin){ .source = CONFIG_DEFAULT };
                return 0;
        }

        /* A cluster-wide setting needs no unit, because the cluster may already have stored a bare
         * number, which means seconds. */
        if (source != CONFIG_CLUSTER && lacks_unit(k, value))
                return -EINVAL;

        copy = mem_strdup(where);
        if (!copy)
                return -ENOMEM;

        switch (k->type) {
        case CONFIG_BOOL:
                r = parse_bool(value, member);
                break;
        case CONFIG_COUNT:
        case CONFIG_SIZE:
        case CONFIG_DURATION:
        case CONFIG_CHOICE:
                r = set_number(k, member, value);
                break;
        case CONFIG_NAME:
                r = topic_name_is_valid(value) && strlen(value) <= k->max
                            ? set_string(member, value)
                            : -EINVAL;
                break;
        case CONFIG_PATH:
        case CONFIG_FILENAME:
        case CONFIG_TEXT:
                r = k->max == 0 || strlen(value) <= k->max ? set_string(member, value) : -ERANGE;
                break;
        case CONFIG_ISSUER:
                r = oidc_url_is_safe(value) && !strchr(value, '?') && strlen(value) <= k->max
                            ? set_string(member, value)
                            : -EINVAL;
                break;
        case CONFIG_URL:
                r = set_url(member, value);
                break;
        case CONFIG_ADDRESS:
                r = set_address(member, value);
                break;
        case CONFIG_LISTENERS:
                r = set_listeners(member, value);
                break;
        case CONFIG_PEERS:
        case CONFIG_ASKED:
                r = set_nodes(member, k->type == CONFIG_PEERS, value, origin->source != source);
                break;
        case CONFIG_ADDRESSES:
        default:
                r = add_addresses(c, value, /* replaces= */ origin->source != source);
        }
        if (r < 0)
                return r;

        mem_free(origin->where);
        *origin = (struct config_origin){ .source = source, .where = TAKE_PTR(copy) };
        return 0;
}

static char *format_addresses(const struct config *c) {
        char *text = NULL;

        for (size_t i = 0; i < c->n_listen; i++) {
                _cleanup_(mem_freep) char *one = format_address(c->listen + i), *before = text;

                text = one ? mem_asprintf("%s%s%s", before ? before : "", before ? " " : "", one)
                           : NULL;
                if (!text)
                        return NULL;
        }
        return text;
}

char *config_format(const struct config *c, const struct config_key *k) {
        const void *member;
        char number[FORMAT_MAX];

        assert(c);
        assert(k);

        member = (const char *) c + k->member;
        switch (k->type) {
        case CONFIG_BOOL:
                return mem_strdup(*(const bool *) member ? "yes" : "no");
        case CONFIG_COUNT:
        case CONFIG_SIZE:
        case CONFIG_DURATION:
        case CONFIG_CHOICE:
                return mem_strdup(format_number(number, k, *(const uint64_t *) member));
        case CONFIG_NAME:
        case CONFIG_PATH:
        case CONFIG_FILENAME:
        case CONFIG_URL:
        case CONFIG_TEXT:
        case CONFIG_ISSUER:
        case CONFIG_ADDRESS:
        case CONFIG_LISTENERS:
        case CONFIG_PEERS:
        case CONFIG_ASKED:
                return mem_strdup(*(char *const *) member ? *(char *const *) member
                                                          : k->default_text);
        case CONFIG_ADDRESSES:
        default:
                return c->n_listen > 0 ? format_addresses(c) : mem_strdup(k->default_text);
        }
}

/* For who asks */

struct broker_setting *config_settings_free(struct broker_setting *settings) {
        for (size_t i = 0; settings && i < config_n_keys; i++) {
                mem_free(settings[i].name);
                mem_free(settings[i].value);
                mem_free(settings[i].default_value);
                mem_free(settings[i].source);
                mem_free(settings[i].where);
                mem_free(settings[i].pending);
        }
        return mem_free(settings);
}

static void
add_aliases(struct broker_setting *s, const struct config *c, const struct config_key *k) {
        const void *member = (const char *) c + k->member;

        if (k->type == CONFIG_BOOL)
                s->number = *(const bool *) member;
        else if (k->type < CONFIG_NAME)
                s->number = *(const uint64_t *) member /
                            (k->type == CONFIG_DURATION ? USEC_PER_MSEC : 1);
        for (size_t i = 0; i < config_n_foreign_names; i++) {
                const struct config_foreign_name *f = config_foreign_names + i;

                if (f->form == ALIAS_NONE || !streq(f->ours, k->name))
                        continue;
                assert(s->n_aliases < SETTING_ALIASES_MAX);
                s->aliases[s->n_aliases++] = (struct setting_alias){ f->theirs, f->form };
        }
}

int config_settings_new(const struct config *c, struct broker_setting **ret) {
        _cleanup_(config_settings_freep) struct broker_setting *settings = NULL;

        assert(c);
        assert(ret);

        settings = new0(struct broker_setting, config_n_keys);
        if (!settings)
                return -ENOMEM;

        for (size_t i = 0; i < config_n_keys; i++) {
                const struct config_key *k = config_keys + i;
                const struct config_origin *origin = c->origins + i;
                struct broker_setting *s = settings + i;

                *s = (struct broker_setting){
                        .name = mem_strdup(k->name),
                        .value = config_format(c, k),
                        .default_value = mem_strdup(k->default_text),
                        .source = mem_strdup(config_source_name(origin->source)),
                        .where = mem_strdup(origin->where ? origin->where : ""),
                        .pending = mem_strdup(c->pending[i] ? c->pending[i] : ""),
                        .can_reload = k->can_reload,
                        .is_time = k->type == CONFIG_DURATION,
                };
                add_aliases(s, c, k);
                if (!s->name || !s->value || !s->default_value || !s->source || !s->where ||
                    !s->pending)
                        return -ENOMEM;
        }

        *ret = TAKE_PTR(settings);
        return 0;
}

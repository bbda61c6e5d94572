/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/admin/throttle.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/text/parse.h"
#include "drmqd/core/cluster/throttle-rates.h"
#include "drmqd/core/node/route.h"

#define DIRECTORY_RATE "replica.alter.log.dirs.io.max.bytes.per.second"
#define REPLICA_LIST_BYTES_MAX 1024u

bool kafka_configs_are_throttles(const struct kafka_config *configs, size_t n) {
        for (const struct kafka_config *c = configs; c < configs + n; c++)
                if (!streq(c->name, THROTTLE_LEADER_RATE) &&
                    !streq(c->name, THROTTLE_FOLLOWER_RATE) && !streq(c->name, DIRECTORY_RATE))
                        return false;
        return n > 0;
}

/* Sets @rate if the config is a limit. Returns what is wrong with it, or NULL. */
static const char *take_rate(const struct broker *b, const struct kafka_config *c, uint64_t *rate) {
        int64_t value;

        if (c->operation == KAFKA_CONFIG_DELETE || (c->operation == KAFKA_CONFIG_SET && !c->value))
                return NULL;
        if (c->operation != KAFKA_CONFIG_SET)
                return "it is not a list";
        if (streq(c->name, DIRECTORY_RATE))
                return "a node has one data directory, so nothing is copied between directories";
        if (parse_int64(c->value, &value) < 0 || value < (int64_t) THROTTLE_RATE_MIN)
                return "it must be at least 409600 bytes per second";
        for (const struct broker_setting *s = b->settings; s < b->settings + b->n_settings; s++)
                if (streq(s->name, THROTTLE_KEY) && !streq(s->source, "default") &&
                    !streq(s->source, "cluster"))
                        return "this node's own configuration sets " THROTTLE_KEY;
        /* Kafka's default, the highest number, stands for no limit. */
        if ((uint64_t) value <= THROTTLE_RATE_MAX)
                *rate = (uint64_t) value;
        return NULL;
}

void kafka_alter_throttle(struct kafka_call *call,
                          struct kafka_item *item,
                          const struct kafka_config *configs,
                          size_t n,
                          bool is_incremental,
                          bool validate_only) {
        Drmq__Proto__ConfigChangeRequest m = DRMQ__PROTO__CONFIG_CHANGE_REQUEST__INIT;
        const struct cluster *cluster = &broker_metadata_state(call->broker)->cluster;
        bool has_leader = !is_incremental, has_follower = !is_incremental;
        struct throttle_rates rates = {};
        char value[48];

        if (kafka_cluster_denial(call, ROLE_ADMIN))
                kafka_item_fail(call,
                                item,
                                KAFKA_CLUSTER_AUTHORIZATION_FAILED,
                                "User %s may not change the cluster's settings",
                                call->conn->principal.name);
        for (const struct kafka_config *c = configs; c < configs + n; c++) {
                const bool is_leader = streq(c->name, THROTTLE_LEADER_RATE);
                const char *problem =
                        take_rate(call->broker, c, is_leader ? &rates.leader : &rates.follower);

                if (problem)
                        kafka_item_fail(call,
                                        item,
                                        KAFKA_INVALID_CONFIG,
                                        "Cannot set %s: %s",
                                        c->name,
                                        problem);
                has_leader |= is_leader;
                has_follower |= streq(c->name, THROTTLE_FOLLOWER_RATE);
        }
        if ((!has_leader && !has_follower) ||
            (throttle_rates_lower(rates) == 0 && !cluster_setting(cluster, THROTTLE_KEY)))
                return;

        /* A right on the cluster is not enough for the native request. */
        if (conn_grants(call->conn).role != ROLE_ADMIN)
                kafka_item_fail(call,
                                item,
                                KAFKA_CLUSTER_AUTHORIZATION_FAILED,
                                "Only an administrator may change the throttle");
        m.key = (char *) THROTTLE_RATES_KEY;
        /* With a precision of 0, the number 0 is printed as nothing. */
        (void) snprintf(value,
                        sizeof(value),
                        "%.*" PRIu64 ",%.*" PRIu64,
                        has_leader,
                        rates.leader,
                        has_follower,
                        rates.follower);
        m.value = value;
        if (item->error == KAFKA_NONE && !validate_only)
                item->reply = kafka_ask_controller(call, FRAME_CONFIG_CHANGE, &m);
}

void kafka_shorten_throttled_replicas(struct kafka_config *configs, size_t n) {
        for (struct kafka_config *c = configs; c < configs + n; c++)
                if (c->operation == KAFKA_CONFIG_SET && c->value &&
                    strstr(c->name, ".replication.throttled.replicas") &&
                    strlen(c->value) > REPLICA_LIST_BYTES_MAX &&
                    !c->value[strspn(c->value, "0123456789:,")])
                        c->value = "*";
}

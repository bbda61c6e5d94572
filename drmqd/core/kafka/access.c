/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/access.h"

#include <stdio.h>

#include "drmqd/core/conn/audit.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/quota.h"
#include "drmqd/core/front/permit.h"
#include "drmqd/core/kafka/lookup.h"
#include "drmqd/core/kafka/sasl.h"

enum audience {
        FOR_ADMINISTRATORS,
        FOR_USERS,
        FOR_ANYONE, /* also before a login */
};

struct needs {
        enum audience audience;
        unsigned on_topic, on_group; /* enum access_right */
        unsigned quotas;             /* in addition to that for requests */
};

#define PRODUCES QUOTA_BIT(QUOTA_PRODUCE)
#define CONSUMES QUOTA_BIT(QUOTA_CONSUME)

/* clang-format off */
static const struct needs needs[METRICS_KAFKA_KEYS] = {
        [0] =  { FOR_USERS, RIGHT_WRITE, 0, PRODUCES },            /* Produce */
        [1] =  { FOR_USERS, RIGHT_READ, 0, CONSUMES },             /* Fetch */
        [2] =  { FOR_USERS, RIGHT_DESCRIBE, 0, 0 },                /* ListOffsets */
        [3] =  { FOR_USERS, RIGHT_DESCRIBE, 0, 0 },                /* Metadata */
        [8] =  { FOR_USERS, RIGHT_READ, RIGHT_READ, 0 },           /* OffsetCommit */
        [9] =  { FOR_USERS, RIGHT_DESCRIBE, RIGHT_DESCRIBE, 0 },   /* OffsetFetch */
        [10] = { FOR_USERS, 0, 0, 0 },                             /* FindCoordinator: checks only transactional ids */
        [11] = { FOR_USERS, 0, RIGHT_READ, 0 },                    /* JoinGroup */
        [12] = { FOR_USERS, 0, RIGHT_READ, 0 },                    /* Heartbeat */
        [13] = { FOR_USERS, 0, RIGHT_READ, 0 },                    /* LeaveGroup */
        [14] = { FOR_USERS, 0, RIGHT_READ, 0 },                    /* SyncGroup */
        [15] = { FOR_USERS, RIGHT_DESCRIBE, RIGHT_DESCRIBE, 0 },   /* DescribeGroups */
        [16] = { FOR_USERS, 0, 0, 0 },                             /* ListGroups: filtered */
        [17] = { FOR_ANYONE, 0, 0, 0 },                            /* SaslHandshake */
        [18] = { FOR_ANYONE, 0, 0, 0 },                            /* ApiVersions */
        [19] = { FOR_USERS, RIGHT_CREATE, 0, 0 },                  /* CreateTopics */
        [20] = { FOR_USERS, RIGHT_DELETE, 0, 0 },                  /* DeleteTopics */
        [21] = { FOR_USERS, RIGHT_DELETE, 0, 0 },                  /* DeleteRecords */
        [22] = { FOR_USERS, 0, 0, 0 },                             /* InitProducerId */
        [24] = { FOR_USERS, RIGHT_WRITE, 0, 0 },                   /* AddPartitionsToTxn */
        [25] = { FOR_USERS, 0, RIGHT_READ, 0 },                    /* AddOffsetsToTxn */
        [26] = { FOR_USERS, 0, 0, 0 },                             /* EndTxn */
        [27] = { FOR_USERS, 0, 0, 0 },                             /* WriteTxnMarkers: checks the role */
        [28] = { FOR_USERS, RIGHT_READ, RIGHT_READ, 0 },           /* TxnOffsetCommit */
        [29] = { FOR_USERS, 0, 0, 0 },                             /* DescribeAcls: checks the role */
        [30] = { FOR_USERS, 0, 0, 0 },                             /* CreateAcls: checks the role */
        [31] = { FOR_USERS, 0, 0, 0 },                             /* DeleteAcls: checks the role */
        [32] = { FOR_USERS, RIGHT_DESCRIBE_CONFIGS, RIGHT_DESCRIBE_CONFIGS, 0 }, /* DescribeConfigs */
        [33] = { FOR_USERS, RIGHT_ALTER_CONFIGS, RIGHT_ALTER_CONFIGS, 0 }, /* AlterConfigs */
        [34] = { FOR_USERS, 0, 0, 0 },                             /* AlterReplicaLogDirs: checks the role */
        [35] = { FOR_USERS, 0, 0, 0 },                             /* DescribeLogDirs: checks the role */
        [36] = { FOR_ANYONE, 0, 0, 0 },                            /* SaslAuthenticate */
        [37] = { FOR_USERS, RIGHT_ALTER, 0, 0 },                   /* CreatePartitions */
        [42] = { FOR_USERS, 0, RIGHT_DELETE, 0 },                  /* DeleteGroups */
        [43] = { FOR_USERS, 0, 0, 0 },                             /* ElectLeaders: checks the role */
        [44] = { FOR_USERS, RIGHT_ALTER_CONFIGS, RIGHT_ALTER_CONFIGS, 0 }, /* IncrementalAlterConfigs */
        [45] = { FOR_USERS, 0, 0, 0 },                             /* AlterPartitionReassignments: checks the role */
        [46] = { FOR_USERS, 0, 0, 0 },                             /* ListPartitionReassignments: checks the role */
        [47] = { FOR_USERS, RIGHT_DESCRIBE, RIGHT_DELETE, 0 },     /* OffsetDelete */
        [48] = { FOR_USERS, 0, 0, 0 },                             /* DescribeClientQuotas: checks the role */
        [49] = { FOR_USERS, 0, 0, 0 },                             /* AlterClientQuotas: checks the role */
        [50] = { FOR_USERS, 0, 0, 0 },                             /* DescribeUserScramCredentials: checks the role */
        [51] = { FOR_USERS, 0, 0, 0 },                             /* AlterUserScramCredentials: checks the role */
        [55] = { FOR_USERS, 0, 0, 0 },                             /* DescribeQuorum: checks the role */
        [60] = { FOR_USERS, 0, 0, 0 },                             /* DescribeCluster */
        [61] = { FOR_USERS, RIGHT_READ, 0, 0 },                    /* DescribeProducers */
        [65] = { FOR_USERS, RIGHT_DESCRIBE, 0, 0 },                /* DescribeTransactions: topics are filtered */
        [66] = { FOR_USERS, 0, 0, 0 },                             /* ListTransactions: filtered */
        [68] = { FOR_USERS, RIGHT_READ, RIGHT_READ, 0 },           /* ConsumerGroupHeartbeat */
        [69] = { FOR_USERS, RIGHT_DESCRIBE, RIGHT_DESCRIBE, 0 },   /* ConsumerGroupDescribe */
        [74] = { FOR_USERS, RIGHT_DESCRIBE, 0, 0 },                /* ListConfigResources: filtered */
        [75] = { FOR_USERS, RIGHT_DESCRIBE, 0, 0 },                /* DescribeTopicPartitions */
        [76] = { FOR_USERS, RIGHT_READ, RIGHT_READ, 0 },           /* ShareGroupHeartbeat */
        [77] = { FOR_USERS, 0, RIGHT_DESCRIBE, 0 },                /* ShareGroupDescribe: topics are filtered */
        [78] = { FOR_USERS, RIGHT_READ, RIGHT_READ, CONSUMES },    /* ShareFetch */
        [79] = { FOR_USERS, RIGHT_READ, RIGHT_READ, 0 },           /* ShareAcknowledge */
        [90] = { FOR_USERS, RIGHT_DESCRIBE, RIGHT_DESCRIBE, 0 },   /* DescribeShareGroupOffsets */
        [91] = { FOR_USERS, RIGHT_READ, RIGHT_MANAGE, 0 },         /* AlterShareGroupOffsets */
        [92] = { FOR_USERS, RIGHT_DESCRIBE, RIGHT_DELETE, 0 },     /* DeleteShareGroupOffsets */
};

/* The right on the cluster that replaces a role, if it is not RIGHT_ALTER. */
static const unsigned on_cluster[METRICS_KAFKA_KEYS] = {
        [29] = RIGHT_DESCRIBE,         /* DescribeAcls */
        [32] = RIGHT_DESCRIBE_CONFIGS, /* DescribeConfigs */
        [33] = RIGHT_ALTER_CONFIGS,    /* AlterConfigs */
        [35] = RIGHT_DESCRIBE,         /* DescribeLogDirs */
        [44] = RIGHT_ALTER_CONFIGS,    /* IncrementalAlterConfigs */
        [46] = RIGHT_DESCRIBE,         /* ListPartitionReassignments */
        [48] = RIGHT_DESCRIBE_CONFIGS, /* DescribeClientQuotas */
        [49] = RIGHT_ALTER_CONFIGS,    /* AlterClientQuotas */
        [50] = RIGHT_DESCRIBE,         /* DescribeUserScramCredentials */
        [55] = RIGHT_DESCRIBE,         /* DescribeQuorum */
};
/* clang-format on */

static const struct needs *needs_of(const struct kafka_call *call) {
        return needs + call->api->wire.key;
}

/* Admission */

static void on_quota(struct request *r) {
        kafka_wake(r->userdata);
}

static int admit(struct kafka_call *call) {
        const struct needs *n = needs_of(call);
        const struct grants g = conn_grants(call->conn);
        int r;

        if (permit_must_wait(call->conn))
                return -ECANCELED; /* the client tries another node */
        if (!g.is_admitted || (n->audience == FOR_ADMINISTRATORS && g.role != ROLE_ADMIN)) {
                audit_denial(call->conn,
                             call->api->wire.name,
                             g.is_admitted ? "administer the cluster"
                             : conn_is_stranger(call->conn)
                                     ? "use the Kafka protocol without a SASL login. " OPEN_ADVICE
                                     : "use the Kafka protocol without a SASL login");
                return -EACCES;
        }
        if (call->conn->is_over_quota)
                return -EUSERS;

        kafka_free_replies(call);
        call->quotas = n->quotas | QUOTA_BIT(QUOTA_REQUESTS);
        r = quota_admit(call->request, call->quotas, on_quota, /* remind= */ NULL);
        if (r < 0)
                return r;
        return r > 0 ? call->api->handle(call)
                     : kafka_sleep(call, call->api->handle, USEC_INFINITY);
}

int kafka_admit(struct kafka_call *call) {
        struct conn *c = call->conn;

        if (needs_of(call)->audience == FOR_ANYONE) {
                request_hold_conn(call->request); /* the next message depends on the result */
                return call->api->handle(call);
        }
        if (!kafka_sasl_end(c))
                return -EACCES;
        /* The user that a certificate names may have been added a moment ago. */
        if (permit_must_wait(c) || (c->stream->certificate_name && !conn_grants(c).is_admitted)) {
                request_hold_conn(call->request);
                return kafka_refresh_then(call, admit);
        }
        return admit(call);
}

/* Rights */

/* A handler that checks a resource for which its row names no right needs the highest one. */
static unsigned needed_right(const struct kafka_call *call, enum access_resource resource) {
        const struct needs *n = needs_of(call);

        if (resource == RESOURCE_TRANSACTION)
                return call->api->is_read_only ? RIGHT_DESCRIBE : RIGHT_WRITE;
        return (resource == RESOURCE_TOPIC ? n->on_topic : n->on_group) ?: RIGHT_MANAGE;
}

bool kafka_may_use_topic(const struct kafka_call *call, const char *name) {
        return conn_may(call->conn, needed_right(call, RESOURCE_TOPIC), RESOURCE_TOPIC, name);
}

bool kafka_may_use_transaction(const struct kafka_call *call, const char *id) {
        return conn_may(
                call->conn, needed_right(call, RESOURCE_TRANSACTION), RESOURCE_TRANSACTION, id);
}

static bool is_denied(struct kafka_call *call, enum access_resource resource, const char *name) {
        const unsigned right = needed_right(call, resource);
        const struct grants *g = conn_current_grants(call->conn);
        char text[PERMIT_TEXT_MAX];

        if (grants_rights(g, resource, name) & right ||
            (right == RIGHT_CREATE && grants_cluster_right(g, ROLE_ADMIN, right)))
                return false;
        if (!call->has_denial)
                permit_deny(call->conn, call->api->wire.name, right, resource, name, text);
        call->has_denial = true;
        return true;
}

enum kafka_error
kafka_topic_denial(struct kafka_call *call, const char *name, const struct kafka_uuid *id) {
        if (id && !bytes_are_zero(id, sizeof(*id))) {
                const struct topic *t = kafka_topic_by_id(call->broker, id);

                name = t ? t->name : NULL;
        }
        return name && is_denied(call, RESOURCE_TOPIC, name) ? KAFKA_TOPIC_AUTHORIZATION_FAILED
                                                             : KAFKA_NONE;
}

enum kafka_error kafka_topics_denial(struct kafka_call *call, const char *const *names, size_t n) {
        for (size_t i = 0; i < n; i++)
                if (is_denied(call, RESOURCE_TOPIC, names[i]))
                        return KAFKA_TOPIC_AUTHORIZATION_FAILED;
        return KAFKA_NONE;
}

enum kafka_error kafka_group_denial(struct kafka_call *call, const char *name) {
        return is_denied(call, RESOURCE_GROUP, name) ? KAFKA_GROUP_AUTHORIZATION_FAILED
                                                     : KAFKA_NONE;
}

enum kafka_error kafka_transaction_denial(struct kafka_call *call, const char *id) {
        return is_denied(call, RESOURCE_TRANSACTION, id)
                       ? KAFKA_TRANSACTIONAL_ID_AUTHORIZATION_FAILED
                       : KAFKA_NONE;
}

enum kafka_error kafka_cluster_denial(struct kafka_call *call, enum access_role role) {
        const struct grants g = conn_grants(call->conn);

        if (call->conn->principal.key_expires_ms == 0 &&
            grants_cluster_right(&g, role, on_cluster[call->api->wire.key] ?: RIGHT_ALTER))
                return KAFKA_NONE;
        if (!call->has_denial)
                audit_denial(call->conn,
                             call->api->wire.name,
                             role == ROLE_ADMIN ? "administer the cluster"
                                                : "read the cluster's settings");
        call->has_denial = true;
        return KAFKA_CLUSTER_AUTHORIZATION_FAILED;
}

const char *kafka_topic_denial_text(struct kafka_call *call, const char *name) {
        const unsigned right = needed_right(call, RESOURCE_TOPIC);
        char text[PERMIT_TEXT_MAX];

        (void) snprintf(text,
                        sizeof(text),
                        "User %s may not %s %s%.249s%s",
                        call->conn->principal.name,
                        right_verb(right),
                        name ? "topic \"" : "this topic",
                        name ?: "",
                        name ? "\"" : "");
        return arena_string(&call->arena, text, strlen(text));
}

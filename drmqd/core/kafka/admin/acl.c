/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/admin/acl.h"

KAFKA_SCHEMA(acl,
             KAFKA_FIELD(resource),
             KAFKA_FIELD(name, .is_nullable = true),
             KAFKA_FIELD(pattern, .since = 1, .value = ACL_LITERAL),
             KAFKA_FIELD(principal, .is_nullable = true),
             KAFKA_FIELD(host, .is_nullable = true),
             KAFKA_FIELD(operation),
             KAFKA_FIELD(permission))

const struct kafka_schema *acl_request_schema(void) {
        return acl_schema();
}

int32_t acl_operations(enum access_resource resource, unsigned rights) {
        const int32_t of_topics = 1 << ACL_WRITE | 1 << ACL_CREATE | 1 << ACL_ALTER;
        int32_t operations = 0;

        if (resource == RESOURCE_TRANSACTION)
                return (rights & (RIGHT_READ | RIGHT_DESCRIBE) ? 1 << ACL_DESCRIBE : 0) |
                       (rights & RIGHT_WRITE ? 1 << ACL_WRITE : 0) |
                       (rights & RIGHT_MANAGE ? 1 << ACL_ALTER : 0);
        if (rights & RIGHT_READ)
                operations |= 1 << ACL_READ;
        if (rights & RIGHT_WRITE)
                operations |= 1 << ACL_WRITE;
        if (rights & RIGHT_MANAGE)
                operations |=
                        1 << ACL_CREATE | 1 << ACL_DELETE | 1 << ACL_ALTER | 1 << ACL_ALTER_CONFIGS;
        if (rights & RIGHT_DESCRIBE)
                operations |= 1 << ACL_DESCRIBE | 1 << ACL_DESCRIBE_CONFIGS;
        return resource == RESOURCE_TOPIC ? operations : operations & ~of_topics;
}

int32_t
kafka_operations(const struct kafka_call *call, enum access_resource resource, const char *name) {
        const struct grants g = conn_grants(call->conn);

        return acl_operations(resource, grants_rights(&g, resource, name));
}

int32_t kafka_cluster_operations(const struct kafka_call *call) {
        const enum access_role role = conn_grants(call->conn).role;
        int32_t operations = 1 << ACL_IDEMPOTENT_WRITE;

        if (role >= ROLE_MONITOR)
                operations |= 1 << ACL_DESCRIBE | 1 << ACL_DESCRIBE_CONFIGS;
        if (role >= ROLE_ADMIN)
                operations |= 1 << ACL_CREATE | 1 << ACL_ALTER | 1 << ACL_CLUSTER_ACTION |
                              1 << ACL_ALTER_CONFIGS;
        return operations;
}

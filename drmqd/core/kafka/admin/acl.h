/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Kafka's ACLs in terms of DRMQ's rules. A rule never grants more than the ACLs that it was made from. */

#include "drmqd/core/kafka/admin/user-admin.h"

enum acl_resource {
        ACL_TOPIC = 2,
        ACL_GROUP = 3,
        ACL_CLUSTER = 4,
        ACL_TRANSACTION = 5,
        _ACL_RESOURCE_MAX = 8
};
enum acl_pattern { ACL_MATCH = 2, ACL_LITERAL = 3, ACL_PREFIXED = 4, _ACL_PATTERN_MAX };
enum acl_permission { ACL_DENY = 2, ACL_ALLOW = 3, _ACL_PERMISSION_MAX };
enum acl_operation {
        ACL_ALL = 2,
        ACL_READ,
        ACL_WRITE,
        ACL_CREATE,
        ACL_DELETE,
        ACL_ALTER,
        ACL_DESCRIBE,
        ACL_CLUSTER_ACTION,
        ACL_DESCRIBE_CONFIGS,
        ACL_ALTER_CONFIGS,
        ACL_IDEMPOTENT_WRITE,
        _ACL_OPERATION_MAX = 16,
};
/* In a filter, for each of the four enums. */
#define ACL_ANY 1
#define ACL_USER_PREFIX "User:"

/* An ACL, or a filter in which NULL matches any text. */
struct acl {
        struct kafka_item item;
        int8_t resource;
        const char *name;
        int8_t pattern;
        const char *principal;
        const char *host;
        int8_t operation;
        int8_t permission;
        struct acl *matches; /* of a filter */
        size_t n_matches;
};

const struct kafka_schema *acl_request_schema(void);

/* The operations that @rights (enum access_right) allow, with bit N for operation N. */
int32_t acl_operations(enum access_resource resource, unsigned rights);
/* The client's authorized operations, in the same form. */
int32_t
kafka_operations(const struct kafka_call *call, enum access_resource resource, const char *name);
int32_t kafka_cluster_operations(const struct kafka_call *call);
/* In a response, if the client did not ask for them. */
#define KAFKA_NO_OPERATIONS INT32_MIN

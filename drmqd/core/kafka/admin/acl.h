/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* ACLs (state/cluster/acls.h) in Kafka's protocol. Rules are listed and deleted as ACLs too. */

#include "drmqd/core/kafka/admin/user-admin.h"

/* In a filter, for each of the four enums. */
#define ACL_ANY 1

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
        const struct acl *origin; /* of a match: it gets the reply to the deletion */
};

const struct kafka_schema *acl_request_schema(void);

struct acl_entry acl_to_entry(const struct acl *a);
/* Adds or removes @n valid ACLs in one change, and gives each the reply. Return: 0; -ENOMEM. */
int kafka_change_acls(struct kafka_call *call, bool adds, struct acl **acls, size_t n);

/* The operations that the @rights of a rule allow, with bit N for operation N. */
int32_t acl_operations(enum access_resource resource, unsigned rights);
/* The client's authorized operations, in the same form. */
int32_t
kafka_operations(const struct kafka_call *call, enum access_resource resource, const char *name);
int32_t kafka_cluster_operations(const struct kafka_call *call);
/* In a response, if the client did not ask for them. */
#define KAFKA_NO_OPERATIONS INT32_MIN

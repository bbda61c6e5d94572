/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/admin/acl.h"

#include "drmqd/core/cluster/acl-change.h"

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

struct acl_entry acl_to_entry(const struct acl *a) {
        return (struct acl_entry){ .principal = a->principal,
                                   .host = a->host,
                                   .name = a->name,
                                   .resource = (uint8_t) a->resource,
                                   .pattern = (uint8_t) a->pattern,
                                   .operation = (uint8_t) a->operation,
                                   .permission = (uint8_t) a->permission };
}

int kafka_change_acls(struct kafka_call *call, bool adds, struct acl **acls, size_t n) {
        Drmq__Proto__AccessChangeRequest change = DRMQ__PROTO__ACCESS_CHANGE_REQUEST__INIT;
        Drmq__Proto__AccessAcl *rows = kafka_new(call, Drmq__Proto__AccessAcl, n);
        const struct kafka_reply *reply;

        change.change = adds ? DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ACL_ADD
                             : DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ACL_REMOVE;
        change.acl = kafka_new(call, Drmq__Proto__AccessAcl *, n);
        if (!rows || !change.acl)
                return -ENOMEM;
        for (size_t i = 0; i < n; i++) {
                const struct acl_entry e = acl_to_entry(acls[i]);

                acl_to_message(&e, rows + i);
                change.acl[change.n_acl++] = rows + i;
        }
        reply = n > 0 ? kafka_change_user(call, &change) : NULL;
        for (size_t i = 0; i < n; i++)
                acls[i]->item.reply = reply;
        return 0;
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

        return acl_operations(resource, RIGHTS_ALL | RIGHT_DESCRIBE) &
               (int32_t) rights_to_operations(grants_rights(&g, resource, name));
}

int32_t kafka_cluster_operations(const struct kafka_call *call) {
        static const struct {
                unsigned right;
                enum access_role role;
        } all[] = {
                { RIGHT_IDEMPOTENT_WRITE, ROLE_ADMIN },
                { RIGHT_DESCRIBE, ROLE_MONITOR },
                { RIGHT_DESCRIBE_CONFIGS, ROLE_MONITOR },
                { RIGHT_CREATE, ROLE_ADMIN },
                { RIGHT_ALTER, ROLE_ADMIN },
                { RIGHT_ALTER_CONFIGS, ROLE_ADMIN },
                { RIGHT_CLUSTER_ACTION, ROLE_ADMIN },
        };
        const struct grants g = conn_grants(call->conn);
        unsigned rights = 0;

        for (size_t i = 0; i < ELEMENTSOF(all); i++)
                if (grants_cluster_right(&g, all[i].role, all[i].right))
                        rights |= all[i].right;
        return rights & RIGHT_DESCRIBE ? (int32_t) rights_to_operations(rights) : 0;
}

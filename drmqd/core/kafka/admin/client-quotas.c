/* SPDX-License-Identifier: Apache-2.0 */
/* DescribeClientQuotas and AlterClientQuotas, for the two byte rates of a named user. */
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/admin/user-admin.h"

enum { MATCH_NAME, MATCH_DEFAULT, MATCH_ANY_NAME };

static const char *const keys[] = {
        [QUOTA_PRODUCE] = "producer_byte_rate",
        [QUOTA_CONSUME] = "consumer_byte_rate",
};

/* A part of an entity, or of a filter. */
struct component {
        const char *type;
        int8_t match;
        const char *name;
};

struct value {
        const char *key;
        union {
                double number;
                int64_t bits; /* as on the wire */
        };
        bool is_removal;
};

struct quota_entry {
        struct kafka_item item;
        struct component *entity;
        struct value *values;
        size_t n_entity, n_values;
};

struct quotas {
        struct kafka_item item;
        struct component *filter;
        struct quota_entry *entries;
        size_t n_filter, n_entries;
        bool is_strict, is_validation;
};

KAFKA_SCHEMA_OF(filter,
                component,
                KAFKA_FIELD(type),
                KAFKA_FIELD(match),
                KAFKA_FIELD(name, .is_nullable = true))
KAFKA_SCHEMA_OF(describe_request, quotas, KAFKA_STRUCTS(filter, filter), KAFKA_FIELD(is_strict))
KAFKA_SCHEMA(component, KAFKA_FIELD(type), KAFKA_FIELD(name, .is_nullable = true))
KAFKA_SCHEMA(value, KAFKA_FIELD(key), KAFKA_FIELD(bits))
KAFKA_SCHEMA_OF(entry, quota_entry, KAFKA_STRUCTS(entity, component), KAFKA_STRUCTS(values, value))
KAFKA_SCHEMA_OF(describe_response,
                quotas,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true),
                KAFKA_STRUCTS(entries, entry, .is_nullable = true))

KAFKA_SCHEMA_OF(change, value, KAFKA_FIELD(key), KAFKA_FIELD(bits), KAFKA_FIELD(is_removal))
KAFKA_SCHEMA_OF(alteration,
                quota_entry,
                KAFKA_STRUCTS(entity, component),
                KAFKA_STRUCTS(values, change))
KAFKA_SCHEMA_OF(alter_request,
                quotas,
                KAFKA_STRUCTS(entries, alteration),
                KAFKA_FIELD(is_validation))
KAFKA_SCHEMA_OF(altered,
                quota_entry,
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true),
                KAFKA_STRUCTS(entity, component))
KAFKA_SCHEMA_OF(alter_response, quotas, KAFKA_THROTTLE(), KAFKA_STRUCTS(entries, altered))

static void check_filter(struct kafka_call *call, struct quotas *q) {
        for (const struct component *c = q->filter; c < q->filter + q->n_filter; c++)
                if (c->match < MATCH_NAME || c->match > MATCH_ANY_NAME ||
                    (c->match == MATCH_NAME) != (c->name != NULL) ||
                    (c > q->filter && streq(c->type, q->filter->type)))
                        kafka_item_fail(
                                call, &q->item, KAFKA_INVALID_REQUEST, "The filter is not valid");
                else if (!streq(c->type, "user") && !streq(c->type, "client-id") &&
                         !streq(c->type, "ip"))
                        kafka_item_fail(
                                call, &q->item, KAFKA_UNSUPPORTED_VERSION, "Unknown entity type");
}

static bool is_selected(const struct quotas *q, const struct access_user *u) {
        if (q->n_filter == 0)
                return !q->is_strict;
        return q->n_filter == 1 && streq(q->filter->type, "user") &&
               (q->filter->match == MATCH_ANY_NAME ||
                (q->filter->match == MATCH_NAME && streq(q->filter->name, u->name)));
}

static int describe_user(struct kafka_call *call, const struct access_user *u, struct quotas *q) {
        struct quota_entry e = {
                .entity = kafka_new(call, struct component, 1),
                .n_entity = 1,
                .values = kafka_new(call, struct value, ELEMENTSOF(keys)),
        };

        if (!e.entity || !e.values)
                return -ENOMEM;
        *e.entity = (struct component){ .type = "user", .name = u->name };
        for (size_t i = 0; i < ELEMENTSOF(keys); i++)
                if (u->quotas[i] > 0)
                        e.values[e.n_values++] =
                                (struct value){ .key = keys[i], .number = (double) u->quotas[i] };
        if (e.n_values > 0)
                q->entries[q->n_entries++] = e;
        return 0;
}

static int describe(struct kafka_call *call) {
        struct quotas *q = call->body;
        const struct access *users = kafka_users(call, &q->item);

        check_filter(call, q);
        if (q->item.error)
                return kafka_respond(call, q);
        q->entries = kafka_new(call, struct quota_entry, users->users.n_nodes);
        if (!q->entries)
                return -ENOMEM;
        MAP_FOREACH(&users->users, n) {
                const struct access_user *u = CONTAINER_OF(n, struct access_user, by_name);

                if (is_selected(q, u) && describe_user(call, u, q) < 0)
                        return -ENOMEM;
        }
        return kafka_respond(call, q);
}

static int handle_describe(struct kafka_call *call) {
        return kafka_admin_begin(call, describe);
}

/* Adds a value to @change, whose quotas are stored in @by_kind. Returns NULL, or what is wrong. */
static const char *add_value(const struct value *v,
                             Drmq__Proto__AccessQuota *by_kind,
                             Drmq__Proto__AccessChangeRequest *change) {
        uint32_t kind = 0;

        while (kind < ELEMENTSOF(keys) && !streq(keys[kind], v->key))
                kind++;
        if (kind == ELEMENTSOF(keys))
                return v->is_removal ? NULL
                                     : "Only producer_byte_rate and consumer_byte_rate can be set. "
                                       "For requests and connections, see: drmqctl help quota";
        if (by_kind[kind].base.descriptor)
                return "A key is named twice";
        if (!v->is_removal && !(v->number >= 1 && v->number <= (double) ACCESS_QUOTA_MAX &&
                                v->number == (double) (uint64_t) v->number))
                return "A rate must be a whole number from 1 to 2^40";

        drmq__proto__access_quota__init(by_kind + kind);
        by_kind[kind].kind = kind;
        by_kind[kind].value = v->is_removal ? 0 : (uint64_t) v->number;
        change->quota[change->n_quota++] = by_kind + kind;
        return NULL;
}

static void alter_one(struct kafka_call *call, const struct access *users, struct quota_entry *e) {
        Drmq__Proto__AccessChangeRequest change = DRMQ__PROTO__ACCESS_CHANGE_REQUEST__INIT;
        Drmq__Proto__AccessQuota by_kind[ELEMENTSOF(keys)] = {}, *pointers[ELEMENTSOF(keys)];
        const struct quotas *q = call->body;

        change.change = DRMQ__PROTO__ACCESS_CHANGE__ACCESS_QUOTA;
        change.quota = pointers;
        if (e->n_entity != 1 || !streq(e->entity->type, "user") || !e->entity->name ||
            !user_name_is_valid(e->entity->name))
                e->item.message =
                        "DRMQ has quotas only for users by name, not for defaults, client ids "
                        "or addresses";
        for (size_t i = 0; i < e->n_values && !e->item.message; i++)
                e->item.message = add_value(e->values + i, by_kind, &change);
        if (e->item.message) {
                e->item.error = KAFKA_INVALID_REQUEST;
                return;
        }

        change.user = (char *) e->entity->name;
        if (!q->is_validation &&
            (by_kind[QUOTA_PRODUCE].value > 0 || by_kind[QUOTA_CONSUME].value > 0 ||
             access_find_user(users, change.user)))
                e->item.reply = kafka_change_user(call, &change);
}

static int respond_altered(struct kafka_call *call) {
        const struct quotas *q = call->body;

        for (size_t i = 0; i < q->n_entries; i++)
                kafka_user_item_finish(call, &q->entries[i].item);
        return kafka_respond(call, q);
}

static int alter(struct kafka_call *call) {
        struct quotas *q = call->body;
        const struct access *users = kafka_users(call, &q->item);

        for (size_t i = 0; i < q->n_entries; i++) {
                q->entries[i].item = q->item;
                if (users)
                        alter_one(call, users, q->entries + i);
        }
        return kafka_then(call, respond_altered, KAFKA_CHANGE_USEC);
}

static int handle_alter(struct kafka_call *call) {
        return kafka_admin_begin(call, alter);
}

const struct kafka_api kafka_quota_apis[] = {
        { .wire = { "DescribeClientQuotas",
                    48,
                    0,
                    1,
                    1,
                    describe_request_schema,
                    describe_response_schema },
          .handle = handle_describe,
          .is_read_only = true },
        { .wire = { "AlterClientQuotas", 49, 0, 1, 1, alter_request_schema, alter_response_schema },
          .handle = handle_alter },
        {},
};

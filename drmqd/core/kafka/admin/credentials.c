/* SPDX-License-Identifier: Apache-2.0 */
/* DescribeUserScramCredentials and AlterUserScramCredentials. */
#include "auth/scram.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/admin/user-admin.h"

/* Kafka numbers the mechanisms from 1, in the order of enum scram_hash. */
#define MECHANISM_FIRST 1

/* A user in a response, or a credential. */
struct credential {
        struct kafka_item item;
        int8_t mechanism;
        int32_t iterations;
        struct kafka_bytes salt, salted_password;
        bool is_deletion;
        struct credential *all;
        size_t n_all;
};

struct alterations {
        struct credential *deletions, *upsertions;
        size_t n_deletions, n_upsertions;
};

KAFKA_SCHEMA_OF(user_name, credential, KAFKA_FIELD(item.name))
KAFKA_SCHEMA_OF(describe_request, credential, KAFKA_STRUCTS(all, user_name))
KAFKA_SCHEMA(credential, KAFKA_FIELD(mechanism), KAFKA_FIELD(iterations))
KAFKA_SCHEMA_OF(user,
                credential,
                KAFKA_FIELD(item.name),
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true),
                KAFKA_STRUCTS(all, credential))
KAFKA_SCHEMA_OF(describe_response,
                credential,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true),
                KAFKA_STRUCTS(all, user))

KAFKA_SCHEMA_OF(deletion, credential, KAFKA_FIELD(item.name), KAFKA_FIELD(mechanism))
KAFKA_SCHEMA_OF(upsertion,
                credential,
                KAFKA_FIELD(item.name),
                KAFKA_FIELD(mechanism),
                KAFKA_FIELD(iterations),
                KAFKA_FIELD(salt),
                KAFKA_FIELD(salted_password))
KAFKA_SCHEMA(alterations, KAFKA_STRUCTS(deletions, deletion), KAFKA_STRUCTS(upsertions, upsertion))
KAFKA_SCHEMA_OF(altered,
                credential,
                KAFKA_FIELD(item.name),
                KAFKA_FIELD(item.error),
                KAFKA_FIELD(item.message, .is_nullable = true))
KAFKA_SCHEMA_OF(alter_response, credential, KAFKA_THROTTLE(), KAFKA_STRUCTS(all, altered))

/* Returns 0 if the user does not exist or has no such credential. */
static uint32_t iterations_of(const struct access_user *u, enum scram_hash hash) {
        struct scram_credential c;

        return u && scram_credential_get(u->verifier, u->verifier_bytes, hash, &c)
                       ? le32_get(c.iterations)
                       : 0;
}

static int
describe_user(struct kafka_call *call, const struct access *users, struct credential *c) {
        const struct access_user *u = access_find_user(users, c->item.name);

        c->all = kafka_new(call, struct credential, _SCRAM_HASH_MAX);
        if (!c->all)
                return -ENOMEM;
        for (unsigned hash = 0; hash < _SCRAM_HASH_MAX; hash++) {
                c->all[c->n_all].mechanism = (int8_t) (MECHANISM_FIRST + hash);
                c->all[c->n_all].iterations = (int32_t) iterations_of(u, hash);
                c->n_all += c->all[c->n_all].iterations > 0;
        }
        if (c->n_all == 0)
                kafka_item_fail(
                        call, &c->item, KAFKA_RESOURCE_NOT_FOUND, "The user has no password");
        return 0;
}

static int describe(struct kafka_call *call) {
        struct credential *q = call->body;
        const struct access *users = kafka_users(call, &q->item);

        if (!users)
                q->n_all = 0;
        else if (q->n_all > 0) {
                if (kafka_admin_merge_repeats(
                            call, q->all, &q->n_all, sizeof(*q), KAFKA_DUPLICATE_RESOURCE) < 0)
                        return -ENOMEM;
        } else {
                q->all = kafka_new(call, struct credential, users->users.n_nodes);
                if (!q->all)
                        return -ENOMEM;
                MAP_FOREACH(&users->users, n) {
                        const struct access_user *u = CONTAINER_OF(n, struct access_user, by_name);

                        if (u->verifier_bytes > 0)
                                q->all[q->n_all++].item.name = u->name;
                }
        }
        for (size_t i = 0; i < q->n_all; i++)
                if (!q->all[i].item.error && describe_user(call, users, q->all + i) < 0)
                        return -ENOMEM;
        return kafka_respond(call, q);
}

static int handle_describe(struct kafka_call *call) {
        return kafka_admin_begin(call, describe);
}

static void alter_one(struct kafka_call *call, const struct access *users, struct credential *c) {
        Drmq__Proto__AccessChangeRequest change = DRMQ__PROTO__ACCESS_CHANGE_REQUEST__INIT;
        const unsigned hash = (unsigned) (c->mechanism - MECHANISM_FIRST);
        struct scram_credential stored;

        if (!user_name_is_valid(c->item.name))
                kafka_item_fail(call,
                                &c->item,
                                KAFKA_UNACCEPTABLE_CREDENTIAL,
                                "The user name is reserved or not valid: " USER_NAME_RULE);
        else if (hash >= _SCRAM_HASH_MAX)
                kafka_item_fail(
                        call, &c->item, KAFKA_UNSUPPORTED_SASL_MECHANISM, "Unknown mechanism");
        else if (c->is_deletion && iterations_of(access_find_user(users, c->item.name), hash) == 0)
                kafka_item_fail(call,
                                &c->item,
                                KAFKA_RESOURCE_NOT_FOUND,
                                "The user has no such credential");
        else if (!c->is_deletion && scram_credential_make(hash,
                                                          (uint32_t) c->iterations,
                                                          c->salt.data,
                                                          c->salt.size,
                                                          c->salted_password.data,
                                                          c->salted_password.size,
                                                          &stored) < 0)
                kafka_item_fail(
                        call,
                        &c->item,
                        KAFKA_UNACCEPTABLE_CREDENTIAL,
                        "A credential needs %u to %u iterations, a salt of 1 to %u bytes, and a "
                        "salted password as long as its hash",
                        SCRAM_ITERATIONS_MIN,
                        SCRAM_ITERATIONS_MAX,
                        SCRAM_SALT_MAX);
        if (c->item.error)
                return;

        change.change = DRMQ__PROTO__ACCESS_CHANGE__ACCESS_CREDENTIAL;
        change.user = (char *) c->item.name;
        change.hash = hash;
        if (!c->is_deletion)
                change.verifier = (ProtobufCBinaryData){ sizeof(stored), (uint8_t *) &stored };
        c->item.reply = kafka_change_user(call, &change);
}

static int respond_altered(struct kafka_call *call) {
        const struct credential *response = call->state;

        for (size_t i = 0; i < response->n_all; i++)
                kafka_user_item_finish(call, &response->all[i].item);
        return kafka_respond(call, response);
}

static int alter(struct kafka_call *call) {
        const struct alterations *q = call->body;
        struct credential *r = kafka_new(call, struct credential, 1);
        const struct access *users;

        if (!r || !(r->all = kafka_new(call, struct credential, q->n_deletions + q->n_upsertions)))
                return -ENOMEM;
        users = kafka_users(call, &r->item);
        for (size_t i = 0; i < q->n_deletions + q->n_upsertions; i++) {
                struct credential *c = r->all + r->n_all++;

                *c = i < q->n_deletions ? q->deletions[i] : q->upsertions[i - q->n_deletions];
                c->is_deletion = i < q->n_deletions;
                c->item.error = r->item.error;
                c->item.message = r->item.message;
        }
        if (kafka_admin_merge_repeats(
                    call, r->all, &r->n_all, sizeof(*r), KAFKA_DUPLICATE_RESOURCE) < 0)
                return -ENOMEM;
        for (size_t i = 0; i < r->n_all; i++)
                if (!r->all[i].item.error)
                        alter_one(call, users, r->all + i);
        call->state = r;
        return kafka_then(call, respond_altered, KAFKA_CHANGE_USEC);
}

static int handle_alter(struct kafka_call *call) {
        return kafka_admin_begin(call, alter);
}

const struct kafka_api kafka_credential_apis[] = {
        { .wire = { "DescribeUserScramCredentials",
                    50,
                    0,
                    0,
                    0,
                    describe_request_schema,
                    describe_response_schema },
          .handle = handle_describe,
          .is_read_only = true },
        { .wire = { "AlterUserScramCredentials",
                    51,
                    0,
                    0,
                    0,
                    alterations_schema,
                    alter_response_schema },
          .handle = handle_alter },
        {},
};

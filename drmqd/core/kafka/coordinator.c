/* SPDX-License-Identifier: Apache-2.0 */
/* FindCoordinator. The leader of shard 0 coordinates every group. Transactions are rejected here,
 * because this is the first request of a transactional producer. */
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/lookup.h"

#define KEY_TYPE_TRANSACTION 1
#define KEY_TYPE_MAX 2

struct find_request {
        int8_t key_type;
        const char **keys;
        size_t n_keys;
};
KAFKA_SCHEMA(find_request,
             KAFKA_FIXED(KAFKA_STRING, 0, .before = 4), /* the only key */
             KAFKA_FIELD(key_type, .since = 1),
             KAFKA_ARRAY(keys, .since = 4))

struct found {
        const char *key;
        struct kafka_node node;
        enum kafka_error error;
        const char *message;
};
KAFKA_SCHEMA(found,
             KAFKA_FIELD(key),
             KAFKA_FIELD(node.id),
             KAFKA_FIELD(node.host),
             KAFKA_FIELD(node.port),
             KAFKA_FIELD(error),
             KAFKA_FIELD(message, .is_nullable = true))

struct find_response {
        struct found only;
        struct found *all;
        size_t n_all;
};
KAFKA_SCHEMA(find_response,
             KAFKA_THROTTLE(.since = 1),
             KAFKA_FIELD(only.error, .before = 4),
             KAFKA_FIELD(only.message, .since = 1, .before = 4, .is_nullable = true),
             KAFKA_FIELD(only.node.id, .before = 4),
             KAFKA_FIELD(only.node.host, .before = 4),
             KAFKA_FIELD(only.node.port, .before = 4),
             KAFKA_STRUCTS(all, found, .since = 4))

static int handle_find(struct kafka_call *call) {
        const struct find_request *q = call->body;
        struct find_response response = {
                .only.node = { .id = -1, .port = -1 },
                .all = kafka_new(call, struct found, q->n_keys),
                .n_all = q->n_keys,
        };
        int r = 0;

        if (q->key_type == KEY_TYPE_TRANSACTION) {
                /* After any other error, some clients keep trying until their timeout. */
                response.only.error = KAFKA_TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
                response.only.message = KAFKA_NO_TRANSACTIONS;
        } else if (q->key_type < 0 || q->key_type > KEY_TYPE_MAX)
                response.only.error = KAFKA_INVALID_REQUEST;
        else
                r = kafka_find_node(call, kafka_controller(call), &response.only.node);
        if (r == -ENOMEM || !response.all)
                return -ENOMEM;
        if (r < 0)
                response.only.error = KAFKA_COORDINATOR_NOT_AVAILABLE;

        for (size_t i = 0; i < q->n_keys; i++) {
                response.all[i] = response.only;
                response.all[i].key = q->keys[i];
        }
        return kafka_respond(call, &response);
}

const struct kafka_api kafka_coordinator_apis[] = {
        { .wire = { "FindCoordinator", 10, 0, 6, 3, find_request_schema, find_response_schema },
          .handle = handle_find,
          .is_read_only = true },
        {},
};

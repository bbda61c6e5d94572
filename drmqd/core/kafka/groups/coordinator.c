/* SPDX-License-Identifier: Apache-2.0 */
/* FindCoordinator. The leader of shard 0 coordinates every group, and the leader of a transactional id's
 * home coordinates its transactions. */
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/leaders.h"
#include "drmqd/core/node/route.h"

#define KEY_TYPE_TRANSACTION 1
#define KEY_TYPE_MAX 2

struct find_request {
        const char *only_key;
        int8_t key_type;
        const char **keys;
        size_t n_keys;
};
KAFKA_SCHEMA(find_request,
             KAFKA_FIELD(only_key, .before = 4),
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

struct finding {
        struct kafka_shards shards;
        const struct kafka_reply *homes[TRANSACTION_SLOTS]; /* of the slots that had none */
};

/* Returns the coordinator of a transactional id, or 0. It may also set the error. */
static uint64_t find_transaction_coordinator(struct kafka_call *call, struct found *found) {
        const struct finding *f = call->state;
        const struct kafka_reply *reply = f->homes[transaction_slot(found->key)];
        uint64_t home = transaction_home(broker_metadata_state(call->broker), found->key);

        found->error = kafka_transaction_denial(call, found->key);
        if (found->error) {
                found->message =
                        "The user has no right on the transactional id. See drmqctl acl allow";
                return 0;
        }
        if (!transaction_id_is_valid(found->key)) {
                found->error = KAFKA_INVALID_REQUEST;
                found->message = "The transactional id is not valid: " TRANSACTION_ID_RULE;
                return 0;
        }
        if (home == 0 && reply && reply->message)
                home = ((const Drmq__Proto__TransactionResponse *) reply->message)->shard;
        else if (home == 0 && reply)
                found->message = reply->error_text;
        return home != 0 ? kafka_shard_leader(call, home) : 0;
}

/* Returns 0 or -ENOMEM. */
static int find(struct kafka_call *call, const char *key, struct found *ret) {
        const struct find_request *q = call->body;
        uint64_t node_id = 0;
        int r;

        *ret = (struct found){ .key = key, .node = { .id = -1, .port = -1 } };
        if (q->key_type == KEY_TYPE_TRANSACTION)
                node_id = find_transaction_coordinator(call, ret);
        else if (q->key_type < 0 || q->key_type > KEY_TYPE_MAX)
                ret->error = KAFKA_INVALID_REQUEST;
        else
                node_id = kafka_controller(call);
        if (ret->error)
                return 0;

        r = kafka_find_node(call, node_id, &ret->node);
        if (r < 0)
                ret->error = KAFKA_COORDINATOR_NOT_AVAILABLE;
        return r == -ENOMEM ? r : 0;
}

static int respond(struct kafka_call *call) {
        const struct find_request *q = call->body;
        struct found *all = kafka_new(call, struct found, q->n_keys + 1);

        if (!all)
                return -ENOMEM;
        for (size_t i = 0; i < q->n_keys; i++)
                if (find(call, q->keys[i], all + i) < 0)
                        return -ENOMEM;
        return kafka_respond(call, &(struct find_response){ all[0], all, q->n_keys });
}

static int find_leaders(struct kafka_call *call) {
        return kafka_find_leaders(call, respond);
}

static int find_homes(struct kafka_call *call) {
        Drmq__Proto__TransactionRequest native = DRMQ__PROTO__TRANSACTION_REQUEST__INIT;
        struct finding *f = call->state = kafka_new(call, struct finding, 1);
        const struct find_request *q = call->body;

        if (!f)
                return -ENOMEM;
        native.op = DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_FIND;
        for (size_t i = 0; i < q->n_keys; i++) {
                const struct kafka_reply **reply = f->homes + transaction_slot(q->keys[i]);

                if (*reply || !transaction_id_is_valid(q->keys[i]) ||
                    !kafka_may_use_transaction(call, q->keys[i]) ||
                    transaction_home(broker_metadata_state(call->broker), q->keys[i]) != 0)
                        continue;
                native.id = (char *) q->keys[i];
                *reply = kafka_ask(call,
                                   &(struct kafka_ask){
                                           .type = FRAME_TRANSACTION,
                                           .message = &native,
                                   });
        }
        return kafka_then(call, find_leaders, USEC_INFINITY);
}

static int handle_find(struct kafka_call *call) {
        struct find_request *q = call->body;

        if (call->header.version < 4) {
                q->keys = &q->only_key;
                q->n_keys = 1;
        }
        if (q->key_type != KEY_TYPE_TRANSACTION)
                return respond(call);
        for (size_t i = 0; i < q->n_keys; i++)
                if (!kafka_may_use_transaction(call, q->keys[i]))
                        return kafka_refresh_then(call, find_homes); /* the rule may be new */
        return find_homes(call);
}

const struct kafka_api kafka_coordinator_apis[] = {
        { .wire = { "FindCoordinator", 10, 0, 6, 3, find_request_schema, find_response_schema },
          .handle = handle_find,
          .is_read_only = true },
        {},
};

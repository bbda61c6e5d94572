/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/admin/user-admin.h"

#include "drmqd/core/conn/auth.h"

const struct access *kafka_users(struct kafka_call *call, struct kafka_item *whole) {
        if (kafka_cluster_denial(call, ROLE_ADMIN))
                kafka_item_fail(call,
                                whole,
                                KAFKA_CLUSTER_AUTHORIZATION_FAILED,
                                "User %s is not an administrator",
                                call->conn->principal.name);
        else if (!kafka_is_fresh(call->state))
                kafka_item_fail(call,
                                whole,
                                KAFKA_NOT_CONTROLLER,
                                "The leader of shard 0 cannot be reached");
        return whole->error ? NULL : auth_state(call->broker);
}

const struct kafka_reply *kafka_change_user(struct kafka_call *call,
                                            Drmq__Proto__AccessChangeRequest *change) {
        change->may_add_user = true;
        return kafka_ask_controller(call, FRAME_ACCESS_CHANGE, change);
}

void kafka_user_item_finish(struct kafka_call *call, struct kafka_item *item) {
        const struct kafka_reply *r = item->reply;

        if (r && (r->error == DRMQ_ERROR_INVALID_NAME || r->error == DRMQ_ERROR_UNKNOWN_USER))
                kafka_item_fail(call, item, KAFKA_INVALID_REQUEST, "%s", r->error_text);
        kafka_item_finish(call, item, /* e= */ NULL, KAFKA_INVALID_REQUEST);
}

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Shared code of the APIs for ACLs, SCRAM credentials and quotas. They are for administrators, read the
 * users from this node's replica of shard 0, and send changes to its leader. Kafka has no list of users, so
 * a change adds the user that it names. */

#include "drmqd/core/kafka/admin/admin.h"

/* Call it in the first step after kafka_admin_begin(). Fails @whole if the client is no administrator, or
 * if this node could not catch up. Returns the users, or NULL if it has failed. */
const struct access *kafka_users(struct kafka_call *call, struct kafka_item *whole);
const struct kafka_reply *kafka_change_user(struct kafka_call *call,
                                            Drmq__Proto__AccessChangeRequest *change);
/* Sets the item's error from the reply to kafka_change_user(). */
void kafka_user_item_finish(struct kafka_call *call, struct kafka_item *item);

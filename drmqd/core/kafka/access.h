/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Permissions for Kafka clients. front/permit.h checks every native request that a call issues, but it
 * denies a request as a whole, and it does not see what a handler reads from the state or keeps in a
 * coordinator. So a handler first checks each topic and group with these functions. A table in access.c
 * says which rights each API needs. An API without a row is for administrators only.
 */

#include "drmqd/core/kafka/call.h"

/* The first step of every call. It closes the connection of a client that has yet to log in, waits for
 * the user's quotas, and then runs the handler. */
int kafka_admit(struct kafka_call *call);

/* Whether the client has the right that this API needs on a topic. It need not exist. */
bool kafka_may_use_topic(const struct kafka_call *call, const char *name);
/* The same for a transactional id: any right for an API that only reads, and write for the others. */
bool kafka_may_use_transaction(const struct kafka_call *call, const char *id);
/* These return KAFKA_NONE, or an authorization error. The first denial of a call is audited. A topic is
 * named as for kafka_find_topic(), and an unknown id is not denied. */
enum kafka_error
kafka_topic_denial(struct kafka_call *call, const char *name, const struct kafka_uuid *id);
enum kafka_error kafka_topics_denial(struct kafka_call *call, const char *const *names, size_t n);
enum kafka_error kafka_group_denial(struct kafka_call *call, const char *name);
enum kafka_error kafka_transaction_denial(struct kafka_call *call, const char *id);
enum kafka_error kafka_cluster_denial(struct kafka_call *call, enum access_role role);
/* The message for a denied topic, or NULL without memory. @name is NULL if the client gave an id. */
const char *kafka_topic_denial_text(struct kafka_call *call, const char *name);

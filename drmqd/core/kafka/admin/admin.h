/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What the administrative APIs have in common. Each first lets the node catch up with the metadata,
 * validates the items of its request, and forwards the valid ones to the leader of shard 0.
 *
 * A change that is computed from this node's copy of an object carries the version of that copy. If the leader
 * rejects it with CONFLICT, the handler starts over with the items that are not done. */

#include "drmqd/core/kafka/lookup.h"

/* How long a change may take. The timeout in the request is not used: some clients send 0. */
#define KAFKA_CHANGE_USEC (20 * USEC_PER_SEC)

/* One topic or other resource of a request, with its result. */
struct kafka_item {
        const char *name;
        int8_t type; /* of a resource that has configs */
        enum kafka_error error;
        const char *message;
        const struct kafka_reply *reply; /* of the change, if one was forwarded */
        bool is_done;                    /* an earlier attempt has its result */
};

/* Sets the item's error, unless it has one. */
void kafka_item_fail(struct kafka_call *call,
                     struct kafka_item *item,
                     enum kafka_error error,
                     const char *format,
                     ...) __attribute__((format(printf, 4, 5)));
/* Sets the error from item->reply, and then from @e, the reply's result for this item. Both may be
 * NULL. @invalid: the error for an invalid argument. */
void kafka_item_finish(struct kafka_call *call,
                       struct kafka_item *item,
                       const Drmq__Proto__Error *e,
                       enum kafka_error invalid);
/* Fails the item if the client lacks the right on its topic. @id may be NULL. */
void kafka_item_permit(struct kafka_call *call,
                       struct kafka_item *item,
                       const struct kafka_uuid *id);
/* Returns the topic that the item names if the client has the right on it, or fails the item. Returns NULL if the item has failed. */
const struct topic *kafka_item_topic(struct kafka_call *call, struct kafka_item *item);

/* The handler of an API whose first step is @step. */
int kafka_admin_begin(struct kafka_call *call, kafka_step_t step);
/* Whether the leader has rejected a change as stale, and the call may try again. @reply may be NULL. */
bool kafka_admin_conflicts(const struct kafka_call *call, const struct kafka_reply *reply);
/* Frees the replies, and runs the API's handler again. */
int kafka_admin_retry(struct kafka_call *call);
/* Finishes the items and responds with call.body, or retries if an item has a conflict. The arguments are as for
 * kafka_admin_check() and kafka_item_finish(). */
int kafka_admin_finish(
        struct kafka_call *call, void *items, size_t n, size_t size, enum kafka_error invalid);
/* Fails the items that are named twice, or all of them if the node could not catch up. @items: @n
 * structs of @size bytes, each of which begins with a struct kafka_item. Returns 0 or -ENOMEM. */
int kafka_admin_check(struct kafka_call *call, void *items, size_t n, size_t size);
/* Keeps only the first of the items that have the same name, and fails it with @error. */
int kafka_admin_merge_repeats(
        struct kafka_call *call, void *items, size_t *n, size_t size, enum kafka_error error);
/* Sends a request to the leader of shard 0. */
const struct kafka_reply *
kafka_ask_controller(struct kafka_call *call, enum frame_type type, const void *message);

/* The number of replicas of the topic's least replicated partition. If @t is NULL, the highest
 * number that any shard of messages has. */
int16_t kafka_replication_factor(const struct kafka_call *call, const struct topic *t);

/* For requests that describe things: a few repeats are served, and further ones fail. The items are
 * as for kafka_admin_check(). Both return 0 or -ENOMEM. */
int kafka_admin_limit_repeats(struct kafka_call *call, void *items, size_t n, size_t size);
/* Removes the further repeats from a list of names, and keeps the order. */
int kafka_drop_repeated_names(struct kafka_call *call, const char **names, size_t *n);

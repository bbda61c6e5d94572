/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Receives messages of a consumer group once, with one request (FRAME_GROUP_RECEIVE) to each shard of the topic. The
 * first messages end the other requests. If the shards have leased more than was asked for, the surplus returns to the
 * group without counting as a delivery.
 *
 *  I1  All requests have the same member id, so one that is repeated gets the leases of the one whose response was lost.
 *  I2  After the result is known, no request names a partition that has responded, because it would get the leases of
 *      the result (I1).
 *  I3  The result is reported after the surplus has been returned, so that the worker's next receive cannot overtake it.
 *      If a shard is slow, they are reported earlier, and the leaser is *late*. If a late leaser is freed, its surplus
 *      may wait for the end of its leases.
 *  I4  For a limited time, a leaser sends nothing to a shard on which a late one of its client, group and topic may still
 *      have a surplus.
 *  I5  A request can lease messages and then fail, for example because its partitions move in a split. These partitions
 *      are *in doubt* until a request for them gets a response. That request is sent even after the result is known.
 */

#include "base/settings.h"
#include "client/receipts.h"

struct receiver_config {
        const char *group, *topic;
        const char *name; /* of the member, for people */
        uint32_t n_max;   /* 1 to RECEIPTS_MAX */
        uint32_t lease_ms;
        uint32_t tries;         /* of the group; 0: unchanged */
        uint32_t confirms_from; /* as in GroupJoinRequest */
        uint32_t reader;        /* as in GroupJoinRequest */
        struct queue_limits limits;
        usec_t wait_usec;
        usec_t timeout_usec; /* of each request */
        /* The owner does not block until the leaser is idle, so unused leases can wait for a shard that is slow. */
        bool cleans_up_in_background;
};

struct leaser;

/* @config is copied. @c and @topics (client/topic-cache.h) are borrowed until leaser_free(). @on_change is optional. It
 * is called, also from within the calls below, when they may have another result, and must not free the leaser.
 * Return: 0; -ENOMEM. */
int leaser_new(struct roster *c,
               struct map *topics,
               const struct receiver_config *config,
               void (*on_change)(void *userdata),
               void *userdata,
               struct leaser **ret);
/* Takes NULL, returns NULL. */
struct leaser *leaser_free(struct leaser *v);

/* Stops waiting. Unless there is a result already, it will be -ECANCELED. */
void leaser_cancel(struct leaser *v);
/* Whether it has a result, and has nothing left to clean up (I3). */
bool leaser_is_idle(const struct leaser *v);

/* Return: -EINPROGRESS; the number of messages; an error, which leaser_error() describes. */
int leaser_result(const struct leaser *v);
const char *leaser_error(const struct leaser *v);
/* Both are valid until leaser_free(). */
const struct consumer_message *leaser_message(const struct leaser *v, size_t i);
const struct receipt *leaser_receipt(const struct leaser *v, size_t i);
/* As receipts_attempt_of(), for message @i. */
uint32_t leaser_attempt(const struct leaser *v, size_t i, bool *ret_has_crashed);
bool leaser_awaits_start(const struct leaser *v, size_t i);
bool leaser_is_last_attempt(const struct leaser *v, size_t i);
/* Why the group is paused on the topic, or NULL. It is valid until the loop runs. */
const char *leaser_why_paused(const struct leaser *v);
/* The messages that were deleted before the group joined. Only one receive is told of them. */
uint64_t leaser_n_missed(const struct leaser *v);

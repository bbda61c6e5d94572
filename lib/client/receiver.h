/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The fallback of client/leaser.h for clusters below feature level 11. The receiver joins the
 * group as an ordinary member and waits for messages. It has the broker hold the oldest of them
 * (state/groups/group.h), and leaves. The remaining messages return to the group without counting as a delivery.
 *
 *  I1  A message is reported only after its hold is committed.
 *  I2  The receiver leaves before it is finished, also after an error or a cancellation. Otherwise its member
 *      would be given messages for as long as the client's connection lasts.
 */

#include "base/settings.h"
#include "client/receipts.h"

struct receiver_config {
        const char *group, *topic;
        const char *name; /* of the member, for people */
        uint32_t n_max;   /* 1 to RECEIPTS_MAX */
        uint32_t lease_ms;
        uint32_t tries;             /* of the group; 0: unchanged */
        uint32_t confirms_from;     /* as in GroupJoinRequest */
        uint32_t reader;            /* likewise */
        struct queue_limits limits; /* only client/leaser.h can supply them */
        usec_t wait_usec;
        usec_t timeout_usec; /* of each request */
        /* The owner does not block until the leaser is idle, so unused leases can wait for a shard that is slow. */
        bool cleans_up_in_background;
};

struct receiver;

/* @config is copied. @c is borrowed until receiver_free(). Return: 0; -ENOMEM; -EINVAL. */
int receiver_new(struct roster *c, const struct receiver_config *config, struct receiver **ret);
/* Takes NULL, returns NULL. */
struct receiver *receiver_free(struct receiver *v);

/* The receiver has no callbacks. Its owner calls receiver_step() whenever this returns true. */
bool receiver_has_work(const struct receiver *v);
void receiver_step(struct receiver *v);
/* Stops waiting for messages. Keep stepping until receiver_result() is no longer -EINPROGRESS. */
void receiver_cancel(struct receiver *v);

/* Return: -EINPROGRESS; the number of messages; an error, which receiver_error() describes. */
int receiver_result(const struct receiver *v);
const char *receiver_error(const struct receiver *v);
/* Both are valid until receiver_free(). */
const struct consumer_message *receiver_message(const struct receiver *v, size_t i);
const struct receipt *receiver_receipt(const struct receiver *v, size_t i);
/* As receipts_attempt_of(), for message @i. */
uint32_t receiver_attempt(const struct receiver *v, size_t i, bool *ret_has_crashed);
bool receiver_awaits_start(const struct receiver *v, size_t i);
/* Why the group is paused on the topic, or NULL. It is valid until the loop runs. */
const char *receiver_why_paused(const struct receiver *v);

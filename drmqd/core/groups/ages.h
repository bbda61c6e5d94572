/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The age of a reader's oldest due message. A message is due from its append time, or in a lease group from the end of
 * its delay. Those times are only in the log, so the leader reads the first due batches and keeps the result as a
 * "sample". It reads only when a report needs an age, and not again until the reader has moved.
 *
 * After a back-off or a snooze, a message's age counts from the end of that delay, which the group
 * knows. If a message has returned without a delay, as after a release, its age counts from the
 * first report that finds it.
 *
 *  I1  The event loop reads only from the page cache, and only a limited amount. Jobs read the rest.
 *  I2  While a sample waits for a job, reports get the age that it had before.
 *  I3  The bucket is never read. An evicted message has the time of its extent in the catalog.
 */

#include "drmqd/core/shard/shard.h"

struct ages;
struct broker;

struct ages_waiter {
        struct list link;
        uint64_t n_reads; /* it waits until this many are done */
        void (*on_done)(struct ages_waiter *w, int error);
};

/* Returns NULL without memory. */
struct ages *ages_new(struct broker *b, struct shard *s);
/* The waiters get -ECANCELED. */
struct ages *ages_free(struct ages *a);

/* These two return 0 if no message is due. The shard must be writable. */
uint64_t ages_of_group_ms(struct ages *a, struct group *g);
uint64_t
ages_of_offset_ms(struct ages *a, const char *group, const struct partition *p, uint64_t offset);

/* Whether any sample waits for a job (I2). */
bool ages_are_pending(const struct ages *a);
/* Calls @w->on_done once the samples that are pending now have been read. There must be some. */
void ages_wait(struct ages *a, struct ages_waiter *w);

/* Visits the partitions of @s that a member of an ordered or Kafka group owns and has committed no offset for.
 * @only: the name of one group, or "" for all. */
void each_uncommitted(
        const struct broker *b,
        const struct shard *s,
        const char *only,
        void (*visit)(const char *group, uint64_t partition_id, bool is_kafka, void *userdata),
        void *userdata);

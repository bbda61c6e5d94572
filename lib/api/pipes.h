/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Lets drmq-send and drmq-recv stop at an exact place. libdrmq does not export these functions. */

#include "drmq.h"

/* After a batch has failed, the later messages of its partition fail too, so that the partition has no gap.
 * Each delivery then has the tag of its first message. Call it before the first message is sent. */
void producer_set_gapless(drmq_producer *p);
/* Buffers only what the link carries well within the timeout. Call it before the first message is sent. */
void producer_adapt_buffer(drmq_producer *p);
/* Fails the pending messages. Returns how many of all failed messages may have been stored. */
uint64_t producer_abandon(drmq_producer *p);

/* Asks the leaders whether the member has received and handed out every message that is leased to it.
 * Return: 1; 0 if it has not; a negative errno. */
int member_has_all_leases(drmq_member *m);
struct sharer;
int groups_sharer_has_all_leases(drmq_client *c, const struct sharer *s, const char *group);

/* The next drmq_consumer_commit() commits no more than @offset for this partition. The lowest limit counts. */
void consumer_limit_next_commit(drmq_consumer *k,
                                const char *topic,
                                uint32_t partition,
                                uint64_t offset);

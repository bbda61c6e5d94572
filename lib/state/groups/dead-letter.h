/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A message that a group gave up is in the topic dlq.<group>.<topic>, with what is to be known of its end
 * as headers.
 *
 * If the group's name has N dots, the topic is dlq..N.<group>.<topic>. No group has an empty name, so no
 * two pairs of group and topic share a dead-letter topic. Permissions depend on that. */

#include "base/dead-letter-name.h"

/* Sends dead letters back (drmqctl/groups/dlq.c). Nothing dies of that: it needs no dead-letter topics of its own. */
#define REDRIVE_GROUP "drmqctl-redrive"
/* What all of the headers begin with. */
#define DEAD_HEADER_PREFIX "drmq-dead-"

/* Text. They do not count against the limit of a message. */
/* The first of them: any headers before it are the message's own, whatever their names. */
#define DEAD_HEADER_WHY "drmq-dead-why" /* "failed", "rejected", DEAD_WHY_UNDECODABLE */
#define DEAD_HEADER_GROUP "drmq-dead-group"
#define DEAD_HEADER_TOPIC "drmq-dead-topic"
#define DEAD_HEADER_PARTITION "drmq-dead-partition"
/* Tells the topic from an earlier one of the same name. Letters of versions before 0.4 lack it. */
#define DEAD_HEADER_PARTITION_ID "drmq-dead-partition-id"
#define DEAD_HEADER_OFFSET "drmq-dead-offset"
#define DEAD_HEADER_LAST_OFFSET "drmq-dead-last-offset" /* only with DEAD_WHY_UNDECODABLE */
/* Set by a redrive if an undecodable batch is too large to copy: the offset of the letter that holds the raw
 * bytes, in the same partition of the dead-letter topic. */
#define DEAD_HEADER_RAW_OFFSET "drmq-dead-raw-offset"
#define DEAD_HEADER_DELIVERIES "drmq-dead-deliveries"
#define DEAD_HEADER_FAILURES "drmq-dead-failures"
#define DEAD_HEADER_TIME "drmq-dead-time-ms"
/* The time to live that the message had, if any. The letter does not expire. */
#define DEAD_HEADER_TTL "drmq-dead-ttl-ms"
/* The priority that the message had, unless it was 0. The letter itself has none. */
#define DEAD_HEADER_PRIORITY "drmq-dead-priority"
/* Only if the member reported them for the last attempt. The standard error can be any bytes. */
#define DEAD_HEADER_EXIT_STATUS "drmq-dead-exit-status"
#define DEAD_HEADER_STDERR "drmq-dead-stderr"
/* Instead of those two: the reason of a nack, or how the lease ended. It can be any bytes. */
#define DEAD_HEADER_REASON "drmq-dead-reason"

/* The value is a raw batch that cannot be decoded. The letter stands for all messages from DEAD_HEADER_OFFSET
 * to DEAD_HEADER_LAST_OFFSET. */
#define DEAD_WHY_UNDECODABLE "undecodable"

#define DEAD_LETTER_NAME_ERROR                                                                     \
        "The dead-letter topic name %s would be longer than %u characters; use a shorter group name"

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The attributes of an SQS queue. They are lines "sqs.NAME=value\n" among the configs of its topic
 * (state/topics/topic-configs.h). The broker acts on those that are named here; drmq-gateway defines the others.
 */

#include "base/macro.h"

#define QUEUE_GROUP "sqs"
/* The gateway receives from a FIFO queue under such a member name; see state/groups/settings/queues.h. */
#define QUEUE_MEMBER_PREFIX "sqs:"
#define QUEUE_PREFIX "sqs."
#define QUEUE_TAG_PREFIX "sqs.tag." /* these lines come last */
/* The limit for all lines of one queue. */
#define QUEUE_TEXT_MAX 32768u

#define QUEUE_STATE "sqs.state"
#define QUEUE_VISIBILITY "sqs.VisibilityTimeout" /* in seconds */
#define QUEUE_DEAD_TARGET "sqs.deadLetterQueue"
/* The client that set the target, as KIND:NAME (drmqd/core/groups/redrive-owner.h). Only the broker writes it. */
#define QUEUE_DEAD_OWNER "sqs.redriveOwner"
#define QUEUE_MAX_RECEIVES "sqs.maxReceiveCount"

#define QUEUE_VISIBILITY_DEFAULT 30u

/* Any topic can have this line, which declares the group of its workers (state/groups/settings/reserved.h). */
#define DECLARED_GROUP "drmq.group"
/* These config lines give the declared group a role (state/groups/jobs/roles.h). DECLARED_BY_SENDER
 * is present if the group was declared by a program that only sends. DECLARED_REPLACES names the
 * group that decided the topic's results before. */
#define DECLARED_BY_SENDER "drmq.group.sender"
#define DECLARED_REPLACES "drmq.group.replaces"

/* The values of GroupJoinRequest.reader. */
enum reader_kind {
        READER_UNKNOWN = 0,
        READER_WORKER = 1,
        READER_WATCHER = 2,
};

/* These numbers are stored. */
enum queue_state {
        QUEUE_UNMARKED = 0, /* a topic that has no attributes */
        QUEUE_CREATED = 1,  /* SQS created the topic */
        QUEUE_ADOPTED = 2,
        QUEUE_DELETED = 3, /* the queue was deleted, but the topic is not SQS's to delete */
};

/* @text may be NULL. */

/* Returns the value, which ends at a newline, or NULL. */
const char *config_text_find(const char *text, const char *name);
/* Copies the value. Returns false, and an empty string, if it is missing or too long. */
bool queue_config_string(const char *text, const char *name, char *dest, size_t size);
uint64_t queue_config_number(const char *text, const char *name, uint64_t fallback);
enum queue_state queue_state_of(const char *text);
/* Returns whether the state is QUEUE_CREATED or QUEUE_ADOPTED. */
bool queue_is_active(const char *text);
/* Returns the length of the text before the tags. */
size_t queue_tags_offset(const char *text);
bool queue_name_is_fifo(const char *name);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Reads dead letters through libdrmq, for drmqctl and drmq-gateway. A dead letter stays in its topic when it is
 * redriven; the offsets of REDRIVE_GROUP say which ones are left. Nothing here logs: drmq_client_error()
 * describes a failure.
 */

#include "base/macro.h"
#include "drmq.h"
#include "state/groups/dead-letter.h"
#include "state/groups/leases/failure-text.h"

struct dead_topic {
        char *name; /* dlq.GROUP.TOPIC */
        char *group;
        const char *topic; /* points into name */
        /* Set by dead_topic_look(). */
        uint64_t *first; /* by partition: all letters below were redriven or deleted */
        uint64_t *end;
        /* By partition, or NULL: letters below this may have been redriven although an earlier one is left. */
        uint64_t *mixed_end;
        uint32_t n_partitions;
        uint64_t n_left;
        int64_t last_append_ms;
};

/* Return: 0; -EINVAL @name is not that of a dead-letter topic; -ENOMEM. */
int dead_topic_init(struct dead_topic *t, const char *name);
/* @group and @topic must be valid names. Return: 0; -ENOMEM. */
int dead_topic_init_for(struct dead_topic *t, const char *group, const char *topic);
void dead_topic_done(struct dead_topic *t);
/* Gets the offsets from the brokers. Return: 0; -ENOENT the topic does not exist; another error. */
int dead_topic_look(drmq_client *c, struct dead_topic *t);

/* Returns 1 if the group reads or has read the topic, in any mode; 0 if not; an error. @topic: NULL for any. */
int group_has_consumed(drmq_client *c, const char *group, const char *topic);

/* Returns the index of the first header that describes the failure. Those before it are the message's own. */
size_t dead_headers_start(const drmq_message *m);
/* Returns the header's value as a new string, or NULL if it is missing or memory ran out. */
char *dead_header_text(const drmq_message *m, const char *wanted);
bool dead_header_number(const drmq_message *m, const char *wanted, uint64_t *ret);

/* Returns 0 to continue. Any other value ends dead_letters_read(), which returns it. */
typedef int (*dead_letter_visitor_t)(const drmq_message *m, void *userdata);
/* Visits the letters that are left in each partition, from @t->first to the current end. Returns 0 at the end. */
int dead_letters_read(drmq_client *c,
                      const struct dead_topic *t,
                      dead_letter_visitor_t each,
                      void *userdata);

/* What dead_letters_search() has found. */
struct dead_match {
        uint64_t n_seen; /* letters of the partition */
        bool is_removed; /* the message's letters were all retried, redriven or deleted */
        uint32_t n_deliveries, n_failures;
        char last_error[FAILURE_SUMMARY_SIZE];
};

#define DEAD_REMOVED_TEXT                                                                          \
        "the message died, and its dead letter was since retried, redriven or deleted"

/* Searches up to @n_max letters, including redriven ones, for a message of the source topic.
 * Return: 1 found; 0 not found; an error. */
int dead_letters_search(drmq_client *c,
                        const struct dead_topic *t,
                        uint32_t partition,
                        uint64_t offset,
                        uint64_t n_max,
                        struct dead_match *ret);

/* Describes a state of drmq_group_why(), or "acknowledged", "expired" or "dead". NULL: it is unknown. */
const char *message_state_text(const char *state);
#define MESSAGE_ORDER_TEXT_MAX 200u
/* Like message_state_text(), but names what the message waits for, if that is a key or a higher priority. */
const char *message_order_text(const char *state,
                               const struct drmq_message_order *order,
                               char buffer[static MESSAGE_ORDER_TEXT_MAX]);

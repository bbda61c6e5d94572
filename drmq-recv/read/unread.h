/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The messages that a standalone consumer has printed, but that the reader of its pipe has not taken yet. Their
 * offsets must not be committed. The output's buffer and the pipe limit their number. */

#include "cli/gauge.h"
#include "cli/writer.h"
#include "drmq.h"

struct unread_message {
        uint64_t end; /* of its text in the output */
        uint64_t offset;
        uint32_t topic, partition; /* the topic is an index */
};

struct unread {
        struct gauge gauge; /* of kind GAUGE_NONE if messages need not be added */
        struct unread_message *messages;
        size_t n, n_allocated;
};

/* Tells the user once that acknowledgements wait for a reader that has stalled. All kinds of group use it. */
void unread_explain_stall(struct gauge *g);
/* Forgets the messages that have been read. */
void unread_update(struct unread *u, const struct writer *output);
/* Makes room for @n more messages. Return: 0; -ENOMEM. */
int unread_reserve(struct unread *u, const struct writer *output, size_t n);
/* Keeps the next commit of @k below the unread messages. */
void unread_limit_commit(const struct unread *u, drmq_consumer *k, char *const *topics);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Sends dead letters back to their source topic. A member of REDRIVE_GROUP acknowledges a run of letters in the same
 * entry as their copies, so no letter is sent twice, even if a redrive is interrupted or two run at once. A redrive
 * covers the letters that existed when it began; a message that fails again waits for the next one.
 *
 * A letter that its topic does not accept is skipped: it stays leased until the redrive ends, and is then left.
 */

#include "base/time.h"
#include "dlq/letters.h"

#define REDRIVE_RUN_MAX 100u

struct header_copy {
        struct drmq_header *headers;
        char *names;
        size_t n_headers_allocated, n_names_allocated;
};

struct redrive {
        drmq_client *client;
        struct dead_topic *letters;
        drmq_member *member;
        uint64_t *end; /* by partition, when the redrive began */
        uint32_t n_partitions;
        uint64_t n_sent;
        uint64_t n_kept; /* undecodable batches, which stay dead letters */
        uint64_t n_skipped;
        usec_t wait_usec; /* since when redrive_next() has waited */

        /* Of the letters of the last poll: their number, and the next one. */
        size_t n_polled, at;
        size_t single_end; /* those before it are sent one by one, because their run has failed */

        /* The current letter, or the first of the current run. */
        struct drmq_lease lease;
        uint32_t partition;
        const char *destination;
        char why_skipped[512];
        struct header_copy copies[REDRIVE_RUN_MAX];
};

/* A redriven letter is a new message, which every group receives, and which replaces any newer value of its key.
 * Return: 0; -EBUSY the topic is compacted or has another group; another error.
 * With -EBUSY, @ret_can_retry says whether the group can retry the letters instead. An ordered group cannot. */
int redrive_check(drmq_client *c, const struct dead_topic *letters, bool *ret_can_retry);
/* @letters: after dead_topic_look(); borrowed. Call redrive_done() also after a failure. */
int redrive_begin(struct redrive *d, drmq_client *c, struct dead_topic *letters);
void redrive_done(struct redrive *d);
/* Waits for the next letter, and takes up to @n_max at once.
 * Return: 1; 0 none is left, or @deadline_usec has passed; an error. */
int redrive_next(struct redrive *d, uint64_t n_max, usec_t deadline_usec);
/* Sends the current letter back with those that can share its commit, unless another redrive has taken them over.
 * Return: 0; 1 the letter was skipped, and why_skipped has the reason; an error. */
int redrive_send(struct redrive *d);
/* Sends @out and then acknowledges d->lease, for a letter that is on another shard than its destination. One entry cannot
 * hold both changes, so a de-duplication id keeps the message from being sent twice. The last two arguments say where it
 * died; the id is 0 if that is unknown. */
int redrive_send_apart(struct redrive *d,
                       const struct drmq_outgoing *out,
                       unsigned priority,
                       uint64_t origin_partition_id,
                       uint64_t origin);
/* Counts the current letter as skipped, and returns 1. */
int redrive_skip(struct redrive *d, const char *why);
/* Gives @out the message's own headers, or with @is_kept all. They are valid until the next call.
 * Return: 0; -EILSEQ a name contains NUL; -ENOMEM. */
int redrive_copy_headers(struct redrive *d,
                         const drmq_message *m,
                         bool is_kept,
                         struct drmq_outgoing *out);

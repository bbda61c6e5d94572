/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Sends dead letters back to their source topic. A member of REDRIVE_GROUP acknowledges each letter in the same
 * entry as its copy, so no letter is sent twice, even if a redrive is interrupted or two run at once. A redrive
 * covers the letters that existed when it began; a message that fails again waits for the next one.
 *
 * A letter that its topic does not accept is skipped: it stays leased until the redrive ends, and is then left.
 */

#include "base/time.h"
#include "dlq/letters.h"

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

        /* The current letter. */
        struct drmq_lease lease;
        const char *destination;
        char why_skipped[512];
        struct drmq_header *headers;
        size_t n_headers_allocated;
        char *names;
        size_t n_names_allocated;
};

/* @letters: after dead_topic_look(); borrowed. Call redrive_done() also after a failure. */
int redrive_begin(struct redrive *d, drmq_client *c, struct dead_topic *letters);
void redrive_done(struct redrive *d);
/* Waits for the next letter. Return: 1; 0 none is left, or @deadline_usec has passed; an error. */
int redrive_next(struct redrive *d, usec_t deadline_usec);
/* Sends the current letter back, unless another redrive has taken it over.
 * Return: 0; 1 the letter was skipped, and why_skipped has the reason; an error. */
int redrive_send(struct redrive *d);
/* Gives @out the message's own headers, or with @is_kept all. They are valid until the next call.
 * Return: 0; -EILSEQ a name contains NUL; -ENOMEM. */
int redrive_copy_headers(struct redrive *d,
                         const drmq_message *m,
                         bool is_kept,
                         struct drmq_outgoing *out);

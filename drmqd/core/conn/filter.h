/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Removes from a response the topics and groups that a client may not see, and adds the ticket for a client
 * on the Unix socket. request_answer() does this for every response, so handlers know nothing of it. The
 * message is changed in place, and filter_undo() restores it for its owner.
 */

#include "drmqd/core/conn/auth.h"
#include "drmqd/core/conn/conn.h"

/* Zero-initialize it. */
struct filter {
        struct filter_edit *edits;
        size_t n_edits, n_allocated;
        char *text; /* replaces a string of the message */
        bool failed;
};

/* @message is the response of @type. Return: 0; -ENOMEM: the message must not be sent. */
int filter_apply(struct filter *f, struct conn *c, uint16_t type, const void *message);
void filter_undo(struct filter *f);

/* For a handler that puts the name of a group into the cursor of a listing. */
bool filter_shows_group(struct conn *c, const char *group, uint64_t partition_id);
/* Whether a deny keeps the client from the group. Any other reader of a job may see its progress.
 * @c may be NULL. */
bool filter_denies_group(struct conn *c, const char *group);
/* Whether the client has no right on the group, or a deny. It then sees neither its workers nor its errors. @c may be NULL. */
bool filter_hides_group(struct conn *c, const char *group, uint64_t partition_id);
/* Whether the client may read the partition. An error text can quote a message, so it needs that right. */
bool filter_shows_content(struct conn *c, uint64_t partition_id);

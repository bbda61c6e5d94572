/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* What entries that are not messages say, in words: for who reads a log. One line for each operation. */

#include "base/bytes.h"
#include "log/entry.h"
#include "offline/offline.h"

#define ENTRY_TEXT_MAX 800u

struct entry_text {
        const struct offline_node *node;
        enum entry_kind kind;
        struct byte_reader bytes;
        char *copy; /* mem_free(); of outcomes */
};

/* "topic/3", or "partition 17" where the topic is not known. @node: borrows; NULL: none is. */
char *partition_name(char *dest, size_t n_dest, const struct offline_node *node, uint64_t id);

/* @node and @e: borrows, until the last entry_text_next(). */
void entry_text_init(struct entry_text *t, const struct offline_node *node, const struct entry *e);
/* What groups did in the same entry as messages were sent: @slice is of partition PARTITION_OUTCOMES.
 * Return: 0, free with entry_text_done(); -EBADMSG; -ENOMEM. */
int entry_text_init_outcomes(struct entry_text *t,
                             const struct offline_node *node,
                             const struct entry_slice *slice);
void entry_text_done(struct entry_text *t);
/* Return: whether there was one more. What cannot be read is said so, and is the last. */
bool entry_text_next(struct entry_text *t, char *line, size_t n_line);

/* entry-text-transactions.c: the rest of a GROUP_OP_TRANSACTION. */
void describe_transaction(struct entry_text *t, char *line, size_t n_line);
/* entry-text-mirrors.c: the rest of an ADMIN_MIRROR, and of a GROUP_OP_MIRROR. */
void describe_mirror(struct byte_reader *b, char *line, size_t n_line);
void describe_mirror_operation(struct byte_reader *b,
                               const struct offline_node *node,
                               char *line,
                               size_t n_line);

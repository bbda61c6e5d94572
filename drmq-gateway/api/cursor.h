/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A reader's place in a whole topic: the next offset of each partition. Its text is the offsets in the order of
 * the partitions, separated by commas. */

#include "cli/writer.h"
#include "drmq.h"

/* The text must fit into a request header, and is repeated in every event. */
#define CURSOR_PARTITIONS_MAX 512u
#define CURSOR_TOO_MANY "The topic has more than 512 partitions. Read each partition by itself."

struct cursor {
        uint64_t *offsets;
        size_t n, n_allocated;
};

void cursor_done(struct cursor *c);
/* @c is empty. Return: 0; -EINVAL; -ENOMEM. */
int cursor_parse(struct cursor *c, const char *text);
void cursor_put(struct writer *w, const struct cursor *c);
/* Copies the positions of @k, from the partition @first on. Return: 0; -EXDEV too many partitions; -ENOMEM. */
int cursor_load(struct cursor *c, drmq_consumer *k, const char *topic, size_t first);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The tagged sections that end a checkpoint of version 7. Each feature stores its replicated state in
 * a section of its own, so that a new feature needs a new tag and no new version. A section is written
 * only while it is in use, which keeps the checkpoints of a cluster that uses no such feature readable
 * by older nodes.
 *
 *     number of sections | for each, by ascending tag: tag, length, bytes
 */

#include "base/bytes.h"

struct state;

/* Whether any section is in use, so that the checkpoint needs version 7. */
bool sections_are_used(const struct state *s);

/* Return: 0; -ENOMEM. */
int sections_encode(const struct state *s, struct byte_writer *w);

/* Call it after the rest of the checkpoint has been decoded into @s.
 * Return: 0; -EPROTONOSUPPORT a tag is unknown; -EBADMSG; -ENOMEM. */
int sections_decode(struct state *s, struct byte_reader *b);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Topics that a drmq-mirror should copy, but that are not its mirrors here, for example because the name is in use. They
 * have no record in the log, so the leader of shard 0 keeps what the mirrors report about them in memory.
 *
 *  I1  An entry ends when its mirror withdraws it, copies the topic, or has not repeated it for MIRROR_SILENCE_USEC.
 *  I2  There are at most MIRROR_TOPICS_MAX entries.
 */

#include "drmqd/core/conn/request.h"

/* Stores or withdraws an entry. The strings of @m must be printable, and within their limits. */
void uncopied_note(struct broker *b, const Drmq__Proto__MirrorReport *m);
/* A mirror has reported that it copies @t. */
void uncopied_on_copied(struct broker *b, const struct topic *t);
/* Iterates by name, if this node leads shard 0. @after: NULL for the first. The result is valid until the next event. */
const Drmq__Proto__Mirror *uncopied_next(const struct broker *b, const Drmq__Proto__Mirror *after);
void uncopied_clear(struct broker *b);

/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * An envelope holds a batch that only one consumer group may receive. It is a control batch with one record,
 * so every reader that does not open it skips it, and compaction neither removes it nor maps its key.
 *
 * The record's key is ENVELOPE_KEY: control record version 0, and a type that Kafka does not use. Its value
 * is the inner batch, which has one message. Its only header is named "group".
 */

#include "batch/batch.h"

#define ENVELOPE_KEY "\0\0DR"
#define ENVELOPE_KEY_BYTES 4u

/* Borrows from the outer batch. */
struct envelope {
        struct batch_view inner; /* with the offset and the leader epoch of the outer batch */
        const char *group;       /* not terminated */
        size_t group_size;
};

/* Return: 0; an error of builder_append() or builder_seal(). */
int envelope_pack(const char *group, struct slice inner, int64_t timestamp_ms, struct slice *ret);
/* Returns false if @batch is not an intact envelope. That costs almost nothing for an ordinary batch. */
bool envelope_parse(struct slice batch, struct envelope *ret);
bool envelope_is_for(const struct envelope *e, const char *group);
/* Copies the inner batch, and gives the copy the envelope's offset. Return: 0; -ENOMEM. */
int envelope_open(const struct envelope *e, struct slice *ret);

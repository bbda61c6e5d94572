/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The string and the extra numbers that a Kafka client may commit together with an offset. The next
 * commit of the same position replaces or removes them.
 *
 * GROUP_OP_METADATA follows the position in an ENTRY_GROUP: group, partition id, string.
 * Checkpoint section: a count, and the same three for each position that has a string.
 * GROUP_OP_EXTRAS and its section are the same, with the two extras in place of the string.
 */

#include "base/bytes.h"

#define POSITION_METADATA_MAX 4096u
/* Of one shard. The leader checks it before it proposes a commit. */
#define POSITION_METADATA_TOTAL_MAX ((size_t) 16 << 20)

struct position;
struct state;

struct position_extras {
        uint32_t epoch; /* the leader epoch plus 1 */
        /* Unless 0, the client has committed minus this number, which means that it has no offset.
         * The position is then the partition's first offset, so it protects all messages. */
        uint64_t negative;
};

/* Returns "" if the position has no string or does not exist. */
const char *position_metadata(const struct state *s, const char *group, uint64_t partition_id);
void position_metadata_write(struct byte_writer *w,
                             const char *group,
                             uint64_t partition_id,
                             const char *text);
/* Returns zeroes if the position has none or does not exist. */
struct position_extras
position_extras(const struct state *s, const char *group, uint64_t partition_id);
/* Writes nothing if both are 0. */
void position_extras_write(struct byte_writer *w,
                           const char *group,
                           uint64_t partition_id,
                           struct position_extras extras);

/* For the rest of the state machine. Return: 0; -EBADMSG; -ENOMEM. */
void position_metadata_clear(struct state *s, struct position *p);
bool position_metadata_is_used(const struct state *s);
void position_metadata_encode(const struct state *s, struct byte_writer *w);
int position_metadata_decode(struct state *s, struct byte_reader *b);
bool position_extras_are_used(const struct state *s);
void position_extras_encode(const struct state *s, struct byte_writer *w);
int position_extras_decode(struct state *s, struct byte_reader *b);

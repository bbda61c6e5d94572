/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * When topics were last deleted. A Kafka producer knows a topic by its name, and continues its sequence numbers if the
 * topic is created again. Names share a fixed number of slots, so a time may be that of another topic.
 *
 * Times from before feature level 14 are in no checkpoint. Replicas may therefore differ, and applying an entry must
 * not depend on them. The checkpoint section has the time of each slot, or 0.
 */

#include "base/bytes.h"

#define DELETION_SLOTS 256u

struct state;

struct topic_deletions {
        int64_t stored_ms[DELETION_SLOTS], unstored_ms[DELETION_SLOTS];
};

/* Returns 0 if no topic of this name is known to have been deleted. */
int64_t state_topic_deleted_ms(const struct state *s, const char *name);

/* ---- For the rest of lib/state ---- */

void deletions_note(struct state *s, const char *name);
bool deletions_are_used(const struct state *s);
void deletions_encode(const struct state *s, struct byte_writer *w);
int deletions_decode(struct state *s, struct byte_reader *b);
